//! Addresses, user ids and tenants.

use super::*;
use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed, TestRunner};

fn restricted(router: &str, listener: &str, changes: Json) -> Server {
    Server::start(router, listener, &(policy("") + &vhost("$default", "", everybody(changes))))
}

fn spellings(address: &str) -> [String; 6] {
    ["@", "/@", "@/", "@.", "amqp:/@", "amqps://public:1/@"].map(|form| form.replace('@', address))
}

#[test]
fn every_spelling_of_an_address_gets_the_same_answer() {
    // The last two rules match the raw text of some spellings of forbidden addresses.
    let rules = "public, amqp*, secret/*";
    let server = restricted("", "", json!({"sources": rules, "targets": rules}));
    let mut raw = server.session("", "").unwrap();
    for address in spellings("public") {
        assert!(may_send(&mut raw, &address) && may_receive(&mut raw, &address), "{address}");
    }
    let link = raw.attach(anonymous_attach(0));
    let forbidden = ["secret", "secret/", "$management", "_local/$management", "$events.threshold"];
    for (id, address) in (0..).zip(forbidden.into_iter().flat_map(spellings)) {
        assert!(!may_send(&mut raw, &address) && !may_receive(&mut raw, &address), "{address}");
        send(&mut raw, &link, id, &message("", &address, ""));
        expect_denied(&mut raw, id);
    }
    assert_eq!(server.query("policy")[0]["totalDenials"], 90);
}

#[test]
fn special_links_need_their_permissions() {
    let server = restricted(
        "",
        "",
        json!({"allowAnonymousSender": false, "allowDynamicSource": false,
        "allowWaypointLinks": false, "allowFallbackLinks": false}),
    );
    let mut raw = server.session("", "").unwrap();
    assert!(!is_allowed(&mut raw, anonymous_attach(0)));
    server.expect_log("based on allowAnonymousSender");
    assert_eq!(["", "/", "amqp:/", "q"].map(|address| may_send(&mut raw, address)), [false, false, false, true]);
    assert!(!is_allowed(&mut raw, receiver_attach("r", 0, "").with(attach::SOURCE, dynamic_source())));
    for name in ["qd.waypoint", "qd.waypoint.2", "qd.fallback"] {
        let fields = Frame::new(TARGET).with(0, "q").with(6, Value::Array(vec![symbol("queue"), symbol(name)])).fields;
        assert!(!is_allowed(&mut raw, sender_attach("s", 0, "").with(attach::TARGET, described(TARGET, fields))));
    }
}

#[test]
fn wildcards_in_a_user_name_are_plain_text() {
    let users = ["*", "#", "a*", "$management"];
    let files = Files::with_users(&users);
    let rules = json!({"targets": "inbox.${user}, ${user}", "sources": null, "sourcePattern": "${user}.#, *.${user}"});
    let server = restricted(&files.setting(), REQUIRED, rules);
    for user in users {
        let (mut raw, own) = (server.session(user, "").unwrap(), format!("inbox.{user}"));
        assert!(may_send(&mut raw, &own) && may_receive(&mut raw, &own), "{user}");
        for address in ["inbox.ann", "ann.x", "ann", "inbox.${user}", "$management"] {
            assert!(!may_send(&mut raw, address) && !may_receive(&mut raw, address), "{user}: {address}");
        }
    }
}

#[test]
fn closing_a_connection_needs_its_permission() {
    let server = restricted("", "", json!({"allowAdminStatusUpdate": false}));
    let mut raw = server.session("", "").unwrap();
    let row = server.find("connection", "container", "client");
    let close =
        format!("manage update --type connection --identity {} adminStatus=deleted", row["identity"].as_str().unwrap());
    assert_fails(tool(server.router.port, &close, ""), "Forbidden");
    raw.expect_alive(1);
    tool(server.admin, &close, "").unwrap();
    raw.expect_close("amqp:connection:forced");
}

/// Random bursts reach the batch path, the single-message path, held messages and other shards.
#[test]
fn exactly_the_permitted_messages_arrive() {
    let server = restricted("flowControl: capacity", "", json!({"targets": "open.*"}));
    let one =
        (prop::sample::select(&["", "anonymous", "anonymous", "root"][..]), prop::bool::weighted(0.8), 0..120usize);
    let case = (any::<bool>(), 0..8, 0..8, prop::collection::vec(one, 1..16));
    let config = Config {
        cases: 60,
        max_shrink_iters: 0,
        rng_seed: RngSeed::Fixed(30),
        failure_persistence: None,
        ..Config::default()
    };
    let serial = std::cell::Cell::new(0);
    let result = TestRunner::new(config).run(&case, |(is_anonymous, home, queue, burst)| {
        let open = format!("open.{queue}.{}", serial.replace(serial.get() + 1));
        let (mut consumer, mut raw) = (server.session("", "admin").unwrap(), server.session("", "").unwrap());
        consumer.attach_consumer(0, &open, 100);
        consumer.attach_consumer(1, "closed", 100);
        raw.attach_sender(1, &format!("open.home{home}"));
        let link = raw.attach(if is_anonymous { anonymous_attach(0) } else { sender_attach("s", 0, &open) });
        let (mut frames, mut expected) = (Vec::new(), Vec::new());
        for (id, (user, is_open, cut)) in (0..).zip(burst) {
            let header = described(0x70, vec![true.into()]).to_bytes();
            let bytes = [header, message(user, if is_open { &open } else { "closed" }, &id.to_string())].concat();
            let (head, tail) = bytes.split_at(cut.min(bytes.len()));
            frames.push(transfer_frame(0, id, head).with(transfer::MORE, !tail.is_empty()));
            frames.extend((!tail.is_empty()).then(|| transfer_frame(0, id, tail)));
            expected.push(Some(if user != "root" && (is_open || !is_anonymous) { ACCEPTED } else { REJECTED }));
        }
        raw.wait_for_limit(&link, expected.len() as u32);
        raw.send_all(&frames);
        for id in (0..expected.len()).filter(|id| expected[*id] == Some(ACCEPTED)) {
            expect_body(&mut consumer, &id.to_string());
        }
        let mut outcomes = vec![None; expected.len()];
        while outcomes.contains(&None) {
            let frame = raw.expect(DISPOSITION);
            let first = frame.number(disposition::FIRST) as usize;
            let last = frame.field(disposition::LAST).number().map_or(first, |last| last as usize);
            outcomes[first..=last].fill(frame.field(disposition::STATE).code());
        }
        prop_assert_eq!(outcomes, expected);
        consumer.close();
        Ok(())
    });
    result.unwrap();
}

#[test]
fn tenants_cannot_reach_each_other() {
    let server = Server::start("", "multiTenant: yes", "");
    for address in ["q", "_q", "$management"] {
        let [mut red, mut blue, mut sender] = ["red", "blue", "red"].map(|tenant| server.session("", tenant).unwrap());
        assert_eq!(red.attach_consumer(0, address, 20).source_address(), address);
        blue.attach_consumer(0, address, 20);
        let link = sender.attach(anonymous_attach(0));
        for (id, to) in (0..).zip(spellings(address)) {
            send(&mut sender, &link, id, &message("", &to, &to));
            expect_body(&mut red, &to);
            sender.expect_outcomes(id, id, ACCEPTED);
        }
        let paths = ["", "/", "//", "../", "amqp:/", "_local/", "_topo/0/router.under.test/"];
        for (id, path) in (6..).zip(paths) {
            send(&mut sender, &link, id, &message("", &format!("{path}blue/{address}"), ""));
            assert_ne!(sender.expect_outcome(id).code(), Some(ACCEPTED));
        }
        assert!(server.find("connection", "tenant", "blue/").is_object());
        blue.close();
    }
    let mut raw = server.session("", "red").unwrap();
    let shared = ["_local/$events.threshold", "_topo/0/other/$events.threshold", "_local/q"];
    assert_eq!(shared.map(|address| may_receive(&mut raw, address)), [false, false, true]);
    for tenant in ["blue/x", "/blue", "amqp:", "_local"] {
        assert!(server.session("", tenant).is_none(), "{tenant}");
    }
}

#[test]
fn logins_and_policy_apply_over_websocket() {
    let files = Files::with_users(&["ann"]);
    let server =
        restricted(&files.setting(), "http: yes; authenticatePeer: yes; multiTenant: yes", json!({"sources": "q"}));
    let converse = |password: &str, until: &str| {
        let stream = std::net::TcpStream::connect(server.router.address()).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        let url = format!("ws://{}/", server.router.address()).parse().unwrap();
        let request = tungstenite::ClientRequestBuilder::new(url).with_sub_protocol("amqp");
        let (mut socket, _) = tungstenite::client(request, stream).unwrap();
        let login = init("PLAIN", &format!("\0ann\0{password}")).to_bytes();
        let frames =
            [open_frame("browser"), begin_frame(), receiver_attach("a", 0, "q"), receiver_attach("b", 1, "other")];
        let frames = frames.map(|frame| frame.to_bytes()).concat();
        socket.send([&SASL_HEADER[..], &login, &AMQP_HEADER, &frames].concat().into()).unwrap();
        server.expect_log(until);
        socket
    };
    converse("wrong", "wrong password for user 'ann'");
    let _socket = converse(PASSWORD, "DENY AMQP Attach receiver link 'other' for user 'ann', rhost '127.0.0.1:");
    wait_until("the tenant's address", || server.find("router.address", "name", "M0$default/q").is_object());
}

#[test]
fn a_rejected_message_returns_its_credit() {
    let sections = policy("defaultVhost: admin") + &section("address", "prefix: all; distribution: multicast");
    let server = Server::start("", "linkCapacity: 4", &sections);
    for address in ["q1", "q2", "q3", "all.1", "all.2", "all.3"] {
        let [mut consumer, mut raw] = [(); 2].map(|()| server.session("", "").unwrap());
        consumer.attach_consumer(0, address, 2);
        raw.attach_sender(1, "home");
        let link = raw.attach_sender(0, address);
        for id in 0..20 {
            send(&mut raw, &link, id, &message("root", "", ""));
            expect_denied(&mut raw, id);
        }
        send(&mut raw, &link, 20, &message("", "", "valid"));
        expect_body(&mut consumer, "valid");
    }
}

/// The rules that docs/policy.md gives for management of the local router only.
#[test]
fn targets_keep_a_user_from_the_management_of_other_routers() {
    let group = json!({"targets": null, "targetPattern": "$management, _topo/0/*/temp/*, _edge/*/temp/*"});
    let server = restricted("mode: interior; id: near", "", group);
    let mut raw = server.session("", "").unwrap();
    assert!(may_send(&mut raw, "$management"));
    let link = raw.attach(anonymous_attach(0));
    for (id, router) in (0..).zip(["_topo/0/far", "amqp:/_topo/all/far", "_topo/0/all", "/_edge/far"]) {
        let address = format!("{router}/$management");
        assert!(!may_send(&mut raw, &address), "{address}");
        send(&mut raw, &link, id, &message("", &address, ""));
        expect_denied(&mut raw, id);
    }
}
