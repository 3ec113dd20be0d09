//! What is wrong, over HTTP.

use bellwether_access::{Grant, Policy};
use bellwether_tests::deadline::eventually;
use bellwether_tests::json::AssertHas;
use serde_json::{Value, json};

use crate::access::{grant, looking, permissions, server};
use crate::server::TestServer;

const ALERT: &str = r#"POST /v1/broadcast/alert {"alert_type":"pay","severity":"error","message":"late","context":{"alert_key":"payout"}}"#;

/// Without the alerts about the host on which the test runs.
fn problems(answer: &Value) -> Vec<Value> {
    let all = answer["problems"].as_array().unwrap().iter();
    all.filter(|problem| !problem["kind"].as_str().unwrap().starts_with("resource_"))
        .cloned()
        .collect()
}

#[tokio::test]
async fn an_alert_is_a_problem_until_it_is_resolved() {
    let server = TestServer::configured(|config| config.integration.enabled = true).await;
    let mut client = server.client().await;
    let listed = async || problems(&server.client().await.get("/v1/problems").await.json());
    assert_eq!(
        client.get("/v1/problems").await.json()["members"],
        json!({"up": 1, "all": 1})
    );
    client.call(ALERT).await;
    eventually("it is listed", async || listed().await.len() == 1).await;
    client.call(r#"POST /v1/alerts/payout/acknowledge {"by":"ann"}"#).await;
    listed().await[0].assert_has(json!({"kind": "other", "key": "payout", "words": "late", "acknowledged_by": "ann"}));
    assert!(client.get("/v1/members").await.body.contains(r#""late""#));
    client
        .call(r#"POST /v1/alerts/payout/acknowledge {"by":"ann","resolution":"paid"}"#)
        .await;
    assert_eq!(json!(listed().await), json!([]));
}

#[tokio::test]
async fn what_is_denied_is_neither_shown_nor_well() {
    let server = server(Policy::closed()).await;
    let mut reporter = server.client_with(&grant(&["health:*", "alerts:*"], &[])).await;
    for call in [
        ALERT,
        r#"POST /v1/broadcast/health_update {"component":"web","status":"unhealthy"}"#,
    ] {
        assert_eq!(reporter.call(call).await.status, 200);
    }
    assert_eq!(reporter.get("/v1/problems").await.status, 403);
    for (denied, keys) in [
        ("events:*", ["service_health_failure:web", "payout"]),
        ("health:*", ["payout", "not_checked:services"]),
        ("alerts:pay", ["service_health_failure:web", "not_checked:alerts"]),
    ] {
        let may = Grant {
            deny_subscribe: permissions(&[denied]),
            ..looking()
        };
        eventually(denied, async || {
            let answer = server.client_with(&may).await.get("/v1/problems").await.json();
            problems(&answer).iter().map(|problem| &problem["key"]).eq(keys)
        })
        .await;
        let mut client = server.client_with(&may).await;
        let is_seen = keys.contains(&"payout");
        assert_eq!(client.get("/v1/alerts/payout").await.status == 200, is_seen, "{denied}");
        let listed = client.begin("GET", "/v1/alerts", &[], "").await;
        assert_eq!(
            listed.headers().contains_key("bellwether-incomplete"),
            !is_seen,
            "{denied}"
        );
        for (path, is_shown) in [
            ("/v1/alerts", is_seen),
            ("/v1/members", denied == "events:*"),
            ("/v1/mesh", denied == "events:*"),
        ] {
            let answer = server.client_with(&may).await.get(path).await;
            assert_eq!(answer.body.contains(r#""late""#), is_shown, "{denied}: {answer:?}");
        }
    }
}

#[tokio::test]
async fn no_route_names_a_subscription_whose_health_is_denied() {
    let server = server(Policy::closed()).await;
    let mut reporter = server.client_with(&grant(&["health:*"], &[])).await;
    let failure = "POST /v1/subscription_health/main/salaries/registration_failed";
    assert_eq!(reporter.call(failure).await.status, 200);
    let denied = |permission| Grant {
        deny_subscribe: permissions(&[permission]),
        ..looking()
    };
    for path in [
        "/v1/subscription_health/main",
        "/v1/subscription_health/main/salaries",
        "/v1/problems",
        "/metrics",
    ] {
        let shows = async |may: &Grant| server.client_with(may).await.get(path).await.body.contains("salaries");
        eventually(path, async || shows(&looking()).await).await;
        for permission in [
            "health:subscription_health:main:salaries",
            "health:store_health:main",
            "health:main:health",
            "health:health_summary:*",
        ] {
            assert!(!shows(&denied(permission)).await, "{path}, {permission}");
        }
    }
}

#[tokio::test]
async fn the_cause_of_an_alert_has_only_lines_that_its_reader_may_receive() {
    let server = server(Policy::closed()).await;
    let mut service = server.client_with(&grant(&["logging:*"], &[])).await;
    for call in [
        "logs:shop:warning \"it is slow\"",
        "logs:shop:error \"no bank\"",
        "logs:mail:error \"bounced\"",
    ] {
        assert_eq!(
            service.call(&format!("POST /v1/publish/logging/{call}")).await.status,
            200
        );
    }
    let (host, at) = (server.node.id(), server.node.internals().timestamp());
    let path = format!("/v1/cause?key=down&host={host}&at={at}&context=%7B%22service%22:%22shop%22%7D");
    assert_eq!(
        server
            .client_with(&grant(&["events:*"], &[]))
            .await
            .get(&path)
            .await
            .status,
        403
    );
    for (allowed, text) in [("logging:*", "no bank"), ("logging:logs:+:warning", "it is slow")] {
        let cause = server
            .client_with(&grant(&[allowed], &[]))
            .await
            .get(&path)
            .await
            .json();
        assert_eq!(
            (&cause["lines"][0]["text"], &cause["lines"][1]),
            (&json!(text), &json!(null)),
            "{cause}"
        );
    }
}
