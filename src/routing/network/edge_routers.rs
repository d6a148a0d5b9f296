//! The edge routers of an interior router: their links on each address, and what they are told about it.
//!
//! An edge attaches one receiver per address that has consumers there, and one sender per address that has senders.
//! Those of a qdrouterd are ordinary links. A Ringway edge's receiver becomes a hop onto the edge's downlink, with the
//! window that the edge advertises, but still counts as a local consumer.
//!
//! ```text
//! an edge's window = (local windows − its own + ingress windows) × its senders / all senders
//! ```

use super::hops::Traffic;
use super::window::Window;
use super::NeighborInfo;
use crate::ids::{AddressId, ConnectionId, DeliveryId, LinkId, Port, SessionNumber};
use crate::limits::CONSUMER_WINDOW_MAX;
use crate::link::SenderSettleMode;
use crate::network::{edge_link_key, Capacity, EdgeIdentity, NeighborConnection};
use crate::routing::address::Address;
use crate::routing::delivery::{By, Slot, COMPLETE, NO_LINK, SENDING};
use crate::routing::link::{Consumer, End, Link};
use crate::routing::name::{Class, Name};
use crate::routing::own::own_handle;
use crate::routing::router::Router;
use crate::routing::settings::{FlowControl, Treatment};
use crate::routing::{Charging, Output};
use crate::time::Time;
use smallvec::SmallVec;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The most senders that one edge can claim on an address.
const SENDERS_MAX: u32 = 1 << 16;

/// Marks a consumer on an edge connection.
pub(in crate::routing) struct EdgeConsumer {
    /// The link that the edge attached. The consumer's own port differs if it is a hop.
    pub port: Port,
    link_capacity: u32,
    /// A hop without a window is limited only by the downlink's credit.
    window: Option<Window>,
}

impl EdgeConsumer {
    pub fn has_window(&self) -> bool {
        self.window.is_some()
    }
}

/// The link that stands for an edge's senders.
struct Producer {
    link: LinkId,
    /// The address as the edge knows it.
    key: Arc<str>,
    /// The link only announces the senders. Their messages arrive on the edge's anonymous link.
    is_announcement: bool,
    senders: u32,
    told_window: Option<u32>,
}

/// The links of edge connections on one address.
#[derive(Default)]
pub(in crate::routing) struct EdgeLinks {
    pub(super) consumers: BTreeMap<ConnectionId, SmallVec<[LinkId; 1]>>,
    producers: BTreeMap<ConnectionId, Producer>,
    /// The edges' senders beyond the one that each producer link counts as.
    further_senders: u64,
    /// This waiting delivery and all before it came from this connection.
    pub(super) skipped: Option<(ConnectionId, DeliveryId)>,
}

/// Tells an edge how many deliveries it may have outstanding on an address. 0 means that there are no consumers.
pub(crate) struct Tracking {
    pub connection: ConnectionId,
    pub key: Arc<str>,
    pub window: u32,
}

struct Downlink {
    neighbor: NeighborInfo,
    home: NeighborConnection,
    edge: EdgeIdentity,
}

/// One shard's view of the edge connections.
#[derive(Default)]
pub(super) struct EdgeRouters {
    /// With the downlink, once there is one. An ordinary client of an edge listener has none.
    connections: BTreeMap<ConnectionId, Option<Downlink>>,
    /// The connections with a downlink by edge id, oldest first. If there are several, all but one are closing.
    by_id: BTreeMap<Arc<str>, SmallVec<[ConnectionId; 1]>>,
    tracking: Vec<Tracking>,
}

impl Link {
    /// Returns the link as its peer attached it.
    pub fn attached_port(&self) -> Port {
        let edge = self.consumer().and_then(|consumer| consumer.edge.as_ref());
        edge.map(|edge| edge.port).filter(|port| port.link != own_handle(NO_LINK)).unwrap_or(self.port)
    }
}

impl Consumer {
    /// See [`Router::replenish_edge`]. `sent` is the link's delivery count.
    #[inline]
    pub fn replenish_edge(&mut self, address: &mut Address, sent: u64, now: Time) {
        let Some(edge) = self.edge.as_deref_mut().filter(|_| self.is_hop) else { return };
        let room = edge.window.as_mut().map_or(edge.link_capacity, |window| {
            window.observe(sent, sent - u64::from(self.unsettled.len), edge.link_capacity, now);
            window.size().saturating_sub(self.unsettled.len)
        });
        self.limit = self.assigned.wrapping_add(room);
        self.tell_room(&mut address.credit, now);
        self.refresh(address);
    }
}

impl Address {
    pub(super) fn further_edge_senders(&self) -> u32 {
        self.edge_links.as_ref().map_or(0, |links| links.further_senders.min(i32::MAX as u64) as u32)
    }
}

impl Router {
    pub(crate) fn edge_router_opened(&mut self, connection: ConnectionId) {
        self.network.edge_routers.connections.insert(connection, None);
    }

    pub(crate) fn edge_router_closed(&mut self, connection: ConnectionId) {
        let EdgeRouters { connections, by_id, .. } = &mut self.network.edge_routers;
        let Some(Some(Downlink { edge, .. })) = connections.remove(&connection) else { return };
        let mut others = by_id.remove(&edge.id).unwrap_or_default();
        others.retain(|other| *other != connection);
        by_id.extend((!others.is_empty()).then_some((edge.id, others)));
    }

    fn downlink(&self, connection: ConnectionId) -> Option<&Downlink> {
        self.network.edge_routers.connections.get(&connection)?.as_ref()
    }

    pub(in crate::routing) fn is_ringway_edge(&self, connection: ConnectionId) -> bool {
        self.downlink(connection).is_some_and(|downlink| downlink.neighbor.is_ringway)
    }

    /// Returns the connection and instance of the edge that has this id. Only the shard that owns the id answers.
    pub(crate) fn edge_id_holder(&self, edge_id: &str) -> Option<(NeighborConnection, Option<u64>)> {
        let connections =
            self.network.edge_routers.by_id.get(edge_id).filter(|_| self.temporary_names.owns(edge_id))?;
        self.downlink(*connections.last()?).map(|downlink| (downlink.home, downlink.edge.instance))
    }

    /// Whether another interior router announces an edge with this id. Only the shard that owns the id knows.
    pub(crate) fn is_edge_elsewhere(&self, edge_id: &str) -> bool {
        let address = self.table.find(Name::new(Class::EdgeRouter, edge_id)).and_then(|id| self.addresses.get(id));
        address.is_some_and(|address| !address.remote_routers().is_empty())
    }

    /// Tells a Ringway edge that an address has a consumer, unless the edge already tracks the address.
    pub(super) fn invite_edge(&mut self, edge_id: &str, id: AddressId) -> Option<()> {
        let address = self.addresses.get(id)?;
        for connection in self.network.edge_routers.by_id.get(edge_id)?.clone() {
            let is_tracked = address.edge_links.as_ref().is_some_and(|links| links.producers.contains_key(&connection));
            if !is_tracked && self.is_ringway_edge(connection) {
                let key = address.name().key().into();
                self.network.edge_routers.tracking.push(Tracking { connection, key, window: 1 });
            }
        }
        Some(())
    }

    /// Registers an edge's downlink, which carries everything under `_edge/<edge_id>/`. It ends with `neighbor_down`.
    pub(crate) fn downlink_attached(
        &mut self,
        connection: ConnectionId,
        home: NeighborConnection,
        downlink: NeighborInfo,
        edge: EdgeIdentity,
        now: Time,
    ) {
        self.begin(now);
        self.connection_opened(downlink.proxy, downlink.link_capacity);
        self.network.neighbors.insert(home, downlink);
        let edge_id = &edge.id.clone();
        self.network.edge_routers.by_id.entry(edge.id.clone()).or_default().push(connection);
        self.network.edge_routers.connections.insert(connection, Some(Downlink { neighbor: downlink, home, edge }));
        self.review_subscriptions_to(edge_id);
        if self.temporary_names.owns(edge_id) {
            self.attach_summary(Name::new(Class::EdgeRouter, edge_id), connection, downlink);
        }
    }

    fn attach_summary(&mut self, name: Name<'_>, connection: ConnectionId, downlink: NeighborInfo) -> Option<()> {
        let id = self.table.find(name).or_else(|| self.make_remote_address(name, None))?;
        let link_id = self.attach_unrouted(Port { connection, link: own_handle(NO_LINK) }, SessionNumber(0));
        let (link, address) = (self.links.get_mut(link_id)?, self.addresses.get_mut(id)?);
        (link.address, link.address_position) = (Some(id), address.consumers.len() as u32);
        address.consumers.push(link_id);
        let consumer = link.consumer_mut()?;
        (consumer.slot, consumer.candidate) = address.join_consumer(link_id, downlink.link_capacity);
        // The downlink itself is the link that management counts.
        self.network.hops += 1;
        self.edge_link_attached(link_id, "");
        self.links_changed(id);
        Some(())
    }

    /// Call it when a link has attached. Does nothing unless the link is on an edge connection or an edge router.
    pub(in crate::routing) fn edge_link_attached(&mut self, link_id: LinkId, name: &str) -> Option<()> {
        if self.uplink().is_some() {
            return self.prepare_multicast(link_id);
        }
        let link = self.links.get_mut(link_id)?;
        let (port, downlink) = (link.port, self.network.edge_routers.connections.get(&link.port.connection)?);
        let downlink = downlink.as_ref().map(|downlink| downlink.neighbor);
        let Some(id) = link.address else { return downlink.map(|_| self.set_charging(link_id, Charging::AtOnce)) };
        let address = self.addresses.get_mut(id)?;
        let (class, key) = (address.class, address.name().key());
        // The two keys differ under a tenant, or if only the interior has a rule with phases.
        let edge_key = edge_link_key(name).filter(|_| downlink.is_some_and(|downlink| downlink.is_ringway));
        match (&mut link.end, class) {
            (End::Sender(_), Class::Mobile) if downlink.is_some() => {
                let producer = Producer {
                    link: link_id,
                    key: edge_key.unwrap_or(&key).into(),
                    is_announcement: edge_key.is_some(),
                    senders: 1,
                    told_window: None,
                };
                let links = address.edge_links.get_or_insert_default();
                let replaced = links.producers.insert(port.connection, producer)?;
                links.further_senders -= u64::from(replaced.senders - 1);
            }
            (End::Consumer(consumer), Class::Mobile | Class::EdgeRouter) => {
                address.edge_links.get_or_insert_default().consumers.entry(port.connection).or_default().push(link_id);
                let link_capacity = downlink.map_or(0, |downlink| downlink.link_capacity);
                let shares =
                    address.attributes.flow_control.unwrap_or(self.settings.flow_control) == FlowControl::Share;
                consumer.edge =
                    Some(Box::new(EdgeConsumer { port, link_capacity, window: shares.then(|| Window::new(self.now)) }));
                let downlink = downlink?;
                // qdrouterd would not attach the link again.
                consumer.backlog.never_detach();
                if class == Class::EdgeRouter || edge_key == Some(&key) {
                    link.sender_settle_mode =
                        if shares { SenderSettleMode::Unsettled } else { SenderSettleMode::Mixed };
                    self.move_to_downlink(link_id, downlink.proxy);
                }
            }
            _ => {}
        }
        Some(())
    }

    /// Turns a consumer that was just attached, and so is its connection's last link, into a hop.
    fn move_to_downlink(&mut self, link_id: LinkId, proxy: ConnectionId) -> Option<()> {
        let link = self.links.get_mut(link_id)?;
        let place = self.connections.add_link(proxy, SessionNumber(0), link_id, false)?;
        self.connections.detach(link.port.connection, link.connection_position, link.session_slot);
        self.connections.leave_session(link.port.connection, link.session_slot);
        link.port = Port { connection: proxy, link: own_handle(link_id) };
        (link.connection_position, link.session_slot) = (place.position, place.session);
        link.consumer_mut()?.is_hop = true;
        self.replenish_edge(link_id)
    }

    /// Call it before a link leaves its address.
    pub(in crate::routing) fn edge_link_ending(&mut self, link_id: LinkId) -> Option<()> {
        let link = self.links.get(link_id)?;
        let address = self.addresses.get_mut(link.address?)?;
        let links = address.edge_links.as_mut()?;
        let Some(consumer) = link.consumer() else {
            links.producers.get(&link.port.connection).filter(|producer| producer.link == link_id)?;
            links.further_senders -= u64::from(links.producers.remove(&link.port.connection)?.senders - 1);
            return Some(());
        };
        let connection = consumer.edge.as_ref()?.port.connection;
        let siblings = links.consumers.get_mut(&connection)?;
        siblings.retain(|sibling| *sibling != link_id);
        if siblings.is_empty() {
            links.consumers.remove(&connection);
        }
        self.network.hops -= usize::from(address.class == Class::EdgeRouter);
        // A hop's streams are on links that outlive it. They may still arrive, so none counts as unsent.
        let is_stream = |slot: &Slot| consumer.is_hop && self.deliveries[*slot].is(SENDING);
        for slot in self.deliveries.list(By::Consumer, &consumer.unsettled).filter(is_stream).collect::<Vec<_>>() {
            self.deliveries[slot].clear(SENDING);
            if !self.deliveries[slot].is(COMPLETE) {
                self.outputs.push_back(Output::SendAbort { port: link.port, delivery: self.deliveries.id(slot) });
            }
        }
        Some(())
    }

    /// Applies what a Ringway edge advertises for an address on which it has links.
    pub(crate) fn edge_capacity_changed(
        &mut self,
        connection: ConnectionId,
        key: &str,
        capacity: Capacity,
        now: Time,
    ) -> Option<()> {
        self.begin(now);
        let id = self.table.find(Name::from_key(key)?)?;
        self.advertise(id);
        let links = self.addresses.get_mut(id)?.edge_links.as_mut()?;
        if let Some(producer) = links.producers.get_mut(&connection) {
            let previous = std::mem::replace(&mut producer.senders, capacity.senders.clamp(1, SENDERS_MAX));
            links.further_senders = links.further_senders + u64::from(producer.senders) - u64::from(previous);
        }
        let link_id = *links.consumers.get(&connection)?.last()?;
        let window = self.links.get_mut(link_id)?.consumer_mut()?.edge.as_mut()?.window.as_mut()?;
        window.share = capacity.window.clamp(1, CONSUMER_WINDOW_MAX);
        self.replenish_edge(link_id)
    }

    /// Gives a hop to an edge the credit that its window allows. Call it when deliveries on the link were settled.
    pub(in crate::routing) fn replenish_edge(&mut self, link_id: LinkId) -> Option<()> {
        let link = self.links.get_mut(link_id).filter(|link| link.is_hop())?;
        let (id, sent) = (link.address?, link.counters.deliveries);
        link.consumer_mut()?.replenish_edge(self.addresses.get_mut(id)?, sent, self.now);
        self.push_work(id);
        Some(())
    }

    /// Recomputes the window of every edge that has senders on an address.
    pub(super) fn update_tracking(&mut self, id: AddressId) -> Option<()> {
        let is_served = self.own_consumers(id) > 0;
        let address = self.addresses.get_mut(id).filter(|_| !is_served)?;
        let mut links = address.edge_links.take()?;
        let shares = address.attributes.flow_control.unwrap_or(self.settings.flow_control) == FlowControl::Share;
        let ingress =
            address.hops().iter().filter(|hop| hop.traffic == Traffic::Ingress && !hop.destinations.is_empty());
        let capacity =
            address.credit.local_out_capacity() + ingress.map(|hop| u64::from(hop.window.share)).sum::<u64>();
        let senders = (address.senders.len() as u64 + u64::from(address.credit.remote_in_links())).max(1);
        for (&connection, producer) in &mut links.producers {
            let own = links.consumers.get(&connection).map_or(&[][..], |own| own);
            let own_windows = own.iter().filter_map(|link| self.links.get(*link)?.consumer());
            let others = capacity
                .saturating_sub(own_windows.map(|own| u64::from(address.credit.consumer_window(own.slot))).sum());
            let others = others.clamp(1, CONSUMER_WINDOW_MAX.into());
            let link_capacity = self.connections.link_capacity(connection).unwrap_or(1);
            let has_consumers = match address.treatment {
                Treatment::Closest if !own.is_empty() => false,
                _ => address.local_consumers() > own.len() || !address.remote_routers().is_empty(),
            };
            let window = match (has_consumers, shares && producer.is_announcement) {
                (false, _) => 0,
                (true, false) => link_capacity,
                (true, true) => (others * u64::from(producer.senders)).div_ceil(senders).min(others) as u32,
            };
            if producer
                .told_window
                .map_or(window > 0 || producer.is_announcement, |told| told.abs_diff(window) > told / 4)
            {
                producer.told_window = Some(window);
                self.network.edge_routers.tracking.push(Tracking { connection, key: producer.key.clone(), window });
            }
            let credit_max = match producer.is_announcement {
                true => 1,
                false if shares && !own.is_empty() => link_capacity.min(others as u32),
                false => link_capacity,
            };
            if let Some(sender) = self.links.get(producer.link).and_then(Link::sender) {
                address.credit.sender_capacity_changed(sender.slot, credit_max);
            }
        }
        address.edge_links = (links.consumers.len() + links.producers.len() > 0).then_some(links);
        self.push_work(id);
        Some(())
    }

    /// Returns what edges must be told. Call it after `take_address_deltas`.
    pub(crate) fn take_tracking(&mut self) -> Vec<Tracking> {
        std::mem::take(&mut self.network.edge_routers.tracking)
    }
}
