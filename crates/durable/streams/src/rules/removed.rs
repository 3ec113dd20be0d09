//! Which messages of a stream were removed by purges and limits.

use std::collections::{BTreeMap, HashMap};

use bellwether_message::Pattern;
use serde::{Deserialize, Serialize};

use crate::rules::overlap;
use crate::rules::ranges::Ranges;

/// Maximum number of purged topics and patterns that a stream remembers. One takes about 100 bytes. They are
/// [forgotten](Removed::forget) long before, once their messages have left all files.
pub const MAX_PURGES: usize = 100_000;
/// Fewest purges of topics and patterns that are worth a pass over all files, in order to forget them.
const FORGOTTEN_FROM: usize = 1_024;
/// The same for shapes of patterns: each is tried on every message that is read.
const SHAPES_FORGOTTEN_FROM: usize = 32;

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

impl Purge {
    /// Removes all messages up to a number.
    pub fn all_through(through: u64) -> Self {
        let (pattern, from) = (None, None);
        Self { pattern, from, through }
    }

    /// Removes the messages from one number to another.
    pub fn between((first, through): (u64, u64)) -> Self {
        let (pattern, from) = (None, Some(first));
        Self { pattern, from, through }
    }
}

/// How far purges have to leave the files, and how far they have. Of two states, the higher numbers count.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Erasures {
    /// Rises with each purge whose payloads have to leave the files at once.
    pub round: u64,
    /// Purges of topics up to this round may be forgotten. Files that are not erased so far must not be used.
    pub forgotten: u64,
    /// No forgotten purge has removed a message after this number.
    pub forgotten_through: u64,
}

impl Erasures {
    /// Whether there has been none.
    pub fn is_none(&self) -> bool {
        *self == Self::default()
    }

    /// Takes the higher numbers.
    pub fn raise(&mut self, other: Self) {
        self.round = self.round.max(other.round);
        self.forgotten = self.forgotten.max(other.forgotten);
        self.forgotten_through = self.forgotten_through.max(other.forgotten_through);
    }
}

/// Where a pattern has wildcards. Of the patterns with one shape, at most one matches a topic.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Shape {
    /// For each level, whether it is no wildcard.
    literals: Vec<bool>,
    /// Whether the last level stands for any number of levels.
    is_open: bool,
}

impl Shape {
    fn of(pattern: &Pattern) -> Self {
        Self {
            literals: pattern.levels().map(|level| !matches!(level, "*" | "+")).collect(),
            is_open: pattern.levels().last() == Some("*"),
        }
    }

    /// The levels of a topic or a pattern at which this shape has no wildcard.
    fn key<'a>(&self, levels: impl Iterator<Item = &'a str>) -> String {
        let literal = levels.zip(&self.literals).filter(|(_, is_literal)| **is_literal);
        literal.flat_map(|(level, _)| [level, ":"]).collect()
    }
}

/// The sum of all purges. Later messages are not affected, so the order of purges does not matter.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Removed {
    /// All messages up to this number are removed.
    through: u64,
    topics: HashMap<Box<str>, u64>,
    /// Patterns with wildcards, by their shapes and [keys](Shape::key).
    wildcards: BTreeMap<Shape, HashMap<String, (Pattern, u64)>>,
    /// Single messages behind `through`.
    single: Ranges,
    /// How far the purges have left the files.
    pub erasures: Erasures,
}

impl Removed {
    /// Whether a message is removed.
    pub fn has(&self, topic: &str, number: u64) -> bool {
        number <= self.through || self.single.contains(number) || number <= self.through_of(topic)
    }

    /// Whether all messages from one number to another are removed, whatever their topics.
    pub fn has_all(&self, first: u64, last: u64) -> bool {
        self.single.next_missing(first.max(self.through + 1)) > last
    }

    /// The parts of these ranges that are not known to be removed.
    pub fn others_among(&self, ranges: impl IntoIterator<Item = (u64, u64)>) -> Ranges {
        let others = |(first, last): (u64, u64)| self.single.missing(first.max(self.through + 1), last);
        ranges.into_iter().flat_map(others).collect()
    }

    /// All messages of a topic up to this number are removed.
    pub fn through_of(&self, topic: &str) -> u64 {
        let wildcards = self.wildcards.iter();
        let found = wildcards.filter_map(|(shape, patterns)| patterns.get(&shape.key(topic.split(':'))));
        let purged = found.filter(|(pattern, _)| pattern.matches(topic));
        let own = self.topics.get(topic).copied().unwrap_or_default();
        purged.fold(self.through.max(own), |known, (_, through)| known.max(*through))
    }

    /// After this number, no purge of a topic has removed a message that matches one of these patterns. Without patterns,
    /// any message counts.
    pub fn purged_among(&self, patterns: &[Pattern]) -> u64 {
        let is_selected = |topic: &str| patterns.is_empty() || patterns.iter().any(|pattern| pattern.matches(topic));
        let overlaps = |purged: &Pattern| patterns.is_empty() || patterns.iter().any(|own| overlap(own, purged));
        let topics = self.topics.iter().filter(|(topic, _)| is_selected(topic));
        let wildcards = self.wildcards().filter(|(purged, _)| overlaps(purged));
        let numbers = topics.map(|(_, through)| *through);
        let numbers = numbers.chain(wildcards.map(|(_, through)| *through));
        numbers.fold(self.erasures.forgotten_through, u64::max)
    }

    fn wildcards(&self) -> impl Iterator<Item = &(Pattern, u64)> {
        self.wildcards.values().flat_map(HashMap::values)
    }

    /// Number of the purged topics and patterns.
    fn patterns(&self) -> usize {
        self.topics.len() + self.wildcards.values().map(HashMap::len).sum::<usize>()
    }

    /// Whether there are so many purges of topics and patterns that a stream with this number of messages should
    /// [forget](Self::forget) them.
    pub fn has_many(&self, messages: u64) -> bool {
        let many = usize::try_from(messages / 8).unwrap_or(usize::MAX);
        self.patterns() >= many.clamp(FORGOTTEN_FROM, MAX_PURGES / 2) || self.wildcards.len() >= SHAPES_FORGOTTEN_FROM
    }

    /// Forgets the purges of topics and patterns that are among the `erased` ones, whose messages no file has any more.
    pub fn forget(&mut self, erased: &Self) {
        let mut forgotten_through = 0;
        let mut stays = |through: u64, erased: Option<u64>| {
            let stays = erased.is_none_or(|erased| erased < through);
            forgotten_through = forgotten_through.max(if stays { 0 } else { through });
            stays
        };
        self.topics
            .retain(|topic, through| stays(*through, erased.topics.get(topic).copied()));
        self.wildcards.retain(|shape, patterns| {
            let erased = erased.wildcards.get(shape);
            patterns.retain(|key, (_, through)| stays(*through, erased.and_then(|all| Some(all.get(key)?.1))));
            !patterns.is_empty()
        });
        self.erasures.raise(Erasures {
            forgotten: erased.erasures.round,
            forgotten_through,
            ..erased.erasures
        });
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
            // A purge next to removed messages takes no space. Without these, a queue at the limit could never shrink.
            let adds_range = purge.from.is_some_and(|from| {
                let has_neighbour = self
                    .single
                    .overlaps(from.saturating_sub(1), purge.through.saturating_add(1));
                from > self.through + 1 && !has_neighbour
            });
            let is_full = adds_range && self.single.ranges() >= MAX_PURGES;
            return if is_full { Err(TooManyPurges) } else { Ok(()) };
        };
        let is_full = !self.has_space_for([pattern.as_str()]);
        if is_full { Err(TooManyPurges) } else { Ok(()) }
    }

    /// Whether there is space for purges of all these topics.
    pub fn has_space_for<'a>(&self, topics: impl IntoIterator<Item = &'a str>) -> bool {
        let new = topics.into_iter().filter(|topic| !self.topics.contains_key(*topic));
        self.patterns() + new.count() <= MAX_PURGES
    }

    /// Whether purges of topics can be added without taking the space of those that users ask for.
    pub fn has_plenty_of_space(&self) -> bool {
        self.patterns() < MAX_PURGES / 4 * 3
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
                self.wildcards.retain(|_, patterns| {
                    patterns.retain(|_, (_, known)| *known > through);
                    !patterns.is_empty()
                });
            }
            return;
        };
        if pattern.is_literal() {
            let known = self.topics.entry(pattern.as_str().into()).or_default();
            *known = through.max(*known);
            return;
        }
        let shape = Shape::of(&pattern);
        let key = shape.key(pattern.levels());
        let (_, known) = self
            .wildcards
            .entry(shape)
            .or_default()
            .entry(key)
            .or_insert((pattern, 0));
        *known = through.max(*known);
    }

    /// Whether everything is removed here that `other` has removed.
    pub fn covers(&self, other: &Self) -> bool {
        let Erasures {
            round,
            forgotten_through,
            ..
        } = self.erasures;
        // A purge of topics that ends at or before `forgotten_through` counts as covered: `self` has erased and
        // forgotten it. That does not hold if `other` is in a later round, whose purges may be new to `self`.
        let forgotten_through = if round < other.erasures.round {
            0
        } else {
            forgotten_through
        };
        let mut both = self.clone();
        both.extend(
            other
                .purges()
                .filter(|purge| purge.pattern.is_none() || purge.through > forgotten_through),
        );
        both == *self && other.erasures.forgotten <= round
    }

    /// Purges that give this state.
    pub fn purges(&self) -> impl Iterator<Item = Purge> {
        let all = (self.through > 0).then_some(Purge::all_through(self.through));
        let single = self.single.iter().map(Purge::between);
        let topics = self.topics.iter();
        let topics = topics.filter_map(|(topic, through)| Some((Pattern::new(topic).ok()?, *through)));
        let patterns = topics.chain(self.wildcards().cloned()).map(|(pattern, through)| Purge {
            pattern: Some(pattern),
            from: None,
            through,
        });
        all.into_iter().chain(single).chain(patterns)
    }
}

impl Extend<Purge> for Removed {
    fn extend<T: IntoIterator<Item = Purge>>(&mut self, purges: T) {
        purges.into_iter().for_each(|purge| self.add(purge));
    }
}

/// There are too many purges of single topics or patterns.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "nothing was purged: the stream remembers {MAX_PURGES} purged topics, or as many ranges of single messages, which is \
     the limit. It forgets topics once all its copies have erased them; or purge all \
     topics up to a number"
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

    fn of_customers(count: usize) -> Removed {
        let mut removed = Removed::default();
        removed.extend((1..=count as u64).map(|nth| purge(&format!("customers:{nth}:*"), nth)));
        removed
    }

    #[test]
    fn the_number_of_purges_is_limited_until_everything_before_is_purged() {
        let mut removed = of_customers(MAX_PURGES);
        assert!(removed.has("customers:70:orders", 70) && !removed.has("customers:70:orders", 71));
        assert_eq!(removed.check(&purge("b:*", 9)), Err(TooManyPurges));
        assert_eq!(removed.check(&purge("", 9)), Ok(()));
        removed.add(purge("", MAX_PURGES as u64));
        assert_eq!(removed.check(&purge("b:*", 9)), Ok(()));
        assert_eq!(removed.purges().count(), 1);
    }

    #[test]
    fn at_the_limit_of_ranges_messages_next_to_removed_ones_can_be_removed() {
        let single = |number| Purge::between((number, number));
        let last = 2 * MAX_PURGES as u64;
        let mut removed = Removed::default();
        removed.extend((2..=last).step_by(2).map(single));
        assert_eq!(removed.check(&single(last + 2)), Err(TooManyPurges));
        for number in [1, 3, last + 1] {
            assert_eq!(removed.check(&single(number)), Ok(()));
        }
    }

    #[test]
    fn only_purges_that_are_erased_are_forgotten() {
        let mut erased = of_customers(FORGOTTEN_FROM);
        erased.extend([purge("a", 5), purge("b", 5), Purge::between((7, 8))]);
        erased.erasures.round = 3;
        assert!(erased.has_many(0) && !erased.has_many(80_000));
        let (mut removed, later) = (erased.clone(), [purge("a", 2_000), purge("customers:1:*", 2_001)]);
        removed.extend(later.clone());
        removed.forget(&erased);
        let left: Vec<_> = removed.purges().collect();
        assert_eq!(left, [&[Purge::between((7, 8))], &later[..]].concat());
        assert_eq!((removed.erasures.forgotten, removed.purged_among(&[])), (3, 2_001));

        assert!(
            removed.covers(&erased),
            "a copy that has not forgotten them has nothing more"
        );
        erased.add(purge("c", 5));
        erased.erasures.round = 4;
        assert!(!removed.covers(&erased));
        assert!(!Removed::default().covers(&removed));
    }

    proptest! {
        #[test]
        fn a_message_is_removed_if_any_purge_names_it(
            purges in prop::collection::vec((prop::sample::select(vec!["", "a", "a:b", "a:*", "+:b", "*", "a:+", "*:b", "a:b:*", "c:+"]), 0..9u64), 0..12),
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
