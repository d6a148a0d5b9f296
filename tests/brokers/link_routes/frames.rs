//! One router between a client and a broker that both speak frame by frame.

use super::routes;
use crate::harness::{eventually, section};
use crate::support::amqp::*;
use crate::support::raw::{Link, Raw};
use crate::support::router::Router;
use std::time::Duration;

const PROPERTIES: usize = 13;
const TRANSACTIONAL_STATE: u64 = 0x34;

struct Route {
    client: Raw,
    broker: Raw,
    /// The incoming window of the broker's sessions.
    window: u32,
    router: Router,
}

impl Route {
    fn new(listener: &str, sections: &str) -> Route {
        let sections = routes("prefix: queue; containerId: broker") + sections;
        let router = Router::start_as(&format!("role: route-container\n{listener}"), &sections, &["--shards", "2"]);
        let broker = Raw::open(&router, "broker");
        eventually("the routes are active", || router.log().contains("Link Route Activated"));
        let mut client = Raw::open_with(&router, open_frame("client").with(open::HOSTNAME, "tenant")).0;
        client.begin(0);
        Route { client, broker, window: WIDE_WINDOW, router }
    }

    /// The next attach at the broker, which uses the router's channel and handle numbers as its own.
    fn forwarded(&mut self) -> Frame {
        let frame = self.broker.receive();
        if frame.code != BEGIN {
            return frame;
        }
        self.broker.send(
            &begin_frame()
                .on(frame.channel)
                .with(begin::REMOTE_CHANNEL, frame.channel)
                .with(begin::INCOMING_WINDOW, self.window),
        );
        self.broker.expect(ATTACH)
    }

    /// Returns the client's end and the broker's.
    fn attach(&mut self, frame: &Frame) -> (Link, Link) {
        self.client.send(frame);
        let forwarded = self.forwarded();
        self.broker.send(&echo(&forwarded));
        (link(frame, self.client.expect(ATTACH)), link(&forwarded, forwarded.clone()))
    }

    /// The broker gives credit, and the client has it.
    fn credit(&mut self, (near, far): &(Link, Link), credit: u32) {
        self.broker.send(&self.broker.link_flow(far, credit).with(flow::INCOMING_WINDOW, self.window));
        self.client.wait_for_limit(near, credit);
    }

    fn expect_refusal(&mut self, frame: Frame, condition: &str) {
        let link = self.client.attach(frame);
        self.client.expect_error(DETACH, detach::ERROR, condition);
        self.client.send(&detach_frame(link.handle));
    }
}

fn echo(attach: &Frame) -> Frame {
    attach.clone().with(attach::ROLE, !attach.field(attach::ROLE).is_true()).with(attach::INITIAL_DELIVERY_COUNT, 0u32)
}

fn link(own: &Frame, attach: Frame) -> Link {
    Link {
        channel: own.channel,
        handle: own.number(attach::HANDLE),
        peer_channel: attach.channel,
        peer_handle: attach.number(attach::HANDLE),
        attach,
    }
}

fn map(key: &str, value: &str) -> Value {
    Value::Map(vec![(symbol(key), value.into())])
}

fn error(condition: &str) -> Value {
    described(ERROR, vec![symbol(condition), "why".into(), map("detail", "kept")])
}

fn durable_source() -> Value {
    let filter = map("selector", "colour = 'red'");
    described(
        SOURCE,
        vec![
            "queue.a".into(),
            2u32.into(),
            symbol("never"),
            Value::Null,
            Value::Null,
            Value::Null,
            symbol("copy"),
            filter,
            released(),
        ],
    )
}

#[test]
fn termini_properties_and_modes_pass_both_ways() {
    let mut route = Route::new("", "");
    let asked = receiver_attach("sub", 3, "")
        .with(attach::SOURCE, durable_source())
        .with(attach::RECEIVER_SETTLE_MODE, 1u8)
        .with(PROPERTIES, map("priority", "high"));
    let (near, far) = route.attach(&asked);
    assert_eq!(far.attach.field(attach::NAME).text(), Some("sub@client"));
    for field in [attach::SOURCE, attach::TARGET, attach::RECEIVER_SETTLE_MODE, PROPERTIES] {
        assert_eq!([far.attach.field(field), near.attach.field(field)], [asked.field(field); 2]);
    }
    drop(route.client);
    let lost = route.broker.expect_error(DETACH, detach::ERROR, "qd:routed-link-lost");
    assert!(!lost.field(detach::CLOSED).is_true(), "closing would delete the subscription");
}

#[test]
fn tags_formats_and_states_pass_both_ways() {
    let mut route = Route::new("", "");
    let links = route.attach(&sender_attach("s", 0, "queue.a"));
    route.credit(&links, 7);
    assert_eq!(route.client.limit(&links.0), Some(7));
    let rejected = described(REJECTED, vec![error("amqp:not-allowed")]);
    for (id, tag) in (0..).zip([&b""[..], b"t", &[9; 32]]) {
        route.client.send(
            &transfer_frame(0, 100 + id, b"opaque")
                .with(transfer::DELIVERY_TAG, tag)
                .with(transfer::MESSAGE_FORMAT, id),
        );
        let (first, bytes) = route.broker.receive_delivery();
        assert_eq!(
            (first.field(transfer::DELIVERY_TAG), first.number(transfer::MESSAGE_FORMAT), &bytes[..]),
            (&tag.into(), id, &b"opaque"[..])
        );
        route.broker.send(&disposition_frame(id, id, false, rejected.clone()));
        let heard = route.client.expect(DISPOSITION);
        assert_eq!((heard.number(disposition::FIRST), heard.field(disposition::STATE)), (100 + id, &rejected));
        assert!(!heard.field(disposition::SETTLED).is_true());
        route
            .client
            .send(&disposition_frame(100 + id, 100 + id, true, Value::Null).with(disposition::ROLE, ROLE_SENDER));
        assert!(route.broker.expect(DISPOSITION).field(disposition::SETTLED).is_true());
    }
    route.client.send(&transfer_frame(0, 103, b""));
    assert_eq!(route.client.expect_outcome(103).code(), Some(REJECTED), "an empty delivery does not reach the broker");
    route.client.wait_for_limit(&links.0, 8);
}

#[test]
fn a_detach_and_its_answer_pass_with_their_errors() {
    let mut route = Route::new("", "");
    for (asks_to_close, closes) in [(false, false), (false, true), (true, true)] {
        let (_, far) = route.attach(&receiver_attach("r", 0, "queue.a"));
        route
            .client
            .send(&detach_frame(0).with(detach::CLOSED, asks_to_close).with(detach::ERROR, error("client:bye")));
        let asked = route.broker.expect(DETACH);
        assert_eq!(
            (asked.field(detach::CLOSED).is_true(), asked.field(detach::ERROR)),
            (asks_to_close, &error("client:bye"))
        );
        route
            .broker
            .send(&detach_frame(far.handle).with(detach::CLOSED, closes).with(detach::ERROR, error("broker:busy")));
        let answer = route.client.expect(DETACH);
        assert_eq!(
            (answer.field(detach::CLOSED).is_true(), answer.field(detach::ERROR)),
            (closes, &error("broker:busy"))
        );
    }
}

#[test]
fn case_26_losing_either_end_affects_only_its_routed_links() {
    let mut route = Route::new("", "");
    route.attach(&sender_attach("s", 0, "queue.a"));
    route.client = Raw::session(&route.router, "second");
    route.broker.expect_error(DETACH, detach::ERROR, "qd:routed-link-lost");
    route.attach(&sender_attach("s", 0, "queue.a"));
    route.client.attach_consumer(1, "plain", 1);
    route.broker = Raw::open(&route.router, "not-the-broker");
    route.client.expect_error(DETACH, detach::ERROR, "qd:routed-link-lost");
    route.expect_refusal(sender_attach("again", 2, "queue.a"), "qd:no-route-to-dest");
    let plain = route.client.attach_sender(3, "plain");
    route.client.wait_for_limit(&plain, 1);
    route.client.send(&transfer_frame(3, 0, &data_message(b"still here")));
    assert_eq!(route.client.receive_delivery().1, data_message(b"still here"));
}

#[test]
fn case_27_a_commit_does_not_overtake_the_work_before_it() {
    let mut route = Route::new("", &routes("prefix: $coordinator; containerId: broker"));
    route.window = 0;
    let work = route.attach(&sender_attach("work", 0, "queue.a"));
    let control = route.attach(&sender_attach("txn", 1, "").with(attach::TARGET, described(COORDINATOR, vec![])));
    assert_eq!(control.1.attach.field(attach::TARGET).code(), Some(COORDINATOR));
    assert_eq!(work.1.channel, control.1.channel, "brokers tie a transaction to its session");
    route.credit(&work, 5);
    route.credit(&control, 1);
    let state = described(TRANSACTIONAL_STATE, vec![b"txn-1"[..].into()]);
    (0..5).for_each(|id| route.client.send(&transfer_frame(0, id, b"work").with(transfer::STATE, state.clone())));
    route.client.send(&transfer_frame(1, 5, b"commit"));
    route.broker.expect_silence(Duration::from_millis(200));
    route.broker.send(&route.broker.session_flow(work.1.channel));
    (0..5).for_each(|_| assert_eq!(*route.broker.receive_delivery().0.field(transfer::STATE), state));
    assert_eq!(route.broker.receive_delivery().1, b"commit");
}

#[test]
fn patterns_prefixes_and_dynamic_nodes_select_and_rename() {
    let mut route = Route::new(
        "",
        &routes("pattern: app.*.jobs; containerId: broker; delExternalPrefix: app.; addExternalPrefix: /queues/"),
    );
    let (near, far) = route.attach(&receiver_attach("r", 0, "app.one.jobs"));
    assert_eq!([near.source_address(), far.source_address()], ["app.one.jobs", "/queues/one.jobs"]);
    assert_eq!(route.client.attach_receiver(1, "app.one.other").source_address(), "app.one.other");
    let dynamic = |address| {
        described(
            SOURCE,
            vec![Value::Null, Value::Null, Value::Null, Value::Null, true.into(), map("x-opt-qd.address", address)],
        )
    };
    route.client.send(&receiver_attach("d", 2, "").with(attach::SOURCE, dynamic("app.two.jobs")));
    let forwarded = route.forwarded();
    assert_eq!(*forwarded.field(attach::SOURCE), dynamic("app.two.jobs"));
    route.broker.send(&echo(&forwarded).with(attach::SOURCE, source("/queues/temp.jobs")));
    assert_eq!(*route.client.expect(ATTACH).field(attach::SOURCE), source("app.temp.jobs"));
    route.expect_refusal(receiver_attach("n", 3, "").with(attach::SOURCE, dynamic("nowhere")), "qd:no-route-to-dest");
}

#[test]
fn equal_link_names_do_not_steal_from_each_other() {
    let mut route = Route::new("", "");
    let durable = receiver_attach("sub", 1, "").with(attach::SOURCE, durable_source());
    let first = route.attach(&sender_attach("s", 0, "queue.a")).1;
    route.attach(&durable);
    let _still_connected = std::mem::replace(&mut route.client, Raw::session(&route.router, "client"));
    let second = route.attach(&sender_attach("s", 0, "queue.a")).1;
    assert_ne!(first.attach.field(attach::NAME), second.attach.field(attach::NAME));
    assert_ne!(first.channel, second.channel);
    route.expect_refusal(durable, "amqp:resource-locked");
}

#[test]
fn policy_and_tenants_apply_to_routed_links() {
    let groups = r#"groups: {;"$default": {"remoteHosts": "*", "targets": "jobs"};}"#;
    let policy = section("policy", "enableVhostPolicy: true; defaultVhost: tenant")
        + &section("vhost", &format!("hostname: tenant; allowUnknownUser: true; {groups}"));
    let mut route = Route::new("multiTenant: true", &(policy + &routes("prefix: tenant; containerId: broker")));
    route.expect_refusal(sender_attach("s", 9, "secrets"), "amqp:unauthorized-access");
    let forged = [described(0x73, vec![Value::Null, b"admin"[..].into()]).to_bytes(), data_message(b"x")].concat();
    for (handle, split) in [(0, 0), (1, 6)] {
        let links = route.attach(&sender_attach(&format!("s{handle}"), handle, "jobs"));
        assert_eq!(
            [links.0.attach.field(attach::TARGET), links.1.attach.field(attach::TARGET)],
            [&target("jobs"), &target("tenant/jobs")]
        );
        route.credit(&links, 1);
        if split > 0 {
            route.client.send(&transfer_frame(handle, handle, &forged[..split]).with(transfer::MORE, true));
            route.broker.expect(TRANSFER);
        }
        route.client.send(&transfer_frame(handle, handle, &forged[split..]));
        route.client.expect_error(DETACH, detach::ERROR, "amqp:unauthorized-access");
        assert!(split == 0 || route.broker.expect(TRANSFER).field(transfer::ABORTED).is_true());
        route.broker.expect(DETACH);
    }
}

#[test]
fn a_stalled_receiver_on_a_shared_session_is_bounded_and_lets_others_pass() {
    const MIB: u32 = 64;
    let mut route = Route::new("", &routes("prefix: shared; containerId: one-session"));
    route.broker = Raw::open_with(&route.router, open_frame("one-session").with(open::CHANNEL_MAX, 0u16)).0;
    route.broker.begin(0);
    eventually("the routes are active", || route.router.log().contains("on container one-session"));
    let (near, stalled) = route.attach(&receiver_attach("stalled", 0, "shared.a"));
    route.client.send(&route.client.link_flow(&near, 200).with(flow::INCOMING_WINDOW, 0u32));
    route.client.begin(1);
    let (near, quick) = route.attach(&receiver_attach("quick", 0, "shared.b").on(1));
    route.client.credit(&near, 1);
    route.broker.wait_for_limit(&quick, 1);
    let part = transfer_frame(stalled.handle, 0, &[0; 16_300]).with(transfer::MORE, true);
    for frame in std::iter::repeat_n(&part, 10 * MIB as usize).chain([&transfer_frame(quick.handle, 1, b"passes")]) {
        while !route.broker.has_window(&stalled) {
            route.broker.wait_for_flow();
        }
        route.broker.send(frame);
    }
    assert_eq!(route.client.receive_delivery().1, b"passes");
    for sent in 10 * MIB.. {
        assert!(sent < 32 * MIB, "the window never closed");
        if !route.broker.has_window(&stalled) {
            route.broker.listen(Duration::from_millis(300));
        }
        if !route.broker.has_window(&stalled) {
            break;
        }
        route.broker.send(&part);
    }
}
