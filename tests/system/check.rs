//! `ringway --check`: its forms, file encodings and unusable paths.

use crate::command::{with_file, Output};

const LISTENER: &str = "listener {\n host: 127.0.0.1\n}\n";

fn check(contents: impl AsRef<[u8]>) -> Output {
    with_file("f.conf", contents, "--check f.conf")
}

#[test]
fn the_file_may_come_from_either_option() {
    for line in ["--check f.conf", "--check=f.conf", "-c f.conf --check", "--check -c f.conf"] {
        assert_eq!(with_file("f.conf", LISTENER, line).stdout, "OK\n", "{line}");
        assert!(!with_file("f.conf", "nonsense", line).success, "{line}");
    }
    let output = with_file("f.conf", LISTENER, "--check");
    assert!(!output.success && output.stderr.contains("needs exactly one file"), "{output:?}");
}

#[test]
fn unicode_encodings_are_decoded() {
    for mark in ["", "\u{feff}"] {
        // The warning about the second word quotes the decoded pattern.
        let text = format!("{mark}# é\r{LISTENER}address {{\r\n pattern: café/🦀 x\r\n}}");
        for bytes in [
            text.clone().into_bytes(),
            text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
            text.chars().map(u32::from).flat_map(u32::to_le_bytes).collect(),
            text.chars().map(u32::from).flat_map(u32::to_be_bytes).collect(),
        ] {
            let output = check(bytes);
            assert!(output.stdout.starts_with("f.conf:6: ") && output.stdout.contains("'café/🦀'"), "{output:?}");
        }
    }
}

#[test]
fn latin_1_is_an_error_only_where_it_changes_the_meaning() {
    for (output, place) in [
        (check(b"address {\n prefix: caf\xe9\n}"), "f.conf:2: address: 'prefix'"),
        (check(b"listener {\n openProperties: {\"a\": \"\xe9\"}\n}"), "f.conf:2: listener: 'openProperties'"),
        (
            with_file("f.json", b"[[\"address\",\n{\"prefix\": \"caf\xe9\"}]]", "--check f.json"),
            "f.json:2: address: 'prefix'",
        ),
    ] {
        assert!(!output.success && output.stderr.contains(&format!("{place} is not valid UTF-8")), "{output:?}");
    }
    assert_eq!(check(b"# caf\xe9\nlistener {\n host: 127.0.0.1 # \xe9\n}").stdout, "OK\n");
    let output = check(b"router {\n metadata: caf\xe9\n}");
    assert!(output.success && output.stdout.contains("'metadata' is not valid UTF-8"), "{output:?}");
}

#[test]
fn unusable_paths_are_warnings() {
    let log = |path: &str| check(format!("log {{\n module: DEFAULT\n outputFile: {path}\n}}\n{LISTENER}"));
    for path in ["missing/router.log", "missing/", ".", "f.conf/router.log"] {
        let output = log(path);
        let warning = format!("f.conf:1: log: outputFile: cannot write '{path}': ");
        assert!(output.success && output.stdout.starts_with(&warning), "{output:?}");
    }
    for path in ["router.log", "./router.log", "f.conf", "stderr"] {
        assert_eq!(log(path).stdout, "OK\n");
    }
    let output = check("listener {\n httpRootDir: missing\n}");
    assert!(output.success && output.stdout.contains("f.conf:1: listener: cannot read 'missing'"), "{output:?}");
}
