//! Checks the links, source paths and configuration examples of all Markdown files.

use ringway::config::{self, schema};
use std::path::{Path, PathBuf};

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

struct Page {
    path: PathBuf,
    /// The text outside code blocks.
    prose: String,
    /// The language and text of each code block.
    blocks: Vec<(String, String)>,
}

impl Page {
    fn read(path: PathBuf) -> Page {
        let text = std::fs::read_to_string(&path).unwrap();
        let block = |text: &str| text.split_once('\n').map(|(language, code)| (language.to_owned(), code.to_owned()));
        let blocks = text.split("```").skip(1).step_by(2).filter_map(block).collect();
        Page { path, prose: text.split("```").step_by(2).collect(), blocks }
    }

    fn has_anchor(&self, anchor: &str) -> bool {
        self.prose.lines().filter(|line| line.starts_with('#')).any(|line| {
            let heading = line.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
            heading.chars().filter(|c| c.is_alphanumeric() || matches!(c, '-' | '_')).eq(anchor.chars())
        })
    }

    /// Returns the file and anchor of each link within the repository.
    fn links(&self) -> impl Iterator<Item = (PathBuf, &str)> {
        let targets = self.prose.split("](").skip(1).filter_map(|rest| rest.split(')').next());
        targets.filter(|target| !target.contains("://")).map(|target| {
            match target.split_once('#').unwrap_or((target, "")) {
                ("", anchor) => (self.path.clone(), anchor),
                (file, anchor) => (self.path.with_file_name(file), anchor),
            }
        })
    }
}

fn pages(directory: impl AsRef<Path>) -> Vec<Page> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(directory).unwrap().map(Result::unwrap) {
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.ends_with(".md") {
            found.push(Page::read(entry.path()));
        } else if entry.path().is_dir() && !name.starts_with('.') && !["target", "node_modules"].contains(&&*name) {
            found.extend(pages(entry.path()));
        }
    }
    found
}

fn assert_no_findings(check: impl Fn(&Page) -> Vec<String>) {
    let mut report = String::new();
    for page in pages(ROOT) {
        report.extend(check(&page).iter().map(|finding| format!("\n{}: {finding}", page.path.display())));
    }
    assert!(report.is_empty(), "{report}");
}

#[test]
fn links_resolve() {
    let resolves = |(file, anchor): &(PathBuf, &str)| {
        file.exists() && (anchor.is_empty() || Page::read(file.clone()).has_anchor(anchor))
    };
    assert_no_findings(|page| {
        page.links().filter(|link| !resolves(link)).map(|link| format!("broken link {link:?}")).collect()
    });
}

#[test]
fn source_paths_exist() {
    assert_no_findings(|page| {
        let words = page.prose.split('`').skip(1).step_by(2).filter_map(|code| code.split(' ').next());
        words
            .filter(|word| ["src/", "tests/", "perf/", "examples/"].iter().any(|prefix| word.starts_with(prefix)))
            .filter(|path| !path.contains(['*', '{']) && !path.starts_with("perf/results"))
            .filter(|path| !Path::new(ROOT).join(path).exists())
            .map(|path| format!("{path} does not exist"))
            .collect()
    });
}

#[test]
fn every_page_is_in_an_index() {
    let indexes = ["README.md", "docs/adr/README.md"].map(|name| Page::read(Path::new(ROOT).join(name)));
    for page in pages(Path::new(ROOT).join("docs")) {
        assert!(
            indexes.iter().flat_map(Page::links).any(|(file, _)| file == page.path),
            "{:?} is not linked",
            page.path
        );
    }
}

/// Returns the file name to load a code block under, if it is a configuration.
fn example_name(language: &str, code: &str) -> Option<&'static str> {
    let opens_section = |line: &str| line.strip_suffix(" {").and_then(schema::find).is_some();
    match language {
        "conf" => Some("example.conf"),
        "" | "text" if code.lines().any(opens_section) => Some("example.conf"),
        "json" if code.split_whitespace().collect::<String>().starts_with("[[") => Some("example.json"),
        _ => None,
    }
}

#[test]
fn configuration_examples_load_without_warnings() {
    let checked = std::cell::Cell::new(0);
    assert_no_findings(|page| {
        let mut problems = Vec::new();
        for (language, code) in &page.blocks {
            let Some(name) = example_name(language, code) else { continue };
            checked.set(checked.get() + 1);
            match config::load(code, name) {
                // Line 0 is the file as a whole: an excerpt needs no listener.
                Ok(config) => problems.extend(config.warnings.into_iter().filter(|warning| warning.line > 0)),
                Err(error) => problems.extend(error.problems),
            }
        }
        problems.iter().map(ToString::to_string).collect()
    });
    assert!(checked.get() > 0);
}
