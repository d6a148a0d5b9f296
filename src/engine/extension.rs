//! Extends a session's window beyond the frames that `window.rs` reserved at the maximum frame size.
//!
//! An uncongested session gets a frame for each credit of its links, counted at the frame size observed so far. If its
//! frames then grow, more arrives than was reserved. The window is not extended again, and as a last resort the
//! connection is not read. A window is never retracted: frames in flight could not be told from a violation.

use super::connection::Engine;
use super::session::Session;
use super::window::Held;
use super::Settings;
use crate::ids::SessionNumber;
use crate::limits::STREAM_BYTES_MIN;
use crate::time::Time;
use std::time::Duration;

/// The least that a frame counts as, since each delivery also takes a record.
const FRAME_BYTES_MIN: usize = 64;
/// A session that holds almost nothing may have this multiple of its byte limit in flight.
const IN_FLIGHT_FACTOR: usize = 8;
/// Up to this many sessions of a connection get the full allowance each; more divide one among them.
const FULL_SESSIONS_MAX: usize = 12;
/// Reading pauses when a connection holds this multiple of its byte limit.
const PAUSE_FACTOR: usize = 4;
/// How often a paused connection is checked, and read once if memory allows. The flow or disposition that would free
/// its messages may be waiting in the socket.
const PAUSE_INTERVAL: Duration = Duration::from_secs(1);
/// A connection with several links that could not be read for this long is assumed to be waiting for itself.
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// The window that a control session keeps whatever other sessions hold.
const CONTROL_FRAMES: usize = 64;

/// What one session's senders are expected to send.
#[derive(Default)]
pub(super) struct Demand {
    /// The sum of its incoming links' credit, each as of its last flow.
    credit: u64,
    /// Frames and their bytes since the estimate was updated.
    frames: u64,
    bytes: u64,
    frame_bytes: Option<usize>,
    is_control: bool,
}

impl Demand {
    #[inline(always)]
    pub(super) fn observe(&mut self, frames: u32, bytes: usize) {
        self.frames += u64::from(frames);
        self.bytes += bytes as u64;
    }

    /// Replaces one link's contribution to the credit.
    #[inline]
    pub(super) fn replace_credit(&mut self, counted: &mut u32, credit: u32) {
        self.credit = self.credit.saturating_sub(std::mem::replace(counted, credit).into()) + u64::from(credit);
    }

    /// The expected frame size. It rises at once and falls gradually.
    fn estimate(&mut self) -> Option<usize> {
        if let Some(mean) = std::mem::take(&mut self.bytes).checked_div(std::mem::take(&mut self.frames)) {
            let mean = (mean as usize).max(FRAME_BYTES_MIN);
            self.frame_bytes = Some(self.frame_bytes.map_or(mean, |before| mean.max((before + mean) / 2)));
        }
        self.frame_bytes
    }
}

impl Session {
    /// The window, in frames, that this session may have without a reservation. `target` is what it tried to reserve;
    /// `sessions` is the connection's number of sessions.
    #[inline]
    pub(super) fn extended_window(&mut self, target: u32, held: &Held, sessions: usize, settings: &Settings) -> usize {
        let room = held.window_bytes_full.saturating_sub(self.held_bytes);
        if self.demand.is_control {
            return (room / held.frame_bytes).min(CONTROL_FRAMES);
        }
        let wanted = self.demand.credit.max(target.into()).min(settings.incoming_frames_max().into()) as usize;
        if wanted <= self.promised as usize || self.demand.credit == 0 && self.arriving == 0 {
            return 0;
        }
        // The reservation covers what is read before a pause takes effect, so it bounds how many connections extend.
        let is_covered = held.promised_bytes >= settings.session_incoming_bytes / 8;
        if !is_covered || held.bytes >= settings.connection_incoming_bytes || settings.memory.is_tight() {
            return 0;
        }
        let widest = held.window_bytes_full.saturating_mul(IN_FLIGHT_FACTOR).min(settings.memory.limit() / 16);
        let share = if sessions > FULL_SESSIONS_MAX { widest / sessions } else { widest };
        let bytes = if self.held_bytes <= held.window_bytes_full / 16 { share } else { share.min(room) };
        wanted.min(bytes / self.demand.estimate().unwrap_or(held.frame_bytes))
    }
}

impl Engine {
    /// Keeps this session's window open while other sessions exhaust the connection's or the router's memory. Call it
    /// for the session of a router connection's control links.
    pub(crate) fn reserve_control_session(&mut self, session: SessionNumber) {
        if let Some(Some(state)) = self.sessions.get_mut(usize::from(session.0)) {
            state.demand.is_control = true;
        }
    }

    /// Whether reading is paused because unreserved frames may arrive and there is no room for them.
    #[inline]
    pub(super) fn is_reading_paused(&self) -> bool {
        self.held.bytes > 2 * STREAM_BYTES_MIN && self.held.was_extended && self.is_overcommitted()
    }

    fn is_overcommitted(&self) -> bool {
        let memory = &self.settings.memory;
        let is_over =
            self.held.bytes / PAUSE_FACTOR >= self.settings.connection_incoming_bytes || memory.is_half_used();
        let may_probe = self.now >= self.last_input + PAUSE_INTERVAL && memory.used() < memory.limit() / 8 * 5;
        let is_extended = |s: &Session| !s.demand.is_control && s.incoming_window > s.promised.max(1);
        is_over && !may_probe && self.sessions.iter().flatten().any(|session| is_extended(session))
    }

    /// When to check a paused connection again.
    pub(super) fn pause_deadline(&self) -> Option<Time> {
        self.is_reading_paused().then(|| self.now + PAUSE_INTERVAL)
    }

    /// Whether a pause has lasted so long that only closing the connection can end it.
    pub(super) fn is_pause_deadlocked(&self) -> bool {
        self.links.len() > 1 && self.now >= self.last_input + PAUSE_MAX && self.is_reading_paused()
    }
}
