//! The start of a stream, in the text form that clients send.

use std::str::FromStr;

use bellwether::messages::{MessageIdError, TimestampError};
use bellwether::subscriptions::ResumeTokenError;
use bellwether::{Instance, MessageId, ReplayFrom, Timestamp};
use bellwether_message::socket::CURSOR_SEPARATOR;
use bellwether_text::excerpt;

/// Where a stream starts: `live`, `earliest`, `last:N`, `id:ID` or `time:RFC3339`. Applies to every instance of the
/// stream.
///
/// `ID` is a cursor (the `id:` of a server-sent event), and the stream continues after that event; or it is a
/// message id, and the stream continues after that message in its feed, and at its time in all others. `last:N` counts
/// per instance, up to [`ReplayFrom::MAX_LAST`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Beginning(ReplayFrom);

impl Beginning {
    /// Starts with the last messages of each instance, up to [`ReplayFrom::MAX_LAST`].
    pub fn last(messages: u32) -> Self {
        Self(ReplayFrom::Last(messages))
    }

    /// Starts with the messages that were published at this time or later.
    pub fn since(time: Timestamp) -> Self {
        Self(ReplayFrom::Time(time))
    }

    /// Starts after the event or message with this id.
    ///
    /// # Errors
    /// `id` is neither a cursor nor a message id.
    pub fn after(id: &str) -> Result<Self, BeginningError> {
        if id.contains('/') && !id.contains(CURSOR_SEPARATOR) {
            let id: MessageId = id.parse().map_err(BeginningError::MessageId)?;
            return Ok(Self(ReplayFrom::After(id)));
        }
        ReplayFrom::after_token(id).map(Self).map_err(BeginningError::Token)
    }

    /// Where the subscription to `instance` starts.
    pub fn for_instance(&self, instance: Instance) -> ReplayFrom {
        self.0.clone().for_instance(instance)
    }
}

impl FromStr for Beginning {
    type Err = BeginningError;

    fn from_str(text: &str) -> Result<Self, BeginningError> {
        let from = match text.split_once(':') {
            None if text == "live" => ReplayFrom::Live,
            None if text == "earliest" => ReplayFrom::Earliest,
            Some(("last", count)) => ReplayFrom::Last(parse_count(count)?),
            Some(("time", time)) => {
                let time: Timestamp = time.parse().map_err(BeginningError::Time)?;
                ReplayFrom::Time(time)
            }
            Some(("id", id)) => return Self::after(id),
            _ => return Err(BeginningError::Form(excerpt(text))),
        };
        Ok(Self(from))
    }
}

fn parse_count(count: &str) -> Result<u32, BeginningError> {
    if count.is_empty() || !count.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(BeginningError::Count(excerpt(count)));
    }
    // All digits, so the only possible error is an overflow.
    let number = count.parse().unwrap_or(u32::MAX);
    if number > ReplayFrom::MAX_LAST {
        return Err(BeginningError::TooMany(excerpt(count)));
    }
    Ok(number)
}

/// Why text is not a valid [`Beginning`]. Quoted input is escaped and shortened.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BeginningError {
    /// Not one of the five forms.
    #[error("`{0}` is not a valid start; use `live`, `earliest`, `last:N`, `id:ID` or `time:RFC3339`")]
    Form(String),
    /// `last:` is not followed by a number.
    #[error("`last:{0}` has no number of messages; write for example `last:100`")]
    Count(String),
    /// `last:` exceeds [`ReplayFrom::MAX_LAST`].
    #[error(
        "`last:{}` asks for too many messages; the maximum is {}, and `earliest` returns all",
        .0, ReplayFrom::MAX_LAST
    )]
    TooMany(String),
    /// `time:` is not followed by a valid time.
    #[error("the time after `time:` is invalid")]
    Time(#[source] TimestampError),
    /// `id:` is followed by an invalid message id (text with a `/`).
    #[error("the message id after `id:` is invalid")]
    MessageId(#[source] MessageIdError),
    /// `id:` is followed by an invalid cursor.
    #[error("the cursor after `id:` is invalid")]
    Token(#[source] ResumeTokenError),
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bellwether::NodeId;
    use bellwether::messages::{Epoch, Source};
    use bellwether::subscriptions::FeedPosition;

    use super::*;

    #[test]
    fn a_start_has_one_of_five_forms() {
        let id = MessageId {
            instance: Instance::Alerts,
            node: NodeId::new("a").unwrap(),
            epoch: Epoch(7),
            seq: 9,
        };
        for (text, from) in [
            ("live", ReplayFrom::Live),
            ("earliest", ReplayFrom::Earliest),
            ("last:0", ReplayFrom::Last(0)),
            ("last:65536", ReplayFrom::Last(65_536)),
            ("id:alerts/a/7/9", ReplayFrom::After(id)),
            ("id:AQ", ReplayFrom::Resume(Vec::new())),
            (
                "time:1970-01-01T00:00:01Z",
                ReplayFrom::Time(Timestamp::from_millis(1000)),
            ),
        ] {
            assert_eq!(text.parse(), Ok(Beginning(from)), "{text}");
        }
        let error = |text: &str| {
            let err = text.parse::<Beginning>().unwrap_err();
            let cause = std::error::Error::source(&err).map(ToString::to_string);
            format!("{err}: {}", cause.unwrap_or_default())
        };
        for (text, words) in [
            ("", "`` is not a valid start; use `live`, `earliest`, `last:N`"),
            ("Live", "`Live` is not a valid start"),
            ("live:", "`live:` is not a valid start"),
            ("first", "`first` is not a valid start"),
            ("last", "`last` is not a valid start"),
            ("last:", "write for example `last:100`"),
            ("last:+5", "`last:+5` has no number"),
            ("last:-1", "`last:-1` has no number"),
            ("last:65537", "the maximum is 65536"),
            ("last:99999999999999999999", "the maximum is 65536"),
            ("time:yesterday", "`yesterday` is not a time in RFC 3339"),
            ("time:2026-13-01T00:00:00Z", "does not exist"),
            ("id:", "it is empty"),
            ("id:alerts/a/7", "3 of the four parts"),
            ("id:alerts/a/7/0", "the sequence, is `0`"),
            ("id:!", "not the `id:` of an event"),
        ] {
            assert!(error(text).contains(words), "{text}: {}", error(text));
        }
        assert!(error(&"\u{1b}".repeat(1000)).len() < 200);
    }

    #[test]
    fn a_resume_token_has_positions_in_each_instance() {
        let position = |instance| FeedPosition {
            instance,
            source: Arc::new(Source {
                node: NodeId::new("a").unwrap(),
                epoch: Epoch(7),
            }),
            seq: 9,
        };
        let positions = [Instance::Alerts, Instance::Events].map(position);
        let beginning = Beginning(ReplayFrom::Resume(positions.into()));
        assert_eq!(
            beginning.for_instance(Instance::Events),
            ReplayFrom::Resume(vec![position(Instance::Events)])
        );
    }
}
