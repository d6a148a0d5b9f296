//! Deliveries: their records, the slab that holds them, and the lists that run through it.
//!
//! A record stands for one of three things ([`Kind`]): a delivery to one consumer (its sender's side and its
//! consumer's side in one), a multicast message (the sender's side), or one of its copies (a consumer's side).
//! Lists are intrusive, so that moving a delivery from one to another allocates nothing.
//!
//! Invariant: a record is in the `by_sender` list of its in-link (a copy: of its message) as long as it lives, and
//! in at most one list through `by_consumer`: its address's waiting ones, or the queue or the unsettled of its
//! out-link. (A message whose copies are made is in none: there it has its slowest copy, see `pace`.)

use crate::ids::{AddressId, DeliveryId, LinkId, SessionNumber, WireDelivery, ELSEWHERE};
use crate::memory::Memory;
use crate::outcome::{State, StateKind};
use crate::payload::{prefetch, Payload};
use crate::routing::direct::Inlet;
use crate::run::Arrived;
use crate::time::Time;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A record's place in the slab, for whom holds it in a list: no generation, so only for records that live.
pub type Slot = u32;

pub const NONE: Slot = u32::MAX;

/// Bytes of encodings that messages' outcomes keep, each as if it were nobody else's. Beyond, the kind alone is kept: rejected
/// without its error is still rejected.
pub const OUTCOME_BYTES_MAX: usize = 1024 * 1024;

/// How many records ahead of its use one is prefetched.
pub const PREFETCH_DISTANCE: usize = 8;

/// Records that are counted in the account at once.
const COUNTED_STEP: u32 = 64;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    Free,
    /// For one consumer.
    Single,
    /// A multicast message: what the sender sees.
    Message,
    /// What one consumer sees of a multicast message.
    Copy,
}

/// How far the consumer's side of a delivery is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Stage {
    /// Its first bytes are here; it waits to be complete, or large enough to stream.
    Buffering,
    /// In its address's FIFO (a copy: in its consumer's queue).
    Waiting,
    /// On a consumer's link (a message: its copies are made).
    Assigned,
    /// No consumer's side (any more). What still arrives of it is dropped.
    Done,
}

/// The sender waits for an outcome, and its engine knows the delivery.
pub const OPEN: u16 = 1;
/// All of its payload has arrived.
pub const COMPLETE: u16 = 1 << 1;
/// Nothing more comes of it: its link is gone, or it was aborted.
pub const CUT: u16 = 1 << 2;
/// The sender settled it, at its begin or later.
pub const SETTLED: u16 = 1 << 3;
/// It arrived settled.
pub const PRESETTLED: u16 = 1 << 4;
/// It takes up some of its sender's credit.
pub const CREDIT: u16 = 1 << 5;
/// It counts in its address's depth.
pub const DEPTH: u16 = 1 << 6;
/// Its out-link is occupied by it: some of its payload isn't out yet, or hasn't arrived.
pub const SENDING: u16 = 1 << 7;
/// The consumer's side is settled: its engine forgot it.
pub const OUT_SETTLED: u16 = 1 << 8;
/// `out_wire` is known.
pub const OUT_WIRE: u16 = 1 << 9;
/// Its outcome was counted.
pub const COUNTED: u16 = 1 << 10;
/// With CREDIT: it counts in its sender's `unsettled`, else in its `waiting`.
pub const PASSED: u16 = 1 << 11;
/// Of a copy: it no longer holds up its message. All of it went out, or it is charged to a backlog.
pub const SENT: u16 = 1 << 12;
/// Of a delivery to one consumer, the same bit: that one's engine says that nothing of it was sent, and its link ends.
pub const UNSENT: u16 = SENT;
/// Its bytes count as its session's buffered ones.
pub const BUFFERED: u16 = 1 << 13;
/// It went out settled.
pub const SENT_SETTLED: u16 = 1 << 14;
/// Of a waiting delivery or copy, the same bit: it is charged to its destination's backlog.
pub const BACKLOGGED: u16 = SENT_SETTLED;

/// It counts as stuck.
pub const STUCK: u16 = 1 << 15;

/// A delivery on its way through the router. What the end of a usual one looks at is in the first of its two cache lines.
#[repr(C, align(64))]
pub struct Delivery {
    /// Of a copy: none, its message has it.
    pub in_link: LinkId,
    pub out_link: LinkId,
    /// A copy has its message here (see `parent`), so that its settlement reads one cache line.
    pub in_wire: WireDelivery,
    by_sender: Pair,
    /// Of a message, which is in no such list: its slowest copy as `next` (see `top`).
    by_consumer: Pair,
    /// Payload that has arrived, in all.
    pub bytes: u64,
    /// When it arrived; of a copy: when its message did.
    pub arrived: Time,
    generation: u32,
    pub flags: u16,
    pub kind: Kind,
    pub stage: Stage,

    /// [`NO_ADDRESS`] for one that was turned away.
    pub address: AddressId,
    /// What has arrived and wasn't handed on.
    pub payload: Payload,
    pub out_wire: WireDelivery,
    pub message_format: u32,
    /// Payload bytes that still count in the sender's session window; of a copy: that its consumer hasn't got.
    pub unreleased: u32,
    /// Of a message: its copies; of a copy: its place among them by pace (see `place`).
    pub copies: List,
    /// Of a message: how many of its copies aren't wholly sent.
    pub unsent: u32,
}

const _: () = assert!(std::mem::offset_of!(Delivery, address) == 64 && size_of::<Delivery>() == 128);

pub const NO_ADDRESS: AddressId = AddressId { index: u32::MAX, generation: u32::MAX };
pub const NO_LINK: LinkId = LinkId { index: u32::MAX, generation: u32::MAX };

impl Delivery {
    fn empty() -> Delivery {
        let wire = WireDelivery { session: SessionNumber(0), delivery_id: 0 };
        Delivery {
            in_link: NO_LINK,
            out_link: NO_LINK,
            in_wire: wire,
            by_sender: Pair::UNLINKED,
            by_consumer: Pair::UNLINKED,
            bytes: 0,
            arrived: Time::ZERO,
            generation: 0,
            flags: 0,
            kind: Kind::Free,
            stage: Stage::Done,
            address: NO_ADDRESS,
            payload: Payload::new(),
            out_wire: wire,
            message_format: 0,
            unreleased: 0,
            copies: List::EMPTY,
            unsent: 0,
        }
    }

    /// Marks a record as free. It holds no payload and no copies.
    #[inline(always)]
    fn retire(&mut self) {
        debug_assert!(self.kind != Kind::Free && self.payload.ranges().is_empty() && self.copies.is_empty());
        debug_assert!(self.unreleased == 0 && self.unsent == 0);
        (self.flags, self.kind, self.stage) = (0, Kind::Free, Stage::Done);
        self.generation = self.generation.wrapping_add(1);
    }

    /// Of a copy: its message.
    #[inline]
    pub fn parent(&self) -> Slot {
        debug_assert!(self.kind == Kind::Copy);
        self.in_wire.delivery_id
    }

    /// Makes it one of a message's copies, in no order yet.
    #[inline]
    pub fn set_parent(&mut self, message: Slot) {
        self.in_wire.delivery_id = message;
        debug_assert!(self.place() == Place::NOWHERE);
    }

    /// Of a copy: where it is in the order of its message's copies.
    #[inline]
    pub fn place(&self) -> Place {
        debug_assert!(self.kind == Kind::Copy);
        // `next` is inverted, so that `Place::NOWHERE` is stored as `List::EMPTY`.
        Place { below: self.copies.head, previous: self.copies.tail, next: !self.copies.len }
    }

    #[inline]
    pub fn set_place(&mut self, place: Place) {
        debug_assert!(self.kind == Kind::Copy);
        self.copies = List { head: place.below, tail: place.previous, len: !place.next };
    }

    /// Of a message: the slowest of its copies, once they are in order.
    #[inline]
    pub fn top(&self) -> Slot {
        debug_assert!(self.kind == Kind::Message);
        self.by_consumer.next
    }

    #[inline]
    pub fn set_top(&mut self, copy: Slot) {
        debug_assert!(self.kind == Kind::Message);
        self.by_consumer.next = copy;
    }

    #[inline]
    pub fn is(&self, flag: u16) -> bool {
        self.flags & flag != 0
    }

    #[inline]
    pub fn set(&mut self, flag: u16) {
        self.flags |= flag;
    }

    #[inline]
    pub fn clear(&mut self, flag: u16) {
        self.flags &= !flag;
    }

    /// Wholly sent to one consumer that has it unsettled, and its sender waits for the outcome.
    #[inline]
    pub fn is_usual(&self) -> bool {
        let usual = OPEN | COMPLETE | CREDIT | PASSED;
        self.kind == Kind::Single && self.flags & (usual | SENDING | COUNTED | OUT_SETTLED) == usual
    }

    /// Like [`Delivery::is_usual`], except that its sender may have sent it settled.
    #[inline]
    pub fn ends_with_settlement(&self) -> bool {
        let sent = COMPLETE | CREDIT | PASSED;
        self.kind == Kind::Single
            && self.flags & (sent | SENDING | COUNTED | OUT_SETTLED) == sent
            && self.is(OPEN | PRESETTLED)
    }

    /// Takes a flag off; whether it was on.
    #[inline]
    pub fn take(&mut self, flag: u16) -> bool {
        let was = self.is(flag);
        self.clear(flag);
        was
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Pair {
    previous: Slot,
    next: Slot,
}

impl Pair {
    const UNLINKED: Pair = Pair { previous: NONE, next: NONE };
}

/// A copy's neighbours in the order of its message's copies (see `pace`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Place {
    /// The first of those that hold no more than it.
    pub below: Slot,
    /// The one beside it that comes before it, or the one above it.
    pub previous: Slot,
    pub next: Slot,
}

impl Place {
    pub const NOWHERE: Place = Place { below: NONE, previous: NONE, next: NONE };
}

/// Which of a record's two pairs of neighbours a list runs through.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum By {
    Sender,
    Consumer,
}

/// A list of deliveries: head, tail, length.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct List {
    pub head: Slot,
    pub tail: Slot,
    pub len: u32,
}

impl List {
    pub const EMPTY: List = List { head: NONE, tail: NONE, len: 0 };

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }
}

/// The slab of all deliveries.
pub struct Deliveries {
    records: Vec<Delivery>,
    /// Of messages: the highest outcome of their copies so far. As long as the last one that has any needs it.
    outcomes: Vec<Option<StateKind>>,
    /// The encodings of the few that have fields.
    encodings: BTreeMap<Slot, Arc<[u8]>>,
    /// Bytes of their encodings.
    outcome_bytes: usize,
    /// Slots of free records, the one freed last at the end. (Not a list through the records: so that the processor can fetch
    /// several at a time.)
    free: Vec<Slot>,
    /// By slot: the record that was queued behind it. This dense array lets a walk prefetch records without loading
    /// those in between. Entries may be stale.
    successors: Vec<Slot>,
    live: u32,
    memory: Arc<Memory>,
    /// Records that count in the account: as many as live, and some.
    counted: u32,
}

impl Drop for Deliveries {
    fn drop(&mut self) {
        self.memory.remove(records_bytes(self.counted));
    }
}

fn records_bytes(count: u32) -> usize {
    count as usize * (size_of::<Delivery>() + size_of::<Slot>())
}

impl std::ops::Index<Slot> for Deliveries {
    type Output = Delivery;
    #[inline]
    fn index(&self, slot: Slot) -> &Delivery {
        &self.records[slot as usize]
    }
}

impl std::ops::IndexMut<Slot> for Deliveries {
    #[inline]
    fn index_mut(&mut self, slot: Slot) -> &mut Delivery {
        &mut self.records[slot as usize]
    }
}

impl Deliveries {
    pub fn new(memory: Arc<Memory>) -> Deliveries {
        Deliveries {
            records: Vec::new(),
            outcomes: Vec::new(),
            encodings: BTreeMap::new(),
            outcome_bytes: 0,
            free: Vec::new(),
            successors: Vec::new(),
            live: 0,
            memory,
            counted: 0,
        }
    }

    #[cold]
    fn count_more(&mut self) {
        self.counted += COUNTED_STEP;
        self.memory.add(records_bytes(COUNTED_STEP));
    }

    #[cold]
    fn count_fewer(&mut self) {
        self.counted -= COUNTED_STEP;
        self.memory.remove(records_bytes(COUNTED_STEP));
    }

    pub fn len(&self) -> usize {
        self.live as usize
    }

    /// Slots that there are records for, free ones included.
    #[inline]
    pub fn slots(&self) -> Slot {
        self.records.len() as Slot
    }

    /// Of a message: the highest outcome of its copies so far.
    pub fn outcome(&self, message: Slot) -> Option<StateKind> {
        *self.outcomes.get(message as usize)?
    }

    pub fn set_outcome(&mut self, message: Slot, state: State) {
        let index = message as usize;
        if self.outcomes.len() <= index {
            self.outcomes.resize(index + 1, None);
        }
        self.take_outcome(message);
        let fits = self.outcome_bytes + state.encoded_len() <= OUTCOME_BYTES_MAX;
        let state = if fits { state } else { state.without_fields() };
        self.outcome_bytes += state.encoded_len();
        self.outcomes[index] = Some(state.kind);
        self.encodings.extend(state.encoded.map(|encoded| (message, encoded)));
    }

    pub fn take_outcome(&mut self, message: Slot) -> Option<State> {
        let kind = self.outcomes.get_mut(message as usize)?.take()?;
        let state = State { kind, encoded: self.encodings.remove(&message) };
        self.outcome_bytes -= state.encoded_len();
        Some(state)
    }

    /// Bytes that messages' outcomes keep, as they count.
    pub fn outcome_bytes(&self) -> usize {
        self.outcome_bytes
    }

    /// So many more live.
    #[inline]
    fn count(&mut self, more: usize) {
        self.live += more as u32;
        while self.live > self.counted {
            self.count_more();
        }
    }

    #[inline(never)]
    fn grow(&mut self) -> Slot {
        self.records.push(Delivery::empty());
        self.successors.push(NONE);
        (self.records.len() - 1) as Slot
    }

    /// Starts to load a record into the cache. With many deliveries in the router, few records are there. Any number is valid.
    #[inline(always)]
    pub fn prefetch(&self, slot: Slot) {
        prefetch(self.records.as_ptr().wrapping_add(slot as usize));
    }

    #[inline(always)]
    fn prefetch_free(&self) {
        if let Some(slot) = self.free.get(self.free.len().wrapping_sub(PREFETCH_DISTANCE)) {
            self.prefetch(*slot);
        }
    }

    /// Makes a waiting record for one of a batch, at the end of its sender's list, and gives the item its id. The caller sets
    /// the flags and the payload.
    #[inline(always)]
    pub fn insert_arrival(
        &mut self,
        kind: Kind,
        inlet: &Inlet,
        address: AddressId,
        item: &mut Arrived,
        by_sender: &mut List,
        now: Time,
    ) -> Slot {
        let slot = self.insert(kind, Stage::Waiting, now);
        item.delivery = self.id(slot);
        let record = &mut self[slot];
        (record.in_link, record.address) = (inlet.link, address);
        record.in_wire = WireDelivery { session: inlet.session, delivery_id: item.delivery_id };
        record.message_format = inlet.message_format;
        (record.bytes, record.unreleased) = (item.bytes.into(), item.bytes);
        self.push_back(By::Sender, by_sender, slot);
        slot
    }

    /// Makes a waiting copy of a multicast message, at the end of a consumer's queue.
    #[inline(always)]
    pub fn insert_copy(&mut self, message: Slot, out_link: LinkId, queue: &mut List) {
        let copy = self.insert(Kind::Copy, Stage::Waiting, self[message].arrived);
        let Ok([from, record]) = self.records.get_disjoint_mut([message as usize, copy as usize]) else {
            debug_assert!(false, "a live record is in the free list");
            return;
        };
        record.set_parent(message);
        (record.out_link, record.address) = (out_link, from.address);
        (record.bytes, record.message_format) = (from.bytes, from.message_format);
        record.flags = from.flags & (SETTLED | PRESETTLED | COMPLETE) | DEPTH;
        record.unreleased = from.payload.len() as u32;
        match from.payload.ranges() {
            // Built in place: a clone passes through the stack, which stalls the copy into the record.
            [range] => record.payload = range.clone().into(),
            _ => record.payload.append(from.payload.clone()),
        }
        from.unsent += 1;
        let mut copies = from.copies;
        self.push_back(By::Sender, &mut copies, copy);
        self[message].copies = copies;
        self.push_back(By::Consumer, queue, copy);
    }

    /// Frees a copy that is in no consumer's list and holds no payload. Returns whether it was its message's last.
    #[inline(always)]
    pub fn remove_copy(&mut self, copy: Slot) -> bool {
        let message = self[copy].parent();
        if self[message].top() != NONE {
            self.leave_order(copy);
        }
        let mut copies = self[message].copies;
        self.unlink(By::Sender, &mut copies, copy);
        self[message].copies = copies;
        self.release(copy);
        copies.is_empty()
    }

    /// A fresh record, all fields empty.
    #[inline]
    pub fn insert(&mut self, kind: Kind, stage: Stage, arrived: Time) -> Slot {
        self.count(1);
        let slot = self.free.pop().unwrap_or_else(|| self.grow());
        self.prefetch_free();
        let record = &mut self.records[slot as usize];
        record.address = NO_ADDRESS;
        record.in_link = NO_LINK;
        record.out_link = NO_LINK;
        record.bytes = 0;
        record.by_sender = Pair::UNLINKED;
        record.by_consumer = Pair::UNLINKED;
        record.arrived = arrived;
        record.kind = kind;
        record.stage = stage;
        slot
    }

    /// Records of deliveries that are with their consumer, unsettled, at the ends of their sender's and their consumer's lists.
    /// Each item is given its record's id. Gives the bytes of all of them.
    #[inline]
    pub fn insert_run(
        &mut self,
        inlet: &Inlet,
        (out_link, address): (LinkId, AddressId),
        items: &mut [Arrived],
        lists: (&mut List, &mut List),
        arrived: Time,
    ) -> u64 {
        self.count(items.len());
        while self.free.len() < items.len() {
            let slot = self.grow();
            self.free.push(slot);
        }
        let (by_sender, by_consumer) = lists;
        let kept = self.free.len() - items.len();
        let (slots, mut bytes) = (&self.free[kept..], 0);
        let first = slots.first().map_or(NONE, |slot| *slot);
        let mut last = (by_sender.tail, by_consumer.tail);
        for (at, (item, slot)) in items.iter_mut().zip(slots).enumerate() {
            let (slot, next) = (*slot, slots.get(at + 1).map_or(NONE, |next| *next));
            let record = &mut self.records[slot as usize];
            (record.in_link, record.out_link) = (inlet.link, out_link);
            record.in_wire = WireDelivery { session: inlet.session, delivery_id: item.delivery_id };
            record.by_sender = Pair { previous: last.0, next };
            record.by_consumer = Pair { previous: last.1, next };
            (record.bytes, record.arrived) = (item.bytes.into(), arrived);
            record.flags = OPEN | COMPLETE | CREDIT | PASSED | DEPTH;
            (record.kind, record.stage) = (Kind::Single, Stage::Assigned);
            (record.address, record.message_format) = (address, inlet.message_format);
            item.delivery = DeliveryId { index: slot, generation: record.generation };
            bytes += record.bytes;
            last = (slot, slot);
        }
        self.free.truncate(kept);
        self.prefetch_free();
        self.append(By::Sender, by_sender, first, last.0, items.len());
        self.append(By::Consumer, by_consumer, first, last.1, items.len());
        bytes
    }

    /// The first records that wait at an address are with a consumer from now on, at the end of its list.
    #[inline]
    pub fn move_front(&mut self, items: &[Arrived], waiting: &mut List, unsettled: &mut List) {
        let (Some(first), Some(last)) = (items.first(), items.last()) else { return };
        let (first, last) = (first.delivery.index, last.delivery.index);
        debug_assert_eq!(first, waiting.head);
        let next = std::mem::replace(&mut self.pair(By::Consumer, last).next, NONE);
        self.close(By::Consumer, waiting, Pair { previous: NONE, next });
        waiting.len -= items.len() as u32;
        self.pair(By::Consumer, first).previous = unsettled.tail;
        self.append(By::Consumer, unsettled, first, last, items.len());
    }

    /// Frees the records of deliveries that are in these lists: their sender's, and their consumer's or their address's. `each` hears
    /// when they arrived, and how many one behind another then.
    #[inline]
    pub fn remove_run(
        &mut self,
        slots: impl ExactSizeIterator<Item = Slot> + Clone,
        lists: (&mut List, &mut List),
        mut each: impl FnMut(Time, u32),
    ) {
        self.unlink_run(By::Sender, lists.0, slots.clone());
        self.unlink_run(By::Consumer, lists.1, slots.clone());
        let (mut arrived, mut count) = (Time::ZERO, 0);
        for slot in slots.clone() {
            let its = self[slot].arrived;
            if its != arrived && count > 0 {
                each(arrived, std::mem::take(&mut count));
            }
            (arrived, count) = (its, count + 1);
            self[slot].retire();
        }
        self.uncount(slots.len());
        self.free.extend(slots);
        each(arrived, count);
    }

    /// Frees a record that is in no list.
    #[inline]
    pub fn remove(&mut self, slot: Slot) {
        let record = &mut self.records[slot as usize];
        debug_assert!(record.kind == Kind::Copy || record.copies.is_empty());
        if !record.payload.ranges().is_empty() {
            record.payload = Payload::new();
        }
        (record.unreleased, record.copies, record.unsent) = (0, List::EMPTY, 0);
        self.release(slot);
    }

    /// Frees a record that is in no list and holds no payload and no copies.
    #[inline(always)]
    fn release(&mut self, slot: Slot) {
        self[slot].retire();
        self.free.push(slot);
        self.uncount(1);
    }

    #[inline(always)]
    fn uncount(&mut self, freed: usize) {
        self.live -= freed as u32;
        while self.counted - self.live >= 2 * COUNTED_STEP {
            self.count_fewer();
        }
    }

    #[inline]
    pub fn id(&self, slot: Slot) -> DeliveryId {
        DeliveryId { index: slot, generation: self.records[slot as usize].generation }
    }

    /// The id of the record that another shard knows as `other`; None: it is gone.
    pub fn known_elsewhere(&self, other: DeliveryId) -> Option<DeliveryId> {
        let slot = other.index & !ELSEWHERE;
        let record = self.records.get(slot as usize).filter(|record| record.kind != Kind::Free)?;
        let id = DeliveryId { index: slot, generation: record.generation };
        id.is_known_elsewhere_as(other).then_some(id)
    }

    /// The record of an id; None: it is gone.
    #[inline]
    pub fn slot(&self, id: DeliveryId) -> Option<Slot> {
        match self.records.get(id.index as usize) {
            Some(record) if record.generation == id.generation && record.kind != Kind::Free => Some(id.index),
            _ => None,
        }
    }

    #[inline]
    fn pair(&mut self, by: By, slot: Slot) -> &mut Pair {
        let record = &mut self.records[slot as usize];
        match by {
            By::Sender => &mut record.by_sender,
            By::Consumer => &mut record.by_consumer,
        }
    }

    /// Returns the delivery in front of a waiting one.
    pub fn previous_waiting(&self, slot: Slot) -> Option<DeliveryId> {
        Some(self[slot].by_consumer.previous).filter(|previous| *previous != NONE).map(|previous| self.id(previous))
    }

    /// The record behind this one in its list, NONE at the end.
    #[inline]
    pub fn next(&self, by: By, slot: Slot) -> Slot {
        let record = &self.records[slot as usize];
        match by {
            By::Sender => record.by_sender.next,
            By::Consumer => record.by_consumer.next,
        }
    }

    #[inline]
    pub fn push_back(&mut self, by: By, list: &mut List, slot: Slot) {
        *self.pair(by, slot) = Pair { previous: list.tail, next: NONE };
        if let (By::Consumer, Some(successor)) = (by, self.successors.get_mut(list.tail as usize)) {
            *successor = slot;
        }
        self.append(by, list, slot, slot, 1);
    }

    /// Puts records at a list's end that are linked already: with one another, and the first one with the list's tail.
    #[inline]
    fn append(&mut self, by: By, list: &mut List, first: Slot, last: Slot, count: usize) {
        match list.tail {
            NONE => list.head = first,
            tail => self.pair(by, tail).next = first,
        }
        list.tail = last;
        list.len += count as u32;
    }

    #[inline]
    pub fn unlink(&mut self, by: By, list: &mut List, slot: Slot) {
        let around = std::mem::replace(self.pair(by, slot), Pair::UNLINKED);
        self.close(by, list, around);
        list.len -= 1;
    }

    /// Takes records out that are freed next. Those that are neighbours in the list go together.
    #[inline(always)]
    pub fn unlink_run(&mut self, by: By, list: &mut List, slots: impl ExactSizeIterator<Item = Slot>) {
        list.len -= slots.len() as u32;
        let mut slots = slots.peekable();
        while let Some(slot) = slots.next() {
            let mut around = *self.pair(by, slot);
            while let Some(next) = slots.next_if_eq(&around.next) {
                around.next = self.next(by, next);
            }
            self.close(by, list, around);
        }
    }

    /// Makes neighbours of these two, or one of them the list's end.
    #[inline]
    fn close(&mut self, by: By, list: &mut List, Pair { previous, next }: Pair) {
        match previous {
            NONE => list.head = next,
            previous => self.pair(by, previous).next = next,
        }
        match next {
            NONE => list.tail = previous,
            next => self.pair(by, next).previous = previous,
        }
    }

    /// The slots of a list, in order.
    pub fn list(&self, by: By, list: &List) -> impl Iterator<Item = Slot> + '_ {
        let mut at = list.head;
        std::iter::from_fn(move || {
            let slot = at;
            if slot == NONE {
                return None;
            }
            at = self.next(by, slot);
            Some(slot)
        })
    }

    /// Returns the first `most` slots of a queue of waiting deliveries or copies, and prefetches their records.
    #[inline(always)]
    pub fn front_of(&self, queue: &List, most: usize) -> impl Iterator<Item = Slot> + '_ {
        let (mut at, mut ahead, count) = (queue.head, queue.head, most.min(queue.len as usize));
        let mut prefetch_next = move || {
            ahead = self.successors.get(ahead as usize).map_or(NONE, |slot| *slot);
            self.prefetch(ahead);
        };
        (1..count.min(PREFETCH_DISTANCE)).for_each(|_| prefetch_next());
        (0..count).map(move |_| {
            prefetch_next();
            let next = self.next(By::Consumer, at);
            std::mem::replace(&mut at, next)
        })
    }

    /// All live records.
    pub fn iter(&self) -> impl Iterator<Item = (Slot, &Delivery)> {
        self.records.iter().enumerate().filter(|(_, record)| record.kind != Kind::Free).map(|(i, r)| (i as Slot, r))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_leaves_any_place_of_its_list() {
        let mut all = Deliveries::new(Arc::default());
        let slots: Vec<Slot> = (0..4).map(|_| all.insert(Kind::Single, Stage::Waiting, Time::ZERO)).collect();
        let mut list = List::EMPTY;
        for slot in &slots {
            all.push_back(By::Consumer, &mut list, *slot);
        }
        let order = |all: &Deliveries, list: &List| all.list(By::Consumer, list).collect::<Vec<_>>();
        all.unlink(By::Consumer, &mut list, slots[1]);
        assert_eq!(order(&all, &list), vec![slots[0], slots[2], slots[3]]);
        all.unlink(By::Consumer, &mut list, slots[0]);
        all.unlink(By::Consumer, &mut list, slots[3]);
        assert_eq!((order(&all, &list), list.len), (vec![slots[2]], 1));
        all.unlink(By::Consumer, &mut list, slots[2]);
        assert_eq!(list, List::EMPTY);
    }

    #[test]
    fn a_stale_id_reaches_nothing() {
        let mut all = Deliveries::new(Arc::default());
        let slot = all.insert(Kind::Single, Stage::Waiting, Time::ZERO);
        let id = all.id(slot);
        all.remove(slot);
        assert_eq!((all.slot(id), all.len()), (None, 0));
        let again = all.insert(Kind::Single, Stage::Waiting, Time::ZERO);
        assert_eq!(again, slot);
        assert_ne!(all.id(again), id);
    }
}
