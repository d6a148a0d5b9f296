//! Link routes over one to three routers, with either end or the path between them lost at a random step.
//!
//! Every link carries a fixed sequence of messages. They must arrive intact and in order, each with its outcome, and a
//! link that ends at one end must end at the other. Receivers raise, lower and drain their credit at random.

use super::socket::Socket;
use super::{Network, TICK};
use crate::dispatch::Profile;
use crate::engine::{AttachFields, Direction, Engine, Event, RelayedLink, Sent, Settings, Source, Target};
use crate::ids::{DeliveryId, LinkHandle, LinkId, WireDelivery};
use crate::link::Role;
use crate::outcome::State;
use crate::payload::Payload;
use crate::sim::random::Random;
use crate::time::Time;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Messages per link. The last one is not aborted.
const MESSAGES: u32 = 30;
const TOKEN: LinkId = LinkId { index: 0, generation: 0 };

fn message(number: u32) -> Vec<u8> {
    vec![number as u8; [20, 20, 20, 1, 300, 3000, 20_000][number as usize % 7]]
}

fn is_aborted(number: u32) -> bool {
    number == 6 || number == 19
}

fn is_presettled(number: u32) -> bool {
    number % 10 >= 8
}

fn outcome(number: u32) -> State {
    if number % 9 == 4 {
        State::delivery_failed()
    } else {
        State::ACCEPTED
    }
}

/// One end of a link.
struct End {
    link: RelayedLink,
    /// The next message to send or to receive.
    next: u32,
    unsettled: u32,
    /// What is left to send of the current message, or what has arrived of it.
    partial: Vec<u8>,
    is_attached: bool,
    is_busy: bool,
    is_draining: bool,
}

impl End {
    fn is_finished(&self) -> bool {
        self.next == MESSAGES && self.unsettled == 0 && !self.is_draining
    }

    fn send(&mut self, engine: &mut Engine, random: &mut Random) {
        let link = self.link.handle;
        let token = |number| DeliveryId { index: link.index, generation: number };
        if !self.partial.is_empty() && random.percent(50) {
            let (number, rest) = (self.next - 1, std::mem::take(&mut self.partial));
            let sent = if is_aborted(number) {
                engine.send_abort(link, token(number))
            } else {
                engine.send_more(link, token(number), true, Payload::copied(&rest))
            };
            self.is_busy = sent == Sent::Partly;
        }
        while !self.is_busy && self.next < MESSAGES && engine.send_credit(link) > 0 && random.percent(85) {
            let (number, mut bytes) = (self.next, message(self.next));
            if is_aborted(number) || random.percent(15) {
                self.partial = bytes.split_off(bytes.len() / 2);
            }
            self.next += 1;
            self.unsettled += u32::from(!is_presettled(number) && !is_aborted(number));
            self.is_busy = engine.send(
                link,
                token(number),
                0,
                is_presettled(number),
                self.partial.is_empty(),
                Payload::copied(&bytes),
            ) == Sent::Partly;
        }
        if (!self.is_busy || engine.waits_for_credit(link)) && std::mem::take(&mut self.is_draining) {
            engine.drained(link);
        }
    }

    fn change_credit(&mut self, engine: &mut Engine, random: &mut Random) {
        let link = self.link.handle;
        self.is_draining &= engine.link_credit(link) > 0;
        if !self.is_draining
            && self.next < MESSAGES
            && random.percent(if engine.link_credit(link) == 0 { 50 } else { 4 })
        {
            self.is_draining = random.percent(20);
            engine.set_credit(link, random.skewed(0, 40) as u32, self.is_draining);
        }
    }
}

/// A client or the broker.
struct Peer {
    engine: Engine,
    socket: Socket,
    ends: BTreeMap<LinkHandle, End>,
    links_to_attach: u64,
    random: Random,
}

fn draw_settings(random: &mut Random) -> Settings {
    Settings {
        idle_timeout: Duration::ZERO,
        max_frame_size: *random.pick(&[512, 4096, 16_384]),
        max_session_frames: random.percent(30).then(|| random.between(1, 20) as u32),
        unsettled_max: *random.pick(&[1, 3, 12, 10_000, 10_000]),
        initial_serial: *random.pick(&[0, u32::MAX - 9]),
        ..Settings::default()
    }
}

impl Peer {
    fn connect(network: &mut Network, router: usize, role: Role, links_to_attach: u64) -> Peer {
        let ([socket, far], mut random) = (Socket::pair(TICK), network.random.fork());
        let profile = Profile { role, ..Profile::default() };
        network.nodes[router].add_connection(
            far,
            profile,
            &draw_settings(&mut random),
            network.link_capacity,
            network.now,
        );
        let settings = Settings {
            container_id: role.name().to_owned(),
            channel_max: *random.pick(&[0, 1, 100]),
            ..draw_settings(&mut random)
        };
        Peer {
            engine: Engine::connect(Arc::new(settings), false, network.now),
            socket,
            ends: BTreeMap::new(),
            links_to_attach,
            random,
        }
    }

    fn add_end(&mut self, handle: LinkHandle, is_attached: bool) {
        let link = self.engine.relay_link(handle).expect("the link exists");
        self.ends.insert(
            handle,
            End { link, next: 0, unsettled: 0, partial: Vec::new(), is_attached, is_busy: false, is_draining: false },
        );
    }

    fn attach(&mut self) -> Option<()> {
        let session =
            self.engine.any_session().filter(|_| self.random.percent(70)).or_else(|| self.engine.begin_session())?;
        self.links_to_attach -= 1;
        let (address, direction) =
            (Some("routed.queue"), *self.random.pick(&[Direction::Incoming, Direction::Outgoing]));
        let fields =
            AttachFields::new(&Source { address, ..Source::default() }, &Target { address, ..Target::default() });
        let link = self.engine.open_link(session, TOKEN, &self.links_to_attach.to_string(), direction, &fields).ok()?;
        self.add_end(link, false);
        Some(())
    }

    fn step(&mut self, now: Time) {
        if self.socket.is_reset() {
            self.links_to_attach = 0;
            return self.ends.clear();
        }
        while let Some(bytes) = self.socket.read(now) {
            self.engine.handle_input(bytes, now);
        }
        while let Some(event) = self.engine.poll_event() {
            self.handle(event);
        }
        if self.links_to_attach > 0 && self.random.percent(30) {
            self.attach();
        }
        for end in self.ends.values_mut().filter(|end| end.is_attached) {
            match end.link.direction {
                Direction::Outgoing => end.send(&mut self.engine, &mut self.random),
                Direction::Incoming => end.change_credit(&mut self.engine, &mut self.random),
            }
        }
        if let Some(transmit) = self.engine.poll_transmit() {
            self.socket.write(&transmit.to_vec(), now);
        }
    }

    fn handle(&mut self, event: Event) -> Option<()> {
        match event {
            Event::Attached { link, .. } => {
                let fields = self.engine.peer_attach(link)?.clone();
                self.add_end(link, true);
                self.engine.answer_link(link, TOKEN, &fields);
            }
            Event::LinkAnswered { link, .. } => self.ends.get_mut(&link)?.is_attached = true,
            Event::LinkEnded { link, error, .. } => {
                let condition = error.as_ref().map(|error| error.condition.as_str());
                assert!(matches!(condition, None | Some("qd:routed-link-lost" | "qd:no-route-to-dest")), "{error:?}");
                let end = self.ends.remove(&link)?;
                let detach = self.engine.received_detach(&end.link)?;
                self.engine.finish_detach(&end.link, &detach);
            }
            Event::Credit { link, drain, .. } => self.ends.get_mut(&link)?.is_draining = drain,
            Event::PayloadSent { link, complete: true, .. } => self.ends.get_mut(&link)?.is_busy = false,
            Event::ReceiverDisposition { delivery, state, settled, .. } => {
                // A delivery that the router could not send before its receiver went is released.
                assert!(
                    settled && [Some(outcome(delivery.generation)), Some(State::RELEASED)].contains(&state),
                    "{state:?}"
                );
                let end = self.ends.values_mut().find(|end| end.link.handle.index == delivery.index)?;
                end.unsettled -= u32::from(state != Some(State::RELEASED));
            }
            Event::Transfer(first) => {
                self.receive(first.link, first.wire, &first.payload, first.more, first.settled)?
            }
            Event::TransferMore { link, wire, payload, more, settled, .. } => {
                self.receive(link, wire, &payload, more, settled)?
            }
            Event::TransferAborted { link, .. } => self.ends.get_mut(&link)?.partial.clear(),
            Event::Closed { error } => panic!("the connection closed: {error:?} {:?}", self.engine.close_reason()),
            _ => {}
        }
        Some(())
    }

    fn receive(
        &mut self,
        link: LinkHandle,
        wire: WireDelivery,
        payload: &Payload,
        more: bool,
        settled: bool,
    ) -> Option<()> {
        self.engine.payload_released(wire.session, payload.len());
        let end = self.ends.get_mut(&link)?;
        end.partial.extend(payload.to_vec());
        if !more {
            let number = end.next + u32::from(is_aborted(end.next));
            assert!(std::mem::take(&mut end.partial) == message(number), "message {number} is missing or damaged");
            assert_eq!(settled, is_presettled(number));
            self.engine.dispose_incoming(wire, Some(outcome(number)), true);
            end.next = number + 1;
        }
        Some(())
    }

    /// Closes a link, ends a session or loses the connection.
    fn fail(&mut self) {
        match (self.random.below(3), self.ends.values().last()) {
            (0, Some(end)) => self.engine.close_link(end.link.handle),
            (1, Some(end)) => self.engine.close_session(end.link.session),
            _ => self.socket.reset(),
        }
    }
}

/// Runs the scenario of a seed.
///
/// # Panics
/// If a property does not hold.
pub fn run_link_routes(seed: u64) {
    let mut network = Network::new(seed);
    let mut random = network.random.fork();
    network.engine = draw_settings(&mut random);
    let shards: Vec<u16> = (0..random.between(1, 3)).map(|_| random.between(1, 3) as u16).collect();
    network.line(&shards, 1);
    network.nodes[0].add_link_routes("routed", Role::RouteContainer.name());
    // The others refuse the address instead of routing its messages once the broker is gone.
    network.nodes[1..].iter_mut().for_each(|node| node.add_link_routes("routed", "absent"));
    let mut peers = vec![Peer::connect(&mut network, 0, Role::RouteContainer, 0)];
    peers[0].step(network.now);
    network.advance(Duration::from_secs(3));
    for _ in 0..random.between(1, 3) {
        peers.push(Peer::connect(
            &mut network,
            random.below(shards.len() as u64) as usize,
            Role::Normal,
            random.between(1, 4),
        ));
    }
    let links: u64 = peers.iter().map(|peer| peer.links_to_attach).sum();
    let faults: Vec<u64> = (0..random.below(4)).map(|_| random.skewed(2, 300)).collect();
    for step in 0.. {
        if faults.contains(&step) {
            let victim = random.below(peers.len() as u64 + 1) as usize;
            peers.get_mut(victim).map_or_else(|| network.disconnect([0, 1]), Peer::fail);
        }
        peers.iter_mut().for_each(|peer| peer.step(network.now));
        network.advance(TICK);
        let ends = || peers.iter().flat_map(|peer| peer.ends.values());
        let are_paired = ends().count() == 2 * peers[0].ends.len();
        if are_paired && ends().all(End::is_finished) && peers.iter().all(|peer| peer.links_to_attach == 0) {
            break;
        }
        let describe = |end: &End| {
            (end.link.name.clone(), end.link.direction, end.next, end.unsettled, end.is_busy, end.is_draining)
        };
        assert!(
            step < 30_000,
            "stalled after faults at {faults:?}: {:?}",
            ends().filter(|end| !are_paired || !end.is_finished()).map(describe).collect::<Vec<_>>()
        );
    }
    assert!(!faults.is_empty() || peers[0].ends.len() as u64 == links, "a link ended without a fault");
    peers.iter().for_each(|peer| peer.socket.reset());
    network.advance(Duration::from_secs(10));
    assert!(network.nodes.iter().all(|node| node.routed_links() == 0), "half of a routed link was left behind");
}
