//! The examples run, and the sample configurations start.

use crate::harness::eventually;
use crate::support::pki::Pki;
use crate::support::router::{free_port, program};
use std::process::{Command, Stdio};

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

fn run_example(name: &str, arguments: &[&str]) -> String {
    let output = Command::new(format!("{ROOT}/examples/network/{name}"))
        .args(arguments)
        .env("RINGWAY", program())
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn the_spillover_example_prints_what_the_manual_shows() {
    let output = run_example("spillover.py", &[]);
    assert!(include_str!("../../docs/network.md").contains(&format!("spillover.py\n{output}```")), "{output}");
}

#[test]
fn the_telemetry_example_loses_nothing() {
    let output = run_example("telemetry.py", &["--rate", "500", "--seconds", "3"]);
    assert!(output.contains("1500 sent, 1500 accepted") && output.ends_with("Nothing accepted was lost\n"), "{output}");
}

/// Replaces a host, port or path by one that this test owns. The sample files have one such attribute per line.
fn localize(line: &str) -> String {
    let Some((name, old)) = line.split_once(':') else { return line.to_owned() };
    let port;
    let value = match name.trim().trim_matches('"').replace('-', "").to_lowercase().as_str() {
        "host" => "127.0.0.1",
        "port" => {
            port = free_port().to_string();
            &port
        }
        "certfile" => "server.pem",
        "privatekeyfile" | "keyfile" => "server.key",
        "cacertfile" | "certdb" => "ca.pem",
        "saslconfigdir" => ".",
        "saslpassword" => "pass:secret",
        "output" | "outputfile" => "stdout",
        // The one sslProfile that names no files.
        "name" if old.trim() == "sites" => {
            "sites\ncertFile: server.pem\nprivateKeyFile: server.key\ncaCertFile: ca.pem"
        }
        // The start-up message is a notice.
        "enable" => "info+",
        _ => return line.to_owned(),
    };
    match name.ends_with('"') {
        true => format!("{name}: \"{value}\"{}", if old.trim_end().ends_with(',') { "," } else { "" }),
        false => format!("{name}: {value}"),
    }
}

#[test]
fn every_sample_configuration_starts() {
    let pki = Pki::new();
    for entry in std::fs::read_dir(format!("{ROOT}/tests/configurations")).unwrap().map(Result::unwrap) {
        let (name, text) = (entry.file_name().into_string().unwrap(), std::fs::read_to_string(entry.path()).unwrap());
        pki.write(&name, &text.lines().map(localize).collect::<Vec<_>>().join("\n"));
        let log = std::fs::File::create(pki.path("log")).unwrap();
        let mut command = pki.command(program(), &format!("--shards 1 -c {name}"));
        let mut router = command.stdin(Stdio::null()).stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap();
        eventually("the router starts or exits", || {
            pki.read("log").contains("Operational") || router.try_wait().unwrap().is_some()
        });
        let _ = router.kill();
        router.wait().unwrap();
        assert!(pki.read("log").contains("Operational"), "{name}: {}", pki.read("log"));
    }
}
