//! Policy and tenants when the consumer is on another router.

use super::*;

/// Annotations are kept, so the client can try to steer its messages with `x-opt-qd.to`.
fn tenants_hold(mode: &str, role: &str) {
    let (files, port) = (Files::with_users(&["router"]), free_port());
    let listener = section("listener", &format!("host: 127.0.0.1; port: {port}; role: {role}; {REQUIRED}"));
    let routers = vhost("$default", "", everybody(json!({"allowUserIdProxy": true})));
    let far = Server::start(
        &format!("mode: interior; id: far; {}", files.setting()),
        "",
        &(listener + &policy("") + &routers),
    );
    let connector = section(
        "connector",
        &format!("port: {port}; role: {role}; saslUsername: router; saslPassword: pass:{PASSWORD}"),
    );
    let sections = connector + &policy("") + &vhost("red", "", everybody(json!({"targets": "q, _topo/*"})));
    let near = Server::start(&format!("mode: {mode}; id: near"), "multiTenant: yes; stripAnnotations: no", &sections);

    near.wait_for_router("far");
    let (mut own, mut foreign) = (far.session("", "").unwrap(), far.session("", "").unwrap());
    for (handle, address) in (0..).zip(["blue/q", "q", "red/secret"]) {
        foreign.attach_consumer(handle, address, 10);
    }
    own.attach_consumer(0, "red/q", 10);
    let reply = own.attach(receiver_attach("reply", 1, "").with(attach::SOURCE, dynamic_source()));
    own.credit(&reply, 10);
    let steered = |to: &str, body: &str| {
        let annotations = Value::Map(vec![(symbol("x-opt-qd.to"), to.into())]);
        [Value::Described(Box::new(0x72u64.into()), Box::new(annotations)).to_bytes(), message("", "q", body)].concat()
    };
    for address in ["q", &reply.source_address()] {
        let mut named = near.session("", "red").unwrap();
        let link = named.attach_sender(0, address);
        for (id, bytes) in (0..).zip([message("anonymous", "blue/q", "named"), steered("blue/q", "named")]) {
            send(&mut named, &link, id, &bytes);
            expect_body(&mut own, "named");
            named.expect_outcomes(id, id, ACCEPTED);
        }
    }
    let mut anonymous = near.session("", "red").unwrap();
    let link = anonymous.attach(anonymous_attach(0));
    for (id, bytes) in (0..).zip([message("", "q", "anonymous"), steered("q", "anonymous")]) {
        send(&mut anonymous, &link, id, &bytes);
        expect_body(&mut own, "anonymous");
        anonymous.expect_outcomes(id, id, ACCEPTED);
    }
    for (id, bytes) in (2..).zip([steered("blue/q", ""), steered("secret", ""), message("root", "q", "")]) {
        send(&mut anonymous, &link, id, &bytes);
        expect_denied(&mut anonymous, id);
    }
    for (id, to) in (5..).zip(["_topo/0/far/blue/q", "_topo/0/all/blue/q"]) {
        send(&mut anonymous, &link, id, &message("", to, ""));
        assert_ne!(anonymous.expect_outcome(id).code(), Some(ACCEPTED));
    }
    foreign.close();
}

#[test]
fn tenants_hold_between_interior_routers() {
    tenants_hold("interior", "inter-router");
}

#[test]
fn tenants_hold_behind_an_edge_router() {
    tenants_hold("edge", "edge");
}

#[test]
fn routed_links_are_checked_and_carry_the_tenant() {
    let broker = Server::start("id: broker", "", "");
    let sections = [
        section("connector", &format!("name: broker; role: route-container; port: {}", broker.router.port)),
        section("linkRoute", "prefix: red; direction: in; connection: broker"),
        policy(""),
        vhost("red", "", everybody(json!({"targets": "q"}))),
    ];
    let server = Server::start("", "multiTenant: yes", &sections.concat());
    wait_until("the link route", || server.query("linkRoute")[0]["operStatus"] == "active");
    let (mut consumer, mut raw) = (broker.session("", "").unwrap(), server.session("", "red").unwrap());
    consumer.attach_consumer(0, "red/q", 10);
    assert!(!may_send(&mut raw, "secret"));
    let link = raw.attach_sender(0, "q");
    send(&mut raw, &link, 0, &message("anonymous", "", "routed"));
    expect_body(&mut consumer, "routed");
    raw.expect_outcomes(0, 0, ACCEPTED);
    send(&mut raw, &link, 1, &message("root", "", ""));
    raw.expect_error(DETACH, detach::ERROR, UNAUTHORIZED);
    consumer.close();
}

#[test]
fn a_routed_url_must_be_allowed_as_the_broker_sees_it() {
    let broker = Server::start("id: broker", "", "");
    let sections = [
        section("connector", &format!("name: broker; role: route-container; port: {}", broker.router.port)),
        section("linkRoute", "prefix: q; direction: in; connection: broker"),
        section("linkRoute", "prefix: q; direction: out; connection: broker"),
        policy(""),
        vhost("v", "", everybody(json!({"targets": "q", "sources": "q"}))),
    ];
    let server = Server::start("", "", &sections.concat());
    wait_until("the link routes", || server.query("linkRoute").iter().all(|route| route["operStatus"] == "active"));
    let url = "queue://secret,a/q";
    for (hostname, address, expected) in [("v", "q", true), ("v", "/q", true), ("v", url, false), ("admin", url, true)]
    {
        let mut raw = server.session("", hostname).unwrap();
        assert_eq!(
            [may_send(&mut raw, address), may_receive(&mut raw, address)],
            [expected; 2],
            "{hostname} {address}"
        );
    }
}

#[test]
fn the_policys_size_limit_holds_on_a_routed_link_with_a_lower_one() {
    let broker = Server::start("id: broker", "maxMessageSize: 300", "");
    let sections = [
        section("connector", &format!("name: broker; role: route-container; port: {}", broker.router.port)),
        section("linkRoute", "prefix: q; direction: in; connection: broker"),
        section("policy", "maxMessageSize: 1000"),
    ];
    let server = Server::start("", "", &sections.concat());
    wait_until("the link route", || server.query("linkRoute")[0]["operStatus"] == "active");
    let mut consumer = broker.session("", "").unwrap();
    consumer.attach_consumer(0, "q", 10);
    for (size, frames) in [(1000, 1), (1000, 5), (1200, 1), (1200, 6)] {
        let mut raw = server.session("", "").unwrap();
        let link = raw.attach_sender(0, "q");
        raw.wait_for_limit(&link, 1);
        let bytes = data_message(&vec![0; size + 300 - data_message(&[0; 300]).len()]);
        for (number, piece) in (1..).zip(bytes.chunks(size / frames)) {
            raw.send(&transfer_frame(0, 0, piece).with(transfer::MORE, number < frames));
        }
        if size > 1000 {
            assert_eq!(raw.expect_outcome(0).code(), Some(REJECTED));
            raw.expect(DETACH);
            raw.expect_close("amqp:connection:forced");
        } else {
            raw.expect_error(DETACH, detach::ERROR, "amqp:link:message-size-exceeded");
            raw.expect_alive(1);
        }
    }
    assert_eq!(server.query("policy")[0]["maxMessageSizeDenied"], 2);
}
