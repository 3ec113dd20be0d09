//! The logs of OpenTelemetry. `tests/clients` tries real SDKs.

use bellwether::Instance;
use bellwether_access::Policy;
use bellwether_tests::json::AssertHas;
use http_body_util::BodyExt;
use opentelemetry_proto::tonic::collector::logs::v1::{ExportLogsServiceRequest, ExportLogsServiceResponse};
use prost::Message;
use serde_json::{Value, json};

use crate::access::{grant, server};
use crate::server::TestServer;

const JSON: &str = "application/json";
const PROTOBUF: &str = "application/x-protobuf";

fn of_service(service: &str, records: Value) -> Value {
    let attributes = json!([{"key": "service.name", "value": {"stringValue": service}}]);
    json!({"resource": {"attributes": attributes}, "scopeLogs": [{"scope": {"name": "orders"}, "logRecords": records}]})
}

#[tokio::test]
async fn records_become_log_entries_once_and_a_bad_record_is_rejected_alone() {
    let (server, mut lines) = TestServer::subscribed("pattern=logging/logs:*").await;
    let full = json!({
        "timeUnixNano": "1767225600123456789", "severityNumber": 14, "severityText": null, "novelty": 1, "flags": 1,
        "traceId": "0BF92F3577B34DA6A3CE929D0E0E4736", "spanId": "00f067aa0ba902b7", "body": {"stringValue": "late"},
        "attributes": [
            {"key": "code.line.number", "value": {"intValue": "42"}},
            {"key": "service", "value": {"arrayValue": {}}},
            {"key": "ratio", "value": {"doubleValue": "NaN"}},
        ],
    });
    let bare = json!({"scopeLogs": [{"logRecords": [{"severityText": "FATAL", "body": {"intValue": 7}}]}]});
    let request = json!({"resourceLogs": [of_service("shop:eu", json!([full, {"traceId": "?"}])), bare]});
    let mut client = server.client().await;
    for _ in 0..2 {
        let of_export = "00-11111111111111111111111111111111-1111111111111111-01";
        let headers = [
            ("content-type", JSON),
            ("idempotency-key", "k"),
            ("traceparent", of_export),
        ];
        let answer = client.send("POST", "/v1/logs", &headers, request.to_string()).await;
        assert_eq!(answer.json()["partialSuccess"]["rejectedLogRecords"], "1");
        assert!(answer.body.contains("record 2: "), "{answer:?}");
    }
    assert_eq!(server.published(Instance::Logging), 2);

    let first = lines.next_json().await;
    first.assert_has(json!({"topic": "logs:shop_eu:warn", "event": "log_entry"}));
    assert_eq!(
        first["headers"]["traceparent"],
        "00-0bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"
    );
    first["payload"].assert_has(json!({
        "level": "warn", "message": "late", "module": "orders", "line": 42, "pid": "", "timestamp": "2026-01-01T00:00:00.123Z",
    }));
    first["payload"]["metadata"].assert_has(json!({"service": "shop:eu", "service_": [], "ratio": "NaN"}));
    let second = lines.next_json().await;
    assert_eq!(second["topic"], "logs:unknown_service:critical");
    assert_eq!(second["payload"]["message"], "7");
    assert_eq!(second["headers"]["traceparent"], Value::Null);
    assert_eq!(client.post("/v1/logs", JSON, "{}").await.json(), json!({}));
}

#[tokio::test]
async fn protobuf_is_answered_in_protobuf_and_each_service_needs_its_right() {
    let server = server(Policy::closed()).await;
    let mut client = server.client_with(&grant(&["logging:logs:shop:*"], &[])).await;
    let request = |services: &[&str]| {
        let logs = Vec::from_iter(services.iter().map(|name| of_service(name, json!([{}, {}]))));
        let request: ExportLogsServiceRequest = serde_json::from_value(json!({"resourceLogs": logs})).unwrap();
        request.encode_to_vec()
    };
    let mut send = async |body: Vec<u8>| {
        let response = client
            .begin("POST", "/v1/logs", &[("content-type", PROTOBUF)], body)
            .await;
        assert_eq!(response.headers()["content-type"], PROTOBUF);
        (
            response.status().as_u16(),
            response.into_body().collect().await.unwrap().to_bytes(),
        )
    };
    assert_eq!(send(request(&["shop"])).await, (200, "".into()));
    let (status, body) = send(request(&["till", "shop"])).await;
    let partial = ExportLogsServiceResponse::decode(body)
        .unwrap()
        .partial_success
        .unwrap();
    assert_eq!((status, partial.rejected_log_records), (200, 2));
    assert_eq!(send(request(&["till"])).await.0, 403);
    let whole = request(&["shop"]);
    for end in 1..whole.len() {
        assert_eq!(send(whole[..end].to_vec()).await.0, 400);
    }
    assert_eq!(server.published(Instance::Logging), 4);
}

#[tokio::test]
async fn a_line_of_a_collector_keeps_its_level_and_shows_where_it_is_not_utf_8() {
    let (server, mut lines) = TestServer::subscribed("pattern=logging/*&severity=error").await;
    let text = json!({"stringValue": "ERROR M~ller"});
    let nested = json!({"kvlistValue": {"values": [{"key": "~", "value": {"arrayValue": {"values": [text]}}}]}});
    let records =
        json!([{"body": text, "severityNumber": 9}, {"body": text, "attributes": [{"key": "a", "value": nested}]}]);
    let json = json!({"resourceLogs": [of_service("shop", records)]});
    let request: ExportLogsServiceRequest = serde_json::from_value(json.clone()).unwrap();
    for (encoding, mut body) in [
        (JSON, json.to_string().into_bytes()),
        (PROTOBUF, request.encode_to_vec()),
    ] {
        body.iter_mut()
            .filter(|byte| **byte == b'~')
            .for_each(|byte| *byte = 0xfc);
        let mut client = server.client().await;
        assert_eq!(
            client
                .begin("POST", "/v1/logs", &[("content-type", encoding)], body)
                .await
                .status(),
            200
        );
        let entry = lines.next_json().await;
        assert_eq!(entry["topic"], "logs:shop:info");
        entry["payload"].assert_has(json!({"level": "info", "message": "ERROR M\u{FFFD}ller"}));
        entry["payload"]["metadata"]
            .assert_has(json!({"level_absent": true, "a": {"\u{FFFD}": ["ERROR M\u{FFFD}ller"]}}));
    }
}
