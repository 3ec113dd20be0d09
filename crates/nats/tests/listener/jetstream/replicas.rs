//! Streams with copies on other nodes.

use bellwether::streams::{SetOptions, StreamName};
use bellwether_tests::json::AssertHas;
use serde_json::{Value, json};

use super::asking;
use crate::test_server::TestServer;

#[tokio::test]
async fn replicas_are_the_home_and_its_copies() {
    let [a, _b, _c] = TestServer::three().await;
    let mut wire = asking(&a).await;
    for (settings, code) in [
        (json!({"name": "A", "num_replicas": 4}), 10005),
        (json!({"name": "A", "num_replicas": 6}), 10052),
        (json!({"name": "A", "num_replicas": -1}), 10052),
        (json!({"name": "A", "metadata": {"home": "nobody"}}), 10052),
    ] {
        wire.expect_error("STREAM.CREATE.A", &settings, code).await;
    }
    wire.create_orders(json!({"num_replicas": 3, "metadata": {"home": "b"}}))
        .await;
    assert_eq!(wire.publish("orders.1", "X: y").await["seq"], 1);
    let are_current = |info: &Value| {
        let replicas = info["cluster"]["replicas"].as_array().into_iter().flatten();
        let mut current: Vec<_> = replicas
            .filter(|replica| replica["current"] == true)
            .map(|replica| replica["name"].as_str())
            .collect();
        current.sort_unstable();
        info["cluster"]["leader"] == "b" && current == [Some("a"), Some("c")]
    };
    wire.ask_until("STREAM.INFO.ORDERS", are_current).await;
    let consumer =
        |replicas: u64| json!({"durable_name": "billing", "ack_policy": "explicit", "num_replicas": replicas});
    wire.expect_error("CONSUMER.CREATE.ORDERS.billing", &json!({"config": consumer(4)}), 10126)
        .await;
    wire.create_consumer("billing", consumer(3)).await;

    let (streams, orders) = (a.node.streams(), StreamName::new("ORDERS").unwrap());
    let mut settings = streams.get(&orders).unwrap().settings;
    assert_eq!(settings.copies, 2);
    settings.copies = 1;
    streams
        .set_with(&orders, settings, SetOptions::default())
        .await
        .unwrap();
    let mut config = wire.ask("STREAM.INFO.ORDERS", &Value::Null).await["config"].take();
    config.assert_has(json!({"num_replicas": 2}));
    config["metadata"]["home"] = "c".into();
    wire.expect_error("STREAM.UPDATE.ORDERS", &config, 10052).await;
}
