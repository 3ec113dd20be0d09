//! Copies of feeds on the disks of other nodes: the requests of these, and the answers. The submodules decide which
//! nodes keep copies, how fast they are made, and how much is kept of nodes that are gone.
//!
//! A request begins with [`COPY_REQUEST`]. It is sent on a stream of its own.

mod duty;
mod gone;

use bellwether_message::codec::{Decode, Encode};
use bellwether_message::{Epoch, Place};

use crate::replay::ReplayRequest;

pub use self::duty::{Duty, holders};
pub use self::gone::GoneNodes;

/// First byte of a request for copies. Requests that begin with a byte below 10 are replays.
pub const COPY_REQUEST: u8 = 0x43;
/// Maximum number of groups in one [`CopyFrame::Groups`], so that it fits into a control frame.
pub const MAX_GROUPS: usize = 512;
/// Maximum number of entries in one frame of [`Holding`]s: 192 with the longest names stay below 32 KiB.
pub const HOLDINGS_PER_FRAME: usize = 192;
/// Requests the feeds of all epochs.
pub const ALL_EPOCHS: u64 = u64::MAX;
/// Maximum number of bytes per second at which a node reads histories. Beyond it, reading waits.
pub const HISTORY_BYTES_PER_SECOND: u64 = 16 * 1024 * 1024;

/// A request about copies.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
#[bincode(crate = "bellwether_message::codec::bincode")]
pub enum CopyRequest {
    /// Requests the feeds of a node as they are on disk. Answered with [`CopyFrame`]s. The writer of the feeds, if it
    /// is asked for all of them, continues with later messages, and the requester reports each [`Place`] up to which it
    /// has synced them. Any other answer ends with [`CopyFrame::Complete`].
    Feeds {
        /// Instance of the feeds.
        instance: u8,
        /// Writer of the feeds.
        node: String,
        /// The place to begin from. Everything before is on the requester's disk.
        from: Place,
        /// First epoch that is not wanted, or [`ALL_EPOCHS`].
        before: u64,
    },
    /// Requests the copies of other nodes that the receiver has. Answered with lists of [`Holding`]s; the last one is
    /// empty. Then follows a list with the names of members that are down, and may have more.
    Holdings {
        /// Instance of the feeds.
        instance: u8,
        /// Writer of the feeds; empty: all.
        node: String,
    },
    /// Requests a replay of a copy. Answered like a [`ReplayRequest`], or refused if the copy has nothing of it.
    Replay {
        /// Writer of the feeds.
        node: String,
        /// Present epoch of the writer. `replay.through` counts only in this epoch.
        present: u64,
        /// First epoch that is not wanted.
        before: u64,
        /// The part of a feed that is wanted.
        replay: ReplayRequest,
    },
}

/// A part of the feeds of a node.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
#[bincode(crate = "bellwether_message::codec::bincode")]
pub enum CopyFrame {
    /// Messages that were synced together at their origin. Their frames follow, as in a data stream.
    Groups {
        /// The header under which they are signed, [encoded](bellwether_message::StreamHeader::encode).
        stream: Vec<u8>,
        /// Hash of the feed before them.
        hash_before: [u8; 32],
        /// The groups, in the order of the feed.
        groups: Vec<GroupHead>,
        /// Whether they were on disk before the request arrived.
        is_history: bool,
    },
    /// An epoch is over, and this was its last message.
    Ended {
        /// The epoch.
        epoch: u64,
        /// Last seq of its feed.
        last: u64,
    },
    /// The sender has sent everything requested.
    Complete,
}

/// Messages that were synced together.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
#[bincode(crate = "bellwether_message::codec::bincode")]
pub struct GroupHead {
    /// First seq.
    pub first: u64,
    /// Last seq.
    pub last: u64,
    /// Latest publishing time of the feed up to here, in milliseconds since 1970.
    pub latest: i64,
    /// Size of the frames in bytes.
    pub bytes: u32,
}

/// A node's copy of another node's feeds in an instance.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
#[bincode(crate = "bellwether_message::codec::bincode")]
pub struct Holding {
    /// Writer of the feeds.
    pub node: String,
    /// Oldest epoch of which there is anything.
    pub first_epoch: u64,
    /// Newest epoch of which there is anything.
    pub last_epoch: u64,
    /// The end of the copy. After the end of an epoch, this is the first message of a later one. It may be
    /// [unknown](Self::UNKNOWN_END).
    pub end: Place,
}

impl Holding {
    /// The end of a copy that cannot be read at present, for instance because its host has no free file descriptor. It
    /// is before all others, so that no node relies on the copy.
    pub const UNKNOWN_END: Place = Place {
        epoch: Epoch(0),
        seq: 0,
    };

    /// Whether this copy has everything that `other` has. The beginnings are compared by their epochs only: copies
    /// delete their oldest files at different moments.
    pub fn covers(&self, other: &Self) -> bool {
        let is_known = other.end != Self::UNKNOWN_END;
        is_known && self.first_epoch <= other.first_epoch && self.end >= other.end
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::control;
    use crate::replay::ReplayStart;
    use crate::roster::MAX_MEMBERS;

    #[test]
    fn the_largest_frames_fit() {
        let node = "n".repeat(128);
        let place = Place {
            epoch: Epoch(u64::MAX),
            seq: u64::MAX,
        };
        let holding = Holding {
            node: node.clone(),
            first_epoch: u64::MAX,
            last_epoch: u64::MAX,
            end: place,
        };
        assert!(control::encode(&vec![holding; HOLDINGS_PER_FRAME]).is_some());
        assert!(control::encode(&vec![node.clone(); MAX_MEMBERS]).is_some());
        let group = GroupHead {
            first: u64::MAX,
            last: u64::MAX,
            latest: i64::MAX,
            bytes: u32::MAX,
        };
        let groups = CopyFrame::Groups {
            stream: vec![0; crate::frame::MAX_STREAM_HEADER],
            hash_before: [0; 32],
            groups: vec![group; MAX_GROUPS],
            is_history: true,
        };
        assert!(control::encode(&groups).is_some());
        let replay = ReplayRequest {
            instance: 6,
            epoch: 1,
            patterns: vec!["*".to_owned()],
            start: ReplayStart::Seq(1),
            through: 9,
            query: Default::default(),
        };
        let request = CopyRequest::Replay {
            node,
            present: 2,
            before: u64::MAX,
            replay,
        };
        let bytes = control::encode(&(COPY_REQUEST, request.clone())).unwrap();
        assert_eq!(
            (bytes[4], control::decode(&bytes[4..])),
            (COPY_REQUEST, Some((COPY_REQUEST, request)))
        );
    }
}
