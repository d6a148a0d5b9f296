//! Generates docs/configuration-reference.md from the schema, and checks that the committed page is current.

use ringway::config::schema::{Attribute, Entity, Kind, Served, ENTITIES};

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/configuration-reference.md");
const INTRODUCTION: &str = "\
# Configuration reference

<!-- Generated from src/config/schema by `tests/run reference`. Do not edit. -->

[Configuration](configuration.md) describes the syntax. Every section also takes an optional, unique `name`.
Names in parentheses are older spellings that still work. `ringway manage get-schema` also lists read-only attributes.

";

fn values(kind: Kind) -> String {
    match kind {
        Kind::Text => "text".into(),
        Kind::Path => "path".into(),
        Kind::Boolean => "boolean".into(),
        Kind::Integer(min, max) if max >= i32::MAX as u64 => format!("{min} or more"),
        Kind::Integer(min, max) => format!("{min} to {max}"),
        Kind::Choice(words) => format!("`{}`", words.join("`, `")),
        Kind::Words => "list of words".into(),
        Kind::Items | Kind::List => "comma-separated list".into(),
        Kind::Map | Kind::Properties => "map".into(),
        Kind::Port => "port number or name".into(),
        Kind::Percent(max) => format!("0 to {max}%"),
        Kind::Milliseconds(max) => format!("0 to {max} ms"),
        Kind::Quantity(base) => format!("integer; `k`, `m`, `g` are powers of {base}"),
    }
}

fn row(attribute: &Attribute) -> String {
    let aliases: String = attribute.aliases.iter().map(|alias| format!(" (`{alias}`)")).collect();
    let default = match attribute.default {
        _ if attribute.is_required => "required".into(),
        None | Some("") => String::new(),
        Some(value) => format!("`{value}`"),
    };
    let note = match attribute.served {
        Served::DefaultOnly(_) => " **Only the default is supported.**",
        Served::WithoutEffect(_) => " **Ignored.**",
        Served::Yes if attribute.is_deprecated => " Deprecated.",
        Served::Yes => "",
    };
    let description = attribute.description.replace('*', "\\*").replace('|', "\\|").replace('<', "\\<");
    format!("| `{}`{aliases} | {} | {default} | {description}.{note} |\n", attribute.name, values(attribute.kind))
}

fn section(entity: &Entity) -> String {
    let mut text = format!("\n## {}\n\n{}.", entity.name, entity.description);
    if entity.is_single {
        text += " At most one per file.";
    }
    if !entity.is_in_files {
        text += " Not a section of the file.";
    }
    if !entity.operations.is_empty() {
        let operations: Vec<&str> = entity.operations.iter().map(|operation| operation.name()).collect();
        text += &format!(" At run time: {} on type `{}`.", operations.join(", "), entity.type_name);
    }
    text += "\n\n| Attribute | Values | Default | Description |\n|---|---|---|---|\n";
    text.extend(entity.attributes.iter().filter(|attribute| attribute.can_create).map(row));
    text
}

fn page() -> String {
    let (supported, unsupported): (Vec<&Entity>, Vec<&Entity>) =
        ENTITIES.iter().partition(|entity| entity.unserved.is_none());
    let mut text = INTRODUCTION.to_owned();
    text.extend(supported.iter().map(|entity| format!("- [{}](#{})\n", entity.name, entity.name.to_lowercase())));
    text.extend(supported.into_iter().map(section));
    text += "\n## Unsupported sections\n\n";
    text.extend(unsupported.iter().filter(|entity| entity.is_in_files).map(|entity| format!("- `{}`\n", entity.name)));
    text
}

#[test]
fn the_reference_matches_the_schema() {
    if std::env::var_os("RINGWAY_WRITE_REFERENCE").is_some() {
        std::fs::write(PAGE, page()).unwrap();
    }
    assert!(std::fs::read_to_string(PAGE).unwrap() == page(), "the schema has changed: run `tests/run reference`");
}
