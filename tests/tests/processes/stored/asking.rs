//! Asks a node, and compares its answers with those of a release.

use std::collections::BTreeSet;
use std::time::Duration;

use bellwether_tests::deadline::{SOON, eventually, soon};
use bellwether_tests::{Answer, Process};
use serde_json::{Map, Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep};

pub(super) fn items(list: &Value) -> &[Value] {
    list.as_array().unwrap_or_else(|| panic!("not a list: {list}"))
}

/// The fields of an object. There are none if a release lacks the object.
pub(super) fn fields(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

pub(super) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_else(|| panic!("not a text: {value}"))
}

/// The items of a list as an object, by one of their fields. Anything else, such as an error, is returned as it is.
pub(super) fn by(field: &str, list: Value) -> Value {
    let Value::Array(list) = list else { return list };
    let named = list.into_iter().map(|item| (text(&item[field]).to_owned(), item));
    Map::from_iter(named).into()
}

/// The numbers at a JSON pointer in each value, sorted.
pub(super) fn numbers(values: &[Value], pointer: &str) -> Value {
    let mut numbers = Vec::from_iter(values.iter().map(|value| value.pointer(pointer)?.as_u64()));
    numbers.sort_unstable();
    json!(numbers)
}

/// What is missing or has changed. An object may have gained fields, but a list must have the same length.
fn differences(path: &str, found: &Value, expected: &Value) -> Vec<String> {
    match (found, expected) {
        (Value::Object(_), Value::Object(expected)) => expected
            .iter()
            .flat_map(|(key, value)| differences(&format!("{path}/{key}"), &found[key], value))
            .collect(),
        (Value::Array(found), Value::Array(expected)) if found.len() == expected.len() => (0..found.len())
            .flat_map(|index| differences(&format!("{path}/{index}"), &found[index], &expected[index]))
            .collect(),
        _ if found == expected => Vec::new(),
        _ => {
            let [found, expected] = [found, expected].map(Value::to_string);
            vec![format!("{path}: {expected:.400} is now {found:.400}")]
        }
    }
}

/// Fails unless `found` has all that `expected` has.
#[track_caller]
pub(super) fn assert_kept(what: &str, found: &Value, expected: &Value) {
    assert!(!expected.is_null(), "expected.json lacks {what}");
    let differences = differences(what, found, expected);
    assert!(differences.is_empty(), "{differences:#?}");
}

/// Waits until `find` returns all that `expected` has: a node answers before it has read all its files.
async fn expect(what: &str, expected: &Value, mut find: impl AsyncFnMut() -> Value) {
    let deadline = Instant::now() + SOON;
    loop {
        let found = find().await;
        if differences(what, &found, expected).is_empty() || Instant::now() > deadline {
            return assert_kept(what, &found, expected);
        }
        sleep(Duration::from_millis(50)).await;
    }
}

/// Sends a request that is written as `METHOD PATH BODY`.
pub(super) async fn call(node: &Process, request: &str) -> Answer {
    node.client().await.call(request).await
}

/// The answer at a path, or the error.
pub(super) async fn get(node: &Process, path: &str) -> Value {
    node.client().await.get(path).await.parse()
}

/// Waits until the answer at a path has all that `expected` has.
pub(super) async fn shows(node: &Process, path: &str, expected: &Value) {
    expect(path, expected, async || get(node, path).await).await;
}

/// Waits until a list has the expected items, which are given by their values of `field`. It may have further items.
pub(super) async fn lists(node: &Process, path: &str, field: &str, expected: &Value) {
    expect(path, expected, async || by(field, get(node, path).await)).await;
}

/// Waits until a stream has exactly these messages.
pub(super) async fn has_messages(node: &Process, stream: &str, expected: &Value) {
    let path = format!("/v1/streams/{stream}/messages?max=1000");
    shows(node, &path, &json!({"messages": expected, "end": true})).await;
}

/// The items of a subscription until all its instances are live.
pub(super) async fn replay(node: &Process, patterns: &[&str], from: &str) -> Vec<Value> {
    let query = format!("pattern={}&from={from}", patterns.join("&pattern="));
    let mut lines = node.client().await.open(&query).await;
    let mut replaying = BTreeSet::from_iter(patterns.iter().map(|pattern| pattern.split_once('/').unwrap().0));
    let mut items = Vec::new();
    while !replaying.is_empty() {
        let item = lines.next_json().await;
        if let Some(instance) = item["live"]["instance"].as_str() {
            replaying.remove(instance);
        }
        items.push(item);
    }
    items
}

/// The messages among the items of a subscription.
pub(super) fn messages(items: &[Value]) -> Vec<Value> {
    items.iter().filter(|item| item["id"].is_string()).cloned().collect()
}

/// Takes the jobs of a work group, and fails unless they have exactly the expected numbers at a JSON pointer.
pub(super) async fn take(node: &Process, group: &str, pointer: &str, expected: &Value) -> Vec<Value> {
    let request = format!("POST /v1/work/{group}/take?max=100&wait=1");
    let mut jobs = Vec::new();
    eventually(&format!("the jobs {expected} of {group}"), async || {
        // The answer is an error while the group has no home.
        if let Value::Array(more) = call(node, &request).await.parse() {
            jobs.extend(more);
        }
        jobs.len() >= items(expected).len()
    })
    .await;
    assert_eq!(numbers(&jobs, pointer), *expected, "the jobs of {group}");
    jobs
}

/// Sends a request as a NATS client. Returns the reply subject and the payload of the answer.
pub(super) async fn request(node: &Process, subject: &str, body: &str) -> (String, Vec<u8>) {
    let mut stream = BufReader::new(TcpStream::connect(node.nats()).await.unwrap());
    let connect = r#"CONNECT {"verbose":false,"headers":true,"no_responders":true}"#;
    let size = body.len();
    let sent = format!("{connect}\r\nSUB _INBOX.stored 1\r\nPUB {subject} _INBOX.stored {size}\r\n{body}\r\n");
    stream.write_all(sent.as_bytes()).await.unwrap();
    let reading = async {
        loop {
            let mut line = String::new();
            assert!(stream.read_line(&mut line).await.unwrap() > 0, "{subject}");
            let words = Vec::from_iter(line.split_whitespace());
            let (reply, header_bytes, all_bytes) = match &words[..] {
                ["MSG", _, _, reply @ .., all] => (reply, "0", all),
                ["HMSG", _, _, reply @ .., header, all] => (reply, *header, all),
                _ => continue,
            };
            let mut message = vec![0; all_bytes.parse().unwrap()];
            stream.read_exact(&mut message).await.unwrap();
            return (reply.concat(), message.split_off(header_bytes.parse().unwrap()));
        }
    };
    soon(subject, reading).await
}

/// Waits until the answer to a request of JetStream has all that `expected` has.
pub(super) async fn jetstream_shows(node: &Process, subject: &str, body: &str, expected: &Value) {
    let subject = format!("$JS.API.{subject}");
    expect(&subject, expected, async || {
        let (_, answer) = request(node, &subject, body).await;
        serde_json::from_slice(&answer).unwrap_or_default()
    })
    .await;
}
