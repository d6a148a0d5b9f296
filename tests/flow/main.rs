//! Flow control: credit, backlogs, session windows and settlement.

#[path = "../support/mod.rs"]
mod support;

mod settlement;
mod windows;
