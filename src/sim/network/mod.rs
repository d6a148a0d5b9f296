//! Simulates a network of complete routers: shards, engines and the routing protocol, joined by delayed byte streams.
//!
//! [`Network`] sets up a given situation. [`run`] draws one from a seed, injects faults and checks the result.

mod autolinks;
mod client;
mod faults;
mod node;
mod routed_links;
mod socket;

pub use autolinks::run_autolinks;
pub use client::{Client, Receipt, Receiver, Sender};
pub use faults::{run, run_with_edges};
pub use routed_links::run_link_routes;

use super::random::Random;
use crate::dispatch::Profile;
use crate::engine;
use crate::link::{Mode, Role};
use crate::memory::Memory;
use crate::routing::{AddressAttributes, AddressMatch, AddressRule, RouterSettings, Treatment};
use crate::time::Time;
use node::Node;
use socket::Socket;
use std::time::Duration;

/// The resolution of virtual time.
const TICK: Duration = Duration::from_millis(1);

/// A connection between two routers.
struct Link {
    ends: [usize; 2],
    cost: u32,
    socket: Socket,
}

pub struct Network {
    /// The settings of routers that start from now on. Addresses are distributed as their first word says.
    pub settings: RouterSettings,
    /// The settings of connections that open from now on.
    pub engine: engine::Settings,
    pub link_capacity: u32,
    /// The one-way delay of connections that open from now on.
    pub latency: Duration,
    /// Whether each shard's invariants are checked after each of its iterations.
    pub checks_invariants: bool,
    pub clients: Vec<Client>,
    nodes: Vec<Node>,
    /// The numbers of the nodes that are edge routers.
    edges: Vec<usize>,
    links: Vec<Link>,
    random: Random,
    now: Time,
}

impl Network {
    pub fn new(seed: u64) -> Network {
        let mut settings = RouterSettings::default();
        for (prefix, treatment) in [("closest", Treatment::Closest), ("multicast", Treatment::Multicast)] {
            let attributes = AddressAttributes { treatment: Some(treatment), ..AddressAttributes::default() };
            let rule = AddressRule { matches: AddressMatch::Prefix(prefix.into()), attributes };
            settings.rules.insert(rule).expect("the prefixes differ");
        }
        Network {
            settings,
            engine: engine::Settings { idle_timeout: Duration::ZERO, ..engine::Settings::default() },
            link_capacity: crate::limits::LINK_CAPACITY_DEFAULT,
            latency: TICK,
            checks_invariants: false,
            clients: Vec::new(),
            nodes: Vec::new(),
            edges: Vec::new(),
            links: Vec::new(),
            random: Random::new(seed),
            now: Time::ZERO,
        }
    }

    /// Starts routers `R0`, `R1`, ... with these shard counts, connects them in a line and lets the routes converge.
    pub fn line(&mut self, shards: &[u16], cost: u32) {
        for shards in shards {
            let router = self.add_router(*shards);
            if router > 0 {
                self.connect([router, router - 1], cost);
            }
        }
        self.advance(Duration::from_secs(4));
    }

    pub fn add_router(&mut self, shards: u16) -> usize {
        let node = self.start_node(self.nodes.len(), shards);
        self.nodes.push(node);
        self.nodes.len() - 1
    }

    pub fn add_edge_router(&mut self, shards: u16) -> usize {
        self.edges.push(self.nodes.len());
        self.add_router(shards)
    }

    fn start_node(&mut self, number: usize, shards: u16) -> Node {
        let settings = RouterSettings {
            router_id: format!("R{number}"),
            seed: self.random.next(),
            memory: Memory::new(self.settings.memory.limit(), usize::MAX).shared_by(shards.into()).into(),
            ..self.settings.clone()
        };
        let mode = if self.edges.contains(&number) { Mode::Edge } else { Mode::Interior };
        Node::new(settings, mode, shards, self.random.fork(), self.now)
    }

    /// Connects the first router to the second, which must be an interior router.
    pub fn connect(&mut self, ends: [usize; 2], cost: u32) {
        let role = if self.edges.contains(&ends[0]) { Role::Edge } else { Role::InterRouter };
        let sockets = Socket::pair(self.latency);
        self.links.push(Link { ends, cost, socket: sockets[0].clone() });
        for (router, socket) in ends.into_iter().zip(sockets) {
            let profile = Profile { role, cost, is_connector: router == ends[0], ..Profile::default() };
            self.nodes[router].add_connection(socket, profile, &self.engine, self.link_capacity, self.now);
        }
    }

    /// Resets the connections between two routers.
    pub fn disconnect(&mut self, ends: [usize; 2]) {
        self.links
            .iter()
            .filter(|link| ends.iter().all(|end| link.ends.contains(end)))
            .for_each(|link| link.socket.reset());
        self.links.retain(|link| !link.socket.is_reset());
    }

    /// Returns the new client's index in `clients`.
    pub fn add_sender(&mut self, router: usize, sender: Sender) -> usize {
        self.add_client(router, client::Behavior::Send(sender))
    }

    pub fn add_receiver(&mut self, router: usize, receiver: Receiver) -> usize {
        self.add_client(router, client::Behavior::Receive(receiver))
    }

    fn add_client(&mut self, router: usize, behavior: client::Behavior) -> usize {
        let [near, far] = Socket::pair(TICK);
        self.nodes[router].add_connection(far, Profile::default(), &self.engine, self.link_capacity, self.now);
        self.clients.push(Client::new(self.clients.len(), router, behavior, near, self.now));
        self.clients.len() - 1
    }

    /// Returns the version of a router's route table, which changes whenever a neighbor is lost.
    pub fn route_version(&self, router: usize) -> u64 {
        self.nodes[router].routes().version
    }

    /// Returns the bytes that count against a router's memory limit.
    pub fn memory_used(&self, router: usize) -> usize {
        self.nodes[router].memory_used()
    }

    /// Returns the number of mobile addresses that a router knows.
    pub fn address_count(&self, router: usize) -> usize {
        self.nodes[router].remains()[1]
    }

    /// Returns the number of links that are attached to a router.
    pub fn link_count(&self, router: usize) -> usize {
        self.nodes[router].link_count()
    }

    /// Calls `observer` with `true` before and `false` after each call that gives a shard input or work.
    pub fn observe_shards(&mut self, observer: fn(bool)) {
        self.nodes.iter_mut().for_each(|node| node.observer = observer);
    }

    pub fn advance(&mut self, duration: Duration) {
        self.advance_until(duration, |_| false);
    }

    /// Runs until `is_done` holds, for at most `limit`. Returns whether it holds.
    pub fn advance_until(&mut self, limit: Duration, is_done: impl Fn(&Network) -> bool) -> bool {
        let end = self.now + limit;
        while self.now < end && !is_done(self) {
            self.clients.iter_mut().for_each(|client| client.step(self.now));
            self.nodes.iter_mut().for_each(|node| node.step(self.now, self.checks_invariants));
            let deadlines =
                self.nodes.iter().map(Node::deadline).chain(self.clients.iter().filter_map(Client::deadline));
            self.now = deadlines.fold(end, Time::min).max(self.now + TICK);
        }
        is_done(self)
    }
}
