//! What the two halves of a routed link tell each other. They may live on different shards.

use crate::engine::{AttachFields, DeliveryHead, DetachFields};
use crate::ids::{ConnectionId, LinkId, SessionNumber, ShardId};
use crate::link::Direction;
use crate::outcome::State;

/// One half of a routed link.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct HalfId {
    pub shard: ShardId,
    pub link: LinkId,
    /// Its identity in management.
    pub number: u64,
}

/// The session on which a routed link was first attached to this router.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Origin {
    /// `[Cn]` in the log.
    pub connection: u64,
    pub session: SessionNumber,
}

/// Asks a shard to attach the second half on one of its connections.
#[derive(Debug)]
pub(crate) struct OnwardAttach {
    pub from: HalfId,
    pub origin: Origin,
    pub connection: ConnectionId,
    pub name: String,
    pub direction: Direction,
    pub fields: AttachFields,
    pub is_coordinator: bool,
    /// The container's terminus outlives the connection.
    pub is_resumable: bool,
}

/// Deliveries are identified by the delivery-id that their sender gave them.
#[derive(Debug)]
pub(crate) enum Signal {
    /// The second half exists.
    Paired(HalfId),
    Attached(Box<AttachFields>),
    /// The last signal from a half.
    Detached(DetachFields),

    /// From the sender's half. The payload is `count` transfer frames, each a whole delivery.
    Batch {
        count: u32,
        settled: bool,
    },
    /// From the sender's half, with payload.
    Transfer {
        id: u32,
        head: DeliveryHead,
        complete: bool,
    },
    More {
        id: u32,
        complete: bool,
    },
    Abort,
    SenderDisposition {
        id: u32,
        state: Option<State>,
        settled: bool,
    },
    /// The sender has used or returned the credit of this `Flow`.
    Drained {
        flow: u32,
    },

    /// From the receiver's half: it takes deliveries until `limit` have passed between the halves.
    Flow {
        number: u32,
        limit: u32,
        drain: bool,
    },
    ReceiverDisposition {
        first: u32,
        count: u32,
        state: Option<State>,
        settled: bool,
    },
    /// So many bytes have left the router.
    Released {
        bytes: usize,
    },
}

/// Asks the uplink's shard whether the interior link-routes an address.
#[derive(Debug)]
pub(crate) struct LookupRequest {
    /// The low 16 bits are the shard that asks.
    pub ticket: u64,
    pub address: String,
    pub direction: Direction,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum LookupAnswer {
    NotRouted,
    Unreachable,
    Routed,
}
