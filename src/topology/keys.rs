//! The address keys that other routers announce, and their cost against `memoryLimit`.
//!
//! A key is stored once, however many routers announce it. Its charge includes the state that the shards keep for it.

use crate::memory::{Charge, Memory};
use crate::network::{REMOTE_ADDRESS_BYTES, ROUTERS_MAX};
use std::collections::BTreeMap;
use std::sync::Arc;

/// One router's entry for a key.
const REFERENCE_BYTES: usize = 64;
/// One token of a link route's pattern, in one shard's table.
const PATTERN_TOKEN_BYTES: usize = 512;
/// The most copies of a key's text in one shard and this module.
const TEXT_COPIES: usize = 4;

/// What the keys of one list would cost if no other list shared them.
#[derive(Default)]
pub(super) struct Usage(usize);

pub(super) struct RemoteKeys {
    references: BTreeMap<Arc<str>, u32>,
    charge: Charge,
    budget: usize,
    shards: usize,
}

impl RemoteKeys {
    pub(super) fn new(memory: Arc<Memory>) -> RemoteKeys {
        let (budget, shards) = (memory.limit() / 5, memory.shards());
        RemoteKeys { references: BTreeMap::new(), charge: Charge::new(memory), budget, shards }
    }

    fn cost(&self, key: &str) -> usize {
        let entry = REMOTE_ADDRESS_BYTES + TEXT_COPIES * key.len();
        match key.as_bytes().first() {
            // Every shard has all link routes.
            Some(b'C'..=b'F') => self.shards * (entry + PATTERN_TOKEN_BYTES * key.split(['.', '/']).count()),
            _ => entry,
        }
    }

    /// Adds a key to the list that has this `usage`. Returns `None` if there is no memory for it.
    pub(super) fn acquire(&mut self, key: &str, usage: &mut Usage) -> Option<Arc<str>> {
        let (known, cost) = (self.references.get_key_value(key).map(|(key, _)| key.clone()), self.cost(key));
        let bytes = REFERENCE_BYTES + if known.is_some() { 0 } else { cost };
        // The last quarter is kept for short lists, so that one router cannot crowd out the others.
        let limit = if usage.0 + cost <= self.budget / ROUTERS_MAX { self.budget } else { self.budget / 4 * 3 };
        if self.charge.bytes() + bytes > limit {
            return None;
        }
        self.charge.add(bytes);
        usage.0 += cost;
        let key = known.unwrap_or_else(|| key.into());
        *self.references.entry(key.clone()).or_default() += 1;
        Some(key)
    }

    pub(super) fn release(&mut self, key: &str, usage: &mut Usage) {
        let cost = self.cost(key);
        let Some(references) = self.references.get_mut(key) else { return };
        *references -= 1;
        if *references == 0 {
            self.references.remove(key);
            self.charge.remove(cost);
        }
        self.charge.remove(REFERENCE_BYTES);
        usage.0 -= cost;
    }

    /// Whether enough memory is free to fetch a truncated list again.
    pub(super) fn has_room(&self) -> bool {
        self.charge.bytes() < self.budget / 3 * 2
    }
}
