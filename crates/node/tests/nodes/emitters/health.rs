//! Pools whose subscription fails: which events they hold back, and for how long.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bellwether::emitters::{Emitted, EmitterPool, EventRecord, PoolInfo, Subscriber};
use bellwether::subscription_health::{BreakerState, Emission};
use bellwether::{Instance, Node};
use bellwether_lock::Mutex;
use bellwether_tests::deadline::until;
use bellwether_tests::embedded::*;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

use super::{find, number, numbers, pool_of, record, settings};
use crate::subscription_health::{report, tracking_node, tracking_pair};

async fn becomes(node: &Node, name: &str, emission: Emission) {
    let is_it = |pool: &PoolInfo| pool.subscription == name && pool.emission == emission;
    until("the emission changes", || node.emitter_pools().iter().any(is_it)).await;
}

#[tokio::test]
async fn a_failing_subscriber_pauses_only_its_own_subscription_and_loses_nothing() {
    let (_lab, a, b) = tracking_pair().await;
    let is_broken = Arc::new(AtomicBool::new(true));
    let delivered = Arc::new(Mutex::new(Vec::new()));
    let (broken, kept) = (is_broken.clone(), delivered.clone());
    let subscriber = Subscriber::function(move |batch: Vec<EventRecord>| {
        let (broken, kept) = (broken.clone(), kept.clone());
        async move {
            if broken.load(Ordering::SeqCst) {
                return Err("no connection");
            }
            kept.lock().push(batch[0].event_number);
            Ok(())
        }
    });
    let mut bad = settings("bad").subscriber(subscriber);
    bad.breaker.open_for = Duration::from_millis(500);
    bad.check_interval = Duration::from_millis(100);
    let bad = EmitterPool::start(&a, bad).unwrap();
    let (good, mut good_events) = pool_of(&a, settings("good"), 64);
    for number in 0..20 {
        assert!(bad.emit(record("s", number)).is_taken());
        assert!(good.emit(record("s", number)).is_taken());
    }
    assert_eq!(numbers(&mut good_events, 20).await, (0..20).collect::<Vec<_>>());
    until("the breaker is open", || bad.info().breaker == BreakerState::Open).await;
    for node in [&a, &b] {
        let is_paused = || node.subscription_health().emission("main", "bad") == Emission::Paused;
        until("every node knows that it is paused", is_paused).await;
        assert_eq!(node.subscription_health().emission("main", "good"), Emission::On);
    }
    assert_eq!(bad.emit(record("s", 20)), Emitted::Held);
    assert_eq!(good.emit(record("s", 20)), Emitted::Taken);
    assert_eq!(number(&mut good_events).await, 20);
    assert!(delivered.lock().is_empty());
    is_broken.store(false, Ordering::SeqCst);
    until("all is delivered", || delivered.lock().len() == 21).await;
    assert_eq!(*delivered.lock(), (0..21).collect::<Vec<_>>());
    assert_eq!((bad.info().lost, bad.info().breaker), (0, BreakerState::Closed));
    assert!(bad.info().failed >= 5);
    let is_on = || b.subscription_health().emission("main", "bad") == Emission::On;
    until("every node knows that it is healthy", is_on).await;
}

#[tokio::test]
async fn events_wait_while_their_subscription_has_failed_and_then_come_in_order() {
    for with_subscriber in [true, false] {
        let lab = Lab::default();
        let a = tracking_node(&lab, "a", &[]).await;
        let mut topic = subscribe(&a, Instance::Events, "main:$billing").await;
        let (sender, mut channel) = mpsc::channel(64);
        let mut settings = settings("billing");
        settings.check_interval = Duration::from_millis(50);
        settings.subscriber = with_subscriber.then(|| sender.into());
        let pool = EmitterPool::start(&a, settings).unwrap();
        report(&a, "other", "proxy_crashed");
        report(&a, "billing", "proxy_crashed");
        becomes(&a, "billing", Emission::Paused).await;
        for number in 0..5 {
            assert_eq!(pool.emit(record("s", number)), Emitted::Held);
        }
        sleep(Duration::from_millis(300)).await;
        assert_eq!(pool.info().waiting, 5, "the pool's own heartbeats do not end the pause");
        assert!(channel.is_empty());
        assert!(topic.try_next().is_none());
        report(&a, "billing", "registration_success");
        for number in 0..5 {
            let received = match with_subscriber {
                true => self::number(&mut channel).await,
                false => next_json(&mut topic).await.1[0]["event_number"].as_u64().unwrap(),
            };
            assert_eq!(received, number);
        }
    }
}

#[tokio::test]
async fn a_pool_that_ignores_health_emits_to_a_failed_subscription() {
    let lab = Lab::default();
    let a = tracking_node(&lab, "a", &[]).await;
    let mut settings = settings("billing");
    settings.health_aware = false;
    let (pool, mut events) = pool_of(&a, settings, 64);
    report(&a, "billing", "proxy_crashed");
    let is_paused = || a.subscription_health().emission("main", "billing") == Emission::Paused;
    until("it is known", is_paused).await;
    assert_eq!(pool.emit(record("s", 0)), Emitted::Taken);
    assert_eq!(number(&mut events).await, 0);
}

#[tokio::test]
async fn a_degraded_subscription_is_throttled() {
    let lab = Lab::default();
    let a = tracking_node(&lab, "a", &[]).await;
    tokio::time::pause();
    let mut settings = settings("billing");
    settings.emission.throttle_per_second = 5.try_into().unwrap();
    let (pool, mut events) = pool_of(&a, settings, 64);
    // The success that would end the degradation is reported once, before this begins, and not again for five seconds.
    let _ = pool.emit(record("s", 0));
    assert_eq!(number(&mut events).await, 0);
    report(&a, "billing", "event_delivery_failed");
    becomes(&a, "billing", Emission::Throttled).await;
    let began = Instant::now();
    for number in 1..=6 {
        assert_eq!(pool.emit(record("s", number)), Emitted::Held);
    }
    assert_eq!(numbers(&mut events, 6).await, (1..=6).collect::<Vec<_>>());
    let took = began.elapsed();
    assert!(took >= Duration::from_millis(950), "five a second, not six in {took:?}");
    assert!(took < Duration::from_millis(1_500), "{took:?}");
}

#[tokio::test]
async fn when_the_buffer_is_full_the_oldest_events_are_dropped_and_reported() {
    let lab = Lab::default();
    let a = tracking_node(&lab, "a", &[]).await;
    let mut reports = subscribe(&a, Instance::Health, "subscription_health:main:billing").await;
    let mut settings = settings("billing");
    settings.emission.max_messages = 3.try_into().unwrap();
    settings.check_interval = Duration::from_millis(200);
    let (pool, mut events) = pool_of(&a, settings, 64);
    report(&a, "billing", "proxy_crashed");
    becomes(&a, "billing", Emission::Paused).await;
    for number in 0..3 {
        assert_eq!(pool.emit(record("s", number)), Emitted::Held);
    }
    for number in 3..8 {
        assert_eq!(pool.emit(record("s", number)), Emitted::Displaced { lost: 1 });
    }
    let mut lost = 0;
    while lost < 5 {
        let (_, payload) = find(&mut reports, |payload| payload["metadata"]["reason"] == "lost").await;
        assert_eq!(payload["event_type"], "event_delivery_failed");
        lost += payload["metadata"]["count"].as_u64().unwrap();
    }
    assert_eq!((lost, pool.info().lost, pool.info().waiting), (5, 5, 3));
    report(&a, "billing", "registration_success");
    assert_eq!(numbers(&mut events, 3).await, [5, 6, 7]);
    assert_eq!(pool.positions()["s"], 7);
}
