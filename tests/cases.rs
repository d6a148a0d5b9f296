//! The cases that clients and routers were seen to fail at are 37, by number: each is a test, `case_NN_…`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

const CASES: u32 = 37;

/// Numbers of the tests of a file.
fn cases(text: &str) -> BTreeSet<u32> {
    let after = text.split("fn case_").skip(1);
    after.filter_map(|rest| rest.split('_').next().and_then(|number| number.parse().ok())).collect()
}

#[test]
fn every_case_is_a_test() {
    let mut found: BTreeMap<u32, Vec<PathBuf>> = BTreeMap::new();
    let mut directories = vec![Path::new(env!("CARGO_MANIFEST_DIR")).join("tests")];
    while let Some(directory) = directories.pop() {
        for path in std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()) {
            if path.is_dir() {
                directories.push(path);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                for number in cases(&std::fs::read_to_string(&path).unwrap()) {
                    found.entry(number).or_default().push(path.clone());
                }
            }
        }
    }
    for number in 1..=CASES {
        assert!(found.remove(&number).is_some(), "case {number} has no test");
    }
    assert!(found.is_empty(), "there are {CASES} cases: {found:?}");
}
