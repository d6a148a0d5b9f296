//! A shard's I/O backend: io_uring, or epoll where io_uring is unavailable.
//!
//! The event loop starts operations and handles their completions, whichever backend runs them. The one visible
//! difference is [`READY`]: epoll leaves the `recv` or `accept` call to whoever handles the completion.

mod epoll;
mod uring;

use super::buffers::ReceiveBuffers;
use super::ring::{Completion, Operation, Ring, RingError};
use crate::ids::{ConnectionId, ShardId};
use crate::memory::Memory;
use epoll::Epoll;
use std::io;
use std::os::fd::{OwnedFd, RawFd};
use std::sync::Arc;
use std::time::Duration;

/// The result of a receive or accept whose socket is ready, and whose system call is still to be made.
pub(super) const READY: i32 = i32::MIN;

/// The kernel interface used for socket I/O.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Backend {
    #[default]
    IoUring,
    Epoll,
}

impl Backend {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Backend::IoUring => "io_uring",
            Backend::Epoll => "epoll",
        }
    }

    /// Returns `None` for `auto`.
    pub(crate) fn from_name(name: &str) -> Option<Backend> {
        [Backend::IoUring, Backend::Epoll].into_iter().find(|backend| backend.name() == name)
    }
}

/// An open backend and its receive buffers. Open it on the thread that will use it.
pub(crate) struct Io {
    pub(super) driver: Driver,
    pub(super) buffers: ReceiveBuffers,
}

impl Io {
    pub(crate) fn open(backend: Backend, memory: Arc<Memory>) -> Result<Io, RingError> {
        match backend {
            Backend::IoUring => {
                let mut ring = Ring::new()?;
                // A seccomp filter may allow io_uring_setup and deny io_uring_enter.
                ring.submit_and_look().map_err(|error| RingError::classify("io_uring_enter failed", error))?;
                Ok(Io { buffers: ReceiveBuffers::new(&ring, memory)?, driver: Driver::Uring(ring) })
            }
            Backend::Epoll => {
                let epoll = Epoll::new().map_err(|error| RingError::Other("cannot set up epoll", error))?;
                Ok(Io { buffers: ReceiveBuffers::unregistered(memory), driver: Driver::Epoll(epoll) })
            }
        }
    }

    /// Releases a backend on which no operation was started.
    pub(super) fn close(mut self) {
        self.buffers.unregister(self.driver.ring());
    }
}

/// The bytes of one send.
#[derive(Clone, Copy)]
pub(super) enum Output<'a> {
    Bytes(&'a [u8]),
    /// A header, and the number of bytes left to send.
    Vectored(&'a libc::msghdr, usize),
}

/// Where an accept stores the peer's address, and its length.
pub(super) type PeerAddress = (libc::sockaddr_storage, libc::socklen_t);

// There is one per thread, and a box would add a pointer chase to every operation.
#[allow(clippy::large_enum_variant)]
pub(super) enum Driver {
    Uring(Ring),
    Epoll(Epoll),
}

impl Driver {
    /// Returns the ring, for what only io_uring has: provided buffers and timeout operations.
    #[inline]
    pub(super) fn ring(&mut self) -> Option<&mut Ring> {
        match self {
            Driver::Uring(ring) => Some(ring),
            Driver::Epoll(_) => None,
        }
    }

    /// Starts a receive. `emptied`: the previous one left nothing in the socket. Returns whether it is multishot.
    #[inline]
    pub(super) fn receive(&mut self, socket: RawFd, id: ConnectionId, emptied: bool, multishot: bool) -> bool {
        match self {
            Driver::Uring(ring) => {
                uring::receive(ring, socket, id, emptied, multishot);
                multishot
            }
            Driver::Epoll(epoll) => {
                epoll.receive(socket, id, emptied);
                false
            }
        }
    }

    /// Starts a send. A `quiet` one does not wait for buffer space, and has no completion if all bytes were sent.
    ///
    /// # Safety
    /// All memory that `output` refers to stays valid and in place until the send is over.
    #[inline]
    pub(super) unsafe fn send(&mut self, socket: RawFd, id: ConnectionId, output: Output<'_>, quiet: bool) {
        match self {
            Driver::Uring(ring) => uring::send(ring, socket, id, output, quiet),
            Driver::Epoll(epoll) => epoll.send(socket, id, output, quiet),
        }
    }

    /// Starts an accept.
    ///
    /// # Safety
    /// `address` stays valid and in place until the completion.
    pub(super) unsafe fn accept(&mut self, socket: RawFd, listener: u32, address: &mut PeerAddress) {
        match self {
            Driver::Uring(ring) => uring::accept(ring, socket, listener, address),
            Driver::Epoll(epoll) => epoll.accept(socket, listener),
        }
    }

    /// Completes [`Operation::Wake`] when the mailbox's eventfd is written.
    ///
    /// # Safety
    /// `counter` stays valid and in place until the completion.
    pub(super) unsafe fn watch_mailbox(&mut self, eventfd: RawFd, counter: &mut u64) {
        match self {
            Driver::Uring(ring) => uring::watch_mailbox(ring, eventfd, counter),
            Driver::Epoll(epoll) => epoll.watch_mailbox(eventfd),
        }
    }

    /// Makes an operation complete soon: with `ECANCELED`, unless it already has a result.
    pub(super) fn cancel(&mut self, operation: Operation) {
        match self {
            Driver::Uring(ring) => uring::cancel(ring, operation),
            Driver::Epoll(epoll) => epoll.cancel(operation),
        }
    }

    /// Call this for a socket that leaves the shard and stays open. Nothing may be in flight on it.
    pub(super) fn release(&mut self, socket: RawFd) {
        if let Driver::Epoll(epoll) = self {
            epoll.remove(socket);
        }
    }

    /// Returns the descriptor that other shards pass to [`Self::wake`]. All shards must use the same backend.
    pub(super) fn doorbell(&self) -> Result<OwnedFd, RingError> {
        let doorbell = match self {
            Driver::Uring(ring) => ring.doorbell(),
            Driver::Epoll(epoll) => epoll.doorbell(),
        };
        doorbell.map_err(|error| RingError::Other("cannot create a shard's wake-up descriptor", error))
    }

    pub(super) fn wake(&mut self, doorbell: &OwnedFd, shard: ShardId) {
        match self {
            Driver::Uring(ring) => ring.ring(doorbell, shard),
            Driver::Epoll(_) => super::mailbox::ring_bell(doorbell),
        }
    }

    /// Whether the kernel has seen every operation that was started.
    #[inline]
    pub(super) fn is_submitted(&mut self) -> bool {
        self.ring().is_none_or(Ring::is_submitted)
    }

    /// Sleeps until an operation completes or `timeout` passes.
    #[inline]
    pub(super) fn submit_and_wait(&mut self, timeout: Option<Duration>) -> io::Result<()> {
        match self {
            Driver::Uring(ring) => ring.submit_and_wait(timeout),
            Driver::Epoll(epoll) => epoll.wait(timeout),
        }
    }

    /// Collects completions without sleeping.
    #[inline]
    pub(super) fn submit_and_look(&mut self) -> io::Result<()> {
        match self {
            Driver::Uring(ring) => ring.submit_and_look(),
            Driver::Epoll(epoll) => epoll.wait(Some(Duration::ZERO)),
        }
    }

    #[inline]
    pub(super) fn has_completions(&mut self) -> bool {
        match self {
            Driver::Uring(ring) => ring.has_completions(),
            Driver::Epoll(epoll) => epoll.has_completions(),
        }
    }

    /// Whether [`Self::submit_and_look`] may find anything. Only io_uring can rule that out without a system call.
    #[inline]
    pub(super) fn has_news(&mut self) -> bool {
        self.ring().is_none_or(Ring::has_news)
    }

    /// Moves the collected completions into `into`.
    #[inline]
    pub(super) fn completions(&mut self, into: &mut Vec<Completion>) {
        match self {
            Driver::Uring(ring) => ring.completions(into),
            Driver::Epoll(epoll) => epoll.completions(into),
        }
    }

    /// Returns the number of `io_uring_enter` or `epoll_wait` calls so far.
    pub(super) fn enters(&self) -> u64 {
        match self {
            Driver::Uring(ring) => ring.enters,
            Driver::Epoll(epoll) => epoll.waits(),
        }
    }
}
