//! Inter-shard messages about one edge connection. The shard that has the connection is its home.

use crate::network::{AddressDelta, Capacity, EdgeIdentity};
use std::sync::Arc;

#[derive(Clone, Debug)]
pub(crate) enum EdgeRouting {
    /// On an interior router, from the home to every shard.
    Opened {
        number: u64,
        link_capacity: u32,
    },
    DownlinkAttached {
        edge: EdgeIdentity,
        link_capacity: u32,
        is_ringway: bool,
    },
    Closed,
    /// On an interior router, from the home to the owner of the edge's id: report it if another interior has it too.
    CheckId(Arc<str>),
    /// On an interior router, from the owner of the edge's id to the home: close the connection.
    Refuse {
        condition: &'static str,
        reason: String,
    },
    /// On an interior router, from an address's owner to the home: the edge's window.
    Tracking {
        key: Arc<str>,
        window: u32,
    },
    /// On an edge router, from the home to every shard.
    Activated,
    Deactivated,
    /// On an edge router, from the addresses' owner to the home.
    LocalAddresses(Vec<AddressDelta>),
    /// From the home to an address's owner: what the router at the other end reported.
    Reported {
        key: Arc<str>,
        capacity: Capacity,
    },
}
