//! The driver's operations on epoll. See [`super::Driver`] for their contracts.
//!
//! A connected socket is registered once, edge-triggered, so the message path makes no `epoll_ctl` call. The eventfds
//! are edge-triggered too and are never read: each write is an edge.
//!
//! Invariants:
//! - An edge that arrives while no operation waits is remembered for the next operation.
//! - No pointer is kept. A send that would block completes with `EAGAIN` once there is space, and its owner retries.

use super::{Output, READY};
use crate::ids::ConnectionId;
use crate::shard::mailbox::eventfd;
use crate::shard::ring::{Completion, Operation};
use std::collections::HashMap;
use std::mem::take;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::time::Duration;
use std::{io, ptr};

/// Events taken per system call.
const EVENTS_MAX: usize = 1024;
const FAILED: i32 = libc::EPOLLERR | libc::EPOLLHUP;
/// After these events a short read no longer proves that a socket is empty: the end of the stream, an error or the
/// bytes after an urgent mark may follow without a further edge.
const EXCEPTIONAL: i32 = FAILED | libc::EPOLLRDHUP | libc::EPOLLPRI;

/// Pairs the edges of a descriptor with the operations that wait for them.
#[derive(Clone, Copy, Default)]
struct Readiness {
    is_awaited: bool,
    is_ready: bool,
}

impl Readiness {
    /// Starts an operation. Returns whether it completes now.
    fn start(&mut self) -> bool {
        self.is_awaited = !take(&mut self.is_ready);
        !self.is_awaited
    }

    /// Records an edge. Returns whether an operation completes now.
    fn signal(&mut self) -> bool {
        self.is_ready = !take(&mut self.is_awaited);
        !self.is_ready
    }
}

#[derive(Clone, Copy)]
struct Socket {
    id: ConnectionId,
    input: Readiness,
    is_exceptional: bool,
    is_send_blocked: bool,
}

pub(in crate::shard) struct Epoll {
    epoll: OwnedFd,
    doorbell: OwnedFd,
    /// Registered sockets, by connection index.
    sockets: Vec<Option<Socket>>,
    /// The sockets of the listeners that have an accept in flight.
    accepts: HashMap<u32, RawFd>,
    /// `None` until the mailbox is registered.
    mailbox: Option<Readiness>,
    events: Vec<libc::epoll_event>,
    completed: Vec<Completion>,
    /// Whether `epoll_pwait2` (Linux 5.11) works. Without it, timeouts are rounded up to milliseconds.
    has_pwait2: bool,
    waits: u64,
}

impl Epoll {
    pub(super) fn new() -> io::Result<Epoll> {
        // SAFETY: no pointers.
        let fd = check(unsafe { libc::epoll_create1(libc::EPOLL_CLOEXEC) }).map_err(io::Error::from_raw_os_error)?;
        let mut epoll = Epoll {
            // SAFETY: the descriptor is new and has no other owner.
            epoll: unsafe { OwnedFd::from_raw_fd(fd) },
            doorbell: eventfd()?,
            sockets: Vec::new(),
            accepts: HashMap::new(),
            mailbox: None,
            events: vec![libc::epoll_event { events: 0, u64: 0 }; EVENTS_MAX],
            completed: Vec::with_capacity(2 * EVENTS_MAX),
            has_pwait2: false,
            waits: 0,
        };
        epoll.has_pwait2 = epoll.pwait2(Duration::ZERO).is_ok();
        epoll
            .add(epoll.doorbell.as_raw_fd(), libc::EPOLLIN | libc::EPOLLET, Operation::Doorbell)
            .map_err(io::Error::from_raw_os_error)?;
        Ok(epoll)
    }

    pub(super) fn doorbell(&self) -> io::Result<OwnedFd> {
        self.doorbell.try_clone()
    }

    pub(super) fn waits(&self) -> u64 {
        self.waits
    }

    pub(super) fn has_completions(&self) -> bool {
        !self.completed.is_empty()
    }

    pub(super) fn completions(&mut self, into: &mut Vec<Completion>) {
        into.append(&mut self.completed);
    }

    pub(super) fn receive(&mut self, fd: RawFd, id: ConnectionId, emptied: bool) {
        match self.register(fd, id) {
            Ok(socket) => {
                socket.input.is_ready |= !emptied || socket.is_exceptional && is_readable(fd);
                if socket.input.start() {
                    self.complete(Operation::Receive(id), READY);
                }
            }
            Err(errno) => self.complete(Operation::Receive(id), -errno),
        }
    }

    pub(super) unsafe fn send(&mut self, fd: RawFd, id: ConnectionId, output: Output<'_>, quiet: bool) {
        let flags = libc::MSG_NOSIGNAL | libc::MSG_DONTWAIT;
        let (sent, total) = match output {
            Output::Bytes(bytes) => (libc::send(fd, bytes.as_ptr().cast(), bytes.len(), flags), bytes.len()),
            Output::Vectored(header, total) => (libc::sendmsg(fd, header, flags), total),
        };
        match check(sent as i32) {
            Ok(sent) if quiet && sent as usize == total => {}
            Ok(sent) => self.complete(Operation::Send(id), sent),
            Err(libc::EAGAIN) if !quiet => match self.register(fd, id) {
                Ok(socket) => socket.is_send_blocked = true,
                Err(errno) => self.complete(Operation::Send(id), -errno),
            },
            Err(errno) => self.complete(Operation::Send(id), -errno),
        }
    }

    /// A connection wakes the idle shard that registered first. Registering for each accept makes shards take turns.
    pub(super) fn accept(&mut self, fd: RawFd, listener: u32) {
        // Another shard may take the connection first, so `accept` must not block.
        // SAFETY: no pointers.
        let added = check(unsafe { libc::fcntl(fd, libc::F_SETFL, libc::O_NONBLOCK) })
            .and_then(|_| self.add(fd, libc::EPOLLIN | libc::EPOLLEXCLUSIVE, Operation::Accept(listener)));
        match added {
            Ok(()) => _ = self.accepts.insert(listener, fd),
            Err(errno) => self.complete(Operation::Accept(listener), -errno),
        }
    }

    pub(super) fn watch_mailbox(&mut self, fd: RawFd) {
        if self.mailbox.is_none() && self.add(fd, libc::EPOLLIN | libc::EPOLLET, Operation::Wake).is_ok() {
            self.mailbox = Some(Readiness::default());
        }
        // While registration fails, the shard polls its mailbox, so that it can still be stopped.
        if self.mailbox.as_mut().is_none_or(Readiness::start) {
            self.complete(Operation::Wake, 0);
        }
    }

    pub(super) fn cancel(&mut self, operation: Operation) {
        let was_waiting = match operation {
            Operation::Receive(id) => self.socket(id).is_some_and(|socket| take(&mut socket.input.is_awaited)),
            Operation::Send(id) => self.socket(id).is_some_and(|socket| take(&mut socket.is_send_blocked)),
            Operation::Accept(listener) => self.end_accept(listener),
            Operation::Wake => self.mailbox.as_mut().is_some_and(|mailbox| take(&mut mailbox.is_awaited)),
            _ => false,
        };
        if was_waiting {
            self.complete(operation, -libc::ECANCELED);
        }
    }

    /// Stops watching a descriptor. Closing it has the same effect.
    pub(super) fn remove(&self, fd: RawFd) {
        // SAFETY: the event may be null here. The call fails only for a descriptor that was not registered.
        unsafe { libc::epoll_ctl(self.epoll.as_raw_fd(), libc::EPOLL_CTL_DEL, fd, ptr::null_mut()) };
    }

    pub(super) fn wait(&mut self, timeout: Option<Duration>) -> io::Result<()> {
        self.waits += 1;
        let result = match timeout {
            _ if self.has_completions() => self.wait_ms(0),
            None => self.wait_ms(-1),
            Some(timeout) if self.has_pwait2 && !timeout.is_zero() => self.pwait2(timeout),
            Some(timeout) => self.wait_ms(timeout.as_nanos().div_ceil(1_000_000).try_into().unwrap_or(i32::MAX)),
        };
        match result {
            Ok(count) => (0..count as usize).for_each(|index| self.handle(self.events[index])),
            Err(libc::EINTR) => {}
            Err(errno) => return Err(io::Error::from_raw_os_error(errno)),
        }
        Ok(())
    }

    fn wait_ms(&mut self, timeout_ms: i32) -> Result<i32, i32> {
        // SAFETY: `events` holds EVENTS_MAX entries.
        check(unsafe {
            libc::epoll_wait(self.epoll.as_raw_fd(), self.events.as_mut_ptr(), EVENTS_MAX as i32, timeout_ms)
        })
    }

    fn pwait2(&mut self, timeout: Duration) -> Result<i32, i32> {
        let timespec = [timeout.as_secs() as i64, timeout.subsec_nanos().into()];
        let (fd, events, no_mask) = (self.epoll.as_raw_fd(), self.events.as_mut_ptr(), ptr::null::<libc::sigset_t>());
        // SAFETY: `events` holds EVENTS_MAX entries, and `timespec` has the layout of `__kernel_timespec`.
        check(unsafe {
            libc::syscall(libc::SYS_epoll_pwait2, fd, events, EVENTS_MAX, timespec.as_ptr(), no_mask, 0_usize)
        } as i32)
    }

    fn handle(&mut self, event: libc::epoll_event) {
        let Some(operation) = Operation::from_user_data(event.u64) else { return };
        let completes = match operation {
            Operation::Receive(id) => return self.handle_socket(id, event.events as i32),
            Operation::Accept(listener) => self.end_accept(listener),
            Operation::Wake => self.mailbox.as_mut().is_some_and(Readiness::signal),
            _ => true,
        };
        if completes {
            self.complete(operation, READY);
        }
    }

    fn handle_socket(&mut self, id: ConnectionId, events: i32) {
        let Some(socket) = self.socket(id) else { return };
        socket.is_exceptional |= events & EXCEPTIONAL != 0;
        let receives = events & (libc::EPOLLIN | EXCEPTIONAL) != 0 && socket.input.signal();
        let sends = events & (libc::EPOLLOUT | FAILED) != 0 && take(&mut socket.is_send_blocked);
        if receives {
            self.complete(Operation::Receive(id), READY);
        }
        if sends {
            self.complete(Operation::Send(id), -libc::EAGAIN);
        }
    }

    /// Returns whether an accept was in flight.
    fn end_accept(&mut self, listener: u32) -> bool {
        self.accepts.remove(&listener).inspect(|fd| self.remove(*fd)).is_some()
    }

    fn complete(&mut self, operation: Operation, result: i32) {
        self.completed.push(Completion { user_data: operation.user_data(), result, flags: 0 });
    }

    fn socket(&mut self, id: ConnectionId) -> Option<&mut Socket> {
        self.sockets.get_mut(id.index as usize)?.as_mut().filter(|socket| socket.id == id)
    }

    /// Returns a socket's state, and registers the socket on first use.
    fn register(&mut self, fd: RawFd, id: ConnectionId) -> Result<&mut Socket, i32> {
        let index = id.index as usize;
        if self.socket(id).is_none() {
            self.add(fd, libc::EPOLLIN | libc::EPOLLOUT | EXCEPTIONAL | libc::EPOLLET, Operation::Receive(id))?;
            self.sockets.resize(self.sockets.len().max(index + 1), None);
            self.sockets[index] = None;
        }
        let new = Socket { id, input: Readiness::default(), is_exceptional: false, is_send_blocked: false };
        Ok(self.sockets[index].get_or_insert(new))
    }

    fn add(&self, fd: RawFd, events: i32, operation: Operation) -> Result<(), i32> {
        let mut event = libc::epoll_event { events: events as u32, u64: operation.user_data() };
        // SAFETY: the event is valid for the duration of the call.
        check(unsafe { libc::epoll_ctl(self.epoll.as_raw_fd(), libc::EPOLL_CTL_ADD, fd, &mut event) }).map(drop)
    }
}

#[cold]
fn is_readable(fd: RawFd) -> bool {
    let mut poll = libc::pollfd { fd, events: libc::POLLIN, revents: 0 };
    // SAFETY: one valid entry.
    unsafe { libc::poll(&mut poll, 1, 0) != 0 }
}

/// Returns a system call's result, or `errno`.
fn check(result: i32) -> Result<i32, i32> {
    match result {
        0.. => Ok(result),
        _ => Err(io::Error::last_os_error().raw_os_error().unwrap_or(libc::EIO)),
    }
}
