//! The WebSocket upgrade and framing.

use super::traffic::{conversation, tls_stream};
use super::*;
use crate::support::http;
use std::io::{Read, Write};
use tungstenite::protocol::frame::coding::{CloseCode, Data, OpCode};
use tungstenite::protocol::frame::Frame;
use tungstenite::protocol::Role;
use tungstenite::{Message, WebSocket};

/// Sends an upgrade request with `early` right behind it, and returns the head of the response.
fn upgrade(stream: &mut (impl Read + Write), headers: &str, early: &[u8]) -> String {
    let request = format!(
        "GET / HTTP/1.1\r\nHost: localhost:1\r\nConnection: keep-alive, Upgrade\r\nUpgrade: websocket\r\n\
         Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n{headers}\r\n"
    );
    stream.write_all(&[request.as_bytes(), early].concat()).unwrap();
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        assert_eq!(stream.take(1).read_to_string(&mut head).unwrap(), 1, "{head}");
    }
    head
}

fn open<S: Read + Write>(mut stream: S, early: &[u8]) -> WebSocket<S> {
    // The example in RFC 6455, section 1.3.
    assert_contains(&upgrade(&mut stream, "", early), "s3pPLMBiTxaQ9kYGzzhZRbK+xOo=");
    WebSocket::from_raw_socket(stream, Role::Client, None)
}

fn masked(mut frame: Frame) -> Vec<u8> {
    let mut bytes = Vec::new();
    frame.header_mut().mask = Some([1, 2, 3, 4]);
    frame.format(&mut bytes).unwrap();
    bytes
}

fn data(kind: Data, payload: &[u8], is_final: bool) -> Vec<u8> {
    masked(Frame::message(payload.to_vec(), OpCode::Data(kind), is_final))
}

fn read_until(socket: &mut WebSocket<impl Read + Write>, text: &str) {
    let mut received = Vec::new();
    while !String::from_utf8_lossy(&received).contains(text) {
        received.extend(socket.read().expect(text).into_data());
    }
}

fn close_code(socket: &mut WebSocket<impl Read + Write>) -> CloseCode {
    loop {
        if let Message::Close(frame) = socket.read().unwrap() {
            return frame.unwrap().code;
        }
    }
}

#[test]
fn case_11_any_framing_carries_amqp() {
    fn check(mut socket: WebSocket<impl Read + Write>) {
        read_until(&mut socket, "the-address");
        socket.send(Message::Ping("echo".into())).unwrap();
        read_until(&mut socket, "echo");
        socket.close(None).unwrap();
        assert_eq!(close_code(&mut socket), CloseCode::Normal);
    }
    let pki = Pki::new();
    let server = Server::start(&pki, "", "http: yes");
    let amqp = conversation("the-address");
    let heartbeats = b"\0\0\0\x08\x02\0\0\0".repeat(100_000);
    let ping = masked(Frame::ping(Vec::new()));
    for wire in [
        data(Data::Binary, &amqp, true),
        amqp.chunks(1).flat_map(|byte| data(Data::Binary, byte, true)).collect(),
        [data(Data::Binary, &amqp[..5], false), ping, data(Data::Continue, &amqp[5..], true)].concat(),
        data(Data::Binary, &[&amqp[..], &heartbeats].concat(), true),
    ] {
        check(open(http::connect(server.port), &wire));
        check(open(tls_stream(&server), &wire));
    }
}

#[test]
fn invalid_frames_are_refused_with_a_close_code() {
    let pki = Pki::new();
    let server = Server::start(&pki, "", "http: yes");
    for (wire, code, reason) in [
        (data(Data::Text, b"AMQP", true), CloseCode::Unsupported, "the peer sent text"),
        (data(Data::Continue, b"AMQP", true), CloseCode::Protocol, "out of sequence"),
        (masked(Frame::ping(vec![0; 126])), CloseCode::Protocol, "too long"),
        (b"\x82\x01A".to_vec(), CloseCode::Protocol, "not masked"),
        (b"\x83\x80mask".to_vec(), CloseCode::Protocol, "unknown opcode"),
        ([&[0x82][..], &[0xff; 13]].concat(), CloseCode::Protocol, "reserved bit"),
    ] {
        assert_eq!(close_code(&mut open(http::connect(server.port), &wire)), code, "{reason}");
        assert_eq!(close_code(&mut open(tls_stream(&server), &wire)), code, "{reason}");
        server.expect_log(reason);
    }
}

#[test]
fn the_listeners_frame_limit_applies_inside_a_huge_frame() {
    let pki = Pki::new();
    let server = Server::start(&pki, "", "http: yes\nmaxFrameSize: 1024");
    let terabyte = [&b"\x82\xff"[..], &(1u64 << 40).to_be_bytes(), &[0; 4]].concat();
    let wire = [&terabyte[..], &conversation("queue"), b"\0\0\x04\x01\x02\0\0\0"].concat();
    read_until(&mut open(http::connect(server.port), &wire), "amqp:connection:framing-error");
}

#[test]
fn an_upgrade_needs_the_encryption_and_certificate_that_the_listener_requires() {
    let pki = Pki::new();
    pki.self_signed("other", "/CN=other");
    let headers = "-H Connection:Upgrade -H Upgrade:websocket -H Sec-WebSocket-Version:13 \
                   -H Sec-WebSocket-Key:dGhlIHNhbXBsZSBub25jZQ==";
    let other_ca = format!("{MUTUAL}\ntrustedCertsFile: {}", pki.path("other.pem"));
    for (attributes, target, reason) in [
        ("requireSsl: yes", "http", "the peer sent clear text"),
        ("requireEncryption: yes", "http", "the peer sent clear text"),
        ("saslMechanisms: EXTERNAL", "https", "peer sent no certificates"),
        (&other_ca, "--cert client.pem --key client.key https", "not signed by a trusted CA"),
    ] {
        let server = Server::start(&pki, "", &format!("http: yes\n{attributes}"));
        let arguments =
            format!("-si -m 60 --noproxy * --cacert ca.pem {headers} {target}://127.0.0.1:{}/", server.port);
        assert_eq!(pki.command("curl", &arguments).output().unwrap().stdout, b"", "{attributes}");
        server.expect_log(reason);
    }
}

#[test]
fn upgrades_check_origin_and_subprotocol() {
    let pki = Pki::new();
    let server = Server::start(&pki, "", "http: yes\nallowedOrigins: https://a.test, https://b.test:8443");
    for (header, expected) in [
        ("Origin: http://localhost:1", " 101 "),
        ("Origin: https://b.test:8443", " 101 "),
        ("Origin: http://localhost:2", " 403 "),
        ("Origin: http://a.test", " 403 "),
        ("Origin: https://a.test.c.test", " 403 "),
        ("Origin: null", " 403 "),
        ("Sec-WebSocket-Protocol: binary, amqp", "protocol: amqp"),
        ("Sec-WebSocket-Protocol: binary", "protocol: binary"),
        ("Sec-WebSocket-Protocol: mqtt", " 400 "),
    ] {
        assert_contains(&upgrade(&mut http::connect(server.port), &format!("{header}\r\n"), b""), expected);
    }
    assert_contains(&upgrade(&mut tls_stream(&server), "Origin: http://localhost:1\r\n", b""), " 403 ");
    server.expect_log("origin null is not in the listener's allowedOrigins");

    let server = Server::start(&pki, "", "http: yes\nwebsockets: no");
    assert_contains(&upgrade(&mut http::connect(server.port), "", b""), " 501 ");
}
