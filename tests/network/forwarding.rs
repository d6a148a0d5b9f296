//! Forwarding, balancing and credit across routers, in virtual time.

use ringway::memory::Memory;
use ringway::outcome::StateKind;
use ringway::routing::{AddressAttributes, AddressMatch, AddressRule, Marks};
use ringway::sim::network::{self, Network, Receiver, Sender};
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);

fn line(shards: &[u16], cost: u32) -> Network {
    let mut network = Network::new(shards.iter().sum::<u16>().into());
    network.line(shards, cost);
    network
}

/// Attaches a receiver and waits until all routers know it.
fn receive(network: &mut Network, router: usize, receiver: Receiver) -> usize {
    let client = network.add_receiver(router, receiver);
    network.advance(2 * SECOND);
    client
}

fn never_settling(address: &str, credit: u32) -> Receiver {
    Receiver { service_time: None, ..Receiver::new(address, credit) }
}

fn slow(address: &str, credit: u32, milliseconds: u64) -> Receiver {
    Receiver { service_time: Some(Duration::from_millis(milliseconds)), ..Receiver::new(address, credit) }
}

fn received(network: &Network, client: usize) -> usize {
    network.clients[client].receipts.len()
}

#[track_caller]
fn expect(network: &mut Network, client: usize, count: usize, seconds: u32) {
    network.advance_until(seconds * SECOND, |network| received(network, client) >= count);
    assert_eq!(received(network, client), count);
}

#[test]
fn random_networks_survive_faults() {
    run_seeds("0..250", network::run);
}

/// In the first, a message of a restarted router's old instance arrives late. In the second, a partition loses an RA.
#[test]
fn routes_recover_from_late_and_lost_control_messages() {
    assert!(network::run(12_035) + network::run(17_519) > 0);
}

#[test]
fn random_edge_routers_survive_faults() {
    run_seeds("0..200", |seed| network::run_with_edges(seed, 1 + seed as usize % 3));
}

/// `RINGWAY_NETWORK_SEEDS=FIRST..END` chooses other seeds than the `usual` ones.
fn run_seeds(usual: &str, run: fn(u64) -> usize) {
    let seeds = std::env::var("RINGWAY_NETWORK_SEEDS").unwrap_or_else(|_| usual.into());
    let (first, end) = seeds.split_once("..").expect("FIRST..END");
    let (mut delivered, mut failed) = (0, Vec::new());
    for seed in first.parse().unwrap()..end.parse().unwrap() {
        match std::panic::catch_unwind(|| run(seed)) {
            Ok(count) => delivered += count,
            Err(_) => failed.push(seed),
        }
    }
    assert!(failed.is_empty(), "failed seeds: {failed:?}");
    assert!(delivered > 0);
    println!("{delivered} messages delivered");
}

#[test]
fn work_spills_over_when_the_local_backlog_exceeds_the_cost() {
    for shards in [[1, 1], [2, 3]] {
        let mut network = line(&shards, 100);
        let consumers = [0, 1].map(|router| receive(&mut network, router, never_settling("work", 250)));
        network.add_sender(0, Sender::new("work", 140));
        network.advance(SECOND);
        assert_eq!(consumers.map(|client| received(&network, client)), [120, 20]);
    }
}

#[test]
fn consumers_get_work_in_proportion_to_their_speed() {
    for ingress in 0..3 {
        let mut network = line(&[1, 2, 1], 1);
        let consumers = [0, 1, 2].map(|router| receive(&mut network, router, slow("work", 10, 10 << router)));
        network.add_sender(ingress, Sender::new("work", 1400));
        network.advance(12 * SECOND);
        let counts = consumers.map(|client| received(&network, client));
        assert!(
            counts.iter().zip([800, 400, 200]).all(|(count, ideal)| count.abs_diff(ideal) * 100 <= ideal * 15),
            "{counts:?}"
        );
    }
}

#[test]
fn remote_senders_share_a_consumers_credit() {
    for (egress, senders_first) in [(2, false), (1, false), (2, true), (1, true)] {
        let mut network = line(&[1, 2, 3], 1);
        if !senders_first {
            receive(&mut network, egress, never_settling("work", 10));
        }
        for number in 0..20 {
            network.add_sender((egress + 1 + number % 2) % 3, Sender::new("work", 1000));
        }
        network.advance(2 * SECOND);
        if senders_first {
            receive(&mut network, egress, never_settling("work", 10));
        }
        network.advance(30 * SECOND);
        let taken: usize = network.clients.iter().map(|client| client.outcomes.len()).sum();
        println!("{taken} messages taken");
        assert!((20..=100).contains(&taken), "{taken} messages taken");
    }
}

#[test]
fn senders_get_similar_shares_wherever_they_attach() {
    let mut network = line(&[1, 1, 1], 1);
    receive(&mut network, 2, slow("work", 60, 5));
    let senders = [0, 0, 0, 0, 1, 2].map(|router| network.add_sender(router, Sender::new("work", usize::MAX)));
    network.advance(30 * SECOND);
    let counts = senders.map(|client| network.clients[client].outcomes.len());
    assert!(counts.iter().all(|count| (600..1600).contains(count)), "{counts:?}");
}

fn presettled_flood(count: usize) {
    let mut network = line(&[1, 2, 1], 1);
    let consumer = receive(&mut network, 2, Receiver::new("work", 50));
    let sender = network.add_sender(0, Sender { is_presettled: true, ..Sender::new("work", count) });
    assert!(network.advance_until(3600 * SECOND, |network| {
        assert!(network.clients[sender].outcomes.len() - received(network, consumer) <= 1000);
        received(network, consumer) == count
    }));
    assert!(network.clients[consumer]
        .receipts
        .iter()
        .enumerate()
        .all(|(at, receipt)| receipt.sequence == at && receipt.is_presettled));
}

#[test]
fn presettled_messages_wait_for_a_slow_consumer() {
    presettled_flood(20_000);
}

#[test]
#[ignore = "run by tests/long"]
fn a_million_presettled_messages_reach_a_slow_consumer() {
    presettled_flood(1_000_000);
}

#[test]
fn stalled_destinations_hold_up_neither_other_addresses_nor_hellos() {
    for shards in [[1, 1, 1], [2, 3, 2]] {
        let mut network = line(&shards, 1);
        let version = network.route_version(0);
        receive(&mut network, 2, never_settling("stalled", 1));
        receive(&mut network, 2, Receiver { stalls: true, ..Receiver::new("stream", 1) });
        let caller = receive(&mut network, 2, never_settling("", 1));
        let other = receive(&mut network, 2, Receiver::new("other", 100));
        let reply_to = network.clients[caller].address.clone().unwrap();
        network.add_sender(0, Sender { is_presettled: true, ..Sender::new("stalled", 5000) });
        network.add_sender(0, Sender { is_anonymous: true, ..Sender::new(&reply_to, 2000) });
        network.add_sender(0, Sender { sizes: vec![32 << 20], ..Sender::new("stream", 1) });
        network.advance(10 * SECOND);
        network.add_sender(0, Sender { sizes: vec![100, 100, 100, 100_000], ..Sender::new("other", 400) });
        expect(&mut network, other, 400, 2);
        assert_eq!(network.route_version(0), version);
    }
}

#[test]
fn a_stalled_subscriber_does_not_stop_remote_multicast() {
    for (stalled_at, is_presettled) in [(2, true), (1, true), (2, false)] {
        let mut network = line(&[1, 1, 2], 1);
        receive(&mut network, stalled_at, never_settling("multicast", 0));
        let healthy = receive(&mut network, 2, Receiver::new("multicast", 100));
        network.add_sender(0, Sender { is_presettled, ..Sender::new("multicast", 2000) });
        // An unsettled message has no outcome until the stalled subscriber is detached.
        expect(&mut network, healthy, 2000, if is_presettled { 3 } else { 35 });
    }
}

#[test]
fn waiting_messages_take_the_other_path_when_a_connection_fails() {
    let mut network = line(&[2, 1, 1], 1);
    network.connect([0, 2], 1);
    network.engine.strip_outgoing = false;
    let consumer = receive(&mut network, 2, slow("work", 5, 20));
    let sender = network.add_sender(0, Sender { is_anonymous: true, ..Sender::new("work", 200) });
    network.advance(SECOND);
    network.disconnect([0, 2]);
    network.advance(10 * SECOND);
    let count = |kind| network.clients[sender].outcomes.iter().filter(|outcome| **outcome == Some(kind)).count();
    assert_eq!(count(StateKind::Accepted) + count(StateKind::Modified), 200);
    assert!(count(StateKind::Modified) <= 10);
    assert_eq!(network.clients[consumer].receipts.last().unwrap().trace, [0, 1, 2]);
}

#[test]
fn a_multicast_sender_learns_which_messages_a_failed_connection_lost() {
    for failed in [[0, 1], [1, 2]] {
        let mut network = line(&[2, 1, 2], 1);
        network.connect([0, 2], 5);
        let subscriber = receive(&mut network, 2, slow("multicast", 5, 20));
        let sender = network.add_sender(0, Sender::new("multicast", 200));
        network.advance(SECOND);
        network.disconnect(failed);
        network.advance(10 * SECOND);
        let (receipts, outcomes) = (&network.clients[subscriber].receipts, &network.clients[sender].outcomes);
        for (sequence, outcome) in outcomes.iter().enumerate() {
            let copies = receipts.iter().filter(|receipt| receipt.sequence == sequence).count();
            use StateKind::{Accepted, Modified, Released};
            let is_truthful =
                matches!((outcome, copies), (Some(Accepted), 1) | (Some(Released), 0) | (Some(Modified), 0 | 1));
            assert!(is_truthful, "message {sequence}: {outcome:?} with {copies} copies");
        }
        assert!(outcomes.contains(&Some(StateKind::Modified)) && outcomes[199] == Some(StateKind::Accepted));
    }
}

#[test]
fn remote_addresses_count_against_the_memory_limit() {
    const LIMIT: usize = 16 << 20;
    let mut network = line(&[1, 1], 1);
    network.settings.memory = Memory::new(LIMIT, usize::MAX).into();
    let small = network.add_router(2);
    network.connect([small, 1], 1);
    network.advance(2 * SECOND);
    let idle = network.memory_used(small);
    let consumers: Vec<_> =
        (0..500).map(|number| network.add_receiver(0, Receiver::new(&format!("{number:02000}"), 1))).collect();
    network.advance(2 * SECOND);
    assert_eq!(network.address_count(1), 500);
    assert!((100..300).contains(&network.address_count(small)), "{}", network.address_count(small));
    assert!((LIMIT / 8..LIMIT / 4).contains(&(network.memory_used(small) - idle)));

    // Another router's addresses still fit.
    let (known, other) = (network.address_count(small), receive(&mut network, 1, Receiver::new(&"x".repeat(2000), 1)));
    assert_eq!(network.address_count(small), known + 1);
    network.clients[other].disconnect();

    // The ignored addresses are fetched once there is room.
    consumers[..450].iter().for_each(|client| network.clients[*client].disconnect());
    network.advance(15 * SECOND);
    assert_eq!(network.address_count(small), 50);
    network.disconnect([0, 1]);
    network.advance(15 * SECOND);
    assert!(network.memory_used(small) <= idle + (128 << 10), "{} after {idle}", network.memory_used(small));
}

#[test]
fn idle_streaming_links_are_closed() {
    let mut network = line(&[1, 2], 1);
    let consumer = receive(&mut network, 1, Receiver::new("work", 100));
    let mut burst = |streams: usize| {
        let goal = received(&network, consumer) + streams;
        let stream = Sender { sizes: vec![1 << 20], ..Sender::new("work", 1) };
        let senders: Vec<_> = (0..streams).map(|_| network.add_sender(0, stream.clone())).collect();
        expect(&mut network, consumer, goal, 5);
        senders.into_iter().for_each(|client| network.clients[client].disconnect());
        [1, 21].map(|seconds| {
            network.advance(seconds * SECOND);
            network.link_count(1)
        })
    };
    let [_, idle] = burst(1);
    for [busy, later] in [burst(8), burst(8)] {
        assert!(busy > idle && later == idle, "{idle} links, then {busy}, then {later}");
    }
}

#[test]
fn a_stream_does_not_overtake_a_partly_sent_message() {
    let mut network = Network::new(0);
    (network.engine.max_frame_size, network.engine.max_session_frames) = (2048, Some(4));
    network.latency = Duration::from_millis(30);
    network.line(&[1, 1], 1);
    let consumer = receive(&mut network, 1, Receiver::new("work", 100));
    network.add_sender(0, Sender { sizes: vec![40_000, 100_000], ..Sender::new("work", 10) });
    expect(&mut network, consumer, 10, 30);
    assert!(network.clients[consumer].receipts.is_sorted_by_key(|receipt| receipt.sequence));
}

#[test]
fn a_higher_priority_passes_a_congested_link() {
    let mut network = Network::new(0);
    (network.link_capacity, network.latency) = (5, Duration::from_millis(50));
    network.line(&[2, 1], 1);
    network.link_capacity = 250;
    let [bulk, urgent] = ["bulk", "urgent"].map(|address| receive(&mut network, 1, Receiver::new(address, 500)));
    network.add_sender(0, Sender::new("bulk", 500));
    network.advance(SECOND);
    network.add_sender(0, Sender { priority: Some(9), ..Sender::new("urgent", 20) });
    expect(&mut network, urgent, 20, 1);
    assert!(received(&network, bulk) < 150);
}

fn alerting_network() -> Network {
    let mut network = Network::new(0);
    let attributes = AddressAttributes { alert_count: Some(Marks { up: 10, down: 2 }), ..Default::default() };
    network.settings.rules.insert(AddressRule { matches: AddressMatch::Prefix("work".into()), attributes }).unwrap();
    network.checks_invariants = true;
    network.line(&[2, 1, 3], 1);
    network
}

fn add_edge(network: &mut Network, shards: u16, interiors: &[usize]) -> usize {
    let edge = network.add_edge_router(shards);
    for interior in interiors {
        network.connect([edge, *interior], 1);
        network.advance(SECOND);
    }
    edge
}

/// Takes the depth of `work` on a router above its threshold and back.
fn raise_and_clear_alert(network: &mut Network, router: usize) {
    let clients =
        [receive(network, router, never_settling("work", 100)), network.add_sender(router, Sender::new("work", 10))];
    expect(network, clients[0], 10, 1);
    clients.into_iter().for_each(|client| network.clients[client].disconnect());
    network.advance(SECOND);
}

#[test]
fn alerts_cross_edge_connections_and_survive_a_failover() {
    for (publisher, address) in [(0, "_topo/0/R0/$events.threshold"), (5, "_edge/R5/$events.threshold")] {
        let mut network = alerting_network();
        let routers = [0, 2, add_edge(&mut network, 2, &[0, 1]), add_edge(&mut network, 1, &[2])];
        let subscribe =
            |network: &mut Network| routers.map(|router| receive(network, router, Receiver::new(address, 10)));
        let early = subscribe(&mut network);
        add_edge(&mut network, 3, &[0, 2]);
        let late = subscribe(&mut network);
        raise_and_clear_alert(&mut network, publisher);
        [3, 5].into_iter().for_each(|edge| network.disconnect([edge, 0]));
        raise_and_clear_alert(&mut network, publisher);
        for client in early.into_iter().chain(late) {
            let texts = network.clients[client].events.iter().map(|event| String::from_utf8_lossy(event));
            let rises: Vec<bool> = texts.map(|text| text.contains("increasing")).collect();
            assert_eq!(rises, [true, false, true, false], "client {client} of {address}");
            network.clients[client].disconnect();
        }
        network.advance(15 * SECOND);
        assert_eq!([0, 1, 2, 3, 4, 5].map(|router| network.address_count(router)), [0; 6]);
    }
}

#[test]
fn alerts_count_remote_deliveries_and_reach_remote_subscribers() {
    let mut network = alerting_network();
    let events = Receiver::new("_topo/0/R0/$events.threshold", 10);
    let [local, early] = [0, 2].map(|router| receive(&mut network, router, events.clone()));
    let consumer = receive(&mut network, 1, never_settling("work", 100));
    network.add_sender(0, Sender::new("work", 10));
    expect(&mut network, consumer, 10, 1);
    let late = receive(&mut network, 2, events);
    network.clients[consumer].disconnect();
    network.advance(SECOND);
    for client in [local, early, late] {
        let texts: Vec<_> = network.clients[client].events.iter().map(|event| String::from_utf8_lossy(event)).collect();
        assert!(
            matches!(&texts[..], [up, down] if up.contains("increasing") && up.contains("R0") && down.contains("decreasing")),
            "{texts:?}"
        );
        assert_eq!(texts[0].contains("replayed"), client == late);
    }
}

#[test]
fn clients_cannot_use_control_addresses() {
    let mut network = line(&[2, 1], 1);
    let edge = add_edge(&mut network, 2, &[0]);
    let addresses = [
        "amqp:/_local/qdhello",
        "_topo/0/all/qdrouter",
        "_topo/0/R0/qdrouter",
        "_topo/0/R1/qdrouter.ma",
        "_$events/R1/x",
    ];
    for (router, address) in addresses.into_iter().flat_map(|address| [(0, address), (edge, address)]) {
        let refused = [
            network.add_sender(router, Sender::new(address, 1)),
            network.add_receiver(router, Receiver::new(address, 1)),
        ];
        let anonymous = network.add_sender(router, Sender { is_anonymous: true, ..Sender::new(address, 1) });
        network.advance(SECOND);
        for client in refused {
            assert_eq!(network.clients[client].error.as_deref(), Some("amqp:unauthorized-access"), "{address}");
        }
        assert_eq!(network.clients[anonymous].outcomes, [Some(StateKind::Rejected)], "{address}");
    }
}
