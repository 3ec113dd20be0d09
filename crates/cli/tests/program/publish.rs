use std::io::Write;
use std::net::TcpListener;
use std::process::Stdio;
use std::time::{Duration, Instant};

use bellwether_message::{Confirm, ContentType, Instance};
use bellwether_tests::fake_socket::{FakeSocket, Sent};
use serde_json::json;

use crate::program::fake_node::{FakeNode, accept, read_request, respond};
use crate::program::run::{Run, bellwether, run, words};

/// Publishes the lines of standard input.
const LINES: &str = "pub events lines --lines - --format json";

/// Has `answer` answer each message of one socket, and returns the messages of each frame.
fn answer_frames(listener: &TcpListener, answer: impl Fn(&mut FakeSocket, &Sent)) -> Vec<Vec<Sent>> {
    let mut socket = FakeSocket::accept(listener);
    let frames = std::iter::from_fn(|| {
        let messages = socket.receive()?;
        messages.iter().for_each(|sent| answer(&mut socket, sent));
        Some(messages)
    });
    frames.collect()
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
    let (url, script) = FakeNode::run(|listener| answer_frames(listener, FakeSocket::publish));
    let run = publish_lines(&url, b"one\r\n{\"a\":1}\n\n\xff\xfe\n404");
    check(&run, 0, r#"{"published":4,"failed":0}"#);

    let frames = script.join().unwrap();
    let sent = Vec::from_iter(frames.iter().flatten());
    assert_eq!(
        Vec::from_iter(
            sent.iter()
                .map(|sent| (&sent.draft.content_type, &sent.draft.payload[..]))
        ),
        [
            (&ContentType::Text, &b"one"[..]),
            (&ContentType::Json, br#"{"a":1}"#),
            (&ContentType::Bytes, b"\xff\xfe"),
            (&ContentType::Text, b"404"),
        ]
    );
    for sent in &sent {
        assert_eq!((sent.instance, sent.draft.topic.as_str()), (Instance::Events, "lines"));
    }
    assert!(
        frames.len() < sent.len(),
        "lines that are available together share a frame"
    );
}

#[test]
fn the_lines_of_a_file_are_published_at_the_given_rate() {
    let mut file = tempfile::NamedTempFile::new().unwrap();
    file.write_all(b"one\ntwo\nthree\n").unwrap();
    let (url, script) = FakeNode::run(|listener| answer_frames(listener, FakeSocket::publish));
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
    let (url, script) = FakeNode::run(|listener| answer_frames(listener, FakeSocket::publish));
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
        let mut socket = FakeSocket::accept(listener);
        let mut first = Vec::new();
        while first.len() < 6 {
            first.extend(socket.receive().unwrap());
        }
        // All messages are read, but only five are answered.
        first[..5].iter().for_each(|sent| socket.publish(sent));
        let taken = first.len() + socket.hang_up().len();
        // The node that takes its place does not know the outcome of the others.
        let repeated = answer_frames(listener, |socket, sent| {
            socket.refuse(sent, 409, "unknown_outcome", "unknown")
        });
        let repeated = Vec::from_iter(repeated.iter().flatten());
        assert!(repeated[0].is_repeated && repeated[0].number == 5, "{:?}", repeated[0]);
        assert!(5 + repeated.len() >= taken);
        5 + repeated.len()
    });
    let mut command = bellwether(&words(&format!("--node {url} {LINES} --no-reconnect")));
    let run = Run::with_input(&mut command, "line\n".repeat(100_000).as_bytes());
    let taken = script.join().unwrap();
    assert_eq!(taken, 100_000);
    check(&run, 1, &format!(r#"{{"published":5,"failed":{}}}"#, taken - 5));
    assert!(run.stderr.contains("line 6: the node refused: unknown"), "{run:?}");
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
        let mut socket = FakeSocket::accept(listener);
        let sent = socket.receive().unwrap();
        socket.publish(&sent[0]);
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
        answer_frames(listener, |socket, sent| match sent.draft.payload == b"bad" {
            true => socket.refuse(sent, 400, "bad_json", "no good"),
            false => socket.publish(sent),
        })
    });
    let run = publish_lines(&url, b"good\n\n \nbad\ngood\n");
    script.join().unwrap();
    check(&run, 1, r#"{"published":2,"failed":1}"#);
    assert!(run.stderr.contains("line 4: the node refused: no good"), "{run:?}");
    assert!(run.stderr.contains("1 of 3 lines were not published"), "{run:?}");
}

#[test]
fn a_line_without_buffer_space_or_confirmation_fails_and_the_others_are_published() {
    let (url, script) = FakeNode::run(|listener| {
        let receipt = |sent: &Sent, confirmed: u8, outcome: &str| {
            json!({
                "op": "receipt", "number": sent.number, "id": "events/a/1/2",
                "confirmed": confirmed, "required": 1, "peers": [{"node": "b", "outcome": outcome}],
            })
        };
        answer_frames(listener, |socket, sent| match &sent.draft.payload[..] {
            b"no capacity" => socket.refuse(sent, 503, "no_room", "there was no capacity within 5 s"),
            b"lonely" => socket.refuse(sent, 409, "too_few_peers", "2 peers are to confirm, but 1 want it"),
            b"late" => socket.say(&receipt(sent, 0, "timed_out")),
            _ => socket.say(&receipt(sent, 1, "confirmed")),
        })
    });
    let options = "--wait 5 --confirm 2 --confirm-within 3";
    let mut command = bellwether(&words(&format!("--node {url} {LINES} {options}")));
    let run = Run::with_input(&mut command, "good\nno capacity\nlonely\nlate\ngood\n");
    for Sent { options, .. } in script.join().unwrap().iter().flatten() {
        assert_eq!(
            (options.wait, options.confirm, options.confirm_within),
            (Some(5), Some(Confirm::Peers(2)), Some(3))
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
