//! `authServicePlugin`.

use super::*;
use crate::support::pki::Pki;

fn relay(port: u16, attributes: &str, sections: &str) -> Server {
    let plugin = section("authServicePlugin", &format!("name: auth; host: 127.0.0.1; port: {port}; {attributes}"));
    Server::start("", "authenticatePeer: yes; saslPlugin: auth", &(plugin + sections))
}

/// Accepts one login and answers the router's open with these permissions.
fn grant(listener: &std::net::TcpListener, permissions: Value) {
    let mut service = Scripted::accept(listener, &["PLAIN"]);
    assert_eq!(service.receive().field(2).text(), Some("devices"));
    service.send(sasl_frame(SASL_OUTCOME).with(0, 0u8));
    service.exchange_headers(AMQP_HEADER);
    assert!(service.receive().to_string().contains("ADDRESS-AUTHZ"));
    let identity = Value::Map(vec![("sub".into(), "device-7".into())]);
    let properties = vec![(symbol("authenticated-identity"), identity), (symbol("address-authz"), permissions)];
    service.send(open_frame("service").with(open::PROPERTIES, Value::Map(properties)));
    assert_eq!(service.receive().code, CLOSE);
}

#[test]
fn the_service_names_the_user_and_the_addresses() {
    let (listener, port) = Scripted::listen();
    let server = relay(port, "realm: devices", "");
    let service = std::thread::spawn(move || {
        let entry = |address: &str, action: &str| (address.into(), Value::List(vec![action.into()]));
        grant(&listener, Value::Map(vec![entry("telemetry/*", "send"), entry("command/${user}", "recv")]));
        grant(&listener, Value::Map(Vec::new()));
        grant(&listener, "malformed".into());
        Scripted::accept(&listener, &["EXTERNAL", "ANONYMOUS", "PLAIN"]).read(1);
    });
    let mut raw = server.session("token", "").unwrap();
    let addresses = ["telemetry/a", "command/device-7", "command/device-8", "$management"];
    assert_eq!(addresses.map(|address| may_send(&mut raw, address)), [true, false, false, false]);
    assert_eq!(addresses.map(|address| may_receive(&mut raw, address)), [false, true, false, false]);
    let link = raw.attach(anonymous_attach(0));
    send(&mut raw, &link, 0, &message("", "command/device-8", ""));
    expect_denied(&mut raw, 0);
    assert!(!may_send(&mut server.session("token", "").unwrap(), "telemetry/a"));
    assert_eq!(server.plain("", "token", PASSWORD).1, 4);
    assert_eq!(server.greet().1, "PLAIN");
    service.join().unwrap();
    assert_fails(server.manage("delete --type authServicePlugin --name auth"), "in use");
}

#[test]
fn scram_is_relayed_over_tls_and_an_outage_lets_nobody_in() {
    let (files, pki) = (Files::with_users(&["ann"]), Pki::new());
    let listener = "authenticatePeer: yes; saslMechanisms: SCRAM-SHA-256 PLAIN; sslProfile: server; requireSsl: yes";
    let mut service = Server::start(&files.setting(), listener, &pki.profile("server", ""));
    let server = relay(service.router.port, "sslProfile: client", &pki.profile("client", ""));
    let log_in = || tool(server.router.port, &format!("stat -c --sasl-username ann --sasl-password {PASSWORD}"), "");
    assert!(log_in().unwrap().contains("SCRAM-SHA-256"));
    assert_eq!(server.plain("", "ann", "wrong").1, 1);
    service.router.stop();
    assert_fails(log_in(), "authentication failed");
    server.expect_log("authServicePlugin 'auth': 127.0.0.1");
}

#[test]
fn a_service_and_its_listener_can_be_created_at_run_time() {
    let files = Files::with_users(&["ann"]);
    let (service, mut server) = (Server::start(&files.setting(), REQUIRED, ""), Server::start("", "", ""));
    server.router.port = free_port();
    let create = format!("create --type listener host=127.0.0.1 port={} saslPlugin=auth", server.router.port);
    assert_fails(server.manage(&create), "no authServicePlugin");
    server
        .manage(&format!("create --type authServicePlugin name=auth host=127.0.0.1 port={}", service.router.port))
        .unwrap();
    server.manage(&create).unwrap();
    assert_eq!([PASSWORD, "wrong"].map(|password| server.plain("", "ann", password).1), [0, 1]);
}
