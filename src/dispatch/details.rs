//! Management figures that the public row types have no field for.
//!
//! Each page of rows comes with its details. Only rows whose details differ from the default have an entry.

use super::{Dispatch, LinkRow, Page, Rows, Table};
use crate::routing::AddressRow;
use crate::time::Time;
use std::collections::BTreeMap;

/// Delivery counts that both the router and each address keep.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Traffic {
    pub transit: u64,
    pub ingress_route_container: u64,
    pub egress_route_container: u64,
    pub redirected_to_fallback: u64,
}

impl Traffic {
    pub(super) fn add(&mut self, other: &Traffic) {
        self.transit += other.transit;
        self.ingress_route_container += other.ingress_route_container;
        self.egress_route_container += other.egress_route_container;
        self.redirected_to_fallback += other.redirected_to_fallback;
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct RouterDetails {
    pub traffic: Traffic,
    pub deliveries_stuck: u64,
    /// Other routers in the network. Like the next two, it is the maximum over the shards and not their sum.
    pub nodes: u64,
    pub link_routes: u64,
    pub auto_links: u64,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct AddressDetails {
    pub traffic: Traffic,
    /// The ids of the other routers that have consumers.
    pub remote_routers: Vec<String>,
    /// Unsettled deliveries, by the index of the neighbor that they went to.
    pub outstanding: Vec<u32>,
    pub containers: u32,
    /// A distribution that [`crate::routing::Treatment`] cannot express.
    pub distribution: Option<&'static str>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct LinkDetails {
    /// `None` for an endpoint link.
    pub link_type: Option<&'static str>,
    pub priority: Option<u8>,
    /// The number of a routed link's other half.
    pub peer: Option<u64>,
}

/// The details of a page or of a whole table.
#[derive(Debug, Default)]
pub(crate) struct Details {
    pub router: RouterDetails,
    /// By address key.
    pub addresses: BTreeMap<String, AddressDetails>,
    /// By link number.
    pub links: BTreeMap<u64, LinkDetails>,
    /// The parts of anonymous senders on the shards that own their destinations.
    relays: Vec<LinkRow>,
}

impl Details {
    /// Adds another page, of the same or another shard.
    pub(crate) fn merge(&mut self, other: Details) {
        let router = &mut self.router;
        router.traffic.add(&other.router.traffic);
        router.deliveries_stuck += other.router.deliveries_stuck;
        router.nodes = router.nodes.max(other.router.nodes);
        router.link_routes = router.link_routes.max(other.router.link_routes);
        router.auto_links = router.auto_links.max(other.router.auto_links);
        self.links.extend(other.links);
        self.relays.extend(other.relays);
        for (key, address) in other.addresses {
            self.addresses.entry(key).and_modify(|known| known.traffic.add(&address.traffic)).or_insert(address);
        }
    }

    /// Adds to each anonymous sender's row what only other shards know. Call it once all pages are merged.
    pub(crate) fn complete_links(&mut self, rows: &mut [LinkRow]) {
        let key = |row: &LinkRow| (row.connection, row.routing.port.link);
        let mut relays = std::mem::take(&mut self.relays);
        relays.sort_unstable_by_key(key);
        for row in rows {
            let (link, total) = (key(row), &mut row.routing);
            let first = relays.partition_point(|relay| key(relay) < link);
            for LinkRow { routing: part, .. } in relays[first..].iter().take_while(|relay| key(relay) == link) {
                total.undelivered += part.undelivered;
                total.unsettled += part.unsettled;
                total.counters.dropped_presettled += part.counters.dropped_presettled;
                total.counters.delayed_1s += part.counters.delayed_1s;
                total.counters.delayed_10s += part.counters.delayed_10s;
                total.counters.stuck += part.counters.stuck;
            }
        }
    }

    /// Estimates the heap memory in use, in bytes.
    pub(crate) fn heap_bytes(&self) -> usize {
        let address = |(key, details): (&String, &AddressDetails)| {
            let routers: usize = details.remote_routers.iter().map(|id| size_of::<String>() + id.len()).sum();
            size_of::<(String, AddressDetails)>() + key.len() + routers
        };
        self.addresses.iter().map(address).sum::<usize>() + self.links.len() * size_of::<(u64, LinkDetails)>()
    }
}

impl Dispatch {
    /// As [`Dispatch::page`], with the details of the rows.
    pub(crate) fn detailed_page(&mut self, table: Table, from: u32, now: Time) -> (Page, Details) {
        let mut details = Details::default();
        let page = self.page_and_relays(table, from, now, &mut details.relays);
        match &page.rows {
            Rows::Router(_) => {
                details.router = self.router_details();
                self.add_link_route_details(&mut details.router);
            }
            Rows::Addresses(rows) => {
                let all = rows
                    .iter()
                    .map(|row| (row, self.link_route_details(&row.key).unwrap_or_else(|| self.address_details(row))));
                let set = all.filter(|(_, details)| *details != AddressDetails::default());
                details.addresses = set.map(|(row, details)| (row.key.clone(), details)).collect();
            }
            Rows::Links(rows) => {
                let all = rows.iter().map(|row| {
                    (row.number, LinkDetails { peer: self.routed_peer(row.routing.port), ..self.link_details(row) })
                });
                details.links = all.filter(|(_, details)| *details != LinkDetails::default()).collect();
            }
            Rows::Connections(_) => {}
        }
        (page, details)
    }

    fn broker_traffic(&self, address: Option<crate::ids::AddressId>) -> Traffic {
        let traffic = self.router.broker_traffic(address);
        Traffic {
            ingress_route_container: traffic.ingress,
            egress_route_container: traffic.egress,
            redirected_to_fallback: traffic.redirected,
            ..Traffic::default()
        }
    }

    fn router_details(&self) -> RouterDetails {
        let traffic = Traffic { transit: self.router.transit().sent, ..self.broker_traffic(None) };
        RouterDetails {
            traffic,
            deliveries_stuck: self.router.deliveries_stuck(),
            auto_links: self.autolinks.len() as u64,
            nodes: if self.router.uplink().is_some() { 0 } else { self.router.routes().iter().count() as u64 },
            ..RouterDetails::default()
        }
    }

    fn address_details(&self, row: &AddressRow) -> AddressDetails {
        AddressDetails {
            traffic: Traffic { transit: self.router.address_transit(row.id), ..self.broker_traffic(Some(row.id)) },
            remote_routers: self.router.remote_router_ids(row.id),
            outstanding: self.router.outstanding_by_neighbor(row.id),
            ..AddressDetails::default()
        }
    }

    fn link_details(&self, row: &LinkRow) -> LinkDetails {
        let (link_type, priority) = self.describe_router_link(&row.routing).unzip();
        LinkDetails { link_type, priority, ..LinkDetails::default() }
    }
}
