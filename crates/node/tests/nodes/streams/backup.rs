//! Backups of streams, and what a restore makes of them.

use std::collections::BTreeMap;
use std::fs;

use bellwether::Node;
use bellwether::backup::{BackupPart, NotRestored, RestoreError};
use bellwether::processes::{ProcessSettings, RunState, Step};
use bellwether::streams::{Append, Expect, ReadStream, StreamError, StreamName};
use bellwether::work::{GroupBegin, GroupName, GroupSettings, Job, Worker};
use bellwether_tests::deadline::{SOON, eventually, soon, until};
use bellwether_tests::embedded::*;
use serde_json::{Value, json};

use crate::streams::elections::{settled, three_voters, voter};
use crate::streams::of_the_mesh::{append, orders, read, settings};

/// Size of a payload of which three fill a part.
const LARGE: usize = 700 * 1024;

/// A node of another mesh than those of the lab.
async fn elsewhere(lab: &Lab, name: &str, seeds: &[&Node]) -> Node {
    lab.joining(name, seeds).cluster("other").start().await.unwrap()
}

async fn put(node: &Node, topic: &str, text: &str) -> u64 {
    let append = Append::new(draft(topic, text), Expect::Any);
    node.streams().append(&orders(), append).await.unwrap().last
}

/// Adds the next part to a backup, as it would be read from a file. Returns whether more follows.
async fn save_next(node: &Node, name: &StreamName, parts: &mut Vec<BackupPart>) -> bool {
    let part = node
        .internals()
        .save_part(name, parts.last().map(BackupPart::cursor))
        .await
        .unwrap();
    if part.is_first() {
        parts.clear();
    }
    parts.push(BackupPart::decode(&part.encode().into()).unwrap());
    !part.is_last()
}

async fn save(node: &Node, name: &StreamName) -> Vec<BackupPart> {
    let mut parts = Vec::new();
    soon("a backup", async { while save_next(node, name, &mut parts).await {} }).await;
    parts
}

async fn restore(node: &Node, parts: &[BackupPart]) -> Result<(), NotRestored> {
    for part in parts {
        node.internals().restore_part(part.clone(), || {}).await?;
    }
    Ok(())
}

fn has_text(parts: &[BackupPart], text: &str) -> bool {
    let has = |part: &BackupPart| part.encode().windows(text.len()).any(|bytes| bytes == text.as_bytes());
    parts.iter().any(has)
}

/// The part with another value in a field of its head.
fn changed(part: &BackupPart, field: &str, value: Value) -> BackupPart {
    let bytes = part.encode();
    let (length, rest) = bytes.split_first_chunk().unwrap();
    let (head, groups) = rest.split_at(u32::from_le_bytes(*length) as usize);
    let mut head: Value = serde_json::from_slice(head).unwrap();
    *head.pointer_mut(field).unwrap() = value;
    let head = head.to_string().into_bytes();
    BackupPart::decode(&[&(head.len() as u32).to_le_bytes(), &head[..], groups].concat().into()).unwrap()
}

/// The folders of streams and of restores at a node.
fn folders(lab: &Lab, node: &str) -> usize {
    let all = fs::read_dir(lab.folder().join(node).join("streams").join(node));
    all.unwrap()
        .flatten()
        .filter(|entry| entry.path().is_dir() && entry.file_name().len() >= 16)
        .count()
}

async fn worker(node: &Node, group: &str) -> Worker {
    let group = GroupName::new(group).unwrap();
    eventually("the node knows the group", async || node.work(&group).ok()).await
}

async fn next_job(worker: &mut Worker) -> Job {
    soon("a job", worker.next()).await.unwrap()
}

#[tokio::test]
async fn a_stream_goes_on_in_another_mesh_with_its_copies_and_work_groups() {
    let lab = Lab::default();
    let [a, b] = lab.two_embedded().await;
    let mut with_copy = settings();
    with_copy.copies = 1;
    a.streams().set(&orders(), with_copy).await.unwrap();
    let (billing, mut group) = (GroupName::new("billing").unwrap(), GroupSettings::of_stream(orders()));
    group.begin = GroupBegin::Earliest;
    a.set_group(&billing, group).unwrap();
    for text in ["one", "two", "three", "a password"] {
        append(&b, text, Expect::Any).await.unwrap();
    }
    put(&a, "orders:2", "a customer").await;
    assert!(a.streams().remove_message(&orders(), 4).await.unwrap());
    a.streams()
        .purge(&orders(), Some(pattern("orders:2")), None)
        .await
        .unwrap();
    let mut first = worker(&b, "billing").await;
    next_job(&mut first).await.done();
    a.outcome(&billing, 1, SOON).await.unwrap();
    // A worker has this job, and never answers.
    let _open = next_job(&mut first).await;
    // Not at the home.
    let parts = save(&b, &orders()).await;
    assert!(has_text(&parts, "three") && !has_text(&parts, "a password") && !has_text(&parts, "a customer"));

    let x = elsewhere(&lab, "x", &[]).await;
    let alone = restore(&x, &parts).await.unwrap_err();
    assert!(alone.to_string().contains("`copies` is 1"), "{alone}");
    let y = elsewhere(&lab, "y", &[&x]).await;
    let [x, y] = linked([x, y]).await;
    restore(&x, &parts).await.unwrap();
    assert_eq!(read(&y).await, ["1 one", "2 two", "3 three"]);
    assert_eq!(y.streams().figures(&orders()).await.unwrap().messages, 3);
    // The removed message still gives the topic its version, and its number is not given again.
    assert_eq!(append(&y, "six", Expect::Version(4)).await.unwrap(), 6);
    // At another node, which verifies them with its own keys.
    let mut second = worker(&y, "billing").await;
    for expected in ["two", "three", "six"] {
        let job = next_job(&mut second).await;
        assert_eq!(job.envelope().payload(), expected.as_bytes());
        job.done();
    }

    let is_listed = || {
        y.streams()
            .get(&orders())
            .is_some_and(|info| info.holders == [y.id().clone()])
    };
    until("the copy is listed", is_listed).await;
    x.shutdown().await;
    until("the home has left", || y.members().len() == 1).await;
    y.streams().move_lost_to(&orders(), y.id()).await.unwrap();
    assert_eq!(read(&y).await, ["1 one", "2 two", "3 three", "6 six"]);
}

#[tokio::test]
async fn a_backup_has_the_stream_as_it_was_at_its_last_part() {
    let lab = Lab::default();
    let a = lab.start("a", &[]).await;
    let mut limited = settings();
    (limited.max_messages_per_topic, limited.max_messages) = (Some(1), Some(12));
    a.streams().set(&orders(), limited).await.unwrap();
    for key in 1..=12 {
        put(&a, &format!("orders:{key}"), &"x".repeat(LARGE)).await;
    }
    let mut parts = Vec::new();
    assert!(save_next(&a, &orders(), &mut parts).await);
    // Behind the backup and ahead of it, messages are purged, replaced, and removed by the limit.
    put(&a, "orders:13", "new").await;
    for (purged, replaced) in [("orders:2", "orders:3"), ("orders:7", "orders:8")] {
        a.streams().purge(&orders(), Some(pattern(purged)), None).await.unwrap();
        put(&a, replaced, "replaced").await;
    }
    while save_next(&a, &orders(), &mut parts).await {}
    let (expected, figures) = (read(&a).await, a.streams().figures(&orders()).await.unwrap());
    put(&a, "orders:14", "too late").await;

    let x = elsewhere(&lab, "x", &[]).await;
    restore(&x, &parts).await.unwrap();
    x.shutdown().await;
    let x = elsewhere(&lab, "x", &[]).await;
    assert!(expected.len() == 10 && read(&x).await == expected);
    let restored = x.streams().figures(&orders()).await.unwrap();
    assert_eq!(
        (restored.messages, restored.bytes, restored.last),
        (10, figures.bytes, 15)
    );
}

/// A writer overwrites and purges keys, so that the files are rewritten all the time. Each restored stream must be one that
/// the writer has had.
#[tokio::test]
async fn backups_beside_appends_and_purges_restore_to_states_of_the_history() {
    let lab = Lab::default();
    let (a, x) = (lab.start("a", &[]).await, elsewhere(&lab, "x", &[]).await);
    let mut newest = settings();
    newest.max_messages_per_topic = Some(1);
    a.streams().set(&orders(), newest).await.unwrap();
    let (mut keys, mut history, mut backups) = (BTreeMap::new(), vec![Vec::new()], Vec::new());
    let (step, mut steps) = tokio::sync::watch::channel(0);
    let writing = async {
        for nth in 0..300_u64 {
            let topic = format!("orders:{}", nth * nth % 47);
            if nth % 7 == 6 {
                a.streams().purge(&orders(), Some(pattern(&topic)), None).await.unwrap();
                keys.remove(&topic);
            } else {
                keys.insert(topic.clone(), put(&a, &topic, &"x".repeat(100_000)).await);
            }
            let mut numbers: Vec<u64> = keys.values().copied().collect();
            numbers.sort_unstable();
            history.push(numbers);
            step.send_replace(nth);
        }
    };
    let saving = async {
        for from in [60, 130, 200, 270] {
            drop(steps.wait_for(|step| *step >= from).await.unwrap());
            backups.push(save(&a, &orders()).await);
        }
    };
    tokio::join!(writing, saving);
    for parts in backups {
        restore(&x, &parts).await.unwrap();
        let number = |line: &String| line.split(' ').next().unwrap().parse().unwrap();
        let numbers: Vec<u64> = read(&x).await.iter().map(number).collect();
        assert!(!numbers.is_empty() && history.contains(&numbers), "{numbers:?}");
        assert!(x.streams().delete(&orders()).await.unwrap());
    }
}

#[tokio::test]
async fn a_restore_overwrites_nothing_and_readers_notice_that_it_sets_a_stream_back() {
    let lab = Lab::default();
    let [a, b] = lab.two_embedded().await;
    a.streams().set(&orders(), settings()).await.unwrap();
    let billing = GroupName::new("billing").unwrap();
    a.set_group(&billing, GroupSettings::of_stream(orders())).unwrap();
    append(&a, "one", Expect::Any).await.unwrap();
    let parts = save(&a, &orders()).await;
    append(&a, "two", Expect::Any).await.unwrap();
    let mut position = ReadStream::new([]).after(2);
    position.lineage = a.streams().read(&orders(), &position).await.unwrap().lineage;
    for node in [&a, &b] {
        let refused = restore(node, &parts).await;
        assert!(
            matches!(refused, Err(NotRestored::Stream(RestoreError::Exists { .. }))),
            "{refused:?}"
        );
    }
    assert_eq!(read(&b).await, ["1 one", "2 two"]);

    a.streams().delete(&orders()).await.unwrap();
    let is_gone = |node: &Node| node.group(&billing).is_none() && node.streams().get(&orders()).is_none();
    until("the group is deleted with its stream", || is_gone(&a) && is_gone(&b)).await;
    b.set_group(&billing, GroupSettings::new(settings().instance, [pattern("bills")]))
        .unwrap();
    let refused = restore(&b, &parts).await;
    assert!(matches!(refused, Err(NotRestored::GroupExists { .. })), "{refused:?}");
    b.delete_group(&billing);
    restore(&b, &parts).await.unwrap();
    assert_eq!(append(&a, "another", Expect::Version(1)).await.unwrap(), 2);
    let noticed = a.streams().read(&orders(), &position).await;
    assert!(
        matches!(noticed, Err(StreamError::OtherLineage { agreed: 1, .. })),
        "{noticed:?}"
    );
    until("all nodes have the group", || {
        a.group(&billing).is_some_and(|group| group.stream.is_some())
    })
    .await;
}

#[tokio::test]
async fn readers_notice_a_restore_from_before_the_last_moves() {
    let lab = Lab::default();
    let [a, b] = lab.two_embedded().await;
    a.streams().set(&orders(), settings()).await.unwrap();
    append(&a, "one", Expect::Any).await.unwrap();
    let parts = save(&a, &orders()).await;
    for home in [&b, &a, &b] {
        home.streams().move_to(&orders(), home.id()).await.unwrap();
        append(home, "lost", Expect::Any).await.unwrap();
    }
    let mut position = ReadStream::new([]).after(2);
    position.lineage = b.streams().read(&orders(), &position).await.unwrap().lineage;
    b.streams().delete(&orders()).await.unwrap();
    until("the stream is deleted", || a.streams().get(&orders()).is_none()).await;
    restore(&a, &parts).await.unwrap();
    assert_eq!(append(&a, "another", Expect::Version(1)).await.unwrap(), 2);
    let noticed = a.streams().read(&orders(), &position).await;
    assert!(
        matches!(noticed, Err(StreamError::OtherLineage { agreed: 1, .. })),
        "{noticed:?}"
    );
}

#[tokio::test]
async fn a_restore_that_is_interrupted_or_refused_leaves_nothing() {
    let lab = Lab::default();
    let (a, x) = (lab.start("a", &[]).await, elsewhere(&lab, "x", &[]).await);
    a.streams().set(&orders(), settings()).await.unwrap();
    for _ in 0..7 {
        put(&a, "orders:1", &"x".repeat(LARGE)).await;
    }
    let parts = save(&a, &orders()).await;
    assert_eq!(parts.len(), 3);
    restore(&x, &parts[..2]).await.unwrap();
    assert_eq!((x.streams().list().len(), folders(&lab, "x")), (0, 1));
    x.shutdown().await;
    let x = elsewhere(&lab, "x", &[]).await;
    assert_eq!((x.streams().list().len(), folders(&lab, "x")), (0, 0));

    let with_last = |field, value| vec![parts[0].clone(), parts[1].clone(), changed(&parts[2], field, value)];
    for (sent, expected) in [
        (vec![parts[2].clone()], "does not have the previous part"),
        (
            vec![parts[0].clone(), parts[2].clone()],
            "does not have the previous part",
        ),
        (with_last("/last", json!(9)), "it was changed"),
        (with_last("/stream/settings/instance", json!("audit")), "it was changed"),
        (
            vec![changed(&parts[0], "/bytes", json!(17_u64 << 30))],
            "limit of 16 GiB",
        ),
    ] {
        let refused = restore(&x, &sent).await.unwrap_err().to_string();
        assert!(refused.contains(expected) && x.streams().list().is_empty(), "{refused}");
    }
    assert_eq!(folders(&lab, "x"), 0);
    restore(&x, &parts).await.unwrap();
    assert_eq!((read(&x).await.len(), folders(&lab, "x")), (7, 1));
}

#[tokio::test]
async fn a_backup_begins_again_when_its_home_was_restarted() {
    let lab = Lab::default();
    let a = lab.start("a", &[]).await;
    a.streams().set(&orders(), settings()).await.unwrap();
    for _ in 0..4 {
        put(&a, "orders:1", &"x".repeat(LARGE)).await;
    }
    let first = a.internals().save_part(&orders(), None).await.unwrap();
    assert!(
        !a.internals()
            .save_part(&orders(), Some(first.cursor()))
            .await
            .unwrap()
            .is_first()
    );
    a.shutdown().await;
    let a = lab.start("a", &[]).await;
    assert!(
        a.internals()
            .save_part(&orders(), Some(first.cursor()))
            .await
            .unwrap()
            .is_first()
    );
}

#[tokio::test]
async fn a_restored_process_goes_on_with_its_open_runs_and_repeats_no_other() {
    let lab = Lab::default();
    let (a, x) = (lab.start("a", &[]).await, elsewhere(&lab, "x", &[]).await);
    let checkout = StreamName::new("checkout").unwrap();
    a.streams().set(&orders(), settings()).await.unwrap();
    let process = ProcessSettings::new(orders(), "placed", [Step::new("ship")]);
    a.processes().set(&checkout, process).await.unwrap();
    let place = async |order: &str| {
        let event = Append::new(json_draft("orders:1", "placed", order), Expect::Any);
        a.streams().append(&orders(), event).await.unwrap();
    };
    place("1").await;
    let mut first = worker(&a, "checkout-ship").await;
    next_job(&mut first).await.done();
    place("2").await;
    let _open = next_job(&mut first).await;
    let is_done = async || {
        let run = a.processes().run(&checkout, 1, SOON).await.ok()?;
        (run.state == RunState::Done).then_some(())
    };
    eventually("the first run is done", is_done).await;
    let log = save(&a, &checkout).await;
    place("3").await;
    restore(&x, &save(&a, &orders()).await).await.unwrap();
    restore(&x, &log).await.unwrap();
    let (mut second, mut shipped) = (worker(&x, "checkout-ship").await, Vec::new());
    for _ in 0..2 {
        let job = next_job(&mut second).await;
        shipped.push(job.envelope().payload().to_vec());
        job.done();
    }
    assert_eq!(shipped, [b"2", b"3"]);
}

#[tokio::test]
async fn a_home_without_its_voters_gives_no_backup() {
    let lab = Lab::default();
    let [a, b, c] = three_voters(&lab).await;
    put(&a, "orders:1", "perhaps not the last").await;
    b.shutdown().await;
    c.shutdown().await;
    let saved = a.internals().save_part(&orders(), None).await;
    assert!(matches!(saved, Err(StreamError::NoMajority(_))), "{saved:?}");
    a.shutdown().await;
}

#[tokio::test]
async fn a_voter_that_has_missed_a_deletion_and_a_restore_brings_nothing_back() {
    let lab = Lab::default();
    let [a, b, c] = three_voters(&lab).await;
    put(&a, "orders:1", "saved").await;
    let parts = save(&a, &orders()).await;
    put(&a, "orders:1", "deleted").await;
    put(&a, "orders:1", "deleted, too").await;
    settled(&a, "abc").await;
    c.shutdown().await;
    assert!(a.streams().delete(&orders()).await.unwrap());
    let d = voter(&lab, "d", &[&a]).await;
    wait_until_linked([&a, &b, &d]).await;
    restore(&a, &parts).await.unwrap();
    settled(&a, "abd").await;

    let c = voter(&lab, "c", &[&a]).await;
    let has_deleted = || {
        let folders = fs::read_dir(lab.folder().join("c/streams/c")).unwrap().flatten();
        let files = folders.flat_map(|folder| fs::read_dir(folder.path()).into_iter().flatten().flatten());
        let mut contents = files.filter_map(|file| fs::read(file.path()).ok());
        contents.any(|bytes| String::from_utf8_lossy(&bytes).contains("deleted, too"))
    };
    until("no file has the deleted messages", || !has_deleted()).await;
    assert_eq!(
        (read(&c).await, c.streams().list().len()),
        (vec!["1 saved".to_owned()], 1)
    );
    for node in [a, b, c, d] {
        node.shutdown().await;
    }
}
