//! Where received bytes land: pooled chunks that the kernel picks from a provided buffer ring.
//!
//! A receive is armed without a buffer; the kernel takes one only when bytes are there. So an idle connection holds
//! none, and memory follows what is in use at the same time.
//!
//! A chunk takes what several receives bring, one behind another (IOU_PBUF_RING_INC, Linux 6.12), until it is full: a message that
//! comes in small pieces and has to wait would otherwise keep a chunk a piece alive. So a chunk may be large, and a receive brings
//! what a flood left in the socket: larger turns, larger sends, fewer wake-ups of the receiving process. (An older
//! kernel fills one receive's chunk and no more: there they are smaller.)
//!
//! Owns: the ring of offered chunks, their buffer ids, how far each is filled; and one that isn't on offer, for what the shard receives
//! itself.
//! Driven by: the shard: [`ReceiveBuffers::take`] on each completion that names a buffer, [`ReceiveBuffers::refill`]
//! at a turn's end.
//!
//! Invariants:
//! - The kernel writes a chunk on offer any time, behind what is filled; ranges lie on the filled part only.
//! - A full chunk goes on offer again only as a fresh one of the pool, when its last range is gone.
//! - How many are on offer follows demand between two bounds: few stay warm in the cache, many bridge a burst.

use super::ring::{Ring, RingError};
use crate::limits;
use crate::memory::Memory;
use crate::payload::{Chunk, Pool, Range};
use io_uring::types::BufRingEntry;
use std::alloc::{alloc_zeroed, dealloc, handle_alloc_error, Layout};
use std::io;
use std::os::fd::{AsRawFd, BorrowedFd};
use std::ptr::NonNull;
use std::sync::atomic::{AtomicU16, Ordering};
use std::sync::Arc;

/// The buffer group of receives.
pub const BUFFER_GROUP: u16 = 0;
/// Chunks on offer at least, where the memory limit allows it: a 64th of the shard's share.
const OFFERED_MIN: u16 = 4;
/// Entries of the ring: a power of two.
const ENTRIES: u16 = 256;
/// Bytes on offer at most, and as many of free chunks that are kept.
const BYTES_MAX: usize = 16 * 1024 * 1024;
/// Turns without exhaustion after which fewer are offered.
const CALM_TURNS: u32 = 4096;
/// Room in the shard's own chunk that is worth a receive.
const ROOM_MIN: usize = 4096;
/// IOU_PBUF_RING_INC: the kernel fills a buffer in several goes.
const INCREMENTAL: u16 = 2;

pub struct ReceiveBuffers {
    pool: Pool,
    /// The ring that the kernel reads: ENTRIES of them, page aligned.
    entries: NonNull<BufRingEntry>,
    tail: u16,
    /// The chunk on offer under each buffer id.
    offered: Vec<Option<Chunk>>,
    /// How many bytes of it receives have filled.
    filled: Vec<u32>,
    free_ids: Vec<u16>,
    least: u16,
    target: u16,
    calm_turns: u32,
    /// `target` was raised in this iteration.
    has_grown: bool,
    /// The chunk that isn't on offer, and how many bytes of it are filled.
    own: Option<(Chunk, usize)>,
    /// Bounds what one event-loop iteration receives.
    bytes_max: usize,
    /// What [`Self::receive`] has read in this iteration.
    bytes_received: usize,
}

fn pool(chunk_bytes: usize, memory: Arc<Memory>) -> Pool {
    Pool::counted(chunk_bytes, BYTES_MAX / chunk_bytes, memory)
}

fn layout() -> Layout {
    Layout::from_size_align(ENTRIES as usize * std::mem::size_of::<BufRingEntry>(), 4096).expect("a fixed size")
}

impl ReceiveBuffers {
    /// Registers the group with the ring and offers the first chunks.
    pub fn new(ring: &Ring, memory: Arc<Memory>) -> Result<ReceiveBuffers, RingError> {
        let mut buffers = ReceiveBuffers::unregistered(memory.clone());
        let entries = buffers.entries;
        // SAFETY: the memory is aligned, of the right size, and freed only after `unregister` or the ring's end.
        let register = |flags| unsafe {
            ring.inner().submitter().register_buf_ring_with_flags(entries.as_ptr() as u64, ENTRIES, BUFFER_GROUP, flags)
        };
        // An older kernel doesn't know the flag.
        let incremental = register(INCREMENTAL).is_ok();
        if !incremental {
            register(0).map_err(|error| RingError::classify("the receive buffers can't be registered", error))?;
            buffers.pool = pool(limits::CHUNK_BYTES, memory.clone());
        }
        buffers.least = (memory.shard_share() / 64 / buffers.pool.chunk_bytes()).clamp(1, OFFERED_MIN.into()) as u16;
        buffers.target = buffers.least;
        buffers.refill();
        Ok(buffers)
    }

    /// Returns buffers that provide nothing to the kernel and are filled by [`Self::receive`] alone.
    pub fn unregistered(memory: Arc<Memory>) -> ReceiveBuffers {
        // SAFETY: the layout isn't of size zero.
        let entries = unsafe { alloc_zeroed(layout()) }.cast::<BufRingEntry>();
        let Some(entries) = NonNull::new(entries) else { handle_alloc_error(layout()) };
        ReceiveBuffers {
            bytes_max: BYTES_MAX.min(memory.shard_share() / 16),
            bytes_received: 0,
            pool: pool(limits::RECEIVE_CHUNK_BYTES, memory),
            entries,
            tail: 0,
            offered: (0..ENTRIES).map(|_| None).collect(),
            filled: vec![0; ENTRIES as usize],
            free_ids: (0..ENTRIES).rev().collect(),
            least: 0,
            target: 0,
            calm_turns: 0,
            has_grown: false,
            own: None,
        }
    }

    /// The bytes that a completion brought into the buffer that it named. `more`: the kernel goes on filling it. None:
    /// no such buffer is on offer, which only a broken kernel would say.
    #[inline]
    pub fn take(&mut self, buffer: u16, count: usize, more: bool) -> Option<Range> {
        let offered = self.offered.get_mut(buffer as usize)?;
        let chunk = if more { offered.clone()? } else { offered.take()? };
        let start = self.filled[buffer as usize] as usize;
        if !more {
            self.free_ids.push(buffer);
        }
        let count = count.min(chunk.capacity() - start);
        self.filled[buffer as usize] = (start + count) as u32;
        // SAFETY: the kernel filled these bytes, and writes only behind them from now on.
        Some(unsafe { chunk.range(start, count) })
    }

    /// Receives at once what is there: nothing at the stream's end. Also returns whether that emptied the socket.
    /// Fails with `ENOBUFS` once this iteration has received its share.
    pub fn receive(&mut self, socket: BorrowedFd<'_>) -> io::Result<(Range, bool)> {
        if self.bytes_received > self.bytes_max {
            return Err(io::Error::from_raw_os_error(libc::ENOBUFS));
        }
        let (chunk, filled) = match self.own.take() {
            // Nobody keeps anything of it: the same bytes once more, which are in the cache.
            Some((chunk, _)) if chunk.is_unique() => (chunk, 0),
            Some((chunk, filled)) if chunk.capacity() - filled >= ROOM_MIN => (chunk, filled),
            _ => (self.pool.take(), 0),
        };
        // SAFETY: behind what is filled, up to the chunk's end: no range lies there.
        let count = unsafe {
            let (to, room) = (chunk.data().add(filled), chunk.capacity() - filled);
            libc::recv(socket.as_raw_fd(), to.cast(), room, libc::MSG_DONTWAIT)
        };
        let received = match usize::try_from(count) {
            // SAFETY: the kernel filled these bytes; what follows is written behind them as long as they are kept.
            Ok(count) => Ok((unsafe { chunk.range(filled, count) }, filled + count < chunk.capacity())),
            Err(_) => Err(io::Error::last_os_error()),
        };
        self.own = Some((chunk, filled + count.max(0) as usize));
        self.bytes_received += count.max(0) as usize;
        received
    }

    /// The shard receives nothing itself for a time: its own chunk is given back, unless something of it is kept anyway.
    pub fn rest(&mut self) {
        self.own = self.own.take().filter(|(chunk, _)| !chunk.is_unique());
    }

    /// A receive found nothing on offer: offer more from now on.
    pub fn exhausted(&mut self) {
        // Every readable socket reports the same shortage, so double once per iteration.
        if std::mem::replace(&mut self.has_grown, true) {
            return;
        }
        // On offer is in use: of a small memory limit only a part.
        let most = self.bytes_max / self.pool.chunk_bytes();
        self.target = (self.target * 2).min(most.clamp(self.least.into(), ENTRIES.into()) as u16);
        self.calm_turns = 0;
    }

    /// Offers chunks up to the target.
    #[inline]
    pub fn refill(&mut self) {
        (self.bytes_received, self.has_grown) = (0, false);
        self.calm_turns += 1;
        if self.calm_turns >= CALM_TURNS {
            self.target = (self.target / 2).max(self.least);
            self.calm_turns = 0;
        }
        let before = self.tail;
        while (ENTRIES as usize - self.free_ids.len()) < self.target as usize {
            let Some(buffer) = self.free_ids.pop() else { break };
            let chunk = self.pool.take();
            debug_assert!(chunk.is_unique());
            // SAFETY: inside the ring; the kernel reads an entry only below the tail, which is moved afterwards.
            let entry = unsafe { &mut *self.entries.as_ptr().add((self.tail & (ENTRIES - 1)) as usize) };
            entry.set_addr(chunk.data() as u64);
            entry.set_len(chunk.capacity() as u32);
            entry.set_bid(buffer);
            self.offered[buffer as usize] = Some(chunk);
            self.filled[buffer as usize] = 0;
            self.tail = self.tail.wrapping_add(1);
        }
        if self.tail != before {
            // SAFETY: the tail is a u16 inside of the ring's first entry, which the kernel reads with acquire.
            unsafe { &*BufRingEntry::tail(self.entries.as_ptr()).cast::<AtomicU16>() }
                .store(self.tail, Ordering::Release);
        }
    }

    /// Takes the group away from the kernel; afterwards the chunks are ours. No receive is in flight.
    pub fn unregister(&mut self, ring: Option<&mut Ring>) {
        self.own = None;
        if ring.is_some_and(|ring| ring.inner().submitter().unregister_buf_ring(BUFFER_GROUP).is_ok()) {
            self.offered.iter_mut().for_each(|chunk| *chunk = None);
        }
    }
}

impl Drop for ReceiveBuffers {
    fn drop(&mut self) {
        if self.offered.iter().any(Option::is_some) {
            // Still the kernel's: leaked rather than written to after it was freed.
            self.offered.drain(..).for_each(std::mem::forget);
            return;
        }
        // SAFETY: allocated with this layout; the kernel no longer has it.
        unsafe { dealloc(self.entries.as_ptr().cast(), layout()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shortage_that_many_sockets_report_doubles_the_buffers_once() {
        let mut buffers = ReceiveBuffers::unregistered(crate::engine::Settings::default().memory);
        buffers.target = 4;
        for expected in [8, 16] {
            (0..20).for_each(|_| buffers.exhausted());
            buffers.refill();
            assert_eq!(buffers.offered.iter().flatten().count(), expected);
        }
    }
}
