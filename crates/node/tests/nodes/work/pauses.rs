//! Jobs that wait for their next delivery, over restarts, moves and elections.
//!
//! The oldest job is handed out first. So if a newer job comes, the older one still waits.

use super::streams::{all, append, create_stream, orders};
use super::*;
use crate::streams::copies::{billing, set_billing};
use crate::streams::elections::three_voters;
use crate::streams::of_the_mesh;

const HOUR: Duration = Duration::from_secs(3_600);

/// Takes the next job, and has it handed out again in an hour.
async fn postpone(node: &Node, group: &GroupName) {
    let mut worker = node.work(group).unwrap();
    let job = next(&mut worker).await.detach();
    let (after, reason) = (HOUR, String::new());
    let answered = node.answer_job(group, &job, Answer::Retry { after, reason });
    answered.await.unwrap();
}

#[tokio::test]
async fn a_retry_waits_over_restarts_in_memory_and_on_disk() {
    for instance in [EVENTS, Instance::Audit] {
        let lab = Lab::default();
        let mut a = lab.on_disk("a").start().await.unwrap();
        let group = create(&[&a], "mail", GroupSettings::new(instance, [pattern("t:*")])).await;
        a.publish(instance, &draft("t:x", "later")).unwrap();
        postpone(&a, &group).await;
        for _ in 0..2 {
            a.shutdown().await;
            a = lab.on_disk("a").start().await.unwrap();
            a.publish(instance, &draft("t:x", "new")).unwrap();
            expect(&mut a.work(&group).unwrap(), "new").await;
            assert_eq!(a.group_figures()[&group].pending, 1);
        }
        a.shutdown().await;
    }
}

#[tokio::test]
async fn a_retry_waits_over_a_move() {
    let lab = Lab::default();
    let [a, b] = lab.two_embedded().await;
    create_stream(&a).await;
    let group = create(&[&a, &b], "mail", all()).await;
    append(&a, "orders:1", "later").await;
    postpone(&a, &group).await;
    a.streams().move_to(&orders(), b.id()).await.unwrap();
    append(&b, "orders:1", "new").await;
    expect(&mut b.work(&group).unwrap(), "new").await;
}

#[tokio::test]
async fn a_retry_waits_over_an_election() {
    let lab = Lab::default();
    let [a, b, c] = three_voters(&lab).await;
    set_billing(&a);
    let know_it = || [&b, &c].iter().all(|node| node.groups().contains_key(&billing()));
    until("all know the group", know_it).await;
    let append = async |node, text| of_the_mesh::append(node, text, bellwether::streams::Expect::Any).await;
    append(&b, "later").await.unwrap();
    postpone(&b, &billing()).await;
    // A confirmed answer takes all earlier ones to the voters.
    append(&b, "confirmed").await.unwrap();
    let mut worker = b.work(&billing()).unwrap();
    next(&mut worker).await.done_confirmed().await.unwrap();
    a.shutdown().await;
    let is_elected = || {
        b.streams()
            .get(&of_the_mesh::orders())
            .is_some_and(|info| info.term > 1)
    };
    until("there is a new home", is_elected).await;
    append(&b, "new").await.unwrap();
    expect(&mut worker, "new").await;
}

/// As with the `backoff` of a NATS consumer.
#[tokio::test]
async fn a_delivery_with_a_time_of_its_own_is_not_repeated_by_a_restart() {
    let lab = Lab::default();
    let a = lab.start("a", &[]).await;
    let mut set = settings("t:*");
    (set.ack_wait, set.later_ack_waits) = (HOUR, vec![2 * HOUR]);
    let group = create(&[&a], "mail", set).await;
    publish(&a, "t:x", "unanswered");
    let mut worker = a.work(&group).unwrap();
    next(&mut worker).await.detach();
    a.shutdown().await;
    let a = lab.start("a", &[]).await;
    publish(&a, "t:x", "new");
    expect(&mut a.work(&group).unwrap(), "new").await;
}
