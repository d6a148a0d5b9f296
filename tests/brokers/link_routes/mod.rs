//! Link routes: what passes end to end, management, networks of routers, and transactions.

mod frames;
mod networks;

use crate::harness::section;

/// Routes in both directions. `attributes` are separated by semicolons.
fn routes(attributes: &str) -> String {
    ["in", "out"].map(|direction| section("linkRoute", &format!("{attributes}; direction: {direction}"))).concat()
}

/// `RINGWAY_SEEDS` and `RINGWAY_SEED_FIRST` select other seeds.
#[cfg(feature = "sim")]
#[test]
fn simulated_links_complete_or_end_at_both_ends() {
    let number = |name, default: u64| std::env::var(name).map_or(default, |text| text.parse().unwrap());
    let first = number("RINGWAY_SEED_FIRST", 0);
    let fails = |seed: &u64| std::panic::catch_unwind(|| ringway::sim::network::run_link_routes(*seed)).is_err();
    let failed: Vec<u64> = (first..first + number("RINGWAY_SEEDS", 300)).filter(fails).take(5).collect();
    assert!(failed.is_empty(), "seeds {failed:?} failed");
}
