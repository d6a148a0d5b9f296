//! The queues of updates and log lines that the protocol's driver drains.

use super::message::{Body, Destination, Envelope};
use crate::log::{Level, Module};
use crate::network::{AddressDelta, NeighborConnection, NetworkUpdate, RouterIndex};
use crate::time::Time;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// The number of address changes that a shard applies in one step.
const DELTAS_PER_UPDATE: usize = 256;

/// Address updates beyond this size end a hold early.
const HELD_BYTES_MAX: usize = 1 << 20;

/// Address updates that wait until a neighbor can use them.
#[derive(Default)]
struct Hold {
    until: Time,
    bytes: usize,
    updates: Vec<NetworkUpdate>,
}

#[derive(Debug)]
pub(crate) struct LogLine {
    pub module: Module,
    pub level: Level,
    pub text: String,
}

pub(super) struct Output {
    id: Arc<str>,
    instance: u64,
    holds: BTreeMap<NeighborConnection, Hold>,
    pub is_tracing: bool,
    pub updates: VecDeque<NetworkUpdate>,
    pub lines: VecDeque<LogLine>,
}

impl Output {
    pub(super) fn new(id: Arc<str>, instance: u64) -> Output {
        Output {
            id,
            instance,
            holds: BTreeMap::new(),
            is_tracing: false,
            updates: VecDeque::new(),
            lines: VecDeque::new(),
        }
    }

    /// Returns this router's id.
    pub(super) fn id(&self) -> &str {
        &self.id
    }

    pub(super) fn push(&mut self, update: NetworkUpdate) {
        self.updates.push_back(update);
    }

    pub(super) fn log(&mut self, module: Module, level: Level, text: String) {
        self.lines.push_back(LogLine { module, level, text });
    }

    pub(super) fn trace(&mut self, event: std::fmt::Arguments<'_>, body: &Body<'_>) {
        if !self.is_tracing {
            return;
        }
        let (module, details) = match body {
            Body::Hello { .. } => (Module::RouterHello, format!("{body:?}")),
            Body::AddressRequest { have_seq } => (Module::RouterMa, format!("have_seq={have_seq}")),
            Body::AddressList { mobile_seq, exist } => {
                (Module::RouterMa, format!("mobile_seq={mobile_seq} exist={}", exist.len()))
            }
            Body::AddressChanges { mobile_seq, add, del } => {
                (Module::RouterMa, format!("mobile_seq={mobile_seq} add={} del={}", add.len(), del.len()))
            }
            Body::Capacities { seq, entries, .. } => {
                (Module::RouterMa, format!("seq={seq} addresses={}", entries.len()))
            }
            _ => (Module::RouterLs, format!("{body:?}")),
        };
        self.log(module, Level::Trace, format!("{event}: {} {details}", body.kind().0));
    }

    /// Sends a message of this router's on each of the connections.
    pub(super) fn send(
        &mut self,
        body: &Body<'_>,
        to: Destination<'_>,
        via: impl IntoIterator<Item = NeighborConnection>,
    ) {
        if self.transmit(body.kind().0, via, |output| body.encode(&output.id, output.instance, to)) {
            self.trace(format_args!("SENT to {to:?}"), body);
        }
    }

    pub(super) fn forward(&mut self, envelope: &Envelope<'_>, via: impl IntoIterator<Item = NeighborConnection>) {
        self.transmit(envelope.opcode, via, |output| envelope.forwarded_by(&output.id));
    }

    /// Encodes the message only if there is a connection, and returns whether there was one.
    fn transmit(
        &mut self,
        opcode: &str,
        via: impl IntoIterator<Item = NeighborConnection>,
        encode: impl Fn(&Output) -> Vec<u8>,
    ) -> bool {
        let mut encoded: Option<Arc<[u8]>> = None;
        for connection in via {
            let message = encoded.get_or_insert_with(|| encode(self).into()).clone();
            let (bytes, update) = (message.len(), NetworkUpdate::Send { connection, message });
            let Some(hold) = self.holds.get_mut(&connection).filter(|_| opcode == "MAU") else {
                self.push(update);
                continue;
            };
            hold.updates.push(update);
            hold.bytes += bytes;
            if hold.bytes > HELD_BYTES_MAX {
                self.updates.extend(hold.updates.drain(..));
            }
        }
        encoded.is_some()
    }

    /// Delays the address updates on a connection, forwarded ones included.
    pub(super) fn hold_addresses(&mut self, connection: NeighborConnection, until: Time) {
        self.holds.entry(connection).or_default().until = until;
    }

    /// Returns when to call `release_addresses`.
    pub(super) fn next_release(&self) -> Option<Time> {
        self.holds.values().map(|hold| hold.until).min()
    }

    pub(super) fn release_addresses(&mut self, now: Time) {
        let due = self.holds.values_mut().filter(|hold| hold.until <= now);
        self.updates.extend(due.flat_map(|hold| hold.updates.drain(..)));
        self.holds.retain(|_, hold| hold.until > now);
    }

    pub(super) fn remote_addresses(&mut self, router: RouterIndex, deltas: &[AddressDelta]) {
        for chunk in deltas.chunks(DELTAS_PER_UPDATE) {
            self.push(NetworkUpdate::RemoteAddresses { router, deltas: chunk.into() });
        }
    }
}
