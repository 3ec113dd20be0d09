//! The settings of a group: the messages that it works on, and how.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use bellwether_message::{Instance, OrderKey, OrderKeyError, Pattern, Timestamp, TimestampError, string_conversions};
use bellwether_streams::{StreamId, StreamName};
use bellwether_text::excerpt;
use serde::{Deserialize, Serialize};

use crate::rules::done_before::DoneBefore;

/// Maximum number of patterns of a group.
pub const MAX_GROUP_PATTERNS: usize = 256;
/// Longest time that a worker can have for an answer, and longest pause before a job is handed out again.
pub const MAX_ACK_WAIT: Duration = Duration::from_secs(7 * 24 * 60 * 60);
/// Maximum number of different pauses between deliveries.
pub const MAX_RETRY_DELAYS: usize = 64;
/// Maximum of [`GroupSettings::max_unacknowledged`].
pub const MAX_UNACKNOWLEDGED: u32 = 100_000;

/// The messages that a group works on, and how. All nodes have the same settings.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct GroupSettings {
    /// Instance whose messages are worked on. It cannot be changed later.
    pub instance: Instance,
    /// Patterns of the topics: 1 to [`MAX_GROUP_PATTERNS`], without queue groups. Wildcards do not match dead letters
    /// (`dead_letters:…`) nor messages of the mesh itself (`$bw:…`); a pattern that begins so does. Without any, a group
    /// of a stream works on all its messages.
    pub patterns: Vec<Pattern>,
    /// The stream whose messages are worked on. Its home hands them out, so the group has one order, and its limits hold
    /// for the whole mesh. It cannot be changed later. Default: the messages that each node publishes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stream: Option<StreamName>,
    /// Tells the stream from others of the same name. The node sets it.
    #[doc(hidden)]
    #[serde(skip)]
    pub stream_id: Option<StreamId>,
    /// Captured messages that are left out, because the group has done them before there was the stream. A change of the
    /// settings keeps this, and a rewind ends it.
    #[doc(hidden)]
    #[serde(skip)]
    pub done_before: Vec<DoneBefore>,
    /// Whether the group hands out the jobs of a step of a process. A change of the settings keeps this.
    #[doc(hidden)]
    #[serde(skip)]
    pub is_step: bool,
    /// Messages of the stream up to this number are left out. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<u64>,
    /// Of the messages of the stream up to this number, only the newest on each topic is worked on. Default: all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub newest_through: Option<u64>,
    /// The beginning of a new group. Default: messages published from then on.
    #[serde(default)]
    pub begin: GroupBegin,
    /// A job without an answer for this long is handed out again. Default 30 s, at most [`MAX_ACK_WAIT`].
    #[serde(default = "default_ack_wait", rename = "ack_wait_ms", with = "millis")]
    pub ack_wait: Duration,
    /// The time for an answer to the second, third, … delivery, if it differs from the first. The last one repeats.
    /// Default: [`ack_wait`](Self::ack_wait) for all.
    #[serde(
        default,
        rename = "later_ack_waits_ms",
        with = "all_millis",
        skip_serializing_if = "Vec::is_empty"
    )]
    pub later_ack_waits: Vec<Duration>,
    /// No job is handed out until this time, by the clock of the node that does so. Default: no pause.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paused_until: Option<Timestamp>,
    /// A message that was handed out this many times becomes a dead letter. 0: no limit. Default 5.
    #[serde(default = "default_max_deliveries")]
    pub max_deliveries: u32,
    /// Maximum number of jobs without an answer among the messages of one node. Default 1,000, at most
    /// [`MAX_UNACKNOWLEDGED`].
    #[serde(default = "default_max_unacknowledged")]
    pub max_unacknowledged: u32,
    /// Pauses before the second, third, … delivery after a failure. The last one repeats. Default: none.
    #[serde(
        default,
        rename = "retry_delays_ms",
        with = "all_millis",
        skip_serializing_if = "Vec::is_empty"
    )]
    pub retry_delays: Vec<Duration>,
    /// Jobs of one node with the same key are handed out one after the other, in order, each when the previous job is
    /// done. Jobs without this key are not restricted. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub order_by: Option<OrderKey>,
}

fn default_ack_wait() -> Duration {
    Duration::from_secs(30)
}

fn default_max_deliveries() -> u32 {
    5
}

fn default_max_unacknowledged() -> u32 {
    1_000
}

impl GroupSettings {
    /// Creates settings with defaults for all but the patterns.
    pub fn new(instance: Instance, patterns: impl IntoIterator<Item = Pattern>) -> Self {
        Self {
            instance,
            patterns: patterns.into_iter().collect(),
            stream: None,
            stream_id: None,
            done_before: Vec::new(),
            is_step: false,
            after: None,
            newest_through: None,
            begin: GroupBegin::Now,
            ack_wait: default_ack_wait(),
            later_ack_waits: Vec::new(),
            paused_until: None,
            max_deliveries: default_max_deliveries(),
            max_unacknowledged: default_max_unacknowledged(),
            retry_delays: Vec::new(),
            order_by: None,
        }
    }

    /// Creates settings with defaults for a group that works on all messages of a stream. Its instance is that of the
    /// stream.
    pub fn of_stream(stream: StreamName) -> Self {
        Self {
            stream: Some(stream),
            ..Self::new(Instance::Events, [])
        }
    }

    /// Checks every limit.
    ///
    /// # Errors
    /// The first one that is not kept.
    pub fn check(&self) -> Result<(), SettingsError> {
        let of_streams = [
            ("after", self.after.is_some()),
            ("newest_through", self.newest_through.is_some()),
        ];
        if let Some((setting, _)) = of_streams
            .into_iter()
            .find(|(_, is_set)| *is_set && self.stream.is_none())
        {
            return Err(SettingsError::OnlyForStreams { setting });
        }
        match self.patterns.len() {
            0 if self.stream.is_some() => {}
            0 => return Err(SettingsError::NoPattern),
            1..=MAX_GROUP_PATTERNS => {}
            count => return Err(SettingsError::TooManyPatterns { count }),
        }
        if let Some(pattern) = self.patterns.iter().find(|pattern| pattern.queue().is_some()) {
            let pattern = pattern.clone();
            return Err(SettingsError::QueueGroup { pattern });
        }
        let mut ack_waits = self.later_ack_waits.iter().chain([&self.ack_wait]);
        if let Some(given) = ack_waits.find(|wait| !(Duration::from_millis(1)..=MAX_ACK_WAIT).contains(*wait)) {
            return Err(SettingsError::AckWait { given: *given });
        }
        if !(1..=MAX_UNACKNOWLEDGED).contains(&self.max_unacknowledged) {
            let given = self.max_unacknowledged;
            return Err(SettingsError::MaxUnacknowledged { given });
        }
        let count = self.retry_delays.len().max(self.later_ack_waits.len());
        if count > MAX_RETRY_DELAYS {
            return Err(SettingsError::TooManyDelays { count });
        }
        if let Some(given) = self.retry_delays.iter().find(|delay| **delay > MAX_ACK_WAIT) {
            return Err(SettingsError::RetryDelay { given: *given });
        }
        if let Some(order_by) = &self.order_by {
            order_by.check()?;
        }
        Ok(())
    }

    /// Whether both work on the same messages of a stream.
    pub(crate) fn has_selection_of(&self, other: &Self) -> bool {
        (&self.patterns, self.after, self.newest_through) == (&other.patterns, other.after, other.newest_through)
    }

    /// The time for an answer to this delivery, counted from 1.
    pub(crate) fn ack_wait_of(&self, delivery: u32) -> Duration {
        if delivery < 2 {
            return self.ack_wait;
        }
        Self::after_deliveries(&self.later_ack_waits, delivery - 1).unwrap_or(self.ack_wait)
    }

    /// The pause before the next delivery of a job that was handed out this many times.
    pub(crate) fn retry_delay(&self, deliveries: u32) -> Duration {
        Self::after_deliveries(&self.retry_delays, deliveries).unwrap_or_default()
    }

    /// The one of these times that applies after this many deliveries. The last one repeats.
    #[doc(hidden)]
    pub fn after_deliveries<T: Copy>(times: &[T], deliveries: u32) -> Option<T> {
        let nth = deliveries.saturating_sub(1) as usize;
        times.get(nth).or(times.last()).copied()
    }
}

/// The beginning of a group. Written `now`, `earliest` or `time:RFC3339`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum GroupBegin {
    /// Messages published from now on; at other nodes, by the time of their clocks.
    #[default]
    Now,
    /// The oldest message that each node still has.
    Earliest,
    /// The first message of each node that was published at this time or later, by its clock.
    Time(Timestamp),
}

impl fmt::Display for GroupBegin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Now => f.write_str("now"),
            Self::Earliest => f.write_str("earliest"),
            Self::Time(time) => write!(f, "time:{time}"),
        }
    }
}

impl FromStr for GroupBegin {
    type Err = GroupBeginError;

    fn from_str(text: &str) -> Result<Self, GroupBeginError> {
        match text {
            "now" => Ok(Self::Now),
            "earliest" => Ok(Self::Earliest),
            _ => match text.strip_prefix("time:").map(str::parse) {
                Some(Ok(time)) => Ok(Self::Time(time)),
                Some(Err(source)) => Err(GroupBeginError::Time { source }),
                None => Err(GroupBeginError::Form { given: excerpt(text) }),
            },
        }
    }
}

string_conversions!(GroupBegin);

/// Why text is not a valid [`GroupBegin`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum GroupBeginError {
    /// Not one of the three forms.
    #[error("`{given}` is not a valid beginning of a group; use `now`, `earliest` or `time:RFC3339`")]
    Form {
        /// The rejected text, escaped and shortened.
        given: String,
    },
    /// `time:` is not followed by a valid time.
    #[error("the time after `time:` is invalid: {source}")]
    Time {
        /// The cause.
        source: TimestampError,
    },
}

/// Why a group cannot have these settings.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SettingsError {
    /// The group has no pattern.
    #[error("the group has no pattern: name the topics that it works on, such as `orders:*`")]
    NoPattern,
    /// A setting counts messages of a stream.
    #[error("`{setting}` is the number of a message in a stream: name the `stream` on which the group works")]
    OnlyForStreams {
        /// Name of the setting.
        setting: &'static str,
    },
    /// The group has too many patterns.
    #[error("the group has {count} patterns; at most {MAX_GROUP_PATTERNS} are allowed: use wildcards")]
    TooManyPatterns {
        /// Number of patterns.
        count: usize,
    },
    /// A pattern belongs to a queue group.
    #[error(
        "`{pattern}` is the pattern of a queue group; a work group distributes messages by itself: leave out `$queue:…:`"
    )]
    QueueGroup {
        /// The pattern.
        pattern: Pattern,
    },
    /// The time for an answer is out of range.
    #[error("the time for an answer is {given:?}; it must be from 1 ms to 7 days")]
    AckWait {
        /// The rejected time.
        given: Duration,
    },
    /// The number of jobs without an answer is out of range.
    #[error("{given} jobs without an answer cannot be allowed; choose from 1 to {MAX_UNACKNOWLEDGED}")]
    MaxUnacknowledged {
        /// The rejected number.
        given: u32,
    },
    /// The group has too many pauses.
    #[error(
        "{count} pauses or times for an answer were given; at most {MAX_RETRY_DELAYS} are allowed, the last one repeats"
    )]
    TooManyDelays {
        /// Number of pauses.
        count: usize,
    },
    /// A pause is too long.
    #[error("a pause of {given:?} between deliveries is too long; at most 7 days are allowed")]
    RetryDelay {
        /// The rejected pause.
        given: Duration,
    },
    /// The key is invalid.
    #[error(transparent)]
    OrderKey(#[from] OrderKeyError),
}

/// A duration as a number of milliseconds.
mod millis {
    use std::time::Duration;

    use serde::{Deserialize, Deserializer, Serializer};

    pub(super) fn of(duration: &Duration) -> u64 {
        duration.as_millis() as u64
    }

    pub(super) fn serialize<S: Serializer>(duration: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_u64(of(duration))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
        u64::deserialize(deserializer).map(Duration::from_millis)
    }
}

/// Durations as numbers of milliseconds.
mod all_millis {
    use std::time::Duration;

    use serde::{Deserialize, Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(durations: &[Duration], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(durations.iter().map(super::millis::of))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Duration>, D::Error> {
        let all = Vec::<u64>::deserialize(deserializer)?;
        Ok(all.into_iter().map(Duration::from_millis).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pattern(text: &str) -> Pattern {
        Pattern::new(text).unwrap()
    }

    /// Stored on disk and sent to other nodes.
    #[test]
    fn the_json_form_is_fixed() {
        let mut settings = GroupSettings::new(Instance::Events, [pattern("orders:*")]);
        let text = r#"{"instance":"events","patterns":["orders:*"],"begin":"now","ack_wait_ms":30000,"max_deliveries":5,"max_unacknowledged":1000}"#;
        assert_eq!(serde_json::to_string(&settings).unwrap(), text);
        let short = r#"{"instance":"events","patterns":["orders:*"],"of_later":1}"#;
        assert_eq!(serde_json::from_str::<GroupSettings>(short).unwrap(), settings);
        settings.begin = "time:2026-01-01T00:00:00Z".parse().unwrap();
        settings.retry_delays = vec![Duration::from_secs(1), Duration::from_millis(2)];
        settings.order_by = Some(OrderKey::TopicLevel(2));
        let text = serde_json::to_string(&settings).unwrap();
        assert!(
            text.ends_with(r#""retry_delays_ms":[1000,2],"order_by":"level:2"}"#),
            "{text}"
        );
        assert_eq!(serde_json::from_str::<GroupSettings>(&text).unwrap(), settings);
        assert_eq!(settings.check(), Ok(()));
        assert_eq!(
            [0, 1, 2, 9].map(|given| settings.retry_delay(given).as_millis()),
            [1000, 1000, 2, 2]
        );
    }

    #[test]
    fn settings_out_of_range_are_refused_with_their_limit() {
        type Change = fn(&mut GroupSettings);
        let changes: [(Change, &str); 9] = [
            (|group| group.after = Some(4), "`after` is the number"),
            (|group| group.patterns.clear(), "no pattern"),
            (|group| group.patterns = vec![pattern("a"); 257], "257 patterns"),
            (|group| group.patterns = vec![pattern("$queue:q:a")], "queue group"),
            (|group| group.ack_wait = Duration::ZERO, "from 1 ms to 7 days"),
            (|group| group.max_unacknowledged = 0, "from 1 to 100000"),
            (|group| group.retry_delays = vec![Duration::ZERO; 65], "65 pauses"),
            (|group| group.retry_delays = vec![Duration::MAX], "too long"),
            (|group| group.order_by = Some(OrderKey::TopicLevel(0)), "from 1 to 16"),
        ];
        for (change, expected) in changes {
            let mut settings = GroupSettings::new(Instance::Events, [pattern("a")]);
            change(&mut settings);
            let err = settings.check().unwrap_err().to_string();
            assert!(err.contains(expected), "{err}");
        }
        for text in [
            "",
            "level",
            "level:0",
            "level:17",
            "level:-1",
            "header:",
            "header:a b",
            "topic:2",
        ] {
            assert!(text.parse::<OrderKey>().is_err(), "{text}");
        }
        for text in ["", "live", "time:", "time:soon", "Now"] {
            assert!(text.parse::<GroupBegin>().is_err(), "{text}");
        }
    }
}
