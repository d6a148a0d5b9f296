//! The edge router's side: chooses the active uplink and mirrors the local addresses as links on it.

use super::{fingerprint, DOWNLINK_CAPABILITY, HEARTBEAT_ADDRESS, TRACKING_ADDRESS};
use crate::dispatch::network::links::{Kind, PROVISIONAL};
use crate::dispatch::network::Neighbor;
use crate::dispatch::{find, Dispatch, Notification};
use crate::engine::{AttachFields, RemoteError, Source, Target};
use crate::ids::{ConnectionId, LinkHandle, Port, SessionNumber};
use crate::link::Direction::{self, Incoming, Outgoing};
use crate::mesh::{EdgeRouting, Forwarding};
use crate::network::{edge_link_name, AddressChange, AddressDelta, Capacity, NeighborConnection};
use crate::outcome::Fault;
use crate::routing::{is_subscriber_address, normalise, Name};
use crate::time::Time;
use crate::wire::Symbols;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(2);
/// Links that the interior refused or detached are attached again after this many heartbeats.
const RETRY_HEARTBEATS: i32 = 5;

/// One local address, as the interior is to see it.
#[derive(Default)]
struct Proxy {
    capacity: Capacity,
    /// By [`Direction`]: an incoming link for the local consumers, an outgoing one for the local senders.
    links: [Option<LinkHandle>; 2],
}

#[derive(Default)]
pub(super) struct Uplink {
    session: SessionNumber,
    downlink: Option<LinkHandle>,
    proxies: BTreeMap<Arc<str>, Proxy>,
    keys: BTreeMap<LinkHandle, Arc<str>>,
    retries: BTreeSet<Arc<str>>,
    links_opened: u64,
    heartbeats: i32,
}

impl Uplink {
    pub fn key_of(&self, link: LinkHandle) -> Option<&str> {
        self.keys.get(&link).map(|key| &**key)
    }

    /// Whether the interior's reports on an address are of use here.
    pub fn tracks(&self, key: &str) -> bool {
        Name::from_key(key).is_some_and(is_subscriber_address)
            || self.proxies.get(key).is_some_and(|proxy| proxy.links[Outgoing as usize].is_some())
    }
}

/// Returns an attach whose terminus at the interior has this address and capability.
fn fields(direction: Direction, address: &str, capability: Option<&str>) -> AttachFields {
    let (address, capabilities) = (Some(address), capability.map_or(Symbols::default(), Symbols::one));
    match direction {
        Incoming => AttachFields::new(&Source { address, capabilities, ..Source::default() }, &Target::default()),
        Outgoing => AttachFields::new(&Source::default(), &Target { address, capabilities, ..Target::default() }),
    }
}

impl Dispatch {
    /// Called on every shard when an uplink becomes active or is lost.
    pub(super) fn uplink_changed(&mut self, uplink: Option<NeighborConnection>, now: Time) {
        self.router.set_uplink(uplink, now);
        self.update_subscriptions(now);
        self.set_link_route_uplink(uplink, now);
    }

    /// Returns the id of the interior router, if the active uplink is on this shard.
    #[cfg(feature = "sim")]
    pub(crate) fn uplink_container(&self) -> Option<&str> {
        self.peers.iter().flatten().find(|peer| peer.is_uplink()).map(|peer| &*peer.facts.container)
    }

    /// Activates the oldest standby connection, unless an uplink is active.
    pub(super) fn activate_uplink(&mut self, now: Time) {
        if self.router.uplink().is_some() {
            return;
        }
        let standby = self.peers.iter_mut().flatten().filter(|peer| peer.facts.is_standby && peer.engine.is_open());
        let Some(peer) = standby.min_by_key(|peer| peer.number) else { return };
        (peer.facts.is_standby, peer.neighbor) = (false, Some(Neighbor::for_edge_connection()));
        peer.edge.get_or_insert_default().uplink = Some(Uplink::default());
        let (id, number, link_capacity, is_ringway) =
            (peer.id, peer.number, peer.link_capacity.max(1), peer.facts.is_ringway);
        if self.open_uplink_links(id, is_ringway).is_none() {
            let text = "the peer allows too few sessions or links for an edge connection";
            self.refuse_router(id, &Fault::connection("amqp:resource-limit-exceeded", text));
        }
        self.notify(Notification::Uplink(format!("Edge connection (id={number}) to interior established")));
        self.broadcast(|| Forwarding::NeighborUp { connection: id, link_capacity, is_ringway });
        self.broadcast_edge(id, &EdgeRouting::Activated, now);
        self.send_heartbeat(id, now);
    }

    pub(super) fn uplink_lost(&mut self, id: ConnectionId, now: Time) {
        let number = self.number(id);
        self.notify(Notification::Uplink(format!("Edge connection (id={number}) to interior lost")));
        self.broadcast_edge(id, &EdgeRouting::Deactivated, now);
        self.activate_uplink(now);
    }

    fn uplink(&mut self, id: ConnectionId) -> Option<&mut Uplink> {
        find(&mut self.peers, id)?.edge.as_mut()?.uplink.as_mut()
    }

    fn open_uplink_links(&mut self, id: ConnectionId, is_ringway: bool) -> Option<()> {
        let session = self.engine(id)?.begin_session()?;
        self.open_router_link(id, session, Kind::Data, Outgoing, "qdlink.uplink")?;
        let downlink = fields(Incoming, &self.router.settings().router_id, Some(DOWNLINK_CAPABILITY));
        // The name tells the interior a reconnecting edge from another edge with the same id.
        let name = format!("qdlink.downlink.{:016x}", fingerprint(self.router.settings().seed));
        let downlink = self.open_data_link(id, session, &name, &downlink)?;
        *self.uplink(id)? = Uplink { session, downlink: Some(downlink), ..Uplink::default() };

        // On a session of their own, so that messages cannot hold up heartbeats.
        let engine = self.engine(id)?;
        let session =
            engine.begin_session().inspect(|session| engine.reserve_control_session(*session)).unwrap_or(session);
        for (direction, address) in [(Incoming, TRACKING_ADDRESS), (Outgoing, HEARTBEAT_ADDRESS)] {
            let link = self.open_unrouted_link(id, session, address, direction, &fields(direction, address, None))?;
            let (edge, engine) = self.edge_engine(id)?;
            edge.channel.add_link(link, direction, is_ringway, engine);
        }
        Some(())
    }

    /// Attaches a link on which the interior sends messages.
    fn open_data_link(
        &mut self,
        id: ConnectionId,
        session: SessionNumber,
        name: &str,
        fields: &AttachFields,
    ) -> Option<LinkHandle> {
        let link = self.engine(id)?.open_link(session, PROVISIONAL, name, Incoming, fields).ok()?;
        let token = self.register_link(Port { connection: id, link }, session, Kind::Data, Incoming, name)?;
        self.engine(id)?.set_link_token(link, token);
        Some(link)
    }

    fn open_unrouted_link(
        &mut self,
        id: ConnectionId,
        session: SessionNumber,
        name: &str,
        direction: Direction,
        fields: &AttachFields,
    ) -> Option<LinkHandle> {
        let link = self.engine(id)?.open_link(session, PROVISIONAL, name, direction, fields).ok()?;
        let token = self.router.attach_unrouted(Port { connection: id, link }, session);
        self.engine(id)?.set_link_token(link, token);
        Some(link)
    }

    /// Applies changes to local addresses. They are dropped if `id` is no longer the uplink.
    pub(super) fn proxy_addresses(&mut self, id: ConnectionId, deltas: Vec<AddressDelta>, now: Time) {
        for AddressDelta { key, change } in deltas {
            // The window is at least 1 while there is a consumer, so the capacity says everything.
            if let (AddressChange::Capacity(capacity), Some(uplink)) = (change, self.uplink(id)) {
                uplink.proxies.entry(key.clone()).or_default().capacity = capacity;
                self.update_proxy(id, &key, now);
            }
        }
    }

    /// Attaches or detaches an address's links to match its local consumers and senders.
    fn update_proxy(&mut self, id: ConnectionId, key: &Arc<str>, now: Time) -> Option<()> {
        let Proxy { capacity, links } = *self.uplink(id)?.proxies.get(key)?;
        for (direction, count) in [(Incoming, capacity.window), (Outgoing, capacity.senders)] {
            match (links[direction as usize], count) {
                (None, 1..) if self.open_proxy_link(id, key, direction).is_none() => {
                    self.retry_later(id, key.clone(), "the connection has no room for it", now)
                }
                (Some(link), 0) => {
                    self.forget_proxy_link(id, link, now);
                    self.engine(id)?.close_link(link);
                }
                _ => {}
            }
        }
        if capacity == Capacity::default() {
            self.uplink(id)?.proxies.remove(key);
        } else if find(&mut self.peers, id)?.facts.is_ringway {
            self.send_report(id, key.clone(), capacity);
        }
        Some(())
    }

    fn open_proxy_link(&mut self, id: ConnectionId, key: &Arc<str>, direction: Direction) -> Option<()> {
        let name = Name::from_key(key)?;
        // The interior normalizes the address once more.
        let address = if normalise(name.rest) == name.rest { name.rest.to_owned() } else { format!("/{}/", name.rest) };
        let fields = fields(direction, &address, self.router.proxy_capability(name, direction).as_deref());
        let uplink = self.uplink(id)?;
        uplink.links_opened += 1;
        let (session, link_name) = (uplink.session, edge_link_name(uplink.links_opened, key));
        let link = match direction {
            Incoming => self.open_data_link(id, session, &link_name, &fields)?,
            Outgoing => self.open_unrouted_link(id, session, &link_name, direction, &fields)?,
        };
        let uplink = self.uplink(id)?;
        uplink.proxies.get_mut(key)?.links[direction as usize] = Some(link);
        uplink.keys.insert(link, key.clone());
        Some(())
    }

    /// Returns the link's address key.
    fn forget_proxy_link(&mut self, id: ConnectionId, link: LinkHandle, now: Time) -> Option<Arc<str>> {
        let uplink = self.uplink(id)?;
        let key = uplink.keys.remove(&link)?;
        let links = &mut uplink.proxies.get_mut(&key)?.links;
        links[Incoming as usize].take_if(|known| *known == link);
        if links[Outgoing as usize].take_if(|known| *known == link).is_some() {
            self.report_to_owner(id, key.clone(), Capacity::default(), now);
        }
        Some(key)
    }

    pub(super) fn uplink_link_ended(&mut self, id: ConnectionId, link: LinkHandle, error: Option<&RemoteError>) {
        let now = self.router.now();
        let Some((edge, _)) = self.edge_engine(id).filter(|(_, engine)| !engine.is_closed()) else { return };
        let reason = error.map_or("the interior detached it", |error| &error.condition).escape_debug().to_string();
        // Older qdrouterd versions have no heartbeat server, so that link alone is optional.
        let is_essential = edge.channel.forget(link) == Some(Incoming)
            || edge.uplink.as_ref().is_some_and(|uplink| uplink.downlink == Some(link));
        if is_essential {
            let text = format!("lost the downlink or the address tracking link ({reason}); check the role and policy of the interior's listener");
            self.refuse_router(id, &Fault::connection("qd:connection-role", text));
        } else if let Some(key) = self.forget_proxy_link(id, link, now) {
            self.retry_later(id, key, &reason, now);
        }
    }

    fn retry_later(&mut self, id: ConnectionId, key: Arc<str>, reason: &str, now: Time) {
        self.warn(id, format_args!("No link on the uplink for address {key:?}: {reason}"), now);
        if let Some(uplink) = self.uplink(id) {
            uplink.retries.insert(key);
        }
    }

    pub(super) fn send_heartbeat(&mut self, id: ConnectionId, now: Time) {
        let Some((edge, engine)) = self.edge_engine(id) else { return };
        let Some(uplink) = &mut edge.uplink else { return };
        edge.heartbeat_at = Some(now + HEARTBEAT_INTERVAL);
        edge.channel.send_heartbeat(uplink.heartbeats, engine);
        uplink.heartbeats = uplink.heartbeats.wrapping_add(1);
        if uplink.heartbeats % RETRY_HEARTBEATS == 0 {
            for key in std::mem::take(&mut uplink.retries) {
                self.update_proxy(id, &key, now);
            }
        }
    }
}
