//! Items that a subscription delivers: messages, gaps, and the ends of feeds and replays.

use std::sync::Arc;

use bellwether_message::{Envelope, Instance, NodeId, Source, named};

/// One item of a [`Subscription`](crate::Subscription).
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum Delivery {
    /// A message that matches.
    Message(Envelope),
    /// Messages of a feed that will not arrive.
    Gap(Gap),
    /// A feed that has ended.
    EpochEnded(EpochEnded),
    /// The end of a replay. Retained messages come before it, new ones after it.
    Live(Live),
}

impl Delivery {
    /// The feed of a message or a gap, with its first and its last seq.
    #[doc(hidden)]
    pub fn extent(&self) -> Option<(&Arc<Source>, u64, u64)> {
        match self {
            Self::Message(envelope) => Some((envelope.source(), envelope.seq(), envelope.seq())),
            Self::Gap(gap) => Some((&gap.source, gap.first, gap.last)),
            Self::EpochEnded(_) | Self::Live(_) => None,
        }
    }

    /// Size that counts against a buffer's capacity in bytes.
    #[doc(hidden)]
    pub fn cost(&self) -> usize {
        match self {
            Self::Message(envelope) => envelope.cost(),
            Self::Gap(_) | Self::EpochEnded(_) | Self::Live(_) => size_of::<Self>(),
        }
    }
}

/// A range of seqs of one feed that a subscription will not receive in full.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Gap {
    /// Node and epoch that write the feed.
    pub source: Arc<Source>,
    /// Instance of the feed.
    pub instance: Instance,
    /// First seq that may be missing.
    pub first: u64,
    /// Last seq that may be missing.
    pub last: u64,
    /// Number of matching messages that are missing.
    pub count: u64,
    /// Whether `count` is exact for this subscription, or an upper bound.
    pub exact: bool,
    /// Why they will not arrive.
    pub cause: GapCause,
}

impl Gap {
    /// The gap as clients get it.
    #[doc(hidden)]
    pub fn view(&self) -> bellwether_message::views::Gap {
        bellwether_message::views::Gap {
            instance: self.instance,
            node: self.source.node.clone(),
            epoch: self.source.epoch,
            first: self.first,
            last: self.last,
            count: self.count,
            cause: self.cause.name().to_owned(),
            exact: self.exact,
        }
    }

    /// Creates a gap from `first` to `last`. Any of these seqs may have matched, so the count is an upper bound.
    pub fn up_to(source: Arc<Source>, instance: Instance, first: u64, last: u64, cause: GapCause) -> Self {
        Self {
            source,
            instance,
            first,
            last,
            count: (last + 1).saturating_sub(first),
            exact: false,
            cause,
        }
    }
}

named! {
    /// Why messages will not arrive.
    #[non_exhaustive]
    pub enum GapCause {
        /// The subscription read too slowly and its buffer overflowed.
        SlowSubscriber = "slow_subscriber",
        /// The subscription read too slowly, and its instance's policy is [`Overflow::Disconnect`](crate::Overflow):
        /// the stream ends after this gap, which begins with the first message that did not fit. A client that resumes
        /// continues from where it was.
        Disconnected = "disconnected",
        /// The link to this node is up, but fell so far behind that the source's backlog moved past it.
        LinkOverrun = "link_overrun",
        /// The link was down, or the reader away, until the source's backlog had dropped the messages.
        BacklogOverrun = "backlog_overrun",
        /// The node that published them has restarted, and its backlog was lost with it.
        Restarted = "restarted",
        /// Frames that arrived in their place failed verification.
        Unverified = "unverified",
        /// The node that has them could not be asked for them in time, or could not reach a member of the queue group.
        Unreachable = "unreachable",
        /// The files of the node that published them are damaged.
        Storage = "storage",
        /// They were purged from their stream. Only a replay has such a gap.
        Purged = "purged",
    }
}

/// The end of a replay, or of the part of it that a node has sent later than the others.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Live {
    /// Instance that was replayed.
    pub instance: Instance,
    /// Number of messages replayed.
    pub replayed: u64,
    /// Nodes that have not answered completely. Messages that they retain may be missing from the replay. They follow
    /// once the node is back.
    pub incomplete: Vec<NodeId>,
}

/// The end of a node's epoch: no more messages will follow in this feed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EpochEnded {
    /// Node and epoch that write the feed.
    pub source: Arc<Source>,
    /// Instance of the feed.
    pub instance: Instance,
    /// After a clean stop, the feed's last seq; after a crash, the last one that reached this node.
    pub last_seq: u64,
    /// Whether messages after `last_seq` may have been lost with the node.
    pub tail_unknown: bool,
}
