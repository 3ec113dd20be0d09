//! The history that the program keeps by default, and the settings that turn it off.

use std::fs;

use crate::program::node::RunningNode;
use crate::program::run::{run, words};

const TAIL: &str = "tail logging --since 1h --until now";

#[test]
fn logs_outlast_a_restart_until_they_are_pruned() {
    let node = RunningNode::start();
    node.run(&["pub", "logging", "kernel", "I/O error"]).output();
    let (node, _) = node.replace(&["--name", "a"]);
    assert!(node.run(&words(TAIL)).output().contains("I/O error"));
    let doctor = node.run(&["doctor"]);
    assert!(doctor.stdout.contains("logs go back to"), "{doctor:?}");

    node.run(&words("streams create kept logging kept")).output();
    let purged = node.run(&words("streams purge kept --through 1"));
    assert!(
        purged.stderr.contains("the history of the instance `logging`"),
        "{purged:?}"
    );

    let mut prune = words("store prune logging --older-than 1ms --data-dir");
    prune.push(node.lab.folder().to_str().unwrap());
    run(&prune).output();
    let tail = node.run(&words(TAIL));
    assert!(!tail.stdout.contains("I/O error"), "{tail:?}");
}

#[test]
fn explicit_settings_keep_logs_off_the_disk() {
    for (settings, written) in [
        ("history_bytes = 0", [false, false]),
        ("[instances.logging]\nstorage = \"memory\"", [false, true]),
        ("[instances.logging]\ncopies = 0", [true, true]),
    ] {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, settings).unwrap();
        let node = RunningNode::start_with(&["--config", file.path().to_str().unwrap()]);
        let (instances, lab) = (["logging", "lifecycle"], node.lab.clone());
        for instance in instances {
            node.run(&["pub", instance, "t", "a line"]).output();
        }
        node.stop();
        let found = instances.map(|instance| lab.folder().join("history").join(instance).exists());
        assert_eq!(found, written, "{settings}");
    }
}
