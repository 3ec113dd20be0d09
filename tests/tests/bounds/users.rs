//! The users of an application leave connections to each other, and to their backend.

use bellwether_tests::{Client, Lab, Process};
use rustix::process::{Resource, Rlimit, setrlimit};
use serde_json::json;

/// The node then has 342 connections, of which 300 are for subscribers.
const FILES: Option<u64> = Some(512);
/// Every way in which a user connects.
const PATHS: [&str; 5] = [
    "/v1/subscribe?pattern=events/t&",
    "/v1/presence/events/t?",
    "/v1/socket?",
    "/socket/websocket?vsn=2.0.0&",
    "/socket/longpoll?vsn=2.0.0&",
];
const UPGRADE: [(&str, &str); 4] = [
    ("connection", "upgrade"),
    ("upgrade", "websocket"),
    ("sec-websocket-version", "13"),
    ("sec-websocket-key", "AAAAAAAAAAAAAAAAAAAAAA=="),
];

async fn token_of(backend: &mut Client, user: usize) -> String {
    let request = json!({"name": format!("u{user}"), "allow_subscribe": ["events:t"]});
    let made = backend.post("/v1/tokens", "", request.to_string()).await.json();
    made["token"].as_str().unwrap().to_owned()
}

/// The open connection, or `None` if the node has no place for it.
async fn connect(node: &Process, path: &str, token: &str) -> Option<impl Sized + use<>> {
    let is_socket = path.contains("socket?");
    let headers = if is_socket { &UPGRADE[..] } else { &[] };
    let mut client = node.client().await.with_token(token);
    let answer = client
        .begin("GET", path.trim_end_matches(['?', '&']), headers, "")
        .await;
    assert!(
        [101, 200, 503].contains(&answer.status().as_u16()),
        "{path}: {answer:?}"
    );
    (answer.status() != 503).then_some((client, answer))
}

#[tokio::test]
async fn users_with_many_connections_are_refused_first_and_the_backend_last() {
    let (current, maximum) = (FILES, FILES);
    setrlimit(Resource::Nofile, Rlimit { current, maximum }).unwrap();
    let lab = Lab::default();
    let node = lab.node("a").start().await;
    let (mut backend, mut open) = (node.client().await, Vec::new());
    let mut connect_all = async |backend: &mut Client, user| {
        let (token, before) = (token_of(backend, user).await, open.len());
        while open.len() < before + 16
            && let Some(connection) = connect(&node, PATHS[0], &token).await
        {
            open.push(connection);
        }
        open.len() - before
    };
    for user in 0..11 {
        assert_eq!(connect_all(&mut backend, user).await, 16);
    }
    assert!(connect_all(&mut backend, 11).await < 16);
    assert_eq!(connect_all(&mut backend, 12).await, 2);
    for (number, path) in PATHS.into_iter().enumerate() {
        let (of_many, of_none) = (
            token_of(&mut backend, 12).await,
            token_of(&mut backend, 13 + number).await,
        );
        assert!(connect(&node, path, &of_many).await.is_none(), "{path}");
        assert!(connect(&node, path, &of_none).await.is_some(), "{path}");
    }
    let mut user = 20;
    while connect_all(&mut backend, user).await > 0 {
        user += 1;
    }
    assert!(user > 50, "{user}");
    backend.publish("events", "t", "x").await;
    node.client().await.subscribe(&["events/t"]).await;
}
