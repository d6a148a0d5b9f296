//! An edge's requests to its interior, on the uplink's shard: lookups, and the proxies of its own link routes.

use super::message::{self, Body, Message, LOOKUP, STATUS_OK};
use super::{Purpose, LOOKUP_ADDRESS};
use crate::dispatch::link_route::table::parse_key;
use crate::dispatch::{find, writing, Dispatch};
use crate::engine::{AttachFields, Source, Target};
use crate::ids::{ConnectionId, DeliveryId, LinkHandle, LinkId, Port, SessionNumber};
use crate::link::Direction;
use crate::mesh::link_pair::{LookupAnswer, LookupRequest};
use crate::network::NeighborConnection;
use crate::time::Time;
use crate::wire::value::Value;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

const MANAGEMENT_ADDRESS: &str = "$management";
const PROXY_TYPE: &str = "org.apache.qpid.dispatch.router.connection.linkRoute";

pub(in crate::dispatch::link_route) struct Client {
    connection: ConnectionId,
    lookup_link: LinkHandle,
    management_link: LinkHandle,
    reply_to: Option<String>,
    lookups: VecDeque<LookupRequest>,
    /// The keys that the interior has a proxy for, and those whose proxy may be out of date.
    proxied: BTreeSet<Arc<str>>,
    changed: BTreeSet<Arc<str>>,
}

/// The request that creates or deletes a key's proxy. The key is its correlation-id.
fn proxy_request(router_id: &str, key: &str, creates: bool, reply_to: &str) -> Option<Vec<u8>> {
    let (name, (pattern, direction)) = (format!("{router_id}/proxyLinkRoute/{key}"), parse_key(key)?);
    let properties =
        ["operation", if creates { "CREATE" } else { "DELETE" }, "type", PROXY_TYPE, "name", &name].map(Value::String);
    let attributes = ["pattern", &pattern, "direction", direction.word()].map(Value::String);
    let body = Body::Map(if creates { &attributes } else { &[] });
    Some(message::write(MANAGEMENT_ADDRESS, Some(reply_to), Value::String(key), &properties, &body))
}

impl Dispatch {
    /// Call it on every shard when an edge gains or loses its active uplink.
    pub(in crate::dispatch) fn set_link_route_uplink(&mut self, uplink: Option<NeighborConnection>, now: Time) {
        self.link_routes.client =
            uplink.filter(|uplink| uplink.shard == self.shard).and_then(|uplink| self.open_client(uplink.id));
        self.abandon_lookups(now);
    }

    fn open_client(&mut self, id: ConnectionId) -> Option<Client> {
        let engine = self.engine(id)?;
        let session = engine.begin_session().or_else(|| engine.any_session())?;
        self.open_client_link(id, session, None)?;
        Some(Client {
            connection: id,
            lookup_link: self.open_client_link(id, session, Some(LOOKUP_ADDRESS))?,
            management_link: self.open_client_link(id, session, Some(MANAGEMENT_ADDRESS))?,
            reply_to: None,
            lookups: VecDeque::new(),
            proxied: BTreeSet::new(),
            changed: self.link_routes.table.keys().keys().cloned().collect(),
        })
    }

    /// Attaches a sender to the address, or a dynamic receiver for `None`.
    fn open_client_link(
        &mut self,
        id: ConnectionId,
        session: SessionNumber,
        address: Option<&str>,
    ) -> Option<LinkHandle> {
        let fields = AttachFields::new(
            &Source { dynamic: address.is_none(), ..Source::default() },
            &Target { address, ..Target::default() },
        );
        let (direction, purpose) =
            address.map_or((Direction::Incoming, Purpose::Replies), |_| (Direction::Outgoing, Purpose::Requests));
        let (name, provisional) =
            (format!("qdlink.{}", address.unwrap_or("replies")), LinkId { index: 0, generation: u32::MAX });
        let link = self.engine(id)?.open_link(session, provisional, &name, direction, &fields).ok()?;
        let token = self.router.attach_unrouted(Port { connection: id, link }, session);
        self.noting(id)?.set_link_token(link, token);
        self.add_service_link(id, link, purpose).map(|()| link)
    }

    pub(super) fn set_reply_address(&mut self, address: Option<&str>) {
        if let Some(client) = &mut self.link_routes.client {
            client.reply_to = address.map(str::to_owned);
            self.send_uplink_requests();
        }
    }

    pub(super) fn client_link_ended(&mut self, id: ConnectionId, link: LinkHandle, now: Time) {
        let client =
            self.link_routes.client.take_if(|client| client.connection == id && link != client.management_link);
        if self.noting(id).is_some_and(|engine| engine.is_open()) {
            self.warn(id, format_args!("The interior refused a link that link routes need; check its policy"), now);
        }
        for request in client.into_iter().flat_map(|client| client.lookups) {
            self.answer_lookup(request.ticket, LookupAnswer::NotRouted, now);
        }
    }

    /// A local link route gained its first container or lost its last.
    pub(in crate::dispatch::link_route) fn update_route_proxy(&mut self, key: &Arc<str>) {
        if let Some(client) = &mut self.link_routes.client {
            if client.proxied.contains(key) == self.link_routes.table.is_served_locally(key) {
                client.changed.remove(key);
            } else {
                client.changed.insert(key.clone());
            }
            self.send_uplink_requests();
        }
    }

    pub(in crate::dispatch) fn request_lookup(&mut self, request: LookupRequest, now: Time) {
        let Some(client) = &mut self.link_routes.client else {
            return self.answer_lookup(request.ticket, LookupAnswer::NotRouted, now);
        };
        if client.lookups.len() >= super::lookups::PENDING_MAX * usize::from(self.shards) {
            // It has timed out.
            client.lookups.pop_front();
        }
        client.lookups.push_back(request);
        self.send_uplink_requests();
    }

    /// Sends what credit allows.
    pub(super) fn send_uplink_requests(&mut self) -> Option<()> {
        let client = self.link_routes.client.as_mut()?;
        let reply_to = client.reply_to.as_deref()?;
        let engine = writing(&mut self.outputs, &mut self.pending, find(&mut self.peers, client.connection)?);
        while !client.lookups.is_empty() && engine.poll_ready(client.lookup_link) {
            let LookupRequest { ticket, address, direction } = client.lookups.pop_front()?;
            let body = [Value::String(&address), Value::Boolean(direction == Direction::Incoming)];
            let request =
                message::write(LOOKUP_ADDRESS, Some(reply_to), Value::Ulong(ticket), &LOOKUP, &Body::List(&body));
            engine.send(client.lookup_link, DeliveryId::NONE, 0, true, true, self.packer.pack_all(&request));
        }
        while !client.changed.is_empty() && engine.poll_ready(client.management_link) {
            let key = client.changed.pop_first()?;
            let is_served = self.link_routes.table.is_served_locally(&key);
            let is_outdated = if is_served { client.proxied.insert(key.clone()) } else { client.proxied.remove(&key) };
            if is_outdated {
                let request = proxy_request(&self.router.settings().router_id, &key, is_served, reply_to)?;
                engine.send(client.management_link, DeliveryId::NONE, 0, true, true, self.packer.pack_all(&request));
            }
        }
        Some(())
    }

    pub(super) fn handle_uplink_reply(&mut self, id: ConnectionId, reply: &[u8], now: Time) {
        let reply = Message::read(reply);
        match reply.correlation_id() {
            Some(Value::Ulong(ticket)) => {
                let answer = match (reply.number("status"), reply.element(0), reply.element(1)) {
                    (Some(STATUS_OK), Some(Value::Boolean(true)), Some(Value::Boolean(true))) => LookupAnswer::Routed,
                    (Some(STATUS_OK), Some(Value::Boolean(true)), _) => LookupAnswer::Unreachable,
                    _ => LookupAnswer::NotRouted,
                };
                self.answer_lookup(ticket, answer, now);
            }
            Some(Value::String(key)) if !matches!(reply.number("statusCode"), Some(200..300)) => {
                let reason =
                    reply.application.get("statusDescription").and_then(|text| text.as_text()).unwrap_or_default();

                self.warn(id, format_args!("link route proxy failed for {key:?}: {reason:?}"), now);
            }
            _ => {}
        }
    }
}
