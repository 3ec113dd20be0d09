use bellwether::{Instance, Pattern};
use bellwether_tests::deadline::soon;
use bellwether_tests::json::{AssertHas, with};
use http_body_util::BodyExt;
use serde_json::json;

use crate::server::TestServer;

#[tokio::test]
async fn a_message_arrives_with_exactly_its_fields() {
    let (server, mut lines) = TestServer::subscribed("pattern=alerts/system_alerts:*").await;
    let path = "/v1/publish/alerts/system_alerts:critical?event=critical_alert&originating_node=db-1\
                &correlation_id=order-7&causation_id=c%201&schema_version=3";
    // Some editors write a byte order mark, which JSON must not have.
    let body = "\u{FEFF}{\"message\":\"disk full\",\"ratio\":1.50}";
    let published = server.client().await.post(path, "application/json", body).await;
    assert_eq!(published.status, 200, "{published:?}");
    let epoch = server.node.epoch();
    assert_eq!(published.json(), json!({ "id": format!("alerts/a/{epoch}/1") }));

    let line = lines.next().await.unwrap();
    assert!(
        line.contains(r#""payload":{"message":"disk full","ratio":1.50}"#),
        "untouched: {line}"
    );
    let mut message: serde_json::Value = serde_json::from_str(&line).unwrap();
    let mut take = |key: &str| message.as_object_mut().unwrap().remove(key).unwrap();
    let (timestamp, cursor) = (take("timestamp"), take("cursor"));
    assert!(timestamp.as_str().unwrap().ends_with('Z'), "{timestamp}");
    assert!(cursor.is_string(), "{cursor}");
    assert_eq!(
        message,
        json!({
            "id": format!("alerts/a/{epoch}/1"),
            "instance": "alerts",
            "topic": "system_alerts:critical",
            "event": "critical_alert",
            "originating_node": "db-1",
            "reporting_node": "a",
            "correlation_id": "order-7",
            "causation_id": "c 1",
            "schema_version": 3,
            "content_type": "application/json",
            "signed": false,
            "payload": { "message": "disk full", "ratio": 1.5 },
        })
    );
}

#[tokio::test]
async fn payloads_depend_on_their_content_type_and_missing_fields_have_defaults() {
    let (server, mut lines) = TestServer::subscribed("pattern=events/*").await;
    let mut client = server.client().await;
    client.send("POST", "/v1/publish/events/t", &[], vec![0, 255]).await;
    client.post("/v1/publish/events/t", "text/plain", "a\n\"b\"").await;
    let path = "/v1/publish/ex_esdb_events/%C3%BC:x%20y/z";
    client.post(path, "image/png", "").await;

    lines.next_json().await.assert_has(json!({
        "content_type": "application/octet-stream", "payload_base64": "AP8=", "event": "message",
        "originating_node": "a", "schema_version": 1, "correlation_id": null, "causation_id": null,
    }));
    assert_eq!(lines.next_json().await["payload"], "a\n\"b\"");
    let image = lines.next_json().await;
    image.assert_has(json!({"topic": "ü:x y/z", "content_type": "image/png", "payload_base64": ""}));
}

#[tokio::test]
async fn the_type_of_a_body_without_one_is_detected() {
    let (server, mut lines) = TestServer::subscribed("pattern=events/*").await;
    let mut client = server.client().await;
    // `curl -d` calls everything a form.
    for content_type in [
        "",
        "application/x-www-form-urlencoded",
        "Application/X-WWW-Form-Urlencoded; charset=utf-8",
    ] {
        for (body, expected, payload) in [
            (r#"{"n":1}"#, "application/json", json!({"n": 1})),
            ("disk full", "text/plain", json!("disk full")),
            ("404", "text/plain", json!("404")),
        ] {
            let answer = client.post("/v1/publish/events/t", content_type, body).await;
            assert_eq!(answer.status, 200, "{answer:?}");
            let message = lines.next_json().await;
            message.assert_has(json!({"content_type": expected, "payload": payload}));
        }
    }
    let content_type = "Application/Vnd.Shop+JSON";
    let answer = client.post("/v1/publish/events/t", content_type, "{").await;
    answer.expect_error("400 bad_json", "although that is its content type");
}

#[tokio::test]
async fn an_invalid_request_is_refused_with_the_reason() {
    let (server, mut client) = TestServer::with_client().await;
    let refused = "
        POST /v1/publish/alrts/t x                     | 400 bad_instance   | `alrts`: did you mean `alerts`?
        POST /v1/publish/alerts/a::b x                 | 400 bad_topic      | the topic is wrong: level 2 is empty
        POST /v1/publish/alerts/a:* x                  | 400 bad_topic      | level 2 is the wildcard `*`
        POST /v1/publish/alerts/a%0Ab x                | 400 bad_topic      | control character
        POST /v1/publish/alerts/%FF x                  | 400 bad_topic      | UTF-8
        POST /v1/publish/alerts/t?evnt=x x             | 400 bad_query      | unknown field `evnt`
        POST /v1/publish/alerts/t?event= x             | 400 bad_field      | `event` is empty
        POST /v1/publish/alerts/t?event=a%0Ab x        | 400 bad_field      | `event` holds a control character
        POST /v1/publish/alerts/t?schema_version=0 x   | 400 bad_query      | nonzero
        POST /v1/publish/alerts/t?schema_version=x x   | 400 bad_query      | schema_version
        POST /v1/publish/alerts/t?wait=yes x           | 400 bad_query      | `wait` must be true
        POST /v1/publish/alerts/t?confirm=some x       | 400 bad_query      | `confirm` is wrong: write none, local, all
        POST /v1/publish/alerts/t?originating_node=A x | 400 bad_field      | `originating_node` is wrong: label 1
        POST /v1/publish/diagnostics/$bw:snapshot:a x  | 403 reserved_topic | begin with `$`
    ";
    client.expect_errors(refused).await;
    let long = format!("POST /v1/publish/alerts/t?correlation_id={} x", "x".repeat(257));
    let refused = client.call(&long).await;
    refused.expect_error("400 bad_field", "`correlation_id` has 257 bytes");
    let long = format!("POST /v1/publish/alerts/{} x", "x".repeat(241));
    let refused = client.call(&long).await;
    refused.expect_error("400 bad_topic", "at most 240");
    let content_type = "x".repeat(129);
    let refused = client.post("/v1/publish/alerts/t", &content_type, "x").await;
    refused.expect_error("400 bad_field", "`content_type` has 129 bytes");
    assert!(server.node.instances().iter().all(|info| info.published == 0));
}

#[tokio::test]
async fn invalid_json_is_refused_with_its_position() {
    let (server, mut client) = TestServer::with_client().await;
    for (body, words) in [
        ("{\"a\":\n 1,}", "line 2 column 4"),
        ("", "EOF"),
        ("{} {}", "trailing"),
        ("\u{feff}1,", "line 1"),
    ] {
        let answer = client
            .post("/v1/publish/alerts/t", "application/json; charset=utf-8", body)
            .await;
        answer.expect_error("400 bad_json", words);
    }
    let body = vec![b'"', 0xff, b'"'];
    let answer = client.post("/v1/publish/alerts/t", "application/json", body).await;
    answer.expect_error("400 bad_json", "not JSON");
    assert!(server.node.instances().iter().all(|info| info.published == 0));
}

#[tokio::test]
async fn a_publisher_chooses_which_peers_must_confirm() {
    let (server, mut client) = TestServer::with_client().await;
    let epoch = server.node.epoch();
    let all = json!({"confirmed": 0, "required": 0, "peers": []});
    let warning = "no subscriber, stream or work group is known for this topic, so none has received the message";
    let unheard = with(json!({"warning": warning}), &all);
    for (query, status, seq, confirmation) in [
        ("confirm=none", 202, 1, &json!({})),
        ("confirm=local&wait=true", 200, 2, &json!({})),
        ("confirm=all&confirm_within=1&wait=false", 200, 3, &unheard),
        ("confirm=0&wait=5", 200, 4, &all),
    ] {
        let publish = format!("POST /v1/publish/alerts/t?{query} x");
        let answer = client.call(&publish).await;
        let body = with(json!({"id": format!("alerts/a/{epoch}/{seq}")}), confirmation);
        assert_eq!((answer.status.as_u16(), answer.json()), (status, body), "{query}");
    }
    let answer = client.post("/v1/publish/alerts/t?confirm=2", "text/plain", "x").await;
    answer.expect_error("409 too_few_peers", "2 peers are to confirm, but 0 want");
    assert_eq!(server.published(Instance::Alerts), 4);
}

#[tokio::test]
async fn a_wait_without_free_capacity_is_refused() {
    let server = TestServer::configured(|config| config.instances[Instance::Alerts.index()].queue_messages = 64).await;
    let (mut slow, _) = server
        .node
        .subscribe(Instance::Alerts, [Pattern::new("*").unwrap()])
        .await
        .unwrap();
    let mut client = server.client().await;
    let mut published = 0;
    let refused = loop {
        let response = client.begin("POST", "/v1/publish/alerts/t?wait=0", &[], "x").await;
        if response.status() != 200 {
            break response;
        }
        response.into_body().collect().await.unwrap();
        published += 1;
        assert!(published < 64, "a quarter is kept for those that do not wait");
    };
    assert_eq!(refused.status(), 503);
    assert_eq!(refused.headers()["retry-after"], "1");
    drop(refused);

    let mut client = server.client().await;
    let answer = client.post("/v1/publish/alerts/t?wait=0", "text/plain", "x").await;
    answer.expect_error("503 no_room", "nothing was published");
    assert_eq!(server.published(Instance::Alerts), published);
    // A publisher that waits longer gets the capacity that a reader frees in the meantime.
    let waiting = client.post("/v1/publish/alerts/t?wait=true", "text/plain", "last");
    let reading = async {
        for _ in 0..=published {
            soon("a message", slow.next()).await.unwrap();
        }
    };
    let (answer, ()) = tokio::join!(waiting, reading);
    assert_eq!(answer.status, 200, "{answer:?}");
}

#[tokio::test]
async fn a_stopping_node_refuses_messages() {
    let server = TestServer::start().await;
    server.node.shutdown().await;
    let answer = server.client().await.call("POST /v1/publish/events/t x").await;
    answer.expect_error("503 stopping", "the node is stopping");
}

#[tokio::test]
async fn a_wait_for_capacity_also_applies_to_aliases_of_the_topic() {
    let server = TestServer::configured(|config| config.instances[Instance::Health.index()].queue_messages = 64).await;
    let pattern = Pattern::new("cluster:health").unwrap();
    let mut client = server.client().await;
    for path in [
        "/v1/publish/health/node_health?wait=0",
        "/v1/messages/health/NodeHealth?topic=node_health&wait=0",
    ] {
        let subscribed = server.node.subscribe(Instance::Health, [pattern.clone()]);
        let (_slow, _) = subscribed.await.unwrap();
        let report = r#"{"node":"a","status":"healthy"}"#;
        assert_eq!(client.post(path, "", report).await.status, 200, "{path}");
        // Without requests, which can take so long that publishers stop waiting for the subscriber.
        for _ in 0..48 {
            server.publish(Instance::Health, "cluster:health", "x");
        }
        let status = client.post(path, "", report).await.status;
        assert_eq!(status, 503, "{path}: a quarter is kept for those that do not wait");
    }
}

#[tokio::test]
async fn a_request_without_responders_is_refused() {
    let (server, mut client) = TestServer::with_client().await;
    let path = "/v1/publish/events/t?reply_to=events/answers:1";
    let answer = client.send("POST", path, &[], "unreceived").await;
    answer.expect_error("409 no_responders", "nothing was published");
    let mut lines = server.subscribe("pattern=events/t&from=earliest").await;
    assert_eq!(client.send("POST", path, &[], "received").await.status, 200);
    let first = loop {
        let line = lines.next_json().await;
        if line["payload"].is_string() {
            break line;
        }
    };
    assert_eq!(first["id"], format!("events/a/{}/1", server.node.epoch()));
}

#[tokio::test]
async fn a_message_has_headers_and_a_reply_address() {
    let (server, mut lines) = TestServer::subscribed("pattern=events/*").await;
    let mut client = server.client().await;
    let headers = [
        ("Bellwether-Header-Trace-Id", "17"),
        ("bellwether-header-tag", "a"),
        ("bellwether-header-tag", "b: c"),
        ("x-other", "is not one"),
    ];
    let path = "/v1/publish/events/t?reply_to=events/$nats:_INBOX:x:1";
    assert_eq!(client.send("POST", path, &headers, "x").await.status, 200);
    let message = lines.next_json().await;
    assert_eq!(message["headers"], json!({"trace-id": "17", "tag": ["a", "b: c"]}));
    assert_eq!(message["reply_to"], "events/$nats:_INBOX:x:1");
    // The receiver can publish to that address.
    let answer = client.call("POST /v1/publish/events/$nats:_INBOX:x:1 y").await;
    assert_eq!(answer.status, 200);
    assert_eq!(lines.next_json().await["topic"], "$nats:_INBOX:x:1");
    let answer = client.post("/v1/publish/alerts/$nats:a", "text/plain", "y").await;
    answer.expect_error("403 reserved_topic", "begin with `$`");
    let long = "x".repeat(4097);
    let headers = [("bellwether-header-a", long.as_str())];
    let answer = client.send("POST", "/v1/publish/events/t", &headers, "x").await;
    answer.expect_error("400 bad_field", "at most 4096");
    for (address, reason) in [
        ("t", "bad_field"),
        ("nowhere/t", "bad_instance"),
        ("events/a::b", "bad_field"),
    ] {
        let path = format!("/v1/publish/events/t?reply_to={address}");
        assert_eq!(client.send("POST", &path, &[], "x").await.json()["reason"], reason);
    }
}
