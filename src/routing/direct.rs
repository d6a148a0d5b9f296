//! The straight way: usual deliveries and their outcomes, by runs (see [`crate::run`]).
//!
//! A usual delivery arrives whole at an anycast address where nothing waits and a consumer has room, and is unsettled at both ends or
//! settled at both. It goes straight on, without a wait in the address's FIFO and without a command in the outputs;
//! settled, there never is a record of it. Its usual end is that its consumer settles it while its sender waits for that.
//!
//! What happens to a run here is what `delivery`, `assign_next`, `receiver_disposition` and the like do to one delivery after
//! another, with each link and the address looked up, and each count made, once. The consumer's engine is asked in between how
//! many it takes whole. What isn't usual changes nothing here: what has to wait does so by runs as well (`waiting`); the way
//! of the rest is `delivery` and `receiver_disposition`.

use crate::ids::{AddressId, ConnectionId, LinkId, Port, SessionNumber};
use crate::outcome::StateKind;
use crate::routing::address::Address;
use crate::routing::delivery::{Stage, DEPTH, OPEN, PREFETCH_DISTANCE, PRESETTLED, SETTLED};
use crate::routing::link::End;
use crate::routing::network::Label;
use crate::routing::router::Router;
use crate::routing::settings::Treatment;
use crate::run::{Arrived, Settled};
use crate::time::Time;

/// Where a run of deliveries came in, and how.
#[derive(Clone, Copy, Debug)]
pub struct Inlet {
    pub link: LinkId,
    pub session: SessionNumber,
    pub message_format: u32,
    pub settled: bool,
}

/// Deliveries that go on, the first ones of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Passed {
    /// Their consumer's.
    pub port: Port,
    pub count: usize,
}

/// The consumer that a batch is offered to.
#[derive(Clone, Copy)]
pub(crate) struct Outlet<'a> {
    pub port: Port,
    /// Present if the consumer is a hop.
    pub label: Option<Label<'a>>,
}

/// Whom to tell of deliveries that were settled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Told {
    pub port: Port,
    pub session: SessionNumber,
    /// So many, from the first on.
    pub count: usize,
}

impl Router {
    /// The first of these deliveries go on to a consumer, as far as they are usual: as many as `takes` says that its engine takes
    /// whole, of those that go there before another consumer may have its turn. That engine is to send them; each that is
    /// unsettled is given the router's id. Nothing of them is held here: their payload is the driver's to release. None:
    /// nothing happened.
    #[inline]
    pub fn pass(
        &mut self,
        inlet: &Inlet,
        items: &mut [Arrived],
        now: Time,
        takes: impl FnOnce(Port, &[Arrived]) -> usize,
    ) -> Option<Passed> {
        let address = self.links.get(inlet.link)?.address?;
        self.pass_to(inlet, address, items, now, |outlet, items| {
            outlet.label.map_or_else(|| takes(outlet.port, items), |_| 0)
        })
        .map(|(passed, _)| passed)
    }

    /// Like [`Router::pass`], also from anonymous links and to hops. Also returns whether the batch goes out settled. If it
    /// does and it arrived unsettled, the caller settles it.
    #[inline]
    pub(crate) fn pass_to(
        &mut self,
        inlet: &Inlet,
        address_id: AddressId,
        items: &mut [Arrived],
        now: Time,
        takes: impl FnOnce(Outlet<'_>, &[Arrived]) -> usize,
    ) -> Option<(Passed, bool)> {
        self.begin(now);
        if !self.outputs.is_empty() {
            // Something is to be said first.
            return None;
        }
        // On an edge, an address can lead to the uplink even while its senders are diverted to the fallback.
        if self.active_sender(inlet.link) != inlet.link {
            return None;
        }
        let envelope = self.links.get(inlet.link)?.sender()?.envelope();
        let (settled, path) = (inlet.settled || envelope.is_presettled, envelope.path);
        let address = self.addresses.get_mut(address_id)?;
        if !address.waiting.is_empty() || address.treatment == Treatment::Multicast || address.is_collecting() {
            return None;
        }
        // What goes settled is outstanding nowhere, so it can't even out anything.
        let (out_link, turns) = address.choose(&self.links, path, if settled { 1 } else { items.len() as u32 })?;
        let (link, out) = self.links.get2_mut(inlet.link, out_link)?;
        let goes_settled = out.sender_settle_mode.settles(settled);
        // Of what goes to the router itself each is answered, so each has a record.
        if goes_settled != settled && !out.is_hop()
            || out.is_own()
            || out.consumer()?.would_echo(link.port.connection)
            || self.connections.sessions[out.session_slot as usize].blocked
        {
            return None;
        }
        let port = out.port;
        let (End::Sender(sender), End::Consumer(consumer)) = (&mut link.end, &mut out.end) else { return None };
        // The address's credit hears of room that it doesn't know of in between.
        let most = turns.min(consumer.room()).min(consumer.told_room.max(1)) as usize;
        let most = most.min(items.len());
        let label = consumer.is_hop.then(|| address.label(sender, settled && !goes_settled));
        let count = if sender.ended { 0 } else { takes(Outlet { port, label }, &items[..most]) };
        debug_assert!(count <= most);
        if count == 0 {
            return None;
        }
        let (items, count) = (&mut items[..count], count as u32);
        for counters in [&mut link.counters, &mut out.counters, &mut address.counters, &mut self.totals] {
            counters.arrived_run(count, settled);
        }
        address.counters.egress += u64::from(count);
        self.totals.egress += u64::from(count);
        address.credit.consumer_assigned_run(consumer.slot, count, goes_settled);
        if consumer.is_transit() {
            address.hop_took(out_link, count);
            self.network.transit.sent += u64::from(count);
        }
        if let Some(fixed) = &mut sender.fixed {
            fixed.returned(count);
            address.transit.received += path.map_or(0, |_| u64::from(count));
            self.network.transit.received += path.map_or(0, |_| u64::from(count));
        }
        consumer.took(address, count, true, self.now);
        address.credit.passed(sender.slot, count, self.now);
        if goes_settled {
            // They are over.
            address.candidates.settled(consumer.candidate, count);
            address.credit.settled_run(sender.slot, count);
            address.latency.record_run(0, count, self.now, &mut self.spread);
            let Address { depth, rest, .. } = &mut *address;
            depth.passed_run(sizes(items), |edge| self.edges.raise(rest.clone(), edge));
        } else {
            let lists = (&mut sender.deliveries, &mut consumer.unsettled);
            let bytes = self.deliveries.insert_run(inlet, (out_link, address_id), items, lists, self.now);
            if settled {
                for item in items.iter() {
                    let record = &mut self.deliveries[item.delivery.index];
                    record.set(SETTLED | PRESETTLED);
                    record.clear(if inlet.settled { OPEN } else { 0 });
                }
            }
            let Address { depth, rest, .. } = &mut *address;
            depth.added_run(sizes(items), bytes, |edge| self.edges.raise(rest.clone(), edge));
        }
        if address.gets_work() {
            self.work.push_back(address_id);
        }
        if sender.fixed.is_some() {
            self.mark_dirty(inlet.link);
        }
        Some((Passed { port, count: items.len() }, goes_settled))
    }

    /// Consumers settled these deliveries, each named once. The first of them end at once, as far as they are usual and went from one
    /// sender to one consumer: that sender is to hear the same state, settled, of what the items name now. None: the
    /// first isn't usual, and nothing happened.
    #[inline]
    pub fn settle(&mut self, items: &mut [Settled], outcome: StateKind, now: Time) -> Option<Told> {
        self.begin(now);
        if !self.outputs.is_empty() {
            return None;
        }
        let (count, bytes) = self.match_run(items);
        if count < items.len() {
            self.prefetch_settlements(items, count);
        }
        let items = &items[..count];
        let record = &self.deliveries[items.first()?.delivery.index];
        let (is_awaited, out_link) = (record.is(OPEN), record.out_link);
        let (in_link, address_id, session) = (record.in_link, record.address, record.in_wire.session);
        let (link, out) = self.links.get2_mut(in_link, record.out_link)?;
        let address = self.addresses.get_mut(address_id)?;
        let (End::Sender(sender), End::Consumer(consumer)) = (&mut link.end, &mut out.end) else { return None };
        let count = count as u32;
        let slots = items.iter().map(|item| item.delivery.index);
        self.deliveries.remove_run(slots, (&mut sender.deliveries, &mut consumer.unsettled), |arrived, count| {
            let age = self.now.0.saturating_sub(arrived.0);
            address.latency.record_run(age, count, self.now, &mut self.spread);
        });
        for counters in [&mut link.counters, &mut out.counters, &mut address.counters, &mut self.totals] {
            counters.outcomes(outcome, count);
        }
        address.candidates.settled(consumer.candidate, count);
        address.credit.consumer_settled_run(consumer.slot, count);
        address.credit.settled_run(sender.slot, count);
        let Address { depth, rest, .. } = &mut *address;
        depth.removed_run(items.iter().map(|item| item.bytes), bytes, |edge| self.edges.raise(rest.clone(), edge));
        if address.gets_work() {
            self.work.push_back(address_id);
        }
        // The router itself stands in for a sender that does not wait.
        let port = if is_awaited { link.port } else { Port { connection: ConnectionId::ROUTER, ..link.port } };
        let is_hop = consumer.is_hop;
        if sender.ended && sender.deliveries.is_empty() {
            self.free_link(in_link);
        }
        if is_hop {
            self.replenish_hops(address_id);
            self.replenish_edge(out_link);
        }
        Some(Told { port, session, count: items.len() })
    }

    /// Prepares for the batches behind the first `count` items, which are usually as short and have other addresses.
    #[inline(never)]
    fn prefetch_settlements(&self, items: &[Settled], count: usize) {
        let ahead = items.iter().skip(count.max(PREFETCH_DISTANCE)).take(count.min(PREFETCH_DISTANCE));
        ahead.for_each(|item| self.deliveries.prefetch(item.delivery.index));
        if let Some(slot) = self.deliveries.slot(items[count].delivery) {
            self.prefetch_address(self.deliveries[slot].address);
        }
    }

    /// Starts to load an address that is needed next.
    #[inline]
    pub(crate) fn prefetch_address(&self, id: AddressId) {
        if let Some(address) = self.addresses.get(id) {
            crate::payload::prefetch::<Address>(address);
        }
    }

    /// How many of these, from the first on, are usual and went from one sender to one consumer, and the bytes of all of them.
    /// Each item hears what routing knows of it.
    #[inline]
    fn match_run(&mut self, items: &mut [Settled]) -> (usize, u64) {
        let (mut links, mut count, mut bytes) = (None, 0, 0);
        for item in items {
            let Some(slot) = self.deliveries.slot(item.delivery) else { break };
            let record = &self.deliveries[slot];
            let its = (record.in_link, record.out_link, record.is(OPEN));
            if *links.get_or_insert(its) != its || !record.ends_with_settlement() || record.stage != Stage::Assigned {
                break;
            }
            debug_assert!(record.unreleased == 0 && record.is(DEPTH));
            (item.sender_id, item.bytes) = (record.in_wire.delivery_id, record.bytes);
            count += 1;
            bytes += record.bytes;
            self.count_age(slot);
        }
        (count, bytes)
    }
}

pub(super) fn sizes(items: &[Arrived]) -> impl ExactSizeIterator<Item = u64> + '_ {
    items.iter().map(|item| item.bytes.into())
}
