//! The facts about one key: the alerts that were raised with it, its last end, and the recoveries of single nodes.
//!
//! These facts only grow, so the records of several nodes can be joined in any order. The alerts shown to people are
//! derived from them: see [`Entries`].

mod expiry;

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::time::Duration;

use bellwether_message::{Digest, Timestamp};
use serde::{Deserialize, Serialize};

use bellwether_catalogue::alert::{Level, is_one_for_all_nodes};

use self::expiry::Unlisted;
use super::KEEP_ENDS;
use super::alert::{Acknowledgement, Alert, Moment, Revision};
use super::entry::Entry;
use super::recoveries::{Failure, MAX_NODES, Recoveries};

/// Maximum number of alerts in one entry that are kept with their ids, so that an acknowledgement of any of them finds
/// the entry: the alert that names the entry, and the latest alerts. The others are only counted.
pub(super) const MAX_IDS: usize = 16;

/// Everything known about one key. Nodes share it as this JSON, with [ages](Self::with_ages) for times: a new field
/// needs a default, and none may be renamed.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Record {
    /// Sorted by publication.
    #[serde(default)]
    pub(super) raised: Vec<Raised>,
    #[serde(default)]
    pub(super) end: Option<End>,
    #[serde(default, skip_serializing_if = "Recoveries::is_empty")]
    recoveries: Recoveries,
    /// The last end that is known not to come from [expiry]. Like `unlisted`, it is not in the digest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    cleared_at: Option<Moment>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    unlisted: Option<Box<Unlisted>>,
}

/// The end of a key: alerts published until then are over, or have expired.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct End {
    pub(super) at: Moment,
    /// When the first node learned of it.
    #[serde(with = "milliseconds")]
    pub(super) known_since: Duration,
}

/// A raised alert, and its state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Raised {
    pub(super) alert: Alert,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) revision: Option<Box<Revision>>,
    #[serde(default)]
    pub(super) ack: Option<Acknowledgement>,
    /// When the latest acknowledgement was published, which need not be the one that prevails.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) last_ack: Option<Moment>,
    pub(super) level: Level,
    /// Number of alerts that this record stands for: the alert itself, and repetitions that are only counted.
    pub(super) count: u64,
    /// When the first and the last of these were published.
    pub(super) first: Moment,
    pub(super) last: Moment,
    /// The nodes that the counted repetitions were about.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    counted_nodes: BTreeMap<String, Failure>,
    /// The earliest of their timestamps.
    pub(super) since: Timestamp,
    /// When the alert arrived.
    #[serde(with = "milliseconds")]
    pub(super) seen_at: Duration,
    /// When the alert reached its level.
    #[serde(with = "milliseconds")]
    pub(super) level_at: Duration,
    /// When the acknowledgement arrived.
    #[serde(with = "milliseconds")]
    pub(super) acked_at: Duration,
}

impl Record {
    /// The alerts as people see them, in order.
    pub(super) fn entries(&self, dedupe_for: Duration) -> Entries<'_> {
        Entries {
            rest: &self.raised,
            end: self.end,
            recoveries: &self.recoveries,
            dedupe_for: i64::try_from(dedupe_for.as_millis()).unwrap_or(i64::MAX),
        }
    }

    /// The last moment of anything known.
    pub(super) fn latest(&self) -> Option<Moment> {
        let raised = self
            .raised
            .iter()
            .flat_map(|raised| [Some(raised.last), raised.acked_until()]);
        raised.flatten().chain(self.ends().map(|end| end.at)).max()
    }

    /// The end of the key, and the recoveries of its nodes.
    pub(super) fn ends(&self) -> impl Iterator<Item = End> {
        self.end.into_iter().chain(self.recoveries.ends())
    }

    pub(super) fn ended_at(&self) -> Option<Moment> {
        self.end.map(|end| end.at)
    }

    pub(super) fn with_id(&mut self, alert_id: &str) -> Option<&mut Raised> {
        self.raised.iter_mut().find(|raised| raised.alert.alert_id == alert_id)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.raised.is_empty() && self.ends().next().is_none()
    }

    /// If nothing is left but ends: from when they need not be remembered any longer.
    pub(super) fn forgotten_at(&self) -> Option<Duration> {
        let last = self.ends().map(|end| end.known_since).max();
        Some(last.filter(|_| self.raised.is_empty())?.saturating_add(KEEP_ENDS))
    }

    /// Whether an alert is only counted. An alert that is worse than its entry is not.
    pub(super) fn counts(&self, alert: &Alert, dedupe_for: Duration) -> bool {
        let entries = self
            .entries(dedupe_for)
            .filter(|entry| alert.severity <= entry.severity());
        let mut raised = entries.flat_map(|entry| entry.raised);
        raised.any(|raised| raised.counts(alert))
    }

    /// Adds an alert. Returns the ids that are no longer kept.
    pub(super) fn insert(&mut self, raised: Raised, dedupe_for: Duration) -> Vec<String> {
        let index = self.raised.partition_point(|known| known.order() < raised.order());
        self.raised.insert(index, raised);
        self.note_failures();
        std::iter::from_fn(|| self.fold(dedupe_for)).collect()
    }

    /// Ends the failure of one node.
    pub(super) fn recover(&mut self, node: &str, at: Moment, known_since: Duration) {
        self.recoveries.add(node, End { at, known_since });
        self.note_failures();
    }

    fn note_failures(&mut self) {
        if self.recoveries.is_empty() {
            return;
        }
        for (node, failure) in self.raised.iter().flat_map(Raised::failures) {
            self.recoveries.note_failure(node, failure.last);
        }
    }

    /// Ends the alerts published until then, listed or not.
    pub(super) fn clear(&mut self, at: Moment, known_since: Duration) {
        self.cleared_at = self.cleared_at.max(Some(at));
        self.end(at, known_since);
    }

    fn end(&mut self, at: Moment, known_since: Duration) {
        let end = End { at, known_since };
        self.end = Some(match self.end {
            Some(known) if known.at > at => known,
            Some(known) if known.at == at => End {
                known_since: known.known_since.min(known_since),
                ..end
            },
            _ => end,
        });
    }

    /// Adds the record of another node.
    pub(super) fn join(&mut self, other: Self, dedupe_for: Duration, now: Duration) {
        let is_listed = other.raised.iter().any(|raised| Some(raised.last) == other.ended_at());
        // First: they separate alerts, which must not be folded into one.
        self.recoveries.join(other.recoveries);
        self.note_failures();
        for mut raised in other.raised {
            let same = |known: &Raised| known.alert.alert_id == raised.alert.alert_id;
            if let Some(index) = self.raised.iter().position(same) {
                raised.join(self.raised.remove(index));
            } else if self.counts(&raised.alert, dedupe_for) || self.ended_at() >= Some(raised.alert.at) {
                // Counted already, or over and forgotten.
                continue;
            }
            self.raised
                .retain(|known| !raised.counts(&known.alert) || known.alert.severity > raised.alert.severity);
            self.insert(raised, dedupe_for);
        }
        if let Some(end) = other.end {
            self.cleared_at = self.cleared_at.max(other.cleared_at);
            self.join_end((end, is_listed), other.unlisted, dedupe_for, now);
        }
    }

    /// Removes the entries for which `is_gone` returns true. Returns the ids of their alerts.
    pub(super) fn remove(&mut self, dedupe_for: Duration, is_gone: impl Fn(&Entry<'_>) -> bool) -> Vec<String> {
        let gone: Vec<&Raised> = self
            .entries(dedupe_for)
            .filter(is_gone)
            .flat_map(|entry| entry.raised)
            .collect();
        let ids: Vec<String> = gone.iter().map(|raised| raised.alert.alert_id.clone()).collect();
        self.raised.retain(|raised| !ids.contains(&raised.alert.alert_id));
        ids
    }

    /// Adds the part on which nodes must agree: the alerts that are not over, and the ends of the others. An end may
    /// have been corrected by the node that published it, and it decides whether the next alert is over.
    pub(super) fn add_to(&self, digest: &mut Digest, dedupe_for: Duration) {
        if let Some(end) = self.end {
            end.at.add_to(digest);
        }
        self.recoveries.add_to(digest, self.ended_at());
        for entry in self.entries(dedupe_for) {
            if entry.is_over() {
                if let Some(resolved_at) = entry.resolved_at() {
                    resolved_at.add_to(digest);
                }
                continue;
            }
            if entry.has_unacknowledged_node() {
                digest.number(1);
            }
            for raised in entry.raised {
                digest.text(&raised.alert.alert_id);
                raised.alert.at.add_to(digest);
                digest.number(raised.count);
                digest.number(raised.level as u64);
                if let Some(ack) = &raised.ack {
                    digest.text(&ack.by);
                    ack.at.add_to(digest);
                }
            }
        }
    }

    /// Converts the times of this node's clock to ages at `now`, or back.
    pub(super) fn with_ages(mut self, now: Duration) -> Self {
        let turn = |time: &mut Duration| *time = now.saturating_sub(*time);
        let unlisted = self.unlisted.as_mut().map(|unlisted| &mut unlisted.raised);
        for raised in self.raised.iter_mut().chain(unlisted) {
            turn(&mut raised.seen_at);
            turn(&mut raised.level_at);
            turn(&mut raised.acked_at);
        }
        if let Some(end) = &mut self.end {
            turn(&mut end.known_since);
        }
        self.recoveries.times_mut().for_each(turn);
        self
    }

    /// If an entry has too many alerts, only counts the oldest alert that does not name the entry. Returns its id.
    fn fold(&mut self, dedupe_for: Duration) -> Option<String> {
        let mut start = 0;
        let (start, is_named_by_first) = self.entries(dedupe_for).find_map(|entry| {
            let of_entry = start;
            start += entry.raised.len();
            let is_named_by_first = entry.raised.first() == Some(entry.named_by);
            (entry.raised.len() > MAX_IDS).then_some((of_entry, is_named_by_first))
        })?;
        // The next in order stands for it, or the first if that names the entry.
        let folded = self.raised.remove(start + usize::from(is_named_by_first));
        Some(self.raised.get_mut(start)?.absorb(folded))
    }
}

impl Raised {
    pub(super) fn new(alert: Alert, now: Duration) -> Self {
        Self {
            revision: None,
            ack: None,
            last_ack: None,
            counted_nodes: BTreeMap::new(),
            level: Level::Level1,
            count: 1,
            first: alert.at,
            last: alert.at,
            since: alert.timestamp,
            seen_at: now,
            level_at: now,
            acked_at: now,
            alert,
        }
    }

    /// The nodes that the alert and its counted repetitions are about. A node may occur twice.
    pub(super) fn failures(&self) -> impl Iterator<Item = (&str, Failure)> {
        let counted = self
            .counted_nodes
            .iter()
            .map(|(node, failure)| (node.as_str(), *failure));
        counted.chain([(self.alert.affected(), Failure::at(self.alert.at))])
    }

    /// When the alert was last acknowledged. Earlier versions only know the acknowledgement that prevails.
    pub(super) fn acked_until(&self) -> Option<Moment> {
        self.last_ack.max(self.ack.as_ref().map(|ack| ack.at))
    }

    /// Records an acknowledgement. Of two acknowledgements, the prevailing one is kept.
    pub(super) fn join_ack(&mut self, ack: Option<Acknowledgement>, at: Duration) {
        let Some(ack) = ack else { return };
        self.last_ack = self.acked_until().max(Some(ack.at));
        match &self.ack {
            Some(known) if *known == ack => self.acked_at = self.acked_at.min(at),
            Some(known) if !ack.prevails_over(known) => {}
            _ => (self.ack, self.acked_at) = (Some(ack), at),
        }
    }

    /// Raises the escalation level; never lowers it.
    pub(super) fn join_level(&mut self, level: Level, at: Duration) {
        match self.level.cmp(&level) {
            Ordering::Less => (self.level, self.level_at) = (level, at),
            Ordering::Equal => self.level_at = self.level_at.min(at),
            Ordering::Greater => {}
        }
    }

    /// Adds the state of the same alert at another node or in a copy.
    fn join(&mut self, mut other: Self) {
        // A node may have corrected when the alert was published, or have renewed the alert.
        match self.alert.at.cmp(&other.alert.at) {
            Ordering::Less => std::mem::swap(self, &mut other),
            Ordering::Equal => self.seen_at = self.seen_at.min(other.seen_at),
            Ordering::Greater => {}
        }
        self.alert.is_per_node |= other.alert.is_per_node;
        let revisions = other.revision.into_iter().chain(self.revision.take());
        self.revision = revisions.max_by_key(|revision| revision.number);
        self.count_nodes(
            other
                .counted_nodes
                .iter()
                .map(|(node, failure)| (node.as_str(), *failure)),
        );
        self.last_ack = self.last_ack.max(other.last_ack);
        // Earlier releases have stored alerts without them.
        self.alert.affected_node = self.alert.affected_node.take().or(other.alert.affected_node);
        let is_cut = self.alert.is_of_prometheus() && self.alert.context.len() < other.alert.context.len();
        if self.alert.context.is_empty() || is_cut {
            self.alert.context = other.alert.context;
        }
        self.count = self.count.max(other.count);
        (self.first, self.last) = match self.count {
            1 => (self.alert.at, self.alert.at),
            _ => (self.first.min(other.first), self.last.max(other.last)),
        };
        self.since = self.since.min(other.since);
        self.join_ack(other.ack, other.acked_at);
        self.join_level(other.level, other.level_at);
    }

    /// Counts a repetition, which is then no longer kept. Returns its id.
    fn absorb(&mut self, other: Self) -> String {
        self.count = self.count.saturating_add(other.count);
        self.first = self.first.min(other.first);
        self.last = self.last.max(other.last);
        self.since = self.since.min(other.since);
        if other.alert.is_per_node {
            self.count_nodes(other.failures());
        }
        if other.alert.severity >= self.alert.severity {
            self.last_ack = self.last_ack.max(other.last_ack);
            self.join_ack(other.ack, other.acked_at);
        }
        self.join_level(other.level, other.level_at);
        other.alert.alert_id
    }

    fn order(&self) -> (Moment, &str) {
        (self.alert.at, &self.alert.alert_id)
    }

    /// Whether an alert is among the repetitions that are only counted.
    fn counts(&self, alert: &Alert) -> bool {
        let (at, node) = (alert.at, alert.affected());
        let has_node = || !alert.is_per_node || node == self.alert.affected() || self.counted_nodes.contains_key(node);
        self.count > 1 && self.first <= at && at <= self.last && at != self.alert.at && has_node()
    }

    fn count_nodes<'a>(&mut self, failures: impl Iterator<Item = (&'a str, Failure)>) {
        for (node, failure) in failures {
            if let Some(known) = self.counted_nodes.get_mut(node) {
                known.extend(failure);
            } else if self.counted_nodes.len() < MAX_NODES {
                self.counted_nodes.insert(node.to_owned(), failure);
            }
        }
    }
}

/// Iterates over the alerts of a record as people see them. Alerts published soon after each other are one. An end, the
/// recovery of all nodes, or an acknowledgement with a resolution separates earlier alerts from later alerts.
pub(super) struct Entries<'a> {
    rest: &'a [Raised],
    end: Option<End>,
    recoveries: &'a Recoveries,
    /// In milliseconds.
    dedupe_for: i64,
}

impl<'a> Iterator for Entries<'a> {
    type Item = Entry<'a>;

    fn next(&mut self) -> Option<Entry<'a>> {
        let (first, more) = self.rest.split_first()?;
        let mut entry = Entry {
            raised: self.rest.get(..1)?,
            named_by: first,
            latest: first,
            end: self.end,
            recoveries: self.recoveries,
        };
        for (index, next) in more.iter().enumerate() {
            if self.is_apart(&entry, next) {
                break;
            }
            entry.raised = self.rest.get(..index + 2)?;
            entry.latest = next;
            if next.alert.severity > entry.named_by.alert.severity {
                entry.named_by = next;
            }
        }
        self.rest = self.rest.get(entry.raised.len()..)?;
        Some(entry)
    }
}

impl Entries<'_> {
    fn is_apart(&self, before: &Entry<'_>, next: &Raised) -> bool {
        let pause = next.first.time_ms.saturating_sub(before.latest.last.time_ms);
        let separates = |at: Moment| before.latest.alert.at <= at && at < next.alert.at;
        let resolved_at = before.resolution().map(|ack| ack.at);
        (pause >= self.dedupe_for && !is_one_for_all_nodes(&next.alert.key) && !next.alert.is_update())
            || self.end.is_some_and(|end| separates(end.at))
            || before.recovery().is_some_and(|end| end.at < next.alert.at)
            || resolved_at.is_some_and(|at| at < next.alert.at)
    }
}

/// Times as whole milliseconds.
mod milliseconds {
    use std::time::Duration;

    use serde::{Deserialize, Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(time: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_u64(time.as_millis() as u64)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
        u64::deserialize(deserializer).map(Duration::from_millis)
    }
}
