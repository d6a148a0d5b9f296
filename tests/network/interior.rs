//! Networks of real interior routers.

use crate::harness::Program::Ringway;
use crate::harness::{check_all_traffic, connector, eventually, Clients, Load, Node};
use crate::support::router::QUIET;
use ringway::client::management::Request;
use ringway::engine::{Source, Target};
use ringway::outcome::StateKind;
use serde_json::json;

fn line() -> [Node; 3] {
    let a = Node::interior(Ringway(1), "A", &[]);
    let b = Node::interior(Ringway(2), "B", &[&a]);
    let c = Node::start(Ringway(3), "interior", "C", &connector(b.router_port, "inter-router; cost: 5"));
    a.wait_for_route("C", 6);
    c.wait_for_route("A", 6);
    [a, b, c]
}

#[test]
fn all_traffic_crosses_a_line_of_routers() {
    let [a, b, c] = line();
    check_all_traffic(&a, &[&c]);
    check_all_traffic(&c, &[&a, &b, &c]);
}

#[test]
fn management_shows_the_network() {
    let [a, b, mut c] = line();
    assert_eq!(a.find("router.node", "id", "A")["nextHop"], "(self)");
    assert_eq!(a.find("router.node", "id", "C")["nextHop"], "B");
    eventually("B has A's link state", || b.find("router.node", "id", "C")["validOrigins"] == json!(["A"]));
    assert_eq!(a.query("router")[0]["nodeCount"], 2);
    assert!(a.stat(&["-n"]).lines().any(|line| line.split_whitespace().eq(["C", "B", "-"])));
    assert!(a.stat(&["-n", "-r", "C"]).lines().any(|line| line.split_whitespace().eq(["C", "(self)", "-"])));
    assert_eq!(a.stat(&["--all-routers"]).matches("Router Statistics").count(), 3);
    c.kill();
    eventually("C is forgotten", || a.query("router.node").len() == 2);
}

#[test]
fn a_query_in_qdrouterds_short_form_has_qdrouterds_columns() {
    let a = Node::interior(Ringway(1), "A", &[]);
    let columns = |request: Request| a.call(&request).body["attributeNames"].as_array().unwrap().clone();
    for (entity, count, added) in [("router.address", 21, "depthMessages"), ("router.link", 29, "creditWindow")] {
        let short = || Request::new("QUERY").with("type", entity);
        let all = columns(Request::to_node("QUERY").with("entityType", entity));
        let shared = columns(short());
        assert_eq!((shared.len(), json!(shared[..3])), (count, json!(["name", "identity", "type"])));
        assert!(all.contains(&json!(added)) && !shared.contains(&json!(added)));
        assert_eq!(columns(Request { body: json!({"attributeNames": [added]}), ..short() }), [added]);
    }
    assert_eq!(a.query("router")[0]["presettledDeliveries"], 0, "the router's own replies do not count");
}

#[test]
fn identities_may_be_written_as_in_the_log() {
    let (a, mut clients) = (Node::interior(Ringway(2), "A", &[]), Clients::default());
    clients.receiver(a.port, Some("q"), 1);
    let link = a.find("router.link", "owningAddr", "M0q");
    for (entity, attribute, prefix, wrong) in
        [("connection", "connectionId", 'C', 'L'), ("router.link", "identity", 'L', 'C')]
    {
        let identity = link[attribute].to_string().replace('"', "");
        let read =
            |prefix| a.call(&Request::new("READ").with("type", entity).with("identity", format!("{prefix}{identity}")));
        assert_eq!(read(prefix).body["identity"], identity);
        assert_eq!(read(wrong).status, 404);
    }
}

#[test]
fn traffic_takes_the_other_path_when_a_transit_router_is_killed() {
    let [a, mut b, c] = line();
    let expensive: String = [&a, &c].map(|node| connector(node.router_port, "inter-router; cost: 10")).concat();
    let detour = Node::start(Ringway(2), "interior", "D", &expensive);
    detour.wait_for_route("C", 10);
    let mut clients = Clients::default();
    let (holder, sender) = (clients.receiver(c.port, Some("held"), 10), clients.sender(a.port, Some("held")));
    clients[holder].is_stalled = true;
    clients.queue(sender, None, 10);
    clients.until("the deliveries are unsettled at C", |clients| clients[holder].received.len() == 10);
    let load = Load::start(&a, &c);

    b.kill();
    clients.flush(sender);
    assert_eq!(clients[sender].count(StateKind::Modified), 10);
    a.wait_for_route("C", 20);
    load.wait_for_progress();
    assert!(detour.query("router")[0]["deliveriesTransit"].as_u64() > Some(0));

    b.restart(Ringway(1));
    a.wait_for_route("C", 6);
    load.wait_for_progress();
    load.finish();
}

#[test]
fn a_hundred_thousand_addresses_synchronize() {
    let a = Node::start(Ringway(2), "interior", "A; memoryLimit: 2g", QUIET);
    let mut b = Node::start(Ringway(3), "interior", "B; memoryLimit: 2g", &connector(a.router_port, "inter-router"));
    b.wait_for_route("A", 1);
    let count = |node: &Node| node.query("router")[0]["addrCount"].as_u64().unwrap();
    let mut clients = Clients::default();
    for batch in 0..100 {
        clients.connect(a.port, "consumers");
        let links: Vec<_> = (0..1000)
            .map(|number| {
                clients.attach(
                    Source { address: Some(&format!("q.{batch}.{number}")), ..Source::default() },
                    Target::default(),
                    Some(1),
                )
            })
            .collect();
        clients.until("the consumers are attached", |clients| links.iter().all(|link| clients[*link].is_attached));
    }
    clients.until("B has applied every change", |_| count(&b) > 100_000);
    b.restart(Ringway(1));
    clients.until("B has fetched the whole list", |_| count(&b) > 100_000);
    let sender = clients.sender(b.port, Some("q.99.999"));
    clients.probe(sender, None, |clients| clients[sender].count(StateKind::Accepted) == 1);
    drop(clients);
    eventually("B has forgotten them", || count(&b) < 100);
}
