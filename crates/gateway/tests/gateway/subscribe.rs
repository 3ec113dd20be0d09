use std::collections::BTreeSet;
use std::time::Duration;

use bellwether::Instance;
use bellwether_tests::deadline::{soon, until};
use bellwether_tests::json::AssertHas;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::server::TestServer;

#[tokio::test]
async fn the_first_line_reports_where_the_subscription_is_live() {
    let (server, mut client) = TestServer::with_client().await;
    let response = client.begin("GET", "/v1/subscribe?pattern=alerts/*", &[], "").await;
    assert_eq!(response.headers()["content-type"], "application/x-ndjson");
    let mut lines = server.client().await.open("pattern=alerts/*").await;
    let first = &lines.next_json().await["subscribed"];
    first.assert_has(json!({"live": 1, "nodes": 1, "not_yet": [], "joined": true}));
    assert!(first["cursor"].is_string(), "{first}");
}

#[tokio::test]
async fn a_stream_of_lines_can_be_resumed_after_any_of_them() {
    let (server, mut lines) = TestServer::subscribed("pattern=alerts/*&pattern=events/*").await;
    for text in ["one", "two"] {
        server.publish(Instance::Alerts, "t", text);
        server.publish(Instance::Events, "t", text);
    }
    let mut received = Vec::new();
    while received.len() < 4 {
        received.push(lines.next_json().await);
    }
    for (nth, line) in received.iter().enumerate() {
        let cursor = line["cursor"].as_str().unwrap();
        let mut rest = server
            .subscribe(&format!("pattern=alerts/*&pattern=events/*&from=id:{cursor}"))
            .await;
        let mut expected: BTreeSet<&str> = received[nth + 1..]
            .iter()
            .map(|line| line["id"].as_str().unwrap())
            .collect();
        while !expected.is_empty() {
            let next = rest.next_json().await;
            assert!(
                next["live"].is_object() || expected.remove(next["id"].as_str().unwrap()),
                "{next}"
            );
        }
    }
}

#[tokio::test]
async fn server_sent_events_carry_the_same_json_with_a_name_and_an_id() {
    let server = TestServer::start().await;
    let headers = [("accept", "text/html, text/event-stream;q=0.9")];
    let mut client = server.client().await;
    let response = client
        .begin("GET", "/v1/subscribe?pattern=alerts/*", &headers, "")
        .await;
    assert_eq!(response.headers()["content-type"], "text/event-stream");
    assert_eq!(response.headers()["cache-control"], "no-store");
    drop(response);

    let mut lines = server.client().await.open("pattern=alerts/*&format=sse").await;
    assert_eq!(lines.next().await.unwrap(), "retry: 1000");
    assert_eq!(lines.next().await.unwrap(), "");
    let mut tokens = BTreeSet::new();
    tokens.insert(lines.next().await.unwrap());
    assert_eq!(lines.next().await.unwrap(), "event: subscribed");
    assert_eq!(
        lines.next().await.unwrap(),
        r#"data: {"subscribed":{"live":1,"nodes":1,"not_yet":[],"joined":true}}"#
    );
    assert_eq!(lines.next().await.unwrap(), "");
    for seq in 1..=3 {
        let id = server.publish(Instance::Alerts, "t", "x\ny");
        let token = lines.next().await.unwrap();
        assert!(token.starts_with("id: "), "{token}");
        tokens.insert(token);
        assert_eq!(lines.next().await.unwrap(), "event: message");
        let data = lines.next().await.unwrap();
        let message: Value = serde_json::from_str(data.strip_prefix("data: ").unwrap()).unwrap();
        assert_eq!(message["id"], id.to_string());
        assert_eq!(id.seq, seq);
        assert_eq!(message["payload"], "x\ny");
        assert_eq!(lines.next().await.unwrap(), "");
    }
    assert_eq!(tokens.len(), 4, "each event has its own id");
}

#[tokio::test]
async fn the_format_parameter_takes_precedence_over_the_accept_header() {
    let server = TestServer::start().await;
    let headers = [("accept", "text/event-stream")];
    let mut client = server.client().await;
    let response = client
        .begin("GET", "/v1/subscribe?pattern=alerts/*&format=ndjson", &headers, "")
        .await;
    assert_eq!(response.headers()["content-type"], "application/x-ndjson");
}

#[tokio::test]
async fn an_invalid_request_is_refused_with_the_reason() {
    let (server, mut client) = TestServer::with_client().await;
    let refused = "
        GET /v1/subscribe                             | 400 missing_pattern | no pattern is given; for example
        GET /v1/subscribe?format=sse                  | 400 missing_pattern | no pattern is given
        GET /v1/subscribe?pattern=alerts              | 400 bad_pattern     | written INSTANCE/PATTERN
        GET /v1/subscribe?pattern=alerts/             | 400 bad_pattern     | for alerts is wrong: the text is empty
        GET /v1/subscribe?pattern=alerts/a::b         | 400 bad_pattern     | level 2 is empty
        GET /v1/subscribe?pattern=alerts/a:+:b        | 400 bad_pattern     | write %2B
        GET /v1/subscribe?pattern=alerts/a&pattern=events/%0A | 400 bad_pattern     | the pattern for events is wrong
        GET /v1/subscribe?pattern=alrts/a             | 400 bad_instance    | did you mean `alerts`?
        GET /v1/subscribe?pattern=alerts/a&format=xml | 400 bad_query       | `format` must be sse
        GET /v1/subscribe?pattern=alerts/a&patern=alerts/b | 400 bad_query       | unknown parameter `patern`
    ";
    client.expect_errors(refused).await;
    let patterns: Vec<_> = (0..257).map(|n| format!("pattern=alerts/{n}")).collect();
    let answer = client.get(&format!("/v1/subscribe?{}", patterns.join("&"))).await;
    answer.expect_error("400 too_many_patterns", "257 patterns are given; one stream allows 256");
    assert!(server.node.subscribers(None, None).is_empty());
}

#[tokio::test]
async fn a_stream_can_have_the_maximum_number_of_long_patterns() {
    let server = TestServer::start().await;
    let patterns: Vec<_> = (0..256).map(|n| format!("pattern=alerts/{n:0>220}")).collect();
    let mut lines = server.subscribe(&patterns.join("&")).await;
    server.publish(Instance::Alerts, &format!("{:0>220}", 255), "x");
    assert_eq!(lines.next_json().await["payload"], "x");
}

#[tokio::test]
async fn one_stream_delivers_several_instances_each_in_order() {
    const EACH: u64 = 3_000;
    let server = TestServer::start().await;
    let query = "pattern=alerts/*&pattern=metrics/*&pattern=events/never";
    let mut lines = server.subscribe(query).await;
    for _ in 0..EACH {
        server.publish(Instance::Alerts, "t", "x");
        server.publish(Instance::Metrics, "t", "x");
        server.publish(Instance::Events, "t", "x");
    }
    let (mut alerts, mut metrics) = (0, 0);
    while alerts + metrics < 2 * EACH {
        let message = lines.next_json().await;
        let last = match message["instance"].as_str().unwrap() {
            "alerts" => &mut alerts,
            "metrics" => &mut metrics,
            other => panic!("{other} was not asked for"),
        };
        *last += 1;
        let seq = message["id"].as_str().unwrap().rsplit('/').next().unwrap();
        assert_eq!(seq, last.to_string());
        // The instances take turns.
        assert!(alerts.abs_diff(metrics) <= 128, "{alerts} and {metrics}");
    }
}

#[tokio::test]
async fn a_slow_client_gets_exact_gaps() {
    const MESSAGES: u64 = 6_000;
    let server = TestServer::configured(|config| config.instances[Instance::Logging.index()].queue_messages = 64).await;
    let mut lines = server.subscribe("pattern=logging/*").await;
    // 24 MB, more than the socket buffers hold.
    for n in 0..MESSAGES {
        server.publish(Instance::Logging, "t", "x".repeat(4096));
        if n % 16 == 0 {
            tokio::task::yield_now().await;
        }
    }
    let (mut seen, mut missed) = (0, 0);
    while seen + missed < MESSAGES {
        let item = lines.next_json().await;
        if let Some(gap) = item.get("gap") {
            let epoch = server.node.epoch().0;
            gap.assert_has(json!({"instance": "logging", "node": "a", "epoch": epoch, "cause": "slow_subscriber"}));
            gap.assert_has(json!({"exact": true, "first": seen + missed + 1}));
            missed += gap["count"].as_u64().unwrap();
            assert_eq!(gap["last"], seen + missed);
            assert_eq!(gap.as_object().unwrap().len(), 9);
        } else {
            seen += 1;
            let seq = item["id"].as_str().unwrap().rsplit('/').next().unwrap().to_owned();
            assert_eq!(seq, (seen + missed).to_string());
        }
    }
    assert!(missed > 0);
}

#[tokio::test]
async fn a_stream_delivers_everything_before_a_shutdown_ends_it() {
    let (server, mut lines) = TestServer::subscribed("pattern=alerts/*&pattern=events/*").await;
    server.publish(Instance::Alerts, "t", "last");
    server.node.shutdown().await;
    assert_eq!(lines.next_json().await["payload"], "last");
    let ended = &lines.next_json().await["epoch_ended"];
    ended.assert_has(json!({"node": "a", "last_seq": 1, "tail_unknown": false}));
    assert_eq!(lines.next().await, None);

    let answer = server.client().await.get("/v1/subscribe?pattern=alerts/*").await;
    answer.expect_error("503 stopping", "the node is stopping");
}

#[tokio::test]
async fn a_client_that_disconnects_is_unsubscribed() {
    let server = TestServer::start().await;
    let idle = server.subscribe("pattern=alerts/*&pattern=audit/*").await;
    assert_eq!(server.node.subscribers(None, None).len(), 2);
    drop(idle);
    until("no subscription is left", || {
        server.node.subscribers(None, None).is_empty()
    })
    .await;
}

#[tokio::test]
async fn a_message_is_flushed_at_once_when_the_stream_was_idle() {
    let (server, mut lines) = TestServer::subscribed("pattern=alerts/*").await;
    for _ in 0..20 {
        tokio::time::sleep(Duration::from_millis(2)).await;
        server.publish(Instance::Alerts, "t", "x");
        tokio::time::timeout(Duration::from_secs(1), lines.next_json())
            .await
            .unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn every_idle_stream_has_heartbeats() {
    let server = TestServer::start().await;
    let mut events = server.client().await.open("pattern=alerts/quiet&format=sse").await;
    // Skips the `retry` line and the first event.
    for _ in 0..6 {
        events.next_without_deadline().await.unwrap();
    }
    server.publish(Instance::Alerts, "other", "x");
    let started = tokio::time::Instant::now();
    assert_eq!(events.next_without_deadline().await.unwrap(), ":");
    assert_eq!(events.next_without_deadline().await.unwrap(), "");
    assert_eq!(started.elapsed().as_secs(), 15);
    // The resume token has passed the message that does not match.
    let id = events.next_without_deadline().await.unwrap();
    let feeds = bellwether_delivery::ResumeToken::parse(id.strip_prefix("id: ").unwrap()).unwrap();
    assert_eq!(feeds.iter().map(|feed| feed.seq).collect::<Vec<_>>(), [1]);
    assert_eq!(events.next_without_deadline().await.unwrap(), "");

    // In formats without comments, the first item is repeated, except for the warning.
    for format in ["ndjson", "cloudevents"] {
        let query = format!("pattern=alerts/a.*&format={format}");
        let mut lines = server.client().await.open(&query).await;
        let first = lines.next_without_deadline().await.unwrap();
        assert!(first.contains(r#""warning":""#), "{first}");
        let started = tokio::time::Instant::now();
        let heartbeat = lines.next_without_deadline().await.unwrap();
        assert!(
            heartbeat.contains(r#"{"live":1,"nodes":1,"not_yet":[],"joined":true"#),
            "{heartbeat}"
        );
        assert!(!heartbeat.contains("warning"), "{heartbeat}");
        assert_eq!(started.elapsed().as_secs(), 15);
    }
}

#[tokio::test(start_paused = true)]
async fn on_request_the_heartbeat_is_an_event_with_the_resume_token() {
    let server = TestServer::start().await;
    let query = "pattern=alerts/quiet&format=sse&heartbeat";
    let mut events = server.client().await.open(query).await;
    // Skips the `retry` line and the first event.
    for _ in 0..6 {
        events.next_without_deadline().await.unwrap();
    }
    server.publish(Instance::Alerts, "other", "x");
    // The second heartbeat comes although the resume token has not moved again.
    for _ in 0..2 {
        let id = events.next_without_deadline().await.unwrap();
        let feeds = bellwether_delivery::ResumeToken::parse(id.strip_prefix("id: ").unwrap()).unwrap();
        assert_eq!(feeds.iter().map(|feed| feed.seq).collect::<Vec<_>>(), [1]);
        for line in ["event: heartbeat", r#"data: {"heartbeat":{}}"#, ""] {
            assert_eq!(events.next_without_deadline().await.unwrap(), line);
        }
    }
}

#[tokio::test]
async fn proxies_pass_every_stream_on_at_once() {
    let server = TestServer::start().await;
    for (method, path) in [
        ("GET", "/v1/subscribe?format=sse&pattern=events/*"),
        ("GET", "/v1/subscribe?format=ndjson&pattern=events/*"),
        ("GET", "/v1/subscribe?format=cloudevents&pattern=events/*"),
        ("GET", "/v1/mesh?format=sse"),
        ("POST", "/v1/publish"),
    ] {
        let mut client = server.client().await;
        let headers = [("content-type", "application/x-ndjson")];
        let response = client.begin(method, path, &headers, "").await;
        assert_eq!(response.status(), 200, "{path}");
        assert_eq!(response.headers()["x-accel-buffering"], "no", "{path}");
        assert_eq!(response.headers()["cache-control"], "no-store", "{path}");
    }
}

#[tokio::test]
async fn a_pattern_with_wildcards_of_other_systems_gets_a_warning_with_the_right_form() {
    let server = TestServer::start().await;
    let mut lines = server
        .client()
        .await
        .open("pattern=alerts/*&pattern=events/orders.%23")
        .await;
    let subscribed = lines.next_json().await;
    let warning = subscribed["subscribed"]["warning"].as_str().unwrap();
    assert!(
        warning.contains("`orders.#`") && warning.ends_with("write `orders:*`"),
        "{warning}"
    );
}

/// nginx speaks HTTP/1.0 to a node unless it is told otherwise.
#[tokio::test]
async fn a_stream_has_chunks_only_in_http_1_1_and_follows_the_earlier_answers_of_its_connection() {
    let server = TestServer::start().await;
    for (version, earlier, end) in [
        ("1.0", "", "}\n"),
        ("1.1", "GET /healthz HTTP/1.1\r\nhost: 127.0.0.1\r\n\r\n", "}\n\r\n"),
    ] {
        let mut stream = TcpStream::connect(server.addr).await.unwrap();
        let request = format!("{earlier}GET /v1/subscribe?pattern=events/t HTTP/{version}\r\nhost: 127.0.0.1\r\n\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut received = String::new();
        let mut read_past = async |word: &str| {
            while !(received.contains(word) && received.ends_with(end)) {
                received.push(soon(word, stream.read_u8()).await.unwrap().into());
            }
            std::mem::take(&mut received)
        };
        let beginning = read_past("subscribed").await;
        assert_eq!(beginning.matches(" 200 OK").count(), 1 + earlier.len().min(1));
        server.publish(Instance::Events, "t", "later");
        let next = read_past("later").await;
        let line = match next.split_once("\r\n") {
            Some((size, chunk)) => &chunk[..usize::from_str_radix(size, 16).unwrap()],
            None => &next,
        };
        assert!(line.ends_with('\n'), "{next}");
        assert_eq!(serde_json::from_str::<Value>(line).unwrap()["payload"], "later");
        drop(stream);
        until("it has unsubscribed", || !server.node.is_wanted(Instance::Events, "t")).await;
    }
}
