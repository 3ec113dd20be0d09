//! The frames of a client: one run after the other.
//!
//! ```text
//! run      = series:u64 number:u32 first_attempt_ms:u32 skip:u8 count:u8 sized(template) count × sized(payload)
//! template = lane, instance, options and head, in bincode
//! sized(x) = length:u32 x
//! ```

use std::time::Duration;

use super::{Malformed, Unread, write_sized};
use crate::codec::{self, BorrowDecode, Encode};
use crate::{Confirm, Draft, Epoch, Head, Instance, Timestamp};

/// Maximum number of messages in a run. The node publishes them under one lock.
pub const MAX_RUN_MESSAGES: usize = 64;

/// Positions of the fields that change after a run has begun.
const FIRST_ATTEMPT_AT: usize = 12;
const SKIP_AT: usize = 16;
const COUNT_AT: usize = 17;
const TEMPLATE_AT: usize = 22;

/// Messages that differ only in their payloads. The idempotency key of each is `SERIES/NUMBER`.
#[derive(Debug, Clone, Copy)]
pub struct Run<'a> {
    /// Messages keep their order within a lane. One that has to wait holds up no other lane.
    pub lane: u32,
    /// A random number of the client.
    pub series: u64,
    /// The number of the first payload. The others follow.
    pub number: u32,
    /// How long ago they were sent first, if the client does not know what became of them.
    pub first_attempt: Option<Duration>,
    /// The instance to publish in.
    pub instance: Instance,
    /// The options of the publisher.
    pub options: RunOptions,
    /// Not checked yet. Its seq and time mean nothing.
    pub head: Head<'a>,
    /// Those that the client still wants published.
    pub payloads: Payloads<'a>,
}

/// The options of a publish, as the parameters of HTTP have them. Times are in seconds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Encode, BorrowDecode)]
#[bincode(crate = "crate::codec::bincode")]
pub struct RunOptions {
    /// `wait`
    pub wait: Option<u64>,
    /// `confirm`
    pub confirm: Option<Confirm>,
    /// `confirm_within`
    pub confirm_within: Option<u64>,
    /// `ttl`
    pub ttl: Option<u64>,
    /// Whether messages wait at the client's rate limit, in place of being refused.
    pub slows_down: bool,
}

#[derive(Encode, BorrowDecode)]
#[bincode(crate = "crate::codec::bincode")]
struct Template<'a> {
    lane: u32,
    instance: u8,
    options: RunOptions,
    head: Head<'a>,
}

/// The payloads of a run.
#[derive(Debug, Clone, Copy)]
pub struct Payloads<'a>(Unread<'a>);

impl<'a> Run<'a> {
    /// Decodes the run at the beginning of `frame`, and moves that past it.
    ///
    /// # Errors
    /// [`Malformed`]
    pub fn take_from(frame: &mut &'a [u8]) -> Result<Self, Malformed> {
        let mut rest = Unread(frame);
        let series = u64::from_le_bytes(rest.array()?);
        let number = u32::from_le_bytes(rest.array()?);
        let first_attempt_ms = u32::from_le_bytes(rest.array()?);
        let [skip, count] = rest.array()?;
        let has_numbers = skip < count && number.checked_add(u32::from(count) - 1).is_some();
        if !has_numbers || usize::from(count) > MAX_RUN_MESSAGES {
            return Err(Malformed);
        }
        let template: Template<'a> = codec::decode(rest.sized()?).map_err(|_| Malformed)?;
        (0..skip).try_for_each(|_| rest.sized().map(drop))?;
        let mut payloads = rest;
        (skip..count).try_for_each(|_| rest.sized().map(drop))?;
        let payloads = Payloads(Unread(payloads.bytes(payloads.0.len() - rest.0.len())?));
        *frame = rest.0;
        Ok(Self {
            lane: template.lane,
            series,
            number: number + u32::from(skip),
            first_attempt: (first_attempt_ms > 0).then(|| Duration::from_millis(first_attempt_ms.into())),
            instance: Instance::from_index(template.instance).ok_or(Malformed)?,
            options: template.options,
            head: template.head,
            payloads,
        })
    }
}

impl<'a> Iterator for Payloads<'a> {
    type Item = &'a [u8];

    fn next(&mut self) -> Option<&'a [u8]> {
        self.0.sized().ok()
    }
}

/// Appends what the messages of a run have in common: all of `draft` but its payload.
pub fn write_template(lane: u32, instance: Instance, options: RunOptions, draft: &Draft, out: &mut Vec<u8>) {
    let template = Template {
        lane,
        instance: instance as u8,
        options,
        head: Head::new(draft, 0, Epoch(0), Timestamp::from_millis(0)),
    };
    codec::encode_into(&template, out).expect("texts and numbers can be encoded");
}

/// An encoded run, to which a client adds messages.
#[derive(Debug)]
pub struct RunBuilder(Vec<u8>);

impl RunBuilder {
    /// Begins a run with a [template](write_template) and its first payload.
    pub fn new(series: u64, number: u32, template: &[u8], payload: &[u8]) -> Self {
        let mut bytes = Vec::with_capacity(TEMPLATE_AT + template.len() + size_of::<u32>() + payload.len());
        bytes.extend_from_slice(&series.to_le_bytes());
        bytes.extend_from_slice(&number.to_le_bytes());
        bytes.resize(COUNT_AT + 1, 0);
        write_sized(template, &mut bytes);
        let mut this = Self(bytes);
        this.push(payload);
        this
    }

    /// Adds a message. The caller keeps to [`MAX_RUN_MESSAGES`].
    pub fn push(&mut self, payload: &[u8]) {
        self.overwrite(COUNT_AT, &[self.count() + 1]);
        write_sized(payload, &mut self.0);
    }

    /// Prepares it for a further attempt, without its first `skip` messages.
    pub fn repeat(&mut self, skip: u8, first_attempt: Option<Duration>) {
        // Rounded up, since zero stands for none.
        let milliseconds = first_attempt.map_or(0, |ago| u32::try_from(ago.as_millis() + 1).unwrap_or(u32::MAX));
        self.overwrite(FIRST_ATTEMPT_AT, &milliseconds.to_le_bytes());
        self.overwrite(SKIP_AT, &[skip]);
    }

    /// The number of its messages.
    pub fn count(&self) -> u8 {
        self.0.get(COUNT_AT).copied().unwrap_or_default()
    }

    /// Whether it has this template.
    pub fn has_template(&self, template: &[u8]) -> bool {
        Unread(self.0.get(COUNT_AT + 1..).unwrap_or_default()).sized() == Ok(template)
    }

    /// The run as it is sent.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    fn overwrite(&mut self, at: usize, bytes: &[u8]) {
        if let Some(field) = self.0.get_mut(at..at + bytes.len()) {
            field.copy_from_slice(bytes);
        }
    }
}
