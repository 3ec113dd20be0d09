//! A home that ends before it has stored or copied from where it reads the topics of a new stream.

use std::fs;

use bellwether::Node;
use bellwether::config::Storage;
use bellwether_tests::deadline::{eventually, until};
use bellwether_tests::embedded::*;

use crate::streams::copies::{holders, with_copies};
use crate::streams::of_the_mesh::{INSTANCE, orders, read};
use crate::streams::{copy, files};

async fn start(lab: &Lab, name: &str, seeds: &[&Node]) -> Node {
    let node = (lab.joining(name, seeds)).instance(INSTANCE, |events| events.storage = Storage::Disk);
    node.start().await.unwrap()
}

fn publish(node: &Node, text: &str) {
    node.publish(INSTANCE, &draft("orders:1", text)).unwrap();
}

/// Two nodes that have published on the topics before `a` has created the stream.
async fn with_new_stream(lab: &Lab, has_copy: bool) -> [Node; 2] {
    let b = start(lab, "b", &[]).await;
    let [a, b] = linked([start(lab, "a", &[&b]).await, b]).await;
    publish(&a, "too early");
    publish(&b, "too early");
    let published_by = b.internals().timestamp();
    until("the clock moves", || a.internals().timestamp() > published_by).await;
    a.streams().set(&orders(), with_copies(has_copy.into())).await.unwrap();
    [a, b]
}

/// Cuts the journal of `a` within its first record with positions, as a crash would.
fn lose_positions(lab: &Lab) {
    let [journal] = &files(&lab.folder().join("a/streams/a/exchanges"), ".journal")[..] else {
        panic!("one stream has one journal")
    };
    let (bytes, mark) = (fs::read(journal).unwrap(), br#""feeds":["#);
    let end = bytes.windows(mark.len()).position(|window| window == mark).unwrap();
    fs::write(journal, &bytes[..end]).unwrap();
}

/// Expects these texts in the stream, in any order, once it has a further message of each node. Stops the nodes.
async fn ends_with<const N: usize>(nodes: [Node; N], expected: &[&str]) {
    nodes.iter().for_each(|node| publish(node, "end"));
    let mut texts = eventually("the last messages are captured", async || {
        let all = read(&nodes[0]).await.into_iter();
        let texts = all.map(|line| line.split_once(' ').unwrap().1.to_owned());
        let (ends, texts): (Vec<_>, Vec<_>) = texts.partition(|text| text == "end");
        (ends.len() == N).then_some(texts)
    })
    .await;
    texts.sort();
    assert_eq!(texts, expected);
    for node in nodes {
        node.shutdown().await;
    }
}

#[tokio::test]
async fn a_restarted_home_has_each_message_since_the_creation_once() {
    for was_captured in [false, true] {
        let lab = Lab::default();
        let [a, b] = with_new_stream(&lab, false).await;
        let (streams, at_creation) = (lab.folder().join("a/streams"), lab.folder().join("saved"));
        copy(&streams, &at_creation);
        publish(&a, "of a");
        publish(&b, "of b");
        eventually("both are captured", async || read(&a).await.len() == 2).await;
        a.shutdown().await;
        if !was_captured {
            fs::remove_dir_all(&streams).unwrap();
            copy(&at_creation, &streams);
        }
        lose_positions(&lab);
        publish(&b, "while away");
        let nodes = linked([start(&lab, "a", &[&b]).await, b]).await;
        ends_with(nodes, &["of a", "of b", "while away"]).await;
    }
}

#[tokio::test]
async fn a_successor_without_positions_has_the_messages_since_the_creation() {
    let lab = Lab::default();
    let [a, b] = with_new_stream(&lab, true).await;
    holders(&b, 1).await;
    a.shutdown().await;
    publish(&b, "while away");
    b.shutdown().await;
    fs::remove_dir_all(lab.folder().join("b/streams/b/exchanges")).unwrap();
    let b = start(&lab, "b", &[]).await;
    let [b, c] = linked([b.clone(), start(&lab, "c", &[&b]).await]).await;
    eventually("b takes over", async || {
        b.streams().move_lost_to(&orders(), b.id()).await.is_ok()
    })
    .await;
    ends_with([b, c], &["while away"]).await;
}
