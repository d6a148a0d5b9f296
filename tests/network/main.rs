//! Networks of interior and edge routers.

#[path = "../support/mod.rs"]
mod support;

#[cfg(feature = "sim")]
mod convergence;
