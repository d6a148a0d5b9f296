//! What only the side that connects does (sections 2.2, 5.3), and what either side does that begins sessions and attaches
//! links instead of answering the peer's.
//!
//! All that needs no answer to be sent is sent at once: without SASL the protocol header and the open, and a link's attach
//! behind its session's begin.

use super::connection::{Engine, Phase, Queued};
use super::fault::{self, Violation};
use super::link::{remote_attach, size_limit, terminus_of, Link, LinkState};
use super::session::{Pending, Session, Slot, OUTGOING_WINDOW};
use super::*;
use crate::ids::{LinkHandle, LinkId, SessionNumber};
use crate::outcome::Fault;
use crate::time::Time;
use crate::wire::performative::{self as wire, Performative};
use crate::wire::sasl::{self, SaslFrame};
use crate::wire::{PROTOCOL_HEADER_AMQP, PROTOCOL_HEADER_SASL};
use std::sync::Arc;

/// Making and getters.
impl Engine {
    /// The side that connects. `sasl`: through a SASL layer; then `Event::SaslMechanisms` comes first. Of the settings
    /// the ones about SASL mean nothing here.
    pub fn connect(settings: Arc<Settings>, sasl: bool, now: Time) -> Engine {
        let mut engine = Engine::new(settings, now);
        engine.initiate(sasl);
        engine
    }

    /// Makes a new engine the connecting side and writes its protocol header.
    pub(crate) fn initiate(&mut self, sasl: bool) {
        self.is_initiator = true;
        self.asks_for_sasl = sasl;
        if sasl {
            self.write_bytes(&PROTOCOL_HEADER_SASL);
        } else {
            self.write_bytes(&PROTOCOL_HEADER_AMQP);
            self.write_open();
        }
    }

    /// The protocol header that the peer answered with, where it isn't the one that we asked for: what it would speak.
    pub fn other_protocol(&self) -> Option<[u8; 8]> {
        self.other_protocol
    }

    /// Whether both sides opened, and neither closed.
    pub fn is_open(&self) -> bool {
        self.phase == Phase::Open
    }
}

/// From the peer.
impl Engine {
    /// The peer's protocol header; gives whether there is more to do now.
    pub(super) fn on_header_answered(&mut self, header: [u8; 8]) -> bool {
        let asks_for_sasl = self.asks_for_sasl && self.phase == Phase::Header;
        match (header, asks_for_sasl) {
            (PROTOCOL_HEADER_SASL, true) => self.phase = Phase::SaslMechanisms,
            (PROTOCOL_HEADER_AMQP, false) => self.phase = Phase::Opening,
            _ => {
                self.other_protocol = Some(header);
                let why = match header {
                    PROTOCOL_HEADER_SASL => "the peer asks for authentication (SASL)",
                    PROTOCOL_HEADER_AMQP => "the peer has no SASL layer",
                    // AMQP's TLS header, or a TLS alert record.
                    [b'A', b'M', b'Q', b'P', 2, ..] | [21, 3, ..] => {
                        "the peer requires TLS; use amqps://, or an sslProfile on a connector"
                    }
                    [b'A', b'M', b'Q', b'P', ..] => "the peer asks for another protocol",
                    _ => "the peer doesn't speak AMQP",
                };
                self.break_off(Fault::connection(fault::FRAMING_ERROR, why));
                return false;
            }
        }
        true
    }

    /// The exchange is over: the peer lets us in, or not.
    pub(super) fn on_sasl_outcome(&mut self, code: u8) {
        if code != sasl::CODE_OK {
            let why = match code {
                sasl::CODE_AUTH => "authentication failed",
                _ => "authentication failed for a reason at the peer's side",
            };
            return self.break_off(Fault::connection("amqp:unauthorized-access", why));
        }
        self.write_bytes(&PROTOCOL_HEADER_AMQP);
        self.write_open();
        self.phase = Phase::HeaderAfterSasl;
    }

    /// The peer's begin for a session of ours.
    pub(super) fn on_begin_answer(
        &mut self,
        remote_channel: u16,
        channel: u16,
        begin: &wire::Begin<'_>,
    ) -> Result<(), Violation> {
        let Some(session) = self.session_mut(channel).filter(|session| session.awaits_begin) else {
            return Err(Violation::connection(fault::NOT_ALLOWED, "begin answers a session that we did not begin"));
        };
        session.awaits_begin = false;
        session.next_incoming_id = begin.next_outgoing_id;
        session.remote_incoming_window = begin.incoming_window;
        session.remote_handle_max = begin.handle_max;
        self.channels.insert(remote_channel.into(), channel);
        self.wait_for_output(channel);
        Ok(())
    }

    /// The peer's attach for a link of ours.
    pub(super) fn on_attach_answer(
        &mut self,
        channel: u16,
        pending: Pending,
        attach: &wire::Attach<'_>,
    ) -> Result<(), Violation> {
        let link = pending.link.filter(|link| self.links.get(*link).is_some());
        let local_handle = pending.local_handle;
        let Some(session) = self.session_mut(channel) else { return Ok(()) };
        session.handles_used = session.handles_used.max(attach.handle.saturating_add(1));
        let Some(link) = link else {
            // We gave it up meanwhile.
            session.handles.insert(attach.handle, Slot::Detached { local_handle });
            self.note_detached(channel);
            return Ok(());
        };
        session.handles.insert(attach.handle, Slot::Link(link));
        let Some(state) = self.links.get_mut(link) else { return Ok(()) };
        state.state = LinkState::Attached;
        state.remote_handle = attach.handle;
        if state.direction == Direction::Incoming {
            state.delivery_count = attach.initial_delivery_count.unwrap_or(0);
        }
        if let Some(reply) = &mut state.asked {
            **reply = AttachFields::from_wire(attach);
            if state.direction == Direction::Outgoing {
                state.max_message_size = size_limit(reply.max_message_size);
            }
        }
        let (direction, token) = (state.direction, state.token.unwrap_or(LinkId { index: 0, generation: 0 }));
        if state.flow_due {
            self.flows.push(link);
        }
        // What is told is the peer's end, which is the one behind the other direction.
        let far = match direction {
            Direction::Incoming => Direction::Outgoing,
            Direction::Outgoing => Direction::Incoming,
        };
        let terminus = terminus_of(far, attach)?;
        let attach = Box::new(remote_attach(channel, direction, terminus, attach));
        self.due.queue.push_back(Queued::Event(Event::LinkAnswered { link, token, attach }));
        Ok(())
    }
}

/// Commands.
impl Engine {
    /// Chooses a mechanism, after `Event::SaslMechanisms`.
    pub fn sasl_init(&mut self, mechanism: &str, initial_response: Option<&[u8]>, hostname: Option<&str>) {
        if self.phase == Phase::SaslRest && self.is_initiator {
            self.write_sasl(&SaslFrame::Init(sasl::Init { mechanism, initial_response, hostname }));
            self.proceed(Phase::SaslOutcome);
        }
    }

    /// Answers a challenge.
    pub fn sasl_respond(&mut self, response: &[u8]) {
        if self.phase == Phase::SaslRest && self.is_initiator {
            self.write_sasl(&SaslFrame::Response(sasl::Response { response }));
            self.proceed(Phase::SaslOutcome);
        }
    }

    /// Begins a session, on a connection that is open. None: it isn't, or neither side has a channel left.
    pub fn begin_session(&mut self) -> Option<SessionNumber> {
        if self.phase != Phase::Open {
            return None;
        }
        let channel = self.free_channel()?;
        let initial_serial = self.settings.initial_serial;
        let window_bytes = self.settings.incoming_bytes_first();
        let mut session = Session::new(&wire::Begin::default(), window_bytes, initial_serial, &self.settings.memory);
        session.awaits_begin = true;
        self.place_session(channel, session);
        let begin = wire::Begin {
            next_outgoing_id: initial_serial,
            incoming_window: self.widen_window(channel),
            outgoing_window: OUTGOING_WINDOW,
            handle_max: self.settings.handle_max,
            ..wire::Begin::default()
        };
        self.write_frame(channel, &Performative::Begin(begin));
        Some(SessionNumber(channel))
    }

    /// Attaches a link; `LinkAnswered` follows, or `LinkEnded`. `token` is handed back with its events. A grant may follow
    /// at once, a delivery when the peer gave credit. None: the session is over, it has no handle left, or the name is in
    /// use.
    pub fn attach_link(&mut self, session: SessionNumber, token: LinkId, offer: &LinkOffer<'_>) -> Option<LinkHandle> {
        let link = self.add_pending_link(session, token, offer.name, offer.direction).ok()?;
        let fields = AttachFields {
            sender_settle_mode: offer.sender_settle_mode,
            receiver_settle_mode: offer.receiver_settle_mode,
            ..AttachFields::new(&offer.source, &offer.target)
        };
        self.write_attach(link, &fields);
        Some(link)
    }

    /// Ends a link for good, without an error: detach(closed). `LinkEnded` follows.
    pub fn close_link(&mut self, link: LinkHandle) {
        if self.links.get(link).is_some() {
            self.detach_link(link, true, None);
        }
    }
}

impl Engine {
    /// Registers a link of ours. The caller writes its attach.
    pub(super) fn add_pending_link(
        &mut self,
        session: SessionNumber,
        token: LinkId,
        name: &str,
        direction: Direction,
    ) -> Result<LinkHandle, AttachError> {
        let key = (Arc::<str>::from(name), direction == Direction::Outgoing);
        if self.phase != Phase::Open {
            return Err(AttachError::Ended);
        }
        if self.names.contains_key(&key) {
            return Err(AttachError::NameInUse);
        }
        let channel = session.0;
        let session = self.session_mut(channel).filter(|session| !session.end_sent).ok_or(AttachError::Ended)?;
        let local_handle = session.take_local_handle().ok_or(AttachError::NoHandle)?;
        let name = key.0.clone();
        let link = Link::new(direction, channel, local_handle, name.clone(), &self.settings);
        let link = self.links.insert(Link { token: Some(token), ..link });
        self.count_link(key.0.len());
        self.names.insert(key, link);
        if let Some(session) = self.session_mut(channel) {
            session.pending.push_back(Pending { name, direction, link: Some(link), local_handle });
        }
        Ok(link)
    }

    /// We detached a link before the peer attached it: its attach and detach are still to come.
    pub(super) fn forget_pending(&mut self, channel: u16, link: LinkHandle) {
        let Some(session) = self.session_mut(channel) else { return };
        if let Some(pending) = session.pending.iter_mut().find(|pending| pending.link == Some(link)) {
            pending.link = None;
        }
    }
}

impl Session {
    /// The link of ours that an attach of the peer's answers.
    pub(super) fn take_pending(&mut self, name: &str, direction: Direction) -> Option<Pending> {
        let is_it = |pending: &Pending| *pending.name == *name && pending.direction == direction;
        let index = self.pending.iter().position(is_it)?;
        self.pending.remove(index)
    }
}
