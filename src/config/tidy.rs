//! Handles slips in a parsed file before validation: repeated and read-only attributes, and suspicious characters.
//!
//! qdrouterd accepts most of these, so they are warnings. Management requests do not come here and stay strict.

use super::map;
use super::problem::Report;
use super::schema::{self, Kind};
use super::section::{Attribute, Raw, Section};
use crate::text::is_unprintable;

/// Removes the attributes that have no effect and reports what looks unintended.
pub(super) fn tidy(section: &mut Section, is_json: bool, report: &mut Report) {
    let Some(entity) = schema::find(&section.name) else { return };
    let mut kept: Vec<(&str, Attribute)> = Vec::new();
    for given in std::mem::take(&mut section.attributes) {
        let Some(attribute) = entity.attribute(&given.name) else {
            section.attributes.push(given);
            continue;
        };
        if given.value == Raw::Null {
            continue;
        }
        let subject = format!("{}: '{}'", entity.name, given.name);
        if !attribute.can_create {
            report.warning(given.line, format!("{subject} is read-only and is ignored"));
            continue;
        }
        if let Some(index) = kept.iter().position(|(name, _)| *name == attribute.name) {
            let earlier = kept.remove(index).1.line;
            report.warning(given.line, format!("{subject} is also set in line {earlier}; the last value is used"));
        }
        check_encoding(&subject, &given, report);
        match &given.value {
            Raw::Text(text) if !is_json => {
                if let Some(cause) = suspicious(attribute.kind, text) {
                    report.warning(given.line, format!("{subject} {cause}, which is part of the value"));
                }
            }
            Raw::Map(text) => {
                for key in map::repeated_keys(text) {
                    report.warning(given.line, format!("{subject} sets '{key}' twice; the last value is used"));
                }
            }
            _ => {}
        }
        kept.push((attribute.name, given));
    }
    section.attributes.extend(kept.into_iter().map(|(_, given)| given));
}

/// Reports a value that could not be decoded. Guessing its encoding could silently name another address or user.
fn check_encoding(subject: &str, given: &Attribute, report: &mut Report) {
    let is_garbled = |text: &String| text.contains(char::REPLACEMENT_CHARACTER);
    let found = match &given.value {
        Raw::Text(text) => is_garbled(text),
        Raw::List(items) => items.iter().any(is_garbled),
        // Parsing drops the map's comments.
        Raw::Map(text) => map::parse(text).is_ok_and(|map| is_garbled(&serde_json::Value::Object(map).to_string())),
        Raw::Null => false,
    };
    if found {
        let text = format!("{subject} is not valid UTF-8 (perhaps Latin-1); save the file as UTF-8");
        // Metadata is only displayed.
        if given.name == "metadata" {
            report.warning(given.line, text);
        } else {
            report.error(given.line, text);
        }
    }
}

/// Describes what looks unintended in an unquoted value, without repeating the value, which may be a password.
fn suspicious(kind: Kind, text: &str) -> Option<String> {
    if let Some(c) = text.chars().find(|c| *c != ' ' && (is_unprintable(*c) || c.is_whitespace())) {
        if c != '\t' || !is_list(kind) {
            return Some(format!("contains the invisible character U+{:04X}", u32::from(c)));
        }
    }
    let last = match text.chars().next_back()? {
        ',' if !is_list(kind) => "a comma",
        ';' => "a semicolon",
        '“' | '”' | '‘' | '’' => "a quotation mark",
        _ => return None,
    };
    Some(format!("ends with {last}"))
}

fn is_list(kind: Kind) -> bool {
    matches!(kind, Kind::Words | Kind::Items | Kind::List)
}
