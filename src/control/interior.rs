//! Runs the routing protocol of an interior router: one task between the shards and [`Topology`].

use super::management::Management;
use crate::config::RouterConfig;
use crate::log::{Level, Module};
use crate::memory::Memory;
use crate::network::{NetworkEvent, NetworkUpdate};
use crate::time::Time;
use crate::topology::{Settings, Topology};
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use tokio::sync::Notify;

pub(super) struct Interior {
    topology: RefCell<Topology>,
    started: Instant,
    /// Signaled after each event.
    wake: Notify,
}

fn since_1970() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

impl Interior {
    pub(super) fn new(config: &RouterConfig, router_id: &str, memory: Arc<Memory>) -> Interior {
        let seconds = |seconds: u32| Duration::from_secs(seconds.into());
        let settings = Settings {
            id: router_id.into(),
            // In milliseconds, because a restart can take less than a second.
            instance: since_1970().as_millis() as u64,
            hello_interval: seconds(config.hello_interval_seconds),
            hello_max_age: seconds(config.hello_max_age_seconds),
            ra_interval: seconds(config.ra_interval_seconds),
            ra_interval_flux: seconds(config.ra_interval_flux_seconds),
            link_state_max_age: seconds(config.remote_ls_max_age_seconds),
        };
        Interior {
            topology: RefCell::new(Topology::new(settings, memory, Time::ZERO)),
            started: Instant::now(),
            wake: Notify::new(),
        }
    }

    fn now(&self) -> Time {
        Time::ZERO + self.started.elapsed()
    }

    fn poll_update(&self) -> Option<NetworkUpdate> {
        self.topology.borrow_mut().poll_update()
    }
}

impl Management {
    pub(super) fn handle_network_event(&self, event: NetworkEvent) {
        if let Some(interior) = &self.services.interior {
            interior.topology.borrow_mut().handle_event(event, interior.now());
            interior.wake.notify_one();
        }
    }

    /// Runs for the life of an interior router. A single task sends all updates, which keeps them in order.
    pub(super) async fn run_topology(self: Rc<Self>) {
        let Some(interior) = &self.services.interior else { return };
        let mut shown = None;
        loop {
            interior.topology.borrow_mut().handle_timeout(interior.now());
            while let Some(update) = interior.poll_update() {
                self.send_network_update(update).await;
                // A long address list must not delay HELLOs.
                interior.topology.borrow_mut().handle_timeout(interior.now());
            }
            let timeout = {
                let mut topology = interior.topology.borrow_mut();
                self.log_topology(&mut topology);
                let changed_at = topology.changed_at();
                if shown.replace(changed_at) != Some(changed_at) {
                    let seconds = since_1970().saturating_sub(interior.now().since(changed_at)).as_secs();
                    self.agent.borrow_mut().set_nodes(&topology, seconds);
                }
                topology.poll_timeout().since(interior.now())
            };
            let _ = tokio::time::timeout(timeout, interior.wake.notified()).await;
        }
    }

    async fn send_network_update(&self, update: NetworkUpdate) {
        let shard = update.shard();
        let task = move |dispatch: &mut crate::dispatch::Dispatch, now| dispatch.apply_network_update(update, now);
        match shard {
            Some(shard) => self.shards.run(shard.0.into(), task).await,
            None => {
                self.shards.run_all(task).await;
                // Once the news is forwarded, messages for the address can reach any shard. So wait for all of them.
                for shard in 0..self.shards.len() {
                    self.shards.call(shard, |_, _| ()).await;
                }
            }
        }
    }

    fn log_topology(&self, topology: &mut Topology) {
        let mut reporter = self.reporter.borrow_mut();
        let log = reporter.log();
        while let Some(line) = topology.poll_log() {
            log.write(line.module, line.level, format_args!("{}", line.text));
        }
        let modules = [Module::RouterHello, Module::RouterLs, Module::RouterMa];
        topology.set_tracing(modules.into_iter().any(|module| log.is_enabled(module, Level::Trace)));
    }
}
