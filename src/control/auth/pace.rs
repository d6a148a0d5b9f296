//! Limits the CPU time of password hashing while messages flow.
//!
//! The hashing threads run on the shards' cores, and anybody can start a PLAIN login.

use super::CHECKS_RUNNING_MAX;
use crate::shard::cpu_time;
use std::time::Duration;

/// Hashing gets one part in this many of the shards' cores.
const SHARE: usize = 5;

/// Returns the result of `work` and the CPU time that it took.
pub(super) fn timed<T>(work: impl FnOnce() -> T) -> (T, Duration) {
    let now = || cpu_time(libc::CLOCK_THREAD_CPUTIME_ID).unwrap_or_default();
    let began = now();
    (work(), now().saturating_sub(began))
}

/// Returns how long a finished check keeps its place among the running ones.
pub(super) fn pause(cpu: Duration, shards: usize) -> Duration {
    (cpu * (SHARE * CHECKS_RUNNING_MAX) as u32 / shards as u32).saturating_sub(cpu)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_share_grows_with_the_shards_until_the_threads_are_the_limit() {
        let pauses = [1, 2, 5, 10, 64].map(|shards| pause(Duration::from_millis(1), shards).as_millis());
        assert_eq!(pauses, [9, 4, 1, 0, 0]);
    }
}
