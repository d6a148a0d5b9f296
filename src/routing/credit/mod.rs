//! Senders' credit follows the consumers' capacity.
//!
//! Owns: for one address, what each sender holds (credit, waiting and unsettled deliveries), what each consumer
//! can take, and the rule that turns the second into grants for the first. Doesn't: know links, deliveries or
//! their order; the address's FIFO and the choice of the consumer are routing's.
//! Driven by: the address's owner, which tells every change and then polls: [`AddressCredit::poll_grant`] until
//! it has no more, [`AddressCredit::poll_drained`], and for multicast [`AddressCredit::stalled`].
//!
//! ```text
//! capacity = Σ consumers' (window + slack)
//! share    = max(1, capacity / attached senders)
//! budget   = Σ consumers' (room + slack) − waiting deliveries − Σ senders' (unused − spare credit)
//! ```
//!
//! Invariants of the share rule:
//! - Deliveries in the router ≤ capacity + one per sender + credit granted earlier and unused.
//! - A sender with no credit and no waiting delivery gets one credit while any consumer is attached.
//! - While no delivery waits, a new or quiet sender gets its share. Every other grant comes out of the budget.
//! - Credit is taken back only by a consumer's drain, after which it is restored, and when the last consumer leaves.

mod consumers;
mod fixed;
mod grants;
mod multicast;
mod senders;
#[cfg(test)]
mod tests;

pub use fixed::FixedCredit;

use crate::limits;
use crate::routing::lists::Lists;
use crate::routing::settings::FlowControl;
use crate::sabotage;
use crate::time::{earliest, Time};
use consumers::{Anycast, Consumer};
use multicast::Multicast;
use senders::{ask, need, Senders, Target};
use std::time::Duration;

/// Credit that a sender leaves untouched for this long is spare, and others may borrow as much.
pub const REVIEW_PERIOD: Duration = Duration::from_millis(250);

/// Has no effect; kept for compatibility.
pub const BURST: Duration = Duration::from_millis(10);

/// How long the rule waits for a new consumer's first flow, and for new senders' first messages.
const RESPONSE_WAIT: Duration = Duration::from_millis(50);

/// A sender of one address, as its credit knows it. Valid until it left and its deliveries are done with.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
pub struct SenderSlot(pub u32);

impl SenderSlot {
    /// Stands for all anonymous senders: their deliveries wait and count, their credit is [`FixedCredit`].
    pub const ANONYMOUS: SenderSlot = SenderSlot(0);
}

/// A consumer of one address, as its credit knows it. Valid until it left and its deliveries are settled.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
pub struct ConsumerSlot(pub u32);

impl ConsumerSlot {
    /// A hop that carries only transit traffic, which has no effect on local senders' credit.
    pub(super) const NONE: ConsumerSlot = ConsumerSlot(u32::MAX);
}

/// What an address's credit is told at its start.
#[derive(Clone, Copy, Debug)]
pub struct CreditSettings {
    pub flow_control: FlowControl,
    /// `creditSlack`, percent.
    pub slack_percent: u32,
    /// Each delivery goes to every consumer.
    pub multicast: bool,
    /// `multicastStallSeconds`: how long a consumer may be without room before it is set aside.
    pub multicast_stall: Duration,
    /// `drainWait`: how long a consumer's drain waits for the senders.
    pub drain_wait: Duration,
    /// An error made on purpose, in the simulator.
    pub sabotage: sabotage::Switch,
}

impl Default for CreditSettings {
    fn default() -> Self {
        Self {
            flow_control: FlowControl::Share,
            slack_percent: limits::CREDIT_SLACK_PERCENT_DEFAULT,
            multicast: false,
            multicast_stall: limits::MULTICAST_STALL,
            drain_wait: limits::DRAIN_WAIT,
            sabotage: sabotage::Switch::default(),
        }
    }
}

/// What a sender's link is to be told.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Grant {
    pub sender: SenderSlot,
    /// Credit to add; 0 where it is only asked to drain.
    pub add: u32,
    /// It should use or return what it has.
    pub drain: bool,
}

enum Consumers {
    Anycast(Anycast),
    Multicast(Multicast),
}

/// Consumers whose drain isn't answered yet, in the order of their deadlines.
const DRAINING: usize = 0;
/// Consumers whose drain can be answered.
const DRAINED: usize = 1;

/// The credit of one address.
///
/// ```
/// use ringway::routing::credit::{AddressCredit, CreditSettings, Grant};
/// use ringway::time::Time;
/// let settings = CreditSettings { slack_percent: 0, ..CreditSettings::default() };
/// let mut credit = AddressCredit::new(settings);
/// let (first, second) = (credit.sender_joined(250), credit.sender_joined(250));
/// let consumer = credit.consumer_joined(250);
/// // No credit from the consumer yet: none for the senders.
/// assert_eq!(credit.poll_grant(), None);
///
/// // It can take 4: each may send one, then each gets up to half.
/// credit.consumer_flow(consumer, 4, Time::ZERO);
/// assert_eq!(credit.poll_grant(), Some(Grant { sender: first, add: 2, drain: false }));
/// assert_eq!(credit.poll_grant(), Some(Grant { sender: second, add: 2, drain: false }));
/// assert_eq!(credit.poll_grant(), None);
///
/// // One comes and is assigned: it took what was granted for it, nothing is free.
/// credit.arrived(first, Time::ZERO);
/// credit.assigned(first);
/// credit.consumer_assigned(consumer);
/// assert_eq!(credit.credit_window(first), 2);
/// assert_eq!(credit.poll_grant(), None);
///
/// // It is settled and the consumer tops up: a share is free again.
/// credit.settled(first);
/// credit.consumer_settled(consumer);
/// credit.consumer_flow(consumer, 4, Time::ZERO);
/// assert_eq!(credit.poll_grant(), Some(Grant { sender: first, add: 1, drain: false }));
/// ```
pub struct AddressCredit {
    settings: CreditSettings,
    senders: Senders,
    consumers: Consumers,
    drains: Lists<2>,
    /// When a draining consumer is answered at the latest, by slot.
    drain_deadlines: Vec<Time>,
    /// A drain was answered, and no consumer has given credit since.
    was_drained: bool,
    /// Multicast skips subscribers without credit, so senders get none until one has a window.
    needs_window: bool,
    /// Until when senders wait for the first consumer's first flow.
    opens_at: Option<Time>,
    /// A sender attached recently: until then, small shares come out of the budget only.
    overcommits_at: Option<Time>,
    /// The share at which all senders were last requeued, and when that is due again.
    requeued_share: u32,
    requeue_at: Option<Time>,
    remote_in_links: u32,
    share: u32,
    is_held_back: bool,
    now: Time,
}

/// Inputs from senders' links.
impl AddressCredit {
    pub fn new(settings: CreditSettings) -> Self {
        let consumers = if settings.multicast {
            Consumers::Multicast(Multicast::new(settings.slack_percent, settings.multicast_stall))
        } else {
            Consumers::Anycast(Anycast::new(settings.slack_percent))
        };
        let senders = Senders::new(match settings.flow_control {
            FlowControl::Share => Target::Share { share: 0, capacity: 0 },
            FlowControl::Capacity => Target::LinkCapacity { counts_unsettled: !settings.multicast },
        });
        Self {
            settings,
            senders,
            consumers,
            drains: Lists::new(),
            drain_deadlines: Vec::new(),
            was_drained: false,
            needs_window: settings.multicast,
            opens_at: None,
            overcommits_at: None,
            requeued_share: 0,
            requeue_at: None,
            remote_in_links: 0,
            share: 0,
            is_held_back: false,
            now: Time::ZERO,
        }
    }

    /// A sender attached; `capacity`: the linkCapacity of its listener.
    pub fn sender_joined(&mut self, capacity: u32) -> SenderSlot {
        self.overcommits_at = Some(self.now + RESPONSE_WAIT);
        let slot = self.senders.join(capacity);
        self.set_share();
        SenderSlot(slot)
    }

    /// A sender's link is gone, and its credit with it. Its deliveries may still wait or be unsettled: they are
    /// told as before until they are done with.
    pub fn sender_left(&mut self, sender: SenderSlot) {
        self.senders.leave(sender.0);
        self.set_share();
    }

    /// Another address takes over a sender's credit, which this returns.
    pub(crate) fn suspend_sender(&mut self, sender: SenderSlot) -> u32 {
        let unused = self.senders.suspend(sender.0);
        self.set_share();
        unused
    }

    /// Takes over a suspended sender with the credit that it has.
    pub(crate) fn resume_sender(&mut self, sender: SenderSlot, capacity: u32, unused: u32, now: Time) {
        self.senders.resume(sender.0, capacity, unused, now);
        if unused > 0 {
            self.senders.asks.push(if self.attached() > 0 { ask::REFRESH } else { ask::PENDING }, sender.0);
        }
        self.set_share();
    }

    /// A delivery came in: it used one credit and waits.
    #[inline]
    pub fn arrived(&mut self, sender: SenderSlot, now: Time) {
        self.arrived_run(sender, 1, now);
    }

    /// So many deliveries came in.
    #[inline]
    pub fn arrived_run(&mut self, sender: SenderSlot, count: u32, now: Time) {
        self.now = self.now.max(now);
        if let Consumers::Multicast(multicast) = &mut self.consumers {
            multicast.arrived(now);
        }
        self.senders.arrived(sender.0, count, self.now);
    }

    /// So many deliveries came in and are assigned at once, unsettled: each used one credit and never waits. Not for multicast.
    #[inline]
    pub fn passed(&mut self, sender: SenderSlot, count: u32, now: Time) {
        self.now = self.now.max(now);
        self.senders.arrived(sender.0, count, self.now);
        self.assigned_run(sender, count);
    }

    /// A waiting delivery is assigned and unsettled; for multicast: all copies are.
    #[inline]
    pub fn assigned(&mut self, sender: SenderSlot) {
        self.assigned_run(sender, 1);
    }

    /// So many waiting deliveries are.
    #[inline]
    pub fn assigned_run(&mut self, sender: SenderSlot, count: u32) {
        self.senders.adjust(sender.0, -(count as i32), count as i32);
    }

    /// A waiting delivery went out settled.
    #[inline]
    pub fn assigned_settled(&mut self, sender: SenderSlot) {
        self.senders.adjust(sender.0, -1, 0);
    }

    /// A waiting delivery is released, rejected, dropped or aborted.
    pub fn abandoned(&mut self, sender: SenderSlot) {
        self.senders.adjust(sender.0, -1, 0);
    }

    /// An assigned delivery waits again: its consumer is gone before anything of it was sent.
    pub fn unassigned(&mut self, sender: SenderSlot) {
        self.senders.adjust(sender.0, 1, -1);
    }

    /// An assigned delivery is settled.
    #[inline]
    pub fn settled(&mut self, sender: SenderSlot) {
        self.settled_run(sender, 1);
    }

    /// So many assigned deliveries are settled.
    #[inline]
    pub fn settled_run(&mut self, sender: SenderSlot, count: u32) {
        self.senders.adjust(sender.0, 0, -(count as i32));
    }

    /// The sender gave credit back: it answered a drain, or advanced its delivery-count by itself.
    pub fn returned(&mut self, sender: SenderSlot, credit: u32) {
        self.senders.returned(sender.0, credit);
    }

    /// The linkCapacity of its listener changed.
    pub fn sender_capacity_changed(&mut self, sender: SenderSlot, capacity: u32) {
        self.senders.set_capacity(sender.0, capacity);
    }
}

/// Inputs from consumers' links.
impl AddressCredit {
    /// A consumer attached; `capacity`: the linkCapacity of its listener. It counts from its first flow.
    pub fn consumer_joined(&mut self, capacity: u32) -> ConsumerSlot {
        self.joined(capacity, false)
    }

    /// A router that has consumers of this address is reachable; what it can take is told by
    /// [`Self::remote_window_changed`], assignments to it like any other consumer's.
    pub fn remote_joined(&mut self, capacity: u32) -> ConsumerSlot {
        self.joined(capacity, true)
    }

    fn joined(&mut self, capacity: u32, remote: bool) -> ConsumerSlot {
        if self.attached() == 0 {
            self.senders.cancel_asks();
            self.opens_at = (self.settings.flow_control == FlowControl::Share).then(|| self.now + RESPONSE_WAIT);
        }
        let slot = match &mut self.consumers {
            Consumers::Anycast(anycast) => anycast.join(capacity, remote),
            Consumers::Multicast(multicast) => multicast.join(capacity, remote),
        };
        self.drains.reserve(slot);
        if self.drain_deadlines.len() <= slot as usize {
            self.drain_deadlines.resize(slot as usize + 1, Time::ZERO);
        }
        ConsumerSlot(slot)
    }

    /// A flow: `room` is the credit that the consumer's link has now, less what was assigned to it already.
    pub fn consumer_flow(&mut self, consumer: ConsumerSlot, room: u32, now: Time) {
        self.now = self.now.max(now);
        if self.has_drains() {
            self.end_drain(consumer.0);
        }
        self.update_consumer(consumer, |one| one.flow(room));
        self.opens_at = None;
        if room > 0 && std::mem::take(&mut self.was_drained) {
            self.senders.repeat_flows();
        }
    }

    /// A flow with drain: what the senders have for this consumer is to be sent, then its credit is given back.
    pub fn consumer_drain(&mut self, consumer: ConsumerSlot, room: u32, now: Time) {
        self.now = self.now.max(now);
        self.update_consumer(consumer, |one| one.flow(room));
        self.opens_at = None;
        if room == 0 {
            self.end_drain(consumer.0);
            self.drains.push(DRAINED, consumer.0);
            return;
        }
        if self.drains.length(DRAINING) == 0 {
            self.senders.ask_recent();
        }
        if self.drains.list_of(consumer.0) != Some(DRAINING) {
            self.drains.push(DRAINING, consumer.0);
            self.drain_deadlines[consumer.0 as usize] = self.now + self.settings.drain_wait;
        }
    }

    /// A delivery (for multicast: a copy) is assigned to it, unsettled.
    #[inline]
    pub fn consumer_assigned(&mut self, consumer: ConsumerSlot) {
        self.consumer_assigned_run(consumer, 1, false);
    }

    /// A delivery (for multicast: a copy) is assigned to it, settled.
    #[inline]
    pub fn consumer_assigned_settled(&mut self, consumer: ConsumerSlot) {
        self.consumer_assigned_run(consumer, 1, true);
    }

    /// So many deliveries (for multicast: copies) are assigned to it.
    #[inline]
    pub fn consumer_assigned_run(&mut self, consumer: ConsumerSlot, count: u32, settled: bool) {
        match &mut self.consumers {
            Consumers::Anycast(anycast) => anycast.assigned(consumer.0, count, settled),
            Consumers::Multicast(_) => self.copies_assigned(consumer, count, settled),
        }
        if self.drains.length(DRAINING) > 0 {
            self.end_drain_if_used(consumer);
        }
    }

    #[inline(never)]
    fn copies_assigned(&mut self, consumer: ConsumerSlot, count: u32, settled: bool) {
        if let Consumers::Multicast(multicast) = &mut self.consumers {
            multicast.assigned(consumer.0, count, settled, self.now);
            self.set_share();
        }
    }

    /// A draining consumer whose credit is used up needs no more.
    #[inline(never)]
    fn end_drain_if_used(&mut self, consumer: ConsumerSlot) {
        let draining = consumer != ConsumerSlot::NONE && self.drains.list_of(consumer.0) == Some(DRAINING);
        if draining && self.consumer(consumer).is_some_and(|one| !one.blocked && one.room() == 0) {
            self.end_drain(consumer.0);
            self.drains.push(DRAINED, consumer.0);
        }
    }

    /// One of its deliveries is settled.
    #[inline]
    pub fn consumer_settled(&mut self, consumer: ConsumerSlot) {
        self.consumer_settled_run(consumer, 1);
    }

    /// So many of its deliveries are settled.
    #[inline]
    pub fn consumer_settled_run(&mut self, consumer: ConsumerSlot, count: u32) {
        match &mut self.consumers {
            Consumers::Anycast(anycast) => anycast.settled(consumer.0, count),
            Consumers::Multicast(_) => self.copies_settled(consumer, count),
        }
    }

    #[inline(never)]
    fn copies_settled(&mut self, consumer: ConsumerSlot, count: u32) {
        if let Consumers::Multicast(multicast) = &mut self.consumers {
            multicast.update(consumer.0, self.now, |one| one.settled(count));
        }
    }

    /// One of its deliveries is taken back, not sent at all.
    pub fn consumer_unassigned(&mut self, consumer: ConsumerSlot) {
        match &mut self.consumers {
            Consumers::Anycast(anycast) => {
                anycast.update(consumer.0, Consumer::unassigned);
            }
            Consumers::Multicast(multicast) => multicast.unassigned(consumer.0, self.now),
        }
        self.set_share();
    }

    /// Multicast: a copy that waits for it won't be assigned: settled without room, or aborted.
    pub fn consumer_missed(&mut self, consumer: ConsumerSlot) {
        if let Consumers::Multicast(multicast) = &mut self.consumers {
            multicast.missed(consumer.0, self.now);
            self.set_share();
        }
    }

    /// Multicast: a delivery has its copies now, or never gets any. Who takes part from now on has no part in it.
    pub fn copied(&mut self) {
        if let Consumers::Multicast(multicast) = &mut self.consumers {
            multicast.copied();
        }
    }

    /// Its output is above the mark, or its session's window is closed: it has no room now.
    pub fn consumer_blocked(&mut self, consumer: ConsumerSlot) {
        self.update_consumer(consumer, |one| one.set_blocked(true));
    }

    pub fn consumer_unblocked(&mut self, consumer: ConsumerSlot) {
        self.update_consumer(consumer, |one| one.set_blocked(false));
    }

    /// Its link is gone. What it hadn't settled is told as before.
    pub fn consumer_left(&mut self, consumer: ConsumerSlot) {
        self.end_drain(consumer.0);
        self.update_consumer(consumer, |one| one.left = true);
        if self.attached() == 0 {
            // Nothing is to be sent only to be released.
            self.senders.ask_all();
        }
    }

    /// What another router can take of this address: its consumers' windows, as far as they are for us.
    pub fn remote_window_changed(&mut self, consumer: ConsumerSlot, window: u32, now: Time) {
        let unsettled = self.consumer(consumer).map_or(0, |one| one.unsettled);
        self.consumer_flow(consumer, window.saturating_sub(unsettled), now);
    }

    /// How many senders other routers have, that share what the consumers can take.
    pub fn remote_in_links_changed(&mut self, in_links: u32) {
        self.remote_in_links = in_links;
        self.set_share();
    }

    #[inline]
    fn update_consumer(&mut self, consumer: ConsumerSlot, change: impl FnOnce(&mut Consumer)) {
        let changed = match &mut self.consumers {
            Consumers::Anycast(anycast) => anycast.update(consumer.0, change),
            Consumers::Multicast(multicast) => {
                multicast.update(consumer.0, self.now, change);
                true
            }
        };
        if changed {
            self.set_share();
        }
    }

    #[inline]
    fn has_drains(&self) -> bool {
        self.drains.length(DRAINING) + self.drains.length(DRAINED) > 0
    }

    /// A drain is over, or its consumer changed its mind.
    fn end_drain(&mut self, slot: u32) {
        if slot == ConsumerSlot::NONE.0 {
            return;
        }
        self.drains.remove(slot);
        if self.drains.length(DRAINING) == 0 && self.attached() > 0 {
            self.senders.cancel_asks();
        }
    }
}

/// Time, settings.
impl AddressCredit {
    /// Time went on. Late is no harm but to promptness; [`Self::poll_timeout`] says when there is something to do.
    pub fn tick(&mut self, now: Time) {
        self.now = self.now.max(now);
        self.senders.review(self.now);
        self.overcommits_at.take_if(|at| *at <= self.now);
        self.opens_at.take_if(|at| *at <= self.now);
        if self.requeue_at.is_some_and(|at| at <= self.now) {
            self.requeue_senders();
        }
        while let Some(slot) = self.drains.first(DRAINING) {
            if self.drain_deadlines[slot as usize] > self.now {
                break;
            }
            self.end_drain(slot);
            self.drains.push(DRAINED, slot);
        }
    }

    /// When [`Self::tick`] is wanted.
    pub fn poll_timeout(&self) -> Option<Time> {
        let drain = self.drains.first(DRAINING).map(|slot| self.drain_deadlines[slot as usize]);
        let stall = match &self.consumers {
            Consumers::Anycast(_) => None,
            Consumers::Multicast(multicast) => multicast.poll_timeout(),
        };
        earliest([drain, stall, self.senders.next_review(), self.opens_at, self.overcommits_at, self.requeue_at])
    }

    /// Multicast: copies wait for a subscriber without credit, and after `stall` it stops limiting the senders.
    pub(crate) fn keep_copies(&mut self, stall: Duration) {
        if let Consumers::Multicast(multicast) = &mut self.consumers {
            multicast.stall = stall;
        }
        self.needs_window = false;
    }

    /// Multicast: whether a subscriber other than this one has given credit and is not set aside.
    pub(crate) fn has_other_active(&self, consumer: ConsumerSlot) -> bool {
        matches!(&self.consumers, Consumers::Multicast(all) if all.active_len() > usize::from(all.is_active(consumer.0)))
    }

    /// Takes other settings at run time; treatment and rule stay.
    pub fn set_slack_percent(&mut self, percent: u32) {
        self.settings.slack_percent = percent;
        match &mut self.consumers {
            Consumers::Anycast(anycast) => anycast.set_slack_percent(percent),
            Consumers::Multicast(multicast) => multicast.set_slack_percent(percent),
        }
        self.set_share();
    }
}

/// Outputs.
impl AddressCredit {
    /// Memory is short: until it is said not to be, who has no credit gets it for one delivery, and nobody more. Each can go
    /// on, and with what he does then the rule is applied again.
    #[inline]
    pub fn hold_back(&mut self, yes: bool) {
        self.is_held_back = yes;
    }

    /// Whether there is nothing to tell a sender.
    #[inline]
    pub fn is_content(&self) -> bool {
        self.senders.is_content()
    }

    /// The next thing to tell a sender; to be polled until there is none.
    #[inline]
    pub fn poll_grant(&mut self) -> Option<Grant> {
        if self.is_content() {
            return None;
        }
        self.next_grant()
    }

    /// Anycast: whether a drain waits for senders and has room for more than the deliveries that wait.
    pub(crate) fn expects_more(&self) -> bool {
        let has_room = matches!(&self.consumers, Consumers::Anycast(all) if all.room() > self.senders.waiting);
        has_room && self.drains.length(DRAINED) == 0 && self.senders.are_asked()
    }

    /// The next consumer whose drain is to be answered; its credit is then 0. To be polled when deliveries
    /// that wait were assigned and [`Self::poll_grant`] has nothing more.
    pub fn poll_drained(&mut self) -> Option<ConsumerSlot> {
        let slot = match self.drains.first(DRAINED) {
            Some(slot) => slot,
            None => {
                let slot = self.drains.first(DRAINING)?;
                let starved = self.has_window() && self.senders.needs.length(need::STARVED) > 0;
                if starved || self.senders.are_asked() || self.senders.waiting > 0 {
                    return None;
                }
                slot
            }
        };
        self.end_drain(slot);
        self.update_consumer(ConsumerSlot(slot), Consumer::drained);
        self.was_drained = true;
        Some(ConsumerSlot(slot))
    }

    /// Multicast: the next consumer that has had no room for too long: it is to be set aside, or to be excused.
    pub fn stalled(&self) -> Option<ConsumerSlot> {
        match &self.consumers {
            Consumers::Anycast(_) => None,
            Consumers::Multicast(multicast) => multicast.stalled(self.now).map(ConsumerSlot),
        }
    }

    /// A stalled consumer waits for a sender rather than the reverse: its time begins anew.
    pub fn excuse(&mut self, consumer: ConsumerSlot) {
        if let Consumers::Multicast(multicast) = &mut self.consumers {
            multicast.excuse(consumer.0, self.now);
        }
    }

    /// A stalled consumer's waiting copies are to be released; none is made for it until it gives credit again
    /// ([`Self::is_active`]).
    pub fn set_aside(&mut self, consumer: ConsumerSlot) {
        if let Consumers::Multicast(multicast) = &mut self.consumers {
            multicast.set_aside(consumer.0, self.now);
            self.set_share();
        }
    }
}

/// Getters.
impl AddressCredit {
    /// What each sender may have in the router: `targetInCredit`.
    #[inline]
    pub fn share(&self) -> u32 {
        self.share
    }

    /// To be called when what it is made of has changed.
    fn set_share(&mut self) {
        let (share, capacity) = self.share_and_capacity();
        let has_risen = share > std::mem::replace(&mut self.share, share).max(1);
        if self.settings.flow_control == FlowControl::Capacity {
            return;
        }
        self.senders.target = Target::Share { share, capacity };
        // Idle senders are in no queue. Finding them is O(senders), so small changes among many are batched.
        if has_risen && (self.senders.are_few() || share - share / 8 > self.requeued_share) {
            self.requeue_senders();
        } else if has_risen {
            self.requeue_at.get_or_insert(self.now + REVIEW_PERIOD);
        }
    }

    fn requeue_senders(&mut self) {
        (self.requeued_share, self.requeue_at) = (self.share, None);
        self.senders.requeue_all();
    }

    fn share_and_capacity(&self) -> (u32, u64) {
        let capacity = match &self.consumers {
            _ if !self.has_window() => return (0, 0),
            Consumers::Anycast(anycast) => anycast.supply(),
            Consumers::Multicast(multicast) => multicast.supply(),
        };
        let senders = self.senders.attached.saturating_add(self.remote_in_links).max(1);
        ((capacity / u64::from(senders)).clamp(1, u64::from(u32::MAX)) as u32, capacity)
    }

    /// What may be granted beyond a sender's first.
    #[inline]
    pub fn budget(&self) -> i64 {
        let counted = self.senders.reserved as i64;
        match &self.consumers {
            Consumers::Anycast(anycast) => anycast.budget() - counted - self.senders.waiting as i64,
            Consumers::Multicast(multicast) => multicast.budget() - counted,
        }
    }

    #[inline]
    fn has_window(&self) -> bool {
        match &self.consumers {
            Consumers::Anycast(anycast) => anycast.has_window(),
            Consumers::Multicast(multicast) => multicast.has_window(),
        }
    }

    fn consumer(&self, consumer: ConsumerSlot) -> Option<&Consumer> {
        match &self.consumers {
            Consumers::Anycast(anycast) => anycast.get(consumer.0),
            Consumers::Multicast(multicast) => multicast.get(consumer.0),
        }
    }

    fn attached(&self) -> u32 {
        match &self.consumers {
            Consumers::Anycast(anycast) => anycast.attached(),
            Consumers::Multicast(multicast) => multicast.attached(),
        }
    }

    /// Whether deliveries go to this consumer: for anycast while it has room, for multicast unless it is set
    /// aside or never gave credit.
    pub fn is_active(&self, consumer: ConsumerSlot) -> bool {
        if consumer == ConsumerSlot::NONE {
            return true;
        }
        match &self.consumers {
            Consumers::Anycast(anycast) => anycast.get(consumer.0).is_some_and(|one| one.room() > 0),
            Consumers::Multicast(multicast) => multicast.is_active(consumer.0),
        }
    }

    pub fn consumer_room(&self, consumer: ConsumerSlot) -> u32 {
        self.consumer(consumer).map_or(0, Consumer::room)
    }

    pub fn consumer_window(&self, consumer: ConsumerSlot) -> u32 {
        self.consumer(consumer).map_or(0, Consumer::window)
    }

    /// Link attribute `creditWindow`.
    pub fn credit_window(&self, sender: SenderSlot) -> u32 {
        self.senders.get(sender.0).map_or(0, senders::Sender::window)
    }

    /// A sender's deliveries that have no consumer yet.
    pub fn sender_waiting(&self, sender: SenderSlot) -> u32 {
        self.senders.get(sender.0).map_or(0, |one| one.waiting)
    }

    /// Credit that a sender was granted and hasn't used.
    pub fn unused(&self, sender: SenderSlot) -> u32 {
        self.senders.get(sender.0).map_or(0, |one| one.unused)
    }

    /// When a sender used its last credit; the begin of time, where it had none yet.
    pub fn dry_since(&self, sender: SenderSlot) -> Time {
        self.senders.get(sender.0).map_or(Time::ZERO, |one| one.dry_since)
    }

    pub fn local_in_links(&self) -> u32 {
        self.senders.attached
    }

    /// Senders that used no credit lately and have nothing waiting.
    pub fn idle_in_links(&self) -> u32 {
        self.senders.attached - self.senders.active
    }

    pub fn local_out_capacity(&self) -> u64 {
        match &self.consumers {
            Consumers::Anycast(anycast) => anycast.capacity_local(),
            Consumers::Multicast(multicast) => multicast.capacity_local(),
        }
    }

    pub fn remote_in_links(&self) -> u32 {
        self.remote_in_links
    }

    pub fn remote_out_capacity(&self) -> u64 {
        match &self.consumers {
            Consumers::Anycast(anycast) => anycast.capacity_remote(),
            Consumers::Multicast(multicast) => multicast.capacity_remote(),
        }
    }

    pub fn waiting(&self) -> u64 {
        self.senders.waiting
    }

    /// Multicast: how often a consumer was set aside.
    pub fn set_aside_count(&self) -> u64 {
        match &self.consumers {
            Consumers::Anycast(_) => 0,
            Consumers::Multicast(multicast) => multicast.set_aside_count(),
        }
    }

    /// Nobody is attached and nothing is on its way.
    pub fn is_empty(&self) -> bool {
        let consumers = match &self.consumers {
            Consumers::Anycast(anycast) => anycast.is_empty(),
            Consumers::Multicast(multicast) => multicast.is_empty(),
        };
        consumers && self.senders.is_empty()
    }

    /// For tests and the simulator: everything that is kept is what it stands for. O(links).
    pub fn check_invariants(&self) {
        self.senders.check_invariants();
        assert_eq!(self.share, self.share_and_capacity().0);
        match &self.consumers {
            Consumers::Anycast(anycast) => anycast.check_invariants(),
            Consumers::Multicast(multicast) => multicast.check_invariants(),
        }
        if self.attached() > 0 && self.drains.length(DRAINING) == 0 {
            assert_eq!(self.senders.asks.length(ask::ASKED) + self.senders.asks.length(ask::PENDING), 0);
        }
    }
}
