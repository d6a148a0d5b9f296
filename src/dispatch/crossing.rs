//! The batch path between shards. A router connection carries the addresses of all shards, so most of its traffic crosses.

mod links;

use super::batch::Group;
use super::{find, Dispatch};
use crate::engine::Arrivals;
use crate::ids::{ConnectionId, DeliveryId, LinkId, Port, SessionNumber, ShardId, WireDelivery};
use crate::mesh::parcel::cost_bytes;
use crate::mesh::{Batch, BatchKind, Message, Outbound};
use crate::network::NeighborConnection;
use crate::outcome::{State, StateKind};
use crate::payload::Payload;
use crate::routing::{Arrival, Assigned};
use crate::run::{Arrived, Settled};
use crate::time::Time;

/// The most payload in one batch. The receiving shard copies it into a single range.
pub(super) const BATCH_BYTES_MAX: usize = crate::limits::CHUNK_BYTES / 4;

type Item = [u32; 3];

/// Buffers that are reused from batch to batch.
#[derive(Default)]
pub(super) struct Crossing {
    /// The destination of the current group of arrivals.
    pub to: String,
    bytes: Vec<u8>,
    arrived: Vec<Arrived>,
    outgoing: Vec<Arrived>,
    settled: Vec<Settled>,
}

impl Crossing {
    #[inline]
    fn put(&mut self, item: Item) {
        self.bytes.extend_from_slice(item.map(u32::to_ne_bytes).as_flattened());
    }
}

#[inline]
fn items_in(table: &[u8]) -> impl Iterator<Item = Item> + '_ {
    let word = |item: &[u8], at: usize| u32::from_ne_bytes([item[at], item[at + 1], item[at + 2], item[at + 3]]);
    table.chunks_exact(size_of::<Item>()).map(move |item| [word(item, 0), word(item, 4), word(item, 8)])
}

/// Returns the sizes of a batch's address, item table and payload.
pub(super) fn part_sizes(batch: &Batch) -> [u32; 3] {
    let to_bytes = if let BatchKind::Arrived { to_bytes, .. } = batch.kind { to_bytes } else { 0 };
    [to_bytes, batch.items * size_of::<Item>() as u32, batch.payload_bytes]
}

/// Sending.
impl Dispatch {
    fn post_batch(&mut self, to: ShardId, batch: Batch, payload: &Payload) {
        self.outbox.push_message(to, Message::Batch(batch), &self.crossing.bytes, payload);
        self.crossing.bytes.clear();
    }

    /// Sends the first arrivals of an anonymous link to their address's owner. Returns how many.
    #[inline(never)]
    pub(super) fn forward_batch(
        &mut self,
        id: ConnectionId,
        link: LinkId,
        owner: ShardId,
        run: &Arrivals,
        items: &mut [Arrived],
        now: Time,
    ) -> usize {
        let Arrivals { link: handle, session, message_format, settled, .. } = *run;
        let start = items[0].start;
        let count =
            items.iter().take_while(|item| (item.start + item.bytes - start) as usize <= BATCH_BYTES_MAX).count();
        let Some(end) = items[..count].last().map(|item| item.start + item.bytes) else { return 0 };
        self.ensure_relay(id, (handle, link), owner, session);
        self.router.forwarded_batch(link, count as u32, settled, now);
        self.crossing.bytes.extend_from_slice(self.crossing.to.as_bytes());
        let mut held = 0;
        for item in &mut items[..count] {
            self.crossing.put([item.delivery_id, item.start - start, item.bytes]);
            item.delivery = DeliveryId::arrived_elsewhere(owner, handle);
            held += item.bytes as usize;
        }
        if let Some(peer) = find(&mut self.peers, id) {
            peer.engine.payload_returned(session, held);
        }
        let (envelope, to_bytes) = (self.router.envelope(link).unwrap_or_default(), self.crossing.to.len() as u32);
        let kind = BatchKind::Arrived {
            port: Port { connection: id, link: handle },
            session,
            message_format,
            settled,
            envelope,
            to_bytes,
        };
        let frames = run.frames.slice(start as usize, end as usize);
        self.post_batch(owner, Batch { kind, items: count as u32, payload_bytes: end - start }, &frames.into());
        count
    }

    /// Sends a hop's batch to the neighbor's shard, with the rewriter's prepared replacement applied.
    #[inline(never)]
    pub(super) fn hand_over_batch<'a>(
        &mut self,
        neighbor: NeighborConnection,
        hop: Port,
        (message_format, settled): (u32, bool),
        items: &[Arrived],
        message: impl Fn(usize) -> &'a [u8],
    ) {
        let (rewriter, mut payload_bytes, mut cost) = (&self.annotations.rewriter, 0, 0);
        for item in items {
            let (id, bytes) = (
                self.id_at(neighbor, item.delivery),
                item.bytes as usize - rewriter.removed() + rewriter.inserted().len(),
            );
            self.crossing.put([id.index, id.generation, bytes as u32]);
            (payload_bytes, cost) = (payload_bytes + bytes as u32, cost + cost_bytes(bytes));
        }
        for at in 0..items.len() {
            self.crossing.bytes.extend_from_slice(rewriter.inserted());
            self.crossing.bytes.extend_from_slice(&message(at)[rewriter.removed()..]);
        }
        let outbound = Outbound { delivery: DeliveryId::NONE, message_format, settled, priority: rewriter.priority() };
        let batch = Batch {
            kind: BatchKind::Transmit { connection: neighbor.id, outbound },
            items: items.len() as u32,
            payload_bytes,
        };
        self.with_pressure(hop, outbound.priority, cost, |dispatch| {
            if neighbor.shard != dispatch.shard {
                return dispatch.post_batch(neighbor.shard, batch, &Payload::new());
            }
            let mut bytes = std::mem::take(&mut dispatch.crossing.bytes);
            let (table, payload) = bytes.split_at(items.len() * size_of::<Item>());
            dispatch.unpack_transmit(neighbor.id, neighbor.shard, outbound, table, payload);
            bytes.clear();
            dispatch.crossing.bytes = bytes;
        });
    }

    /// Reports the first settlements to the shard that owns their deliveries. Returns how many.
    #[inline(never)]
    pub(super) fn settle_at_owner(&mut self, items: &[Settled], state: &Option<State>) -> usize {
        let (owner, session, mut count) = (items[0].delivery.shard(), items[0].wire.session, 0);
        for item in items.iter().take_while(|item| item.delivery.is_elsewhere() && item.delivery.shard() == owner) {
            self.crossing.put([item.delivery.index, item.delivery.generation, item.wire.delivery_id]);
            count += 1;
        }
        let kind = BatchKind::ConsumerSettled { session, state: state.clone() };
        self.post_batch(owner, Batch { kind, items: count, payload_bytes: 0 }, &Payload::new());
        count as usize
    }

    /// Settles deliveries with a sender on another shard. Returns `false` if its connection is moving or gone.
    #[inline(never)]
    pub(super) fn settle_at_home(
        &mut self,
        port: Port,
        session: SessionNumber,
        ids: impl ExactSizeIterator<Item = u32>,
        state: &Option<State>,
    ) -> bool {
        let Some((home, connection)) = self.proxies.get(port.connection).and_then(|proxy| proxy.origin()) else {
            return false;
        };
        let (items, kind) = (
            ids.len() as u32,
            BatchKind::SenderSettled { port: Port { connection, ..port }, session, state: state.clone() },
        );
        ids.for_each(|id| self.crossing.put([id, 0, 0]));
        self.post_batch(home, Batch { kind, items, payload_bytes: 0 }, &Payload::new());
        true
    }
}

/// Receiving.
impl Dispatch {
    pub(super) fn handle_batch(&mut self, from: ShardId, kind: BatchKind, [to, table, payload]: [&[u8]; 3], now: Time) {
        let (mut arrived, mut settlements) =
            (std::mem::take(&mut self.crossing.arrived), std::mem::take(&mut self.crossing.settled));
        let settlement = |session, delivery, delivery_id| Settled {
            delivery,
            wire: WireDelivery { session, delivery_id },
            sender_id: delivery_id,
            bytes: 0,
        };
        // Routing declines batches while it has commands pending.
        if self.router.has_commands() {
            self.apply_outputs();
        }
        match kind {
            BatchKind::Arrived { port, session, message_format, settled, envelope, .. } => {
                arrived.extend(items_in(table).map(|[delivery_id, start, bytes]| Arrived {
                    delivery_id,
                    start,
                    bytes,
                    delivery: DeliveryId::NONE,
                }));
                let token = self.proxies.link(from, port).inspect(|link| self.router.set_envelope(*link, envelope));
                let run = Arrivals {
                    link: port.link,
                    token,
                    session,
                    message_format,
                    settled,
                    frames: self.packer.pack(payload),
                };
                self.route_forwarded(from, port, &run, std::str::from_utf8(to).unwrap_or_default(), &mut arrived, now);
            }
            BatchKind::Transmit { connection, outbound } => {
                self.unpack_transmit(connection, from, outbound, table, payload);
            }
            BatchKind::Deliver { port, session, message_format, settled } => {
                self.deliver_batch(from, session, Assigned { port, message_format, settled }, [table, payload], now);
            }
            BatchKind::ConsumerSettled { session, state } => {
                let known = |[index, generation, id]: Item| {
                    Some(settlement(session, self.router.known_elsewhere(DeliveryId { index, generation })?, id))
                };
                settlements.extend(items_in(table).filter_map(known));
                self.settled(ConnectionId::ROUTER, &state, &mut settlements, now);
            }
            BatchKind::SenderSettled { port, session, state } => {
                settlements.extend(items_in(table).map(|[id, ..]| settlement(session, DeliveryId::NONE, id)));
                // After the link has ended, the session's number may belong to another session.
                if let Some(engine) =
                    self.engine(port.connection).filter(|engine| engine.link_token(port.link).is_some())
                {
                    engine.dispose_incoming_run(session, &settlements, &state);
                    self.count_forwarded_outcomes(port, state.map(|state| state.kind), settlements.len() as u32);
                }
            }
        }
        arrived.clear();
        settlements.clear();
        (self.crossing.arrived, self.crossing.settled) = (arrived, settlements);
    }

    /// Counts another shard's outcomes on an anonymous link of this one. A named link is counted by its owner.
    #[inline]
    pub(super) fn count_forwarded_outcomes(&mut self, port: Port, outcome: Option<StateKind>, count: u32) {
        if let Some((link, kind)) = self.link_token(port.connection, port.link).zip(outcome) {
            self.router.count_on_link(link, |counters| counters.outcomes(kind, count));
        }
    }

    fn unpack_transmit(
        &mut self,
        connection: ConnectionId,
        from: ShardId,
        outbound: Outbound,
        table: &[u8],
        payload: &[u8],
    ) {
        let mut items = std::mem::take(&mut self.crossing.outgoing);
        let mut end = 0;
        items.extend(items_in(table).map(|[index, generation, bytes]| {
            end += bytes;
            Arrived { delivery_id: 0, start: end - bytes, bytes, delivery: DeliveryId { index, generation } }
        }));
        let messages = self.packer.pack(payload);
        self.transmit_batch(connection, from, outbound, &items, &messages);
        items.clear();
        self.crossing.outgoing = items;
    }

    fn route_forwarded(
        &mut self,
        home: ShardId,
        port: Port,
        run: &Arrivals,
        to: &str,
        items: &mut [Arrived],
        now: Time,
    ) {
        let (Some(link), Some(proxy)) = (run.token, self.proxies.of(home, port.connection)) else { return };
        let Arrivals { session, message_format, settled, .. } = *run;

        let group =
            Group { count: items.len(), address: self.router.destination(link, to), owner: None, is_plain: false };
        let passed = self.pass(proxy, link, group, run, items, now);
        let bytes = items[..passed].iter().map(|item| item.bytes as usize).sum();
        self.router.release(proxy, session, bytes);
        let taken = if passed < items.len() {
            passed + self.queue(proxy, link, group, run, &mut items[passed..], now)
        } else {
            passed
        };
        for item in &mut items[taken..] {
            let wire = WireDelivery { session, delivery_id: item.delivery_id };
            let arrival =
                Arrival { wire, message_format, settled, complete: true, payload: run.payload(item), to: Some(to) };
            item.delivery = self.router.delivery(link, arrival, now).unwrap_or(DeliveryId::NONE);
        }
        self.proxies.index_arrivals(home, port, items, &self.router);
    }
}
