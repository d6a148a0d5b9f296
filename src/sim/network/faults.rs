//! A seeded run: traffic under partitions, restarts and cost changes, then traffic on the settled network.

use super::client::Behavior;
use super::{Client, Network, Receiver, Sender};
use crate::outcome::StateKind;
use crate::routing::FlowControl;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const ADDRESSES: [&str; 5] = ["balanced.0", "balanced.1", "closest.0", "multicast.0", "multicast.1"];
const UNREACHABLE: u32 = u32::MAX / 4;
/// An RA lost in a partition is repeated within 5 s, and a request that failed until then within 4 s more.
const SETTLING: Duration = Duration::from_secs(10);
const PATIENCE: Duration = Duration::from_secs(120);

/// Runs a random network of 2 to 8 routers. Returns the number of messages delivered.
///
/// # Panics
/// - At any time: a message is duplicated, corrupted or loops, an outcome is missing or is not a receiver's.
/// - On the settled network: a message is lost, reordered or takes a path that is not a shortest one.
/// - At the end: a delivery, address or link remains.
pub fn run(seed: u64) -> usize {
    run_with_edges(seed, 0)
}

/// Like [`run`], with this many edge routers in addition. A subscriber on an edge may get a multicast message once per
/// uplink, because the new interior cannot know what the previous one delivered.
pub fn run_with_edges(seed: u64, edges: usize) -> usize {
    let mut network = Network::new(seed);
    network.build(edges);
    // Each edge that lost its uplink, with the number of clients at that time.
    let mut failovers = Vec::new();
    for _ in 0..network.random.between(0, 8) {
        network.add_random_sender(true);
        let pause = network.random.skewed(1, 1000);
        network.advance(Duration::from_millis(pause));
        let uplinks = network.links.iter().filter(|link| network.nodes[link.ends[0]].uplink() == Some(link.ends[1]));
        let uplinks: Vec<_> = uplinks.map(|link| (link.ends[0], link.socket.clone())).collect();
        network.inject_fault();
        let lost = uplinks.into_iter().filter(|(_, socket)| socket.is_reset());
        failovers.extend(lost.map(|(edge, _)| (edge, network.clients.len())));
    }
    network.advance(SETTLING);
    let distances = network.distances();
    network.check_routes(&distances);
    let first_settled = network.clients.len();
    for _ in 0..4 {
        network.add_random_sender(false);
    }
    network.advance_until(PATIENCE, |network| network.unfinished(first_settled, &distances).is_none());
    let unfinished = network.unfinished(first_settled, &distances);
    assert!(
        unfinished.is_none(),
        "unfinished: {:?}",
        unfinished.map(|client| (client.router, &client.behavior, &client.outcomes))
    );
    network.advance(Duration::from_millis(500));
    for sender in 0..network.clients.len() {
        network.check_deliveries(sender, &failovers, (sender >= first_settled).then_some(&distances));
    }
    network.check_teardown();
    network.clients.iter().map(|client| client.receipts.len()).sum()
}

impl Network {
    fn build(&mut self, edges: usize) {
        self.checks_invariants = self.random.percent(25);
        self.settings.flow_control = if self.random.percent(80) { FlowControl::Share } else { FlowControl::Capacity };
        for router in 0..self.random.between(2, if edges > 0 { 3 } else { 8 }) {
            let (shards, earlier) = (self.random.between(1, 3), self.random.below(router));
            self.add_router(shards as u16);
            self.connect_randomly([router as usize, earlier as usize]);
            let ends = [self.pick_router(), self.pick_router()];
            self.connect_randomly(ends);
        }
        let interiors = self.nodes.len() as u64;
        for _ in 0..edges {
            let shards = self.random.between(1, 3) as u16;
            let edge = self.add_edge_router(shards);
            for _ in 0..self.random.between(1, 2) {
                let interior = self.random.below(interiors) as usize;
                self.connect_randomly([edge, interior]);
            }
        }
        for _ in 0..self.random.between(4, 14) {
            self.add_random_receiver();
        }
        self.advance(Duration::from_secs(3));
    }

    fn pick_router(&mut self) -> usize {
        self.random.below(self.nodes.len() as u64) as usize
    }

    fn vary_connection(&mut self) {
        self.link_capacity = *self.random.pick(&[2, 10, 250, 250]);
        self.latency = Duration::from_millis(self.random.skewed(1, 30));
        self.engine.max_frame_size = *self.random.pick(&[2048, 16_384, 16_384, 200_000]);
        self.engine.max_session_frames = self.random.percent(20).then_some(16);
        self.engine.strip_outgoing = self.random.percent(30);
    }

    fn connect_randomly(&mut self, ends: [usize; 2]) {
        self.vary_connection();
        let cost = *self.random.pick(&[1, 1, 1, 2, 3, 100]);
        if ends[0] != ends[1] && !self.edges.contains(&ends[1]) {
            self.connect(ends, cost);
        }
    }

    fn add_random_receiver(&mut self) {
        self.vary_connection();
        let (router, random) = (self.pick_router(), &mut self.random);
        let address = if random.percent(15) { "" } else { *random.pick(&ADDRESSES) };
        let receiver = Receiver {
            service_time: Some(Duration::from_millis(random.skewed(0, 20))),
            outcome: if random.percent(85) { StateKind::Accepted } else { StateKind::Rejected },
            ..Receiver::new(address, random.skewed(1, 300) as u32)
        };
        self.add_receiver(router, receiver);
    }

    fn add_random_sender(&mut self, is_paced: bool) {
        self.vary_connection();
        let (router, random) = (self.pick_router(), &mut self.random);
        let addresses: Vec<&str> = self.clients.iter().filter_map(|client| client.address.as_deref()).collect();
        let (address, count) = (*random.pick(&addresses), random.between(1, 60) as usize);
        let size_max = *random.pick(&[100, 100, 5000, 300_000]);
        let sender = Sender {
            is_anonymous: random.percent(30),
            is_presettled: random.percent(30),
            priority: random.percent(30).then(|| random.below(12) as u8),
            sizes: (0..7).map(|_| random.skewed(8, size_max) as usize).collect(),
            interval: Duration::from_millis(random.skewed(0, if is_paced { 60 } else { 3 })),
            aborts: random.percent(25).then(|| random.below(count as u64) as usize),
            settles_first: random.percent(10),
            ..Sender::new(address, count)
        };
        self.add_sender(router, sender);
    }

    fn inject_fault(&mut self) {
        let (router, other) = (self.pick_router(), self.pick_router());
        let attached: Vec<[usize; 2]> =
            self.links.iter().map(|link| link.ends).filter(|ends| ends.contains(&router)).collect();
        match (self.random.below(7), attached.first()) {
            (0, Some(&ends)) => self.disconnect(ends),
            // A change of cost.
            (1, Some(&ends)) => {
                self.disconnect(ends);
                self.connect_randomly(ends);
            }
            (2, _) => {
                let shards = self.random.between(1, 3) as u16;
                self.nodes[router] = self.start_node(router, shards);
                self.links.retain(|link| !link.socket.is_reset());
                if self.edges.contains(&router) {
                    // An interior refuses the new instance until it has noticed the loss of the old one.
                    self.advance(Duration::from_millis(50));
                }
                attached.into_iter().for_each(|ends| self.connect_randomly(ends));
            }
            (3, _) => self.random.pick(&self.clients).disconnect(),
            (4, _) => self.add_random_receiver(),
            _ => self.connect_randomly([router, other]),
        }
    }

    /// Returns the interior router through which a router's clients reach the network, or else the router itself.
    fn interior_of(&self, router: usize) -> usize {
        self.nodes[router].uplink().unwrap_or(router)
    }

    fn link_cost(&self, from: usize, to: usize) -> u32 {
        if self.edges.contains(&from) || self.edges.contains(&to) {
            return if self.interior_of(from) == self.interior_of(to) { 0 } else { UNREACHABLE };
        }
        let direct = self.links.iter().filter(|link| link.ends == [from, to] || link.ends == [to, from]);
        direct.map(|link| link.cost).min().unwrap_or(if from == to { 0 } else { UNREACHABLE })
    }

    /// Computes all shortest paths by Floyd-Warshall, independently of the routers.
    fn distances(&self) -> Vec<Vec<u32>> {
        let routers = || 0..self.nodes.len();
        let mut costs: Vec<Vec<u32>> =
            routers().map(|from| routers().map(|to| self.link_cost(from, to)).collect()).collect();
        for via in routers() {
            for (from, to) in routers().flat_map(|from| routers().map(move |to| (from, to))) {
                costs[from][to] = costs[from][to].min(costs[from][via] + costs[via][to]);
            }
        }
        costs
    }

    fn check_routes(&self, distances: &[Vec<u32>]) {
        for (from, table) in self.nodes.iter().map(|node| node.routes()).enumerate() {
            if self.edges.contains(&from) {
                assert_eq!(
                    self.nodes[from].uplink().is_some(),
                    self.links.iter().any(|link| link.ends[0] == from),
                    "uplink of R{from}"
                );
                continue;
            }
            for to in (0..self.nodes.len()).filter(|to| *to != from && !self.edges.contains(to)) {
                let route = table.index_of(&format!("R{to}")).and_then(|index| table.route(index));
                assert_eq!(
                    route.map_or(UNREACHABLE, |route| route.cost),
                    distances[from][to],
                    "cost from R{from} to R{to}"
                );
            }
        }
    }

    fn reachable_receivers<'a>(&'a self, sender: &'a Sender, costs: &'a [u32]) -> impl Iterator<Item = &'a Client> {
        self.clients.iter().filter(move |client| {
            let consumes =
                matches!(client.behavior, Behavior::Receive(_)) && client.address.as_ref() == Some(&sender.address);
            consumes && client.is_connected() && costs[client.router] < UNREACHABLE
        })
    }

    /// Returns a sender that lacks credit or an outcome, or one on the settled network whose messages have not all arrived.
    fn unfinished(&self, first_settled: usize, distances: &[Vec<u32>]) -> Option<&Client> {
        let is_unfinished = |(number, client): &(usize, &Client)| {
            let Behavior::Send(sender) = &client.behavior else { return false };
            let receivers = || self.reachable_receivers(sender, &distances[client.router]);
            let copies = receivers().count().min(if sender.address.starts_with("multicast") { usize::MAX } else { 1 });
            let is_open =
                |(sequence, outcome): (usize, &Option<_>)| outcome.is_none() && sender.aborts != Some(sequence);
            let arrived =
                || receivers().flat_map(|client| &client.receipts).filter(|receipt| receipt.sender == *number).count();
            copies > 0 && client.outcomes.len() < sender.count
                || !sender.is_presettled && client.outcomes.iter().enumerate().any(is_open)
                || *number >= first_settled
                    && arrived() < copies * (sender.count - usize::from(sender.aborts.is_some()))
        };
        self.clients
            .iter()
            .enumerate()
            .filter(|(_, client)| client.is_connected())
            .find(is_unfinished)
            .map(|(_, client)| client)
    }

    /// Checks one sender's messages. `distances` is given if the network did not change while they were sent.
    fn check_deliveries(&self, number: usize, failovers: &[(usize, usize)], distances: Option<&[Vec<u32>]>) {
        let Client { behavior: Behavior::Send(sender), router: ingress, outcomes, .. } = &self.clients[number] else {
            return;
        };
        let mut verdicts: BTreeMap<usize, Vec<StateKind>> = BTreeMap::new();
        for client in &self.clients {
            let Behavior::Receive(receiver) = &client.behavior else { continue };
            let (mut seen, mut latest) = (vec![0; sender.count], BTreeMap::new());
            let uplinks =
                1 + failovers.iter().filter(|(edge, clients)| *edge == client.router && number < *clients).count();
            for receipt in client.receipts.iter().filter(|receipt| receipt.sender == number) {
                let context = (sender, receipt);
                assert_eq!(client.address.as_ref(), Some(&sender.address));
                seen[receipt.sequence] += 1;
                assert!(seen[receipt.sequence] <= uplinks, "duplicate: {context:?}");
                assert_ne!(sender.aborts, Some(receipt.sequence), "an aborted message arrived");
                assert_eq!(BTreeSet::from_iter(&receipt.trace).len(), receipt.trace.len(), "loop: {context:?}");
                assert!(
                    sender.settles_first || receipt.is_presettled == sender.is_presettled,
                    "settlement: {context:?}"
                );
                verdicts.entry(receipt.sequence).or_default().push(receiver.outcome);
                let Some(costs) = distances.map(|all| &all[*ingress]).filter(|_| !receipt.trace.is_empty()) else {
                    continue;
                };
                let cost: u32 = receipt.trace.windows(2).map(|hop| self.link_cost(hop[0], hop[1])).sum();
                assert_eq!(
                    (receipt.trace[0], cost),
                    (self.interior_of(*ingress), costs[client.router]),
                    "path: {context:?}"
                );
                assert!(latest.insert(&receipt.trace, receipt.sequence) < Some(receipt.sequence), "order: {context:?}");
                let has_closer = self.reachable_receivers(sender, costs).any(|other| costs[other.router] < cost);
                assert!(!(has_closer && sender.address.starts_with("closest")), "not the closest: {context:?}");
            }
        }
        for (sequence, outcome) in outcomes.iter().enumerate() {
            let verdicts = verdicts.remove(&sequence).unwrap_or_default();
            let is_multicast = sender.address.starts_with("multicast");
            assert!(is_multicast || verdicts.len() <= 1, "duplicate: {sequence} of {sender:?}");
            let is_truthful = match outcome {
                Some(kind @ (StateKind::Accepted | StateKind::Rejected)) => verdicts.contains(kind),
                Some(StateKind::Released) => verdicts.is_empty(),
                Some(StateKind::Modified) => distances.is_none(),
                Some(_) => sender.settles_first,
                None => true,
            };
            assert!(is_truthful, "{outcome:?} for {sequence} of {sender:?}; the receivers said {verdicts:?}");
        }
    }

    fn check_teardown(&mut self) {
        self.checks_invariants = true;
        for stage in 1..=3 {
            match stage {
                2 => self.clients.iter().for_each(Client::disconnect),
                3 => self.links.iter().for_each(|link| link.socket.reset()),
                _ => {}
            }
            let is_clean = |network: &Network| {
                network.nodes.iter().all(|node| node.remains()[..stage].iter().all(|count| *count == 0))
            };
            let remains = |network: &Network| network.nodes.iter().map(|node| node.remains()).collect::<Vec<_>>();
            assert!(
                self.advance_until(PATIENCE, is_clean),
                "stage {stage}: deliveries, addresses, links: {:?}",
                remains(self)
            );
        }
    }
}
