//! Inter-shard messages of forwarding between routers.
//!
//! A neighbor's connection lives on one shard, its home, and every shard sends to it.

use crate::ids::{ConnectionId, DeliveryId, Port, WireDelivery};
use crate::outcome::State;
use crate::routing::Envelope;

#[derive(Debug)]
pub(crate) enum Forwarding {
    /// From the home to every shard.
    NeighborUp {
        connection: ConnectionId,
        link_capacity: u32,
        is_ringway: bool,
    },
    NeighborDown {
        connection: ConnectionId,
    },
    /// From the home: queued messages of the receiving shard were sent.
    Dequeued {
        connection: ConnectionId,
        priority: u8,
        bytes: usize,
    },
    /// To the home, with `bytes` of payload.
    Transmit {
        connection: ConnectionId,
        command: Transmission,
        bytes: u32,
    },
    /// To an address's owner: the envelope of the deliveries that follow on a link.
    Envelope {
        port: Port,
        envelope: Envelope,
    },
}

/// The fields of a delivery's first transfer.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Outbound {
    pub delivery: DeliveryId,
    pub message_format: u32,
    pub settled: bool,
    pub priority: u8,
}

/// A command for a neighbor's links. Deliveries have the ids that the home knows them by.
#[derive(Debug)]
pub(crate) enum Transmission {
    /// A complete message for a shared data link.
    Message(Outbound),
    /// The start of a message that needs a link of its own.
    Stream {
        outbound: Outbound,
        complete: bool,
    },
    More {
        delivery: DeliveryId,
        complete: bool,
    },
    Abort {
        delivery: DeliveryId,
    },
    /// A disposition for a delivery whose id on the wire is known.
    Dispose {
        wire: WireDelivery,
        state: Option<State>,
        settled: bool,
    },
    /// A disposition for a delivery that the neighbor has not mentioned yet.
    DisposeSent {
        delivery: DeliveryId,
        state: Option<State>,
        settled: bool,
    },
}
