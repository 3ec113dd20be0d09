//! Adds the messages that are published on the topics of a stream.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bellwether_broker::{Consumer, Delivery, GapCause, SubscribeError};
use bellwether_mesh::{CompleteSubscription, Received, ReplayFrom, on_disk, subscribe};
use bellwether_message::planted::{Planted, is_planted};
use bellwether_message::{Envelope, Headers, MAX_HEADERS_BYTES, NodeId, Pattern, Timestamp};
use tokio::time::sleep;

use super::bridging::PAUSE;
use super::missed::Missed;
use crate::log::{Answered, Phase, StoredPosition, Stream, Waiting};
use crate::requests::{APPENDED_AS, Append, MISSED_BEFORE, ORIGIN, RESERVED_HEADERS, STREAM_VERSION, UNCHECKED};
use crate::rules::{Expect, KEY_WINDOW, StreamName};

/// How far the clocks of two nodes usually differ, at most.
pub const CLOCKS_DIFFER: Duration = Duration::from_secs(1);

/// Adds the messages that are published on the topics of the stream.
pub(super) async fn capture(stream: &Arc<Stream>) {
    let instance = stream.settings().instance;
    let (first, since) = first_start(stream);
    let node = &stream.node;
    // After a change of the patterns, this holds the former patterns and the time of the change, until the new
    // subscription is live. Messages that were published on the added topics before that time are not captured.
    let mut earlier: Option<(Vec<Pattern>, Timestamp)> = None;
    let mut missed = Missed::default();
    loop {
        let (progress, log) = (stream.bridge.progress(), stream.log.clone());
        let has_position = progress.has_position();
        let captured = match has_position {
            false if first == ReplayFrom::Live => Vec::new(),
            true if stream.bridge.has_subscribed.load(Ordering::Relaxed) => progress.positions(instance),
            _ => match on_disk(&*node.disk, move || progress.behind(&log, instance)).await {
                Ok(positions) => positions,
                Err(err) => {
                    tracing::error!(stream = %stream.name(), %err, "the end of a stream cannot be read: messages on its topics are added after the next start");
                    return;
                }
            },
        };
        let (from, skipped) = match has_position {
            true => (ReplayFrom::Resume(captured), Vec::new()),
            false => (first.clone(), captured),
        };
        tracing::debug!(stream = %stream.name(), ?from, "a stream reads its topics");
        let patterns = stream.settings().patterns.clone();
        let id = stream.copying.definition.borrow().id;
        let from_spools = Consumer::stream(stream.name().as_str(), id).request();
        let subscribed = subscribe(
            &node.broker,
            node.mesh.as_ref(),
            &node.supervisor,
            instance,
            patterns.iter().cloned().chain([from_spools]).collect(),
            None,
            from.clone(),
        );
        let subscription = match subscribed.await {
            Ok(subscription) => subscription,
            Err(SubscribeError::Closed) => return,
            Err(err) => {
                tracing::warn!(stream = %stream.name(), %err, "a stream cannot receive the messages on its topics");
                sleep(PAUSE).await;
                continue;
            }
        };
        let (nodes, is_on_disk) = (
            (&**node.broker.source(), node.mesh.as_ref()),
            node.broker.store(instance).is_some(),
        );
        let subscription =
            CompleteSubscription::new(subscription, nodes, (&from, since), is_on_disk).skipping(&skipped);
        note_position(stream, &subscription);
        stream.bridge.has_subscribed.store(true, Ordering::Relaxed);
        stream.bridge.is_needed.notify_one();
        if !read_topics(stream, subscription, &patterns, &mut earlier, &mut missed).await {
            return;
        }
        if stream.settings().patterns != patterns && earlier.is_none() {
            let changed_at = *stream.bridge.settings.borrow();
            earlier = Some((patterns, changed_at));
        }
    }
}

/// Where the topics are read while the stream has no positions, and the time from which their messages belong to it.
fn first_start(stream: &Stream) -> (ReplayFrom, Timestamp) {
    let (node, captures_from) = (&stream.node, stream.settings().additions.captures_from);
    let now = node.broker.timestamp();
    let since = *(stream.bridge.progress.lock().since).get_or_insert(captures_from.unwrap_or(now));
    let definition = stream.copying.definition.borrow();
    let is_first_home = definition.earlier_homes.iter().all(|(home, _)| home == node.own());
    let is_of_this_epoch = (now.before(node.uptime())..=now).contains(&since);
    let from = match captures_from {
        Some(_) => ReplayFrom::Earliest,
        // The creation waits for this subscription, so the clocks of the publishers do not matter.
        None if is_first_home && is_of_this_epoch => ReplayFrom::Live,
        // A home has ended before its first positions were stored or copied.
        None => ReplayFrom::Time(since),
    };
    (from, since)
}

/// Adds messages until the stream has other patterns, or has read too slowly. Returns false once it has ended, or
/// everything is captured before the node stops.
async fn read_topics(
    stream: &Arc<Stream>,
    mut subscription: CompleteSubscription,
    patterns: &[Pattern],
    earlier: &mut Option<(Vec<Pattern>, Timestamp)>,
    missed: &mut Missed,
) -> bool {
    let mut changes = stream.bridge.settings.subscribe();
    let mut state = stream.bridge.state.subscribe();
    let mut is_finishing = false;
    loop {
        let received = tokio::select! {
            biased;
            received = subscription.receive() => received,
            _ = changes.changed() => match stream.settings().patterns == patterns {
                true => continue,
                false => return true,
            },
            _ = state.wait_for(|state| *state >= Phase::Finishing) => {
                if std::mem::replace(&mut is_finishing, true) {
                    return false;
                }
                subscription.finish();
                continue;
            }
        };
        let deliveries = match received {
            Received::Deliveries(deliveries) => deliveries,
            Received::Behind => return true,
            Received::Ended => return false,
        };
        let (mut messages, mut has_caught_up) = (Vec::new(), false);
        for delivery in deliveries {
            match delivery {
                Delivery::Message(message) => {
                    let is_wanted = earlier.as_ref().is_none_or(|(patterns, changed_at)| {
                        let is_new = changed_at.since(message.timestamp()) <= CLOCKS_DIFFER;
                        is_new || patterns.iter().any(|pattern| pattern.receives(message.topic()))
                    });
                    if is_wanted {
                        if missed.has_gaps() && appended_as(&message).is_none() {
                            missed.on_message(&message);
                        }
                        messages.push(message);
                    }
                }
                // The count of a gap may include messages on other topics, and appended messages, which the stream has.
                Delivery::Gap(gap) if matches!(gap.cause, GapCause::Unreachable | GapCause::Restarted) => {
                    tracing::info!(
                        stream = %stream.name(), node = %gap.source.node, count = gap.count, cause = %gap.cause,
                        "a stream has not read the last messages of a node: if any belong in it, they follow when that node answers"
                    );
                }
                Delivery::Gap(gap) => {
                    // The gaps of a spool have this cause. Other gaps may be of other topics only.
                    if gap.cause == GapCause::Storage {
                        missed.on_gap(&gap);
                    }
                    tracing::warn!(
                        stream = %stream.name(), node = %gap.source.node, count = gap.count, cause = %gap.cause,
                        "messages were lost before a stream read them: those that were published on its topics are not in it"
                    );
                }
                Delivery::Live(live) if live.incomplete.is_empty() => (has_caught_up, *earlier) = (true, None),
                _ => {}
            }
        }
        if is_planted(Planted::PositionBeforeMessages) {
            note_position(stream, &subscription);
            stream.bridge.is_needed.notify_one();
        }
        if !add_captured(stream, &messages, missed).await {
            return false;
        }
        if has_caught_up {
            stream.bridge.has_caught_up.send_replace(true);
        }
        note_position(stream, &subscription);
    }
}

/// Adds published messages to the stream, and waits until they are on disk. Returns false if the stream has ended.
async fn add_captured(stream: &Arc<Stream>, messages: &[Envelope], missed: &mut Missed) -> bool {
    let settings = stream.settings();
    let (mut others, mut homes) = (Vec::with_capacity(messages.len()), BTreeMap::new());
    // Whether this bridge has itself published a message is checked first: that needs no headers, and in most
    // streams it is true of all messages.
    let is_own =
        |message: &Envelope| message.source() == stream.node.broker.source() && stream.bridge.has_published(message);
    for message in messages
        .iter()
        .filter(|message| !is_own(message) && settings.has_topic(message.topic()))
    {
        let is_unchecked = || message.head().headers().get(UNCHECKED).is_some();
        if !message.has_headers() || !(is_unchecked() || is_appended(stream, message, &mut homes).await) {
            others.push(message);
        }
    }
    let others = others.into_iter();
    let (from, created_at) = (
        settings.additions.captures_from,
        stream.copying.definition.borrow().created_at,
    );
    let in_time = others.filter(|message| from.is_none_or(|from| message.timestamp() >= from));
    let published = in_time.map(|message| {
        let mut append = captured(message, missed.before(message).as_deref());
        // Messages that the nodes have retained arrive within seconds, even if days lay between two with the same
        // idempotency key. Old messages lose their key, or the second would be dropped as a duplicate.
        append
            .key
            .take_if(|_| from.is_some() && created_at.since(message.timestamp()) > KEY_WINDOW);
        append
    });
    let published = published.collect();
    missed.on_added();
    add_all(stream, published).await
}

/// Whether a home has published a message because it was appended: to this stream, or to one that had the topic on the
/// other side of a partition. Its conditions were checked there, and must not be passed by. A program that forwards
/// messages sends the same header. `homes` has what nodes have answered.
async fn is_appended(stream: &Stream, message: &Envelope, homes: &mut BTreeMap<(NodeId, StreamName), bool>) -> bool {
    let Some((name, number)) = appended_as(message) else {
        return false;
    };
    let (source, is_own_name) = (message.source(), name == stream.name());
    if source == stream.node.broker.source() && is_own_name {
        // The stream may have moved away and back. Then this node has published the message when it was the home
        // before.
        let definition = stream.copying.definition.borrow();
        let mut earlier = definition.earlier_homes.iter();
        return earlier.any(|(node, last)| *node == source.node && number <= *last);
    }
    let is_forwarded = !is_own_name
        && stream.directory.get(&name).is_some_and(|other| {
            other.settings.instance != message.instance() || !other.settings.has_topic(message.topic())
        });
    if is_forwarded {
        return false;
    }
    let key = (source.node.clone(), name);
    if let Some(was_home) = homes.get(&key) {
        return *was_home;
    }
    let was_home = stream.directory.was_home(&key.0, &key.1).await;
    homes.insert(key, was_home);
    was_home
}

/// Adds messages of another stream, and waits until they are on disk. Returns false if this stream has ended.
pub(super) async fn add_from_other_stream(stream: &Arc<Stream>, messages: &[Envelope]) -> bool {
    // The messages of one append have the same key.
    let appends = messages
        .iter()
        .map(|message| captured(message, None))
        .map(|append| Append { key: None, ..append });
    add_all(stream, appends.collect()).await
}

/// Adds messages in their order, however long the stream refuses them. Returns false if it has ended.
async fn add_all(stream: &Arc<Stream>, mut left: Vec<Append>) -> bool {
    let mut is_first = true;
    while keep_allowed(stream, &mut left) {
        let is_refused = Arc::new(AtomicBool::new(false));
        let (waiting, answers): (Vec<_>, Vec<_>) = left.iter().map(|append| waiting(append, &is_refused)).unzip();
        stream.ask_together(waiting);
        let (mut refused, mut problem) = (Vec::new(), None);
        for (append, answered) in left.into_iter().zip(answers) {
            match answered.await {
                Ok(Ok(_)) => {}
                Ok(Err(err)) => {
                    problem.get_or_insert(err);
                    refused.push(append);
                }
                // The stream is deleted, or the node stops.
                Err(_) => return false,
            }
        }
        left = refused;
        if let Some(err) = problem {
            if std::mem::take(&mut is_first) {
                tracing::warn!(stream = %stream.name(), %err, "messages on the topics of a stream cannot be added to it: they wait at their nodes");
            }
            sleep(PAUSE).await;
        }
    }
    true
}

/// Drops the messages that a rule of the stream forbids: their publishers have asked for no answer. Returns whether any
/// are left.
fn keep_allowed(stream: &Stream, appends: &mut Vec<Append>) -> bool {
    let (protections, count, mut broken) = (stream.with_state(|state| state.protections), appends.len(), None);
    appends.retain(|append| {
        let mut drafts = append.messages.iter();
        let checked = drafts.try_for_each(|(draft, _)| protections.check_message(draft));
        checked.map_err(|rule| broken = Some(rule)).is_ok()
    });
    if let Some(rule) = broken
        && let Some(count) = stream.bridge.count_refused(count - appends.len())
    {
        tracing::warn!(stream = %stream.name(), count, %rule, "messages on the topics of a stream are not added to it");
    }
    !appends.is_empty()
}

/// Notes the position of the subscription, once all its messages are in the log.
fn note_position(stream: &Stream, subscription: &CompleteSubscription) {
    let feeds = subscription.positions().into_iter().map(|feed| StoredPosition {
        node: feed.source.node.clone(),
        epoch: feed.source.epoch,
        seq: feed.seq,
    });
    let feeds: Vec<_> = feeds.collect();
    // A resume finds the time `since` in the feeds of other nodes, but not in the feeds of this node.
    let has_own = feeds.iter().any(|feed| feed.node == *stream.node.own());
    let feeds = Some(feeds);
    let last = stream.stored.borrow().last;
    let mut progress = stream.bridge.progress.lock();
    if progress.feeds != feeds && (has_own || progress.has_position()) {
        (progress.feeds, progress.last) = (feeds, last);
        drop(progress);
        stream.bridge.has_progress.notify_one();
        stream.bridge.has_captured.send_replace(());
    }
}

/// The request to add a captured message. It needs no space in the queues: the bridge waits for the answer.
fn waiting(append: &Append, is_refused: &Arc<AtomicBool>) -> (Waiting, Answered) {
    let drafts = append.messages.iter().map(|(draft, _)| draft);
    let bytes = drafts.map(|draft| draft.payload.len() + draft.headers.view().as_str().len() + 256);
    let (mut waiting, answered) = Waiting::new(append.clone(), bytes.sum());
    waiting.is_refused = Some(is_refused.clone());
    (waiting, answered)
}

/// The stream and the number in the header [`APPENDED_AS`].
fn appended_as(message: &Envelope) -> Option<(StreamName, u64)> {
    let head = message.head();
    let (name, number) = head.headers().get(APPENDED_AS)?.split_once('/')?;
    Some((StreamName::new(name).ok()?, number.parse().ok()?))
}

/// A published message, as it is added to a stream. `missed` are the seqs that its node has lost before it.
fn captured(message: &Envelope, missed: Option<&str>) -> Append {
    let mut draft = message.to_draft();
    let origin = message.source().node.clone();
    draft.originating_node.get_or_insert(origin);
    let key = draft.headers.view().idempotency_key().map(str::to_owned);
    let id = message.id().to_string();
    let of_missed = missed.map_or(0, |missed| MISSED_BEFORE.len() + missed.len() + 4);
    let marks = ORIGIN.len() + id.len() + STREAM_VERSION.len() + 28 + of_missed;
    let is_reserved = |name: &str| {
        RESERVED_HEADERS
            .iter()
            .chain([&MISSED_BEFORE])
            .any(|reserved| name.eq_ignore_ascii_case(reserved))
    };
    let given = draft.headers.view();
    if given.as_str().len() + marks > MAX_HEADERS_BYTES || given.iter().any(|(name, _)| is_reserved(name)) {
        let mut headers = Headers::default();
        for (name, value) in given.iter().filter(|(name, _)| !is_reserved(name)) {
            match headers.view().as_str().len() + name.len() + value.len() + 4 + marks <= MAX_HEADERS_BYTES {
                true => headers.push(name, value).unwrap_or_default(),
                false => tracing::warn!(%id, name, "a header has no space in the stream, and is left out there"),
            }
        }
        draft.headers = headers;
    }
    // The header fits: other headers were left out above if necessary.
    draft.headers.push(ORIGIN, &id).unwrap_or_default();
    if let Some(missed) = missed {
        draft.headers.push(MISSED_BEFORE, missed).unwrap_or_default();
    }
    Append {
        key,
        published_at: Some(message.timestamp()),
        ..Append::new(draft, Expect::Any)
    }
}
