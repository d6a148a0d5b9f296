//! Derives the route table and the broadcast trees from the link-state database.

use super::neighbors::Adjacency;
use super::nodes::Nodes;
use super::paths::{first_hops, shortest_path_tree};
use crate::network::{Route, RouteTable, RouterIndex, RouterSet};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Computes the routes of the router `local_id`, and sets every node's `path`, `children` and `address_children`.
///
/// A router enters the table only once its link state is known, which proves that messages get there and back.
pub(super) fn compute(
    local_id: &Arc<str>,
    adjacencies: &BTreeMap<Arc<str>, Adjacency>,
    nodes: &mut Nodes,
) -> RouteTable {
    let mut indexes: BTreeMap<_, _> = nodes.iter().map(|node| (node.id.clone(), node.index)).collect();
    indexes.insert(local_id.clone(), RouterIndex::LOCAL);
    let vertices: Vec<(Arc<str>, RouterIndex)> = indexes.clone().into_iter().collect();
    let vertex_of = |id: &Arc<str>| vertices.binary_search_by(|(other, _)| other.cmp(id)).ok();
    let local = vertex_of(local_id).unwrap_or_default();
    let links_of = |id| {
        let peers = nodes.get(id).and_then(|node| node.link_state.as_ref()).into_iter().flat_map(|state| &state.peers);
        peers.filter_map(|(peer, cost)| Some((vertex_of(peer)?, *cost))).collect()
    };
    let mut graph: Vec<Vec<(usize, u32)>> = vertices.iter().map(|(id, _)| links_of(id)).collect();
    graph[local] = adjacencies.iter().filter_map(|(id, adjacency)| Some((vertex_of(id)?, adjacency.cost))).collect();

    for node in nodes.iter_mut() {
        node.path = None;
        node.children.clear();
        node.address_children.clear();
    }
    let slot = |vertex: usize| usize::from(vertices[vertex].1 .0);
    let mut routes: Vec<Option<Route>> = vec![None; (0..vertices.len()).map(slot).max().unwrap_or(0) + 1];
    let mut hops = vec![0; vertices.len()];
    for step in shortest_path_tree(&graph, local) {
        let Some(node) = nodes.get_mut(&vertices[step.vertex].0) else { continue };
        let inherited = routes[slot(step.parent)].as_ref().map(|route| (route.next_hop, route.connection));
        let direct = || Some((node.index, adjacencies.get(&node.id)?.connection));
        let Some((next_hop, connection)) = inherited.or_else(direct) else { continue };
        hops[step.vertex] = hops[step.parent] + 1;
        node.path = Some(connection);
        routes[slot(step.vertex)] = node.link_state.as_ref().map(|_| Route {
            id: node.id.clone(),
            next_hop,
            connection,
            cost: step.cost.try_into().unwrap_or(u32::MAX),
            valid_origins: RouterSet(1 << RouterIndex::LOCAL.0),
            is_ringway: node.is_ringway,
            round_trip: node.round_trip,
        });
    }

    for (root, (id, _)) in vertices.iter().enumerate() {
        let Some(origin) = nodes.get_mut(id).filter(|node| node.path.is_some()) else { continue };
        let mut is_downstream = vec![false; vertices.len()];
        is_downstream[local] = true;
        for step in shortest_path_tree(&graph, root) {
            is_downstream[step.vertex] |= is_downstream[step.parent];
            let Some(route) = routes[slot(step.vertex)].as_mut().filter(|_| is_downstream[step.vertex]) else {
                continue;
            };
            route.valid_origins.insert(origin.index);
            if step.parent == local {
                origin.children.push((route.id.clone(), route.connection));
            }
        }
    }

    // A neighbor gets a router's address updates from its next hop to that router, which must know the addresses first.
    // A qdrouterd next hop need not send them, so then the neighbor's parent in the broadcast tree does.
    for (id, adjacency) in adjacencies {
        let Some(neighbor) = vertex_of(id) else { continue };
        for ((owner, _), next_hop) in vertices.iter().zip(first_hops(&graph, neighbor)) {
            let is_via_ringway = next_hop.and_then(|hop| nodes.get(&vertices[hop].0)).is_some_and(|hop| hop.is_ringway);
            let Some(owner) = nodes.get_mut(owner) else { continue };
            if next_hop == Some(local) || !is_via_ringway && owner.children.iter().any(|(child, _)| child == id) {
                owner.address_children.push((id.clone(), adjacency.connection));
            }
        }
    }
    RouteTable { version: 0, radius: hops.into_iter().max().unwrap_or(0), routes, indexes }
}

/// Returns the log line for a new table.
pub(super) fn describe(table: &RouteTable) -> String {
    let entry = |(_, route): (_, &Route)| {
        let next_hop = table.route(route.next_hop).map_or("?", |hop| &hop.id);
        format!("{} via {next_hop} cost {}", route.id, route.cost)
    };
    format!("Computed next hops: [{}] radius={}", table.iter().map(entry).collect::<Vec<_>>().join(", "), table.radius)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{ConnectionId, ShardId};
    use crate::network::NeighborConnection;
    use crate::time::Time;
    use crate::topology::nodes::LinkState;

    /// S reaches A through X, and A reaches S through N.
    const DIAMOND: [(&str, &str, u32); 4] = [("S", "X", 1), ("X", "A", 2), ("S", "N", 2), ("N", "A", 1)];

    /// Returns the neighbors to which `local` relays the address updates of S.
    fn relays(local: &str, qdrouterd: Option<&str>) -> String {
        let peers = |id: &str| -> Vec<(Arc<str>, u32)> {
            let links = DIAMOND.into_iter().flat_map(|(a, b, cost)| [(a, b, cost), (b, a, cost)]);
            links.filter(|link| link.0 == id).map(|(_, peer, cost)| (peer.into(), cost)).collect()
        };
        let mut nodes = Nodes::default();
        for id in ["S", "X", "N", "A"].into_iter().filter(|id| *id != local) {
            let node = nodes.learn(id, Time::ZERO).unwrap();
            node.link_state = Some(LinkState { seq: 1, peers: peers(id) });
            node.is_ringway = qdrouterd != Some(id);
        }
        let connection = NeighborConnection { shard: ShardId(0), id: ConnectionId { index: 0, generation: 0 } };
        let adjacencies = peers(local).into_iter().map(|(id, cost)| (id, Adjacency { cost, number: 0, connection }));
        compute(&local.into(), &adjacencies.collect(), &mut nodes);
        nodes.get("S").unwrap().address_children.iter().map(|(id, _)| &**id).collect()
    }

    #[test]
    fn address_updates_come_from_the_next_hop_unless_it_is_qdrouterd() {
        for qdrouterd in [None, Some("S"), Some("A")] {
            assert_eq!([relays("X", qdrouterd), relays("N", qdrouterd)], ["", "A"]);
        }
        assert_eq!(relays("N", Some("X")), "A");
        assert_eq!(relays("X", Some("N")), "A");
        assert_eq!(relays("A", None), "");
    }
}
