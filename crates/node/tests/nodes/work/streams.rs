//! Work groups of a stream.

use bellwether::streams::{Append, Expect, ReadStream, StreamName, StreamSettings, WhenDone};
use bellwether_tests::deadline::eventually;

use super::*;

pub(super) fn orders() -> StreamName {
    StreamName::new("orders").unwrap()
}

pub(super) async fn create_stream(node: &Node) {
    let settings = StreamSettings::new(EVENTS, [pattern("orders:*")]);
    assert!(node.streams().set(&orders(), settings).await.unwrap());
}

pub(super) async fn append(node: &Node, topic: &str, text: &str) -> u64 {
    let append = Append::new(draft(topic, text), Expect::Any);
    let appended = soon("an answer", node.streams().append(&orders(), append)).await;
    appended.unwrap().last
}

/// A group that works on all messages of the stream.
pub(super) fn all() -> GroupSettings {
    let mut settings = GroupSettings::of_stream(orders());
    settings.begin = GroupBegin::Earliest;
    settings
}

/// Messages that wait, and that workers have, as any node counts them.
pub(super) async fn waiting(node: &Node, group: &GroupName) -> (u64, u64) {
    let (figures, silent) = node.mesh_group_figures(group).await.unwrap();
    assert_eq!(silent, []);
    (figures.pending, figures.unacknowledged)
}

#[tokio::test]
async fn the_limits_of_a_group_hold_for_the_whole_mesh() {
    let lab = Lab::default();
    let [a, b] = lab.two_embedded().await;
    create_stream(&a).await;
    let mut set = all();
    (set.max_unacknowledged, set.order_by) = (2, Some(OrderKey::TopicLevel(2)));
    for nth in 1..=4 {
        append(&a, "orders:1", &format!("one {nth}")).await;
    }
    append(&b, "orders:2", "two 1").await;
    until("b knows the stream", || b.streams().get(&orders()).is_some()).await;
    let group = name("billing");
    assert_eq!(b.set_group(&group, set), Ok(true));
    assert_eq!(waiting(&b, &group).await, (5, 0), "the home knows the group at once");
    assert_eq!(b.group(&group).unwrap().patterns, [pattern("orders:*")]);

    let mut there = b.work(&group).unwrap();
    let first = next(&mut there).await;
    assert_eq!((text(&first), first.number()), ("one 1".to_owned(), Some(1)));
    let mut here = a.work(&group).unwrap();
    let second = next(&mut here).await;
    assert_eq!((text(&second), second.number()), ("two 1".to_owned(), Some(5)));
    assert_eq!(waiting(&a, &group).await, (3, 2));
    append(&b, "orders:3", "three 1").await;
    let third = timeout(Duration::from_millis(50), here.next()).await;
    assert!(third.is_err(), "two jobs are open in the whole mesh");
    let id = second.detach();
    assert_eq!(
        b.answer_job(&group, &id, Answer::Done).await,
        Ok(()),
        "at the other node"
    );
    expect(&mut here, "three 1").await;
    assert_eq!(first.done_confirmed().await, Ok(()));
    for nth in 2..=4 {
        expect(&mut here, &format!("one {nth}")).await;
    }
    eventually("everything is done", async || waiting(&b, &group).await == (0, 0)).await;
    drop((here, there));

    assert!(b.streams().delete(&orders()).await.unwrap());
    until("the group is deleted with its stream", || {
        [&a, &b].iter().all(|node| node.group(&group).is_none())
    })
    .await;
    a.shutdown().await;
    b.shutdown().await;
}

#[tokio::test]
async fn a_group_begins_where_it_is_told_and_leaves_out_what_was_removed() {
    let lab = Lab::default();
    let node = lab.start("a", &[]).await;
    create_stream(&node).await;
    for nth in 1..=6 {
        append(&node, &format!("orders:{}", nth % 2), &nth.to_string()).await;
    }
    let groups = ["now", "after", "newest", "odd"].map(name);
    assert_eq!(node.set_group(&groups[0], GroupSettings::of_stream(orders())), Ok(true));
    append(&node, "orders:1", "7").await;
    let [mut after, mut newest, mut odd] = [all(), all(), all()];
    after.after = Some(4);
    newest.newest_through = Some(7);
    odd.patterns = vec![pattern("orders:1")];
    for (group, settings) in groups[1..].iter().zip([after, newest, odd]) {
        assert_eq!(node.set_group(group, settings), Ok(true));
    }
    for (group, expected) in groups
        .iter()
        .zip([&["7"][..], &["5", "6", "7"], &["6", "7"], &["1", "3", "5", "7"]])
    {
        assert_eq!(waiting(&node, group).await, (expected.len() as u64, 0), "{group}");
        let mut worker = node.work(group).unwrap();
        for text in &expected[..expected.len() - 1] {
            expect(&mut worker, text).await;
        }
    }
    assert_eq!(node.streams().purge(&orders(), None, None).await.unwrap(), 7);
    for group in &groups {
        eventually("nothing waits", async || waiting(&node, group).await == (0, 0)).await;
    }
    append(&node, "orders:1", "8").await;
    expect(&mut node.work(&groups[0]).unwrap(), "8").await;

    let mut other = all();
    other.stream = None;
    other.patterns = vec![pattern("orders:*")];
    assert!(matches!(
        node.set_group(&groups[0], other),
        Err(GroupError::OtherStream { .. })
    ));
    let unknown = GroupSettings::of_stream(StreamName::new("other").unwrap());
    assert!(matches!(
        node.set_group(&groups[0], unknown),
        Err(GroupError::UnknownStream { .. })
    ));
    node.shutdown().await;
}

#[tokio::test]
async fn a_group_goes_on_after_a_restart_of_the_home() {
    let lab = Lab::default();
    let group = name("billing");
    let node = lab.start("a", &[]).await;
    create_stream(&node).await;
    assert_eq!(node.set_group(&group, all()), Ok(true));
    for nth in 1..=3 {
        append(&node, "orders:1", &nth.to_string()).await;
    }
    let mut worker = node.work(&group).unwrap();
    worker.set_capacity(2);
    let first = next(&mut worker).await;
    assert_eq!(next(&mut worker).await.done_confirmed().await, Ok(()));
    drop((first, worker));
    node.shutdown().await;

    let node = lab.start("a", &[]).await;
    append(&node, "orders:1", "4").await;
    assert_eq!(waiting(&node, &group).await, (3, 0));
    let mut worker = node.work(&group).unwrap();
    for text in ["1", "3", "4"] {
        expect(&mut worker, text).await;
    }
    node.shutdown().await;
}

/// Numbers of the messages that a stream still has.
pub(super) async fn left(node: &Node) -> Vec<u64> {
    let page = node.streams().read(&orders(), &ReadStream::new([])).await.unwrap();
    page.messages.iter().map(|message| message.number).collect()
}

#[tokio::test]
async fn a_queue_keeps_only_what_is_not_done() {
    let lab = Lab::default();
    let group = name("billing");
    let node = lab.start("a", &[]).await;
    let mut settings = StreamSettings::new(EVENTS, [pattern("orders:*")]);
    settings.when_done = WhenDone::Remove;
    assert!(node.streams().set(&orders(), settings).await.unwrap());
    assert_eq!(node.set_group(&group, all()), Ok(true));
    for nth in 1..=5 {
        append(&node, "orders:1", &nth.to_string()).await;
    }
    let mut worker = node.work(&group).unwrap();
    worker.set_capacity(2);
    let first = next(&mut worker).await;
    assert_eq!(next(&mut worker).await.done_confirmed().await, Ok(()));
    eventually("2 is removed", async || left(&node).await == [1, 3, 4, 5]).await;
    drop((first, worker));
    node.shutdown().await;

    let node = lab.start("a", &[]).await;
    assert_eq!(left(&node).await, [1, 3, 4, 5]);
    let mut worker = node.work(&group).unwrap();
    for text in ["1", "3", "4", "5"] {
        expect(&mut worker, text).await;
    }
    eventually("everything is removed", async || left(&node).await.is_empty()).await;

    // As a stream again, it keeps what is done.
    let settings = StreamSettings::new(EVENTS, [pattern("orders:*")]);
    assert!(!node.streams().set(&orders(), settings).await.unwrap());
    for text in ["6", "7"] {
        append(&node, "orders:1", text).await;
        expect(&mut worker, text).await;
    }
    eventually("all is done", async || waiting(&node, &group).await == (0, 0)).await;
    assert_eq!(left(&node).await, [6, 7]);
    node.shutdown().await;
}
