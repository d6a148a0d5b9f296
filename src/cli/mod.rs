//! The command line: arguments, reading the configuration, what is said to whoever started the router; and the tools that
//! ask a running one: `stat`, `manage`, `top`. And `load`, which makes load on any peer.
//!
//! Owns: the options, exit codes (0: an orderly end, 1: everything else), the words on the terminal. The tools own their
//! connection, which blocks: each does one thing at a time, over management alone.
//! Doesn't: run the router; `control` does.
//! Driven by: `main`.

mod agent;
mod connect;
mod daemon;
mod failure;
mod generate;
mod hint;
mod load;
mod manage;
mod passwd;
mod paths;
mod pid_file;
mod serve;
mod stat;
mod stream;
mod tools;
mod top;
mod units;

use crate::config::{FlowControl, LogOutput, Unsupported};
use crate::control;
use clap::{ArgAction, Parser};
use daemon::{Side, Starter};
use std::path::PathBuf;
use std::process::ExitCode;

/// An AMQP 1.0 message router on io_uring that replaces qdrouterd.
#[derive(Parser, Debug)]
#[command(name = "ringway", version, disable_version_flag = true, args_override_self = true)]
#[command(args_conflicts_with_subcommands = true, disable_help_subcommand = true)]
struct Arguments {
    /// Configuration file, in qdrouterd.conf syntax or JSON (*.json). Without it, accept anonymous clients on
    /// 127.0.0.1:5672
    #[arg(short = 'c', long = "config", alias = "conf", value_name = "FILE")]
    config: Option<PathBuf>,
    /// Validate FILE, or the file given with -c, and exit
    #[arg(long, value_name = "FILE")]
    check: Option<Option<PathBuf>>,
    /// Warn about unsupported settings and start without them
    #[arg(long)]
    allow_unsupported: bool,
    /// Number of routing threads, at most one per available core (overrides workerThreads)
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    shards: Option<u16>,
    /// I/O backend; auto uses io_uring where it is available and epoll elsewhere (overrides ioBackend)
    #[arg(long, value_name = "BACKEND", value_parser = ["auto", "io_uring", "epoll"])]
    io: Option<String>,
    /// Run on these CPUs, such as 0-3,8 (overrides cpuList)
    #[arg(long, value_name = "LIST")]
    cpus: Option<control::CpuList>,
    /// Pin each shard to a CPU; auto pins unless a CPU quota applies (overrides cpuPinning)
    #[arg(long, value_name = "WHEN", value_parser = ["auto", "on", "off"])]
    pin: Option<String>,
    /// Poll for this long before sleeping: lower latency, more CPU (overrides busyPollMicroseconds)
    #[arg(long, value_name = "MICROSECONDS", value_parser = clap::value_parser!(u32).range(..=1_000_000))]
    busy_poll: Option<u32>,
    /// Override the router's flowControl: senders share the consumers' capacity, or each gets linkCapacity as in qdrouterd
    #[arg(long, value_name = "RULE", value_parser = ["share", "capacity"])]
    flow_control: Option<String>,
    /// For debugging and measuring: connections stay on the shard that accepted them, messages cross instead
    #[arg(long, hide = true)]
    debug_no_moves: bool,
    /// Ignored; accepted for compatibility with qdrouterd
    #[arg(short = 'I', long = "include", value_name = "DIR")]
    include: Option<PathBuf>,
    /// Run in the background; the command returns when the router is ready
    #[arg(short = 'd', long = "daemon")]
    daemon: bool,
    /// With -d: write the process id to this file
    #[arg(short = 'P', long = "pidfile", value_name = "FILE")]
    pid_file: Option<PathBuf>,
    /// With -d: run as this user
    #[arg(short = 'U', long = "user", value_name = "USER")]
    user: Option<String>,
    /// Accepted for qdrouterd's sake, without effect
    #[arg(short = 'T', long = "test-hooks", hide = true)]
    test_hooks: bool,
    /// Print the version
    #[arg(short = 'v', long = "version", action = ArgAction::Version)]
    version: Option<bool>,
    #[command(subcommand)]
    tool: Option<tools::Tool>,
}

impl Arguments {
    fn options(&self) -> control::Options {
        control::Options { shards: self.shards, busy_poll_microseconds: self.busy_poll, moves: !self.debug_no_moves }
    }

    fn overrides(&self) -> control::Overrides {
        let host = control::HostOptions {
            io_backend: self.io.clone(),
            cpu_list: self.cpus.clone(),
            cpu_pinning: self.pin.clone(),
        };
        let rule = |name| if name == "share" { FlowControl::Share } else { FlowControl::Capacity };
        control::Overrides { flow_control: self.flow_control.as_deref().map(rule), host }
    }
}

/// Runs the program with the process's arguments.
pub fn run() -> ExitCode {
    let arguments = match Arguments::try_parse_from(tools::with_tool(std::env::args_os().collect())) {
        Ok(arguments) => arguments,
        Err(error) => {
            // Help and version come this way too, and are no error.
            let _ = error.print();
            return if error.use_stderr() { ExitCode::FAILURE } else { ExitCode::SUCCESS };
        }
    };
    if let Some(tool) = arguments.tool {
        return tools::run(tool);
    }
    let unsupported = if arguments.allow_unsupported { Unsupported::Allowed } else { Unsupported::Refused };
    match &arguments.check {
        Some(file) => exit(match file.as_ref().xor(arguments.config.as_ref()) {
            Some(file) => serve::check(file, unsupported),
            None => {
                Err("ringway: --check needs exactly one file\nUsage: ringway --check FILE, or ringway -c FILE --check"
                    .into())
            }
        }),
        None if arguments.daemon => start_daemon(arguments, unsupported),
        None => {
            for (option, is_given) in [("-P", arguments.pid_file.is_some()), ("-U", arguments.user.is_some())] {
                if is_given {
                    eprintln!("ringway: {option} has no effect without -d");
                }
            }
            let is_default = arguments.config.is_none();
            let result = serve::serve(
                arguments.config.as_deref(),
                unsupported,
                arguments.options(),
                arguments.overrides(),
                |places| {
                    if is_default {
                        serve::say_how_to_try(places);
                    }
                },
            );
            exit_served(result)
        }
    }
}

/// Says what went wrong, if anything did.
fn exit(result: Result<(), String>) -> ExitCode {
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(text) => {
            eprintln!("{text}");
            ExitCode::FAILURE
        }
    }
}

/// The same of a router, whose signals end nothing any more: it doesn't wait for somebody to read it.
fn exit_served(result: Result<(), String>) -> ExitCode {
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(text) => {
            control::log::say(&LogOutput::Stderr, &format!("{text}\n"));
            ExitCode::FAILURE
        }
    }
}

/// Serves in the background; whoever started it hears how that began.
fn start_daemon(arguments: Arguments, unsupported: Unsupported) -> ExitCode {
    let (options, overrides) = (arguments.options(), arguments.overrides());
    // The daemon's directory is another.
    let file = match arguments.config.map(std::path::absolute).transpose() {
        Ok(file) => file,
        Err(error) => return exit(Err(format!("ringway: {error}"))),
    };
    let starter = match daemon::start(arguments.pid_file.as_deref(), arguments.user.as_deref()) {
        Ok(Side::Starter(result)) => return exit(result),
        Ok(Side::Daemon(starter)) => std::cell::Cell::new(Some(starter)),
        Err(error) => return exit(Err(format!("ringway: the daemon can't be started: {error}"))),
    };
    let result = serve::serve(file.as_deref(), unsupported, options, overrides, |_| {
        starter.take().map(Starter::serves);
    });
    match (result, starter.take()) {
        (Ok(()), _) => ExitCode::SUCCESS,
        // It served; the log has the rest.
        (Err(_), None) => ExitCode::FAILURE,
        (Err(text), Some(starter)) => {
            starter.fails(&text);
            ExitCode::FAILURE
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_are_consistent() {
        use clap::CommandFactory;
        Arguments::command().debug_assert();
    }
}
