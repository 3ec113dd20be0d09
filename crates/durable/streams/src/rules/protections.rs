//! Rules by which the home of a stream refuses changes, whichever client asks.

use std::time::Duration;

use bellwether_message::bucket::sets_value;
use bellwether_message::{Draft, EXPIRES_AT, IDEMPOTENCY_KEY, LONG_SUBJECT, TRACEPARENT};
use serde_json::Value;

use crate::rules::removed::Purge;
use crate::rules::settings::{StreamSettings, WhenDone};

/// Headers that nodes add to a message. They do not count for its size.
const ADDED_HEADERS: [&str; 5] = [IDEMPOTENCY_KEY, EXPIRES_AT, LONG_SUBJECT, TRACEPARENT, "origin-id"];

/// What a JetStream client has forbidden for a stream, and its other rules that the home keeps.
///
/// They are read from the configuration that the client has sent. Nodes of all releases store and pass on that text, and
/// would drop a field that they do not know.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Protections {
    /// `sealed`: no message is added or removed, not even by a limit.
    pub is_sealed: bool,
    /// `deny_purge`.
    pub denies_purge: bool,
    /// `deny_delete`: no single message is removed on request.
    pub denies_delete: bool,
    /// `max_msg_size`: bytes of the payload and the publisher's headers.
    pub max_message_bytes: Option<u64>,
    /// `duplicate_window`: how long no second message with the same `Nats-Msg-Id` is added.
    pub duplicate_window: Option<Duration>,
    /// The retention `interest`: a message is removed once no work group needs it.
    pub follows_interest: bool,
}

impl Protections {
    /// The protections in these settings. Parses JSON: keep the result.
    pub fn of(settings: &StreamSettings) -> Self {
        let config = settings.extra.as_deref().map(serde_json::from_str::<Value>);
        let Some(Ok(config)) = config else {
            return Self::default();
        };
        let flag = |name| config.get(name).and_then(Value::as_bool).unwrap_or_default();
        let size = config.get("max_msg_size").and_then(Value::as_u64);
        let window = config.get("duplicate_window").and_then(Value::as_u64);
        let has_interest = config.get("retention").and_then(Value::as_str) == Some("interest");
        Self {
            is_sealed: flag("sealed"),
            denies_purge: flag("deny_purge"),
            denies_delete: flag("deny_delete"),
            max_message_bytes: size.filter(|size| *size > 0),
            duplicate_window: window.filter(|nanos| *nanos > 0).map(Duration::from_nanos),
            follows_interest: has_interest && settings.when_done == WhenDone::Keep,
        }
    }

    /// The rules that hold, by their names in the configuration.
    pub fn names(&self) -> Vec<String> {
        let flags = self.flags().into_iter().filter(|(_, holds)| *holds);
        let size = self.max_message_bytes.map(|bytes| format!("max_msg_size={bytes}"));
        let interest = self.follows_interest.then(|| "retention=interest".to_owned());
        flags
            .map(|(name, _)| name.to_owned())
            .chain(size)
            .chain(interest)
            .collect()
    }

    fn flags(&self) -> [(&'static str, bool); 3] {
        [
            ("sealed", self.is_sealed),
            ("deny_purge", self.denies_purge),
            ("deny_delete", self.denies_delete),
        ]
    }

    /// Checks whether the stream takes a message. The removal of a key is never too large.
    ///
    /// # Errors
    /// [`Protected::Sealed`], [`Protected::TooLarge`]
    pub fn check_message(&self, draft: &Draft) -> Result<(), Protected> {
        if self.is_sealed {
            return Err(Protected::Sealed);
        }
        let Some(limit) = self.max_message_bytes else {
            return Ok(());
        };
        let headers = draft.headers.view();
        let is_added = |name: &str| ADDED_HEADERS.iter().any(|added| added.eq_ignore_ascii_case(name));
        let given = headers.iter().filter(|(name, _)| !is_added(name));
        // A header counts as the line `name: value`, so `: ` and CRLF add 4 bytes.
        let header_bytes: usize = given.map(|(name, value)| name.len() + value.len() + 4).sum();
        let bytes = (draft.payload.len() + header_bytes) as u64;
        match bytes > limit && (sets_value(headers) || !draft.payload.is_empty()) {
            true => Err(Protected::TooLarge { bytes, limit }),
            false => Ok(()),
        }
    }

    /// Checks whether a client may remove messages.
    ///
    /// # Errors
    /// The rule that forbids it.
    pub fn check_purge(&self, purge: &Purge) -> Result<(), Protected> {
        match purge.from {
            _ if self.is_sealed => Err(Protected::Sealed),
            Some(_) if self.denies_delete => Err(Protected::NoDelete),
            None if self.denies_purge => Err(Protected::NoPurge),
            _ => Ok(()),
        }
    }

    /// Checks whether a stream may get the settings `after`.
    ///
    /// # Errors
    /// [`Protected::Lasting`], [`Protected::NoQueue`], and [`Protected::Sealed`] for other topics or limits.
    pub fn check_change(before: &StreamSettings, after: &StreamSettings) -> Result<(), Protected> {
        let (had, has) = (Self::of(before), Self::of(after));
        let mut rules = had.flags().into_iter().zip(has.flags());
        if let Some(((rule, _), _)) = rules.find(|((_, had), (_, has))| *had && !has) {
            return Err(Protected::Lasting { rule });
        }
        let becomes_queue = before.when_done != after.when_done && after.when_done == WhenDone::Remove;
        let gets_interest = has.follows_interest && !had.follows_interest;
        if (becomes_queue || gets_interest) && (had.denies_purge || had.denies_delete) {
            return Err(Protected::NoQueue);
        }
        let limits = |settings: &StreamSettings| {
            // In milliseconds, as it is stored.
            let age = settings.max_age.map(|age| age.as_millis());
            let counts = (settings.max_messages, settings.max_messages_per_topic);
            (age, settings.max_bytes, counts, settings.when_done)
        };
        match had.is_sealed && (limits(before) != limits(after) || before.patterns != after.patterns) {
            true => Err(Protected::Sealed),
            false => Ok(()),
        }
    }
}

/// The rule of a stream that forbids a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Protected {
    /// The stream is sealed.
    #[error("the stream is sealed, so its messages, topics and limits never change: use another stream")]
    Sealed,
    /// The stream has `deny_purge`.
    #[error("the stream has `deny_purge`, so its messages are not purged: only its limits remove them")]
    NoPurge,
    /// The stream has `deny_delete`.
    #[error("the stream has `deny_delete`, so single messages are not removed")]
    NoDelete,
    /// Any work group would remove the messages of a queue.
    #[error("the stream has `deny_purge` or `deny_delete`, so it cannot become a queue: keep `when_done` as it is")]
    NoQueue,
    /// A message exceeds `max_msg_size`.
    #[error("the message has {bytes} bytes with its headers, and the stream takes up to {limit} (`max_msg_size`)")]
    TooLarge {
        /// Size of the message.
        bytes: u64,
        /// Maximum size.
        limit: u64,
    },
    /// New settings lack a rule that holds for good.
    #[error("`{rule}` cannot be taken back: keep it in the configuration")]
    Lasting {
        /// Name of the rule.
        rule: &'static str,
    },
}

/// When a stream removes a message because of its work groups.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum RemovedWhen {
    /// A group has done it, and no group needs it: the stream is a queue.
    Done,
    /// No group needs it: the retention `interest`.
    Unneeded,
}

impl RemovedWhen {
    /// `None` if work groups remove nothing from a stream with these settings.
    pub fn of(settings: &StreamSettings) -> Option<Self> {
        // The search for the word comes first: parsing the JSON of every stream at each change would take too long.
        let may_follow_interest = settings.extra.as_ref().is_some_and(|extra| extra.contains("interest"));
        match settings.when_done {
            WhenDone::Remove => (!Protections::of(settings).is_sealed).then_some(Self::Done),
            WhenDone::Keep if may_follow_interest => {
                Protections::of(settings).follows_interest.then_some(Self::Unneeded)
            }
            WhenDone::Keep => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use bellwether_message::{Instance, Pattern, Topic};

    use super::*;

    fn settings(extra: &str) -> StreamSettings {
        let mut settings = StreamSettings::new(Instance::Events, [Pattern::new("a").unwrap()]);
        settings.extra = Some(extra.into());
        settings
    }

    #[test]
    fn the_size_counts_the_payload_and_the_headers_of_the_publisher() {
        let small = Protections::of(&settings(r#"{"max_msg_size":10}"#));
        let check = |payload: &str, name: &str, value: &str| {
            let mut draft = Draft::new(Topic::new("a").unwrap(), "e").text(payload.to_owned());
            draft.headers.push(name, value).unwrap();
            small.check_message(&draft)
        };
        assert_eq!(check("1234", "a", "b"), Ok(()));
        let (bytes, limit) = (11, 10);
        assert_eq!(check("12345", "a", "b"), Err(Protected::TooLarge { bytes, limit }));
        assert_eq!(check("1234567890", IDEMPOTENCY_KEY, "of a node"), Ok(()));
        assert_eq!(check("", "KV-Operation", "DEL"), Ok(()));
        assert!(check("x", "KV-Operation", "DEL").is_err());
        let unlimited = Protections::of(&settings(r#"{"max_msg_size":-1}"#));
        assert_eq!(unlimited, Protections::default());
    }

    #[test]
    fn three_rules_cannot_be_taken_back() {
        let open = settings("{}");
        for rule in ["sealed", "deny_purge", "deny_delete"] {
            let strict = settings(&format!(r#"{{"{rule}":true}}"#));
            assert_eq!(Protections::check_change(&open, &strict), Ok(()));
            assert_eq!(
                Protections::check_change(&strict, &open),
                Err(Protected::Lasting { rule })
            );
            let mut changed = strict.clone();
            changed.copies = 1;
            assert_eq!(Protections::check_change(&strict, &changed), Ok(()));
            changed.max_messages_per_topic = Some(1);
            assert_eq!(Protections::check_change(&strict, &changed).is_err(), rule == "sealed");
            let mut queue = strict.clone();
            queue.when_done = WhenDone::Remove;
            assert!(Protections::check_change(&strict, &queue).is_err());
            let interest = settings(&format!(r#"{{"{rule}":true,"retention":"interest"}}"#));
            assert_eq!(Protections::check_change(&strict, &interest).is_ok(), rule == "sealed");
            assert_eq!(Protections::of(&strict).names(), [rule]);
        }
    }
}
