//! Clients with one link each, which record what they send and receive.

use super::socket::Socket;
use crate::engine::{self, Engine, Event, LinkOffer, Sent, Source, Target};
use crate::ids::{DeliveryId, LinkHandle, LinkId, WireDelivery};
use crate::link::{Direction, Terminus};
use crate::outcome::{State, StateKind};
use crate::payload::Payload;
use crate::time::Time;
use crate::wire::annotations::RouterAnnotations;
use crate::wire::message::Head;
use crate::wire::preamble::Preamble;
use crate::wire::value::{code, Reader, Value};
use crate::wire::{descriptor, encode};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

#[derive(Clone, Debug, Default)]
pub struct Sender {
    pub address: String,
    pub count: usize,
    pub is_anonymous: bool,
    pub is_presettled: bool,
    pub priority: Option<u8>,
    /// The body sizes, used in rotation.
    pub sizes: Vec<usize>,
    pub interval: Duration,
    /// This message is aborted after its last byte.
    pub aborts: Option<usize>,
    /// Each message is settled right after it is sent.
    pub settles_first: bool,
}

impl Sender {
    pub fn new(address: &str, count: usize) -> Sender {
        Sender { address: address.into(), count, sizes: vec![16], ..Sender::default() }
    }

    fn encode(&self, client: usize, sequence: usize) -> Payload {
        let mut out = Vec::new();
        if let Some(priority) = self.priority {
            encode::descriptor(&mut out, descriptor::HEADER);
            out.extend([code::LIST8, 4, 2, code::NULL, code::UBYTE, priority]);
        }
        if self.is_anonymous {
            encode::descriptor(&mut out, descriptor::PROPERTIES);
            let list = encode::begin(&mut out);
            out.extend([code::NULL; 2]);
            encode::string(&mut out, &self.address);
            encode::finish(&mut out, list, code::LIST8, 3);
        }
        encode::descriptor(&mut out, descriptor::DATA);
        encode::binary(&mut out, &body(client, sequence, self.sizes[sequence % self.sizes.len()]));
        Payload::copied(&out)
    }
}

fn body(client: usize, sequence: usize, size: usize) -> Vec<u8> {
    ((client as u64) << 32 | sequence as u64).to_be_bytes().repeat(size.div_ceil(8))
}

#[derive(Clone, Debug)]
pub struct Receiver {
    /// Empty for a dynamic source.
    pub address: String,
    pub credit: u32,
    /// The time per message, after which it is settled and its credit renewed. `None` never settles.
    pub service_time: Option<Duration>,
    pub outcome: StateKind,
    /// It stops reading from its socket in the middle of its first large message.
    pub stalls: bool,
}

impl Receiver {
    pub fn new(address: &str, credit: u32) -> Receiver {
        Receiver {
            address: address.into(),
            credit,
            service_time: Some(Duration::ZERO),
            outcome: StateKind::Accepted,
            stalls: false,
        }
    }
}

#[derive(Clone, Debug)]
pub(super) enum Behavior {
    Send(Sender),
    Receive(Receiver),
}

/// A message from a [`Sender`] that arrived intact.
#[derive(Clone, Debug)]
pub struct Receipt {
    pub sender: usize,
    pub sequence: usize,
    pub is_presettled: bool,
    /// The routers that it passed through. Empty if the listener strips annotations.
    pub trace: Vec<usize>,
}

pub struct Client {
    /// One entry per message sent.
    pub outcomes: Vec<Option<StateKind>>,
    pub receipts: Vec<Receipt>,
    /// Messages that a router sent itself.
    pub events: Vec<Vec<u8>>,
    /// The address in the router's attach.
    pub address: Option<String>,
    /// The condition with which the router ended the link.
    pub error: Option<String>,
    pub(super) behavior: Behavior,
    pub(super) router: usize,
    number: usize,
    socket: Socket,
    engine: Engine,
    link: Option<LinkHandle>,
    partial: Vec<u8>,
    /// When each received message is done with.
    in_service: VecDeque<(Time, Option<WireDelivery>)>,
    next_send: Option<Time>,
    drains: bool,
    has_work: bool,
}

fn delivery(sequence: usize) -> DeliveryId {
    DeliveryId { index: sequence as u32, generation: 0 }
}

impl Client {
    pub(super) fn new(number: usize, router: usize, behavior: Behavior, socket: Socket, now: Time) -> Client {
        let settings = engine::Settings { idle_timeout: Duration::ZERO, ..engine::Settings::default() };
        Client {
            outcomes: Vec::new(),
            receipts: Vec::new(),
            events: Vec::new(),
            address: None,
            error: None,
            behavior,
            router,
            number,
            socket,
            engine: Engine::connect(Arc::new(settings), false, now),
            link: None,
            partial: Vec::new(),
            in_service: VecDeque::new(),
            next_send: None,
            drains: false,
            has_work: true,
        }
    }

    pub fn disconnect(&self) {
        self.socket.reset();
    }

    pub(super) fn is_connected(&self) -> bool {
        !self.socket.is_reset()
    }

    pub(super) fn deadline(&self) -> Option<Time> {
        let is_stalled =
            matches!(&self.behavior, Behavior::Receive(receiver) if receiver.stalls && !self.partial.is_empty());
        let times = [
            self.has_work.then_some(Time::ZERO),
            self.socket.deadline(),
            self.next_send,
            self.in_service.front().map(|(at, _)| *at),
        ];
        crate::time::earliest(times).filter(|_| self.is_connected() && !is_stalled)
    }

    pub(super) fn step(&mut self, now: Time) {
        if self.deadline().is_none_or(|at| at > now) {
            return;
        }
        while let Some(bytes) = self.socket.read(now) {
            self.engine.handle_input(bytes, now);
        }
        while let Some(event) = self.engine.poll_event() {
            self.handle(event, now);
        }
        if let Some(link) = self.link {
            self.send(link, now);
            self.settle(link, now);
        }
        let transmit = self.socket.is_writable().then(|| self.engine.poll_transmit()).flatten();
        self.has_work = transmit.is_some() || !self.socket.is_writable() || self.engine.has_work();
        self.socket.write(&transmit.unwrap_or_default().to_vec(), now);
    }

    fn handle(&mut self, event: Event, now: Time) {
        match event {
            Event::Opened(_) => self.attach(),
            Event::LinkAnswered { attach, .. } => {
                if let Terminus::Node { address, .. } = attach.terminus {
                    self.address = address;
                }
            }
            Event::LinkEnded { error, .. } => (self.link, self.error) = (None, error.map(|error| error.condition)),
            Event::Credit { drain, .. } => self.drains = drain,
            Event::Transfer(engine::Transfer { wire, payload, more, settled, .. })
            | Event::TransferMore { wire, payload, more, settled, .. } => {
                self.engine.payload_released(wire.session, payload.len());
                self.partial.extend_from_slice(&payload.to_vec());
                if !more {
                    self.receive((!settled).then_some(wire), now);
                }
            }
            Event::TransferAborted { link, .. } => {
                self.partial.clear();
                self.engine.grant(link, 1, false);
            }
            Event::ReceiverDisposition { delivery, state, settled: true, .. } => {
                self.outcomes[delivery.index as usize] = Some(state.map_or(StateKind::Other, |state| state.kind));
            }
            Event::Closed { error } => {
                panic!("client {} was closed: {error:?} {:?}", self.number, self.engine.close_reason())
            }
            _ => {}
        }
    }

    fn attach(&mut self) {
        let (mut source, mut target) = (Source::default(), Target::default());
        let direction = match &self.behavior {
            Behavior::Send(sender) => {
                target.address = (!sender.is_anonymous).then_some(&sender.address);
                Direction::Outgoing
            }
            Behavior::Receive(receiver) => {
                source.dynamic = receiver.address.is_empty();
                source.address = (!source.dynamic).then_some(&receiver.address);
                Direction::Incoming
            }
        };
        let (sender_settle_mode, receiver_settle_mode) = Default::default();
        let offer = LinkOffer { name: "link", direction, source, target, sender_settle_mode, receiver_settle_mode };
        let session = self.engine.begin_session().expect("the connection is open");
        self.link = self.engine.attach_link(session, LinkId { index: 0, generation: 0 }, &offer);
        if let (Some(link), Behavior::Receive(receiver)) = (self.link, &self.behavior) {
            self.engine.grant(link, receiver.credit, false);
        }
    }

    fn send(&mut self, link: LinkHandle, now: Time) {
        let Behavior::Send(sender) = &self.behavior else { return };
        if self.next_send.take_if(|at| *at <= now).is_some() && sender.aborts == Some(self.outcomes.len() - 1) {
            self.engine.send_abort(link, delivery(self.outcomes.len() - 1));
        }
        while self.next_send.is_none() && self.outcomes.len() < sender.count && self.engine.poll_ready(link) {
            let sequence = self.outcomes.len();
            let complete = sender.aborts != Some(sequence);
            self.outcomes.push(None);
            let sent = self.engine.send(
                link,
                delivery(sequence),
                0,
                sender.is_presettled,
                complete,
                sender.encode(self.number, sequence),
            );
            if sender.settles_first && sent != Sent::Partly {
                self.engine.dispose_sent(link, delivery(sequence), None, true);
            }
            self.next_send = (!complete || !sender.interval.is_zero()).then_some(now + sender.interval);
        }
        if std::mem::take(&mut self.drains) {
            self.engine.drained(link);
        }
    }

    fn receive(&mut self, unsettled: Option<WireDelivery>, now: Time) {
        if let Behavior::Receive(Receiver { service_time: Some(time), .. }) = self.behavior {
            self.in_service.push_back((self.in_service.back().map_or(now, |(at, _)| *at) + time, unsettled));
        }
        let message = std::mem::take(&mut self.partial);
        let head = Head::scan(&message[..]).expect("a well-formed message");
        let Value::Binary(data) = Reader::new(&message[head.body + 3..]).value().expect("a complete body") else {
            return self.events.push(message);
        };
        let id = u64::from_be_bytes(*data.first_chunk().expect("a body starts with its id"));
        let (sender, sequence) = ((id >> 32) as usize, id as u32 as usize);
        assert!(data == body(sender, sequence, data.len()), "a body was corrupted");
        let annotations = Preamble::of(&message).and_then(|preamble| preamble.annotations());
        let trace = annotations
            .and_then(|map| RouterAnnotations::read(map, false).expect("valid annotations").trace)
            .unwrap_or_default();
        let trace = trace.iter().filter_map(|name| name.ok()?.as_text()?.strip_prefix("0/R")?.parse().ok()).collect();
        self.receipts.push(Receipt { sender, sequence, is_presettled: unsettled.is_none(), trace });
    }

    fn settle(&mut self, link: LinkHandle, now: Time) {
        let Behavior::Receive(receiver) = &self.behavior else { return };
        while let Some((_, unsettled)) = crate::sim::pop_if(&mut self.in_service, |(at, _)| *at <= now) {
            if let Some(wire) = unsettled {
                self.engine.dispose_incoming(wire, Some(State { kind: receiver.outcome, encoded: None }), true);
            }
            self.engine.grant(link, 1, false);
        }
    }
}
