//! Simulates waypoints and fallback queues in a broker, with either end lost at any step.

use super::socket::Socket;
use super::{Network, Receiver, Sender, TICK};
use crate::dispatch::autolink::AutoLink;
use crate::dispatch::link_route::Selector;
use crate::dispatch::Profile;
use crate::engine::{self, Engine, Event, LinkAnswer};
use crate::ids::{DeliveryId, LinkHandle, LinkId};
use crate::link::{Direction, Role, Terminus};
use crate::outcome::{Fault, State, StateKind};
use crate::payload::Payload;
use crate::routing::{AddressAttributes, AddressMatch, AddressRule, FlowControl, Phases};
use crate::sim::random::Random;
use crate::time::Time;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

/// The broker calls the queue of each by its index.
const ADDRESSES: [&str; 4] = ["waypoint.a", "waypoint.b", "fallback.a", "fallback.b"];
const DIRECTIONS: [Direction; 2] = [Direction::Incoming, Direction::Outgoing];

struct QueueLink {
    queue: usize,
    direction: Direction,
    partial: Vec<u8>,
    drains: bool,
}

/// Durable queues behind one connection.
struct Broker {
    socket: Socket,
    engine: Engine,
    queues: [VecDeque<Vec<u8>>; ADDRESSES.len()],
    links: BTreeMap<LinkHandle, QueueLink>,
    /// By delivery: the link, the queue and the message.
    unsettled: BTreeMap<u32, (LinkHandle, usize, Vec<u8>)>,
    sent: u32,
    refuses: bool,
}

impl Broker {
    fn connect(network: &mut Network) -> Broker {
        let [socket, far] = Socket::pair(TICK);
        let profile = Profile { role: Role::RouteContainer, ..Profile::default() };
        network.nodes[0].add_connection(far, profile, &network.engine, network.link_capacity, network.now);
        let settings =
            engine::Settings { container_id: "broker".into(), idle_timeout: Duration::ZERO, ..Default::default() };
        let engine = Engine::connect(Arc::new(settings), false, network.now);
        Broker {
            socket,
            engine,
            queues: Default::default(),
            links: BTreeMap::new(),
            unsettled: BTreeMap::new(),
            sent: 0,
            refuses: false,
        }
    }

    fn restart(&mut self, network: &mut Network) {
        self.socket.reset();
        self.requeue(|_| true);
        *self = Broker { queues: std::mem::take(&mut self.queues), ..Broker::connect(network) };
    }

    fn requeue(&mut self, is_lost: impl Fn(LinkHandle) -> bool) {
        self.unsettled.retain(|_, (link, queue, message)| {
            self.queues[*queue].extend(is_lost(*link).then(|| std::mem::take(message)));
            !is_lost(*link)
        });
    }

    fn step(&mut self, now: Time) {
        while let Some(bytes) = self.socket.read(now) {
            self.engine.handle_input(bytes, now);
        }
        while let Some(event) = self.engine.poll_event() {
            self.handle(event);
        }
        for (handle, link) in self.links.iter_mut().filter(|(_, link)| link.direction == Direction::Outgoing) {
            while let Some(message) =
                self.engine.poll_ready(*handle).then(|| self.queues[link.queue].pop_front()).flatten()
            {
                self.sent += 1;
                self.engine.send(
                    *handle,
                    DeliveryId { index: self.sent, generation: 0 },
                    0,
                    false,
                    true,
                    Payload::copied(&message),
                );
                self.unsettled.insert(self.sent, (*handle, link.queue, message));
            }
            if std::mem::take(&mut link.drains) {
                self.engine.drained(*handle);
            }
        }
        if let Some(transmit) = self.socket.is_writable().then(|| self.engine.poll_transmit()).flatten() {
            self.socket.write(&transmit.to_vec(), now);
        }
    }

    fn handle(&mut self, event: Event) -> Option<()> {
        match event {
            Event::Attached { link, .. } if self.refuses => {
                self.engine.refuse_link(link, &Fault::link("amqp:not-found", "no queue"))
            }
            Event::Attached { link, attach } => {
                let Terminus::Node { address: Some(name), .. } = attach.terminus else {
                    panic!("an autolink without an address")
                };
                let (queue, direction) = (name.parse().expect("the external address"), attach.direction?);
                assert!(
                    self.links.values().all(|link| (link.queue, link.direction) != (queue, direction)),
                    "a doubled autolink"
                );
                self.engine.accept_link(link, LinkId { index: 0, generation: 0 }, LinkAnswer::default());
                self.engine.grant(link, 5, false);
                self.links.insert(link, QueueLink { queue, direction, partial: Vec::new(), drains: false });
            }
            Event::LinkEnded { link, .. } => {
                self.links.remove(&link);
                self.requeue(|other| other == link);
            }
            Event::Credit { link, drain, .. } => self.links.get_mut(&link)?.drains = drain,
            Event::Transfer(engine::Transfer { link: handle, wire, payload, more, .. })
            | Event::TransferMore { link: handle, wire, payload, more, .. } => {
                self.engine.payload_released(wire.session, payload.len());
                let link = self.links.get_mut(&handle)?;
                link.partial.extend(payload.to_vec());
                if !more {
                    self.queues[link.queue].push_back(std::mem::take(&mut link.partial));
                    self.engine.dispose_incoming(wire, Some(State::ACCEPTED), true);
                    self.engine.grant(handle, 1, false);
                }
            }
            Event::TransferAborted { link, .. } => {
                self.links.get_mut(&link)?.partial.clear();
                self.engine.grant(link, 1, false);
            }
            Event::ReceiverDisposition { delivery, state, settled: true, .. } => {
                let (_, queue, message) = self.unsettled.remove(&delivery.index)?;
                self.queues[queue].extend((state != Some(State::ACCEPTED)).then_some(message));
            }
            Event::Closed { error } => {
                panic!("the broker's connection closed: {error:?} {:?}", self.engine.close_reason())
            }
            _ => {}
        }
        None
    }
}

struct Run {
    network: Network,
    broker: Broker,
    random: Random,
    senders: Vec<(usize, usize)>,
    receivers: Vec<usize>,
}

impl Run {
    fn new(seed: u64) -> Run {
        let (mut network, mut random) = (Network::new(seed), Random::new(!seed));
        let none = Phases::default();
        for (prefix, phases) in
            [("waypoint", Phases { egress: 1, ..none }), ("fallback", Phases { has_fallback: true, ..none })]
        {
            let rule =
                AddressRule { matches: AddressMatch::Prefix(prefix.into()), attributes: AddressAttributes::default() };
            network.settings.rules.insert(rule.clone()).expect("the prefixes differ");
            network.settings.rules.set_phases(&rule.matches, phases);
        }
        network.settings.flow_control = *random.pick(&[FlowControl::Share, FlowControl::Share, FlowControl::Capacity]);
        (network.link_capacity, network.checks_invariants) = (*random.pick(&[3, 250]), true);
        let shards: Vec<u16> = (0..random.between(1, 3)).map(|_| random.between(1, 3) as u16).collect();
        network.line(&shards, 1);
        let mut run =
            Run { broker: Broker::connect(&mut network), network, random, senders: Vec::new(), receivers: Vec::new() };
        (0..2 * ADDRESSES.len()).for_each(|number| run.set_autolink(number, true));
        run
    }

    fn set_autolink(&mut self, number: usize, exists: bool) {
        let (queue, direction) = (number / 2, DIRECTIONS[number % 2]);
        let is_fallback = ADDRESSES[queue].starts_with("fallback");
        let autolink = Arc::new(AutoLink {
            number: number as u64,
            address: ADDRESSES[queue].into(),
            external_address: Some(queue.to_string()),
            direction,
            phase: u8::from(direction == Direction::Incoming && !is_fallback),
            is_fallback,
            selector: Some(Selector::ContainerId("broker".into())),
        });
        let now = self.network.now;
        self.network.nodes[0].on_each_shard(|dispatch| match exists {
            true => dispatch.add_autolink(autolink.clone(), now),
            false => dispatch.remove_autolink(autolink.number),
        });
    }

    fn advance_until(&mut self, milliseconds: u64, is_done: impl Fn(&Run) -> bool) -> bool {
        (0..milliseconds.div_ceil(2)).any(|_| {
            self.broker.step(self.network.now);
            self.network.advance(2 * TICK);
            is_done(self)
        })
    }

    fn add_sender(&mut self, address: &str) {
        let sender = Sender {
            is_anonymous: self.random.percent(30),
            sizes: vec![100, 100, 100, *self.random.pick(&[100, 100, 80_000])],
            interval: *self.random.pick(&[0, 3, 50]) * TICK,
            ..Sender::new(address, self.random.between(1, 30) as usize)
        };
        let (router, count) = (self.random.below(self.network.nodes.len() as u64) as usize, sender.count);
        self.senders.push((self.network.add_sender(router, sender), count));
    }

    fn add_receiver(&mut self, address: &str) {
        let router = self.random.below(self.network.nodes.len() as u64) as usize;
        self.receivers
            .push(self.network.add_receiver(router, Receiver::new(address, self.random.between(1, 20) as u32)));
    }

    fn disturb(&mut self) {
        let (address, any) = (*self.random.pick(&ADDRESSES), self.random.below(1000) as usize);
        match self.random.below(13) {
            0..=3 => self.add_sender(address),
            4 | 5 => self.add_receiver(address),
            6 | 7 if !self.receivers.is_empty() => {
                self.network.clients[self.receivers.swap_remove(any % self.receivers.len())].disconnect()
            }
            8 if !self.senders.is_empty() => {
                self.network.clients[self.senders.swap_remove(any % self.senders.len()).0].disconnect()
            }
            9 => self.broker.restart(&mut self.network),
            10 => [false, true].into_iter().for_each(|exists| self.set_autolink(any % (2 * ADDRESSES.len()), exists)),
            11 => {
                let fault = self.random.pick(&[Fault::link, Fault::session])("amqp:internal-error", "the queue failed");
                self.broker
                    .links
                    .keys()
                    .skip(any % 8)
                    .take(1)
                    .for_each(|link| self.broker.engine.detach(*link, &fault));
            }
            _ => self.broker.refuses = self.random.percent(40),
        }
    }

    fn have_senders_finished(&self) -> bool {
        self.senders
            .iter()
            .all(|(client, count)| self.network.clients[*client].outcomes.iter().flatten().count() == *count)
    }

    /// Returns the sender and the sequence number of each accepted message.
    fn accepted(&self) -> BTreeSet<(usize, usize)> {
        let clients = self.network.clients.iter().enumerate();
        let all = clients.flat_map(|(sender, client)| {
            client.outcomes.iter().enumerate().map(move |(sequence, outcome)| (sender, sequence, *outcome))
        });
        all.filter(|message| message.2 == Some(StateKind::Accepted)).map(|message| (message.0, message.1)).collect()
    }
}

/// Runs one seed and returns the number of accepted messages.
///
/// # Panics
/// If an autolink is doubled or does not return, a message has no outcome, an accepted one is lost, the broker does not
/// take the messages while there is no consumer, or anything remains in a router at the end.
pub fn run_autolinks(seed: u64) -> usize {
    let mut run = Run::new(seed);
    for _ in 0..40 {
        run.disturb();
        let pause = run.random.skewed(1, 500);
        run.advance_until(pause, |_| false);
    }
    run.broker.refuses = false;
    run.receivers.drain(..).for_each(|receiver| run.network.clients[receiver].disconnect());
    assert!(
        run.advance_until(10_000, |run| run.broker.links.len() == 2 * ADDRESSES.len()),
        "an autolink did not return"
    );
    run.advance_until(3000, |_| false);
    assert!(run.advance_until(30_000, Run::have_senders_finished), "a sender is stuck");

    run.senders.clear();
    let before = run.accepted().len();
    ADDRESSES.into_iter().for_each(|address| run.add_sender(address));
    run.advance_until(30_000, Run::have_senders_finished);
    assert_eq!(
        run.accepted().len() - before,
        run.senders.iter().map(|(_, count)| count).sum::<usize>(),
        "the broker takes every message"
    );

    ADDRESSES.into_iter().for_each(|address| run.add_receiver(address));
    run.advance_until(30_000, |run| {
        run.broker.unsettled.is_empty() && run.broker.queues.iter().all(VecDeque::is_empty)
    });
    let receipts = run.network.clients.iter().flat_map(|client| &client.receipts);
    let received = receipts.map(|receipt| (receipt.sender, receipt.sequence)).collect();
    assert_eq!(run.accepted().difference(&received).next(), None, "an accepted message was lost");

    run.network.clients.iter().for_each(|client| client.disconnect());
    (0..2 * ADDRESSES.len()).for_each(|number| run.set_autolink(number, false));
    let is_clean =
        |run: &Run| run.broker.links.is_empty() && run.network.nodes.iter().all(|node| node.remains()[..2] == [0, 0]);
    assert!(run.advance_until(30_000, is_clean), "a link, delivery or address remains");
    run.accepted().len()
}
