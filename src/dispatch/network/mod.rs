//! Inter-router connections, and the traffic between them and routing's hops.
//!
//! On the connection's shard, `links` attaches and watches its links, `control` carries the routing protocol, and
//! `transmit` and `streams` send messages. On every shard, `next_hop` annotates messages and hands them over.
//!
//! Invariants:
//! - Messages of one priority start in the order in which they were handed over, whether they stream or not.
//! - A message that can stall in mid-transfer never occupies a shared link or session.
//! - Losing a link that deliveries were sent on closes the connection, which gives each of them an outcome.

mod control;
mod edge;
mod links;
mod next_hop;
mod streams;
mod transmit;

pub(super) use edge::EdgeConnection;
pub(super) use next_hop::{NextHop, SHARED_BYTES_MAX};

use super::{find, Dispatch, Notification};
use crate::ids::{ConnectionId, LinkHandle, LinkId, SessionNumber, ShardId};
use crate::link::Mode;
use crate::mesh::{Forwarding, Message};
use crate::network::{NeighborConnection, NetworkEvent, NetworkUpdate};
use crate::outcome::Fault;
use crate::payload::Payload;
use crate::routing::{NeighborInfo, Subscription};
use crate::time::Time;

const PRIORITIES: usize = 10;

/// A link to or from a neighbor, as the engine and routing know it.
#[derive(Clone, Copy)]
pub(super) struct RouterLink {
    pub handle: LinkHandle,
    pub token: LinkId,
    session: SessionNumber,
}

/// The state of a connection to another router.
#[derive(Default)]
pub(super) struct Neighbor {
    /// The routing protocol and the other shards know the connection.
    is_up: bool,
    /// One end is an edge router. There is one shared data link, and no control link.
    pub is_edge: bool,
    control: control::Control,
    /// The shared data links, by priority.
    incoming: Vec<RouterLink>,
    outgoing: Vec<RouterLink>,
    queues: [transmit::Queue; PRIORITIES],
    streams: streams::Streams,
}

impl Neighbor {
    fn for_edge_connection() -> Box<Neighbor> {
        Box::new(Neighbor { is_up: true, is_edge: true, ..Neighbor::default() })
    }

    /// The number of shared data links in each direction.
    fn shared_links(&self) -> usize {
        if self.is_edge {
            1
        } else {
            PRIORITIES
        }
    }
}

impl Dispatch {
    /// Sets `router.mode`. Call it before the first connection.
    pub(crate) fn set_mode(&mut self, mode: Mode) {
        if mode != Mode::Standalone {
            self.router.join_network(mode, self.proxies.open(self.shard, None, 0));
            self.annotations.set_mode(&self.router.settings().router_id, mode);
        }
    }

    /// Applies a decision of the routing protocol.
    pub(crate) fn apply_network_update(&mut self, update: NetworkUpdate, now: Time) {
        self.update_remote_link_routes(&update);
        match update {
            NetworkUpdate::Routes(routes) => {
                self.annotations.rewriter.set_routes(routes.clone());
                self.router.set_routes(routes, now);
            }
            NetworkUpdate::RemoteAddresses { router, deltas } => {
                for delta in deltas.iter() {
                    self.router.remote_address_changed(router, &delta.key, delta.change, now);
                }
            }
            NetworkUpdate::Send { connection, message } => self.send_control(connection.id, message),
            NetworkUpdate::Credit { connection, count } => self.control_processed(connection.id, count),
            NetworkUpdate::Close { connection, condition, description } => {
                self.refuse_router(connection.id, &Fault::connection(condition, description));
            }
        }
        self.apply_outputs();
    }

    /// When local address changes are due. They keep coalescing while the control thread is behind.
    #[inline]
    pub(super) fn next_address_report(&self) -> Option<Time> {
        (self.router.mode() != Mode::Standalone && !self.has_notifications())
            .then(|| self.router.next_address_report())?
    }

    #[cold]
    pub(super) fn report_addresses(&mut self, now: Time) {
        let deltas = self.router.take_address_deltas(now);
        self.update_subscriptions(now);
        self.send_tracking(now);
        match (self.router.mode(), self.router.uplink()) {
            _ if deltas.is_empty() => {}
            (Mode::Interior, _) => self.notify(Notification::Network(NetworkEvent::LocalAddresses(deltas))),
            (_, Some(uplink)) => {
                self.post_edge(uplink.shard, uplink.id, crate::mesh::EdgeRouting::LocalAddresses(deltas), now)
            }
            (_, None) => {}
        }
    }

    /// Passes the changes among remote subscribers to the publisher of threshold events.
    fn update_subscriptions(&mut self, now: Time) {
        for change in self.router.take_subscriptions() {
            match change {
                Subscription::Started(_) if self.publisher.is_full() => {}
                Subscription::Started(link) => self.publisher.joined(link, link),
                Subscription::Ended(link) => self.link_gone(link, true, now),
            }
        }
    }

    pub(super) fn handle_forwarding(&mut self, from: ShardId, message: Forwarding, payload: Payload, now: Time) {
        let neighbor = |id| NeighborConnection { shard: from, id };
        match message {
            Forwarding::NeighborUp { connection, link_capacity, is_ringway } => {
                let proxy = self.proxies.open_next_hop(from, NextHop::new(neighbor(connection)));
                self.router.neighbor_up(neighbor(connection), NeighborInfo { proxy, link_capacity, is_ringway }, now);
            }
            Forwarding::NeighborDown { connection } => {
                if let Some(proxy) = self.router.neighbor_down(neighbor(connection), now) {
                    self.proxies.close(proxy);
                }
            }
            Forwarding::Dequeued { connection, priority, bytes } => {
                self.dequeued(neighbor(connection), priority, bytes)
            }
            Forwarding::Transmit { connection, command, .. } => self.transmit(connection, from, command, payload),
            Forwarding::Envelope { port, envelope } => {
                if let Some(link) = self.proxies.link(from, port) {
                    self.router.set_envelope(link, envelope);
                }
            }
        }
    }

    /// Sends a message to a shard, which may be this one.
    #[inline]
    fn post(&mut self, to: ShardId, message: Forwarding, payload: Payload) {
        if to == self.shard {
            self.handle_forwarding(to, message, payload, self.router.now());
        } else {
            self.outbox.push_message(to, Message::Forwarding(message), &[], &payload);
        }
    }

    fn broadcast(&mut self, message: impl Fn() -> Forwarding) {
        for shard in 0..self.shards {
            self.post(ShardId(shard), message(), Payload::new());
        }
    }

    #[inline]
    fn neighbor(&mut self, id: ConnectionId) -> Option<&mut Neighbor> {
        find(&mut self.peers, id)?.neighbor.as_deref_mut()
    }

    /// Returns a neighbor with its engine, ready for writing.
    #[inline]
    fn neighbor_engine(&mut self, id: ConnectionId) -> Option<(&mut Neighbor, &mut crate::engine::Engine)> {
        let peer = find(&mut self.peers, id)?;
        super::writing(&mut self.outputs, &mut self.pending, peer);
        Some((peer.neighbor.as_deref_mut()?, &mut peer.engine))
    }
}
