//! Groups over restarts, and with copies of their messages on other nodes.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bellwether::config::Storage;
use bellwether::work::{GroupBegin, GroupName, GroupSettings};
use bellwether::{Confirm, Instance, Node, Timestamp};
use bellwether_store::recorded_disk::RecordedDisk;
use bellwether_store::states::StateFolder;
use bellwether_store::{Journal, OsDisk};
use bellwether_tests::deadline::{SOON, until};
use bellwether_tests::embedded::*;
use bellwether_work::rules::record::Record;

use super::streams::{all, append, create_stream};
use super::{create, expect, next, settings, text};

const AUDIT: Instance = Instance::Audit;

fn audit_settings() -> GroupSettings {
    GroupSettings::new(AUDIT, [pattern("t:*")])
}

#[tokio::test]
async fn what_is_done_stays_done_over_restarts() {
    let lab = Lab::default();
    let start = async || lab.on_disk("a").start().await.unwrap();
    let a = start().await;
    let mut set = audit_settings();
    set.max_deliveries = 2;
    let group = create(&[&a], "books", set.clone()).await;
    for text in ["done", "taken", "waits", "dead"] {
        a.publish(AUDIT, &draft("t:x", text)).unwrap();
    }
    a.all_stored(AUDIT).await.unwrap();
    let mut worker = a.work(&group).unwrap();
    worker.set_capacity(9);
    expect(&mut worker, "done").await;
    let taken = next(&mut worker).await;
    let waits = next(&mut worker).await;
    next(&mut worker).await.give_up("dead");
    until("there is a dead letter", || a.group_figures()[&group].dead == 1).await;
    drop(waits);
    a.shutdown().await;
    drop(taken);

    let a = start().await;
    assert_eq!(a.groups(), [(group.clone(), set)].into());
    let mut worker = a.work(&group).unwrap();
    for expected in ["taken", "waits"] {
        let job = next(&mut worker).await;
        assert_eq!((text(&job).as_str(), job.delivery()), (expected, 2));
        job.done();
    }
    a.publish(AUDIT, &draft("t:x", "new")).unwrap();
    expect(&mut worker, "new").await;
    assert_eq!(a.group_figures()[&group].pending, 0);
    a.shutdown().await;

    // Everything is done, so only new messages are left.
    let a = start().await;
    let mut worker = a.work(&group).unwrap();
    a.publish(AUDIT, &draft("t:x", "newer")).unwrap();
    expect(&mut worker, "newer").await;
    a.rewind_group(&group, GroupBegin::Earliest).unwrap();
    for expected in ["done", "taken", "waits", "dead", "new", "newer"] {
        expect(&mut worker, expected).await;
    }
    a.shutdown().await;
}

/// By its configuration, the instance is in memory. A client asks for more while the node runs.
#[tokio::test]
async fn an_instance_can_be_put_on_disk_with_its_messages_and_groups() {
    let lab = Lab::default();
    let a = lab.start("a", &[]).await;
    let group = create(&[&a], "books", audit_settings()).await;
    for text in ["done", "waits"] {
        a.publish(AUDIT, &draft("t:x", text)).unwrap();
    }
    let mut worker = a.work(&group).unwrap();
    expect(&mut worker, "done").await;
    drop(worker);
    assert!(!a.is_on_disk(AUDIT));
    for _ in 0..2 {
        a.internals().keep_on_disk(AUDIT).await.unwrap();
    }
    a.publish(AUDIT, &draft("t:x", "new")).unwrap();
    a.all_stored(AUDIT).await.unwrap();
    a.shutdown().await;

    let a = lab.start("a", &[]).await;
    assert!(a.is_on_disk(AUDIT));
    let mut worker = a.work(&group).unwrap();
    for expected in ["waits", "new"] {
        expect(&mut worker, expected).await;
    }
    a.shutdown().await;
}

/// The folder of the groups cannot be used when the node starts: here, because a file is in its place.
#[tokio::test]
async fn groups_are_stored_once_that_is_possible() {
    let lab = Lab::default();
    let folder = lab.folder().join("a/groups");
    fs::create_dir(lab.folder().join("a")).unwrap();
    fs::write(&folder, "").unwrap();
    let a = lab.start("a", &[]).await;
    let group = create(&[&a], "stored", settings("t:*")).await;
    fs::remove_file(&folder).unwrap();
    a.shutdown().await;
    let a = lab.start("a", &[]).await;
    assert!(a.groups().contains_key(&group));
    a.shutdown().await;
}

#[tokio::test]
async fn a_program_that_starts_again_without_a_disk_keeps_its_settings() {
    let lab = Lab::default();
    let [a, b] = lab.two_embedded().await;
    let group = create(&[&b, &a], "settings", settings("old:*")).await;
    b.leave().await;
    fs::remove_dir_all(lab.folder().join("b")).unwrap();
    let b = lab.start("b", &[&a]).await;
    b.set_group(&group, settings("new:*")).unwrap();
    let has_them = |node: &Node| node.groups()[&group] == settings("new:*");
    until("both have the new settings", || has_them(&a) && has_them(&b)).await;
    b.leave().await;
    a.leave().await;
}

/// Starts a node whose messages on `audit` another one keeps, too.
async fn start_copied(lab: &Lab, name: &str, seeds: &[&Node]) -> Node {
    let builder = lab.joining(name, seeds).instance(AUDIT, |audit| {
        (audit.storage, audit.copies) = (Storage::Disk, 1);
    });
    builder.start().await.unwrap()
}

/// Earlier messages may always come back to such a node, so it never knows that it has read all of them.
#[tokio::test]
async fn a_node_with_copies_hands_out_nothing_from_before_the_group() {
    let lab = Lab::default();
    let b = start_copied(&lab, "b", &[]).await;
    let a = start_copied(&lab, "a", &[&b]).await;
    a.publish(AUDIT, &draft("t:x", "before the group")).unwrap();
    a.shutdown().await;
    let a = start_copied(&lab, "a", &[&b]).await;
    let group = create(&[&b, &a], "new", audit_settings()).await;
    a.publish(AUDIT, &draft("t:x", "one")).unwrap();
    expect(&mut a.work(&group).unwrap(), "one").await;
    a.shutdown().await;

    let a = start_copied(&lab, "a", &[&b]).await;
    a.publish(AUDIT, &draft("t:x", "two")).unwrap();
    expect(&mut a.work(&group).unwrap(), "two").await;
    for node in [a, b] {
        node.shutdown().await;
    }
}

/// The host of a node loses its disk, with messages that were not worked on yet.
#[tokio::test]
async fn messages_that_come_back_from_copies_are_worked_on() {
    let lab = Lab::default();
    let a = start_copied(&lab, "a", &[]).await;
    let b = start_copied(&lab, "b", &[&a]).await;
    let group = create(&[&a, &b], "copied", audit_settings()).await;
    for text in ["one", "two"] {
        let draft = draft("t:x", text);
        let published = a.publish_confirmed(AUDIT, &draft, Confirm::All, SOON);
        published.await.unwrap();
    }
    until("the copy is complete", || b.store_figures(AUDIT).unwrap().copies == 1).await;
    a.shutdown().await;
    fs::remove_dir_all(lab.folder().join("a")).unwrap();

    let a = start_copied(&lab, "a", &[&b]).await;
    until("it knows the group again", || a.groups().contains_key(&group)).await;
    until("its messages are back", || a.store_figures(AUDIT).unwrap().bytes > 0).await;
    let mut worker = b.work(&group).unwrap();
    expect(&mut worker, "one").await;
    expect(&mut worker, "two").await;
    for node in [a, b] {
        node.shutdown().await;
    }
}

/// Goal: a node that ends right after its messages are back, before it has begun to hand them out, does so after its
/// next start.
#[tokio::test]
async fn messages_that_came_back_just_before_a_stop_are_worked_on() {
    let lab = Lab::default();
    let feeds = lab.folder().join("a/feeds/audit/a");
    let copy = lab.folder().join("copy");
    let a = start_copied(&lab, "a", &[]).await;
    a.publish(AUDIT, &draft("t:x", "earlier")).unwrap();
    a.shutdown().await;
    fs::rename(&feeds, &copy).unwrap();

    let a = start_copied(&lab, "a", &[]).await;
    let mut set = audit_settings();
    set.begin = GroupBegin::Time(Timestamp::from_millis(1));
    let group = create(&[&a], "restored", set).await;
    a.publish(AUDIT, &draft("t:x", "later")).unwrap();
    expect(&mut a.work(&group).unwrap(), "later").await;
    a.shutdown().await;

    // The step of a node that has all of them.
    let with_end = |folder: &Path, end: &str| -> Vec<PathBuf> {
        let files = fs::read_dir(folder).unwrap().map(|file| file.unwrap().path());
        let with_end = files.filter(|file| file.extension().is_some_and(|is| is == end));
        with_end.collect()
    };
    for file in with_end(&copy, "feed") {
        fs::rename(&file, feeds.join(file.file_name().unwrap())).unwrap();
    }
    let notes = with_end(&feeds, "lost");
    assert_eq!(notes.len(), 1);
    fs::rename(&notes[0], notes[0].with_extension("restored")).unwrap();

    let a = start_copied(&lab, "a", &[]).await;
    let mut worker = a.work(&group).unwrap();
    expect(&mut worker, "earlier").await;
    a.publish(AUDIT, &draft("t:x", "newest")).unwrap();
    expect(&mut worker, "newest").await;
    a.shutdown().await;
}

#[tokio::test]
async fn a_dead_letter_that_was_sent_again_is_forgotten_once_it_is_deleted() {
    let lab = Lab::default();
    let folder = lab.folder().join("a/groups/a");
    let is_sent_again = || {
        let (disk, states) = (Arc::new(OsDisk), StateFolder::progress(&folder));
        let (_, records) = Journal::open(disk, states, "billing", Record::decode).unwrap();
        records.iter().any(|record| matches!(record, Record::Again(_)))
    };
    let a = lab.start("a", &[]).await;
    create_stream(&a).await;
    let group = create(&[&a], "billing", all()).await;
    append(&a, "orders:1", "hopeless").await;
    next(&mut a.work(&group).unwrap()).await.give_up("no");
    until("there is a dead letter", || a.group_figures()[&group].dead == 1).await;
    let (letters, _) = a.kept_dead_letters(&group, 1).await;
    a.send_dead_letter_again(&group, &letters[0].id()).await.unwrap();
    a.shutdown().await;
    assert!(is_sent_again());

    fs::remove_dir_all(StateFolder::waiting(&folder).path).unwrap();
    // The first start notices the loss, and the second one rewrites the journal.
    for _ in 0..2 {
        let a = lab.start("a", &[]).await;
        append(&a, "orders:1", "new").await;
        expect(&mut a.work(&group).unwrap(), "new").await;
        a.shutdown().await;
    }
    assert!(!is_sent_again());
}

#[tokio::test]
async fn a_dead_letter_on_disk_is_open_until_it_is_done_or_deleted() {
    let lab = Lab::default();
    let start = async || lab.on_disk("a").start().await.unwrap();
    let a = start().await;
    let group = create(&[&a], "books", audit_settings()).await;
    let open = |node: &Node| node.group_figures()[&group].dead_open;
    let mut letters = subscribe(&a, AUDIT, "dead_letters:books").await;
    let mut worker = a.work(&group).unwrap();
    for text in ["mended", "hopeless"] {
        a.publish(AUDIT, &draft("t:x", text)).unwrap();
        next(&mut worker).await.give_up("no");
    }
    let (mended, hopeless) = (next_message(&mut letters).await, next_message(&mut letters).await);
    until("both are open", || open(&a) == Some(2)).await;
    a.send_dead_letter_again(&group, &hopeless.id()).await.unwrap();
    next(&mut worker).await.give_up("no");
    until("it has failed again", || a.group_figures()[&group].dead == 3).await;
    a.shutdown().await;

    let a = start().await;
    assert_eq!(open(&a), Some(2));
    a.send_dead_letter_again(&group, &mended.id()).await.unwrap();
    expect(&mut a.work(&group).unwrap(), "mended").await;
    a.shutdown().await;

    let a = start().await;
    assert_eq!(open(&a), Some(1));
    a.shutdown().await;
    fs::remove_dir_all(lab.folder().join("a/feeds")).unwrap();
    let a = start().await;
    assert_eq!(open(&a), None);
    a.shutdown().await;
}

/// Changes a group while the disk has space for its progress, but not for its definition. A restart then finds the earlier
/// definition, and must find the progress that belongs to it.
async fn progress_outlasts_unstored(change: impl AsyncFnOnce(&Node, &GroupName)) {
    let (lab, disk) = (Lab::default(), RecordedDisk::default());
    let start = async || lab.on_disk("a").disk(Arc::new(disk.clone())).start().await.unwrap();
    let a = start().await;
    let mut large = audit_settings();
    large
        .patterns
        .extend((0..250).map(|nth| pattern(&format!("unused:{nth:0>100}"))));
    create(&[&a], "large", large).await;
    let group = create(&[&a], "books", audit_settings()).await;
    for text in ["done", "waits"] {
        a.publish(AUDIT, &draft("t:x", text)).unwrap();
    }
    a.all_stored(AUDIT).await.unwrap();
    expect(&mut a.work(&group).unwrap(), "done").await;
    a.shutdown().await;

    disk.set_capacity(Some(disk.used() + 16_000));
    let a = start().await;
    change(&a, &group).await;
    a.shutdown().await;

    disk.set_capacity(None);
    let a = start().await;
    expect(&mut a.work(&group).unwrap(), "waits").await;
    a.shutdown().await;
}

#[tokio::test]
async fn a_rewind_that_cannot_be_stored_leaves_the_progress_on_disk() {
    progress_outlasts_unstored(async |node, group| {
        node.rewind_group(group, GroupBegin::Earliest).unwrap();
        assert_eq!(text(&next(&mut node.work(group).unwrap()).await), "done");
    })
    .await;
}

#[tokio::test]
async fn a_deletion_that_cannot_be_stored_leaves_the_progress_on_disk() {
    progress_outlasts_unstored(async |node, group| assert!(node.delete_group(group))).await;
}
