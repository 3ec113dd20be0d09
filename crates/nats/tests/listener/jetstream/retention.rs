//! How long a stream keeps messages and their ids for its consumers and publishers.

use std::time::Duration;

use serde_json::{Value, json};

use super::{ONE, asking, with_orders};
use crate::test_server::TestServer;
use crate::wire::Wire;

async fn expect_messages(wire: &mut Wire, count: u64) {
    let info = wire.ask("STREAM.INFO.ORDERS", &Value::Null).await;
    assert_eq!(info["state"]["messages"], count, "{info}");
}

#[tokio::test]
async fn with_the_retention_interest_a_message_stays_while_a_consumer_needs_it() {
    let [a, b, _c] = TestServer::three().await;
    let mut wire = asking(&b).await;
    wire.create_orders(json!({"retention": "interest", "metadata": {"home": a.node.id()}}))
        .await;
    wire.publish("orders.early", "X: y").await;
    expect_messages(&mut wire, 0).await;
    wire.create_billing().await;
    let config = json!({"durable_name": "mail", "ack_policy": "explicit", "filter_subject": "orders.paid"});
    wire.create_consumer("mail", config).await;
    for subject in ["orders.new", "orders.paid"] {
        wire.publish(subject, "X: y").await;
    }
    expect_messages(&mut wire, 2).await;
    for _ in 0..2 {
        wire.pull("ORDERS.billing", ONE).await;
        let message = wire.message().await;
        wire.acknowledge(&message).await;
    }
    wire.ask_until("STREAM.INFO.ORDERS", |info| info["state"]["messages"] == 1)
        .await;
    let kept = wire.ask("STREAM.MSG.GET.ORDERS", &json!({"seq": 3})).await;
    assert_eq!(kept["message"]["subject"], "orders.paid", "{kept}");
    wire.delete("CONSUMER.DELETE.ORDERS.mail").await;
    wire.ask_until("STREAM.INFO.ORDERS", |info| info["state"]["messages"] == 0)
        .await;
}

#[tokio::test]
async fn an_id_counts_for_the_whole_stream_and_for_the_window_that_was_asked_for() {
    let server = TestServer::single().await;
    let mut wire = asking(&server).await;
    let day = 86_400_000_000_000_u64;
    wire.create_orders(json!({"duplicate_window": day})).await;
    assert_eq!(wire.publish("orders.1", "Nats-Msg-Id: 7").await["seq"], 1);
    let again = wire.publish("orders.2", "Nats-Msg-Id: 7").await;
    assert_eq!(again, json!({"stream": "ORDERS", "seq": 1, "duplicate": true}));
    let mut config = wire.ask("STREAM.INFO.ORDERS", &Value::Null).await["config"].take();
    assert_eq!(config["duplicate_window"], day);
    config["duplicate_window"] = 100_000_000.into();
    wire.ask("STREAM.UPDATE.ORDERS", &config).await;
    tokio::time::sleep(Duration::from_millis(150)).await;
    assert_eq!(
        wire.publish("orders.1", "Nats-Msg-Id: 7").await,
        json!({"stream": "ORDERS", "seq": 2})
    );
    let too_long = json!({"name": "A", "duplicate_window": day, "max_age": day / 2});
    wire.expect_error("STREAM.CREATE.A", &too_long, 10052).await;
}

#[tokio::test]
async fn a_message_that_was_delivered_too_often_is_announced_once_and_stays() {
    let [a, b, c] = TestServer::three().await;
    let (_home, mut wire, mut watcher) = (with_orders(&a, 2).await, asking(&b).await, c.client().await);
    watcher
        .carry_out("SUB $JS.EVENT.ADVISORY.CONSUMER.MAX_DELIVERIES.ORDERS.* 1\r\n")
        .await;
    wire.wait_for_stream("ORDERS").await;
    let config = json!({"durable_name": "billing", "ack_policy": "explicit", "max_deliver": 2, "max_ack_pending": 1});
    wire.create_consumer("billing", config).await;
    for number in 1..=2 {
        for _ in 0..2 {
            wire.pull("ORDERS.billing", ONE).await;
            let message = wire.message().await;
            wire.answer(&message, "-NAK").await;
        }
        let advisory = watcher.json().await;
        assert_eq!(
            (&advisory["stream_seq"], &advisory["deliveries"]),
            (&json!(number), &json!(2))
        );
    }
    expect_messages(&mut wire, 2).await;
}
