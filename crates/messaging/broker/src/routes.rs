//! Routes: which groups and queue groups receive a topic, with a count of messages per topic.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use bellwether_message::Pattern;
use bellwether_message::planted::{Planted, is_planted};
use foldhash::fast::RandomState;

use crate::matcher::Matcher;
use crate::pattern_group::PatternGroup;

/// Maximum number of topics kept. When full, all are dropped: their routes are looked up again and their counts restart
/// from zero.
const MAX_TOPICS: usize = 131_072;

/// Routes and message counts of one instance, by topic.
#[derive(Debug, Default)]
pub(crate) struct Routes {
    groups: Matcher<Arc<PatternGroup>>,
    queue_groups: Matcher<Pattern>,
    /// Ids of the taps, each with the version that has added the pattern.
    taps: Matcher<(usize, u64)>,
    /// Ids of the [watches of topics](crate::TopicWatch).
    watches: Matcher<u64>,
    /// Ids of the [spools](crate::Spools).
    spools: Matcher<u64>,
    /// The sets of watches and of spools in the known routes. Topics share them: there may be a thousand that match all topics.
    id_sets: HashSet<Arc<[u64]>, RandomState>,
    /// Index of each topic in `topics`.
    by_name: HashMap<Box<[u8]>, usize, RandomState>,
    topics: Vec<Topic>,
    /// Indices of the `topics` whose routes are known.
    cached: Vec<usize>,
}

/// Route and message count of one topic.
#[derive(Debug, Default)]
struct Topic {
    /// `None` until the matcher has looked it up.
    route: Option<Route>,
    messages: u64,
}

/// A topic with the index of its entry, so that a run of messages hashes it once. Valid until another topic is looked up,
/// which may drop all entries.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FoundTopic<'a> {
    topic: &'a [u8],
    index: usize,
}

/// Receivers of the messages of one topic.
#[derive(Debug, Default)]
pub(crate) struct Route {
    /// Each of these groups gets every message.
    pub(crate) groups: Vec<Arc<PatternGroup>>,
    /// One member of each of these queue groups gets each message.
    pub(crate) queue_groups: Vec<Pattern>,
    /// Ids of the taps that get every message.
    pub(crate) taps: Vec<usize>,
    /// The watches to notify, if there are any.
    pub(crate) watches: Option<Arc<[u64]>>,
    /// The spools that take each message, if there are any.
    pub(crate) spools: Option<Arc<[u64]>>,
}

/// Number of messages on one topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicCount {
    /// Name of the topic.
    pub topic: String,
    /// Messages published here or received from peers.
    pub messages: u64,
}

impl Routes {
    /// Adds a group that gets every message on the topics that match its patterns.
    pub(crate) fn add_group(&mut self, group: &Arc<PatternGroup>) {
        let routed = match is_planted(Planted::SecondPatternForgotten) {
            true => 1,
            false => group.patterns.len(),
        };
        for pattern in group.patterns.iter().take(routed) {
            self.groups.insert(pattern, group.clone());
        }
        self.invalidate();
    }

    /// Removes a group: messages on its topics no longer go to it.
    pub(crate) fn remove_group(&mut self, group: &Arc<PatternGroup>) {
        for pattern in &group.patterns {
            self.groups.retain(pattern, |known| !Arc::ptr_eq(known, group));
        }
        self.invalidate();
    }

    /// Adds a queue group, of which one member gets each message that matches.
    pub(crate) fn add_queue_group(&mut self, pattern: &Pattern) {
        self.queue_groups.insert(pattern, pattern.clone());
        self.invalidate();
    }

    pub(crate) fn remove_queue_group(&mut self, pattern: &Pattern) {
        self.queue_groups.retain(pattern, |known| known != pattern);
        self.invalidate();
    }

    pub(crate) fn add_tap(&mut self, pattern: &Pattern, tap: (usize, u64)) {
        self.taps.insert(pattern, tap);
        self.invalidate();
    }

    pub(crate) fn remove_tap(&mut self, pattern: &Pattern, tap: (usize, u64)) {
        self.taps.retain(pattern, |known| *known != tap);
        self.invalidate();
    }

    /// Adds a watch of the topics that match these patterns.
    pub(crate) fn add_watch(&mut self, patterns: &[Pattern], id: u64) {
        patterns.iter().for_each(|pattern| self.watches.insert(pattern, id));
        self.invalidate();
    }

    pub(crate) fn remove_watch(&mut self, patterns: &[Pattern], id: u64) {
        for pattern in patterns {
            self.watches.retain(pattern, |known| *known != id);
        }
        self.invalidate();
    }

    /// Adds a spool for the topics that match these patterns.
    pub(crate) fn add_spool(&mut self, patterns: &[Pattern], id: u64) {
        patterns.iter().for_each(|pattern| self.spools.insert(pattern, id));
        self.invalidate();
    }

    pub(crate) fn remove_spool(&mut self, patterns: &[Pattern], id: u64) {
        for pattern in patterns {
            self.spools.retain(pattern, |known| *known != id);
        }
        self.invalidate();
    }

    /// Whether a subscription, or a queue group of any node, matches a topic by a pattern that `is_meant` accepts.
    pub(crate) fn has_pattern_for(&self, topic: &str, is_meant: &dyn Fn(&Pattern) -> bool) -> bool {
        let mut is_found = false;
        self.groups.for_each_match(topic, |group| {
            let mut patterns = group.patterns.iter();
            is_found = is_found || patterns.any(|pattern| is_meant(pattern) && pattern.matches(topic));
        });
        self.queue_groups
            .for_each_match(topic, |pattern| is_found = is_found || is_meant(pattern));
        is_found
    }

    /// Returns the route of `topic` and adds `messages` to its counter.
    #[inline]
    pub(crate) fn lookup(&mut self, topic: &[u8], messages: usize) -> &Route {
        let found = self.find(topic);
        self.route(found, messages)
    }

    /// Finds the entry of a topic, or adds one.
    #[inline]
    pub(crate) fn find<'a>(&mut self, topic: &'a [u8]) -> FoundTopic<'a> {
        let index = match self.by_name.get(topic) {
            Some(index) => *index,
            None => self.add_topic(topic),
        };
        FoundTopic { topic, index }
    }

    fn add_topic(&mut self, topic: &[u8]) -> usize {
        if self.topics.len() >= MAX_TOPICS {
            (self.by_name, self.topics, self.cached) = Default::default();
            self.id_sets.clear();
        }
        self.by_name.insert(topic.into(), self.topics.len());
        self.topics.push(Topic::default());
        self.topics.len() - 1
    }

    /// Returns the present route of a topic that was [found](Self::find), and adds `messages` to its counter.
    #[inline]
    pub(crate) fn route(&mut self, FoundTopic { topic, index }: FoundTopic<'_>, messages: usize) -> &Route {
        let Some(entry) = self.topics.get_mut(index) else {
            return &NO_RECEIVERS;
        };
        entry.messages = entry.messages.saturating_add(messages as u64);
        entry.route.get_or_insert_with(|| {
            self.cached.push(index);
            Route {
                watches: ids_of(topic, &self.watches, &mut self.id_sets),
                spools: ids_of(topic, &self.spools, &mut self.id_sets),
                ..Route::of(topic, &self.groups, &self.queue_groups, &self.taps)
            }
        })
    }

    /// Drops the known routes, because a group or a watch was added or removed. The counts stay.
    fn invalidate(&mut self) {
        self.id_sets.clear();
        for index in self.cached.drain(..) {
            if let Some(topic) = self.topics.get_mut(index) {
                topic.route = None;
            }
        }
    }

    /// Returns the `limit` topics with the highest counts, in descending order. Scans all topics.
    pub(crate) fn busiest(&self, limit: usize) -> Vec<TopicCount> {
        let names = self.by_name.iter();
        let counted = names.filter_map(|(name, index)| Some((self.topics.get(*index)?.messages, &**name)));
        let mut busiest: Vec<_> = counted.filter(|(messages, _)| *messages > 0).collect();
        let order = |one: &(u64, &[u8]), other: &(u64, &[u8])| other.0.cmp(&one.0).then(one.1.cmp(other.1));
        if busiest.len() > limit {
            busiest.select_nth_unstable_by(limit, order);
            busiest.truncate(limit);
        }
        busiest.sort_unstable_by(order);
        busiest
            .into_iter()
            .map(|(messages, name)| TopicCount {
                topic: String::from_utf8_lossy(name).into_owned(),
                messages,
            })
            .collect()
    }
}

static NO_RECEIVERS: Route = Route {
    groups: Vec::new(),
    queue_groups: Vec::new(),
    taps: Vec::new(),
    watches: None,
    spools: None,
};

impl Route {
    /// Whether messages on the topic have no receiver, not even one that is away.
    pub(crate) fn is_empty(&self) -> bool {
        self.groups.is_empty() && self.queue_groups.is_empty() && self.taps.is_empty()
    }

    fn of(
        topic: &[u8],
        groups: &Matcher<Arc<PatternGroup>>,
        queue_groups: &Matcher<Pattern>,
        taps: &Matcher<(usize, u64)>,
    ) -> Self {
        let mut route = Self::default();
        let topic = std::str::from_utf8(topic).unwrap_or_default();
        groups.for_each_match(topic, |group| route.groups.push(group.clone()));
        // A group with several matching patterns still gets the message once.
        route.groups.sort_by(|a, b| a.order().cmp(&b.order()));
        route.groups.dedup_by(|a, b| Arc::ptr_eq(a, b));
        queue_groups.for_each_match(topic, |pattern| route.queue_groups.push(pattern.clone()));
        taps.for_each_match(topic, |(tap, _)| route.taps.push(*tap));
        route.taps.sort_unstable();
        route.taps.dedup();
        route
    }
}

/// Returns the watches or spools that match a topic, from `sets` if another topic has the same.
fn ids_of(topic: &[u8], matcher: &Matcher<u64>, sets: &mut HashSet<Arc<[u64]>, RandomState>) -> Option<Arc<[u64]>> {
    let topic = std::str::from_utf8(topic).unwrap_or_default();
    let mut ids = Vec::new();
    matcher.for_each_match(topic, |id| ids.push(*id));
    if ids.is_empty() {
        return None;
    }
    // One with several matching patterns counts once.
    ids.sort_unstable();
    ids.dedup();
    if let Some(known) = sets.get(ids.as_slice()) {
        return Some(known.clone());
    }
    let set: Arc<[u64]> = ids.into();
    sets.insert(set.clone());
    Some(set)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_survive_an_invalidation_and_the_busiest_come_first() {
        let mut routes = Routes::default();
        for (topic, messages) in [("a", 2), ("b", 5), ("c", 0), ("a", 2), ("d", 4)] {
            routes.lookup(topic.as_bytes(), messages);
        }
        routes.invalidate();
        assert!(routes.topics.iter().all(|topic| topic.route.is_none()));
        routes.lookup(b"d", 1);
        let busiest = |limit| -> Vec<(String, u64)> {
            let counts = routes.busiest(limit).into_iter();
            counts.map(|count| (count.topic, count.messages)).collect()
        };
        assert_eq!(busiest(2), [("b".to_owned(), 5), ("d".to_owned(), 5)]);
        assert_eq!(busiest(9).len(), 3, "one of them has no messages");
        assert_eq!(busiest(0), []);
    }

    #[test]
    fn a_full_cache_starts_again() {
        let mut routes = Routes::default();
        for number in 0..MAX_TOPICS + 10 {
            routes.lookup(number.to_string().as_bytes(), 1);
        }
        assert_eq!((routes.topics.len(), routes.cached.len()), (10, 10));
    }
}
