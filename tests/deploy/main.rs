//! Deployment: I/O backends, sizing, the daemon and packages.

#[path = "../support/mod.rs"]
mod support;

mod backend;
mod fixture;
mod load;
mod package;
mod service;
mod sizing;
