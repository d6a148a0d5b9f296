//! Connections that link routes and autolinks may use. They stay on their shard, so their ids are stable.

use crate::dispatch::{find, note_pending, Dispatch, Notification, Peer};
use crate::ids::{ConnectionId, ShardId};
use crate::link::Role;
use crate::network::NeighborConnection;

#[derive(Clone, Debug)]
pub(crate) struct Container {
    /// `[Cn]` in the log.
    pub number: u64,
    pub connection: NeighborConnection,
    pub container_id: String,
    /// The name of its listener or connector.
    pub name: Option<String>,
    /// Other connections serve only their own connection-scoped routes.
    pub is_route_container: bool,
}

impl std::fmt::Display for Container {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.name {
            Some(name) => write!(f, "connection {name}"),
            None => write!(f, "container {}", self.container_id),
        }
    }
}

pub(crate) enum ContainerEvent {
    Opened(Container),
    Closed(u64),
}

/// The connections that a route or autolink applies to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Selector {
    Connection(String),
    ContainerId(String),
    /// Connection `[Cn]`, whatever its role.
    Number(u64),
}

impl Selector {
    /// From the attributes `connection` and `containerId`.
    pub fn of(connection: Option<String>, container_id: Option<String>) -> Option<Selector> {
        connection.map(Selector::Connection).or(container_id.map(Selector::ContainerId))
    }

    pub fn matches(&self, container: &Container) -> bool {
        match self {
            Selector::Connection(name) => container.is_route_container && container.name.as_ref() == Some(name),
            Selector::ContainerId(id) => container.is_route_container && container.container_id == *id,
            Selector::Number(number) => container.number == *number,
        }
    }
}

impl Peer {
    /// Returns `None` if the connection was announced before.
    fn announce(&mut self, shard: ShardId) -> Option<Notification> {
        self.is_home = true;
        let container = Container {
            number: self.number,
            connection: NeighborConnection { shard, id: self.id },
            container_id: self.facts.container.to_string(),
            name: self.facts.profile.name.clone(),
            is_route_container: self.facts.profile.role == Role::RouteContainer,
        };
        (!std::mem::replace(&mut self.is_container, true))
            .then_some(Notification::Container(ContainerEvent::Opened(container)))
    }
}

impl Dispatch {
    /// Call it when any connection has opened.
    pub(in crate::dispatch) fn container_opened(&mut self, id: ConnectionId) {
        let peer = find(&mut self.peers, id).filter(|peer| peer.facts.profile.role == Role::RouteContainer);
        let announcement = peer.and_then(|peer| {
            peer.awaits_routes = !peer.facts.profile.is_connector && self.link_routes.route_count > 0;
            peer.announce(self.shard)
        });
        if let Some(Notification::Container(ContainerEvent::Opened(container))) = &announcement {
            self.autolinks.container_opened(container.clone(), self.router.now());
        }
        self.notifications.extend(announcement);
    }

    /// Call it for each [`ContainerEvent::Opened`], once every shard has the updates that it caused.
    pub(crate) fn container_published(&mut self, id: ConnectionId) {
        if let Some(peer) = find(&mut self.peers, id) {
            peer.awaits_routes = false;
            note_pending(&mut self.pending, peer);
        }
    }

    /// Call it when any connection has closed.
    pub(in crate::dispatch) fn container_closed(&mut self, id: ConnectionId) {
        self.forget_autolinks(id);
        let peer = find(&mut self.peers, id).filter(|peer| peer.is_container);
        self.notifications.extend(peer.map(|peer| Notification::Container(ContainerEvent::Closed(peer.number))));
    }

    /// Announces connection `[Cn]` for a connection-scoped route. Returns `None` if the connection is not on this shard,
    /// and otherwise whether it may create such routes.
    pub(crate) fn adopt_container(&mut self, number: u64, now: crate::time::Time) -> Option<bool> {
        let shard = self.shard;
        let peer = self.of_number(number).filter(|peer| peer.opened && peer.moving.is_none())?;
        // Behind an inter-router connection the requester is somebody else.
        let is_allowed = peer.facts.profile.role != Role::InterRouter
            && self.authorize_request(number, "allowDynamicLinkRoutes", |group| group.allows_dynamic_link_routes, now);
        let announcement = self.of_number(number).filter(|_| is_allowed).and_then(|peer| peer.announce(shard));
        self.notifications.extend(announcement);
        Some(is_allowed)
    }
}
