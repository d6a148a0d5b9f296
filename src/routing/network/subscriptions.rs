//! Subscriptions to another router's threshold events, at `_topo/0/<id>/$events.threshold`.
//!
//! Each subscriber consumes from a mobile address of its own, `_$events/<id>/<random>`. Router `<id>` learns of that
//! address like any other and publishes to it, so the path between them may include qdrouterd.

use super::fixed_attributes;
use crate::ids::{AddressId, LinkId};
use crate::link::Mode;
use crate::routing::attach::make;
use crate::routing::delivery::NO_LINK;
use crate::routing::name::{self, Class, Name};
use crate::routing::own::own_handle;
use crate::routing::router::Router;
use crate::routing::settings::Treatment;

const PREFIX: &str = "_$events/";

/// A change among the remote subscribers to this router's events, with the link that sends to the subscriber.
pub(crate) enum Subscription {
    Started(LinkId),
    /// The caller ends the link.
    Ended(LinkId),
}

/// Whether an address belongs to a remote subscriber. Clients cannot name it.
pub(in crate::routing) fn is_subscriber_address(name: Name<'_>) -> bool {
    name.class == Class::Mobile && name.rest.starts_with(PREFIX)
}

impl Router {
    /// Creates the subscriber's address if `source` names the events of another router.
    pub(in crate::routing) fn subscribe_remotely(&mut self, source: &str) -> Option<AddressId> {
        let router = name::parse(source, &self.settings.router_id)?;
        let is_events = name::normalise(source).rsplit('/').next() == Some(name::EVENTS_ADDRESS);
        if self.network.mode != Mode::Interior || router.class != Class::Router || !is_events {
            return None;
        }
        let text = self.temporary_names.own("", &format!("{PREFIX}{}/", router.rest));
        let (name, attributes) = (Name::new(Class::Mobile, &text), fixed_attributes(Class::Mobile));
        Some(make(
            &mut self.addresses,
            &mut self.table,
            &self.settings,
            &mut self.edges,
            name,
            Treatment::Closest,
            attributes,
        ))
    }

    pub(super) fn update_subscription(&mut self, name: Name<'_>) -> Option<Subscription> {
        name.rest.strip_prefix(PREFIX)?.strip_prefix(self.settings.router_id.as_str())?.strip_prefix('/')?;
        let id = self.table.find(name)?;
        if self.addresses.get(id)?.remote_routers().is_empty() {
            return self.network.publishers.remove(&id).map(Subscription::Ended);
        }
        if self.network.publishers.contains_key(&id) {
            return None;
        }
        let link = self.attach_own_sender(own_handle(NO_LINK), Some(id));
        self.links.get_mut(link)?.port.link = own_handle(link);
        self.network.publishers.insert(id, link);
        Some(Subscription::Started(link))
    }
}
