//! Waiting for subsystems over HTTP.

use bellwether_access::Policy;
use bellwether_tests::json::AssertHas;
use serde_json::json;

use crate::access::{grant, server};

#[tokio::test]
async fn a_request_waits_until_its_subsystems_are_ready() {
    let server = server(Policy::closed()).await;
    let mut reporter = server.client_with(&grant(&["system:*"], &[])).await;
    let mut waiter = server.client_with(&grant(&["system:lifecycle"], &[])).await;
    let mut report = async |name: &str, event: &str| {
        let body = json!({"event": event, "system_name": name, "version": "1.0"});
        let answer = reporter
            .call(&format!("POST /v1/broadcast/system_lifecycle {body}"))
            .await;
        assert!(answer.status.is_success(), "{answer:?}");
    };
    report("db", "ready").await;
    report("cache", "failed").await;
    let early = waiter.get("/v1/subsystems?names=db,cache,db@b&wait=10ms").await.json();
    early.assert_has(json!({"ready": false, "waiting_for": ["cache", "db@b"]}));
    early["subsystems"][0].assert_has(json!({"name": "cache", "node": "a", "state": "failed", "version": "1.0"}));
    let (answer, ()) = tokio::join!(
        waiter.get("/v1/subsystems?names=db@a,cache&wait=20"),
        report("cache", "READY")
    );
    answer.json().assert_has(json!({"ready": true, "waiting_for": []}));

    let refused = "
        GET /v1/subsystems?names=          | 400 bad_query | 1 to 256 names
        GET /v1/subsystems?wait=5          | 400 bad_query | 1 to 256 names
        GET /v1/subsystems?names=a&wait=31 | 400 bad_query | up to 30
    ";
    waiter.expect_errors(refused).await;
    let too_long = waiter.get(&format!("/v1/subsystems?names={}", "x".repeat(129))).await;
    too_long.expect_error("400 bad_query", "at most 128 bytes");
    let mut other = server.client_with(&grant(&["events:*"], &[])).await;
    assert_eq!(other.get("/v1/subsystems").await.status, 403);
}
