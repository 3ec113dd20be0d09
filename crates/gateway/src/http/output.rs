//! Lets all answers count towards the node's budget for clients.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::body::{Body, HttpBody};
use axum::http::{Method, Request};
use axum::response::{IntoResponse, Response};
use bellwether::Node;
use bellwether_delivery::{Charge, Reason, Refusal, Room, share};
use bytes::Bytes;
use hyper::body::{Frame, SizeHint};
use tokio::sync::Semaphore;
use tokio::time::timeout;

/// Longest wait of a request for room. Clients that do not read have made room before that.
const MAX_WAIT: Duration = Duration::from_secs(5);
/// Whole answers up to this size do not count. The buffers of their connection are larger.
const FREE_BYTES: u64 = 4 * 1024;
/// Memory for the answers that are being built, in MiB.
const BUILDING_MIB: u32 = 64;
/// The beginnings of the paths whose answers are built from much data while other tasks run, with the MiB that this takes.
const LARGE_ANSWERS: [(&str, u32); 5] = [
    ("/v1/series", 8),
    ("/v1/backup", 8),
    ("/v1/streams/", 4),
    ("/v1/groups/", 1),
    ("/v1/kv/", 1),
];
/// What series with their courses take. These keep their turn until they are built.
const COURSES_MIB: u32 = 32;
/// An answer that takes longer is waiting for another node, and holds little meanwhile.
const BUILT_WITHIN: Duration = Duration::from_secs(1);

/// The memory for the answers of a gateway. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Answers {
    pub(crate) node: Node,
    building: Arc<Semaphore>,
}

/// The MiB that it takes to build the answer to a request. `None` for those that never wait for room: of publishers and probes.
pub(crate) fn needed_mib<B>(request: &Request<B>) -> Option<u32> {
    let (path, query) = (request.uri().path(), request.uri().query().unwrap_or_default());
    let large = LARGE_ANSWERS.iter().find(|(beginning, _)| path.starts_with(beginning));
    match path {
        _ if request.method() != Method::GET => None,
        "/healthz" | "/readyz" => None,
        "/v1/series" if query.contains("since=") => Some(COURSES_MIB),
        _ if path.ends_with("/outcome") => Some(0),
        _ => Some(large.map_or(0, |(_, mib)| *mib)),
    }
}

impl Answers {
    pub(crate) fn new(node: Node) -> Self {
        let building = Arc::new(Semaphore::new(BUILDING_MIB as usize));
        Self { node, building }
    }

    /// Builds an answer once there is room. It counts until it is written.
    pub(crate) async fn counted(
        &self,
        needed_mib: Option<u32>,
        answering: impl Future<Output = Result<Response, Infallible>>,
    ) -> Response {
        let (mut built, mut answering) = (None, pin!(answering));
        if let Some(mib) = needed_mib.filter(|mib| *mib > 0 || self.node.client_memory().is_full()) {
            let admitted = async {
                let turn = self.building.acquire_many(mib).await;
                self.node.client_memory().room().await;
                turn
            };
            let Ok(_turn) = timeout(MAX_WAIT, admitted).await else {
                return self.no_room().into_response();
            };
            let within = if mib == COURSES_MIB {
                Duration::MAX
            } else {
                BUILT_WITHIN
            };
            built = timeout(within, &mut answering).await.ok();
        }
        let Ok(response) = match built {
            Some(built) => built,
            None => answering.await,
        };
        response.map(|body| match body.size_hint().exact() {
            Some(..=FREE_BYTES) => body,
            // A whole answer exists already, so waiting would save nothing.
            size => Body::new(Counted {
                body,
                room: needed_mib.filter(|_| size.is_none()).map(|_| Room::current()),
                rest: VecDeque::new(),
            }),
        })
    }

    fn no_room(&self) -> Refusal {
        let memory = self.node.client_memory();
        memory.refused.add(1);
        let words = match memory.is_full() {
            true => format!("the {} bytes of `client_memory_bytes` are in use", memory.limit()),
            false => format!("the {BUILDING_MIB} MiB for building large answers are in use"),
        };
        Refusal::new(
            Reason::NoRoom,
            format!("the node has no memory for this answer: {words}; try again later"),
        )
    }
}

struct Counted {
    body: Body,
    /// Set for a stream. Its large chunks are [shared](share).
    room: Option<Room>,
    /// The further parts of such a chunk.
    rest: VecDeque<Bytes>,
}

/// A piece of a body, which counts until the connection has written it.
struct Piece {
    bytes: Bytes,
    _charge: Charge,
}

impl AsRef<[u8]> for Piece {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl HttpBody for Counted {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let Self { body, room, rest } = &mut *self;
        if let Some(part) = rest.pop_front() {
            return Poll::Ready(Some(Ok(Frame::data(part))));
        }
        if let Some(room) = room {
            ready!(room.poll(context));
        }
        let counted = |bytes: Bytes| {
            let _charge = Charge::new(bytes.len());
            Bytes::from_owner(Piece { bytes, _charge })
        };
        let first_part = |chunk: Bytes| {
            if room.is_none() {
                return counted(chunk);
            }
            let [beginning, shared, end] = share(chunk);
            if !shared.is_empty() {
                rest.extend([shared, counted(end)]);
            }
            counted(beginning)
        };
        Pin::new(body)
            .poll_frame(context)
            .map_ok(|frame| frame.map_data(first_part))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
