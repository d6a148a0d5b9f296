//! Carries a sender's delivery state through routing and between shards, in front of the message's bytes.
//!
//! Such states are rare, so delivery records have no field for them. A marker replaces the message format instead.
//! The prefix is queued, copied and accounted like any payload. The engine that sends the message removes it, so it
//! never appears on the wire. Prefixed messages are not sent in batches.

use super::{Packer, Payload};

/// The message format that marks a prefixed payload. A peer's message in this format gets a prefix too, so a peer
/// cannot forge one.
pub(crate) const FORMAT: u32 = 0xffff_fe5a;

/// The message format and the length of the state.
const HEADER_BYTES: usize = 8;

#[derive(Default)]
pub(crate) struct Prefix {
    /// The format that the sender named.
    pub message_format: u32,
    pub state: Option<Box<[u8]>>,
}

impl Prefix {
    pub fn encoded_len(&self) -> usize {
        HEADER_BYTES + self.state.as_ref().map_or(0, |state| state.len())
    }

    #[cold]
    pub fn prepend(&self, payload: &mut Payload, packer: &mut Packer) {
        let state = self.state.as_deref().unwrap_or_default();
        let bytes = [&self.message_format.to_be_bytes(), &(state.len() as u32).to_be_bytes(), state].concat();
        let message = std::mem::replace(payload, packer.pack(&bytes).into());
        payload.append(message);
    }

    /// Removes the prefix from the first payload of a message. An aborted message may have no payload at all.
    #[cold]
    pub fn take(payload: &mut Payload) -> Prefix {
        let mut take = |count: usize| payload.split_to(count.min(payload.len())).to_vec();
        let (Ok(format), Ok(length)) = (take(4).try_into(), take(4).try_into()) else { return Prefix::default() };
        let length = u32::from_be_bytes(length) as usize;
        Prefix { message_format: u32::from_be_bytes(format), state: (length > 0).then(|| take(length).into()) }
    }
}
