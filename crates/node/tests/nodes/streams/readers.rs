//! What readers of a stream are told: messages that were removed, and positions whose numbers were given again.

use std::fs;

use bellwether::Node;
use bellwether::processes::{ProcessSettings, Step};
use bellwether::streams::{Append, Expect, Page, ReadStream, StreamError, StreamItem, StreamName};
use bellwether_tests::deadline::{eventually, soon};
use bellwether_tests::embedded::*;

use crate::streams::copy;
use crate::streams::of_the_mesh::{orders, settings};

async fn fill(node: &Node, topics: &[u64]) {
    for topic in topics {
        let event = json_draft(&format!("orders:{topic}"), "placed", topic.to_string());
        let appended = node.streams().append(&orders(), Append::new(event, Expect::Any)).await;
        appended.unwrap();
    }
}

async fn page(node: &Node, read: &ReadStream) -> Result<Page, StreamError> {
    soon("a page", node.streams().read(&orders(), read)).await
}

/// The numbers of all pages, and the notices between them.
async fn story(node: &Node, mut read: ReadStream) -> String {
    let mut story = Vec::new();
    loop {
        let page = page(node, &read).await.unwrap();
        story.extend(page.removed.map(|removed| {
            let how = if removed.is_replaced { "replaced" } else { "removed" };
            format!("{how} {}-{}", removed.first, removed.last)
        }));
        story.extend(page.messages.iter().map(|message| message.number.to_string()));
        read.after = page.through;
        if page.is_end {
            return story.join(", ");
        }
    }
}

/// Stops a node, and starts it from the folder `backup`.
async fn restore(lab: &Lab, node: Node, seed: &Node) -> Node {
    let name = node.id().to_string();
    node.shutdown().await;
    fs::remove_dir_all(lab.folder().join(&name)).unwrap();
    copy(&lab.folder().join("backup"), &lab.folder().join(&name));
    let node = lab.start(&name, &[seed]).await;
    wait_until_linked([&node, seed]).await;
    node
}

#[tokio::test]
async fn a_reader_is_told_of_messages_that_were_removed_before_it_came() {
    let lab = Lab::default();
    let [a, b] = lab.two_embedded().await;
    let (streams, mut limited) = (a.streams(), settings());
    limited.max_messages = Some(6);
    streams.set(&orders(), limited.clone()).await.unwrap();
    fill(&a, &[1, 1, 1, 1, 1, 2, 1, 1]).await;
    let (all, one) = (ReadStream::new([]), ReadStream::new([pattern("orders:1")]));
    for node in [&a, &b] {
        assert_eq!(story(node, all.clone().after(1)).await, "removed 2-2, 3, 4, 5, 6, 7, 8");
        assert_eq!(story(node, all.clone().after(2)).await, "3, 4, 5, 6, 7, 8");
        assert_eq!(story(node, all.clone().last_per_topic()).await, "6, 8");
    }
    for number in [4, 5] {
        assert!(streams.remove_message(&orders(), number).await.unwrap());
    }
    // A page whose messages are all removed is not the end.
    assert_eq!(story(&b, one.clone().after(3).max(1)).await, "removed 4-5, 7, 8");
    streams.purge(&orders(), Some(pattern("orders:2")), None).await.unwrap();
    assert_eq!(story(&b, all.clone().after(5)).await, "removed 6-6, 7, 8");
    assert_eq!(story(&b, one.clone().after(5)).await, "7, 8");
    limited.max_messages_per_topic = Some(1);
    streams.set(&orders(), limited).await.unwrap();
    for read in [all.clone(), one] {
        assert_eq!(story(&b, read.after(6)).await, "replaced 7-7, 8");
    }
    let mut reader = b.streams().follow(&orders(), all.after(1)).await.unwrap();
    let first = soon("a notice", reader.next_item()).await.unwrap();
    assert!(
        matches!(first, Some(StreamItem::Removed(removed)) if (removed.first, removed.last) == (2, 7)),
        "{first:?}"
    );
    assert_eq!(soon("the message", reader.next()).await.unwrap().unwrap().number, 8);
}

#[tokio::test]
async fn a_position_is_refused_once_its_number_is_given_again() {
    let lab = Lab::default();
    let [b, mut a] = lab.two_embedded().await;
    let home = a.id().to_string();
    a.streams().set(&orders(), settings()).await.unwrap();
    fill(&a, &[1, 2]).await;
    copy(&lab.folder().join(&home), &lab.folder().join("backup"));
    fill(&a, &[3, 4]).await;
    let mut read = ReadStream::new([]).after(4);
    read.lineage = page(&b, &read).await.unwrap().lineage;
    let agreed = async |read: &ReadStream| match page(&b, read).await {
        Ok(_) => None,
        Err(StreamError::OtherLineage { agreed, .. }) => Some(agreed),
        Err(err) => panic!("{err}"),
    };

    a.shutdown().await;
    a = lab.start(&home, &[&b]).await;
    wait_until_linked([&a, &b]).await;
    fill(&a, &[5]).await;
    assert_eq!(agreed(&read).await, None, "a restart gives no number again");
    let mut follower = b.streams().follow(&orders(), read.clone()).await.unwrap();
    assert_eq!(soon("a message", follower.next()).await.unwrap().unwrap().number, 5);

    a = restore(&lab, a, &b).await;
    assert_eq!(
        page(&b, &ReadStream::new([]).after(4)).await.unwrap().beyond_end(),
        Some(2)
    );
    eventually("the follower is told", async || {
        matches!(follower.next().await, Err(StreamError::OtherLineage { agreed: 2, .. }))
    })
    .await;
    fill(&a, &[6, 7, 8]).await;
    assert_eq!(agreed(&read).await, Some(2));
    assert_eq!(agreed(&read.clone().after(2)).await, None);

    b.streams().delete(&orders()).await.unwrap();
    b.streams().set(&orders(), settings()).await.unwrap();
    fill(&b, &[1, 2, 3, 4, 5]).await;
    assert_eq!(agreed(&read).await, Some(0));
}

#[tokio::test]
async fn a_process_runs_the_new_events_of_a_stream_that_was_set_back() {
    let lab = Lab::default();
    let [b, a] = lab.two_embedded().await;
    let (checkout, processes) = (StreamName::new("checkout").unwrap(), b.processes());
    a.streams().set(&orders(), settings()).await.unwrap();
    let steps = ProcessSettings::new(orders(), "placed", [Step::new("ship")]);
    processes.set(&checkout, steps).await.unwrap();
    b.streams().move_to(&checkout, b.id()).await.unwrap();
    let until_runs = async |expected: &str| {
        eventually(expected, async || {
            let runs = processes.runs(&checkout, None, 0, 100).await.unwrap_or_default();
            let runs: Vec<_> = runs.iter().map(|run| format!("{} {}", run.run, run.topic)).collect();
            runs.join(", ") == expected
        })
        .await;
    };
    fill(&a, &[1]).await;
    copy(&lab.folder().join(a.id().as_str()), &lab.folder().join("backup"));
    fill(&a, &[2, 3]).await;
    until_runs("1 orders:1, 2 orders:2, 3 orders:3").await;
    let a = restore(&lab, a, &b).await;
    fill(&a, &[7, 8, 9]).await;
    until_runs("1 orders:1, 2 orders:2, 3 orders:3, 1000000002 orders:7, 1000000003 orders:8, 1000000004 orders:9")
        .await;
    for (order, run) in [("orders:1", 1), ("orders:8", 1_000_000_003)] {
        assert_eq!(processes.run_on(&checkout, &topic(order)).await.unwrap(), run);
    }
    let figures = processes.figures(&checkout).await.unwrap();
    assert_eq!((figures.run_offset, figures.missed), (1_000_000_000, 0));
    let found = async |number| processes.run_for(&checkout, number).await.ok();
    assert_eq!(
        [found(1).await, found(2).await, found(4).await],
        [Some(1), None, Some(1_000_000_004)]
    );
}

#[tokio::test]
async fn readers_of_a_large_message_share_its_memory() {
    let lab = Lab::default();
    let a = lab.start("a", &[]).await;
    a.streams().set(&orders(), settings()).await.unwrap();
    for digit in ["1", "2", "3"] {
        let event = json_draft("orders:1", "placed", format!("\"{}\"", digit.repeat(300_000)));
        let appended = a.streams().append(&orders(), Append::new(event, Expect::Any)).await;
        appended.unwrap();
    }
    // One reads through the files, and the other by the index.
    let by_files = page(&a, &ReadStream::new([])).await.unwrap().messages;
    let by_index = page(&a, &ReadStream::new([pattern("orders:1")]))
        .await
        .unwrap()
        .messages;
    assert_eq!((by_files.len(), by_index.len()), (3, 3));
    for ((first, second), digit) in by_files.iter().zip(&by_index).zip(b"123") {
        let (first, second) = (first.envelope.payload(), second.envelope.payload());
        assert_eq!((first.as_ptr(), first[1]), (second.as_ptr(), *digit));
    }
}
