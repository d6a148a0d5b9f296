//! The layers between a socket and AMQP: TLS, WebSocket, or WebSocket over TLS.
//!
//! Owns: one connection's record and frame state ([`Transport`]), and certificates and keys ([`tls`]).
//! Driven by: a shard's `Layered` application. A transport touches no socket, and it is `Send`, so it moves between
//! shards with its connection. A clear-text TCP connection has none.
//!
//! Invariants:
//! - No AMQP byte passes in either direction before the TLS handshake has verified the peer.
//! - Between calls a transport holds at most one incomplete record or handshake message and one control frame.

#[cfg(test)]
mod tests;
pub(crate) mod tls;
mod websocket;

use crate::engine::Transmit;
use crate::security::TlsInfo;
use smallvec::SmallVec;
use std::io::IoSlice;
use websocket::WebSocket;

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("TLS handshake failed: {0}")]
    Handshake(String),
    #[error("TLS error: {0}")]
    Record(String),
    #[error("WebSocket error: {0}")]
    WebSocket(#[from] websocket::Violation),
}

#[derive(Default)]
pub(crate) struct Transport {
    tls: Option<tls::Session>,
    websocket: Option<WebSocket>,
    /// WebSocket input that HTTP read before the upgrade.
    unread: Vec<u8>,
    is_output_closed: bool,
}

impl Transport {
    /// The server's side of a new TLS connection.
    pub fn accept(context: &tls::Context) -> Result<Transport, String> {
        Ok(Transport { tls: Some(context.accept()?), ..Transport::default() })
    }

    /// The client's side of a new TLS connection to `host`.
    pub fn connect(context: &tls::Context, host: &str) -> Result<Transport, String> {
        Ok(Transport { tls: Some(context.session(context.connect(host)?)), ..Transport::default() })
    }

    /// The server's side of a WebSocket whose HTTP upgrade is complete. The first `receive` decodes `unread`.
    pub fn websocket(tls: Option<tls::Session>, unread: Vec<u8>) -> Transport {
        Transport { tls, websocket: Some(WebSocket::default()), unread, is_output_closed: false }
    }

    pub fn is_handshaking(&self) -> bool {
        self.tls.as_ref().is_some_and(tls::Session::is_handshaking)
    }

    /// Returns the result of the TLS handshake, once it is complete.
    pub fn tls_info(&self) -> Option<TlsInfo> {
        self.tls.as_ref()?.info()
    }

    /// Whether the peer has announced the end of its data.
    pub fn is_input_closed(&self) -> bool {
        self.tls.as_ref().is_some_and(tls::Session::is_input_closed)
            || self.websocket.as_ref().is_some_and(WebSocket::is_input_closed)
    }

    /// Whether [`Self::send`] has something to write even without AMQP data.
    pub fn has_output(&self) -> bool {
        self.tls.as_ref().is_some_and(tls::Session::has_output)
            || !self.is_output_closed && self.websocket.as_ref().is_some_and(WebSocket::has_output)
    }

    /// Estimates the heap memory held, in bytes. The figure changes in coarse steps.
    pub fn heap_bytes(&self) -> usize {
        self.tls.as_ref().map_or(0, tls::Session::heap_bytes)
    }

    /// Consumes all of `input` and passes the AMQP bytes in it to `sink`. Do not call it again after an error.
    pub fn receive(&mut self, input: &[u8], sink: &mut impl FnMut(&[u8])) -> Result<(), Error> {
        let mut unframe = |bytes: &[u8]| -> Result<(), Error> {
            match &mut self.websocket {
                Some(websocket) => websocket.receive(bytes, sink)?,
                None => sink(bytes),
            }
            Ok(())
        };
        if !self.unread.is_empty() {
            unframe(&std::mem::take(&mut self.unread))?;
        }
        match &mut self.tls {
            Some(tls) => tls.receive(input, unframe),
            None => unframe(input),
        }
    }

    /// Appends the transport's own output and the encoded `data` to `output`. `is_last` adds the closing messages.
    pub fn send(&mut self, data: &Transmit, is_last: bool, output: &mut Vec<u8>) {
        if !self.is_output_closed {
            self.is_output_closed = is_last;
            let framing = self.websocket.as_mut().map(|websocket| websocket.frame(data.len(), is_last));
            let (head, tail) = framing.unwrap_or_default();
            let pieces = [head].into_iter().chain(data.slices()).chain([tail]).filter(|piece| !piece.is_empty());
            match &mut self.tls {
                Some(tls) => tls.encrypt(&pieces.map(IoSlice::new).collect::<SmallVec<[_; 32]>>(), is_last),
                None => pieces.for_each(|piece| output.extend_from_slice(piece)),
            }
        }
        if let Some(tls) = &mut self.tls {
            tls.flush(output);
        }
    }
}
