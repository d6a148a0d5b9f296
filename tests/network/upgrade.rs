//! Replacing the routers of a running qdrouterd network. Needs `$QDROUTERD`; also runs `$QDSTAT` if that is set.

use crate::harness::{check_all_traffic, connector, Clients, Load, Node, Program};
use ringway::outcome::StateKind::Accepted;
use std::process::Command;

fn wait_for_ring(ring: &[Node; 4]) {
    for (at, node) in ring.iter().enumerate() {
        for (step, cost) in [(1, 1), (2, 2), (3, 1)] {
            node.wait_for_route(&ring[(at + step) % 4].id, cost);
        }
    }
}

fn check_all_routers_answer(node: &Node) {
    assert_eq!(node.stat(&["--all-routers"]).matches("Router Statistics").count(), 4);
    if let Some(qdstat) = std::env::var_os("QDSTAT") {
        let bus = format!("127.0.0.1:{}", node.port);
        let output =
            Command::new(qdstat).args(["--all-routers", "-nv", "--timeout", "60", "--bus", &bus]).output().unwrap();
        assert_eq!(String::from_utf8_lossy(&output.stdout).matches("(self)").count(), 4, "{output:?}");
    }
}

#[test]
fn a_ring_of_qdrouterd_is_replaced_one_by_one_under_load() {
    let Some(qdrouterd) = Program::qdrouterd() else { return };
    let a = Node::interior(qdrouterd, "A", &[]);
    let b = Node::interior(qdrouterd, "B", &[&a]);
    let c = Node::interior(qdrouterd, "C", &[&b]);
    let d = Node::interior(qdrouterd, "D", &[&c, &a]);
    let mut ring = [a, b, c, d];
    wait_for_ring(&ring);
    for replaced in 0..4 {
        let [next, previous] = [1, 3].map(|step| (replaced + step) % 4);
        let loads = [Load::start(&ring[previous], &ring[next]), Load::start(&ring[next], &ring[previous])];
        ring[replaced].restart(Program::Ringway(1 + replaced as u16));
        wait_for_ring(&ring);
        loads.iter().for_each(Load::wait_for_progress);
        loads.into_iter().for_each(Load::finish);
        for (at, node) in ring.iter().enumerate() {
            check_all_traffic(node, &[&ring[(at + 2) % 4]]);
        }
        check_all_routers_answer(&ring[replaced]);
        check_all_routers_answer(&ring[next]);
    }
    check_all_traffic(&ring[0], &ring.each_ref());
}

#[test]
fn qdrouterd_releases_nothing_for_a_router_that_has_just_joined() {
    let Some(qdrouterd) = Program::qdrouterd() else { return };
    let far = Node::interior(qdrouterd, "far", &[]);
    let near = Node::interior(qdrouterd, "near", &[&far]);
    far.wait_for_route("near", 1);
    let mut clients = Clients::default();
    let senders = [&near, &far].map(|node| clients.sender(node.port, Some("work")));
    senders.into_iter().for_each(|sender| clients.queue(sender, None, 20));
    let joined = Node::interior(Program::Ringway(1), "joined", &[&near]);
    joined.wait_for_route("near", 1);
    clients.receiver(joined.port, Some("work"), 10);
    senders.into_iter().for_each(|sender| clients.flush(sender));
    assert_eq!(senders.map(|sender| clients[sender].count(Accepted)), [20; 2]);
}

#[test]
fn new_addresses_work_at_once_where_paths_differ_by_direction() {
    let Some(qdrouterd) = Program::qdrouterd() else { return };
    // S reaches A through X, and A reaches S through N.
    for old in ["S", "X", "A"] {
        let start = |id, links: &[(&Node, u32)]| {
            let link = |(to, cost): &(&Node, u32)| connector(to.router_port, &format!("inter-router; cost: {cost}"));
            let program = if id == old { qdrouterd } else { Program::Ringway(2) };
            Node::start(program, "interior", id, &links.iter().map(link).collect::<String>())
        };
        let s = start("S", &[]);
        let (x, n) = (start("X", &[(&s, 1)]), start("N", &[(&s, 2)]));
        let a = start("A", &[(&x, 2), (&n, 1)]);
        check_all_traffic(&a, &[&s, &x, &n]);
        let mut clients = Clients::default();
        for address in ["one", "two", "three"] {
            let sender = clients.sender(a.port, Some(address));
            clients.queue(sender, None, 20);
            clients.receiver(s.port, Some(address), 10);
            clients.flush(sender);
            assert_eq!(clients[sender].count(Accepted), 20, "with qdrouterd as {old}");
        }
    }
}
