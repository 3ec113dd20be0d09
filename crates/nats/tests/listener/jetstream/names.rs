//! Subjects and the names of streams are those that clients have chosen.

use bellwether::work::{GroupName, GroupSettings};
use bellwether::{Instance, Pattern};
use bellwether_tests::embedded::wait_until_linked;
use serde_json::{Value, json};

use super::{ONE, asking, with_orders};
use crate::test_server::TestServer;
use crate::wire::Wire;

async fn names(wire: &mut Wire, request: Value) -> Value {
    wire.ask("STREAM.NAMES", &request).await["streams"].take()
}

#[tokio::test]
async fn an_instance_is_found_as_a_stream_only_while_it_has_a_consumer() {
    let server = TestServer::single().await;
    let mut wire = asking(&server).await;
    for name in ["EVENTS", "METRICS", "ALERTS"] {
        wire.expect_error(&format!("STREAM.INFO.{name}"), &Value::Null, 10059)
            .await;
    }
    let config = json!({"config": {"durable_name": "pager", "ack_policy": "explicit"}});
    wire.ask("CONSUMER.CREATE.ALERTS.pager", &config).await;
    let archive = GroupSettings::new(Instance::Events, [Pattern::new("orders:*").unwrap()]);
    server
        .node
        .set_group(&GroupName::new("archive").unwrap(), archive)
        .unwrap();
    for name in ["EVENTS", "ALERTS"] {
        let info = wire.ask(&format!("STREAM.INFO.{name}"), &Value::Null).await;
        assert_eq!(info["state"]["consumer_count"], 1, "{info}");
    }
    wire.ask("CONSUMER.DELETE.ALERTS.pager", &Value::Null).await;
    for name in ["METRICS", "ALERTS"] {
        wire.expect_error(&format!("STREAM.INFO.{name}"), &Value::Null, 10059)
            .await;
    }
}

#[tokio::test]
async fn a_stream_takes_the_place_of_an_unused_instance_and_has_only_its_subjects() {
    let server = TestServer::single().await;
    let mut wire = asking(&server).await;
    assert_eq!(names(&mut wire, Value::Null).await, json!([]));
    assert_eq!(
        names(&mut wire, json!({"subject": "events.a"})).await,
        json!(["EVENTS"])
    );
    wire.create_stream("EVENTS", "events.>").await;
    wire.create_orders(json!({})).await;
    wire.carry_out("SUB service 1\r\n").await;
    wire.request("service", "asked").await;
    wire.expect_message("MSG service 1 r", "asked").await;
    for (subject, stream) in [("events.new", "EVENTS"), ("orders.new", "ORDERS")] {
        assert_eq!(wire.publish(subject, "X: y").await, json!({"stream": stream, "seq": 1}));
        assert_eq!(names(&mut wire, json!({"subject": subject})).await, json!([stream]));
    }
    assert_eq!(
        wire.ask("STREAM.INFO.EVENTS", &Value::Null).await["state"]["messages"],
        1
    );
    // An instance with a consumer is in use.
    let config = json!({"config": {"durable_name": "pager", "ack_policy": "explicit"}});
    assert_eq!(wire.ask("CONSUMER.CREATE.ALERTS.pager", &config).await["name"], "pager");
    assert_eq!(
        names(&mut wire, Value::Null).await,
        json!(["EVENTS", "ORDERS", "ALERTS"])
    );
}

#[tokio::test]
async fn any_name_gets_a_home() {
    let [a, b, _c] = TestServer::three().await;
    let (mut wire, mut other) = (asking(&a).await, asking(&b).await);
    let long = "N".repeat(200);
    for (at, name) in ["größe", "gr__e", "a\"b:c", &long].into_iter().enumerate() {
        wire.create_stream(name, &format!("s{at}")).await;
        other.wait_for_stream(name).await;
        assert_eq!(
            other.publish(&format!("s{at}"), "X: y").await,
            json!({"stream": name, "seq": 1})
        );
        let config = json!({"config": {"durable_name": "zähler", "ack_policy": "explicit"}});
        let created = other.ask(&format!("CONSUMER.CREATE.{name}.zähler"), &config).await;
        assert_eq!(created["stream_name"], name, "{created}");
        other.pull(&format!("{name}.zähler"), ONE).await;
        let message = other.message().await;
        other.acknowledge(&message).await;
    }
}

#[tokio::test]
async fn a_stream_takes_subjects_that_are_too_long_for_a_topic() {
    let server = TestServer::single().await;
    let mut wire = asking(&server).await;
    wire.create_orders(json!({})).await;
    let subjects = [
        format!("orders.{}", "k".repeat(1500)),
        format!("orders{}", ".a".repeat(40)),
    ];
    wire.create_billing().await;
    for (at, subject) in subjects.iter().enumerate() {
        assert_eq!(wire.publish(subject, "X: y").await["seq"], at + 1);
        let found = wire
            .ask("STREAM.MSG.GET.ORDERS", &json!({"last_by_subj": subject}))
            .await;
        assert_eq!(found["message"]["subject"], *subject, "{found}");
        wire.pull("ORDERS.billing", ONE).await;
        let message = wire.message().await;
        assert!(message.line.starts_with(&format!("HMSG {subject} 9 ")), "{message:?}");
        assert_eq!(message.headers, "NATS/1.0\r\nX: y\r\n\r\n");
    }
    let info = wire.ask("STREAM.INFO.ORDERS", &json!({"subjects_filter": ">"})).await;
    assert_eq!(info["state"]["subjects"], json!({&subjects[0]: 1, &subjects[1]: 1}));
    let refused = wire.publish(&format!("orders.{}", "k".repeat(2100)), "X: y").await;
    assert!(
        refused["error"]["description"].as_str().unwrap().contains("2048 bytes"),
        "{refused}"
    );
}

#[tokio::test]
async fn with_own_subjects_the_instances_lie_below_a_prefix_and_nothing_is_added_or_removed() {
    let own = TestServer::start("a", &[], |settings| settings.own_subjects = true).await;
    let usual = TestServer::start("b", &[&own], |_| {}).await;
    wait_until_linked([&own.node, &usual.node]).await;
    let mut wire = asking(&own).await;
    wire.expect_error("STREAM.INFO.EVENTS", &Value::Null, 10059).await;
    wire.carry_out("SUB metrics.> 1\r\nSUB $BW.alerts.> 2\r\n").await;
    usual.publish(Instance::Metrics, "cpu", "of the instance");
    usual.publish(Instance::Alerts, "disk", "full");
    let alert = wire.message().await;
    assert_eq!(
        (alert.line.split(' ').nth(1), &*alert.payload),
        (Some("$BW.alerts.disk"), "full")
    );
    assert_eq!(alert.header("Bellwether-Reporting-Node"), None);
    let block = "NATS/1.0\r\nNats-Msg-Id: 7\r\n\r\n";
    for _ in 0..2 {
        wire.send(&format!("HPUB metrics.cpu {0} {0}\r\n{block}\r\n", block.len()))
            .await;
        let message = wire.message().await;
        assert_eq!((&*message.line, &*message.headers), ("HMSG metrics.cpu 1", block));
    }
    let audit = json!({"name": "AUDIT", "subjects": ["audit.>", "security.>", "plain"]});
    assert_eq!(wire.ask("STREAM.CREATE.AUDIT", &audit).await["did_create"], true);
    assert_eq!(wire.publish("security.login", "X: y").await["seq"], 1);
    assert_eq!(
        wire.publish("security.login", "Nats-TTL: 5").await["error"]["err_code"],
        10166
    );
}

#[tokio::test]
async fn a_request_that_is_not_supported_gets_the_reason() {
    let server = TestServer::single().await;
    let mut wire = with_orders(&server, 0).await;
    let refused = wire.ask("STREAM.SNAPSHOT.ORDERS", &Value::Null).await;
    assert_eq!(
        refused["error"]["description"],
        "the request `STREAM.SNAPSHOT.ORDERS` is not supported"
    );
}

#[tokio::test]
async fn a_message_that_is_only_traced_is_reported_and_not_stored() {
    let server = TestServer::single().await;
    let mut wire = with_orders(&server, 0).await;
    let block = "NATS/1.0\r\nNats-Trace-Dest: r\r\nNats-Trace-Only: true\r\n\r\n";
    wire.send(&format!("HPUB orders.1 {0} {0}\r\n{block}\r\n", block.len()))
        .await;
    assert_eq!(wire.json().await["events"][1]["stream"], "ORDERS");
    assert_eq!(wire.publish("orders.1", "X: y").await["seq"], 1);
}

#[tokio::test]
async fn a_subject_that_is_too_long_for_its_instance_gets_the_reason() {
    let server = TestServer::single().await;
    asking(&server).await.create_stream("EVENTS", "events.>").await;
    for rest in ["k".repeat(300), ["a"; 20].join(".")] {
        let refused = asking(&server).await.publish(&format!("events.{rest}"), "X: y").await;
        assert!(
            refused["error"]["description"].as_str().unwrap().contains("240 bytes"),
            "{refused}"
        );
    }
}
