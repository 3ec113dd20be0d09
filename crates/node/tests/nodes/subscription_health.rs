//! Health of store subscriptions, and circuit breakers, across nodes.

use std::time::Duration;

use bellwether::emitters::StoreSubscription;
use bellwether::integration::Sent;
use bellwether::subscription_health::circuit_breaker::{BreakerOptions, CallError};
use bellwether::subscription_health::{
    BreakerSettings, BreakerState, Emission, HealthEvent, HealthSettings, HealthState, Permit,
};
use bellwether::{Instance, Node};
use bellwether_tests::deadline::{soon, until};
use bellwether_tests::embedded::*;
use serde_json::json;
use tokio::time::timeout;

/// A pattern by which a node that tracks subscription health is recognized.
const TRACKER_PATTERN: &str = "subscription_health:*";

pub(crate) async fn tracking_node(lab: &Lab, name: &str, seeds: &[&Node]) -> Node {
    let builder = lab.joining(name, seeds).integration(|settings| {
        settings.enabled = true;
        settings.report_health = false;
    });
    let node = builder.start().await.unwrap();
    until("it tracks health", || tracks_health(&node, node.id().as_str())).await;
    node
}

/// Whether `node` knows that `tracker` tracks subscription health.
fn tracks_health(node: &Node, tracker: &str) -> bool {
    let subscribers = node.subscribers(Some(Instance::Health), None);
    subscribers
        .iter()
        .any(|it| it.node.as_str() == tracker && it.patterns.iter().any(|p| p.as_str() == TRACKER_PATTERN))
}

pub(crate) async fn tracking_pair() -> (Lab, Node, Node) {
    let lab = Lab::default();
    let a = tracking_node(&lab, "a", &[]).await;
    let b = tracking_node(&lab, "b", &[&a]).await;
    let [a, b] = linked([a, b]).await;
    let both_track = || tracks_health(&a, "b") && tracks_health(&b, "a");
    until("both track subscription health", both_track).await;
    (lab, a, b)
}

/// Reports an event of a subscription of the store `main`.
pub(crate) fn report(node: &Node, subscription: &str, event: &str) -> Sent {
    let reported = node
        .subscription_health()
        .report("main", subscription, event, json!({}));
    reported.unwrap()
}

fn state(node: &Node, subscription: &str) -> Option<HealthState> {
    let record = node.subscription_health().record("main", subscription)?;
    Some(record.current_status)
}

#[tokio::test]
async fn an_event_reported_on_one_node_is_known_once_on_every_node() {
    let (_lab, a, b) = tracking_pair().await;
    let health = a.subscription_health();
    let mut raw = subscribe(&b, Instance::Health, "subscription_health:*").await;
    let reason = json!({"error": "no such stream"});
    report(&a, "billing", "registration_started");
    health
        .report("main", "billing", HealthEvent::RegistrationFailed, reason)
        .unwrap();
    report(&a, "shipping", "registration_success");
    for node in [&a, &b] {
        until("it is known", || state(node, "shipping") == Some(HealthState::Healthy)).await;
        let health = node.subscription_health();
        let record = health.record("main", "billing").unwrap();
        assert_eq!(record.current_status, HealthState::Failed);
        assert_eq!(record.event_count, 2);
        assert_eq!(record.error_count, 1);
        assert_eq!(record.last_error.as_deref(), Some("no such stream"));
        assert_eq!(health.names("main"), ["billing".into(), "shipping".into()]);
        assert_eq!(health.stores(), ["main".into()]);
        let summary = health.summary("main").unwrap();
        assert_eq!(summary.total_subscriptions, 2);
        assert_eq!(summary.healthy, 1);
        assert_eq!(summary.failed, 1);
        let past = health.history(Some("main"));
        let changes = past.iter().map(|change| (change.subscription.as_str(), change.to));
        let expected = [
            ("billing", HealthState::Registering),
            ("billing", HealthState::Failed),
            ("shipping", HealthState::Healthy),
        ];
        assert!(changes.eq(expected), "{past:?}");
        assert_eq!(past[1].reason.as_deref(), Some("no such stream"));
        assert!(health.history(Some("other")).is_empty());
        assert_eq!(health.emission("main", "billing"), Emission::Paused);
    }
    let (envelope, payload) = next_json(&mut raw).await;
    assert_eq!(envelope.topic(), "subscription_health:main:billing");
    assert_eq!(envelope.head().event, "subscription_health");
    assert_eq!(payload["event_type"], "registration_started");
    assert_eq!(next_json(&mut raw).await.1["event_type"], "registration_failed");
    // Nothing came twice.
    assert_eq!(next_json(&mut raw).await.1["subscription_name"], "shipping");
}

#[tokio::test]
async fn an_event_on_both_topics_of_ex_esdb_gater_counts_once() {
    let lab = Lab::default();
    let a = tracking_node(&lab, "a", &[]).await;
    let payload = json!({
        "store_id": "main", "subscription_name": "billing", "event_type": "event_delivery_failed",
        "metadata": {}, "timestamp": 1_753_600_000_000_i64,
    });
    for topic in ["store_health:main", "subscription_health:main:billing"] {
        let mut message = draft(topic, "").json(payload.to_string());
        message.event = "subscription_health".into();
        a.publish(Instance::Health, &message).unwrap();
    }
    report(&a, "last", "proxy_started");
    until("all are known", || state(&a, "last").is_some()).await;
    let record = a.subscription_health().record("main", "billing").unwrap();
    assert_eq!(record.event_count, 1);
}

#[tokio::test]
async fn an_emission_watch_reports_only_changes_of_its_own_subscription() {
    let (_lab, a, b) = tracking_pair().await;
    let mut watch = b.subscription_health().watch("main", "billing");
    assert_eq!(watch.current(), Emission::On);
    report(&a, "shipping", "proxy_crashed");
    report(&a, "billing", "event_delivery_success");
    report(&a, "billing", "event_delivery_failed");
    assert_eq!(soon("a change", watch.changed()).await, Emission::Throttled);
    report(&a, "billing", "proxy_crashed");
    assert_eq!(soon("a change", watch.changed()).await, Emission::Paused);
    // Nothing stays paused while the integration is disabled.
    b.integration().disable();
    assert_eq!(soon("a change", watch.changed()).await, Emission::On);
    assert_eq!(state(&b, "billing"), None);
    assert_eq!(report(&b, "billing", "proxy_crashed"), Sent::Disabled);
    b.integration().enable();
    let is_rebuilt = || state(&b, "billing") == Some(HealthState::Failed);
    until("the state is rebuilt from the messages still kept", is_rebuilt).await;
}

#[tokio::test]
async fn two_nodes_publish_one_summary_per_store_and_interval_and_the_second_takes_over() {
    let (_lab, a, b) = tracking_pair().await;
    let settings = HealthSettings {
        check_interval: Duration::from_millis(100),
        summary_interval: Duration::from_secs(1),
        ..HealthSettings::default()
    };
    for node in [&a, &b] {
        node.subscription_health().configure(settings);
    }
    let mut summaries = subscribe(&b, Instance::Health, "health_summary:+").await;
    report(&a, "billing", "registration_success");
    report(&a, "shipping", "proxy_crashed");
    let mut shown = Vec::new();
    let _ = timeout(Duration::from_millis(4_500), async {
        loop {
            shown.push(next_json(&mut summaries).await);
        }
    })
    .await;
    assert!((3..=5).contains(&shown.len()), "one a second, not {}", shown.len());
    for (envelope, payload) in &shown {
        assert_eq!(envelope.topic(), "health_summary:main");
        assert_eq!(envelope.reporting_node(), "a");
        assert_eq!(payload["store_id"], "main");
        assert_eq!(payload["store"], "main");
        assert_eq!(payload["healthy"], 1);
        assert_eq!(payload["healthy_subscriptions"], 1);
        assert_eq!(payload["failed"], 1);
        assert_eq!(payload["unhealthy_subscriptions"], 1);
    }
    a.integration().disable();
    let took_over = async { while next_json(&mut summaries).await.0.reporting_node() != "b" {} };
    soon("b takes over", took_over).await;
}

#[tokio::test]
async fn a_breaker_reports_each_change_once_and_pauses_its_subscription() {
    let (_lab, a, b) = tracking_pair().await;
    let mut status = subscribe(&b, Instance::Health, "circuit_breaker_status:*").await;
    let settings = BreakerSettings {
        failure_threshold: 2.try_into().unwrap(),
        open_for: Duration::from_millis(200),
        enabled: true,
    };
    let breaker = a.circuit_breaker("billing", BreakerOptions::new(settings).guards("main", "billing"));
    for _ in 0..2 {
        let failed: Result<(), _> = breaker.call(|| async { Err("broken") }).await;
        assert_eq!(failed, Err(CallError::Failed("broken")));
    }
    let refused: Result<(), CallError<&str>> = breaker.call(|| async { panic!("called although refused") }).await;
    assert!(matches!(refused, Err(CallError::Refused { .. })));
    let is_paused = || b.subscription_health().emission("main", "billing") == Emission::Paused;
    until("the subscription is paused", is_paused).await;
    tokio::time::sleep(Duration::from_millis(250)).await;
    assert_eq!(breaker.call(|| async { Ok::<_, &str>(7) }).await, Ok(7));
    let is_healthy = || state(&b, "billing") == Some(HealthState::Healthy);
    until("the subscription is healthy again", is_healthy).await;
    let record = b.subscription_health().record("main", "billing").unwrap();
    assert_eq!(record.event_count, 2, "opened and closed");
    for (status_name, state, event) in [
        ("unhealthy", "open", "circuit_breaker_opened"),
        ("degraded", "half_open", "circuit_breaker_half_open"),
        ("healthy", "closed", "circuit_breaker_closed"),
    ] {
        let (envelope, payload) = next_json(&mut status).await;
        assert_eq!(envelope.topic(), "circuit_breaker_status:billing");
        assert_eq!(envelope.head().event, "component_health_updated");
        assert_eq!(payload["component"], "billing");
        assert_eq!(payload["status"], status_name);
        assert_eq!(payload["details"]["state"], state);
        assert_eq!(payload["details"]["event"], event);
        assert_eq!(payload["details"]["statistics"]["failed"], 2);
    }
    let listed = a.circuit_breakers();
    assert_eq!(listed.len(), 1);
    assert_eq!(listed[0].service.as_str(), "billing");
    assert_eq!(listed[0].state, BreakerState::Closed);
    assert_eq!((listed[0].statistics.successful, listed[0].statistics.refused), (1, 1));
    assert!(b.circuit_breakers().is_empty());
    let same = a.circuit_breaker("billing", BreakerOptions::default());
    assert_eq!(same.permit(), Permit::Allowed);
}

#[tokio::test]
async fn a_failed_subscription_and_an_open_breaker_raise_alerts_until_they_recover() {
    const KEYS: [&str; 2] = ["circuit_breaker_open:a:rates", "subscription_failed:main:billing"];
    let (_lab, a, b) = tracking_pair().await;
    let open = |node: &Node| {
        let alerts = node.alerts().open();
        KEYS.map(|key| alerts.iter().filter(|alert| alert.key == key).count())
    };
    report(&a, "billing", "proxy_crashed");
    let settings = BreakerSettings {
        failure_threshold: 1.try_into().unwrap(),
        ..BreakerSettings::default()
    };
    let breaker = a.circuit_breaker("rates", BreakerOptions::new(settings));
    breaker.failure();
    for node in [&a, &b] {
        until("both alerts are open", || open(node) == [1, 1]).await;
        let has_failed = || state(node, "billing") == Some(HealthState::Failed);
        until("the failure is known", has_failed).await;
    }
    report(&b, "billing", "proxy_started");
    breaker.reset();
    for node in [&a, &b] {
        until("both alerts are over", || open(node) == [0, 0]).await;
    }
}

/// A node that counts no alert as a repetition. It tracks health and collects alerts.
async fn node_without_repetitions(lab: &Lab) -> Node {
    let builder = lab.builder("a").integration(|settings| {
        settings.enabled = true;
        settings.report_health = false;
        settings.alerting.dedupe_for = Duration::ZERO;
    });
    let node = builder.start().await.unwrap();
    let is_ready = || node.alerts().is_up_to_date() && tracks_health(&node, "a");
    until("it collects alerts and tracks health", is_ready).await;
    node
}

/// Number of open alerts with this key.
fn open_alerts(node: &Node, key: &str) -> usize {
    let open = node.alerts().open();
    open.iter().filter(|alert| alert.key == key).count()
}

#[tokio::test]
async fn a_subscription_has_one_alert_while_all_attempts_fail() {
    const KEY: &str = "subscription_failed:main:billing";
    let lab = Lab::default();
    let node = node_without_repetitions(&lab).await;
    report(&node, "billing", "registration_failed");
    until("the alert is open", || open_alerts(&node, KEY) == 1).await;
    for _ in 0..2 {
        report(&node, "billing", "registration_started");
        report(&node, "billing", "registration_failed");
    }
    let event_count = || {
        let record = node.subscription_health().record("main", "billing");
        record.map(|record| record.event_count)
    };
    until("all events are known", || event_count() == Some(5)).await;
    assert_eq!(open_alerts(&node, KEY), 1);

    node.alerts().acknowledge(KEY, "ops", None, Some("restarted")).unwrap();
    assert_eq!(open_alerts(&node, KEY), 0);
    report(&node, "billing", "registration_failed");
    until("the next failure opens it again", || open_alerts(&node, KEY) == 1).await;
}

#[tokio::test]
async fn a_breaker_has_one_alert_while_all_attempts_fail() {
    let lab = Lab::default();
    let node = node_without_repetitions(&lab).await;
    let settings = BreakerSettings {
        failure_threshold: 1.try_into().unwrap(),
        open_for: Duration::ZERO,
        ..BreakerSettings::default()
    };
    let breaker = node.circuit_breaker("rates", BreakerOptions::new(settings));
    for _ in 0..3 {
        breaker.permit();
        breaker.failure();
    }
    assert_eq!(breaker.statistics().trips, 3);
    assert_eq!(open_alerts(&node, "circuit_breaker_open:a:rates"), 1);
}

#[tokio::test]
async fn breakers_and_emitters_use_the_configuration_of_the_node() {
    let builder = Lab::default().builder("a").integration(|settings| {
        let monitoring = &mut settings.health_monitoring;
        monitoring.failure_threshold = 2.try_into().unwrap();
        monitoring.open_for = Duration::from_secs(7);
        monitoring.throttle_per_second = 3.try_into().unwrap();
        monitoring.check_interval = Duration::from_secs(9);
    });
    let node = builder.start().await.unwrap();
    let settings = node.emitter_settings("main", StoreSubscription::ByStream, "billing", "$all");
    assert_eq!(settings.breaker, node.breaker_options().settings);
    assert_eq!(settings.breaker.failure_threshold.get(), 2);
    assert_eq!(settings.breaker.open_for, Duration::from_secs(7));
    assert_eq!(settings.emission.throttle_per_second.get(), 3);
    assert_eq!(settings.check_interval, Duration::from_secs(9));
    let breaker = node.circuit_breaker("service", node.breaker_options());
    for state in [BreakerState::Closed, BreakerState::Open] {
        let failed = breaker.call(async || Err::<(), _>("no")).await;
        assert_eq!((failed, breaker.state()), (Err(CallError::Failed("no")), state));
    }

    let unguarded = Lab::default().builder("b").integration(|settings| {
        settings.health_monitoring.circuit_breaker_enabled = false;
    });
    let node = unguarded.start().await.unwrap();
    assert!(!node.breaker_options().settings.enabled);
}
