//! The batch path of a client's links to addresses that another shard owns.

use super::items_in;
use crate::dispatch::{find, Dispatch};
use crate::engine::Arrivals;
use crate::ids::{ConnectionId, DeliveryId, Port, SessionNumber, ShardId, WireDelivery};
use crate::mesh::parcel::{cost_bytes, Decided, Happened};
use crate::mesh::{Batch, BatchKind, Message, Note};
use crate::payload::{Payload, Range};
use crate::routing::{Assigned, Outlet};
use crate::run::Arrived;
use crate::time::Time;
use crate::wire::annotations::are_absent_in;

fn cost_of_all(items: &[Arrived]) -> usize {
    items.iter().map(|item| cost_bytes(item.bytes as usize)).sum()
}

impl Dispatch {
    /// On a sender's shard: copies arrivals to their address's owner. Returns the work done.
    #[inline(never)]
    pub(in crate::dispatch) fn send_to_owner(
        &mut self,
        id: ConnectionId,
        owner: ShardId,
        run: &Arrivals,
        items: &[Arrived],
        now: Time,
    ) -> u64 {
        let Arrivals { link, session, message_format, settled, .. } = *run;
        let is_allowed = self.is_batch_allowed(id, run, items);
        for item in items {
            let Some(peer) = find(&mut self.peers, id) else { break };
            let message = run.payload_bytes(item);
            if !is_allowed || !are_absent_in(message) {
                let transfer = peer.engine.transfer_of(run, item);
                self.transfer(id, transfer, true, now);
                continue;
            }
            let wire = WireDelivery { session, delivery_id: item.delivery_id };
            self.deliveries_in += 1;
            peer.facts.last_delivery = Some(now);
            peer.engine.payload_returned(session, message.len());
            if !settled {
                peer.engine.set_incoming_token(wire, DeliveryId::arrived_elsewhere(owner, link));
            }
            let what =
                Happened::Delivery { wire, message_format, settled, complete: true, to_bytes: 0, bytes: item.bytes };
            self.outbox.fill(owner, |parcel| {
                parcel.put(message);
                parcel.push(Note::happened(id, link, what));
            });
        }
        self.cost_of(owner, id).max(items.len() as u64)
    }

    /// On an address's owner: copies assigned deliveries to their consumer's shard. `Proxies::room_for` has accepted them.
    #[inline(never)]
    pub(in crate::dispatch) fn send_to_home(&mut self, assigned: Assigned, items: &[Arrived], payloads: &[Payload]) {
        let Assigned { port, message_format, settled } = assigned;
        let Some(proxy) = self.proxies.get_mut(port.connection) else { return };
        let Some((home, connection)) = proxy.origin() else { return };
        let count = items.len() as u32;
        let Some(session) = proxy.count_sent(port, count, cost_of_all(items), &mut self.router) else { return };
        let kind = BatchKind::Deliver { port: Port { connection, ..port }, session, message_format, settled };
        self.outbox.fill(home, |parcel| {
            for Arrived { delivery, bytes, .. } in items {
                parcel.put([delivery.index, delivery.generation, *bytes].map(u32::to_ne_bytes).as_flattened());
            }
            payloads.iter().flat_map(Payload::ranges).map(Range::as_slice).for_each(|bytes| parcel.put(bytes));
            let payload_bytes = items.iter().map(|item| item.bytes).sum();
            parcel.push_message(Message::Batch(Batch { kind, items: count, payload_bytes }));
        });
    }

    /// On a consumer's shard: writes the deliveries that its engine takes now, and queues the others.
    pub(super) fn deliver_batch(
        &mut self,
        owner: ShardId,
        session: SessionNumber,
        Assigned { port, message_format, settled }: Assigned,
        [table, payload]: [&[u8]; 2],
        now: Time,
    ) {
        let (mut items, mut end) = (std::mem::take(&mut self.crossing.outgoing), 0);
        items.extend(items_in(table).map(|[index, generation, bytes]| {
            end += bytes;
            let delivery = DeliveryId { index, generation }.elsewhere(owner);
            Arrived { delivery_id: 0, start: end - bytes, bytes, delivery }
        }));
        let frames = self.packer.pack(payload);
        let run = Arrivals { link: port.link, token: None, session, message_format, settled, frames };
        let written = self.write_batch(port, &run, &items).unwrap_or(0);
        self.sent(port.connection, owner, session, cost_of_all(&items[..written]));
        for (item, [index, generation, bytes]) in items.iter().zip(items_in(table)).skip(written) {
            let delivery = DeliveryId { index, generation };
            let what = Decided::Send { delivery, session, message_format, settled, complete: true, bytes };
            self.decided(owner, port, what, run.payload(item), now);
        }
        items.clear();
        self.crossing.outgoing = items;
    }

    /// Returns how many of `items` it wrote.
    fn write_batch(&mut self, port: Port, run: &Arrivals, items: &[Arrived]) -> Option<usize> {
        let (_, mut egress) = self.egress();
        let count = egress.room_for(Outlet { port, label: None }, false, items, |item| run.payload_bytes(item))?;
        let exit = egress.exit.filter(|_| count > 0)?;
        let peer = find(&mut self.peers, port.connection)?;
        if !peer.bypass_queue(port.link, count as u32) {
            return None;
        }
        let (kind, batch) = ((run.message_format, run.settled), &items[..count]);
        match exit.splice(&self.annotations) {
            Some(splice) => peer.engine.send_spliced(port.link, kind, batch, splice, |_| &run.frames),
            None => peer.engine.send_run(port.link, run, batch),
        };
        self.deliveries_out += count as u64;
        Some(count)
    }
}
