//! Chooses the I/O backend, and explains a fallback from io_uring to epoll.

use crate::control::log::Log;
use crate::log::{Level, Module};
use crate::shard::{Backend, RingError, ShardError, ShardHandle};
use std::fs;

/// The backend in use.
#[derive(Clone, Copy, Default)]
pub(in crate::control) struct IoStatus {
    pub backend: Backend,
    /// Why io_uring was tried and given up.
    pub fallback: Option<Cause>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::control) enum Cause {
    Seccomp,
    Sysctl,
    Kernel,
    Memlock,
    Other,
}

impl Cause {
    fn detect(error: &RingError) -> Cause {
        let read = |path| fs::read_to_string(path).unwrap_or_default();
        let is_filtered = read("/proc/self/status").lines().any(|line| line.split_whitespace().eq(["Seccomp:", "2"]));
        let is_disabled = matches!(read("/proc/sys/kernel/io_uring_disabled").trim(), "1" | "2");
        Cause::of(error, is_filtered, is_disabled)
    }

    fn of(error: &RingError, is_filtered: bool, is_disabled: bool) -> Cause {
        match error {
            RingError::Forbidden if is_disabled => Cause::Sysctl,
            // Docker's filter returns EPERM and Podman's ENOSYS.
            RingError::Forbidden | RingError::Missing if is_filtered => Cause::Seccomp,
            RingError::Missing | RingError::TooOld => Cause::Kernel,
            RingError::Other(_, error) if error.raw_os_error() == Some(libc::ENOMEM) => Cause::Memlock,
            RingError::Forbidden | RingError::Other(..) => Cause::Other,
        }
    }

    /// Returns the value of the metric's `cause` label.
    pub(in crate::control) fn label(self) -> &'static str {
        match self {
            Cause::Seccomp => "seccomp",
            Cause::Sysctl => "sysctl",
            Cause::Kernel => "kernel",
            Cause::Memlock => "memlock",
            Cause::Other => "other",
        }
    }

    fn remedy(self) -> Option<&'static str> {
        Some(match self {
            Cause::Seccomp => {
                "a seccomp filter denies it. Allow io_uring_setup, io_uring_enter and io_uring_register \
                 (Docker and Podman: --security-opt seccomp=PROFILE)"
            }
            Cause::Sysctl => "it is disabled by sysctl. Set kernel.io_uring_disabled=0",
            Cause::Kernel => "the kernel lacks support. Use Linux 6.1 or later, built with CONFIG_IO_URING=y",
            Cause::Memlock => "RLIMIT_MEMLOCK is too low. Raise it with `ulimit -l`, LimitMEMLOCK= or --ulimit memlock",
            Cause::Other => return None,
        })
    }
}

/// Starts the shards on the `chosen` backend; without a choice, on io_uring if every shard gets a ring, else on epoll.
pub(in crate::control) fn start_shards(
    chosen: Option<Backend>,
    log: &mut Log,
    spawn: impl Fn(Backend) -> Result<Vec<ShardHandle>, ShardError>,
) -> Result<(Vec<ShardHandle>, IoStatus), ShardError> {
    let backend = chosen.unwrap_or_default();
    let (shards, status) = match spawn(backend) {
        Err(ShardError::Ring(error)) if chosen.is_none() => {
            let cause = Cause::detect(&error);
            let remedy = cause.remedy().map_or_else(|| error.to_string(), str::to_owned);
            log.write(
                Module::Server,
                Level::Warning,
                format_args!("Falling back to epoll. io_uring is unavailable: {remedy}"),
            );
            (spawn(Backend::Epoll)?, IoStatus { backend: Backend::Epoll, fallback: Some(cause) })
        }
        result => (result?, IoStatus { backend, fallback: None }),
    };
    log.write(Module::Server, Level::Info, format_args!("I/O backend: {}", status.backend.name()));
    Ok((shards, status))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_error_has_different_causes() {
        assert_eq!(Cause::of(&RingError::Forbidden, true, true), Cause::Sysctl);
        assert_eq!(Cause::of(&RingError::Forbidden, true, false), Cause::Seccomp);
        assert_eq!(Cause::of(&RingError::Forbidden, false, false), Cause::Other);
        assert_eq!(Cause::of(&RingError::Missing, true, false), Cause::Seccomp);
        assert_eq!(Cause::of(&RingError::Missing, false, false), Cause::Kernel);
    }
}
