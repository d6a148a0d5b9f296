//! Commands from the control thread that are not part of the public [`super::Order`] type, and start-up settings.

use super::Listener;
use crate::dispatch::{Dispatch, Profile};
use crate::time::Time;
use std::sync::Arc;

/// How a shard serves the connections of one listener or connector.
#[derive(Clone, Default)]
pub(crate) struct Endpoint {
    pub profile: Arc<Profile>,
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
}

/// Start-up settings beyond [`super::ShardSettings`].
#[derive(Default)]
pub(crate) struct Setup {
    pub initializers: Vec<Initializer>,
}
