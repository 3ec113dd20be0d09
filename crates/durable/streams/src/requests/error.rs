//! Why requests for streams fail.

use std::io;
use std::time::Duration;

use bellwether_broker::StorageProblem;
use bellwether_message::{DraftError, HeaderError, MAX_PAYLOAD_BYTES, NodeId, Topic};
use serde::{Deserialize, Serialize};

use super::MAX_APPENDED;
use crate::rules::advice::{ASK_DOCTOR, Doubt, LastResort, advice};
use crate::rules::{Definition, DefinitionError, Limit, MAX_PURGES, StreamName, TooManyPurges, WrongVersion, majority};

/// Why a stream cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StreamError {
    /// There is no stream with this name.
    #[error("there is no stream `{name}`: check its name, or create it")]
    Unknown {
        /// The name.
        name: StreamName,
    },
    /// This node has not joined its mesh, so other nodes may have streams that it does not know. Nothing was changed.
    #[error(
        "the node `{node}` has not joined its mesh, and cannot tell which streams and buckets there are: `bellwether \
         doctor` says why. To create one all the same, name this node as its home: `--home {node}`, `?home={node}`, or the \
         metadata `home` of a NATS client. If the mesh gets one of that name too, the younger one is renamed"
    )]
    NotJoined {
        /// This node.
        node: NodeId,
    },
    /// The [lineage](super::ReadStream::lineage) of a reader shows that it has read other messages up to its position.
    #[error(
        "the position is not of the stream `{name}` as it is now, which was created again or set back to a backup: forget \
         what was read after number {agreed}, and go on there"
    )]
    OtherLineage {
        /// The name.
        name: StreamName,
        /// Messages up to this number are those that the reader has had.
        agreed: u64,
    },
    /// The node that keeps the stream does not answer. Nothing was changed.
    #[error(
        "the node `{home}`, which keeps the stream, is away, or has no link with this node, which may itself be cut off: try \
         again, or ask another node; `bellwether doctor` says what is wrong"
    )]
    HomeAway {
        /// The node.
        home: NodeId,
    },
    /// The node that keeps the stream has none of its files.
    #[error(
        "the node `{home}` has lost the files of the stream `{name}`: see whether its disk is mounted; {ASK_DOCTOR}"
    )]
    Lost {
        /// The name.
        name: StreamName,
        /// The node.
        home: NodeId,
    },
    /// The stream has to be restored from its copies, and too few of these can be reached.
    #[error("the stream `{name}` cannot be restored: {}", copies_away(holders, *present))]
    CopiesAway {
        /// The name.
        name: StreamName,
        /// The nodes that keep a copy.
        holders: Vec<NodeId>,
        /// How many of them answer, and have their copy.
        present: usize,
    },
    /// Most voters of the stream are away, so it has no home that knows its present state.
    #[error(transparent)]
    NoMajority(Box<TooFewCopies>),
    /// The node that keeps the stream refuses the request.
    #[error("the node `{home}`, which keeps the stream, refuses this: {words}")]
    Refused {
        /// The node.
        home: NodeId,
        /// Its reason.
        words: String,
    },
    /// Its files cannot be read or written.
    #[error("the files of the stream `{name}` cannot be used")]
    Storage {
        /// The name.
        name: StreamName,
        /// The error of the file system.
        source: io::Error,
    },
    /// The node is stopping.
    #[error("the node is stopping")]
    Stopping,
}

fn named(nodes: &[NodeId]) -> String {
    let names: Vec<String> = nodes.iter().map(|node| format!("`{node}`")).collect();
    names.join(", ")
}

fn copies_away(holders: &[NodeId], present: usize) -> String {
    match holders.len() {
        0 => format!("no other node keeps a copy; start its home again. {ASK_DOCTOR}"),
        all => format!(
            "that takes {} of the copies on {}, and {present} can be reached; unless this node is the one that is cut off, \
             start these nodes. {ASK_DOCTOR}",
            majority(all),
            named(holders)
        ),
    }
}

/// Too few nodes that keep a copy of a stream have answered in time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error(
    "{}: {}",
    if *may_be_stored { "the request may still take effect" } else { "nothing has changed" },
    self.why()
)]
#[non_exhaustive]
pub struct TooFewCopies {
    /// Name of the stream.
    pub name: StreamName,
    /// Number of copies that are up to date.
    pub current: usize,
    /// Number of copies that an answer waits for.
    pub needed: usize,
    /// Whether the home has written the request. It takes effect then once enough copies have it: repeat an append with its
    /// key.
    pub may_be_stored: bool,
    /// The voters that do not answer, or have lost their copies. Empty if the stream has no elections.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing: Vec<NodeId>,
    /// A voter that is left, from whose copy the stream could go on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub left: Option<NodeId>,
    /// Why the missing voters may not be lost.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) doubt: Option<Box<Doubt>>,
}

impl TooFewCopies {
    /// For a stream with elections whose voters are there, but the `missing` ones.
    pub(crate) fn of_voters(stream: &Definition, missing: Vec<NodeId>, doubt: Option<Doubt>) -> Self {
        let voters = stream.voters.iter().map(|voter| &voter.node);
        let left = voters.filter(|node| !missing.contains(node));
        Self {
            name: stream.name.clone(),
            current: left.clone().filter(|node| **node != stream.home).count(),
            needed: majority(stream.voters.len()) - 1,
            may_be_stored: false,
            left: left.max_by_key(|node| **node == stream.home).cloned(),
            missing,
            doubt: doubt.map(Box::new),
        }
    }

    fn why(&self) -> String {
        let Self {
            name, needed, current, ..
        } = self;
        if self.missing.is_empty() {
            return format!(
                "the stream `{name}` needs {needed} of its copies, and {current} are up to date; start the nodes that keep \
                 them, add a node, or lower `copies`"
            );
        }
        let doubt = self.doubt.as_deref();
        let remedy = match &self.left {
            Some(node) => {
                let resort = ("their disks are lost", LastResort::AcceptLoss(name, node));
                advice(doubt, "start these nodes", Some(resort))
            }
            None => advice(doubt, &format!("start these nodes. {ASK_DOCTOR}"), None),
        };
        let lacks = match doubt {
            Some(Doubt::OneWay(node)) => format!("{node} has no link with"),
            _ => "lacks".to_owned(),
        };
        format!(
            "the stream `{name}` needs most of its voters, and {lacks} {}; {remedy}",
            named(&self.missing)
        )
    }
}

impl From<TooFewCopies> for StreamError {
    fn from(too_few: TooFewCopies) -> Self {
        Self::NoMajority(Box::new(too_few))
    }
}

/// Why a stream has not got another home.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum MoveError {
    /// The new home is not a running member of the mesh, or is ephemeral.
    #[error("`{node}` is no node of the mesh that can keep a stream: check its name, that it is up, and not ephemeral")]
    NoSuchNode {
        /// The node.
        node: NodeId,
    },
    /// The home is not lost.
    #[error("the node `{home}`, which keeps the stream, is running: move the stream without `lost`")]
    HomeIsRunning {
        /// The home of the stream.
        home: NodeId,
    },
    /// The move was given up, for this reason. The stream stays where it is.
    #[error("the stream has not moved: {0}")]
    Failed(String),
    /// The stream cannot be used, at its old home or at the new one.
    #[error(transparent)]
    Stream(#[from] StreamError),
}

/// Why a view has not got a home. Its clients go on as before.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AdoptError {
    /// The node does not know the views.
    #[error("this node serves no NATS clients: ask a node that runs with `--nats`")]
    NoListener,
    /// It is not possible at present, or not with this stream, for this reason.
    #[error("the stream was not adopted: {0}")]
    Failed(String),
    /// The stream cannot be created.
    #[error(transparent)]
    Set(#[from] SetStreamError),
    /// There is no such stream, or it cannot be used.
    #[error(transparent)]
    Stream(#[from] StreamError),
}

/// Why a stream was not created or changed. Nothing has changed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SetStreamError {
    /// The settings are invalid, or do not fit to other streams.
    #[error(transparent)]
    Definition(#[from] DefinitionError),
    /// The number of messages on each topic is higher than before, and too many topics have had more than that.
    #[error(
        "`max_messages_per_topic` of the stream `{name}` stays {limit}: to raise it, each topic that has had more messages \
         needs a purge, and at most {MAX_PURGES} topics can have one; copy the messages to a new stream"
    )]
    MoreOnEachTopic {
        /// Name of the stream.
        name: StreamName,
        /// Its present limit.
        limit: u64,
    },
    /// The node that is to be the home is not a running member of the mesh, or is ephemeral.
    #[error("`{node}` is no node of the mesh that can keep a stream: check its name, that it is up, and not ephemeral")]
    NoSuchNode {
        /// The node.
        node: NodeId,
    },
    /// The mesh has too few nodes for the copies.
    #[error(
        "`copies` is {copies}, but the mesh has {nodes} other nodes that can keep one: choose fewer, or add nodes first"
    )]
    TooFewNodes {
        /// The number of copies.
        copies: usize,
        /// Number of other nodes that can keep a copy.
        nodes: usize,
    },
    /// The stream cannot be used.
    #[error(transparent)]
    Stream(#[from] StreamError),
}

/// Why messages were not appended. Unless stated otherwise, the stream has none of them.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AppendError {
    /// A condition is not met.
    #[error(transparent)]
    WrongVersion(#[from] WrongVersion),
    /// The last message of the stream is not the one that the publisher expects.
    #[error("nothing was appended: the last message of the stream has the number {last}")]
    WrongLast {
        /// Its number; 0 if there has been none.
        last: u64,
        /// Its idempotency key.
        key: Option<String>,
    },
    /// The request [counts only as a repetition](super::Append::only_if_repeated), and is none.
    #[doc(hidden)]
    #[error("nothing was appended: no earlier request has the key of this one")]
    NotRepeated,
    /// A message is invalid or exceeds a limit.
    #[error(transparent)]
    Draft(#[from] DraftError),
    /// A message is refused by its event type.
    #[error(transparent)]
    EventType(#[from] bellwether_catalogue::event_type::CheckError),
    /// The headers of a message are too long once the stream has added its own.
    #[error(transparent)]
    Headers(#[from] HeaderError),
    /// A message has a header that only the home of a stream sets.
    #[error("the header `{header}` is set by the stream: leave it out")]
    ReservedHeader {
        /// Name of the header.
        header: &'static str,
    },
    /// A topic does not belong to the stream.
    #[error("`{topic}` is not a topic of the stream `{stream}`: add a pattern for it, or append to another stream")]
    OtherTopic {
        /// The topic.
        topic: Topic,
        /// Name of the stream.
        stream: StreamName,
    },
    /// The [age](super::Append::max_age) is out of range, or the stream is no bucket.
    #[error("the `max_age` of a value must be from 1 s up to {}, and its stream a bucket", match limit {
        Some(limit) => format!("the {limit:?} of its bucket"),
        None => "100 years".to_owned(),
    })]
    MaxAge {
        /// `max_age` of the stream.
        limit: Option<Duration>,
    },
    /// There are no messages, or too many.
    #[error("{count} messages were given: append from 1 to {MAX_APPENDED} at once")]
    Count {
        /// Number of messages.
        count: usize,
    },
    /// Several messages are too large together.
    #[error("the messages have {bytes} bytes together: append at most {MAX_PAYLOAD_BYTES} at once")]
    TooLarge {
        /// Size in bytes.
        bytes: usize,
    },
    /// The stream is full, and refuses messages then.
    #[error("nothing was appended: the stream is full, {0}")]
    Full(Limit),
    /// This node keeps as much as it may in all its streams.
    #[error("nothing was appended: the streams of this node have {limit} bytes together, which is the limit")]
    HomeFull {
        /// Maximum size in bytes.
        limit: u64,
    },
    /// The request was sent before, and keys were forgotten since then. Its messages may have been appended then.
    #[error(
        "it is unknown whether the first request has appended the messages: that was too long ago; nothing was appended now"
    )]
    UnknownOutcome,
    /// The home was lost before it has answered. The messages may be appended.
    #[error(
        "the node `{home}`, which keeps the stream, was lost before it has answered: the messages may be appended; repeat \
         the request with its key, or read the topic"
    )]
    HomeLost {
        /// The home of the stream.
        home: NodeId,
    },
    /// Too few copies have answered. The error says whether the messages may still be appended.
    #[error(transparent)]
    TooFewCopies(#[from] TooFewCopies),
    /// The disk has a problem. The messages cannot be read, but may be there after a restart. Repeat the request with its
    /// key.
    #[error("the messages are not on disk: {0}")]
    NotStored(StorageProblem),
    /// The stream cannot be used. If it was deleted meanwhile, so were the messages.
    #[error(transparent)]
    Stream(#[from] StreamError),
}

/// Why messages were not purged.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PurgeError {
    /// There are too many purges of single topics or patterns.
    #[error(transparent)]
    TooMany(#[from] TooManyPurges),
    /// Too few copies have answered. The error says whether the messages may be removed.
    #[error(transparent)]
    TooFewCopies(#[from] TooFewCopies),
    /// The pattern belongs to a queue group.
    #[error("a pattern with `$queue:` belongs to a queue group: leave that part out")]
    QueueGroup,
    /// The stream cannot be used. If the purge could not be stored, the messages may be gone after a restart.
    #[error(transparent)]
    Stream(#[from] StreamError),
}
