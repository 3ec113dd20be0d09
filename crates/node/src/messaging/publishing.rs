//! Publishing messages, each once despite repeated attempts.

mod confirmed;
mod elsewhere;
mod waiting;

use std::borrow::Cow;
use std::ops::{Range, RangeInclusive};

#[doc(inline)]
pub use bellwether_broker::Attempt;
use bellwether_broker::{NotPublished, PublishError};
#[doc(hidden)]
pub use bellwether_broker::{NumberedKeys, Publisher, Wakeups};
use bellwether_catalogue::spelling::{canonical_draft, canonical_topic};
#[doc(inline)]
pub use bellwether_mesh::Outcome;
use bellwether_message::{Draft, IDEMPOTENCY_KEY, Instance, MessageId, Topic};

pub use self::confirmed::{Confirmed, PeerOutcome, PublishConfirmedError};
pub(crate) use self::elsewhere::Elsewhere;
pub use self::elsewhere::{Searched, UnderWay};
pub use self::waiting::PublishWaitingError;
use crate::hooks;
use crate::internals::Internals;
use crate::node::Node;

/// A message that was published once.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PublishedOnce {
    /// Id of the message.
    pub id: MessageId,
    /// Whether an earlier attempt had published it, so that this attempt did nothing.
    pub is_duplicate: bool,
}

/// When a message is checked against its event type.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Check {
    Now,
    Done,
}

/// # Publish
impl Node {
    /// Publishes a message to all matching subscriptions of the mesh. May be called from any thread; never blocks or
    /// panics. Alternative [spellings](bellwether_catalogue::spelling) of a topic are resolved to its canonical name.
    ///
    /// When it returns, the message has its id and is in this node's backlog, from which peers are sent it. To wait for
    /// the disk, slow readers or confirmations, see [`stored`](Self::stored),
    /// [`publish_waiting`](Self::publish_waiting) and [`publish_confirmed`](Self::publish_confirmed).
    ///
    /// A message with a header `idempotency-key` that was published before is not published again, and its id is
    /// returned: see [`publish_once`](Self::publish_once).
    ///
    /// # Errors
    /// [`PublishError`]; nothing was published. A loop that outruns the disk or the stream of its topic gets
    /// [`PublishError::Storage`] in the end; `publish_waiting` slows down instead.
    pub fn publish(&self, instance: Instance, draft: &Draft) -> Result<MessageId, PublishError> {
        match self.publish_attempt(Publisher::Answered, instance, draft, Attempt::default()) {
            Ok(seq) => Ok(self.internals().id_of(instance, seq)),
            Err(not_published) => not_published.into_id(),
        }
    }

    /// [Publishes](Self::publish) a value as JSON. For headers and further fields, use [`Draft::json_of`].
    ///
    /// # Errors
    /// [`PublishError`]; nothing was published.
    pub fn publish_json(
        &self,
        instance: Instance,
        topic: Topic,
        event: impl Into<Cow<'static, str>>,
        value: &(impl serde::Serialize + ?Sized),
    ) -> Result<MessageId, PublishError> {
        self.publish(instance, &Draft::new(topic, event).json_of(value)?)
    }

    /// Publishes a message once, although its publisher may have to try again because it has lost the answer. Otherwise
    /// like [`publish`](Self::publish).
    ///
    /// The publisher gives each message a key, as the header `idempotency-key` or in `attempt`, and repeats it. If this
    /// node has published a message on the same topic with the same key in the last two minutes, it publishes nothing
    /// and returns the id of that message. It remembers the keys of an instance on disk over a restart. Of up to
    /// 262,144 keys in an instance, the oldest are forgotten first.
    ///
    /// # Errors
    /// [`PublishError`]; nothing was published now. [`PublishError::UnknownOutcome`] if `attempt` has the time when the
    /// message was sent first, and the node may have forgotten keys since.
    pub fn publish_once(
        &self,
        instance: Instance,
        draft: &Draft,
        attempt: Attempt<'_>,
    ) -> Result<PublishedOnce, PublishError> {
        self.published_once(
            instance,
            self.publish_attempt(Publisher::Answered, instance, draft, attempt),
        )
    }

    /// Like [`publish_once`](Self::publish_once), but returns only the seq of the message. The id is added as the last
    /// step, because it takes time to move it from result to result.
    fn publish_attempt(
        &self,
        publisher: Publisher,
        instance: Instance,
        draft: &Draft,
        attempt: Attempt<'_>,
    ) -> Result<u64, Box<NotPublished>> {
        self.publish_by(instance, draft, Some(attempt), Check::Now, |draft| {
            self.broker().publish_once(publisher, instance, draft, attempt)
        })
    }

    /// Publishes a message that was accepted earlier, whatever has happened to its event type since.
    pub(crate) fn publish_accepted(&self, instance: Instance, draft: &Draft) -> Result<PublishedOnce, PublishError> {
        let published = self.publish_by(instance, draft, Some(Attempt::default()), Check::Done, |draft| {
            self.broker()
                .publish_once(Publisher::Patient, instance, draft, Attempt::default())
        });
        self.published_once(instance, published)
    }

    /// Publishes a message by `publish`, with the steps before and after that are common to all ways of publishing.
    /// Without an `attempt`, earlier messages with its key do not count.
    fn publish_by(
        &self,
        instance: Instance,
        draft: &Draft,
        attempt: Option<Attempt<'_>>,
        check: Check,
        publish: impl Fn(&Draft) -> Result<u64, Box<NotPublished>>,
    ) -> Result<u64, Box<NotPublished>> {
        let mut draft = canonical_draft(instance, draft);
        // Before the event types and the log filters: a published message must not be reported as refused.
        if let Some(attempt) = attempt
            && let Some(id) = self.internals().published_before(instance, &draft, attempt)?
        {
            return Err(Box::new(NotPublished::Before(id)));
        }
        if check == Check::Now {
            self.event_types().admit(instance, &mut draft)?;
        }
        if let Some(key) = attempt.and_then(|attempt| attempt.key)
            && draft.headers.view().idempotency_key().is_none()
            && self.is_on_disk(instance)
        {
            // The next epoch knows the key from the feed. If the message has no space for the key, only the present
            // epoch knows it.
            let _ = draft.to_mut().headers.push(IDEMPOTENCY_KEY, key);
        }
        hooks::admit(self, instance, &draft)?;
        let seq = self
            .spans()
            .publish((instance, self.epoch()), &draft, publish)
            .inspect_err(|not_published| {
                if let NotPublished::Refused(err) = &**not_published {
                    hooks::on_refused(self, instance, &draft, err);
                }
            })?;
        hooks::on_published(self, instance, &draft, seq);
        Ok(seq)
    }

    /// The result of publishing once, as programs get it.
    fn published_once(
        &self,
        instance: Instance,
        published: Result<u64, Box<NotPublished>>,
    ) -> Result<PublishedOnce, PublishError> {
        match published {
            Ok(seq) => Ok(PublishedOnce {
                id: self.internals().id_of(instance, seq),
                is_duplicate: false,
            }),
            Err(not_published) => not_published
                .into_id()
                .map(|id| PublishedOnce { id, is_duplicate: true }),
        }
    }
}

impl Internals<'_> {
    /// Like [`publish_once`](Node::publish_once), for a client that may get no answer.
    pub fn publish_as(
        self,
        publisher: Publisher,
        instance: Instance,
        draft: &Draft,
    ) -> Result<PublishedOnce, PublishError> {
        let published = self
            .node
            .publish_attempt(publisher, instance, draft, Attempt::default());
        self.node.published_once(instance, published)
    }

    /// Waits while the disk or a stream is behind with the messages on a topic. Cancel safe.
    pub async fn spool_room(self, instance: Instance, topic: &Topic) {
        let topic = canonical_topic(instance, topic);
        self.node.broker().spool_room(instance, topic.as_str()).await;
    }

    /// Whether a message has yet to be written to a spool.
    pub fn is_unwritten(self, id: &MessageId) -> bool {
        id.epoch == self.node.epoch() && self.node.broker().spools().is_unwritten(id.instance, id.seq)
    }

    /// Waits until the messages of the present epoch with these seqs are written to the spools that need them. Cancel safe.
    pub async fn spooled(self, instance: Instance, seqs: RangeInclusive<u64>) {
        self.node.broker().spools().written(instance, seqs).await;
    }

    /// Like [`publish`](Node::publish), also if a message with the same idempotency key was published before.
    pub fn publish_always(
        self,
        publisher: Publisher,
        instance: Instance,
        draft: &Draft,
    ) -> Result<PublishedOnce, PublishError> {
        let published = self.node.publish_by(instance, draft, None, Check::Now, |draft| {
            Ok(self.node.broker().publish_as(publisher, instance, draft)?.seq)
        });
        self.node.published_once(instance, published)
    }

    /// Publishes a message for each payload, in this order, that otherwise is like `draft`, which must have no headers.
    /// Returns their seqs, and why the last payload that was taken was refused, if it was.
    ///
    /// With small messages this takes far less time than a [`publish`](Node::publish) for each. But nothing else can be
    /// published in the instance meanwhile, so pass a few dozen. Not all of them may be taken: call this again while
    /// there are more. `payloads` must not use the node. Readers may not be woken until `wakeups` is dropped.
    pub fn publish_many<'a>(
        self,
        publisher: Publisher,
        instance: Instance,
        draft: &mut Draft,
        mut payloads: impl Iterator<Item = &'a [u8]>,
        wakeups: &mut Wakeups,
    ) -> (Range<u64>, Result<(), PublishError>) {
        self.node.event_types().name_version(instance, draft);
        if self.passes_unread(instance, draft) {
            return self
                .node
                .broker()
                .publish_many(publisher, instance, draft, payloads, wakeups);
        }
        let Some(payload) = payloads.next() else {
            return (0..0, Ok(()));
        };
        draft.payload.clear();
        draft.payload.extend_from_slice(payload);
        match self.publish_as(publisher, instance, draft) {
            Ok(PublishedOnce { id, .. }) => (id.seq..id.seq + 1, Ok(())),
            Err(err) => (0..0, Err(err)),
        }
    }

    /// Like [`publish_many`](Self::publish_many), for first attempts with idempotency keys, in an instance in memory. It may take
    /// none: [publish](Node::publish_once) the next message by itself.
    pub fn publish_many_once<'a>(
        self,
        instance: Instance,
        draft: &mut Draft,
        keys: NumberedKeys<'_>,
        payloads: impl Iterator<Item = &'a [u8]>,
        wakeups: &mut Wakeups,
    ) -> Range<u64> {
        self.node.event_types().name_version(instance, draft);
        if !self.passes_unread(instance, draft) || self.was_repeated_elsewhere(keys.prefix) {
            return 0..0;
        }
        (self.node.broker()).publish_many_once(instance, draft, keys, payloads, wakeups)
    }

    /// Whether such messages go to the broker as they are. Metrics, log entries, alerts and messages of event types are read here, too.
    fn passes_unread(self, instance: Instance, draft: &Draft) -> bool {
        let is_read_here = matches!(instance, Instance::Metrics | Instance::Logging | Instance::Alerts)
            || self.node.event_types().of(instance, draft).is_some();
        !is_read_here && matches!(canonical_topic(instance, &draft.topic), Cow::Borrowed(_))
    }

    /// Whether a publisher on this topic, in its canonical spelling, would [wait](Self::spool_room).
    pub fn is_held_by_spools(self, instance: Instance, topic: &str) -> bool {
        self.node.broker().is_held_by_spools(instance, topic)
    }

    /// The id of a message that this node has published in its present epoch.
    pub fn id_of(self, instance: Instance, seq: u64) -> MessageId {
        MessageId {
            instance,
            node: self.node.id().clone(),
            epoch: self.node.epoch(),
            seq,
        }
    }

    /// The message that an earlier attempt has published, if this node remembers one with the same key.
    ///
    /// # Errors
    /// [`PublishError::UnknownOutcome`], as by [`publish_once`](Node::publish_once).
    pub fn published_before(
        self,
        instance: Instance,
        draft: &Draft,
        attempt: Attempt<'_>,
    ) -> Result<Option<MessageId>, PublishError> {
        let key = attempt.key_of(draft);
        if key.is_none() && attempt.first_sent.is_none() {
            return Ok(None);
        }
        let topic = canonical_topic(instance, &draft.topic);
        let attempt = Attempt { key, ..attempt };
        self.node.broker().published_before(instance, topic.as_str(), attempt)
    }

    /// Seq of the newest message that this node has published in an instance; 0 before the first one.
    pub fn newest_seq(self, instance: Instance) -> u64 {
        self.node.broker().head(instance)
    }

    /// Like [`publish_once`](Node::publish_once), but only if this node has published nothing on the topic after the
    /// message with the seq `newest_seen`: the [newest](Internals::newest_seq) before the publisher has read the messages on
    /// the topic.
    ///
    /// # Errors
    /// [`PublishError::Overtaken`] if there is such a message; otherwise as above.
    pub fn publish_after(
        self,
        instance: Instance,
        draft: &Draft,
        newest_seen: u64,
    ) -> Result<PublishedOnce, PublishError> {
        let published = self
            .node
            .publish_by(instance, draft, Some(Attempt::default()), Check::Now, |draft| {
                self.node.broker().publish_after(instance, draft, newest_seen)
            });
        self.node.published_once(instance, published)
    }
}
