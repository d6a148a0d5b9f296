//! Access policy: who may connect, and what a connection may do.
//!
//! The control thread owns the [`Policy`] and admits each connection once, when it opens. The result is an immutable
//! [`Access`], which the connection's shard consults for every link and message without locks or allocation.
//!
//! Invariants:
//! - An address is checked in the form that routing uses, so all spellings of it get the same answer.
//! - A user name is always literal text, never a pattern.
//! - A connection counts against a limit exactly as long as its [`Slot`] or [`Seat`] exists.

mod access;
mod addresses;
mod admission;
mod counters;
mod hosts;
mod requests;
#[cfg(test)]
pub(crate) mod tests;
mod vhost;

pub(crate) use access::{Access, AddressBuffer, LinkRequest, Permissions};
pub(crate) use addresses::AddressSet;
pub(crate) use admission::{Admission, Applicant, Policy};
pub(crate) use counters::{Denied, Seat, Slot, Totals};
pub(crate) use vhost::{Group, Vhost};
