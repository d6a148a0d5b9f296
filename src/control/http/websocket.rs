//! Upgrades HTTP connections to AMQP over WebSocket and hands them to the shards.

use super::answer::{short, Body};
use super::stream::Stream;
use crate::control::shards::Shards;
use crate::shard::{Acceptance, Handover, Side};
use crate::transport::Transport;
use bytes::Bytes;
use hyper::header::{HeaderMap, HeaderValue, CONNECTION, HOST, ORIGIN, SEC_WEBSOCKET_PROTOCOL, SEC_WEBSOCKET_VERSION};
use hyper::{Request, Response, StatusCode};
use std::cell::Cell;
use std::io;
use std::net::SocketAddr;
use tungstenite::handshake::server::create_response_with_body;

/// In order of preference: the standard name, then two that older clients use.
const SUBPROTOCOLS: [&str; 3] = ["amqp", "AMQPWSB10", "binary"];

#[derive(Debug, thiserror::Error)]
pub(super) enum Refusal {
    #[error("the WebSocket origin {0:.200} is not in the listener's allowedOrigins")]
    Origin(String),
    #[error("the WebSocket subprotocol must be amqp")]
    Subprotocol,
    #[error("{0}")]
    Malformed(String),
}

impl Refusal {
    pub fn response(&self) -> Response<Body> {
        let status = if matches!(self, Refusal::Origin(_)) { StatusCode::FORBIDDEN } else { StatusCode::BAD_REQUEST };
        let mut response = short(status, &format!("{self}\n"));
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        response.headers_mut().insert(SEC_WEBSOCKET_VERSION, HeaderValue::from_static("13"));
        response
    }
}

/// The WebSocket side of one listener.
pub(super) struct WebSockets {
    acceptance: Acceptance,
    allowed_origins: Vec<String>,
    next_shard: Cell<usize>,
}

impl WebSockets {
    pub fn new(acceptance: Acceptance, allowed_origins: Vec<String>) -> WebSockets {
        WebSockets { acceptance, allowed_origins, next_shard: Cell::new(0) }
    }

    /// Returns the response that switches protocols.
    pub fn accept<B>(&self, request: &Request<B>, is_tls: bool) -> Result<Response<Body>, Refusal> {
        let headers = request.headers();
        self.check_origin(headers, is_tls)?;
        let response = create_response_with_body(request, Body::default);
        let mut response = response.map_err(|error| Refusal::Malformed(error.to_string()))?;
        let lists = headers.get_all(SEC_WEBSOCKET_PROTOCOL).iter().map(|list| list.to_str().unwrap_or_default());
        let offered: Vec<&str> = lists.flat_map(|list| list.split(',')).map(str::trim).collect();
        if !offered.is_empty() {
            let chosen = SUBPROTOCOLS.into_iter().find(|name| offered.contains(name)).ok_or(Refusal::Subprotocol)?;
            response.headers_mut().insert(SEC_WEBSOCKET_PROTOCOL, HeaderValue::from_static(chosen));
        }
        Ok(response)
    }

    /// Browsers let any page open a WebSocket to any host, so the server must check (RFC 6455, section 10.2).
    fn check_origin(&self, headers: &HeaderMap, is_tls: bool) -> Result<(), Refusal> {
        let Some(origin) = headers.get(ORIGIN) else { return Ok(()) };
        let origin = String::from_utf8_lossy(origin.as_bytes());
        // An https page reaches a clear-text listener through a proxy that terminates TLS.
        let authority = origin.strip_prefix("https://").or(origin.strip_prefix("http://").filter(|_| !is_tls));
        let host = headers.get(HOST).and_then(|host| host.to_str().ok());
        let is_allowed = authority.zip(host).is_some_and(|(authority, host)| authority.eq_ignore_ascii_case(host))
            || self.allowed_origins.iter().any(|allowed| allowed == "*" || allowed.eq_ignore_ascii_case(&origin));
        is_allowed.then_some(()).ok_or_else(|| Refusal::Origin(origin.into_owned()))
    }

    /// `unread` is what arrived behind the upgrade request, already decrypted.
    pub async fn hand_over(&self, shards: &Shards, stream: Stream, unread: Bytes, peer: SocketAddr) -> io::Result<()> {
        let (socket, tls) = stream.into_parts();
        let socket = socket.into_std()?;
        socket.set_nonblocking(false)?;
        let transport = Some(Transport::websocket(tls, unread.to_vec()));
        let handover = Handover { side: Side::Accepted(self.acceptance.clone(), peer), transport };
        let shard = self.next_shard.replace(self.next_shard.get() + 1) % shards.len();
        shards.hand_over(shard, socket.into(), handover).await;
        Ok(())
    }
}
