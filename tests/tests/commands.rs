//! The commands of the README and of `--help`, run as a user types them, and the examples of all pages.

// With the attribute, clippy treats the shared code of the tests as test code.
#[cfg(test)]
mod commands {
    mod generated;
    mod links;
    mod markdown;
    mod pages;
    mod reader;
    mod tutorial;
    mod watch;
    mod web_socket;
}

use bellwether_tests::deadline::{eventually, soon};
use bellwether_tests::program::{Finished, WITHOUT_HOST, shell, signal, spawn};
use bellwether_tests::{Lab, port};
use rustix::process::Signal;
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};

/// The keys of a message in JSON, in order.
const KEYS: [&str; 13] = [
    "id",
    "instance",
    "topic",
    "event",
    "originating_node",
    "reporting_node",
    "timestamp",
    "correlation_id",
    "causation_id",
    "schema_version",
    "content_type",
    "signed",
    "payload",
];

/// Three terminals with one node each, on different addresses, and a fourth for the other commands. The lab's addresses
/// replace those of the README, and free ports replace 7400 and 7480.
#[tokio::test]
async fn the_commands_of_the_readme_work() {
    let lab = Lab::default();
    let ips = [1, 2, 3].map(|last| lab.host(last));
    let (mesh, http) = (port::free_on(&ips), port::free_on(&ips));
    let secret = Finished::of(&mut command(&lab, "", "bellwether secret new")).await;
    secret.expect(0, &[]);
    let terminal = |line: &str| {
        let line = line
            .replace("127.0.0.", ips[0].to_string().trim_end_matches('1'))
            .replace(":7400", &format!(":{mesh}"))
            .replace(":7480", &format!(":{http}"));
        command(&lab, secret.stdout.trim(), &line)
    };
    let mut nodes: Vec<Child> = [
        "bellwether start --name a --listen 127.0.0.1:7400 --http 127.0.0.1:7480",
        "bellwether start --name b --listen 127.0.0.2:7400 --http 127.0.0.2:7480 --seed 127.0.0.1:7400",
        "bellwether start --name c --listen 127.0.0.3:7400 --http 127.0.0.3:7480 --seed 127.0.0.1:7400",
    ]
    .map(|line| spawn(&mut terminal(line)))
    .into();

    let members = async || {
        let members = "bellwether --node http://127.0.0.2:7480 members --format json";
        let listed = Finished::of(&mut terminal(members)).await;
        let members: Vec<Value> = serde_json::from_str(&listed.stdout).ok()?;
        let linked = |member: &Value| member["in"] == true && member["out"] == true && member["state"] != "suspect";
        (listed.code == Some(0) && members.len() == 3 && members.iter().all(linked)).then_some(members)
    };
    let members = eventually("three members", members).await;
    for (member, (name, ip)) in members.iter().zip([("a", ips[0]), ("b", ips[1]), ("c", ips[2])]) {
        assert_eq!(member["node"], name);
        assert_eq!(member["address"], format!("{ip}:{mesh}"));
        assert_eq!(member["state"], if name == "b" { "self" } else { "alive" });
        let keys: Vec<&String> = member.as_object().unwrap().keys().collect();
        assert_eq!(
            keys,
            ["address", "epoch", "in", "node", "out", "problems", "state", "version"]
        );
    }

    let subscribe = "bellwether --node http://127.0.0.3:7480 sub alerts 'system_alerts:*' --count 1 --format json";
    let mut subscriber = spawn(&mut terminal(subscribe));
    let mut errors = BufReader::new(subscriber.stderr.take().unwrap()).lines();
    let line = soon("the subscription is live", errors.next_line()).await.unwrap();
    assert_eq!(line.as_deref(), Some("subscribed, live on 3 of 3 nodes"));
    let publish = r#"bellwether --node http://127.0.0.1:7480 pub alerts system_alerts:critical --event critical_alert '{"message":"disk full"}'"#;
    let published = Finished::of(&mut terminal(publish)).await;
    published.expect(0, &[]);

    let received = Finished::from_child(subscriber).await;
    received.expect(0, &[]);
    assert_eq!(received.stdout.lines().count(), 1, "{received:?}");
    assert!(in_order(&received.stdout, &KEYS), "{received:?}");
    let message: Value = serde_json::from_str(&received.stdout).unwrap();
    assert_eq!(message["id"], published.stdout.trim());
    for (key, value) in [
        ("instance", "alerts".into()),
        ("topic", "system_alerts:critical".into()),
        ("event", "critical_alert".into()),
        ("originating_node", "a".into()),
        ("reporting_node", "a".into()),
        ("correlation_id", Value::Null),
        ("causation_id", Value::Null),
        ("schema_version", 1.into()),
        ("content_type", "application/json".into()),
        ("signed", true.into()),
        ("payload", serde_json::json!({"message": "disk full"})),
    ] {
        assert_eq!(message[key], value, "{key}: {message}");
    }

    for node in &nodes {
        signal(node, Signal::TERM);
    }
    for node in nodes.drain(..) {
        Finished::from_child(node).await.expect(0, &["stopped"]);
    }
}

#[tokio::test]
async fn the_demo_exits_with_0_on_ctrl_c() {
    let lab = Lab::default();
    let mut demo = spawn(&mut command(&lab, "", "bellwether demo"));
    let mut lines = BufReader::new(demo.stdout.take().unwrap()).lines();
    let mut shown = Vec::new();
    while shown.len() < 4 {
        let line = soon("the demo shows deliveries", lines.next_line()).await.unwrap();
        shown.push(line.expect("the demo is still running"));
    }
    signal(&demo, Signal::INT);
    while let Some(line) = soon("the demo exits", lines.next_line()).await.unwrap() {
        shown.push(line);
    }
    Finished::from_child(demo)
        .await
        .expect(0, &[" 0 missing", "bellwether secret new"]);
    assert!(
        !shown.iter().any(|line| line.contains('\x1b')),
        "expected no colours in a pipe: {shown:#?}"
    );
}

/// Returns a command as typed by a user with a separate home directory. `exec` makes signals reach the program itself.
fn command(lab: &Lab, secret: &str, line: &str) -> Command {
    let mut command = shell(&format!("exec {line}"));
    command.env("HOME", lab.folder()).env_remove("XDG_STATE_HOME");
    command.envs(WITHOUT_HOST);
    if !secret.is_empty() {
        command.env("SECRET_KEY_BASE", secret);
    }
    command
}

/// Whether the text contains these JSON keys in this order.
fn in_order(text: &str, keys: &[&str]) -> bool {
    let mut rest = text;
    keys.iter().all(|key| match rest.split_once(&format!("\"{key}\":")) {
        Some((_, after)) => {
            rest = after;
            true
        }
        None => false,
    })
}
