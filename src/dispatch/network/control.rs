//! The control links. Their messages pass between the engine and the routing protocol as opaque bytes.

use super::{Neighbor, RouterLink};
use crate::dispatch::{Dispatch, Notification};
use crate::ids::{ConnectionId, DeliveryId, LinkHandle, WireDelivery};
use crate::link::Direction;
use crate::network::{NeighborConnection, NetworkEvent, CONTROL_MESSAGE_BYTES_MAX};
use crate::outcome::{Fault, State};
use crate::payload::Payload;
use std::collections::VecDeque;
use std::sync::Arc;

/// The number of a neighbor's messages that may wait for the routing protocol.
pub(super) const CREDIT: u32 = 250;

/// A neighbor that leaves more than this unread is disconnected.
const QUEUED_BYTES_MAX: usize = 2 * CONTROL_MESSAGE_BYTES_MAX;

#[derive(Default)]
pub(super) struct Control {
    incoming: Option<RouterLink>,
    pub outgoing: Option<RouterLink>,
    /// How many of the two links are attached at both ends.
    pub attached: u8,
    /// The message that is arriving.
    partial: Vec<u8>,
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
        payload.ranges().iter().for_each(|range| control.partial.extend_from_slice(range.as_slice()));
        let Some(link) = control.incoming.filter(|_| !more) else { return };
        engine.dispose_incoming(wire, Some(State::ACCEPTED), true);
        let message = std::mem::take(&mut control.partial);
        self.router.count_on_link(link.token, |counters| counters.arrived(true));
        let connection = NeighborConnection { shard: self.shard, id };
        self.notify(Notification::Network(NetworkEvent::Control { connection, message }));
    }

    pub(super) fn abort_control(&mut self, id: ConnectionId) {
        if let Some(neighbor) = self.neighbor(id) {
            neighbor.control.partial = Vec::new();
        }
        self.grant_control(id, 1);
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
