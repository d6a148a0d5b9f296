//! Heap use of the sans-I/O modules, measured per thread by a counting allocator.

#[path = "../support/mod.rs"]
mod support;

mod counting;

#[path = "../client_allocation.rs"]
mod client_allocation;
#[path = "../engine_memory.rs"]
mod engine_memory;
#[cfg(feature = "sim")]
mod forwarding;
#[path = "../outcomes_memory.rs"]
mod outcomes_memory;
#[path = "../wire_allocation.rs"]
mod wire_allocation;
