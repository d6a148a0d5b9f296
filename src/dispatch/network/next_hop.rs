//! A neighbor as the shard of an address sees it: annotates the hops' deliveries and hands them to its connection.

use super::PRIORITIES;
use crate::dispatch::rewrite::Recipient;
use crate::dispatch::Dispatch;
use crate::ids::{DeliveryId, LinkId, Port};
use crate::limits;
use crate::mesh::parcel::cost_bytes;
use crate::mesh::{Forwarding, Outbound, Transmission};
use crate::network::NeighborConnection;
use crate::outcome::State;
use crate::payload::Payload;
use crate::routing::Output;

/// The largest message for a shared data link. With its annotations it is still buffered whole by the next router.
pub(in crate::dispatch) const SHARED_BYTES_MAX: usize = limits::STREAM_BYTES_MIN * 3 / 4;

/// A hop pauses when its shard has this much queued for the data link.
pub(super) const QUEUED_BYTES_MAX: usize = limits::OUTPUT_MARK_BYTES;

#[derive(Default)]
struct Pressure {
    queued_bytes: usize,
    paused: Vec<LinkId>,
}

pub(in crate::dispatch) struct NextHop {
    pub connection: NeighborConnection,
    /// By priority.
    pressure: [Pressure; PRIORITIES],
}

impl NextHop {
    pub(super) fn new(connection: NeighborConnection) -> NextHop {
        NextHop { connection, pressure: Default::default() }
    }
}

/// A hop's port carries its link id.
fn hop_link(port: Port) -> LinkId {
    LinkId { index: port.link.index, generation: port.link.generation }
}

impl Dispatch {
    /// Carries out routing's command for a hop.
    pub(in crate::dispatch) fn hop_output(&mut self, neighbor: NeighborConnection, output: Output) {
        match output {
            Output::Send { port, delivery, message_format, settled, complete, mut payload } => {
                let is_stream = !complete || payload.len() > SHARED_BYTES_MAX;
                let label = self.router.label(delivery, settled).unwrap_or_default();
                let rewriter = &mut self.annotations.rewriter;
                let fewer = rewriter.rewrite(
                    message_format,
                    &mut payload,
                    complete,
                    Recipient::Router { label, is_stream },
                    &mut self.packer,
                );
                let priority = rewriter.priority();
                let outbound = Outbound { delivery: self.id_at(neighbor, delivery), message_format, settled, priority };
                if !is_stream {
                    return self.with_pressure(port, priority, cost_bytes(payload.len()), |dispatch| {
                        dispatch.hand_over(neighbor, Transmission::Message(outbound), payload)
                    });
                }
                self.router.link_busy(hop_link(port));
                self.router.payload_sent(delivery, fewer, false, self.router.now());
                self.hand_over(neighbor, Transmission::Stream { outbound, complete }, payload);
            }
            Output::SendMore { port, delivery, complete, payload } => {
                self.router.link_busy(hop_link(port));
                self.hand_over(
                    neighbor,
                    Transmission::More { delivery: self.id_at(neighbor, delivery), complete },
                    payload,
                );
            }
            Output::SendAbort { port, delivery } => {
                self.router.link_busy(hop_link(port));
                self.hand_over(
                    neighbor,
                    Transmission::Abort { delivery: self.id_at(neighbor, delivery) },
                    Payload::new(),
                );
            }
            Output::DisposeOutgoing { wire, state, settled, .. }
                if settled || !self.outbox.is_crowded(neighbor.shard) =>
            {
                self.hand_over(neighbor, Transmission::Dispose { wire, state, settled }, Payload::new());
            }
            _ => {}
        }
    }

    /// Forwards a sender's disposition for a delivery that the neighbor has not mentioned yet.
    pub(in crate::dispatch) fn dispose_at_neighbor(
        &mut self,
        neighbor: NeighborConnection,
        delivery: DeliveryId,
        state: Option<State>,
        settled: bool,
    ) {
        if settled || !self.outbox.is_crowded(neighbor.shard) {
            let delivery = self.id_at(neighbor, delivery);
            self.hand_over(neighbor, Transmission::DisposeSent { delivery, state, settled }, Payload::new());
        }
    }

    /// Returns the id by which the neighbor's shard knows a delivery of this one.
    pub(in crate::dispatch) fn id_at(&self, neighbor: NeighborConnection, delivery: DeliveryId) -> DeliveryId {
        if neighbor.shard == self.shard {
            delivery
        } else {
            delivery.elsewhere(self.shard)
        }
    }

    fn hand_over(&mut self, neighbor: NeighborConnection, command: Transmission, payload: Payload) {
        let bytes = payload.len() as u32;
        self.post(neighbor.shard, Forwarding::Transmit { connection: neighbor.id, command, bytes }, payload);
    }

    /// Counts what `hand_over` queues for a data link, and pauses the hop if too much stays queued.
    pub(in crate::dispatch) fn with_pressure(
        &mut self,
        port: Port,
        priority: u8,
        cost: usize,
        hand_over: impl FnOnce(&mut Dispatch),
    ) {
        let (priority, limit) = (usize::from(priority), self.queue_limit());
        if let Some(next_hop) = self.proxies.next_hop(port.connection) {
            next_hop.pressure[priority].queued_bytes += cost;
        }
        hand_over(self);
        let pressure = self.proxies.next_hop(port.connection).map(|next_hop| &mut next_hop.pressure[priority]);
        if let Some(pressure) = pressure.filter(|pressure| pressure.queued_bytes > limit) {
            pressure.paused.push(hop_link(port));
            self.router.pause_hop(hop_link(port), true);
        }
    }

    /// The queue hides the delay between shards. With one shard, messages wait at their address, where they can
    /// still be rerouted and sent in batches.
    fn queue_limit(&self) -> usize {
        if self.shards == 1 {
            0
        } else {
            QUEUED_BYTES_MAX
        }
    }

    pub(super) fn dequeued(&mut self, neighbor: NeighborConnection, priority: u8, bytes: usize) {
        let limit = self.queue_limit();
        let Some(next_hop) = self.router.neighbor_proxy(neighbor).and_then(|proxy| self.proxies.next_hop(proxy)) else {
            return;
        };
        let pressure = &mut next_hop.pressure[usize::from(priority)];
        pressure.queued_bytes = pressure.queued_bytes.saturating_sub(bytes);
        if pressure.queued_bytes <= limit / 2 {
            // The hop that was served first goes last, so that one busy address cannot take all the credit.
            let first = pressure.paused.len().min(1);
            pressure.paused.rotate_left(first);
            pressure.paused.drain(..).for_each(|link| self.router.pause_hop(link, false));
        }
    }
}
