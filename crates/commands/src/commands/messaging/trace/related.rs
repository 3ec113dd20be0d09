//! Finds out which messages are related. Pure.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use bellwether_message::{MessageId, Timestamp};
use bytes::Bytes;
use serde::Deserialize;

/// Most bytes of candidates: messages that may turn out to be related. Further messages are only counted.
const CANDIDATE_BYTES: usize = 64 * 1024 * 1024;
/// Approximate size of a candidate in addition to its JSON: its IDs, and its entries in two indexes.
const CANDIDATE_OVERHEAD_BYTES: usize = 512;

/// A message, with the fields that relate it to others.
#[derive(Debug, PartialEq, Eq, Deserialize)]
pub(super) struct RelatedMessage {
    pub(super) id: MessageId,
    pub(super) timestamp: Timestamp,
    pub(super) correlation_id: Option<String>,
    pub(super) causation_id: Option<String>,
    /// The whole message.
    #[serde(skip)]
    pub(super) json: Bytes,
}

/// The messages that are related to an ID, directly or through others, by their own ID, causation ID or correlation ID.
///
/// Messages arrive in any order, effects also before their causes. So every message that refers to others is kept as a
/// candidate until it is known to be related, up to 64 MiB.
#[derive(Debug, Default)]
pub(super) struct RelatedMessages {
    /// All IDs that make a message related.
    related_ids: HashSet<String>,
    /// The related messages, by ID.
    pub(super) messages: BTreeMap<String, RelatedMessage>,
    candidates: HashMap<String, RelatedMessage>,
    /// The IDs of the candidates that have or refer to an ID.
    candidates_by_id: HashMap<String, Vec<String>>,
    candidate_bytes: usize,
    max_messages: usize,
    /// Number of messages that were processed.
    pub(super) searched: u64,
    /// Number of messages that may be related, but for which there was no space among the candidates.
    pub(super) skipped: u64,
}

impl RelatedMessages {
    /// Collects the messages related to `id`, which is a message ID or a correlation or causation ID. Takes at most
    /// `max_messages` messages.
    pub(super) fn new(id: &str, max_messages: usize) -> Self {
        Self {
            related_ids: HashSet::from([id.to_owned()]),
            max_messages,
            ..Self::default()
        }
    }

    /// Processes a message, given in its JSON form. Returns the IDs of the related messages that it adds, in time
    /// order: the message's own ID, and the IDs of candidates that are related through it.
    pub(super) fn process(&mut self, json: &[u8]) -> Vec<String> {
        let Ok(mut message) = serde_json::from_slice::<RelatedMessage>(json) else {
            return Vec::new();
        };
        self.searched += 1;
        let key = message.id.to_string();
        let is_related = ids_of(&key, &message).any(|id| self.related_ids.contains(id));
        let refers_to_others = message.correlation_id.is_some() || message.causation_id.is_some();
        let is_known = self.messages.contains_key(&key) || self.candidates.contains_key(&key);
        if is_known || !(is_related || refers_to_others) {
            return Vec::new();
        }
        // Copied, since a slice would keep the whole receive buffer in memory.
        message.json = Bytes::copy_from_slice(json);
        if is_related {
            return self.add_related(key, message);
        }
        self.add_candidate(key, message);
        Vec::new()
    }

    /// The causes that have not been found, if they are given by message ID, so that they can be fetched.
    pub(super) fn missing_causes(&self) -> BTreeSet<MessageId> {
        let causes = self
            .messages
            .values()
            .filter_map(|message| message.causation_id.as_deref());
        let missing = causes.filter(|cause| !self.messages.contains_key(*cause));
        missing.filter_map(|cause| cause.parse().ok()).collect()
    }

    pub(super) fn len(&self) -> usize {
        self.messages.len()
    }

    /// Whether the maximum number of messages is reached.
    pub(super) fn is_full(&self) -> bool {
        self.messages.len() >= self.max_messages
    }

    /// The time of the earliest message.
    pub(super) fn start(&self) -> Option<Timestamp> {
        self.messages.values().map(|message| message.timestamp).min()
    }

    fn add_candidate(&mut self, key: String, message: RelatedMessage) {
        let bytes = message.json.len() + CANDIDATE_OVERHEAD_BYTES;
        if self.candidate_bytes + bytes > CANDIDATE_BYTES {
            self.skipped += 1;
            return;
        }
        self.candidate_bytes += bytes;
        for id in ids_of(&key, &message) {
            self.candidates_by_id
                .entry(id.to_owned())
                .or_default()
                .push(key.clone());
        }
        self.candidates.insert(key, message);
    }

    /// Adds a message, and all candidates that are related through it.
    fn add_related(&mut self, key: String, message: RelatedMessage) -> Vec<String> {
        let mut new = Vec::new();
        let mut waiting = vec![(key, message)];
        while let Some((key, message)) = waiting.pop() {
            if self.is_full() {
                break;
            }
            for id in ids_of(&key, &message) {
                if !self.related_ids.insert(id.to_owned()) {
                    continue;
                }
                for candidate in self.candidates_by_id.remove(id).unwrap_or_default() {
                    if let Some(message) = self.candidates.remove(&candidate) {
                        self.candidate_bytes -= message.json.len() + CANDIDATE_OVERHEAD_BYTES;
                        waiting.push((candidate, message));
                    }
                }
            }
            new.push((message.timestamp, key.clone()));
            self.messages.insert(key, message);
        }
        new.sort_unstable();
        new.into_iter().map(|(_, key)| key).collect()
    }
}

/// The IDs that relate a message to others.
fn ids_of<'a>(key: &'a str, message: &'a RelatedMessage) -> impl Iterator<Item = &'a str> {
    let others = [message.correlation_id.as_deref(), message.causation_id.as_deref()];
    std::iter::once(key).chain(others.into_iter().flatten())
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(in crate::commands::messaging::trace) const MAX_MESSAGES: usize = 100;

    pub(in crate::commands::messaging::trace) fn message(
        id: &str,
        ms: i64,
        correlation: Option<&str>,
        causation: Option<&str>,
    ) -> String {
        serde_json::json!({
            "id": id, "timestamp": Timestamp::from_millis(ms), "correlation_id": correlation,
            "causation_id": causation, "payload": {},
        })
        .to_string()
    }

    #[test]
    fn a_message_adds_the_candidates_that_are_related_through_it() {
        let mut related = RelatedMessages::new("first", MAX_MESSAGES);
        for kept in [
            message("events/a/1/3", 30, Some("s"), Some("events/a/1/2")),
            message("events/a/1/2", 20, Some("t"), None),
        ] {
            assert_eq!(related.process(kept.as_bytes()), [""; 0]);
        }
        let connecting = message("events/b/1/1", 10, Some("t"), Some("first"));
        assert_eq!(
            related.process(connecting.as_bytes()),
            ["events/b/1/1", "events/a/1/2", "events/a/1/3"]
        );
        assert_eq!(related.process(connecting.as_bytes()), [""; 0], "nothing comes twice");
    }

    #[test]
    fn messages_and_candidates_are_limited() {
        let mut related = RelatedMessages::new("s", 2);
        for seq in 1..=3 {
            related.process(message(&format!("events/a/1/{seq}"), seq, Some("s"), None).as_bytes());
        }
        assert_eq!((related.len(), related.is_full()), (2, true));

        let mut related = RelatedMessages::new("s", MAX_MESSAGES);
        let padding = "x".repeat(CANDIDATE_BYTES / 4);
        for seq in 1..=5 {
            let message = message(&format!("events/a/1/{seq}"), seq, Some("other"), None);
            related.process(message.replace("{}", &format!("\"{padding}\"")).as_bytes());
        }
        assert_eq!(related.skipped, 2);
    }

    #[test]
    fn invalid_messages_are_ignored() {
        let mut related = RelatedMessages::new("s", MAX_MESSAGES);
        for json in ["", "{}", r#"{"id":"s","timestamp":"2026-11-21T10:57:54.123Z"}"#] {
            assert_eq!(related.process(json.as_bytes()), [""; 0], "{json}");
        }
        assert_eq!(related.len(), 0);
    }
}
