//! A bounded backlog per destination, so that one stalled destination does not stop a link that feeds several.
//!
//! A destination is an anycast address or one subscriber of a multicast address. Its waiting deliveries normally hold
//! their link's credit and session window, which slows the sender. A backlog changes only that accounting: a delivery
//! that is *charged* to it stays in the same queue but returns both.
//!
//! | Destination | Its waiting deliveries |
//! |---|---|
//! | makes progress, backlog empty | hold credit |
//! | no progress for [`CHECK_PERIOD`], or backlog not empty | are charged while they fit, and hold credit beyond that |
//! | no progress for `overflow_after`, backlog full | overflow: released or dropped, counted and logged |
//!
//! A subscriber that would miss an unsettled copy is detached.

mod charge;
mod drops;
mod stall;

pub(super) use drops::Loss;

use crate::ids::{AddressId, DeliveryId, LinkId};
use crate::limits;
use crate::memory::Memory;
use crate::payload::{Packer, Pool};
use crate::routing::delivery::List;
use crate::routing::router::Router;
use crate::routing::settings::RouterSettings;
use crate::time::{earliest, Time};
use drops::DropLog;
use std::collections::VecDeque;
use std::time::Duration;

/// The interval at which a destination with waiting deliveries is checked for progress.
pub(super) const CHECK_PERIOD: Duration = Duration::from_millis(125);

/// The limits of each destination's backlog.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct BacklogSettings {
    /// `backlogMessages`.
    pub messages: u32,
    /// `backlogBytes`.
    pub bytes: u64,
    /// `backlogOverflowSeconds`: how long a destination must make no progress before its full backlog overflows.
    pub overflow_after: Duration,
    /// `multicastDetachSeconds`: how long an unsettled copy waits for a subscriber that makes no progress.
    pub detach_after: Duration,
    /// Subscribers have no backlog and are skipped after `multicastStallSeconds` without credit.
    pub skips_subscribers: bool,
}

impl Default for BacklogSettings {
    fn default() -> Self {
        Self {
            messages: 10_000,
            bytes: 16 << 20,
            overflow_after: Duration::from_secs(3),
            detach_after: Duration::from_secs(30),
            skips_subscribers: false,
        }
    }
}

impl BacklogSettings {
    /// Whether a backlog may have this size. The limits shrink as the router's memory fills.
    fn allows(&self, messages: u32, bytes: u64, memory: &Memory) -> bool {
        let shift = if memory.is_tight() { 4 } else { 0 };
        messages <= self.messages >> shift && bytes <= self.bytes >> shift && !memory.is_half_used()
    }
}

/// When a sender's waiting deliveries are charged to their destination's backlog.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Charging {
    /// Only if that lets another multicast subscriber go on: the link has one address, or is the router's own.
    Never,
    /// When the destination stalls: an anonymous link.
    OnStall,
    /// As soon as they have to wait: a link that carries the messages of many senders.
    AtOnce,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Destination {
    Address(AddressId),
    Subscriber(LinkId),
}

/// One destination's backlog.
#[derive(Clone, Copy, Default)]
pub struct Backlog {
    messages: u32,
    bytes: u64,
    /// The deliveries up to this one in the queue were charged or cannot be.
    cursor: Option<DeliveryId>,
    /// Copies were passed over because charging them would have helped no other subscriber.
    has_skipped: bool,
    /// The last unsettled copy that was queued.
    last_unsettled: Option<DeliveryId>,
    /// Progress that the destination's counters do not show: parts of large messages.
    parts_sent: u64,
    /// The destination's progress count at the last check, and when it was last seen to change.
    progress: u64,
    progress_at: Time,
    /// Waiting deliveries are being charged.
    is_open: bool,
    is_watched: bool,
    is_pending: bool,
    never_detach: bool,
}

impl Backlog {
    /// Makes a subscriber miss the copies that overflow, where it would be detached.
    pub(super) fn never_detach(&mut self) {
        self.never_detach = true;
    }

    #[inline]
    pub(super) fn is_open(&self) -> bool {
        self.is_open
    }
}

/// What one shard's backlogs share.
pub(super) struct Backlogs {
    settings: BacklogSettings,
    /// Destinations with waiting deliveries, in the order of their next check.
    watched: VecDeque<(Time, Destination)>,
    /// Destinations whose queues are to be charged once all possible assignments are made.
    pending: Vec<Destination>,
    /// Keeps long-lived payload apart, so that it pins no chunk of short-lived payload.
    packer: Packer,
    drops: DropLog,
}

impl Backlogs {
    pub fn new(router: &RouterSettings) -> Self {
        let skips_subscribers = router.multicast_stall != limits::MULTICAST_STALL;
        Self {
            settings: BacklogSettings { skips_subscribers, ..BacklogSettings::default() },
            watched: VecDeque::new(),
            pending: Vec::new(),
            packer: Packer::new(Pool::counted(limits::CHUNK_BYTES, 2, router.memory.clone())),
            drops: DropLog::default(),
        }
    }

    #[inline]
    pub fn skips_subscribers(&self) -> bool {
        self.settings.skips_subscribers
    }

    #[inline]
    pub fn has_pending(&self) -> bool {
        !self.pending.is_empty()
    }

    pub fn poll_timeout(&self) -> Option<Time> {
        earliest([self.watched.front().map(|(at, _)| *at), self.drops.poll_timeout()])
    }
}

impl Router {
    /// Sets the backlog limits. Call it before any link attaches.
    pub fn set_backlog_settings(&mut self, settings: BacklogSettings) {
        self.backlogs.settings = settings;
    }

    pub fn backlog_settings(&self) -> BacklogSettings {
        self.backlogs.settings
    }

    pub(crate) fn set_charging(&mut self, link: LinkId, charging: Charging) {
        if let Some(sender) = self.links.get_mut(link).and_then(|link| link.sender_mut()) {
            sender.charging = charging;
        }
    }

    /// Returns a destination's queue and backlog, or `None` if it is gone.
    #[inline]
    fn queue_of(&mut self, destination: Destination) -> Option<(List, &mut Backlog)> {
        match destination {
            Destination::Address(id) => {
                self.addresses.get_mut(id).map(|address| (address.waiting, &mut address.backlog))
            }
            Destination::Subscriber(id) => {
                self.links.get_mut(id)?.consumer_mut().map(|consumer| (consumer.queue, &mut consumer.backlog))
            }
        }
    }
}
