//! Connection counts and denial statistics, shared by all shards.

use super::Group;
use serde_json::{json, Value};
use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Weak};

/// A number of connections.
#[derive(Debug, Default)]
struct Gauge(Arc<AtomicU64>);

/// One connection in a gauge. Dropping it, on any thread, makes room for another.
#[derive(Debug)]
pub(crate) struct Slot(Arc<AtomicU64>);

impl Gauge {
    fn acquire(&self, limit: u64) -> Option<Slot> {
        self.0.fetch_update(Relaxed, Relaxed, |count| (count < limit).then_some(count + 1)).ok()?;
        Some(Slot(self.0.clone()))
    }

    fn get(&self) -> u64 {
        self.0.load(Relaxed)
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

/// The kinds of request that policy denies.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Denied {
    Connection,
    Session,
    Sender,
    Receiver,
    MessageSize,
    Message,
}

#[derive(Debug, Default)]
pub(super) struct Denials([AtomicU64; Denied::Message as usize + 1]);

impl Denials {
    pub fn count(&self, denied: Denied) {
        self.0[denied as usize].fetch_add(1, Relaxed);
    }

    pub fn get(&self, denied: Denied) -> u64 {
        self.0[denied as usize].load(Relaxed)
    }
}

/// The router-wide connection limit and statistics.
#[derive(Debug)]
pub(crate) struct Totals {
    max_connections: u64,
    current: Gauge,
    processed: AtomicU64,
    pub(super) denials: Denials,
}

impl Totals {
    pub(super) fn new(max_connections: u64) -> Totals {
        Totals { max_connections, current: Gauge::default(), processed: AtomicU64::new(0), denials: Denials::default() }
    }

    /// Counts an accepted socket. Returns `None` if it exceeds `maxConnections`.
    pub fn accept(&self) -> Option<Slot> {
        self.processed.fetch_add(1, Relaxed);
        let slot = self.current.acquire(self.max_connections);
        if slot.is_none() {
            self.denials.count(Denied::Connection);
        }
        slot
    }

    /// Returns the status attributes of the `policy` entity.
    pub fn statistics(&self) -> Value {
        json!({
            "connectionsProcessed": self.processed.load(Relaxed),
            "connectionsDenied": self.denials.get(Denied::Connection),
            "connectionsCurrent": self.current.get(),
            "linksDenied": self.denials.get(Denied::Sender) + self.denials.get(Denied::Receiver),
            "maxMessageSizeDenied": self.denials.get(Denied::MessageSize),
            "totalDenials": self.denials.0.iter().map(|count| count.load(Relaxed)).sum::<u64>(),
        })
    }
}

/// One connection in the counts of its vhost, its user and its host.
#[derive(Debug)]
pub(crate) struct Seat {
    user: String,
    host: String,
    peer: String,
    _slots: [Slot; 3],
}

/// The connections of one vhost.
#[derive(Debug, Default)]
pub(super) struct Usage {
    current: Gauge,
    by_user: HashMap<String, Gauge>,
    by_host: HashMap<String, Gauge>,
    seats: Vec<Weak<Seat>>,
    approved: u64,
    pub denials: Arc<Denials>,
}

impl Usage {
    /// Counts a connection, or returns the name of the limit that it exceeds.
    pub fn seat(
        &mut self,
        [user, host, peer]: [&str; 3],
        limit: u64,
        group: &Group,
    ) -> Result<Arc<Seat>, &'static str> {
        self.forget_closed();
        let acquire = |gauges: &mut HashMap<String, Gauge>, key: &str, limit| {
            gauges.entry(key.to_owned()).or_default().acquire(limit)
        };
        let slots = [
            self.current.acquire(limit).ok_or("maxConnections")?,
            acquire(&mut self.by_user, user, group.max_connections_per_user).ok_or("maxConnectionsPerUser")?,
            acquire(&mut self.by_host, host, group.max_connections_per_host).ok_or("maxConnectionsPerHost")?,
        ];
        let seat =
            Arc::new(Seat { user: user.to_owned(), host: host.to_owned(), peer: peer.to_owned(), _slots: slots });
        self.seats.push(Arc::downgrade(&seat));
        self.approved += 1;
        Ok(seat)
    }

    /// Sweeps once half of the entries are stale, which takes constant amortised time.
    fn forget_closed(&mut self) {
        if self.seats.len().max(self.by_user.len()).max(self.by_host.len()) as u64 > 2 * self.current.get() + 64 {
            self.seats.retain(|seat| seat.strong_count() > 0);
            self.by_user.retain(|_, gauge| gauge.get() > 0);
            self.by_host.retain(|_, gauge| gauge.get() > 0);
        }
    }

    pub fn is_idle(&self) -> bool {
        self.current.get() == 0
    }

    /// Returns the attributes of a `vhostStats` entity.
    pub fn statistics(&self, vhost: &str) -> Value {
        let [mut by_user, mut by_host]: [BTreeMap<String, Vec<String>>; 2] = Default::default();
        for seat in self.seats.iter().filter_map(Weak::upgrade) {
            by_user.entry(seat.user.clone()).or_default().push(seat.peer.clone());
            by_host.entry(seat.host.clone()).or_default().push(seat.peer.clone());
        }
        json!({
            "id": vhost,
            "hostname": vhost,
            "connectionsApproved": self.approved,
            "connectionsDenied": self.denials.get(Denied::Connection),
            "connectionsCurrent": self.current.get(),
            "perUserState": by_user,
            "perHostState": by_host,
            "sessionDenied": self.denials.get(Denied::Session),
            "senderDenied": self.denials.get(Denied::Sender),
            "receiverDenied": self.denials.get(Denied::Receiver),
            "maxMessageSizeDenied": self.denials.get(Denied::MessageSize),
        })
    }
}
