//! Monitoring across nodes: failures on several hosts, absent workers, the settings of stores, and subsystems.

use std::time::Duration;

use bellwether::config::{IntegrationSettings, StoreMonitoring};
use bellwether::subscription_health::{HealthEvent, HealthState};
use bellwether::work::{GroupName, GroupSettings};
use bellwether::{Instance, Node};
use bellwether_tests::deadline::{soon, until};
use bellwether_tests::embedded::*;
use serde_json::json;

const LONG: Duration = Duration::from_secs(20);

async fn start(lab: &Lab, name: &str, seeds: &[&Node], change: impl Fn(&mut IntegrationSettings)) -> Node {
    let builder = lab.joining(name, seeds).integration(|settings| {
        (settings.enabled, settings.report_health) = (true, false);
        change(settings);
    });
    builder.start().await.unwrap()
}

async fn three(lab: &Lab, change: impl Fn(&mut IntegrationSettings)) -> [Node; 3] {
    let a = start(lab, "a", &[], &change).await;
    let (b, c) = (
        start(lab, "b", &[&a], &change).await,
        start(lab, "c", &[&a], &change).await,
    );
    linked([a, b, c]).await
}

/// Waits until all these nodes have an open alert with this key about exactly these nodes, or none.
async fn until_about(nodes: &[&Node], key: &str, expected: &[&str]) {
    let agrees = |node: &&Node| {
        let open = node.alerts().open();
        let about = open
            .iter()
            .filter(|alert| alert.key == key)
            .flat_map(|alert| alert.unrecovered_nodes());
        about.eq(expected.iter().copied())
    };
    until(&format!("{key} is about {expected:?}"), || nodes.iter().all(agrees)).await;
}

#[tokio::test]
async fn a_store_that_fails_on_two_hosts_has_an_alert_until_both_have_recovered() {
    const KEY: &str = "store_failure:orders";
    let lab = Lab::default();
    let [a, b, c] = three(&lab, |_| {}).await;
    let report = |node: &Node, alert_type: &str, severity: &str| {
        let context = json!({"store_id": "orders"});
        node.integration()
            .broadcast_alert(alert_type, severity, "m", context)
            .unwrap();
    };
    report(&a, "store_failure", "critical");
    until_about(&[&a, &b, &c], KEY, &["a"]).await;
    report(&b, "store_failure", "critical");
    until_about(&[&a, &b, &c], KEY, &["a", "b"]).await;
    report(&a, "store_recovered", "info");
    until_about(&[&a, &b, &c], KEY, &["b"]).await;
    assert_eq!(Vec::from_iter(c.problems().keys().map(|node| node.as_str())), ["b"]);

    // Its messages are gone with it, so a new node has them only from the others.
    a.shutdown().await;
    let d = start(&lab, "d", &[&b], |_| {}).await;
    until_about(&[&d], KEY, &["b"]).await;
    report(&b, "store_recovered", "info");
    until_about(&[&b, &c, &d], KEY, &[]).await;
}

#[tokio::test]
async fn jobs_without_a_worker_raise_an_alert_until_a_worker_is_back_or_the_group_is_gone() {
    const KEY: &str = "workers_absent:mail";
    let lab = Lab::default();
    let [a, b, c] = three(&lab, |settings| {
        settings.alerting.absent_after = Duration::from_millis(600)
    })
    .await;
    let [mail, unused] = ["mail", "unused"].map(|name| GroupName::new(name).unwrap());
    for group in [&unused, &mail] {
        a.set_group(group, GroupSettings::new(Instance::Events, [pattern(group.as_str())]))
            .unwrap();
    }
    until("b knows the group", || b.group(&mail).is_some()).await;
    let publish = || a.publish(Instance::Events, &draft("mail", "x")).unwrap();
    let work_once = async || {
        let mut worker = b.work(&mail).unwrap();
        soon("a job", worker.next())
            .await
            .unwrap()
            .done_confirmed()
            .await
            .unwrap();
    };
    publish();
    work_once().await;
    publish();
    let is_error = |node: &Node| {
        node.alerts()
            .open()
            .iter()
            .any(|alert| alert.key == KEY && alert.requires_ack)
    };
    until("the alert is raised", || is_error(&c)).await;
    assert!(!c.alerts().is_raised("workers_absent:unused"));
    work_once().await;
    until_about(&[&a, &b, &c], KEY, &[]).await;

    publish();
    until_about(&[&a, &b, &c], KEY, &["a"]).await;
    c.delete_group(&mail);
    until_about(&[&a, &b, &c], KEY, &[]).await;
}

#[tokio::test]
async fn the_loss_of_a_worker_that_never_had_a_job_is_an_error() {
    let lab = Lab::default();
    let [a, b, _c] = three(&lab, |settings| {
        settings.alerting.absent_after = Duration::from_millis(600)
    })
    .await;
    let idle = GroupName::new("idle").unwrap();
    a.set_group(&idle, GroupSettings::new(Instance::Events, [pattern("idle")]))
        .unwrap();
    until("b knows the group", || b.group(&idle).is_some()).await;
    let worker = b.work(&idle).unwrap();
    until("a knows of the worker", || a.internals().has_had_worker(&idle)).await;
    drop(worker);
    a.publish(Instance::Events, &draft("idle", "x")).unwrap();
    until("the alert is an error", || {
        let mut open = a.alerts().open().into_iter();
        open.any(|alert| alert.key == "workers_absent:idle" && alert.requires_ack)
    })
    .await;
}

#[tokio::test]
async fn a_store_is_monitored_by_its_configured_or_published_settings_on_every_node() {
    let lab = Lab::default();
    let settings = |json: &str| serde_json::from_str::<StoreMonitoring>(json).unwrap();
    let nodes = three(&lab, |integration| {
        let stores = [
            ("strict", r#"{"unhealthy_threshold":1}"#),
            ("off", r#"{"enabled":false}"#),
        ];
        integration.store_monitoring = stores.map(|(store, json)| (store.to_owned(), settings(json))).into();
    })
    .await;
    let publish = |store: &str, json: &str| {
        let draft = json_draft(
            &format!("health_monitoring:{store}"),
            "health_monitoring_configured",
            json,
        );
        nodes[0].publish(Instance::Health, &draft).unwrap();
    };
    publish("usual", r#"{"unhealthy_threshold":1,"open_ms":0}"#);
    publish(
        "published",
        r#"{"unhealthy_threshold":1,"circuit_breaker_enabled":false}"#,
    );
    for store in ["off", "strict", "published", "usual"] {
        let health = nodes[0].subscription_health();
        health
            .report(store, "billing", HealthEvent::EventDeliveryFailed, json!({}))
            .unwrap();
    }
    for node in &nodes {
        let state = |store| {
            node.subscription_health()
                .record(store, "billing")
                .map(|record| record.current_status)
        };
        until("the events have arrived", || state("usual").is_some()).await;
        let expected = [
            None,
            Some(HealthState::Failed),
            Some(HealthState::Failed),
            Some(HealthState::Degraded),
        ];
        assert_eq!(["off", "strict", "published", "usual"].map(state), expected);
        until("the settings have arrived", || {
            !node
                .internals()
                .health_monitoring_of("published")
                .circuit_breaker_enabled
        })
        .await;
    }
    publish("published", r#"{"enabled":false,"check_interval_ms":100}"#);
    until("it is forgotten", || {
        nodes[2].subscription_health().names("published").is_empty()
    })
    .await;
}

#[tokio::test]
async fn a_subsystem_is_ready_for_all_nodes_after_a_restart_too_but_not_without_its_node() {
    let lab = Lab::default();
    let [a, b, c] = three(&lab, |_| {}).await;
    let report = |node: &Node, name: &str, event: &str| {
        node.integration().broadcast_system_lifecycle(event, name, "1").unwrap();
    };
    let missing = async |node: &Node| {
        node.subsystems()
            .until_ready(&["db", "cache"], Duration::ZERO)
            .await
            .unwrap_err()
            .names
    };
    report(&a, "db", "ready");
    report(&b, "cache", "failed");
    until("c knows both", || c.subsystems().list().len() == 2).await;
    assert_eq!(missing(&c).await, ["cache"]);
    report(&b, "cache", "ready");
    c.subsystems().until_ready(&["db", "cache@b"], LONG).await.unwrap();

    a.shutdown().await;
    until("a is gone", || c.subsystems().list().len() == 1).await;
    assert_eq!(missing(&c).await, ["db"]);
    drop(a);
    let a = start(&lab, "a", &[&b], |_| {}).await;
    a.subsystems().until_ready(&["db@a", "cache"], LONG).await.unwrap();
}
