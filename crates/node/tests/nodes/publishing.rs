//! Publishing once, with back-pressure, and with confirmation by peers.

use std::time::Duration;

use bellwether::publishing::{Attempt, Outcome, PublishConfirmedError, PublishWaitingError, Searched};
use bellwether::{Confirm, Confirmed, Delivery, Instance, Node, PublishError};
use bellwether_tests::deadline::{soon, until};
use bellwether_tests::embedded::*;

const LONG: Duration = Duration::from_secs(10);

/// Publishes a message on `audit` and waits for its confirmation.
async fn publish_confirmed(node: &Node, confirm: Confirm) -> Result<Confirmed, PublishConfirmedError> {
    let draft = draft("t", "x");
    node.publish_confirmed(Instance::Audit, &draft, confirm, LONG).await
}

#[tokio::test]
async fn a_waiting_publisher_overflows_no_small_buffer_on_any_node() {
    let lab = Lab::default();
    let small = |name| {
        let builder = lab.builder(name);
        builder.instance(Instance::Events, |events| events.queue_messages = 16)
    };
    let a = small("a").start().await.unwrap();
    let b = small("b").seed(address(&a)).start().await.unwrap();
    let [a, b] = linked([a, b]).await;
    let here = subscribe(&a, Instance::Events, "t").await;
    let there = subscribe(&b, Instance::Events, "t").await;
    let read = |mut subscription: bellwether::Subscription| {
        tokio::spawn(async move {
            for seq in 1..=2000 {
                assert_eq!(next_message(&mut subscription).await.seq(), seq);
                if seq % 50 == 0 {
                    tokio::time::sleep(Duration::from_millis(1)).await;
                }
            }
        })
    };
    let (here, there) = (read(here), read(there));
    for _ in 0..2000 {
        a.publish_waiting(Instance::Events, &draft("t", "x"), LONG)
            .await
            .unwrap();
    }
    here.await.unwrap();
    there.await.unwrap();
}

#[tokio::test]
async fn a_subscriber_that_never_reads_delays_a_waiting_publisher_only_briefly() {
    let lab = Lab::default();
    let a = lab
        .builder("a")
        .instance(Instance::Events, |events| events.queue_messages = 16);
    let a = a.start().await.unwrap();
    let _asleep = subscribe(&a, Instance::Events, "t").await;
    let short = Duration::from_millis(100);
    let refused = async {
        loop {
            if let Err(err) = a.publish_waiting(Instance::Events, &draft("t", "x"), short).await {
                return err;
            }
        }
    };
    let refused = soon("a message is refused", refused).await;
    assert!(
        matches!(refused, PublishWaitingError::NoRoom { waited } if waited == short),
        "{refused}"
    );
    for _ in 0..100 {
        a.publish_waiting(Instance::Events, &draft("t", "x"), LONG)
            .await
            .unwrap();
    }
}

#[tokio::test]
async fn a_confirmed_message_is_held_by_every_interested_peer() {
    let lab = Lab::default();
    let [a, b, c] = lab.three_embedded().await;
    let confirmed = publish_confirmed(&a, Confirm::All).await.unwrap();
    // There is no subscriber.
    assert!(confirmed.is_confirmed() && confirmed.peers.is_empty(), "{confirmed:?}");
    let mut at_b = subscribe(&b, Instance::Audit, "t").await;
    let _at_c = subscribe(&c, Instance::Audit, "other").await;
    let confirmed = publish_confirmed(&a, Confirm::All).await.unwrap();
    let outcomes = confirmed.peers.iter().map(|peer| (peer.node.as_str(), peer.outcome));
    assert!(outcomes.eq([("b", Outcome::Confirmed)]), "{confirmed:?}");
    let Some(Delivery::Message(held)) = at_b.try_next() else {
        panic!("confirmed, so it must be there")
    };
    assert_eq!(held.seq(), confirmed.id.seq);

    let before = a.counters(Instance::Audit).published.value();
    let refused = publish_confirmed(&a, Confirm::Peers(2)).await.unwrap_err();
    assert_eq!(
        refused.to_string(),
        "2 peers are to confirm, but 1 want messages on this topic now"
    );
    let after = a.counters(Instance::Audit).published.value();
    assert_eq!(after, before, "nothing was published");
    let local = publish_confirmed(&a, Confirm::Local).await.unwrap();
    assert!(local.is_confirmed() && local.peers.is_empty());
}

#[tokio::test]
async fn a_peer_that_stops_before_confirming_is_reported_as_lost() {
    let lab = Lab::default();
    let [a, b, _c] = lab.three_embedded().await;
    let _at_b = subscribe(&b, Instance::Audit, "t").await;
    b.shutdown().await;
    let confirmed = publish_confirmed(&a, Confirm::All).await.unwrap();
    // It has left, or is just leaving.
    let is_lost = confirmed.peers.iter().all(|peer| peer.outcome == Outcome::Lost);
    assert!(is_lost, "{confirmed:?}");
}

/// Goal: an instance on disk remembers messages with a key over a restart; one in memory knows that it does not.
#[tokio::test]
async fn a_key_counts_after_a_restart_if_its_instance_is_on_disk() {
    let lab = Lab::default();
    let start = async || lab.on_disk("a").start().await.unwrap();
    let mut keyed = draft("t", "x");
    keyed.headers.push("idempotency-key", "of the message").unwrap();
    let (key, first_sent) = (Some("of the request"), None);
    let attempts = [
        (keyed, Attempt::default()),
        (draft("t", "x"), Attempt { key, first_sent }),
    ];
    let a = start().await;
    let mut ids = Vec::new();
    for (draft, attempt) in &attempts {
        for instance in [Instance::Audit, Instance::Events] {
            let published = a.publish_once(instance, draft, *attempt).unwrap();
            assert!(!published.is_duplicate);
            ids.push(published.id);
        }
    }
    a.shutdown().await;
    let a = start().await;
    for ((draft, attempt), id) in attempts.iter().zip(ids.iter().step_by(2)) {
        let again = Attempt {
            first_sent: Some(Duration::from_secs(60)),
            ..*attempt
        };
        let publishing =
            a.internals()
                .publish_once_confirmed(Instance::Audit, draft, again, (Confirm::Local, LONG), &|_| {});
        let (confirmed, is_duplicate) = publishing.await.unwrap();
        assert_eq!((&confirmed.id, is_duplicate), (id, true));
        let unknown = a.publish_once(Instance::Events, draft, again);
        assert!(matches!(unknown, Err(PublishError::UnknownOutcome)), "{unknown:?}");
    }
    let new = Attempt {
        key: Some("never used"),
        first_sent: Some(Duration::from_secs(60)),
    };
    let published = a.publish_once(Instance::Audit, &draft("t", "x"), new);
    assert!(!published.unwrap().is_duplicate);
}

/// Goal: a node that may have lost its disk does not publish its earlier messages again. Other nodes may have it.
#[tokio::test]
async fn a_key_is_not_taken_for_new_after_the_disk_was_lost() {
    let lab = Lab::default();
    let start = async || {
        let a = lab.on_disk("a").instance(Instance::Audit, |audit| audit.copies = 1);
        a.start().await.unwrap()
    };
    let attempt = |first_sent| Attempt {
        key: Some("of the request"),
        first_sent,
    };
    let a = start().await;
    let first = a.publish_once(Instance::Audit, &draft("t", "x"), attempt(None));
    assert!(!first.unwrap().is_duplicate);
    a.shutdown().await;
    std::fs::remove_dir_all(lab.folder().join("a")).unwrap();
    let a = start().await;
    let again = attempt(Some(Duration::from_secs(60)));
    let unknown = a.publish_once(Instance::Audit, &draft("t", "x"), again);
    assert!(matches!(unknown, Err(PublishError::UnknownOutcome)), "{unknown:?}");
}

/// Goal: a message that a client has sent to another node before is found there. If that node is gone, and may have
/// published the message, its outcome is unknown.
#[tokio::test]
async fn an_earlier_attempt_at_another_node_is_found() {
    let lab = Lab::default();
    let [a, b, c] = lab.three_embedded().await;
    let message = draft("t", "x");
    let attempt = |key, first_sent| Attempt {
        key: Some(key),
        first_sent,
    };
    let search = async |node: &Node, key, first_sent| {
        let searching = node
            .internals()
            .search_elsewhere(Instance::Events, &message, attempt(key, first_sent), false);
        soon("an answer of the other nodes", searching).await
    };
    let publish = |key| {
        a.publish_once(Instance::Events, &message, attempt(key, None))
            .unwrap()
            .id
    };

    let under_way = search(&a, "one", None).await.unwrap();
    assert!(matches!(under_way, Searched::New(_)));
    let other = search(&b, "one", None).await;
    assert!(matches!(other, Err(PublishError::UnknownOutcome)), "{other:?}");
    let one = publish("one");
    drop(under_way);
    let found = search(&b, "one", None).await.unwrap();
    assert!(matches!(&found, Searched::Published(id) if *id == one), "{found:?}");

    // It was not searched, as the first attempt of the client package.
    let two = publish("two");
    let found = search(&b, "two", None).await.unwrap();
    assert!(matches!(&found, Searched::Published(id) if *id == two), "{found:?}");

    // Nothing is published with this key, and the others learn that.
    drop(search(&a, "three", None).await.unwrap());
    publish("four");
    a.shutdown().await;
    until("a has left", || b.members().len() == 2 && c.members().len() == 2).await;
    for (key, first_sent, is_unknown) in [
        ("one", None, true),
        ("three", None, false),
        ("four", Some(Duration::ZERO), true),
        ("five", None, false),
    ] {
        let searched = search(&b, key, first_sent).await;
        assert_eq!(
            matches!(searched, Err(PublishError::UnknownOutcome)),
            is_unknown,
            "{key}: {searched:?}"
        );
    }
}

/// Goal: a publisher that tries again at a node that has stopped learns that at once, and goes on at another one.
#[tokio::test]
async fn a_node_that_has_stopped_does_not_search_elsewhere() {
    let lab = Lab::default();
    let a = lab.start("a", &[]).await;
    a.shutdown().await;
    let (message, key) = (draft("t", "x"), Some("one"));
    let attempt = Attempt { key, first_sent: None };
    let searching = a
        .internals()
        .search_elsewhere(Instance::Events, &message, attempt, false);
    let refused = soon("a refusal", searching).await;
    assert!(matches!(refused, Err(PublishError::Closed)), "{refused:?}");
}

#[test]
fn the_example_runs() {
    crate::example::main().unwrap();
}
