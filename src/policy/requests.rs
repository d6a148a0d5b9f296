//! Rules for management requests. A router sends the reply and acts on behalf of the client, so both need permission.

use super::access::is_shared;
use super::{Access, AddressBuffer};
use crate::routing::normalise;

impl Access {
    /// Returns whether messages to a qualified address are management requests that must be inspected.
    ///
    /// This covers every `$` address of a router, because qdrouterd also answers on some besides `$management`.
    pub fn inspects(&self, routed: &str) -> bool {
        let is_agent = |address: &str| address == "$management" || is_shared(address) && address.contains("/$");
        self.is_restricted() && routed.contains('$') && is_agent(normalise(routed))
    }

    /// Returns whether the client could send to `reply_to` itself. Replies are routed without a tenant's prefix.
    pub fn may_reply_to(&self, reply_to: &str) -> bool {
        let address = normalise(reply_to);
        let short = self.tenant().and_then(|tenant| address.strip_prefix(tenant)).unwrap_or(reply_to);
        self.destination(short, &mut AddressBuffer::new()).is_some_and(|routed| normalise(routed) == address)
    }
}
