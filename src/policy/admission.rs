//! The set of vhosts, and the decision whether a connection may open.

use super::counters::Usage;
use super::{Access, Denied, Permissions, Seat, Totals, Vhost};
use crate::config::Configured;
use crate::routing::{AddressAttributes, AddressMatch, AddressRule, AddressRules};
use core::net::SocketAddr;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

/// The group that restricts the peer of a connector.
const CONNECTOR_GROUP: &str = "$connector";
/// The longest DNS name.
const HOSTNAME_BYTES_MAX: usize = 255;

/// A connection that has logged in and sent its open frame.
#[derive(Debug, Default)]
pub(crate) struct Applicant {
    pub user: String,
    /// The peer's IP address and port.
    pub peer: String,
    /// From the open frame.
    pub hostname: String,
    pub policy_vhost: Option<String>,
    pub is_multi_tenant: bool,
    pub is_connector: bool,
    pub permissions: Option<Permissions>,
}

#[derive(Debug)]
pub(crate) struct Admission {
    pub access: Arc<Access>,
    /// To be dropped when the connection closes.
    pub seat: Option<Arc<Seat>>,
}

pub(crate) struct Policy {
    is_enabled: bool,
    default_vhost: Option<String>,
    max_message_size: u64,
    vhosts: BTreeMap<String, Arc<Vhost>>,
    /// By host name or alias.
    names: HashMap<String, Arc<Vhost>>,
    /// The same names, with `enableVhostNamePatterns`.
    patterns: Option<AddressRules>,
    /// Outlives a deleted vhost while it has connections, so that recreating it does not reset its counts.
    usage: HashMap<String, Usage>,
    totals: Arc<Totals>,
}

impl Policy {
    /// Creates a policy without vhosts from the `policy` section.
    pub fn new(section: &Configured) -> Policy {
        // Unless it is set, the router's own maxConnections is the only limit, and that may be higher.
        let max_connections = section.explicit("maxConnections").and(section.integer("maxConnections"));
        Policy {
            is_enabled: section.boolean("enableVhostPolicy"),
            default_vhost: section.text("defaultVhost"),
            max_message_size: section.integer("maxMessageSize").unwrap_or_default(),
            vhosts: BTreeMap::new(),
            names: HashMap::new(),
            patterns: section.boolean("enableVhostNamePatterns").then(AddressRules::default),
            usage: HashMap::new(),
            totals: Arc::new(Totals::new(max_connections.unwrap_or(u64::MAX))),
        }
    }

    pub fn totals(&self) -> &Arc<Totals> {
        &self.totals
    }

    /// Returns whether the policy limits every client in some way.
    pub fn restricts_clients(&self) -> bool {
        self.is_enabled || self.max_message_size > 0
    }

    /// Adds a vhost. Changes nothing if one of its names is taken.
    pub fn insert(&mut self, vhost: Arc<Vhost>) -> Result<(), String> {
        for (index, name) in vhost.names().enumerate() {
            if let Err(error) = self.add_name(name, &vhost) {
                vhost.names().take(index).for_each(|name| self.remove_name(name));
                return Err(format!("Policy '{}' is invalid: '{name}': {error}", vhost.name));
            }
        }
        self.usage.entry(vhost.name.clone()).or_default();
        self.vhosts.insert(vhost.name.clone(), vhost);
        Ok(())
    }

    /// Replaces the vhost of the same name and keeps its statistics. Changes nothing on error.
    pub fn replace(&mut self, vhost: Arc<Vhost>) -> Result<(), String> {
        let previous = self.take(&vhost.name).ok_or_else(|| format!("vhost '{}' does not exist", vhost.name))?;
        self.insert(vhost).or_else(|error| self.insert(previous).and(Err(error)))
    }

    pub fn remove(&mut self, name: &str) {
        self.take(name);
        self.usage.retain(|name, usage| !usage.is_idle() || self.vhosts.contains_key(name));
    }

    fn take(&mut self, name: &str) -> Option<Arc<Vhost>> {
        let vhost = self.vhosts.remove(name)?;
        vhost.names().for_each(|name| self.remove_name(name));
        Some(vhost)
    }

    fn add_name(&mut self, name: &str, vhost: &Arc<Vhost>) -> Result<(), String> {
        if let Some(other) = self.names.get(name) {
            return Err(format!("the name or pattern conflicts with vhost '{}'", other.name));
        }
        if let Some(patterns) = self.patterns.as_mut().filter(|_| !name.is_empty()) {
            let rule = AddressRule {
                matches: AddressMatch::Pattern(name.to_owned()),
                attributes: AddressAttributes::default(),
            };
            patterns.insert(rule).map_err(|_| "the pattern conflicts with an existing one, or is malformed")?;
        }
        self.names.insert(name.to_owned(), vhost.clone());
        Ok(())
    }

    fn remove_name(&mut self, name: &str) {
        self.names.remove(name);
        if let Some(patterns) = &mut self.patterns {
            patterns.remove(&AddressMatch::Pattern(name.to_owned()));
        }
    }

    fn find(&self, hostname: &str) -> Option<&Arc<Vhost>> {
        let by_pattern = || {
            let (AddressMatch::Pattern(name) | AddressMatch::Prefix(name)) =
                &self.patterns.as_ref()?.find_rule(hostname)?.matches;
            self.names.get(name)
        };
        self.names.get(hostname).or_else(by_pattern).or_else(|| self.vhosts.get(self.default_vhost.as_ref()?))
    }

    /// Admits a connection, or returns the line to log.
    pub fn admit(&mut self, mut applicant: Applicant) -> Result<Admission, String> {
        let mut access = Access {
            user: applicant.user.clone(),
            vhost: applicant.policy_vhost.take().filter(|_| self.is_enabled).unwrap_or(applicant.hostname.clone()),
            tenant: None,
            group: applicant.permissions.as_ref().map(|_| Arc::default()),
            permissions: applicant.permissions.take(),
            max_message_size: self.max_message_size,
            totals: self.totals.clone(),
            denials: Arc::default(),
        };
        match self.decide(&applicant, &mut access) {
            Ok(seat) => Ok(Admission { access: Arc::new(access), seat }),
            Err(reason) => {
                access.count(Denied::Connection);
                let (user, peer, vhost) = (&applicant.user, &applicant.peer, &access.vhost);
                Err(format!("DENY AMQP Open for user '{user:.255}', rhost '{peer}', vhost '{vhost:.255}': {reason}"))
            }
        }
    }

    fn decide(&mut self, applicant: &Applicant, access: &mut Access) -> Result<Option<Arc<Seat>>, String> {
        if access.vhost.len() > HOSTNAME_BYTES_MAX {
            return Err("the host name is too long".to_owned());
        }
        if !self.is_enabled {
            access.tenant = tenant(applicant, &access.vhost)?;
            return Ok(None);
        }
        let vhost = self.find(&access.vhost).ok_or("no vhost has this name and there is no default vhost")?.clone();
        let usage = self.usage.entry(vhost.name.clone()).or_default();
        (access.vhost, access.denials) = (vhost.name.clone(), usage.denials.clone());
        access.tenant = tenant(applicant, &vhost.name)?;
        let group = match applicant.is_connector {
            true => vhost.groups.get(CONNECTOR_GROUP).ok_or("the vhost has no $connector group")?,
            false => vhost.group_of(&applicant.user).ok_or("the user is in no group and allowUnknownUser is off")?,
        };
        access.max_message_size = group.max_message_size.unwrap_or(self.max_message_size);
        access.group = Some(group.clone());
        if applicant.is_connector {
            return Ok(None);
        }
        let host = applicant.peer.parse().ok().map(|peer: SocketAddr| peer.ip().to_canonical());
        if !group.hosts.allows(host) {
            return Err("the host is not in the group's remoteHosts".to_owned());
        }
        let host = host.map(|host| host.to_string()).unwrap_or_default();
        let seat = usage.seat([&applicant.user, &host, &applicant.peer], vhost.max_connections, group);
        seat.map(Some).map_err(|limit| format!("{limit} is reached"))
    }

    /// Returns the attributes of each `vhostStats` entity.
    pub fn vhost_statistics(&self) -> impl Iterator<Item = serde_json::Value> + '_ {
        self.vhosts.keys().filter_map(|name| Some(self.usage.get(name)?.statistics(name)))
    }
}

/// Returns the address prefix. It must not nest in another tenant's, look like a URL scheme or name a router.
fn tenant(applicant: &Applicant, vhost: &str) -> Result<Option<String>, &'static str> {
    if !applicant.is_multi_tenant || vhost.is_empty() {
        return Ok(None);
    }
    match vhost.contains('/') || vhost.ends_with(':') || vhost.starts_with('_') {
        true => Err("a tenant's name must not contain '/', end with ':' or start with '_'"),
        false => Ok(Some(format!("{vhost}/"))),
    }
}
