//! Inter-shard messages that are not part of the public [`super::Note`] type.
//!
//! They travel in the same batches as notes and keep their order relative to them.

#[derive(Debug)]
pub(crate) enum Message {}
