//! Replays what a real qdrouterd sent, so that compatibility is tested where none is installed.
//!
//! In each recording a qdrouterd named Q connects to a Ringway named A. Q has a consumer on `down` and sends one
//! message to `up`. To record again, run this module's ignored test with `$QDROUTERD` set.

use crate::harness::{connector, Clients, Link, Node, Program};
use crate::support::client::{Client, Received};
use base64::prelude::{Engine, BASE64_STANDARD};
use ringway::wire::frame::TYPE_AMQP;
use ringway::wire::performative::{Flow, Performative};
use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};

fn path(mode: &str) -> String {
    format!("{}/tests/network/recordings/qdrouterd-{mode}.txt", env!("CARGO_MANIFEST_DIR"))
}

/// Starts A with a consumer on `up`. Also returns the port and the role for a router in this mode.
fn start_ringway(mode: &str) -> (Node, Clients, Link, (u16, &'static str)) {
    let (node, mut clients) = (Node::interior(Program::Ringway(2), "A", &[]), Clients::default());
    let up = clients.receiver(node.port, Some("up"), 10);
    let entry = if mode == "edge" { (node.edge_port, "edge") } else { (node.router_port, "inter-router") };
    (node, clients, up, entry)
}

/// Relays one connection to `port` and returns the frames of the side that connected.
fn relay(listener: &TcpListener, port: u16) -> Vec<Received> {
    let (mut near, mut far) = (listener.accept().unwrap().0, TcpStream::connect(("127.0.0.1", port)).unwrap());
    let (mut from, mut to) = (far.try_clone().unwrap(), near.try_clone().unwrap());
    std::thread::spawn(move || std::io::copy(&mut from, &mut to));
    let (mut parser, mut buffer) = (Client::default(), [0; 4096]);
    while let Ok(count @ 1..) = near.read(&mut buffer) {
        parser.feed(&buffer[..count]);
        far.write_all(&buffer[..count]).unwrap();
    }
    parser.frames()
}

#[test]
#[ignore = "rewrites the recordings"]
fn record() {
    let Some(qdrouterd) = Program::qdrouterd() else { return };
    for mode in ["interior", "edge"] {
        let (a, mut clients, up, (port, role)) = start_ringway(mode);
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut q = Node::start(qdrouterd, mode, "Q", &connector(listener.local_addr().unwrap().port(), role));
        let recorder = std::thread::spawn(move || relay(&listener, port));
        clients.receiver(q.port, Some("down"), 10);
        let (to_down, to_up) = (clients.sender(a.port, Some("down")), clients.sender(q.port, Some("up")));
        clients.queue(to_up, None, 1);
        clients.until("both addresses are known", |clients| {
            clients[to_down].credit() > 0 && clients[up].received.len() == 1
        });
        q.kill();
        let frames =
            recorder.join().unwrap().into_iter().filter(|frame| frame.frame_type == TYPE_AMQP && !frame.is_heartbeat());
        let lines: Vec<_> = frames
            .map(|frame| format!("{} {} {}\n", frame.brief(), frame.channel, BASE64_STANDARD.encode(&frame.body)))
            .collect();
        std::fs::write(path(mode), lines.concat()).unwrap();
    }
}

/// Plays Q's part and collects A's frames.
struct Player {
    stream: TcpStream,
    codec: Client,
    frames: Vec<Received>,
}

impl Player {
    /// Exchanges pending bytes. Returns whether any frame from A so far satisfies the predicate.
    fn has_seen(&mut self, predicate: impl FnMut(&Received) -> bool) -> bool {
        self.stream.write_all(&self.codec.take_output()).unwrap();
        let mut buffer = [0; 4096];
        while let Ok(count @ 1..) = self.stream.read(&mut buffer) {
            self.codec.feed(&buffer[..count]);
        }
        self.frames.extend(self.codec.frames().into_iter().filter(|frame| !frame.is_heartbeat()));
        self.frames.iter().any(predicate)
    }

    fn has_payload(&mut self, text: &str) -> bool {
        self.has_seen(|frame| frame.payload().windows(text.len()).any(|window| window == text.as_bytes()))
    }
}

fn replay(mode: &str, expected_payloads: &[&str]) {
    let (a, mut clients, up, (port, _)) = start_ringway(mode);
    let mut player = Player {
        stream: TcpStream::connect(("127.0.0.1", port)).unwrap(),
        codec: Client::default(),
        frames: Vec::new(),
    };
    player.stream.set_nonblocking(true).unwrap();
    player.codec.header();
    let mut credited = BTreeSet::new();
    for line in std::fs::read_to_string(path(mode)).unwrap().lines() {
        let fields: Vec<&str> = line.split(' ').collect();
        let (channel, body) = (fields[1].parse().unwrap(), BASE64_STANDARD.decode(fields[2]).unwrap());
        match Performative::decode(&body).unwrap().0 {
            // These count A's deliveries during the recording, which differ from those now.
            Performative::Flow(flow) if credited.insert((channel, flow.handle)) => {
                player.codec.flow(channel, Flow { next_incoming_id: None, ..flow });
            }
            Performative::Flow(_) | Performative::Disposition(_) => {}
            Performative::Transfer(transfer) => {
                let is_credit = |frame: &Received| {
                    frame.channel == channel
                        && matches!(frame.performative(), Performative::Flow(flow) if flow.handle == Some(transfer.handle))
                };
                clients.until("A grants credit", |_| player.has_seen(is_credit));
                player.codec.frame_raw(TYPE_AMQP, channel, &body);
            }
            _ => player.codec.frame_raw(TYPE_AMQP, channel, &body),
        }
    }
    let to_down = clients.sender(a.port, Some("down"));
    clients.queue(to_down, Some("from a client of A"), 1);
    for text in expected_payloads.iter().chain(&["from a client of A"]) {
        clients.until(&format!("A sends {text:?}"), |_| player.has_payload(text));
    }
    clients.until("Q's message arrives", |clients| clients[up].numbers() == [0]);
    assert!(!player.has_seen(|frame| matches!(frame.performative().name(), "detach" | "end" | "close")));
    assert!(!a.log().contains("malformed"));
}

#[test]
fn an_interior_qdrouterd_joins() {
    replay("interior", &["HELLO", "LSU", "x-opt-qd.to"]);
}

#[test]
fn an_edge_qdrouterd_joins() {
    replay("edge", &["M0up"]);
}
