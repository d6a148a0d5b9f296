//! Chooses between an address's local consumers and its hops.
//!
//! Balanced takes the lowest of `unsettled` for a local consumer and `outstanding + cost` for a hop. Local wins ties.
//! Closest has hops only to the nearest routers, and only without a local consumer; they take turns.

use super::hops::{Destination, Hop, Traffic};
use super::Path;
use crate::arena::Arena;
use crate::ids::{AddressId, LinkId};
use crate::network::{RouterIndex, RouterSet};
use crate::routing::address::Address;
use crate::routing::delivery::{By, Slot, Stage, NONE};
use crate::routing::link::Link;
use crate::routing::router::Router;
use crate::routing::settings::Treatment;

type Links = Arena<LinkId, Link>;

#[inline]
fn unsettled(links: &Links, link: LinkId) -> u32 {
    links.get(link).and_then(Link::consumer).map_or(0, |consumer| consumer.unsettled.len)
}

impl Hop {
    /// Returns the cost to the nearest destination that a message with this path may go to.
    #[inline]
    fn cost(&self, path: Option<Path>) -> Option<u32> {
        self.destinations_for(path).map(|to| to.cost).min()
    }

    #[inline]
    fn destinations_for(&self, path: Option<Path>) -> impl Iterator<Item = &Destination> {
        let is_open =
            self.traffic == Traffic::of(path) && path.is_none_or(|path| !path.visited.contains(self.neighbor));
        self.destinations.iter().filter(move |to| {
            is_open
                && path.is_none_or(|path| match path.targets {
                    RouterSet::ALL => to.valid_origins.contains(path.origin),
                    targets => targets.contains(to.router),
                })
        })
    }
}

impl Address {
    /// Whether a message with this path has somewhere to go, now or after waiting.
    #[inline]
    pub(crate) fn can_deliver(&self, path: Option<Path>) -> bool {
        self.has_candidate(self.with_detours(path))
    }

    #[inline]
    fn has_candidate(&self, path: Option<Path>) -> bool {
        self.local_consumers() > 0 || self.hops().iter().any(|hop| hop.cost(path).is_some())
    }

    /// Disregards the origin of a message that would otherwise have nowhere to go: the previous router may already
    /// have newer routes. The trace still prevents loops.
    #[inline]
    fn with_detours(&self, path: Option<Path>) -> Option<Path> {
        path.map(|known| if self.has_candidate(path) { known } else { Path { origin: RouterIndex::LOCAL, ..known } })
    }

    /// Returns `None` if a consumer or hop gets no copy of a multicast message with this path. Otherwise returns the
    /// targets to name in the copy.
    #[inline]
    pub(crate) fn copy_targets(&self, link: LinkId, is_hop: bool, path: Option<Path>) -> Option<RouterSet> {
        if !is_hop {
            return path.is_none_or(|path| path.targets.contains(RouterIndex::LOCAL)).then(RouterSet::default);
        }
        let hop = self.hops().iter().find(|hop| hop.link == link)?;
        let targets: RouterSet = hop.destinations_for(path).map(|to| to.router).collect();
        (!targets.is_empty()).then_some(if hop.connection.is_some_and(|neighbor| neighbor.is_ringway) {
            targets
        } else {
            RouterSet::default()
        })
    }

    /// Returns how many deliveries a hop takes now. Beyond its window they are better left to a local consumer.
    #[inline]
    fn hop_room(&self, hop: &Hop, links: &Links) -> u32 {
        match links.get(hop.link).and_then(Link::consumer).filter(|consumer| consumer.ready) {
            Some(consumer) if self.local_consumers() > 0 => hop.window.size().saturating_sub(consumer.unsettled.len),
            Some(consumer) => consumer.room(),
            None => 0,
        }
    }

    /// Returns the consumer or hop for the next anycast delivery, and how many of `count` may go there in a row.
    #[inline]
    pub(crate) fn choose(&self, links: &Links, path: Option<Path>, count: u32) -> Option<(LinkId, u32)> {
        let local = self.candidates.best_run(count);
        if self.has_hops() {
            self.choose_with_hops(links, self.with_detours(path), local)
        } else {
            local
        }
    }

    #[inline(never)]
    fn choose_with_hops(
        &self,
        links: &Links,
        path: Option<Path>,
        local: Option<(LinkId, u32)>,
    ) -> Option<(LinkId, u32)> {
        // Ordered by load, then local before remote, then least recently used.
        let mut best = local.map(|(link, turns)| (u64::from(unsettled(links, link)), None, link, turns));
        let mut second_load = u64::MAX;
        for hop in self.hops() {
            let (Some(cost), room @ 1..) = (hop.cost(path), self.hop_room(hop, links)) else { continue };
            let same_neighbor = self.hops().iter().filter(|other| other.neighbor == hop.neighbor);
            let load = match self.treatment {
                Treatment::Balanced => {
                    u64::from(cost) + same_neighbor.map(|hop| u64::from(unsettled(links, hop.link))).sum::<u64>()
                }
                _ => 0,
            };
            let candidate = (load, Some(hop.last_used), hop.link, room);
            second_load = best.map_or(second_load, |best| second_load.min(best.0.max(load)));
            best = Some(best.map_or(candidate, |best| best.min(candidate)));
        }
        best.map(|(load, _, link, turns)| (link, (second_load - load).max(1).min(turns.into()) as u32))
    }

    /// Records that deliveries were assigned to a hop.
    #[inline]
    pub fn hop_took(&mut self, link: LinkId, count: u32) {
        self.transit.sent += u64::from(count);
        if let Some(hop) = self.remote.iter_mut().flat_map(|remote| &mut remote.hops).find(|hop| hop.link == link) {
            hop.last_used = self.transit.sent;
        }
    }
}

impl Router {
    #[inline]
    pub(in crate::routing) fn path_of(&self, slot: Slot) -> Option<Path> {
        self.network.path(slot, self.links.get(self.deliveries[slot].in_link)?)
    }

    /// Returns the next waiting delivery that can go, with its consumer or hop. The caller must assign it.
    ///
    /// A delivery that only a local consumer may take does not hold up those behind it. Each hop remembers how far
    /// it has searched, so a delivery is skipped once per hop.
    pub(in crate::routing) fn next_assignment(&mut self, id: AddressId) -> Option<(Slot, LinkId)> {
        let address = self.addresses.get(id)?;
        let head = address.waiting.head;
        if let Some((link, _)) = address.choose(&self.links, self.path_of(head), 1) {
            return Some((head, link));
        }
        let slot = (0..address.hops().len()).find_map(|index| self.first_waiting_for(id, index))?;
        let (link, _) = self.addresses.get(id)?.choose(&self.links, self.path_of(slot), 1)?;
        let (taken, previous) = (self.deliveries.id(slot), self.deliveries.previous_waiting(slot));
        for hop in self.remote_mut(id)?.hops.iter_mut().filter(|hop| hop.skipped == Some(taken)) {
            hop.skipped = previous;
        }
        Some((slot, link))
    }

    fn first_waiting_for(&mut self, id: AddressId, index: usize) -> Option<Slot> {
        let address = self.addresses.get(id)?;
        let hop = address.hops().get(index).filter(|hop| address.hop_room(hop, &self.links) > 0)?;
        let waits_here =
            |slot: &Slot| self.deliveries[*slot].stage == Stage::Waiting && self.deliveries[*slot].address == id;
        let mut skipped = hop.skipped.and_then(|delivery| self.deliveries.slot(delivery)).filter(waits_here);
        let mut slot = skipped.map_or(address.waiting.head, |slot| self.deliveries.next(By::Consumer, slot));
        while slot != NONE && hop.cost(address.with_detours(self.path_of(slot))).is_none() {
            (skipped, slot) = (Some(slot), self.deliveries.next(By::Consumer, slot));
        }
        self.remote_mut(id)?.hops[index].skipped = skipped.map(|slot| self.deliveries.id(slot));
        (slot != NONE).then_some(slot)
    }
}
