//! A token bucket for log lines that a peer can cause.

use super::Time;
use std::time::Duration;

/// Events allowed at once.
const BURST: u32 = 50;
/// Time in which one more event becomes allowed.
const INTERVAL: Duration = Duration::from_millis(200);

#[derive(Debug, Default)]
pub(crate) struct RateLimit {
    /// When the bucket is full again.
    full_at: Time,
    suppressed: u64,
}

impl RateLimit {
    /// Returns `None` to suppress this event, or else how many were suppressed since the last allowed one.
    pub fn allow(&mut self, now: Time) -> Option<u64> {
        let full_at = self.full_at.max(now) + INTERVAL;
        if full_at.since(now) > INTERVAL * BURST {
            self.suppressed += 1;
            return None;
        }
        self.full_at = full_at;
        Some(std::mem::take(&mut self.suppressed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_what_it_suppresses_after_a_burst() {
        let mut limit = RateLimit::default();
        assert_eq!((0..BURST + 7).filter_map(|_| limit.allow(Time::ZERO)).count(), BURST as usize);
        assert_eq!(limit.allow(Time::ZERO + INTERVAL), Some(7));
        assert_eq!(limit.allow(Time::ZERO + INTERVAL), None);
    }
}
