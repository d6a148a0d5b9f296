//! Sums up lost messages per address, so that the log shows all of them in few lines.

use crate::ids::AddressId;
use crate::routing::router::Router;
use crate::time::Time;
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

/// The minimum interval between two sets of reports.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);

/// Addresses that one set of reports names. The others share one report.
const ADDRESSES_MAX: usize = 16;

#[derive(Clone, Copy)]
pub enum Loss {
    /// A message whose sender expects no outcome was dropped.
    Dropped,
    /// An unsettled message was released because the backlog was full.
    Released,
    /// A subscriber missed a copy.
    Missed,
    /// A subscriber was detached.
    Detached,
}

/// What one address lost since its last report.
pub(crate) struct DropReport {
    address: Option<Box<str>>,
    /// Indexed by [`Loss`].
    counts: [u64; 4],
}

impl fmt::Display for DropReport {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [dropped, released, missed, detached] = self.counts;
        let address = self.address.as_deref().unwrap_or("(other)").escape_debug();
        write!(out, "Messages not delivered: address={address} dropped={dropped} released={released} ")?;
        write!(out, "missedCopies={missed} detachedReceivers={detached}")
    }
}

#[derive(Default)]
pub(super) struct DropLog {
    collecting: BTreeMap<Option<AddressId>, DropReport>,
    ready: BTreeMap<Option<AddressId>, DropReport>,
    next_at: Time,
}

impl DropLog {
    pub fn poll_timeout(&self) -> Option<Time> {
        (!self.collecting.is_empty()).then_some(self.next_at)
    }

    pub fn flush(&mut self, now: Time) {
        if self.poll_timeout().is_some_and(|at| at <= now) {
            self.ready = std::mem::take(&mut self.collecting);
            self.next_at = now + REPORT_INTERVAL;
        }
    }
}

impl Router {
    pub(in crate::routing) fn log_loss(&mut self, id: AddressId, loss: Loss) {
        let log = &mut self.backlogs.drops;
        if log.collecting.is_empty() {
            log.next_at = log.next_at.max(self.now + super::CHECK_PERIOD);
            self.due = self.due.min(log.next_at);
        }
        let is_named = log.collecting.len() < ADDRESSES_MAX || log.collecting.contains_key(&Some(id));
        let address = self.addresses.get(id).filter(|_| is_named);
        let new = || DropReport { address: address.map(|address| address.rest.clone()), counts: [0; 4] };
        log.collecting.entry(address.map(|_| id)).or_insert_with(new).counts[loss as usize] += 1;
    }

    /// Returns the next report for the log. Drain it after `handle_timeout`.
    pub(crate) fn poll_drop_report(&mut self) -> Option<DropReport> {
        self.backlogs.drops.ready.pop_first().map(|(_, report)| report)
    }
}
