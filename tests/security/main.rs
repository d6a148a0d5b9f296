//! TLS, WebSocket, authentication and policy.

#[path = "../support/mod.rs"]
mod support;

mod access;
mod console;
mod tls;
