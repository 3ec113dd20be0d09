//! Output that waits to be written to one client.
//!
//! It is kept in chunks of whole messages that are written one after the other, so that the chunks not yet begun can be
//! dropped when the client is disconnected.

use std::collections::VecDeque;

use bellwether_delivery::{SHARED_FROM_BYTES, share};
use bytes::Bytes;

/// A chunk of this size takes no further message.
const CHUNK_BYTES: usize = 64 * 1024;
/// Maximum number of chunks that one system call writes. The deliveries of one turn of a client fit into them.
pub(crate) const WRITTEN_CHUNKS: usize = 5;
/// Capacity of the second and further chunks, which are likely to be filled: a chunk and one more message.
const CHUNK_CAPACITY: usize = CHUNK_BYTES + 4 * 1024;
/// A chunk with more capacity than this is not reused.
const MAX_SPARE_BYTES: usize = 2 * CHUNK_BYTES;
/// Chunks that are kept to be reused.
const MAX_SPARES: usize = WRITTEN_CHUNKS;

#[derive(Debug)]
enum Chunk {
    Own(Vec<u8>),
    /// The [parts](share) of a large chunk.
    Beginning(Bytes),
    Shared(Bytes),
    End(Bytes),
}

impl Chunk {
    fn bytes(&self) -> &[u8] {
        match self {
            Self::Own(bytes) => bytes,
            Self::Beginning(bytes) | Self::Shared(bytes) | Self::End(bytes) => bytes,
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct OutputBuffer {
    chunks: VecDeque<Chunk>,
    /// Bytes of the first chunk that are written already.
    written: usize,
    bytes: usize,
    /// The size of the shared chunks.
    shared_bytes: usize,
    spares: Vec<Vec<u8>>,
}

impl OutputBuffer {
    /// Appends one whole message.
    pub(crate) fn add<T>(&mut self, write: impl FnOnce(&mut Vec<u8>) -> T) -> T {
        if !matches!(self.chunks.back(), Some(Chunk::Own(chunk)) if chunk.len() < CHUNK_BYTES) {
            let is_first = self.chunks.is_empty();
            let chunk = self.spares.pop().unwrap_or_else(|| match is_first {
                true => Vec::new(),
                false => Vec::with_capacity(CHUNK_CAPACITY),
            });
            self.chunks.push_back(Chunk::Own(chunk));
        }
        let Some(Chunk::Own(chunk)) = self.chunks.back_mut() else {
            return write(&mut Vec::new());
        };
        let before = chunk.len();
        let result = write(chunk);
        self.bytes = (self.bytes + chunk.len()).saturating_sub(before);
        if chunk.len() >= SHARED_FROM_BYTES {
            let [beginning, shared, end] = share(std::mem::take(chunk).into());
            self.shared_bytes += shared.len();
            self.chunks.pop_back();
            let parts = [Chunk::Beginning(beginning), Chunk::Shared(shared), Chunk::End(end)];
            self.chunks
                .extend(parts.into_iter().filter(|part| !part.bytes().is_empty()));
        }
        result
    }

    /// The next bytes to write; empty if everything was written.
    pub(crate) fn front(&self) -> &[u8] {
        let chunk = self.chunks.front().map(Chunk::bytes).unwrap_or_default();
        chunk.get(self.written..).unwrap_or_default()
    }

    /// The unwritten rest of the first chunk, and the chunks after it. If there are fewer, empty slices fill the array.
    pub(crate) fn parts(&self) -> [&[u8]; WRITTEN_CHUNKS] {
        std::array::from_fn(|nth| match nth {
            0 => self.front(),
            _ => self.chunks.get(nth).map(Chunk::bytes).unwrap_or_default(),
        })
    }

    /// `bytes` of the [parts](Self::parts) were written.
    pub(crate) fn advance(&mut self, bytes: usize) {
        self.written += bytes;
        self.bytes = self.bytes.saturating_sub(bytes);
        while let Some(chunk) = self.chunks.pop_front_if(|chunk| chunk.bytes().len() <= self.written) {
            self.written -= chunk.bytes().len();
            match chunk {
                Chunk::Own(mut chunk) if chunk.capacity() <= MAX_SPARE_BYTES && self.spares.len() < MAX_SPARES => {
                    chunk.clear();
                    self.spares.push(chunk);
                }
                Chunk::Shared(shared) => self.shared_bytes -= shared.len(),
                _ => {}
            }
        }
    }

    /// Frees the memory that is kept for further output.
    pub(crate) fn release(&mut self) {
        self.spares = Vec::new();
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The bytes that only this client holds.
    pub(crate) fn own_bytes(&self) -> usize {
        let is_in_shared = matches!(self.chunks.front(), Some(Chunk::Shared(_)));
        self.bytes + if is_in_shared { self.written } else { 0 } - self.shared_bytes
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.bytes == 0
    }

    /// Drops all chunks but the first, which may be written in part.
    pub(crate) fn drop_unstarted(&mut self) {
        let goes_on = |chunk: &&Chunk| matches!(chunk, Chunk::Shared(_) | Chunk::End(_));
        let kept = 1 + self.chunks.iter().skip(1).take_while(goes_on).count();
        for chunk in self.chunks.drain(kept.min(self.chunks.len())..) {
            self.bytes -= chunk.bytes().len();
            if let Chunk::Shared(shared) = chunk {
                self.shared_bytes -= shared.len();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn take(output: &mut OutputBuffer, limit: usize) -> Vec<u8> {
        let mut taken = output.parts().concat();
        taken.truncate(limit);
        output.advance(taken.len());
        taken
    }

    #[test]
    fn messages_are_written_in_order() {
        let mut output = OutputBuffer::default();
        let mut expected = Vec::new();
        for number in 0..5000_u32 {
            let text = format!("message {number} {}\r\n", "x".repeat((number % 97) as usize));
            output.add(|out| out.extend_from_slice(text.as_bytes()));
            expected.extend_from_slice(text.as_bytes());
        }
        assert_eq!(output.bytes(), expected.len());
        let mut written = Vec::new();
        for limit in [1000, 2 * CHUNK_BYTES, 1000, CHUNK_BYTES, usize::MAX] {
            written.extend(take(&mut output, limit));
        }
        assert_eq!(written, expected);
        assert_eq!(output.bytes(), 0);
    }

    #[test]
    fn dropping_unstarted_chunks_leaves_whole_messages() {
        let mut output = OutputBuffer::default();
        for _ in 0..10 {
            output.add(|out| out.extend_from_slice(&[b'x'; CHUNK_BYTES]));
        }
        take(&mut output, 10);
        output.drop_unstarted();
        output.add(|out| out.extend_from_slice(b"end"));
        assert_eq!(output.bytes(), CHUNK_BYTES - 10 + 3);
        assert_eq!(take(&mut output, CHUNK_BYTES - 10).len(), CHUNK_BYTES - 10);
        assert_eq!(take(&mut output, usize::MAX), b"end");
        assert!(output.is_empty());
    }

    #[test]
    fn an_empty_message_leaves_no_output() {
        let mut output = OutputBuffer::default();
        output.add(|_| ());
        assert!(output.is_empty());
        assert!(output.front().is_empty());
        output.advance(0);
        output.add(|out| out.push(b'x'));
        assert_eq!(output.front(), b"x");
    }
}
