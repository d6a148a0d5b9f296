//! Management requests that are sent without waiting for their replies.

use crate::harness::{Clients, Link, Node, Program};
use ringway::client::management::{Reply, Request};
use ringway::outcome::StateKind::{Accepted, Rejected};

const COUNT: usize = 300;

/// Queues `COUNT` requests on a new connection. Returns the links of the requests and of the replies.
fn pipeline(clients: &mut Clients, node: &Node, agent: &str, reply_credit: u32) -> (Link, Link) {
    let (replies, requests) = (clients.receiver(node.port, None, reply_credit), clients.sender(node.port, Some(agent)));
    let reply_to = clients[replies].address.clone().unwrap();
    let request = Request::new("GET-TYPES");
    clients[requests].queue.extend((0..COUNT).map(|number| request.encode(agent, &reply_to, number as u64)));
    (requests, replies)
}

fn assert_all_answered(node: &Node, agent: &str) {
    let clients = &mut Clients::default();
    let (requests, replies) = pipeline(clients, node, agent, 4);
    clients.flush(requests);
    assert_eq!(clients[requests].count(Accepted), COUNT);
    clients.until("every request is answered", |clients| clients[replies].received.len() == COUNT);
    assert!(clients[replies].received.iter().all(|reply| Reply::decode(reply).unwrap().status == 200));
}

#[test]
fn a_client_with_a_small_prefetch_gets_every_reply() {
    let node = Node::start(Program::Ringway(2), "standalone", "A", "");
    // Reply addresses fall on either shard.
    (0..4).for_each(|_| assert_all_answered(&node, "$management"));
}

#[test]
fn a_client_of_another_router_gets_every_reply() {
    let far = Node::interior(Program::Ringway(2), "B", &[]);
    let near = Node::interior(Program::Ringway(2), "A", &[&far]);
    near.wait_for_route("B", 1);
    far.wait_for_route("A", 1);
    assert_all_answered(&near, &far.management_address());
}

#[test]
fn a_client_that_takes_no_replies_is_rejected_and_others_are_served() {
    let node = Node::start(Program::Ringway(2), "standalone", "A", "");
    let clients = &mut Clients::default();
    let (requests, _) = pipeline(clients, &node, "$management", 0);
    clients.until("replies wait", |clients| clients[requests].count(Accepted) == 64);
    assert_eq!(clients.call(node.port, "$management", &Request::new("GET-TYPES")).status, 200);
    clients.flush(requests);
    assert_eq!([Accepted, Rejected].map(|outcome| clients[requests].count(outcome)), [64, COUNT - 64]);
}
