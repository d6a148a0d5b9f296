//! Fixed floods through whole routers, for counting instructions per message.
//!
//! Time stands still and nothing is random, so a workload does the same work on every run. All calls into a router go
//! through [`rooms`], to which callgrind restricts its count.

mod client;
mod line;

use crate::dispatch::Dispatch;
use crate::engine::Transmit;
use crate::ids::{ConnectionId, ShardId};
use crate::limits::LINK_CAPACITY_DEFAULT;
use crate::payload::Range;
use crate::routing::{RouterSettings, Treatment};
use crate::time::Time;
use client::FloodClient;
use std::sync::Arc;

/// The path that messages take.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Workload {
    /// An anonymous sender rotates over 100 addresses of one consumer connection.
    Anonymous,
    /// One sender and eight subscribers.
    Multicast,
    /// Sender and consumer are on one shard, and their address is on another.
    CrossShard,
    /// Three routers in a line.
    Transit,
}

mod rooms {
    /// Marks work of the routers, as opposed to that of the clients.
    #[inline(never)]
    pub(super) fn counted(work: &mut dyn FnMut()) {
        std::hint::black_box(work)();
        // Prevents a tail call, which would end the count early.
        std::hint::black_box(());
    }
}

/// A shard's index in [`Bench::shards`], and a connection there.
type Socket = (usize, ConnectionId);

#[derive(Default)]
struct Bench {
    /// The shards of one router, or one shard each of several routers.
    shards: Vec<Dispatch>,
    clients: Vec<(Socket, FloodClient)>,
    /// Both directions of each inter-router connection.
    trunks: Vec<(Socket, Socket)>,
    sockets: u32,
    touched: Vec<ConnectionId>,
}

impl Workload {
    /// Routes `count` unsettled messages of 100 bytes.
    ///
    /// # Panics
    /// If not all of them are delivered and accepted.
    pub fn run(self, count: u64) {
        let mut bench = Bench::default();
        let addresses: Vec<String> =
            (0..if self == Workload::Anonymous { 100 } else { 1 }).map(|n| format!("a{n}")).collect();
        let (mut first, mut last, mut consumers) = (0, 0, 1);
        match self {
            Workload::Anonymous => bench.add_router(RouterSettings::default(), 1),
            Workload::Multicast => {
                bench.add_router(RouterSettings { default_treatment: Treatment::Multicast, ..Default::default() }, 1);
                consumers = 8;
            }
            Workload::CrossShard => {
                bench.add_router(RouterSettings::default(), 2);
                first = 1 - usize::from(crate::routing::owner(&addresses[0], 2).0);
                last = first;
            }
            Workload::Transit => last = bench.add_line(3, &addresses[0]),
        }
        (0..consumers).for_each(|_| bench.add_client(last, FloodClient::consumer(&addresses)));
        bench.add_client(first, FloodClient::sender(&addresses, count));
        assert!(bench.clients.iter().all(|(_, client)| client.completed() == count), "{self:?} stalled");
    }
}

impl Bench {
    fn add_router(&mut self, settings: RouterSettings, shards: u16) {
        for shard in 0..shards {
            let mut dispatch = Dispatch::new(settings.clone(), ShardId(shard), shards, false, Time::ZERO);
            dispatch.set_moves(false);
            self.shards.push(dispatch);
        }
    }

    fn new_connection(&mut self) -> ConnectionId {
        self.sockets += 1;
        ConnectionId { index: self.sockets, generation: 0 }
    }

    fn add_client(&mut self, shard: usize, client: FloodClient) {
        let id = self.new_connection();
        self.shards[shard].accepted(id, &Arc::default(), LINK_CAPACITY_DEFAULT, Time::ZERO);
        self.clients.push(((shard, id), client));
        while self.step() {}
    }

    /// Moves everything that is ready one hop further. Returns whether there was anything.
    fn step(&mut self) -> bool {
        let mut moved = false;
        rooms::counted(&mut || {
            for from in 0..self.shards.len() {
                self.touched.clear();
                self.shards[from].run(Time::ZERO, &mut self.touched);
                let mut parcel = None;
                self.shards[from].flush_parcels(|to, next| match parcel {
                    Some(_) => Err(next),
                    None => {
                        parcel = Some((usize::from(to.0), next));
                        Ok(())
                    }
                });
                if let Some((to, parcel)) = parcel {
                    self.shards[to].handle_parcel(ShardId(from as u16), parcel, Time::ZERO);
                    moved = true;
                }
            }
        });
        let mut inputs: Vec<_> = self.trunks.iter().map(|(from, to)| (*to, output(&mut self.shards, *from))).collect();
        for (socket, client) in &mut self.clients {
            let bytes = output(&mut self.shards, *socket);
            moved |= bytes.is_some();
            inputs.push((*socket, client.respond(bytes)));
        }
        for ((shard, id), bytes) in inputs {
            let Some(bytes) = bytes else { continue };
            rooms::counted(&mut || self.shards[shard].received(id, bytes.clone(), Time::ZERO));
            moved = true;
        }
        moved
    }
}

fn output(shards: &mut [Dispatch], (shard, id): Socket) -> Option<Range> {
    let mut transmit = None;
    rooms::counted(&mut || transmit = shards[shard].poll_transmit(id));
    let bytes = flatten(transmit.as_ref()?);
    shards[shard].transmitted(transmit?);
    Some(bytes)
}

fn flatten(transmit: &Transmit) -> Range {
    Range::copied(&transmit.slices().collect::<Vec<_>>().concat())
}
