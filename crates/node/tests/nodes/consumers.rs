//! Subscriptions: by severity, without duplicates, and distinguished from the nodes' own subscriptions.

use std::time::Duration;

use bellwether::catalogue::severity::Severity;
use bellwether::subscriptions::SubscribeOptions;
use bellwether::{Delivery, Instance, Node};
use bellwether_tests::deadline::until;
use bellwether_tests::embedded::*;
use tokio::time::timeout;

#[tokio::test]
async fn a_subscription_receives_from_its_severity_on_and_each_event_once() {
    let lab = Lab::default();
    let [a, b] = lab.two_embedded().await;

    let mut options = SubscribeOptions::default();
    options.severity = Some(Severity::Error);
    let logs = [pattern("log_entry"), pattern("last")];
    let errors = b.subscribe_with(Instance::Logging, logs, options.clone());
    let mut errors = errors.await.unwrap().0;
    let of_b = a.subscribers(Some(Instance::Logging), None);
    let patterns = &of_b.iter().find(|found| found.node == *b.id()).unwrap().patterns;
    assert!(
        patterns.contains(&pattern("logs:+:error")) && !patterns.contains(&pattern("logs:+:+")),
        "the other node would send every record: {patterns:?}"
    );
    let worker = pattern("$queue:pager:*");
    let (mut worker, _) = b.subscribe_with(Instance::Metrics, [worker], options).await.unwrap();
    for (topic, payload) in [
        ("logs:shop:info", r#"{"level":"info"}"#),
        ("logs:shop:error", r#"{"level":"error"}"#),
        ("application_logs", r#"{"level":"warn"}"#),
        ("application_logs", r#"{"level":"critical"}"#),
        ("last", r#"{"level":"error"}"#),
    ] {
        let entry = json_draft(topic, "log_entry", payload);
        a.publish(Instance::Logging, &entry).unwrap();
        let metric = json_draft(topic, "e", payload);
        a.publish(Instance::Metrics, &metric).unwrap();
    }
    let expected = ["logs:shop:error", "application_logs"];
    assert_eq!(topics(&mut errors).await, expected);
    assert_eq!(topics(&mut worker).await, expected);

    let mut dashboard = subscribe(&b, Instance::Health, "subscription_health:*").await;
    let event = r#"{"store_id":"main","subscription_name":"billing","event_type":"proxy_crashed"}"#;
    for topic in [
        "store_health:main",
        "subscription_health:main:billing",
        "subscription_health:main:billing",
        "subscription_health:last",
    ] {
        let report = json_draft(topic, "subscription_health", event);
        a.publish(Instance::Health, &report).unwrap();
    }
    // Programs publish each event on both topics, and the event happened twice.
    let expected = ["main:health", "subscription_health:main:billing"];
    assert_eq!(topics(&mut dashboard).await, expected);
}

#[tokio::test]
async fn the_subscriptions_of_nodes_themselves_are_marked() {
    let lab = Lab::default();
    let [a, b] = lab.two_embedded().await;
    let _here = a.subscribe(Instance::Alerts, [pattern("mine")]).await.unwrap();
    let _there = b.subscribe(Instance::Alerts, [pattern("theirs")]).await.unwrap();
    a.integration().enable();
    b.integration().enable();
    let own = |wanted: &Node, own: bool| -> Vec<String> {
        let found = a.subscribers(Some(Instance::Alerts), None).into_iter();
        let found = found.filter(|found| found.node == *wanted.id() && found.own == own);
        let patterns = found.flat_map(|found| found.patterns);
        let mut patterns: Vec<String> = patterns.map(|pattern| pattern.to_string()).collect();
        patterns.sort();
        patterns
    };
    let collects = |node| own(node, true).contains(&"*".to_owned());
    until("both nodes collect alerts", || collects(&a) && collects(&b)).await;
    let are_left = || own(&a, false) == ["mine"] && own(&b, false) == ["theirs"];
    until("only those of programs are left", are_left).await;
}

/// The time is virtual: it jumps to the next timer whenever the node waits.
#[tokio::test(start_paused = true)]
async fn log_entries_of_programs_are_filtered_and_summarised() {
    use bellwether::PublishError;
    use bellwether::catalogue::Message;
    use bellwether::catalogue::families::logging::{LogEntry, LogFilter, LogSummary};
    use bellwether::integration::PublishTypedError;

    let lab = Lab::default();
    let builder = lab.without_secret("a").integration(|integration| {
        integration.enabled = true;
        integration.report_health = false;
    });
    let a = builder.start().await.unwrap();
    let refused = a.publish_typed(&LogFilter::new("level", "loud", "exclude"), None);
    let Err(PublishTypedError::LogFilter { field, .. }) = refused else {
        panic!("{refused:?}")
    };
    assert_eq!(field, "filter_value");
    let mut summaries = subscribe(&a, Instance::Logging, "log_summary").await;
    let filter = LogFilter::new("level", "info", "exclude");
    a.publish_typed(&filter, None).unwrap();
    let entry = |level: &str| a.publish_typed(&LogEntry::new(level, "m", "till"), None);
    let excluded = |err| matches!(err, PublishTypedError::Publish(PublishError::Excluded { .. }));
    until("the filter applies", || entry("debug").is_err_and(excluded)).await;
    entry("error").unwrap();
    let raw = r#"{"level":"INFO","message":"m","module":"till"}"#;
    let raw = json_draft("application_logs", "log_entry", raw);
    let refused = a.publish(Instance::Logging, &raw);
    assert!(matches!(refused, Err(PublishError::Excluded { .. })));

    let summary = timeout(Duration::from_secs(300), summaries.next()).await.unwrap();
    let Some(Delivery::Message(summary)) = summary else {
        panic!("{summary:?}");
    };
    let summary = LogSummary::read(summary.payload()).unwrap();
    assert_eq!((summary.log_counts["error"], summary.log_counts["info"]), (1, 1));
    assert!(summary.log_counts["debug"] > 0, "excluded entries are counted");
}
