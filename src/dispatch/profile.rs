//! Settings that a connection inherits from its listener or connector, beyond those of its engine.

use super::{find, Dispatch};
use crate::engine::OpenProperties;
use crate::ids::ConnectionId;
use crate::link::Role;
use crate::security::Login;
use std::sync::Arc;

/// Shared by all connections of one listener or connector. The default describes an ordinary client listener.
#[derive(Clone, Debug, Default)]
pub(crate) struct Profile {
    /// The listener's or connector's `name`.
    pub name: Option<String>,
    pub role: Role,
    pub access: super::AccessRules,
    /// The configured inter-router cost.
    pub cost: u32,
    /// This router dials the connection.
    pub is_connector: bool,
    /// The entity number of the connector that waits for this connection's events.
    pub connector: Option<u64>,
    /// A connector's credentials. `None` connects without a SASL layer.
    pub login: Option<Login>,
    /// The configured `openProperties` and `failoverUrls`.
    pub open_properties: OpenProperties,
    /// The configured `messageLoggingComponents`.
    pub logged_components: Arc<[String]>,
}

impl Dispatch {
    /// Assigns a new connection's profile. Call it before the connection's first input.
    pub(crate) fn set_profile(&mut self, id: ConnectionId, profile: Arc<Profile>) {
        if let Some(peer) = find(&mut self.peers, id) {
            peer.engine.set_open_properties(profile.properties_for(peer.number));
            if !profile.logged_components.is_empty() {
                // The tap does not move between shards.
                (peer.message_tap, peer.is_home) = (Some(Box::default()), true);
            }
            peer.facts.profile = profile;
        }
        self.guard(id);
    }
}
