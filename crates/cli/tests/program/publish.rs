use std::io::Write;
use std::net::TcpListener;
use std::process::Stdio;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::program::fake_node::{FakeNode, Request, accept, read_request, respond};
use crate::program::run::{Run, bellwether, run, words};

const PUBLISHED: &str = r#"{"id":"events/a/1/1"}"#;
const DONE: &str = r#"{"done":{"published":0,"failed":0}}"#;

/// Publishes the lines of standard input.
const LINES: &str = "pub events lines --lines - --format json";

/// The messages of a batch.
fn messages(batch: &Request) -> Vec<Value> {
    let lines = batch.body.split_inclusive(|byte| *byte == b'\n');
    lines.map(|line| serde_json::from_slice(line).unwrap()).collect()
}

/// The response of a node to a batch, with the line that `outcome_of` gives for each message.
fn batch_response(batch: &Request, outcome_of: impl Fn(&Value) -> &'static str) -> String {
    let messages = messages(batch);
    let lines = messages.iter().map(outcome_of).chain([DONE]);
    lines.map(|line| format!("{line}\n")).collect()
}

/// Answers the batches of one connection, with the line that `outcome_of` gives for each message, and returns them.
fn answer_batches(listener: &TcpListener, outcome_of: impl Fn(&Value) -> &'static str) -> Vec<Request> {
    let mut connection = accept(listener);
    let batches = std::iter::from_fn(|| {
        let batch = read_request(&mut connection)?;
        respond(&mut connection, "200 OK", &batch_response(&batch, &outcome_of));
        Some(batch)
    });
    batches.collect()
}

/// Pipes these lines into the command.
fn publish_lines(node: &str, lines: &[u8]) -> Run {
    Run::with_input(&mut bellwether(&words(&format!("--node {node} {LINES}"))), lines)
}

/// Checks the exit code and the last line of standard output.
#[track_caller]
fn check(run: &Run, code: i32, last_line: &str) {
    assert_eq!((run.code, run.last_line()), (Some(code), last_line), "{run:?}");
}

#[test]
fn each_line_is_a_message_with_the_detected_content_type() {
    let (url, script) = FakeNode::run(|listener| answer_batches(listener, |_| PUBLISHED));
    let run = publish_lines(&url, b"one\r\n{\"a\":1}\n\n\xff\xfe\n404");
    check(&run, 0, r#"{"published":5,"failed":0}"#);

    let batches = script.join().unwrap();
    let sent: Vec<Value> = batches.iter().flat_map(messages).collect();
    let (instance, topic) = ("events", "lines");
    assert_eq!(
        sent,
        [
            json!({"instance": instance, "topic": topic, "text": "one"}),
            json!({"instance": instance, "topic": topic, "payload": {"a": 1}}),
            json!({"instance": instance, "topic": topic, "text": ""}),
            json!({"instance": instance, "topic": topic, "payload_base64": "//4="}),
            json!({"instance": instance, "topic": topic, "text": "404"}),
        ]
    );
    for batch in &batches {
        assert_eq!(batch.first_line, "POST /v1/publish HTTP/1.1");
        assert_eq!(batch.content_type.as_deref(), Some("application/x-ndjson"));
    }
    assert!(
        batches.len() < sent.len(),
        "lines that are available together are sent with one request"
    );
}

#[test]
fn the_lines_of_a_file_are_published_at_the_given_rate() {
    let mut file = tempfile::NamedTempFile::new().unwrap();
    file.write_all(b"one\ntwo\nthree\n").unwrap();
    let (url, script) = FakeNode::run(|listener| answer_batches(listener, |_| PUBLISHED));
    let file = file.path().display();
    let publish = format!("--node {url} pub events lines --lines {file} --rate 5 --format json");
    let began = Instant::now();
    check(&run(&words(&publish)), 0, r#"{"published":3,"failed":0}"#);
    assert!(began.elapsed() >= Duration::from_millis(400), "five a second");
    script.join().unwrap();
}

/// A file that a spreadsheet has saved as Windows-1252.
#[test]
fn text_in_another_encoding_is_reported_once_with_its_line() {
    let (url, script) = FakeNode::run(|listener| answer_batches(listener, |_| PUBLISHED));
    let run = publish_lines(&url, b"\xEF\xBB\xBF{}\n{\"name\":\"J\xF6rg\"}\nJ\xF6rg\n");
    script.join().unwrap();
    check(&run, 0, r#"{"published":3,"failed":0}"#);
    let warnings: Vec<&str> = run.stderr.lines().collect();
    assert!(
        matches!(&warnings[..], [one] if one.starts_with("line 2 is not UTF-8")),
        "{run:?}"
    );
}

#[test]
fn the_counts_are_correct_if_the_node_dies_during_a_batch() {
    let (url, script) = FakeNode::run(|listener| {
        let mut connection = accept(listener);
        let batch = read_request(&mut connection).unwrap();
        // All messages are read, but only five are answered.
        let response = format!("{PUBLISHED}\n").repeat(5);
        let head = "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n";
        let sent = format!("{head}{:x}\r\n{response}\r\n", response.len());
        connection.get_mut().write_all(sent.as_bytes()).unwrap();
        drop(connection);
        // The node that takes its place does not know the outcome of the others.
        let mut connection = accept(listener);
        let repeated = read_request(&mut connection).unwrap();
        assert!(repeated.first_line.contains("first_attempt="), "{repeated:?}");
        let refusal = r#"{"error":"unknown","reason":"unknown_outcome"}"#;
        respond(&mut connection, "409 Conflict", refusal);
        messages(&batch).len()
    });
    let mut command = bellwether(&words(&format!("--node {url} {LINES} --no-reconnect")));
    let run = Run::with_input(&mut command, "line\n".repeat(100_000).as_bytes());
    let taken = script.join().unwrap();
    assert!(taken > 5 && taken < 100_000, "{taken}");
    check(&run, 1, &format!(r#"{{"published":5,"failed":{}}}"#, taken - 5));
    assert!(run.stderr.contains(&format!("the node at {url} is gone")), "{run:?}");
}

#[test]
fn without_reconnecting_a_node_that_dies_while_the_input_pauses_ends_the_run() {
    let node = FakeNode::bind();
    let mut child = bellwether(&words(&format!("--node {} {LINES} --no-reconnect", node.url)))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut stdin = child.stdin.take().unwrap();
    stdin.write_all(b"one\n").unwrap();
    let script = node.run_script(|listener| {
        let mut connection = accept(listener);
        let batch = read_request(&mut connection).unwrap();
        respond(&mut connection, "200 OK", &batch_response(&batch, |_| PUBLISHED));
    });
    script.join().unwrap();
    // The standard input of the program is still open, but idle.
    let run = Run::from(child.wait_with_output().unwrap());
    drop(stdin);
    check(&run, 1, r#"{"published":1,"failed":0}"#);
}

#[test]
fn a_refused_line_is_counted_and_the_others_are_published() {
    let (url, script) = FakeNode::run(|listener| {
        answer_batches(listener, |message| match message["text"] == "bad" {
            true => r#"{"line":7,"error":"no good","reason":"bad_json"}"#,
            false => PUBLISHED,
        })
    });
    let run = publish_lines(&url, b"good\nbad\ngood\n");
    script.join().unwrap();
    check(&run, 1, r#"{"published":2,"failed":1}"#);
    assert!(run.stderr.contains("line 2: the node refused: no good"), "{run:?}");
    assert!(run.stderr.contains("1 of 3 lines were not published"), "{run:?}");
}

#[test]
fn a_line_without_buffer_space_or_confirmation_fails_and_the_others_are_published() {
    let (url, script) = FakeNode::run(|listener| {
        answer_batches(listener, |message| match message["text"].as_str() {
            Some("no capacity") => r#"{"line":2,"error":"there was no capacity within 5 s","reason":"no_room"}"#,
            Some("lonely") => r#"{"line":3,"error":"2 peers are to confirm, but 1 want it","reason":"too_few_peers"}"#,
            Some("late") => {
                r#"{"id":"events/a/1/2","confirmed":0,"required":1,"peers":[{"node":"b","outcome":"timed_out"}]}"#
            }
            _ => r#"{"id":"events/a/1/1","confirmed":1,"required":1,"peers":[{"node":"b","outcome":"confirmed"}]}"#,
        })
    });
    let options = "--wait 5 --confirm 2 --confirm-within 3";
    let mut command = bellwether(&words(&format!("--node {url} {LINES} {options}")));
    let run = Run::with_input(&mut command, "good\nno capacity\nlonely\nlate\ngood\n");
    for batch in script.join().unwrap() {
        assert_eq!(
            batch.first_line,
            "POST /v1/publish?wait=5&confirm=2&confirm_within=3 HTTP/1.1"
        );
    }
    check(&run, 1, r#"{"published":2,"failed":3}"#);
    let expected = [
        "line 2: the node refused: there was no capacity",
        "line 3: the node refused: 2 peers are to confirm",
        "line 4: events/a/1/2 is published, but 0 of the 1 peers that were to confirm it have (b: timed_out)",
        "3 of 5 lines failed: 1 of them were published, but not confirmed",
    ];
    run.expect(1, &expected);
}

#[test]
fn a_message_that_was_not_confirmed_fails_with_its_id() {
    let (url, script) = FakeNode::run(|listener| {
        let mut connection = accept(listener);
        read_request(&mut connection).unwrap();
        let late = r#"{"id":"events/a/1/2","confirmed":0,"required":1,"peers":[{"node":"b","outcome":"lost"}]}"#;
        respond(&mut connection, "202 Accepted", late);
    });
    let run = run(&words(&format!("--node {url} pub events t x --confirm all")));
    script.join().unwrap();
    run.expect_failure(1, &["events/a/1/2 is published, but 0 of the 1"]);
}
