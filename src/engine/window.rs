//! Our incoming windows: what peers may send, in frames of the largest size, within what the router may hold.
//!
//! A session's window is bounded by what the router holds of the session and by its unsettled deliveries, by what it holds
//! of and promised to the connection, by what it promised to all, and by use: it begins small and doubles each time that half of it was used
//! up, so that sessions which send nothing keep nothing back. Whatever the bounds say, a session of which nothing is held
//! gets one frame: each can go on, one frame at a time, and what it sends has to leave before the next. That frame is in no
//! account until it comes, or until there is room for it: sessions cost a peer little, and must not use up what others are
//! promised.
//!
//! The unsettled deliveries that a session has and those that its window can bring are `unsettled_max` at most, but that one
//! which still arrives counts already: its rest may come whatever else is unsettled, a frame at a time. A peer may begin others
//! with these frames, so they end where there are as many beyond `unsettled_max` as the session has links. Others that wait in
//! the router may be waiting for just this one: then their places are lent (`routing/relief.rs`); credit bounds how many wait.
//!
//! What a window promises is settled with the router's account when a window is told, not with each frame: in between the
//! account has a little too much, never too little.
//!
//! `extension.rs` widens the window of an uncongested session beyond this reservation.

use super::connection::Engine;
use super::Settings;
use crate::memory::Memory;
use crate::time::Time;
use std::sync::Arc;

/// Payload of a connection that is in the router, and what may come.
pub(super) struct Held {
    memory: Arc<Memory>,
    /// What a frame of a window counts as, and a session's full window.
    pub frame_bytes: usize,
    pub window_bytes_full: usize,
    pub bytes: usize,
    pub promised_bytes: usize,
    /// A session's window has exceeded its reservation at some time.
    pub was_extended: bool,
    /// When reading was last found paused. The peer's silence counts from then.
    pub paused_at: Time,
    /// What its sessions and links count as.
    kept_bytes: usize,
    /// The most links at a time since there was none.
    pub link_places: usize,
}

impl Held {
    pub(super) fn new(settings: &Settings) -> Held {
        let frame_bytes = settings.max_frame_size.max(1) as usize;
        let window_bytes_full = settings.incoming_window_full() as usize * frame_bytes;
        let memory = settings.memory.clone();
        Held {
            memory,
            frame_bytes,
            window_bytes_full,
            bytes: 0,
            promised_bytes: 0,
            was_extended: false,
            paused_at: Time::ZERO,
            kept_bytes: 0,
            link_places: 0,
        }
    }

    /// A session or a link is there, or a part of one.
    pub(super) fn keep(&mut self, bytes: usize) {
        self.kept_bytes += bytes;
        self.memory.add(bytes);
    }

    /// It is gone.
    pub(super) fn let_go(&mut self, bytes: usize) {
        self.kept_bytes -= bytes;
        self.memory.remove(bytes);
    }

    /// The connection ends: nothing more comes.
    pub(super) fn break_promises(&mut self) {
        self.memory.redeem(std::mem::take(&mut self.promised_bytes));
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        self.break_promises();
        self.memory.remove(self.kept_bytes);
    }
}

/// How many of so many frames go into `bytes`.
#[inline]
fn fitting(frames: u32, bytes: usize, frame_bytes: usize) -> u32 {
    // All, as a rule.
    if frames as usize * frame_bytes <= bytes {
        return frames;
    }
    (bytes / frame_bytes) as u32
}

impl super::session::Session {
    /// Frames that may come by its unsettled deliveries.
    fn window_by_unsettled(&self, settings: &Settings) -> usize {
        let count = self.incoming_count();
        let bound = settings.unsettled_max + self.places_lent as usize;
        let goes_on = self.arriving > 0 && count < bound + self.handles.len();
        bound.saturating_sub(count).max(goes_on.into())
    }

    /// Whether it has as many unsettled deliveries as it may, or more.
    pub(super) fn is_at_unsettled_bound(&self, settings: &Settings) -> bool {
        self.incoming_count() >= settings.unsettled_max
    }
}

impl Engine {
    /// Opens a session's window as far as may be, and gives it; the peer is to be told.
    pub(super) fn widen_window(&mut self, channel: u16) -> u32 {
        let sessions = self.sessions.len();
        let session = self.sessions.get_mut(usize::from(channel)).and_then(Option::as_deref_mut);
        let Some(session) = session.filter(|session| !session.end_sent) else { return 0 };
        let (settings, held) = (&*self.settings, &mut self.held);
        if session.arriving == 0 || !session.is_at_unsettled_bound(settings) {
            session.places_lent = 0;
        }
        let frame_bytes = held.frame_bytes;
        let is_used = session.incoming_window <= session.incoming_window_told / 2 && session.incoming_window_told > 0;
        let target_bytes = session.window_bytes.max(frame_bytes).saturating_mul(if is_used { 2 } else { 1 });
        let target_bytes = target_bytes.min(held.window_bytes_full);
        let target = (target_bytes / frame_bytes) as u32;
        let by_held = fitting(target, held.window_bytes_full.saturating_sub(session.held_bytes), frame_bytes);
        let by_unsettled = session.window_by_unsettled(settings);
        // What came since the last time is held now, or gone.
        let outstanding = session.promised.min(session.incoming_window);
        let came_bytes = (session.promised - outstanding) as usize * frame_bytes;
        let promised_bytes = held.promised_bytes - came_bytes;
        let by_connection = settings.connection_incoming_bytes.saturating_sub(held.bytes + promised_bytes);
        let wanted = (by_held as usize).min(by_unsettled).saturating_sub(outstanding as usize) as u32;
        let wanted = fitting(wanted, by_connection, frame_bytes);
        let granted_bytes = held.memory.promise(came_bytes, wanted as usize * frame_bytes);
        let granted = fitting(wanted, granted_bytes, frame_bytes);
        let rest_bytes = granted_bytes - granted as usize * frame_bytes;
        if rest_bytes > 0 {
            held.memory.redeem(rest_bytes);
        }
        held.promised_bytes = promised_bytes + granted as usize * frame_bytes;
        session.promised = outstanding + granted;
        let is_idle = session.held_bytes == 0 && by_unsettled > 0;
        let extended = session.extended_window(target, held, sessions, settings).min(by_unsettled) as u32;
        held.was_extended |= extended > session.promised;
        let window = session.promised.max(extended).max(is_idle.into());
        if window > session.incoming_window {
            session.incoming_window = window;
            session.incoming_window_told = window;
            session.window_bytes = target_bytes;
            session.incoming_window_low = target.max(window) / 2;
        }
        session.incoming_window
    }

    /// A session ends: nothing more comes on it.
    pub(super) fn break_promise(&mut self, channel: u16) {
        let Some(session) = self.session_mut(channel) else { return };
        let promised = std::mem::take(&mut session.promised);
        session.incoming_window = 0;
        let promised_bytes = promised as usize * self.held.frame_bytes;
        self.held.promised_bytes -= promised_bytes;
        self.held.memory.redeem(promised_bytes);
    }
}
