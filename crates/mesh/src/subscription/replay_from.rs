//! The point from which a subscription receives messages, and the position of an earlier one.

use std::collections::BTreeSet;
use std::sync::Arc;

use bellwether_broker::Broker;
use bellwether_message::{Instance, MessageId, Source, Timestamp};
use bellwether_protocol::replay;

use crate::resume_token::next_epoch;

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
    /// Messages after the given message in its feed, and messages from its time on in all other feeds.
    After(MessageId),
    /// The position of an earlier subscription, one entry for each feed.
    Resume(Vec<FeedPosition>),
}

impl ReplayFrom {
    /// Upper limit of [`Last`](Self::Last); higher numbers are reduced to it.
    pub const MAX_LAST: u32 = replay::MAX_LAST;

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
            Self::Resume(positions) => {
                let continued = positions
                    .iter_mut()
                    .filter(|position| broker.takes_over(position.instance, &position.source));
                continued.for_each(|position| position.source = broker.source().clone());
            }
            Self::Live | Self::Earliest | Self::Last(_) | Self::Time(_) => {}
        }
        self
    }

    /// Takes out the feeds that an earlier subscription has read to their end, each with its last seq.
    pub(super) fn take_complete(&mut self, instance: Instance) -> Vec<(Arc<Source>, u64)> {
        let Self::Resume(positions) = self else {
            return Vec::new();
        };
        let unread = positions
            .iter()
            .filter(|next| next.instance == instance && next.seq == 0);
        let unread: BTreeSet<_> = unread.map(|next| next.source.clone()).collect();
        let is_complete = |feed: &mut FeedPosition| {
            let is_read = feed.instance == instance && ![0, FeedPosition::LIVE].contains(&feed.seq);
            is_read && unread.contains(&next_epoch(&feed.source))
        };
        let complete = positions.extract_if(.., is_complete);
        complete.map(|feed| (feed.source, feed.seq)).collect()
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
        self.seq == 0 && *self.source == next_epoch(source)
    }
}
