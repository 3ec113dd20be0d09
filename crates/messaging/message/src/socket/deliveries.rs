//! The frame with messages for one subscription.
//!
//! ```text
//! frame  = 2 short(id) record*
//! record = 0 instance:u8 epoch:u64 short(node)    the feed of the messages that follow
//!        | 1 sized(head) sized(payload)           a message, with the head that was signed
//!        | 2 sized(token)                         the resume token after all earlier messages
//! ```

use super::{MESSAGES, Malformed, Unread, write_length, write_short_text, write_sized};
use crate::{Envelope, Epoch, Head, Instance};

const SOURCE: u8 = 0;
const MESSAGE: u8 = 1;
const CURSOR: u8 = 2;

/// A part of a frame with messages.
#[derive(Debug, Clone, Copy)]
pub enum Record<'a> {
    /// The feed of the messages that follow.
    Source {
        /// Its instance.
        instance: Instance,
        /// The id of its node, which is not checked yet.
        node: &'a str,
        /// The epoch of that node.
        epoch: Epoch,
    },
    /// A message.
    Message {
        /// Not checked yet.
        head: Head<'a>,
        /// The payload.
        payload: &'a [u8],
    },
    /// The resume token after all earlier messages.
    Cursor(&'a [u8]),
}

/// The records of a frame. An error is the last item.
#[derive(Debug)]
pub struct Records<'a>(Unread<'a>);

impl<'a> Records<'a> {
    /// Reads records, beginning with any of them.
    pub fn new(bytes: &'a [u8]) -> Self {
        Self(Unread(bytes))
    }

    /// The number of bytes that are not read yet.
    pub fn unread_bytes(&self) -> usize {
        self.0.0.len()
    }

    fn read(&mut self, kind: u8) -> Result<Record<'a>, Malformed> {
        let rest = &mut self.0;
        Ok(match kind {
            SOURCE => Record::Source {
                instance: Instance::from_index(rest.byte()?).ok_or(Malformed)?,
                epoch: Epoch(u64::from_le_bytes(rest.array()?)),
                node: rest.short_text()?,
            },
            MESSAGE => Record::Message {
                head: Head::decode(rest.sized()?).map_err(|_| Malformed)?,
                payload: rest.sized()?,
            },
            CURSOR => Record::Cursor(rest.sized()?),
            _ => return Err(Malformed),
        })
    }
}

impl<'a> Iterator for Records<'a> {
    type Item = Result<Record<'a>, Malformed>;

    fn next(&mut self) -> Option<Self::Item> {
        let kind = self.0.byte().ok()?;
        Some(self.read(kind).inspect_err(|_| self.0 = Unread(&[])))
    }
}

/// Begins a frame for the subscription with this id.
pub fn write_subscription(id: &str, frame: &mut Vec<u8>) {
    frame.push(MESSAGES);
    write_short_text(id, frame);
}

/// Appends the feed of a message.
pub fn write_source(envelope: &Envelope, frame: &mut Vec<u8>) {
    frame.extend_from_slice(&[SOURCE, envelope.instance() as u8]);
    frame.extend_from_slice(&envelope.source().epoch.0.to_le_bytes());
    write_short_text(envelope.reporting_node(), frame);
}

/// Appends a message up to its payload, which the caller has to add.
pub fn write_head(envelope: &Envelope, frame: &mut Vec<u8>) {
    frame.push(MESSAGE);
    write_sized(envelope.encoded_head(), frame);
    write_length(envelope.payload().len(), frame);
}

/// Appends a resume token.
pub fn write_cursor(token: &str, frame: &mut Vec<u8>) {
    frame.push(CURSOR);
    write_sized(token.as_bytes(), frame);
}
