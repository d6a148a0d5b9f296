//! Maps in a configuration: JSON with comment lines and spare commas, or the file's own syntax once more.
//!
//! `openProperties` and a vhost's `groups` are written as JSON; older files have groups as `name: {` … `}` with
//! attributes `key: value` in them. Both come to a JSON map.

use serde_json::Value;

pub type Map = serde_json::Map<String, Value>;

/// Maps in maps, at most.
const DEPTH_MAX: usize = 8;

/// Scripts written for qdrouterd search for its first three words.
const UNQUOTED_KEY_HINT: &str = " (Expecting property name in double quotes)";

/// Reads a map. `text` begins with its opening brace.
pub(super) fn parse(text: &str) -> Result<Map, String> {
    read(text, &mut Vec::new())
}

/// As [`parse`], but refuses JSON with unquoted keys, in which `a: 1,` would be read as the string `1,`.
pub(super) fn parse_properties(text: &str) -> Result<Map, String> {
    let map = parse(text)?;
    let is_json_member = |value: &Value| {
        value.as_str().and_then(|text| text.strip_suffix(',')).is_some_and(|text| text.parse::<Value>().is_ok())
    };
    match map.iter().find(|(_, value)| is_json_member(value)) {
        Some((key, _)) if !text.contains('"') => Err(format!("not JSON: key {key}{UNQUOTED_KEY_HINT}")),
        _ => Ok(map),
    }
}

/// Restates a JSON error's position as a line of the file in which the map starts at `first_line`.
pub(super) fn locate(error: &str, first_line: usize) -> Option<String> {
    let (cause, position) = error.rsplit_once(" at line ").filter(|(cause, _)| cause.contains("not JSON"))?;
    let (line, rest) = position.split_once(" column ")?;
    let line = line.parse::<usize>().ok()? + first_line.checked_sub(1)?;
    Some(format!("{cause} at line {line}{}", rest.trim_start_matches(|c: char| c.is_ascii_digit())))
}

/// Returns the keys that a map, or one nested in it, sets more than once. [`parse`] keeps their last values.
pub(super) fn repeated_keys(text: &str) -> Vec<String> {
    let mut repeated = Vec::new();
    if read(text, &mut repeated).is_ok() {
        repeated_in_json(&without_spare_commas(text), &mut repeated);
    }
    repeated
}

fn repeated_in_json(text: &str, repeated: &mut Vec<String>) {
    let Ok(super::json::Pairs(pairs)) = serde_json::from_str(text) else { return };
    let mut seen = std::collections::BTreeSet::new();
    for (key, value) in pairs {
        repeated.extend(seen.replace(key));
        repeated_in_json(value.get(), repeated);
    }
}

fn read(text: &str, repeated: &mut Vec<String>) -> Result<Map, String> {
    let json = match serde_json::from_str(&without_spare_commas(text)) {
        Ok(Value::Object(map)) => return Ok(map),
        Ok(_) => return Err("expected a map".to_string()),
        Err(error) => error,
    };
    let mut lines =
        text.lines().map(|line| line.split('#').next().unwrap_or_default().trim()).skip_while(|l| *l == "{");
    // Keys in quotes are JSON's: what is wrong is what a reader of JSON says.
    if text.contains('"') {
        let is_bad_key = json.to_string().starts_with("key must be a string");
        let hint = if is_bad_key { UNQUOTED_KEY_HINT } else { "" };
        return Err(format!("not JSON: {json}{hint}"));
    }
    plain(&mut lines, DEPTH_MAX, repeated)
}

/// Lines `key: value` and `key: {` up to the closing brace.
fn plain<'t>(
    lines: &mut impl Iterator<Item = &'t str>,
    depth: usize,
    repeated: &mut Vec<String>,
) -> Result<Map, String> {
    let mut map = Map::new();
    while let Some(line) = lines.next() {
        if line.is_empty() {
            continue;
        }
        if line == "}" {
            return Ok(map);
        }
        let Some((key, value)) = line.split_once(':') else {
            return Err(format!("expected 'attribute: value' or JSON, found '{line}'"));
        };
        let value = match value.trim() {
            "{" if depth == 0 => return Err("maps are nested too deep".to_string()),
            "{" => Value::Object(plain(lines, depth - 1, repeated)?),
            text => Value::String(text.to_string()),
        };
        if map.insert(key.trim().to_string(), value).is_some() {
            repeated.push(key.trim().to_string());
        }
    }
    Err("a '}' is missing".to_string())
}

/// The text without commas that stand in front of a closing bracket.
fn without_spare_commas(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    let (mut in_string, mut escaped) = (false, false);
    let mut comma = None;
    for c in text.chars() {
        match c {
            _ if escaped => escaped = false,
            '\\' if in_string => escaped = true,
            '"' => in_string = !in_string,
            '}' | ']' if !in_string => {
                if let Some(at) = comma.take() {
                    out.remove(at);
                }
            }
            _ => {}
        }
        if c == ',' && !in_string {
            comma = Some(out.len());
        } else if !c.is_whitespace() {
            comma = None;
        }
        out.push(c);
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_with_spare_commas() {
        let map = parse("{\n \"a\": [1, \",}\", ],\n \"b\": {\"c\": true,\n },\n}").unwrap();
        assert_eq!(Value::Object(map).to_string(), r#"{"a":[1,",}"],"b":{"c":true}}"#);
        assert!(parse("{ \"a\": }").unwrap_err().starts_with("not JSON: "));
        assert!(parse("[1]").is_err());
    }

    #[test]
    fn the_files_own_syntax() {
        let map = parse("{\n admin: {\n  users: a, b # c\n\n  sources: *\n }\n $default: {\n }\n}").unwrap();
        let text = r#"{"admin":{"users":"a, b","sources":"*"},"$default":{}}"#;
        assert_eq!(map, parse(text).unwrap());
        assert!(parse("{\n a\n}").is_err());
        assert_eq!(parse("{\n a: 1\n a: 2\n}").unwrap()["a"], "2");
        assert!(parse(&"{\na: ".repeat(20)).unwrap_err().contains("too deep"));
    }
}
