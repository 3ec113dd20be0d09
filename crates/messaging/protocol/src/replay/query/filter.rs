//! The one filter of messages: for the nodes that have them, the node that asks, and commands.

use std::sync::Arc;

use bellwether_broker::Sieve;
use bellwether_catalogue::Message;
use bellwether_catalogue::families::logging::LogSummary;
use bellwether_catalogue::log_record::LogRecord;
use bellwether_catalogue::severity::severity_of;
use bellwether_message::{Envelope, Instance, Severity, Timestamp};

use super::block_summary::rank;
use super::needle::Needle;
use super::text::{Text, compile};
use super::{BlockSummary, Query};

/// A [`Query`] that is prepared for many messages.
#[derive(Debug, Clone, Default)]
pub struct Filter {
    query: Query,
    severity: Option<Severity>,
    needle: Option<Arc<Needle>>,
    texts: Vec<Text>,
    searches_whole_messages: bool,
}

/// What a filter reads of a message. Commands take it from the JSON of the message.
#[derive(Debug, Clone, Copy)]
pub struct Candidate<'a> {
    /// `None` for an instance of a later version. Its severities are unknown, so no severity hides its messages.
    pub instance: Option<Instance>,
    /// The topic.
    pub topic: &'a str,
    /// The event tag.
    pub event: &'a str,
    /// The originating and the reporting node.
    pub nodes: [&'a str; 2],
    /// The time of publishing.
    pub arrival: Timestamp,
    /// The payload.
    pub payload: &'a [u8],
}

impl<'a> From<&'a Envelope> for Candidate<'a> {
    fn from(message: &'a Envelope) -> Self {
        Self {
            instance: Some(message.instance()),
            topic: message.topic(),
            event: message.head().event,
            nodes: [message.originating_node(), message.reporting_node()],
            arrival: message.timestamp(),
            payload: message.payload(),
        }
    }
}

impl Candidate<'_> {
    fn is_log(&self) -> bool {
        self.instance == Some(Instance::Logging)
    }

    /// Reads it as a record. Outside `logging`, that has the severity of the message, and no time.
    pub(super) fn read(&self) -> LogRecord {
        let mut record = LogRecord::read(self.topic, self.payload);
        if !self.is_log() {
            let severity = |instance| severity_of(instance, self.topic, self.event, self.payload);
            (record.level, record.time) = (self.instance.map_or(Some(Severity::Critical), severity), None);
        }
        record
    }
}

impl Filter {
    /// Prepares a query. A regular expression that fails [its check](Query::check_regex) is left out.
    pub fn new(query: &Query) -> Self {
        let needle = (!query.text.is_empty()).then(|| Arc::new(Needle::new(&query.text)));
        let regex = (!query.regex.is_empty()).then(|| compile(&query.regex).ok()).flatten();
        Self {
            severity: Severity::from_word(&query.severity),
            texts: needle.clone().map(Text::Literal).into_iter().chain(regex).collect(),
            needle,
            query: query.clone(),
            searches_whole_messages: false,
        }
    }

    /// Also looks for the text in topic, event and whole payload of a log record, for a command that prints these.
    #[must_use]
    pub fn in_whole_messages(mut self) -> Self {
        self.searches_whole_messages = true;
        self
    }

    /// The conditions.
    pub fn query(&self) -> &Query {
        &self.query
    }

    /// Whether a message meets all conditions.
    pub fn matches(&self, message: &Envelope) -> bool {
        self.needle
            .as_ref()
            .is_none_or(|needle| needle.find(message.body()).is_some())
            && self.accepts(&message.into())
    }

    /// Whether a message in any form meets all conditions. Its payload is read only if a condition needs that.
    pub fn accepts(&self, message: &Candidate<'_>) -> bool {
        let Query {
            origins,
            services,
            since,
            until,
            by_own_time,
            ..
        } = &self.query;
        let earliest = if *by_own_time {
            i64::MIN
        } else {
            message.arrival.as_millis()
        };
        if !self.overlaps((earliest, message.arrival.as_millis()))
            || self.query.skips_summaries && message.is_log() && message.topic == LogSummary::TYPE.topic
            || !(origins.is_empty() || origins.iter().any(|origin| message.nodes.contains(&origin.as_str())))
        {
            return false;
        }
        let needs_time =
            *by_own_time && (since.is_some() || until.is_some_and(|end| end <= message.arrival.as_millis()));
        if !needs_time && !self.query.reads_content() {
            return true;
        }
        let record = message.read();
        record.level >= self.severity
            && (!needs_time || self.is_in_period(record.own_time(message.arrival)))
            && (services.is_empty() || services.iter().any(|service| record.is_of(service)))
            && self.texts.iter().all(|text| self.has_text(message, &record, text))
    }

    fn has_text(&self, message: &Candidate<'_>, record: &LogRecord, text: &Text) -> bool {
        let is_in_whole = || {
            [message.topic, message.event, &String::from_utf8_lossy(message.payload)]
                .iter()
                .any(|part| text.is_in(part))
        };
        text.is_shown_by(record)
            || (self.searches_whole_messages || !message.is_log()) && is_in_whole()
            || message.is_log() && text.field_in(record, message.payload).is_some()
    }

    /// What a message says, as a search shows it: with its own time, and with the field that has matched.
    pub fn record_of(&self, message: &Candidate<'_>) -> LogRecord {
        let mut record = message.read();
        let hidden = self.texts.iter().find(|text| !text.is_shown_by(&record));
        record.matched = hidden.and_then(|text| text.field_in(&record, message.payload));
        record.time = record.time.map(|_| record.own_time(message.arrival));
        record
    }

    /// Whether a block may have a match. If not, a search can skip it.
    pub fn may_match(&self, block: &BlockSummary) -> bool {
        self.overlaps(block.times(self.query.by_own_time)) && block.may_have(&self.query.services, self.severity)
    }

    /// The time by which the query selects a message.
    pub fn time_of(&self, message: &Envelope) -> Timestamp {
        match self.query.by_own_time {
            true => Candidate::from(message).read().own_time(message.timestamp()),
            false => message.timestamp(),
        }
    }

    /// Whether a time is within `since` and `until`.
    pub fn is_in_period(&self, time: Timestamp) -> bool {
        self.overlaps((time.as_millis(), time.as_millis()))
    }

    /// Whether the time of a message is too late.
    pub fn is_after_period(&self, message: &Envelope) -> bool {
        self.is_too_late(message.timestamp().as_millis()) && self.is_too_late(self.time_of(message).as_millis())
    }

    fn is_too_late(&self, time: i64) -> bool {
        self.query.until.is_some_and(|until| until < i64::MAX && time >= until)
    }

    fn overlaps(&self, (earliest, latest): (i64, i64)) -> bool {
        self.query.since.is_none_or(|since| latest >= since) && !self.is_too_late(earliest)
    }
}

impl Sieve for Filter {
    fn find(&self, bytes: &[u8]) -> Option<usize> {
        self.needle.as_ref().map_or(Some(0), |needle| needle.find(bytes))
    }

    fn least_level(&self, summary: &[u8]) -> Option<u8> {
        BlockSummary::decode(summary).map_or(Some(0), |block| self.may_match(&block).then(|| rank(self.severity)))
    }
}
