//! What waits in an instance in memory, over clean stops and crashes.

use std::sync::Arc;

use bellwether::config::Storage;
use bellwether::streams::{ReadStream, StreamSettings, WhenDone};
use bellwether::{Envelope, NodeBuilder};
use bellwether_store::recorded_disk::RecordedDisk;
use bellwether_tests::deadline::eventually;

use super::over::expect_all;
use super::streams::{all, append, create_stream, left, orders};
use super::*;

fn on(lab: &Lab, disk: &RecordedDisk) -> NodeBuilder {
    lab.builder("a").disk(Arc::new(disk.clone()))
}

/// Whether a file has this in its path.
fn has_file(disk: &RecordedDisk, part: &str) -> bool {
    disk.files().keys().any(|path| path.contains(part))
}

/// Starts the node again with what its disk has synced at present.
async fn cut_power(lab: &Lab, node: Node, disk: &mut RecordedDisk) -> Node {
    *disk = disk.after_power_failure(disk.operation_count(), &mut |_| 0);
    node.shutdown().await;
    on(lab, disk).start().await.unwrap()
}

/// Starts the node again with what it has written so far.
async fn kill(lab: &Lab, node: Node, disk: &mut RecordedDisk) -> Node {
    *disk = disk.copied();
    node.shutdown().await;
    on(lab, disk).start().await.unwrap()
}

async fn letters(node: &Node, group: &GroupName) -> Vec<Envelope> {
    let (letters, is_complete) = node.kept_dead_letters(group, 100).await;
    assert!(is_complete);
    letters
}

async fn texts_in_stream(node: &Node) -> Vec<String> {
    let page = node.streams().read(&orders(), &ReadStream::new([])).await.unwrap();
    let payloads = page.messages.iter().map(|message| message.envelope.payload().to_vec());
    payloads.map(|payload| String::from_utf8(payload).unwrap()).collect()
}

#[tokio::test]
async fn clean_stops_lose_no_job_and_repeat_none() {
    let (lab, disk) = (Lab::default(), RecordedDisk::default());
    let start = async || {
        let builder = on(&lab, &disk).instance(EVENTS, |events| events.backlog_messages = 4);
        builder.start().await.unwrap()
    };
    let node = start().await;
    let slow = create(&[&node], "slow", settings("t:*")).await;
    let fast = create(&[&node], "fast", settings("t:*")).await;
    for text in ["done", "fails", "waits"] {
        publish(&node, "t:x", text);
    }
    expect_all(&node, &fast, &["done", "fails", "waits"]).await;
    let mut worker = node.work(&slow).unwrap();
    expect(&mut worker, "done").await;
    let failing = next(&mut worker).await;
    worker.set_capacity(0);
    failing.retry(Duration::ZERO);
    drop(worker);
    // Only the group has the jobs then.
    (0..9).for_each(|_| publish(&node, "other", "no job"));
    publish(&node, "t:x", "unread");
    node.shutdown().await;

    let node = start().await;
    assert!(!node.is_on_disk(EVENTS));
    publish(&node, "t:x", "second epoch");
    expect_all(&node, &fast, &["unread", "second epoch"]).await;
    node.shutdown().await;
    assert_eq!(node.lost_at_stop(), 0);

    let node = start().await;
    publish(&node, "t:x", "new");
    expect_all(&node, &fast, &["new"]).await;
    let mut worker = node.work(&slow).unwrap();
    for expected in [
        ("fails", 2),
        ("waits", 1),
        ("unread", 1),
        ("second epoch", 1),
        ("new", 1),
    ] {
        let job = next(&mut worker).await;
        assert_eq!((text(&job).as_str(), job.delivery()), expected);
        job.done();
    }
    until("the files of earlier epochs are deleted", || {
        disk.files().keys().filter(|path| path.ends_with(".spool")).count() <= 2
    })
    .await;
    assert!(node.group_figures().values().all(|figures| figures.deleted == 0));
    node.shutdown().await;
    assert!(!has_file(&disk, "/spools/"));
}

#[tokio::test]
async fn more_jobs_than_a_group_reads_ahead_reach_a_worker_at_another_node() {
    let lab = Lab::default();
    let [a, b] = lab.two_embedded().await;
    let group = create(&[&a, &b], "many", settings("t:*")).await;
    for number in 0..6_000 {
        publish(&a, "t:x", &number.to_string());
        publish(&a, "other", "no job");
    }
    a.shutdown().await;
    let a = lab.start("a", &[&b]).await;
    until("all are counted", || a.group_figures()[&group].pending == 6_000).await;
    let mut worker = b.work(&group).unwrap();
    worker.set_capacity(500);
    for number in 0..6_000 {
        expect(&mut worker, &number.to_string()).await;
    }
    a.shutdown().await;
    b.shutdown().await;
}

#[tokio::test]
async fn kept_jobs_come_first_once_their_instance_is_on_disk() {
    let lab = Lab::default();
    let node = lab.start("a", &[]).await;
    let group = create(&[&node], "billing", settings("t:*")).await;
    publish(&node, "t:x", "in memory");
    node.shutdown().await;
    let start = async || {
        let builder = lab
            .builder("a")
            .instance(EVENTS, |events| events.storage = Storage::Disk);
        builder.start().await.unwrap()
    };
    let node = start().await;
    publish(&node, "t:x", "on disk");
    node.shutdown().await;
    let node = start().await;
    publish(&node, "t:x", "new");
    expect_all(&node, &group, &["in memory", "on disk", "new"]).await;
    node.shutdown().await;
}

#[tokio::test]
async fn a_stop_reports_what_a_full_disk_does_not_take() {
    let (lab, disk) = (Lab::default(), RecordedDisk::default());
    let node = on(&lab, &disk).start().await.unwrap();
    let group = create(&[&node], "billing", settings("t:*")).await;
    publish(&node, "t:x", "written");
    node.all_stored(EVENTS).await.unwrap();
    until("the group is stored", || has_file(&disk, "/states/")).await;
    disk.set_full(true);
    publish(&node, "t:x", "one");
    publish(&node, "t:x", "two");
    node.shutdown().await;
    assert_eq!(node.lost_at_stop(), 2);
    disk.set_full(false);
    let node = on(&lab, &disk).start().await.unwrap();
    expect_all(&node, &group, &["written"]).await;
    node.shutdown().await;
}

#[tokio::test]
async fn a_crash_loses_no_job() {
    let (lab, mut disk) = (Lab::default(), RecordedDisk::default());
    let node = on(&lab, &disk).start().await.unwrap();
    let busy = create(&[&node], "busy", settings("busy:*")).await;
    let idle = create(&[&node], "idle", settings("idle:*")).await;
    publish(&node, "busy:x", "kept");
    node.shutdown().await;

    let node = on(&lab, &disk).start().await.unwrap();
    publish(&node, "idle:x", "done");
    expect_all(&node, &idle, &["done"]).await;
    (0..3).for_each(|_| publish(&node, "busy:x", "new"));
    node.all_stored(EVENTS).await.unwrap();
    let node = kill(&lab, node, &mut disk).await;
    expect_all(&node, &busy, &["kept", "new", "new", "new"]).await;
    let figures = node.group_figures();
    assert_eq!((figures[&busy].deleted, figures[&idle].deleted), (0, 0));
    node.shutdown().await;
}

#[tokio::test]
async fn a_queue_removes_a_job_only_once_its_dead_letter_is_on_disk() {
    let (lab, mut disk) = (Lab::default(), RecordedDisk::default());
    let node = on(&lab, &disk).start().await.unwrap();
    let mut queue = StreamSettings::new(EVENTS, [pattern("orders:*")]);
    queue.when_done = WhenDone::Remove;
    node.streams().set(&orders(), queue).await.unwrap();
    let group = create(&[&node], "billing", all()).await;
    append(&node, "orders:1", "hopeless").await;
    let mut published = subscribe(&node, EVENTS, "dead_letters:billing").await;
    let job = next(&mut node.work(&group).unwrap()).await.detach();
    disk.set_full(true);
    let reason = "no such customer".to_owned();
    node.answer_job(&group, &job, Answer::GiveUp { reason }).await.unwrap();
    let id = next_message(&mut published).await.id();
    assert_eq!((node.group_figures()[&group].dead, left(&node).await), (0, vec![1]));
    disk.set_full(false);
    eventually("the job is removed", async || left(&node).await.is_empty()).await;

    let node = cut_power(&lab, node, &mut disk).await;
    let listed = letters(&node, &group).await;
    assert_eq!(
        listed.iter().map(Envelope::id).collect::<Vec<_>>(),
        std::slice::from_ref(&id)
    );
    assert_eq!(
        listed[0].head().headers().get("dead-letter-reason"),
        Some("no such customer")
    );
    node.send_dead_letter_again(&group, &id).await.unwrap();
    node.shutdown().await;

    let node = on(&lab, &disk).start().await.unwrap();
    expect_all(&node, &group, &["hopeless"]).await;
    until("its file is deleted", || !has_file(&disk, "/waiting/dead")).await;
    assert!(letters(&node, &group).await.is_empty());
    node.shutdown().await;
}

#[tokio::test]
async fn a_queue_with_copies_keeps_the_job_of_a_dead_letter_until_it_is_done() {
    let lab = Lab::default();
    let [a, b] = lab.two_embedded().await;
    let mut queue = StreamSettings::new(EVENTS, [pattern("orders:*")]);
    (queue.when_done, queue.copies) = (WhenDone::Remove, 1);
    a.streams().set(&orders(), queue).await.unwrap();
    let group = create(&[&a, &b], "billing", all()).await;
    append(&a, "orders:1", "hopeless").await;
    append(&a, "orders:1", "fine").await;
    let mut worker = a.work(&group).unwrap();
    next(&mut worker).await.give_up("no");
    until("there is a dead letter", || a.group_figures()[&group].dead == 1).await;
    expect(&mut worker, "fine").await;
    eventually("the other job is removed", async || left(&a).await == [1]).await;
    a.shutdown().await;

    let a = lab.start("a", &[&b]).await;
    wait_until_linked([&a, &b]).await;
    let letter = letters(&b, &group).await.remove(0);
    assert_eq!(left(&a).await, [1]);
    until("the letter is open", || a.group_figures()[&group].dead_open == Some(1)).await;
    b.send_dead_letter_again(&group, &letter.id()).await.unwrap();
    expect_all(&b, &group, &["hopeless"]).await;
    eventually("it is removed", async || left(&a).await.is_empty()).await;
    assert_eq!(a.group_figures()[&group].dead_open, None);
    a.shutdown().await;
    b.shutdown().await;
}

#[tokio::test]
async fn dead_letters_of_jobs_in_memory_survive_a_stop_and_end_with_their_group() {
    let lab = Lab::default();
    let node = lab.start("a", &[]).await;
    let group = create(&[&node], "billing", settings("t:*")).await;
    publish(&node, "t:x", "hopeless");
    next(&mut node.work(&group).unwrap()).await.give_up("no");
    until("there is a dead letter", || node.group_figures()[&group].dead == 1).await;
    node.shutdown().await;
    let node = lab.start("a", &[]).await;
    assert_eq!(letters(&node, &group).await.len(), 1);
    assert_eq!(node.group_figures()[&group].dead_kept, Some(1));
    assert!(node.delete_group(&group));
    node.shutdown().await;
    let node = lab.start("a", &[]).await;
    assert!(letters(&node, &group).await.is_empty());
    node.shutdown().await;
}

#[tokio::test]
async fn a_stream_whose_home_was_away_gets_the_messages_of_stopped_epochs() {
    let lab = Lab::default();
    let [home, b] = lab.two_embedded().await;
    create_stream(&home).await;
    until("b knows the stream", || b.streams().get(&orders()).is_some()).await;
    let spools = lab.folder().join("b/spools/events/b");
    let has_files = || {
        let mut folders = std::fs::read_dir(&spools).into_iter().flatten().flatten();
        folders.any(|folder| std::fs::read_dir(folder.path()).is_ok_and(|mut files| files.next().is_some()))
    };
    publish(&b, "orders:1", "captured");
    eventually("it is captured", async || left(&home).await == [1]).await;
    b.shutdown().await;
    assert!(!has_files(), "the stream has everything");

    let start_b = async |seeds: &[&Node]| {
        let builder = lab
            .joining("b", seeds)
            .instance(EVENTS, |events| events.backlog_messages = 4);
        builder.start().await.unwrap()
    };
    let b = start_b(&[&home]).await;
    wait_until_linked([&home, &b]).await;
    home.shutdown().await;
    for text in ["one", "two", "three"] {
        publish(&b, "orders:1", text);
    }
    b.shutdown().await;
    // This backlog begins with the seq 2, among the seqs of the previous one.
    let b = start_b(&[]).await;
    publish(&b, "other", "leaves the backlog");
    for text in ["four", "five", "six", "seven"] {
        publish(&b, "orders:1", text);
    }
    b.shutdown().await;

    let b = start_b(&[]).await;
    publish(&b, "orders:1", "new");
    let home = lab.start("a", &[&b]).await;
    let expected = ["captured", "one", "two", "three", "four", "five", "six", "seven", "new"];
    eventually("the last one is there", async || {
        texts_in_stream(&home).await.contains(&"new".to_owned())
    })
    .await;
    assert_eq!(texts_in_stream(&home).await, expected);
    b.shutdown().await;
    assert!(!has_files());
    home.shutdown().await;
}
