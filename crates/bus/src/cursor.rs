//! The position of a subscription, as programs store it.

use std::fmt;
use std::str::FromStr;

use bytes::Bytes;

/// The position of a subscription, to be stored and passed back unchanged.
///
/// Printable ASCII, some bytes for each node and instance. It covers everything up to and including the last
/// item that the subscription has returned.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Cursor(Bytes);

/// Longest cursor, in bytes. One for ten instances on 256 nodes is shorter.
const MAX_CURSOR_BYTES: usize = 256 * 1024;

impl Cursor {
    /// A cursor from a stream; `None` if it could not be sent back.
    #[doc(hidden)]
    pub fn new(token: Bytes) -> Option<Self> {
        let is_valid = !token.is_empty() && token.len() <= MAX_CURSOR_BYTES && token.iter().all(u8::is_ascii_graphic);
        is_valid.then_some(Self(token))
    }

    /// The text to store.
    pub fn as_str(&self) -> &str {
        // It was checked to be ASCII.
        std::str::from_utf8(&self.0).unwrap_or_default()
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl FromStr for Cursor {
    type Err = CursorError;

    fn from_str(text: &str) -> Result<Self, CursorError> {
        Self::new(Bytes::copy_from_slice(text.as_bytes())).ok_or(CursorError)
    }
}

/// The text is not a cursor.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("a cursor is one word of printable ASCII; pass it exactly as it was received")]
pub struct CursorError;
