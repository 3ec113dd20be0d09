//! Which messages of a stream were removed by purges and limits.

use std::collections::HashMap;

use bellwether_message::Pattern;
use serde::{Deserialize, Serialize};

use crate::rules::ranges::Ranges;

/// Maximum number of topics that were purged alone and still have files with purged messages. A topic takes about 100
/// bytes.
pub const MAX_PURGES: usize = 100_000;
/// Maximum number of purges of patterns with wildcards: each is compared with every message that is read.
const MAX_WILDCARDS: usize = 64;

/// Removes messages for good: those of some topics up to a number, or all between two numbers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Purge {
    /// Pattern of the topics; `None` for all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pattern: Option<Pattern>,
    /// Number of the first message that is removed, if not all before it are, too. Only without a pattern.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<u64>,
    /// Number of the last message that is removed.
    pub through: u64,
}

/// The sum of all purges. Later messages are not affected, so the order of purges does not matter.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Removed {
    /// All messages up to this number are removed.
    through: u64,
    topics: HashMap<Box<str>, u64>,
    wildcards: Vec<(Pattern, u64)>,
    /// Single messages behind `through`.
    single: Ranges,
}

impl Removed {
    /// Whether a message is removed.
    pub fn has(&self, topic: &str, number: u64) -> bool {
        number <= self.through
            || self.single.contains(number)
            || self.topics.get(topic).is_some_and(|through| number <= *through)
            || self
                .wildcards
                .iter()
                .any(|(pattern, through)| number <= *through && pattern.matches(topic))
    }

    /// All messages of a topic up to this number are removed.
    pub fn through_of(&self, topic: &str) -> u64 {
        let wildcards = self.wildcards.iter().filter(|(pattern, _)| pattern.matches(topic));
        let purged = wildcards.map(|(_, through)| *through).max().unwrap_or_default();
        let own = self.topics.get(topic).copied().unwrap_or_default();
        self.through.max(own).max(purged)
    }

    /// All messages up to this number are removed.
    pub fn through(&self) -> u64 {
        self.through
    }

    /// Messages that were removed one by one, and have others before them.
    pub fn single(&self) -> &Ranges {
        &self.single
    }

    /// Whether there is space for a purge.
    ///
    /// # Errors
    /// [`TooManyPurges`]
    pub fn check(&self, purge: &Purge) -> Result<(), TooManyPurges> {
        let Some(pattern) = &purge.pattern else {
            let is_full = purge.from.is_some() && self.single.iter().count() >= MAX_PURGES;
            return if is_full { Err(TooManyPurges) } else { Ok(()) };
        };
        let is_full = match pattern.is_literal() {
            true => self.topics.len() >= MAX_PURGES && !self.topics.contains_key(pattern.as_str()),
            false => self.wildcards.len() >= MAX_WILDCARDS && !self.wildcards.iter().any(|(known, _)| known == pattern),
        };
        if is_full { Err(TooManyPurges) } else { Ok(()) }
    }

    /// Whether there is space for purges of all these topics.
    pub fn has_space_for<'a>(&self, topics: impl IntoIterator<Item = &'a str>) -> bool {
        let new = topics.into_iter().filter(|topic| !self.topics.contains_key(*topic));
        self.topics.len() + new.count() <= MAX_PURGES
    }

    /// Adds a purge.
    pub fn add(&mut self, purge: Purge) {
        let Purge { pattern, from, through } = purge;
        if through <= self.through {
            return;
        }
        let Some(pattern) = pattern else {
            self.single.insert(from.unwrap_or(1).max(self.through + 1), through);
            let through = self.single.next_missing(self.through + 1) - 1;
            if through > self.through {
                self.through = through;
                self.single.remove_through(through);
                self.topics.retain(|_, known| *known > through);
                self.wildcards.retain(|(_, known)| *known > through);
            }
            return;
        };
        if pattern.is_literal() {
            let known = self.topics.entry(pattern.as_str().into()).or_default();
            *known = through.max(*known);
            return;
        }
        match self.wildcards.iter_mut().find(|(known, _)| *known == pattern) {
            Some((_, known)) => *known = through.max(*known),
            None => self.wildcards.push((pattern, through)),
        }
    }

    /// Whether everything is removed here that `other` has removed.
    pub fn covers(&self, other: &Self) -> bool {
        let mut both = self.clone();
        other.purges().for_each(|purge| both.add(purge));
        both == *self
    }

    /// Purges that give this state.
    pub fn purges(&self) -> impl Iterator<Item = Purge> {
        let all = (self.through > 0).then_some(Purge {
            pattern: None,
            from: None,
            through: self.through,
        });
        let single = self.single.iter().map(|(first, through)| Purge {
            pattern: None,
            from: Some(first),
            through,
        });
        let topics = self.topics.iter();
        let topics = topics.filter_map(|(topic, through)| Some((Pattern::new(topic).ok()?, *through)));
        let patterns = topics
            .chain(self.wildcards.iter().cloned())
            .map(|(pattern, through)| Purge {
                pattern: Some(pattern),
                from: None,
                through,
            });
        all.into_iter().chain(single).chain(patterns)
    }
}

/// There are too many purges of single topics or patterns.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "nothing was purged: there are {MAX_PURGES} purged topics or {MAX_WILDCARDS} purged patterns with wildcards, which \
     is the limit: purge all topics up to a number"
)]
pub struct TooManyPurges;

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn purge(pattern: &str, through: u64) -> Purge {
        let pattern = (!pattern.is_empty()).then(|| Pattern::new(pattern).unwrap());
        Purge {
            pattern,
            from: None,
            through,
        }
    }

    #[test]
    fn single_messages_are_removed_until_everything_before_them_is() {
        let mut removed = Removed::default();
        for number in [5, 3, 4, 9] {
            let from = Some(number);
            removed.add(Purge {
                from,
                ..purge("", number)
            });
        }
        assert_eq!((removed.through(), removed.single().count(1, 9)), (0, 4));
        assert!(removed.has("a", 4) && !removed.has("a", 2) && removed.through_of("a") == 0);
        removed.add(purge("", 2));
        assert_eq!((removed.through(), removed.single().count(1, 9)), (5, 1));
        let mut again = Removed::default();
        removed.purges().for_each(|purge| again.add(purge));
        assert_eq!(again, removed);
    }

    /// Stored on disk.
    #[test]
    fn the_json_form_is_fixed() {
        for (purge, text) in [
            (purge("a:*", 7), r#"{"pattern":"a:*","through":7}"#),
            (purge("", 7), r#"{"through":7}"#),
        ] {
            assert_eq!(serde_json::to_string(&purge).unwrap(), text);
            assert_eq!(serde_json::from_str::<Purge>(text).unwrap(), purge);
        }
    }

    #[test]
    fn the_number_of_purges_is_limited_until_everything_before_is_purged() {
        let mut removed = Removed::default();
        for nth in 0..MAX_WILDCARDS as u64 {
            removed.add(purge(&format!("a{nth}:*"), nth + 1));
        }
        assert_eq!(removed.check(&purge("b:*", 9)), Err(TooManyPurges));
        assert_eq!(removed.check(&purge("a1:*", 9)), Ok(()));
        assert_eq!(removed.check(&purge("b", 9)), Ok(()));
        assert_eq!(removed.check(&purge("", 9)), Ok(()));
        removed.add(purge("", MAX_WILDCARDS as u64));
        assert_eq!(removed.check(&purge("b:*", 9)), Ok(()));
        assert_eq!(removed.purges().count(), 1);
    }

    proptest! {
        #[test]
        fn a_message_is_removed_if_any_purge_names_it(
            purges in prop::collection::vec((prop::sample::select(vec!["", "a", "a:b", "a:*", "+:b", "*"]), 0..9u64), 0..12),
        ) {
            let mut removed = Removed::default();
            purges.iter().for_each(|(pattern, through)| removed.add(purge(pattern, *through)));
            let mut again = Removed::default();
            removed.purges().for_each(|purge| again.add(purge));
            for topic in ["a", "a:b", "a:b:c", "c:b", "c"] {
                for number in 1..10 {
                    let is_named = |(pattern, through): &(&str, u64)| {
                        number <= *through && (pattern.is_empty() || Pattern::new(pattern).unwrap().matches(topic))
                    };
                    let expected = purges.iter().any(is_named);
                    prop_assert_eq!(removed.has(topic, number), expected);
                    prop_assert_eq!(again.has(topic, number), expected);
                    prop_assert_eq!(number <= removed.through_of(topic), expected);
                }
            }
        }
    }
}
