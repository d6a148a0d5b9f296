//! Multicast: a copy for each consumer, one outcome for the sender.
//!
//! A message's copies are made when it is complete or large enough to stream. Every subscriber gets one, which
//! waits for its credit (see `backlog`). With `multicastStallSeconds`, a subscriber that is set aside misses it instead.
//! The sender's outcome is the highest of the copies', once all have one: rejected before accepted before others
//! before modified before released.

use crate::ids::{AddressId, LinkId};
use crate::outcome::{State, StateKind};
use crate::payload::Payload;
use crate::routing::address::Address;
use crate::routing::delivery::{By, Slot, Stage, NONE};
use crate::routing::delivery::{COMPLETE, CUT, OPEN, OUT_SETTLED, PRESETTLED, SENT};
use crate::routing::router::Router;
use crate::routing::settle::is_outcome;
use crate::sabotage::Sabotage;

/// What a copy counts as, in [`Router::take_steps`].
pub const STEPS_A_COPY: u64 = 8;

fn rank(kind: StateKind) -> u8 {
    match kind {
        StateKind::Rejected => 5,
        StateKind::Accepted => 4,
        StateKind::Other => 3,
        StateKind::Modified => 2,
        StateKind::Released => 1,
        StateKind::Received => 0,
    }
}

impl Router {
    /// Makes a message's copies.
    pub(super) fn fan_out(&mut self, message: Slot) {
        let record = &mut self.deliveries[message];
        record.stage = Stage::Assigned;
        if !record.is(COMPLETE | CUT) {
            self.note_under_way(message);
        }
        self.fan_out_all(&[message]);
    }

    /// Makes the copies of assigned messages that have the same sender, address, path and flags.
    pub(super) fn fan_out_all(&mut self, messages: &[Slot]) {
        let Some(&first) = messages.first() else { return };
        let id = self.deliveries[first].address;
        let bytes = messages.iter().map(|message| self.deliveries[*message].bytes).sum();
        let mut is_packed = false;
        let (path, source) = (self.path_of(first), self.source_of(first));
        let consumers = self.addresses.get(id).map_or(0, |address| address.consumers.len());
        self.steps += STEPS_A_COPY * (consumers * messages.len()) as u64;
        for at in 0..consumers {
            let Some(address) = self.addresses.get_mut(id) else { break };
            let link_id = address.consumers[at];
            let Some(consumer) = self.links.get(link_id).and_then(|link| link.consumer()) else { continue };
            let is_hop = consumer.is_hop;
            let Some(targets) =
                address.copy_targets(link_id, consumer.is_transit(), path).filter(|_| !consumer.would_echo(source))
            else {
                messages.iter().for_each(|_| address.credit.consumer_missed(consumer.slot));
                continue;
            };
            if self.backlogs.skips_subscribers() && !address.credit.is_active(consumer.slot) {
                messages.iter().for_each(|message| self.count_missed(link_id, *message));
                continue;
            }
            if at > 0 && self.settings.sabotage.meets(Sabotage::MissCopy, self.totals.deliveries as u32) {
                continue;
            }
            if consumer.backlog.is_open() && !std::mem::replace(&mut is_packed, true) {
                for &message in messages {
                    let mut payload = std::mem::take(&mut self.deliveries[message].payload);
                    self.pack_for_backlog(&mut payload);
                    self.deliveries[message].payload = payload;
                }
            }
            self.make_copies(messages, bytes, id, link_id);
            if is_hop {
                for &message in messages {
                    self.network.set_targets(self.deliveries[message].copies.tail, targets);
                }
            }
        }
        if let Some(address) = self.addresses.get_mut(id) {
            messages.iter().for_each(|_| address.credit.copied());
        }
        self.push_work(id);
        for &message in messages {
            self.deliveries[message].payload = Payload::new();
            if self.deliveries[message].copies.is_empty() {
                // Nobody takes it: the sender may try again, or nobody minds.
                self.turn_away(message, State::RELEASED);
            } else {
                self.settle_past_stalled(message);
            }
        }
    }

    /// A message ends before its copies are made: for the consumers' credit they count as missed.
    pub(super) fn miss_all(&mut self, message: Slot) {
        let Some(address) = self.addresses.get_mut(self.deliveries[message].address) else { return };
        self.steps += STEPS_A_COPY * address.consumers.len() as u64;
        for link_id in &address.consumers {
            let consumer = self.links.get(*link_id).and_then(|link| link.consumer());
            if let Some(slot) = consumer.map(|consumer| consumer.slot) {
                if address.credit.is_active(slot) {
                    address.credit.consumer_missed(slot);
                }
            }
        }
        address.credit.copied();
    }

    fn count_missed(&mut self, link_id: LinkId, message: Slot) {
        if let Some(link) = self.links.get_mut(link_id) {
            link.counters.missed += 1;
        }
        if let Some(address) = self.addresses.get_mut(self.deliveries[message].address) {
            address.counters.missed += 1;
        }
        self.totals.missed += 1;
        self.log_loss(self.deliveries[message].address, super::backlog::Loss::Missed);
    }

    /// `bytes` is the size of all `messages` together.
    fn make_copies(&mut self, messages: &[Slot], bytes: u64, address_id: AddressId, link_id: LinkId) {
        let Some(Address { depth, rest, .. }) = self.addresses.get_mut(address_id) else { return };
        let Some(consumer) = self.links.get_mut(link_id).and_then(|link| link.consumer_mut()) else { return };
        let is_first = consumer.queue.is_empty();
        let sizes = messages.iter().map(|message| self.deliveries[*message].bytes);
        depth.added_run(sizes, bytes, |edge| self.edges.raise(rest.clone(), edge));
        for &message in messages {
            self.deliveries.insert_copy(message, link_id, &mut consumer.queue);
        }
        let last = consumer.queue.tail;
        self.queued(last);
        if is_first {
            self.refresh(link_id);
        }
    }

    /// More of a message that streams, for each of its copies.
    pub(super) fn copies_more(&mut self, message: Slot, payload: Payload, complete: bool) {
        let bytes = payload.len();
        self.steps += STEPS_A_COPY * u64::from(self.deliveries[message].copies.len);
        let mut copy = self.deliveries[message].copies.head;
        while copy != NONE {
            let next = self.deliveries.next(By::Sender, copy);
            let record = &mut self.deliveries[copy];
            record.bytes += bytes as u64;
            record.unreleased += bytes as u32;
            if complete {
                record.set(COMPLETE);
            }
            self.grow_depth(copy, bytes);
            let record = &mut self.deliveries[copy];
            if record.stage == Stage::Waiting {
                self.packer.append(&mut record.payload, payload.clone());
            } else {
                self.send_more(copy, payload.clone(), complete);
            }
            copy = next;
        }
        self.each_waiting_copy(message, |router, copy| router.grew(copy, bytes));
    }

    /// A message's sender gave it up, or is gone, before it was complete.
    pub(super) fn abort_copies(&mut self, message: Slot) {
        let mut copy = self.deliveries[message].copies.head;
        while copy != NONE {
            let next = self.deliveries.next(By::Sender, copy);
            if self.deliveries[copy].stage == Stage::Waiting {
                self.drop_copy(copy);
            } else {
                self.abort_sent(copy);
            }
            copy = next;
        }
    }

    /// A message's copies that wait for their consumers go: those miss it.
    pub(super) fn miss_waiting_copies(&mut self, message: Slot) {
        // If no subscriber gets it, the sender learns of that. Otherwise the subscribers that miss it must.
        let copies = self.deliveries[message].copies;
        let is_sent =
            self.deliveries.list(By::Sender, &copies).any(|copy| self.deliveries[copy].stage != Stage::Waiting);
        self.each_waiting_copy(message, if is_sent { Router::overflow } else { Router::miss_copy });
    }

    pub(super) fn each_waiting_copy(&mut self, message: Slot, end: impl Fn(&mut Router, Slot)) {
        let mut copy = self.deliveries[message].copies.head;
        while copy != NONE {
            let next = self.deliveries.next(By::Sender, copy);
            if self.deliveries[copy].stage == Stage::Waiting {
                end(self, copy);
            }
            copy = next;
        }
    }

    /// A consumer has taken nothing for too long: its copies go, and none is made until it gives credit again.
    pub(super) fn set_aside(&mut self, link_id: LinkId) {
        loop {
            let consumer = self.links.get(link_id).and_then(|link| link.consumer());
            let Some(copy) = consumer.map(|consumer| consumer.queue.head).filter(|copy| *copy != NONE) else { return };
            self.miss_copy(copy);
        }
    }

    /// A copy that waits goes; its consumer misses the message.
    pub(super) fn miss_copy(&mut self, copy: Slot) {
        let record = &self.deliveries[copy];
        if record.is(PRESETTLED) {
            let link = self.links.get_mut(record.out_link).map(|link| &mut link.counters);
            let address = self.addresses.get_mut(record.address).map(|address| &mut address.counters);
            for counters in [link, address, Some(&mut self.totals)].into_iter().flatten() {
                counters.dropped_presettled += 1;
            }
        }
        self.count_missed(record.out_link, record.parent());
        self.rank_outcome(copy, Some(State::RELEASED));
        self.drop_copy(copy);
    }

    /// Takes a copy out of its consumer's queue, for good.
    pub(super) fn drop_copy(&mut self, copy: Slot) {
        self.leave_backlog(copy);
        let link_id = self.deliveries[copy].out_link;
        if let Some(consumer) = self.links.get_mut(link_id).and_then(|link| link.consumer_mut()) {
            self.deliveries.unlink(By::Consumer, &mut consumer.queue, copy);
            if let Some(address) = self.addresses.get_mut(self.deliveries[copy].address) {
                address.credit.consumer_missed(consumer.slot);
            }
        }
        self.refresh(link_id);
        self.conclude(copy);
    }

    /// A consumer told the state of its copy. An outcome ends its side, whoever settles first.
    pub(super) fn copy_disposition(&mut self, copy: Slot, state: Option<State>, settled: bool) {
        let outcome = is_outcome(&state);
        if !settled && !outcome {
            return;
        }
        self.rank_outcome(copy, state);
        if settled {
            self.settle_consumer_side(copy);
        } else {
            self.tell_consumer(copy, None, true);
        }
    }

    /// Keeps the highest outcome of a message's copies. A copy settled without one was taken.
    pub(super) fn rank_outcome(&mut self, copy: Slot, state: Option<State>) {
        let state = state.unwrap_or(State::ACCEPTED);
        self.keep_highest_outcome(copy, &state);
        self.count_outcome(copy, &Some(state));
    }

    #[inline]
    pub(super) fn keep_highest_outcome(&mut self, copy: Slot, state: &State) {
        let message = self.deliveries[copy].parent();
        if rank(state.kind) > self.deliveries.outcome(message).map_or(0, rank) {
            self.deliveries.set_outcome(message, state.clone());
        }
    }

    /// Some of a copy went out. The message's bytes are released as far as its slowest copy is.
    pub(super) fn copy_sent_some(&mut self, copy: Slot, bytes: usize) {
        let record = &mut self.deliveries[copy];
        let before = record.unreleased;
        record.unreleased -= before.min(u32::try_from(bytes).unwrap_or(u32::MAX));
        let message = record.parent();
        self.deliveries.copy_holds_less(copy);
        self.release_as_slowest(message, before);
    }

    /// A copy that held `before` bytes holds fewer: when it was the slowest, another one is now.
    fn release_as_slowest(&mut self, message: Slot, before: u32) {
        let held = self.deliveries[message].unreleased;
        if before < held || held == 0 {
            return;
        }
        let slowest = self.deliveries.most_unreleased(message);
        if slowest >= held {
            return;
        }
        self.deliveries[message].unreleased = slowest;
        self.release_of(message, held - slowest);
    }

    /// A copy of a message is wholly sent, or never will be.
    #[inline(always)]
    pub(super) fn copy_is_out(&mut self, message: Slot) {
        let record = &mut self.deliveries[message];
        record.unsent -= 1;
        if record.unsent == 0 {
            self.release_all(message);
            self.stop_waiting(message);
        }
    }

    /// A copy is over: the message is, with its last.
    pub(super) fn copy_concluded(&mut self, copy: Slot) {
        let record = &mut self.deliveries[copy];
        let message = record.parent();
        let sent = record.is(SENT);
        let before = std::mem::take(&mut record.unreleased);
        record.payload = Payload::new();
        if record.is(OUT_SETTLED) {
            // A consumer that is sent settled copies takes them.
            self.rank_settled(copy);
        }
        let is_last = self.deliveries.remove_copy(copy);
        if !sent {
            self.copy_is_out(message);
            if self.deliveries[message].unsent > 0 && !self.deliveries[message].is(COMPLETE) {
                self.release_as_slowest(message, before);
            }
        }
        self.copy_removed(message, is_last);
    }

    #[inline(always)]
    pub(super) fn copy_removed(&mut self, message: Slot, is_last: bool) {
        if is_last {
            self.message_concluded(message);
        } else if self.deliveries[message].is(PRESETTLED) {
            self.settle_past_stalled(message);
        }
    }

    /// Settles a pre-settled message with the previous router once only stalled subscribers lack it. Otherwise they
    /// would close the ingress router's window for all other subscribers.
    #[inline]
    fn settle_past_stalled(&mut self, message: Slot) {
        let record = &self.deliveries[message];
        if record.flags & (OPEN | PRESETTLED | COMPLETE) != OPEN | PRESETTLED | COMPLETE {
            return;
        }
        let Some(address) = self.addresses.get(record.address) else { return };
        let is_stalled = |copy: Slot| {
            let consumer = self.links.get(self.deliveries[copy].out_link).and_then(|link| link.consumer());
            consumer.is_some_and(|consumer| !address.credit.is_active(consumer.slot))
        };
        if self.deliveries.list(By::Sender, &record.copies).all(is_stalled) {
            self.tell_sender(message, None, true);
        }
    }

    /// Call it when a subscriber has stalled.
    pub(super) fn settle_past(&mut self, link_id: LinkId) {
        let consumer = self.links.get(link_id).and_then(|link| link.consumer());
        let mut copy = consumer
            .filter(|_| self.mode() != crate::link::Mode::Standalone)
            .map_or(NONE, |consumer| consumer.queue.head);
        while copy != NONE {
            self.settle_past_stalled(self.deliveries[copy].parent());
            copy = self.deliveries.next(By::Consumer, copy);
        }
    }

    /// A copy that went out settled counts as accepted, when nothing else was said of it.
    fn rank_settled(&mut self, copy: Slot) {
        let message = self.deliveries[copy].parent();
        if self.deliveries[message].is(OPEN) && !self.deliveries[copy].is(super::delivery::COUNTED) {
            self.rank_outcome(copy, None);
        }
    }

    /// All copies of a message are over.
    fn message_concluded(&mut self, message: Slot) {
        self.count_latency(message);
        self.count_age(message);
        let state = self.deliveries.take_outcome(message).unwrap_or(State::RELEASED);
        let record = &mut self.deliveries[message];
        record.stage = Stage::Done;
        if record.is(OPEN) {
            // What is still arriving is dropped; there is nobody to settle it with.
            let settled = !self.waits_for_settlement(message) || !self.deliveries[message].is(COMPLETE);
            self.tell_sender(message, Some(state), settled);
        }
        self.release_all(message);
        self.review(message);
    }
}
