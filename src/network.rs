//! The interface between the routing protocol (`topology`, on the control thread) and forwarding (on the shards).
//!
//! Shards report [`NetworkEvent`]s and receive [`NetworkUpdate`]s. Both streams are lossless and ordered per shard.
//! Addresses are identified by their key as it appears on the wire: `M0queue`, `Cprefix`, `Hedge-1`.

use crate::ids::{ConnectionId, ShardId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The maximum number of interior routers in a network, this one included.
pub(crate) const ROUTERS_MAX: usize = 128;

/// The maximum size of a control message. A full address list is the only large one.
pub(crate) const CONTROL_MESSAGE_BYTES_MAX: usize = 64 << 20;

/// What an address of another router counts as against the memory limit, apart from its name.
pub(crate) const REMOTE_ADDRESS_BYTES: usize = 1536;

/// A router's slot in the [`RouteTable`]. A slot is reused only after all addresses of its router were withdrawn.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) struct RouterIndex(pub u8);

impl RouterIndex {
    /// This router.
    pub(crate) const LOCAL: RouterIndex = RouterIndex(0);
}

/// A set of routers, one bit per [`RouterIndex`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct RouterSet(pub u128);

impl FromIterator<RouterIndex> for RouterSet {
    fn from_iter<I: IntoIterator<Item = RouterIndex>>(routers: I) -> RouterSet {
        RouterSet(routers.into_iter().fold(0, |bits, router| bits | 1 << router.0))
    }
}

impl RouterSet {
    pub(crate) const ALL: RouterSet = RouterSet(u128::MAX);

    #[inline]
    pub(crate) fn insert(&mut self, router: RouterIndex) {
        self.0 |= 1 << router.0;
    }

    #[inline]
    pub(crate) fn contains(self, router: RouterIndex) -> bool {
        self.0 >> router.0 & 1 == 1
    }

    pub(crate) fn remove(&mut self, router: RouterIndex) {
        self.0 &= !(1 << router.0);
    }

    #[inline]
    pub(crate) fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// Iterates in ascending order.
    #[inline]
    pub(crate) fn iter(self) -> impl Iterator<Item = RouterIndex> {
        let mut bits = self.0;
        std::iter::from_fn(move || {
            let lowest = (bits != 0).then(|| RouterIndex(bits.trailing_zeros() as u8))?;
            bits &= bits - 1;
            Some(lowest)
        })
    }
}

/// An inter-router connection. It stays on its shard for life.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) struct NeighborConnection {
    pub shard: ShardId,
    pub id: ConnectionId,
}

/// The shortest path to a remote router.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Route {
    pub id: Arc<str>,
    /// The first router on the path: the destination itself if it is reached directly.
    pub next_hop: RouterIndex,
    /// The connection to `next_hop`. It may have closed since the table was computed.
    pub connection: NeighborConnection,
    pub cost: u32,
    /// The routers whose shortest path to the destination passes through this one. Includes [`RouterIndex::LOCAL`].
    pub valid_origins: RouterSet,
    /// The destination is a Ringway router, so it advertises its capacity.
    pub is_ringway: bool,
    /// The duration of the last link-state exchange with the destination. No consumer's queue delays it.
    pub round_trip: Option<std::time::Duration>,
}

/// An immutable snapshot of the routes to all reachable routers.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct RouteTable {
    /// Increases with every table.
    pub version: u64,
    /// The number of hops to the most distant router.
    pub radius: u32,
    /// By [`RouterIndex`]. `None` for this router, a free slot or an unreachable router.
    pub routes: Vec<Option<Route>>,
    /// This router and all known routers, reachable or not.
    pub indexes: BTreeMap<Arc<str>, RouterIndex>,
}

impl RouteTable {
    #[inline]
    pub(crate) fn route(&self, router: RouterIndex) -> Option<&Route> {
        self.routes.get(usize::from(router.0))?.as_ref()
    }

    /// Looks up a router by its id, without the area prefix.
    #[inline]
    pub(crate) fn index_of(&self, id: &str) -> Option<RouterIndex> {
        self.indexes.get(id).copied()
    }

    /// Iterates over the reachable remote routers.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (RouterIndex, &Route)> {
        self.routes.iter().enumerate().filter_map(|(index, route)| Some((RouterIndex(index as u8), route.as_ref()?)))
    }
}

/// The distribution that a router uses for an address. Other routers adopt it if they have no rule of their own.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum DistributionHint {
    Flood = 0,
    Multicast = 1,
    Closest = 2,
    Balanced = 3,
    LinkBalanced = 4,
    Unavailable = 5,
}

/// What the clients of one router supply to and demand of an address. All zero withdraws an advertisement.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Capacity {
    /// The sum of the local consumers' windows, in messages.
    pub window: u32,
    /// The number of local senders.
    pub senders: u32,
}

/// A change to an address on one router. Applying a change twice has no further effect.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum AddressChange {
    /// The router has a destination for the address.
    Added(Option<DistributionHint>),
    /// The router no longer has a destination. Its capacity advertisement is withdrawn separately.
    Removed,
    /// Independent of `Added`: a router with only senders advertises them too.
    Capacity(Capacity),
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct AddressDelta {
    pub key: Arc<str>,
    pub change: AddressChange,
}

/// From a shard to the routing protocol.
#[derive(Debug)]
pub(crate) enum NetworkEvent {
    /// The connection's control links and data links are attached.
    NeighborUp {
        connection: NeighborConnection,
        /// `[Cn]` in the log.
        number: u64,
        /// The higher of the costs configured at the two ends.
        cost: u32,
    },
    NeighborDown(NeighborConnection),
    /// A complete message from the control link, exactly as received. The protocol also forwards it if necessary.
    Control {
        connection: NeighborConnection,
        message: Vec<u8>,
    },
    /// Changes to local addresses. Only one shard reports a given key. The protocol batches and damps them.
    LocalAddresses(Vec<AddressDelta>),
}

/// From the routing protocol to the shards.
#[derive(Clone, Debug)]
pub(crate) enum NetworkUpdate {
    /// For every shard. A router appears in a table before any of its addresses are reported.
    Routes(Arc<RouteTable>),
    /// For every shard, which picks the keys it owns. Addresses of a router that becomes unreachable are withdrawn.
    RemoteAddresses { router: RouterIndex, deltas: Arc<[AddressDelta]> },
    /// Sends a complete message, pre-settled and unchanged, on the connection's control link.
    Send { connection: NeighborConnection, message: Arc<[u8]> },
    /// Control messages were processed: returns their credit to the neighbor.
    Credit { connection: NeighborConnection, count: u32 },
    /// Closes the connection with an error.
    Close { connection: NeighborConnection, condition: &'static str, description: String },
}

impl NetworkUpdate {
    /// Returns the shard that the update is for, or `None` if it is for all.
    pub(crate) fn shard(&self) -> Option<ShardId> {
        match self {
            NetworkUpdate::Routes(_) | NetworkUpdate::RemoteAddresses { .. } => None,
            NetworkUpdate::Send { connection, .. }
            | NetworkUpdate::Credit { connection, .. }
            | NetworkUpdate::Close { connection, .. } => Some(connection.shard),
        }
    }
}

/// An edge router, as its downlink names it.
#[derive(Clone, Debug)]
pub(crate) struct EdgeIdentity {
    pub id: Arc<str>,
    /// The same on all connections of one Ringway process. qdrouterd sends none.
    pub instance: Option<u64>,
}

/// Names a link that a Ringway edge attaches for an address. The name tells the interior the edge's key for it.
pub(crate) fn edge_link_name(serial: u64, key: &str) -> String {
    format!("edge.{serial}/{key}")
}

/// The inverse of [`edge_link_name`].
pub(crate) fn edge_link_key(name: &str) -> Option<&str> {
    Some(name.strip_prefix("edge.")?.split_once('/')?.1)
}
