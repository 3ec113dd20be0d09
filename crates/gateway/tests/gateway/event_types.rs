//! Event types over HTTP and WebSocket.

use bellwether::Instance;
use bellwether_tests::Client;
use bellwether_tests::embedded::{next_message, subscribe};
use bellwether_tests::json::{AssertHas, with};
use serde_json::{Value, json};

use crate::server::TestServer;
use crate::socket_client::Socket;

/// A server where `paid` requires `total` in version 1, and `cents` in version 2.
async fn start() -> (TestServer, Client) {
    let (server, mut client) = TestServer::with_client().await;
    for (field, version) in [("total", 1), ("cents", 2)] {
        let definition = json!({"schema": {"required": [field], "examples": [{field: 1}]}, "topics": ["orders:*"]});
        let set = client
            .call(&format!("PUT /v1/catalogue/events/paid {definition}"))
            .await;
        set.json().assert_has(json!({"version": version, "new": true}));
    }
    (server, client)
}

#[tokio::test]
async fn every_way_to_publish_checks_the_newest_version_or_the_named_version() {
    let (server, mut client) = start().await;
    let mut received = subscribe(&server.node, Instance::Events, "*").await;
    let stream = r#"PUT /v1/streams/orders {"instance":"events","patterns":["orders:kept"]}"#;
    assert!(client.call(stream).await.status.is_success());
    for path in [
        "/v1/publish/events/orders:7?event=paid",
        "/v1/publish/events/orders:7?event=paid&delay=1ms",
        "/v1/messages/events/paid?topic=orders:7",
        "/v1/append/orders/orders:kept?event=paid&expect=any",
    ] {
        let mut post = async |more: &str, body: &'static str| {
            client.post(&format!("{path}{more}"), "application/json", body).await
        };
        post("", r#"{"total":1}"#)
            .await
            .expect_error("422 schema_mismatch /cents", "version 2 of `paid`");
        post("&schema_version=3", "{}")
            .await
            .expect_error("422 unknown_version", "its newest is 2");
        for (more, body, version) in [("", r#"{"cents":1}"#, 2), ("&schema_version=1", r#"{"total":1}"#, 1)] {
            assert!(post(more, body).await.status.is_success(), "{path}{more}");
            assert_eq!(next_message(&mut received).await.head().schema_version, version);
        }
    }

    let line = json!({"instance": "events", "topic": "orders:7", "event": "paid", "payload": {"total": 1}});
    let refused = json!({"reason": "schema_mismatch", "fields": ["/cents"]});
    let batch = client
        .post("/v1/publish", "application/x-ndjson", line.to_string())
        .await;
    let first: Value = serde_json::from_str(batch.body.lines().next().unwrap()).unwrap();
    first.assert_has(refused.clone());
    let mut socket = Socket::connect(server.addr).await;
    let frame = with(line, &json!({"op": "publish", "ref": "1"}));
    socket.ask(&frame).await.assert_has(refused);
    let event = json!({"specversion": "1.0", "id": "1", "source": "shop", "type": "paid", "data": {"total": 1}});
    let path = "/v1/publish/events/orders:7";
    let answer = client
        .post(path, "application/cloudevents+json", event.to_string())
        .await;
    answer.expect_error("422 schema_mismatch /cents", "");
}

#[tokio::test]
async fn a_check_that_takes_long_gives_the_same_verdict() {
    let (_server, mut client) = TestServer::with_client().await;
    // Each pattern reads the whole text, which takes more steps than the listener does itself.
    let patterns = Vec::from_iter((1..60).map(|nth| json!({"pattern": format!("^[x{nth}]*$")})));
    let schema = json!({"required": ["cents"], "additionalProperties": {"allOf": patterns}});
    let set = client
        .call(&format!("PUT /v1/catalogue/events/paid {}", json!({"schema": schema})))
        .await;
    assert_eq!(set.status, 200, "{set:?}");
    let stream = r#"PUT /v1/streams/orders {"instance":"events","patterns":["orders:kept"]}"#;
    assert!(client.call(stream).await.status.is_success());
    for path in [
        "/v1/publish/events/orders:7?event=paid",
        "/v1/append/orders/orders:kept?event=paid&expect=any",
        "/v1/validate/events/paid",
    ] {
        let mut post = async |field: &str| {
            let body = json!({field: "x".repeat(900)}).to_string();
            client.post(path, "application/json", body).await
        };
        post("total")
            .await
            .expect_error("422 schema_mismatch /cents", "version 1");
        assert!(post("cents").await.status.is_success(), "{path}");
    }
}

#[tokio::test]
async fn a_rollback_has_its_effect_and_a_warning_as_has_a_type_that_checks_nothing() {
    let (_server, mut client) = start().await;
    let first = json!({"required": ["total"], "examples": [{"total": 1}]});
    for (name, definition, warning) in [
        ("paid", json!({"schema": first}), "against version 1, not 2"),
        ("dots", json!({"schema": first, "topics": ["orders.*"]}), "orders.*"),
        (
            "empty",
            json!({"schema": {"title": "Shop", "$defs": {"Order": first}}}),
            "accepts every message",
        ),
    ] {
        let set = client
            .call(&format!("PUT /v1/catalogue/events/{name} {definition}"))
            .await
            .json();
        assert!(set["warning"].as_str().unwrap().contains(warning), "{set}");
    }
    let shown = client.get("/v1/catalogue/events/paid").await.json();
    shown.assert_has(json!({"versions": [1, 2], "version": 1, "present": 1}));
    let path = "/v1/publish/events/orders:7?event=paid";
    assert_eq!(
        client.post(path, "application/json", r#"{"total":1}"#).await.status,
        200
    );
}

#[tokio::test]
async fn the_catalogue_and_openapi_have_the_event_types() {
    let (_server, mut client) = start().await;
    let newest = client.get("/v1/catalogue/events/paid").await.json();
    newest.assert_has(json!({"name": "paid", "topics": ["orders:*"], "versions": [1, 2], "version": 2}));
    assert_eq!(
        client.get("/v1/catalogue/events").await.json()["event_types"],
        json!([newest])
    );
    assert_eq!(
        client.get("/v1/catalogue").await.json()["instances"][0]["event_types"],
        json!([newest])
    );
    assert_eq!(
        client.get("/v1/catalogue/events?form=json-schema").await.json(),
        json!([newest["schema"]])
    );
    let example = client
        .get("/v1/catalogue/events/paid?form=example&schema_version=1")
        .await
        .body;
    let valid = client
        .post("/v1/validate/events/paid?schema_version=1", "", example)
        .await;
    assert_eq!(valid.json(), json!({"valid": true, "payload": {"total": 1}}));

    let document = client.get("/openapi.json").await.json();
    let operation = &document["paths"]["/v1/messages/events/paid"]["post"];
    let reference = operation["requestBody"]["content"]["application/json"]["schema"]["$ref"].as_str();
    assert_eq!(document.pointer(&reference.unwrap()[1..]), Some(&newest["schema"]));
}

#[tokio::test]
async fn bad_requests_are_refused_with_the_reason() {
    let (_server, mut client) = start().await;
    let refused = r#"
        PUT /v1/catalogue/health/x {"schema":{}}                   | 400 bad_instance     | are built in
        PUT /v1/catalogue/events/a%20b {"schema":{}}               | 400 bad_field        | letters, digits
        PUT /v1/catalogue/events/NodeHealth {"schema":{}}          | 400 bad_field        | built-in type
        PUT /v1/catalogue/events/x {"type":"object"}               | 400 bad_field        | expected `schema`
        PUT /v1/catalogue/events/x {"schema":{"type":1}}           | 422 bad_schema /type | cannot be used
        PUT /v1/catalogue/events/x {"schema":{"$ref":"a.json"}}    | 422 bad_schema /$ref | in this schema
        PUT /v1/catalogue/events/x {"schema":{},"topics":[""]}     | 400 bad_pattern      | in `topics`
        PUT /v1/catalogue/events/x {"schema":{},"topics":["$a:*"]} | 403 reserved_topic   | the mesh itself
        DELETE /v1/catalogue/events/x                              | 404 unknown_type     | no event type `x`
        GET /v1/catalogue/events/paids                             | 404 unknown_type     | did you mean `paid`
        GET /v1/catalogue/events/paid?schema_version=3             | 422 unknown_version  | no version 3
        GET /v1/catalogue/health/NodeHealth?schema_version=2       | 422 unknown_version  | only the version 1
        POST /v1/validate/events/paid {}                           | 422 schema_mismatch /cents | missing
        POST /v1/validate/events/paid {                            | 400 bad_json         | EOF
        POST /v1/messages/events/paid {"cents":1}                  | 400 bad_topic        | matches orders:*
        POST /v1/messages/events/paid?topic=bills {"cents":1}      | 400 bad_topic        | matches orders:*
    "#;
    client.expect_errors(refused).await;
}
