//! Broadcasts, typed messages and the spellings of topics, across nodes.

use bellwether::catalogue::families::health::{NodeHealth, NodeStatus};
use bellwether::catalogue::{Broadcast, Message};
use bellwether::config::IntegrationSettings;
use bellwether::integration::Sent;
use bellwether::{Instance, Node, ReplayFrom, Topic};
use bellwether_tests::embedded::*;
use bellwether_tests::json::AssertHas;
use bellwether_tests::table::rows;
use serde_json::{Value, json};

async fn pair() -> (Lab, Node, Node) {
    let lab = Lab::default();
    // Only the test itself publishes.
    let silent = |integration: &mut IntegrationSettings| {
        integration.report_system = false;
        integration.report_health = false;
        integration.report_metrics = false;
        integration.report_members = false;
    };
    let a = lab.builder("a").integration(silent).start().await.unwrap();
    let b = lab.start("b", &[&a]).await;
    let [a, b] = linked([a, b]).await;
    a.integration().enable();
    (lab, a, b)
}

#[tokio::test]
async fn every_broadcast_reaches_its_topic_on_another_node() {
    let (_lab, a, b) = pair().await;
    let integration = a.integration();
    let details = || json!({"store_id": "main"});
    for published in [
        integration.broadcast_system_lifecycle("started", "ex_esdb", "0.8.0"),
        integration.broadcast_system_config("store", json!({"enabled": true})),
        integration.broadcast_store_health("main", "khepri_store", "healthy", details),
        integration.broadcast_health_update("store_worker", "degraded", details),
        integration.broadcast_cluster_health(&["a", "b"], &["c"], "node_down"),
        integration.broadcast_metrics("persistence", json!({"operations_count": 1000})),
        integration.broadcast_alert("node_failure", "critical", "Node down", details),
        integration.broadcast_audit_event("data_change", "admin", "s1", "delete", json!({})),
        integration.broadcast_lifecycle_event("started", "worker_1", json!({"component": "core"})),
        integration.broadcast_diagnostic("trace", "store", json!({"queue": 1})),
    ] {
        published.unwrap();
    }
    let expected = r#"
        system      | lifecycle         | system_lifecycle_event   | {"event":"started","version":"0.8.0"}
        system      | config            | system_config_changed    | {"component":"store","changes":{"enabled":true}}
        health      | main:health       | component_health_updated | {"component":"khepri_store","status":"healthy"}
        health      | component_health  | component_health_updated | {"component":"store_worker","status":"degraded"}
        health      | cluster:health    | cluster_health_updated   | {"nodes":["a","b"],"unhealthy_nodes":["c"]}
        metrics     | persistence       | performance_metric       | {"component":"persistence","value":1000}
        alerts      | node_failure      | system_alert             | {"severity":"critical","title":"Node down"}
        audit       | data_changes      | data_change              | {"user_id":"admin","resource_id":"s1"}
        lifecycle   | process_lifecycle | process_lifecycle_event  | {"event":"started","pid":"worker_1"}
        diagnostics | diagnostics       | debug_trace              | {"component":"store","operation":"trace"}
    "#;
    for [instance, topic, tag, fields] in rows(expected) {
        let instance = instance.parse().unwrap();
        let replayed = b.subscribe_from(instance, [pattern(topic)], ReplayFrom::Earliest);
        let (envelope, payload) = next_json(&mut replayed.await.unwrap().0).await;
        assert_eq!((envelope.topic(), envelope.head().event), (topic, tag));
        assert_eq!(envelope.reporting_node(), "a");
        assert!(payload["timestamp"].is_string(), "{topic}");
        payload.assert_has(serde_json::from_str(fields).unwrap());
    }
    assert_eq!(integration.status().published, 10);
}

#[tokio::test]
async fn alternative_spellings_of_a_topic_are_equivalent() {
    let (_lab, a, b) = pair().await;
    for (instance, spellings, name) in [
        (Instance::Health, ["cluster_health", "cluster:health"], "cluster:health"),
        (Instance::Health, ["store_health:main", "main:health"], "main:health"),
        (Instance::Audit, ["data_change", "data_changes"], "data_changes"),
    ] {
        for subscribed in spellings {
            let mut there = subscribe(&b, instance, subscribed).await;
            for published in spellings {
                a.publish(instance, &draft(published, published)).unwrap();
            }
            for published in spellings {
                let envelope = next_message(&mut there).await;
                assert_eq!((envelope.topic(), envelope.payload()), (name, published.as_bytes()));
            }
            a.publish(instance, &draft(name, "the next")).unwrap();
            assert_eq!(next_text(&mut there).await, "the next", "nothing came twice");
        }
    }
    let mut performance = subscribe(&b, Instance::Metrics, "performance").await;
    let sent = a
        .integration()
        .broadcast_metrics("persistence", json!({"operations_count": 7}));
    sent.unwrap();
    assert_eq!(next_json(&mut performance).await.1["value"], 7);
    let asked = Topic::new("cluster_health").unwrap();
    let _there = subscribe(&b, Instance::Health, "cluster:health").await;
    let local = b.subscribers(Some(Instance::Health), Some(&asked));
    assert_eq!(local.iter().filter(|subscriber| subscriber.node == *b.id()).count(), 1);
}

#[tokio::test]
async fn when_disabled_nothing_is_built_or_published() {
    let (_lab, a, b) = pair().await;
    let mut there = subscribe(&b, Instance::Health, "component_health").await;
    let integration = a.integration();
    integration.disable();
    let never = || -> Value { panic!("details were built while the integration is disabled") };
    let sent = integration.broadcast_health_update("c", "no such status", never);
    assert_eq!(sent.unwrap(), Sent::Disabled);
    let batch = integration.broadcast_batch([Broadcast::HealthUpdate {
        component: "c".into(),
        status: "healthy".into(),
        details: Default::default(),
    }]);
    assert!(batch.disabled && (batch.success, batch.errors) == (0, 0), "{batch:?}");
    assert!(!b.integration().enabled(), "it is disabled by default");
    integration.enable();
    let sent = integration.broadcast_health_update("c", "healthy", json!({"n": 1}));
    sent.unwrap();
    assert_eq!(next_json(&mut there).await.1["details"]["n"], 1);
}

#[tokio::test]
async fn a_failed_broadcast_is_counted_and_does_not_stop_its_batch() {
    let (_lab, a, _b) = pair().await;
    let update = |status: &str| Broadcast::HealthUpdate {
        component: "c".into(),
        status: status.into(),
        details: Default::default(),
    };
    let batch = ["healthy", "splendid", "degraded"].map(update);
    let counts = a.integration().broadcast_batch(batch);
    assert_eq!((counts.success, counts.errors), (2, 1));
    let status = a.integration().status();
    assert_eq!((status.published, status.failed), (2, 1));
    let err = a.integration().broadcast(update("splendid")).unwrap_err();
    let expected = "`status` must be one of healthy, degraded, unhealthy, unknown, not \"splendid\"";
    assert_eq!(err.to_string(), expected);
}

#[tokio::test]
async fn a_typed_message_arrives_complete_and_names_its_originating_node() {
    let (_lab, a, b) = pair().await;
    a.integration().disable();
    let mut there = subscribe(&b, Instance::Health, "node_health").await;
    let health = NodeHealth::new("store-7", NodeStatus::Degraded)
        .memory_usage(81.5)
        .reporting_node("a");
    a.publish_typed(&health, None).unwrap();
    let envelope = next_message(&mut there).await;
    assert_eq!(envelope.originating_node(), "store-7");
    assert_eq!(envelope.reporting_node(), "a");
    let read = NodeHealth::read(envelope.payload()).unwrap();
    assert_eq!((read.status, read.memory_usage), (NodeStatus::Degraded, Some(81.5)));
    assert!(a.publish_typed(&NodeHealth::new("", "healthy"), None).is_err());
    let elsewhere = Topic::new("main:health").unwrap();
    let mut main = subscribe(&b, Instance::Health, "main:health").await;
    a.publish_typed(&health, Some(elsewhere)).unwrap();
    assert_eq!(next_message(&mut main).await.topic(), "main:health");
}

/// Publishes 10,000 messages per second, and a broadcast with every tenth, while the integration is switched every 20
/// ms.
#[tokio::test]
async fn switching_the_integration_under_load_loses_no_messages() {
    /// All of them fit into a subscription's buffer.
    const MESSAGES: u64 = 16_000;
    let (_lab, a, b) = pair().await;
    let mut events = subscribe(&b, Instance::Events, "t").await;
    let mut health = subscribe(&b, Instance::Health, "component_health").await;
    let integration = a.integration();
    let mut expected = Vec::new();
    let mut ticks = tokio::time::interval(std::time::Duration::from_millis(1));
    for n in 0..MESSAGES {
        if n % 10 == 0 {
            ticks.tick().await;
            match (n / 200) % 2 {
                0 => integration.enable(),
                _ => integration.disable(),
            }
            let sent = integration.broadcast_health_update("c", "healthy", || json!({"n": n}));
            let is_published = matches!(sent.unwrap(), Sent::Published(_));
            assert_eq!(is_published, integration.enabled(), "{n}");
            if integration.enabled() {
                expected.push(n);
            }
        }
        a.publish(Instance::Events, &draft("t", "x")).unwrap();
    }
    for seq in 1..=MESSAGES {
        assert_eq!(next_message(&mut events).await.seq(), seq);
    }
    assert_eq!(expected.len() as u64, MESSAGES / 20);
    for n in expected {
        assert_eq!(next_json(&mut health).await.1["details"]["n"], n);
    }
}

#[tokio::test]
async fn metadata_can_include_the_cluster_context_and_the_self_check_passes() {
    let (_lab, a, b) = pair().await;
    let metadata = a.with_cluster_context(|| json!({"store_id": "main"}));
    let expected = json!({
        "node_name": "a", "connected_nodes": ["b"], "cluster_size": 2, "node_type": "bellwether_node",
    });
    assert_eq!(metadata["cluster_context"], expected);
    assert_eq!(metadata["store_id"], "main");
    let own = b.with_cluster_context(json!({"cluster_context": "mine"}));
    assert_eq!(own["cluster_context"], "mine");
    let check = serde_json::to_value(a.integration().validate_messaging_compatibility()).unwrap();
    let expected = json!({
        "operational_helpers": true, "gater_integration": true, "node_consistency": true, "timestamp_precision": true,
    });
    assert_eq!(check, expected);
    // The self-check publishes nothing.
    assert_eq!(a.integration().status().published, 0);
}
