//! The table of addresses: from a name to the address, hashed with a seed that peers don't know.

use crate::ids::AddressId;
use crate::routing::name::{Class, Name, FALLBACK_PHASE};
use std::collections::HashMap;
use std::hash::{BuildHasher, DefaultHasher, Hasher};

/// Makes hashers that begin with the seed, so that a peer can't choose names that collide.
#[derive(Clone)]
struct Seeded(u64);

impl BuildHasher for Seeded {
    type Hasher = DefaultHasher;
    fn build_hasher(&self) -> DefaultHasher {
        let mut hasher = DefaultHasher::new();
        hasher.write_u64(self.0);
        hasher
    }
}

type Names = HashMap<Box<str>, AddressId, Seeded>;

/// One map per phase of the mobile class and one per other class.
const MAPS: usize = 16;

/// Addresses by their names.
pub struct AddressTable {
    maps: [Names; MAPS],
}

#[inline]
fn map_index(name: Name<'_>) -> usize {
    match name.class {
        Class::Mobile if name.phase == FALLBACK_PHASE => 10,
        Class::Mobile => usize::from(name.phase.min(9)),
        Class::Local => 11,
        Class::Router => 12,
        Class::EdgeRouter => 13,
        Class::Topological => 14,
        Class::Area => 15,
    }
}

impl AddressTable {
    pub fn new(seed: u64) -> AddressTable {
        AddressTable { maps: std::array::from_fn(|_| HashMap::with_hasher(Seeded(seed))) }
    }

    pub fn find(&self, name: Name<'_>) -> Option<AddressId> {
        self.maps[map_index(name)].get(name.rest).copied()
    }

    pub fn insert(&mut self, name: Name<'_>, id: AddressId) {
        self.maps[map_index(name)].insert(name.rest.into(), id);
    }

    pub fn remove(&mut self, name: Name<'_>) {
        self.maps[map_index(name)].remove(name.rest);
    }

    pub fn len(&self) -> usize {
        self.maps.iter().map(Names::len).sum()
    }
}
