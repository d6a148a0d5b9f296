//! Limits the share of a shard's time that TLS handshakes take.

use crate::time::Time;
use std::time::Duration;

/// CPU time after which no further handshake step starts in the same iteration.
pub(super) const SLICE: Duration = Duration::from_micros(250);
/// While messages flow, handshakes get one part in this many.
const SHARE: u32 = 5;
/// A shard counts as carrying messages for this long after its last delivery.
const BUSY_FOR: Duration = Duration::from_millis(5);

#[derive(Default)]
pub(super) struct Budget {
    /// When the last slice began, and the CPU time it took.
    last: (Time, Duration),
    deliveries: u64,
    busy_until: Time,
}

impl Budget {
    /// Whether a slice may start. `deliveries` is the shard's running total.
    pub fn allows(&mut self, now: Time, deliveries: u64) -> bool {
        if std::mem::replace(&mut self.deliveries, deliveries) != deliveries {
            self.busy_until = now + BUSY_FOR;
        }
        now >= self.next_slice()
    }

    pub fn spend(&mut self, now: Time, cpu: Duration) {
        self.last = (now, cpu);
    }

    /// The result is later than the last slice's iteration, whose clock stands still.
    pub fn next_slice(&self) -> Time {
        let (began, cpu) = self.last;
        (began + cpu * SHARE).min(self.busy_until).max(began + Duration::from_nanos(1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Counts the handshakes of 1 ms that fit into one second.
    fn handshakes(deliveries_per_ms: u64) -> u32 {
        let (mut budget, mut count) = (Budget::default(), 0);
        for ms in 1..=1000 {
            let now = Time::ZERO + Duration::from_millis(ms);
            while budget.allows(now, ms * deliveries_per_ms) {
                budget.spend(now, Duration::from_millis(1));
                count += 1;
            }
        }
        count
    }

    #[test]
    fn handshakes_yield_only_to_messages() {
        assert_eq!(handshakes(0), 1000);
        assert_eq!(handshakes(1), 1000 / SHARE);
    }
}
