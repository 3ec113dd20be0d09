//! Which published messages a purge has removed from their stream. The feeds of the nodes still have them, and replays leave them out.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use bellwether_message::{Envelope, Epoch, Instance, NodeId, Pattern, Place};
use serde::{Deserialize, Serialize};

use crate::rules::append::APPENDED_AS;
use crate::rules::{StreamId, StreamName};

/// What a purge takes out of the replays of the stream's topics.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Hiding {
    /// It only replaces messages by a newer one, as a limit does.
    Nothing,
    /// The messages that were appended to the stream.
    #[default]
    Appended,
    /// Also the messages that the stream has captured. Their publishers may know nothing of the stream, so this is only for
    /// administrators.
    All,
}

impl Hiding {
    /// What an explicit purge of a client hides.
    pub fn of_client(may_administer: bool) -> Self {
        if may_administer { Self::All } else { Self::Appended }
    }
}

/// For each node, the first and the last place of some messages in its feeds, as epochs and seqs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Spans(BTreeMap<NodeId, [(Epoch, u64); 2]>);

impl Spans {
    /// Widens the span of a node so that it has these places.
    pub(crate) fn add(&mut self, node: &NodeId, first: Place, last: Place) {
        let [first, last] = [first, last].map(|place| (place.epoch, place.seq));
        match self.0.get_mut(node) {
            Some(span) => *span = [span[0].min(first), span[1].max(last)],
            None => _ = self.0.insert(node.clone(), [first, last]),
        }
    }

    fn extend(&mut self, other: &Self) {
        for (node, span) in &other.0 {
            let [first, last] = span.map(|(epoch, seq)| Place { epoch, seq });
            self.add(node, first, last);
        }
    }

    fn has(&self, message: &Envelope) -> bool {
        let source = message.source();
        let span = self.0.get(&source.node);
        span.is_some_and(|[first, last]| (*first..=*last).contains(&(source.epoch, message.seq())))
    }

    fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// The messages of one purge in the feeds of the nodes. Nodes share and store it as this JSON.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Purged {
    pub(crate) instance: Instance,
    pub(crate) stream: StreamName,
    pub(crate) id: StreamId,
    /// The pattern of the purge.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) pattern: Option<Pattern>,
    /// The topics of the stream, since the pattern may be wider. Empty if that is a single topic.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) topics: Vec<Pattern>,
    /// The first and the last number in the stream.
    pub(crate) numbers: (u64, u64),
    /// Where its homes have published appended messages. Another stream of the same name has the same numbers at other places.
    pub(crate) appended: Spans,
    /// Where the captured messages are. A stream captures the messages of a node in their order, so none between them is left.
    #[serde(default, skip_serializing_if = "Spans::is_empty")]
    pub(crate) captured: Spans,
    /// Whether replays still have the captured messages, because the client was no administrator. The stream no longer has their ids, so
    /// the record keeps them for the purge of one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) shows_captured: bool,
}

impl Purged {
    /// Each purge has a key of its own, so the end of one record never overwrites a later one.
    pub(crate) fn key(&self) -> String {
        let (first, last) = self.numbers;
        let pattern = self.pattern.as_ref().map_or("", Pattern::as_str);
        let part = if self.shows_captured { "-appended" } else { "" };
        format!("purged/{}/{first}-{last}{part}/{pattern}", self.id)
    }

    /// Whether replays leave out a message that this purge [has removed](Purges::of).
    pub(crate) fn hides(&self, message: &Envelope) -> bool {
        !self.shows_captured || self.number_of(message).is_some()
    }

    fn has(&self, message: &Envelope) -> bool {
        let topic = message.topic();
        let is_of_purge = self.pattern.as_ref().is_none_or(|pattern| pattern.matches(topic));
        let is_of_stream = || self.topics.is_empty() || self.topics.iter().any(|own| own.receives(topic));
        if message.instance() != self.instance || !is_of_purge || !is_of_stream() {
            return false;
        }
        let (first, last) = self.numbers;
        match self.number_of(message) {
            Some(number) => (first..=last).contains(&number),
            None => self.captured.has(message),
        }
    }

    /// The number of a message that was appended to the stream. A program that forwards messages sends the header, too, but from another
    /// place. Its messages are captured like any other.
    fn number_of(&self, message: &Envelope) -> Option<u64> {
        let head = message.head();
        let (name, number) = head.headers().get(APPENDED_AS)?.split_once('/')?;
        let is_of_stream = name == self.stream.as_str() && self.appended.has(message);
        number.parse().ok().filter(|_| is_of_stream)
    }

    /// The nodes that have published its messages.
    pub(crate) fn writers(&self) -> impl Iterator<Item = &NodeId> {
        self.appended.0.keys().chain(self.captured.0.keys())
    }

    /// Patterns that match all its topics.
    fn patterns(&self) -> &[Pattern] {
        match self.topics.is_empty() {
            true => self.pattern.as_slice(),
            false => &self.topics,
        }
    }

    /// The levels with which all its topics begin: one text for each pattern.
    fn beginnings(&self) -> BTreeSet<String> {
        let patterns = match &self.pattern {
            Some(pattern) => std::slice::from_ref(pattern),
            None => &self.topics,
        };
        let beginning = |pattern: &Pattern| {
            let literal = pattern.levels().take_while(|level| !matches!(*level, "*" | "+"));
            Vec::from_iter(literal).join(":")
        };
        patterns.iter().map(beginning).collect()
    }

    /// Whether both are of the same topics of one stream, from its first message on.
    fn continues(&self, other: &Self) -> bool {
        let are_from_first = self.numbers.0 == 1 && other.numbers.0 == 1;
        let are_alike = self.id == other.id && self.shows_captured == other.shows_captured;
        are_from_first && are_alike && self.pattern == other.pattern && self.topics == other.topics
    }
}

/// All purges whose messages a feed may still have.
#[derive(Debug, Default)]
pub(crate) struct Purges {
    by_key: BTreeMap<String, Arc<Purged>>,
    by_beginning: HashMap<String, Vec<Arc<Purged>>>,
}

impl Purges {
    pub(crate) fn len(&self) -> usize {
        self.by_key.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.by_key.is_empty()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&String, &Arc<Purged>)> {
        self.by_key.iter()
    }

    /// Sets or removes the purge with a key.
    pub(crate) fn set(&mut self, key: &str, purged: Option<Arc<Purged>>) {
        if let Some(earlier) = self.by_key.remove(key) {
            for beginning in earlier.beginnings() {
                let Some(listed) = self.by_beginning.get_mut(&beginning) else {
                    continue;
                };
                listed.retain(|other| !Arc::ptr_eq(other, &earlier));
                if listed.is_empty() {
                    self.by_beginning.remove(&beginning);
                }
            }
        }
        let Some(purged) = purged else { return };
        for beginning in purged.beginnings() {
            self.by_beginning.entry(beginning).or_default().push(purged.clone());
        }
        self.by_key.insert(key.to_owned(), purged);
    }

    /// The purges that have removed a message. A purge may be returned twice.
    pub(crate) fn of<'a>(&'a self, message: &'a Envelope) -> impl Iterator<Item = &'a Arc<Purged>> {
        let topic = message.topic();
        let ends = topic.match_indices(':').map(|(at, _)| at).chain([0, topic.len()]);
        let candidates = ends.filter_map(move |end| self.by_beginning.get(topic.get(..end)?));
        candidates.flatten().filter(move |purged| purged.has(message))
    }

    /// Adds to a new purge the earlier ones that it continues, and returns their keys. So regular purges of a stream have one record.
    pub(crate) fn absorb_into(&self, new: &mut Purged) -> Vec<String> {
        let beginning = new.beginnings().pop_first().unwrap_or_default();
        let mut absorbed = Vec::new();
        for earlier in self.by_beginning.get(&beginning).into_iter().flatten() {
            // Only a wider range of numbers can have the wider spans.
            if new.continues(earlier) && earlier.numbers.1 <= new.numbers.1 {
                new.appended.extend(&earlier.appended);
                new.captured.extend(&earlier.captured);
                absorbed.push(earlier.key());
            }
        }
        absorbed.retain(|key| *key != new.key());
        absorbed
    }

    /// The earlier purges of single topics that show their captured messages, although an administrator's `new` purge covers them.
    pub(crate) fn shown_within(&self, new: &Purged) -> Vec<Arc<Purged>> {
        let covers = |topic: &Pattern| {
            new.pattern
                .as_ref()
                .is_none_or(|pattern| pattern.matches(topic.as_str()))
        };
        let is_covered = |earlier: &&Arc<Purged>| {
            let has_numbers = new.numbers.0 <= earlier.numbers.0 && earlier.numbers.1 <= new.numbers.1;
            earlier.shows_captured
                && earlier.id == new.id
                && has_numbers
                && earlier.pattern.as_ref().is_some_and(covers)
        };
        Vec::from_iter(self.by_key.values().filter(is_covered).cloned())
    }

    /// Patterns that match the topics of all purges in an instance. They are widened until there are at most `most`, if their first
    /// levels allow that.
    pub(crate) fn patterns(&self, instance: Instance, most: usize) -> Vec<Pattern> {
        let of_instance = self.by_key.values().filter(|purged| purged.instance == instance);
        let mut patterns = BTreeSet::from_iter(of_instance.flat_map(|purged| purged.patterns()).cloned());
        let mut depth = patterns
            .iter()
            .map(|pattern| pattern.levels().count())
            .max()
            .unwrap_or(0);
        while patterns.len() > most && depth > 1 {
            depth -= 1;
            patterns = patterns.into_iter().map(|pattern| widened(pattern, depth)).collect();
        }
        Vec::from_iter(patterns)
    }
}

/// A pattern with one wildcard in place of all levels after the first `depth`.
fn widened(pattern: Pattern, depth: usize) -> Pattern {
    if pattern.levels().count() <= depth {
        return pattern;
    }
    let levels = Vec::from_iter(pattern.levels().take(depth).chain(["*"]));
    Pattern::new(&levels.join(":")).unwrap_or(pattern)
}

#[cfg(test)]
mod tests;
