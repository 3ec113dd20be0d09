//! Watchers and named consumers whose client loses its node.

use bellwether_access::Access;
use bellwether_tests::deadline::eventually;
use serde_json::{Value, json};

use super::{ONE, asking};
use crate::test_server::TestServer;
use crate::wire::Wire;

const MINUTE: u64 = 60_000_000_000;

fn watcher_config(inbox: &str) -> Value {
    json!({"deliver_subject": inbox, "flow_control": true, "idle_heartbeat": 10 * MINUTE})
}

/// A client with a watcher, which has delivered one message.
async fn watching(server: &TestServer) -> Wire {
    let mut wire = asking(server).await;
    wire.wait_for_stream("ORDERS").await;
    wire.create_consumer("watcher", watcher_config("inbox")).await;
    wire.send("SUB inbox 1\r\n").await;
    assert!(wire.message().await.line.starts_with("HMSG orders.first "));
    wire
}

async fn with_one_order(server: &TestServer) -> Wire {
    let mut wire = asking(server).await;
    wire.create_orders(json!({})).await;
    wire.publish("orders.first", "X: y").await;
    wire
}

/// Subscribes again, as libraries do, and expects the second message as the second delivery.
async fn assert_goes_on(server: &TestServer, writer: &mut Wire) {
    let mut again = server.client().await;
    again.send("SUB inbox 1\r\n").await;
    assert_eq!(again.message().await.header("Nats-Last-Consumer"), Some("1"));
    writer.publish("orders.second", "X: y").await;
    let next = again.message().await;
    assert!(
        next.answer_subject().starts_with("$JS.ACK.ORDERS.watcher.1.2.2."),
        "{next:?}"
    );
}

#[tokio::test]
async fn a_watcher_goes_on_at_its_node_after_a_restart() {
    let server = TestServer::single().await;
    drop(with_one_order(&server).await);
    drop(watching(&server).await);
    let lab = server.lab.clone();
    server.stop.cancel();
    server.serving.await.unwrap().unwrap();
    server.node.shutdown().await;
    let server = TestServer::serve(lab.clone(), lab.start("a", &[]).await, Access::open(), |_| {});
    assert_goes_on(&server, &mut asking(&server).await).await;
}

#[tokio::test]
async fn a_watcher_goes_on_at_another_node_when_its_node_stops() {
    let [a, b, c] = TestServer::three().await;
    let mut writer = with_one_order(&a).await;
    asking(&c).await.wait_for_stream("ORDERS").await;
    let _watcher = watching(&b).await;
    b.stop.cancel();
    assert_goes_on(&c, &mut writer).await;
}

#[tokio::test]
async fn the_deputy_announces_the_watchers_of_a_node_that_could_not() {
    let [a, b, c] = TestServer::three().await;
    let mut writer = with_one_order(&a).await;
    let mut observer = c.client().await;
    observer.carry_out("SUB system.$bw.nats_readers.c 1\r\n").await;
    let _watcher = watching(&b).await;
    while !observer.message().await.payload.contains(r#""deliveries":1"#) {}
    b.serving.abort();
    b.node.shutdown().await;
    eventually("b is gone", async || c.node.members().len() == 2).await;
    assert_goes_on(&a, &mut writer).await;
}

#[tokio::test]
async fn a_stop_ends_waiting_pulls_with_the_number_of_their_missing_messages() {
    let server = TestServer::single().await;
    let mut wire = with_one_order(&server).await;
    wire.create_billing().await;
    let ordered = json!({"ack_policy": "none", "mem_storage": true, "num_replicas": 1, "inactive_threshold": MINUTE});
    wire.create_consumer("ordered", ordered).await;
    for consumer in ["ORDERS.billing", "ORDERS.ordered"] {
        wire.pull(consumer, r#"{"batch":10}"#).await;
        assert!(wire.message().await.line.starts_with("HMSG orders.first "));
    }
    server.stop.cancel();
    assert_eq!(wire.next_info().await["ldm"], true);
    for _ in 0..2 {
        let status = wire.message().await;
        assert!(format!("{status:?}").contains("409 Server Shutdown"), "{status:?}");
        assert_eq!(status.header("Nats-Pending-Messages"), Some("9"));
    }
}

#[tokio::test]
async fn a_connection_has_10_000_watchers_and_is_refused_a_further_one() {
    const MOST: usize = 10_000;
    let server = TestServer::single().await;
    let mut wire = asking(&server).await;
    wire.create_orders(json!({})).await;
    let request = |nth: usize| {
        let mut config = watcher_config(&format!("inbox.{nth}"));
        config["filter_subject"] = format!("orders.{nth}").into();
        json!({"config": config})
    };
    for first in (0..MOST).step_by(100) {
        for nth in first..first + 100 {
            wire.send(&format!("SUB inbox.{nth} {}\r\n", nth + 10)).await;
            wire.request("$JS.API.CONSUMER.CREATE.ORDERS", &request(nth).to_string())
                .await;
        }
        for _ in 0..100 {
            assert_eq!(wire.json().await["error"], Value::Null);
        }
    }
    wire.expect_error("CONSUMER.CREATE.ORDERS", &request(MOST), 10026).await;
    let mut writer = asking(&server).await;
    for nth in [0, MOST - 1] {
        writer.publish(&format!("orders.{nth}"), "X: y").await;
        assert!(wire.message().await.line.starts_with(&format!("HMSG orders.{nth} ")));
    }
}

#[tokio::test]
async fn a_named_consumer_without_acknowledgements_is_found_at_every_node() {
    let [a, b, _c] = TestServer::three().await;
    let (mut home, mut away) = (with_one_order(&a).await, asking(&b).await);
    let config = json!({"ack_policy": "none", "mem_storage": true, "inactive_threshold": 10 * MINUTE});
    home.create_consumer("tail", config).await;
    away.ask_until("CONSUMER.INFO.ORDERS.tail", |info| info["num_pending"] == 1)
        .await;
    away.pull("ORDERS.tail", ONE).await;
    assert!(away.message().await.line.starts_with("HMSG orders.first "));
}
