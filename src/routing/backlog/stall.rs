//! Detects destinations that make no progress.

use super::{Backlog, Destination, Loss, CHECK_PERIOD};
use crate::ids::LinkId;
use crate::outcome::Fault;
use crate::routing::delivery::{Slot, COMPLETE, PRESETTLED};
use crate::routing::link::Link;
use crate::routing::output::Output;
use crate::routing::router::Router;
use std::time::Duration;

impl Router {
    /// Returns a count that changes whenever the destination takes or settles anything.
    fn progress_of(&self, destination: Destination) -> Option<u64> {
        Some(match destination {
            Destination::Address(id) => {
                let address = self.addresses.get(id)?;
                address.counters.egress + address.counters.accepted + address.backlog.parts_sent
            }
            Destination::Subscriber(id) => {
                let link = self.links.get(id)?;
                link.counters.deliveries + link.settled() + link.consumer()?.backlog.parts_sent
            }
        })
    }

    /// Call when a consumer took part of a large delivery.
    pub(in crate::routing) fn part_sent(&mut self, slot: Slot) {
        let record = &self.deliveries[slot];
        for destination in [Destination::Address(record.address), Destination::Subscriber(record.out_link)] {
            if let Some((_, backlog)) = self.queue_of(destination) {
                backlog.parts_sent += 1;
            }
        }
    }

    /// Returns how long a watched destination has made no progress.
    pub(super) fn stalled_for(&mut self, destination: Destination) -> Duration {
        let (progress, now) = (self.progress_of(destination).unwrap_or(0), self.now);
        let Some((_, backlog)) = self.queue_of(destination) else { return Duration::ZERO };
        if backlog.progress != progress || !backlog.is_watched {
            (backlog.progress, backlog.progress_at) = (progress, now);
        }
        now.since(backlog.progress_at)
    }

    /// Checks a destination periodically until nothing waits for it.
    pub(super) fn watch_progress(&mut self, destination: Destination) {
        self.stalled_for(destination);
        if self.queue_of(destination).is_some_and(|(_, backlog)| !std::mem::replace(&mut backlog.is_watched, true)) {
            self.backlogs.watched.push_back((self.now + CHECK_PERIOD, destination));
            self.due = self.due.min(self.now + CHECK_PERIOD);
        }
    }

    /// Runs the progress checks that are due.
    pub(in crate::routing) fn check_progress(&mut self) {
        while let Some(&(_, destination)) = self.backlogs.watched.front().filter(|(at, _)| *at <= self.now) {
            self.backlogs.watched.pop_front();
            let is_sending = matches!(destination, Destination::Subscriber(link) if self.check_subscriber(link));
            let is_stalled = self.stalled_for(destination) >= CHECK_PERIOD;
            let Some((queue, backlog)) = self.queue_of(destination) else { continue };
            backlog.is_watched = is_sending || !queue.is_empty();
            backlog.is_open = backlog.messages > 0 || is_stalled && backlog.is_watched;
            if backlog.is_watched {
                self.backlogs.watched.push_back((self.now + CHECK_PERIOD, destination));
                self.schedule_charging(destination);
            }
        }
        self.backlogs.drops.flush(self.now);
    }

    /// Detaches a subscriber that has stalled for too long. Returns whether a partly sent copy occupies its link.
    fn check_subscriber(&mut self, link: LinkId) -> bool {
        let Some(consumer) = self.links.get(link).and_then(Link::consumer) else { return false };
        let (busy, Backlog { last_unsettled, .. }) = (consumer.busy, consumer.backlog);
        if let Some(copy) = busy.filter(|_| self.waits_for_sender(link)) {
            self.part_sent(copy);
        }
        let stalled = self.stalled_for(Destination::Subscriber(link));
        if let Some(copy) = busy.filter(|copy| stalled >= CHECK_PERIOD && self.deliveries[*copy].is(COMPLETE)) {
            self.release_sender(copy);
        }
        let holds_sender = |copy: Slot| !self.deliveries[copy].is(COMPLETE) || !self.deliveries[copy].is(PRESETTLED);
        let is_awaited = self.waiting_slot(last_unsettled).is_some() || busy.is_some_and(holds_sender);
        if is_awaited && stalled >= self.backlogs.settings.detach_after {
            self.detach_subscriber(link, "the receiver took no multicast message within multicastDetachSeconds");
        }
        busy.is_some()
    }

    /// Detaches a subscriber, so that it learns that it missed messages. Returns false if it has to stay.
    pub(super) fn detach_subscriber(&mut self, id: LinkId, reason: &'static str) -> bool {
        let Some(link) = self.links.get(id).filter(|_| !self.backlogs.skips_subscribers()) else { return false };
        let (port, Some(address)) = (link.port, link.address) else { return false };
        if link.is_own() || link.consumer().is_none_or(|consumer| consumer.backlog.never_detach) {
            return false;
        }
        self.log_loss(address, Loss::Detached);
        self.set_aside(id);
        self.outputs.push_back(Output::Detach { port, fault: Fault::link("amqp:resource-limit-exceeded", reason) });
        self.end_link(id);
        true
    }
}
