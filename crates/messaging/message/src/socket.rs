//! The binary frames of the WebSocket sub-protocol `bellwether.v2`, which the Rust client speaks with its node.
//!
//! A client sends [runs](Run): messages that differ only in their payloads. The node sends [answers](write_answer) to these, and the
//! [messages](Record) of subscriptions. All else stays JSON. Numbers are little-endian. No decoder allocates.

mod answers;
mod deliveries;
mod runs;
#[cfg(test)]
mod tests;

pub use self::answers::{Answer, Answers, write_answer};
pub use self::deliveries::{Record, Records, write_cursor, write_head, write_source, write_subscription};
pub use self::runs::{MAX_RUN_MESSAGES, Payloads, Run, RunBuilder, RunOptions, write_template};

use crate::{DEFAULT_EVENT, Draft, Topic};

/// Name of the sub-protocol.
pub const PROTOCOL: &str = "bellwether.v2";
/// Separates a resume token from the ids of the messages that were delivered after it.
pub const CURSOR_SEPARATOR: char = '~';

/// First bytes of the frames of a node.
const ANSWERS: u8 = 1;
const MESSAGES: u8 = 2;

/// A binary frame does not have the layout of its protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("a binary frame is malformed")]
pub struct Malformed;

/// A binary frame of a node.
#[derive(Debug)]
pub enum NodeFrame<'a> {
    /// Messages of the client are published.
    Answers(Answers<'a>),
    /// Messages for a subscription.
    Messages {
        /// The id that the client has given the subscription.
        subscription: &'a str,
        /// The rest of the frame, for [`Records`].
        records: &'a [u8],
    },
}

impl<'a> NodeFrame<'a> {
    /// Decodes the beginning of a frame.
    ///
    /// # Errors
    /// [`Malformed`]
    pub fn decode(frame: &'a [u8]) -> Result<Self, Malformed> {
        let mut rest = Unread(frame);
        match rest.byte()? {
            ANSWERS => Ok(Self::Answers(Answers::new(rest.0)?)),
            MESSAGES => Ok(Self::Messages {
                subscription: rest.short_text()?,
                records: rest.0,
            }),
            _ => Err(Malformed),
        }
    }
}

/// Decodes arbitrary bytes as a frame of either side, for fuzzers. Never panics.
pub fn check_frame(bytes: &[u8]) {
    let mut draft = blank_draft();
    let mut rest = bytes;
    while let Ok(run) = Run::take_from(&mut rest) {
        assert!(run.payloads.count() <= MAX_RUN_MESSAGES);
        // An error is a valid result.
        let _ = run.head.try_copy_to(&mut draft);
    }
    match NodeFrame::decode(bytes) {
        Ok(NodeFrame::Answers(answers)) => answers.for_each(drop),
        Ok(NodeFrame::Messages { records, .. }) => {
            for record in Records::new(records).map_while(Result::ok) {
                if let Record::Message { head, .. } = record {
                    let _ = head.try_copy_to(&mut draft);
                }
            }
        }
        Err(Malformed) => {}
    }
}

/// A draft that decoded heads are [copied to](crate::Head::try_copy_to).
pub fn blank_draft() -> Draft {
    Draft::new(Topic::new(DEFAULT_EVENT).expect("a word is a topic"), DEFAULT_EVENT)
}

/// The rest of a frame.
#[derive(Debug, Clone, Copy)]
struct Unread<'a>(&'a [u8]);

impl<'a> Unread<'a> {
    fn bytes(&mut self, count: usize) -> Result<&'a [u8], Malformed> {
        self.0.split_off(..count).ok_or(Malformed)
    }

    fn array<const BYTES: usize>(&mut self) -> Result<[u8; BYTES], Malformed> {
        self.bytes(BYTES)?.try_into().map_err(|_| Malformed)
    }

    fn byte(&mut self) -> Result<u8, Malformed> {
        self.array().map(u8::from_le_bytes)
    }

    /// Bytes behind their length, which has four bytes.
    fn sized(&mut self) -> Result<&'a [u8], Malformed> {
        let length = u32::from_le_bytes(self.array()?);
        self.bytes(length as usize)
    }

    /// Text behind its length, which has one byte.
    fn short_text(&mut self) -> Result<&'a str, Malformed> {
        let length = self.byte()?;
        std::str::from_utf8(self.bytes(length.into())?).map_err(|_| Malformed)
    }
}

/// Appends a length in four bytes. No part of a frame is nearly as long as these can say.
fn write_length(length: usize, out: &mut Vec<u8>) {
    out.extend_from_slice(&(length as u32).to_le_bytes());
}

fn write_sized(bytes: &[u8], out: &mut Vec<u8>) {
    write_length(bytes.len(), out);
    out.extend_from_slice(bytes);
}

/// For the ids of nodes and of subscriptions, which are shorter than 256 bytes.
fn write_short_text(text: &str, out: &mut Vec<u8>) {
    out.push(text.len() as u8);
    out.extend_from_slice(text.as_bytes());
}
