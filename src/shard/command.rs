//! Commands from the control thread that are not part of the public [`super::Order`] type, and start-up settings.

use super::Listener;
use crate::dispatch::{Dispatch, Profile};
use crate::engine;
use crate::ids::ConnectionId;
use crate::time::Time;
use crate::transport::{tls, Transport};
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::sync::Arc;

/// How a shard serves the connections of one listener or connector.
#[derive(Clone, Default)]
pub(crate) struct Endpoint {
    pub profile: Arc<Profile>,
    pub tls: Option<Arc<tls::Handle>>,
}

/// How a shard serves a socket that the control thread connected or upgraded.
pub(crate) struct Handover {
    pub side: Side,
    pub transport: Option<Transport>,
}

pub(crate) enum Side {
    Dialed(Dialed),
    /// From this peer, on an HTTP listener.
    Accepted(Acceptance, SocketAddr),
}

/// How a shard serves one incoming connection.
#[derive(Clone)]
pub(crate) struct Acceptance {
    pub profile: Arc<Profile>,
    pub engine: Arc<engine::Settings>,
    pub link_capacity: u32,
    /// The listener's number, or `u32::MAX` for one that no shard accepts on.
    pub listener: u32,
}

/// How a shard serves one outgoing connection.
pub(crate) struct Dialed {
    pub endpoint: Endpoint,
    /// Its `hostname` is the host that was dialed.
    pub engine: Arc<engine::Settings>,
    pub link_capacity: u32,
    /// `host:port`, for management.
    pub authority: String,
}

/// A function to run once on a shard, between two event-loop iterations. It must be short and must not block.
pub(crate) type Task = Box<dyn FnOnce(&mut Dispatch, Time) + Send>;

/// A function that every shard runs before it accepts connections.
pub(crate) type Initializer = Box<dyn Fn(&mut Dispatch) + Send + Sync>;

/// Commands share a queue with orders and keep their order relative to them.
pub(crate) enum Command {
    /// Sets or replaces a listener's endpoint. Send it before the listener is added.
    SetEndpoint(Listener, Endpoint),
    Run(Task),
    /// Takes over a connected socket. The event loop passes it on as `Connected`.
    Connect(OwnedFd, Box<Handover>),
    Connected(ConnectionId, Box<Handover>),
}

/// Start-up settings beyond [`super::ShardSettings`].
#[derive(Default)]
pub(crate) struct Setup {
    pub initializers: Vec<Initializer>,
}
