//! `bellwether metrics`, and the trends that the program keeps by default.

use serde_json::Value;

use crate::program::node::RunningNode;
use crate::program::run::words;

fn report(node: &RunningNode, depth: u32) {
    let metrics = format!(r#"{{"component":"shop","metrics":{{"depth":{depth},"queue":"a,b"}}}}"#);
    node.run(&["broadcast", "metrics", &metrics]).output();
}

#[test]
fn a_course_outlasts_a_restart_and_no_subscription_sees_its_records() {
    let node = RunningNode::start();
    for depth in [3, 90, 17] {
        report(&node, depth);
    }
    let row = |node: &RunningNode, line: &str| {
        let table = node.run(&words(line));
        let row = table.stdout.lines().nth(1).unwrap_or_else(|| panic!("{table:?}"));
        Vec::from_iter(row.split_whitespace()).join(" ")
    };
    let listed = row(&node, "metrics depth --host a --label queue=a,b");
    assert!(
        listed.starts_with("depth a shop queue=a,b 17 ") && listed.contains("····") && listed.contains('█'),
        "{listed}"
    );
    assert_eq!(node.run(&words("metrics depth --host b")).code, Some(1));
    assert_eq!(node.run(&words("metrics --until 1h")).code, Some(2));

    let (node, _) = node.replace(&["--name", "a"]);
    let course = row(&node, "metrics depth --since 24h");
    assert!(
        course.starts_with("depth a shop queue=a,b 3 ") && course.contains(" 90 "),
        "{course}"
    );
    let week = node.run(&words("metrics depth --since 7d --format json")).json();
    let highest = week["series"][0]["max"].as_array().unwrap();
    assert!(highest[0].is_null() && highest.contains(&90.0.into()));
    assert_eq!(
        (&week["step_s"], &week["series"][0]["value"]),
        (&300.into(), &Value::Null)
    );
    assert!(
        !node
            .run(&words("tail metrics --since 1h --until now"))
            .stdout
            .contains("trends")
    );
}

#[test]
fn trends_obey_the_storage_settings_of_metrics() {
    for (settings, expected) in [
        ("history_bytes = 0", ""),
        ("[instances.metrics]\nstorage = \"memory\"", ""),
        ("[instances.metrics]\nstorage = \"disk\"", "feed"),
        ("[instances.metrics]\nretain_age_s = 7200", "feed retain"),
    ] {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, settings).unwrap();
        let node = RunningNode::start_with(&["--config", file.path().to_str().unwrap()]);
        report(&node, 1);
        assert!(node.run(&words("metrics depth")).output().contains('█'));
        let lab = node.lab.clone();
        node.stop();
        let files = lab.folder().join("history/metrics/a").read_dir().into_iter().flatten();
        let mut kinds =
            Vec::from_iter(files.map(|file| file.unwrap().path().extension().unwrap().display().to_string()));
        kinds.sort();
        assert_eq!(kinds.join(" "), expected, "{settings}");
    }
}
