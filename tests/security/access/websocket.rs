//! The security attributes of an `http: yes` listener apply to AMQP over WebSocket. Those of TLS are tested with TLS.

use super::*;
use std::io::Read;
use std::net::{Shutdown, TcpListener, TcpStream};
use tungstenite::protocol::Role;
use tungstenite::{ClientRequestBuilder, Message, WebSocket};

/// Returns a port whose TCP connections are carried over WebSocket to `port`.
fn bridge(port: u16) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let entrance = listener.local_addr().unwrap().port();
    std::thread::spawn(move || listener.incoming().for_each(|client| carry(client.unwrap(), port)));
    entrance
}

fn carry(mut client: TcpStream, port: u16) {
    let router = TcpStream::connect(("127.0.0.1", port)).unwrap();
    router.set_nodelay(true).and(client.set_nodelay(true)).unwrap();
    let request = ClientRequestBuilder::new(format!("ws://127.0.0.1:{port}/").parse().unwrap());
    let (mut from_router, _) = tungstenite::client(request, router.try_clone().unwrap()).unwrap();
    let mut to_client = client.try_clone().unwrap();
    std::thread::spawn(move || {
        while matches!(from_router.read(), Ok(Message::Binary(bytes)) if to_client.write_all(&bytes).is_ok()) {}
        let _ = to_client.shutdown(Shutdown::Write);
    });
    std::thread::spawn(move || {
        let (mut to_router, mut buffer) = (WebSocket::from_raw_socket(router, Role::Client, None), [0; 4096]);
        while let Ok(count @ 1..) = client.read(&mut buffer) {
            let _ = to_router.send(buffer[..count].to_vec().into());
        }
        let _ = to_router.get_ref().shutdown(Shutdown::Write);
    });
}

/// Returns two routers whose listener under test is an HTTP one: from the file, and created at run time.
fn servers(router: &str, listener: &str, sections: &str) -> [Server; 2] {
    let mut servers = [&format!("http: yes; {listener}"), ""].map(|listener| Server::start(router, listener, sections));
    let (port, attributes) = (free_port(), listener.replace(": ", "=").replace(';', ""));
    let create = format!("create --type listener host=127.0.0.1 port={port} http=yes idleTimeoutSeconds=0");
    servers[1].manage(&format!("{create} {attributes}")).unwrap();
    servers[1].router.port = port;
    servers.iter_mut().for_each(|server| server.router.port = bridge(server.router.port));
    servers
}

#[test]
fn a_login_is_required_with_the_listed_mechanisms() {
    let files = Files::with_users(&["ann"]);
    let service = Server::start(&files.setting(), REQUIRED, "");
    let plugin = section("authServicePlugin", &format!("name: auth; host: 127.0.0.1; port: {}", service.router.port));
    for (router, source) in [(files.setting(), ""), (String::new(), "; saslPlugin: auth")] {
        for server in servers(&router, &format!("{REQUIRED}; saslMechanisms: PLAIN{source}"), &plugin) {
            let mut raw = Raw::connect(&server.router);
            raw.send_bytes(&[&AMQP_HEADER[..], &open_frame("client").to_bytes()].concat());
            assert_eq!(raw.read_header(), SASL_HEADER);
            raw.expect_end_of_stream();
            let (mut raw, offered) = server.greet();
            raw.send(&init("ANONYMOUS", ""));
            assert_eq!((offered.as_str(), raw.expect(SASL_OUTCOME).number(0)), ("PLAIN", 1));
            assert_eq!([PASSWORD, "wrong"].map(|password| server.plain("", "ann", password).1), [0, 1]);
        }
    }
}

#[test]
fn the_listeners_vhost_and_limits_apply() {
    let group = everybody(json!({"remoteHosts": "127.0.0.1", "targets": "q"}));
    let listener = "policyVhost: web; multiTenant: yes; maxSessions: 1; maxLinks: 2; maxMessageSize: 100";
    for server in servers("", listener, &(policy("") + &vhost("web", "maxConnections: 1", group))) {
        let (mut raw, answer) = Raw::open_with(&server.router, open_frame("client").with(open::HOSTNAME, "admin"));
        assert_eq!(answer.number(open::CHANNEL_MAX), 0);
        assert!(server.session("", "admin").is_none());
        raw.begin(0);
        assert!(!is_allowed(&mut raw, sender_attach("denied", 0, "_local/$management")));
        assert_eq!(server.find("connection", "tenant", "web/")["container"], "client");
        let link = raw.attach(anonymous_attach(0));
        send(&mut raw, &link, 0, &message("", "q", &"x".repeat(100)));
        raw.expect_error(DETACH, detach::ERROR, "amqp:link:message-size-exceeded");
        raw.send(&detach_frame(0));
        raw.send_all(&[0, 1, 2].map(|handle| sender_attach(&format!("s{handle}"), handle, "q")));
        let refusal = std::iter::repeat_with(|| raw.receive()).find(|frame| frame.code != ATTACH).unwrap();
        assert!(refusal.to_string().contains(LIMIT_EXCEEDED), "{refusal}");
    }
}

#[test]
fn connections_count_against_the_global_limit() {
    for server in servers("", "", &section("policy", "maxConnections: 3")) {
        let mut open = Vec::new();
        wait_until("three connections", || {
            open.extend(server.session("", ""));
            open.len() == 3
        });
        assert!(server.session("", "").is_none());
    }
}

#[test]
fn a_silent_client_is_closed() {
    for mut raw in servers("", "initialHandshakeTimeoutSeconds: 1", "").each_ref().map(|it| Raw::connect(&it.router)) {
        raw.expect_end_of_stream();
    }
}

#[test]
fn annotations_that_the_listener_keeps_are_stripped_for_other_consumers() {
    let annotations = Value::Map(vec![(symbol("x-opt-qd.ingress"), "0/forged".into())]);
    let annotated = Value::Described(Box::new(0x72u64.into()), Box::new(annotations)).to_bytes();
    for server in servers("", "stripAnnotations: no", "") {
        let mut sender = server.session("", "").unwrap();
        let link = sender.attach(anonymous_attach(0));
        // The sender stays on one shard. These addresses are on both.
        for id in 0..8 {
            let (mut consumer, address) = (open_at(server.admin, open_frame("consumer")), format!("q{id}"));
            consumer.begin(0);
            consumer.attach_consumer(0, &address, 1);
            send(&mut sender, &link, id, &[&annotated[..], &message("", &address, "body")].concat());
            let received = String::from_utf8_lossy(&consumer.receive_delivery().1).into_owned();
            assert!(received.ends_with("body") && !received.contains("forged"), "{received}");
        }
    }
}
