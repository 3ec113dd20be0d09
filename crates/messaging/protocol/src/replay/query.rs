//! The conditions of a search. The node that has a feed checks them, so that only matches are sent. The requester checks
//! them again, because an answer may have further messages, such as those that date its notices.

mod block_summary;
mod filter;
mod needle;
mod text;

use bellwether_message::codec::bincode::error::{DecodeError, EncodeError};
use bellwether_message::codec::bincode::{de::Decoder, enc::Encoder, impl_borrow_decode};
use bellwether_message::codec::{Decode, Encode};

pub use self::block_summary::BlockSummary;
pub use self::filter::{Candidate, Filter};

/// What a search wants of the messages that match its patterns. A message has to meet all conditions; an empty one is met
/// by every message.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
#[bincode(crate = "bellwether_message::codec::bincode")]
pub struct Query {
    /// It has originated on one of these nodes, or was published by one.
    pub origins: Vec<String>,
    /// It is a [record of](bellwether_catalogue::log_record::LogRecord::is_of) one of these services.
    pub services: Vec<String>,
    /// It has the severity with this name, or a higher one.
    pub severity: String,
    /// A log record has this in its text, in the value of another field, or in a `name=value`. Any other message has it in
    /// its topic, event or payload. The case counts only if there is a capital letter.
    pub text: String,
    /// Its time is before this time, in milliseconds since 1970. With it, no new messages follow the replay.
    pub until: Option<i64>,
    /// An answer may leave out what precedes the last matches, this many of them.
    pub last: Option<u32>,
    /// It is none of the summaries that nodes publish on `logging`, which would crowd out the lines of a quiet host.
    pub skips_summaries: bool,
    /// This regular expression matches in one of the places in which `text` is looked for.
    pub regex: String,
    /// Its time is not before this time. The start of a replay does not ensure that: a clock may have been set back.
    pub since: Option<i64>,
    /// Whether `since`, `until` and `last` go by the own time of a log record, instead of the time of publishing.
    pub by_own_time: bool,
    /// Whether an answer also has the message before each gap and its last message, which give notices their times.
    pub dates_notices: bool,
}

impl Query {
    /// Maximum number of origins, and of services, so that a request fits into a frame.
    pub const MAX_NAMES: usize = 64;
    /// Maximum length of the text, and of each name, in bytes.
    pub const MAX_TEXT_BYTES: usize = 512;

    /// Whether the first round of the replay must read all that is retained. Others may end early for a slow reader.
    pub fn takes_one_round(&self) -> bool {
        self.until.is_some() || self.last.is_some()
    }

    /// Whether a condition is about what a message says.
    pub fn reads_content(&self) -> bool {
        !(self.services.is_empty() && self.severity.is_empty() && self.text.is_empty() && self.regex.is_empty())
    }

    /// Checks a value for `regex`.
    ///
    /// # Errors
    /// What is wrong with it, for people.
    pub fn check_regex(pattern: &str) -> Result<(), String> {
        text::compile(pattern).map(drop)
    }
}

/// The fields that precede a query on the wire, where nodes of 0.9.0 expect them: origins, services, severity, text, `until`,
/// `last` and `skips_summaries`. They are written empty, and skipped.
type Preamble = (Vec<String>, Vec<String>, String, String, Option<i64>, Option<u32>, bool);

/// The query at the end of a request. A request without a query ends before it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AppendedQuery(pub Option<Box<Query>>);

impl Encode for AppendedQuery {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        let Some(query) = &self.0 else { return Ok(()) };
        // Nodes of 0.9.0 read one more flag, and would drop the whole query without it.
        (Preamble::default(), query, false).encode(encoder)
    }
}

impl<Context> Decode<Context> for AppendedQuery {
    fn decode<D: Decoder<Context = Context>>(decoder: &mut D) -> Result<Self, DecodeError> {
        if Preamble::decode(decoder).is_err() {
            return Ok(Self(None));
        }
        let (query, _flag) = <(Query, bool)>::decode(decoder)?;
        Ok(Self(Some(Box::new(query))))
    }
}

impl_borrow_decode!(AppendedQuery);

#[cfg(test)]
mod tests;
