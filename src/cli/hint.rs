//! Suggestions for a mistyped `ringway manage` command.
//!
//! They come from the router's own schema, so they fit any version of Ringway and qdrouterd.

use crate::config::closest;
use crate::config::schema::TYPE_PREFIX;
use serde_json::Value;

/// The parts of a command that the schema describes.
pub(super) struct Command {
    /// In upper case.
    pub operation: String,
    pub entity_type: Option<String>,
    /// A bare name has the value null.
    pub attributes: Vec<(String, Value)>,
}

/// Returns advice on the first part of `command` that does not fit `schema`, the reply to GET-SCHEMA.
pub(super) fn hint(command: &Command, schema: &Value) -> Option<String> {
    let types: Vec<&Value> = schema["entityTypes"].as_object()?.values().collect();
    let operations: Vec<&str> = types.iter().flat_map(|entity| strings(&entity["operations"])).collect();
    if !operations.contains(&command.operation.as_str()) {
        return Some(suggest(&command.operation, "operations", operations));
    }
    let Some(name) = command.entity_type.as_deref().map(short) else {
        let mut words = command.attributes.iter().filter(|(_, value)| value.is_null());
        return words.find_map(|(word, _)| suggest_type(word, &types));
    };
    let Some(entity) = types.iter().find(|entity| type_name(entity) == name) else {
        let names = types.iter().map(|entity| type_name(entity)).collect();
        return suggest_type(name, &types).or_else(|| Some(suggest(name, "types", names)));
    };
    command.attributes.iter().find_map(|(name, value)| attribute_hint(entity, name, value))
}

fn attribute_hint(entity: &Value, name: &str, value: &Value) -> Option<String> {
    let attributes = entity["attributes"].as_object()?;
    let by_alias = || attributes.values().find(|attribute| attribute["deprecationName"] == name);
    let Some(attribute) = attributes.get(name).or_else(by_alias) else {
        return (name != "type").then(|| suggest(name, "attributes", attributes.keys().map(String::as_str).collect()));
    };
    let text = value.as_str()?;
    let choices = match attribute["type"].as_str() {
        Some("boolean") => vec!["yes", "no", "true", "false", "on", "off"],
        Some("integer") if !text.starts_with(|c: char| c.is_ascii_digit()) => {
            return Some(format!("'{name}' takes an integer"));
        }
        _ => strings(&attribute["type"]).collect(),
    };
    (!choices.is_empty() && !choices.contains(&text)).then(|| suggest(text, &format!("values of '{name}'"), choices))
}

/// Also matches the last part of a type's name, so that `links` finds `router.link`.
fn suggest_type(word: &str, types: &[&Value]) -> Option<String> {
    fn spellings(name: &str) -> [&str; 2] {
        [name, name.rsplit('.').next().unwrap_or(name)]
    }
    let names = || types.iter().map(|entity| type_name(entity));
    let best = closest(short(word), names().flat_map(spellings))?;
    let options: Vec<String> =
        names().filter(|name| spellings(name).contains(&best)).map(|name| format!("--type={name}")).collect();
    Some(format!("did you mean {}?", options.join(" or ")))
}

fn suggest(word: &str, what: &str, mut valid: Vec<&str>) -> String {
    valid.sort_unstable();
    valid.dedup();
    match closest(word, valid.iter().copied()) {
        Some(best) => format!("did you mean '{best}'?"),
        None => format!("valid {what}: {}", valid.join(", ")),
    }
}

fn type_name(entity: &Value) -> &str {
    short(entity["fullyQualifiedType"].as_str().unwrap_or_default())
}

fn short(name: &str) -> &str {
    name.strip_prefix(TYPE_PREFIX).unwrap_or(name)
}

fn strings(list: &Value) -> impl Iterator<Item = &str> {
    list.as_array().into_iter().flatten().filter_map(Value::as_str)
}
