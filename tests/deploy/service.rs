//! Running as a daemon, under a service manager and without IPv6.

use crate::fixture::{assert_fails, output, signal, Deployment, DEADLINE};
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::process::Command;

struct Daemon(u32);

impl Daemon {
    fn start(router: &Deployment, wrapper: &[&str], arguments: &str) -> Daemon {
        output(&mut router.command(wrapper, &format!("-c router.conf -d -P pid {arguments}")));
        Daemon(router.read("pid").trim().parse().unwrap())
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        signal(self.0, libc::SIGTERM);
    }
}

#[test]
fn a_failed_second_start_leaves_the_pid_file() {
    let router = Deployment::new("");
    std::fs::write(router.path("pid"), "stale and longer than a process id").unwrap();
    let daemon = Daemon::start(&router, &[], "");
    assert_fails(router.command(&[], "-c router.conf -d -P pid"), "in use");
    assert_eq!(router.read("pid"), format!("{}\n", daemon.0));
    assert_fails(router.command(&[], "-c missing.conf -d -P other"), "missing.conf");
    assert!(!Path::new(&router.path("other")).exists());
    router.assert_routes(&[], "");
}

#[test]
fn a_user_can_start_a_daemon_as_itself_but_not_as_another() {
    let mut router = Deployment::new("");
    let wrapper = router.unprivileged();
    assert_fails(router.command(wrapper, "-c router.conf -d -U root"), "can't become the user");
    let user = output(Command::new("env").args(wrapper).args(["id", "-un"]));
    let _daemon = Daemon::start(&router, wrapper, &format!("-U {user}"));
    router.assert_routes(&[], "");
}

#[test]
fn the_service_manager_hears_of_start_reload_and_stop() {
    let router = Deployment::new("");
    let manager = UnixDatagram::bind(router.path("notify")).unwrap();
    manager.set_read_timeout(Some(DEADLINE)).unwrap();
    let next = || {
        let mut buffer = [0; 256];
        let length = manager.recv(&mut buffer).unwrap();
        String::from_utf8_lossy(&buffer[..length]).into_owned()
    };
    let variable = format!("NOTIFY_SOCKET={}", router.path("notify"));
    let mut router = router.start(&[&variable], "");
    assert_eq!(next(), "READY=1");
    signal(router.pid(), libc::SIGHUP);
    assert!(next().starts_with("RELOADING=1\nMONOTONIC_USEC="));
    assert_eq!(next(), "READY=1");
    router.stop();
    assert_eq!(next(), "STOPPING=1");
}

#[test]
fn localhost_listens_on_ipv4_when_ipv6_is_off() {
    if !Command::new("unshare").args(["-rnm", "true"]).status().unwrap().success() {
        return println!("skipped: user namespaces are not available");
    }
    let router = Deployment::new("");
    std::fs::write(router.path("hosts"), "::1 localhost\n127.0.0.1 localhost\n").unwrap();
    let script = "mount --bind hosts /etc/hosts && ip link set lo up && ip -6 address flush lo && exec \"$@\"";
    let router = router.start(&["unshare", "-rnm", "sh", "-c", script, "sh"], "");
    let log = router.read("log");
    assert!(log.contains(&format!("Listening on 127.0.0.1:{}", router.port)) && !log.contains("[::1]"));
}
