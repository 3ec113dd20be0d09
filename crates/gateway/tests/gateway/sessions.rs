//! Named sessions: their health is reported to the mesh and controls their deliveries.

use std::time::Duration;

use bellwether::Instance;
use bellwether::subscription_health::{Emission, HealthEvent, HealthState};
use bellwether_tests::Lines;
use bellwether_tests::deadline::until;
use bellwether_tests::json::AssertHas;
use serde_json::json;
use tokio::time::{Instant, timeout};

use crate::server::TestServer;

/// How long to wait to be sure that nothing arrives.
const SILENCE: Duration = Duration::from_millis(300);

async fn monitored_server() -> TestServer {
    TestServer::configured(|config| {
        config.integration.enabled = true;
        config.integration.health_monitoring.check_interval = Duration::from_secs(60);
    })
    .await
}

fn publish(server: &TestServer, numbers: std::ops::Range<u32>) {
    for n in numbers {
        server.publish(Instance::Events, "t", n.to_string());
    }
}

async fn receive(lines: &mut Lines, numbers: std::ops::Range<u32>) {
    for n in numbers {
        assert_eq!(lines.next_json().await["payload"], n.to_string());
    }
}

fn state(server: &TestServer, store: &str) -> Option<HealthState> {
    let record = server.node.subscription_health().record(store, "billing");
    record.map(|record| record.current_status)
}

async fn report(server: &TestServer, event: HealthEvent, emission: Emission) {
    let health = server.node.subscription_health();
    health.report("main", "billing", event, || json!({})).unwrap();
    until("the event applies", || health.emission("main", "billing") == emission).await;
}

#[tokio::test]
async fn a_failed_session_is_paused_and_resumes_in_order() {
    let server = monitored_server().await;
    let query = "pattern=events/t&session=billing&store=main";
    let mut named = server.subscribe(query).await;
    let mut other = server.subscribe("pattern=events/t&session=shipping&store=main").await;
    until("it is known and healthy", || {
        state(&server, "main") == Some(HealthState::Healthy)
    })
    .await;
    publish(&server, 0..3);
    receive(&mut named, 0..3).await;

    report(&server, HealthEvent::ProxyCrashed, Emission::Paused).await;
    publish(&server, 3..8);
    assert!(
        timeout(SILENCE, named.next_without_deadline()).await.is_err(),
        "nothing is delivered to a failed session"
    );
    receive(&mut other, 0..8).await;
    report(&server, HealthEvent::RegistrationSuccess, Emission::On).await;
    receive(&mut named, 3..8).await;
}

#[tokio::test]
async fn a_degraded_session_is_throttled() {
    let server = monitored_server().await;
    let mut named = server.subscribe("pattern=events/t&session=billing&store=main").await;
    until("it is known", || state(&server, "main").is_some()).await;
    report(&server, HealthEvent::EventDeliveryFailed, Emission::Throttled).await;
    publish(&server, 0..5);
    let began = Instant::now();
    receive(&mut named, 0..5).await;
    // Ten per second, so five deliveries have four pauses between them.
    assert!(began.elapsed() >= Duration::from_millis(390), "{:?}", began.elapsed());
}

#[tokio::test]
async fn only_named_sessions_are_tracked_and_their_end_is_reported() {
    let server = monitored_server().await;
    let unnamed = server.subscribe("pattern=events/t").await;
    let named = server.subscribe("pattern=events/t&session=billing").await;
    until("it is known", || {
        state(&server, "gateway") == Some(HealthState::Healthy)
    })
    .await;
    assert_eq!(server.node.subscription_health().names("gateway").len(), 1);
    drop(named);
    until("its end is reported", || {
        state(&server, "gateway") == Some(HealthState::Unknown)
    })
    .await;
    drop(unnamed);
}

#[tokio::test]
async fn sessions_are_not_tracked_while_the_integration_is_disabled() {
    let (server, mut named) = TestServer::subscribed("pattern=events/t&session=billing&store=main").await;
    publish(&server, 0..100);
    receive(&mut named, 0..100).await;
    assert_eq!(state(&server, "main"), None);
}

#[tokio::test]
async fn a_name_that_is_not_a_topic_level_is_refused() {
    let server = TestServer::start().await;
    let refused = "
        GET /v1/subscribe?pattern=events/t&session=a:b         | 400 bad_query | `session` must be one level
        GET /v1/subscribe?pattern=events/t&session=            | 400 bad_query | `session` must be one level
        GET /v1/subscribe?pattern=events/t&session=*           | 400 bad_query | `session` must be one level
        GET /v1/subscribe?pattern=events/t&session=a&store=$bw | 400 bad_query | `store` must be one level
        GET /v1/subscribe?pattern=events/t&store=main          | 400 bad_query | give `session`, too
    ";
    server.client().await.expect_errors(refused).await;
}

#[tokio::test]
async fn health_is_shown_per_store_and_subscription_and_can_be_reported() {
    let server = monitored_server().await;
    let mut client = server.client().await;
    assert_eq!(client.get("/v1/subscription_health").await.json(), json!([]));
    let refused = "
        GET /v1/subscription_health/main         | 404 unknown_subscription | that store
        GET /v1/subscription_health/main/billing | 404 unknown_subscription | that subscription
    ";
    client.expect_errors(refused).await;
    let path = "/v1/subscription_health/main/billing";
    let report = format!(r#"POST {path}/proxy_crashed {{"error":"boom"}}"#);
    let reported = client.call(&report).await;
    assert!(reported.json()["id"].is_string());
    until("it applies", || state(&server, "main") == Some(HealthState::Failed)).await;
    let mut shown = client.get(path).await.json();
    let changes = shown.as_object_mut().unwrap().remove("changes").unwrap();
    shown.assert_has(json!({"current_status": "failed", "emission": "paused"}));
    let store = client.get("/v1/subscription_health/main").await.json();
    assert_eq!(store["subscriptions"][0], shown);
    assert_eq!(store["changes"], changes);
    store["changes"][0].assert_has(json!({"to": "failed", "reason": "boom"}));
    let summary = client.get("/v1/subscription_health").await.json();
    summary[0].assert_has(json!({"store_id": "main", "failed": 1}));
    let refused = "
        POST /v1/subscription_health/main/billing/a:b              | 400 bad_field | the event must be one level
        POST /v1/subscription_health/main/billing/proxy_started [] | 400 bad_json  | the body must be a JSON object
    ";
    client.expect_errors(refused).await;
}

#[tokio::test]
async fn circuit_breakers_are_listed_and_can_be_reset() {
    let server = monitored_server().await;
    let mut client = server.client().await;
    assert_eq!(client.get("/v1/circuit_breakers").await.json(), json!([]));
    let breaker = server.node.circuit_breaker(
        "pager",
        bellwether::subscription_health::circuit_breaker::BreakerOptions::default(),
    );
    (0..5).for_each(|_| breaker.failure());
    let shown = client.get("/v1/circuit_breakers").await.json();
    shown[0].assert_has(json!({"service": "pager", "state": "open"}));
    assert_eq!(shown[0]["statistics"]["failed"], 5);
    let closed = client.call("POST /v1/circuit_breakers/pager/reset").await;
    assert_eq!(closed.json()["state"], "closed");
    let unknown = client.call("POST /v1/circuit_breakers/fax/reset").await;
    unknown.expect_error("404 unknown_subscription", "no circuit breaker");
}

#[tokio::test]
async fn a_program_uses_a_circuit_breaker_over_http() {
    let server = monitored_server().await;
    let mut client = server.client().await;
    let unknown = client.call("POST /v1/circuit_breakers/rates/failure").await;
    unknown.expect_error("404 unknown_subscription", "no circuit breaker");
    let options = r#"{"failure_threshold":2,"open_ms":3600000,"store":"main","subscription":"billing"}"#;
    let permit = format!("POST /v1/circuit_breakers/rates/permit {options}");
    let permitted = client.call(&permit).await.json();
    permitted.assert_has(json!({"permitted": true, "probe": false}));
    for state in ["closed", "open"] {
        let reported = client.call("POST /v1/circuit_breakers/rates/failure").await;
        assert_eq!(reported.json()["state"], state);
    }
    let refused = client.call("POST /v1/circuit_breakers/rates/permit").await.json();
    refused.assert_has(json!({"permitted": false, "state": "open"}));
    assert!(refused["retry_in_ms"].as_u64().unwrap() > 3_000_000, "{refused}");
    for report in ["reset", "success"] {
        let reported = client.call(&format!("POST /v1/circuit_breakers/rates/{report}")).await;
        assert_eq!(reported.json()["state"], "closed");
    }
    let refused = r#"
        POST /v1/circuit_breakers/fax/permit {"open_ms":0}    | 400 bad_field | from 1 to 3600000
        POST /v1/circuit_breakers/fax/permit {"failures":1}   | 400 bad_field | unknown field
        POST /v1/circuit_breakers/fax/permit {"store":"main"} | 400 bad_field | both `store` and `subscription`
        POST /v1/circuit_breakers/fax/permit [                | 400 bad_json  | not the JSON expected
    "#;
    client.expect_errors(refused).await;
    let shown = client.get("/v1/circuit_breakers/rates").await.json();
    assert_eq!(shown["guards"]["subscription"], "billing");
    until("the subscription knows what happened", || {
        let changes = server.node.subscription_health().history(Some("main"));
        changes.len() >= 2
    })
    .await;
}

/// A load balancer passes each request to another node.
#[tokio::test]
async fn the_outcome_of_a_call_reaches_the_circuit_breaker_that_has_permitted_it() {
    let servers = TestServer::pair().await;
    let [mut a, mut b] = [servers[0].client().await, servers[1].client().await];
    a.call("POST /v1/circuit_breakers/rates/permit {\"failure_threshold\":2}")
        .await
        .json();
    for state in ["closed", "open"] {
        let reported = b.call("POST /v1/circuit_breakers/rates/failure").await;
        assert_eq!(reported.json()["state"], state);
    }
    assert_eq!(b.get("/v1/circuit_breakers/rates").await.json()["state"], "open");
    assert_eq!(
        b.call("POST /v1/circuit_breakers/rates/reset").await.json()["state"],
        "closed"
    );
    let unknown = b.call("POST /v1/circuit_breakers/fax/reset").await;
    unknown.expect_error("404 unknown_subscription", "no circuit breaker");
}

#[tokio::test]
async fn a_named_subscriber_that_stays_away_has_an_alert_until_it_is_back() {
    let server = TestServer::configured(|config| {
        config.integration.enabled = true;
        config.integration.health_monitoring.check_interval = Duration::from_millis(100);
        config.integration.alerting.absent_after = Duration::from_millis(300);
    })
    .await;
    let (alerts, query) = (server.node.alerts(), "pattern=events/t&session=billing&store=main");
    let _stays = server.subscribe("pattern=events/t&session=shipping&store=main").await;
    drop(server.subscribe(query).await);
    until("the alert is raised", || {
        alerts.is_raised("subscriber_absent:main:billing")
    })
    .await;
    assert_eq!(
        alerts
            .open()
            .iter()
            .filter(|alert| alert.key.starts_with("subscriber_"))
            .count(),
        1
    );
    let _back = server.subscribe(query).await;
    until("the alert is over", || {
        !alerts.is_raised("subscriber_absent:main:billing")
    })
    .await;
}

#[tokio::test]
async fn health_breakers_and_the_time_of_jobs_are_in_the_metrics() {
    let server = monitored_server().await;
    let mut client = server.client().await;
    let _named = server.subscribe("pattern=events/t&session=shipping&store=main").await;
    report(&server, HealthEvent::ProxyCrashed, Emission::Paused).await;
    let breaker = server.node.circuit_breaker("ra\"tes", server.node.breaker_options());
    (0..5).for_each(|_| breaker.failure());
    client
        .call(r#"PUT /v1/groups/mail {"instance":"events","patterns":["m"]}"#)
        .await;
    server.publish(Instance::Events, "m", "one");
    let job = client.call("POST /v1/work/mail/take?wait=20").await.json()[0]["job"].take();
    client
        .call(&format!(
            "POST /v1/work/mail/answer {}",
            json!({"op": "done", "job": job})
        ))
        .await;
    let metrics = client.get("/metrics").await.body;
    for line in [
        r#"bellwether_store_subscriptions{store="main",state="failed"} 1"#,
        r#"bellwether_store_subscriptions{store="main",state="degraded"} 0"#,
        r#"bellwether_subscription_healthy{store="main",subscription="billing"} 0"#,
        r#"bellwether_subscription_healthy{store="main",subscription="shipping"} 1"#,
        r#"bellwether_circuit_breaker_state{service="ra\"tes",state="open"} 1"#,
        r#"bellwether_circuit_breaker_state{service="ra\"tes",state="closed"} 0"#,
        r#"bellwether_circuit_breaker_calls_total{service="ra\"tes",outcome="failed"} 5"#,
        r#"bellwether_group_job_seconds_bucket{group="mail",le="1800.0"} 1"#,
        r#"bellwether_group_job_seconds_count{group="mail"} 1"#,
    ] {
        assert!(metrics.lines().any(|known| known == line), "{line} in {metrics}");
    }
}
