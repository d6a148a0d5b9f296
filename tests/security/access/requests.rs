//! Management requests of restricted clients: where replies may go, and what other routers may be asked.

use super::*;

const LINK_ROUTE: &str = "org.apache.qpid.dispatch.router.connection.linkRoute";

fn map_section(code: u64, entries: &[(&str, &str)]) -> Vec<u8> {
    let map = Value::Map(entries.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect());
    Value::Described(Box::new(code.into()), Box::new(map)).to_bytes()
}

fn request(to: &str, reply_to: &str, properties: &[(&str, &str)], body: &[(&str, &str)]) -> Vec<u8> {
    let head = described(0x73, vec![Value::Null, Value::Null, to.into(), Value::Null, reply_to.into()]);
    [head.to_bytes(), map_section(0x74, properties), map_section(0x77, body)].concat()
}

fn question(to: &str, reply_to: &str) -> Vec<u8> {
    request(to, reply_to, &[("operation", "GET-ANNOTATIONS")], &[])
}

/// A connection with a dynamic address, a sender to a management address and an anonymous sender.
struct Requester {
    raw: Raw,
    reply_to: String,
    senders: [Link; 2],
    sent: u32,
}

impl Requester {
    fn new(server: &Server, hostname: &str, agent: &str) -> Requester {
        let mut raw = server.session("", hostname).unwrap();
        let replies = raw.attach(receiver_attach("replies", 2, "").with(attach::SOURCE, dynamic_source()));
        raw.credit(&replies, 100);
        let senders = [raw.attach_sender(0, agent), raw.attach(anonymous_attach(1))];
        // Credit shows that the agent is reachable.
        raw.wait_for_limit(&senders[0], 1);
        Requester { raw, reply_to: replies.source_address(), senders, sent: 0 }
    }

    /// Sends a request on both links, whole and in small frames, and calls `check` with each delivery id.
    fn send(&mut self, message: &[u8], mut check: impl FnMut(&mut Raw, u32)) {
        for size in [usize::MAX, 7] {
            for link in &self.senders {
                let frame = |piece| transfer_frame(link.handle, self.sent, piece).with(transfer::MORE, true);
                let mut frames: Vec<Frame> = message.chunks(size).map(frame).collect();
                let last = frames.pop().unwrap();
                frames.push(last.with(transfer::MORE, false));
                self.raw.wait_for_limit(link, self.sent / 2 + 1);
                self.raw.send_all(&frames);
                check(&mut self.raw, self.sent);
                self.sent += 1;
            }
        }
    }
}

/// The outcome and the reply arrive in either order.
fn expect_answer(raw: &mut Raw, _id: u32) {
    let mut frames = [raw.receive(), raw.receive()];
    frames.sort_by_key(|frame| frame.code);
    assert_eq!((frames[0].code, frames[1].field(disposition::STATE).code()), (TRANSFER, Some(ACCEPTED)));
}

/// Returns the router `near`, whose vhost `red` has this group, and its interior neighbor `far`.
fn network(mode: &str, role: &str, listener: &str, group: Json) -> [Server; 2] {
    let endpoint = format!("host: 127.0.0.1; port: {}; role: {role}", free_port());
    let far = Server::start("mode: interior; id: far", "", &section("listener", &endpoint));
    let sections = section("connector", &endpoint) + &policy("") + &vhost("red", "", everybody(group));
    let near = Server::start(&format!("mode: {mode}; id: near"), listener, &sections);
    near.wait_for_router("far");
    [near, far]
}

#[test]
fn replies_go_only_to_own_dynamic_addresses_and_permitted_targets() {
    let group = json!({"targets": "$management, _local/$management, _topo/0/far/$management, inbox"});
    for (listener, local, inbox, forbidden) in [
        ("", "/$management/", "inbox", ["secret", "amqp://inbox/secret", "inbox//", "$management"]),
        ("multiTenant: yes", "_local/$management", "red/inbox", ["inbox", "blue/inbox", "red/secret", "red//inbox"]),
    ] {
        let [near, far] = network("interior", "inter-router", listener, group.clone());
        for (server, agent) in [(&near, local), (&far, "amqp:/_topo/0/far/$management")] {
            let [mut client, other] = [(); 2].map(|()| Requester::new(&near, "red", agent));
            // This may move the connection to another shard.
            assert!(may_receive(&mut client.raw, &format!("home{}", agent.len())));
            for reply_to in forbidden.into_iter().chain([other.reply_to.as_str()]) {
                client.send(&question(agent, reply_to), expect_denied);
            }
            client.send(&question(agent, &client.reply_to), expect_answer);
            other.raw.close();

            let mut consumer = open_at(server.admin, open_frame("consumer"));
            consumer.begin(0);
            consumer.attach_consumer(0, inbox, 4);
            // With a second consumer elsewhere, the replies could go to either.
            wait_until("one consumer", || {
                server.find("router.address", "name", &format!("M0{inbox}"))["remoteCount"] == 0
            });
            client.send(&question(agent, inbox), |raw, id| {
                raw.expect_outcomes(id, id, ACCEPTED);
                assert!(String::from_utf8_lossy(&consumer.receive_delivery().1).contains("statusCode"));
            });
        }
        near.expect_log("vhost 'red' based on reply-to address");
        assert_eq!(near.query("policy")[0]["totalDenials"], 40);
    }
}

#[test]
fn permissions_hold_for_requests_to_other_routers() {
    let agent = "_topo/0/far/$management";
    for (mode, role) in [("interior", "inter-router"), ("edge", "edge")] {
        let group = json!({"allowAdminStatusUpdate": false, "allowDynamicLinkRoutes": false});
        let [near, far] = network(mode, role, "", group);
        let (mut bystander, mut client) = (far.session("", "").unwrap(), Requester::new(&near, "red", agent));
        let row = far.find("connection", "container", "client");
        let (identity, reply_to) = (row["identity"].as_str().unwrap(), client.reply_to.clone());
        let ask = |properties: &[(&str, &str)], body: &[(&str, &str)]| request(agent, &reply_to, properties, body);
        let close = |operation| {
            ask(
                &[("operation", operation), ("type", "connection"), ("identity", identity)],
                &[("adminStatus", "deleted")],
            )
        };
        let route = [("pattern", "q"), ("direction", "in"), ("type", "router.connection.linkRoute")];
        for denied in [
            close("UPDATE"),
            close("update"),
            [close("UPDATE"), b"malformed".to_vec()].concat(),
            ask(&[("operation", "READ"), ("operation", "UPDATE")], &[("adminStatus", "deleted")]),
            ask(&[("operation", "CREATE"), ("type", LINK_ROUTE)], &route[..2]),
            ask(&[("operation", "CREATE")], &route),
        ] {
            client.send(&denied, expect_denied);
        }
        near.expect_log("based on allowAdminStatusUpdate");
        near.expect_log("based on allowDynamicLinkRoutes");
        client.send(&ask(&[("operation", "QUERY"), ("entityType", LINK_ROUTE)], &[]), expect_answer);
        client.send(&ask(&[("operation", "UPDATE"), ("name", "log/AGENT")], &[("enable", "info+")]), expect_answer);
        bystander.expect_alive(1);

        near.manage("update --type vhost --name vhost/red aliases=127.0.0.1").unwrap();
        let close = format!("manage update -r far --type connection --identity {identity} adminStatus=deleted");
        assert_fails(tool(near.router.port, &close, ""), "disallowed by local policy");
        tool(near.admin, &close, "").unwrap();
        bystander.expect_close("amqp:connection:forced");
    }
}

#[test]
fn a_read_only_group_changes_no_router() {
    let [near, far] = network("interior", "inter-router", "", json!({"allowManagementChanges": false}));
    for (server, agent) in
        [(&near, "$management"), (&near, "_topo/0/near/$management"), (&far, "_topo/0/far/$management")]
    {
        let mut client = Requester::new(&near, "red", agent);
        let reply_to = client.reply_to.clone();
        let ask = |operation| {
            request(
                agent,
                &reply_to,
                &[("operation", operation), ("type", "router.config.address")],
                &[("prefix", "p")],
            )
        };
        for operation in ["CREATE", "update", "DELETE", "RELOAD", "PROFILE"] {
            client.send(&ask(operation), expect_denied);
        }
        for operation in ["QUERY", "read", "GET-ANNOTATIONS"] {
            client.send(&ask(operation), expect_answer);
        }
        assert!(server.query("router.config.address").is_empty());
    }
    near.expect_log("based on allowManagementChanges");
}
