//! A message names its originating node, whichever way it enters the mesh and whichever way it leaves.

use std::collections::BTreeMap;

use bellwether::streams::{Append, Bucket, Expect, KeyCondition, StreamName};
use bellwether::{Instance, NodeId};
use bellwether_outside::{Endpoints, Settings};
use bellwether_tests::deadline::eventually;
use bellwether_tests::embedded::{json_draft, next_message, subscribe};
use bellwether_tests::{Client, Lab, Lines, WebhookReceiver};
use serde_json::{Value, json};

use crate::clients::{Http, NatsClient};
use crate::server::{Server, owner};

const NATS_TAG: &str = "Bellwether-Originating-Node: ";
const JSON_TAG: &str = r#""originating_node":""#;
const CLOUD_EVENT_TAG: &str = r#""originatingnode":""#;

/// The messages that were sent: for the name in each payload, the originating node that readers must see.
#[derive(Default)]
struct Sent(BTreeMap<String, String>);

impl Sent {
    /// Returns the payload for a further message.
    fn add(&mut self, way: &str, node: &str) -> String {
        let name = format!("{way}-{}", self.0.len());
        self.0.insert(name.clone(), node.to_owned());
        json!({"way": name}).to_string()
    }

    /// Reads until all messages have come, each of which has its node behind `tag`. Skips texts without a message.
    async fn check(&self, way_out: &str, tag: &str, mut next: impl AsyncFnMut() -> String) {
        let mut found = BTreeMap::new();
        while found.len() < self.0.len() {
            let text = next().await;
            println!("{way_out}: {text}");
            if let Some(name) = word_behind(r#""way":""#, &text) {
                found.insert(name, word_behind(tag, &text).unwrap_or_default());
            }
        }
        assert_eq!(found, self.0, "{way_out}");
    }

    async fn check_lines(&self, way_out: &str, tag: &str, mut lines: Lines) {
        self.check(way_out, tag, async || lines.next().await.unwrap()).await;
    }
}

fn word_behind(mark: &str, text: &str) -> Option<String> {
    Some(text.split_once(mark)?.1.split(['"', '\r']).next()?.to_owned())
}

/// Goal: every way in, with every way out. Method: a is the home of a stream. Messages enter at a and at b, with and without
/// a stated node, and all are read at c.
#[tokio::test]
async fn the_originating_node_is_right_on_every_way_in_and_out() {
    let ([a, b, c], receiver) = (three_servers().await, WebhookReceiver::start().await);
    let webhook = json!({"kind": "webhook", "url": receiver.url("/"), "patterns": ["events/orders:*"],
        "secrets": ["whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"]});
    a.prepare([
        r#"PUT /v1/streams/ORDERS {"instance":"events","patterns":["orders:*"]}"#,
        r#"PUT /v1/groups/of-stream {"stream":"ORDERS"}"#,
        r#"PUT /v1/groups/of-topics {"instance":"events","patterns":["orders:*"]}"#,
        r#"PUT /v1/processes/checkout {"stream":"ORDERS","start":"placed","steps":[{"name":"pay"}]}"#,
        &format!("PUT /v1/endpoints/shop {webhook}"),
    ])
    .await;
    for path in [
        "streams/ORDERS",
        "groups/of-stream",
        "groups/of-topics",
        "groups/checkout-pay",
    ] {
        wait_until_known([&b, &c], path).await;
    }
    // This subscription is live once the later ones of its node are confirmed.
    let mut nats = NatsClient::connect(c.nats, &owner()).await;
    nats.send("SUB events.orders.* 3\r\n").await;
    nats.ask("INFO").await;
    let mut embedded = subscribe(&c.node, Instance::Events, "orders:*").await;
    let http = open(&c, "/v1/subscribe?pattern=events/orders:*").await;
    let cloud_events = open(&c, "/v1/subscribe?pattern=events/orders:*&format=cloudevents").await;
    let mut socket = web_socket(&c).await;
    socket
        .send_frame(r#"{"op":"subscribe","id":"s","patterns":["events/orders:*"],"credit":100}"#)
        .await;
    assert!(socket.frame().await.contains("subscribed"));
    let mut phoenix = channel(&c, "events:orders:*").await;

    let mut sent = Sent::default();
    for (server, stated) in [(&a, None), (&b, None), (&b, Some("till"))] {
        send_by_every_way(server, stated, &mut sent).await;
    }

    sent.check("Rust", "node ", async || {
        let message = next_message(&mut embedded).await;
        format!(
            "{} node {}",
            String::from_utf8_lossy(message.payload()),
            message.originating_node()
        )
    })
    .await;
    sent.check_lines("HTTP", JSON_TAG, http).await;
    sent.check_lines("CloudEvents", CLOUD_EVENT_TAG, cloud_events).await;
    sent.check("WebSocket", JSON_TAG, async || socket.frame().await).await;
    sent.check("Phoenix", JSON_TAG, async || phoenix.frame().await).await;
    sent.check("NATS", NATS_TAG, async || nats.next().await.1).await;
    for path in [
        "/v1/streams/ORDERS/messages?format=ndjson",
        "/v1/subscribe?pattern=events/orders:*&from=earliest",
    ] {
        sent.check_lines(path, JSON_TAG, open(&c, path).await).await;
    }
    nats.request(r#"CONSUMER.CREATE.ORDERS {"config":{"deliver_subject":"r","ack_policy":"none"}}"#)
        .await;
    sent.check("NATS consumer", NATS_TAG, async || nats.next().await.1)
        .await;
    let mut indexes = 0..;
    sent.check("webhook", CLOUD_EVENT_TAG, async || {
        let index = indexes.next().unwrap();
        let webhook = eventually("a webhook", async || receiver.received().into_iter().nth(index)).await;
        webhook.body.to_string()
    })
    .await;
    sent.check("process", JSON_TAG, async || take(&c, "checkout-pay", "done").await)
        .await;
    for group in ["of-stream", "of-topics"] {
        sent.check(group, JSON_TAG, async || take(&c, group, "give_up").await)
            .await;
        let letters = format!("/v1/subscribe?pattern=events/dead_letters:{group}&from=earliest");
        sent.check_lines(&letters, JSON_TAG, open(&c, &letters).await).await;
    }
    check_bucket([&a, &b, &c]).await;
}

async fn send_by_every_way(server: &Server, stated: Option<&str>, sent: &mut Sent) {
    let mut payload = |way: &str| sent.add(way, stated.unwrap_or(server.node.id().as_str()));
    let if_stated = |before: &str, after: &str| stated.map(|node| format!("{before}{node}{after}")).unwrap_or_default();

    let [published, appended] = ["rust", "rust-append"].map(|way| {
        let mut draft = json_draft("orders:1", "placed", payload(way));
        draft.originating_node = stated.map(|node| NodeId::new(node).unwrap());
        draft
    });
    server.node.publish(Instance::Events, &published).unwrap();
    let (streams, orders) = (server.node.streams(), StreamName::new("ORDERS").unwrap());
    streams
        .append(&orders, Append::new(appended, Expect::Any))
        .await
        .unwrap();

    let query = format!("orders:1?event=placed{}", if_stated("&originating_node=", ""));
    let fields = format!(r#"{}"event":"placed","payload":"#, if_stated(JSON_TAG, "\","));
    let line = format!(r#""instance":"events","topic":"orders:1",{fields}"#);
    let source = stated.unwrap_or("/shop");
    let event = format!(
        r#""specversion":"1.0","id":"{}","source":"{source}","type":"placed","subject":"orders:1""#,
        server.node.id()
    );
    for (path, kind, body) in [
        (format!("publish/events/{query}"), "json", payload("http")),
        (format!("publish/events/{query}&delay=1ms"), "json", payload("later")),
        (
            format!("append/ORDERS/{query}&expect=any"),
            "json",
            payload("http-append"),
        ),
        (
            "publish".to_owned(),
            "x-ndjson",
            format!("{{{line}{}}}\n", payload("lines")),
        ),
        (
            "publish".to_owned(),
            "cloudevents+json",
            format!(r#"{{{event},"data":{}}}"#, payload("cloud-event")),
        ),
    ] {
        let answer = client(server)
            .await
            .post(&format!("/v1/{path}"), &format!("application/{kind}"), body)
            .await;
        assert!(!answer.body.contains(r#""error""#), "{path}: {answer:?}");
    }

    let mut socket = web_socket(server).await;
    socket
        .send_frame(&format!(r#"{{"op":"publish","ref":"1",{line}{}}}"#, payload("socket")))
        .await;
    assert!(socket.frame().await.contains("published"));
    let (mut phoenix, topic) = (channel(server, "events:orders:2").await, "events:orders:2");
    phoenix
        .send_frame(&format!(
            r#"["1","2","{topic}","publish",{{{fields}{}}}]"#,
            payload("phoenix")
        ))
        .await;
    while !phoenix.frame().await.contains(r#""status":"ok""#) {}

    let mut nats = NatsClient::connect(server.nats, &owner()).await;
    let headers = format!("Bellwether-Event: placed\r\n{}", if_stated(NATS_TAG, "\r\n"));
    nats.send(&nats_json("events.orders.1", &headers, &payload("nats")))
        .await;
    nats.send(&nats_json("events.orders.1 r", &headers, &payload("jetstream")))
        .await;
    assert!(nats.next().await.1.contains("seq"));
}

async fn check_bucket([a, b, c]: [&Server; 3]) {
    a.prepare(["PUT /v1/kv/flags"]).await;
    wait_until_known([b, c], "kv/flags").await;
    let mut sent = Sent::default();
    let values = b.node.streams().bucket(&Bucket::new("flags").unwrap());
    values
        .set("rust", sent.add("rust", "b"), KeyCondition::Any)
        .await
        .unwrap();
    let mut nats = NatsClient::connect(b.nats, &owner()).await;
    nats.send(&nats_json("$KV.flags.nats r", "", &sent.add("nats", "b")))
        .await;
    b.prepare([format!("PUT /v1/kv/flags/keys/http {}", sent.add("http", "b"))])
        .await;
    let mut changes = open(c, "/v1/streams/KV_flags/messages?format=ndjson").await;
    sent.check("bucket", JSON_TAG, async || changes.next().await.unwrap())
        .await;

    // The marker for the end of a key arises at the home.
    b.prepare(["PUT /v1/kv/flags/keys/lock?max_age=1s x"]).await;
    loop {
        let change = changes.next().await.unwrap();
        if change.contains("MaxAge") {
            return assert_eq!(word_behind(JSON_TAG, &change).unwrap(), "a");
        }
    }
}

/// Three linked nodes, which may send webhooks to the loopback interface.
pub(crate) async fn three_servers() -> [Server; 3] {
    let lab = Lab::default();
    lab.three_embedded().await.map(|node| {
        let settings = Settings {
            networks: ["127.0.0.1/32".parse().unwrap()].into_iter().collect(),
            ..Settings::default()
        };
        let endpoints = Endpoints::start(&node, settings);
        Server::serve(lab.clone(), node, endpoints)
    })
}

pub(crate) async fn wait_until_known(servers: [&Server; 2], path: &str) {
    let request = format!("GET /v1/{path}");
    for server in servers {
        eventually(path, async || server.call(&owner(), &request).await.status == 200).await;
    }
}

async fn client(server: &Server) -> Client {
    Client::connect(server.http).await.with_token(&owner())
}

pub(crate) async fn open(server: &Server, path: &str) -> Lines {
    client(server).await.open_path(path).await
}

pub(crate) async fn web_socket(server: &Server) -> Http {
    let mut socket = Http::web_socket(server.http, &owner(), "/v1/socket").await;
    assert!(socket.frame().await.contains("hello"));
    socket
}

/// Joins a Phoenix channel.
pub(crate) async fn channel(server: &Server, topic: &str) -> Http {
    let mut socket = Http::web_socket(server.http, &owner(), "/socket/websocket?vsn=2.0.0").await;
    socket
        .send_frame(&format!(r#"["1","1","{topic}","phx_join",{{}}]"#))
        .await;
    assert!(socket.frame().await.contains(r#""status":"ok""#));
    socket
}

/// The operation by which a NATS client publishes JSON. `subjects` may end with the subject for a reply.
fn nats_json(subjects: &str, headers: &str, json: &str) -> String {
    let block = format!("NATS/1.0\r\nContent-Type: application/json\r\n{headers}\r\n");
    format!(
        "HPUB {subjects} {} {}\r\n{block}{json}\r\n",
        block.len(),
        block.len() + json.len()
    )
}

/// Takes a job of a work group, and answers it.
pub(crate) async fn take(server: &Server, group: &str, answer: &str) -> String {
    let request = format!("POST /v1/work/{group}/take?max=1");
    let job = eventually(group, async || {
        server.call(&owner(), &request).await.parse::<Vec<Value>>().pop()
    })
    .await;
    let answer = json!({"op": answer, "job": job.get("job")});
    server.prepare([format!("POST /v1/work/{group}/answer {answer}")]).await;
    job.to_string()
}
