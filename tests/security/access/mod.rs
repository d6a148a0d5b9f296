//! Authentication and policy on a running router with two shards.

mod autolinks;
mod connectors;
mod limits;
mod logins;
mod networks;
mod passwd;
mod permissions;
mod requests;
mod service;
mod websocket;

use crate::support::amqp::*;
use crate::support::raw::{Link, Raw, AMQP_HEADER, SASL_HEADER};
use crate::support::router::{free_port, program, Router};
use serde_json::{json, Value as Json};
use std::io::Write;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

const PASSWORD: &str = "correct-horse";
const REQUIRED: &str = "authenticatePeer: yes";
/// The scripted clients send no heartbeats.
const NO_IDLE_TIMEOUT: &str = "idleTimeoutSeconds: 0";
const UNAUTHORIZED: &str = "amqp:unauthorized-access";
const LIMIT_EXCEEDED: &str = "amqp:resource-limit-exceeded";
const SASL_CHALLENGE: u64 = 0x42;
const SASL_RESPONSE: u64 = 0x43;

/// A temporary directory.
struct Files(PathBuf);

impl Files {
    /// Creates the file `users`, in which everybody has `PASSWORD`.
    fn with_users(names: &[&str]) -> Files {
        let files = Files(std::env::temp_dir().join(format!("ringway-access-{}-{}", std::process::id(), free_port())));
        std::fs::create_dir_all(&files.0).unwrap();
        for name in names {
            files.passwd(&[name, "--iterations", "4096"], PASSWORD).unwrap();
        }
        files
    }

    fn path(&self, name: &str) -> String {
        self.0.join(name).display().to_string()
    }

    fn write(&self, name: &str, text: &str) {
        std::fs::write(self.path(name), text).unwrap();
    }

    fn passwd(&self, arguments: &[&str], input: &str) -> Result<String, String> {
        run(Command::new(program()).arg("passwd").arg(self.path("users")).args(arguments), input)
    }

    fn setting(&self) -> String {
        format!("saslUsersFile: {}", self.path("users"))
    }

    fn check(&self, configuration: &str) -> Result<String, String> {
        self.write("router.conf", configuration);
        run(Command::new(program()).args(["--allow-unsupported", "--check"]).arg(self.path("router.conf")), "")
    }
}

impl Drop for Files {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

/// Returns standard output on success and standard error on failure.
fn run(command: &mut Command, input: &str) -> Result<String, String> {
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    // The program may exit without reading.
    let _ = child.stdin.take().unwrap().write_all(input.as_bytes());
    let output = child.wait_with_output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    output.status.success().then_some(text(output.stdout)).ok_or(text(output.stderr))
}

fn tool(port: u16, arguments: &str, input: &str) -> Result<String, String> {
    run(Command::new(program()).args(format!("{arguments} -t 60 -b 127.0.0.1:{port}").split_whitespace()), input)
}

#[track_caller]
fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !condition() {
        assert!(Instant::now() < deadline, "timed out waiting for: {what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

#[track_caller]
fn assert_fails(result: Result<String, String>, text: &str) {
    assert!(result.as_ref().is_err_and(|error| error.contains(text)), "expected '{text}' in {result:?}");
}

fn section(name: &str, attributes: &str) -> String {
    format!("{name} {{\n{}\n}}\n", attributes.replace("; ", "\n"))
}

fn vhost(name: &str, attributes: &str, groups: Json) -> String {
    section("vhost", &format!("hostname: {name}; {attributes}; groups: {groups:#}"))
}

/// Returns one group for all users that may do anything, except as `changes` say. A null removes a setting.
fn everybody(changes: Json) -> Json {
    let mut group = json!({"users": "*", "remoteHosts": "*", "sources": "*", "targets": "*",
        "allowDynamicSource": true, "allowAnonymousSender": true});
    group.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
    json!({ "all": group })
}

/// Enables vhosts, with one for the administrator's listener.
fn policy(attributes: &str) -> String {
    section("policy", &format!("enableVhostPolicy: yes; {attributes}")) + &vhost("admin", "", everybody(json!({})))
}

/// `router.port` is the listener under test; `admin` is an unrestricted one.
struct Server {
    router: Router,
    admin: u16,
}

impl Server {
    fn start(router: &str, listener: &str, sections: &str) -> Server {
        let port = free_port();
        let sections =
            section("listener", &format!("host: 127.0.0.1; port: {port}; {NO_IDLE_TIMEOUT}; {listener}")) + sections;
        // Every test thereby also shows that this option weakens nothing.
        let arguments = ["--shards", "2", "--allow-unsupported"];
        // A starved neighbor must not count as lost.
        let router = format!("helloMaxAgeSeconds: 60; {router}").replace("; ", "\n");
        let mut router =
            Router::start_all(&format!("policyVhost: admin\n{NO_IDLE_TIMEOUT}"), &router, &sections, &arguments);
        Raw::open(&router, "ready").close();
        Server { admin: std::mem::replace(&mut router.port, port), router }
    }

    fn manage(&self, arguments: &str) -> Result<String, String> {
        tool(self.admin, &format!("manage {arguments}"), "")
    }

    /// Waits for routes in both directions.
    fn wait_for_router(&self, id: &str) {
        let arguments = format!("stat -g -t 2 -r {id} -b 127.0.0.1:{}", self.admin);
        wait_until(id, || run(Command::new(program()).args(arguments.split(' ')), "").is_ok());
    }

    fn query(&self, entity: &str) -> Vec<Json> {
        serde_json::from_str(&self.manage(&format!("query --type {entity}")).unwrap()).unwrap()
    }

    fn find(&self, entity: &str, attribute: &str, value: &str) -> Json {
        self.query(entity).into_iter().find(|row| row[attribute] == value).unwrap_or_default()
    }

    #[track_caller]
    fn expect_log(&self, text: &str) {
        wait_until(text, || self.router.has_logged(text));
    }

    /// Starts SASL and returns the offered mechanisms.
    fn greet(&self) -> (Raw, String) {
        let mut raw = Raw::connect(&self.router);
        raw.send_bytes(&SASL_HEADER);
        assert_eq!(raw.read_header(), SASL_HEADER);
        let offered = match raw.expect(SASL_MECHANISMS).field(0) {
            Value::Array(names) => names.iter().filter_map(Value::text).collect::<Vec<_>>().join(" "),
            name => name.text().unwrap().to_owned(),
        };
        (raw, offered)
    }

    /// Returns the SASL outcome code.
    fn plain(&self, authzid: &str, user: &str, password: &str) -> (Raw, u32) {
        let mut raw = self.greet().0;
        raw.send(&init("PLAIN", &[authzid, user, password].join("\0")));
        let code = raw.expect(SASL_OUTCOME).number(0);
        (raw, code)
    }

    /// Begins a session, without SASL if `user` is empty. Returns `None` if policy denies the connection.
    fn session(&self, user: &str, hostname: &str) -> Option<Raw> {
        let (mut raw, code) =
            if user.is_empty() { (Raw::connect(&self.router), 0) } else { self.plain("", user, PASSWORD) };
        assert_eq!(code, 0);
        raw.send_bytes(&AMQP_HEADER);
        raw.send_all(&[open_frame("client").with(open::HOSTNAME, hostname), begin_frame()]);
        assert_eq!(raw.read_header(), AMQP_HEADER);
        raw.expect(OPEN);
        let answer = raw.receive();
        assert!(answer.code == BEGIN || answer.condition(CLOSE_ERROR) == Some(LIMIT_EXCEEDED), "{answer}");
        (answer.code == BEGIN).then_some(raw)
    }
}

/// Opens a connection to any listener, without SASL.
fn open_at(port: u16, open: Frame) -> Raw {
    let mut raw = Raw::connect_port(port);
    raw.send_bytes(&AMQP_HEADER);
    raw.send(&open);
    assert_eq!(raw.read_header(), AMQP_HEADER);
    raw.expect(OPEN);
    raw
}

fn sasl_frame(code: u64) -> Frame {
    Frame { sasl: true, ..Frame::new(code) }
}

fn init(mechanism: &str, response: &str) -> Frame {
    sasl_frame(SASL_INIT).with(0, symbol(mechanism)).with(1, response.as_bytes())
}

/// Returns the link, or the condition with which it was refused.
fn try_attach(raw: &mut Raw, frame: Frame) -> Result<Link, String> {
    let terminus = if frame.field(attach::ROLE).is_true() { attach::SOURCE } else { attach::TARGET };
    let link = raw.attach(frame);
    if !link.attach.field(terminus).is_null() {
        return Ok(link);
    }
    let condition = raw.expect(DETACH).condition(detach::ERROR).unwrap().to_owned();
    raw.send(&detach_frame(link.handle));
    Err(condition)
}

fn is_allowed(raw: &mut Raw, frame: Frame) -> bool {
    try_attach(raw, frame)
        .map(|link| raw.detach(&link))
        .map_err(|condition| assert_eq!(condition, UNAUTHORIZED))
        .is_ok()
}

fn may_send(raw: &mut Raw, address: &str) -> bool {
    is_allowed(raw, sender_attach("probe", 99, address))
}

fn may_receive(raw: &mut Raw, address: &str) -> bool {
    is_allowed(raw, receiver_attach("probe", 99, address))
}

fn anonymous_attach(handle: u32) -> Frame {
    sender_attach("anonymous", handle, "").with(attach::TARGET, described(TARGET, Vec::new()))
}

fn message(user_id: &str, to: &str, body: &str) -> Vec<u8> {
    [described(0x73, vec![Value::Null, user_id.as_bytes().into(), to.into()]).to_bytes(), data_message(body.as_bytes())]
        .concat()
}

/// Sends the connection's only link's message number `id`.
fn send(raw: &mut Raw, link: &Link, id: u32, message: &[u8]) {
    raw.wait_for_limit(link, id + 1);
    raw.send(&transfer_frame(link.handle, id, message).on(link.channel));
}

#[track_caller]
fn expect_denied(raw: &mut Raw, id: u32) {
    let outcome = raw.expect_outcome(id);
    assert_eq!((outcome.code(), outcome.field(0).field(0).text()), (Some(REJECTED), Some(UNAUTHORIZED)));
}

#[track_caller]
fn expect_body(raw: &mut Raw, body: &str) {
    let (transfer, payload) = raw.receive_delivery();
    assert!(payload.ends_with(&data_message(body.as_bytes())), "{body}: {}", String::from_utf8_lossy(&payload));
    raw.settle(&transfer, accepted());
}

/// A scripted SASL server's end of a connection from the router.
struct Scripted(std::net::TcpStream);

impl Scripted {
    fn listen() -> (std::net::TcpListener, u16) {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let port = listener.local_addr().unwrap().port();
        (listener, port)
    }

    fn accept(listener: &std::net::TcpListener, mechanisms: &[&str]) -> Scripted {
        let mut stream = None;
        wait_until("the router connects", || listener.accept().map(|(accepted, _)| stream = Some(accepted)).is_ok());
        let mut peer = Scripted(stream.unwrap());
        peer.0.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        peer.exchange_headers(SASL_HEADER);
        peer.send(
            sasl_frame(SASL_MECHANISMS).with(0, Value::Array(mechanisms.iter().map(|name| symbol(name)).collect())),
        );
        peer
    }

    /// Returns fewer bytes only at the end of the stream.
    fn read(&mut self, count: u64) -> Vec<u8> {
        use std::io::Read;
        let mut bytes = Vec::new();
        (&self.0).take(count).read_to_end(&mut bytes).unwrap();
        bytes
    }

    fn exchange_headers(&mut self, header: [u8; 8]) {
        assert_eq!(self.read(8), header);
        self.0.write_all(&header).unwrap();
    }

    fn send(&mut self, frame: Frame) {
        self.0.write_all(&frame.to_bytes()).unwrap();
    }

    fn receive(&mut self) -> Frame {
        let mut bytes = self.read(4);
        let size = u32::from_be_bytes(bytes[..].try_into().unwrap());
        bytes.extend(self.read(u64::from(size) - 4));
        Frame::cut(&mut bytes).unwrap()
    }
}
