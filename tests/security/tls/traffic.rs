//! Messages over TLS, while connections move between shards.

use super::*;
use crate::support::raw::Raw;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::CertificateDer;
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use std::io::{Read, Write};
use std::net::TcpStream;

/// Connects a socket. The handshake runs with the first read or write.
pub fn tls_stream(server: &Server) -> StreamOwned<ClientConnection, TcpStream> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(server.pki.path("ca.pem")).unwrap()).unwrap();
    #[allow(deprecated, reason = "the only provider in this build is ring")]
    let config = ClientConfig::builder().with_root_certificates(roots).with_no_client_auth();
    let socket = TcpStream::connect(("127.0.0.1", server.port)).unwrap();
    socket.set_read_timeout(Some(PATIENCE)).unwrap();
    socket.set_nodelay(true).unwrap();
    StreamOwned::new(ClientConnection::new(config.into(), "localhost".try_into().unwrap()).unwrap(), socket)
}

/// A whole conversation that attaches one sender, without its close.
pub fn conversation(address: &str) -> Vec<u8> {
    let mut client = crate::support::client::Client::default();
    client.header_and_open();
    client.begin(0);
    client.attach_sender(0, 0, "sender", address);
    client.take_output()
}

#[test]
fn every_message_arrives() {
    let pki = Pki::new();
    for protocols in ["protocols: TLSv1.2", "protocols: TLSv1.3"] {
        let server = Server::start(&pki, protocols, "requireSsl: yes");
        for (count, shape) in [(5000, "--pairs 40"), (500, "--body 5000"), (20, "--body 1000000"), (500, "--requests")]
        {
            let arguments = format!("load --quiet --json --patience 60 --count {count} {shape} {TRUST}");
            let figures: Value = json(&mut server.tool(&arguments)).unwrap();
            assert_eq!([&figures["received"], &figures["lost"]], [count, 0], "{shape}");
        }
    }
}

#[test]
fn input_behind_the_handshake_survives_a_move_and_an_early_close() {
    let pki = Pki::new();
    let server = Server::start(&pki, "", "");
    for number in 0..24 {
        let address = format!("address-{number}");
        let StreamOwned { mut conn, mut sock } = tls_stream(&server);
        conn.write_tls(&mut sock).unwrap();
        while conn.is_handshaking() {
            assert_ne!(conn.read_tls(&mut sock).unwrap(), 0);
            conn.process_new_packets().unwrap();
        }
        conn.writer().write_all(&conversation(&address)).unwrap();
        conn.send_close_notify();
        let mut records = Vec::new();
        conn.write_tls(&mut records).unwrap();
        records.chunks([1, 50, usize::MAX][number % 3]).for_each(|piece| sock.write_all(piece).unwrap());
        // This fails unless the router ends with close_notify.
        StreamOwned { conn, sock }.read_to_end(&mut Vec::new()).unwrap();
        server.expect_log(&format!("target={{{address}}}"));
    }
}

#[test]
fn a_protocol_header_in_pieces_selects_tls_or_clear_text() {
    let pki = Pki::new();
    let server = Server::start(&pki, "", "");
    let negotiate = |header: &[u8; 8]| {
        let (mut stream, mut answer) = (tls_stream(&server), [0; 8]);
        for piece in header.chunks(3) {
            stream.sock.write_all(piece).unwrap();
            std::thread::sleep(Duration::from_millis(20));
        }
        stream.sock.read_exact(&mut answer).unwrap();
        assert_eq!(&answer, header);
        stream
    };
    negotiate(b"AMQP\0\x01\0\0");
    let mut stream = negotiate(b"AMQP\x02\x01\0\0");
    stream.write_all(&conversation("queue")).unwrap();
    server.expect_log("encrypted=TLSv1.3");
}

#[test]
fn a_damaged_record_ends_only_its_connection() {
    let pki = Pki::new();
    let server = Server::start(&pki, "", "");
    let mut bystander = Raw::open(&server.router, "bystander");
    let mut stream = tls_stream(&server);
    stream.write_all(&conversation("queue")).unwrap();
    stream.sock.write_all(&[&b"\x17\x03\x03\0\x20"[..], &[0; 32]].concat()).unwrap();
    assert_contains(&stream.read_to_end(&mut Vec::new()).unwrap_err().to_string(), "BadRecordMac");
    server.expect_log("TLS error: cannot decrypt");
    bystander.expect_alive(0);
}

#[test]
fn unfinished_handshakes_count_in_the_memory_limit() {
    let (pki, port) = (Pki::new(), free_port());
    let sections = pki.profile("server", "") + &listener(port, "idleTimeoutSeconds: 0");
    let server = Server { router: Router::start_of("", "memoryLimit: 16M", &sections), port, pki: &pki };
    // Three records of a ClientHello that announces 60 KiB.
    let record = [&b"\x16\x03\x01\x40\0\x01\0\xf0\0"[..], &[0; 16_380]].concat().repeat(3);
    let (mut sockets, refusal) = (Vec::new(), "reached its memoryLimit");
    while sockets.len() < 400 && !server.router.has_logged(refusal) {
        let mut socket = TcpStream::connect(("127.0.0.1", port)).unwrap();
        // The router may have refused this connection already.
        let _ = socket.write_all(&record);
        sockets.push(socket);
    }
    server.expect_log(refusal);
    drop(sockets);
    wait_until("the memory is released", || output(&mut server.tool(&format!("stat -g {TRUST}"))).is_ok());
}
