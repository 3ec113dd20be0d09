//! A reader is told that numbers were reused only by a home that a majority has confirmed.

use std::time::Duration;

use bellwether::Node;
use bellwether::streams::{ReadStream, StreamError};
use bellwether_full_stack::workloads::Copies;
use tokio::time::sleep;

use crate::fleet::ledger::Ledger;
use crate::fleet::{Fleet, HEALED_WITHIN};

/// The read that continues after all messages of a stream.
async fn at_end(ledger: &Ledger, node: &Node) -> ReadStream {
    let mut read = ReadStream::new([]);
    let page = node.streams().read(&ledger.name, &read).await.unwrap();
    (read.after, read.lineage) = (page.through, page.lineage);
    read
}

/// The errors of all kinds of reads from a position.
async fn errors(ledger: &Ledger, node: &Node, read: &ReadStream) -> Vec<StreamError> {
    let (streams, mut errors) = (node.streams(), Vec::new());
    for read in [read.clone(), read.clone().stale(), read.clone().last_per_topic()] {
        errors.push(streams.read(&ledger.name, &read).await.unwrap_err());
        let following = async { streams.follow(&ledger.name, read).await?.next_page().await };
        errors.push(following.await.unwrap_err());
    }
    errors
}

#[tokio::test(start_paused = true)]
async fn a_former_home_that_is_cut_off_sends_no_reader_back() {
    let fleet = Fleet::of(&[""; 3]).await;
    let ledger = Ledger::create(fleet.node(1), "orders", Copies::Chosen(2)).await;
    sleep(Duration::from_secs(2)).await;
    let cut = fleet.cut(&[1], &[2, 3]);
    ledger.check(fleet.node(2), "the cut").await;
    let read = at_end(&ledger, fleet.node(2)).await;
    for err in errors(&ledger, fleet.node(1), &read).await {
        assert!(matches!(err, StreamError::NoMajority(_)), "{err}");
    }
    fleet.net.lift(cut);
    sleep(HEALED_WITHIN).await;
    assert!(fleet.node(1).streams().read(&ledger.name, &read).await.unwrap().is_end);
}

#[tokio::test(start_paused = true)]
async fn only_readers_of_the_deleted_stream_are_sent_back_when_it_is_created_again_during_a_cut() {
    let fleet = Fleet::of(&[""; 4]).await;
    let deleted = Ledger::create(fleet.node(1), "orders", Copies::Chosen(0)).await;
    let outdated = at_end(&deleted, fleet.node(4)).await;
    fleet.cut(&[4], &[1, 2, 3]);
    sleep(HEALED_WITHIN).await;
    fleet.node(1).streams().delete(&deleted.name).await.unwrap();
    let ledger = Ledger::create(fleet.node(1), "orders", Copies::Chosen(2)).await;
    sleep(Duration::from_secs(2)).await;
    let read = at_end(&ledger, fleet.node(1)).await;
    for err in errors(&ledger, fleet.node(4), &read).await {
        assert!(matches!(err, StreamError::HomeAway { .. }), "{err}");
    }
    for host in [1, 2] {
        for err in errors(&ledger, fleet.node(host), &outdated).await {
            assert!(matches!(err, StreamError::OtherLineage { agreed: 0, .. }), "{err}");
        }
    }
}
