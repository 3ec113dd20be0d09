//! The files of a stream follow what it keeps: at its home, at its holders, and on a full disk.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bellwether::status::StorageProblem;
use bellwether::streams::{Append, AppendError, Expect, ReadStream, StreamSettings, WhenDone};
use bellwether::{Instance, Node};
use bellwether_store::Disk;
use bellwether_store::recorded_disk::RecordedDisk;
use bellwether_tests::deadline::{eventually, patiently, soon, until};
use bellwether_tests::embedded::*;
use tokio::task::JoinSet;

use crate::streams::copies::{
    billing, copy_folder, folder_of, holders, lose, set_billing, wait_until_gone, with_copies,
};
use crate::streams::of_the_mesh::{append, orders, read};

const KIB: usize = 1024;

/// The files with the messages of the only stream of a node, the oldest first.
pub(crate) fn files_of(lab: &Lab, node: &str) -> Vec<PathBuf> {
    let files = folder_of(lab, node).into_iter().flat_map(fs::read_dir).flatten();
    let files = files.flatten().map(|file| file.path());
    let files = files.filter(|file| file.extension().is_some_and(|extension| extension == "feed"));
    files.collect::<BTreeSet<_>>().into_iter().collect()
}

fn size_of(lab: &Lab, node: &str) -> usize {
    let files = files_of(lab, node).into_iter().flat_map(fs::metadata);
    files.map(|file| file.len() as usize).sum()
}

/// Whether any file of a folder has a text. `None` if a file has vanished meanwhile, since the text may have moved.
fn has_text(path: &Path, text: &str) -> Option<bool> {
    match fs::read_dir(path) {
        Ok(entries) => (entries.flatten()).try_fold(false, |has, entry| Some(has || has_text(&entry.path(), text)?)),
        Err(_) => Some(String::from_utf8_lossy(&fs::read(path).ok()?).contains(text)),
    }
}

pub(crate) fn keeps(lab: &Lab, node: &str, text: &str) -> bool {
    let found = (0..100).find_map(|_| has_text(&folder_of(lab, node).unwrap(), text));
    found.expect("the files stay for one look")
}

pub(crate) async fn put(node: &Node, topic: &str, text: &str, expect: Expect) -> Result<u64, AppendError> {
    let append = Append::new(draft(&format!("orders:{topic}"), text), expect);
    let appended = soon("an answer", node.streams().append(&orders(), append)).await;
    appended.map(|appended| appended.last)
}

async fn purge(node: &Node, topics: &str) -> u64 {
    let topics = Some(pattern(&format!("orders:{topics}")));
    node.streams().purge(&orders(), topics, None).await.unwrap()
}

fn with_history(history: u64, copies: usize) -> StreamSettings {
    let mut settings = with_copies(copies);
    settings.max_messages_per_topic = Some(history);
    settings
}

/// Replaces the value on `orders:large` 40 times by one of 50 KiB.
async fn bloat(node: &Node) {
    for _ in 0..40 {
        put(node, "large", &"x".repeat(50 * KIB), Expect::Any).await.unwrap();
    }
}

async fn shrunk(lab: &Lab, nodes: &[&str]) {
    // The last pass may have come in the middle of the appends, and leaves up to a MiB.
    let are_small = || nodes.iter().all(|node| (1..1_200 * KIB).contains(&size_of(lab, node)));
    until("the files have shrunk", are_small).await;
}

async fn take_over(lab: &Lab, lost: Node, next: &Node) {
    let name = lost.id().clone();
    lose(lab, lost).await;
    wait_until_gone(next, name.as_str()).await;
    let moved = soon("the move", next.streams().move_lost_to(&orders(), next.id())).await;
    moved.unwrap();
}

#[tokio::test]
async fn replaced_values_leave_all_copies_and_a_new_home_knows_versions_keys_and_size() {
    let lab = Lab::default();
    let [a, b, c] = lab.three_embedded().await;
    a.streams().set(&orders(), with_history(1, 2)).await.unwrap();
    holders(&a, 2).await;
    put(&a, "old", "stays", Expect::Version(0)).await.unwrap();
    let keyed = Append::new(draft("orders:keyed", "replaced-secret"), Expect::Any).key("k");
    a.streams().append(&orders(), keyed.clone()).await.unwrap();
    put(&a, "keyed", "newer", Expect::Version(1)).await.unwrap();
    for version in 0..2 {
        put(&a, "removed", "gone", Expect::Version(version)).await.unwrap();
    }
    bloat(&a).await;
    assert!(a.streams().remove_message(&orders(), 5).await.unwrap());
    shrunk(&lab, &["a", "b", "c"]).await;
    let has_erased = || ["a", "b", "c"].iter().all(|node| !keeps(&lab, node, "gone"));
    until("the removed message is erased", has_erased).await;
    assert!(!keeps(&lab, "b", "replaced-secret"));
    let (before, figures) = (read(&a).await, a.streams().figures(&orders()).await.unwrap());
    assert_eq!((before.len(), figures.messages), (3, 3));
    let page = a.streams().read(&orders(), &ReadStream::new([])).await.unwrap();
    let removed = page.removed.unwrap();
    assert_eq!((removed.first, removed.last, removed.damaged), (2, 44, None));

    take_over(&lab, a, &b).await;
    assert_eq!(read(&c).await, before);
    let after = b.streams().figures(&orders()).await.unwrap();
    assert_eq!((after.messages, after.bytes, after.last), (3, figures.bytes, 45));
    let repeated = c.streams().append(&orders(), keyed).await.unwrap();
    assert_eq!((repeated.last, repeated.is_repeated), (2, true));
    assert_eq!(put(&c, "large", "small", Expect::Version(40)).await.unwrap(), 46);
    assert_eq!(put(&c, "removed", "again", Expect::Version(2)).await.unwrap(), 47);

    b.streams().set(&orders(), with_history(9, 1)).await.unwrap();
    assert_eq!(read(&b).await, ["1 stays", "3 newer", "46 small", "47 again"]);
    b.shutdown().await;
    c.shutdown().await;
}

#[tokio::test]
async fn a_purged_payload_leaves_the_home_its_holders_and_a_holder_that_returns() {
    let lab = Lab::default();
    let [a, b, c] = lab.three_embedded().await;
    a.streams().set(&orders(), with_copies(2)).await.unwrap();
    holders(&a, 2).await;
    for (topic, text) in [("1:x", "first"), ("2:x", "password"), ("3:x", "last")] {
        put(&a, topic, text, Expect::Any).await.unwrap();
    }
    until("c has it", || keeps(&lab, "c", "password")).await;
    c.shutdown().await;
    assert_eq!(purge(&b, "2:*").await, 1);
    until("it is erased", || {
        !keeps(&lab, "a", "password") && !keeps(&lab, "b", "password")
    })
    .await;

    // The home no longer has the order that c has missed.
    a.shutdown().await;
    let a = lab.start("a", &[&b]).await;
    assert!(keeps(&lab, "c", "password"));
    let c = lab.start("c", &[&a]).await;
    until("c has erased it", || !keeps(&lab, "c", "password")).await;
    assert!(keeps(&lab, "c", "first") && keeps(&lab, "c", "last"));
    assert_eq!(read(&c).await, ["1 first", "3 last"]);
    for topics in ["orders:*", "orders:2:x"] {
        let page = c.streams().read(&orders(), &ReadStream::new([pattern(topics)])).await;
        let removed = page.unwrap().removed.unwrap();
        assert!(
            removed.first <= 2 && removed.last >= 2 && !removed.is_replaced,
            "{removed:?}"
        );
    }
    let page = c
        .streams()
        .read(&orders(), &ReadStream::new([pattern("orders:3:*")]))
        .await;
    assert_eq!(page.unwrap().removed, None);
    for node in [a, b, c] {
        node.shutdown().await;
    }
}

#[tokio::test]
async fn finished_jobs_leave_the_files_behind_one_that_is_stuck() {
    let lab = Lab::default();
    let a = lab.start("a", &[]).await;
    let mut settings = with_copies(0);
    settings.when_done = WhenDone::Remove;
    a.streams().set(&orders(), settings).await.unwrap();
    set_billing(&a);
    let mut worker = a.work(&billing()).unwrap();
    worker.set_capacity(2);
    put(&a, "stuck", "stuck", Expect::Any).await.unwrap();
    let _stuck = soon("a job", worker.next()).await.unwrap();
    bloat(&a).await;
    for _ in 0..40 {
        soon("a job", worker.next()).await.unwrap().done();
    }
    eventually("they are removed", async || read(&a).await == ["1 stuck"]).await;
    shrunk(&lab, &["a"]).await;
    assert_eq!(put(&a, "large", "next", Expect::Version(40)).await.unwrap(), 42);
    let topics = a.streams().topics(&orders(), None).await.unwrap();
    assert_eq!(topics.iter().map(|(_, messages)| *messages).collect::<Vec<_>>(), [1, 1]);
    a.shutdown().await;
}

#[tokio::test]
async fn purges_are_forgotten_once_they_are_erased_and_an_old_copy_brings_nothing_back() {
    let lab = Lab::default();
    let [a, b] = lab.two_embedded().await;
    a.streams().set(&orders(), with_copies(1)).await.unwrap();
    append(&a, "first", Expect::Any).await.unwrap();
    // Each of these patterns has a shape of its own.
    let levels = |nth: u32, wildcard: &'static str| {
        let level = |bit: u32| if (nth >> bit) & 1 == 1 { wildcard } else { "a" };
        (0..6).map(level).collect::<Vec<_>>().join(":") + &format!(":{nth}")
    };
    for nth in 1..=40 {
        put(&a, &levels(nth, "b"), "customer", Expect::Any).await.unwrap();
    }
    let (copy, backup) = (lab.folder().join("b/streams"), lab.folder().join("backup"));
    b.shutdown().await;
    copy_folder(&copy, &backup);
    let b = lab.start("b", &[&a]).await;
    for nth in 1..=40 {
        assert_eq!(purge(&a, &levels(nth, "+")).await, 1);
    }
    let journals = lab.folder().join("a/streams/a/purges");
    patiently("they are forgotten", async || {
        has_text(&journals, "orders:+:a:a:a:a:a:1") == Some(false)
    })
    .await;
    assert_eq!(read(&a).await, ["1 first"]);

    b.shutdown().await;
    fs::remove_dir_all(&copy).unwrap();
    fs::rename(&backup, &copy).unwrap();
    let b = lab.start("b", &[&a]).await;
    eventually("b has a copy", async || {
        append(&a, "last", Expect::Version(1)).await.is_ok()
    })
    .await;
    take_over(&lab, a, &b).await;
    assert_eq!(read(&b).await, ["1 first", "42 last"]);
    assert!(!keeps(&lab, "b", "customer"));
    b.shutdown().await;
}

#[tokio::test]
async fn no_key_is_missing_in_a_read_while_the_files_are_rewritten() {
    let lab = Lab::default();
    let a = lab.start("a", &[]).await;
    a.streams().set(&orders(), with_history(1, 0)).await.unwrap();
    let mut writers = JoinSet::new();
    for key in ["1", "2", "3", "4"] {
        put(&a, key, "first", Expect::Any).await.unwrap();
        let (a, text) = (a.clone(), "x".repeat(20 * KIB));
        writers.spawn(async move { while put(&a, key, &text, Expect::Any).await.is_ok() {} });
    }
    let (mut passes, mut before) = (0, 0);
    patiently("the files have shrunk three times", async || {
        for (topics, keys) in [("orders:1", 1), ("orders:*", 4)] {
            let read = ReadStream::new([pattern(topics)]).last_per_topic();
            assert_eq!(a.streams().read(&orders(), &read).await.unwrap().messages.len(), keys);
        }
        let size = size_of(&lab, "a");
        passes += usize::from(size < std::mem::replace(&mut before, size) / 2);
        passes == 3
    })
    .await;
    writers.shutdown().await;
    assert_eq!(a.streams().figures(&orders()).await.unwrap().messages, 4);
    a.shutdown().await;
}

#[tokio::test]
async fn a_stream_leaves_space_to_audit_and_a_full_disk_can_be_emptied() {
    let (lab, disk) = (Lab::default(), RecordedDisk::default());
    disk.show_capacity(8_192 * KIB);
    let a = lab.builder("a").disk(Arc::new(disk.clone())).start().await.unwrap();
    a.streams().set(&orders(), with_copies(0)).await.unwrap();
    append(&a, "stays", Expect::Any).await.unwrap();
    let spare = lab.folder().join("a/streams/a/spare");
    until("there is spare space", || disk.exists(&spare).unwrap()).await;
    let (text, mut appended) = ("x".repeat(100 * KIB), Ok(0));
    while appended.is_ok() {
        appended = put(&a, "large", &text, Expect::Any).await;
    }
    assert!(
        matches!(appended, Err(AppendError::NotStored(StorageProblem::Full))),
        "{appended:?}"
    );
    assert_eq!(a.streams().figures(&orders()).await.unwrap().free_bytes, Some(0));
    let id = a.publish(Instance::Audit, &draft("logins", &text)).unwrap();
    a.stored(&id).await.unwrap();

    let other = disk.create(&spare.with_file_name("other")).unwrap();
    other.write_at(&vec![0; 8_192 * KIB - disk.used()], 0).unwrap();
    assert!(purge(&a, "large").await > 50);
    eventually("appends work", async || {
        put(&a, "large", &text, Expect::Version(0)).await.is_ok()
    })
    .await;
    assert_eq!(read(&a).await[0], "1 stays");
    a.shutdown().await;
}

#[tokio::test]
async fn a_power_failure_at_any_step_of_a_pass_loses_nothing_and_brings_nothing_back() {
    let (lab, disk) = (Lab::default(), RecordedDisk::default());
    let start = async |disk: &RecordedDisk| lab.builder("a").disk(Arc::new(disk.clone())).start().await.unwrap();
    let has = |disk: &RecordedDisk, text: &str| {
        let mut files = disk.files().into_iter().filter(|(path, _)| path.contains("/streams/"));
        files.any(|(_, bytes)| String::from_utf8_lossy(&bytes).contains(text))
    };
    let is_finished = |disk: &RecordedDisk| disk.files().keys().any(|path| path.ends_with(".rewritten"));
    let a = start(&disk).await;
    a.streams().set(&orders(), with_history(2, 0)).await.unwrap();
    // The first pass leaves a file that the second one joins with the next.
    let mut begin = 0;
    for secret in ["first-secret", "second-secret"] {
        for (topic, text) in [("1", "old"), ("secret", secret), ("1", "kept"), ("1", "newest")] {
            put(&a, topic, text, Expect::Any).await.unwrap();
        }
        purge(&a, "secret").await;
        begin = disk.operation_count();
        until("it is erased", || !has(&disk, secret) && is_finished(&disk)).await;
    }
    let (end, figures) = (disk.operation_count(), a.streams().figures(&orders()).await.unwrap());
    a.shutdown().await;

    assert!(end > begin + 8, "{begin} to {end}");
    for (step, mut seed) in (begin..=end).flat_map(|step| [(step, step as u64), (step, !step as u64)]) {
        let left = disk.after_power_failure(step, &mut |below| {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (seed >> 33) % below
        });
        let a = start(&left).await;
        assert_eq!(read(&a).await, ["7 kept", "8 newest"], "step {step}");
        let found = a.streams().figures(&orders()).await.unwrap();
        assert_eq!((found.messages, found.bytes), (2, figures.bytes), "step {step}");
        assert_eq!(put(&a, "1", "next", Expect::Version(6)).await.unwrap(), 9);
        until("it is erased", || !has(&left, "-secret")).await;
        a.shutdown().await;
    }
}
