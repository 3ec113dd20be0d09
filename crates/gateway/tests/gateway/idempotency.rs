//! Messages that are published again with the same key, and those that expire.

use bellwether::{Instance, Timestamp};
use serde_json::{Value, json};

use crate::server::TestServer;

/// With such a key, as the Elixir package has it, the lines that are alike are published together.
#[tokio::test]
async fn lines_that_are_published_together_keep_their_own_keys_answers_and_order() {
    let (server, mut received) = TestServer::subscribed("pattern=events/*").await;
    let mut client = server.client().await;
    let headers = [
        ("idempotency-key", "0123456789abcdef/1"),
        ("content-type", "application/x-ndjson"),
    ];
    let line = |number: usize| match number {
        70 => "\n".to_owned(),
        80 => "nonsense\n".to_owned(),
        _ => format!(
            "{}\n",
            json!({"instance": "events", "topic": format!("t:{}", number / 90), "payload": number, "ref": format!("{number}")})
        ),
    };
    let mut answers = Vec::new();
    // The second request repeats the first, and goes on.
    for lines in [30, 200] {
        let body = String::from_iter((0..lines).map(line));
        let answer = client.send("POST", "/v1/publish", &headers, body).await.body;
        answers = Vec::from_iter(answer.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()));
    }
    assert_eq!(answers.pop().unwrap(), json!({"done": {"published": 198, "failed": 1}}));
    assert_eq!(answers.remove(79)["line"], 81);
    for (number, answer) in (0..200).filter(|number| ![70, 80].contains(number)).zip(answers) {
        let message = received.next_json().await;
        assert_eq!((&message["payload"], &message["id"]), (&json!(number), &answer["id"]));
        assert_eq!(answer["ref"], number.to_string());
        assert_eq!(answer["duplicate"] == true, number < 30, "{answer}");
    }
}

#[tokio::test]
async fn a_message_is_published_once_with_a_key_in_every_format() {
    let (server, mut received) = TestServer::subscribed("pattern=events/*&pattern=health/*").await;
    let mut client = server.client().await;
    let cloud_event = r#"{"specversion":"1.0","id":"1","source":"/s","type":"t","subject":"c"}"#;
    let cloud_events = format!("[{cloud_event},{cloud_event}]");
    let health = r#"{"node":"db-1","status":"healthy","timestamp":"2026-11-21T10:57:54.123Z"}"#;
    let lines = r#"{"instance":"events","topic":"l","text":"1"}
{"instance":"events","topic":"l","text":"2"}
{"instance":"events","topic":"l","text":"3","idempotency_key":"own"}"#;
    let (key, nats_key) = (("idempotency-key", "\"k 1\""), ("bellwether-header-nats-msg-id", "7"));
    let ndjson = ("content-type", "application/x-ndjson");
    let events = ("content-type", "application/cloudevents-batch+json");
    // Path, headers and body of each request, and the number of messages.
    let requests: [(&str, &[_], &str, usize); 6] = [
        ("/v1/publish/events/q?idempotency_key=k%201", &[], "x", 1),
        ("/v1/publish/events/h", &[key], "x", 1),
        ("/v1/publish/events/m", &[nats_key], "x", 1),
        ("/v1/publish", &[key, ndjson], lines, 3),
        ("/v1/publish", &[key, events], &cloud_events, 2),
        ("/v1/messages/health/NodeHealth", &[key], health, 1),
    ];
    let mut messages = Vec::new();
    for (path, headers, body, count) in requests {
        let first = client.send("POST", path, headers, body.to_owned()).await;
        assert_eq!(first.status, 200, "{first:?}");
        assert_eq!(first.body.matches("\"id\"").count(), count, "{first:?}");
        assert!(!first.body.contains("duplicate"), "{first:?}");
        let again = client.send("POST", path, headers, body.to_owned()).await;
        assert_eq!(again.body.matches(r#","duplicate":true"#).count(), count, "{again:?}");
        assert_eq!(again.body.replace(r#","duplicate":true"#, ""), first.body);
        for _ in 0..count {
            messages.push(received.next_json().await);
        }
    }
    let keys: Vec<&Value> = messages
        .iter()
        .map(|message| &message["headers"]["idempotency-key"])
        .collect();
    let none = &Value::Null;
    // The key of a request is not part of the message.
    assert_eq!(
        keys,
        [&json!("k 1"), none, none, none, none, &json!("own"), none, none, none]
    );
    // Without the key, or on another topic, it counts as another message.
    for path in ["/v1/publish/events/q", "/v1/publish/events/other?idempotency_key=k%201"] {
        let answer = client.send("POST", path, &[], "x").await;
        assert!(!answer.body.contains("duplicate"), "{answer:?}");
    }
}

#[tokio::test]
async fn a_repeated_report_gets_the_first_answer_at_any_node() {
    let servers = TestServer::pair().await;
    let mut clients = [servers[0].client().await, servers[1].client().await];
    for server in &servers {
        server.node.integration().enable();
    }
    let audit = r#"{"event_type":"payment","actor":"ann","resource":"invoice-7","action":"update"}"#;
    let batch = format!("[{}5]", format!(r#"{{"audit_event":{audit}}},"#).repeat(300));
    let alert = r#"{"severity":"error","category":"network","title":"t","description":"d","source":"s"}"#;
    for (path, body) in [
        ("/v1/broadcast/audit_event", audit),
        ("/v1/broadcast", &batch),
        ("/v1/subscription_health/main/billing/registration_success", ""),
        ("/v1/messages/alerts/SystemAlert", alert),
        (
            "/v1/messages/logging/LogEntry",
            r#"{"level":"error","message":"m","module":"shop"}"#,
        ),
    ] {
        let key = [("idempotency-key", "k")];
        let first = clients[0].send("POST", path, &key, body.to_owned()).await;
        assert!(first.status == 200 && !first.body.contains("duplicate"), "{first:?}");
        for client in &mut clients {
            let mut again = client.send("POST", path, &key, body.to_owned()).await.json();
            let duplicate = again.as_object_mut().unwrap().remove("duplicate");
            assert_eq!(again, first.json(), "{path}");
            assert_eq!(duplicate, again.get("id").map(|_| json!(true)), "{path}");
        }
    }
    assert_eq!(
        servers.each_ref().map(|server| server.published(Instance::Audit)),
        [301, 0]
    );
}

#[tokio::test]
async fn a_repetition_reveals_no_content_and_invents_no_id() {
    let server =
        TestServer::configured(|config| config.instances[Instance::Logging.index()].backlog_messages = 16).await;
    let mut client = server.client().await;
    let mut log = async |text: &str| {
        let entry = json!({"level": "error", "message": text, "module": "shop"}).to_string();
        let answer = client.send(
            "POST",
            "/v1/messages/logging/LogEntry",
            &[("idempotency-key", "k")],
            entry,
        );
        answer.await.json()
    };
    let first = log("secret").await;
    assert_eq!(log("other").await["payload"]["message"], "other");
    for _ in 0..2_000 {
        server.publish(Instance::Logging, "t", "evicts the first message");
    }
    let late = log("secret").await;
    assert_eq!((&late["id"], &late["payload"]["log_id"]), (&first["id"], &Value::Null));
}

#[tokio::test]
async fn an_attempt_with_an_unknown_outcome_is_not_published_again() {
    let (server, mut client) = TestServer::with_client().await;
    // The node was not running an hour ago.
    let refused = "
        POST /v1/publish/events/t?first_attempt=1h&idempotency_key=k x | 409 unknown_outcome | nothing was published now
        POST /v1/publish/events/t?first_attempt=1s x                   | 409 unknown_outcome | nothing was published now
        POST /v1/publish/events/t?first_attempt=then x                 | 400 bad_query       | time since the first attempt
        POST /v1/publish/events/t?idempotency_key= x                   | 400 bad_query       | 1 to 256 bytes
        POST /v1/publish/events/t?ttl=0 x                              | 400 bad_query       | `ttl` must be
    ";
    client.expect_errors(refused).await;
    assert_eq!(server.published(Instance::Events), 0);
    let mut received = server.subscribe("pattern=events/*").await;
    let before = Timestamp::now();
    client.send("POST", "/v1/publish/events/t?ttl=10m", &[], "x").await;
    let message = received.next_json().await;
    let expires_at: Timestamp = message["headers"]["expires-at"].as_str().unwrap().parse().unwrap();
    assert!(expires_at.as_millis() >= before.as_millis() + 600_000, "{message}");
}
