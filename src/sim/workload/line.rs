//! Interior routers in a line, with fixed routes in place of the routing protocol.

use super::client::WINDOW;
use super::Bench;
use crate::dispatch::Profile;
use crate::engine::Settings;
use crate::ids::ShardId;
use crate::limits::LINK_CAPACITY_DEFAULT;
use crate::link::{Mode, Role};
use crate::network::{
    AddressChange, AddressDelta, Capacity, NeighborConnection, NetworkUpdate, Route, RouteTable, RouterIndex, RouterSet,
};
use crate::routing::RouterSettings;
use crate::time::Time;
use std::sync::Arc;

fn name(router: usize) -> String {
    format!("R{router}")
}

/// The index by which the others know a router.
fn index(router: usize) -> RouterIndex {
    RouterIndex(router as u8 + 1)
}

impl Bench {
    /// Builds a line that routes `address` to its last router, and returns that router.
    pub(super) fn add_line(&mut self, routers: usize, address: &str) -> usize {
        for router in 0..routers {
            self.add_router(RouterSettings { router_id: name(router), ..Default::default() }, 1);
            self.shards[router].set_mode(Mode::Interior);
        }
        (1..routers).for_each(|router| self.connect(router - 1, router));
        while self.step() {}
        let last = routers - 1;
        let changes = [AddressChange::Added(None), AddressChange::Capacity(Capacity { window: WINDOW, senders: 0 })];
        let deltas: Arc<[_]> = changes.map(|change| AddressDelta { key: format!("M0{address}").into(), change }).into();
        for router in 0..routers {
            let routes = NetworkUpdate::Routes(Arc::new(self.routes(router)));
            self.shards[router].apply_network_update(routes, Time::ZERO);
        }
        for dispatch in &mut self.shards[..last] {
            dispatch.apply_network_update(
                NetworkUpdate::RemoteAddresses { router: index(last), deltas: deltas.clone() },
                Time::ZERO,
            );
        }
        last
    }

    fn connect(&mut self, from: usize, to: usize) {
        let id = self.new_connection();
        let listener = Arc::new(Profile { role: Role::InterRouter, cost: 1, ..Profile::default() });
        let connector = Arc::new(Profile { is_connector: true, ..Profile::clone(&listener) });
        let settings =
            |router| Arc::new(listener.engine_settings(Settings { container_id: name(router), ..Settings::default() }));
        self.shards[from].dialed(id, &settings(from), LINK_CAPACITY_DEFAULT, connector, Time::ZERO);
        self.shards[to].accepted(id, &settings(to), LINK_CAPACITY_DEFAULT, Time::ZERO);
        self.shards[to].set_profile(id, listener);
        self.trunks.extend([((from, id), (to, id)), ((to, id), (from, id))]);
    }

    fn routes(&self, router: usize) -> RouteTable {
        let routers = self.shards.len();
        let mut table =
            RouteTable { version: 1, radius: routers as u32, routes: vec![None; routers + 1], ..RouteTable::default() };
        table.indexes.insert(name(router).into(), RouterIndex::LOCAL);
        for &((_, id), (neighbor, _)) in self.trunks.iter().filter(|(from, _)| from.0 == router) {
            for other in if neighbor < router { 0..router } else { neighbor..routers } {
                table.indexes.insert(name(other).into(), index(other));
                table.routes[usize::from(index(other).0)] = Some(Route {
                    id: name(other).into(),
                    next_hop: index(neighbor),
                    connection: NeighborConnection { shard: ShardId(0), id },
                    cost: router.abs_diff(other) as u32,
                    valid_origins: RouterSet(u128::MAX),
                    is_ringway: true,
                    round_trip: None,
                });
            }
        }
        table
    }
}
