//! Zone streams: the feeds of one zone in one instance, as far as a reader wants them, on one stream.
//!
//! A relay reads another zone with one, and the members of its zone read from the relay with another. The sender is a
//! [tap](bellwether_broker::Tap), and remembers nothing of earlier streams. The reader keeps its place in each feed. If
//! a stream begins after that place, it requests the *hole* from the origin, as a replay.
//!
//! Both directions have the [frames](crate::frame) of a data stream. A message has the number of its feed in place of
//! the distance. Marks are `ToSender` or `FromSender`, without a signature. Unknown marks are skipped.

mod doubt;
mod positions;
mod reader;
mod relayed_feed;
mod sender;

use bellwether_message::codec::{self, BorrowDecode, Encode};
use bytes::BytesMut;

pub(crate) use self::doubt::Doubt;
pub use self::positions::Positions;
pub use self::reader::{Hole, Origins, ReadContext, ZoneReader};
pub use self::sender::{PatternReceiver, TapError, ZoneSender};
use crate::frame::{FrameError, put_mark};
use crate::mark::FeedTime;

/// Marks that the reader sends.
#[derive(Debug, Clone, PartialEq, Eq, Encode, BorrowDecode)]
#[bincode(crate = "bellwether_message::codec::bincode")]
enum ToSender<'a> {
    /// This version of the reader's interest has added a pattern.
    Add(u64, &'a str),
    /// The pattern that this version had added is removed.
    Remove(u64),
    /// The patterns are complete up to this version.
    Commit(u64),
    /// The reader has capacity up to this number of messages of the stream; and whether its buffers are filling up.
    Credit(u64, bool),
    /// The reader needs the feed of this node and epoch from this seq on. Sent first, and only to a relay.
    Position(&'a str, u64, u64),
    /// Whether all the reader's members are stalled, in the queue group that this version has added. At first they are not.
    Stalled(u64, bool),
}

/// Marks that the sender sends. Most begin with the number of a feed, and are an item of the
/// [tap](bellwether_broker::Tapped).
#[derive(Debug, Clone, PartialEq, Eq, Encode, BorrowDecode)]
#[bincode(crate = "bellwether_message::codec::bincode")]
enum FromSender<'a> {
    /// The number stands for a new feed from now on, with this header.
    Feed(u32, &'a [u8]),
    /// The messages of a feed are signed with another key from now on.
    Key(u32, [u8; 8]),
    /// The version of the reader's interest that is live, and the first seq that this applies to.
    Live(u32, u64, u64),
    /// The pattern of the queue group that has chosen the reader for the next message.
    Chosen(&'a str),
    /// The first and last seq of a gap, and the name of its cause.
    Gap(u32, u64, u64, &'a str),
    /// The first and last seq of messages that queue groups may have missed.
    LostChoices(u32, u64, u64),
    /// The last seq that was looked at.
    Skipped(u32, u64),
    /// The last seq of the feed.
    Ended(u32, u64),
    /// The pattern of a queue group, and the first seq, last seq and number of messages that may have reached no member.
    Dropped(u32, &'a str, u64, u64, u64),
    /// The time that the origin of the next message has told.
    Time(u32, FeedTime),
}

fn put<T: Encode>(mark: &T, out: &mut BytesMut) {
    let mut body = Vec::new();
    // Integers and texts always encode.
    if codec::encode_into(mark, &mut body).is_ok() {
        put_mark(&body, out);
    }
}

/// Decodes a mark; `None` if a later version has added it.
fn decode<'a, T: BorrowDecode<'a, ()>>(body: &'a [u8]) -> Result<Option<T>, FrameError> {
    codec::decode_known(body).map_err(|_| FrameError::Malformed)
}

#[cfg(test)]
mod tests;
