//! The W3C trace context of requests and messages, in all formats.

use bellwether_tests::Lines;
use bellwether_tests::json::with;
use serde_json::{Value, json};

use crate::server::TestServer;

const REQUEST: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
const OWN: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-00";
const CLOUD_EVENT: &str = "application/cloudevents+json";

async fn events(server: &TestServer) -> Lines {
    let query = "format=cloudevents&pattern=events/*&pattern=health/*";
    let mut lines = server.client().await.open(query).await;
    assert_eq!(lines.next_json().await["type"], "dev.bellwether.subscribed");
    lines
}

/// The trace context of the next message, as written in JSON and as a CloudEvent.
async fn next_context(messages: &mut Lines, events: &mut Lines) -> (Value, Value) {
    let (message, event) = (messages.next_json().await, events.next_json().await);
    assert_eq!(
        message["headers"]["traceparent"], event["traceparent"],
        "{message} {event}"
    );
    (message["headers"]["traceparent"].clone(), event["tracestate"].clone())
}

fn event(attributes: &Value) -> Value {
    let event = json!({"specversion": "1.0", "id": "1", "source": "/s", "type": "t", "subject": "t"});
    with(event, attributes)
}

#[tokio::test]
async fn the_context_of_a_request_applies_to_each_message_without_its_own() {
    let (server, mut messages) = TestServer::subscribed("pattern=events/*&pattern=health/*").await;
    let mut events = events(&server).await;
    let mut client = server.client().await;
    let mut post = async |path: &str, headers: &[(&str, &str)], body: String| {
        let context = [("traceparent", REQUEST), ("tracestate", "a=1"), ("tracestate", "b=2")];
        let headers: Vec<_> = context.into_iter().chain(headers.iter().copied()).collect();
        let answer = client.send("POST", path, &headers, body).await;
        assert_eq!(answer.status, 200, "{answer:?}");
    };
    let of_request = (json!(REQUEST), json!("a=1,b=2"));
    let own = (json!(OWN), json!("o=7"));
    let own_headers = json!({"Traceparent": OWN, "tracestate": "o=7"});
    let own_attributes = json!({"traceparent": OWN, "tracestate": "o=7"});

    post("/v1/publish/events/t", &[], "x".to_owned()).await;
    assert_eq!(next_context(&mut messages, &mut events).await, of_request);
    let headers = [
        ("bellwether-header-traceparent", OWN),
        ("bellwether-header-tracestate", "o=7"),
    ];
    post("/v1/publish/events/t", &headers, "x".to_owned()).await;
    assert_eq!(next_context(&mut messages, &mut events).await, own);

    for path in ["/v1/publish/events/t", "/v1/publish"] {
        let headers = [("content-type", CLOUD_EVENT)];
        post(path, &headers, event(&json!({})).to_string()).await;
        assert_eq!(next_context(&mut messages, &mut events).await, of_request);
        post(path, &headers, event(&own_attributes).to_string()).await;
        assert_eq!(next_context(&mut messages, &mut events).await, own);
    }

    let headers = [("content-type", "application/cloudevents-batch+json")];
    let list = json!([event(&own_attributes), event(&json!({}))]);
    post("/v1/publish", &headers, list.to_string()).await;
    assert_eq!(next_context(&mut messages, &mut events).await, own);
    assert_eq!(next_context(&mut messages, &mut events).await, of_request);

    let line =
        |headers: &Value| json!({"instance": "events", "topic": "t", "text": "x", "headers": headers}).to_string();
    let lines = [line(&own_headers), line(&json!({"n": "1"}))].join("\n");
    post("/v1/publish", &[("content-type", "application/x-ndjson")], lines).await;
    let message = messages.next_json().await;
    assert_eq!(message["headers"], own_headers, "untouched, in its own case");
    assert_eq!(events.next_json().await["traceparent"], OWN);
    assert_eq!(next_context(&mut messages, &mut events).await, of_request);

    let health = r#"{"node":"db-1","status":"healthy"}"#;
    post("/v1/messages/health/node_health_updated", &[], health.to_owned()).await;
    assert_eq!(next_context(&mut messages, &mut events).await, of_request);

    let enabled = server
        .client()
        .await
        .call(r#"PUT /v1/integration {"enabled":true}"#)
        .await;
    assert_eq!(enabled.status, 200, "{enabled:?}");
    let update = json!({"component": "store", "status": "healthy"});
    post("/v1/broadcast/health_update", &[], update.to_string()).await;
    assert_eq!(next_context(&mut messages, &mut events).await, of_request);
}
