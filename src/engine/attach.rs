//! Attaches with every field: reading the peer's, and sending or answering with our own (section 2.7.3).

use super::connection::Engine;
use super::link::{receiver_mode_to_wire, sender_mode_to_wire, LinkState};
use super::{Direction, ReceiverSettleMode, SenderSettleMode, Source, Target};
use crate::ids::{LinkHandle, LinkId, SessionNumber};
use crate::wire::frame::HEADER_BYTES;
use crate::wire::performative::{self as wire, Performative};
use crate::wire::value::Map;
use crate::wire::Symbols;

/// The fields of an attach that do not depend on its session. Termini and properties stay encoded, so they can be
/// forwarded unchanged.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct AttachFields {
    pub sender_settle_mode: SenderSettleMode,
    pub receiver_settle_mode: ReceiverSettleMode,
    pub source: Option<Box<[u8]>>,
    /// A target or a transaction coordinator.
    pub target: Option<Box<[u8]>>,
    /// In bytes; 0 is no limit. On an incoming link the connection's limit applies as well.
    pub max_message_size: u64,
    pub offered_capabilities: Option<Box<[u8]>>,
    pub desired_capabilities: Option<Box<[u8]>>,
    /// An encoded map.
    pub properties: Option<Box<[u8]>>,
}

/// Why a link could not be attached.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum AttachError {
    #[error("the connection or session has ended")]
    Ended,
    #[error("the link name is in use")]
    NameInUse,
    #[error("the session has no free link handle")]
    NoHandle,
    #[error("the attach exceeds the peer's max-frame-size")]
    TooLarge,
}

fn encoded(write: impl FnOnce(&mut Vec<u8>)) -> Option<Box<[u8]>> {
    let mut out = Vec::new();
    write(&mut out);
    Some(out.into())
}

impl AttachFields {
    /// Both termini, with defaults for everything else.
    pub fn new(source: &Source<'_>, target: &Target<'_>) -> AttachFields {
        let mut fields = AttachFields::default();
        fields.set_source(source);
        fields.set_target(target);
        fields
    }

    pub(super) fn from_wire(attach: &wire::Attach<'_>) -> AttachFields {
        let symbols = |names: Symbols<'_>| if names.is_empty() { None } else { encoded(|out| names.encode(out)) };
        AttachFields {
            sender_settle_mode: super::link::sender_mode_from_wire(attach.snd_settle_mode),
            receiver_settle_mode: super::link::receiver_mode_from_wire(attach.rcv_settle_mode),
            source: attach.source.map(Into::into),
            target: attach.target.map(Into::into),
            max_message_size: attach.max_message_size.unwrap_or(0),
            offered_capabilities: symbols(attach.offered_capabilities),
            desired_capabilities: symbols(attach.desired_capabilities),
            properties: attach.properties.map(Into::into),
        }
    }

    fn to_wire<'a>(&'a self, name: &'a str) -> wire::Attach<'a> {
        let symbols = |raw: &'a Option<Box<[u8]>>| raw.as_deref().and_then(Symbols::parse).unwrap_or_default();
        wire::Attach {
            name,
            snd_settle_mode: sender_mode_to_wire(self.sender_settle_mode),
            rcv_settle_mode: receiver_mode_to_wire(self.receiver_settle_mode),
            source: self.source.as_deref(),
            target: self.target.as_deref(),
            offered_capabilities: symbols(&self.offered_capabilities),
            desired_capabilities: symbols(&self.desired_capabilities),
            properties: self.properties.as_deref(),
            ..wire::Attach::default()
        }
    }

    /// The source, unless it is null.
    pub fn source(&self) -> Option<Source<'_>> {
        Source::decode(self.source.as_deref()?).ok()
    }

    /// The target, unless it is null or a coordinator.
    pub fn target(&self) -> Option<Target<'_>> {
        Target::decode(self.target.as_deref()?).ok()
    }

    pub fn set_source(&mut self, source: &Source<'_>) {
        self.source = encoded(|out| source.encode(out));
    }

    pub fn set_target(&mut self, target: &Target<'_>) {
        self.target = encoded(|out| target.encode(out));
    }

    /// Replaces the source's address. A null source stays null.
    pub fn set_source_address(&mut self, address: Option<&str>) {
        if let Some(source) = self.source() {
            self.source = encoded(|out| Source { address, ..source }.encode(out));
        }
    }

    /// Replaces the target's address. A null target or a coordinator stays as it is.
    pub fn set_target_address(&mut self, address: Option<&str>) {
        if let Some(target) = self.target() {
            self.target = encoded(|out| Target { address, ..target }.encode(out));
        }
    }

    /// Whether either terminus lists the capability.
    pub fn has_capability(&self, name: &str) -> bool {
        self.source().is_some_and(|source| source.capabilities.contains(name))
            || self.target().is_some_and(|target| target.capabilities.contains(name))
    }
}

impl Engine {
    /// The peer's attach, from `Event::Attached` until the link is answered or ends.
    pub(crate) fn peer_attach(&self, link: LinkHandle) -> Option<&AttachFields> {
        self.links.get(link).filter(|link| link.state == LinkState::Announced)?.asked.as_deref()
    }

    /// The peer's reply to `open_link`. Call it on `Event::LinkAnswered`; the engine keeps the reply until then.
    pub(crate) fn take_attach_reply(&mut self, link: LinkHandle) -> Option<Box<AttachFields>> {
        self.links.get_mut(link).filter(|link| link.state == LinkState::Attached)?.asked.take()
    }

    /// Attaches a link on a session that either side began. `LinkAnswered` follows, or `LinkEnded`.
    pub(crate) fn open_link(
        &mut self,
        session: SessionNumber,
        token: LinkId,
        name: &str,
        direction: Direction,
        fields: &AttachFields,
    ) -> Result<LinkHandle, AttachError> {
        if !self.attach_fits(name, fields) {
            return Err(AttachError::TooLarge);
        }
        let link = self.add_pending_link(session, token, name, direction)?;
        if let Some(state) = self.links.get_mut(link) {
            state.asked = Some(Box::default());
        }
        self.write_attach(link, fields);
        Ok(link)
    }

    /// As `open_link`, without a token. After `LinkAnswered`, `accept_link` or `refuse_link` decides on the link.
    pub(crate) fn open_unbound_link(
        &mut self,
        session: SessionNumber,
        name: &str,
        direction: Direction,
        fields: &AttachFields,
    ) -> Result<LinkHandle, AttachError> {
        let link = self.open_link(session, LinkId { index: 0, generation: 0 }, name, direction, fields)?;
        if let Some(state) = self.links.get_mut(link) {
            state.token = None;
        }
        Ok(link)
    }

    pub(super) fn is_unbound(&self, link: LinkHandle) -> bool {
        self.links.get(link).is_some_and(|link| link.state == LinkState::Attached && link.token.is_none())
    }

    /// Gives an unbound link its token, and reports the credit that has arrived so far.
    pub(super) fn bind_link(&mut self, link: LinkHandle, token: LinkId) {
        self.set_link_token(link, token);
        if self.links.get(link).is_some_and(|link| link.flow_seen) {
            self.due.queue.push_back(super::connection::Queued::Credit(link));
        }
    }

    /// Whether an attach with these fields fits into one of the peer's frames.
    pub(crate) fn attach_fits(&self, name: &str, fields: &AttachFields) -> bool {
        let widest = wire::Attach {
            handle: u32::MAX,
            initial_delivery_count: Some(u32::MAX),
            max_message_size: Some(u64::MAX),
            ..fields.to_wire(name)
        };
        let mut out = Vec::new();
        widest.encode(&mut out);
        HEADER_BYTES + out.len() <= self.remote.max_frame_size
    }

    /// Accepts the peer's attach and answers with exactly these fields.
    pub(crate) fn answer_link(&mut self, link: LinkHandle, token: LinkId, fields: &AttachFields) {
        let Some(state) = self.links.get_mut(link).filter(|link| link.state == LinkState::Announced) else { return };
        state.state = LinkState::Attached;
        state.token = Some(token);
        state.asked = None;
        let (flow_due, flow_seen) = (state.flow_due, state.flow_seen);
        self.write_attach(link, fields);
        if flow_due {
            self.flows.push(link);
        }
        if flow_seen {
            // Section 2.6.7 lets a receiver send credit before our answer.
            self.due.queue.push_back(super::connection::Queued::Credit(link));
        }
    }

    /// Removes the source options that a router does not apply from the peer's attach, so that `accept_link` does not
    /// confirm them (section 3.5.3). Returns whether the peer asked for a filter.
    pub(crate) fn decline_source_options(&mut self, link: LinkHandle) -> bool {
        let link = self.links.get_mut(link).filter(|link| link.direction == Direction::Outgoing);
        let Some(asked) = link.and_then(|link| link.asked.as_deref_mut()) else { return false };
        let Some(source) = asked.source() else { return false };
        let applied = Source { filter: None, default_outcome: None, distribution_mode: None, ..source };
        let has_filter = source.filter.is_some_and(|filter| Map::parse(filter).is_ok_and(|map| map.count > 0));
        if applied != source {
            asked.source = encoded(|out| applied.encode(out));
        }
        has_filter
    }

    /// Ends a session and its links without an error.
    pub(crate) fn close_session(&mut self, session: SessionNumber) {
        self.end_session(session.0, None);
    }

    pub(super) fn write_attach(&mut self, link: LinkHandle, fields: &AttachFields) {
        let Some(state) = self.links.get_mut(link) else { return };
        let incoming = state.direction == Direction::Incoming;
        if incoming && fields.max_message_size > 0 {
            state.max_message_size = state.max_message_size.min(fields.max_message_size);
        }
        let (channel, name) = (state.channel, state.name.clone());
        let attach = wire::Attach {
            handle: state.local_handle,
            role: state.role(),
            initial_delivery_count: (!incoming).then_some(state.delivery_count),
            max_message_size: (incoming && state.max_message_size < u64::MAX).then_some(state.max_message_size),
            ..fields.to_wire(&name)
        };
        self.write_frame(channel, &Performative::Attach(attach));
    }
}
