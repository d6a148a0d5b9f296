//! Fits the router to the machine or container that it runs in: I/O backend, shard count, CPU pinning and memory
//! limit. Also notifies the service manager. Everything is decided once, at start-up.

mod backend;
mod cpu_list;
mod resources;
mod runtime;
mod sizing;
pub(super) mod systemd;

pub(super) use backend::{start_shards, IoStatus};
pub(crate) use cpu_list::CpuList;
pub(super) use runtime::{EventReader, Runtime};
pub(super) use sizing::Sizing;

use super::log::Log;
use super::ControlError;
use crate::config::Config;
use crate::log::{Level, Module};
use crate::shard::Backend;
use resources::Resources;
use sizing::Request;

/// Command-line settings. Each overrides an attribute of the `router` section and takes the same values.
#[derive(Default)]
pub(crate) struct HostOptions {
    pub io_backend: Option<String>,
    pub cpu_list: Option<CpuList>,
    pub cpu_pinning: Option<String>,
}

impl HostOptions {
    /// Returns the backend that the user chose, or `None` for `auto`.
    pub(super) fn backend(&self, config: &Config) -> Option<Backend> {
        Backend::from_name(&self.io_backend.clone().or_else(|| config.singleton("router").text("ioBackend"))?)
    }
}

/// Parses the `cpuList` attribute.
pub(super) fn configured_cpus(config: &Config) -> Result<Option<CpuList>, ControlError> {
    let router = config.singleton("router");
    let cpus = router.text("cpuList").map(|text| text.parse()).transpose();
    cpus.map_err(|error| ControlError::Configuration(router.line, format!("router: cpuList: {error}")))
}

/// Sizes the router, and confines this thread and the threads it will start to the CPU list, if there is one.
pub(super) fn size(
    config: &Config,
    shards: Option<u16>,
    options: &HostOptions,
    log: &mut Log,
) -> Result<Sizing, ControlError> {
    let router = config.singleton("router");
    let mut resources = Resources::detect();
    if let Some(list) = options.cpu_list.clone().or(configured_cpus(config)?) {
        resources.cpus = list.confine(&resources.cpus).map_err(|error| match options.cpu_list {
            Some(_) => ControlError::Runtime(std::io::Error::other(format!("--cpus: {error}"))),
            None => ControlError::Configuration(router.line, format!("router: cpuList: {error}")),
        })?;
    }
    let request = Request {
        shards: shards.or(config.router.worker_threads).map(usize::from),
        memory_limit_bytes: config.router.memory_limit_bytes.map(|bytes| usize::try_from(bytes).unwrap_or(usize::MAX)),
        pinning: match options.cpu_pinning.clone().or_else(|| router.text("cpuPinning")).as_deref() {
            Some("on") => Some(true),
            Some("off") => Some(false),
            _ => None,
        },
    };
    let sizing = Sizing::new(&resources, &request, super::settings::random() as usize);
    for (level, remark) in &sizing.remarks {
        log.write(Module::Server, *level, format_args!("{remark}"));
    }
    log.write(Module::Server, Level::Info, format_args!("Sizing: {sizing} (available: {resources})"));
    Ok(sizing)
}
