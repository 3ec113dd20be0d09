//! Feeds on disk: replays reach over restarts, damage is local, and a disk that cannot be used is reported.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bellwether::config::{Layer, Storage};
use bellwether::status::KeepError;
use bellwether::subscriptions::FeedPosition;
use bellwether::{Config, Delivery, Instance, MessageId, Node, ReplayFrom, StartError, Subscription, Timestamp};
use bellwether_message::Source;
use bellwether_store::recorded_disk::RecordedDisk;
use bellwether_tests::embedded::*;
use serde_json::{Value, json};

use crate::replay::{replayed_of, until_live};

const INSTANCE: Instance = Instance::Audit;
const OTHER_SECRET: &str = "the secret that has replaced it, as long";

/// Publishes messages, each of which is stored alone. Returns the id of the last one.
async fn publish(node: &Node, texts: &[&str]) -> MessageId {
    let mut last = None;
    for text in texts {
        let id = node.publish(INSTANCE, &draft("t:x", text)).unwrap();
        node.stored(&id).await.unwrap();
        last = Some(id);
    }
    last.unwrap()
}

/// Replays on every node. All have to deliver the same.
async fn replay(nodes: &[Node], from: ReplayFrom) -> Vec<String> {
    let mut replayed: Vec<Vec<String>> = Vec::new();
    for node in nodes {
        replayed.push(replayed_of(INSTANCE, node, from.clone()).await);
    }
    let first = replayed.remove(0);
    replayed.iter().for_each(|other| assert_eq!(*other, first, "{from:?}"));
    first
}

#[tokio::test]
async fn replays_reach_over_restarts_a_replaced_secret_and_damage() {
    let lab = Lab::default();
    let b = lab.builder("b").secrets([lab.secret(), OTHER_SECRET]).unwrap();
    let b = b.start().await.unwrap();
    // Its memory holds one message, or two that are not on disk.
    let start = async |secrets: [&str; 2]| {
        let a = lab.on_disk("a").secrets(secrets).unwrap().seed(address(&b));
        let a = a.instance(INSTANCE, |audit| audit.backlog_messages = 2);
        linked([a.start().await.unwrap(), b.clone()]).await
    };
    let nodes = start([lab.secret(), OTHER_SECRET]).await;
    let third = publish(&nodes[0], &["one", "two", "three"]).await;
    tokio::time::sleep(Duration::from_millis(5)).await;
    let time = Timestamp::now();
    publish(&nodes[0], &["four", "five", "six"]).await;
    let all = ["a1", "a2", "a3", "a4", "a5", "a6", "live 6 []"];
    assert_eq!(replay(&nodes, ReplayFrom::Earliest).await, all);
    let later = ["a4", "a5", "a6", "live 3 []"];
    for from in [
        ReplayFrom::Last(3),
        ReplayFrom::Time(time),
        ReplayFrom::After(third.clone()),
    ] {
        assert_eq!(replay(&nodes, from).await, later);
    }

    let known = position(&nodes[0], INSTANCE, 3);
    nodes[0].shutdown().await;
    let nodes = start([OTHER_SECRET, lab.secret()]).await;
    publish(&nodes[0], &["one", "two"]).await;
    let all = ["a1", "a2", "a3", "a4", "a5", "a6", "ended a6", "a1", "a2", "live 8 []"];
    assert_eq!(replay(&nodes, ReplayFrom::Earliest).await, all);
    let later = ["a4", "a5", "a6", "ended a6", "a1", "a2", "live 5 []"];
    let resume = |seq| ReplayFrom::Resume(vec![FeedPosition { seq, ..known.clone() }]);
    for from in [ReplayFrom::Time(time), ReplayFrom::After(third.clone()), resume(3)] {
        assert_eq!(replay(&nodes, from).await, later);
    }
    let last = replay(&nodes, ReplayFrom::Last(3)).await;
    assert_eq!(last, ["a6", "a1", "a2", "live 3 []"]);
    assert_eq!(replay(&nodes, resume(6)).await, ["ended a6", "a1", "a2", "live 2 []"]);
    // The start of the very next epoch marks an end that was reported. Earlier versions wrote it for a node that was away.
    let next = Source::new("a", known.source.epoch.next().0).unwrap();
    let mark = FeedPosition {
        source: Arc::new(next),
        seq: 0,
        ..known.clone()
    };
    let marked = |seq| ReplayFrom::Resume(vec![FeedPosition { seq, ..known.clone() }, mark.clone()]);
    assert_eq!(replay(&nodes, marked(6)).await, ["a1", "a2", "live 2 []"]);
    assert_eq!(replay(&nodes, marked(3)).await, later);

    nodes[0].shutdown().await;
    let folder = lab.folder().join("a/feeds/audit/a");
    let mut files: Vec<_> = fs::read_dir(folder).unwrap().map(|file| file.unwrap().path()).collect();
    files.sort();
    let mut bytes = fs::read(&files[0]).unwrap();
    let at = bytes.windows(4).position(|bytes| bytes == b"four").unwrap();
    bytes[at] ^= 1;
    fs::write(&files[0], bytes).unwrap();
    let nodes = start([OTHER_SECRET, lab.secret()]).await;
    let rest = "a1, a2, a3, gap a4-4 storage, a5, a6, ended a6, a1, a2, ended a2, live 7 []";
    assert_eq!(replay(&nodes, ReplayFrom::Earliest).await.join(", "), rest);
}

/// Far more messages than are read at once, stored in groups of many.
#[tokio::test]
async fn a_long_feed_is_replayed_from_disk_without_a_hole() {
    const MESSAGES: usize = 2_000;
    let lab = Lab::default();
    let start = async || lab.on_disk("a").start().await.unwrap();
    let a = start().await;
    for _ in 0..MESSAGES {
        a.publish(INSTANCE, &draft("t:x", "x")).unwrap();
    }
    a.shutdown().await;
    let replayed = replay(&[start().await], ReplayFrom::Earliest).await;
    let mut all: Vec<String> = (1..=MESSAGES).map(|seq| format!("a{seq}")).collect();
    all.extend([format!("ended a{MESSAGES}"), format!("live {MESSAGES} []")]);
    assert_eq!(replayed, all);
}

/// Other programs on the host may use up its file descriptors for a moment.
#[tokio::test]
async fn messages_are_not_missing_while_their_files_cannot_be_opened() {
    let (lab, disk) = (Lab::default(), RecordedDisk::default());
    let b = lab.start("b", &[]).await;
    let a = lab.on_disk("a").seed(address(&b)).disk(Arc::new(disk.clone()));
    let a = a.instance(INSTANCE, |audit| audit.backlog_messages = 2);
    let nodes = linked([a.start().await.unwrap(), b]).await;
    publish(&nodes[0], &["one", "two", "three", "four"]).await;
    disk.set_exhausted(true);
    let mut replays = Vec::new();
    for node in &nodes {
        let subscribed = node.subscribe_from(INSTANCE, [pattern("t:*")], ReplayFrom::Earliest);
        replays.push(subscribed.await.unwrap().0);
    }
    // Until both have tried to read the files.
    tokio::time::sleep(Duration::from_millis(300)).await;
    disk.set_exhausted(false);
    for replay in &mut replays {
        assert_eq!(until_live(replay).await, ["a1", "a2", "a3", "a4", "live 4 []"]);
    }
}

#[tokio::test]
async fn a_data_directory_that_cannot_be_written_is_reported() {
    let lab = Lab::default();
    fs::create_dir(lab.folder().join("a")).unwrap();
    // Not even root can create a folder in a file.
    fs::write(lab.folder().join("a/feeds"), "").unwrap();
    let start = |storage| {
        let a = lab.builder("a");
        a.instance(INSTANCE, |audit| audit.storage = storage).start()
    };
    let err = start(Storage::Disk).await.unwrap_err();
    assert!(matches!(&err, StartError::Storage { instance: INSTANCE, .. }), "{err}");
    assert!(err.to_string().contains("a/feeds/audit/a cannot be written"), "{err}");

    let a = start(Storage::DiskIfPossible).await.unwrap();
    assert!(!a.is_on_disk(INSTANCE));
    publish(&a, &["one"]).await;
}

#[tokio::test]
async fn an_instance_that_is_configured_to_be_in_memory_stays_there() {
    let lab = Lab::default();
    let text = format!(
        "data_dir = '{}'\n[instances.audit]\nstorage = 'memory'",
        lab.folder().display()
    );
    let layer = Layer::from_toml(&text, Path::new("bellwether.toml")).unwrap();
    let mut config = Config::resolve(layer).unwrap();
    config.listen.set_port(0);
    let node = Node::start(config).await.unwrap();
    let err = node.internals().keep_on_disk(INSTANCE).await.unwrap_err();
    assert!(matches!(&err, KeepError::Configured { instance: INSTANCE }), "{err}");
    node.internals().keep_on_disk(Instance::Events).await.unwrap();
    assert!(node.is_on_disk(Instance::Events) && !node.is_on_disk(INSTANCE));
    node.shutdown().await;
}

#[tokio::test]
async fn other_nodes_witness_what_a_node_has_stored() {
    /// The heads in the next message with some.
    async fn next_heads(subscription: &mut Subscription) -> Value {
        loop {
            if let Delivery::Message(envelope) = next_delivery(subscription).await {
                let message: Value = serde_json::from_slice(envelope.payload()).unwrap();
                return message["heads"].clone();
            }
        }
    }

    let lab = Lab::default();
    let b = lab.on_disk("b").start().await.unwrap();
    let a = lab.on_disk("a").seed(address(&b)).start().await.unwrap();
    wait_until_linked(&[a.clone(), b.clone()]).await;
    let subscribed = b.subscribe(Instance::Security, [pattern("$bw:heads:+")]).await;
    let mut heads = subscribed.unwrap().0;
    publish(&a, &["one", "two"]).await;
    a.leave().await;
    let stated = next_heads(&mut heads).await;
    for (key, expected) in [("node", json!("a")), ("instance", json!("audit")), ("seq", json!(2))] {
        assert_eq!(stated[0][key], expected, "{stated}");
    }
    // The other node repeats it in its own feed, where it is kept on another disk.
    b.leave().await;
    assert_eq!(next_heads(&mut heads).await, stated);
}
