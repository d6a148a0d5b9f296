//! The half of a routed link that faces its sender.

use super::{delivery_token, half_of, Half, Side, ENTRY_BYTES};
use crate::dispatch::{find, Dispatch};
use crate::engine::{Arrivals, Engine, RelayedLink, Transfer};
use crate::ids::{ConnectionId, LinkId, SessionNumber, WireDelivery};
use crate::link::Role;
use crate::mesh::link_pair::Signal;
use crate::payload::Payload;
use crate::time::Time;

#[derive(Default)]
pub(super) struct Inbound {
    /// Deliveries passed to the other half, and how many it allows. Both are serial numbers.
    passed: u32,
    limit: u32,
    /// The number of the flow whose drain the sender has still to finish.
    draining: Option<u32>,
    /// Bytes at the other half that count against the session's window, and those that no longer do.
    charged: usize,
    lent: usize,
    /// The delivery that is arriving began unsettled.
    is_unsettled: bool,
    /// Its start, while its `user-id` has still to be checked.
    pub(super) unchecked: Option<Payload>,
}

impl Inbound {
    fn credit(&self) -> u32 {
        (self.limit.wrapping_sub(self.passed) as i32).max(0) as u32
    }

    pub(super) fn take_charged(&mut self) -> usize {
        std::mem::take(&mut self.charged)
    }
}

impl Dispatch {
    fn inbound(&mut self, id: LinkId) -> Option<(&mut Inbound, &RelayedLink, &mut Engine)> {
        match self.half_engine(id)? {
            (Half { side: Side::Inbound(inbound), link, .. }, engine) => Some((inbound, link, engine)),
            _ => None,
        }
    }

    fn count_routed_arrivals(&mut self, id: LinkId, count: u32, settled: bool, now: Time) {
        let Some(half) = self.link_routes.halves.get_mut(id) else { return };
        self.deliveries_in += u64::from(count);
        half.counters.arrived_run(count, settled);
        // As in qdrouterd, a routed link counts as ingress on every router that it passes.
        self.link_routes.totals.arrived_run(count, settled);
        if half.role == Role::RouteContainer {
            self.link_routes.traffic.ingress_route_container += u64::from(count);
        }
        if let Some(peer) = find(&mut self.peers, half.connection) {
            peer.facts.last_delivery = Some(now);
        }
    }

    pub(super) fn relay_arrivals(&mut self, id: LinkId, run: &Arrivals, now: Time) {
        if !self.check_routed_batch(id, run, now) {
            return;
        }
        let mut items = std::mem::take(&mut self.runs.arrived);
        let count = items.len() as u32;
        if let Some((inbound, _, engine)) = self.inbound(id) {
            if !run.settled {
                items.iter_mut().for_each(|item| item.delivery = delivery_token(id, item.delivery_id));
                engine.set_incoming_tokens(run.session, &items);
            }
            inbound.passed = inbound.passed.wrapping_add(count);
            inbound.charged += run.frames.len() + ENTRY_BYTES;
            engine.payload_returned(run.session, run.frames.len() + ENTRY_BYTES);
        }
        items.clear();
        self.runs.arrived = items;
        self.count_routed_arrivals(id, count, run.settled, now);
        self.signal_other(id.index, Signal::Batch { count, settled: run.settled }, run.frames.clone().into());
    }

    pub(super) fn relay_transfer(&mut self, id: LinkId, transfer: Transfer, now: Time) {
        let Transfer { link, wire, settled, more, payload, .. } = transfer;
        let Some((inbound, _, engine)) = self.inbound(id) else { return };
        inbound.passed = inbound.passed.wrapping_add(1);
        inbound.charged += payload.len() + ENTRY_BYTES;
        inbound.is_unsettled = !settled;
        engine.payload_returned(wire.session, ENTRY_BYTES);
        if !settled {
            engine.set_incoming_token(wire, delivery_token(id, wire.delivery_id));
        }
        let head = engine.take_delivery_head(link);
        if !self.check_routed_frame(id, &payload, true, !more, now) {
            return;
        }
        self.count_routed_arrivals(id, 1, settled, now);
        self.signal_other(id.index, Signal::Transfer { id: wire.delivery_id, head, complete: !more }, payload);
    }

    pub(super) fn relay_more(
        &mut self,
        half: LinkId,
        id: u32,
        payload: Payload,
        complete: bool,
        settled: bool,
        now: Time,
    ) {
        let Some((inbound, ..)) = self.inbound(half) else { return };
        inbound.charged += payload.len();
        let settles = complete && settled && inbound.is_unsettled;
        if !self.check_routed_frame(half, &payload, false, complete, now) {
            return;
        }
        self.signal_other(half.index, Signal::More { id, complete }, payload);
        if settles {
            self.signal_other(half.index, Signal::SenderDisposition { id, state: None, settled }, Payload::new());
        }
    }

    /// The sender returned credit or used it up.
    pub(super) fn relay_drained(&mut self, id: LinkId) {
        let Some((inbound, link, engine)) = self.inbound(id) else { return };
        if let Some(flow) = inbound.draining.take_if(|_| engine.link_credit(link.handle) == 0) {
            inbound.limit = inbound.passed;
            self.signal_other(id.index, Signal::Drained { flow }, Payload::new());
        } else if inbound.draining.is_none() {
            // It answered a drain that the receiver has since replaced with new credit.
            engine.set_credit(link.handle, inbound.credit(), false);
        }
    }

    pub(super) fn signal_inbound(&mut self, id: LinkId, signal: Signal) {
        let Some((Half { side: Side::Inbound(inbound), link, counters, .. }, engine)) = self.half_engine(id) else {
            return;
        };
        match signal {
            Signal::Flow { number, limit, drain } => {
                (inbound.limit, inbound.draining) = (limit, drain.then_some(number));
                engine.set_credit(link.handle, inbound.credit(), drain);
                if drain {
                    self.relay_drained(id);
                }
            }
            Signal::ReceiverDisposition { first, count, state, settled } => {
                for offset in 0..count {
                    let wire = WireDelivery { session: link.session, delivery_id: first.wrapping_add(offset) };
                    engine.dispose_incoming(wire, state.clone(), settled);
                }
                if let Some(state) = state.filter(|_| settled) {
                    counters.outcomes(state.kind, count);
                    self.link_routes.totals.outcomes(state.kind, count);
                }
            }
            Signal::Released { bytes } => {
                let charged = bytes.min(inbound.charged);
                inbound.charged -= charged;
                inbound.lent -= bytes - charged;
                engine.payload_released(link.session, charged);
            }
            _ => {}
        }
    }

    /// Reopens a full session that several links share, so that one slow receiver does not stop the others. Each link
    /// may borrow as much as a connection may hold, while memory is plentiful.
    pub(super) fn lend_routed_bytes(&mut self, id: ConnectionId, session: SessionNumber) {
        let Some(engine) = self.noting(id).filter(|engine| engine.session_links(session) > 1) else { return };
        let halves: Vec<LinkId> = engine.session_tokens(session).filter_map(half_of).collect();
        for half in halves {
            let Some((inbound, _, engine)) = self.inbound(half) else { continue };
            let settings = engine.settings();
            if inbound.lent < settings.connection_incoming_bytes && !settings.memory.is_tight() {
                inbound.lent += inbound.charged;
                engine.payload_released(session, std::mem::take(&mut inbound.charged));
            }
        }
    }
}
