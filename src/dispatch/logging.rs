//! Rate-limited log lines about what a peer asked for.

use super::{Dispatch, Notification};
use crate::engine::RemoteAttach;
use crate::ids::{ConnectionId, LinkHandle};
use crate::time::Time;

impl Dispatch {
    /// Logs a warning about a connection, unless too many were logged recently.
    pub(super) fn warn(&mut self, id: ConnectionId, text: std::fmt::Arguments<'_>, now: Time) {
        let Some(suppressed) = self.warnings.allow(now) else { return };
        let mut line = format!("[C{}] {text}", self.number(id));
        if suppressed > 0 {
            line += &format!(" ({suppressed} earlier warnings suppressed)");
        }
        self.notify(Notification::Warning(line));
    }

    /// Leaves the source options that message routing does not apply out of the attach reply.
    pub(super) fn decline_source_options(
        &mut self,
        id: ConnectionId,
        link: LinkHandle,
        attach: &RemoteAttach,
        now: Time,
    ) {
        if self.noting(id).is_some_and(|engine| engine.decline_source_options(link)) {
            let (name, address) = (&attach.name, super::address_of(&attach.terminus).unwrap_or_default());
            let text = format_args!("Filter ignored: link {name:?} receives messages from {address:?} unfiltered. Filters need a link route to a broker");
            self.warn(id, text, now);
        }
    }
}
