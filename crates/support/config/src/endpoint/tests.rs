use serde_json::{Map, Value, json};

use super::*;

const SECRET: &str = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";

fn parse(fields: Value) -> Result<Endpoint, EndpointError> {
    let Value::Object(fields) = fields else {
        panic!("{fields}")
    };
    Endpoint::from_fields(None, fields)
}

fn webhook() -> Value {
    json!({"kind": "webhook", "url": "https://a.example/x", "secrets": [SECRET], "patterns": ["events/orders:*"]})
}

/// Kept on disk and sent to other nodes.
#[test]
fn the_json_form_is_fixed() {
    let endpoint = parse(webhook()).unwrap();
    let text = serde_json::to_string(&endpoint).unwrap();
    let expected = format!(
        r#"{{"kind":"webhook","url":"https://a.example/x","secrets":["{SECRET}"],"patterns":["events/orders:*"],"max_requests":8,"severity":"error","level":1}}"#
    );
    assert_eq!(text, expected);
    assert_eq!(serde_json::from_str::<Endpoint>(&text).unwrap(), endpoint);
    for kind in Kind::ALL {
        assert_eq!(serde_json::to_value(kind).unwrap(), kind.name());
    }
}

/// `stored.txt` has pairs of lines: the fields that release 0.9.0 was sent, and the JSON in its data directory afterwards.
#[test]
fn each_kind_is_stored_and_shared_as_by_release_0_9() {
    let mut kinds = std::collections::BTreeSet::new();
    for pair in include_str!("stored.txt").split("\n\n") {
        let (given, stored) = pair.trim().split_once('\n').unwrap();
        let endpoint = parse(serde_json::from_str(given).unwrap()).unwrap();
        assert_eq!(json!(endpoint), stored.parse::<Value>().unwrap());
        assert_eq!(serde_json::from_str::<Endpoint>(stored).unwrap(), endpoint);
        assert_eq!(Endpoint::from_fields(Some(&endpoint), Map::new()).unwrap(), endpoint);
        kinds.insert(endpoint.kind);
    }
    assert_eq!(Vec::from_iter(kinds), Kind::ALL);
}

#[test]
fn a_route_is_changed_field_by_field_and_leaves_no_trace() {
    let changed = |existing: &Endpoint, fields: Value| {
        Endpoint::from_fields(Some(existing), fields.as_object().unwrap().clone()).unwrap()
    };
    let plain = parse(json!({"kind": "pagerduty", "secrets": ["key"]})).unwrap();
    let routed = changed(&plain, json!({"services": ["db"]}));
    let routed = changed(&routed, json!({"tags": ["role=db"]}));
    assert_eq!(routed.route(), Selector::default().service("db").tag("role", "db"));
    let reset = changed(&routed, json!({"services": null, "tags": []}));
    assert_eq!(json!(reset), json!(plain));
}

#[test]
fn the_fields_that_a_program_sets_are_checked_against_the_kind() {
    let refusal = |endpoint: &Endpoint| endpoint.check().unwrap_err().to_string();
    let mut mail = Endpoint::new(Kind::Email);
    mail.url = Some("https://m.test".parse().unwrap());
    mail.from = Some("a@b.test".to_owned());
    mail.to = vec!["c@b.test".to_owned()];
    assert!(refusal(&mail).contains("mail needs its server"));
    mail.url = Some("smtp://m.test".parse().unwrap());
    assert_eq!(mail.check(), Ok(()));
    mail.tags = vec!["db".to_owned()];
    assert!(refusal(&mail).contains("NAME=VALUE"));
    // It must not fall back on the URL of PagerDuty.
    let mut pager = Endpoint::new(Kind::PagerDuty).with_secrets(["key"]).unwrap();
    pager.url = mail.url;
    assert!(refusal(&pager).contains("only for the kind `email`"));
}

#[test]
fn fields_that_are_left_out_keep_their_values() {
    let before = parse(webhook()).unwrap();
    let Value::Object(change) = json!({"body": "payload", "order_by": "level:2", "max_requests": 1}) else {
        panic!()
    };
    let after = Endpoint::from_fields(Some(&before), change).unwrap();
    assert_eq!((after.body, after.max_requests), (Body::Payload, 1));
    assert_eq!((&after.url, &after.secrets), (&before.url, &before.secrets));
    let Value::Object(change) = json!({"body": null, "order_by": null, "max_requests": null}) else {
        panic!()
    };
    assert_eq!(Endpoint::from_fields(Some(&after), change), Ok(before));
}

#[test]
fn a_webhook_gets_messages_of_its_severity_and_those_without_one() {
    let fields = |fields: Value| match fields {
        Value::Object(fields) => fields,
        other => panic!("{other}"),
    };
    let takes = |endpoint: &Endpoint, payload: &str| {
        let payload = payload.as_bytes();
        endpoint.takes(Instance::Alerts, "disk_full", "system_alert", payload)
    };
    let (warning, error) = (r#"{"severity":"warning"}"#, r#"{"severity":"error"}"#);
    let all = parse(webhook()).unwrap();
    assert!(takes(&all, warning));
    let errors = Endpoint::from_fields(Some(&all), fields(json!({"severity": "error"}))).unwrap();
    assert!(!takes(&errors, warning) && takes(&errors, error));
    assert!(errors.takes(Instance::Events, "orders:1", "order_placed", b"{}"));
    let text = serde_json::to_string(&errors).unwrap();
    assert_eq!(serde_json::from_str::<Endpoint>(&text).unwrap(), errors);
    let later = Endpoint::from_fields(Some(&errors), fields(json!({"max_requests": 2}))).unwrap();
    assert!(!takes(&later, warning));
    let reset = Endpoint::from_fields(Some(&errors), fields(json!({"severity": null})));
    assert_eq!(reset, Ok(all));
}

#[test]
fn an_invalid_endpoint_is_refused_with_what_would_be_right() {
    let with = |field: &str, value: Value| {
        let mut fields = webhook();
        fields[field] = value;
        parse(fields).unwrap_err().to_string()
    };
    for (field, value, words) in [
        ("url", json!(null), "needs: give `url`"),
        ("url", json!("a.example"), "must begin with `https://`"),
        ("url", json!(["https://a.example/private"]), "must be a text"),
        ("secrets", json!([]), "bellwether endpoints secret"),
        ("secrets", json!("private"), "a list of texts"),
        ("secrets", json!(["private"]), "begins with `whsec_`"),
        ("patterns", json!([]), "1 to 64 patterns, not 0"),
        ("patterns", json!(["orders:*"]), "INSTANCE/PATTERN"),
        ("patterns", json!(["event/orders:*"]), "did you mean `events`"),
        ("patterns", json!(["events/a::b"]), "not a valid pattern"),
        ("patterns", json!(["events/$queue:q:a"]), "queue group"),
        ("order_by", json!("topic"), "level:N"),
        ("max_requests", json!(0), "from 1 to 64"),
        ("level", json!(4), "1, 2 or 3"),
        ("severity", json!("purple"), "unknown variant `purple`"),
        ("kind", json!("mail"), "`mail` is not a kind of endpoint"),
        ("url", json!("smtp://m.test"), "must begin with `https://`"),
        ("services", json!("db"), "`services` must be a list of texts"),
        ("services", json!(["db"]), "are for on-call services"),
        ("quote_logs", json!(true), "is for on-call services"),
        ("colour", json!("red"), "unknown field `colour`"),
    ] {
        let err = with(field, value);
        assert!(err.contains(words), "{field}: {err}");
        assert!(!err.contains("private"), "{err}");
    }
    for (fields, words) in [
        (json!({"kind": "pagerduty"}), "integration key"),
        (json!({"kind": "slack"}), "needs: give `url`"),
        (
            json!({"kind": "slack", "url": "https://a.example/x", "secrets": ["x"]}),
            "at most 0",
        ),
        (
            json!({"kind": "pagerduty", "secrets": ["k"], "patterns": ["events/a"]}),
            "for webhooks",
        ),
    ] {
        let err = parse(fields).unwrap_err().to_string();
        assert!(err.contains(words), "{err}");
    }
}

#[test]
fn a_token_is_not_sent_to_another_url_without_being_given_again() {
    let alertmanager = parse(json!({"kind": "alertmanager", "url": "https://a.example", "secrets": ["t"]})).unwrap();
    let change = |existing: &Endpoint, fields: Value| {
        let Value::Object(fields) = fields else { panic!() };
        Endpoint::from_fields(Some(existing), fields)
    };
    let moved = json!({"url": "https://b.example"});
    assert_eq!(change(&alertmanager, moved.clone()), Err(EndpointError::SecretsForUrl));
    let with_token = json!({"url": "https://b.example", "secrets": ["u"]});
    assert!(change(&alertmanager, with_token).is_ok());
    assert!(change(&alertmanager, json!({"severity": "critical"})).is_ok());
    // A webhook gets signatures, and no secret.
    let webhook = parse(webhook()).unwrap();
    assert!(change(&webhook, moved).is_ok());
    let other_kind = json!({"kind": "alertmanager", "patterns": null, "url": "https://b.example"});
    assert_eq!(change(&webhook, other_kind), Err(EndpointError::SecretsForUrl));
    // Nor in two steps: the URL first, and then the kind.
    let moved = change(&webhook, json!({"url": "https://b.example/api/v2/alerts"})).unwrap();
    let other_kind = json!({"kind": "alertmanager", "patterns": null});
    assert_eq!(change(&moved, other_kind), Err(EndpointError::SecretsForUrl));
}

#[test]
fn a_file_may_have_the_url_and_secrets() {
    let slack = Endpoint::new(Kind::Slack)
        .with_secrets(["https://hooks.example/T0/B0"])
        .unwrap();
    assert_eq!(slack.check(), Ok(()));
    assert_eq!(slack.target().unwrap().path(), "/T0/B0");
    assert_eq!(slack.redact("no_team at /T0/B0"), "no_team at …");
    let signed = Endpoint::new(Kind::Slack)
        .with_secrets(["https://hooks.example/run?v=1&sig=0123456789abcdef"])
        .unwrap();
    assert_eq!(
        signed.redact("no /run?v=1&amp;sig=0123456789abcdef"),
        "no /run?v=1&amp;sig=…"
    );
    assert_eq!(slack.with_secrets(["https://b.example"]), Err(EndpointError::TwoUrls));
    let pager = Endpoint::new(Kind::PagerDuty).with_secrets(["k"]).unwrap();
    assert_eq!(pager.check(), Ok(()));
    assert_eq!(pager.target().unwrap().origin(), "https://events.pagerduty.com");
}
