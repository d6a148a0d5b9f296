//! The interior's lookup server: tells an edge whether an address is link-routed, and whether it has a container.

use super::message::{self, Body, Message, LOOKUP, STATUS_NOT_FOUND, STATUS_OK};
use super::{Purpose, LOOKUP_ADDRESS};
use crate::dispatch::access::{condition_of, FORBIDDEN_REPLY_TO};
use crate::dispatch::link_route::attach::is_routable;
use crate::dispatch::link_route::table::Lookup;
use crate::dispatch::service::NO_WIRE;
use crate::dispatch::{find, Dispatch};
use crate::engine::{LinkAnswer, RemoteAttach};
use crate::ids::{ConnectionId, LinkHandle, LinkId, Port};
use crate::link::{Direction, Mode, Role, Terminus};
use crate::network::NeighborConnection;
use crate::outcome::{Fault, State};
use crate::policy::{AddressBuffer, Denied};
use crate::routing::{normalise, rejected, Arrival};
use crate::time::Time;
use crate::wire::value::Value;

/// Lookup links per connection.
const LINKS_MAX: usize = 8;
/// Replies per link that may wait for credit.
const REPLIES_WAITING_MAX: u32 = 4 * super::CREDIT;

impl Dispatch {
    /// Answers an attach to the lookup address. Returns `false` for any other attach.
    pub(in crate::dispatch::link_route) fn attach_lookup_server(
        &mut self,
        id: ConnectionId,
        link: LinkHandle,
        attach: &RemoteAttach,
    ) -> bool {
        if !matches!(&attach.terminus, Terminus::Node { address: Some(address), .. } if address == LOOKUP_ADDRESS) {
            return false;
        }
        let is_allowed = self.router.mode() == Mode::Interior
            && attach.direction == Some(Direction::Incoming)
            && find(&mut self.peers, id).is_some_and(|peer| peer.facts.profile.role == Role::Edge)
            && self.routed_links(id).is_some_and(|links| links.services.len() < LINKS_MAX);
        if !is_allowed {
            self.refuse_routed(id, link, attach, &Fault::link("qd:forbidden", "only an edge router may send lookups"));
            return true;
        }
        let token = self.router.attach_unrouted(Port { connection: id, link }, attach.session);
        let replies = self.router.attach_own_anonymous(token);
        if let Some(engine) = self.engine(id) {
            engine.accept_link(link, token, LinkAnswer::default());
        }
        self.add_service_link(id, link, Purpose::Server(replies));
        true
    }

    /// Replies to a request and returns its outcome.
    pub(super) fn serve_lookup(&mut self, id: ConnectionId, replies: LinkId, request: &[u8], now: Time) -> State {
        if self.router.sender_backlog(replies).unwrap_or(0) >= REPLIES_WAITING_MAX {
            return rejected("amqp:resource-limit-exceeded", "earlier replies wait for credit");
        }
        let Some((to, reply)) = self.lookup_reply(id, &Message::read(request)) else {
            return rejected("amqp:invalid-field", "not a version 1 link route lookup");
        };
        if find(&mut self.peers, id).is_some_and(|peer| !peer.may_reply_to(to)) {
            self.deny(id, Denied::Message, format_args!("address lookup"), "reply-to address", now);
            return rejected(condition_of(FORBIDDEN_REPLY_TO), FORBIDDEN_REPLY_TO);
        }
        let payload = self.packer.pack_all(&reply);
        let arrival =
            Arrival { wire: NO_WIRE, message_format: 0, settled: true, complete: true, payload, to: Some(to) };
        self.router.delivery(replies, arrival, now);
        self.apply_outputs();
        State::ACCEPTED
    }

    fn lookup_reply<'a>(&mut self, id: ConnectionId, request: &Message<'a>) -> Option<(&'a str, Vec<u8>)> {
        let (1, 1, Value::Boolean(sends)) =
            (request.number("version")?, request.number("opcode")?, request.element(1)?)
        else {
            return None;
        };
        // A dynamic address of this connection is on this shard.
        let to = request.reply_to().filter(|to| self.owner_of_address(to).is_none_or(|owner| owner == self.shard))?;
        let (address, mut buffer) = (request.element(0)?.as_text()?, AddressBuffer::new());
        let access = find(&mut self.peers, id)?.facts.access.as_ref();
        let address = normalise(access.map_or(address, |access| access.qualify(address, &mut buffer)));
        let direction = if sends { Direction::Incoming } else { Direction::Outgoing };
        let found =
            self.link_routes.table.lookup(address, direction, Some(NeighborConnection { shard: self.shard, id }), 0);
        let is_routed = is_routable(address) && !matches!(found, Lookup::NotRouted);
        let status = [Value::String("status"), Value::Uint(if is_routed { STATUS_OK } else { STATUS_NOT_FOUND })];
        let body = [is_routed, is_routed && matches!(found, Lookup::Found(_))].map(Value::Boolean);
        Some((
            to,
            message::write(to, None, request.correlation_id()?, &[&LOOKUP[..], &status].concat(), &Body::List(&body)),
        ))
    }
}
