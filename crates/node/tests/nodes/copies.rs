//! Copies on other nodes: an audit trail is read while its writer is gone, and comes back to a host that has lost it.

use std::fs;
use std::sync::Arc;
use std::time::Duration;

use bellwether::config::Storage;
use bellwether::host::Host;
use bellwether::members::ForgetError;
use bellwether::messages::ContentType;
use bellwether::publishing::{Outcome, PublishConfirmedError};
use bellwether::status::MemberState;
use bellwether::{Confirm, Instance, Member, Node, NodeBuilder, ReplayFrom, Timestamp};
use bellwether_store::recorded_disk::RecordedDisk;
use bellwether_tests::deadline::{SOON, eventually, soon, until};
use bellwether_tests::embedded::*;

use crate::lost_socket::Breakable;
use crate::replay::replayed_of;

const INSTANCE: Instance = Instance::Audit;
const OTHER_SECRET: &str = "the secret that has replaced it, as long";
/// Size of messages of which few take a second to restore.
const LARGE_BYTES: usize = 6 * 1024 * 1024;

async fn start(lab: &Lab, name: &str, seeds: &[&Node]) -> Node {
    start_with_copies(1, lab, name, seeds).await
}

async fn start_with_copies(copies: usize, lab: &Lab, name: &str, seeds: &[&Node]) -> Node {
    with_copies(copies, lab, name, seeds).start().await.unwrap()
}

fn with_copies(copies: usize, lab: &Lab, name: &str, seeds: &[&Node]) -> NodeBuilder {
    lab.joining(name, seeds).instance(INSTANCE, |audit| {
        (audit.storage, audit.copies, audit.max_payload_bytes) = (Storage::Disk, copies, LARGE_BYTES);
    })
}

async fn copies_are_complete(nodes: &[Node]) {
    for node in nodes {
        let is_complete = || node.store_figures(INSTANCE).unwrap().copies == 1;
        until("its copy is complete", is_complete).await;
    }
}

/// Replays on all nodes. Each has to deliver exactly this.
async fn replays(nodes: &[Node], from: ReplayFrom, expected: &[&str]) {
    for node in nodes {
        let replayed = replayed_of(INSTANCE, node, from.clone()).await;
        assert_eq!(replayed, expected, "{from:?} at {}", node.id());
    }
}

/// With these names, b keeps the messages of a, c the messages of b, and a the messages of c.
#[tokio::test]
async fn messages_are_read_from_copies_and_come_back_to_their_writer() {
    let lab = Lab::default();
    let a = start(&lab, "a", &[]).await;
    let c = start(&lab, "c", &[&a]).await;
    let nodes = linked([a, c]).await;
    let id = nodes[0].publish(INSTANCE, &draft("t:x", "one")).unwrap();
    nodes[0].stored(&id).await.unwrap();
    copies_are_complete(&nodes).await;
    let copy_at = |holder: &str| lab.folder().join(holder).join("feeds/audit/a");
    assert!(copy_at("c").exists());
    // It is a better choice, and takes over the copy of c.
    let b = start(&lab, "b", &[&nodes[0]]).await;
    until("b has taken over", || copy_at("b").exists() && !copy_at("c").exists()).await;
    let [a, c] = nodes;
    for text in ["two", "three"] {
        let message = draft("t:x", text);
        let published = a.publish_confirmed(INSTANCE, &message, Confirm::All, SOON);
        let published = published.await.unwrap();
        let outcomes = published.peers.iter().map(|peer| (peer.node.as_str(), peer.outcome));
        assert!(outcomes.eq([("b", Outcome::Confirmed)]), "{published:?}");
    }
    let message = draft("t:x", "not published");
    let too_many = a.publish_confirmed(INSTANCE, &message, Confirm::Peers(2), SOON);
    let err = too_many.await.unwrap_err();
    let is_right = matches!(err, PublishConfirmedError::TooFewCopies { asked: 2, holders: 1 });
    assert!(is_right, "{err}");

    for _ in 0..3 {
        let large = draft("large", "").payload(ContentType::Bytes, vec![7; LARGE_BYTES]);
        a.publish(INSTANCE, &large).unwrap();
    }
    let second = position(&a, INSTANCE, 2);
    assert_eq!(a.shutdown().await.unconfirmed, []);
    let others = linked([b, c]).await;
    let earlier = ["a1", "a2", "a3", "ended a6", "live 3 []"];
    replays(&others, ReplayFrom::Earliest, &earlier).await;
    replays(&others, ReplayFrom::Last(2), &["a2", "a3", "live 2 []"]).await;
    let resume = ReplayFrom::Resume(vec![second]);
    replays(&others, resume, &["a3", "ended a6", "live 1 []"]).await;

    // Its disk is lost.
    fs::remove_dir_all(lab.folder().join("a")).unwrap();
    let [b, c] = others;
    let nodes = linked([start(&lab, "a", &[&b]).await, b, c]).await;
    // Once it knows of its copies, they are read until everything is back.
    let known = async { while replayed_of(INSTANCE, &nodes[0], ReplayFrom::Earliest).await != earlier {} };
    soon("it knows of its copies", known).await;
    replays(&nodes, ReplayFrom::Earliest, &earlier).await;
    replays(&nodes, ReplayFrom::Last(2), &["a2", "a3", "live 2 []"]).await;
    let stored = || nodes[0].store_figures(INSTANCE).unwrap().bytes;
    until("its messages are restored", || stored() > 0).await;
    let id = nodes[0].publish(INSTANCE, &draft("t:x", "four")).unwrap();
    nodes[0].stored(&id).await.unwrap();
    let all = ["a1", "a2", "a3", "ended a6", "a1", "live 4 []"];
    replays(&nodes, ReplayFrom::Earliest, &all).await;
    copies_are_complete(&nodes).await;
    let [a, b, c] = nodes;
    b.shutdown().await;
    c.shutdown().await;
    // No copy shows that b and c have published nothing.
    let alone = ["a1", "a2", "a3", "ended a6", "a1", "live 4 [b c]"];
    replays(std::slice::from_ref(&a), ReplayFrom::Earliest, &alone).await;
    a.shutdown().await;

    // The key that has signed the messages is removed, and their writer does not come back.
    let with_other_secret = async |name: &str, seeds: &[&Node]| {
        let builder = with_copies(1, &lab, name, seeds).secrets([OTHER_SECRET]).unwrap();
        builder.start().await.unwrap()
    };
    let b = with_other_secret("b", &[]).await;
    let c = with_other_secret("c", &[&b]).await;
    let nodes = linked([b, c]).await;
    for node in &nodes {
        // A node that has stopped before it had noted the writer's return does not know the writer.
        let writer = "a".parse().unwrap();
        eventually("the writer counts as down", async || {
            !matches!(node.forget(&writer).await, Err(ForgetError::Runs { .. }))
        })
        .await;
    }
    let all = ["a1", "a2", "a3", "ended a6", "a1", "ended a1", "live 4 []"];
    replays(&nodes, ReplayFrom::Earliest, &all).await;
}

/// Publishes a message, and waits until it is on the disks of this many other nodes.
async fn publish(node: &Node, copies: usize) {
    let message = draft("t:x", "x");
    let published = node.publish_confirmed(INSTANCE, &message, Confirm::Peers(copies), SOON);
    assert!(published.await.unwrap().confirmed() >= copies);
}

/// All nodes were restarted, one of them without its disk and with a clock that is behind. Only copies show that it had
/// later epochs: its messages would be sorted before them, and never be copied.
#[tokio::test]
async fn a_node_is_refused_in_an_epoch_before_those_of_its_copies() {
    let lab = Lab::default();
    let a = start(&lab, "a", &[]).await;
    let b = start(&lab, "b", &[&a]).await;
    let nodes = linked([a, b]).await;
    publish(&nodes[0], 1).await;
    let newest = nodes[0].epoch();
    for node in &nodes {
        node.shutdown().await;
    }
    drop(nodes);
    fs::remove_dir_all(lab.folder().join("a")).unwrap();

    let b = start(&lab, "b", &[]).await;
    let clock_is_behind = Host {
        clock: || Timestamp::from_millis(5),
        ..Host::default()
    };
    let a = with_copies(1, &lab, "a", &[&b]).host(clock_is_behind);
    let a = a.start().await.unwrap();
    let reason = soon("it is refused", a.failed()).await;
    assert!(reason.starts_with("stale_epoch"), "{reason}");
    assert_eq!(a.internals().newer_epoch(), Some(newest));
}

/// Two of three hosts have lost their disks. The third, which has the messages of the first, is started last.
#[tokio::test]
async fn a_copy_that_was_begun_without_lost_messages_gets_them_too() {
    let lab = Lab::default();
    let a = start_with_copies(2, &lab, "a", &[]).await;
    let b = start_with_copies(2, &lab, "b", &[&a]).await;
    let c = start_with_copies(2, &lab, "c", &[&a]).await;
    let nodes = linked([a, b, c]).await;
    publish(&nodes[0], 2).await;
    let lost = nodes[0].epoch();
    for node in &nodes {
        node.shutdown().await;
    }
    drop(nodes);
    for name in ["a", "c"] {
        fs::remove_dir_all(lab.folder().join(name)).unwrap();
    }

    let a = start_with_copies(2, &lab, "a", &[]).await;
    let c = start_with_copies(2, &lab, "c", &[&a]).await;
    let nodes = linked([a, c]).await;
    publish(&nodes[0], 1).await;
    let [a, c] = nodes;
    let b = start_with_copies(2, &lab, "b", &[&a]).await;
    let nodes = linked([a, b, c]).await;
    let copy = lab.folder().join("c/feeds/audit/a");
    until("c has the lost messages", || {
        let files = fs::read_dir(&copy).unwrap();
        let names = files.map(|file| file.unwrap().file_name().into_string().unwrap());
        let names: Vec<String> = names.collect();
        let is_of_lost = |name: &String| name.starts_with(&format!("{:020}-", lost.0));
        names.iter().any(is_of_lost) && !names.iter().any(|name| name.ends_with(".lost"))
    })
    .await;
    let [a, b, c] = nodes;
    a.shutdown().await;
    b.shutdown().await;
    let all = ["a1", "ended a1", "a1", "ended a1", "live 2 [b]"];
    replays(std::slice::from_ref(&c), ReplayFrom::Earliest, &all).await;
}

/// A host returns without its disk while the node with its newest messages is down, which only a third node knows. That
/// node has an older part of them, because its disk was full.
#[tokio::test]
async fn lost_messages_are_restored_only_once_a_node_is_back_that_was_down_before() {
    let (lab, sockets, disk) = (Lab::default(), Breakable::default(), RecordedDisk::default());
    let a = start_with_copies(2, &lab, "a", &[]).await;
    let b = with_copies(2, &lab, "b", &[&a]).host(sockets.host());
    let c = with_copies(2, &lab, "c", &[&a]).disk(Arc::new(disk.clone()));
    let nodes = linked([a, b.start().await.unwrap(), c.start().await.unwrap()]).await;
    publish(&nodes[0], 2).await;
    disk.set_full(true);
    publish(&nodes[0], 1).await;
    let [a, b, c] = nodes;
    sockets.break_all();
    soon("it has no socket", b.failed()).await;
    b.leave().await;
    a.leave().await;
    let is_b = |member: &Member| member.node == *b.id() && member.state == MemberState::Down;
    until("b is down", || c.members().iter().any(is_b)).await;
    fs::remove_dir_all(lab.folder().join("a")).unwrap();
    disk.set_full(false);

    let a = start_with_copies(2, &lab, "a", &[&c]).await;
    soon("it joins", a.joined()).await;
    let stored = || a.store_figures(INSTANCE).unwrap().bytes;
    // Far longer than it takes to restore the messages of the third node.
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert_eq!(stored(), 0, "b may have more");
    let b = start_with_copies(2, &lab, "b", &[&c]).await;
    until("its messages are restored", || stored() > 0).await;
    b.shutdown().await;
    c.shutdown().await;
    let all = ["a1", "a2", "ended a2", "live 2 [b c]"];
    replays(std::slice::from_ref(&a), ReplayFrom::Earliest, &all).await;
}
