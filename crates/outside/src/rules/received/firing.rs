//! The alerts that Prometheus reports to a node, until they are over.

use std::collections::BTreeMap;
use std::time::Duration;

use bellwether_message::{Severity, Timestamp};
use serde_json::Value;

use super::{MAX_ALERTS, ReceivedAlert, ended};

/// An alert without an end time is over when it was not reported for this long, as in Alertmanager. Also the shortest
/// time until a published alert is published again.
pub(super) const ENDS_AFTER: Duration = Duration::from_mins(5);

/// The alerts that Prometheus reports to one node.
#[derive(Debug, Default)]
pub struct FiringAlerts {
    /// By key.
    alerts: BTreeMap<String, Firing>,
}

#[derive(Debug, Clone, Copy)]
struct Firing {
    ends_at: Timestamp,
    severity: Severity,
    published_at: Timestamp,
    /// Whether its message was refused. On a full disk the mesh lists the alert, but subscribers have not got it.
    is_unpublished: bool,
}

impl FiringAlerts {
    /// Records a report. Returns the payload to publish: none if the mesh knows all of it. `raised` is the severity of
    /// the alert that the mesh has with this key, unless that is over.
    pub fn on_received(&mut self, alert: &ReceivedAlert, raised: Option<Severity>, now: Timestamp) -> Option<Value> {
        if alert.ends_at.is_some_and(|end| end <= now) {
            let was_firing = self.alerts.remove(&alert.key).is_some();
            return (was_firing || raised.is_some()).then(|| ended(&alert.key));
        }
        let known = self.alerts.get(&alert.key).copied();
        let is_new = raised.is_none_or(|raised| raised < alert.severity);
        // An alert that was just published may not be in the list yet.
        let is_published =
            known.is_some_and(|known| known.severity >= alert.severity && now < known.published_at.after(ENDS_AFTER));
        let publishes = (is_new && !is_published) || known.is_some_and(|known| known.is_unpublished);
        if known.is_some() || self.alerts.len() < MAX_ALERTS {
            let published_at = known.filter(|_| !publishes).map_or(now, |known| known.published_at);
            let firing = Firing {
                ends_at: alert.ends_at.unwrap_or_else(|| now.after(ENDS_AFTER)),
                severity: alert.severity,
                published_at,
                is_unpublished: false,
            };
            self.alerts.insert(alert.key.clone(), firing);
        }
        publishes.then(|| alert.raised())
    }

    /// When a firing alert ends, unless it is reported again.
    pub(crate) fn ends_at(&self, key: &str) -> Option<Timestamp> {
        self.alerts.get(key).map(|firing| firing.ends_at)
    }

    /// Sets the end of an alert by its newest report at any node.
    pub(crate) fn set_end(&mut self, key: &str, ends_at: Timestamp, now: Timestamp) {
        if let Some(firing) = self.alerts.get_mut(key) {
            firing.ends_at = ends_at;
        } else if self.alerts.len() < MAX_ALERTS {
            let firing = Firing {
                ends_at,
                severity: Severity::Info,
                published_at: now,
                is_unpublished: false,
            };
            self.alerts.insert(key.to_owned(), firing);
        }
    }

    /// Marks an alert whose payload could not be published, so that the next report of it is published.
    pub fn on_unpublished(&mut self, key: &str) {
        if let Some(firing) = self.alerts.get_mut(key) {
            firing.is_unpublished = true;
        }
    }

    /// Returns the payloads that end the alerts that are no longer reported. `raised` has the keys of the alerts that
    /// the mesh knows, including alerts reported before this node started, and whether this node has to end them: if
    /// Prometheus cannot reach this node, other nodes may still get reports.
    pub fn on_tick(&mut self, raised: &BTreeMap<String, bool>, now: Timestamp) -> Vec<Value> {
        for key in raised.iter().filter_map(|(key, is_own)| is_own.then_some(key)) {
            if !self.alerts.contains_key(key) {
                self.set_end(key, now.after(ENDS_AFTER), now);
            }
        }
        let over = self.alerts.extract_if(.., |_, firing| firing.ends_at <= now);
        over.filter(|(key, _)| raised.get(key) != Some(&false))
            .map(|(key, _)| ended(&key))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_reports_are_published_once_and_end_when_no_more_follow() {
        let at = |seconds: i64| Timestamp::from_millis(seconds * 1000);
        let none = BTreeMap::new();
        let mut alert = ReceivedAlert::read(br#"[{"labels":{"alertname":"Slow","severity":"warning"}}]"#)
            .unwrap()
            .0
            .remove(0);
        let mut firing = FiringAlerts::default();
        assert!(firing.on_received(&alert, None, at(0)).is_some());
        firing.on_unpublished(&alert.key);
        assert!(firing.on_received(&alert, None, at(0)).is_some(), "the disk was full");
        firing.on_unpublished(&alert.key);
        assert!(
            firing.on_received(&alert, Some(Severity::Warning), at(0)).is_some(),
            "it is only listed"
        );
        assert!(firing.on_received(&alert, None, at(1)).is_none(), "it is on its way");
        assert!(firing.on_received(&alert, Some(Severity::Warning), at(60)).is_none());
        alert.severity = Severity::Critical;
        assert!(
            firing.on_received(&alert, Some(Severity::Warning), at(61)).is_some(),
            "it is worse"
        );
        // It was resolved by hand, but still fires.
        assert!(firing.on_received(&alert, None, at(200)).is_none());
        assert!(firing.on_received(&alert, None, at(400)).is_some());
        assert!(firing.on_tick(&none, at(699)).is_empty());
        assert_eq!(firing.on_tick(&none, at(700)).len(), 1);
        assert!(firing.on_tick(&none, at(9_999)).is_empty());
        // After a restart, it gets the same time.
        let raised = |is_own| BTreeMap::from([(alert.key.clone(), is_own)]);
        assert!(firing.on_tick(&raised(true), at(10_000)).is_empty());
        assert_eq!(firing.on_tick(&raised(true), at(10_300)).len(), 1);
        // Another node is responsible for it.
        assert!(firing.on_received(&alert, None, at(10_300)).is_some());
        assert!(firing.on_tick(&raised(false), at(10_600)).is_empty());
        // Prometheus reports its end.
        alert.ends_at = Some(at(10_700));
        let ended = firing.on_received(&alert, Some(Severity::Critical), at(10_700));
        assert!(ended.is_some());
        assert!(firing.on_received(&alert, None, at(10_701)).is_none());
    }
}
