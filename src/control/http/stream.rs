//! An HTTP connection's byte stream, with or without TLS.

use super::HEAD_TIME;
use crate::transport::tls::{self, Context, Handle, Session};
use crate::transport::Error;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::server::TlsStream;
use tokio_rustls::TlsAcceptor;

pub(super) trait Io: AsyncRead + AsyncWrite + Unpin {}

impl<T: AsyncRead + AsyncWrite + Unpin> Io for T {}

pub(super) enum Stream {
    Clear(TcpStream),
    Tls(Box<TlsStream<TcpStream>>, Context),
}

impl Stream {
    /// Completes the TLS handshake, if there is one. Returns `None` if the peer sent nothing.
    pub async fn accept(socket: TcpStream, tls: Option<&Handle>) -> Result<Option<Stream>, Error> {
        let Some(tls) = tls else { return Ok(Some(Stream::Clear(socket))) };
        let mut first = [0];
        match (tokio::time::timeout(HEAD_TIME, socket.peek(&mut first)).await, first) {
            (Ok(Ok(1)), [tls::FIRST_BYTE]) => {}
            (Ok(Ok(1)), _) if tls.allows_clear_text() => return Ok(Some(Stream::Clear(socket))),
            (Ok(Ok(1)), _) => return Err(Error::Handshake(tls::CLEAR_TEXT.to_owned())),
            _ => return Ok(None),
        }
        let context = tls.current();
        let acceptor = TlsAcceptor::from(context.server_config().map_err(Error::Handshake)?);
        let accepted = tokio::time::timeout(HEAD_TIME, acceptor.accept(socket)).await;
        match accepted.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            Ok(stream) => Ok(Some(Stream::Tls(Box::new(stream), context))),
            Err(error) => Err(Error::Handshake(tls::explain_io(&error))),
        }
    }

    pub fn io(&mut self) -> &mut dyn Io {
        match self {
            Stream::Clear(socket) => socket,
            Stream::Tls(stream, _) => stream,
        }
    }

    pub fn into_parts(self) -> (TcpStream, Option<Session>) {
        match self {
            Stream::Clear(socket) => (socket, None),
            Stream::Tls(stream, context) => {
                let (socket, connection) = stream.into_inner();
                (socket, Some(context.session(connection)))
            }
        }
    }
}
