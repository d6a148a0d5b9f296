//! The life of a link pair: routing an attach, relaying its reply, and ending both halves.

use super::inbound::Inbound;
use super::outbound::Outbound;
use super::table::{Lookup, Outlet, RouteUpdate};
use super::{link_token, Half, RoutedLinks, Side};
use crate::dispatch::{address_of, find, Dispatch, Notification, Report};
use crate::engine::{AttachError, AttachFields, DetachFields, RemoteAttach, RemoteError, Source, Target};
use crate::ids::{ConnectionId, LinkHandle, LinkId, Port, ShardId};
use crate::limits::{ADDRESS_BYTES_MAX, LINK_BYTES};
use crate::link::{Direction, Mode, Role, Terminus};
use crate::mesh::link_pair::{HalfId, OnwardAttach, Origin, Signal};
use crate::mesh::Message;
use crate::network::{AddressChange, AddressDelta, DistributionHint, NeighborConnection, NetworkEvent, NetworkUpdate};
use crate::outcome::Fault;
use crate::payload::Payload;
use crate::policy::Denied;
use crate::routing::normalise;
use crate::time::Time;
use crate::wire::encode;
use crate::wire::value::{code, Map, Value};

const NO_ROUTE: &str = "qd:no-route-to-dest";
const NO_ROUTE_TEXT: &str = "No route to the destination node";
/// The dynamic node property that selects a link route.
const ROUTE_PROPERTY: &str = "x-opt-qd.address";
/// Precedes the number that makes a link name unique on the next connection.
const NAME_SUFFIX: &str = "~#";
/// An attach whose name collided this often is going round in a loop.
const COLLISIONS_MAX: usize = 4;

/// How to turn the container's address for a node back into the client's.
pub(super) struct Renaming {
    outlet: Outlet,
    requested: Option<String>,
    forwarded: Option<String>,
}

/// The terminus at the container's end, for a link that has this direction on the client's connection.
fn node(fields: &AttachFields, direction: Direction) -> Option<Target<'_>> {
    match direction {
        Direction::Incoming => fields.target(),
        Direction::Outgoing => {
            fields.source().map(|Source { address, expiry_policy, timeout, dynamic_node_properties, .. }| Target {
                address,
                expiry_policy,
                timeout,
                dynamic_node_properties,
                ..Target::default()
            })
        }
    }
}

fn set_node_address(fields: &mut AttachFields, direction: Direction, address: &str) {
    match direction {
        _ if node(fields, direction).is_some_and(|node| node.address == Some(address)) => {}
        Direction::Incoming => fields.set_target_address(Some(address)),
        Direction::Outgoing => fields.set_source_address(Some(address)),
    }
}

fn node_properties(fields: &AttachFields, direction: Direction) -> Option<Map<'_>> {
    Map::parse(node(fields, direction)?.dynamic_node_properties?).ok()
}

fn set_route_property(fields: &mut AttachFields, direction: Direction, address: &str) -> Option<()> {
    let (before, mut properties) = (fields.clone(), Vec::new());
    let (map, start) = (node_properties(&before, direction)?, encode::begin(&mut properties));
    for (key, value) in map.iter().map_while(Result::ok) {
        encode::value(&mut properties, &key);
        encode::value(
            &mut properties,
            &if key.as_text() == Some(ROUTE_PROPERTY) { Value::String(address) } else { value },
        );
    }
    encode::finish(&mut properties, start, code::MAP8, map.count);
    let dynamic_node_properties = Some(&properties[..]);
    match direction {
        Direction::Incoming => fields.set_target(&Target { dynamic_node_properties, ..before.target()? }),
        Direction::Outgoing => fields.set_source(&Source { dynamic_node_properties, ..before.source()? }),
    }
    Some(())
}

fn replace_prefix(address: &str, delete: &str, add: &str) -> String {
    format!("{add}{}", address.strip_prefix(delete).filter(|rest| !rest.is_empty()).unwrap_or(address))
}

/// The router's own nodes stay reachable under a route for `#`.
pub(super) fn is_routable(address: &str) -> bool {
    let is_internal = ["_local/", "_topo/", "_edge/", "_$"].iter().any(|prefix| address.starts_with(prefix));
    !is_internal
        && !["", "$management", crate::routing::EVENTS_ADDRESS].contains(&address)
        && address.len() <= ADDRESS_BYTES_MAX
}

impl Dispatch {
    /// Applies an update of the `Registry`. Shard 0 advertises the change to the network.
    pub(crate) fn update_link_route(&mut self, update: &RouteUpdate) {
        self.link_routes.route_count = update.route_count as u64;
        let table = &mut self.link_routes.table;
        let was_served = table.is_served_locally(&update.key);
        table.apply_local(update);
        let change = match (was_served, table.is_served_locally(&update.key)) {
            (false, true) => AddressChange::Added(Some(DistributionHint::LinkBalanced)),
            (true, false) => AddressChange::Removed,
            _ => return,
        };
        self.update_route_proxy(&update.key);
        if self.shard == ShardId(0) && self.router.mode() == Mode::Interior {
            // One event, so that other routers learn both directions of a container's route together.
            let delta = AddressDelta { key: update.key.clone(), change };
            match self.notifications.back_mut() {
                Some(Notification::Network(NetworkEvent::LocalAddresses(deltas))) => deltas.push(delta),
                _ => self.notify(Notification::Network(NetworkEvent::LocalAddresses(vec![delta]))),
            }
        }
    }

    pub(in crate::dispatch) fn update_remote_link_routes(&mut self, update: &NetworkUpdate) {
        self.link_routes.table.apply_remote(update);
    }

    /// The address by which an attach is matched with link routes.
    pub(super) fn routed_address(
        &mut self,
        id: ConnectionId,
        link: LinkHandle,
        attach: &RemoteAttach,
    ) -> Option<String> {
        let address = if let Terminus::Node { dynamic: true, .. } = attach.terminus {
            let peer = find(&mut self.peers, id)?;
            let address =
                node_properties(peer.engine.peer_attach(link)?, attach.direction?)?.get(ROUTE_PROPERTY)?.as_text()?;
            let mut buffer = crate::policy::AddressBuffer::new();
            peer.facts.access.as_ref().map_or(address, |access| access.qualify(address, &mut buffer)).to_owned()
        } else {
            address_of(&attach.terminus)?
        };
        is_routable(normalise(&address)).then_some(address)
    }

    /// Routes an attach that belongs to a link route, and hands any other to message routing. An edge asks the
    /// interior behind `uplink` about addresses that it has no container for.
    pub(in crate::dispatch) fn resolve_attach(
        &mut self,
        id: ConnectionId,
        link: LinkHandle,
        attach: Box<RemoteAttach>,
        uplink: Option<NeighborConnection>,
        now: Time,
    ) {
        if self.attach_lookup_server(id, link, &attach) {
            return;
        }
        let (Some(address), Some(direction)) = (self.routed_address(id, link, &attach), attach.direction) else {
            return self.attach_by_address(id, link, attach, now);
        };
        let Some(profile) = find(&mut self.peers, id).map(|peer| &peer.facts.profile) else { return };
        let from_router = profile.is_router().then_some(NeighborConnection { shard: self.shard, id });
        let from_interior =
            profile.role == Role::InterRouter || profile.is_router() && self.router.mode() == Mode::Edge;
        let needs_route = from_interior || matches!(attach.terminus, Terminus::Node { dynamic: true, .. });
        match (self.link_routes.table.lookup(normalise(&address), direction, from_router, 1), uplink) {
            (Lookup::Found(outlet), _) => self.forward_attach(id, link, &attach, &address, outlet),
            (_, Some(uplink)) if !from_interior => {
                self.look_up(uplink.shard, Port { connection: id, link }, attach, address, now)
            }
            (Lookup::NotRouted, _) if !needs_route => self.attach_by_address(id, link, attach, now),
            _ => self.refuse_unrouted(id, link, &attach),
        }
    }

    pub(super) fn refuse_unrouted(&mut self, id: ConnectionId, link: LinkHandle, attach: &RemoteAttach) {
        self.refuse_routed(id, link, attach, &Fault::link(NO_ROUTE, NO_ROUTE_TEXT));
    }

    pub(super) fn refuse_routed(&mut self, id: ConnectionId, link: LinkHandle, attach: &RemoteAttach, fault: &Fault) {
        let (Some(engine), Some(direction)) = (self.engine(id), attach.direction) else { return };
        engine.refuse_link(link, fault);
        self.link_forgotten(id, link);
        let (connection, name, address) = (self.number(id), attach.name.clone(), address_of(&attach.terminus));
        self.report(Report::LinkRefused { connection, name, address, direction, condition: fault.condition });
    }

    /// Creates the first half and asks for the second.
    pub(super) fn forward_attach(
        &mut self,
        id: ConnectionId,
        link: LinkHandle,
        attach: &RemoteAttach,
        address: &str,
        outlet: Outlet,
    ) {
        let (Some(peer), Some(direction)) = (find(&mut self.peers, id), attach.direction) else { return };
        if let (Some(access), Terminus::Node { address: Some(text), .. }) = (&peer.facts.access, &attach.terminus) {
            if !access.may_forward(direction, text) {
                let denied = if direction == Direction::Incoming { Denied::Sender } else { Denied::Receiver };
                let request = format_args!("Attach routed link '{text:.255}'");
                self.deny(id, denied, request, "the scheme and host in the address", self.router.now());
                let fault = Fault::link("amqp:unauthorized-access", "link disallowed by local policy");
                return self.refuse_routed(id, link, attach, &fault);
            }
        }
        let Some(mut fields) = peer.engine.peer_attach(link).cloned() else { return };
        let asked = node(&fields, direction).unwrap_or_default();
        let is_resumable = asked.timeout > 0 || asked.expiry_policy == Some("never");
        if is_resumable && self.link_routes.refuses_resumable {
            return self.refuse_routed(
                id,
                link,
                attach,
                &Fault::link("qd:link-expiration", "Requested link expiration not allowed"),
            );
        }
        let (requested, mut forwarded) = (asked.address.map(str::to_owned), None);
        if let Terminus::Node { dynamic: true, .. } = attach.terminus {
            set_route_property(&mut fields, direction, address);
        } else {
            set_node_address(
                &mut fields,
                direction,
                forwarded.insert(replace_prefix(address, &outlet.delete_prefix, &outlet.add_prefix)),
            );
        }
        let name = match peer.facts.profile.role {
            Role::InterRouter => attach.name.clone(),
            _ => format!("{}@{}", attach.name, peer.facts.container),
        };
        let (origin, to) = (Origin { connection: peer.number, session: attach.session }, outlet.connection);
        let Some((from, half)) = self.add_half(id, link, origin, address_of(&attach.terminus), false) else { return };
        (half.is_resumable, half.renaming) = (is_resumable, Some(Box::new(Renaming { outlet, requested, forwarded })));
        let onward = OnwardAttach {
            from,
            origin,
            connection: to.id,
            name,
            direction: opposite(direction),
            fields,
            is_coordinator: attach.terminus == Terminus::Coordinator,
            is_resumable,
        };
        if to.shard == self.shard {
            self.attach_onward(&onward);
        } else {
            self.outbox.push_message(to.shard, Message::OnwardAttach(Box::new(onward)), &[], &Payload::new());
        }
    }

    pub(super) fn routed_links(&mut self, id: ConnectionId) -> Option<&mut RoutedLinks> {
        let peer = find(&mut self.peers, id)?;
        peer.is_home = true;
        Some(peer.routed.get_or_insert_default())
    }

    fn add_half(
        &mut self,
        id: ConnectionId,
        link: LinkHandle,
        origin: Origin,
        address: Option<String>,
        is_coordinator: bool,
    ) -> Option<(HalfId, &mut Half)> {
        self.routed_links(id)?;
        let peer = find(&mut self.peers, id)?;
        let link = peer.engine.relay_link(link)?;
        let (handle, direction, name, connection) = (link.handle, link.direction, link.name.to_string(), peer.number);
        let row = self.router.attach_unrouted(Port { connection: id, link: handle }, link.session);
        let half = self.link_routes.halves.insert(Half {
            connection: id,
            link,
            origin,
            address: address.clone(),
            other: None,
            renaming: None,
            is_onward: false,
            is_resumable: false,
            role: peer.facts.profile.role,
            row,
            ended: None,
            other_ended: None,
            counters: Default::default(),
            side: match direction {
                Direction::Incoming => Side::Inbound(Inbound::default()),
                Direction::Outgoing => Side::Outbound(Outbound::new(is_coordinator)),
            },
        });
        peer.engine.set_link_token(handle, link_token(half));
        self.router.settings().memory.add(LINK_BYTES);
        self.report(Report::LinkAttached { connection, link: row, name, address, direction });
        Some((
            HalfId { shard: self.shard, link: half, number: self.link_number(row) },
            self.link_routes.halves.get_mut(half)?,
        ))
    }

    /// Creates the second half.
    pub(in crate::dispatch) fn attach_onward(&mut self, onward: &OnwardAttach) {
        let address = node(&onward.fields, opposite(onward.direction)).and_then(|node| node.address.map(str::to_owned));
        let added = self.open_onward_link(onward).and_then(|link| {
            self.add_half(onward.connection, link, onward.origin, address, onward.is_coordinator)
                .ok_or(AttachError::Ended)
        });
        let signal = match added {
            Ok((id, half)) => {
                (half.other, half.is_onward, half.is_resumable) = (Some(onward.from), true, onward.is_resumable);
                Signal::Paired(id)
            }
            Err(error) => {
                let condition = match error {
                    AttachError::Ended => NO_ROUTE,
                    AttachError::NameInUse => "amqp:resource-locked",
                    AttachError::NoHandle => "amqp:resource-limit-exceeded",
                    AttachError::TooLarge => "amqp:frame-size-too-small",
                };
                Signal::Detached(DetachFields::with_error(
                    true,
                    condition,
                    &format!("cannot attach to the container: {error}"),
                ))
            }
        };
        self.signal(onward.from, signal, Payload::new());
    }

    fn open_onward_link(&mut self, onward: &OnwardAttach) -> Result<LinkHandle, AttachError> {
        let number = onward.from.number;
        self.engine(onward.connection).filter(|engine| engine.is_open()).ok_or(AttachError::Ended)?;
        let peer = find(&mut self.peers, onward.connection).ok_or(AttachError::Ended)?;
        if peer.engine.link_count() >= peer.engine.settings().links_max {
            return Err(AttachError::NoHandle);
        }
        // A broker identifies a durable subscription by its link name, so that name must not change.
        let may_rename = !onward.is_resumable && onward.name.matches(NAME_SUFFIX).count() < COLLISIONS_MAX;
        peer.routed.get_or_insert_default().sessions.open_link(&mut peer.engine, onward.origin, |engine, session| {
            let mut open =
                |name: &str| engine.open_link(session, onward.from.link, name, onward.direction, &onward.fields);
            match open(&onward.name) {
                Err(AttachError::NameInUse) if may_rename => open(&format!("{}{NAME_SUFFIX}{number}", onward.name)),
                result => result,
            }
        })
    }

    pub(super) fn half_paired(&mut self, id: LinkId, other: HalfId) {
        let Some(half) = self.link_routes.halves.get_mut(id) else { return };
        half.other = Some(other);
        if let Some(detach) = half.ended.clone() {
            self.signal(other, Signal::Detached(detach), Payload::new());
        }
    }

    pub(super) fn relay_attach_reply(&mut self, id: LinkId) {
        if let Some(reply) = self.half_engine(id).and_then(|(half, engine)| engine.take_attach_reply(half.link.handle))
        {
            self.signal_other(id.index, Signal::Attached(reply), Payload::new());
        }
    }

    pub(super) fn answer_routed_attach(&mut self, id: LinkId, mut fields: AttachFields) {
        let Some((Half { link, renaming, .. }, engine)) = self.half_engine(id) else { return };
        let Some(Renaming { outlet, requested, forwarded }) = renaming.take().map(|renaming| *renaming) else { return };
        if let Some(external) = node(&fields, link.direction).and_then(|node| node.address) {
            let address = requested.filter(|_| forwarded.as_deref() == Some(external));
            let address =
                address.unwrap_or_else(|| replace_prefix(external, &outlet.add_prefix, &outlet.delete_prefix));
            set_node_address(&mut fields, link.direction, &address);
        }
        if engine.attach_fits(&link.name, &fields) {
            engine.answer_link(link.handle, link_token(id), &fields);
        } else {
            engine.detach(
                link.handle,
                &Fault::link("amqp:frame-size-too-small", "the container's attach exceeds max-frame-size"),
            );
        }
    }

    /// This half's peer detached, or its session or connection ended.
    pub(super) fn half_ended(&mut self, id: LinkId, error: Option<Box<RemoteError>>) {
        let Some((half, engine)) = self.half_engine(id) else { return };
        let detach = engine.received_detach(&half.link).unwrap_or_else(|| {
            let cause =
                error.as_ref().map(|error| format!(": {}: {}", error.condition, error.description)).unwrap_or_default();
            DetachFields::with_error(
                !half.is_resumable,
                "qd:routed-link-lost",
                &format!("Connectivity to the peer container was lost{cause}"),
            )
        });
        half.ended = Some(detach.clone());
        let waiters = match &mut half.side {
            Side::Inbound(inbound) => {
                engine.payload_released(half.link.session, inbound.take_charged());
                Default::default()
            }
            Side::Outbound(outbound) => std::mem::take(outbound).into_waiters(),
        };
        let (row, handle) = (half.row, half.link.handle);
        let (connection, onward) = (half.connection, half.is_onward.then_some((half.origin, half.link.session)));
        if let Some(links) = self.routed_links(connection) {
            links.transactional.remove(&id);
            if let Some((origin, session)) = onward {
                links.sessions.link_ended(origin, session);
            }
        }
        self.link_forgotten(connection, handle);
        self.link_ended(connection, row, detach.closed, error, self.router.now());
        waiters.into_iter().for_each(|waiter| self.flush_outbound(waiter));
        self.signal_other(id.index, Signal::Detached(detach), Payload::new());
        self.remove_if_finished(id);
    }

    pub(super) fn other_half_ended(&mut self, id: LinkId, detach: DetachFields) {
        let Some(half) = self.link_routes.halves.get_mut(id) else { return };
        half.other_ended = Some(detach.clone());
        match self.half_engine(id) {
            Some((Half { side: Side::Outbound(outbound), .. }, _)) => {
                outbound.abort_incomplete();
                self.flush_outbound(id);
            }
            Some((Half { side: Side::Inbound(inbound), link, .. }, engine)) => {
                engine.payload_released(link.session, inbound.take_charged());
                engine.send_detach(link.handle, &detach);
            }
            None => self.remove_if_finished(id),
        }
    }

    fn remove_if_finished(&mut self, id: LinkId) {
        let halves = &mut self.link_routes.halves;
        if !halves.get(id).is_some_and(|half| half.ended.is_some() && half.other_ended.is_some()) {
            return;
        }
        let Some(Half { connection, link, other_ended: Some(answer), .. }) = halves.remove(id) else { return };
        if halves.is_empty() {
            halves.shrink();
        }
        self.router.settings().memory.remove(LINK_BYTES);
        if let Some(engine) = self.engine(connection) {
            engine.finish_detach(&link, &answer);
        }
    }
}

fn opposite(direction: Direction) -> Direction {
    match direction {
        Direction::Incoming => Direction::Outgoing,
        Direction::Outgoing => Direction::Incoming,
    }
}
