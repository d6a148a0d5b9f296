//! Reports the router's state to the service manager, as described in sd_notify(3).

use std::ffi::OsStr;
use std::future::Future;
use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

const SEND_TIMEOUT: Duration = Duration::from_secs(1);

pub(in crate::control) fn ready() {
    notify("READY=1");
}

pub(in crate::control) fn stopping() {
    notify("STOPPING=1");
}

/// Runs `reload` and reports its start and end.
pub(in crate::control) async fn reloading(reload: impl Future) {
    let now = crate::shard::cpu_time(libc::CLOCK_MONOTONIC).unwrap_or_default();
    notify(&format!("RELOADING=1\nMONOTONIC_USEC={}", now.as_micros()));
    reload.await;
    ready();
}

fn notify(state: &str) {
    if let Some(socket) = std::env::var_os("NOTIFY_SOCKET") {
        // The router works without its manager, which reports a missing notification itself.
        let _ = send(&socket, state);
    }
}

fn send(name: &OsStr, state: &str) -> io::Result<usize> {
    let address = match name.as_bytes() {
        [b'@', name @ ..] => SocketAddr::from_abstract_name(name)?,
        _ => SocketAddr::from_pathname(name)?,
    };
    let socket = UnixDatagram::unbound()?;
    socket.set_write_timeout(Some(SEND_TIMEOUT))?;
    socket.send_to_addr(state.as_bytes(), &address)
}
