//! The health of services over HTTP.

use bellwether_access::{Grant, Policy};
use bellwether_tests::deadline::eventually;
use bellwether_tests::json::AssertHas;
use serde_json::{Value, json};

use crate::access::{grant, looking, permissions, server};
use crate::server::TestServer;

#[tokio::test]
async fn a_client_sees_the_services_and_details_that_its_rights_allow() {
    let server = server(Policy::closed()).await;
    let mut reporter = server.client_with(&grant(&["health:*"], &[])).await;
    for call in [
        r#"health_update {"component":"we\"b","status":"unhealthy","details":{"why":"secret"}}"#,
        r#"store_health {"store":"pay","component":"worker","status":"healthy"}"#,
    ] {
        assert_eq!(reporter.call(&format!("POST /v1/broadcast/{call}")).await.status, 200);
    }
    let without_pay = Grant {
        deny_subscribe: permissions(&["health:pay:*"]),
        ..looking()
    };
    for (may, names, has_details) in [
        (grant(&["health:*"], &[]), &["we\"b", "worker:pay"][..], true),
        (grant(&["health:pay:*"], &[]), &["worker:pay"], false),
        (looking(), &["we\"b", "worker:pay"], false),
        (without_pay.clone(), &["we\"b"], false),
    ] {
        let list = server.client_with(&may).await.get("/v1/services").await.json();
        let listed: Vec<&Value> = list["services"]
            .as_array()
            .unwrap()
            .iter()
            .map(|row| &row["service"])
            .collect();
        assert_eq!(json!(listed), json!(names));
        assert_eq!(list["withheld"] == true, names.len() < 2, "{list}");
        assert_eq!(list.to_string().contains("secret"), has_details, "{list}");
    }
    let metrics = server.client_with(&without_pay).await.get("/metrics").await;
    let metrics = metrics.body;
    assert!(metrics.contains(r#"bellwether_service_status{service="we\"b",host="a",status="unhealthy"} 1"#));
    assert!(!metrics.contains("worker:pay"));
    let mut other = server.client_with(&grant(&["events:*"], &[])).await;
    assert_eq!(other.get("/v1/services").await.status, 403);
    let refused = "
        GET /v1/services?names=    | 400 bad_query | 1 to 256 items
        GET /v1/services?tags=web  | 400 bad_query | write NAME=VALUE
    ";
    reporter.expect_errors(refused).await;
}

#[tokio::test]
async fn the_output_in_an_alert_needs_the_right_to_receive_that_alert_or_the_report() {
    const KEY: &str = "service_health_failure:db";
    let server = server(Policy::closed()).await;
    let context = json!({"service": "db", "status": "unhealthy", "output": "hush"});
    server
        .node
        .integration()
        .broadcast_alert("service_health_failure", "error", "db fails", context)
        .unwrap();
    eventually("the alert", async || server.node.alerts().is_raised(KEY)).await;
    for (allowed, denied, is_shown) in [
        ("events:*", "events:x", false),
        ("health:component_health", "events:x", true),
        ("health:component_health", "alerts:*", false),
        ("alerts:service_health_failure", "health:*", true),
        ("alerts:system_alerts:error", "health:*", true),
        ("alerts:*", "alerts:system_alerts:error", false),
    ] {
        let may = Grant {
            allow_publish: permissions(&["alerts:acknowledgements"]),
            allow_subscribe: permissions(&[allowed]),
            deny_subscribe: permissions(&[denied]),
            ..looking()
        };
        let mut client = server.client_with(&may).await;
        for call in [
            "GET /v1/alerts?state=all",
            "GET /v1/alerts/KEY",
            r#"POST /v1/alerts/KEY/acknowledge {"by":"ann"}"#,
        ] {
            let body = client.call(&call.replace("KEY", KEY)).await.body;
            assert!(
                body.contains("db fails") != denied.starts_with("alerts") && body.contains("hush") == is_shown,
                "{allowed}, {call}: {body}"
            );
        }
    }
}

#[tokio::test]
async fn a_healthy_component_ends_the_failure_of_its_store_at_its_own_node() {
    let server = TestServer::configured(|config| config.integration.enabled = true).await;
    let mut client = server.client().await;
    let alert =
        r#"{"alert_type":"store_failure","severity":"critical","message":"down","context":{"store_id":"main"}}"#;
    client.call(&format!("POST /v1/broadcast/alert {alert}")).await;
    let is_open = || server.node.alerts().is_raised("store_failure:main");
    eventually("the alert", async || is_open()).await;
    for (node, store, status, stays) in [
        ("a", "main", "degraded", true),
        ("a", "other", "healthy", true),
        ("b", "main", "healthy", true),
        ("a", "main", "healthy", false),
    ] {
        let report = json!({"component": "worker", "node": node, "status": status, "details": {"store_id": store}});
        let answer = client.call(&format!("POST /v1/broadcast/health_update {report}")).await;
        assert_eq!((answer.status.as_u16(), is_open()), (200, stays), "{report}");
    }
}

#[tokio::test]
async fn named_subscribers_and_work_groups_have_subscription_metrics() {
    let server = TestServer::configured(|config| {
        (config.integration.enabled, config.integration.report_metrics) = (true, true);
    })
    .await;
    let mut client = server.client().await;
    for call in [
        r#"POST /v1/publish/health/report_intervals?event=report_intervals_configured {"metrics_broadcast_interval_ms":100}"#,
        r#"POST /v1/publish/health/health_monitoring?event=health_monitoring_configured {"check_interval_ms":100}"#,
        r#"PUT /v1/groups/mail {"instance":"events","patterns":["t"]}"#,
    ] {
        assert!(client.call(call).await.status.is_success(), "{call}");
    }
    let mut of_group = server
        .subscribe("pattern=metrics/subscription_metrics:work_groups:*")
        .await;
    let mut of_subscriber = server.subscribe("pattern=metrics/subscription_metrics:shop:*").await;
    let _named = server.subscribe("pattern=events/t&store=shop&session=billing").await;
    client.publish("events", "t", "1").await;
    for (lines, name, field) in [
        (&mut of_group, "mail", "pending"),
        (&mut of_subscriber, "billing", "delivered"),
    ] {
        let metrics = eventually(field, async || {
            Some(lines.next_json().await).filter(|line| line["payload"]["metadata"][field] == 1)
        });
        let expected = json!({"subscription_name": name, "event_type": "periodic_report"});
        metrics.await["payload"].assert_has(expected);
    }
}
