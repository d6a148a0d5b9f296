//! Splits a batch of annotated or anonymous messages into groups by destination.
//!
//! Consecutive messages with the same preamble share one envelope, so it is read once, and all their addresses are looked
//! up before the first is routed. An address id that goes stale meanwhile sends its group down the general path.

use super::Group;
use crate::dispatch::envelope::Finding;
use crate::dispatch::{find, Dispatch};
use crate::engine::Arrivals;
use crate::ids::{AddressId, ConnectionId, LinkId};
use crate::policy::AddressBuffer;
use crate::routing::owner_of;
use crate::run::Arrived;
use crate::wire::annotations::are_absent_in;
use crate::wire::message;
use std::ops::Range;

/// The groups of the current batch that were looked up and not yet routed.
#[derive(Default)]
pub(in crate::dispatch) struct Groups {
    /// Each with the place of its address in `names`, if another shard owns it.
    found: Vec<(Group, Range<usize>)>,
    next: usize,
    names: String,
}

impl Groups {
    pub fn clear(&mut self) {
        self.found.clear();
        self.names.clear();
        self.next = 0;
    }

    /// Takes the next group. If another shard owns its address, writes that to `to`.
    #[inline]
    pub(super) fn pop(&mut self, to: &mut String) -> Option<Group> {
        let (group, name) = self.found.get(self.next)?;
        self.next += 1;
        if group.owner.is_some() {
            self.names[name.clone()].clone_into(to);
        }
        Some(*group)
    }

    /// Returns the address of the group that `pop` takes next.
    #[inline]
    pub(super) fn next_address(&self) -> Option<AddressId> {
        self.found.get(self.next)?.0.address
    }
}

impl Dispatch {
    /// Returns the group at the front of `items`, and keeps the following ones that have the same preamble.
    #[inline(never)]
    pub(super) fn read_groups(
        &mut self,
        id: ConnectionId,
        link: LinkId,
        run: &Arrivals,
        items: &[Arrived],
    ) -> Option<Group> {
        let (first, reader) = (run.payload_bytes(items.first()?), &mut self.annotations.reader);
        let (peer, router, groups) = (find(&mut self.peers, id)?, &mut self.router, &mut self.runs.groups);
        reader.read(first, peer.trust(), router.routes());
        reader.follow_link(peer, run.link);
        if reader.finding != Finding::Routable || !reader.applies_to(first) {
            return None;
        }
        let alike = items[1..].iter().map(|item| run.payload_bytes(item)).take_while(|bytes| reader.applies_to(bytes));
        if let Some(address) = router.link_address(link) {
            return Some(Group { count: 1 + alike.count(), address: Some(address), owner: None, is_plain: false });
        }
        // Control links have no address either, but they are not senders that routing serves.
        router.sender_backlog(link)?;
        router.set_envelope(link, reader.envelope);
        groups.clear();
        let is_plain = are_absent_in(first);
        let mut add = |to: &[u8], count: usize| {
            let mut qualified = AddressBuffer::new();
            // The general path reports an invalid or forbidden address.
            let to = std::str::from_utf8(to).ok().and_then(|to| match &peer.facts.access {
                Some(access) => access.destination(to, &mut qualified),
                None => Some(to),
            });
            let (mut group, start) = (Group { count, address: None, owner: None, is_plain }, groups.names.len());
            if let Some(to) = to {
                let owner = (self.shards > 1).then(|| owner_of(to, &router.settings().router_id, self.shards));
                group.owner = owner.flatten().filter(|owner| *owner != self.shard);
                match group.owner {
                    Some(_) => groups.names.push_str(to),
                    None => group.address = router.destination(link, to),
                }
            }
            groups.found.push((group, start..groups.names.len()));
        };
        if let Some(to) = reader.to() {
            add(to.as_bytes(), 1 + alike.count());
        } else {
            let (mut to, mut count) = (message::quick_to(first)?, 1);
            for next in alike.map_while(message::quick_to) {
                if next != to {
                    add(std::mem::replace(&mut to, next), std::mem::take(&mut count));
                }
                count += 1;
            }
            add(to, count);
        }
        groups.pop(&mut self.crossing.to)
    }
}
