//! Buckets: reads beside writes, keys that end, a longer history, and a second bucket of one name.

use std::fs;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use bellwether::host::Host;
use bellwether::streams::{
    Append, AppendError, Bucket, Expect, KeyCondition, KeyError, ReadStream, SetOptions, SetStreamError, StreamError,
    StreamMessage,
};
use bellwether::{Draft, Node, Timestamp};
use bellwether_message::bucket::sets_value;
use bellwether_tests::deadline::{eventually, soon, until};
use bellwether_tests::embedded::*;

use crate::streams::copy;

const SECOND: Duration = Duration::from_secs(1);

fn locks() -> Bucket {
    Bucket::new("locks").unwrap()
}

async fn create(node: &Node, history: u64, max_age: Option<Duration>) {
    let mut settings = locks().settings(history).unwrap();
    settings.max_age = max_age;
    node.streams().set(locks().stream(), settings).await.unwrap();
}

fn value(key: &str, text: &str, expect: Expect) -> Append {
    let draft = Draft::new(locks().topic(key).unwrap(), "message").text(text.to_owned());
    Append::new(draft, expect)
}

async fn append(node: &Node, append: Append) -> Result<u64, AppendError> {
    let appended = soon("an answer", node.streams().append(locks().stream(), append)).await;
    appended.map(|appended| appended.last)
}

async fn set(node: &Node, key: &str, text: &str) -> u64 {
    append(node, value(key, text, Expect::Any)).await.unwrap()
}

fn keys(keys: &str) -> ReadStream {
    ReadStream::new([locks().pattern(keys).unwrap()])
}

/// The value, or `-` for its removal.
fn text(message: &StreamMessage) -> String {
    match sets_value(message.envelope.head().headers()) {
        true => String::from_utf8_lossy(message.envelope.payload()).into_owned(),
        false => "-".to_owned(),
    }
}

async fn read(node: &Node, read: ReadStream) -> Vec<String> {
    let page = node.streams().read(locks().stream(), &read).await.unwrap();
    page.messages.iter().map(text).collect()
}

async fn get(node: &Node, key: &str) -> Option<String> {
    let newest = read(node, keys(key).last_per_topic()).await.pop();
    newest.filter(|text| text != "-")
}

/// Two keys always get the same value in one append, and are never removed. So each read has to find both, and equal.
#[tokio::test(flavor = "multi_thread")]
async fn each_read_sees_one_state_while_keys_are_overwritten() {
    let lab = Lab::default();
    let [a, b] = lab.two_embedded().await;
    create(&a, 1, None).await;
    let set_both = async |node: &Node, nth: u32| {
        let mut both = value("one", &nth.to_string(), Expect::Any);
        both.messages
            .extend(value("two", &nth.to_string(), Expect::Any).messages);
        append(node, both).await.unwrap();
    };
    set_both(&a, 0).await;
    let writer = tokio::spawn({
        let a = a.clone();
        async move {
            for nth in 1..1_500 {
                set_both(&a, nth).await;
            }
        }
    });
    let both = ReadStream::new(["one", "two"].map(|key| locks().pattern(key).unwrap()));
    while !writer.is_finished() {
        for node in [&a, &b] {
            for selected in [keys("*"), both.clone()] {
                for selected in [selected.clone(), selected.last_per_topic()] {
                    let found = read(node, selected.clone()).await;
                    assert!(found.len() == 2 && found[0] == found[1], "{found:?} by {selected:?}");
                }
            }
            // As a NATS client lists keys: in pages, until none is pending.
            let listing = keys("*").last_per_topic().counting().max(1);
            let mut reader = node.streams().follow(locks().stream(), listing).await.unwrap();
            let mut found = Vec::new();
            for pending in [1, 0] {
                let page = soon("a page", reader.next_page()).await.unwrap().unwrap();
                assert_eq!((page.messages.len(), page.pending), (1, pending));
                found.push(text(&page.messages[0]));
            }
            assert_eq!(found[0], found[1]);
        }
    }
    writer.await.unwrap();
}

#[tokio::test]
async fn a_key_is_absent_and_free_from_its_age_on_also_right_after_a_restart() {
    let (lab, age) = (Lab::default(), 4 * SECOND);
    let mut node = lab.without_secret("a").start().await.unwrap();
    create(&node, 1, Some(age)).await;
    let revision = set(&node, "job", "one").await;
    set(&node, "other", "two").await;
    let end = Timestamp::now().after(age);
    node.shutdown().await;
    until("the keys are too old", || Timestamp::now() > end).await;
    // The clock is doubted at first, so nothing is removed yet.
    node = lab.without_secret("a").start().await.unwrap();
    assert_eq!(get(&node, "job").await, None);
    let renewed = append(&node, value("job", "one", Expect::Number(revision))).await;
    assert!(matches!(renewed, Err(AppendError::WrongVersion(_))), "{renewed:?}");
    append(&node, value("job", "three", Expect::Number(0))).await.unwrap();
    eventually("the other key has its marker", async || {
        read(&node, keys("other")).await == ["-"]
    })
    .await;
    append(&node, value("other", "four", Expect::Number(0))).await.unwrap();
}

#[tokio::test]
async fn a_key_ends_at_its_own_age_and_no_earlier_value_returns() {
    let lab = Lab::default();
    let [a, b] = lab.two_embedded().await;
    create(&a, 5, None).await;
    set(&b, "stays", "always").await;
    set(&b, "job", "old").await;
    let mut watcher = b
        .streams()
        .follow(locks().stream(), keys("job").after(2))
        .await
        .unwrap();
    let mut lease = value("job", "mine", Expect::Number(2));
    lease.max_age = Some(SECOND);
    append(&b, lease.clone()).await.unwrap();
    let end = Timestamp::now().after(SECOND);
    loop {
        let is_over = Timestamp::now() > end;
        match get(&b, "job").await {
            Some(found) => assert!(found == "mine" && !is_over, "{found}"),
            None => break,
        }
    }
    // The value itself may be gone before it is read.
    while text(&soon("the marker", watcher.next()).await.unwrap().unwrap()) != "-" {}
    eventually("the value is removed", async || {
        read(&b, keys("job")).await == ["old", "-"]
    })
    .await;
    assert_eq!((get(&b, "job").await, get(&b, "stays").await.is_some()), (None, true));

    create(&a, 5, Some(60 * SECOND)).await;
    for age in [SECOND / 2, 61 * SECOND] {
        lease.max_age = Some(age);
        let err = append(&a, lease.clone()).await.unwrap_err().to_string();
        assert!(err.contains("from 1 s up to the 60s of its bucket"), "{err}");
    }
}

#[tokio::test]
async fn a_watcher_learns_that_a_lock_has_ended_although_it_was_taken_again_at_once() {
    let lab = Lab::default();
    let [a, b] = lab.two_embedded().await;
    create(&a, 1, None).await;
    let mut watchers = Vec::new();
    for selected in ["*", "job"] {
        let mut watcher = b.streams().follow(locks().stream(), keys(selected)).await.unwrap();
        assert!(soon("the end", watcher.next_page()).await.unwrap().unwrap().is_end);
        watchers.push(watcher);
    }
    let mut lease = value("job", "one", Expect::Number(0));
    lease.max_age = Some(SECOND);
    append(&a, lease).await.unwrap();
    while append(&a, value("job", "two", Expect::Number(0))).await.is_err() {}
    for mut watcher in watchers {
        for expected in ["-", "two"] {
            assert_eq!(
                text(&soon("a change", watcher.next()).await.unwrap().unwrap()),
                expected
            );
        }
    }
    assert_eq!(read(&b, keys("job")).await, ["two"]);
}

#[tokio::test]
async fn a_longer_history_brings_nothing_back_also_after_a_crash() {
    let lab = Lab::default();
    let node = lab.without_secret("a").start().await.unwrap();
    create(&node, 2, None).await;
    for (key, text) in [("k", "1"), ("other", "x"), ("k", "2"), ("k", "3"), ("k", "4")] {
        set(&node, key, text).await;
    }
    create(&node, 4, None).await;
    assert_eq!(read(&node, keys("k")).await, ["3", "4"]);
    for text in ["5", "6", "7"] {
        set(&node, "k", text).await;
    }
    create(&node, 9, None).await;
    let crashed = Lab::default();
    copy(&lab.folder().join("a"), &crashed.folder().join("a"));
    for node in [node, crashed.without_secret("a").start().await.unwrap()] {
        assert_eq!(read(&node, keys("*")).await, ["x", "4", "5", "6", "7"]);
        assert_eq!(node.streams().figures(locks().stream()).await.unwrap().messages, 5);
    }
}

#[tokio::test]
async fn a_bucket_that_is_created_again_gives_no_revision_twice() {
    let lab = Lab::default();
    let [a, b] = lab.two_embedded().await;
    create(&a, 1, None).await;
    assert_eq!((set(&a, "k", "1").await, set(&a, "k", "2").await), (1, 2));
    assert!(b.streams().delete(locks().stream()).await.unwrap());
    // At a node that has never heard of the first one.
    let c = lab.start("c", &[&a]).await;
    create(&c, 1, None).await;
    assert_eq!(set(&c, "k", "3").await, 3);
    let page = c.streams().read(locks().stream(), &keys("*")).await.unwrap();
    assert_eq!(page.removed, None, "the new bucket has never had the earlier ones");

    // Nobody knows the last revision of a bucket whose files are lost.
    until("a knows the bucket", || {
        a.streams()
            .get(locks().stream())
            .is_some_and(|bucket| bucket.home == *c.id())
    })
    .await;
    c.shutdown().await;
    fs::remove_dir_all(lab.folder().join("c")).unwrap();
    eventually("it is deleted", async || {
        a.streams().delete(locks().stream()).await.is_ok()
    })
    .await;
    create(&a, 1, None).await;
    assert!(set(&a, "k", "4").await > 3);
}

#[tokio::test]
async fn a_node_that_has_not_joined_creates_a_bucket_only_as_its_named_home_and_overwrites_nothing() {
    let lab = Lab::default();
    let address = lab.free_address();
    let start_a = async || lab.builder("a").listen(address).start().await.unwrap();
    let a = start_a().await;
    create(&a, 1, None).await;
    set(&a, "job", "one").await;
    a.shutdown().await;

    let c = lab.builder("c").seed(address.to_string()).start().await.unwrap();
    let (streams, settings) = (c.streams(), locks().settings(1).unwrap());
    let unknown = streams.find(locks().stream()).await.unwrap_err();
    assert!(matches!(unknown, StreamError::NotJoined { .. }), "{unknown}");
    assert!(unknown.to_string().contains("`--home c`"), "{unknown}");
    let refused = streams.set(locks().stream(), settings.clone()).await.unwrap_err();
    assert!(
        matches!(refused, SetStreamError::Stream(StreamError::NotJoined { .. })),
        "{refused}"
    );
    assert!(streams.list().is_empty() && streams.check_list().await.is_err());
    assert!(streams.set_on(c.id(), locks().stream(), settings).await.unwrap());
    append(&c, value("job", "two", Expect::Number(0))).await.unwrap();

    let a = start_a().await;
    until("the second bucket has another name", || a.streams().list().len() == 2).await;
    // Follows the appended message in the feed of c.
    let published = Draft::new(locks().topic("later").unwrap(), "message").text("published");
    c.publish(Bucket::INSTANCE, &published).unwrap();
    eventually("a has read the feed of c", async || get(&a, "later").await).await;
    assert_eq!(get(&a, "job").await.unwrap(), "one");
}

#[tokio::test]
async fn a_program_that_sets_its_bucket_at_each_start_keeps_the_copies() {
    let lab = Lab::default();
    let [a, b] = lab.two_embedded().await;
    let mut settings = locks().settings(1).unwrap();
    settings.copies = 1;
    a.streams().set(locks().stream(), settings).await.unwrap();
    let (streams, again) = (b.streams(), locks().settings(2).unwrap());
    let set = streams
        .set_with(locks().stream(), again, SetOptions::keeping_copies())
        .await
        .unwrap();
    assert_eq!((set.settings.copies, set.settings.max_messages_per_topic), (1, Some(2)));
    assert_eq!(set.before.unwrap().max_messages_per_topic, Some(1));
}

#[tokio::test]
async fn a_program_with_a_node_changes_keys_under_conditions() {
    let lab = Lab::default();
    let home = lab.start("a", &[]).await;
    let other = lab.start("b", &[&home]).await;
    wait_until_linked([&home, &other]).await;
    create(&home, 1, Some(3600 * SECOND)).await;
    let values = other.streams().bucket(&locks());
    let is_unmet = |changed: Result<u64, KeyError>| matches!(changed, Err(KeyError::Unmet));

    assert!(is_unmet(values.set("door", "x", KeyCondition::HasValue).await));
    let first = values.set("door", "b", KeyCondition::HasNoValue).await.unwrap();
    assert!(is_unmet(values.set("door", "x", KeyCondition::HasNoValue).await));
    let second = values.set("door", "c", KeyCondition::Revision(first)).await.unwrap();
    let value = home.streams().bucket(&locks()).get("door").await.unwrap().unwrap();
    assert_eq!((value.number, text(&value)), (second, "c".to_owned()));

    let stale = values.remove("door", KeyCondition::Revision(first)).await;
    assert!(matches!(stale, Err(KeyError::Unmet)), "{stale:?}");
    assert_eq!(
        values.remove("door", KeyCondition::Any).await.unwrap(),
        Some(second + 1)
    );
    assert_eq!(values.remove("door", KeyCondition::Any).await.unwrap(), None);
    assert!(matches!(values.get("a..b").await, Err(KeyError::Key(_))));

    let ending = values.clone().max_age(SECOND);
    ending.set("door", "d", KeyCondition::HasNoValue).await.unwrap();
    eventually("the value ends", async || values.get("door").await.unwrap().is_none()).await;
}

/// Milliseconds by which the clock of a node is ahead.
static AHEAD: AtomicI64 = AtomicI64::new(0);

#[tokio::test]
async fn a_clock_that_is_briefly_ahead_removes_no_key_by_its_own_age() {
    let clock = || Timestamp::from_millis(Timestamp::now().as_millis() + AHEAD.load(Ordering::Relaxed));
    let lab = Lab::default();
    let host = Host {
        clock,
        ..Host::default()
    };
    let node = lab.builder("a").host(host).start().await.unwrap();
    create(&node, 1, None).await;
    let values = node.streams().bucket(&locks());
    let hour = values.clone().max_age(3_600 * SECOND);
    hour.set("login", "mine", KeyCondition::Any).await.unwrap();
    // It is due after the login, so its marker shows that the home has looked at both.
    let ending = values.clone().max_age(SECOND);
    AHEAD.store(7_200_000, Ordering::Relaxed);
    let revision = ending.set("short", "mine", KeyCondition::Any).await.unwrap();
    let topic = locks().topic("short").unwrap();
    let has_ended = async || {
        values
            .newest(&topic)
            .await
            .unwrap()
            .is_some_and(|newest| newest.number > revision)
    };
    eventually("the short key has its marker", has_ended).await;
    AHEAD.store(0, Ordering::Relaxed);
    assert!(values.get("login").await.unwrap().is_some());
    node.shutdown().await;
}
