//! The two ends of the batch path: which arrivals belong together, and how a batch leaves.

mod groups;

pub(super) use groups::Groups;

use super::annotations::Annotations;
use super::crossing::BATCH_BYTES_MAX;
use super::network::SHARED_BYTES_MAX;
use super::outputs::Outputs;
use super::proxies::Proxies;
use super::rewrite::Recipient;
use super::{find, writing, Dispatch, Peer};
use crate::engine::{Arrivals, Splice};
use crate::ids::{AddressId, ConnectionId, LinkId, Port, ShardId};
use crate::network::NeighborConnection;
use crate::routing::{Outlet, Router};
use crate::run::Arrived;
use crate::wire::annotations::are_absent_in;

/// Consecutive arrivals with the same destination and envelope.
#[derive(Clone, Copy)]
pub(super) struct Group {
    pub count: usize,
    /// `None` if they must take the general path.
    pub address: Option<AddressId>,
    /// Present if another shard owns their address, which is then in `Crossing::to`.
    pub owner: Option<ShardId>,
    /// They have no message annotations.
    pub is_plain: bool,
}

/// Where a batch is written.
#[derive(Clone, Copy)]
pub(super) struct Exit {
    pub port: Port,
    /// The rewriter's prepared replacement applies.
    is_rewritten: bool,
    /// The data link, if the batch goes to a neighbor.
    router_link: Option<LinkId>,
}

impl Exit {
    #[inline]
    pub fn splice(self, annotations: &Annotations) -> Option<Splice<'_>> {
        let rewriter = &annotations.rewriter;
        self.is_rewritten.then(|| Splice { removed: rewriter.removed(), inserted: rewriter.inserted() })
    }
}

/// The parts of dispatch that routing consults while it forms a batch.
pub(super) struct Egress<'a> {
    peers: &'a mut [Option<Box<Peer>>],
    outputs: &'a mut Outputs,
    pending: &'a mut Vec<ConnectionId>,
    proxies: &'a mut Proxies,
    annotations: &'a mut Annotations,
    shard: ShardId,
    shards: u16,
    /// Set by [`Egress::room_for`].
    pub exit: Option<Exit>,
    /// Set instead of `exit` if the batch goes through a neighbor's queue, on this or another shard.
    pub distant: Option<NeighborConnection>,
}

impl Egress<'_> {
    /// Returns how many of `items` can be written at once, or `None` if the connection is not on this shard.
    #[inline(always)]
    pub fn room_for<'m>(
        &mut self,
        outlet: Outlet<'_>,
        is_plain: bool,
        items: &[Arrived],
        bytes: impl Fn(&Arrived) -> &'m [u8],
    ) -> Option<usize> {
        if outlet.label.is_none() {
            let engine = writing(self.outputs, self.pending, find(self.peers, outlet.port.connection)?);
            if !self.annotations.are_used || is_plain && engine.settings().strip_outgoing {
                self.exit = Some(Exit { port: outlet.port, is_rewritten: false, router_link: None });
                return Some(engine.room_for(outlet.port.link, items));
            }
        }
        self.room_for_rewritten(outlet, items, bytes)
    }

    /// Returns how many of `items` a client on another shard takes in one batch.
    pub fn room_at_home(&self, outlet: Outlet<'_>, items: &[Arrived]) -> usize {
        self.proxies.room_for(outlet.port, items).unwrap_or(0)
    }

    #[inline(never)]
    fn room_for_rewritten<'m>(
        &mut self,
        outlet: Outlet<'_>,
        items: &[Arrived],
        bytes: impl Fn(&Arrived) -> &'m [u8],
    ) -> Option<usize> {
        let (rewriter, mut port, mut router_link) = (&mut self.annotations.rewriter, outlet.port, None);
        if let Some(label) = outlet.label {
            let neighbor = self.proxies.next_hop(port.connection)?.connection;
            rewriter.prepare(bytes(items.first()?), Recipient::Router { label, is_stream: false });
            let mut is_behind_queue = || {
                find(self.peers, neighbor.id)
                    .and_then(|peer| peer.neighbor.as_ref()?.clear_link(rewriter.priority()))
                    .is_none()
            };
            if neighbor.shard != self.shard || self.shards > 1 && is_behind_queue() {
                self.distant = Some(neighbor);
                let mut size = 0;
                let fits = |item: &&Arrived| {
                    size += item.bytes as usize + rewriter.inserted().len();
                    size <= BATCH_BYTES_MAX && rewriter.applies_to(bytes(item))
                };
                return Some(items.iter().take_while(fits).count());
            }
            port.connection = neighbor.id;
        }
        let peer = find(self.peers, port.connection)?;
        let recipient = match outlet.label {
            Some(label) => Recipient::Router { label, is_stream: false },
            None => Recipient::client(peer.engine.settings().strip_outgoing),
        };
        rewriter.prepare(bytes(items.first()?), recipient);
        if outlet.label.is_some() {
            let link = peer.neighbor.as_ref()?.clear_link(rewriter.priority())?;
            (port.link, router_link) = (link.handle, Some(link.token));
        }
        self.exit = Some(Exit { port, is_rewritten: true, router_link });
        let is_alike = |item: &&Arrived| item.bytes as usize <= SHARED_BYTES_MAX && rewriter.applies_to(bytes(item));
        let alike = &items[..items.iter().take_while(is_alike).count()];
        let growth = rewriter.inserted().len().saturating_sub(rewriter.removed());
        Some(writing(self.outputs, self.pending, peer).room_for_grown(port.link, alike, growth))
    }
}

impl Dispatch {
    #[inline(always)]
    pub(super) fn egress(&mut self) -> (&mut Router, Egress<'_>) {
        let Dispatch { router, peers, outputs, pending, proxies, annotations, shard, shards, .. } = self;
        (
            router,
            Egress {
                peers,
                outputs,
                pending,
                proxies,
                annotations,
                shard: *shard,
                shards: *shards,
                exit: None,
                distant: None,
            },
        )
    }

    /// Call it after a batch was written.
    #[inline]
    pub(super) fn batch_sent(&mut self, exit: Exit, count: usize, settled: bool, has_room: bool) {
        self.deliveries_out += count as u64;
        match exit.router_link {
            Some(link) => self.router.count_on_link(link, |counters| counters.arrived_run(count as u32, settled)),
            None if !has_room => self.session_blocked(exit.port),
            None => {}
        }
    }

    /// Returns the group at the front of `items`, which is not empty. Call it when the previous group is used up.
    #[inline]
    pub(super) fn next_group(&mut self, id: ConnectionId, link: LinkId, run: &Arrivals, items: &[Arrived]) -> Group {
        if let Some(group) = self.runs.groups.pop(&mut self.crossing.to) {
            if let Some(address) = self.runs.groups.next_address() {
                self.router.prefetch_address(address);
            }
            return group;
        }
        let address = self.router.link_address(link);
        let plain = || items.iter().take_while(|item| are_absent_in(run.payload_bytes(item))).count();
        match address.map_or(0, |_| plain()) {
            0 => self.read_groups(id, link, run, items).unwrap_or(Group {
                count: 1,
                address: None,
                owner: None,
                is_plain: false,
            }),
            count => Group { count, address, owner: None, is_plain: true },
        }
    }
}
