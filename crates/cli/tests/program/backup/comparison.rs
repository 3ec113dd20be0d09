//! Compares what clients see before a backup and after its restore.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;

use bellwether_tests::Lab;
use bellwether_tests::deadline::SOON;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{eventually, filled, on};
use crate::program::node::RunningNode;

/// The fields that a restore does not keep.
const NOT_KEPT: [&str; 10] = [
    // The time of the answer, and a share that grows with time.
    "ts",
    "retention_used",
    // Connected clients.
    "workers",
    "num_waiting",
    // The restored stream begins a new term, in new files.
    "term",
    "lineage",
    "file_bytes",
    // Counters, which start at 0, as after a restart.
    "acknowledged",
    "deliveries",
    "consumer_seq",
];

/// Names of NATS streams: one that the mesh keeps, and two that it shortens.
fn nats_streams() -> [String; 3] {
    ["PAYMENTS".to_owned(), "payments:v2".to_owned(), "P".repeat(200)]
}

/// A NATS client with one request at a time.
struct Nats(BufReader<TcpStream>);

impl Nats {
    fn connect(node: &RunningNode) -> Self {
        let mut socket = TcpStream::connect(node.field("nats").strip_prefix("nats://").unwrap()).unwrap();
        socket.set_read_timeout(Some(SOON)).unwrap();
        let greeting = b"CONNECT {\"verbose\":false,\"headers\":true}\r\nSUB _INBOX.test 1\r\n";
        socket.write_all(greeting).unwrap();
        Self(BufReader::new(socket))
    }

    /// Returns the fields of the line that announces the answer, and the payload of the answer.
    fn request(&mut self, subject: &str, payload: &str) -> (Vec<String>, String) {
        let request = format!("PUB {subject} _INBOX.test {}\r\n{payload}\r\n", payload.len());
        self.0.get_mut().write_all(request.as_bytes()).unwrap();
        loop {
            let mut line = String::new();
            self.0.read_line(&mut line).unwrap();
            let fields: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
            let size = |from_end: usize| fields[fields.len() - from_end].parse::<usize>().unwrap();
            let (header_bytes, bytes) = match fields[0].as_str() {
                "MSG" => (0, size(1)),
                "HMSG" => (size(2), size(1)),
                "INFO" | "PING" => continue,
                _ => panic!("{subject}: {line}"),
            };
            let mut body = vec![0; bytes + 2];
            self.0.read_exact(&mut body).unwrap();
            return (fields, String::from_utf8(body[header_bytes..bytes].to_vec()).unwrap());
        }
    }

    fn api(&mut self, subject: &str, payload: &str) -> Value {
        let (_, answer) = self.request(&format!("$JS.API.{subject}"), payload);
        let answer: Value = serde_json::from_str(&answer).unwrap();
        assert!(answer["error"].is_null(), "{subject}: {answer}");
        answer
    }

    fn create_consumer(&mut self, stream: &str, name: &str, filter: &str) {
        let config = json!({
            "durable_name": name, "description": "kept", "filter_subject": filter, "ack_policy": "explicit", "max_deliver": 7,
        });
        let request = json!({"stream_name": stream, "config": config});
        self.api(&format!("CONSUMER.CREATE.{stream}.{name}"), &request.to_string());
    }

    /// Takes the next message of a consumer, acknowledges it, and returns its payload.
    fn consume(&mut self, stream: &str, consumer: &str) -> String {
        let (fields, payload) = self.request(&format!("$JS.API.CONSUMER.MSG.NEXT.{stream}.{consumer}"), "1");
        self.request(&fields[3], "+ACK");
        payload
    }
}

fn get(node: &RunningNode, path: &str) -> Value {
    let (mut connection, mut response) = (node.connect(), String::new());
    let request = format!("GET /v1/{path} HTTP/1.0\r\nHost: 127.0.0.1\r\n\r\n");
    connection.write_all(request.as_bytes()).unwrap();
    connection.read_to_string(&mut response).unwrap();
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    assert_eq!(head.split(' ').nth(1), Some("200"), "{path}: {response}");
    serde_json::from_str(body).unwrap()
}

/// Removes fields, at any depth.
fn without(mut value: Value, fields: &[&str]) -> Value {
    let inner: Vec<&mut Value> = match &mut value {
        Value::Object(object) => {
            object.retain(|field, _| !fields.contains(&field.as_str()));
            object.values_mut().collect()
        }
        Value::Array(items) => items.iter_mut().collect(),
        _ => Vec::new(),
    };
    for item in inner {
        *item = without(item.take(), fields);
    }
    value
}

/// All that clients see, by the request that shows it.
fn seen_at(node: &RunningNode) -> BTreeMap<String, Value> {
    let names = |list: &str, field: &str| -> Vec<String> {
        let rows = get(node, list);
        let rows = rows.as_array().unwrap().iter();
        rows.map(|row| row[field].as_str().unwrap().to_owned()).collect()
    };
    let fixed = ["streams", "kv", "groups", "processes/checkout/runs/shop:1"];
    let mut paths = Vec::from(fixed.map(str::to_owned));
    paths.extend(
        names("streams", "stream")
            .iter()
            .map(|name| format!("streams/{name}/messages")),
    );
    paths.extend(names("kv", "bucket").iter().map(|name| format!("kv/{name}/keys")));
    let mut seen: BTreeMap<_, _> = paths.into_iter().map(|path| (path.clone(), get(node, &path))).collect();
    let event_types = get(node, "catalogue")["instances"][0]["event_types"].take();
    assert!(event_types.is_array());
    seen.insert("catalogue".to_owned(), event_types);
    // The times of an open run are noted a moment before they are logged. The log itself is compared above.
    for path in ["processes", "processes/checkout/runs"] {
        let times = ["oldest", "started_at", "began_at", "ended_at"];
        seen.insert(path.to_owned(), without(get(node, path), &times));
    }
    for line in [
        "catalogue paid --format json",
        "catalogue paid --schema-version 2 --format json",
    ] {
        seen.insert(line.to_owned(), on(node, line).json());
    }

    let mut nats = Nats::connect(node);
    let streams = nats.api("STREAM.NAMES", "")["streams"].take();
    for name in streams.as_array().unwrap().iter().map(|name| name.as_str().unwrap()) {
        // The messages of an instance are in no backup, and neither is the progress of its consumers.
        if name == "EVENTS" {
            let info = nats.api("CONSUMER.INFO.EVENTS.watcher", "");
            seen.insert(name.to_owned(), without(info, &["delivered", "ack_floor"]));
            continue;
        }
        seen.insert(
            format!("STREAM.INFO.{name}"),
            nats.api(&format!("STREAM.INFO.{name}"), ""),
        );
        let mut consumers = nats.api(&format!("CONSUMER.LIST.{name}"), "");
        // A work group that no NATS client has created shows the start of the node as its creation.
        if !nats_streams().iter().any(|created| created == name) {
            consumers = without(consumers, &["created"]);
        }
        seen.insert(format!("CONSUMER.LIST.{name}"), consumers);
    }
    seen.insert("STREAM.NAMES".to_owned(), streams);
    seen.into_iter()
        .map(|(request, answer)| (request, without(answer, &NOT_KEPT)))
        .collect()
}

/// Starts a node that serves NATS clients, with the data in `lab`.
fn with_nats(lab: Lab) -> RunningNode {
    let address = lab.any_port().to_string();
    RunningNode::in_lab(lab, &["--name", "a", "--nats", &address], &[]).0
}

/// A node with something of every kind, and with work that is half done.
fn in_use() -> RunningNode {
    let node = with_nats(super::stopped(filled()));
    for line in [
        "groups set invoices --stream bills --begin earliest --ack-wait 1h --retry-delays 1s,5m",
        "work invoices --count 1 --command cat",
        "kv create flags --history 3",
        "kv set flags beta off",
        "kv set flags beta on",
        "kv set flags gone on",
        "kv unset flags gone",
        "streams create empty events empty:* --max-messages 5 --when-full refuse",
        "streams create shop events shop:*",
        r#"processes set checkout {"stream":"shop","start":"placed","steps":[{"name":"reserve"},{"name":"charge"}]}"#,
        "streams append shop shop:1 --expect 0 --event placed {}",
        "work checkout-reserve --count 1 --command cat",
        "work checkout-charge --count 1 --command cat",
        "processes show checkout shop:1 --wait 20s",
        "streams append shop shop:2 --expect 0 --event placed {}",
        "work checkout-reserve --count 1 --command cat",
    ] {
        on(&node, line).output();
    }
    eventually(|| match get(&node, "groups/checkout-charge") {
        group if group["pending"] == 1 => Ok(()),
        group => Err(format!("the second run does not reach its last step: {group}")),
    });

    let mut nats = Nats::connect(&node);
    for (nth, name) in nats_streams().iter().enumerate() {
        let subject = format!("payments.{nth}");
        let config = json!({"name": name, "subjects": [subject], "description": "kept", "metadata": {"team": "shop"}});
        nats.api(&format!("STREAM.CREATE.{name}"), &config.to_string());
        nats.create_consumer(name, "billing:eu", &subject);
        for payload in ["one", "two", "three"] {
            nats.request(&subject, payload);
        }
        assert_eq!(nats.consume(name, "billing:eu"), "one");
    }
    nats.create_consumer("EVENTS", "watcher", "events.visits");
    node
}

#[test]
fn clients_see_the_same_after_a_restore() {
    let (node, folder) = (in_use(), TempDir::new().unwrap());
    let file = folder.path().join("all");
    let before = seen_at(&node);
    on(&node, &format!("backup {}", file.display())).output();
    drop(node);

    let other = with_nats(Lab::default());
    let restored = on(&other, &format!("restore {}", file.display()));
    restored.expect(0, &[]);
    assert!(!restored.stderr.contains("left out"), "{restored:?}");
    // Work groups and processes read their streams in the background.
    eventually(|| {
        let after = seen_at(&other);
        let mut requests = before.keys().chain(after.keys());
        match requests.find(|request| before.get(*request) != after.get(*request)) {
            Some(request) => {
                let [before, after] = [&before, &after].map(|seen| json!(seen.get(request)));
                Err(format!("{request}\nbefore: {before}\nafter:  {after}"))
            }
            None => Ok(()),
        }
    });
    let mut nats = Nats::connect(&other);
    for name in nats_streams() {
        assert_eq!(nats.consume(&name, "billing:eu"), "two");
    }

    // A node without a NATS listener restores the consumers, too.
    let without_nats = RunningNode::start();
    let restored = on(&without_nats, &format!("restore {}", file.display()));
    assert!(
        restored.code == Some(0) && !restored.stderr.contains("left out"),
        "{restored:?}"
    );
    let address = without_nats.lab.any_port().to_string();
    let (with_listener, _) = without_nats.replace(&["--name", "a", "--nats", &address]);
    let mut nats = Nats::connect(&with_listener);
    for consumer in ["PAYMENTS.billing:eu", "EVENTS.watcher"] {
        assert_eq!(
            nats.api(&format!("CONSUMER.INFO.{consumer}"), "")["config"]["description"],
            "kept"
        );
    }
}

#[test]
fn a_backup_at_a_node_without_a_nats_listener_has_the_consumers() {
    let mesh = Lab::default();
    let secret = [("SECRET_KEY_BASE", mesh.secret())];
    let listen = mesh.any_port().to_string();
    let arguments = ["--name", "a", "--listen", &listen, "--nats", &listen];
    let (a, _) = RunningNode::in_lab(Lab::default(), &arguments, &secret);
    let arguments = ["--name", "b", "--listen", &listen, "--seed", a.field("mesh")];
    let (b, _) = RunningNode::in_lab(Lab::default(), &arguments, &secret);
    Nats::connect(&a).create_consumer("EVENTS", "watcher", "events.visits");
    eventually(|| match get(&b, "groups") {
        groups if groups[0]["group"] == "watcher" => Ok(()),
        groups => Err(format!("b has not learned of the consumer: {groups}")),
    });
    let file = mesh.folder().join("all");
    on(&b, &format!("backup {}", file.display())).output();

    let other = with_nats(Lab::default());
    on(&other, &format!("restore {}", file.display())).output();
    let info = Nats::connect(&other).api("CONSUMER.INFO.EVENTS.watcher", "");
    assert_eq!(info["config"]["description"], "kept");
}
