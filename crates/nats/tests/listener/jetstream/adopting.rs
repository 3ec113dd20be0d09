//! A view gets a home.

use std::sync::Arc;

use bellwether::Timestamp;
use bellwether::streams::{AdoptError, StreamName};
use bellwether_access::Access;
use bellwether_store::states::StateFolder;
use bellwether_store::{Journal, OsDisk};
use bellwether_tests::embedded::{Lab, wait_until_linked};
use bellwether_tests::json::AssertHas;
use serde_json::{Value, json};

use super::{ONE, asking};
use crate::test_server::TestServer;

/// A node with the stream `ORDERS`, as release 0.1 has stored it. The message `early` is older than the stream.
pub(super) async fn with_view() -> TestServer {
    let lab = Lab::default();
    let node = lab.start("a", &[]).await;
    let early = node.publish(
        bellwether::Instance::Events,
        &bellwether_tests::embedded::draft("$nats:orders:1", "early"),
    );
    early.unwrap();
    tokio::time::sleep(std::time::Duration::from_millis(5)).await;
    let now = Timestamp::now();
    let config = json!({"name": "ORDERS", "subjects": ["orders.*"], "storage": "memory"});
    let value = json!({"config": config, "instance": "events", "created": now});
    let record = json!({"key": "stream/ORDERS", "version": 1, "node": "a", "value": value, "at": now});
    let folder = StateFolder::nats(node.data_dir(), node.id());
    let (mut journal, _) = Journal::open(Arc::new(OsDisk), folder, "definitions", |_| Some(())).unwrap();
    journal.rewrite([record.to_string().into_bytes()]).unwrap();
    drop(journal);
    TestServer::serve(lab, node, Access::open(), |_| {})
}

#[tokio::test]
async fn consumers_of_an_adopted_stream_go_on_with_what_is_open() {
    let a = with_view().await;
    let b = TestServer::start("b", &[&a], |_| {}).await;
    wait_until_linked([&a.node, &b.node]).await;
    let mut wires = [asking(&a).await, asking(&b).await];
    for (wire, node) in wires.iter_mut().zip(["a", "b"]) {
        wire.wait_for_stream("ORDERS").await;
        for nth in 1..=3 {
            wire.request("orders.1", &format!("{node}{nth}")).await;
            assert!(wire.json().await["seq"].as_u64().unwrap() > 1 << 32, "it is a view");
        }
    }
    let [mut first, mut second] = wires;
    let config = json!({"durable_name": "billing", "ack_policy": "explicit", "ack_wait": 600_000_000_000_u64});
    first.create_consumer("billing", config.clone()).await;
    for _ in 0..6 {
        first.pull("ORDERS.billing", ONE).await;
        let message = first.message().await;
        if !["a2", "b3"].contains(&message.payload.as_str()) {
            first.acknowledge(&message).await;
        }
    }
    // This one pushes to a client at the other node, and has done everything.
    let mut pushed = b.client().await;
    pushed.carry_out("SUB pushed 1\r\n").await;
    second
        .create_consumer("mail", json!({"durable_name": "mail", "deliver_subject": "pushed"}))
        .await;
    for _ in 0..6 {
        pushed.message().await;
    }
    first
        .ask_until("CONSUMER.INFO.ORDERS.mail", |info| {
            info["ack_floor"]["consumer_seq"] == 6
        })
        .await;
    second
        .ask_until("CONSUMER.INFO.ORDERS.billing", |info| info["name"] == "billing")
        .await;
    first.pull("ORDERS.billing", ONE).await;

    let (streams, orders) = (a.node.streams(), StreamName::new("ORDERS").unwrap());
    streams.adopt(&orders).await.unwrap();
    first.expect_status("409 Leadership Change").await;
    streams.adopt(&orders).await.expect("it can be repeated");
    second
        .ask_until("STREAM.INFO.ORDERS", |info| info["state"]["last_seq"] == 6)
        .await;
    // What a program does at its start.
    let created = first
        .ask(
            "STREAM.CREATE.ORDERS",
            &json!({"name": "ORDERS", "subjects": ["orders.*"]}),
        )
        .await;
    created["state"].assert_has(json!({"messages": 6, "first_seq": 1}));
    first.create_consumer("billing", config).await;
    second.request("orders.1", "new").await;
    assert_eq!(second.json().await["seq"], 7);
    let mut open = Vec::new();
    for _ in 0..3 {
        first.pull("ORDERS.billing", ONE).await;
        let message = first.message().await;
        first.acknowledge(&message).await;
        open.push(message.payload);
    }
    open.sort();
    assert_eq!(open, ["a2", "b3", "new"]);
    first
        .ask("CONSUMER.INFO.ORDERS.billing", &Value::Null)
        .await
        .assert_has(json!({"num_pending": 0, "num_ack_pending": 0}));
    assert_eq!(pushed.message().await.payload, "new");
}

#[tokio::test]
async fn only_a_view_that_a_client_has_created_is_adopted() {
    let server = TestServer::single().await;
    asking(&server).await.create_stream("NEW", "new").await;
    for (name, reason) in [
        ("NEW", "has had a home"),
        ("EVENTS", "is an instance"),
        ("NONE", "there is no stream"),
    ] {
        let err = server
            .node
            .streams()
            .adopt(&StreamName::new(name).unwrap())
            .await
            .unwrap_err();
        assert!(err.to_string().contains(reason), "{err}");
    }
    let lab = Lab::default();
    let refused = lab
        .start("b", &[])
        .await
        .streams()
        .adopt(&StreamName::new("NEW").unwrap())
        .await;
    assert!(matches!(refused, Err(AdoptError::NoListener)), "{refused:?}");
}
