//! Peers that must not get in, and what the log says about them.

use super::*;
use crate::support::pki::LOCALHOST;
use std::io::{Read, Write};
use std::net::TcpStream;

/// Sends bytes and returns everything that comes back before the connection ends.
fn exchange(port: u16, bytes: &[u8]) -> Vec<u8> {
    let mut socket = TcpStream::connect(("127.0.0.1", port)).unwrap();
    socket.set_read_timeout(Some(PATIENCE)).unwrap();
    socket.write_all(bytes).unwrap();
    let mut answer = Vec::new();
    socket.read_to_end(&mut answer).unwrap();
    answer
}

#[test]
fn a_listener_refuses_bad_client_certificates() {
    let pki = Pki::new();
    pki.self_signed("other", "/CN=other");
    pki.issue("untrusted", "other", "/CN=client", LOCALHOST, 30);
    pki.issue("misused", "ca", "/CN=client", "extendedKeyUsage=serverAuth", 30);
    pki.issue("expired", "ca", "/CN=client", LOCALHOST, 0);
    for protocols in ["protocols: TLSv1.2", "protocols: TLSv1.3"] {
        let server = Server::start(&pki, protocols, MUTUAL);
        for (options, reason) in [
            (TRUST.to_owned(), "peer sent no certificates"),
            (as_identity("untrusted"), "not signed by a trusted CA"),
            (as_identity("misused"), "extended key usage"),
            (as_identity("expired"), "certificate expired"),
        ] {
            assert_contains(&server.connect(&options).unwrap_err(), "SSL Failure");
            server.expect_log(reason);
        }
        server.expect_log("Connection from 127.0.0.1:");
        assert_eq!(server.connect(&as_identity("client")).unwrap()["sasl"], "EXTERNAL");
    }
    let server = Server::start(&pki, "", &format!("{MUTUAL}\ntrustedCertsFile: {}", pki.path("other.pem")));
    server.connect(&as_identity("untrusted")).unwrap();
    server.connect(&as_identity("client")).unwrap_err();
}

#[test]
fn the_common_name_counts_only_without_alternative_names_and_constraints() {
    let pki = Pki::new();
    pki.issue("narrow", "ca", "/CN=narrow", "basicConstraints=CA:TRUE\nnameConstraints=permitted;DNS:example.test", 30);
    for (issuer, subject, extension, is_accepted) in [
        ("ca", "/CN=localhost", "basicConstraints=CA:FALSE", true),
        ("ca", "/CN=elsewhere", "basicConstraints=CA:FALSE", false),
        ("ca", "/CN=localhost", "subjectAltName=DNS:example.test", false),
        ("narrow", "/CN=localhost", "basicConstraints=CA:FALSE", false),
    ] {
        pki.issue("server", issuer, subject, extension, 30);
        pki.write("server.pem", &(pki.read("server.pem") + &pki.read(&format!("{issuer}.pem"))));
        let server = Server::start(&pki, "", "");
        assert_eq!(server.connect(TRUST).is_ok(), is_accepted, "{issuer} {subject} {extension}");
        server.connect(&format!("{TRUST} --ssl-disable-peer-name-verify")).unwrap();
    }
}

#[test]
fn clear_text_shares_the_port_unless_tls_is_required() {
    let pki = Pki::new();
    let server = Server::start(&pki, "", "");
    assert_eq!(server.connect("").unwrap()["isEncrypted"], false);
    assert_eq!(server.connect(TRUST).unwrap()["isEncrypted"], true);
    for setting in ["requireSsl: yes", "requireEncryption: yes"] {
        let server = Server::start(&pki, "", setting);
        assert_eq!(exchange(server.port, b"AMQP\0\x01\0\0"), b"AMQP\x02\x01\0\0");
        server.expect_log("the peer sent clear text");
        server.connect(TRUST).unwrap();
    }
}

#[test]
fn a_malformed_or_stalled_handshake_ends() {
    let pki = Pki::new();
    let server = Server::start(&pki, "", "");
    const ALERT: u8 = 0x15;
    assert_eq!(exchange(server.port, b"\x16\x03\x01\0\x04\x01\0\0\0")[0], ALERT);
    let server = Server::start(&pki, "", "initialHandshakeTimeoutSeconds: 2");
    exchange(server.port, b"\x16\x03\x01\x01\0");
    server.expect_log("did not complete in time");
}

#[test]
fn failures_are_logged_at_a_limited_rate() {
    let pki = Pki::new();
    let server = Server::start(&pki, "", "requireSsl: yes");
    wait_until("a count of suppressed lines", || {
        (0..20).for_each(|_| drop(exchange(server.port, b"x")));
        server.router.has_logged("earlier failures were not logged")
    });
}

#[test]
fn https_enforces_the_listeners_settings() {
    let pki = Pki::new();
    let get = |server: &Server, scheme: &str, options: &str| {
        let url = format!("{scheme}://127.0.0.1:{}/healthz", server.port);
        output(&mut pki.command("curl", &format!("-sSf --noproxy * --cacert ca.pem {options} {url}")))
    };
    let server = Server::start(&pki, "", "http: yes");
    assert_eq!([get(&server, "http", "").unwrap(), get(&server, "https", "").unwrap()], ["OK\n", "OK\n"]);
    let server = Server::start(&pki, "", "http: yes\nrequireSsl: yes\nauthenticatePeer: yes");
    get(&server, "http", "").unwrap_err();
    server.expect_log("the peer sent clear text");
    get(&server, "https", "").unwrap_err();
    server.expect_log("peer sent no certificates");
    assert_eq!(get(&server, "https", "--cert client.pem --key client.key").unwrap(), "OK\n");
}
