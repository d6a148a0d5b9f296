//! Dispatch in virtual time: one shard, and several with lanes between them.

#[path = "../support/mod.rs"]
mod support;

mod annotations;
#[cfg(feature = "sim")]
mod bursts;
#[path = "../support/cpu_timer.rs"]
mod cpu_timer;
mod hostile;
mod shards;
mod trace;
