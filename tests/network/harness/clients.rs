//! Any number of AMQP clients on one thread. They make progress only while the test waits for something.

use super::PATIENCE;
use ringway::client::management::{Reply, Request};
use ringway::engine::{Direction, Engine, Event, LinkOffer, Sent, Settings, Source, Target, Terminus};
use ringway::ids::{DeliveryId, LinkHandle, LinkId, SessionNumber, WireDelivery};
use ringway::outcome::{State, StateKind};
use ringway::payload::{Payload, Range};
use ringway::time::Time;
use ringway::wire::value::code;
use ringway::wire::{descriptor, encode};
use std::collections::{BTreeMap, VecDeque};
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Encodes a message whose body has `padding` bytes followed by `number`.
pub fn message(to: Option<&str>, number: u32, padding: usize) -> Vec<u8> {
    let mut out = Vec::new();
    if let Some(to) = to {
        encode::descriptor(&mut out, descriptor::PROPERTIES);
        let list = encode::begin(&mut out);
        out.extend([code::NULL; 2]);
        encode::string(&mut out, to);
        encode::finish(&mut out, list, code::LIST8, 3);
    }
    encode::descriptor(&mut out, descriptor::DATA);
    encode::binary(&mut out, &[&vec![b'x'; padding][..], &number.to_be_bytes()].concat());
    out
}

pub fn message_number(message: &[u8]) -> u32 {
    u32::from_be_bytes(*message.last_chunk().unwrap())
}

#[derive(Clone, Copy)]
pub struct Link(usize);

#[derive(Default)]
pub struct LinkState {
    /// The address in the router's attach.
    pub address: Option<String>,
    pub is_attached: bool,
    pub is_ended: bool,
    /// Messages that wait for credit.
    pub queue: VecDeque<Vec<u8>>,
    pub sends_settled: bool,
    pub sent: u32,
    /// By the order in which the messages were sent.
    pub outcomes: BTreeMap<u32, StateKind>,
    pub received: Vec<Vec<u8>>,
    /// The receiver neither settles nor renews its credit.
    pub is_stalled: bool,
    /// The receiver works on one message at a time for this long, and then settles it.
    pub service_time: Duration,
    /// When each unsettled message is finished.
    in_service: VecDeque<(Instant, WireDelivery)>,
    limit: u32,
    is_busy: bool,
    partial: Vec<u8>,
}

impl LinkState {
    pub fn count(&self, outcome: StateKind) -> usize {
        self.outcomes.values().filter(|kind| **kind == outcome).count()
    }

    pub fn credit(&self) -> u32 {
        self.limit.saturating_sub(self.sent)
    }

    pub fn numbers(&self) -> Vec<u32> {
        self.received.iter().map(|message| message_number(message)).collect()
    }
}

struct Connection {
    stream: TcpStream,
    engine: Engine,
    session: Option<SessionNumber>,
    unsent: Vec<u8>,
    senders: Vec<(LinkHandle, usize)>,
    /// Those with messages in service.
    receivers: Vec<(LinkHandle, usize)>,
    started: Instant,
}

impl Connection {
    /// Returns whether any bytes moved.
    fn pump(&mut self, links: &mut [LinkState], buffer: &mut [u8]) -> bool {
        let now = Time::ZERO + self.started.elapsed();
        let read = self.stream.read(buffer).map_err(|error| error.kind());
        match read {
            Ok(count @ 1..) => self.engine.handle_input(Range::copied(&buffer[..count]), now),
            Err(ErrorKind::WouldBlock | ErrorKind::Interrupted) => self.engine.handle_timeout(now),
            _ => self.engine.handle_end_of_stream(now),
        }
        while let Some(event) = self.engine.poll_event() {
            self.handle(event, links);
        }
        self.receivers.retain(|&(handle, index)| {
            while let Some(&(_, wire)) = links[index].in_service.front().filter(|(at, _)| *at <= Instant::now()) {
                links[index].in_service.pop_front();
                self.engine.dispose_incoming(wire, Some(State::ACCEPTED), true);
                self.engine.grant(handle, 1, false);
            }
            !links[index].in_service.is_empty()
        });
        for &(handle, index) in &self.senders {
            let link = &mut links[index];
            while link.credit() > 0 && !link.is_busy && !link.is_ended {
                let Some(message) = link.queue.pop_front() else { break };
                let delivery = DeliveryId { index: index as u32, generation: link.sent };
                link.is_busy =
                    self.engine.send(handle, delivery, 0, link.sends_settled, true, Payload::copied(&message))
                        == Sent::Partly;
                link.sent += 1;
            }
        }
        while let Some(transmit) = self.engine.poll_transmit() {
            self.unsent.extend(transmit.to_vec());
        }
        let written = if self.unsent.is_empty() { 0 } else { self.stream.write(&self.unsent).unwrap_or(0) };
        self.unsent.drain(..written);
        written + read.unwrap_or(0) > 0
    }

    fn handle(&mut self, event: Event, links: &mut [LinkState]) {
        let index = |link| self.engine.link_token(link).unwrap().index as usize;
        match event {
            Event::Opened(_) => self.session = self.engine.begin_session(),
            Event::LinkAnswered { token, attach, .. } => {
                let link = &mut links[token.index as usize];
                link.is_attached = true;
                if let Terminus::Node { address, .. } = attach.terminus {
                    link.address = address;
                }
            }
            Event::LinkEnded { token: Some(token), .. } => links[token.index as usize].is_ended = true,
            Event::Credit { link, limit, .. } => links[index(link)].limit = limit,
            Event::PayloadSent { delivery, complete: true, .. } => links[delivery.index as usize].is_busy = false,
            Event::ReceiverDisposition { delivery, state: Some(state), settled: true, .. } => {
                links[delivery.index as usize].outcomes.insert(delivery.generation, state.kind);
            }
            Event::Transfer(first) => {
                self.receive(&mut links[index(first.link)], first.link, first.wire, &first.payload, first.more)
            }
            Event::TransferMore { link, wire, payload, more, .. } => {
                self.receive(&mut links[index(link)], link, wire, &payload, more)
            }
            Event::TransferAborted { link, .. } => links[index(link)].partial.clear(),
            _ => {}
        }
    }

    fn receive(&mut self, link: &mut LinkState, handle: LinkHandle, wire: WireDelivery, payload: &Payload, more: bool) {
        link.partial.extend(payload.to_vec());
        self.engine.payload_released(wire.session, payload.len());
        if !more {
            link.received.push(std::mem::take(&mut link.partial));
        }
        if !more && !link.is_stalled {
            if link.in_service.is_empty() {
                self.receivers.push((handle, self.engine.link_token(handle).unwrap().index as usize));
            }
            let start = link.in_service.back().map_or(Instant::now(), |(at, _)| Instant::now().max(*at));
            link.in_service.push_back((start + link.service_time, wire));
        }
    }
}

#[derive(Default)]
pub struct Clients {
    connections: Vec<Connection>,
    links: Vec<LinkState>,
    buffer: Vec<u8>,
}

impl std::ops::Index<Link> for Clients {
    type Output = LinkState;

    fn index(&self, link: Link) -> &LinkState {
        &self.links[link.0]
    }
}

impl std::ops::IndexMut<Link> for Clients {
    fn index_mut(&mut self, link: Link) -> &mut LinkState {
        &mut self.links[link.0]
    }
}

impl Clients {
    /// Opens the connection on which the following calls of `attach` make their links.
    pub fn connect(&mut self, port: u16, container: &str) {
        let stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
        stream.set_nonblocking(true).unwrap();
        stream.set_nodelay(true).unwrap();
        let settings = Settings {
            container_id: container.to_owned(),
            idle_timeout: Duration::ZERO,
            capabilities: &[],
            ..Settings::default()
        };
        let engine = Engine::connect(Arc::new(settings), false, Time::ZERO);
        let mut connection = Connection {
            stream,
            engine,
            session: None,
            unsent: Vec::new(),
            senders: Vec::new(),
            receivers: Vec::new(),
            started: Instant::now(),
        };
        self.buffer.resize(1 << 16, 0);
        while connection.session.is_none() {
            assert!(
                connection.started.elapsed() < PATIENCE && !connection.engine.is_closed(),
                "the connection did not open"
            );
            if !connection.pump(&mut [], &mut self.buffer) {
                std::thread::sleep(Duration::from_micros(100));
            }
        }
        self.connections.push(connection);
    }

    /// Attaches a receiver with this much credit, or a sender for `None`. Does not wait for the answer.
    pub fn attach(&mut self, source: Source<'_>, target: Target<'_>, credit: Option<u32>) -> Link {
        let (index, connection) = (self.links.len(), self.connections.last_mut().unwrap());
        let offer = LinkOffer {
            name: &format!("link-{index}"),
            direction: credit.map_or(Direction::Outgoing, |_| Direction::Incoming),
            source,
            target,
            sender_settle_mode: Default::default(),
            receiver_settle_mode: Default::default(),
        };
        let token = LinkId { index: index as u32, generation: 0 };
        let handle = connection.engine.attach_link(connection.session.unwrap(), token, &offer).unwrap();
        match credit {
            Some(credit) => connection.engine.grant(handle, credit, false),
            None => connection.senders.push((handle, index)),
        }
        self.links.push(LinkState::default());
        Link(index)
    }

    /// Attaches a sender on a new connection. It is anonymous without an address.
    pub fn sender(&mut self, port: u16, address: Option<&str>) -> Link {
        self.connect(port, "sender");
        let link = self.attach(Source::default(), Target { address, ..Target::default() }, None);
        self.until("the sender is attached", |clients| clients[link].is_attached);
        link
    }

    /// Attaches a receiver on a new connection. It is dynamic without an address.
    pub fn receiver(&mut self, port: u16, address: Option<&str>, credit: u32) -> Link {
        self.connect_receiver(port, address, credit, false)
    }

    /// Attaches a receiver that is stalled from its first message on.
    pub fn stalled_receiver(&mut self, port: u16, address: &str, credit: u32) -> Link {
        self.connect_receiver(port, Some(address), credit, true)
    }

    fn connect_receiver(&mut self, port: u16, address: Option<&str>, credit: u32, is_stalled: bool) -> Link {
        self.connect(port, "receiver");
        let link = self.attach(
            Source { address, dynamic: address.is_none(), ..Source::default() },
            Target::default(),
            Some(credit),
        );
        self[link].is_stalled = is_stalled;
        self.until("the receiver is attached", |clients| clients[link].is_attached);
        link
    }

    /// Queues `count` messages, numbered in the order of the link's messages.
    pub fn queue(&mut self, sender: Link, to: Option<&str>, count: u32) {
        let first = self[sender].sent + self[sender].queue.len() as u32;
        self[sender].queue.extend((first..first + count).map(|number| message(to, number, 0)));
    }

    /// Waits until every queued message has an outcome.
    #[track_caller]
    pub fn flush(&mut self, sender: Link) {
        let total = self[sender].sent as usize + self[sender].queue.len();
        self.until("every message has an outcome", |clients| clients[sender].outcomes.len() == total);
    }

    /// Sends one message at a time until the condition holds, while routes are still spreading.
    #[track_caller]
    pub fn probe(&mut self, sender: Link, to: Option<&str>, condition: impl Fn(&Clients) -> bool) {
        super::eventually(&format!("a probe to {:?} arrives", to.or(self[sender].address.as_deref())), || {
            self.queue(sender, to, 1);
            self.flush(sender);
            condition(self)
        });
    }

    pub fn call(&mut self, port: u16, address: &str, request: &Request) -> Reply {
        let replies = self.receiver(port, None, 1);
        let requests = self.attach(Source::default(), Target { address: Some(address), ..Target::default() }, None);
        let message = request.encode(address, self[replies].address.as_ref().unwrap(), 1);
        self[requests].queue.push_back(message);
        self.until(&format!("{address} replies"), |clients| !clients[replies].received.is_empty());
        Reply::decode(&self[replies].received[0]).unwrap()
    }

    pub fn pump(&mut self) {
        let active = self.connections.iter_mut().map(|connection| connection.pump(&mut self.links, &mut self.buffer));
        if active.filter(|is_active| *is_active).count() == 0 {
            std::thread::sleep(Duration::from_millis(1));
        }
    }

    #[track_caller]
    pub fn until(&mut self, what: &str, mut condition: impl FnMut(&Clients) -> bool) {
        let deadline = Instant::now() + PATIENCE;
        while !condition(self) {
            assert!(Instant::now() < deadline, "timed out waiting until {what}\n{}", self.describe());
            self.pump();
        }
    }

    fn describe(&self) -> String {
        let line = |link: &LinkState| {
            let counts = [link.queue.len(), link.sent as usize, link.outcomes.len(), link.received.len()];
            let (address, ended, last) = (&link.address, link.is_ended, link.outcomes.values().last());
            format!("{address:?} ended={ended} [queued, sent, settled, received]={counts:?} last outcome={last:?}\n")
        };
        self.links.iter().take(10).map(line).collect()
    }
}
