//! The interior router's side of an edge connection.

use super::{fingerprint, DOWNLINK_CAPABILITY, HEARTBEAT_ADDRESS, TRACKING_ADDRESS};
use crate::dispatch::network::links::Kind;
use crate::dispatch::network::{Neighbor, NextHop};
use crate::dispatch::{address_of, find, Dispatch, Notification, Report};
use crate::engine::{LinkAnswer, RemoteAttach};
use crate::ids::{ConnectionId, LinkHandle, Port};
use crate::link::{Direction, Mode, Role, Terminus};
use crate::mesh::EdgeRouting;
use crate::network::{EdgeIdentity, NeighborConnection};
use crate::outcome::Fault;
use crate::routing::{owner, NeighborInfo, Tracking};
use crate::time::Time;
use std::sync::Arc;
use std::time::Duration;

/// qdrouterd's edges send every two to three seconds.
pub(super) const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(9);

/// After a failover, the edge's previous interior has withdrawn its id within this time.
const ID_CHECK_DELAY: Duration = Duration::from_secs(20);

const EDGE_ID_BYTES_MAX: usize = 512;

impl Dispatch {
    /// Answers the attach of a downlink, tracking link or heartbeat link. Returns `false` for any other attach.
    pub(in crate::dispatch) fn attach_edge_link(
        &mut self,
        id: ConnectionId,
        link: LinkHandle,
        attach: &RemoteAttach,
        now: Time,
    ) -> bool {
        let (Some(peer), Some(direction)) = (find(&mut self.peers, id), attach.direction) else { return false };
        let (Some(fields), Terminus::Node { address: Some(address), .. }) =
            (peer.engine.peer_attach(link), &attach.terminus)
        else {
            return false;
        };
        let (port, role) = (Port { connection: id, link }, peer.facts.profile.role);
        let leads_to_edge =
            role == Role::Edge && self.router.mode() == Mode::Interior && direction == Direction::Outgoing;
        let accepted = match address.as_str() {
            _ if fields.has_capability(DOWNLINK_CAPABILITY) && role == Role::InterRouter => {
                let text = "role mismatch: an edge router connected to a listener with role inter-router";
                self.refuse_router(id, &Fault::connection("qd:connection-role", text));
                return true;
            }
            _ if fields.has_capability(DOWNLINK_CAPABILITY) => {
                leads_to_edge.then(|| self.accept_downlink(port, attach, now))
            }
            TRACKING_ADDRESS => leads_to_edge.then(|| self.accept_channel_link(port, attach, now)),
            HEARTBEAT_ADDRESS => {
                (direction == Direction::Incoming).then(|| self.accept_channel_link(port, attach, now))
            }
            _ => return false,
        };
        let (connection, condition) = (self.number(id), "qd:forbidden");
        if let (None, Some(engine)) = (accepted.flatten(), self.engine(id)) {
            if address == HEARTBEAT_ADDRESS && direction == Direction::Outgoing {
                // qdrouterd sends no error here, and Proton clients close the whole connection on one.
                engine.close_link(link);
            } else {
                let text = "this connection does not accept the edge router link";
                engine.refuse_link(link, &Fault::link(condition, text));
                self.link_forgotten(id, link);
            }
            self.report(Report::LinkRefused {
                connection,
                name: attach.name.clone(),
                address: Some(address.clone()),
                direction,
                condition,
            });
        }
        true
    }

    fn accept_downlink(&mut self, port: Port, attach: &RemoteAttach, now: Time) -> Option<()> {
        let peer = find(&mut self.peers, port.connection).filter(|peer| peer.neighbor.is_none())?;
        // As it was sent: an edge's id takes no tenant prefix.
        let edge_id: Arc<str> = peer
            .engine
            .peer_attach(port.link)?
            .source()?
            .address
            .filter(|id| (1..=EDGE_ID_BYTES_MAX).contains(&id.len()))?
            .into();
        peer.edge.get_or_insert_default().id_check = Some((now + ID_CHECK_DELAY, edge_id.clone()));
        let attached = EdgeRouting::DownlinkAttached {
            edge: EdgeIdentity { id: edge_id, instance: peer.facts.is_ringway.then(|| fingerprint(&attach.name)) },
            link_capacity: peer.link_capacity.max(1),
            is_ringway: peer.facts.is_ringway,
        };
        peer.neighbor = Some(Neighbor::for_edge_connection());
        let token = self.register_link(port, attach.session, Kind::Data, Direction::Outgoing, &attach.name)?;
        self.engine(port.connection)?.accept_link(port.link, token, LinkAnswer::default());
        self.broadcast_edge(port.connection, &attached, now);
        Some(())
    }

    fn accept_channel_link(&mut self, port: Port, attach: &RemoteAttach, now: Time) -> Option<()> {
        let (peer, direction) = (find(&mut self.peers, port.connection)?, attach.direction?);
        peer.is_home = true;
        let (connection, is_ringway) = (peer.number, peer.facts.is_ringway);
        peer.edge.get_or_insert_default().channel.link(direction).is_none().then_some(())?;
        let token = self.router.attach_unrouted(port, attach.session);
        let (edge, engine) = self.edge_engine(port.connection)?;
        engine.accept_link(port.link, token, LinkAnswer::default());
        edge.channel.add_link(port.link, direction, is_ringway, engine);
        if direction == Direction::Incoming {
            edge.heartbeat_at = Some(now + HEARTBEAT_TIMEOUT);
            if is_ringway {
                engine.reserve_control_session(attach.session);
            }
        }
        self.report(Report::LinkAttached {
            connection,
            link: token,
            name: attach.name.clone(),
            address: address_of(&attach.terminus),
            direction,
        });
        Some(())
    }

    pub(super) fn heartbeat_lost(&mut self, id: ConnectionId, now: Time) {
        let Some(peer) = find(&mut self.peers, id) else { return };
        let container = peer.facts.container.clone();
        self.warn(id, format_args!("Lost heartbeat from container {container:.128}, closing connection"), now);
        if let Some(engine) = self.engine(id) {
            engine.close(Some(&Fault::connection("amqp:connection:forced", "no heartbeat arrived in time")));
        }
    }

    /// Returns what this shard's routing calls a connection.
    pub(super) fn routing_connection(&self, home: NeighborConnection) -> Option<ConnectionId> {
        if home.shard == self.shard {
            return Some(home.id);
        }
        self.proxies.of(home.shard, home.id)
    }

    pub(super) fn edge_router_opened(&mut self, home: NeighborConnection, number: u64, link_capacity: u32) {
        let connection = self.routing_connection(home).unwrap_or_else(|| {
            let proxy = self.proxies.open(home.shard, Some(home.id), number);
            self.router.connection_opened(proxy, link_capacity);
            proxy
        });
        self.router.edge_router_opened(connection);
    }

    pub(super) fn downlink_attached(
        &mut self,
        home: NeighborConnection,
        edge: EdgeIdentity,
        link_capacity: u32,
        is_ringway: bool,
        now: Time,
    ) {
        let Some(connection) = self.routing_connection(home) else { return };
        if let Some((holder, instance)) = self.router.edge_id_holder(&edge.id) {
            if instance.is_none() || instance != edge.instance {
                let reason = format!("duplicate edge id: another edge router is already named {:?}", edge.id);
                return self.post_edge(
                    home.shard,
                    home.id,
                    EdgeRouting::Refuse { condition: "amqp:not-allowed", reason },
                    now,
                );
            }
            let reason = format!("edge router {:?} has moved to another connection", edge.id);
            self.post_edge(
                holder.shard,
                holder.id,
                EdgeRouting::Refuse { condition: "amqp:connection:forced", reason },
                now,
            );
        }
        let proxy = self.proxies.open_next_hop(home.shard, NextHop::new(home));
        self.router.downlink_attached(connection, home, NeighborInfo { proxy, link_capacity, is_ringway }, edge, now);
    }

    /// Call it when an edge has shown that its connection is alive.
    pub(super) fn check_edge_id(&mut self, id: ConnectionId, now: Time) {
        if let Some((_, edge_id)) =
            self.edge_engine(id).and_then(|(edge, _)| edge.id_check.take_if(|(at, _)| *at <= now))
        {
            self.post_edge(owner(&edge_id, self.shards), id, EdgeRouting::CheckId(edge_id), now);
        }
    }

    /// Only logs: a refused edge would reconnect at once, and look like a failover again.
    pub(super) fn report_edge_elsewhere(&mut self, home: NeighborConnection, edge_id: &str) {
        if let Some(connection) = self.routing_connection(home).filter(|_| self.router.is_edge_elsewhere(edge_id)) {
            let connection = self.number(connection);
            self.notify(Notification::DuplicateEdge { connection, edge_id: edge_id.to_owned() });
        }
    }

    pub(super) fn edge_router_closed(&mut self, home: NeighborConnection, now: Time) {
        if let Some(connection) = self.routing_connection(home) {
            self.router.edge_router_closed(connection);
        }
        if home.shard != self.shard {
            self.connection_over_there(home.shard, home.id, now);
        }
    }

    /// Passes routing's reports for edges to their connections.
    pub(in crate::dispatch::network) fn send_tracking(&mut self, now: Time) {
        for Tracking { connection, key, window } in self.router.take_tracking() {
            let (home, id) =
                self.proxies.get(connection).and_then(|proxy| proxy.origin()).unwrap_or((self.shard, connection));
            self.post_edge(home, id, EdgeRouting::Tracking { key, window }, now);
        }
    }
}
