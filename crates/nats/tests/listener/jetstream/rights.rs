//! The column for NATS in the table of operations and their rights, and the shares of a principal.

use bellwether::processes::{ProcessSettings, Step};
use bellwether::streams::{StreamName, StreamSettings, WhenDone};
use bellwether::{Instance, Pattern};
use bellwether_access::{Access, Grant, Policy};
use bellwether_tests::rights::{Entry, Protocol, all_rights, entries};
use bellwether_tests::table::rows;
use serde_json::{Value, json};

use super::with_orders;
use crate::access::{keys, permissions, token_of};
use crate::test_server::TestServer;
use crate::wire::Wire;

/// The end of an operation in the table, or nothing for any; its request; what follows that in the subject; the payload.
/// The first row that fits counts.
const SAMPLES: &str = r#"
    own       | CONSUMER.CREATE         | .ORDERS.own     | {"config":{"name":"own","ack_policy":"explicit","max_deliver":3}}
    own       | CONSUMER.PAUSE          | .ORDERS.own     |
    own       | CONSUMER.RESET          | .ORDERS.own     |
    own       | CONSUMER.DELETE         | .ORDERS.own     |
    principal | CONSUMER.CREATE         | .ORDERS.other   | {"config":{"name":"other","ack_policy":"explicit","max_deliver":3}}
    principal | CONSUMER.DURABLE.CREATE | .ORDERS.new     | {"config":{"durable_name":"new","ack_policy":"explicit"}}
    principal | CONSUMER.PAUSE          | .ORDERS.other   |
    principal | CONSUMER.RESET          | .ORDERS.billing |
    principal | CONSUMER.DELETE         | .ORDERS.other   |
    clients   | CONSUMER.CREATE         | .JOBS.new       | {"config":{"name":"new","ack_policy":"explicit"}}
    queue     | CONSUMER.CREATE         | .parcels.new    | {"config":{"name":"new","ack_policy":"explicit"}}
    clients   | STREAM.CREATE           | .NEW            | {"name":"NEW","subjects":["security.>"]}
    clients   | STREAM.UPDATE           | .ORDERS         | {"name":"ORDERS","subjects":["orders.>"]}
    clients   | STREAM.PURGE            | .ORDERS         |
    clients   | STREAM.MSG.DELETE       | .ORDERS         | {"seq":1}
    clients   | STREAM.LEADER.STEPDOWN  | .ORDERS         |
    clients   | STREAM.DELETE           | .ORDERS         |
    NATS      | STREAM.UPDATE           | .parcels        | {"name":"parcels","subjects":["events.parcels.>"],"retention":"workqueue"}
    NATS      | STREAM.PURGE            | .parcels        |
    NATS      | STREAM.MSG.DELETE       | .parcels        | {"seq":1}
    NATS      | STREAM.LEADER.STEPDOWN  | .parcels        |
    NATS      | STREAM.DELETE           | .parcels        |
              | INFO                    |                 |
              | STREAM.NAMES            |                 |
              | STREAM.LIST             |                 |
              | STREAM.INFO             | .ORDERS         |
              | CONSUMER.NAMES          | .ORDERS         |
              | CONSUMER.LIST           | .ORDERS         |
              | CONSUMER.INFO           | .ORDERS.billing |
              | CONSUMER.MSG.NEXT       | .ORDERS.billing | 1
              | STREAM.MSG.GET          | .ORDERS         | {"seq":1}
              | DIRECT.GET              | .ORDERS         | {"seq":1}
"#;

/// A client of this principal that can ask.
async fn asking_as(server: &TestServer, name: &str, grant: Grant) -> Wire {
    let options = json!({"auth_token": token_of(name, grant), "headers": true, "verbose": false});
    let mut wire = server.client_with(&options.to_string()).await;
    wire.carry_out("SUB r 9\r\n").await;
    wire
}

/// A server on which anonymous clients have all rights, so that they can prepare it.
async fn server() -> TestServer {
    TestServer::with_access(Access::new(Policy::closed().with_anonymous(all_rights()), Some(keys()))).await
}

async fn prepared_server() -> TestServer {
    let server = server().await;
    let mut other = with_orders(&server, 1).await;
    other.create_billing().await;
    let queue = json!({"name": "JOBS", "subjects": ["jobs.*"], "retention": "workqueue"});
    assert_eq!(other.ask("STREAM.CREATE.JOBS", &queue).await["did_create"], true);
    let mut parcels = StreamSettings::new(Instance::Events, [Pattern::new("parcels:*").unwrap()]);
    parcels.when_done = WhenDone::Remove;
    let name = StreamName::new("parcels").unwrap();
    server.node.streams().set(&name, parcels).await.unwrap();
    let own = asking_as(&server, "web", all_rights()).await;
    for (mut wire, name) in [(own, "own"), (other, "other")] {
        let config = json!({"name": name, "ack_policy": "explicit", "inactive_threshold": 600_000_000_000_u64});
        wire.create_consumer(name, config).await;
    }
    server
}

async fn is_allowed(wire: &mut Wire, entry: &Entry) -> bool {
    let plain = match entry.request {
        "PUB" => Some("PUB news 0\r\n\r\n"),
        "SUB" => Some("SUB orders.* 1\r\n"),
        _ => None,
    };
    if let Some(line) = plain {
        wire.send(&format!("{line}PING\r\n")).await;
        let answer = wire.line().await;
        assert!(answer == "PONG" || answer.contains("Permissions Violation"), "{answer}");
        return answer == "PONG";
    }
    let fits = |[end, request, ..]: &[&str; 4]| entry.operation.ends_with(end) && *request == entry.request;
    let [_, request, names, payload] = rows(SAMPLES)
        .find(fits)
        .unwrap_or_else(|| panic!("no sample for {entry:?}"));
    wire.request(&format!("$JS.API.{request}{names}"), payload).await;
    let answer = wire.message().await;
    let response: Value = serde_json::from_str(&answer.payload).unwrap_or_default();
    response["error"]["code"] != 403 && !answer.headers.contains("may not")
}

#[tokio::test]
async fn each_request_needs_the_rights_that_the_table_names() {
    let mut wrong = Vec::new();
    for entry in entries(Protocol::Nats) {
        let mut server = prepared_server().await;
        let mut is_changed = false;
        for (grant, is_enough) in entry.attempts() {
            if std::mem::replace(&mut is_changed, is_enough) {
                server = prepared_server().await;
            }
            if is_allowed(&mut asking_as(&server, "web", grant.clone()).await, &entry).await != is_enough {
                wrong.push(format!("{entry:?}, expected {is_enough} with {}", json!(grant)));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// The rights of a program that has its own subjects.
fn owning(subjects: &str) -> Grant {
    let own = format!("events:$nats:{subjects}:*");
    Grant {
        allow_publish: permissions(&["events:$nats:$JS:API:*", &own]),
        allow_subscribe: permissions(&["events:$nats:r", &own]),
        ..Grant::default()
    }
}

#[tokio::test]
async fn a_stream_needs_the_right_to_its_subjects_before_and_after_a_change() {
    let server = prepared_server().await;
    let mut wire = asking_as(&server, "shop", owning("shop")).await;
    wire.create_stream("SHOP", "shop.>").await;
    // A name of this length gets a view.
    let view = "V".repeat(100);
    for (request, name, subjects) in [
        ("STREAM.UPDATE", "SHOP", &["shop.>", "bank.>"][..]),
        ("STREAM.UPDATE", "ORDERS", &["shop.orders"]),
        ("STREAM.CREATE", &view, &["security.>"]),
    ] {
        let config = json!({"name": name, "subjects": subjects});
        wire.expect_error(&format!("{request}.{name}"), &config, 403).await;
    }
    // Programs that only read do this at their start.
    let same = wire
        .ask(
            "STREAM.CREATE.ORDERS",
            &json!({"name": "ORDERS", "subjects": ["orders.*"]}),
        )
        .await;
    assert_eq!(same["did_create"], false, "{same}");
}

#[tokio::test]
async fn a_consumer_needs_the_right_to_its_subjects_before_and_after_a_change() {
    let server = server().await;
    let mut other = asking_as(&server, "billing", all_rights()).await;
    other.create_stream("ORDERS", "orders.>").await;
    other.create_billing().await;
    let mut wire = asking_as(&server, "shop", owning("orders:shop")).await;
    let own = |name: &str| json!({"durable_name": name, "ack_policy": "explicit", "filter_subject": "orders.shop.>"});
    for action in ["", "create", "update"] {
        let request = json!({"stream_name": "ORDERS", "config": own("billing"), "action": action});
        for subject in ["CREATE.ORDERS.billing.orders.shop.>", "DURABLE.CREATE.ORDERS.billing"] {
            wire.expect_error(&format!("CONSUMER.{subject}"), &request, 403).await;
        }
    }
    let info = other.ask("CONSUMER.INFO.ORDERS.billing", &json!({})).await;
    assert_eq!(
        (&info["name"], info["config"].get("filter_subject")),
        (&json!("billing"), None)
    );
    wire.create_consumer("shop", own("shop")).await;
}

#[tokio::test]
async fn a_principal_has_half_of_the_streams_and_consumers() {
    let server = server().await;
    let mut greedy = asking_as(&server, "greedy", owning("a")).await;
    // Views, which are quicker to create than streams with a home, and count the same.
    let view =
        |nth: usize| json!({"name": format!("{nth:V>100}"), "subjects": [format!("a.{nth}")], "storage": "memory"});
    let consumer = json!({"config": {"ack_policy": "explicit", "inactive_threshold": 600_000_000_000_u64}});
    greedy.create_stream("A", "a.home").await;
    // Many at once, so that the node does not go through all its definitions after each.
    let consumers = (0..500).map(|nth| (format!("CONSUMER.CREATE.A.c{nth}"), consumer.clone()));
    let create_view = |nth: usize| (format!("STREAM.CREATE.{nth:V>100}"), view(nth));
    for requests in Vec::from_iter(consumers.chain((0..499).map(create_view))).chunks(50) {
        for (subject, body) in requests {
            greedy.request(&format!("$JS.API.{subject}"), &body.to_string()).await;
        }
        for _ in requests {
            let created = greedy.json().await;
            assert!(created["error"].is_null(), "{created}");
        }
    }
    let (subject, body) = create_view(499);
    greedy.expect_error(&subject, &body, 10027).await;
    greedy.expect_error("CONSUMER.CREATE.A.more", &consumer, 10026).await;
    greedy
        .expect_error("STREAM.CREATE.B", &json!({"name": "B", "subjects": ["a.b"]}), 10027)
        .await;

    let mut other = asking_as(&server, "other", owning("a")).await;
    other.create_stream("OTHER", "a.other").await;
    assert_eq!(other.ask("CONSUMER.CREATE.A.more", &consumer).await["name"], "more");
    greedy.delete("STREAM.DELETE.A").await;
    greedy.create_stream("B", "a.b").await;
    assert_eq!(greedy.ask("CONSUMER.CREATE.B.more", &consumer).await["name"], "more");
}

#[tokio::test]
async fn a_denial_follows_a_message_that_a_stream_republishes() {
    let server = server().await;
    let mut administrator = asking_as(&server, "admin", all_rights()).await;
    administrator
        .create_orders(json!({"republish": {"src": "orders.>", "dest": "copy.>"}}))
        .await;
    // Both kinds of orders get the same subject there.
    let again = json!({"name": "COPY", "subjects": ["copy.*"], "republish": {"src": "copy.*", "dest": "all"}});
    assert_eq!(
        administrator.ask("STREAM.CREATE.COPY", &again).await["did_create"],
        true
    );
    let grant = Grant {
        deny_subscribe: permissions(&["events:$nats:orders:secret"]),
        ..all_rights()
    };
    let mut denied = asking_as(&server, "web", grant).await;
    denied.carry_out("SUB all 1\r\n").await;
    for (subject, payload) in [("orders.open", "1"), ("orders.secret", "2"), ("orders.open", "3")] {
        administrator.request(subject, payload).await;
        administrator.message().await;
    }
    for payload in ["1", "3"] {
        let message = denied.message().await;
        assert_eq!(
            (&*message.payload, message.header("copied-from-topic")),
            (payload, None)
        );
    }
    denied
        .expect_error("STREAM.MSG.GET.COPY", &json!({"seq": 2}), 403)
        .await;
    for (mut wire, is_shown) in [(administrator, true), (denied, false)] {
        let info = wire.ask("STREAM.INFO.COPY", &json!({"subjects_filter": ">"})).await;
        assert_eq!(info.to_string().contains("copy.secret"), is_shown, "{info}");
    }
}

#[tokio::test]
async fn a_client_cannot_speak_for_a_stream_or_a_process() {
    let server = prepared_server().await;
    let mut wire = asking_as(&server, "web", all_rights()).await;
    assert_eq!(wire.publish("orders.2", "appended-as: ORDERS/1").await["seq"], 2);

    let job = "PUB events.processes.pay.do.charge 0\r\n\r\n";
    wire.carry_out(job).await;
    let [process, stream] = ["pay", "ORDERS"].map(|name| StreamName::new(name).unwrap());
    let settings = ProcessSettings::new(stream, "placed", [Step::new("charge")]);
    server.node.processes().set(&process, settings).await.unwrap();
    wire.send(job).await;
    let refusal = wire.line().await;
    assert!(refusal.contains("belong to the process"), "{refusal}");
}
