//! Traffic patterns that must work in every network.

use super::{eventually, message, Clients, Link, Node};
use ringway::client::management::Request;
use ringway::outcome::StateKind::Accepted;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::Arc;
use std::thread::JoinHandle;

fn unique_address(prefix: &str) -> String {
    static NEXT: AtomicUsize = AtomicUsize::new(0);
    format!("{prefix}.{}", NEXT.fetch_add(1, Relaxed))
}

/// Checks every distribution, streaming, replies and management from one router to others.
pub fn check_all_traffic(from: &Node, to: &[&Node]) {
    // In parallel, because qdrouterd takes a second to announce each address.
    std::thread::scope(|scope| {
        for prefix in ["closest", "balanced", "multicast"] {
            for is_anonymous in [false, true] {
                scope.spawn(move || check_distribution(from, to, &unique_address(prefix), is_anonymous));
            }
        }
    });
    for node in to {
        check_reply_path(from, node);
        check_reply_path(node, from);
        let request = Request::to_node("QUERY").with("entityType", "org.apache.qpid.dispatch.router");
        let request = Request { body: serde_json::json!({"attributeNames": ["id"]}), ..request };
        let reply = Clients::default().call(from.port, &node.management_address(), &request);
        assert_eq!(reply.body["results"][0][0], *node.id);
    }
}

fn check_distribution(from: &Node, to: &[&Node], address: &str, is_anonymous: bool) {
    let mut clients = Clients::default();
    let receivers: Vec<Link> = to.iter().map(|node| clients.receiver(node.port, Some(address), 20)).collect();
    let (target, named) = if is_anonymous { (None, Some(address)) } else { (Some(address), None) };
    let sender = clients.sender(from.port, target);
    let copies = if address.starts_with("multicast") { to.len() } else { 1 };
    clients.probe(sender, named, |clients| {
        receivers.iter().filter(|link| !clients[**link].received.is_empty()).count() >= copies
    });

    let (first, accepted) = (clients[sender].sent, clients[sender].count(Accepted));
    clients.queue(sender, named, 50);
    clients[sender].queue.push_back(message(named, first + 50, 600_000));
    clients.flush(sender);
    let context = format!("from {} to {address}, anonymous: {is_anonymous}", from.id);
    assert_eq!(clients[sender].count(Accepted) - accepted, 51, "{context}");
    let mut numbers: Vec<u32> =
        receivers.iter().flat_map(|link| clients[*link].numbers()).filter(|number| *number >= first).collect();
    numbers.sort_unstable();
    assert_eq!(numbers, (first..=first + 50).flat_map(|number| vec![number; copies]).collect::<Vec<_>>(), "{context}");
}

fn check_reply_path(server: &Node, requester: &Node) {
    let mut clients = Clients::default();
    let replies = clients.receiver(requester.port, None, 10);
    let reply_to = clients[replies].address.clone();
    let anonymous = clients.sender(server.port, None);
    clients.probe(anonymous, reply_to.as_deref(), |clients| clients[replies].received.len() == 1);
    let targeted = clients.sender(server.port, reply_to.as_deref());
    clients.probe(targeted, None, |clients| clients[replies].received.len() == 2);
}

/// Unsettled messages from one sender to one receiver, on a background thread.
pub struct Load {
    received: Arc<AtomicUsize>,
    is_stopping: Arc<AtomicBool>,
    thread: JoinHandle<()>,
}

impl Load {
    pub fn start(from: &Node, to: &Node) -> Load {
        let (received, is_stopping) = (Arc::<AtomicUsize>::default(), Arc::<AtomicBool>::default());
        let (ports, counter, flag) = ([from.port, to.port], received.clone(), is_stopping.clone());
        let load = Load { received, is_stopping, thread: std::thread::spawn(move || run_load(ports, &counter, &flag)) };
        load.wait_for_progress();
        load
    }

    #[track_caller]
    pub fn wait_for_progress(&self) {
        let goal = self.received.load(Relaxed) + 200;
        eventually("messages flow", || self.received.load(Relaxed) >= goal);
    }

    /// Checks that every message got an outcome, none arrived twice and every accepted one arrived.
    pub fn finish(self) {
        self.is_stopping.store(true, Relaxed);
        self.thread.join().unwrap();
    }
}

fn run_load([from, to]: [u16; 2], received: &AtomicUsize, is_stopping: &AtomicBool) {
    let (mut clients, address) = (Clients::default(), unique_address("balanced"));
    let (receiver, sender) = (clients.receiver(to, Some(&address), 50), clients.sender(from, Some(&address)));
    while !is_stopping.load(Relaxed) && !clients[sender].is_ended {
        let in_flight = clients[sender].sent as usize + clients[sender].queue.len() - clients[sender].outcomes.len();
        clients.queue(sender, None, 50 - in_flight as u32);
        clients.pump();
        received.store(clients[receiver].received.len(), Relaxed);
        std::thread::sleep(std::time::Duration::from_millis(5));
    }
    clients.flush(sender);
    let arrived: BTreeSet<u32> = clients[receiver].numbers().into_iter().collect();
    assert_eq!(arrived.len(), clients[receiver].received.len(), "a message arrived twice");
    for (number, outcome) in &clients[sender].outcomes {
        assert!(*outcome != Accepted || arrived.contains(number), "message {number} was accepted but lost");
    }
}
