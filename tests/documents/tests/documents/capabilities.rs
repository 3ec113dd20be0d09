//! Checks `tests/capabilities.txt`, by which `scripts/test` finds the tests of a capability.

use std::collections::BTreeMap;
use std::fs::{read_dir, read_to_string};
use std::path::{Path, PathBuf};

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../..")
        .canonicalize()
        .unwrap()
}

/// The modules of each capability, as paths without an extension.
fn capabilities() -> BTreeMap<String, Vec<PathBuf>> {
    let text = read_to_string(root().join("tests/capabilities.txt")).unwrap();
    let mut all = BTreeMap::<_, Vec<_>>::new();
    let mut name = "";
    for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        match line.strip_prefix("    ") {
            Some(module) => all.entry(name.to_owned()).or_default().push(root().join(module)),
            None => name = line.split_once(": ").unwrap().0,
        }
    }
    assert!(all.contains_key("members"), "{all:?}");
    all
}

/// The files of a module and its submodules that have tests.
fn files_with_tests(module: &Path) -> Vec<PathBuf> {
    let file = module.with_extension("rs");
    let has_tests = |text: String| text.contains("#[test]") || text.contains("#[tokio::test");
    let mut files = Vec::from_iter(read_to_string(&file).is_ok_and(has_tests).then_some(file));
    let entries = read_dir(module)
        .into_iter()
        .flatten()
        .map(|entry| entry.unwrap().path());
    let mut below = Vec::from_iter(entries.map(|path| path.with_extension("")));
    below.retain(|path| !path.ends_with("target") && !path.ends_with("node_modules"));
    // A module may have both a file and a folder.
    below.sort();
    below.dedup();
    files.extend(below.iter().flat_map(|module| files_with_tests(module)));
    files
}

#[test]
fn each_listed_module_has_tests() {
    let mut modules = Vec::from_iter(capabilities().into_values().flatten());
    modules.retain(|module| files_with_tests(module).is_empty());
    assert!(modules.is_empty(), "moved, or without tests: {modules:#?}");
}

#[test]
fn a_file_of_tests_with_the_name_of_a_capability_is_listed_for_it() {
    let files = ["crates", "tests"]
        .map(|folder| files_with_tests(&root().join(folder)))
        .concat();
    let mut unlisted = Vec::new();
    for (name, modules) in capabilities() {
        let is_listed = |file: &PathBuf| modules.iter().any(|module| file.with_extension("").starts_with(module));
        let named = files.iter().filter(|file| file.ends_with(format!("{name}.rs")));
        unlisted.extend(named.filter(|file| !is_listed(file)));
    }
    assert!(unlisted.is_empty(), "add them to tests/capabilities.txt: {unlisted:#?}");
}

/// `scripts/test` takes a name for a capability first.
#[test]
fn no_capability_hides_a_crate_or_a_part() {
    let manifest = read_to_string(root().join("Cargo.toml")).unwrap();
    let script = read_to_string(root().join("scripts/test")).unwrap();
    for name in capabilities().keys() {
        assert!(!manifest.contains(&format!("/{name}\"")), "{name} is a crate");
        assert!(!script.contains(&format!("\npart_{name}()")), "{name} is a part");
    }
}
