//! Translates between NATS subjects and topics.
//!
//! | subject | instance | topic |
//! | --- | --- | --- |
//! | `health.stores.s1` | `health` | `stores:s1` |
//! | `system.version.0%2E8` | `system` | `version:0.8` |
//! | `orders.new`, `_INBOX.x.1`, `events` | `events` | `$nats:orders:new`, `$nats:_INBOX:x:1`, `$nats:events` |
//!
//! A subject belongs to an instance if its first token names one, with or without the prefix `ex_esdb_`, and a second
//! token follows. Every other subject lies under `$nats` in `events`. Each subject has at most one topic, and each
//! topic at most one subject, which has no prefix. Nothing can be published to a subject without a topic, and messages
//! on a topic without a subject reach no NATS client.
//!
//! That is the default [`Naming`], and what the functions here do by themselves.

use bellwether::{Envelope, Instance, Topic};

use crate::long_subject::{self, MAX_SUBJECT_BYTES};
use crate::token::{is_token, level, nats_level, write_nats_token, write_token};

/// First level of the topics on which nodes exchange messages among themselves.
pub(crate) const MESH_ROOT: &str = "$bw";

/// With [`Naming::Own`], the beginning of the subjects that name an instance.
pub(crate) const INSTANCES_ROOT: &str = "$BW.";

/// Which subjects of a listener name an instance.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Naming {
    /// Those that begin with its name: `alerts.disk`.
    #[default]
    Instances,
    /// Only those below [`INSTANCES_ROOT`]: `$BW.alerts.disk`. All others are the user's own, and lie under `$nats`.
    Own,
}

impl Naming {
    /// The instance and topic of a subject.
    pub(crate) fn place_of(self, subject: &[u8]) -> Result<(Instance, Topic), SubjectError> {
        let (named, tokens) = self.split(subject)?;
        let mut topic = String::with_capacity(Topic::NATS.len() + 1 + tokens.len());
        write_topic(named, tokens, &mut topic)?;
        let topic = Topic::new(&topic).map_err(|_| SubjectError::TooLong)?;
        Ok((named.unwrap_or(Instance::Events), topic))
    }

    /// Appends the [place](Self::place_of) of a subject as `instance/topic`, which is how a message names the address for
    /// replies. After an error, a part may have been written.
    pub(crate) fn write_address(self, subject: &[u8], out: &mut String) -> Result<(), SubjectError> {
        let (named, tokens) = self.split(subject)?;
        let instance = named.unwrap_or(Instance::Events).name();
        out.reserve(instance.len() + 1 + Topic::NATS.len() + 1 + tokens.len());
        out.extend([instance, "/"]);
        Topic::check(write_topic(named, tokens, out)?).map_err(|_| SubjectError::TooLong)
    }

    /// The instance that a subject names, if any, and its other tokens.
    fn split(self, subject: &[u8]) -> Result<(Option<Instance>, &str), SubjectError> {
        let subject = std::str::from_utf8(subject).map_err(|_| SubjectError::Invalid)?;
        match self.instance_in(subject) {
            Some((instance, tokens)) => Ok((Some(instance), tokens)),
            None if self == Self::Own && subject.starts_with(INSTANCES_ROOT) => Err(SubjectError::NoInstance),
            None => Ok((None, subject)),
        }
    }

    /// The instance that a subject names, and the tokens after its name.
    pub(crate) fn instance_in(self, subject: &str) -> Option<(Instance, &str)> {
        let named = match self {
            Self::Instances => subject,
            Self::Own => subject
                .strip_prefix(INSTANCES_ROOT)
                .filter(|named| prefix_len(named) == 0)?,
        };
        let (first, rest) = named.split_once('.').filter(|(_, rest)| !rest.is_empty())?;
        Some((instance_of(first)?, rest))
    }

    /// Whether a subject cannot stand for a topic under `$nats`.
    pub(crate) fn is_reserved(self, subject: &str) -> bool {
        match self {
            Self::Instances => self.instance_in(subject).is_some(),
            Self::Own => subject.starts_with(INSTANCES_ROOT),
        }
    }

    /// The [shortened](long_subject) topic of a subject for which [`place_of`](Self::place_of) has returned `TooLong`.
    pub(crate) fn long_topic(self, subject: &[u8]) -> Option<Topic> {
        let subject = std::str::from_utf8(subject).ok();
        long_subject::topic_of(subject.filter(|subject| !self.is_reserved(subject))?)
    }

    /// Whether clients see views: instances as streams, and other streams without a home.
    pub(crate) fn shows_views(self) -> bool {
        self == Self::Instances
    }

    /// Whether the listener does what a NATS server does, also where the default has to stay as it was released.
    pub(crate) fn is_strict(self) -> bool {
        self == Self::Own
    }

    /// What stands in front of the name of an instance.
    pub(crate) fn root(self) -> &'static str {
        match self {
            Self::Instances => "",
            Self::Own => INSTANCES_ROOT,
        }
    }

    /// Writes the subject of a topic. Returns false if the topic has none; part of it may have been written then.
    #[must_use]
    pub(crate) fn write_subject(self, instance: Instance, topic: &str, out: &mut Vec<u8>) -> bool {
        let begin = out.len();
        let Some(below_nats) = below_nats_root(topic).filter(|_| instance == Instance::Events) else {
            out.extend_from_slice(self.root().as_bytes());
            out.extend_from_slice(instance.name().as_bytes());
            for level in topic.split(':') {
                out.push(b'.');
                write_token(level, out);
            }
            return instance != Instance::Events || topic != Topic::NATS;
        };
        for level in below_nats.split(':') {
            if out.len() > begin {
                out.push(b'.');
            }
            if !write_nats_token(level, out) {
                return false;
            }
        }
        self.is_free(out.get(begin..))
    }

    /// Like [`write_subject`](Self::write_subject), for a message that was first published on `topic`, which may stand for
    /// a long subject.
    #[must_use]
    pub(crate) fn write_subject_of(self, message: &Envelope, topic: &str, out: &mut Vec<u8>) -> bool {
        let (begin, instance) = (out.len(), message.instance());
        if self.write_subject(instance, topic, out) {
            return true;
        }
        out.truncate(begin);
        let is_long = instance == Instance::Events && long_subject::is_shortened(topic);
        is_long && long_subject::write_subject(message, topic, out) && self.is_free(out.get(begin..))
    }

    /// The subject of a message, if it has one.
    pub(crate) fn subject_of_message(self, message: &Envelope) -> Option<String> {
        let mut subject = Vec::new();
        let has_subject = self.write_subject_of(message, message.topic(), &mut subject);
        String::from_utf8(subject).ok().filter(|_| has_subject)
    }

    /// Whether a subject that was written for a topic under `$nats` would be read as that topic.
    fn is_free(self, subject: Option<&[u8]>) -> bool {
        std::str::from_utf8(subject.unwrap_or_default()).is_ok_and(|subject| !self.is_reserved(subject))
    }

    /// Length of the prefix `ex_esdb_` of a subject that names an instance with it; otherwise 0.
    pub(crate) fn prefix_len(self, subject: &str) -> usize {
        match self {
            Self::Instances => prefix_len(subject),
            Self::Own => 0,
        }
    }

    /// The subject without such a prefix.
    pub(crate) fn without_prefix(self, subject: &[u8]) -> &[u8] {
        if !subject.starts_with(b"ex_esdb_") {
            return subject;
        }
        let prefix = std::str::from_utf8(subject).map_or(0, |subject| self.prefix_len(subject));
        subject.get(prefix..).unwrap_or(subject)
    }
}

/// Why nothing can be published to a subject.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum SubjectError {
    /// The subject has an empty token, a wildcard or a blank, or is not UTF-8.
    #[error("Invalid Publish Subject")]
    Invalid,
    /// The subject names an instance, in which no topic can have this name.
    #[error(
        "below `{0}`, a token must not contain any of : % * > + or a control character; other subjects may. The escapes %2E %20 %2A %3E %25 are allowed"
    )]
    InInstance(Instance),
    #[error("the subject stands for a topic, which has at most 240 bytes and 16 levels")]
    TooLong,
    #[error("the subject has more than {MAX_SUBJECT_BYTES} bytes")]
    TooLongForStream,
    #[error("below `$BW`, a subject has the name of an instance and a topic, as in `$BW.alerts.disk`")]
    NoInstance,
    #[error("the subject is reserved for the mesh")]
    Reserved,
}

/// The instance and topic of a subject. `None` if the subject is invalid (an empty token, a wildcard), has too many
/// tokens or bytes, or names an instance but is not encoded as [`write_subject`] does it.
pub fn parse_subject(subject: &[u8]) -> Option<(Instance, Topic)> {
    Naming::Instances.place_of(subject).ok()
}

/// Appends the topic of the tokens after the name of an instance, and returns it; it may be too long. Without an instance,
/// the tokens are a whole subject.
fn write_topic<'a>(named: Option<Instance>, tokens: &str, out: &'a mut String) -> Result<&'a str, SubjectError> {
    let (begin, instance, is_below_nats) = (out.len(), named.unwrap_or(Instance::Events), named.is_none());
    if is_below_nats {
        out.push_str(Topic::NATS);
    }
    for token in tokens.split('.') {
        let level = level_of(token, is_below_nats).ok_or_else(|| match is_token(token) {
            true => SubjectError::InInstance(instance),
            false => SubjectError::Invalid,
        })?;
        if out.len() > begin {
            out.push(':');
        }
        out.push_str(&level);
    }
    let topic = out.get(begin..).unwrap_or_default();
    if !is_below_nats && instance == Instance::Events && is_under(topic, Topic::NATS) {
        // Topics under `$nats` have a subject without the instance.
        return Err(SubjectError::InInstance(instance));
    }
    Ok(topic)
}

/// The topic by whose name permissions decide on a request to JetStream. Its subject may end with a filter. So it may
/// have wildcards, which are encoded here, and be longer than any topic.
pub(crate) fn topic_of_request(subject: &str) -> String {
    let levels: Vec<_> = subject.split('.').map(nats_level).collect();
    format!("{}:{}", Topic::NATS, levels.join(":"))
}

/// Writes the subject of a topic. Returns false if the topic has none; part of it may have been written then.
#[must_use]
pub fn write_subject(instance: Instance, topic: &str, out: &mut Vec<u8>) -> bool {
    Naming::Instances.write_subject(instance, topic, out)
}

/// Whether `first` is the first level of a topic.
pub(crate) fn is_under(topic: &str, first: &str) -> bool {
    topic
        .strip_prefix(first)
        .is_some_and(|rest| rest.is_empty() || rest.starts_with(':'))
}

/// The instance with this name, with or without the prefix `ex_esdb_`.
pub(crate) fn instance_of(token: &str) -> Option<Instance> {
    let is_named = |instance: &Instance| instance.name() == token || instance.prefixed_name() == token;
    Instance::ALL.into_iter().find(is_named)
}

fn prefix_len(subject: &str) -> usize {
    let first = subject.split_once('.').map_or("", |(first, _)| first);
    instance_of(first).map_or(0, |instance| first.len() - instance.name().len())
}

/// The topic level of a token; `None` if the token is invalid or a wildcard.
pub(crate) fn level_of(token: &str, is_below_nats: bool) -> Option<std::borrow::Cow<'_, str>> {
    match is_token(token) {
        true if is_below_nats => Some(nats_level(token)),
        true => level(token),
        false => None,
    }
}

fn below_nats_root(topic: &str) -> Option<&str> {
    topic.strip_prefix(Topic::NATS)?.strip_prefix(':')
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn subject_of(instance: Instance, topic: &str) -> Option<String> {
        let mut out = Vec::new();
        write_subject(instance, topic, &mut out).then(|| String::from_utf8(out).unwrap())
    }

    fn parse(subject: &str) -> Option<(Instance, String)> {
        for naming in [Naming::Instances, Naming::Own] {
            let (place, mut address) = (naming.place_of(subject.as_bytes()), String::new());
            let written = naming.write_address(subject.as_bytes(), &mut address);
            let expected = place.map(|(instance, topic)| format!("{}/{topic}", instance.name()));
            assert_eq!(written.map(|()| address), expected);
        }
        parse_subject(subject.as_bytes()).map(|(instance, topic)| (instance, topic.to_string()))
    }

    #[test]
    fn a_subject_belongs_to_an_instance_if_a_second_token_follows_its_name() {
        let events = |topic: &str| Some((Instance::Events, topic.to_owned()));
        assert_eq!(
            parse("health.stores.s1"),
            Some((Instance::Health, "stores:s1".to_owned()))
        );
        assert_eq!(parse("events.a"), events("a"));
        assert_eq!(parse("ex_esdb_health.a"), Some((Instance::Health, "a".to_owned())));
        assert_eq!(parse("ex_esdb_events"), events("$nats:ex_esdb_events"));
        assert_eq!(parse("events"), events("$nats:events"));
        assert_eq!(parse("Events.a"), events("$nats:Events:a"));
        assert_eq!(parse("orders.new"), events("$nats:orders:new"));
        assert_eq!(parse("_INBOX.aB3.1"), events("$nats:_INBOX:aB3:1"));
        assert_eq!(parse("$JS.API.INFO"), events("$nats:$JS:API:INFO"));
    }

    #[test]
    fn characters_that_the_other_side_forbids_are_encoded() {
        assert_eq!(
            subject_of(Instance::System, "version:0.8.0").unwrap(),
            "system.version.0%2E8%2E0"
        );
        assert_eq!(
            subject_of(Instance::System, "a b:50%:a*b:>").unwrap(),
            "system.a%20b.50%25.a%2Ab.%3E"
        );
        assert_eq!(parse("user:1.a*b.+.50%").unwrap().1, "$nats:user%3A1:a*b:%2B:50%25");
        assert_eq!(
            subject_of(Instance::Events, "$nats:user%3A1:a*b:%2B:50%25").unwrap(),
            "user:1.a*b.+.50%"
        );
    }

    #[test]
    fn a_request_has_the_topic_of_its_subject_whatever_its_filter() {
        for subject in ["$JS.API.INFO", "$JS.API.CONSUMER.CREATE.S.c.user:1.a*b"] {
            assert_eq!(topic_of_request(subject), parse(subject).unwrap().1);
        }
        let filter = "a.".repeat(200) + "*.>";
        let topic = topic_of_request(&format!("$JS.{filter}"));
        assert!(
            topic.ends_with(":a:%2A:>") && topic.split(':').count() == 204,
            "{topic}"
        );
    }

    #[test]
    fn an_invalid_subject_has_no_topic() {
        for subject in [
            "",
            ".",
            "a.",
            ".a",
            "a..b",
            "*",
            ">",
            "a.*",
            "a.>",
            "a.>.b",
            "a b",
            "events.+",
            "events.a:b",
            "events.%2a",
            "events.%41",
            "events.a*b",
            "events.%",
            "events.$nats.a",
            "events.$nats",
            "events.",
            "events.*",
        ] {
            assert_eq!(parse(subject), None, "{subject:?}");
        }
        assert_eq!(parse_subject(b"a.\xff"), None);
        assert_eq!(parse(&"x".repeat(235)), None);
        assert_eq!(parse(&["a"; 16].join(".")), None);
        assert!(parse(&["a"; 15].join(".")).is_some());
        assert!(parse(&"x".repeat(234)).is_some());
    }

    #[test]
    fn a_topic_that_no_subject_can_name_has_none() {
        for topic in [
            "$nats",
            "$nats:a.b",
            "$nats:%41",
            "$nats:events:a",
            "$nats:a b",
            "$nats:>",
            "$nats:%2E",
        ] {
            assert_eq!(subject_of(Instance::Events, topic), None, "{topic}");
        }
        assert_eq!(subject_of(Instance::Health, "$nats:a.b").unwrap(), "health.$nats.a%2Eb");
    }

    /// Characters with a meaning to either side are as frequent as others.
    fn text() -> impl Strategy<Value = String> {
        "[a:.%*>+ \\$2E0\u{e9}\t\u{85}]{1,12}"
    }

    proptest! {
        #[test]
        fn a_subject_is_unchanged_after_translation_to_a_topic_and_back(
            first in prop_oneof![Just("events".to_owned()), Just("health".to_owned()), Just("$nats".to_owned()), text()],
            rest in prop::collection::vec(text(), 0..5),
        ) {
            let subject = std::iter::once(first).chain(rest).collect::<Vec<_>>().join(".");
            if let Some((instance, topic)) = parse_subject(subject.as_bytes()) {
                prop_assert_eq!(subject_of(instance, topic.as_str()), Some(subject));
            }
        }

        #[test]
        fn a_topic_is_unchanged_after_translation_to_a_subject_and_back(
            instance in 0..10_usize,
            first in prop_oneof![Just("$nats".to_owned()), Just("events".to_owned()), text()],
            rest in prop::collection::vec(text(), 0..5),
        ) {
            let instance = Instance::ALL[instance];
            let topic = std::iter::once(first).chain(rest).collect::<Vec<_>>().join(":");
            if let (Ok(topic), Some(subject)) = (Topic::new(&topic), subject_of(instance, &topic)) {
                prop_assert_eq!(parse_subject(subject.as_bytes()), Some((instance, topic)));
            }
        }

        #[test]
        fn every_topic_outside_the_nats_root_has_a_subject(levels in prop::collection::vec(text(), 1..5)) {
            let topic = levels.join(":");
            if let Ok(topic) = Topic::new(&topic) && !is_under(topic.as_str(), Topic::NATS) {
                prop_assert!(subject_of(Instance::Events, topic.as_str()).is_some());
            }
        }

        #[test]
        fn every_ordinary_subject_has_a_topic(
            first in "[^.\\s*>\\x00]{1,10}",
            rest in prop::collection::vec("[^.\\s\\x00]{2,10}", 0..5),
        ) {
            prop_assume!(instance_of(&first).is_none());
            let subject = std::iter::once(first).chain(rest).collect::<Vec<_>>().join(".");
            let fits = |topic: &str| topic.len() < 240;
            let topic_bytes: usize = subject.split('.').map(|token| nats_level(token).len() + 1).sum();
            prop_assume!(fits(&"x".repeat(topic_bytes + 6)));
            prop_assert!(parse_subject(subject.as_bytes()).is_some(), "{subject:?}");
        }
    }

    #[test]
    fn own_subjects_name_an_instance_only_below_their_root() {
        for (subject, instance, topic) in [
            ("metrics.cpu", Instance::Events, "$nats:metrics:cpu"),
            ("ex_esdb_audit.login", Instance::Events, "$nats:ex_esdb_audit:login"),
            ("$BW", Instance::Events, "$nats:$BW"),
            ("$BW.metrics.cpu", Instance::Metrics, "cpu"),
        ] {
            let (place, mut back) = (Naming::Own.place_of(subject.as_bytes()).unwrap(), Vec::new());
            assert_eq!((place.0, place.1.as_str()), (instance, topic));
            assert!(Naming::Own.write_subject(instance, topic, &mut back));
            assert_eq!(back, subject.as_bytes());
        }
        for subject in ["$BW.metrics", "$BW.orders.new", "$BW.ex_esdb_audit.login"] {
            assert_eq!(Naming::Own.place_of(subject.as_bytes()), Err(SubjectError::NoInstance));
        }
        assert!(!Naming::Own.write_subject(Instance::Events, "$nats:$BW:metrics:cpu", &mut Vec::new()));
    }
}
