//! Framing of messages in a stream: a length of four bytes, then the payload.

/// Size of a length in bytes.
const LENGTH: usize = 4;

/// A frame whose payload can be replaced.
#[derive(Debug)]
pub(super) struct Frame {
    bytes: Vec<u8>,
}

impl Frame {
    pub(super) fn new(payload_bytes: usize) -> Self {
        let length = u32::try_from(payload_bytes).unwrap_or(u32::MAX);
        let mut bytes = length.to_le_bytes().to_vec();
        bytes.resize(LENGTH + payload_bytes, b'x');
        Self { bytes }
    }

    pub(super) fn payload_mut(&mut self) -> &mut [u8] {
        &mut self.bytes[LENGTH..]
    }

    pub(super) fn bytes(&self) -> &[u8] {
        &self.bytes
    }
}

/// Splits received chunks into messages. They are read in place, except those that span chunks, which are copied.
#[derive(Debug, Default)]
pub(super) struct Splitter {
    /// The beginning of an incomplete message.
    incomplete: Vec<u8>,
}

impl Splitter {
    /// Calls `take` with the payload of each message that is complete.
    pub(super) fn split(
        &mut self,
        mut chunk: &[u8],
        mut take: impl FnMut(&[u8]) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        while !self.incomplete.is_empty() && !chunk.is_empty() {
            let missing = match frame_bytes(&self.incomplete) {
                Some(bytes) => bytes - self.incomplete.len(),
                None => LENGTH - self.incomplete.len(),
            };
            let (more, rest) = chunk.split_at(missing.min(chunk.len()));
            self.incomplete.extend_from_slice(more);
            chunk = rest;
            if frame_bytes(&self.incomplete) == Some(self.incomplete.len()) {
                take(&self.incomplete[LENGTH..])?;
                self.incomplete.clear();
            }
        }
        while let Some((frame, rest)) = frame_bytes(chunk).and_then(|bytes| chunk.split_at_checked(bytes)) {
            take(&frame[LENGTH..])?;
            chunk = rest;
        }
        self.incomplete.extend_from_slice(chunk);
        Ok(())
    }
}

/// Size in bytes of the frame that begins here, including its length; `None` if the length is incomplete.
fn frame_bytes(incomplete: &[u8]) -> Option<usize> {
    let length = incomplete.first_chunk::<LENGTH>()?;
    Some(LENGTH + u32::from_le_bytes(*length) as usize)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_do_not_depend_on_how_the_stream_is_split() {
        let stream: Vec<u8> = [1, 3, 1, 5]
            .into_iter()
            .flat_map(|bytes| Frame::new(bytes).bytes)
            .collect();
        for cut in 1..=stream.len() {
            let (mut splitter, mut lengths) = (Splitter::default(), Vec::new());
            for chunk in stream.chunks(cut) {
                let taken = splitter.split(chunk, |payload| {
                    lengths.push(payload.len());
                    Ok(())
                });
                assert!(taken.is_ok());
            }
            assert_eq!(lengths, [1, 3, 1, 5], "in chunks of {cut}");
        }
    }
}
