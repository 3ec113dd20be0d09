use serde_json::Value;

use crate::program::run::{Run, bellwether, run, words};

#[test]
fn the_catalogue_needs_no_node() {
    let text = run(&["catalogue", "NodeHealth"]);
    assert!(text.output().contains("The health of a node."), "{text:?}");
    let json = |arguments: &[&str]| -> Value { run(&[&["catalogue"], arguments].concat()).json() };
    assert_eq!(
        json(&["--built-in", "--format", "json"])["instances"]
            .as_array()
            .unwrap()
            .len(),
        10
    );
    assert_eq!(json(&["health", "--format", "json"])["family"], "HealthMessages");
    assert_eq!(json(&["NodeHealth", "--format", "json"])["tag"], "node_health_updated");
    assert_eq!(json(&["node_health_updated", "--json-schema"])["title"], "NodeHealth");
    assert!(json(&["health", "--json-schema"]).as_array().unwrap().len() > 1);
    assert_eq!(json(&["NodeHealth", "--example"])["status"], "healthy");
}

#[test]
fn the_built_in_types_are_listed_if_the_node_is_away() {
    let folder = tempfile::tempdir().unwrap();
    let node = format!("unix:{}/none", folder.path().display());
    let listed = run(&["catalogue", "--node", &node]);
    assert_eq!(listed.output(), run(&["catalogue", "--built-in"]).output());
    assert!(listed.stderr.contains("event types are left out"), "{listed:?}");
    let unknown = run(&["catalogue", "Nodehealth", "--node", &node]);
    assert_eq!(unknown.code, Some(2));
    assert!(unknown.stderr.contains("did you mean `NodeHealth`?"), "{unknown:?}");
}

#[test]
fn an_example_is_valid_and_is_printed_in_its_normalized_form() {
    let example = run(&["catalogue", "SystemAlert", "--example"]).stdout;
    let mut validate = bellwether(&words("validate alerts SystemAlert @- --format json"));
    let valid = Run::with_input(&mut validate, &example);
    assert_eq!(valid.code, Some(0), "{valid:?}");
    let report: Value = serde_json::from_str(&valid.stdout).unwrap();
    let example: Value = serde_json::from_str(&example).unwrap();
    assert_eq!(report["valid"], true);
    assert_eq!(report["payload"]["severity"], example["severity"]);

    let text = run(&[
        "validate",
        "health",
        "node_health_updated",
        r#"{"node":"a","status":"healthy","timestamp":1723723200000}"#,
    ]);
    let payload: Value = serde_json::from_str(&text.stdout).unwrap();
    assert_eq!(payload["timestamp"], "2024-08-15T12:00:00.000Z");
    assert!(text.stdout.lines().count() > 1, "for people: {text:?}");
}

#[test]
fn an_invalid_message_is_reported_with_its_reason() {
    for (arguments, expected) in [
        (
            &["health", "NodeHealth"][..],
            "error: missing_fields: `node` is missing",
        ),
        (&["health", "NodeHealth", "[]"], "error: invalid_payload: "),
        (
            &["health", "nothing", "{}"],
            "error: unknown_type: health has no message type `nothing`",
        ),
        (&["events", "events", "{}"], "error: unknown_instance: "),
        (&["health", "NodeHealth", "{"], "error: the message is not JSON"),
    ] {
        let run = run(&[&["validate"], arguments].concat());
        assert_eq!((run.code, run.stdout.as_str()), (Some(1), ""), "{run:?}");
        assert!(run.stderr.starts_with(expected), "{expected}: {run:?}");
    }
    let run = run(&["validate", "health", "NodeHealth", "{}", "--format", "json"]);
    let report: Value = serde_json::from_str(&run.stdout).unwrap();
    assert_eq!(run.code, Some(1));
    assert_eq!(report["valid"], false);
    assert_eq!(report["reason"], "missing_fields");
    assert_eq!(report["fields"], serde_json::json!(["node", "status", "timestamp"]));
}
