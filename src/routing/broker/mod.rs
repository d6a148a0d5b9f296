//! Message routing through brokers: address phases, fallback destinations, and the counts of their traffic.
//!
//! Each phase of an address is an address of its own. A waypoint consumes from one phase and sends to the next.

mod fallback;

use crate::ids::{AddressId, LinkId};
use crate::link::Direction;
use crate::routing::attach::{is_events, make};
use crate::routing::link::Link;
use crate::routing::name::{self, Class, Name};
use crate::routing::router::Router;
use crate::routing::settings::{AddressMatch, Treatment};
use std::collections::{BTreeMap, BTreeSet};

/// What an address rule says about phases.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Phases {
    /// The phase that senders send to, 0 to 9.
    pub ingress: u8,
    /// The phase that consumers receive from, 0 to 9.
    pub egress: u8,
    /// Messages go to the fallback consumers while there are no others.
    pub has_fallback: bool,
}

/// What routing must know about a link beyond its terminus address.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Binding {
    /// Replaces the phase of the address rule.
    pub phase: Option<u8>,
    /// The link belongs to a fallback destination, so its messages never go to a fallback.
    pub is_fallback: bool,
    pub is_route_container: bool,
}

/// Deliveries from and to route containers, and to fallback destinations.
#[derive(Clone, Copy, Default)]
pub(crate) struct BrokerTraffic {
    pub ingress: u64,
    pub egress: u64,
    pub redirected: u64,
}

impl BrokerTraffic {
    fn add_link(mut self, link: &Link) -> Self {
        *(if link.sender().is_some() { &mut self.ingress } else { &mut self.egress }) += link.counters.deliveries;
        self
    }
}

/// One address's part of the state.
#[derive(Default)]
pub(super) struct Brokered {
    /// The autolinks that keep the address in existence.
    pins: u32,
    /// It has no consumer, so its senders' twins hold their credit.
    is_diverted: bool,
    /// The senders that belong to fallback destinations.
    fallback_senders: BTreeSet<LinkId>,
    /// Without the links that are still attached.
    traffic: BrokerTraffic,
}

impl Brokered {
    pub fn has_fallback_senders(&self) -> bool {
        !self.fallback_senders.is_empty()
    }

    pub fn is_pinned(&self) -> bool {
        self.pins > 0
    }
}

/// One shard's part of the state.
#[derive(Default)]
pub(super) struct Brokers {
    /// The links of route containers. Their counters are summed on demand, which keeps the message path free.
    container_links: BTreeSet<(Option<AddressId>, LinkId)>,
    /// Without the links that are still attached.
    traffic: BrokerTraffic,
    /// The twin of each sender whose address has a fallback.
    twins: BTreeMap<LinkId, LinkId>,
}

impl Brokers {
    pub fn twins_len(&self) -> usize {
        self.twins.len()
    }
}

impl Router {
    pub(crate) fn set_phases(&mut self, matches: &AddressMatch, phases: Phases) {
        self.settings.rules.set_phases(matches, phases);
    }

    /// Puts a name into the given phase, or else into the one that its rule has for this direction.
    #[inline]
    pub(super) fn phased<'a>(&self, name: Name<'a>, direction: Direction, phase: Option<u8>) -> Name<'a> {
        let rules = &self.settings.rules;
        let phase = phase.unwrap_or_else(|| match direction {
            Direction::Incoming if !rules.has_ingress_phases() => 0,
            Direction::Incoming => rules.phases(name.rest).ingress,
            Direction::Outgoing => rules.phases(name.rest).egress,
        });
        // The router's own addresses have one phase, whatever pattern matches them.
        name.with_phase(if phase > 0 && self.is_served(name) { 0 } else { phase })
    }

    /// Keeps an autolink's address in existence and available, or stops doing so. Other shards' addresses are ignored.
    pub(crate) fn pin_address(&mut self, text: &str, phase: u8, is_pinned: bool) {
        let is_ours =
            |name: &Name<'_>| name.class == Class::Mobile && !is_events(*name) && self.temporary_names.owns(name.rest);
        let Some(name) = name::parse(text, &self.settings.router_id).filter(is_ours) else { return };
        let id = self.find_or_make_available(self.phased(name, Direction::Incoming, Some(phase)));
        let Some(address) = self.addresses.get_mut(id) else { return };
        address.broker.pins = address.broker.pins.saturating_add_signed(if is_pinned { 1 } else { -1 });
        if address.is_unused() {
            self.remove_address(id);
        }
    }

    fn find_or_make_available(&mut self, name: Name<'_>) -> AddressId {
        self.table.find(name).unwrap_or_else(|| {
            let attributes = self.settings.rules.find(name.rest).cloned().unwrap_or_default();
            let treatment =
                attributes.treatment.filter(|treatment| *treatment != Treatment::Unavailable).unwrap_or_default();
            make(&mut self.addresses, &mut self.table, &self.settings, &mut self.edges, name, treatment, attributes)
        })
    }

    /// Call when a peer's link has attached.
    pub(super) fn bind(&mut self, id: LinkId, attach: &crate::routing::Attach<'_>, binding: Binding) {
        if binding.is_route_container {
            self.brokers.container_links.insert((self.link_address(id), id));
        }
        let Some(address) = self.link_address(id).filter(|_| attach.direction == Direction::Incoming) else { return };
        if !binding.is_fallback {
            self.attach_twin(id, attach);
        } else if let Some(state) = self.addresses.get_mut(address) {
            state.broker.fallback_senders.insert(id);
            self.links_changed(address);
        }
    }

    /// Call before a link ends.
    pub(super) fn unbind(&mut self, id: LinkId) {
        let Some(link) = self.links.get(id) else { return };
        if self.brokers.container_links.remove(&(link.address, id)) {
            self.brokers.traffic = self.brokers.traffic.add_link(link);
            if let Some(address) = link.address.and_then(|id| self.addresses.get_mut(id)) {
                address.broker.traffic = address.broker.traffic.add_link(link);
            }
        }
        if let Some(address) = link.address.and_then(|id| self.addresses.get_mut(id)) {
            address.broker.fallback_senders.remove(&id);
        }
        if let Some(twin) = self.brokers.twins.remove(&id) {
            self.end_link(twin);
        }
    }

    /// Returns the counts of one address, or of the whole shard.
    pub(crate) fn broker_traffic(&self, address: Option<AddressId>) -> BrokerTraffic {
        let ended = address
            .and_then(|id| self.addresses.get(id))
            .map_or(self.brokers.traffic, |address| address.broker.traffic);
        let links = self.brokers.container_links.range((address, LinkId { index: 0, generation: 0 })..);
        let links = links.take_while(|(of, _)| address.is_none() || *of == address);
        links.filter_map(|(_, id)| self.links.get(*id)).fold(ended, BrokerTraffic::add_link)
    }
}
