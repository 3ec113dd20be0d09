//! Where a subscription begins.

use std::fmt;
use std::str::FromStr;

use bellwether_bus::{Cursor, CursorError};
use bellwether_message::socket::CURSOR_SEPARATOR;
use bellwether_message::{MessageId, MessageIdError, Timestamp, TimestampError};

/// Where a subscription begins: with new messages, or with messages that the nodes have retained.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Beginning {
    /// With messages that are published from now on.
    #[default]
    Live,
    /// With all retained messages.
    Earliest,
    /// With the last messages that match, up to this number; at most 65,536.
    Last(u32),
    /// With retained messages that are not older than this.
    Time(Timestamp),
    /// After the message with this id in the feed of its node, and at its time in all others.
    After(MessageId),
    /// After everything that an earlier subscription has returned.
    Cursor(Cursor),
}

impl fmt::Display for Beginning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Live => f.write_str("live"),
            Self::Earliest => f.write_str("earliest"),
            Self::Last(count) => write!(f, "last:{count}"),
            Self::Time(time) => write!(f, "time:{time}"),
            Self::After(id) => write!(f, "id:{id}"),
            Self::Cursor(cursor) => write!(f, "id:{cursor}"),
        }
    }
}

impl FromStr for Beginning {
    type Err = BeginningError;

    /// Parses `live`, `earliest`, `last:N`, `id:ID` (a message id or a cursor) or `time:RFC3339`.
    fn from_str(text: &str) -> Result<Self, BeginningError> {
        match text.split_once(':') {
            None if text == "live" => Ok(Self::Live),
            None if text == "earliest" => Ok(Self::Earliest),
            Some(("last", count)) => {
                let is_plain = count.bytes().all(|byte| byte.is_ascii_digit());
                let count = count.parse().ok().filter(|_| is_plain);
                count.map(Self::Last).ok_or(BeginningError::Last)
            }
            Some(("time", time)) => Ok(Self::Time(time.parse()?)),
            Some(("id", id)) if id.contains('/') && !id.contains(CURSOR_SEPARATOR) => Ok(Self::After(id.parse()?)),
            Some(("id", cursor)) => Ok(Self::Cursor(cursor.parse()?)),
            _ => Err(BeginningError::Unknown),
        }
    }
}

/// Why a text is not a valid [`Beginning`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BeginningError {
    /// The text has none of the known forms.
    #[error("write `live`, `earliest`, `last:N`, `id:ID` or `time:RFC3339`")]
    Unknown,
    /// `last:` is not followed by a number.
    #[error("`last:` needs a number of messages, for example `last:100`")]
    Last,
    /// `time:` is not followed by a valid time.
    #[error("the time after `time:` is invalid")]
    Time {
        /// Why it is invalid.
        #[from]
        source: TimestampError,
    },
    /// `id:` is followed by an invalid message id.
    #[error("the message id after `id:` is invalid")]
    MessageId {
        /// Why it is invalid.
        #[from]
        source: MessageIdError,
    },
    /// `id:` is followed by an invalid cursor.
    #[error("the cursor after `id:` is invalid")]
    Cursor {
        /// Why it is invalid.
        #[from]
        source: CursorError,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_beginning_survives_a_text_round_trip() {
        for text in [
            "live",
            "earliest",
            "last:10",
            "id:alerts/a/1/7",
            "id:AQUBYQ",
            "time:1970-01-01T00:00:01.000Z",
        ] {
            assert_eq!(text.parse::<Beginning>().unwrap().to_string(), text);
        }
        for text in [
            "",
            "Live",
            "last:",
            "last:+5",
            "last:99999999999",
            "id:",
            "id:a b",
            "id:alerts/a/1",
            "time:noon",
        ] {
            assert!(text.parse::<Beginning>().is_err(), "{text}");
        }
    }
}
