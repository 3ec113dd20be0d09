use bellwether_access::{Grant, Policy};
use bellwether_tests::deadline::{eventually, until};
use bellwether_tests::json::AssertHas;
use serde_json::json;

use crate::access::{grant, looking, permissions, server};
use crate::server::TestServer;

const RULE: &str = r#"{"metric_name":"queue_depth","kind":"max","warning":100}"#;

#[tokio::test]
async fn a_rule_is_added_replaced_listed_and_removed() {
    let (server, mut client) = TestServer::with_client().await;
    assert_eq!(client.get("/v1/thresholds").await.json(), json!([]));
    let whole = json!({"id": "deep queue", "metric_name": "queue_depth", "kind": "max", "warning": 100.0,
        "sustained": 1, "hysteresis": 0.05, "enabled": true});
    let path = "/v1/thresholds/deep%20queue";
    let put = client.send("PUT", path, &[], RULE).await;
    assert_eq!((put.status.as_u16(), put.json()), (200, whole.clone()));
    assert_eq!(client.get("/v1/thresholds").await.json(), json!([whole]));
    // A listed rule can be sent back unchanged, and replaces the old one.
    let mut changed = whole;
    changed["critical"] = 900.0.into();
    changed["component"] = "api".into();
    let put = client.send("PUT", path, &[], changed.to_string()).await;
    assert_eq!(put.json(), changed);
    assert_eq!(client.get("/v1/thresholds").await.json(), json!([changed]));
    assert_eq!(server.node.thresholds()[0].critical, Some(900.0));

    let removed = client.send("DELETE", path, &[], "").await;
    assert_eq!(removed.json(), json!({"id": "deep queue", "removed": true}));
    let again = client.send("DELETE", path, &[], "").await;
    again.expect_error("404 unknown_threshold", "`deep queue`; GET /v1/thresholds");
    assert!(server.node.thresholds().is_empty());
}

#[tokio::test]
async fn an_invalid_rule_is_refused_with_the_reason() {
    let (server, mut client) = TestServer::with_client().await;
    let refused = r#"
        PUT /v1/thresholds/r {"metric_name":"m","kind":"max"} | 422 invalid_fields | `r` has no limit: give
        PUT /v1/thresholds/r {"metric_name":"m","kind":"min","warning":1,"critical":2} | 422 invalid_fields | below
        PUT /v1/thresholds/r {"metric_name":"m","kind":"max","warning":1,"sustained":0} | 422 invalid_fields | 1 to 3600
        PUT /v1/thresholds/r {"metric_name":"","kind":"max","warning":1} | 422 invalid_fields | needs metric_name
        PUT /v1/thresholds/r {"id":"s","metric_name":"m","kind":"max","warning":1} | 422 invalid_fields id | in the path
        PUT /v1/thresholds/r {"kind":"max","warning":1}       | 422 invalid_payload | missing field `metric_name`
        PUT /v1/thresholds/r {"metric_name":"m","kind":"most","warning":1} | 422 invalid_payload | `min` or `max`
        PUT /v1/thresholds/r {"metric_name":"m","kind":"max","warn":2} | 422 invalid_payload | unknown field `warn`
        PUT /v1/thresholds/r {"labels":{"shard":1}}           | 422 invalid_fields labels | an object of texts
        PUT /v1/thresholds/r {"labels":{"queue":""}}          | 422 invalid_fields labels | no empty name or value
        PUT /v1/thresholds/r?mesh {"metric_name":"m","kind":"max"} | 422 invalid_fields | has no limit
        DELETE /v1/thresholds/r?mesh                          | 404 unknown_threshold | the mesh has no
        PUT /v1/thresholds/r []                               | 422 invalid_payload | a JSON object such as
        PUT /v1/thresholds/r {                                | 400 bad_json       |
        PUT /v1/thresholds/r?sustained=2 {}                   | 400 bad_query      |
        PUT /v1/thresholds {}                                 | 405 wrong_method   |
        POST /v1/thresholds/r {}                              | 405 wrong_method   |
        GET /v1/thresholds/r                                  | 405 wrong_method   |
    "#;
    client.expect_errors(refused).await;
    let large = format!(r#"{{"metric_name":"{}"}}"#, "x".repeat(5000));
    let answer = client.send("PUT", "/v1/thresholds/r", &[], large).await;
    answer.expect_error("413 too_large", "at most 4096");
    assert!(server.node.thresholds().is_empty());
}

#[tokio::test]
async fn the_number_of_rules_is_limited() {
    let (server, mut client) = TestServer::with_client().await;
    let mut added = 0;
    let full = loop {
        let path = format!("/v1/thresholds/r{added}");
        let answer = client.send("PUT", &path, &[], RULE).await;
        if answer.status != 200 {
            break answer;
        }
        added += 1;
    };
    full.expect_error("409 too_many_thresholds", "remove one first");
    assert_eq!((added, server.node.thresholds().len()), (256, 256));
    let known = client.send("PUT", "/v1/thresholds/r0", &[], RULE).await;
    assert_eq!(known.status, 200);
}

#[tokio::test]
async fn a_rule_of_the_mesh_judges_the_numbers_of_a_broadcast_at_another_node() {
    let [a, b] = TestServer::pair().await;
    let (mut at_a, mut at_b) = (a.client().await, b.client().await);
    a.node.integration().enable();
    b.node.integration().enable();
    let rule = r#"{"metric_name":"error_count","kind":"max","warning":10,"labels":{"store":"main"}}"#;
    let set = at_a
        .call(&format!("PUT /v1/thresholds/errors?mesh {rule}"))
        .await
        .json();
    set.assert_has(json!({"scope": "mesh", "series": 0, "too_old": []}));
    until("b has it", || b.node.internals().metric_table().thresholds().len() == 1).await;
    for store in ["main", "test"] {
        let metrics = json!({"error_count": 700, "store": store});
        b.node.integration().broadcast_metrics("persistence", metrics).unwrap();
    }
    let key = "metric_warning:b:errors:persistence";
    until("it warns", || a.node.alerts().is_raised(key)).await;
    let title = "error_count of persistence on b is 700 (store=main), above its warning limit of 10";
    assert_eq!(a.node.alerts().one(key).unwrap().title, title);
    let mut listed = async |field: &str| at_a.get("/v1/thresholds?status").await.json()[0][field].clone();
    eventually("the series is counted", async || listed("series").await == 1).await;

    at_b.call(&format!("PUT /v1/thresholds/errors {rule}")).await;
    eventually("b is named", async || listed("overridden").await == json!(["b"])).await;
    at_b.call("DELETE /v1/thresholds/errors").await;
    assert!(b.node.alerts().is_raised(key), "the rule of the mesh holds again");
    assert_eq!(
        at_b.call(&format!("PUT /v1/thresholds/errors {set}")).await.json()["scope"],
        "mesh"
    );
    at_b.call("DELETE /v1/thresholds/errors").await;
    until("both have gone", || {
        !a.node.alerts().is_raised(key) && a.node.internals().metric_table().thresholds().is_empty()
    })
    .await;
}

#[tokio::test]
async fn series_are_exported_with_valid_labels_to_those_who_may_see_their_topic() {
    let server = server(Policy::closed()).await;
    let mut reporter = server.client_with(&grant(&["metrics:*"], &[])).await;
    let body = json!({"component": "emitter", "metrics": {"lag": 7, "job": "a\"b", "http.route": "/", "9": "x"}});
    assert_eq!(
        reporter
            .call(&format!("POST /v1/broadcast/metrics {body}"))
            .await
            .status,
        200
    );
    let labels =
        r#"{metric="lag",component="emitter",host="a",topic="emitter",http_route="/",label_9="x",label_job="a\"b"}"#;
    let denied = Grant {
        deny_subscribe: permissions(&["metrics:emitter"]),
        ..looking()
    };
    for (may, is_shown) in [(looking(), true), (denied, false)] {
        let text = server.client_with(&may).await.get("/metrics").await.body;
        for sample in [
            format!("value{labels} 7\n"),
            format!("last_report_timestamp_seconds{labels} "),
        ] {
            assert_eq!(
                text.contains(&format!("bellwether_series_{sample}")),
                is_shown,
                "{text}"
            );
        }
    }
}
