//! TLS, WebSocket, authentication and policy.

#[path = "../support/mod.rs"]
mod support;

mod console;
mod tls;
