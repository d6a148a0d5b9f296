//! The table of addresses: from a name to the address, hashed with a seed that peers don't know.

use crate::ids::AddressId;
use crate::routing::name::{Class, Name, FALLBACK_PHASE};
use smallvec::SmallVec;
use std::collections::HashMap;
use std::hash::{BuildHasher, DefaultHasher, Hasher};

/// Makes hashers that begin with the seed, so that a peer can't choose names that collide.
#[derive(Clone)]
struct Seeded(DefaultHasher);

impl Seeded {
    fn new(seed: u64) -> Seeded {
        let mut hasher = DefaultHasher::new();
        hasher.write_u64(seed);
        Seeded(hasher)
    }
}

impl BuildHasher for Seeded {
    type Hasher = Seeded;
    fn build_hasher(&self) -> Seeded {
        self.clone()
    }
}

impl Hasher for Seeded {
    fn write(&mut self, bytes: &[u8]) {
        self.0.write(bytes);
    }

    /// Skips the length prefix, which a key of a single slice does not need.
    fn write_usize(&mut self, _: usize) {}

    fn finish(&self) -> u64 {
        self.0.finish()
    }
}

/// Short names are stored in the map itself, which saves a cache miss per lookup.
type Names = HashMap<SmallVec<[u8; 32]>, AddressId, Seeded>;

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
        AddressTable { maps: std::array::from_fn(|_| HashMap::with_hasher(Seeded::new(seed))) }
    }

    pub fn find(&self, name: Name<'_>) -> Option<AddressId> {
        self.maps[map_index(name)].get(name.rest.as_bytes()).copied()
    }

    pub fn insert(&mut self, name: Name<'_>, id: AddressId) {
        self.maps[map_index(name)].insert(name.rest.as_bytes().into(), id);
    }

    pub fn remove(&mut self, name: Name<'_>) {
        self.maps[map_index(name)].remove(name.rest.as_bytes());
    }

    pub fn len(&self) -> usize {
        self.maps.iter().map(Names::len).sum()
    }
}
