//! A bound on the logins that use a resource and on those that wait for it.

use tokio::sync::{Semaphore, SemaphorePermit};

const WAITING_MAX: usize = 4096;

pub(super) struct Queue {
    places: Semaphore,
    running: Semaphore,
}

impl Queue {
    pub fn new(running_max: usize) -> Queue {
        Queue { places: Semaphore::new(running_max + WAITING_MAX), running: Semaphore::new(running_max) }
    }

    /// Waits in arrival order, or fails at once if the queue is full. Dropping the result ends the turn.
    pub async fn enter(&self) -> Result<[SemaphorePermit<'_>; 2], String> {
        let place = self.places.try_acquire().map_err(|_| "too many logins are waiting")?;
        Ok([place, self.running.acquire().await.map_err(|error| error.to_string())?])
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::Future;
    use std::task::{Context, Poll, Waker};

    #[test]
    fn a_full_queue_refuses_until_somebody_leaves() {
        let (queue, mut context) = (Queue::new(1), Context::from_waker(Waker::noop()));
        let running = Box::pin(queue.enter()).as_mut().poll(&mut context);
        assert!(matches!(running, Poll::Ready(Ok(_))));
        let mut waiting: Vec<_> = (0..WAITING_MAX).map(|_| Box::pin(queue.enter())).collect();
        assert!(waiting.iter_mut().all(|login| login.as_mut().poll(&mut context).is_pending()));
        assert!(matches!(Box::pin(queue.enter()).as_mut().poll(&mut context), Poll::Ready(Err(_))));
        drop(running);
        assert!(Box::pin(queue.enter()).as_mut().poll(&mut context).is_pending());
        assert!(matches!(waiting[0].as_mut().poll(&mut context), Poll::Ready(Ok(_))));
    }
}
