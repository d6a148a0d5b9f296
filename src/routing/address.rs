//! An address: who sends to it, who consumes from it, and what waits for room.

use crate::ids::LinkId;
use crate::routing::backlog::Backlog;
use crate::routing::counters::Counters;
use crate::routing::credit::{AddressCredit, ConsumerSlot, CreditSettings, SenderSlot};
use crate::routing::delivery::List;
use crate::routing::latency::Latency;
use crate::routing::name::{Class, Name};
use crate::routing::network::{Advertised, Remote, TransitCounters};
use crate::routing::rate::Rate;
use crate::routing::settings::{AddressAttributes, Treatment};
use crate::routing::threshold::Depth;
use crate::routing::treatment::{Candidate, Candidates};
use crate::time::Time;

pub struct Address {
    pub class: Class,
    pub phase: u8,
    pub rest: Box<str>,
    pub treatment: Treatment,
    pub attributes: AddressAttributes,
    pub senders: Vec<LinkId>,
    pub consumers: Vec<LinkId>,
    pub credit: AddressCredit,
    /// The links of the credit's slots.
    sender_slots: Vec<LinkId>,
    consumer_slots: Vec<LinkId>,
    /// Deliveries that no consumer had room for, in the order of their arrival.
    pub waiting: List,
    pub backlog: Backlog,
    /// Consumers that can take a delivery now (multicast: and have one waiting).
    pub candidates: Candidates,
    /// In the router's list of addresses with work to do.
    pub has_work: bool,
    /// Consumers that want their drain answered.
    pub drains: u32,
    /// When its credit is looked at next.
    pub timer: Option<Time>,
    /// That may have to be earlier.
    pub timer_due: bool,
    /// Deliveries that are in the router: waiting and unsettled, a multicast message once a copy.
    pub depth: Depth,
    pub counters: Counters,
    pub ingress_rate: Rate,
    pub egress_rate: Rate,
    pub latency: Latency,
    pub(super) broker: super::broker::Brokered,
    pub(super) remote: Option<Box<Remote>>,
    pub(super) advertised: Advertised,
    pub(super) edge_links: Option<Box<super::network::EdgeLinks>>,
    pub(super) transit: TransitCounters,
}

/// Puts a link at a slot's place.
fn place(links: &mut Vec<LinkId>, slot: u32, link: LinkId) {
    if links.len() <= slot as usize {
        links.resize(slot as usize + 1, link);
    }
    links[slot as usize] = link;
}

impl Address {
    pub fn new(name: Name<'_>, treatment: Treatment, attributes: AddressAttributes, credit: CreditSettings) -> Address {
        Address {
            class: name.class,
            phase: name.phase,
            rest: name.rest.into(),
            treatment,
            attributes,
            senders: Vec::new(),
            consumers: Vec::new(),
            credit: AddressCredit::new(credit),
            sender_slots: Vec::new(),
            consumer_slots: Vec::new(),
            waiting: List::EMPTY,
            backlog: Backlog::default(),
            candidates: Candidates::new(treatment),
            has_work: false,
            drains: 0,
            timer: None,
            timer_due: false,
            depth: Depth::default(),
            counters: Counters::default(),
            ingress_rate: Rate::default(),
            egress_rate: Rate::default(),
            latency: Latency::default(),
            broker: Default::default(),
            remote: None,
            edge_links: None,
            advertised: Advertised::default(),
            transit: TransitCounters::default(),
        }
    }

    pub fn join_sender(&mut self, link: LinkId, capacity: u32) -> SenderSlot {
        let slot = self.credit.sender_joined(capacity);
        place(&mut self.sender_slots, slot.0, link);
        slot
    }

    pub fn join_consumer(&mut self, link: LinkId, capacity: u32) -> (ConsumerSlot, Candidate) {
        let slot = self.credit.consumer_joined(capacity);
        place(&mut self.consumer_slots, slot.0, link);
        (slot, self.candidates.join(link))
    }

    /// Adds a hop whose window counts towards the senders' credit.
    pub fn join_remote(&mut self, link: LinkId, capacity: u32) -> ConsumerSlot {
        let slot = self.credit.remote_joined(capacity);
        place(&mut self.consumer_slots, slot.0, link);
        slot
    }

    pub fn sender_link(&self, slot: SenderSlot) -> Option<LinkId> {
        self.sender_slots.get(slot.0 as usize).copied()
    }

    pub fn consumer_link(&self, slot: ConsumerSlot) -> Option<LinkId> {
        self.consumer_slots.get(slot.0 as usize).copied()
    }

    /// Whether it is to be put into the router's list of addresses with work to do: it has some, and isn't there.
    #[inline]
    pub fn gets_work(&mut self) -> bool {
        if self.has_work || self.is_at_rest() {
            return false;
        }
        self.has_work = true;
        true
    }

    /// There is nothing to do: no delivery for a consumer, no credit for a sender, no drain to answer, no time to set. A look at
    /// all that costs less than to find it out step by step.
    #[inline]
    pub fn is_at_rest(&self) -> bool {
        let waits = self.treatment == Treatment::Multicast || !self.waiting.is_empty() && !self.candidates.is_empty();
        // Anonymous senders' deliveries start no timer.
        let is_timed = (self.timer.is_some() || self.senders.is_empty()) && !self.timer_due;
        !waits && !self.has_hops() && self.drains == 0 && is_timed && self.credit.is_content()
    }

    /// Whether waiting deliveries are held back until the senders have answered a drain. They then leave together with
    /// the answer, so a message that a client sends in response to the last of them is not counted into the drain.
    #[inline]
    pub fn is_collecting(&self) -> bool {
        self.drains > 0 && self.drains as usize == self.consumers.len() && self.credit.expects_more()
    }

    pub fn name(&self) -> Name<'_> {
        Name { class: self.class, phase: self.phase, rest: &self.rest }
    }

    /// Nobody refers to it any more.
    pub fn is_unused(&self) -> bool {
        self.senders.is_empty()
            && self.consumers.is_empty()
            && self.depth.messages() == 0
            && !self.broker.is_pinned()
            && self.remote_routers().is_empty()
    }
}
