//! Dispositions for outgoing deliveries that the driver knows only by its own id.
//!
//! The driver learns a delivery-id from the receiver's first disposition. A sender may settle before that, for example
//! on a timeout. The index that finds the delivery-id is built on demand, so other traffic does not pay for it.

use super::connection::{Engine, Queued};
use super::session::Session;
use super::Event;
use crate::ids::{DeliveryId, LinkHandle, SessionNumber, WireDelivery};
use crate::outcome::State;
use std::collections::BTreeMap;

/// The delivery-ids of a session's unsettled outgoing deliveries.
#[derive(Default)]
pub(super) struct OutgoingIndex {
    ids: BTreeMap<DeliveryId, u32>,
    /// Deliveries from this id on are not indexed yet.
    end: Option<u32>,
}

impl Session {
    /// Costs O(log n) amortized: each delivery is indexed once.
    fn find_outgoing(&mut self, delivery: DeliveryId) -> Option<u32> {
        let (index, end) = (&mut self.outgoing_index, self.next_delivery_id);
        let mut next = index.end.replace(end).unwrap_or(end.wrapping_add(1));
        while next != end {
            let Some(id) = self.outgoing.first_in(next, end.wrapping_sub(1)) else { break };
            index.ids.extend(self.outgoing.get_mut(id).map(|entry| (entry.delivery, id)));
            next = id.wrapping_add(1);
        }
        if index.ids.len() > 2 * self.outgoing.len() {
            index.ids.retain(|_, id| self.outgoing.contains(*id));
        }
        let id = *index.ids.get(&delivery)?;
        self.outgoing.get_mut(id).filter(|entry| entry.delivery == delivery).map(|_| id)
    }
}

impl Engine {
    /// As `dispose_outgoing`, for a delivery that was given to `send`. If `settled`, a settled `ReceiverDisposition`
    /// without a state follows once the receiver has been told.
    pub(crate) fn dispose_sent(&mut self, link: LinkHandle, delivery: DeliveryId, state: Option<State>, settled: bool) {
        let Some(entry) = self.links.get_mut(link) else { return };
        if let Some(sending) = entry.sending.as_mut().filter(|sending| sending.is_unfinished(delivery)) {
            if settled {
                sending.settlement = Some(state);
            }
            return;
        }
        let channel = entry.channel;
        let Some(delivery_id) = self.session_mut(channel).and_then(|session| session.find_outgoing(delivery)) else {
            return;
        };
        let wire = WireDelivery { session: SessionNumber(channel), delivery_id };
        self.dispose_outgoing(wire, state, settled);
        if settled {
            self.due.queue.push_back(Queued::Event(Event::ReceiverDisposition {
                delivery,
                wire,
                state: None,
                settled,
            }));
        }
    }
}
