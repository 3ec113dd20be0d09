//! The related messages as a tree, each below its cause. Pure.

use std::collections::{BTreeSet, HashMap, HashSet};

use bellwether_message::Timestamp;

use super::related::{RelatedMessage, RelatedMessages};

/// A message at its place in the tree.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct TreeEntry<'a> {
    pub(super) message: &'a RelatedMessage,
    /// The cause of the message, if it was found.
    pub(super) cause: Option<&'a RelatedMessage>,
    /// For each message on the path from the root to the present message, without the root: whether it is the last one
    /// below its cause.
    pub(super) is_last: Vec<bool>,
}

impl RelatedMessages {
    /// All messages in time order, each below its cause. If causes form a cycle, the earliest message of it comes
    /// first.
    pub(super) fn tree(&self) -> Vec<TreeEntry<'_>> {
        let by_time: BTreeSet<(Timestamp, &str)> = self
            .messages
            .iter()
            .map(|(key, message)| (message.timestamp, key.as_str()))
            .collect();
        let mut effects: HashMap<&str, Vec<&str>> = HashMap::new();
        let mut roots = Vec::new();
        for (_, key) in &by_time {
            match self.cause_key(key) {
                Some(cause) => effects.entry(cause).or_default().push(key),
                None => roots.push(*key),
            }
        }
        let mut entries = Vec::new();
        let mut seen = HashSet::new();
        for root in roots.into_iter().chain(by_time.iter().map(|(_, key)| *key)) {
            let mut stack = vec![(root, Vec::new())];
            while let Some((key, is_last)) = stack.pop() {
                if !seen.insert(key) {
                    continue;
                }
                let below = effects.get(key).map_or(&[][..], Vec::as_slice);
                for (index, effect) in below.iter().enumerate().rev() {
                    stack.push((*effect, [&is_last[..], &[index + 1 == below.len()]].concat()));
                }
                entries.extend(self.tree_entry(key, is_last));
            }
        }
        entries
    }

    /// A single message, at its depth in the tree.
    pub(super) fn entry(&self, key: &str) -> Option<TreeEntry<'_>> {
        let mut above = HashSet::from([key]);
        let mut at = key;
        while let Some(cause) = self.cause_key(at).filter(|cause| above.insert(cause)) {
            at = cause;
        }
        self.tree_entry(key, vec![true; above.len() - 1])
    }

    fn tree_entry(&self, key: &str, is_last: Vec<bool>) -> Option<TreeEntry<'_>> {
        let message = self.messages.get(key)?;
        let cause = self.cause_key(key).and_then(|key| self.messages.get(key));
        Some(TreeEntry {
            message,
            cause,
            is_last,
        })
    }

    /// The message that the causation ID names or, without one, the correlation ID.
    fn cause_key(&self, key: &str) -> Option<&str> {
        let message = self.messages.get(key)?;
        let id = message.causation_id.as_ref().or(message.correlation_id.as_ref())?;
        let (cause, _) = self.messages.get_key_value(id).filter(|(cause, _)| *cause != key)?;
        Some(cause)
    }
}

impl TreeEntry<'_> {
    /// Milliseconds between the cause and this message, if the cause was found, and whether one clock measured both:
    /// the clock of the node that published them.
    pub(super) fn since_cause(&self) -> Option<(i64, bool)> {
        let (message, cause) = (self.message, self.cause?);
        let [effect_at, cause_at] = [message, cause].map(|of| of.timestamp.as_millis());
        Some((effect_at.saturating_sub(cause_at), message.id.node == cause.id.node))
    }
}

#[cfg(test)]
mod tests {
    use super::super::related::tests::{MAX_MESSAGES, message};
    use super::*;

    fn related(id: &str, messages: &[String]) -> RelatedMessages {
        let mut related = RelatedMessages::new(id, MAX_MESSAGES);
        for message in messages {
            related.process(message.as_bytes());
        }
        related
    }

    /// Each message as its ID and its place in the tree.
    fn drawn(related: &RelatedMessages) -> Vec<(String, Vec<bool>)> {
        let tree = related.tree();
        let lines = tree
            .into_iter()
            .map(|entry| (entry.message.id.to_string(), entry.is_last));
        lines.collect()
    }

    fn line(id: &str, is_last: &[bool]) -> (String, Vec<bool>) {
        (id.to_owned(), is_last.to_vec())
    }

    /// a/1 causes b/1 and c/1, and b/1 causes a/2; x is not related.
    fn orders() -> [String; 5] {
        [
            message("events/a/1/1", 100, None, None),
            message("events/b/1/1", 107, Some("order-7"), Some("events/a/1/1")),
            message("alerts/c/1/1", 109, None, Some("events/a/1/1")),
            message("metrics/a/1/2", 120, Some("order-7"), Some("events/b/1/1")),
            message("events/x/1/1", 101, Some("order-8"), None),
        ]
    }

    #[test]
    fn effects_are_listed_below_their_causes_in_time_order() {
        let expected = [
            line("events/a/1/1", &[]),
            line("events/b/1/1", &[false]),
            line("metrics/a/1/2", &[false, true]),
            line("alerts/c/1/1", &[true]),
        ];
        assert_eq!(drawn(&related("events/a/1/1", &orders())), expected);
        // The order does not matter, except that a message that refers to no other is only kept after another has named
        // it.
        let mut late = orders();
        late.reverse();
        assert_eq!(drawn(&related("events/a/1/1", &late)), expected);
        assert_eq!(drawn(&related("events/b/1/1", &late)), expected);
    }

    #[test]
    fn a_correlation_relates_messages_and_missing_causes_are_listed() {
        let mut related = related("order-7", &orders());
        assert_eq!(
            drawn(&related),
            [
                line("events/b/1/1", &[]),
                line("metrics/a/1/2", &[true]),
                line("alerts/c/1/1", &[]),
            ]
        );
        let missing: Vec<String> = related.missing_causes().iter().map(ToString::to_string).collect();
        assert_eq!(missing, ["events/a/1/1"]);
        assert_eq!(related.tree()[0].cause, None);
        assert_eq!(related.process(orders()[0].as_bytes()), ["events/a/1/1"]);
        assert_eq!(drawn(&related).len(), 4);
        assert_eq!((related.missing_causes().len(), related.searched), (0, 6));
    }

    #[test]
    fn a_correlation_that_is_a_message_id_counts_as_the_cause() {
        let messages = [
            message("events/b/1/1", 9, Some("events/a/1/1"), None),
            message("events/a/1/1", 5, Some("events/a/1/1"), None),
        ];
        let related = related("events/a/1/1", &messages);
        assert_eq!(
            drawn(&related),
            [line("events/a/1/1", &[]), line("events/b/1/1", &[true])]
        );
        assert_eq!(related.tree()[1].since_cause(), Some((4, false)));
    }

    #[test]
    fn messages_of_a_causal_cycle_are_listed_once() {
        let messages = [
            message("events/a/1/1", 5, None, Some("events/a/1/2")),
            message("events/a/1/2", 6, None, Some("events/a/1/1")),
            message("events/a/1/3", 7, None, Some("events/a/1/3")),
        ];
        let both = related("events/a/1/1", &messages);
        assert_eq!(drawn(&both), [line("events/a/1/1", &[]), line("events/a/1/2", &[true])]);
        assert_eq!(both.entry("events/a/1/2").unwrap().is_last, [true]);
        assert_eq!(drawn(&related("events/a/1/3", &messages)), [line("events/a/1/3", &[])]);
    }

    #[test]
    fn delays_may_be_negative_between_two_clocks() {
        let messages = [
            message("events/a/1/1", 100, Some("s"), None),
            message("events/b/1/1", 90, Some("s"), Some("events/a/1/1")),
            message("events/a/1/2", 130, Some("s"), Some("events/a/1/1")),
        ];
        let related = related("s", &messages);
        let since: Vec<_> = related.tree().iter().map(TreeEntry::since_cause).collect();
        assert_eq!(since, [None, Some((-10, false)), Some((30, true))]);
        assert_eq!(related.start(), Some(Timestamp::from_millis(90)));
    }
}
