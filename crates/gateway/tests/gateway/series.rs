//! The series of all hosts over HTTP.

use bellwether_access::{Grant, Policy};
use bellwether_tests::table::rows;
use serde_json::{Value, json};

use crate::access::{grant, looking, permissions, server};
use crate::server::TestServer;

async fn with_series() -> TestServer {
    let server = server(Policy::closed()).await;
    let mut reporter = server.client_with(&grant(&["metrics:*"], &[])).await;
    for (topic, name, component, queue, value) in [
        ("shop", "depth", "shop", "a,b", 1),
        ("shop", "depth", "shop", "mail", 2),
        ("pay", "debt", "pay", "mail", 3),
    ] {
        let metric = json!({"metric_name": name, "component": component, "value": value,
            "node": "localhost", "unit": "jobs", "tags": {"queue": queue}});
        let answer = reporter
            .call(&format!(
                "POST /v1/messages/metrics/PerformanceMetric?topic={topic} {metric}"
            ))
            .await;
        assert!(answer.status.is_success(), "{answer:?}");
    }
    server
}

fn values(list: &Value) -> String {
    let series = list["series"].as_array().unwrap().iter();
    series
        .map(|series| series["value"].as_f64().unwrap().to_string())
        .collect()
}

#[tokio::test]
async fn series_are_selected_and_bad_parameters_are_named() {
    let server = with_series().await;
    let mut client = server.client_with(&looking()).await;
    let selected = "
        names=depth,debt                | 312
        names=dep*&hosts=a,b            | 12
        names=dep                       |
        hosts=b                         |
        tags=role=web&since=1h          |
        components=pay&since=1000000d   | 3
        labels=queue=mail&since=1h      | 32
        labels=queue=a%5C,b             | 1
        labels=queue=mail,version=2     |
    ";
    for [query, expected] in rows(selected) {
        assert_eq!(
            values(&client.get(&format!("/v1/series?{query}")).await.json()),
            expected,
            "{query}"
        );
    }
    let refused = "
        GET /v1/series?names=                     | 400 bad_query | 1 to 256 items
        GET /v1/series?labels=mail                | 400 bad_query | write NAME=VALUE
        GET /v1/series?since=soon                 | 400 bad_query | such as `24h`
        GET /v1/series?since=2999-01-01T00:00:00Z | 400 bad_query | in the future
        GET /v1/series?since=1h&until=2h          | 400 bad_query | later than `since`
        GET /v1/series?until=1h                   | 400 bad_query | need `since`
        GET /v1/series?since=1h&points=1          | 400 bad_query | from 2 to 2100
    ";
    client.expect_errors(refused).await;
}

#[tokio::test]
async fn a_client_sees_a_series_only_with_the_right_to_its_topic() {
    let server = with_series().await;
    let without_pay = Grant {
        deny_subscribe: permissions(&["metrics:pay"]),
        ..looking()
    };
    let metrics = server.client_with(&without_pay).await.get("/metrics").await.body;
    assert!(
        metrics.contains(r#"bellwether_performance_metric{metric="depth""#) && !metrics.contains("debt"),
        "{metrics}"
    );
    for (may, expected) in [
        (grant(&["metrics:*"], &[]), "312"),
        (grant(&["metrics:pay"], &[]), "3"),
        (without_pay, "12"),
    ] {
        let list = server
            .client_with(&may)
            .await
            .get("/v1/series?names=depth,debt&since=1h")
            .await
            .json();
        assert_eq!(
            (&*values(&list), list["withheld"] == true),
            (expected, expected != "312")
        );
    }
    let mut other = server.client_with(&grant(&["events:*"], &[])).await;
    assert_eq!(other.get("/v1/series").await.status, 403);
}
