//! The driver's operations as io_uring submission entries. See [`super::Driver`] for their contracts.

use super::{Output, PeerAddress};
use crate::ids::ConnectionId;
use crate::shard::buffers::BUFFER_GROUP;
use crate::shard::ring::{Operation, Ring};
use io_uring::{opcode, squeue, types::Fd};
use std::os::fd::RawFd;
use std::ptr;

/// `IORING_RECVSEND_POLL_FIRST`: wait until the socket is readable before the first attempt.
const POLL_FIRST: u16 = 1;

#[inline]
pub(super) fn receive(ring: &mut Ring, socket: RawFd, id: ConnectionId, emptied: bool, multishot: bool) {
    let entry = if multishot {
        opcode::RecvMulti::new(Fd(socket), BUFFER_GROUP).build()
    } else {
        let ioprio = if emptied { POLL_FIRST } else { 0 };
        let receive = opcode::Recv::new(Fd(socket), ptr::null_mut(), 0).buf_group(BUFFER_GROUP).ioprio(ioprio);
        receive.build().flags(squeue::Flags::BUFFER_SELECT)
    };
    // SAFETY: the entry holds no pointer; the kernel picks one of the provided buffers.
    unsafe { ring.push(entry.user_data(Operation::Receive(id).user_data())) };
}

#[inline]
pub(super) unsafe fn send(ring: &mut Ring, socket: RawFd, id: ConnectionId, output: Output<'_>, quiet: bool) {
    // With MSG_WAITALL the kernel continues after a short write. For a quiet send it turns a short write into a
    // failure, which has a completion.
    let mut flags = libc::MSG_NOSIGNAL | libc::MSG_WAITALL;
    let mut entry_flags = squeue::Flags::empty();
    if quiet {
        flags |= libc::MSG_DONTWAIT;
        entry_flags = squeue::Flags::SKIP_SUCCESS;
    }
    let entry = match output {
        Output::Bytes(bytes) => opcode::Send::new(Fd(socket), bytes.as_ptr(), bytes.len() as u32).flags(flags).build(),
        Output::Vectored(header, _) => opcode::SendMsg::new(Fd(socket), header).flags(flags as u32).build(),
    };
    ring.push(entry.flags(entry_flags).user_data(Operation::Send(id).user_data()));
}

pub(super) unsafe fn accept(ring: &mut Ring, socket: RawFd, listener: u32, (storage, length): &mut PeerAddress) {
    let accept = opcode::Accept::new(Fd(socket), ptr::from_mut(storage).cast(), length).flags(libc::SOCK_CLOEXEC);
    ring.push(accept.build().user_data(Operation::Accept(listener).user_data()));
}

pub(super) unsafe fn watch_mailbox(ring: &mut Ring, eventfd: RawFd, counter: &mut u64) {
    let read = opcode::Read::new(Fd(eventfd), ptr::from_mut(counter).cast(), 8);
    ring.push(read.build().user_data(Operation::Wake.user_data()));
}

pub(super) fn cancel(ring: &mut Ring, operation: Operation) {
    let entry = opcode::AsyncCancel::new(operation.user_data()).build().user_data(Operation::Cancel.user_data());
    // SAFETY: the entry holds no pointer.
    unsafe { ring.push(entry) };
}
