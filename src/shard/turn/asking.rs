//! Latency mode with few connections: the shard asks their sockets itself.
//!
//! What the ring receives has a long way: the kernel notes that something came, the shard sees that and enters, and only then are the
//! bytes taken. A shard that polls anyway can as well try to receive, which costs a system call a socket: less than that way, as
//! long as there are few. Before a sleep, and once there are more, receives are armed in the ring as ever.
//!
//! Invariant: of the sockets that are asked none has a receive in flight.

use super::{Application, Received, Stop, Turn};
use crate::ids::ConnectionId;

/// Connections of a shard that asks their sockets, at most.
const ASKED_MAX: usize = 4;

/// Whose sockets are asked.
#[derive(Default)]
pub(super) struct Asking {
    connections: Vec<ConnectionId>,
    /// The one that is next: none is always the first.
    next: usize,
    /// What one of them brought, for the turn that follows.
    pub found: Option<(ConnectionId, Received)>,
}

impl<A: Application> Turn<A> {
    #[inline]
    pub(super) fn asks_sockets(&self) -> bool {
        !self.busy_poll.is_zero() && self.streams.len() <= ASKED_MAX && matches!(self.stop, Stop::No)
    }

    /// From now on the connection's socket is asked, if it may bring something.
    pub(super) fn begin_asking(&mut self, id: ConnectionId) {
        let Some(stream) = self.streams.get_mut(id) else { return };
        if stream.begin_asking() && !self.asking.connections.contains(&id) {
            self.asking.connections.push(id);
        }
    }

    /// Asks each socket once, until one brings something. True: that is for the next turn.
    #[inline]
    pub(super) fn ask_sockets(&mut self) -> bool {
        !self.asking.connections.is_empty() && self.ask_each()
    }

    fn ask_each(&mut self) -> bool {
        let asking = &mut self.asking;
        for _ in 0..asking.connections.len() {
            asking.next = (asking.next + 1) % asking.connections.len();
            let id = asking.connections[asking.next];
            let Some(stream) = self.streams.get(id).filter(|stream| stream.is_asked()) else {
                asking.connections.swap_remove(asking.next);
                return false;
            };
            let received = Received::read(&mut self.buffers, stream.socket());
            if received.result == -libc::EAGAIN {
                continue;
            }
            self.counters.receives_asked += 1;
            asking.found = Some((id, Received { stands: received.result > 0, ..received }));
            return true;
        }
        false
    }

    /// Arms a receive in the ring for each socket that was asked.
    #[inline]
    pub(super) fn end_asking(&mut self) {
        if !self.asking.connections.is_empty() {
            self.arm_asked();
        }
    }

    fn arm_asked(&mut self) {
        self.buffers.rest();
        while let Some(id) = self.asking.connections.pop() {
            if let Some(stream) = self.streams.get_mut(id) {
                if stream.end_asking() {
                    stream.arm_receive(&mut self.driver, false);
                }
            }
        }
    }
}
