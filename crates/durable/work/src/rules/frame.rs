//! Frames between a node with workers and an origin, on a stream that the node with workers has opened.
//!
//! ```text
//! frame = length of all that follows (u32) ‖ length of the head (u16) ‖ head ‖ body
//! ```
//!
//! Numbers are little endian. Heads are encoded values of [`FromTaker`] and [`FromOrigin`]. The body of a job is the
//! message as its origin has signed it, and the body of an outcome the [reason](WireOutcome::of) of a failure. Later
//! versions can add kinds, fields at the end of a kind, and bodies; frames of unknown kinds are skipped.

use std::time::Duration;

use bellwether_message::codec::{self, BorrowDecode, Decode, Encode};
use bellwether_message::{MAX_BODY_BYTES, Place};
use bytes::{Buf, BufMut, Bytes, BytesMut};

use crate::rules::dead_letter::{MAX_REASON_BYTES, cut};
use crate::rules::dispatcher::{JobRef, Outcome};
use crate::rules::job::Answer;

/// Maximum number of jobs in one [`FromTaker::Held`]. 1,024 of them have at most 24 KiB.
pub const HELD_PER_FRAME: usize = 1_024;
/// Maximum length of a head. The head of a stream header, the longest, is far below.
const MAX_HEAD_BYTES: usize = 60 * 1024;
/// Maximum length of a frame without the field with its length.
const MAX_FRAME_BYTES: usize = 2 + MAX_HEAD_BYTES + MAX_BODY_BYTES;

/// Frames of the node with workers. [`Outcome`](Self::Outcome), [`SendAgain`](Self::SendAgain) and
/// [`Metrics`](Self::Metrics) are *calls*: each gets a reply, in their order.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
#[bincode(crate = "bellwether_message::codec::bincode")]
pub enum FromTaker {
    /// Gives a group the next number, from 0, by which the following frames name it.
    Group(String),
    /// Jobs of the origin that this node still has, before it joins.
    Held(u32, Vec<JobRef>),
    /// The node has workers for the group. Jobs that it was sent earlier, and has not named, have not arrived.
    Join(u32),
    /// The node has no more workers for the group.
    Leave(u32),
    /// Asks for up to this many jobs more.
    Take(u32, u32),
    /// Call: the outcome of a job. The last field is true if it may have arrived before, on an earlier stream.
    Outcome(u32, JobRef, WireOutcome, bool),
    /// Call: hands out the dead letter at this place.
    SendAgain(u32, Place),
    /// Call: asks for the counters of the origin's messages.
    Metrics(u32),
}

/// Frames of the origin.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
#[bincode(crate = "bellwether_message::codec::bincode")]
pub enum FromOrigin {
    /// The header that applies to the jobs with this number, until it is given to another one.
    Header(u32, Vec<u8>),
    /// The group has jobs.
    Ready(u32),
    /// A job of the group, with the number of its header, the number of the delivery, and how many messages wait.
    Job(u32, u32, u32, u64),
    /// The group has no more jobs at present. The node has asked for this many more.
    Empty(u32, u32),
    /// The next calls, this many of them, have succeeded.
    Done(u32),
    /// The next call has failed.
    Refused(Refusal),
    /// Reply to [`FromTaker::Metrics`], as JSON.
    Metrics(Vec<u8>),
    /// A job of the group was answered through another node. If the last field is true, its worker still works on it.
    Answered(u32, JobRef, bool),
}

/// Why a call has failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
#[bincode(crate = "bellwether_message::codec::bincode")]
pub enum Refusal {
    /// The origin does not know the group.
    UnknownGroup,
    /// The job does not wait for an answer, or there is no such dead letter.
    NotThere,
}

/// The outcome of a job.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
#[bincode(crate = "bellwether_message::codec::bincode")]
pub enum WireOutcome {
    /// The job is done.
    Done,
    /// The job has failed, and is to be handed out again after this time in milliseconds.
    Retry(u64),
    /// The worker still works on it.
    Working,
    /// The job can never be done, for this reason.
    GiveUp(String),
    /// The worker has gone without an answer.
    Dropped,
    /// The job has not reached a worker.
    Unseen,
    /// The job is done, and so are all before it that were handed out.
    DoneThrough,
}

impl WireOutcome {
    /// Returns the outcome to send and the body of its frame, the reason of a failure.
    pub fn of(outcome: &Outcome) -> (Self, &[u8]) {
        let this = match outcome {
            Outcome::Answered(Answer::Done) => Self::Done,
            Outcome::Answered(Answer::Retry { after, reason }) => {
                let after = after.as_millis() as u64;
                return (Self::Retry(after), cut(reason).as_bytes());
            }
            Outcome::Answered(Answer::Working) => Self::Working,
            Outcome::Answered(Answer::GiveUp { reason }) => Self::GiveUp(cut(reason).to_owned()),
            Outcome::Dropped => Self::Dropped,
            Outcome::Unseen => Self::Unseen,
            Outcome::DoneThrough => Self::DoneThrough,
        };
        (this, &[])
    }

    /// The outcome in a frame with this body.
    pub fn with_body(self, body: &[u8]) -> Outcome {
        Outcome::Answered(match self {
            Self::Done => Answer::Done,
            Self::Retry(after) => {
                let reason = body.get(..MAX_REASON_BYTES).unwrap_or(body);
                Answer::Retry {
                    after: Duration::from_millis(after),
                    reason: String::from_utf8_lossy(reason).into_owned(),
                }
            }
            Self::Working => Answer::Working,
            Self::GiveUp(reason) => Answer::GiveUp { reason },
            Self::Dropped => return Outcome::Dropped,
            Self::Unseen => return Outcome::Unseen,
            Self::DoneThrough => return Outcome::DoneThrough,
        })
    }
}

/// Appends a frame.
pub fn put<T: Encode>(head: &T, body: &[u8], out: &mut BytesMut) {
    let mut bytes = Vec::with_capacity(32);
    // Every kind can be encoded, and none is as long as the limit.
    let encoded = codec::encode_into(head, &mut bytes);
    debug_assert!(encoded.is_ok() && bytes.len() <= MAX_HEAD_BYTES);
    out.reserve(6 + bytes.len() + body.len());
    out.put_u32_le((2 + bytes.len() + body.len()) as u32);
    out.put_u16_le(bytes.len() as u16);
    out.put_slice(&bytes);
    out.put_slice(body);
}

/// Splits received bytes into frames.
#[derive(Debug, Default)]
pub struct Frames {
    bytes: BytesMut,
}

/// The peer has sent something that is not a frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("a frame of a work stream is malformed")]
pub struct Malformed;

impl Frames {
    /// Appends received bytes.
    pub fn push(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }

    /// Takes the next frame with its body; `None` if it has not arrived completely. Frames of unknown kinds are left
    /// out.
    ///
    /// # Errors
    /// [`Malformed`]: nothing more can be read.
    pub fn next_frame<T: for<'a> BorrowDecode<'a, ()>>(&mut self) -> Result<Option<(T, Bytes)>, Malformed> {
        loop {
            let Some(length) = self.bytes.first_chunk() else {
                return Ok(None);
            };
            let length = u32::from_le_bytes(*length) as usize;
            if !(2..=MAX_FRAME_BYTES).contains(&length) {
                return Err(Malformed);
            }
            if self.bytes.len() < 4 + length {
                return Ok(None);
            }
            let mut frame = self.bytes.split_to(4 + length).freeze();
            frame.advance(4);
            let head_length = usize::from(frame.get_u16_le());
            if head_length > frame.len() {
                return Err(Malformed);
            }
            let head = frame.split_to(head_length);
            if let Some(head) = codec::decode_known(&head).map_err(|_| Malformed)? {
                return Ok(Some((head, frame)));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use bellwether_message::Epoch;

    use super::*;

    /// Nodes of this version read and send them. If this fails, add a new kind instead.
    #[test]
    fn the_encodings_are_fixed() {
        fn check<T: Encode>(frame: &T, expected: &[u8]) {
            let mut out = BytesMut::new();
            put(frame, &[], &mut out);
            assert_eq!(&out[6..], expected);
            assert_eq!((out[0] as usize, out[4] as usize), (out.len() - 4, out.len() - 6));
        }
        let (epoch, seq, delivery) = (Epoch(9), 8, 7);
        let place = Place { epoch, seq };
        let job = JobRef { place, delivery };
        let outcome = |outcome| FromTaker::Outcome(1, job, outcome, true);
        let taker: [(FromTaker, &[u8]); 13] = [
            (FromTaker::Group("g".to_owned()), b"\0\x01g"),
            (FromTaker::Held(1, vec![job]), b"\x01\x01\x01\x09\x08\x07"),
            (FromTaker::Join(1), b"\x02\x01"),
            (FromTaker::Leave(1), b"\x03\x01"),
            (FromTaker::Take(1, 5), b"\x04\x01\x05"),
            (outcome(WireOutcome::Done), b"\x05\x01\x09\x08\x07\0\x01"),
            (outcome(WireOutcome::Retry(3)), b"\x05\x01\x09\x08\x07\x01\x03\x01"),
            (outcome(WireOutcome::Working), b"\x05\x01\x09\x08\x07\x02\x01"),
            (
                outcome(WireOutcome::GiveUp("r".to_owned())),
                b"\x05\x01\x09\x08\x07\x03\x01r\x01",
            ),
            (outcome(WireOutcome::Dropped), b"\x05\x01\x09\x08\x07\x04\x01"),
            (outcome(WireOutcome::Unseen), b"\x05\x01\x09\x08\x07\x05\x01"),
            (FromTaker::SendAgain(1, place), b"\x06\x01\x09\x08"),
            (FromTaker::Metrics(1), b"\x07\x01"),
        ];
        for (frame, expected) in taker {
            check(&frame, expected);
        }
        let origin: [(FromOrigin, &[u8]); 9] = [
            (FromOrigin::Header(1, vec![5]), b"\0\x01\x01\x05"),
            (FromOrigin::Ready(1), b"\x01\x01"),
            (FromOrigin::Job(1, 2, 3, 4), b"\x02\x01\x02\x03\x04"),
            (FromOrigin::Empty(1, 5), b"\x03\x01\x05"),
            (FromOrigin::Done(2), b"\x04\x02"),
            (FromOrigin::Refused(Refusal::UnknownGroup), b"\x05\0"),
            (FromOrigin::Refused(Refusal::NotThere), b"\x05\x01"),
            (FromOrigin::Metrics(vec![5]), b"\x06\x01\x05"),
            (FromOrigin::Answered(1, job, true), b"\x07\x01\x09\x08\x07\x01"),
        ];
        for (frame, expected) in origin {
            check(&frame, expected);
        }
    }

    #[test]
    fn the_reason_of_a_failure_is_the_body_of_its_frame() {
        let retry = |reason: &str| {
            let (after, reason) = (Duration::from_secs(1), reason.to_owned());
            Outcome::Answered(Answer::Retry { after, reason })
        };
        let failed = retry("no connection");
        let (sent, body) = WireOutcome::of(&failed);
        assert_eq!(sent.clone().with_body(body), failed);
        assert_eq!(sent.with_body(&[]), retry(""));
        assert_eq!(WireOutcome::of(&retry(&"é".repeat(300))).1.len(), MAX_REASON_BYTES);
    }

    #[test]
    fn frames_are_read_however_they_are_cut() {
        let mut out = BytesMut::new();
        put(&FromOrigin::Job(1, 2, 3, 4), b"body", &mut out);
        put(&(99_u8, 1_u8), b"of a later version", &mut out);
        put(&FromOrigin::Ready(1), &[], &mut out);
        let mut frames = Frames::default();
        let mut read = Vec::new();
        for byte in &out {
            frames.push(&[*byte]);
            while let Some((frame, body)) = frames.next_frame::<FromOrigin>().unwrap() {
                read.push((frame, body.to_vec()));
            }
        }
        let job = (FromOrigin::Job(1, 2, 3, 4), b"body".to_vec());
        assert_eq!(read, [job, (FromOrigin::Ready(1), Vec::new())]);
        for malformed in [
            &[1, 0, 0, 0][..],
            &[255; 4],
            &[2, 0, 0, 0, 1, 0],
            &[3, 0, 0, 0, 1, 0, 1],
        ] {
            let mut frames = Frames::default();
            frames.push(malformed);
            assert_eq!(frames.next_frame::<FromOrigin>(), Err(Malformed), "{malformed:?}");
        }
    }
}
