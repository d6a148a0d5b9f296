//! Links: attach, acceptance and refusal, stealing, detach.
//!
//! A handle that we detached stays taken in its session until the peer's detach: what was in flight meanwhile is
//! swallowed (section 2.6.4 ff.).

use super::connection::{Engine, Queued};
use super::fault::{self, Violation};
use super::outgoing::Sending;
use super::session::Slot;
use super::*;
use crate::ids::{LinkHandle, LinkId, SessionNumber};
use crate::limits::{LINK_BYTES, LINK_NAME_BYTES_MAX, LINK_PLACE_BYTES};
use crate::outcome::{Fault, Scope};
use crate::wire::error::Error;
use crate::wire::performative::{self as wire, Performative, Role};
use crate::wire::terminus::{AnyTarget, Source};
use std::sync::Arc;

/// A flow is pressing when the sender knows nothing of more than this part of its credit.
const UNTOLD_PART: u32 = 4;
/// And goes with other output when it knows nothing of more than this part.
const UNTOLD_PART_RIDING: u32 = 16;

/// Places for events that stay when no link is left.
const QUEUE_KEPT_MAX: usize = 64;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum LinkState {
    /// The driver has still to accept or refuse it.
    Announced,
    /// We attached it; the peer has still to.
    Pending,
    Attached,
    /// Over; here only until its `LinkEnded` is out.
    Ended,
}

/// `S`: what it is sending; see `moving.rs` for the one that sends nothing.
pub(super) struct Link<S = Box<Sending>> {
    pub state: LinkState,
    pub direction: Direction,
    pub token: Option<LinkId>,
    /// Our channel of its session.
    pub channel: u16,
    pub local_handle: u32,
    pub remote_handle: u32,
    pub name: Arc<str>,
    /// A flow of this link is to be written.
    pub flow_due: bool,
    /// That flow can't wait until something else is written.
    pub flow_pressing: bool,
    /// Of the receiver's last flow (outgoing), or asked of the sender and not answered (incoming).
    pub drain: bool,
    /// In one of its session's lists of links that wait for room (`Session::blocked`, `blocked_unbegun`), once at most.
    pub waits: bool,
    /// Deliveries of it in its session's unsettled map.
    pub unsettled: u32,
    /// Deliveries that began on it, as the sender counts them (section 2.6.7).
    pub delivery_count: u32,
    /// Incoming: credit that the sender has left. Outgoing: see `limit`.
    pub credit: u32,
    /// Incoming: the part of it that no flow has told.
    pub credit_untold: u32,
    /// Incoming: the credit that its session's `Demand` counts for it.
    pub credit_counted: u32,
    /// Incoming: we confirmed rcv-settle-mode `second`, so outcomes go out unsettled and the sender settles.
    pub settles_second: bool,
    /// Outgoing: the delivery-count up to which the receiver gave credit.
    pub limit: u32,
    /// Outgoing: the receiver sent a flow, so `limit` means something.
    pub flow_seen: bool,
    /// Bytes of the largest message that its receiver takes: this side or, of an outgoing link, the peer. `u64::MAX`: any.
    pub max_message_size: u64,
    /// Incoming: the delivery of which more frames are to come.
    pub partial: Option<Box<Partial>>,
    /// Outgoing: the delivery that is not completely in the output.
    pub sending: Option<S>,
    /// What the peer's attach said, for the answer; gone with it. After `open_link`: the peer's reply.
    pub asked: Option<Box<AttachFields>>,
    pub relay: Option<Box<super::relay::Relay>>,
    /// The state in the first transfer of the last incoming delivery, until the driver takes it.
    pub transfer_state: Option<Box<[u8]>>,
}

/// A delivery that arrives in several frames.
pub(super) struct Partial {
    pub delivery_id: u32,
    pub message_format: u32,
    pub tag_len: u8,
    pub tag: [u8; crate::limits::DELIVERY_TAG_BYTES_MAX],
    pub settled: bool,
    pub bytes: u64,
}

/// A max-message-size, where absent and 0 mean that there is none (section 2.7.3).
pub(super) fn size_limit(bytes: u64) -> u64 {
    if bytes == 0 {
        u64::MAX
    } else {
        bytes
    }
}

impl Link {
    /// Ours to attach: nothing was sent or granted on it yet.
    pub(super) fn new(
        direction: Direction,
        channel: u16,
        local_handle: u32,
        name: Arc<str>,
        settings: &Settings,
    ) -> Link {
        Link {
            state: LinkState::Pending,
            direction,
            token: None,
            channel,
            local_handle,
            remote_handle: 0,
            name,
            flow_due: false,
            flow_pressing: false,
            drain: false,
            waits: false,
            unsettled: 0,
            delivery_count: settings.initial_serial,
            credit: 0,
            credit_untold: 0,
            credit_counted: 0,
            settles_second: false,
            limit: settings.initial_serial,
            flow_seen: false,
            max_message_size: match direction {
                Direction::Incoming => size_limit(settings.max_message_size),
                Direction::Outgoing => u64::MAX,
            },
            partial: None,
            sending: None,
            asked: None,
            relay: None,
            transfer_state: None,
        }
    }

    /// How many deliveries the receiver takes of us now.
    #[inline]
    pub(super) fn credit_left(&self) -> u32 {
        serial::ahead(self.delivery_count, self.limit)
    }

    /// Whether a flow has to go now. Credit that comes back piecemeal waits for other output, which its outcomes are as a
    /// rule, while the sender knows of most of what it has.
    #[inline]
    pub(super) fn is_flow_pressing(&self) -> bool {
        self.flow_pressing || self.credit_untold > self.credit / UNTOLD_PART
    }

    /// Whether a flow is to go with output that goes in any case: not for each delivery, however little credit there is.
    #[inline]
    pub(super) fn is_flow_riding(&self) -> bool {
        self.credit_untold > (self.credit / UNTOLD_PART_RIDING).max(1) || self.is_flow_pressing()
    }

    /// Whether more frames of this delivery are to come.
    #[inline]
    pub(super) fn is_arriving(&self, delivery_id: u32) -> bool {
        self.partial.as_ref().is_some_and(|partial| partial.delivery_id == delivery_id)
    }

    /// Deliveries to the receiver, as routing counts them: with one that waits for credit in the engine.
    #[inline]
    pub(super) fn counted(&self) -> u32 {
        let held = u32::from(self.sending.as_ref().is_some_and(|sending| sending.delivery_id.is_none()));
        self.delivery_count.wrapping_add(held)
    }

    /// The event that tells the receiver's credit.
    pub(super) fn credit_event(&self, link: LinkHandle) -> Event {
        Event::Credit { link, delivery_count: self.counted(), limit: self.limit, drain: self.drain }
    }

    /// A relayed link whose detach is out: nothing more may be written for its handle.
    #[inline]
    pub(super) fn is_detaching(&self) -> bool {
        self.relay.as_ref().is_some_and(|relay| relay.detach_sent)
    }

    pub(super) fn role(&self) -> Role {
        match self.direction {
            Direction::Incoming => Role::Receiver,
            Direction::Outgoing => Role::Sender,
        }
    }
}

/// From the peer.
impl Engine {
    pub(super) fn on_attach(&mut self, remote_channel: u16, attach: &wire::Attach<'_>) -> Result<(), Violation> {
        let Some(channel) = self.mapped(remote_channel)? else { return Ok(()) };
        if attach.handle > self.settings.handle_max {
            return Err(Violation::connection(fault::FRAMING_ERROR, "a handle is beyond handle-max"));
        }
        if self.detached > self.settings.links_max {
            // A peer that answers no detach: each refused link would keep a handle of its session for ever.
            return Err(Violation::connection(fault::RESOURCE_LIMIT_EXCEEDED, "too many detaches are not answered"));
        }
        let direction = if attach.role.is_receiver() { Direction::Outgoing } else { Direction::Incoming };
        let Some(session) = self.session_mut(channel) else { return Ok(()) };
        if session.handles.get(attach.handle).is_some() {
            return Err(Violation::session(channel, fault::HANDLE_IN_USE, "the handle is attached"));
        }
        if let Some(pending) = session.take_pending(attach.name, direction) {
            return self.on_attach_answer(channel, pending, attach);
        }
        let terminus = terminus_of(direction, attach)?;
        let Some(session) = self.session_mut(channel) else { return Ok(()) };
        let Some(local_handle) = session.take_local_handle() else {
            return Err(Violation::session(channel, fault::RESOURCE_LIMIT_EXCEEDED, "no handle is left for our end"));
        };
        let name: Arc<str> = attach.name.into();
        let key = (name.clone(), attach.role.is_receiver());
        // The previous link of this name must be gone before the new one is answered.
        self.answer_detach(channel, &key, None);
        if let Some(&old) = self.names.get(&key) {
            let error = Error::new(fault::STOLEN, "another link of this name was attached");
            self.detach_link(old, true, Some(&error));
        }
        let initial = self.settings.initial_serial;
        let link = self.links.insert(Link {
            state: LinkState::Announced,
            remote_handle: attach.handle,
            delivery_count: match direction {
                Direction::Incoming => attach.initial_delivery_count.unwrap_or(0),
                Direction::Outgoing => initial,
            },
            max_message_size: match direction {
                Direction::Incoming => size_limit(self.settings.max_message_size),
                Direction::Outgoing => size_limit(attach.max_message_size.unwrap_or(0)),
            },
            asked: Some(Box::new(AttachFields::from_wire(attach))),
            ..Link::new(direction, channel, local_handle, name, &self.settings)
        });
        self.count_link(key.0.len());
        self.names.insert(key, link);
        if let Some(session) = self.session_mut(channel) {
            session.handles.insert(attach.handle, Slot::Link(link));
            session.handles_used = session.handles_used.max(attach.handle.saturating_add(1));
        }
        if let Some(fault) = self.attach_fault(attach) {
            self.refuse_link(link, &fault);
            return Ok(());
        }
        let attach = Box::new(remote_attach(channel, direction, terminus, attach));
        self.due.queue.push_back(Queued::Event(Event::Attached { link, attach }));
        Ok(())
    }

    /// What forbids a link, whatever it is for.
    fn attach_fault(&self, attach: &wire::Attach<'_>) -> Option<Fault> {
        if self.links.len() > self.settings.links_max {
            return Some(Fault::link(fault::RESOURCE_LIMIT_EXCEEDED, "the connection has too many links"));
        }
        if self.settings.memory.is_full() {
            return Some(Fault::link(fault::RESOURCE_LIMIT_EXCEEDED, "the router has no memory left for another link"));
        }
        let too_long = attach.name.len() > LINK_NAME_BYTES_MAX;
        too_long.then(|| Fault::link(fault::INVALID_FIELD, "the link's name is too long"))
    }

    pub(super) fn on_detach(&mut self, remote_channel: u16, detach: &wire::Detach<'_>) -> Result<(), Violation> {
        let Some(channel) = self.mapped(remote_channel)? else { return Ok(()) };
        let Some(session) = self.session_mut(channel) else { return Ok(()) };
        match session.handles.remove(detach.handle) {
            None => {
                return Err(Violation::session(channel, fault::UNATTACHED_HANDLE, "detach of an unattached handle"))
            }
            Some(Slot::Detached { local_handle }) => {
                session.give_local_handle(local_handle);
                session.detached -= 1;
                self.detached -= 1;
            }
            Some(Slot::Link(link)) => {
                let error = detach.error.as_ref().map(remote_error);
                let Some(local_handle) = self.links.get(link).map(|link| link.local_handle) else { return Ok(()) };
                self.write_dispositions(channel);
                self.write_unanswered_attach(link);
                if !self.keep_detach(link, detach) {
                    let answer = wire::Detach { handle: local_handle, closed: detach.closed, error: None };
                    self.write_frame(channel, &Performative::Detach(answer));
                    if let Some(session) = self.session_mut(channel) {
                        session.give_local_handle(local_handle);
                    }
                }
                self.forget_unsettled(link);
                self.end_link(link, detach.closed, error);
            }
        }
        Ok(())
    }
}

/// Commands.
impl Engine {
    /// Accepts an attach. `token` is handed back by `link_token` and `LinkEnded`.
    pub fn accept_link(&mut self, link: LinkHandle, token: LinkId, answer: LinkAnswer<'_>) {
        if self.is_unbound(link) {
            return self.bind_link(link, token);
        }
        let Some(state) = self.links.get_mut(link).filter(|link| link.state == LinkState::Announced) else { return };
        state.settles_second = answer.receiver_settle_mode == ReceiverSettleMode::Second;
        let asked = state.asked.take().unwrap_or_default();
        let mut fields = AttachFields {
            sender_settle_mode: answer.sender_settle_mode,
            receiver_settle_mode: answer.receiver_settle_mode,
            source: asked.source,
            target: asked.target,
            max_message_size: answer.max_message_size.unwrap_or(0),
            ..AttachFields::default()
        };
        match (answer.dynamic_address, state.direction) {
            (None, _) => {}
            (address, Direction::Incoming) => fields.set_target_address(address),
            (address, Direction::Outgoing) => fields.set_source_address(address),
        }
        self.answer_link(link, token, &fields);
    }

    /// Refuses an attach: an attach with a null terminus at our end, then detach(closed, error) (section 2.6.3). No
    /// `LinkEnded` follows.
    pub fn refuse_link(&mut self, link: LinkHandle, fault: &Fault) {
        if self.is_unbound(link) {
            return self.detach(link, fault);
        }
        if !self.links.get(link).is_some_and(|link| link.state == LinkState::Announced) {
            return;
        }
        self.write_detach(link, true, Some(&Error::new(fault.condition, &fault.description)));
        self.free_name(link);
        self.remove_link(link);
    }

    /// Ends a link, or what the fault's scope says: detach(closed, error). `LinkEnded` follows.
    pub fn detach(&mut self, link: LinkHandle, fault: &Fault) {
        let Some(channel) = self.links.get(link).map(|link| link.channel) else { return };
        let error = Error::new(fault.condition, &fault.description);
        match fault.scope {
            Scope::Link => self.detach_link(link, true, Some(&error)),
            Scope::Session => self.end_session(channel, Some(&error)),
            Scope::Connection => self.close(Some(fault)),
        }
    }
}

impl Engine {
    /// Our detach. The link is over; its handle is free when the peer answers.
    pub(super) fn detach_link(&mut self, link: LinkHandle, closed: bool, error: Option<&Error<'_>>) {
        self.write_detach(link, closed, error);
        self.end_link(link, closed, None);
    }

    /// Writes a detach; what the session knows of the link is gone.
    fn write_detach(&mut self, link: LinkHandle, closed: bool, error: Option<&Error<'_>>) {
        let Some(state) = self.links.get(link).filter(|link| link.state != LinkState::Ended) else { return };
        let (channel, local_handle, remote_handle) = (state.channel, state.local_handle, state.remote_handle);
        let (is_pending, is_detaching) = (state.state == LinkState::Pending, state.is_detaching());
        self.write_dispositions(channel);
        self.write_unanswered_attach(link);
        let detach = wire::Detach { handle: local_handle, closed, error: error.copied() };
        if !is_detaching {
            self.write_frame(channel, &Performative::Detach(detach));
        }
        if is_pending {
            return self.forget_pending(channel, link);
        }
        if let Some(slot) = self.session_mut(channel).and_then(|session| session.handles.get_mut(remote_handle)) {
            *slot = Slot::Detached { local_handle };
            self.note_detached(channel);
        }
        self.forget_unsettled(link);
    }

    pub(super) fn note_detached(&mut self, channel: u16) {
        if let Some(session) = self.session_mut(channel) {
            session.detached += 1;
            self.detached += 1;
        }
    }

    /// A detach has to follow an attach, also where the driver gave no answer yet.
    pub(super) fn write_unanswered_attach(&mut self, link: LinkHandle) {
        let Some(state) = self.links.get_mut(link).filter(|link| link.state == LinkState::Announced) else { return };
        let asked = state.asked.take();
        let (source, target) = asked.map_or((None, None), |asked| (asked.source, asked.target));
        let incoming = state.direction == Direction::Incoming;
        let (channel, name) = (state.channel, state.name.clone());
        let attach = wire::Attach {
            name: &name,
            handle: state.local_handle,
            role: state.role(),
            source: source.as_deref().filter(|_| incoming),
            target: target.as_deref().filter(|_| !incoming),
            initial_delivery_count: (!incoming).then_some(state.delivery_count),
            ..wire::Attach::default()
        };
        self.write_frame(channel, &Performative::Attach(attach));
    }

    /// Marks a link as over and queues its event. Its session's part is the caller's.
    pub(super) fn end_link(&mut self, link: LinkHandle, closed: bool, error: Option<Box<RemoteError>>) {
        let Some(state) = self.links.get_mut(link).filter(|link| link.state != LinkState::Ended) else { return };
        state.state = LinkState::Ended;
        state.asked = None;
        let channel = state.channel;
        let (sending, waits) = (state.sending.take(), std::mem::take(&mut state.waits));
        let was_arriving = state.partial.take().is_some();
        if let Some(Some(session)) = self.sessions.get_mut(usize::from(channel)) {
            session.arriving = session.arriving.saturating_sub(was_arriving.into());
            session.streams -= u32::from(sending.as_ref().is_some_and(|sending| sending.is_stream));
            session.demand.replace_credit(&mut state.credit_counted, 0);
        }
        if let Some(event) = sending.as_ref().and_then(|sending| sending.last_word(link)) {
            self.due.queue.push_back(Queued::Event(event));
        }
        if waits {
            self.sweep_blocked(channel);
        }
        self.free_name(link);
        self.due.queue.push_back(Queued::Ended { link, closed, error });
    }

    /// A link that waited for room is over: its place in the session's list is found empty when its turn comes, or swept.
    fn sweep_blocked(&mut self, channel: u16) {
        let Some(Some(session)) = self.sessions.get_mut(usize::from(channel)) else { return };
        session.blocked_stale += 1;
        if is_worth_sweeping(session.blocked_stale, session.blocked.len() + session.blocked_unbegun.len()) {
            let waits = |link: &LinkHandle| self.links.get(*link).is_some_and(|link| link.waits);
            session.blocked.retain(waits);
            session.blocked_unbegun.retain(waits);
            session.blocked_stale = 0;
            session.blocked.shrink_to(SWEPT_MIN as usize);
        }
    }

    /// A link counts against the router's memory, its name twice.
    pub(super) fn count_link(&mut self, name_bytes: usize) {
        if self.links.len() > self.held.link_places {
            self.held.link_places = self.links.len();
            self.held.keep(LINK_PLACE_BYTES);
        }
        self.held.keep(LINK_BYTES - LINK_PLACE_BYTES + 2 * name_bytes);
    }

    /// Its place stays for the next one while there are others, and counts.
    pub(super) fn remove_link(&mut self, link: LinkHandle) -> Option<Link> {
        let link = self.links.remove(link)?;
        self.held.let_go(LINK_BYTES - LINK_PLACE_BYTES + 2 * link.name.len());
        if self.links.is_empty() {
            self.drop_places();
        }
        Some(link)
    }

    /// No link is left, nor what waited for one.
    fn drop_places(&mut self) {
        self.links.shrink();
        self.flows = Vec::new();
        self.due.queue.shrink_to(QUEUE_KEPT_MAX);
        let places = std::mem::take(&mut self.held.link_places);
        self.held.let_go(places * LINK_PLACE_BYTES);
    }

    fn free_name(&mut self, link: LinkHandle) {
        let Some(state) = self.links.get(link) else { return };
        let key = (state.name.clone(), state.direction == Direction::Outgoing);
        if self.names.get(&key) == Some(&link) {
            self.names.remove(&key);
        }
    }

    /// What the peer says of a link's deliveries reaches nobody any more. They leave their places to others, but stay in the
    /// session's map until there are more of their kind than live ones: swept out then, each costs O(1), whatever else is
    /// in the map, and the map has at most twice what is bounded, or a few more.
    fn forget_unsettled(&mut self, link: LinkHandle) {
        let Some(state) = self.links.get_mut(link) else { return };
        let left = std::mem::take(&mut state.unsettled);
        if left == 0 {
            return;
        }
        let (channel, direction) = (state.channel, state.direction);
        let Some(Some(session)) = self.sessions.get_mut(usize::from(channel)) else { return };
        let links = &self.links;
        // The link at hand ends now.
        let is_live =
            |other: LinkHandle| other != link && links.get(other).is_some_and(|l| l.state != LinkState::Ended);
        match direction {
            Direction::Incoming => {
                session.incoming_stale += left;
                if is_worth_sweeping(session.incoming_stale, session.incoming.len()) {
                    session.incoming.retain(|delivery| is_live(delivery.link));
                    session.incoming_stale = 0;
                }
                if session.is_incoming_window_low() {
                    Self::mark_dirty(&mut self.dirty, channel, session);
                }
            }
            Direction::Outgoing => {
                session.outgoing_stale += left;
                if is_worth_sweeping(session.outgoing_stale, session.outgoing.len()) {
                    session.outgoing.retain(|delivery| is_live(delivery.link));
                    session.outgoing_stale = 0;
                }
                self.wait_for_output(channel);
            }
        }
    }
}

/// Fewer stale entries than that aren't worth a look.
const SWEPT_MIN: u32 = 64;

/// Stale entries are swept out when they are the greater part, so that a sweep is paid for by what it takes away.
fn is_worth_sweeping(stale: u32, all: usize) -> bool {
    stale >= SWEPT_MIN && stale as usize * 2 >= all
}

pub(super) fn remote_error(error: &Error<'_>) -> Box<RemoteError> {
    Box::new(RemoteError {
        condition: error.condition.to_owned(),
        description: error.description.unwrap_or_default().to_owned(),
    })
}

pub(super) fn terminus_of(direction: Direction, attach: &wire::Attach<'_>) -> Result<Terminus, Violation> {
    // Both ends are checked, since both are echoed.
    let source = attach.source.map(Source::decode).transpose()?;
    let target = attach.target.map(AnyTarget::decode).transpose()?;
    Ok(match (direction, source, target) {
        (Direction::Outgoing, Some(source), _) => {
            Terminus::Node { address: source.address.map(str::to_owned), dynamic: source.dynamic }
        }
        (Direction::Incoming, _, Some(AnyTarget::Target(target))) => {
            Terminus::Node { address: target.address.map(str::to_owned), dynamic: target.dynamic }
        }
        (Direction::Incoming, _, Some(AnyTarget::Coordinator(_))) => Terminus::Coordinator,
        _ => Terminus::Absent,
    })
}

pub(super) fn remote_attach(
    channel: u16,
    direction: Direction,
    terminus: Terminus,
    attach: &wire::Attach<'_>,
) -> RemoteAttach {
    RemoteAttach {
        name: attach.name.to_owned(),
        session: SessionNumber(channel),
        direction: Some(direction),
        sender_settle_mode: sender_mode_from_wire(attach.snd_settle_mode),
        receiver_settle_mode: receiver_mode_from_wire(attach.rcv_settle_mode),
        terminus,
        source_encoded: attach.source.map(Into::into),
        target_encoded: attach.target.map(Into::into),
        max_message_size: attach.max_message_size.unwrap_or(0),
    }
}

pub(super) fn sender_mode_to_wire(mode: SenderSettleMode) -> wire::SenderSettleMode {
    match mode {
        SenderSettleMode::Unsettled => wire::SenderSettleMode::Unsettled,
        SenderSettleMode::Settled => wire::SenderSettleMode::Settled,
        SenderSettleMode::Mixed => wire::SenderSettleMode::Mixed,
    }
}

pub(super) fn receiver_mode_to_wire(mode: ReceiverSettleMode) -> wire::ReceiverSettleMode {
    match mode {
        ReceiverSettleMode::First => wire::ReceiverSettleMode::First,
        ReceiverSettleMode::Second => wire::ReceiverSettleMode::Second,
    }
}

pub(super) fn sender_mode_from_wire(mode: wire::SenderSettleMode) -> SenderSettleMode {
    match mode {
        wire::SenderSettleMode::Unsettled => SenderSettleMode::Unsettled,
        wire::SenderSettleMode::Settled => SenderSettleMode::Settled,
        wire::SenderSettleMode::Mixed => SenderSettleMode::Mixed,
    }
}

pub(super) fn receiver_mode_from_wire(mode: wire::ReceiverSettleMode) -> ReceiverSettleMode {
    match mode {
        wire::ReceiverSettleMode::First => ReceiverSettleMode::First,
        wire::ReceiverSettleMode::Second => ReceiverSettleMode::Second,
    }
}
