//! Presence in each protocol: entering, watching, rights, and messages that imitate it.

use std::time::Duration;

use bellwether::{Draft, Instance, Timestamp, Topic};
use bellwether_access::{Claims, Grant, Policy, Principal, TokenId};
use bellwether_tests::Lines;
use bellwether_tests::json::AssertHas;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::access::{closed_server, grant, keys, named_token, permissions};
use crate::phoenix::client::Client;
use crate::server::TestServer;
use crate::socket_client::Socket;

const ROOM: &str = "/v1/presence/events/room:1";

fn token_of(name: &str) -> String {
    named_token(
        name,
        1,
        grant(&["events:room:*", "events:news"], &["events:room:secret"]),
    )
}

/// Subscribes to the room, and reads the first item.
async fn subscribe(server: &TestServer, token: &str, query: &str) -> Lines {
    let client = server.client().await.with_token(token);
    let mut lines = client.open(&format!("pattern=events/room:1&{query}")).await;
    assert!(lines.next_json().await["subscribed"].is_object());
    lines
}

#[tokio::test]
async fn streams_sockets_and_a_request_have_the_same_people() {
    let (server, _) = closed_server().await;
    let ann = subscribe(&server, &token_of("ann"), "enter=%7B%22color%22:%0A%22red%22%7D").await;
    let mut client = server.client().await.with_token(&token_of("eve"));
    let list =
        json!({"topic": "events/room:1", "present": [{"name": "ann", "data": [{"color": "red"}]}], "missing": []});
    assert_eq!(client.get(ROOM).await.json(), list);
    let (mut events, _) = client.events("pattern=events/room:1&presence", None).await;
    let event = events.next_event().await.unwrap();
    assert_eq!(
        (event.name.as_str(), event.data),
        ("presence", json!({"presence": list}))
    );

    let mut socket = Socket::connect_as(server.addr, &token_of("bob")).await;
    let patterns = ["events/room:1", "events/news"];
    let watch = json!({"op": "subscribe", "id": "w", "patterns": patterns, "presence": true, "credit": 0});
    socket.subscribe(&watch).await;
    assert_eq!(
        socket.next().await,
        json!({"op": "presence", "id": "w", "presence": list})
    );
    let enter = json!({"op": "subscribe", "id": "e", "patterns": patterns, "enter": true});
    socket.subscribe(&enter).await;
    let joined = json!({"joined": [{"name": "bob", "data": [{}]}], "changed": [], "left": []});
    socket.next().await["presence_change"].assert_has(joined.clone());
    events.next_event().await.unwrap().data["presence_change"].assert_has(joined);

    drop(ann);
    assert_eq!(socket.next().await["presence_change"]["left"], json!(["ann"]));
    drop(socket);
    for name in ["ann", "bob"] {
        let event = events.next_event().await.unwrap();
        assert_eq!(event.name, "presence_change");
        assert_eq!(event.data["presence_change"]["left"], json!([name]));
    }
}

#[tokio::test]
async fn a_channel_gets_the_events_of_phoenix_which_no_message_can_forge() {
    let [a, b] = TestServer::pair().await;
    let (mut watcher, mut tab, mut plain) = (
        Client::connect(a.addr).await,
        Client::connect(b.addr).await,
        Client::connect(a.addr).await,
    );
    // These values belong to the application.
    plain
        .join("events:room:1", json!({"presence": {"key": 1}, "enter": "x"}))
        .await;
    watcher.join("events:room:1", json!({"presence": true})).await;
    let mut next = async || {
        let frame = watcher.next().await;
        (frame.event, frame.payload)
    };
    assert_eq!(next().await, ("presence_missing".into(), json!({"missing": []})));
    assert_eq!(next().await, ("presence_state".into(), json!({})));
    tab.join("events:room:1", json!({"enter": {"color": "red"}})).await;
    let (event, diff) = next().await;
    let reference = diff["joins"]["anonymous"]["metas"][0]["phx_ref"].as_str().unwrap();
    let people = json!({"anonymous": {"metas": [{"color": "red", "phx_ref": reference}]}});
    assert_eq!(
        (&*event, &diff),
        ("presence_diff", &json!({"joins": people, "leaves": {}}))
    );

    for tag in ["presence_state", "presence_diff", "presence_missing"] {
        let forged = Draft::new(Topic::new("room:1").unwrap(), tag).json(r#"{"joins":{},"leaves":{}}"#);
        a.node.publish(Instance::Events, &forged).unwrap();
        let (event, payload) = next().await;
        assert_eq!((&*event, &payload["_bellwether"]["event"]), ("message", &json!(tag)));
        assert_eq!(
            plain.next().await.event,
            tag,
            "a channel without a room has no presence to forge"
        );
    }
    drop(tab);
    assert_eq!(
        next().await,
        ("presence_diff".into(), json!({"joins": {}, "leaves": people}))
    );
}

#[tokio::test]
async fn a_client_whose_token_has_expired_has_time_to_fetch_a_new_one() {
    let (server, _) = closed_server().await;
    let mut watcher = subscribe(&server, &token_of("eve"), "presence").await;
    watcher.next_json().await;
    let (may, life) = (grant(&["events:*"], &[]), Duration::from_secs(3));
    let claims = Claims::new(TokenId::new([2; 8]), "ann", may, Timestamp::now(), life);
    let mut ann = subscribe(&server, &keys().sign(claims.unwrap()).unwrap(), "enter").await;
    let bob = subscribe(&server, &token_of("bob"), "enter").await;
    assert_eq!(ann.next_json().await["reason"], "unauthenticated");
    assert_eq!(ann.next().await, None);
    sleep(Duration::from_millis(100)).await;
    // He goes later, and leaves earlier.
    drop(bob);
    let mut left = json!([]);
    while left == json!([]) {
        left = watcher.next_json().await["presence_change"]["left"].take();
    }
    assert_eq!(left, json!(["bob"]));
}

#[tokio::test]
async fn a_room_needs_the_right_to_subscribe_as_long_as_it_is_watched() {
    let (server, access) = closed_server().await;
    let mut client = server.client().await.with_token(&token_of("ann"));
    let table = r#"
        GET /v1/presence/events/room:secret                                  | 403 denied       | room:secret
        GET /v1/presence/events/orders                                       | 403 denied       | orders
        GET /v1/subscribe?pattern=events/room:secret&enter                   | 403 denied       | room:secret
        GET /v1/presence/events/room:*                                       | 400 bad_topic    | the topic is wrong
        GET /v1/presence/rooms/1                                             | 400 bad_instance | rooms
        GET /v1/subscribe?pattern=events/room:*&presence                     | 400 bad_pattern  | `room:*` is no room
        GET /v1/subscribe?pattern=events/$queue:q:room:1&enter               | 400 bad_pattern  | is no room
        GET /v1/subscribe?pattern=events/room:1&enter=ann                    | 400 bad_field    | must be a JSON object
        GET /v1/subscribe?pattern=events/room:1&presence&format=cloudevents  | 400 bad_query    | sse or ndjson
    "#;
    client.expect_errors(table).await;
    assert_eq!(server.client().await.get(ROOM).await.status, 401);

    let mut lines = subscribe(&server, &token_of("ann"), "pattern=events/news&presence").await;
    assert_ne!(lines.next_json().await["presence"], Value::Null);
    let denial = Grant {
        deny_subscribe: permissions(&["events:room:1"]),
        ..Grant::default()
    };
    access.set_policy(Policy::closed().with_principal(Principal::new("ann", denial)));
    assert_eq!(lines.next_json().await["reason"], "denied");
}
