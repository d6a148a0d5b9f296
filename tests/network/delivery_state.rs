//! Delivery states pass end to end, across shards and routers.

use crate::harness::Node;
use crate::harness::Program::Ringway;
use crate::support::amqp::{self, attach, described, transfer, Value};
use crate::support::mesh::owned_by;
use crate::support::raw::{Raw, AMQP_HEADER};

/// The message format by which the router marks, internally, a message that has a state.
const MARKER_FORMAT: u32 = 0xffff_fe5a;
const MODIFIED: u64 = 0x27;

/// Connects, and binds the connection to one of three shards.
fn client(node: &Node, shard: usize) -> Raw {
    let mut client = Raw::connect_port(node.port);
    client.send_bytes(&AMQP_HEADER);
    client.send(&amqp::open_frame("client"));
    client.read_header();
    client.expect(amqp::OPEN);
    client.begin(0);
    client.attach_receiver(9, &owned_by(shard, 3, "home"));
    client
}

fn check_transfer_states(from: &Node, to: &Node) {
    let state = |number: u32| described(999, vec![number.into()]);
    // The state, the message format and the size of the body.
    let cases = [
        (state(1), 0, 10),
        (Value::Null, 0, 10),
        (state(2), 0, 300_000),
        (state(3), 7, 10),
        (Value::Null, MARKER_FORMAT, 10),
        (state(4), MARKER_FORMAT, 20_000),
    ];
    for (prefix, copies) in [("queue", 1), ("multicast", 3)] {
        for shard in 0..3 {
            let address = owned_by(shard, 3, &format!("{prefix}/state"));
            let mut consumers: Vec<Raw> = (0..copies).map(|shard| client(to, shard)).collect();
            for consumer in &mut consumers {
                consumer.attach_consumer(0, &address, 100);
            }
            let mut sender = client(from, 1);
            let anonymous = amqp::sender_attach("any", 1, "").with(attach::TARGET, described(amqp::TARGET, vec![]));
            let links = [sender.attach_sender(0, &address), sender.attach(anonymous)];
            for (handle, link) in (0..).zip(&links) {
                for (count, (state, format, size)) in (0..).zip(&cases) {
                    sender.wait_for_limit(link, count + 1);
                    let id = handle * cases.len() as u32 + count;
                    let message = amqp::message_to(&address, &vec![7; *size]);
                    let mut parts = message.chunks(10_000).peekable();
                    while let Some(part) = parts.next() {
                        while !sender.has_window(link) {
                            sender.wait_for_flow();
                        }
                        let frame = amqp::transfer_frame(handle, id, part).with(transfer::MORE, parts.peek().is_some());
                        sender
                            .send(&frame.with(transfer::MESSAGE_FORMAT, *format).with(transfer::STATE, state.clone()));
                    }
                    for consumer in &mut consumers {
                        let (first, payload) = consumer.receive_delivery();
                        assert_eq!(first.field(transfer::STATE), state, "{address}, delivery {id}");
                        assert_eq!(first.number(transfer::MESSAGE_FORMAT), *format);
                        assert!(payload == message, "{address}, delivery {id}");
                        consumer.settle(&first, amqp::accepted());
                    }
                    assert_eq!(sender.expect_outcome(id).code(), amqp::accepted().code());
                }
            }
        }
    }
}

fn two_routers() -> [Node; 2] {
    let a = Node::interior(Ringway(3), "A", &[]);
    let b = Node::interior(Ringway(3), "B", &[&a]);
    a.wait_for_route("B", 1);
    b.wait_for_route("A", 1);
    [a, b]
}

#[test]
fn a_transfer_state_crosses_shards() {
    let router = Node::start(Ringway(3), "standalone", "A", "");
    check_transfer_states(&router, &router);
}

#[test]
fn a_transfer_state_crosses_routers() {
    let [a, b] = two_routers();
    check_transfer_states(&a, &b);
}

#[test]
fn modified_keeps_the_consumers_flags() {
    let [a, b] = two_routers();
    let (mut sender, mut consumer) = (client(&a, 0), client(&b, 1));
    consumer.attach_consumer(0, "queue", 10);
    let link = sender.attach_sender(0, "queue");
    for (id, flags) in (0..).zip([&[][..], &[false, true], &[true, false]]) {
        let outcome = described(MODIFIED, flags.iter().map(|&flag| flag.into()).collect());
        sender.wait_for_limit(&link, id + 1);
        sender.send(&amqp::transfer_frame(0, id, &amqp::data_message(b"x")));
        let (first, _) = consumer.receive_delivery();
        consumer.settle(&first, outcome.clone());
        assert_eq!(sender.expect_outcome(id), outcome);
    }
}
