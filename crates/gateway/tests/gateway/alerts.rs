use std::time::Duration;

use bellwether::Instance;
use bellwether_problems::{Kind, Problem};
use bellwether_tests::Client;
use bellwether_tests::deadline::until;
use bellwether_tests::json::AssertHas;
use serde_json::{Value, json};

use crate::server::TestServer;

/// A node that knows alerts with these types and severities.
async fn server_with_alerts(alerts: &[(&str, &str)]) -> TestServer {
    let server = TestServer::start().await;
    server.node.integration().enable();
    for (alert_type, severity) in alerts {
        server
            .node
            .integration()
            .broadcast_alert(alert_type, severity, &format!("{alert_type} is so"), json!({}))
            .unwrap();
    }
    until("the node knows its alerts", || {
        server.node.alerts().all().len() == alerts.len()
    })
    .await;
    server
}

async fn listed(client: &mut Client, query: &str) -> Vec<Value> {
    let answer = client.get(&format!("/v1/alerts{query}")).await;
    assert_eq!(answer.status, 200, "{answer:?}");
    answer.json().as_array().unwrap().clone()
}

fn keys(alerts: &[Value]) -> Vec<&str> {
    alerts.iter().map(|alert| alert["key"].as_str().unwrap()).collect()
}

#[tokio::test]
async fn alerts_are_listed_by_state_and_severity() {
    let server = server_with_alerts(&[
        ("slow", "warning"),
        ("down", "critical"),
        ("late", "info"),
        ("seen_little", "info"),
        ("seen", "critical"),
        ("over", "critical"),
    ])
    .await;
    let alerts = server.node.alerts();
    for alert in alerts.all() {
        if alert.key.starts_with("seen") {
            alerts.acknowledge(&alert.alert_id, "ops", None, None).unwrap();
        }
    }
    // Equally severe alerts are sorted by time, in milliseconds: the latest comes first.
    tokio::time::sleep(Duration::from_millis(5)).await;
    server
        .node
        .integration()
        .broadcast_alert("fine_again", "info", "m", json!({"clears_key": "over:a"}))
        .unwrap();
    server
        .node
        .integration()
        .broadcast_alert("latest", "info", "m", json!({}))
        .unwrap();
    until("the last one is known", || alerts.all().len() == 7).await;
    let mut client = server.client().await;
    let open = ["down:a", "slow:a", "latest:a", "late:a"];
    for (query, expected) in [
        ("", open.to_vec()),
        ("?state=open", open.to_vec()),
        ("?state=acknowledged", vec!["seen:a", "seen_little:a"]),
        ("?state=cleared", vec!["over:a"]),
        (
            "?state=all",
            [&open[..], &["seen:a", "seen_little:a", "over:a"]].concat(),
        ),
    ] {
        assert_eq!(keys(&listed(&mut client, query).await), expected, "{query}");
    }
    let worst = &listed(&mut client, "").await[0];
    worst.assert_has(json!({"severity": "critical", "title": "down is so", "state": "open", "level": "level1"}));
    let refused = "
        GET /v1/alerts?state=closed | 400 bad_query | expected
        GET /v1/alerts?stat=open    | 400 bad_query | expected
    ";
    client.expect_errors(refused).await;
}

#[tokio::test]
async fn an_alert_is_found_by_any_id() {
    let server = server_with_alerts(&[("down", "critical")]).await;
    let mut client = server.client().await;
    let foreign = json!({"severity": "error", "category": "system", "title": "t", "description": "d", "source": "s",
        "alert_id": "ours/7 ä"});
    let publish = format!("POST /v1/messages/alerts/SystemAlert {foreign}");
    let published = client.call(&publish).await;
    assert_eq!(published.status, 200, "{published:?}");
    until("the node knows it", || server.node.alerts().all().len() == 2).await;
    let own = listed(&mut client, "").await[0]["alert_id"]
        .as_str()
        .unwrap()
        .to_owned();
    for (path, id) in [(own.as_str(), own.as_str()), ("ours%2F7%20%C3%A4", "ours/7 ä")] {
        let answer = client.get(&format!("/v1/alerts/{path}")).await;
        assert_eq!((answer.status.as_u16(), &answer.json()["alert_id"]), (200, &json!(id)));
    }
    let acknowledge = r#"POST /v1/alerts/ours%2F7%20%C3%A4/acknowledge {"by":"ops"}"#;
    let acknowledged = client.call(acknowledge).await;
    assert_eq!(acknowledged.json()["alert_id"], "ours/7 ä");
    let unknown = client.get("/v1/alerts/nothing").await;
    unknown.expect_error("404 unknown_alert", "`nothing`; GET /v1/alerts?state=all");
    let long = client.get(&format!("/v1/alerts/{}", "x".repeat(9000))).await;
    long.expect_error("404 unknown_alert", "…");
    assert!(long.body.len() < 400);
}

#[tokio::test]
async fn an_acknowledgement_is_published_and_answered_with_the_alert() {
    let server = server_with_alerts(&[("down", "critical")]).await;
    let mut lines = server.subscribe("pattern=alerts/*").await;
    let mut client = server.client().await;
    let id = server.node.alerts().open()[0].alert_id.clone();
    let path = format!("/v1/alerts/{id}/acknowledge");
    let body = r#"{"by":"ops","note":"looking","resolution":null}"#;
    let answer = client.post(&path, "application/x-www-form-urlencoded", body).await;
    assert_eq!(answer.status, 200, "{answer:?}");
    let alert = answer.json();
    alert.assert_has(json!({
        "state": "acknowledged", "acknowledged_by": "ops", "ack_note": "looking", "resolution": null
    }));
    let message = lines.next_json().await;
    assert_eq!(message["event"], "alert_acknowledged");
    message["payload"].assert_has(json!({"alert_id": id, "ack_by": "ops", "ack_note": "looking"}));
    let solved = client.post(&path, "", r#"{"by":"ops","resolution":"replaced"}"#).await;
    assert_eq!(solved.json()["resolution"], "replaced");
}

#[tokio::test]
async fn the_answer_to_a_resolution_says_that_a_condition_can_open_again() {
    let server = server_with_alerts(&[]).await;
    let problem = Problem::new(Kind::EndpointDisabled, "shop", "it is disabled").context(json!({"endpoint": "shop"}));
    server.node.internals().keeper().happened(problem);
    until("it is raised", || {
        server.node.alerts().is_raised("endpoint_disabled:shop")
    })
    .await;
    let resolve = r#"POST /v1/alerts/endpoint_disabled:shop/acknowledge {"by":"ops","resolution":"mended"}"#;
    let answer = server.client().await.call(resolve).await.json();
    assert_eq!(answer["hint"], "the alert opens again if the problem is still observed");
}

#[tokio::test]
async fn an_alert_published_without_a_node_is_listed_and_ends_with_its_resolution() {
    let server = server_with_alerts(&[]).await;
    let mut client = server.client().await;
    // In the form of ExESDB Gater's architecture page.
    let alert = json!({"event_type": "critical_alert", "severity": "high", "component": "subscription_system",
        "message": "Circuit breaker opened", "timestamp": 1_672_531_200_000_u64, "metadata": {"escalation_required": true}});
    let path = "/v1/publish/alerts/system_alerts:critical?event=critical_alert";
    let published = client.post(path, "", alert.to_string()).await.json();
    until("the node knows it", || server.node.alerts().all().len() == 1).await;
    let known = &listed(&mut client, "").await[0];
    known.assert_has(json!({"severity": "critical", "requires_ack": true, "title": "Circuit breaker opened"}));
    known.assert_has(json!({"alert_id": published["id"], "raised_at": "2023-01-01T00:00:00.000Z"}));
    let id = known["alert_id"].as_str().unwrap().replace('/', "%2F");
    let resolve = format!(r#"POST /v1/alerts/{id}/acknowledge {{"by":"ops","resolution":"closed"}}"#);
    let resolved = client.call(&resolve).await;
    assert_eq!(resolved.json()["state"], "cleared", "{resolved:?}");
    assert_eq!(listed(&mut client, "?state=cleared").await.len(), 1);
}

#[tokio::test]
async fn an_alert_of_another_node_may_be_acknowledged_before_it_is_known() {
    let server = server_with_alerts(&[]).await;
    let mut lines = server.subscribe("pattern=alerts/*").await;
    let mut client = server.client().await;
    let acknowledge = r#"POST /v1/alerts/later/acknowledge {"by":"ops","note":"mine"}"#;
    let answer = client.call(acknowledge).await;
    assert_eq!(answer.status, 202);
    assert_eq!(
        answer.json(),
        json!({"alert_id": "later", "acknowledged_by": "ops", "ack_note": "mine", "resolution": null, "known": false})
    );
    assert_eq!(lines.next_json().await["payload"]["alert_id"], "later");
    assert_eq!(server.node.alerts().all().len(), 0);
}

#[tokio::test]
async fn an_invalid_acknowledgement_is_refused_with_its_fields() {
    let server = server_with_alerts(&[("down", "critical")]).await;
    let mut client = server.client().await;
    let before = server.published(Instance::Alerts);
    let refused = r#"
        POST /v1/alerts/x/acknowledge {}                       | 422 missing_fields by | `by` is missing
        POST /v1/alerts/x/acknowledge {"by":null}              | 422 missing_fields by | `by` is missing
        POST /v1/alerts/x/acknowledge {"by":" "}               | 422 invalid_fields by | it is empty
        POST /v1/alerts/x/acknowledge {"by":7}                 | 422 invalid_fields by | `by` must be text
        POST /v1/alerts/x/acknowledge {"by":"x","note":[],"resolution":1} | 422 invalid_fields note resolution | `note`
        POST /v1/alerts/x/acknowledge {"by":"x","ack_note":""} | 422 invalid_payload   | it has by, note and resolution
        POST /v1/alerts/x/acknowledge []                       | 422 invalid_payload   | JSON object
        POST /v1/alerts/x/acknowledge {                        | 400 bad_json          | the body is not the JSON
        POST /v1/alerts/x/acknowledge?by=ops {}                | 400 bad_query         | unknown field `by`
        GET /v1/alerts/x/acknowledge                           | 405 wrong_method      | does not take GET
    "#;
    client.expect_errors(refused).await;
    let long = format!(r#"POST /v1/alerts/{}/acknowledge {{"by":"ops"}}"#, "x".repeat(129));
    let refused = client.call(&long).await;
    refused.expect_error("422 invalid_fields alert_id", "at most 128 bytes, not 129");
    let large = format!(r#"{{"by":"ops","note":"{}"}}"#, "x".repeat(2_000_000));
    let answer = client.post("/v1/alerts/x/acknowledge", "", large).await;
    answer.expect_error("413 too_large", "at most");
    assert_eq!(server.published(Instance::Alerts), before);
    assert_eq!(server.node.alerts().open().len(), 1);
}

#[tokio::test]
async fn a_critical_alert_is_always_raised_and_a_look_alike_gets_a_warning() {
    let server = server_with_alerts(&[]).await;
    let mut client = server.client().await;
    let (broken, long_id) = (
        r#"{"message":"no "shop""}"#,
        json!({"message": "m", "alert_id": "7".repeat(129)}),
    );
    for content_type in ["text/plain", "application/x-ndjson"] {
        let answer = client
            .post("/v1/publish/alerts/t?event=system_alert", content_type, broken)
            .await
            .json();
        assert!(
            answer["warning"].as_str().unwrap().contains("raises no alert"),
            "{answer}"
        );
    }
    for payload in [broken.to_owned(), long_id.to_string()] {
        let answer = client
            .post("/v1/publish/alerts/t?event=critical_alert", "text/plain", payload)
            .await
            .json();
        assert_eq!(answer.get("warning"), None);
    }
    until("the node knows both", || server.node.alerts().all().len() == 2).await;
    let titles = server.node.alerts().all().into_iter().map(|alert| alert.title);
    assert_eq!(Vec::from_iter(titles), [broken, "m"]);
}
