//! Logs refused router connections. A refused router keeps reconnecting, so repeats are logged at debug level.

use super::log::Log;
use crate::log::{Level, Module};
use std::cell::RefCell;
use std::collections::HashMap;
use std::time::{Duration, Instant};

/// The same reason is logged as an error at most once in this interval.
const REPEAT_INTERVAL: Duration = Duration::from_secs(300);
/// The maximum number of distinct reasons per interval.
const REASONS_MAX: usize = 256;

#[derive(Default)]
pub(super) struct Refusals(RefCell<HashMap<String, Instant>>);

impl Refusals {
    pub(super) fn log(&self, log: &mut Log, connection: u64, reason: String) {
        let mut recent = self.0.borrow_mut();
        recent.retain(|_, at| at.elapsed() < REPEAT_INTERVAL);
        let is_new = recent.len() < REASONS_MAX && !recent.contains_key(&reason);
        let level = if is_new { Level::Error } else { Level::Debug };
        log.write(Module::Router, level, format_args!("[C{connection}] Closing router connection: {reason}"));
        if is_new {
            recent.insert(reason, Instant::now());
        }
    }
}
