//! The link-state database: what is known of each remote router.

use super::addresses::RemoteAddresses;
use super::capacity::RemoteCapacities;
use super::keys::RemoteKeys;
use super::timer::Retry;
use crate::network::{AddressDelta, NeighborConnection, RouterIndex, RouterSet, ROUTERS_MAX};
use crate::time::Time;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// How long an unreachable router is remembered, to recognize late copies of its messages.
const LINGER: Duration = Duration::from_secs(10);

/// An unchanged RA that arrives sooner than this after the previous one is a copy that took another path.
const RA_COPY_WINDOW: Duration = Duration::from_millis(900);

#[derive(PartialEq, Eq)]
pub(super) struct LinkState {
    pub seq: u64,
    pub peers: Vec<(Arc<str>, u32)>,
}

/// Suppresses the duplicates among one router's broadcasts.
#[derive(Default)]
pub(super) struct Broadcasts {
    /// The latest RA's sequence numbers, its arrival and its shortest trace.
    advertisement: Option<((u64, u64), Time, u32)>,
    pub mobile_seq: u64,
    pub capacity_seq: u64,
}

impl Broadcasts {
    /// Returns whether to forward an RA. A copy with a shorter trace is forwarded too, because a qdrouterd further on
    /// may have discarded the first for exceeding its hop limit.
    pub(super) fn admit_advertisement(&mut self, seqs: (u64, u64), hops: u32, now: Time) -> bool {
        let is_new = self.advertisement.is_none_or(|(known, at, shortest)| {
            seqs > known || (seqs == known && hops < shortest) || now.since(at) > RA_COPY_WINDOW
        });
        if is_new {
            self.advertisement = Some((seqs, now, hops));
        }
        is_new
    }
}

pub(super) struct Node {
    pub id: Arc<str>,
    pub index: RouterIndex,
    pub version: u64,
    pub is_ringway: bool,
    pub instance: Option<u64>,
    /// The previous instance, and when it was replaced.
    pub retired: Option<(u64, Time)>,
    /// When the router last confirmed its link state.
    pub refreshed_at: Time,
    /// Kept only while there is a path to the router.
    pub link_state: Option<LinkState>,
    /// The highest `ls_seq` that the router has advertised.
    pub advertised_ls_seq: u64,
    pub link_state_request: Retry,
    /// When the oldest unanswered LSR was sent.
    pub requested_at: Option<Time>,
    pub round_trip: Option<std::time::Duration>,
    /// The first connection on the shortest path, known even before the router's own link state.
    pub path: Option<NeighborConnection>,
    /// The connection that its latest request arrived on. Replies take it until there is a path.
    pub reverse_path: Option<NeighborConnection>,
    /// The neighbors that get this router's broadcasts from here.
    pub children: Vec<(Arc<str>, NeighborConnection)>,
    /// The same for its address updates.
    pub address_children: Vec<(Arc<str>, NeighborConnection)>,
    pub broadcasts: Broadcasts,
    pub addresses: RemoteAddresses,
    pub capacities: RemoteCapacities,
    /// When it was last sent the full address list.
    pub list_sent_at: Option<Time>,
}

impl Node {
    /// Discards the link state, addresses and capacities. Returns the changes for the shards.
    pub(super) fn flush(&mut self, keys: &mut RemoteKeys) -> Vec<AddressDelta> {
        self.link_state = None;
        self.advertised_ls_seq = 0;
        self.link_state_request.stop();
        self.broadcasts = Broadcasts::default();
        let mut deltas = self.addresses.clear(keys);
        deltas.extend(self.capacities.clear(keys));
        deltas
    }

    /// Whether `instance` was replaced so recently that messages from it may still be in transit.
    pub(super) fn is_retired(&self, instance: u64, now: Time) -> bool {
        // Instances are start times. A later one was replaced by mistake, on a delayed message of its predecessor.
        Some(instance) < self.instance
            && self.retired.is_some_and(|(retired, at)| retired == instance && now.since(at) < LINGER)
    }

    /// Whether a replaced instance is still sending after all its messages must have arrived.
    pub(super) fn is_duplicate(&self, instance: u64, now: Time) -> bool {
        self.retired.is_some_and(|(retired, at)| retired == instance && now.since(at) >= LINGER)
    }
}

#[derive(Default)]
pub(super) struct Nodes {
    by_id: BTreeMap<Arc<str>, Node>,
}

impl Nodes {
    pub(super) fn get(&self, id: &str) -> Option<&Node> {
        self.by_id.get(id)
    }

    pub(super) fn get_mut(&mut self, id: &str) -> Option<&mut Node> {
        self.by_id.get_mut(id)
    }

    /// Iterates in order of id.
    pub(super) fn iter(&self) -> impl Iterator<Item = &Node> {
        self.by_id.values()
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Node> {
        self.by_id.values_mut()
    }

    /// Returns the router, adding it if it is new. Returns `None` if all slots are taken.
    pub(super) fn learn(&mut self, id: &str, now: Time) -> Option<&mut Node> {
        if !self.by_id.contains_key(id) {
            let mut used = RouterSet::default();
            self.iter().for_each(|node| used.insert(node.index));
            let node = Node {
                id: id.into(),
                index: (1..ROUTERS_MAX).map(|index| RouterIndex(index as u8)).find(|index| !used.contains(*index))?,
                version: 0,
                is_ringway: false,
                instance: None,
                retired: None,
                refreshed_at: now,
                link_state: None,
                advertised_ls_seq: 0,
                link_state_request: Retry::default(),
                path: None,
                reverse_path: None,
                children: Vec::new(),
                address_children: Vec::new(),
                broadcasts: Broadcasts::default(),
                addresses: RemoteAddresses::default(),
                capacities: RemoteCapacities::default(),
                list_sent_at: None,
                requested_at: None,
                round_trip: None,
            };
            self.by_id.insert(node.id.clone(), node);
        }
        self.by_id.get_mut(id)
    }

    /// Frees the slots of routers that are unreachable and silent. Returns whether there were any.
    pub(super) fn expire(&mut self, now: Time) -> bool {
        let before = self.by_id.len();
        self.by_id.retain(|_, node| node.path.is_some() || now.since(node.refreshed_at) < LINGER);
        self.by_id.len() < before
    }
}
