//! The inter-router protocol of an interior router, compatible with qdrouterd.
//!
//! Owns: neighbor discovery (HELLO), link state (RA, LSR, LSU), shortest paths, address synchronization (MAU, MAR),
//! capacity advertisements, and the forwarding of all these messages.
//! Driven by: the control thread or the simulator. Call `handle_event` or `handle_timeout`, then drain `poll_update`
//! and `poll_log`.
//!
//! Invariants:
//! - The shards hold addresses and capacities only for routers in their current route table.
//! - With stable routes and no loss, a differential address update is applied only after a Ringway next hop applied it.
//! - Any control message may be lost. Requests are repeated, and periodic messages reveal what was missed.
//! - A malformed message changes no state.

mod addresses;
mod capacity;
mod keys;
mod message;
mod neighbors;
mod nodes;
mod output;
mod paths;
mod receive;
mod routes;
mod timer;

pub(crate) use output::LogLine;

use crate::log::{Level, Module};
use crate::memory::Memory;
use crate::network::{
    AddressChange, AddressDelta, NeighborConnection, NetworkEvent, NetworkUpdate, RouteTable, RouterIndex, ROUTERS_MAX,
};
use crate::time::{earliest, Time};
use addresses::LocalAddresses;
use capacity::{LocalCapacities, Scope};
use keys::RemoteKeys;
use message::{Body, Destination};
use neighbors::{Adjacency, Neighbors};
use nodes::Nodes;
use output::Output;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use timer::HoldDown;

/// The resolution of the configurable intervals.
const TICK: Duration = Duration::from_secs(1);

/// Changes take effect at once. Further changes within this time are batched.
const HOLD_DOWN: Duration = Duration::from_millis(20);

/// The shortest interval between requests for address lists that did not fit into memory.
const REFETCH_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Clone, Debug)]
pub(crate) struct Settings {
    pub id: Arc<str>,
    /// Differs on every start of the router.
    pub instance: u64,
    pub hello_interval: Duration,
    pub hello_max_age: Duration,
    pub ra_interval: Duration,
    pub ra_interval_flux: Duration,
    pub link_state_max_age: Duration,
}

impl Settings {
    /// Returns the default intervals.
    #[cfg(any(test, feature = "sim"))]
    pub(crate) fn new(id: &str, instance: u64) -> Settings {
        Settings {
            id: id.into(),
            instance,
            hello_interval: Duration::from_secs(1),
            hello_max_age: Duration::from_secs(3),
            ra_interval: Duration::from_secs(30),
            ra_interval_flux: Duration::from_secs(4),
            link_state_max_age: Duration::from_secs(60),
        }
    }
}

/// What management shows of a router in addition to its route.
pub(crate) struct NodeInfo<'a> {
    pub id: &'a str,
    pub index: RouterIndex,
    pub instance: Option<u64>,
    pub protocol_version: u64,
    pub neighbors: Vec<&'a str>,
    /// The number of the connection to it, if it is a neighbor.
    pub connection: Option<u64>,
}

/// When each periodic job last ran.
#[derive(Default)]
struct LastRun {
    tick: Time,
    hello: Time,
    advertisement: Time,
    capacity_refresh: Time,
    link_state_reply: Time,
    refetch: Time,
}

pub(crate) struct Topology {
    settings: Settings,
    neighbors: Neighbors,
    /// This router's link state, numbered by `ls_seq`.
    adjacencies: BTreeMap<Arc<str>, Adjacency>,
    ls_seq: u64,
    nodes: Nodes,
    keys: RemoteKeys,
    table: Arc<RouteTable>,
    addresses: LocalAddresses,
    /// The `mobile_seq` of the latest RA.
    advertised_mobile_seq: u64,
    capacities: LocalCapacities,
    route_timer: HoldDown,
    advertisement_timer: HoldDown,
    address_timer: HoldDown,
    capacity_timer: HoldDown,
    /// No request is due before this time.
    next_request: Option<Time>,
    last: LastRun,
    changed_at: Time,
    /// The network has more routers than slots.
    is_overfull: bool,
    now: Time,
    output: Output,
}

/// Returns the connections on which this router's own broadcasts start.
fn first_hops(table: &RouteTable) -> impl Iterator<Item = NeighborConnection> + '_ {
    table.iter().filter(|(index, route)| route.next_hop == *index).map(|(_, route)| route.connection)
}

impl Topology {
    pub(crate) fn new(settings: Settings, memory: Arc<Memory>, now: Time) -> Topology {
        let mut topology = Topology {
            output: Output::new(settings.id.clone(), settings.instance),
            settings,
            neighbors: Neighbors::default(),
            adjacencies: BTreeMap::new(),
            ls_seq: 0,
            nodes: Nodes::default(),
            keys: RemoteKeys::new(memory),
            table: Arc::default(),
            addresses: LocalAddresses::default(),
            advertised_mobile_seq: 0,
            capacities: LocalCapacities::default(),
            route_timer: HoldDown::new(HOLD_DOWN),
            advertisement_timer: HoldDown::new(HOLD_DOWN),
            address_timer: HoldDown::new(HOLD_DOWN),
            capacity_timer: HoldDown::new(HOLD_DOWN),
            next_request: None,
            last: LastRun { tick: now, ..LastRun::default() },
            changed_at: now,
            is_overfull: false,
            now,
        };
        topology.compute_routes(now);
        topology
    }

    pub(crate) fn routes(&self) -> &Arc<RouteTable> {
        &self.table
    }

    /// Returns when a link state last changed.
    pub(crate) fn changed_at(&self) -> Time {
        self.changed_at
    }

    /// Returns this router, then the reachable ones.
    pub(crate) fn nodes(&self) -> impl Iterator<Item = NodeInfo<'_>> {
        let local = NodeInfo {
            id: &self.settings.id,
            index: RouterIndex::LOCAL,
            instance: Some(self.settings.instance),
            protocol_version: message::PROTOCOL_VERSION,
            neighbors: self.adjacencies.keys().map(|id| &**id).collect(),
            connection: None,
        };
        let remote = self.nodes.iter().filter(|node| self.table.route(node.index).is_some()).map(|node| NodeInfo {
            id: &node.id,
            index: node.index,
            instance: node.instance,
            protocol_version: node.version,
            neighbors: node.link_state.iter().flat_map(|state| &state.peers).map(|(id, _)| &**id).collect(),
            connection: self.adjacencies.get(&node.id).map(|adjacency| adjacency.number),
        });
        std::iter::once(local).chain(remote)
    }

    /// Turns the logging of every control message on or off.
    pub(crate) fn set_tracing(&mut self, on: bool) {
        self.output.is_tracing = on;
    }

    pub(crate) fn handle_event(&mut self, event: NetworkEvent, now: Time) {
        self.now = now;
        match event {
            NetworkEvent::NeighborUp { connection, number, cost } => {
                self.neighbors.add(Adjacency { cost, number, connection }, &mut self.output);
            }
            NetworkEvent::NeighborDown(connection) => {
                self.neighbors.remove(connection, &mut self.output);
                self.update_adjacencies(now);
            }
            NetworkEvent::Control { connection, message } => {
                self.receive(connection, &message, now);
                self.output.push(NetworkUpdate::Credit { connection, count: 1 });
            }
            NetworkEvent::LocalAddresses(deltas) => {
                deltas.into_iter().for_each(|delta| self.change_local_address(delta))
            }
        }
    }

    pub(crate) fn handle_timeout(&mut self, now: Time) {
        self.now = now;
        if now >= self.last.tick + TICK {
            self.tick(now);
        }
        self.output.release_addresses(now);
        if self.route_timer.fire(now) {
            self.compute_routes(now);
        }
        if self.address_timer.fire(now) {
            self.addresses.announce(|body| self.output.send(body, Destination::All, first_hops(&self.table)));
        }
        if self.capacity_timer.fire(now) {
            self.advertise_capacities(Scope::Urgent);
        }
        if self.advertisement_timer.fire(now) {
            (self.last.advertisement, self.advertised_mobile_seq) = (now, self.addresses.seq());
            let body = Body::Advertisement { ls_seq: self.ls_seq, mobile_seq: self.addresses.seq() };
            self.output.send(&body, Destination::All, self.adjacencies.values().map(|adjacency| adjacency.connection));
        }
        if self.next_request.take_if(|at| *at <= now).is_some() {
            let ids: Vec<_> = self.nodes.iter().map(|node| node.id.clone()).collect();
            ids.iter().for_each(|id| self.send_requests(id, now));
        }
    }

    /// Returns when to call `handle_timeout`. It is never before the time of the latest call.
    pub(crate) fn poll_timeout(&self) -> Time {
        let timers = [&self.route_timer, &self.advertisement_timer, &self.address_timer, &self.capacity_timer];
        let deadlines = timers
            .into_iter()
            .filter_map(HoldDown::deadline)
            .chain(self.next_request)
            .chain(self.output.next_release());
        deadlines.fold(self.last.tick + TICK, Time::min).max(self.now)
    }

    pub(crate) fn poll_update(&mut self) -> Option<NetworkUpdate> {
        self.output.updates.pop_front()
    }

    pub(crate) fn poll_log(&mut self) -> Option<LogLine> {
        self.output.lines.pop_front()
    }

    fn change_local_address(&mut self, AddressDelta { key, change }: AddressDelta) {
        match change {
            AddressChange::Added(hint) => self.addresses.add(key, hint),
            AddressChange::Removed => self.addresses.remove(key),
            AddressChange::Capacity(capacity) => {
                self.capacities.set(key, capacity);
                return self.capacity_timer.request();
            }
        }
        self.address_timer.request();
    }

    fn tick(&mut self, now: Time) {
        // After a stall of this thread, the other routers' messages are still waiting to be read.
        if now.since(std::mem::replace(&mut self.last.tick, now)) < 2 * TICK {
            self.expire(now);
        }
        if now.since(self.last.hello) >= self.settings.hello_interval {
            self.last.hello = now;
            self.neighbors.send_hellos(&mut self.output);
        }
        let is_in_flux = now.since(self.changed_at) <= 2 * self.settings.ra_interval_flux + TICK;
        let interval = if is_in_flux { self.settings.ra_interval_flux } else { self.settings.ra_interval };
        if now.since(self.last.advertisement) >= interval || self.advertised_mobile_seq != self.addresses.seq() {
            self.advertisement_timer.request();
        }
        if self.keys.has_room() && now.since(self.last.refetch) >= REFETCH_INTERVAL {
            for node in self.nodes.iter().filter(|node| node.addresses.is_truncated()) {
                self.last.refetch = now;
                self.output.send(&Body::AddressRequest { have_seq: 0 }, Destination::Router(&node.id), node.path);
            }
        }
        // Broadcasts get lost while routers disagree about the paths, or do not know this router yet.
        if now.since(self.changed_at.max(self.last.link_state_reply)) <= 3 * TICK
            || now.since(self.last.capacity_refresh) >= capacity::REFRESH_INTERVAL
        {
            self.last.capacity_refresh = now;
            self.advertise_capacities(Scope::Full);
        } else {
            self.advertise_capacities(Scope::Changed);
        }
    }

    fn expire(&mut self, now: Time) {
        self.neighbors.expire(self.settings.hello_max_age, now, &mut self.output);
        self.update_adjacencies(now);
        if self.nodes.expire(now) {
            self.route_timer.request();
        }
        let max_age = self.settings.link_state_max_age;
        let mut withdrawn = Vec::new();
        for node in self.nodes.iter_mut().filter(|node| node.link_state.is_some()) {
            withdrawn.push((node.index, node.capacities.expire(&mut self.keys, now)));
            if now.since(node.refreshed_at) > max_age {
                withdrawn.push((node.index, node.flush(&mut self.keys)));
                self.route_timer.request();
            } else if now.since(node.refreshed_at) > max_age * 3 / 4 {
                // An RA was lost. Ask before giving the router up.
                node.link_state_request.start(now);
                self.next_request = Some(now);
            }
        }
        withdrawn.iter().for_each(|(router, deltas)| self.publish(*router, deltas));
    }

    /// Brings this router's link state up to date with the HELLO protocol.
    fn update_adjacencies(&mut self, now: Time) {
        let adjacencies = self.neighbors.adjacencies();
        if adjacencies != self.adjacencies {
            self.adjacencies = adjacencies;
            self.ls_seq += 1;
            self.advertisement_timer.request();
            // No hold-down: messages for a lost connection wait for the new table.
            self.compute_routes(now);
        }
    }

    fn compute_routes(&mut self, now: Time) {
        self.changed_at = now;
        self.learn_referenced_routers(now);
        let mut table = routes::compute(&self.settings.id, &self.adjacencies, &mut self.nodes);
        let mut withdrawn = Vec::new();
        for node in self.nodes.iter_mut() {
            match (node.path, &node.link_state) {
                (None, Some(_)) => withdrawn.push((node.index, node.flush(&mut self.keys))),
                (None, None) => node.link_state_request.stop(),
                (Some(_), None) => node.link_state_request.start(now),
                (Some(_), Some(_)) => {}
            }
        }
        self.next_request = Some(now);
        withdrawn.iter().for_each(|(router, deltas)| self.publish(*router, deltas));
        table.version = self.table.version;
        if table != *self.table {
            if !table.iter().eq(self.table.iter()) {
                self.output.log(Module::RouterLs, Level::Info, routes::describe(&table));
            }
            table.version += 1;
            self.table = Arc::new(table);
            self.output.push(NetworkUpdate::Routes(self.table.clone()));
        }
    }

    /// Gives a slot to every router that a link state names.
    fn learn_referenced_routers(&mut self, now: Time) {
        let peers =
            self.nodes.iter().flat_map(|node| &node.link_state).flat_map(|state| &state.peers).map(|(id, _)| id);
        let is_new = |id: &&Arc<str>| **id != self.settings.id && self.nodes.get(id).is_none();
        let new: Vec<_> = self.adjacencies.keys().chain(peers).filter(is_new).cloned().collect();
        let left_out = new.iter().find(|id| self.nodes.learn(id, now).is_none());
        if let (Some(id), false) = (left_out, std::mem::replace(&mut self.is_overfull, left_out.is_some())) {
            let text = format!("Ignoring router {id}: a network can have at most {ROUTERS_MAX} interior routers");
            self.output.log(Module::RouterLs, Level::Error, text);
        }
    }

    /// Sends the requests to one router that are due.
    fn send_requests(&mut self, id: &str, now: Time) {
        let Some(node) = self.nodes.get_mut(id) else { return };
        if node.link_state_request.fire(now) {
            node.requested_at.get_or_insert(now);
            self.output.send(&Body::LinkStateRequest, Destination::Router(id), node.path);
        }
        if node.addresses.request.fire(now) {
            self.output.send(
                &Body::AddressRequest { have_seq: node.addresses.seq() },
                Destination::Router(id),
                node.path,
            );
        }
        self.next_request =
            earliest([self.next_request, node.link_state_request.deadline(), node.addresses.request.deadline()]);
    }

    /// Passes changes to a remote router's addresses on to the shards.
    fn publish(&mut self, router: RouterIndex, deltas: &[AddressDelta]) {
        self.output.remote_addresses(router, deltas);
        self.capacities.review(deltas);
        if self.capacities.is_dirty() {
            self.capacity_timer.request();
        }
    }

    fn advertise_capacities(&mut self, scope: Scope) {
        self.capacities.advertise(scope, &self.nodes, |body| {
            if self.table.iter().any(|(_, route)| route.is_ringway) {
                self.output.send(body, Destination::All, first_hops(&self.table));
            }
        });
    }
}
