//! A queue removes a message once every group that matches it is done.

use bellwether::Timestamp;
use bellwether::streams::{Append, Expect, StreamSettings, WhenDone};
use bellwether_tests::deadline::{eventually, patiently};

use super::over::expect_all;
use super::streams::{all, append, left, orders, waiting};
use super::*;
use crate::streams::copies::lose;
use crate::streams::elections::{settled, voter};

async fn create_queue(node: &Node, copies: usize) {
    let mut settings = StreamSettings::new(EVENTS, [pattern("orders:*")]);
    settings.when_done = WhenDone::Remove;
    settings.copies = copies;
    node.streams().set(&orders(), settings).await.unwrap();
}

fn selecting(topics: &[&str]) -> GroupSettings {
    let mut settings = all();
    settings.patterns = topics.iter().map(|topic| pattern(&format!("orders:{topic}"))).collect();
    settings
}

/// Appends each text on the topic that its first letter names.
async fn append_all(node: &Node, texts: &[&str]) {
    for text in texts {
        append(node, &format!("orders:{}", &text[..1]), text).await;
    }
}

/// Appends `count` messages, on the topics in turn.
async fn append_many(node: &Node, topics: &[&str], count: usize) {
    let topics: Vec<_> = topics.iter().cycle().take(count).collect();
    for topics in topics.chunks(100) {
        let drafts = topics.iter().map(|topic| draft(&format!("orders:{topic}"), "job"));
        let mut append = Append::new(draft("orders:a", ""), Expect::Any);
        append.messages = drafts.map(|draft| (draft, Expect::Any)).collect();
        node.streams().append(&orders(), append).await.unwrap();
    }
}

async fn do_many(node: &Node, group: &GroupName, count: usize) {
    let mut worker = node.work(group).unwrap();
    for _ in 0..count {
        next(&mut worker).await.done();
    }
}

async fn until_left(node: &Node, numbers: &[u64]) {
    let what = format!("the queue has {numbers:?}");
    eventually(&what, async || left(node).await == numbers).await;
}

#[tokio::test]
async fn each_group_gets_all_messages_also_one_that_is_added_later() {
    let lab = Lab::default();
    let node = lab.start("a", &[]).await;
    create_queue(&node, 0).await;
    append_all(&node, &["a1", "a2", "a3"]).await;
    let fast = create(&[&node], "fast", all()).await;
    let slow = create(&[&node], "slow", all()).await;
    expect_all(&node, &fast, &["a1", "a2", "a3"]).await;
    expect_all(&node, &slow, &["a1"]).await;
    until_left(&node, &[2, 3]).await;

    let late = create(&[&node], "late", all()).await;
    expect_all(&node, &slow, &["a2", "a3"]).await;
    expect_all(&node, &late, &["a2"]).await;
    until_left(&node, &[3]).await;
    expect_all(&node, &late, &["a3"]).await;
    until_left(&node, &[]).await;
    assert!(node.group_figures().values().all(|figures| figures.deleted == 0));
    node.shutdown().await;
}

#[tokio::test]
async fn a_message_waits_only_for_the_groups_that_match_it() {
    let lab = Lab::default();
    let node = lab.start("a", &[]).await;
    create_queue(&node, 0).await;
    let first = create(&[&node], "first", selecting(&["a", "b"])).await;
    let second = create(&[&node], "second", selecting(&["b", "c"])).await;
    append_all(&node, &["b1", "a2", "c3", "d4", "a5"]).await;
    expect_all(&node, &first, &["b1", "a2", "a5"]).await;
    until_left(&node, &[1, 3, 4]).await;
    expect_all(&node, &second, &["b1", "c3"]).await;
    until_left(&node, &[4]).await;
    node.shutdown().await;
}

/// A group reads only some thousand jobs ahead, so it cannot tell by itself which later messages it needs.
#[tokio::test]
async fn a_group_that_is_far_behind_keeps_no_messages_of_other_topics() {
    let lab = Lab::default();
    let node = lab.start("a", &[]).await;
    create_queue(&node, 0).await;
    let busy = create(&[&node], "busy", selecting(&["a", "b"])).await;
    let behind = create(&[&node], "behind", selecting(&["b", "c"])).await;
    append_many(&node, &["c"], 10_000).await;
    append_many(&node, &["a", "b"], 200).await;
    do_many(&node, &busy, 200).await;
    let topics = async || {
        let topics = node.streams().topics(&orders(), None).await.unwrap().into_iter();
        Vec::from_iter(topics.map(|(topic, messages)| format!("{topic} {messages}")))
    };
    let are_kept = async || topics().await == ["orders:b 100", "orders:c 10000"];
    patiently("only the jobs of the other group are left", are_kept).await;
    do_many(&node, &behind, 10_100).await;
    patiently("all are removed", async || topics().await.is_empty()).await;
    node.shutdown().await;
}

#[tokio::test]
async fn what_was_kept_for_a_group_alone_is_removed_when_the_group_no_longer_needs_it() {
    let changes: [fn(&Node, &GroupName); 3] = [
        |node, group| assert!(node.delete_group(group)),
        |node, group| node.rewind_group(group, GroupBegin::Now).unwrap(),
        |node, group| assert_eq!(node.set_group(group, selecting(&["c"])), Ok(false)),
    ];
    for (change, restarts) in changes.into_iter().flat_map(|change| [(change, false), (change, true)]) {
        let lab = Lab::default();
        let mut node = lab.start("a", &[]).await;
        create_queue(&node, 0).await;
        let idle = create(&[&node], "idle", all()).await;
        append_all(&node, &["a1"]).await;
        // The busy group leaves out the first message, although that is on its topic.
        let appended_at = Timestamp::now();
        until("the clock has moved on", || Timestamp::now() > appended_at).await;
        let mut from_now = selecting(&["a"]);
        from_now.begin = GroupBegin::Time(Timestamp::now());
        let busy = create(&[&node], "busy", from_now).await;
        append_all(&node, &["a2", "b3", "a4"]).await;
        expect_all(&node, &busy, &["a2", "a4"]).await;
        if restarts {
            node.shutdown().await;
            node = lab.start("a", &[]).await;
        }
        assert_eq!(waiting(&node, &idle).await, (4, 0));
        change(&node, &idle);
        until_left(&node, &[1, 3]).await;
        node.shutdown().await;
    }
}

#[tokio::test]
async fn a_queue_keeps_its_messages_when_its_last_group_is_deleted() {
    let lab = Lab::default();
    let node = lab.start("a", &[]).await;
    create_queue(&node, 0).await;
    let group = create(&[&node], "last", all()).await;
    append_all(&node, &["a1", "a2", "a3"]).await;
    expect_all(&node, &group, &["a1"]).await;
    assert!(node.delete_group(&group));
    until_left(&node, &[2, 3]).await;
    node.shutdown().await;

    let node = lab.start("a", &[]).await;
    let group = create(&[&node], "next", all()).await;
    expect_all(&node, &group, &["a2", "a3"]).await;
    until_left(&node, &[]).await;
    node.shutdown().await;
}

#[tokio::test]
async fn a_rewound_group_needs_again_what_the_queue_still_has() {
    let lab = Lab::default();
    let node = lab.start("a", &[]).await;
    create_queue(&node, 0).await;
    let rewound = create(&[&node], "rewound", all()).await;
    let other = create(&[&node], "other", all()).await;
    append_all(&node, &["a1", "a2"]).await;
    expect_all(&node, &rewound, &["a1", "a2"]).await;
    node.rewind_group(&rewound, GroupBegin::Earliest).unwrap();
    expect_all(&node, &other, &["a1", "a2"]).await;
    expect_all(&node, &rewound, &["a1"]).await;
    until_left(&node, &[2]).await;
    expect_all(&node, &rewound, &["a2"]).await;
    until_left(&node, &[]).await;
    node.shutdown().await;
}

#[tokio::test]
async fn what_a_group_has_left_out_with_other_patterns_is_not_taken_for_done_after_a_restart() {
    let lab = Lab::default();
    let node = lab.start("a", &[]).await;
    create_queue(&node, 0).await;
    let group = create(&[&node], "billing", selecting(&["a"])).await;
    append_all(&node, &["b1", "a2", "b3", "b4"]).await;
    expect_all(&node, &group, &["a2"]).await;
    until_left(&node, &[1, 3, 4]).await;
    node.set_group(&group, all()).unwrap();
    expect_all(&node, &group, &["b3"]).await;
    node.shutdown().await;

    let node = lab.start("a", &[]).await;
    expect_all(&node, &group, &["b4"]).await;
    until_left(&node, &[1]).await;
    node.shutdown().await;
}

#[tokio::test]
async fn a_dead_letter_of_one_group_takes_no_job_from_another() {
    for copies in [0, 1] {
        let lab = Lab::default();
        let [a, b] = lab.two_embedded().await;
        create_queue(&a, copies).await;
        let failing = create(&[&a, &b], "failing", all()).await;
        let other = create(&[&a, &b], "other", all()).await;
        let mut letters = subscribe(&a, EVENTS, "dead_letters:failing").await;
        append_all(&a, &["a1", "a2"]).await;
        next(&mut a.work(&failing).unwrap()).await.give_up("no");
        until("there is a dead letter", || a.group_figures()[&failing].dead == 1).await;
        expect_all(&a, &failing, &["a2"]).await;
        expect_all(&b, &other, &["a1", "a2"]).await;
        // Dead letters are not copied, so a queue with copies keeps their messages.
        until_left(&a, if copies > 0 { &[1] } else { &[] }).await;

        let letter = next_message(&mut letters).await;
        a.send_dead_letter_again(&failing, &letter.id()).await.unwrap();
        expect_all(&a, &failing, &["a1"]).await;
        until_left(&a, &[]).await;
        a.shutdown().await;
        b.shutdown().await;
    }
}

#[tokio::test]
async fn a_new_home_knows_what_the_first_group_has_done() {
    let lab = Lab::default();
    let [a, b] = lab.two_embedded().await;
    create_queue(&a, 1).await;
    let first = create(&[&a, &b], "first", GroupSettings::of_stream(orders())).await;
    let second = create(&[&a, &b], "second", all()).await;
    append_all(&a, &["a1", "a2", "a3"]).await;
    expect_all(&a, &first, &["a1", "a2"]).await;
    soon("the move", a.streams().move_to(&orders(), b.id())).await.unwrap();
    expect_all(&b, &second, &["a1"]).await;
    until_left(&b, &[2, 3]).await;
    assert!(b.delete_group(&second));
    until_left(&b, &[3]).await;
    expect_all(&b, &first, &["a3"]).await;
    until_left(&b, &[]).await;
    a.shutdown().await;
    b.shutdown().await;
}

#[tokio::test]
async fn a_failover_between_the_answers_of_two_groups_loses_no_job_and_leaves_no_message() {
    let lab = Lab::default();
    let a = voter(&lab, "a", &[]).await;
    let b = voter(&lab, "b", &[&a]).await;
    let c = voter(&lab, "c", &[&a]).await;
    wait_until_linked([&a, &b, &c]).await;
    create_queue(&a, 2).await;
    settled(&b, "abc").await;
    let first = create(&[&a, &b, &c], "first", selecting(&["a"])).await;
    let second = create(&[&a, &b, &c], "second", all()).await;
    append_all(&a, &["a1", "a2", "b3"]).await;
    expect_all(&a, &first, &["a1", "a2"]).await;
    lose(&lab, a).await;

    expect_all(&b, &second, &["a1"]).await;
    until_left(&b, &[2, 3]).await;
    assert!(c.delete_group(&second));
    until_left(&b, &[3]).await;
    b.shutdown().await;
    c.shutdown().await;
}

#[tokio::test]
async fn a_group_that_was_created_while_the_home_was_away_gets_its_jobs() {
    let lab = Lab::default();
    let [a, b] = lab.two_embedded().await;
    create_queue(&a, 0).await;
    let first = create(&[&a, &b], "first", all()).await;
    append_all(&a, &["a1"]).await;
    a.shutdown().await;
    let second = create(&[&b], "second", all()).await;

    let a = lab.start("a", &[&b]).await;
    expect_all(&a, &first, &["a1"]).await;
    expect_all(&b, &second, &["a1"]).await;
    until_left(&a, &[]).await;
    a.shutdown().await;
    b.shutdown().await;
}

#[tokio::test]
async fn each_of_a_hundred_groups_gets_all_messages() {
    let lab = Lab::default();
    let node = lab.start("a", &[]).await;
    create_queue(&node, 0).await;
    let mut groups = Vec::new();
    for nth in 0..100 {
        let settings = if nth % 2 == 0 { all() } else { selecting(&["a"]) };
        groups.push(create(&[&node], &format!("group{nth}"), settings).await);
    }
    append_many(&node, &["a"], 50).await;
    for group in &groups {
        do_many(&node, group, 50).await;
    }
    until_left(&node, &[]).await;
    node.shutdown().await;
}
