//! Replays: requests the retained part of a source's feeds. While the source is away or has lost them, a copy is read.

mod ahead;
mod answer;
mod local_feed;
mod one_message;
mod reading;
mod received;
mod request;
mod search_turns;

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

use bellwether_broker::Delivery;
use bellwether_message::{NodeId, Source, Timestamp};
use bellwether_protocol::feed_reader::ReceiveError;
use bellwether_protocol::history::{HISTORY_REQUEST, HistoryRequest};
use bellwether_protocol::replay::plan::Failure;
use bellwether_protocol::replay::{ReplayRequest, ReplayStart};
use tokio::sync::mpsc;

use self::ahead::Ahead;
pub(crate) use self::ahead::PATIENCE;
pub(crate) use self::answer::{answer, answer_with};
pub(crate) use self::local_feed::LocalFeed;
pub use self::one_message::find_message;
use self::reading::Reading;
use crate::linking::dial::LinkError;
use crate::linking::reader::StreamError;
use crate::network::control_stream::ControlError;
use crate::shared::{Mesh, Shared};

/// The answer of one source, which is read in the background. Dropping it ends the replay.
pub(crate) struct Replay {
    /// Where the parts that were taken end.
    position: Position,
    /// `None` from a [rewind](Self::rewind) until the next part is wanted.
    parts: Option<mpsc::Receiver<Result<Part, ReplayError>>>,
    ahead: Arc<Ahead>,
    is_complete: bool,
}

/// A replay, and how far it has come.
#[derive(Clone)]
struct Position {
    shared: Arc<Shared>,
    /// Writer of the feeds, in its present epoch.
    source: Arc<Source>,
    request: ReplayRequest,
    replays: Replays,
    /// The feed that is read.
    feed: Option<Arc<Source>>,
    is_for_user: bool,
    began_at: Timestamp,
}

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

impl Replay {
    /// Requests a part of the first feed that a source has from the epoch in the request on. The first part of the answer
    /// has no deliveries: it arrives as soon as the source begins to answer.
    pub(crate) fn start(mesh: &Mesh, source: &Arc<Source>, request: ReplayRequest, replays: Replays) -> Self {
        let position = Position {
            shared: mesh.shared.clone(),
            source: source.clone(),
            request,
            replays,
            feed: None,
            is_for_user: mesh.memory_of_user.is_some(),
            began_at: mesh.shared.broker.timestamp(),
        };
        let of_node = &mesh.shared.broker.client_memory().output;
        let ahead = Arc::new(Ahead::new(mesh.memory_of_user.iter().chain([of_node])));
        Self {
            parts: Some(Reading::spawn(position.clone(), ahead.clone())),
            position,
            ahead,
            is_complete: false,
        }
    }

    /// The next part. `None` after the last, or if the node is stopping. Cancel safe.
    pub(crate) async fn recv(&mut self) -> Option<Result<Part, ReplayError>> {
        let again = || Reading::spawn(self.position.clone(), self.ahead.clone());
        let parts = Some(&mut self.parts)
            .filter(|_| !self.is_complete)?
            .get_or_insert_with(again);
        if parts.is_empty() {
            self.ahead.on_awaited();
        }
        let next = parts.recv().await?;
        self.is_complete = !matches!(next, Ok(Part { is_last: false, .. }));
        if let Ok(part) = &next {
            self.ahead.on_taken(part);
            self.position.feed = Some(part.source.clone());
            (part.seen.into_iter()).for_each(|seen| self.position.go_on_at(seen.saturating_add(1)));
        }
        Some(next)
    }

    /// Drops what was read ahead. It is read again once it is wanted, and so are the messages of the last part from seq `from` on.
    pub(crate) fn rewind(&mut self, from: Option<u64>) {
        (self.parts, self.ahead) = (None, Arc::new(self.ahead.emptied()));
        if let Some(seq) = from {
            self.position.go_on_at(seq);
            self.is_complete = false;
        }
    }
}

impl fmt::Debug for Replay {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.position.request.fmt(formatter)
    }
}

impl Position {
    /// Goes on at this seq of the feed that is read.
    fn go_on_at(&mut self, seq: u64) {
        if let Some(feed) = &self.feed {
            (self.request.epoch, self.request.start) = (feed.epoch.0, ReplayStart::Seq(seq));
        }
    }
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
