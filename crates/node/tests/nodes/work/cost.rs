//! Messages of a stream cost the work groups nothing that do not select them.

use std::sync::Arc;

use bellwether::streams::StreamSettings;
use bellwether::work::MessageOutcome;
use bellwether_store::recorded_disk::{Operation, RecordedDisk};
use bellwether_tests::deadline::eventually;
use bellwether_tests::embedded::linked;

use super::streams::{all, append, create_stream, orders, waiting};
use super::*;

/// Creates a group for the topics below `orders:NAME`, and lets it do one job.
async fn working_group(node: &Node, group: &str) -> GroupName {
    let mut settings = all();
    settings.patterns = vec![pattern(&format!("orders:{group}:*"))];
    let group = create(&[node], group, settings).await;
    do_one_job(node, &group).await;
    group
}

async fn do_one_job(node: &Node, group: &GroupName) {
    append(node, &format!("orders:{group}:1"), "wanted").await;
    expect(&mut node.work(group).unwrap(), "wanted").await;
    eventually("it is done", async || waiting(node, group).await == (0, 0)).await;
}

/// The time is virtual: a sleep ends once the node has nothing more to do.
#[tokio::test(start_paused = true)]
async fn a_group_writes_nothing_for_messages_that_it_does_not_select() {
    let (lab, disk) = (Lab::default(), RecordedDisk::default());
    let node = lab.without_secret("a").disk(Arc::new(disk.clone()));
    let node = node.start().await.unwrap();
    create_stream(&node).await;
    let group = working_group(&node, "eu").await;
    let writes = async || {
        tokio::time::sleep(Duration::from_secs(2)).await;
        let is_of_group = |done: &Operation| matches!(done, Operation::Write { file, .. } if file.contains("/states/"));
        disk.operations().into_iter().filter(is_of_group).count()
    };
    let (before, mut last) = (writes().await, 0);
    for _ in 0..5 {
        last = append(&node, "orders:us:1", "unwanted").await;
        // As a queue removes what another group has done.
        assert!(node.streams().remove_message(&orders(), last).await.unwrap());
        assert_eq!(writes().await, before);
    }
    let outcome = node.internals().outcome_through(&group, last, Duration::ZERO).await;
    assert_eq!(outcome.unwrap(), MessageOutcome::Done);
    last = append(&node, "orders:us:1", "unwanted").await;
    assert_eq!(node.group_figures()[&group].progress.as_ref().unwrap().done, last);
    assert_eq!(writes().await, before);
    do_one_job(&node, &group).await;
    assert!(writes().await > before);
    node.shutdown().await;
}

#[tokio::test]
async fn a_group_loses_nothing_when_a_limit_removes_messages_that_it_does_not_select() {
    let lab = Lab::default();
    let [a, b] = lab.two_embedded().await;
    let mut settings = StreamSettings::new(EVENTS, [pattern("orders:*")]);
    settings.max_messages = Some(2);
    a.streams().set(&orders(), settings).await.unwrap();
    let group = working_group(&a, "eu").await;
    let overtake = async |node: &Node| {
        for _ in 0..5 {
            append(node, "orders:us:1", "unwanted").await;
        }
    };
    let lost = async |node: &Node| {
        // Its first read after a start comes before any job.
        do_one_job(node, &group).await;
        node.group_figures()[&group].deleted
    };
    overtake(&a).await;
    assert_eq!(lost(&a).await, 0);

    overtake(&a).await;
    a.streams().move_to(&orders(), b.id()).await.unwrap();
    assert_eq!(lost(&b).await, 0, "after a move");

    overtake(&b).await;
    b.shutdown().await;
    let b = lab.start("b", &[&a]).await;
    let [a, b] = linked([a, b]).await;
    assert_eq!(lost(&b).await, 0, "after a restart");
    a.shutdown().await;
    b.shutdown().await;
}
