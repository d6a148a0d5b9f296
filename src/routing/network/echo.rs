//! Keeps a message from returning over the edge connection that it came from.

use crate::ids::{AddressId, ConnectionId, LinkId};
use crate::routing::address::Address;
use crate::routing::delivery::{By, Slot, Stage, NONE};
use crate::routing::link::{Consumer, Link};
use crate::routing::router::Router;

impl Consumer {
    /// Whether this consumer must not get messages that arrived on `source`.
    #[inline]
    pub fn would_echo(&self, source: ConnectionId) -> bool {
        self.edge.as_ref().is_some_and(|edge| edge.port.connection == source)
    }
}

impl Address {
    /// Whether all of the address's destinations are on the edge connection `source`.
    #[inline]
    pub fn leads_only_to(&self, source: ConnectionId) -> bool {
        self.edge_links.as_ref().and_then(|links| links.consumers.get(&source)).is_some_and(|own| {
            own.len() == self.local_consumers() && self.hops().iter().all(|hop| hop.destinations.is_empty())
        })
    }
}

impl Router {
    /// Returns the connection that a delivery arrived on.
    #[inline]
    pub(in crate::routing) fn source_of(&self, slot: Slot) -> ConnectionId {
        self.links.get(self.deliveries[slot].in_link).map_or(ConnectionId::ROUTER, |link| link.port.connection)
    }

    /// Returns the given assignment unless it is an echo. Then returns another consumer for the delivery, or else
    /// another delivery for the consumer.
    pub(in crate::routing) fn avoid_echo(&mut self, id: AddressId, slot: Slot, link: LinkId) -> Option<(Slot, LinkId)> {
        let source = self.source_of(slot);
        if !self.is_echo(slot, link) {
            return Some((slot, link));
        }
        let address = self.addresses.get_mut(id)?;
        let own = address.edge_links.as_ref()?.consumers.get(&source)?.clone();
        let ready = || own.iter().filter_map(|link| self.links.get(*link)?.consumer()).filter(|own| own.ready);
        ready().for_each(|own| address.candidates.set_room(own.candidate, false));
        let other = address.choose(&self.links, None, 1);
        ready().for_each(|own| address.candidates.set_room(own.candidate, true));
        match other {
            Some((other, _)) => Some((slot, other)),
            None => Some((self.first_waiting_not_from(id, source)?, link)),
        }
    }

    fn first_waiting_not_from(&mut self, id: AddressId, source: ConnectionId) -> Option<Slot> {
        let address = self.addresses.get(id)?;
        let known = address.edge_links.as_ref()?.skipped.filter(|(connection, _)| *connection == source);
        let waits_here =
            |slot: &Slot| self.deliveries[*slot].stage == Stage::Waiting && self.deliveries[*slot].address == id;
        let mut skipped = known
            .and_then(|(_, delivery)| self.deliveries.slot(delivery))
            .filter(waits_here)
            .unwrap_or(address.waiting.head);
        let mut slot = skipped;
        while slot != NONE && self.source_of(slot) == source {
            (skipped, slot) = (slot, self.deliveries.next(By::Consumer, slot));
        }
        self.addresses.get_mut(id)?.edge_links.as_mut()?.skipped = Some((source, self.deliveries.id(skipped)));
        (slot != NONE).then_some(slot)
    }

    /// Call it when an address's destinations have changed. Releases the deliveries that could only return, and has
    /// the edges' windows recomputed.
    pub(super) fn review_edge_links(&mut self, id: AddressId) -> Option<()> {
        self.addresses.get(id)?.edge_links.as_ref()?;
        self.advertise(id);
        let address = self.addresses.get(id)?;
        let source =
            *address.edge_links.as_ref()?.consumers.keys().next().filter(|source| address.leads_only_to(**source))?;
        let stranded: Vec<Slot> = self
            .deliveries
            .list(By::Consumer, &address.waiting)
            .filter(|slot| self.source_of(*slot) == source)
            .collect();
        stranded.into_iter().for_each(|slot| self.give_back(slot));
        Some(())
    }

    /// Whether a waiting delivery could go to this link only by returning.
    pub(in crate::routing) fn is_echo(&self, slot: Slot, link: LinkId) -> bool {
        self.links.get(link).and_then(Link::consumer).is_some_and(|consumer| consumer.would_echo(self.source_of(slot)))
    }
}
