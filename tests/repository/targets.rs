//! Cargo does not discover tests in this package, so a forgotten file would silently never run.

use std::fs::{read_dir, read_to_string};
use std::path::{Path, PathBuf};

#[test]
fn every_test_file_is_a_binary_or_a_module_of_one() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let manifest = read_to_string(root.join("Cargo.toml")).unwrap();
    let paths: Vec<PathBuf> = read_dir(root.join("tests")).unwrap().map(|entry| entry.unwrap().path()).collect();
    let mains: String = paths.iter().filter_map(|path| read_to_string(path.join("main.rs")).ok()).collect();
    for path in paths.iter().filter(|path| path.join("main.rs").exists() || path.extension() == Some("rs".as_ref())) {
        let name = path.file_stem().unwrap().to_str().unwrap();
        let is_built =
            manifest.contains(&format!("{{ name = \"{name}\" }}")) || mains.contains(&format!("\"../{name}.rs\""));
        assert!(is_built, "{} is not in the list of tests in Cargo.toml", path.display());
    }
}
