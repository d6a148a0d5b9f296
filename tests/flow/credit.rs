//! Everyday client habits in virtual time, under both credit rules and on one and two shards.

use ringway::routing::{Counters, FlowControl};
use ringway::sim::scenario::{fairness, ReceiverSpec, Scenario, SenderSpec};
use std::time::Duration;

const QUEUE: &str = "balanced/q";
const TOPIC: &str = "multicast/t";

fn ms(milliseconds: u64) -> Duration {
    Duration::from_millis(milliseconds)
}

fn router(flow_control: FlowControl, shards: u16) -> Scenario {
    println!("{flow_control:?}, {shards} shards");
    let mut scenario = Scenario::new(|settings| {
        (settings.router.flow_control, settings.shards, settings.moves) = (flow_control, shards, false);
    });
    scenario.delay = ms(1);
    scenario
}

fn routers() -> impl Iterator<Item = Scenario> {
    [FlowControl::Share, FlowControl::Capacity].into_iter().flat_map(|rule| (1..=2).map(move |n| router(rule, n)))
}

/// Settled or not, anonymous or not.
fn senders(address: &str, messages: u64) -> [SenderSpec; 4] {
    [(false, false), (false, true), (true, false), (true, true)].map(|(settled, anonymous)| SenderSpec {
        settled,
        anonymous,
        messages: Some(messages),
        ..SenderSpec::eager(address)
    })
}

fn totals(scenario: &Scenario) -> Counters {
    let mut totals = Counters::default();
    scenario.world.dispatches().for_each(|dispatch| totals.add(dispatch.router().totals()));
    totals
}

#[test]
fn multicast_reaches_a_subscriber_with_a_small_prefetch() {
    for (prefetch, publishers, body_bytes) in [(1, 1, 100), (10, 1, 8000), (10, 5, 100)] {
        for spec in senders(TOPIC, 100 / publishers) {
            for mut scenario in routers() {
                let receivers = [prefetch, 200].map(|window| scenario.receiver(ReceiverSpec::new(TOPIC, window)));
                scenario.run_for(ms(10));
                for _ in 0..publishers {
                    scenario.sender(SenderSpec { body_bytes, ..spec.clone() });
                }
                scenario.run_for(ms(1000));
                assert_eq!(receivers.map(|receiver| scenario.received(receiver)), [100; 2], "{spec:?}");
            }
        }
    }
}

#[test]
fn a_busy_subscriber_misses_nothing_and_does_not_hold_up_the_others() {
    for spec in senders(TOPIC, 600) {
        for mut scenario in routers() {
            let [busy, quick] = [1, 100].map(|window| scenario.receiver(ReceiverSpec::new(TOPIC, window)));
            scenario.run_for(ms(10));
            scenario.stall(busy, true);
            let sender = scenario.sender(spec.clone());
            scenario.run_for(ms(2600));
            assert_eq!((scenario.received(busy), scenario.received(quick)), (1, 600), "{spec:?}");
            assert_eq!(scenario.outcomes_in_all(sender), 0);
            scenario.stall(busy, false);
            scenario.run_for(ms(2000));
            assert_eq!(scenario.received(busy), 600);
            assert_eq!(scenario.outcomes(sender, "accepted"), if spec.settled { 0 } else { 600 });
        }
    }
}

#[test]
fn quiet_senders_keep_their_share() {
    for (count, settled) in [(1, false), (1, true), (4, false), (10, true)] {
        for mut scenario in routers() {
            scenario.receiver(ReceiverSpec::new(QUEUE, 200));
            let spec = SenderSpec { settled, ..SenderSpec::idle(QUEUE) };
            let senders: Vec<_> = (0..count).map(|_| scenario.sender(spec.clone())).collect();
            for burst in [1; 12].into_iter().chain([20; 5]) {
                scenario.run_for(ms(100));
                for sender in &senders {
                    assert!(scenario.credit(*sender) >= 20);
                    scenario.add_messages(*sender, burst);
                }
            }
            scenario.run_for(ms(60_000));
            assert!(senders.iter().all(|sender| scenario.credit(*sender) >= 250.min(400 / count)));
        }
    }
}

#[test]
fn the_first_flow_carries_the_share_and_what_is_sent_outlives_its_sender() {
    for (others, settled, window) in [(0, true, 500), (5, true, 500), (0, false, 50), (0, true, 50)] {
        for mut scenario in routers() {
            let receiver = scenario.receiver(ReceiverSpec::new(QUEUE, window).rate(1000));
            for _ in 0..others {
                scenario.sender(SenderSpec::idle(QUEUE));
                scenario.run_for(ms(3));
            }
            let sender = scenario.sender(SenderSpec { settled, messages: Some(100), ..SenderSpec::eager(QUEUE) });
            assert!(scenario.run_until(ms(100), |scenario| scenario.sent(sender) > 0));
            scenario.leave_sender(sender);
            scenario.run_for(ms(500));
            assert_eq!(scenario.received(receiver), 100, "{others} other senders, window {window}");
        }
    }
}

#[test]
fn a_message_waits_for_a_receiver_that_has_given_no_credit() {
    for spec in [QUEUE, TOPIC].into_iter().flat_map(|address| senders(address, 1)) {
        for mut scenario in routers() {
            let receiver = scenario.receiver(ReceiverSpec::new(&spec.address, 0));
            scenario.run_for(ms(10));
            let senders = [(); 3].map(|()| scenario.sender(spec.clone()));
            scenario.run_for(ms(100));
            assert_eq!(senders.map(|sender| scenario.sent(sender)), [1; 3], "{spec:?}");
            scenario.run_for(ms(10_000));
            scenario.set_window(receiver, 1);
            scenario.run_for(ms(100));
            assert_eq!(scenario.received(receiver), 3, "{spec:?}");
        }
    }
}

#[test]
fn a_sender_has_credit_while_a_receiver_polls() {
    for mut scenario in routers() {
        let poller = scenario.receiver(ReceiverSpec { polls: true, ..ReceiverSpec::new(QUEUE, 1) });
        let sender = scenario.sender(SenderSpec::idle(QUEUE));
        for round in 0..10 {
            scenario.run_for(ms(33));
            assert!(scenario.credit(sender) > 0);
            assert_eq!(scenario.received(poller), round);
            scenario.add_messages(sender, 1);
        }
    }
}

#[test]
fn twenty_eager_senders_put_at_most_forty_messages_in_the_router() {
    for (senders_before, pause) in [(20, 0), (0, 0), (0, 1), (0, 100), (5, 1)] {
        let mut scenario = router(FlowControl::Share, 1);
        for attached in 0..=20 {
            if attached == senders_before {
                scenario.receiver(ReceiverSpec { settles: false, ..ReceiverSpec::new(QUEUE, 10) });
                scenario.run_for(ms(10));
            } else {
                scenario.sender(SenderSpec::eager(QUEUE));
                scenario.run_for(ms(pause));
            }
        }
        scenario.run_for(ms(5000));
        assert!((20..=40).contains(&scenario.in_router()), "{} at {senders_before}, {pause}", scenario.in_router());
    }
}

#[test]
fn busy_senders_among_idle_ones_borrow_equally() {
    let mut scenario = router(FlowControl::Share, 1);
    scenario.receiver(ReceiverSpec::new(QUEUE, 100).rate(5000));
    for _ in 0..200 {
        scenario.sender(SenderSpec::idle(QUEUE));
    }
    let busy = [(); 3].map(|()| {
        scenario.run_for(ms(500));
        scenario.sender(SenderSpec::eager(QUEUE))
    });
    scenario.run_for(ms(1000));
    let before = busy.map(|sender| scenario.sent(sender));
    scenario.run_for(ms(2000));
    let sent = [0, 1, 2].map(|index| scenario.sent(busy[index]) - before[index]);
    assert!(fairness(&sent) > 0.98 && sent.iter().sum::<u64>() > 9000, "{sent:?}");
}

#[test]
fn a_slow_consumer_slows_an_anonymous_flood_and_a_stalled_one_overflows() {
    for (settled, shards) in [(true, 1), (false, 2)] {
        let mut scenario = router(FlowControl::Share, shards);
        let receiver = scenario.receiver(ReceiverSpec::new(QUEUE, 1).rate(1));
        scenario.run_for(ms(10));
        let spec = SenderSpec { settled, anonymous: true, messages: Some(12_000), ..SenderSpec::eager(QUEUE) };
        let sender = scenario.sender(spec);
        scenario.run_for(ms(20_000));
        assert_eq!(totals(&scenario).dropped_presettled + totals(&scenario).released, 0);
        assert!(scenario.in_router() <= 10_251);
        scenario.stall(receiver, true);
        scenario.run_for(ms(6000));
        let lost = totals(&scenario).dropped_presettled + scenario.outcomes(sender, "released");
        assert_eq!(scenario.received(receiver) + lost, 2000, "all but the backlog");
    }
}

#[test]
fn a_lone_stalled_subscriber_slows_its_publisher_and_loses_nothing() {
    for mut scenario in routers() {
        let receiver = scenario.receiver(ReceiverSpec::new(TOPIC, 10));
        scenario.run_for(ms(10));
        scenario.stall(receiver, true);
        let sender = scenario.sender(SenderSpec { settled: true, ..SenderSpec::eager(TOPIC) });
        scenario.run_for(ms(60_000));
        assert!(scenario.sent(sender) <= 260);
        assert_eq!(totals(&scenario).missed, 0);
    }
}

/// Publishes to two subscribers that read and one that has stalled.
fn flood_a_stalled_subscriber(messages: u64) {
    for (settled, rule, shards) in
        [(true, FlowControl::Share, 2), (false, FlowControl::Share, 1), (false, FlowControl::Capacity, 2)]
    {
        let mut scenario = router(rule, shards);
        let [stalled, first, second] =
            [300, 250, 100].map(|window| scenario.receiver(ReceiverSpec::new(TOPIC, window)));
        scenario.run_for(ms(10));
        scenario.stall(stalled, true);
        let sender = scenario.sender(SenderSpec { settled, messages: Some(messages), ..SenderSpec::eager(TOPIC) });
        assert!(scenario.run_until(ms(600_000), |scenario| {
            scenario.received(first) == messages
                && scenario.received(second) == messages
                && scenario.in_flight(sender) == 0
        }));
        assert!(scenario.world.memory().used_max() < 16 << 20, "{} bytes", scenario.world.memory().used_max());
        let missed = totals(&scenario).missed;
        assert_eq!(scenario.is_evicted(stalled), !settled);
        if settled {
            scenario.stall(stalled, false);
            scenario.run_for(ms(1000));
            assert_eq!(scenario.received(stalled) + missed, messages);
            assert_eq!(totals(&scenario).dropped_presettled, missed);
        } else {
            assert!((10_001..=10_250).contains(&missed), "{missed} copies waited when it was detached");
            assert_eq!(scenario.outcomes(sender, "accepted"), messages);
        }
        assert_eq!(scenario.in_router(), 0);
    }
}

#[test]
fn a_stalled_subscriber_overflows_and_the_others_get_everything() {
    flood_a_stalled_subscriber(15_000);
}

#[test]
#[ignore = "run by tests/long"]
fn a_million_multicast_messages_with_one_stalled_subscriber() {
    flood_a_stalled_subscriber(1_000_000);
}

#[test]
fn a_subscriber_without_credit_is_detached_after_thirty_seconds() {
    for mut scenario in routers() {
        let [silent, _] = [0, 10].map(|window| scenario.receiver(ReceiverSpec::new(TOPIC, window)));
        scenario.run_for(ms(60_000));
        let sender = scenario.sender(SenderSpec { messages: Some(5), ..SenderSpec::eager(TOPIC) });
        scenario.run_for(ms(29_000));
        assert!(!scenario.is_evicted(silent));
        scenario.run_for(ms(2000));
        assert!(scenario.is_evicted(silent));
        assert_eq!((scenario.outcomes(sender, "accepted"), totals(&scenario).missed), (5, 5));
    }
}
