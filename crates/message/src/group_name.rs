//! Names of work groups.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{checked_text, string_conversions};

/// Maximum length of a group's name in bytes.
pub const MAX_GROUP_NAME_BYTES: usize = 64;

/// Name of a work group: 1 to [`MAX_GROUP_NAME_BYTES`] letters, digits, `_` and `-`. So it fits into file names, topics
/// and NATS subjects. Cloning shares the text.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct GroupName(Arc<str>);

impl GroupName {
    /// Checks and copies `text`.
    ///
    /// # Errors
    /// Names the first rule that `text` breaks.
    pub fn new(text: &str) -> Result<Self, GroupNameError> {
        if text.is_empty() {
            return Err(GroupNameError::Empty);
        }
        let is_allowed = |character: char| character.is_ascii_alphanumeric() || matches!(character, '_' | '-');
        if let Some(character) = text.chars().find(|character| !is_allowed(*character)) {
            return Err(GroupNameError::Character { character });
        }
        match text.len() {
            ..=MAX_GROUP_NAME_BYTES => Ok(Self(text.into())),
            bytes => Err(GroupNameError::TooLong { bytes }),
        }
    }

    /// The text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

checked_text!(GroupName, GroupNameError);
string_conversions!(GroupName);

/// Why text is not the name of a work group.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum GroupNameError {
    /// The text is empty.
    #[error("the name of the group is empty: use letters, digits, `_` and `-`, such as `billing`")]
    Empty,
    /// The text is too long.
    #[error("the name of the group has {bytes} bytes: at most {MAX_GROUP_NAME_BYTES} are allowed")]
    TooLong {
        /// Length of the name.
        bytes: usize,
    },
    /// A character is not allowed.
    #[error("the name of the group contains {character:?}: use letters from A to Z, digits, `_` and `-`")]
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
        for name in ["a", "Billing_2-x", &"x".repeat(MAX_GROUP_NAME_BYTES)] {
            assert_eq!(name.parse::<GroupName>().unwrap().as_str(), name);
        }
        let long = "x".repeat(MAX_GROUP_NAME_BYTES + 1);
        for name in ["", "a b", "a.b", "a:b", "a/b", "..", "ä", "*", &long] {
            assert!(GroupName::new(name).is_err(), "{name}");
        }
        let err = serde_json::from_str::<GroupName>("\"a.b\"").unwrap_err();
        assert!(err.to_string().contains("contains '.'"), "{err}");
    }
}
