//! Views: work groups that turn the events of a stream into state, and programs that wait for that.

use std::collections::BTreeMap;
use std::time::Duration;

use bellwether::streams::{Append, Expect, ReadStream, StreamName, StreamSettings};
use bellwether::work::{GroupBegin, GroupName, GroupSettings, MessageOutcome, OutcomeError, Worker};
use bellwether::{Instance, Node};
use bellwether_tests::deadline::{SOON, eventually, soon};
use bellwether_tests::embedded::*;

fn accounts() -> StreamName {
    StreamName::new("accounts").unwrap()
}

async fn create(node: &Node) {
    let settings = StreamSettings::new(Instance::Events, [pattern("accounts:*")]);
    node.streams().set(&accounts(), settings).await.unwrap();
}

/// Creates a group that gets all events, one after the other.
async fn view(node: &Node, name: &str) -> (GroupName, Worker) {
    node.streams().find(&accounts()).await.unwrap();
    let (name, mut settings) = (GroupName::new(name).unwrap(), GroupSettings::of_stream(accounts()));
    (settings.begin, settings.max_unacknowledged) = (GroupBegin::Earliest, 1);
    node.set_group(&name, settings).unwrap();
    let worker = node.work(&name).unwrap();
    (name, worker)
}

async fn book(node: &Node, account: &str, version: u64, amount: i64) -> Option<u64> {
    let append = Append::new(
        json_draft(account, "booked", amount.to_string()),
        Expect::Version(version),
    );
    Some(node.streams().append(&accounts(), append).await.ok()?.last)
}

fn amount(payload: &[u8]) -> i64 {
    serde_json::from_slice(payload).unwrap()
}

/// Adds the next events to balances.
async fn project(worker: &mut Worker, events: usize, balances: &mut BTreeMap<String, i64>) {
    for _ in 0..events {
        let job = soon("an event", worker.next()).await.unwrap();
        *balances.entry(job.topic().to_owned()).or_default() += amount(job.envelope().payload());
        job.done();
    }
}

#[tokio::test]
async fn a_program_decides_on_the_events_of_a_topic_and_reads_its_own_writes() {
    let lab = Lab::default();
    let [a, b] = lab.two_embedded().await;
    create(&a).await;
    let (name, mut worker) = view(&b, "balances").await;
    book(&b, "accounts:7", 0, 100).await.unwrap();
    let read = ReadStream::new([pattern("accounts:7")]);
    let seen = b.streams().read(&accounts(), &read).await.unwrap().messages.len() as u64;
    let (here, there) = tokio::join!(book(&a, "accounts:7", seen, -80), book(&b, "accounts:7", seen, -80));
    let number = here.xor(there).expect("the money is spent once");

    let mut balances = BTreeMap::new();
    project(&mut worker, 1, &mut balances).await;
    assert_eq!(b.outcome(&name, 1, SOON).await, Ok(MessageOutcome::Done));
    for node in [&a, &b] {
        assert_eq!(
            node.outcome(&name, number, Duration::ZERO).await,
            Ok(MessageOutcome::Open)
        );
    }
    let waiting = async { tokio::join!(a.outcome(&name, number, SOON), b.outcome(&name, number, SOON)) };
    let (outcomes, ()) = tokio::join!(waiting, project(&mut worker, 1, &mut balances));
    assert_eq!(outcomes, (Ok(MessageOutcome::Done), Ok(MessageOutcome::Done)));
    assert_eq!(balances["accounts:7"], 20);
    assert_eq!(
        b.outcome(&name, number + 1, Duration::ZERO).await,
        Ok(MessageOutcome::Open)
    );

    let plain = GroupName::new("plain").unwrap();
    a.set_group(&plain, GroupSettings::new(Instance::Events, [pattern("a")]))
        .unwrap();
    assert!(matches!(
        a.outcome(&plain, 1, SOON).await,
        Err(OutcomeError::NoStream { .. })
    ));
}

#[tokio::test]
async fn a_new_view_is_built_from_the_beginning_beside_the_old_one() {
    let lab = Lab::default();
    let [a, b] = lab.two_embedded().await;
    create(&a).await;
    let (_, mut old) = view(&a, "balances").await;
    for version in 0..20 {
        book(&a, &format!("accounts:{}", version % 2), version / 2, 1 << version)
            .await
            .unwrap();
    }
    let (mut old_balances, mut new_balances) = (BTreeMap::new(), BTreeMap::new());
    project(&mut old, 20, &mut old_balances).await;

    let (name, mut new) = view(&b, "balances_2").await;
    let last = book(&b, "accounts:2", 0, 5).await.unwrap();
    project(&mut old, 1, &mut old_balances).await;
    project(&mut new, 20, &mut new_balances).await;
    assert_eq!(
        b.internals().outcome_through(&name, last, Duration::ZERO).await,
        Ok(MessageOutcome::Open)
    );
    project(&mut new, 1, &mut new_balances).await;
    assert_eq!(
        b.internals().outcome_through(&name, last, SOON).await,
        Ok(MessageOutcome::Done)
    );
    assert_eq!(new_balances, old_balances);
}

#[tokio::test]
async fn a_dead_letter_is_not_done_until_it_was_sent_again_also_after_a_restart() {
    let lab = Lab::default();
    let a = lab.start("a", &[]).await;
    create(&a).await;
    let (name, mut worker) = view(&a, "balances").await;
    let mut letters = subscribe(&a, Instance::Events, "dead_letters:balances").await;
    for version in 0..3 {
        book(&a, "accounts:7", version, 1).await.unwrap();
    }
    for _ in 0..2 {
        soon("an event", worker.next()).await.unwrap().give_up("no");
    }
    project(&mut worker, 1, &mut BTreeMap::new()).await;
    assert_eq!(
        a.internals().outcome_through(&name, 3, SOON).await,
        Ok(MessageOutcome::Dead)
    );
    a.send_dead_letter_again(&name, &next_message(&mut letters).await.id())
        .await
        .unwrap();
    project(&mut worker, 1, &mut BTreeMap::new()).await;
    a.shutdown().await;

    let a = lab.start("a", &[]).await;
    let expected = [MessageOutcome::Done, MessageOutcome::Dead, MessageOutcome::Done];
    for (number, outcome) in (1..).zip(expected) {
        eventually("the outcome is known", async || {
            a.outcome(&name, number, SOON).await == Ok(outcome)
        })
        .await;
    }
}
