//! Networks of interior and edge routers.

#[path = "../support/mod.rs"]
mod support;
