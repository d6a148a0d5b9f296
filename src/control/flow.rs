//! Flow-control settings: the backlog limits and the `--flow-control` option.

use crate::config::{Config, Configured, FlowControl, Value};
use crate::dispatch::Dispatch;
use crate::routing::BacklogSettings;
use std::time::Duration;

/// Returns what gives each shard the configured backlog limits.
pub(super) fn initializer(config: &Config) -> Box<dyn Fn(&mut Dispatch) + Send + Sync> {
    let router = config.singleton("router");
    let number = |name| router.integer(name).unwrap_or_default();
    let settings = BacklogSettings {
        messages: number("backlogMessages") as u32,
        bytes: number("backlogBytes"),
        overflow_after: Duration::from_secs(number("backlogOverflowSeconds")),
        detach_after: Duration::from_secs(number("multicastDetachSeconds")),
        skips_subscribers: router.explicit("multicastStallSeconds").is_some()
            || u64::from(config.router.multicast_stall_seconds) != number("multicastStallSeconds"),
    };
    Box::new(move |dispatch| dispatch.set_backlog_settings(settings))
}

/// Replaces the router's `flowControl`. An address section that sets its own keeps it.
pub(crate) fn override_flow_control(config: &mut Config, flow_control: FlowControl) {
    config.router.flow.flow_control = flow_control;
    let sections = config.entities.iter().filter(|section| section.entity == "address");
    for (address, section) in config.addresses.iter_mut().zip(sections) {
        if section.explicit("flowControl").is_none() {
            address.flow.flow_control = flow_control;
        }
    }
    // Management shows the sections.
    if config.sections("router").next().is_none() {
        config.entities.push(Configured { entity: "router", line: 0, values: Vec::new() });
    }
    let name = if flow_control == FlowControl::Share { "share" } else { "capacity" };
    for section in config.entities.iter_mut().filter(|section| section.entity == "router") {
        section.values.retain(|(attribute, _)| *attribute != "flowControl");
        section.values.push(("flowControl", Value::Choice(name)));
    }
}
