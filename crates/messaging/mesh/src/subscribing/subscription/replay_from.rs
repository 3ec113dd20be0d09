//! The point from which a subscription receives messages, and the position of an earlier one.

use std::sync::Arc;

use bellwether_broker::Broker;
use bellwether_message::socket::CURSOR_SEPARATOR;
use bellwether_message::{Instance, MessageId, Source, Timestamp};
use bellwether_protocol::replay;

use crate::subscribing::resume_token::{ResumeToken, ResumeTokenError};

/// Maximum number of message ids behind a resume token. A frame has messages of fewer feeds.
const MAX_IDS_AFTER_TOKEN: usize = 64;

/// The point from which a subscription receives messages.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum ReplayFrom {
    /// Only new messages.
    #[default]
    Live,
    /// The oldest messages that the nodes still keep. Messages that are gone are reported as a gap.
    Earliest,
    /// The last N matching messages across all nodes, at most [`MAX_LAST`](Self::MAX_LAST).
    Last(u32),
    /// Messages published at this time or later, by the clock of each publishing node.
    Time(Timestamp),
    /// Messages after the given message in its feed, and messages from its time on in all other feeds. If its time is
    /// unknown, because its node is away or has lost it in a restart, messages of other feeds that may be older are
    /// reported as gaps. If it has only left the backlog, a gap names it, and other feeds begin with their oldest message.
    After(MessageId),
    /// The position of an earlier subscription, one entry for each feed. Also list the nodes that have published nothing yet,
    /// with seq 0: only then is it reported if they publish and restart meanwhile.
    Resume(Vec<FeedPosition>),
    /// The positions and the times of a [`ResumeToken`].
    #[doc(hidden)]
    Token(Vec<FeedPosition>, TokenTimes),
}

/// The times of a [`ResumeToken`], by the earliest clock that its writer has known.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TokenTimes {
    /// Stands for the nodes that it does not name.
    pub(super) written: Timestamp,
    /// The time from which the feeds without a position are wanted, if that is known.
    pub(super) wanted_since: Option<Timestamp>,
}

impl ReplayFrom {
    /// Upper limit of [`Last`](Self::Last); higher numbers are reduced to it.
    pub const MAX_LAST: u32 = replay::MAX_LAST;

    /// The point after a resume token.
    ///
    /// # Errors
    /// [`ResumeTokenError`]
    #[doc(hidden)]
    pub fn after_token(text: &str) -> Result<Self, ResumeTokenError> {
        let mut parts = text.split(CURSOR_SEPARATOR);
        let mut token = ResumeToken::read(parts.next().unwrap_or_default())?;
        // A binary frame has one token for many messages. Inside it, a client adds the last message that it has read of each feed.
        for (count, id) in parts.enumerate() {
            let id = id.parse::<MessageId>().ok().filter(|_| count < MAX_IDS_AFTER_TOKEN);
            let MessageId {
                instance,
                node,
                epoch,
                seq,
            } = id.ok_or(ResumeTokenError::Foreign)?;
            token.advance(instance, &Arc::new(Source { node, epoch }), seq);
        }
        Ok(match token.time() {
            Some(written) => {
                let wanted_since = token.wanted_since.or((!token.has_unplaced()).then_some(written));
                Self::Token(token.feeds().collect(), TokenTimes { written, wanted_since })
            }
            None => Self::Resume(token.feeds().collect()),
        })
    }

    /// The same point without the positions in other instances.
    #[doc(hidden)]
    #[must_use]
    pub fn for_instance(mut self, instance: Instance) -> Self {
        if let Self::Resume(positions) | Self::Token(positions, _) = &mut self {
            positions.retain(|position| position.instance == instance);
        }
        self
    }

    /// Takes the times out of a token, and leaves its positions.
    pub(super) fn take_times(&mut self) -> Option<TokenTimes> {
        let Self::Token(positions, times) = self else {
            return None;
        };
        let times = *times;
        *self = Self::Resume(std::mem::take(positions));
        Some(times)
    }

    /// Replaces earlier epochs of this node whose feeds its present one continues.
    pub(super) fn in_present_epoch(mut self, broker: &Broker) -> Self {
        match &mut self {
            Self::After(id) => {
                let source = Source {
                    node: id.node.clone(),
                    epoch: id.epoch,
                };
                if broker.takes_over(id.instance, &source) {
                    id.epoch = broker.source().epoch;
                }
            }
            Self::Resume(positions) | Self::Token(positions, _) => {
                let continued = positions
                    .iter_mut()
                    .filter(|position| broker.takes_over(position.instance, &position.source));
                continued.for_each(|position| position.source = broker.source().clone());
            }
            Self::Live | Self::Earliest | Self::Last(_) | Self::Time(_) => {}
        }
        self
    }

    /// Takes out the marks that say that an earlier subscription has reported the end of a feed. Returns these feeds, each
    /// with its last seq.
    ///
    /// They are resumed like all others, since earlier versions wrote the same mark for a node that was only away.
    pub(super) fn take_reported_ends(&mut self, instance: Instance) -> Vec<(Arc<Source>, u64)> {
        let mut feeds = self.delivered(instance);
        if let Self::Resume(positions) = self {
            feeds.retain(|(source, _)| {
                let is_mark =
                    |position: &mut FeedPosition| position.instance == instance && position.is_start_after(source);
                positions.extract_if(.., is_mark).count() > 0
            });
        }
        feeds
    }

    /// The feeds of an instance that an earlier subscription has read, each with the seq up to which it did.
    pub(super) fn delivered(&self, instance: Instance) -> Vec<(Arc<Source>, u64)> {
        let Self::Resume(positions) = self else {
            return Vec::new();
        };
        positions
            .iter()
            .filter(|position| position.instance == instance && ![0, FeedPosition::LIVE].contains(&position.seq))
            .map(|position| (position.source.clone(), position.seq))
            .collect()
    }
}

/// The position of a subscription in one feed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FeedPosition {
    /// The feed's instance.
    pub instance: Instance,
    /// The feed's origin: a node and its epoch.
    pub source: Arc<Source>,
    /// The last seq that was delivered or reported as missing, or [`FeedPosition::LIVE`].
    pub seq: u64,
}

impl FeedPosition {
    /// The value of [`seq`](Self::seq) for an unknown position: the feed is read from its next new message.
    pub const LIVE: u64 = u64::MAX;

    /// Whether this is the place right after the end of a feed.
    pub(crate) fn is_start_after(&self, source: &Source) -> bool {
        self.seq == 0 && self.source.node == source.node && self.source.epoch == source.epoch.next()
    }
}
