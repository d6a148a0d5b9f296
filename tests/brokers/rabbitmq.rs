//! A real RabbitMQ behind two routers, configured as in `examples/broker`.

use crate::harness::{connector, eventually, message, section, Clients, Node, Program};
use crate::support::programs::Running;
use crate::support::rabbitmq::RabbitMq;
use ringway::outcome::StateKind::Accepted;
use std::collections::BTreeSet;
use std::process::Command;
use std::time::Duration;

const RINGWAY: Program = Program::Ringway(2);

/// Returns the router at the broker and the one for clients. One autolink names a queue that does not exist.
fn routers(broker: &RabbitMq, queue: &str, [back, front]: [Program; 2]) -> [Node; 2] {
    let example = include_str!("../../examples/broker/router.conf");
    let mut sections = example[example.find("connector {").unwrap()..].replace("5672", &broker.port.to_string());
    if back == RINGWAY && broker.queue_prefix() == "/queues/" {
        sections +=
            &section("autoLink", "address: typo; externalAddress: /queues/typo; connection: rabbit; direction: in");
    }
    let sections = sections.replace("/orders", &format!("/{queue}")).replace("/queues/", broker.queue_prefix());
    let back = Node::start(back, "interior", "back", &sections);
    let sections = connector(back.router_port, "inter-router") + &section("address", "prefix: orders; waypoint: yes");
    let front = Node::start(front, "interior", "front", &sections);
    for key in ["M0orders", "Cqueue", "Dqueue"] {
        eventually(&format!("{key} is known"), || front.find("router.address", "name", key)["remoteCount"] == 1);
    }
    [back, front]
}

fn run_example(router: &Node, address: &str) {
    let mut command = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/examples/broker/orders.py"));
    let output =
        Running::start(command.args([&format!("127.0.0.1:{}", router.port), address])).finish(Duration::from_secs(90));
    assert_eq!(output, "the broker accepted 3 orders\nreceived order 0\nreceived order 1\nreceived order 2\n");
}

fn survive_kills(broker: &mut RabbitMq, kills: usize) {
    const DURABLE_HEADER: &[u8] = b"\x00\x53\x70\xc0\x02\x01\x41";
    let [back, front] = routers(broker, "load", [RINGWAY; 2]);
    let mut clients = Clients::default();
    let sender = clients.sender(front.port, Some("orders"));
    let mut receivers = Vec::new();
    for round in 0..=kills as u32 {
        clients[sender].queue.extend(
            (round * 1500..(round + 1) * 1500).map(|number| [DURABLE_HEADER, &message(None, number, 100)].concat()),
        );
        let goal = clients[sender].count(Accepted) + 300;
        clients.until("the broker accepts messages", |clients| clients[sender].count(Accepted) >= goal);
        // Slower than the sender, so that the queue is not empty when the broker dies.
        receivers.push(clients.receiver(front.port, Some("orders"), 1));
        clients.until("the broker delivers", |clients| !clients[receivers[round as usize]].received.is_empty());
        let connection =
            back.find("connection", "role", "route-container")["identity"].as_str().unwrap().parse::<u64>().unwrap();
        let links = back
            .query("router.link")
            .into_iter()
            .filter(|link| link["connectionId"].to_string().trim_matches('"') == connection.to_string());
        let mut addresses: Vec<String> =
            links.map(|link| link["owningAddr"].as_str().unwrap_or_default().to_owned()).collect();
        // The autolink to the missing queue has a link during each retry.
        addresses.retain(|address| address.ends_with("orders"));
        addresses.sort();
        assert_eq!(addresses, ["M0orders", "M1orders"], "each autolink is attached once");
        if round < kills as u32 {
            clients.pump();
            std::thread::scope(|scope| {
                let restart = scope.spawn(|| broker.restart());
                while !restart.is_finished() {
                    clients.pump();
                }
            });
        }
    }
    clients.flush(sender);
    receivers.push(clients.receiver(front.port, Some("orders"), 200));
    let accepted = clients[sender].outcomes.iter().filter(|(_, outcome)| **outcome == Accepted);
    let mut missing: BTreeSet<u32> = accepted.map(|(number, _)| *number).collect();
    clients.until("every accepted message has arrived", |clients| {
        for number in receivers.iter().flat_map(|link| clients[*link].numbers()) {
            missing.remove(&number);
        }
        missing.is_empty()
    });
}

fn start_broker() -> RabbitMq {
    RabbitMq::start(&["waypoint0", "waypoint1", "routed0", "routed1", "load"].map(String::from))
}

fn use_queues(broker: &RabbitMq, number: usize, programs: [Program; 2]) {
    let [_back, front] = routers(broker, &format!("waypoint{number}"), programs);
    run_example(&front, "orders");
    run_example(&front, &format!("queue.routed{number}"));
}

#[test]
fn clients_use_a_queue_by_waypoint_and_link_route_and_lose_nothing_when_it_is_killed() {
    let mut broker = start_broker();
    use_queues(&broker, 0, [RINGWAY; 2]);
    survive_kills(&mut broker, std::env::var("RINGWAY_KILLS").map_or(2, |kills| kills.parse().unwrap()));
}

#[test]
fn either_router_can_be_a_qdrouterd() {
    let Some(qdrouterd) = Program::qdrouterd() else { return };
    let broker = start_broker();
    use_queues(&broker, 0, [RINGWAY, qdrouterd]);
    use_queues(&broker, 1, [qdrouterd, RINGWAY]);
}
