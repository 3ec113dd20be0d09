//! Settings of a test in its environment: how long it runs, and whether it may be skipped.

use std::env::{split_paths, var_os};
use std::fmt;
use std::path::{Path, PathBuf};

use crate::program::find_installed;

/// Variable with the paths of the programs of earlier releases, separated by `:`, the newest last. `scripts/test`
/// sets it from `BELLWETHER_EARLIER`, a name that the program would refuse as an unknown setting.
const EARLIER: &str = "EARLIER_RELEASES";

/// Whether to run the long versions of tests, as `scripts/soak` does.
pub fn is_soak() -> bool {
    var_os("BELLWETHER_TESTS_SOAK").is_some()
}

/// Prints why a test is skipped. Panics in CI, which must skip none.
pub fn skip(reason: impl fmt::Display) {
    let in_ci = var_os("CI").is_some_and(|ci| !ci.is_empty());
    assert!(!in_ci, "CI must not skip this: {reason}");
    println!("skipped: {reason}");
}

/// Whether a program that a test needs is installed. If not, [skips](skip) the test.
pub fn has_program(name: &str) -> bool {
    let is_installed = find_installed(name).is_some();
    if !is_installed {
        skip(format_args!("{name} is not installed"));
    }
    is_installed
}

/// The programs of the earlier releases that suit a test, the newest last. Without one, prints that the test is skipped, which is
/// allowed in CI, too: it cannot run there.
pub fn earlier_releases(suits: impl Fn(&Path) -> bool) -> Vec<PathBuf> {
    let paths = var_os(EARLIER).filter(|paths| !paths.is_empty());
    let mut programs: Vec<PathBuf> = paths.iter().flat_map(split_paths).collect();
    for file in &programs {
        assert!(file.is_file(), "{EARLIER}: there is no file {}", file.display());
    }
    programs.retain(|program| suits(program));
    if programs.is_empty() {
        println!("skipped: BELLWETHER_EARLIER names no program of an earlier release that this test needs");
    }
    programs
}
