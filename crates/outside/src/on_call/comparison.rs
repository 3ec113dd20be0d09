//! Compares the alerts of the mesh with the incidents at a service, and keeps the shared records of these incidents.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bellwether::alerts::{AlertView, Alerts, common_cause};
use bellwether::catalogue::alert::NODE_FAILURE;
use bellwether_problems::Kind::UnitFailing;

use super::holding::Holding;
use super::{Memory, notifications};
use crate::keys;
use crate::rules::Kind;
use crate::rules::doubt::{COMPLETE_AFTER, doubt};
use crate::rules::flapping::MAX_LATE;
use crate::rules::incident::{Difference, Event, Incident, Notice, Recipient, Rule, is_about_lost_nodes};
use crate::rules::remembered::{self, Fate, Remembered};
use crate::rules::told::SILENCED;
use crate::rules::updates::Updates;
use crate::sending::Sending;

/// How often all alerts are compared, and not only those that have changed. That finds the alerts which have waited
/// because the service had too many incidents.
const COMPARE_ALL_EVERY: Duration = Duration::from_secs(30);

/// Finds the notices for a service, without reading all alerts for each change.
#[derive(Debug, Default)]
pub(super) struct Comparison {
    /// The incidents at the service whose alerts are listed, as the nodes share them.
    pub(super) known: Vec<Incident>,
    remembered: Vec<Remembered>,
    updates: Updates,
    holding: Holding,
    /// Since when each [doubted](doubt) trigger is due, by the id of its incident.
    doubted: BTreeMap<String, Duration>,
    /// When each alert was last a part of another incident, by its id.
    parts: BTreeMap<String, Duration>,
    /// The version of the alerts that was compared last.
    version: u64,
    /// The keys of the notices that were due then.
    unsettled: BTreeSet<String>,
    /// When all alerts were last compared, and on what basis: how often other nodes had changed records, the version of
    /// the silences and tags, and whether the alerts were complete.
    of_all: Option<(Duration, (u64, u64, bool))>,
}

impl Comparison {
    /// Returns the notices to send to the service.
    pub(super) fn due(&mut self, sending: &Sending, memory: &Memory) -> Vec<Notice> {
        let (alerts, learned, now) = (sending.node.alerts(), sending.shared.learned(), sending.elapsed());
        if !alerts.is_up_to_date() {
            self.read(sending);
            return Vec::new();
        }
        let has_joined = sending
            .node
            .internals()
            .mesh()
            .is_none_or(|mesh| mesh.has_joined() || mesh.is_first_to_start());
        let rule = Rule {
            severity: sending.endpoint.severity,
            level: sending.endpoint.alert_level(),
            is_complete: !sending.node.is_signed() || (has_joined && sending.node.uptime() >= COMPLETE_AFTER),
        };
        let paging = alerts.paging();
        let basis = (learned, paging.version, rule.is_complete);
        let is_valid = self
            .of_all
            .is_some_and(|(at, before)| now < at + COMPARE_ALL_EVERY && before == basis);
        let mut keys = alerts.changed_since(&mut self.version).filter(|_| is_valid);
        let listed = match &mut keys {
            Some(keys) => {
                keys.append(&mut self.unsettled);
                self.with_common_causes(&alerts, keys)
            }
            None => {
                self.read(sending);
                self.of_all = Some((now, basis));
                if rule.is_complete {
                    notifications::forget_unlisted(sending);
                }
                alerts.all()
            }
        };
        let is_meant = |key: &str| keys.as_ref().is_none_or(|keys| keys.contains(key));
        self.recall(sending, is_meant);
        let route = sending.endpoint.route();
        let recipient = Recipient {
            rule,
            is_per_host: sending.endpoint.kind == Kind::Alertmanager,
            rings_again: sending.endpoint.kind.gets_text(),
            verdict: &|alert, node| paging.verdict(alert, node, &route),
            tags: &|alert, node| paging.tags(alert, node),
            lost: &|| alerts.with_prefix(NODE_FAILURE),
        };
        let mut difference = Difference::of(&listed, &self.known, is_meant, &recipient);
        self.follow_unconfirmed(&mut difference, |known| {
            Difference::of(&listed, known, is_meant, &recipient)
        });
        let silenced = difference
            .silenced
            .into_iter()
            .map(|one| Notice::new(Event::Trigger, one));
        notifications::report(sending, &Vec::from_iter(silenced), &SILENCED.into(), None);
        // Alertmanager mirrors the list: it ends by itself what is not repeated.
        let mut due = match recipient.is_per_host {
            true => difference.notices,
            false => self.sift(sending, difference.notices, is_meant),
        };
        due.extend(
            difference
                .recovered
                .into_values()
                .map(|one| Notice::new(Event::Resolve, one)),
        );
        // The incidents of lost nodes and of units change with alerts that have other keys.
        let follows_others = |key: &str| is_about_lost_nodes(key) || key.starts_with(UnitFailing.name());
        let unsettled = due
            .iter()
            .map(|notice| &notice.incident)
            .chain(difference.updates.values())
            .chain(self.known.iter().filter(|incident| follows_others(&incident.key)));
        self.unsettled = unsettled.map(|incident| incident.key.clone()).collect();
        let waiting = self.holding.waiting(sending, memory, &mut due, &self.known);
        self.delay_doubted(sending, &mut due);
        due.retain(|notice| !waiting.contains(&notice.incident.id));
        // A unit counts as well only minutes after its service. That must not page.
        self.parts.extend(difference.parts.into_iter().map(|id| (id, now)));
        self.parts.retain(|_, at| now < *at + MAX_LATE);
        due.retain(|notice| !notice.is_page() || !self.parts.contains_key(notice.incident.alert_id()));
        let updates = self.updates.ready(difference.updates, now);
        due.extend(updates.into_iter().map(|one| Notice::new(Event::Trigger, one)));
        due
    }

    /// The alerts with these keys. If one of them has a common cause, the keys of all alerts that may share it are added.
    fn with_common_causes(&self, alerts: &Alerts, keys: &mut BTreeSet<String>) -> Vec<AlertView> {
        let listed = alerts.with_keys(keys);
        let remembered = self.remembered.iter().map(|one| &one.incident);
        let joint = self.known.iter().chain(remembered).filter(|one| one.cause().is_some());
        if listed.iter().all(|alert| common_cause(alert).is_none()) && joint.clone().all(|one| !keys.contains(&one.key))
        {
            return listed;
        }
        keys.extend(joint.map(|one| one.key.clone()));
        keys.extend(alerts.of_nodes().into_iter().map(|(key, ..)| key));
        alerts.with_keys(keys)
    }

    /// The notices that tell the service something new.
    pub(super) fn without_repetitions(&self, notices: &[Notice]) -> Vec<Notice> {
        let is_new = |notice: &&Notice| notice.event != Event::Trigger || !self.known.contains(&notice.incident);
        notices.iter().filter(is_new).cloned().collect()
    }

    /// Records for all nodes that new incidents may reach the service. Returns the ids of those that were not sent before.
    pub(super) fn record_unconfirmed(&mut self, sending: &Sending, notices: &[Notice]) -> Vec<String> {
        let mut ids = Vec::new();
        for Notice { event, incident } in notices {
            let is_new = *event == Event::Trigger && !self.is_known(&incident.id) && !self.is_remembered(&incident.id);
            if is_new && sending.shared.has_endpoint(&sending.name) {
                self.remember(
                    sending,
                    Remembered::unconfirmed(incident.clone(), sending.node.internals().timestamp()),
                );
                ids.push(incident.id.clone());
            }
        }
        ids
    }

    /// Records the incidents at the service for all nodes.
    pub(super) fn record(&mut self, sending: &Sending, notices: &[Notice]) {
        for Notice { event, incident } in notices {
            self.set_known(sending, incident, *event != Event::Resolve);
            self.forget(sending, &incident.id);
            self.updates.on_sent(&incident.id, sending.elapsed());
        }
    }

    /// An incident whose end has failed may be closed at the service, so it must not stand for the next alert with its key.
    pub(super) fn record_failure(&mut self, sending: &Sending, notices: &[Notice]) {
        for Notice { event, incident } in notices {
            if *event == Event::Resolve && self.is_known(&incident.id) {
                self.remember(
                    sending,
                    Remembered::unconfirmed(incident.clone(), sending.node.internals().timestamp()),
                );
                self.set_known(sending, incident, false);
            }
        }
    }

    /// Removes a remembered incident.
    pub(super) fn forget(&mut self, sending: &Sending, id: &str) {
        self.remembered.retain(|one| one.incident.id != id);
        sending.shared.remove(&keys::remembered(&sending.name, id));
    }

    /// Adds the acknowledgements and ends of the unconfirmed incidents whose triggers are no longer due.
    fn follow_unconfirmed(&self, difference: &mut Difference, compare: impl Fn(&[Incident]) -> Difference) {
        let due = BTreeSet::from_iter(difference.notices.iter().map(|notice| &notice.incident.id));
        let unconfirmed = self
            .remembered
            .iter()
            .filter(|one| one.is_unconfirmed)
            .map(|one| one.incident.clone());
        let left = Vec::from_iter(unconfirmed.filter(|one| !due.contains(&one.id) && !self.is_known(&one.id)));
        if !left.is_empty() {
            let ids = BTreeSet::from_iter(left.iter().map(|one| one.id.clone()));
            let mut found = compare(&[self.known.as_slice(), left.as_slice()].concat());
            found
                .notices
                .retain(|notice| notice.event != Event::Trigger && ids.contains(&notice.incident.id));
            found.recovered.retain(|id, _| ids.contains(id));
            difference.notices.extend(found.notices);
            difference.recovered.extend(found.recovered);
        }
    }

    fn delay_doubted(&mut self, sending: &Sending, due: &mut Vec<Notice>) {
        let (before, now) = (std::mem::take(&mut self.doubted), sending.elapsed());
        let is_of_other_node = |id: &str| {
            let writer = sending.shared.changed_by(&keys::incident(&sending.name, id));
            writer.is_some_and(|writer| writer != *sending.node.id())
        };
        due.retain(|Notice { event, incident }| {
            let is_first_try = *event == Event::Trigger && !self.is_remembered(&incident.id);
            let Some(delay) = is_first_try
                .then(|| doubt(incident, &self.known, is_of_other_node))
                .flatten()
            else {
                return true;
            };
            let since = before.get(&incident.id).copied().unwrap_or(now);
            self.doubted.insert(incident.id.clone(), since);
            now >= since + delay
        });
    }

    fn read(&mut self, sending: &Sending) {
        let (shared, name) = (&sending.shared, &sending.name);
        self.known = Vec::from_iter(shared.all(&keys::incidents(name)).into_iter().map(|(_, one)| one));
        self.remembered = Vec::from_iter(shared.all(&keys::all_remembered(name)).into_iter().map(|(_, one)| one));
        for old in remembered::forget(&mut self.remembered, sending.node.internals().timestamp()) {
            shared.remove(&keys::remembered(name, &old.incident.id));
        }
    }

    /// Takes back the remembered incidents whose alerts have reached this node.
    fn recall(&mut self, sending: &Sending, is_meant: impl Fn(&str) -> bool) {
        let alerts = sending.node.alerts();
        let is_back = |one: &mut Remembered| {
            !one.is_unconfirmed && is_meant(&one.incident.key) && fate(&alerts, &one.incident) == Fate::Listed
        };
        for Remembered { incident, .. } in Vec::from_iter(self.remembered.extract_if(.., is_back)) {
            self.set_known(sending, &incident, true);
            sending.shared.remove(&keys::remembered(&sending.name, &incident.id));
        }
    }

    /// Remembers the incidents whose alerts have only left the list, and returns the notices to send.
    fn sift(&mut self, sending: &Sending, due: Vec<Notice>, is_meant: impl Fn(&str) -> bool) -> Vec<Notice> {
        let alerts = sending.node.alerts();
        let meant = self
            .remembered
            .iter()
            .filter(|one| !one.is_unconfirmed)
            .map(|one| &one.incident)
            .filter(|incident| is_meant(&incident.key));
        let (notices, unlisted) = remembered::sift(due, &self.known, meant, |incident| fate(&alerts, incident));
        for incident in unlisted {
            // An unconfirmed incident is remembered already.
            if self.is_known(&incident.id) {
                self.remember(
                    sending,
                    Remembered::new(incident.clone(), sending.node.internals().timestamp()),
                );
                self.set_known(sending, &incident, false);
            }
        }
        notices
    }

    fn remember(&mut self, sending: &Sending, one: Remembered) {
        sending
            .shared
            .set(&keys::remembered(&sending.name, &one.incident.id), &one);
        self.remembered.push(one);
    }

    fn is_known(&self, id: &str) -> bool {
        self.known.iter().any(|known| known.id == id)
    }

    fn is_remembered(&self, id: &str) -> bool {
        self.remembered.iter().any(|one| one.incident.id == id)
    }

    fn set_known(&mut self, sending: &Sending, incident: &Incident, is_known: bool) {
        let key = keys::incident(&sending.name, &incident.id);
        self.known.retain(|known| known.id != incident.id);
        if is_known {
            sending.shared.set(&key, incident);
            self.known.push(incident.clone());
        } else {
            sending.shared.remove(&key);
        }
    }
}

fn fate(alerts: &Alerts, incident: &Incident) -> Fate {
    if alerts.has_ended(&incident.key, incident.alert_id(), &incident.node, incident.raised_at) {
        return Fate::Ended;
    }
    // Only programs use an id again. Nodes that raise one alert with the same id do so at different times.
    let is_later = |alert: &AlertView| {
        alert.raised_at > incident.raised_at
            && bellwether_problems::Kind::of_alert(&alert.key, alert.node.as_str(), &alert.context).is_none()
    };
    match alerts.one(incident.alert_id()) {
        Some(alert) if alert.key != incident.key || is_later(&alert) => Fate::Replaced,
        Some(_) => Fate::Listed,
        None => Fate::Unlisted,
    }
}
