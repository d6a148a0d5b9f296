//! Waiting, by runs: usual deliveries that find no room go into their address's FIFO, and out of it, several at a time.
//!
//! Where consumers are slower than senders every delivery waits, so this is as much the way of a flood as `direct` is. What happens to
//! a run here is what `delivery` and `assign_next` do to one delivery after another; what isn't usual changes nothing here.

use crate::ids::{AddressId, Port, WireDelivery};
use crate::payload::{prefetch, Payload, Range};
use crate::routing::address::Address;
use crate::routing::arrival::PACKED_BYTES_MAX;
use crate::routing::backlog::Destination;
use crate::routing::credit_flow::leave_work_at_rest;
use crate::routing::delivery::{
    By, Deliveries, Kind, Stage, BACKLOGGED, COMPLETE, CREDIT, DEPTH, OPEN, PASSED, PRESETTLED, SETTLED, STUCK,
};
use crate::routing::direct::{sizes, Inlet, Outlet};
use crate::routing::link::End;
use crate::routing::output::Output;
use crate::routing::router::Router;
use crate::routing::settings::Treatment;
use crate::routing::stuck::SLOW_NANOSECONDS;
use crate::run::{Arrived, RUN_MAX};
use crate::sabotage::Sabotage;
use crate::time::Time;

/// Deliveries that waited go to a consumer.
#[derive(Clone, Copy, Debug)]
pub struct Assigned {
    /// Their consumer's.
    pub port: Port,
    pub message_format: u32,
    pub settled: bool,
}

/// What each delivery is that waits and nothing else.
const WAITS: u16 = COMPLETE | CREDIT | DEPTH;

/// Access to the payloads of a batch of waiting deliveries.
#[derive(Clone, Copy)]
pub(crate) struct Payloads<'a>(pub(super) &'a Deliveries);

impl<'a> Payloads<'a> {
    #[inline]
    pub(crate) fn of(self, item: &Arrived) -> &'a [u8] {
        self.0[item.delivery.index].payload.ranges().first().map_or(&[], Range::as_slice)
    }
}

impl Router {
    /// Whole deliveries that `pass` didn't take wait at their address for a consumer: the first ones, as many as `usual` says, which
    /// is asked only where any can. How many do. `frames`: where their payload is; it counts as here. Each is given the router's id.
    pub fn queue(
        &mut self,
        inlet: &Inlet,
        frames: &Range,
        items: &mut [Arrived],
        now: Time,
        usual: impl FnOnce(&[Arrived]) -> usize,
    ) -> usize {
        self.link_address(inlet.link).map_or(0, |address| self.queue_at(inlet, address, frames, items, now, usual))
    }

    /// Like [`Router::queue`], also from anonymous links.
    pub(crate) fn queue_at(
        &mut self,
        inlet: &Inlet,
        address_id: AddressId,
        frames: &Range,
        items: &mut [Arrived],
        now: Time,
        usual: impl FnOnce(&[Arrived]) -> usize,
    ) -> usize {
        self.begin(now);
        let sabotage = self.settings.sabotage;
        if self.settings.memory.is_full() || sabotage.is(Sabotage::Overtake) || sabotage.is(Sabotage::Miscount) {
            return 0;
        }
        let below = self.packed_below(PACKED_BYTES_MAX);

        if self.own_consumers(address_id) > 0 || self.active_sender(inlet.link) != inlet.link {
            return 0;
        }
        let (Some(link), Some(address)) = (self.links.get_mut(inlet.link), self.addresses.get_mut(address_id)) else {
            return 0;
        };
        let End::Sender(sender) = &mut link.end else { return 0 };
        let (settled, path) = (inlet.settled || sender.envelope().is_presettled, sender.envelope().path);
        if sender.ended
            || address.treatment == Treatment::Multicast
            || !address.can_deliver(path)
            || address.leads_only_to(link.port.connection)
        {
            return 0;
        }
        let count = usual(items);
        let (items, count) = (&mut items[..count], count as u32);
        if items.is_empty() {
            return 0;
        }
        // What goes on soon needn't be copied.
        let below = if address.candidates.is_empty() && path.is_none() { below } else { 0 };
        for counters in [&mut link.counters, &mut address.counters, &mut self.totals] {
            counters.arrived_run(count, settled);
        }
        address.credit.arrived_run(sender.slot, count, self.now);
        let flags = WAITS | if settled { SETTLED | PRESETTLED } else { 0 } | if inlet.settled { 0 } else { OPEN };
        let mut bytes = 0;
        for item in items.iter_mut() {
            let slot =
                self.deliveries.insert_arrival(Kind::Single, inlet, address_id, item, &mut sender.deliveries, self.now);
            self.deliveries.push_back(By::Consumer, &mut address.waiting, slot);
            let record = &mut self.deliveries[slot];
            record.flags = flags;
            let (start, end) = (item.start as usize, (item.start + item.bytes) as usize);
            record.payload = if (item.bytes as usize) < below {
                self.packer.pack(&frames.as_slice()[start..end]).into()
            } else {
                frames.slice(start, end).into()
            };
            bytes += record.bytes;
        }
        let (depth, rest) = (&mut address.depth, &address.rest);
        depth.added_run(sizes(items), bytes, |edge| self.edges.raise(rest.clone(), edge));
        if address.gets_work() {
            self.work.push_back(address_id);
        }
        if sender.fixed.is_some() {
            self.count_anonymous(inlet.link, address_id, items);
            self.queued(items[0].delivery.index);
        }
        items.len()
    }

    /// Whether deliveries wait at the address whose turn it is.
    #[inline]
    pub fn has_waiting(&self) -> bool {
        let address = self.work.front().and_then(|id| self.addresses.get(*id));
        address.is_some_and(|address| {
            !address.waiting.is_empty() || address.treatment == Treatment::Multicast && !address.candidates.is_empty()
        })
    }

    /// The first deliveries that wait at the address whose turn it is go to a consumer, as far as they are usual and of one sender: as
    /// many as `takes` says that its engine takes whole. That engine is to send them, `items` and their `payloads`, which are
    /// empty before. None: nothing happened, and `poll_output` says what is to be done next.
    #[inline]
    pub fn assign_run(
        &mut self,
        items: &mut Vec<Arrived>,
        payloads: &mut Vec<Payload>,
        mut takes: impl FnMut(Port, &[Arrived]) -> usize,
    ) -> Option<Assigned> {
        self.assign_batch(items, payloads, |outlet, items, _| {
            outlet.label.map_or_else(|| takes(outlet.port, items), |_| 0)
        })
    }

    /// Like [`Router::assign_run`], also to hops.
    #[inline]
    pub(crate) fn assign_batch(
        &mut self,
        items: &mut Vec<Arrived>,
        payloads: &mut Vec<Payload>,
        mut takes: impl FnMut(Outlet<'_>, &[Arrived], Payloads<'_>) -> usize,
    ) -> Option<Assigned> {
        self.finish_polled();
        if !self.outputs.is_empty() {
            // Something is to be said first.
            return None;
        }
        let address_id = *self.work.front()?;
        let address = self.addresses.get_mut(address_id)?;
        if address.waiting.is_empty() || address.is_collecting() {
            return (address.treatment == Treatment::Multicast)
                .then(|| self.assign_copies(address_id, items, payloads, takes))?;
        }
        let first = &self.deliveries[address.waiting.head];
        let (in_link, in_wire, message_format) = (first.in_link, first.in_wire, first.message_format);
        if message_format == crate::payload::prefix::FORMAT {
            return None;
        }
        let settled = first.is(PRESETTLED);
        let flags = WAITS | if settled { SETTLED | PRESETTLED | first.flags & OPEN } else { OPEN };
        let path =
            if address.has_hops() { self.network.path(address.waiting.head, self.links.get(in_link)?) } else { None };
        let (out_link, turns) = address.choose(&self.links, path, if settled { 1 } else { address.waiting.len })?;
        let (link, out) = self.links.get2_mut(in_link, out_link)?;
        let (End::Sender(sender), End::Consumer(consumer)) = (&mut link.end, &mut out.end) else { return None };
        let goes_settled = out.sender_settle_mode.settles(settled);
        let is_blocked = self.connections.sessions[out.session_slot as usize].blocked;
        if goes_settled != settled && !consumer.is_hop
            || is_blocked
            || sender.ended
            || consumer.would_echo(link.port.connection)
        {
            return None;
        }
        let port = out.port;
        let outlet = Outlet { port, label: consumer.is_hop.then(|| address.label(sender, settled && !goes_settled)) };
        // The address's credit hears of room that it doesn't know of in between.
        let most = turns.min(consumer.room()).min(consumer.told_room.max(1)) as usize;
        for slot in self.deliveries.front_of(&address.waiting, most.min(RUN_MAX)) {
            let record = &self.deliveries[slot];
            let is_alike = record.in_link == in_link
                && record.message_format == message_format
                && (path.is_none() || self.network.stored_path(slot) == path);
            let is_usual = record.kind == Kind::Single && record.flags & !(STUCK | BACKLOGGED) == flags;
            let is_in_one = matches!(record.payload.ranges(), [range] if range.len() as u64 == record.bytes);
            // A slow one's end is counted, which for a settled one comes now.
            let is_slow = settled && self.deliveries.age(slot, self.now) >= SLOW_NANOSECONDS;
            if !is_alike || !is_usual || !is_in_one || is_slow || record.in_wire.session != in_wire.session {
                break;
            }
            // The hardware prefetches the rest of a longer payload.
            prefetch(record.payload.ranges()[0].as_slice().as_ptr().cast::<[u8; 192]>());
            let (delivery_id, bytes) = (record.in_wire.delivery_id, record.bytes as u32);
            items.push(Arrived { delivery_id, start: 0, bytes, delivery: self.deliveries.id(slot) });
            // What it doesn't take needn't be looked at each time.
            if matches!(items.len(), 1 | 8 | 64) && takes(outlet, items, Payloads(&self.deliveries)) < items.len() {
                break;
            }
        }
        let count = if items.is_empty() { 0 } else { takes(outlet, items, Payloads(&self.deliveries)) };
        items.truncate(count);
        if count == 0 {
            return None;
        }
        let slots = items.iter().map(|item| item.delivery.index);
        let (mut bytes, mut released, count) = (0, 0, count as u32);
        let mut charged = 0;
        for slot in slots.clone() {
            let record = &mut self.deliveries[slot];
            record.set(PASSED);
            if record.take(BACKLOGGED) {
                address.backlog.remove(record.bytes);
                charged += 1;
            }
            (record.out_link, record.stage) = (out_link, Stage::Assigned);
            payloads.push(std::mem::take(&mut record.payload));
            bytes += record.bytes;
            released += std::mem::take(&mut record.unreleased) as usize;
        }
        out.counters.arrived_run(count, settled);
        address.counters.egress += u64::from(count);
        self.totals.egress += u64::from(count);
        address.credit.consumer_assigned_run(consumer.slot, count, goes_settled);
        if consumer.is_transit() {
            address.hop_took(out_link, count);
            self.network.transit.sent += u64::from(count);
        }
        if goes_settled && flags & OPEN != 0 {
            let wires = items.iter().map(|item| WireDelivery { delivery_id: item.delivery_id, ..in_wire });
            self.outputs.extend(wires.map(|wire| Output::DisposeIncoming {
                port: link.port,
                wire,
                state: None,
                settled: true,
            }));
        }
        address.credit.assigned_run(sender.slot, count);
        consumer.took(address, count, true, self.now);
        if goes_settled {
            // They are over.
            address.candidates.settled(consumer.candidate, count);
            address.credit.settled_run(sender.slot, count);
            let Address { waiting, latency, depth, rest, .. } = &mut *address;
            self.deliveries.remove_run(slots, (&mut sender.deliveries, waiting), |arrived, count| {
                let age = self.now.0.saturating_sub(arrived.0);
                latency.record_run(age, count, self.now, &mut self.spread);
            });
            depth.removed_run(sizes(items), bytes, |edge| self.edges.raise(rest.clone(), edge));
        } else {
            self.deliveries.move_front(items, &mut address.waiting, &mut consumer.unsettled);
        }
        leave_work_at_rest(&mut self.work, address);
        let connection = link.port.connection;
        if let Some(fixed) = &mut sender.fixed {
            fixed.left_waiting(count - charged);
            self.mark_dirty(in_link);
        }
        if charged > 0 {
            self.schedule_charging(Destination::Address(address_id));
        }
        self.release(connection, in_wire.session, released);
        Some(Assigned { port, message_format, settled: goes_settled })
    }
}
