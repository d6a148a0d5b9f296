//! The routing protocol under simulated faults.

use ringway::sim::routing_protocol::run;

fn run_small_networks(seeds: u64) {
    (0..seeds).for_each(|seed| run(seed, 2 + seed as usize % 7, 20));
}

#[test]
fn small_networks_converge_after_faults() {
    run_small_networks(200);
}

#[test]
#[ignore = "long"]
fn small_networks_converge_with_many_seeds() {
    run_small_networks(20_000);
}

#[test]
fn capacities_lost_to_a_stale_route_arrive_with_the_next_refresh() {
    [1889, 4927].into_iter().for_each(|seed| run(seed, 2 + seed as usize % 7, 20));
}

#[test]
fn a_network_of_128_routers_converges() {
    run(1, 128, 6);
}
