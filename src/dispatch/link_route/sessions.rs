//! The sessions that the router begins for routed links on one connection.
//!
//! Links of one client session stay together, because brokers tie transactions to sessions. Other clients get other
//! sessions while there are enough, so that a session error or a full window affects few of them.

use crate::engine::{AttachError, Engine};
use crate::ids::{LinkHandle, SessionNumber};
use crate::mesh::link_pair::Origin;
use std::collections::BTreeMap;

/// Half of RabbitMQ's default limit per connection.
const SESSIONS_MAX: usize = 32;

#[derive(Default)]
pub(super) struct SessionPool {
    /// The number of routed links on each session.
    links: BTreeMap<SessionNumber, usize>,
    /// The session of each origin's latest link, and the origin's number of links.
    origins: BTreeMap<Origin, (SessionNumber, usize)>,
}

impl SessionPool {
    /// Calls `open` with the best session, and with others if that one has ended or is full.
    pub(super) fn open_link(
        &mut self,
        engine: &mut Engine,
        origin: Origin,
        open: impl Fn(&mut Engine, SessionNumber) -> Result<LinkHandle, AttachError>,
    ) -> Result<LinkHandle, AttachError> {
        let mut preferred = self.origins.get(&origin).map(|(session, _)| *session);
        loop {
            let session = preferred.or_else(|| self.least_used(engine)).ok_or(AttachError::Ended)?;
            match open(engine, session) {
                Ok(link) => {
                    *self.links.entry(session).or_default() += 1;
                    let (latest, links) = self.origins.entry(origin).or_default();
                    (*latest, *links) = (session, *links + 1);
                    return Ok(link);
                }
                Err(AttachError::Ended | AttachError::NoHandle) if preferred.take().is_some() => {}
                Err(AttachError::Ended) if self.links.remove(&session).is_some() => {}
                Err(error) => return Err(error),
            }
        }
    }

    fn least_used(&mut self, engine: &mut Engine) -> Option<SessionNumber> {
        let least = self.links.iter().map(|(session, links)| (*links, *session)).min();
        if least.is_none_or(|(links, _)| links > 0) && self.links.len() < SESSIONS_MAX {
            if let Some(session) = engine.begin_session() {
                self.links.entry(session).or_default();
                return Some(session);
            }
        }
        least.map(|(_, session)| session).or_else(|| engine.any_session())
    }

    pub(super) fn link_ended(&mut self, origin: Origin, session: SessionNumber) {
        self.links.entry(session).and_modify(|links| *links = links.saturating_sub(1));
        match self.origins.get_mut(&origin) {
            Some((_, links)) if *links > 1 => *links -= 1,
            _ => drop(self.origins.remove(&origin)),
        }
    }
}
