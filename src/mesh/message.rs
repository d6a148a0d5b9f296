//! Inter-shard messages that are not part of the public [`super::Note`] type.
//!
//! They travel in the same batches as notes and keep their order relative to them.

use crate::ids::{DeliveryId, Port};
use crate::outcome::State;

#[derive(Debug)]
pub(crate) enum Message {
    Batch(super::Batch),
    /// To an address's owner: a link attaches.
    Attach {
        port: Port,
        attaching: Box<super::parcel::Attaching>,
        binding: crate::routing::Binding,
    },
    LookupRequest(super::link_pair::LookupRequest),
    /// With the request's ticket.
    LookupAnswer(u64, super::link_pair::LookupAnswer),
    OnwardAttach(Box<super::link_pair::OnwardAttach>),
    /// For one half of a routed link, with `bytes` of payload.
    LinkPair {
        to: crate::ids::LinkId,
        signal: super::link_pair::Signal,
        bytes: u32,
    },
    Forwarding(super::Forwarding),
    EdgeRouting(crate::ids::ConnectionId, super::EdgeRouting),
    /// From an address's owner: a sender's disposition for a delivery whose consumer has not sent one yet.
    DisposeSent {
        port: Port,
        delivery: DeliveryId,
        state: Option<State>,
        settled: bool,
    },
}
