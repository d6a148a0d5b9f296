//! Admission, resource limits, statistics and run-time changes.

use super::*;

#[test]
fn connection_limits_hold_across_shards() {
    let files = Files::with_users(&["ann", "bob"]);
    let vhosts = vhost("v", "maxConnections: 8; maxConnectionsPerUser: 6", everybody(json!({})))
        + &vhost("w", "maxConnectionsPerHost: 5", everybody(json!({"maxConnectionsPerHost": 1})));
    let server = &Server::start(&files.setting(), REQUIRED, &(policy("") + &vhosts));
    let rush = |user: &str, hostname: &str| -> Vec<Raw> {
        std::thread::scope(|scope| {
            let clients = [(); 10].map(|()| scope.spawn(move || server.session(user, hostname)));
            clients.into_iter().filter_map(|client| client.join().unwrap()).collect()
        })
    };
    let mut anns = rush("ann", "v");
    // The first link moves a connection to the shard of its address.
    anns.iter_mut().enumerate().for_each(|(index, raw)| drop(raw.attach_receiver(0, &format!("q{index}"))));
    let (bobs, others) = (rush("bob", "v"), rush("bob", "w"));
    assert_eq!([anns.len(), bobs.len(), others.len()], [6, 2, 1]);
    let statistics = server.find("vhostStats", "hostname", "v");
    assert_eq!((&statistics["connectionsCurrent"], &statistics["connectionsDenied"]), (&json!(8), &json!(12)));
    assert_eq!(statistics["perUserState"]["bob"].as_array().unwrap().len(), 2);
    for (view, text) in [("--vhoststats", "bob"), ("--vhosts", "admin"), ("--vhostgroups", "all"), ("-p", " 21\n")] {
        let table = tool(server.admin, &format!("stat {view}"), "").unwrap();
        assert!(table.contains(text), "{table}");
    }
    anns.pop().unwrap().close();
    assert!(server.session("bob", "v").is_some());
    drop((anns, bobs));
    wait_until("lost connections are released", || {
        server.find("vhostStats", "hostname", "v")["connectionsCurrent"] == 0
    });
}

#[test]
fn the_global_limit_needs_no_vhosts() {
    let server = Server::start("", "", &section("policy", "maxConnections: 3"));
    // The start-up probes may still count at first.
    let mut open = Vec::new();
    wait_until("three connections", || {
        open.extend(server.session("", ""));
        open.len() == 3
    });
    assert!(server.session("", "").is_none());
    server.expect_log("based on global connection count");
}

#[test]
fn vhost_group_and_host_decide_admission() {
    let files = Files::with_users(&[]);
    files.write("v.json", &json!([["vhost", {"hostname": "file", "groups": everybody(json!({}))}]]).to_string());
    let sections = [
        policy(&format!("enableVhostNamePatterns: yes; policyDir: {}", files.path(""))),
        vhost("*.shop", "aliases: store, mall", everybody(json!({"remoteHosts": "127.0.0.0-127.0.0.9"}))),
        vhost("far.shop", "", everybody(json!({"remoteHosts": "127.0.0.2, ::1"}))),
        vhost("no-hosts", "", json!({"all": {"users": "*"}})),
        vhost("no-users", "", json!({"$default": {"remoteHosts": "*"}})),
        vhost("guests", "allowUnknownUser: yes", json!({"$default": {"remoteHosts": "localhost"}})),
    ];
    let server = Server::start("", "", &sections.concat());
    for hostname in ["file", "a.shop", "mall", "guests"] {
        assert!(server.session("", hostname).is_some(), "{hostname}");
    }
    for hostname in ["", "a.b.shop", "far.shop", "no-hosts", "no-users"] {
        assert!(server.session("", hostname).is_none(), "{hostname}");
        server.expect_log(&format!("vhost '{hostname}': "));
    }
    assert!(!may_send(&mut server.session("", "guests").unwrap(), "q"));
    assert_eq!(server.query("vhost").len(), 7);
}

#[test]
fn sessions_links_and_message_sizes_are_limited() {
    let limits =
        json!({"maxSessions": 1, "maxSenders": 6, "maxReceivers": 0, "maxFrameSize": 2048, "maxSessionWindow": 8192});
    let server = Server::start("", "", &(policy("maxMessageSize: 500") + &vhost("$default", "", everybody(limits))));
    let (mut raw, answer) = Raw::open_with(&server.router, open_frame("client"));
    assert_eq!([answer.number(open::MAX_FRAME_SIZE), answer.number(open::CHANNEL_MAX)], [2048, 0]);
    assert_eq!(raw.begin(0).number(begin::INCOMING_WINDOW), 4);
    let links: Vec<Link> = (0..6).map(|handle| raw.attach_sender(handle, &format!("q{handle}"))).collect();
    raw.begin(1);
    raw.expect_error(END, END_ERROR, LIMIT_EXCEEDED);
    assert_eq!(try_attach(&mut raw, sender_attach("s", 9, "q")).unwrap_err(), LIMIT_EXCEEDED);
    assert_eq!(try_attach(&mut raw, receiver_attach("r", 9, "q")).unwrap_err(), LIMIT_EXCEEDED);
    raw.detach(&links[5]);
    assert!(may_send(&mut raw, "q"));

    let mut consumer = server.session("", "admin").unwrap();
    consumer.attach_consumer(0, "q0", 10);
    let body = "x".repeat(800 - data_message(&[0; 300]).len());
    send(&mut raw, &links[0], 0, &data_message(body.as_bytes()));
    expect_body(&mut consumer, &body);
    raw.expect_outcomes(0, 0, ACCEPTED);
    send(&mut raw, &links[0], 1, &data_message((body + "x").as_bytes()));
    assert_eq!(raw.expect_outcome(1).field(0).field(0).text(), Some("amqp:link:message-size-exceeded"));
    raw.expect(DETACH);
    raw.expect_close("amqp:connection:forced");
    consumer.expect_alive(1);
    let statistics = server.find("vhostStats", "hostname", "$default");
    for name in ["sessionDenied", "senderDenied", "receiverDenied", "maxMessageSizeDenied"] {
        assert_eq!(statistics[name], 1, "{name}");
    }
}

#[test]
fn changes_apply_to_new_connections() {
    let server = Server::start("", "", &policy(""));
    let edit = |verb: &str, body: Json| {
        tool(server.admin, &format!("manage {verb} --type vhost --name v --stdin"), &body.to_string())
    };
    edit("create", json!({"hostname": "v", "aliases": "a, b", "groups": everybody(json!({"targets": "old"}))}))
        .unwrap();
    let mut before = server.session("", "v").unwrap();
    edit("update", json!({"groups": everybody(json!({"targets": "new"}))})).unwrap();
    assert_fails(edit("update", json!({"aliases": "c, admin"})), "conflicts");
    assert!(server.session("", "c").is_none());
    let mut after = server.session("", "b").unwrap();
    server.manage("delete --type vhost --name v").unwrap();
    assert!(server.session("", "a").is_none());
    assert_eq!(["old", "new"].map(|address| may_send(&mut before, address)), [true, false]);
    assert_eq!(["old", "new"].map(|address| may_send(&mut after, address)), [false, true]);
    edit("create", json!({"hostname": "v", "maxConnections": 2, "groups": everybody(json!({}))})).unwrap();
    assert!(server.session("", "v").is_none());
}

#[test]
fn links_that_routing_refuses_do_not_count() {
    let sections = section("address", "prefix: closed; distribution: unavailable")
        + &policy("")
        + &vhost("v", "", everybody(json!({"maxSenders": 1})));
    let server = Server::start("", "", &sections);
    let mut raw = server.session("", "v").unwrap();
    let mut router_target = vec![Value::Null; 6];
    router_target.push(symbol("qd.router"));
    let special = [
        sender_attach("refused", 0, "_$qd.edge_addr_tracking"),
        sender_attach("refused", 0, "").with(attach::TARGET, described(TARGET, router_target)),
    ];
    // These addresses are on both shards.
    for frame in (0..8).map(|index| sender_attach("refused", 0, &format!("closed.{index}"))).chain(special) {
        assert!(try_attach(&mut raw, frame).is_err_and(|condition| condition != LIMIT_EXCEEDED));
        assert!(may_send(&mut raw, "q"));
    }
}

/// A Ringway edge's heartbeat link gets 250 credits and a session that is exempt from the memory limits.
#[test]
fn a_client_that_claims_to_be_ringway_gets_an_ordinary_heartbeat_link() {
    let server = Server::start("", "", "");
    let claim = Value::Map(vec![(symbol("qd.ringway-role"), "normal".into())]);
    let mut raw = Raw::open_with(&server.router, open_frame("client").with(open::PROPERTIES, claim)).0;
    raw.begin(0);
    let link = raw.attach_sender(0, "_$qd.edge_heartbeat");
    raw.wait_for_limit(&link, 1);
    assert_eq!(raw.limit(&link), Some(2));
}

#[test]
fn tools_say_why_a_connection_was_denied() {
    let server = Server::start("", "", &policy(""));
    for arguments in ["manage query", "stat -g", "load --count 1"] {
        assert_fails(tool(server.router.port, arguments, ""), "connection disallowed by local policy");
    }
}

#[test]
fn groups_can_be_given_as_a_json_argument() {
    let server = Server::start("", "", &policy(""));
    for (command, target) in [("create hostname=v", "old"), ("update", "new")] {
        let groups = everybody(json!({ "targets": target }));
        server.manage(&format!("{command} groups={groups} --type vhost --name v")).unwrap();
        assert_eq!(server.find("vhost", "hostname", "v")["groups"], groups);
        assert!(may_send(&mut server.session("", "v").unwrap(), target));
    }
    assert_fails(server.manage("update --type vhost --name v groups={broken"), "expected a map");
}
