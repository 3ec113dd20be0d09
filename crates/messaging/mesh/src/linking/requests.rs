//! What all requests have in common. Each has a stream of its own, on a link or on a line between zones.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use bellwether_message::{Source, ZoneName};
use bellwether_protocol::lane::Lane;
use bellwether_protocol::replay::FillError;
use quinn::{Connection, SendStream, VarInt};

use crate::network::control_stream::ControlError;

/// Maximum number of replays that one connection carries at once. Further replays wait for their turn.
pub(crate) const MAX_REPLAYS: usize = 16;
/// Questions that a node can ask another one at once, on each lane. Further questions wait.
pub(crate) const MAX_QUESTIONS: usize = 1024;
/// Maximum number of streams on a connection on which requests are passed on. Further streams wait.
const MAX_PASSED_ON: u32 = 8_192;
/// Code with which a relay resets a stream whose request has not reached its node. Nodes refuse requests with 0.
pub(crate) const NOT_PASSED_ON: VarInt = VarInt::from_u32(1);
/// Code with which a relay resets a stream after it has lost the way to the node.
pub(crate) const LOST: VarInt = VarInt::from_u32(2);

/// The node whose requests arrive on a connection.
#[derive(Clone)]
pub(crate) struct Asker {
    pub(crate) source: Source,
    /// The zone of the node that has dialed, if it is another one than this node's.
    pub(crate) other_zone: Option<ZoneName>,
    pub(crate) lane: Lane,
    pub(crate) connection: Connection,
    /// The highest number that was passed to [`allow_streams`](Self::allow_streams).
    pub(crate) allowed_streams: Arc<AtomicU32>,
}

impl Asker {
    /// Lets the node have at least this number of requests open at once.
    pub(crate) fn allow_streams(&self, count: u32) {
        if self.allowed_streams.fetch_max(count, Ordering::Relaxed) < count {
            self.connection.set_max_concurrent_bi_streams(VarInt::from_u32(count));
        }
    }

    /// Raises the number of streams of the connection. Most links never need that, and it takes memory.
    pub(crate) fn allow_passing_on(&self) {
        self.allow_streams(MAX_PASSED_ON);
    }
}

/// Tells the requester that it gets no answer.
pub(crate) fn refuse(send: &mut SendStream) -> Result<(), AnswerError> {
    let _ = send.reset(VarInt::from_u32(0));
    Ok(())
}

/// Ends an answer, and waits until the requester has received it or has gone.
pub(crate) async fn finish(send: &mut SendStream) {
    let _ = send.finish();
    let _ = send.stopped().await;
}

/// Why a request was not answered completely.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AnswerError {
    #[error("no request arrived")]
    NoRequest,
    #[error("the feed is not signed")]
    Unsigned,
    #[error(transparent)]
    Request(#[from] ControlError),
    #[error("the replay does not continue")]
    Fill(#[from] FillError),
    #[error("a feed cannot be read at present")]
    Feed(#[from] io::Error),
    #[error("the requester has gone")]
    Write(#[from] quinn::WriteError),
}
