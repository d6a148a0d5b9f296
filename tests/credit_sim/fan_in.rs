//! Many equally busy senders on one address.

use crate::model::{Habit, Sim, Work, MICROSECOND, MILLISECOND, SECOND};
use crate::{jain, settings};

/// Returns the messages per second of each busy sender. They attach at different times, after the idle ones.
fn rates(busy: usize, idle: usize, consumers: &[Habit]) -> Vec<u64> {
    let mut sim = Sim::new(settings(100), 5 * MILLISECOND);
    for _ in 0..idle {
        sim.sender(Work::Some(0), 250);
    }
    for habit in consumers {
        sim.consumer(*habit, 250);
    }
    for _ in 0..busy {
        sim.run_for(1300 * MICROSECOND);
        sim.sender(Work::Eager, 250);
    }
    sim.run_for(2 * SECOND);
    sim.senders.iter_mut().for_each(|sender| sender.served = 0);
    sim.run_for(SECOND);
    sim.senders[idle..].iter().map(|sender| sender.served).collect()
}

#[test]
fn equal_senders_get_equal_rates_and_keep_the_consumers_busy() {
    let steady = Habit::prompt(200, 50 * MICROSECOND);
    // Each with the rate that its window and its pace allow.
    let cases = [
        (vec![Habit::prompt(200, 0)], 20_000),
        (vec![steady], 20_000),
        (vec![Habit { batch: 100, ..steady }], 13_333),
        (vec![Habit::prompt(50, 100 * MICROSECOND); 3], 15_000),
    ];
    for (busy, idle) in [(16, 0), (64, 0), (10, 500)] {
        for (consumers, limit) in &cases {
            let rates = rates(busy, idle, consumers);
            assert!(jain(&rates) >= 0.99, "{rates:?} with {idle} idle senders and {consumers:?}");
            assert!(rates.iter().sum::<u64>() >= limit * 97 / 100, "{rates:?} with {consumers:?}");
        }
    }
}
