//! Follows docs/getting-started.md.

use crate::command::{run, tool};
use crate::support::router::Router;
use std::process::Command;

const PAGE: &str = include_str!("../../docs/getting-started.md");

/// Returns the text from `start` to the end of its code block.
fn block_after(start: &str) -> &'static str {
    PAGE.split_once(start).unwrap().1.split_once("```").unwrap().0
}

fn start() -> Router {
    Router::start(&format!("address {{{}", block_after("\naddress {")))
}

#[test]
fn the_alert_fires_and_clears() {
    let router = start();
    let output = run(Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/examples/alert.py")).arg(router.address()));
    assert_eq!(output.stdout, block_after("$ examples/alert.py\n"), "{output:?}");
}

#[test]
fn the_benchmarks_lose_nothing() {
    let router = start();
    let lines: Vec<&str> =
        PAGE.lines().filter_map(|line| line.strip_prefix("ringway load")?.split('#').next()).collect();
    assert!(!lines.is_empty());
    for line in lines {
        let output = tool(&router, &format!("load {line} --duration 1 --warm-up 0 --json"));
        let result: serde_json::Value = serde_json::from_str(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"));
        assert!(result["received"].as_u64() > Some(0) && result["lost"] == 0, "{line}: {result}");
    }
}
