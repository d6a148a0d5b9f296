//! One router process: Ringway, or the qdrouterd that `$QDROUTERD` names.

use super::{eventually, Clients};
use crate::support::router::{free_port, program, DISTRIBUTIONS};
use ringway::client::management::{Reply, Request};
use serde_json::{json, Value};
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Program {
    /// With this many shards.
    Ringway(u16),
    Qdrouterd,
}

impl Program {
    /// Returns `None`, and reports the test as skipped, if there is no qdrouterd.
    pub fn qdrouterd() -> Option<Program> {
        let found = std::env::var_os("QDROUTERD").map(|_| Program::Qdrouterd);
        if found.is_none() {
            println!("skipped: QDROUTERD is not set");
        }
        found
    }

    fn command(self) -> Command {
        let Program::Ringway(shards) = self else { return Command::new(std::env::var_os("QDROUTERD").unwrap()) };
        let mut command = Command::new(program());
        command.args(["--pin", "off", "--shards", &shards.to_string()]);
        command
    }
}

/// Formats a configuration section from attributes separated by semicolons.
pub fn section(name: &str, attributes: &str) -> String {
    format!("{name} {{\n{}\n}}\n", attributes.replace(';', "\n"))
}

/// `role` may be followed by further attributes, as in [`section`].
pub fn listener(port: u16, role: &str) -> String {
    section("listener", &format!("host: 127.0.0.1; port: {port}; saslMechanisms: ANONYMOUS; role: {role}"))
}

pub fn connector(port: u16, role: &str) -> String {
    section("connector", &format!("host: 127.0.0.1; port: {port}; role: {role}"))
}

pub struct Node {
    pub id: String,
    /// The listener for clients.
    pub port: u16,
    /// An interior router's listeners for other interior routers and for edge routers.
    pub router_port: u16,
    pub edge_port: u16,
    mode: &'static str,
    directory: PathBuf,
    child: Option<Child>,
}

impl Node {
    pub fn start(program: Program, mode: &'static str, id: &str, sections: &str) -> Node {
        let (port, router_port, edge_port) = (free_port(), free_port(), free_port());
        let directory = std::env::temp_dir().join(format!("ringway-network-{}-{port}", std::process::id()));
        std::fs::create_dir_all(&directory).unwrap();
        let mut text = section("router", &format!("mode: {mode}; id: {id}; workerThreads: 1; helloMaxAgeSeconds: 20"));
        // The router binds its listeners in order, and `restart` waits for the last. Test clients send heartbeats only
        // while the test waits for them.
        text += &(DISTRIBUTIONS.to_owned() + sections + &listener(port, "normal; idleTimeoutSeconds: 0"));
        if mode == "interior" {
            text += &(listener(router_port, "inter-router") + &listener(edge_port, "edge"));
        }
        std::fs::write(directory.join("router.conf"), text).unwrap();
        let mut node = Node { id: id.to_owned(), port, router_port, edge_port, mode, directory, child: None };
        node.restart(program);
        node
    }

    /// Starts an interior router that connects to each of `neighbors`.
    pub fn interior(program: Program, id: &str, neighbors: &[&Node]) -> Node {
        let connectors: String = neighbors.iter().map(|node| connector(node.router_port, "inter-router")).collect();
        Node::start(program, "interior", id, &connectors)
    }

    /// Starts an edge router and waits until one of its uplinks is active.
    pub fn edge(program: Program, id: &str, uplinks: &[&Node]) -> Node {
        let connectors: String = uplinks.iter().map(|node| connector(node.edge_port, "edge")).collect();
        let node = Node::start(program, "edge", id, &connectors);
        node.wait_for_log("to interior established");
        node
    }

    pub fn resident_kib(&self) -> u64 {
        self.query("router")[0]["residentMemory"].as_u64().unwrap() / 1024
    }

    /// Kills the process, if there is one, and starts `program` with the same configuration.
    pub fn restart(&mut self, program: Program) {
        self.kill();
        // The kernel closes a killed router's io_uring, and with it the listening sockets, after the process is gone.
        let is_closed = |port: u16| TcpStream::connect(("127.0.0.1", port)).is_err();
        let configuration = std::fs::read_to_string(self.directory.join("router.conf")).unwrap();
        let port_of = |section: &str| section.split_once("port: ")?.1.lines().next()?.parse().ok();
        eventually("the old sockets are closed", || {
            configuration.split("listener {").skip(1).filter_map(port_of).all(is_closed)
        });
        let log = std::fs::File::create(self.directory.join("log")).unwrap();
        let mut command = program.command();
        command.args(["-c", "router.conf"]).current_dir(&self.directory);
        let child = command.stdin(Stdio::null()).stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap();
        let (child, port) =
            (self.child.insert(child), if self.mode == "interior" { self.edge_port } else { self.port });
        eventually("the router listens", || {
            assert_eq!(child.try_wait().unwrap(), None, "the router exited at start-up");
            TcpStream::connect(("127.0.0.1", port)).is_ok()
        });
    }

    /// Sends SIGKILL.
    pub fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }

    pub fn log(&self) -> String {
        std::fs::read_to_string(self.directory.join("log")).unwrap_or_default()
    }

    #[track_caller]
    pub fn wait_for_log(&self, text: &str) {
        eventually(&format!("{} logs {text:?}", self.id), || self.log().contains(text));
    }

    /// Returns the address by which other routers reach this one's management.
    pub fn management_address(&self) -> String {
        format!("{}/{}/$management", if self.mode == "edge" { "_edge" } else { "_topo/0" }, self.id)
    }

    pub fn call(&self, request: &Request) -> Reply {
        Clients::default().call(self.port, "$management", request)
    }

    /// Returns all entities of a type, such as `router.node`.
    pub fn query(&self, entity_type: &str) -> Vec<Value> {
        let request = Request::to_node("QUERY").with("entityType", format!("org.apache.qpid.dispatch.{entity_type}"));
        let body = self.call(&Request { body: json!({"attributeNames": []}), ..request }).body;
        let names = || body["attributeNames"].as_array().unwrap().iter().map(|name| name.as_str().unwrap());
        body["results"]
            .as_array()
            .unwrap()
            .iter()
            .map(|row| names().zip(row.as_array().unwrap().clone()).collect())
            .collect()
    }

    /// Returns the first entity with this attribute value, or null.
    pub fn find(&self, entity_type: &str, attribute: &str, value: &str) -> Value {
        self.query(entity_type).into_iter().find(|entity| entity[attribute] == value).unwrap_or_default()
    }

    #[track_caller]
    pub fn wait_for_route(&self, to: &str, cost: u64) {
        eventually(&format!("{} reaches {to} at cost {cost}", self.id), || {
            self.find("router.node", "id", to)["cost"] == cost
        });
    }

    /// Runs `ringway stat` against this router.
    pub fn stat(&self, arguments: &[&str]) -> String {
        let bus = format!("127.0.0.1:{}", self.port);
        let output =
            Command::new(program()).args(["stat", "--timeout", "60", "--bus", &bus]).args(arguments).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        let exit = self.child.as_mut().and_then(|child| child.try_wait().unwrap());
        self.kill();
        let log = self.log();
        let _ = std::fs::remove_dir_all(&self.directory);
        if exit.is_some() || std::thread::panicking() {
            let is_routine = |line: &str| {
                [
                    "Link attached",
                    "SERVER (notice)",
                    "Version",
                    "Sizing",
                    "backend",
                    "Container Name",
                    "Link detached",
                    "Connection Opened",
                ]
                .iter()
                .any(|text| line.contains(text))
            };
            let lines: Vec<&str> = log.lines().filter(|line| !is_routine(line)).collect();
            eprintln!("-- log of {} --\n{}", self.id, lines[lines.len().saturating_sub(12)..].join("\n"));
        }
        assert!(exit.is_none() || std::thread::panicking(), "{} exited by itself: {exit:?}", self.id);
    }
}
