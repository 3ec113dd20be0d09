//! Copies of a stream on other nodes, and how a stream gets another home.
//!
//! The home writes a batch of messages, [sends](sending) it to the holders, and commits it when half of them have synced
//! it. Until then it writes nothing more. A [holder](holding) has the log, the purges and the progress of the bridge in
//! the formats of the home, so to [become the home](moving) it only opens them. `protocol/README.md` has the order of steps.
//!
//! ```text
//! question, answer = length of the head (u32 LE) ‖ head, as JSON ‖ batches, see `bellwether_store::StreamCopy`
//! ```
//!
//! A [survey](Survey) begins a session with a holder, and ends any earlier one. So neither a late update nor
//! a home that was replaced can change a copy.

mod held;
mod holding;
mod moving;
mod replicating;
mod restoring;
mod sending;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bellwether_mesh::{Lane, Raw, Subject};
use bellwether_message::NodeId;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

pub use self::holding::Holdings;
pub(super) use self::replicating::Copying;
pub(super) use self::sending::changed;
use super::GroupStates;
use super::bridge::Progress;
use super::directory::Directory;
use super::questions::{Asks, frame, questions, split_head};
use crate::rules::{Definition, LogOutline, Purge, StreamId};

/// A node that is linked but does not answer in time counts as away: its disk may hang.
pub(super) const COPY: Subject<Raw, Raw> = Subject::new("stream_copy", Lane::Urgent).within(Duration::from_secs(30));
/// Batches are sent together up to this size in bytes, and one batch more.
const SENT_BYTES: usize = 2 * 1024 * 1024;

questions! {
    /// What a home asks its holders, and a node with a copy the home. Any answer can be a [`CopyError`] instead.
    enum CopyQuestion {
        [
            /// The home in this definition begins a session.
            Survey(Definition) -> Surveyed,
            /// Changes a copy in this session. Batches follow. Answered with the last number of the copy.
            Update(StreamId, u64, CopyUpdate) -> u64,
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
        ]
    }
}

/// What a holder has.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Surveyed {
    session: u64,
    log: LogOutline,
    /// Whether the copy has caught up since it was begun.
    is_whole: bool,
}

/// Changes to a copy. Whatever is absent stays as it is.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct CopyUpdate {
    #[serde(skip_serializing_if = "Option::is_none")]
    definition: Option<Definition>,
    /// In the first update of a session: the log ends at this number, and `purges` replace all earlier ones.
    #[serde(skip_serializing_if = "Option::is_none")]
    cut: Option<u64>,
    /// With `cut`: the copy lacks its beginning, and is begun again.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    empties: bool,
    /// The home has no files with messages before this number.
    first: u64,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    purges: Vec<Purge>,
    #[serde(skip_serializing_if = "Option::is_none")]
    progress: Option<Progress>,
    #[serde(skip_serializing_if = "Option::is_none")]
    groups: Option<GroupStates>,
    /// Whether the copy has caught up with this update.
    is_whole: bool,
    /// The holder becomes the home in this term, and has everything for that with this update.
    #[serde(skip_serializing_if = "Option::is_none")]
    home_in: Option<u64>,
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
}

impl CopyError {
    fn failed(why: impl ToString) -> Self {
        Self::Failed(why.to_string())
    }
}

impl From<io::Error> for CopyError {
    fn from(err: io::Error) -> Self {
        Self::Failed(bellwether_text::with_causes(&err))
    }
}

impl Directory {
    /// Asks another node about a copy, once. Also returns the batches of the answer.
    async fn ask_about_copy<Q: Asks<CopyQuestion>>(
        self: &Arc<Self>,
        node: &NodeId,
        question: Q,
        batches: &[u8],
    ) -> Result<(Q::Answer, Bytes), CopyError> {
        let mesh = self.node.mesh.as_ref();
        let mesh = mesh.ok_or_else(|| CopyError::failed("this node is in no mesh"))?;
        let mut question = frame(&question.into(), &[]);
        question.0.extend_from_slice(batches);
        let answer = Bytes::from(mesh.ask(&COPY, node, &question).await.map_err(CopyError::failed)?.0);
        let (head, batches) = split_head::<Result<Q::Answer, CopyError>>(&answer)
            .ok_or_else(|| CopyError::failed("the answer of the node is not understood"))?;
        if let Err(CopyError::Outdated(later)) = &head {
            self.learn([Definition::clone(later)]);
        }
        Ok((head?, answer.slice_ref(batches)))
    }
}
