//! The batches of log shippers: many at once, and those of OpenTelemetry whose values take far more memory than bytes.

use std::sync::Arc;

use tokio::task::JoinSet;

use crate::bodies::REQUEST_BYTES;
use crate::clients::Http;
use crate::server::{Server, owner};
use crate::{MIB, peak_of};

const JSON: &str = "application/json";
const PROTOBUF: &str = "application/x-protobuf";

async fn post(address: std::net::SocketAddr, path: &str, media_type: &str, body: &[u8]) -> u16 {
    let headers = format!("content-type: {media_type}\r\ncontent-length: {}\r\n", body.len());
    let mut client = Http::begin(address, &owner(), &format!("POST {path}"), &headers).await;
    client.send(body).await;
    client.status().await
}

/// Protobuf with `content` in nested fields, from the outermost. Each length has four bytes.
fn within(fields: &[u8], content: Vec<u8>) -> Vec<u8> {
    fields.iter().rfold(content, |content, field| {
        let part = |shift: usize| (content.len() >> shift) as u8 & 0x7f;
        [
            &[
                field << 3 | 2,
                part(0) | 0x80,
                part(7) | 0x80,
                part(14) | 0x80,
                part(21),
            ][..],
            &content,
        ]
        .concat()
    })
}

#[tokio::test]
async fn many_large_requests_at_once_take_no_more_memory_than_stated_and_small_requests_pass() {
    let server = Server::start().await;
    // One empty record, and a field that no version knows.
    let body = Arc::new([within(&[1, 2, 2], Vec::new()), within(&[15], vec![0; 10 * MIB])].concat());
    let sending = async {
        let mut shippers = JoinSet::new();
        // As a list, the body is refused, but only once it is read.
        for (path, expected) in [("/v1/logs", 200), ("/v1/publish/logging/t?split=list", 400)].repeat(50) {
            let (address, body) = (server.http, body.clone());
            shippers.spawn(async move { (post(address, path, PROTOBUF, &body).await, expected) });
        }
        while let Some(answer) = shippers.join_next().await {
            let (status, expected) = answer.unwrap();
            assert!([expected, 503].contains(&status), "{status}");
            assert_eq!(post(server.http, "/v1/publish/events/t", JSON, b"1").await, 200);
        }
    };
    let (peak, ()) = peak_of(sending).await;
    assert!(peak < 4 * (64 * MIB + body.len()), "{} MiB", peak / MIB);
    assert_eq!(post(server.http, "/v1/logs", PROTOBUF, &body).await, 200);
}

#[tokio::test]
async fn no_record_of_opentelemetry_takes_more_memory_than_stated() {
    let server = Server::start().await;
    let many = |item: &[u8]| item.repeat((MIB - 100) / item.len());
    let (open, close) = (r#"{"arrayValue":{"values":["#.repeat(38), "]}}".repeat(38));
    let deep = format!(r#"{open}{{"unknown":[{}0]}}{close}"#, "0,".repeat(60_000));
    let deep = format!(r#"{{"resourceLogs":[{{"scopeLogs":[{{"logRecords":[{{"body":{deep}}}]}}]}}]}}"#);
    for (what, media_type, body, expected) in [
        ("records", PROTOBUF, within(&[1, 2], many(b"\x12\0").repeat(15)), 413),
        ("attributes", PROTOBUF, within(&[1, 2, 2], many(b"\x32\0")), 413),
        (
            "objects",
            PROTOBUF,
            within(&[1, 2, 2, 5, 5], many(b"\x0a\x04\x32\x02\x0a\0")),
            413,
        ),
        (
            "levels",
            PROTOBUF,
            within(&[1, 2, 2, 5], within(&[5, 1].repeat(1000), Vec::new())),
            400,
        ),
        ("levels", JSON, deep.into_bytes(), 200),
    ] {
        let (peak, status) = peak_of(post(server.http, "/v1/logs", media_type, &body)).await;
        assert_eq!(status, expected, "{what}");
        assert!(peak < REQUEST_BYTES + 4 * body.len(), "{what}: {} MiB", peak / MIB);
    }
}
