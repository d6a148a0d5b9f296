//! Connections between an edge router and an interior router.
//!
//! `uplink` is the edge's side and `downlink` the interior's. Both exchange address reports and heartbeats through a
//! `channel`. For messages, the connection is a [`super::Neighbor`] with a single shared data link.
//!
//! Invariants:
//! - An edge connection stays on its shard, and all uplinks of an edge router are on the same shard.
//! - At most one uplink is active. The others have no links.

mod channel;
mod downlink;
mod uplink;

use super::super::{find, writing, Dispatch, Peer};
use crate::engine::{Engine, Event};
use crate::ids::{ConnectionId, LinkHandle, ShardId};
use crate::link::{Direction, Mode, Role};
use crate::mesh::{EdgeRouting, Message};
use crate::network::{Capacity, NeighborConnection};
use crate::outcome::Fault;
use crate::payload::Payload;
use crate::routing::LinkRow;
use crate::time::Time;
use channel::Channel;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};
use std::sync::Arc;
use uplink::Uplink;

const DOWNLINK_CAPABILITY: &str = "qd.router-edge-downlink";
const TRACKING_ADDRESS: &str = "_$qd.edge_addr_tracking";
const HEARTBEAT_ADDRESS: &str = "_$qd.edge_heartbeat";

/// The state of an edge connection, or of any connection that sends heartbeats.
#[derive(Default)]
pub(in crate::dispatch) struct EdgeConnection {
    channel: Channel,
    /// Present on an edge router's active uplink.
    uplink: Option<Uplink>,
    /// When the next heartbeat must be sent (on the uplink) or must have arrived.
    heartbeat_at: Option<Time>,
    /// When to check that no other interior router has an edge with this id.
    id_check: Option<(Time, Arc<str>)>,
}

fn fingerprint(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}

impl Peer {
    #[inline]
    pub(in crate::dispatch) fn heartbeat_timeout(&self) -> Option<Time> {
        self.edge.as_ref()?.heartbeat_at
    }

    #[inline]
    pub(in crate::dispatch) fn is_uplink(&self) -> bool {
        self.edge.as_ref().is_some_and(|edge| edge.uplink.is_some())
    }

    /// Returns the key of the address that a link on the uplink stands for.
    #[inline]
    pub(in crate::dispatch) fn proxied_key(&self, link: LinkHandle) -> Option<&str> {
        self.edge.as_ref()?.uplink.as_ref()?.key_of(link)
    }
}

impl Dispatch {
    /// Adds to a link's management row what routing does not know of an edge connection.
    pub(in crate::dispatch) fn complete_edge_link_row(&self, row: &mut LinkRow) -> Option<()> {
        let (id, link) = (row.port.connection, row.port.link);
        let peer = self.peers.get(id.index as usize)?.as_ref().filter(|peer| peer.id == id)?;
        if peer.edge.as_ref()?.operates(link) {
            row.address = peer.proxied_key(link).map(str::to_owned);
            row.direction = peer.engine.link_direction(link)?;
            row.credit_available = if row.direction == Direction::Outgoing {
                peer.engine.send_credit(link)
            } else {
                peer.engine.link_credit(link)
            };
        } else if peer.neighbor.as_ref()?.outgoing.first()?.handle == link {
            row.address =
                Some(if peer.is_uplink() { "L_edge".to_owned() } else { format!("H{}", peer.facts.container) });
        }
        Some(())
    }

    /// Call it when a connection has opened.
    pub(in crate::dispatch) fn open_edge_connection(&mut self, id: ConnectionId, now: Time) {
        let Some(peer) = find(&mut self.peers, id).filter(|peer| peer.facts.profile.role == Role::Edge) else { return };
        (peer.edge, peer.is_home) = (Some(Box::default()), true);
        if self.router.mode() == Mode::Edge {
            peer.facts.is_standby = true;
            self.activate_uplink(now);
        } else {
            let opened = EdgeRouting::Opened { number: peer.number, link_capacity: peer.link_capacity };
            self.broadcast_edge(id, &opened, now);
        }
    }

    /// Call it when a connection is over and its links are gone.
    pub(in crate::dispatch) fn close_edge_connection(&mut self, id: ConnectionId, now: Time) {
        let Some(peer) = find(&mut self.peers, id) else { return };
        let Some(edge) = peer.edge.take().filter(|_| peer.facts.profile.role == Role::Edge) else { return };
        if edge.uplink.is_some() {
            self.uplink_lost(id, now);
        } else if self.router.mode() == Mode::Interior {
            self.broadcast_edge(id, &EdgeRouting::Closed, now);
        }
    }

    /// Handles an event of an edge connection. Returns it if the general path must see it too.
    pub(in crate::dispatch) fn edge_event(&mut self, id: ConnectionId, event: Event, now: Time) -> Option<Event> {
        let (edge, engine) = self.edge_engine(id)?;
        match event {
            Event::TransferMore { link, wire, payload, more, .. } if edge.channel.has_link(link) => {
                self.receive_report(id, wire, &payload, more, now)
            }
            Event::TransferAborted { link, .. } if edge.channel.has_link(link) => edge.channel.discard(engine),
            Event::PayloadSent { link, .. } if edge.channel.has_link(link) => edge.channel.flush(engine),
            Event::LinkAnswered { link, .. } if edge.operates(link) => drop(engine.take_attach_reply(link)),
            other => {
                match other {
                    Event::Credit { link, drain, .. } => self.edge_credit(id, link, drain),
                    Event::SessionWritable { .. } => edge.channel.flush(engine),
                    Event::LinkEnded { link, ref error, .. } if edge.uplink.is_some() => {
                        self.uplink_link_ended(id, link, error.as_deref())
                    }
                    Event::LinkEnded { link, .. } if edge.channel.forget(link) == Some(Direction::Incoming) => {
                        edge.heartbeat_at = None
                    }
                    _ => {}
                }
                return Some(other);
            }
        }
        None
    }

    /// Call it for a flow on any link of an edge connection.
    pub(super) fn edge_credit(&mut self, id: ConnectionId, link: LinkHandle, drain: bool) {
        let Some((edge, engine)) = self.edge_engine(id) else { return };
        edge.channel.flush(engine);
        if drain && edge.operates(link) {
            engine.drained(link);
        }
    }

    pub(in crate::dispatch) fn handle_heartbeat_timeout(&mut self, id: ConnectionId, now: Time) {
        let Some((edge, _)) = self.edge_engine(id) else { return };
        match (edge.heartbeat_at.take_if(|at| *at <= now), &edge.uplink) {
            (None, _) => {}
            (Some(_), Some(_)) => self.send_heartbeat(id, now),
            (Some(_), None) => self.heartbeat_lost(id, now),
        }
    }

    /// Handles a message about connection `id`, whose home is either `from` or this shard.
    pub(in crate::dispatch) fn handle_edge_routing(
        &mut self,
        from: ShardId,
        id: ConnectionId,
        message: EdgeRouting,
        now: Time,
    ) {
        let home = NeighborConnection { shard: from, id };
        match message {
            EdgeRouting::Opened { number, link_capacity } => self.edge_router_opened(home, number, link_capacity),
            EdgeRouting::DownlinkAttached { edge, link_capacity, is_ringway } => {
                self.downlink_attached(home, edge, link_capacity, is_ringway, now)
            }
            EdgeRouting::CheckId(edge_id) => self.report_edge_elsewhere(home, &edge_id),
            EdgeRouting::Refuse { condition, reason } => self.refuse_router(id, &Fault::connection(condition, reason)),
            EdgeRouting::Closed => self.edge_router_closed(home, now),
            EdgeRouting::Tracking { key, window } => self.send_report(id, key, Capacity { window, senders: 0 }),
            EdgeRouting::Activated => self.uplink_changed(Some(home), now),
            EdgeRouting::Deactivated => self.uplink_changed(None, now),
            EdgeRouting::LocalAddresses(deltas) => self.proxy_addresses(id, deltas, now),
            EdgeRouting::Reported { key, capacity } if self.router.mode() == Mode::Edge => {
                self.router.track_upstream(&key, capacity.window, now);
                self.update_subscriptions(now);
            }
            EdgeRouting::Reported { key, capacity } => {
                if let Some(connection) = self.routing_connection(home) {
                    self.router.edge_capacity_changed(connection, &key, capacity, now);
                }
            }
        }
    }

    /// Sends a message to a shard, which may be this one.
    pub(super) fn post_edge(&mut self, to: ShardId, id: ConnectionId, message: EdgeRouting, now: Time) {
        if to == self.shard {
            self.handle_edge_routing(to, id, message, now);
        } else {
            self.outbox.push_message(to, Message::EdgeRouting(id, message), &[], &Payload::new());
        }
    }

    fn broadcast_edge(&mut self, id: ConnectionId, message: &EdgeRouting, now: Time) {
        (0..self.shards).for_each(|shard| self.post_edge(ShardId(shard), id, message.clone(), now));
    }

    /// Returns an edge connection with its engine, ready for writing.
    fn edge_engine(&mut self, id: ConnectionId) -> Option<(&mut EdgeConnection, &mut Engine)> {
        let peer = find(&mut self.peers, id).filter(|peer| peer.edge.is_some())?;
        writing(&mut self.outputs, &mut self.pending, peer);
        Some((peer.edge.as_deref_mut()?, &mut peer.engine))
    }
}

impl EdgeConnection {
    /// Whether messages on this link are reports or heartbeats.
    #[inline]
    pub(in crate::dispatch) fn is_channel_link(&self, link: LinkHandle) -> bool {
        self.channel.has_link(link)
    }

    fn operates(&self, link: LinkHandle) -> bool {
        self.channel.has_link(link) || self.uplink.as_ref().is_some_and(|uplink| uplink.key_of(link).is_some())
    }
}
