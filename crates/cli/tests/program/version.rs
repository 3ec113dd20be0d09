use std::path::Path;
use std::process::Command;
use std::{fs, iter};

use bellwether_tests::environment::has_program;

use crate::program::node::RunningNode;
use crate::program::run::run;

#[expect(dead_code, reason = "the main function of the build script")]
#[path = "../../build.rs"]
mod build;

#[test]
fn a_node_reports_the_release_and_commit_of_its_program() {
    let printed = run(&["--version"]);
    let words: Vec<&str> = printed.output().split([' ', '(', ')', '\n']).collect();
    let release = env!("CARGO_PKG_VERSION");
    assert_eq!(words[..2], ["bellwether", release]);
    let version = match words.get(3) {
        Some(commit) => format!("{release}+{commit}"),
        None => release.to_owned(),
    };
    let node = RunningNode::start();
    assert_eq!(node.field("version"), version);
    let members = node.run(&["members", "--format", "json"]).json();
    assert_eq!(members[0]["version"], version);
    let report = node.run(&["doctor", "--format", "json"]).stdout;
    let found = format!("\"{version} on a\"");
    assert!(report.contains(&found), "{found}: {report}");
}

/// A project with one commit, and its folder that the build script belongs to.
struct Project(tempfile::TempDir);

impl Project {
    fn new(sources: &str) -> Self {
        let project = Self(tempfile::tempdir().unwrap());
        fs::create_dir_all(project.0.path().join(sources).join("crates/cli")).unwrap();
        project.write(&format!("{sources}/Cargo.toml"), "");
        project.write(&format!("{sources}/Cargo.lock"), "");
        project.write("README.md", "");
        project.write(&format!("{sources}/crates/README.md"), "");
        project.git(&["init", "--quiet"]);
        project.git(&["add", "."]);
        project.commit();
        project
    }

    fn write(&self, file: &str, text: &str) {
        fs::write(self.0.path().join(file), text).unwrap();
    }

    fn commit(&self) {
        self.git(&["commit", "--quiet", "--allow-empty", "--message", "change"]);
    }

    /// Every commit has the same time.
    fn git(&self, arguments: &[&str]) {
        let user = ["-c", "user.name=a", "-c", "user.email=a@example.com"];
        let mut git = Command::new("git");
        git.current_dir(&self.0).args(user).args(arguments);
        git.env("GIT_COMMITTER_DATE", "@1795258674 +0000");
        git.env("GIT_CONFIG_GLOBAL", "/dev/null");
        assert!(git.status().unwrap().success(), "{arguments:?}");
    }

    fn build(&self) -> (String, u64) {
        build::of_repository(&self.0.path().join("crates/cli")).unwrap()
    }
}

#[test]
fn the_time_of_a_commit_is_later_than_that_of_the_one_before() {
    if !has_program("git") {
        return;
    }
    let project = Project::new(".");
    let builds = iter::repeat_with(|| {
        project.commit();
        project.build()
    });
    let builds: Vec<_> = builds.take(3).collect();
    assert_eq!(builds[0].1, 1_795_258_675);
    assert!(builds.is_sorted_by(|(before, earlier), (commit, later)| before != commit && earlier < later));
}

#[test]
fn changed_sources_are_dirty_and_changed_pages_are_not() {
    if !has_program("git") {
        return;
    }
    let project = Project::new(".");
    let (clean, time) = project.build();
    project.write("README.md", "changed");
    project.write("crates/README.md", "changed");
    assert_eq!(project.build(), (clean.clone(), time));
    project.write("Cargo.toml", "changed");
    assert_eq!(project.build(), (format!("{clean}.dirty"), time));
}

#[test]
fn sources_in_the_repository_of_another_project_have_the_commit_of_their_archive() {
    if !has_program("git") {
        return;
    }
    let project = Project::new("vendor");
    let package = project.0.path().join("vendor/crates/cli");
    assert_eq!(build::of_repository(&package), None);
    let archived = |text: &str| {
        project.write("vendor/.commit", text);
        build::of_archive(&package)
    };
    let commit = "59807616e1fa2540724bfbac14d7976d7e4a3860 1795258674\n";
    assert_eq!(archived(commit), Some(("59807616e1".to_owned(), 1_795_258_674)));
    let template = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../.commit");
    assert_eq!(archived(&fs::read_to_string(template).unwrap()), None);
}
