//! A running router under load. Some of these tests compare rates, so use `--test-threads=1` with `cargo test`.

#[path = "../support/mod.rs"]
mod support;

#[path = "../churn.rs"]
mod churn;
#[path = "../clients_credit.rs"]
mod clients_credit;
#[path = "../clients_streaming.rs"]
mod clients_streaming;
#[path = "../hostile.rs"]
mod hostile;
#[path = "../idle.rs"]
mod idle;
#[path = "../management_scale.rs"]
mod management_scale;
#[path = "../overload.rs"]
mod overload;
