//! The simulator's seeds: a router's pure rooms and clients in virtual time, checked against a shadow model.
//!
//! `RINGWAY_SEEDS=100000 cargo test --release --features sim --test simulation many_seeds` runs more of them (from
//! `RINGWAY_SEED_FIRST`); `RINGWAY_SEED=7 … one_seed` runs one alone, and with `RINGWAY_TRACE=FILE` writes it down.

#![cfg(feature = "sim")]

mod balance;
mod credit;
mod sabotage;
mod session;
mod unsettled;

use ringway::sim::plan::Plan;
use ringway::sim::shrink::shrink;
use ringway::sim::{self, Failure};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::Mutex;
use std::time::Instant;

fn number(variable: &str) -> Option<u64> {
    std::env::var(variable).ok().map(|text| text.parse().expect("a number"))
}

/// In the tests of every change.
const SEEDS: u64 = 300;

/// What all of some seeds came to.
#[derive(Default)]
struct Sum {
    messages: usize,
    received: usize,
    outcomes: usize,
    failures: Vec<Failure>,
}

/// Runs seeds on all cores.
fn run_all(first: u64, count: u64) -> Sum {
    let (next, sum) = (AtomicU64::new(first), Mutex::new(Sum::default()));
    let work = || loop {
        let seed = next.fetch_add(1, Ordering::Relaxed);
        if seed >= first + count {
            return;
        }
        let run = sim::run(seed);
        let mut sum = sum.lock().expect("no run panics");
        match run {
            Ok(summary) => {
                sum.messages += summary.messages;
                sum.received += summary.received;
                sum.outcomes += summary.outcomes;
            }
            Err(failure) => sum.failures.push(failure),
        }
    };
    std::thread::scope(|scope| {
        let cores = std::thread::available_parallelism().map_or(1, |cores| cores.get());
        (0..cores).for_each(|_| drop(scope.spawn(work)));
    });
    let mut sum = sum.into_inner().expect("no run panics");
    sum.failures.sort_by_key(|failure| failure.seed);
    sum
}

#[test]
fn many_seeds() {
    let (first, count) = (number("RINGWAY_SEED_FIRST").unwrap_or(0), number("RINGWAY_SEEDS").unwrap_or(SEEDS));
    let begun = Instant::now();
    let Sum { messages, received, outcomes, mut failures } = run_all(first, count);
    let took = begun.elapsed();
    println!("{count} seeds in {took:.0?}: {messages} messages sent, {received} received, {outcomes} outcomes");
    for failure in failures.iter().take(40) {
        println!("{failure}");
    }
    let failed = failures.len();
    if failed > 0 {
        let first = failures.swap_remove(0);
        println!("{}", shrink(Plan::of(first.seed), first));
    }
    assert_eq!(failed, 0, "so many of {count} seeds failed");
    assert!(count < 100 || messages > 1000 && received > 1000 && outcomes > 1000, "nothing happened");
}

/// Found: a settled delivery that its receiver's shard refused for its size was over at the address's shard, where another
/// had its id by then: that one was rejected.
#[test]
fn seed_200200_a_refusal_reaches_no_other_delivery() {
    sim::run(200_200).unwrap_or_else(|failure| panic!("{failure}"));
}

/// Found: while memory was short, an anonymous sender's link at another shard, which gives no credit but tells what left it, was held
/// back like others, and its home counted wrong.
#[test]
fn seed_1267_what_left_another_shard_is_told_while_memory_is_short() {
    sim::run(1267).unwrap_or_else(|failure| panic!("{failure}"));
}

/// Found: of two sessions that were full at the same time only the later one was looked at; what was under way on the other
/// waited for its window for ever.
#[test]
fn seed_13803_each_full_session_is_relieved() {
    sim::run(13_803).unwrap_or_else(|failure| panic!("{failure}"));
}

/// Found: what had come of a delivery was lent while it waited; when it went under way its session was full, and nobody
/// looked at that session again.
#[test]
fn seed_54234_what_was_lent_before_it_went_under_way_is_relieved() {
    for seed in [53_914, 54_234, 57_577, 61_682, 66_443] {
        sim::run(seed).unwrap_or_else(|failure| panic!("{failure}"));
    }
}

/// Found: a checker held that what a client had sent whole came whole, though its connection broke meanwhile.
#[test]
fn seed_129490_what_broke_off_counts_as_sent_to_its_receiver_or_not() {
    for seed in [105_321, 125_872, 129_490] {
        sim::run(seed).unwrap_or_else(|failure| panic!("{failure}"));
    }
}

/// Found: the simulator took it for one that never ends; it has large messages in small pieces.
#[test]
fn seed_95039_many_steps_that_go_on_are_no_circle() {
    sim::run(95_039).unwrap_or_else(|failure| panic!("{failure}"));
}

/// A simulated receiver in settle mode `second` waited for a settlement that had already arrived.
#[test]
fn seed_1298_a_sender_settles_before_its_receiver_answers() {
    sim::run(1298).unwrap_or_else(|failure| panic!("{failure}"));
}

#[test]
fn one_seed() {
    let Some(seed) = number("RINGWAY_SEED") else { return };
    let file = std::env::var("RINGWAY_TRACE").ok();
    match sim::run_traced(seed, file.is_some()) {
        Ok(summary) => println!("{summary:?}"),
        Err(failure) => {
            if let Some(file) = file {
                std::fs::write(file, failure.log.join("\n")).expect("the trace's file");
            }
            panic!("{failure}");
        }
    }
}

#[test]
fn the_same_seed_gives_the_same_trace() {
    for seed in 0..20 {
        let runs = [sim::run(seed), sim::run(seed)].map(|run| run.map_err(|failure| failure.to_string()));
        assert_eq!(runs[0], runs[1], "seed {seed}");
    }
}
