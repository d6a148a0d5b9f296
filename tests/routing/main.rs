//! The routing room alone: what it decides, asked by calls.

mod addresses;
mod balance;
mod counters;
#[path = "../support/cpu_timer.rs"]
mod cpu_timer;
mod credit;
mod edges;
mod loss;
mod multicast;
mod outcomes;
mod random;
mod router_any_script;
mod rows;
mod support;
