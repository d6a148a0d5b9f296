//! Checks of the source tree and the documentation.

#[path = "../architecture.rs"]
mod architecture;
#[path = "../cases.rs"]
mod cases;

mod manual;
mod reference;
mod targets;
