//! Events of JetStream, for clients that subscribe to them by name. Wildcards such as `>` or `events:*` alone get none: work
//! groups and webhooks with such patterns expect only what programs publish.

use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::Poll;
use std::time::Duration;

use bellwether::messages::DEFAULT_EVENT;
use bellwether::work::{DEAD_LETTERS, failed_deliveries};
use bellwether::{Delivery, Draft, Envelope, Instance, Pattern, Subscription, Timestamp, Topic};
use serde_json::{Value, json};

use crate::jetstream::stream::Stream;
use crate::jetstream::subjects::AckSubject;
use crate::server_context::ServerContext;

/// Whether anybody has subscribed to the answers to messages or to pull requests, as people do to find a fault. Clients send
/// too many of these to search the subscriptions for each, so that is done once in a second.
#[derive(Debug, Default)]
pub(crate) struct DeliveriesWatched {
    /// Second of the node's uptime from which on the result is too old.
    expires_at: AtomicU64,
    is_watched: AtomicBool,
}

impl DeliveriesWatched {
    /// Has the next call search again.
    pub(crate) fn expire(&self) {
        self.expires_at.store(0, Ordering::Relaxed);
    }
}

impl ServerContext {
    /// False if nobody [watches](Self::is_watched) any answer to a message, or any pull request.
    pub(crate) fn are_deliveries_watched(&self, now: Duration) -> bool {
        let known = &self.deliveries_watched;
        if now.as_secs() >= known.expires_at.load(Ordering::Relaxed) {
            known.expires_at.store(now.as_secs() + 1, Ordering::Relaxed);
            let may_match = |pattern: &Pattern| {
                let below = pattern.as_str().strip_prefix("$nats:$JS:");
                below.is_some_and(|below| !below.starts_with("EVENT:"))
            };
            let is_watched = self
                .node
                .internals()
                .subscribed_patterns(Instance::Events)
                .iter()
                .any(may_match);
            known.is_watched.store(is_watched, Ordering::Relaxed);
        }
        known.is_watched.load(Ordering::Relaxed)
    }

    /// Whether a subscription of the mesh matches a topic by a pattern that begins with `$JS`.
    pub(crate) fn is_watched(&self, topic: &Topic) -> bool {
        let names_it = |pattern: &Pattern| pattern.levels().nth(1) == Some("$JS");
        self.node
            .internals()
            .has_pattern_for(Instance::Events, topic, &names_it)
    }

    /// Announces that a client has created, changed or deleted a stream. `action` is the word on `audit`.
    pub(crate) fn advise_stream(&self, stream: &str, action: &str) {
        let (event, action) = match action {
            "create" => ("CREATED", "create"),
            "update" => ("UPDATED", "modify"),
            "delete" => ("DELETED", "delete"),
            _ => return,
        };
        self.advise(
            &format!("STREAM.{event}.{stream}"),
            "stream_action",
            json!({"stream": stream, "action": action}),
        );
    }

    /// Returns the function that announces that a client has given up a message.
    pub(crate) fn advise_terminated(
        self: &Arc<Self>,
        ack: &AckSubject<'_>,
        reason: &str,
    ) -> impl FnOnce() + Send + use<> {
        let AckSubject { stream, consumer, .. } = ack;
        let fields = json!({
            "stream": stream, "consumer": consumer, "consumer_seq": ack.number, "stream_seq": ack.sequence,
            "deliveries": ack.delivery, "reason": reason,
        });
        let (this, subject) = (self.clone(), format!("CONSUMER.MSG_TERMINATED.{stream}.{consumer}"));
        move || this.advise(&subject, "terminated", fields)
    }

    /// The consumers of streams with a home that have `max_deliver`, by the topic of their dead letters.
    fn limited_consumers(&self) -> BTreeMap<String, (Stream, String, u32)> {
        let limited: Vec<_> = {
            let definitions = self.definitions();
            let limited = definitions
                .consumers()
                .filter_map(|known| Some((known, known.config.max_deliveries()?)));
            limited
                .map(|(known, most)| (known.stream.clone(), known.name.clone(), most))
                .collect()
        };
        let found = limited.into_iter().filter_map(|(stream, name, most)| {
            let stream = Stream::Home(self.home_stream(&stream)?);
            let topic = format!("{DEAD_LETTERS}:{}", stream.group(&name).ok()?);
            Some((topic, (stream, name, most)))
        });
        found.collect()
    }

    fn advise_dead(&self, letter: &Envelope, (stream, consumer, most): &(Stream, String, u32)) {
        let of_stream = stream
            .home_name()
            .and_then(|name| self.node.streams().message_id(name, 0));
        let Some((id, deliveries)) = failed_deliveries(letter) else {
            return;
        };
        if deliveries >= *most && of_stream.is_some_and(|any| any.node == id.node) {
            let stream = stream.name();
            let fields =
                json!({"stream": stream, "consumer": consumer, "stream_seq": id.seq, "deliveries": deliveries});
            self.advise(
                &format!("CONSUMER.MAX_DELIVERIES.{stream}.{consumer}"),
                "max_deliver",
                fields,
            );
        }
    }

    fn advise(&self, subject: &str, kind: &str, mut advisory: Value) {
        let place = self.naming.place_of(format!("$JS.EVENT.ADVISORY.{subject}").as_bytes());
        let (Some((instance, topic)), Value::Object(fields)) =
            (place.ok().filter(|(_, topic)| self.is_watched(topic)), &mut advisory)
        else {
            return;
        };
        fields.insert(
            "type".to_owned(),
            format!("io.nats.jetstream.advisory.v1.{kind}").into(),
        );
        fields.insert("id".to_owned(), self.unique_name().into());
        fields.insert("timestamp".to_owned(), Timestamp::now().to_string().into());
        if let Err(err) = self
            .node
            .publish(instance, &Draft::new(topic, DEFAULT_EVENT).json(advisory.to_string()))
        {
            tracing::warn!(%err, subject, "an advisory of JetStream cannot be published");
        }
    }
}

/// Announces the messages that were delivered `max_deliver` times, for as long as it is polled. The home of their stream may
/// serve no NATS clients, so the listeners are a queue group for the dead letters: one of them gets each.
pub(super) async fn advise_max_deliveries(server: &ServerContext) {
    let Ok(pattern) = Pattern::new(&format!("$queue:nats-advisories:{DEAD_LETTERS}:*")) else {
        return;
    };
    let (mut definitions, mut streams) = (server.definitions.changes(), server.node.streams().changes());
    let (mut subscriptions, mut letters) = (BTreeMap::<Instance, Subscription>::new(), VecDeque::new());
    loop {
        let limited = server.limited_consumers();
        let mut before = std::mem::take(&mut subscriptions);
        for instance in limited.values().map(|(stream, ..)| stream.instance()) {
            if !subscriptions.contains_key(&instance) {
                let subscribe = || {
                    server
                        .node
                        .internals()
                        .subscribe_at_once(instance, [pattern.clone()], None)
                        .ok()
                };
                subscriptions.extend(before.remove(&instance).or_else(subscribe).map(|it| (instance, it)));
            }
        }
        drop(before);
        loop {
            let received = poll_fn(|context| {
                subscriptions.retain(|_, it| it.poll_many(context, usize::MAX, &mut letters) != Poll::Ready(false));
                if letters.is_empty() {
                    Poll::Pending
                } else {
                    Poll::Ready(())
                }
            });
            // The senders end only with the node.
            tokio::select! {
                biased;
                Ok(()) = definitions.changed() => break,
                Ok(()) = streams.changed() => break,
                () = received => {}
            }
            for letter in letters.drain(..) {
                if let Delivery::Message(letter) = letter
                    && let Some(consumer) = limited.get(letter.topic())
                {
                    server.advise_dead(&letter, consumer);
                }
            }
            tokio::task::yield_now().await;
        }
    }
}
