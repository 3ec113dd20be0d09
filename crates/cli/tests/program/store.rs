//! `bellwether store`, while the node is running.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::Value;

use crate::program::node::RunningNode;
use crate::program::run::run;

#[test]
fn stored_messages_are_listed_verified_exported_and_deleted() {
    let node = RunningNode::start();
    for text in ["the first", "the second", "the third"] {
        node.run(&["pub", "audit", "login:ok", text]).output();
    }
    let data_dir = node.lab.folder().to_str().unwrap();
    let store = |arguments: &[&str]| run(&[&["store"], arguments, &["--data-dir", data_dir]].concat());
    let of_audit = |text: &str| -> Value {
        let rows: Vec<Value> = serde_json::from_str(text).unwrap();
        rows.into_iter()
            .find(|row| row["instance"] == "audit")
            .expect("messages of `audit`")
    };
    let listed = of_audit(&store(&["list", "--format", "json"]).stdout);
    assert_eq!(listed["node"], "a");
    assert_eq!(listed["first"], 1);
    assert_eq!(listed["last"], 3);
    let verified = store(&["verify", "--format", "json"]);
    assert_eq!(verified.code, Some(0), "{verified:?}");
    assert_eq!(of_audit(&verified.stdout)["messages"], 3, "{verified:?}");
    let exported = store(&["export", "audit", "login:*"]);
    let payloads = exported
        .stdout
        .lines()
        .map(|line| serde_json::from_str::<Value>(line).unwrap()["payload"].take());
    assert_eq!(payloads.collect::<Vec<_>>(), ["the first", "the second", "the third"]);
    assert_eq!(store(&["export", "audit", "logout"]).stdout, "");
    assert_eq!(store(&["export", "audit", "--since", "1h"]).stdout.lines().count(), 3);
    assert_eq!(store(&["export", "audit", "--until", "1h"]).stdout, "");
    // The newest file is always kept.
    assert_eq!(
        store(&["prune", "audit", "--older-than", "1ms"]).stdout,
        "0 files deleted\n"
    );

    let file = fs::read_dir(node.lab.folder().join("feeds/audit/a"))
        .unwrap()
        .next()
        .unwrap()
        .unwrap()
        .path();
    let mut bytes = fs::read(&file).unwrap();
    let at = bytes.windows(10).position(|bytes| bytes == b"the second").unwrap();
    bytes[at] ^= 1;
    fs::write(&file, bytes).unwrap();
    let damaged = store(&["verify"]);
    assert!(
        damaged.code == Some(1) && damaged.stdout.contains("messages 2 to 2 are damaged"),
        "{damaged:?}"
    );
    let exported = store(&["export", "audit"]);
    assert_eq!(exported.code, Some(1), "{exported:?}");
    assert_eq!(exported.stdout.lines().count(), 2, "{exported:?}");
}

#[test]
fn a_copied_folder_is_verified_and_noticed_in_the_wrong_place() {
    let node = RunningNode::start();
    node.run(&["pub", "audit", "login:ok", "the first"]).output();
    let folder = tempfile::tempdir().unwrap();
    let (feeds, backup) = (node.lab.folder().join("feeds"), folder.path().join("backup"));
    let copy = |from: &Path, to: &Path| {
        let copied = Command::new("cp").arg("-r").args([from, to]).status().unwrap();
        assert!(copied.success());
    };
    let verify = |data_dir: &Path| run(&["store", "verify", "--data-dir", data_dir.to_str().unwrap()]);
    copy(&feeds, &backup);
    let verified = verify(&backup);
    assert!(verified.output().contains("audit"), "{verified:?}");
    // The folder exists, so that `cp` creates another one in it.
    copy(&backup, &feeds);
    let verified = verify(node.lab.folder());
    verified.expect(0, &["feeds/backup/audit/a: nodes do not read these messages"]);
    fs::remove_dir_all(backup).unwrap();
    verify(folder.path()).expect_failure(1, &["not the data directory of a node"]);
}

#[test]
fn a_node_goes_on_under_the_name_of_its_data_or_says_what_it_does_not_serve() {
    let node = RunningNode::start();
    node.run(&["pub", "audit", "login:ok", "the first"]).output();
    let names = |node: &RunningNode| {
        let members = node.run(&["members", "--format", "json"]).json();
        let doctor: Value = serde_json::from_str(&node.run(&["doctor", "--format", "json"]).stdout).unwrap();
        let findings = doctor["findings"].as_array().unwrap().iter();
        let names = findings
            .filter(|finding| finding["check"] == "names")
            .map(|finding| &finding["found"]);
        format!(
            "{}: {}",
            members[0]["node"].as_str().unwrap(),
            names.map(Value::to_string).collect::<String>()
        )
    };
    // As on a host that is called otherwise.
    let (node, log) = node.replace(&[]);
    assert_eq!(names(&node), "a: \"no name was used twice in the last minutes\"");
    assert!(log.concat().contains("the host has a new name"), "{log:?}");

    let (node, log) = node.replace(&["--name", "b"]);
    assert_eq!(names(&node), "b: \"b has data of a, which it does not serve\"");
    assert!(log.concat().contains("former_names=[\"a\"]"), "{log:?}");
    let has_alert = || {
        let alerts = node.run(&["alerts", "--format", "json"]);
        alerts.output().contains("former_name:b")
    };
    // Each time, a program is started.
    assert!((0..1_000).any(|_| has_alert()));

    // It has published something as `b`, too.
    let (node, _) = node.replace(&["--name", "a"]);
    assert_eq!(names(&node), "a: \"a has data of b, which it does not serve\"");
    let kept = node.run(&["store", "list", "--data-dir", node.lab.folder().to_str().unwrap()]);
    assert!(kept.output().contains("audit"), "{kept:?}");
}
