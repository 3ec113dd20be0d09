//! The attempts to publish messages that a node knows of: its own attempts under way, and attempts of other nodes that
//! have asked it.

use std::collections::{HashMap, VecDeque};

use bellwether_broker::KEY_WINDOW;
use bellwether_message::{Epoch, Instance, NodeId};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

/// Messages about which other nodes have asked, remembered for [`KEY_WINDOW`]. When full, the oldest is forgotten.
const MAX_ASKED: usize = 16_384;

/// By what all nodes recognise a message.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct MessageKey {
    pub(super) instance: Instance,
    pub(super) topic: String,
    pub(super) key: String,
}

impl MessageKey {
    /// The text before the last `/` of its key; empty without one.
    fn prefix(&self) -> &str {
        self.key.rsplit_once('/').unwrap_or_default().0
    }
}

/// A node in the epoch in which it tries to publish a message.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Publisher {
    pub(super) node: NodeId,
    pub(super) epoch: Epoch,
}

/// The attempts, by message.
#[derive(Debug, Default)]
pub(super) struct Attempts {
    /// Number of attempts of this node that are under way.
    own: HashMap<MessageKey, usize>,
    /// The other nodes that have asked in the last two minutes, and may have published the message then.
    others: HashMap<MessageKey, Vec<Publisher>>,
    /// When each message was first asked about, oldest first.
    ages: VecDeque<(MessageKey, Instant)>,
    /// For each text before the last `/` of such keys: the number of their entries in `ages`, and the time of the newest.
    prefixes: HashMap<String, (usize, Instant)>,
}

impl Attempts {
    /// The other nodes that have asked about a message.
    pub(super) fn of_others(&self, message: &MessageKey) -> Vec<Publisher> {
        self.others.get(message).cloned().unwrap_or_default()
    }

    /// Whether no other node has asked about anything in the last two minutes.
    pub(super) fn has_none_of_others(&self) -> bool {
        let newest = self.ages.back();
        newest.is_none_or(|(_, at)| at.elapsed() > KEY_WINDOW)
    }

    /// Whether another node has asked about a key `PREFIX/…` in the last two minutes.
    pub(super) fn has_others_after(&self, prefix: &str) -> bool {
        let asked = self.prefixes.get(prefix);
        asked.is_some_and(|(_, at)| at.elapsed() <= KEY_WINDOW)
    }

    /// Begins an attempt of this node.
    pub(super) fn begin(&mut self, message: &MessageKey) {
        *self.own.entry(message.clone()).or_default() += 1;
    }

    /// Ends an attempt of this node.
    pub(super) fn end(&mut self, message: &MessageKey) {
        if let Some(attempts) = self.own.get_mut(message) {
            *attempts -= 1;
            if *attempts == 0 {
                self.own.remove(message);
            }
        }
    }

    pub(super) fn is_under_way(&self, message: &MessageKey) -> bool {
        self.own.contains_key(message)
    }

    /// Records that another node is about to publish a message. Returns the nodes that had announced the same message
    /// before.
    pub(super) fn on_asked(&mut self, message: MessageKey, by: &Publisher) -> Vec<Publisher> {
        let now = Instant::now();
        while let Some((oldest, at)) = self.ages.front()
            && (now - *at > KEY_WINDOW || self.ages.len() >= MAX_ASKED)
        {
            self.others.remove(oldest);
            if let Some((count, _)) = self.prefixes.get_mut(oldest.prefix()) {
                *count -= 1;
                if *count == 0 {
                    self.prefixes.remove(oldest.prefix());
                }
            }
            self.ages.pop_front();
        }
        if !self.others.contains_key(&message) {
            self.ages.push_back((message.clone(), now));
            let (count, newest) = self.prefixes.entry(message.prefix().to_owned()).or_insert((0, now));
            *count += 1;
            *newest = now;
        }
        let known = self.others.entry(message).or_default();
        let earlier = known.clone();
        if !known.contains(by) {
            known.push(by.clone());
        }
        earlier
    }

    /// Records that another node has not published a message after all.
    pub(super) fn on_withdrawn(&mut self, message: &MessageKey, by: &Publisher) {
        if let Some(known) = self.others.get_mut(message) {
            known.retain(|publisher| publisher != by);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message() -> MessageKey {
        MessageKey {
            instance: Instance::Events,
            topic: "t".to_owned(),
            key: "k".to_owned(),
        }
    }

    #[test]
    fn nodes_that_have_asked_are_remembered_unless_they_have_not_published() {
        let message = message();
        let publisher = |name| Publisher {
            node: NodeId::new(name).unwrap(),
            epoch: Epoch(1),
        };
        let (b, c) = (publisher("b"), publisher("c"));
        let mut attempts = Attempts::default();
        assert_eq!(attempts.on_asked(message.clone(), &b), []);
        for by in [&b, &c] {
            assert_eq!(attempts.on_asked(message.clone(), by), std::slice::from_ref(&b));
        }
        attempts.on_withdrawn(&message, &b);
        assert_eq!(attempts.of_others(&message), [c]);
    }

    #[test]
    fn an_attempt_is_under_way_until_the_last_one_ends() {
        let (mut attempts, message) = (Attempts::default(), message());
        attempts.begin(&message);
        attempts.begin(&message);
        attempts.end(&message);
        assert!(attempts.is_under_way(&message));
        attempts.end(&message);
        assert!(!attempts.is_under_way(&message) && attempts.own.is_empty());
    }
}
