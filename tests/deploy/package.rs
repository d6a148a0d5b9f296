//! The Debian package and the container seccomp profile.

use crate::fixture::{output, signal, Deployment, ROOT};
use std::fs;
use std::process::Command;

#[test]
fn the_unpacked_package_routes_and_its_unit_and_manuals_are_valid() {
    let mut router = Deployment::new("");
    let package = output(Command::new(format!("{ROOT}/packaging/build-deb")).args([&router.program, &router.path("")]));
    assert!(output(Command::new("dpkg-deb").args(["--field", &package, "Depends"])).contains("libc6"));
    output(Command::new("dpkg-deb").args(["--extract", &package, &router.path("")]));
    router.program = router.path("usr/bin/ringway");

    let unit = router.read("lib/systemd/system/ringway.service").replace("/usr/bin/ringway", &router.program);
    fs::write(router.path("ringway.service"), unit).unwrap();
    let verdict =
        Command::new("systemd-analyze").args(["verify", "--man=no", &router.path("ringway.service")]).output().unwrap();
    // An unknown directive is only a warning.
    assert!(verdict.status.success() && !String::from_utf8_lossy(&verdict.stderr).contains("ringway"), "{verdict:?}");

    for (page, option) in [("ringway", "shards"), ("ringway-load", "pairs"), ("ringway-stat", "csv")] {
        let text = output(Command::new("zcat").arg(router.path(&format!("usr/share/man/man1/{page}.1.gz"))));
        assert!(text.contains(&format!("\\-\\-{option}")), "{page}");
    }
    let complete = "source $0; COMP_WORDS=(ringway --io ep); COMP_CWORD=2; _ringway ringway ep --io; echo $COMPREPLY";
    let script = router.path("usr/share/bash-completion/completions/ringway");
    assert_eq!(output(Command::new("bash").args(["-c", complete, &script])), "epoll");

    let configuration =
        router.read("etc/ringway/ringway.conf").replace("port: amqp", &format!("port: {}", router.port));
    fs::write(router.path("router.conf"), configuration).unwrap();
    let router = router.start(&[], "");
    router.assert_routes(&[], "");
    let bus = format!("127.0.0.1:{}", router.port);
    assert!(output(Command::new(router.path("usr/lib/ringway/bin/qdstat")).args(["-g", "-t", "60", "-b", &bus]))
        .contains("standalone"));
}

#[test]
fn the_seccomp_profile_allows_every_call_of_both_backends() {
    let (runner, profile) = (format!("{ROOT}/tests/deploy/with_profile.py"), format!("{ROOT}/packaging/seccomp.json"));
    let wrapper = [runner.as_str(), &profile];
    for io in ["--io io_uring", "--io epoll"] {
        let mut router = Deployment::new("").start(&wrapper, io);
        signal(router.pid(), libc::SIGHUP);
        router.assert_routes(&wrapper, &format!("--links 8 --body 100k {io}"));
        assert!(router.metrics().value("process_open_fds") > 0.0);
        output(&mut router.command(&wrapper, &format!("stat -g -t 60 -b 127.0.0.1:{}", router.port)));
        router.stop();
    }
}
