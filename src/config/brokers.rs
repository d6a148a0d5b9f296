//! Warns of autolinks and link routes that cannot work as the file stands. Management may still add what they lack.

use super::check::Checked;
use super::problem::{closest, Report};
use super::schema::did_you_mean;

pub(super) fn check(sections: &[Checked], is_standalone: bool, report: &mut Report) {
    let of = |names: &'static [&str]| sections.iter().filter(|section| names.contains(&section.entity.name));
    let endpoints: Vec<&Checked> = of(&["listener", "connector"]).collect();
    if endpoints.is_empty() || sections.iter().any(|section| section.is_broken) {
        return;
    }
    for section in of(&["autoLink", "linkRoute"]) {
        let Some(name) = section.stated_text("connection") else { continue };
        let mut named = endpoints.iter().filter(|endpoint| endpoint.name() == Some(name)).peekable();
        if named.peek().is_none() {
            let suggestion = did_you_mean(closest(name, endpoints.iter().filter_map(|endpoint| endpoint.name())));
            section.warning(
                "connection",
                format!("connection: there is no connector or listener '{name}'{suggestion}"),
                report,
            );
        } else if !named.any(|endpoint| endpoint.stated_choice("role") == Some("route-container")) {
            section.warning(
                "connection",
                format!("connection: '{name}' does not have the role route-container"),
                report,
            );
        }
    }
    // In a network, another router may have the container.
    for route in of(&["linkRoute"]).filter(|_| is_standalone) {
        if route.stated("connection").or(route.stated("containerId")).is_none() {
            route.warning("", "leads nowhere without 'connection' or 'containerId'", report);
        }
    }
    // In a network, the address may be configured only on the clients' routers.
    let has_fallback = !is_standalone || of(&["address"]).any(|address| address.boolean("enableFallback"));
    let has_waypoint = !is_standalone
        || of(&["address"]).any(|address| address.boolean("waypoint") || address.stated("egressPhase").is_some());
    for link in of(&["autoLink"]) {
        let uses_phase_1 = link.stated_choice("direction") == Some("in") && link.stated("phase").is_none();
        let text = match link.boolean("fallback") {
            _ if link.stated("connection").or(link.stated("containerId")).is_none() => {
                "never attaches without 'connection' or 'containerId'"
            }
            true if !has_fallback => "'fallback' needs an address with 'enableFallback: yes'",
            false if uses_phase_1 && !has_waypoint => {
                "sends to phase 1, which needs an address with 'waypoint: yes'; or set 'phase: 0'"
            }
            _ => continue,
        };
        link.warning("", text, report);
    }
}
