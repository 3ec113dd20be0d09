//! The last health of each service that has reported through one node.

mod cards;
mod report;
mod trouble;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bellwether_message::views::{Service, ServiceHost, ServiceStatus};
use bellwether_message::{NodeId, Timestamp};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

pub use self::cards::{Card, Cards, RENEW_EVERY};
pub use self::report::{Report, stopped_service};
pub use self::trouble::Trouble;

/// Entries of one node. When the table is full, a new entry replaces the entry with the oldest report among those that
/// neither fail nor have an interval; if there is none, it is refused.
pub const MAX_ENTRIES: usize = 1_024;
/// Reports that a service may miss before it is silent.
const MISSED_REPORTS: u32 = 3;
/// Added to the time of these reports, so that the third is not missed by a few milliseconds.
const SLACK: Duration = Duration::from_millis(500);

/// A service on one host. It is stored as this JSON: a new field needs a default, and none may be renamed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// Name of the service.
    pub service: String,
    /// The originating node of its reports.
    pub node: String,
    /// Topic of the last report.
    pub topic: String,
    /// Its health.
    pub status: ServiceStatus,
    /// Since when it has this status.
    pub since: Timestamp,
    /// When it has last reported.
    pub last_report: Timestamp,
    /// The interval that it has named.
    #[serde(default)]
    pub interval_ms: Option<u64>,
    /// Details of the last report.
    #[serde(default)]
    pub details: Map<String, Value>,
    /// Whether a check of this node reports it. It ends with that check.
    #[serde(default)]
    pub is_check: bool,
    /// When the last report arrived in this epoch; zero for an entry of an earlier epoch.
    #[serde(skip)]
    heard_at: Duration,
}

impl Entry {
    /// The entry as others see it, without tags.
    pub fn view(&self, reporting_node: &NodeId) -> ServiceHost {
        let mut host = ServiceHost::unknown(self.node.clone(), reporting_node.clone(), self.topic.clone());
        (host.status, host.since, host.last_report) = (self.status, Some(self.since), Some(self.last_report));
        host.details.clone_from(&self.details);
        host
    }
}

/// The services of one node.
#[derive(Debug, Default)]
pub struct ServiceTable {
    /// By service and originating node.
    entries: BTreeMap<(String, String), Entry>,
    /// Rises when an entry is added or removed, or changes its status.
    pub version: u64,
    /// Rises when an entry is added or removed.
    pub names_version: u64,
    /// Reports that were not kept because the table was full.
    pub refused: u64,
}

impl ServiceTable {
    /// All entries, by service and node.
    pub fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.entries.values()
    }

    /// Whether a service has an entry.
    pub fn has(&self, service: &str) -> bool {
        let mut from = self.entries.range((service.to_owned(), String::new())..);
        from.next().is_some_and(|(_, entry)| entry.service == service)
    }

    /// Adds the entries of an earlier epoch, except those that have reported since.
    pub fn restore(&mut self, entries: impl IntoIterator<Item = Entry>) {
        for entry in entries.into_iter().take(MAX_ENTRIES.saturating_sub(self.entries.len())) {
            let key = (entry.service.clone(), entry.node.clone());
            self.entries.entry(key).or_insert(entry);
            self.names_version += 1;
        }
    }

    /// Keeps a report. Returns false if the table is full.
    pub fn on_report(&mut self, report: Report, is_check: bool, at: Timestamp, now: Duration) -> bool {
        let key = (report.service.clone(), report.node.clone());
        let before = self.entries.get(&key).map(|entry| (entry.status, entry.since));
        if before.is_none() {
            if !self.make_room() {
                self.refused += 1;
                return false;
            }
            self.names_version += 1;
        }
        let since = before
            .filter(|(status, _)| *status == report.status)
            .map(|(_, since)| since);
        self.version += u64::from(since.is_none());
        let entry = Entry {
            service: report.service,
            node: report.node,
            topic: report.topic,
            status: report.status,
            since: since.unwrap_or(at),
            last_report: at,
            interval_ms: report.interval_ms,
            details: report.details,
            is_check,
            heard_at: now,
        };
        self.entries.insert(key, entry);
        true
    }

    fn make_room(&mut self) -> bool {
        if self.entries.len() < MAX_ENTRIES {
            return true;
        }
        let entries = self.entries.iter();
        let idle = entries.filter(|(_, entry)| entry.interval_ms.is_none() && !entry.status.is_failing());
        let oldest = idle.min_by_key(|(_, entry)| entry.heard_at).map(|(key, _)| key.clone());
        oldest.is_some_and(|key| self.entries.remove(&key).is_some())
    }

    /// Marks the services that have missed their reports. After a restart, each has its whole time again.
    pub fn on_tick(&mut self, at: Timestamp, now: Duration) {
        for entry in self.entries.values_mut() {
            let may_pause = |ms| {
                Duration::from_millis(ms)
                    .saturating_mul(MISSED_REPORTS)
                    .saturating_add(SLACK)
            };
            let has_missed = entry
                .interval_ms
                .is_some_and(|ms| now.saturating_sub(entry.heard_at) > may_pause(ms));
            if has_missed && entry.status != ServiceStatus::Silent {
                (entry.status, entry.since) = (ServiceStatus::Silent, at);
                self.version += 1;
            }
        }
    }

    /// Removes a service, on one host or on all. Returns the hosts on which it was known.
    pub fn remove(&mut self, name: &str, node: Option<&str>) -> Vec<String> {
        self.remove_where(|entry| Service::is_named(&entry.service, name) && node.is_none_or(|node| node == entry.node))
    }

    /// Removes the services of checks other than these.
    pub fn keep_checks(&mut self, names: &BTreeSet<String>) {
        self.remove_where(|entry| entry.is_check && !names.contains(&entry.service));
    }

    fn remove_where(&mut self, is_gone: impl Fn(&Entry) -> bool) -> Vec<String> {
        let gone = self.entries.extract_if(.., |_, entry| is_gone(entry));
        let nodes: Vec<String> = gone.map(|(_, entry)| entry.node).collect();
        self.version += nodes.len() as u64;
        self.names_version += nodes.len() as u64;
        nodes
    }
}

#[cfg(test)]
mod tests;
