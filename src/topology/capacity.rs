//! Capacity advertisements, from which ingress routers derive their share of an address's credit.
//!
//! An address is advertised while it has senders on one router and consumers on another. A limited number of windows are
//! advertised before that, so that a new sender gets its full share in its first flow. Advertisements are soft state:
//! they are repeated and they expire, so a lost one needs no request.

use super::keys::{RemoteKeys, Usage};
use super::message::Body;
use super::nodes::Nodes;
use crate::network::{AddressChange, AddressDelta, Capacity};
use crate::time::Time;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

pub(super) const REFRESH_INTERVAL: Duration = Duration::from_secs(10);
/// Outlasts two lost refreshes.
const MAX_AGE: Duration = Duration::from_secs(35);

/// Windows without a remote sender are advertised while there are fewer advertisements than this.
const UNSOLICITED_MAX: usize = 256;

/// Which figures an advertisement carries.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    /// Those that at least doubled or halved.
    Urgent,
    Changed,
    Full,
}

#[derive(Default)]
pub(super) struct LocalCapacities {
    seq: u64,
    current: BTreeMap<Arc<str>, Capacity>,
    advertised: BTreeMap<Arc<str>, Capacity>,
    /// Keys to compare with their advertisement.
    dirty: BTreeSet<Arc<str>>,
    /// Keys whose change was too small to be urgent.
    deferred: BTreeSet<Arc<str>>,
}

fn store(figures: &mut BTreeMap<Arc<str>, Capacity>, key: &Arc<str>, capacity: Capacity) {
    match capacity == Capacity::default() {
        true => figures.remove(key),
        false => figures.insert(key.clone(), capacity),
    };
}

fn differs_twofold(a: u32, b: u32) -> bool {
    a != b && a.max(b) / 2 >= a.min(b)
}

impl LocalCapacities {
    pub(super) fn set(&mut self, key: Arc<str>, capacity: Capacity) {
        store(&mut self.current, &key, capacity);
        self.dirty.insert(key);
    }

    /// Notes changes on another router, which may put local addresses into or out of use.
    pub(super) fn review(&mut self, remote: &[AddressDelta]) {
        self.dirty.extend(remote.iter().map(|delta| &delta.key).filter(|key| self.current.contains_key(*key)).cloned());
    }

    pub(super) fn is_dirty(&self) -> bool {
        !self.dirty.is_empty()
    }

    /// Returns what other routers should know of an address.
    fn wanted(&self, key: &str, nodes: &Nodes) -> Capacity {
        let is_in_use = |local: &Capacity| {
            local.window > 0 && self.advertised.len() < UNSOLICITED_MAX
                || nodes.iter().any(|node| {
                    (local.senders > 0 && node.addresses.contains(key))
                        || (local.window > 0 && node.capacities.has_senders(key))
                })
        };
        self.current.get(key).copied().filter(is_in_use).unwrap_or_default()
    }

    /// Passes an advertisement to `send`, unless it would be empty.
    pub(super) fn advertise(&mut self, scope: Scope, nodes: &Nodes, send: impl FnOnce(&Body<'_>)) {
        let mut keys = std::mem::take(&mut self.dirty);
        if scope != Scope::Urgent {
            keys.append(&mut self.deferred);
        }
        let mut entries = Vec::new();
        for key in &keys {
            let (old, new) = (self.advertised.get(key).copied().unwrap_or_default(), self.wanted(key, nodes));
            if old == new {
                continue;
            }
            if scope != Scope::Urgent
                || differs_twofold(old.window, new.window)
                || differs_twofold(old.senders, new.senders)
            {
                store(&mut self.advertised, key, new);
                entries.push((&**key, new));
            } else {
                self.deferred.insert(key.clone());
            }
        }
        let is_full = scope == Scope::Full && !self.advertised.is_empty();
        if is_full {
            entries = self.advertised.iter().map(|(key, capacity)| (&**key, *capacity)).collect();
        }
        if !entries.is_empty() {
            self.seq += 1;
            send(&Body::Capacities { seq: self.seq, is_full, entries });
        }
    }
}

#[derive(Default)]
pub(super) struct RemoteCapacities {
    /// Each figure with the time of its latest advertisement.
    figures: BTreeMap<Arc<str>, (Capacity, Time)>,
    usage: Usage,
}

impl RemoteCapacities {
    fn has_senders(&self, key: &str) -> bool {
        self.figures.get(key).is_some_and(|(capacity, _)| capacity.senders > 0)
    }

    pub(super) fn update(
        &mut self,
        is_full: bool,
        entries: &[(&str, Capacity)],
        keys: &mut RemoteKeys,
        now: Time,
    ) -> Vec<AddressDelta> {
        let mut deltas = Vec::new();
        for &(key, new) in entries {
            let old = self.figures.remove_entry(key).map(|(key, (old, _))| (key, old));
            let Some((key, old)) = old.or_else(|| Some((keys.acquire(key, &mut self.usage)?, Capacity::default())))
            else {
                continue;
            };
            if new == Capacity::default() {
                keys.release(&key, &mut self.usage);
            } else {
                self.figures.insert(key.clone(), (new, now));
            }
            if new != old {
                deltas.push(AddressDelta { key, change: AddressChange::Capacity(new) });
            }
        }
        if is_full {
            deltas.extend(self.withdraw(keys, |at| at < now));
        }
        deltas
    }

    pub(super) fn expire(&mut self, keys: &mut RemoteKeys, now: Time) -> Vec<AddressDelta> {
        self.withdraw(keys, |at| now.since(at) > MAX_AGE)
    }

    pub(super) fn clear(&mut self, keys: &mut RemoteKeys) -> Vec<AddressDelta> {
        self.withdraw(keys, |_| true)
    }

    fn withdraw(&mut self, keys: &mut RemoteKeys, is_stale: impl Fn(Time) -> bool) -> Vec<AddressDelta> {
        let mut deltas = Vec::new();
        self.figures.retain(|key, (_, at)| {
            let is_stale = is_stale(*at);
            if is_stale {
                keys.release(key, &mut self.usage);
                deltas.push(AddressDelta { key: key.clone(), change: AddressChange::Capacity(Capacity::default()) });
            }
            !is_stale
        });
        deltas
    }
}
