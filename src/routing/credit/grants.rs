//! Decides which sender gets credit next, and how much.

use super::senders::{ask, need, Target};
use super::{AddressCredit, Grant, SenderSlot, DRAINING};
use crate::sabotage::Sabotage;

/// Queued senders that one poll tries before it concludes that no grant is worth a flow.
const TRIES: u32 = 4;

/// Senders that attach one after another are due capacity / 1, / 2, / 3 and so on. To keep that sum from swamping a
/// small consumer, a share below this is granted beyond the budget only once the earlier senders have had time to send.
const SMALL_SHARE: u32 = 16;

fn to_credit(amount: i64) -> u32 {
    amount.clamp(0, u32::MAX.into()) as u32
}

impl AddressCredit {
    pub(super) fn next_grant(&mut self) -> Option<Grant> {
        let budget = to_credit(self.budget());
        let chosen = match self.senders.target {
            _ if !self.has_window() && !self.is_open_without_window() => None,
            Target::Share { capacity, .. } => self.next_by_share(budget, capacity),
            Target::LinkCapacity { .. } => self.next_by_capacity(),
        };
        let Some((slot, add)) = chosen else { return self.next_ask() };
        let add = add + u32::from(self.settings.sabotage.meets(Sabotage::Overgrant, slot.wrapping_add(add)));
        let sender = self.senders.get(slot)?;
        let is_overdraft =
            add > budget.max(u32::from(sender.held() == 0)) && matches!(self.senders.target, Target::Share { .. });
        debug_assert!(!is_overdraft || add <= self.uncongested_room(), "a grant of {add} with a budget of {budget}");
        let is_spare = is_overdraft || sender.drained;
        let drain = self.drains.length(DRAINING) > 0 && !is_spare && sender.spare == 0;
        self.senders.grant(slot, add, is_spare, self.now);
        if drain {
            self.senders.asked(slot);
        }
        Some(Grant { sender: SenderSlot(slot), add, drain })
    }

    /// Whether senders get credit although no consumer has given any.
    fn is_open_without_window(&self) -> bool {
        self.attached() > 0 && !self.needs_window && self.opens_at.is_none()
    }

    /// Returns what the consumers can take, whatever credit the senders hold, or 0 if deliveries wait.
    fn uncongested_room(&self) -> u32 {
        match self.senders.waiting {
            0 if self.share >= SMALL_SHARE || self.overcommits_at.is_none() => {
                to_credit(self.budget() + self.senders.reserved as i64)
            }
            _ => 0,
        }
    }

    fn next_by_share(&mut self, budget: u32, capacity: u64) -> Option<(u32, u32)> {
        let (budget, room) = if self.is_held_back { (0, 0) } else { (budget, self.uncongested_room()) };
        // A quiet sender keeps its share even if others have borrowed it.
        if let Some(slot) = self.senders.needs.first(need::STARVED) {
            let sender = self.senders.get(slot)?;
            let part = budget / self.senders.needs.length(need::STARVED);
            let available = if sender.is_quiet() { part.max(room) } else { part };
            return Some((slot, sender.shortfall(self.share).min(available).max(1)));
        }
        let mut tries = if budget > 0 || room > 0 { TRIES } else { 0 };
        while tries > 0 {
            let queue = if self.senders.needs.length(need::BELOW) == 0 { need::BORROW } else { need::BELOW };
            let slot = self.senders.needs.first(queue)?;
            let (sender, queued) = (self.senders.get(slot)?, self.senders.needs.length(queue));
            let part = budget.div_ceil(queued);
            let (wanted, available) = match queue {
                need::BORROW => (sender.borrowable(capacity, self.senders.usage), part),
                _ if sender.is_quiet() => (sender.shortfall(self.share), part.max(room.saturating_sub(sender.held()))),
                _ => (sender.shortfall(self.share), part),
            };
            if sender.is_worth_a_flow(wanted.min(available)) {
                return Some((slot, wanted.min(available)));
            } else if sender.is_worth_a_flow(wanted) {
                self.senders.needs.push(queue, slot);
                tries = tries.min(queued) - 1;
            } else {
                self.senders.requeue(slot);
            }
        }
        None
    }

    fn next_by_capacity(&mut self) -> Option<(u32, u32)> {
        loop {
            let needs = &self.senders.needs;
            let empty = needs.first(need::STARVED);
            if self.is_held_back {
                return Some((empty?, 1));
            }
            let slot = empty.or(needs.first(need::BELOW))?;
            match self.senders.target.shortfall(self.senders.get(slot)?) {
                0 => self.senders.needs.remove(slot),
                add => return Some((slot, add)),
            }
        }
    }

    /// Returns the next flow that only sets or clears the drain flag.
    fn next_ask(&mut self) -> Option<Grant> {
        let pending = self.senders.asks.first(ask::PENDING);
        let slot = pending.or(self.senders.asks.first(ask::REFRESH))?;
        match pending {
            Some(_) => self.senders.asked(slot),
            None => self.senders.asks.remove(slot),
        }
        Some(Grant { sender: SenderSlot(slot), add: 0, drain: pending.is_some() })
    }
}
