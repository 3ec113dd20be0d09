//! Publishes a message once, however often its publisher tries.

use std::ops::Range;
use std::time::Duration;

use bellwether_message::{Draft, Envelope, Instance, MessageId};

use super::publish::Condition;
use super::publish_many::Wakeups;
use super::{Broker, Exchange, PublishError};
use crate::spool::Publisher;

/// How a publisher marks a message that it may have published before.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Attempt<'a> {
    /// Idempotency key, unless the message has one in its [headers](bellwether_message::HeadersView::idempotency_key).
    pub key: Option<&'a str>,
    /// How long ago the message was sent first, if the publisher does not know whether it was published then.
    pub first_sent: Option<Duration>,
}

/// The idempotency keys `PREFIX/FIRST`, `PREFIX/FIRST+1` and so on, of messages that are published together.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NumberedKeys<'a> {
    /// The text before the last `/`.
    pub prefix: &'a str,
    /// The number of the first message.
    pub first: u32,
}

/// Why nothing was published now.
#[derive(Debug)]
pub enum NotPublished {
    /// An earlier attempt had published the message, with this id.
    Before(MessageId),
    /// The message was refused.
    Refused(PublishError),
}

impl NotPublished {
    /// The id of the message that was published before.
    ///
    /// # Errors
    /// The reason if the message was refused.
    pub fn into_id(self) -> Result<MessageId, PublishError> {
        match self {
            Self::Before(id) => Ok(id),
            Self::Refused(err) => Err(err),
        }
    }
}

impl From<PublishError> for Box<NotPublished> {
    fn from(err: PublishError) -> Self {
        Self::new(NotPublished::Refused(err))
    }
}

impl<'a> Attempt<'a> {
    /// The idempotency key of this attempt to publish a message.
    pub fn key_of(&self, draft: &'a Draft) -> Option<&'a str> {
        draft.headers.view().idempotency_key().or(self.key)
    }
}

impl Broker {
    /// Publishes like [`publish`](Self::publish), unless the message has an idempotency key with which a message was
    /// published on the same topic in the last two minutes ([`KEY_WINDOW`](crate::KEY_WINDOW)). Returns the seq of the
    /// message.
    ///
    /// # Errors
    /// [`NotPublished`]
    pub fn publish_once(
        &self,
        publisher: Publisher,
        instance: Instance,
        draft: &Draft,
        attempt: Attempt<'_>,
    ) -> Result<u64, Box<NotPublished>> {
        self.publish_unless_known(publisher, instance, draft, attempt, None)
    }

    /// Like [`publish_once`](Self::publish_once), but only if this node has published nothing on the topic after the
    /// seq `newest_seen`: the node's [head](Self::head) as the publisher has last read it.
    ///
    /// # Errors
    /// [`NotPublished`], with [`PublishError::Overtaken`] if there is such a message.
    pub fn publish_after(&self, instance: Instance, draft: &Draft, newest_seen: u64) -> Result<u64, Box<NotPublished>> {
        self.publish_unless_known(
            Publisher::Answered,
            instance,
            draft,
            Attempt::default(),
            Some(newest_seen),
        )
    }

    /// Like [`publish_many`](Self::publish_many), for first attempts with idempotency keys. It stops before a message whose key
    /// is known, and at a refusal: [publish](Self::publish_once) that message by itself.
    pub fn publish_many_once<'a>(
        &self,
        instance: Instance,
        draft: &Draft,
        keys: NumberedKeys<'_>,
        payloads: impl Iterator<Item = &'a [u8]>,
        wakeups: &mut Wakeups,
    ) -> Range<u64> {
        let exchange = self.exchange(instance);
        let now = self.now();
        let key_of = exchange.keys.keys_after(draft.topic.as_str(), keys.prefix);
        let keys_in_order = || (keys.first..=u32::MAX).map(&key_of);
        // Locked until the messages are published: another attempt at the same time has to find them.
        let mut known = exchange.keys.part_after(keys.prefix);
        let new = (payloads.zip(keys_in_order()))
            .map_while(|(payload, key)| known.find(key, now).is_none().then_some(payload));
        let (seqs, _) = self.publish_many(Publisher::Answered, instance, draft, new, wakeups);
        for (seq, key) in seqs.clone().zip(keys_in_order()) {
            known.add(key, (exchange.source.epoch, seq), now);
        }
        seqs
    }

    fn publish_unless_known(
        &self,
        publisher: Publisher,
        instance: Instance,
        draft: &Draft,
        attempt: Attempt<'_>,
        newest_seen: Option<u64>,
    ) -> Result<u64, Box<NotPublished>> {
        let (exchange, now, time) = (self.exchange(instance), self.now(), self.timestamp());
        let condition = newest_seen.map_or(Condition::None, Condition::NewestSeen);
        let Some(key) = attempt.key_of(draft) else {
            return match attempt.first_sent {
                None => exchange.publish(publisher, draft, condition, now, time),
                Some(_) => Err(PublishError::UnknownOutcome.into()),
            };
        };
        let on_topic = exchange.keys.key(draft.topic.as_str(), key);
        // Locked until the message is published: another attempt at the same time has to find it.
        let mut known = exchange.keys.part_of(key);
        if let Some(message) = known.find_attempt(on_topic, attempt.first_sent, now)? {
            return Err(Box::new(NotPublished::Before(exchange.id_of(message))));
        }
        let seq = exchange.publish(publisher, draft, condition, now, time)?;
        known.add(on_topic, (exchange.source.epoch, seq), now);
        Ok(seq)
    }

    /// The message that an earlier attempt has published on this topic, if the node remembers one with the key of
    /// `attempt`.
    ///
    /// # Errors
    /// [`PublishError::UnknownOutcome`] if it may have forgotten it.
    pub fn published_before(
        &self,
        instance: Instance,
        topic: &str,
        attempt: Attempt<'_>,
    ) -> Result<Option<MessageId>, PublishError> {
        let Some(key) = attempt.key else {
            return match attempt.first_sent {
                None => Ok(None),
                Some(_) => Err(PublishError::UnknownOutcome),
            };
        };
        let exchange = self.exchange(instance);
        let mut known = exchange.keys.part_of(key);
        let message = known.find_attempt(exchange.keys.key(topic, key), attempt.first_sent, self.now())?;
        Ok(message.map(|message| exchange.id_of(message)))
    }

    /// Remembers the idempotency key of a message that this node has published in an earlier epoch. Call it for all of
    /// the last [`KEY_WINDOW`](crate::KEY_WINDOW), in order, and then [`set_keys_recalled`](Self::set_keys_recalled).
    pub fn recall_key(&self, envelope: &Envelope) {
        self.exchange(envelope.instance()).recall_key(envelope);
    }

    /// Records that no key of an earlier epoch is missing.
    pub fn set_keys_recalled(&self, instance: Instance) {
        self.exchange(instance).keys.set_earlier_known();
    }
}

impl Exchange {
    pub(super) fn recall_key(&self, envelope: &Envelope) {
        if envelope.has_headers()
            && let Some(key) = envelope.head().headers().idempotency_key()
        {
            let on_topic = self.keys.key(envelope.topic(), key);
            let message = (envelope.source().epoch, envelope.seq());
            self.keys.part_of(key).add(on_topic, message, Duration::ZERO);
        }
    }
}
