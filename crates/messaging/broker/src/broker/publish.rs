//! Publishes messages: numbers, seals and retains each, and hands it to the subscriptions of this node.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Waker;
use std::time::Duration;

use bellwether_message::planted::{Planted, is_planted};
use bellwether_message::{
    Absorbed, BatchBuilder, Draft, DraftError, Envelope, Instance, MessageId, SealError, Timestamp,
};

use super::budget::on_added;
use super::publish_many::Wakeups;
use super::state::State;
use super::{Broker, Exchange, NotPublished, StorageProblem};
use crate::counters::DropReason;
use crate::delivery::Delivery;
use crate::gates::Scope;
use crate::pattern_group::PatternGroup;
use crate::queue_group::{self, Chosen, QueueGroup};
use crate::routes::FoundTopic;
use crate::spool::Publisher;

/// Why a message was not published. No seq was used for it.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PublishError {
    /// The message is invalid or exceeds a limit.
    #[error(transparent)]
    Draft(#[from] DraftError),
    /// The message cannot be encoded.
    #[error("the message cannot be encoded")]
    Seal {
        /// The cause.
        source: SealError,
    },
    /// The message is a log entry that a published log filter excludes, or for which its rate limit is used up.
    #[error("the log filter `{filter}` excludes this entry")]
    Excluded {
        /// Id of the filter.
        filter: Arc<str>,
    },
    /// The payload does not match the schema of its event type.
    #[error("{words}")]
    Mismatch {
        /// The type, its version, and what is wrong.
        words: Box<str>,
        /// The places that are wrong, as JSON Pointers such as `/items/0/price`.
        paths: Box<[String]>,
    },
    /// The message names a version that its event type does not have.
    #[error("{words}")]
    UnknownVersion {
        /// The type, the version, and the newest version.
        words: Box<str>,
    },
    /// The message was sent before, and it is unknown whether it was published then.
    #[error(
        "it is unknown whether the first attempt has published this message: its node is away or has been restarted, or \
         that was too long ago; nothing was published now"
    )]
    UnknownOutcome,
    /// This node has published another message on the topic, which the publisher had not seen.
    #[error("nothing was published: there is a newer message on this topic than the publisher has seen")]
    Overtaken,
    /// A stream or work group needs the message, and this node keeps as much for it as it may. Trying again is safe.
    #[error("nothing was published: this node keeps as many messages for {consumer} as it may; {remedy}")]
    SpoolFull {
        /// The stream or work group, in words.
        consumer: Box<str>,
        /// What an operator can do.
        remedy: Box<str>,
    },
    /// The disk takes no more, or not as fast.
    #[error("nothing was published: {0}")]
    Storage(StorageProblem),
    /// The node is stopping.
    #[error("the node is stopping and accepts no more messages")]
    Closed,
}

impl Broker {
    /// Publishes a message. Callable from any thread; never blocks on a subscriber or a peer, never panics.
    ///
    /// When it returns, the message is in this node's memory, in order, and on its way to local subscriptions and every
    /// interested peer. It counts as the [node's own](Publisher::Node).
    ///
    /// # Errors
    /// [`PublishError`]; nothing was published and no seq was used.
    pub fn publish(&self, instance: Instance, draft: &Draft) -> Result<MessageId, PublishError> {
        self.publish_as(Publisher::Node, instance, draft)
    }

    /// Publishes like [`publish`](Self::publish), for a publisher that spools may refuse.
    ///
    /// # Errors
    /// [`PublishError`]; nothing was published and no seq was used.
    pub fn publish_as(
        &self,
        publisher: Publisher,
        instance: Instance,
        draft: &Draft,
    ) -> Result<MessageId, PublishError> {
        self.publish_if(publisher, instance, draft, Condition::None)
    }

    /// Publishes like [`publish`](Self::publish), also while the instance cannot be written to its disk, as long as its
    /// backlog has space. For the alerts of the node itself: one of them says that the disk fails.
    ///
    /// # Errors
    /// [`PublishError`]; nothing was published and no seq was used.
    #[doc(hidden)]
    pub fn publish_despite_disk(&self, instance: Instance, draft: &Draft) -> Result<MessageId, PublishError> {
        self.publish_if(Publisher::Node, instance, draft, Condition::DespiteDisk)
    }

    #[inline]
    fn publish_if(
        &self,
        publisher: Publisher,
        instance: Instance,
        draft: &Draft,
        condition: Condition,
    ) -> Result<MessageId, PublishError> {
        let exchange = self.exchange(instance);
        match exchange.publish(publisher, draft, condition, self.now(), self.timestamp()) {
            Ok(seq) => Ok(exchange.id_of((exchange.source.epoch, seq))),
            Err(not_published) => not_published.into_id(),
        }
    }
}

/// When a message is published, other than whenever its instance takes messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Condition {
    None,
    /// Only if there is no message on its topic after this seq.
    NewestSeen(u64),
    /// Also while the disk refuses writes.
    DespiteDisk,
}

impl Exchange {
    /// Publishes a message under a condition. Returns its seq. Blocks on nothing but the instance's lock.
    ///
    /// The result fits into registers, so that it costs nothing to pass it on. Moving ids and errors from result to
    /// result took a tenth of a publisher's time.
    pub(super) fn publish(
        &self,
        publisher: Publisher,
        draft: &Draft,
        condition: Condition,
        now: Duration,
        time: Timestamp,
    ) -> Result<u64, Box<NotPublished>> {
        let published = self.try_publish(publisher, draft, condition, now, time);
        if published.is_err() {
            self.counters.dropped(DropReason::Refused).add(1);
        }
        published
    }

    fn try_publish(
        &self,
        publisher: Publisher,
        draft: &Draft,
        condition: Condition,
        now: Duration,
        time: Timestamp,
    ) -> Result<u64, Box<NotPublished>> {
        draft
            .check(self.max_payload_bytes.load(Ordering::Relaxed))
            .map_err(PublishError::from)?;
        // No other sealer can complete the signature that has absorbed the payload.
        let mut large = BatchBuilder::is_large(&draft.payload).then(|| {
            let sealer = self.sealer.load_full();
            let absorbed = sealer.absorb(&draft.payload);
            (sealer, absorbed)
        });
        // Dropped after the lock.
        let mut wakeups = Wakeups::default();
        let (seq, has_left) = {
            let mut locked = self.lock();
            let state = &mut *locked;
            match state.check_open() {
                Err(PublishError::Storage(_))
                    if condition == Condition::DespiteDisk && !state.backlog.awaits_disk(&state.settings) => {}
                checked => checked?,
            }
            if let Condition::NewestSeen(seen) = condition
                && state.has_published_after(seen, draft.topic.as_str())
            {
                return Err(PublishError::Overtaken.into());
            }
            let topic = state.routes.find(draft.topic.as_str().as_bytes());
            self.admit(state, topic, publisher)?;
            let signed = match &mut large {
                Some((sealer, absorbed)) => (&**sealer, std::mem::take(absorbed)),
                None => (&*state.sealer, Absorbed::default()),
            };
            let seq = state
                .backlog
                .publish(signed, draft, (now, time), &state.settings)
                .map_err(|source: SealError| PublishError::Seal { source })?;
            self.counters.published.add_locked(1);
            let has_left = self.deliver_own(state, publisher, topic, (seq, None), &mut wakeups.wakers);
            state.open_run.finish(&self.spools, self.instance);
            wakeups.raised = state.raise_signals();
            (seq, has_left)
        };
        if has_left {
            self.interest.announce();
        }
        Ok(seq)
    }

    /// Fails if the spools of a topic have no room for a message.
    #[inline]
    pub(super) fn admit(
        &self,
        state: &mut State,
        topic: FoundTopic<'_>,
        publisher: Publisher,
    ) -> Result<(), PublishError> {
        match &state.routes.route(topic, 0).spools {
            Some(spools) => self.spools.lock().admit(spools, publisher),
            None => Ok(()),
        }
    }

    /// Adds a message of this node to its spools and to the buffers of the matching subscriptions, and chooses its receiver in
    /// each queue group. Without `envelope`, it is the newest message. Returns whether a subscription has left its queue group,
    /// because it has got all that it wanted.
    pub(super) fn deliver_own(
        &self,
        state: &mut State,
        publisher: Publisher,
        topic: FoundTopic<'_>,
        (seq, envelope): (u64, Option<Envelope>),
        wake: &mut Vec<Waker>,
    ) -> bool {
        let route = state.routes.route(topic, 1);
        if let Some(watches) = &route.watches {
            state.watches.on_match(watches, seq);
        }
        if route.is_empty() && route.spools.is_none() {
            return false;
        }
        let Some(envelope) = envelope.or_else(|| state.backlog.newest(&mut state.segment)) else {
            return false;
        };
        if let Some(spools) = &route.spools {
            state.open_run.add(&self.spools, spools, publisher, &envelope);
            if route.is_empty() {
                return false;
            }
        }
        let mut lost = 0;
        let mut satisfied = Vec::new();
        let (has_taps, mut for_taps) = (!route.taps.is_empty(), Vec::new());
        let mut push = |group: &Arc<PatternGroup>| {
            let mut inner = group.lock();
            lost += inner.ring.push(Delivery::Message(envelope.clone()), wake);
            on_added(&mut state.filling, group, &mut inner);
        };
        route.groups.iter().for_each(&mut push);
        for pattern in &route.queue_groups {
            match queue_group::choose(
                &mut state.queue_groups,
                pattern,
                state.scopes.contains(&Scope::Zone),
                || state.taps.values().any(|tap| tap.reads(None, pattern)),
                seq,
            ) {
                Some(Chosen::Local(worker)) => {
                    push(worker);
                    if worker.lock().on_chosen() {
                        satisfied.push(worker.clone());
                    }
                    if is_planted(Planted::QueueChoosesTwo)
                        && let Some(peer) = state.queue_groups.get(pattern).and_then(QueueGroup::any_peer)
                    {
                        state.choices.add(seq, pattern.clone(), peer.clone(), 0);
                    }
                }
                Some(Chosen::Peer(peer)) => {
                    let oldest = match self.store.get() {
                        // A link that is behind is sent messages from disk that the backlog has dropped.
                        Some(_) => 0,
                        None => state.backlog.oldest(),
                    };
                    state.choices.add(seq, pattern.clone(), peer.clone(), oldest);
                }
                None => for_taps.push(pattern.clone()),
            }
        }
        if has_taps || !for_taps.is_empty() {
            state.tap_newest(&envelope, for_taps);
        }
        for worker in &satisfied {
            state.remove_worker(worker);
        }
        self.count_lost(lost);
        self.keep_to_budget(state);
        !satisfied.is_empty()
    }
}
