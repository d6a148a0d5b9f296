//! The batch path of multicast: copies leave a subscriber's queue, and are settled, several at a time.
//!
//! The result is that of `assign` and `receiver_disposition` on each copy. The subscriber's link, credit and engine are
//! updated once per batch. Streamed or backlogged copies, and those for edge routers, leave by the general path.

use super::delivery::{
    By, Kind, Stage, COMPLETE, COUNTED, DEPTH, OUT_SETTLED, PRESETTLED, SENDING, SENT, SENT_SETTLED, SETTLED, STUCK,
};
use super::direct::Outlet;
use super::link::End;
use super::router::Router;
use super::waiting::{Assigned, Payloads};
use crate::ids::AddressId;
use crate::outcome::State;
use crate::payload::Payload;
use crate::run::{Arrived, Settled, RUN_MAX};

impl Router {
    /// [`Router::assign_batch`] for a multicast address.
    #[inline(never)]
    pub(super) fn assign_copies(
        &mut self,
        id: AddressId,
        items: &mut Vec<Arrived>,
        payloads: &mut Vec<Payload>,
        mut takes: impl FnMut(Outlet<'_>, &[Arrived], Payloads<'_>) -> usize,
    ) -> Option<Assigned> {
        let address = self.addresses.get_mut(id)?;
        let link_id = address.candidates.best()?;
        let link = self.links.get_mut(link_id)?;
        let End::Consumer(consumer) = &mut link.end else { return None };
        if consumer.is_hop != consumer.is_transit()
            || consumer.queue.is_empty()
            || self.connections.sessions[link.session_slot as usize].blocked
        {
            return None;
        }
        let first = &self.deliveries[consumer.queue.head];
        let (message_format, is_presettled) = (first.message_format, first.is(PRESETTLED));
        if message_format == crate::payload::prefix::FORMAT {
            return None;
        }
        let settled = link.sender_settle_mode.settles(first.is(SETTLED));
        let flags = COMPLETE | DEPTH | first.flags & (SETTLED | PRESETTLED);
        let label = consumer.is_hop.then(|| super::Label {
            targets: self.network.targets(consumer.queue.head),
            ..address.label_for(None, first.is(SETTLED) && !settled)
        });
        let (port, outlet) = (link.port, Outlet { port: link.port, label });
        let most = consumer.room().min(consumer.told_room.max(1)) as usize;
        for slot in self.deliveries.list(By::Consumer, &consumer.queue).take(most.min(RUN_MAX)) {
            let copy = &self.deliveries[slot];
            let is_contiguous = matches!(copy.payload.ranges(), [range] if range.len() as u64 == copy.bytes);
            if copy.flags & !STUCK != flags
                || copy.message_format != message_format
                || !is_contiguous
                || label.is_some_and(|label| label.targets != self.network.targets(slot))
            {
                break;
            }
            items.push(Arrived {
                delivery_id: 0,
                start: 0,
                bytes: copy.bytes as u32,
                delivery: self.deliveries.id(slot),
            });
            // Ask early, so that a long queue is not scanned for an engine that takes little.
            if matches!(items.len(), 1 | 8 | 64) && takes(outlet, items, Payloads(&self.deliveries)) < items.len() {
                break;
            }
        }
        items.first()?;
        items.truncate(takes(outlet, items, Payloads(&self.deliveries)));
        let count = Some(items.len() as u32).filter(|count| *count > 0)?;

        self.deliveries.move_front(items, &mut consumer.queue, &mut consumer.unsettled);
        link.counters.arrived_run(count, is_presettled);
        address.counters.egress += u64::from(count);
        self.totals.egress += u64::from(count);
        if consumer.is_hop {
            address.hop_took(link_id, count);
            self.network.transit.sent += u64::from(count);
        }
        address.credit.consumer_assigned_run(consumer.slot, count, settled);
        consumer.took(address, count, !consumer.queue.is_empty(), self.now);
        for item in items.iter() {
            let copy = &mut self.deliveries[item.delivery.index];
            copy.stage = Stage::Assigned;
            copy.set(if settled { OUT_SETTLED | SENT_SETTLED } else { 0 });
            payloads.push(std::mem::take(&mut copy.payload));
        }
        items.iter().for_each(|item| self.sent(item.delivery.index));
        Some(Assigned { port, message_format, settled })
    }

    /// Ends the leading `items` that are fully sent copies of one subscriber, and returns their number. Call it when
    /// [`Router::settle`] has declined them.
    #[inline(never)]
    pub(crate) fn settle_copies(&mut self, items: &[Settled], state: &Option<State>) -> Option<usize> {
        let sent_copy = |item: &Settled| {
            let copy = &self.deliveries[self.deliveries.slot(item.delivery)?];
            let is_sent =
                copy.stage == Stage::Assigned && copy.flags & (SENT | SENDING | OUT_SETTLED | COUNTED) == SENT;
            (copy.kind == Kind::Copy && is_sent).then_some((copy.out_link, copy.address))
        };
        let route @ (link_id, address_id) = sent_copy(items.first()?)?;
        let count = items.iter().take_while(|item| sent_copy(item) == Some(route)).count();
        let copies = items[..count].iter().map(|item| item.delivery.index);

        let (link, address) = (self.links.get_mut(link_id)?, self.addresses.get_mut(address_id)?);
        let End::Consumer(consumer) = &mut link.end else { return None };
        let state = state.clone().unwrap_or(State::ACCEPTED);
        link.counters.outcomes(state.kind, count as u32);
        copies.clone().for_each(|copy| self.deliveries.unlink(By::Consumer, &mut consumer.unsettled, copy));
        address.candidates.settled(consumer.candidate, count as u32);
        address.credit.consumer_settled_run(consumer.slot, count as u32);
        consumer.replenish_edge(address, link.counters.deliveries, self.now);
        if consumer.is_hop {
            self.replenish_hops(address_id);
        }
        self.refresh(link_id);
        for copy in copies {
            self.deliveries[copy].set(COUNTED | OUT_SETTLED);
            self.keep_highest_outcome(copy, &state);
            self.conclude(copy);
        }
        Some(count)
    }
}
