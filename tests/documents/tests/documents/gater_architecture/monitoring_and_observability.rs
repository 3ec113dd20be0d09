//! Counters and alerts about the instances.

use std::time::Duration;

use bellwether::Instance;
use bellwether::alerts::AlertState;
use bellwether::status::{DropReason, InstanceInfo};
use serde_json::json;
use tokio::time::timeout;

use crate::lab::*;

fn info(node: &bellwether::Node, instance: Instance) -> InstanceInfo {
    node.instances().swap_remove(instance.index())
}

/// Throughput, consumer lag, failed publications, and availability.
#[tokio::test]
async fn metrics_to_track() {
    let pair = Pair::new().await;
    let mut audit = pair.subscribe(Instance::Audit, &["*"]).await;
    for _ in 0..10 {
        pair.publish(Instance::Audit, "audit_trail:user_actions", "audit_event", &json!({}));
    }
    let too_large = "x".repeat(info(&pair.a, Instance::Audit).max_payload_bytes + 1);
    let draft = bellwether::Draft::new(topic("audit_trail:user_actions"), "audit_event").text(too_large);
    assert!(pair.a.publish(Instance::Audit, &draft).is_err());

    until("all have arrived", || info(&pair.b, Instance::Audit).received == 10).await;
    let (there, here) = (info(&pair.b, Instance::Audit), info(&pair.a, Instance::Audit));
    assert_eq!((here.published, here.forwarded), (10, 10), "throughput");
    assert_eq!(here.dropped[DropReason::Refused.name()], 1, "a failed publication");
    assert_eq!((there.delivered, there.queue_messages), (0, 10), "consumer lag");
    for _ in 0..10 {
        next(&mut audit).await;
    }
    let there = info(&pair.b, Instance::Audit);
    assert_eq!((there.delivered, there.queue_messages), (10, 0), "no lag");
    let idle = info(&pair.b, Instance::Events);
    assert_eq!((idle.received, idle.delivered, idle.subscriptions), (0, 0, 0));
    // The nodes are ready, and the subscription is live on both.
    assert!(pair.a.readiness().ready && pair.b.readiness().ready);
    assert!(pair.b.internals().became_live(&audit).await.is_complete());
}

/// Too many failed publications result in an alert. The node checks every five seconds.
#[tokio::test]
async fn alerting() {
    let pair = Pair::new().await;
    let mut alerts = pair.subscribe(Instance::Alerts, &["bus_publications_failed"]).await;
    let too_large = "x".repeat(info(&pair.a, Instance::Audit).max_payload_bytes + 1);
    let draft = bellwether::Draft::new(topic("audit_trail:user_actions"), "audit_event").text(too_large);
    // Failures before the first check do not count, so publish until the alert arrives.
    let alert = loop {
        for _ in 0..20 {
            assert!(pair.a.publish(Instance::Audit, &draft).is_err());
        }
        let receiving = receive_typed(&mut alerts, "bus_publications_failed", "system_alert");
        if let Ok(alert) = timeout(Duration::from_millis(200), receiving).await {
            break alert;
        }
    };
    alert.assert_has(json!({"alert_type": "bus_publications_failed", "severity": "error", "requires_ack": true}));
    alert["context"].assert_has(json!({"instance": "audit"}));
    assert!(
        alert["context"]["value"].as_f64() >= alert["context"]["limit"].as_f64(),
        "{alert}"
    );
    let known = || {
        pair.b
            .alerts()
            .open()
            .into_iter()
            .find(|open| open.key == "bus_publications_failed:a:audit")
    };
    until("it is open on every node", || known().is_some()).await;
    assert_eq!(known().unwrap().state, AlertState::Open);
}
