//! What the TLS and WebSocket layers under a connection tell dispatch.

use super::{find, Dispatch, Notification};
use crate::engine::Transmit;
use crate::ids::ConnectionId;
use crate::outcome::Fault;
use crate::security::TlsInfo;
use crate::time::{RateLimit, Time};
use std::sync::Arc;

/// An event of an accepted connection, for the log. A connector logs its own connection.
pub(crate) enum TransportEvent {
    Secured {
        protocol: &'static str,
    },
    /// `suppressed` counts the earlier failures that were not reported.
    Failed {
        host: Box<str>,
        reason: String,
        suppressed: u64,
    },
}

impl Dispatch {
    /// Records a completed TLS handshake. Call it before the connection's first input.
    pub(crate) fn secured(&mut self, id: ConnectionId, info: TlsInfo) {
        let Some(peer) = find(&mut self.peers, id) else { return };
        let notification = Notification::Transport(peer.number, TransportEvent::Secured { protocol: info.protocol });
        peer.facts.tls = Some(Arc::new(info));
        if !peer.facts.profile.is_connector {
            self.notify(notification);
        }
    }

    /// Closes a connection whose transport has failed, and reports it if `limit` allows.
    pub(crate) fn transport_failed(&mut self, id: ConnectionId, reason: String, limit: &mut RateLimit, now: Time) {
        if let Some(engine) = self.engine(id) {
            engine.close(Some(&Fault::connection("amqp:connection:framing-error", &reason)));
        }
        let Some(peer) = find(&mut self.peers, id).filter(|peer| !peer.facts.profile.is_connector) else { return };
        if let Some(suppressed) = limit.allow(now) {
            let (connection, host) = (peer.number, peer.facts.host.clone());
            self.notify(Notification::Transport(connection, TransportEvent::Failed { host, reason, suppressed }));
        }
    }

    /// Gives away an empty output buffer. It counts as used memory again from [`Dispatch::lent`] on.
    pub(crate) fn spare_buffer(&mut self) -> Transmit {
        let buffer = self.outputs.take();
        self.outputs.note(buffer.capacity(), 0);
        buffer
    }
}
