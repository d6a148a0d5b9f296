//! Events for the control thread that must not be lost.
//!
//! Unlike a [`super::Report`], a notification waits on its shard until the control thread takes it. Whoever raises one
//! must therefore bound how many a peer can cause: by credit, by coalescing or by a rate limit.

use super::Dispatch;
use std::any::Any;

pub(crate) enum Notification {
    AutoLink(super::autolink::StatusChange),
    Container(super::link_route::ContainerEvent),
    /// A step in the login or admission of connection `[Cn]`, or a line to log about it.
    Access {
        id: crate::ids::ConnectionId,
        number: u64,
        event: super::AccessEvent,
    },
    /// An event for the routing protocol.
    Network(crate::network::NetworkEvent),
    /// A line for the log, from `Dispatch::warn`.
    Warning(String),
    /// A line for the log: an edge router's uplink has changed.
    Uplink(String),
    /// The result of a function that the control thread ran on this shard.
    Reply {
        ticket: u64,
        value: Box<dyn Any + Send>,
    },
    /// A TLS or WebSocket event of connection `[Cn]`.
    Transport(u64, super::TransportEvent),
    /// A message for the MESSAGE log.
    Message(Box<super::CapturedMessage>),
    /// An event for the connector with this entity number.
    Connector(u64, super::ConnectorEvent),
    /// The edge on connection `[Cn]` has the id of one at another interior router.
    DuplicateEdge {
        connection: u64,
        edge_id: String,
    },
    /// A neighbor router announced this version of the annotations.
    AnnotationsVersion(i64),
    /// Connection `[Cn]` was closed because of what the router at its other end is or did.
    RouterRefused {
        connection: u64,
        reason: String,
    },
}

impl Dispatch {
    pub(crate) fn notify(&mut self, notification: Notification) {
        self.notifications.push_back(notification);
    }

    /// Offers the waiting notifications in order, until `push` returns one.
    #[inline]
    pub(crate) fn flush_notifications(&mut self, mut push: impl FnMut(Notification) -> Result<(), Notification>) {
        while let Some(notification) = self.notifications.pop_front() {
            if let Err(notification) = push(notification) {
                return self.notifications.push_front(notification);
            }
        }
    }

    #[inline]
    pub(crate) fn has_notifications(&self) -> bool {
        !self.notifications.is_empty()
    }
}
