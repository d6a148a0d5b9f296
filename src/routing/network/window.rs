//! The window of unsettled deliveries per address and next hop.
//!
//! ```text
//! share  = Σ remote consumers' windows × local senders / all senders
//! window = max(1, share) + min(rate × minimum round trip, linkCapacity)
//! ```

use super::hops::Traffic;
use crate::ids::AddressId;
use crate::limits::CONSUMER_WINDOW_MAX;
use crate::routing::link::End;
use crate::routing::router::Router;
use crate::routing::settings::{FlowControl, Treatment};
use crate::time::Time;
use std::time::Duration;

/// The share of a Ringway router whose advertisement has not arrived yet.
const INITIAL_SHARE: u32 = 10;

/// The shortest interval over which the rate is measured.
const RATE_INTERVAL_MIN: Duration = Duration::from_millis(10);

/// Allows for batching, and for a path that became longer after it was measured.
const ROUND_TRIP_MARGIN: Duration = Duration::from_millis(10);

pub(super) struct Window {
    pub share: u32,
    /// The deliveries that are on the wire, and not at a consumer, at the current rate.
    in_flight: u32,
    round_trip_min: Option<Duration>,
    /// Bounds `round_trip_min`, which includes the consumers' queue if that was never empty.
    round_trip_max: Duration,
    /// A running round-trip measurement: its start, and the settled count that ends it.
    probe: Option<(Time, u64)>,
    /// The start of the current rate interval, and the settled count then.
    interval: (Time, u64),
    sent: u64,
}

impl Window {
    pub fn new(now: Time) -> Window {
        Window {
            share: 1,
            in_flight: 0,
            round_trip_min: None,
            round_trip_max: Duration::MAX,
            probe: None,
            interval: (now, 0),
            sent: 0,
        }
    }

    #[inline]
    pub fn size(&self) -> u32 {
        self.share + self.in_flight
    }

    /// Updates the estimate from the hop's running totals.
    #[inline]
    pub fn observe(&mut self, sent: u64, settled: u64, in_flight_max: u32, now: Time) {
        if let Some((start, _)) = self.probe.take_if(|(_, target)| settled >= *target) {
            self.round_trip_min = Some(self.round_trip_min.unwrap_or(Duration::MAX).min(now.since(start)));
        }
        let previous = std::mem::replace(&mut self.sent, sent).max(settled);
        if self.probe.is_none() && sent > previous {
            self.probe = Some((now, previous + 1));
        }
        let elapsed = now.since(self.interval.0);
        if let Some(round_trip) = self.round_trip_min.filter(|time| elapsed >= RATE_INTERVAL_MIN.max(*time)) {
            let in_flight = u128::from(settled - self.interval.1) * round_trip.min(self.round_trip_max).as_nanos()
                / elapsed.as_nanos();
            self.in_flight = in_flight.min(in_flight_max.min(CONSUMER_WINDOW_MAX).into()) as u32;
            self.interval = (now, settled);
        }
    }
}

impl Router {
    /// Returns the number of senders that other routers advertise for an address key.
    pub(in crate::routing) fn remote_senders(&self, key: &str) -> u32 {
        let routers = self.network.capacities.get(key).into_iter().flatten();
        routers.fold(0, |sum, (_, capacity)| sum.saturating_add(capacity.senders))
    }

    /// Divides the capacity of an address's consumers among the senders of all routers.
    pub(super) fn resize_windows(&mut self, id: AddressId) {
        let Some(key) = self.addresses.get(id).map(|address| address.name().key()) else { return };
        let remote_senders = u64::from(self.remote_senders(&key));
        let Some(address) = self.addresses.get_mut(id) else { return };
        let advertised = self.network.capacities.get(key.as_str());
        let senders = u64::from(address.local_senders().max(1));
        let shares = address.attributes.flow_control.unwrap_or(self.settings.flow_control) == FlowControl::Share;
        // An edge router learns its window only for an address that has attached senders.
        let shares = shares && (self.network.mode != crate::link::Mode::Edge || !address.senders.is_empty());
        let mut remote_capacity = 0;
        let slack = address.attributes.credit_slack_percent.unwrap_or(self.settings.credit_slack_percent);
        for hop in address.remote.iter_mut().flat_map(|remote| &mut remote.hops) {
            let link_capacity = hop.connection.map_or(0, |neighbor| neighbor.link_capacity);
            let (mut known, mut assumed) = (0, 0);
            let round_trips = hop.destinations.iter().filter_map(|to| self.network.routes.route(to.router)?.round_trip);
            hop.window.round_trip_max = round_trips.max().map_or(Duration::MAX, |time| 2 * time + ROUND_TRIP_MARGIN);
            for to in &hop.destinations {
                let advertises = shares && self.network.routes.route(to.router).is_some_and(|route| route.is_ringway);
                let capacity = advertised.and_then(|routers| routers.get(&to.router)).copied().unwrap_or_default();
                // Senders on the consumers' router also share the slack there.
                let percent = 100 + if capacity.senders > 0 { u64::from(slack) } else { 0 };
                match capacity.window {
                    _ if !advertises => assumed += u64::from(link_capacity),
                    0 => assumed += u64::from(INITIAL_SHARE),
                    window => known += u64::from(window.min(CONSUMER_WINDOW_MAX)) * percent / 100,
                }
            }
            if address.treatment == Treatment::Multicast {
                let routers = hop.destinations.len().max(1) as u64;
                (known, assumed) = (known / routers, assumed / routers);
            }
            if hop.traffic == Traffic::Ingress {
                remote_capacity += known + assumed;
                known = known.saturating_mul(senders).div_ceil(senders + remote_senders);
            }
            hop.window.share = (known + assumed).clamp(1, CONSUMER_WINDOW_MAX.into()) as u32;
        }
        // The hops' windows are already divided, so remote senders compete only for the local part of the capacity.
        let local_capacity = address.credit.local_out_capacity().min(u32::MAX.into());
        let competing = (remote_senders * local_capacity).checked_div(local_capacity + remote_capacity);
        address.credit.remote_in_links_changed(
            (competing.unwrap_or(remote_senders) as u32).saturating_add(address.further_edge_senders()),
        );
        self.replenish_hops(id);
        self.push_work(id);
    }

    /// Gives each hop of an address the credit that its window allows.
    pub(in crate::routing) fn replenish_hops(&mut self, id: AddressId) {
        let Some(address) = self.addresses.get_mut(id) else { return };
        let shares = address.attributes.flow_control.unwrap_or(self.settings.flow_control) == FlowControl::Share;
        let Some(mut remote) = address.remote.take() else { return };
        for hop in &mut remote.hops {
            let (Some(link), Some(neighbor)) = (self.links.get_mut(hop.link), hop.connection) else { continue };
            hop.window.observe(link.counters.deliveries, link.settled(), neighbor.link_capacity, self.now);
            let End::Consumer(consumer) = &mut link.end else { continue };
            let room = match hop.traffic {
                _ if hop.destinations.is_empty() => consumer.queue.len,
                Traffic::Ingress if shares => hop.window.size().saturating_sub(consumer.unsettled.len),
                _ => neighbor.link_capacity,
            };
            if room != consumer.room() && !consumer.parked {
                consumer.limit = consumer.assigned.wrapping_add(room);
                consumer.tell_room(&mut address.credit, self.now);
                consumer.refresh(address);
            }
        }
        address.remote = Some(remote);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grows_to_cover_the_round_trip_and_shrinks_when_idle() {
        let mut window = Window { share: 10, ..Window::new(Time::ZERO) };
        let (mut sent, mut now) = (0, Time::ZERO);
        for _ in 0..40 {
            let batch = u64::from(window.size());
            window.observe(sent + batch, sent, 250, now);
            (sent, now) = (sent + batch, now + Duration::from_millis(50));
            window.observe(sent, sent, 250, now);
        }
        assert_eq!(window.size(), 260);
        window.observe(sent, sent, 250, now + Duration::from_secs(1));
        assert_eq!(window.size(), 10);
    }
}
