//! Reports of nodes about themselves and about each other.

use std::sync::Arc;
use std::time::Duration;

use bellwether::alerts::AlertState;
use bellwether::catalogue::families::metrics::PerformanceMetric;
use bellwether::metrics::{GaugeKind, ThresholdKind, ThresholdRule};
use bellwether::status::ClientInfo;
use bellwether::{Delivery, Envelope, Instance, Node, Subscription};
use bellwether_tests::deadline::{soon, until};
use bellwether_tests::embedded::*;
use serde_json::{Value, json};

/// Starts a node with short reporting intervals.
async fn reporting_node(lab: &Lab, name: &str, seeds: &[&Node]) -> Node {
    let builder = lab.joining(name, seeds).integration(|integration| {
        integration.enabled = true;
        integration.health_interval = Duration::from_millis(200);
        integration.metrics_interval = Duration::from_millis(200);
    });
    builder.start().await.unwrap()
}

/// Waits for the next message for which `wanted` returns a value.
async fn next_matching<T>(
    subscription: &mut Subscription,
    mut wanted: impl FnMut(&Envelope, &Value) -> Option<T>,
) -> T {
    let wait = async {
        loop {
            let delivery = subscription.next().await.expect("the subscription is open");
            if let Delivery::Message(envelope) = delivery
                && let Some(found) = wanted(&envelope, &serde_json::from_slice(envelope.payload()).unwrap())
            {
                return found;
            }
        }
    };
    soon("what is waited for", wait).await
}

#[tokio::test]
async fn a_node_reports_its_start_health_metrics_and_stop() {
    let lab = Lab::default();
    let a = lab.start("a", &[]).await;
    let mut system = subscribe(&a, Instance::System, "*").await;
    let mut health = subscribe(&a, Instance::Health, "*").await;
    let mut metrics = subscribe(&a, Instance::Metrics, "performance").await;
    let b = reporting_node(&lab, "b", &[&a]).await;
    let mut events = Vec::new();
    while events.len() < 3 {
        let event = next_matching(&mut system, |envelope, payload| {
            assert_eq!(envelope.reporting_node(), "b");
            Some(match payload["event"].as_str() {
                Some(event) => event.to_owned(),
                None => payload["changes"]["mode"].as_str().unwrap().to_owned(),
            })
        });
        events.push(event.await);
    }
    assert_eq!(events, ["starting", "started", "cluster"]);
    let checks = next_matching(&mut health, |envelope, payload| {
        (envelope.head().event == "node_health_updated" && payload["node"] == "b").then(|| payload["checks"].clone())
    });
    let checks = checks.await;
    for name in ["cpu", "memory", "disk"] {
        assert!(checks[name].is_string(), "{checks}");
    }
    let counted = next_matching(&mut metrics, |_, payload| {
        (payload["operation"] == "health_published").then(|| payload["count"].as_u64().unwrap())
    });
    assert!(counted.await > 0);
    let round_trip = next_matching(&mut metrics, |_, payload| {
        (payload["operation"] == "round_trip:a").then(|| payload["latency_ms"].as_f64().unwrap())
    });
    assert!(round_trip.await > 0.0);
    b.shutdown().await;
    for event in ["stopping", "stopped"] {
        let reported = next_matching(&mut system, |_, payload| payload["event"].as_str().map(str::to_owned));
        assert_eq!(reported.await, event);
    }
}

#[tokio::test]
async fn joins_and_leaves_are_reported_once_per_observer_and_raise_no_alert() {
    let lab = Lab::default();
    let a = reporting_node(&lab, "a", &[]).await;
    let b = reporting_node(&lab, "b", &[&a]).await;
    let [a, b] = linked([a, b]).await;
    let mut lifecycle = subscribe(&a, Instance::Lifecycle, "*").await;
    let patterns = ["node_failure", "node_recovered"].map(pattern);
    let (mut alerts, _) = a.subscribe(Instance::Alerts, patterns).await.unwrap();
    // By now the reporters of both nodes know both members.
    tokio::time::sleep(Duration::from_secs(1)).await;
    let c = reporting_node(&lab, "c", &[&a]).await;
    let know_it = || a.members().len() == 3 && b.members().len() == 3;
    until("all know of the newcomer", know_it).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    c.shutdown().await;
    // Any duplicate report would have been published by then.
    tokio::time::sleep(Duration::from_secs(4)).await;
    let mut reports = Vec::new();
    while let Some(delivery) = lifecycle.try_next() {
        let Delivery::Message(envelope) = delivery else {
            continue;
        };
        let payload: Value = serde_json::from_slice(envelope.payload()).unwrap();
        let event = payload["event"].as_str().unwrap().to_owned();
        if envelope.originating_node() == "c" {
            reports.push(format!("{} {event}", envelope.reporting_node()));
        }
    }
    reports.sort_unstable();
    let expected = "a joined, a left, a node_added, a node_removed, b node_added, b node_removed";
    assert_eq!(reports.join(", "), expected);
    while let Some(delivery) = alerts.try_next() {
        let is_message = matches!(delivery, Delivery::Message(_));
        assert!(!is_message, "a node that leaves raises no alert: {delivery:?}");
    }
    b.shutdown().await;
}

#[tokio::test]
async fn a_service_that_is_forgotten_at_the_start_stays_forgotten() {
    let lab = Lab::default();
    let start = async || {
        let node = lab
            .without_secret("a")
            .integration(|integration| integration.enabled = true);
        node.start().await.unwrap()
    };
    let a = start().await;
    a.integration()
        .broadcast_health_update("shop", "healthy", json!({}))
        .unwrap();
    a.shutdown().await;
    // On this one thread, no task of the node has run yet.
    let a = start().await;
    assert_eq!(Vec::from_iter(a.services().forget("shop", None).await.forgotten), ["a"]);
}

#[tokio::test]
async fn an_alert_has_the_same_state_on_every_node() {
    let lab = Lab::default();
    let a = reporting_node(&lab, "a", &[]).await;
    let b = reporting_node(&lab, "b", &[&a]).await;
    let [a, b] = linked([a, b]).await;
    let store = json!({"store_id": "main"});
    let broadcast = |kind, severity| {
        let sent = a.integration().broadcast_alert(kind, severity, "m", store.clone());
        sent.unwrap();
    };
    broadcast("store_failure", "critical");
    broadcast("store_failure", "critical");
    let on = |node: &Node| {
        let alerts = node.alerts().all();
        alerts.into_iter().find(|alert| alert.key == "store_failure:main")
    };
    let knows_it = |node: &Node| on(node).is_some_and(|alert| alert.count == 2);
    until("both nodes know it, raised twice", || knows_it(&a) && knows_it(&b)).await;
    let alert = on(&b).unwrap();
    assert_eq!((alert.state, alert.requires_ack), (AlertState::Open, true));
    let acknowledged = b.alerts().acknowledge(&alert.alert_id, "ops", Some("looking"), None);
    acknowledged.unwrap();
    assert_eq!(b.alerts().one(&alert.alert_id).unwrap().state, AlertState::Acknowledged);
    let is_known = || on(&a).is_some_and(|alert| alert.acknowledged_by.as_deref() == Some("ops"));
    until("the other node knows that it is acknowledged", is_known).await;
    let c = reporting_node(&lab, "c", &[&a]).await;
    let is_known = || on(&c).is_some_and(|alert| alert.state == AlertState::Acknowledged);
    until("a newcomer knows what is still kept", is_known).await;
    broadcast("store_recovered", "info");
    let is_cleared = |node: &Node| on(node).is_some_and(|alert| alert.state == AlertState::Cleared);
    let are_cleared = || [&a, &b, &c].into_iter().all(is_cleared);
    until("it is cleared on every node", are_cleared).await;
}

#[tokio::test]
async fn a_metric_that_crosses_its_threshold_raises_one_alert_and_is_kept_for_collectors() {
    let lab = Lab::default();
    let [a, b] = lab.two_embedded().await;
    a.integration().enable();
    let rule = ThresholdRule {
        id: "deep queue".into(),
        metric_name: "queue_depth".into(),
        component: None,
        labels: [].into(),
        kind: ThresholdKind::Max,
        warning: Some(100.0),
        critical: Some(900.0),
        sustained: 1,
        hysteresis: 0.05,
        enabled: true,
    };
    a.add_threshold(rule.clone()).unwrap();
    assert_eq!(a.thresholds(), [rule]);
    let mut there = subscribe(&b, Instance::Metrics, "*").await;
    for value in [99, 101, 102, 901] {
        let metric = PerformanceMetric::new("queue_depth", value, "messages").component("api");
        a.publish_typed(&metric, None).unwrap();
    }
    for (value, severity) in [(101.0, "warning"), (901.0, "critical")] {
        let alert = next_matching(&mut there, |envelope, payload| {
            (envelope.head().event == "metric_alert").then(|| payload.clone())
        });
        let alert = alert.await;
        assert_eq!(alert["current_value"], value);
        assert_eq!(alert["severity"], severity);
    }
    let gauges = a.gauges();
    let found = gauges.iter().find(|gauge| gauge.name == "queue_depth").unwrap();
    assert_eq!(found.kind, GaugeKind::Performance);
    assert_eq!(found.component.as_str(), "api");
    assert_eq!(found.value, 901.0);
    assert!(b.gauges().is_empty(), "only the node that published them keeps metrics");
    let alert = || {
        let alerts = a.alerts().all().into_iter();
        let mut alerts = alerts.filter(|alert| alert.key == "metric_critical:a:deep queue:api");
        alerts.next()
    };
    until("the critical limit has raised an alert", || alert().is_some()).await;
    let title = "queue_depth of api on a is 901, above its critical limit of 900";
    assert_eq!(alert().unwrap().title, title);
    assert!(a.remove_threshold("deep queue") && !a.remove_threshold("deep queue"));
    let is_over = || alert().is_some_and(|alert| alert.state == AlertState::Cleared);
    until("it ends with its threshold", is_over).await;
}

#[tokio::test]
async fn an_unacknowledged_alert_is_escalated_once_per_level() {
    let lab = Lab::default();
    let start = async |name: &str, seeds: &[&Node]| {
        let builder = lab.joining(name, seeds).integration(|integration| {
            integration.enabled = true;
            integration.report_members = false;
            integration.alerting.escalate_after = Duration::from_secs(1);
        });
        builder.start().await.unwrap()
    };
    let a = start("a", &[]).await;
    let b = start("b", &[&a]).await;
    let [a, b] = linked([a, b]).await;
    let mut there = subscribe(&b, Instance::Alerts, "escalations").await;
    let raise = |kind: &str| {
        let sent = a.integration().broadcast_alert(kind, "error", "m", json!({}));
        assert!(matches!(sent, Ok(bellwether::integration::Sent::Published(_))));
    };
    raise("first_failure");
    raise("second_failure");
    let id = async |kind: &str| {
        let key = format!("{kind}:a");
        until("it is known", || b.alerts().all().iter().any(|alert| alert.key == key)).await;
        let alerts = b.alerts().all();
        alerts.into_iter().find(|alert| alert.key == key).unwrap().alert_id
    };
    let (first, second) = (id("first_failure").await, id("second_failure").await);
    b.alerts().acknowledge(&second, "ops", None, None).unwrap();
    for (from, to) in [("level1", "level2"), ("level2", "level3")] {
        let step = next_matching(&mut there, |envelope, payload| {
            assert_eq!(envelope.reporting_node(), "a", "the node that raised it escalates it");
            assert_eq!(payload["alert_id"], first.as_str());
            Some((payload["from_level"].clone(), payload["to_level"].clone()))
        });
        assert_eq!(step.await, (json!(from), json!(to)));
    }
    until("both nodes know how far it is", || {
        let level = |node: &Node| serde_json::to_value(node.alerts().one(&first).unwrap().level).unwrap();
        level(&a) == "level3" && level(&b) == "level3"
    })
    .await;
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert!(there.try_next().is_none(), "there is no level after the last");
}

#[tokio::test]
async fn a_lagging_consumer_raises_an_alert_that_clears_when_it_recovers() {
    let lab = Lab::default();
    let a = lab.builder("a").integration(|integration| integration.enabled = true);
    let a = a.instance(Instance::Events, |events| events.queue_messages = 16);
    let a = a.start().await.unwrap();
    let mut alerts = subscribe(&a, Instance::Alerts, "bus_consumer_lagging").await;
    let client = ClientInfo {
        address: "10.0.0.7:4000".to_owned(),
        user: "web".to_owned(),
        ..ClientInfo::default()
    };
    let lagging = a
        .internals()
        .subscribe_at_once(Instance::Events, [pattern("t")], Some(Arc::new(client)));
    let mut lagging = lagging.unwrap();
    // The rules count from their first sample on.
    tokio::time::sleep(Duration::from_secs(6)).await;
    for (reads_at_once, sign) in [(false, "its buffer is 100 % full"), (true, "it has lost messages")] {
        for _ in 0..100 {
            a.publish(Instance::Events, &draft("t", "x")).unwrap();
        }
        while reads_at_once && lagging.try_next().is_some() {}
        let raised = next_matching(&mut alerts, |_, payload| Some(payload.clone())).await;
        let (context, client) = (&raised["context"], "a client of web at 10.0.0.7:4000");
        assert_eq!(raised["severity"], "warning");
        assert_eq!([&context["instance"], &context["client"]], ["events", client]);
        let words = format!("a consumer of events at a reads too slowly: {sign}; client: {client}");
        assert_eq!(raised["message"], words);
        while lagging.try_next().is_some() {}
        let cleared = next_matching(&mut alerts, |_, payload| {
            Some((payload["severity"].clone(), payload["context"]["clears_key"].clone()))
        });
        assert_eq!(cleared.await, (json!("info"), json!("bus_consumer_lagging:a:events")));
    }
}
