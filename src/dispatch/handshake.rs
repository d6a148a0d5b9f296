//! What routers exchange in their Open frames: the properties that this router sends, and the checks on a peer's.

use super::{find, Dispatch, Notification, Profile};
use crate::engine::{self, OpenProperties, RemoteOpen};
use crate::ids::ConnectionId;
use crate::link::Role;
use crate::outcome::Fault;
use crate::wire::encode;
use crate::wire::value::{Map, Value};

const CONNECTION_ID: &str = "qd.conn-id";
const COST: &str = "qd.inter-router-cost";
const ANNOTATIONS_VERSION: &str = "qd.annotations-version";
/// Ringway's own property. It lets both ends name a role mismatch before any link is attached.
const ROLE: &str = "qd.ringway-role";

/// The annotation format of qdrouterd. skupper-router uses version 2.
const SUPPORTED_ANNOTATIONS: i32 = 1;

impl Profile {
    /// Whether the peer is another router, interior or edge.
    pub(crate) fn is_router(&self) -> bool {
        matches!(self.role, Role::InterRouter | Role::Edge)
    }

    /// Adjusts a listener's or connector's engine settings to its role.
    pub(crate) fn engine_settings(&self, settings: engine::Settings) -> engine::Settings {
        match self.is_router() {
            true => engine::Settings { strip_incoming: false, strip_outgoing: false, ..settings },
            false => settings,
        }
    }

    /// Returns the Open properties of connection `[Cn]`, apart from product and version.
    pub(super) fn properties_for(&self, number: u64) -> OpenProperties {
        let mut properties = self.open_properties.clone();
        encode::int(properties.add(CONNECTION_ID), number as i32);
        if self.is_router() {
            encode::int(properties.add(ANNOTATIONS_VERSION), SUPPORTED_ANNOTATIONS);
            encode::string(properties.add(ROLE), self.role.name());
            if self.cost > 1 {
                encode::int(properties.add(COST), self.cost as i32);
            }
        }
        properties
    }

    /// Returns the reason why the peer cannot use this listener or connector, if there is one.
    fn objection(&self, router_id: &str, open: &RemoteOpen, properties: Map<'_>) -> Option<Fault> {
        let peer: String = open.container_id.chars().take(128).collect();
        let version = properties.get(ANNOTATIONS_VERSION).and_then(Value::as_integer);
        if let Some(version) = version.filter(|version| self.is_router() && *version > SUPPORTED_ANNOTATIONS.into()) {
            let text = format!(
                "router {peer:?} uses annotations version {version} (skupper-router); \
                 only version {SUPPORTED_ANNOTATIONS} (qdrouterd, Ringway) is supported"
            );
            return Some(Fault::connection("amqp:not-implemented", text));
        }
        let role = properties.get(ROLE).and_then(Value::as_text).and_then(Role::from_name);
        // A connector without a router role is an ordinary client, which any listener may serve.
        let is_client = self.is_connector && !self.is_router();
        let is_mismatch = role.map_or(version.is_some() && !self.is_router(), |role| role != self.role);
        if is_mismatch && !is_client {
            let (theirs, ours) = (role.map_or("inter-router or edge", Role::name), self.role.name());
            let text =
                format!("role mismatch: router {peer:?} uses role {theirs}, router {router_id:?} uses role {ours}");
            return Some(Fault::connection("qd:connection-role", text));
        }
        (self.role == Role::InterRouter && peer == router_id).then(|| {
            Fault::connection("amqp:not-allowed", format!("duplicate router id: both ends are named {router_id:?}"))
        })
    }
}

impl Dispatch {
    /// Checks a peer's Open and negotiates the cost. Returns `false` if the connection was closed.
    pub(super) fn check_router_handshake(&mut self, id: ConnectionId, open: &RemoteOpen) -> bool {
        let Some(peer) = find(&mut self.peers, id) else { return false };
        let properties = open.properties.as_deref().and_then(|raw| Map::parse(raw).ok()).unwrap_or_default();
        let cost = properties.get(COST).and_then(Value::as_integer).unwrap_or(1).clamp(1, i32::MAX.into());
        peer.facts.cost = peer.facts.profile.cost.max(cost as u32);
        // A client must not gain a router's exemptions from the memory limits by sending the property.
        peer.facts.is_ringway = peer.facts.profile.is_router() && properties.get(ROLE).is_some();
        let objection = peer.facts.profile.objection(&self.router.settings().router_id, open, properties);
        if let Some(version) = properties.get(ANNOTATIONS_VERSION).and_then(Value::as_integer) {
            self.notify(Notification::AnnotationsVersion(version));
        }
        objection.map(|fault| self.refuse_router(id, &fault)).is_none()
    }

    /// Closes the connection to a misconfigured or misbehaving router and logs why.
    pub(super) fn refuse_router(&mut self, id: ConnectionId, fault: &Fault) {
        let connection = self.number(id);
        let Some(engine) = self.engine(id).filter(|engine| !engine.is_closed()) else { return };
        engine.close(Some(fault));
        self.notify(Notification::RouterRefused { connection, reason: fault.description.to_string() });
    }
}
