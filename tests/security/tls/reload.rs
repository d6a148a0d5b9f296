//! Replacing certificates in a running router.

use super::*;
use crate::support::http::{self, Metrics};
use crate::support::pki::LOCALHOST;
use crate::support::programs::Running;

#[test]
fn certificates_rotate_under_load_without_loss() {
    let pki = Pki::new();
    let server = Server::start(&pki, "", MUTUAL);
    let arguments =
        format!("load --quiet --json --patience 60 --pairs 4 --rate 2000 --count 6000 {}", as_identity("client"));
    let mut load = Running::start(&mut server.tool(&arguments));
    wait_until("the load connects", || query(&server.router, "connection").len() > 8 || !load.is_running());
    let mut rotations = 0;
    while load.is_running() || rotations < 2 {
        rotations += 1;
        std::fs::remove_file(pki.path("server.key")).unwrap();
        pki.issue("server", "ca", &format!("/CN=rotation-{rotations}"), LOCALHOST, 30);
        if rotations % 2 == 0 {
            manage(&server.router, "reload").unwrap();
        } else {
            // SAFETY: the process is this test's child.
            unsafe { libc::kill(server.router.pid() as i32, libc::SIGHUP) };
        }
        wait_until("the new certificate", || {
            server.s_client("-cert client.pem -key client.key").unwrap().contains(&format!("rotation-{rotations}"))
        });
    }
    // The load fails if any of its connections ends.
    let figures: Value = serde_json::from_str(&load.finish(PATIENCE)).unwrap();
    assert_eq!([&figures["messages"], &figures["lost"]], [6000, 0]);
}

#[test]
fn a_bad_file_keeps_the_previous_profile() {
    let pki = Pki::new();
    let server = Server::start(&pki, "", "");
    pki.write("expired.key", &pki.read("server.key"));
    pki.issue("expired", "ca", "/CN=server", LOCALHOST, 0);
    for (file, content, reason) in [
        ("server.pem", pki.read("server.pem")[..200].to_owned(), "damaged or incomplete"),
        ("server.pem", pki.read("expired.pem"), "has expired"),
        ("server.key", pki.read("client.key"), "does not match"),
        ("ca.pem", String::new(), "no PEM certificate"),
    ] {
        let original = pki.read(file);
        pki.write(file, &content);
        assert_contains(&manage(&server.router, "reload").unwrap_err(), reason);
        server.expect_log(reason);
        pki.write(file, &original);
        server.connect(TRUST).unwrap();
    }
}

#[test]
fn a_reload_replaces_the_trusted_cas() {
    let pki = Pki::new();
    pki.self_signed("next", "/CN=next");
    pki.issue("renewed", "next", "/CN=renewed", LOCALHOST, 30);
    let server = Server::start(&pki, "", MUTUAL);
    server.connect(&as_identity("client")).unwrap();
    let previous = pki.read("ca.pem");
    pki.write("ca.pem", &format!("\u{feff}{}", pki.read("next.pem")));
    manage(&server.router, "reload").unwrap();
    // The tool verifies the router's certificate with the same file.
    pki.write("ca.pem", &previous);
    server.connect(&as_identity("client")).unwrap_err();
    server.connect(&as_identity("renewed")).unwrap();
}

#[test]
fn profiles_are_created_and_deleted_at_run_time() {
    let pki = Pki::new();
    let server = Server { router: Router::start(""), port: free_port(), pki: &pki };
    let run = |arguments: &str| manage(&server.router, arguments);
    let listener = format!("create --type listener name=tls host=127.0.0.1 port={} sslProfile=new", server.port);
    assert_contains(&run(&listener).unwrap_err(), "there is no sslProfile 'new'");
    output(&mut pki.command("mkfifo", "pipe")).unwrap();
    let refusal = run(&format!("create --type sslProfile name=new certFile={}", pki.path("pipe"))).unwrap_err();
    assert_contains(&refusal, "not a regular file");
    let own = pki.path("server");
    run(&format!("create --type sslProfile name=new certFile={own}.pem privateKeyFile={own}.key")).unwrap();
    run(&listener).unwrap();
    server.connect(TRUST).unwrap();
    assert_contains(&run("delete --type sslProfile --name new").unwrap_err(), "delete the listener");
    run("delete --type listener --name tls").unwrap();
    run("delete --type sslProfile --name new").unwrap();
    assert!(query(&server.router, "sslProfile").is_empty());
}

#[test]
fn expiry_is_a_metric_that_follows_reloads() {
    let pki = Pki::new();
    let server = Server::start(&pki, "", "http: yes");
    let days_left = |file: &str| {
        let name = format!(r#"ringway_tls_certificate_expiry_timestamp_seconds{{profile="server",file="{file}"}}"#);
        let at = Metrics::parse(http::get(server.port, "/metrics").text()).value(&name);
        ((at - std::time::UNIX_EPOCH.elapsed().unwrap().as_secs_f64()) / 86_400.0).round() as i64
    };
    assert_eq!([days_left("certFile"), days_left("caCertFile")], [30, 365]);
    pki.issue("server", "ca", "/CN=server", LOCALHOST, 90);
    manage(&server.router, "reload").unwrap();
    wait_until("the new expiry", || days_left("certFile") == 90);
}
