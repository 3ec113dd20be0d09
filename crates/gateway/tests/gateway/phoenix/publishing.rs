//! Publishing from a channel.

use bellwether::Instance;
use bellwether::messages::ContentType;
use bellwether_tests::embedded::{next_message, subscribe};
use bellwether_tests::json::AssertHas;
use serde_json::json;
use tokio_tungstenite::tungstenite::Message;

use super::{connected, start};

#[tokio::test]
async fn a_push_publish_is_published_and_answered_with_its_id() {
    let server = start().await;
    let mut events = subscribe(&server.node, Instance::Events, "*").await;
    let mut audit = subscribe(&server.node, Instance::Audit, "*").await;
    let mut client = server.phoenix().await;
    client.join("events:orders", json!({})).await;
    let (status, response) = client
        .ask(
            "events:orders",
            "publish",
            json!({"topic": "audit:made:by", "event": "made", "payload": {"n": 1}}),
        )
        .await;
    assert_eq!(status, "ok", "{response}");
    let published = next_message(&mut audit).await;
    assert_eq!(response, json!({"id": published.id().to_string()}));
    assert_eq!((published.topic(), published.head().event), ("made:by", "made"));
    assert_eq!(published.payload(), br#"{"n":1}"#);
    // On the channel's own topic, where the publisher receives the message too.
    let reference = client
        .push(None, "events:orders", "publish", json!({"payload": [1]}))
        .await;
    let frames = [client.next().await, client.next().await];
    assert!(
        frames.iter().any(|frame| frame.reference.as_ref() == Some(&reference)),
        "{frames:?}"
    );
    assert!(
        frames.iter().any(|frame| frame.payload["payload"] == json!([1])),
        "{frames:?}"
    );
    assert_eq!(next_message(&mut events).await.topic(), "orders");
}

#[tokio::test]
async fn any_other_event_is_published_on_the_channels_own_topic() {
    let server = start().await;
    let mut events = subscribe(&server.node, Instance::Events, "*").await;
    let mut client = server.phoenix().await;
    client.join("events:orders", json!({})).await;
    let received = json!({"n": 1, "_bellwether": {"id": "of before"}});
    client.push(None, "events:orders", "made", received).await;
    let published = next_message(&mut events).await;
    assert_eq!((published.topic(), published.head().event), ("orders", "made"));
    assert_eq!(published.payload(), br#"{"n":1}"#);
    let binary = b"\x00\x01\x01\x0d\x0419events:ordersmade\x00\xff";
    client.stream.send(Message::binary(&binary[..])).await;
    let published = next_message(&mut events).await;
    assert_eq!((published.head().event, published.payload()), ("made", &[0, 255][..]));
    assert_eq!(published.head().content_type(), ContentType::Bytes);
}

#[tokio::test]
async fn a_catalogue_event_is_validated_and_completed() {
    let server = start().await;
    let mut alerts = subscribe(&server.node, Instance::Alerts, "*").await;
    let mut client = server.phoenix().await;
    let topic = "alerts:node_failure";
    client.join(topic, json!({})).await;
    let invalid = json!({"severity": "terrible"});
    let (reason, words) = client.refused(topic, "system_alert", invalid).await;
    assert_eq!(reason, "invalid", "{words}");
    let alert = bellwether::catalogue::type_of(Instance::Alerts, "system_alert").unwrap();
    let mut example = alert.example();
    example.as_object_mut().unwrap().remove("timestamp");
    client.push(None, topic, "system_alert", example).await;
    let published = next_message(&mut alerts).await;
    assert_eq!(published.head().event, "system_alert");
    let payload: serde_json::Value = serde_json::from_slice(published.payload()).unwrap();
    assert!(!payload["timestamp"].is_null(), "{payload}");
}

#[tokio::test]
async fn a_push_that_waits_is_answered_at_the_end() {
    let (_server, mut client) = connected().await;
    client.join("events:a:*", json!({})).await;
    let waiting = json!({"topic": "events:b", "payload": {}, "wait": true});
    let (status, response) = client.ask("events:a:*", "publish", waiting).await;
    assert_eq!(status, "ok", "{response}");
    let confirmed = json!({"topic": "events:b", "payload": {}, "confirm": "all"});
    let (status, response) = client.ask("events:a:*", "publish", confirmed).await;
    assert_eq!(status, "ok", "{response}");
    response.assert_has(json!({"required": 0, "peers": []}));
    let unconfirmed = json!({"topic": "events:b", "payload": {}, "confirm": 2});
    let (reason, words) = client.refused("events:a:*", "publish", unconfirmed).await;
    assert_eq!(reason, "too_few_peers", "{words}");
    assert!(words.ends_with("nothing was published"), "{words}");
}

#[tokio::test]
async fn a_push_is_checked_against_the_newest_version_of_its_event_type() {
    let (server, mut client) = connected().await;
    for field in ["total", "cents"] {
        let types = server.node.event_types();
        types.set("paid", json!({"required": [field]}), &[]).await.unwrap();
    }
    client.join("events:orders", json!({})).await;
    for (event, payload) in [
        ("paid", json!({"total": 1})),
        ("publish", json!({"event": "paid", "payload": {"total": 1}})),
    ] {
        let (_, response) = client.ask("events:orders", event, payload).await;
        let message = "the payload does not match version 2 of `paid`: `/cents`: missing";
        assert_eq!(response, json!({"reason": "schema_mismatch", "message": message}));
    }
}

#[tokio::test]
async fn a_channel_without_echo_gets_only_the_messages_of_others() {
    let server = start().await;
    let (mut quiet, mut other) = (server.phoenix().await, server.phoenix().await);
    quiet.join("events:room", json!({"echo": false})).await;
    other.join("events:room", json!({"echo": "of the application"})).await;
    assert_eq!(quiet.ask("events:room", "said", json!({"n": 1})).await.0, "ok");
    assert_eq!(other.next().await.payload["n"], 1);
    other.push(None, "events:room", "said", json!({"n": 2})).await;
    assert_eq!(quiet.next().await.payload["n"], 2);
    assert!(
        [other.next().await, other.next().await]
            .iter()
            .any(|frame| frame.payload["n"] == 2)
    );
}
