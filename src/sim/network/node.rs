//! One router: its shards and its control thread. Each of them randomly falls behind the others.

use super::socket::Socket;
use crate::arena::Arena;
use crate::dispatch::link_route::{ContainerEvent, LinkRoute, Registry, Selector};
use crate::dispatch::{Dispatch, Notification, Profile};
use crate::engine;
use crate::ids::{ConnectionId, ShardId};
use crate::link::{Mode, Role};
use crate::mesh::Parcel;
use crate::network::{NetworkUpdate, RouteTable};
use crate::routing::RouterSettings;
use crate::sim::random::Random;
use crate::time::Time;
use crate::topology::{Settings, Topology};
use std::collections::VecDeque;
use std::sync::Arc;

struct Shard {
    dispatch: Dispatch,
    sockets: Arena<ConnectionId, Socket>,
    parcels: VecDeque<(ShardId, Parcel)>,
    updates: VecDeque<NetworkUpdate>,
    has_work: bool,
    /// The earliest of the connections' timeouts.
    timeout: Option<Time>,
}

impl Shard {
    fn deadline(&self) -> Option<Time> {
        if self.has_work || !self.parcels.is_empty() || !self.updates.is_empty() || self.dispatch.has_more() {
            return Some(Time::ZERO);
        }
        self.sockets
            .iter()
            .filter_map(|(_, socket)| socket.deadline())
            .chain(self.dispatch.next_timeout())
            .chain(self.timeout)
            .min()
    }

    fn read(&mut self, id: ConnectionId, socket: &Socket, random: &mut Random, now: Time) {
        if socket.is_reset() {
            self.sockets.remove(id);
            return self.dispatch.closed(id, now);
        }
        if self.dispatch.connection_timeout(id).is_some_and(|at| at <= now) {
            self.dispatch.handle_timeout(id, now);
        }
        while let Some(mut bytes) = self.dispatch.wants_input(id).then(|| socket.read(now)).flatten() {
            if bytes.len() > 1 && random.percent(10) {
                self.dispatch.received(id, bytes.split_to(random.between(1, bytes.len() as u64 - 1) as usize), now);
            }
            self.dispatch.received(id, bytes, now);
        }
    }

    fn write(&mut self, now: Time) {
        self.has_work = false;
        self.timeout = self.sockets.iter().filter_map(|(id, _)| self.dispatch.connection_timeout(id)).min();
        for (id, socket) in self.sockets.iter() {
            assert!(!self.dispatch.is_finished(id), "the router closed a healthy connection");
            self.has_work |= !socket.is_writable();
            if let Some(transmit) = socket.is_writable().then(|| self.dispatch.poll_transmit(id)).flatten() {
                socket.write(&transmit.to_vec(), now);
                self.dispatch.transmitted(transmit);
                self.has_work = true;
            }
        }
    }
}

pub(super) struct Node {
    settings: RouterSettings,
    shards: Vec<Shard>,
    topology: Topology,
    link_routes: Registry,
    new_containers: Vec<crate::network::NeighborConnection>,
    random: Random,
    pub observer: fn(bool),
}

impl Drop for Node {
    fn drop(&mut self) {
        self.shards.iter().flat_map(|shard| shard.sockets.iter()).for_each(|(_, socket)| socket.reset());
    }
}

impl Node {
    pub fn new(settings: RouterSettings, mode: Mode, shards: u16, random: Random, now: Time) -> Node {
        let shard = |number| {
            let mut dispatch = Dispatch::new(settings.clone(), ShardId(number), shards, false, now);
            dispatch.set_mode(mode);
            dispatch.set_moves(settings.seed & 1 == 0);
            Shard {
                dispatch,
                sockets: Arena::new(),
                parcels: VecDeque::new(),
                updates: VecDeque::new(),
                has_work: false,
                timeout: None,
            }
        };
        let topology = Topology::new(Settings::new(&settings.router_id, now.0), settings.memory.clone(), now);
        Node {
            shards: (0..shards).map(shard).collect(),
            settings,
            topology,
            random,
            link_routes: Registry::default(),
            new_containers: Vec::new(),
            observer: |_| {},
        }
    }

    /// Routes a prefix to a container, in both directions.
    pub fn add_link_routes(&mut self, prefix: &str, container_id: &str) {
        for (number, class) in [(0, 'C'), (1, 'D')] {
            let (key, selector) =
                (format!("{class}{prefix}").into(), Some(Selector::ContainerId(container_id.to_owned())));
            let (label, add_prefix, delete_prefix) = Default::default();
            self.link_routes.add_route(number, LinkRoute { label, key, selector, add_prefix, delete_prefix });
        }
    }

    pub fn routed_links(&self) -> usize {
        self.shards.iter().map(|shard| shard.dispatch.routed_halves()).sum()
    }

    /// Returns the number of the router that an edge's active uplink leads to.
    pub fn uplink(&self) -> Option<usize> {
        self.shards[0].dispatch.uplink_container()?.strip_prefix('R')?.parse().ok()
    }

    pub fn link_count(&self) -> usize {
        self.shards.iter().map(|shard| shard.dispatch.router().peer_links_len()).sum()
    }

    pub fn memory_used(&self) -> usize {
        self.settings.memory.used()
    }

    pub fn routes(&self) -> &RouteTable {
        self.topology.routes()
    }

    /// Runs a command of the control thread on every shard.
    pub fn on_each_shard(&mut self, command: impl Fn(&mut Dispatch)) {
        for shard in &mut self.shards {
            command(&mut shard.dispatch);
            shard.has_work = true;
        }
    }

    pub fn add_connection(
        &mut self,
        socket: Socket,
        profile: Profile,
        engine: &engine::Settings,
        link_capacity: u32,
        now: Time,
    ) {
        let (container_id, memory) = (self.settings.router_id.clone(), self.settings.memory.clone());
        let settings = Arc::new(profile.engine_settings(engine::Settings { container_id, memory, ..engine.clone() }));
        let is_uplink = profile.role == Role::Edge && profile.is_connector;
        let number = if is_uplink { 0 } else { self.random.below(self.shards.len() as u64) as usize };
        let shard = &mut self.shards[number];
        let id = shard.sockets.insert(socket);
        shard.has_work = true;
        if profile.is_connector {
            shard.dispatch.dialed(id, &settings, link_capacity, Arc::new(profile), now);
        } else {
            shard.dispatch.accepted(id, &settings, link_capacity, now);
            shard.dispatch.set_profile(id, Arc::new(profile));
        }
    }

    pub fn deadline(&self) -> Time {
        self.shards.iter().filter_map(Shard::deadline).fold(self.topology.poll_timeout(), Time::min)
    }

    pub fn step(&mut self, now: Time, checks_invariants: bool) {
        for number in 0..self.shards.len() {
            if self.shards[number].deadline().is_some_and(|at| at <= now) && self.random.percent(80) {
                self.step_shard(number, now);
                if checks_invariants {
                    assert_eq!(
                        self.shards[number].dispatch.router().check_invariants(),
                        Ok(()),
                        "{}",
                        self.settings.router_id
                    );
                }
                self.pass_on(number, now);
            }
        }
        if self.topology.poll_timeout() <= now {
            self.topology.handle_timeout(now);
        }
        let is_interior = self.shards[0].dispatch.router().mode() == Mode::Interior;
        while let Some(update) = self.topology.poll_update().filter(|_| is_interior) {
            match update.shard() {
                Some(shard) => self.shards[usize::from(shard.0)].updates.push_back(update),
                None => self.shards.iter_mut().for_each(|shard| shard.updates.push_back(update.clone())),
            }
        }
        while let Some(update) = self.link_routes.poll_update() {
            for shard in &mut self.shards {
                shard.dispatch.update_link_route(&update);
                shard.has_work = true;
            }
        }
        for container in self.new_containers.drain(..) {
            let shard = &mut self.shards[usize::from(container.shard.0)];
            shard.dispatch.container_published(container.id);
            shard.has_work = true;
        }
        while self.topology.poll_log().is_some() {}
    }

    fn step_shard(&mut self, number: usize, now: Time) {
        let shard = &mut self.shards[number];
        let sockets: Vec<_> = shard.sockets.iter().map(|(id, socket)| (id, socket.clone())).collect();
        let mut touched = Vec::with_capacity(256);
        while let Some(update) = crate::sim::pop_if(&mut shard.updates, |_| self.random.percent(90)) {
            shard.dispatch.apply_network_update(update, now);
        }
        (self.observer)(true);
        for (id, socket) in &sockets {
            shard.read(*id, socket, &mut self.random, now);
        }
        while let Some((from, parcel)) = crate::sim::pop_if(&mut shard.parcels, |_| self.random.percent(90)) {
            shard.dispatch.handle_parcel(from, parcel, now);
        }
        shard.dispatch.run(now, &mut touched);
        (self.observer)(false);
    }

    /// Delivers a shard's output to its sockets, the other shards and the control thread.
    fn pass_on(&mut self, number: usize, now: Time) {
        while let Some((id, to)) = self.shards[number].dispatch.poll_move() {
            let shard = &mut self.shards[number];
            let (moved, socket) = shard.dispatch.take(id, now).zip(shard.sockets.remove(id)).expect("it is moving");
            let shard = &mut self.shards[usize::from(to.0)];
            shard.dispatch.adopt(shard.sockets.insert(socket), moved, now);
        }
        let (shard, mut parcels, mut edges) = (&mut self.shards[number], Vec::new(), Vec::new());
        shard.write(now);
        while shard.dispatch.poll_report().is_some() {}
        shard.dispatch.flush_notifications(|notification| {
            match notification {
                Notification::Network(event) => self.topology.handle_event(event, now),
                Notification::Container(ContainerEvent::Opened(container)) => {
                    self.new_containers.push(container.connection);
                    self.link_routes.add_container(container);
                }
                Notification::Container(ContainerEvent::Closed(number)) => {
                    drop(self.link_routes.remove_container(number))
                }
                _ => {}
            }
            Ok(())
        });
        shard.dispatch.flush_parcels(|to, parcel| {
            parcels.push((to, parcel));
            Ok(())
        });
        shard.dispatch.flush_edges(|address, edge| {
            edges.push((address.to_owned(), *edge));
            true
        });
        for (to, parcel) in parcels {
            self.shards[usize::from(to.0)].parcels.push_back((ShardId(number as u16), parcel));
        }
        for shard in self.shards.iter_mut().filter(|_| !edges.is_empty()) {
            edges.iter().for_each(|(address, edge)| shard.dispatch.publish(address, *edge, 0));
            shard.has_work = true;
        }
    }

    /// Returns the numbers of deliveries, mobile addresses and links on all shards.
    pub fn remains(&self) -> [usize; 3] {
        let routers = self.shards.iter().map(|shard| shard.dispatch.router());
        routers.fold([0; 3], |[deliveries, addresses, links], router| {
            // An edge keeps its links to service addresses.
            let mobile = router
                .address_views()
                .filter(|(_, address)| {
                    address.key().starts_with('M')
                        && !address.key().contains("$qd.")
                        && !address.key().ends_with("$management")
                })
                .count();
            [
                deliveries + router.deliveries_len(),
                addresses + mobile,
                links + router.links_len() + router.peer_links_len(),
            ]
        })
    }
}
