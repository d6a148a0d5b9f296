//! Derives the shard count, CPU pinning and memory limit from the available resources.

use super::{CpuList, Resources};
use crate::ids::SHARDS_MAX;
use crate::limits::{MEMORY_LIMIT_MIN, RECEIVE_CHUNK_BYTES};
use crate::log::Level;
use core_affinity::CoreId;
use std::fmt;

/// The least share of the memory limit per shard. An idle shard holds one receive chunk, 1/32 of this.
const SHARD_BYTES_MIN: usize = 32 * RECEIVE_CHUNK_BYTES;

/// What the user configured. `None` means automatic.
#[derive(Default)]
pub(super) struct Request {
    pub shards: Option<usize>,
    pub memory_limit_bytes: Option<usize>,
    pub pinning: Option<bool>,
}

pub(in crate::control) struct Sizing {
    /// One entry per shard: the CPU that it is pinned to, if any.
    pub cores: Vec<Option<CoreId>>,
    pub memory_limit_bytes: usize,
    /// Log lines about requests that do not fit the resources.
    pub(super) remarks: Vec<(Level, String)>,
}

impl Sizing {
    /// `seed` selects the first CPU, so that routers on one host do not all use the same ones.
    pub(super) fn new(resources: &Resources, request: &Request, seed: usize) -> Sizing {
        let available_bytes = resources.memory_bytes.unwrap_or(usize::MAX);
        let memory_limit_bytes = request.memory_limit_bytes.unwrap_or((available_bytes / 2).max(MEMORY_LIMIT_MIN));
        let cpus = resources.cpus.len().max(1);
        // A quota that covers every CPU restricts nothing. Kubernetes sets one for pods with exclusive CPUs.
        let quota = resources.cpu_quota.filter(|quota| *quota < cpus as f64);
        let wanted = request.shards.unwrap_or(quota.map_or(cpus, |quota| quota.ceil() as usize));
        let by_cpus = if request.pinning == Some(false) { SHARDS_MAX } else { cpus.min(SHARDS_MAX) };
        let by_memory = memory_limit_bytes / SHARD_BYTES_MIN;
        let shards = wanted.min(by_cpus).min(by_memory).max(1);

        let mut remarks = Vec::new();
        if request.shards.is_some() && shards < wanted {
            let reason = match by_memory < by_cpus {
                true => format!("each needs {} MiB of memoryLimit", SHARD_BYTES_MIN >> 20),
                false => format!("one for each core that the process may use, at most {SHARDS_MAX}"),
            };
            remarks.push((Level::Notice, format!("{wanted} threads are asked for, {shards} are started: {reason}")));
        }
        if let Some(quota) = quota.filter(|quota| quota.ceil() < shards as f64) {
            remarks.push((
                Level::Warning,
                format!("{shards} shards share a quota of {quota:.2} CPUs and may be throttled"),
            ));
        }
        if memory_limit_bytes > available_bytes {
            let available_mib = available_bytes >> 20;
            remarks.push((
                Level::Warning,
                format!("memoryLimit exceeds the {available_mib} MiB that this process may use"),
            ));
        }

        // Under a quota the CPUs are shared with other containers, and the scheduler must be free to move a shard.
        let is_pinned = request.pinning.unwrap_or(quota.is_none());
        let core =
            |shard| resources.cpus.get((seed % cpus + shard) % cpus).filter(|_| is_pinned).map(|&id| CoreId { id });
        Sizing { cores: (0..shards).map(core).collect(), memory_limit_bytes, remarks }
    }
}

impl fmt::Display for Sizing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "shards {}, ", self.cores.len())?;
        match self.cores.iter().map(|core| core.map(|core| core.id)).collect::<Option<CpuList>>() {
            Some(cpus) => write!(f, "pinned to CPUs {cpus}")?,
            None => write!(f, "not pinned")?,
        }
        write!(f, ", memoryLimit {} MiB", self.memory_limit_bytes >> 20)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::memory::Memory;
    use crate::shard::{Backend, Io};
    use std::collections::BTreeSet;
    use std::sync::Arc;

    fn host(cpus: usize, cpu_quota: Option<f64>, memory_mib: usize) -> Resources {
        Resources { cpus: (0..cpus).collect(), cpu_quota, memory_bytes: Some(memory_mib << 20) }
    }

    #[test]
    fn automatic_sizes() {
        for (resources, expected) in [
            (host(64, Some(1.0), 128), "shards 1, not pinned, memoryLimit 64 MiB"),
            (host(64, Some(0.1), 128), "shards 1, not pinned, memoryLimit 64 MiB"),
            (host(64, Some(2.5), 4096), "shards 3, not pinned, memoryLimit 2048 MiB"),
            (host(64, None, 128), "shards 8, pinned to CPUs 0-5,62-63, memoryLimit 64 MiB"),
            (host(4, Some(4.0), 4096), "shards 4, pinned to CPUs 0-3, memoryLimit 2048 MiB"),
            (host(0, None, 20), "shards 1, not pinned, memoryLimit 16 MiB"),
        ] {
            let sizing = Sizing::new(&resources, &Request::default(), 62);
            assert_eq!((sizing.to_string().as_str(), sizing.remarks.len()), (expected, 0));
        }
    }

    #[test]
    fn explicit_settings_win_and_are_warned_about() {
        let request = Request { shards: Some(4), memory_limit_bytes: Some(1 << 30), pinning: Some(true) };
        let sizing = Sizing::new(&host(8, Some(1.0), 512), &request, 0);
        assert_eq!(sizing.to_string(), "shards 4, pinned to CPUs 0-3, memoryLimit 1024 MiB");
        assert!(sizing.remarks[0].1.contains("throttled") && sizing.remarks[1].1.contains("512 MiB"));
    }

    #[test]
    fn every_host_from_1_to_256_cpus_and_64_mib_to_1_tib_fits() {
        for (cpus, memory_mib) in (1..=256).flat_map(|cpus| (6..=20).map(move |power| (cpus, 1 << power))) {
            let sizing = Sizing::new(&host(cpus, None, memory_mib), &Request::default(), usize::MAX);
            let distinct: BTreeSet<usize> = sizing.cores.iter().flatten().map(|core| core.id).collect();
            assert_eq!(distinct.len(), sizing.cores.len());
            assert_eq!(distinct.len(), cpus.min(memory_mib / 16).min(SHARDS_MAX));
            for quota in [1, cpus / 2].into_iter().filter(|quota| (1..cpus).contains(quota)) {
                let sizing = Sizing::new(&host(cpus, Some(quota as f64), memory_mib), &Request::default(), 1);
                assert_eq!(sizing.cores, vec![None; quota.min(distinct.len())]);
            }
        }
    }

    #[test]
    fn idle_receive_buffers_take_a_small_part_of_the_limit() {
        for memory_mib in [64, 128, 1024, 4096, 1 << 20] {
            let sizing = Sizing::new(&host(256, None, memory_mib), &Request::default(), 0);
            let memory = Arc::new(Memory::new(sizing.memory_limit_bytes, 1).shared_by(sizing.cores.len()));
            let _shard = Io::open(Backend::IoUring, memory.clone()).unwrap();
            assert!((1..=memory.limit() / 32).contains(&(memory.used() * sizing.cores.len())), "{memory_mib} MiB");
        }
    }
}
