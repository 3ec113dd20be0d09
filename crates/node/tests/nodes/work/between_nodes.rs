//! Groups whose jobs and workers are on different nodes.

use std::collections::BTreeSet;
use std::future::poll_fn;
use std::task::Poll;

use bellwether::work::{Answer, AnswerError, Worker};
use bellwether_tests::deadline::{soon, until};
use bellwether_tests::embedded::*;

use super::{EVENTS, create, expect, name, next, publish, settings, text};

/// Takes jobs from several workers until these texts have come, and answers them.
async fn expect_all(workers: &mut [&mut Worker], expected: &[&str]) {
    let mut left: BTreeSet<String> = expected.iter().map(|text| (*text).to_owned()).collect();
    while !left.is_empty() {
        let any = poll_fn(|context| {
            let mut polls = workers.iter_mut().map(|worker| worker.poll_next(context));
            polls.find(|poll| poll.is_ready()).unwrap_or(Poll::Pending)
        });
        let job = soon(&format!("one of {left:?}"), any).await;
        let job = job.expect("the group is there");
        assert!(left.remove(&text(&job)), "{} has come twice or too early", text(&job));
        assert_eq!(job.done_confirmed().await, Ok(()));
    }
}

#[tokio::test]
async fn any_node_works_on_the_messages_of_all() {
    let lab = Lab::default();
    let [a, b, c] = lab.three_embedded().await;
    publish(&a, "jobs:0", "before the group");
    let group = create(&[&a, &b, &c], "shared", settings("jobs:*")).await;
    for (node, text) in [(&a, "a1"), (&b, "b1"), (&c, "c1"), (&a, "a2")] {
        publish(node, "jobs:1", text);
    }
    let (mut first, mut second) = (b.work(&group).unwrap(), c.work(&group).unwrap());
    expect_all(&mut [&mut first, &mut second], &["a1", "b1", "c1", "a2"]).await;
    let (metrics, silent) = c.mesh_group_figures(&group).await.unwrap();
    assert_eq!((metrics.acknowledged, metrics.pending, metrics.workers), (4, 0, 2));
    assert_eq!(silent, []);

    // A job of `a` that a worker of `b` has is answered on `c`.
    second.set_capacity(0);
    publish(&a, "jobs:2", "detached");
    let id = next(&mut first).await.detach();
    assert_eq!(id.message.node, *a.id());
    assert_eq!(c.answer_job(&group, &id, Answer::Working).await, Ok(()));
    assert_eq!(c.answer_job(&group, &id, Answer::Done).await, Ok(()));
    let twice = b.answer_job(&group, &id, Answer::Done).await;
    assert_eq!(twice, Err(AnswerError::NotWaiting));

    // A worker that goes hands back the job of another node.
    first.set_capacity(0);
    let mut third = b.work(&group).unwrap();
    publish(&a, "jobs:2", "taken by two");
    let taken = next(&mut third).await;
    drop(third);
    first.set_capacity(1);
    let again = next(&mut first).await;
    assert_eq!((text(&again).as_str(), again.delivery()), ("taken by two", 2));
    again.done();
    drop(taken);

    // The origin publishes the dead letter, and another node has it sent again.
    let mut dead = subscribe(&c, EVENTS, "dead_letters:+").await;
    publish(&a, "jobs:3", "broken");
    next(&mut first).await.give_up("it is broken");
    let letter = next_message(&mut dead).await;
    assert_eq!(letter.source().node, *a.id());
    until("the dead letter is counted", || a.group_figures()[&group].dead == 1).await;
    assert_eq!(c.send_dead_letter_again(&group, &letter.id()).await, Ok(()));
    expect(&mut first, "broken").await;

    // A node that leaves with jobs: another one gets them. Its own messages were worked on before.
    publish(&a, "jobs:4", "of a node that leaves");
    let job = next(&mut first).await;
    second.set_capacity(1);
    publish(&b, "jobs:5", "published by a node that leaves");
    expect(&mut second, "published by a node that leaves").await;
    b.leave().await;
    assert!(first.next().await.is_none());
    expect(&mut second, "of a node that leaves").await;
    job.done();

    // A node that joins learns of the group, and its messages are worked on.
    let d = lab.start("d", &[&a]).await;
    until("the newcomer knows the group", || d.groups().contains_key(&group)).await;
    publish(&d, "jobs:6", "of a newcomer");
    expect(&mut second, "of a newcomer").await;
    assert!(d.delete_group(&group));
    assert!(soon("the end of the group", second.next()).await.is_none());
    until("all have forgotten the group", || a.groups().is_empty()).await;
    for node in [a, c, d] {
        node.leave().await;
    }
}

#[tokio::test]
async fn nodes_that_do_not_know_a_new_group_yet_are_not_silent() {
    let lab = Lab::default();
    let nodes = lab.three_embedded().await;
    for number in 0..10 {
        let group = name(&format!("new-{number}"));
        assert_eq!(nodes[0].set_group(&group, settings("jobs:*")), Ok(true));
        let (_, silent) = nodes[0].mesh_group_figures(&group).await.unwrap();
        assert_eq!(silent, []);
    }
    for node in nodes {
        node.leave().await;
    }
}

/// As behind a load balancer: the jobs come from one node, and the answers go to any.
#[tokio::test]
async fn a_worker_gets_its_next_job_through_whichever_node_the_last_one_is_answered() {
    let lab = Lab::default();
    let nodes = lab.three_embedded().await;
    let [a, b, c] = &nodes;
    // The default time for an answer is longer than the test waits for the next job.
    let group = create(&[a, b, c], "balanced", settings("jobs:*")).await;
    // The worker is at the node with the messages, or at another one.
    for worker_at in [a, b] {
        for text in ["1", "2", "3", "4"] {
            publish(a, "jobs:1", text);
        }
        let mut worker = worker_at.work(&group).unwrap();
        for (answered_at, expected) in [(c, "1"), (a, "2"), (b, "3"), (c, "4")] {
            let job = next(&mut worker).await;
            assert_eq!((text(&job).as_str(), job.delivery()), (expected, 1));
            let id = job.into_id();
            assert_eq!(answered_at.answer_job(&group, &id, Answer::Working).await, Ok(()));
            assert_eq!(answered_at.answer_job(&group, &id, Answer::Done).await, Ok(()));
        }
    }
    let (metrics, _) = c.mesh_group_figures(&group).await.unwrap();
    assert_eq!((metrics.acknowledged, metrics.redelivered), (8, 0));
    for node in nodes {
        node.leave().await;
    }
}

#[tokio::test]
async fn a_worker_goes_on_after_the_node_that_its_job_is_from_has_left() {
    let lab = Lab::default();
    let [a, b] = lab.two_embedded().await;
    let group = create(&[&b, &a], "left", settings("jobs:*")).await;
    publish(&a, "jobs:1", "of a node that leaves");
    let mut worker = b.work(&group).unwrap();
    let job = next(&mut worker).await;
    a.leave().await;
    until("it has left", || b.members().len() == 1).await;
    assert_eq!(job.done_confirmed().await, Err(AnswerError::Unreachable));
    publish(&b, "jobs:1", "next");
    expect(&mut worker, "next").await;
    b.leave().await;
}

/// The node with the jobs learns of both changes together.
#[tokio::test]
async fn a_group_that_is_deleted_and_created_again_gets_jobs_of_other_nodes() {
    let lab = Lab::default();
    let [a, b] = lab.two_embedded().await;
    let group = create(&[&b, &a], "again", settings("jobs:*")).await;
    publish(&a, "jobs:1", "one");
    publish(&a, "jobs:1", "two");
    let mut before = b.work(&group).unwrap();
    let _held = next(&mut before).await;
    assert!(b.delete_group(&group));
    b.set_group(&group, settings("jobs:*")).unwrap();
    let mut worker = b.work(&group).unwrap();
    publish(&a, "jobs:1", "three");
    let mut last = String::new();
    while last != "three" {
        let job = next(&mut worker).await;
        last = text(&job);
        job.done();
    }
    b.leave().await;
    a.leave().await;
}

/// A worker goes while its node asks for a job of another one.
#[tokio::test]
async fn workers_that_follow_each_other_get_jobs_of_other_nodes() {
    let lab = Lab::default();
    let [a, b] = lab.two_embedded().await;
    let group = create(&[&a, &b], "turns", settings("jobs:*")).await;
    for round in 0..50 {
        publish(&a, "jobs:1", &round.to_string());
        let mut worker = b.work(&group).unwrap();
        expect(&mut worker, &round.to_string()).await;
    }
    b.leave().await;
    a.leave().await;
}
