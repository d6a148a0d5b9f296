//! Reports local consumers, senders and capacity to the routing protocol, coalesced per address.

use crate::ids::AddressId;
use crate::link::Mode;
use crate::network::{AddressChange, AddressDelta, Capacity, DistributionHint};
use crate::routing::address::Address;
use crate::routing::connection::push_swept;
use crate::routing::name::Class;
use crate::routing::router::Router;
use crate::routing::settings::Treatment;
use crate::time::{earliest, Time};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

/// The shortest interval between two reports of a shard.
const REPORT_INTERVAL: Duration = Duration::from_millis(5);

/// Anonymous senders count as one sender of an address for at least this long after their last message to it.
const ANONYMOUS_LINGER: Duration = Duration::from_secs(10);

/// What the routing protocol was last told about an address.
#[derive(Clone, Copy, Default)]
pub(in crate::routing) struct Advertised {
    is_due: bool,
    has_destination: bool,
    capacity: Capacity,
}

#[derive(Default)]
pub(super) struct Advertiser {
    due: Vec<AddressId>,
    deltas: Vec<AddressDelta>,
    next_report: Time,
    /// When to check whether anonymous senders still use an address, earliest first.
    anonymous: VecDeque<(Time, AddressId)>,
}

impl Advertiser {
    pub fn anonymous_len(&self) -> usize {
        self.anonymous.len()
    }

    fn report(&mut self, address: &mut Address, current: Advertised) {
        let previous = std::mem::replace(&mut address.advertised, current);
        let hint = match address.treatment {
            Treatment::Closest => DistributionHint::Closest,
            Treatment::Balanced => DistributionHint::Balanced,
            Treatment::Multicast => DistributionHint::Multicast,
            Treatment::Unavailable => DistributionHint::Unavailable,
        };
        let mut push = |change| self.deltas.push(AddressDelta { key: Arc::from(address.name().key()), change });
        if current.has_destination != previous.has_destination {
            push(if current.has_destination { AddressChange::Added(Some(hint)) } else { AddressChange::Removed });
        }
        if current.capacity != previous.capacity {
            push(AddressChange::Capacity(current.capacity));
        }
    }
}

impl Address {
    pub(super) fn local_senders(&self) -> u32 {
        self.senders.len() as u32
            + self.further_edge_senders()
            + u32::from(self.remote.as_ref().is_some_and(|remote| remote.anonymous_at.is_some()))
    }

    /// At least 1 with a consumer, because 0 would withdraw the advertisement.
    #[inline]
    fn local_window(&self) -> u32 {
        let (capacity, consumers) = (self.credit.local_out_capacity(), self.local_consumers() as u64);
        // Every subscriber takes every message, so their windows do not add up.
        let capacity = if self.treatment == Treatment::Multicast { capacity / consumers.max(1) } else { capacity };
        capacity.clamp(consumers.min(1), u32::MAX.into()) as u32
    }

    /// Whether the consumers' windows differ from the advertised figure by more than a quarter.
    #[inline]
    pub fn is_advertisement_stale(&self) -> bool {
        let window = self.advertised.capacity.window;
        window > 0 && self.local_window().abs_diff(window) > window / 4
    }
}

impl Router {
    /// Includes an address in the next report.
    pub(in crate::routing) fn advertise(&mut self, id: AddressId) {
        let Some(address) = self.addresses.get_mut(id) else { return };
        let is_shared =
            self.network.mode != Mode::Standalone && matches!(address.class, Class::Mobile | Class::EdgeRouter);
        if is_shared && !std::mem::replace(&mut address.advertised.is_due, true) {
            push_swept(&mut self.network.advertiser.due, id, |id| self.addresses.contains(*id));
        }
    }

    /// Withdraws an address that was removed.
    pub(in crate::routing) fn withdraw(&mut self, id: AddressId, address: &mut Address) {
        self.network.active.remove(&id);
        if super::is_subscriber_address(address.name()) {
            self.network.subscriptions.addresses.remove(&address.rest);
        }
        self.network.hops -= address.hops().len();
        self.network.advertiser.report(address, Advertised::default());
    }

    pub(super) fn anonymous_sender_appeared(&mut self, id: AddressId) {
        self.network.advertiser.anonymous.push_back((self.now + ANONYMOUS_LINGER, id));
        self.advertise(id);
    }

    /// When to call [`Router::take_address_deltas`].
    #[inline]
    pub(crate) fn next_address_report(&self) -> Option<Time> {
        let Advertiser { due, deltas, next_report, anonymous } = &self.network.advertiser;
        earliest([(due.len() + deltas.len() > 0).then_some(*next_report), anonymous.front().map(|(at, _)| *at)])
    }

    /// Returns the changes to local addresses since the last call.
    pub(crate) fn take_address_deltas(&mut self, now: Time) -> Vec<AddressDelta> {
        self.begin(now);
        self.expire_anonymous_senders(now);
        for id in std::mem::take(&mut self.network.advertiser.due) {
            self.review_subscription(id);
            let is_served = self.own_consumers(id) > 0;
            let Some(address) = self.addresses.get_mut(id) else { continue };
            let mut current =
                Advertised { has_destination: !is_served && address.local_consumers() > 0, ..Advertised::default() };
            if !is_served && address.class == Class::Mobile {
                // An edge attaches no link for anonymous senders: the interior might route that link to a broker.
                let senders = if self.network.mode == Mode::Edge {
                    address.senders.len() as u32
                } else {
                    address.local_senders()
                };
                current.capacity = Capacity { window: address.local_window(), senders };
            }
            self.network.advertiser.report(address, current);
            if self.network.mode == Mode::Edge {
                self.review_uplink(id);
            } else {
                self.resize_windows(id);
                self.update_tracking(id);
            }
        }
        self.network.advertiser.next_report = now + REPORT_INTERVAL;
        std::mem::take(&mut self.network.advertiser.deltas)
    }

    fn expire_anonymous_senders(&mut self, now: Time) {
        while let Some(&(_, id)) = self.network.advertiser.anonymous.front().filter(|(at, _)| *at <= now) {
            self.network.advertiser.anonymous.pop_front();
            let Some(remote) = self.remote_mut(id) else { continue };
            match remote.anonymous_at.take_if(|at| now.since(*at) >= ANONYMOUS_LINGER) {
                Some(_) => self.advertise(id),
                None => self.network.advertiser.anonymous.push_back((now + ANONYMOUS_LINGER, id)),
            }
        }
    }
}
