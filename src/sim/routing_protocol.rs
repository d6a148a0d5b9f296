//! Simulates the routing protocol alone, without shards, so that it scales to the largest network.
//!
//! A run applies random faults, lets the network settle and compares every router's view with the true graph.

use super::random::Random;
use crate::ids::{ConnectionId, ShardId};
use crate::log::Level;
use crate::network::{
    AddressChange, AddressDelta, Capacity, NeighborConnection, NetworkEvent, NetworkUpdate, Route, RouteTable,
    RouterIndex,
};
use crate::time::Time;
use crate::topology::{Settings, Topology};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const UNREACHABLE: u64 = u64::MAX / 4;

struct Router {
    id: String,
    topology: Topology,
    addresses: BTreeSet<Arc<str>>,
    capacities: BTreeMap<Arc<str>, Capacity>,
    /// What its shards would know.
    table: Arc<RouteTable>,
    remote_addresses: BTreeSet<(RouterIndex, Arc<str>)>,
    remote_capacities: BTreeMap<(RouterIndex, Arc<str>), Capacity>,
    timer: Option<Time>,
}

impl Router {
    fn new(number: usize, instance: u64, now: Time) -> Router {
        let id = format!("R{number}");
        Router {
            topology: Topology::new(Settings::new(&id, instance), Arc::default(), now),
            id,
            addresses: BTreeSet::new(),
            capacities: BTreeMap::new(),
            table: Arc::default(),
            remote_addresses: BTreeSet::new(),
            remote_capacities: BTreeMap::new(),
            timer: None,
        }
    }

    fn route_to(&self, other: &Router) -> Option<&Route> {
        self.table.route(self.table.index_of(&other.id)?)
    }

    fn apply(&mut self, router: RouterIndex, delta: &AddressDelta) {
        assert!(self.table.route(router).is_some(), "{}: address of a router without a route", self.id);
        let key = (router, delta.key.clone());
        let has_effect = match delta.change {
            AddressChange::Added(_) => self.remote_addresses.insert(key),
            AddressChange::Removed => self.remote_addresses.remove(&key),
            AddressChange::Capacity(Capacity { window: 0, senders: 0 }) => {
                self.remote_capacities.remove(&key).is_some()
            }
            AddressChange::Capacity(capacity) => self.remote_capacities.insert(key, capacity) != Some(capacity),
        };
        assert!(has_effect, "{}: redundant {delta:?}", self.id);
    }
}

struct Link {
    ends: [usize; 2],
    cost: u32,
    latency: Duration,
    is_up: bool,
}

enum Event {
    Timer,
    Message(usize, Arc<[u8]>),
}

struct Network {
    random: Random,
    now: Time,
    routers: Vec<Router>,
    links: Vec<Link>,
    /// By time and serial number: the router and what happens to it.
    events: BTreeMap<(Time, u64), (usize, Event)>,
    serial: u64,
    loss_percent: u64,
    /// The share of messages in which one byte is changed.
    corruption_percent: u64,
}

fn connection(link: usize) -> NeighborConnection {
    NeighborConnection { shard: ShardId(0), id: ConnectionId { index: link as u32, generation: 0 } }
}

/// Runs a random network of `routers` routers through `faults` random changes.
///
/// # Panics
/// If the routers do not converge to the shortest paths and to each other's addresses and capacities.
pub fn run(seed: u64, routers: usize, faults: usize) {
    let mut network = Network {
        random: Random::new(seed),
        now: Time::ZERO,
        routers: (0..routers).map(|number| Router::new(number, 0, Time::ZERO)).collect(),
        links: Vec::new(),
        events: BTreeMap::new(),
        serial: 0,
        loss_percent: 0,
        corruption_percent: 0,
    };
    for router in 1..routers {
        let earlier = network.random.below(router as u64) as usize;
        network.connect([router, earlier]);
        network.change_address(router);
        if network.random.percent(50) {
            let ends = [network.pick_router(), network.pick_router()];
            network.connect(ends);
        }
    }
    // Without loss, convergence must not wait for a periodic RA.
    network.advance(Duration::from_millis(3500));
    network.check(seed);
    network.check_capacities(seed);
    let is_lossy = routers <= 16 && network.random.percent(50);
    network.loss_percent = if is_lossy { 20 } else { 0 };
    for _ in 0..faults {
        network.inject_fault();
        let pause = network.random.skewed(0, 3000);
        network.advance(Duration::from_millis(pause));
    }
    network.loss_percent = 0;
    network.advance(Duration::from_secs(if is_lossy { 45 } else { 12 }));
    network.check(seed);
    // Advertisements can be lost until the routes agree. They are repeated within the refresh interval and a tick.
    network.advance(Duration::from_secs(11));
    network.check_capacities(seed);
    for _ in 0..3 {
        let owner = network.pick_router();
        network.check_announcement(owner, seed);
    }
    // Nothing converges with lying routers, but the shards must still get consistent updates.
    network.corruption_percent = 20;
    for _ in 0..if is_lossy { faults } else { 0 } {
        network.inject_fault();
        network.advance(Duration::from_millis(200));
    }
}

impl Network {
    fn pick_router(&mut self) -> usize {
        self.random.below(self.routers.len() as u64) as usize
    }

    fn connect(&mut self, ends: [usize; 2]) {
        if ends[0] == ends[1] {
            return;
        }
        // Few distinct costs, so that ties are common.
        let (link, cost) = (self.links.len(), *self.random.pick(&[1, 1, 1, 2, 3, 100]));
        self.links.push(Link {
            ends,
            cost,
            latency: Duration::from_micros(self.random.skewed(50, 20_000)),
            is_up: true,
        });
        for router in ends {
            self.tell(router, NetworkEvent::NeighborUp { connection: connection(link), number: link as u64, cost });
        }
    }

    /// Cuts a link. Each end may fail to notice, and must then rely on HELLOs.
    fn cut(&mut self, link: usize) {
        self.links[link].is_up = false;
        for router in self.links[link].ends {
            if self.random.percent(75) {
                self.tell(router, NetworkEvent::NeighborDown(connection(link)));
            }
        }
    }

    fn change_address(&mut self, number: usize) {
        let key: Arc<str> = format!("M0a{}", self.random.below(self.routers.len() as u64)).into();
        let capacity =
            Capacity { window: *self.random.pick(&[0, 0, 10, 11, 250]), senders: self.random.below(3) as u32 };
        let router = &mut self.routers[number];
        router.capacities.insert(key.clone(), capacity);
        router.addresses.remove(&key);
        router.addresses.extend((capacity.window > 0).then(|| key.clone()));
        let presence = if capacity.window > 0 { AddressChange::Added(None) } else { AddressChange::Removed };
        let deltas =
            [presence, AddressChange::Capacity(capacity)].map(|change| AddressDelta { key: key.clone(), change });
        self.tell(number, NetworkEvent::LocalAddresses(deltas.into()));
    }

    fn inject_fault(&mut self) {
        let (router, other) = (self.pick_router(), self.pick_router());
        let is_attached = |link: &usize| self.links[*link].is_up && self.links[*link].ends.contains(&router);
        let attached: Vec<usize> = (0..self.links.len()).filter(is_attached).collect();
        match (self.random.below(8), attached.first()) {
            (0, Some(&link)) => self.cut(link),
            // A change of cost.
            (1, Some(&link)) => {
                self.cut(link);
                self.connect(self.links[link].ends);
            }
            (2, _) => self.connect([router, other]),
            (3, _) => {
                attached.iter().for_each(|link| self.cut(*link));
                self.serial += 1;
                self.routers[router] = Router::new(router, self.serial, self.now);
                attached.iter().for_each(|link| self.connect(self.links[*link].ends));
            }
            _ => self.change_address(router),
        }
    }

    fn tell(&mut self, router: usize, event: NetworkEvent) {
        self.routers[router].topology.handle_event(event, self.now);
        self.drain(router);
    }

    fn schedule(&mut self, at: Time, router: usize, event: Event) {
        self.serial += 1;
        self.events.insert((at, self.serial), (router, event));
    }

    fn drain(&mut self, number: usize) {
        while let Some(update) = self.routers[number].topology.poll_update() {
            let router = &mut self.routers[number];
            match update {
                NetworkUpdate::Routes(table) => router.table = table,
                NetworkUpdate::RemoteAddresses { router: from, deltas } => {
                    deltas.iter().for_each(|delta| router.apply(from, delta))
                }
                NetworkUpdate::Send { connection, message } if !self.random.percent(self.loss_percent) => {
                    let link = connection.id.index as usize;
                    let Link { ends: [a, b], latency, .. } = self.links[link];
                    self.schedule(self.now + latency, a + b - number, Event::Message(link, message));
                }
                NetworkUpdate::Close { description, .. } if self.corruption_percent == 0 => {
                    panic!("{}: {description}", router.id)
                }
                _ => {}
            }
        }
        let router = &mut self.routers[number];
        while let Some(line) = router.topology.poll_log() {
            let is_complaint = line.level == Level::Error || line.text.contains("malformed");
            assert!(!is_complaint || self.corruption_percent > 0, "{}: {}", router.id, line.text);
        }
        let at = router.topology.poll_timeout();
        if router.timer.is_none_or(|scheduled| at < scheduled) {
            router.timer = Some(at);
            self.schedule(at, number, Event::Timer);
        }
    }

    fn advance(&mut self, duration: Duration) {
        let end = self.now + duration;
        while let Some(entry) = self.events.first_entry().filter(|entry| entry.key().0 <= end) {
            let ((at, _), (router, event)) = entry.remove_entry();
            self.now = at;
            match event {
                Event::Timer if self.routers[router].timer == Some(at) => {
                    self.routers[router].timer = None;
                    self.routers[router].topology.handle_timeout(at);
                    self.drain(router);
                }
                Event::Message(link, message) if self.links[link].is_up => {
                    let mut message = message.to_vec();
                    if self.corruption_percent > 0 && self.random.percent(self.corruption_percent) {
                        let at = self.random.below(message.len() as u64) as usize;
                        message[at] ^= 1 << self.random.below(8);
                    }
                    self.tell(router, NetworkEvent::Control { connection: connection(link), message });
                }
                Event::Timer | Event::Message(..) => {}
            }
        }
        self.now = end;
    }

    /// Computes the costs from one router by Bellman-Ford, independently of the protocol's algorithm.
    fn distances(&self, from: usize) -> Vec<u64> {
        let mut distances = vec![UNREACHABLE; self.routers.len()];
        distances[from] = 0;
        loop {
            let before = distances.clone();
            for &Link { ends: [a, b], cost, .. } in self.links.iter().filter(|link| link.is_up) {
                distances[a] = distances[a].min(distances[b] + u64::from(cost));
                distances[b] = distances[b].min(distances[a] + u64::from(cost));
            }
            if distances == before {
                return distances;
            }
        }
    }

    fn check(&self, seed: u64) {
        let mut hops = 0;
        for (from, source) in self.routers.iter().enumerate() {
            let mut expected = BTreeSet::new();
            for (to, distance) in self.distances(from).into_iter().enumerate().filter(|(to, _)| *to != from) {
                let (target, context) = (&self.routers[to], format!("seed {seed} at {:?}, R{from} to R{to}", self.now));
                assert_eq!(
                    source.route_to(target).map_or(UNREACHABLE, |route| route.cost.into()),
                    distance,
                    "{context}"
                );
                let Some(index) = source.table.index_of(&target.id).filter(|_| distance != UNREACHABLE) else {
                    continue;
                };
                hops += self.check_path(from, to, distance, &context);
                expected.extend(target.addresses.iter().map(|key| (index, key.clone())));
            }
            assert_eq!(source.remote_addresses, expected, "seed {seed}: the addresses known to R{from}");
        }
        let routes = self.routers.iter().flat_map(|router| router.table.iter());
        let origins: usize = routes.map(|(_, route)| route.valid_origins.iter().count()).sum();
        assert_eq!(origins, hops, "seed {seed}: an origin is valid on a router outside its path");
    }

    fn check_capacities(&self, seed: u64) {
        for source in &self.routers {
            for target in self.routers.iter().filter(|target| source.route_to(target).is_some()) {
                let context = format!("seed {seed} at {:?}, {} to {}", self.now, source.id, target.id);
                let index = source.table.index_of(&target.id).expect(&context);
                for (key, theirs) in &target.capacities {
                    let ours = source.capacities.get(key).copied().unwrap_or_default();
                    if ours.senders * theirs.window + ours.window * theirs.senders > 0 {
                        assert_eq!(
                            source.remote_capacities.get(&(index, key.clone())),
                            Some(theirs),
                            "{context}: {key}"
                        );
                    }
                }
            }
        }
    }

    /// Adds an address in a stable network. A router that learned it before its next hop would have its messages released.
    fn check_announcement(&mut self, owner: usize, seed: u64) {
        let key: Arc<str> = format!("M0new{}", self.serial).into();
        self.routers[owner].addresses.insert(key.clone());
        let delta = AddressDelta { key: key.clone(), change: AddressChange::Added(None) };
        self.tell(owner, NetworkEvent::LocalAddresses(vec![delta]));
        // Too short for a router that missed the update to recover by asking for the list.
        for _ in 0..2000 {
            self.advance(Duration::from_micros(100));
            let target = &self.routers[owner];
            let knows = |router: &Router| {
                let index = router.table.index_of(&target.id);
                router.id == target.id
                    || index.is_some_and(|index| router.remote_addresses.contains(&(index, key.clone())))
            };
            let mut is_complete = true;
            for (number, router) in self.routers.iter().enumerate() {
                let Some(route) = router.route_to(target) else { continue };
                let [a, b] = self.links[route.connection.id.index as usize].ends;
                let next_hop = &self.routers[a + b - number];
                assert!(
                    !knows(router) || knows(next_hop),
                    "seed {seed}: {} knows {key} before {}",
                    router.id,
                    next_hop.id
                );
                is_complete &= knows(router);
            }
            if is_complete {
                return;
            }
        }
        panic!("seed {seed}: {key} did not reach every router");
    }

    /// Follows the next hops and returns their number.
    fn check_path(&self, from: usize, to: usize, distance: u64, context: &str) -> usize {
        let (mut at, mut cost, mut hops) = (from, 0, 0);
        while at != to {
            let router = &self.routers[at];
            let route = router.route_to(&self.routers[to]).expect(context);
            let origin = router.table.index_of(&self.routers[from].id).expect(context);
            assert!(route.valid_origins.contains(origin), "{context}: R{at} rejects the origin");
            let link = &self.links[route.connection.id.index as usize];
            (at, cost, hops) = (link.ends[0] + link.ends[1] - at, cost + u64::from(link.cost), hops + 1);
            assert!(link.is_up && cost <= distance, "{context}: the path is broken or too long at R{at}");
        }
        hops
    }
}
