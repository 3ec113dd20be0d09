//! Streams, single messages of them, and the answers to publishers.

use std::time::Duration;

use bellwether::streams::{Append, Bucket, Expect, ReadStream, StreamName};
use bellwether::{Delivery, Instance, Pattern};
use bellwether_message::bucket::sets_value;
use bellwether_tests::deadline::soon;
use bellwether_tests::embedded::{draft, wait_until_linked};
use bellwether_tests::json::{AssertHas, with};
use serde_json::{Value, json};
use tokio::sync::oneshot;

use super::{ONE, asking, with_orders};
use crate::test_server::TestServer;
use crate::wire::Wire;

#[tokio::test]
async fn a_stream_numbers_its_messages_and_each_can_be_found() {
    let server = TestServer::single().await;
    let mut wire = with_orders(&server, 2).await;
    let info = wire
        .ask("STREAM.INFO.ORDERS", &json!({"subjects_filter": "orders.1"}))
        .await;
    info["state"].assert_has(json!({
        "messages": 2, "first_seq": 1, "last_seq": 2, "num_deleted": 0, "num_subjects": 2, "subjects": {"orders.1": 1}
    }));
    let names = wire.ask("STREAM.NAMES", &json!({"subject": "orders.7"})).await;
    assert_eq!(names["streams"], json!(["ORDERS"]));
    let all = wire.ask("STREAM.NAMES", &Value::Null).await;
    assert_eq!((&all["total"], &all["streams"][0]), (&json!(1), &json!("ORDERS")));
    for (request, subject, payload) in [
        (json!({"seq": 2}), "orders.1", "MQ=="),
        (json!({"last_by_subj": "orders.0"}), "orders.0", "MA=="),
        (json!({"next_by_subj": "orders.*"}), "orders.0", "MA=="),
        (json!({"seq": 2, "next_by_subj": "orders.*"}), "orders.1", "MQ=="),
    ] {
        let found = wire.ask("STREAM.MSG.GET.ORDERS", &request).await;
        found["message"].assert_has(json!({"subject": subject, "data": payload}));
    }
    wire.request("$JS.API.DIRECT.GET.ORDERS.orders.1", "").await;
    let direct = wire.message().await;
    assert_eq!(
        (
            direct.header("Nats-Subject"),
            direct.header("Nats-Sequence"),
            &*direct.payload
        ),
        (Some("orders.1"), Some("2"), "1")
    );
    for is_duplicate in [None, Some(true)] {
        let answer = wire.publish("orders.9", "Nats-Msg-Id: once").await;
        answer.assert_has(json!({"seq": 3}));
        assert_eq!(answer["duplicate"].as_bool(), is_duplicate, "{answer}");
    }
    // What is only published is there before the next answer.
    wire.send("PUB orders.10 1\r\nx\r\n").await;
    assert_eq!(wire.publish("orders.9", "X: y").await["seq"], 5);
    let deleted = wire.ask("STREAM.MSG.DELETE.ORDERS", &json!({"seq": 4})).await;
    assert_eq!(deleted["success"], true, "{deleted}");
    let purged = wire
        .ask("STREAM.PURGE.ORDERS", &json!({"filter": "orders.*", "keep": 1}))
        .await;
    assert_eq!(purged["purged"], 3, "{purged}");
    let info = wire.ask("STREAM.INFO.ORDERS", &Value::Null).await;
    info["state"].assert_has(json!({"messages": 1, "first_seq": 5, "last_seq": 5}));
    // Requests to an instance still go to those that answer there.
    wire.send("SUB events.ask 3\r\nPUB events.ask r 0\r\n\r\n").await;
    assert!(wire.message().await.line.starts_with("HMSG events.ask 3 r"));
    wire.delete("STREAM.DELETE.ORDERS").await;
    wire.request("orders.1", "").await;
    wire.expect_status("503").await;
}

#[tokio::test]
async fn what_a_stream_cannot_do_is_refused_with_its_reason() {
    let server = TestServer::single().await;
    let mut wire = with_orders(&server, 2).await;
    for (request, payload, code) in [
        ("STREAM.INFO.NONE", Value::Null, 10059),
        (
            "STREAM.CREATE.ORDERS",
            json!({"name": "ORDERS", "subjects": ["others"]}),
            10058,
        ),
        ("STREAM.CREATE.B", json!({"name": "B", "subjects": ["orders.x"]}), 10065),
        ("STREAM.CREATE.B", json!({"name": "B", "max_age": 5}), 10052),
        (
            "STREAM.CREATE.B",
            json!({"name": "B", "mirror": {"name": "ORDERS"}}),
            10052,
        ),
        ("STREAM.CREATE.B", json!({"name": "B", "num_replicas": 3}), 10074),
        ("STREAM.UPDATE.B", json!({"name": "B"}), 10059),
        ("STREAM.MSG.GET.ORDERS", json!({"seq": 7}), 10037),
        ("STREAM.MSG.DELETE.ORDERS", json!({"seq": 7}), 10037),
        ("STREAM.MSG.GET.ORDERS", json!({}), 10003),
        ("STREAM.DELETE.ALERTS", Value::Null, 10003),
        ("STREAM.PURGE.ALERTS", Value::Null, 10003),
        ("CONSUMER.INFO.ORDERS.none", Value::Null, 10014),
        (
            "CONSUMER.CREATE.ORDERS.x",
            json!({"config": {"filter_subject": "alerts.a"}}),
            10093,
        ),
        (
            "CONSUMER.CREATE.ORDERS.x",
            json!({"config": {"filter_subjects": ["orders.1", ""]}}),
            10139,
        ),
    ] {
        wire.expect_error(request, &payload, code).await;
    }
    for (header, code) in [
        ("Nats-Expected-Stream: OTHER", 10060),
        ("Nats-Expected-Last-Sequence: 1", 10071),
        ("Nats-Expected-Last-Msg-Id: x", 10070),
        ("Nats-Rollup: sub", 10111),
    ] {
        let refused = wire.publish("orders.9", header).await;
        assert_eq!(refused["error"]["err_code"], code, "{refused}");
    }
    let full = json!({"name": "FULL", "max_msgs": 1, "max_msg_size": 40, "discard": "new"});
    let created = wire.ask("STREAM.CREATE.FULL", &full).await;
    created["config"].assert_has(json!({"max_msgs": 1, "discard": "new", "subjects": ["FULL"]}));
    for (header, code) in [
        ("X: y", Value::Null),
        ("X: y", json!(10077)),
        (&"X: y".repeat(9), json!(10054)),
    ] {
        let answer = wire.publish("FULL", header).await;
        assert_eq!(answer["error"]["err_code"], code, "{answer}");
    }
}

/// A client of a node whose instance `alerts` has a consumer. So it stays a view when a client creates `ALERTS`.
async fn with_used_alerts(server: &TestServer) -> Wire {
    let mut wire = asking(server).await;
    let config = json!({"config": {"durable_name": "pager", "ack_policy": "explicit"}});
    assert_eq!(wire.ask("CONSUMER.CREATE.ALERTS.pager", &config).await["name"], "pager");
    wire
}

#[tokio::test]
async fn messages_are_kept_where_their_view_is_to_be() {
    let server = TestServer::single().await;
    let mut wire = with_used_alerts(&server).await;
    for storage in ["memory", "file"] {
        let stream = json!({"name": "ALERTS", "subjects": ["alerts.>"], "storage": storage});
        let created = wire.ask("STREAM.CREATE.ALERTS", &stream).await;
        assert_eq!(created["config"]["storage"], storage, "{created}");
        wire.request("alerts.disk", "x").await;
        assert!(wire.message().await.payload.contains(r#""seq":"#));
        assert_eq!(server.node.is_on_disk(Instance::Alerts), storage == "file");
    }
}

#[tokio::test]
async fn a_view_that_cannot_be_on_disk_is_refused_if_a_client_insists() {
    let server = TestServer::single().await;
    let mut wire = with_used_alerts(&server).await;
    // Not even root can create a folder in a file.
    std::fs::write(server.node.data_dir().join("feeds"), "").unwrap();
    let stream = json!({"name": "ALERTS", "subjects": ["alerts.>"]});
    let on_disk = with(stream.clone(), &json!({"storage": "file"}));
    wire.expect_error("STREAM.CREATE.ALERTS", &on_disk, 10052).await;
    let created = wire.ask("STREAM.CREATE.ALERTS", &stream).await;
    assert_eq!(created["config"]["storage"], "memory", "{created}");
}

#[tokio::test]
async fn a_publisher_is_answered_when_its_message_is_refused() {
    let server = TestServer::single().await;
    let mut wire = with_orders(&server, 0).await;
    let long = format!("X: {}", "x".repeat(5000));
    for (headers, reason) in [("Nats-TTL: 500ms", "at least one second"), (&long, "5005 bytes")] {
        let answer = wire.publish("orders.1", headers).await;
        let why = answer["error"]["description"].as_str().unwrap();
        assert!(why.contains(reason), "{answer}");
        let error = wire.line().await;
        assert!(
            error.starts_with("-ERR 'Permissions Violation for Publish to \"orders.1\": "),
            "{error}"
        );
    }
}

#[tokio::test]
async fn a_stream_has_only_messages_since_it_was_created() {
    let server = TestServer::single().await;
    let mut wire = asking(&server).await;
    wire.carry_out("PUB orders.1 3\r\nold\r\n").await;
    // The stream is created in a later millisecond.
    tokio::time::sleep(Duration::from_millis(5)).await;
    wire.create_stream("ORDERS", "orders.*").await;
    for request in [
        json!({"last_by_subj": "orders.1"}),
        json!({"seq": 1, "next_by_subj": "orders.1"}),
    ] {
        wire.expect_error("STREAM.MSG.GET.ORDERS", &request, 10037).await;
    }
    for ack_policy in ["none", "explicit"] {
        for begin in [
            json!({"deliver_policy": "last"}),
            json!({"deliver_policy": "by_start_sequence", "opt_start_seq": 1}),
            json!({"deliver_policy": "by_start_time", "opt_start_time": "2025-01-01T00:00:00Z"}),
        ] {
            let name = format!("{ack_policy}-{}", begin["deliver_policy"].as_str().unwrap());
            let mut config = begin;
            config["ack_policy"] = ack_policy.into();
            let created = wire.create_consumer(&name, config).await;
            assert_eq!(created["num_pending"], 0, "{created}");
            wire.pull(&format!("ORDERS.{name}"), ONE).await;
        }
    }
    wire.send("PUB orders.1 3\r\nnew\r\n").await;
    for _ in 0..6 {
        assert_eq!(wire.message().await.payload, "new");
    }
}

/// A node that has just started is in the same position: the stream exists, and it does not know that.
#[tokio::test]
async fn a_condition_that_no_node_has_checked_keeps_its_message_out_of_streams() {
    let server = TestServer::single().await;
    let mut wire = asking(&server).await;
    wire.carry_out("SUB events.orders.> 1\r\n").await;
    let block = "NATS/1.0\r\nNats-Expected-Last-Subject-Sequence: 7\r\n\r\n";
    let pattern = [Pattern::new("orders:*").unwrap()];
    let (mut published, _) = server.node.subscribe(Instance::Events, pattern).await.unwrap();
    wire.send(&format!("HPUB events.orders.1 {0} {0}\r\n{block}\r\n", block.len()))
        .await;
    assert_eq!(wire.message().await.header("unchecked-condition"), Some("true"));
    let Some(Delivery::Message(unchecked)) = soon("the message", published.next()).await else {
        panic!("the message is published")
    };

    wire.carry_out("UNSUB 1\r\n").await;
    wire.create_orders(json!({"subjects": ["events.orders.>"]})).await;
    server.node.publish(Instance::Events, &unchecked.to_draft()).unwrap();
    let plain = server
        .node
        .publish(Instance::Events, &draft("orders:2", "plain"))
        .unwrap();
    let orders = StreamName::new("ORDERS").unwrap();
    server.node.streams().captured(&orders, &plain).await.unwrap();
    let info = wire.ask("STREAM.INFO.ORDERS", &Value::Null).await;
    assert_eq!(info["state"]["messages"], 1, "{info}");
}

#[tokio::test]
async fn a_publisher_can_expect_the_last_message_at_any_node() {
    let a = TestServer::single().await;
    let mut first = with_orders(&a, 0).await;
    let expected = |number: u64| format!("Nats-Expected-Last-Subject-Sequence: {number}");
    assert_eq!(first.publish("orders.1", &expected(0)).await["seq"], 1);
    let again = first.publish("orders.1", &expected(0)).await;
    assert_eq!(again["error"]["err_code"], 10071, "{again}");
    // Sent again because the answer was lost, it is a duplicate, although another message has followed.
    let keyed = format!("Nats-Msg-Id: k\r\n{}", expected(1));
    assert_eq!(first.publish("orders.1", &keyed).await["seq"], 2);
    assert_eq!(first.publish("orders.1", "X: y").await["seq"], 3);
    assert_eq!(first.publish("orders.1", &keyed).await["seq"], 2);

    let b = TestServer::start("b", &[&a], |_| {}).await;
    wait_until_linked([&a.node, &b.node]).await;
    let mut second = asking(&b).await;
    second.wait_for_stream("ORDERS").await;
    let refused = second.publish("orders.1", &expected(2)).await;
    assert_eq!(refused["error"]["err_code"], 10071, "{refused}");
    assert_eq!(second.publish("orders.1", &expected(3)).await["seq"], 4);
    assert_eq!(second.publish("orders.new", &expected(0)).await["seq"], 5);
    // A consumer that is created there works on the same messages.
    second.create_billing().await;
    let info = second.ask("CONSUMER.INFO.ORDERS.billing", &Value::Null).await;
    assert_eq!(info["num_pending"], 5, "{info}");
    second
        .pull("ORDERS.billing", r#"{"batch":5,"expires":60000000000}"#)
        .await;
    let mut messages = Vec::new();
    for number in 1..=5 {
        let message = second.message().await;
        let place = format!(".ORDERS.billing.1.{number}.");
        assert!(message.line.contains(&place), "{message:?}");
        messages.push(message);
    }
    for message in &messages {
        second.acknowledge(message).await;
    }
    let info = first.ask("CONSUMER.INFO.ORDERS.billing", &Value::Null).await;
    info.assert_has(json!({
        "num_pending": 0, "num_ack_pending": 0, "ack_floor": {"consumer_seq": 5, "stream_seq": 5},
        "delivered": {"consumer_seq": 5, "stream_seq": 5}
    }));
}

#[tokio::test]
async fn all_nodes_know_the_streams_of_their_clients() {
    let a = TestServer::single().await;
    let mut first = with_orders(&a, 1).await;
    let b = TestServer::start("b", &[&a], |_| {}).await;
    wait_until_linked([&a.node, &b.node]).await;
    let mut second = asking(&b).await;
    // One that was created before the other node had joined, and one that is created now.
    first.create_stream("NEW", "new").await;
    second.wait_for_stream("ORDERS").await;
    second.wait_for_stream("NEW").await;
}

/// What other clients set is there for NATS clients, and the other way round.
#[tokio::test]
async fn a_bucket_of_other_clients_is_one_for_nats_clients() {
    let server = TestServer::single().await;
    let bucket = Bucket::new("settings").unwrap();
    let streams = server.node.streams();
    let is_new = streams.set(bucket.stream(), bucket.settings(5).unwrap()).await;
    assert!(is_new.unwrap());
    let mut wire = asking(&server).await;
    let info = wire.ask("STREAM.INFO.KV_settings", &Value::Null).await;
    info["config"].assert_has(json!({
        "subjects": ["$KV.settings.>"], "max_msgs_per_subject": 5, "discard": "new", "allow_rollup_hdrs": true,
        "allow_direct": true
    }));
    wire.request("$KV.settings.ui.theme", "dark").await;
    assert_eq!(wire.message().await.payload, r#"{"stream":"KV_settings","seq":1}"#);
    let topic = bucket.topic("ui.theme").unwrap();
    let read = ReadStream::new([Pattern::from(topic)]).last_per_topic();
    let page = streams.read(bucket.stream(), &read).await.unwrap();
    assert_eq!(page.messages[0].envelope.payload(), b"dark");
    assert_eq!(
        wire.publish("$KV.settings.ui.theme", "KV-Operation: PURGE\r\nNats-Rollup: sub")
            .await["seq"],
        2
    );
    let page = streams.read(bucket.stream(), &read).await.unwrap();
    assert!(!sets_value(page.messages[0].envelope.head().headers()));
}

#[tokio::test]
async fn a_stream_republishes_what_it_has_stored() {
    let server = TestServer::single().await;
    let mut wire = asking(&server).await;
    for dest in ["a.>", "b.{{wildcard(1)}}", "alerts.>", "b.{{partition(3,1)}}", "b.>.c"] {
        let config = json!({"name": "A", "subjects": ["a.>"], "republish": {"src": "a.>", "dest": dest}});
        wire.expect_error("STREAM.CREATE.A", &config, 10052).await;
    }
    wire.create_orders(json!({"republish": {"src": "orders.*.eu.>", "dest": "eu.{{wildcard(1)}}.>"}}))
        .await;
    let mut reader = server.client().await;
    reader.carry_out("SUB eu.> 1\r\n").await;
    wire.publish("orders.a:b.eu.new.7", "X: y").await;
    wire.publish("orders.a.us.new", "X: y").await;
    wire.send("PUB orders.a:b.eu.new.7 2\r\nhi\r\n").await;
    for (number, before, payload) in [("1", "0", ""), ("3", "1", "hi")] {
        let message = reader.message().await;
        assert_eq!((&*message.line, &*message.payload), ("HMSG eu.a:b.new.7 1", payload));
        let headers = ["Nats-Subject", "Nats-Sequence", "Nats-Last-Sequence"].map(|name| message.header(name));
        assert_eq!(headers, ["orders.a:b.eu.new.7", number, before].map(Some));
    }
}

#[tokio::test]
async fn the_home_keeps_the_rules_of_a_stream_for_all_clients_and_for_what_is_published() {
    let a = TestServer::single().await;
    let b = TestServer::start("b", &[&a], |_| {}).await;
    wait_until_linked([&a.node, &b.node]).await;
    let (mut wire, streams, name) = (asking(&a).await, b.node.streams(), StreamName::new("LEDGER").unwrap());
    let append = async |text: &str| {
        let appended = streams
            .append(&name, Append::new(draft("ledger:1", text), Expect::Any))
            .await;
        appended.map(|appended| appended.last).map_err(|err| err.to_string())
    };
    let publish = async |text: &str| {
        let id = b.node.publish(Instance::Events, &draft("ledger:1", text)).unwrap();
        assert!(streams.captured(&name, &id).await.unwrap());
        streams.figures(&name).await.unwrap().messages
    };
    let open = json!({"name": "LEDGER", "subjects": ["events.ledger.*"], "max_msg_size": 5, "allow_rollup_hdrs": true});
    let mut config = with(open.clone(), &json!({"deny_purge": true, "deny_delete": true}));
    wire.ask("STREAM.CREATE.LEDGER", &config).await;
    assert_eq!(append("short").await, Ok(1));
    assert!(append("longer").await.unwrap_err().contains("up to 5"));
    assert_eq!((publish("longer").await, publish("short").await), (1, 2));
    let purged = streams.purge(&name, None, None).await.unwrap_err().to_string();
    assert!(purged.contains("`deny_purge`"), "{purged}");
    let removed = streams.remove_message(&name, 1).await.unwrap_err().to_string();
    assert!(removed.contains("`deny_delete`"), "{removed}");
    let rollup = wire.publish("events.ledger.1", "Nats-Rollup: sub").await;
    assert_eq!(rollup["error"]["err_code"], 10110, "{rollup}");
    wire.expect_error("STREAM.UPDATE.LEDGER", &open, 10052).await;

    // The messages are younger than this age now, or older: it removes none of them.
    config = with(
        config,
        &json!({"sealed": true, "max_age": 1_000_000_000, "max_msgs": 1}),
    );
    wire.ask("STREAM.UPDATE.LEDGER", &config).await["config"].assert_has(json!({"sealed": true}));
    assert!(append("late").await.unwrap_err().contains("sealed"));
    tokio::time::sleep(Duration::from_millis(1_500)).await;
    assert_eq!(publish("late").await, 2);
    let mut fewer = a.node.streams().get(&name).unwrap().settings;
    (fewer.extra, fewer.max_messages_per_topic) = (None, Some(1));
    assert!(
        streams
            .set(&name, fewer)
            .await
            .unwrap_err()
            .to_string()
            .contains("sealed")
    );
}

#[tokio::test]
async fn a_configuration_without_replicas_keeps_the_copies() {
    let a = TestServer::single().await;
    let b = TestServer::start("b", &[&a], |_| {}).await;
    wait_until_linked([&a.node, &b.node]).await;
    let (mut wire, config) = (asking(&b).await, json!({"name": "S", "num_replicas": 0}));
    let copied = with(config.clone(), &json!({"num_replicas": 2}));
    asking(&a).await.ask("STREAM.CREATE.S", &copied).await;
    for request in ["STREAM.CREATE.S", "STREAM.UPDATE.S"] {
        let answer = wire.ask(request, &config).await;
        assert_eq!(answer["config"]["num_replicas"], 2, "{answer}");
    }
    let alone = wire
        .ask("STREAM.UPDATE.S", &with(config, &json!({"num_replicas": 1})))
        .await;
    assert_eq!(alone["config"]["num_replicas"], 1, "{alone}");
}

#[tokio::test]
async fn subscribers_get_an_appended_payload_without_headers_unless_its_publisher_states_a_node() {
    let server = TestServer::single().await;
    let (mut wire, mut subscriber) = (with_orders(&server, 0).await, server.client().await);
    subscriber.carry_out("SUB orders.* 1\r\n").await;
    wire.request("orders.1", "x").await;
    assert_eq!(subscriber.message().await.header("Bellwether-Originating-Node"), None);
    wire.send("HPUB orders.1 r 47 48\r\nNATS/1.0\r\nBellwether-Originating-Node: till\r\n\r\nx\r\n")
        .await;
    let message = subscriber.message().await;
    assert_eq!(message.header("Bellwether-Originating-Node"), Some("till"));
    assert_eq!(message.header("origin-stated"), None);
}

/// The test occupies the only thread on which the stream could write, so no append is answered before the `PONG`.
#[test]
fn a_connection_is_read_on_while_1024_appends_are_unanswered() {
    const APPENDS: usize = 1024;
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.max_blocking_threads(1).enable_all();
    runtime.build().unwrap().block_on(async {
        let server = TestServer::single().await;
        let mut wire = with_orders(&server, 0).await;
        let ((occupied, is_occupied), (release, released)) = (oneshot::channel(), oneshot::channel::<()>());
        tokio::task::spawn_blocking(move || (occupied.send(()), released.blocking_recv()));
        soon("the thread is occupied", is_occupied).await.unwrap();
        wire.carry_out(&"PUB orders.1 r 1\r\nx\r\n".repeat(APPENDS)).await;
        drop(release);
        for _ in 0..APPENDS {
            assert_eq!(wire.json().await.get("error"), None);
        }
    });
}

/// Single appends are queued at once, but a rollup by a task.
#[tokio::test]
async fn appends_that_arrive_together_keep_their_order_around_a_rollup() {
    let server = TestServer::single().await;
    let mut wire = asking(&server).await;
    let config = json!({"name": "ORDERS", "subjects": ["orders.*"], "allow_rollup_hdrs": true});
    assert_eq!(wire.ask("STREAM.CREATE.ORDERS", &config).await.get("error"), None);
    let rollup = "HPUB orders.1 n.2 30 30\r\nNATS/1.0\r\nNats-Rollup: sub\r\n\r\n\r\n";
    let [first, third] = [1, 3].map(|number| format!("PUB orders.1 n.{number} 0\r\n\r\n"));
    wire.send(&format!("SUB n.* 1\r\n{first}{rollup}{third}")).await;
    for _ in 0..3 {
        let answer = wire.message().await;
        let stored: Value = serde_json::from_str(&answer.payload).unwrap();
        assert_eq!(answer.line, format!("MSG n.{} 1", stored["seq"]));
    }
}
