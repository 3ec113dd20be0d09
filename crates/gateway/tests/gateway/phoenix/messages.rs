//! The payloads and metadata that clients receive.

use bellwether::messages::ContentType;
use bellwether::{Draft, Instance, NodeId, Topic};
use bellwether_tests::json::AssertHas;
use serde_json::json;
use tokio_tungstenite::tungstenite::Message;

use super::connected;

fn draft(event: &'static str) -> Draft {
    Draft::new(Topic::new("a").unwrap(), event)
}

#[tokio::test]
async fn the_payload_is_unchanged_except_for_the_metadata_key() {
    let (server, mut client) = connected().await;
    client.join("events:a", json!({})).await;
    let message = draft("made")
        .json(r#"{"n": 1, "_bellwether": "forged"}"#)
        .originating_node(NodeId::new("far").unwrap())
        .correlation_id("story");
    let id = server.node.publish(Instance::Events, &message).unwrap();
    let frame = client.next().await;
    let ours = &frame.payload["_bellwether"];
    assert_eq!(frame.payload.as_object().unwrap().len(), 2);
    assert_eq!((&frame.payload["n"], &ours["id"]), (&json!(1), &json!(id.to_string())));
    ours.assert_has(json!({"topic": "events:a", "correlation_id": "story"}));
    ours.assert_has(json!({"originating_node": "far", "reporting_node": "a"}));
    assert!(ours["timestamp"].as_str().unwrap().ends_with('Z'), "{ours}");
    assert!(!frame.cursor().is_empty());
    let names: Vec<_> = ours.as_object().unwrap().keys().map(String::as_str).collect();
    let mut expected = [
        "id",
        "topic",
        "originating_node",
        "reporting_node",
        "timestamp",
        "correlation_id",
        "cursor",
    ];
    expected.sort_unstable();
    assert_eq!(names, expected);
}

#[tokio::test]
async fn headers_and_the_reply_address_are_delivered() {
    let (_server, mut client) = connected().await;
    client.join("events:a", json!({})).await;
    client.join("events:answers:*", json!({})).await;
    let request = json!({"reply_to": "events:answers:7", "headers": {"Trace": "17", "Via": ["x", "y"]}});
    client.push(None, "events:a", "publish", request).await;
    let frames = [client.next().await, client.next().await];
    let mut ours = frames.iter().map(|frame| &frame.payload["_bellwether"]);
    let ours = ours.find(|ours| ours.is_object()).unwrap();
    assert_eq!(ours["headers"], json!({"Trace": "17", "Via": ["x", "y"]}));
    let answer = json!({"topic": ours["reply_to"], "event": "answered", "correlation_id": ours["id"]});
    client.push(None, "events:a", "publish", answer).await;
    let frames = [client.next().await, client.next().await];
    let answered = frames.iter().find(|frame| frame.event == "answered").unwrap();
    assert_eq!(answered.topic, "events:answers:*");
    assert_eq!(answered.payload["_bellwether"]["correlation_id"], ours["id"]);
}

#[tokio::test]
async fn other_payloads_arrive_as_binary_frames() {
    let (server, mut client) = connected().await;
    let (join_ref, _) = client.join("events:a", json!({})).await;
    assert_eq!(join_ref, "1");
    for (message, data) in [
        (draft("made").payload(ContentType::Bytes, [0, 255]), &[0, 255][..]),
        (draft("made").text("words"), b"words"),
        (draft("made").json("no json"), b"no json"),
        (draft("made").payload(ContentType::Json, [0xff]), &[0xff]),
    ] {
        server.node.publish(Instance::Events, &message).unwrap();
        let expected = [&b"\x00\x01\x08\x041events:amade"[..], data].concat();
        assert_eq!(client.stream.receive().await, Message::binary(expected));
    }
}

#[tokio::test]
async fn a_publisher_cannot_close_the_channels_of_others() {
    let (server, mut client) = connected().await;
    client.join("events:a", json!({})).await;
    for event in ["phx_close", "phx_error", "phx_reply", "chan_reply_1"] {
        server.publish_event(Instance::Events, "a", event, r#"{"status":"ok"}"#);
        let frame = client.next().await;
        assert_eq!(
            (&*frame.event, &frame.payload["_bellwether"]["event"]),
            ("message", &json!(event))
        );
    }
    server
        .node
        .publish(Instance::Events, &draft("phx_close").text("x"))
        .unwrap();
    assert_eq!(
        client.stream.receive().await,
        Message::binary(&b"\x00\x01\x08\x071events:amessagex"[..])
    );
}
