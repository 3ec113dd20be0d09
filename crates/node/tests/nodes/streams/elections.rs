//! Streams whose voters elect their homes.

use std::time::Duration;

use bellwether::Node;
use bellwether::streams::{Append, AppendError, Expect, MoveError, ReadStream, StreamError, StreamInfo};
use bellwether_tests::deadline::{eventually, soon, until};
use bellwether_tests::embedded::*;

use crate::streams::copies::{billing, folder_of, lose, lower_copies, set_billing, wait_until_gone, with_copies};
use crate::streams::of_the_mesh::{INSTANCE, append, next, orders, read};

/// Starts a node that may vote. Without a drain timeout, it stops like one that crashes: it hands nothing over.
pub(crate) async fn voter(lab: &Lab, name: &str, seeds: &[&Node]) -> Node {
    let builder = lab.joining(name, seeds).stream_votes(true);
    builder.drain_timeout(Duration::ZERO).start().await.unwrap()
}

/// Three voters of a stream, whose home is the first one.
pub(crate) async fn three_voters(lab: &Lab) -> [Node; 3] {
    let a = voter(lab, "a", &[]).await;
    let (b, c) = (voter(lab, "b", &[&a]).await, voter(lab, "c", &[&a]).await);
    let [a, b, c] = linked([a, b, c]).await;
    a.streams().set(&orders(), with_copies(2)).await.unwrap();
    settled(&b, "abc").await;
    [a, b, c]
}

/// Waits until the stream has these voters, and all have caught up.
pub(crate) async fn settled(node: &Node, voters: &str) -> StreamInfo {
    let is_settled = async || {
        let figures = node.streams().figures(&orders()).await.ok()?;
        let info = node.streams().get(&orders())?;
        let listed: String = info.voters.iter().map(|voter| voter.as_str()).collect();
        (listed == voters && figures.missing_copies == 0).then_some(info)
    };
    eventually("the voters have caught up", is_settled).await
}

async fn stop_all<const N: usize>(nodes: [Node; N]) {
    for node in nodes {
        node.shutdown().await;
    }
}

#[tokio::test]
async fn a_stream_goes_on_by_itself_with_its_keys_purges_readers_and_topics() {
    let lab = Lab::default();
    let [a, b, c] = three_voters(&lab).await;
    assert_eq!(b.streams().get(&orders()).unwrap().term, 1);
    for (version, text) in ["one", "two", "three"].into_iter().enumerate() {
        append(&b, text, Expect::Version(version as u64)).await.unwrap();
    }
    let keyed = Append::new(draft("orders:1", "four"), Expect::Any).key("k");
    c.streams().append(&orders(), keyed.clone()).await.unwrap();
    assert!(b.streams().remove_message(&orders(), 2).await.unwrap());
    let follow = async |node: &Node| node.streams().follow(&orders(), ReadStream::new([]).after(3)).await;
    let mut readers = [follow(&b).await.unwrap(), follow(&c).await.unwrap()];
    for reader in &mut readers {
        assert_eq!(next(reader).await, "4 four");
    }

    a.shutdown().await;
    b.publish(INSTANCE, &draft("orders:2", "meanwhile")).unwrap();
    for reader in &mut readers {
        assert_eq!(next(reader).await, "5 meanwhile");
    }
    let repeated = c.streams().append(&orders(), keyed).await.unwrap();
    assert_eq!((repeated.last, repeated.is_repeated), (4, true));
    assert_eq!(append(&b, "six", Expect::Version(4)).await.unwrap(), 6);
    let expected = ["1 one", "3 three", "4 four", "5 meanwhile", "6 six"];
    assert_eq!(read(&c).await, expected);
    assert!(b.streams().elections_won() + c.streams().elections_won() > 0);

    // The former home follows, and makes a majority with either of the others.
    let a = voter(&lab, "a", &[&b]).await;
    let info = settled(&a, "abc").await;
    assert!(info.term > 1 && info.home != *a.id(), "{info:?}");
    let (home, other) = if info.home == *b.id() { (b, c) } else { (c, b) };
    lose(&lab, home).await;
    assert_eq!(read(&a).await, expected);
    assert_eq!(a.streams().list().len(), 1, "no election leaves a branch");
    stop_all([a, other]).await;
}

#[tokio::test]
async fn nodes_that_are_replaced_in_turn_by_empty_ones_keep_the_stream() {
    let lab = Lab::default();
    let mut nodes = Vec::from(three_voters(&lab).await);
    for (number, name) in (1..).zip(["a", "b", "c", "a"]) {
        assert_eq!(
            append(&nodes[1], name, Expect::Version(number - 1)).await.unwrap(),
            number
        );
        lose(&lab, nodes.remove(0)).await;
        let empty = voter(&lab, name, &[&nodes[0]]).await;
        until("the node is ready", || empty.readiness().ready).await;
        assert!(folder_of(&lab, name).is_some(), "it is ready with its copy");
        settled(&empty, "abc").await;
        nodes.push(empty);
    }
    assert_eq!(read(&nodes[0]).await, ["1 a", "2 b", "3 c", "4 a"]);
    stop_all::<3>(nodes.try_into().unwrap()).await;
}

#[tokio::test]
async fn without_a_majority_pages_are_served_but_not_the_present() {
    let lab = Lab::default();
    let [a, b, c] = three_voters(&lab).await;
    append(&a, "one", Expect::Version(0)).await.unwrap();
    stop_all([b, c]).await;
    let (streams, name, newest) = (a.streams(), orders(), ReadStream::new([]).last_per_topic());
    let err = soon("the refusal", streams.read(&name, &newest)).await.unwrap_err();
    assert!(matches!(err, StreamError::NoMajority(_)), "{err}");
    let words = "lacks `b`, `c`; start these nodes. If their disks are lost, `bellwether streams move orders a --lost --accept-loss`";
    assert!(err.to_string().contains(words), "{err}");
    let problems = streams.examine().remove(0).problems.unwrap();
    assert!(
        problems[0].remedy.contains("(b, c)") && problems[0].remedy.contains("orders a --lost --accept-loss"),
        "{problems:?}"
    );
    assert_eq!(streams.read(&name, &newest.stale()).await.unwrap().messages.len(), 1);
    let page = streams.read(&name, &ReadStream::new([])).await.unwrap();
    assert_eq!((page.messages.len(), page.is_end), (1, false));
    // Another home may have given the topic this version.
    let refused = append(&a, "two", Expect::Version(2)).await.unwrap_err();
    assert!(matches!(refused, AppendError::TooFewCopies(_)), "{refused}");
    assert!(lower_copies(&a, 0).await.is_err());
    assert_eq!(streams.get(&name).unwrap().voters.len(), 3, "it drops no voter");

    let c = voter(&lab, "c", &[&a]).await;
    eventually("appends work", async || {
        append(&c, "two", Expect::Version(1)).await.is_ok()
    })
    .await;
    assert_eq!(read(&c).await, ["1 one", "2 two"]);
    stop_all([a, c]).await;
}

#[tokio::test]
async fn a_home_that_starts_alone_serves_nothing_until_it_is_elected() {
    let lab = Lab::default();
    let [a, b, c] = three_voters(&lab).await;
    append(&a, "one", Expect::Version(0)).await.unwrap();
    a.shutdown().await;
    append(&b, "two", Expect::Version(1)).await.unwrap();
    stop_all([b, c]).await;

    let a = voter(&lab, "a", &[]).await;
    let err = a
        .streams()
        .read(&orders(), &ReadStream::new([]).stale())
        .await
        .unwrap_err();
    assert!(matches!(err, StreamError::NoMajority(_)), "{err}");
    let c = voter(&lab, "c", &[&a]).await;
    wait_until_linked([&a, &c]).await;
    assert_eq!(read(&a).await, ["1 one", "2 two"]);
    stop_all([a, c]).await;
}

#[tokio::test]
async fn an_append_that_no_majority_had_is_dropped_without_a_branch() {
    let lab = Lab::default();
    let [a, b, c] = three_voters(&lab).await;
    append(&a, "one", Expect::Version(0)).await.unwrap();
    stop_all([b, c]).await;
    let unanswered = Append::new(draft("orders:1", "x"), Expect::Any).and(draft("orders:1", "y"), Expect::Any);
    assert!(a.streams().append(&orders(), unanswered).await.is_err());
    a.shutdown().await;

    let b = voter(&lab, "b", &[]).await;
    let c = voter(&lab, "c", &[&b]).await;
    wait_until_linked([&b, &c]).await;
    assert_eq!(append(&b, "two", Expect::Version(1)).await.unwrap(), 2);
    b.shutdown().await;
    // Its log is the longer one, but of an earlier term.
    let a = voter(&lab, "a", &[&c]).await;
    wait_until_linked([&a, &c]).await;
    assert_eq!(append(&a, "three", Expect::Version(2)).await.unwrap(), 3);
    assert_eq!(read(&a).await, ["1 one", "2 two", "3 three"]);
    assert_eq!(a.streams().list().len(), 1);
    stop_all([a, c]).await;
}

#[tokio::test]
async fn only_an_operator_who_accepts_a_loss_goes_on_from_the_last_copy() {
    let lab = Lab::default();
    let [a, b, c] = three_voters(&lab).await;
    append(&a, "one", Expect::Version(0)).await.unwrap();
    lose(&lab, b).await;
    append(&a, "two", Expect::Version(1)).await.unwrap();
    lose(&lab, a).await;
    let (a, b) = (voter(&lab, "a", &[&c]).await, voter(&lab, "b", &[&c]).await);
    wait_until_linked([&a, &b, &c]).await;
    let (streams, name) = (c.streams(), orders());
    let err = streams.move_lost_to(&name, c.id()).await.unwrap_err();
    assert!(matches!(err, MoveError::Stream(StreamError::NoMajority(_))), "{err}");
    let err = streams.move_accepting_loss(&name, b.id()).await.unwrap_err();
    assert!(err.to_string().contains("`b` has no complete copy"), "{err}");

    b.streams().move_accepting_loss(&name, c.id()).await.unwrap();
    assert!(settled(&a, "abc").await.term > 1_000);
    c.shutdown().await;
    assert_eq!(read(&a).await, ["1 one", "2 two"]);
    stop_all([a, b]).await;
}

#[tokio::test]
async fn a_node_that_stops_hands_its_stream_over_with_what_its_group_has_done() {
    let lab = Lab::default();
    let a = lab.builder("a").stream_votes(true).start().await.unwrap();
    let (b, c) = (voter(&lab, "b", &[&a]).await, voter(&lab, "c", &[&a]).await);
    wait_until_linked([&a, &b, &c]).await;
    a.streams().set(&orders(), with_copies(2)).await.unwrap();
    set_billing(&a);
    until("all know the group", || {
        [&b, &c].iter().all(|node| node.work(&billing()).is_ok())
    })
    .await;
    append(&a, "one", Expect::Any).await.unwrap();
    let mut worker = a.work(&billing()).unwrap();
    soon("a job", worker.next())
        .await
        .unwrap()
        .done_confirmed()
        .await
        .unwrap();
    drop(worker);

    a.shutdown().await;
    assert_eq!(b.streams().elections_won() + c.streams().elections_won(), 1);
    append(&b, "two", Expect::Any).await.unwrap();
    let mut worker = c.work(&billing()).unwrap();
    assert_eq!(soon("a job", worker.next()).await.unwrap().number(), Some(2));
    stop_all([b, c]).await;
}

#[tokio::test]
async fn a_stream_gets_and_loses_its_voters_with_its_copies_and_moves_to_any_node() {
    let lab = Lab::default();
    let a = voter(&lab, "a", &[]).await;
    a.streams().set(&orders(), with_copies(0)).await.unwrap();
    append(&a, "one", Expect::Version(0)).await.unwrap();
    assert_eq!(a.streams().default_copies(), 0);
    let (b, c) = (voter(&lab, "b", &[&a]).await, voter(&lab, "c", &[&a]).await);
    let plain = lab.start("p", &[&a]).await;
    wait_until_linked([&a, &b, &c, &plain]).await;
    assert_eq!((a.streams().default_copies(), plain.streams().default_copies()), (2, 0));
    plain.streams().set(&orders(), with_copies(2)).await.unwrap();
    settled(&plain, "abc").await;
    append(&plain, "two", Expect::Version(1)).await.unwrap();

    let err = a.streams().move_to(&orders(), plain.id()).await.unwrap_err();
    assert!(err.to_string().contains("`p` may not vote"), "{err}");
    let d = voter(&lab, "d", &[&a]).await;
    wait_until_linked([&a, &b, &c, &d, &plain]).await;
    soon("the move", b.streams().move_to(&orders(), d.id())).await.unwrap();
    assert_eq!(settled(&plain, "bcd").await.home, *d.id());
    until("the former home deletes its files", || folder_of(&lab, "a").is_none()).await;
    soon("the move", a.streams().move_lost_to(&orders(), b.id()))
        .await
        .unwrap();
    append(&a, "three", Expect::Version(2)).await.unwrap();

    lower_copies(&a, 1).await.unwrap();
    assert_eq!(settled(&plain, "").await.holders.len(), 1);
    lose(&lab, b).await;
    wait_until_gone(&a, "b").await;
    soon("the move", a.streams().move_lost_to(&orders(), a.id()))
        .await
        .unwrap();
    assert_eq!(read(&plain).await, ["1 one", "2 two", "3 three"]);
    stop_all([a, c, d, plain]).await;
}

#[tokio::test]
async fn a_voter_that_has_missed_a_deletion_does_not_bring_the_stream_back() {
    let lab = Lab::default();
    let [a, b, c] = three_voters(&lab).await;
    append(&a, "one", Expect::Any).await.unwrap();
    c.shutdown().await;
    assert!(a.streams().delete(&orders()).await.unwrap());
    lose(&lab, a).await;
    let c = voter(&lab, "c", &[&b]).await;
    until("its files are deleted", || folder_of(&lab, "c").is_none()).await;
    assert!(b.streams().is_empty() && c.streams().is_empty());
    stop_all([b, c]).await;
}
