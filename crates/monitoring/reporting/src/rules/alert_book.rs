//! The life cycle of alerts: raised, repeated, acknowledged, escalated, cleared, expired.
//!
//! Every node keeps its own book from the messages on `alerts`, and from the records that other nodes
//! [share](AlertBook::share). The messages about one key are a set of facts, from which the visible alerts are derived.
//! So books that know the same agree, in whatever order they learned it:
//!
//! - **Alerts with equal keys**, each published within [`dedupe_for`](AlertSettings::dedupe_for) of the previous one,
//!   are one alert with a count, even if it has been acknowledged. The most severe gives it its id, severity, title and
//!   node; of equally severe ones the one published first. It can be looked up by the ids of up to 16 of them.
//! - **The alert of a threshold** is one alert until it is over, and has the title and the context that were published last.
//! - **An acknowledgement** covers the alert it names and any that is no more severe. If the problem gets worse, the
//!   alert is open again. An acknowledgement may arrive before its alert. Of two, the one with a resolution wins, then
//!   the one that sorts first by resolution, name and note.
//! - **Escalation levels** only rise, so the higher of two escalations wins.
//! - **A clear** ends the alerts with its key that were published before it, and an acknowledgement with a resolution
//!   the alert that it covers. Later ones are new alerts.
//! - **The resolution of a `node_failure`** makes the mesh forget the member. So it counts only if it was made after the
//!   failure, and is not just [proposed](AlertBook::on_proposed).
//! - **A recovery** ends the failure of one node. An alert about several nodes is over when all have recovered, and is
//!   open again if a further node fails after its acknowledgement.
//! - **Without a message on `alerts`**, only a [health report](AlertBook::on_health_report) and the
//!   [return of a member](AlertBook::on_members) end alerts.
//!
//! The end of a key is remembered for [`KEEP_ENDS`], so that an older copy of its alerts, from a node that was cut off,
//! does not open them again. Alerts that [expire](AlertBook::expire) leave an end as well, but
//! [have not ended](AlertBook::has_ended).
//!
//! "Before" is decided by [`Moment`], which every message has. Escalation and expiry go by when messages arrive.

mod alert;
mod bounds;
mod entry;
mod index;
mod record;
mod recoveries;
mod sharing;
mod unlisted;
mod view;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Bound;
use std::time::Duration;

pub use bellwether_catalogue::alert::Level;
use bellwether_catalogue::alert::{ABOUT_ITSELF, HealthReport, NODE_FAILURE, is_about_itself};
#[doc(inline)]
pub use bellwether_message::Severity;
use bellwether_message::{Digest, Epoch, NodeId, Source};
use bellwether_text::shortened;

use self::alert::compared_key;
pub use self::alert::{
    Acknowledgement, Alert, AlertState, Escalation, MAX_ALERT_ID_BYTES, MAX_CONTEXT_BYTES, MAX_KEY_BYTES,
    MAX_TEXT_BYTES, Moment,
};
pub(crate) use self::alert::{FINGERPRINT, is_node_failure};
use self::entry::Entry;
use self::index::{Index, Summary};
use self::record::{Raised, Record};
pub use self::sharing::SharedRecord;
pub use self::view::named;
pub use self::view::{AffectedNode, AlertView, Ongoing};
use crate::rules::resources;

/// Maximum number of alerts kept. When full, acknowledged and cleared alerts are evicted first, then open ones that
/// need no action, then the rest; within each group, the one not raised for the longest time goes first. An alert needs
/// action if it is open and requires an acknowledgement or is at least an error; one that needs no action never evicts
/// one that does. Firing alerts of Prometheus, and then the nodes' own alerts that are not over, go after all others.
pub const MAX_ALERTS: usize = 4_096;
/// Maximum number of ended keys remembered without an alert. When full, the key that ended first is forgotten: a node
/// that was cut off may open its alert again.
pub const MAX_ENDS: usize = 4_096;
/// How long the end of a key is remembered: longer than a node is cut off or suspended and still comes back.
pub const KEEP_ENDS: Duration = Duration::from_secs(7 * 24 * 3600);
/// How long an alert is kept after it has stopped needing action.
const KEEP_FOR: Duration = Duration::from_secs(3600);
/// Maximum number of acknowledgements and escalations kept for alerts that have not arrived. When full, the oldest is
/// dropped. The bound matters only if a node publishes ids of alerts that do not exist.
const MAX_EARLY: usize = 1_024;
/// Alerts or ends removed at a time, so that not every new one scans the whole book.
const EVICTION_BATCH: usize = 64;

/// Time limits of the alert book. Every value is valid. Nodes with different settings keep different books.
#[derive(Debug, Clone, Copy)]
pub struct AlertSettings {
    /// An alert raised within this time of the last one with the same key is a repetition. Zero: never.
    pub dedupe_for: Duration,
    /// An alert that requires an acknowledgement rises by one level, up to level 3, each time this passes without one.
    pub escalate_after: Duration,
}

/// The alerts that one node knows of. See the [module](self) for how the books of several nodes agree.
#[derive(Debug)]
pub struct AlertBook {
    settings: AlertSettings,
    /// The records by key.
    records: BTreeMap<String, Record>,
    /// The key of each alert that is kept with its id.
    by_id: HashMap<String, String>,
    /// Kept true by [`change`](Self::change), through which every change of a record goes.
    index: Index,
    /// Updates that arrived before their alert, by the id of the alert: messages of one node may overtake messages of
    /// another.
    early: Vec<(String, EarlyUpdate)>,
}

#[derive(Debug)]
enum EarlyUpdate {
    Acknowledged(Acknowledgement),
    Proposed(Acknowledgement),
    Escalated(Level),
}

impl AlertBook {
    /// Creates an empty book.
    pub fn new(settings: AlertSettings) -> Self {
        Self {
            settings,
            records: BTreeMap::new(),
            by_id: HashMap::new(),
            index: Index::default(),
            early: Vec::new(),
        }
    }

    /// Replaces the settings, also for the alerts already kept.
    pub fn set_settings(&mut self, settings: AlertSettings) {
        let before = std::mem::replace(&mut self.settings, settings);
        for (key, record) in &self.records {
            self.index
                .update(key, Summary::of(record, before), Summary::of(record, settings));
        }
    }

    /// The moment of a message about this key that this node itself has just published: after everything that the book
    /// knows about the key, even if the clock of another node is ahead.
    pub fn after_known(&self, key: &str, at: Moment) -> Moment {
        let latest = self.records.get(compared_key(key)).and_then(Record::latest);
        latest.filter(|latest| *latest > at).map_or(at, Moment::next)
    }

    /// A number for the id of the next alert with this key about an observation. Nodes that have known the same before a
    /// cut get the same number, so that the alerts of both sides are one incident. Ids in use, as after a resolution,
    /// are skipped.
    pub fn shared_id(&self, key: &str, observed: &str) -> Option<u64> {
        let mut digest = Digest::default();
        digest.text(observed);
        if let Some(ended_at) = self.records.get(compared_key(key)).and_then(Record::ended_at) {
            ended_at.add_to(&mut digest);
        }
        (digest.value()..=u64::MAX).find(|number| !self.by_id.contains_key(&format!("{number:016x}")))
    }

    /// The key of an alert.
    pub fn key_of(&self, alert_id: &str) -> Option<&str> {
        self.by_id.get(alert_id).map(String::as_str)
    }

    /// Records an alert published by this node or another, unless its id is invalid. Texts longer than
    /// [`MAX_TEXT_BYTES`] are truncated.
    pub fn on_raised(&mut self, alert: Alert, now: Duration) {
        if !is_alert_id(&alert.alert_id) {
            return;
        }
        let alert = alert.trimmed();
        let (alert_id, key) = (alert.alert_id.clone(), alert.key.clone());
        let record = self.records.get(&key);
        let is_counted = record.is_some_and(|record| record.counts(&alert, self.settings.dedupe_for));
        let has_expired = record.and_then(Record::unlisted_until) >= Some(alert.at);
        if is_counted || has_expired || self.by_id.contains_key(&alert_id) {
            return;
        }
        let (raised_at, is_failure) = (alert.at, is_node_failure(&key));
        let mut raised = Raised::new(alert, now);
        for (_, update) in self.early.extract_if(.., |(id, _)| *id == alert_id) {
            match update {
                // Anybody can compute the id of a member's next failure.
                EarlyUpdate::Acknowledged(ack) | EarlyUpdate::Proposed(ack)
                    if is_failure && ack.resolution.is_some() && ack.at < raised_at => {}
                EarlyUpdate::Acknowledged(ack) => raised.join_ack(Some(ack), now),
                EarlyUpdate::Proposed(ack) => raised.join_ack(Some(ack.proposed_for(&key)), now),
                EarlyUpdate::Escalated(to) => raised.join_level(to, now),
            }
        }
        self.by_id.insert(alert_id, key.clone());
        let folded = self.change(&key, |record, dedupe_for| record.insert(raised, dedupe_for));
        self.forget_ids(&folded);
        if self.index.alerts > MAX_ALERTS {
            self.evict();
        }
    }

    /// Records an acknowledgement. One with a resolution clears the alert. A cleared alert stays cleared, but shows the
    /// acknowledgement.
    pub fn on_acknowledged(&mut self, alert_id: &str, ack: Acknowledgement, now: Duration) {
        let ack = ack.trimmed();
        let Some(key) = self.by_id.get(alert_id).cloned() else {
            return self.acknowledge_unlisted(alert_id, ack, now);
        };
        self.change(&key, |record, _| {
            if let Some(raised) = record.with_id(alert_id) {
                raised.join_ack(Some(ack), now);
            }
        });
    }

    /// Records the resolution of a client without the right `administer`. A `node_failure` is only acknowledged by it.
    pub fn on_proposed(&mut self, id_or_key: &str, ack: Acknowledgement, now: Duration) {
        let unlisted = || self.unlisted(id_or_key).map(|alert| alert.key);
        match self.key_of(id_or_key).map(str::to_owned).or_else(unlisted) {
            Some(key) => self.on_acknowledged(id_or_key, ack.proposed_for(&key), now),
            None => self.keep_early(id_or_key, EarlyUpdate::Proposed(ack.trimmed())),
        }
    }

    /// Records an escalation published by this node or another. A lower level than the present one has no effect.
    pub fn on_escalated(&mut self, alert_id: &str, to: Level, now: Duration) {
        let Some(key) = self.by_id.get(alert_id).cloned() else {
            return self.keep_early(alert_id, EarlyUpdate::Escalated(to));
        };
        self.change(&key, |record, _| {
            if let Some(raised) = record.with_id(alert_id) {
                raised.join_level(to, now);
            }
        });
    }

    /// Clears the alerts with this key that were published until then. Returns how many were not over before.
    pub fn on_cleared(&mut self, key: &str, at: Moment, now: Duration) -> usize {
        self.end(compared_key(key), at, now)
    }

    /// Ends the problem with this key at one node. Returns how many alerts are over by that.
    pub fn on_recovered(&mut self, key: &str, node: &str, at: Moment, now: Duration) -> usize {
        let node = shortened(node, MAX_KEY_BYTES);
        self.end_by(compared_key(key), |record| record.recover(node, at, now))
    }

    /// Ends the alerts that were reported about a node in its earlier epochs, and that do not persist by its report. The
    /// node ends its [own alerts](Ongoing::kind) itself.
    pub fn on_health_report(&mut self, from: &Source, report: &HealthReport, now: Duration) {
        // A node finds that a resource is used up only after several checks.
        if report.check_count() < u64::from(resources::SAMPLES) {
            return;
        }
        let is_over =
            |alert: &Ongoing<'_>| *alert.reporter == from.node && alert.epoch < from.epoch && report.ends(alert.key);
        for prefix in ABOUT_ITSELF {
            self.clear_where(prefix, |alert| alert.kind().is_none() && is_over(alert), now);
        }
    }

    /// Whether a [health report](Self::on_health_report) could end an alert: an epoch that is no longer living has
    /// reported it about its own node, and the next epoch does not know it.
    pub fn awaits_health_report(&self, is_living: impl Fn(&NodeId, Epoch) -> bool) -> bool {
        let alerts = ABOUT_ITSELF.into_iter().flat_map(|prefix| self.ongoing_from(prefix));
        alerts
            .filter(|alert| alert.kind().is_none())
            .any(|alert| is_about_itself(alert.key, alert.reporter.as_str()) && !is_living(alert.reporter, alert.epoch))
    }

    /// Ends the alerts about the failure of members that are back in a later epoch. The node that has reported the
    /// failure announces the return, but it may be gone as well. A node that has reported itself as cut off may still be
    /// so after a restart, and ends that alert itself.
    pub fn on_members(&mut self, has_later_epoch: impl Fn(&NodeId, Epoch) -> bool, now: Duration) {
        let is_back = |alert: &Ongoing<'_>| {
            let failed = alert.failed_member();
            failed.is_some_and(|(node, epoch)| node != *alert.reporter && has_later_epoch(&node, epoch))
        };
        self.clear_where(NODE_FAILURE, is_back, now);
    }

    /// Clears the alerts that are over, of those whose keys begin with `prefix`. Returns how many were not over before.
    fn clear_where(&mut self, prefix: &str, is_over: impl Fn(&Ongoing<'_>) -> bool, now: Duration) -> usize {
        let over = self.unended_from(prefix).filter(|entry| {
            let ongoing = entry.ongoing();
            ongoing.is_some_and(|alert| is_over(&alert))
        });
        // Only alerts known here are over: if another node has received further alerts, they stay open.
        let ends: Vec<(String, Moment)> = over
            .map(|entry| (entry.latest.alert.key.clone(), entry.latest.alert.at))
            .collect();
        ends.iter().map(|(key, at)| self.end(key, *at, now)).sum()
    }

    /// The alerts that are not over, and whose keys begin with `prefix`.
    pub fn ongoing_from(&self, prefix: &str) -> impl Iterator<Item = Ongoing<'_>> {
        self.entries_from(prefix).filter_map(|entry| entry.ongoing())
    }

    /// The alerts with this key that are not over.
    pub fn ongoing_of(&self, key: &str) -> impl Iterator<Item = Ongoing<'_>> {
        self.entries_of(compared_key(key)).filter_map(|entry| entry.ongoing())
    }

    /// The alerts that are not over, listed or not, each with the nodes that still have its problem.
    pub fn with_failing_nodes(&self) -> impl Iterator<Item = (Ongoing<'_>, Vec<&str>)> {
        self.unended_from("")
            .filter_map(|entry| Some((entry.ongoing()?, entry.unrecovered().collect())))
    }

    /// Whether an alert with this key is not over at this node.
    pub fn fails_at(&self, key: &str, node: &str) -> bool {
        self.entries_of(compared_key(key)).any(|entry| entry.fails_at(node))
    }

    /// The hosts on which programs have raised an alert with a key of their choice. Its view names only the first host.
    pub(crate) fn merged_hosts(&self, key: &str) -> BTreeSet<String> {
        let of_programs = self.entries_of(key).filter(|entry| !entry.is_over() && !entry.lasts());
        let merged = of_programs
            .flat_map(|entry| entry.raised)
            .filter(|raised| !raised.alert.is_per_node);
        merged
            .flat_map(Raised::failures)
            .map(|(host, _)| host.to_owned())
            .collect()
    }

    /// Rises whenever an alert is raised, acknowledged, escalated or ended.
    pub fn version(&self) -> u64 {
        self.index.version
    }

    /// The keys that have changed after a [version](Self::version); `None` if that was too long ago.
    pub fn changed_since(&self, version: u64) -> Option<BTreeSet<String>> {
        Some(self.index.changed_since(version)?.cloned().collect())
    }

    /// Returns the escalations that this node must publish now: of open alerts that require an acknowledgement, and
    /// whose node and epoch `is_mine` accepts. `is_mine` accepts this node's own epoch, and ended epochs whose alerts
    /// fall to this node. The book applies each escalation at once, so each is returned only once; an alert rises by at
    /// most one level per call.
    pub fn due(&mut self, now: Duration, is_mine: impl Fn(&NodeId, Epoch) -> bool) -> Vec<Escalation> {
        self.due_except(now, is_mine, |_| false)
    }

    /// Like [`due`](Self::due), without the alerts whose id `is_held` accepts.
    pub(crate) fn due_except(
        &mut self,
        now: Duration,
        is_mine: impl Fn(&NodeId, Epoch) -> bool,
        is_held: impl Fn(&str) -> bool,
    ) -> Vec<Escalation> {
        let escalate_after = self.settings.escalate_after;
        let keys = self.index.to_escalate(now);
        let due = keys.iter().flat_map(|key| self.entries_of(key)).filter_map(|entry| {
            let (from, to, _) = entry.next_escalation(escalate_after).filter(|(_, _, at)| *at <= now)?;
            let alert = &entry.named_by.alert;
            (is_mine(&alert.node, alert.epoch) && !is_held(&alert.alert_id)).then(|| Escalation {
                alert_id: alert.alert_id.clone(),
                from,
                to,
            })
        });
        let due: Vec<Escalation> = due.collect();
        for escalation in &due {
            self.on_escalated(&escalation.alert_id, escalation.to, now);
        }
        due
    }

    /// When the next escalation is due, whichever node has to publish it.
    pub fn next_due(&self) -> Option<Duration> {
        self.index.next_escalation()
    }

    /// Open alerts, the most severe first, then the most recently raised.
    pub fn open(&self) -> Vec<AlertView> {
        let open = self.entries().filter(|entry| entry.state() == AlertState::Open);
        let mut open: Vec<AlertView> = open.map(|entry| entry.view()).collect();
        open.sort_by(|one, other| {
            let order = (other.severity, other.last_seen).cmp(&(one.severity, one.last_seen));
            order.then_with(|| one.alert_id.cmp(&other.alert_id))
        });
        open
    }

    /// All alerts kept, in the order in which they were published.
    pub fn all(&self) -> Vec<AlertView> {
        in_order(self.entries().collect())
    }

    /// The alerts kept with these keys, in the order in which they were published.
    pub fn with_keys(&self, keys: &BTreeSet<String>) -> Vec<AlertView> {
        in_order(keys.iter().flat_map(|key| self.entries_of(key)).collect())
    }

    /// The alerts kept whose keys begin with `prefix`, in the order in which they were published.
    pub fn with_prefix(&self, prefix: &str) -> Vec<AlertView> {
        in_order(self.entries_from(prefix).collect())
    }

    /// Looks up an alert by its id or the id of a repetition.
    pub fn get(&self, alert_id: &str) -> Option<AlertView> {
        let record = self.records.get(self.by_id.get(alert_id)?)?;
        let mut entries = record.entries(self.settings.dedupe_for);
        entries.find(|entry| entry.has_id(alert_id)).map(|entry| entry.view())
    }

    /// Looks up an alert by an id or, failing that, the latest alert with this key.
    pub fn find(&self, id_or_key: &str) -> Option<AlertView> {
        self.get(id_or_key).or_else(|| self.latest_listed(id_or_key))
    }

    /// Whether an alert with this key is kept that is not over.
    pub fn is_raised(&self, key: &str) -> bool {
        self.ongoing_of(key).next().is_some()
    }

    /// Whether the latest alert with this key about this observation was acknowledged with a resolution.
    pub fn is_resolved(&self, key: &str, observed: &str) -> bool {
        let entries = self.entries_of(compared_key(key));
        let about = entries.filter(|entry| entry.latest.alert.observed.as_deref() == Some(observed));
        about.last().is_some_and(|entry| entry.resolution().is_some())
    }

    fn entries(&self) -> impl Iterator<Item = Entry<'_>> {
        let records = self.records.values();
        records.flat_map(|record| record.entries(self.settings.dedupe_for))
    }

    fn entries_of(&self, key: &str) -> impl Iterator<Item = Entry<'_>> {
        let record = self.records.get(key).into_iter();
        record.flat_map(|record| record.entries(self.settings.dedupe_for))
    }

    fn entries_from(&self, prefix: &str) -> impl Iterator<Item = Entry<'_>> {
        let records = self.records_from(prefix);
        records.flat_map(|record| record.entries(self.settings.dedupe_for))
    }

    fn records_from(&self, prefix: &str) -> impl Iterator<Item = &Record> {
        let from = self
            .records
            .range::<str, _>((Bound::Included(prefix), Bound::Unbounded));
        let records = from.take_while(move |(key, _)| key.starts_with(prefix));
        records.map(|(_, record)| record)
    }

    fn keep_early(&mut self, alert_id: &str, update: EarlyUpdate) {
        if is_alert_id(alert_id) {
            if self.early.len() >= MAX_EARLY {
                self.early.remove(0);
            }
            self.early.push((alert_id.to_owned(), update));
        }
    }

    /// Changes a record, and its part of the index. A record that is empty afterwards is removed.
    fn change<T>(&mut self, key: &str, change: impl FnOnce(&mut Record, Duration) -> T) -> T {
        let record = self.records.entry(key.to_owned()).or_default();
        let before = Summary::of(record, self.settings);
        let result = change(record, self.settings.dedupe_for);
        self.index.update(key, before, Summary::of(record, self.settings));
        if record.is_empty() {
            self.records.remove(key);
        }
        result
    }

    /// Ends a key. Returns how many of its alerts were not over before.
    fn end(&mut self, key: &str, at: Moment, now: Duration) -> usize {
        self.end_by(key, |record| record.clear(at, now))
    }

    /// Adds an end to a record. Returns how many of its alerts are over by that.
    fn end_by(&mut self, key: &str, end: impl FnOnce(&mut Record)) -> usize {
        let ended = self.change(key, |record, dedupe_for| {
            let ongoing = |record: &Record| record.entries(dedupe_for).filter(|entry| !entry.is_over()).count();
            let before = ongoing(record);
            end(record);
            before.saturating_sub(ongoing(record))
        });
        self.bound_ends();
        ended
    }

    fn forget_ids(&mut self, ids: &[String]) {
        for alert_id in ids {
            self.by_id.remove(alert_id);
        }
    }
}

fn in_order(mut entries: Vec<Entry<'_>>) -> Vec<AlertView> {
    entries.sort_by_key(|entry| entry.raised.first().map(|first| first.alert.at));
    entries.iter().map(Entry::view).collect()
}

fn is_alert_id(text: &str) -> bool {
    !text.is_empty() && text.len() <= MAX_ALERT_ID_BYTES
}

#[cfg(test)]
mod tests;
