//! One HTTP connection, from its TLS handshake to its end or its upgrade.

use super::stream::Stream;
use super::{Http, Site, HEADERS_MAX, HEAD_BYTES_MAX, HEAD_TIME, LAST_ANSWER, LIFE};
use crate::control::tls::failure_line;
use crate::log::{Level, Module};
use crate::time::Time;
use bytes::Bytes;
use hyper::header::UPGRADE;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use std::cell::Cell;
use std::convert::Infallible;
use std::future::poll_fn;
use std::net::SocketAddr;
use std::pin::Pin;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::time::timeout;

impl Http {
    pub(super) async fn converse(&self, site: &Site, socket: TcpStream) {
        let Ok(peer) = socket.set_nodelay(true).and_then(|()| socket.peer_addr()) else { return };
        let mut stream = match Stream::accept(socket, site.tls.as_deref()).await {
            Ok(Some(stream)) => stream,
            Ok(None) => return,
            Err(error) => return self.log_failure(peer, &error.to_string()),
        };
        match (self.serve_requests(site, &mut stream, peer).await, &site.websockets) {
            (Some(unread), Some(websockets)) => {
                if let Err(error) = websockets.hand_over(&self.shards, stream, unread, peer).await {
                    self.log_failure(peer, &error.to_string());
                }
            }
            _ => drop(timeout(LAST_ANSWER, stream.io().shutdown()).await),
        }
    }

    /// After an upgrade, returns the bytes that were read beyond its request.
    async fn serve_requests(&self, site: &Site, stream: &mut Stream, peer: SocketAddr) -> Option<Bytes> {
        let is_tls = matches!(stream, Stream::Tls(..));
        let is_upgraded = &Cell::new(false);
        let service = service_fn(|request: hyper::Request<_>| {
            Box::pin(async move {
                let upgrade = request.headers().get(UPGRADE);
                let wants_websocket = upgrade.is_some_and(|name| name.as_bytes().eq_ignore_ascii_case(b"websocket"));
                let Some(websockets) = site.websockets.as_ref().filter(|_| wants_websocket) else {
                    return Ok::<_, Infallible>(self.answer(site, request).await);
                };
                let response = websockets.accept(&request, is_tls);
                is_upgraded.set(response.is_ok());
                Ok(response.unwrap_or_else(|refusal| {
                    self.log_failure(peer, &refusal.to_string());
                    refusal.response()
                }))
            })
        });
        let mut connection = http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(HEAD_TIME)
            .max_buf_size(HEAD_BYTES_MAX)
            .max_headers(HEADERS_MAX)
            .serve_connection(TokioIo::new(stream.io()), service);
        let mut result = timeout(LIFE - LAST_ANSWER, poll_fn(|cx| connection.poll_without_shutdown(cx))).await;
        if result.is_err() {
            Pin::new(&mut connection).graceful_shutdown();
            result = timeout(LAST_ANSWER, poll_fn(|cx| connection.poll_without_shutdown(cx))).await;
        }
        (is_upgraded.get() && matches!(result, Ok(Ok(())))).then(|| connection.into_parts().read_buf)
    }

    fn log_failure(&self, peer: SocketAddr, reason: &str) {
        if let Some(suppressed) = self.failures.borrow_mut().allow(Time::ZERO + self.origin.elapsed()) {
            let text = failure_line(&peer.to_string(), reason, suppressed);
            self.reporter.borrow_mut().log().write(Module::Http, Level::Warning, format_args!("{text}"));
        }
    }
}
