//! The choice between io_uring and epoll. The runner also repeats other suites with io_uring denied.

use crate::fixture::{assert_fails, Deployment, DEADLINE, WITHOUT_IO_URING};
use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};

fn assert_backend(router: &Deployment, backend: &str, cause: &str) {
    let metrics = router.metrics();
    assert_eq!(metrics.value(&format!("ringway_io_backend{{backend={backend:?}}}")), 1.0);
    assert_eq!(metrics.value(&format!("ringway_io_fallback{{cause={cause:?}}}")), f64::from(cause != "none"));
}

#[test]
fn the_flag_overrides_the_file_and_io_uring_is_the_default() {
    for (file, flag, backend) in
        [("", "", "io_uring"), ("ioBackend: epoll", "", "epoll"), ("ioBackend: epoll", "--io auto", "io_uring")]
    {
        let router = Deployment::new(file).start(&[], flag);
        assert_backend(&router, backend, "none");
        let descriptors = std::fs::read_dir(format!("/proc/{}/fd", router.pid())).unwrap().flatten();
        let has_ring =
            descriptors.flat_map(|fd| fd.path().read_link()).any(|link| link.ends_with("anon_inode:[io_uring]"));
        assert_eq!(has_ring, backend == "io_uring");
    }
}

#[test]
fn a_fallback_names_its_cause_and_remedy() {
    for (denial, cause, remedy) in [
        ("--errno=EPERM", "seccomp", "--security-opt"),
        ("--errno=ENOSYS", "seccomp", "--security-opt"),
        ("--only=enter", "seccomp", "--security-opt"),
        ("--only=register", "seccomp", "--security-opt"),
        ("--errno=EINVAL", "kernel", "Linux 6.1"),
        ("--errno=ENOMEM", "memlock", "ulimit -l"),
    ] {
        let wrapper = [WITHOUT_IO_URING, denial];
        let mut router = Deployment::new("").start(&wrapper, "");
        assert!(router.read("log").contains(remedy), "{denial}");
        assert_backend(&router, "epoll", cause);
        router.assert_routes(&wrapper, "");
        router.stop();
    }
}

#[test]
fn locked_memory_for_only_some_rings_does_not_stop_the_router() {
    let mut router = Deployment::new("");
    let wrapper = [router.unprivileged(), &["prlimit", "--memlock=600000"]].concat();
    let mut router = router.start(&wrapper, "--shards 8 --pin off");
    if router.read("log").contains("epoll") {
        assert_backend(&router, "epoll", "memlock");
    } else {
        println!("skipped: this kernel does not charge rings to RLIMIT_MEMLOCK");
    }
    router.assert_routes(&[], "--links 20");
    router.stop();
}

#[test]
fn an_explicit_io_uring_does_not_fall_back() {
    let router = Deployment::new("ioBackend: io_uring");
    assert_fails(router.command(&[WITHOUT_IO_URING], "-c router.conf"), "io_uring is forbidden");
}

#[test]
fn epoll_carries_traffic_between_shards_and_within_a_small_memory_limit() {
    for mode in ["", "--busy-poll 50"] {
        let mut router =
            Deployment::new("memoryLimit: 24m\nioBackend: epoll\ncpuPinning: off\nworkerThreads: 3").start(&[], mode);
        for shape in ["--pairs 40 --body 60k", "--links 20", "--body 1M --credit 10", "--requests --pairs 4"] {
            router.assert_routes(&[WITHOUT_IO_URING], shape);
        }
        router.stop();
    }
}

#[test]
fn epoll_sees_an_end_of_stream_that_arrives_with_the_last_bytes() {
    let router = Deployment::new("").start(&[], "--io epoll");
    for _ in 0..50 {
        let mut stream = TcpStream::connect(("127.0.0.1", router.port)).unwrap();
        // Corked, the bytes and the FIN travel in one segment and so raise one edge.
        socket2::SockRef::from(&stream).set_tcp_cork(true).unwrap();
        stream.set_read_timeout(Some(DEADLINE / 6)).unwrap();
        stream.write_all(b"AMQP\0\x01\0\0").unwrap();
        stream.shutdown(Shutdown::Write).unwrap();
        let mut reply = Vec::new();
        stream.read_to_end(&mut reply).expect("the router closes the connection");
        assert!(reply.starts_with(b"AMQP"));
    }
}
