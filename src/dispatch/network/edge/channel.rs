//! The tracking link (interior to edge) and the heartbeat link (edge to interior).
//!
//! An address report is the list `[key, has consumers]`. Between Ringway routers it continues with `window, senders`,
//! and travels in both directions.

use crate::dispatch::{find, Dispatch};
use crate::engine::Engine;
use crate::ids::{ConnectionId, DeliveryId, LinkHandle, WireDelivery};
use crate::limits::{ADDRESS_BYTES_MAX, LINKS_PER_CONNECTION_MAX};
use crate::link::Direction;
use crate::mesh::EdgeRouting;
use crate::network::Capacity;
use crate::outcome::{Fault, State};
use crate::payload::Payload;
use crate::routing::{owner, Name};
use crate::time::Time;
use crate::wire::message::Sections;
use crate::wire::value::{code, Reader, Value};
use crate::wire::{descriptor, encode};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

const CREDIT: u32 = 250;
/// qdrouterd sends its next heartbeat only after a new flow. With little credit, the engine never holds one back.
const QDROUTERD_CREDIT: u32 = 2;
/// The rest of a longer message is discarded.
const MESSAGE_BYTES_MAX: usize = ADDRESS_BYTES_MAX + 1024;
/// A peer that leaves reports on more addresses than this unread is disconnected.
const UNSENT_MAX: usize = 2 * LINKS_PER_CONNECTION_MAX;

#[derive(Default)]
pub(super) struct Channel {
    /// By [`Direction`].
    links: [Option<LinkHandle>; 2],
    is_ringway: bool,
    partial: Vec<u8>,
    /// The latest report on each address, and the order in which they are sent.
    unsent: BTreeMap<Arc<str>, Capacity>,
    order: VecDeque<Arc<str>>,
    heartbeat: Option<i32>,
}

impl Channel {
    #[inline]
    pub fn has_link(&self, link: LinkHandle) -> bool {
        self.links.contains(&Some(link))
    }

    pub fn link(&self, direction: Direction) -> Option<LinkHandle> {
        self.links[direction as usize]
    }

    pub fn add_link(&mut self, link: LinkHandle, direction: Direction, is_ringway: bool, engine: &mut Engine) {
        (self.links[direction as usize], self.is_ringway) = (Some(link), is_ringway);
        if direction == Direction::Incoming {
            self.partial.clear();
            let carries_reports = is_ringway || engine.link_name(link) == Some(super::TRACKING_ADDRESS);
            engine.grant(link, if carries_reports { CREDIT } else { QDROUTERD_CREDIT }, false);
        }
    }

    /// Returns the direction of the link if it was one of the channel's.
    pub fn forget(&mut self, link: LinkHandle) -> Option<Direction> {
        let mut directions = [Direction::Incoming, Direction::Outgoing].into_iter();
        directions.find(|direction| self.links[*direction as usize].take_if(|known| *known == link).is_some())
    }

    /// Ends the message that is arriving and returns its credit.
    pub fn discard(&mut self, engine: &mut Engine) {
        self.partial.clear();
        if let Some(link) = self.link(Direction::Incoming) {
            engine.grant(link, 1, false);
        }
    }

    pub fn send_heartbeat(&mut self, count: i32, engine: &mut Engine) {
        self.heartbeat = Some(count);
        self.flush(engine);
    }

    pub fn flush(&mut self, engine: &mut Engine) {
        let Some(link) = self.link(Direction::Outgoing) else { return };
        while (self.heartbeat.is_some() || !self.order.is_empty()) && engine.poll_ready(link) {
            let mut message = Vec::new();
            encode::descriptor(&mut message, descriptor::AMQP_VALUE);
            if let Some(count) = self.heartbeat.take() {
                encode::int(&mut message, count);
            } else if let Some((key, Capacity { window, senders })) =
                self.order.pop_front().and_then(|key| self.unsent.remove_entry(&key))
            {
                let fields =
                    [Value::String(&key), Value::Boolean(window > 0), Value::Uint(window), Value::Uint(senders)];
                // qdrouterd ignores a longer list.
                let count = if self.is_ringway { fields.len() } else { 2 };
                let list = encode::begin(&mut message);
                fields[..count].iter().for_each(|field| encode::value(&mut message, field));
                encode::finish(&mut message, list, code::LIST8, count as u32);
            }
            engine.send(link, DeliveryId::NONE, 0, true, true, Payload::copied(&message));
        }
    }
}

fn parse_report(message: &[u8]) -> Option<(Arc<str>, Capacity)> {
    let body = Sections::new(message).map_while(Result::ok).find(|section| section.code == descriptor::AMQP_VALUE)?;
    let Ok(Value::List(list)) = Reader::new(message.get(body.value.start..)?).value() else { return None };
    let mut fields = list.iter().map_while(Result::ok);
    let (key, Value::Boolean(has_consumers)) = (fields.next()?.as_text()?, fields.next()?) else { return None };
    let mut count = || u32::try_from(fields.next()?.as_integer()?).ok();
    Some((key.into(), Capacity { window: count().unwrap_or(has_consumers.into()), senders: count().unwrap_or(0) }))
}

impl Dispatch {
    /// Takes one frame of a report or heartbeat.
    pub(in crate::dispatch) fn receive_report(
        &mut self,
        id: ConnectionId,
        wire: WireDelivery,
        payload: &Payload,
        more: bool,
        now: Time,
    ) {
        let is_router = find(&mut self.peers, id).is_some_and(|peer| peer.neighbor.is_some());
        let Some((edge, engine)) = self.edge_engine(id) else { return };
        engine.payload_released(wire.session, payload.len());
        let room = MESSAGE_BYTES_MAX - edge.channel.partial.len();
        edge.channel.partial.extend(payload.ranges().iter().flat_map(|range| range.as_slice()).take(room));
        if more {
            return;
        }
        let report = parse_report(&edge.channel.partial).filter(|_| is_router);
        engine.dispose_incoming(wire, Some(State::ACCEPTED), true);
        edge.channel.discard(engine);
        if edge.uplink.is_none() {
            edge.heartbeat_at = Some(now + super::downlink::HEARTBEAT_TIMEOUT);
        }
        // A report can cross the detach of the link that it is about.
        if let Some((key, capacity)) =
            report.filter(|(key, _)| edge.uplink.as_ref().is_none_or(|uplink| uplink.tracks(key)))
        {
            self.report_to_owner(id, key, capacity, now);
        }
        self.check_edge_id(id, now);
    }

    pub(super) fn report_to_owner(&mut self, id: ConnectionId, key: Arc<str>, capacity: Capacity, now: Time) {
        if let Some(shard) = Name::from_key(&key).map(|name| owner(name.rest, self.shards)) {
            self.post_edge(shard, id, EdgeRouting::Reported { key, capacity }, now);
        }
    }

    pub(super) fn send_report(&mut self, id: ConnectionId, key: Arc<str>, capacity: Capacity) {
        let Some((super::EdgeConnection { channel, .. }, engine)) = self.edge_engine(id) else { return };
        if channel.unsent.insert(key.clone(), capacity).is_none() {
            channel.order.push_back(key);
        }
        channel.flush(engine);
        if channel.order.len() > UNSENT_MAX {
            self.refuse_router(
                id,
                &Fault::connection("amqp:resource-limit-exceeded", "the peer does not take address reports"),
            );
        }
    }
}
