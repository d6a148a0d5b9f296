//! Sessions with room for very few unsettled deliveries.

use ringway::sim::plan::Plan;
use ringway::sim::run_plan;

#[test]
fn nothing_stalls_with_max_unsettled_from_1_to_12() {
    let first = crate::number("RINGWAY_SEED_FIRST").unwrap_or(0);
    let mut failed = 0;
    for seed in first..first + crate::number("RINGWAY_SEEDS").unwrap_or(120) {
        let mut plan = Plan::of(seed);
        plan.world.engine.unsettled_max = [1, 1, 2, 2, 3, 4, 7, 12][seed as usize % 8];
        let trace = std::env::var("RINGWAY_TRACE").ok();
        if let Err(failure) = run_plan(seed, plan, trace.is_some()) {
            println!("{failure}");
            trace.inspect(|file| std::fs::write(file, failure.log.join("\n")).expect("the trace is writable"));
            failed += 1;
        }
    }
    assert_eq!(failed, 0);
}
