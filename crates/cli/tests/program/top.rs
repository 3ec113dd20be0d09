use serde_json::Value;

use crate::program::fake_node::{FakeNode, accept, read_request, respond};
use crate::program::node::RunningNode;
use crate::program::run::run;

#[test]
fn without_a_terminal_it_prints_one_table_and_ends() {
    let node = RunningNode::start();
    let ask = |more: &[&str]| node.run(&[&["top"], more].concat());
    for (more, column, row) in [
        (&[][..], "PUBLISHED/s", "a "),
        (&["--view", "hosts"], "DISK", "a "),
        (&["--view", "instances"], "BACKLOG", "alerts "),
        (&["--view", "subscribers", "--once"], "WAITING", "a "),
    ] {
        let table = ask(more);
        assert_eq!(table.code, Some(0), "{table:?}");
        let mut lines = table.stdout.lines();
        assert!(lines.next().unwrap().contains(column), "{table:?}");
        assert!(lines.any(|line| line.starts_with(row)), "{table:?}");
        assert!(!table.stdout.contains('\x1b'));
        // Rates are shown, so the command has waited for two snapshots.
        assert!(table.stderr.starts_with("1 nodes, "), "{table:?}");
        assert!(!table.stderr.contains("- published"), "{table:?}");
    }
    let json = ask(&["--format", "json"]).json();
    assert_eq!(json["snapshots"][0]["node"], "a");
    assert_eq!(json["missing"], Value::Array(Vec::new()));
}

#[test]
fn a_caller_who_may_not_view_the_mesh_gets_the_reason() {
    let (url, script) = FakeNode::run(|listener| {
        let mut connection = accept(listener);
        read_request(&mut connection).unwrap();
        respond(&mut connection, "200 OK", "[]");
        read_request(&mut connection).unwrap();
        let body = r#"{"reason":"denied","error":"web may not look at the node"}"#;
        respond(&mut connection, "403 Forbidden", body);
        connection
    });
    let refused = run(&["--node", &url, "top", "--once"]);
    script.join().unwrap();
    refused.expect_failure(1, &["web may not look at the node"]);
}
