//! Matches this router's link routes with its connected containers. One instance feeds all shards' tables.

use super::table::{Outlet, RouteUpdate};
use super::{Container, Selector};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub(crate) struct LinkRoute {
    /// The name, or else the identity, for the log.
    pub label: String,
    pub key: Arc<str>,
    /// `None` reserves the addresses for containers on other routers.
    pub selector: Option<Selector>,
    pub add_prefix: Arc<str>,
    pub delete_prefix: Arc<str>,
}

/// A route gained or lost a container.
pub(crate) struct Activation {
    pub route: u64,
    /// Whether the route has any container now.
    pub is_active: bool,
    pub log_line: String,
}

#[derive(Default)]
pub(crate) struct Registry {
    /// By entity number, each with the numbers of its containers.
    routes: BTreeMap<u64, (LinkRoute, BTreeSet<u64>)>,
    by_key: BTreeSet<(Arc<str>, u64)>,
    containers: BTreeMap<u64, Container>,
    changed: BTreeSet<Arc<str>>,
    activations: Vec<Activation>,
}

impl Registry {
    pub fn add_route(&mut self, number: u64, route: LinkRoute) {
        let serves =
            |container: &&Container| route.selector.as_ref().is_some_and(|selector| selector.matches(container));
        let containers: Vec<u64> = self.containers.values().filter(serves).map(|container| container.number).collect();
        self.changed.insert(route.key.clone());
        self.by_key.insert((route.key.clone(), number));
        self.routes.insert(number, (route, BTreeSet::new()));
        containers.into_iter().for_each(|container| self.set_active(number, container, true));
    }

    /// Links that the route established stay attached.
    pub fn remove_route(&mut self, number: u64) {
        let containers = self.routes.get(&number).map(|(_, containers)| containers.clone());
        containers.into_iter().flatten().for_each(|container| self.set_active(number, container, false));
        if let Some((route, _)) = self.routes.remove(&number) {
            self.by_key.remove(&(route.key.clone(), number));
            self.changed.insert(route.key);
        }
    }

    pub fn is_active(&self, route: u64) -> bool {
        self.routes.get(&route).is_some_and(|(_, containers)| !containers.is_empty())
    }

    pub fn container(&self, number: u64) -> Option<&Container> {
        self.containers.get(&number)
    }

    pub fn add_container(&mut self, container: Container) {
        let (number, routes) = (container.number, self.routes_where(|selector| selector.matches(&container)));
        self.containers.insert(number, container);
        routes.into_iter().for_each(|route| self.set_active(route, number, true));
    }

    /// Returns the connection-scoped routes that ended with the connection.
    pub fn remove_container(&mut self, number: u64) -> Vec<u64> {
        let Some(container) = self.containers.get(&number) else { return Vec::new() };
        for route in self.routes_where(|selector| selector.matches(container)) {
            self.set_active(route, number, false);
        }
        self.containers.remove(&number);
        let scoped = self.routes_where(|selector| *selector == Selector::Number(number));
        scoped.iter().for_each(|route| self.remove_route(*route));
        scoped
    }

    fn routes_where(&self, wanted: impl Fn(&Selector) -> bool) -> Vec<u64> {
        self.routes
            .iter()
            .filter(|(_, (route, _))| route.selector.as_ref().is_some_and(&wanted))
            .map(|(number, _)| *number)
            .collect()
    }

    fn set_active(&mut self, number: u64, container: u64, is_active: bool) {
        let (Some((route, containers)), Some(container)) =
            (self.routes.get_mut(&number), self.containers.get(&container))
        else {
            return;
        };
        let verb = if is_active {
            containers.insert(container.number);
            "Activated"
        } else {
            containers.remove(&container.number);
            "Deactivated"
        };
        self.changed.insert(route.key.clone());
        let log_line = format!("Link Route {verb} '{}' on {container}", route.label);
        self.activations.push(Activation { route: number, is_active: !containers.is_empty(), log_line });
    }

    pub fn take_activations(&mut self) -> Vec<Activation> {
        std::mem::take(&mut self.activations)
    }

    /// The current state of a key that has changed. Every shard must get the updates in this order.
    pub fn poll_update(&mut self) -> Option<RouteUpdate> {
        let key = self.changed.pop_first()?;
        let mut outlets: Option<Vec<Outlet>> = None;
        for (_, number) in self.by_key.range((key.clone(), 0)..=(key.clone(), u64::MAX)) {
            let (route, containers) = &self.routes[number];
            outlets.get_or_insert_default().extend(containers.iter().map(|container| Outlet {
                connection: self.containers[container].connection,
                add_prefix: route.add_prefix.clone(),
                delete_prefix: route.delete_prefix.clone(),
            }));
        }
        Some(RouteUpdate { key, outlets: outlets.map(Into::into), route_count: self.routes.len() })
    }
}
