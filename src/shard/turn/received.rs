//! The result of one receive, from either backend.

use crate::payload::Range;
use crate::shard::buffers::ReceiveBuffers;
use crate::shard::ring::Completion;
use io_uring::cqueue;
use std::os::fd::BorrowedFd;

pub(super) struct Received {
    /// The number of bytes, 0 at the end of the stream, or a negated `errno`.
    pub result: i32,
    pub bytes: Option<Range>,
    /// The socket has no bytes left, as far as is known.
    pub emptied: bool,
    /// The receive is multishot and will complete again.
    pub stands: bool,
}

impl Received {
    /// Takes the bytes that the kernel wrote into a provided buffer.
    #[inline]
    pub(super) fn completed(buffers: &mut ReceiveBuffers, Completion { result, flags, .. }: Completion) -> Received {
        let (count, more) = (result.max(0) as usize, cqueue::buffer_more(flags));
        let bytes = cqueue::buffer_select(flags).and_then(|buffer| buffers.take(buffer, count, more));
        // Without a buffer nothing was taken out of the socket.
        let emptied = !(cqueue::sock_nonempty(flags) || result == -libc::ENOBUFS);
        Received { result, bytes, emptied, stands: cqueue::more(flags) }
    }

    /// Reads from the socket without blocking.
    pub(super) fn read(buffers: &mut ReceiveBuffers, socket: BorrowedFd<'_>) -> Received {
        match buffers.receive(socket) {
            Ok((bytes, emptied)) => Received { result: bytes.len() as i32, bytes: Some(bytes), emptied, stands: false },
            Err(error) => {
                let errno = error.raw_os_error().unwrap_or(libc::EIO);
                Received { result: -errno, bytes: None, emptied: errno == libc::EAGAIN, stands: false }
            }
        }
    }
}
