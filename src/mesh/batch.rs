//! Batches of deliveries or settlements between two shards.
//!
//! A batch's items travel as a table of native-endian words in the parcel's bytes, in front of its payload.

use super::Outbound;
use crate::ids::{ConnectionId, Port, SessionNumber};
use crate::outcome::State;
use crate::routing::Envelope;

#[derive(Debug)]
pub(crate) struct Batch {
    pub kind: BatchKind,
    pub items: u32,
    pub payload_bytes: u32,
}

#[derive(Debug)]
pub(crate) enum BatchKind {
    /// To an address's owner: messages from an anonymous link. The address precedes the item table.
    Arrived {
        port: Port,
        session: SessionNumber,
        message_format: u32,
        settled: bool,
        envelope: Envelope,
        to_bytes: u32,
    },
    /// To a neighbor's home: annotated messages for a shared data link, alike except for their ids.
    Transmit { connection: ConnectionId, outbound: Outbound },
    /// To a consumer's home: complete deliveries for one link.
    Deliver { port: Port, session: SessionNumber, message_format: u32, settled: bool },
    /// To the deliveries' owner: their consumer settled them.
    ConsumerSettled { session: SessionNumber, state: Option<State> },
    /// To a sender's home: its deliveries are settled.
    SenderSettled { port: Port, session: SessionNumber, state: Option<State> },
}
