//! A running router, tested with raw frames, client libraries and the command-line tools.

#[path = "../support/mod.rs"]
mod support;

#[path = "../cases_connection.rs"]
mod cases_connection;
#[path = "../cases_delivery.rs"]
mod cases_delivery;
#[path = "../cases_flow.rs"]
mod cases_flow;
#[path = "../cases_link.rs"]
mod cases_link;
#[path = "../cases_session.rs"]
mod cases_session;
#[path = "../cli.rs"]
mod cli;
#[path = "../clients_distribution.rs"]
mod clients_distribution;
#[path = "../clients_events.rs"]
mod clients_events;
#[path = "../clients_interop.rs"]
mod clients_interop;
#[path = "../clients_management.rs"]
mod clients_management;
#[path = "../http.rs"]
mod http;
#[path = "../limits.rs"]
mod limits;
#[path = "../load.rs"]
mod load;
#[path = "../shards.rs"]
mod shards;
#[path = "../tools.rs"]
mod tools;

mod advice;
mod check;
mod command;
mod tool_output;
mod tutorial;
