//! Accepted messages of an instance in memory wait on disk: beside other traffic, at their limit, and with a broken disk.

use std::sync::Arc;

use bellwether::later::Due;
use bellwether::streams::{ReadStream, StreamSettings};
use bellwether::{Delivery, Envelope, NodeBuilder, PublishError, ReplayFrom};
use bellwether_store::recorded_disk::{DiskFault, RecordedDisk};
use bellwether_tests::deadline::{eventually, patiently, under_load};

use super::over::expect_all;
use super::streams::{append, create_stream, orders};
use super::*;

const MIB: usize = 1024 * 1024;
/// A spool holds about 1,000 messages of this size.
const TEXT_BYTES: usize = 16_000;
const LOGGING: Instance = Instance::Logging;

/// Backlogs of 1 MiB, and spools of 16 MiB.
fn small(builder: NodeBuilder) -> NodeBuilder {
    [EVENTS, LOGGING].into_iter().fold(builder, |builder, instance| {
        builder.instance(instance, |settings| {
            settings.backlog_bytes = MIB;
            settings.retain_bytes = 16 << 20;
            settings.max_payload_bytes = MIB / 4;
        })
    })
}

async fn start_on(lab: &Lab, disk: &RecordedDisk) -> Node {
    let builder = small(lab.builder("a")).integration(|integration| integration.enabled = true);
    builder.disk(Arc::new(disk.clone())).start().await.unwrap()
}

/// A long text that begins with a number.
fn numbered(number: usize) -> String {
    format!("{number:<TEXT_BYTES$}")
}

/// Publishes as a client does that waits for its answer.
async fn accept(node: &Node, topic: &str, text: &str) {
    let message = draft(topic, text);
    let id = node
        .publish_waiting(EVENTS, &message, Duration::from_secs(60))
        .await
        .unwrap();
    node.stored(&id).await.unwrap();
}

fn turn_backlog_over(node: &Node) {
    (0..200).for_each(|number| publish(node, "other", &numbered(number)));
}

async fn in_stream(node: &Node) -> Vec<Envelope> {
    let mut all = Vec::new();
    loop {
        let mut read = ReadStream::new([]);
        read.after = all.len() as u64;
        let page = node.streams().read(&orders(), &read).await.unwrap();
        if page.messages.is_empty() {
            return all;
        }
        all.extend(page.messages.into_iter().map(|message| message.envelope));
    }
}

/// Waits until the stream has this many messages, and returns their texts.
async fn captured(node: &Node, count: usize) -> Vec<String> {
    let has_all = async || Some(in_stream(node).await).filter(|all| all.len() >= count);
    let all = patiently("the stream has all", has_all).await;
    let texts = all
        .iter()
        .map(|message| String::from_utf8(message.payload().to_vec()).unwrap());
    texts.collect()
}

async fn alert(node: &Node, key: &str) -> String {
    let find = async || node.alerts().all().into_iter().find(|alert| alert.key.starts_with(key));
    patiently(key, find).await.title
}

fn spool_files(disk: &RecordedDisk) -> Vec<String> {
    let paths = disk.files().into_keys();
    paths.filter(|path| path.ends_with(".spool")).collect()
}

#[tokio::test]
async fn a_kill_right_after_an_answer_loses_nothing_and_a_stream_has_each_message_once() {
    let lab = Lab::default();
    let mut disk = RecordedDisk::default();
    let mut node = start_on(&lab, &disk).await;
    create_stream(&node).await;
    let group = create(&[&node], "billing", settings("orders:*")).await;
    eventually("the group is stored", async || {
        disk.files().keys().any(|path| path.contains("/states/"))
    })
    .await;
    let mut texts = Vec::new();
    for round in 0..6 {
        for number in 0..round {
            texts.push(format!("{round}.{number}"));
            accept(&node, "orders:1", texts.last().unwrap()).await;
        }
        let later = node
            .publish_later(EVENTS, &draft("t", "later"), Due::After(Duration::from_secs(3600)))
            .await;
        later.unwrap();
        disk = disk.copied();
        node.shutdown().await;
        node = start_on(&lab, &disk).await;
        assert_eq!(node.later().len(), round + 1);
    }
    assert_eq!(captured(&node, texts.len()).await, texts);
    expect_all(&node, &group, &Vec::from_iter(texts.iter().map(String::as_str))).await;
    until("the spools are deleted", || spool_files(&disk).is_empty()).await;
    node.shutdown().await;
}

#[tokio::test]
async fn a_power_failure_at_any_write_leaves_the_synced_jobs_in_their_order() {
    let lab = Lab::default();
    let disk = RecordedDisk::default();
    let node = start_on(&lab, &disk).await;
    let group = create(&[&node], "billing", settings("t:*")).await;
    accept(&node, "t:x", &numbered(0)).await;
    node.shutdown().await;
    let node = start_on(&lab, &disk).await;
    let began = disk.operation_count();
    for number in 1..12 {
        accept(&node, "t:x", &numbered(number).repeat(12)).await;
    }
    node.shutdown().await;
    let ended = disk.operation_count();
    for operations in began..=ended {
        let mut random = operations as u64;
        let mut below = |bound: u64| {
            random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (random >> 33) % bound
        };
        let node = start_on(&lab, &disk.after_power_failure(operations, &mut below)).await;
        publish(&node, "t:x", "99");
        let mut worker = node.work(&group).unwrap();
        let mut numbers = Vec::new();
        while numbers.last() != Some(&99) {
            let job = next(&mut worker).await;
            numbers.push(text(&job).split(' ').next().unwrap().parse::<usize>().unwrap());
            job.done();
        }
        assert!(
            numbers[0] == 0 && numbers.is_sorted_by(|one, next| one < next),
            "{operations}: {numbers:?}"
        );
        assert!(operations < ended || numbers.len() == 13, "{numbers:?}");
        drop(worker);
        node.shutdown().await;
    }
}

#[tokio::test]
async fn jobs_outlast_other_topics_and_the_flood_of_another_consumer() {
    let lab = Lab::default();
    let node = small(lab.builder("a")).start().await.unwrap();
    let waiting = create(&[&node], "waiting", settings("letters")).await;
    let busy = create(&[&node], "busy", settings("t:*")).await;
    // More than a group reads ahead.
    for number in 0..5_000 {
        publish(&node, "letters", &number.to_string());
        publish(&node, "other", "no job");
    }
    let mut worker = node.work(&busy).unwrap();
    for number in 0..3_000 {
        accept(&node, "t:x", &numbered(number)).await;
        expect(&mut worker, &numbered(number)).await;
        // The spool is released a moment after its jobs are done.
        until("there is room", || {
            node.group_figures()[&busy].retention_used < Some(0.9)
        })
        .await;
    }
    until("all are counted", || node.group_figures()[&waiting].pending == 5_000).await;
    let mut worker = node.work(&waiting).unwrap();
    for number in 0..5_000 {
        expect(&mut worker, &number.to_string()).await;
    }
    assert!(node.group_figures().values().all(|figures| figures.deleted == 0));
    node.shutdown().await;
}

#[tokio::test]
async fn a_flood_of_many_spools_reaches_its_stream_from_the_home_and_from_another_node() {
    let lab = Lab::default();
    let home = small(lab.builder("a")).start().await.unwrap();
    let b = small(lab.joining("b", &[&home])).start().await.unwrap();
    wait_until_linked([&home, &b]).await;
    create_stream(&home).await;
    until("b knows the stream", || b.streams().get(&orders()).is_some()).await;
    let texts = Vec::from_iter((0..6_000).map(numbered));
    for (node, through) in [(&home, 3_000), (&b, 6_000)] {
        for text in &texts[through - 3_000..through] {
            accept(node, "orders:1", text).await;
            // These overrun the link, too.
            (0..2).for_each(|_| publish(node, "other", text));
        }
        assert!(under_load("the stream has all", captured(&home, through)).await == texts[..through]);
    }
    home.shutdown().await;
    b.shutdown().await;
}

#[tokio::test]
async fn a_full_spool_pages_and_refuses_and_all_that_was_accepted_arrives() {
    let lab = Lab::default();
    let node = start_on(&lab, &RecordedDisk::default()).await;
    let group = create(&[&node], "billing", settings("orders:*")).await;
    let mut streamed = StreamSettings::new(EVENTS, [pattern("orders:appended")]);
    streamed.copies = 0;
    node.streams().set(&orders(), streamed).await.unwrap();
    let mut subscriber = subscribe(&node, EVENTS, "orders:refused").await;
    let mut accepted = 0;
    while node.publish(EVENTS, &draft("orders:1", &numbered(accepted))).is_ok() {
        accepted += 1;
    }
    let refused = node.publish(EVENTS, &draft("orders:refused", "x"));
    assert!(matches!(&refused, Err(PublishError::SpoolFull { consumer, .. }) if consumer.contains("billing")));
    assert!(subscriber.try_next().is_none());
    publish(&node, "other", "goes on");
    assert!(alert(&node, "spool_filling:a:group:billing").await.contains("refused"));

    // These wait at their sources.
    append(&node, "orders:appended", "appended").await;
    let due = node
        .publish_later(EVENTS, &draft("orders:1", "due"), Due::After(Duration::ZERO))
        .await;
    due.unwrap();
    let mut worker = node.work(&group).unwrap();
    for number in 0..accepted {
        expect(&mut worker, &numbered(number)).await;
    }
    let mut rest = BTreeSet::new();
    while rest.len() < 2 {
        let job = next(&mut worker).await;
        rest.insert(text(&job));
        job.done();
    }
    assert_eq!(Vec::from_iter(rest), ["appended", "due"]);
    assert_eq!(node.group_figures()[&group].deleted, 0);
    node.shutdown().await;
}

#[tokio::test]
async fn where_publishers_are_not_refused_the_count_equals_the_loss() {
    let lab = Lab::default();
    let node = start_on(&lab, &RecordedDisk::default()).await;
    let group = create(&[&node], "index", GroupSettings::new(LOGGING, [pattern("lines")])).await;
    let mut subscriber = subscribe(&node, LOGGING, "lines").await;
    for number in 0..1_500 {
        node.publish(LOGGING, &draft("lines", &numbered(number))).unwrap();
        node.publish(LOGGING, &draft("other", "x")).unwrap();
        assert_eq!(next_text(&mut subscriber).await, numbered(number));
    }
    let lost = node.group_figures()[&group].deleted as usize;
    assert!(lost > 0);
    let has_count = async |lost: usize| alert(&node, "jobs_deleted:index").await.contains(&format!(" {lost} "));
    patiently("the alert has the count", async || has_count(lost).await).await;
    for _ in 0..7 {
        node.publish(LOGGING, &draft("lines", "lost later")).unwrap();
    }
    patiently("the alert counts on", async || has_count(lost + 7).await).await;
    let mut worker = node.work(&group).unwrap();
    for number in 0..1_500 - lost {
        expect(&mut worker, &numbered(number)).await;
    }
    until("there is room", || node.group_figures()[&group].pending == 0).await;
    tokio::time::sleep(Duration::from_millis(300)).await;
    node.publish(LOGGING, &draft("lines", "next")).unwrap();
    expect(&mut worker, "next").await;
    assert_eq!(node.group_figures()[&group].deleted as usize, lost + 7);
    node.shutdown().await;
}

#[tokio::test]
async fn with_a_broken_disk_jobs_and_delays_flow_and_are_written_once_it_works() {
    for fault in [
        DiskFault::Full,
        DiskFault::ReadOnly,
        DiskFault::Hangs(Duration::from_secs(8)),
    ] {
        let lab = Lab::default();
        let disk = RecordedDisk::default();
        let node = start_on(&lab, &disk).await;
        let group = create(&[&node], "billing", settings("t:*")).await;
        eventually("the group is stored", async || {
            disk.files().keys().any(|path| path.contains("/states/"))
        })
        .await;
        disk.break_after(0, fault);
        accept(&node, "t:x", "one").await;
        let due = node
            .publish_later(EVENTS, &draft("t:x", "due"), Due::After(Duration::ZERO))
            .await;
        due.unwrap();
        expect_all(&node, &group, &["one", "due"]).await;
        alert(&node, "disk_failing:a").await;
        accept(&node, "t:x", "waits").await;
        turn_backlog_over(&node);
        disk.mend();
        let has_job = |bytes: &Vec<u8>| bytes.windows(5).any(|part| part == b"waits");
        patiently("the job is written", async || disk.files().values().any(has_job)).await;
        node.shutdown().await;
        let node = start_on(&lab, &disk).await;
        expect_all(&node, &group, &["waits"]).await;
        node.shutdown().await;
    }
}

#[tokio::test]
async fn a_damaged_file_costs_only_its_part_and_is_reported() {
    let lab = Lab::default();
    let disk = RecordedDisk::default();
    let node = start_on(&lab, &disk).await;
    let group = create(&[&node], "billing", settings("t:*")).await;
    for text in ["before", "damaged", "after"] {
        accept(&node, "t:x", text).await;
    }
    node.shutdown().await;
    let path = spool_files(&disk).remove(0);
    let at = disk.files()[&path].windows(7).position(|part| part == b"damaged");
    disk.flip(&path, at.unwrap());
    let node = start_on(&lab, &disk).await;
    expect_all(&node, &group, &["before", "after"]).await;
    let title = alert(&node, "jobs_deleted:billing").await;
    assert!(title.contains("up to 1 "), "{title}");
    node.shutdown().await;
}

#[tokio::test]
async fn a_power_failure_during_work_is_reported_and_one_at_rest_is_not() {
    let lab = Lab::default();
    let disk = RecordedDisk::default();
    let node = start_on(&lab, &disk).await;
    create(&[&node], "billing", settings("t:*")).await;
    accept(&node, "t:x", "one").await;
    let mark = |disk: &RecordedDisk| disk.files().into_keys().find(|path| path.ends_with("spools/unsynced"));
    let rebooted = disk.copied();
    // Now it names another boot.
    rebooted.flip(&mark(&rebooted).unwrap(), 0);
    node.shutdown().await;
    assert_eq!(mark(&disk), None);
    let node = start_on(&lab, &rebooted).await;
    assert!(alert(&node, "work_lost:a").await.contains("last second"));
    node.shutdown().await;
}

#[tokio::test]
async fn a_stream_tells_its_readers_what_a_node_has_missed_while_the_home_was_away() {
    let lab = Lab::default();
    let home = lab.start("a", &[]).await;
    let start_b = small(lab.joining("b", &[&home])).integration(|integration| integration.enabled = true);
    let b = start_b.start().await.unwrap();
    wait_until_linked([&home, &b]).await;
    let settings = StreamSettings::new(LOGGING, [pattern("lines")]);
    home.streams().set(&orders(), settings).await.unwrap();
    b.publish(LOGGING, &draft("lines", "first")).unwrap();
    captured(&home, 1).await;
    until("b knows the stream", || b.streams().get(&orders()).is_some()).await;
    home.shutdown().await;
    let mut published = 0;
    while published < 1_500 {
        // It has to wait until the node knows that the home is away.
        let line = draft("lines", &numbered(published));
        b.publish_waiting(LOGGING, &line, Duration::from_secs(90))
            .await
            .unwrap();
        published += 1;
    }
    (0..200).for_each(|number| drop(b.publish(LOGGING, &draft("other", &numbered(number)))));
    assert!(alert(&b, "work_lost:b").await.contains("the stream orders"));

    let home = lab.start("a", &[&b]).await;
    let is_free = async || {
        b.alerts()
            .open()
            .iter()
            .all(|alert| !alert.key.starts_with("spool_filling"))
    };
    patiently("the spool is emptied", is_free).await;
    b.publish(LOGGING, &draft("lines", "last")).unwrap();
    let has_last = async || Some(in_stream(&home).await).filter(|all| all.last().unwrap().payload() == b"last");
    let all = patiently("the last one is there", has_last).await;
    let missed = |message: &Envelope| message.head().headers().get("missed-before").map(str::to_owned);
    let kept = all.len() - 2;
    let expected = format!("b/{}/", b.epoch());
    assert_eq!(all.iter().filter_map(missed).count(), 1);
    assert!(missed(&all[kept + 1]).unwrap().starts_with(&expected));
    let count = format!("up to {} of them", 1_500 - kept);
    patiently("the alert has the count", async || {
        alert(&b, "work_lost:b").await.contains(&count)
    })
    .await;
    assert!(
        kept > 800 && all[kept].payload() == numbered(kept - 1).as_bytes(),
        "{kept}"
    );
    home.shutdown().await;
    b.shutdown().await;
}

/// A home of 0.9.0 reads in the same way.
#[tokio::test]
async fn a_subscriber_with_the_patterns_of_a_stream_gets_each_message_of_a_stopped_epoch_or_a_gap() {
    let lab = Lab::default();
    let [home, b] = lab.two_embedded().await;
    create_stream(&home).await;
    until("b knows the stream", || b.streams().get(&orders()).is_some()).await;
    home.shutdown().await;
    let before = position(&b, EVENTS, 0);
    for topic in ["other", "orders:1", "orders:2", "other", "orders:3", "other"] {
        publish(&b, topic, "x");
    }
    b.shutdown().await;
    let b = lab.start("b", &[]).await;
    let from = ReplayFrom::Resume(vec![before]);
    let (mut resumed, _) = b.subscribe_from(EVENTS, [pattern("orders:*")], from).await.unwrap();
    let mut got = Vec::new();
    loop {
        match next_delivery(&mut resumed).await {
            Delivery::Message(message) => got.push(message.topic().to_owned()),
            Delivery::Gap(gap) => got.push(format!("{}-{}", gap.first, gap.last)),
            Delivery::EpochEnded(ended) => got.push(format!("end {} {}", ended.last_seq, ended.tail_unknown)),
            _ => break,
        }
    }
    assert_eq!(
        got,
        ["1-1", "orders:1", "orders:2", "4-4", "orders:3", "6-6", "end 6 false"]
    );
    b.shutdown().await;
}
