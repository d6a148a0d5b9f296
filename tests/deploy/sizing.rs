//! Shard count, CPU list and pinning of a running router. Unit tests cover cgroups and other host sizes.

use crate::fixture::{assert_fails, Deployment};
use std::fs;
use std::path::Path;

fn affinity(task: &Path) -> String {
    let status = fs::read_to_string(task.join("status")).unwrap();
    status.lines().find_map(|line| line.strip_prefix("Cpus_allowed_list:")).unwrap().trim().to_owned()
}

fn shard_affinities(router: &Deployment) -> Vec<String> {
    let tasks = fs::read_dir(format!("/proc/{}/task", router.pid())).unwrap().flatten().map(|task| task.path());
    let shards =
        tasks.filter(|task| fs::read_to_string(task.join("comm")).is_ok_and(|name| name.starts_with("shard-")));
    shards.map(|task| affinity(&task)).collect()
}

#[test]
fn shards_follow_the_cpu_list_and_pinning() {
    let all = affinity(Path::new("/proc/self"));
    let last = all.rsplit([',', '-']).next().unwrap();
    let started = |file: &str, flags: &str| shard_affinities(&Deployment::new(file).start(&[], flags));
    assert_eq!(started(&format!("cpuList: {last}"), ""), [last]);
    assert_eq!(started("cpuList: 1023", &format!("--cpus {last} --pin off --shards 2")), [last; 2]);
    assert_eq!(started("cpuPinning: off", "--shards 3"), [all.as_str(); 3]);
    assert!(started("cpuPinning: off", "--pin on")[0].parse::<usize>().is_ok());
}

#[test]
fn a_bad_cpu_list_is_explained() {
    assert_fails(Deployment::new("cpuList: 3-1").command(&[], "--check router.conf"), "such as 0-3,8");
    assert_fails(Deployment::new("").command(&[], "-c router.conf --cpus 1023"), "CPU 1023 is not available");
}

#[test]
fn many_threads_and_little_memory_still_route() {
    let router = Deployment::new("workerThreads: 64\nmemoryLimit: 64m\ncpuPinning: off").start(&[], "");
    assert_eq!(shard_affinities(&router).len(), 8);
    assert!(router.read("log").contains("each needs 8 MiB"));
    router.assert_routes(&[], "--pairs 20 --links 5");
}
