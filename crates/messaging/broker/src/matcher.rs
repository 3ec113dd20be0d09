//! Finds the patterns that match a topic: a trie over levels.

use std::collections::HashMap;

use bellwether_message::{Pattern, Topic};
use foldhash::fast::RandomState;
use smallvec::SmallVec;

/// Values with patterns, searched by topic. A pattern can have several values.
///
/// A look-up visits only the branches that a topic can take (its own words and wildcards), so its cost does not grow
/// with the number of patterns.
#[derive(Debug)]
pub struct Matcher<T> {
    /// The values of a pattern that ends here. Most have one.
    here: SmallVec<[T; 1]>,
    /// `None` if no pattern has further levels. With a topic for each user, that holds for nearly all levels.
    below: Option<Box<Below<T>>>,
}

#[derive(Debug)]
struct Below<T> {
    /// The levels below each word.
    words: HashMap<SmallVec<[u8; 8]>, Matcher<T>, RandomState>,
    /// `+`, or `*` before the last level: matches exactly one level, whatever its name.
    any: Matcher<T>,
    /// The values of a pattern that ends with `*` after this level: they match everything below it.
    all: Vec<T>,
}

impl<T> Default for Matcher<T> {
    fn default() -> Self {
        let (here, below) = Default::default();
        Self { here, below }
    }
}

impl<T> Matcher<T> {
    /// Adds a value to the values of `pattern`. `a:*:b` and `a:+:b` are the same pattern.
    pub fn insert(&mut self, pattern: &Pattern, value: T) {
        let mut level = self;
        let mut levels = pattern.levels().peekable();
        while let Some(word) = levels.next() {
            let below = level.below.get_or_insert_with(|| {
                let (words, any, all) = Default::default();
                Box::new(Below { words, any, all })
            });
            level = match word {
                "*" if levels.peek().is_none() => return below.all.push(value),
                "*" | "+" => &mut below.any,
                word => below.words.entry(word.as_bytes().into()).or_default(),
            };
        }
        level.here.push(value);
    }

    /// Removes the values of `pattern` for which `keep` returns false, and the branches that only they needed.
    pub fn retain(&mut self, pattern: &Pattern, keep: impl FnMut(&T) -> bool) {
        self.retain_below(&pattern.levels().collect::<Vec<_>>(), keep);
    }

    /// Whether any pattern [receives](Pattern::receives) the messages on `topic`.
    pub fn matches(&self, topic: &str) -> bool {
        let mut matches = false;
        self.for_each_match(topic, |_| matches = true);
        matches
    }

    /// Calls `found` with the values of every pattern that [receives](Pattern::receives) the messages on `topic`, each
    /// once, in no particular order.
    pub fn for_each_match<'a>(&'a self, topic: &str, mut found: impl FnMut(&'a T)) {
        if !Topic::is_of_mesh(topic) {
            self.visit(Some(topic), &mut found);
        } else if let Some(level) = (self.below.as_ref()).and_then(|below| below.words.get(Topic::MESH.as_bytes())) {
            level.visit(topic.split_once(':').map(|(_, below)| below), &mut found);
        }
    }

    /// Calls `found` with the values at this level and below it. `topic` is the part of the topic that is still to be
    /// matched; `None` at its end. The depth of recursion is bounded by a topic's 16 levels.
    fn visit<'a>(&'a self, topic: Option<&str>, found: &mut impl FnMut(&'a T)) {
        let Some(topic) = topic else {
            self.here.iter().for_each(found);
            return;
        };
        let Some(below) = &self.below else { return };
        below.all.iter().for_each(&mut *found);
        // Levels are short, so `split_once` would spend most of its time on preparing the search.
        let (word, rest) = match topic.bytes().position(|byte| byte == b':') {
            Some(end) => (&topic[..end], Some(&topic[end + 1..])),
            None => (topic, None),
        };
        if let Some(level) = below.words.get(word.as_bytes()) {
            level.visit(rest, found);
        }
        if !below.any.is_empty() {
            below.any.visit(rest, found);
        }
    }

    fn retain_below(&mut self, levels: &[&str], keep: impl FnMut(&T) -> bool) {
        match (levels, &mut self.below) {
            ([], _) => retain(&mut self.here, keep),
            (_, None) => {}
            (["*"], Some(below)) => below.all.retain(keep),
            (["*" | "+", rest @ ..], Some(below)) => below.any.retain_below(rest, keep),
            ([word, rest @ ..], Some(below)) => {
                if let Some(level) = below.words.get_mut(word.as_bytes()) {
                    level.retain_below(rest, keep);
                    if level.is_empty() {
                        below.words.remove(word.as_bytes());
                    }
                }
            }
        }
        (self.below).take_if(|below| below.words.is_empty() && below.any.is_empty() && below.all.is_empty());
    }

    fn is_empty(&self) -> bool {
        self.here.is_empty() && self.below.is_none()
    }
}

/// Keeps the values for which `keep` holds. Faster than `SmallVec::retain` for a pattern that all clients have.
pub(crate) fn retain<T>(values: &mut SmallVec<[T; 1]>, keep: impl FnMut(&T) -> bool) {
    let mut kept = std::mem::take(values).into_vec();
    kept.retain(keep);
    *values = kept.into();
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn found(matcher: &Matcher<usize>, topic: &str) -> Vec<usize> {
        let mut all = Vec::new();
        matcher.for_each_match(topic, |id| all.push(*id));
        all.sort_unstable();
        all
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(1024))]

        #[test]
        fn the_trie_agrees_with_matching_each_pattern_alone(
            patterns in proptest::collection::vec("([$]bw:)?[ab*+](:[ab*+]){0,3}", 1..20),
            removed in proptest::collection::vec(any::<prop::sample::Index>(), 0..8),
            topics in proptest::collection::vec("([$]bw:)?[abc](:[abc]){0,4}", 1..10),
        ) {
            let patterns: Vec<Pattern> = patterns.iter().map(|text| Pattern::new(text).unwrap()).collect();
            let mut matcher = Matcher::default();
            for (id, pattern) in patterns.iter().enumerate() {
                matcher.insert(pattern, id);
            }
            let mut gone = Vec::new();
            for index in removed {
                matcher.retain(&patterns[index.index(patterns.len())], |id| {
                    gone.push(*id);
                    false
                });
            }
            for topic in &topics {
                let naive: Vec<usize> = (0..patterns.len())
                    .filter(|id| !gone.contains(id) && patterns[*id].receives(topic))
                    .collect();
                prop_assert_eq!(matcher.matches(topic), !naive.is_empty());
                prop_assert_eq!(found(&matcher, topic), naive, "topic {}", topic);
            }
            for pattern in &patterns {
                matcher.retain(pattern, |_| false);
            }
            prop_assert!(matcher.is_empty(), "nothing is left behind");
        }
    }
}
