//! Many equally busy senders on one address.

use crate::model::{Habit, Sim, Work, MICROSECOND, MILLISECOND, SECOND};
use crate::seeds::Random;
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

/// A consumer's batches repeat, so any bias in dividing one batch's credit would favor the same sender every time.
#[test]
fn equal_senders_get_equal_rates_however_the_consumer_returns_credit() {
    // In the last two, the consumer's cycle is a multiple of the review period.
    for seed in (1..=400_u64).chain([1792, 4160]) {
        let mut random = Random(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let window = [10, 30, 100, 250][random.below(4) as usize];
        let habit = Habit {
            batch: 1 + random.below(u64::from(window) - 1) as u32,
            settled: random.below(4) == 0,
            credit_first: random.below(2) == 0,
            alternates: random.below(2) == 0,
            ..Habit::prompt(window, [200 * MICROSECOND, MILLISECOND, 5 * MILLISECOND][random.below(3) as usize])
        };
        let (busy, idle) = (2 + random.below(7) as usize, [0, 0, 1, 50][random.below(4) as usize]);
        let mut sim = Sim::new(settings(100), (20 + random.below(2000)) * MICROSECOND);
        sim.consumer(habit, 250);
        for index in 0..idle + busy {
            sim.sender(if index < idle { Work::Some(0) } else { Work::Eager }, 250);
            sim.run_for(random.below(5 * MILLISECOND));
        }
        sim.run_for(SECOND + 2_000 * habit.service);
        sim.senders.iter_mut().for_each(|sender| sender.served = 0);
        sim.run_for(20_000 * habit.service);
        let counts: Vec<u64> = sim.senders[idle..].iter().map(|sender| sender.served).collect();
        let (least, most) = (counts.iter().min().unwrap(), counts.iter().max().unwrap());
        assert!(most - least <= least / 50 + u64::from(window), "seed {seed}: {counts:?}, {idle} idle, {habit:?}");
    }
}
