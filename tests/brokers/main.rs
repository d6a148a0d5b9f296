//! Broker integration: autolinks, waypoints and link routes.

#[path = "../support/mod.rs"]
mod support;
