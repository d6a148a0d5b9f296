//! Link routes: an attach is passed on to a container, and from then on the router only relays.
//!
//! A routed link is a pair of [`Half`]s, one on each connection, that exchange [`Signal`]s. It bypasses `routing`: it
//! has no address, no credit of its own and no record per delivery. `registry` (on the control thread) matches routes
//! with containers; `table` (on every shard) picks the connection; `attach` builds and ends the pair; `inbound` and
//! `outbound` are the halves that face the sender and the receiver.
//!
//! Invariants:
//! - Signals arrive in order, and each half sends `Detached` exactly once.
//! - Queued bytes count against the sender's session window, apart from a bounded loan.
//! - A connection with routed links never moves to another shard.

mod attach;
mod containers;
mod edge;
mod events;
mod inbound;
mod outbound;
mod registry;
mod rows;
mod sessions;
mod table;
mod user_id;

pub(crate) use containers::{Container, ContainerEvent, Selector};
pub(crate) use registry::{LinkRoute, Registry};
pub(crate) use table::{route_key, RouteUpdate};

use super::{find, writing, Dispatch};
use crate::arena::Arena;
use crate::engine::{DetachFields, Engine, RelayedLink};
use crate::ids::{ConnectionId, DeliveryId, LinkHandle, LinkId, ShardId};
use crate::link::Role;
use crate::mesh::link_pair::{HalfId, Origin, Signal};
use crate::mesh::Message;
use crate::payload::Payload;
use crate::routing::Counters;
use std::collections::{BTreeMap, BTreeSet};

/// Marks the engine tokens of routed links and their deliveries. The bits below it are the half's slot.
const ROUTED: u32 = 1 << 30;
/// What a queued batch or delivery counts as, beside its bytes.
const ENTRY_BYTES: usize = 128;

/// One shard's link routes and routed links.
#[derive(Default)]
pub(super) struct LinkRoutes {
    table: table::Table,
    halves: Arena<LinkId, Half>,
    totals: Counters,
    traffic: super::details::Traffic,
    route_count: u64,
    lookups: edge::Lookups,
    /// On the shard of an edge's active uplink.
    client: Option<edge::Client>,
    /// `allowResumableLinkRoute` is off.
    refuses_resumable: bool,
    /// The other shard that the current event sent a signal to.
    signaled: Option<ShardId>,
}

/// What a connection needs once it has had a routed link.
#[derive(Default)]
pub(super) struct RoutedLinks {
    sessions: sessions::SessionPool,
    services: BTreeMap<LinkHandle, edge::ServiceLink>,
    /// Outbound halves that may hold unsent transactional deliveries.
    transactional: BTreeSet<LinkId>,
}

struct Half {
    connection: ConnectionId,
    link: RelayedLink,
    address: Option<String>,
    origin: Origin,
    /// Unknown to the first half until `Signal::Paired`.
    other: Option<HalfId>,
    /// On the first half, until the container has answered.
    renaming: Option<Box<attach::Renaming>>,
    is_onward: bool,
    is_resumable: bool,
    /// The role of its connection.
    role: Role,
    /// The entry in `routing` that gives it a row in management.
    row: LinkId,
    /// How this half's link ended, and how the other half's did.
    ended: Option<DetachFields>,
    other_ended: Option<DetachFields>,
    counters: Counters,
    side: Side,
}

enum Side {
    Inbound(inbound::Inbound),
    Outbound(outbound::Outbound),
}

/// The half's slot, if this is the index of a routed token.
#[inline]
fn slot_of(index: u32) -> Option<u32> {
    (index >> 29 == ROUTED >> 29).then_some(index & !ROUTED)
}

fn link_token(half: LinkId) -> LinkId {
    LinkId { index: half.index | ROUTED, ..half }
}

#[inline]
fn half_of(token: LinkId) -> Option<LinkId> {
    slot_of(token.index).map(|index| LinkId { index, ..token })
}

/// The slot alone identifies the half, because an engine reports nothing about a link after its end.
#[inline]
fn delivery_token(half: LinkId, delivery_id: u32) -> DeliveryId {
    DeliveryId { index: half.index | ROUTED, generation: delivery_id }
}

impl Dispatch {
    /// Sets `router.allowResumableLinkRoute`.
    pub(crate) fn allow_resumable_link_routes(&mut self, allow: bool) {
        self.link_routes.refuses_resumable = !allow;
    }

    #[cfg(feature = "sim")]
    pub(crate) fn routed_halves(&self) -> usize {
        self.link_routes.halves.len()
    }

    /// A half whose link has not ended, with its engine ready for writing.
    #[inline]
    fn half_engine(&mut self, id: LinkId) -> Option<(&mut Half, &mut Engine)> {
        let half = self.link_routes.halves.get_mut(id).filter(|half| half.ended.is_none())?;
        let peer = find(&mut self.peers, half.connection)?;
        Some((half, writing(&mut self.outputs, &mut self.pending, peer)))
    }

    /// Signals the other half of the one in this slot.
    fn signal_other(&mut self, slot: u32, signal: Signal, payload: Payload) {
        if let Some(other) = self.link_routes.halves.at_slot_mut(slot).and_then(|half| half.other) {
            self.signal(other, signal, payload);
        }
    }

    fn signal(&mut self, to: HalfId, signal: Signal, payload: Payload) {
        if to.shard == self.shard {
            return self.handle_signal(to.link, signal, payload);
        }
        self.link_routes.signaled = Some(to.shard);
        let message = Message::LinkPair { to: to.link, signal, bytes: payload.len() as u32 };
        self.outbox.push_message(to.shard, message, &[], &payload);
    }

    /// The payload of a `Batch` must be one range.
    pub(super) fn handle_signal(&mut self, id: LinkId, signal: Signal, payload: Payload) {
        match signal {
            Signal::Paired(other) => self.half_paired(id, other),
            Signal::Attached(fields) => self.answer_routed_attach(id, *fields),
            Signal::Detached(detach) => self.other_half_ended(id, detach),
            Signal::Flow { .. } | Signal::ReceiverDisposition { .. } | Signal::Released { .. } => {
                self.signal_inbound(id, signal)
            }
            _ => self.signal_outbound(id, signal, payload),
        }
    }
}
