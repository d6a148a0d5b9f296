//! Other AMQP libraries over TLS and WebSocket.

use super::*;
use crate::support::programs::Client;

fn logs_in_with_a_certificate(client: Client, scheme: &str, listener: &str) {
    let pki = Pki::new();
    let [ca, certificate, key] = ["ca.pem", "client.pem", "client.key"].map(|file| pki.path(file));
    let environment = [
        ("AMQP_SCHEME", scheme),
        ("AMQP_CA", &ca),
        ("AMQP_CERT", &certificate),
        ("AMQP_KEY", &key),
        ("AMQP_MECHANISM", "EXTERNAL"),
    ];
    for version in ["TLSv1.2", "TLSv1.3"] {
        let server = Server::start(&pki, &format!("protocols: {version}"), &format!("{MUTUAL}\n{listener}"));
        client.run_with("second", server.port, "queue", &environment);
        server.expect_log(&format!("encrypted={version} auth=EXTERNAL user=CN=client,O=Example"));
    }
}

#[test]
fn proton_over_tls() {
    logs_in_with_a_certificate(Client::ProtonPython, "amqps", "");
}

#[test]
fn fe2o3_over_tls() {
    logs_in_with_a_certificate(Client::Fe2o3, "amqps", "");
}

#[test]
fn rhea_over_tls_and_wss() {
    logs_in_with_a_certificate(Client::Rhea, "amqps", "");
    logs_in_with_a_certificate(Client::Rhea, "wss", "http: yes");
}

#[test]
fn rhea_over_websocket_exchanges_messages_with_a_tcp_client() {
    let pki = Pki::new();
    let server = Server::start(&pki, "", "http: yes");
    let (ca, tcp) = (pki.path("ca.pem"), server.router.port.to_string());
    for scheme in ["ws", "wss"] {
        let environment = [("AMQP_SCHEME", scheme), ("AMQP_CA", &ca), ("AMQP_TCP_PORT", &tcp)];
        Client::Rhea.run_with("echo", server.port, scheme, &environment);
    }
}

#[test]
fn openssl_logs_in_with_a_certificate() {
    let pki = Pki::new();
    let server = Server::start(&pki, "", MUTUAL);
    let mut client = crate::support::client::Client::default();
    client.raw(b"AMQP\x03\x01\0\0");
    client.sasl_init("EXTERNAL", Some(b""));
    client.header_and_open();
    client.close();
    std::fs::write(pki.path("input"), client.take_output()).unwrap();
    let arguments = format!("s_client -quiet -connect 127.0.0.1:{} -cert client.pem -key client.key", server.port);
    let answer = output(pki.command("openssl", &arguments).stdin(std::fs::File::open(pki.path("input")).unwrap()));
    assert_contains(&answer.unwrap(), "router.under.test");
    server.expect_log("auth=EXTERNAL user=CN=client,O=Example");
}
