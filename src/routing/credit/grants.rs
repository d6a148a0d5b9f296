//! Decides which sender gets credit next, and how much.

use super::senders::{ask, need, Sender, Target};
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
        if let Some(slot) = self.senders.needs.first(need::STARVED) {
            let (_, add) = self.offer(self.senders.get(slot)?, budget, room, capacity);
            return Some((slot, add.max(1)));
        }
        for queue in [need::QUIET, need::BUSY] {
            let mut tries = if budget > 0 || room > 0 { TRIES } else { 0 };
            while let Some(slot) = self.senders.needs.first(queue).filter(|_| tries > 0) {
                let sender = self.senders.get(slot)?;
                let (wanted, add) = self.offer(sender, budget, room, capacity);
                if sender.is_worth_a_flow(add) {
                    return Some((slot, add));
                } else if sender.is_worth_a_flow(wanted) {
                    self.senders.needs.push(queue, slot);
                    tries = tries.min(self.senders.needs.length(queue)) - 1;
                } else {
                    self.senders.requeue(slot);
                }
            }
        }
        None
    }

    /// Returns the credit that a queued sender wants, and how much of that it can have now.
    ///
    /// It can have an equal part of the budget, or more if it has fallen behind the other senders. Equal parts alone
    /// would favor whichever sender is first in line when a consumer returns a batch of credit.
    #[inline]
    fn offer(&self, sender: &Sender, budget: u32, room: u32, capacity: u64) -> (u32, u32) {
        let shortfall = sender.shortfall(self.share);
        let wanted = shortfall.max(sender.borrowable(capacity, &self.senders));
        let part = (budget / self.senders.queued()).max(sender.deficit(self.senders.lead)).max(1);
        let other_starved = self.senders.needs.length(need::STARVED).saturating_sub(1);
        let from_budget = wanted.min(part).min(budget.saturating_sub(other_starved));
        // A quiet sender keeps its share even if others have borrowed it.
        let kept = if sender.is_quiet() { shortfall.min(room.saturating_sub(sender.held())) } else { 0 };
        (wanted, from_budget.max(kept))
    }

    fn next_by_capacity(&mut self) -> Option<(u32, u32)> {
        loop {
            let needs = &self.senders.needs;
            let empty = needs.first(need::STARVED);
            if self.is_held_back {
                return Some((empty?, 1));
            }
            let slot = empty.or(needs.first(need::BUSY))?;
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
