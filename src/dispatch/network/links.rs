//! The links of an inter-router connection.
//!
//! The connector attaches a pair of control links and ten pairs of data links. A data link's priority is its position
//! in the order of attach, per direction. Any further data link carries streams.

use super::{Neighbor, RouterLink, PRIORITIES};
use crate::dispatch::{find, Dispatch, Notification, Report};
use crate::engine::{AttachFields, Engine, Event, LinkAnswer, RemoteAttach, RemoteError, Source, Target};
use crate::ids::{ConnectionId, LinkHandle, LinkId, Port, SessionNumber};
use crate::link::{Direction, Role, Terminus};
use crate::mesh::Forwarding;
use crate::network::{NeighborConnection, NetworkEvent};
use crate::outcome::{Fault, StateKind};
use crate::routing::{Attach, LinkRow};
use crate::wire::preamble::DEFAULT_PRIORITY;
use crate::wire::Symbols;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Control,
    Data,
}

impl Kind {
    fn capability(self) -> &'static str {
        match self {
            Kind::Control => "qd.router",
            Kind::Data => "qd.router-data",
        }
    }
}

/// A link's token until routing has given it one.
pub(super) const PROVISIONAL: LinkId = LinkId { index: 0, generation: u32::MAX };

impl Neighbor {
    /// Whether dispatch sends on this link itself.
    fn sends_on(&self, handle: LinkHandle) -> bool {
        self.outgoing.iter().chain(&self.control.outgoing).any(|link| link.handle == handle)
            || self.streams.has_link(handle)
    }
}

impl Dispatch {
    /// Call it when a connection has opened.
    pub(in crate::dispatch) fn open_neighbor(&mut self, id: ConnectionId) {
        let Some(peer) = find(&mut self.peers, id).filter(|peer| peer.facts.profile.role == Role::InterRouter) else {
            return;
        };
        (peer.neighbor, peer.is_home) = (Some(Box::default()), true);
        if peer.facts.profile.is_connector && self.open_shared_links(id).is_none() {
            let text = "the peer allows too few sessions or links for an inter-router connection";
            self.refuse_router(id, &Fault::connection("amqp:resource-limit-exceeded", text));
        }
    }

    fn open_shared_links(&mut self, id: ConnectionId) -> Option<()> {
        let mut session = None;
        for (number, kind) in std::iter::once(Kind::Control).chain([Kind::Data; PRIORITIES]).enumerate() {
            // Priorities share a session if `maxSessions` is low.
            session = self.engine(id)?.begin_session().or(session);
            for direction in [Direction::Incoming, Direction::Outgoing] {
                self.open_router_link(id, session?, kind, direction, &format!("qdlink.{}.{number}", direction.word()))?;
            }
        }
        Some(())
    }

    pub(super) fn open_router_link(
        &mut self,
        id: ConnectionId,
        session: SessionNumber,
        kind: Kind,
        direction: Direction,
        name: &str,
    ) -> Option<LinkHandle> {
        let capabilities =
            if self.neighbor(id)?.is_edge { Symbols::default() } else { Symbols::one(kind.capability()) };
        let fields = AttachFields::new(
            &Source { capabilities, ..Source::default() },
            &Target { capabilities, ..Target::default() },
        );

        let handle = self.engine(id)?.open_link(session, PROVISIONAL, name, direction, &fields).ok()?;
        let token = self.register_link(Port { connection: id, link: handle }, session, kind, direction, name)?;
        self.engine(id)?.set_link_token(handle, token);
        Some(handle)
    }

    /// Answers an attach that has a router capability. Returns `false` for any other attach.
    pub(in crate::dispatch) fn attach_router_link(
        &mut self,
        id: ConnectionId,
        link: LinkHandle,
        attach: &RemoteAttach,
    ) -> bool {
        let Some(peer) = find(&mut self.peers, id) else { return false };
        let (Some(fields), Some(direction)) = (peer.engine.peer_attach(link), attach.direction) else { return false };
        let Some(kind) = [Kind::Control, Kind::Data].into_iter().find(|kind| fields.has_capability(kind.capability()))
        else {
            return false;
        };
        let connection = peer.number;
        let is_allowed = peer
            .neighbor
            .as_mut()
            .filter(|neighbor| !neighbor.is_edge)
            .is_some_and(|neighbor| kind == Kind::Data || neighbor.control.link(direction).is_none());
        let port = Port { connection: id, link };
        let token =
            is_allowed.then(|| self.register_link(port, attach.session, kind, direction, &attach.name)).flatten();
        let Some(engine) = self.engine(id) else { return true };
        if let Some(token) = token {
            engine.accept_link(link, token, LinkAnswer::default());
            self.control_link_attached(id, link);
        } else {
            let condition = "qd:forbidden";
            engine.refuse_link(link, &Fault::link(condition, "this connection does not accept the router link"));
            self.link_forgotten(id, link);
            self.report(Report::LinkRefused {
                connection,
                name: attach.name.clone(),
                address: None,
                direction,
                condition,
            });
        }
        true
    }

    pub(super) fn register_link(
        &mut self,
        port: Port,
        session: SessionNumber,
        kind: Kind,
        direction: Direction,
        name: &str,
    ) -> Option<LinkId> {
        let token = if (kind, direction) == (Kind::Data, Direction::Incoming) {
            let (sender_settle_mode, receiver_settle_mode) = Default::default();
            let attach = Attach {
                port,
                session,
                direction,
                terminus: &Terminus::Absent,
                name,
                sender_settle_mode,
                receiver_settle_mode,
            };
            self.router.attach(attach, self.router.now()).ok()?.link
        } else {
            self.router.attach_unrouted(port, session)
        };
        let link = RouterLink { handle: port.link, token, session };
        let (neighbor, engine) = self.neighbor_engine(port.connection)?;
        match (kind, direction) {
            (Kind::Control, _) => {
                engine.reserve_control_session(session);
                *neighbor.control.link(direction) = Some(link);
            }
            (Kind::Data, Direction::Incoming) => {
                neighbor.incoming.extend((neighbor.incoming.len() < neighbor.shared_links()).then_some(link))
            }
            (Kind::Data, Direction::Outgoing) if neighbor.outgoing.len() < neighbor.shared_links() => {
                neighbor.outgoing.push(link)
            }
            (Kind::Data, Direction::Outgoing) => neighbor.streams.add_link(link),
        }
        let connection = self.number(port.connection);
        self.report(Report::LinkAttached { connection, link: token, name: name.to_owned(), address: None, direction });
        Some(token)
    }

    /// Announces the neighbor once both control links are attached at both ends.
    fn control_link_attached(&mut self, id: ConnectionId, link: LinkHandle) {
        let Some(peer) = find(&mut self.peers, id) else { return };
        let Some(neighbor) = peer.neighbor.as_mut().filter(|neighbor| neighbor.control.has_link(link)) else { return };
        neighbor.control.attached += 1;
        if neighbor.control.attached != 2 {
            return;
        }
        neighbor.is_up = true;
        let (link_capacity, is_ringway) = (peer.link_capacity.max(1), peer.facts.is_ringway);
        let connection = NeighborConnection { shard: self.shard, id };
        let event = NetworkEvent::NeighborUp { connection, number: peer.number, cost: peer.facts.cost };
        self.broadcast(|| Forwarding::NeighborUp { connection: id, link_capacity, is_ringway });
        self.notify(Notification::Network(event));
        self.grant_control(id, super::control::CREDIT);
    }

    /// Handles an event of an inter-router connection. Returns it if the general path must see it too.
    pub(in crate::dispatch) fn neighbor_event(&mut self, id: ConnectionId, event: Event) -> Option<Event> {
        let (neighbor, engine) = self.neighbor_engine(id)?;
        match event {
            Event::TransferMore { link, wire, payload, more, .. } if neighbor.control.has_link(link) => {
                self.receive_control(id, wire, &payload, more)
            }
            Event::TransferAborted { link, .. } if neighbor.control.has_link(link) => self.abort_control(id),
            Event::Credit { link, drain, .. } if neighbor.sends_on(link) => self.neighbor_credit(id, link, drain),
            Event::PayloadSent { link, bytes, complete, delivery } if neighbor.sends_on(link) => {
                self.stream_sent(id, delivery, bytes, complete);
                if complete {
                    self.flush_neighbor(id);
                }
            }
            Event::Refused { delivery, link, .. } if neighbor.sends_on(link) => {
                self.tell_owner(delivery, crate::mesh::Note::Refused { delivery })
            }
            Event::LinkAnswered { link, .. }
                if neighbor.sends_on(link)
                    || neighbor.control.has_link(link)
                    || neighbor.incoming.iter().any(|data| data.handle == link) =>
            {
                if engine.take_attach_reply(link).is_some_and(|reply| reply.source.is_some() || reply.target.is_some())
                {
                    self.control_link_attached(id, link);
                }
            }
            other => {
                match &other {
                    Event::SessionWritable { .. } => self.flush_neighbor(id),
                    Event::LinkEnded { link, error, .. } => self.router_link_ended(id, *link, error.as_deref()),
                    Event::ReceiverDisposition { wire, state: Some(state), settled: true, .. } => {
                        self.count_neighbor_outcomes(id, wire.session, state.kind, 1)
                    }
                    Event::Closed { .. } => self.close_neighbor(id),
                    _ => {}
                }
                return Some(other);
            }
        }
        None
    }

    /// Call it for a flow on any link of an inter-router connection.
    pub(in crate::dispatch) fn neighbor_credit(&mut self, id: ConnectionId, link: LinkHandle, drain: bool) {
        if self.neighbor(id).is_none() {
            return;
        }
        self.edge_credit(id, link, drain);
        self.flush_neighbor(id);
        if let Some((_, engine)) = self.neighbor_engine(id).filter(|(neighbor, _)| drain && neighbor.sends_on(link)) {
            engine.drained(link);
        }
    }

    fn router_link_ended(&mut self, id: ConnectionId, link: LinkHandle, error: Option<&RemoteError>) {
        let Some((neighbor, engine)) = self.neighbor_engine(id) else { return };
        if !neighbor.sends_on(link) && !neighbor.control.has_link(link) {
            return;
        }
        match error.filter(|error| error.condition == "qd:forbidden") {
            Some(_) => {
                let text = "role mismatch: the peer refused a router link; its listener needs role inter-router";
                self.refuse_router(id, &Fault::connection("qd:connection-role", text));
            }
            None if engine.is_closed() => {}
            None => engine.close(Some(&Fault::connection("amqp:connection:forced", "a router link was detached"))),
        }
    }

    fn close_neighbor(&mut self, id: ConnectionId) {
        let Some(neighbor) = find(&mut self.peers, id).and_then(|peer| peer.neighbor.take()) else { return };
        for delivery in neighbor.queues.iter().flat_map(|queue| queue.deliveries()) {
            self.tell_owner(delivery, crate::mesh::Note::Unsent { delivery });
        }
        if neighbor.is_up {
            self.broadcast(|| Forwarding::NeighborDown { connection: id });
        }
        if neighbor.is_up && !neighbor.is_edge {
            self.notify(Notification::Network(NetworkEvent::NeighborDown(NeighborConnection {
                shard: self.shard,
                id,
            })));
        }
    }

    /// Counts outcomes on the data link of a session.
    pub(in crate::dispatch) fn count_neighbor_outcomes(
        &mut self,
        id: ConnectionId,
        session: SessionNumber,
        kind: StateKind,
        count: u32,
    ) {
        let Some(neighbor) = self.neighbor(id) else { return };
        let link =
            neighbor.outgoing.iter().chain(neighbor.streams.links()).find(|link| link.session == session).copied();
        if let Some(link) = link {
            self.router.count_on_link(link.token, |counters| counters.outcomes(kind, count));
        }
    }

    /// Returns the neighbor and engine of a link, if it is a router link.
    fn router_link_owner(&self, row: &LinkRow) -> Option<(&Neighbor, &Engine)> {
        let id = row.port.connection;
        let peer = self.peers.get(id.index as usize)?.as_ref().filter(|peer| peer.id == id)?;
        let is_router_link = |neighbor: &&Neighbor| {
            neighbor.sends_on(row.port.link)
                || neighbor.control.has_link(row.port.link)
                || row.address.is_none() && row.credit_window.is_some()
        };
        Some((peer.neighbor.as_deref().filter(is_router_link)?, &peer.engine))
    }

    /// Adds to a router link's management row what only its engine knows.
    pub(in crate::dispatch) fn complete_router_link_row(&self, row: &mut LinkRow) {
        let (Some((neighbor, engine)), link) = (self.router_link_owner(row), row.port.link) else { return };
        if neighbor.sends_on(link) {
            (row.credit_available, row.unsettled) = (engine.send_credit(link), engine.link_unsettled(link));
            let priority = neighbor.outgoing.iter().position(|data| data.handle == link);
            row.undelivered = priority.map_or(0, |priority| neighbor.queues[priority].len() as u32);
            row.address = neighbor.control.has_link(link).then(|| "Lqdhello".to_owned());
        } else {
            (row.direction, row.credit_available) = (Direction::Incoming, engine.link_credit(link));
        }
    }

    /// Returns a router link's `linkType` and priority.
    pub(in crate::dispatch) fn describe_router_link(&self, row: &LinkRow) -> Option<(&'static str, u8)> {
        let (neighbor, _) = self.router_link_owner(row)?;
        if neighbor.is_edge {
            let is_downlink = row.address.as_ref().is_some_and(|key| key.starts_with('H'));
            return is_downlink.then_some(("edge-downlink", DEFAULT_PRIORITY));
        }
        if neighbor.control.has_link(row.port.link) {
            return Some(("router-control", PRIORITIES as u8 - 1));
        }
        let position = |links: &[RouterLink]| links.iter().position(|data| data.handle == row.port.link);
        let priority = position(&neighbor.outgoing).or_else(|| position(&neighbor.incoming));
        Some(("inter-router", priority.map_or(DEFAULT_PRIORITY, |priority| priority as u8)))
    }
}
