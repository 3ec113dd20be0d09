mod budget;
mod queue_groups;

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use bellwether_message::Instance::Alerts;
use bellwether_message::views::ClientInfo;
use bellwether_message::{Batch, ContentType, DEFAULT_MAX_PAYLOAD_BYTES, Draft, Envelope, Head, Instance, Pattern};

use crate::Publisher;
use crate::{
    Attempt, BacklogExtent, Broker, Delivery, DropReason, Gap, GapCause, InstanceSettings, KEY_WINDOW, PublishError,
    Queues, SubscribeError, Subscription, Wakeups, samples,
};

fn broker() -> Broker {
    let settings = Instance::ALL.map(InstanceSettings::default_for);
    Broker::new("test", (*samples::source("a")).clone(), None, &settings)
}

fn draft(topic: &str) -> Draft {
    samples::draft(topic, b"{}")
}

fn pattern(text: &str) -> Pattern {
    Pattern::new(text).unwrap()
}

/// Subscribes to `alerts`.
fn subscribe(broker: &Broker, text: &str) -> Subscription {
    broker.subscribe(Alerts, [pattern(text)]).unwrap()
}

/// Publishes on `alerts`, and returns the seq.
fn publish(broker: &Broker, topic: &str) -> u64 {
    broker.publish(Alerts, &draft(topic)).unwrap().seq
}

/// Messages of another node on `alerts`.
fn remote(topic: &str, seqs: impl IntoIterator<Item = u64>) -> Batch {
    samples::batch("b", seqs, &draft(topic))
}

fn seqs(subscription: &mut Subscription) -> Vec<u64> {
    std::iter::from_fn(|| subscription.try_next())
        .map(|delivery| match delivery {
            Delivery::Message(envelope) => envelope.seq(),
            other => panic!("{other:?}"),
        })
        .collect()
}

#[test]
fn a_message_reaches_every_matching_subscription_of_its_instance_once() {
    let broker = broker();
    let mut exact = subscribe(&broker, "a:b");
    let mut twice = broker
        .subscribe(Alerts, [pattern("a:*"), pattern("+:b"), pattern("a:b")])
        .unwrap();
    let mut other_topic = subscribe(&broker, "a:c");
    let mut other_instance = broker.subscribe(Instance::Audit, [pattern("*")]).unwrap();
    publish(&broker, "a:b");
    assert_eq!(seqs(&mut exact), [1]);
    assert_eq!(seqs(&mut twice), [1]);
    assert_eq!(seqs(&mut other_topic), [] as [u64; 0]);
    assert_eq!(seqs(&mut other_instance), [] as [u64; 0]);
}

#[test]
fn seqs_have_no_holes_even_where_a_publish_is_refused() {
    let broker = broker();
    let mut all = subscribe(&broker, "*");
    publish(&broker, "a");
    let mut bad = draft("a");
    bad.event = "".into();
    assert!(matches!(broker.publish(Alerts, &bad), Err(PublishError::Draft(_))));
    let id = broker.publish(Alerts, &draft("a")).unwrap();
    assert_eq!(id.to_string(), "alerts/a/1/2");
    assert_eq!(seqs(&mut all), [1, 2]);
    assert_eq!(broker.counters(Alerts).dropped(DropReason::Refused).value(), 1);
}

#[test]
fn messages_published_together_end_with_one_that_is_refused() {
    let broker = broker();
    let mut all = subscribe(&broker, "*");
    publish(&broker, "a");
    let large = vec![0; DEFAULT_MAX_PAYLOAD_BYTES + 1];
    let mut payloads = [&b"1"[..], b"2", &large[..], b"3"].into_iter();
    let draft = draft("a");
    let (published, outcome) = broker.publish_many(
        Publisher::Answered,
        Alerts,
        &draft,
        &mut payloads,
        &mut Wakeups::default(),
    );
    assert_eq!(published, 2..4);
    assert!(matches!(outcome, Err(PublishError::Draft(_))), "{outcome:?}");
    let (published, outcome) = broker.publish_many(
        Publisher::Answered,
        Alerts,
        &draft,
        &mut payloads,
        &mut Wakeups::default(),
    );
    assert_eq!((published, outcome.is_ok()), (4..5, true));
    let received = std::iter::from_fn(|| all.try_next()).map(|delivery| match delivery {
        Delivery::Message(envelope) => (envelope.seq(), envelope.payload().to_vec()),
        other => panic!("{other:?}"),
    });
    let sent = [&b"{}"[..], b"1", b"2", b"3"].map(<[u8]>::to_vec);
    assert!(received.eq((1..).zip(sent)));
    let counters = broker.counters(Alerts);
    assert_eq!(counters.published.value(), 4);
    assert_eq!(counters.dropped(DropReason::Refused).value(), 1);
}

#[test]
fn messages_of_another_feed_are_published_without_the_fields_of_their_neighbours() {
    let mut full = draft("b")
        .text("full")
        .correlation_id("c")
        .causation_id("d")
        .reply_to("events/r");
    (full.event, full.schema_version) = ("other".into(), 7);
    full.originating_node = Some(samples::source("x").node.clone());
    full.headers.push("Trace", "17").unwrap();
    let drafts = [full.clone(), draft("a"), full, draft("a")];
    let stored = (11..)
        .zip(&drafts)
        .map(|(seq, draft)| samples::batch("b", [seq], draft));
    let stored = Vec::from_iter(stored.filter_map(|batch| batch.envelopes().next()));
    let broker = broker();
    let (mut all, mut some) = (subscribe(&broker, "*"), subscribe(&broker, "a"));
    let published = broker.publish_each(Alerts, &Vec::from_iter(&stored), |message, headers| {
        headers.push("Was", &message.seq().to_string()).unwrap();
    });
    assert_eq!((published, seqs(&mut some)), (1..5, vec![2, 4]));
    for (was, mut expected) in (11..).zip(drafts) {
        let Some(Delivery::Message(message)) = all.try_next() else {
            panic!("message {was} is missing")
        };
        expected.headers.push("Was", &was.to_string()).unwrap();
        let head = Head::new(&expected, message.seq(), message.source().epoch, message.timestamp());
        assert_eq!((message.head(), message.payload()), (head, &expected.payload[..]));
    }
}

#[test]
fn messages_published_together_reach_subscriptions_although_the_backlog_keeps_fewer() {
    let mut settings = Instance::ALL.map(InstanceSettings::default_for);
    settings[Alerts.index()].backlog_messages = 4;
    let broker = Broker::new("test", (*samples::source("a")).clone(), None, &settings);
    let mut all = subscribe(&broker, "*");
    let (published, _) = broker.publish_many(
        Publisher::Answered,
        Alerts,
        &draft("a"),
        std::iter::repeat_n(&b"{}"[..], 20),
        &mut Wakeups::default(),
    );
    assert!(published.eq(1..=20) && seqs(&mut all).into_iter().eq(1..=20));
    assert_eq!(broker.backlog_size(Alerts).0, 4);
}

#[test]
fn readers_of_messages_published_together_are_woken_after_the_last_part() {
    #[derive(Default)]
    struct Count(AtomicUsize);
    impl Wake for Count {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }
    let (broker, woken) = (broker(), Arc::new(Count::default()));
    let (mut all, link, waker) = (
        subscribe(&broker, "*"),
        broker.watch_feed(Alerts),
        Waker::from(woken.clone()),
    );
    link.clear();
    let (mut next, mut changed, mut context) = (pin!(all.next()), pin!(link.changed()), Context::from_waker(&waker));
    assert!(next.as_mut().poll(&mut context).is_pending() && changed.as_mut().poll(&mut context).is_pending());
    let mut wakeups = Wakeups::default();
    for _ in 0..3 {
        let (_, outcome) = broker.publish_many(
            Publisher::Answered,
            Alerts,
            &draft("a"),
            [&b"{}"[..]].into_iter(),
            &mut wakeups,
        );
        outcome.unwrap();
    }
    assert_eq!(woken.0.load(Ordering::Relaxed), 0);
    drop(wakeups);
    assert_eq!(woken.0.load(Ordering::Relaxed), 2);
}

#[test]
fn dropping_a_subscription_withdraws_its_interest() {
    let broker = broker();
    let one = subscribe(&broker, "a");
    let two = subscribe(&broker, "a");
    assert_eq!(broker.interest().entries().count(), 1);
    drop(one);
    assert_eq!(broker.interest().entries().count(), 1);
    drop(two);
    assert_eq!(broker.interest().entries().count(), 0);
    assert_eq!(*broker.interest_version().borrow(), 2);
    assert!(broker.subscriptions(Alerts).is_empty());
}

#[test]
fn queues_are_those_of_all_subscriptions_of_the_instance() {
    let broker = broker();
    assert_eq!(broker.queues(Alerts), Queues::default());
    let mut one = subscribe(&broker, "a");
    let _same = subscribe(&broker, "a");
    let _all = subscribe(&broker, "*");
    let _elsewhere = broker.subscribe(Instance::Audit, [pattern("*")]).unwrap();
    for topic in ["a", "a", "b"] {
        publish(&broker, topic);
    }
    assert_eq!(seqs(&mut one), [1, 2]);
    let expected = Queues {
        subscriptions: 3,
        messages: 5,
        deepest: 3,
        fullest_percent: 0,
    };
    assert_eq!(broker.queues(Alerts), expected);
}

#[test]
fn a_queue_is_as_full_as_its_messages_or_its_bytes() {
    let broker = broker();
    let settings = broker.settings(Alerts);
    let _idle = subscribe(&broker, "*");
    let large = draft("a").payload(ContentType::Bytes, vec![0; settings.max_payload_bytes]);
    let half = settings.queue_bytes / settings.max_payload_bytes / 2;
    for _ in 0..half {
        broker.publish(Alerts, &large).unwrap();
    }
    let queues = broker.queues(Alerts);
    assert_eq!(queues.messages, half);
    assert!((50..55).contains(&queues.fullest_percent), "{queues:?}");
}

#[test]
fn the_client_that_reads_too_slowly_is_known() {
    let broker = broker();
    let settings = InstanceSettings {
        queue_messages: 4,
        ..broker.settings(Alerts)
    };
    broker.change_settings(Alerts, settings);
    let client = Arc::new(ClientInfo {
        user: "web".to_owned(),
        ..ClientInfo::default()
    });
    let of_client = broker.for_client(Some(client.clone()));
    let mut slow = of_client.subscribe(Alerts, [pattern("*")]).unwrap();
    for _ in 0..5 {
        publish(&broker, "a");
    }
    let listed = broker.subscriptions(Alerts);
    assert_eq!(
        (listed[0].full_percent, listed[0].client.as_ref()),
        (100, Some(&client))
    );
    assert_eq!(broker.last_slow_client(Alerts), None, "it has not read the gap yet");
    assert!(matches!(slow.try_next(), Some(Delivery::Gap(_))));
    assert_eq!(broker.last_slow_client(Alerts), Some(client));
}

#[test]
fn a_source_has_confirmed_all_once_no_pattern_is_left() {
    let broker = broker();
    let slot = broker.attach(samples::source("b"), false);
    let all = |slot| broker.has_confirmed_all(slot, Alerts);
    assert!(all(Some(slot)) && all(None), "there are no patterns");
    let _wide = subscribe(&broker, "a:*");
    let exact = subscribe(&broker, "b");
    assert!(!all(Some(slot)) && !all(None));
    let entries: Vec<_> = broker.interest().entries().collect();
    let wide = entries.iter().find(|entry| entry.pattern.as_str() == "a:*").unwrap();
    assert!(broker.confirm(slot, Alerts, &wide.pattern, wide.added, 1));
    assert!(!all(Some(slot)), "one pattern is unconfirmed");
    drop(exact);
    assert!(all(Some(slot)) && !all(None));
}

#[test]
fn two_spellings_of_one_pattern_live_side_by_side() {
    let broker = broker();
    let star = subscribe(&broker, "a:*:b");
    let mut plus = subscribe(&broker, "a:+:b");
    drop(star);
    publish(&broker, "a:x:b");
    assert_eq!(seqs(&mut plus), [1]);
}

#[test]
fn messages_of_another_source_are_delivered_from_the_confirmed_seq() {
    let broker = broker();
    let slot = broker.attach(samples::source("b"), false);
    let mut wide = subscribe(&broker, "a:*");
    let added = broker.interest().entries().next().unwrap().added;
    broker.deliver(slot, Alerts, &remote("a:b", [1, 2]));
    assert!(!wide.is_confirmed_by(slot));
    assert!(
        !broker.confirm(slot, Alerts, &pattern("a:*"), added + 1, 1),
        "another entry's confirmation"
    );
    assert!(broker.confirm(slot, Alerts, &pattern("a:*"), added, 4));
    assert!(wide.is_confirmed_by(slot));
    broker.deliver(slot, Alerts, &remote("a:b", [3, 4, 5]));
    assert_eq!(seqs(&mut wide), [4, 5]);
    let mut same = subscribe(&broker, "a:*");
    assert!(same.is_confirmed_by(slot), "an equal subscription is live at once");
    broker.deliver(slot, Alerts, &remote("a:b", [6]));
    assert_eq!(seqs(&mut same), [6]);
    broker.detach(slot);
    broker.deliver(slot, Alerts, &remote("a:b", [7]));
    assert_eq!(seqs(&mut same), [] as [u64; 0]);
}

#[test]
fn a_new_source_is_delivered_from_its_first_message() {
    let broker = broker();
    let mut before = subscribe(&broker, "*");
    let slot = broker.attach(samples::source("b"), true);
    let mut after = subscribe(&broker, "a");
    assert_eq!(broker.live_from(slot, Alerts, &pattern("*")), Some(1));
    assert_eq!(broker.live_from(slot, Alerts, &pattern("a")), None);
    broker.deliver(slot, Alerts, &remote("a", [1]));
    assert_eq!(seqs(&mut before), [1]);
    assert_eq!(seqs(&mut after), [] as [u64; 0]);
}

#[test]
fn a_link_gap_is_reported_from_where_the_subscription_was_live() {
    let broker = broker();
    let slot = broker.attach(samples::source("b"), false);
    let mut live = subscribe(&broker, "*");
    let mut later = subscribe(&broker, "a");
    let added: Vec<u64> = broker.interest().entries().map(|entry| entry.added).collect();
    broker.confirm(slot, Alerts, &pattern("*"), added[0], 5);
    broker.confirm(slot, Alerts, &pattern("a"), added[1], 20);
    let gap = Gap::up_to(samples::source("b"), Alerts, 3, 9, GapCause::LinkOverrun);
    broker.deliver_gap(slot, &gap);
    assert!(matches!(live.try_next(), Some(Delivery::Gap(gap)) if (gap.first, gap.last, gap.count) == (5, 9, 5)));
    assert!(later.try_next().is_none());
}

#[test]
fn reading_a_feed_returns_its_oldest_retained_seq() {
    let broker = broker();
    for _ in 0..3 {
        publish(&broker, "a");
    }
    let mut out = Vec::new();
    let read = broker.read_feed(Alerts, 2, 10, &mut out);
    assert_eq!((read.oldest, read.head), (1, 3));
    assert_eq!(out.iter().map(Envelope::seq).collect::<Vec<_>>(), [2, 3]);
    broker.tick(Duration::from_secs(7200));
    out.clear();
    assert_eq!(
        broker.read_feed(Alerts, 2, 10, &mut out),
        BacklogExtent { oldest: 4, head: 3 }
    );
    assert!(out.is_empty());
}

#[tokio::test]
async fn a_waiting_subscriber_is_woken_and_ends_with_the_node() {
    let broker = broker();
    let mut subscription = subscribe(&broker, "*");
    let reader = tokio::spawn(async move {
        let (mut messages, mut ends) = (0, Vec::new());
        while let Some(delivery) = subscription.next().await {
            match delivery {
                Delivery::Message(_) => messages += 1,
                Delivery::EpochEnded(ended) => ends.push((messages, ended.last_seq, ended.tail_unknown)),
                other => panic!("{other:?}"),
            }
        }
        ends
    });
    tokio::task::yield_now().await;
    for _ in 0..1000 {
        publish(&broker, "t");
    }
    tokio::task::yield_now().await;
    broker.end_subscriptions();
    broker.end_subscriptions();
    assert_eq!(reader.await.unwrap(), [(1000, 1000, false)]);
    let published = broker.publish(Alerts, &draft("t"));
    assert!(matches!(published, Err(PublishError::Closed)));
    let subscribed = broker.subscribe(Alerts, [pattern("t")]);
    assert!(matches!(subscribed, Err(SubscribeError::Closed)));
}

#[test]
fn after_publishes_are_refused_earlier_messages_are_delivered() {
    let broker = broker();
    let mut subscription = subscribe(&broker, "*");
    publish(&broker, "t");
    broker.refuse_publishes_in(Instance::Audit);
    publish(&broker, "t");
    broker.refuse_publishes();
    for instance in Instance::ALL {
        let refused = broker.publish(instance, &draft("t"));
        assert!(matches!(refused, Err(PublishError::Closed)), "{instance}");
    }
    assert_eq!(seqs(&mut subscription), [1, 2]);
}

#[tokio::test]
async fn an_interrupted_subscriber_gets_no_end_of_the_feed() {
    let broker = broker();
    let mut subscription = subscribe(&broker, "*");
    publish(&broker, "t");
    broker.interrupt_subscriptions();
    assert!(matches!(subscription.next().await, Some(Delivery::Message(_))));
    assert!(subscription.next().await.is_none());
}

#[tokio::test]
async fn a_feed_watch_sees_what_is_published_after_it_was_cleared() {
    let broker = broker();
    let watch = broker.watch_feed(Alerts);
    publish(&broker, "t");
    watch.changed().await;
    watch.clear();
    let changed = tokio::time::timeout(Duration::from_millis(10), watch.changed()).await;
    assert!(changed.is_err());
    publish(&broker, "t");
    watch.changed().await;
}

#[tokio::test]
async fn a_topic_watch_sleeps_until_a_message_matches_and_knows_where() {
    let broker = broker();
    let publish_others = || {
        for _ in 0..50 {
            publish(&broker, "x:y");
        }
    };
    publish(&broker, "a");
    let watch = broker.watch_topics(Alerts, &[pattern("a"), pattern("+"), pattern("b:*")]);
    assert_eq!(watch.next_match(1), 1..2, "nothing is known about earlier messages");
    publish_others();
    let changed = tokio::time::timeout(Duration::from_millis(10), watch.changed()).await;
    assert!(changed.is_err());
    assert_eq!(watch.next_match(2), 52..52);

    // Messages with few others between them are read together.
    for topic in ["a", "x:y", "b:1"] {
        publish(&broker, topic);
    }
    publish_others();
    assert_eq!(publish(&broker, "a"), 105);
    watch.changed().await;
    watch.clear();
    let found = [2, 53, 55, 106].map(|seq| watch.next_match(seq));
    assert_eq!(found, [52..55, 53..55, 105..106, 106..106]);
    let changed = tokio::time::timeout(Duration::from_millis(10), watch.changed()).await;
    assert!(changed.is_err());
    publish(&broker, "a");
    watch.changed().await;

    watch.set_patterns(&[pattern("x:*")]);
    assert_eq!(watch.next_match(2), 2..107);
    publish(&broker, "a");
    assert_eq!(watch.next_match(107), 108..108);
    publish(&broker, "x:y");
    assert_eq!(watch.next_match(107), 108..109);
}

#[test]
fn changed_settings_apply_at_once_to_queued_and_new_messages() {
    let broker = broker();
    let settings = |messages: usize, payload: usize| InstanceSettings {
        queue_messages: messages,
        backlog_messages: messages,
        max_payload_bytes: payload,
        ..InstanceSettings::default_for(Alerts)
    };
    let mut slow = subscribe(&broker, "t");
    (1..=6).for_each(|seq| assert_eq!(publish(&broker, "t"), seq));

    broker.change_settings(Alerts, settings(4, 2));
    assert_eq!(broker.settings(Alerts), settings(4, 2));
    assert_eq!(broker.backlog_size(Alerts).0, 4);
    assert!(matches!(slow.try_next(), Some(Delivery::Gap(gap)) if (gap.count, gap.exact) == (2, true)));
    assert_eq!(seqs(&mut slow), [3, 4, 5, 6]);
    assert_eq!(broker.counters(Alerts).dropped(DropReason::SlowSubscriber).value(), 2);

    // The existing subscription's buffer has grown too.
    broker.change_settings(Alerts, settings(6, 2));
    (7..=12).for_each(|seq| assert_eq!(publish(&broker, "t"), seq));
    assert_eq!(seqs(&mut slow), [7, 8, 9, 10, 11, 12]);
    assert_eq!(broker.backlog_size(Alerts).0, 6);

    broker.change_settings(Alerts, settings(6, 1));
    let refused = broker.publish(Alerts, &draft("t"));
    assert!(matches!(refused, Err(PublishError::Draft(_))), "`{{}}` has two bytes");
    assert_eq!(broker.max_payload_bytes(Alerts), 1);
    let other = broker.publish(Instance::Audit, &draft("t"));
    assert_eq!(other.unwrap().seq, 1, "other instances are unchanged");
}

#[test]
fn a_message_is_refused_if_its_publisher_has_not_seen_the_last_one_on_its_topic() {
    let broker = broker();
    publish(&broker, "a");
    let seen = broker.head(Alerts);
    publish(&broker, "b");
    assert!(broker.publish_after(Alerts, &draft("a"), seen).is_ok());
    let refused = broker.publish_after(Alerts, &draft("a"), seen);
    let refused = refused.or_else(|not_published| not_published.into_id().map(|id| id.seq));
    assert!(matches!(refused, Err(PublishError::Overtaken)), "{refused:?}");
    assert_eq!(broker.head(Alerts), 3);
}

#[test]
fn a_message_with_the_same_key_is_published_once_on_a_topic() {
    let broker = broker();
    let keyed = |topic, key: &str| {
        let mut draft = draft(topic);
        draft.headers.push("Idempotency-Key", key).unwrap();
        draft
    };
    let publish = |draft: &Draft, attempt| match broker.publish_once(Publisher::Answered, Alerts, draft, attempt) {
        Ok(seq) => (seq, false),
        Err(not_published) => (not_published.into_id().unwrap().seq, true),
    };
    let first = Attempt::default();
    let of_request = Attempt {
        key: Some("k"),
        first_sent: None,
    };
    assert_eq!(publish(&keyed("a", "k"), first), (1, false));
    assert_eq!(publish(&keyed("a", "k"), first), (1, true));
    assert_eq!(publish(&draft("a"), of_request), (1, true));
    assert_eq!(publish(&keyed("a", "other"), of_request), (2, false));
    assert_eq!(publish(&keyed("b", "k"), first), (3, false));
    assert_eq!(publish(&draft("a"), first), (4, false));
    let before = broker.published_before(Alerts, "b", of_request).unwrap();
    assert_eq!(before.unwrap().seq, 3);
    assert_eq!(broker.counters(Alerts).published.value(), 4);

    let again = Attempt {
        first_sent: Some(Duration::from_secs(3)),
        ..of_request
    };
    assert_eq!(publish(&draft("a"), again), (1, true));
    let unknown = broker.publish_once(Publisher::Answered, Alerts, &draft("new"), again);
    let unknown = unknown.or_else(|not_published| not_published.into_id().map(|id| id.seq));
    assert!(matches!(unknown, Err(PublishError::UnknownOutcome)), "{unknown:?}");
    broker.tick(Duration::from_secs(10));
    assert_eq!(publish(&draft("new"), again), (5, false));
    broker.tick(KEY_WINDOW + Duration::from_secs(1));
    assert_eq!(publish(&draft("a"), of_request), (6, false));
}
