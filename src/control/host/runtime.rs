//! The control thread's async runtime: tokio-uring, or plain tokio where io_uring is not used.
//!
//! Tasks must run on both, so only this file starts io_uring operations. `tokio_uring::spawn` is tokio's
//! `spawn_local` and works on both.

use crate::shard::Backend;
use std::fs::File;
use std::future::Future;
use std::io;
use std::os::fd::BorrowedFd;
use tokio::io::{unix::AsyncFd, Interest};
use tokio::task::LocalSet;

pub(in crate::control) enum Runtime {
    Uring(tokio_uring::Runtime),
    Epoll(tokio::runtime::Runtime, LocalSet),
}

impl Runtime {
    pub(in crate::control) fn new(backend: Backend) -> io::Result<Runtime> {
        if backend == Backend::IoUring {
            // This fails if the shards' rings have used up RLIMIT_MEMLOCK. Control works as well without a ring.
            if let Ok(runtime) = tokio_uring::Runtime::new(&tokio_uring::builder()) {
                return Ok(Runtime::Uring(runtime));
            }
        }
        Ok(Runtime::Epoll(tokio::runtime::Builder::new_current_thread().enable_all().build()?, LocalSet::new()))
    }

    pub(in crate::control) fn block_on<F: Future>(&self, future: F) -> F::Output {
        match self {
            Runtime::Uring(runtime) => runtime.block_on(future),
            Runtime::Epoll(runtime, tasks) => tasks.block_on(runtime, future),
        }
    }

    /// Returns a reader for an eventfd. Call it inside [`Self::block_on`].
    pub(in crate::control) fn watch(&self, eventfd: BorrowedFd<'_>) -> io::Result<EventReader> {
        let file = File::from(eventfd.try_clone_to_owned()?);
        Ok(match self {
            Runtime::Uring(_) => EventReader::Uring(tokio_uring::fs::File::from_std(file)),
            // SAFETY: a `File` keeps the same descriptor open until it is dropped.
            Runtime::Epoll(..) => {
                EventReader::Epoll(unsafe { AsyncFd::register_with_interest(file, Interest::READABLE) }?)
            }
        })
    }
}

pub(in crate::control) enum EventReader {
    Uring(tokio_uring::fs::File),
    Epoll(AsyncFd<File>),
}

impl EventReader {
    /// Waits until the eventfd has been written since the last call. Not cancel safe.
    pub(in crate::control) async fn wait(&self) -> io::Result<()> {
        match self {
            EventReader::Uring(file) => file.read_at(vec![0; 8], 0).await.0.map(drop),
            // Each write is an edge, so the counter need not be read.
            EventReader::Epoll(file) => file.readable().await.map(|mut guard| guard.clear_ready()),
        }
    }
}
