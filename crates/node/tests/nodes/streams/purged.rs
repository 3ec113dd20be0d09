//! What replays have of the messages that were purged from a stream.

use std::fs;
use std::time::Duration;

use bellwether::config::Storage;
use bellwether::streams::{Append, Expect, Hiding, StreamName, StreamSettings};
use bellwether::work::{GroupName, GroupSettings};
use bellwether::{Delivery, Instance, Node, ReplayFrom};
use bellwether_tests::deadline::{eventually, soon};
use bellwether_tests::embedded::*;

use super::{INSTANCE, append, files, orders, settings, start, start_with};

/// The payloads that a replay has, with `(N)` for a gap of purged messages.
async fn replay_of(node: &Node, instance: Instance, topics: &str) -> String {
    let subscribed = node.subscribe_from(instance, [pattern(topics)], ReplayFrom::Earliest);
    let (mut subscription, _) = subscribed.await.unwrap();
    let mut all = Vec::new();
    loop {
        match next_delivery(&mut subscription).await {
            Delivery::Message(message) => all.push(String::from_utf8_lossy(message.payload()).into_owned()),
            Delivery::Gap(gap) if gap.cause.name() == "purged" && gap.exact => all.push(format!("({})", gap.count)),
            Delivery::Live(_) => return all.join(" "),
            _ => {}
        }
    }
}

/// Appended messages are published, and other nodes learn of a purge, a moment after the answer.
async fn expect_replay(node: &Node, topics: &str, expected: &str) {
    eventually(expected, async || replay_of(node, INSTANCE, topics).await == expected).await;
}

async fn capture(node: &Node, topic: &str, text: &str) {
    let id = node.publish(INSTANCE, &draft(topic, text)).unwrap();
    assert!(node.streams().captured(&orders(), &id).await.unwrap());
}

#[tokio::test]
async fn every_node_leaves_out_exactly_the_purged_messages() {
    let lab = Lab::default();
    let [a, b] = lab.two_embedded().await;
    b.publish(INSTANCE, &draft("orders:1", "before")).unwrap();
    let streams = a.streams();
    streams.set(&orders(), settings(&["orders:*"])).await.unwrap();
    b.streams().find(&orders()).await.unwrap();
    capture(&b, "orders:1", "published").await;
    capture(&b, "orders:2", "other").await;
    b.publish(INSTANCE, &draft("stock:1", "beside")).unwrap();
    capture(&b, "orders:1", "published").await;
    append(&streams, "orders:1", "appended").await;
    let through = append(&streams, "orders:1", "appended").await;
    append(&streams, "orders:1", "later").await;

    let purged = b.streams().purge(&orders(), Some(pattern("+:1")), Some(through)).await;
    assert_eq!(purged.unwrap(), 4);
    let c = lab.start("c", &[&a]).await;
    for node in [&a, &b, &c] {
        expect_replay(node, "+:+", "before (1) other beside (2) later (1)").await;
    }
}

#[tokio::test]
async fn only_an_administrator_hides_published_messages_and_a_limit_hides_nothing() {
    let lab = Lab::default();
    let mut limited = settings(&["orders:*"]);
    limited.max_messages = Some(2);
    let (node, streams) = start_with(&lab, limited).await;
    for text in ["one", "two", "three"] {
        append(&streams, "orders:1", text).await;
    }
    expect_replay(&node, "orders:*", "one two three").await;
    capture(&node, "orders:2", "published").await;
    let replaced = streams.purge_hiding(&orders(), None, Some(3), Hiding::Nothing).await;
    assert_eq!(replaced.unwrap(), 1);
    assert_eq!(replay_of(&node, INSTANCE, "orders:*").await, "one two three published");
    streams
        .purge_hiding(&orders(), None, None, Hiding::Appended)
        .await
        .unwrap();
    assert_eq!(replay_of(&node, INSTANCE, "orders:*").await, "(3) published");
}

#[tokio::test]
async fn an_administrator_hides_what_another_client_has_purged_of_a_topic() {
    let lab = Lab::default();
    let (node, streams) = start(&lab).await;
    for (topic, again) in [("orders:1", Some(pattern("orders:1"))), ("orders:2", None)] {
        capture(&node, topic, "published").await;
        append(&streams, topic, "appended").await;
        let name = orders();
        let by_client = async || {
            streams
                .purge_hiding(&name, Some(pattern(topic)), None, Hiding::Appended)
                .await
        };
        assert_eq!(by_client().await.unwrap(), 2);
        assert_eq!(replay_of(&node, INSTANCE, topic).await, "published (1)");
        assert_eq!(streams.purge(&name, again, None).await.unwrap(), 0);
        by_client().await.unwrap();
        assert_eq!(replay_of(&node, INSTANCE, topic).await, "(2)");
    }
}

#[tokio::test]
async fn a_stream_of_the_same_name_is_another_one() {
    let lab = Lab::default();
    let (node, streams) = start(&lab).await;
    for (texts, removed, expected) in [
        (["a1", "a2"], 1, "(1) a2"),
        (["b1", "b2"], 2, "(1) a2 b1 (1)"),
        (["c1", "c2"], 9, "(1) a2 b1 (1) c1 c2"),
    ] {
        streams.set(&orders(), settings(&["orders:*"])).await.unwrap();
        for text in texts {
            append(&streams, "orders:1", text).await;
        }
        streams.remove_message(&orders(), removed).await.unwrap();
        expect_replay(&node, "orders:*", expected).await;
        streams.delete(&orders()).await.unwrap();
    }
}

#[tokio::test]
async fn the_messages_of_a_former_home_are_hidden() {
    let lab = Lab::default();
    let [a, b] = lab.two_embedded().await;
    a.streams().set(&orders(), settings(&["orders:*"])).await.unwrap();
    append(&a.streams(), "orders:1", "at a").await;
    a.streams().move_to(&orders(), b.id()).await.unwrap();
    append(&b.streams(), "orders:1", "at b").await;
    b.streams().purge(&orders(), None, None).await.unwrap();
    expect_replay(&a, "orders:*", "(1) (1)").await;
}

#[tokio::test]
async fn other_consumers_still_get_purged_messages() {
    let lab = Lab::default();
    let (node, streams) = start(&lab).await;
    let group = GroupName::new("mail").unwrap();
    let of_topics = GroupSettings::new(INSTANCE, [pattern("orders:*")]);
    node.set_group(&group, of_topics).unwrap();
    append(&streams, "orders:1", "secret").await;
    streams.purge(&orders(), None, None).await.unwrap();
    let mut worker = node.work(&group).unwrap();
    let job = soon("a job", worker.next()).await.unwrap();
    assert_eq!(job.envelope().payload(), b"secret");
}

#[tokio::test]
async fn a_record_outlasts_a_restart_and_ends_when_no_feed_has_its_messages() {
    let lab = Lab::default();
    let start = async || {
        let builder = lab.without_secret("a");
        let on_disk = builder.instance(Instance::Audit, |audit| audit.storage = Storage::Disk);
        on_disk.start().await.unwrap()
    };
    let node = start().await;
    for instance in [Instance::Events, Instance::Audit] {
        let (streams, name) = (node.streams(), StreamName::new(instance.name()).unwrap());
        let topic = format!("of:{instance}");
        streams
            .set(&name, StreamSettings::new(instance, [pattern(&topic)]))
            .await
            .unwrap();
        let secret = Append::new(draft(&topic, "secret"), Expect::Any);
        streams.append(&name, secret).await.unwrap();
        streams.purge(&name, Some(pattern(&topic)), None).await.unwrap();
    }
    node.shutdown().await;
    let node = start().await;
    assert_eq!(replay_of(&node, Instance::Audit, "of:*").await, "(1)");

    tokio::time::pause();
    tokio::time::sleep(Duration::from_secs(3_700)).await;
    tokio::time::resume();
    let has_ended = |topic: &str| {
        let journals = files(&lab.folder().join("a/purged"), ".journal");
        let bytes = Vec::from_iter(journals.iter().flat_map(|file| fs::read(file).unwrap()));
        let text = String::from_utf8_lossy(&bytes).into_owned();
        let (_, newest) = text.rsplit_once(&format!("/{topic}\"")).unwrap();
        !newest.split_once("\"at\"").unwrap().0.contains("\"value\"")
    };
    eventually("the record of the instance in memory ends", async || {
        has_ended("of:events")
    })
    .await;
    assert!(!has_ended("of:audit"));
    assert_eq!(replay_of(&node, Instance::Audit, "of:*").await, "(1)");
}
