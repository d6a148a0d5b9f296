//! Large and incomplete messages to a neighbor. Each takes a link and a session from a pool while it is sent.

use super::links::Kind;
use super::{Neighbor, RouterLink};
use crate::dispatch::service::NO_WIRE;
use crate::dispatch::{find, writing, Dispatch, Peer};
use crate::engine::Sent;
use crate::ids::{ConnectionId, DeliveryId, LinkHandle, SessionNumber};
use crate::link::Direction;
use crate::mesh::{Note, Outbound};
use crate::outcome::State;
use crate::payload::Payload;
use crate::time::Time;
use std::collections::BTreeMap;
use std::time::Duration;

/// The most streaming links to one neighbor. Further streams are released.
const LINKS_MAX: usize = 4096;

/// Links that stay idle for this long are closed, except for one.
const IDLE_INTERVAL: Duration = Duration::from_secs(10);

enum Stream {
    Queued { complete: bool, payload: Payload },
    Sending(RouterLink),
}

#[derive(Default)]
pub(super) struct Streams {
    streams: BTreeMap<DeliveryId, Stream>,
    links: BTreeMap<LinkHandle, RouterLink>,
    /// Least recently used first.
    idle: Vec<RouterLink>,
    /// A new link that has not had credit yet.
    opening: Option<LinkHandle>,
    opened: u64,
    /// The end of the current idle interval.
    reclaim_at: Option<Time>,
    /// How many links at the start of `idle` were not used in that interval.
    unused: usize,
}

impl Streams {
    pub fn add(&mut self, delivery: DeliveryId, complete: bool, payload: Payload) {
        self.streams.insert(delivery, Stream::Queued { complete, payload });
    }

    pub fn add_link(&mut self, link: RouterLink) {
        self.links.insert(link.handle, link);
        self.idle.push(link);
    }

    pub fn has_link(&self, handle: LinkHandle) -> bool {
        self.links.contains_key(&handle)
    }

    pub fn links(&self) -> impl Iterator<Item = &RouterLink> {
        self.links.values()
    }

    fn schedule_reclaim(&mut self, now: Time) {
        if self.reclaim_at.is_none() && self.idle.len() > 1 {
            (self.reclaim_at, self.unused) = (Some(now + IDLE_INTERVAL), self.idle.len() - 1);
        }
    }
}

impl Peer {
    /// Returns when to call [`Dispatch::reclaim_stream_links`].
    #[inline]
    pub(in crate::dispatch) fn stream_timeout(&self) -> Option<Time> {
        self.neighbor.as_ref()?.streams.reclaim_at
    }
}

impl Dispatch {
    /// Writes the first frames of a queued stream. Returns `None` if it must wait for a link or for the socket.
    pub(super) fn start_stream(&mut self, id: ConnectionId, outbound: Outbound, shared: SessionNumber) -> Option<()> {
        let Outbound { delivery, message_format, settled, .. } = outbound;
        let (Neighbor { streams, .. }, engine) = self.neighbor_engine(id)?;
        streams.opening.take_if(|link| engine.send_credit(*link) > 0 && engine.has_send_window(*link));
        // An idle link's session may still be filled by an earlier stream that waits for its consumer.
        let is_usable = |link: &RouterLink| engine.send_credit(link.handle) > 0 && engine.has_send_window(link.handle);
        let Some(position) = streams.idle.iter().rposition(is_usable) else {
            if let Some(link) = streams.opening {
                engine.poll_ready(link);
                return None;
            }
            return self.open_stream_link(id, shared).is_none().then(|| self.release_stream(id, delivery));
        };
        if !engine.poll_ready(streams.idle[position].handle) {
            return None;
        }
        let link = streams.idle.remove(position);
        streams.unused -= usize::from(position < streams.unused);
        if let Some(Stream::Queued { complete, payload }) = streams.streams.insert(delivery, Stream::Sending(link)) {
            if engine.forward(link.handle, delivery, message_format, settled, complete, payload) != Sent::Partly {
                self.stream_sent(id, delivery, 0, true);
            }
        }
        self.router.count_on_link(link.token, |counters| counters.arrived(settled));
        Some(())
    }

    /// Attaches one more link, on the `shared` session if the peer allows no further one.
    fn open_stream_link(&mut self, id: ConnectionId, shared: SessionNumber) -> Option<()> {
        let side = if find(&mut self.peers, id)?.facts.profile.is_connector { "connector" } else { "listener" };
        let shared_links = self.neighbor(id)?.shared_links();
        let (Neighbor { streams, outgoing, .. }, engine) = self.neighbor_engine(id)?;
        if streams.links.len() >= LINKS_MAX || outgoing.len() < shared_links {
            return None;
        }
        streams.opened += 1;
        let (session, name) =
            (engine.begin_session().unwrap_or(shared), format!("qdlink.stream.{side}.{}", streams.opened));
        let link = self.open_router_link(id, session, Kind::Data, Direction::Outgoing, &name)?;
        self.neighbor(id)?.streams.opening = Some(link);
        Some(())
    }

    fn release_stream(&mut self, id: ConnectionId, delivery: DeliveryId) {
        let stream = self.neighbor(id).and_then(|neighbor| neighbor.streams.streams.remove(&delivery));
        let Some(Stream::Queued { complete, payload }) = stream else { return };
        self.tell_owner(
            delivery,
            Note::ReceiverDisposition { delivery, wire: NO_WIRE, state: Some(State::RELEASED), settled: true },
        );
        self.tell_owner(delivery, Note::PayloadSent { delivery, bytes: payload.len(), complete });
    }

    pub(super) fn continue_stream(&mut self, id: ConnectionId, delivery: DeliveryId, complete: bool, more: Payload) {
        let Some(peer) = find(&mut self.peers, id) else { return };
        match peer.neighbor.as_mut().and_then(|neighbor| neighbor.streams.streams.get_mut(&delivery)) {
            Some(Stream::Queued { complete: is_complete, payload }) => {
                *is_complete = complete;
                self.packer.append(payload, more);
            }
            Some(&mut Stream::Sending(link)) => {
                writing(&mut self.outputs, &mut self.pending, peer).send_more(link.handle, delivery, complete, more);
            }
            // The rest of a released stream is discarded.
            None => self.tell_owner(delivery, Note::PayloadSent { delivery, bytes: more.len(), complete }),
        }
    }

    pub(super) fn abort_stream(&mut self, id: ConnectionId, delivery: DeliveryId) {
        let Some((neighbor, engine)) = self.neighbor_engine(id) else { return };
        if let Some(Stream::Sending(link)) = neighbor.streams.streams.get(&delivery) {
            if engine.send_abort(link.handle, delivery) != Sent::Partly {
                self.stream_sent(id, delivery, 0, true);
            }
        } else {
            neighbor.streams.streams.remove(&delivery);
            neighbor.queues.iter_mut().for_each(|queue| queue.remove(delivery));
            self.tell_owner(delivery, Note::PayloadSent { delivery, bytes: 0, complete: true });
        }
        self.flush_neighbor(id);
    }

    /// Reports a stream's progress, and returns its link to the pool at its end. Other deliveries are ignored.
    pub(super) fn stream_sent(&mut self, id: ConnectionId, delivery: DeliveryId, bytes: usize, complete: bool) {
        let now = self.router.now();
        let Some((Neighbor { streams, .. }, _)) = self.neighbor_engine(id) else { return };
        let Some(&Stream::Sending(link)) = streams.streams.get(&delivery) else { return };
        if complete {
            streams.streams.remove(&delivery);
            streams.idle.push(link);
            streams.schedule_reclaim(now);
        }
        self.tell_owner(delivery, Note::PayloadSent { delivery, bytes, complete });
    }

    /// Closes the links that were idle for a whole interval, and their sessions.
    pub(in crate::dispatch) fn reclaim_stream_links(&mut self, id: ConnectionId, now: Time) -> Option<()> {
        let (Neighbor { streams, .. }, engine) = self.neighbor_engine(id)?;
        streams.reclaim_at.take_if(|at| *at <= now)?;
        let used = streams.idle.split_off(std::mem::take(&mut streams.unused));
        streams.idle.retain(|link| {
            let is_needed = engine.link_unsettled(link.handle) > 0
                || engine.session_links(link.session) > 1
                || streams.opening == Some(link.handle);
            if !is_needed {
                streams.links.remove(&link.handle);
                engine.close_link(link.handle);
                engine.close_session(link.session);
            }
            is_needed
        });
        streams.idle.extend(used);
        streams.schedule_reclaim(now);
        Some(())
    }
}
