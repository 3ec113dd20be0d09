//! Copies of messages on other nodes, with real processes: crashes, a lost disk, and a removed key.

use std::collections::BTreeSet;

use bellwether_tests::deadline::eventually;
use bellwether_tests::{Item, Lab, NodeCommand, Process, wait_until_linked};
use serde_json::Value;
use tokio::task::JoinSet;

use super::storage::publish;

const ALL: &[&str] = &["audit/*"];
/// Path that publishes a message and waits until it is on another disk.
const PUBLISH: &str = "/v1/publish/audit/logins?event=login&confirm=1";

fn with_copies(node: NodeCommand, copies: usize) -> NodeCommand {
    node.variable("BELLWETHER_AUDIT_COPIES", copies.to_string())
}

/// Waits until as many other nodes as configured have everything that this one has published.
async fn is_copied(node: &Process) {
    eventually(&format!("the messages of {} are copied", node.name()), async || {
        let instances = node.client().await.list::<Value>("/v1/instances").await;
        // Before the first count, both are 0.
        let is_copied = |info: &Value| info["copies_wanted"] != 0 && info["copies"] == info["copies_wanted"];
        instances
            .iter()
            .any(|info| info["instance"] == "audit" && is_copied(info))
    })
    .await;
}

/// Starts three nodes with copies, and waits until they keep them for each other.
async fn three(lab: &Lab, copies: usize) -> [Process; 3] {
    let nodes = lab.three_with(|node| with_copies(node, copies)).await;
    for node in &nodes {
        is_copied(node).await;
    }
    nodes
}

/// Replays everything at a node. Returns the ids of the messages, and the nodes that could not be asked.
async fn replay(node: &Process) -> (BTreeSet<String>, Value) {
    let mut stream = node.client().await.subscribe_from(ALL, "earliest").await;
    let mut ids = BTreeSet::new();
    loop {
        match stream.next().await {
            Some(Item::Message(message)) => {
                assert!(message.signed, "{message:?}");
                assert!(ids.insert(message.id.clone()), "twice: {message:?}");
            }
            Some(Item::Live(live)) => return (ids, live["incomplete"].clone()),
            Some(Item::EpochEnded(_) | Item::Subscribed { .. }) => {}
            other => panic!("{other:?}"),
        }
    }
}

/// Goal: a confirmed message survives a crash of all nodes and the loss of as many disks as there are copies. Method:
/// publishers at all nodes wait for the copies of each message until all nodes are killed at once; then the folders of
/// some are deleted.
async fn confirmed_messages_survive_the_loss_of(lost: &[&str]) {
    let (lab, copies) = (Lab::default(), lost.len());
    let mut nodes = three(&lab, copies).await;
    let mut publishers = JoinSet::new();
    for node in nodes.iter().flat_map(|node| [node.http(); 2]) {
        publishers.spawn(async move { publish(node, &format!("&confirm={copies}")).await });
    }
    let mut stream = nodes[1].client().await.subscribe_from(ALL, "earliest").await;
    let mut received = 0;
    while received < 300 {
        received += usize::from(matches!(stream.next().await, Some(Item::Message(_))));
    }
    let [a, b, c] = &mut nodes;
    tokio::join!(a.kill(), b.kill(), c.kill());
    let published: BTreeSet<String> = publishers.join_all().await.into_iter().flatten().collect();
    for name in ["a", "b", "c"] {
        let writer = format!("/{name}/");
        assert!(published.iter().any(|id| id.contains(&writer)), "{name}: {published:?}");
    }
    for name in lost {
        std::fs::remove_dir_all(lab.folder().join(name)).unwrap();
    }

    for node in &three(&lab, copies).await {
        eventually(&format!("everything is replayed at {}", node.name()), async || {
            published.is_subset(&replay(node).await.0)
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_with_one_copy_survive_a_crash_of_all_nodes_and_the_loss_of_a_disk() {
    confirmed_messages_survive_the_loss_of(&["a"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_with_two_copies_survive_a_crash_of_all_nodes_and_the_loss_of_two_disks() {
    confirmed_messages_survive_the_loss_of(&["a", "c"]).await;
}

/// Goal: an audit trail outlives its key and one of its writers. Method: a node stops for good, and the others are
/// started with another secret only.
#[tokio::test]
async fn messages_signed_with_a_removed_key_are_read_from_the_copy_of_a_node_that_is_gone() {
    let lab = Lab::default();
    let mut nodes = three(&lab, 1).await;
    let mut published = BTreeSet::new();
    for node in &nodes {
        let mut client = node.client().await;
        for text in ["one", "two"] {
            published.insert(client.publish_to(PUBLISH, text).await);
        }
    }
    let [a, b, c] = &mut nodes;
    assert_eq!(a.terminate().await, 0);
    tokio::join!(b.kill(), c.kill());

    let node = |name| with_copies(lab.node(name), 1).secret("the secret that has replaced it, also of 32 bytes");
    let b = node("b").start().await;
    let c = node("c").seed(b.mesh()).start().await;
    wait_until_linked(&[&b, &c]).await;
    let whole = (published, Value::Array(Vec::new()));
    for node in [&b, &c] {
        // A busy node may not report its copies in time.
        eventually(&format!("everything is replayed at {}", node.name()), async || {
            replay(node).await == whole
        })
        .await;
    }
}
