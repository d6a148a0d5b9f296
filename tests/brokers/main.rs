//! Broker integration: autolinks, waypoints and link routes.

#[path = "../support/mod.rs"]
mod support;

#[allow(dead_code, unused_imports)]
#[path = "../network/harness/mod.rs"]
mod harness;

mod autolinks;
mod link_routes;
mod rabbitmq;
