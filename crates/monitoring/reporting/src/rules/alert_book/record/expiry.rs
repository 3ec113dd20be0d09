//! What expiry does to a record. An alert that expires is not over: it is *unlisted*, and can still be ended.
//!
//! Expiry leaves an end at the last moment of the alert, so that older copies do not list it again. Releases up to 0.4.0 have
//! stored that end for [lasting](Entry::lasts) alerts, too. Such an alert is *renewed*: moved behind the end,
//! with its id and acknowledgement.

use std::time::Duration;

use bellwether_catalogue::alert::is_one_for_all_nodes;
use bellwether_message::planted::{Planted, is_planted};
use serde::{Deserialize, Serialize};

use super::{End, MAX_IDS, Raised, Record};
use crate::rules::alert_book::KEEP_FOR;
use crate::rules::alert_book::alert::{Acknowledgement, Moment};
use crate::rules::alert_book::entry::Entry;
use crate::rules::alert_book::recoveries::Failure;

/// How much earlier than this node another node may find that an alert has expired.
const AGES_DIFFER_BY: Duration = Duration::from_secs(300);
/// The fields that stay in the context of an unlisted alert. They decide whether the alert goes with a forgotten host.
const KEPT_FIELDS: [&str; 3] = ["node", "failed_node", "status"];

/// The alerts of a key that have expired before they were over, as one alert.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Unlisted {
    pub(super) raised: Raised,
    /// The ids under which they were listed: the first and the latest, up to [`MAX_IDS`].
    ids: Vec<String>,
}

impl Record {
    /// The entries that expire, each with the time.
    pub(crate) fn expiries(&self, dedupe_for: Duration) -> impl Iterator<Item = (Entry<'_>, Duration)> {
        let lasting = self.lasting(dedupe_for);
        let others = self
            .entries(dedupe_for)
            .filter(move |entry| Some(entry.last()) != lasting);
        others.filter_map(|entry| Some((entry, entry.idle_since()?.saturating_add(KEEP_FOR))))
    }

    /// The last moment of the latest entry that [lasts](Entry::lasts). That entry supersedes the earlier entries.
    pub(crate) fn lasting(&self, dedupe_for: Duration) -> Option<Moment> {
        let latest = self.entries(dedupe_for).filter(Entry::lasts).last()?;
        (!is_planted(Planted::AcknowledgedAlertEnds)).then(|| latest.last())
    }

    /// Removes the entries that have expired. Returns their number, and the ids of their alerts.
    pub(crate) fn expire(&mut self, dedupe_for: Duration, now: Duration) -> (usize, Vec<String>) {
        let expired = self.expiries(dedupe_for).filter(|(_, at)| *at <= now);
        let expired = expired.map(|(entry, _)| {
            let is_cleared = entry.is_ended_for_all_nodes() || is_planted(Planted::AcknowledgedAlertEnds);
            (
                entry.last(),
                is_cleared,
                (!entry.is_over()).then(|| entry.as_one(entry.last())),
            )
        });
        let expired: Vec<(Moment, bool, Option<Raised>)> = expired.collect();
        let ids = self.remove(dedupe_for, |entry| {
            expired.iter().any(|(last, ..)| *last == entry.last())
        });
        let count = expired.len();
        for (last, is_cleared, ongoing) in expired {
            // An end also ends all earlier alerts with the key, so none is left while one of them is not over.
            if self.has_ongoing_until(last, dedupe_for) {
                break;
            }
            if let Some(ongoing) = ongoing {
                self.unlist(ongoing);
            }
            match is_cleared {
                true => self.clear(last, now),
                false => self.end(last, now),
            }
        }
        (count, ids)
    }

    /// Adds the end and the unlisted alerts of another node. `is_listed`: that node still lists an alert up to its end.
    pub(super) fn join_end(
        &mut self,
        (end, is_listed): (End, bool),
        unlisted: Option<Box<Unlisted>>,
        dedupe_for: Duration,
        now: Duration,
    ) {
        let is_new = self.ended_at() < Some(end.at);
        self.end(end.at, end.known_since);
        let both = unlisted.into_iter().chain(self.unlisted.take());
        self.unlisted = both.max_by_key(|unlisted| (unlisted.raised.last, unlisted.raised.acked_until()));
        let uncleared = self.entries(dedupe_for).map(|entry| Entry {
            end: self.last_clear(),
            ..entry
        });
        let uncleared: Vec<Entry<'_>> = uncleared.filter(|entry| !entry.is_over()).collect();
        // Nodes up to 0.4.0 also put an end at the last moment when they see a node return. But then they still list the alert.
        let is_old = |since: Duration| end.known_since.saturating_sub(since) >= KEEP_FOR.saturating_sub(AGES_DIFFER_BY);
        let has_expired = |entry: &Entry<'_>| {
            entry.last() == end.at && entry.idle_since().is_some_and(|since| !is_listed || is_old(since))
        };
        let is_expiry = is_new && uncleared.iter().any(has_expired);
        let until = self.unlisted_until().max(is_expiry.then_some(end.at));
        let lasting = uncleared.iter().rfind(|entry| entry.lasts()).map(Entry::last);
        let expired = uncleared.iter().filter(|entry| Some(entry.last()) <= until);
        let expired = expired.map(|entry| {
            // The end may have split the alert of a service.
            let is_part = entry.lasts() && is_one_for_all_nodes(&entry.latest.alert.key);
            let is_renewed = is_expiry && (is_part || Some(entry.last()) == lasting);
            let at = if is_renewed { end.at.next() } else { entry.last() };
            (entry.last(), is_renewed, entry.as_one(at))
        });
        let expired: Vec<(Moment, bool, Raised)> = expired.collect();
        self.remove(dedupe_for, |entry| {
            expired.iter().any(|(last, ..)| *last == entry.last())
        });
        for (_, is_renewed, raised) in expired {
            match is_renewed {
                true => drop(self.insert(Raised { seen_at: now, ..raised }, dedupe_for)),
                false => self.unlist(raised),
            }
        }
    }

    /// Ends the unlisted alerts by an acknowledgement with a resolution.
    pub(crate) fn resolve_unlisted(&mut self, ack: Acknowledgement, dedupe_for: Duration, now: Duration) {
        let Some(unlisted) = &mut self.unlisted else { return };
        let was_resolved = unlisted.raised.ack.as_ref().is_some_and(|ack| ack.resolution.is_some());
        unlisted.raised.join_ack(Some(ack), now);
        // Only a later end changes the digest, by which a node that has missed the resolution learns of it.
        let later = self.ended_at().map(Moment::next);
        if let Some(at) = later.filter(|at| !was_resolved && !self.has_ongoing_until(*at, dedupe_for)) {
            self.clear(at, now);
        }
    }

    /// The alerts that have expired before they were over. They may be over by now.
    pub(crate) fn unlisted(&self) -> Option<Entry<'_>> {
        let raised = &self.unlisted.as_ref()?.raised;
        Some(Entry {
            raised: std::slice::from_ref(raised),
            named_by: raised,
            latest: raised,
            end: self.last_clear(),
            recoveries: &self.recoveries,
        })
    }

    pub(crate) fn has_unlisted(&self, alert_id: &str) -> bool {
        self.unlisted
            .iter()
            .flat_map(|unlisted| &unlisted.ids)
            .any(|id| id == alert_id)
    }

    pub(crate) fn unlisted_until(&self) -> Option<Moment> {
        self.unlisted.as_ref().map(|unlisted| unlisted.raised.last)
    }

    /// Whether a clear or a recovery has ended what failed at a node at this moment.
    pub(crate) fn has_ended_since(&self, node: &str, at: Moment) -> bool {
        let failure = Failure::at(at);
        self.cleared_at >= Some(at)
            || self.recoveries.of(node, failure).is_some()
            || self.recoveries.of_bystander(failure).is_some()
    }

    fn unlist(&mut self, mut raised: Raised) {
        if self.unlisted_until() >= Some(raised.last) {
            return;
        }
        let is_ongoing = self.unlisted().is_some_and(|earlier| !earlier.is_over());
        let mut ids = Vec::new();
        if let Some(earlier) = self.unlisted.take().filter(|_| is_ongoing) {
            if raised.alert.is_per_node {
                raised.count_nodes(earlier.raised.failures());
            }
            ids = earlier.ids;
        }
        if ids.len() >= MAX_IDS {
            ids.remove(1);
        }
        ids.push(raised.alert.alert_id.clone());
        raised
            .alert
            .context
            .retain(|field, _| KEPT_FIELDS.contains(&field.as_str()));
        self.unlisted = Some(Box::new(Unlisted { raised, ids }));
    }

    fn last_clear(&self) -> Option<End> {
        Some(End {
            at: self.cleared_at?,
            ..self.end?
        })
    }

    /// Whether an alert that was published until then is not over.
    fn has_ongoing_until(&self, at: Moment, dedupe_for: Duration) -> bool {
        self.entries(dedupe_for)
            .any(|entry| !entry.is_over() && entry.latest.alert.at <= at)
    }
}

impl Entry<'_> {
    /// One alert at this moment that stands for the whole entry, which is not over. It is about a node that has not
    /// recovered; the failures of the other nodes keep their moments.
    fn as_one(&self, at: Moment) -> Raised {
        let mut one = self.named_by.clone();
        for other in self
            .raised
            .iter()
            .filter(|other| other.order() != self.named_by.order())
        {
            one.absorb(other.clone());
        }
        if self.raised.iter().any(|raised| raised.alert.is_per_node) {
            one.count_nodes(self.raised.iter().flat_map(Raised::failures));
            one.alert.is_per_node = true;
            let shown = self.view();
            if shown.affected_node != one.alert.affected()
                && let Some(node) = shown.nodes.into_iter().find(|node| !node.has_recovered)
            {
                (one.alert.affected_node, one.alert.title) = (Some(node.node), node.title);
                one.alert.context.extend(node.context);
            }
        }
        let latest = &self.latest.alert;
        (one.alert.node, one.alert.epoch) = (latest.node.clone(), latest.epoch);
        (one.alert.observed, one.alert.timestamp) = (latest.observed.clone(), latest.timestamp);
        (one.alert.at, one.last) = (at, at);
        one
    }
}
