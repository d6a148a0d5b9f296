//! Flow control: credit, backlogs, session windows and settlement.

#[path = "../support/mod.rs"]
mod support;

#[cfg(feature = "sim")]
mod credit;
mod habits;
mod settlement;
mod windows;
