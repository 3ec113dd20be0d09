//! Framing of data streams.
//!
//! ```text
//! stream  = kind (u8 = 2) ‖ header length (u16 LE) ‖ StreamHeader ‖ start (u64 LE) ‖ frame*
//! frame   = length (LEB128) ‖ 0 ‖ delta (LEB128) ‖ sealed message
//!         | length (LEB128) ‖ 1 ‖ sealed mark
//! ```
//!
//! `start` is the first seq that the stream accounts for. `delta` is the message's seq minus the seq of the previous
//! frame: the messages between were not wanted, and take up no frames. Neither is covered by the signature (TLS
//! protects them), because they differ from link to link while a message is signed once. Frames of other kinds are
//! skipped: later versions may add some.

mod parser;

use bellwether_message::{FrameKind, StreamHeader, leb128};
use bytes::{BufMut, BytesMut};

pub use self::parser::FrameParser;
pub(crate) use self::parser::read_varint;

/// First byte of a gossip stream. Its messages are [without what they repeat](crate::gossip_changes). No stream may get the
/// number 1, which nodes of 0.9.0 read as another form of gossip.
pub const STREAM_GOSSIP: u8 = 3;
/// First byte of a data stream.
pub const STREAM_DATA: u8 = 2;
/// Maximum length of a stream header in bytes: two names and some integers.
pub const MAX_STREAM_HEADER: usize = 512;

/// Appends the beginning of a data stream.
pub fn put_preface(header: &StreamHeader, start: u64, out: &mut BytesMut) {
    let header = header.encode();
    out.put_u8(STREAM_DATA);
    // Always fits: the lengths of cluster and node names are bounded.
    out.put_u16_le(u16::try_from(header.len()).unwrap_or(u16::MAX));
    out.put_slice(&header);
    out.put_u64_le(start);
}

/// Appends a message whose seq is `delta` above the seq of the previous frame.
pub fn put_message(delta: u64, body: &[u8], out: &mut BytesMut) {
    leb128::put((1 + leb128::len(delta) + body.len()) as u64, out);
    out.put_u8(FrameKind::Message as u8);
    leb128::put(delta, out);
    out.put_slice(body);
}

/// Appends a mark.
pub fn put_mark(body: &[u8], out: &mut BytesMut) {
    leb128::put((1 + body.len()) as u64, out);
    out.put_u8(FrameKind::Mark as u8);
    out.put_slice(body);
}

/// One frame of a data stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Frame<'a> {
    /// A message.
    Message {
        /// Seq of the message minus the seq of the previous frame.
        delta: u64,
        /// The sealed body.
        body: &'a [u8],
    },
    /// A mark.
    Mark {
        /// The sealed body.
        body: &'a [u8],
    },
}

/// Why a stream cannot be read any further.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    /// A frame announces a length above the limit.
    #[error("a frame is longer than allowed")]
    TooLong,
    /// A frame is empty or contains an invalid integer.
    #[error("a frame is malformed")]
    Malformed,
}
