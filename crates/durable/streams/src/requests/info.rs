//! A stream as programs see it: its settings and its figures, and how it is set.

use std::collections::BTreeMap;

use bellwether_message::{NodeId, Timestamp};
use serde::{Deserialize, Serialize};

use crate::rules::{Keeps, StreamName, StreamSettings};

/// A stream and its settings.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct StreamInfo {
    /// Name of the stream.
    pub name: StreamName,
    /// Node that keeps it.
    pub home: NodeId,
    /// Other nodes that keep a [copy](StreamSettings::copies). One that is still being filled is not among them.
    pub holders: Vec<NodeId>,
    /// The nodes that elect its next home, the home among them. Empty if only an operator can give it another one.
    pub voters: Vec<NodeId>,
    /// Rises with each election and move. It begins with 1, and again when the stream gets voters.
    pub term: u64,
    /// When it was created.
    pub created_at: Timestamp,
    /// Its topics and limits.
    pub settings: StreamSettings,
    /// Whether the number of its copies follows the size of the mesh, because nobody has chosen one.
    pub has_default_copies: bool,
}

/// How a stream is [set](crate::Streams::set_with).
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct SetOptions {
    /// The node that is to keep a new stream. Default: this node, once it has joined its mesh. A node that may not vote
    /// chooses one that may, if there is one.
    pub home: Option<NodeId>,
    /// The settings that a stream keeps if it exists. Default: none.
    pub keeps: Keeps,
    /// Whether a new stream gets the [default copies](crate::Streams::default_copies) of its home, in place of those in its
    /// settings. They follow the size of the mesh until a number is set. Default: no.
    pub has_default_copies: bool,
}

impl SetOptions {
    /// Keeps the copies that an operator has given the stream: for a program that sets its streams at each start.
    pub fn keeping_copies() -> Self {
        let mut options = Self::default();
        options.keeps.copies = true;
        options
    }
}

/// What [setting](crate::Streams::set_with) a stream has done.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct SetOutcome {
    /// Whether the stream was created.
    pub is_new: bool,
    /// Its settings before. `None` for a new stream.
    pub before: Option<StreamSettings>,
    /// Its settings now.
    pub settings: StreamSettings,
}

/// The progress of the groups of a stream: the encoded records of each, by its name.
pub type GroupStates = BTreeMap<String, Vec<Vec<u8>>>;

/// What a stream has at present.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StreamFigures {
    /// Number of messages.
    pub messages: u64,
    /// Size of the messages in bytes, with headers and signatures.
    pub bytes: u64,
    /// All messages before this number are removed.
    pub first: u64,
    /// Number of the last message; 0 before the first one.
    pub last: u64,
    /// Size in bytes of the files on disk.
    pub file_bytes: u64,
    /// Number of its [copies](StreamSettings::copies) that are missing, away, or still being filled.
    #[serde(default)]
    pub missing_copies: usize,
    /// Number of its messages that are damaged in the files of its home, and that no copy has given.
    #[serde(default)]
    pub damaged_messages: u64,
    /// Bytes by which all streams of its home can still grow: up to their limit, or to the part of the disk that stays
    /// free.
    #[serde(default)]
    pub free_bytes: Option<u64>,
    /// Size in bytes of the files of all streams of its home; of a stream with voters, each has an equal share.
    #[serde(default)]
    pub home_file_bytes: Option<u64>,
    /// A bit for each of the voters, in their order: whether it has caught up.
    #[serde(default)]
    pub(crate) current_voters: u8,
}
