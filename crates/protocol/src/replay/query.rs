//! The conditions of a search. The node that has a feed checks them, so that only matches are sent. The requester checks
//! them again, because released nodes send everything.

mod needle;

use std::sync::Arc;

use bellwether_broker::Sieve;
use bellwether_catalogue::Message;
use bellwether_catalogue::families::logging::LogSummary;
use bellwether_catalogue::log_record::{LogRecord, decoded};
use bellwether_catalogue::severity::severity_of;
use bellwether_message::codec::bincode::error::{DecodeError, EncodeError};
use bellwether_message::codec::bincode::{de::Decoder, enc::Encoder, impl_borrow_decode};
use bellwether_message::codec::{Decode, Encode};
use bellwether_message::{Envelope, Instance, Severity};

use self::needle::Needle;

/// What a search wants of the messages that match its patterns. A message has to meet all conditions; an empty one is met
/// by every message.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
#[bincode(crate = "bellwether_message::codec::bincode")]
pub struct Query {
    /// It has originated on one of these nodes, or was published by one.
    pub origins: Vec<String>,
    /// It is a [record of](LogRecord::is_of) one of these services.
    pub services: Vec<String>,
    /// It has the severity with this name, or a higher one.
    pub severity: String,
    /// A log record has this in its text, or as whole words in another field. Any other message has it in its topic, event
    /// or payload. The case counts only if there is a capital letter.
    pub text: String,
    /// It was published before this time, in milliseconds since 1970. With it, no new messages follow the replay.
    pub until: Option<i64>,
    /// An answer may leave out what precedes the last matches, this many of them.
    pub last: Option<u32>,
    /// It is none of the summaries that nodes publish on `logging`, which would crowd out the lines of a quiet host.
    pub skips_summaries: bool,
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
}

/// The query at the end of a request. Without one, the request has the bytes of released versions. These ignore a query if
/// they have [`SkipsUnknown`](crate::feature::Feature::SkipsUnknown); others must not be sent one.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AppendedQuery(pub Option<Box<Query>>);

impl Encode for AppendedQuery {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        self.0.as_ref().map_or(Ok(()), |query| query.encode(encoder))
    }
}

impl<Context> Decode<Context> for AppendedQuery {
    fn decode<D: Decoder<Context = Context>>(decoder: &mut D) -> Result<Self, DecodeError> {
        Ok(Self(Query::decode(decoder).ok().map(Box::new)))
    }
}

impl_borrow_decode!(AppendedQuery);

/// A [`Query`] that is prepared for many messages.
#[derive(Debug, Clone)]
pub struct Filter {
    query: Query,
    severity: Option<Severity>,
    needle: Option<Arc<Needle>>,
}

impl Filter {
    /// Prepares a query.
    pub fn new(query: &Query) -> Self {
        Self {
            severity: Severity::from_word(&query.severity),
            needle: (!query.text.is_empty()).then(|| Arc::new(Needle::new(&query.text))),
            query: query.clone(),
        }
    }

    /// Whether a message meets all conditions.
    pub fn matches(&self, message: &Envelope) -> bool {
        let origins = &self.query.origins;
        let is_origin = |node: &str| origins.iter().any(|origin| origin == node);
        self.needle
            .as_ref()
            .is_none_or(|needle| needle.find(message.body()).is_some())
            && !self.is_after_period(message)
            && !(self.query.skips_summaries
                && message.instance() == Instance::Logging
                && message.topic() == LogSummary::TYPE.topic)
            && (origins.is_empty() || is_origin(message.reporting_node()) || is_origin(message.originating_node()))
            && self.matches_content(message)
    }

    /// Whether a message was published too late.
    pub fn is_after_period(&self, message: &Envelope) -> bool {
        self.query
            .until
            .is_some_and(|until| until < i64::MAX && message.timestamp().as_millis() >= until)
    }

    pub(super) fn sieve(&self) -> Option<Arc<dyn Sieve>> {
        Some(self.needle.clone()?)
    }

    fn matches_content(&self, message: &Envelope) -> bool {
        let services = &self.query.services;
        if services.is_empty() && self.severity.is_none() && self.needle.is_none() {
            return true;
        }
        let (instance, topic, payload) = (message.instance(), message.topic(), message.payload());
        let record = LogRecord::read(topic, payload);
        if !services.is_empty() && !services.iter().any(|service| record.is_of(service)) {
            return false;
        }
        if instance == Instance::Logging {
            let is_found = |needle: &Needle| {
                needle.is_in(&record.text)
                    || record
                        .program
                        .as_ref()
                        .is_some_and(|program| needle.is_word_of(program))
                    || LogRecord::has_detail(payload, |value| needle.is_word_of(value))
            };
            return record.level >= self.severity && self.needle.as_deref().is_none_or(is_found);
        }
        let event = message.head().event;
        let is_found = |needle: &Needle| {
            [topic, event, &record.text, &decoded(payload)]
                .into_iter()
                .any(|text| needle.is_in(text))
        };
        severity_of(instance, topic, event, payload) >= self.severity && self.needle.as_deref().is_none_or(is_found)
    }
}

#[cfg(test)]
mod tests {
    use bellwether_message::{ContentType, Draft, Sealer, Timestamp, Topic};

    use super::*;
    use crate::testing::source;

    #[test]
    fn a_text_is_found_however_the_record_encodes_it() {
        let sealer = Sealer::new("c", None, source("a", 1).into(), Instance::Logging);
        for (text, payload, expected) in [
            ("disk full", &br#"{"message":"Disk FULL"}"#[..], true),
            ("Disk full", br#"{"message":"Disk FULL"}"#, false),
            ("i/o error", br#"{"message":"I\/O error"}"#, true),
            ("a<b", br#"{"message":"a\u003cb"}"#, true),
            ("müller", br#"{"message":"M\u00dcLLER"}"#, true),
            ("ü", b"M\xfcller", true),
            ("no disk", b"no \x1b[31mdisk", true),
            ("no disk", br#"{"msg":"no \u001B[31mdisk"}"#, true),
            ("ok", br#"{"MESSAGE":[111,107]}"#, true),
            ("404", br#"{"msg":"done","http":{"status":404}}"#, true),
            ("404", br#"{"msg":"done","id":"9f404c","_PID":"404"}"#, false),
            ("shop", br#"{"message":"done","service":"shop"}"#, true),
            ("message", br#"{"message":"done"}"#, false),
            ("error", br#"{"message":"done","level":"error"}"#, false),
        ] {
            let draft = Draft::new(Topic::new("t").unwrap(), "e").payload(ContentType::Bytes, payload.to_vec());
            let message = sealer.seal_one(&draft, 1, Timestamp::from_millis(1)).unwrap();
            let query = Query {
                text: text.to_owned(),
                ..Query::default()
            };
            assert_eq!(
                Filter::new(&query).matches(&message),
                expected,
                "{text} in {}",
                decoded(payload)
            );
        }
    }
}
