//! Replays: requests the retained part of a source's feeds. While the source is away or has lost them, a copy is read.

mod answer;
mod local_feed;
mod one_message;
mod reading;
mod received;
mod turns;

use std::collections::VecDeque;
use std::sync::Arc;

use bellwether_broker::Delivery;
use bellwether_message::{NodeId, Source};
use bellwether_protocol::feed_reader::ReceiveError;
use bellwether_protocol::history::{HISTORY_REQUEST, HistoryRequest};
use bellwether_protocol::replay::ReplayRequest;
use bellwether_protocol::replay::plan::Failure;
use tokio::sync::mpsc;

pub(crate) use self::answer::{AnswerError, answer, answer_with, finish, refuse};
pub(crate) use self::local_feed::LocalFeed;
pub use self::one_message::find_message;
use self::reading::Reading;
use self::turns::Claim;
pub(crate) use self::turns::Turns;
use crate::feeds::reader::StreamError;
use crate::linking::control_stream::ControlError;
use crate::linking::dial::LinkError;
use crate::mesh::Mesh;

/// Maximum number of replays that one connection carries at once. Further replays wait for their turn.
pub(crate) const MAX_REPLAYS: usize = 16;
/// An answer that waits for its subscriber fills the window of its stream. If the pool for clients has no room for that, the answer
/// takes this many turns, so that a connection has two such windows at most.
const HEAVY_TURNS: u32 = 6;
/// Parts of an answer, of one packet each, that are read ahead of the subscriber.
const PARTS: usize = 16;
/// A part that completes more than this waits until the subscriber has taken all others.
const SMALL_PART_BYTES: usize = 8 * 1024;

/// The answer of one source, which is read in the background. Dropping it ends the replay.
pub(crate) type Replay = mpsc::Receiver<Result<Part, ReplayError>>;

/// What a replay reads.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Replays {
    /// What the source has in its backlog or has stored, or a configured copy of that.
    Retained,
    /// What the source retains, and its own history if it can have any.
    WithHistory,
    /// The configured copy at this holder. If that fails, as [`Retained`](Self::Retained).
    CopyAt(NodeId),
    /// A piece of the source's history, on the disk of this holder.
    PieceAt(NodeId),
}

impl Replays {
    /// The request as it is sent, if it reads history.
    pub(crate) fn for_history(&self, source: &Source, request: &ReplayRequest) -> Option<(u8, HistoryRequest)> {
        let piece_of = match self {
            Self::Retained | Self::CopyAt(_) => return None,
            Self::WithHistory => None,
            Self::PieceAt(_) => Some(source.node.to_string()),
        };
        let replay = request.clone();
        Some((HISTORY_REQUEST, HistoryRequest { piece_of, replay }))
    }
}

/// A part of an answer.
#[derive(Debug)]
pub(crate) struct Part {
    /// Writer of the feed: the source, in its present epoch or an earlier one.
    pub(crate) source: Arc<Source>,
    pub(crate) deliveries: VecDeque<Delivery>,
    /// Last seq that was accounted for; `None` as long as the feed has not advanced.
    pub(crate) seen: Option<u64>,
    pub(crate) is_last: bool,
    /// Whether the feed may have had more messages, which no node has any more. Counts in the last part.
    pub(crate) is_cut: bool,
}

/// Requests a part of the first feed that a source has from the epoch in the request on. The first part of the answer
/// has no deliveries: it arrives as soon as the source begins to answer.
pub(crate) fn start(mesh: &Mesh, source: &Arc<Source>, request: ReplayRequest, replays: Replays) -> Replay {
    let (sender, parts) = mpsc::channel(PARTS);
    let (shared, source) = (mesh.shared.clone(), source.clone());
    let is_for_user = mesh.is_for_user;
    shared.clone().supervisor.spawn("replay of a peer", async move {
        let mut reading = Reading {
            shared: &shared,
            source: &source,
            request,
            replays,
            feed: None,
            copied_until: None,
            claim: Claim { turns: 1, is_for_user },
            parts: &sender,
        };
        let read = tokio::select! {
            read = reading.read() => read,
            () = sender.closed() => Ok(()),
        };
        if let Err(err) = read {
            // An error means that the reader has gone.
            let _ = sender.send(Err(err)).await;
        }
    });
    parts
}

/// Why a source does not answer.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReplayError {
    /// The link to the node is missing or down.
    #[error("there is no link to the node")]
    NotLinked,
    /// The source has reset the stream instead of an answer.
    #[error("the node refuses the request")]
    Refused,
    /// The source does not answer, or has stopped answering.
    #[error("the node does not answer")]
    Silent,
    #[error("the link to the node is broken")]
    Link(#[from] LinkError),
    #[error("the request cannot be sent")]
    Control(#[from] ControlError),
    #[error("the node's answer is broken")]
    Stream(#[from] StreamError),
    #[error("the node's answer is invalid")]
    Invalid(#[from] ReceiveError),
}

impl ReplayError {
    /// Whether only the connection was lost. The lane may be dialed again at once.
    fn is_lost_connection(&self) -> bool {
        match self {
            Self::Link(LinkError::Connection(_)) | Self::Control(ControlError::Write(_)) => true,
            Self::Stream(err) => err.is_lost_connection(),
            _ => false,
        }
    }

    pub(crate) fn failure(&self) -> Failure {
        match self {
            Self::Silent => Failure::Slow,
            _ if self.may_pass() => Failure::Passing,
            _ => Failure::Final,
        }
    }

    /// Whether the node may answer later: it is away, or its answer was cut off.
    pub(crate) fn may_pass(&self) -> bool {
        match self {
            Self::NotLinked | Self::Silent | Self::Link(_) | Self::Control(_) => true,
            Self::Refused | Self::Invalid(_) => false,
            Self::Stream(err) => err.is_lost_connection(),
        }
    }
}
