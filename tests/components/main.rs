//! Components tested in process: inter-shard queues and wake-ups, the management agent, the fuzz corpora.

#[path = "../doorbell_model.rs"]
mod doorbell_model;
#[path = "../fuzz_corpus.rs"]
mod fuzz_corpus;
#[path = "../lanes.rs"]
mod lanes;
#[path = "../management_requests.rs"]
mod management_requests;
