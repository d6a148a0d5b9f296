//! Networks of interior and edge routers.

#[path = "../support/mod.rs"]
mod support;

mod bad_neighbors;
mod balancing;
mod connectors;
#[cfg(feature = "sim")]
mod convergence;
mod delivery_state;
mod deployments;
mod edge;
#[cfg(feature = "sim")]
mod forwarding;
mod harness;
mod interior;
mod pipelined_requests;
mod recorded;
mod upgrade;
