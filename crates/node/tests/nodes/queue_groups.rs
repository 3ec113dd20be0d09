//! Queue groups across the mesh.

use std::collections::BTreeMap;
use std::time::Duration;

use bellwether::{Delivery, Instance, Node, ReplayFrom, SubscribeError, Subscription};
use bellwether_tests::deadline::until;
use bellwether_tests::embedded::*;
use tokio::time::timeout;

const QUEUE: &str = "$queue:workers:orders:*";
const INSTANCE: Instance = Instance::Events;

/// Reads texts until none arrives for 500 ms.
async fn texts(subscription: &mut Subscription) -> Vec<String> {
    let mut texts = Vec::new();
    while let Ok(Some(delivery)) = timeout(Duration::from_millis(500), subscription.next()).await {
        match delivery {
            Delivery::Message(envelope) => texts.push(String::from_utf8(envelope.payload().to_vec()).unwrap()),
            other => panic!("{other:?}"),
        }
    }
    texts
}

fn publish(node: &Node, texts: std::ops::Range<u32>) {
    for text in texts {
        node.publish(INSTANCE, &draft("orders:new", &text.to_string())).unwrap();
    }
}

fn sorted(lists: &[&Vec<String>]) -> Vec<u32> {
    let texts = lists.iter().copied().flatten();
    let mut all: Vec<u32> = texts.map(|text| text.parse().unwrap()).collect();
    all.sort_unstable();
    all
}

#[tokio::test]
async fn each_message_goes_to_one_group_member_and_to_every_other_subscription() {
    let lab = Lab::default();
    let [a, b, c] = lab.three_embedded().await;
    let mut workers = [
        subscribe(&b, INSTANCE, QUEUE).await,
        subscribe(&b, INSTANCE, QUEUE).await,
        subscribe(&c, INSTANCE, QUEUE).await,
    ];
    let mut other_group = subscribe(&c, INSTANCE, "$queue:others:orders:*").await;
    let mut all = [
        subscribe(&a, INSTANCE, "orders:*").await,
        subscribe(&b, INSTANCE, "orders:*").await,
    ];
    publish(&a, 0..300);
    let mut received = Vec::new();
    for worker in &mut workers {
        received.push(texts(worker).await);
    }
    let everything: Vec<u32> = (0..300).collect();
    assert_eq!(sorted(&received.iter().collect::<Vec<_>>()), everything);
    let counts: Vec<usize> = received.iter().map(Vec::len).collect();
    assert!(counts.iter().all(|count| *count >= 50), "{counts:?}");
    assert_eq!(sorted(&[&texts(&mut other_group).await]), everything);
    for subscription in &mut all {
        let in_order: Vec<String> = everything.iter().map(u32::to_string).collect();
        assert_eq!(texts(subscription).await, in_order);
    }
}

#[tokio::test]
async fn a_group_member_on_the_publishing_node_is_preferred() {
    let lab = Lab::default();
    let [a, b, _c] = lab.three_embedded().await;
    let (mut here, mut there) = (
        subscribe(&a, INSTANCE, QUEUE).await,
        subscribe(&b, INSTANCE, QUEUE).await,
    );
    publish(&a, 0..20);
    assert_eq!(texts(&mut here).await.len(), 20);
    assert_eq!(texts(&mut there).await.len(), 0);
    drop(here);
    publish(&a, 20..40);
    assert_eq!(sorted(&[&texts(&mut there).await]), (20..40).collect::<Vec<_>>());
}

#[tokio::test]
async fn members_can_join_and_leave_and_nothing_is_delivered_twice() {
    let lab = Lab::default();
    let [a, b, c] = lab.three_embedded().await;
    let mut steady = subscribe(&b, INSTANCE, QUEUE).await;
    let mut seen: BTreeMap<u32, u32> = BTreeMap::new();
    let mut lost_to_leavers = 0;
    for round in 0..10 {
        let mut joiner = subscribe(&c, INSTANCE, QUEUE).await;
        publish(&a, round * 40..round * 40 + 20);
        let theirs = texts(&mut joiner).await;
        assert!(!theirs.is_empty(), "round {round}");
        for text in theirs {
            *seen.entry(text.parse().unwrap()).or_default() += 1;
        }
        drop(joiner);
        publish(&a, round * 40 + 20..round * 40 + 40);
    }
    // Only messages chosen for a member that then left may be lost.
    for text in texts(&mut steady).await {
        *seen.entry(text.parse().unwrap()).or_default() += 1;
    }
    for number in 0..400 {
        match seen.get(&number) {
            Some(1) => {}
            None if number % 40 >= 20 => lost_to_leavers += 1,
            other => panic!("{number}: {other:?}"),
        }
    }
    assert!(lost_to_leavers < 200, "{lost_to_leavers}");
}

#[tokio::test]
async fn a_queue_group_cannot_be_replayed() {
    let lab = Lab::default();
    let a = lab.start("a", &[]).await;
    let refused = a.subscribe_from(INSTANCE, [pattern(QUEUE)], ReplayFrom::Earliest).await;
    assert_eq!(refused.err(), Some(SubscribeError::QueueReplay));
}

#[tokio::test]
async fn interest_in_a_topic_is_known_across_the_mesh() {
    let lab = Lab::default();
    let [a, b, c] = lab.three_embedded().await;
    assert!(!a.is_wanted(INSTANCE, "orders:new"));
    let plain = subscribe(&b, INSTANCE, "orders:*").await;
    until("interest arrives", || a.is_wanted(INSTANCE, "orders:new")).await;
    assert!(!a.is_wanted(INSTANCE, "bills:new") && !a.is_wanted(Instance::Alerts, "orders:new"));
    drop(plain);
    until("interest goes", || !a.is_wanted(INSTANCE, "orders:new")).await;
    let grouped = subscribe(&c, INSTANCE, QUEUE).await;
    until("interest of a group arrives", || a.is_wanted(INSTANCE, "orders:new")).await;
    drop(grouped);
    let own = a
        .internals()
        .subscribe_at_once(INSTANCE, [pattern("orders:new")], None)
        .unwrap();
    assert!(a.is_wanted(INSTANCE, "orders:new"));
    assert!(a.internals().became_live(&own).await.is_complete());
}

#[tokio::test]
async fn every_node_knows_the_interest_of_a_live_subscription() {
    let lab = Lab::default();
    let [a, b, c] = lab.three_embedded().await;
    for round in 0..200 {
        let (node, topic) = (if round % 2 == 0 { &b } else { &c }, format!("help:{round}"));
        let subscription = node
            .internals()
            .subscribe_at_once(INSTANCE, [pattern(&topic)], None)
            .unwrap();
        let report = node.internals().became_live(&subscription).await;
        assert!(report.is_complete(), "{report:?}");
        assert!(a.is_wanted(INSTANCE, &topic), "round {round}");
    }
}
