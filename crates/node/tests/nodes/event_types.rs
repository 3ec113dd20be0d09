//! Event types: what the nodes agree on, and which messages they refuse.

use std::time::Duration;

use bellwether::config::Storage;
use bellwether::event_types::{CheckError, NEWEST};
use bellwether::host::Host;
use bellwether::later::{Due, LaterError};
use bellwether::streams::{Append, AppendError, Expect, StreamName, StreamSettings};
use bellwether::{Draft, Instance, Node, PublishError, Timestamp};
use bellwether_tests::deadline::until;
use bellwether_tests::embedded::*;
use serde_json::json;

const EVENTS: Instance = Instance::Events;
const HOUR: Duration = Duration::from_secs(3600);

/// Sets a version of `paid` that requires this field. Returns its number.
async fn require(node: &Node, field: &str) -> u16 {
    let (schema, topics) = (json!({"required": [field]}), [pattern("orders:*")]);
    let set = node.event_types().set("paid", schema, &topics).await;
    set.unwrap().version.number
}

fn paid(field: &str, version: u16) -> Draft {
    let mut draft = json_draft("orders:7", "paid", json!({field: 1}).to_string());
    draft.schema_version = version;
    draft
}

#[tokio::test]
async fn only_messages_with_the_tag_and_a_topic_of_the_type_are_checked() {
    let lab = Lab::default();
    let node = lab.without_secret("a").start().await.unwrap();
    let mut received = subscribe(&node, EVENTS, "*").await;
    node.publish(EVENTS, &paid("any", NEWEST)).unwrap();
    assert_eq!([require(&node, "total").await, require(&node, "cents").await], [1, 2]);
    let Err(PublishError::Mismatch { paths, .. }) = node.publish(EVENTS, &paid("total", NEWEST)) else {
        panic!("it is accepted");
    };
    assert_eq!(*paths, ["/cents"]);
    let unknown = node.publish(EVENTS, &paid("cents", 3));
    assert!(
        matches!(unknown, Err(PublishError::UnknownVersion { .. })),
        "{unknown:?}"
    );
    node.publish(Instance::Audit, &paid("any", 9)).unwrap();
    for draft in [
        paid("cents", NEWEST),
        paid("total", 1),
        json_draft("orders:7", "placed", "{}"),
        json_draft("bills:7", "paid", "{}"),
    ] {
        node.publish(EVENTS, &draft).unwrap();
    }
    for version in [1, 2, 1, 1, 1] {
        assert_eq!(next_message(&mut received).await.head().schema_version, version);
    }
}

#[tokio::test]
async fn nodes_that_add_versions_at_once_or_join_later_agree_on_the_numbers() {
    let lab = Lab::default();
    let [a, b] = lab.two_embedded().await;
    tokio::join!(require(&a, "x"), require(&b, "y"));
    // On a busy machine, a node may not have had the answer of the other one in time.
    let count = |node: &Node| node.event_types().get("paid").map(|known| known.versions().count());
    until("both know both versions", || [&a, &b].map(count) == [Some(2); 2]).await;
    let (first, second) = (require(&a, "x").await, require(&b, "y").await);
    assert_eq!(first + second, 3);
    let c = lab.start("c", &[&a]).await;
    let knows_both = || {
        c.event_types()
            .get("paid")
            .is_some_and(|known| known.versions().count() == 2)
    };
    until("the new node knows both versions", knows_both).await;
    for node in [&a, &b, &c] {
        node.publish(EVENTS, &paid("x", first)).unwrap();
        node.publish(EVENTS, &paid("y", second)).unwrap();
        node.publish(EVENTS, &paid("x", second)).unwrap_err();
    }

    // A node that was away does not bring a removed type back.
    c.shutdown().await;
    a.event_types().remove("paid").await.unwrap();
    let c = lab.start("c", &[&a]).await;
    let is_removed = || [&a, &b, &c].iter().all(|node| node.event_types().list().is_empty());
    until("the type is removed", is_removed).await;
}

#[tokio::test]
async fn a_change_of_the_type_does_not_refuse_what_was_accepted() {
    let lab = Lab::default();
    let builder = || {
        lab.without_secret("a")
            .instance(EVENTS, |events| events.storage = Storage::Disk)
    };
    let node = builder().start().await.unwrap();
    let (orders, streams) = (StreamName::new("orders").unwrap(), node.streams());
    streams
        .set(&orders, StreamSettings::new(EVENTS, [pattern("orders:7")]))
        .await
        .unwrap();
    let keyed = |key: &str| {
        let mut draft = paid("total", NEWEST);
        draft.headers.push("idempotency-key", key).unwrap();
        draft
    };
    let append = async |key: &str| streams.append(&orders, Append::new(keyed(key), Expect::Any)).await;
    let due = Due::At(Timestamp::now().after(HOUR));
    let later = async |key: &str| node.publish_later(EVENTS, &keyed(key), due).await;
    require(&node, "total").await;
    let id = node.publish(EVENTS, &keyed("published")).unwrap();
    append("appended").await.unwrap();
    later("later").await.unwrap();

    require(&node, "cents").await;
    assert_eq!(node.publish(EVENTS, &keyed("published")).unwrap(), id);
    assert!(append("appended").await.unwrap().is_repeated);
    assert!(later("later").await.unwrap().is_duplicate);
    node.publish(EVENTS, &keyed("new")).unwrap_err();
    let refused = append("new").await;
    assert!(
        matches!(refused, Err(AppendError::EventType(CheckError::Mismatch(_)))),
        "{refused:?}"
    );
    let refused = later("new").await;
    assert!(
        matches!(refused, Err(LaterError::Publish(PublishError::Mismatch { .. }))),
        "{refused:?}"
    );

    // Version 1 means another schema by the time at which the delayed message is due.
    node.event_types().remove("paid").await.unwrap();
    assert_eq!(require(&node, "other").await, 1);
    node.shutdown().await;
    let host = Host {
        clock: || Timestamp::now().after(2 * HOUR),
        ..Host::default()
    };
    let node = builder().host(host).start().await.unwrap();
    node.publish(EVENTS, &paid("total", 1)).unwrap_err();
    until("the delayed message is published", || {
        node.internals().newest_seq(EVENTS) > 0 && node.later().is_empty()
    })
    .await;
}
