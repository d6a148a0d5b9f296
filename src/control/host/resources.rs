//! Detects the CPUs and memory that this process may use, from its affinity mask and its cgroups (v1 and v2).

use super::CpuList;
use std::fmt;
use std::path::{Path, PathBuf};

#[derive(Clone, PartialEq, Debug)]
pub(super) struct Resources {
    /// Empty if the affinity mask cannot be read.
    pub cpus: Vec<usize>,
    /// CPU seconds per second.
    pub cpu_quota: Option<f64>,
    pub memory_bytes: Option<usize>,
}

/// Reads a file of /proc or /sys.
type Read<'a> = &'a dyn Fn(&Path) -> Option<String>;

impl Resources {
    pub(super) fn detect() -> Resources {
        let cpus = core_affinity::get_core_ids().unwrap_or_default().iter().map(|core| core.id).collect();
        let read = |path: &Path| Some(String::from_utf8_lossy(&std::fs::read(path).ok()?).into_owned());
        Resources { cpus, cpu_quota: cpu_quota(&read), memory_bytes: memory_bytes(&read) }
    }
}

impl fmt::Display for Resources {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CPUs {}", self.cpus.iter().copied().collect::<CpuList>())?;
        if let Some(quota) = self.cpu_quota {
            write!(f, ", CPU quota {quota:.2}")?;
        }
        self.memory_bytes.map_or(Ok(()), |bytes| write!(f, ", memory {} MiB", bytes >> 20))
    }
}

fn cpu_quota(read: Read<'_>) -> Option<f64> {
    let quota = |group: &PathBuf| {
        let v1 = || Some(read(&group.join("cpu.cfs_quota_us"))? + " " + &read(&group.join("cpu.cfs_period_us"))?);
        let text = read(&group.join("cpu.max")).or_else(v1)?;
        // "max" and "-1" mean no quota.
        let mut numbers = text.split_whitespace().map(|word| word.parse::<u64>().ok());
        Some(numbers.next()?? as f64 / numbers.next()?? as f64)
    };
    groups(read, "cpu").iter().filter_map(quota).min_by(f64::total_cmp)
}

fn memory_bytes(read: Read<'_>) -> Option<usize> {
    let field = |path: &Path, name: &str| -> Option<usize> {
        read(path)?.lines().find_map(|line| line.strip_prefix(name))?.split_whitespace().next()?.parse().ok()
    };
    let limits = groups(read, "memory").into_iter().flat_map(|group| {
        let own = ["memory.max", "memory.high", "memory.limit_in_bytes"].map(|file| field(&group.join(file), ""));
        // cgroup v1 also reports the limits of ancestors that a container cannot see.
        own.into_iter().chain([field(&group.join("memory.stat"), "hierarchical_memory_limit ")])
    });
    let machine = field(Path::new("/proc/meminfo"), "MemTotal:").map(|kib| kib.saturating_mul(1024));
    limits.chain([machine]).flatten().min()
}

/// Returns the directories of this process's cgroups for `controller`, and of their visible ancestors.
fn groups(read: Read<'_>, controller: &str) -> Vec<PathBuf> {
    let memberships = read(Path::new("/proc/self/cgroup")).unwrap_or_default();
    let mounts = read(Path::new("/proc/self/mountinfo")).unwrap_or_default();
    let lists = |names: &str, name: &str| names.split(',').any(|listed| listed == name);
    let under_mount = |line: &str| {
        let (mount, filesystem) = line.split_once(" - ")?;
        let name = match filesystem.split(' ').collect::<Vec<_>>()[..] {
            ["cgroup2", ..] => "",
            ["cgroup", _, options] if lists(options, controller) => controller,
            _ => return None,
        };
        let mut entries = memberships.lines().filter_map(|line| line.split_once(':')?.1.split_once(':'));
        let (_, group) = entries.find(|(controllers, _)| lists(controllers, name))?;
        let mut paths = mount.split(' ').skip(3).map(|path| path.replace("\\040", " ").replace("\\134", "\\"));
        let (root, mount_point) = (paths.next()?, PathBuf::from(paths.next()?));
        let relative = Path::new(group).strip_prefix(root).ok()?;
        Some(relative.ancestors().map(|path| mount_point.join(path)).collect::<Vec<_>>())
    };
    mounts.lines().filter_map(under_mount).flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const V2: &str = "30 23 0:26 / /cg rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate\n";
    const V1: &str = "40 30 0:30 /docker/a /cg/cpuset ro - cgroup cgroup rw,cpuset\n\
                      41 30 0:31 /docker/a /cg/cpu,cpuacct ro - cgroup cgroup rw,cpu,cpuacct\n\
                      42 30 0:32 /docker/a /cg/memory ro - cgroup cgroup rw,memory\n";
    const V1_GROUPS: &str = "5:cpuset:/other\n4:cpu,cpuacct:/docker/a\n3:memory:/docker/a\n0::/\n";

    /// Returns the quota and the memory in MiB, on a machine with 1 GiB.
    fn detect(mounts: &str, groups: &str, files: &[(&str, &str)]) -> (Option<f64>, usize) {
        let proc = [
            ("/proc/self/mountinfo", mounts),
            ("/proc/self/cgroup", groups),
            ("/proc/meminfo", "MemTotal:  1048576 kB\n"),
        ];
        let read = |path: &Path| Some(proc.iter().chain(files).find(|file| Path::new(file.0) == path)?.1.to_owned());
        (cpu_quota(&read), memory_bytes(&read).unwrap() >> 20)
    }

    #[test]
    fn v2_takes_the_lowest_limit_of_all_ancestors() {
        let files = [
            ("/cg/pod/app/cpu.max", "400000 100000\n"),
            ("/cg/pod/cpu.max", "150000 100000\n"),
            ("/cg/pod/app/memory.max", "max\n"),
            ("/cg/pod/memory.max", "134217728\n"),
        ];
        assert_eq!(detect(V2, "0::/pod/app\n", &files), (Some(1.5), 128));
    }

    #[test]
    fn v2_in_a_cgroup_namespace() {
        let files = [("/cg/cpu.max", "max 100000\n"), ("/cg/memory.high", "67108864\n")];
        assert_eq!(detect(V2, "0::/\n", &files), (None, 64));
    }

    #[test]
    fn v1_with_the_group_mounted_as_root() {
        for (quota, memory, expected) in
            [("50000\n", "268435456\n", (Some(0.5), 256)), ("-1\n", "9223372036854771712\n", (None, 1024))]
        {
            let files = [
                ("/cg/cpu,cpuacct/cpu.cfs_quota_us", quota),
                ("/cg/cpu,cpuacct/cpu.cfs_period_us", "100000\n"),
                ("/cg/memory/memory.limit_in_bytes", memory),
            ];
            assert_eq!(detect(V1, V1_GROUPS, &files), expected);
        }
        let inherited = [("/cg/memory/memory.stat", "cache 0\nhierarchical_memory_limit 67108864\n")];
        assert_eq!(detect(V1, V1_GROUPS, &inherited), (None, 64));
    }

    #[test]
    fn without_cgroups_the_machine_is_the_limit() {
        assert_eq!(detect("", "", &[]), (None, 1024));
    }
}
