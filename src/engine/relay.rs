//! Relayed links: one end of a link whose real endpoint is another peer.
//!
//! A relayed link keeps delivery tags and transfer states, lets its credit be reduced, and leaves the answer to a
//! detach to the driver. After `send_detach` it lives on until the peer detaches too.

use super::connection::Engine;
use super::input::usual_frame;
use super::link::LinkState;
use super::outgoing::{has_room, number};
use super::{Direction, Sent};
use crate::ids::{DeliveryId, LinkHandle, LinkId, SessionNumber};
use crate::limits::{COPY_BYTES_MAX, DELIVERY_TAG_BYTES_MAX};
use crate::payload::{Payload, Range};
use crate::wire::error::Error;
use crate::wire::frame::HEADER_BYTES;
use crate::wire::performative::{self as wire, Performative, Whole};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The largest state on a relayed transfer. With it a transfer still fits the smallest frame.
pub(super) const STATE_BYTES_MAX: usize = 384;
/// An upper bound on a frame header with a tagged transfer, or with a detach apart from its error.
const HEAD_BYTES_MAX: usize = 80;

/// The fields of a delivery's first transfer that pass end to end.
#[derive(Clone, Debug, Default)]
pub(crate) struct DeliveryHead {
    tag: [u8; DELIVERY_TAG_BYTES_MAX],
    tag_len: u8,
    /// As encoded; usually a transactional state.
    pub state: Option<Box<[u8]>>,
    pub message_format: u32,
    pub settled: bool,
}

impl DeliveryHead {
    /// The transfer's tag must have been checked for length.
    pub(super) fn of(transfer: &wire::Transfer<'_>) -> DeliveryHead {
        let (mut tag, given) = ([0; DELIVERY_TAG_BYTES_MAX], transfer.delivery_tag.unwrap_or_default());
        tag[..given.len()].copy_from_slice(given);
        DeliveryHead {
            tag,
            tag_len: given.len() as u8,
            state: transfer.state.map(Into::into),
            message_format: transfer.message_format.unwrap_or(0),
            settled: transfer.settled.unwrap_or(false),
        }
    }

    pub(super) fn tag(&self) -> &[u8] {
        &self.tag[..self.tag_len.into()]
    }

    /// Takes the first delivery off the frames of an `Arrivals` batch: its delivery-id, head and payload.
    pub(crate) fn split_first(frames: &mut Range) -> Option<(u32, DeliveryHead, Range)> {
        let (transfer, start, end) = first_transfer(frames.as_slice())?;
        let first = (transfer.delivery_id?, DeliveryHead::of(&transfer), frames.slice(start, end));
        frames.advance(end);
        Some(first)
    }
}

/// The first transfer of a batch, and where its payload starts and ends.
#[inline(always)]
fn first_transfer(frames: &[u8]) -> Option<(wire::Transfer<'_>, usize, usize)> {
    let (_, size) = usual_frame(frames, u32::MAX)?;
    let body = &frames[HEADER_BYTES..size];
    let whole = Whole::read(body)?;
    let transfer = wire::Transfer {
        delivery_id: Some(whole.delivery_id),
        delivery_tag: Some(whole.tag(body)),
        message_format: Some(whole.message_format),
        settled: whole.settled.then_some(true),
        ..wire::Transfer::default()
    };
    Some((transfer, HEADER_BYTES + whole.length, size))
}

/// The fields of a detach that pass end to end.
#[derive(Clone, Debug)]
pub(crate) struct DetachFields {
    pub closed: bool,
    error: Option<Box<[u8]>>,
}

impl DetachFields {
    pub fn with_error(closed: bool, condition: &str, description: &str) -> DetachFields {
        DetachFields { closed, error: Some(Error::new(condition, description).to_vec().into()) }
    }

    /// The error, shortened to what a frame of this size can hold.
    fn error(&self, frame_bytes: usize) -> Option<Error<'_>> {
        let error = Error::decode(self.error.as_deref()?).ok()?;
        let forms = [
            error,
            Error { info: None, ..error },
            Error::new(error.condition, ""),
            Error::new("amqp:frame-size-too-small", ""),
        ];
        forms.into_iter().find(|form| form.to_vec().len() + HEAD_BYTES_MAX <= frame_bytes)
    }
}

#[derive(Default)]
pub(super) struct Relay {
    /// Of the delivery that arrived last, or that is being sent.
    pub head: DeliveryHead,
    /// Credit that was taken back. The sender may have used it before it heard so.
    pub revoked: u32,
    pub detach_sent: bool,
}

/// A session's detaches from the peer that the driver has not finished, by link name and whether we send.
pub(super) type Detaches = BTreeMap<(Arc<str>, bool), ReceivedDetach>;

pub(super) struct ReceivedDetach {
    link: LinkHandle,
    fields: DetachFields,
    /// Our handle, unless we detached first.
    unanswered: Option<u32>,
}

/// Identifies a relayed link, also after its `LinkEnded`.
pub(crate) struct RelayedLink {
    pub handle: LinkHandle,
    pub session: SessionNumber,
    pub direction: Direction,
    pub name: Arc<str>,
}

impl RelayedLink {
    fn key(&self) -> (Arc<str>, bool) {
        (self.name.clone(), self.direction == Direction::Outgoing)
    }
}

impl Engine {
    /// Makes a link relayed. Call it before the attach is answered, by either side.
    pub(crate) fn relay_link(&mut self, handle: LinkHandle) -> Option<RelayedLink> {
        let link = self.links.get_mut(handle)?;
        link.relay = Some(Box::default());
        Some(RelayedLink {
            handle,
            session: SessionNumber(link.channel),
            direction: link.direction,
            name: link.name.clone(),
        })
    }

    /// The tokens of a session's links.
    pub(crate) fn session_tokens(&self, session: SessionNumber) -> impl Iterator<Item = LinkId> + '_ {
        let session = self.sessions.get(usize::from(session.0)).and_then(Option::as_deref);
        session.into_iter().flat_map(|session| session.handles.values()).filter_map(|slot| match slot {
            super::session::Slot::Link(link) => self.link_token(*link),
            super::session::Slot::Detached { .. } => None,
        })
    }

    /// Any open session, for a peer that allows no further one.
    pub(crate) fn any_session(&self) -> Option<SessionNumber> {
        let channel =
            self.sessions.iter().rposition(|session| session.as_ref().is_some_and(|session| !session.end_sent))?;
        Some(SessionNumber(channel as u16))
    }

    /// The head of the delivery that `Event::Transfer` just announced.
    pub(crate) fn take_delivery_head(&mut self, link: LinkHandle) -> DeliveryHead {
        let relay = self.links.get_mut(link).and_then(|link| link.relay.as_mut());
        relay.map(|relay| std::mem::take(&mut relay.head)).unwrap_or_default()
    }

    /// Sets the sender's credit on an incoming link, up or down.
    pub(crate) fn set_credit(&mut self, link: LinkHandle, credit: u32, drain: bool) {
        let Some(state) = self.links.get_mut(link) else { return };
        let Some(relay) = &mut state.relay else { return };
        relay.revoked = relay.revoked.saturating_add(state.credit).saturating_sub(credit);
        if (state.credit, state.drain) != (credit, drain) {
            state.credit = credit;
            self.grant(link, 0, drain);
        }
    }

    /// Writes the leading deliveries of an `Arrivals` batch that fit now and takes them off `frames`. Returns how many.
    /// `token` maps a delivery-id in the batch to the id that events will carry.
    pub(crate) fn relay_batch(
        &mut self,
        link: LinkHandle,
        frames: &mut Range,
        token: impl Fn(u32) -> DeliveryId,
    ) -> u32 {
        let bounds = self.bounds();
        let is_ready = |link: &&mut super::link::Link| link.state == LinkState::Attached && link.sending.is_none();
        let Some(state) = self.links.get_mut(link).filter(is_ready).filter(|_| self.trace.is_none()) else { return 0 };
        let Some(Some(session)) = self.sessions.get_mut(usize::from(state.channel)) else { return 0 };
        // Links that already wait for room go first.
        let credit =
            if session.blocked.is_empty() && session.blocked_unbegun.is_empty() { state.credit_left() } else { 0 };
        let payload_max = state.max_message_size.min((self.remote.max_frame_size - HEAD_BYTES_MAX) as u64) as usize;
        let (bytes, mut at, mut count) = (frames.as_slice(), 0, 0);
        while count < credit && has_room(session, &self.output, bounds) {
            let Some((transfer, start, end)) = first_transfer(&bytes[at..]) else { break };
            let payload = &bytes[at + start..at + end];
            if !(1..=payload_max).contains(&payload.len()) {
                break;
            }
            let delivery = token(transfer.delivery_id.unwrap_or_default());
            let delivery_id = Some(number(session, state, link, delivery, transfer.settled.is_some()));
            let output = &mut *self.output;
            wire::Transfer { handle: state.local_handle, delivery_id, ..transfer }.encode_frame(
                &mut output.bytes,
                state.channel,
                payload.len(),
            );
            if payload.len() < COPY_BYTES_MAX {
                output.bytes.extend_from_slice(payload);
            } else {
                output.push_range(frames.slice(at + start, at + end));
            }
            session.remote_incoming_window -= 1;
            (at, count) = (at + end, count + 1);
        }
        session.next_outgoing_id = session.next_outgoing_id.wrapping_add(count);
        self.sends += u64::from(count);
        frames.advance(at);
        count
    }

    /// As `send`, with the original sender's tag and state.
    pub(crate) fn relay_delivery(
        &mut self,
        link: LinkHandle,
        delivery: DeliveryId,
        head: DeliveryHead,
        complete: bool,
        payload: Payload,
    ) -> Sent {
        let state = self.links.get_mut(link).filter(|link| link.state == LinkState::Attached);
        let Some((channel, Some(relay))) = state.map(|state| (state.channel, &mut state.relay)) else {
            return Sent::Whole { room: true };
        };
        let (message_format, settled) = (head.message_format, head.settled);
        relay.head = head;
        self.sends += 1;
        self.send_slowly(link, channel, delivery, message_format, settled, complete, payload)
    }

    /// Whether the link holds a delivery for which the receiver has taken back the credit.
    pub(crate) fn waits_for_credit(&self, link: LinkHandle) -> bool {
        let is_unbegun =
            |link: &super::link::Link| link.sending.as_ref().is_some_and(|sending| sending.waits_for_credit());
        self.links.get(link).is_some_and(|link| link.credit_left() == 0 && is_unbegun(link))
    }

    /// Writes the dispositions that were gathered, so that the next transfer cannot overtake them.
    pub(crate) fn flush_dispositions(&mut self) {
        for index in 0..self.dirty.len() {
            self.write_dispositions(self.dirty[index]);
        }
    }

    /// Detaches first. `LinkEnded` follows when the peer has answered.
    pub(crate) fn send_detach(&mut self, link: LinkHandle, fields: &DetachFields) {
        self.write_unanswered_attach(link);
        let Some(state) = self.links.get_mut(link).filter(|link| link.state != LinkState::Ended) else { return };
        if state.state == LinkState::Announced {
            state.state = LinkState::Attached;
        }
        state.sending.take_if(|sending| sending.delivery_id.is_none());
        if state.relay.as_mut().is_some_and(|relay| !std::mem::replace(&mut relay.detach_sent, true)) {
            let (channel, handle) = (state.channel, state.local_handle);
            self.write_relayed_detach(channel, handle, fields);
        }
    }

    /// The peer's detach, on `LinkEnded`. `None` if the link ended in another way.
    pub(crate) fn received_detach(&mut self, link: &RelayedLink) -> Option<DetachFields> {
        let received = self.session_mut(link.session.0)?.detaches.get(&link.key())?;
        (received.link == link.handle).then(|| received.fields.clone())
    }

    /// Answers the peer's detach, unless we detached first. Call it once for each link that has a `received_detach`.
    pub(crate) fn finish_detach(&mut self, link: &RelayedLink, answer: &DetachFields) {
        if self.received_detach(link).is_some() {
            self.answer_detach(link.session.0, &link.key(), Some(answer));
        }
    }

    pub(super) fn answer_detach(&mut self, channel: u16, key: &(Arc<str>, bool), answer: Option<&DetachFields>) {
        let Some(session) = self.session_mut(channel) else { return };
        let Some(ReceivedDetach { fields, unanswered: Some(handle), .. }) = session.detaches.remove(key) else {
            return;
        };
        session.give_local_handle(handle);
        let closed = fields.closed || answer.is_some_and(|answer| answer.closed);
        let error = answer.and_then(|answer| answer.error.clone());
        self.write_relayed_detach(channel, handle, &DetachFields { closed, error });
    }

    /// Keeps the peer's detach for the driver. Returns `false` if the link is not relayed.
    pub(super) fn keep_detach(&mut self, link: LinkHandle, detach: &wire::Detach<'_>) -> bool {
        let Some(state) = self.links.get(link).filter(|link| link.relay.is_some()) else { return false };
        let (channel, handle, is_answer) = (state.channel, state.local_handle, state.is_detaching());
        let key = (state.name.clone(), state.direction == Direction::Outgoing);
        let Some(session) = self.session_mut(channel) else { return false };
        if is_answer {
            session.give_local_handle(handle);
        }
        let fields = DetachFields { closed: detach.closed, error: detach.error.map(|error| error.to_vec().into()) };
        session.detaches.insert(key, ReceivedDetach { link, fields, unanswered: (!is_answer).then_some(handle) });
        true
    }

    fn write_relayed_detach(&mut self, channel: u16, handle: u32, fields: &DetachFields) {
        self.write_dispositions(channel);
        let detach = wire::Detach { handle, closed: fields.closed, error: fields.error(self.remote.max_frame_size) };
        self.write_frame(channel, &Performative::Detach(detach));
    }
}
