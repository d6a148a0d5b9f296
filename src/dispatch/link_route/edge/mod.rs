//! Link routes between edge and interior routers.
//!
//! An edge has no copy of the network's link routes, so it asks its interior about each attach (`lookups`, answered by
//! `server`). It makes its own routes known by creating connection-scoped routes on the interior (`client`). This file
//! operates the links that carry those requests and replies.

mod client;
mod lookups;
mod message;
mod server;

pub(super) use client::Client;
pub(super) use lookups::Lookups;

use crate::dispatch::{find, Dispatch};
use crate::engine::{Event, Run};
use crate::ids::{ConnectionId, LinkHandle, LinkId, WireDelivery};
use crate::outcome::State;
use crate::payload::Payload;
use crate::time::Time;

const LOOKUP_ADDRESS: &str = "_$qd.addr_lookup";
const CREDIT: u32 = 250;
/// The rest of a longer request or reply is discarded.
const MESSAGE_BYTES_MAX: usize = 16 * 1024;

#[derive(Clone, Copy)]
enum Purpose {
    /// On an interior, with the router's own link for the replies.
    Server(LinkId),
    /// On an edge.
    Requests,
    Replies,
}

pub(super) struct ServiceLink {
    purpose: Purpose,
    partial: Vec<u8>,
}

impl Dispatch {
    fn add_service_link(&mut self, id: ConnectionId, link: LinkHandle, purpose: Purpose) -> Option<()> {
        self.routed_links(id)?.services.insert(link, ServiceLink { purpose, partial: Vec::new() });
        self.noting(id)?.grant(link, CREDIT, false);
        Some(())
    }

    fn service_link(&mut self, id: ConnectionId, link: LinkHandle) -> Option<&mut ServiceLink> {
        find(&mut self.peers, id)?.routed.as_mut()?.services.get_mut(&link)
    }

    /// Returns `None` if the batch is not on a service link.
    pub(super) fn service_run(&mut self, id: ConnectionId, run: &Run, now: Time) -> Option<()> {
        match run {
            Run::Arrived(run) => {
                self.service_link(id, run.link)?;
                for item in std::mem::take(&mut self.runs.arrived) {
                    let transfer = self.noting(id)?.transfer_of(run, &item);
                    self.service_frame(id, run.link, transfer.wire, &transfer.payload, false, now);
                }
            }
            Run::Credit { link, .. } => {
                self.service_link(id, *link)?;
                self.send_uplink_requests();
            }
            Run::Settled(_) => return None,
        }
        Some(())
    }

    /// Returns `None` if the general path must see the event.
    pub(super) fn service_event(&mut self, id: ConnectionId, event: &Event, now: Time) -> Option<()> {
        match *event {
            Event::Transfer(ref first) => {
                self.service_frame(id, first.link, first.wire, &first.payload, first.more, now)?
            }
            Event::TransferMore { link, wire, ref payload, more, .. } => {
                self.service_frame(id, link, wire, payload, more, now)?
            }
            Event::TransferAborted { link, .. } | Event::SenderDrained { link, .. } => {
                self.service_link(id, link)?.partial.clear();
                let engine = self.noting(id)?;
                engine.grant(link, CREDIT.saturating_sub(engine.link_credit(link)), false);
            }
            Event::Credit { link, .. } | Event::PayloadSent { link, .. } | Event::Refused { link, .. } => {
                self.service_link(id, link)?;
                self.send_uplink_requests();
            }
            Event::LinkAnswered { link, .. } => {
                let purpose = self.service_link(id, link)?.purpose;
                if let (Some(reply), Purpose::Replies) = (self.noting(id)?.take_attach_reply(link), purpose) {
                    self.set_reply_address(reply.source().and_then(|source| source.address));
                }
            }
            Event::SessionWritable { .. } => {
                self.send_uplink_requests();
                return None;
            }
            Event::LinkEnded { link, .. } => {
                match self.routed_links(id)?.services.remove(&link)?.purpose {
                    Purpose::Server(replies) => self.own_link_ended(replies, now),
                    Purpose::Requests | Purpose::Replies => self.client_link_ended(id, link, now),
                }
                return None;
            }
            _ => return None,
        }
        Some(())
    }

    fn service_frame(
        &mut self,
        id: ConnectionId,
        link: LinkHandle,
        wire: WireDelivery,
        payload: &Payload,
        more: bool,
        now: Time,
    ) -> Option<()> {
        let ServiceLink { purpose, partial } = self.service_link(id, link)?;
        partial
            .extend(payload.ranges().iter().flat_map(|range| range.as_slice()).take(MESSAGE_BYTES_MAX - partial.len()));
        if !more {
            let outcome = match (*purpose, std::mem::take(partial)) {
                (Purpose::Server(replies), request) => self.serve_lookup(id, replies, &request, now),
                (_, reply) => {
                    self.handle_uplink_reply(id, &reply, now);
                    State::ACCEPTED
                }
            };
            let engine = self.engine(id)?;
            engine.dispose_incoming(wire, Some(outcome), true);
            engine.grant(link, 1, false);
        }
        self.noting(id)?.payload_released(wire.session, payload.len());
        Some(())
    }
}
