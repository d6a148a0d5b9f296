//! Real router processes on loopback, and clients for them.

mod clients;
mod node;
mod traffic;

pub use clients::{message, Clients, Link};
pub use node::{connector, listener, section, Node, Program};
pub use traffic::{check_all_traffic, Load};

use std::time::{Duration, Instant};

const PATIENCE: Duration = Duration::from_secs(60);

/// Polls until the condition holds.
#[track_caller]
pub fn eventually(what: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !condition() {
        assert!(Instant::now() < deadline, "timed out waiting until {what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}
