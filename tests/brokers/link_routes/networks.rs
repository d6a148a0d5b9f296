//! Link routes through router processes. A standalone router stands in for the broker where no queue is needed.

use super::routes;
use crate::harness::{connector, eventually, listener, message, section, Clients, Node, Program};
use crate::support::amqp;
use crate::support::router::free_port;
use ringway::client::management::Request;
use ringway::engine::{Source, Target};
use ringway::outcome::StateKind::Accepted;
use serde_json::{json, Value};
use std::process::Command;

const RINGWAY: Program = Program::Ringway(2);

fn start_broker() -> Node {
    Node::start(Program::Ringway(1), "standalone", "broker", "")
}

fn route_to(broker: &Node) -> String {
    connector(broker.port, "route-container; name: broker") + &routes("prefix: queue; connection: broker")
}

/// Waits until the router has this many containers or remote routers for each key.
fn wait_for_destinations(node: &Node, keys: &[&str], count: u64) {
    for key in keys {
        eventually(&format!("{} has {count} destinations for {key}", node.id), || {
            let row = node.find("router.address", "key", key);
            ["containerCount", "remoteCount"].iter().filter_map(|name| row[name].as_u64()).sum::<u64>() == count
        });
    }
}

fn links_at(broker: &Node) -> usize {
    broker.query("router.link").iter().filter(|link| link["owningAddr"] == "M0queue.a").count()
}

/// Sends through the broker and back, and then kills the broker.
fn check_traffic_and_loss(node: &Node, broker: &mut Node) {
    let mut clients = Clients::default();
    let (receiver, sender) =
        (clients.receiver(node.port, Some("queue.a"), 10), clients.sender(node.port, Some("queue.a")));
    assert_eq!(links_at(broker), 2);
    clients.queue(sender, None, 300);
    clients[sender].queue.push_back(message(None, 300, 1_000_000));
    clients.flush(sender);
    assert_eq!((clients[sender].count(Accepted), clients[receiver].numbers()), (301, (0..=300).collect()));
    broker.kill();
    clients.until("both links are detached", |clients| clients[sender].is_ended && clients[receiver].is_ended);
}

fn check_interiors(near: Program, far: Program) {
    let mut broker = start_broker();
    let far = Node::start(far, "interior", "far", &route_to(&broker));
    let near = Node::interior(near, "near", &[&far]);
    wait_for_destinations(&near, &["Cqueue", "Dqueue"], 1);
    let totals =
        || ["deliveriesIngress", "acceptedDeliveries"].map(|name| near.query("router")[0][name].as_u64().unwrap());
    let before = totals();
    check_traffic_and_loss(&near, &mut broker);
    wait_for_destinations(&near, &["Cqueue", "Dqueue"], 0);
    // Each message arrived from the client, and again from the broker's router.
    let after = totals();
    assert!((0..2).all(|at| after[at] >= before[at] + 602), "{before:?}, then {after:?}");
}

/// The broker's edge proxies its routes to the interior, and the clients' edge looks them up there.
fn check_edges(edge: Program, interior: Program) {
    let (mut broker, interior) = (start_broker(), Node::interior(interior, "interior", &[]));
    let uplink = connector(interior.edge_port, "edge");
    let near = Node::start(edge, "edge", "near", &uplink);
    let _far = Node::start(edge, "edge", "far", &(uplink + &route_to(&broker)));
    wait_for_destinations(&interior, &["Cqueue", "Dqueue"], 1);
    let mut clients = Clients::default();
    let (receiver, sender) =
        (clients.receiver(interior.port, Some("plain"), 1), clients.sender(near.port, Some("plain")));
    clients.probe(sender, None, |clients| !clients[receiver].received.is_empty());
    check_traffic_and_loss(&near, &mut broker);
    wait_for_destinations(&interior, &["Cqueue", "Dqueue"], 0);
}

#[test]
fn links_are_routed_across_interior_routers() {
    check_interiors(RINGWAY, RINGWAY);
}

#[test]
fn links_are_routed_from_edge_to_edge() {
    check_edges(RINGWAY, RINGWAY);
}

#[test]
fn interior_routers_interoperate_with_qdrouterd() {
    let Some(qdrouterd) = Program::qdrouterd() else { return };
    check_interiors(RINGWAY, qdrouterd);
    check_interiors(qdrouterd, RINGWAY);
}

#[test]
fn edge_routers_interoperate_with_qdrouterd() {
    let Some(qdrouterd) = Program::qdrouterd() else { return };
    check_edges(RINGWAY, qdrouterd);
    check_edges(qdrouterd, RINGWAY);
}

#[test]
fn an_edge_attaches_locally_when_its_interior_does_not_answer() {
    let interior = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let edge = Node::start(
        RINGWAY,
        "edge",
        "edge",
        &connector(interior.local_addr().unwrap().port(), "edge; idleTimeoutSeconds: 0"),
    );
    // The interior completes SASL, opens, and then stays silent.
    let (mut uplink, mut peer) = (interior.accept().unwrap().0, crate::support::client::Client::default());
    peer.raw(&ringway::wire::PROTOCOL_HEADER_SASL);
    peer.frame_raw(1, 0, &amqp::described(amqp::SASL_MECHANISMS, vec![amqp::symbol("ANONYMOUS")]).to_bytes());
    peer.frame_raw(1, 0, &amqp::described(amqp::SASL_OUTCOME, vec![0u8.into()]).to_bytes());
    peer.header_and_open();
    std::io::Write::write_all(&mut uplink, &peer.take_output()).unwrap();
    edge.wait_for_log("to interior established");
    // A query visits both shards, so both know of the uplink afterwards.
    edge.query("router");
    let mut clients = Clients::default();
    let (receiver, sender) = (clients.receiver(edge.port, Some("local"), 1), clients.sender(edge.port, None));
    edge.wait_for_log("No answer to address lookups");
    clients.probe(sender, Some("local"), |clients| clients[receiver].received.len() == 1);
}

fn request(operation: &str, kind: &str, body: Value) -> Request {
    Request {
        body,
        ..Request::new(operation)
            .with("type", format!("org.apache.qpid.dispatch.router.{kind}.linkRoute"))
            .with("name", "route")
    }
}

#[test]
fn a_container_that_has_opened_has_its_routes_and_they_spread_together() {
    let (port, rounds) = (free_port(), 20);
    let sections: String = (0..rounds).map(|n| routes(&format!("prefix: q{n}; containerId: c{n}"))).collect();
    let near = Node::start(RINGWAY, "interior", "A", &(listener(port, "route-container") + &sections));
    let trace = section("log", "module: ROUTER_MA; enable: trace+");
    let far = Node::start(RINGWAY, "interior", "B", &(connector(near.router_port, "inter-router") + &trace));
    far.wait_for_route("A", 1);
    let mut containers = Clients::default();
    for n in 0..rounds {
        let (mut client, address) = (Clients::default(), format!("q{n}"));
        client.connect(near.port, "client");
        containers.connect(port, &format!("c{n}"));
        client.attach(Source::default(), Target { address: Some(&address), ..Target::default() }, None);
        client.pump();
        eventually("the link is routed", || {
            assert!(!near.log().contains("qd:no-route-to-dest"));
            !near.find("router.link", "owningAddr", &format!("M0{address}")).is_null()
        });
        eventually("the route spreads", || !far.find("router.address", "name", &format!("D{address}")).is_null());
    }
    far.wait_for_log(" add=2 ");
    assert!(!far.log().contains(" add=1 "));
}

#[test]
fn routes_are_created_shown_and_deleted_at_run_time() {
    let broker = start_broker();
    let node = Node::start(RINGWAY, "standalone", "router", &connector(broker.port, "route-container"));
    for bad in
        [json!({"prefix": "", "direction": "in"}), json!({"pattern": 7, "direction": "in"}), json!({"direction": "in"})]
    {
        assert_eq!(node.call(&request("CREATE", "config", bad)).status, 400);
    }
    assert_eq!(
        node.call(&request("CREATE", "config", json!({"prefix": "queue", "direction": "in", "containerId": "broker"})))
            .status,
        201
    );
    eventually("the route is active", || node.stat(&["--linkroutes"]).contains(" active"));
    assert_eq!(node.query("router")[0]["linkRouteCount"], 1);
    let mut clients = Clients::default();
    let (_, sender) = (clients.receiver(broker.port, Some("queue.a"), 10), clients.sender(node.port, Some("queue.a")));
    assert_eq!(node.call(&request("DELETE", "config", json!({}))).status, 204);
    clients.queue(sender, None, 5);
    clients.flush(sender);
    let first = node.find("router.link", "owningAddr", "M0queue.a");
    let second = node.find("router.link", "identity", first["peer"].as_str().unwrap());
    assert_eq!(
        [&first["acceptedCount"], &second["deliveryCount"], &node.query("router")[0]["deliveriesEgressRouteContainer"]],
        [5; 3]
    );
    assert_ne!(first["linkDir"], second["linkDir"]);
    clients.sender(node.port, Some("queue.a"));
    assert_eq!(links_at(&broker), 2, "new links are message-routed");
}

#[test]
fn a_connection_scoped_route_belongs_to_its_connection() {
    let node = Node::start(RINGWAY, "standalone", "router", "");
    let create = request("CREATE", "connection", json!({"pattern": "jobs.*", "direction": "in"}));
    let mut services = vec![Clients::default(), Clients::default()];
    services.iter_mut().for_each(|service| assert_eq!(service.call(node.port, "$management", &create).status, 201));
    assert_eq!(node.query("router.connection.linkRoute").len(), 0);
    assert_eq!(node.call(&request("DELETE", "connection", json!({}))).status, 404);
    for count in [2, 1, 0] {
        wait_for_destinations(&node, &["Ejobs.*"], count);
        services.pop();
    }
}

/// The memory limit has room for one round's links, so a leak of half their size would refuse a later round's.
#[test]
fn five_thousand_routed_links_come_and_go_without_a_leak() {
    let broker = start_broker();
    let quiet = section("log", "module: DEFAULT; enable: warning+");
    let node = Node::start(RINGWAY, "standalone", "router; memoryLimit: 48m", &(route_to(&broker) + &quiet));
    wait_for_destinations(&node, &["Cqueue", "Dqueue"], 1);
    let link_count = |node: &Node| node.query("router")[0]["linkCount"].as_u64().unwrap();
    for _ in 0..4 {
        let (mut clients, address) = (Clients::default(), Some("queue.a"));
        clients.connect(node.port, "client");
        let attach = |number: u32| {
            clients.attach(
                Source { address, ..Source::default() },
                Target { address, ..Target::default() },
                (number > 100).then_some(1),
            )
        };
        let links: Vec<_> = (0..5000).map(attach).collect();
        clients.until("all are attached", |clients| links.iter().all(|link| clients[*link].is_attached));
        assert!(link_count(&broker) >= 5002);
        drop(clients);
        eventually("only the query's links are left", || link_count(&broker) == 2 && link_count(&node) == 2);
    }
}

#[test]
fn a_thousand_transactions_commit_or_roll_back_over_two_routers() {
    let port = free_port();
    let sections = listener(port, "route-container")
        + &routes("prefix: queue; containerId: broker")
        + &routes("prefix: $coordinator; containerId: broker");
    let far = Node::start(RINGWAY, "interior", "far", &sections);
    let near = Node::start(
        RINGWAY,
        "interior",
        "near",
        &(connector(far.router_port, "inter-router") + &routes("prefix: queue") + &routes("prefix: $coordinator")),
    );
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/brokers/link_routes/transactions.py");
    let output = Command::new("/usr/bin/python3")
        .args([script, &near.port.to_string(), &port.to_string(), "1000"])
        .output()
        .unwrap();
    assert_eq!(
        String::from_utf8_lossy(&output.stdout).trim(),
        "666 committed, 334 rolled back",
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
}
