//! The router as a SASL client.

use super::*;

fn dial(port: u16, password: &str) -> Server {
    Server::start("", "", &section("connector", &format!("port: {port}; saslUsername: ann; saslPassword: {password}")))
}

#[test]
fn a_connector_prefers_scram_and_rereads_its_password() {
    let files = Files::with_users(&["ann"]);
    let server = Server::start(&files.setting(), REQUIRED, "");
    files.write("password", "outdated\n");
    let client = dial(server.router.port, &format!("file:{}", files.path("password")));
    client.expect_log("Authentication failed [mech=SCRAM-SHA-256]");
    files.write("password", PASSWORD);
    server.expect_log("auth=SCRAM-SHA-256 user=ann");
}

#[test]
fn a_server_must_prove_that_it_knows_the_password() {
    for sends_salt in [false, true] {
        let (listener, port) = Scripted::listen();
        let client = dial(port, "pass:secret");
        let mut server = Scripted::accept(&listener, &["SCRAM-SHA-1"]);
        let Value::Binary(first) = server.receive().field(1).clone() else { panic!("no initial response") };
        if sends_salt {
            let nonce = std::str::from_utf8(&first).unwrap().rsplit(',').next().unwrap();
            server.send(sasl_frame(SASL_CHALLENGE).with(0, format!("{nonce}x,s=c2FsdA==,i=4096").as_bytes()));
            assert_eq!(server.receive().code, SASL_RESPONSE);
        }
        server.send(sasl_frame(SASL_OUTCOME).with(0, 0u8).with(1, &b"v=AAAA"[..]));
        assert!(server.read(8).is_empty());
        client.expect_log("did not prove");
    }
}

#[test]
fn case_09_a_connector_retries_after_any_failed_outcome() {
    let (listener, port) = Scripted::listen();
    let _client = dial(port, "pass:secret");
    for code in [1u8, 2, 3, 4, 0] {
        let mut server = Scripted::accept(&listener, &["PLAIN"]);
        assert_eq!(server.receive().code, SASL_INIT);
        server.send(sasl_frame(SASL_OUTCOME).with(0, code));
        assert_eq!(server.read(8) == AMQP_HEADER, code == 0);
    }
}

#[test]
fn the_connector_group_restricts_the_peer() {
    let (listener, port) = Scripted::listen();
    let groups = json!({"$connector": {"targets": "q", "maxSenders": 1}});
    let connector = section("connector", &format!("port: {port}; policyVhost: broker"));
    let _client = Server::start("", "", &(connector + &policy("") + &vhost("broker", "", groups)));
    let mut broker = Scripted::accept(&listener, &["ANONYMOUS"]);
    broker.receive();
    broker.send(sasl_frame(SASL_OUTCOME).with(0, 0u8));
    broker.exchange_headers(AMQP_HEADER);
    broker.send(open_frame("broker"));
    broker.send(begin_frame());
    for (handle, address) in (0..).zip(["secret", "q", "q"]) {
        broker.send(sender_attach(&format!("s{handle}"), handle, address));
    }
    for condition in [UNAUTHORIZED, LIMIT_EXCEEDED] {
        let refusal = std::iter::repeat_with(|| broker.receive()).find(|frame| frame.code == DETACH).unwrap();
        assert_eq!(refusal.condition(detach::ERROR), Some(condition));
    }
}
