//! What one attribute says about another, and one section about another, whether this version serves them or not.

use super::check::Checked;
use super::problem::{closest, Report};
use super::schema::did_you_mean;
use super::types::{AddressConfig, AddressMatch, ListenerConfig, LogConfig};
use super::value::Value;
use std::collections::HashMap;

/// Properties of the open frame that the router itself gives.
const OWN_PROPERTIES: [&str; 7] =
    ["product", "version", "failover-server-list", "network-host", "port", "scheme", "hostname"];
const OWN_PROPERTY_PREFIXES: [&str; 2] = ["qd.", "x-opt-qd."];

/// `default_mode` applies if no section states the router's mode.
pub(super) fn check(sections: &[Checked], default_mode: &str, report: &mut Report) {
    single(sections, report);
    names_apart(sections, report);
    super::security::check(sections, report);
    let mode = sections.iter().find(|section| section.entity.name == "router").and_then(|s| s.stated_choice("mode"));
    super::brokers::check(sections, mode.unwrap_or(default_mode) == "standalone", report);
    for section in sections {
        if matches!(section.entity.name, "listener" | "connector") {
            role(section, mode.unwrap_or(default_mode), report);
            failover_urls(section, report);
            message_components(section, report);
        }
        port(section, report);
        if section.is_broken {
            continue;
        }
        match section.entity.name {
            "listener" | "connector" => open_properties(section, report),
            "linkRoute" => {
                prefix_or_pattern(section, report);
                one_of(section, "containerId", "connection", report);
            }
            "router" if mode == Some("edge") && !sections.iter().any(is_uplink) => {
                section.warning("mode", "this edge router has no uplink: add a connector with 'role: edge'", report);
            }
            "autoLink" => auto_link(section, report),
            "sslProfile" | "authServicePlugin" | "exchange" if section.name().is_none() => {
                section.error("", "'name' is needed: others refer to it", report);
            }
            _ => {}
        }
        super::tls::check(section, report);
        references(section, sections, report);
    }
}

fn is_uplink(section: &Checked) -> bool {
    section.entity.name == "connector" && section.stated_choice("role") == Some("edge")
}

/// Entities of which a file has one at most.
fn single(sections: &[Checked], report: &mut Report) {
    for (index, section) in sections.iter().enumerate() {
        let before = sections[..index].iter().find(|earlier| earlier.entity.name == section.entity.name);
        if let (true, Some(before)) = (section.entity.is_single, before) {
            let text = format!("{}: there is one already, in line {}", section.entity.name, before.line);
            report.error(section.line, text);
        }
    }
}

fn names_apart(sections: &[Checked], report: &mut Report) {
    let mut seen: HashMap<(&str, &str), usize> = HashMap::new();
    for section in sections {
        let Some(name) = section.name() else { continue };
        if let Some(before) = seen.insert((section.entity.name, name), section.line) {
            let text = format!("name: '{name}' is the name of the {} in line {before} too", section.entity.name);
            section.error("name", text, report);
        }
    }
}

/// The words are `qdrouterd`'s, since scripts look for them.
fn role(section: &Checked, mode: &str, report: &mut Report) {
    let Some(role @ ("inter-router" | "edge")) = section.stated_choice("role") else { return };
    let text = match (section.entity.name, mode, role) {
        (_, "standalone", _) => {
            let needed = if (section.entity.name, role) == ("connector", "edge") { "edge" } else { "interior" };
            format!(
                "role='standalone' not allowed to connect to or accept connections from other routers. \
                 Set 'mode: {needed}' in the router section."
            )
        }
        (_, "edge", "inter-router") | ("listener", "edge", "edge") => {
            format!("role='{role}' only allowed with router mode='interior'")
        }
        _ => return,
    };
    section.error("role", text, report);
}

/// What `messageLoggingComponents` can name: the message properties in wire order, then the application properties.
pub(crate) const MESSAGE_COMPONENTS: [&str; 14] = [
    "message-id",
    "user-id",
    "to",
    "subject",
    "reply-to",
    "correlation-id",
    "content-type",
    "content-encoding",
    "absolute-expiry-time",
    "creation-time",
    "group-id",
    "group-sequence",
    "reply-to-group-id",
    "app-properties",
];

fn message_components(section: &Checked, report: &mut Report) {
    let Some(Value::List(names)) = section.stated("messageLoggingComponents") else { return };
    let known = || MESSAGE_COMPONENTS.into_iter().chain(["all", "none"]);
    for name in names.iter().filter(|name| !known().any(|known| known == *name)) {
        let text =
            format!("messageLoggingComponents: unknown component '{name}'{}", did_you_mean(closest(name, known())));
        section.warning("messageLoggingComponents", text, report);
    }
}

fn failover_urls(section: &Checked, report: &mut Report) {
    let Some(Value::List(urls)) = section.stated("failoverUrls") else { return };
    for error in urls.iter().filter_map(|url| super::FailoverUrl::parse(url).err()) {
        section.error("failoverUrls", format!("failoverUrls: {error}"), report);
    }
}

fn port(section: &Checked, report: &mut Report) {
    if let Some(Value::Port { name, number: None }) = section.stated("port") {
        let text = format!("port: expected a number from 0 to 65535, amqp or amqps, found '{name}'");
        section.error("port", text, report);
    }
}

fn open_properties(section: &Checked, report: &mut Report) {
    let Some(Value::Map(map)) = section.stated("openProperties") else { return };
    if map.is_empty() {
        return;
    }
    // `phrase` is what scripts written for qdrouterd search for.
    let mut error = |text: &str, phrase: &str| {
        section.error("openProperties", format!("openProperties: {text} (ValidationError: {phrase})"), report);
    };
    if let Some(role @ ("inter-router" | "edge")) = section.stated_choice("role") {
        error(&format!("not allowed with role {role}"), &format!("openProperties not allowed for role {role}"));
    }
    let is_own =
        |key: &str| OWN_PROPERTIES.contains(&key) || OWN_PROPERTY_PREFIXES.iter().any(|prefix| key.starts_with(prefix));
    for key in map.keys() {
        if is_own(key) {
            let phrase = format!("Reserved key '{key}' not allowed in openProperties");
            error(&format!("'{key}' is the router's own"), &phrase);
        } else if !key.is_ascii() {
            error(&format!("'{key}' is not ASCII"), "Property keys must be ASCII encoded");
        }
    }
}

/// Gives whether exactly one of the two is there; says so if not.
pub(super) fn prefix_or_pattern(section: &Checked, report: &mut Report) -> bool {
    let text = match (section.stated_text("prefix"), section.stated_text("pattern")) {
        (Some(_), None) | (None, Some(_)) => return true,
        (Some(_), Some(_)) => "cannot have both a 'prefix' and a 'pattern' attribute",
        (None, None) => "either a 'prefix' or a 'pattern' attribute must be provided",
    };
    if !section.is_broken {
        section.error(if section.stated("prefix").is_some() { "pattern" } else { "" }, text, report);
    }
    false
}

fn one_of(section: &Checked, first: &str, second: &str, report: &mut Report) {
    if section.stated_text(first).is_some() && section.stated_text(second).is_some() {
        section.error(second, format!("cannot have both a '{first}' and a '{second}' attribute"), report);
    }
}

fn auto_link(section: &Checked, report: &mut Report) {
    one_of(section, "containerId", "connection", report);
    let is_invalid =
        |text: &str| text.trim_matches(['/', '.']).is_empty() || text.len() > crate::limits::ADDRESS_BYTES_MAX;
    if matches!(section.stated("address"), Some(Value::Text(text)) if is_invalid(text)) {
        section.error("address", "address: must not be empty or longer than 2048 bytes", report);
    }
    let is_fallback = section.stated("fallback") == Some(&Value::Boolean(true));
    if is_fallback && matches!(section.stated("phase"), Some(Value::Integer(phase)) if *phase != 0) {
        section.error("phase", "phase: a fallback has none", report);
    }
}

/// Names that have to be those of other sections, wherever in the file they stand.
fn references(section: &Checked, sections: &[Checked], report: &mut Report) {
    for (of, attribute, entity) in [
        ("listener", "sslProfile", "sslProfile"),
        ("connector", "sslProfile", "sslProfile"),
        ("authServicePlugin", "sslProfile", "sslProfile"),
        ("listener", "saslPlugin", "authServicePlugin"),
        ("binding", "exchangeName", "exchange"),
    ] {
        let Some(name) = section.stated_text(attribute).filter(|_| section.entity.name == of) else { continue };
        // A section created at run time has no line. The running router resolves its references.
        if section.line == 0 && matches!(entity, "sslProfile" | "authServicePlugin") {
            continue;
        }
        let known = || sections.iter().filter(|other| other.entity.name == entity).filter_map(|other| other.name());
        if !known().any(|known| known == name) {
            let suggestion = did_you_mean(closest(name, known()));
            section.error(attribute, format!("{attribute}: there is no {entity} '{name}'{suggestion}"), report);
        }
    }
}

/// An address rule's tokens in the form that two equal rules share: `prefix: a/b` is `a/b/#`, and behind a `#`
/// another is nothing new (`#.*` is `*.#`).
pub(super) fn tokens(matches: &AddressMatch) -> Vec<&str> {
    let (text, is_prefix) = match matches {
        AddressMatch::Prefix(text) => (text, true),
        AddressMatch::Pattern(text) => (text, false),
    };
    let mut tokens: Vec<&str> = Vec::new();
    let mut is_hash_pending = false;
    for token in text.split(['.', '/']).skip_while(|token| token.is_empty()).chain(is_prefix.then_some("#")) {
        match token {
            "#" => is_hash_pending = true,
            "*" => tokens.push(token),
            "" if is_prefix => {}
            _ => {
                if std::mem::take(&mut is_hash_pending) {
                    tokens.push("#");
                }
                tokens.push(token);
            }
        }
    }
    let is_empty = is_prefix && tokens.is_empty();
    if is_hash_pending && !is_empty {
        tokens.push("#");
    }
    tokens
}

/// An exact copy of an address section changes nothing, and qdrouterd starts with one.
pub(super) fn drop_repeated_addresses(sections: &mut Vec<Checked>, report: &mut Report) {
    let mut seen = HashMap::new();
    sections.retain(|section| {
        let key = section.stated_text("prefix").or(section.stated_text("pattern"));
        let Some(key) = key.filter(|_| section.entity.name == "address") else { return true };
        let current = section.configured();
        let twin = seen.insert(key.to_owned(), current.clone()).filter(|earlier| earlier.values == current.values);
        twin.inspect(|twin| section.warning("", format!("repeats the section in line {}", twin.line), report)).is_none()
    });
}

pub(super) fn addresses_apart(addresses: &[AddressConfig], report: &mut Report) {
    let mut seen = HashMap::new();
    for address in addresses {
        if let Some(before) = seen.insert(tokens(&address.matches), address.line) {
            let text = match &address.matches {
                AddressMatch::Prefix(prefix) => format!("prefix '{prefix}'"),
                AddressMatch::Pattern(pattern) => format!("pattern '{pattern}'"),
            };
            report
                .error(address.line, format!("address: {text} matches the same addresses as the one in line {before}"));
        }
    }
}

pub(super) fn listeners_apart(listeners: &[ListenerConfig], report: &mut Report) {
    for (index, listener) in listeners.iter().enumerate() {
        let is_same = |other: &&ListenerConfig| {
            (other.port, &other.host, other.socket_address_family)
                == (listener.port, &listener.host, listener.socket_address_family)
        };
        if let (true, Some(before)) = (listener.port != 0, listeners[..index].iter().find(is_same)) {
            let text = format!("listener: host and port are those of the listener in line {}", before.line);
            report.error(listener.line, text);
        }
    }
}

pub(super) fn modules_apart(logs: &[LogConfig], report: &mut Report) {
    for (index, log) in logs.iter().enumerate() {
        if let Some(before) = logs[..index].iter().find(|earlier| earlier.module == log.module) {
            let text = format!("log: module {} has its settings in line {} already", log.module.name(), before.line);
            report.error(log.line, text);
        }
    }
}
