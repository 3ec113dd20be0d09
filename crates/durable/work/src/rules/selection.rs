//! Selects the messages that a group works on.

use std::fmt;

use bellwether_broker::matcher::Matcher;
use bellwether_message::dead_letter::DEAD_LETTERS;
use bellwether_message::{Envelope, Pattern, Topic};

/// First levels of topics that wildcards do not match: dead letters, and messages of the mesh itself. Only patterns
/// that begin with the same level match them.
const NAMED_ONLY: [&str; 2] = [DEAD_LETTERS, Topic::MESH];

/// Decides by the whole message, not only by its topic.
type ByContent = Box<dyn Fn(&Envelope) -> bool + Send + Sync>;

/// The messages that a group works on.
#[derive(Default)]
pub struct Selection {
    patterns: Vec<Pattern>,
    all: Matcher<()>,
    /// Patterns that begin with one of [`NAMED_ONLY`].
    named: Matcher<()>,
    /// The last topic that was asked for, and the answer: most messages repeat the topic before.
    last: (String, bool),
    /// Selects from the messages that match. `None`: all of them.
    by_content: Option<ByContent>,
    /// The patterns by which a stream selects the messages that are read; empty for all. `None` without a stream.
    of_stream: Option<Vec<Pattern>>,
}

impl fmt::Debug for Selection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = f.debug_struct("Selection");
        fields.field("all", &self.all).field("named", &self.named);
        fields.finish_non_exhaustive()
    }
}

impl Selection {
    /// All messages that match any of these patterns, which have the names that topics have inside the mesh.
    pub fn new(patterns: &[Pattern]) -> Self {
        let mut this = Self {
            patterns: patterns.to_vec(),
            ..Self::default()
        };
        for pattern in patterns {
            this.all.insert(pattern, ());
            if pattern.levels().next().is_some_and(|first| NAMED_ONLY.contains(&first)) {
                this.named.insert(pattern, ());
            }
        }
        this
    }

    /// Everything that is read of a stream, which has selected it by these patterns; without any, all its messages.
    pub fn of_stream(patterns: Vec<Pattern>) -> Self {
        Self {
            of_stream: Some(patterns),
            ..Self::default()
        }
    }

    /// The patterns. All messages that are selected match one of them, but not all that match are selected.
    pub fn patterns(&self) -> &[Pattern] {
        &self.patterns
    }

    /// Selects only messages for which `selects` returns true. It may be asked more than once for a message.
    #[must_use]
    pub fn by_content(mut self, selects: impl Fn(&Envelope) -> bool + Send + Sync + 'static) -> Self {
        self.by_content = Some(Box::new(selects));
        self
    }

    pub(crate) fn selects(&mut self, envelope: &Envelope) -> bool {
        (self.of_stream.is_some() || self.matches(envelope.topic()))
            && self.by_content.as_ref().is_none_or(|selects| selects(envelope))
    }

    /// The patterns by which a stream selects the messages; empty for all.
    pub(crate) fn patterns_of_stream(&self) -> &[Pattern] {
        self.of_stream.as_deref().unwrap_or_default()
    }

    /// Whether a stream would select the messages on a topic.
    pub(crate) fn has_topic_of_stream(&self, topic: &str) -> bool {
        let patterns = self.patterns_of_stream();
        patterns.is_empty() || patterns.iter().any(|pattern| pattern.matches(topic))
    }

    fn matches(&mut self, topic: &str) -> bool {
        if self.last.0 != topic {
            let first = topic.split(':').next().unwrap_or_default();
            let patterns = if NAMED_ONLY.contains(&first) {
                &self.named
            } else {
                &self.all
            };
            self.last.1 = patterns.matches(topic);
            self.last.0.clear();
            self.last.0.push_str(topic);
        }
        self.last.1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wildcards_leave_out_dead_letters_and_the_meshs_own_topics() {
        let selection = |patterns: &[&str]| {
            let patterns: Vec<_> = patterns.iter().map(|text| Pattern::new(text).unwrap()).collect();
            Selection::new(&patterns)
        };
        let mut all = selection(&["*"]);
        let mut named = selection(&["a", "dead_letters:*"]);
        for (topic, by_all, by_named) in [
            ("a", true, true),
            ("a:b", true, false),
            ("dead_letters:g", false, true),
            ("$bw:groups:a", false, false),
            ("a:b", true, false),
            ("$nats:x", true, false),
            ("dead_letters", false, false),
        ] {
            assert_eq!(
                (all.matches(topic), named.matches(topic)),
                (by_all, by_named),
                "{topic}"
            );
        }
    }
}
