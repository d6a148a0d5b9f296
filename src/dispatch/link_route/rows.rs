//! What management shows of link routes and routed links.

use super::{half_of, Half, Side};
use crate::dispatch::details::{AddressDetails, RouterDetails};
use crate::dispatch::Dispatch;
use crate::engine::Engine;
use crate::ids::{AddressId, Port, ShardId};
use crate::routing::{AddressRow, Counters, LinkRow, Treatment};

/// Marks a position in the address table as one among the link routes, which follow the other addresses.
const ROUTE_PAGES: u32 = 1 << 31;
const PAGE_ROWS: usize = 512;

impl Dispatch {
    fn half_at(&self, port: Port) -> Option<(&Half, &Engine)> {
        let peer =
            self.peers.get(port.connection.index as usize)?.as_ref().filter(|peer| peer.id == port.connection)?;
        Some((self.link_routes.halves.get(half_of(peer.engine.link_token(port.link)?)?)?, &peer.engine))
    }

    /// Fills in the row of a routed link.
    pub(in crate::dispatch) fn describe_routed_link(&self, row: &mut LinkRow) {
        let Some((half, engine)) = self.half_at(row.port) else { return };
        (row.direction, row.counters, row.unsettled) =
            (half.link.direction, half.counters, engine.link_unsettled(row.port.link));
        (row.credit_available, row.undelivered) = match &half.side {
            Side::Inbound(_) => (engine.link_credit(row.port.link), 0),
            Side::Outbound(outbound) => (engine.send_credit(row.port.link), outbound.queued()),
        };
        row.address = half.address.as_ref().map(|address| format!("M0{address}"));
        (row.credit_window, row.zero_credit_seconds) = (None, 0);
    }

    /// The number of a routed link's other half.
    pub(in crate::dispatch) fn routed_peer(&self, port: Port) -> Option<u64> {
        Some(self.half_at(port)?.0.other?.number)
    }

    pub(in crate::dispatch) fn routed_totals(&self) -> &Counters {
        &self.link_routes.totals
    }

    pub(in crate::dispatch) fn add_link_route_details(&self, details: &mut RouterDetails) {
        details.link_routes = self.link_routes.route_count;
        details.traffic.add(&self.link_routes.traffic);
    }

    /// A page of the address table. Shard 0 lists the link routes' keys after its addresses.
    pub(in crate::dispatch) fn address_page(
        &mut self,
        from: u32,
        slots: u32,
        now: crate::time::Time,
    ) -> (Vec<AddressRow>, Option<u32>) {
        let keys = self.link_routes.table.keys();
        let Some(skipped) = from.checked_sub(ROUTE_PAGES) else {
            let (rows, next) = self.router.address_rows(from, slots, now);
            return (rows, next.or((self.shard == ShardId(0) && !keys.is_empty()).then_some(ROUTE_PAGES)));
        };
        let rows: Vec<_> = keys.keys().skip(skipped as usize).take(PAGE_ROWS).map(|key| route_row(key)).collect();
        let next = (rows.len() == PAGE_ROWS).then_some(from + PAGE_ROWS as u32);
        (rows, next)
    }

    pub(in crate::dispatch) fn link_route_details(&self, key: &str) -> Option<AddressDetails> {
        let table = &self.link_routes.table;
        let destinations = table.keys().get(key)?;
        let routes = destinations.routers.iter().filter_map(|router| table.routes().route(router));
        Some(AddressDetails {
            remote_routers: routes.map(|route| route.id.to_string()).collect(),
            containers: destinations.outlets().len() as u32,
            distribution: Some("linkBalanced"),
            ..AddressDetails::default()
        })
    }
}

fn route_row(key: &str) -> AddressRow {
    AddressRow {
        id: AddressId { index: u32::MAX, generation: u32::MAX },
        key: key.to_owned(),
        is_local: false,
        treatment: Treatment::Balanced,
        attributes: Default::default(),
        senders: 0,
        consumers: 0,
        in_process: 0,
        counters: Counters::default(),
        ingress_rate: 0,
        egress_rate: 0,
        latency: Default::default(),
        depth_messages: 0,
        depth_bytes: 0,
        waiting: 0,
        count_alert: Default::default(),
        size_alert: Default::default(),
        credit: Default::default(),
    }
}
