//! Instances are configured independently.

use std::path::Path;
use std::time::Duration;

use bellwether::config::{Layer, Overflow};
use bellwether::{Config, Instance};
use serde_json::json;

use crate::lab::*;

/// Each instance has its own limits and overflow policy.
#[tokio::test]
async fn independent_scaling_and_configuration() {
    let file = "name = \"a\"\n[instances.metrics]\nbacklog_messages = 1_000\nbacklog_age_s = 30\nqueue_messages = 100\n\
                overflow = \"disconnect\"\n[instances.audit]\nbacklog_age_s = 86_400\n";
    let config = Config::resolve(Layer::from_toml(file, Path::new("bellwether.toml")).unwrap()).unwrap();
    let of = |instance: Instance| &config.instances[instance.index()];
    let (metrics, audit, alerts) = (of(Instance::Metrics), of(Instance::Audit), of(Instance::Alerts));
    assert_eq!((metrics.backlog_messages, metrics.queue_messages), (1_000, 100));
    assert_eq!(metrics.backlog_age, Duration::from_secs(30));
    assert_eq!(audit.backlog_age, Duration::from_secs(86_400));
    assert_eq!(metrics.overflow, Overflow::Disconnect);
    assert_eq!(alerts.overflow, Overflow::DropOldest);

    let lab = Lab::default();
    let b = silent(&lab, "b").instance(Instance::Metrics, |metrics| metrics.queue_messages = 16);
    let a = silent(&lab, "a");
    let pair = Pair::of(lab, a, b).await;
    let infos = pair.b.instances();
    assert_eq!(infos[Instance::Metrics.index()].queue_limit_messages, 16);
    assert!(infos[Instance::Alerts.index()].queue_limit_messages > 16);
    for instance in [Instance::Metrics, Instance::Alerts] {
        let unread = pair.subscribe(instance, &["many"]).await;
        for _ in 0..100 {
            pair.publish(instance, "many", "sent", &json!({}));
        }
        let counters = pair.b.counters(instance);
        until("all messages have arrived", || counters.received.value() == 100).await;
        let dropped = counters.dropped(bellwether::status::DropReason::SlowSubscriber).value();
        assert_eq!(dropped > 0, instance == Instance::Metrics, "{instance}: {dropped}");
        drop(unread);
    }
}
