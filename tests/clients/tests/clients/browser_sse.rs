//! Tests with `EventSource` in a browser, on a page of the node itself: it receives events, resumes after a restart of
//! the node, and receives gaps.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use bellwether_tests::Lab;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStdin, ChildStdout};

use crate::program::command;

/// Long, since a browser takes some time to start.
const WITHIN: Duration = Duration::from_secs(30);

/// A browser with a page of a node.
struct Browser {
    child: Child,
    input: ChildStdin,
    lines: Lines<BufReader<ChildStdout>>,
}

impl Browser {
    async fn start(node: &str) -> Self {
        let mut command = command(Path::new("node"), "browser_sse.mjs");
        command.arg(node).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().expect("Node.js is installed");
        let input = child.stdin.take().expect("its input is a pipe");
        let output = child.stdout.take().expect("its output is a pipe");
        let mut this = Self {
            child,
            input,
            lines: BufReader::new(output).lines(),
        };
        assert_eq!(this.next().await, "ready");
        this
    }

    async fn send(&mut self, line: &str) {
        let line = format!("{line}\n");
        self.input
            .write_all(line.as_bytes())
            .await
            .expect("the program reads its input");
    }

    /// Returns the next event of the page, as the line that the program prints.
    async fn next(&mut self) -> String {
        let line = tokio::time::timeout(WITHIN, self.lines.next_line()).await;
        let line = line.expect("an event arrives").expect("the output is UTF-8");
        line.expect("the program is still running")
    }

    /// Returns all events up to and including `last`.
    async fn events_until(&mut self, last: &str) -> Vec<String> {
        let mut events = Vec::new();
        while events.last().is_none_or(|event| event != last) {
            events.push(self.next().await);
        }
        events
    }

    async fn close(self) {
        let Self { mut child, input, .. } = self;
        drop(input);
        let ended = tokio::time::timeout(WITHIN, child.wait()).await;
        assert!(
            ended
                .expect("the program exits")
                .expect("the exit status is known")
                .success()
        );
    }
}

#[tokio::test]
async fn an_event_source_resumes_after_a_restart_of_its_node() {
    let lab = Lab::default();
    let mut node = lab.node("a").start().await;
    let http = node.http();
    let mut browser = Browser::start(&node.url()).await;
    browser.send("open pattern=events/*").await;
    assert_eq!(browser.next().await, "subscribed 1");
    node.client().await.publish("events", "t", "one").await;
    assert_eq!(browser.next().await, "message one");

    assert_eq!(node.terminate().await, 0);
    let node = lab.node("a").http(http).start().await;
    let mut client = node.client().await;
    // The browser reconnects by itself with its last event id, so it does not matter whether it is connected yet.
    for text in ["two", "three"] {
        client.publish("events", "t", text).await;
    }
    let events = browser.events_until("message three").await;
    let messages: Vec<_> = events.iter().filter(|line| line.starts_with("message")).collect();
    assert_eq!(messages, ["message two", "message three"], "{events:?}");
    assert!(
        !events.iter().any(|line| line.starts_with("gap")),
        "no message must be lost: {events:?}"
    );
    browser.close().await;
}

#[tokio::test]
async fn an_event_source_gets_a_gap_for_missed_messages() {
    let lab = Lab::default();
    let small = lab.node("a").variable("BELLWETHER_EVENTS_BACKLOG_MESSAGES", "16");
    let node = small.start().await;
    let mut browser = Browser::start(&node.url()).await;
    let mut client = node.client().await;
    let first = client.publish("events", "t", "0").await;
    for number in 1..100 {
        client.publish("events", "t", number.to_string()).await;
    }
    browser.send(&format!("open pattern=events/*&from=id:{first}")).await;
    let events = browser.events_until("message 99").await;
    let gap = events.iter().position(|line| line == "gap backlog_overrun");
    let gap = gap.unwrap_or_else(|| panic!("{events:?}"));
    assert!(
        !events[..gap].iter().any(|line| line.starts_with("message")),
        "the gap must come first: {events:?}"
    );
    let messages: Vec<_> = events.iter().filter_map(|line| line.strip_prefix("message ")).collect();
    let kept: Vec<_> = (100 - messages.len()..100).map(|number| number.to_string()).collect();
    assert_eq!(messages, kept, "{events:?}");
    browser.close().await;
}
