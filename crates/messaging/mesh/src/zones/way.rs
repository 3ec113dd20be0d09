//! Ways to another zone: how requests get there, and how relays pass them on.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;

use bellwether_message::{NodeId, Source, ZoneName};
use bellwether_protocol::control::{self, MAX_FRAME};
use bellwether_protocol::lane::Lane;
use bellwether_protocol::zones::{Listing, ZONE_REQUEST, ZoneRequest};
use quinn::{Connection, ReadError, RecvStream, SendStream, VarInt};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};

use super::line::ZoneLine;
use super::relay::Relay;
use super::serving;
use crate::linking::requests::{LOST, NOT_PASSED_ON};
use crate::network::control_stream;
use crate::shared::Shared;

/// Priority of streams that are passed on, below every feed on the lane.
const PRIORITY: i32 = -3;
/// Bytes in transit between this node's relay and the node itself. When full, the writer waits.
const LOCAL_BYTES: usize = 64 * 1024;

/// The next step from this node to another zone.
#[derive(Clone)]
pub(super) enum Way {
    /// The link to a member of this zone.
    Member(Source),
    /// The relay in this node.
    Here(Arc<Relay>),
    /// The line of that relay.
    Line(Arc<ZoneLine>),
    /// Its lines to both halves of a zone that is cut in two.
    Halves(Arc<Halves>),
}

/// The lines to a zone that is cut in two.
pub(super) struct Halves {
    pub(super) first: Arc<ZoneLine>,
    pub(super) second: Arc<ZoneLine>,
    /// The nodes that only the second line reaches.
    pub(super) of_second: BTreeSet<NodeId>,
}

/// Both directions of a stream, to another node or within this node.
pub(super) struct Pipe {
    pub(super) reader: Box<dyn AsyncRead + Send + Unpin>,
    pub(super) writer: Box<dyn AsyncWrite + Send + Unpin>,
}

impl Pipe {
    pub(super) fn of_stream(send: SendStream, recv: RecvStream, priority: i32) -> Self {
        send.set_priority(priority).ok();
        Self {
            reader: Box::new(recv),
            writer: Box::new(send),
        }
    }

    fn pair() -> [Self; 2] {
        let ends: [_; 2] = tokio::io::duplex(LOCAL_BYTES).into();
        ends.map(tokio::io::split).map(|(reader, writer)| Self {
            reader: Box::new(reader),
            writer: Box::new(writer),
        })
    }

    /// Reads the answer to a request for members until `listing` is complete again. `None` if the stream has ended. Not
    /// cancel safe.
    pub(super) async fn read_listing(&mut self, listing: &mut Listing) -> Option<()> {
        loop {
            let len = self.reader.read_u32_le().await.ok()? as usize;
            let mut bytes = vec![0; Some(len).filter(|len| *len <= MAX_FRAME)?];
            self.reader.read_exact(&mut bytes).await.ok()?;
            // Frames of a later version are skipped.
            let frame = bellwether_message::codec::decode_known(&bytes).ok()?;
            if frame.is_some_and(|frame| listing.apply(frame)) {
                return Some(());
            }
        }
    }
}

impl Way {
    /// Requests members or feeds.
    pub(super) async fn pipe(&self, shared: &Arc<Shared>, lane: Lane, request: ZoneRequest) -> Option<Pipe> {
        let Self::Here(relay) = self else {
            let (_, send, recv) = self.request(shared, lane, &request).await?;
            return Some(Pipe::of_stream(send, recv, serving::CONTROL_PRIORITY));
        };
        let [near, far] = Pipe::pair();
        let serving = serving::serve_relayed(shared.clone(), relay.clone(), request, far, None);
        shared.supervisor.spawn("relay for this node", serving);
        Some(near)
    }

    /// Opens a stream that is connected through to a node of a zone, in the name of `from`.
    pub(super) async fn connect(
        &self,
        shared: &Shared,
        lane: Lane,
        (zone, to): (&ZoneName, &Source),
        from: &Source,
    ) -> Option<(Connection, SendStream, RecvStream)> {
        let [to, from] = [to, from].map(|source| (source.node.to_string(), source.epoch.0));
        let zone = zone.to_string();
        self.request(shared, lane, &ZoneRequest::Forward { zone, to, from })
            .await
    }

    /// Sends a request to the next node, on a stream of its own.
    pub(super) async fn request(
        &self,
        shared: &Shared,
        lane: Lane,
        request: &ZoneRequest,
    ) -> Option<(Connection, SendStream, RecvStream)> {
        let connection = match self {
            Self::Member(member) => {
                let session = shared.links.to_node(&member.node);
                let session = session.filter(|session| session.peer == *member && session.shares_zone)?;
                session.lane(shared, lane).await.ok()?
            }
            _ => self.line_for(request)?.lane(shared, lane).await?,
        };
        let (send, recv) = request_on(&connection, request).await?;
        Some((connection, send, recv))
    }

    /// The line on which a request leaves this zone from this node.
    fn line_for(&self, request: &ZoneRequest) -> Option<Arc<ZoneLine>> {
        match self {
            Self::Member(_) => None,
            Self::Here(relay) => relay.way()?.line_for(request),
            Self::Line(line) => Some(line.clone()),
            Self::Halves(halves) => {
                let is_of_second = |to: &str| halves.of_second.iter().any(|node| node.as_str() == to);
                match request {
                    ZoneRequest::Forward { to: (to, _), .. } if is_of_second(to) => Some(halves.second.clone()),
                    _ => Some(halves.first.clone()),
                }
            }
        }
    }
}

/// Sends a request on a new stream of a connection.
pub(super) async fn request_on(connection: &Connection, request: &ZoneRequest) -> Option<(SendStream, RecvStream)> {
    let (mut send, recv) = connection.open_bi().await.ok()?;
    control_stream::write(&mut send, &(ZONE_REQUEST, request)).await.ok()?;
    Some((send, recv))
}

/// Decodes a request that begins with [`ZONE_REQUEST`].
pub(super) fn decode_request(bytes: &[u8]) -> Option<ZoneRequest> {
    control::decode::<(u8, ZoneRequest)>(bytes).map(|(_, request)| request)
}

/// Connects a stream with the one that `onward` opens, in both directions, until both have ended.
pub(super) async fn pass_on(
    send: SendStream,
    recv: RecvStream,
    onward: impl Future<Output = Option<(Connection, SendStream, RecvStream)>>,
) {
    let mut back = Unfinished(Some(send), NOT_PASSED_ON);
    let Some((_, onward_send, onward_recv)) = onward.await else {
        return;
    };
    back.1 = LOST;
    tokio::join!(copy(recv, Unfinished(Some(onward_send), LOST)), copy(onward_recv, back));
}

/// A stream that is reset with a code unless it is taken out. By itself, a stream that is dropped looks complete.
struct Unfinished(Option<SendStream>, VarInt);

impl Drop for Unfinished {
    fn drop(&mut self) {
        if let Some(send) = &mut self.0 {
            let _ = send.reset(self.1);
        }
    }
}

/// Copies one direction, with its end or reset. If the receiver stops reading, `from` is stopped by being dropped.
async fn copy(mut from: RecvStream, mut to: Unfinished) {
    let Some(send) = &mut to.0 else { return };
    send.set_priority(PRIORITY).ok();
    let mut stopped = pin!(send.stopped());
    let ended = loop {
        let read = tokio::select! {
            read = from.read_chunk(usize::MAX, true) => read,
            _ = &mut stopped => return,
        };
        match read {
            Ok(Some(chunk)) => {
                if send.write_chunk(chunk.bytes).await.is_err() {
                    return;
                }
            }
            ended => break ended,
        }
    };
    match ended {
        Ok(_) => to.0 = None,
        Err(ReadError::Reset(code)) => to.1 = code,
        Err(_) => {}
    }
}
