//! Forwarding to other routers: which neighbor gets a delivery, and how many it may have.
//!
//! A *hop* is a consumer link that stands for one neighbor on one address, so credit, multicast, settlement and loss
//! treat it like any other consumer. Dispatch multiplexes all hops to a neighbor onto that neighbor's data links.
//!
//! Invariants:
//! - An anycast delivery is bound to a hop only when it is sent. A route change therefore reroutes all that wait.
//! - A delivery never goes to a router that it has passed through.
//! - Every waiting delivery has a local consumer or a hop that accepts its path.

mod advertise;
mod echo;
mod edge_routers;
mod hops;
mod select;
mod subscriptions;
mod uplink;
mod window;

pub(super) use advertise::Advertised;
pub(crate) use edge_routers::Tracking;
pub(super) use edge_routers::{EdgeConsumer, EdgeLinks};
pub(super) use hops::Remote;
pub(crate) use subscriptions::{is_subscriber_address, Subscription};

use crate::ids::{AddressId, ConnectionId, DeliveryId, LinkId, Port, SessionNumber};
use crate::link::Mode;
use crate::network::{
    AddressChange, Capacity, DistributionHint, NeighborConnection, RouteTable, RouterIndex, RouterSet,
};
use crate::routing::attach::{is_events, make};
use crate::routing::counters::Counters;
use crate::routing::credit::ConsumerSlot;
use crate::routing::delivery::{Kind, Slot, SETTLED};
use crate::routing::link::{Consumer, End, Link};
use crate::routing::name::{self, Class, Name};
use crate::routing::router::Router;
use crate::routing::settings::{AddressAttributes, FlowControl, Treatment};
use crate::routing::treatment::Candidate;
use crate::time::Time;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Where a message from another interior router has been.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Path {
    /// The ingress router, or [`RouterIndex::LOCAL`] if it is unknown here.
    pub origin: RouterIndex,
    pub visited: RouterSet,
    /// The routers that this copy of a multicast message is for, or all if the previous router did not say. Each router
    /// divides the set among its hops, so none gets two copies even while route tables disagree.
    pub targets: RouterSet,
}

/// What a message's router annotations tell routing, apart from the destination.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Envelope {
    /// `None` if the message enters the network at this router.
    pub path: Option<Path>,
    pub phase: Option<u8>,
    /// The client sent the message pre-settled. It travels unsettled only so that the ingress window counts it.
    pub is_presettled: bool,
    /// The previous router streams the message, so this one does not buffer its start.
    pub is_stream: bool,
    /// The message comes from an interior or edge router, so it may be a threshold event.
    pub is_from_router: bool,
}

/// What the next router must be told about a message.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Label<'a> {
    /// Replaces the destination in the message.
    pub to: Option<&'a str>,
    pub phase: u8,
    /// Replaces the priority in the message's header when a data link is chosen.
    pub priority: Option<u8>,
    /// See [`Path::targets`]. Empty if they are not sent.
    pub targets: RouterSet,
    /// See [`Envelope::is_presettled`].
    pub is_presettled: bool,
}

/// A neighbor whose connection is open, on any shard.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct NeighborInfo {
    /// The connection in the ports of its hops.
    pub proxy: ConnectionId,
    pub link_capacity: u32,
    pub is_ringway: bool,
}

/// Deliveries exchanged with other interior routers. [`Counters`] includes them.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct TransitCounters {
    pub received: u64,
    pub sent: u64,
}

impl TransitCounters {
    /// Leaves only the deliveries from and to clients in `counters`.
    pub(crate) fn subtract_from(self, counters: &mut Counters) {
        counters.deliveries = counters.deliveries.saturating_sub(self.received);
        counters.egress = counters.egress.saturating_sub(self.sent);
    }
}

/// One shard's view of the network.
#[derive(Default)]
pub(super) struct Network {
    mode: Mode,
    routes: Arc<RouteTable>,
    neighbors: BTreeMap<NeighborConnection, NeighborInfo>,
    /// The connection of hops whose neighbor is down. They have no room, and hold deliveries until the next table.
    disconnected: Option<ConnectionId>,
    /// Other routers' advertisements, by address key.
    capacities: BTreeMap<Arc<str>, BTreeMap<RouterIndex, Capacity>>,
    /// The addresses that carry traffic to other routers. Only these are visited when routes change.
    active: BTreeSet<AddressId>,
    hops: usize,
    /// By slot. Valid for deliveries that arrived on an inter-router link.
    paths: Vec<Option<Path>>,
    /// By slot. Valid for multicast copies on hops.
    targets: Vec<RouterSet>,
    advertiser: advertise::Advertiser,
    edge_routers: edge_routers::EdgeRouters,
    subscriptions: subscriptions::Subscriptions,
    pub transit: TransitCounters,
}

impl Network {
    pub fn hops_len(&self) -> usize {
        self.hops
    }

    #[inline]
    pub fn set_path(&mut self, slot: Slot, path: Path) {
        if self.paths.len() <= slot as usize {
            self.paths.resize(slot as usize + 1, None);
        }
        self.paths[slot as usize] = Some(path);
    }

    #[inline]
    pub fn targets(&self, copy: Slot) -> RouterSet {
        self.targets.get(copy as usize).copied().unwrap_or_default()
    }

    pub fn set_targets(&mut self, copy: Slot, targets: RouterSet) {
        self.targets.resize(self.targets.len().max(copy as usize + 1), RouterSet::default());
        self.targets[copy as usize] = targets;
    }

    /// Returns the path of a delivery that arrived on `link`.
    #[inline]
    pub fn path(&self, slot: Slot, link: &Link) -> Option<Path> {
        link.sender()?.envelope().path?;
        self.stored_path(slot)
    }

    #[inline]
    pub fn stored_path(&self, slot: Slot) -> Option<Path> {
        *self.paths.get(slot as usize)?
    }
}

/// Returns the attributes of an address that no rule applies to. Senders to a router share no consumer, so they
/// share no credit either.
pub(super) fn fixed_attributes(class: Class) -> AddressAttributes {
    let flow_control = matches!(class, Class::Router | Class::EdgeRouter).then_some(FlowControl::Capacity);
    AddressAttributes { treatment: Some(Treatment::Closest), flow_control, ..AddressAttributes::default() }
}

impl Router {
    #[inline]
    pub(crate) fn mode(&self) -> Mode {
        self.network.mode
    }

    /// Call it before the first link attaches. `disconnected` is a connection id that nothing else uses.
    pub(crate) fn join_network(&mut self, mode: Mode, disconnected: ConnectionId) {
        self.connections.open(disconnected, 1);
        (self.network.mode, self.network.disconnected) = (mode, Some(disconnected));
    }

    pub(crate) fn routes(&self) -> &Arc<RouteTable> {
        &self.network.routes
    }

    pub(crate) fn transit(&self) -> TransitCounters {
        self.network.transit
    }

    pub(crate) fn address_transit(&self, id: AddressId) -> u64 {
        self.addresses.get(id).map_or(0, |address| address.transit.sent)
    }

    /// Installs a route table. Every reachable router has an address, which carries replies and management.
    pub(crate) fn set_routes(&mut self, routes: Arc<RouteTable>, now: Time) {
        self.begin(now);
        let previous = std::mem::replace(&mut self.network.routes, routes.clone());
        for (index, route) in routes.iter() {
            self.add_destination(Name::new(Class::Router, &route.id), index, None);
        }
        for (index, route) in previous.iter() {
            if routes.route(index).is_none_or(|current| current.id != route.id) {
                self.remove_destination(Name::new(Class::Router, &route.id), index);
            }
        }
        self.reconcile_all();
    }

    pub(crate) fn neighbor_up(&mut self, connection: NeighborConnection, neighbor: NeighborInfo, now: Time) {
        self.begin(now);
        self.connection_opened(neighbor.proxy, neighbor.link_capacity);
        self.network.neighbors.insert(connection, neighbor);
        self.reconcile_all();
    }

    /// Gives every delivery that was sent to the neighbor its outcome. Returns the neighbor's proxy.
    pub(crate) fn neighbor_down(&mut self, connection: NeighborConnection, now: Time) -> Option<ConnectionId> {
        let proxy = self.network.neighbors.remove(&connection)?.proxy;
        self.connection_closed(proxy, now);
        Some(proxy)
    }

    pub(crate) fn neighbor_proxy(&self, connection: NeighborConnection) -> Option<ConnectionId> {
        self.network.neighbors.get(&connection).map(|neighbor| neighbor.proxy)
    }

    fn reconcile_all(&mut self) {
        for id in self.network.active.clone() {
            self.reconcile_hops(id);
        }
    }

    /// Applies another router's change to an address. Keys of other shards and of link routes are ignored.
    pub(crate) fn remote_address_changed(
        &mut self,
        router: RouterIndex,
        key: &Arc<str>,
        change: AddressChange,
        now: Time,
    ) -> Option<()> {
        self.begin(now);
        let name = Name::from_key(key).filter(|name| self.temporary_names.owns(name.rest))?;
        match change {
            AddressChange::Added(hint) => self.add_destination(name, router, hint),
            AddressChange::Removed => self.remove_destination(name, router),
            AddressChange::Capacity(capacity) => {
                let routers = self.network.capacities.entry(key.clone()).or_default();
                routers.insert(router, capacity);
                routers.retain(|_, capacity| *capacity != Capacity::default());
                if routers.is_empty() {
                    self.network.capacities.remove(key);
                }
                self.resize_windows(self.table.find(name)?);
            }
        }
        let id = self.table.find(name)?;
        if is_subscriber_address(name) {
            self.advertise(id);
        }
        self.review_edge_links(id)
    }

    fn add_destination(&mut self, name: Name<'_>, router: RouterIndex, hint: Option<DistributionHint>) {
        if self.is_served(name) || is_events(name) {
            return;
        }
        let Some(id) = self.table.find(name).or_else(|| self.make_remote_address(name, hint)) else { return };
        let Some(address) = self.addresses.get_mut(id) else { return };
        address.remote.get_or_insert_with(Box::default).routers.insert(router);
        self.reconcile_hops(id);
    }

    fn make_remote_address(&mut self, name: Name<'_>, hint: Option<DistributionHint>) -> Option<AddressId> {
        let attributes = match name.class {
            Class::Mobile if !is_subscriber_address(name) => {
                self.settings.rules.find(name.rest).cloned().unwrap_or_default()
            }
            class => fixed_attributes(class),
        };
        let treatment = attributes.treatment.unwrap_or(match hint {
            Some(DistributionHint::Multicast | DistributionHint::Flood) => Treatment::Multicast,
            Some(DistributionHint::Closest) => Treatment::Closest,
            Some(DistributionHint::Balanced) => Treatment::Balanced,
            _ => self.settings.default_treatment,
        });
        (treatment != Treatment::Unavailable).then(|| {
            make(&mut self.addresses, &mut self.table, &self.settings, &mut self.edges, name, treatment, attributes)
        })
    }

    fn remove_destination(&mut self, name: Name<'_>, router: RouterIndex) {
        let Some(id) = self.table.find(name) else { return };
        if let Some(remote) = self.remote_mut(id) {
            remote.routers.remove(router);
        }
        self.reconcile_hops(id);
        if self.addresses.get(id).is_some_and(|address| address.is_unused()) {
            self.remove_address(id);
        }
    }

    fn remote_mut(&mut self, id: AddressId) -> Option<&mut Remote> {
        self.addresses.get_mut(id)?.remote.as_deref_mut()
    }

    /// Call it when a link has joined or left an address.
    pub(super) fn links_changed(&mut self, id: AddressId) {
        if self.network.mode != Mode::Standalone {
            self.reconcile_hops(id);
            self.advertise(id);
            self.review_edge_links(id);
        }
        self.update_diversion(id);
    }

    /// Sets the envelope of the deliveries that arrive on a link from now on.
    #[inline]
    pub(crate) fn set_envelope(&mut self, link: LinkId, envelope: Envelope) {
        match self.links.get_mut(link).and_then(Link::sender_mut).map(|sender| &mut sender.envelope) {
            Some(Some(current)) => **current = envelope,
            Some(unset) if envelope != Envelope::default() => {
                *unset = Some(Box::new(envelope));
                if envelope.path.is_some() {
                    self.set_charging(link, crate::routing::backlog::Charging::AtOnce);
                }
            }
            _ => {}
        }
    }

    /// Returns the envelope that was last set on a link, if one ever was.
    pub(crate) fn envelope(&self, link: LinkId) -> Option<Envelope> {
        self.links.get(link)?.sender()?.envelope.as_deref().copied()
    }

    /// Returns the label of a delivery that was just assigned to a hop.
    pub(crate) fn label(&self, delivery: DeliveryId, goes_settled: bool) -> Option<Label<'_>> {
        let record = &self.deliveries[self.deliveries.slot(delivery)?];
        let message = if record.kind == Kind::Copy { &self.deliveries[record.parent()] } else { record };
        let sender = self.links.get(message.in_link)?.sender()?;
        let mut label = self.addresses.get(record.address)?.label(sender, record.is(SETTLED) && !goes_settled);
        if record.kind == Kind::Copy && self.links.get(record.out_link)?.is_hop() {
            label.targets = self.network.targets(delivery.index);
        }
        Some(label)
    }

    /// Registers a link that dispatch operates itself, so that it has an identity and counters.
    pub(crate) fn attach_unrouted(&mut self, port: Port, session: SessionNumber) -> LinkId {
        self.insert_consumer(port, session, Consumer::new(ConsumerSlot::NONE, Candidate::NONE))
    }

    fn insert_consumer(&mut self, port: Port, session: SessionNumber, consumer: Consumer) -> LinkId {
        let id = self.links.insert(Link {
            port,
            session_slot: 0,
            session_position: 0,
            connection_position: 0,
            address: None,
            address_position: 0,
            sender_settle_mode: Default::default(),
            receiver_settle_mode: Default::default(),
            counters: Counters::default(),
            end: End::Consumer(consumer),
        });
        let place = self.connections.add_link(port.connection, session, id, false);
        if let (Some(link), Some(place)) = (self.links.get_mut(id), place) {
            (link.connection_position, link.session_slot) = (place.position, place.session);
            link.begin(self.now);
        }
        id
    }

    #[inline]
    pub(crate) fn count_on_link(&mut self, link: LinkId, count: impl FnOnce(&mut Counters)) {
        if let Some(link) = self.links.get_mut(link) {
            count(&mut link.counters);
        }
    }
}

/// Whether `text` names an address of the routing protocol, on this or another router.
pub(super) fn is_control_address(text: &str, name: Name<'_>) -> bool {
    let node = || name::normalise(text).rsplit('/').next();
    name.class != Class::Mobile && matches!(node(), Some("qdhello" | "qdrouter" | "qdrouter.ma"))
}
