//! The sessions that carry one connection's autolinks.
//!
//! Autolinks are spread over sessions, so that one stalled address does not fill the window of all others. Some brokers
//! end the whole session when they refuse a link. A link that was refused therefore retries apart from the others.

use crate::engine::{AttachError, Engine};
use crate::ids::{LinkHandle, SessionNumber};
use std::collections::BTreeMap;

/// Up to this many sessions, each link gets its own. RabbitMQ allows 64 per connection, and link routes need some.
const SPREAD: usize = 24;

/// Links are attached before the peer's handle-max is known. This is RabbitMQ's default.
const LINKS_MAX: usize = 256;

struct Session {
    links: usize,
    is_for_refused: bool,
}

#[derive(Default)]
pub(super) struct Sessions(BTreeMap<SessionNumber, Session>);

impl Sessions {
    /// Calls `open` with the best session, and with others if that one has ended or is full.
    pub fn open_link(
        &mut self,
        engine: &mut Engine,
        was_refused: bool,
        open: impl Fn(&mut Engine, SessionNumber) -> Result<LinkHandle, AttachError>,
    ) -> Result<(SessionNumber, LinkHandle), AttachError> {
        let mut is_full = false;
        loop {
            let least = |suits: &dyn Fn(&Session) -> bool| {
                self.0
                    .iter()
                    .filter(|(_, session)| suits(session))
                    .min_by_key(|(_, session)| session.links)
                    .map(|(number, _)| *number)
            };
            let may_share = self.0.len() >= SPREAD && !is_full;
            let number =
                least(&|it| it.links == 0 || may_share && it.is_for_refused == was_refused && it.links < LINKS_MAX)
                    .or_else(|| engine.begin_session())
                    .or_else(|| least(&|_| true))
                    .or_else(|| engine.any_session())
                    .ok_or(AttachError::Ended)?;
            match open(engine, number) {
                Ok(link) => {
                    let links = self.0.get(&number).map_or(0, |session| session.links) + 1;
                    self.0.insert(number, Session { links, is_for_refused: was_refused });
                    return Ok((number, link));
                }
                Err(AttachError::Ended) if self.0.remove(&number).is_some() => {}
                Err(AttachError::NoHandle) if !is_full => is_full = true,
                Err(error) => return Err(error),
            }
        }
    }

    pub fn link_ended(&mut self, session: SessionNumber) {
        self.0.entry(session).and_modify(|session| session.links = session.links.saturating_sub(1));
    }
}
