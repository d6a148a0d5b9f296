//! The batch path of multicast: copies are made, leave a subscriber's queue, and are settled, several at a time.
//!
//! The result is that of `delivery` on each message, and of `assign` and `receiver_disposition` on each copy. The
//! subscriber's link, credit and engine are updated once per batch. Streamed or backlogged copies, and those for edge
//! routers, leave by the general path.

use super::address::Address;
use super::delivery::{
    By, Kind, Slot, Stage, COMPLETE, COUNTED, CREDIT, DEPTH, OPEN, OUT_SETTLED, PRESETTLED, SENDING, SENT, SETTLED,
    STUCK,
};
use super::direct::{Inlet, Outlet};
use super::link::End;
use super::router::Router;
use super::settings::Treatment;
use super::waiting::{Assigned, Payloads};
use crate::ids::{AddressId, LinkId};
use crate::outcome::{State, StateKind};
use crate::payload::{Payload, Range};
use crate::run::{Arrived, Settled, RUN_MAX};
use crate::sabotage::Sabotage;
use smallvec::SmallVec;

/// The most copies that are made between two checks of the memory limit, unless a single message has more.
const COPIES_MAX: usize = 4096;

impl Router {
    /// Queues copies of the leading `items` for every subscriber, and returns their number. Call it when
    /// [`Router::queue_at`] has declined them. `frames` holds their payload.
    #[inline(never)]
    pub(crate) fn queue_multicast(
        &mut self,
        inlet: &Inlet,
        id: AddressId,
        frames: &Range,
        items: &mut [Arrived],
    ) -> Option<usize> {
        if self.settings.memory.is_full()
            || self.settings.sabotage.is(Sabotage::Miscount)
            || self.own_consumers(id) > 0
            || self.active_sender(inlet.link) != inlet.link
        {
            return None;
        }
        let address = self.addresses.get_mut(id).filter(|address| address.treatment == Treatment::Multicast)?;
        let count = items.len().min(COPIES_MAX.checked_div(address.consumers.len())?);
        let link = self.links.get_mut(inlet.link)?;
        let envelope = *link.sender().filter(|sender| !sender.ended)?.envelope();
        let is_presettled = inlet.settled || envelope.is_presettled;
        for counters in [&mut link.counters, &mut address.counters, &mut self.totals] {
            counters.arrived_run(count as u32, is_presettled);
        }
        let sender = link.sender_mut()?;
        let flags = COMPLETE
            | CREDIT
            | if is_presettled { SETTLED | PRESETTLED } else { 0 }
            | if inlet.settled { 0 } else { OPEN };
        let mut messages = SmallVec::<[Slot; RUN_MAX]>::new();
        for item in &mut items[..count] {
            address.credit.arrived(sender.slot, self.now);
            let slot = self.deliveries.insert_arrival(Kind::Message, inlet, id, item, &mut sender.deliveries, self.now);
            let record = &mut self.deliveries[slot];
            (record.stage, record.flags) = (Stage::Assigned, flags);
            record.payload = frames.slice(item.start as usize, (item.start + item.bytes) as usize).into();
            messages.push(slot);
        }
        if sender.fixed.is_some() {
            self.count_anonymous(inlet.link, id, &items[..count]);
        }
        self.fan_out_all(&messages);
        Some(count)
    }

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
        for slot in self.deliveries.front_of(&consumer.queue, most.min(RUN_MAX)) {
            let copy = &self.deliveries[slot];
            let is_contiguous = matches!(copy.payload.ranges(), [range] if range.len() as u64 == copy.bytes);
            if copy.flags & !STUCK != flags
                || copy.message_format != message_format
                || !is_contiguous
                || label.is_some_and(|label| label.targets != self.network.targets(slot))
            {
                break;
            }
            self.deliveries.prefetch(copy.parent());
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
        for slot in items.iter().map(|item| item.delivery.index) {
            let copy = &mut self.deliveries[slot];
            (copy.stage, copy.unreleased) = (Stage::Assigned, 0);
            copy.set(SENT);
            payloads.push(std::mem::take(&mut copy.payload));
            let message = copy.parent();
            self.deliveries.copy_holds_less(slot);
            self.copy_is_out(message);
        }
        if settled {
            // A subscriber that is sent settled copies accepts them.
            let copies = items.iter().map(|item| item.delivery.index);
            let awaited =
                copies.clone().filter(|copy| self.deliveries[self.deliveries[*copy].parent()].is(OPEN)).count();
            self.count_on_link(link_id, |counters| counters.outcomes(StateKind::Accepted, awaited as u32));
            self.end_copies(link_id, copies, &State::ACCEPTED);
        }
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
            (copy.kind == Kind::Copy && is_sent).then(|| {
                self.deliveries.prefetch(copy.parent());
                copy.out_link
            })
        };
        let link_id = sent_copy(items.first()?)?;
        let count = items.iter().take_while(|item| sent_copy(item) == Some(link_id)).count();
        let link = self.links.get_mut(link_id)?;
        let state = state.clone().unwrap_or(State::ACCEPTED);
        self.addresses.get_mut(link.address?)?.credit.consumer_settled_run(link.consumer()?.slot, count as u32);
        link.counters.outcomes(state.kind, count as u32);
        self.end_copies(link_id, items[..count].iter().map(|item| item.delivery.index), &state);
        Some(count)
    }

    /// Ends fully sent copies of one subscriber, and each message whose last copy is among them.
    fn end_copies(&mut self, link_id: LinkId, copies: impl ExactSizeIterator<Item = Slot> + Clone, state: &State) {
        let Some(link) = self.links.get_mut(link_id) else { return };
        let (Some(id), End::Consumer(consumer)) = (link.address, &mut link.end) else { return };
        let Some(address) = self.addresses.get_mut(id) else { return };
        self.deliveries.unlink_run(By::Consumer, &mut consumer.unsettled, copies.clone());
        address.candidates.settled(consumer.candidate, copies.len() as u32);
        let sizes = copies.clone().map(|copy| self.deliveries[copy].bytes);
        let Address { depth, rest, .. } = address;
        depth.removed_run(sizes.clone(), sizes.sum(), |edge| self.edges.raise(rest.clone(), edge));
        consumer.replenish_edge(address, link.counters.deliveries, self.now);
        if consumer.is_hop {
            self.replenish_hops(id);
        }
        self.refresh(link_id);
        for copy in copies {
            let message = self.deliveries[copy].parent();
            self.count_age(copy);
            self.keep_highest_outcome(copy, state);
            let is_last = self.deliveries.remove_copy(copy);
            self.copy_removed(message, is_last);
        }
    }
}
