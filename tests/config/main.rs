//! Configurations: those that are accepted, and what is said of the others.

mod any_text;
mod brokers;
mod conf;
mod deployments;
mod errors;
mod json;
mod slips;
