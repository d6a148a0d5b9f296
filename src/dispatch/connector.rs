//! The shard's side of a connector: the client handshake, and the events that the connector's task waits for.

use super::{find, Dispatch, Notification, Profile};
use crate::engine::{self, RemoteError};
use crate::ids::ConnectionId;
use crate::time::Time;
use crate::wire::PROTOCOL_HEADER_AMQP;
use std::sync::Arc;

/// Every dialed connection raises `Closed` exactly once, and `Opened` at most once before it.
pub(crate) enum ConnectorEvent {
    Opened {
        connection: u64,
        /// The connection's host, user and container, as the log shows them.
        summary: String,
        /// The peer's Open properties, encoded.
        properties: Option<Box<[u8]>>,
    },
    Closed {
        connection: u64,
        reason: String,
        /// The peer answered the SASL protocol header with the plain AMQP one.
        lacks_sasl: bool,
    },
}

impl Dispatch {
    /// Starts the client handshake on a socket that this router connected. Returns the connection's number.
    /// The connection stays on this shard.
    pub(crate) fn dialed(
        &mut self,
        id: ConnectionId,
        settings: &Arc<engine::Settings>,
        link_capacity: u32,
        profile: Arc<Profile>,
        now: Time,
    ) -> u64 {
        let uses_sasl = profile.login.is_some();
        // Counted, but never refused: clients must not be able to crowd out the router's own connections.
        let _ = settings.memory.join();
        let number = self.add_peer(id, engine::Engine::new(settings.clone(), now), link_capacity);
        self.set_profile(id, profile);
        if let Some(engine) = self.engine(id) {
            engine.initiate(uses_sasl);
        }
        number
    }

    /// Closes the connection of a deleted connector.
    pub(crate) fn close_connector(&mut self, connector: u64) {
        let peer = self.peers.iter().flatten().find(|peer| peer.facts.profile.connector == Some(connector));
        if let Some(engine) = peer.map(|peer| peer.id).and_then(|id| self.engine(id)) {
            engine.close(None);
        }
    }

    /// Tells the connection's connector that it is open. Returns `false` if it has none.
    pub(super) fn connector_opened(&mut self, id: ConnectionId) -> bool {
        let Some(peer) = find(&mut self.peers, id) else { return false };
        let facts = &peer.facts;
        let Some(connector) = facts.profile.connector else { return false };
        let summary = format!(
            "dir=out host={} vhost= encrypted={} auth={} user={} container_id={}",
            facts.host,
            facts.tls.as_ref().map_or("no", |tls| tls.protocol),
            facts.mechanism.as_deref().unwrap_or("no"),
            facts.user.as_deref().unwrap_or("(null)"),
            facts.container,
        );
        let event = ConnectorEvent::Opened { connection: peer.number, summary, properties: facts.properties.clone() };
        self.notify(Notification::Connector(connector, event));
        true
    }

    pub(super) fn connector_closed(&mut self, id: ConnectionId, error: Option<&RemoteError>) {
        let Some(peer) = find(&mut self.peers, id) else { return };
        // A router that is shutting down must not dial again.
        let Some(connector) = peer.facts.profile.connector.filter(|_| !self.stopped) else { return };
        let reason = match (error, peer.engine.close_reason()) {
            (Some(error), _) => format!("{} {}", error.condition, error.description),
            (None, Some(fault)) if fault.description == "authentication failed" => {
                let mechanism = peer.facts.mechanism.as_deref().unwrap_or("none");
                format!("{} Authentication failed [mech={mechanism}]", fault.condition)
            }
            (None, Some(fault)) => format!("{} {}", fault.condition, fault.description),
            (None, None) => "closed by the peer".to_owned(),
        };
        let lacks_sasl = peer.engine.other_protocol() == Some(PROTOCOL_HEADER_AMQP);
        let event = ConnectorEvent::Closed { connection: peer.number, reason, lacks_sasl };
        self.notify(Notification::Connector(connector, event));
    }
}
