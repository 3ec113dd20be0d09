//! Requirements from the tests of ExESDB Gater.

use bellwether::messages::ContentType;
use bellwether::{Delivery, Draft, Instance};
use serde_json::json;

use crate::lab::*;

fn numbered(on: &str, number: u64) -> Draft {
    Draft::new(topic(on), "numbered").json(json!({"number": number}).to_string())
}

/// The same topic on all ten instances: each subscription receives only the messages of its instance.
#[tokio::test]
async fn instance_isolation_and_independence() {
    let pair = Pair::without_alerting().await;
    let mut all = Vec::new();
    for instance in Instance::ALL {
        all.push(pair.subscribe(instance, &["the_same:topic"]).await);
    }
    for _ in 0..2 {
        for instance in Instance::ALL {
            pair.publish(instance, "the_same:topic", "sent", &json!({"in": instance.name()}));
        }
        for subscription in &mut all {
            let instance = subscription.instance();
            receive(subscription, "the_same:topic", "sent")
                .await
                .assert_has(json!({"in": instance.name()}));
        }
    }
    for subscription in &mut all {
        pair.assert_no_more_messages(subscription, "the_same:topic").await;
        let instance = subscription.instance();
        // The nodes share the roll of their members on `system`, at a time of their own.
        let mut topics = pair.b.busiest_topics(instance, usize::MAX);
        topics.retain(|it| instance != Instance::System || !it.topic.starts_with("$bw:"));
        let counts = Vec::from_iter(topics.iter().map(|it| (it.topic.as_str(), it.messages)));
        assert_eq!(counts, [("the_same:topic", 3)], "{instance}");
    }
}

/// Bursts arrive complete and in order, and nothing arrives after an unsubscribe.
#[tokio::test]
async fn message_routing_and_delivery() {
    let pair = Pair::new().await;
    let mut burst = pair.subscribe(Instance::Events, &["event_stream:burst"]).await;
    for number in 0..100 {
        pair.a
            .publish(Instance::Events, &numbered("event_stream:burst", number))
            .unwrap();
    }
    for number in 0..100 {
        assert_eq!(payload(&next(&mut burst).await)["number"], number);
    }

    let mut all = Vec::new();
    for instance in Instance::ALL {
        all.push(pair.subscribe(instance, &["burst:each"]).await);
    }
    for number in 0..50 {
        for instance in Instance::ALL {
            pair.a.publish(instance, &numbered("burst:each", number)).unwrap();
        }
    }
    for subscription in &mut all {
        for number in 0..50 {
            assert_eq!(
                payload(&next(subscription).await)["number"],
                number,
                "{}",
                subscription.instance()
            );
        }
    }

    let delivered = || pair.b.counters(Instance::Events).delivered.value();
    let before = delivered();
    drop(burst);
    pair.a
        .publish(Instance::Events, &numbered("event_stream:burst", 0))
        .unwrap();
    pair.assert_no_more_messages(&mut all[0], "burst:each").await;
    assert_eq!(delivered(), before + 1, "expected only the marker to be delivered");
}

/// Null, empty and unusual payloads, and a subscriber that panics.
#[tokio::test]
async fn error_handling_and_resilience() {
    let pair = Pair::new().await;
    let json = [
        "null",
        "{}",
        "[]",
        "\"\"",
        "0",
        "true",
        "not JSON at all",
        "{\"a\":",
        "",
    ];
    let text = ["", "\0", "\u{202e}\u{1f480}", "line\nline\r\n"];
    let mut drafts: Vec<Draft> = Vec::new();
    let draft = || Draft::new(topic("odd:payloads"), "system_alert");
    drafts.extend(json.map(|json| draft().json(json)));
    drafts.extend(text.map(|text| draft().text(text)));
    drafts.extend([vec![], vec![0xff; 3], vec![0; 100_000]].map(|bytes| draft().payload(ContentType::Bytes, bytes)));
    let nested = format!("{}{}", "[".repeat(5_000), "]".repeat(5_000));
    drafts.push(draft().json(nested));
    for instance in Instance::ALL {
        let mut subscription = pair.subscribe(instance, &["odd:payloads"]).await;
        let crashing = pair.subscribe(instance, &["odd:*"]).await;
        let crashed = tokio::spawn(async move {
            let mut crashing = crashing;
            let message = next(&mut crashing).await;
            panic!("intended panic: {}", message.id());
        });
        for draft in &drafts {
            pair.a.publish(instance, draft).unwrap();
        }
        for draft in &drafts {
            assert_eq!(next(&mut subscription).await.payload(), draft.payload, "{instance}");
        }
        assert!(crashed.await.unwrap_err().is_panic());
        pair.assert_no_more_messages(&mut subscription, "odd:payloads").await;
    }
    assert!(pair.a.readiness().ready && pair.b.readiness().ready);
}

/// ExESDB Gater allows 10 ms for a local delivery; here it is done when `publish` returns. Its 500 ms for ten subscribers
/// on another node are checked on a simulated clock, in `tests/full-stack/tests/fleet.rs`.
#[tokio::test]
async fn performance_characteristics() {
    let pair = Pair::new().await;
    let mut local = subscribe(&pair.a, Instance::Metrics, &["speed:local"]).await;
    let mut ten = Vec::new();
    for _ in 0..10 {
        ten.push(pair.subscribe(Instance::Metrics, &["speed:ten"]).await);
    }
    for number in 0..20 {
        let draft = numbered("speed:local", number);
        pair.a.publish(Instance::Metrics, &draft).unwrap();
        let delivery = local.try_next();
        assert!(
            matches!(&delivery, Some(Delivery::Message(message)) if message.payload() == draft.payload),
            "{delivery:?}"
        );

        let draft = numbered("speed:ten", number);
        pair.a.publish(Instance::Metrics, &draft).unwrap();
        for subscription in &mut ten {
            assert_eq!(next(subscription).await.payload(), draft.payload);
        }
    }
}

/// Ten concurrent publishers, each on all ten instances.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn typical_usage_patterns() {
    const PUBLISHERS: u64 = 10;
    const EACH: u64 = 20;
    let pair = Pair::new().await;
    let mut all = Vec::new();
    for instance in Instance::ALL {
        all.push(pair.subscribe(instance, &["busy:topic"]).await);
    }
    let publishers: Vec<_> = (0..PUBLISHERS)
        .map(|publisher| {
            let node = pair.a.clone();
            tokio::spawn(async move {
                for number in 0..EACH {
                    for instance in Instance::ALL {
                        let draft = numbered("busy:topic", publisher * EACH + number);
                        node.publish(instance, &draft).unwrap();
                    }
                    tokio::task::yield_now().await;
                }
            })
        })
        .collect();
    for publisher in publishers {
        publisher.await.unwrap();
    }
    for subscription in &mut all {
        let mut numbers = Vec::new();
        for _ in 0..PUBLISHERS * EACH {
            numbers.push(payload(&next(subscription).await)["number"].as_u64().unwrap());
        }
        let of = |publisher: u64| numbers.iter().filter(move |number| **number / EACH == publisher);
        for publisher in 0..PUBLISHERS {
            assert!(of(publisher).is_sorted(), "messages of one publisher must be in order");
            assert_eq!(of(publisher).count() as u64, EACH);
        }
        pair.assert_no_more_messages(subscription, "busy:topic").await;
    }
}
