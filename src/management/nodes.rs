//! The `router.node` entities: one for each reachable interior router, this one included.

use super::agent::Agent;
use super::datum::Datum;
use crate::network::{RouteTable, RouterIndex};
use crate::topology::{NodeInfo, Topology};
use serde_json::json;
use std::collections::BTreeMap;

const NODE: &str = "router.node";
/// The `nextHop` of this router's own entity.
const SELF: &str = "(self)";

impl Agent {
    /// Replaces the entities. `changed_at` is the time of the latest topology change, in seconds since 1970.
    pub(crate) fn set_nodes(&mut self, topology: &Topology, changed_at: u64) {
        let Some(kind) = self.schema().find(NODE) else { return };
        let old: Vec<u64> = self.entities_of(kind).map(|entity| entity.number).collect();
        for number in old {
            self.store.remove(number);
        }
        for node in topology.nodes() {
            self.add(NODE, None, attributes(&node, topology.routes(), changed_at));
        }
    }

    /// Returns the management addresses of all interior routers, this one first.
    pub(super) fn management_nodes(&self) -> impl Iterator<Item = String> + '_ {
        let nodes = self.schema().find(NODE).into_iter().flat_map(|kind| self.entities_of(kind));
        nodes.filter_map(|node| node.text("address")).map(|address| format!("{address}/$management"))
    }
}

fn attributes(node: &NodeInfo<'_>, table: &RouteTable, changed_at: u64) -> BTreeMap<String, Datum> {
    let id_of = |index| table.route(index).map(|route| &*route.id);
    let route = table.route(node.index);
    let next_hop = route.map_or(Some(SELF), |route| id_of(route.next_hop).filter(|id| *id != node.id));
    let origins: Vec<_> = route.iter().flat_map(|route| route.valid_origins.iter()).filter_map(id_of).collect();
    [
        ("id", json!(node.id)),
        ("index", json!(node.index.0)),
        ("protocolVersion", json!(node.protocol_version)),
        ("instance", json!(node.instance)),
        ("linkState", json!(node.neighbors)),
        ("nextHop", json!(next_hop)),
        ("validOrigins", json!(origins)),
        ("address", json!(format!("amqp:/_topo/0/{}", node.id))),
        ("routerLink", json!(node.connection)),
        ("cost", json!(route.map(|route| route.cost))),
        ("lastTopoChange", json!((node.index == RouterIndex::LOCAL).then_some(changed_at))),
    ]
    .into_iter()
    .map(|(name, value)| (name.to_owned(), Datum::json(&value)))
    .collect()
}
