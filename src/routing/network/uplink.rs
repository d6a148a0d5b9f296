//! Routing on an edge router. The rest of the network appears as one neighbor, the uplink.
//!
//! A mobile address leads to the uplink while the interior reports consumers for it, or while anonymous senders use it.
//! Addresses of other routers always do. Nothing from the uplink returns there, because an edge has no transit hops.

use super::Advertised;
use crate::ids::{AddressId, LinkId};
use crate::link::{Direction, Mode};
use crate::network::{
    Capacity, DistributionHint, NeighborConnection, Route, RouteTable, RouterIndex, RouterSet, ROUTERS_MAX,
};
use crate::routing::attach::is_events;
use crate::routing::link::End;
use crate::routing::name::{Class, Name, FALLBACK_PHASE};
use crate::routing::router::Router;
use crate::routing::settings::Treatment;
use crate::time::Time;
use std::collections::BTreeMap;
use std::sync::Arc;

const UPLINK: RouterIndex = RouterIndex(1);
const UPLINK_ID: &str = "_edge";

/// The most addresses that a shard keeps for the recent destinations of anonymous senders.
const ANONYMOUS_ADDRESSES_MAX: usize = 65_536;

impl Router {
    /// Returns the active uplink of an edge router.
    pub(crate) fn uplink(&self) -> Option<NeighborConnection> {
        Some(self.network.routes.route(UPLINK).filter(|_| self.network.mode == Mode::Edge)?.connection)
    }

    /// Switches to another uplink, or to none. All local addresses are then reported again.
    pub(crate) fn set_uplink(&mut self, uplink: Option<NeighborConnection>, now: Time) {
        self.take_address_deltas(now);
        self.network.capacities.clear();
        let route = uplink.map(|connection| {
            let is_ringway = self.network.neighbors.get(&connection).is_some_and(|neighbor| neighbor.is_ringway);
            Route {
                id: UPLINK_ID.into(),
                next_hop: UPLINK,
                connection,
                cost: 1,
                valid_origins: RouterSet::default(),
                is_ringway,
                round_trip: None,
            }
        });
        let version = self.network.routes.version + 1;
        let table =
            RouteTable { version, radius: ROUTERS_MAX as u32, routes: vec![None, route], indexes: BTreeMap::new() };
        self.set_routes(Arc::new(table), now);
        for id in self.addresses.iter().map(|(id, _)| id).collect::<Vec<_>>() {
            if let Some(address) = self.addresses.get_mut(id) {
                address.advertised = Advertised::default();
            }
            self.advertise(id);
            self.review_uplink(id);
        }
    }

    /// Applies the interior's report on an address: this edge's window, or 0 if there are no consumers upstream.
    pub(crate) fn track_upstream(&mut self, key: &Arc<str>, window: u32, now: Time) {
        self.begin(now);
        self.network.capacities.remove(key);
        let Some(name) = Name::from_key(key) else { return };
        let id = if self.admits_subscriber(name) { self.subscriber_address(name) } else { self.table.find(name) };
        let Some(id) = id else { return };
        if let Some(address) = self.addresses.get_mut(id).filter(|_| window > 0) {
            address.remote.get_or_insert_default();
            self.network.capacities.insert(key.clone(), BTreeMap::from([(UPLINK, Capacity { window, senders: 0 })]));
        }
        self.review_uplink(id);
        self.review_subscription(id);
    }

    /// Whether this is an edge router whose interior reports consumers for the address.
    pub(in crate::routing) fn has_upstream_consumers(&self, key: &str) -> bool {
        self.network.mode == Mode::Edge && self.network.capacities.contains_key(key)
    }

    /// Returns the capability with which a link on the uplink selects the phase of `name` at the interior.
    pub(crate) fn proxy_capability(&self, name: Name<'_>, direction: Direction) -> Option<String> {
        match (name.phase, direction) {
            _ if super::is_subscriber_address(name) => None,
            (FALLBACK_PHASE, _) => Some("qd.fallback".to_owned()),
            (0, Direction::Incoming) if self.settings.rules.phases(name.rest).egress > 0 => {
                Some("qd.waypoint.1".to_owned())
            }
            // No capability selects these; the interior's address rule does.
            (0, _) | (9, Direction::Incoming) => None,
            (phase, Direction::Incoming) => Some(format!("qd.waypoint.{}", phase + 1)),
            (phase, Direction::Outgoing) => Some(format!("qd.waypoint.{phase}")),
        }
    }

    /// Returns the address that stands for `name` here. An edge does not tell other routers apart.
    #[inline]
    pub(in crate::routing) fn localize<'a>(&self, name: Name<'a>) -> Name<'a> {
        match (self.network.mode, name.class) {
            (Mode::Edge, Class::Router | Class::EdgeRouter) => Name::new(Class::Router, UPLINK_ID),
            _ => name,
        }
    }

    /// Opens the way upstream for a local anonymous sender's message. Each destination gets an address, and so a
    /// window of its own: a slow one must not hold up the uplink.
    pub(in crate::routing) fn prepare_uplink(&mut self, name: Name<'_>) {
        if name.class != Class::Mobile || self.uplink().is_none() {
            return;
        }
        let Some(id) = self.table.find(name).or_else(|| self.make_upstream_address(name)) else { return };
        let is_served = self.own_consumers(id) > 0;
        let Some(address) = self.addresses.get_mut(id).filter(|_| !is_served) else { return };
        if address.remote.get_or_insert_default().anonymous_at.replace(self.now).is_none() {
            self.anonymous_sender_appeared(id);
            self.reconcile_hops(id);
        }
    }

    /// Opens the way upstream for a new multicast sender with local subscribers. They give it credit before the
    /// interior's first report, and upstream subscribers would miss what it sends until then.
    pub(super) fn prepare_multicast(&mut self, sender: LinkId) -> Option<()> {
        let link = self.links.get(sender).filter(|link| matches!(link.end, End::Sender(_)))?;
        let address = self.addresses.get(link.address?)?;
        if address.treatment == Treatment::Multicast && address.senders.len() == 1 && address.local_consumers() > 0 {
            self.prepare_uplink(Name::from_key(&address.name().key())?);
        }
        Some(())
    }

    fn make_upstream_address(&mut self, name: Name<'_>) -> Option<AddressId> {
        let has_room = self.network.advertiser.anonymous_len() < ANONYMOUS_ADDRESSES_MAX;
        // Without a local rule, the interior decides whether the address is available.
        let hint = (self.settings.default_treatment == Treatment::Unavailable).then_some(DistributionHint::Balanced);
        (has_room && self.temporary_names.owns(name.rest) && !is_events(name))
            .then(|| self.make_remote_address(name, hint))?
    }

    /// Decides whether a mobile address leads to the uplink.
    pub(super) fn choose_uplink(&mut self, id: AddressId) {
        let has_uplink = self.uplink().is_some();
        let Some(address) = self.addresses.get_mut(id).filter(|address| address.class == Class::Mobile) else { return };
        let is_tracked = self.network.capacities.contains_key(address.name().key().as_str());
        let hops = address.hops().iter().filter(|hop| self.links.contains(hop.link)).count();
        // A fallback must not get credit to replay its messages until a consumer is known.
        let stays_local = address.treatment != Treatment::Multicast && address.consumers.len() > hops
            || address.broker.has_fallback_senders();
        let Some(remote) = &mut address.remote else { return };
        remote.routers = RouterSet::default();
        if has_uplink && (is_tracked || remote.anonymous_at.is_some() && !stays_local) {
            remote.routers.insert(UPLINK);
        }
    }

    pub(super) fn review_uplink(&mut self, id: AddressId) {
        self.reconcile_hops(id);
        if self.addresses.get(id).is_some_and(|address| address.is_unused()) {
            self.remove_address(id);
        }
    }
}
