//! The per-priority queues in front of a neighbor's data links.

use super::next_hop::QUEUED_BYTES_MAX;
use super::{Neighbor, RouterLink, PRIORITIES};
use crate::dispatch::Dispatch;
use crate::engine::Splice;
use crate::ids::{ConnectionId, DeliveryId, ShardId};
use crate::mesh::parcel::cost_bytes;
use crate::mesh::{Forwarding, Note, Outbound, Transmission};
use crate::outcome::State;
use crate::payload::{Payload, Range};
use crate::run::Arrived;
use std::collections::VecDeque;

/// Another shard is told about its sent messages in steps of this size.
const REPORTED_BYTES_MIN: usize = QUEUED_BYTES_MAX / 8;

struct Entry {
    outbound: Outbound,
    owner: ShardId,
    /// `None` for a stream, whose payload is still growing.
    payload: Option<Payload>,
    /// The sender settled the delivery while it was queued.
    settlement: Option<Option<State>>,
}

impl Entry {
    fn ranges(&self) -> &[Range] {
        self.payload.as_ref().map_or(&[], Payload::ranges)
    }
}

#[derive(Default)]
pub(super) struct Queue {
    entries: VecDeque<Entry>,
    /// Sent bytes that their shard does not know about yet, by shard.
    unreported: Vec<usize>,
    /// Reused by `send_queued_batch`.
    batch: Vec<Arrived>,
}

impl Queue {
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    pub fn deliveries(&self) -> impl Iterator<Item = DeliveryId> + '_ {
        self.entries.iter().map(|entry| entry.outbound.delivery)
    }

    pub fn remove(&mut self, delivery: DeliveryId) {
        self.entries.retain(|entry| entry.outbound.delivery != delivery);
    }
}

impl Neighbor {
    /// Returns the data link of a priority, or that of the next lower one that has a link.
    #[inline]
    fn data_link(&self, priority: u8) -> Option<RouterLink> {
        self.outgoing.get(usize::from(priority)).or(self.outgoing.last()).copied()
    }

    /// Returns the data link of a priority if nothing is queued for it.
    #[inline]
    pub(in crate::dispatch) fn clear_link(&self, priority: u8) -> Option<RouterLink> {
        self.data_link(priority).filter(|_| self.queues[usize::from(priority)].entries.is_empty())
    }
}

impl Dispatch {
    /// Carries out a command of the shard that owns the delivery. If the connection is gone, that shard will be told.
    pub(super) fn transmit(&mut self, id: ConnectionId, owner: ShardId, command: Transmission, payload: Payload) {
        let Some((neighbor, engine)) = self.neighbor_engine(id) else { return };
        let (outbound, payload) = match command {
            Transmission::Message(outbound) => (outbound, Some(payload)),
            Transmission::Stream { outbound, complete } => {
                neighbor.streams.add(outbound.delivery, complete, payload);
                (outbound, None)
            }
            Transmission::More { delivery, complete } => return self.continue_stream(id, delivery, complete, payload),
            Transmission::Abort { delivery } => return self.abort_stream(id, delivery),
            Transmission::Dispose { wire, state, settled } => return engine.dispose_outgoing(wire, state, settled),
            Transmission::DisposeSent { delivery, state, settled } => {
                return self.dispose_transmitted(id, delivery, state, settled)
            }
        };
        neighbor.queues[usize::from(outbound.priority)].entries.push_back(Entry {
            outbound,
            owner,
            payload,
            settlement: None,
        });
        while self.send_next(id, outbound.priority).is_some() {}
    }

    /// Sends a batch at once as far as the data link has room, and queues the rest.
    pub(in crate::dispatch) fn transmit_batch(
        &mut self,
        id: ConnectionId,
        owner: ShardId,
        outbound: Outbound,
        items: &[Arrived],
        messages: &Range,
    ) {
        let Outbound { message_format, settled, priority, .. } = outbound;
        let Some((neighbor, engine)) = self.neighbor_engine(id) else { return };
        let link = neighbor.clear_link(priority);
        let (sent, rest) = items.split_at(link.map_or(0, |link| engine.room_for(link.handle, items)));
        neighbor.queues[usize::from(priority)].entries.extend(rest.iter().map(|item| Entry {
            outbound: Outbound { delivery: item.delivery, ..outbound },
            owner,
            payload: Some(messages.slice(item.start as usize, (item.start + item.bytes) as usize).into()),
            settlement: None,
        }));
        if let Some(link) = link.filter(|_| !sent.is_empty()) {
            engine.send_spliced(
                link.handle,
                (message_format, settled),
                sent,
                Splice { removed: 0, inserted: &[] },
                |_| messages,
            );
            self.deliveries_out += sent.len() as u64;
            self.router.count_on_link(link.token, |counters| counters.arrived_run(sent.len() as u32, settled));
            self.report_dequeued(id, owner, priority, sent.iter().map(|item| cost_bytes(item.bytes as usize)).sum());
        }
        while self.send_next(id, priority).is_some() {}
    }

    fn dispose_transmitted(&mut self, id: ConnectionId, delivery: DeliveryId, state: Option<State>, settled: bool) {
        let Some((neighbor, engine)) = self.neighbor_engine(id) else { return };
        let mut queued = neighbor.queues.iter_mut().flat_map(|queue| queue.entries.iter_mut().rev());
        if let Some(entry) = queued.find(|entry| entry.outbound.delivery == delivery) {
            entry.settlement = settled.then_some(state);
            return;
        }
        for link in neighbor.outgoing.iter().chain(neighbor.streams.links()) {
            if engine.link_unsettled(link.handle) > 0 {
                engine.dispose_sent(link.handle, delivery, state.clone(), settled);
            }
        }
    }

    /// Sends what the links have room for: control messages first, then by descending priority.
    pub(super) fn flush_neighbor(&mut self, id: ConnectionId) {
        let Some(neighbor) = self.neighbor(id) else { return };
        let is_queued: [bool; PRIORITIES] = std::array::from_fn(|priority| neighbor.queues[priority].len() > 0);
        if neighbor.control.has_queued() {
            self.flush_control(id);
        }
        for priority in (0..PRIORITIES).rev().filter(|priority| is_queued[*priority]) {
            while self.send_queued_batch(id, priority as u8).or_else(|| self.send_next(id, priority as u8)).is_some() {}
        }
    }

    /// Sends the leading entries of a queue that are alike and fit one frame each. Returns `None` if there are none.
    fn send_queued_batch(&mut self, id: ConnectionId, priority: u8) -> Option<()> {
        let (neighbor, engine) = self.neighbor_engine(id)?;
        let link = neighbor.data_link(priority)?;
        let Queue { entries, batch, .. } = &mut neighbor.queues[usize::from(priority)];
        let kind_of = |entry: &Entry| (entry.owner, entry.outbound.message_format, entry.outbound.settled);
        let kind @ (owner, message_format, settled) = kind_of(entries.front()?);
        if message_format == crate::payload::prefix::FORMAT {
            return None;
        }
        let item = |entry: &Entry| match entry.ranges() {
            [range] if kind_of(entry) == kind && entry.settlement.is_none() => {
                Some(Arrived { delivery_id: 0, start: 0, bytes: range.len() as u32, delivery: entry.outbound.delivery })
            }
            _ => None,
        };
        batch.clear();
        batch.extend(
            entries.iter().take(crate::run::RUN_MAX.min(engine.send_credit(link.handle) as usize)).map_while(item),
        );
        let sent = Some(&batch[..engine.room_for(link.handle, batch)]).filter(|sent| !sent.is_empty())?;
        engine.send_spliced(link.handle, (message_format, settled), sent, Splice { removed: 0, inserted: &[] }, |at| {
            &entries[at].ranges()[0]
        });
        let (count, cost) = (sent.len(), sent.iter().map(|item| cost_bytes(item.bytes as usize)).sum());
        entries.drain(..count);
        self.deliveries_out += count as u64;
        self.router.count_on_link(link.token, |counters| counters.arrived_run(count as u32, settled));
        self.report_dequeued(id, owner, priority, cost);
        Some(())
    }

    /// Sends the first entry of a queue. Returns `None` if there is none or it must wait.
    fn send_next(&mut self, id: ConnectionId, priority: u8) -> Option<()> {
        let (neighbor, engine) = self.neighbor_engine(id)?;
        let link = neighbor.data_link(priority)?;
        let entry = neighbor.queues[usize::from(priority)].entries.front_mut()?;
        let (outbound, owner) = (entry.outbound, entry.owner);
        if entry.payload.is_none() {
            // The neighbor routes a stream at once, but a shared link's message only when it is complete.
            if engine.is_sending(link.handle) {
                return None;
            }
            self.start_stream(id, outbound, link.session)?;
        } else {
            let payload = entry.payload.take_if(|_| engine.poll_ready(link.handle))?;
            let cost = cost_bytes(payload.len());
            engine.forward(link.handle, outbound.delivery, outbound.message_format, outbound.settled, true, payload);
            self.router.count_on_link(link.token, |counters| counters.arrived(outbound.settled));
            self.report_dequeued(id, owner, priority, cost);
        }
        self.deliveries_out += 1;
        if let Some(state) = self.neighbor(id)?.queues[usize::from(priority)].entries.pop_front()?.settlement {
            self.dispose_transmitted(id, outbound.delivery, state, true);
        }
        Some(())
    }

    fn report_dequeued(&mut self, id: ConnectionId, owner: ShardId, priority: u8, cost: usize) {
        let (shards, is_local) = (usize::from(self.shards), owner == self.shard);
        let Some(neighbor) = self.neighbor(id) else { return };
        let unreported = &mut neighbor.queues[usize::from(priority)].unreported;
        unreported.resize(shards, 0);
        let unreported = &mut unreported[usize::from(owner.0)];
        *unreported += cost;
        if is_local || *unreported >= REPORTED_BYTES_MIN {
            let bytes = std::mem::take(unreported);
            self.post(owner, Forwarding::Dequeued { connection: id, priority, bytes }, Payload::new());
        }
    }

    /// Reports on a delivery to the shard that owns it, which may be this one.
    pub(super) fn tell_owner(&mut self, delivery: DeliveryId, note: Note) {
        if delivery.is_elsewhere() {
            self.outbox.push(delivery.shard(), note);
        } else {
            self.handle_own_note(note);
        }
    }
}
