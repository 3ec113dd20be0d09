//! Appends that are sent without waiting for the answers keep their order.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::Poll;
use std::time::Duration;

use bellwether::streams::{Append, Expect};
use bellwether::{Draft, Node, Topic};
use bellwether_full_stack::net::{Condition, Hosts, Impairment};
use bellwether_full_stack::workloads::Copies;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::fleet::ledger::Ledger;
use crate::fleet::{Fleet, HEALED_WITHIN, SIX_MINUTES, number};

type Sent = Pin<Box<dyn Future<Output = Result<(), String>> + Send>>;

/// Begins an append, and does not look at it again, like a connection that is busy with its next input.
async fn send(ledger: &Ledger, node: &Node, padding: usize) -> Sent {
    let (ledger, node) = (ledger.clone(), node.clone());
    let mut append: Sent = Box::pin(async move { ledger.append(&node, padding).await });
    match poll_fn(|context| Poll::Ready(append.as_mut().poll(context))).await {
        Poll::Ready(answer) => Box::pin(std::future::ready(answer)),
        Poll::Pending => append,
    }
}

/// Sends appends for two seconds, and then takes their answers, the last one first.
async fn send_row(ledger: &Ledger, node: &Node) -> Vec<Result<(), String>> {
    let (mut sent, mut answers) = (Vec::new(), Vec::new());
    for _ in 0..100 {
        sent.push(send(ledger, node, 0).await);
        sleep(Duration::from_millis(20)).await;
    }
    for append in sent.into_iter().rev() {
        answers.push(append.await);
    }
    answers
}

#[tokio::test(start_paused = true)]
async fn appends_keep_their_order_while_their_node_opens_the_stream_after_a_crash() {
    let mut fleet = Fleet::of(&[""; 3]).await;
    for copies in 0..=2 {
        let ledger = Ledger::create(fleet.node(1), &format!("with_{copies}"), Copies::Chosen(copies)).await;
        sleep(Duration::from_secs(2)).await;
        fleet.lose_power(&[1]).await;
        fleet.start(1).await;
        let answers = send_row(&ledger, fleet.node(1)).await;
        assert_eq!(
            ledger.numbers(),
            Vec::from_iter(1..=101),
            "{copies} copies: {answers:?}"
        );
        fleet.ready(1).await;
    }
}

#[tokio::test(start_paused = true)]
async fn appends_keep_their_order_at_every_node_while_the_home_is_cut_off_and_returns() {
    let fleet = Fleet::of(&[""; 3]).await;
    let mut ledgers = Vec::new();
    for host in 1..=3 {
        ledgers.push(Ledger::create(fleet.node(1), &format!("of_{host}"), Copies::Chosen(2)).await);
    }
    sleep(Duration::from_secs(2)).await;
    let (cut, mut writers) = (fleet.cut(&[1], &[2, 3]), JoinSet::new());
    for (host, ledger) in (1..).zip(ledgers) {
        let node = fleet.node(host).clone();
        writers.spawn(async move {
            while send_row(&ledger, &node).await.iter().any(Result::is_err) {}
            assert_ne!(number(&ledger.info(&node).home), 1);
            assert!(ledger.numbers().is_sorted(), "n{host}: {:?}", ledger.numbers());
        });
    }
    sleep(Duration::from_secs(8)).await;
    fleet.net.lift(cut);
    timeout(SIX_MINUTES, writers.join_all()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_append_that_has_waited_for_space_is_not_overtaken() {
    const LARGE: usize = 1_000_000;
    let mut fleet = Fleet::of(&[""; 2]).await;
    let ledger = Ledger::create(fleet.node(1), "here", Copies::Chosen(0)).await;
    let away = Ledger::create(fleet.node(2), "away", Copies::Chosen(0)).await;
    away.append(fleet.node(1), 0).await.unwrap();
    fleet.lose_power(&[2]).await;
    sleep(HEALED_WITHIN).await;
    let (node, mut filling) = (fleet.node(1), Vec::new());
    for _ in 0..=64 * 1024 * 1024 / LARGE {
        filling.push(send(&away, node, LARGE).await);
    }
    let first = send(&ledger, node, 0).await;
    // An append whose caller gives up before it has space is not stored.
    drop(send(&ledger, node, 0).await);
    for append in filling {
        append.await.unwrap_err();
    }
    ledger.append(node, 0).await.unwrap();
    first.await.unwrap();
    assert_eq!(ledger.numbers(), [1, 2, 3]);
}

#[tokio::test(start_paused = true)]
async fn an_append_that_only_its_node_has_sent_twice_is_no_duplicate() {
    let mut fleet = Fleet::of(&[""; 3]).await;
    let ledger = Ledger::create(fleet.node(1), "once", Copies::Chosen(2)).await;
    sleep(Duration::from_secs(2)).await;
    ledger.append(fleet.node(2), 0).await.unwrap();
    let answers_lost = Condition::new(Hosts::of([1]), Hosts::of([2]), Impairment::Cut);
    fleet.net.impose(vec![answers_lost]);
    let append = send(&ledger, fleet.node(2), 0).await;
    sleep(Duration::from_millis(300)).await;
    fleet.lose_power(&[1]).await;
    append.await.unwrap();
    assert_eq!(ledger.numbers(), [1, 2, 3]);
}

#[tokio::test(start_paused = true)]
async fn after_a_lost_answer_only_the_second_request_with_a_key_is_a_duplicate() {
    let mut fleet = Fleet::of(&[""; 3]).await;
    let ledger = Ledger::create(fleet.node(1), "once", Copies::Chosen(2)).await;
    sleep(Duration::from_secs(2)).await;
    let queue = |node: &Node, key: &str| {
        let append = Append::new(Draft::new(Topic::new("once").unwrap(), "entry"), Expect::Any).key(key);
        node.streams().queue_append(&ledger.name, append).unwrap()
    };
    queue(fleet.node(2), "here").await.unwrap();
    queue(fleet.node(3), "elsewhere").await.unwrap();
    fleet
        .net
        .impose(vec![Condition::new(Hosts::of([1]), Hosts::of([2]), Impairment::Cut)]);
    let appends = ["new", "here", "elsewhere", "new", "last"].map(|key| queue(fleet.node(2), key));
    sleep(Duration::from_millis(300)).await;
    // The home has stored them, so the next home knows all their keys.
    assert_eq!(queue(fleet.node(3), "next").await.unwrap().last, 6);
    fleet.lose_power(&[1]).await;
    let mut answers = Vec::new();
    for append in appends {
        let appended = append.await.unwrap();
        answers.push((appended.last, appended.is_repeated));
    }
    assert_eq!(answers, [(4, false), (2, true), (3, true), (4, true), (5, false)]);
}
