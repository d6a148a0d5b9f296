//! Picks the events of routed links out of a connection's events.

use super::{half_of, slot_of};
use crate::dispatch::shares::RARE_EVENT_COST;
use crate::dispatch::Dispatch;
use crate::engine::{Event, Run};
use crate::ids::{ConnectionId, DeliveryId, LinkId};
use crate::mesh::link_pair::Signal;
use crate::outcome::State;
use crate::payload::Payload;
use crate::routing::rejected;
use crate::run::Settled;
use crate::time::Time;

impl Dispatch {
    /// As `pass_run`, for a connection with routed links.
    #[inline(never)]
    pub(in crate::dispatch) fn routed_run(&mut self, id: ConnectionId, run: &Run, now: Time) -> u64 {
        let mut cost = 1 + (self.runs.arrived.len() + self.runs.settled.len()) as u64;
        match run {
            _ if self.service_run(id, run, now).is_some() => {}
            Run::Arrived(arrivals) => match arrivals.token.and_then(half_of) {
                Some(half) => self.relay_arrivals(half, arrivals, now),
                None => return self.pass_run(id, run, now),
            },
            &Run::Credit { token, delivery_count, limit, drain, .. } => match half_of(token) {
                Some(half) => self.relay_flow(half, delivery_count, limit, drain),
                None => return self.pass_run(id, run, now),
            },
            Run::Settled(state) => {
                let mut items = std::mem::take(&mut self.runs.settled);
                let follows = |a: &Settled, b: &Settled| {
                    b.delivery == DeliveryId { generation: a.delivery.generation.wrapping_add(1), ..a.delivery }
                };
                for range in items.chunk_by(follows) {
                    self.relay_outcomes(range[0].delivery, range.len() as u32, state.clone(), true);
                }
                items.retain(|item| slot_of(item.delivery.index).is_none());
                self.runs.settled = items;
                if !self.runs.settled.is_empty() {
                    cost = cost.max(self.pass_run(id, run, now));
                }
            }
        }
        self.signaling_cost(id, cost)
    }

    /// Handles an event of a routed link and returns its cost. Returns any other event.
    #[inline(never)]
    pub(in crate::dispatch) fn routed_event(
        &mut self,
        id: ConnectionId,
        event: Event,
        now: Time,
    ) -> Result<u64, Event> {
        let cost =
            if matches!(event, Event::LinkEnded { .. } | Event::LinkAnswered { .. }) { RARE_EVENT_COST } else { 1 };
        match (self.half_of_event(id, &event), event) {
            (Some(half), event) => self.half_event(half, event, now),
            (None, Event::ReceiverDisposition { delivery, state, settled, .. })
                if slot_of(delivery.index).is_some() =>
            {
                self.relay_outcomes(delivery, 1, state, settled);
            }
            (None, Event::SenderDisposition { token: Some(token), state, settled, .. })
                if slot_of(token.index).is_some() =>
            {
                let signal = Signal::SenderDisposition { id: token.generation, state, settled };
                self.signal_other(token.index & !super::ROUTED, signal, Payload::new());
            }
            (None, Event::Unsent { delivery }) if slot_of(delivery.index).is_some() => {
                self.relay_outcomes(delivery, 1, Some(State::RELEASED), true);
            }
            (None, event) if self.service_event(id, &event, now).is_some() => {}
            (None, event) => {
                if let Event::SessionFull { session } = event {
                    self.lend_routed_bytes(id, session);
                }
                return Err(event);
            }
        }
        Ok(self.signaling_cost(id, cost))
    }

    fn half_of_event(&mut self, id: ConnectionId, event: &Event) -> Option<LinkId> {
        half_of(match *event {
            Event::Transfer(ref transfer) => transfer.token?,
            Event::LinkEnded { token, .. } => token?,
            Event::LinkAnswered { link, .. }
            | Event::TransferMore { link, .. }
            | Event::TransferAborted { link, .. }
            | Event::Credit { link, .. }
            | Event::SenderDrained { link, .. }
            | Event::PayloadSent { link, .. }
            | Event::Refused { link, .. } => self.link_token(id, link)?,
            _ => return None,
        })
    }

    fn half_event(&mut self, half: LinkId, event: Event, now: Time) {
        match event {
            Event::LinkAnswered { .. } => self.relay_attach_reply(half),
            Event::LinkEnded { error, .. } => self.half_ended(half, error),
            Event::Transfer(transfer) => self.relay_transfer(half, transfer, now),
            Event::TransferMore { wire, payload, more, settled, .. } => {
                self.relay_more(half, wire.delivery_id, payload, !more, settled, now)
            }
            Event::TransferAborted { .. } => self.signal_other(half.index, Signal::Abort, Payload::new()),
            Event::SenderDrained { .. } => self.relay_drained(half),
            Event::Credit { delivery_count, limit, drain, .. } => self.relay_flow(half, delivery_count, limit, drain),
            Event::PayloadSent { bytes, complete, .. } => self.routed_payload_sent(half, bytes, complete),
            Event::Refused { delivery, .. } => {
                let state = if self.is_sending_nothing(half) {
                    rejected("amqp:decode-error", "the delivery is empty")
                } else {
                    rejected("amqp:link:message-size-exceeded", "the message exceeds the receiver's max-message-size")
                };
                self.relay_outcomes(delivery, 1, Some(state), true);
            }
            _ => {}
        }
    }

    /// Relays the receiver's disposition of `count` consecutive deliveries, if they are routed.
    fn relay_outcomes(&mut self, first: DeliveryId, count: u32, state: Option<State>, settled: bool) {
        let Some(slot) = slot_of(first.index) else { return };
        if let (Some(half), Some(state), true) = (self.link_routes.halves.at_slot_mut(slot), &state, settled) {
            half.counters.outcomes(state.kind, count);
            self.link_routes.totals.outcomes(state.kind, count);
        }
        self.signal_other(
            slot,
            Signal::ReceiverDisposition { first: first.generation, count, state, settled },
            Payload::new(),
        );
    }

    /// Pauses a connection whose signals fill the queue to another shard.
    fn signaling_cost(&mut self, id: ConnectionId, cost: u64) -> u64 {
        self.link_routes.signaled.take().map_or(cost, |shard| cost.max(self.cost_of(shard, id)))
    }
}
