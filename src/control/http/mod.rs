//! HTTP on the listeners that say `http: yes`: health, metrics, files and upgrades to AMQP over WebSocket.
//!
//! Owns: those listeners' sockets and connections. Doesn't: touch what shards serve; it asks them for figures, by pages and at
//! most once a second, however many scrape.
//! Driven by: control's runtime, on tokio's own sockets, whose operations may be dropped.
//!
//! Invariants:
//! - a client costs a bounded time and memory: so long for a request's head, so long in all, so many connections; who comes
//!   when there are that many takes the place of the oldest, so that slow ones keep nobody out;
//! - what a client sees is at most a second old.
//!
//! Files: `answer` (a request's), `metrics` (what they say), `text` (how that is written), `process` (what the kernel knows).

mod answer;
mod connection;
mod console;
mod metrics;
mod process;
mod stream;
mod text;
mod websocket;

use super::host::IoStatus;
use super::report::Reporter;
use super::shards::{Collected, Shards};
use super::tls::Profiles;
use crate::config::{Configured, ListenerConfig};
use crate::dispatch::details::RouterDetails;
use crate::dispatch::{RouterRow, Table};
use crate::engine;
use crate::log::{Level, Module};
use crate::shard::{Acceptance, Endpoint};
use crate::time::RateLimit;
use crate::transport::tls;
use bytes::Bytes;
use metrics::Figures;
pub(super) use process::memory_bytes;
use process::Process;
use std::cell::{Cell, RefCell};
use std::collections::{HashMap, VecDeque};
use std::future::Future;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Mutex;
use tokio::task::{AbortHandle, JoinHandle};
use tower_http::services::fs::{DefaultServeDirFallback, ServeDir};
use websocket::WebSockets;

/// Connections of all HTTP listeners.
const CONNECTIONS_MAX: usize = 128;
/// How long a request's head may take to arrive, the pause before it included.
const HEAD_TIME: Duration = Duration::from_secs(10);
/// How long a connection may last: requests one after another, answers however slowly they are taken.
const LIFE: Duration = Duration::from_secs(60);
/// What of that is left to finish the last answer.
const LAST_ANSWER: Duration = Duration::from_secs(10);
/// A request's head.
const HEAD_BYTES_MAX: usize = 16 * 1024;
const HEADERS_MAX: usize = 64;

/// How long what shards said is good.
const FRESH: Duration = Duration::from_secs(1);
/// How long they may take to say it.
const PATIENCE: Duration = Duration::from_secs(5);
/// Until a listener that can't accept (for want of descriptors, say) tries again.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);

type Files = ServeDir<DefaultServeDirFallback>;

/// A listener's bound socket, to be served once control runs.
pub struct Bound {
    pub socket: std::net::TcpListener,
    pub site: Rc<Site>,
}

/// What a listener serves.
pub struct Site {
    /// Its listener's, in management.
    identity: String,
    healthz: bool,
    metrics: bool,
    files: Option<Files>,
    tls: Option<Arc<tls::Handle>>,
    websockets: Option<WebSockets>,
    /// Anonymous clients get AMQP here only because that is the default.
    is_open_by_default: bool,
}

impl Site {
    pub(super) fn new(
        listener: &ListenerConfig,
        section: &Configured,
        endpoint: &Endpoint,
        engine: &Arc<engine::Settings>,
    ) -> Site {
        let acceptance = Acceptance {
            engine: engine.clone(),
            link_capacity: listener.link_capacity,
            profile: endpoint.profile.clone(),
            listener: u32::MAX,
        };
        Site {
            identity: listener.identity(),
            healthz: listener.healthz,
            metrics: listener.metrics,
            files: listener.http_root_dir.as_ref().map(ServeDir::new),
            is_open_by_default: listener.websockets
                && section.explicit("websockets").is_none()
                && !section.boolean("authenticatePeer"),
            tls: endpoint.tls.clone(),
            websockets: listener.websockets.then(|| WebSockets::new(acceptance, section.list("allowedOrigins"))),
        }
    }
}

/// All HTTP listeners.
pub struct Http {
    shards: Rc<Shards>,
    reporter: Rc<RefCell<Reporter>>,
    profiles: Rc<Profiles>,
    /// Limits the log lines about failed handshakes and upgrades, in time since `origin`.
    failures: RefCell<RateLimit>,
    origin: Instant,
    started: SystemTime,
    io: IoStatus,
    /// Those that accept, by their listener's identity.
    open: RefCell<HashMap<String, Vec<JoinHandle<()>>>>,
    /// The oldest first.
    connections: RefCell<VecDeque<(u64, AbortHandle)>>,
    next: Cell<u64>,
    /// When all shards answered.
    healthy_at: Cell<Option<Instant>>,
    /// The metrics' text, and when it was made.
    kept: Mutex<Option<(Instant, Bytes)>>,
}

impl Http {
    pub(super) fn new(
        shards: Rc<Shards>,
        reporter: Rc<RefCell<Reporter>>,
        profiles: Rc<Profiles>,
        started: SystemTime,
        io: IoStatus,
    ) -> Rc<Http> {
        Rc::new(Http {
            shards,
            reporter,
            profiles,
            failures: RefCell::default(),
            origin: Instant::now(),
            started,
            io,
            open: RefCell::default(),
            connections: RefCell::default(),
            next: Cell::new(0),
            healthy_at: Cell::new(None),
            kept: Mutex::new(None),
        })
    }

    /// Serves on a bound socket from now on.
    pub fn listen(self: &Rc<Http>, bound: Bound) -> io::Result<()> {
        let place = bound.socket.local_addr()?;
        if bound.site.is_open_by_default && !place.ip().is_loopback() {
            let text = format!(
                "{place} accepts AMQP over WebSocket without a login; set 'websockets: no' to serve only HTTP, or \
                 'websockets: yes' to confirm"
            );
            self.reporter.borrow_mut().log().write(Module::Http, Level::Warning, format_args!("{text}"));
        }
        bound.socket.set_nonblocking(true)?;
        let socket = TcpListener::from_std(bound.socket)?;
        let identity = bound.site.identity.clone();
        let accepting = tokio_uring::spawn(self.clone().accept(bound.site, socket));
        self.open.borrow_mut().entry(identity).or_default().push(accepting);
        Ok(())
    }

    /// Closes a listener's sockets, which are free for another one then; its connections live on for what is left of their
    /// time.
    pub async fn close(&self, identity: &str) {
        let open = self.open.borrow_mut().remove(identity);
        for accepting in open.into_iter().flatten() {
            accepting.abort();
            let _ = accepting.await;
        }
    }

    async fn accept(self: Rc<Http>, site: Rc<Site>, socket: TcpListener) {
        loop {
            match socket.accept().await {
                Ok((stream, _)) => self.clone().serve(site.clone(), stream),
                Err(_) => tokio::time::sleep(ACCEPT_RETRY).await,
            }
        }
    }

    /// Serves one connection, in the place of the oldest where there are too many.
    fn serve(self: Rc<Http>, site: Rc<Site>, stream: TcpStream) {
        let id = self.next.replace(self.next.get() + 1);
        let http = self.clone();
        let serving = tokio_uring::spawn(async move {
            http.converse(&site, stream).await;
            http.connections.borrow_mut().retain(|(other, _)| *other != id);
        });
        let mut connections = self.connections.borrow_mut();
        if connections.len() >= CONNECTIONS_MAX {
            if let Some((_, oldest)) = connections.pop_front() {
                oldest.abort();
            }
        }
        connections.push_back((id, serving.abort_handle()));
    }

    /// Whether every shard answers, or did a moment ago.
    async fn is_healthy(&self) -> bool {
        let is_fresh = self.healthy_at.get().is_some_and(|at| at.elapsed() < FRESH);
        is_fresh || self.router().await.is_some()
    }

    async fn router(&self) -> Option<(Rc<RouterRow>, RouterDetails)> {
        match in_time(self.shards.collect(Table::Router)).await? {
            Collected::Router(row, details) => {
                self.healthy_at.set(Some(Instant::now()));
                Some((row, details))
            }
            _ => None,
        }
    }

    /// What `/metrics` says. None: the shards don't answer.
    async fn metrics_text(&self) -> Option<Bytes> {
        // Who asks meanwhile waits here, and finds it made.
        let mut kept = self.kept.lock().await;
        if let Some((_, text)) = kept.as_ref().filter(|(made, _)| made.elapsed() < FRESH) {
            return Some(text.clone());
        }
        let Collected::Addresses(addresses, _) = in_time(self.shards.collect(Table::Addresses)).await? else {
            return None;
        };
        let Collected::Links(links, _) = in_time(self.shards.collect(Table::Links)).await? else { return None };
        // Behind the addresses, whose reading completes the times of all.
        let (router, details) = self.router().await?;
        let links_blocked = links.iter().filter(|row| row.routing.is_blocked()).count() as u64;
        let process = Process::read(self.started, self.io);
        let figures = Figures {
            router: &router,
            details,
            links_blocked,
            addresses: &addresses,
            expiries: self.profiles.expiries(),
            process,
        };
        let text = Bytes::from(metrics::text(&figures));
        *kept = Some((Instant::now(), text.clone()));
        Some(text)
    }
}

async fn in_time<T>(answer: impl Future<Output = Option<T>>) -> Option<T> {
    tokio::time::timeout(PATIENCE, answer).await.ok().flatten()
}
