//! Edge routers with real interior routers. The pairings with qdrouterd need `$QDROUTERD`.

use crate::harness::Program::{self, Ringway};
use crate::harness::{check_all_traffic, connector, eventually, listener, message, section, Clients, Link, Load, Node};
use crate::support::amqp::{detach, detach_frame, receiver_attach, ATTACH, DETACH};
use crate::support::raw::Raw;
use crate::support::router::{free_port, Router, PLAIN, QUIET};
use ringway::engine::{Source, Target};
use ringway::outcome::StateKind::{Accepted, Released};
use ringway::wire::Symbols;
use std::net::{Shutdown, TcpListener, TcpStream};
use std::time::{Duration, Instant};

fn check_pairing(edge: Program, interior: Program) {
    let a = Node::interior(interior, "A", &[]);
    let b = Node::interior(interior, "B", &[&a]);
    let [near, sibling] = ["E1", "E2"].map(|id| Node::edge(edge, id, &[&a]));
    let broker = Node::start(Ringway(1), "standalone", "broker", "");
    let routes = ["in", "out"]
        .map(|direction| section("linkRoute", &format!("prefix: routed; containerId: broker; direction: {direction}")));
    let connectors = connector(b.edge_port, "edge") + &connector(broker.port, "route-container");
    let far = Node::start(edge, "edge", "E3", &(connectors + &routes.concat()));
    a.wait_for_route("B", 1);
    check_all_traffic(&near, &[&sibling]);
    check_all_traffic(&near, &[&far]);
    check_all_traffic(&a, &[&near]);
    check_all_traffic(&near, &[&near, &a, &far]);

    eventually("the link routes are known", || {
        ["Crouted", "Drouted"].iter().all(|key| a.find("router.address", "name", key)["remoteCount"] == 1)
    });
    let mut clients = Clients::default();
    let (receiver, sender) =
        (clients.receiver(sibling.port, Some("routed.q"), 10), clients.sender(near.port, Some("routed.q")));
    clients.queue(sender, None, 20);
    clients.flush(sender);
    assert_eq!(clients[receiver].numbers(), Vec::from_iter(0..20));
    assert_eq!(broker.find("router.address", "name", "M0routed.q")["deliveriesIngress"], 20);
    assert!(!a.log().contains("Lost heartbeat"));
}

#[test]
fn ringway_edges_with_ringway_interiors() {
    check_pairing(Ringway(2), Ringway(3));
}

#[test]
fn single_shard_edges_and_interiors() {
    check_pairing(Ringway(1), Ringway(1));
}

#[test]
fn ringway_edges_with_qdrouterd_interiors() {
    Program::qdrouterd().inspect(|qdrouterd| check_pairing(Ringway(2), *qdrouterd));
}

#[test]
fn qdrouterd_edges_with_ringway_interiors() {
    Program::qdrouterd().inspect(|qdrouterd| check_pairing(*qdrouterd, Ringway(2)));
}

/// The control: the checks ask for nothing that qdrouterd does not do by itself.
#[test]
fn qdrouterd_edges_with_qdrouterd_interiors() {
    Program::qdrouterd().inspect(|qdrouterd| check_pairing(*qdrouterd, *qdrouterd));
}

#[test]
fn stat_shows_all_interiors_from_an_edge() {
    let a = Node::interior(Ringway(1), "A", &[]);
    let b = Node::interior(Ringway(1), "B", &[&a]);
    let edge = Node::edge(Ringway(1), "E", &[&b]);
    b.wait_for_route("A", 1);
    eventually("A can reply to E", || !a.find("router.address", "name", "HE").is_null());
    assert_eq!(edge.stat(&["-n", "--all-routers"]).matches("(self)").count(), 2);
}

#[test]
fn local_traffic_continues_without_an_uplink() {
    let mut interior = Node::interior(Ringway(1), "A", &[]);
    let edge = Node::edge(Ringway(2), "E", &[&interior]);
    let local = Load::start(&edge, &edge);
    interior.kill();
    edge.wait_for_log("to interior lost");
    local.wait_for_progress();
    let mut clients = Clients::default();
    let (waiting, anonymous) = (clients.sender(edge.port, Some("remote")), clients.sender(edge.port, None));
    clients.queue(anonymous, Some("remote"), 1);
    clients.queue(anonymous, Some("_topo/0/A/$management"), 1);
    clients.flush(anonymous);
    assert_eq!((clients[anonymous].count(Released), clients[waiting].credit()), (2, 0));

    interior.restart(Ringway(1));
    let receiver = clients.receiver(interior.port, Some("remote"), 10);
    clients.queue(waiting, None, 1);
    clients.until("the waiting sender gets through", |clients| clients[receiver].received.len() == 1);
    local.finish();
}

#[test]
fn an_edge_fails_over_to_its_standby() {
    let hub = Node::interior(Ringway(1), "H", &[]);
    let mut interiors = ["A", "B"].map(|id| Node::interior(Ringway(2), id, &[&hub]));
    let edge = Node::edge(Ringway(2), "E", &interiors.each_ref());
    let loads = [Load::start(&edge, &hub), Load::start(&hub, &edge)];
    let is_active = |node: &Node| edge.find("connection", "container", &node.id)["active"].as_bool();
    for _ in 0..2 {
        eventually("both uplinks are open", || interiors.iter().all(|node| is_active(node).is_some()));
        interiors.sort_by_key(is_active);
        assert_eq!(interiors.each_ref().map(is_active), [Some(false), Some(true)]);
        assert_eq!(edge.stat(&["-e"]).lines().filter(|line| line.trim_end().ends_with("yes")).count(), 1);
        interiors[1].kill();
        loads.iter().for_each(Load::wait_for_progress);
        interiors[1].restart(Ringway(1));
    }
    loads.into_iter().for_each(Load::finish);
}

#[test]
fn credit_follows_a_consumer_on_another_edge() {
    let interior = Node::interior(Ringway(2), "A", &[]);
    let edges = ["E1", "E2", "E3"].map(|id| Node::edge(Ringway(1), id, &[&interior]));
    let mut clients = Clients::default();
    let senders: Vec<Link> = (0..20).map(|at| clients.sender(edges[at % 2].port, Some("q"))).collect();
    senders.iter().for_each(|sender| clients.queue(*sender, None, 300));
    let consumer = clients.stalled_receiver(edges[2].port, "q", 10);
    clients.until("every sender has sent", |clients| senders.iter().all(|sender| clients[*sender].sent > 0));
    let started = Instant::now();
    clients.until("the consumer is full", |clients| {
        clients[consumer].received.len() == 10 && started.elapsed() > Duration::from_secs(1)
    });
    let taken: u32 = senders.iter().map(|sender| clients[*sender].sent).sum();
    assert!(taken <= 100, "{taken} messages were taken");
    check_all_traffic(&edges[0], &[&edges[2]]);
}

fn attach_receiver(clients: &mut Clients, address: &str, capabilities: &[&str]) -> Link {
    let source = Source { address: Some(address), capabilities: Symbols::names(capabilities), ..Source::default() };
    clients.attach(source, Target::default(), Some(32))
}

fn attach_sender(clients: &mut Clients, address: Option<&str>) -> Link {
    clients.attach(Source::default(), Target { address, ..Target::default() }, None)
}

/// Connects as qdrouterd's edges do, apart from heartbeats. Returns the downlink and the tracking link.
fn play_edge(clients: &mut Clients, port: u16, id: &str) -> (Link, Link) {
    clients.connect(port, id);
    attach_sender(clients, None);
    (
        attach_receiver(clients, id, &["qd.router-edge-downlink"]),
        attach_receiver(clients, "_$qd.edge_addr_tracking", &[]),
    )
}

#[test]
fn a_message_never_returns_to_its_edge() {
    let interior = Node::interior(Ringway(2), "A", &[]);
    for address in ["balanced.q", "closest.q", "multicast.q"] {
        let mut clients = Clients::default();
        play_edge(&mut clients, interior.edge_port, address);
        let (own, sender) = (attach_receiver(&mut clients, address, &[]), attach_sender(&mut clients, Some(address)));
        clients.queue(sender, None, 1);
        clients.flush(sender);
        let other = clients.receiver(interior.port, Some(address), 2);
        clients.queue(sender, None, 50);
        clients.flush(sender);
        assert_eq!([Released, Accepted].map(|outcome| clients[sender].count(outcome)), [1, 50], "{address}");
        assert_eq!([own, other].map(|link| clients[link].received.len()), [0, 50], "{address}");
    }
}

#[test]
fn tracking_reports_consumers_elsewhere() {
    let (interior, mut clients, mut others) =
        (Node::interior(Ringway(2), "A", &[]), Clients::default(), Clients::default());
    let (_, tracking) = play_edge(&mut clients, interior.edge_port, "E");
    attach_receiver(&mut clients, "q", &[]);
    attach_sender(&mut clients, Some("q"));
    others.receiver(interior.port, Some("q"), 1);
    clients.until("the consumer is reported", |clients| clients[tracking].received.len() == 1);
    drop(others);
    clients.until("its loss is reported", |clients| clients[tracking].received.len() == 2);
    // The lists ["M0q", true] and ["M0q", false].
    assert_eq!(clients[tracking].received, [b"\0Sw\xc0\x07\x02\xa1\x03M0q\x41", b"\0Sw\xc0\x07\x02\xa1\x03M0q\x42"]);
}

#[test]
fn a_second_edge_with_the_same_id_is_refused_until_the_first_is_gone() {
    let interior = Node::interior(Ringway(3), "A", &[]);
    let mut first = Node::edge(Ringway(2), "E", &[&interior]);
    eventually("the first has its downlink", || !interior.find("router.address", "name", "HE").is_null());
    let second = Node::edge(Ringway(1), "E", &[&interior]);
    [&interior, &second].into_iter().for_each(|node| node.wait_for_log("duplicate edge id"));
    let mut clients = Clients::default();
    let (downlink, _) = play_edge(&mut clients, interior.edge_port, "E");
    clients.until("a qdrouterd is refused too", |clients| clients[downlink].is_ended);

    let [kept, taken_over] = [&first, &second].map(|edge| clients.receiver(edge.port, None, 10));
    let sender = clients.sender(interior.port, None);
    clients.queue(sender, clients[kept].address.clone().as_deref(), 100);
    clients.flush(sender);
    assert_eq!(clients[kept].received.len(), 100);
    assert!(!first.log().contains("to interior lost"));
    first.kill();
    clients.probe(sender, clients[taken_over].address.clone().as_deref(), |clients| {
        !clients[taken_over].received.is_empty()
    });
}

/// Relays the next connection to `port`. Returns both sockets, which stay open until they are dropped.
fn relay(listener: &TcpListener, port: u16) -> [TcpStream; 2] {
    let ends = [listener.accept().unwrap().0, TcpStream::connect(("127.0.0.1", port)).unwrap()];
    for direction in [[0, 1], [1, 0]] {
        let [mut from, mut to] = direction.map(|end| ends[end].try_clone().unwrap());
        std::thread::spawn(move || std::io::copy(&mut from, &mut to));
    }
    ends
}

#[test]
fn a_reconnecting_edge_replaces_its_half_open_connection() {
    let (interior, listener) = (Node::interior(Ringway(3), "A", &[]), TcpListener::bind("127.0.0.1:0").unwrap());
    let edge = Node::start(Ringway(1), "edge", "E", &connector(listener.local_addr().unwrap().port(), "edge"));
    let [near, _half_open] = relay(&listener, interior.edge_port);
    eventually("the edge has its downlink", || !interior.find("router.address", "name", "HE").is_null());
    near.shutdown(Shutdown::Both).unwrap();
    let _second = relay(&listener, interior.edge_port);
    interior.wait_for_log("has moved to another connection");
    check_all_traffic(&interior, &[&edge]);
    assert!(!interior.log().contains("duplicate"));
}

#[test]
#[ignore = "run by tests/long"]
fn a_duplicate_edge_id_at_another_interior_is_logged() {
    let a = Node::interior(Ringway(2), "A", &[]);
    let b = Node::interior(Ringway(3), "B", &[&a]);
    let _edges = [("unique", &a), ("E", &a), ("E", &b)].map(|(id, interior)| Node::edge(Ringway(1), id, &[interior]));
    [&a, &b].into_iter().for_each(|node| node.wait_for_log("Duplicate edge id \"E\""));
    assert_eq!(a.log().matches("Duplicate edge id").count(), 1);
}

#[test]
fn a_diverted_sender_keeps_its_credit_after_anonymous_messages() {
    let rule = section("address", "prefix: jobs; enableFallback: yes");
    let interior = Node::start(Ringway(1), "interior", "A", &rule);
    let edge = Node::start(Ringway(1), "edge", "E", &(rule + &connector(interior.edge_port, "edge")));
    let mut clients = Clients::default();
    clients.connect(interior.port, "store");
    attach_receiver(&mut clients, "jobs", &["qd.fallback"]);
    let anonymous = clients.sender(edge.port, None);
    clients.probe(anonymous, Some("jobs"), |clients| clients[anonymous].count(Accepted) > 0);
    let sender = clients.sender(edge.port, Some("jobs"));
    clients.queue(sender, None, 600);
    clients.flush(sender);
    assert_eq!(clients[sender].count(Accepted), 600);
}

#[test]
fn a_client_cannot_pose_as_an_edge() {
    let (interior, mut clients) = (Node::interior(Ringway(1), "A", &[]), Clients::default());
    let (downlink, tracking) = play_edge(&mut clients, interior.port, "E");
    clients.until("both links are refused", |clients| clients[downlink].is_ended && clients[tracking].is_ended);
    assert!(interior.find("router.address", "name", "HE").is_null());
}

#[test]
fn a_heartbeat_receiver_is_refused_without_an_error() {
    let router = Router::start(PLAIN);
    let mut raw = Raw::session(&router, "client");
    // The second round shows that the name and the handle are free again.
    for _ in 0..2 {
        raw.send(&receiver_attach("heartbeats", 0, "_$qd.edge_heartbeat"));
        assert_eq!(raw.receive().code, ATTACH);
        let frame = raw.receive();
        assert_eq!((frame.code, frame.condition(detach::ERROR)), (DETACH, None));
        raw.send(&detach_frame(0));
    }
}

#[test]
fn only_a_silent_edge_is_disconnected() {
    let (interior, mut clients) = (Node::interior(Ringway(1), "A", &[]), Clients::default());
    let edge = Node::edge(Ringway(1), "alive", &[&interior]);
    let (downlink, _) = play_edge(&mut clients, interior.edge_port, "silent");
    let heartbeats = attach_sender(&mut clients, Some("_$qd.edge_heartbeat"));
    clients[heartbeats].sends_settled = true;
    clients.queue(heartbeats, None, 1);
    // qdrouterd waits for this flow.
    clients
        .until("the credit is renewed", |clients| (clients[heartbeats].sent, clients[heartbeats].credit()) == (1, 2));
    clients.until("the connection is closed", |clients| clients[downlink].is_ended);
    interior.wait_for_log("Lost heartbeat from container silent");
    assert!(!edge.log().contains("to interior lost"));
}

#[test]
fn one_interior_holds_two_thousand_edges_in_linear_memory() {
    ringway::shard::raise_descriptor_limit().unwrap();
    let port = free_port();
    let interior = Node::start(Ringway(2), "interior", "A", &(listener(port, "edge; idleTimeoutSeconds: 0") + QUIET));
    let (mut clients, mut edges, mut resident) = (Clients::default(), Vec::new(), vec![interior.resident_kib()]);
    for number in 1..=2000 {
        let (downlink, tracking) = play_edge(&mut clients, port, &format!("E{number}"));
        attach_sender(&mut clients, Some("samples"));
        let commands = attach_receiver(&mut clients, "multicast.commands", &[]);
        edges.push((downlink, tracking, commands));
        if number % 100 == 0 {
            clients.until("the edges are attached", |clients| edges.iter().all(|edge| clients[edge.2].is_attached));
        }
        resident.extend((number % 1000 == 0).then(|| interior.resident_kib()));
    }
    clients.receiver(interior.port, Some("samples"), 100);
    let sender = clients.sender(interior.port, None);
    clients.queue(sender, Some("multicast.commands"), 1);
    clients[sender].queue.extend((1..=2000).map(|number| message(Some(&format!("_edge/E{number}/x")), number, 0)));
    clients.flush(sender);
    clients.until("every edge learns of the consumer", |clients| {
        edges.iter().all(|edge| clients[edge.1].received.len() == 1)
    });
    for (number, (downlink, _, commands)) in (1..).zip(edges) {
        assert_eq!([downlink, commands].map(|link| clients[link].numbers()), [[number], [0]]);
    }
    println!("resident KiB with 0, 1000 and 2000 edges: {resident:?}");
    assert!(resident.windows(2).all(|pair| pair[1] < pair[0] + 1000 * 48), "{resident:?}");
}

#[test]
fn an_idle_edge_is_small() {
    let interior = Node::interior(Ringway(1), "A", &[]);
    let edge = Node::start(Ringway(1), "edge", "E", &connector(interior.edge_port, "edge"));
    edge.wait_for_log("to interior established");
    let resident = edge.resident_kib();
    println!("resident KiB: {resident}");
    // An unoptimized binary has several times as much code.
    assert!(resident <= if cfg!(debug_assertions) { 40 << 10 } else { 16 << 10 }, "{resident} KiB");
}
