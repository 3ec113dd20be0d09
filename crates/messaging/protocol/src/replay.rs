//! Replay: one subscription requests the retained messages of a source, in the backlog and on disk.
//!
//! The requester sends a [`ReplayRequest`] on a stream of its own. The source answers with one feed in the format of a
//! data stream (`frame`): messages that match, gaps for messages that are gone, and finally a [`Mark::Skipped`] that
//! states how far it looked.
//!
//! The feeds of a source follow each other, epoch by epoch. A request names the first epoch that is wanted, and is
//! answered with the first feed that the source still has from there on. If that is of an earlier epoch, it ends with
//! [`Mark::EpochEnded`], and the requester continues with the epoch after it. A source that keeps its feeds in memory
//! has only the feed of its present epoch. If the end of an earlier epoch is not known, because it was restored from a
//! copy or is read from one, the answer ends with [`Mark::Skipped`].
//!
//! [`Mark::EpochEnded`]: crate::mark::Mark::EpochEnded
//! [`Mark::Skipped`]: crate::mark::Mark::Skipped

mod cursor;
pub mod plan;
mod query;
mod reader;
mod writer;

use bellwether_message::Pattern;
use bellwether_message::codec::{Decode, Encode};

pub use self::cursor::{ReplayCursor, Searched};
pub use self::query::{AppendedQuery, BlockSummary, Candidate, Filter, Query};
pub use self::reader::ReplayReader;
pub use self::writer::{FillError, ReplayWriter};

/// Maximum number of messages that [`ReplayStart::Last`] can ask for.
pub const MAX_LAST: u32 = 65_536;
/// A byte that may precede an answer any number of times: the source still searches for the beginning. It is no kind of stream.
pub const STILL_SEARCHING: u8 = u8::MAX;
/// Bytes copied into one buffer before it is passed on.
const BATCH_BYTES: usize = 64 * 1024;

/// Requests a part of one feed.
///
/// The first byte is the kind of a request: up to 9, it is a replay of the instance with this number. Later versions
/// can add others, also kinds of [`ReplayStart`]. A node that does not know a request resets its stream.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
#[bincode(crate = "bellwether_message::codec::bincode")]
pub struct ReplayRequest {
    /// Instance of the feed.
    pub instance: u8,
    /// First epoch of the source that is wanted. A source whose present epoch is earlier does not answer.
    pub epoch: u64,
    /// Patterns of the messages wanted.
    pub patterns: Vec<String>,
    /// Beginning of the replay.
    pub start: ReplayStart,
    /// Last seq wanted. If the feed has not come so far, the replay ends with its newest message.
    pub through: u64,
    /// Further conditions. Because of this field, nothing may follow a request in its frame.
    pub query: AppendedQuery,
}

impl ReplayRequest {
    /// Whether this is a search, whose answer may begin with [`STILL_SEARCHING`].
    pub fn takes_progress(&self) -> bool {
        self.query.0.is_some()
    }

    /// The patterns; `None` if one of them is invalid.
    pub fn patterns(&self) -> Option<Vec<Pattern>> {
        let patterns = self.patterns.iter().map(|pattern| Pattern::new(pattern));
        patterns.collect::<Result<_, _>>().ok()
    }
}

/// The beginning of a replay.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
#[bincode(crate = "bellwether_message::codec::bincode")]
pub enum ReplayStart {
    /// At this seq of the requested epoch. A feed of a later epoch is read from its first message.
    Seq(u64),
    /// At the last messages that match, this many of them; at most [`MAX_LAST`].
    Last(u32),
    /// At the first message published at this time or later, in milliseconds since 1970 by the source's clock.
    Time(i64),
}

#[cfg(test)]
mod tests;
