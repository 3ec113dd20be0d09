//! The metrics for Prometheus.

use std::collections::HashMap;
use std::time::Duration;

use bellwether::config::Overflow;
use bellwether::{Instance, Node, Pattern};
use bellwether_tests::Lab;
use bellwether_tests::deadline::{eventually, until};
use bellwether_tests::embedded::{address, wait_until_linked};
use bellwether_tests::json::AssertHas;
use bellwether_tests::table::rows;
use serde_json::json;

use crate::server::TestServer;

#[tokio::test]
async fn metrics_are_well_formed_and_correct() {
    let (server, mut lines) = TestServer::subscribed("pattern=alerts/*").await;
    let _other = server.subscribe("pattern=audit/*").await;
    let mut client = server.client().await;
    for _ in 0..3 {
        assert_eq!(client.post("/v1/publish/alerts/t", "text/plain", "x").await.status, 200);
        lines.next_json().await;
    }
    client.post("/v1/publish/metrics/t", "text/plain", "x").await;
    let answer = client.get("/metrics").await;
    let content_type = answer.content_type;
    assert!(content_type.starts_with("text/plain; version=0.0.4"), "{content_type}");
    let samples = parse(&answer.body);
    let expected = r#"
        bellwether_messages_published_total{instance="alerts"}                        | 3.0
        bellwether_messages_published_total{instance="metrics"}                       | 1.0
        bellwether_messages_published_total{instance="audit"}                         | 0.0
        bellwether_messages_delivered_total{instance="alerts"}                        | 3.0
        bellwether_messages_delivered_total{instance="metrics"}                       | 0.0
        bellwether_messages_forwarded_total{instance="alerts"}                        | 0.0
        bellwether_messages_received_total{instance="alerts"}                         | 0.0
        bellwether_messages_dropped_total{instance="alerts",reason="slow_subscriber"} | 0.0
        bellwether_messages_dropped_total{instance="logging",reason="refused"}        | 0.0
        bellwether_backlog_messages{instance="alerts"}                                | 3.0
        bellwether_subscriptions{instance="alerts"}                                   | 1.0
        bellwether_subscriptions{instance="audit"}                                    | 1.0
        bellwether_subscriptions{instance="events"}                                   | 0.0
        bellwether_members{state="self"}                                              | 1.0
        bellwether_members{state="down"}                                              | 0.0
        bellwether_strangers_total                                                    | 0.0
        bellwether_missing_nodes                                                      | 0.0
        bellwether_foreign_nodes                                                      | 0.0
        bellwether_foreign_datagrams_total                                            | 0.0
        bellwether_broadcasts_published_total                                         | 0.0
        bellwether_broadcasts_failed_total                                            | 0.0
        bellwether_integration_enabled                                                | 0.0
        bellwether_queue_messages{instance="alerts"}                                  | 0.0
        bellwether_deepest_queue_messages{instance="alerts"}                          | 0.0
        bellwether_fullest_queue_ratio{instance="alerts"}                             | 0.0
        bellwether_subscriptions_disconnected_total{instance="alerts"}                | 0.0
        bellwether_requests_withheld_total{instance="alerts"}                         | 0.0
        bellwether_alerts{state="open",severity="critical"}                           | 0.0
        bellwether_gauges_refused_total                                               | 0.0
        bellwether_disk_problem{problem="fails"}                                      | 0.0
    "#;
    expect_samples(&samples, expected);
    assert!(samples["bellwether_backlog_bytes{instance=\"alerts\"}"] > 3.0);
    let latency = |part: &str| samples[&format!("bellwether_delivery_latency_seconds_{part}")];
    assert_eq!(latency("count{instance=\"alerts\"}"), 3.0);
    assert_eq!(latency("bucket{instance=\"alerts\",le=\"+Inf\"}"), 3.0);
    assert_eq!(latency("bucket{instance=\"alerts\",le=\"60.0\"}"), 3.0);
    assert_eq!(latency("count{instance=\"audit\"}"), 0.0);
    assert!(samples["process_resident_memory_bytes"] > 1e6 && samples["process_start_time_seconds"] > 1.7e9);
    let (totals, dropped, sizes, histograms) = (6 * 10, 10 * 5, 8 * 10, 10 * 17);
    let (members, gossip, refused, integration, alerts, gauges) = (2 + 4 + 4 + 3, 3, 2, 3, 3 * 4 + 1, 1);
    let (process, elections, disk, services) = (6, 1, 4, 1);
    // Only builds with the feature `otel` of `bellwether` create spans.
    let spans = if server.node.span_counts().is_some() { 3 } else { 0 };
    assert_eq!(
        samples.len() - spans,
        totals
            + dropped
            + services
            + sizes
            + histograms
            + members
            + gossip
            + refused
            + integration
            + alerts
            + gauges
            + process
            + elections
            + disk
    );
    let accept = [("accept", "application/openmetrics-text; version=1.0.0")];
    let open = client.send("GET", "/metrics", &accept, "").await;
    let content_type = open.content_type;
    assert!(
        content_type.starts_with("application/openmetrics-text"),
        "{content_type}"
    );
    assert!(open.body.contains("# TYPE bellwether_messages_published counter\n"));
    assert!(open.body.ends_with("# EOF\n"));
}

#[tokio::test]
async fn a_stopped_member_is_listed_and_counted_until_it_is_forgotten() {
    for (back_within, overdue) in [(Duration::from_secs(3_600), 0.0), (Duration::ZERO, 1.0)] {
        let [a, b] = TestServer::pair().await;
        let mut client = a.client().await;
        b.node.announce_stop(back_within).await;
        b.node.shutdown().await;
        let stopped = async || client.get("/v1/lives").await.json()[1]["state"] == "stopped";
        eventually("b is listed as stopped", stopped).await;
        let lives = client.get("/v1/lives").await.json();
        lives[1].assert_has(json!({"node": "b", "ephemeral": false}));
        assert!(
            lives[1]["since"].is_string() && lives[1]["back_by"].is_string(),
            "{lives}"
        );
        assert_eq!(client.get("/v1/members").await.json().as_array().unwrap().len(), 1);
        let mut counted = async || {
            let samples = parse(&client.get("/metrics").await.body);
            [
                r#"bellwether_member_lives{state="stopped"}"#,
                "bellwether_overdue_nodes",
            ]
            .map(|name| samples[name])
        };
        assert_eq!(counted().await, [1.0, overdue]);
        a.node.forget(b.node.id()).await.unwrap();
        assert_eq!(counted().await, [0.0, 0.0]);
    }
}

#[tokio::test]
async fn a_lost_ephemeral_member_is_in_no_metric() {
    let lab = Lab::default();
    let server = TestServer::configured(|config| config.secrets = lab.secrets()).await;
    let mut client = server.client().await;
    let mut config = lab.config("b");
    (config.secrets, config.seeds, config.is_ephemeral) = (lab.secrets(), vec![address(&server.node)], true);
    // A node whose runtime ends says no goodbye.
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let b = runtime.spawn(Node::start(config)).await.unwrap().unwrap();
    wait_until_linked([&server.node, &b]).await;
    assert!(
        client
            .get("/metrics")
            .await
            .body
            .contains("bellwether_link_up{peer=\"b\"")
    );
    std::mem::forget(b);
    runtime.shutdown_background();
    let is_down = async || client.get("/v1/lives").await.json()[1]["state"] == "down";
    eventually("b is down", is_down).await;
    let metrics = client.get("/metrics").await.body;
    assert!(!metrics.contains("bellwether_link_up{"), "{metrics}");
    let expected = r#"
        bellwether_members{state="down"}      | 0.0
        bellwether_member_lives{state="down"} | 0.0
        bellwether_missing_nodes              | 0.0
    "#;
    expect_samples(&parse(&metrics), expected);
}

#[tokio::test]
async fn published_metrics_and_alerts_are_exported() {
    let server = TestServer::start().await;
    server.node.integration().enable();
    let mut client = server.client().await;
    let cases = r#"
        PerformanceMetric | {"metric_name":"queue \"a\"\n\\","value":3,"unit":"x","component":"api"}
        LatencyMetric | {"operation":"append","latency_ms":1.5,"percentile":"p99","sample_count":9,"node":"db-1"}
        ThroughputMetric | {"operation":"append","count":10,"duration_ms":2000}
        ResourceUsage | {"resource_type":"disk","usage_percent":70.5,"total_available":9,"current_used":5,"node":"db-1"}
    "#;
    for [message, body] in rows(cases) {
        let answer = client.post(&format!("/v1/messages/metrics/{message}"), "", body).await;
        assert_eq!(answer.status, 200, "{answer:?}");
    }
    let alerts = server.node.alerts();
    for (alert_type, severity) in [("one", "critical"), ("two", "critical"), ("three", "info")] {
        let alert = server
            .node
            .integration()
            .broadcast_alert(alert_type, severity, "m", json!({}));
        alert.unwrap();
    }
    until("the node knows its alerts", || alerts.all().len() == 3).await;
    alerts
        .acknowledge(&alerts.open()[0].alert_id, "ops", None, None)
        .unwrap();
    let samples = parse(&client.get("/metrics").await.body);
    let expected = r#"
        bellwether_performance_metric{metric="queue \"a\"\n\\",component="api",node="a"} | 3.0
        bellwether_latency_milliseconds{operation="append",percentile="p99",node="db-1"} | 1.5
        bellwether_throughput_per_second{operation="append",node="a"}                    | 5.0
        bellwether_resource_usage_percent{resource="disk",node="db-1"}                   | 70.5
        bellwether_alerts{state="open",severity="critical"}                              | 1.0
        bellwether_alerts{state="acknowledged",severity="critical"}                      | 1.0
        bellwether_alerts{state="open",severity="info"}                                  | 1.0
        bellwether_alerts{state="cleared",severity="info"}                               | 0.0
    "#;
    expect_samples(&samples, expected);
}

#[tokio::test]
async fn queue_lengths_and_disconnected_subscriptions_are_measured() {
    let server = TestServer::configured(|config| {
        let events = &mut config.instances[Instance::Events.index()];
        (events.queue_messages, events.overflow) = (4, Overflow::Disconnect);
    })
    .await;
    let pattern = || [Pattern::new("*").unwrap()];
    let (mut first, _) = server.node.subscribe(Instance::Events, pattern()).await.unwrap();
    let publish = |count: usize| {
        for _ in 0..count {
            server.publish(Instance::Events, "t", "x");
        }
    };
    publish(1);
    let (_second, _) = server.node.subscribe(Instance::Events, pattern()).await.unwrap();
    publish(2);
    let mut client = server.client().await;
    let samples = parse(&client.get("/metrics").await.body);
    let expected = r#"
        bellwether_queue_messages{instance="events"}                   | 5
        bellwether_deepest_queue_messages{instance="events"}           | 3
        bellwether_queue_messages{instance="alerts"}                   | 0
        bellwether_subscriptions_disconnected_total{instance="events"} | 0
    "#;
    expect_samples(&samples, expected);

    publish(10);
    while first.next().await.is_some() {}
    let samples = parse(&client.get("/metrics").await.body);
    let expected = r#"
        bellwether_subscriptions_disconnected_total{instance="events"} | 1
        bellwether_subscriptions_disconnected_total{instance="alerts"} | 0
    "#;
    expect_samples(&samples, expected);
}

fn expect_samples(samples: &HashMap<String, f64>, expected: &str) {
    for [sample, value] in rows(expected) {
        assert_eq!(
            samples.get(sample),
            Some(&value.parse().unwrap()),
            "{sample}: {samples:?}"
        );
    }
}

/// Parses metrics and checks their form: each family has HELP, then TYPE, then its samples, and appears only once.
fn parse(text: &str) -> HashMap<String, f64> {
    let mut samples = HashMap::new();
    let mut families = Vec::new();
    let mut lines = text.lines().peekable();
    while let Some(help) = lines.next() {
        let (name, words) = help.strip_prefix("# HELP ").unwrap().split_once(' ').unwrap();
        assert!(!words.is_empty() && !families.contains(&name), "{name}");
        families.push(name);
        let kind = lines.next().unwrap().strip_prefix(&format!("# TYPE {name} ")).unwrap();
        let ends: &[&str] = match kind {
            "histogram" => &["_bucket", "_sum", "_count"],
            _ => &[""],
        };
        if kind != "histogram" {
            assert_eq!(kind, if name.ends_with("_total") { "counter" } else { "gauge" });
        }
        while let Some(line) = lines.next_if(|line| !line.starts_with('#')) {
            let (sample, value) = line.rsplit_once(' ').unwrap();
            let end = sample.split('{').next().unwrap().strip_prefix(name);
            assert!(end.is_some_and(|end| ends.contains(&end)), "{sample} in {name}");
            assert!(
                samples.insert(sample.to_owned(), value.parse().unwrap()).is_none(),
                "{sample} twice"
            );
        }
    }
    samples
}
