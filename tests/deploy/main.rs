//! Deployment: I/O backends, sizing, the daemon and packages.

#[path = "../support/mod.rs"]
mod support;
