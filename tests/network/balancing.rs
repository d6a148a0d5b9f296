//! Balancing, credit and streaming between router processes. `forwarding` has the variations, in virtual time.

use crate::harness::Program::{self, Ringway};
use crate::harness::{connector, eventually, listener, message, Clients, Link, Node};
use crate::support::router::{free_port, program};
use ringway::outcome::StateKind;
use ringway::wire::annotations::RouterAnnotations;
use ringway::wire::value::List;
use serde_json::json;
use std::process::Command;
use std::time::Duration;

fn line() -> [Node; 3] {
    let a = Node::interior(Ringway(2), "A", &[]);
    let b = Node::interior(Ringway(1), "B", &[&a]);
    let c = Node::interior(Ringway(3), "C", &[&b]);
    a.wait_for_route("C", 2);
    [a, b, c]
}

fn never_settling(clients: &mut Clients, node: &Node, credit: u32) -> Link {
    let link = clients.stalled_receiver(node.port, "work", credit);
    clients.pump();
    link
}

fn spill_over(remote: Program) {
    let b = Node::interior(remote, "B", &[]);
    let a = Node::start(Ringway(2), "interior", "A", &connector(b.router_port, "inter-router; cost: 100"));
    let mut clients = Clients::default();
    let consumers = [&a, &b].map(|node| never_settling(&mut clients, node, 250));
    let sender = clients.sender(a.port, Some("work"));
    let address = || a.find("router.address", "key", "M0work");
    eventually("A knows B's window", || address()["remoteOutCapacity"] == 250);
    clients.queue(sender, None, 140);
    let counts = |clients: &Clients| consumers.map(|link| clients[link].received.len());
    clients.until("all arrive", |clients| counts(clients).iter().sum::<usize>() == 140);
    assert_eq!(counts(&clients), [120, 20]);

    let address = address();
    let columns = [
        "deliveriesIngress",
        "deliveriesEgress",
        "deliveriesTransit",
        "depthMessages",
        "subscriberCount",
        "remoteHostRouters",
        "transitOutstanding",
    ];
    assert_eq!(json!(columns.map(|name| &address[name])), json!([140, 120, 20, 140, 1, ["B"], [0, 20]]));
    assert_eq!(b.find("router.address", "key", "M0work")["deliveriesIngress"], 0);
    let links = a.query("router.link");
    let of_type = |name: &'static str| links.iter().filter(move |link| link["linkType"] == name);
    assert_eq!((of_type("router-control").count(), of_type("inter-router").count()), (2, 20));
    let used: Vec<_> = of_type("inter-router")
        .filter(|link| link["deliveryCount"] != 0)
        .map(|link| [&link["linkDir"], &link["priority"], &link["unsettledCount"]])
        .collect();
    assert_eq!(json!(used), json!([["out", 4, 20]]));
}

#[test]
fn work_spills_over_to_ringway() {
    spill_over(Ringway(1));
}

#[test]
fn work_spills_over_to_qdrouterd() {
    Program::qdrouterd().into_iter().for_each(spill_over);
}

#[test]
#[ignore = "depends on timing; run by tests/long"]
fn consumers_on_three_routers_get_work_in_proportion_to_their_speed() {
    let nodes = line();
    for ingress in &nodes {
        let (mut clients, address) = (Clients::default(), format!("work.{}", ingress.id));
        let consumers = [0, 1, 2].map(|router| {
            let link = clients.receiver(nodes[router].port, Some(&address), 10);
            clients[link].service_time = Duration::from_millis(10 << router);
            link
        });
        let sender = clients.sender(ingress.port, Some(&address));
        eventually("all consumers are known", || {
            ingress.find("router.address", "key", &format!("M0{address}"))["remoteCount"] == 2
        });
        clients.queue(sender, None, 1400);
        clients.flush(sender);
        let counts = consumers.map(|link| clients[link].received.len());
        println!("sender on {}: {counts:?}", ingress.id);
        assert!(counts.iter().zip([800, 400, 200]).all(|(count, ideal)| count.abs_diff(ideal) * 100 <= ideal * 15));
    }
}

#[test]
fn twenty_senders_share_a_remote_consumers_credit() {
    let [a, b, c] = line();
    let mut clients = Clients::default();
    let senders: Vec<_> = (0..20).map(|number| clients.sender([&a, &b][number % 2].port, Some("work"))).collect();
    senders.iter().for_each(|sender| clients.queue(*sender, None, 250));
    let consumer = never_settling(&mut clients, &c, 10);
    clients.until("all have sent", |clients| {
        clients[consumer].received.len() == 10 && senders.iter().all(|link| clients[*link].sent > 0)
    });
    (0..1000).for_each(|_| clients.pump());
    let taken: u32 = senders.iter().map(|link| clients[*link].sent).sum();
    println!("{taken} messages taken");
    assert!(taken <= 100);
}

#[test]
fn an_incoming_router_link_counts_the_deliveries_of_all_shards() {
    let b = Node::interior(Ringway(3), "B", &[]);
    let a = Node::interior(Ringway(1), "A", &[&b]);
    let mut clients = Clients::default();
    for number in 0..12 {
        let address = format!("work.{number}");
        let (receiver, sender) = (clients.receiver(b.port, Some(&address), 10), clients.sender(a.port, Some(&address)));
        (clients[sender].sends_settled, clients[receiver].is_stalled) = (number % 3 == 0, number % 3 == 1);
        clients.queue(sender, None, 5);
        clients.until("all arrive", |clients| clients[receiver].received.len() == 5);
    }
    let has_counts = |link: &serde_json::Value| {
        ["presettledCount", "unsettledCount", "acceptedCount"].map(|name| &link[name]) == [20; 3]
    };
    eventually("one link shows them all", || b.query("router.link").iter().any(has_counts));
}

#[test]
fn an_anonymous_link_counts_the_deliveries_of_all_shards() {
    for shards in [1, 3] {
        let (node, mut clients) = (Node::start(Ringway(shards), "standalone", "A", ""), Clients::default());
        let sender = clients.sender(node.port, None);
        for number in 0..12 {
            let address = format!("work.{number}");
            let receiver = clients.receiver(node.port, Some(&address), 2);
            clients[receiver].is_stalled = true;
            clients.queue(sender, Some(&address), 3);
        }
        clients.until("all are sent", |clients| clients[sender].queue.is_empty());
        clients[sender].sends_settled = true;
        (0..10).for_each(|number| clients.queue(sender, Some(&format!("nobody.{number}")), 1));
        let has_counts = |link: &serde_json::Value| {
            let count = |name: &str| link[name].as_u64().unwrap();
            // A waiting message moves from undelivered to unsettled when it enters its destination's backlog.
            (count("unsettledCount") + count("undeliveredCount"), count("droppedPresettledCount")) == (36, 10)
        };
        clients.until("one link shows them all", |_| node.query("router.link").iter().any(has_counts));
    }
}

#[test]
#[ignore = "long"]
fn a_gigabyte_stream_holds_up_nothing() {
    let [a, b, c] = line();
    let mut clients = Clients::default();
    let (receiver, sender) = (clients.receiver(c.port, Some("work"), 10), clients.sender(a.port, Some("work")));
    let arguments = format!(
        "load -q -b 127.0.0.1:{} --receiver-bus 127.0.0.1:{} --count 1 --body 1000000000 --patience 300",
        a.port, c.port
    );
    let mut load = Command::new(program()).args(arguments.split(' ')).spawn().unwrap();
    let is_streaming = || {
        c.query("router.address").iter().any(|row| {
            row["key"] == "M0load"
                && row["depthBytes"].as_u64().is_some_and(|bytes| (1..1_000_000_000).contains(&bytes))
        })
    };
    eventually("the stream reaches C", is_streaming);
    while is_streaming() {
        clients.queue(sender, None, 1);
        clients.flush(sender);
        assert!([&a, &b, &c].iter().all(|node| node.resident_kib() < 200 * 1024));
    }
    assert!(load.wait().unwrap().success());
    assert!(clients[receiver].received.len() > 1, "messages pass while the stream is incomplete");
}

#[test]
fn a_message_that_passed_too_many_routers_is_released() {
    let (b, port) = (Node::interior(Ringway(2), "B", &[]), free_port());
    let sections = connector(b.router_port, "inter-router") + &listener(port, "normal; stripAnnotations: no");
    let _a = Node::start(Ringway(1), "interior", "A", &sections);
    let mut clients = Clients::default();
    let (receiver, sender) = (clients.receiver(b.port, Some("work"), 10), clients.sender(port, Some("work")));
    b.wait_for_route("A", 1);
    // The radius is 1, so a trace may name A and one more router.
    for count in [1, 2] {
        let (mut bytes, names) = (Vec::new(), b"\xa1\x030/X".repeat(count as usize));
        RouterAnnotations { trace: Some(List { count, body: &names }), ..Default::default() }.write(
            &[],
            None,
            &mut bytes,
        );
        bytes.extend(message(None, count, 0));
        clients[sender].queue.push_back(bytes);
    }
    clients.flush(sender);
    assert_eq!(Vec::from_iter(clients[sender].outcomes.values().copied()), [StateKind::Accepted, StateKind::Released]);
    assert_eq!(clients[receiver].received, [message(None, 1, 0)]);
}
