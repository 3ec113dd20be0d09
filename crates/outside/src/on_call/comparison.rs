//! Compares the alerts of the mesh with the incidents at a service, and keeps the shared records of these incidents.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bellwether::alerts::{AlertView, Alerts};

use crate::keys;
use crate::rules::Kind;
use crate::rules::incident::{self, Event, Incident, Notice, Rule};
use crate::rules::remembered::{self, Fate, Remembered};
use crate::sending::Sending;

/// How often all alerts are compared, and not only those that have changed. That finds the alerts which have waited
/// because the service had too many incidents.
const COMPARE_ALL_EVERY: Duration = Duration::from_secs(30);
/// Time until a node that has started, or was cut off, knows all alerts of its mesh.
const COMPLETE_AFTER: Duration = Duration::from_secs(30);

/// Finds the notices for a service, without reading all alerts for each change.
#[derive(Debug, Default)]
pub(super) struct Comparison {
    /// The incidents at the service whose alerts are listed, as the nodes share them.
    pub(super) known: Vec<Incident>,
    remembered: Vec<Remembered>,
    /// Since when each [doubted](Self::delay_doubted) trigger is due, by the id of its incident.
    doubted: BTreeMap<String, Duration>,
    /// The version of the alerts that was compared last.
    version: u64,
    /// The keys of the notices that were due then.
    unsettled: BTreeSet<String>,
    /// When all alerts were last compared, how often other nodes had changed records until then, and whether the alerts
    /// were complete.
    of_all: Option<(Duration, u64, bool)>,
}

impl Comparison {
    /// Returns the notices to send to the service.
    pub(super) fn due(&mut self, sending: &Sending) -> Vec<Notice> {
        let (alerts, learned, now) = (sending.node.alerts(), sending.shared.learned(), sending.elapsed());
        if !alerts.is_up_to_date() {
            self.read(sending);
            return Vec::new();
        }
        let rule = Rule {
            severity: sending.endpoint.severity,
            level: sending.endpoint.alert_level(),
            is_complete: !sending.node.is_signed() || sending.node.uptime() >= COMPLETE_AFTER,
        };
        let is_valid = self.of_all.is_some_and(|(at, known, was_complete)| {
            now < at + COMPARE_ALL_EVERY && known == learned && was_complete == rule.is_complete
        });
        let mut keys = alerts.changed_since(&mut self.version).filter(|_| is_valid);
        let listed = match &mut keys {
            Some(keys) => {
                keys.append(&mut self.unsettled);
                alerts.with_keys(keys)
            }
            None => {
                self.read(sending);
                self.of_all = Some((now, learned, rule.is_complete));
                alerts.all()
            }
        };
        let is_meant = |key: &str| keys.as_ref().is_none_or(|keys| keys.contains(key));
        self.recall(sending, is_meant);
        let mut due = incident::due_for(&listed, &self.known, is_meant, rule);
        // Alertmanager mirrors the list: it ends by itself what is not repeated.
        if sending.endpoint.kind != Kind::Alertmanager {
            due = self.sift(sending, due, is_meant);
        }
        self.unsettled = due.iter().map(|notice| notice.incident.key.clone()).collect();
        self.delay_doubted(sending, &mut due);
        due
    }

    /// Records the incidents at the service for all nodes.
    pub(super) fn record(&mut self, sending: &Sending, notices: &[Notice]) {
        for Notice { event, incident } in notices {
            self.set_known(sending, incident, *event != Event::Resolve);
            self.remembered.retain(|one| one.incident.id != incident.id);
            sending.shared.remove(&keys::remembered(&sending.name, &incident.id));
        }
    }

    /// Delays the triggers of incidents that another node has resolved. A node that was away may learn of that before it
    /// learns of the end of the alert.
    fn delay_doubted(&mut self, sending: &Sending, due: &mut Vec<Notice>) {
        let (before, now) = (std::mem::take(&mut self.doubted), sending.elapsed());
        due.retain(|Notice { event, incident }| {
            let writer = || sending.shared.changed_by(&keys::incident(&sending.name, &incident.id));
            if *event != Event::Trigger || writer().is_none_or(|writer| writer == *sending.node.id()) {
                return true;
            }
            let since = before.get(&incident.id).copied().unwrap_or(now);
            self.doubted.insert(incident.id.clone(), since);
            now >= since + COMPLETE_AFTER
        });
    }

    fn read(&mut self, sending: &Sending) {
        let (shared, name) = (&sending.shared, &sending.name);
        self.known = Vec::from_iter(shared.all(&keys::incidents(name)).into_iter().map(|(_, one)| one));
        self.remembered = Vec::from_iter(shared.all(&keys::all_remembered(name)).into_iter().map(|(_, one)| one));
        for old in remembered::forget(&mut self.remembered, sending.node.timestamp()) {
            shared.remove(&keys::remembered(name, &old.incident.id));
        }
    }

    /// Takes back the remembered incidents whose alerts have reached this node.
    fn recall(&mut self, sending: &Sending, is_meant: impl Fn(&str) -> bool) {
        let alerts = sending.node.alerts();
        let is_back =
            |one: &mut Remembered| is_meant(&one.incident.key) && fate(&alerts, &one.incident) == Fate::Listed;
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
            .map(|one| &one.incident)
            .filter(|incident| is_meant(&incident.key));
        let (notices, unlisted) = remembered::sift(due, &self.known, meant, |incident| fate(&alerts, incident));
        for incident in unlisted {
            let one = Remembered::new(incident, sending.node.timestamp());
            sending
                .shared
                .set(&keys::remembered(&sending.name, &one.incident.id), &one);
            self.set_known(sending, &one.incident, false);
            self.remembered.push(one);
        }
        notices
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
