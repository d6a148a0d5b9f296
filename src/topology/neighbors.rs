//! The HELLO protocol: which router is at the other end of each connection, and whether it hears this one.

use super::message::{Body, Destination, Sender};
use super::output::Output;
use crate::log::{Level, Module};
use crate::network::{NeighborConnection, NetworkUpdate};
use crate::time::Time;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// HELLOs of a router that restarted can still be in transit on its old connection for this long.
const RESTART_OVERLAP: Duration = Duration::from_secs(1);

/// qdrouterd gives senders credit as soon as it learns an address, but releases their messages until it has a route.
/// It computes routes once per second: a new neighbor within one second, and the routers behind that within two.
const QDROUTERD_CONVERGENCE: Duration = Duration::from_millis(2250);

/// A working two-way connection to a neighbor.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Adjacency {
    pub cost: u32,
    /// `[Cn]` in the log.
    pub number: u64,
    pub connection: NeighborConnection,
}

struct Heard {
    id: Arc<str>,
    instance: Option<u64>,
    at: Time,
    is_two_way: bool,
}

struct Link {
    adjacency: Adjacency,
    heard: Option<Heard>,
    /// Since when the peer has claimed the id of another neighbor.
    contested_since: Option<Time>,
    has_complained: bool,
}

#[derive(Default)]
pub(super) struct Neighbors {
    links: BTreeMap<NeighborConnection, Link>,
}

impl Link {
    fn send_hello(&self, output: &mut Output) {
        let seen = self.heard.iter().map(|heard| &*heard.id).collect();
        output.send(&Body::Hello { seen }, Destination::Neighbor, [self.adjacency.connection]);
    }
}

impl Neighbors {
    pub(super) fn add(&mut self, adjacency: Adjacency, output: &mut Output) {
        let link = Link { adjacency, heard: None, contested_since: None, has_complained: false };
        link.send_hello(output);
        self.links.insert(adjacency.connection, link);
    }

    pub(super) fn remove(&mut self, connection: NeighborConnection, output: &mut Output) {
        if let Some(Link { heard: Some(heard), adjacency, .. }) = self.links.remove(&connection) {
            let text = format!("[C{}] Link to Neighbor Router Lost - {}", adjacency.number, heard.id);
            output.log(Module::RouterLs, Level::Info, text);
        }
    }

    /// Returns the peer's id if it has sent a valid HELLO recently. Its other messages count only then.
    pub(super) fn id(&self, connection: NeighborConnection) -> Option<&str> {
        Some(&self.links.get(&connection)?.heard.as_ref()?.id)
    }

    /// Logs the first unusable message of a connection.
    pub(super) fn complain(&mut self, connection: NeighborConnection, text: &str, output: &mut Output) {
        let Some(link) = self.links.get_mut(&connection) else { return };
        let level = if std::mem::replace(&mut link.has_complained, true) { Level::Debug } else { Level::Warning };
        output.log(Module::Router, level, format!("[C{}] {text}", link.adjacency.number));
    }

    pub(super) fn handle_hello(
        &mut self,
        connection: NeighborConnection,
        sender: Sender<'_>,
        seen: &[&str],
        now: Time,
        output: &mut Output,
    ) {
        let others = self.links.iter().filter(|(other, _)| **other != connection);
        let mut others = others.filter_map(|(_, link)| link.heard.as_ref());
        let rival =
            others.find(|heard| *heard.id == *sender.id && heard.instance != sender.instance).map(|heard| heard.at);
        let Some(link) = self.links.get_mut(&connection) else { return };
        // The peer either restarted or is a duplicate. It is a duplicate if the other connection stays alive.
        link.contested_since = rival.map(|_| link.contested_since.unwrap_or(now));
        let is_duplicate =
            rival.zip(link.contested_since).is_some_and(|(alive, since)| alive > since + RESTART_OVERLAP);
        if is_duplicate || sender.id == output.id() {
            self.links.remove(&connection);
            let description = format!("duplicate router id: another router is already named {:?}", sender.id);
            return output.push(NetworkUpdate::Close { connection, condition: "amqp:not-allowed", description });
        }
        if rival.is_some() {
            link.heard = None;
            return;
        }
        let is_two_way = seen.contains(&output.id());
        if is_two_way && !sender.is_ringway && !link.heard.as_ref().is_some_and(|heard| heard.is_two_way) {
            output.hold_addresses(connection, now + QDROUTERD_CONVERGENCE);
        }
        let heard = Heard { id: sender.id.into(), instance: sender.instance, at: now, is_two_way };
        if link.heard.replace(heard).is_none() {
            // Answering at once establishes the adjacency in one round trip.
            link.send_hello(output);
        }
    }

    pub(super) fn send_hellos(&self, output: &mut Output) {
        self.links.values().for_each(|link| link.send_hello(output));
    }

    /// Forgets the peers whose latest HELLO is older than `max_age`.
    pub(super) fn expire(&mut self, max_age: Duration, now: Time, output: &mut Output) {
        for link in self.links.values_mut() {
            if let Some(heard) = link.heard.take_if(|heard| now.since(heard.at) > max_age) {
                let (number, seconds) = (link.adjacency.number, max_age.as_secs());
                let text = format!("[C{number}] Neighbor {} expired: no HELLO for {seconds} s", heard.id);
                output.log(Module::RouterHello, Level::Warning, text);
            }
        }
    }

    /// Returns the cheapest two-way connection to each neighbor.
    pub(super) fn adjacencies(&self) -> BTreeMap<Arc<str>, Adjacency> {
        let mut best = BTreeMap::new();
        for link in self.links.values() {
            if let Some(heard) = link.heard.as_ref().filter(|heard| heard.is_two_way) {
                let entry = best.entry(heard.id.clone()).or_insert(link.adjacency);
                *entry = link.adjacency.min(*entry);
            }
        }
        best
    }
}
