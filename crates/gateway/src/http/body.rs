//! Reads request bodies within limits of size, time and memory.

mod budget;
mod json;
mod unpacking;
mod unread;

use std::error::Error;
use std::fmt::Arguments;
use std::ops::Range;
use std::pin::Pin;
use std::time::Duration;

use axum::body::{Body, HttpBody};
use bellwether_delivery::{Reason, Refusal};
use bytes::{Bytes, BytesMut};

pub(crate) use self::budget::{Budget, Share};
pub(crate) use self::json::{
    List, check_list_length, parse_beside, parse_flat, parse_json, parse_optional, parse_typed, read_json, refusal_of,
    with_tree,
};
pub(crate) use self::unpacking::unpack;
pub(crate) use self::unread::Unread;

/// Time for a client to send the whole body.
pub(crate) const BODY_READ_TIMEOUT: Duration = Duration::from_secs(30);
/// Up to this much of a body that is too large is still read: the largest payload any node can be configured to accept.
const DISCARD_BYTES: u64 = bellwether::messages::MAX_PAYLOAD_BYTES as u64;
/// A client that sends nothing for this long is considered to have stopped sending.
const DISCARD_IDLE: Duration = Duration::from_millis(300);

/// Words the refusal of a body of some size, given the limit.
type TooLarge = fn(Arguments<'_>, usize) -> Refusal;

/// Reads the whole body if it has at most `limit` bytes, which is a limit of the route. A declared size is checked before anything is read.
pub(crate) async fn read_within(body: Body, limit: usize) -> Result<Bytes, Refusal> {
    read(body, limit, body_too_large).await
}

/// Like [`read_within`], for a body that is a payload, and the `max_payload_bytes` of its instance.
pub(crate) async fn read_payload(body: Body, limit: usize) -> Result<Bytes, Refusal> {
    read(body, limit, payload_too_large).await
}

async fn read(mut body: Body, limit: usize, too_large: TooLarge) -> Result<Bytes, Refusal> {
    let declared = body.size_hint().lower();
    let reading = async {
        let read = match declared > limit as u64 {
            true => Err(too_large(format_args!("{declared}"), limit)),
            false => collect_within(&mut body, limit, too_large).await,
        };
        if matches!(&read, Err(err) if err.reason() == Reason::TooLarge) && declared <= DISCARD_BYTES {
            discard(&mut body).await;
        }
        read
    };
    match tokio::time::timeout(BODY_READ_TIMEOUT, reading).await {
        Ok(payload) => payload,
        Err(_) => {
            let words = format!("the body did not arrive within {} s", BODY_READ_TIMEOUT.as_secs());
            Err(Refusal::new(Reason::SlowBody, words))
        }
    }
}

/// Reads and discards the rest of a body that was rejected. If the connection closed while the client is still sending,
/// the client would see a reset instead of the answer. Ends early if the client has stopped sending and waits for the
/// answer.
pub(crate) async fn discard(body: &mut Body) {
    let mut bytes = 0;
    while let Ok(Some(Ok(piece))) = tokio::time::timeout(DISCARD_IDLE, next_piece(body)).await {
        bytes += piece.len() as u64;
        if bytes > DISCARD_BYTES {
            return;
        }
    }
}

/// Reads the next piece of a body. `None` at its end.
pub(crate) async fn next_piece(body: &mut Body) -> Option<Result<Bytes, Refusal>> {
    let frame = std::future::poll_fn(|context| Pin::new(&mut *body).poll_frame(context)).await?;
    Some(match frame {
        // Trailers are ignored.
        Ok(frame) => Ok(frame.into_data().unwrap_or_default()),
        Err(err) => Err(refusal_of_body(&err)),
    })
}

async fn collect_within(body: &mut Body, limit: usize, too_large: TooLarge) -> Result<Bytes, Refusal> {
    let mut first = Bytes::new();
    let mut rest = BytesMut::new();
    while let Some(piece) = next_piece(body).await {
        let piece = piece?;
        let bytes = first.len() + rest.len() + piece.len();
        if bytes > limit {
            return Err(too_large(format_args!("at least {bytes}"), limit));
        }
        if first.is_empty() {
            first = piece;
        } else {
            rest.extend_from_slice(&piece);
        }
    }
    // Most payloads arrive in one piece and are not copied.
    if rest.is_empty() {
        return Ok(first);
    }
    let mut whole = BytesMut::with_capacity(first.len() + rest.len());
    whole.extend_from_slice(&first);
    whole.extend_from_slice(&rest);
    Ok(whole.freeze())
}

fn body_too_large(bytes: Arguments<'_>, limit: usize) -> Refusal {
    let words = format!("the body has {bytes} bytes; this route takes at most {limit} bytes");
    Refusal::new(Reason::TooLarge, words)
}

fn payload_too_large(bytes: Arguments<'_>, limit: usize) -> Refusal {
    let words = format!("the payload has {bytes} bytes; this instance takes at most {limit} (`max_payload_bytes`)");
    Refusal::new(Reason::TooLarge, words)
}

/// The answer to a body that cannot be read to its end.
pub(crate) fn refusal_of_body(err: &axum::Error) -> Refusal {
    let mut causes = std::iter::successors(err.source(), |cause| (*cause).source());
    match causes.find_map(|cause| cause.downcast_ref::<Unreadable>()) {
        Some(Unreadable(refusal)) => refusal.clone(),
        None => Refusal::new(Reason::BadBody, format!("the body ended early: {err}")),
    }
}

/// Why a body cannot be unpacked, or read any further.
#[derive(Debug, thiserror::Error)]
#[error("{}", .0.words())]
struct Unreadable(Refusal);

/// The place of a record in a body. It is small, since a record may have only two bytes.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Span(u32, u32);

impl Span {
    /// `part` is a slice of `body`, which has less than 4 GiB.
    pub(crate) fn of(part: &[u8], body: &[u8]) -> Self {
        let start = part.as_ptr().addr() - body.as_ptr().addr();
        Self(start as u32, (start + part.len()) as u32)
    }

    pub(crate) fn range(self) -> Range<usize> {
        self.0 as usize..self.1 as usize
    }
}
