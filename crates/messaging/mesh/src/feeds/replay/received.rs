//! The answer to one request while it is read: from a peer, or from a copy on this node.

use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bellwether_broker::Broker;
use bellwether_message::{Epoch, Instance, NodeId, Source};
use bellwether_protocol::copies::{ALL_EPOCHS, COPY_REQUEST, CopyRequest};
use bellwether_protocol::feature::Feature;
use bellwether_protocol::feed_reader::ReceiveError;
use bellwether_protocol::frame::STREAM_DATA;
use bellwether_protocol::lane::Lane;
use bellwether_protocol::replay::{ReplayCursor, ReplayReader, ReplayRequest, STILL_SEARCHING, Searched};
use quinn::{Connection, ReadError, ReadExactError, RecvStream, SendStream};
use tokio::time::timeout;

use super::{LocalFeed, Part, ReplayError, Replays};
use crate::feeds::copies::lacks;
use crate::linking::dial::LinkError;
use crate::linking::reader::{StreamError, read_preface};
use crate::linking::requests::{LOST, NOT_PASSED_ON};
use crate::linking::turns::Turn;
use crate::network::control_stream;
use crate::shared::Shared;
use crate::zones::{features_of, in_other_zone};

/// Time limit for each part of an answer, and for each sign of a long search. A peer that exceeds it counts as not
/// asked. While live messages use up the whole link, no replay advances.
const ANSWER_WITHIN: Duration = Duration::from_secs(30);
/// A peer from which nothing arrives for this long, beside the round trip, does not answer: it acknowledges the
/// request, and the live messages that go first, as soon as they arrive. Other replays wait for the present replay.
const SILENT_AFTER: Duration = Duration::from_secs(2);

/// An answer while it is read.
pub(super) enum ReplayAnswer {
    Peer(Box<PeerAnswer>),
    /// From a copy on this node's disk.
    Here(Box<LocalFeed>),
}

impl ReplayAnswer {
    /// Requests a part of a feed from its source or, if one is given, from the holder of a copy.
    pub(super) async fn request(
        shared: &Arc<Shared>,
        holder: Option<&NodeId>,
        source: &Arc<Source>,
        (request, is_for_user): (&ReplayRequest, bool),
        replays: &Replays,
    ) -> Result<Self, ReplayError> {
        match holder {
            Some(holder) if *holder == shared.own.node => {
                open_copy(shared, source, request, replays).await.map(Self::Here)
            }
            holder => {
                let answer = PeerAnswer::request(shared, holder, source, (request, is_for_user), replays).await?;
                Ok(Self::Peer(Box::new(answer)))
            }
        }
    }

    pub(super) fn source(&self) -> &Arc<Source> {
        match self {
            Self::Peer(answer) => answer.reader.source(),
            Self::Here(copy) => copy.cursor.source(),
        }
    }

    pub(super) fn is_of_peer(&self) -> bool {
        matches!(self, Self::Peer(_))
    }

    pub(super) fn seen(&self) -> u64 {
        match self {
            Self::Peer(answer) => answer.reader.seen(),
            Self::Here(copy) => copy.cursor.next() - 1,
        }
    }

    pub(super) async fn read(&mut self) -> Result<Part, ReplayError> {
        match self {
            Self::Peer(answer) => answer.read().await,
            Self::Here(copy) => Ok(copy.read().await),
        }
    }

    /// Returns false if another replay waits for its turn, which it gets.
    pub(super) fn extend_turn(&mut self) -> bool {
        match self {
            Self::Peer(answer) => answer.turn.extend(),
            Self::Here(_) => true,
        }
    }
}

/// Opens a copy on this node's disk, to read the part of it that is requested.
async fn open_copy(
    shared: &Shared,
    source: &Arc<Source>,
    request: &ReplayRequest,
    replays: &Replays,
) -> Result<Box<LocalFeed>, ReplayError> {
    let instance = Instance::from_index(request.instance).ok_or(ReplayError::Refused)?;
    let copy = match replays {
        Replays::PieceAt(_) => shared
            .history
            .as_ref()
            .and_then(|history| history.log(instance, &source.node)),
        _ => shared
            .copies
            .as_ref()
            .and_then(|copies| copies.copy_of(instance, &source.node)),
    };
    let copy = copy.ok_or(ReplayError::Refused)?;
    let (request, present) = (request.clone(), source.epoch);
    let broker = shared.broker.reading_history(matches!(replays, Replays::PieceAt(_)));
    let opened = LocalFeed::open(&broker, instance, move |_, is_awaited| {
        let start = (Epoch(request.epoch), request.start);
        let through = (present, request.through);
        match request.patterns() {
            Some(patterns) => {
                let open = |start| ReplayCursor::of_copy(&copy, instance, &patterns, start, through, is_awaited);
                ReplayCursor::search(
                    request.query.0.as_deref(),
                    Searched::Copy(&copy),
                    start,
                    is_awaited,
                    open,
                )
            }
            None => Ok(None),
        }
    });
    opened.await.ok_or(ReplayError::Refused)
}

/// Waits until it is clear that the peer does not receive what was written to a stream that is finished. Never ends if it
/// does.
async fn silence(connection: &Connection, send: &SendStream) {
    let mut stopped = pin!(send.stopped());
    loop {
        let before = connection.stats().udp_rx.datagrams;
        if timeout(SILENT_AFTER + connection.rtt(), &mut stopped).await.is_ok() {
            return std::future::pending().await;
        }
        if connection.stats().udp_rx.datagrams == before {
            return;
        }
    }
}

/// Waits for a turn, and opens a stream to a source or to the holder of a copy.
async fn open(
    shared: &Shared,
    holder: Option<&NodeId>,
    source: &Source,
    lane: Lane,
    is_for_user: bool,
) -> Result<(Turn, (Connection, SendStream, RecvStream)), ReplayError> {
    let asked = holder.unwrap_or(&source.node);
    let other = in_other_zone(shared, asked);
    if let Some(other) = other.filter(|other| holder.is_some() || other.epoch == source.epoch) {
        let turn = other.replay_turns.take(is_for_user).await;
        let stream = other.open(shared, asked, lane).await;
        return Ok((turn, stream.ok_or(ReplayError::NotLinked)?));
    }
    let linked = shared.links.to_node(asked);
    let linked = linked.filter(|session| holder.is_some() || session.peer == *source);
    let session = linked.ok_or(ReplayError::NotLinked)?;
    let turn = tokio::select! {
        turn = session.replay_turns(lane).take(is_for_user) => turn,
        () = session.closed() => return Err(ReplayError::NotLinked),
    };
    let connection = session.lane(shared, lane).await?;
    let (send, recv) = connection.open_bi().await.map_err(LinkError::Connection)?;
    Ok((turn, (connection, send, recv)))
}

/// An answer of another node while it is received, in its turn.
pub(super) struct PeerAnswer {
    recv: RecvStream,
    reader: ReplayReader,
    turn: Turn,
    broker: Broker,
}

impl PeerAnswer {
    /// Waits for a turn and sends a request to a source, or to the holder of a copy, on the link to it.
    async fn request(
        shared: &Shared,
        holder: Option<&NodeId>,
        source: &Arc<Source>,
        (request, is_for_user): (&ReplayRequest, bool),
        replays: &Replays,
    ) -> Result<Self, ReplayError> {
        let instance = Instance::from_index(request.instance).ok_or(ReceiveError::Header)?;
        let (turn, (connection, mut send, mut recv)) =
            open(shared, holder, source, Lane::of(instance), is_for_user).await?;
        // Not before the link is there, which tells the features.
        let has_history =
            holder.is_none() && features_of(shared, &source.node).is_some_and(|of| of.has(Feature::History));
        let for_history = replays.for_history(source, request);
        let requesting = async {
            match for_history.filter(|_| has_history || *replays != Replays::WithHistory) {
                Some(request) => control_stream::write(&mut send, &request).await?,
                None if holder.is_some() => {
                    let request = CopyRequest::Replay {
                        node: source.node.to_string(),
                        present: source.epoch.0,
                        // Of this node's own feeds, only what its disk lacks is read from copies.
                        before: match source.node == shared.own.node {
                            true => {
                                let start = (Epoch(request.epoch), request.start);
                                lacks(shared, instance, start).await.unwrap_or_default().0
                            }
                            false => ALL_EPOCHS,
                        },
                        replay: request.clone(),
                    };
                    control_stream::write(&mut send, &(COPY_REQUEST, request)).await?;
                }
                None => control_stream::write(&mut send, request).await?,
            }
            // Nothing follows the request.
            let _ = send.finish();
            tokio::select! {
                kind = read_kind(&mut recv) => kind,
                () = silence(&connection, &send) => Err(ReplayError::Silent),
            }
        };
        let silent = |_| ReplayError::Silent;
        let mut kind = timeout(ANSWER_WITHIN, requesting).await.map_err(silent)??;
        while kind == STILL_SEARCHING {
            kind = timeout(ANSWER_WITHIN, read_kind(&mut recv)).await.map_err(silent)??;
        }
        if kind != STREAM_DATA {
            return Err(ReceiveError::Header.into());
        }
        let (header, start) = timeout(ANSWER_WITHIN, read_preface(&mut recv))
            .await
            .map_err(silent)??;
        let keyring = shared.keyring.borrow().clone();
        let keys = (shared.cluster.as_str(), &*keyring);
        let reader = ReplayReader::begin(&header, start, keys, (source, Epoch(request.epoch)), instance)?;
        Ok(Self {
            recv,
            reader,
            turn,
            broker: shared.broker.for_node_itself(),
        })
    }

    async fn read(&mut self) -> Result<Part, ReplayError> {
        let read = timeout(ANSWER_WITHIN, self.recv.read_chunk(usize::MAX, true)).await;
        let mut deliveries = VecDeque::new();
        match read.map_err(|_| ReplayError::Silent)? {
            Ok(Some(chunk)) => self.reader.take(chunk.bytes, &self.broker, &mut deliveries)?,
            Ok(None) => return Err(ReplayError::Silent),
            Err(err) => return Err(StreamError::Read(err).into()),
        }
        Ok(Part {
            source: self.reader.source().clone(),
            deliveries,
            seen: Some(self.reader.seen()),
            is_last: self.reader.is_complete(),
            is_cut: !self.reader.has_ended(),
        })
    }
}

/// Reads the byte with which an answer begins.
async fn read_kind(recv: &mut RecvStream) -> Result<u8, ReplayError> {
    let mut kind = [0];
    match recv.read_exact(&mut kind).await {
        Ok(()) => Ok(u8::from_be_bytes(kind)),
        Err(ReadExactError::ReadError(ReadError::Reset(code))) if ![LOST, NOT_PASSED_ON].contains(&code) => {
            Err(ReplayError::Refused)
        }
        Err(err) => Err(StreamError::ReadExact(err).into()),
    }
}
