//! Decides which messages a queue removes: those that some work group has done, and that no work group still needs.
//!
//! A message that stays is not remembered. The group that needs it names it again when it is done with it, or leaves it
//! out. So memory does not grow with the distance between a fast group and a slow one.

use bellwether_message::Pattern;
use bellwether_streams::Ranges;

/// Maximum distance between the first and the last number that are decided together. It bounds the memory of a decision,
/// and the time between the decision and the removal.
const WINDOW: u64 = 4_096;
/// Messages whose topics are needed are read together if up to this many others lie between them.
const MAX_SKIPPED: u64 = 32;

/// Messages of a queue that may have become removable.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Candidates {
    /// A group has done them.
    pub(crate) done: Ranges,
    /// A group no longer needs them. Whether any group has done them is not known.
    pub(crate) released: Ranges,
}

impl Candidates {
    pub(crate) fn add(&mut self, other: &Self) {
        self.done.extend(other.done.iter());
        self.released.extend(other.released.iter());
    }

    /// The candidates among the next numbers after `after`, with the first and the last of these numbers.
    pub(crate) fn window_after(&self, after: u64) -> Option<(Self, (u64, u64))> {
        let next = |ranges: &Ranges| ranges.within(after + 1, u64::MAX).next().map(|(first, _)| first);
        let first = next(&self.done).into_iter().chain(next(&self.released)).min()?;
        let last = self.done.last().max(self.released.last()).min(first + WINDOW - 1);
        let window = Self {
            done: self.done.within(first, last).collect(),
            released: self.released.within(first, last).collect(),
        };
        Some((window, (first, last)))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.done.is_empty() && self.released.is_empty()
    }
}

/// What one group knows about some consecutive numbers of its queue.
#[derive(Debug, Clone, Default)]
pub(crate) struct Claim {
    /// The topics of the group; empty for all.
    pub(crate) patterns: Vec<Pattern>,
    /// The group needs the messages on its topics among these numbers.
    pub(crate) open: Ranges,
    /// The group has done the messages on its topics among these numbers.
    pub(crate) worked: Ranges,
    /// Messages that stay for the group's dead letters, whatever their topics.
    pub(crate) dead: Ranges,
}

impl Claim {
    fn has_all_topics(&self) -> bool {
        self.patterns.is_empty()
    }

    fn has_topic(&self, topic: &str) -> bool {
        self.has_all_topics() || self.patterns.iter().any(|pattern| pattern.matches(topic))
    }
}

/// Finds the removable messages among candidates. Numbers alone decide, except where a group has patterns and may need a
/// message, or is the only one that may have done it. Then the caller reads the topic.
#[derive(Debug)]
pub(crate) struct Decision {
    claims: Vec<Claim>,
    /// Messages that are done, whatever their topics.
    done: Ranges,
    /// Candidates whose topics decide.
    undecided: Ranges,
    removable: Ranges,
}

impl Decision {
    /// `claims` has one entry for each group of the queue.
    pub(crate) fn new(candidates: &Candidates, mut claims: Vec<Claim>) -> Self {
        // The search for a group that needs a message ends at the first one, so the groups that are behind come first.
        claims.sort_by_key(|claim| claim.open.is_empty());
        let mut done = candidates.done.clone();
        let mut maybe_done = Ranges::default();
        let mut needed = Ranges::default();
        let mut maybe_needed = Ranges::default();
        for claim in &claims {
            needed.extend(claim.dead.iter());
            if claim.has_all_topics() {
                done.extend(claim.worked.iter());
                needed.extend(claim.open.iter());
            } else {
                maybe_done.extend(claim.worked.iter());
                maybe_needed.extend(claim.open.iter());
            }
        }
        maybe_done.extend(done.iter());
        let all = candidates.done.iter().chain(candidates.released.iter()).collect();
        let possible = without(&among(&all, &maybe_done), &needed);
        let removable = without(&among(&possible, &done), &maybe_needed);
        Self {
            claims,
            done,
            undecided: without(&possible, &removable),
            removable,
        }
    }

    /// The first and the last number of the next messages after `after` whose topics are needed.
    pub(crate) fn to_read(&self, after: u64) -> Option<(u64, u64)> {
        let mut ranges = self.undecided.within(after + 1, u64::MAX);
        let (first, mut last) = ranges.next()?;
        for (next, end) in ranges {
            if next - last - 1 > MAX_SKIPPED {
                break;
            }
            last = end;
        }
        Some((first, last))
    }

    /// Takes the topic of a message that was read.
    pub(crate) fn on_topic(&mut self, number: u64, topic: &str) {
        if !self.undecided.contains(number) {
            return;
        }
        let needs = |claim: &Claim| claim.open.contains(number) && claim.has_topic(topic);
        let has_done = |claim: &Claim| claim.worked.contains(number) && claim.has_topic(topic);
        let is_done = self.done.contains(number) || self.claims.iter().any(has_done);
        if is_done && !self.claims.iter().any(needs) {
            self.removable.insert(number, number);
        }
    }

    /// The messages to remove. Those whose topics were needed and not given stay.
    pub(crate) fn into_removable(self) -> Ranges {
        self.removable
    }
}

fn among(numbers: &Ranges, others: &Ranges) -> Ranges {
    let parts = numbers.iter().flat_map(|(first, last)| others.within(first, last));
    parts.collect()
}

fn without(numbers: &Ranges, others: &Ranges) -> Ranges {
    let parts = numbers.iter().flat_map(|(first, last)| others.missing(first, last));
    parts.collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const LAST: u64 = 12;

    fn ranges(first: u64, last: u64) -> Ranges {
        [(first, last)].into_iter().collect()
    }

    fn numbers() -> impl Strategy<Value = Ranges> {
        let numbers = prop::collection::vec(1..=LAST, 0..8);
        numbers.prop_map(|numbers| numbers.into_iter().map(|number| (number, number)).collect())
    }

    fn claim() -> impl Strategy<Value = Claim> {
        let patterns = prop::collection::vec("[abc]", 0..3);
        (patterns, numbers(), numbers(), 1..4 * LAST).prop_map(|(patterns, open, worked, dead)| Claim {
            patterns: patterns.iter().map(|text| Pattern::new(text).unwrap()).collect(),
            worked: without(&worked, &open),
            open,
            dead: ranges(dead, dead),
        })
    }

    proptest! {
        #[test]
        fn a_candidate_is_removed_if_some_group_has_done_it_and_none_needs_it(
            topics in prop::collection::vec("[abc]", LAST as usize),
            done in numbers(),
            released in numbers(),
            claims in prop::collection::vec(claim(), 0..4),
        ) {
            let topic = |number: u64| topics[number as usize - 1].as_str();
            let candidates = Candidates { done, released };
            let mut decision = Decision::new(&candidates, claims.clone());
            let mut after = 0;
            while let Some((first, last)) = decision.to_read(after) {
                (first..=last).for_each(|number| decision.on_topic(number, topic(number)));
                after = last;
            }
            let removable = decision.into_removable();
            for number in 1..=LAST {
                let matching = || claims.iter().filter(|claim| claim.has_topic(topic(number)));
                let was_worked = matching().any(|claim| claim.worked.contains(number));
                let is_done = candidates.done.contains(number) || (candidates.released.contains(number) && was_worked);
                let is_open = matching().any(|claim| claim.open.contains(number));
                let is_dead = claims.iter().any(|claim| claim.dead.contains(number));
                prop_assert_eq!(removable.contains(number), is_done && !is_open && !is_dead, "{}", number);
            }
        }
    }

    #[test]
    fn no_message_is_read_for_a_single_group_or_for_groups_without_patterns() {
        let candidates = Candidates {
            done: ranges(1, 10),
            ..Candidates::default()
        };
        let single = Claim {
            patterns: vec![Pattern::new("a").unwrap()],
            worked: ranges(1, 10),
            ..Claim::default()
        };
        let slow = Claim {
            open: ranges(4, 10),
            ..Claim::default()
        };
        for (claims, last) in [(vec![single.clone()], 10), (vec![single, slow], 3)] {
            let decision = Decision::new(&candidates, claims);
            assert_eq!(decision.to_read(0), None);
            assert_eq!(decision.into_removable(), ranges(1, last));
        }
    }

    #[test]
    fn windows_are_bounded_and_skip_the_numbers_between_candidates() {
        let far = 1_000_000_000;
        let candidates = Candidates {
            done: ranges(far, far),
            released: ranges(3, WINDOW + 10),
        };
        let mut after = 0;
        let mut windows = 0;
        let mut all = Candidates::default();
        while let Some((window, (first, last))) = candidates.window_after(after) {
            assert!(last - first < WINDOW);
            all.add(&window);
            after = last;
            windows += 1;
        }
        assert_eq!(windows, 3);
        assert_eq!(all, candidates);
    }
}
