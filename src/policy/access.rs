//! What one admitted connection may do.

use super::counters::Denials;
use super::{AddressSet, Denied, Group, Totals};
use crate::limits::ADDRESS_BYTES_MAX;
use crate::link::{Direction, Terminus};
use crate::routing::normalise;
use std::sync::Arc;

/// Addresses that the router assigns. They belong to no tenant.
const SHARED_PREFIXES: [&str; 4] = ["_local/", "_topo/", "_edge/", "_$temp."];

/// Stack space for an address with its tenant's prefix.
pub(crate) type AddressBuffer = smallvec::SmallVec<[u8; ADDRESS_BYTES_MAX]>;

/// The addresses that an authentication service granted.
#[derive(Debug, Default)]
pub(crate) struct Permissions {
    pub sources: AddressSet,
    pub targets: AddressSet,
}

/// A link that the peer wants to attach.
pub(crate) struct LinkRequest<'a> {
    pub direction: Direction,
    pub terminus: &'a Terminus,
    pub is_waypoint: bool,
    pub is_fallback: bool,
}

#[derive(Debug)]
pub(crate) struct Access {
    pub(super) user: String,
    pub(super) vhost: String,
    /// The address prefix, with its trailing `/`.
    pub(super) tenant: Option<String>,
    /// `None` if only a tenant or a message size applies.
    pub(super) group: Option<Arc<Group>>,
    pub(super) permissions: Option<Permissions>,
    pub(super) max_message_size: u64,
    pub(super) totals: Arc<Totals>,
    /// Those of the whole vhost.
    pub(super) denials: Arc<Denials>,
}

impl Access {
    pub fn user(&self) -> &str {
        &self.user
    }

    pub fn vhost(&self) -> &str {
        &self.vhost
    }

    pub fn tenant(&self) -> Option<&str> {
        self.tenant.as_deref()
    }

    pub fn group(&self) -> Option<&Group> {
        self.group.as_deref()
    }

    pub fn max_message_size(&self) -> Option<u64> {
        (self.max_message_size > 0).then_some(self.max_message_size)
    }

    /// Returns the only non-empty `user-id` that messages may carry, or `None` if any is allowed.
    pub fn required_user_id(&self) -> Option<&str> {
        self.group().is_some_and(|group| !group.allows_user_id_proxy).then_some(&self.user)
    }

    pub fn max_links(&self, direction: Direction) -> Option<u64> {
        match direction {
            Direction::Incoming => self.group()?.max_senders,
            Direction::Outgoing => self.group()?.max_receivers,
        }
    }

    /// Returns the setting that forbids a link, if any.
    pub fn check_link(&self, link: &LinkRequest<'_>) -> Result<(), &'static str> {
        let require = |is_allowed: bool, setting| if is_allowed { Ok(()) } else { Err(setting) };
        let (address, is_dynamic) = match link.terminus {
            Terminus::Node { address, dynamic } => (address.as_deref().map_or("", normalise), *dynamic),
            Terminus::Absent | Terminus::Coordinator => ("", false),
        };
        // A link route would pass the address of a dynamic terminus on without the tenant's prefix.
        let is_ambiguous = is_dynamic && !address.is_empty() && self.tenant.is_some();
        require(self.is_checkable(address) && !is_ambiguous, "the form of the address")?;
        // Threshold events name the addresses of all tenants.
        let is_events = is_shared(address) && address.ends_with("/$events.threshold");
        require(!is_events || self.tenant.is_none(), "multiTenant")?;
        let Some(group) = self.group() else { return Ok(()) };
        require(!link.is_waypoint || group.allows_waypoint_links, "allowWaypointLinks")?;
        require(!link.is_fallback || group.allows_fallback_links, "allowFallbackLinks")?;
        let is_granted = self.permissions.is_some();
        let is_listed = || self.is_listed(link.direction, address, "");
        match link.direction {
            Direction::Incoming => {
                let is_anonymous = address.is_empty() || is_dynamic;
                require(!is_anonymous || group.allows_anonymous_sender || is_granted, "allowAnonymousSender")?;
                require(address.is_empty() || is_listed(), "link target name")
            }
            Direction::Outgoing => {
                require(!is_dynamic || group.allows_dynamic_source || is_granted, "allowDynamicSource")?;
                require(if address.is_empty() { is_dynamic } else { is_listed() }, "link source name")
            }
        }
    }

    /// Returns whether a link route may pass on an address that `check_link` allowed and `qualify` returned.
    ///
    /// Routing ignores a scheme and host, but a broker may not: it can read `queue://secret,a/q` as a list of queues.
    pub fn may_forward(&self, direction: Direction, text: &str) -> bool {
        let bare = text.strip_prefix('/').unwrap_or(text);
        let is_url = bare.strip_suffix(['.', '/']).unwrap_or(bare) != normalise(text);
        !is_url || self.tenant.is_none() && self.is_listed(direction, text, "")
    }

    /// As `check_destination`, for messages that get no further check. Management addresses are therefore excluded.
    pub fn destination<'a>(&self, to: &'a str, buffer: &'a mut AddressBuffer) -> Option<&'a str> {
        self.check_destination(to, buffer).filter(|routed| !self.inspects(routed))
    }

    /// Checks the destination of an anonymous sender's message. Returns the address to route by, or `None` to deny.
    pub fn check_destination<'a>(&self, to: &'a str, buffer: &'a mut AddressBuffer) -> Option<&'a str> {
        let (address, routed) = (normalise(to), self.qualify(to, buffer));
        // qdrouterd compares the prefixed address here, so existing rules may spell out the tenant.
        let is_listed = || {
            self.is_listed(Direction::Incoming, address, "")
                || self.tenant().is_some_and(|tenant| self.is_listed(Direction::Incoming, normalise(routed), tenant))
        };
        (self.is_checkable(address) && is_listed()).then_some(routed)
    }

    /// Returns the address in the tenant's address space.
    pub fn qualify<'a>(&self, text: &'a str, buffer: &'a mut AddressBuffer) -> &'a str {
        let Some(tenant) = self.tenant() else { return text };
        let address = normalise(text);
        if address.is_empty() || is_shared(address) {
            return text;
        }
        buffer.clear();
        buffer.extend_from_slice(tenant.as_bytes());
        buffer.extend_from_slice(address.as_bytes());
        std::str::from_utf8(buffer).unwrap_or_default()
    }

    pub(super) fn is_restricted(&self) -> bool {
        self.group.is_some() || self.tenant.is_some()
    }

    /// Another router may normalise an address again. If that changed it (`a//`), a check here would prove nothing.
    fn is_checkable(&self, address: &str) -> bool {
        !self.is_restricted() || address.len() <= ADDRESS_BYTES_MAX && normalise(address) == address
    }

    fn is_listed(&self, direction: Direction, address: &str, scope: &str) -> bool {
        let Some(group) = self.group() else { return true };
        let (configured, granted) = match direction {
            Direction::Incoming => (&group.targets, self.permissions.as_ref().map(|granted| &granted.targets)),
            Direction::Outgoing => (&group.sources, self.permissions.as_ref().map(|granted| &granted.sources)),
        };
        let allows = |set: &AddressSet| set.allows(address, &self.user, scope);
        match granted {
            // A service's permissions replace the group's lists, but not its patterns.
            Some(granted) => allows(granted) && (!configured.has_patterns() || allows(configured)),
            None => allows(configured),
        }
    }

    /// Adds a denial to the statistics.
    pub fn count(&self, denied: Denied) {
        self.totals.denials.count(denied);
        self.denials.count(denied);
    }

    /// Returns the vhost's denials of one kind so far.
    pub fn denials(&self, denied: Denied) -> u64 {
        self.denials.get(denied)
    }
}

pub(super) fn is_shared(address: &str) -> bool {
    SHARED_PREFIXES.iter().any(|prefix| address.starts_with(prefix))
}
