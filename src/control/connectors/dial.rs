//! Name resolution and TCP connection set-up.

use crate::config::FailoverUrl;
use std::io;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::time::Duration;
use tokio::net::{lookup_host, TcpStream};

/// The time allowed for each of a host's addresses.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Resolves the host anew and tries its addresses in order. `family` is the connector's `socketAddressFamily`.
pub(super) async fn dial(target: &FailoverUrl, family: Option<&str>) -> io::Result<OwnedFd> {
    let port = target.port_number().ok_or(io::ErrorKind::InvalidInput)?;
    let is_allowed = |address: &SocketAddr| family.is_none_or(|family| address.is_ipv4() == (family == "IPv4"));
    let mut failure = io::Error::new(io::ErrorKind::NotFound, "the host has no address of the configured family");
    for address in lookup_host((target.host.as_str(), port)).await?.filter(is_allowed) {
        match connect(address).await {
            Ok(socket) => return Ok(socket),
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

async fn connect(address: SocketAddr) -> io::Result<OwnedFd> {
    let stream = tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await??.into_std()?;
    // Dialing a closed local port in the ephemeral range can connect the socket to itself (TCP simultaneous open).
    if stream.local_addr()? == stream.peer_addr()? {
        return Err(io::ErrorKind::ConnectionRefused.into());
    }
    stream.set_nodelay(true)?;
    // Shards expect the mode of a newly accepted socket.
    stream.set_nonblocking(false)?;
    Ok(stream.into())
}
