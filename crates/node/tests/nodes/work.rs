//! Work groups.

mod between_nodes;
mod cost;
mod in_memory;
mod over;
mod pauses;
mod queues;
mod spools;
mod storage;
mod streams;

use std::collections::BTreeSet;
use std::future::poll_fn;
use std::time::Duration;

use bellwether::work::{Answer, AnswerError, GroupBegin, GroupError, GroupName, GroupSettings, Job, OrderKey, Worker};
use bellwether::{Instance, Node};
use bellwether_tests::deadline::{soon, until};
use bellwether_tests::embedded::*;
use tokio::time::timeout;

const EVENTS: Instance = Instance::Events;

fn name(text: &str) -> GroupName {
    GroupName::new(text).unwrap()
}

fn settings(topics: &str) -> GroupSettings {
    GroupSettings::new(EVENTS, [pattern(topics)])
}

/// Creates a group on the first node, and waits until all know it.
async fn create(nodes: &[&Node], group: &str, settings: GroupSettings) -> GroupName {
    let group = name(group);
    assert_eq!(nodes[0].set_group(&group, settings), Ok(true));
    let know_it = || nodes.iter().all(|node| node.groups().contains_key(&group));
    until("all know the group", know_it).await;
    group
}

fn publish(node: &Node, topic: &str, text: &str) {
    node.publish(EVENTS, &draft(topic, text)).unwrap();
}

fn text(job: &Job) -> String {
    String::from_utf8(job.envelope().payload().to_vec()).unwrap()
}

async fn next(worker: &mut Worker) -> Job {
    soon("a job", worker.next()).await.expect("the group is there")
}

/// Checks that the next job is about this text. It is done.
async fn expect(worker: &mut Worker, expected: &str) {
    let job = next(worker).await;
    assert_eq!(text(&job), expected);
    job.done();
}

#[tokio::test]
async fn each_answer_has_its_effect() {
    let lab = Lab::default();
    let node = lab.start("a", &[]).await;
    let group = name("billing");
    publish(&node, "orders:0", "before the group");
    let mut set = settings("orders:*");
    set.max_deliveries = 3;
    assert_eq!(node.set_group(&group, set.clone()), Ok(true));
    assert_eq!(node.set_group(&group, set), Ok(false));
    publish(&node, "orders:1", "waits for a worker");
    publish(&node, "other", "does not match");
    let mut worker = node.work(&group).unwrap();
    expect(&mut worker, "waits for a worker").await;

    publish(&node, "orders:2", "again");
    let job = next(&mut worker).await;
    assert_eq!((job.delivery(), job.topic()), (1, "orders:2"));
    let second = timeout(Duration::from_millis(20), worker.next()).await;
    assert!(second.is_err(), "it holds one job at a time");
    job.retry(Duration::ZERO);
    drop(next(&mut worker).await);
    let job = next(&mut worker).await;
    assert_eq!((job.delivery(), text(&job)), (3, "again".to_owned()));
    assert_eq!(job.done_confirmed().await, Ok(()));

    // Answered without its worker, which takes the next one meanwhile.
    publish(&node, "orders:3", "detached");
    publish(&node, "orders:4", "next");
    let id = next(&mut worker).await.detach();
    expect(&mut worker, "next").await;
    let answers = [
        (&group, Answer::Working, Ok(())),
        (&group, Answer::Done, Ok(())),
        (&group, Answer::Done, Err(AnswerError::NotWaiting)),
        (&name("none"), Answer::Done, Err(AnswerError::UnknownGroup)),
    ];
    for (group, answer, expected) in answers {
        assert_eq!(node.answer_job(group, &id, answer).await, expected);
    }

    // A dead letter has the message and the reason, and can be sent again.
    let mut dead = subscribe(&node, EVENTS, "dead_letters:billing").await;
    publish(&node, "orders:5", "broken");
    next(&mut worker).await.give_up("no such\ncustomer");
    let letter = next_message(&mut dead).await;
    let headers = letter.head().headers().to_headers();
    let header = |name: &str| headers.view().get(&format!("dead-letter-{name}")).unwrap().to_owned();
    assert_eq!(letter.payload(), b"broken");
    let expected = ["orders:5", "no such customer", "1"];
    assert_eq!(["topic", "reason", "deliveries"].map(header), expected);
    until("the dead letter is counted", || node.group_figures()[&group].dead == 1).await;
    node.send_dead_letter_again(&group, &letter.id()).await.unwrap();
    let job = next(&mut worker).await;
    assert_eq!((job.topic(), text(&job)), ("orders:5", "broken".to_owned()));
    job.done();

    let metrics = &node.group_figures()[&group];
    assert_eq!(metrics.pending, 0);
    assert_eq!(metrics.unacknowledged, 0);
    assert_eq!(metrics.acknowledged, 5);
    assert_eq!((metrics.redelivered, metrics.workers, metrics.oldest), (2, 1, None));

    publish(&node, "orders:6", "postponed");
    next(&mut worker).await.retry(Duration::MAX);
    assert_eq!(node.group_figures()[&group].pending, 1);
    node.rewind_group(&group, GroupBegin::Earliest).unwrap();
    expect(&mut worker, "before the group").await;
    expect(&mut worker, "waits for a worker").await;
    assert!(node.delete_group(&group) && !node.delete_group(&group));
    assert!(soon("the end of the group", worker.next()).await.is_none());
    assert!(matches!(node.work(&group), Err(GroupError::Unknown { .. })));
    node.shutdown().await;
}

/// Publishes messages on another topic, and then one for the group.
fn publish_among_others(node: &Node, others: usize, text: &str) {
    (0..others).for_each(|_| publish(node, "other", "x"));
    publish(node, "orders:1", text);
}

#[tokio::test]
async fn a_group_gets_each_message_that_matches_among_many_others() {
    let lab = Lab::default();
    let node = lab.start("a", &[]).await;
    let group = create(&[&node], "billing", settings("orders:*")).await;
    let mut worker = node.work(&group).unwrap();
    for round in 0..100 {
        let texts = [0, 1, 2].map(|message| format!("{round}-{message}"));
        texts.iter().for_each(|text| publish_among_others(&node, 50, text));
        for text in &texts {
            expect(&mut worker, text).await;
        }
    }
    publish(&node, "bills:1", "before the change");
    assert_eq!(node.set_group(&group, settings("bills:*")), Ok(false));
    publish(&node, "orders:1", "does not match any more");
    publish(&node, "bills:1", "after the change");
    expect(&mut worker, "after the change").await;
    until("nothing is left", || node.group_figures()[&group].pending == 0).await;
    node.rewind_group(&group, GroupBegin::Earliest).unwrap();
    expect(&mut worker, "before the change").await;
    expect(&mut worker, "after the change").await;
    node.shutdown().await;
}

/// More messages wait than are read ahead, and then more runs of them than the node remembers.
#[tokio::test]
async fn a_group_that_is_behind_counts_and_gets_all_that_match() {
    let lab = Lab::default();
    let node = lab.start("a", &[]).await;
    let group = create(&[&node], "billing", settings("orders:*")).await;
    let pending = || node.group_figures()[&group].pending;
    (0..5_000).for_each(|_| publish(&node, "orders:1", "x"));
    until("the first ones are counted", || pending() == 5_000).await;
    (0..100).for_each(|_| publish_among_others(&node, 40, "x"));
    until("all are counted", || pending() == 5_100).await;
    publish_among_others(&node, 40, "last");
    until("the last one is counted", || pending() == 5_101).await;
    let mut worker = node.work(&group).unwrap();
    worker.set_capacity(100);
    for _ in 0..5_100 {
        expect(&mut worker, "x").await;
    }
    expect(&mut worker, "last").await;
    until("nothing is left", || pending() == 0).await;
    node.shutdown().await;
}

/// The others leave the node's memory before the group's task runs.
#[tokio::test]
async fn jobs_arrive_and_other_messages_do_not_count_as_missed() {
    let lab = Lab::default();
    let node = lab.builder("a").instance(EVENTS, |events| events.backlog_messages = 2);
    let node = node.start().await.unwrap();
    let group = create(&[&node], "billing", settings("orders:*")).await;
    let mut worker = node.work(&group).unwrap();
    for text in ["one", "two", "three"] {
        publish_among_others(&node, 500, text);
        expect(&mut worker, text).await;
    }
    assert_eq!(node.group_figures()[&group].deleted, 0);
    publish(&node, "orders:1", "spooled");
    publish_among_others(&node, 500, "last");
    expect(&mut worker, "spooled").await;
    expect(&mut worker, "last").await;
    assert_eq!(node.group_figures()[&group].deleted, 0);
    node.shutdown().await;
}

#[tokio::test]
async fn a_worker_takes_many_jobs_at_once() {
    let lab = Lab::default();
    let node = lab.start("a", &[]).await;
    let group = create(&[&node], "billing", settings("orders:*")).await;
    let mut worker = node.work(&group).unwrap();
    worker.set_capacity(5);
    for text in ["1", "22", "3", "4", "5", "6"] {
        publish(&node, "orders:1", text);
    }
    let has_jobs = || node.group_figures()[&group].unacknowledged == 5;
    until("the worker has its jobs", has_jobs).await;
    let mut jobs = Vec::new();
    for (max, max_bytes, expected) in [(2, 99, 2), (9, 2, 2), (9, 99, 1)] {
        let taken = poll_fn(|context| worker.poll_many(context, max, max_bytes)).await;
        let taken = taken.expect("the group is there");
        assert_eq!(taken.len(), expected);
        jobs.extend(taken);
    }
    assert_eq!(jobs.iter().map(text).collect::<Vec<_>>(), ["1", "22", "3", "4", "5"]);
    jobs.into_iter().for_each(Job::done);
    expect(&mut worker, "6").await;
    node.shutdown().await;
}

/// To detach a job takes the same lock as to answer one.
#[tokio::test]
async fn jobs_can_be_detached_while_their_answers_are_given() {
    let lab = Lab::default();
    let node = lab.start("a", &[]).await;
    let group = create(&[&node], "billing", settings("orders:*")).await;
    let mut worker = node.work(&group).unwrap();
    worker.set_capacity(2);
    publish(&node, "orders:1", "one");
    publish(&node, "orders:2", "two");
    let jobs = [next(&mut worker).await, next(&mut worker).await];
    let answers = jobs.into_iter().map(|job| (job.detach(), Answer::Done));
    assert_eq!(node.answer_jobs(&group, answers).await, [Ok(()), Ok(())]);
    node.shutdown().await;
}

#[tokio::test]
async fn workers_share_the_jobs_and_each_key_keeps_its_order() {
    let lab = Lab::default();
    let node = lab.start("a", &[]).await;
    let mut set = settings("orders:+:*");
    set.order_by = Some(OrderKey::TopicLevel(2));
    let group = create(&[&node], "ordered", set).await;
    let (mut first, mut second) = (node.work(&group).unwrap(), node.work(&group).unwrap());
    first.set_capacity(9);
    second.set_capacity(9);
    for (topic, text) in [("x:1", "x1"), ("x:2", "x2"), ("x:3", "x3"), ("y:1", "y1")] {
        publish(&node, &format!("orders:{topic}"), text);
    }
    let (one, other) = (next(&mut first).await, next(&mut second).await);
    let texts = BTreeSet::from([text(&one), text(&other)]);
    assert_eq!(texts, BTreeSet::from(["x1".to_owned(), "y1".to_owned()]));
    let (x, y) = if text(&one) == "x1" { (one, other) } else { (other, one) };
    y.done();
    // A job that has failed stays before the next one of its key.
    x.retry(Duration::from_millis(30));
    drop(second);
    for expected in ["x1", "x2", "x3"] {
        expect(&mut first, expected).await;
    }

    // A worker that goes hands back its unanswered jobs.
    let mut second = node.work(&group).unwrap();
    first.set_capacity(0);
    publish(&node, "orders:z:1", "z1");
    let job = next(&mut second).await;
    drop(second);
    first.set_capacity(1);
    let again = next(&mut first).await;
    assert_eq!((text(&again), again.delivery()), ("z1".to_owned(), 2));
    job.done();
    assert_eq!(again.done_confirmed().await, Ok(()), "both answers count");
    node.shutdown().await;
}

#[tokio::test]
async fn jobs_without_an_answer_are_handed_out_again_and_then_become_dead_letters() {
    let lab = Lab::default();
    let node = lab.start("a", &[]).await;
    let mut set = settings("orders:*");
    // Long enough to take each job from the worker before it is handed out again, also on a busy machine.
    (set.ack_wait, set.max_deliveries) = (Duration::from_millis(500), 2);
    let group = create(&[&node], "slow", set).await;
    let mut worker = node.work(&group).unwrap();
    worker.set_capacity(2);
    publish(&node, "orders:1", "slow");
    let (one, two) = (next(&mut worker).await, next(&mut worker).await);
    assert_eq!((one.delivery(), two.delivery()), (1, 2));
    until("it is a dead letter", || node.group_figures()[&group].dead == 1).await;
    assert_eq!(two.done_confirmed().await, Err(AnswerError::NotWaiting));
    drop(one);
    node.shutdown().await;
    assert!(worker.next().await.is_none());
}

/// The jobs that workers have are handed out once more, with the same numbers.
#[tokio::test]
async fn workers_go_on_after_their_group_was_rewound() {
    let lab = Lab::default();
    let node = lab.start("a", &[]).await;
    let group = create(&[&node], "rewound", settings("jobs:*")).await;
    let (mut first, mut second) = (node.work(&group).unwrap(), node.work(&group).unwrap());
    publish(&node, "jobs:1", "one");
    let before = next(&mut first).await;
    node.rewind_group(&group, GroupBegin::Earliest).unwrap();
    let after = next(&mut second).await;
    assert_eq!(before.id(), after.id());
    before.done();
    after.done();
    publish(&node, "jobs:1", "two");
    publish(&node, "jobs:1", "three");
    expect(&mut first, "two").await;
    expect(&mut second, "three").await;
    node.shutdown().await;
}

#[tokio::test]
async fn a_group_works_on_what_a_subscription_with_its_patterns_receives() {
    let lab = Lab::default();
    let node = lab.start("a", &[]).await;
    let alerts = [
        ("payment_gateway_down", "system_alert", r#"{"severity":"critical"}"#),
        ("store_failure", "system_alert", r#"{"severity":"warning"}"#),
        ("node_failure", "system_alert", r#"{"severity":"critical"}"#),
        ("last", "system_alert", r#"{"severity":"critical"}"#),
    ];
    let health = [
        (
            "component_health",
            "health_update",
            r#"{"component":"x","details":{"store_id":"main"}}"#,
        ),
        ("component_health", "health_update", r#"{"component":"x"}"#),
        ("store_health:main", "health_update", r#"{"component":"x"}"#),
        ("subscription_health:last", "health_update", "{}"),
    ];
    for (instance, wanted, messages, expected) in [
        (
            Instance::Alerts,
            "system_alerts:critical",
            alerts,
            ["payment_gateway_down", "node_failure"],
        ),
        (
            Instance::Health,
            "subscription_health:*",
            health,
            ["component_health", "main:health"],
        ),
    ] {
        let group = name(instance.name());
        let settings = GroupSettings::new(instance, [pattern(wanted)]);
        assert_eq!(node.set_group(&group, settings), Ok(true));
        let mut subscription = subscribe(&node, instance, wanted).await;
        for (topic, event, payload) in messages {
            node.publish(instance, &json_draft(topic, event, payload)).unwrap();
        }
        assert_eq!(topics(&mut subscription).await, expected);
        let mut worker = node.work(&group).unwrap();
        for expected in expected {
            let job = next(&mut worker).await;
            assert_eq!(job.topic(), expected);
            job.done();
        }
        assert!(next(&mut worker).await.topic().ends_with("last"));
    }
}
