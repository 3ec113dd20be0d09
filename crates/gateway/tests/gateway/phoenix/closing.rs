//! How sockets and channels end.

use bellwether::Instance;
use bellwether::config::Overflow;
use bellwether_tests::deadline::until;
use serde_json::json;
use socket2::SockRef;
use tokio::net::TcpStream;
use tokio_tungstenite::tungstenite::Message;

use super::client::{Client, PATH};
use super::{connected, start, start_with};
use crate::websocket::WebSocket;

#[tokio::test]
async fn a_stopped_gateway_delivers_what_is_left_and_closes_sockets_with_1012() {
    let (server, mut client) = connected().await;
    client.join("events:a", json!({})).await;
    let mut bare = server.phoenix().await;
    bare.expect_nothing().await;
    for n in 0..500 {
        server.publish_event(Instance::Events, "a", "made", json!({"n": n}).to_string());
    }
    server.stop.cancel();
    for n in 0..500 {
        assert_eq!(client.next().await.payload["n"], n);
    }
    assert_eq!(client.closed().await.0, 1012);
    assert_eq!(bare.closed().await.0, 1012);
    drop((client, bare));
    until("the gateway has ended", || server.serving.is_finished()).await;
}

#[tokio::test]
async fn a_node_delivers_everything_before_it_stops() {
    let (server, mut client) = connected().await;
    client.join("events:a", json!({})).await;
    client.join("audit:a", json!({})).await;
    for n in 0..100 {
        server.publish_event(Instance::Events, "a", "made", json!({"n": n}).to_string());
        server.publish_event(Instance::Audit, "a", "made", json!({"n": n}).to_string());
    }
    let node = server.node.clone();
    let stopping = tokio::spawn(async move { node.shutdown().await });
    let mut next = [0, 0];
    while next != [100, 100] {
        let frame = client.next().await;
        if frame.event != "made" {
            continue;
        }
        let next = &mut next[usize::from(frame.topic == "audit:a")];
        assert_eq!(frame.payload["n"], *next);
        *next += 1;
    }
    loop {
        match client.stream.receive().await {
            Message::Close(close) => {
                assert_eq!(u16::from(close.unwrap().code), 1012);
                break;
            }
            Message::Text(text) => assert!(text.contains("epoch_ended"), "{text}"),
            other => panic!("{other:?}"),
        }
    }
    stopping.await.unwrap();
}

#[tokio::test]
async fn a_client_that_disconnects_is_unsubscribed() {
    let server = start().await;
    for close in [true, false] {
        let mut client = server.phoenix().await;
        client.join("events:a", json!({})).await;
        assert_eq!(server.node.subscribers(Some(Instance::Events), None).len(), 1);
        if close {
            client.stream.send(Message::Close(None)).await;
            assert_eq!(client.stream.receive().await, Message::Close(None));
        }
        drop(client);
        until("its subscription is gone", || {
            server.node.subscribers(Some(Instance::Events), None).is_empty()
        })
        .await;
    }
}

/// A slow subscription is disconnected and fails its channel. After the next join the client receives what the full
/// buffer dropped.
#[tokio::test]
async fn a_disconnected_channel_fails_and_can_be_resumed() {
    const MESSAGES: u64 = 2000;
    let server = start_with(|config| {
        let events = &mut config.instances[Instance::Events.index()];
        events.queue_messages = 200;
        events.overflow = Overflow::Disconnect;
    })
    .await;
    let stream = TcpStream::connect(server.addr).await.unwrap();
    SockRef::from(&stream).set_recv_buffer_size(64 * 1024).unwrap();
    let opened = WebSocket::open_on(stream, PATH, &[]).await;
    let mut client = Client::new(opened.unwrap().0);
    let (mut join_ref, response) = client.join("events:a", json!({})).await;
    let mut cursor = response["cursor"].as_str().unwrap().to_owned();
    let filler = "x".repeat(8000);
    for n in 0..MESSAGES {
        server.publish_event(Instance::Events, "a", "made", json!({"n": n, "x": filler}).to_string());
    }
    let mut next = 0;
    let mut failures = 0;
    while next < MESSAGES {
        let frame = client.next().await;
        match &*frame.event {
            "made" => {
                assert_eq!(frame.payload["n"], next);
                next += 1;
                frame.cursor().clone_into(&mut cursor);
            }
            "gap" => {
                assert_eq!(frame.payload["cause"], "disconnected", "{frame:?}");
                frame.cursor().clone_into(&mut cursor);
            }
            "phx_error" => {
                assert_eq!(
                    (frame.join_ref.as_ref(), frame.reference.as_ref()),
                    (Some(&join_ref), Some(&join_ref))
                );
                failures += 1;
                join_ref = client
                    .push(None, "events:a", "phx_join", json!({"since": cursor}))
                    .await;
            }
            "phx_reply" | "live" => {}
            other => panic!("{other}"),
        }
    }
    assert!(failures > 0, "it was never disconnected");
}
