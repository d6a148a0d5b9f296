//! The links of one connection of the load, and the rotation in which they send.

use crate::ids::{LinkHandle, WireDelivery};
use crate::payload::Payload;
use std::collections::VecDeque;

/// A delivery whose last frame has not arrived.
pub(super) struct Arriving {
    pub wire: WireDelivery,
    pub settled: bool,
    pub payload: Payload,
}

#[derive(Default)]
pub(super) struct Link {
    /// Deliveries that the link's sender may still send.
    pub credit: u32,
    pub arriving: Option<Arriving>,
    /// Part of an outgoing delivery still waits in the engine.
    pub is_busy: bool,
    /// The number of an outgoing link's address. An anonymous link has none.
    pub address: Option<usize>,
    is_queued: bool,
}

#[derive(Default)]
pub(super) struct Links {
    by_index: Vec<Link>,
    /// Outgoing links that may be able to send.
    rotation: VecDeque<LinkHandle>,
}

impl Links {
    #[inline]
    pub(super) fn get(&mut self, handle: LinkHandle) -> &mut Link {
        let index = handle.index as usize;
        if index >= self.by_index.len() {
            self.by_index.resize_with(index + 1, Link::default);
        }
        &mut self.by_index[index]
    }

    /// Puts an outgoing link at the end of the rotation. Call it whenever the link may have become able to send.
    #[inline]
    pub(super) fn enqueue(&mut self, handle: LinkHandle) {
        if !std::mem::replace(&mut self.get(handle).is_queued, true) {
            self.rotation.push_back(handle);
        }
    }

    /// Takes the next link that can send out of the rotation.
    #[inline]
    pub(super) fn next_sender(&mut self) -> Option<LinkHandle> {
        loop {
            let handle = self.rotation.pop_front()?;
            let link = self.get(handle);
            link.is_queued = false;
            if link.credit > 0 && !link.is_busy {
                return Some(handle);
            }
        }
    }
}
