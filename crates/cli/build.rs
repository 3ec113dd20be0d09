//! Finds the commit from which the program is built, for `bellwether --version`.

use std::fs;
use std::path::Path;
use std::process::Command;

/// The sources of the program, seen from this package.
const SOURCES: [&str; 3] = ["../../crates", "../../Cargo.toml", "../../Cargo.lock"];
/// The pages between them are not part of the program.
const NOT_PAGES: &str = ":(top,exclude)*.md";
/// Filled in by `git archive`, see `.gitattributes`.
const ARCHIVED: &str = "../../.commit";

fn main() {
    let package = Path::new(".");
    watch(Path::new("build.rs"));
    watch(Path::new(ARCHIVED));
    let commit = of_repository(package).or_else(|| of_archive(package));
    let (commit, time) = commit.map_or_else(Default::default, |(commit, time)| (format!("+{commit}"), time));
    println!("cargo::rustc-env=BUILD_VERSION={}{commit}", env!("CARGO_PKG_VERSION"));
    println!("cargo::rustc-env=BUILD_TIME={time}");
}

/// The commit that is checked out, with `.dirty` if the sources of the program differ from it, and its time in seconds
/// since 1970. `None` without git, or if the repository belongs to another project.
pub(crate) fn of_repository(package: &Path) -> Option<(String, u64)> {
    let git = |arguments: &[&str]| {
        let output = Command::new("git").current_dir(package).args(arguments).output().ok()?;
        let text = String::from_utf8(output.stdout).ok()?;
        output.status.success().then_some(text)
    };
    let found = git(&["rev-parse", "--show-prefix", "--git-path", "logs/HEAD", "HEAD"])?;
    let ["crates/cli/", log, commit] = found.lines().collect::<Vec<_>>()[..] else {
        return None;
    };
    // Grows with each commit and each checkout.
    watch(&package.join(log));
    for source in SOURCES {
        watch(&package.join(source));
    }
    let is_clean = git(&[&["diff", "--quiet", "HEAD", "--", NOT_PAGES], &SOURCES[..]].concat()).is_some();
    // Later than the time of each earlier commit, so that its package replaces theirs: a rebase makes many in one
    // second.
    let times = git(&["log", "--topo-order", "--reverse", "--format=%ct"])?;
    let times = times.lines().filter_map(|time| time.parse::<u64>().ok());
    let time = times.fold(0, |latest, time| time.max(latest + 1));
    Some((short(commit)? + if is_clean { "" } else { ".dirty" }, time))
}

/// The commit of an archive without a repository.
pub(crate) fn of_archive(package: &Path) -> Option<(String, u64)> {
    let archived = fs::read_to_string(package.join(ARCHIVED)).ok()?;
    let (commit, time) = archived.trim().split_once(' ')?;
    Some((short(commit)?, time.parse().ok()?))
}

fn short(commit: &str) -> Option<String> {
    commit.get(..10).map(str::to_owned)
}

/// Runs this program again when the file changes, or one in the folder. Tests and pages are not part of the program.
fn watch(path: &Path) {
    let is_page = path.extension().is_some_and(|extension| extension == "md");
    if is_page || path.file_stem().is_some_and(|name| name == "tests") {
        return;
    }
    match fs::read_dir(path) {
        Ok(folder) => folder.flatten().for_each(|entry| watch(&entry.path())),
        Err(_) if path.exists() => println!("cargo::rerun-if-changed={}", path.display()),
        Err(_) => {}
    }
}
