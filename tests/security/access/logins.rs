//! Password logins against a users file and against a sasldb.

use super::*;
use crate::support::programs::Client;

const MECHANISMS: [&str; 3] = ["PLAIN", "SCRAM-SHA-1", "SCRAM-SHA-256"];
const USER: &str = "ann@example.test";

/// Returns a router for each kind of password store.
fn servers(sections: &str) -> (Files, [Server; 2]) {
    let files = Files::with_users(&[USER, "bob@example.test"]);
    let database = files.path("sasldb");
    for name in ["ann", "bob"] {
        let arguments = ["-c", "-p", "-f", &database, "-u", "example.test", name];
        run(Command::new("/usr/sbin/saslpasswd2").args(arguments), PASSWORD).unwrap();
    }
    let list = MECHANISMS.join(" ");
    files.write(
        "qdrouterd.conf",
        &format!("auxprop_plugin: sasldb\nsasldb_path: {database}\nmech_list: {list} ANONYMOUS\n"),
    );
    let settings = [files.setting(), format!("saslConfigDir: {}", files.path(""))];
    (files, settings.map(|setting| Server::start(&setting, REQUIRED, sections)))
}

fn credentials(mechanism: &str, password: &str) -> String {
    format!("--sasl-mechanisms {mechanism} --sasl-username {USER} --sasl-password {password}")
}

fn logs_in(client: Client, mechanisms: &[&str]) {
    let (_files, servers) = servers("");
    for server in &servers {
        for mechanism in mechanisms {
            let environment = [("AMQP_MECHANISM", *mechanism), ("AMQP_USER", USER), ("AMQP_PASSWORD", PASSWORD)];
            client.run_with("outcomes", server.router.port, mechanism, &environment);
            server.expect_log(&format!("auth={mechanism} user={USER}"));
        }
    }
}

#[test]
fn proton_logs_in() {
    logs_in(Client::ProtonCyrus, &MECHANISMS);
}

#[test]
fn rhea_logs_in() {
    logs_in(Client::Rhea, &["PLAIN"]);
}

#[test]
fn fe2o3_logs_in() {
    logs_in(Client::Fe2o3, &MECHANISMS);
}

#[test]
fn tools_log_in_only_with_the_right_password() {
    let (_files, servers) = servers("");
    for server in &servers {
        let port = server.router.port;
        for mechanism in MECHANISMS {
            let table = tool(port, &format!("stat -c {}", credentials(mechanism, PASSWORD)), "").unwrap();
            assert!(table.contains(&format!("{USER}({mechanism})")), "{table}");
            assert_fails(
                tool(port, &format!("stat -c {}", credentials(mechanism, "wrong")), ""),
                "authentication failed",
            );
            server.expect_log(&format!("Authentication failed: mechanism={mechanism} host=127.0.0.1:"));
        }
    }
    let load = format!("load --count 20 --patience 60 {}", credentials("SCRAM-SHA-256", PASSWORD));
    tool(servers[0].router.port, &load, "").unwrap();
}

#[test]
fn a_user_cannot_act_as_another() {
    let (_files, servers) = servers("");
    for server in &servers {
        assert_eq!(server.plain(USER, USER, PASSWORD).1, 0);
        assert_eq!(server.plain("bob@example.test", USER, PASSWORD).1, 1);
        assert_eq!(server.plain("", "nobody", PASSWORD).1, 1);
        assert_eq!(server.plain("", USER, "").1, 1);
    }
}

#[test]
fn a_missing_initial_response_is_asked_for() {
    let (_files, servers) = servers("");
    for server in &servers {
        let mut raw = server.greet().0;
        raw.send(&init("PLAIN", "").without(1));
        raw.expect(SASL_CHALLENGE);
        raw.send(&sasl_frame(SASL_RESPONSE).with(0, format!("\0{USER}\0{PASSWORD}").as_bytes()));
        assert_eq!(raw.expect(SASL_OUTCOME).number(0), 0);
    }
}

#[test]
fn authentication_cannot_be_skipped() {
    let (_files, servers) = servers("");
    assert_eq!(servers[0].greet().1, "SCRAM-SHA-256 SCRAM-SHA-1 PLAIN");
    for server in &servers {
        let mut raw = Raw::connect(&server.router);
        raw.send_bytes(&[&AMQP_HEADER[..], &open_frame("client").to_bytes()].concat());
        assert_eq!(raw.read_header(), SASL_HEADER);
        raw.expect_end_of_stream();
        server.expect_log("skipped SASL");
        for mechanism in ["ANONYMOUS", "EXTERNAL", "CRAM-MD5", "plain", ""] {
            let mut raw = server.greet().0;
            raw.send(&init(mechanism, ""));
            assert_eq!(raw.expect(SASL_OUTCOME).number(0), 1, "{mechanism}");
            raw.expect_end_of_stream();
        }
    }
}

#[test]
fn pipelined_frames_count_only_after_a_successful_login() {
    let (_files, servers) = servers(&policy("defaultVhost: admin"));
    for server in &servers {
        let pipeline = |password: &str, container: &str| {
            let login = init("PLAIN", &format!("\0{USER}\0{password}")).to_bytes();
            let frames = [open_frame(container), begin_frame(), receiver_attach("r", 0, container)]
                .map(|frame| frame.to_bytes());
            let mut raw = Raw::connect(&server.router);
            raw.send_bytes(&[&SASL_HEADER[..], &login, &AMQP_HEADER, &frames.concat()].concat());
            raw.read_header();
            raw.expect(SASL_MECHANISMS);
            (raw.expect(SASL_OUTCOME).number(0), raw)
        };
        let (code, mut refused) = pipeline("wrong", "stranger");
        assert_eq!(code, 1);
        refused.expect_end_of_stream();
        let (code, mut admitted) = pipeline(PASSWORD, "member");
        assert_eq!((code, admitted.read_header()), (0, AMQP_HEADER));
        assert_eq!([(); 3].map(|()| admitted.receive().code), [OPEN, BEGIN, ATTACH]);
        server.expect_log("member");
        assert!(!server.router.has_logged("stranger"));
    }
}

#[test]
fn users_reload_without_dropping_connections() {
    let files = Files::with_users(&["ann"]);
    let server = Server::start(&files.setting(), REQUIRED, "");
    let mut established = server.session("ann", "").unwrap();
    files.passwd(&["ann"], "second").unwrap();
    // SAFETY: the process is this test's child and is still running.
    unsafe { libc::kill(server.router.pid() as i32, libc::SIGHUP) };
    server.expect_log("Reloaded 1 users");
    assert_eq!([PASSWORD, "second"].map(|password| server.plain("", "ann", password).1), [1, 0]);
    files.passwd(&["bob"], PASSWORD).unwrap();
    files.passwd(&["--delete", "ann"], "").unwrap();
    server.manage("reload").unwrap();
    files.write("users", "{\"version\": 1, \"us");
    assert_fails(server.manage("reload"), "not a users file");
    assert_eq!([server.plain("", "ann", "second").1, server.plain("", "bob", PASSWORD).1], [1, 0]);
    established.expect_alive(1);
}

#[test]
fn failures_are_logged_at_a_limited_rate() {
    let files = Files::with_users(&["ann"]);
    let server = Server::start(&files.setting(), REQUIRED, "");
    wait_until("a line that reports suppressed ones", || {
        for _ in 0..20 {
            let mut raw = server.greet().0;
            raw.send(&init("PLAIN", "malformed"));
            assert_eq!(raw.expect(SASL_OUTCOME).number(0), 1);
        }
        server.router.has_logged("similar messages suppressed")
    });
}

#[test]
fn secrets_stay_out_of_logs_traces_and_management() {
    let files = Files::with_users(&["ann"]);
    let log = section("log", &format!("module: DEFAULT; enable: trace+; outputFile: {}", files.path("log")));
    let mut server = Server::start(&files.setting(), REQUIRED, &log);
    assert_eq!(server.plain("", PASSWORD, "ann").1, 1);
    let mut shown = String::new();
    for mechanism in MECHANISMS {
        let login = format!("saslMechanisms={mechanism} saslUsername=ann saslPassword=pass:{PASSWORD}");
        shown += &server
            .manage(&format!("create --type connector name={mechanism} port={} {login}", server.router.port))
            .unwrap();
        wait_until("the connector logs in", || server.find("connection", "sasl", mechanism)["user"] == "ann");
    }
    shown += &server.manage("query").unwrap();
    server.router.stop();
    shown += &std::fs::read_to_string(files.path("log")).unwrap();
    assert!(shown.contains("initial-response=<hidden>") && shown.contains("additional-data=<hidden>"));
    assert!(!shown.contains(PASSWORD) && !shown.contains(",p="));
}

#[test]
fn libsasl2_is_loaded_only_for_a_listener_that_needs_it() {
    let is_loaded = |server: &Server| {
        std::fs::read_to_string(format!("/proc/{}/maps", server.router.pid())).unwrap().contains("libsasl2")
    };
    let (files, servers) = servers("");
    assert_eq!(servers.each_ref().map(is_loaded), [false, true]);
    let anonymous =
        Server::start(&format!("saslConfigPath: {}", files.path("missing")), "saslMechanisms: ANONYMOUS", "");
    assert_eq!(anonymous.greet().1, "ANONYMOUS");
    assert!(!is_loaded(&anonymous));
}

#[test]
fn case_08_external_is_decided_for_any_initial_response() {
    let (files, pki) = (Files::with_users(&["ann"]), crate::support::pki::Pki::new());
    let server = Server::start(
        &files.setting(),
        "authenticatePeer: yes; saslMechanisms: EXTERNAL PLAIN; sslProfile: server",
        &pki.profile("server", "uidFormat: n"),
    );
    let options =
        format!("s_client -quiet -connect {} -CAfile ca.pem -cert client.pem -key client.key", server.router.address());
    for (login, code) in [
        (init("EXTERNAL", "").without(1), 0),
        (init("EXTERNAL", ""), 0),
        (init("EXTERNAL", "client"), 0),
        (init("EXTERNAL", "ann"), 1),
        (init("PLAIN", &format!("\0ann\0{PASSWORD}")), 0),
    ] {
        let input = [&SASL_HEADER[..], &login.to_bytes(), &AMQP_HEADER, &Frame::new(CLOSE).to_bytes()].concat();
        std::fs::write(files.path("input"), input).unwrap();
        let input = std::fs::File::open(files.path("input")).unwrap();
        let mut frames = pki.command("openssl", &options).stdin(input).output().unwrap().stdout.split_off(8);
        assert_eq!(Frame::cut(&mut frames).unwrap().code, SASL_MECHANISMS);
        assert_eq!(Frame::cut(&mut frames).unwrap().number(0), code, "{login}");
    }
}

#[test]
fn an_invalid_url_is_not_echoed() {
    for option in ["stat -b", "manage query -b", "top -b", "load -b", "load --receiver-bus"] {
        for url in ["ann:hunter@127.0.0.1:x", "ws://ann:hunter@127.0.0.1", "ann:hunter/2@127.0.0.1", "ann:hunter"] {
            let error = run(Command::new(program()).args(option.split(' ')).arg(url), "").unwrap_err();
            assert!(error.contains("bus <URL>") && !error.contains("hunter"), "{error}");
        }
    }
}

#[test]
fn a_reload_names_what_it_applied() {
    let (files, pki) = (Files::with_users(&["ann"]), crate::support::pki::Pki::new());
    let server = Server::start(&files.setting(), "sslProfile: server", &pki.profile("server", ""));
    let answer: Json = serde_json::from_str(&server.manage("reload").unwrap()).unwrap();
    assert_eq!(answer, json!({"reloaded": ["sslProfile 'server'", "saslUsersFile"]}));
    pki.write("server.pem", "");
    assert_fails(server.manage("reload"), "; reloaded: saslUsersFile");
}
