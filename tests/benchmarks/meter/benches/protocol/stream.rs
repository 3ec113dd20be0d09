//! A piece of a data stream, as it arrives.

use bellwether_meter::sample;
use bellwether_protocol::frame::put_message;
use bytes::{Bytes, BytesMut};

/// Bytes that a writer passes on at once.
const CHUNK: usize = 64 * 1024;
/// How a stream arrives, with the size of its pieces in bytes: all at once, or packet by packet, so that frames span
/// several of them.
pub(crate) const ARRIVALS: [(&str, usize); 2] = [("in 64 KiB", usize::MAX), ("in packets", 1_400)];

/// The messages of a feed from its beginning, framed.
pub(crate) struct Stream {
    pub(crate) messages: usize,
    /// The result of each read; together, whole frames.
    pub(crate) chunks: Vec<Bytes>,
}

impl Stream {
    /// Creates a stream of as many messages as a writer passes on at once, in pieces of this size.
    pub(crate) fn new(payload: usize, piece: usize) -> Self {
        let mut stream = BytesMut::with_capacity(CHUNK);
        let mut messages = 0;
        for envelope in sample::feed(vec![sample::draft(payload); CHUNK / payload]) {
            if stream.len() < CHUNK {
                put_message(1, envelope.body(), &mut stream);
                messages += 1;
            }
        }
        let stream = stream.freeze();
        let starts = (0..stream.len()).step_by(piece);
        let chunks = starts.map(|at| stream.slice(at..stream.len().min(at.saturating_add(piece))));
        Self {
            messages,
            chunks: chunks.collect(),
        }
    }
}
