//! Charges waiting deliveries to a backlog and takes them out again.

use super::{Backlog, Charging, Destination, Loss};
use crate::ids::DeliveryId;
use crate::payload::Payload;
use crate::routing::delivery::{By, Delivery, Kind, List, Slot, Stage, NONE};
use crate::routing::delivery::{BACKLOGGED, COMPLETE, OPEN, PRESETTLED, SENT};
use crate::routing::link::Link;
use crate::routing::router::Router;

impl Delivery {
    #[inline]
    pub fn is_backlogged(&self) -> bool {
        self.stage == Stage::Waiting && self.is(BACKLOGGED)
    }

    fn destination(&self) -> Destination {
        match self.kind {
            Kind::Copy => Destination::Subscriber(self.out_link),
            _ => Destination::Address(self.address),
        }
    }
}

impl Backlog {
    /// Takes out one delivery of a batch. Call [`Router::schedule_charging`] after the batch.
    #[inline]
    pub fn remove(&mut self, bytes: u64) {
        self.messages -= 1;
        self.bytes -= bytes;
    }
}

impl Router {
    /// Call after a delivery or copy was appended to its destination's queue.
    #[inline]
    pub(in crate::routing) fn queued(&mut self, slot: Slot) {
        let (charging, record, id) = (self.charging_of(slot), &self.deliveries[slot], self.deliveries.id(slot));
        let has_backlog = match record.kind {
            Kind::Copy => !self.backlogs.skips_subscribers(),
            _ => {
                charging == Charging::AtOnce || charging == Charging::OnStall && self.own_consumers(record.address) == 0
            }
        };
        if !has_backlog {
            return;
        }
        let (destination, is_settled) = (record.destination(), record.is(PRESETTLED));
        let Some((_, backlog)) = self.queue_of(destination) else { return };
        if !is_settled {
            backlog.last_unsettled = Some(id);
        }
        backlog.is_open |= charging == Charging::AtOnce;
        if backlog.is_open || !backlog.is_watched {
            self.watch_progress(destination);
            self.schedule_charging(destination);
        }
    }

    #[inline]
    fn charging_of(&self, slot: Slot) -> Charging {
        let record = &self.deliveries[slot];
        let message = if record.kind == Kind::Copy { &self.deliveries[record.parent()] } else { record };
        self.links.get(message.in_link).and_then(Link::sender).map_or(Charging::Never, |sender| sender.charging)
    }

    pub(in crate::routing) fn schedule_charging(&mut self, destination: Destination) {
        let Some((_, backlog)) = self.queue_of(destination) else { return };
        if backlog.is_open && !std::mem::replace(&mut backlog.is_pending, true) {
            self.backlogs.pending.push(destination);
        }
    }

    pub(super) fn waiting_slot(&self, id: Option<DeliveryId>) -> Option<Slot> {
        self.deliveries.slot(id?).filter(|slot| self.deliveries[*slot].stage == Stage::Waiting)
    }

    /// Whether this destination's waiting copies hold up another subscriber.
    pub(super) fn delays_other_subscribers(&self, destination: Destination) -> bool {
        let Destination::Subscriber(id) = destination else { return false };
        let delays =
            |link: &Link| Some(self.addresses.get(link.address?)?.credit.has_other_active(link.consumer()?.slot));
        self.links.get(id).and_then(delays).unwrap_or(false)
    }

    /// Charges the queue of the next pending destination, and handles what overflows.
    #[inline(never)]
    pub(in crate::routing) fn charge_pending(&mut self) {
        let Some(destination) = self.backlogs.pending.pop() else { return };
        let charges_all = self.delays_other_subscribers(destination);
        let overflows = self.stalled_for(destination) >= self.backlogs.settings.overflow_after;
        let Some((queue, backlog)) = self.queue_of(destination) else { return };
        backlog.is_pending = false;
        if charges_all && std::mem::take(&mut backlog.has_skipped) {
            backlog.cursor = None;
        }
        let cursor = backlog.cursor;
        let mut next = self.waiting_slot(cursor).map_or(queue.head, |slot| self.deliveries.next(By::Consumer, slot));
        while next != NONE {
            let slot = next;
            next = self.deliveries.next(By::Consumer, slot);
            let skips = !charges_all && self.charging_of(slot) == Charging::Never;
            let is_done = skips || self.deliveries[slot].is_backlogged() || self.try_charge(destination, slot);
            if !is_done && !overflows {
                return;
            }
            let id = self.deliveries.id(slot);
            if !is_done {
                self.overflow(slot);
            }
            let Some((_, backlog)) = self.queue_of(destination) else { return };
            if is_done {
                backlog.cursor = Some(id);
                backlog.has_skipped |= skips;
            }
        }
    }

    fn try_charge(&mut self, destination: Destination, slot: Slot) -> bool {
        let Some((_, &mut Backlog { messages, bytes, .. })) = self.queue_of(destination) else { return false };
        let (messages, bytes) = (messages + 1, bytes + self.deliveries[slot].bytes);
        if !self.backlogs.settings.allows(messages, bytes, &self.settings.memory) {
            return false;
        }
        if let Some((_, backlog)) = self.queue_of(destination) {
            (backlog.messages, backlog.bytes) = (messages, bytes);
        }
        let record = &mut self.deliveries[slot];
        record.set(BACKLOGGED);
        if record.kind == Kind::Single {
            let (in_link, mut payload) = (record.in_link, std::mem::take(&mut record.payload));
            self.pack_for_backlog(&mut payload);
            self.deliveries[slot].payload = payload;
            if let Some(fixed) = self.links.get_mut(in_link).and_then(Link::fixed_credit_mut) {
                fixed.left_waiting(1);
                self.mark_dirty(in_link);
            }
        }
        self.release_sender(slot);
        true
    }

    /// Copies small ranges out of their receive chunks.
    pub(in crate::routing) fn pack_for_backlog(&mut self, payload: &mut Payload) {
        self.backlogs.packer.pack_payload(payload, crate::routing::arrival::PACKED_BYTES_MAX);
    }

    /// Returns the session window that a delivery or copy holds. A complete copy stops holding its message's credit.
    pub(super) fn release_sender(&mut self, slot: Slot) {
        if self.deliveries[slot].kind == Kind::Single {
            return self.release_all(slot);
        }
        self.copy_sent_some(slot, usize::MAX);
        let record = &mut self.deliveries[slot];
        if record.is(COMPLETE) && !record.is(SENT) {
            record.set(SENT);
            let message = record.parent();
            self.copy_is_out(message);
        }
    }

    /// Call after `added` bytes were appended to a waiting delivery or copy.
    pub(in crate::routing) fn grew(&mut self, slot: Slot, added: usize) {
        if !self.deliveries[slot].is_backlogged() {
            return;
        }
        let destination = self.deliveries[slot].destination();
        let Some((_, backlog)) = self.queue_of(destination) else { return };
        backlog.bytes += added as u64;
        let Backlog { messages, bytes, .. } = *backlog;
        if self.backlogs.settings.allows(messages, bytes, &self.settings.memory) {
            return self.release_sender(slot);
        }
        self.leave_backlog(slot);
        if let Some((_, backlog)) = self.queue_of(destination) {
            backlog.cursor = None;
        }
    }

    /// Call before a delivery or copy stops waiting. Afterwards it is accounted for like one that was never charged.
    #[inline]
    pub(in crate::routing) fn leave_backlog(&mut self, slot: Slot) {
        let record = &mut self.deliveries[slot];
        if record.is_backlogged() {
            record.clear(BACKLOGGED);
            self.uncharge(slot);
        }
    }

    #[inline(never)]
    fn uncharge(&mut self, slot: Slot) {
        let record = &self.deliveries[slot];
        let (destination, bytes) = (record.destination(), record.bytes);
        if let Some(fixed) = self.links.get_mut(record.in_link).and_then(Link::fixed_credit_mut) {
            fixed.resume_waiting();
        }
        if let Some((_, backlog)) = self.queue_of(destination) {
            backlog.remove(bytes);
        }
        self.schedule_charging(destination);
    }

    /// Gives up a waiting delivery or copy for which there is no room.
    pub(in crate::routing) fn overflow(&mut self, slot: Slot) {
        let record = &self.deliveries[slot];
        if record.kind == Kind::Single {
            if record.is(OPEN) {
                self.log_loss(record.address, Loss::Released);
            }
            return self.give_back(slot);
        }
        let link = record.out_link;
        if record.is(PRESETTLED)
            || !self.detach_subscriber(link, "the receiver's backlog of multicast messages is full")
        {
            self.miss_copy(slot);
        }
    }

    /// Decides on a waiting delivery or copy whose sender has detached, so that credit no longer bounds it.
    pub(in crate::routing) fn keep_orphan(&mut self, slot: Slot) {
        let record = &self.deliveries[slot];
        if record.is_backlogged() || record.kind == Kind::Copy && self.backlogs.skips_subscribers() {
            return;
        }
        let (destination, is_settled, bytes) = (record.destination(), record.is(PRESETTLED), record.bytes);
        self.watch_progress(destination);
        let Some((queue, _)) = self.queue_of(destination) else { return };
        let settings = self.backlogs.settings;
        let fits = settings.allows(queue.len, bytes * u64::from(queue.len), &self.settings.memory);
        // A sender that left without an outcome sends the message again, so that one is the first to go.
        let may_drop = self.stalled_for(destination) >= settings.overflow_after
            || !is_settled && matches!(destination, Destination::Address(_));
        if !fits && may_drop && (is_settled || self.deliveries[slot].kind == Kind::Single) {
            self.overflow(slot);
        }
    }

    pub(in crate::routing) fn check_backlog(&self, queue: &List, backlog: &Backlog) -> Result<(), String> {
        let records = self.deliveries.list(By::Consumer, queue).map(|slot| &self.deliveries[slot]);
        let charged = records.filter(|record| record.is_backlogged());
        let found = charged.fold((0, 0), |(messages, bytes), record| (messages + 1, bytes + record.bytes));
        let limits = &self.backlogs.settings;
        if found != (backlog.messages, backlog.bytes) || found.0 > limits.messages || found.1 > limits.bytes {
            return Err(format!("a backlog holds {found:?} and counts ({}, {})", backlog.messages, backlog.bytes));
        }
        Ok(())
    }
}
