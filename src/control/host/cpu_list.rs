//! CPU lists in the format of cpuset(7), such as `0-3,8`.

use std::collections::BTreeSet;
use std::{fmt, io, mem, str::FromStr};

const CPUS_MAX: usize = 8 * size_of::<libc::cpu_set_t>();

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct CpuList(BTreeSet<usize>);

impl CpuList {
    /// Sets the calling thread's affinity to this list and returns its CPUs. All of them must be in `allowed`.
    pub(super) fn confine(&self, allowed: &[usize]) -> Result<Vec<usize>, String> {
        if let Some(cpu) = self.0.iter().find(|cpu| !allowed.contains(cpu)) {
            let allowed: CpuList = allowed.iter().copied().collect();
            return Err(format!("CPU {cpu} is not available; this process may use {allowed}"));
        }
        // SAFETY: a zeroed set is valid and empty, and the kernel is told its size.
        let result = unsafe {
            let mut set: libc::cpu_set_t = mem::zeroed();
            self.0.iter().for_each(|cpu| libc::CPU_SET(*cpu, &mut set));
            libc::sched_setaffinity(0, size_of_val(&set), &set)
        };
        match result {
            0 => Ok(self.0.iter().copied().collect()),
            _ => Err(format!("cannot set the CPU affinity: {}", io::Error::last_os_error())),
        }
    }
}

impl FromIterator<usize> for CpuList {
    fn from_iter<I: IntoIterator<Item = usize>>(cpus: I) -> CpuList {
        CpuList(cpus.into_iter().collect())
    }
}

impl FromStr for CpuList {
    type Err = String;

    fn from_str(text: &str) -> Result<CpuList, String> {
        let number = |text: &str| text.trim().parse::<usize>().ok().filter(|cpu| *cpu < CPUS_MAX);
        let mut cpus = BTreeSet::new();
        for item in text.split(',') {
            let (first, last) = item.split_once('-').unwrap_or((item, item));
            match number(first).zip(number(last)) {
                Some((first, last)) if first <= last => cpus.extend(first..=last),
                _ => {
                    return Err(format!(
                        "{item:?} is not a CPU number or range below {CPUS_MAX}; write a list such as 0-3,8"
                    ))
                }
            }
        }
        Ok(CpuList(cpus))
    }
}

impl fmt::Display for CpuList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let cpus: Vec<usize> = self.0.iter().copied().collect();
        let ranges = cpus.chunk_by(|cpu, next| cpu + 1 == *next).map(|range| match range {
            [first, .., last] => format!("{first}-{last}"),
            single => single[0].to_string(),
        });
        f.write_str(&ranges.collect::<Vec<_>>().join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_are_normalised() {
        for (text, normal) in [("3", "3"), ("0-3,8", "0-3,8"), (" 8, 2 - 3,1,2", "1-3,8")] {
            assert_eq!(text.parse::<CpuList>().unwrap().to_string(), normal);
        }
    }

    #[test]
    fn malformed_lists_are_refused() {
        for text in ["", "a", "3-1", "1,", "-1", "1-2-3", "0-99999999999"] {
            assert!(text.parse::<CpuList>().is_err(), "{text}");
        }
    }
}
