//! The first frame of a delivery that does not take the batch path.

use super::anonymous::{Held, Looks};
use super::shares::RARE_EVENT_COST;
use super::{find, Dispatch};
use crate::engine::Transfer;
use crate::ids::{ConnectionId, DeliveryId, LinkHandle, LinkId, WireDelivery};
use crate::payload::prefix::{self, Prefix};
use crate::routing::Arrival;
use crate::time::Time;
use crate::wire;

impl Dispatch {
    /// `tried`: the straight way was looked for, and there is none.
    pub(super) fn transfer(&mut self, id: ConnectionId, transfer: Transfer, tried: bool, now: Time) -> u64 {
        self.deliveries_in += 1;
        let (mut state, mut is_restricted) = (None, false);
        if let Some(peer) = find(&mut self.peers, id) {
            (state, is_restricted) = (peer.engine.take_transfer_state(transfer.link), peer.facts.access.is_some());
            peer.facts.last_delivery = Some(now);
            if peer.edge.as_ref().is_some_and(|edge| edge.is_channel_link(transfer.link)) {
                self.receive_report(id, transfer.wire, &transfer.payload, transfer.more, now);
                return RARE_EVENT_COST;
            }
            if peer.neighbor.as_ref().is_some_and(|neighbor| neighbor.is_control_link(transfer.link)) {
                self.receive_control(id, transfer.wire, &transfer.payload, transfer.more);
                return RARE_EVENT_COST;
            }
        }
        let Some(link) = transfer.token else { return 1 };
        let Transfer { link: handle, wire, message_format, settled, more, payload, .. } = transfer;
        let is_plain = !is_restricted && wire::annotations::are_absent(&payload);
        let transfer = Held { wire, message_format, state, settled, payload, lent: 0, looks: Looks::default() };
        match (is_plain, tried) {
            (false, _) => self.look_into(id, (handle, link), transfer, more, now),
            (true, false) => self.route(id, (handle, link), transfer, more, now),
            (true, true) => self.unusual_transfer(id, (handle, link), transfer, more, now),
        }
    }

    pub(super) fn route(
        &mut self,
        id: ConnectionId,
        link: (LinkHandle, LinkId),
        transfer: Held,
        more: bool,
        now: Time,
    ) -> u64 {
        let usual = !(more || self.annotations.are_used || transfer.needs_prefix());
        let unusual = if usual { self.pass_alone(id, link.1, transfer, now) } else { Some(transfer) };
        unusual.map_or(1, |transfer| self.unusual_transfer(id, link, transfer, more, now))
    }

    fn unusual_transfer(
        &mut self,
        id: ConnectionId,
        link: (LinkHandle, LinkId),
        transfer: Held,
        more: bool,
        now: Time,
    ) -> u64 {
        // The message itself says where it goes; until that has arrived, it is held.
        if self.router.is_anonymous(link.1) {
            return self.look_for_to(id, link, transfer, more, now);
        }
        let arrival = self.arrival_of(id, transfer, more, None);
        match link.1.shard() {
            Some(owner) => return self.deliver_elsewhere(id, link.0, owner, arrival),
            None => self.arrive(id, link.1, arrival, now),
        }
        1
    }

    /// Prepares a message for routing. Its sections must not be read after this.
    #[inline]
    pub(super) fn arrival_of<'a>(
        &mut self,
        id: ConnectionId,
        mut held: Held,
        more: bool,
        to: Option<&'a str>,
    ) -> Arrival<'a> {
        if held.needs_prefix() {
            self.add_prefix(id, &mut held);
        }
        let Held { wire, message_format, settled, payload, .. } = held;
        Arrival { wire, message_format, settled, complete: !more, payload, to }
    }

    #[cold]
    fn add_prefix(&mut self, id: ConnectionId, held: &mut Held) {
        let message_format = std::mem::replace(&mut held.message_format, prefix::FORMAT);
        let prefix = Prefix { message_format, state: held.state.take() };
        prefix.prepend(&mut held.payload, &mut self.packer);
        if let Some(peer) = find(&mut self.peers, id) {
            peer.engine.payload_returned(held.wire.session, prefix.encoded_len());
        }
    }

    #[inline]
    pub(super) fn arrive(&mut self, id: ConnectionId, link: LinkId, arrival: Arrival<'_>, now: Time) {
        let wire = arrival.wire;
        // What is settled and complete is never spoken of again.
        let forgotten = arrival.settled && arrival.complete;
        if let Some(delivery) = self.router.delivery(link, arrival, now) {
            if !forgotten {
                self.keep(id, wire, delivery);
            }
        }
    }

    #[inline]
    pub(super) fn keep(&mut self, id: ConnectionId, wire: WireDelivery, delivery: DeliveryId) {
        if let Some(peer) = find(&mut self.peers, id) {
            peer.engine.set_incoming_token(wire, delivery);
        }
    }
}
