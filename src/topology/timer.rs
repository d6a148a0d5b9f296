//! The protocol's two kinds of timer.

use crate::time::Time;
use std::time::Duration;

/// Runs a job as soon as it is requested, but at most once per interval.
#[derive(Debug)]
pub(super) struct HoldDown {
    interval: Duration,
    not_before: Time,
    is_requested: bool,
}

impl HoldDown {
    pub(super) fn new(interval: Duration) -> HoldDown {
        HoldDown { interval, not_before: Time::ZERO, is_requested: false }
    }

    pub(super) fn request(&mut self) {
        self.is_requested = true;
    }

    pub(super) fn deadline(&self) -> Option<Time> {
        self.is_requested.then_some(self.not_before)
    }

    /// Returns whether the job must run now.
    pub(super) fn fire(&mut self, now: Time) -> bool {
        let is_due = self.is_requested && now >= self.not_before;
        if is_due {
            (self.is_requested, self.not_before) = (false, now + self.interval);
        }
        is_due
    }
}

const RETRY_MIN: Duration = Duration::from_millis(250);
const RETRY_DOUBLINGS_MAX: u32 = 4;

/// Repeats a request with exponential back-off until it is answered.
#[derive(Debug, Default)]
pub(super) struct Retry {
    deadline: Option<Time>,
    attempts: u32,
}

impl Retry {
    /// Schedules the first attempt, unless the request is already in progress.
    pub(super) fn start(&mut self, at: Time) {
        self.deadline.get_or_insert(at);
    }

    pub(super) fn stop(&mut self) {
        *self = Retry::default();
    }

    pub(super) fn deadline(&self) -> Option<Time> {
        self.deadline
    }

    /// Returns whether the request must be sent now.
    pub(super) fn fire(&mut self, now: Time) -> bool {
        let is_due = self.deadline.is_some_and(|at| at <= now);
        if is_due {
            self.deadline = Some(now + RETRY_MIN * (1 << self.attempts));
            self.attempts = (self.attempts + 1).min(RETRY_DOUBLINGS_MAX);
        }
        is_due
    }
}
