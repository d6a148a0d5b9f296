//! Escaping of text that peers control, such as addresses and container ids, for terminals, logs and spreadsheets.

/// Returns true for characters that control a terminal, break a line, reorder text or are invisible.
///
/// The joiners U+200C and U+200D are not included: several scripts and emoji need them.
pub(crate) fn is_unprintable(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{ad}' | '\u{61c}' | '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{feff}')
        || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}')
}

/// Replaces unprintable characters with their JSON escapes, so the result is one line.
pub(crate) fn escape(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '\n' => escaped.push_str("\\n"),
            '\r' => escaped.push_str("\\r"),
            '\t' => escaped.push_str("\\t"),
            c if is_unprintable(c) => escaped.push_str(&format!("\\u{:04x}", u32::from(c))),
            c => escaped.push(c),
        }
    }
    escaped
}

/// As [`escape`], but keeps line feeds. JSON that is indented with spaces keeps its value.
pub(crate) fn escape_lines(text: &str) -> String {
    text.split('\n').map(escape).collect::<Vec<_>>().join("\n")
}

/// Returns a quoted CSV field. Text that a spreadsheet would evaluate gets a leading apostrophe.
pub(crate) fn csv_field(text: &str) -> String {
    if text.is_empty() {
        return String::new();
    }
    let guard = if is_formula(text) { "'" } else { "" };
    format!("\"{guard}{}\"", escape(text).replace('"', "\"\""))
}

/// Escapes a line outside a table. In CSV output it becomes one field if a spreadsheet would evaluate a part of it, or
/// if its quotes could extend into the following lines.
pub(crate) fn free_line(text: &str, csv: bool) -> String {
    if csv && (text.contains('"') || text.split([',', ';']).any(is_formula)) {
        csv_field(text)
    } else {
        escape(text)
    }
}

fn is_formula(text: &str) -> bool {
    let text = text.trim_start();
    match text.strip_prefix('-') {
        // Tables contain negative numbers, and a lone dash for "none".
        Some(rest) => !rest.chars().all(|c| c.is_ascii_digit() || matches!(c, '.' | ',')),
        None => text.starts_with(['=', '+', '@']),
    }
}
