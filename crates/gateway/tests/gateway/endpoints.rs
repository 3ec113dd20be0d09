//! Endpoints over HTTP. Their network reaches nothing.

use bellwether_access::Grant;
use bellwether_tests::deadline::until;
use bellwether_tests::json::AssertHas;
use serde_json::{Value, json};

use crate::access::{closed_server, grant};
use crate::server::TestServer;

const SECRET: &str = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";

fn webhook() -> Value {
    json!({"kind": "webhook", "url": "http://10.0.0.1/private", "secrets": [SECRET], "patterns": ["events/orders:*"]})
}

#[tokio::test]
async fn an_endpoint_is_defined_changed_switched_and_removed() {
    let (_server, mut client) = TestServer::with_client().await;
    assert_eq!(client.get("/v1/endpoints").await.json(), json!([]));
    let path = "/v1/endpoints/billing";
    let mut call = async |request: &str| -> Value {
        let answer = client.call(request).await;
        assert_eq!(answer.status, 200, "{answer:?}");
        assert!(!answer.body.contains("private") && !answer.body.contains("whsec_Mf"));
        answer.json()
    };
    let defined = call(&format!("PUT {path} {}", webhook())).await;
    defined.assert_has(json!({"name": "billing", "state": "active", "address": "http://10.0.0.1"}));
    assert_eq!(defined["settings"]["secrets"], 1);
    let changed = call(&format!(r#"PUT {path} {{"max_requests":2}}"#)).await;
    changed["settings"].assert_has(json!({"max_requests": 2, "patterns": ["events/orders:*"]}));
    assert_eq!(changed.get("warning"), None);
    let warned = call(&format!(r#"PUT {path} {{"patterns":["events/orders.*"]}}"#)).await;
    assert!(
        warned["warning"].as_str().unwrap().ends_with("write `orders:*`"),
        "{warned}"
    );

    let tested = call(&format!("POST {path}/test")).await;
    tested.assert_has(json!({"ok": false, "status": null}));
    assert!(tested["answer"].as_str().unwrap().contains("no connection"), "{tested}");
    let paused = call(&format!(r#"POST {path}/pause {{"for":"1h"}}"#)).await;
    assert!(paused["state"] == "paused" && paused["until"].is_string(), "{paused}");
    let disabled = call(&format!(r#"POST {path}/disable {{"reason":"moved"}}"#)).await;
    disabled.assert_has(json!({"state": "disabled", "reason": "moved"}));
    let enabled = call(&format!("POST {path}/enable")).await;
    assert_eq!(enabled["state"], "active");
    call(&format!(r#"POST {path}/send_again {{"from":"2026-01-01T00:00:00Z"}}"#)).await;

    let refused = r#"
        PUT /v1/endpoints/billing {"url":"ftp://a"}             | 422 invalid_fields      | https://
        PUT /v1/endpoints/billing {"url":"http://192.168.0.1/"} | 422 invalid_fields      | endpoint_networks
        PUT /v1/endpoints/billing {"colour":"red"}              | 422 invalid_fields      | unknown field `colour`
        PUT /v1/endpoints/billing []                            | 422 invalid_payload     | a JSON object such as
        PUT /v1/endpoints/a%20b {"kind":"webhook"}              | 422 invalid_fields name | letters, digits
        POST /v1/endpoints/billing/pause {"for":"soon"}         | 422 invalid_fields for  | a duration
        POST /v1/endpoints/billing/send_again {"from":"soon"}   | 400 bad_field           |
        GET /v1/endpoints/other                                 | 404 unknown_endpoint    | no endpoint `other`
        DELETE /v1/endpoints/other                              | 404 unknown_endpoint    | no endpoint `other`
    "#;
    client.expect_errors(refused).await;
    let removed = client.call(&format!("DELETE {path}")).await.json();
    assert_eq!(removed, json!({"name": "billing", "removed": true}));
    assert_eq!(client.get("/v1/endpoints").await.json(), json!([]));
}

#[tokio::test]
async fn defining_an_endpoint_needs_its_own_right_and_that_to_receive_its_messages() {
    let (server, _) = closed_server().await;
    let critical = &["alerts:system_alerts:critical"][..];
    let payroll = &["alerts:payroll:*"][..];
    for (name, allow, deny, pattern, administer, administer_endpoints, status) in [
        ("a", "events:*", &[][..], "events/orders:*", true, false, 403),
        ("a", "metrics:*", &[], "events/orders:*", false, true, 403),
        ("a", "events:orders:eu", &[], "events/orders:*", false, true, 403),
        ("a", "events:orders:*", &[], "events/orders:*", false, true, 200),
        ("a", "events:*", &[], "events/*", false, true, 200),
        // It would get the messages that wait for the present definition.
        ("a", "events:orders:*", &[], "events/orders:*", false, true, 403),
        // Dead letters contain messages of other topics.
        (
            "b",
            "events:dead_letters:*",
            &[],
            "events/dead_letters:*",
            false,
            true,
            403,
        ),
        // An alert on any topic may be critical.
        ("b", "alerts:*", critical, "alerts/payments:*", false, true, 403),
        ("b", "alerts:*", payroll, "alerts/payments:*", false, true, 200),
    ] {
        let grant = Grant {
            administer,
            administer_endpoints,
            ..grant(&[allow], deny)
        };
        let mut definition = webhook();
        definition["patterns"] = json!([pattern]);
        let define = format!("PUT /v1/endpoints/{name} {definition}");
        let answer = server.client_with(&grant).await.call(&define).await;
        assert_eq!(answer.status, status, "{allow}, {pattern}: {answer:?}");
    }
}

#[tokio::test]
async fn an_endpoint_that_quotes_logs_is_only_for_a_client_that_may_read_all_logs() {
    let (server, _) = closed_server().await;
    let plain = json!({"kind": "slack", "url": "http://10.0.0.1/a"});
    let (quoting, moved) = (json!({"quote_logs": true}), json!({"url": "http://10.0.0.1/b"}));
    for (logs, fields, status) in [
        ("logging:logs:shop:*", &plain, 200),
        ("logging:logs:shop:*", &quoting, 403),
        ("logging:*", &quoting, 200),
        ("logging:logs:shop:*", &moved, 403),
        ("logging:*", &moved, 200),
    ] {
        let grant = Grant {
            administer_endpoints: true,
            ..grant(&["alerts:*", logs], &[])
        };
        let define = format!("PUT /v1/endpoints/chat {fields}");
        let answer = server.client_with(&grant).await.call(&define).await;
        assert_eq!(answer.status, status, "{logs}, {fields}: {answer:?}");
    }
}

#[tokio::test]
async fn prometheus_sends_its_alerts_as_to_alertmanager() {
    let server = TestServer::start().await;
    server.node.integration().enable();
    let mut client = server.client().await;
    let alerts = json!([{"labels": {"alertname": "Slow", "severity": "warning"}, "annotations": {"summary": "api is slow"},
        "startsAt": "2026-01-01T00:00:00Z", "endsAt": "2999-01-01T00:00:00Z", "generatorURL": "http://p:9090/graph"}]);
    let answer = client.call(&format!("POST /api/v2/alerts \u{FEFF}{alerts}")).await;
    assert_eq!(answer.json(), json!({"received": 1, "published": 1}), "{answer:?}");
    let alerts = server.node.alerts();
    let is_open = || alerts.open().iter().any(|alert| alert.title == "api is slow");
    until("the alert is open", is_open).await;
    let invalid = client.call("POST /api/v2/alerts {}").await;
    invalid.expect_error("400 bad_json", "a list of alerts");
    let one_invalid = json!([{}, {"labels": {"alertname": "Late", "instance": "api-2:80"}}]);
    let refused = client.call(&format!("POST /api/v2/alerts {one_invalid}")).await;
    refused.expect_error("400 bad_json", "alert 1 of the list is invalid");
    let is_open = || alerts.open().iter().any(|alert| alert.affected_node == "api-2:80");
    until("the valid alert is open", is_open).await;
}
