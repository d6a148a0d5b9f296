//! Diverts messages to an address's fallback phase while the address has no consumer.
//!
//! A sender to such an address has a *twin*: a second link record with the same port, attached to the fallback phase.
//! Exactly one of the two holds the link's credit and takes its new deliveries. Earlier deliveries finish where they
//! are, so a switch loses nothing.

use crate::ids::{AddressId, LinkId};
use crate::link::Mode;
use crate::routing::counters::Counters;
use crate::routing::credit::{AddressCredit, SenderSlot};
use crate::routing::link::{End, Link, Sender};
use crate::routing::name::{self, Class, Name, FALLBACK_PHASE};
use crate::routing::network::{Envelope, Path};
use crate::routing::router::{Attach, Router};

impl Link {
    pub fn is_twin(&self) -> bool {
        self.sender().is_some_and(|sender| sender.is_twin)
    }
}

impl Router {
    fn has_fallback(&self, name: Name<'_>) -> bool {
        name.class == Class::Mobile && name.phase == 0 && self.settings.rules.phases(name.rest).has_fallback
    }

    /// An edge router offers anonymous messages to its uplink without knowing of a consumer. That does not count.
    fn has_consumer(&self, id: AddressId, path: Option<Path>) -> bool {
        self.addresses.get(id).filter(|address| address.can_deliver(path)).is_some_and(|address| {
            self.mode() != Mode::Edge
                || address.local_consumers() > 0
                || self.has_upstream_consumers(&address.name().key())
        })
    }

    /// Gives a new sender its twin, if its address has a fallback.
    pub(super) fn attach_twin(&mut self, id: LinkId, attach: &Attach<'_>) -> Option<()> {
        let primary = self.link_address(id).filter(|address| self.own_consumers(*address) == 0)?;
        let rest = self.addresses.get(primary).filter(|address| self.has_fallback(address.name()))?.rest.clone();
        let capacity = self.connections.link_capacity(attach.port.connection)?;
        let address = Some(self.find_or_make_available(Name::new(Class::Mobile, &rest).with_phase(FALLBACK_PHASE)));
        let end = End::Sender(Sender::anonymous(capacity));
        let twin = self.links.insert(Link { address, counters: Counters::default(), end, ..*self.links.get(id)? });
        self.enlist(twin, attach, capacity);
        self.links.get_mut(twin)?.sender_mut()?.is_twin = true;
        self.brokers.twins.insert(id, twin);
        let (credit, slot) = self.credit_of(if self.active_sender(id) == id { twin } else { id })?;
        credit.suspend_sender(slot);
        Some(())
    }

    fn credit_of(&mut self, sender: LinkId) -> Option<(&mut AddressCredit, SenderSlot)> {
        let link = self.links.get(sender)?;
        Some((&mut self.addresses.get_mut(link.address?)?.credit, link.sender()?.slot))
    }

    #[inline]
    pub(in crate::routing) fn twin_of(&self, sender: LinkId) -> Option<LinkId> {
        self.brokers.twins.get(&sender).copied()
    }

    /// Returns the one of a sender and its twin that holds the credit.
    #[inline]
    pub(in crate::routing) fn active_sender(&self, sender: LinkId) -> LinkId {
        let is_diverted = || Some(self.addresses.get(self.link_address(sender)?)?.broker.is_diverted);
        self.twin_of(sender).filter(|_| is_diverted() == Some(true)).unwrap_or(sender)
    }

    /// Call when the destinations of an address have changed.
    pub(in crate::routing) fn update_diversion(&mut self, id: AddressId) {
        let is_diverted = !self.has_consumer(id, None);
        let Some(address) = self.addresses.get_mut(id) else { return };
        if std::mem::replace(&mut address.broker.is_diverted, is_diverted) == is_diverted
            || self.brokers.twins.is_empty()
        {
            return;
        }
        for sender in address.senders.clone() {
            if let Some(twin) = self.twin_of(sender) {
                let (from, to) = if is_diverted { (sender, twin) } else { (twin, sender) };
                self.move_credit(from, to);
            }
        }
    }

    fn move_credit(&mut self, from: LinkId, to: LinkId) -> Option<()> {
        let (now, capacity) = (self.now, self.connections.link_capacity(self.port(from)?.connection)?);
        let unused = self.credit_of(from).map(|(credit, slot)| credit.suspend_sender(slot))?;
        self.credit_of(to).map(|(credit, slot)| credit.resume_sender(slot, capacity, unused, now))?;
        self.push_work(self.link_address(from)?);
        self.push_work(self.link_address(to)?);
        Some(())
    }

    /// Returns the link record that takes a sender's next delivery, and counts the delivery if it is diverted.
    #[inline]
    pub(in crate::routing) fn divert(&mut self, sender: LinkId) -> LinkId {
        let active = self.active_sender(sender);
        if active != sender {
            self.set_envelope(active, self.envelope(sender).unwrap_or_default());
            if self.link_address(active).and_then(|id| self.addresses.get(id)).is_some_and(|to| to.can_deliver(None)) {
                self.count_redirected(self.link_address(sender));
            }
        }
        active
    }

    /// Whether an anonymous link's message needs [`Self::divert_anonymous`], which the batch path does not call.
    #[inline]
    pub(in crate::routing) fn may_divert(&self, primary: Option<AddressId>, envelope: &Envelope) -> bool {
        self.settings.rules.has_phases() && !primary.is_some_and(|id| self.has_consumer(id, envelope.path))
    }

    /// Returns the fallback address for an anonymous link's message, if `primary` cannot deliver it and that one can.
    #[inline]
    pub(in crate::routing) fn divert_anonymous(
        &mut self,
        primary: Option<AddressId>,
        to: Option<&str>,
        envelope: &Envelope,
    ) -> Option<AddressId> {
        if !self.may_divert(primary, envelope) {
            return None;
        }
        let name = name::parse(to?, &self.settings.router_id)?.with_phase(envelope.phase.unwrap_or(0));
        let fallback = self.table.find(name.with_phase(FALLBACK_PHASE)).filter(|_| self.has_fallback(name))?;
        self.prepare_hops(fallback, envelope.path);
        self.addresses.get(fallback).filter(|address| address.can_deliver(envelope.path))?;
        self.count_redirected(primary);
        Some(fallback)
    }

    fn count_redirected(&mut self, primary: Option<AddressId>) {
        self.brokers.traffic.redirected += 1;
        if let Some(address) = primary.and_then(|id| self.addresses.get_mut(id)) {
            address.broker.traffic.redirected += 1;
        }
    }
}
