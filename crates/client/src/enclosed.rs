//! Items that enclose a message, such as `{"number":7,"message":{…}}`.
//!
//! The message keeps its part of the JSON. Serde alone would scan it twice: to find its end, and to parse it.

use bytes::Bytes;
use memchr::memmem;
use serde::de::{DeserializeOwned, Error};

use crate::message::Message;

/// Precedes the message, which is never the first field.
pub(crate) const MESSAGE_FIELD: &[u8] = b",\"message\":";

/// The message of an item, and the JSON around it.
pub(crate) struct Enclosed<'a> {
    pub(crate) message: Message,
    before: &'a [u8],
    behind: &'a [u8],
}

impl<'a> Enclosed<'a> {
    pub(crate) fn find(item: &'a Bytes) -> Result<Self, serde_json::Error> {
        let field = memmem::find(item, MESSAGE_FIELD).ok_or_else(|| serde_json::Error::missing_field("message"))?;
        Self::at(item, field + MESSAGE_FIELD.len())
    }

    /// For a message that begins at this position, after [`MESSAGE_FIELD`].
    pub(crate) fn at(item: &'a Bytes, position: usize) -> Result<Self, serde_json::Error> {
        let message = Message::from_json(&item.slice(position..))?;
        Ok(Self {
            before: item.get(..position - MESSAGE_FIELD.len()).unwrap_or_default(),
            behind: item.get(position + message.as_json().len()..).unwrap_or_default(),
            message,
        })
    }

    pub(crate) fn is_last_field(&self) -> bool {
        self.behind == b"}"
    }

    /// Parses the item without its message.
    pub(crate) fn other_fields<T: DeserializeOwned>(&self) -> Result<T, serde_json::Error> {
        serde_json::from_slice(&[self.before, self.behind].concat())
    }
}
