//! The event loop's calls: through the connection's transport if it has one, otherwise straight to the application.

use super::{Connection, Layered, Phase, Upper, PEER_LEFT, WAITING_BYTES_MAX};
use crate::engine::Transmit;
use crate::ids::{ConnectionId, ShardId};
use crate::payload::Range;
use crate::shard::{Application, Command, Listener, Order};
use crate::telemetry::Counters;
use crate::time::{earliest, Time};
use crate::transport::Transport;
use std::net::SocketAddr;

impl<A: Upper> Application for Layered<A> {
    type Parcel = A::Parcel;
    type Moved = (A::Moved, Option<Box<Connection>>);

    fn accepted(&mut self, id: ConnectionId, listener: &Listener, peer: Option<SocketAddr>, now: Time) {
        self.upper.accepted(id, listener, peer, now);
        if let Some(tls) = self.upper.listener_tls(listener) {
            let connection =
                Connection::new(Phase::Detecting { tls, matched: 0 }, Transport::default(), self.memory.clone());
            self.connections.insert(id, connection);
        }
    }

    #[inline]
    fn received(&mut self, id: ConnectionId, bytes: Range, now: Time) {
        match self.connections.get(id) {
            None => self.upper.received(id, bytes, now),
            Some(_) => self.receive(id, bytes, now),
        }
    }

    fn end_of_stream(&mut self, id: ConnectionId, now: Time) {
        self.end_input(id, now);
    }

    #[inline]
    fn wants_input(&mut self, id: ConnectionId) -> bool {
        self.upper.wants_input(id)
            && self.connections.get(id).is_none_or(|connection| connection.waiting.len() < WAITING_BYTES_MAX)
    }

    #[inline]
    fn run(&mut self, now: Time, touched: &mut Vec<ConnectionId>) {
        if !self.handshakes.is_empty() {
            self.run_handshakes(now);
        }
        if !self.touched.is_empty() {
            touched.append(&mut self.touched);
        }
        self.upper.run(now, touched);
    }

    #[inline]
    fn next_timeout(&mut self) -> Option<Time> {
        match self.handshakes.is_empty() {
            true => self.upper.next_timeout(),
            false => earliest([self.upper.next_timeout(), Some(self.budget.next_slice())]),
        }
    }

    #[inline]
    fn poll_transmit(&mut self, id: ConnectionId, now: Time) -> Option<Transmit> {
        match self.connections.get(id) {
            None => self.upper.poll_transmit(id, now),
            Some(_) => self.encode(id, now),
        }
    }

    fn take(&mut self, id: ConnectionId, now: Time) -> Option<Self::Moved> {
        Some((self.upper.take(id, now)?, self.connections.remove(id)))
    }

    fn adopt(&mut self, id: ConnectionId, (moved, connection): Self::Moved, now: Time) {
        if let Some(connection) = connection {
            self.connections.insert(id, connection);
        }
        self.upper.adopt(id, moved, now);
    }

    fn closed(&mut self, id: ConnectionId, now: Time) {
        if let Some(connection) = self.connections.get(id).filter(|connection| connection.is_in_handshake()) {
            connection.fail_handshake(PEER_LEFT);
        }
        self.report_end(id, now);
        self.connections.remove(id);
        self.upper.closed(id, now);
    }

    fn listens(&mut self, listener: &Listener) {
        self.upper.listens(listener);
    }

    fn handle_timeout(&mut self, id: ConnectionId, now: Time) {
        self.upper.handle_timeout(id, now);
    }

    #[inline]
    fn connection_timeout(&mut self, id: ConnectionId) -> Option<Time> {
        self.upper.connection_timeout(id)
    }

    #[inline]
    fn has_more(&self) -> bool {
        self.upper.has_more()
    }

    fn flush_parcels(&mut self, push: impl FnMut(ShardId, A::Parcel) -> Result<(), A::Parcel>) {
        self.upper.flush_parcels(push);
    }

    fn handle_parcel(&mut self, from: ShardId, parcel: A::Parcel, now: Time) {
        self.upper.handle_parcel(from, parcel, now);
    }

    #[inline]
    fn poll_move(&mut self) -> Option<(ConnectionId, ShardId)> {
        self.upper.poll_move()
    }

    fn lent(&mut self, transmit: &Transmit) {
        self.upper.lent(transmit);
    }

    #[inline]
    fn transmitted(&mut self, transmit: Transmit) {
        self.upper.transmitted(transmit);
    }

    #[inline]
    fn is_finished(&mut self, id: ConnectionId) -> bool {
        self.upper.is_finished(id)
    }

    fn order(&mut self, order: Order, now: Time) {
        self.upper.order(order, now);
    }

    fn command(&mut self, command: Command, now: Time) {
        let Command::Connected(id, mut handover) = command else { return self.upper.command(command, now) };
        let transport = handover.transport.take();
        self.upper.command(Command::Connected(id, handover), now);
        if let Some(transport) = transport {
            self.install(id, transport, now);
        }
    }

    fn stop(&mut self, now: Time) {
        self.upper.stop(now);
    }

    fn count(&self, counters: &mut Counters) {
        self.upper.count(counters);
    }

    fn accept_failed(&mut self, listener: u32, errno: i32) {
        self.upper.accept_failed(listener, errno);
    }
}
