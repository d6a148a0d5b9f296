//! Random life of a router against a shadow of it that is plain enough to be right: a failure prints its seed.
//!
//! Checked: each unsettled delivery has exactly one outcome; order a pair of links; bodies whole; never a delivery
//! beyond a consumer's credit, on a busy link or a blocked session; senders' credit never negative; payload all
//! released; threshold edges are those of a model that watches every depth; nothing left at the end.

use crate::support::{node, settings, terminus, Random};
use ringway::ids::{ConnectionId, DeliveryId, LinkHandle, LinkId, Port, SessionNumber, WireDelivery};
use ringway::limits::STREAM_BYTES_MIN;
use ringway::link::{Direction, ReceiverSettleMode, SenderSettleMode};
use ringway::outcome::{State, StateKind};
use ringway::payload::{Payload, Range};
use ringway::routing::{
    AddressRule, AddressRules, Arrival, Assigned, Attach, FlowControl, Inlet, Marks, Output, Passed, Router,
    RouterSettings, Unit,
};
use ringway::run::{Arrived, Settled};
use ringway::time::Time;
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::time::Duration;

/// What the shadow knows of a delivery that a sender sent.
struct Sent {
    sender: LinkHandle,
    token: Option<DeliveryId>,
    /// The sender waits for an outcome.
    open: bool,
    /// It was told an outcome and is to settle itself.
    to_settle: bool,
    complete: bool,
    /// How much of it a consumer must have when it has it whole.
    bytes: usize,
    outcomes: u32,
}

struct Sender {
    connection: ConnectionId,
    link: LinkId,
    /// None: each message has its own.
    address: Option<&'static str>,
    credit: i64,
    /// The delivery that isn't complete.
    current: Option<u32>,
}

/// A delivery at a consumer.
struct Got {
    consumer: LinkHandle,
    delivery: DeliveryId,
    number: u32,
    bytes: usize,
    settled: bool,
    complete: bool,
    /// Bytes in the engine.
    held: usize,
    whole: bool,
    /// It told an outcome, and waits for the sender.
    said: bool,
    /// It told any state: the router knows its delivery's number.
    spoken: bool,
}

struct Consumer {
    connection: ConnectionId,
    link: LinkId,
    count: u32,
    limit: u32,
    drain: bool,
    busy: Option<usize>,
    last: HashMap<LinkHandle, u32>,
    settled_only: bool,
}

struct World {
    random: Random,
    router: Router,
    now: Time,
    next: u32,
    connections: Vec<ConnectionId>,
    blocked: Vec<ConnectionId>,
    senders: BTreeMap<u32, Sender>,
    consumers: BTreeMap<u32, Consumer>,
    sent: BTreeMap<u32, Sent>,
    got: Vec<Option<Got>>,
    payload: HashMap<ConnectionId, i64>,
    delivered: usize,
    multi: HashMap<u32, u32>,
    /// By address and unit: whether the model is above, and what it and the router raised.
    edges: BTreeMap<(&'static str, Unit), Edges>,
}

#[derive(Default)]
struct Edges {
    above: bool,
    expected: Vec<bool>,
    raised: Vec<bool>,
}

const ADDRESSES: [&str; 4] = ["closest/a", "balanced/b", "multicast/c", "closest/d"];
const NUMBER_BYTES: usize = 8;
/// Marks of all of them, so low that they are often passed.
const COUNT: Marks = Marks { up: 4, down: 1 };
const SIZE: Marks = Marks { up: 100, down: 20 };

impl World {
    fn new(seed: u64, settings: RouterSettings) -> World {
        World {
            random: Random::new(seed),
            router: Router::new(settings, Time::ZERO),
            now: Time::ZERO,
            next: 1,
            connections: Vec::new(),
            blocked: Vec::new(),
            senders: BTreeMap::new(),
            consumers: BTreeMap::new(),
            sent: BTreeMap::new(),
            got: Vec::new(),
            payload: HashMap::new(),
            delivered: 0,
            multi: HashMap::new(),
            edges: BTreeMap::new(),
        }
    }

    fn number(&mut self) -> u32 {
        self.next += 1;
        self.next
    }

    fn step(&mut self) {
        self.now = self.now + Duration::from_micros(self.random.below(3_000) as u64);
        match self.random.below(100) {
            0..3 if self.connections.len() < 6 => self.connect(),
            3 if self.connections.len() > 2 => self.disconnect(),
            4..9 if self.senders.len() < 12 => self.attach_sender(),
            9..14 if self.consumers.len() < 12 => self.attach_consumer(),
            14 => self.detach_sender(),
            15 => self.detach_consumer(),
            16..45 => self.send(),
            45..58 => self.go_on(),
            58..70 => self.flow(),
            70..88 => self.dispose(),
            88..92 => self.settle_by_sender(),
            92..95 => self.block(),
            95 => self.return_credit(),
            96 => {
                if self.router.poll_timeout().is_some_and(|at| at <= self.now) {
                    self.router.handle_timeout(self.now);
                }
            }
            _ => self.transmit(),
        }
        self.drain();
    }

    fn connect(&mut self) {
        let id = ConnectionId { index: self.number(), generation: 0 };
        let capacity = 1 + self.random.below(8) as u32;
        self.router.connection_opened(id, capacity);
        self.connections.push(id);
        self.payload.insert(id, 0);
    }

    fn disconnect(&mut self) {
        let Some(id) = self.random.pick(&self.connections) else { return };
        self.connections.retain(|other| *other != id);
        self.blocked.retain(|other| *other != id);
        let senders: Vec<u32> = self.senders.iter().filter(|(_, s)| s.connection == id).map(|(h, _)| *h).collect();
        senders.into_iter().for_each(|handle| self.forget_sender(handle));
        let consumers: Vec<u32> = self.consumers.iter().filter(|(_, c)| c.connection == id).map(|(h, _)| *h).collect();
        consumers.into_iter().for_each(|handle| self.forget_consumer(handle));
        self.payload.remove(&id);
        self.router.connection_closed(id, self.now);
    }

    fn attach(
        &mut self,
        connection: ConnectionId,
        direction: Direction,
        address: Option<&str>,
        modes: (SenderSettleMode, ReceiverSettleMode),
    ) -> (u32, LinkId) {
        let handle = self.number();
        let terminus = address.map_or_else(|| terminus(None, false), node);
        let attach = Attach {
            port: Port { connection, link: LinkHandle { index: handle, generation: 0 } },
            session: SessionNumber(0),
            direction,
            terminus: &terminus,
            name: "link",
            sender_settle_mode: modes.0,
            receiver_settle_mode: modes.1,
        };
        (handle, self.router.attach(attach, self.now).expect("an attach that is allowed").link)
    }

    fn attach_sender(&mut self) {
        let Some(connection) = self.random.pick(&self.connections) else { return };
        let anonymous = self.random.chance(20);
        let address = self.random.pick(&ADDRESSES).filter(|_| !anonymous);
        let second = self.random.chance(20);
        let mode = if second { ReceiverSettleMode::Second } else { ReceiverSettleMode::First };
        let (handle, link) = self.attach(connection, Direction::Incoming, address, (SenderSettleMode::Mixed, mode));
        self.senders.insert(handle, Sender { connection, link, address, credit: 0, current: None });
    }

    fn attach_consumer(&mut self) {
        let Some(connection) = self.random.pick(&self.connections) else { return };
        let address = self.random.pick(&ADDRESSES);
        let mode = self
            .random
            .pick(&[
                SenderSettleMode::Mixed,
                SenderSettleMode::Mixed,
                SenderSettleMode::Settled,
                SenderSettleMode::Unsettled,
            ])
            .unwrap_or_default();
        let (handle, link) = self.attach(connection, Direction::Outgoing, address, (mode, ReceiverSettleMode::First));
        let consumer = Consumer {
            connection,
            link,
            count: 0,
            limit: 0,
            drain: false,
            busy: None,
            last: HashMap::new(),
            settled_only: mode == SenderSettleMode::Settled,
        };
        self.consumers.insert(handle, consumer);
    }

    fn forget_sender(&mut self, handle: u32) {
        self.senders.remove(&handle);
        for sent in self.sent.values_mut().filter(|sent| sent.sender.index == handle) {
            sent.open = false;
            sent.to_settle = false;
            sent.token = None;
        }
    }

    fn forget_consumer(&mut self, handle: u32) {
        self.consumers.remove(&handle);
        for got in &mut self.got {
            if got.as_ref().is_some_and(|got| got.consumer.index == handle) {
                *got = None;
            }
        }
    }

    /// The router forgets a session without links.
    fn forget_blocked(&mut self) {
        let (senders, consumers) = (&self.senders, &self.consumers);
        self.blocked.retain(|id| {
            senders.values().any(|sender| sender.connection == *id)
                || consumers.values().any(|consumer| consumer.connection == *id)
        });
    }

    fn detach_sender(&mut self) {
        let Some(handle) = self.random.pick(&self.senders.keys().copied().collect::<Vec<_>>()) else { return };
        let link = self.senders[&handle].link;
        self.forget_sender(handle);
        self.forget_blocked();
        self.router.link_ended(link, true, self.now);
    }

    fn detach_consumer(&mut self) {
        let Some(handle) = self.random.pick(&self.consumers.keys().copied().collect::<Vec<_>>()) else { return };
        let link = self.consumers[&handle].link;
        self.forget_consumer(handle);
        self.forget_blocked();
        self.router.link_ended(link, true, self.now);
    }

    /// A body says which message it is of, then fills up.
    fn body(&mut self, number: u32) -> Payload {
        let size = match self.random.below(12) {
            0 => STREAM_BYTES_MIN + self.random.below(1000),
            1 => self.random.below(20_000),
            _ => self.random.below(200),
        };
        let mut bytes = format!("{number:>NUMBER_BYTES$}").into_bytes();
        bytes.resize(NUMBER_BYTES + size, b'.');
        Payload::copied(&bytes)
    }

    fn send(&mut self) {
        let ready: Vec<u32> =
            self.senders.iter().filter(|(_, s)| s.credit > 0 && s.current.is_none()).map(|(h, _)| *h).collect();
        let Some(handle) = self.random.pick(&ready) else { return };
        let (settled, complete) = (self.random.chance(30), self.random.chance(75));
        // As a driver does, mostly: the straight way first, for as many as came together.
        let straight = complete && self.random.chance(80);
        let count = if straight { 1 + self.random.below(6) } else { 1 };
        let sender = LinkHandle { index: handle, generation: 0 };
        let mut run = Vec::new();
        for _ in 0..count.min(self.senders[&handle].credit as usize) {
            let number = self.number();
            let payload = self.body(number);
            let bytes = payload.len();
            let sent = Sent { sender, token: None, open: !settled, to_settle: false, complete, bytes, outcomes: 0 };
            self.sent.insert(number, sent);
            let item = Arrived { delivery_id: number, start: 0, bytes: bytes as u32, delivery: DeliveryId::NONE };
            run.push((item, payload));
        }
        let total: usize = run.iter().map(|(item, _)| item.bytes as usize).sum();
        let sender = self.senders.get_mut(&handle).unwrap();
        sender.credit -= run.len() as i64;
        sender.current = (!complete).then_some(run[0].0.delivery_id);
        let (link, address) = (sender.link, sender.address);
        *self.payload.get_mut(&sender.connection).unwrap() += total as i64;
        let connection = sender.connection;
        let passed = if straight { self.pass(link, address, settled, &run) } else { 0 };
        // What goes the straight way, the driver releases.
        let released: i64 = run[..passed].iter().map(|(item, _)| i64::from(item.bytes)).sum();
        *self.payload.get_mut(&connection).unwrap() -= released;
        run.drain(..passed);
        let queued = if straight && self.random.chance(80) { self.queue(link, settled, &run) } else { 0 };
        run.drain(..queued);
        for (item, payload) in run {
            let to = self.random.pick(&["closest/a", "balanced/b", "multicast/c", "nobody", "unavailable/x"]);
            let to = to.filter(|_| address.is_none());
            let number = item.delivery_id;
            let wire = WireDelivery { session: SessionNumber(0), delivery_id: number };
            let arrival = Arrival { wire, message_format: 0, settled, complete, payload, to };
            let token = self.router.delivery(link, arrival, self.now);
            assert!(token.is_some() || complete, "an incomplete delivery is kept");
            self.sent.get_mut(&number).unwrap().token = token;
            self.watch();
        }
    }

    /// Deliveries go the straight way, as far as it goes and as their consumers' engines have room. How many of them do.
    fn pass(&mut self, link: LinkId, address: Option<&str>, settled: bool, run: &[(Arrived, Payload)]) -> usize {
        let inlet = Inlet { link, session: SessionNumber(0), message_format: 0, settled };
        let mut passed = 0;
        while passed < run.len() {
            let mut items: Vec<Arrived> = run[passed..].iter().map(|(item, _)| *item).collect();
            let room = if self.random.chance(15) { 0 } else { 1 + self.random.below(6) };
            let takes = |_: Port, items: &[Arrived]| {
                assert!(!items.is_empty());
                room.min(items.len())
            };
            let Some(Passed { port, count }) = self.router.pass(&inlet, &mut items, self.now, takes) else {
                break;
            };
            items.truncate(count);
            if settled {
                // Each came and is over.
                items.iter().for_each(|item| self.expect_edges(address.unwrap(), 1, item.bytes));
            }
            for (item, (_, payload)) in items.iter().zip(&run[passed..]) {
                self.sent.get_mut(&item.delivery_id).unwrap().token = (!settled).then_some(item.delivery);
                self.receive(port, item.delivery, settled, true, payload.clone(), false);
            }
            self.watch();
            passed += count;
        }
        passed
    }

    /// Deliveries that didn't go the straight way wait together, as far as they can. How many do.
    fn queue(&mut self, link: LinkId, settled: bool, run: &[(Arrived, Payload)]) -> usize {
        let inlet = Inlet { link, session: SessionNumber(0), message_format: 0, settled };
        let (mut frames, mut items) = (b"head".to_vec(), Vec::new());
        for (item, payload) in run {
            items.push(Arrived { start: frames.len() as u32, ..*item });
            frames.extend(payload.to_vec());
        }
        let usual = self.random.below(run.len() + 1);
        let count = self.router.queue(&inlet, &Range::copied(&frames), &mut items, self.now, |_| usual);
        for item in &items[..count] {
            self.sent.get_mut(&item.delivery_id).unwrap().token = Some(item.delivery);
        }
        self.watch();
        count
    }

    /// Deliveries that wait go to a consumer together, as far as its engine has room.
    fn send_waited(&mut self) -> bool {
        let (mut items, mut payloads) = (Vec::new(), Vec::new());
        let room = if self.random.chance(15) { 0 } else { 1 + self.random.below(6) };
        let takes = |_: Port, items: &[Arrived]| room.min(items.len());
        let Some(Assigned { port, settled, .. }) = self.router.assign_run(&mut items, &mut payloads, takes) else {
            assert!(items.is_empty() && payloads.is_empty());
            return false;
        };
        for (item, payload) in items.into_iter().zip(payloads) {
            assert_eq!(item.bytes as usize, payload.len());
            self.receive(port, item.delivery, settled, true, payload, false);
        }
        self.watch();
        true
    }

    fn go_on(&mut self) {
        let begun: Vec<u32> = self.senders.iter().filter(|(_, s)| s.current.is_some()).map(|(h, _)| *h).collect();
        let Some(handle) = self.random.pick(&begun) else { return };
        let Some(number) = self.senders[&handle].current else { return };
        let token = self.sent[&number].token.expect("an incomplete delivery has a token");
        if self.random.chance(10) {
            self.senders.get_mut(&handle).unwrap().current = None;
            let sent = self.sent.get_mut(&number).unwrap();
            (sent.open, sent.to_settle, sent.token) = (false, false, None);
            self.router.delivery_aborted(token, self.now);
            return;
        }
        let complete = self.random.chance(50);
        let settled = self.random.chance(5);
        let payload = self.body(number);
        let sent = self.sent.get_mut(&number).unwrap();
        sent.bytes += payload.len();
        sent.complete = complete;
        if settled {
            (sent.open, sent.to_settle) = (false, false);
        }
        let sender = self.senders.get_mut(&handle).unwrap();
        *self.payload.get_mut(&sender.connection).unwrap() += payload.len() as i64;
        if complete {
            sender.current = None;
        }
        self.router.delivery_more(token, payload, complete, settled, self.now);
    }

    fn flow(&mut self) {
        let Some(handle) = self.random.pick(&self.consumers.keys().copied().collect::<Vec<_>>()) else { return };
        let credit = self.random.below(6) as u32;
        let drain = self.random.chance(15);
        let consumer = self.consumers.get_mut(&handle).unwrap();
        consumer.limit = consumer.count + credit;
        consumer.drain = drain;
        self.router.credit(consumer.link, consumer.count, consumer.limit, drain, self.now);
    }

    fn outstanding(&self) -> Vec<usize> {
        let open = |got: &Got| !got.settled && !got.said;
        (0..self.got.len()).filter(|at| self.got[*at].as_ref().is_some_and(open)).collect()
    }

    fn dispose(&mut self) {
        let open = self.outstanding();
        let Some(at) = self.random.pick(&open) else { return };
        let kinds = [
            Some(StateKind::Accepted),
            Some(StateKind::Accepted),
            Some(StateKind::Rejected),
            Some(StateKind::Released),
            Some(StateKind::Modified),
            Some(StateKind::Received),
            None,
        ];
        let kind = self.random.pick(&kinds).flatten();
        let settled = kind.is_none() || (kind != Some(StateKind::Received) && self.random.chance(70));
        let mut all = vec![at];
        if settled {
            // One disposition names several, in any order.
            let more = self.random.below(4);
            all.extend(open.iter().copied().filter(|other| *other != at).take(more));
        }
        self.say(&all, kind, settled);
    }

    fn say(&mut self, all: &[usize], kind: Option<StateKind>, settled: bool) {
        let mut items = Vec::new();
        for &at in all {
            let Some(got) = &mut self.got[at] else { continue };
            got.spoken = true;
            if settled {
                got.settled = true;
            } else {
                got.said = kind != Some(StateKind::Received);
            }
            let wire = WireDelivery { session: SessionNumber(1), delivery_id: at as u32 };
            items.push(Settled { delivery: got.delivery, wire, sender_id: 0, bytes: 0 });
        }
        let state = kind.map(|kind| State { kind, encoded: None });
        let outcome = kind.unwrap_or(StateKind::Other);
        let mut left = &mut items[..];
        while let Some(Settled { delivery, wire, .. }) = left.first().copied() {
            let straight = settled && self.random.chance(80);
            let count = match straight.then(|| self.router.settle(left, outcome, self.now)).flatten() {
                Some(told) => {
                    for item in &left[..told.count] {
                        self.hear(told.port.connection, item.sender_id, state.clone(), true);
                    }
                    told.count
                }
                None => {
                    self.router.receiver_disposition(delivery, wire, state.clone(), settled, self.now);
                    1
                }
            };
            self.watch();
            left = &mut left[count..];
        }
    }

    fn settle_by_sender(&mut self) {
        let due: Vec<u32> = self.sent.iter().filter(|(_, sent)| sent.to_settle).map(|(number, _)| *number).collect();
        let open: Vec<u32> = self.sent.iter().filter(|(_, sent)| sent.open).map(|(number, _)| *number).collect();
        let early = self.random.chance(10);
        let Some(number) = self.random.pick(if early { &open } else { &due }) else { return };
        self.settle(number);
    }

    fn settle(&mut self, number: u32) {
        let sent = self.sent.get_mut(&number).unwrap();
        (sent.open, sent.to_settle) = (false, false);
        if let Some(token) = sent.token {
            self.router.sender_disposition(token, None, true, self.now);
        }
    }

    /// A sender answers a drain, or gives credit back by itself.
    fn return_credit(&mut self) {
        let with: Vec<u32> = self.senders.iter().filter(|(_, s)| s.credit > 0).map(|(h, _)| *h).collect();
        let Some(handle) = self.random.pick(&with) else { return };
        let sender = self.senders.get_mut(&handle).unwrap();
        let returned = std::mem::take(&mut sender.credit);
        self.router.sender_drained(sender.link, returned as u32, self.now);
    }

    fn block(&mut self) {
        if self.random.chance(40) {
            let Some(id) = self.random.pick(&self.connections) else { return };
            // An engine says so after a send.
            if !self.blocked.contains(&id) && self.consumers.values().any(|consumer| consumer.connection == id) {
                self.router.session_blocked(id, SessionNumber(0));
                self.blocked.push(id);
            }
        } else if let Some(id) = self.random.pick(&self.blocked) {
            self.unblock(id);
        }
    }

    fn unblock(&mut self, id: ConnectionId) {
        self.blocked.retain(|other| *other != id);
        self.router.session_writable(id, SessionNumber(0), self.now);
    }

    /// Engines put more of what they hold into their outputs.
    fn transmit(&mut self) {
        let busy: Vec<usize> = self.consumers.values().filter_map(|consumer| consumer.busy).collect();
        let Some(at) = self.random.pick(&busy) else { return };
        self.transmit_one(at, false);
    }

    fn transmit_one(&mut self, at: usize, all: bool) {
        let Some(got) = &mut self.got[at] else { return };
        let part = if all || self.random.chance(60) { got.held } else { self.random.below(got.held) };
        got.held -= part;
        let whole = got.complete && got.held == 0;
        if part == 0 && !whole {
            return;
        }
        let (delivery, handle) = (got.delivery, got.consumer.index);
        if whole {
            got.whole = true;
            self.consumers.get_mut(&handle).unwrap().busy = None;
        }
        self.router.payload_sent(delivery, part, whole, self.now);
    }

    /// Applies all outputs and looks whether they are allowed.
    fn drain(&mut self) {
        self.watch();
        loop {
            if self.random.chance(80) && self.send_waited() {
                continue;
            }
            let Some(output) = self.router.poll_output() else { break };
            self.apply(output);
            self.watch();
        }
        self.watch();
        self.router.check_invariants().expect("the invariants hold");
        self.got.iter_mut().for_each(|got| {
            // Over: settled and whole.
            if got.as_ref().is_some_and(|got| got.settled && got.whole) {
                *got = None;
            }
        });
    }

    /// Compares the depths that there are now with the marks, and takes what the router raised.
    fn watch(&mut self) {
        ADDRESSES.into_iter().for_each(|address| self.expect_depth(address, 0, 0));
        let all = &mut self.edges;
        self.router.flush_edges(|address, edge| {
            let address = ADDRESSES.into_iter().find(|known| *known == address).expect("an address with marks");
            let raised = &mut all.entry((address, edge.unit)).or_default().raised;
            // Those of one run that the last ones stand for, too: edges alternate.
            raised.extend((0..=edge.missed).rev().map(|before| edge.increasing == (before % 2 == 0)));
            true
        });
        for (key, edges) in &self.edges {
            assert_eq!(edges.raised, edges.expected, "{key:?}");
        }
    }

    /// Of an address's depth as it is, and as it was for a moment with so much more.
    fn expect_edges(&mut self, address: &str, messages: u64, bytes: u32) {
        let address = ADDRESSES.into_iter().find(|known| *known == address).expect("a known address");
        self.expect_depth(address, messages, bytes.into());
        self.expect_depth(address, 0, 0);
    }

    fn expect_depth(&mut self, address: &'static str, messages: u64, bytes: u64) {
        let view = self.router.address(address);
        let depths = view.map_or((0, 0), |view| (view.depth_messages(), view.depth_bytes()));
        let depths = [(Unit::Messages, depths.0 + messages, COUNT), (Unit::Bytes, depths.1 + bytes, SIZE)];
        for (unit, depth, marks) in depths {
            let edges = self.edges.entry((address, unit)).or_default();
            if !edges.above && depth >= marks.up || edges.above && depth <= marks.down {
                edges.above = !edges.above;
                edges.expected.push(edges.above);
            }
        }
    }

    fn apply(&mut self, output: Output) {
        match output {
            Output::Credit { port, add, .. } => {
                if let Some(sender) = self.senders.get_mut(&port.link.index) {
                    sender.credit += i64::from(add);
                }
            }
            Output::Send { port, delivery, settled, complete, payload, .. } => {
                let slow = !complete || self.random.chance(15);
                self.receive(port, delivery, settled, complete, payload, slow);
                if slow {
                    self.router.link_busy(self.consumers[&port.link.index].link);
                }
            }
            Output::SendMore { port, delivery, complete, payload } => {
                let consumer = &self.consumers[&port.link.index];
                let at = consumer.busy.expect("more of what is under way");
                let got = self.got[at].as_mut().unwrap();
                assert_eq!(got.delivery, delivery);
                got.bytes += payload.len();
                got.held += payload.len();
                got.complete = complete;
                let link = consumer.link;
                self.check_whole(at);
                self.router.link_busy(link);
            }
            Output::SendAbort { port, delivery } => {
                let consumer = self.consumers.get_mut(&port.link.index).unwrap();
                let at = consumer.busy.expect("what is aborted is under way");
                assert_eq!(self.got[at].as_ref().unwrap().delivery, delivery);
                if self.random.chance(50) {
                    consumer.busy = None;
                    self.got[at] = None;
                } else {
                    let got = self.got[at].as_mut().unwrap();
                    (got.complete, got.settled, got.held) = (true, true, 0);
                    let link = consumer.link;
                    self.router.link_busy(link);
                }
            }
            Output::DisposeIncoming { port, wire, state, settled } => {
                let connection = port.connection;
                self.hear(connection, wire.delivery_id, state, settled)
            }
            Output::DisposeOutgoing { wire, settled, .. } => {
                if let Some(got) = &mut self.got[wire.delivery_id as usize] {
                    assert!(got.spoken, "the consumer has spoken before");
                    got.settled |= settled;
                }
            }
            Output::Drained { port } => {
                let consumer = self.consumers.get_mut(&port.link.index).expect("a consumer that is there");
                assert!(consumer.drain, "who drains is answered, once");
                consumer.drain = false;
                consumer.count = consumer.limit;
            }
            Output::Detach { .. } => panic!("no link is at fault"),
            Output::PlacesLent { .. } => {}
            Output::PayloadReleased { connection, bytes, .. } => {
                let left = self.payload.get_mut(&connection).expect("an open connection");
                *left -= bytes as i64;
                assert!(*left >= 0, "more payload is released than came");
            }
        }
    }

    /// A consumer gets a delivery. `slow`: that makes its link busy.
    fn receive(
        &mut self,
        port: Port,
        delivery: DeliveryId,
        settled: bool,
        complete: bool,
        payload: Payload,
        slow: bool,
    ) {
        let at = self.got.len();
        let consumer = self.consumers.get_mut(&port.link.index).expect("a consumer that is there");
        assert!(consumer.limit.wrapping_sub(consumer.count) as i32 > 0, "within the consumer's credit");
        assert!(consumer.busy.is_none(), "one delivery at a time");
        assert!(!self.blocked.contains(&consumer.connection), "not on a blocked session");
        assert!(settled || !consumer.settled_only, "settled, as the consumer asked");
        consumer.count = consumer.count.wrapping_add(1);
        let body = payload.to_vec();
        let number: u32 = String::from_utf8(body[..NUMBER_BYTES].to_vec()).unwrap().trim().parse().unwrap();
        let sent = &self.sent[&number];
        let last = consumer.last.insert(sent.sender, number);
        assert!(last.is_none_or(|last| last < number), "order is kept from {last:?} to {number}");
        *self.multi.entry(number).or_default() += 1;
        if slow {
            consumer.busy = Some(at);
        }
        let consumer = port.link;
        let held = if slow { body.len() } else { 0 };
        let whole = !slow;
        let got = Got {
            consumer,
            delivery,
            number,
            bytes: body.len(),
            settled,
            complete,
            held,
            whole,
            said: false,
            spoken: false,
        };
        self.got.push(Some(got));
        self.delivered += 1;
        self.check_whole(at);
    }

    fn check_whole(&self, at: usize) {
        let got = self.got[at].as_ref().unwrap();
        let sent = &self.sent[&got.number];
        if got.complete {
            assert!(sent.complete, "whole only when it was sent whole");
            assert_eq!(got.bytes, sent.bytes, "the whole body");
        }
    }

    fn hear(&mut self, connection: ConnectionId, number: u32, state: Option<State>, settled: bool) {
        let sent = self.sent.get_mut(&number).expect("a delivery that was sent");
        let sender = self.senders.get(&sent.sender.index).expect("a sender that is there");
        assert_eq!(sender.connection, connection);
        assert!(sent.open || sent.to_settle, "delivery {number} had its end already");
        let outcome = state.as_ref().is_none_or(|state| state.kind != StateKind::Received);
        if outcome {
            sent.outcomes += 1;
            let again = sent.to_settle && settled;
            assert!(sent.outcomes == 1 || again, "one outcome");
        }
        if settled {
            (sent.open, sent.to_settle) = (false, false);
        } else if outcome {
            (sent.open, sent.to_settle) = (false, true);
        }
    }

    /// Everybody finishes what is begun; then nothing may be left.
    fn finish(&mut self) {
        for id in self.blocked.clone() {
            self.unblock(id);
            self.drain();
        }
        let mut rounds = VecDeque::from([(); 200]);
        while rounds.pop_front().is_some() {
            let handles: Vec<u32> = self.senders.keys().copied().collect();
            for handle in handles {
                if let Some(number) = self.senders[&handle].current {
                    let token = self.sent[&number].token.unwrap();
                    self.sent.get_mut(&number).unwrap().complete = true;
                    self.senders.get_mut(&handle).unwrap().current = None;
                    self.router.delivery_more(token, Payload::new(), true, false, self.now);
                    self.drain();
                }
            }
            let busy: Vec<usize> = self.consumers.values().filter_map(|consumer| consumer.busy).collect();
            for at in busy {
                self.transmit_one(at, true);
                self.drain();
            }
            for at in self.outstanding() {
                self.say(&[at], Some(StateKind::Accepted), true);
                self.drain();
            }
            let due: Vec<u32> = self.sent.iter().filter(|(_, sent)| sent.to_settle).map(|(n, _)| *n).collect();
            for number in due {
                self.settle(number);
                self.drain();
            }
            let handles: Vec<u32> = self.consumers.keys().copied().collect();
            for handle in handles {
                let consumer = self.consumers.get_mut(&handle).unwrap();
                (consumer.limit, consumer.drain) = (consumer.count + 50, false);
                self.router.credit(consumer.link, consumer.count, consumer.limit, false, self.now);
                self.drain();
            }
        }
        let open: Vec<_> = self.sent.iter().filter(|(_, sent)| sent.open || sent.to_settle).map(|(n, _)| n).collect();
        // Where nobody has ever taken anything, what is there waits.
        assert!(open.is_empty(), "no outcome for {open:?}");
        assert_eq!(self.router.deliveries_len(), 0);
        assert!(self.payload.values().all(|left| *left == 0), "payload that is not released: {:?}", self.payload);
        while let Some(id) = self.connections.pop() {
            self.router.connection_closed(id, self.now);
            self.senders.retain(|_, sender| sender.connection != id);
            self.consumers.retain(|_, consumer| consumer.connection != id);
            self.payload.remove(&id);
            self.drain();
        }
        self.router.check_empty().expect("nothing is left");
    }
}

fn live(seed: u64, steps: usize, settings: RouterSettings) -> usize {
    let mut world = World::new(seed, settings);
    for _ in 0..3 {
        world.connect();
    }
    for _ in 0..steps {
        world.step();
        assert!(world.senders.values().all(|sender| sender.credit >= 0));
    }
    world.finish();
    world.delivered
}

/// `ROUTING_SEED` runs one, `ROUTING_SEEDS` that many.
fn seeds() -> std::ops::Range<u64> {
    let number = |name| std::env::var(name).ok().and_then(|text: String| text.parse::<u64>().ok());
    match number("ROUTING_SEED") {
        Some(seed) => seed..seed + 1,
        None => 0..number("ROUTING_SEEDS").unwrap_or(25),
    }
}

/// The usual rules, with marks on every address.
fn rules() -> AddressRules {
    let watched = |rule: &AddressRule| {
        let mut rule = rule.clone();
        (rule.attributes.alert_count, rule.attributes.alert_size) = (Some(COUNT), Some(SIZE));
        rule
    };
    AddressRules::new(settings().rules.rules().map(watched).collect()).expect("rules")
}

fn run(flow_control: FlowControl, credit_slack_percent: u32) {
    live_all(seeds(), 1_000, flow_control, credit_slack_percent);
}

fn live_all(seeds: std::ops::Range<u64>, steps: usize, flow_control: FlowControl, credit_slack_percent: u32) {
    // Short enough for it to happen within a life.
    let multicast_stall = Duration::from_millis(50);
    let settings =
        || RouterSettings { flow_control, credit_slack_percent, multicast_stall, rules: rules(), ..settings() };

    let mut delivered = 0;
    for seed in seeds {
        let one = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| live(seed, steps, settings())));
        delivered += one.unwrap_or_else(|panic| {
            eprintln!("seed {seed}: ROUTING_SEED={seed} repeats it");
            std::panic::resume_unwind(panic)
        });
    }
    assert!(delivered > 0);
    println!("{delivered} deliveries");
}

#[test]
fn by_capacity() {
    run(FlowControl::Capacity, 100);
}

#[test]
fn by_share() {
    run(FlowControl::Share, 100);
}

#[test]
fn by_share_without_slack() {
    run(FlowControl::Share, 0);
}

/// Edges above all: as many different beginnings and ends.
#[test]
fn a_thousand_short_lives() {
    live_all(0..1_000, 100, FlowControl::Share, 100);
}
