//! Names of streams.

use std::sync::Arc;

use bellwether_message::{checked_text, string_conversions};
use serde::{Deserialize, Serialize};

/// Maximum length of a stream's name in bytes.
pub const MAX_STREAM_NAME_BYTES: usize = 64;

/// Name of a stream: 1 to [`MAX_STREAM_NAME_BYTES`] letters, digits, `_` and `-`. So it fits into file names, topics,
/// URLs and NATS subjects. Cloning shares the text.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct StreamName(Arc<str>);

impl StreamName {
    /// Checks and copies `text`.
    ///
    /// # Errors
    /// Names the first rule that `text` breaks.
    pub fn new(text: &str) -> Result<Self, StreamNameError> {
        if text.is_empty() {
            return Err(StreamNameError::Empty);
        }
        let is_allowed = |character: char| character.is_ascii_alphanumeric() || matches!(character, '_' | '-');
        if let Some(character) = text.chars().find(|character| !is_allowed(*character)) {
            return Err(StreamNameError::Character { character });
        }
        match text.len() {
            ..=MAX_STREAM_NAME_BYTES => Ok(Self(text.into())),
            bytes => Err(StreamNameError::TooLong { bytes }),
        }
    }

    /// The text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

checked_text!(StreamName, StreamNameError);
string_conversions!(StreamName);

/// Why text is not the name of a stream.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StreamNameError {
    /// The text is empty.
    #[error("the name of the stream is empty: use letters, digits, `_` and `-`, such as `orders`")]
    Empty,
    /// The text is too long.
    #[error("the name of the stream has {bytes} bytes: at most {MAX_STREAM_NAME_BYTES} are allowed")]
    TooLong {
        /// Length of the name.
        bytes: usize,
    },
    /// A character is not allowed.
    #[error("the name of the stream contains {character:?}: use letters from A to Z, digits, `_` and `-`")]
    Character {
        /// The first one that is not allowed.
        character: char,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_fit_into_files_topics_and_subjects() {
        for name in ["a", "KV_settings", "Orders_2-x", &"x".repeat(MAX_STREAM_NAME_BYTES)] {
            assert_eq!(name.parse::<StreamName>().unwrap().as_str(), name);
        }
        let long = "x".repeat(MAX_STREAM_NAME_BYTES + 1);
        for name in ["", "a b", "a.b", "a:b", "a/b", "..", "ä", "*", &long] {
            assert!(StreamName::new(name).is_err(), "{name}");
        }
        let err = serde_json::from_str::<StreamName>("\"a.b\"").unwrap_err();
        assert!(err.to_string().contains("contains '.'"), "{err}");
    }
}
