//! A request to read a stream, and the page that answers it.

use std::collections::BTreeSet;

use bellwether_catalogue::spelling::patterns_of_names;
use bellwether_message::{Envelope, Instance, Pattern};
use serde::{Deserialize, Serialize};

use super::version_of;
use crate::rules::{Lineage, Removal};

/// Default of [`ReadStream::max`].
const DEFAULT_PAGE: usize = 1_000;

/// Selects messages of a stream.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ReadStream {
    /// Patterns of the topics. Without any, all messages are read.
    pub patterns: Vec<Pattern>,
    /// Only messages after this number. Default 0: from the first one.
    pub after: u64,
    /// Only the newest message of each topic.
    pub last_per_topic: bool,
    /// Maximum number of messages in a [`Page`]. Default 1,000.
    pub max: usize,
    /// Whether the messages after each page are counted. Default: no.
    pub counts: bool,
    /// The [lineage](Page::lineage) that the reader has got with the number `after`. With it, the read fails if that number
    /// has been given again since. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lineage: Option<Lineage>,
    /// Whether the home answers with what it has, although another node may have been elected. Otherwise a majority of the
    /// [voters](crate::StreamInfo::voters) confirms the page. Default: no.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_stale: bool,
    /// Only messages up to this number.
    pub(crate) until: u64,
    /// Whether messages after `until` replace nothing, so that several pages show one state.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_as_of_until: bool,
    /// Whether the reader has had all earlier changes. It gets a marker even if the key was set again since: otherwise a
    /// lock that has ended would look like one that was renewed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_watching: bool,
    /// See [`looking_up`](Self::looking_up).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_lookup: bool,
    /// See [`loading_up_to`](Self::loading_up_to).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) max_loaded: Option<usize>,
}

impl ReadStream {
    /// Selects all messages with these patterns.
    pub fn new(patterns: impl IntoIterator<Item = Pattern>) -> Self {
        Self {
            patterns: patterns.into_iter().collect(),
            after: 0,
            last_per_topic: false,
            max: DEFAULT_PAGE,
            counts: false,
            lineage: None,
            is_stale: false,
            until: u64::MAX,
            is_as_of_until: false,
            is_watching: false,
            is_lookup: false,
            max_loaded: None,
        }
    }

    /// Selects only messages after this number.
    #[must_use]
    pub fn after(mut self, number: u64) -> Self {
        self.after = number;
        self
    }

    /// Selects only the newest message of each topic.
    #[must_use]
    pub fn last_per_topic(mut self) -> Self {
        self.last_per_topic = true;
        self
    }

    /// Accepts a page that may be [stale](Self::is_stale).
    #[must_use]
    pub fn stale(mut self) -> Self {
        self.is_stale = true;
        self
    }

    /// Also counts the messages after each page.
    #[must_use]
    pub fn counting(mut self) -> Self {
        self.counts = true;
        self
    }

    /// Limits the number of messages in a page.
    #[must_use]
    pub fn max(mut self, messages: usize) -> Self {
        self.max = messages;
        self
    }

    /// Says that only the first selected message is needed, or with `last_per_topic` only the last. The pages may then leave
    /// out all others, and do not name all that is removed.
    #[doc(hidden)]
    #[must_use]
    pub fn looking_up(mut self) -> Self {
        self.is_lookup = true;
        self
    }

    /// Says that the reader has no memory for a message above this size. If the next message is one, the page has only
    /// [its size](Page::unloaded_bytes). It is still returned by a search with wildcards, if it was stored together with others, and by a
    /// home of release 0.9.
    #[doc(hidden)]
    #[must_use]
    pub fn loading_up_to(mut self, bytes: Option<usize>) -> Self {
        self.max_loaded = bytes;
        self
    }

    /// The selection with the names that topics have inside the mesh.
    pub(crate) fn with_names(&self, instance: Instance) -> Self {
        let patterns = self.patterns.iter();
        Self {
            patterns: patterns
                .flat_map(|pattern| patterns_of_names(instance, pattern))
                .collect(),
            max: self.max.max(1),
            ..*self
        }
    }

    /// Whether it names its topics without wildcards, so that each can be looked up in the index.
    pub(crate) fn has_only_topics(&self) -> bool {
        !self.patterns.is_empty() && self.patterns.iter().all(|pattern| pattern.is_literal())
    }

    /// The beginnings that the selected topics have.
    pub(crate) fn beginnings(&self) -> BTreeSet<&str> {
        let beginnings: BTreeSet<&str> = self
            .patterns
            .iter()
            .map(|pattern| literal_beginning(pattern.as_str()))
            .collect();
        match beginnings.is_empty() {
            true => [""].into(),
            false => beginnings,
        }
    }

    pub(crate) fn selects(&self, topic: &str) -> bool {
        self.patterns.is_empty() || self.patterns.iter().any(|pattern| pattern.matches(topic))
    }
}

/// A message of a stream.
#[derive(Debug, Clone)]
pub struct StreamMessage {
    /// Number in the stream.
    pub number: u64,
    /// Place among the messages of its topic: 1, 2, 3, …
    pub version: u64,
    /// The message.
    pub envelope: Envelope,
}

impl StreamMessage {
    pub(crate) fn new(envelope: Envelope) -> Self {
        Self {
            number: envelope.seq(),
            version: version_of(&envelope),
            envelope,
        }
    }
}

/// Messages that were read together.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Page {
    /// The messages, in the order of their numbers.
    pub messages: Vec<StreamMessage>,
    /// Everything selected up to this number was read. The next page begins after it.
    pub through: u64,
    /// Whether the stream has no further message at present. A page can be shorter than asked for without that.
    pub is_end: bool,
    /// Number of selected messages after the page, if they are [counted](ReadStream::counts).
    pub pending: u64,
    /// Selected messages up to `through` that are missing, because they were removed.
    pub removed: Option<Removal>,
    /// To be kept with the position, and [sent](ReadStream::lineage) with the next read.
    pub lineage: Option<Lineage>,
    /// Number of the last message in the state that the page shows.
    pub(crate) last: Option<u64>,
    pub(crate) unloaded: Option<Unloaded>,
}

/// A message that is [too large](ReadStream::loading_up_to) for its reader at present.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Unloaded {
    pub(crate) number: u64,
    pub(crate) bytes: usize,
}

impl Page {
    /// The answer to a read whose next message is too large.
    pub(crate) fn in_place_of(unloaded: Unloaded, read: &ReadStream) -> Self {
        Self {
            through: read.after,
            unloaded: Some(unloaded),
            ..Self::default()
        }
    }

    /// The size of a message that was [not loaded](ReadStream::loading_up_to). The page then says nothing else: repeat the read.
    #[doc(hidden)]
    pub fn unloaded_bytes(&self) -> Option<usize> {
        self.unloaded.map(|unloaded| unloaded.bytes)
    }

    /// The number of the last message, if the read has begun after a higher one. That may be of another stream.
    pub fn beyond_end(&self) -> Option<u64> {
        self.last.filter(|last| *last < self.through)
    }
}

/// The beginning that all topics of a pattern have.
pub(crate) fn literal_beginning(pattern: &str) -> &str {
    let mut end = 0;
    for level in pattern.split_inclusive(':') {
        if matches!(level.trim_end_matches(':'), "*" | "+") {
            break;
        }
        end += level.len();
    }
    pattern.get(..end).unwrap_or_default()
}
