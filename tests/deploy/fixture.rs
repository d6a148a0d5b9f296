//! A router that can be started under a wrapper command, as an operator would start it.

use crate::support::http::{self, Metrics};
use crate::support::router::{free_port, program};
use serde_json::Value;
use std::fs;
use std::process::{Child, Command};
use std::time::{Duration, Instant};

pub const ROOT: &str = env!("CARGO_MANIFEST_DIR");
pub const WITHOUT_IO_URING: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/without-io-uring");
pub const AS_NOBODY: [&str; 4] = ["setpriv", "--reuid=nobody", "--regid=nogroup", "--clear-groups"];
pub const DEADLINE: Duration = Duration::from_secs(60);

pub struct Deployment {
    pub port: u16,
    pub program: String,
    http_port: u16,
    child: Option<Child>,
}

impl Deployment {
    /// Writes `router.conf`, with `attributes` in its `router` section, into a new directory.
    pub fn new(attributes: &str) -> Deployment {
        let (port, http_port) = (free_port(), free_port());
        let deployment = Deployment { port, http_port, program: program().display().to_string(), child: None };
        fs::create_dir_all(deployment.path("")).unwrap();
        let configuration = format!(
            "router {{\n{attributes}\n}}\nlistener {{\nhost: localhost\nport: {port}\n}}\n\
             listener {{\nhost: 127.0.0.1\nport: {http_port}\nhttp: yes\n}}\n"
        );
        fs::write(deployment.path("router.conf"), configuration).unwrap();
        deployment
    }

    pub fn path(&self, name: &str) -> String {
        format!("{}/ringway-deploy-{}-{}/{name}", std::env::temp_dir().display(), std::process::id(), self.port)
    }

    pub fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap_or_else(|error| panic!("{name}: {error}"))
    }

    /// Returns a wrapper that drops root, if the test has it, and makes the program and directory usable under it.
    pub fn unprivileged(&mut self) -> &'static [&'static str] {
        if output(Command::new("id").arg("-u")) != "0" {
            return &[];
        }
        output(Command::new("install").args([&self.program, &self.path("ringway")]));
        output(Command::new("chown").args(["-R", "nobody", &self.path("")]));
        self.program = self.path("ringway");
        &AS_NOBODY
    }

    /// Returns a command that runs the program with the space-separated `arguments`.
    pub fn command(&self, wrapper: &[&str], arguments: &str) -> Command {
        let mut command = Command::new("env");
        command.args(wrapper).arg(&self.program).args(arguments.split_whitespace()).current_dir(self.path(""));
        command
    }

    pub fn start(mut self, wrapper: &[&str], arguments: &str) -> Deployment {
        let log = fs::File::create(self.path("log")).unwrap();
        self.child = Some(self.command(wrapper, arguments).args(["-c", "router.conf"]).stderr(log).spawn().unwrap());
        wait_until(|| {
            assert_eq!(self.child.as_mut().unwrap().try_wait().unwrap(), None);
            self.read("log").contains("Operational")
        });
        self
    }

    pub fn pid(&self) -> u32 {
        self.child.as_ref().unwrap().id()
    }

    pub fn load(&self, wrapper: &[&str], arguments: &str) -> Value {
        let arguments = format!("load -q --json -t 60 --patience 60 -b 127.0.0.1:{} {arguments}", self.port);
        serde_json::from_str(&output(&mut self.command(wrapper, &arguments))).unwrap()
    }

    pub fn assert_routes(&self, wrapper: &[&str], arguments: &str) {
        let figures = self.load(wrapper, &format!("--count 200 {arguments}"));
        assert!(figures["received"] == 200 && figures["outcomes"]["accepted"] == 200, "{arguments}: {figures}");
    }

    pub fn metrics(&self) -> Metrics {
        Metrics::parse(http::get(self.http_port, "/metrics").text())
    }

    pub fn stop(&mut self) {
        signal(self.pid(), libc::SIGTERM);
        let child = self.child.as_mut().unwrap();
        wait_until(|| child.try_wait().unwrap().is_some());
        assert!(child.wait().unwrap().success());
    }
}

impl Drop for Deployment {
    fn drop(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _ = child.kill();
            let status = child.wait();
            if std::thread::panicking() {
                eprintln!("{}{status:?}", self.read("log"));
            }
        }
        let _ = fs::remove_dir_all(self.path(""));
    }
}

pub fn signal(pid: u32, signal: i32) {
    // SAFETY: no pointers.
    unsafe { libc::kill(pid as i32, signal) };
}

#[track_caller]
pub fn wait_until(mut condition: impl FnMut() -> bool) {
    let start = Instant::now();
    while !condition() {
        assert!(start.elapsed() < DEADLINE, "timed out");
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// Returns the standard output of a command that must succeed.
#[track_caller]
pub fn output(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {output:?}");
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

#[track_caller]
pub fn assert_fails(mut command: Command, message: &str) {
    let output = command.output().unwrap();
    assert!(output.status.code() == Some(1) && String::from_utf8_lossy(&output.stderr).contains(message), "{output:?}");
}
