//! TLS and WebSocket on a running router.

mod clients;
mod connectors;
mod profiles;
mod refusals;
mod reload;
mod traffic;
mod websocket;

use crate::support::pki::Pki;
use crate::support::router::{free_port, program, Router};
use serde_json::Value;
use std::process::Command;
use std::time::{Duration, Instant};

const PATIENCE: Duration = Duration::from_secs(60);
const MUTUAL: &str = "requireSsl: yes\nauthenticatePeer: yes\nsaslMechanisms: EXTERNAL";
const TRUST: &str = "--ssl-trustfile ca.pem";

/// A router on two shards with one TLS listener beside its clear-text one.
struct Server<'a> {
    router: Router,
    port: u16,
    pki: &'a Pki,
}

impl<'a> Server<'a> {
    /// `profile` and `attributes` are further lines for the sslProfile `server` and for the listener.
    fn start(pki: &'a Pki, profile: &str, attributes: &str) -> Server<'a> {
        let port = free_port();
        let sections = pki.profile("server", profile) + &listener(port, attributes);
        Server { router: Router::start_shards(2, &sections), port, pki }
    }

    /// Returns a tool's command, pointed at the TLS listener. An `--ssl` option turns TLS on.
    fn tool(&self, arguments: &str) -> Command {
        self.pki.command(program(), &format!("{arguments} -t 60 -b localhost:{}", self.port))
    }

    /// Connects to the TLS listener and returns that connection's attributes.
    fn connect(&self, options: &str) -> Result<Value, String> {
        wait_until("earlier connections end", || query(&self.router, "connection").len() == 1);
        let rows: Vec<Value> = json(&mut self.tool(&format!("manage query --type connection {options}")))?;
        Ok(rows.into_iter().max_by_key(|row| row["isEncrypted"] == true).unwrap())
    }

    /// Runs a handshake with `openssl s_client` and returns its report.
    fn s_client(&self, options: &str) -> Result<String, String> {
        let arguments = format!("s_client -connect 127.0.0.1:{} -CAfile ca.pem -verify_return_error", self.port);
        output(&mut self.pki.command("openssl", &format!("{arguments} {options}")))
    }

    fn expect_log(&self, text: &str) {
        wait_until(text, || self.router.has_logged(text));
    }
}

fn listener(port: u16, attributes: &str) -> String {
    format!("listener {{\nhost: 127.0.0.1\nport: {port}\nsslProfile: server\n{attributes}\n}}\n")
}

/// Returns a tool's options for connecting with a certificate.
fn as_identity(name: &str) -> String {
    format!("{TRUST} --ssl-certificate {name}.pem --ssl-key {name}.key")
}

/// Returns the standard output on success, otherwise the standard error.
fn output(command: &mut Command) -> Result<String, String> {
    let output = command.output().unwrap();
    match output.status.success() {
        true => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
        false => Err(String::from_utf8_lossy(&output.stderr).into_owned()),
    }
}

fn json<T: serde::de::DeserializeOwned>(command: &mut Command) -> Result<T, String> {
    output(command).map(|text| serde_json::from_str(&text).unwrap())
}

fn manage(router: &Router, arguments: &str) -> Result<String, String> {
    output(Command::new(program()).args(["manage", "-t", "60", "-b", &router.address()]).args(arguments.split(' ')))
}

fn query(router: &Router, entity: &str) -> Vec<Value> {
    serde_json::from_str(&manage(router, &format!("query --type {entity}")).unwrap()).unwrap()
}

#[track_caller]
fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !condition() {
        assert!(Instant::now() < deadline, "timed out waiting for: {what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

#[track_caller]
fn assert_contains(text: &str, part: &str) {
    assert!(text.contains(part), "{part:?} is missing from:\n{text}");
}
