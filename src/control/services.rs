//! The control thread's services, and the points in the router's life at which each is called.
//!
//! This file only delegates. Each service keeps its state and logic in a module of its own.

use super::auth::Auth;
use super::connectors::Connectors;
use super::interior::Interior;
use super::link_routes::LinkRoutes;
use super::log::Log;
use super::management::Management;
use super::policy::PolicyService;
use super::refusals::Refusals;
use super::tls::Profiles;
use super::{ControlError, Overrides};
use crate::config::Config;
use crate::dispatch::Notification;
use crate::ids::ShardId;
use crate::link::Mode;
use crate::management::{Edit, Response, Status};
use crate::memory::Memory;
use crate::shard::Setup;
use std::rc::Rc;
use std::sync::Arc;

pub(super) struct Services {
    pub router_id: String,
    pub mode: Mode,
    pub memory: Arc<Memory>,
    pub tls: Rc<Profiles>,
    pub connectors: Connectors,
    pub link_routes: LinkRoutes,
    pub autolinks: super::autolinks::AutoLinks,
    pub refusals: Refusals,
    pub auth: Auth,
    pub policy: PolicyService,
    pub interior: Option<Interior>,
}

impl Services {
    /// Loads what the services need. Runs before any listener is bound and outside the async runtime.
    pub(super) fn new(
        config: &Config,
        router_id: &str,
        memory: &Arc<Memory>,
        log: &mut Log,
    ) -> Result<Services, ControlError> {
        let mode = super::settings::mode(config);
        Ok(Services {
            router_id: router_id.to_owned(),
            mode,
            memory: memory.clone(),
            tls: Rc::new(Profiles::load(config, log)?),
            connectors: Connectors::default(),
            link_routes: LinkRoutes::new(config)?,
            autolinks: Default::default(),
            refusals: Refusals::default(),
            auth: Auth::new(config)?,
            policy: PolicyService::new(config)?,
            interior: (mode == Mode::Interior).then(|| Interior::new(&config.router, router_id, memory.clone())),
        })
    }

    /// Returns what the shards need before they accept connections.
    pub(super) fn shard_setup(&self, config: &Config, _overrides: &Overrides) -> Setup {
        let (mut setup, mode) = (Setup::default(), self.mode);
        setup.initializers.push(Box::new(move |dispatch| dispatch.set_mode(mode)));
        self.link_routes.prepare_shards(config, &mut setup);
        setup
    }
}

impl Management {
    /// Spawns the services' tasks, once the shards run.
    pub(super) fn start_services(self: &Rc<Self>) {
        tokio::task::spawn_local(self.clone().run_topology());
        self.start_policy();
        self.start_link_routes();
        self.start_autolinks();
        self.start_connectors();
    }

    /// Rereads the services' files, on SIGHUP or RELOAD. Returns the name or the error of each item.
    pub(super) async fn reload_services(self: Rc<Self>) -> Vec<Result<String, String>> {
        let mut results = self.reload_tls().await;
        results.extend(self.reload_users().await);
        results
    }

    pub(super) fn handle_notification(self: &Rc<Self>, shard: ShardId, notification: Notification) {
        match notification {
            Notification::Access { id, number, event } => self.handle_access(shard, id, number, event),
            Notification::Warning(line) => self.reporter.borrow_mut().log().write(
                crate::log::Module::RouterCore,
                crate::log::Level::Warning,
                format_args!("{line}"),
            ),
            Notification::AutoLink(change) => self.handle_autolink_status(change),
            Notification::Container(event) => self.handle_container_event(event),
            Notification::Connector(connector, event) => self.services.connectors.handle_event(connector, event),
            Notification::Network(event) => self.handle_network_event(event),
            Notification::AnnotationsVersion(version) => self.reporter.borrow_mut().log().write(
                crate::log::Module::Router,
                crate::log::Level::Debug,
                format_args!("Remote router annotations version: {version}"),
            ),
            Notification::DuplicateEdge { connection, edge_id } => self.reporter.borrow_mut().log().write(
                crate::log::Module::Router,
                crate::log::Level::Warning,
                format_args!("[C{connection}] Duplicate edge id {edge_id:?} at another interior router: replies may reach the wrong edge"),
            ),
            Notification::RouterRefused { connection, reason } => {
                self.services.refusals.log(self.reporter.borrow_mut().log(), connection, reason)
            }
            Notification::Transport(connection, event) => self.handle_transport_event(connection, event),
            Notification::Uplink(line) => self.reporter.borrow_mut().log().write(
                crate::log::Module::RouterCore,
                crate::log::Level::Info,
                format_args!("{line}"),
            ),
            Notification::Message(message) => super::message_log::write(self.reporter.borrow_mut().log(), &message),
            Notification::Reply { ticket, value } => self.shards.reply(ticket, value),
        }
    }

    /// Applies a CREATE, UPDATE or DELETE that came in on connection `[Cn]`. On error nothing may have changed.
    pub(super) async fn apply_edit(self: &Rc<Self>, edit: &mut Edit, connection: u64) -> Result<(), Response> {
        match edit.section.entity {
            "sslProfile" => self.edit_ssl_profile(edit).await,
            "authServicePlugin" => self.edit_auth_service(edit),
            "vhost" => self.edit_vhost(edit).await,
            "autoLink" => {
                self.edit_autolink(edit).await;
                Ok(())
            }
            "linkRoute" | "connectionLinkRoute" => self.edit_link_route(edit, connection).await,
            "connector" => self.edit_connector(edit),
            entity => Err(Response::error(Status::NotImplemented, format!("{entity} cannot be changed at run time"))),
        }
    }
}
