//! Settings of a test in its environment: how long it runs, whether it may be skipped, and the programs of earlier releases.

use std::env::{split_paths, var_os};
use std::fmt;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::program::find_installed;

/// Variable with the paths of the programs of earlier releases, separated by `:`, the newest last. `scripts/test`
/// sets it from `BELLWETHER_EARLIER`, a name that the program would refuse as an unknown setting.
const EARLIER: &str = "EARLIER_RELEASES";
/// Nodes refuse the releases before this version.
const OLDEST_ACCEPTED: [u32; 3] = [0, 9, 0];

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

/// The program of the last release, for tests of mixed meshes. Without one, prints that the test is skipped.
pub fn last_release() -> Option<PathBuf> {
    newest_program("the last release", |version| version >= OLDEST_ACCEPTED)
}

/// The program of a release that is too old to join a mesh. Without one, prints that the test is skipped.
pub fn refused_release() -> Option<PathBuf> {
    newest_program("a release that nodes refuse", |version| version < OLDEST_ACCEPTED)
}

/// Does not fail in CI, as [`skip`] would: the workflows build only the last release, and `.ci/run` builds none.
fn newest_program(what: &str, is_wanted: impl Fn([u32; 3]) -> bool) -> Option<PathBuf> {
    let paths = var_os(EARLIER).filter(|paths| !paths.is_empty());
    let programs = paths.iter().flat_map(split_paths);
    let newest = programs.filter(|program| is_wanted(version_of(program))).last();
    if newest.is_none() {
        println!("skipped: BELLWETHER_EARLIER does not name the program of {what}");
    }
    newest
}

/// The three numbers in what `--version` prints, such as `bellwether 0.9.0 (COMMIT TIME)`.
pub fn version_of(program: &Path) -> [u32; 3] {
    let output = Command::new(program).env_clear().arg("--version").output();
    let output = output.unwrap_or_else(|err| panic!("cannot run {}: {err}", program.display()));
    let printed = String::from_utf8_lossy(&output.stdout);
    let version = printed.split_once(' ').and_then(|(_, rest)| numbers_of(rest));
    version.unwrap_or_else(|| panic!("{} has printed no version: {printed}", program.display()))
}

/// The three numbers of the version with which a text begins.
fn numbers_of(text: &str) -> Option<[u32; 3]> {
    let mut numbers = text.split([' ', '.', '-', '\n']).map(|number| number.parse().ok());
    Some([numbers.next()??, numbers.next()??, numbers.next()??])
}

/// The version that is being tested. An earlier program has it, too, until the version is raised after a release.
pub fn own_version() -> [u32; 3] {
    [
        env!("CARGO_PKG_VERSION_MAJOR"),
        env!("CARGO_PKG_VERSION_MINOR"),
        env!("CARGO_PKG_VERSION_PATCH"),
    ]
    .map(|number| number.parse().expect("Cargo has checked the version"))
}

/// Lets the test open as many files as the system allows, for a crowd of clients.
pub fn raise_file_limit() {
    use rustix::process::{Resource, getrlimit, setrlimit};

    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum.or(limit.current);
    setrlimit(Resource::Nofile, limit).expect("a process may raise its limit up to the maximum");
}
