//! Connectors with an `sslProfile`.

use super::*;
use crate::support::pki::LOCALHOST;
use crate::support::programs::Running;
use std::ffi::OsStr;

fn connector(pki: &Pki, port: u16, attributes: &str) -> String {
    let target = format!("host: localhost\nprotocolFamily: IPv4\nport: {port}");
    format!("{}connector {{\n{target}\nsslProfile: client\n{attributes}\n}}\n", pki.profile("client", ""))
}

fn expect_status(router: &Router, text: &str) {
    wait_until(text, || query(router, "connector")[0]["connectionMsg"].as_str().is_some_and(|it| it.contains(text)));
}

#[test]
fn a_connector_verifies_the_server() {
    let pki = Pki::new();
    pki.self_signed("other", "/CN=other");
    let elsewhere = "subjectAltName=DNS:example.test";
    for (issuer, names, days, verifies_host, status) in [
        ("ca", LOCALHOST, 30, true, "encrypted=TLSv1.3"),
        ("ca", elsewhere, 30, true, "not valid for name"),
        ("ca", elsewhere, 30, false, "encrypted=TLSv1.3"),
        ("other", LOCALHOST, 30, false, "not signed by a trusted CA"),
        ("ca", LOCALHOST, 0, false, "certificate expired"),
    ] {
        pki.issue("server", issuer, "/CN=server", names, days);
        let server = Server::start(&pki, "", "");
        let attributes = format!("verifyHostname: {verifies_host}");
        expect_status(&Router::start(&connector(&pki, server.port, &attributes)), status);
    }
}

#[test]
fn a_connector_never_falls_back_to_clear_text() {
    let (pki, plain) = (Pki::new(), Router::start(""));
    expect_status(&Router::start(&connector(&pki, plain.port, "")), "the peer's data is not TLS");
}

#[test]
fn a_connector_sends_the_host_as_sni() {
    let (pki, socket) = (Pki::new(), std::net::TcpListener::bind("127.0.0.1:0").unwrap());
    let _router = Router::start(&connector(&pki, socket.local_addr().unwrap().port(), ""));
    let mut acceptor = rustls::server::Acceptor::default();
    acceptor.read_tls(&mut socket.accept().unwrap().0).unwrap();
    assert_eq!(acceptor.accept().unwrap().unwrap().client_hello().server_name(), Some("localhost"));
}

/// Joins two interior routers over mutual TLS and sends messages from one to the other.
fn form_network(listening: &OsStr, dialing: &OsStr) {
    let (pki, port, clients) = (Pki::new(), free_port(), [free_port(), free_port()]);
    let start = |program: &OsStr, index: usize, sections: String| {
        let own = format!("router {{\nmode: interior\nid: R{index}\nworkerThreads: 2\nhelloMaxAgeSeconds: 30\n}}\n");
        let plain = format!("listener {{\nhost: 127.0.0.1\nport: {}\n}}\n", clients[index]);
        pki.write(&format!("{index}.conf"), &(own + &plain + &sections));
        Running::start(&mut pki.command(program, &format!("-c {index}.conf")))
    };
    let accepting = pki.profile("server", "") + &listener(port, &format!("role: inter-router\n{MUTUAL}"));
    let _first = start(listening, 0, accepting);
    let _second = start(dialing, 1, connector(&pki, port, "role: inter-router\nsaslMechanisms: EXTERNAL"));

    let tool = |arguments: &str| pki.command(program(), &format!("{arguments} -b 127.0.0.1:{}", clients[1]));
    wait_until("R0 answers through R1 and knows it by its certificate", || {
        output(&mut tool("stat -c -r R0 -t 2")).is_ok_and(|table| table.contains("CN=client,O=Example"))
    });
    let load = format!("load --quiet --json --count 2000 -t 60 --patience 60 --receiver-bus 127.0.0.1:{}", clients[0]);
    // qdrouterd releases messages for a new neighbor until its next route computation.
    wait_until("all messages arrive", || {
        let result = json::<Value>(&mut tool(&load)).unwrap();
        assert_eq!(result["lost"], result["outcomes"]["released"]);
        result["received"] == 2000
    });
}

#[test]
fn two_routers_form_a_network_over_mutual_tls() {
    form_network(program().as_os_str(), program().as_os_str());
}

#[test]
fn qdrouterd_joins_over_mutual_tls_in_both_directions() {
    let Some(qdrouterd) = std::env::var_os("QDROUTERD") else { return println!("skipped: $QDROUTERD is not set") };
    form_network(&qdrouterd, program().as_os_str());
    form_network(program().as_os_str(), &qdrouterd);
}
