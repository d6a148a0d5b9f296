//! What a turn has to do with other shards: parcels and their doorbells, connections that move.

use super::{Application, Crossing, Phase, ShardId, Stop, Stream, Travelling, Turn};
use crate::ids::ConnectionId;
use std::os::fd::AsRawFd;

impl<A: Application> Turn<A> {
    pub(super) fn receive_crossings(&mut self) {
        if !self.post.has_peers() {
            return;
        }
        while let Some((from, crossing)) = self.post.receive() {
            match crossing {
                Crossing::Parcel(parcel) => self.application.handle_parcel(from, parcel, self.now),
                Crossing::Connection(travelling) => self.arrive(*travelling),
            }
        }
    }

    pub(super) fn send_parcels(&mut self) {
        if !self.post.has_peers() {
            return;
        }
        self.post.move_on();
        let post = &mut self.post;
        self.application.flush_parcels(|to, parcel| {
            post.offer(to, Crossing::Parcel(parcel)).map_err(|crossing| match crossing {
                Crossing::Parcel(parcel) => parcel,
                Crossing::Connection(_) => unreachable!("a lane gives back what it was offered"),
            })
        });
        self.ring_doorbells();
    }

    pub(super) fn ring_doorbells(&mut self) {
        if !self.post.has_peers() {
            return;
        }
        let (driver, doorbells) = (&mut self.driver, &self.doorbells);
        self.post.settle(|shard| {
            if let Some(doorbell) = doorbells.get(usize::from(shard.0)) {
                driver.wake(doorbell, shard);
            }
        });
    }

    /// Ringing failed: for want of memory or room for now, or because that shard's thread has ended.
    #[cold]
    pub(super) fn ring_again(&mut self, shard: ShardId, result: i32) {
        if matches!(-result, libc::EAGAIN | libc::ENOMEM | libc::EOVERFLOW | libc::EBUSY | libc::EINTR) {
            if let Some(doorbell) = self.doorbells.get(usize::from(shard.0)) {
                self.driver.wake(doorbell, shard);
            }
        }
    }

    /// Connections that should live elsewhere begin to move: what is in flight of them comes back first.
    #[inline]
    pub(super) fn begin_moves(&mut self) {
        while let Some((id, to)) = self.application.poll_move() {
            let Some(stream) = self.streams.get_mut(id) else { continue };
            if stream.phase == Phase::Open {
                stream.depart(to, &mut self.driver);
                self.list(id);
            }
        }
    }

    /// Nothing of a moving connection is in flight any more.
    pub(super) fn leave(&mut self, id: ConnectionId, to: ShardId) {
        let Some(moved) = self.application.take(id, self.now) else { return self.stay(id) };
        let Some(stream) = self.streams.remove(id) else { return };
        self.driver.release(stream.socket().as_raw_fd());
        self.counters.moves_out += 1;
        self.post.send(to, Crossing::Connection(Box::new(stream.travel(moved))));
    }

    /// A connection doesn't move after all.
    pub(super) fn stay(&mut self, id: ConnectionId) {
        let Some(stream) = self.streams.get_mut(id) else { return };
        stream.moving = None;
        if stream.input_over || stream.broken {
            self.end_input(id);
        }
        self.list(id);
        self.reap(id);
    }

    pub(super) fn arrive(&mut self, travelling: Travelling<A::Moved>) {
        let (stream, moved) = Stream::arrive(travelling);
        let is_over = stream.input_over || stream.broken;
        let id = self.insert(stream);
        self.counters.moves_in += 1;
        self.application.adopt(id, moved, self.now);
        if is_over {
            self.end_input(id);
        }
        if matches!(self.stop, Stop::Draining(_)) {
            self.end(id);
        }
        self.list(id);
        self.reap(id);
    }
}
