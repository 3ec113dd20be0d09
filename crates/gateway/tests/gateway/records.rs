//! Batches of log shippers, and compressed bodies.

use std::io::Write;
use std::time::Duration;

use bellwether::Instance;
use bellwether_access::{Limits, Policy};
use bellwether_tests::json::AssertHas;
use flate2::Compression;
use flate2::write::GzEncoder;
use serde_json::json;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use crate::access::{grant, server};
use crate::server::{MAX_PAYLOAD_BYTES, TestServer};

const NDJSON: &str = "application/x-ndjson";

fn packed(encoding: &str, body: &[u8]) -> Vec<u8> {
    match encoding {
        "gzip" => {
            let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
            encoder.write_all(body).unwrap();
            encoder.finish().unwrap()
        }
        "zstd" => zstd::encode_all(body, 1).unwrap(),
        _ => body.to_vec(),
    }
}

#[tokio::test]
async fn each_record_becomes_a_message_in_every_format_and_compression() {
    let (server, mut lines) = TestServer::subscribed("pattern=events/web").await;
    let mut client = server.client().await;
    for encoding in ["identity", "gzip", "zstd"] {
        for (query, content_type, body, second) in [
            (
                "",
                NDJSON,
                "\u{feff}{\"n\":1}\r\n\r\n{\"n\":2}",
                json!({"payload": {"n": 2}}),
            ),
            (
                "&split=lines",
                "text/plain",
                "{\"n\":1}\nGET / 200\n",
                json!({"content_type": "text/plain", "payload": "GET / 200"}),
            ),
            (
                "&split=list",
                "application/json",
                "\u{feff}[{\"n\":1},\n {\"n\":2}]",
                json!({"payload": {"n": 2}}),
            ),
            (
                "&split=list",
                "application/json",
                r#"[{"n":1},"\"C:\\\u00fc\""]"#,
                json!({"content_type": "text/plain", "payload": "\"C:\\ü\""}),
            ),
        ] {
            // Shippers join compressed parts.
            let (begin, end) = body.as_bytes().split_at(7);
            let body = [packed(encoding, begin), packed(encoding, end)].concat();
            let headers = [("content-type", content_type), ("content-encoding", encoding)];
            let path = format!("/v1/publish/events/web?event=log{query}");
            let answer = client.send("POST", &path, &headers, body).await;
            answer.json().assert_has(json!({"published": 2, "failed": 0}));
            let mut message = async || loop {
                let line = lines.next_json().await;
                if line.get("id").is_some() {
                    break line;
                }
            };
            message().await.assert_has(json!({"event": "log", "payload": {"n": 1}}));
            message().await.assert_has(second);
        }
    }
}

#[tokio::test]
async fn a_batch_is_a_success_only_if_something_is_published_and_a_repetition_is_recognised() {
    let (server, mut client) = TestServer::with_client().await;
    let (path, long) = ("/v1/publish/events/web", "x".repeat(MAX_PAYLOAD_BYTES + 1));
    let none = client.post(path, NDJSON, format!("{long}\n")).await;
    none.expect_error("413 too_large", "record 1: the line has more than 1000 bytes");
    for _ in 0..2 {
        let some = client
            .post(&format!("{path}?idempotency_key=7"), NDJSON, format!("1\n{long}\n3"))
            .await
            .json();
        some.assert_has(json!({"published": 2, "failed": 1}));
        some["errors"][0].assert_has(json!({"record": 2, "reason": "too_large"}));
    }
    assert_eq!(server.published(Instance::Events), 2);
    let utf16: Vec<u8> = "\u{feff}[1,2]".encode_utf16().flat_map(u16::to_le_bytes).collect();
    let of_windows = client
        .post(&format!("{path}?split=list"), "application/json", utf16)
        .await;
    of_windows.json().assert_has(json!({"published": 2}));
    let cut_off = client.post(path, NDJSON, b"\xFF\xFE1\0\n\x002".to_vec()).await.json();
    cut_off.assert_has(json!({"published": 1, "failed": 1}));
    cut_off["errors"][0].assert_has(json!({"record": 2, "reason": "bad_json"}));
    let no_list = client
        .post(&format!("{path}?split=list"), "application/json", "{}")
        .await;
    no_list.expect_error("400 bad_field", "a list of records");
}

#[tokio::test]
async fn each_record_of_a_long_batch_is_checked_and_keeps_its_place() {
    let (server, mut lines) = TestServer::subscribed("pattern=events/web").await;
    let record = |number: usize| match number {
        200 => "x".repeat(MAX_PAYLOAD_BYTES + 1),
        400 => "[".repeat(121) + &"]".repeat(121),
        300..500 => format!("[{number}]"),
        _ => format!("line {number}"),
    };
    let body = Vec::from_iter((1..=900).map(record)).join("\n");
    let answer = server
        .client()
        .await
        .post("/v1/publish/events/web", NDJSON, body)
        .await
        .json();
    answer.assert_has(json!({"published": 898, "failed": 2}));
    answer["errors"][0].assert_has(json!({"record": 200, "reason": "too_large"}));
    answer["errors"][1].assert_has(json!({"record": 400, "reason": "bad_json"}));
    for text in (1..=900).filter(|number| ![200, 400].contains(number)).map(record) {
        let mut line = lines.next_json().await;
        while line.get("id").is_none() {
            line = lines.next_json().await;
        }
        assert_eq!(line["payload"], serde_json::from_str(&text).unwrap_or(json!(text)));
    }
}

#[tokio::test]
async fn the_size_limit_of_a_client_holds_within_a_batch() {
    let mut limits = Limits::default();
    limits.payload_bytes = 3;
    let server = server(Policy::closed().with_limits(limits)).await;
    let mut client = server.client_with(&grant(&["events:*"], &[])).await;
    let answer = client
        .post("/v1/publish/events/web", NDJSON, "a\nb\nlong\nc\n")
        .await
        .json();
    answer.assert_has(json!({"published": 3, "failed": 1}));
    assert_eq!(server.published(Instance::Events), 3);
}

#[tokio::test]
async fn a_batch_above_the_rate_of_its_client_is_slowed_down_and_not_refused() {
    let mut limits = Limits::default();
    limits.messages_per_second = Some(100);
    let server = server(Policy::closed().with_limits(limits)).await;
    let mut client = server.client_with(&grant(&["events:*"], &[])).await;
    let answer = client.post("/v1/publish/events/web", NDJSON, "1\n".repeat(150)).await;
    answer.json().assert_has(json!({"published": 150, "failed": 0}));
}

#[tokio::test]
async fn limits_apply_to_what_is_unpacked_and_damage_is_refused() {
    let (server, mut client) = TestServer::with_client().await;
    // Blank lines, so that only the limit of the whole body ends them.
    let blank = [vec![b' '; 511], vec![b'\n']].concat().repeat(2048);
    for encoding in ["gzip", "zstd"] {
        let mut send = async |content_type, body: Vec<u8>| {
            let headers = [("content-type", content_type), ("content-encoding", encoding)];
            client.send("POST", "/v1/publish/events/web", &headers, body).await
        };
        let one = send("text/plain", packed(encoding, &[b'x'; MAX_PAYLOAD_BYTES + 1])).await;
        one.expect_error("413 too_large", "takes at most 1000");
        let endless = send(NDJSON, packed(encoding, &blank).repeat(65)).await;
        endless.expect_error("413 too_large", "when it is unpacked");
        let whole = packed(encoding, b"text");
        for damaged in [whole[..whole.len() - 1].to_vec(), b"not compressed at all".to_vec()] {
            send("text/plain", damaged)
                .await
                .expect_error("400 bad_body", "is not valid");
        }
    }
    assert_eq!(server.published(Instance::Events), 0);
}

#[tokio::test]
async fn streamed_lines_are_published_as_they_come_and_may_pause() {
    let (server, mut lines) = TestServer::subscribed("pattern=events/web").await;
    let mut pipe = TcpStream::connect(server.addr).await.unwrap();
    let head = format!(
        "POST /v1/publish/events/web?split=lines HTTP/1.1\r\nhost: {}\r\n",
        server.addr
    );
    for (sent, expected) in [
        (head + "transfer-encoding: chunked\r\n\r\n2\r\na\n\r\n", "a"),
        ("2\r\nb\n\r\n".to_owned(), "b"),
    ] {
        pipe.write_all(sent.as_bytes()).await.unwrap();
        while lines.next_json().await["payload"] != expected {}
        tokio::time::pause();
        tokio::time::sleep(Duration::from_secs(40)).await;
        tokio::time::resume();
    }
}
