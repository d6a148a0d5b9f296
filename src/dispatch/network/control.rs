//! The control links. Their messages pass between the engine and the routing protocol as opaque bytes.

use super::{Neighbor, RouterLink};
use crate::dispatch::{Dispatch, Notification};
use crate::ids::{ConnectionId, DeliveryId, LinkHandle, WireDelivery};
use crate::link::Direction;
use crate::memory::Charge;
use crate::network::{NeighborConnection, NetworkEvent, CONTROL_MESSAGE_BYTES_MAX};
use crate::outcome::{Fault, State};
use crate::payload::Payload;
use std::collections::VecDeque;
use std::sync::Arc;

/// The number of a neighbor's messages that may wait for the routing protocol.
pub(super) const CREDIT: u32 = 250;

/// A neighbor that leaves more than this unread is disconnected.
const QUEUED_BYTES_MAX: usize = 2 * CONTROL_MESSAGE_BYTES_MAX;

/// A neighbor's messages may take this much even when memory is short, so that its HELLOs get through.
const GUARANTEED_BYTES: usize = 256 * 1024;

#[derive(Default)]
pub(super) struct Control {
    incoming: Option<RouterLink>,
    pub outgoing: Option<RouterLink>,
    /// How many of the two links are attached at both ends.
    pub attached: u8,
    /// The message that is arriving.
    partial: Vec<u8>,
    /// There was no memory for the message that is arriving. The protocol recovers from its loss.
    is_discarding: bool,
    /// The sizes of the messages that wait for the routing protocol.
    unprocessed: VecDeque<usize>,
    /// For `partial` and `unprocessed`.
    charge: Option<Charge>,
    queue: VecDeque<Arc<[u8]>>,
    queued_bytes: usize,
}

impl Control {
    pub fn link(&mut self, direction: Direction) -> &mut Option<RouterLink> {
        match direction {
            Direction::Incoming => &mut self.incoming,
            Direction::Outgoing => &mut self.outgoing,
        }
    }

    #[inline]
    pub fn has_link(&self, handle: LinkHandle) -> bool {
        self.incoming.iter().chain(&self.outgoing).any(|link| link.handle == handle)
    }

    #[inline]
    pub fn has_queued(&self) -> bool {
        !self.queue.is_empty()
    }
}

impl Neighbor {
    #[inline]
    pub(in crate::dispatch) fn is_control_link(&self, handle: LinkHandle) -> bool {
        self.control.has_link(handle)
    }
}

impl Dispatch {
    /// Takes one frame of a control message.
    pub(in crate::dispatch) fn receive_control(
        &mut self,
        id: ConnectionId,
        wire: WireDelivery,
        payload: &Payload,
        more: bool,
    ) {
        let Some((Neighbor { control, .. }, engine)) = self.neighbor_engine(id) else { return };
        engine.payload_released(wire.session, payload.len());
        if control.partial.len() + payload.len() > CONTROL_MESSAGE_BYTES_MAX {
            return self.refuse_router(
                id,
                &Fault::connection("amqp:resource-limit-exceeded", "a control message is too large"),
            );
        }
        let memory = &engine.settings().memory;
        let charge = control.charge.get_or_insert_with(|| Charge::new(memory.clone()));
        let allowed = GUARANTEED_BYTES + if memory.is_full() { 0 } else { memory.limit() / 4 };
        control.is_discarding |= charge.bytes() + payload.len() > allowed;
        if !control.is_discarding {
            charge.add(payload.len());
            payload.ranges().iter().for_each(|range| control.partial.extend_from_slice(range.as_slice()));
        }
        let Some(link) = control.incoming.filter(|_| !more) else { return };
        engine.dispose_incoming(wire, Some(State::ACCEPTED), true);
        if control.is_discarding {
            self.warn(id, format_args!("Ignoring a control message: memoryLimit is too low for it"), self.router.now());
            return self.abort_control(id);
        }
        let message = std::mem::take(&mut control.partial);
        control.unprocessed.push_back(message.len());
        self.router.count_on_link(link.token, |counters| counters.arrived(true));
        let connection = NeighborConnection { shard: self.shard, id };
        self.notify(Notification::Network(NetworkEvent::Control { connection, message }));
    }

    pub(super) fn abort_control(&mut self, id: ConnectionId) {
        if let Some(Neighbor { control: Control { partial, is_discarding, charge: Some(charge), .. }, .. }) =
            self.neighbor(id)
        {
            charge.remove(std::mem::take(partial).len());
            *is_discarding = false;
        }
        self.grant_control(id, 1);
    }

    /// Returns the memory and credit of messages that the routing protocol has processed.
    pub(super) fn control_processed(&mut self, id: ConnectionId, count: u32) {
        if let Some(Neighbor { control: Control { unprocessed, charge: Some(charge), .. }, .. }) = self.neighbor(id) {
            charge.remove((0..count).filter_map(|_| unprocessed.pop_front()).sum());
        }
        self.grant_control(id, count);
    }

    pub(super) fn grant_control(&mut self, id: ConnectionId, count: u32) {
        if let Some((Neighbor { control: Control { incoming: Some(link), .. }, .. }, engine)) = self.neighbor_engine(id)
        {
            engine.grant(link.handle, count, false);
        }
    }

    pub(super) fn send_control(&mut self, id: ConnectionId, message: Arc<[u8]>) {
        let Some(Neighbor { control, .. }) = self.neighbor(id) else { return };
        if control.queued_bytes + message.len() > QUEUED_BYTES_MAX {
            return self.refuse_router(
                id,
                &Fault::connection("amqp:resource-limit-exceeded", "the peer does not take control messages"),
            );
        }
        control.queued_bytes += message.len();
        control.queue.push_back(message);
        self.flush_control(id);
    }

    pub(super) fn flush_control(&mut self, id: ConnectionId) {
        while let Some((Neighbor { control, .. }, engine)) = self.neighbor_engine(id) {
            let Some(link) = control.outgoing.filter(|link| control.has_queued() && engine.poll_ready(link.handle))
            else {
                return;
            };
            let Some(message) = control.queue.pop_front() else { return };
            control.queued_bytes -= message.len();
            engine.send(link.handle, DeliveryId::NONE, 0, true, true, Payload::copied(&message));
            self.router.count_on_link(link.token, |counters| counters.arrived(true));
        }
    }
}
