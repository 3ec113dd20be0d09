use std::process::Stdio;

use serde_json::json;

use crate::program::fake_node::{FakeNode, accept, read_request, respond};
use crate::program::node::RunningNode;
use crate::program::run::{bellwether, lines_of, run, words};

#[test]
fn events_are_appended_under_a_condition_and_read_again() {
    let node = RunningNode::start();
    let run = |line: &str| node.run(&words(line));
    let created = run("streams create orders events orders:* --max-age 365d");
    assert!(created.output().contains("31536000000"), "{created:?}");
    let again = run("streams create orders events orders:*");
    again.expect_failure(
        1,
        &["there is a stream `orders` already", "bellwether streams set orders"],
    );

    let placed = r#"streams append orders orders:7 --expect 0 --event order_placed {"total":12}"#;
    assert_eq!(run(placed).output(), "number 1, version 1\n");
    run(placed).expect_failure(1, &["has version 1", "bellwether streams read orders 'orders:7'"]);
    let paid = run("streams append orders orders:7 --expect 1 --event order_paid --format json");
    assert_eq!(paid.json(), json!({"number": 2, "version": 2}));
    run("streams append orders orders:8 --expect any x").output();

    let all = run("streams read orders");
    let lines: Vec<&str> = all.output().lines().collect();
    assert_eq!(lines.len(), 3, "{all:?}");
    assert!(
        lines[0].starts_with("1  ") && lines[0].ends_with(r#"  orders:7 v1  order_placed  {"total":12}"#),
        "{all:?}"
    );
    let newest = run("streams read orders --last-per-topic --after 2 --format json").json();
    assert_eq!(
        (&newest["number"], &newest["message"]["payload"]),
        (&json!(3), &json!("x"))
    );

    let follow = ["streams", "read", "orders", "--after", "2", "--follow", "--count", "2"];
    let mut reader = bellwether(&[&["--node", &node.url], &follow[..]].concat());
    let mut reader = reader.stdout(Stdio::piped()).spawn().unwrap();
    let mut read = lines_of(reader.stdout.take());
    assert!(read.next().unwrap().starts_with("3  "));
    run("streams append orders orders:9 --expect 0 new").output();
    assert!(read.next().unwrap().ends_with("  new"));
    assert_eq!(reader.wait().unwrap().code(), Some(0));

    let set = run("streams set orders --max-age none --max-messages 100 --format json").json();
    assert_eq!((set.get("max_age_ms"), &set["max_messages"]), (None, &json!(100)));
    let list = run("streams");
    assert!(list.output().contains("\norders  events    orders:*"), "{list:?}");
    let purge = run("streams purge orders orders:7");
    purge.expect(0, &["may still be in the backlog of the instance `events`"]);
    assert_eq!(purge.stdout, "removed 2 events\n");
    assert_eq!(run("streams purge orders --damaged").output(), "removed 0 events\n");
    assert_eq!(run("streams purge orders --all").stdout, "removed 2 events\n");
    assert_eq!(run("streams delete orders").output(), "deleted orders\n");
    run("streams read orders").expect_failure(1, &["there is no stream `orders`"]);
}

#[test]
fn a_path_that_the_node_lacks_gets_a_hint_at_its_release() {
    let (url, script) = FakeNode::run(|listener| {
        let mut connection = accept(listener);
        read_request(&mut connection).unwrap();
        let unknown = r#"{"error":"nothing is at /v1/streams","reason":"unknown_path"}"#;
        respond(&mut connection, "404 Not Found", unknown);
    });
    let list = run(&["--node", &url, "streams"]);
    script.join().unwrap();
    list.expect_failure(
        1,
        &["nothing is at /v1/streams", "may run an earlier release", "upgrade it"],
    );
}
