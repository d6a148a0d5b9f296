//! The browser console. Its scenarios for Chromium are in console/test.

use crate::support::http::get;
use crate::support::programs::run_to_end;
use crate::support::router::{free_port, program, Router};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

fn start(attributes: &str) -> (Router, u16) {
    let port = free_port();
    (Router::start(&format!("listener {{\nhost: 127.0.0.1\nport: {port}\nhttp: yes\n{attributes}\n}}\n")), port)
}

#[test]
fn it_is_served_wherever_websockets_are() {
    let (_router, port) = start("");
    assert_eq!(get(port, "/console?vhost=a").header("location"), "console/?vhost=a");
    assert!(get(port, "/console/").header("content-security-policy").starts_with("default-src 'self'"));
    assert!(get(port, "/console/licenses.txt").text().contains("==== rhea"));
    assert_eq!(get(port, "/console/../Cargo.toml").status, 404);
    let (_router, port) = start("websockets: no");
    assert_eq!(get(port, "/console/").status, 404);
}

#[test]
fn files_in_the_root_directory_keep_their_paths() {
    let root = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("console-root-{}", std::process::id()));
    std::fs::create_dir_all(root.join("console")).unwrap();
    let (_router, port) = start(&format!("httpRootDir: {}", root.display()));
    assert!(get(port, "/console/").text().contains("<title>Ringway"));
    std::fs::write(root.join("console/index.html"), "mine").unwrap();
    assert_eq!(get(port, "/console/").text(), "mine");
    std::fs::remove_dir_all(root).unwrap();
}

#[test]
fn it_works_in_chromium() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("console");
    let limit = Duration::from_secs(500);
    if !directory.join("node_modules").is_dir() {
        run_to_end(Command::new("npm").args(["ci", "--ignore-scripts", "--no-audit"]).current_dir(&directory), limit);
    }
    let ports = [(); 7].map(|()| free_port().to_string()).join(",");
    let mut node = Command::new("node");
    run_to_end(
        node.arg("test/console.mjs").current_dir(directory).env("RINGWAY", program()).env("PORTS", ports),
        limit,
    );
}
