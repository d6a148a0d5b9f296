//! Engines to the router and back: an engine's event becomes a routing input, a routing output a command to an engine.
//!
//! Owns: the engines, one a connection; the router; the output buffers that engines are lent.
//! Doesn't: touch sockets, rings or clocks (its driver), decide anything about a delivery (the router), frame (engines),
//! log (facts for the log come out of `poll_report`).
//! Driven by: a shard's turn, or the simulator, which so runs exactly what a shard runs.
//!
//! Three kinds of method: `accepted`, `received`, … say what happened; `run` does what follows from it; `poll_*` and
//! getters give what there is to send, to report, to wait for.
//!
//! Invariants:
//! - A batch of one engine's events into the router, then all of the router's outputs into engines, then the next batch. An
//!   engine ends a batch before anything that could end a link, so what is to be said on it is said before. (One at a time
//!   cost a third more: credit and released payload are reckoned once a batch.)
//! - An engine that was told something is *pending* until its own events are drained, too, in [`Dispatch::run`]; nothing
//!   here calls itself.
//! - A connection's links are gone from the router when `closed` returns.

mod access;
mod admission;
mod annotations;
mod anonymous;
pub(crate) mod autolink;
mod away;
mod batch;
mod binding;
mod commands;
mod connections;
mod connector;
mod crossing;
pub(crate) mod details;
mod direct;
mod envelope;
mod events;
mod handshake;
pub(crate) mod link_route;
mod logging;
mod message_log;
mod moving;
mod network;
mod notes;
mod notification;
mod opening;
mod outbox;
mod outputs;
mod profile;
mod proxies;
mod report;
mod requests;
mod rewrite;
mod rows;
mod service;
mod settlement;
mod shares;
mod trace;
mod transfer;
mod transport;

pub(crate) use access::{AccessEvent, AccessRules, Authenticator, Conversation, SaslMessage};
pub use connections::{ConnectionRow, CONNECTION_BYTES};
pub(crate) use connector::ConnectorEvent;
pub(crate) use message_log::CapturedMessage;
pub use moving::Moved;
pub(crate) use notification::Notification;
pub(crate) use profile::Profile;
pub use report::Report;
pub use rows::{LinkRow, Page, RouterRow, Rows, Table};
pub use service::{Answer, Request};
pub(crate) use transport::TransportEvent;

use crate::engine::{self, Engine, Event, LinkAnswer, RemoteAttach, RemoteError, Transmit};
use crate::ids::{ConnectionId, LinkHandle, LinkId, Port, ShardId};
use crate::limits;
use crate::link::{Direction, Terminus};
use crate::outcome::Fault;
use crate::payload::{Packer, Pool, Range};
use crate::routing::{Attach, Router, RouterSettings};
use crate::time::Time;
use annotations::Annotations;
use anonymous::{take_held, Held};
use away::Away;
use direct::Runs;
use events::Publisher;
use moving::Moving;
use outbox::Outbox;
use outputs::Outputs;
use proxies::Proxies;
use service::Service;
use shares::{EVENTS_AT_ONCE, RARE_EVENT_COST, REST, STEPS_AN_EVENT};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use trace::Trace;

/// Reads of fewer bytes are packed: what stays of them keeps little more than itself.
const PACKED_BYTES_MAX: usize = limits::CHUNK_BYTES / 8;
/// Free chunks kept for packing.
const PACKING_CHUNKS_KEPT: usize = 32;

/// One connection, as dispatch knows it.
struct Peer {
    id: ConnectionId,
    engine: Engine,
    /// `[Cn]` in the log.
    number: u64,
    link_capacity: u32,
    facts: connections::Facts,
    /// In `Dispatch::pending`.
    pending: bool,
    /// In `Dispatch::deferred`: no more input until its turn comes.
    deferred: bool,
    /// The driver was told not to read, and waits for another word.
    input_refused: bool,
    /// What its engine's output has room for, as `Dispatch::outputs` knows it.
    output_bytes: usize,
    /// The router knows this connection.
    opened: bool,
    guard: access::Guard,
    /// Links that the router knows, for the stop; in an order that doesn't vary from run to run.
    links: BTreeSet<LinkHandle>,
    /// Messages of anonymous links whose `to` has not arrived yet.
    held: BTreeMap<LinkHandle, Held>,
    /// Payload bytes of them.
    held_bytes: usize,
    /// Where it lives is settled.
    is_home: bool,
    /// It is to live on another shard; nothing it says is heard until it does.
    moving: Option<Box<Moving>>,
    /// What it has on other shards.
    away: Option<Box<Away>>,
    /// It is deferred until this shard takes more.
    rests_for: Option<ShardId>,
    message_tap: Option<Box<message_log::MessageTap>>,
    routed: Option<Box<link_route::RoutedLinks>>,
    /// The control thread knows it as a container.
    is_container: bool,
    /// A container's output, and with it our open, waits until every shard knows its link routes.
    awaits_routes: bool,
    /// Its attaches that wait for an address lookup.
    lookups: u32,
    /// Present on a connection that carries messages to another router.
    neighbor: Option<Box<network::Neighbor>>,
    edge: Option<Box<network::EdgeConnection>>,
}

pub struct Dispatch {
    router: Router,
    /// By the connection id's index.
    peers: Vec<Option<Box<Peer>>>,
    /// Connections whose engine was told something.
    pending: Vec<ConnectionId>,
    /// Connections that had their share of `Dispatch::run`; they go on when time has.
    deferred: Vec<ConnectionId>,
    deferred_at: Time,
    outputs: Outputs,
    packer: Packer,
    publisher: Publisher,
    annotations: Annotations,
    service: Service,
    /// Drained by the driver after each call, so it is as long as one call's work.
    reports: VecDeque<Report>,
    notifications: VecDeque<Notification>,
    warnings: crate::time::RateLimit,
    trace: Trace,
    gatekeeper: access::Gatekeeper,
    /// Which shard this is, of how many.
    shard: ShardId,
    shards: u16,
    /// Connections move to the owner of their first link's address.
    moves: bool,
    /// Connections that are to live elsewhere.
    leaving: VecDeque<(ConnectionId, ShardId)>,
    outbox: Outbox,
    /// Connections of other shards with links here.
    proxies: Proxies,
    /// Shards to which the router's own anonymous links send, too.
    own_relays: BTreeSet<(LinkHandle, ShardId)>,
    runs: Runs,
    crossing: crossing::Crossing,
    link_routes: link_route::LinkRoutes,
    autolinks: autolink::AutoLinks,
    stopped: bool,
    next_number: u64,
    pub deliveries_in: u64,
    pub deliveries_out: u64,
}

impl Peer {
    fn new(id: ConnectionId, engine: Engine, number: u64, link_capacity: u32) -> Peer {
        Peer {
            id,
            engine,
            number,
            link_capacity,
            facts: connections::Facts::default(),
            pending: false,
            deferred: false,
            input_refused: false,
            output_bytes: 0,
            opened: false,
            guard: access::Guard::default(),
            links: BTreeSet::new(),
            held: BTreeMap::new(),
            held_bytes: 0,
            is_home: false,
            moving: None,
            away: None,
            rests_for: None,
            message_tap: None,
            routed: None,
            is_container: false,
            awaits_routes: false,
            lookups: 0,
            neighbor: None,
            edge: None,
        }
    }

    /// What it says is acted on now.
    #[inline]
    fn is_heard(&self) -> bool {
        !self.deferred && self.moving.is_none()
    }
}

/// A peer by its id, borrowed from the table alone so that the router stays free.
#[inline]
fn find(peers: &mut [Option<Box<Peer>>], id: ConnectionId) -> Option<&mut Peer> {
    match peers.get_mut(id.index as usize) {
        // Its index is its place.
        Some(Some(peer)) if peer.id.generation == id.generation => Some(peer),
        _ => None,
    }
}

/// Has an engine's events drained in `Dispatch::run`.
#[inline]
fn note_pending(pending: &mut Vec<ConnectionId>, peer: &mut Peer) {
    if !peer.pending {
        peer.pending = true;
        pending.push(peer.id);
    }
}

/// An engine about to be told something that it may write at once: it has an output buffer, and its events are drained
/// afterwards.
#[inline]
fn writing<'a>(outputs: &mut Outputs, pending: &mut Vec<ConnectionId>, peer: &'a mut Peer) -> &'a mut Engine {
    outputs.lend(&mut peer.engine, &mut peer.output_bytes);
    note_pending(pending, peer);
    &mut peer.engine
}

impl Dispatch {
    /// That of one shard, of so many. `trace`: report every frame.
    pub fn new(router: RouterSettings, shard: ShardId, shards: u16, trace: bool, now: Time) -> Dispatch {
        let memory = router.memory.clone();
        Dispatch {
            service: Service::default(),
            publisher: Publisher::new(&router.router_id),
            annotations: Annotations::new(&router.router_id),
            router: Router::on_shard(router, shard, shards, now),
            peers: Vec::new(),
            pending: Vec::with_capacity(1024),
            deferred: Vec::new(),
            deferred_at: now,
            outputs: Outputs::new(memory.clone()),
            packer: Packer::new(Pool::counted(limits::CHUNK_BYTES, PACKING_CHUNKS_KEPT, memory.clone())),
            reports: VecDeque::new(),
            notifications: VecDeque::new(),
            warnings: Default::default(),
            trace: Trace::new(trace),
            gatekeeper: access::Gatekeeper::default(),
            shard,
            shards,
            moves: true,
            leaving: VecDeque::new(),
            outbox: Outbox::new(shards, memory),
            proxies: Proxies::default(),
            own_relays: BTreeSet::new(),
            runs: Runs::default(),
            crossing: Default::default(),
            link_routes: Default::default(),
            autolinks: Default::default(),
            stopped: false,
            next_number: 1 + u64::from(shard.0),
            deliveries_in: 0,
            deliveries_out: 0,
        }
    }

    /// The router, to look at.
    pub fn router(&self) -> &Router {
        &self.router
    }

    /// See [`writing`].
    #[inline]
    fn engine(&mut self, id: ConnectionId) -> Option<&mut Engine> {
        let peer = find(&mut self.peers, id)?;
        Some(writing(&mut self.outputs, &mut self.pending, peer))
    }

    /// As above, for what is no more than noted until the output is taken: it is lent a buffer then.
    #[inline]
    fn noting(&mut self, id: ConnectionId) -> Option<&mut Engine> {
        let peer = find(&mut self.peers, id)?;
        note_pending(&mut self.pending, peer);
        Some(&mut peer.engine)
    }

    /// Drains an engine's events into the router, batch by batch: all of them, or what `left` allows. Then the connection is
    /// deferred.
    fn pump(&mut self, id: ConnectionId, mut left: u64, now: Time) {
        self.router.count_steps_of(id);
        let is_bounded = left != u64::MAX;
        loop {
            while let Some(cost) = self.next(id, now) {
                if !is_bounded {
                    continue;
                }
                left = left.saturating_sub(cost);
                if left == 0 {
                    self.defer(id, now);
                    break;
                }
            }
            self.apply_outputs();
            let steps = self.router.take_steps();
            if left == 0 {
                break;
            }
            let quiet = find(&mut self.peers, id).and_then(|peer| peer.engine.next_batch());
            left = left.saturating_sub(steps / STEPS_AN_EVENT + quiet.map_or(0, u64::from));
            if left == 0 {
                self.defer(id, now);
            }
            if left == 0 || quiet.is_none() {
                break;
            }
        }
        if self.trace.is_any {
            self.drain_trace(id);
        }
    }

    // ── events ──

    /// Acts on what an engine has to tell next in a batch: a run, or one event. What it counts as.
    #[inline(always)]
    fn next(&mut self, id: ConnectionId, now: Time) -> Option<u64> {
        let peer = find(&mut self.peers, id).filter(|peer| !peer.engine.is_at_rest())?;
        let Runs { arrived, settled, .. } = &mut self.runs;
        let cost = match &peer.engine.poll_run_for(arrived, settled, |shard| !self.outbox.is_crowded(shard)) {
            Some(run) if peer.routed.is_some() => self.routed_run(id, run, now),
            Some(run) => self.pass_run(id, run, now),
            None => {
                if peer.engine.uses_room() {
                    self.outputs.lend(&mut peer.engine, &mut peer.output_bytes);
                }
                let (mut event, is_neighbor) = (peer.engine.poll_batch()?, peer.neighbor.is_some());
                let is_edge = peer.edge.is_some();
                if peer.routed.is_some() {
                    match self.routed_event(id, event, now) {
                        Ok(cost) => return Some(cost),
                        Err(other) => event = other,
                    }
                }
                if is_edge {
                    let Some(other) = self.edge_event(id, event, now) else { return Some(1) };
                    event = other;
                }
                let event = if is_neighbor { self.neighbor_event(id, event) } else { Some(event) };
                event.map_or(1, |event| self.event(id, event, now))
            }
        };
        Some(cost.saturating_add(self.router.take_steps() / STEPS_AN_EVENT))
    }

    fn event(&mut self, id: ConnectionId, event: Event, now: Time) -> u64 {
        match event {
            Event::Transfer(transfer) => return self.transfer(id, transfer, false, now),
            Event::ReceiverDisposition { delivery, wire, state, settled } => {
                return self.receiver_disposition(id, delivery, wire, state, settled, now);
            }
            Event::SenderDisposition { token: Some(delivery), wire, state, settled } => {
                if delivery.is_elsewhere() {
                    return self.sender_disposition_elsewhere(id, delivery, wire, state, settled);
                }
                self.sender_disposition(delivery, state, settled, now)
            }
            // Of a delivery that routing is done with.
            Event::SenderDisposition { token: None, .. } => {}
            Event::TransferMore { link, wire, token, payload, more, settled } => match token {
                Some(delivery) if delivery.is_elsewhere() => {
                    return self.more_elsewhere(id, delivery, wire, &payload, !more, settled);
                }
                Some(delivery) => self.delivery_more(delivery, payload, !more, settled, now),
                None => self.held_more(id, link, wire, payload, more, settled, now),
            },
            Event::TransferAborted { link, wire, token } => match token {
                Some(delivery) if delivery.is_elsewhere() => return self.aborted_elsewhere(id, delivery, wire),
                Some(delivery) => self.router.delivery_aborted(delivery, now),
                None => self.held_aborted(id, link, wire, now),
            },
            Event::Credit { link, delivery_count, limit, drain } => {
                let Some(token) = self.link_token(id, link) else { return 1 };
                if token.shard().is_some() {
                    return self.credit_elsewhere(id, link, delivery_count, limit, drain);
                }
                self.router.credit(token, delivery_count, limit, drain, now);
            }
            Event::SenderDrained { link, returned } => {
                let Some(token) = self.link_token(id, link) else { return 1 };
                if let Some(owner) = token.shard() {
                    return self.sender_drained_elsewhere(id, link, owner, returned);
                }
                self.router.sender_drained(token, returned, now);
            }
            Event::PayloadSent { delivery, link, bytes, complete } => {
                if delivery.is_elsewhere() {
                    return self.payload_sent_elsewhere(id, link, delivery, bytes, complete);
                }
                self.router.payload_sent(delivery, bytes, complete, now)
            }
            Event::SessionWritable { session } => self.router.session_writable(id, session, now),
            rare => return self.rare_event(id, rare, now),
        }
        1
    }

    /// Events of a connection's or link's life: they may allocate.
    #[cold]
    fn rare_event(&mut self, id: ConnectionId, event: Event, now: Time) -> u64 {
        match event {
            Event::SaslInit(init) => self.sasl_init(id, *init),
            Event::SaslResponse(data) | Event::SaslChallenge(data) => self.sasl_message(id, Some(data)),
            Event::SaslMechanisms(offered) => self.sasl_mechanisms(id, offered),
            Event::Opened(open) => self.open_received(id, *open, now),
            Event::Attached { link, mut attach } => {
                if self.authorize_attach(id, link, &mut attach, now) {
                    self.attach_asked(id, link, attach, now)
                }
            }
            Event::LinkAnswered { link, attach, .. } => self.autolink_answered(id, link, *attach, now),
            Event::LinkEnded { link, token, closed, error } => {
                self.autolink_ended(id, link, error.as_deref(), now);
                self.link_forgotten(id, link);
                self.link_ended_elsewhere(id, link, token, closed);
                if let Some(token) = token {
                    self.link_ended(id, token, closed, error, now);
                }
            }
            Event::Unsent { delivery } if delivery.is_elsewhere() => self.unsent_elsewhere(delivery),
            Event::Unsent { delivery } => self.router.delivery_unsent(delivery, now),
            Event::Refused { delivery, link, settled } if delivery.is_elsewhere() => {
                self.refused_elsewhere(id, link, delivery, settled);
            }
            Event::Refused { delivery, .. } => self.router.delivery_too_large(delivery, now),
            Event::SessionFull { session } => return self.session_full(id, session, now),
            Event::Closed { error } => self.connection_over(id, error, now),
            _ => {}
        }
        // Behind the attach that makes a connection move nothing is heard here.
        let peer = find(&mut self.peers, id);
        if peer.is_some_and(|peer| peer.moving.is_some() || peer.rests_for.is_some()) {
            REST
        } else {
            RARE_EVENT_COST
        }
    }

    fn link_token(&mut self, id: ConnectionId, link: LinkHandle) -> Option<LinkId> {
        find(&mut self.peers, id)?.engine.link_token(link)
    }

    fn attached(&mut self, id: ConnectionId, link: LinkHandle, attach: &RemoteAttach, now: Time) {
        let Some(peer) = find(&mut self.peers, id) else { return };
        let connection = peer.number;
        let Some(direction) = attach.direction else { return };
        let (name, address) = (attach.name.clone(), address_of(&attach.terminus));
        let asked = Attach {
            port: Port { connection: id, link },
            session: attach.session,
            direction,
            terminus: &attach.terminus,
            name: &attach.name,
            sender_settle_mode: attach.sender_settle_mode,
            receiver_settle_mode: attach.receiver_settle_mode,
        };
        let binding = self.binding(id, link, attach);
        let answer = match self.refuses_subscription(direction, &attach.terminus) {
            Some(fault) => Err(fault),
            None => self.router.attach_bound(asked, binding, now),
        };
        let Some(engine) = self.engine(id) else { return };
        match answer {
            Ok(attached) => {
                let answer = LinkAnswer {
                    sender_settle_mode: attached.sender_settle_mode,
                    receiver_settle_mode: attached.receiver_settle_mode,
                    dynamic_address: attached.dynamic_address.as_deref(),
                    max_message_size: None,
                };
                engine.accept_link(link, attached.link, answer);
                if let Some(peer) = find(&mut self.peers, id) {
                    peer.links.insert(link);
                    peer.note_dynamic_address(link, attached.dynamic_address.as_deref());
                }
                self.autolink_bound(id, link, attached.link);
                let link = attached.link;
                if let Some(from) = attached.events_from {
                    self.publisher.joined(link, from);
                }
                let address = attached.dynamic_address.or(address);
                self.report(Report::LinkAttached { connection, link, name, address, direction });
            }
            Err(fault) => {
                engine.refuse_link(link, &fault);
                self.link_forgotten(id, link);
                let condition = fault.condition;
                self.report(Report::LinkRefused { connection, name, address, direction, condition });
            }
        }
    }

    fn link_forgotten(&mut self, id: ConnectionId, link: LinkHandle) {
        let Some(peer) = find(&mut self.peers, id) else { return };
        peer.links.remove(&link);
        peer.guard.link_ended(link);
        if let Some(held) = take_held(peer, link) {
            // The session may live on: its window has to.
            if let Some(engine) = self.engine(id) {
                engine.payload_released(held.wire.session, held.payload.len());
            }
        }
    }

    fn link_ended(
        &mut self,
        id: ConnectionId,
        token: LinkId,
        closed: bool,
        error: Option<Box<RemoteError>>,
        now: Time,
    ) {
        self.link_gone(token, closed, now);
        if let Some(connection) = find(&mut self.peers, id).map(|peer| peer.number) {
            self.report(Report::LinkDetached { connection, link: token, error });
        }
    }

    /// A link in this router is over.
    fn link_gone(&mut self, link: LinkId, closed: bool, now: Time) {
        self.router.link_ended(link, closed, now);
        self.own_link_gone(link, now);
    }

    fn connection_over(&mut self, id: ConnectionId, error: Option<Box<RemoteError>>, now: Time) {
        let Some(peer) = find(&mut self.peers, id) else { return };
        peer.held.clear();
        peer.held_bytes = 0;
        peer.links.clear();
        let connection = peer.number;
        if std::mem::replace(&mut peer.opened, false) {
            self.router.connection_closed(id, now);
        }
        self.requester_gone(connection, now);
        self.container_closed(id);
        self.close_edge_connection(id, now);
        self.connection_over_elsewhere(id);
        self.unguard(id, now);
        self.connector_closed(id, error.as_deref());
        self.report(Report::ConnectionClosed { connection, error });
    }
}

fn address_of(terminus: &Terminus) -> Option<String> {
    match terminus {
        Terminus::Node { address, .. } => address.clone(),
        Terminus::Coordinator => Some("$coordinator".to_owned()),
        Terminus::Absent => None,
    }
}

/// What happened.
impl Dispatch {
    /// A connection was accepted. Its id stays until `closed`. Gives its number in reports.
    pub fn accepted(
        &mut self,
        id: ConnectionId,
        settings: &Arc<engine::Settings>,
        link_capacity: u32,
        now: Time,
    ) -> u64 {
        let mut engine = Engine::new(settings.clone(), now);
        admission::admit(&mut engine);
        self.add_peer(id, engine, link_capacity)
    }

    /// Registers a new connection and returns its number.
    fn add_peer(&mut self, id: ConnectionId, mut engine: Engine, link_capacity: u32) -> u64 {
        if self.trace.is_of_all {
            engine.set_trace(true);
        }
        let number = self.next_number;
        self.next_number += u64::from(self.shards);
        let peer = Box::new(Peer::new(id, engine, number, link_capacity));
        self.seat(peer);
        number
    }

    /// Puts a connection into its place.
    fn seat(&mut self, peer: Box<Peer>) {
        self.listens(peer.engine.settings());
        let index = peer.id.index as usize;
        if self.peers.len() <= index {
            self.peers.resize_with(index + 1, || None);
        }
        self.peers[index] = Some(peer);
    }

    /// Bytes came. A read that brought little is copied together with others, so that what is kept of it (a stream's
    /// frames behind a slow consumer) doesn't keep a chunk each.
    pub fn received(&mut self, id: ConnectionId, mut bytes: Range, now: Time) {
        if bytes.len() < PACKED_BYTES_MAX {
            bytes = self.packer.pack(bytes.as_slice());
        }
        let Some(peer) = find(&mut self.peers, id) else { return };
        note_pending(&mut self.pending, peer);
        if peer.message_tap.is_some() {
            peer.capture_messages(Direction::Incoming, bytes.as_slice(), &mut self.notifications);
        }
        peer.engine.handle_input(bytes, now);
        if peer.is_heard() {
            self.pump(id, EVENTS_AT_ONCE, now);
        }
    }

    /// The peer sends no more, or the connection broke.
    pub fn end_of_stream(&mut self, id: ConnectionId, now: Time) {
        if let Some(engine) = self.engine(id) {
            engine.handle_end_of_stream(now);
        }
    }

    /// The moment that `connection_timeout` named has come (or an earlier one).
    pub fn handle_timeout(&mut self, id: ConnectionId, now: Time) {
        if let Some(engine) = self.engine(id) {
            engine.handle_timeout(now);
        }
        self.handle_heartbeat_timeout(id, now);
        self.reclaim_stream_links(id, now);
    }

    /// When to call `handle_timeout` though nothing happens.
    #[inline]
    pub fn connection_timeout(&mut self, id: ConnectionId) -> Option<Time> {
        let peer = find(&mut self.peers, id)?;
        crate::time::earliest([peer.engine.poll_timeout(), peer.heartbeat_timeout(), peer.stream_timeout()])
    }

    /// Whether bytes are to be read at all now.
    pub fn wants_input(&mut self, id: ConnectionId) -> bool {
        let Some(peer) = find(&mut self.peers, id) else { return false };
        let wants = peer.is_heard() && peer.engine.wants_input();
        peer.input_refused |= !wants;
        wants
    }

    /// Does what follows from all that happened, and puts each connection that has output or an end, or wants input again, into
    /// `touched` (more than once does no harm).
    pub fn run(&mut self, now: Time, touched: &mut Vec<ConnectionId>) {
        if self.router.poll_timeout().is_some_and(|at| at <= now) {
            self.router.handle_timeout(now);
            self.apply_outputs();
            self.report_links();
        }
        if self.autolinks.poll_timeout().is_some_and(|at| at <= now) {
            self.attach_due_autolinks(now);
        }
        if self.lookup_deadline().is_some_and(|at| at <= now) {
            self.abandon_lookups(now);
        }
        if !self.deferred.is_empty() && now > self.deferred_at {
            self.resume();
        }
        loop {
            if self.next_address_report().is_some_and(|at| at <= now) {
                self.report_addresses(now);
            }
            // What nobody's events brought about.
            self.apply_outputs();
            while let Some(id) = self.pending.pop() {
                let Some(mut peer) = find(&mut self.peers, id) else { continue };
                // Before its events: what they bring about may make it pending again.
                peer.pending = false;
                if !peer.engine.is_at_rest() && peer.is_heard() {
                    self.pump(id, EVENTS_AT_ONCE, now);
                    let Some(it) = find(&mut self.peers, id) else { continue };
                    peer = it;
                }
                self.outputs.note_engine(&peer.engine, &mut peer.output_bytes);
                peer.facts.note_sends(peer.engine.sends(), now);
                let is_waited_for = std::mem::take(&mut peer.input_refused);
                if is_waited_for || peer.engine.has_output() || peer.engine.is_closed() {
                    touched.push(id);
                } else if let Some(unused) = peer.engine.reclaim_output() {
                    self.outputs.put_noted(unused, std::mem::take(&mut peer.output_bytes));
                }
                if peer.engine.has_breaches() {
                    self.report_breaches(id, now);
                }
            }
            if !self.publisher.is_due() {
                break;
            }
            self.publish_due(now);
        }
    }

    /// Whether `run`, `poll_report`, `poll_move` or `flush_parcels` has something, though nothing happened but `poll_transmit`.
    #[inline]
    pub fn has_more(&self) -> bool {
        let is_at_rest = self.pending.is_empty() && self.reports.is_empty() && self.leaving.is_empty();
        !is_at_rest || self.router.has_outputs() || self.has_parcels()
    }

    /// When to call `run` though nothing happens.
    pub fn next_timeout(&self) -> Option<Time> {
        let timeout = crate::time::earliest([
            self.router.poll_timeout(),
            self.lookup_deadline(),
            self.autolinks.poll_timeout(),
            self.next_address_report(),
        ]);
        // Who rests for a crowded shard goes on when that has room.
        let goes_on = |id: &ConnectionId| {
            let peer = self.peers.get(id.index as usize).and_then(Option::as_ref);
            !peer.and_then(|peer| peer.rests_for).is_some_and(|shard| self.outbox.is_crowded(shard))
        };
        if !self.deferred.iter().any(goes_on) {
            return timeout;
        }
        let next = self.deferred_at + Duration::from_nanos(1);
        Some(timeout.map_or(next, |timeout| timeout.min(next)))
    }

    /// What there is to send. Its buffers are the driver's until `transmitted` gives them back.
    #[inline]
    pub fn poll_transmit(&mut self, id: ConnectionId) -> Option<Transmit> {
        let peer = find(&mut self.peers, id).filter(|peer| !peer.awaits_routes || peer.engine.is_closed())?;
        if peer.engine.has_noted() {
            self.outputs.lend(&mut peer.engine, &mut peer.output_bytes);
        }
        let transmit = peer.engine.poll_transmit();
        if let (Some(_), Some(transmit)) = (&peer.message_tap, &transmit) {
            transmit
                .slices()
                .for_each(|bytes| peer.capture_messages(Direction::Outgoing, bytes, &mut self.notifications));
        }
        self.outputs.note_polled(transmit.as_ref(), &mut peer.output_bytes);
        if peer.engine.has_work() {
            if !peer.deferred {
                note_pending(&mut self.pending, peer);
            }
        } else if let Some(unused) = peer.engine.reclaim_output() {
            self.outputs.put_noted(unused, std::mem::take(&mut peer.output_bytes));
        }
        if self.trace.is_any {
            self.drain_trace(id);
        }
        transmit
    }

    /// A buffer that no engine had (what a cancelled send left) is on its way out: it counts until `transmitted`.
    pub fn lent(&mut self, transmit: &Transmit) {
        self.outputs.note(0, transmit.bytes.capacity());
    }

    /// A send is over.
    #[inline]
    pub fn transmitted(&mut self, mut transmit: Transmit) {
        transmit.clear();
        self.outputs.put(transmit);
    }

    /// The next fact for the log.
    pub fn poll_report(&mut self) -> Option<Report> {
        self.reports.pop_front()
    }

    /// Nothing more will come out, and nothing more is wanted: the connection may end once its output is sent.
    #[inline]
    pub fn is_finished(&mut self, id: ConnectionId) -> bool {
        find(&mut self.peers, id).is_none_or(|peer| peer.engine.is_closed())
    }

    /// The connection is gone.
    pub fn closed(&mut self, id: ConnectionId, now: Time) {
        self.void_move(id);
        if let Some(peer) = find(&mut self.peers, id) {
            // What it still says doesn't make it move.
            peer.is_home = true;
        }
        // Its engine has closed as a rule; where the socket ended under it, its links end here.
        if let Some(engine) = self.engine(id) {
            engine.handle_end_of_stream(now);
            self.pump(id, u64::MAX, now);
        }
        self.abandon_handshake(id, now);
        if let Some(slot) = self.peers.get_mut(id.index as usize) {
            if let Some(peer) = slot.take_if(|peer| peer.id == id) {
                self.outputs.note(peer.output_bytes, 0);
                peer.engine.settings().memory.leave();
            }
        }
    }

    /// Ends every connection in an orderly way; their ends show in `is_finished`.
    pub fn stop(&mut self) {
        self.stopped = true;
        let ids: Vec<ConnectionId> = self.peers.iter().flatten().map(|peer| peer.id).collect();
        for id in ids {
            self.void_move(id);
            self.close(id);
        }
    }

    /// Ends a connection in an orderly way.
    fn close(&mut self, id: ConnectionId) {
        let fault = Fault::connection("amqp:connection:forced", "the router is shutting down");
        let link_fault = Fault::link("amqp:connection:forced", "the router is shutting down");
        let links: Vec<LinkHandle> =
            find(&mut self.peers, id).map(|peer| peer.links.iter().copied().collect()).unwrap_or_default();
        let Some(engine) = self.engine(id) else { return };
        for link in links {
            engine.detach(link, &link_fault);
        }
        engine.close(Some(&fault));
    }
}
