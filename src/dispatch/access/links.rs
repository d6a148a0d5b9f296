//! The check of each link that a peer attaches.

use super::requests::Agent;
use super::{Guard, LIMIT_EXCEEDED, UNAUTHORIZED};
use crate::dispatch::{address_of, find, Dispatch};
use crate::engine::RemoteAttach;
use crate::ids::{ConnectionId, LinkHandle};
use crate::link::{Direction, Terminus};
use crate::outcome::Fault;
use crate::policy::{AddressBuffer, Denied, LinkRequest};
use crate::time::Time;
use std::collections::BTreeSet;

/// The links that count against `maxSenders` and `maxReceivers`, wherever their addresses are.
#[derive(Default)]
pub(super) struct Counted {
    senders: BTreeSet<LinkHandle>,
    receivers: BTreeSet<LinkHandle>,
}

impl Guard {
    pub fn link_ended(&mut self, link: LinkHandle) {
        self.links.senders.remove(&link);
        self.links.receivers.remove(&link);
        self.requests.remove(link);
    }
}

impl Dispatch {
    /// Refuses a forbidden link and returns `false`. Otherwise adds the tenant's prefix to `attach.terminus`.
    pub(in crate::dispatch) fn authorize_attach(
        &mut self,
        id: ConnectionId,
        link: LinkHandle,
        attach: &mut RemoteAttach,
        now: Time,
    ) -> bool {
        let Some(peer) = find(&mut self.peers, id) else { return false };
        let Some(access) = &peer.facts.access else { return true };
        let Some(direction) = attach.direction else { return false };
        let (counted, denied, role, limit) = match direction {
            Direction::Incoming => (&mut peer.guard.links.senders, Denied::Sender, "sender", "maxSenders"),
            Direction::Outgoing => (&mut peer.guard.links.receivers, Denied::Receiver, "receiver", "maxReceivers"),
        };
        let capabilities = crate::dispatch::binding::capabilities(attach).unwrap_or_default();
        let request = LinkRequest {
            direction,
            terminus: &attach.terminus,
            is_waypoint: capabilities.iter().any(|name| name.starts_with("qd.waypoint")),
            is_fallback: capabilities.iter().any(|name| name == "qd.fallback"),
        };
        let verdict = match access.max_links(direction) {
            Some(max) if counted.len() as u64 >= max => Err((LIMIT_EXCEEDED, limit)),
            _ => access.check_link(&request).map_err(|setting| (UNAUTHORIZED, setting)),
        };
        let Err((condition, setting)) = verdict else {
            counted.insert(link);
            if let Terminus::Node { address: Some(address), .. } = &mut attach.terminus {
                *address = access.qualify(address, &mut AddressBuffer::new()).to_owned();
                if direction == Direction::Incoming && access.inspects(address) {
                    peer.guard.requests.agents.insert(link, Agent::at(address, &self.router.settings().router_id));
                }
            }
            return true;
        };
        if let Some(engine) = self.engine(id) {
            engine.refuse_link(link, &Fault::link(condition, "link disallowed by local policy"));
        }
        let address = address_of(&attach.terminus).unwrap_or_default();
        self.deny(id, denied, format_args!("Attach {role} link '{address:.255}'"), setting, now);
        false
    }
}
