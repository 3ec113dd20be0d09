//! The deliveries of consumers.

use std::collections::BTreeSet;

use bellwether::work::{GroupBegin, GroupName, GroupSettings};
use bellwether::{Instance, Pattern};
use serde_json::{Value, json};

use super::{ONE, asking, with_orders};
use crate::test_server::TestServer;

#[tokio::test]
async fn a_consumer_hands_each_message_out_until_it_is_acknowledged() {
    let server = TestServer::single().await;
    let mut wire = with_orders(&server, 3).await;
    let config = json!({"durable_name": "billing", "ack_policy": "explicit", "ack_wait": 60_000_000_000_u64});
    let create = json!({"stream_name": "ORDERS", "config": config});
    for _ in 0..2 {
        let created = wire.ask("CONSUMER.DURABLE.CREATE.ORDERS.billing", &create).await;
        assert_eq!(created["name"], "billing", "{created}");
    }
    wire.ask_until("CONSUMER.INFO.ORDERS.billing", |info| info["num_pending"] == 3)
        .await;
    wire.pull("ORDERS.billing", r#"{"batch":2,"expires":60000000000}"#)
        .await;
    let (first, second) = (wire.message().await, wire.message().await);
    assert!(
        first.line.starts_with("MSG orders.0 9 $JS.ACK.ORDERS.billing.1.1.1."),
        "{first:?}"
    );
    assert_eq!((&*first.payload, &*second.payload), ("0", "1"));
    wire.acknowledge(&first).await;
    wire.answer(&second, "-NAK").await;
    wire.pull("ORDERS.billing", r#"{"batch":10,"no_wait":true}"#).await;
    let mut again = [wire.message().await, wire.message().await];
    again.sort_by(|one, other| one.payload.cmp(&other.payload));
    assert_eq!([&*again[0].payload, &*again[1].payload], ["1", "2"]);
    assert!(
        again[0].line.contains(".ORDERS.billing.2."),
        "the second delivery: {again:?}"
    );
    wire.expect_status("404 No Messages\r\n\r\n").await;
    wire.answer(&again[0], "+TERM cannot be paid").await;
    wire.answer(&again[1], "+ACK").await;
    wire.ask_until("CONSUMER.INFO.ORDERS.billing", |info| {
        info["num_pending"] == 0 && info["num_ack_pending"] == 0 && info["ack_floor"]["consumer_seq"] == 3
    })
    .await;
    // A waiting request ends with its consumer.
    wire.pull("ORDERS.billing", ONE).await;
    wire.sync().await;
    wire.delete("CONSUMER.DELETE.ORDERS.billing").await;
    wire.expect_status("409 Consumer Deleted").await;
    wire.pull("ORDERS.billing", "").await;
    wire.expect_status("503").await;
}

/// They are passed on in batches. The last ones count although nothing follows them.
#[tokio::test]
async fn acknowledgements_that_come_together_all_count_also_in_a_stream_that_was_created_again() {
    const MESSAGES: usize = 150;
    let server = TestServer::single().await;
    let mut working = asking(&server).await;
    for _ in 0..2 {
        let mut wire = with_orders(&server, MESSAGES).await;
        let config = json!({"durable_name": "billing", "ack_policy": "explicit", "ack_wait": 600_000_000_000_u64});
        wire.create_consumer("billing", config).await;
        let request = json!({"batch": MESSAGES, "expires": 60_000_000_000_u64});
        working.pull("ORDERS.billing", &request.to_string()).await;
        let mut answers = String::new();
        for _ in 0..MESSAGES {
            answers += &format!("PUB {} 4\r\n+ACK\r\n", working.message().await.answer_subject());
        }
        working.send(&answers).await;
        let is_done = |info: &Value| info["num_ack_pending"] == 0 && info["ack_floor"]["stream_seq"] == MESSAGES;
        wire.ask_until("CONSUMER.INFO.ORDERS.billing", is_done).await;
        wire.delete("STREAM.DELETE.ORDERS").await;
    }
}

/// Client libraries repeat the filter in the subject of the request.
#[tokio::test]
async fn a_durable_consumer_can_have_a_filter_with_wildcards() {
    let server = TestServer::single().await;
    let mut wire = asking(&server).await;
    for (subject, filter) in [("orders.*", "orders.*"), ("deep.>", "deep.1.2.3.4.5.6.7.8.9.*.>")] {
        wire.create_stream("ORDERS", subject).await;
        let config = json!({"durable_name": "billing", "ack_policy": "explicit", "filter_subject": filter});
        let create = json!({"stream_name": "ORDERS", "config": config});
        let created = wire
            .ask(&format!("CONSUMER.CREATE.ORDERS.billing.{filter}"), &create)
            .await;
        assert_eq!(created["config"]["filter_subject"], filter, "{created}");
        wire.expect_error("CONSUMER.CREATE.ORDERS.billing.orders.1", &create, 10131)
            .await;
        wire.delete("STREAM.DELETE.ORDERS").await;
    }
}

#[tokio::test]
async fn a_consumer_is_bound_while_a_client_has_subscribed() {
    let server = TestServer::single().await;
    let mut wire = with_orders(&server, 0).await;
    for (name, ack_policy) in [("reader", "none"), ("worker", "explicit")] {
        let config = json!({
            "ack_policy": ack_policy, "deliver_subject": name, "inactive_threshold": 60_000_000_000_u64
        });
        let created = wire.create_consumer(name, config).await;
        assert_eq!(created["push_bound"], false, "{created}");
        wire.send(&format!("SUB {name} 1\r\n")).await;
        let info = format!("CONSUMER.INFO.ORDERS.{name}");
        wire.ask_until(&info, |info| info["push_bound"] == true).await;
        wire.send("UNSUB 1\r\n").await;
    }
}

#[tokio::test]
async fn an_answer_can_count_for_all_messages_before_it() {
    let server = TestServer::single().await;
    let mut wire = with_orders(&server, 4).await;
    wire.create_consumer("all", json!({"durable_name": "all", "ack_policy": "all"}))
        .await;
    wire.pull("ORDERS.all", r#"{"batch":3,"expires":60000000000}"#).await;
    let messages = [wire.message().await, wire.message().await, wire.message().await];
    wire.acknowledge(&messages[1]).await;
    let info = wire.ask("CONSUMER.INFO.ORDERS.all", &Value::Null).await;
    assert_eq!(
        (&info["num_ack_pending"], &info["num_pending"]),
        (&json!(1), &json!(1)),
        "{info}"
    );
}

#[tokio::test]
async fn a_consumer_can_begin_with_the_last_message_of_each_subject_and_leave_out_payloads() {
    let server = TestServer::single().await;
    let mut wire = with_orders(&server, 2).await;
    for payload in ["old", "new"] {
        wire.request("orders.0", payload).await;
        wire.message().await;
    }
    for (name, ack_policy) in [("reader", "none"), ("worker", "explicit")] {
        let config = json!({"ack_policy": ack_policy, "deliver_policy": "last_per_subject", "headers_only": true});
        let created = wire.create_consumer(name, config).await;
        assert_eq!(created["num_pending"], 2, "{created}");
        wire.pull(&format!("ORDERS.{name}"), r#"{"batch":2,"expires":60000000000}"#)
            .await;
        for (subject, size) in [("orders.1", "1"), ("orders.0", "3")] {
            let message = wire.message().await;
            assert!(message.line.starts_with(&format!("HMSG {subject} ")), "{message:?}");
            assert_eq!((message.header("Nats-Msg-Size"), &*message.payload), (Some(size), ""));
        }
    }
}

#[tokio::test]
async fn a_consumer_that_is_deleted_can_be_created_again_at_once() {
    let server = TestServer::single().await;
    let mut wire = asking(&server).await;
    for subject in ["orders", "alerts.orders"] {
        wire.create_stream("ORDERS", subject).await;
        wire.create_billing().await;
        wire.send(&format!("PUB {subject} 1\r\na\r\n")).await;
        wire.pull("ORDERS.billing", ONE).await;
        let message = wire.message().await;
        assert_eq!(message.payload, "a", "{message:?}");
        wire.acknowledge(&message).await;
        wire.delete("STREAM.DELETE.ORDERS").await;
    }
}

/// Client libraries reconnect when the connection ends. After `409 Consumer Deleted`, some never ask again.
#[tokio::test]
async fn a_consumer_is_not_reported_as_deleted_when_its_node_stops() {
    let server = TestServer::single().await;
    let mut wire = with_orders(&server, 0).await;
    wire.create_billing().await;
    wire.pull("ORDERS.billing", ONE).await;
    wire.sync().await;
    server.node.shutdown().await;
    wire.expect("").await;
}

#[tokio::test]
async fn a_consumer_pushes_to_its_subscribers_and_continues_where_they_want() {
    let server = TestServer::single().await;
    let mut wire = with_orders(&server, 3).await;
    let reader = json!({
        "ack_policy": "none", "deliver_subject": "push", "flow_control": true, "idle_heartbeat": 100_000_000
    });
    let create = json!({"stream_name": "ORDERS", "config": reader});
    let created = wire.ask("CONSUMER.CREATE.ORDERS", &create).await;
    assert_eq!(created["num_pending"], 3, "{created}");
    wire.send("SUB push 1\r\n").await;
    let mut numbers = Vec::new();
    while numbers.len() < 3 {
        let message = wire.message().await;
        if message.headers.contains("100 Idle Heartbeat") {
            continue;
        }
        let number = numbers.len() as u64;
        assert_eq!(message.payload, number.to_string());
        let tokens = message.answer_subject().split('.').skip(5);
        let tokens: Vec<u64> = tokens.map(|token| token.parse().unwrap()).collect();
        let [sequence, counted, _, pending] = tokens[..] else {
            panic!("{tokens:?}")
        };
        assert_eq!((counted, pending), (number + 1, 2 - number));
        numbers.push(sequence);
    }
    assert!(numbers.is_sorted(), "{numbers:?}");
    wire.expect_status("100 Idle Heartbeat\r\nNats-Last-Consumer: 3\r\n")
        .await;
    wire.send("UNSUB 1\r\nPING\r\n").await;
    while wire.line().await != "PONG" {}
    // The next consumer begins after the second message, as libraries do that have lost the connection.
    let later = json!({"ack_policy": "none", "deliver_policy": "by_start_sequence", "opt_start_seq": numbers[1] + 1});
    wire.create_consumer("later", later).await;
    wire.pull("ORDERS.later", "").await;
    assert_eq!(wire.message().await.payload, "2");
    // One that acknowledges begins there, too, although the group behind it begins with all messages of a millisecond.
    let exact = json!({"ack_policy": "explicit", "deliver_policy": "by_start_sequence", "opt_start_seq": numbers[1]});
    wire.create_consumer("exact", exact).await;
    wire.pull("ORDERS.exact", "").await;
    let first = wire.message().await;
    assert_eq!(first.payload, "1");
    wire.acknowledge(&first).await;
    // One that acknowledges, for a queue group that had subscribed before.
    wire.send("SUB work workers 2\r\n").await;
    let worker =
        json!({"durable_name": "w", "ack_policy": "explicit", "deliver_subject": "work", "deliver_group": "workers"});
    let create = json!({"stream_name": "ORDERS", "config": worker}).to_string();
    wire.request("$JS.API.CONSUMER.DURABLE.CREATE.ORDERS.w", &create).await;
    let mut got = BTreeSet::new();
    while got.len() < 4 {
        let message = wire.message().await;
        if message.line.contains("$JS.ACK") {
            wire.answer(&message, "+ACK").await;
            got.insert(message.payload);
        } else {
            got.insert("created".to_owned());
        }
    }
    wire.ask_until("CONSUMER.INFO.ORDERS.w", |info| {
        info["num_ack_pending"] == 0 && info["push_bound"] == true
    })
    .await;
}

#[tokio::test]
async fn a_work_group_of_another_protocol_can_be_worked_on_but_not_deleted() {
    let server = TestServer::single().await;
    let mut wire = with_orders(&server, 0).await;
    let group = GroupName::new("mail").unwrap();
    let patterns = ["letters:*", "$nats:orders:*"].map(|pattern| Pattern::new(pattern).unwrap());
    let settings = GroupSettings::new(Instance::Events, patterns);
    server.node.set_group(&group, settings).unwrap();
    wire.send("PUB orders.1 1\r\na\r\nPUB events.letters.new 1\r\nb\r\n")
        .await;
    for expected in ["orders.1", "events.letters.new"] {
        wire.pull("EVENTS.mail", "").await;
        let message = wire.message().await;
        let line = format!("MSG {expected} 9 $JS.ACK._.");
        assert!(message.line.contains(&line), "{message:?}");
        wire.answer(&message, "+ACK").await;
    }
    // No other stream has it, whatever its name.
    wire.pull("ORDERS.mail", "").await;
    wire.expect_status("503").await;
    wire.expect_error("CONSUMER.DELETE.EVENTS.mail", &Value::Null, 403)
        .await;
    wire.create_stream("EVENTS", "events.>").await;
    wire.delete("STREAM.DELETE.EVENTS").await;
    assert!(server.node.group(&group).is_some());
}

#[tokio::test]
async fn the_work_group_of_a_webhook_is_no_consumer() {
    let server = TestServer::single().await;
    let mut wire = with_orders(&server, 0).await;
    let group = GroupName::new("webhook-shop-events").unwrap();
    // As the consumer below would be.
    let mut settings = GroupSettings::new(Instance::Events, [Pattern::new("orders:*").unwrap()]);
    (settings.begin, settings.max_deliveries) = (GroupBegin::Earliest, 0);
    server.node.set_group(&group, settings.clone()).unwrap();
    let create = json!({"config": {
        "durable_name": "webhook-shop-events", "ack_policy": "explicit", "filter_subject": "events.orders.>"
    }});
    for (request, payload, code) in [
        ("CREATE", create, 10012),
        ("INFO", Value::Null, 10014),
        ("DELETE", Value::Null, 10014),
    ] {
        let request = format!("CONSUMER.{request}.EVENTS.webhook-shop-events");
        wire.expect_error(&request, &payload, code).await;
    }
    assert_eq!(server.node.group(&group), Some(settings));
}

#[tokio::test]
async fn a_message_that_did_not_fit_into_a_request_was_not_delivered() {
    let server = TestServer::single().await;
    let mut wire = with_orders(&server, 1).await;
    let config = json!({"durable_name": "billing", "ack_policy": "explicit", "max_deliver": 1});
    wire.create_consumer("billing", config).await;
    for _ in 0..3 {
        wire.pull("ORDERS.billing", r#"{"max_bytes":5,"expires":60000000000}"#)
            .await;
        wire.expect_status("409 Message Size Exceeds MaxBytes").await;
    }
    wire.pull("ORDERS.billing", ONE).await;
    let message = wire.message().await;
    assert!(message.line.contains(".ORDERS.billing.1."), "{message:?}");
}

#[tokio::test]
async fn a_consumer_of_a_whole_stream_gets_its_new_subjects() {
    let server = TestServer::single().await;
    let mut wire = with_orders(&server, 0).await;
    wire.create_billing().await;
    // It already delivers when the stream gets another subject.
    wire.pull("ORDERS.billing", ONE).await;
    let update = json!({"name": "ORDERS", "subjects": ["orders.*", "returns"]});
    let updated = wire.ask("STREAM.UPDATE.ORDERS", &update).await;
    assert_eq!(updated["config"]["subjects"], update["subjects"], "{updated}");
    wire.send("PUB returns 1\r\nx\r\n").await;
    assert!(wire.message().await.line.starts_with("MSG returns 9 "));
}

#[tokio::test]
async fn a_client_that_looks_at_everything_takes_no_message_from_a_consumer() {
    let server = TestServer::single().await;
    let mut wire = with_orders(&server, 0).await;
    let config = json!({"durable_name": "w", "ack_policy": "explicit", "deliver_subject": "work"});
    wire.create_consumer("w", config).await;
    let mut viewer = server.client().await;
    viewer.send("SUB > 1\r\nPUB orders.1 1\r\na\r\nPING\r\n").await;
    while viewer.line().await != "PONG" {}
    wire.send("SUB work 1\r\n").await;
    let message = wire.message().await;
    assert!(message.line.starts_with("MSG orders.1 1 $JS.ACK."), "{message:?}");
}

#[tokio::test]
async fn a_queue_keeps_only_what_is_not_acknowledged() {
    let server = TestServer::single().await;
    let mut wire = asking(&server).await;
    let queue = json!({"name": "ORDERS", "subjects": ["orders.*"], "retention": "workqueue"});
    let created = wire.ask("STREAM.CREATE.ORDERS", &queue).await;
    assert_eq!(created["config"]["retention"], "workqueue", "{created}");
    for number in 0..3 {
        wire.request(&format!("orders.{number}"), "x").await;
        wire.message().await;
    }
    let consumer = |name: &str, filter: &str, answers: &str| json!({"config": {"durable_name": name, "filter_subject": filter, "ack_policy": answers}});
    let create = "CONSUMER.CREATE.ORDERS";
    for (name, filter, answers, code) in [
        ("a", "orders.0", "explicit", None),
        ("b", "orders.1", "none", Some(10098)),
        ("b", "orders.*", "explicit", Some(10100)),
        ("b", ">", "explicit", Some(10099)),
        ("b", "orders.1", "explicit", None),
    ] {
        let answer = wire
            .ask(&format!("{create}.{name}"), &consumer(name, filter, answers))
            .await;
        assert_eq!(answer["error"]["err_code"].as_u64(), code, "{answer}");
    }
    for name in ["ORDERS.a", "ORDERS.b"] {
        wire.pull(name, ONE).await;
        let message = wire.message().await;
        wire.acknowledge(&message).await;
    }
    wire.ask_until("STREAM.INFO.ORDERS", |info| {
        info["state"]["messages"] == 1 && info["state"]["first_seq"] == 3
    })
    .await;
}

#[tokio::test]
async fn a_paused_consumer_delivers_nothing_until_it_goes_on() {
    let server = TestServer::single().await;
    let mut wire = with_orders(&server, 1).await;
    let config =
        json!({"durable_name": "billing", "ack_policy": "explicit", "backoff": [50_000_000, 60_000_000_000_u64]});
    let created = wire.create_consumer("billing", config).await;
    assert_eq!(created["config"]["backoff"][0], 50_000_000);
    let pause = json!({"pause_until": "2099-01-01T00:00:00Z"});
    let paused = wire.ask("CONSUMER.PAUSE.ORDERS.billing", &pause).await;
    assert!(paused["pause_remaining"].as_u64() > Some(0), "{paused}");
    let info = wire.ask("CONSUMER.INFO.ORDERS.billing", &Value::Null).await;
    assert_eq!(
        (&info["paused"], &info["config"]["pause_until"]),
        (&json!(true), &json!("2099-01-01T00:00:00.000Z"))
    );
    wire.pull("ORDERS.billing", r#"{"batch":1,"no_wait":true}"#).await;
    wire.expect_status("404 No Messages").await;
    let resumed = wire.ask("CONSUMER.PAUSE.ORDERS.billing", &Value::Null).await;
    assert_eq!(resumed["paused"], false);
    // The first time for an answer is short.
    for delivery in ["1", "2"] {
        wire.pull("ORDERS.billing", ONE).await;
        let message = wire.message().await;
        assert!(message.line.contains(&format!("billing.{delivery}.1.")), "{message:?}");
    }
}

/// Clients of a bucket read until no message is pending.
#[tokio::test]
async fn the_newest_message_of_each_subject_is_counted_over_many_pages() {
    const KEYS: u64 = 600;
    let server = TestServer::single().await;
    let mut wire = asking(&server).await;
    wire.create_stream("ORDERS", "orders.*").await;
    for number in 0..KEYS {
        wire.send(&format!("PUB orders.{number} 1\r\nx\r\n")).await;
    }
    wire.ask_until("STREAM.INFO.ORDERS", |info| info["state"]["messages"] == KEYS)
        .await;
    let config = json!({"deliver_policy": "last_per_subject", "deliver_subject": "to", "ack_policy": "none"});
    let created = wire.ask("CONSUMER.CREATE.ORDERS.x", &json!({"config": config})).await;
    assert_eq!(created["error"], Value::Null, "{created}");
    wire.send("SUB to 3\r\n").await;
    for left in (0..KEYS).rev() {
        let message = wire.message().await;
        let reply = message.line.split(' ').find(|word| word.starts_with("$JS.ACK."));
        assert_eq!(
            reply.unwrap().rsplit('.').next(),
            Some(&*left.to_string()),
            "{message:?}"
        );
    }
}
