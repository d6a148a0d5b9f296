//! Acts on received control messages, and forwards those meant for other routers.

use super::message::{Body, Destination, Envelope, Malformed, Sender, PROTOCOL_VERSION};
use super::nodes::LinkState;
use super::Topology;
use crate::log::{Level, Module};
use crate::network::{NeighborConnection, ROUTERS_MAX};
use crate::time::Time;
use std::time::Duration;

/// An RA is flooded and can overtake the address update that it refers to, by at most about this much.
const ADDRESS_UPDATE_GRACE: Duration = Duration::from_millis(200);

/// A router is sent the full address list at most once in this interval.
const ADDRESS_LIST_INTERVAL: Duration = Duration::from_millis(100);

impl Topology {
    pub(super) fn receive(&mut self, connection: NeighborConnection, message: &[u8], now: Time) {
        let complaint = match Envelope::parse(message) {
            Err(error) => format!("Ignoring a malformed control message: {error}"),
            Ok(Envelope { opcode, sender: Sender { id, version, .. }, .. }) if version > PROTOCOL_VERSION => {
                format!("Ignoring {opcode:?} from {id}: protocol version {version} is not supported")
            }
            Ok(envelope) => match self.receive_envelope(connection, &envelope, now) {
                Ok(()) => return,
                Err(error) => format!(
                    "Ignoring a malformed control message: {} from {}: {error}",
                    envelope.opcode, envelope.sender.id
                ),
            },
        };
        self.neighbors.complain(connection, &complaint, &mut self.output);
    }

    fn receive_envelope(
        &mut self,
        connection: NeighborConnection,
        envelope: &Envelope<'_>,
        now: Time,
    ) -> Result<(), Malformed> {
        let sender = envelope.sender;
        let transit = match envelope.destination {
            Destination::Router(id) if *id != *self.settings.id => Some(id),
            _ => None,
        };
        let body = if transit.is_some() { None } else { envelope.body()? };
        if let Some(body) = &body {
            self.output.trace(format_args!("RCVD from {}", sender.id), body);
        }
        if let Some(Body::Hello { seen }) = &body {
            self.neighbors.handle_hello(connection, sender, seen, now, &mut self.output);
            self.update_adjacencies(now);
        }
        if self.neighbors.id(connection).is_none()
            || envelope.hops() as usize > ROUTERS_MAX
            || envelope.has_visited(&self.settings.id)
            || !self.identify(sender, now)
        {
            return Ok(());
        }
        if let (Destination::Router(_), Some(node)) = (envelope.destination, self.nodes.get_mut(sender.id)) {
            node.reverse_path = Some(connection);
        }
        match (transit, body) {
            (Some(id), _) => self.output.forward(envelope, self.connection_to(id)),
            (None, Some(Body::AddressChanges { .. })) if self.has_bypassed_next_hop(connection, envelope) => {}
            (None, Some(body)) => self.handle_body(envelope, body, now),
            (None, None) => self.relay_broadcast(envelope),
        }
        Ok(())
    }

    /// Returns whether an address update came another way than through the next hop to its sender, which may then not
    /// know the addresses yet and would release messages for them. A Ringway next hop sends a copy once it does.
    fn has_bypassed_next_hop(&self, connection: NeighborConnection, envelope: &Envelope<'_>) -> bool {
        let route = self.table.index_of(envelope.sender.id).and_then(|index| self.table.route(index));
        let next_hop = route.and_then(|route| self.table.route(route.next_hop));
        envelope.destination == Destination::All
            && next_hop.is_some_and(|hop| hop.is_ringway && self.neighbors.id(connection) != Some(&hop.id))
    }

    /// Records the sender and detects its restart. Returns `false` if its message must be ignored.
    fn identify(&mut self, sender: Sender<'_>, now: Time) -> bool {
        let Some(node) = self.nodes.learn(sender.id, now) else { return false };
        let Some(instance) = sender.instance else { return true };
        if node.is_retired(instance, now) {
            return false;
        }
        (node.version, node.is_ringway) = (sender.version, sender.is_ringway);
        let Some(previous) = node.instance.replace(instance).filter(|previous| *previous != instance) else {
            return true;
        };
        // A router that restarts never returns to an earlier instance.
        let (level, text) = match node.is_duplicate(instance, now) {
            true => (Level::Error, "Duplicate router id: two routers in the network are named"),
            false => (Level::Info, "Detected Restart of Router Node"),
        };
        node.retired = Some((previous, now));
        self.output.log(Module::Router, level, format!("{text} {}", sender.id));
        let (index, deltas) = (node.index, node.flush(&mut self.keys));
        self.publish(index, &deltas);
        self.route_timer.request();
        true
    }

    fn handle_body(&mut self, envelope: &Envelope<'_>, body: Body<'_>, now: Time) {
        let sender = envelope.sender;
        match body {
            Body::Hello { .. } => {}
            Body::Advertisement { ls_seq, mobile_seq } => self.handle_advertisement(envelope, ls_seq, mobile_seq, now),
            Body::LinkStateRequest => self.send_link_state(sender),
            Body::LinkState { ls_seq, peers, mobile_seq } => {
                let peers = peers.into_iter().map(|(id, cost)| (id.into(), cost)).collect();
                self.handle_link_state(sender.id, LinkState { seq: ls_seq, peers }, mobile_seq, now);
            }
            Body::AddressRequest { have_seq } => self.send_address_list(sender.id, have_seq, now),
            Body::AddressList { .. } | Body::AddressChanges { .. } | Body::Capacities { .. } => {
                self.handle_addresses(envelope, &body, now)
            }
        }
        self.send_requests(sender.id, now);
    }

    fn handle_advertisement(&mut self, envelope: &Envelope<'_>, ls_seq: u64, mobile_seq: u64, now: Time) {
        let Some(node) = self.nodes.get_mut(envelope.sender.id) else { return };
        node.refreshed_at = now;
        node.advertised_ls_seq = node.advertised_ls_seq.max(ls_seq);
        if let Some(state) = &node.link_state {
            if state.seq < ls_seq {
                node.link_state_request.start(now);
            }
            node.addresses.expect(mobile_seq, now + ADDRESS_UPDATE_GRACE);
        }
        // Flooded rather than sent along the shortest-path tree, because it announces that the tree has changed.
        if envelope.destination == Destination::All
            && node.broadcasts.admit_advertisement((ls_seq, mobile_seq), envelope.hops(), now)
        {
            let unvisited = self.adjacencies.iter().filter(|(id, _)| !envelope.has_visited(id));
            self.output.forward(envelope, unvisited.map(|(_, adjacency)| adjacency.connection));
        }
    }

    fn send_link_state(&mut self, to: Sender<'_>) {
        self.last.link_state_reply = self.now;
        let (ls_seq, mobile_seq, via) = (self.ls_seq, self.addresses.seq(), self.connection_to(to.id));
        let peers = self.adjacencies.iter().map(|(id, adjacency)| (&**id, adjacency.cost)).collect();
        self.output.send(
            &Body::LinkState { ls_seq, peers, mobile_seq: Some(mobile_seq) },
            Destination::Router(to.id),
            via,
        );
        // qdrouterd asks for addresses only in response to an RA.
        if !to.is_ringway {
            self.output.send(&Body::Advertisement { ls_seq, mobile_seq }, Destination::Router(to.id), via);
        }
    }

    fn handle_link_state(&mut self, id: &str, state: LinkState, mobile_seq: Option<u64>, now: Time) {
        let Some(node) = self.nodes.get_mut(id).filter(|node| node.path.is_some()) else { return };
        if node.link_state.as_ref().is_some_and(|known| known.seq > state.seq) {
            return;
        }
        node.refreshed_at = now;
        node.round_trip = node.requested_at.take().map(|at| now.since(at)).or(node.round_trip);
        let is_new = node.link_state.as_ref() != Some(&state);
        if is_new || state.seq >= node.advertised_ls_seq {
            node.link_state_request.stop();
        }
        if state.seq < node.advertised_ls_seq {
            node.link_state_request.start(now);
        }
        match (mobile_seq, node.link_state.replace(state)) {
            (Some(seq), None) => node.addresses.expect(seq, now),
            (Some(seq), Some(_)) => node.addresses.expect(seq, now + ADDRESS_UPDATE_GRACE),
            // qdrouterd's next RA may be seconds away. It does not answer if it has no addresses, so ask only once.
            (None, None) => self.output.send(&Body::AddressRequest { have_seq: 0 }, Destination::Router(id), node.path),
            (None, Some(_)) => {}
        }
        if is_new {
            self.route_timer.request();
        }
    }

    fn send_address_list(&mut self, id: &str, have_seq: u64, now: Time) {
        let Some(node) = self.nodes.get_mut(id).filter(|_| have_seq < self.addresses.seq()) else { return };
        if node.list_sent_at.is_none_or(|at| now.since(at) >= ADDRESS_LIST_INTERVAL) {
            node.list_sent_at = Some(now);
            self.output.send(&self.addresses.list(), Destination::Router(id), self.connection_to(id));
        }
    }

    fn handle_addresses(&mut self, envelope: &Envelope<'_>, body: &Body<'_>, now: Time) {
        let id = envelope.sender.id;
        // The shards must know a router before its addresses.
        if self.nodes.get(id).is_some_and(|node| node.link_state.is_some() && self.table.route(node.index).is_none()) {
            self.compute_routes(now);
        }
        let Some(node) = self.nodes.get_mut(id).filter(|node| node.link_state.is_some()) else { return };
        let was_truncated = node.addresses.is_truncated();
        let deltas = match body {
            Body::AddressList { mobile_seq, exist } => node.addresses.replace(*mobile_seq, exist, &mut self.keys, now),
            Body::AddressChanges { mobile_seq, add, del } if *mobile_seq > node.broadcasts.mobile_seq => {
                node.broadcasts.mobile_seq = *mobile_seq;
                node.addresses.change(*mobile_seq, add, del, &mut self.keys, now)
            }
            Body::Capacities { seq, is_full, entries } if *seq > node.broadcasts.capacity_seq => {
                node.broadcasts.capacity_seq = *seq;
                node.capacities.update(*is_full, entries, &mut self.keys, now)
            }
            _ => return,
        };
        if node.addresses.is_truncated() && !was_truncated {
            self.output.log(
                Module::RouterMa,
                Level::Error,
                format!("Ignoring some addresses of router {id}: memoryLimit is too low for them"),
            );
        }
        let index = node.index;
        // In this order, so that this router knows an address before those that send to it through here.
        self.publish(index, &deltas);
        self.relay_broadcast(envelope);
    }

    /// Forwards a broadcast along its sender's shortest-path tree.
    fn relay_broadcast(&mut self, envelope: &Envelope<'_>) {
        if let (Destination::All, Some(node)) = (envelope.destination, self.nodes.get(envelope.sender.id)) {
            let children = if envelope.opcode == "MAU" { &node.address_children } else { &node.children };
            let unvisited = children.iter().filter(|(id, _)| !envelope.has_visited(id));
            self.output.forward(envelope, unvisited.map(|(_, connection)| *connection));
        }
    }

    fn connection_to(&self, id: &str) -> Option<NeighborConnection> {
        self.nodes.get(id).and_then(|node| node.path.or(node.reverse_path))
    }
}
