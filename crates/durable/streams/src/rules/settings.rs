//! The settings of a stream: its topics, and how long it keeps their messages.

use std::time::Duration;

use bellwether_message::copy::PROCESSES;
use bellwether_message::dead_letter::DEAD_LETTERS;
use bellwether_message::{Instance, Pattern, Topic};
use serde::{Deserialize, Serialize};

use crate::rules::additions::Additions;
use crate::rules::overlap;

/// Maximum number of patterns of a stream.
pub const MAX_STREAM_PATTERNS: usize = 256;
/// Maximum of [`StreamSettings::max_messages_per_topic`]: each append looks for the message that it replaces.
pub const MAX_MESSAGES_PER_TOPIC: u64 = 1_000;
/// Maximum of [`StreamSettings::copies`].
pub const MAX_COPIES: usize = 4;
/// Maximum length of `extra` in bytes: all nodes keep it.
const MAX_EXTRA_BYTES: usize = 16 * 1024;
/// Shortest limit of age, of a stream or of a key.
pub const MIN_AGE: Duration = Duration::from_secs(1);

/// The topics of a stream, and its limits. A limit that is absent does not exist.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StreamSettings {
    /// Instance of the topics. It cannot be changed later.
    pub instance: Instance,
    /// Patterns of the topics: 1 to [`MAX_STREAM_PATTERNS`], without queue groups. Each topic belongs to one stream at
    /// most.
    pub patterns: Vec<Pattern>,
    /// Older messages are removed. At least one second.
    #[serde(
        default,
        rename = "max_age_ms",
        with = "millis",
        skip_serializing_if = "Option::is_none"
    )]
    pub max_age: Option<Duration>,
    /// Maximum size in bytes of all messages together. At least 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_bytes: Option<u64>,
    /// Maximum number of messages. At least 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_messages: Option<u64>,
    /// Maximum number of messages on each topic, of which the oldest are removed first. From 1 to
    /// [`MAX_MESSAGES_PER_TOPIC`]. A higher limit does not bring back what is removed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_messages_per_topic: Option<u64>,
    /// What happens to an append that would exceed `max_bytes` or `max_messages`.
    #[serde(default)]
    pub when_full: WhenFull,
    /// What happens to a message once the work groups are done with it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub when_done: WhenDone,
    /// Number of other nodes that keep a copy, up to [`MAX_COPIES`]. An append is answered once half of them have it,
    /// rounded up. Default 0.
    #[serde(default, skip_serializing_if = "is_default")]
    pub copies: usize,
    /// What clients of another protocol have set beside these settings, as that protocol writes it.
    #[doc(hidden)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub extra: Option<Box<str>>,
    /// The part of `extra` that the home carries out.
    #[doc(hidden)]
    #[serde(default, skip_serializing_if = "is_default")]
    pub additions: Additions,
    /// The definition of the process whose log the stream is, as JSON. Only that process appends and removes messages.
    #[doc(hidden)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub process: Option<Box<str>>,
}

/// What a stream does at its limit of bytes or messages.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WhenFull {
    /// It removes its oldest messages.
    #[default]
    RemoveOldest,
    /// It refuses the append.
    Refuse,
}

/// What happens to a message of a stream once the work groups are done with it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WhenDone {
    /// It stays.
    #[default]
    Keep,
    /// It is removed once every work group that matches it is done: the stream is a queue. A message that no group has done
    /// stays.
    Remove,
}

/// The settings that a request has left out, and whose defaults would cost data or copies. A stream that exists keeps
/// them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Keeps {
    /// [`StreamSettings::copies`]
    pub copies: bool,
    /// [`StreamSettings::copies`], if the stream has more than the new settings
    #[serde(skip_serializing_if = "is_default")]
    pub more_copies: bool,
    /// [`StreamSettings::max_messages_per_topic`]
    pub max_messages_per_topic: bool,
    /// [`StreamSettings::when_full`]
    pub when_full: bool,
}

impl Keeps {
    /// Gives `settings` the values that stay as they were `before`.
    #[doc(hidden)]
    pub fn apply(self, settings: &mut StreamSettings, before: &StreamSettings) {
        if self.keeps_copies(settings, before) {
            settings.copies = before.copies;
        }
        if self.max_messages_per_topic {
            settings.max_messages_per_topic = before.max_messages_per_topic;
        }
        if self.when_full {
            settings.when_full = before.when_full;
        }
    }

    /// Whether a stream keeps the copies that it had `before`, in place of those in the `wanted` settings.
    pub(crate) fn keeps_copies(self, wanted: &StreamSettings, before: &StreamSettings) -> bool {
        self.copies || (self.more_copies && before.copies > wanted.copies)
    }

    /// Keeps the copies of a stream unless `wanted` has more.
    pub(crate) fn never_fewer_copies(wanted: &StreamSettings) -> Self {
        Self {
            // No copies is also what settings have whose author has not chosen a number.
            copies: wanted.copies == 0,
            more_copies: true,
            ..Self::default()
        }
    }
}

pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Whether a NATS client has to name the first level of a topic or pattern to get it into a stream: subjects without an
/// instance, dead letters and jobs of processes. A stream with the dead letters of its own consumers would never end.
pub(crate) fn needs_naming(topic: &str) -> bool {
    matches!(topic.split(':').next(), Some(Topic::NATS | DEAD_LETTERS | PROCESSES))
}

/// Whether a pattern leaves out a topic that it matches, because it [`is_narrow`](StreamSettings::is_narrow).
pub(super) fn leaves_out(is_narrow: bool, topic: &str) -> bool {
    is_narrow && needs_naming(topic)
}

impl StreamSettings {
    /// Creates settings without limits.
    pub fn new(instance: Instance, patterns: impl IntoIterator<Item = Pattern>) -> Self {
        Self {
            instance,
            patterns: patterns.into_iter().collect(),
            max_age: None,
            max_bytes: None,
            max_messages: None,
            max_messages_per_topic: None,
            when_full: WhenFull::default(),
            when_done: WhenDone::default(),
            copies: 0,
            extra: None,
            additions: Additions::default(),
            process: None,
        }
    }

    /// Whether the stream has a topic.
    pub fn has(&self, topic: &Topic) -> bool {
        self.has_topic(topic.as_str())
    }

    pub(crate) fn has_topic(&self, topic: &str) -> bool {
        let has = |pattern: &Pattern| pattern.receives(topic) && !leaves_out(self.is_narrow(pattern), topic);
        self.patterns.iter().any(has)
    }

    /// Whether a pattern of this stream leaves out the topics that [need naming](needs_naming). A NATS client that asks
    /// for `events.>` does not mean `orders.new`, although its topic lies in `events`.
    pub(crate) fn is_narrow(&self, pattern: &Pattern) -> bool {
        self.extra.is_some() && matches!(pattern.levels().next(), Some("*" | "+"))
    }

    /// A pattern of this stream and one of `other` that have a topic in common.
    pub(crate) fn overlap_with<'a>(&'a self, other: &'a Self) -> Option<(&'a Pattern, &'a Pattern)> {
        let pairs = self.patterns.iter();
        let mut pairs = pairs.flat_map(|own| other.patterns.iter().map(move |theirs| (own, theirs)));
        pairs.find(|(own, theirs)| {
            let are_apart = (self.is_narrow(own) && needs_naming(theirs.as_str()))
                || (other.is_narrow(theirs) && needs_naming(own.as_str()));
            overlap(own, theirs) && !are_apart
        })
    }

    /// Checks everything that does not depend on other streams.
    ///
    /// # Errors
    /// The first rule that is broken.
    pub fn check(&self) -> Result<(), SettingsError> {
        match self.patterns.len() {
            0 => return Err(SettingsError::NoPattern),
            1..=MAX_STREAM_PATTERNS => {}
            count => return Err(SettingsError::TooManyPatterns { count }),
        }
        for pattern in &self.patterns {
            let first = pattern.levels().next().unwrap_or_default();
            if pattern.queue().is_some() {
                return Err(SettingsError::QueueGroup {
                    pattern: pattern.clone(),
                });
            }
            if Topic::is_reserved_level(self.instance, first) {
                return Err(SettingsError::Reserved {
                    pattern: pattern.clone(),
                });
            }
        }
        if self.extra.as_ref().is_some_and(|extra| extra.len() > MAX_EXTRA_BYTES) {
            return Err(SettingsError::TooLong);
        }
        if let Some(given) = self.max_age.filter(|age| *age < MIN_AGE) {
            return Err(SettingsError::MaxAge { given });
        }
        if let Some(given) = self
            .max_messages_per_topic
            .filter(|limit| *limit > MAX_MESSAGES_PER_TOPIC)
        {
            return Err(SettingsError::MaxMessagesPerTopic { given });
        }
        if self.copies > MAX_COPIES {
            return Err(SettingsError::Copies { given: self.copies });
        }
        let limits = [
            ("max_bytes", self.max_bytes),
            ("max_messages", self.max_messages),
            ("max_messages_per_topic", self.max_messages_per_topic),
        ];
        match limits.iter().find(|(_, limit)| *limit == Some(0)) {
            Some((limit, _)) => Err(SettingsError::Zero { limit }),
            None => Ok(()),
        }
    }
}

/// Why a stream cannot have these settings.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SettingsError {
    /// The stream has no pattern.
    #[error("the stream has no pattern: name its topics, such as `orders:*`")]
    NoPattern,
    /// The stream has too many patterns.
    #[error("the stream has {count} patterns; at most {MAX_STREAM_PATTERNS} are allowed: use wildcards")]
    TooManyPatterns {
        /// Number of patterns.
        count: usize,
    },
    /// A pattern belongs to a queue group.
    #[error("`{pattern}` is the pattern of a queue group; a stream keeps all messages: leave out `$queue:…:`")]
    QueueGroup {
        /// The pattern.
        pattern: Pattern,
    },
    /// A pattern names topics on which only nodes publish.
    #[error("`{pattern}` names topics that are reserved for the mesh: choose a first level without `$`")]
    Reserved {
        /// The pattern.
        pattern: Pattern,
    },
    /// The limit of age is too short.
    #[error("`max_age` is {given:?}; it must be at least 1 s: leave it out for no limit")]
    MaxAge {
        /// The rejected limit.
        given: Duration,
    },
    /// The number of messages on each topic is too high.
    #[error(
        "`max_messages_per_topic` is {given}; choose from 1 to {MAX_MESSAGES_PER_TOPIC}, or leave it out for no limit"
    )]
    MaxMessagesPerTopic {
        /// The rejected limit.
        given: u64,
    },
    /// The number of copies is too high.
    #[error("`copies` is {given}; choose from 0 to {MAX_COPIES}")]
    Copies {
        /// The rejected number.
        given: usize,
    },
    /// Settings of another protocol are too long.
    #[error("the configuration has more than {MAX_EXTRA_BYTES} bytes")]
    TooLong,
    /// A limit is 0.
    #[error("`{limit}` is 0, so that the stream could keep nothing: leave it out for no limit")]
    Zero {
        /// Name of the setting.
        limit: &'static str,
    },
}

/// An optional duration as a number of milliseconds.
mod millis {
    use std::time::Duration;

    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    pub(super) fn serialize<S: Serializer>(duration: &Option<Duration>, serializer: S) -> Result<S::Ok, S::Error> {
        let millis = duration.map(|duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX));
        millis.serialize(serializer)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Duration>, D::Error> {
        let millis = Option::<u64>::deserialize(deserializer)?;
        Ok(millis.map(Duration::from_millis))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(patterns: &[&str]) -> StreamSettings {
        let patterns = patterns.iter().map(|pattern| Pattern::new(pattern).unwrap());
        StreamSettings::new(Instance::Events, patterns)
    }

    /// Stored on disk.
    #[test]
    fn the_json_form_is_fixed() {
        let mut orders = settings(&["orders:*"]);
        let text = r#"{"instance":"events","patterns":["orders:*"],"when_full":"remove_oldest"}"#;
        assert_eq!(serde_json::to_string(&orders).unwrap(), text);
        let short = r#"{"instance":"events","patterns":["orders:*"],"of_later":1}"#;
        assert_eq!(serde_json::from_str::<StreamSettings>(short).unwrap(), orders);
        orders.max_age = Some(Duration::from_secs(2));
        (orders.max_bytes, orders.max_messages) = (Some(3), Some(4));
        (orders.max_messages_per_topic, orders.when_full) = (Some(5), WhenFull::Refuse);
        let text = serde_json::to_string(&orders).unwrap();
        let limits =
            r#""max_age_ms":2000,"max_bytes":3,"max_messages":4,"max_messages_per_topic":5,"when_full":"refuse"}"#;
        assert!(text.ends_with(limits), "{text}");
        assert_eq!(serde_json::from_str::<StreamSettings>(&text).unwrap(), orders);
        assert_eq!(orders.check(), Ok(()));
    }

    #[test]
    fn a_stream_has_the_topics_of_its_patterns_but_not_those_of_the_mesh() {
        let all = settings(&["*"]);
        let topic = |text| Topic::new(text).unwrap();
        assert!(all.has(&topic("orders:7")) && !all.has(&topic("$bw:groups:a")));
        assert!(!settings(&["orders:*"]).has(&topic("orders")));
    }

    #[test]
    fn settings_out_of_range_are_refused_with_what_is_right() {
        let limited = |change: fn(&mut StreamSettings)| {
            let mut settings = settings(&["a"]);
            change(&mut settings);
            settings
        };
        for (settings, expected) in [
            (settings(&[]), "such as `orders:*`"),
            (settings(&["a"; 257]), "at most 256"),
            (settings(&["$queue:q:a"]), "leave out `$queue:…:`"),
            (settings(&["$bw:*"]), "reserved for the mesh"),
            (
                limited(|stream| stream.max_age = Some(Duration::from_millis(999))),
                "at least 1 s",
            ),
            (limited(|stream| stream.max_bytes = Some(0)), "`max_bytes` is 0"),
            (limited(|stream| stream.max_messages = Some(0)), "`max_messages` is 0"),
            (
                limited(|stream| stream.max_messages_per_topic = Some(0)),
                "`max_messages_per_topic` is 0",
            ),
            (
                limited(|stream| stream.max_messages_per_topic = Some(1_001)),
                "from 1 to 1000",
            ),
        ] {
            let err = settings.check().unwrap_err().to_string();
            assert!(err.contains(expected), "{err}");
        }
    }

    #[test]
    fn a_wildcard_of_a_nats_client_leaves_out_other_subjects_and_dead_letters() {
        let (everything, mut of_client) = (settings(&["*"]), settings(&["*"]));
        of_client.extra = Some("{}".into());
        let has = |settings: &StreamSettings| {
            ["order", "$nats:user:get", "dead_letters:billing"].map(|topic| settings.has_topic(topic))
        };
        assert_eq!((has(&everything), has(&of_client)), ([true; 3], [true, false, false]));
        for (other, overlaps) in [("$nats:orders:*", false), ("orders:*", true), ("+:new", true)] {
            let other = settings(&[other]);
            assert_eq!(of_client.overlap_with(&other).is_some(), overlaps, "{other:?}");
            assert_eq!(other.overlap_with(&of_client).is_some(), overlaps, "{other:?}");
            assert!(everything.overlap_with(&other).is_some());
        }
    }
}
