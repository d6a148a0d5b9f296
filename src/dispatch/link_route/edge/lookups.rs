//! Attaches on an edge that wait for the interior's answer. Without one, they are resolved locally.

use crate::dispatch::link_route::table::Outlet;
use crate::dispatch::{find, Dispatch};
use crate::engine::RemoteAttach;
use crate::ids::{Port, ShardId};
use crate::link::Direction;
use crate::mesh::link_pair::{LookupAnswer, LookupRequest};
use crate::mesh::Message;
use crate::outcome::Fault;
use crate::payload::Payload;
use crate::routing::normalise;
use crate::time::Time;
use std::collections::VecDeque;
use std::time::Duration;

/// Per shard.
pub(super) const PENDING_MAX: usize = 32 * 1024;
/// Counted from the last answer, so that a long queue does not time out while it advances.
const TIMEOUT: Duration = Duration::from_secs(3);

struct Pending {
    ticket: u64,
    port: Port,
    attach: Box<RemoteAttach>,
    address: String,
}

#[derive(Default)]
pub(in crate::dispatch::link_route) struct Lookups {
    /// The interior answers in this order.
    pending: VecDeque<Pending>,
    issued: u64,
    deadline: Option<Time>,
}

impl Dispatch {
    pub(in crate::dispatch::link_route) fn look_up(
        &mut self,
        uplink: ShardId,
        port: Port,
        mut attach: Box<RemoteAttach>,
        address: String,
        now: Time,
    ) {
        let lookups = &mut self.link_routes.lookups;
        let Some(peer) = find(&mut self.peers, port.connection).filter(|_| lookups.pending.len() < PENDING_MAX) else {
            let fault = Fault::link("amqp:resource-limit-exceeded", "too many attaches wait for the interior router");
            return self.refuse_routed(port.connection, port.link, &attach, &fault);
        };
        peer.lookups += 1;
        lookups.issued += 1;
        lookups.deadline.get_or_insert(now + TIMEOUT);
        let ticket = lookups.issued << u16::BITS | u64::from(self.shard.0);
        let request = LookupRequest {
            ticket,
            address: normalise(&address).to_owned(),
            direction: attach.direction.unwrap_or(Direction::Incoming),
        };
        // The engine has them for as long as the link lives.
        (attach.source_encoded, attach.target_encoded) = (None, None);
        lookups.pending.push_back(Pending { ticket, port, attach, address });
        if uplink == self.shard {
            self.request_lookup(request, now);
        } else {
            self.outbox.push_message(uplink, Message::LookupRequest(request), &[], &Payload::new());
        }
    }

    /// Resumes the attach on the shard that asked, and any earlier ones that got no answer.
    pub(in crate::dispatch) fn answer_lookup(&mut self, ticket: u64, answer: LookupAnswer, now: Time) {
        let shard = ShardId(ticket as u16);
        if shard != self.shard {
            return self.outbox.push_message(shard, Message::LookupAnswer(ticket, answer), &[], &Payload::new());
        }
        while self.link_routes.lookups.pending.front().is_some_and(|pending| pending.ticket <= ticket) {
            let lookups = &mut self.link_routes.lookups;
            let Some(pending) = lookups.pending.pop_front() else { break };
            lookups.deadline = (!lookups.pending.is_empty()).then(|| now + TIMEOUT);
            let answer = if pending.ticket == ticket { answer } else { LookupAnswer::NotRouted };
            self.resume_attach(pending, answer, now);
        }
    }

    /// When to call `abandon_lookups`.
    #[inline]
    pub(in crate::dispatch) fn lookup_deadline(&self) -> Option<Time> {
        self.link_routes.lookups.deadline
    }

    #[cold]
    pub(in crate::dispatch) fn abandon_lookups(&mut self, now: Time) {
        if let Some(&Pending { ticket, port, .. }) = self.link_routes.lookups.pending.back() {
            self.warn(
                port.connection,
                format_args!("No answer to address lookups from the interior router; attaching the links locally"),
                now,
            );
            self.answer_lookup(ticket, LookupAnswer::NotRouted, now);
        }
    }

    fn resume_attach(&mut self, pending: Pending, answer: LookupAnswer, now: Time) -> Option<()> {
        let Pending { port: Port { connection: id, link }, mut attach, address, .. } = pending;
        let peer = find(&mut self.peers, id)?;
        peer.lookups -= 1;
        let fields = peer.engine.peer_attach(link)?;
        (attach.source_encoded, attach.target_encoded) = (fields.source.clone(), fields.target.clone());
        match (answer, self.router.uplink()) {
            (LookupAnswer::Routed, Some(uplink)) => {
                self.forward_attach(id, link, &attach, &address, Outlet::plain(uplink))
            }
            (LookupAnswer::NotRouted, _) => self.resolve_attach(id, link, attach, None, now),
            _ => self.refuse_unrouted(id, link, &attach),
        }
        Some(())
    }
}
