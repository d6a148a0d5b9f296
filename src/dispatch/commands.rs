//! The router's outputs, as commands to engines.

use super::{find, Dispatch};
use crate::engine::Sent;
use crate::ids::{DeliveryId, Port};
use crate::routing::Output;

impl Dispatch {
    /// See [`crate::routing::Router::set_backlog_settings`].
    pub(crate) fn set_backlog_settings(&mut self, settings: crate::routing::BacklogSettings) {
        self.router.set_backlog_settings(settings);
    }

    /// Hands all of the router's outputs to engines.
    #[inline]
    pub(super) fn apply_outputs(&mut self) {
        if self.router.has_outputs() {
            self.apply_all();
        }
    }

    /// (In a frame of its own: as a rule there are none.)
    #[inline(never)]
    fn apply_all(&mut self) {
        while self.router.has_outputs() {
            if self.send_waited() {
                continue;
            }
            let Some(output) = self.router.poll_output() else { break };
            self.apply(output);
        }
    }

    #[inline]
    pub(super) fn apply(&mut self, output: Output) {
        match output {
            Output::Send { port, delivery, message_format, settled, complete, mut payload } => {
                let fewer = self.annotate(port.connection, message_format, complete, &mut payload);
                let Some(engine) = self.engine(port.connection) else {
                    return self.tell(Output::Send { port, delivery, message_format, settled, complete, payload });
                };
                let sent = engine.forward(port.link, delivery, message_format, settled, complete, payload);
                self.deliveries_out += 1;
                self.after_send(port, sent);
                if fewer > 0 && !complete && sent == Sent::Partly {
                    // They left the router, too: the stream goes on when what the router counts has.
                    let now = self.router.now();
                    self.router.payload_sent(delivery, fewer, false, now);
                }
            }
            Output::DisposeIncoming { port, wire, state, settled } => match self.engine(port.connection) {
                Some(engine) => engine.dispose_incoming(wire, state, settled),
                None => self.tell(Output::DisposeIncoming { port, wire, state, settled }),
            },
            Output::Credit { port, add, drain } => match self.noting(port.connection) {
                Some(engine) => engine.grant(port.link, add, drain),
                None => self.tell(Output::Credit { port, add, drain }),
            },
            Output::PayloadReleased { connection, session, bytes } => match self.noting(connection) {
                Some(engine) => engine.payload_released(session, bytes),
                None => self.tell(Output::PayloadReleased { connection, session, bytes }),
            },
            Output::PlacesLent { connection, session, places } => match self.noting(connection) {
                Some(engine) => engine.places_lent(session, places),
                None => self.tell(Output::PlacesLent { connection, session, places }),
            },
            Output::DisposeOutgoing { port, wire, state, settled } => match self.engine(port.connection) {
                Some(engine) => engine.dispose_outgoing(wire, state, settled),
                None => self.tell(Output::DisposeOutgoing { port, wire, state, settled }),
            },
            Output::SendMore { port, delivery, complete, payload } => {
                let Some(engine) = self.engine(port.connection) else {
                    return self.tell(Output::SendMore { port, delivery, complete, payload });
                };
                let sent = engine.send_more(port.link, delivery, complete, payload);
                self.after_send(port, sent);
            }
            Output::SendAbort { port, delivery } => self.abort(port, delivery),
            Output::Drained { port } => match self.engine(port.connection) {
                Some(engine) => engine.drained(port.link),
                None => self.tell(Output::Drained { port }),
            },
            Output::Detach { port, fault } => match self.engine(port.connection) {
                Some(engine) => engine.detach(port.link, &fault),
                None => self.tell(Output::Detach { port, fault }),
            },
        }
    }

    fn abort(&mut self, port: Port, delivery: DeliveryId) {
        let Some(engine) = self.engine(port.connection) else {
            return self.tell(Output::SendAbort { port, delivery });
        };
        let sent = engine.send_abort(port.link, delivery);
        self.after_send(port, sent);
    }

    /// Tells the router, before it gives its next output, what a send left no room for.
    #[inline]
    fn after_send(&mut self, port: Port, sent: Sent) {
        if sent == (Sent::Whole { room: true }) {
            return;
        }
        let Some(peer) = find(&mut self.peers, port.connection) else { return };
        match sent {
            Sent::Partly => {
                if let Some(link) = peer.engine.link_token(port.link) {
                    self.router.link_busy(link);
                }
            }
            Sent::Whole { .. } => self.session_blocked(port),
        }
    }

    /// The session of this link takes nothing for now.
    #[cold]
    pub(super) fn session_blocked(&mut self, port: Port) {
        let session = find(&mut self.peers, port.connection).and_then(|peer| peer.engine.link_session(port.link));
        if let Some(session) = session {
            self.router.session_blocked(port.connection, session);
        }
    }
}
