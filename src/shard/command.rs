//! Commands from the control thread that are not part of the public [`super::Order`] type, and start-up settings.

use super::Listener;
use crate::dispatch::{Dispatch, Profile};
use crate::engine;
use crate::ids::ConnectionId;
use crate::time::Time;
use std::os::fd::OwnedFd;
use std::sync::Arc;

/// How a shard serves the connections of one listener or connector.
#[derive(Clone, Default)]
pub(crate) struct Endpoint {
    pub profile: Arc<Profile>,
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
    /// Takes over a socket that a connector dialed. The event loop passes it on as `Connected`.
    Connect(OwnedFd, Box<Dialed>),
    Connected(ConnectionId, Box<Dialed>),
}

/// Start-up settings beyond [`super::ShardSettings`].
#[derive(Default)]
pub(crate) struct Setup {
    pub initializers: Vec<Initializer>,
}
