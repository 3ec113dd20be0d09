//! The subjects that NATS clients subscribe to, whose tokens may be wildcards.
//!
//! A wildcard as first token covers everything under `$nats`, and with [`Naming::Instances`] all ten instances. Messages
//! between nodes (`$bw`) are delivered only to subscriptions that name that level.

use bellwether::{Instance, Pattern, Topic};

use crate::subject::{MESH_ROOT, Naming, SubjectError, is_under, level_of};
use crate::token::{nats_level, write_nats_token, write_token};

/// The subject of a subscription: `*` matches one token, `>` at the end one or more.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SubjectPattern {
    text: Box<str>,
    /// Length of the prefix `ex_esdb_` at its beginning. The client gets its messages with the same prefix.
    prefix: usize,
    naming: Naming,
}

/// The patterns that a subscription needs in one instance.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct InstancePatterns {
    pub(crate) instance: Instance,
    /// At least one.
    pub(crate) patterns: Vec<Pattern>,
}

impl SubjectPattern {
    /// # Errors
    /// [`SubjectError`] if the subject is invalid, or nothing can be published to a subject that it matches.
    pub(crate) fn parse(text: &[u8], naming: Naming) -> Result<Self, SubjectError> {
        Ok(Self::parse_with_patterns(text, naming)?.0)
    }

    /// Like [`parse`](Self::parse), and also returns the [`instance_patterns`](Self::instance_patterns).
    pub(crate) fn parse_with_patterns(
        text: &[u8],
        naming: Naming,
    ) -> Result<(Self, Vec<InstancePatterns>), SubjectError> {
        let text = std::str::from_utf8(text).map_err(|_| SubjectError::Invalid)?;
        // A `>` is valid only as the last token.
        let body = text.strip_suffix(".>").unwrap_or(text);
        let is_token = |token| token == "*" || level_of(token, true).is_some();
        if text != ">" && !body.split('.').all(is_token) {
            return Err(SubjectError::Invalid);
        }
        let this = Self {
            text: text.into(),
            prefix: naming.prefix_len(text),
            naming,
        };
        let patterns = this.instance_patterns();
        if patterns.is_empty() {
            // A subject that it would match shows why.
            let tokens = text.split('.').map(|token| match token {
                "*" | ">" => "x",
                token => token,
            });
            let example: Vec<&str> = tokens.collect();
            let error = naming.place_of(example.join(".").as_bytes()).err();
            return Err(error.unwrap_or(SubjectError::Reserved));
        }
        Ok((this, patterns))
    }

    /// The subject as the client has given it.
    pub(crate) fn as_str(&self) -> &str {
        &self.text
    }

    /// The subject that it matches, unless it has wildcards.
    pub(crate) fn only_subject(&self) -> Option<&[u8]> {
        let subject = self.without_prefix();
        subject
            .split('.')
            .all(|token| !matches!(token, "*" | ">"))
            .then_some(subject.as_bytes())
    }

    pub(crate) fn naming(&self) -> Naming {
        self.naming
    }

    /// The prefix that the client has put in front of the name of an instance.
    pub(crate) fn prefix(&self) -> &str {
        self.text.get(..self.prefix).unwrap_or_default()
    }

    fn without_prefix(&self) -> &str {
        self.text.get(self.prefix..).unwrap_or_default()
    }

    /// The subject from the token on that may be the name of an instance; `None` if it cannot name any.
    fn instance_part(&self) -> Option<&str> {
        self.without_prefix().strip_prefix(self.naming.root())
    }

    fn spans_instances(&self) -> bool {
        matches!(self.tokens().next(), Some("*" | ">"))
    }

    /// The patterns that the subscription needs in each instance.
    pub(crate) fn instance_patterns(&self) -> Vec<InstancePatterns> {
        let (subject, text) = (self.without_prefix(), self.instance_part().unwrap_or_default());
        let rest = text.split_once('.').map_or("", |(_, rest)| rest);
        let spans_instances = self.spans_instances();
        let named = self.naming.instance_in(subject).map(|(instance, _)| instance);
        let rest = if text == ">" { text } else { rest };
        // Topics under `$nats` have another subject.
        let below_instance = levels(rest, false)
            .filter(|levels| named != Some(Instance::Events) || !is_under(levels, Topic::NATS))
            .and_then(|levels| pattern(&levels));
        let is_all = spans_instances && below_instance.as_ref().is_some_and(Pattern::matches_everything);
        let mut needed = Vec::new();
        for instance in Instance::ALL {
            let mut patterns = Vec::new();
            if spans_instances || named == Some(instance) {
                patterns.extend(below_instance.clone());
            }
            if instance == Instance::Events && !self.naming.is_reserved(subject) && !is_all {
                let levels = levels(subject, true);
                patterns.extend(levels.and_then(|levels| pattern(&format!("{}:{levels}", Topic::NATS))));
            }
            if !patterns.is_empty() {
                needed.push(InstancePatterns { instance, patterns });
            }
        }
        needed
    }

    /// The patterns that a member of a queue group needs, one per [`InstancePatterns`]. Where the first token names an
    /// instance, the group is the same for clients of every protocol. `None` if a group cannot have this name.
    pub(crate) fn queue_patterns(&self, queue: &str) -> Option<Vec<InstancePatterns>> {
        // `>` and `events.>` are different groups, though both need all of `events`. An encoded name never contains
        // `%3E`.
        let mut name = nats_level(queue).into_owned();
        if self.spans_instances() {
            name.push_str("%3E");
        }
        let mut groups = Vec::new();
        for part in self.instance_patterns() {
            for pattern in part.patterns {
                groups.push(InstancePatterns {
                    instance: part.instance,
                    patterns: vec![pattern.in_queue(&name).ok()?],
                });
            }
        }
        Some(groups)
    }

    /// Whether it matches a subject, which must have no prefix.
    pub(crate) fn matches(&self, subject: &[u8]) -> bool {
        is_subset(subject, self.without_prefix().as_bytes())
    }

    /// Whether the client asked for a topic that the patterns matched: `events.*` also matches topics under `$nats`,
    /// which has another subject. Other topics are not compared, because a subscription to an alias gets the topic that
    /// it stands for.
    pub(crate) fn admits(&self, topic: &str, subject: &[u8]) -> bool {
        if !topic.starts_with('$') {
            return true;
        }
        if is_under(topic, MESH_ROOT) {
            return self.tokens().nth(1) == Some(MESH_ROOT) && self.matches(subject);
        }
        self.matches(subject)
    }

    /// The tokens of its [`instance_part`](Self::instance_part).
    fn tokens(&self) -> impl Iterator<Item = &str> {
        self.instance_part().into_iter().flat_map(|part| part.split('.'))
    }
}

/// Whether every subject that `inner` matches is matched by `outer`. Both may have wildcards.
pub(crate) fn is_subset(inner: &[u8], outer: &[u8]) -> bool {
    let [mut inner, mut outer] = [inner, outer].map(|subject| subject.split(|byte| *byte == b'.'));
    loop {
        match (inner.next(), outer.next()) {
            (Some(_), Some(b">")) | (None, None) => return true,
            (Some(inner), Some(b"*")) if inner != b">" => {}
            (Some(inner), Some(outer)) if inner == outer => {}
            _ => return false,
        }
    }
}

/// Whether there is a subject that both match.
pub(crate) fn overlap(one: &str, other: &str) -> bool {
    let (mut one, mut other) = (one.split('.'), other.split('.'));
    loop {
        match (one.next(), other.next()) {
            (Some(">"), Some(_)) | (Some(_), Some(">")) | (None, None) => return true,
            (Some("*"), Some(_)) | (Some(_), Some("*")) => {}
            (Some(one), Some(other)) if one == other => {}
            _ => return false,
        }
    }
}

/// The subject that stands for a pattern of topics; `None` if there is none.
pub(crate) fn subject_of(instance: Instance, pattern: &Pattern, naming: Naming) -> Option<String> {
    let below_nats = pattern
        .as_str()
        .strip_prefix(Topic::NATS)
        .filter(|_| instance == Instance::Events);
    let (levels, is_below_nats) = match below_nats.and_then(|rest| rest.strip_prefix(':')) {
        Some(levels) => (levels, true),
        None => (pattern.as_str(), false),
    };
    let mut subject = match is_below_nats {
        true => Vec::new(),
        false => [naming.root(), instance.name()].concat().into(),
    };
    for level in levels.split(':') {
        if !subject.is_empty() {
            subject.push(b'.');
        }
        match level {
            "+" => subject.push(b'*'),
            "*" => subject.push(b'>'),
            level if is_below_nats => write_nats_token(level, &mut subject).then_some(())?,
            level => write_token(level, &mut subject),
        }
    }
    let subject = String::from_utf8(subject).ok();
    subject.filter(|subject| !(is_below_nats && naming.is_reserved(subject)))
}

/// Translates tokens to the levels of a topic pattern; `None` if one of them cannot be a level.
fn levels(tokens: &str, is_below_nats: bool) -> Option<String> {
    let mut text = String::with_capacity(tokens.len() + Topic::NATS.len() + 1);
    for token in tokens.split('.') {
        if !text.is_empty() {
            text.push(':');
        }
        match token {
            "*" => text.push('+'),
            ">" => text.push('*'),
            token => text.push_str(&level_of(token, is_below_nats)?),
        }
    }
    Some(text)
}

/// A pattern of topics; `None` if the text itself names a queue group.
fn pattern(text: &str) -> Option<Pattern> {
    Pattern::new(text).ok().filter(|pattern| pattern.queue().is_none())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::subject::{parse_subject, write_subject};

    fn parse(text: &str) -> SubjectPattern {
        SubjectPattern::parse(text.as_bytes(), Naming::Instances).unwrap_or_else(|err| panic!("{text}: {err}"))
    }

    fn patterns_of(text: &str) -> Vec<String> {
        let texts = |part: InstancePatterns| {
            part.patterns
                .iter()
                .map(|pattern| format!("{}/{pattern}", part.instance))
                .collect::<Vec<_>>()
        };
        parse(text).instance_patterns().into_iter().flat_map(texts).collect()
    }

    #[test]
    fn a_first_token_that_names_an_instance_needs_only_that_instance() {
        assert_eq!(patterns_of("health.stores.*"), ["health/stores:+"]);
        assert_eq!(patterns_of("health.*.s1.>"), ["health/+:s1:*"]);
        assert_eq!(patterns_of("events.>"), ["events/*"]);
        assert_eq!(patterns_of("events.0%2E8"), ["events/0.8"]);
        assert_eq!(patterns_of("orders.*.new"), ["events/$nats:orders:+:new"]);
        assert_eq!(patterns_of("_INBOX.x.*"), ["events/$nats:_INBOX:x:+"]);
        assert_eq!(patterns_of("events"), ["events/$nats:events"]);
        assert_eq!(patterns_of("diagnostics.$bw.nats.>"), ["diagnostics/$bw:nats:*"]);
    }

    #[test]
    fn a_wildcard_in_the_first_token_spans_all_instances() {
        assert_eq!(patterns_of("*"), ["events/$nats:+"]);
        let all = patterns_of(">");
        assert_eq!(all.len(), 10);
        assert_eq!(all[0], "events/*");
        assert_eq!(patterns_of("*.>"), all);
        let second = patterns_of("*.a");
        assert_eq!(second.len(), 11);
        assert_eq!(second[..3], ["events/a", "events/$nats:+:a", "system/a"]);
        assert_eq!(patterns_of("*.user:1"), ["events/$nats:+:user%3A1"]);
    }

    #[test]
    fn queue_groups_are_shared_with_other_protocols_unless_they_span_instances() {
        let group = |text: &str, queue: &str| {
            let groups = parse(text).queue_patterns(queue)?;
            Some(
                groups
                    .iter()
                    .map(|group| format!("{}/{}", group.instance, group.patterns[0]))
                    .collect::<Vec<_>>(),
            )
        };
        assert_eq!(group("events.orders.>", "w").unwrap(), ["events/$queue:w:orders:*"]);
        assert_eq!(
            group("orders.*", "a:b").unwrap(),
            ["events/$queue:a%3Ab:$nats:orders:+"]
        );
        assert_eq!(group("orders", "*").unwrap(), ["events/$queue:%2A:$nats:orders"]);
        assert_eq!(group(">", "w").unwrap()[0], "events/$queue:w%3E:*");
        assert_eq!(group("a", ""), None);
        assert_eq!(group("a", &"q".repeat(300)), None);
    }

    #[test]
    fn an_invalid_pattern_is_refused() {
        for text in [
            "",
            ".",
            "a.",
            "a..b",
            ">.a",
            ">.>",
            "a.>.b",
            "a b",
            "events.$nats.a",
            "events.a:b",
            "events.%2a",
            "events.$queue.w.a",
        ] {
            assert!(
                SubjectPattern::parse(text.as_bytes(), Naming::Instances).is_err(),
                "{text:?}"
            );
        }
        let error = |text: &[u8]| SubjectPattern::parse(text, Naming::Instances).unwrap_err();
        assert_eq!(error(&[0xff]), SubjectError::Invalid);
        assert_eq!(error(b"a..b"), SubjectError::Invalid);
        assert_eq!(error(b"events.a:b.>"), SubjectError::InInstance(Instance::Events));
        assert_eq!(error(["a"; 17].join(".").as_bytes()), SubjectError::TooLong);
    }

    #[test]
    fn an_instance_may_be_named_with_its_prefix() {
        let pattern = parse("ex_esdb_health.stores.*");
        assert_eq!(patterns_of("ex_esdb_health.stores.*"), ["health/stores:+"]);
        assert_eq!(
            (pattern.prefix(), pattern.matches(b"health.stores.s1")),
            ("ex_esdb_", true)
        );
        assert_eq!(parse("health.>").prefix(), "");
        assert_eq!(patterns_of("ex_esdb_health"), ["events/$nats:ex_esdb_health"]);
    }

    #[test]
    fn subjects_are_compared_with_their_wildcards() {
        for (inner, outer, is_inside) in [
            ("a.b", "a.b", true),
            ("a.b", "a.*", true),
            ("a.*", "a.b", false),
            ("a.>", "a.*", false),
            ("a.b.c", "a.>", true),
            ("a", "a.>", false),
            (">", ">", true),
        ] {
            let found = is_subset(inner.as_bytes(), outer.as_bytes());
            assert_eq!(found, is_inside, "{inner} {outer}");
        }
        assert!(overlap("a.*", "*.b") && overlap("a.>", "a.b.c") && overlap("a", "a"));
        assert!(!overlap("a.b", "a") && !overlap("a.*", "b.*") && !overlap("a", "a.>"));
    }

    #[test]
    fn topics_that_only_the_wider_patterns_match_are_not_admitted() {
        let events = parse("events.>");
        assert!(events.admits("a", b"events.a"));
        assert!(!events.admits("$nats:a", b"a"));
        assert!(parse(">").admits("$nats:a", b"a"));
        assert!(!parse(">").admits("$bw:nats:a", b"diagnostics.$bw.nats.a"));
        assert!(parse("diagnostics.$bw.>").admits("$bw:nats:a", b"diagnostics.$bw.nats.a"));
        // The client subscribed to an alias of this topic.
        assert!(parse("health.unspecific").admits("the:name", b"health.the.name"));
    }

    fn token() -> impl Strategy<Value = String> {
        prop_oneof![
            Just("events".to_owned()),
            Just("health".to_owned()),
            Just("*".to_owned()),
            Just(">".to_owned()),
            "[ab%:+$]{1,3}",
        ]
    }

    proptest! {
        /// For every subject that has a topic, the patterns and `admits` select exactly the same as the NATS wildcards.
        #[test]
        fn the_patterns_deliver_exactly_what_the_subject_matches(
            wanted in prop::collection::vec(token(), 1..4),
            given in prop::collection::vec(token(), 1..4),
        ) {
            let (wanted, given) = (wanted.join("."), given.join("."));
            if let (Some(pattern), Some((instance, topic))) =
                (SubjectPattern::parse(wanted.as_bytes(), Naming::Instances).ok(), parse_subject(given.as_bytes()))
            {
                prop_assume!(!is_under(topic.as_str(), MESH_ROOT));
                let brought = pattern.instance_patterns().iter().any(|part| {
                    part.instance == instance && part.patterns.iter().any(|pattern| pattern.matches(topic.as_str()))
                });
                let mut subject = Vec::new();
                prop_assert!(write_subject(instance, topic.as_str(), &mut subject));
                let delivered = brought && pattern.admits(topic.as_str(), &subject);
                prop_assert_eq!(delivered, pattern.matches(given.as_bytes()), "{} {}", wanted, given);
            }
        }
    }
}
