use std::collections::VecDeque;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bellwether_broker::{Delivery, EpochEnded, Live};
use bellwether_message::{Draft, Instance, Pattern, Source, SubscriptionScope, Topic};
use tokio::sync::{mpsc, oneshot};

use super::live_on_some::LeftOut;
use super::replay::{Handover, Item};
use super::{FeedPosition, ReplayFrom, Subscription, subscribe};
use crate::supervisor::Supervisor;
use crate::testing::{broker, source};

const INSTANCE: Instance = Instance::Events;

fn handover(subscription: bellwether_broker::Subscription, left_out: Vec<LeftOut>) -> Handover {
    let live = Live {
        instance: INSTANCE,
        replayed: 0,
        incomplete: Vec::new(),
    };
    Handover {
        live: Some(live),
        subscription,
        left_out,
        ahead: Vec::new(),
        cut: Vec::new(),
        read: Vec::new(),
    }
}

/// Deliveries, as short texts, of a subscription after a replay that reports the end of `ended`, with five messages
/// that the node itself publishes in `epoch`.
async fn after_handover(
    epoch: u64,
    ended: Option<Arc<Source>>,
    delivered: Vec<(Arc<Source>, u64)>,
    ahead: Vec<(Arc<Source>, u64)>,
) -> Vec<String> {
    let (broker, patterns) = (broker(&source("a", epoch), None), [Pattern::new("t").unwrap()]);
    let (items, inbox) = mpsc::channel(2);
    let mut subscription = Subscription::replaying((INSTANCE, SubscriptionScope::Mesh), patterns.to_vec(), inbox);
    subscription.extras.delivered = delivered.into();
    let live = broker.subscribe(INSTANCE, patterns).unwrap();
    let handover = Handover {
        ahead,
        ..handover(live, Vec::new())
    };
    if let Some(source) = ended {
        let ended = EpochEnded {
            source,
            instance: INSTANCE,
            last_seq: 9,
            tail_unknown: true,
        };
        let item = Item::Delivery(Delivery::EpochEnded(ended), Box::default());
        items.send(item).await.unwrap();
    }
    items.send(Item::Live(Box::new(handover))).await.unwrap();
    for _ in 0..5 {
        let draft = Draft::new(Topic::new("t").unwrap(), "e").text("x");
        broker.publish(INSTANCE, &draft).unwrap();
    }
    read_all(&mut subscription)
}

/// Returns all deliveries that are ready, as short texts.
fn read_all(subscription: &mut Subscription) -> Vec<String> {
    let text = |delivery| match delivery {
        Delivery::Message(envelope) => format!("{}", envelope.seq()),
        Delivery::EpochEnded(ended) => format!("ended {} {}", ended.source.epoch, ended.last_seq),
        Delivery::Live(_) => "live".to_owned(),
        other => panic!("{other:?}"),
    };
    std::iter::from_fn(|| subscription.try_next()).map(text).collect()
}

/// The node itself stands for one that did not answer: all messages here are its own.
#[tokio::test]
async fn messages_of_a_silent_node_are_left_out_until_the_earlier_ones_were_replayed() {
    let own = source("a", 1);
    let (broker, patterns) = (broker(&own, None), [Pattern::new("t").unwrap()]);
    let publish = || {
        let draft = Draft::new(Topic::new("t").unwrap(), "e").text("x");
        broker.publish(INSTANCE, &draft).unwrap();
    };
    let (items, inbox) = mpsc::channel(2);
    let mut subscription = Subscription::replaying((INSTANCE, SubscriptionScope::Mesh), patterns.to_vec(), inbox);
    let live = broker.subscribe(INSTANCE, patterns).unwrap();
    let left_out = vec![LeftOut::new(own.node.clone(), None)];
    items
        .send(Item::Live(Box::new(handover(live, left_out))))
        .await
        .unwrap();
    (0..3).for_each(|_| publish());
    assert_eq!(read_all(&mut subscription), ["live"]);
    assert!(
        subscription.positions().is_empty(),
        "a resume begins with the earlier messages"
    );

    // It is back: from here on its live messages wait.
    let (reply, mut paused) = oneshot::channel();
    items.send(Item::Pause(reply)).await.unwrap();
    assert_eq!(read_all(&mut subscription), [""; 0]);
    let paused = paused.try_recv().unwrap();
    assert_eq!(paused.left_out[0].last_of(&own), Some(3));
    publish();
    assert_eq!(read_all(&mut subscription), [""; 0]);
    let rest = Handover {
        ahead: vec![(own, 3)],
        ..handover(paused.live, Vec::new())
    };
    items.send(Item::Live(Box::new(rest))).await.unwrap();
    assert_eq!(read_all(&mut subscription), ["live", "4"]);
}

#[tokio::test]
async fn messages_replayed_ahead_of_the_link_are_not_delivered_twice() {
    let ahead = vec![(source("a", 1), 3)];
    let deliveries = after_handover(1, None, Vec::new(), ahead).await;
    assert_eq!(deliveries, ["live", "4", "5"]);
}

#[tokio::test]
async fn the_end_of_the_old_epoch_precedes_messages_of_a_newer_one() {
    let delivered = vec![(source("a", 1), 7), (source("b", 1), 9)];
    let deliveries = after_handover(2, None, delivered.clone(), Vec::new()).await;
    assert_eq!(deliveries, ["live", "ended 1 7", "1", "2", "3", "4", "5"]);
    let deliveries = after_handover(2, Some(source("a", 1)), delivered, Vec::new()).await;
    assert_eq!(deliveries, ["ended 1 9", "live", "1", "2", "3", "4", "5"], "once");
}

/// The node itself stands for one whose end is known where the position was taken, and not yet here.
#[tokio::test]
async fn a_feed_that_was_read_to_its_end_is_not_repeated_where_the_end_is_not_known_yet() {
    let broker = broker(&source("a", 1), None);
    for _ in 0..5 {
        let draft = Draft::new(Topic::new("t").unwrap(), "e").text("x");
        broker.publish(INSTANCE, &draft).unwrap();
    }
    let position = |(epoch, seq)| FeedPosition {
        instance: INSTANCE,
        source: source("a", epoch),
        seq,
    };
    let from = ReplayFrom::Resume([(1, 5), (2, 0)].map(position).into());
    let (supervisor, patterns) = (Supervisor::default(), vec![Pattern::new("t").unwrap()]);
    let subscribed = subscribe(&broker, None, &supervisor, INSTANCE, patterns, None, from);
    let first = subscribed.await.unwrap().next().await;
    assert!(
        matches!(&first, Some(Delivery::Live(live)) if live.replayed == 0 && live.incomplete.is_empty()),
        "{first:?}"
    );
}

#[test]
fn deliveries_that_are_taken_together_are_complete_and_in_order() {
    let (broker, patterns) = (broker(&source("a", 1), None), [Pattern::new("t").unwrap()]);
    let mut subscription = Subscription::from(broker.subscribe(INSTANCE, patterns).unwrap());
    for _ in 0..300 {
        let draft = Draft::new(Topic::new("t").unwrap(), "e").text("x");
        broker.publish(INSTANCE, &draft).unwrap();
    }
    let (mut taken, mut calls) = (VecDeque::new(), 0);
    let mut context = Context::from_waker(Waker::noop());
    while subscription.poll_many(&mut context, usize::MAX, &mut taken) == Poll::Ready(true) {
        calls += 1;
    }
    let seqs = taken.iter().map(|delivery| match delivery {
        Delivery::Message(envelope) => envelope.seq(),
        other => panic!("{other:?}"),
    });
    assert!(seqs.eq(1..=300));
    assert!(calls < 10, "{calls} calls");
}
