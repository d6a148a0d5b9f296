//! The state of one connection that has, or may get, a transport.

use crate::memory::Memory;
use crate::transport::{tls, Error, Transport};
use std::sync::Arc;

/// The protocol header with which a client may negotiate TLS (AMQP 1.0, section 5.2.1).
pub(super) const TLS_HEADER: &[u8] = b"AMQP\x02\x01\x00\x00";

/// What a connection's first bytes turn out to be.
pub(super) enum Detected {
    /// So far a part of [`TLS_HEADER`], or refused.
    Nothing,
    /// The handshake starts behind this many bytes of the input.
    Tls(usize),
    /// Allowed clear text. These bytes came before the input.
    ClearText(&'static [u8]),
}

pub(super) enum Phase {
    /// Accepted on a listener with an `sslProfile`. `matched` bytes of [`TLS_HEADER`] have arrived.
    Detecting {
        tls: Arc<tls::Handle>,
        matched: usize,
    },
    /// The peer uses TLS. The handshake has not begun.
    Accepted(Arc<tls::Handle>),
    Handshaking,
    Open,
    /// The peer closed the transport, or it failed. The application has not been told yet.
    Ending(Option<Error>),
    /// Further input is dropped.
    Ended {
        has_failed: bool,
    },
}

pub(crate) struct Connection {
    pub(super) phase: Phase,
    pub(super) transport: Transport,
    /// Handshake input that waits for the budget. The connection is queued while this is not empty.
    pub(super) waiting: Vec<u8>,
    /// Handshake steps so far.
    pub(super) steps: u32,
    /// The socket's input ended behind `waiting`.
    pub(super) is_input_over: bool,
    /// [`TLS_HEADER`] is to be sent.
    pub(super) owes_header: bool,
    memory: Arc<Memory>,
    charged: usize,
}

impl Connection {
    pub(super) fn new(phase: Phase, transport: Transport, memory: Arc<Memory>) -> Box<Connection> {
        let waiting = Vec::new();
        let mut connection = Connection {
            phase,
            transport,
            waiting,
            steps: 0,
            is_input_over: false,
            owes_header: false,
            memory,
            charged: 0,
        };
        connection.update_charge();
        Box::new(connection)
    }

    /// Updates the connection's share of `memoryLimit`.
    pub(super) fn update_charge(&mut self) {
        let bytes = size_of::<Connection>() + self.transport.heap_bytes() + self.waiting.capacity();
        if bytes != self.charged {
            self.memory.changed(std::mem::replace(&mut self.charged, bytes), bytes);
        }
    }

    /// Whether the peer has begun a handshake and not completed it.
    pub(super) fn is_in_handshake(&self) -> bool {
        matches!(self.phase, Phase::Accepted(_) | Phase::Handshaking)
    }

    pub(super) fn fail_handshake(&mut self, reason: impl Into<String>) {
        self.phase = Phase::Ending(Some(Error::Handshake(reason.into())));
        self.waiting = Vec::new();
        self.update_charge();
    }

    /// Tells TLS from clear text. Once it is TLS, all input belongs to the transport.
    pub(super) fn detect(&mut self, input: &[u8]) -> Detected {
        let Phase::Detecting { tls, matched } = &mut self.phase else { return Detected::Tls(0) };
        let (seen, expected) = TLS_HEADER.split_at(*matched);
        if seen.is_empty() && input.first() == Some(&tls::FIRST_BYTE) {
            self.phase = Phase::Accepted(tls.clone());
            Detected::Tls(0)
        } else if input.starts_with(expected) {
            (self.phase, self.owes_header) = (Phase::Accepted(tls.clone()), true);
            Detected::Tls(expected.len())
        } else if expected.starts_with(input) {
            *matched += input.len();
            Detected::Nothing
        } else if tls.allows_clear_text() {
            Detected::ClearText(seen)
        } else {
            // Section 2.2: answer with a header that is acceptable, then close.
            self.owes_header = true;
            self.fail_handshake(tls::CLEAR_TEXT);
            Detected::Nothing
        }
    }

    /// Passes input through the transport. Returns whether it completed the handshake.
    pub(super) fn decode(&mut self, input: &[u8], sink: &mut impl FnMut(&[u8])) -> bool {
        if let Phase::Accepted(handle) = &self.phase {
            match Transport::accept(&handle.current()) {
                Ok(transport) => (self.transport, self.phase) = (transport, Phase::Handshaking),
                Err(reason) => {
                    self.fail_handshake(reason);
                    return false;
                }
            }
        }
        let result = self.transport.receive(input, sink);
        let is_handshaking = self.transport.is_handshaking();
        let has_completed = matches!(self.phase, Phase::Handshaking) && !is_handshaking;
        let is_over = self.is_input_over || self.transport.is_input_closed();
        match result {
            Err(error) => self.phase = Phase::Ending(Some(error)),
            Ok(()) if is_over && is_handshaking => self.fail_handshake(super::PEER_LEFT),
            Ok(()) if is_over => self.phase = Phase::Ending(None),
            Ok(()) if has_completed => self.phase = Phase::Open,
            Ok(()) => {}
        }
        self.update_charge();
        has_completed
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.memory.remove(self.charged);
    }
}
