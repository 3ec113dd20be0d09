//! The log bridge across nodes: records arrive on other nodes, and published filters apply to all.

use std::num::NonZeroU32;
use std::time::Duration;

use bellwether::catalogue::Message;
use bellwether::catalogue::families::logging::{LogEntry, LogFilter, LogLevel, LogRotation, LogSummary};
use bellwether::config::InstanceSettings;
use bellwether::integration::Sent;
use bellwether::log_bridge::{AttachError, LogBridge, LogBridgeSettings, LogRule, RuleAction, RuleBy};
use bellwether::{Delivery, Instance, Node, Subscription};
use bellwether_tests::deadline::until;
use bellwether_tests::embedded::*;
use serde_json::json;
use tracing::dispatcher::with_default;
use tracing::{Dispatch, error, info, warn};
use tracing_subscriber::prelude::*;

/// Stands for a program: the dispatcher for its log records, and its bridge.
fn program(change: impl FnOnce(&mut LogBridgeSettings)) -> (Dispatch, LogBridge) {
    let mut settings = LogBridgeSettings::default();
    change(&mut settings);
    let (layer, bridge) = LogBridge::new(settings);
    (Dispatch::new(tracing_subscriber::registry().with(layer)), bridge)
}

async fn pair() -> (Lab, Node, Node) {
    let lab = Lab::default();
    let [a, b] = lab.two_embedded().await;
    a.integration().enable();
    b.integration().enable();
    (lab, a, b)
}

async fn next_entry(subscription: &mut Subscription) -> LogEntry {
    LogEntry::read(next_message(subscription).await.payload()).unwrap()
}

#[tokio::test]
async fn log_records_reach_another_node_by_service_and_level_and_as_log_entry() {
    let (_lab, a, b) = pair().await;
    let (logs, bridge) = program(|settings| settings.service = Some("shop".to_owned()));
    with_default(&logs, || info!(target: "shop::start", "before the node"));
    let mut errors = subscribe(&b, Instance::Logging, "logs:shop:error").await;
    let mut all = subscribe(&b, Instance::Logging, "log_entry").await;
    bridge.attach(&a).unwrap();
    assert_eq!(next_entry(&mut all).await.message, "before the node");
    with_default(&logs, || {
        info!(target: "shop", "well");
        error!(target: "shop::pay", order = 42, "not well");
    });
    let envelope = next_message(&mut errors).await;
    assert_eq!(envelope.topic(), "logs:shop:error");
    assert_eq!(envelope.head().event, "log_entry");
    assert_eq!(envelope.originating_node(), "a");
    let entry = LogEntry::read(envelope.payload()).unwrap();
    assert_eq!((entry.level, entry.message.as_str()), (LogLevel::Error, "not well"));
    assert_eq!(entry.module.as_str(), "shop::pay");
    assert_eq!(entry.metadata["order"], 42);
    assert!(entry.log_id.is_some() && entry.timestamp.is_some());
    assert_eq!(next_entry(&mut all).await.message, "well");
    assert_eq!(next_entry(&mut all).await.message, "not well");
    assert_eq!(bridge.counts().published, 3);
}

#[tokio::test]
async fn the_service_defaults_to_the_node_and_records_keep_their_time() {
    let (_lab, a, b) = pair().await;
    let (logs, bridge) = program(|_| {});
    let mut there = subscribe(&b, Instance::Logging, "logs:a:warn").await;
    with_default(&logs, || warn!(target: "shop", "early"));
    tokio::time::sleep(Duration::from_millis(300)).await;
    let attached = a.stamp().now;
    bridge.attach(&a).unwrap();
    let logged = next_entry(&mut there).await.timestamp.unwrap();
    let early = attached.as_millis() - logged.as_millis();
    assert!((250..5000).contains(&early), "{early} ms before it was attached");
    let (_logs, other) = program(|settings| settings.service = Some("x".repeat(300)));
    assert!(matches!(other.attach(&a), Err(AttachError::Service(_))));
}

#[tokio::test]
async fn a_published_filter_applies_on_all_nodes_until_it_is_removed() {
    let (_lab, a, b) = pair().await;
    let (a_logs, a_bridge) = program(|_| {});
    let (b_logs, b_bridge) = program(|_| {});
    a_bridge.attach(&a).unwrap();
    // Published before the other bridge subscribes, and kept for it.
    let filter = LogFilter::new("module", "noise", "exclude").filter_id("quiet");
    b.publish_typed(&filter, None).unwrap();
    b_bridge.attach(&b).unwrap();
    let expected = LogRule {
        id: "quiet".to_owned(),
        by: RuleBy::Module,
        value: "noise".to_owned(),
        action: RuleAction::Exclude,
        enabled: true,
    };
    for bridge in [&a_bridge, &b_bridge] {
        until("the filter is there", || bridge.filters() == [expected.clone()]).await;
    }
    let mut there = subscribe(&a, Instance::Logging, "log_entry").await;
    for (logs, name) in [(&a_logs, "a"), (&b_logs, "b")] {
        with_default(logs, || {
            error!(target: "noise::inner", "silenced");
            info!(target: "noises", "entry of {name}");
        });
        assert_eq!(next_entry(&mut there).await.message, format!("entry of {name}"));
    }
    assert_eq!(a_bridge.counts().excluded, 1);
    b.publish_typed(&filter.enabled(false), None).unwrap();
    for bridge in [&a_bridge, &b_bridge] {
        until("the filter is gone", || bridge.filters().is_empty()).await;
    }
    with_default(&a_logs, || error!(target: "noise::inner", "again"));
    assert_eq!(next_entry(&mut there).await.message, "again");
}

#[tokio::test]
async fn a_later_node_applies_the_filters_of_a_node_that_is_gone_and_no_link_opens_a_second_lane() {
    let (lab, a, b) = pair().await;
    let (_a_logs, a_bridge) = program(|_| {});
    a_bridge.attach(&a).unwrap();
    let filter = LogFilter::new("module", "noise", "exclude");
    b.publish_typed(&filter, None).unwrap();
    until("the filter is there", || a_bridge.filters().len() == 1).await;
    b.shutdown().await;
    let c = lab.start("c", &[&a]).await;
    c.integration().enable();
    let (_c_logs, c_bridge) = program(|_| {});
    c_bridge.attach(&c).unwrap();
    until("it is there too", || c_bridge.filters() == a_bridge.filters()).await;
    for node in [&a, &c] {
        let lanes = node.links().into_iter().flat_map(|link| link.lanes);
        let lanes: Vec<&str> = lanes.map(|lane| lane.lane.name()).collect();
        assert_eq!(lanes, ["urgent"], "of {}", node.id());
    }
}

#[tokio::test]
async fn filters_and_their_removal_outlast_a_stop_of_all_nodes() {
    let (lab, a, b) = pair().await;
    let (_logs, bridge) = program(|_| {});
    bridge.attach(&a).unwrap();
    let filter = |id: &str| LogFilter::new("module", id, "exclude").filter_id(id);
    let ids = |bridge: &LogBridge| Vec::from_iter(bridge.filters().into_iter().map(|rule| rule.id));
    for id in ["kept", "removed"] {
        b.publish_typed(&filter(id), None).unwrap();
    }
    until("both are there", || ids(&bridge) == ["kept", "removed"]).await;
    b.shutdown().await;
    a.publish_typed(&filter("removed").enabled(false), None).unwrap();
    a.shutdown().await;

    let b = lab.start("b", &[]).await;
    b.integration().enable();
    let (_logs, bridge) = program(|_| {});
    bridge.attach(&b).unwrap();
    until("b has its filters", || ids(&bridge) == ["kept", "removed"]).await;
    let a = lab.start("a", &[&b]).await;
    a.integration().enable();
    until("b learns of the removal", || ids(&bridge) == ["kept"]).await;
}

#[tokio::test]
async fn an_invalid_filter_is_ignored_and_the_next_one_applied() {
    let (_lab, a, b) = pair().await;
    let (_logs, bridge) = program(|_| {});
    bridge.attach(&a).unwrap();
    let without_rate = LogFilter::new("module", "x", "rate_limit");
    assert!(b.publish_typed(&without_rate, None).is_err());
    let raw = serde_json::to_string(&without_rate).unwrap();
    let raw = json_draft("log_filters", LogFilter::TYPE.tag, raw);
    b.publish(Instance::Logging, &raw).unwrap();
    b.publish(Instance::Logging, &draft("log_filters", "no json")).unwrap();
    let limit = without_rate.metadata(json!({"per_second": 5}));
    b.publish_typed(&limit, None).unwrap();
    until("the filter is there", || bridge.filters().len() == 1).await;
    let per_second = NonZeroU32::new(5).unwrap();
    assert_eq!(bridge.filters()[0].action, RuleAction::RateLimit { per_second });
}

#[tokio::test]
async fn a_summary_counts_all_records() {
    let (_lab, a, b) = pair().await;
    let (logs, bridge) = program(|settings| {
        settings.summary_interval = Duration::from_secs(1);
        settings.burst = NonZeroU32::MIN;
        settings.per_second = NonZeroU32::MIN;
    });
    let mut there = subscribe(&b, Instance::Logging, "log_summary").await;
    with_default(&logs, || {
        info!(target: "shop", "well");
        for _ in 0..3 {
            error!(target: "shop", "timeout");
        }
    });
    bridge.attach(&a).unwrap();
    let envelope = next_message(&mut there).await;
    assert_eq!(envelope.head().event, "log_summary");
    let summary = LogSummary::read(envelope.payload()).unwrap();
    assert_eq!((summary.log_counts["info"], summary.log_counts["error"]), (1, 3));
    assert_eq!(summary.total_logs, Some(4));
    assert_eq!(summary.top_errors[0]["message"], "timeout");
    assert_eq!(summary.top_errors[0]["count"], 3);
    assert!(summary.error_rate > 0.0);
    assert_eq!(summary.nodes_reporting.unwrap(), ["a".into()]);
}

#[tokio::test]
async fn omitted_records_are_reported() {
    let (_lab, a, b) = pair().await;
    let (logs, bridge) = program(|settings| settings.burst = NonZeroU32::new(2000).unwrap());
    let mut there = subscribe(&b, Instance::Logging, "logs:a:warn").await;
    bridge.attach(&a).unwrap();
    // No record leaves the buffer meanwhile, because the tasks run on this thread.
    with_default(&logs, || (0..1034).for_each(|number| info!(target: "shop", "{number}")));
    let entry = next_entry(&mut there).await;
    assert_eq!(entry.message, "10 records were left out");
    assert_eq!(entry.metadata["queue_full"], 10);
    assert_eq!(entry.metadata["rate_limited"], 0);
    until("the others are published", || bridge.counts().published == 1024 + 1).await;
}

#[tokio::test]
async fn when_disabled_nothing_is_published_and_buffered_records_are_dropped() {
    let (_lab, a, b) = pair().await;
    let (logs, bridge) = program(|_| {});
    let mut there = subscribe(&b, Instance::Logging, "log_entry").await;
    with_default(&logs, || info!(target: "shop", "waited"));
    a.integration().disable();
    bridge.attach(&a).unwrap();
    until("it is dropped", || bridge.counts().switched_off == 1).await;
    with_default(&logs, || info!(target: "shop", "switched off"));
    assert_eq!(bridge.counts().switched_off, 2);
    let rotated = bridge.rotated("application", "app.log.1", "app.log", None, None);
    assert_eq!(rotated.unwrap(), Sent::Disabled);
    a.integration().enable();
    with_default(&logs, || info!(target: "shop", "switched on"));
    assert_eq!(next_entry(&mut there).await.message, "switched on");
    assert_eq!(bridge.counts().published, 1);
}

#[tokio::test]
async fn records_that_cannot_be_published_are_counted_and_cause_no_others() {
    let lab = Lab::default();
    let small = |logging: &mut InstanceSettings| logging.max_payload_bytes = 64;
    let node = lab.without_secret("a").instance(Instance::Logging, small);
    let node = node.start().await.unwrap();
    node.integration().enable();
    let (logs, bridge) = program(|_| {});
    let _default = tracing::dispatcher::set_default(&logs);
    bridge.attach(&node).unwrap();
    warn!(target: "shop", "too large");
    until("it is refused", || bridge.counts().failed == 1).await;
    tokio::time::sleep(Duration::from_millis(2200)).await;
    assert_eq!((bridge.counts().failed, bridge.counts().published), (1, 0));
}

#[tokio::test]
async fn a_log_rotation_is_reported_and_a_flush_publishes_buffered_records() {
    let (_lab, a, b) = pair().await;
    let (logs, bridge) = program(|_| {});
    let mut rotations = subscribe(&b, Instance::Logging, "log_rotations").await;
    let mut entries = subscribe(&b, Instance::Logging, "log_entry").await;
    bridge.attach(&a).unwrap();
    assert_eq!(bridge.attach(&a), Err(AttachError::Attached));
    let rotated = bridge.rotated("application", "app.log.1", "app.log", Some(10), Some(2));
    rotated.unwrap();
    let envelope = next_message(&mut rotations).await;
    let rotation = LogRotation::read(envelope.payload()).unwrap();
    assert_eq!(
        (envelope.head().event, rotation.old_file.as_str()),
        ("log_rotation", "app.log.1")
    );
    assert_eq!((rotation.file_size, rotation.entries_count), (Some(10), Some(2)));
    with_default(&logs, || (0..100).for_each(|number| info!(target: "shop", "{number}")));
    bridge.flush();
    a.shutdown().await;
    for number in 0..100 {
        assert_eq!(next_entry(&mut entries).await.message, number.to_string());
    }
    let ended = next_delivery(&mut entries).await;
    assert!(matches!(ended, Delivery::EpochEnded(_)), "{ended:?}");
    bridge.attach(&b).unwrap();
    with_default(&logs, || info!(target: "shop", "on another node"));
    assert_eq!(next_message(&mut entries).await.reporting_node(), "b");
}
