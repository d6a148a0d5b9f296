//! The check of a restricted client's management requests.
//!
//! Only the client's own router knows its group. It therefore holds each request until it is complete and checks it
//! before routing, whichever router it is for.

use crate::dispatch::anonymous::Held;
use crate::dispatch::{find, Dispatch, Peer};
use crate::ids::{ConnectionId, LinkHandle, LinkId};
use crate::policy::{Denied, Group};
use crate::routing::{normalise, parse_address, Class};
use crate::time::Time;
use crate::wire::descriptor;
use crate::wire::message::{Head, Properties, Property, Sections};
use crate::wire::value::{Reader, Value};
use std::collections::{BTreeMap, BTreeSet};

pub(in crate::dispatch) const FORBIDDEN_REPLY_TO: &str = "policy violation on reply-to";
pub(super) const FORBIDDEN_REQUEST: &str = "management request disallowed by local policy";

const UNREADABLE: &str = "the form of the request";

/// The management agent that a request is for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::dispatch) enum Agent {
    /// It checks `allowAdminStatusUpdate` and `allowDynamicLinkRoutes` itself and answers with status 403.
    Local,
    Remote,
}

impl Agent {
    pub fn at(address: &str, router_id: &str) -> Agent {
        match parse_address(address, router_id).map(|name| name.class) {
            Some(Class::Mobile | Class::Local) => Agent::Local,
            _ => Agent::Remote,
        }
    }
}

/// The links of one restricted connection that can take part in a request.
#[derive(Default)]
pub(super) struct RequestLinks {
    pub agents: BTreeMap<LinkHandle, Agent>,
    /// The normalised addresses that the router assigned.
    dynamic: BTreeMap<LinkHandle, Box<str>>,
    /// The values of `dynamic`.
    addresses: BTreeSet<Box<str>>,
}

impl RequestLinks {
    pub fn remove(&mut self, link: LinkHandle) {
        self.agents.remove(&link);
        if let Some(address) = self.dynamic.remove(&link) {
            self.addresses.remove(&address);
        }
    }
}

impl Peer {
    /// Call it when routing has accepted a link.
    pub(in crate::dispatch) fn note_dynamic_address(&mut self, link: LinkHandle, address: Option<&str>) {
        if let Some(address) = address.filter(|_| self.facts.access.is_some()) {
            self.guard.requests.dynamic.insert(link, normalise(address).into());
            self.guard.requests.addresses.insert(normalise(address).into());
        }
    }

    /// Returns whether this connection may have a router send a reply to `address`.
    pub(in crate::dispatch) fn may_reply_to(&self, address: &str) -> bool {
        self.facts.access.as_ref().is_none_or(|access| access.may_reply_to(address))
            || self.guard.requests.addresses.contains(normalise(address))
    }

    /// On error, returns the rejection's description and the setting for the log.
    fn check_request(&self, agent: Agent, message: &[u8]) -> Result<(), (&'static str, &'static str)> {
        let unreadable = |_| (FORBIDDEN_REQUEST, UNREADABLE);
        Head::scan(message).map_err(unreadable)?;
        let properties = Properties::find(message).map_err(unreadable)?;
        if let Some(field) = properties.and_then(|properties| properties.get(Property::ReplyTo)) {
            if field.text(&mut []).map_err(unreadable)?.is_some_and(|address| !self.may_reply_to(address)) {
                return Err((FORBIDDEN_REPLY_TO, "reply-to address"));
            }
        }
        let group = self.facts.access.as_ref().and_then(|access| access.group());
        group
            .map_or(Ok(()), |group| check_operation(group, agent, message))
            .map_err(|setting| (FORBIDDEN_REQUEST, setting))
    }
}

impl Dispatch {
    /// Returns the message if it may go on. Otherwise rejects it, or holds it until it is complete, and returns the cost.
    ///
    /// `to` is an anonymous sender's qualified destination. Without it, the link's target counts.
    #[inline]
    pub(in crate::dispatch) fn check_request(
        &mut self,
        id: ConnectionId,
        link: (LinkHandle, LinkId),
        to: Option<&str>,
        held: Held,
        more: bool,
        now: Time,
    ) -> Result<Held, u64> {
        let Some(peer) = find(&mut self.peers, id) else { return Ok(held) };
        let Some(access) = &peer.facts.access else { return Ok(held) };
        let agent = match to {
            Some(to) => access.inspects(to).then(|| Agent::at(to, &self.router.settings().router_id)),
            None => peer.guard.requests.agents.get(&link.0).copied(),
        };
        let Some(agent) = agent else { return Ok(held) };
        let verdict = if !more {
            peer.check_request(agent, &held.payload.to_vec())
        } else if self.may_hold(id, held.payload.len()) {
            self.hold(id, link.0, held);
            return Err(1);
        } else {
            Err((FORBIDDEN_REQUEST, "the size of the request"))
        };
        let Err((description, setting)) = verdict else { return Ok(held) };
        self.deny(id, Denied::Message, format_args!("management request"), setting, now);
        Err(self.refuse(id, link, held, more, description, now))
    }
}

/// Returns the setting that forbids a request, if any.
fn check_operation(group: &Group, agent: Agent, message: &[u8]) -> Result<(), &'static str> {
    let has_both = group.allows_admin_status_update && group.allows_dynamic_link_routes;
    if !group.is_read_only && (has_both || agent == Agent::Local) {
        return Ok(());
    }
    match Summary::read(message).ok_or(UNREADABLE)? {
        Summary { changes: true, .. } if group.is_read_only => Err("allowManagementChanges"),
        Summary { updates: true, has_admin_status: true, .. } if !group.allows_admin_status_update => {
            Err("allowAdminStatusUpdate")
        }
        Summary { creates: true, names_link_route: true, .. } if !group.allows_dynamic_link_routes => {
            Err("allowDynamicLinkRoutes")
        }
        _ => Ok(()),
    }
}

/// What a request could mean. Agents differ in where they look for a field, so every occurrence counts.
#[derive(Default)]
struct Summary {
    /// An operation is not known to be read-only.
    changes: bool,
    creates: bool,
    updates: bool,
    has_admin_status: bool,
    names_link_route: bool,
}

impl Summary {
    /// Returns `None` for a malformed request, and for a key, operation or type that is not text.
    fn read(message: &[u8]) -> Option<Summary> {
        let mut summary = Summary::default();
        for section in Sections::new(message) {
            let section = section.ok()?;
            if !(descriptor::APPLICATION_PROPERTIES..=descriptor::AMQP_VALUE).contains(&section.code) {
                continue;
            }
            if let Value::Map(map) = Reader::new(message.get(section.value.start..section.value.end)?).value().ok()? {
                for entry in map.iter() {
                    let (key, value) = entry.ok()?;
                    summary.add(key.as_text()?, value)?;
                }
            }
        }
        Some(summary)
    }

    fn add(&mut self, key: &str, value: Value<'_>) -> Option<()> {
        match key {
            _ if value == Value::Null => {}
            "operation" => {
                let operation = value.as_text()?.to_ascii_uppercase();
                self.changes |= !(operation == "QUERY" || operation == "READ" || operation.starts_with("GET-"));
                self.creates |= operation == "CREATE";
                self.updates |= operation == "UPDATE";
            }
            "type" | "entityType" => self.names_link_route |= value.as_text()?.ends_with("connection.linkRoute"),
            "adminStatus" => self.has_admin_status = true,
            _ => {}
        }
        Some(())
    }
}
