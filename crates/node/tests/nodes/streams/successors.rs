//! What the next home of a stream has ready.

use std::collections::BTreeSet;
use std::fs;

use bellwether::streams::{Append, Expect, MAX_APPENDED, ReadStream};
use bellwether::{Node, Pattern};
use bellwether_tests::deadline::{eventually, until};
use bellwether_tests::embedded::*;

use crate::streams::copies::{folder_of, with_copies};
use crate::streams::elections::{settled, three_voters, voter};
use crate::streams::of_the_mesh::{append, orders};

/// Sets each of 40,000 topics once, beginning with the one of this number.
async fn set_topics(node: &Node, first: usize, text: &str) {
    for first in (first..first + 40_000).step_by(MAX_APPENDED) {
        let message = |nth: usize| draft(&format!("orders:{nth}"), text);
        let rest = first + 1..first + MAX_APPENDED;
        let all = rest.fold(Append::new(message(first), Expect::Any), |all, nth| {
            all.and(message(nth), Expect::Any)
        });
        node.streams().append(&orders(), all).await.unwrap();
    }
}

fn index_of(lab: &Lab, node: &str) -> BTreeSet<String> {
    let files = fs::read_dir(folder_of(lab, node).unwrap().join("topics"))
        .into_iter()
        .flatten();
    let names = files.flatten().map(|file| file.file_name().into_string().unwrap());
    names.filter(|name| name.ends_with(".topics")).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_next_home_goes_on_with_the_index_of_its_copy_and_the_same_figures() {
    let lab = Lab::default();
    let [a, b, c] = three_voters(&lab).await;
    let mut settings = with_copies(2);
    settings.max_messages_per_topic = Some(1);
    a.streams().set(&orders(), settings).await.unwrap();
    set_topics(&a, 0, "old").await;
    set_topics(&a, 35_000, "newer").await;
    until("the holders have an index", || {
        ["b", "c"].iter().all(|node| !index_of(&lab, node).is_empty())
    })
    .await;
    let indexes = [index_of(&lab, "b"), index_of(&lab, "c")];
    let purged = a
        .streams()
        .purge(&orders(), Some(Pattern::new("orders:7").unwrap()), None)
        .await;
    assert_eq!(purged.unwrap(), 1);
    append(&a, "newest", Expect::Version(1)).await.unwrap();

    let state = async |node: &Node| {
        let figures = eventually("the figures", async || node.streams().figures(&orders()).await.ok()).await;
        let some = ["orders:1", "orders:7", "orders:8", "orders:36000"].map(|topic| Pattern::new(topic).unwrap());
        let page = node.streams().read(&orders(), &ReadStream::new(some)).await.unwrap();
        let found = page.messages.iter().map(|message| (message.number, message.version));
        (figures.messages, figures.bytes, Vec::from_iter(found))
    };
    let before = state(&a).await;
    assert_eq!(
        (before.0, &before.2[..]),
        (74_999, &[(9, 1), (41_001, 2), (80_001, 2)][..])
    );
    let figures = a.streams().figures(&orders()).await.unwrap();
    assert!(
        figures.home_file_bytes.unwrap() < figures.file_bytes / 2,
        "a voter counts its share"
    );
    a.shutdown().await;
    assert_eq!(state(&b).await, before);
    assert_eq!(
        [index_of(&lab, "b"), index_of(&lab, "c")],
        indexes,
        "neither is made again"
    );

    // The former home keeps its own, although the purges are numbered anew.
    assert!(b.streams().remove_message(&orders(), 9).await.unwrap());
    let (a, before) = (voter(&lab, "a", &[&b]).await, state(&b).await);
    let index = index_of(&lab, "a");
    settled(&b, "abc").await;
    b.streams().move_to(&orders(), a.id()).await.unwrap();
    assert_eq!((state(&a).await, before.0), (before.clone(), 74_998));
    assert!(!index.is_empty() && index.is_subset(&index_of(&lab, "a")));
    for node in [a, b, c] {
        node.shutdown().await;
    }
}
