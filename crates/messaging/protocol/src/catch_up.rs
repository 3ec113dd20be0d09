//! Catching up: fetches what [waiting](Waiting) pattern groups have missed of one node, and reports what cannot be fetched.
//!
//! The node first tells its [`History`]. From that, each group finds where the node was when the group began. Then one
//! series of [replays](crate::replay), epoch by epoch, serves all groups.

mod reader;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bellwether_broker::matcher::Matcher;
use bellwether_broker::{Broker, Delivery, FeedEnd, Moment, Timeline, Waiting};
use bellwether_message::{Epoch, Instance, Pattern, Place, Timestamp};
use serde::{Deserialize, Serialize};

use self::reader::Reader;
use crate::replay::ReplayStart;

/// Maximum number of queue groups in a question. Further ones get a gap for all that they may have missed.
const MAX_QUEUE_GROUPS: usize = 64;

/// The question for a [`History`]. It is sent as JSON.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Question {
    instance: Instance,
    /// The patterns of the queue groups that wait.
    queue_groups: BTreeSet<String>,
}

impl Question {
    /// The question for groups that wait in an instance.
    pub fn new(instance: Instance, waiting: &[Waiting]) -> Self {
        let patterns = waiting.iter().flat_map(|waiting| &waiting.patterns);
        let queues: BTreeSet<&Pattern> = patterns.filter(|pattern| pattern.queue().is_some()).collect();
        let queue_groups = queues
            .iter()
            .take(MAX_QUEUE_GROUPS)
            .map(|pattern| pattern.as_str().to_owned());
        Self {
            instance,
            queue_groups: queue_groups.collect(),
        }
    }
}

/// What a node knows about its own past in one instance. It is sent as JSON.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct History {
    /// The present epoch.
    pub epoch: Epoch,
    /// The earlier epochs that it remembers, the oldest first.
    pub earlier: Vec<Epoch>,
    /// The ends of its earlier feeds, as far as it knows them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ends: Vec<(Epoch, FeedEnd)>,
    /// Earlier epochs whose messages the present one has taken over. They are not among `earlier`.
    pub continued: Vec<Epoch>,
    /// Those of `earlier` that have stopped cleanly with a clock that was never set, each with the time of that stop.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steady: Vec<(Epoch, i64)>,
    /// Those of `earlier` that have used seqs twice. They may have had messages even if its disk has none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub spoilt: Vec<Epoch>,
    /// Whether it may have messages of earlier epochs on disk.
    pub is_stored: bool,
    /// Whether these are only the messages that a clean stop has kept of an instance in memory. Only 0.9.0 says so.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_kept: bool,
    /// Whether it has the instance on disk, lacks no files, and has none of the last of the `earlier` epochs.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_last_empty: bool,
    /// The timeline of its present feed, up to the moment of the answer.
    pub timeline: Timeline,
    /// For each queue group of the question: the last seq that may have matched while the group had no member.
    pub unchosen: BTreeMap<String, u64>,
}

impl History {
    /// The history of the node of a broker at `now`, by the clock of its ticks.
    pub fn of(broker: &Broker, question: &Question, now: Duration) -> Self {
        let instance = question.instance;
        let unchosen = question.queue_groups.iter().take(MAX_QUEUE_GROUPS);
        let unchosen =
            unchosen.filter_map(|text| Some((text.clone(), broker.last_unchosen(instance, &Pattern::new(text).ok()?))));
        let (continued, earlier): (_, Vec<_>) = broker.earlier_epochs().partition(|epoch| broker.has_continued(*epoch));
        let store = (broker.store(instance)).filter(|store| !store.may_get_more() && !store.is_returning());
        let is_last_empty = store.zip(earlier.last()).is_some_and(|(store, last)| {
            // Opening reads nothing yet.
            store.open(*last, 1).is_none_or(|feed| feed.source().epoch > *last)
                && !broker.spoilt_epochs().contains(last)
        });
        Self {
            epoch: broker.source().epoch,
            earlier,
            ends: broker.earlier_ends(instance).collect(),
            continued,
            steady: broker.steady_epochs(),
            spoilt: broker.spoilt_epochs(),
            is_stored: broker.store(instance).is_some(),
            is_kept: false,
            is_last_empty,
            timeline: broker.timeline(instance, now),
            unchosen: unchosen.collect(),
        }
    }

    /// Whether the node has the instance on disk.
    pub fn is_on_disk(&self) -> bool {
        self.is_stored && !self.is_kept
    }

    /// The end of an earlier feed, if the node knows it.
    pub fn end_of(&self, epoch: Epoch) -> Option<FeedEnd> {
        self.ends.iter().find(|(ended, _)| *ended == epoch).map(|(_, end)| *end)
    }
}

/// A part of the answer to a [request](CatchUp::request).
#[derive(Debug)]
pub struct Fetched {
    /// The epoch of the feed.
    pub epoch: Epoch,
    /// Its next messages and gaps.
    pub deliveries: VecDeque<Delivery>,
    /// The last seq that is accounted for; `None` while the feed has not advanced.
    pub seen: Option<u64>,
    /// Whether the answer ends here.
    pub is_last: bool,
    /// In the last part: whether the feed may have had more messages.
    pub is_cut: bool,
}

/// The catch-up of pattern groups that need the same replays.
#[derive(Debug)]
pub struct CatchUp {
    /// The epoch in which the node was when the groups began to wait.
    present: Epoch,
    continued: Vec<Epoch>,
    readers: Vec<Reader>,
    /// The indices of the readers, by their patterns.
    matcher: Matcher<usize>,
    patterns: Vec<Pattern>,
    /// The start of the next replay; `None` once nothing more is to be fetched.
    start: Option<(Epoch, ReplayStart)>,
    /// The epoch that the readers are in.
    reading: Option<Epoch>,
}

impl CatchUp {
    /// Plans the catch-up of groups that wait for the same source in the same instance. `history` has arrived at `now`; it
    /// is `None` for a node of a release that tells none.
    pub fn plan(waiting: Vec<Waiting>, history: Option<&History>, now: Moment) -> Vec<Self> {
        let mut kinds: [Vec<Reader>; 3] = Default::default();
        let told = history.cloned().map(Arc::new);
        for reader in waiting
            .into_iter()
            .map(|waiting| Reader::new(waiting, told.clone(), now))
        {
            let [without_replay, by_seq, by_time] = &mut kinds;
            match reader.start() {
                None => without_replay.push(reader),
                Some((_, None)) => by_seq.push(reader),
                Some((_, Some(_))) => by_time.push(reader),
            }
        }
        kinds
            .into_iter()
            .filter_map(|readers| Self::new(readers, history))
            .collect()
    }

    fn new(readers: Vec<Reader>, history: Option<&History>) -> Option<Self> {
        let (mut matcher, mut patterns) = (Matcher::default(), BTreeSet::new());
        for (index, reader) in readers.iter().enumerate() {
            for pattern in reader.waiting.patterns.iter().filter(|_| reader.start().is_some()) {
                matcher.insert(pattern, index);
                patterns.insert(pattern.clone());
            }
        }
        let starts = || readers.iter().filter_map(Reader::start);
        let time = starts().filter_map(|(_, time)| time).min();
        let start = starts().map(|(place, _)| place).min().map(|Place { epoch, seq }| {
            (
                epoch,
                time.map_or(ReplayStart::Seq(seq), |time| ReplayStart::Time(time.as_millis())),
            )
        });
        Some(Self {
            present: readers.first()?.waiting.missed.source.epoch,
            continued: history.map(|history| history.continued.clone()).unwrap_or_default(),
            readers,
            matcher,
            patterns: patterns.into_iter().collect(),
            start,
            reading: None,
        })
    }

    /// The next replay to request: its patterns, its start, and the last seq that is wanted of the present epoch. `None` if
    /// nothing more is to be fetched, or no group waits any more.
    pub fn request(&self, broker: &Broker) -> Option<(&[Pattern], (Epoch, ReplayStart), u64)> {
        let through = self.readers.iter().map(Reader::through).max()?;
        Some((&self.patterns, self.start.filter(|_| self.is_awaited(broker))?, through))
    }

    /// Whether any group still waits.
    pub fn is_awaited(&self, broker: &Broker) -> bool {
        let mut readers = self.readers.iter();
        readers.any(|reader| broker.can_release(&reader.waiting).is_some())
    }

    /// Delivers a part of an answer. Returns false if no more of this answer is wanted.
    pub fn on_fetched(&mut self, fetched: Fetched, broker: &Broker) -> bool {
        let epoch = fetched.epoch;
        if let Some((from, ReplayStart::Time(time))) = self.start
            && epoch >= begun_at(Timestamp::from_millis(time)).min(self.present)
        {
            // An epoch that began after the time is wanted whole, even if the clock was set back in it.
            let first = begun_at(Timestamp::from_millis(time)).min(self.present).max(from);
            self.start = Some((first, ReplayStart::Seq(1)));
            return false;
        }
        if self.continued.contains(&epoch) {
            self.start = Some((epoch.next(), ReplayStart::Seq(1)));
            return false;
        }
        self.enter(epoch);
        for delivery in &fetched.deliveries {
            self.route(delivery);
        }
        if let Some(seen) = fetched.seen {
            self.start = Some((epoch, ReplayStart::Seq(seen.saturating_add(1))));
        }
        if fetched.is_last {
            let last = fetched.seen.unwrap_or(0);
            self.readers
                .iter_mut()
                .for_each(|reader| reader.on_end(last, fetched.is_cut));
            self.start = (epoch < self.present).then(|| (epoch.next(), ReplayStart::Seq(1)));
        }
        self.flush(broker);
        !fetched.is_last
    }

    /// Passes the deliveries so far to the groups. Before the first request, these are the ends that the history has shown.
    pub fn flush(&mut self, broker: &Broker) {
        self.readers.iter_mut().for_each(|reader| reader.flush(broker));
    }

    fn enter(&mut self, epoch: Epoch) {
        if self.reading.replace(epoch) != Some(epoch) {
            self.readers.iter_mut().for_each(|reader| reader.enter(epoch));
        }
    }

    fn route(&mut self, delivery: &Delivery) {
        let Delivery::Message(message) = delivery else {
            return self.readers.iter_mut().for_each(|reader| reader.take(delivery));
        };
        self.matcher.for_each_match(message.topic(), |index| {
            if let Some(reader) = self.readers.get_mut(*index) {
                reader.take(delivery);
            }
        });
    }

    /// Whether the deliveries that the groups hold back fit into their buffers now.
    pub fn can_end(&self, broker: &Broker) -> bool {
        let mut readers = self.readers.iter();
        readers.all(|reader| broker.can_release(&reader.waiting) != Some(false))
    }

    /// Reports what was not fetched, and lets the groups go on with the deliveries that they have held back.
    pub fn end(mut self, broker: &Broker) {
        let is_complete = self.start.is_none();
        if is_complete {
            self.enter(self.present);
        }
        for reader in self.readers {
            reader.end(is_complete, broker);
        }
    }
}

/// The lowest epoch that a node can take at a time of its clock.
pub fn begun_at(time: Timestamp) -> Epoch {
    Epoch(u64::try_from(time.as_millis()).unwrap_or(0))
}

#[cfg(test)]
mod tests;
