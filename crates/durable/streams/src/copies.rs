//! Copies of a stream on other nodes: how its home sends it, and how a holder keeps it.
//!
//! The home writes a batch of messages, [sends](sending) it to the holders, and commits it when half of them have synced
//! it. Until then it writes nothing more. A [holder](holding) has the log, the purges and the progress of the bridge in
//! the formats of the home, so to become the home it only opens them. `messaging/protocol/README.md` has the order of steps.
//!
//! ```text
//! question, answer = length of the head (u32 LE) ‖ head, as JSON ‖ batches, see `bellwether_store::StreamCopy`
//! ```
//!
//! A [survey](Survey) begins a session with a holder, and ends any earlier one. So neither a late update nor
//! a home that was replaced can change a copy.
//!
//! With several voters, a node is the home only after an election. A vote begins a session, too, in
//! which the winner fetches what it lacks.

mod abandoned;
mod fetching;
mod files;
mod fills;
mod groups;
mod holding;
mod indexing;
mod mending;
mod rewriting;
mod sending;

use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use bellwether_mesh::{BoxFuture, Lane, Raw, Subject};
use bellwether_message::{Envelope, NodeId};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

pub(crate) use self::fetching::Source;
pub(crate) use self::files::CopyState;
pub(crate) use self::groups::GroupProgress;
pub use self::groups::WorkGroups;
pub use self::holding::Copies;
pub(crate) use self::holding::storage;
pub(crate) use self::mending::Mending;
pub(crate) use self::sending::{Senders, Session, at, changed};
use crate::directory::Directory;
use crate::log::{Progress, Snapshot, Stream};
use crate::questions::{Asks, frame, questions, split_head};
use crate::requests::{GroupStates, StreamError};
use crate::rules::candidate::Polled;
use crate::rules::election::Standing;
use crate::rules::rewriting::Order;
use crate::rules::{Definition, Erasures, LogOutline, Purge, Reading, Rewritten, StreamId, is_default};

/// A node that is linked but does not answer in time counts as away: its disk may hang.
pub(crate) const COPY: Subject<Raw, Raw> = Subject::new("stream_copy", Lane::Urgent).within(Duration::from_secs(30));
/// Batches are sent together up to this size in bytes, and one batch more.
pub(crate) const SENT_BYTES: usize = 2 * 1024 * 1024;

/// What copies and elections need of the streams whose home is this node.
pub(crate) trait OwnStreams: fmt::Debug + Send + Sync {
    /// Starts the tasks that look after files, unless they run.
    fn start_keeper(self: Arc<Self>);

    /// Whether this node has a stream open as its home, or is opening it.
    fn has_files_open(&self, id: StreamId) -> bool;

    /// Ends a stream. It is opened again if this node is still its home.
    fn reopen(self: Arc<Self>, stream: &Arc<Stream>);

    /// Opens a branch that this node has just created.
    fn open_branch(self: Arc<Self>, branch: Definition) -> BoxFuture<'static, Result<Arc<Stream>, StreamError>>;

    /// Adds messages of another stream to a branch, and waits until they are on disk. Returns false if the branch has ended.
    fn add_to_branch<'a>(&self, branch: &'a Arc<Stream>, messages: &'a [Envelope]) -> BoxFuture<'a, bool>;
}

questions! {
    /// What a home asks its holders, and a node with a copy the home. Any answer can be a [`CopyError`] instead.
    enum CopyQuestion {
        [
            /// The home in this definition begins a session.
            Survey(Box<Definition>) -> Surveyed,
            /// Changes a copy in this session. Batches follow. Answered with the last number of the copy.
            Update(StreamId, u64, Box<CopyUpdate>) -> u64,
            /// What the copy has beside its log, in this session.
            State(StreamId, u64) -> CopyUpdate,
            /// The batches of the copy in this session, from a number on. They follow the answer, which says whether they
            /// are the last.
            Fetch(StreamId, u64, u64) -> bool,
            /// Whether the node has a copy that has caught up. Changes nothing.
            IsWhole(StreamId) -> bool,
            /// A node that is not listed has this log. Answered with the number up to which the log is right, and whether
            /// the node is to keep it.
            Compare(StreamId, NodeId, LogOutline) -> (u64, bool),
            /// Begins a pass over the files of a copy with these purges, in this session, unless one runs. Without an
            /// order, only asks.
            Rewrite(StreamId, u64, Option<(Order, Vec<Purge>)>) -> Rewritten,
            /// A part of the log that the asking node cannot read. Its batches follow the answer; none if it is not there.
            Part(StreamId, PartWanted) -> (),
            /// What a node has, and whether it would vote for this candidate. Changes nothing.
            Poll(Box<Definition>, NodeId) -> Polled,
            /// Asks for a vote for this candidate in this term. The vote begins a session.
            Elect(Box<Definition>, NodeId, u64) -> Voted,
            /// The home asks a voter to stand for election now. Answered with the definition of the term that it has won.
            Stand(Box<Definition>) -> Box<Definition>,
            /// Stores a definition.
            Keep(Box<Definition>) -> (),
        ]
    }
}

/// What a holder has.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Surveyed {
    pub(crate) session: u64,
    pub(crate) log: LogOutline,
    /// Whether the copy has caught up since it was begun.
    pub(crate) is_whole: bool,
    #[serde(default)]
    pub(crate) rewritten: Rewritten,
    #[serde(default)]
    pub(crate) standing: Standing,
    /// As in a [vote](crate::election::Vote::lost_through).
    #[serde(default)]
    pub(crate) lost_through: u64,
}

/// A vote, with all that the voter has beside its messages.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Voted {
    pub(crate) surveyed: Surveyed,
    pub(crate) state: CopyUpdate,
    /// Whether the progress of the work groups is that of the home, as it is now.
    pub(crate) has_own_groups: bool,
}

/// Which part of a log is wanted.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct PartWanted {
    pub(crate) first: u64,
    pub(crate) last: u64,
    /// The log into which it has to fit.
    pub(crate) log: LogOutline,
    /// It has to be erased up to this round.
    pub(crate) erased: u64,
}

/// Changes to a copy. Whatever is absent stays as it is.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct CopyUpdate {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) definition: Option<Definition>,
    /// In the first update of a session: the log ends at this number, and `purges` replace all earlier ones.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) cut: Option<u64>,
    /// With `cut`: the copy lacks its beginning, and is begun again.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) empties: bool,
    /// The home has no files with messages before this number.
    pub(crate) first: u64,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) purges: Vec<Purge>,
    /// The state of the stream with these purges, for the [index](indexing) of the copy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) snapshot: Option<Snapshot>,
    /// With a later round of forgotten purges, `purges` replace all earlier ones.
    #[serde(skip_serializing_if = "Erasures::is_none")]
    pub(crate) erasures: Erasures,
    /// The files that the batches come from are rewritten up to this number.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) rewritten: Option<u64>,
    /// With `cut`: they are erased up to this round.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) erased: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) progress: Option<Progress>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) groups: Option<GroupStates>,
    /// Replaces the progress of these groups only. A group without records is removed.
    #[serde(skip_serializing_if = "GroupStates::is_empty")]
    pub(crate) changed_groups: GroupStates,
    /// With any groups: the number of their last change in the term of the home.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) groups_change: u64,
    /// Whether the copy has caught up with this update.
    pub(crate) is_whole: bool,
    /// The holder becomes the home in this term, and has everything for that with this update.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) home_in: Option<u64>,
    /// With `cut`: the id that the copy has from now on.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) copy: Option<u64>,
    /// With this update, the copy has caught up with the home of this term.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) copied_in: Option<u64>,
    /// If messages have ages of their own: what the clocks show that have stamped them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) clocks: Vec<Reading>,
}

/// Why a question about a copy has failed.
#[derive(Debug, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
pub(crate) enum CopyError {
    /// The other node knows a later definition.
    #[error("the stream has another home now, or is deleted")]
    Outdated(Box<Definition>),
    #[error("{0}")]
    Failed(String),
    /// The other node has voted in this term.
    #[error("the node has voted in a later term")]
    Promised(u64),
}

impl CopyError {
    pub(crate) fn failed(why: impl ToString) -> Self {
        Self::Failed(why.to_string())
    }
}

impl From<io::Error> for CopyError {
    fn from(err: io::Error) -> Self {
        Self::Failed(bellwether_text::with_causes(&err))
    }
}

/// Asks another node about a copy, once. Also returns the batches of the answer.
pub(crate) async fn ask_about_copy<Q: Asks<CopyQuestion>>(
    directory: &Arc<Directory>,
    node: &NodeId,
    question: Q,
    batches: &[u8],
) -> Result<(Q::Answer, Bytes), CopyError> {
    let mesh = directory.node.mesh.as_ref();
    let mesh = mesh.ok_or_else(|| CopyError::failed("this node is in no mesh"))?;
    let mut question = frame(&question.into(), &[]);
    question.0.extend_from_slice(batches);
    let answer = Bytes::from(mesh.ask(&COPY, node, &question).await.map_err(CopyError::failed)?.0);
    let (head, batches) = split_head::<Result<Q::Answer, CopyError>>(&answer)
        .ok_or_else(|| CopyError::failed("the answer of the node is not understood"))?;
    if let Err(CopyError::Outdated(later)) = &head {
        directory.learn([Definition::clone(later)]);
    }
    Ok((head?, answer.slice_ref(batches)))
}
