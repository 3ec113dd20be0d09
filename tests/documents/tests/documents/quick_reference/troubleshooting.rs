//! Commands for debugging, and nodes whose clocks differ.

use bellwether::host::Host;
use bellwether::status::Subscriber;
use bellwether::{Instance, Timestamp};

use crate::lab::*;

const HOUR_MS: i64 = 3_600_000;

#[tokio::test]
async fn debug_commands() {
    let pair = Pair::new().await;
    let integration = pair.a.integration();
    assert!(integration.enabled());
    assert_eq!(integration.health_broadcast_interval(), 30_000);
    assert_eq!(integration.metrics_broadcast_interval(), 60_000);

    let mut own = pair.subscribe(Instance::Health, &["cluster_health"]).await;
    let _other = pair.subscribe(Instance::Health, &["component_health"]).await;
    let subscribers = |node: &bellwether::Node| -> Vec<Subscriber> {
        let mut found = node.subscribers(Some(Instance::Health), Some(&topic("cluster_health")));
        // The nodes themselves subscribe to the health of all stores.
        found.retain(|found| !found.patterns.contains(&pattern("subscription_health:*")));
        found
    };
    let [here] = subscribers(&pair.b).try_into().unwrap();
    assert_eq!(
        (here.node.as_str(), here.patterns),
        ("b", vec![pattern("cluster:health")])
    );
    // For subscribers of a peer, only the patterns are known.
    let there = pair
        .a
        .subscribers(Some(Instance::Health), Some(&topic("cluster_health")));
    let of_b = there.iter().find(|found| found.node.as_str() == "b").unwrap();
    assert!(of_b.patterns.contains(&pattern("cluster:health")) && of_b.queue_messages.is_none());

    // Number and size of the unread messages.
    assert_eq!((here.queue_messages, here.queue_bytes), (Some(0), Some(0)));
    for _ in 0..3 {
        assert_published(integration.broadcast_cluster_health(&["a", "b"], &[], "check"));
    }
    let waiting = |wanted| {
        let info = &subscribers(&pair.b)[0];
        info.queue_messages == Some(wanted) && (info.queue_bytes > Some(0)) == (wanted > 0)
    };
    until("three messages wait to be read", || waiting(3)).await;
    for _ in 0..3 {
        next(&mut own).await;
    }
    assert!(waiting(0));
}

/// Clocks need not be synchronized: no decision depends on them.
#[tokio::test]
async fn invalid_signature_errors() {
    fn an_hour_ahead() -> Timestamp {
        Timestamp::from_millis(Timestamp::now().as_millis() + HOUR_MS)
    }

    let pair = Pair::new().await;
    let ahead = Host {
        clock: an_hour_ahead,
        ..Host::default()
    };
    let c = silent(&pair.lab, "c").host(ahead).seed(address(&pair.a));
    let c = c.start().await.unwrap();
    wait_until_linked([&pair.a, &pair.b, &c]).await;
    let mut subscription = pair.subscribe(Instance::System, &["lifecycle"]).await;
    let integration = c.integration();
    assert_published(integration.broadcast_system_lifecycle("started", "ex_esdb", "0.8.0"));
    let message = next(&mut subscription).await;
    assert_eq!((message.reporting_node(), message.is_signed()), ("c", true));
    assert!(message.timestamp().as_millis() > Timestamp::now().as_millis() + HOUR_MS / 2);
}
