//! Flow control as Proton clients see it, and its settings.

use crate::support::programs::Running;
use crate::support::router::Router;
use std::process::Command;
use std::time::{Duration, Instant};

const ADDRESSES: &str =
    "address {\n prefix: multicast\n distribution: multicast\n}\naddress {\n prefix: shared\n flowControl: share\n}";

fn run(router: &Router, case: &str) -> String {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/clients/proton-python/habits.py");
    let mut command = Command::new("/usr/bin/python3");
    Running::start(command.args([script, &router.address(), case])).finish(Duration::from_secs(90)).trim().to_owned()
}

fn run_on_each_router(case: &str) {
    for (rule, shards) in [("share", "1"), ("share", "2"), ("capacity", "2")] {
        run(&Router::start_as("", "", &["--flow-control", rule, "--shards", shards]), case);
    }
}

#[test]
fn a_stalled_caller_does_not_block_the_replies_to_others() {
    run_on_each_router("stalled_caller");
}

#[test]
fn traffic_resumes_after_a_drain() {
    run_on_each_router("credit_after_drain");
}

#[test]
fn the_option_sets_the_rule_of_addresses_that_have_none_of_their_own() {
    assert_eq!(run(&Router::start(ADDRESSES), "first_credit"), "20 20 20");
    assert_eq!(run(&Router::start_as("", ADDRESSES, &["--flow-control", "capacity"]), "first_credit"), "250 250 20");
}

#[test]
fn a_silent_subscriber_is_detached_or_skipped_as_configured_and_the_loss_is_logged() {
    for (setting, fate, detached) in [
        ("multicastDetachSeconds: 1", "amqp:resource-limit-exceeded", 1),
        ("backlogBytes: 1\nbacklogOverflowSeconds: 0", "amqp:resource-limit-exceeded", 1),
        ("multicastStallSeconds: 2", "attached", 0),
    ] {
        let router = Router::start_of("", setting, ADDRESSES);
        assert_eq!(run(&router, "silent_subscriber"), fate);
        let line = format!("address=multicast dropped=0 released=0 missedCopies=1 detachedReceivers={detached}");
        let deadline = Instant::now() + Duration::from_secs(20);
        while !router.log().contains(&line) {
            assert!(Instant::now() < deadline, "{}", router.log());
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}
