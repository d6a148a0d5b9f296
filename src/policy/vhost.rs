//! A `vhost` section and its user groups, validated and ready for lookups.

use super::hosts::{HostSet, Resolver};
use super::AddressSet;
use crate::config::Configured;
use std::collections::HashMap;
use std::sync::Arc;

/// The group of users that no other group lists.
const DEFAULT_GROUP: &str = "$default";

#[derive(Debug)]
pub(crate) struct Vhost {
    pub(super) name: String,
    pub(super) aliases: Vec<String>,
    pub(super) max_connections: u64,
    pub(super) groups: HashMap<String, Arc<Group>>,
    /// Group names by user.
    members: HashMap<String, String>,
    allows_unknown_user: bool,
}

/// A group's settings, with those of its vhost filled in. The default allows nothing.
#[derive(Debug, Default)]
pub(crate) struct Group {
    pub(super) hosts: HostSet,
    pub(super) sources: AddressSet,
    pub(super) targets: AddressSet,
    pub(super) max_connections_per_user: u64,
    pub(super) max_connections_per_host: u64,
    pub(super) max_message_size: Option<u64>,
    pub max_frame_size: Option<u32>,
    pub max_session_window: Option<u32>,
    pub max_sessions: Option<u32>,
    pub(super) max_senders: Option<u64>,
    pub(super) max_receivers: Option<u64>,
    pub(super) allows_dynamic_source: bool,
    pub(super) allows_anonymous_sender: bool,
    pub(super) allows_user_id_proxy: bool,
    pub(super) allows_waypoint_links: bool,
    pub(super) allows_fallback_links: bool,
    pub allows_dynamic_link_routes: bool,
    pub allows_admin_status_update: bool,
    /// Negated, so that permissions from an authentication service alone leave management as it is.
    pub is_read_only: bool,
}

impl Vhost {
    pub fn new(section: &Configured, resolve: Resolver<'_>) -> Result<Vhost, String> {
        let mut vhost = Vhost {
            name: section.text("hostname").unwrap_or_default(),
            aliases: section.list("aliases"),
            max_connections: section.integer("maxConnections").unwrap_or_default(),
            groups: HashMap::new(),
            members: HashMap::new(),
            allows_unknown_user: section.boolean("allowUnknownUser"),
        };
        // Clients of qdrouterd match the start of this message.
        vhost.add_groups(section, resolve).map_err(|error| format!("Policy '{}' is invalid: {error}", vhost.name))?;
        Ok(vhost)
    }

    fn add_groups(&mut self, section: &Configured, resolve: Resolver<'_>) -> Result<(), String> {
        for (name, settings) in section.groups()? {
            let group = Group::new(&settings, section, resolve).map_err(|error| format!("group '{name}': {error}"))?;
            for user in settings.list("users") {
                if let Some(other) = self.members.insert(user.clone(), name.clone()).filter(|other| *other != name) {
                    return Err(format!("user '{user}' is in both group '{other}' and group '{name}'"));
                }
            }
            self.groups.insert(name, Arc::new(group));
        }
        match self.allows_unknown_user && !self.groups.contains_key(DEFAULT_GROUP) {
            true => Err(format!("allowUnknownUser needs a group named {DEFAULT_GROUP}")),
            false => Ok(()),
        }
    }

    /// Returns the host name and its aliases.
    pub(super) fn names(&self) -> impl Iterator<Item = &String> {
        std::iter::once(&self.name).chain(&self.aliases)
    }

    pub(super) fn group_of(&self, user: &str) -> Option<&Arc<Group>> {
        let listed = self.members.get(user).or_else(|| self.members.get("*")).map(String::as_str);
        self.groups.get(listed.or(self.allows_unknown_user.then_some(DEFAULT_GROUP))?)
    }
}

impl Group {
    fn new(group: &Configured, vhost: &Configured, resolve: Resolver<'_>) -> Result<Group, String> {
        let inherited = |name| group.integer(name).or_else(|| vhost.integer(name));
        let positive = |name| group.integer(name).filter(|value| *value > 0).map(|value| value as u32);
        let addresses = |names, patterns| match (group.explicit(names), group.explicit(patterns)) {
            (Some(_), Some(_)) => Err(format!("use either {names} or {patterns}, not both")),
            (None, Some(_)) => AddressSet::patterns(&group.list(patterns)),
            (_, None) => AddressSet::names(&group.list(names)),
        };
        Ok(Group {
            hosts: HostSet::new(&group.list("remoteHosts"), resolve)
                .map_err(|error| format!("remoteHosts: {error}"))?,
            sources: addresses("sources", "sourcePattern")?,
            targets: addresses("targets", "targetPattern")?,
            max_connections_per_user: inherited("maxConnectionsPerUser").unwrap_or_default(),
            max_connections_per_host: inherited("maxConnectionsPerHost").unwrap_or_default(),
            max_message_size: inherited("maxMessageSize"),
            max_frame_size: positive("maxFrameSize"),
            max_session_window: positive("maxSessionWindow"),
            max_sessions: positive("maxSessions"),
            max_senders: group.integer("maxSenders"),
            max_receivers: group.integer("maxReceivers"),
            allows_dynamic_source: group.boolean("allowDynamicSource"),
            allows_anonymous_sender: group.boolean("allowAnonymousSender"),
            allows_user_id_proxy: group.boolean("allowUserIdProxy"),
            allows_waypoint_links: group.boolean("allowWaypointLinks"),
            allows_fallback_links: group.boolean("allowFallbackLinks"),
            allows_dynamic_link_routes: group.boolean("allowDynamicLinkRoutes"),
            allows_admin_status_update: group.boolean("allowAdminStatusUpdate"),
            is_read_only: !group.boolean("allowManagementChanges"),
        })
    }
}
