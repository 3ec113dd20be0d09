//! Damage in the files of a stream is mended from a copy, or told.

use std::fs;
use std::path::Path;

use bellwether::Node;
use bellwether::streams::{Expect, ReadStream, StreamError};
use bellwether_tests::deadline::{eventually, patiently, soon};
use bellwether_tests::embedded::*;
use bellwether_text::with_causes;

use crate::streams::copies::{folder_of, holders, lose, wait_until_gone, with_copies};
use crate::streams::files::{files_of, keeps, put};
use crate::streams::of_the_mesh::{orders, read};

const ALL: [&str; 4] = ["1 one", "2 two", "3 other", "4 three"];

/// A stream with the messages [`ALL`], of which the third is on another topic.
async fn fill(home: &Node, copies: usize) {
    home.streams().set(&orders(), with_copies(copies)).await.unwrap();
    holders(home, copies).await;
    for (topic, text) in [("1", "one"), ("1", "two"), ("2", "other"), ("1", "three")] {
        put(home, topic, text, Expect::Any).await.unwrap();
    }
}

/// Flips a bit of a text in a file, if it is there.
fn flip_in(file: &Path, text: &str) -> bool {
    let mut bytes = fs::read(file).unwrap();
    let Some(at) = bytes.windows(text.len()).position(|found| found == text.as_bytes()) else {
        return false;
    };
    bytes[at] ^= 1;
    // Not emptied first: a node may be reading it.
    std::io::Write::write_all(&mut fs::File::options().write(true).open(file).unwrap(), &bytes).unwrap();
    true
}

fn flip(lab: &Lab, node: &str, text: &str) {
    assert!(files_of(lab, node).iter().any(|file| flip_in(file, text)));
}

#[tokio::test]
async fn a_read_gets_a_damaged_message_from_a_copy() {
    let lab = Lab::default();
    let [a, b] = lab.two_embedded().await;
    fill(&a, 1).await;
    a.shutdown().await;
    flip(&lab, "a", "two");
    let a = lab.start("a", &[&b]).await;
    let page = a
        .streams()
        .read(&orders(), &ReadStream::new([pattern("orders:1")]))
        .await;
    let page = page.unwrap();
    assert_eq!((page.messages.len(), page.removed), (3, None));
    assert!(keeps(&lab, "a", "two"));
    assert_eq!(put(&b, "1", "four", Expect::Version(3)).await.unwrap(), 5);
    a.shutdown().await;
    b.shutdown().await;
}

#[tokio::test]
async fn a_new_home_mends_its_files_before_it_checks_a_condition() {
    let lab = Lab::default();
    let [a, b, c] = lab.three_embedded().await;
    fill(&a, 2).await;
    eventually("both have it", async || {
        keeps(&lab, "b", "three") && keeps(&lab, "c", "three")
    })
    .await;
    flip(&lab, "b", "other");
    lose(&lab, a).await;
    wait_until_gone(&b, "a").await;
    let moved = soon("the move", b.streams().move_lost_to(&orders(), b.id())).await;
    moved.unwrap();
    assert!(put(&c, "2", "twice", Expect::Version(0)).await.is_err());
    assert_eq!(read(&c).await, ALL);
    assert_eq!(put(&c, "2", "next", Expect::Version(1)).await.unwrap(), 5);
    b.shutdown().await;
    c.shutdown().await;
}

#[tokio::test]
async fn damage_that_nobody_reads_is_found_and_mended_at_a_home_and_a_holder() {
    let lab = Lab::default();
    let [a, b] = lab.two_embedded().await;
    fill(&a, 1).await;
    flip(&lab, "a", "two");
    flip(&lab, "b", "other");
    patiently("both are mended", async || {
        keeps(&lab, "a", "two") && keeps(&lab, "b", "other")
    })
    .await;
    assert_eq!(read(&b).await, ALL);
    a.shutdown().await;
    b.shutdown().await;
}

#[tokio::test]
async fn without_a_copy_the_loss_is_named_until_it_is_accepted() {
    for has_index in [true, false] {
        let lab = Lab::default();
        let a = lab.start("a", &[]).await;
        fill(&a, 0).await;
        a.shutdown().await;
        flip(&lab, "a", "other");
        if !has_index {
            fs::remove_dir_all(folder_of(&lab, "a").unwrap().join("topics")).unwrap();
        }
        let mut a = lab.start("a", &[]).await;
        // The second start finds an index that lacks the message.
        for _ in 0..2 {
            let (streams, topic) = (a.streams(), ReadStream::new([pattern("orders:2")]));
            for read in [&topic, &ReadStream::new([])] {
                let removed = streams.read(&orders(), read).await.unwrap().removed.unwrap();
                assert_eq!((removed.first, removed.last, removed.damaged), (3, 3, Some((3, 3))));
            }
            let err = streams.read(&orders(), &topic.last_per_topic()).await.unwrap_err();
            assert!(matches!(err, StreamError::Storage { .. }), "{err}");
            for version in [0, 1] {
                let err = put(&a, "2", "unsure", Expect::Version(version)).await.unwrap_err();
                assert!(with_causes(&err).contains("numbers 3 to 3 are damaged"), "{err}");
            }
            assert_eq!(streams.figures(&orders()).await.unwrap().damaged_messages, 1);
            a.shutdown().await;
            a = lab.start("a", &[]).await;
        }
        assert_eq!(read(&a).await, ["1 one", "2 two", "4 three"]);
        assert_eq!(put(&a, "1", "four", Expect::Version(3)).await.unwrap(), 5);

        assert_eq!(a.streams().purge_damaged(&orders()).await.unwrap(), 1);
        let figures = a.streams().figures(&orders()).await.unwrap();
        assert_eq!((figures.damaged_messages, figures.messages), (0, 4));
        assert_eq!(put(&a, "2", "again", Expect::Number(0)).await.unwrap(), 6);
        a.shutdown().await;
    }
}

#[tokio::test]
async fn a_missing_first_file_comes_from_a_copy() {
    let lab = Lab::default();
    let [a, b] = lab.two_embedded().await;
    fill(&a, 1).await;
    a.shutdown().await;
    let a = lab.start("a", &[&b]).await;
    put(&a, "1", "four", Expect::Any).await.unwrap();
    a.shutdown().await;
    fs::remove_file(&files_of(&lab, "a")[0]).unwrap();
    let a = lab.start("a", &[&b]).await;
    assert_eq!(read(&a).await, [&ALL[..], &["5 four"]].concat());
    a.shutdown().await;
    b.shutdown().await;
}

#[tokio::test]
async fn an_index_that_is_damaged_while_it_is_open_is_made_again() {
    let lab = Lab::default();
    let a = lab.start("a", &[]).await;
    fill(&a, 0).await;
    a.shutdown().await;
    let a = lab.start("a", &[]).await;
    assert_eq!(read(&a).await, ALL);
    let mut index = fs::read_dir(folder_of(&lab, "a").unwrap().join("topics")).unwrap();
    assert!(flip_in(&index.next().unwrap().unwrap().path(), "orders:1"));
    let appended = async || put(&a, "1", "four", Expect::Version(3)).await.ok();
    assert_eq!(eventually("the index is made again", appended).await, 5);
    a.shutdown().await;
}
