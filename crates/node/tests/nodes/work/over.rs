//! What is done or removed stays so, and a change applies from a defined message on.

use bellwether::streams::{StreamSettings, WhenDone};
use bellwether_tests::deadline::eventually;

use super::streams::{all, append, create_stream, left, orders, waiting};
use super::*;

const AUDIT: Instance = Instance::Audit;

fn selecting(topics: &str) -> GroupSettings {
    let mut settings = all();
    settings.patterns = vec![pattern(topics)];
    settings
}

async fn set_stream(node: &Node, change: impl FnOnce(&mut StreamSettings)) {
    let mut settings = StreamSettings::new(EVENTS, [pattern("orders:*")]);
    change(&mut settings);
    node.streams().set(&orders(), settings).await.unwrap();
}

/// Checks that the next jobs are about these texts. They are done.
pub(super) async fn expect_all(node: &Node, group: &GroupName, texts: &[&str]) {
    let mut worker = node.work(group).unwrap();
    for expected in texts {
        let job = next(&mut worker).await;
        assert_eq!(text(&job), *expected);
        job.done_confirmed().await.unwrap();
    }
}

#[tokio::test]
async fn a_restart_repeats_no_rewind() {
    let lab = Lab::default();
    let node = lab.on_disk("a").start().await.unwrap();
    create_stream(&node).await;
    let of_stream = create(&[&node], "of_stream", all()).await;
    let of_audit = create(&[&node], "of_audit", GroupSettings::new(AUDIT, [pattern("t:*")])).await;
    let add = async |node: &Node, text: &str| {
        append(node, "orders:1", text).await;
        node.publish(AUDIT, &draft("t:x", text)).unwrap();
    };
    add(&node, "old").await;
    // So the journal has both versions of each definition.
    let states = lab.folder().join("a/groups/a/states");
    until("the groups are stored", || {
        states.read_dir().is_ok_and(|files| files.count() >= 2)
    })
    .await;
    for group in [&of_stream, &of_audit] {
        node.rewind_group(group, GroupBegin::Earliest).unwrap();
        expect_all(&node, group, &["old"]).await;
    }
    node.shutdown().await;

    let node = lab.on_disk("a").start().await.unwrap();
    add(&node, "new").await;
    for group in [&of_stream, &of_audit] {
        expect_all(&node, group, &["new"]).await;
    }
    node.shutdown().await;
}

#[tokio::test]
async fn purged_jobs_that_workers_have_block_nothing_and_never_come_again() {
    let lab = Lab::default();
    let node = lab.start("a", &[]).await;
    create_stream(&node).await;
    let mut set = all();
    (set.max_unacknowledged, set.ack_wait) = (3, Duration::from_secs(3600));
    let group = create(&[&node], "billing", set).await;
    let (mut worker, mut held) = (node.work(&group).unwrap(), Vec::new());
    for text in ["done", "fails", "given up"] {
        append(&node, "orders:1", text).await;
        held.push(next(&mut worker).await.detach());
    }
    node.streams().purge(&orders(), None, None).await.unwrap();
    append(&node, "orders:1", "new").await;
    expect(&mut worker, "new").await;
    assert_eq!(waiting(&node, &group).await, (0, 0));

    let (after, reason) = (Duration::ZERO, String::new);
    let answers = [
        Answer::Done,
        Answer::Retry {
            after,
            reason: reason(),
        },
        Answer::GiveUp { reason: reason() },
    ];
    assert_eq!(
        node.answer_jobs(&group, held.into_iter().zip(answers)).await,
        [Ok(()); 3]
    );
    append(&node, "orders:1", "newer").await;
    expect(&mut worker, "newer").await;
    let figures = &node.group_figures()[&group];
    assert_eq!(
        (figures.acknowledged, figures.pending, figures.dead, figures.deleted),
        (3, 0, 0, 0)
    );
    node.shutdown().await;
}

#[tokio::test]
async fn jobs_that_limits_have_removed_are_not_handed_out() {
    let lab = Lab::default();
    let node = lab.start("a", &[]).await;
    set_stream(&node, |stream| {
        (stream.max_messages, stream.max_messages_per_topic) = (Some(3), Some(1))
    })
    .await;
    let group = create(&[&node], "billing", all()).await;
    for (topic, text) in [
        ("orders:1", "too many"),
        ("orders:2", "replaced"),
        ("orders:3", "stays"),
    ] {
        append(&node, topic, text).await;
    }
    until("all are read", || node.group_figures()[&group].pending == 3).await;
    append(&node, "orders:2", "successor").await;
    append(&node, "orders:4", "last").await;
    expect_all(&node, &group, &["stays", "successor", "last"]).await;
    assert!(node.group_figures()[&group].deleted >= 1);
    node.shutdown().await;
}

#[tokio::test]
async fn a_job_that_is_too_old_leaves_its_group() {
    let lab = Lab::default();
    let node = lab.start("a", &[]).await;
    create_stream(&node).await;
    let group = create(&[&node], "billing", all()).await;
    append(&node, "orders:1", "old").await;
    let mut worker = node.work(&group).unwrap();
    let job = next(&mut worker).await;
    set_stream(&node, |stream| stream.max_age = Some(Duration::from_secs(1))).await;
    until("it is not awaited", || node.group_figures()[&group].unacknowledged == 0).await;
    job.retry(Duration::ZERO);
    let figures = &node.group_figures()[&group];
    assert_eq!((figures.pending, figures.unacknowledged, figures.deleted), (0, 0, 1));
    node.shutdown().await;
}

#[tokio::test]
async fn other_patterns_select_from_a_stream_after_the_last_job() {
    for restarts in [false, true] {
        let lab = Lab::default();
        let mut node = lab.start("a", &[]).await;
        set_stream(&node, |stream| stream.when_done = WhenDone::Remove).await;
        for (number, topic) in (1..).zip(["b", "a", "a", "b", "a", "b"]) {
            append(&node, &format!("orders:{topic}"), &format!("{topic}{number}")).await;
        }
        let group = create(&[&node], "billing", selecting("orders:a")).await;
        let mut worker = node.work(&group).unwrap();
        expect(&mut worker, "a2").await;
        let failing = next(&mut worker).await;
        worker.set_capacity(0);
        failing.retry(Duration::ZERO);
        drop(worker);
        eventually("2 is removed", async || left(&node).await == [1, 3, 4, 5, 6]).await;
        if restarts {
            node.shutdown().await;
            node = lab.start("a", &[]).await;
        }
        assert_eq!(node.set_group(&group, selecting("orders:b")), Ok(false));
        assert_eq!(waiting(&node, &group).await, (2, 0));
        append(&node, "orders:a", "a7").await;
        append(&node, "orders:b", "b8").await;
        expect_all(&node, &group, &["b4", "b6", "b8"]).await;
        eventually("the queue keeps what nobody has done", async || {
            left(&node).await == [1, 3, 5, 7]
        })
        .await;
        node.shutdown().await;
    }
}

#[tokio::test]
async fn other_patterns_do_not_move_the_beginning_of_a_group() {
    let lab = Lab::default();
    let node = lab.start("a", &[]).await;
    create_stream(&node).await;
    append(&node, "orders:b", "before").await;
    let beginning_now = |topics| {
        let mut settings = selecting(topics);
        settings.begin = GroupBegin::Now;
        settings
    };
    let group = create(&[&node], "billing", beginning_now("orders:a")).await;
    append(&node, "orders:b", "passed").await;
    append(&node, "orders:a", "read").await;
    until("it is read", || node.group_figures()[&group].oldest.is_some()).await;
    node.set_group(&group, beginning_now("orders:b")).unwrap();
    append(&node, "orders:b", "later").await;
    expect_all(&node, &group, &["passed", "later"]).await;
    node.shutdown().await;
}

#[tokio::test]
async fn other_patterns_of_an_instance_apply_to_later_messages_also_after_a_restart() {
    let lab = Lab::default();
    let node = lab.on_disk("a").start().await.unwrap();
    let of = |topics| GroupSettings::new(AUDIT, [pattern(topics)]);
    let group = create(&[&node], "books", of("t:a")).await;
    let publish_both = |when: &str| {
        for topic in ["t:a", "t:b"] {
            node.publish(AUDIT, &draft(topic, &format!("{topic} {when}"))).unwrap();
        }
    };
    publish_both("before");
    node.set_group(&group, of("t:b")).unwrap();
    publish_both("after");
    node.shutdown().await;

    let node = lab.on_disk("a").start().await.unwrap();
    expect_all(&node, &group, &["t:a before", "t:b after"]).await;
    node.rewind_group(&group, GroupBegin::Earliest).unwrap();
    expect_all(&node, &group, &["t:b before", "t:b after"]).await;
    node.shutdown().await;
}

#[tokio::test]
async fn another_order_applies_to_jobs_that_wait() {
    let lab = Lab::default();
    let node = lab.start("a", &[]).await;
    let group = create(&[&node], "billing", settings("orders:*")).await;
    for (topic, text) in [("orders:1", "first"), ("orders:1", "second"), ("orders:2", "other")] {
        publish(&node, topic, text);
    }
    let mut worker = node.work(&group).unwrap();
    let first = next(&mut worker).await;
    let mut ordered = settings("orders:*");
    ordered.order_by = Some(OrderKey::TopicLevel(2));
    node.set_group(&group, ordered).unwrap();
    let mut other = node.work(&group).unwrap();
    expect(&mut other, "other").await;
    drop(other);
    first.done();
    expect(&mut worker, "second").await;
    node.shutdown().await;
}

#[tokio::test]
async fn a_new_home_knows_what_is_done_and_where_other_patterns_begin() {
    let lab = Lab::default();
    let [a, b] = lab.two_embedded().await;
    create_stream(&a).await;
    for (number, topic) in (1..).zip(["b", "a", "b", "a"]) {
        append(&a, &format!("orders:{topic}"), &format!("{topic}{number}")).await;
    }
    let group = create(&[&a, &b], "billing", selecting("orders:a")).await;
    a.rewind_group(&group, GroupBegin::Earliest).unwrap();
    let mut worker = a.work(&group).unwrap();
    let job = next(&mut worker).await;
    worker.set_capacity(0);
    job.done();
    drop(worker);
    soon("the move", a.streams().move_to(&orders(), b.id())).await.unwrap();
    eventually("b has the group", async || waiting(&b, &group).await == (1, 0)).await;
    b.shutdown().await;

    let b = lab.start("b", &[&a]).await;
    assert_eq!(b.set_group(&group, selecting("orders:c")), Ok(false));
    assert_eq!(b.set_group(&group, all()), Ok(false));
    expect_all(&b, &group, &["b3", "a4"]).await;
    a.shutdown().await;
    b.shutdown().await;
}
