//! A RabbitMQ broker on loopback, as `tests/run install` provides it.

use super::router::free_port;
use serde_json::json;
use std::fs::File;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

fn installed(path: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_BIN_EXE_ringway")).ancestors().nth(2).expect("the target directory").join(path)
}

pub struct RabbitMq {
    pub port: u16,
    /// The conda environment with version 4. Without one, Debian's version 3 runs with its AMQP 1.0 plugin.
    prefix: Option<PathBuf>,
    directory: PathBuf,
    /// Erlang's port mapper and the server, each with a process group of its own.
    processes: Vec<Child>,
}

impl RabbitMq {
    /// Starts a broker with these durable queues.
    pub fn start(queues: &[String]) -> RabbitMq {
        let port = free_port();
        let prefix = Some(installed("rabbitmq")).filter(|prefix| prefix.join("bin/rabbitmq-server").exists());
        let directory = std::env::temp_dir().join(format!("ringway-rabbitmq-{}-{port}", std::process::id()));
        std::fs::create_dir_all(&directory).unwrap();
        let queue = |name| json!({"name": name, "vhost": "/", "durable": true, "auto_delete": false, "arguments": {}});
        let definitions = json!({
            "vhosts": [{"name": "/"}],
            "users": [{"name": "guest", "password": "guest", "tags": ""}],
            "permissions": [{"user": "guest", "vhost": "/", "configure": ".*", "write": ".*", "read": ".*"}],
            "queues": queues.iter().map(queue).collect::<Vec<_>>(),
        });
        let configuration = format!(
            "listeners.tcp.1 = 127.0.0.1:{port}\nload_definitions = {}/definitions.json\n",
            directory.display()
        );
        let plugins = if prefix.is_some() { "[]." } else { "[rabbitmq_amqp1_0]." };
        for (file, text) in
            [("definitions.json", &*definitions.to_string()), ("rabbitmq.conf", &configuration), ("plugins", plugins)]
        {
            std::fs::write(directory.join(file), text).unwrap();
        }
        let mut broker = RabbitMq { port, prefix, directory, processes: Vec::new() };
        broker.restart();
        broker
    }

    /// Returns what precedes a queue's name in an address.
    pub fn queue_prefix(&self) -> &'static str {
        self.prefix.as_ref().map_or("/amq/queue/", |_| "/queues/")
    }

    /// Kills the broker, if it runs, and starts it on the same data.
    pub fn restart(&mut self) {
        self.kill();
        let bin = self.prefix.as_ref().map_or("/usr/bin".into(), |prefix| prefix.join("bin"));
        let server =
            self.prefix.as_ref().map_or(installed("rabbitmq-debian/usr/lib/rabbitmq/bin/rabbitmq-server"), |prefix| {
                prefix.join("lib/rabbitmq/sbin/rabbitmq-server")
            });
        let (mapper_port, log) = (free_port(), File::create(self.directory.join("log")).unwrap());
        for program in [bin.join("epmd"), server] {
            let mut command = Command::new(&program);
            command
                .env("PATH", format!("{}:/usr/bin:/bin", bin.display()))
                .env("HOME", &self.directory)
                .env("ERL_EPMD_ADDRESS", "127.0.0.1")
                .env("ERL_EPMD_PORT", mapper_port.to_string())
                .env("RABBITMQ_NODENAME", "rabbit@localhost")
                .env("RABBITMQ_DIST_PORT", free_port().to_string())
                .env(
                    "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS",
                    "+S 1 -start_epmd false -kernel inet_dist_use_interface {127,0,0,1}",
                )
                .env("RABBITMQ_CONFIG_FILE", self.directory.join("rabbitmq.conf"))
                .env("RABBITMQ_ENABLED_PLUGINS_FILE", self.directory.join("plugins"))
                .env("RABBITMQ_MNESIA_BASE", self.directory.join("data"))
                .env("RABBITMQ_CONF_ENV_FILE", self.directory.join("absent"))
                .env("RABBITMQ_LOG_BASE", &self.directory)
                .env("RABBITMQ_LOGS", "-");
            command.current_dir(&self.directory).process_group(0).stdin(Stdio::null());
            let child = command.stdout(log.try_clone().unwrap()).stderr(log.try_clone().unwrap()).spawn();
            self.processes
                .push(child.unwrap_or_else(|error| panic!("{}: {error}; run tests/run install", program.display())));
        }
        let deadline = Instant::now() + Duration::from_secs(240);
        while std::net::TcpStream::connect(("127.0.0.1", self.port)).is_err() {
            assert!(
                Instant::now() < deadline && self.processes[1].try_wait().unwrap().is_none(),
                "RabbitMQ did not start"
            );
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    /// Sends SIGKILL and waits until the port is closed.
    pub fn kill(&mut self) {
        for mut child in self.processes.drain(..) {
            // SAFETY: no pointers. The group is that of a child of ours.
            unsafe { libc::kill(-(child.id() as i32), libc::SIGKILL) };
            let _ = child.wait();
        }
        let deadline = Instant::now() + Duration::from_secs(30);
        while Instant::now() < deadline && std::net::TcpStream::connect(("127.0.0.1", self.port)).is_ok() {
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}

impl Drop for RabbitMq {
    fn drop(&mut self) {
        self.kill();
        if std::thread::panicking() {
            let log = std::fs::read_to_string(self.directory.join("log")).unwrap_or_default();
            let lines: Vec<&str> = log.lines().collect();
            eprintln!("-- log of RabbitMQ --\n{}", lines[lines.len().saturating_sub(25)..].join("\n"));
        }
        let _ = std::fs::remove_dir_all(&self.directory);
    }
}
