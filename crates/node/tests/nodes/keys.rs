//! Replacing the secret of a mesh under load.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bellwether::config::Secrets;
use bellwether::keys::{KeyId, KeyRing, ReplaceSecretsError};
use bellwether::status::MemberState;
use bellwether::{Delivery, Instance, Node, Subscription};
use bellwether_tests::deadline::until;
use bellwether_tests::embedded::*;

const NEW: &str = "the secret that is to replace it, as long";
/// Minimum number of messages published by each node.
const EACH: u64 = 20_000;
/// Messages published together every millisecond: while a link is dialed again, fewer accumulate than fit into a
/// buffer.
const BURST: u64 = 10;

fn secrets(texts: &[&str]) -> Secrets {
    Secrets::new(texts.iter().copied()).unwrap()
}

fn id(secret: &str) -> KeyId {
    KeyRing::new("bellwether", [secret]).unwrap().ids().next().unwrap()
}

fn ids(texts: &[&str]) -> Vec<KeyId> {
    texts.iter().map(|text| id(text)).collect()
}

/// Waits until every node knows that all nodes have these keys, the first one signing.
async fn all_know(nodes: &[&Node], texts: &[&str]) {
    let expected = ids(texts);
    let has_them = |keys: Option<Vec<bellwether::keys::KeyInfo>>| {
        let keys = keys.unwrap_or_default();
        keys.iter().map(|key| key.id).eq(expected.iter().copied())
            && keys.iter().enumerate().all(|(index, key)| key.signs == (index == 0))
    };
    for node in nodes {
        until("a node knows the keys of all", || {
            let keys = node.keys();
            has_them(Some(keys.keys))
                && keys.members.len() == nodes.len() - 1
                && keys.members.into_iter().all(|member| has_them(member.keys))
        })
        .await;
    }
}

/// Publishes at least [`EACH`] messages, and continues until `is_over`. Returns their number.
async fn publish(node: &Node, is_over: &AtomicBool) -> u64 {
    let mut published = 0;
    while published < EACH || !is_over.load(Ordering::Relaxed) {
        for _ in 0..BURST {
            let message = draft("load", &published.to_string());
            node.publish(Instance::Events, &message).unwrap();
            published += 1;
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    published
}

/// Reads until each source has published its end. Panics unless every message of each source arrives in order.
async fn read_all(mut subscription: Subscription) -> BTreeMap<String, u64> {
    let (mut read, mut over) = (BTreeMap::new(), 0);
    while over < 3 {
        let delivery = next_delivery(&mut subscription).await;
        let Delivery::Message(envelope) = delivery else {
            panic!("{delivery:?} after {read:?}")
        };
        let next: &mut u64 = read.entry(envelope.reporting_node().to_owned()).or_default();
        if envelope.topic() == "over" {
            over += 1;
            continue;
        }
        assert_eq!(envelope.payload(), next.to_string().as_bytes(), "{envelope:?}");
        *next += 1;
    }
    read
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rotation_over_all_nodes_under_load_loses_nothing() {
    let lab = Lab::default();
    let nodes = lab.three_embedded().await;
    let all: Vec<&Node> = nodes.iter().collect();
    let mut readers = Vec::new();
    for node in &nodes {
        let (subscription, live) = node.subscribe(Instance::Events, [pattern("*")]).await.unwrap();
        assert_eq!(live.live, 3, "{live:?}");
        readers.push(tokio::spawn(read_all(subscription)));
    }
    let is_over = AtomicBool::new(false);
    let rotate = async {
        all_know(&all, &[lab.secret()]).await;
        for step in [&[lab.secret(), NEW][..], &[NEW, lab.secret()], &[NEW]] {
            for node in &nodes {
                let rotation = node.replace_secrets(&secrets(step)).unwrap();
                assert_eq!(rotation.signing, id(step[0]));
                assert_eq!(rotation.added, ids(&[NEW][..usize::from(step == [lab.secret(), NEW])]));
                assert_eq!(rotation.removed, ids(&[lab.secret()][..usize::from(step == [NEW])]));
                assert!(rotation.lacking.is_empty(), "{rotation:?}");
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
            all_know(&all, step).await;
        }
        is_over.store(true, Ordering::Relaxed);
    };
    let ((), a, b, c) = tokio::join!(
        rotate,
        publish(&nodes[0], &is_over),
        publish(&nodes[1], &is_over),
        publish(&nodes[2], &is_over)
    );
    for node in &nodes {
        node.publish(Instance::Events, &draft("over", "")).unwrap();
    }
    let published = BTreeMap::from([("a", a), ("b", b), ("c", c)].map(|(node, count)| (node.to_owned(), count)));
    for reader in readers {
        assert_eq!(reader.await.unwrap(), published);
    }

    // A node that starts with only the old secret is not authenticated.
    let [a, b, c] = nodes;
    c.shutdown().await;
    let refused = a.strangers();
    let c = lab.start("c", &[&a, &b]).await;
    until("it was refused", || a.strangers() > refused).await;
    assert_eq!(c.members().len(), 1);
    assert!(a.members().iter().all(|member| member.node != *c.id()));
    assert_eq!(a.keys().members[1].keys, None, "c is listed until it is forgotten");
    a.forget(c.id()).await.unwrap();
    all_know(&[&a, &b], &[NEW]).await;
}

#[tokio::test]
async fn a_removed_key_is_refused_at_once_and_the_new_one_delivers_all_messages() {
    let lab = Lab::default();
    let nodes = lab.two_embedded().await;
    let [a, b] = nodes.clone();
    let mut from_a = subscribe(&b, Instance::Alerts, "*").await;
    let mut from_b = subscribe(&a, Instance::Alerts, "*").await;
    a.publish(Instance::Alerts, &draft("t", "a1")).unwrap();
    assert_eq!(next_text(&mut from_a).await, "a1");
    let refused = a.strangers();

    // b does not have the new secret yet.
    let rotation = a.replace_secrets(&secrets(&[NEW])).unwrap();
    assert_eq!(rotation.lacking, [b.id().clone()]);
    let cut = |node: &Node| {
        let members = node.members();
        let mut others = members.iter().filter(|member| member.state != MemberState::Own);
        others.all(|member| !member.inbound && !member.outbound)
    };
    // Much sooner than a silent peer would be detected.
    until("the links are cut", || cut(&a) && cut(&b)).await;
    until("b is refused", || a.strangers() > refused).await;
    assert_eq!(a.keys().members[0].keys, None, "b no longer reports its keys");
    for text in ["a2", "a3"] {
        a.publish(Instance::Alerts, &draft("t", text)).unwrap();
    }
    b.publish(Instance::Alerts, &draft("t", "b1")).unwrap();
    for text in ["a1", "a2", "a3"] {
        assert_eq!(next_text(&mut from_b).await, text);
    }
    assert_eq!(next_text(&mut from_a).await, "b1", "b's own message");

    // The messages that b signed with the old key are signed again, because a no longer has that key.
    b.replace_secrets(&secrets(&[NEW])).unwrap();
    for text in ["a2", "a3"] {
        assert_eq!(next_text(&mut from_a).await, text);
    }
    assert_eq!(next_text(&mut from_b).await, "b1");
    wait_until_linked(&nodes).await;
    all_know(&[&a, &b], &[NEW]).await;
}

#[tokio::test]
async fn messages_signed_with_removed_keys_are_still_replayed() {
    let lab = Lab::default();
    let nodes = lab.two_embedded().await;
    let [a, b] = nodes.clone();
    for (step, text) in [
        (&[lab.secret()][..], "1"),
        (&[lab.secret(), NEW], "2"),
        (&[NEW, lab.secret()], "3"),
        (&[NEW], "4"),
    ] {
        for node in &nodes {
            node.replace_secrets(&secrets(step)).unwrap();
        }
        a.publish(Instance::Audit, &draft("t", text)).unwrap();
        all_know(&[&a, &b], step).await;
    }
    wait_until_linked(&nodes).await;
    let from = bellwether::ReplayFrom::Earliest;
    let (mut replayed, _) = b.subscribe_from(Instance::Audit, [pattern("*")], from).await.unwrap();
    for text in ["1", "2", "3", "4"] {
        assert_eq!(next_text(&mut replayed).await, text);
    }
}

#[tokio::test]
async fn invalid_secrets_change_nothing() {
    let lab = Lab::default();
    let a = lab.start("a", &[]).await;
    let refused = a.replace_secrets(&Secrets::default()).unwrap_err();
    assert!(matches!(refused, ReplaceSecretsError::Secret(_)), "{refused}");
    let keys = a.keys().keys;
    assert!(keys.iter().map(|key| key.id).eq(ids(&[lab.secret()])), "{keys:?}");
    let watched = a.internals().watch_key_ring().unwrap();
    let rotation = a.replace_secrets(&secrets(&[lab.secret()])).unwrap();
    assert!(rotation.added.is_empty() && rotation.removed.is_empty());
    assert!(watched.borrow().contains(id(lab.secret())));
    let alone = lab.without_secret("alone").start().await.unwrap();
    let refused = alone.replace_secrets(&secrets(&[lab.secret()])).unwrap_err();
    assert!(refused.to_string().contains("started without a secret"), "{refused}");
    assert_eq!(alone.keys(), bellwether::keys::Keys::default());
    assert!(alone.internals().watch_key_ring().is_none());
}
