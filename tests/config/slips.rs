//! Slips that qdrouterd tolerates are warnings that name the line and the cause.

use ringway::config::{load, load_with, AddressMatch, Config, Unsupported};

fn read(text: &str) -> (Config, Vec<String>) {
    let name = if text.starts_with('[') { "f.json" } else { "f.conf" };
    let config = load_with(text, name, Unsupported::Allowed).unwrap();
    let warnings = config.warnings.iter().filter(|warning| warning.line > 0).map(ToString::to_string).collect();
    (config, warnings)
}

#[test]
fn read_only_attributes_are_ignored() {
    for (section, name) in
        [("router", "area"), ("router", "hostName"), ("router", "host-name"), ("listener", "identity")]
    {
        let (config, warnings) = read(&format!("{section} {{\n {name}: 0\n}}\n"));
        assert_eq!(warnings, [format!("f.conf:2: {section}: '{name}' is read-only and is ignored")]);
        assert!(config.entities[0].values.is_empty());
    }
}

#[test]
fn the_last_value_wins() {
    for text in [
        "router {\n helloInterval: 1\n helloInterval: 2\n}",
        "router {\n hello-interval-seconds: nonsense\n helloInterval: 2\n}",
        "[[\"router\", {\n\"helloInterval\": 1,\n\"helloInterval\": 2}]]",
    ] {
        let (config, warnings) = read(text);
        assert_eq!((config.router.hello_interval_seconds, warnings.len()), (2, 1));
        assert!(warnings[0].ends_with(":3: router: 'helloInterval' is also set in line 2; the last value is used"));
    }
}

#[test]
fn the_last_value_wins_inside_a_map() {
    for text in [
        "listener {\n openProperties: {\n a: {\n b: old\n b: new\n }\n }\n}",
        "listener {\n openProperties: {\"a\": {\"b\": \"old\", \"b\": \"new\",}}\n}",
        "[[\"listener\", {\n\"openProperties\": {\"a\": {\"b\": \"old\", \"b\": \"new\"}}}]]",
    ] {
        let (config, warnings) = read(text);
        assert!(warnings[0].ends_with(":2: listener: 'openProperties' sets 'b' twice; the last value is used"));
        let values = format!("{:?}", config.entities[0].values);
        assert!(values.contains("new") && !values.contains("old"), "{values}");
    }
}

#[test]
fn all_line_ends_give_the_same_values_and_line_numbers() {
    for text in
        ["# comment\nrouter {\n id: a # b\n area: 0\n}\n", "[\n# comment\n[\"router\", {\"id\": \"a\",\n\"area\": 0}]]"]
    {
        for end in ["\n", "\r", "\r\n", "\r\r\n", "\n\u{feff}"] {
            let (config, warnings) = read(&(text.replace('\n', end) + "\u{1a}"));
            assert_eq!(config.router.id.as_deref(), Some("a"), "{end:?}");
            assert!(warnings[0].contains(":4: "), "{end:?}: {warnings:?}");
        }
    }
}

#[test]
fn stray_characters_in_a_value_are_reported() {
    for (value, cause) in [
        ("news,", "ends with a comma"),
        ("news;", "ends with a semicolon"),
        ("“news”", "ends with a quotation mark"),
        ("news\u{200b}", "contains the invisible character U+200B"),
        ("a\u{a0}b", "contains the invisible character U+00A0"),
    ] {
        let (config, warnings) = read(&format!("address {{\n prefix: {value} # comment\n}}"));
        assert_eq!(warnings, [format!("f.conf:2: address: 'prefix' {cause}, which is part of the value")]);
        assert_eq!(config.addresses[0].matches, AddressMatch::Prefix(value.to_owned()));
    }
    assert!(read("listener {\n saslMechanisms: ANONYMOUS,\n}").1.is_empty());
    assert!(read(r#"[["address", {"prefix": "news,"}]]"#).1.is_empty());
}

#[test]
fn errors_escape_the_text_they_quote() {
    let error = load("\u{1b}[2J\u{202e}", "f.conf").unwrap_err().to_string();
    assert!(error.ends_with(r"found '\u001b[2J\u202e'"), "{error}");
}

#[test]
fn json_syntax_errors_name_the_cause() {
    for (text, cause) in
        [("// a\n[]", "comment"), ("[] # a", "comment"), ("```json\n[]", "Markdown"), ("['a']", "quotes")]
    {
        let error = load(text, "f.json").unwrap_err().to_string();
        assert!(error.starts_with("f.json:1: ") && error.contains(cause), "{error}");
    }
}

#[test]
fn an_exact_copy_of_an_address_is_a_warning() {
    let (config, warnings) = read(&format!("listener {{\n}}\n{}", "address {\n prefix: a\n}\n".repeat(2)));
    assert_eq!((config.addresses.len(), warnings.len()), (1, 1));
}
