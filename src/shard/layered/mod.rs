//! Puts TLS and WebSocket between a shard's sockets and its application.
//!
//! Owns: each connection's [`Transport`], the queue of handshakes and the chunks for decoded input.
//! Driven by: the event loop, to which it is an [`Application`] like any other.
//!
//! Invariants:
//! - A clear-text connection has no entry here. Its buffers pass through untouched.
//! - The application learns a handshake's result before the first decrypted byte.
//! - Handshakes run only within the [`Budget`], never when their input arrives.
//! - The application learns of a transport's end when the connection is flushed, and so never during a move.

mod application;
mod budget;
mod connection;

use super::{Application, Listener};
use crate::engine::Transmit;
use crate::ids::ConnectionId;
use crate::limits::CHUNK_BYTES;
use crate::memory::Memory;
use crate::payload::{Packer, Payload, Pool, Range};
use crate::security::TlsInfo;
use crate::time::Time;
use crate::transport::{tls, Error, Transport};
use budget::Budget;
use connection::{Connection, Detected, Phase, TLS_HEADER};
use std::collections::VecDeque;
use std::sync::Arc;

/// Reading pauses while this much handshake input waits.
const WAITING_BYTES_MAX: usize = 16 * 1024;
/// A handshake that has begun goes ahead of new ones for this many steps, so that overload wastes no work.
const PREFERRED_STEPS_MAX: u32 = 4;
const CHUNKS_KEPT: usize = 32;

const PEER_LEFT: &str = "the peer closed the connection";

/// An application whose connections may have transports.
pub(crate) trait Upper: Application {
    /// Returns a listener's TLS configuration.
    fn listener_tls(&self, _listener: &Listener) -> Option<Arc<tls::Handle>> {
        None
    }

    /// The TLS handshake is complete.
    fn secured(&mut self, _id: ConnectionId, _info: TlsInfo) {}

    /// The transport failed. `end_of_stream` follows.
    fn transport_failed(&mut self, id: ConnectionId, error: &Error, now: Time);

    /// Gives away an empty buffer. It comes back through `lent` and `transmitted`.
    fn spare_buffer(&mut self) -> Transmit;

    /// Returns a counter that changes while messages flow. Handshakes then yield to them.
    fn deliveries(&self) -> u64 {
        0
    }
}

pub(crate) struct Layered<A> {
    pub upper: A,
    connections: Table,
    handshakes: VecDeque<ConnectionId>,
    budget: Budget,
    /// Connections to flush for their transport's sake.
    touched: Vec<ConnectionId>,
    packer: Packer,
    memory: Arc<Memory>,
}

/// Connections by the index of their id.
#[derive(Default)]
struct Table(Vec<Option<(ConnectionId, Box<Connection>)>>);

impl Table {
    #[inline]
    fn get(&mut self, id: ConnectionId) -> Option<&mut Connection> {
        let (owner, connection) = self.0.get_mut(id.index as usize)?.as_mut()?;
        (*owner == id).then_some(connection)
    }

    fn insert(&mut self, id: ConnectionId, connection: Box<Connection>) {
        let index = id.index as usize;
        self.0.resize_with(self.0.len().max(index + 1), || None);
        self.0[index] = Some((id, connection));
    }

    fn remove(&mut self, id: ConnectionId) -> Option<Box<Connection>> {
        Some(self.0.get_mut(id.index as usize)?.take_if(|(owner, _)| *owner == id)?.1)
    }
}

impl<A: Upper> Layered<A> {
    pub fn new(upper: A, memory: Arc<Memory>) -> Layered<A> {
        Layered {
            upper,
            connections: Table::default(),
            handshakes: VecDeque::new(),
            budget: Budget::default(),
            touched: Vec::new(),
            packer: Packer::new(Pool::counted(CHUNK_BYTES, CHUNKS_KEPT, memory.clone())),
            memory,
        }
    }

    /// Gives a transport to a connection that the application already knows. Call it before any input or output.
    pub fn install(&mut self, id: ConnectionId, transport: Transport, now: Time) {
        self.connections.insert(id, Connection::new(Phase::Handshaking, transport, self.memory.clone()));
        // An upgraded connection has completed its handshake and may bring input along.
        self.decode(id, &[], now);
    }

    #[inline(never)]
    fn receive(&mut self, id: ConnectionId, bytes: Range, now: Time) {
        let Some(connection) = self.connections.get(id) else { return };
        let input = match connection.detect(bytes.as_slice()) {
            Detected::Tls(start) => &bytes.as_slice()[start..],
            Detected::Nothing => return self.touched.push(id),
            Detected::ClearText(earlier) => {
                self.connections.remove(id);
                if !earlier.is_empty() {
                    self.upper.received(id, Range::copied(earlier), now);
                }
                return self.upper.received(id, bytes, now);
            }
        };
        let is_queued = !connection.waiting.is_empty();
        match &connection.phase {
            Phase::Open => return self.decode(id, input, now),
            Phase::Ending(_) | Phase::Ended { .. } => return,
            _ if input.is_empty() => {}
            _ if self.memory.is_full() => connection.fail_handshake("the router has reached its memoryLimit"),
            _ => {
                connection.waiting.extend_from_slice(input);
                connection.update_charge();
                match connection.steps {
                    _ if is_queued => {}
                    1..=PREFERRED_STEPS_MAX => self.handshakes.push_front(id),
                    _ => self.handshakes.push_back(id),
                }
            }
        }
        self.touched.push(id);
    }

    fn decode(&mut self, id: ConnectionId, input: &[u8], now: Time) {
        let Some(connection) = self.connections.get(id) else { return };
        // Adjacent records join into one range, so that the engine sees long batches.
        let mut decoded = Payload::new();
        if connection.decode(input, &mut |bytes| decoded.push(self.packer.pack(bytes))) {
            if let Some(info) = connection.transport.tls_info() {
                self.upper.secured(id, info);
            }
        }
        if connection.transport.has_output() || !matches!(connection.phase, Phase::Open) {
            self.touched.push(id);
        }
        for range in decoded.ranges() {
            self.upper.received(id, range.clone(), now);
        }
    }

    #[cold]
    fn run_handshakes(&mut self, now: Time) {
        if !self.budget.allows(now, self.upper.deliveries()) {
            return;
        }
        let cpu_time = || super::cpu_time(libc::CLOCK_THREAD_CPUTIME_ID);
        let began = cpu_time();
        while let Some(id) = self.handshakes.pop_front() {
            let Some(connection) = self.connections.get(id).filter(|it| !it.waiting.is_empty()) else { continue };
            let input = std::mem::take(&mut connection.waiting);
            connection.steps = connection.steps.saturating_add(1);
            self.decode(id, &input, now);
            self.touched.push(id);
            let spent = cpu_time().zip(began).map_or(budget::SLICE, |(ended, began)| ended - began);
            self.budget.spend(now, spent);
            if spent >= budget::SLICE {
                break;
            }
        }
    }

    fn end_input(&mut self, id: ConnectionId, now: Time) {
        match self.connections.get(id) {
            // The last handshake message may have data behind it.
            Some(connection) if connection.steps > 0 && !connection.waiting.is_empty() => {
                connection.is_input_over = true;
                return;
            }
            Some(connection) if connection.is_in_handshake() => connection.fail_handshake(PEER_LEFT),
            _ => {}
        }
        if !self.report_end(id, now) {
            self.upper.end_of_stream(id, now);
        }
    }

    /// Tells the application if the transport has just ended. Returns whether it has.
    fn report_end(&mut self, id: ConnectionId, now: Time) -> bool {
        let Some(connection) = self.connections.get(id) else { return false };
        let Phase::Ending(error) = &connection.phase else { return false };
        if let Some(error) = error {
            self.upper.transport_failed(id, error, now);
        }
        connection.phase = Phase::Ended { has_failed: error.is_some() };
        self.upper.end_of_stream(id, now);
        true
    }

    #[inline(never)]
    fn encode(&mut self, id: ConnectionId, now: Time) -> Option<Transmit> {
        let connection = self.connections.get(id)?;
        if connection.is_in_handshake() && self.upper.is_finished(id) {
            connection.fail_handshake("it did not complete in time");
        }
        self.report_end(id, now);
        let connection = self.connections.get(id)?;
        let data = match connection.phase {
            Phase::Open | Phase::Ended { has_failed: false } => self.upper.poll_transmit(id, now),
            _ => None,
        };
        let is_last = self.upper.is_finished(id);
        if data.is_none() && !is_last && !connection.owes_header && !connection.transport.has_output() {
            return None;
        }
        let mut output = self.upper.spare_buffer();
        if std::mem::take(&mut connection.owes_header) {
            output.bytes.extend_from_slice(TLS_HEADER);
        }
        connection.transport.send(data.as_ref().unwrap_or(&Transmit::default()), is_last, &mut output.bytes);
        self.upper.lent(&output);
        if let Some(data) = data {
            self.upper.transmitted(data);
        }
        Some(output)
    }
}
