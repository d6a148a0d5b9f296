//! Giving back what the allocator keeps behind a burst.

use std::rc::Rc;
use std::time::Duration;
use tokio::sync::Notify;

/// Longer than the allocator keeps freed pages for (`purge_delay`, a second).
const PURGE_AFTER: Duration = Duration::from_secs(2);

/// Gives pages that a burst left free back to the system, once behind each `events` and those that follow it soon. The allocator looks
/// at what it kept long enough only when it is used, which a router whose clients have gone doesn't.
pub async fn purge_behind(events: Rc<Notify>) {
    loop {
        events.notified().await;
        tokio::time::sleep(PURGE_AFTER).await;
        // SAFETY: it may be called at any time, from any thread.
        unsafe { libmimalloc_sys::mi_collect(false) };
    }
}
