//! The reconnecting clients of `perf/tls`. Python's would take more CPU time than the router that they load.
//!
//! Usage: `reconnect PORT CA_FILE CLIENTS [USER PASSWORD]`
//!
//! Each client repeats TCP, a verified TLS handshake, SASL, open and close on loopback. The program answers each line
//! of standard input with the number of reconnects so far. It ends with its input, or with the first failure.

use ringway::wire::descriptor::{CLOSE, OPEN, SASL_INIT, SASL_MECHANISMS, SASL_OUTCOME};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::CertificateDer;
use rustls::{ClientConfig, RootCertStore};
use std::error::Error;
use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::Arc;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio_rustls::TlsConnector;

type Failure = Box<dyn Error + Send + Sync>;

const BINARY: u8 = 0xa0;
const STRING: u8 = 0xa1;
const SYMBOL: u8 = 0xa3;

static RECONNECTS: AtomicU64 = AtomicU64::new(0);

/// Encodes a frame of less than 256 bytes.
fn frame(code: u64, fields: &[(u8, &str)]) -> Result<Vec<u8>, Failure> {
    let mut list = vec![u8::try_from(fields.len())?];
    for (constructor, text) in fields {
        list.extend([*constructor, u8::try_from(text.len())?]);
        list.extend(text.bytes());
    }
    let body = [&[0, 0x53, u8::try_from(code)?, 0xc0, u8::try_from(list.len())?], &list[..]].concat();
    Ok([&[0, 0, 0, u8::try_from(body.len() + 8)?, 2, u8::from(code == SASL_INIT), 0, 0], &body[..]].concat())
}

struct Client {
    port: u16,
    tls: TlsConnector,
    /// What to send, and the frame that answers it.
    round_trips: [(Vec<u8>, u64); 4],
}

impl Client {
    async fn run(self: Arc<Self>) -> Result<(), Failure> {
        loop {
            let socket = TcpStream::connect((Ipv4Addr::LOCALHOST, self.port)).await?;
            socket.set_nodelay(true)?;
            let mut stream = self.tls.connect(Ipv4Addr::LOCALHOST.into(), socket).await?;
            for (request, expected) in &self.round_trips {
                stream.write_all(request).await?;
                stream.flush().await?;
                if request.starts_with(b"AMQP") {
                    stream.read_exact(&mut [0; 8]).await?;
                }
                let mut answer = vec![0; (stream.read_u32().await? as usize).saturating_sub(4)];
                stream.read_exact(&mut answer).await?;
                // A failed login ends the stream. Any other refusal has an error condition.
                let has_error = answer.windows(5).any(|bytes| bytes == b"amqp:");
                if has_error || answer.get(6).map(|code| u64::from(*code)) != Some(*expected) {
                    return Err(format!("unexpected frame: {}", answer.escape_ascii()).into());
                }
            }
            RECONNECTS.fetch_add(1, Ordering::Relaxed);
        }
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Failure> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let init = match arguments.get(3..) {
        Some([]) => frame(SASL_INIT, &[(SYMBOL, "ANONYMOUS")])?,
        Some([user, password]) => frame(SASL_INIT, &[(SYMBOL, "PLAIN"), (BINARY, &format!("\0{user}\0{password}"))])?,
        _ => return Err("usage: reconnect PORT CA_FILE CLIENTS [USER PASSWORD]".into()),
    };
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(&arguments[1])?)?;
    #[allow(deprecated, reason = "the only provider in this build is ring")]
    let mut config = ClientConfig::builder().with_root_certificates(roots).with_no_client_auth();
    config.resumption = rustls::client::Resumption::disabled();
    let round_trips = [
        (b"AMQP\x03\x01\0\0".to_vec(), SASL_MECHANISMS),
        (init, SASL_OUTCOME),
        ([&b"AMQP\0\x01\0\0"[..], &frame(OPEN, &[(STRING, "reconnect")])?].concat(), OPEN),
        (frame(CLOSE, &[])?, CLOSE),
    ];
    let client = Arc::new(Client { port: arguments[0].parse()?, tls: Arc::new(config).into(), round_trips });
    let mut clients: JoinSet<_> = (0..arguments[2].parse::<u32>()?).map(|_| client.clone().run()).collect();
    std::thread::spawn(|| {
        for _ in std::io::stdin().lines().map_while(Result::ok) {
            println!("{}", RECONNECTS.load(Ordering::Relaxed));
        }
        std::process::exit(0);
    });
    clients.join_next().await.ok_or("CLIENTS must be at least 1")??
}
