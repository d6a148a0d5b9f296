//! Shortest paths.
//!
//! Every router must choose the same path among equal-cost ones, or valid origins reject legitimate messages. The rule
//! is qdrouterd's: routers are visited in order of (cost, id), and the first predecessor that reaches a router stays.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// For each vertex, its neighbors and the cost of the link to each. Vertices are numbered in order of router id.
pub(super) type Graph = [Vec<(usize, u32)>];

/// The last link on the shortest path from the root to a vertex.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Step {
    pub vertex: usize,
    pub parent: usize,
    /// The cost of the whole path.
    pub cost: u64,
}

/// Returns a step for every vertex that `root` reaches. A parent comes before its children.
pub(super) fn shortest_path_tree(graph: &Graph, root: usize) -> Vec<Step> {
    let mut best = vec![(u64::MAX, root); graph.len()];
    let mut steps = Vec::with_capacity(graph.len());
    let mut frontier = BinaryHeap::from([Reverse((0, root))]);
    best[root].0 = 0;
    while let Some(Reverse((cost, vertex))) = frontier.pop() {
        if cost > best[vertex].0 {
            continue;
        }
        if vertex != root {
            steps.push(Step { vertex, parent: best[vertex].1, cost });
        }
        for &(neighbor, link_cost) in &graph[vertex] {
            let cost = cost + u64::from(link_cost);
            if cost < best[neighbor].0 {
                best[neighbor] = (cost, vertex);
                frontier.push(Reverse((cost, neighbor)));
            }
        }
    }
    steps
}

/// Returns, for every vertex that `root` reaches, the neighbor of `root` on the shortest path there.
pub(super) fn first_hops(graph: &Graph, root: usize) -> Vec<Option<usize>> {
    let mut hops = vec![None; graph.len()];
    for step in shortest_path_tree(graph, root) {
        hops[step.vertex] = hops[step.parent].or(Some(step.vertex));
    }
    hops
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parent_of_last(links: &[(usize, usize, u32)]) -> usize {
        let mut graph = vec![Vec::new(); 4];
        for &(a, b, cost) in links {
            graph[a].push((b, cost));
            graph[b].push((a, cost));
        }
        shortest_path_tree(&graph, 0).iter().find(|step| step.vertex == 3).unwrap().parent
    }

    #[test]
    fn ties_go_to_the_nearer_predecessor_then_to_the_lower_id() {
        assert_eq!(parent_of_last(&[(0, 1, 2), (1, 3, 1), (0, 2, 1), (2, 3, 2)]), 2);
        assert_eq!(parent_of_last(&[(0, 2, 1), (2, 3, 1), (0, 1, 1), (1, 3, 1)]), 1);
    }
}
