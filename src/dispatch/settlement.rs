//! Forwards a sender's disposition to consumers that have not sent one yet.

use super::Dispatch;
use crate::ids::{DeliveryId, Port};
use crate::mesh::Message;
use crate::outcome::State;
use crate::payload::Payload;
use crate::time::Time;

impl Dispatch {
    /// Handles a sender's disposition for a delivery of this shard.
    pub(super) fn sender_disposition(&mut self, delivery: DeliveryId, state: Option<State>, settled: bool, now: Time) {
        self.router.sender_disposition(delivery, state.clone(), settled, now);
        self.dispose_at_consumers(delivery, &state, settled);
    }

    /// Handles a continuation frame, with which a sender may also settle.
    pub(super) fn delivery_more(
        &mut self,
        delivery: DeliveryId,
        payload: Payload,
        complete: bool,
        settled: bool,
        now: Time,
    ) {
        self.router.delivery_more(delivery, payload, complete, settled, now);
        if complete && settled {
            self.dispose_at_consumers(delivery, &None, true);
        }
    }

    fn dispose_at_consumers(&mut self, delivery: DeliveryId, state: &Option<State>, settled: bool) {
        for (port, delivery) in self.router.silent_consumers(delivery, settled) {
            let state = state.clone();
            if let Some(engine) = self.engine(port.connection) {
                engine.dispose_sent(port.link, delivery, state, settled);
            } else if let Some(neighbor) = self.proxies.next_hop(port.connection).map(|hop| hop.connection) {
                self.dispose_at_neighbor(neighbor, delivery, state, settled);
            } else if let Some((home, connection)) = self.proxies.get(port.connection).and_then(|proxy| proxy.origin())
            {
                if settled || !self.outbox.is_crowded(home) {
                    let port = Port { connection, ..port };
                    let message =
                        Message::DisposeSent { port, delivery: delivery.elsewhere(self.shard), state, settled };
                    self.outbox.push_message(home, message, &[], &Payload::new());
                }
            }
        }
    }
}
