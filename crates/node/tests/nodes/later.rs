//! Messages that are published later, over jumps of the clock and restarts.

use std::fs;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use bellwether::host::Host;
use bellwether::later::{CancelError, Due, LaterError, MAX_LATER_TIME};
use bellwether::{Delivery, Draft, Instance, Node, ReplayFrom, Timestamp};
use bellwether_tests::deadline::until;
use bellwether_tests::embedded::*;

use crate::lost_socket::Breakable;

const HOUR: Duration = Duration::from_secs(3600);

fn keyed(text: &str) -> Draft {
    let mut draft = draft("t", text);
    draft.headers.push("idempotency-key", text).unwrap();
    draft
}

/// The payloads of the messages that wait.
fn waiting(node: &Node) -> Vec<String> {
    let payloads = node.later().into_iter().map(|message| message.draft.payload.clone());
    payloads.map(|payload| String::from_utf8(payload).unwrap()).collect()
}

#[tokio::test]
async fn a_fixed_time_follows_the_clock_and_a_delay_does_not() {
    static AHEAD_MS: AtomicI64 = AtomicI64::new(0);
    fn clock() -> Timestamp {
        Timestamp::from_millis(Timestamp::now().as_millis() + AHEAD_MS.load(Ordering::Relaxed))
    }

    let lab = Lab::default();
    let host = Host {
        clock,
        ..Host::default()
    };
    let a = lab.builder("a").host(host).start().await.unwrap();
    let mut received = subscribe(&a, Instance::Events, "t").await;
    let later = async |text: &str, due| a.publish_later(Instance::Events, &keyed(text), due).await;
    let at = later("at", Due::At(clock().after(HOUR))).await.unwrap();
    let after = later("after", Due::After(2 * HOUR)).await.unwrap();
    later("late", Due::At(Timestamp::from_millis(0))).await.unwrap();
    assert_eq!(next_text(&mut received).await, "late");
    later("soon", Due::After(Duration::from_millis(20))).await.unwrap();
    assert_eq!(next_text(&mut received).await, "soon");
    assert_eq!(waiting(&a), ["at", "after"]);

    let again = later("at", Due::After(HOUR)).await.unwrap();
    assert_eq!((again.id, again.due, again.is_duplicate), (at.id, at.due, true));
    let published = later("soon", Due::After(HOUR)).await;
    assert!(matches!(published, Err(LaterError::Published { .. })), "{published:?}");
    let too_late = later("x", Due::After(MAX_LATER_TIME + HOUR)).await;
    assert!(matches!(too_late, Err(LaterError::TooLate)), "{too_late:?}");

    // The clock is set to a day later, then to a day earlier.
    AHEAD_MS.store(24 * 3_600_000, Ordering::Relaxed);
    assert_eq!(next_text(&mut received).await, "at");
    assert_eq!(waiting(&a), ["after"]);
    AHEAD_MS.store(-24 * 3_600_000, Ordering::Relaxed);
    assert_eq!(a.cancel_later(after.id).await.unwrap().id, after.id);
    let again = a.cancel_later(after.id).await;
    assert!(
        matches!(again, Err(CancelError::Unknown { id }) if id == after.id),
        "{again:?}"
    );
    assert!(waiting(&a).is_empty());
}

#[tokio::test]
async fn any_node_lists_and_cancels_the_messages_of_all() {
    let (lab, sockets) = (Lab::default(), Breakable::default());
    let a = lab.start("a", &[]).await;
    let b = lab.joining("b", &[&a]).host(sockets.host()).start().await.unwrap();
    let [a, b] = linked([a, b]).await;
    let later = async |node: &Node, due| {
        let accepted = node
            .publish_later(Instance::Events, &draft("t", "x"), Due::After(due))
            .await;
        (accepted.unwrap().id, Some(node.id().clone()))
    };
    let (first, second) = (later(&a, HOUR).await, later(&b, 2 * HOUR).await);
    for node in [&a, &b] {
        let all = node.mesh_later(None).await;
        let listed: Vec<_> = all
            .messages
            .into_iter()
            .map(|message| (message.id, message.node))
            .collect();
        assert_eq!((listed, all.missing), (vec![first.clone(), second.clone()], Vec::new()));
    }
    assert!(b.mesh_later(Some("web")).await.messages.is_empty());
    let found = b.find_later(first.0).await.unwrap();
    b.cancel_waiting(&found).await.unwrap();
    assert!(a.later().is_empty());
    for err in [
        b.find_later(first.0).await.unwrap_err(),
        b.cancel_waiting(&found).await.unwrap_err(),
    ] {
        assert!(matches!(err, CancelError::Unknown { .. }), "{err}");
    }
    sockets.break_all();
    let err = a.find_later(second.0).await.unwrap_err();
    assert!(
        matches!(&err, CancelError::Away { nodes, .. } if *nodes == [b.id().clone()]),
        "{err}"
    );
    assert_eq!(a.mesh_later(None).await.missing, [b.id().clone()]);
}

/// Goal: a message on disk is published once, although the node was stopped when it was due, and although the journal
/// of a crashed node may still have it afterwards.
#[tokio::test]
async fn a_message_on_disk_is_published_once_over_restarts() {
    static AHEAD_MS: AtomicI64 = AtomicI64::new(0);
    fn clock() -> Timestamp {
        Timestamp::from_millis(Timestamp::now().as_millis() + AHEAD_MS.load(Ordering::Relaxed))
    }

    const INSTANCE: Instance = Instance::Audit;
    let lab = Lab::default();
    let start = async || {
        let host = Host {
            clock,
            ..Host::default()
        };
        lab.on_disk("a").host(host).start().await.unwrap()
    };
    let a = start().await;
    for text in ["one", "cancelled", "two"] {
        let draft = draft("t", text);
        a.publish_later(INSTANCE, &draft, Due::After(HOUR)).await.unwrap();
    }
    let cancelled = a.later()[1].id;
    a.cancel_later(cancelled).await.unwrap();
    a.shutdown().await;
    let closed = a.publish_later(INSTANCE, &draft("t", "x"), Due::After(HOUR)).await;
    assert!(matches!(closed, Err(LaterError::Publish(_))), "{closed:?}");

    let folder = lab.folder().join("a/later");
    let journal = fs::read_dir(&folder).unwrap().next().unwrap().unwrap().path();
    let before = fs::read(&journal).unwrap();
    let a = start().await;
    assert_eq!(waiting(&a), ["one", "two"]);
    a.shutdown().await;
    for _ in 0..2 {
        AHEAD_MS.fetch_add(2 * 3_600_000, Ordering::Relaxed);
        let a = start().await;
        until("all are published", || waiting(&a).is_empty()).await;
        let subscribed = a.subscribe_from(INSTANCE, [pattern("t")], ReplayFrom::Earliest).await;
        let mut received = subscribed.unwrap().0;
        let mut texts = Vec::new();
        loop {
            match next_delivery(&mut received).await {
                Delivery::Message(message) => texts.push(String::from_utf8(message.payload().to_vec()).unwrap()),
                Delivery::Live(_) => break,
                _ => {}
            }
        }
        assert_eq!(texts, ["one", "two"]);
        a.shutdown().await;
        // As if the node had crashed before the journal had the end.
        for file in fs::read_dir(&folder).unwrap() {
            fs::remove_file(file.unwrap().path()).unwrap();
        }
        fs::write(&journal, &before).unwrap();
    }
}

/// Goal: a delay is a time span also over a restart, if the clock was set while the node ran. Method: the clock of a
/// simulated host, which has no other one, is set forward by a day, and back.
#[tokio::test]
async fn a_delay_goes_on_after_the_clock_was_set_and_the_node_restarted() {
    static AHEAD_MS: AtomicI64 = AtomicI64::new(-10 * 86_400_000);
    fn clock() -> Timestamp {
        Timestamp::from_millis(Timestamp::now().as_millis() + AHEAD_MS.load(Ordering::Relaxed))
    }

    let lab = Lab::default();
    let start = async || {
        let host = Host {
            clock,
            ..Host::default()
        };
        lab.on_disk("a").host(host).start().await.unwrap()
    };
    let mut a = start().await;
    for (text, due) in [("span", Due::After(HOUR)), ("time", Due::At(clock().after(48 * HOUR)))] {
        a.publish_later(Instance::Audit, &draft("t", text), due).await.unwrap();
    }
    for days in [1, -1] {
        AHEAD_MS.fetch_add(days * 86_400_000, Ordering::Relaxed);
        let left = |node: &Node| node.later().first().map(|first| first.due.since(clock()));
        let is_right = |left: Duration| left <= HOUR && left > HOUR / 2;
        until("the node notices the change", || left(&a).is_some_and(is_right)).await;
        a.shutdown().await;
        a = start().await;
        assert_eq!(waiting(&a), ["span", "time"]);
        assert!(left(&a).is_some_and(is_right), "{:?}", left(&a));
    }
    a.shutdown().await;
}

#[tokio::test]
async fn a_message_in_memory_survives_a_clean_stop() {
    let lab = Lab::default();
    let a = lab.start("a", &[]).await;
    let accepted = a
        .publish_later(Instance::Events, &keyed("waits"), Due::After(HOUR))
        .await;
    assert!(lab.folder().join("a/later").exists());
    a.shutdown().await;
    let a = lab.start("a", &[]).await;
    assert_eq!(waiting(&a), ["waits"]);
    a.cancel_later(accepted.unwrap().id).await.unwrap();
    a.shutdown().await;
    let a = lab.start("a", &[]).await;
    assert!(waiting(&a).is_empty());
    a.shutdown().await;
}
