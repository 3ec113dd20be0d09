//! Marks: statements about a feed, sent in its data stream between the messages.

use bellwether_broker::ToldTime;
use bellwether_message::codec::{BorrowDecode, Decode, Encode};
use bellwether_message::{Epoch, Place, Timestamp};

/// A statement about a feed. Signed like a message; the signature covers the kind of frame, so a mark cannot pass for a
/// message.
#[derive(Debug, Clone, PartialEq, Eq, Encode, BorrowDecode)]
#[bincode(crate = "bellwether_message::codec::bincode")]
pub enum Mark<'a> {
    /// From here on, everything that matches a pattern is sent.
    Live {
        /// The pattern.
        pattern: &'a str,
        /// Version of the interest that added the pattern.
        added: u64,
        /// First seq that this applies to.
        from: u64,
    },
    /// The backlog has dropped these seqs.
    Gap {
        /// First seq of the gap.
        first: u64,
        /// Last seq of the gap.
        last: u64,
        /// True if they were evicted before this link was up, false if this link is too slow.
        resumed: bool,
    },
    /// No further messages matched; nothing was lost. Sent now and then, so that a resume need not go far back.
    Skipped {
        /// Last seq that was looked at.
        through: u64,
    },
    /// The source is stopping, and the feed ends.
    EpochEnded {
        /// Last seq of the feed.
        last: u64,
    },
    /// A queue group has chosen the receiver for the next message.
    QueueGroup {
        /// Pattern of the queue group.
        pattern: &'a str,
    },
    /// The frames that follow are signed with another key. This mark is still signed with the previous one.
    Key {
        /// Id of the new key.
        key: [u8; 8],
    },
    /// The files of the source are damaged, and these seqs are lost.
    Damaged {
        /// First seq that is lost.
        first: u64,
        /// Last seq that is lost.
        last: u64,
    },
    /// Messages may have reached no member of a queue group. They may lie before or after this place in the stream.
    Dropped {
        /// Pattern of the queue group.
        pattern: &'a str,
        /// First seq of these messages.
        first: u64,
        /// Last seq of these messages.
        last: u64,
        /// Upper bound for their number.
        count: u64,
    },
    /// What the clock of the source shows. Sent before a request with a time limit that has waited.
    Time(FeedTime),
}

/// A [`ToldTime`] as it is sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
#[bincode(crate = "bellwether_message::codec::bincode")]
pub struct FeedTime {
    epoch: u64,
    seq: u64,
    millis: i64,
}

impl From<ToldTime> for FeedTime {
    fn from(told: ToldTime) -> Self {
        Self {
            epoch: told.through.epoch.0,
            seq: told.through.seq,
            millis: told.time.as_millis(),
        }
    }
}

impl From<FeedTime> for ToldTime {
    fn from(FeedTime { epoch, seq, millis }: FeedTime) -> Self {
        let epoch = Epoch(epoch);
        Self {
            through: Place { epoch, seq },
            time: Timestamp::from_millis(millis),
        }
    }
}
