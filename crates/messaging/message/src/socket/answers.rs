//! The frame that says which messages of a client are published. An answer that says more than the id is JSON.
//!
//! ```text
//! frame  = 1 answer*
//! answer = number:u32 count:u8 seq:u64
//! ```

use super::{ANSWERS, Malformed, Unread};

const ANSWER_BYTES: usize = 13;

/// Messages of one [run](super::Run) that the node has published one after the other, in its present epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Answer {
    /// The number that the client has given the first.
    pub number: u32,
    /// How many they are.
    pub count: u8,
    /// The seq of the first.
    pub seq: u64,
}

/// The answers in a frame.
#[derive(Debug)]
pub struct Answers<'a>(Unread<'a>);

impl<'a> Answers<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> Result<Self, Malformed> {
        match bytes.len() % ANSWER_BYTES {
            0 => Ok(Self(Unread(bytes))),
            _ => Err(Malformed),
        }
    }
}

impl Iterator for Answers<'_> {
    type Item = Answer;

    fn next(&mut self) -> Option<Answer> {
        Some(Answer {
            number: u32::from_le_bytes(self.0.array().ok()?),
            count: self.0.byte().ok()?,
            seq: u64::from_le_bytes(self.0.array().ok()?),
        })
    }
}

/// Appends an answer to a frame, which begins with it if it is empty.
pub fn write_answer(answer: Answer, frame: &mut Vec<u8>) {
    if frame.is_empty() {
        frame.push(ANSWERS);
    }
    frame.extend_from_slice(&answer.number.to_le_bytes());
    frame.push(answer.count);
    frame.extend_from_slice(&answer.seq.to_le_bytes());
}
