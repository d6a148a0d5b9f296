//! What each sender of an address holds, the sums of that, and the queues of senders that are owed a flow.

use super::REVIEW_PERIOD;
use crate::routing::lists::Lists;
use crate::time::Time;
use slab::Slab;

/// A busy sender gets a flow only for at least this fraction of what it holds.
const BATCH_DIVISOR: u32 = 16;

/// A sender whose `usage` is below this is quiet: it sends less than about 150 messages per second.
const QUIET_USAGE: u32 = 64;

/// The queues of senders that want credit, in the order in which they are served. A sender is in at most one.
pub(super) mod need {
    /// Has no credit and no waiting delivery.
    pub const STARVED: usize = 0;
    /// Is quiet, has spare credit and holds less than its share.
    pub const QUIET: usize = 1;
    /// Any other sender that holds less than its share, or could borrow.
    pub const BUSY: usize = 2;
}

/// The lists that track flows without new credit. A sender is in at most one.
pub(super) mod ask {
    /// Is to be asked to drain.
    pub const PENDING: usize = 0;
    /// Was asked to drain and still has credit.
    pub const ASKED: usize = 1;
    /// Is to be told its credit again, without the drain flag.
    pub const REFRESH: usize = 2;
}

#[derive(Debug, Clone, Default)]
pub(super) struct Sender {
    /// The listener's `linkCapacity`. Zero for the slot of the anonymous senders and for a detached or suspended sender.
    capacity: u32,
    /// Credit that was granted and has not been used.
    pub unused: u32,
    /// Deliveries that have no consumer yet.
    pub waiting: u32,
    unsettled: u32,
    /// The minimum of `unused` since the last review.
    low: u32,
    /// Credit that the sender has shown it does not need now. Others may borrow as much.
    pub spare: u32,
    /// Recent deliveries: halved at each review, unless it waits for credit.
    usage: u32,
    /// Its running total of granted credit, on the scale of [`Senders::lead`].
    granted: u64,
    sent_since_review: bool,
    /// Sent, or had deliveries waiting, in this review period or the previous one.
    active: bool,
    detached: bool,
    /// Returned its credit, so it has nothing to send.
    pub drained: bool,
    review_at: Time,
    /// When it used its last credit.
    pub dry_since: Time,
}

impl Sender {
    #[inline]
    pub fn held(&self) -> u32 {
        self.unused.saturating_add(self.waiting)
    }

    #[inline]
    pub fn window(&self) -> u32 {
        self.held().saturating_add(self.unsettled)
    }

    #[inline]
    pub fn is_quiet(&self) -> bool {
        self.usage < QUIET_USAGE
    }

    /// Returns the credit that brings its window up to `target`, within its link's capacity.
    #[inline]
    pub fn shortfall(&self, target: u32) -> u32 {
        target.saturating_sub(self.window()).min(self.capacity.saturating_sub(self.held()))
    }

    #[inline]
    pub fn is_worth_a_flow(&self, add: u32) -> bool {
        add > 0 && (self.is_quiet() || add.saturating_mul(BATCH_DIVISOR) >= self.held())
    }

    /// Returns the credit it may borrow: up to twice its part of the capacity, by its part of the recent traffic.
    /// An equal part is always within reach, so that a sender that was crowded out can catch up.
    #[inline]
    pub fn borrowable(&self, capacity: u64, all: &Senders) -> u32 {
        let usage = u64::from(self.usage);
        let part = usage.saturating_mul(capacity.min(all.usage)) / all.usage.max(1);
        let equal_part = (2 * usage).min(capacity / u64::from(all.active.max(1)));
        ((2 * part).max(equal_part).min(self.capacity.into()) as u32).saturating_sub(self.held())
    }

    /// Returns how much less credit it was granted than the sender that is at `lead`, up to its link's capacity.
    #[inline]
    pub fn deficit(&self, lead: u64) -> u32 {
        (lead - self.granted).min(self.capacity.into()) as u32
    }

    /// Removes unused credit. Returns how much of it was not spare.
    #[inline]
    fn take_credit(&mut self, count: u32) -> u32 {
        let reserved = count.min(self.unused - self.spare);
        self.unused = self.unused.saturating_sub(count);
        self.low = self.low.min(self.unused);
        self.spare = self.spare.min(self.unused);
        reserved
    }
}

/// What a sender is entitled to.
#[derive(Clone, Copy)]
pub(super) enum Target {
    /// `share` of the consumers' `capacity`.
    Share { share: u32, capacity: u64 },
    /// Its link's capacity. Multicast does not count unsettled messages, which one subscriber could hold for ever.
    LinkCapacity { counts_unsettled: bool },
}

impl Target {
    #[inline]
    pub fn shortfall(self, sender: &Sender) -> u32 {
        sender.shortfall(match self {
            Target::Share { share, .. } => share,
            Target::LinkCapacity { counts_unsettled: true } => sender.capacity,
            Target::LinkCapacity { counts_unsettled: false } => u32::MAX,
        })
    }

    /// Whether a review leaves a sender's usage as it is. One that waits for credit cannot show its demand, and would
    /// lose its loans to the senders that already have them.
    fn keeps_usage(self, sender: &Sender) -> bool {
        let Target::Share { capacity, .. } = self else { return false };
        sender.unused == 0 && sender.waiting > 0 && u64::from(sender.usage) <= capacity.min(sender.capacity.into())
    }
}

pub(super) struct Senders {
    senders: Slab<Sender>,
    pub target: Target,
    pub needs: Lists<3>,
    pub asks: Lists<3>,
    /// Senders that were active or got credit lately, in the order of their next review.
    reviews: Lists<1>,
    /// Σ (unused − spare).
    pub reserved: u64,
    pub waiting: u64,
    usage: u64,
    /// The highest running total of credit granted to one sender.
    pub lead: u64,
    pub attached: u32,
    pub active: u32,
}

impl Senders {
    /// Slot 0 stands for all anonymous senders.
    pub fn new(target: Target) -> Self {
        let (senders, needs, asks, reviews) = (Slab::new(), Lists::new(), Lists::new(), Lists::new());
        let mut all = Self {
            senders,
            target,
            needs,
            asks,
            reviews,
            reserved: 0,
            waiting: 0,
            usage: 0,
            lead: 0,
            attached: 0,
            active: 0,
        };
        all.insert(0);
        all
    }

    fn insert(&mut self, capacity: u32) -> u32 {
        let slot = self.senders.insert(Sender { capacity, granted: self.lead, ..Sender::default() }) as u32;
        self.needs.reserve(slot);
        self.asks.reserve(slot);
        self.reviews.reserve(slot);
        slot
    }

    pub fn join(&mut self, capacity: u32) -> u32 {
        let slot = self.insert(capacity.max(1));
        self.attached += 1;
        self.needs.push(need::STARVED, slot);
        slot
    }

    pub fn leave(&mut self, slot: u32) {
        self.suspend(slot);
        if let Some(sender) = self.senders.get_mut(slot as usize).filter(|_| slot > 0) {
            sender.detached = true;
            self.requeue(slot);
        }
    }

    /// Stops granting credit to a sender. Returns the credit that it has.
    pub fn suspend(&mut self, slot: u32) -> u32 {
        let Some(sender) = self.senders.get_mut(slot as usize).filter(|sender| sender.capacity > 0) else { return 0 };
        let unused = sender.unused;
        self.reserved -= u64::from(sender.take_credit(u32::MAX));
        self.usage -= u64::from(std::mem::take(&mut sender.usage));
        self.active -= u32::from(std::mem::take(&mut sender.active));
        self.attached -= 1;
        sender.capacity = 0;
        self.needs.remove(slot);
        self.asks.remove(slot);
        self.reviews.remove(slot);
        unused
    }

    pub fn resume(&mut self, slot: u32, capacity: u32, unused: u32, now: Time) {
        self.senders[slot as usize].capacity = capacity.max(1);
        self.attached += 1;
        self.grant(slot, unused, false, now);
    }

    #[inline]
    pub fn get(&self, slot: u32) -> Option<&Sender> {
        self.senders.get(slot as usize)
    }

    pub fn set_capacity(&mut self, slot: u32, capacity: u32) {
        if let Some(sender) = self.senders.get_mut(slot as usize).filter(|sender| sender.capacity > 0) {
            sender.capacity = capacity.max(1);
            self.requeue(slot);
        }
    }

    /// Puts a sender in the queue for what it needs now. Frees the slot of a detached one that has nothing left.
    #[inline]
    pub fn requeue(&mut self, slot: u32) {
        let Some(sender) = self.senders.get(slot as usize) else { return };
        if sender.capacity == 0 {
            if sender.detached && sender.window() == 0 {
                self.senders.remove(slot as usize);
            }
            return;
        }
        let (shortfall, is_empty) = (self.target.shortfall(sender), sender.held() == 0);
        let queue = match self.target {
            // More credit would call the drain off.
            _ if self.asks.length(ask::ASKED) > 0 && self.asks.list_of(slot) == Some(ask::ASKED) => None,
            Target::LinkCapacity { .. } if shortfall == 0 => None,
            _ if is_empty => Some(need::STARVED),
            Target::Share { capacity, .. } if !sender.is_worth_a_flow(shortfall) => {
                let may_borrow = sender.is_worth_a_flow(sender.shortfall(u32::MAX))
                    && sender.is_worth_a_flow(sender.borrowable(capacity, self));
                may_borrow.then_some(need::BUSY)
            }
            Target::Share { .. } if sender.is_quiet() && sender.spare > 0 => Some(need::QUIET),
            _ => Some(need::BUSY),
        };
        self.needs.place(queue, slot);
    }

    /// Whether it is cheap enough to visit all senders for every flow.
    pub fn are_few(&self) -> bool {
        self.senders.capacity() <= 8
    }

    /// Requeues every sender, after the share has risen.
    pub fn requeue_all(&mut self) {
        (0..self.senders.capacity() as u32).for_each(|slot| self.requeue(slot));
    }

    /// `count` deliveries used credit and wait.
    #[inline]
    pub fn arrived(&mut self, slot: u32, count: u32, now: Time) {
        let Some(sender) = self.senders.get_mut(slot as usize) else { return };
        self.waiting += u64::from(count);
        sender.waiting += count;
        if sender.capacity == 0 {
            return;
        }
        debug_assert!(sender.unused >= count, "a delivery without credit");
        self.reserved -= u64::from(sender.take_credit(count));
        let usage = count.min(u32::MAX - sender.usage);
        sender.usage += usage;
        self.usage += u64::from(usage);
        if sender.unused == 0 {
            sender.dry_since = now;
            self.asks.remove(slot);
        }
        if !std::mem::replace(&mut sender.sent_since_review, true) {
            self.active += u32::from(!std::mem::replace(&mut sender.active, true));
            self.schedule_review(slot, now);
        }
    }

    /// Moves deliveries between the waiting and unsettled states, or out of the router.
    #[inline]
    pub fn adjust(&mut self, slot: u32, waiting: i32, unsettled: i32) {
        let Some(sender) = self.senders.get_mut(slot as usize) else { return };
        debug_assert!(sender
            .waiting
            .checked_add_signed(waiting)
            .and(sender.unsettled.checked_add_signed(unsettled))
            .is_some());
        self.waiting = self.waiting.wrapping_add_signed(waiting.into());
        sender.waiting = sender.waiting.wrapping_add_signed(waiting);
        sender.unsettled = sender.unsettled.wrapping_add_signed(unsettled);
        if sender.held() == 0 || waiting > 0 || self.needs.list_of(slot) != Some(need::BUSY) {
            self.requeue(slot);
        }
    }

    pub fn returned(&mut self, slot: u32, credit: u32) {
        let Some(sender) = self.senders.get_mut(slot as usize) else { return };
        self.reserved -= u64::from(sender.take_credit(credit));
        if sender.unused == 0 {
            sender.drained = credit > 0;
            self.asks.remove(slot);
        }
        self.requeue(slot);
    }

    /// Grants credit and moves the sender to the back of its queue. Credit that `is_spare` reserves no capacity.
    #[inline]
    pub fn grant(&mut self, slot: u32, add: u32, is_spare: bool, now: Time) {
        let Some(sender) = self.senders.get_mut(slot as usize) else { return };
        sender.unused += add;
        sender.drained = false;
        sender.granted = self.lead - u64::from(sender.deficit(self.lead)) + u64::from(add);
        self.lead = self.lead.max(sender.granted);
        if is_spare {
            sender.spare += add;
        } else {
            self.reserved += u64::from(add);
        }
        self.needs.remove(slot);
        self.requeue(slot);
        self.schedule_review(slot, now);
    }

    /// Returns the number of senders that want credit.
    #[inline]
    pub fn queued(&self) -> u32 {
        (need::STARVED..need::BUSY + 1).map(|queue| self.needs.length(queue)).sum()
    }

    /// Whether no sender is owed a flow.
    #[inline]
    pub fn is_content(&self) -> bool {
        self.queued() + self.asks.length(ask::PENDING) + self.asks.length(ask::REFRESH) == 0
    }

    #[inline]
    fn schedule_review(&mut self, slot: u32, now: Time) {
        if self.reviews.list_of(slot).is_none() {
            let sender = &mut self.senders[slot as usize];
            (sender.low, sender.review_at) = (sender.unused, now + REVIEW_PERIOD);
            self.reviews.push(0, slot);
        }
    }

    pub fn next_review(&self) -> Option<Time> {
        Some(self.get(self.reviews.first(0)?)?.review_at)
    }

    /// Updates the spare credit and the usage of the senders whose review is due.
    pub fn review(&mut self, now: Time) {
        while let Some(slot) = self.reviews.first(0).filter(|_| self.next_review() <= Some(now)) {
            let sender = &mut self.senders[slot as usize];
            let spare = sender.spare.max(sender.low);
            self.reserved -= u64::from(spare - std::mem::replace(&mut sender.spare, spare));
            let has_sent = std::mem::take(&mut sender.sent_since_review);
            if !self.target.keeps_usage(sender) {
                self.usage -= u64::from(sender.usage - sender.usage / 2);
                sender.usage /= 2;
            }
            if sender.active && !has_sent && sender.waiting == 0 {
                sender.active = false;
                self.active -= 1;
            }
            self.reviews.remove(slot);
            if sender.active || sender.usage > 0 || sender.spare < sender.unused {
                self.schedule_review(slot, now);
            }
            if has_sent {
                // The engine holds small grants back.
                self.refresh(slot);
            }
            self.requeue(slot);
        }
    }

    fn refresh(&mut self, slot: u32) {
        if self.get(slot).is_some_and(|sender| sender.unused > 0) && self.asks.list_of(slot).is_none() {
            self.asks.push(ask::REFRESH, slot);
        }
    }

    fn for_each_recent(&mut self, visit: impl Fn(&mut Self, u32)) {
        let mut next = self.reviews.first(0);
        while let Some(slot) = next {
            next = self.reviews.next(slot);
            visit(self, slot);
        }
    }

    /// Repeats the senders' flows; among many senders, only of those that were active lately. Some clients send only
    /// in response to a flow.
    pub fn repeat_flows(&mut self) {
        if self.are_few() {
            (0..self.senders.capacity() as u32).for_each(|slot| self.refresh(slot));
        } else {
            self.for_each_recent(Self::refresh);
        }
    }

    /// Asks the senders that may have something to send to drain. One with spare credit would have sent it already.
    pub fn ask_recent(&mut self) {
        self.for_each_recent(|all, slot| {
            if all.get(slot).is_some_and(|sender| sender.unused > 0 && sender.spare == 0) {
                all.asks.push(ask::PENDING, slot);
            }
        });
    }

    /// Asks every sender that has credit to drain.
    pub fn ask_all(&mut self) {
        for (slot, _) in self.senders.iter().filter(|(_, sender)| sender.unused > 0) {
            self.asks.push(ask::PENDING, slot as u32);
        }
    }

    /// Whether a sender has yet to answer a drain.
    pub fn are_asked(&self) -> bool {
        self.asks.length(ask::PENDING) + self.asks.length(ask::ASKED) > 0
    }

    /// Records that a sender was sent the drain flag.
    pub fn asked(&mut self, slot: u32) {
        self.asks.push(ask::ASKED, slot);
        self.needs.remove(slot);
    }

    /// Clears the drain flag of the senders that have not answered.
    pub fn cancel_asks(&mut self) {
        while let Some(slot) = self.asks.first(ask::PENDING).or(self.asks.first(ask::ASKED)) {
            self.asks.push(ask::REFRESH, slot);
            self.requeue(slot);
        }
    }

    pub fn is_empty(&self) -> bool {
        self.senders.len() == 1 && self.waiting == 0
    }

    pub fn check_invariants(&self) {
        let sum = |of: fn(&Sender) -> u32| self.senders.iter().map(|(_, sender)| u64::from(of(sender))).sum::<u64>();
        assert_eq!(self.reserved, sum(|sender| sender.unused - sender.spare));
        assert_eq!(self.waiting, sum(|sender| sender.waiting));
        assert_eq!(self.usage, sum(|sender| sender.usage));
        assert_eq!(u64::from(self.active), sum(|sender| sender.active.into()));
        assert_eq!(u64::from(self.attached), sum(|sender| (sender.capacity > 0).into()));
        for (slot, sender) in self.senders.iter().map(|(slot, sender)| (slot as u32, sender)) {
            assert!(!sender.detached || sender.window() > 0);
            let is_owed_one = matches!(self.target, Target::Share { .. }) || self.target.shortfall(sender) > 0;
            let is_starved = self.needs.list_of(slot) == Some(need::STARVED);
            assert_eq!(is_starved, sender.capacity > 0 && sender.held() == 0 && is_owed_one);
            assert!(sender.unused > 0 || self.asks.list_of(slot).is_none());
            assert!(self.reviews.list_of(slot).is_some() || !sender.active && sender.unused == sender.spare);
        }
    }
}
