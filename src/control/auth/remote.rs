//! `authServicePlugin`: relays a client's SASL exchange to a service that speaks AMQP.
//!
//! After a successful exchange the service's open frame names the user and may list the addresses allowed to them.

use super::conversation::Party;
use super::queue::Queue;
use crate::config::{Configured, Value as Setting};
use crate::control::services::Services;
use crate::engine::PRODUCT;
use crate::policy::{AddressSet, Permissions};
use crate::security::Reply;
use crate::wire::performative::{Close, Open, Performative};
use crate::wire::sasl::{self, SaslFrame};
use crate::wire::value::{code, Map, Value};
use crate::wire::{encode, frame, Symbols, PROTOCOL_HEADER_AMQP, PROTOCOL_HEADER_SASL};
use rustls::pki_types::ServerName;
use std::error::Error;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use zeroize::Zeroizing;

/// Connections to one service at the same time.
const CONNECTIONS_MAX: usize = 512;
/// The time for one whole login. It is shorter than a listener's default idle timeout, so the client gets an outcome.
const TIMEOUT: Duration = Duration::from_secs(15);
/// A service that is still starting gets this long before a login fails.
const RETRY_DELAYS_MS: [u64; 4] = [100, 300, 600, 1000];
const FRAME_BYTES_MAX: u32 = 256 * 1024;

type Fallible<T> = Result<T, Box<dyn Error>>;

pub(super) struct Service {
    host: String,
    port: u16,
    realm: Option<String>,
    ssl_profile: Option<String>,
    connections: Queue,
}

impl Service {
    pub fn new(section: &Configured) -> Result<Service, String> {
        let (host, port) = match (section.text("authService"), section.text("host"), section.value("port")) {
            (Some(address), None, _) => {
                let (host, port) = address.rsplit_once(':').unwrap_or((&address, "amqp"));
                let named = [("amqp", 5672), ("amqps", 5671)].into_iter().find(|(name, _)| *name == port);
                (host.trim_matches(['[', ']']).to_owned(), port.parse().ok().or(named.map(|(_, number)| number)))
            }
            (_, host, Some(Setting::Port { number, .. })) => (host.unwrap_or_else(|| "localhost".to_owned()), number),
            _ => (String::new(), None),
        };
        let port = port.ok_or("authServicePlugin: authService: expected HOST:PORT")?;
        let (realm, ssl_profile) = (section.text("realm"), section.text("sslProfile"));
        Ok(Service { host, port, realm, ssl_profile, connections: Queue::new(CONNECTIONS_MAX) })
    }

    /// Conducts a login. An error means that the service gave no verdict.
    pub async fn relay(&self, client: &mut Party) -> Result<(), String> {
        let _turn = client.unless_gone(self.connections.enter()).await?;
        let result = tokio::time::timeout(TIMEOUT, self.exchange(client)).await.unwrap_or(Err("timed out".into()));
        result.map_err(|error| format!("{}:{}: {error}", self.host, self.port))
    }

    async fn connect(&self, services: &Services) -> Fallible<Channel> {
        let mut delays = RETRY_DELAYS_MS.into_iter();
        let socket = loop {
            match (TcpStream::connect((self.host.as_str(), self.port)).await, delays.next()) {
                (Err(error), Some(delay)) if error.kind() == std::io::ErrorKind::ConnectionRefused => {
                    tokio::time::sleep(Duration::from_millis(delay)).await
                }
                (result, _) => break result?,
            }
        };
        socket.set_nodelay(true)?;
        let Some(profile) = &self.ssl_profile else { return Ok(Channel(Box::new(socket))) };
        let connector = tokio_rustls::TlsConnector::from(services.tls.client_config(profile, true)?);
        Ok(Channel(Box::new(connector.connect(ServerName::try_from(self.host.clone())?, socket).await?)))
    }

    async fn exchange(&self, client: &mut Party) -> Fallible<()> {
        let mut service = self.connect(&client.management.services).await?;
        service.write(&PROTOCOL_HEADER_SASL).await?;
        service.expect_header(PROTOCOL_HEADER_SASL).await?;
        let offered = match SaslFrame::decode(&service.receive().await?)? {
            SaslFrame::Mechanisms(frame) => frame.sasl_server_mechanisms.iter().map(str::to_ascii_uppercase).collect(),
            _ => return Err("the service offered no mechanisms".into()),
        };
        client.on_shard(|dispatch, id| dispatch.offer_mechanisms(id, offered)).await;
        let first = client.receive().await?;
        let initial_response = first.data.as_deref().map(Vec::as_slice);
        let init = sasl::Init { mechanism: &first.mechanism, initial_response, hostname: self.realm.as_deref() };
        service.send(frame::TYPE_SASL, |out| init.encode(out)).await?;
        let (code, data) = loop {
            match SaslFrame::decode(&service.receive().await?)? {
                SaslFrame::Challenge(frame) => client.reply(Reply::Challenge(frame.challenge.to_vec())).await,
                SaslFrame::Outcome(outcome) => break (outcome.code, outcome.additional_data.map(<[u8]>::to_vec)),
                _ => return Err("the service sent an unexpected SASL frame".into()),
            };
            let response = client.receive().await?.data.unwrap_or_default();
            service.send(frame::TYPE_SASL, |out| sasl::Response { response: &response }.encode(out)).await?;
        };
        let reply = match code {
            sasl::CODE_OK => Reply::Accepted { user: self.identify(&mut service, client).await?, data },
            sasl::CODE_AUTH => Reply::Refused("the authentication service refused the credentials".to_owned()),
            code => return Err(format!("the service failed with SASL code {code}").into()),
        };
        client.reply(reply).await;
        Ok(())
    }

    /// Exchanges open frames, passes any permissions to the client's shard and returns the user's name.
    async fn identify(&self, service: &mut Channel, client: &Party) -> Fallible<String> {
        // A service may choose the format of its answer by qdrouterd's version.
        let mut properties = Vec::new();
        let map = encode::begin(&mut properties);
        for (key, value) in [("product", PRODUCT), ("version", "1.20.0")] {
            encode::symbol(&mut properties, key);
            encode::string(&mut properties, value);
        }
        encode::finish(&mut properties, map, code::MAP8, 4);
        let open = Performative::Open(Open {
            container_id: &client.management.services.router_id,
            hostname: Some(&self.host),
            max_frame_size: FRAME_BYTES_MAX,
            desired_capabilities: Symbols::names(&["ADDRESS-AUTHZ"]),
            properties: Some(&properties),
            ..Open::default()
        });
        service.write(&PROTOCOL_HEADER_AMQP).await?;
        service.send(frame::TYPE_AMQP, |out| open.encode(out)).await?;
        service.expect_header(PROTOCOL_HEADER_AMQP).await?;
        let body = service.receive().await?;
        let (Performative::Open(answer), _) = Performative::decode(&body)? else {
            return Err("the service did not open the connection".into());
        };
        // The verdict stands even if the service has hung up already.
        let _ = service.send(frame::TYPE_AMQP, |out| Performative::Close(Close { error: None }).encode(out)).await;
        let _ = service.0.shutdown().await;
        let mut user = None;
        for entry in answer.properties.map(Map::parse).transpose()?.unwrap_or_default().iter() {
            let (key, value) = entry?;
            match (key.as_text(), value) {
                (Some("authenticated-identity"), Value::Map(identity)) => user = identity.get("sub"),
                (Some("authenticated-identity"), name) => user = Some(name),
                (Some("address-authz"), addresses) => {
                    let permissions = permissions(addresses)?;
                    client.on_shard(|dispatch, id| dispatch.grant_permissions(id, permissions)).await;
                }
                (Some("amqp:connection-establishment-failed"), Value::Boolean(true)) => {
                    return Err("the service refused to open the connection".into());
                }
                _ => {}
            }
        }
        Ok(user.and_then(|name| name.as_text().map(str::to_owned)).unwrap_or_default())
    }
}

/// Reads a map from addresses to arrays of `send` and `recv`.
fn permissions(addresses: Value<'_>) -> Fallible<Permissions> {
    const MALFORMED: &str = "address-authz is not a map from addresses to arrays";
    let Value::Map(addresses) = addresses else { return Err(MALFORMED.into()) };
    let (mut sources, mut targets) = (Vec::new(), Vec::new());
    for entry in addresses.iter() {
        let (address, actions) = entry?;
        let address = address.as_text().ok_or(MALFORMED)?;
        let actions = match actions {
            Value::Array(array) => array.iter(),
            Value::List(list) => list.iter(),
            _ => return Err(MALFORMED.into()),
        };
        for action in actions {
            match action?.as_text().ok_or(MALFORMED)? {
                "send" => targets.push(address),
                "recv" => sources.push(address),
                _ => {}
            }
        }
    }
    let set = |mut names: Vec<&str>| {
        names.dedup();
        AddressSet::names(&names.into_iter().map(str::to_owned).collect::<Vec<_>>())
    };
    Ok(Permissions { sources: set(sources)?, targets: set(targets)? })
}

trait Stream: AsyncRead + AsyncWrite + Unpin {}

impl<T: AsyncRead + AsyncWrite + Unpin> Stream for T {}

/// Frames to and from a service.
struct Channel(Box<dyn Stream>);

impl Channel {
    async fn write(&mut self, bytes: &[u8]) -> Fallible<()> {
        self.0.write_all(bytes).await?;
        Ok(self.0.flush().await?)
    }

    async fn send(&mut self, frame_type: u8, encode: impl FnOnce(&mut Vec<u8>)) -> Fallible<()> {
        let mut bytes = Zeroizing::new(Vec::new());
        let start = frame::begin(&mut bytes, frame_type, 0);
        encode(&mut bytes);
        frame::finish(&mut bytes, start);
        self.write(&bytes).await
    }

    async fn expect_header(&mut self, expected: [u8; 8]) -> Fallible<()> {
        match self.0.read_u64().await?.to_be_bytes() == expected {
            true => Ok(()),
            false => Err("the service does not speak AMQP 1.0 with SASL".into()),
        }
    }

    /// Returns the body of the next frame that has one.
    async fn receive(&mut self) -> Fallible<Vec<u8>> {
        loop {
            let header = frame::parse_header(&self.0.read_u64().await?.to_be_bytes())?;
            if header.size > FRAME_BYTES_MAX {
                return Err("the service sent an oversized frame".into());
            }
            let mut rest = vec![0; header.size as usize - frame::HEADER_BYTES];
            self.0.read_exact(&mut rest).await?;
            if header.body_len() > 0 {
                return Ok(rest.split_off(rest.len() - header.body_len()));
            }
        }
    }
}
