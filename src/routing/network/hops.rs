//! The hops of an address: created when traffic needs them, retired when routes or destinations change.

use super::window::Window;
use super::{Label, NeighborInfo, Path};
use crate::ids::{AddressId, ConnectionId, DeliveryId, LinkId, Port, SessionNumber};
use crate::link::SenderSettleMode;
use crate::network::{RouterIndex, RouterSet};
use crate::routing::address::Address;
use crate::routing::credit::ConsumerSlot;
use crate::routing::delivery::{By, Slot, NO_LINK};
use crate::routing::link::{Consumer, Link, Sender};
use crate::routing::name::{normalise, Class};
use crate::routing::own::own_handle;
use crate::routing::router::Router;
use crate::routing::settings::Treatment;
use crate::routing::treatment::Candidate;
use crate::time::Time;

/// Which deliveries a hop carries. Only the ingress router enforces a window, so the two kinds are counted apart.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Traffic {
    Ingress,
    Transit,
}

impl Traffic {
    #[inline]
    pub fn of(path: Option<Path>) -> Traffic {
        path.map_or(Traffic::Ingress, |_| Traffic::Transit)
    }
}

/// A router with consumers that a hop leads to.
pub(super) struct Destination {
    pub router: RouterIndex,
    pub cost: u32,
    pub valid_origins: RouterSet,
}

pub(super) struct Hop {
    pub link: LinkId,
    pub traffic: Traffic,
    pub neighbor: RouterIndex,
    /// `None` while the route names a connection that is down.
    pub connection: Option<NeighborInfo>,
    /// Empty once the hop is retired. It then ends with its last delivery.
    pub destinations: Vec<Destination>,
    pub window: Window,
    /// This waiting delivery and all before it cannot take this hop.
    pub skipped: Option<DeliveryId>,
    /// The address's transit count when the hop was last chosen. Ties go to the lowest.
    pub last_used: u64,
}

/// The network side of an address that has consumers on other routers.
#[derive(Default)]
pub(in crate::routing) struct Remote {
    pub routers: RouterSet,
    pub(super) hops: Vec<Hop>,
    /// By [`Traffic`]. Most addresses of a large network never carry either kind here.
    pub(super) carries: [bool; 2],
    /// When an anonymous sender last used the address.
    pub(super) anonymous_at: Option<Time>,
    /// The address's name, if it must be escaped to survive normalisation at the next router.
    escaped: Option<Box<str>>,
}

const _: () = assert!(size_of::<Address>() + size_of::<Remote>() < crate::network::REMOTE_ADDRESS_BYTES);

impl Address {
    #[inline]
    pub(super) fn hops(&self) -> &[Hop] {
        self.remote.as_ref().map_or(&[], |remote| &remote.hops)
    }

    #[inline]
    pub fn has_hops(&self) -> bool {
        !self.hops().is_empty()
    }

    /// The other routers that have consumers.
    pub fn remote_routers(&self) -> RouterSet {
        self.remote.as_ref().map_or(RouterSet::default(), |remote| remote.routers)
    }

    /// The number of consumers that are attached to this router.
    #[inline]
    pub fn local_consumers(&self) -> usize {
        self.consumers.len().saturating_sub(self.hops().len())
    }

    #[inline]
    pub(crate) fn label<'a>(&'a self, sender: &'a Sender, is_presettled: bool) -> Label<'a> {
        self.label_for(sender.target.as_deref(), is_presettled)
    }

    #[inline]
    pub(crate) fn label_for<'a>(&'a self, target: Option<&'a str>, is_presettled: bool) -> Label<'a> {
        let to = match self.class {
            Class::Mobile => {
                Some(self.remote.as_ref().and_then(|remote| remote.escaped.as_deref()).unwrap_or(&self.rest))
            }
            _ => target,
        };
        Label {
            to,
            targets: RouterSet::default(),
            phase: self.phase,
            priority: self.attributes.priority,
            is_presettled,
        }
    }
}

impl Router {
    /// Creates the hops that a delivery from an anonymous link needs. Call it before the delivery enters the address.
    #[inline]
    pub(in crate::routing) fn prepare_hops(&mut self, id: AddressId, path: Option<Path>) {
        let now = self.now;
        let Some(remote) = self.remote_mut(id) else { return };
        let is_new_sender = path.is_none() && remote.anonymous_at.replace(now).is_none();
        if !std::mem::replace(&mut remote.carries[Traffic::of(path) as usize], true) {
            self.reconcile_hops(id);
        }
        if is_new_sender {
            self.anonymous_sender_appeared(id);
        }
    }

    /// Makes an address's hops match its destinations and the routes.
    #[cold]
    pub(super) fn reconcile_hops(&mut self, id: AddressId) {
        let is_edge = self.network.mode == crate::link::Mode::Edge;
        if is_edge {
            self.choose_uplink(id);
        }
        let Some(address) = self.addresses.get_mut(id) else { return };
        let Some(remote) = &mut address.remote else { return self.resize_windows(id) };
        self.network.hops -= remote.hops.len();
        remote.hops.retain(|hop| self.links.contains(hop.link));
        self.network.hops += remote.hops.len();
        for hop in &mut remote.hops {
            hop.destinations.clear();
            hop.skipped = None;
        }
        let has_waiting = address.credit.waiting() > 0 || !address.waiting.is_empty();
        remote.carries[Traffic::Ingress as usize] |= has_waiting || !address.senders.is_empty();
        remote.carries[Traffic::Transit as usize] |= has_waiting;
        let (routers, mut carries) = (remote.routers, remote.carries);
        carries[Traffic::Transit as usize] &= !is_edge;
        if carries == [false; 2] {
            return;
        }
        remote.escaped = (normalise(&address.rest) != &*address.rest).then(|| format!("/{}/", address.rest).into());
        self.network.active.insert(id);

        let table = self.network.routes.clone();
        let routes = || routers.iter().filter_map(|router| Some((router, table.route(router)?)));
        let is_closest = address.treatment == Treatment::Closest;
        let nearest = routes().map(|(_, route)| route.cost).min().filter(|_| address.local_consumers() == 0);
        for (router, route) in routes().filter(|(_, route)| !is_closest || Some(route.cost) == nearest) {
            // Each step towards the closest consumer lowers the remaining cost, whatever the origin.
            let valid_origins = if is_closest { RouterSet::ALL } else { route.valid_origins };
            let connection = self.network.neighbors.get(&route.connection).copied();
            for traffic in [Traffic::Ingress, Traffic::Transit].into_iter().filter(|kind| carries[*kind as usize]) {
                if let Some(hop) = self.find_or_add_hop(id, traffic, route.next_hop, connection) {
                    hop.destinations.push(Destination { router, cost: route.cost, valid_origins });
                }
            }
        }
        self.resize_windows(id);
        self.release_undeliverable(id);
        self.update_diversion(id);
    }

    fn find_or_add_hop(
        &mut self,
        id: AddressId,
        traffic: Traffic,
        neighbor: RouterIndex,
        connection: Option<NeighborInfo>,
    ) -> Option<&mut Hop> {
        let is_it = |hop: &Hop| (hop.traffic, hop.neighbor, hop.connection) == (traffic, neighbor, connection);
        if !self.addresses.get(id)?.hops().iter().any(is_it) {
            let link = self.attach_hop(id, traffic, connection)?;
            let (destinations, window) = (Vec::new(), Window::new(self.now));
            let hop = Hop { link, traffic, neighbor, connection, destinations, window, skipped: None, last_used: 0 };
            self.remote_mut(id)?.hops.push(hop);
            self.network.hops += 1;
        }
        self.remote_mut(id)?.hops.iter_mut().find(|hop| is_it(hop))
    }

    fn attach_hop(&mut self, id: AddressId, traffic: Traffic, neighbor: Option<NeighborInfo>) -> Option<LinkId> {
        let connection: ConnectionId = neighbor.map(|neighbor| neighbor.proxy).or(self.network.disconnected)?;
        let mut consumer = Consumer::new(ConsumerSlot::NONE, Candidate::NONE);
        consumer.is_hop = true;
        consumer.backlog.never_detach();
        let link_id = self.insert_consumer(Port { connection, link: own_handle(NO_LINK) }, SessionNumber(0), consumer);
        let (link, address) = (self.links.get_mut(link_id)?, self.addresses.get_mut(id)?);
        link.port.link = own_handle(link_id);
        (link.address, link.address_position) = (Some(id), address.consumers.len() as u32);
        address.consumers.push(link_id);
        if address.class == Class::Mobile && neighbor.is_some_and(|neighbor| neighbor.is_ringway) {
            link.sender_settle_mode = SenderSettleMode::Unsettled;
        }
        let consumer = link.consumer_mut()?;
        if traffic == Traffic::Ingress {
            if !self.backlogs.skips_subscribers() {
                address.credit.keep_copies(crate::routing::backlog::CHECK_PERIOD);
            }
            address.credit.tick(self.now);
            consumer.slot = address.join_remote(link_id, neighbor.map_or(1, |neighbor| neighbor.link_capacity));
        }
        if address.treatment == Treatment::Multicast {
            consumer.candidate = address.candidates.join(link_id);
        }
        Some(link_id)
    }

    fn release_undeliverable(&mut self, id: AddressId) {
        let Some(address) = self.addresses.get(id).filter(|address| address.local_consumers() == 0) else { return };
        let waiting = self.deliveries.list(By::Consumer, &address.waiting);
        let stranded: Vec<Slot> = waiting.filter(|slot| !address.can_deliver(self.path_of(*slot))).collect();
        for slot in stranded {
            self.give_back(slot);
        }
    }

    /// Ends the retired hops of an address that have no deliveries left.
    #[inline]
    pub(in crate::routing) fn end_retired_hops(&mut self, id: AddressId) {
        loop {
            let is_done = |hop: &&Hop| {
                let is_idle = |link: &Consumer| hop.connection.is_none() || link.unsettled.len + link.queue.len == 0;
                hop.destinations.is_empty() && self.links.get(hop.link).and_then(Link::consumer).is_some_and(is_idle)
            };
            let Some(hop) = self.addresses.get(id).and_then(|address| address.hops().iter().find(is_done)) else {
                return;
            };
            self.end_link(hop.link);
        }
    }

    /// Stops or resumes assigning deliveries to a hop, depending on whether its data link is congested.
    pub(crate) fn pause_hop(&mut self, link: LinkId, paused: bool) {
        if let Some(consumer) = self.links.get_mut(link).and_then(Link::consumer_mut) {
            consumer.parked = paused;
            self.refresh(link);
        }
    }

    /// Returns the ids of the other routers that have consumers of an address.
    pub(crate) fn remote_router_ids(&self, id: AddressId) -> Vec<String> {
        let address = self.addresses.get(id).filter(|_| self.uplink().is_none()).into_iter();
        let routes = address
            .flat_map(|address| address.remote_routers().iter())
            .filter_map(|router| self.network.routes.route(router));
        routes.map(|route| route.id.to_string()).collect()
    }

    /// Returns an address's unsettled deliveries by the index of the neighbor that they went to.
    pub(crate) fn outstanding_by_neighbor(&self, id: AddressId) -> Vec<u32> {
        let mut counts = Vec::new();
        for hop in self.addresses.get(id).map_or(&[][..], Address::hops) {
            let index = usize::from(hop.neighbor.0);
            counts.resize(counts.len().max(index + 1), 0);
            counts[index] += self.links.get(hop.link).and_then(Link::consumer).map_or(0, |link| link.unsettled.len);
        }
        counts
    }
}
