//! Connectors: outgoing connections that the router keeps open.
//!
//! Each connector is one task. It dials, hands the socket to a shard, waits for the connection to end and dials again.
//! A connector has at most one connection at a time. Dropping its event sender stops the task.

mod dial;
pub(super) mod failover;

use super::management::Management;
use super::services::Services;
use super::{settings, ControlError};
use crate::config::schema::Operation;
use crate::config::{Config, Configured, FailoverUrl};
use crate::dispatch::ConnectorEvent;
use crate::log::{Level, Module};
use crate::management::{Datum, Edit, Response, Status};
use crate::shard::{Dialed, Handover, Side};
use crate::transport::Transport;
use failover::Targets;
use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::os::fd::OwnedFd;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::mpsc::{unbounded_channel, UnboundedReceiver, UnboundedSender};

/// The delay between attempts doubles after each round through the failover list, within these bounds.
const BACKOFF_MIN: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(4);

/// A connection that lasted this long resets the back-off. A shorter one counts as a failed attempt.
const STABLE_AFTER: Duration = Duration::from_secs(1);

/// The running connectors.
#[derive(Default)]
pub(super) struct Connectors {
    /// By entity number. A connection causes at most two events, which bounds each channel.
    tasks: RefCell<HashMap<u64, UnboundedSender<ConnectorEvent>>>,
    next_shard: Cell<usize>,
}

impl Connectors {
    pub(super) fn handle_event(&self, connector: u64, event: ConnectorEvent) {
        if let Some(task) = self.tasks.borrow().get(&connector) {
            // The task runs for as long as its sender is in the map.
            let _ = task.send(event);
        }
    }
}

impl Services {
    /// Checks at start-up that every connector can be served.
    pub(super) fn check_connectors(&self, config: &Config) -> Result<(), ControlError> {
        config.sections("connector").try_for_each(|section| {
            self.check_connector(section).map_err(|text| ControlError::Configuration(section.line, text))
        })
    }

    fn check_connector(&self, section: &Configured) -> Result<(), String> {
        configured_target(section)?;
        self.endpoint(section).map(drop)
    }
}

fn configured_target(section: &Configured) -> Result<FailoverUrl, String> {
    let scheme = if section.text("sslProfile").is_some() { "amqps" } else { "amqp" };
    let host = section.text("host").unwrap_or_else(|| "127.0.0.1".to_owned());
    FailoverUrl::new(Some(scheme), &host, section.text("port").as_deref())
        .ok_or_else(|| format!("connector: host: '{host}' is not a host name or address"))
}

impl Management {
    /// Starts the connectors of the configuration file.
    pub(super) fn start_connectors(self: &Rc<Self>) {
        for (entity, section) in self.agent.borrow().configured("connector") {
            self.start_connector(entity.number, section);
        }
    }

    pub(super) fn edit_connector(self: &Rc<Self>, edit: &Edit) -> Result<(), Response> {
        if edit.operation == Operation::Delete {
            self.services.connectors.tasks.borrow_mut().remove(&edit.entity.number);
            return Ok(());
        }
        self.services.check_connector(&edit.section).map_err(|text| Response::error(Status::BadRequest, text))?;
        self.start_connector(edit.entity.number, &edit.section);
        Ok(())
    }

    fn start_connector(self: &Rc<Self>, number: u64, section: &Configured) {
        let Ok(target) = configured_target(section) else { return };
        let connectors = &self.services.connectors;
        let (sender, events) = unbounded_channel();
        connectors.tasks.borrow_mut().insert(number, sender);
        let shard = match section.text("role").as_deref() {
            // One shard chooses among an edge router's uplinks.
            Some("edge") => 0,
            _ => connectors.next_shard.replace(connectors.next_shard.get() + 1) % self.shards.len(),
        };
        let connector = Connector {
            management: self.clone(),
            number,
            section: section.clone(),
            shard,
            targets: Targets::new(target),
            backoff: BACKOFF_MIN,
            skips_sasl: false,
            failures: HashMap::new(),
        };
        tokio::task::spawn_local(connector.run(events));
    }
}

struct Connector {
    management: Rc<Management>,
    number: u64,
    section: Configured,
    shard: usize,
    targets: Targets,
    backoff: Duration,
    /// The current target has no SASL layer, so the next attempt goes without one.
    skips_sasl: bool,
    /// The latest failure of each target. A repeat is logged at debug level only.
    failures: HashMap<String, String>,
}

impl Connector {
    async fn run(mut self, mut events: UnboundedReceiver<ConnectorEvent>) {
        let (target, role) = (self.targets.current().authority(), self.section.text("role").unwrap_or_default());
        self.log(Module::ConnMgr, Level::Info, &format!("Configured Connector: {target} role={role}"));
        self.set_status("CONNECTING", "");
        let mut delay = Duration::ZERO;
        loop {
            // Without a connection, the only possible event is the channel's end.
            let dialed = tokio::select! {
                dialed = self.dial(delay) => dialed,
                _ = events.recv() => return,
            };
            match dialed {
                Ok((socket, handover)) => {
                    self.management.shards.hand_over(self.shard, socket, handover).await;
                    if self.supervise(&mut events).await.is_none() {
                        break;
                    }
                }
                Err(reason) => {
                    self.report_failure(None, reason);
                    self.next_target();
                }
            }
            // Jitter keeps routers that lost the same peer from returning all at once.
            delay = self.backoff.mul_f64(0.5 + (settings::random() % 512) as f64 / 1024.0);
        }
        let number = self.number;
        self.management.shards.run(self.shard, move |dispatch, _| dispatch.close_connector(number)).await;
    }

    async fn dial(&self, delay: Duration) -> Result<(OwnedFd, Handover), String> {
        tokio::time::sleep(delay).await;
        let (services, target) = (&self.management.services, self.targets.current());
        // A connector with an sslProfile uses TLS with every target, whatever scheme a peer announced.
        match (target.scheme.as_deref(), self.section.text("sslProfile")) {
            (None | Some("amqp"), _) | (Some("amqps"), Some(_)) => {}
            (Some("amqps"), None) => return Err("the target needs TLS, but the connector has no sslProfile".to_owned()),
            (Some(scheme), _) => return Err(format!("connectors do not support the scheme {scheme:?}")),
        }
        // Built for each attempt, so that renewed credentials take effect.
        let mut endpoint = services.endpoint(&self.section)?;
        let profile = Arc::make_mut(&mut endpoint.profile);
        profile.connector = Some(self.number);
        if self.skips_sasl {
            profile.login = None;
        }
        let engine = settings::connector_engine(&self.section, &target.host, &services.router_id, &services.memory);
        let dialed = Dialed {
            engine: Arc::new(profile.engine_settings(engine)),
            link_capacity: settings::connector_link_capacity(&self.section),
            endpoint,
            authority: target.authority(),
        };
        let socket = dial::dial(target, self.section.text("socketAddressFamily").as_deref()).await;
        let socket = socket.map_err(|error| error.to_string())?;
        let transport = dialed.endpoint.tls.as_ref().map(|tls| Transport::connect(&tls.current(), &target.host));
        Ok((socket, Handover { transport: transport.transpose()?, side: Side::Dialed(dialed) }))
    }

    /// Follows a connection to its end. Returns `None` if the connector is deleted first.
    async fn supervise(&mut self, events: &mut UnboundedReceiver<ConnectorEvent>) -> Option<()> {
        let mut opened_at = None;
        let (connection, reason, lacks_sasl) = loop {
            match events.recv().await? {
                ConnectorEvent::Opened { connection, summary, properties } => {
                    opened_at = Some(Instant::now());
                    self.opened(&format!("[C{connection}] Connection Opened: {summary}"), properties.as_deref());
                }
                ConnectorEvent::Closed { connection, reason, lacks_sasl } => break (connection, reason, lacks_sasl),
            }
        };
        let needs_sasl =
            ["saslMechanisms", "saslUsername", "saslPassword"].iter().any(|name| self.section.explicit(name).is_some());
        if lacks_sasl && !needs_sasl && !self.skips_sasl {
            self.skips_sasl = true;
        } else if opened_at.is_some_and(|at| at.elapsed() >= STABLE_AFTER) {
            self.backoff = BACKOFF_MIN;
            self.failures.clear();
            self.report_failure(Some(connection), reason);
        } else {
            self.report_failure(Some(connection), reason);
            self.next_target();
        }
        Some(())
    }

    fn opened(&mut self, message: &str, properties: Option<&[u8]>) {
        if let Some(urls) = properties.filter(|_| self.section.boolean("allowRedirect")).and_then(failover::decode) {
            self.targets.replace(urls);
            let current = self.targets.current().authority();
            self.failures.retain(|target, _| *target == current);
        }
        self.log(Module::RouterCore, Level::Info, message);
        self.set_status("SUCCESS", message);
    }

    fn next_target(&mut self) {
        self.skips_sasl = false;
        if self.targets.advance() {
            self.backoff = (self.backoff * 2).min(BACKOFF_MAX);
        }
    }

    fn report_failure(&mut self, connection: Option<u64>, reason: String) {
        let target = self.targets.current().authority();
        let prefix = connection.map(|number| format!("[C{number}] ")).unwrap_or_default();
        let message = format!("{prefix}Connection to {target} failed: {reason}");
        let is_repeat = self.failures.get(&target) == Some(&reason);
        self.failures.insert(target, reason);
        self.log(Module::Server, if is_repeat { Level::Debug } else { Level::Info }, &message);
        self.set_status("CONNECTING", &message);
    }

    fn set_status(&self, status: &str, message: &str) {
        let mut agent = self.management.agent.borrow_mut();
        agent.set_attribute(self.number, "connectionStatus", Datum::text(status));
        agent.set_attribute(self.number, "connectionMsg", Datum::text(message));
        agent.set_attribute(self.number, "failoverUrls", Datum::text(&self.targets.describe()));
    }

    #[track_caller]
    fn log(&self, module: Module, level: Level, text: &str) {
        self.management.reporter.borrow_mut().log().write(module, level, format_args!("{text}"));
    }
}
