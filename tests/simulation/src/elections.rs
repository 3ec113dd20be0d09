//! A model check of the elections of a stream: a breadth-first search through every order of the steps, within bounds.
//!
//! A candidate takes the steps of the real one (`candidate.rs`), and all other decisions are those of the real rules
//! (`rules.rs`). The steps of homes and holders (`steps.rs`) follow the tasks of `bellwether_streams`, one write to a disk at
//! a time. Any node may stand at any time, and any step may never happen, which covers lost packets, partitions, suspended
//! nodes and wrong clocks.

mod candidate;
mod rules;
mod state;
mod steps;

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::fmt;
use std::hash::{BuildHasher, BuildHasherDefault, Hasher};
use std::str::FromStr;

use self::rules::Rules;
use self::state::{MAX_GROUPS, MAX_NODES, State};

/// How much may happen after `a` has become the home of an empty stream, whose other voters are `b` and `c`. Written as
/// `elections=2,groups=1`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Bounds {
    /// Nodes beside the three voters.
    spares: u8,
    /// Times that a node stands.
    elections: u8,
    /// Groups of messages that are written.
    groups: u8,
    /// Power failures.
    crashes: u8,
    /// Disks that are emptied.
    emptied: u8,
    /// Logs that lose their last group, although it was synced.
    damaged: u8,
    /// Changes of the voters.
    changes: u8,
    /// Reads at a home that lacks what was answered.
    reads: u8,
    /// Purges of the first group. Files are then rewritten without it, and the purge is forgotten.
    purges: u8,
}

impl FromStr for Bounds {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut bounds = Self::default();
        for part in text.split(',') {
            let (name, number) = part.split_once('=').unwrap_or((part, ""));
            let (bound, max) = match name {
                "spares" => (&mut bounds.spares, MAX_NODES - 3),
                "elections" => (&mut bounds.elections, 6),
                "groups" => (&mut bounds.groups, MAX_GROUPS),
                "crashes" => (&mut bounds.crashes, 6),
                "emptied" => (&mut bounds.emptied, 6),
                "damaged" => (&mut bounds.damaged, 6),
                "changes" => (&mut bounds.changes, 6),
                "reads" => (&mut bounds.reads, 6),
                "purges" => (&mut bounds.purges, 6),
                _ => {
                    let known = "spares, elections, groups, crashes, emptied, damaged, changes, reads or purges";
                    return Err(format!("`{name}` is no bound: name {known}"));
                }
            };
            let number = number.parse().ok().filter(|number| usize::from(*number) <= max);
            *bound = number.ok_or_else(|| format!("`{part}` needs a number up to {max}, as in `{name}=1`"))?;
        }
        Ok(bounds)
    }
}

/// A shortest way to a state that breaks an invariant.
#[derive(Debug)]
pub struct Counterexample {
    /// What is wrong in the end.
    pub violation: &'static str,
    /// The steps that lead there.
    pub steps: Vec<String>,
}

impl fmt::Display for Counterexample {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, after: {}", self.violation, self.steps.join("; "))
    }
}

impl Bounds {
    /// Visits every state within these bounds, and returns their number.
    ///
    /// # Errors
    /// A state breaks an invariant.
    pub fn check(self) -> Result<usize, Counterexample> {
        let (mut rules, first) = (Rules::new(), State::first(self));
        // Only fingerprints are kept. Among 100 million states, two have the same one in 1 of 3,000 searches.
        let mut parents: Map<u64, u64> = Map::default();
        parents.insert(fingerprint(&first), 0);
        let (mut level, mut successors) = (vec![first], Vec::new());
        while !level.is_empty() {
            for state in std::mem::take(&mut level) {
                let parent = fingerprint(&state);
                state.successors(&mut rules, &mut successors);
                for (_, next) in successors.drain(..) {
                    let Entry::Vacant(entry) = parents.entry(fingerprint(&next)) else {
                        continue;
                    };
                    entry.insert(parent);
                    if let Some(violation) = next.violation() {
                        let steps = way_to(&next, first, &parents, &mut rules);
                        return Err(Counterexample { violation, steps });
                    }
                    level.push(next);
                }
            }
        }
        Ok(parents.len())
    }
}

fn way_to(last: &State, mut state: State, parents: &Map<u64, u64>, rules: &mut Rules) -> Vec<String> {
    let parent = |child: &u64| parents.get(child).copied().filter(|parent| *parent != 0);
    let way: Vec<u64> = std::iter::successors(Some(fingerprint(last)), parent).collect();
    let steps = way.iter().rev().skip(1).map_while(|wanted| {
        let mut successors = Vec::new();
        state.successors(rules, &mut successors);
        let (step, next) = successors.iter().find(|(_, next)| fingerprint(next) == *wanted)?;
        state = *next;
        Some(step.to_string())
    });
    steps.collect()
}

type Map<K, V> = HashMap<K, V, BuildHasherDefault<Mixer>>;

fn fingerprint(state: &State) -> u64 {
    BuildHasherDefault::<Mixer>::default().hash_one(state)
}

/// Hashes many single bytes several times as fast as the hasher of the standard library.
#[derive(Debug, Default)]
struct Mixer(u64);

impl Hasher for Mixer {
    fn write(&mut self, bytes: &[u8]) {
        for chunk in bytes.chunks(8) {
            self.write_u64(chunk.iter().fold(0, |word, byte| word << 8 | u64::from(*byte)));
        }
    }

    fn write_u8(&mut self, byte: u8) {
        self.write_u64(byte.into());
    }

    fn write_usize(&mut self, word: usize) {
        self.write_u64(word as u64);
    }

    fn write_u64(&mut self, word: u64) {
        let mixed = (self.0 ^ word).wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        self.0 = mixed ^ mixed >> 32;
    }

    fn finish(&self) -> u64 {
        self.0
    }
}
