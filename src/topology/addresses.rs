//! Address synchronization: this router's numbered list of addresses, and its copy of each other router's.

use super::keys::{RemoteKeys, Usage};
use super::message::{Body, Entry};
use super::timer::Retry;
use crate::network::{AddressChange, AddressDelta, DistributionHint};
use crate::time::Time;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

#[derive(Default)]
pub(super) struct LocalAddresses {
    seq: u64,
    /// The list as of `seq`.
    announced: BTreeMap<Arc<str>, Option<DistributionHint>>,
    added: BTreeMap<Arc<str>, Option<DistributionHint>>,
    removed: BTreeSet<Arc<str>>,
}

impl LocalAddresses {
    pub(super) fn seq(&self) -> u64 {
        self.seq
    }

    pub(super) fn add(&mut self, key: Arc<str>, hint: Option<DistributionHint>) {
        self.removed.remove(&key);
        match self.announced.get_mut(&key) {
            Some(announced) => *announced = hint,
            None => drop(self.added.insert(key, hint)),
        }
    }

    pub(super) fn remove(&mut self, key: Arc<str>) {
        self.added.remove(&key);
        if self.announced.contains_key(&key) {
            self.removed.insert(key);
        }
    }

    /// Passes the changes since the last call to `send`, under the next sequence number. Does nothing without changes.
    pub(super) fn announce(&mut self, send: impl FnOnce(&Body<'_>)) {
        let (added, removed) = (std::mem::take(&mut self.added), std::mem::take(&mut self.removed));
        if added.is_empty() && removed.is_empty() {
            return;
        }
        self.seq += 1;
        send(&Body::AddressChanges {
            mobile_seq: self.seq,
            add: entries(&added),
            del: removed.iter().map(|key| &**key).collect(),
        });
        self.announced.extend(added);
        for key in removed {
            self.announced.remove(&key);
        }
    }

    pub(super) fn list(&self) -> Body<'_> {
        Body::AddressList { mobile_seq: self.seq, exist: entries(&self.announced) }
    }
}

fn entries(addresses: &BTreeMap<Arc<str>, Option<DistributionHint>>) -> Vec<Entry<'_>> {
    addresses.iter().map(|(key, hint)| (&**key, *hint)).collect()
}

#[derive(Default)]
pub(super) struct RemoteAddresses {
    seq: u64,
    /// The highest sequence number that the router is known to have reached.
    advertised_seq: u64,
    keys: BTreeSet<Arc<str>>,
    usage: Usage,
    is_truncated: bool,
    pub request: Retry,
}

impl RemoteAddresses {
    pub(super) fn seq(&self) -> u64 {
        self.seq
    }

    pub(super) fn contains(&self, key: &str) -> bool {
        self.keys.contains(key)
    }

    /// Whether addresses were ignored because there were too many.
    pub(super) fn is_truncated(&self) -> bool {
        self.is_truncated
    }

    /// Records that the router has reached `seq`. If this copy is still behind at `deadline`, the list is requested.
    pub(super) fn expect(&mut self, seq: u64, deadline: Time) {
        self.advertised_seq = self.advertised_seq.max(seq);
        match self.seq < self.advertised_seq {
            true => self.request.start(deadline),
            false => self.request.stop(),
        }
    }

    /// Applies a differential update if it is the next in sequence.
    pub(super) fn change(
        &mut self,
        seq: u64,
        add: &[Entry<'_>],
        del: &[&str],
        keys: &mut RemoteKeys,
        now: Time,
    ) -> Vec<AddressDelta> {
        let deltas = if seq == self.seq + 1 { self.apply(seq, add, del, keys) } else { Vec::new() };
        self.expect(seq, now);
        deltas
    }

    /// Replaces the list, unless a later one has already arrived.
    pub(super) fn replace(
        &mut self,
        seq: u64,
        exist: &[Entry<'_>],
        keys: &mut RemoteKeys,
        now: Time,
    ) -> Vec<AddressDelta> {
        if seq < self.seq || seq == self.seq && !self.is_truncated {
            return Vec::new();
        }
        self.is_truncated = false;
        let mut stale = self.keys.clone();
        for (key, _) in exist {
            stale.remove(*key);
        }
        let deltas = self.apply(seq, exist, &stale.iter().map(|key| &**key).collect::<Vec<_>>(), keys);
        self.expect(seq, now);
        deltas
    }

    fn apply(&mut self, seq: u64, add: &[Entry<'_>], del: &[&str], keys: &mut RemoteKeys) -> Vec<AddressDelta> {
        self.seq = seq;
        let mut deltas = Vec::new();
        for key in del.iter().filter_map(|key| self.keys.take(*key)) {
            keys.release(&key, &mut self.usage);
            deltas.push(AddressDelta { key, change: AddressChange::Removed });
        }
        for &(key, hint) in add {
            if self.keys.contains(key) {
                continue;
            }
            let Some(key) = keys.acquire(key, &mut self.usage) else {
                self.is_truncated = true;
                continue;
            };
            self.keys.insert(key.clone());
            deltas.push(AddressDelta { key, change: AddressChange::Added(hint) });
        }
        deltas
    }

    pub(super) fn clear(&mut self, keys: &mut RemoteKeys) -> Vec<AddressDelta> {
        self.keys.iter().for_each(|key| keys.release(key, &mut self.usage));
        std::mem::take(self).keys.into_iter().map(|key| AddressDelta { key, change: AddressChange::Removed }).collect()
    }
}
