//! The half of a routed link that faces its receiver, with the queue of what its engine cannot take yet.
//!
//! A client may commit without waiting for outcomes. A delivery to a coordinator therefore waits for the transactional
//! deliveries that arrived before it on the client's other links, and goes out behind all gathered dispositions.

use super::{delivery_token, Half, Side, ENTRY_BYTES};
use crate::dispatch::{find, Dispatch};
use crate::engine::{DeliveryHead, Engine, Sent};
use crate::ids::{LinkHandle, LinkId};
use crate::limits::{COPY_BYTES_MAX, RECEIVE_CHUNK_BYTES};
use crate::link::Role;
use crate::mesh::link_pair::Signal;
use crate::outcome::State;
use crate::payload::{Packer, Payload, Range};
use std::collections::{BTreeSet, VecDeque};

/// Entries that an empty queue keeps room for.
const QUEUE_KEPT_MAX: usize = 64;

enum Entry {
    Batch(Range),
    Transfer { id: u32, head: DeliveryHead, complete: bool, payload: Payload },
    More { id: u32, complete: bool, payload: Payload },
    Abort { id: u32 },
    Settle { id: u32, state: Option<State> },
}

#[derive(Default)]
pub(super) struct Outbound {
    queue: VecDeque<Entry>,
    /// Deliveries from the other half, and those of them given to the engine. Both are serial numbers.
    received: u32,
    started: u32,
    /// Bytes from the other half, those that were written or dropped, and those that it was told of.
    received_bytes: u64,
    done_bytes: u64,
    released_bytes: u64,
    /// The unwritten bytes of the delivery that occupies the link.
    sending: Option<usize>,
    /// The delivery whose last frame has not arrived.
    incomplete: Option<u32>,
    /// The number of the receiver's latest flow, and whether the sender has finished its drain.
    flow: u32,
    is_drained: bool,
    is_coordinator: bool,
    /// Of a coordinator link: the halves that it waits for, each until its `done_bytes` reach this value.
    awaited: Vec<(LinkId, u64)>,
    /// The coordinator links that wait for this half.
    waiters: BTreeSet<LinkId>,
}

impl Outbound {
    pub(super) fn new(is_coordinator: bool) -> Outbound {
        Outbound { is_coordinator, ..Outbound::default() }
    }

    pub(super) fn queued(&self) -> u32 {
        self.received.wrapping_sub(self.started)
    }

    /// The sender is gone: aborts what it left unfinished.
    pub(super) fn abort_incomplete(&mut self) {
        self.queue.extend(self.incomplete.take().map(|id| Entry::Abort { id }));
    }

    pub(super) fn into_waiters(self) -> BTreeSet<LinkId> {
        self.waiters
    }

    /// Gives the engine what it takes.
    fn write(&mut self, engine: &mut Engine, link: LinkHandle, half: LinkId) {
        let token = |id| delivery_token(half, id);
        while let Some(entry) = self.queue.pop_front() {
            match entry {
                Entry::Batch(_) | Entry::Transfer { .. } if self.sending.is_some() => {
                    return self.queue.push_front(entry)
                }
                Entry::Batch(mut frames) => {
                    let before = frames.len();
                    self.started = self.started.wrapping_add(engine.relay_batch(link, &mut frames, token));
                    // The engine holds the first one that did not fit, and reports when it is out.
                    let Some((id, head, payload)) = DeliveryHead::split_first(&mut frames) else {
                        self.done_bytes += (before + ENTRY_BYTES) as u64;
                        continue;
                    };
                    self.done_bytes += (before - frames.len() - payload.len()) as u64;
                    self.queue.push_front(Entry::Batch(frames));
                    self.start(payload.len(), engine.relay_delivery(link, token(id), head, true, payload.into()));
                }
                Entry::Transfer { id, head, complete, payload } => {
                    self.done_bytes += ENTRY_BYTES as u64;
                    self.start(payload.len(), engine.relay_delivery(link, token(id), head, complete, payload));
                }
                Entry::More { id, complete, payload } => {
                    *self.sending.get_or_insert(0) += payload.len();
                    engine.send_more(link, token(id), complete, payload);
                }
                Entry::Abort { id } => {
                    let is_out = engine.send_abort(link, token(id)) != Sent::Partly;
                    self.sent(0, is_out);
                }
                Entry::Settle { id, state } => engine.dispose_sent(link, token(id), state, true),
            }
        }
        self.queue.shrink_to(QUEUE_KEPT_MAX);
    }

    fn start(&mut self, bytes: usize, sent: Sent) {
        self.started = self.started.wrapping_add(1);
        self.sending = Some(bytes);
        self.sent(0, sent != Sent::Partly);
    }

    fn sent(&mut self, bytes: usize, complete: bool) {
        let Some(left) = self.sending else { return };
        let bytes = if complete { left } else { bytes.min(left) };
        self.done_bytes += bytes as u64;
        self.sending = (!complete).then_some(left - bytes);
    }

    /// Queues what the other half sent. Returns the number of new deliveries and whether they are settled.
    fn push(&mut self, signal: Signal, payload: Payload, packer: &mut Packer) -> (u32, bool) {
        self.received_bytes += payload.len() as u64;
        let mut new = (0, false);
        match signal {
            Signal::Batch { count, settled } => {
                new = (count, settled);
                self.queue.extend(payload.ranges().first().cloned().map(Entry::Batch));
            }
            Signal::Transfer { id, head, complete } => {
                new = (1, head.settled);
                self.incomplete = (!complete).then_some(id);
                self.queue.push_back(Entry::Transfer { id, head, complete, payload });
            }
            Signal::More { id, complete } => {
                self.incomplete = (!complete).then_some(id);
                if let Some(Entry::More { complete: is_complete, payload: queued, .. }) = self.queue.back_mut() {
                    *is_complete = complete;
                    packer.append(queued, payload);
                } else {
                    self.queue.push_back(Entry::More { id, complete, payload });
                }
            }
            Signal::Abort => self.abort_incomplete(),
            Signal::Drained { flow } => self.is_drained = flow == self.flow,
            // If it waits here, it is settled behind its transfer. The bound holds against repeated dispositions.
            Signal::SenderDisposition { id, state, settled: true } if self.queue.len() < 8 * self.queued() as usize => {
                self.queue.push_back(Entry::Settle { id, state });
            }
            _ => {}
        }
        self.received = self.received.wrapping_add(new.0);
        self.received_bytes += if new.0 > 0 { ENTRY_BYTES as u64 } else { 0 };
        new
    }
}

impl Dispatch {
    fn outbound(&mut self, id: LinkId) -> Option<&mut Outbound> {
        match &mut self.link_routes.halves.get_mut(id).filter(|half| half.ended.is_none())?.side {
            Side::Outbound(outbound) => Some(outbound),
            Side::Inbound(_) => None,
        }
    }

    pub(super) fn signal_outbound(&mut self, id: LinkId, signal: Signal, mut payload: Payload) {
        let Some((half, engine)) = self.half_engine(id) else { return };
        let (connection, is_tight) = (half.connection, engine.settings().memory.is_tight());
        match &signal {
            Signal::SenderDisposition { id: delivery, state, settled } => {
                engine.dispose_sent(half.link.handle, delivery_token(id, *delivery), state.clone(), *settled);
            }
            Signal::Transfer { head, .. } if head.state.is_some() => {
                self.routed_links(connection).map(|links| links.transactional.insert(id));
            }
            _ => {}
        }
        let Some(Half { side: Side::Outbound(outbound), counters, role, .. }) = self.link_routes.halves.get_mut(id)
        else {
            return;
        };
        if outbound.sending.is_some() {
            // It may wait, and must not keep a whole receive buffer alive.
            let below = if is_tight { RECEIVE_CHUNK_BYTES } else { COPY_BYTES_MAX };
            match payload.ranges() {
                [range] if range.len() < below => payload = self.packer.pack(range.as_slice()).into(),
                [_] => {}
                _ => self.packer.pack_payload(&mut payload, below),
            }
        }
        let (count, settled) = outbound.push(signal, payload, &mut self.packer);
        counters.arrived_run(count, settled);
        self.deliveries_out += u64::from(count);
        match role {
            Role::InterRouter => self.link_routes.traffic.transit += u64::from(count),
            _ => self.link_routes.totals.egress += u64::from(count),
        }
        if *role == Role::RouteContainer {
            self.link_routes.traffic.egress_route_container += u64::from(count);
        }
        if outbound.is_coordinator && count > 0 {
            self.await_transactional_work(id);
        }
        self.flush_outbound(id);
    }

    /// Makes a coordinator link wait for what its client's other links have queued.
    fn await_transactional_work(&mut self, id: LinkId) -> Option<()> {
        let halves = &mut self.link_routes.halves;
        let (connection, client) = halves.get(id).map(|half| (half.connection, half.origin.connection))?;
        let mut awaited = Vec::new();
        find(&mut self.peers, connection)?.routed.as_mut()?.transactional.retain(|other| {
            match halves.get_mut(*other) {
                Some(Half { side: Side::Outbound(work), origin, .. })
                    if work.done_bytes < work.received_bytes && !work.is_coordinator =>
                {
                    awaited.extend((origin.connection == client).then_some((*other, work.received_bytes)));
                    true
                }
                Some(Half { side: Side::Outbound(work), .. }) => work.incomplete.is_some(),
                _ => false,
            }
        });
        self.outbound(id)?.awaited = awaited;
        Some(())
    }

    /// Whether a coordinator link still has to wait. If so, it is flushed again when the awaited half advances.
    fn is_held_back(&mut self, id: LinkId) -> bool {
        while let Some(&(other, bytes)) = self.outbound(id).and_then(|outbound| outbound.awaited.last()) {
            if let Some(work) = self.outbound(other).filter(|work| work.done_bytes < bytes) {
                work.waiters.insert(id);
                return true;
            }
            self.outbound(id).and_then(|outbound| outbound.awaited.pop());
        }
        false
    }

    /// Writes what can be written, then the answer to a drain or the sender's detach once nothing is left.
    pub(super) fn flush_outbound(&mut self, id: LinkId) {
        if self.is_held_back(id) {
            return;
        }
        let Some((Half { side: Side::Outbound(outbound), link, other_ended, .. }, engine)) = self.half_engine(id)
        else {
            return;
        };
        if outbound.is_coordinator {
            engine.flush_dispositions();
        }
        outbound.write(engine, link.handle, id);
        let is_idle = outbound.sending.is_none();
        if is_idle && std::mem::take(&mut outbound.is_drained) {
            engine.drained(link.handle);
        }
        if let Some(detach) = other_ended.as_ref().filter(|_| is_idle || engine.waits_for_credit(link.handle)) {
            outbound.queue.clear();
            engine.send_detach(link.handle, detach);
        }
        let bytes =
            (outbound.done_bytes - std::mem::replace(&mut outbound.released_bytes, outbound.done_bytes)) as usize;
        if bytes > 0 {
            for waiter in std::mem::take(&mut outbound.waiters) {
                self.flush_outbound(waiter);
            }
            self.signal_other(id.index, Signal::Released { bytes }, Payload::new());
        }
    }

    /// Whether the delivery that occupies the link has no bytes.
    pub(super) fn is_sending_nothing(&mut self, id: LinkId) -> bool {
        self.outbound(id).is_some_and(|outbound| outbound.sending == Some(0))
    }

    pub(super) fn routed_payload_sent(&mut self, id: LinkId, bytes: usize, complete: bool) {
        if let Some(outbound) = self.outbound(id) {
            outbound.sent(bytes, complete);
            self.flush_outbound(id);
        }
    }

    /// Passes the receiver's credit on. `delivery_count` includes every delivery that the engine was given.
    pub(super) fn relay_flow(&mut self, id: LinkId, delivery_count: u32, limit: u32, drain: bool) {
        let Some(outbound) = self.outbound(id) else { return };
        (outbound.flow, outbound.is_drained) = (outbound.flow.wrapping_add(1), false);
        let limit = outbound.started.wrapping_add(limit.wrapping_sub(delivery_count));
        let (flow, is_busy) = (Signal::Flow { number: outbound.flow, limit, drain }, outbound.sending.is_some());
        self.signal_other(id.index, flow, Payload::new());
        if is_busy {
            self.flush_outbound(id);
        }
    }
}
