//! A TCP connection in virtual time, with a delay and a bounded buffer.

use crate::payload::Range;
use crate::time::Time;
use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

/// A writer waits while this much is unread.
const BUFFER_BYTES: usize = 512 * 1024;

#[derive(Default)]
struct Shared {
    /// The segments on their way to each side, with their arrival times.
    segments: [VecDeque<(Time, Range)>; 2],
    unread: [usize; 2],
    is_reset: bool,
}

#[derive(Clone)]
pub(super) struct Socket {
    shared: Rc<RefCell<Shared>>,
    side: usize,
    latency: Duration,
}

impl Socket {
    pub fn pair(latency: Duration) -> [Socket; 2] {
        let shared = Rc::<RefCell<Shared>>::default();
        [0, 1].map(|side| Socket { shared: shared.clone(), side, latency })
    }

    pub fn is_writable(&self) -> bool {
        self.shared.borrow().unread[1 - self.side] < BUFFER_BYTES
    }

    pub fn write(&self, bytes: &[u8], now: Time) {
        let mut shared = self.shared.borrow_mut();
        if !shared.is_reset && !bytes.is_empty() {
            shared.unread[1 - self.side] += bytes.len();
            shared.segments[1 - self.side].push_back((now + self.latency, Range::copied(bytes)));
        }
    }

    pub fn read(&self, now: Time) -> Option<Range> {
        let mut shared = self.shared.borrow_mut();
        let (_, bytes) = crate::sim::pop_if(&mut shared.segments[self.side], |(at, _)| *at <= now)?;
        shared.unread[self.side] -= bytes.len();
        Some(bytes)
    }

    /// When this side has something to read or a reset to notice.
    pub fn deadline(&self) -> Option<Time> {
        let shared = self.shared.borrow();
        shared.is_reset.then_some(Time::ZERO).or(shared.segments[self.side].front().map(|(at, _)| *at))
    }

    /// Breaks the connection and discards what is in flight.
    pub fn reset(&self) {
        self.shared.replace(Shared { is_reset: true, ..Shared::default() });
    }

    pub fn is_reset(&self) -> bool {
        self.shared.borrow().is_reset
    }
}
