//! Settings that a connection inherits from its listener or connector, beyond those of its engine.

use super::{find, Dispatch};
use crate::ids::ConnectionId;
use crate::link::Role;
use std::sync::Arc;

/// Shared by all connections of one listener or connector. The default describes an ordinary client listener.
#[derive(Clone, Debug, Default)]
pub(crate) struct Profile {
    /// The listener's or connector's `name`.
    pub name: Option<String>,
    pub role: Role,
    /// The configured inter-router cost.
    pub cost: u32,
    /// This router dials the connection.
    pub is_connector: bool,
}

impl Dispatch {
    /// Assigns a new connection's profile. Call it before the connection's first input.
    pub(crate) fn set_profile(&mut self, id: ConnectionId, profile: Arc<Profile>) {
        if let Some(peer) = find(&mut self.peers, id) {
            peer.facts.profile = profile;
        }
    }
}
