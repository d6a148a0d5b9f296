//! Autolinks: links that the router attaches to route containers by itself.
//!
//! Every shard knows all autolinks and attaches them on its own connections. Once the container has answered, the link
//! joins its address like one that a client attached.
//!
//! Invariant: for each autolink and each open connection that it selects there is exactly one link or one scheduled
//! attempt.

mod sessions;

use super::link_route::{Container, Selector};
use super::{find, writing, Dispatch, Notification};
use crate::engine::{AttachFields, Engine, RemoteAttach, RemoteError, Source, Target};
use crate::ids::{ConnectionId, LinkHandle, LinkId, SessionNumber};
use crate::link::{Direction, Terminus};
use crate::routing::{Binding, FALLBACK_PHASE};
use crate::time::Time;
use sessions::Sessions;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const FIRST_RETRY: Duration = Duration::from_secs(2);
const LATER_RETRY: Duration = Duration::from_secs(5);

/// The attaches of one event-loop iteration, and the pause before the next ones.
const ATTACHES_MAX: usize = 64;
const PAUSE: Duration = Duration::from_micros(200);

/// No attach starts while this many notifications wait for the control thread.
const NOTIFICATIONS_MAX: usize = 4096;

/// The characters of a peer's error that are kept.
const ERROR_CHARS_MAX: usize = 256;

#[derive(Debug)]
pub(crate) struct AutoLink {
    /// Its identity in management.
    pub number: u64,
    pub address: String,
    pub external_address: Option<String>,
    pub direction: Direction,
    pub phase: u8,
    pub is_fallback: bool,
    pub selector: Option<Selector>,
}

impl AutoLink {
    fn address_phase(&self) -> u8 {
        match self.direction {
            Direction::Outgoing if self.is_fallback => FALLBACK_PHASE,
            _ => self.phase,
        }
    }

    fn selects(&self, container: &Container) -> bool {
        self.selector.as_ref().is_some_and(|selector| selector.matches(container))
    }

    fn attach_fields(&self) -> AttachFields {
        let address = Some(self.external_address.as_deref().unwrap_or(&self.address));
        match self.direction {
            Direction::Incoming => AttachFields::new(&Source { address, ..Source::default() }, &Target::default()),
            Direction::Outgoing => AttachFields::new(&Source::default(), &Target { address, ..Target::default() }),
        }
    }
}

/// An autolink's state on one connection, from worst to best.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum LinkStatus {
    Inactive,
    Failed(String),
    Attaching,
    /// With the link's identity in management.
    Active(u64),
}

pub(crate) struct StatusChange {
    pub autolink: u64,
    pub container: Arc<Container>,
    pub status: LinkStatus,
}

#[derive(Clone, Copy)]
enum State {
    Scheduled(Time),
    Attaching(SessionNumber, LinkHandle),
    Active(SessionNumber, LinkHandle),
}

/// One autolink on one connection.
struct Instance {
    state: State,
    has_started: bool,
    /// The last attempt ended before the link was active.
    was_refused: bool,
}

struct Connection {
    container: Arc<Container>,
    sessions: Sessions,
    instances: BTreeMap<u64, Instance>,
    links: BTreeMap<LinkHandle, u64>,
    /// Makes link names unique, since a broker may still hold the previous link.
    attempts: u64,
}

impl Connection {
    fn status(&self, autolink: u64, status: LinkStatus) -> Notification {
        Notification::AutoLink(StatusChange { autolink, container: self.container.clone(), status })
    }

    fn add(&mut self, autolink: &AutoLink, schedule: &mut Schedule, now: Time) {
        if autolink.selects(&self.container) {
            let instance = Instance { state: State::Scheduled(now), has_started: false, was_refused: false };
            self.instances.insert(autolink.number, instance);
            schedule.insert((now, self.container.connection.id, autolink.number));
        }
    }

    /// Cancels an instance's attempt or forgets its link. Returns that link.
    fn release(&mut self, autolink: u64, state: State, schedule: &mut Schedule) -> Option<LinkHandle> {
        match state {
            State::Scheduled(at) => {
                schedule.remove(&(at, self.container.connection.id, autolink));
                None
            }
            State::Attaching(session, link) | State::Active(session, link) => {
                self.sessions.link_ended(session);
                self.links.remove(&link);
                Some(link)
            }
        }
    }
}

type Schedule = BTreeSet<(Time, ConnectionId, u64)>;

#[derive(Default)]
pub(super) struct AutoLinks {
    all: BTreeMap<u64, Arc<AutoLink>>,
    connections: BTreeMap<ConnectionId, Connection>,
    schedule: Schedule,
    paused_until: Time,
}

impl AutoLinks {
    pub fn len(&self) -> usize {
        self.all.len()
    }

    /// When to call [`Dispatch::attach_due_autolinks`].
    #[inline]
    pub fn poll_timeout(&self) -> Option<Time> {
        self.schedule.first().map(|(at, ..)| self.paused_until.max(*at))
    }

    fn of_link(&self, id: ConnectionId, link: LinkHandle) -> Option<&AutoLink> {
        self.all.get(self.connections.get(&id)?.links.get(&link)?).map(Arc::as_ref)
    }

    pub fn binding(&self, id: ConnectionId, link: LinkHandle) -> Option<Binding> {
        let autolink = self.of_link(id, link)?;
        Some(Binding {
            phase: Some(autolink.address_phase()),
            is_fallback: autolink.is_fallback,
            is_route_container: true,
        })
    }

    /// Schedules the autolinks of a route-container connection that has opened.
    pub fn container_opened(&mut self, container: Container, now: Time) {
        let (id, container) = (container.connection.id, Arc::new(container));
        let (instances, links) = (BTreeMap::new(), BTreeMap::new());
        let mut connection = Connection { container, sessions: Sessions::default(), instances, links, attempts: 0 };
        self.all.values().for_each(|autolink| connection.add(autolink, &mut self.schedule, now));
        self.connections.insert(id, connection);
    }

    /// Schedules the next attempt.
    fn failed(&mut self, id: ConnectionId, autolink: u64, error: &str, now: Time) -> Option<Notification> {
        let connection = self.connections.get_mut(&id)?;
        let instance = connection.instances.get_mut(&autolink)?;
        // Staggered, so that links which failed together with a refused one do not retry right behind it.
        let stagger = Duration::from_millis((autolink.wrapping_add(now.0).wrapping_mul(0x9e37_79b9_7f4a_7c15)) >> 56);
        let at = now + stagger + if instance.was_refused { LATER_RETRY } else { FIRST_RETRY };
        let state = std::mem::replace(&mut instance.state, State::Scheduled(at));
        instance.was_refused = !matches!(state, State::Active(..));
        connection.release(autolink, state, &mut self.schedule);
        self.schedule.insert((at, id, autolink));
        Some(connection.status(autolink, LinkStatus::Failed(error.chars().take(ERROR_CHARS_MAX).collect())))
    }
}

impl Dispatch {
    /// Call it on every shard.
    pub(crate) fn add_autolink(&mut self, autolink: Arc<AutoLink>, now: Time) {
        self.router.pin_address(&autolink.address, autolink.address_phase(), true);
        let AutoLinks { all, connections, schedule, .. } = &mut self.autolinks;
        connections.values_mut().for_each(|connection| connection.add(&autolink, schedule, now));
        all.insert(autolink.number, autolink);
    }

    /// Closes an autolink's links. Call it on every shard.
    pub(crate) fn remove_autolink(&mut self, number: u64) {
        let AutoLinks { all, connections, schedule, .. } = &mut self.autolinks;
        let Some(autolink) = all.remove(&number) else { return };
        for (id, connection) in connections {
            let Some(instance) = connection.instances.remove(&number) else { continue };
            self.notifications.push_back(connection.status(number, LinkStatus::Inactive));
            if let (Some(link), Some(peer)) =
                (connection.release(number, instance.state, schedule), find(&mut self.peers, *id))
            {
                writing(&mut self.outputs, &mut self.pending, peer).close_link(link);
            }
        }
        self.router.pin_address(&autolink.address, autolink.address_phase(), false);
    }

    /// Call it when any connection has closed.
    pub(super) fn forget_autolinks(&mut self, id: ConnectionId) {
        let Some(mut connection) = self.autolinks.connections.remove(&id) else { return };
        for (autolink, instance) in std::mem::take(&mut connection.instances) {
            connection.release(autolink, instance.state, &mut self.autolinks.schedule);
            if instance.has_started {
                self.notify(connection.status(autolink, LinkStatus::Inactive));
            }
        }
    }

    #[cold]
    pub(super) fn attach_due_autolinks(&mut self, now: Time) {
        self.autolinks.paused_until = now + PAUSE;
        for _ in 0..ATTACHES_MAX.min(NOTIFICATIONS_MAX.saturating_sub(self.notifications.len())) {
            let Some(&(_, id, autolink)) = self.autolinks.schedule.first().filter(|(at, ..)| *at <= now) else {
                return;
            };
            self.autolinks.schedule.pop_first();
            let status = self.attach_autolink(id, autolink, now);
            self.notifications.extend(status);
        }
    }

    fn attach_autolink(&mut self, id: ConnectionId, number: u64, now: Time) -> Option<Notification> {
        let (autolink, connection) = (self.autolinks.all.get(&number)?, self.autolinks.connections.get_mut(&id)?);
        let instance = connection.instances.get_mut(&number)?;
        let engine = writing(&mut self.outputs, &mut self.pending, find(&mut self.peers, id)?);
        connection.attempts += 1;
        instance.has_started = true;
        let name = format!("qdlink.auto.{number}.{}.{}", connection.container.number, connection.attempts);
        let fields = autolink.attach_fields();
        let open = |engine: &mut Engine, session| engine.open_unbound_link(session, &name, autolink.direction, &fields);
        match connection.sessions.open_link(engine, instance.was_refused, open) {
            Ok((session, link)) => {
                instance.state = State::Attaching(session, link);
                connection.links.insert(link, number);
                Some(connection.status(number, LinkStatus::Attaching))
            }
            Err(error) => self.autolinks.failed(id, number, &error.to_string(), now),
        }
    }

    /// The peer answered an attach of ours. If it accepted an autolink, the link joins its address.
    pub(super) fn autolink_answered(&mut self, id: ConnectionId, link: LinkHandle, reply: RemoteAttach, now: Time) {
        let Some(autolink) = self.autolinks.of_link(id, link) else { return };
        let is_attached = find(&mut self.peers, id).and_then(|peer| peer.engine.take_attach_reply(link)).is_some();
        // A refusal has no terminus, and a detach follows it (section 2.6.3).
        if !is_attached || !matches!(reply.terminus, Terminus::Node { address: Some(_), .. }) {
            return;
        }
        let terminus = Terminus::Node { address: Some(autolink.address.clone()), dynamic: false };
        let RemoteAttach { name, session, direction, .. } = reply;
        let attach = Box::new(RemoteAttach { name, session, direction, terminus, ..RemoteAttach::default() });
        match self.owner_of(&attach.terminus).filter(|owner| *owner != self.shard) {
            Some(owner) => self.attach_elsewhere(id, link, owner, attach),
            None => self.attached(id, link, &attach, now),
        }
    }

    /// Call it when any link has joined its address.
    pub(super) fn autolink_bound(&mut self, id: ConnectionId, link: LinkHandle, token: LinkId) {
        let Some(connection) = self.autolinks.connections.get_mut(&id) else { return };
        let Some(&autolink) = connection.links.get(&link) else { return };
        if let Some(instance) = connection.instances.get_mut(&autolink) {
            if let State::Attaching(session, link) = instance.state {
                (instance.state, instance.was_refused) = (State::Active(session, link), false);
            }
        }
        let shard = token.shard().unwrap_or(self.shard);
        let identity = 1 + u64::from(token.generation) * u64::from(self.shards) + u64::from(shard.0);
        self.notifications.push_back(connection.status(autolink, LinkStatus::Active(identity)));
    }

    /// Call it when any link has ended.
    pub(super) fn autolink_ended(
        &mut self,
        id: ConnectionId,
        link: LinkHandle,
        error: Option<&RemoteError>,
        now: Time,
    ) {
        let Some(autolink) = self.autolinks.of_link(id, link).map(|autolink| autolink.number) else { return };
        if find(&mut self.peers, id).is_some_and(|peer| !peer.engine.is_closed()) {
            let text = error.map_or("the link was detached", |error| {
                if error.description.is_empty() {
                    &error.condition
                } else {
                    &error.description
                }
            });
            let status = self.autolinks.failed(id, autolink, text, now);
            self.notifications.extend(status);
        }
    }
}
