//! The checks of each message: its `user-id` and, from an anonymous sender, its destination.

use super::requests::{FORBIDDEN_REPLY_TO, FORBIDDEN_REQUEST};
use super::UNAUTHORIZED;
use crate::dispatch::anonymous::Held;
use crate::dispatch::{find, Dispatch};
use crate::engine::Arrivals;
use crate::ids::{ConnectionId, LinkHandle, LinkId};
use crate::policy::{AddressBuffer, Denied, Group};
use crate::run::Arrived;
use crate::time::Time;
use crate::wire::message;
use crate::wire::WireError;

// The descriptions of rejections are qdrouterd's.
const FORGED_USER_ID: &str = "user_id proxy violation";
pub(in crate::dispatch) const FORBIDDEN_TARGET: &str = "policy violation on target";

/// Returns the error condition for a message that is refused with this description.
pub(in crate::dispatch) fn condition_of(description: &str) -> &'static str {
    match description {
        FORGED_USER_ID | FORBIDDEN_TARGET | FORBIDDEN_REPLY_TO | FORBIDDEN_REQUEST => UNAUTHORIZED,
        _ => "amqp:invalid-field",
    }
}

impl Dispatch {
    /// Returns whether a batch needs no further check. If not, each delivery must go through `transfer`.
    #[inline]
    pub(in crate::dispatch) fn is_batch_allowed(
        &mut self,
        id: ConnectionId,
        run: &Arrivals,
        items: &[Arrived],
    ) -> bool {
        let Some(peer) = find(&mut self.peers, id) else { return true };
        let Some(access) = &peer.facts.access else { return true };
        if peer.guard.requests.agents.contains_key(&run.link) {
            return false;
        }
        let is_own = |user, item| message::is_from(run.payload_bytes(item), true, user) == Ok(true);
        access.required_user_id().is_none_or(|user| items.iter().all(|item| is_own(user, item)))
    }

    /// Returns the start of a message if it may go on. Otherwise rejects it, or holds it until its `user-id` has
    /// arrived, and returns the cost of that.
    pub(in crate::dispatch) fn check_user_id(
        &mut self,
        id: ConnectionId,
        link: (LinkHandle, LinkId),
        held: Held,
        more: bool,
        now: Time,
    ) -> Result<Held, u64> {
        let access = find(&mut self.peers, id).and_then(|peer| peer.facts.access.as_ref());
        let Some(user) = access.and_then(|access| access.required_user_id()) else { return Ok(held) };
        match message::is_from(&held.payload, !more, user) {
            Ok(true) => Ok(held),
            Err(WireError::Truncated) if more && self.may_hold(id, held.payload.len()) => {
                self.hold(id, link.0, held);
                Err(1)
            }
            Ok(false) | Err(_) => {
                let request = format_args!("message with a foreign or unreadable user-id");
                self.deny(id, Denied::Message, request, "allowUserIdProxy", now);
                Err(self.refuse(id, link, held, more, FORGED_USER_ID, now))
            }
        }
    }

    /// Returns whether connection `[Cn]` is on this shard and its group, if any, `allows` a management request.
    pub(crate) fn authorize_request(
        &mut self,
        number: u64,
        setting: &str,
        allows: fn(&Group) -> bool,
        now: Time,
    ) -> bool {
        let Some(peer) = self.of_number(number) else { return false };
        let (id, is_allowed) =
            (peer.id, peer.facts.access.as_ref().and_then(|access| access.group()).is_none_or(allows));
        if !is_allowed {
            self.deny(id, Denied::Message, format_args!("management request"), setting, now);
        }
        is_allowed
    }

    /// Returns the address by which an anonymous sender's message is routed, or `None` if it is forbidden.
    pub(in crate::dispatch) fn authorize_destination<'a>(
        &mut self,
        id: ConnectionId,
        to: &'a str,
        buffer: &'a mut AddressBuffer,
        now: Time,
    ) -> Option<&'a str> {
        let Some(access) = &find(&mut self.peers, id)?.facts.access else { return Some(to) };
        let destination = access.check_destination(to, buffer);
        if destination.is_none() {
            self.deny(id, Denied::Message, format_args!("message to '{to:.255}'"), "target address", now);
        }
        destination
    }
}
