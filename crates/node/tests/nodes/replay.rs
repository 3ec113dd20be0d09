//! Replays: kept messages are merged, and continue with new ones without loss or duplicates.

use std::fs;
use std::sync::Arc;
use std::time::Duration;

use bellwether::config::Storage;
use bellwether::messages::Epoch;
use bellwether::subscriptions::FeedPosition;
use bellwether::{Delivery, Instance, Node, ReplayFrom, Subscription, Timestamp};
use bellwether_tests::deadline::SOON;
use bellwether_tests::embedded::*;
use serde_json::{Value, json};

const INSTANCE: Instance = Instance::Events;

/// The next delivery as a short text.
async fn next(subscription: &mut Subscription) -> String {
    match next_delivery(subscription).await {
        Delivery::Message(envelope) => format!("{}{}", envelope.source().node, envelope.seq()),
        Delivery::Gap(gap) => format!("gap {}{}-{} {}", gap.source.node, gap.first, gap.last, gap.cause),
        Delivery::EpochEnded(ended) => format!("ended {}{}", ended.source.node, ended.last_seq),
        Delivery::Live(live) => {
            let missing: Vec<String> = live.incomplete.iter().map(ToString::to_string).collect();
            format!("live {} [{}]", live.replayed, missing.join(" "))
        }
        other => panic!("{other:?}"),
    }
}

pub(crate) async fn until_live(subscription: &mut Subscription) -> Vec<String> {
    let mut all = Vec::new();
    loop {
        all.push(next(subscription).await);
        if all.last().unwrap().starts_with("live") {
            return all;
        }
    }
}

async fn from(node: &Node, text: &str, from: ReplayFrom) -> Subscription {
    node.subscribe_from(INSTANCE, [pattern(text)], from).await.unwrap().0
}

/// Returns the messages that are replayed until the subscription goes live.
async fn replayed(node: &Node, text: &str, start: ReplayFrom) -> Vec<String> {
    until_live(&mut from(node, text, start).await).await
}

/// Returns the messages of an instance that are replayed on the topics `t:*`.
pub(crate) async fn replayed_of(instance: Instance, node: &Node, start: ReplayFrom) -> Vec<String> {
    let subscribed = node.subscribe_from(instance, [pattern("t:*")], start).await;
    until_live(&mut subscribed.unwrap().0).await
}

/// Starts three nodes that publish in turn: a1, b1, c1, a2, b2, c2, … They share one clock.
async fn three_that_have_published(lab: &Lab, rounds: usize) -> [Node; 3] {
    let nodes = lab.three_embedded().await;
    for _ in 0..rounds {
        for node in &nodes {
            node.publish(INSTANCE, &draft("t:x", "x")).unwrap();
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    }
    nodes
}

#[tokio::test]
async fn earliest_replays_all_kept_messages_by_time_and_then_goes_live() {
    let lab = Lab::default();
    let [a, b, c] = three_that_have_published(&lab, 3).await;
    let mut all = from(&b, "t:*", ReplayFrom::Earliest).await;
    let deliveries = until_live(&mut all).await;
    let expected = ["a1", "b1", "c1", "a2", "b2", "c2", "a3", "b3", "c3", "live 9 []"];
    assert_eq!(deliveries, expected);
    for node in [&a, &b, &c] {
        node.publish(INSTANCE, &draft("t:y", "y")).unwrap();
    }
    let mut live = [next(&mut all).await, next(&mut all).await, next(&mut all).await];
    live.sort();
    assert_eq!(live, ["a4", "b4", "c4"]);
    assert_eq!(replayed(&b, "none", ReplayFrom::Earliest).await, ["live 0 []"]);
}

#[tokio::test]
async fn last_counts_messages_across_all_nodes() {
    let lab = Lab::default();
    let [_a, b, _c] = three_that_have_published(&lab, 3).await;
    let deliveries = replayed(&b, "t:*", ReplayFrom::Last(4)).await;
    assert_eq!(deliveries, ["c2", "a3", "b3", "c3", "live 4 []"]);
    assert_eq!(replayed(&b, "t:*", ReplayFrom::Last(0)).await, ["live 0 []"]);
    assert_eq!(replayed(&b, "t:*", ReplayFrom::Last(99)).await.len(), 10);
}

#[tokio::test]
async fn a_replay_from_a_time_starts_with_the_first_message_not_older() {
    let lab = Lab::default();
    let [a, _b, c] = three_that_have_published(&lab, 1).await;
    tokio::time::sleep(Duration::from_millis(5)).await;
    let now = Timestamp::now();
    c.publish(INSTANCE, &draft("t:x", "x")).unwrap();
    let deliveries = replayed(&a, "t:*", ReplayFrom::Time(now)).await;
    assert_eq!(deliveries, ["c2", "live 1 []"]);
}

#[tokio::test]
async fn a_resume_continues_after_its_positions_and_replays_other_feeds_completely() {
    let lab = Lab::default();
    let [a, b, c] = three_that_have_published(&lab, 3).await;
    let position = |node: &Node, seq| position(node, INSTANCE, seq);
    let positions = vec![position(&a, 2), position(&b, 3), position(&c, FeedPosition::LIVE)];
    let deliveries = replayed(&b, "t:*", ReplayFrom::Resume(positions)).await;
    // Where c was when the first subscription began is not known.
    assert_eq!(deliveries, ["gap c1-3 unreachable", "a3", "live 1 []"]);
    let positions = vec![position(&a, 3), position(&b, 3)];
    let deliveries = replayed(&b, "t:*", ReplayFrom::Resume(positions)).await;
    assert_eq!(deliveries, ["c1", "c2", "c3", "live 3 []"]);
}

/// Goal: what other nodes have published after a message follows it, too.
#[tokio::test]
async fn after_a_message_follow_the_later_ones_of_all_nodes() {
    let lab = Lab::default();
    let [a, b, c] = three_that_have_published(&lab, 3).await;
    let alerts = |node: &Node| node.publish(Instance::Alerts, &draft("t:x", "x")).unwrap();
    let first_alert = alerts(&a);
    for node in [&b, &c] {
        tokio::time::sleep(Duration::from_millis(2)).await;
        alerts(node);
    }
    let after = |id| ReplayFrom::After(id);
    let deliveries = replayed(&b, "t:*", after(a.internals().id_of(INSTANCE, 2))).await;
    assert_eq!(deliveries, ["b2", "c2", "a3", "b3", "c3", "live 5 []"]);
    let deliveries = replayed(&b, "t:*", after(c.internals().id_of(INSTANCE, 3))).await;
    assert_eq!(deliveries, ["live 0 []"]);
    for (id, expected) in [
        (
            a.internals().id_of(INSTANCE, 3),
            ["a1", "b1", "c1", "live 3 []"].as_slice(),
        ),
        (first_alert, &["b1", "c1", "live 2 []"]),
    ] {
        assert_eq!(replayed_of(Instance::Alerts, &c, after(id)).await, expected);
    }
    let never_published = after(a.internals().id_of(INSTANCE, 4));
    let reported = ["gap b1-3 unreachable", "gap c1-3 unreachable", "live 0 []"];
    assert_eq!(replayed(&b, "t:*", never_published).await, reported);
}

/// Goal: without the time of a message, those of other nodes that may be older are neither repeated nor skipped in silence.
#[tokio::test]
async fn after_a_message_of_a_node_that_is_away_or_has_lost_it_those_that_may_be_older_are_gaps() {
    let lab = Lab::default();
    let [a, b, c] = three_that_have_published(&lab, 2).await;
    let after = ReplayFrom::After(b.internals().id_of(INSTANCE, 2));
    a.publish(Instance::Alerts, &draft("t:x", "x")).unwrap();
    b.shutdown().await;
    wait_until_linked([&a, &c]).await;
    let mut subscription = from(&a, "t:*", after.clone()).await;
    let gaps = ["gap a1-2 unreachable", "gap c1-2 unreachable"];
    assert_eq!(until_live(&mut subscription).await, [gaps[0], gaps[1], "live 0 [b]"]);
    c.publish(INSTANCE, &draft("t:x", "x")).unwrap();
    assert_eq!(next(&mut subscription).await, "c3");
    let of_other_instance = replayed_of(Instance::Alerts, &c, after.clone()).await;
    assert_eq!(of_other_instance, ["gap a1-1 unreachable", "live 0 [b]"]);

    // What was published since its next start is later than the message.
    let b = lab.start("b", &[&a]).await;
    wait_until_linked([&a, &b, &c]).await;
    a.publish(INSTANCE, &draft("t:x", "x")).unwrap();
    let mut deliveries = replayed(&a, "t:*", after).await;
    deliveries.retain(|delivery| !delivery.starts_with("ended"));
    assert_eq!(deliveries, [gaps[0], "a3", "gap c1-3 unreachable", "live 1 []"]);
}

#[tokio::test]
async fn after_a_message_that_has_left_the_backlog_a_gap_names_it_and_all_retained_ones_follow() {
    let lab = Lab::default();
    let a = lab
        .builder("a")
        .instance(INSTANCE, |events| events.backlog_messages = 1);
    let a = a.start().await.unwrap();
    let b = lab.start("b", &[&a]).await;
    let [a, b] = linked([a, b]).await;
    for node in [&b, &a, &a] {
        node.publish(INSTANCE, &draft("t", "x")).unwrap();
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    let deliveries = replayed(&b, "t", ReplayFrom::After(a.internals().id_of(INSTANCE, 1))).await;
    assert_eq!(deliveries, ["gap a1-1 backlog_overrun", "b1", "a2", "live 2 []"]);
}

#[tokio::test]
async fn messages_lost_from_a_backlog_or_by_a_restart_are_reported_as_gaps() {
    let lab = Lab::default();
    let a = lab.builder("a");
    let a = a.instance(INSTANCE, |events| events.backlog_messages = 2);
    let a = a.start().await.unwrap();
    let b = lab.start("b", &[&a]).await;
    let [a, b] = linked([a, b]).await;
    // So that a's messages are sent to b.
    let mut watching = subscribe(&b, INSTANCE, "t").await;
    for seq in 1..=5 {
        a.publish(INSTANCE, &draft("t", "x")).unwrap();
        assert_eq!(next(&mut watching).await, format!("a{seq}"));
    }
    let deliveries = replayed(&b, "t", ReplayFrom::Earliest).await;
    assert_eq!(deliveries, ["gap a1-3 backlog_overrun", "a4", "a5", "live 2 []"]);

    let before = position(&a, INSTANCE, 4);
    a.shutdown().await;
    assert_eq!(next(&mut watching).await, "ended a5");
    let a = lab.start("a", &[&b]).await;
    let [a, b] = linked([a, b]).await;
    a.publish(INSTANCE, &draft("t", "x")).unwrap();
    assert_eq!(next(&mut watching).await, "a1");
    let deliveries = replayed(&b, "t", ReplayFrom::Earliest).await;
    assert_eq!(deliveries, ["gap a1-5 restarted", "ended a5", "a1", "live 1 []"]);
    let deliveries = replayed(&b, "t", ReplayFrom::Resume(vec![before.clone()])).await;
    assert_eq!(deliveries, ["gap a5-5 restarted", "ended a5", "a1", "live 1 []"]);
    let mut unknown = before;
    unknown.seq = 9;
    Arc::make_mut(&mut unknown.source).epoch.0 -= 1;
    let deliveries = replayed(&b, "t", ReplayFrom::Resume(vec![unknown])).await;
    // Of the epoch between the two, every message is missing.
    let expected = ["ended a9", "gap a1-5 restarted", "ended a5", "a1", "live 1 []"];
    assert_eq!(deliveries, expected);
}

#[tokio::test]
async fn a_replay_under_load_goes_live_without_loss_or_duplicates() {
    let lab = Lab::default();
    let [a, b, c] = lab.three_embedded().await;
    let publish = |node: Node| {
        tokio::spawn(async move {
            for n in 0..6000 {
                node.publish_waiting(INSTANCE, &draft("t", "x"), SOON).await.unwrap();
                if n % 20 == 0 {
                    tokio::time::sleep(Duration::from_millis(1)).await;
                }
            }
        })
    };
    let publishers = [publish(a.clone()), publish(b.clone()), publish(c.clone())];
    tokio::time::sleep(Duration::from_millis(100)).await;
    let mut all = from(&b, "t", ReplayFrom::Earliest).await;
    let mut seqs = std::collections::BTreeMap::<String, u64>::new();
    let mut live = None;
    while live.is_none() || seqs.len() < 3 || seqs.values().any(|seq| *seq < 6000) {
        match next_delivery(&mut all).await {
            Delivery::Message(envelope) => {
                let seq = seqs.entry(envelope.source().node.to_string()).or_default();
                assert_eq!(envelope.seq(), *seq + 1, "of {}", envelope.source());
                *seq += 1;
            }
            Delivery::Live(end) => live = Some(end),
            other => panic!("{other:?}"),
        }
    }
    let live = live.expect("it goes live");
    assert!(live.replayed > 0 && live.incomplete.is_empty(), "{live:?}");
    for publisher in publishers {
        publisher.await.unwrap();
    }
}

#[tokio::test]
async fn a_node_that_has_stopped_is_named_by_replays_until_it_is_forgotten() {
    let lab = Lab::default();
    let [a, b, c] = three_that_have_published(&lab, 2).await;
    c.shutdown().await;
    let [a, b] = linked([a, b]).await;
    let deliveries = replayed(&b, "t:*", ReplayFrom::Earliest).await;
    assert_eq!(deliveries, ["a1", "b1", "a2", "b2", "live 4 [c]"]);
    b.forget(c.id()).await.unwrap();
    let deliveries = replayed(&b, "t:*", ReplayFrom::Earliest).await;
    assert_eq!(deliveries, ["a1", "b1", "a2", "b2", "live 4 []"]);
    drop(a);
}

/// The whole mesh has stopped just after a member's return, before that member could take back the notice of its stop.
#[tokio::test]
async fn a_member_is_forgotten_in_its_last_epoch_although_its_notice_is_about_an_earlier_one() {
    let lab = Lab::default();
    let [a, b, c] = lab.three_embedded().await;
    c.shutdown().await;
    let [a, b] = linked([a, b]).await;
    b.shutdown().await;
    let file = lab.folder().join("b/members.json");
    let mut stored: Value = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
    stored["members"] = json!([{"node": "c", "epoch": c.epoch().next(), "address": address(&c)}]);
    fs::write(&file, stored.to_string()).unwrap();

    let b = lab.start("b", &[&a]).await;
    let [_a, b] = linked([a, b]).await;
    assert_eq!(replayed(&b, "t:*", ReplayFrom::Earliest).await, ["live 0 [c]"]);
    b.forget(c.id()).await.unwrap();
    assert_eq!(replayed(&b, "t:*", ReplayFrom::Earliest).await, ["live 0 []"]);
}

/// The node's peers know a newer epoch, so it has to start again before they accept anything.
#[tokio::test]
async fn a_node_that_starts_above_a_newer_epoch_keeps_what_it_has_published() {
    const TRIMMED: Instance = Instance::Metrics;
    let lab = Lab::default();
    let a = lab.start("a", &[]).await;
    let mut config = lab.config("b");
    config.secrets = lab.secrets();
    config.instances[Instance::Audit.index()].storage = Storage::Disk;
    // Its backlog has the last message only.
    let trimmed = &mut config.instances[TRIMMED.index()];
    (trimmed.storage, trimmed.backlog_messages) = (Storage::Disk, 1);
    let refused = Node::start(config.clone()).await.unwrap();
    for text in ["one", "two", "three"] {
        refused.publish(INSTANCE, &draft("t:x", text)).unwrap();
        refused.publish(Instance::Audit, &draft("t:x", text)).unwrap();
        let id = refused.publish(TRIMMED, &draft("t:x", text)).unwrap();
        refused.stored(&id).await.unwrap();
    }
    refused.leave().await;

    config.seeds = vec![address(&a)];
    let newer = Epoch(refused.epoch().0 + 3_600_000);
    let b = bellwether::Internals::start_above(config.clone(), newer, &refused)
        .await
        .unwrap();
    assert!(b.epoch() > newer);
    wait_until_linked(&[a.clone(), b.clone()]).await;
    let all = replayed(&a, "t:*", ReplayFrom::Earliest).await;
    assert_eq!(all, ["b1", "b2", "b3", "live 3 []"]);
    // A client of the refused node has the first message already.
    let position = position(&refused, INSTANCE, 1);
    let resumed = replayed(&b, "t:*", ReplayFrom::Resume(vec![position.clone()])).await;
    assert_eq!(resumed, ["b2", "b3", "live 2 []"]);
    // On disk they are there once, too.
    b.all_stored(Instance::Audit).await.unwrap();
    let deliveries = replayed_of(Instance::Audit, &b, ReplayFrom::Earliest).await;
    assert_eq!(deliveries, ["b1", "b2", "b3", "live 3 []"]);
    // Also if the backlog had only the last of them, and after another restart.
    let first = FeedPosition {
        instance: TRIMMED,
        ..position
    };
    let all = replayed_of(TRIMMED, &b, ReplayFrom::Earliest).await;
    assert_eq!(all, ["b1", "b2", "b3", "ended b3", "live 3 []"]);
    let last = replayed_of(TRIMMED, &b, ReplayFrom::Last(2)).await;
    assert_eq!(last, ["b2", "b3", "live 2 []"]);
    let resumed = replayed_of(TRIMMED, &b, ReplayFrom::Resume(vec![first])).await;
    assert_eq!(resumed, ["b2", "b3", "ended b3", "live 2 []"]);
    let fourth = b.publish(TRIMMED, &draft("t:x", "four")).unwrap();
    assert_eq!(fourth.seq, 4);
    b.leave().await;
    let b = Node::start(config).await.unwrap();
    let all = replayed_of(TRIMMED, &b, ReplayFrom::Earliest).await;
    assert_eq!(all, ["b1", "b2", "b3", "ended b3", "b4", "ended b4", "live 4 []"]);
}

/// More subscriptions than a connection carries replays at once ask for everything, and some of them do not read.
#[tokio::test]
async fn every_reader_gets_the_whole_backlog_of_another_node_however_many_there_are() {
    const MESSAGES: usize = 3_000;
    let lab = Lab::default();
    let [a, b] = lab.two_embedded().await;
    for _ in 0..MESSAGES {
        a.publish(INSTANCE, &draft("t:x", &"x".repeat(100))).unwrap();
    }
    let mut paused = Vec::new();
    for _ in 0..20 {
        paused.push(from(&b, "t:*", ReplayFrom::Earliest).await);
    }
    // Their replays have begun.
    for subscription in &mut paused {
        assert_eq!(next(subscription).await, "a1");
    }
    let mut readers = Vec::new();
    for _ in 0..30 {
        readers.push(from(&b, "t:*", ReplayFrom::Earliest).await);
    }
    for reader in &mut readers {
        let all = until_live(reader).await;
        assert_eq!(all.len(), MESSAGES + 1);
        assert_eq!(all.last().unwrap(), &format!("live {MESSAGES} []"));
    }
    for subscription in &mut paused {
        assert_eq!(until_live(subscription).await.len(), MESSAGES);
    }
}
