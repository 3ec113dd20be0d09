//! Emitter pools, on one node and across nodes.

mod health;
mod reports;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bellwether::emitters::{
    Emitted, EmitterPool, EmitterSettings, EventRecord, SelectorError, StartPoolError, StoreSubscription, Subscriber,
};
use bellwether::subscription_health::{BreakerState, Emission};
use bellwether::{Envelope, Instance, Node, Subscription};
use bellwether_tests::deadline::{soon, until};
use bellwether_tests::embedded::*;
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};

use crate::subscription_health::{tracking_node, tracking_pair};

fn settings(name: &str) -> EmitterSettings {
    EmitterSettings::new("main", StoreSubscription::ByStream, name, "$all")
}

fn record(stream: &str, number: u64) -> EventRecord {
    let id = format!("{stream}-{number}");
    EventRecord::new(stream, number, id.as_str(), "counted:v1", json!({"n": number}))
}

/// A pool that delivers its events to a channel.
fn pool_of(node: &Node, settings: EmitterSettings, capacity: usize) -> (EmitterPool, mpsc::Receiver<Vec<EventRecord>>) {
    let (sender, receiver) = mpsc::channel(capacity);
    let pool = EmitterPool::start(node, settings.subscriber(sender)).unwrap();
    (pool, receiver)
}

async fn number(receiver: &mut mpsc::Receiver<Vec<EventRecord>>) -> u64 {
    let batch = soon("a batch", receiver.recv()).await.expect("open");
    assert_eq!(batch.len(), 1);
    batch[0].event_number
}

async fn numbers(receiver: &mut mpsc::Receiver<Vec<EventRecord>>, count: usize) -> Vec<u64> {
    let mut all = Vec::new();
    for _ in 0..count {
        all.push(number(receiver).await);
    }
    all
}

/// Waits for the next message that satisfies `is_it`.
async fn find(subscription: &mut Subscription, is_it: impl Fn(&Value) -> bool) -> (Envelope, Value) {
    let finding = async {
        loop {
            let (envelope, payload) = next_json(subscription).await;
            if is_it(&payload) {
                return (envelope, payload);
            }
        }
    };
    soon("it comes", finding).await
}

#[tokio::test]
async fn matching_events_reach_another_node_once_and_in_stream_order() {
    let lab = Lab::default();
    let [a, b] = lab.two_embedded().await;
    let mut settings = EmitterSettings::new("main", StoreSubscription::ByEventType, "billing", "counted:v1");
    settings.pool_size = 4.try_into().unwrap();
    let mut there = subscribe(&b, Instance::Events, "main:*billing-counted_v1").await;
    let pool = EmitterPool::start(&a, settings).unwrap();
    for number in 0..100 {
        for stream in ["orders", "customers", "carts"] {
            assert_eq!(pool.emit(record(stream, number)), Emitted::Taken);
            let other = EventRecord::new(stream, number, "x", "forgotten:v1", json!({}));
            assert_eq!(pool.emit(other), Emitted::NotMatched);
        }
    }
    let mut expected = std::collections::BTreeMap::from([("orders", 0), ("customers", 0), ("carts", 0)]);
    for _ in 0..300 {
        let (envelope, payload) = next_json(&mut there).await;
        assert_eq!((envelope.head().event, envelope.reporting_node()), ("events", "a"));
        let records = payload.as_array().unwrap();
        assert_eq!(records.len(), 1);
        let stream = records[0]["event_stream_id"].as_str().unwrap();
        let number = expected.get_mut(stream).unwrap();
        assert_eq!(records[0]["event_number"], *number, "{stream}");
        assert!(records[0]["created"].is_string());
        *number += 1;
    }
    let end = pool.stop("done").await;
    assert_eq!((end.reason.as_str(), end.delivered, end.lost), ("done", 300, 0));
    a.publish(Instance::Events, &draft("main:*billing-counted_v1", "the next"))
        .unwrap();
    assert_eq!(next_text(&mut there).await, "the next", "nothing came twice");
}

#[tokio::test]
async fn replacing_the_subscriber_neither_loses_nor_duplicates_events() {
    let lab = Lab::default();
    let a = lab.start("a", &[]).await;
    let (pool, mut first) = pool_of(&a, settings("billing"), 1);
    for number in 0..4 {
        assert!(pool.emit(record("s", number)).is_taken());
    }
    // One event is in the channel, one waits for space in it, and two wait behind that.
    until("the worker waits for space", || pool.info().waiting == 2).await;
    let (sender, mut second) = mpsc::channel(64);
    pool.swap(Subscriber::channel(sender));
    assert_eq!(numbers(&mut second, 3).await, [1, 2, 3]);
    assert_eq!(number(&mut first).await, 0);
    // The old subscriber is dropped.
    assert_eq!(soon("its end", first.recv()).await, None);

    // An event stays with a function that has begun to handle it.
    let (begun, release) = (Arc::new(AtomicU64::new(0)), Arc::new(tokio::sync::Notify::new()));
    let (count, gate) = (begun.clone(), release.clone());
    pool.swap(Subscriber::function(move |_| {
        let (count, gate) = (count.clone(), gate.clone());
        async move {
            count.fetch_add(1, Ordering::SeqCst);
            gate.notified().await;
            Ok::<_, String>(())
        }
    }));
    for number in 4..6 {
        let _ = pool.emit(record("s", number));
    }
    until("the function has begun", || begun.load(Ordering::SeqCst) == 1).await;
    let (sender, mut third) = mpsc::channel(64);
    pool.swap(Subscriber::channel(sender));
    sleep(Duration::from_millis(100)).await;
    assert!(third.is_empty());
    release.notify_one();
    assert_eq!(number(&mut third).await, 5);
    assert_eq!(begun.load(Ordering::SeqCst), 1);

    // Without a subscriber the events are published on the topic.
    let mut topic = subscribe(&a, Instance::Events, "main:$billing").await;
    pool.swap(None);
    let _ = pool.emit(record("s", 6));
    assert_eq!(next_json(&mut topic).await.1[0]["event_number"], 6);
    let end = pool.stop("done").await;
    assert_eq!((end.delivered, end.lost), (7, 0));
}

#[tokio::test]
async fn replacing_a_failed_subscriber_ends_the_retry_delay() {
    let lab = Lab::default();
    let a = lab.start("a", &[]).await;
    let failing = Subscriber::function(|_| async { Err("broken") });
    let pool = EmitterPool::start(&a, settings("billing").subscriber(failing)).unwrap();
    for number in 0..3 {
        let _ = pool.emit(record("s", number));
    }
    until("the breaker is open", || pool.info().breaker == BreakerState::Open).await;
    let (sender, mut events) = mpsc::channel(64);
    pool.swap(Subscriber::channel(sender));
    assert_eq!(numbers(&mut events, 3).await, [0, 1, 2]);
}

#[tokio::test]
async fn a_closed_subscriber_channel_ends_the_pool() {
    let lab = Lab::default();
    let a = tracking_node(&lab, "a", &[]).await;
    let mut reports = subscribe(&a, Instance::Health, "subscription_health:main:billing").await;
    let (pool, events) = pool_of(&a, settings("billing"), 64);
    drop(events);
    let _ = pool.emit(record("s", 0));
    let end = soon("the end of the pool", pool.ended()).await;
    assert_eq!(end.reason, "the subscriber is gone");
    assert_eq!((end.delivered, end.lost), (0, 1));
    assert_eq!(pool.emit(record("s", 1)), Emitted::Stopped);
    assert!(a.emitter_pools().is_empty());
    assert!(a.circuit_breakers().is_empty());
    let failed = find(&mut reports, |payload| payload["event_type"] == "event_delivery_failed").await;
    assert_eq!(failed.1["metadata"]["error"], "the subscriber is gone");
    find(&mut reports, |payload| payload["event_type"] == "proxy_stopped").await;
}

#[tokio::test]
async fn a_panicking_or_hanging_subscriber_fails_only_its_delivery() {
    let lab = Lab::default();
    let a = lab.start("a", &[]).await;
    let calls = Arc::new(AtomicU64::new(0));
    let (done, mut events) = mpsc::channel(64);
    let count = calls.clone();
    let subscriber = Subscriber::function(move |batch: Vec<EventRecord>| {
        let call = count.fetch_add(1, Ordering::SeqCst);
        assert_ne!(call, 0, "planted, before the first wait");
        let done = done.clone();
        async move {
            assert_ne!(call, 1, "planted");
            if call == 2 {
                std::future::pending::<()>().await;
            }
            done.send(batch).await.map_err(|err| err.to_string())
        }
    });
    let mut settings = settings("billing").subscriber(subscriber);
    settings.delivery_timeout = Duration::from_millis(100);
    let pool = EmitterPool::start(&a, settings).unwrap();
    let _ = pool.emit(record("s", 0));
    let _ = pool.emit(record("s", 1));
    assert_eq!(numbers(&mut events, 2).await, [0, 1]);
    assert_eq!((pool.info().failed, pool.info().lost), (3, 0));
    let failed = timeout(Duration::from_millis(50), a.failed()).await;
    assert!(failed.is_err(), "the node keeps running");
}

#[tokio::test]
async fn after_the_maximum_attempts_an_event_is_given_up_and_the_next_is_attempted() {
    let lab = Lab::default();
    let a = tracking_node(&lab, "a", &[]).await;
    let (done, mut events) = mpsc::channel(64);
    let subscriber = Subscriber::function(move |batch: Vec<EventRecord>| {
        let done = done.clone();
        async move {
            if batch[0].event_number == 0 {
                return Err("poison".to_owned());
            }
            done.send(batch).await.map_err(|err| err.to_string())
        }
    });
    let mut settings = settings("billing").subscriber(subscriber);
    settings.max_attempts = 4.try_into().ok();
    let pool = EmitterPool::start(&a, settings).unwrap();
    for number in 0..3 {
        let _ = pool.emit(record("s", number));
    }
    assert_eq!(numbers(&mut events, 2).await, [1, 2]);
    assert_eq!((pool.info().failed, pool.info().lost), (4, 1));
}

#[tokio::test]
async fn a_new_leader_begins_where_the_old_one_stopped() {
    let (_lab, a, b) = tracking_pair().await;
    let mut there = subscribe(&b, Instance::Events, "main:$billing").await;
    let old = EmitterPool::start(&a, settings("billing")).unwrap();
    for (stream, number) in [("orders", 0), ("orders", 1), ("carts", 0)] {
        let _ = old.emit(record(stream, number));
    }
    until("all went", || old.info().delivered == 3).await;
    let positions = old.positions();
    old.stop("the leader moves").await;
    let health = b.subscription_health();
    until("the other node knows of the stop", || {
        let record = health.record("main", "billing");
        record.is_some_and(|record| record.last_event.name() == "proxy_released")
    })
    .await;
    // The stop must not pause the pool that takes over.
    assert_eq!(health.emission("main", "billing"), Emission::On);
    let mut next_settings = settings("billing");
    next_settings.start_after = positions;
    let new = EmitterPool::start(&b, next_settings).unwrap();
    for (stream, number, is_skipped) in [
        ("orders", 1, true),
        ("orders", 2, false),
        ("carts", 0, true),
        ("carts", 1, false),
        ("users", 0, false),
    ] {
        let emitted = new.emit(record(stream, number));
        assert_eq!(emitted == Emitted::Skipped, is_skipped, "{stream} {number}");
    }
    let mut received = Vec::new();
    for _ in 0..6 {
        let (_, records) = next_json(&mut there).await;
        received.push(records[0]["event_id"].as_str().unwrap().to_owned());
    }
    received.sort();
    let expected = ["carts-0", "carts-1", "orders-0", "orders-1", "orders-2", "users-0"];
    assert_eq!(received, expected);
    assert_eq!(new.positions().len(), 3);
}

#[tokio::test]
async fn a_stop_delivers_waiting_events_and_counts_the_rest_as_lost() {
    let lab = Lab::default();
    let a = tracking_node(&lab, "a", &[]).await;
    let (pool, mut events) = pool_of(&a, settings("billing"), 1);
    for number in 0..10 {
        let _ = pool.emit(record("s", number));
    }
    let reading = tokio::spawn(async move { numbers(&mut events, 10).await });
    let end = pool.stop("done").await;
    assert_eq!((end.delivered, end.lost), (10, 0));
    assert_eq!(reading.await.unwrap().len(), 10);

    let (pool, _unread) = pool_of(&a, settings("shipping"), 1);
    for number in 0..10 {
        let _ = pool.emit(record("s", number));
    }
    tokio::time::pause();
    let began = Instant::now();
    let end = pool.stop("done").await;
    assert_eq!(began.elapsed().as_secs(), 5);
    assert_eq!((end.delivered, end.lost), (1, 9));
}

#[tokio::test]
async fn invalid_settings_are_refused_at_the_start() {
    let lab = Lab::default();
    let a = lab.start("a", &[]).await;
    let start = |settings: EmitterSettings| EmitterPool::start(&a, settings).map(drop).unwrap_err();
    let list = EmitterSettings::new("main", StoreSubscription::ByEventPattern, "p", "[]");
    assert_eq!(start(list), StartPoolError::Selector(SelectorError::NoObject));
    let reserved = EmitterSettings::new("cluster", StoreSubscription::ByStream, "p", "$all");
    assert!(matches!(start(reserved), StartPoolError::Topic(_)));
    assert_eq!(start(settings("")), StartPoolError::Name { bytes: 0 });
    let mut many = settings("p");
    many.pool_size = 65.try_into().unwrap();
    assert_eq!(start(many), StartPoolError::Workers { workers: 65 });
    let mut fast = settings("p");
    fast.check_interval = Duration::ZERO;
    assert_eq!(start(fast), StartPoolError::Interval);
    let pool = EmitterPool::start(&a, settings("p")).unwrap();
    let twice = "a pool of this node already emits to main:$p: stop it first, or give the subscription another name";
    assert_eq!(start(settings("p")).to_string(), twice);
    assert_eq!((a.emitter_pools().len(), a.circuit_breakers().len()), (1, 1));
    pool.stop("done").await;
    EmitterPool::start(&a, settings("p")).unwrap().stop("done").await;
    let other = a.clone();
    let outside = std::thread::spawn(move || EmitterPool::start(&other, settings("q")).map(drop).unwrap_err());
    assert_eq!(outside.join().unwrap(), StartPoolError::NoRuntime);
}
