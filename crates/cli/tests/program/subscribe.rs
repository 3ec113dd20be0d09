use std::process::Stdio;

use crate::program::fake_node::{FakeNode, begin_stream, event, stream_event};
use crate::program::run::{Run, bellwether, lines_of, run, words};

const LIVE: &str = r#"{"subscribed":{"live":3,"nodes":3,"not_yet":[],"joined":true}}"#;
const PARTLY_LIVE: &str = r#"{"subscribed":{"live":2,"nodes":3,"not_yet":["c"],"joined":true}}"#;
const REPLAYED: &str = r#"{"live":{"instance":"alerts","replayed":2,"incomplete":["c"]}}"#;
const ENDED: &str = r#"{"epoch_ended":{"instance":"alerts","node":"a","epoch":1,"last_seq":3,"tail_unknown":true}}"#;
const DISCONNECTED: &str = r#"{"gap":{"instance":"alerts","node":"a","epoch":1,"first":2,"last":3,"count":2,"cause":"disconnected","exact":true}}"#;
const GAP: &str = r#"{"gap":{"instance":"alerts","node":"a","epoch":1,"first":2,"last":3,"count":2,"cause":"slow_subscriber","exact":true}}"#;

fn message(seq: u64) -> String {
    format!(
        r#"{{"id":"alerts/a/1/{seq}","instance":"alerts","topic":"t","event":"e","originating_node":"a","reporting_node":"a","timestamp":"2026-11-21T10:57:54.123Z","correlation_id":null,"causation_id":null,"schema_version":1,"content_type":"text/plain","signed":true,"payload":"p{seq}"}}"#
    )
}

/// Runs `bellwether sub` with these arguments.
fn sub(node: &str, arguments: &str) -> Run {
    run(&words(&format!("--node {node} sub {arguments}")))
}

#[test]
fn json_is_printed_unchanged_with_gaps_in_place() {
    let (url, script) = FakeNode::run(|listener| {
        let (request, mut connection) = begin_stream(listener);
        for line in [
            PARTLY_LIVE,
            &message(1),
            GAP,
            LIVE,
            ENDED,
            REPLAYED,
            &message(4),
            &message(5),
        ] {
            stream_event(&mut connection, None, line);
        }
        (request.first_line, connection)
    });
    let run = sub(&url, "alerts t events orders:* --format json --count 2");
    let (first_line, _connection) = script.join().unwrap();
    assert_eq!(
        first_line,
        "GET /v1/subscribe?format=sse&pattern=alerts%2Ft&pattern=events%2Forders:%2A HTTP/1.1"
    );
    assert_eq!(run.code, Some(0), "{run:?}");
    assert_eq!(
        run.stdout,
        format!("{}\n{GAP}\n{ENDED}\n{REPLAYED}\n{}\n", message(1), message(4))
    );
    assert_eq!(
        run.stderr,
        "subscribed, live on 2 of 3 nodes (not yet: c)\nsubscribed, live on 3 of 3 nodes\n"
    );
}

#[test]
fn a_period_ends_with_the_retained_messages_and_fails_if_a_node_could_not_be_asked() {
    let (url, script) = FakeNode::run(|listener| {
        let (request, mut connection) = begin_stream(listener);
        for line in [LIVE, &message(1), GAP, &message(4), REPLAYED] {
            stream_event(&mut connection, None, line);
        }
        (request.first_line, connection)
    });
    let run = sub(&url, "alerts t --until now --format json");
    let (first_line, _connection) = script.join().unwrap();
    assert_eq!(
        first_line,
        "GET /v1/subscribe?format=sse&pattern=alerts%2Ft&from=earliest HTTP/1.1"
    );
    assert_eq!(run.code, Some(1), "{run:?}");
    assert_eq!(
        run.stdout,
        format!("{}\n{GAP}\n{}\n{REPLAYED}\n", message(1), message(4))
    );
    assert_eq!(run.stderr, "");
}

#[test]
fn a_period_with_a_hole_fails() {
    let expired = GAP.replace("slow_subscriber", "backlog_overrun");
    let purged = GAP.replace("slow_subscriber", "purged");
    let ended_cleanly = ENDED.replace("true", "false");
    // The first message is from 2026-11-21.
    for (period, notice, code) in [
        ("--since 2026-11-01 --until now", expired.as_str(), 1),
        ("--since 2026-11-01 --until now", ENDED, 1),
        ("--since 2026-11-01 --until now", &ended_cleanly, 0),
        ("--since 2026-11-01 --until now", &purged, 0),
        ("--since 2026-11-01 --until 2026-11-10", &expired, 0),
        ("--until now", &expired, 0),
        ("--until now", GAP, 1),
    ] {
        let lines = [
            LIVE.to_owned(),
            message(1),
            notice.to_owned(),
            REPLAYED.replace(r#""c""#, ""),
        ];
        let (url, script) = FakeNode::run(move |listener| {
            let (_, mut connection) = begin_stream(listener);
            for line in lines {
                stream_event(&mut connection, None, &line);
            }
            connection
        });
        let run = sub(&url, &format!("alerts t {period}"));
        let _connection = script.join().unwrap();
        assert_eq!(run.code, Some(code), "{period}, {notice}: {run:?}");
    }
}

#[test]
fn text_is_one_line_per_message_without_colour_in_a_pipe() {
    let (url, script) = FakeNode::run(|listener| {
        let (_, mut connection) = begin_stream(listener);
        for line in [LIVE, GAP, ENDED, REPLAYED, &message(4)] {
            stream_event(&mut connection, None, line);
        }
        connection
    });
    let run = sub(&url, "alerts t --count 1");
    script.join().unwrap();
    let lines: Vec<_> = run.stdout.lines().collect();
    assert!(
        lines[0].starts_with("-- missing: 2 messages of alerts from node a"),
        "{run:?}"
    );
    assert!(lines[1].starts_with("-- node a is gone"), "{run:?}");
    assert!(lines[2].starts_with("-- alerts is incomplete: 2 messages"), "{run:?}");
    assert!(lines[3].starts_with("10:57:54.123Z  alerts"), "{run:?}");
    assert!(lines[3].ends_with("p4"), "{run:?}");
    assert!(!run.stdout.contains('\x1b'));
}

#[test]
fn a_restored_connection_resumes_after_the_last_event_with_an_id() {
    let (url, script) = FakeNode::run(|listener| {
        let mut requests = Vec::new();
        for (seq, id) in [(1, "one"), (2, "two"), (3, "three")] {
            let (request, mut connection) = begin_stream(listener);
            requests.push(request);
            stream_event(&mut connection, None, LIVE);
            stream_event(&mut connection, Some(id), &message(seq));
            if seq == 2 {
                stream_event(&mut connection, None, DISCONNECTED);
                std::io::Write::write_all(connection.get_mut(), b"0\r\n\r\n").unwrap();
            }
        }
        requests
    });
    let run = sub(&url, "alerts t --from last:7 --format json --count 3");
    let requests = script.join().unwrap();
    assert_eq!(run.code, Some(0), "{run:?}");
    let lines = [
        (message(1), "one"),
        (message(2), "two"),
        (DISCONNECTED.to_owned(), "two"),
        (message(3), "three"),
    ];
    let with_cursor = |(json, id): (String, &str)| {
        // Only messages have more than one key.
        let end = if json.starts_with("{\"id\":") { "}" } else { "}}" };
        format!("{},\"cursor\":\"{id}\"{end}\n", json.strip_suffix(end).unwrap())
    };
    assert_eq!(run.stdout, lines.map(with_cursor).concat());
    let ids: Vec<_> = requests
        .iter()
        .map(|request| request.last_event_id.as_deref())
        .collect();
    assert_eq!(ids, [None, Some("one"), Some("two")]);
    let query = "GET /v1/subscribe?format=sse&pattern=alerts%2Ft&from=last:7 HTTP/1.1";
    assert!(
        requests.iter().all(|request| request.first_line == query),
        "{requests:?}"
    );
    let resumed = "subscribed again, live on 3 of 3 nodes; resumed where it stood\n";
    assert_eq!(
        run.stderr,
        format!(
            "subscribed, live on 3 of 3 nodes\n\
             the node at {url} is gone; trying until it is back\n{resumed}\
             the node at {url} has ended the subscription, since it was read too slowly; trying until it is back\n{resumed}"
        )
    );
}

#[test]
fn a_lost_connection_ends_the_command_with_no_reconnect() {
    let (url, script) = FakeNode::run(|listener| {
        let (_, mut connection) = begin_stream(listener);
        stream_event(&mut connection, None, LIVE);
        stream_event(&mut connection, None, &message(1));
    });
    let run = sub(&url, "alerts t --format json --no-reconnect");
    script.join().unwrap();
    assert_eq!(run.code, Some(1), "{run:?}");
    assert_eq!(run.stdout, format!("{}\n", message(1)));
    assert!(
        run.stderr.contains(&format!("error: the node at {url} is gone")),
        "{run:?}"
    );
}

#[test]
fn a_closed_standard_output_ends_the_command_successfully() {
    let (url, _) = FakeNode::run(|listener| {
        let (_, mut connection) = begin_stream(listener);
        stream_event(&mut connection, None, LIVE);
        for seq in 1..10_000 {
            let text = event(None, &message(seq));
            if std::io::Write::write_all(connection.get_mut(), text.as_bytes()).is_err() {
                return;
            }
        }
    });
    let mut child = bellwether(&["--node", &url, "sub", "alerts", "t"])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let first_line = lines_of(child.stdout.take()).next().unwrap();
    assert!(first_line.ends_with("p1"), "{first_line}");
    // The reader of its standard output is gone by now.
    let run = Run::from(child.wait_with_output().unwrap());
    assert_eq!(run.code, Some(0));
    assert_eq!(run.stderr, "subscribed, live on 3 of 3 nodes\n");
}
