//! Derives the route table and the broadcast trees from the link-state database.

use super::neighbors::Adjacency;
use super::nodes::Nodes;
use super::paths::shortest_path_tree;
use crate::network::{Route, RouteTable, RouterIndex, RouterSet};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Computes the routes of the router `local_id`, and sets every node's `path` and `children`.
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
