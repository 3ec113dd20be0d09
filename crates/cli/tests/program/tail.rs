use serde_json::Value;

use crate::program::fake_node::{FakeNode, accept, begin_stream, read_request, respond, stream_event};
use crate::program::node::RunningNode;
use crate::program::run::{run, words};

const LIVE: &str = r#"{"subscribed":{"live":3,"nodes":3,"not_yet":[],"joined":true}}"#;
const GAP: &str = r#"{"gap":{"instance":"alerts","node":"a","epoch":1,"first":2,"last":3,"count":2,"cause":"slow_subscriber","exact":true}}"#;

#[test]
fn messages_of_every_instance_are_filtered_and_printed() {
    let node = RunningNode::start();
    for message in [
        "events orders:new --event order_placed one",
        r#"alerts system_alerts:x --originating-node db-1 {"severity":"warning"}"#,
        r#"alerts system_alerts:x --originating-node db-2 {"severity":"critical"}"#,
        "audit login:ok Eve",
    ] {
        node.run(&words(&format!("pub {message}"))).output();
    }
    for (filter, topic, payload) in [
        ("--event order_placed", "orders:new", "one"),
        ("--origin db-1", "system_alerts:x", r#"{"severity":"warning"}"#),
        ("--severity high", "system_alerts:x", r#"{"severity":"critical"}"#),
        ("--grep Eve", "login:ok", "Eve"),
        ("events", "orders:new", "one"),
        ("audit/login:*", "login:ok", "Eve"),
    ] {
        // A node that starts also publishes reports of its own, which would be the last few messages.
        let tail = format!("tail --last 1000 --count 1 {filter}");
        let text = node.run(&words(&tail));
        assert_eq!(text.output().lines().count(), 1, "{text:?}");
        assert!(text.stdout.contains(topic), "{text:?}");
        assert!(text.stdout.ends_with(&format!("{payload}\n")), "{text:?}");
        let json = node.run(&words(&format!("{tail} --format json")));
        let message: Value = serde_json::from_str(json.last_line()).unwrap();
        assert_eq!(message["topic"], topic, "{json:?}");
    }
}

#[test]
fn a_period_is_printed_in_the_order_of_time_and_ends() {
    let node = RunningNode::start();
    for message in [
        "audit login:ok first",
        "events orders:new second",
        "audit login:ok third",
    ] {
        node.run(&words(&format!("pub {message}"))).output();
    }
    for (period, payloads) in [
        ("--since 1h --until now", &["first", "second", "third"][..]),
        ("--last 1 --until now", &["second", "third"]),
        ("--until now --grep second", &["second"]),
        ("--until 1h", &[]),
    ] {
        let run = node.run(&words(&format!("tail audit/login:* events/orders:* {period}")));
        let ends = run.output().lines().map(|line| line.split("  ").last().unwrap());
        assert_eq!(ends.collect::<Vec<_>>(), payloads, "{run:?}");
        assert_eq!(run.stderr, "");
    }
}

/// Refuses the question which instances the command may read.
fn withhold_rights(listener: &std::net::TcpListener) {
    let mut connection = accept(listener);
    assert!(read_request(&mut connection).unwrap().first_line.contains("/v1/me"));
    respond(
        &mut connection,
        "400 Bad Request",
        r#"{"reason":"bad_query","error":"no"}"#,
    );
}

#[test]
fn gaps_pass_every_filter_and_a_lost_connection_is_restored() {
    let message = |seq: u64| {
        format!(
            r#"{{"id":"alerts/a/1/{seq}","instance":"alerts","topic":"t","event":"e{seq}","originating_node":"a","reporting_node":"a","timestamp":"2026-11-21T10:57:54.123Z","payload":"p{seq}"}}"#
        )
    };
    let (url, script) = FakeNode::run(move |listener| {
        withhold_rights(listener);
        let mut queries = Vec::new();
        for seq in [1, 4] {
            let (request, mut connection) = begin_stream(listener);
            queries.push(request.first_line);
            for item in [LIVE, &message(seq), GAP, &message(seq + 1)] {
                stream_event(&mut connection, None, item);
            }
        }
        queries
    });
    let run = run(&words(&format!("--node {url} tail --event e2 --event e5 --count 2")));
    let queries = script.join().unwrap();
    assert_eq!(run.code, Some(0), "{run:?}");
    let ends: Vec<_> = run
        .stdout
        .lines()
        .map(|line| line.split("  ").last().unwrap())
        .collect();
    let gap = "-- missing: 2 messages of alerts from node a (seq 2 to 3): this subscriber read too slowly";
    assert_eq!(ends, [gap, "p2", gap, "p5"]);
    assert!(run.stderr.contains("is gone; trying until it is back"), "{run:?}");
    for query in queries {
        assert_eq!(query.matches("pattern=").count(), 10, "{query}");
        assert!(query.contains("pattern=security%2F%2A"), "{query}");
        assert!(!query.contains("from="), "{query}");
    }
}

#[test]
fn a_caller_who_may_not_receive_all_instances_gets_a_hint() {
    let (url, script) = FakeNode::run(|listener| {
        withhold_rights(listener);
        let mut connection = accept(listener);
        read_request(&mut connection).unwrap();
        respond(
            &mut connection,
            "403 Forbidden",
            r#"{"reason":"denied","error":"web may not receive security:*"}"#,
        );
        connection
    });
    let run = run(&["--node", &url, "tail"]);
    script.join().unwrap();
    run.expect(1, &["may not receive security", "bellwether tail alerts metrics"]);
}
