//! Autolinks, phases and fallback through router processes. A standalone router stands in for the broker.

use crate::harness::{connector, eventually, section, Clients, Link, Node, Program};
use ringway::client::management::{Reply, Request};
use ringway::engine::{Source, Target};
use ringway::outcome::StateKind::Accepted;
use ringway::wire::Symbols;
use serde_json::{json, Value};

const RINGWAY: Program = Program::Ringway(2);

fn is_debug_build() -> bool {
    crate::support::router::program().ends_with("debug/ringway")
}

fn request(operation: &str, entity: &str, name: &str, body: Value) -> Request {
    Request {
        body,
        ..Request::new(operation)
            .with("type", format!("org.apache.qpid.dispatch.router.config.{entity}"))
            .with("name", name)
    }
}

fn router_of(broker: &Node, sections: &str) -> Node {
    Node::start(RINGWAY, "standalone", "router", &(connector(broker.port, "route-container; name: broker") + sections))
}

fn wait_for_status(router: &Node, name: &str, status: &str) -> Value {
    let mut autolink = Value::Null;
    eventually(&format!("{name} is {status}"), || {
        autolink = router.find("router.config.autoLink", "name", name);
        autolink["operStatus"] == status
    });
    autolink
}

/// Attaches a receiver with this credit, or a sender for `None`, that has a terminus capability.
fn attach_as(clients: &mut Clients, node: &Node, address: &str, capability: &str, credit: Option<u32>) -> Link {
    let names = [capability];
    let (address, capabilities) = (Some(address), Symbols::names(&names));
    clients.connect(node.port, capability);
    let link = clients.attach(
        Source { address, capabilities, ..Source::default() },
        Target { address, capabilities, ..Target::default() },
        credit,
    );
    clients.until("the link is attached", |clients| clients[link].is_attached);
    link
}

#[test]
fn an_autolink_is_retried_and_shows_its_status() {
    let mut broker = Node::start(
        RINGWAY,
        "standalone",
        "broker",
        &section("address", "name: closed; prefix: external; distribution: unavailable"),
    );
    let router = router_of(
        &broker,
        &section("autoLink", "name: out; address: q; externalAddress: external; direction: out; connection: broker"),
    );
    assert_eq!(wait_for_status(&router, "out", "failed")["lastError"], "Node not found");
    assert_eq!(broker.call(&request("DELETE", "address", "closed", Value::Null)).status, 204);
    let link = wait_for_status(&router, "out", "active")["linkRef"].clone();
    assert_eq!(router.find("router.link", "identity", link.as_str().unwrap())["owningAddr"], "M0q");
    router.wait_for_log("Auto Link Activated 'out' on connection broker");

    let body = json!({"address": "q", "externalAddress": "external", "direction": "in", "containerId": "broker"});
    assert_eq!(router.call(&request("CREATE", "autoLink", "in", body)).body["phase"], 1);
    assert_eq!(
        router.call(&request("CREATE", "address", "q", json!({"prefix": "q", "waypoint": true}))).body["egressPhase"],
        1
    );
    wait_for_status(&router, "in", "active");
    assert_eq!(router.stat(&["--autolinks"]).matches(" active").count(), 2);
    let mut clients = Clients::default();
    let (receiver, sender) = (clients.receiver(router.port, Some("q"), 10), clients.sender(router.port, Some("q")));
    clients.queue(sender, None, 50);
    clients.flush(sender);
    assert_eq!(clients[receiver].numbers(), (0..50).collect::<Vec<_>>());

    broker.kill();
    assert_eq!(wait_for_status(&router, "in", "inactive")["linkRef"], Value::Null);
    let figures = router.query("router").remove(0);
    let names = ["autoLinkCount", "deliveriesEgressRouteContainer", "deliveriesIngressRouteContainer"];
    assert_eq!(names.map(|name| figures[name].clone()), [2, 50, 50]);
    for bad in [
        json!({"address": "", "direction": "in"}),
        json!({"address": "q"}),
        json!({"address": "q", "direction": "in", "phase": 10}),
    ] {
        assert_eq!(router.call(&request("CREATE", "autoLink", "bad", bad)).status, 400);
    }
}

/// Returns an interior router, its edge router and its neighbor.
fn network(address: &str) -> [Node; 3] {
    let rule = section("address", address);
    let hub = Node::start(RINGWAY, "interior", "hub", &rule);
    let edge = Node::start(RINGWAY, "edge", "edge", &(connector(hub.edge_port, "edge") + &rule));
    let far = Node::start(RINGWAY, "interior", "far", &(connector(hub.router_port, "inter-router") + &rule));
    [hub, edge, far]
}

/// Sends until `receiver` gets a message, and checks that it then gets all.
#[track_caller]
fn assert_reaches(clients: &mut Clients, sender: Link, address: &str, receiver: Link) {
    let before = clients[receiver].received.len();
    clients.probe(sender, Some(address), |clients| clients[receiver].received.len() > before);
    let (received, accepted) = (clients[receiver].received.len(), clients[sender].count(Accepted));
    clients.queue(sender, Some(address), 30);
    clients.flush(sender);
    assert_eq!((clients[receiver].received.len() - received, clients[sender].count(Accepted) - accepted), (30, 30));
}

#[test]
fn messages_pass_each_phase_in_turn() {
    let nodes = network("prefix: staged; ingressPhase: 1; egressPhase: 3");
    for first in 0..3 {
        let (address, node) = (&format!("staged.{first}"), |step: usize| &nodes[(first + step) % 3]);
        let clients = &mut Clients::default();
        let consumer = clients.receiver(node(0).port, Some(address), 10);
        let [(into_second, from_second), (into_third, from_third)] = [1, 2].map(|step| {
            let capability = format!("qd.waypoint.{}", step + 1);
            (
                attach_as(clients, node(step), address, &capability, Some(10)),
                attach_as(clients, node(step), address, &capability, None),
            )
        });
        let [targeted, anonymous] = [Some(&**address), None].map(|target| clients.sender(node(0).port, target));
        for (sender, receiver) in
            [(targeted, into_second), (anonymous, into_second), (from_second, into_third), (from_third, consumer)]
        {
            assert_reaches(clients, sender, address, receiver);
        }
    }
}

#[test]
fn messages_go_to_the_fallback_only_while_there_is_no_consumer() {
    let nodes = network("prefix: spare; enableFallback: yes");
    for [from, primary, fallback] in [[0, 0, 0], [1, 1, 1], [0, 1, 2], [1, 2, 0], [2, 0, 1], [1, 2, 1]] {
        let (address, clients) = (&format!("spare.{from}{primary}{fallback}"), &mut Clients::default());
        println!("{address}");
        let senders = [Some(&**address), None].map(|target| clients.sender(nodes[from].port, target));
        let store = attach_as(clients, &nodes[fallback], address, "qd.fallback", Some(10));
        let replay = attach_as(clients, &nodes[fallback], address, "qd.fallback", None);
        senders.into_iter().for_each(|sender| assert_reaches(clients, sender, address, store));
        assert_eq!(clients[replay].credit(), 0, "the fallback must not feed itself");
        let consumer = clients.receiver(nodes[primary].port, Some(address), 10);
        senders.into_iter().chain([replay]).for_each(|sender| assert_reaches(clients, sender, address, consumer));
    }
    assert_eq!(nodes[0].find("router.link", "owningAddr", "MFspare.000"), Value::Null);
    assert!(nodes[0].query("router")[0]["deliveriesRedirectedToFallback"].as_u64() >= Some(120));
}

#[test]
fn ten_thousand_autolinks_come_and_go_without_a_leak() {
    let count = if is_debug_build() { 500 } else { 10_000 };
    let quiet = section("log", "module: DEFAULT; enable: warning+");
    let broker = Node::start(Program::Ringway(1), "standalone", "broker", &quiet);
    let router = router_of(&broker, &quiet);
    let mut clients = Clients::default();
    let (replies, requests) =
        (clients.receiver(router.port, None, 20_000), clients.sender(router.port, Some("$management")));
    let reply_to = clients[replies].address.clone().unwrap();
    let figure = |node: &Node, name: &str| node.query("router")[0][name].as_u64().unwrap();
    let (addresses, mut memory) = (figure(&router, "addrCount"), Vec::new());
    for round in 0..3 {
        for (operation, status, attached) in [("CREATE", 201, count), ("DELETE", 204, 0)] {
            clients[requests].queue.extend((0..count).map(|number| {
                let direction = if number % 2 == 0 { "in" } else { "out" };
                let body =
                    json!({"address": format!("q.{round}.{number}"), "direction": direction, "connection": "broker"});
                request(operation, "autoLink", &number.to_string(), body).encode("$management", &reply_to, number)
            }));
            clients.flush(requests);
            assert_eq!(clients[requests].count(Accepted), clients[requests].sent as usize);
            clients.until("all requests are answered", |clients| clients[replies].received.len() as u64 == count);
            assert!(clients[replies].received.drain(..).all(|reply| Reply::decode(&reply).unwrap().status == status));
            // Each management client has two links.
            eventually("the links follow", || {
                clients.pump();
                [figure(&broker, "linkCount"), figure(&router, "linkCount")] == [attached + 2, attached + 4]
            });
            assert_eq!(figure(&router, "autoLinkCount"), attached);
            if attached > 0 {
                memory.push(router.resident_kib());
            }
        }
        eventually("the addresses are gone", || figure(&router, "addrCount") == addresses);
    }
    println!("resident KiB: {memory:?}");
    assert!(memory[2] < memory[1] + memory[1] / 4, "{memory:?}");
}

#[cfg(feature = "sim")]
#[test]
fn simulated_brokers_and_clients_are_lost_at_any_step() {
    let number = |name, default| std::env::var(name).map_or(default, |text: String| text.parse().unwrap());
    let first = number("RINGWAY_SEED_FIRST", 0);
    for seed in first..first + number("RINGWAY_SEEDS", if is_debug_build() { 10 } else { 30 }) {
        let accepted = std::panic::catch_unwind(|| ringway::sim::network::run_autolinks(seed));
        assert!(accepted.is_ok_and(|accepted| accepted > 0), "RINGWAY_SEED_FIRST={seed}");
    }
}
