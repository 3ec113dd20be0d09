//! The permissions to publish and to receive limit what a client may do.

use bellwether::streams::{StreamName, StreamSettings};
use bellwether::work::{GroupBegin, GroupName, GroupSettings};
use bellwether::{Draft, Instance, Pattern, Topic};
use bellwether_access::{Access, Grant, Policy};
use serde_json::{Value, json};

use super::{asking, with_orders};
use crate::access::permissions;
use crate::test_server::TestServer;
use crate::wire::Wire;

/// The right to receive these topics.
fn receiving(topics: &[&str]) -> Grant {
    Grant {
        allow_subscribe: permissions(topics),
        ..Grant::default()
    }
}

/// A node where clients have only these rights, and a client that can ask.
async fn with_grant(grant: Grant) -> (TestServer, Wire) {
    let policy = Policy::closed().with_anonymous(grant);
    let server = TestServer::with_access(Access::new(policy, None)).await;
    let wire = asking(&server).await;
    (server, wire)
}

/// The subjects of the stream also match topics of the mesh itself, which need no right: no wildcard selects them.
#[tokio::test]
async fn a_client_with_the_right_to_an_instance_works_on_its_stream_but_replaces_no_work_group() {
    let (server, mut wire) = with_grant(receiving(&["events:*"])).await;
    let group = GroupName::new("mail").unwrap();
    let mut settings = GroupSettings::new(Instance::Events, [Pattern::new("*").unwrap()]);
    (settings.begin, settings.max_deliveries) = (GroupBegin::Earliest, 0);
    server.node.set_group(&group, settings).unwrap();
    for (name, code) in [("x", Value::Null), ("mail", json!(10012))] {
        let create = json!({"config": {"name": name, "ack_policy": "explicit"}});
        let created = wire.ask(&format!("CONSUMER.CREATE.EVENTS.{name}"), &create).await;
        assert_eq!(created["error"]["err_code"], code, "{created}");
    }
}

#[tokio::test]
async fn a_dead_letter_needs_the_right_to_receive_the_message_in_it() {
    let allowed = ["events:$nats:r", "events:dead_letters:*", "events:letters:*"];
    let (server, mut wire) = with_grant(receiving(&allowed)).await;
    let create = json!({"config": {"name": "x", "ack_policy": "explicit", "filter_subject": "events.dead_letters.*"}});
    let created = wire.ask("CONSUMER.CREATE.EVENTS.x", &create).await;
    assert_eq!(created["name"], "x", "{created}");
    let mut answers = Vec::new();
    for original in ["letters:1", "secrets:1"] {
        let topic = Topic::new("dead_letters:mail").unwrap();
        let mut letter = Draft::new(topic, "letter").text(original);
        letter.headers.push("dead-letter-topic", original).unwrap();
        server.node.publish(Instance::Events, &letter).unwrap();
        wire.pull("EVENTS.x", "").await;
        answers.push(wire.message().await);
    }
    assert_eq!((&*answers[0].payload, &*answers[1].payload), ("letters:1", ""));
    assert!(answers[1].headers.starts_with("NATS/1.0 409"), "{answers:?}");
    let last = json!({"last_by_subj": "events.dead_letters.mail"});
    wire.expect_error("STREAM.MSG.GET.EVENTS", &last, 10037).await;
}

#[tokio::test]
async fn a_client_sees_and_creates_only_what_it_may() {
    let grant = Grant {
        allow_publish: permissions(&["events:letters:*"]),
        ..receiving(&["events:$nats:r", "events:letters:*"])
    };
    let (server, mut wire) = with_grant(grant).await;
    for (request, payload) in [
        (
            "STREAM.CREATE.ORDERS",
            json!({"name": "ORDERS", "subjects": ["orders.*"]}),
        ),
        (
            "CONSUMER.CREATE.EVENTS.x",
            json!({"config": {"ack_policy": "explicit"}}),
        ),
        ("CONSUMER.CREATE.EVENTS.x", Value::Null),
    ] {
        wire.expect_error(request, &payload, 403).await;
    }
    // Without a consumer, the instance is not found as a stream.
    let archive = GroupName::new("archive").unwrap();
    let settings = GroupSettings::new(Instance::Events, [Pattern::new("archived").unwrap()]);
    server.node.set_group(&archive, settings).unwrap();
    let info = wire.ask("STREAM.INFO.EVENTS", &Value::Null).await;
    assert_eq!(info["state"]["messages"], 0, "{info}");
    server.node.delete_group(&archive);
    // With 404, the client would take the message for missing.
    wire.request("$JS.API.DIRECT.GET.EVENTS.events.secrets.1", "").await;
    wire.expect_status("403 ").await;
    // It may receive the messages that these select. To keep a place there forever, it would have to publish the
    // request.
    for (name, inactive_threshold, code) in [
        ("durable_name", 0, json!(403)),
        ("name", i64::MAX, json!(403)),
        ("name", 60_000_000_000, Value::Null),
    ] {
        let consumer = json!({"config": {
            name: "x", "ack_policy": "explicit", "filter_subject": "events.letters.*",
            "inactive_threshold": inactive_threshold
        }});
        let created = wire.ask("CONSUMER.CREATE.EVENTS.x", &consumer).await;
        assert_eq!(created["error"]["code"], code, "{created}");
    }
    let group = GroupName::new("secret").unwrap();
    let settings = GroupSettings::new(Instance::Events, [Pattern::new("secrets:*").unwrap()]);
    server.node.set_group(&group, settings).unwrap();
    let names = wire.ask("CONSUMER.NAMES.EVENTS", &Value::Null).await;
    assert_eq!(names["consumers"], json!(["x"]), "{names}");
}

#[tokio::test]
async fn the_right_to_create_a_consumer_can_depend_on_its_filter() {
    let grant = Grant {
        allow_publish: permissions(&["events:$nats:$JS:API:CONSUMER:CREATE:EVENTS:x:events:letters:*"]),
        ..receiving(&["events:*", "events:$nats:r"])
    };
    let (_server, mut wire) = with_grant(grant).await;
    for (filter, code) in [("events.*", json!(403)), ("events.letters.*", Value::Null)] {
        let consumer = json!({"config": {"durable_name": "x", "ack_policy": "explicit", "filter_subject": filter}});
        let created = wire.ask(&format!("CONSUMER.CREATE.EVENTS.x.{filter}"), &consumer).await;
        assert_eq!(created["error"]["code"], code, "{created}");
    }
}

#[tokio::test]
async fn a_client_gets_an_error_if_it_may_not_use_a_consumer_that_pushes() {
    let access = Access::new(Policy::open(), None);
    let server = TestServer::with_access(access.clone()).await;
    let mut before = with_orders(&server, 1).await;
    let config = json!({"durable_name": "w", "ack_policy": "explicit", "deliver_subject": "work"});
    before.create_consumer("w", config).await;
    before.send("SUB work 1\r\n").await;
    let message = before.message().await;

    let grant = receiving(&["events:$nats:r", "events:$nats:work"]);
    access.set_policy(Policy::closed().with_anonymous(grant));
    let mut after = server.client().await;
    after.send("SUB work 1\r\n").await;
    for wire in [&mut before, &mut after] {
        let error = wire.line().await;
        let expected = "-ERR 'Permissions Violation for Subscription to \"work\": ";
        assert!(error.starts_with(expected), "{error}");
    }
    after.answer(&message, "+ACK").await;
    let error = after.line().await;
    let expected = "-ERR 'Permissions Violation for Publish to \"$JS.ACK.";
    assert!(error.starts_with(expected), "{error}");
}

/// A client that may only publish some messages must not remove those of others.
#[tokio::test]
async fn only_who_may_change_a_stream_can_remove_its_messages() {
    let may_request = ["events:$nats:$JS:API:*", "events:$nats:flags:*"];
    for (allow_publish, administer, is_allowed) in [
        (&may_request[1..], false, false),
        (&may_request, false, false),
        (&may_request, true, true),
    ] {
        let grant = Grant {
            allow_publish: permissions(allow_publish),
            administer,
            ..receiving(&["events:*"])
        };
        let (server, mut wire) = with_grant(grant).await;
        let name = StreamName::new("FLAGS").unwrap();
        let settings = StreamSettings::new(Instance::Events, [Pattern::new("$nats:flags:*").unwrap()]);
        server.node.streams().set(&name, settings).await.unwrap();
        wire.request("flags.1", "x").await;
        assert!(wire.message().await.payload.contains(r#""seq":1"#));
        for request in ["STREAM.MSG.DELETE.FLAGS", "STREAM.PURGE.FLAGS", "STREAM.DELETE.FLAGS"] {
            let answer = wire.ask(request, &json!({"seq": 1})).await;
            assert_eq!(answer["error"]["code"] != 403, is_allowed, "{request}: {answer}");
        }
    }
}
