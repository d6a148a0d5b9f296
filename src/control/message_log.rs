//! Writes the `messageLoggingComponents` of captured messages to the MESSAGE log, in qdrouterd's format.

use super::log::Log;
use crate::config::MESSAGE_COMPONENTS;
use crate::dispatch::CapturedMessage;
use crate::link::Direction;
use crate::log::{Level, Module};
use crate::wire::message::Sections;
use crate::wire::value::{Reader, Value};
use crate::wire::{descriptor, encode, trace};
use chrono::DateTime;

pub(super) fn write(log: &mut Log, message: &CapturedMessage) {
    if !log.is_enabled(Module::Message, Level::Trace) {
        return;
    }
    let CapturedMessage { connection, direction, link, components, head, skipped } = message;
    if *skipped > 0 {
        log.write(Module::Message, Level::Trace, format_args!("[C{connection}]: {skipped} messages were not logged"));
    }
    let is_wanted = |name: &str| components.iter().any(|wanted| wanted == name || wanted == "all");
    let fields = MESSAGE_COMPONENTS
        .into_iter()
        .zip(values(head))
        .filter(|(name, value)| *value != Value::Null && is_wanted(name));
    let fields = fields.map(|(name, value)| format!("{name}={}", format_value(value))).collect::<Vec<_>>().join(", ");
    let verb = if *direction == Direction::Incoming { "Received" } else { "Sent" };
    log.write(
        Module::Message,
        Level::Trace,
        format_args!("[C{connection}]: {verb} Message{{{fields}}} on link '{}'", link.escape_debug()),
    );
}

/// Returns the value of each of [`MESSAGE_COMPONENTS`], or null.
fn values(head: &[u8]) -> [Value<'_>; MESSAGE_COMPONENTS.len()] {
    let mut values = [Value::Null; MESSAGE_COMPONENTS.len()];
    let [properties @ .., application_properties] = &mut values;
    for section in Sections::new(head).map_while(Result::ok) {
        match (section.code, Reader::new(&head[section.value.start..]).value()) {
            (descriptor::PROPERTIES, Ok(Value::List(list))) => {
                properties.iter_mut().zip(list.iter().map_while(Result::ok)).for_each(|(slot, value)| *slot = value);
            }
            (descriptor::APPLICATION_PROPERTIES, Ok(map)) => *application_properties = map,
            _ => {}
        }
    }
    values
}

fn format_value(value: Value<'_>) -> String {
    let Value::Map(map) = value else { return format_element(value) };
    let entries =
        map.iter().map_while(Result::ok).map(|(key, value)| format_element(key) + "=" + &format_element(value));
    format!("{{{}}}", entries.collect::<Vec<_>>().join(", "))
}

fn format_element(value: Value<'_>) -> String {
    match value {
        Value::Symbol(text) => format!(":{text:?}"),
        Value::Timestamp(millis) => DateTime::from_timestamp_millis(millis)
            .map_or_else(|| millis.to_string(), |time| time.format("\"%Y-%m-%d %H:%M:%S%.3f %z\"").to_string()),
        _ => {
            let (mut encoded, mut text) = (Vec::new(), String::new());
            encode::value(&mut encoded, &value);
            trace::encoded(&mut text, &encoded);
            text
        }
    }
}
