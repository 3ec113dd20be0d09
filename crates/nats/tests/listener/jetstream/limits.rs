//! What streams remove and refuse, and what consumers allow.

use bellwether::streams::StreamName;
use bellwether_tests::embedded::wait_until_linked;
use bellwether_tests::json::AssertHas;
use serde_json::{Value, json};

use super::{ONE, asking, with_orders};
use crate::test_server::TestServer;

#[tokio::test]
async fn a_message_expires_also_at_the_next_home_and_leaves_a_marker() {
    let a = TestServer::single().await;
    let b = TestServer::start("b", &[&a], |_| {}).await;
    wait_until_linked([&a.node, &b.node]).await;
    let mut wire = asking(&a).await;
    wire.create_orders(json!({"first_seq": 50, "num_replicas": 2, "subject_delete_marker_ttl": 3_600_000_000_000_u64}))
        .await;
    assert_eq!(wire.publish("orders.kept", "Nats-TTL: 1h").await["seq"], 50);
    // An earlier message is left on this subject, so it gets no marker.
    assert_eq!(wire.publish("orders.kept", "Nats-TTL: 1").await["seq"], 51);
    let has = |messages: u64, last: u64| {
        move |info: &Value| info["state"]["messages"] == messages && info["state"]["last_seq"] == last
    };
    wire.ask_until("STREAM.INFO.ORDERS", has(1, 51)).await;
    assert_eq!(wire.publish("orders.gone", "Nats-TTL: 2").await["seq"], 52);
    a.node
        .streams()
        .move_to(&StreamName::new("ORDERS").unwrap(), b.node.id())
        .await
        .unwrap();
    wire.ask_until("STREAM.INFO.ORDERS", has(2, 53)).await;
    let info = wire.ask("STREAM.INFO.ORDERS", &json!({"deleted_details": true})).await;
    info["state"].assert_has(json!({"first_seq": 50, "deleted": [51, 52]}));
    wire.request("$JS.API.DIRECT.GET.ORDERS.orders.gone", "").await;
    assert_eq!(wire.message().await.header("Nats-Marker-Reason"), Some("MaxAge"));
    for change in [json!({"first_seq": 50}), json!({"first_seq": 7, "allow_msg_ttl": true})] {
        let config = bellwether_tests::json::with(json!({"name": "ORDERS", "subjects": ["orders.>"]}), &change);
        wire.expect_error("STREAM.UPDATE.ORDERS", &config, 10052).await;
    }
}

#[tokio::test]
async fn a_subject_that_max_age_empties_gets_one_marker() {
    let server = TestServer::single().await;
    let mut wire = asking(&server).await;
    wire.create_orders(json!({"max_age": 1_000_000_000, "subject_delete_marker_ttl": 1_000_000_000}))
        .await;
    assert_eq!(
        wire.publish("orders.1", "Nats-TTL: never").await["error"]["err_code"],
        10003
    );
    assert_eq!(wire.publish("orders.1", "X: y").await["seq"], 1);
    wire.ask_until("STREAM.INFO.ORDERS", |info| {
        info["state"]["messages"] == 0 && info["state"]["last_seq"] == 2
    })
    .await;
    assert_eq!(wire.publish("orders.1", "X: y").await["seq"], 3);
}

#[tokio::test]
async fn a_full_subject_refuses_messages_until_one_is_removed() {
    let server = TestServer::single().await;
    let mut wire = asking(&server).await;
    let without_limit = json!({"name": "A", "discard": "new", "discard_new_per_subject": true});
    wire.expect_error("STREAM.CREATE.A", &without_limit, 10052).await;
    wire.create_orders(json!({"discard": "new", "discard_new_per_subject": true, "max_msgs_per_subject": 2}))
        .await;
    // In one write, so that the home stores them together.
    wire.send(&"PUB orders.1 r 0\r\n\r\n".repeat(4)).await;
    let mut refused = 0;
    for _ in 0..4 {
        refused += usize::from(wire.json().await["error"]["err_code"] == 10077);
    }
    assert_eq!(refused, 2);
    assert_eq!(wire.publish("orders.2", "X: y").await["seq"], 3);
    wire.ask("STREAM.MSG.DELETE.ORDERS", &json!({"seq": 1})).await;
    assert_eq!(wire.publish("orders.1", "X: y").await["seq"], 4);
}

#[tokio::test]
async fn a_publisher_can_expect_the_last_message_of_several_subjects() {
    let server = TestServer::single().await;
    let mut wire = asking(&server).await;
    wire.create_orders(json!({})).await;
    let expected = |number: u64| {
        format!(
            "Nats-Expected-Last-Subject-Sequence: {number}\r\nNats-Expected-Last-Subject-Sequence-Subject: orders.7.*"
        )
    };
    assert_eq!(wire.publish("orders.7.placed", &expected(0)).await["seq"], 1);
    assert_eq!(wire.publish("orders.8.placed", "X: y").await["seq"], 2);
    assert_eq!(
        wire.publish("orders.7.paid", &expected(0)).await["error"]["description"],
        "wrong last sequence: 1"
    );
    assert_eq!(wire.publish("orders.7.paid", &expected(1)).await["seq"], 3);
}

#[tokio::test]
async fn consumers_keep_their_limits_and_those_of_their_stream() {
    let server = TestServer::single().await;
    let mut wire = asking(&server).await;
    wire.create_orders(json!({"max_consumers": 1, "consumer_limits": {"max_ack_pending": 20}}))
        .await;
    let too_many = json!({"config": {"ack_policy": "explicit", "max_ack_pending": 21}});
    wire.expect_error("CONSUMER.CREATE.ORDERS.x", &too_many, 10121).await;
    let config = json!({
        "durable_name": "billing", "ack_policy": "explicit", "max_batch": 2, "max_bytes": 1000, "max_waiting": 1,
        "max_expires": 60_000_000_000_u64,
    });
    assert_eq!(
        wire.create_consumer("billing", config).await["config"]["max_ack_pending"],
        20
    );
    wire.expect_error(
        "CONSUMER.CREATE.ORDERS.x",
        &json!({"config": {"ack_policy": "explicit"}}),
        10026,
    )
    .await;
    wire.pull("ORDERS.billing", ONE).await;
    for (request, status) in [
        ("3", "409 Exceeded MaxRequestBatch of 2"),
        (r#"{"expires":61000000000}"#, "409 Exceeded MaxRequestExpires of 60s"),
        (r#"{"max_bytes":1001}"#, "409 Exceeded MaxRequestMaxBytes of 1000"),
        (ONE, "409 Exceeded MaxWaiting"),
    ] {
        wire.pull("ORDERS.billing", request).await;
        wire.expect_status(status).await;
    }
}

#[tokio::test]
async fn a_consumer_that_is_reset_delivers_again() {
    let server = TestServer::single().await;
    let mut wire = with_orders(&server, 3).await;
    wire.create_billing().await;
    for payload in ["0", "1", "2"] {
        wire.pull("ORDERS.billing", ONE).await;
        let message = wire.message().await;
        assert_eq!(message.payload, payload);
        wire.acknowledge(&message).await;
    }
    let reset = wire.ask("CONSUMER.RESET.ORDERS.billing", &json!({"seq": 2})).await;
    reset.assert_has(json!({"reset_seq": 2, "num_pending": 2}));
    wire.pull("ORDERS.billing", ONE).await;
    assert_eq!(wire.message().await.payload, "1");
}

#[tokio::test]
async fn a_consumer_that_only_reads_ends_with_its_stream() {
    let server = TestServer::single().await;
    let mut wire = with_orders(&server, 0).await;
    for name in ["deleted", "left"] {
        wire.create_consumer(name, json!({"inactive_threshold": 60_000_000_000_u64}))
            .await;
    }
    wire.pull("ORDERS.deleted", ONE).await;
    // Its answer goes to no subscription.
    wire.send("PUB $JS.API.CONSUMER.DELETE.ORDERS.deleted other 0\r\n\r\n")
        .await;
    wire.expect_status("409 Consumer Deleted").await;
    wire.delete("STREAM.DELETE.ORDERS").await;
    wire.pull("ORDERS.left", ONE).await;
    wire.expect_status("503").await;
}

#[tokio::test]
async fn requests_and_advisories_are_published_only_for_those_that_name_them() {
    let [a, b, _c] = TestServer::three().await;
    let (mut wire, mut all, mut watching) = (asking(&a).await, a.client().await, b.client().await);
    all.carry_out("SUB > 1\r\n").await;
    wire.create_stream("A", "a").await;
    wire.send("PUB end 0\r\n\r\n").await;
    loop {
        let line = all.message().await.line;
        assert!(!line.contains("$JS"), "{line}");
        if line == "MSG end 1" {
            break;
        }
    }
    watching.carry_out("SUB $JS.> 1\r\n").await;
    wire.delete("STREAM.DELETE.A").await;
    assert_eq!(watching.message().await.line, "MSG $JS.API.STREAM.DELETE.A 1 r");
    watching
        .json()
        .await
        .assert_has(json!({"stream": "A", "action": "delete"}));
}
