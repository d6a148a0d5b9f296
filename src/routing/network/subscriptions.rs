//! Subscriptions to another router's threshold events, at `_topo/0/<id>/$events.threshold` or
//! `_edge/<id>/$events.threshold`.
//!
//! Each subscriber consumes from a mobile address of its own, `_$events/<id>/<random>`. Router `<id>` learns of that
//! address like any other and publishes to it, so the path between them may include qdrouterd. An edge learns of
//! no addresses by itself, so its interior reports this one unasked until the edge has attached a sender for it.

use crate::ids::{AddressId, LinkId};
use crate::link::Mode;
use crate::routing::delivery::NO_LINK;
use crate::routing::name::{self, Class, Name};
use crate::routing::own::own_handle;
use crate::routing::router::Router;
use std::collections::BTreeMap;

const PREFIX: &str = "_$events/";

/// The most subscribers on other routers that one shard publishes to.
const PUBLISHERS_MAX: usize = 1024;

#[derive(Default)]
pub(super) struct Subscriptions {
    /// The subscribers' addresses on this shard, by name.
    pub addresses: BTreeMap<Box<str>, AddressId>,
    /// The links on which this router sends its events.
    publishers: BTreeMap<AddressId, LinkId>,
    changes: Vec<Subscription>,
}

/// A change among the remote subscribers to this router's events, with the link that sends to the subscriber.
pub(crate) enum Subscription {
    Started(LinkId),
    /// The caller ends the link.
    Ended(LinkId),
}

/// Whether an address belongs to a remote subscriber. Clients cannot name it.
pub(crate) fn is_subscriber_address(name: Name<'_>) -> bool {
    name.class == Class::Mobile && name.rest.starts_with(PREFIX)
}

/// Returns the id of the router whose events go to this address.
fn publisher_of(name: Name<'_>) -> Option<&str> {
    Some(name.rest.strip_prefix(PREFIX).filter(|_| name.class == Class::Mobile)?.rsplit_once('/')?.0)
}

impl Router {
    /// Creates the subscriber's address if `source` names the events of another router.
    pub(in crate::routing) fn subscribe_remotely(&mut self, source: &str) -> Option<AddressId> {
        let router = name::parse(source, &self.settings.router_id)?;
        let is_events = name::normalise(source).rsplit('/').next() == Some(name::EVENTS_ADDRESS);
        if self.network.mode == Mode::Standalone
            || !matches!(router.class, Class::Router | Class::EdgeRouter)
            || !is_events
        {
            return None;
        }
        let text = self.temporary_names.own("", &format!("{PREFIX}{}/", router.rest));
        self.subscriber_address(Name::new(Class::Mobile, &text))
    }

    /// Finds or creates a subscriber's address. No rule applies to it.
    pub(in crate::routing) fn subscriber_address(&mut self, name: Name<'_>) -> Option<AddressId> {
        self.table.find(name).or_else(|| self.make_remote_address(name, None))
    }

    /// Whether `name` is the address of a subscriber to this router's events, and there is room for one more.
    pub(super) fn admits_subscriber(&self, name: Name<'_>) -> bool {
        publisher_of(name) == Some(&self.settings.router_id)
            && self.network.subscriptions.publishers.len() < PUBLISHERS_MAX
    }

    /// Starts or ends publishing to an address, or has the edge concerned start. Other addresses are ignored.
    pub(super) fn review_subscription(&mut self, id: AddressId) -> Option<()> {
        let address = self.addresses.get(id)?;
        let publisher = publisher_of(address.name())?.to_owned();
        if address.local_consumers() == 0 && address.remote_routers().is_empty() {
            let link = self.network.subscriptions.publishers.remove(&id)?;
            self.network.subscriptions.changes.push(Subscription::Ended(link));
        } else if publisher != self.settings.router_id {
            self.network.subscriptions.addresses.insert(address.rest.clone(), id);
            self.invite_edge(&publisher, id);
        } else if self.admits_subscriber(address.name()) && !self.network.subscriptions.publishers.contains_key(&id) {
            let link = self.attach_own_sender(own_handle(NO_LINK), Some(id));
            self.links.get_mut(link)?.port.link = own_handle(link);
            self.network.subscriptions.publishers.insert(id, link);
            self.network.subscriptions.changes.push(Subscription::Started(link));
        }
        Some(())
    }

    /// Call it when an edge has connected, because its subscribers may have come first.
    pub(super) fn review_subscriptions_to(&mut self, edge_id: &str) {
        let prefix: Box<str> = format!("{PREFIX}{edge_id}/").into();
        let addresses = self.network.subscriptions.addresses.range(prefix.clone()..);
        let ids: Vec<_> = addresses.take_while(|(name, _)| name.starts_with(&*prefix)).map(|(_, id)| *id).collect();
        ids.into_iter().for_each(|id| self.advertise(id));
    }

    /// Call it after `take_address_deltas` and `track_upstream`, before any output is applied.
    pub(crate) fn take_subscriptions(&mut self) -> Vec<Subscription> {
        std::mem::take(&mut self.network.subscriptions.changes)
    }
}
