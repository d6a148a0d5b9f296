//! Enforces `allowUserIdProxy` on routed links, whose container sees only the router's identity.
//!
//! Outcomes on a routed link are the container's to give, so a violation closes the link. A streamed message is
//! forwarded while its start is collected, and aborted before its last frame if the check fails.

use super::{Half, Side};
use crate::dispatch::{find, Dispatch};
use crate::engine::Arrivals;
use crate::ids::LinkId;
use crate::limits::RECEIVE_CHUNK_BYTES;
use crate::outcome::Fault;
use crate::payload::Payload;
use crate::policy::Denied;
use crate::time::Time;
use crate::wire::{message, WireError};

/// A message's `user-id` must end within this many bytes.
const START_BYTES_MAX: usize = 256 * 1024;

impl Dispatch {
    /// Returns whether the batch in `runs.arrived` may pass.
    pub(super) fn check_routed_batch(&mut self, id: LinkId, run: &Arrivals, now: Time) -> bool {
        let peer = self.link_routes.halves.get(id).and_then(|half| find(&mut self.peers, half.connection));
        let Some(user) = peer.and_then(|peer| peer.facts.access.as_ref()?.required_user_id()) else { return true };
        let is_allowed =
            self.runs.arrived.iter().all(|item| message::is_from(run.payload_bytes(item), true, user) == Ok(true));
        if !is_allowed {
            self.runs.arrived.clear();
            self.deny_routed(id, now);
        }
        is_allowed
    }

    /// Returns whether a frame may pass.
    pub(super) fn check_routed_frame(
        &mut self,
        id: LinkId,
        payload: &Payload,
        is_first: bool,
        complete: bool,
        now: Time,
    ) -> bool {
        let Some(Half { side: Side::Inbound(inbound), connection, .. }) = self.link_routes.halves.get_mut(id) else {
            return true;
        };
        let peer = find(&mut self.peers, *connection);
        let Some(user) = peer.and_then(|peer| peer.facts.access.as_ref()?.required_user_id()) else { return true };
        let start = match inbound.unchecked.take() {
            _ if is_first => payload.clone(),
            None => return true,
            Some(mut start) => {
                let mut more = payload.clone();
                self.packer.pack_payload(&mut more, RECEIVE_CHUNK_BYTES);
                self.packer.append(&mut start, more);
                start
            }
        };
        let may_wait = !complete && start.len() < START_BYTES_MAX && !self.router.settings().memory.is_full();
        // Parsing on every frame would take quadratic time.
        let verdict =
            if is_first || !may_wait { message::is_from(&start, complete, user) } else { Err(WireError::Truncated) };
        match verdict {
            Ok(true) => {}
            Err(WireError::Truncated) if may_wait => inbound.unchecked = Some(start),
            _ => {
                self.deny_routed(id, now);
                return false;
            }
        }
        true
    }

    fn deny_routed(&mut self, id: LinkId, now: Time) {
        let Some((half, engine)) = self.half_engine(id) else { return };
        engine.detach(half.link.handle, &Fault::link("amqp:unauthorized-access", "user_id proxy violation"));
        let connection = half.connection;
        self.deny(
            connection,
            Denied::Message,
            format_args!("message with a foreign or unreadable user-id"),
            "allowUserIdProxy",
            now,
        );
    }
}
