//! The points of the handshake at which the driver can make a connection wait, and the limits that it can then impose.

use super::connection::{Engine, Phase};
use super::fault;
use super::window::Held;
use crate::ids::LinkHandle;
use crate::limits::{MAX_FRAME_SIZE_MIN, MAX_SESSIONS_DEFAULT};
use crate::outcome::Fault;
use crate::time::Time;
use crate::wire::error::Error;
use crate::wire::performative::{Disposition, Performative, Role};
use crate::wire::sasl::ServerProof;
use crate::wire::state::State;
use std::sync::Arc;

/// qdrouterd's text, which clients compare.
const OVERSIZE: &str = "Message size exceeded";

/// A policy's limits for one connection. `None` keeps the listener's value.
#[derive(Clone, Copy, Default)]
pub(crate) struct Limits {
    pub max_frame_size: Option<u32>,
    pub max_session_window_bytes: Option<u32>,
    pub max_sessions: Option<u32>,
    pub max_message_size: Option<u64>,
}

/// How often the peer has exceeded its [`Limits`].
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Breaches {
    pub sessions: u32,
    pub message_size: bool,
}

#[derive(Default)]
pub(super) struct Gate {
    pub defers_mechanisms: bool,
    pub defers_open: bool,
    pub has_skipped_sasl: bool,
    pub proof: ServerProof,
    pub max_sessions: Option<u32>,
    pub breaches: Breaches,
    /// The policy's limit, unless the listener's is as low.
    pub max_message_size: Option<u64>,
    /// The stream ended while pipelined input waited for the driver.
    has_ended: bool,
}

impl Engine {
    /// Makes a server raise an empty `Event::SaslMechanisms` and wait for `offer_mechanisms`.
    /// The driver must then check the client's choice itself.
    pub(crate) fn defer_mechanisms(&mut self) {
        self.gate.defers_mechanisms = true;
    }

    /// Makes the engine wait for `admit` or `close` after `Event::Opened`.
    pub(crate) fn defer_open(&mut self) {
        self.gate.defers_open = true;
    }

    /// Returns when the connection was accepted.
    pub(crate) fn began(&self) -> Time {
        self.began
    }

    /// Returns whether the peer was turned away because it started without SASL.
    pub(crate) fn has_skipped_sasl(&self) -> bool {
        self.gate.has_skipped_sasl
    }

    /// Sets what a successful SASL outcome must carry for this client to believe it.
    pub(crate) fn expect_server_proof(&mut self, proof: ServerProof) {
        self.gate.proof = proof;
    }

    pub(crate) fn awaits_admission(&self) -> bool {
        self.phase == Phase::Admission
    }

    /// Returns whether input is paused until the driver decides on a login or an open.
    pub(crate) fn awaits_driver(&self) -> bool {
        matches!(self.phase, Phase::SaslRest | Phase::Admission)
    }

    /// Completes a deferred open.
    pub(crate) fn admit(&mut self, limits: Limits) {
        if !self.awaits_admission() {
            return;
        }
        let own = self.settings.max_message_size;
        if let Some(size) = limits.max_message_size.filter(|size| own == 0 || *size < own) {
            Arc::make_mut(&mut self.settings).max_message_size = size;
            self.gate.max_message_size = Some(size);
        }
        // A connector has announced its values already.
        if !self.open_sent {
            self.set_announced_limits(limits);
        }
        self.gate.max_sessions = limits.max_sessions;
        self.write_open();
        self.proceed(Phase::Open);
    }

    fn set_announced_limits(&mut self, limits: Limits) {
        if let Some(size) = limits.max_frame_size {
            Arc::make_mut(&mut self.settings).max_frame_size = size.max(MAX_FRAME_SIZE_MIN);
        }
        if let Some(bytes) = limits.max_session_window_bytes {
            let settings = Arc::make_mut(&mut self.settings);
            settings.max_session_frames = Some((bytes / settings.max_frame_size.max(1)).max(1));
        }
        let channel_max = limits.max_sessions.map_or(0, last_channel);
        if channel_max > self.settings.channel_max {
            Arc::make_mut(&mut self.settings).channel_max = channel_max;
        }
        // No session exists yet, so nothing is accounted for.
        self.held = Held::new(&self.settings);
    }

    /// A begin that was pipelined beyond this channel ends only its own session.
    pub(super) fn announced_channel_max(&self) -> u16 {
        self.gate.max_sessions.map_or(self.settings.channel_max, last_channel)
    }

    pub(super) fn is_at_session_limit(&self) -> bool {
        self.gate.max_sessions.is_some_and(|max| self.channels.len().saturating_sub(self.ends_awaited) >= max as usize)
    }

    #[inline]
    pub(crate) fn has_breaches(&self) -> bool {
        self.gate.breaches != Breaches::default()
    }

    pub(crate) fn take_breaches(&mut self) -> Breaches {
        std::mem::take(&mut self.gate.breaches)
    }

    /// Resumes input after the driver's decision.
    pub(super) fn proceed(&mut self, phase: Phase) {
        self.phase = phase;
        if std::mem::take(&mut self.gate.has_ended) {
            self.due.end_of_stream = true;
        }
    }

    /// Returns whether the end of the stream must wait behind input that the driver has yet to let through.
    pub(super) fn postpones_end_of_stream(&mut self) -> bool {
        let is_gated = self.gate.defers_mechanisms || self.gate.defers_open;
        self.gate.has_ended = is_gated && self.awaits_driver() && self.input.len() > 0;
        self.gate.has_ended
    }

    /// Returns whether a link's oversize delivery exceeds the policy's limit, and not only a listener's or a container's.
    pub(super) fn exceeds_policy_size(&self, link: LinkHandle) -> bool {
        let session = self.links.get(link).and_then(|link| self.sessions.get(usize::from(link.channel))?.as_ref());
        let oversize = session.and_then(|session| session.oversize);
        oversize.zip(self.gate.max_message_size).is_some_and(|((_, bytes), limit)| bytes > limit)
    }

    /// Rejects the delivery that exceeded the policy's message size, then closes its link and the connection.
    pub(super) fn close_for_oversize(&mut self, link: LinkHandle) {
        let channel = self.links.get(link).map(|link| link.channel);
        let delivery = channel.and_then(|channel| Some((channel, self.session_mut(channel)?.oversize.take()?)));
        if let Some((channel, (first, _))) = delivery {
            let mut state = Vec::new();
            State::Rejected { error: Some(Error::new(fault::MESSAGE_SIZE_EXCEEDED, OVERSIZE)) }.encode(&mut state);
            let state = Some(&state[..]);
            let rejection =
                Disposition { role: Role::Receiver, first, last: None, settled: true, state, batchable: false };
            self.write_frame(channel, &Performative::Disposition(rejection));
        }
        self.gate.breaches.message_size = true;
        self.detach_link(link, true, None);
        self.close(Some(&Fault::connection("amqp:connection:forced", OVERSIZE)));
    }
}

fn last_channel(sessions: u32) -> u16 {
    (sessions.clamp(1, MAX_SESSIONS_DEFAULT) - 1) as u16
}
