//! Applying a changed configuration to a running node.

use std::time::Duration;

use bellwether::metrics::{ThresholdKind, ThresholdRule};
use bellwether::{Delivery, Instance, Node, PublishError};
use bellwether_tests::deadline::soon;
use bellwether_tests::embedded::*;
use tokio::time::timeout;

#[tokio::test]
async fn new_limits_apply_to_open_subscriptions() {
    let lab = Lab::default();
    let old = lab.config("a");
    let node = Node::start(old.clone()).await.unwrap();
    let mut slow = subscribe(&node, Instance::Events, "*").await;
    let mut new = old.clone();
    let events = &mut new.instances[Instance::Events.index()];
    events.queue_messages = 2;
    events.max_payload_bytes = 3;
    node.take_over(&old, &new);
    assert_eq!(node.max_payload_bytes(Instance::Events), 3);
    let refused = node.publish(Instance::Events, &draft("t", "long"));
    assert!(matches!(refused, Err(PublishError::Draft(_))), "{refused:?}");
    for n in 1..=5 {
        node.publish(Instance::Events, &draft("t", &n.to_string())).unwrap();
    }
    let first = slow.next().await.unwrap();
    let is_gap = matches!(&first, Delivery::Gap(gap) if gap.count == 3 && gap.exact);
    assert!(is_gap, "{first:?}");
    let info = node.instances().swap_remove(Instance::Events.index());
    assert_eq!((info.queue_limit_messages, info.max_payload_bytes), (2, 3));
    node.shutdown().await;
}

#[tokio::test]
async fn reporters_use_the_new_settings() {
    let lab = Lab::default();
    let old = lab.config("a");
    let node = Node::start(old.clone()).await.unwrap();
    let mut metrics = subscribe(&node, Instance::Metrics, "*").await;
    let mut new = old.clone();
    new.integration.enabled = true;
    new.integration.report_health = false;
    new.integration.metrics_interval = Duration::from_millis(100);
    node.take_over(&old, &new);
    // With the old settings the integration is disabled, and the first report would follow after a minute.
    let reported = async {
        loop {
            node.publish(Instance::Events, &draft("t", "x")).unwrap();
            if let Ok(delivery) = timeout(Duration::from_millis(50), metrics.next()).await {
                return delivery.unwrap();
            }
        }
    };
    let delivery = soon("metrics are reported", reported).await;
    assert!(matches!(delivery, Delivery::Message(_)), "{delivery:?}");
    assert_eq!(node.integration().status().metrics_broadcast_interval, 100);

    // A change made at run time stays unless the configuration changes the same setting.
    node.integration().disable();
    let mut newer = new.clone();
    newer.integration.metrics_interval = Duration::from_millis(200);
    node.take_over(&new, &newer);
    assert!(!node.integration().enabled());
    node.shutdown().await;
}

#[tokio::test]
async fn thresholds_of_the_file_change_and_those_added_at_run_time_stay() {
    let lab = Lab::default();
    let rule = |id: &str, warning: f64| {
        let mut rule = ThresholdRule::new(id, "m", ThresholdKind::Max);
        rule.warning = Some(warning);
        rule
    };
    let mut old = lab.config("a");
    old.integration.thresholds = vec![rule("goes", 1.0), rule("changes", 1.0), rule("stays", 1.0)];
    let node = Node::start(old.clone()).await.unwrap();
    node.add_threshold(rule("by hand", 1.0)).unwrap();
    // Changed at run time, but not in the file.
    node.add_threshold(rule("stays", 7.0)).unwrap();
    let mut new = old.clone();
    new.integration.thresholds = vec![rule("changes", 2.0), rule("stays", 1.0), rule("comes", 1.0)];
    node.take_over(&old, &new);
    let rules = node.thresholds();
    let found = rules.iter().map(|rule| (rule.id.as_str(), rule.warning.unwrap()));
    let expected = [("by hand", 1.0), ("changes", 2.0), ("comes", 1.0), ("stays", 7.0)];
    assert!(found.eq(expected), "{rules:?}");
    node.shutdown().await;
}
