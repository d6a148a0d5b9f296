//! Link routes on the control thread: from configuration and management to the [`Registry`], and on to the shards.

use super::management::Management;
use super::ControlError;
use crate::config::schema::Operation;
use crate::config::{Config, Configured};
use crate::dispatch::link_route::{route_key, ContainerEvent, LinkRoute, Registry, RouteUpdate, Selector};
use crate::link::Direction;
use crate::log::{Level, Module};
use crate::management::{Datum, Edit, Entity, Response, Status};
use crate::network::NeighborConnection;
use crate::routing::AddressMatch;
use crate::shard::Setup;
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// Updates that one task on a shard applies.
const UPDATES_MAX: usize = 128;

pub(super) struct LinkRoutes {
    registry: RefCell<Registry>,
    /// Held while updates go out, to keep them in order.
    publishing: tokio::sync::Mutex<()>,
    /// The keys of the routes in the configuration file.
    configured: Vec<Arc<str>>,
}

fn key_of(section: &Configured) -> Result<Arc<str>, String> {
    let matches = match (section.explicit("prefix"), section.text("pattern")) {
        (Some(_), None) => AddressMatch::Prefix(section.text("prefix").unwrap_or_default()),
        (None, Some(pattern)) => AddressMatch::Pattern(pattern),
        _ => return Err("a link route needs either 'prefix' or 'pattern'".to_owned()),
    };
    let direction =
        if section.text("direction").as_deref() == Some("in") { Direction::Incoming } else { Direction::Outgoing };
    route_key(&matches, direction).map(Into::into).map_err(|reason| format!("invalid link route: {reason}"))
}

fn route_of(entity: &Entity, section: &Configured) -> Result<LinkRoute, String> {
    let text = |name| entity.text(name).map(str::to_owned);
    Ok(LinkRoute {
        label: entity.name.clone().unwrap_or_else(|| entity.identity.clone()),
        key: key_of(section)?,
        selector: Selector::of(text("connection"), text("containerId")),
        add_prefix: text("addExternalPrefix").unwrap_or_default().into(),
        delete_prefix: text("delExternalPrefix").unwrap_or_default().into(),
    })
}

fn status(is_active: bool) -> Datum {
    Datum::text(if is_active { "active" } else { "inactive" })
}

impl LinkRoutes {
    pub(super) fn new(config: &Config) -> Result<LinkRoutes, ControlError> {
        let key_of =
            |section: &Configured| key_of(section).map_err(|text| ControlError::Configuration(section.line, text));
        let configured = config.sections("linkRoute").map(key_of).collect::<Result<_, _>>()?;
        Ok(LinkRoutes { registry: RefCell::default(), publishing: Default::default(), configured })
    }

    /// Reserves the configured addresses from the first connection on, so that none of their links is message-routed.
    pub(super) fn prepare_shards(&self, config: &Config, setup: &mut Setup) {
        let (keys, allow) = (self.configured.clone(), config.singleton("router").boolean("allowResumableLinkRoute"));
        setup.initializers.push(Box::new(move |dispatch| {
            dispatch.allow_resumable_link_routes(allow);
            for key in &keys {
                dispatch.update_link_route(&RouteUpdate {
                    key: key.clone(),
                    outlets: Some(Arc::default()),
                    route_count: keys.len(),
                });
            }
        }));
    }
}

impl Management {
    pub(super) fn start_link_routes(&self) {
        for (entity, section) in self.agent.borrow().configured("linkRoute") {
            if let Ok(route) = route_of(entity, section) {
                self.services.link_routes.registry.borrow_mut().add_route(entity.number, route);
            }
        }
    }

    pub(super) fn handle_container_event(self: &Rc<Self>, event: ContainerEvent) {
        let mut registry = self.services.link_routes.registry.borrow_mut();
        let mut opened = None;
        match event {
            ContainerEvent::Opened(container) => {
                opened = Some(container.connection);
                registry.add_container(container);
            }
            ContainerEvent::Closed(number) => {
                registry.remove_container(number).into_iter().for_each(|route| self.agent.borrow_mut().forget(route));
            }
        }
        let management = self.clone();
        tokio::task::spawn_local(async move {
            management.publish_link_routes().await;
            if let Some(NeighborConnection { shard, id }) = opened {
                management.shards.run(shard.0.into(), move |dispatch, _| dispatch.container_published(id)).await;
            }
        });
    }

    /// Creates or deletes a `linkRoute`, or a route scoped to connection `[Cn]`.
    pub(super) async fn edit_link_route(&self, edit: &mut Edit, connection: u64) -> Result<(), Response> {
        let (registry, number) = (&self.services.link_routes.registry, edit.entity.number);
        if edit.operation == Operation::Delete {
            registry.borrow_mut().remove_route(number);
            self.publish_link_routes().await;
            return Ok(());
        }
        let mut route =
            route_of(&edit.entity, &edit.section).map_err(|text| Response::error(Status::BadRequest, text))?;
        if edit.section.entity == "connectionLinkRoute" {
            self.adopt_requester(connection).await?;
            (route.selector, edit.entity.scope) = (Some(Selector::Number(connection)), Some(connection));
        }
        registry.borrow_mut().add_route(number, route);
        self.publish_link_routes().await;
        let registry = registry.borrow();
        let (name, value) = match edit.entity.scope.map(|connection| registry.container(connection)) {
            None => ("operStatus", status(registry.is_active(number))),
            Some(Some(container)) => ("containerId", Datum::text(&container.container_id)),
            Some(None) => return Err(connection_closed()),
        };
        edit.entity.attributes.insert(name.to_owned(), value);
        Ok(())
    }

    /// Registers the requesting connection as a container. It may be between two shards for a moment.
    async fn adopt_requester(&self, connection: u64) -> Result<(), Response> {
        for _ in 0..20 {
            for shard in 0..self.shards.len() {
                match self
                    .shards
                    .call(shard, move |dispatch, now| dispatch.adopt_container(connection, now))
                    .await
                    .flatten()
                {
                    Some(true) => {
                        return self
                            .services
                            .link_routes
                            .registry
                            .borrow()
                            .container(connection)
                            .map(drop)
                            .ok_or_else(connection_closed)
                    }
                    Some(false) => {
                        return Err(Response::error(Status::Forbidden, "This connection may not create link routes"))
                    }
                    None => {}
                }
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        Err(connection_closed())
    }

    /// Brings the shards up to date and then shows the new status, so that a route that reads `active` works.
    async fn publish_link_routes(&self) {
        let LinkRoutes { registry, publishing, .. } = &self.services.link_routes;
        let _turn = publishing.lock().await;
        loop {
            let updates: Arc<[RouteUpdate]> =
                std::iter::from_fn(|| registry.borrow_mut().poll_update()).take(UPDATES_MAX).collect();
            if updates.is_empty() {
                break;
            }
            // Shard 0 advertises the routes, so it is last.
            for shard in (0..self.shards.len()).rev() {
                let updates = updates.clone();
                self.shards
                    .call(shard, move |dispatch, _| {
                        updates.iter().for_each(|update| dispatch.update_link_route(update))
                    })
                    .await;
            }
        }
        for activation in registry.borrow_mut().take_activations() {
            self.agent.borrow_mut().set_attribute(activation.route, "operStatus", status(activation.is_active));
            self.reporter.borrow_mut().log().write(
                Module::RouterCore,
                Level::Info,
                format_args!("{}", activation.log_line),
            );
        }
    }
}

fn connection_closed() -> Response {
    Response::error(Status::BadRequest, "The requesting connection has closed")
}
