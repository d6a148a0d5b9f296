//! Which addresses are link-routed, and over which connections. Every shard has a copy.
//!
//! A route is known by the key that routers advertise: `C` (in) or `D` (out) and a prefix, `E` or `F` and a pattern.

use crate::link::Direction;
use crate::network::{AddressChange, NeighborConnection, NetworkUpdate, RouteTable, RouterSet};
use crate::routing::{AddressMatch, AddressRule, AddressRules};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A connection that serves a route, with the route's `addExternalPrefix` and `delExternalPrefix`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Outlet {
    pub connection: NeighborConnection,
    pub add_prefix: Arc<str>,
    pub delete_prefix: Arc<str>,
}

impl Outlet {
    pub(super) fn plain(connection: NeighborConnection) -> Outlet {
        Outlet { connection, add_prefix: Arc::default(), delete_prefix: Arc::default() }
    }
}

/// The local state of a key.
#[derive(Clone, Debug)]
pub(crate) struct RouteUpdate {
    pub key: Arc<str>,
    /// `None` if this router has no such route any more.
    pub outlets: Option<Arc<[Outlet]>>,
    /// How many routes this router has in all.
    pub route_count: usize,
}

/// Returns the key of a route, or why its pattern is invalid.
pub(crate) fn route_key(matches: &AddressMatch, direction: Direction) -> Result<String, String> {
    AddressRules::canonical(matches)?;
    let pattern = match matches {
        AddressMatch::Prefix(prefix) => format!("{}/#", prefix.trim_matches(['.', '/'])),
        AddressMatch::Pattern(pattern) => pattern.trim_matches(['.', '/']).to_owned(),
    };
    let is_literal = |prefix: &&str| !prefix.split(['.', '/']).any(|token| token == "*" || token == "#");
    let prefix = pattern.strip_suffix('#').and_then(|rest| rest.strip_suffix(['.', '/'])).filter(is_literal);
    Ok(match (prefix, direction) {
        (Some(prefix), Direction::Incoming) => format!("C{prefix}"),
        (Some(prefix), Direction::Outgoing) => format!("D{prefix}"),
        (None, Direction::Incoming) => format!("E{pattern}"),
        (None, Direction::Outgoing) => format!("F{pattern}"),
    })
}

/// The pattern and direction of a link route's key.
pub(super) fn parse_key(key: &str) -> Option<(String, Direction)> {
    Some(match key.split_at_checked(1)? {
        ("C", prefix) => (format!("{prefix}/#"), Direction::Incoming),
        ("D", prefix) => (format!("{prefix}/#"), Direction::Outgoing),
        ("E", pattern) => (pattern.to_owned(), Direction::Incoming),
        ("F", pattern) => (pattern.to_owned(), Direction::Outgoing),
        _ => return None,
    })
}

#[derive(Default)]
pub(super) struct Destinations {
    pub outlets: Option<Arc<[Outlet]>>,
    pub routers: RouterSet,
}

impl Destinations {
    pub(super) fn outlets(&self) -> &[Outlet] {
        self.outlets.as_deref().unwrap_or_default()
    }
}

/// The keys that spell one pattern, such as `Ca.b` and `Ca/b`.
#[derive(Default)]
struct Pattern {
    keys: BTreeSet<Arc<str>>,
    /// For round robin.
    turn: usize,
}

#[derive(Default)]
struct Patterns {
    tree: AddressRules,
    by_text: BTreeMap<String, Pattern>,
}

pub(super) enum Lookup {
    NotRouted,
    Unreachable,
    Found(Outlet),
}

#[derive(Default)]
pub(super) struct Table {
    keys: BTreeMap<Arc<str>, Destinations>,
    /// By `Direction`.
    patterns: [Patterns; 2],
    routes: Arc<RouteTable>,
}

impl Table {
    pub(super) fn keys(&self) -> &BTreeMap<Arc<str>, Destinations> {
        &self.keys
    }

    pub(super) fn routes(&self) -> &RouteTable {
        &self.routes
    }

    pub(super) fn is_served_locally(&self, key: &str) -> bool {
        self.keys.get(key).is_some_and(|destinations| !destinations.outlets().is_empty())
    }

    pub(super) fn apply_local(&mut self, update: &RouteUpdate) {
        self.change(&update.key, |destinations| destinations.outlets = update.outlets.clone());
    }

    pub(super) fn apply_remote(&mut self, update: &NetworkUpdate) {
        match update {
            NetworkUpdate::Routes(routes) => self.routes = routes.clone(),
            NetworkUpdate::RemoteAddresses { router, deltas } => {
                for delta in deltas.iter() {
                    self.change(&delta.key, |destinations| match delta.change {
                        AddressChange::Added(_) => destinations.routers.insert(*router),
                        AddressChange::Removed => destinations.routers.0 &= !(1 << router.0),
                        AddressChange::Capacity(_) => {}
                    });
                }
            }
            _ => {}
        }
    }

    /// Ignores keys that are not those of a valid link route.
    fn change(&mut self, key: &Arc<str>, change: impl FnOnce(&mut Destinations)) {
        let Some((text, direction)) = parse_key(key) else { return };
        let Ok(text) = AddressRules::canonical(&AddressMatch::Pattern(text)) else { return };
        let (patterns, matches) = (&mut self.patterns[direction as usize], AddressMatch::Pattern(text.clone()));
        let pattern = patterns.by_text.entry(text.clone()).or_default();
        let destinations = self.keys.entry(key.clone()).or_default();
        change(destinations);
        if destinations.outlets.is_some() || destinations.routers.0 != 0 {
            pattern.keys.insert(key.clone());
            // An error means that the pattern is in the tree already.
            let _ = patterns.tree.insert(AddressRule { matches, attributes: Default::default() });
            return;
        }
        self.keys.remove(key);
        pattern.keys.remove(key);
        if pattern.keys.is_empty() {
            patterns.tree.remove(&matches);
            patterns.by_text.remove(&text);
        }
    }

    /// Picks a local container, or else the next hop to a router that has one, but never `excluded`. `step` advances
    /// the round robin: 1 for an attach, 0 for a query.
    pub(super) fn lookup(
        &mut self,
        address: &str,
        direction: Direction,
        excluded: Option<NeighborConnection>,
        step: usize,
    ) -> Lookup {
        let patterns = &mut self.patterns[direction as usize];
        let Some(AddressRule { matches: AddressMatch::Pattern(text), .. }) = patterns.tree.find_rule(address) else {
            return Lookup::NotRouted;
        };
        let Some(pattern) = patterns.by_text.get_mut(text) else { return Lookup::NotRouted };
        let destinations = || pattern.keys.iter().filter_map(|key| self.keys.get(key));
        let is_allowed = |outlet: &Outlet| Some(outlet.connection) != excluded;
        let mut outlets: Vec<Outlet> =
            destinations().flat_map(Destinations::outlets).filter(|outlet| is_allowed(outlet)).cloned().collect();
        if outlets.is_empty() {
            let routes =
                destinations().flat_map(|one| one.routers.iter()).filter_map(|router| self.routes.route(router));
            outlets.extend(routes.map(|route| Outlet::plain(route.connection)).filter(is_allowed));
        }
        let Some(index) = pattern.turn.checked_rem(outlets.len()) else { return Lookup::Unreachable };
        pattern.turn = index + step;
        Lookup::Found(outlets.swap_remove(index))
    }
}
