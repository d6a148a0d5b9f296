//! `ringway load`: makes load, and says how fast it went and how long it took.

use super::connect::{ConnectOptions, Connection};
use super::failure::Failure;
use super::units;
use crate::client::url::Url;
use crate::load::{self, cpu_time, Backend, Dial, End, Figures, Moment, Plan, Shape};
use clap::{ArgAction, Args};
use serde_json::{json, Value};
use std::fmt::Write;
use std::time::{Duration, Instant};

/// Generates load on any AMQP 1.0 peer, and measures throughput and latency
///
/// By default senders send as fast as credit allows, which measures throughput. To measure latency use --rate: each
/// message is then timed from when it was due.
#[derive(Args, Debug)]
#[command(version, disable_version_flag = true, args_override_self = true)]
pub struct LoadArguments {
    /// Number of sender and receiver pairs, each on its own address
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pairs: u32,
    /// Number of senders; with 0 the load only receives
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(..=100_000))]
    senders: Option<u32>,
    /// Number of receivers; with 0 the load only sends, and counts accepted messages
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(..=100_000))]
    receivers: Option<u32>,
    /// Connect the receivers to this router instead of --bus; the other connection options apply to both
    #[arg(long, value_name = "URL", value_parser = super::connect::UrlParser)]
    receiver_bus: Option<Url>,
    /// Links per connection, on consecutive addresses; a sender uses them in rotation
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=65_535))]
    links: u32,
    /// Give each sender one anonymous link, on which it sends to all addresses in rotation
    #[arg(long)]
    anonymous: bool,
    /// Add the header, annotations and properties that a JMS client sends
    #[arg(long, conflicts_with = "requests")]
    jms: bool,
    /// Number of addresses [default: the smaller of --senders and --receivers, times --links]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    addresses: Option<u32>,
    /// Address name, numbered if there are several [default: the address in --bus, or load]
    #[arg(long, value_name = "NAME")]
    address: Option<String>,
    /// Send requests and wait for replies; latency is the round trip
    #[arg(long)]
    requests: bool,
    /// Body size in bytes, such as 100 or 4k (k is 1024); latency needs at least 8
    #[arg(long, value_name = "BYTES", default_value_t = 100, value_parser = units::body_bytes)]
    body: usize,
    /// Send pre-settled messages
    #[arg(long)]
    settled: bool,
    /// Credit window of each receiver
    #[arg(long, value_name = "N", default_value_t = 500, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    credit: u32,
    /// Maximum unsettled messages or open requests per sender [default: limited by credit; 1 with --requests]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    outstanding: Option<u32>,
    /// Total messages per second, sent on schedule (open loop)
    #[arg(long, value_name = "N", value_parser = units::rate)]
    rate: Option<f64>,
    /// Time to measure: seconds, or with a unit such as 500ms or 2m
    #[arg(long, value_name = "SECS", default_value = "10", value_parser = units::duration, conflicts_with = "count")]
    duration: Duration,
    /// Total number of messages to measure
    #[arg(long, value_name = "N", value_parser = units::count)]
    count: Option<u64>,
    /// Seconds of unmeasured load at the start [default: 1; 0 with --count]
    #[arg(long, value_name = "SECS", value_parser = units::duration)]
    warm_up: Option<Duration>,
    /// Expected copies of each message, for counting multicast losses
    #[arg(long, value_name = "N", default_value_t = 1)]
    copies: u64,
    /// Seconds to wait at the end for missing messages; with --receiver-bus, also for credit at the start
    #[arg(long, value_name = "SECS", default_value = "5", value_parser = units::duration)]
    patience: Duration,
    /// Number of load threads
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=1024))]
    threads: u16,
    /// Poll for this long before sleeping, to keep wake-up time out of the latency
    #[arg(long, value_name = "MICROSECONDS", default_value_t = 0, value_parser = clap::value_parser!(u32).range(..=1_000_000))]
    busy_poll: u32,
    /// I/O backend of the load generator
    #[arg(long, value_name = "BACKEND", default_value = "auto", value_parser = ["auto", "io_uring", "epoll"])]
    io: String,
    /// Report the total CPU time per message of these processes, separated by commas
    #[arg(long, value_name = "PID", action = ArgAction::Set, value_delimiter = ',', value_parser = clap::value_parser!(i32).range(1..))]
    router_pid: Vec<i32>,
    /// Print the results as JSON
    #[arg(long)]
    json: bool,
    /// Do not print progress each second
    #[arg(short = 'q', long)]
    quiet: bool,
    /// Print the version
    #[arg(long, action = ArgAction::Version)]
    version: Option<bool>,
    #[command(flatten)]
    connect: ConnectOptions,
}

pub fn run(arguments: &LoadArguments) -> Result<String, Failure> {
    let plan = arguments.plan()?;
    let dial = arguments.dial(&arguments.connect.bus)?;
    let mut progress = Progress::default();
    let mut warmed_up = Instant::now();
    let (mut cpu_before, mut cpu_after) = (None, None);
    let cpu = || arguments.router_pid.iter().copied().map(cpu_seconds).sum::<Result<f64, Failure>>();
    cpu()?;
    let figures = load::run_with(plan.clone(), arguments.shape()?, dial, |moment| match moment {
        Moment::Measuring => {
            warmed_up = Instant::now();
            cpu_before = cpu().ok().filter(|_| !arguments.router_pid.is_empty());
        }
        Moment::Measured => cpu_after = cpu().ok(),
        Moment::Progress { sent, received } if !arguments.quiet => {
            progress.tell(plan.warm_up + warmed_up.elapsed(), sent, received)
        }
        Moment::Progress { .. } => {}
    });
    let figures = figures.map_err(|error| Failure::new(format!("{}: {error}", arguments.connect.bus)))?;
    let cpu = cpu_before.zip(cpu_after).map(|(before, after)| after - before);
    let cpu_a_message = cpu.filter(|_| figures.messages > 0).map(|seconds| seconds * 1e6 / figures.messages as f64);
    Ok(match arguments.json {
        true => format!("{}\n", json_figures(arguments, &plan, &figures, cpu_a_message)),
        false => text(&plan, &figures, cpu_a_message),
    })
}

impl LoadArguments {
    fn plan(&self) -> Result<Plan, Failure> {
        let senders = self.senders.unwrap_or(self.pairs) as usize;
        let receivers = self.receivers.unwrap_or(self.pairs) as usize;
        if senders + receivers == 0 {
            return Err(Failure::new("--senders and --receivers cannot both be 0"));
        }
        let links = self.links as usize;
        let counts = [if self.anonymous { 0 } else { senders }, receivers];
        let fewer = counts.into_iter().filter(|count| *count > 0).min().unwrap_or(1);
        let addresses = self.addresses.map_or(fewer * links, |addresses| addresses as usize);
        if addresses > senders.max(receivers) * links && !(self.anonymous && receivers == 0) {
            return Err(Failure::new("--addresses: more than there are senders or receivers; raise --links"));
        }
        let end = self.count.map_or(End::After(self.duration), End::Count);
        let warm_up = self.warm_up.unwrap_or(Duration::from_secs(if self.count.is_some() { 0 } else { 1 }));
        let given = self.address.clone().or_else(|| self.connect.bus.address.clone());
        Ok(Plan {
            senders,
            receivers,
            addresses,
            address: given.unwrap_or_else(|| "load".to_owned()),
            requests: self.requests,
            body_bytes: self.body,
            settled: self.settled,
            credit: self.credit,
            rate: self.rate,
            outstanding: self.outstanding.unwrap_or(if self.requests && self.rate.is_none() { 1 } else { u32::MAX }),
            warm_up,
            end,
            copies: if receivers == 0 && !self.requests { 0 } else { self.copies },
            threads: usize::from(self.threads).min(senders.max(receivers)),
            busy_poll: Duration::from_micros(u64::from(self.busy_poll)),
            patience: self.patience,
        })
    }

    fn shape(&self) -> Result<Shape, Failure> {
        let bus = self.receiver_bus.as_ref().unwrap_or(&self.connect.bus).clone();
        Ok(Shape {
            links: self.links as usize,
            anonymous: self.anonymous,
            jms: self.jms,
            receiver_dial: self.receiver_bus.as_ref().map(|bus| self.dial(bus)).transpose()?,
            sender_tls: self.connect.tls()?,
            receiver_tls: ConnectOptions { bus, ..self.connect.clone() }.tls()?,
            backend: Backend::from_name(&self.io),
        })
    }

    fn dial(&self, bus: &Url) -> Result<Dial, Failure> {
        let mut options = self.connect.clone();
        options.bus = bus.clone();
        // What is wrong with the options, or with the peer, shows here; so does how to log in.
        let probe = Connection::open(&options)?;
        let login = probe.login.clone();
        probe.close();
        Ok(Dial {
            hostname: options.bus.host.clone(),
            login,
            connect: Box::new(move || options.connect().map_err(|failure| failure.to_string())),
        })
    }
}

/// Returns the user and system time of a process so far.
fn cpu_seconds(pid: i32) -> Result<f64, Failure> {
    let mut clock = 0;
    // SAFETY: `clock` is valid for writing.
    let exists = unsafe { libc::clock_getcpuclockid(pid, &mut clock) } == 0;
    let time = if exists { cpu_time(clock) } else { None };
    time.map(|time| time.as_secs_f64()).ok_or_else(|| Failure::new(format!("--router-pid: there is no process {pid}")))
}

#[derive(Default)]
struct Progress {
    elapsed: Duration,
    received: u64,
}

impl Progress {
    /// The time and the counts include the warm-up.
    fn tell(&mut self, elapsed: Duration, sent: u64, received: u64) {
        let interval = elapsed - std::mem::replace(&mut self.elapsed, elapsed);
        let came = received - std::mem::replace(&mut self.received, received);
        let rate = came as f64 / interval.as_secs_f64();
        eprintln!("{:4} s  sent {sent}, received {received} ({rate:.0}/s)", elapsed.as_secs());
    }
}

fn text(plan: &Plan, figures: &Figures, cpu_a_message: Option<f64>) -> String {
    let mut out = String::new();
    let mut line = |name: &str, value: String| writeln!(out, "{name:<12}{value}").expect("a string takes all");
    line("throughput", format!("{:.0} messages/s", figures.messages_per_second));
    line("messages", format!("{} in {:.2} s", figures.messages, figures.seconds));
    if let Some(latency) = figures.latency_microseconds {
        let percentiles = [
            ("p50", latency.p50),
            ("p90", latency.p90),
            ("p99", latency.p99),
            ("p99.9", latency.p99_9),
            ("p99.99", latency.p99_99),
            ("max", latency.max),
        ];
        let percentiles = percentiles.map(|(name, value)| format!("{name} {value:.1}"));
        line("latency", format!("{} µs", percentiles.join(", ")));
    }
    let outcomes = figures.outcomes;
    let others = [
        ("released", outcomes.released),
        ("modified", outcomes.modified),
        ("rejected", outcomes.rejected),
        ("other", outcomes.other),
    ];
    let others = others.iter().filter(|(_, count)| *count > 0).map(|(name, count)| format!(", {count} {name}"));
    let scope = if plan.warm_up.is_zero() { "" } else { " (including the warm-up)" };
    line("outcomes", format!("{} accepted{}{scope}", outcomes.accepted, others.collect::<String>()));
    if plan.senders > 0 && plan.copies > 0 {
        // A message is not lost if its sender was told that it failed.
        let returned = figures.lost.min((outcomes.released + outcomes.modified + outcomes.rejected) * plan.copies);
        if returned > 0 {
            line("returned", format!("{returned} did not arrive and were released, modified or rejected"));
        }
        line("lost", format!("{} of {}{scope}", figures.lost - returned, figures.sent * plan.copies));
    }
    if let Some(microseconds) = cpu_a_message {
        line("router CPU", format!("{microseconds:.3} µs a message"));
    }
    out
}

fn json_figures(arguments: &LoadArguments, plan: &Plan, figures: &Figures, cpu_a_message: Option<f64>) -> Value {
    let mut value = json!(figures);
    value["router_cpu_microseconds_per_message"] = json!(cpu_a_message);
    value["load"] = json!({
        "senders": plan.senders,
        "receivers": plan.receivers,
        "addresses": plan.addresses,
        "links": arguments.links,
        "anonymous": arguments.anonymous,
        "jms": arguments.jms,
        "requests": plan.requests,
        "body_bytes": plan.body_bytes,
        "settled": plan.settled,
        "credit": plan.credit,
        "outstanding": (plan.outstanding < u32::MAX).then_some(plan.outstanding),
        "rate": plan.rate,
        "warm_up_seconds": plan.warm_up.as_secs_f64(),
        "threads": plan.threads,
        "busy_poll_microseconds": plan.busy_poll.as_micros() as u64,
    });
    value
}
