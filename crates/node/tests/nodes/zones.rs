//! Zones: everything that works within a mesh works between the nodes of different zones.

use std::collections::BTreeSet;
use std::time::Duration;

use bellwether::streams::{Expect, ReadStream};
use bellwether::subscriptions::{SubscribeOptions, SubscriptionScope};
use bellwether::work::{GroupName, GroupSettings};
use bellwether::{Config, Delivery, Instance, Node, ReplayFrom};
use bellwether_tests::deadline::{SOON, soon, until};
use bellwether_tests::embedded::*;

use crate::replay::until_live;
use crate::streams::of_the_mesh::{append, next, orders, read, settings};

const EVENTS: Instance = Instance::Events;

/// Starts a node in the zone that the first letter of its name stands for.
async fn start(lab: &Lab, name: &str, seed: Option<&Node>) -> Node {
    let builder = lab.joining(name, seed.as_slice()).zone(&name[..1]);
    builder.start().await.unwrap()
}

/// Starts nodes that all have the first as their seed.
async fn zones<const N: usize>(lab: &Lab, names: [&str; N]) -> [Node; N] {
    let mut nodes = Vec::new();
    for name in names {
        nodes.push(start(lab, name, nodes.first()).await);
    }
    linked(nodes.try_into().unwrap()).await
}

/// Splits two nodes of a zone into the relay to the first other zone, and the other one.
fn by_role([one, other]: [Node; 2]) -> [Node; 2] {
    match one.other_zones()[0].relay.as_ref() == Some(one.id()) {
        true => [one, other],
        false => [other, one],
    }
}

#[tokio::test]
async fn messages_of_every_node_reach_every_zone_once_and_in_order() {
    let lab = Lab::default();
    let nodes = zones(&lab, ["a1", "a2", "b1", "b2", "c1"]).await;
    let mut subscriptions = Vec::new();
    for node in &nodes {
        let own = node.zone_members();
        assert!(
            own.iter()
                .all(|member| node.zone_of(&member.node) == node.zone_of(node.id()))
        );
        assert_eq!(node.other_zones().len(), 2);
        subscriptions.push(subscribe(node, EVENTS, "t:*").await);
    }
    for number in 0..100 {
        for node in &nodes {
            node.publish(EVENTS, &draft("t:x", &number.to_string())).unwrap();
            node.publish(EVENTS, &draft("unwanted", "x")).unwrap();
        }
    }
    for subscription in &mut subscriptions {
        let mut counts = [0; 5];
        for _ in 0..500 {
            let message = next_message(subscription).await;
            let from = nodes
                .iter()
                .position(|node| *node.id() == message.source().node)
                .unwrap();
            assert_eq!(message.payload(), counts[from].to_string().as_bytes());
            counts[from] += 1;
        }
    }
}

#[tokio::test]
async fn a_replay_has_the_messages_of_other_zones_and_continues_with_new_ones() {
    let lab = Lab::default();
    let [a1, _a2, b1, b2] = zones(&lab, ["a1", "a2", "b1", "b2"]).await;
    a1.publish(EVENTS, &draft("t:x", "old")).unwrap();
    a1.publish(EVENTS, &draft("t:x", "old")).unwrap();
    let mut subscriptions = Vec::new();
    for node in [&b1, &b2] {
        let subscribed = node
            .subscribe_from(EVENTS, [pattern("t:*")], ReplayFrom::Earliest)
            .await;
        let mut subscription = subscribed.unwrap().0;
        assert_eq!(until_live(&mut subscription).await, ["a11", "a12", "live 2 []"]);
        subscriptions.push(subscription);
    }
    a1.publish(EVENTS, &draft("t:x", "new")).unwrap();
    for subscription in &mut subscriptions {
        assert_eq!(next_text(subscription).await, "new");
    }
}

fn in_own_zone(from: ReplayFrom) -> SubscribeOptions {
    let mut options = SubscribeOptions::default();
    (options.from, options.scope) = (from, SubscriptionScope::Zone);
    options
}

#[tokio::test]
async fn a_subscription_to_its_own_zone_asks_no_other_zone_and_gets_nothing_of_it() {
    let lab = Lab::default();
    let [a1, a2, b1] = zones(&lab, ["a1", "a2", "b1"]).await;
    for node in [&b1, &a2] {
        node.publish(EVENTS, &draft("t", "old")).unwrap();
    }
    let subscribed = a1.subscribe_with(EVENTS, [pattern("t")], in_own_zone(ReplayFrom::Earliest));
    let (mut near, report) = subscribed.await.unwrap();
    assert_eq!((report.live, report.nodes), (2, 2));
    assert_eq!(until_live(&mut near).await, ["a21", "live 1 []"]);
    assert_eq!(near.positions().len(), 2);
    // Patterns arrive in order.
    let _later = subscribe(&a1, EVENTS, "later").await;
    assert!(b1.is_wanted(EVENTS, "later") && !b1.is_wanted(EVENTS, "t"));

    let mut all = subscribe(&a1, EVENTS, "t").await;
    for (node, text) in [(&b1, "far"), (&a2, "near")] {
        node.publish(EVENTS, &draft("t", text)).unwrap();
        assert_eq!(next_text(&mut all).await, text);
    }
    assert_eq!(next_text(&mut near).await, "near");
}

#[tokio::test]
async fn a_member_of_a_queue_group_that_is_limited_to_its_zone_leaves_other_messages_to_the_rest() {
    let lab = Lab::default();
    let [a1, b1] = zones(&lab, ["a1", "b1"]).await;
    let limited = a1.subscribe_with(EVENTS, [pattern("$queue:w:t")], in_own_zone(ReplayFrom::Live));
    let _limited = limited.await.unwrap();
    let mut unlimited = subscribe(&a1, EVENTS, "$queue:w:t").await;
    for seq in 1..=10 {
        b1.publish(EVENTS, &draft("t", "x")).unwrap();
        assert_eq!(next_message(&mut unlimited).await.seq(), seq);
    }
}

#[tokio::test]
async fn nothing_is_lost_when_the_relays_of_both_zones_stop() {
    let lab = Lab::default();
    let [a1, a2, b1, b2] = zones(&lab, ["a1", "a2", "b1", "b2"]).await;
    let ([a_relay, publisher], [b_relay, reader]) = (by_role([a1, a2]), by_role([b1, b2]));
    let mut subscription = subscribe(&reader, EVENTS, "t").await;
    let mut published = 0;
    let mut publish = || {
        publisher.publish(EVENTS, &draft("t", &published.to_string())).unwrap();
        published += 1;
    };
    let mut stopped = std::pin::pin!(async { tokio::join!(a_relay.shutdown(), b_relay.shutdown()) });
    while tokio::time::timeout(Duration::from_millis(5), &mut stopped)
        .await
        .is_err()
    {
        publish();
    }
    publish();
    let mut received = 0;
    while received < published {
        match next_delivery(&mut subscription).await {
            Delivery::Message(message) => {
                assert_eq!(message.payload(), received.to_string().as_bytes());
                received += 1;
            }
            Delivery::EpochEnded(_) => {}
            other => panic!("{other:?}"),
        }
    }
}

#[tokio::test]
async fn the_last_messages_of_a_node_that_stops_reach_other_zones_with_the_end_of_its_feed() {
    let lab = Lab::default();
    let [a1, b1, b2] = zones(&lab, ["a1", "b1", "b2"]).await;
    let mut subscriptions = [subscribe(&b1, EVENTS, "t").await, subscribe(&b2, EVENTS, "t").await];
    for _ in 0..200 {
        a1.publish(EVENTS, &draft("t", "x")).unwrap();
    }
    a1.shutdown().await;
    for subscription in &mut subscriptions {
        for seq in 1..=200 {
            assert_eq!(next_message(subscription).await.seq(), seq);
        }
        let end = next_delivery(subscription).await;
        assert!(
            matches!(&end, Delivery::EpochEnded(end) if !end.tail_unknown),
            "{end:?}"
        );
    }
    until("the zone has stopped", || b2.other_zones()[0].state == "stopped").await;
}

#[tokio::test]
async fn a_queue_group_in_several_zones_gets_each_message_once() {
    let lab = Lab::default();
    let [a1, _a2, b1, b2, c1] = zones(&lab, ["a1", "a2", "b1", "b2", "c1"]).await;
    let mut members = Vec::new();
    for node in [&b1, &b2, &c1] {
        members.push(subscribe(node, EVENTS, "$queue:workers:t").await);
    }
    for _ in 0..200 {
        a1.publish(EVENTS, &draft("t", "x")).unwrap();
    }
    let [x, y, z] = &mut members[..] else { panic!() };
    let mut seqs = BTreeSet::new();
    while seqs.len() < 200 {
        let message = tokio::select! {
            message = next_message(x) => message,
            message = next_message(y) => message,
            message = next_message(z) => message,
        };
        assert!(seqs.insert(message.seq()), "{message:?} came twice");
    }
}

#[tokio::test]
async fn a_queue_group_gets_messages_in_another_zone_only_if_the_own_one_has_no_member() {
    let lab = Lab::default();
    let nodes = zones(&lab, ["a1", "a2", "a3", "b1"]).await;
    let (near, [b1]) = nodes.split_last_chunk().unwrap();
    let mut far = subscribe(b1, EVENTS, "$queue:workers:t").await;
    // One of them is the relay, and has the pattern for `far` already.
    for member in near {
        let mut subscription = subscribe(member, EVENTS, "$queue:workers:t").await;
        for publisher in near {
            for _ in 0..4 {
                publisher.publish(EVENTS, &draft("t", "near")).unwrap();
                assert_eq!(next_text(&mut subscription).await, "near");
            }
        }
        member.internals().leave_queue_group(&subscription).await;
    }
    for publisher in near {
        publisher.publish(EVENTS, &draft("t", "far")).unwrap();
        assert_eq!(next_text(&mut far).await, "far");
    }
}

#[tokio::test]
async fn a_waiting_publisher_loses_nothing_to_a_slow_subscriber_in_another_zone() {
    const MESSAGES: u64 = 3_000;
    let lab = Lab::default();
    let [a1, _a2, b1, b2] = zones(&lab, ["a1", "a2", "b1", "b2"]).await;
    let [_relay, reader] = by_role([b1, b2]);
    let older = Config::new(reader.id().clone());
    let mut newer = older.clone();
    newer.instances[EVENTS.index()].queue_messages = 512;
    reader.take_over(&older, &newer);
    let mut subscription = subscribe(&reader, EVENTS, "t").await;
    let publish = async {
        for _ in 0..MESSAGES {
            a1.publish_waiting(EVENTS, &draft("t", "x"), SOON).await.unwrap();
        }
    };
    let read = async {
        for seq in 1..=MESSAGES {
            assert_eq!(next_message(&mut subscription).await.seq(), seq);
            if seq % 100 == 0 {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        }
    };
    tokio::join!(publish, read);
}

/// Creates a work group for `t` at the first node, and waits until all know it.
async fn create_group(nodes: &[Node]) -> GroupName {
    let group = GroupName::new("billing").unwrap();
    let created = nodes[0].set_group(&group, GroupSettings::new(EVENTS, [pattern("t")]));
    assert_eq!(created, Ok(true));
    until("all know the group", || {
        nodes.iter().all(|node| node.groups().contains_key(&group))
    })
    .await;
    group
}

#[tokio::test]
async fn a_worker_does_the_jobs_of_another_zone() {
    let lab = Lab::default();
    let nodes = zones(&lab, ["a1", "a2", "b1", "b2"]).await;
    let group = create_group(&nodes).await;
    for at in &nodes[2..] {
        let mut worker = at.work(&group).unwrap();
        for from in &nodes[..2] {
            from.publish(EVENTS, &draft("t", "x")).unwrap();
            let job = soon("a job", worker.next()).await.unwrap();
            assert_eq!(job.envelope().source().node, *from.id());
            assert_eq!(job.done_confirmed().await, Ok(()));
        }
    }
}

#[tokio::test]
async fn a_worker_in_another_zone_gets_only_the_jobs_that_those_of_the_own_zone_leave() {
    let lab = Lab::default();
    let nodes = zones(&lab, ["a1", "a2", "b1"]).await;
    let group = create_group(&nodes).await;
    let [a1, a2, b1] = &nodes;
    let publish = || a1.publish(EVENTS, &draft("t", "x")).unwrap();
    let mut far = b1.work(&group).unwrap();
    // After a job, the origin knows the worker.
    publish();
    let job = soon("a job", far.next()).await.unwrap();
    assert_eq!(job.done_confirmed().await, Ok(()));
    publish();
    let kept = soon("a job", far.next()).await.unwrap();
    let mut near = a2.work(&group).unwrap();
    publish();
    let job = soon("a job", near.next()).await.unwrap();
    assert_eq!(
        [job.done_confirmed().await, kept.done_confirmed().await],
        [Ok(()), Ok(())]
    );

    for _ in 0..20 {
        publish();
        let job = tokio::select! {
            job = soon("a job", near.next()) => job.unwrap(),
            job = far.next() => panic!("{job:?}"),
        };
        assert_eq!(job.done_confirmed().await, Ok(()));
    }
    publish();
    let _busy = soon("a job", near.next()).await.unwrap();
    let left = publish();
    assert_eq!(soon("a job", far.next()).await.unwrap().envelope().id(), left);
}

#[tokio::test]
async fn a_stream_is_used_from_another_zone() {
    let lab = Lab::default();
    let [a1, a2, b1, b2] = zones(&lab, ["a1", "a2", "b1", "b2"]).await;
    assert!(a1.streams().set(&orders(), settings()).await.unwrap());
    for node in [&b1, &b2] {
        until("the stream is known", || node.streams().get(&orders()).is_some()).await;
    }
    let mut reader = b2.streams().follow(&orders(), ReadStream::new([])).await.unwrap();
    assert_eq!(append(&b1, "one", Expect::Version(0)).await.unwrap(), 1);
    assert_eq!(append(&b2, "two", Expect::Version(1)).await.unwrap(), 2);
    assert_eq!([next(&mut reader).await, next(&mut reader).await], ["1 one", "2 two"]);
    assert_eq!(read(&b1).await, ["1 one", "2 two"]);

    // A zone that is added later learns what the others share.
    let c1 = start(&lab, "c1", Some(&b1)).await;
    wait_until_linked([&a1, &a2, &b1, &b2, &c1]).await;
    until("the new zone knows the stream", || {
        c1.streams().get(&orders()).is_some()
    })
    .await;
    assert_eq!(append(&c1, "three", Expect::Version(2)).await.unwrap(), 3);
}
