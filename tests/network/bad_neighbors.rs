//! A misconfigured or faulty neighbor causes one clear log line and affects only its own connection.

use crate::harness::Program::Ringway;
use crate::harness::{check_all_traffic, connector, eventually, message, Clients, Link, Node};
use crate::support::client::Client;
use ringway::client::management::Request;
use ringway::engine::{Source, Target};
use ringway::outcome::StateKind;
use ringway::wire::performative::Open;
use ringway::wire::Symbols;
use serde_json::{json, Map, Value};
use std::io::Write;
use std::time::{Duration, Instant};

fn control_message(to: &str, opcode: &str, body: Value) -> Vec<u8> {
    Request { properties: Map::new(), body }.with("opcode", opcode).encode(to, "", 0)
}

fn hello(id: &str) -> Vec<u8> {
    control_message("_local/qdhello", "HELLO", json!({"id": id, "pv": 1, "instance": 1, "seen": ["A"]}))
}

/// Attaches the control links of a router X. Returns the incoming and the outgoing one.
fn play_neighbor(a: &Node) -> (Clients, Link, Link) {
    let mut clients = Clients::default();
    clients.connect(a.router_port, "X");
    let capabilities = Symbols::names(&["qd.router"]);
    let (source, target) = (Source { capabilities, ..Source::default() }, Target { capabilities, ..Target::default() });
    let (incoming, outgoing) = (clients.attach(source, target, Some(100)), clients.attach(source, target, None));
    clients.until("A says HELLO", |clients| !clients[incoming].received.is_empty());
    clients[outgoing].sends_settled = true;
    (clients, incoming, outgoing)
}

fn link_state() -> Vec<u8> {
    control_message("_topo/0/A/qdrouter", "LSU", json!({"id": "X", "ls": {"ls_seq": 1, "peers": {"A": 1}}}))
}

#[test]
fn a_control_message_that_does_not_fit_into_memory_is_ignored() {
    let a = Node::start(Ringway(1), "interior", "A; memoryLimit: 16m", "");
    let (mut clients, _, outgoing) = play_neighbor(&a);
    clients[outgoing].queue.extend([message(None, 0, 5 << 20), hello("X"), link_state()]);
    clients.until("the later messages have taken effect", |_| a.log().contains("X via X"));
    a.wait_for_log("Ignoring a control message: memoryLimit");
}

#[test]
fn a_qdrouterd_gets_addresses_only_after_it_has_had_time_to_compute_routes() {
    let a = Node::interior(Ringway(1), "A", &[]);
    let ((mut clients, incoming, outgoing), started) = (play_neighbor(&a), Instant::now());
    clients[outgoing].queue.extend([hello("X"), link_state()]);
    clients.until("X has joined", |_| a.log().contains("X via X"));
    clients.receiver(a.port, Some("work"), 1);
    clients.until("the address is announced", |clients| {
        clients[incoming].received.iter().any(|message| String::from_utf8_lossy(message).contains("M0work"))
    });
    assert!(started.elapsed() > Duration::from_secs(2));
}

#[test]
fn malformed_control_messages_are_ignored() {
    let a = Node::interior(Ringway(2), "A", &[]);
    let b = Node::interior(Ringway(1), "B", &[&a]);
    let (mut clients, _, outgoing) = play_neighbor(&a);
    let to_a = |opcode, body| control_message("_topo/0/A/qdrouter", opcode, body);
    let link_state = link_state();
    clients[outgoing].queue.extend([
        hello("X"),
        message(None, 0, 0),
        to_a("RA", json!({"id": "B", "instance": 7, "ls_seq": "one"})),
        to_a("LSU", json!({"id": "X", "ls": {"ls_seq": 9, "peers": {"A": -1}}})),
        to_a("MAU", json!({"id": "X", "mobile_seq": 1, "exist": [1]})),
        to_a("LSR", json!(["not", "a", "map"])),
    ]);
    clients[outgoing].queue.extend((1..link_state.len()).map(|length| link_state[..length].to_vec()));
    clients[outgoing].queue.push_back(link_state);
    clients.until("the valid message has taken effect", |_| a.log().contains("X via X"));
    assert_eq!(a.log().matches("malformed control message").count(), 1);
    assert!(!a.log().contains("Restart"));
    check_all_traffic(&a, &[&b]);
}

#[test]
fn a_duplicate_router_id_is_refused() {
    let a = Node::interior(Ringway(1), "A", &[]);
    let b = Node::interior(Ringway(1), "B", &[&a]);
    a.wait_for_route("B", 1);
    let twins = ["A", "B"].map(|id| Node::interior(Ringway(1), id, &[&a]));
    twins.iter().for_each(|twin| twin.wait_for_log("duplicate router id"));
    check_all_traffic(&a, &[&b]);
    eventually("A logs each duplicate once", || {
        a.log().matches("Closing router connection: duplicate router id").count() == 2
    });
}

#[test]
fn a_role_mismatch_is_named_at_both_ends() {
    let a = Node::interior(Ringway(1), "A", &[]);
    for (mode, role, port, found) in [
        ("interior", "inter-router", a.port, "normal"),
        ("interior", "inter-router", a.edge_port, "edge"),
        ("edge", "edge", a.router_port, "inter-router"),
    ] {
        let b = Node::start(Ringway(1), mode, "B", &connector(port, role));
        b.wait_for_log("role mismatch");
        a.wait_for_log(&format!("role mismatch: router \"B\" uses role {role}, router \"A\" uses role {found}"));
    }
    assert_eq!(a.query("router.node").len(), 1);
}

#[test]
fn skupper_router_is_refused() {
    let a = Node::interior(Ringway(1), "A", &[]);
    let mut peer = Client::default();
    peer.header();
    peer.open(Open {
        container_id: "S",
        properties: Some(b"\xc1\x1b\x02\xa3\x16qd.annotations-version\x54\x02"),
        ..Open::default()
    });
    let mut stream = std::net::TcpStream::connect(("127.0.0.1", a.router_port)).unwrap();
    stream.write_all(&peer.take_output()).unwrap();
    a.wait_for_log("router \"S\" uses annotations version 2 (skupper-router)");
    eventually("the connection is closed", || a.find("connection", "container", "S").is_null());
}

#[test]
fn clients_cannot_send_to_control_addresses() {
    let a = Node::interior(Ringway(2), "A", &[]);
    let b = Node::interior(Ringway(1), "B", &[&a]);
    a.wait_for_route("B", 1);
    let mut clients = Clients::default();
    let sender = clients.sender(a.port, None);
    for to in
        ["_local/qdhello", "_local/qdrouter", "_topo/0/all/qdrouter", "_topo/0/B/qdrouter", "_topo/0/B/qdrouter.ma"]
    {
        clients[sender].queue.push_back(control_message(
            to,
            "RA",
            json!({"id": "A", "instance": 1, "ls_seq": 9, "mobile_seq": 9}),
        ));
    }
    clients.flush(sender);
    assert_eq!(clients[sender].count(StateKind::Accepted), 0);
    assert!(!b.log().contains("Restart"));
}
