//! The last health of each service that has reported through one node.

mod cards;
mod deadline;
mod fitness;
mod moving;
mod ownership;
mod report;
mod shared_jobs;
mod trouble;

use std::collections::BTreeMap;
use std::time::Duration;

use bellwether_message::views::{Service, ServiceHost, ServiceStatus};
use bellwether_message::{NodeId, Severity, Timestamp};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

pub use self::cards::{Card, Cards, RENEW_EVERY, Reported};
pub use self::fitness::Fitness;
pub use self::moving::{by_own_clock, names_one_host, supersedes};
pub use self::report::{Report, Stop};
pub(crate) use self::report::{has_fields, is_report};
pub use self::trouble::Trouble;

/// Entries of one node. When the table is full, a new entry replaces the entry with the oldest report among those that
/// neither fail nor have an interval; if there is none, it is refused. The up to 256 checks are added in any case.
pub const MAX_ENTRIES: usize = 1_024;

/// The name of a service, and its host.
pub type Key = (String, String);

/// What a check has set for its service. `None`: as for all services.
#[derive(Debug, Clone, Copy, Default)]
pub struct CheckAlert {
    /// Severity of the alert about its failure.
    pub severity: Option<Severity>,
    /// How long it fails before it has an alert.
    pub grace: Option<Duration>,
    /// For a declared job, which reports by itself: the time without a report after which it is silent.
    pub missed_after_ms: Option<u64>,
    /// The port at which other hosts reach it.
    pub port: Option<u16>,
}

/// Why a report is not kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Refused {
    /// The table is full.
    Full,
    /// The service belongs to a check, or to the publishers of another topic.
    Foreign,
}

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
    /// For a job that this node declares: the time without a report after which it is silent. It ends with its declaration.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    missed_after_ms: Option<u64>,
    /// Since when it has been failing, or degraded. Unlike `since`, it stays when an unhealthy service falls silent.
    #[serde(default)]
    unwell_since: Option<Timestamp>,
    /// The status that it had before the present status.
    #[serde(default)]
    previous: Option<ServiceStatus>,
    /// The time that was left until its deadline, at the last tick.
    #[serde(default)]
    left_ms: Option<u64>,
    /// The port of its check, or the last one that it has reported.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    port: Option<u16>,
    #[serde(skip)]
    fitness: Fitness,
    /// When it counts as silent, unless it reports.
    #[serde(skip)]
    deadline: Option<Duration>,
    /// When the last report arrived in this epoch; zero for an entry of an earlier epoch.
    #[serde(skip)]
    heard_at: Duration,
    /// When it became well, degraded or failing in this epoch.
    #[serde(skip)]
    changed_at: Duration,
    /// When it was last compared with the entries of other nodes, since that change.
    #[serde(skip)]
    compared_at: Option<Duration>,
    /// Whether this node is the one to raise its alert, by that comparison.
    #[serde(skip)]
    is_leading: bool,
    /// Whether it has a run under a lock that other nodes have not been told.
    #[serde(skip)]
    is_untold: bool,
}

fn is_unwell(status: ServiceStatus) -> bool {
    status >= ServiceStatus::Degraded
}

/// Whether two statuses lead to the same alert.
fn are_alike(one: ServiceStatus, other: ServiceStatus) -> bool {
    one == other || (one.is_failing() && other.is_failing())
}

impl Entry {
    fn new((service, node): Key, at: Timestamp) -> Self {
        Self {
            service,
            node,
            topic: String::new(),
            status: ServiceStatus::Unknown,
            since: at,
            last_report: at,
            interval_ms: None,
            details: Map::new(),
            is_check: false,
            missed_after_ms: None,
            unwell_since: None,
            previous: None,
            left_ms: None,
            port: None,
            fitness: Fitness::Unchecked,
            deadline: None,
            heard_at: Duration::ZERO,
            changed_at: Duration::ZERO,
            compared_at: None,
            is_leading: false,
            is_untold: false,
        }
    }

    /// Returns whether the status is new.
    fn set_status(&mut self, status: ServiceStatus, at: Timestamp, now: Duration) -> bool {
        if status == self.status {
            return false;
        }
        if !are_alike(status, self.status) {
            (self.unwell_since, self.changed_at) = (is_unwell(status).then_some(at), now);
            (self.compared_at, self.is_leading) = (None, false);
        }
        (self.previous, self.status, self.since) = (Some(self.status), status, at);
        true
    }

    /// Whether the configuration of this node has it: as a check, or as a declared job.
    pub fn is_configured(&self) -> bool {
        self.is_check || self.missed_after_ms.is_some()
    }

    /// Its status or, while that is unknown, its previous status.
    pub fn last_known_status(&self) -> ServiceStatus {
        self.previous
            .filter(|_| self.status == ServiceStatus::Unknown)
            .unwrap_or(self.status)
    }

    /// Whether the status is sure enough for an alert: a check has failed more than once, and no other node knows better
    /// about a program or a job.
    pub fn is_confirmed(&self, trouble: &Trouble) -> bool {
        match self.is_check {
            true => self.since != self.last_report || trouble.has_relapsed(),
            false if self.is_job() => self.is_job_confirmed(),
            false => self.is_leading || !self.can_move(),
        }
    }

    /// The time within which a check has to run again, or other nodes have to be asked again, because an alert is near.
    pub fn look_again_within(&self, grace: Duration, now: Duration) -> Option<Duration> {
        trouble::look_again_within(now.saturating_sub(self.changed_at), grace).filter(|_| is_unwell(self.status))
    }

    /// Its service and host.
    pub fn key(&self) -> Key {
        (self.service.clone(), self.node.clone())
    }

    fn is_named(&self, name: &str, node: Option<&str>) -> bool {
        Service::is_named(&self.service, name) && node.is_none_or(|node| node == self.node)
    }
}

/// The services of one node.
#[derive(Debug, Default)]
pub struct ServiceTable {
    entries: BTreeMap<Key, Entry>,
    /// The checks of this node; `None` until the program has named them.
    checks: Option<BTreeMap<Key, CheckAlert>>,
    /// Rises with each change that should soon be on disk.
    pub version: u64,
    /// Rises when an entry is added or removed, gets or loses its interval, and when the checks are set.
    pub names_version: u64,
    /// Reports that were not kept because the table was full.
    pub refused: u64,
}

impl ServiceTable {
    /// All entries, by service and node.
    pub fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.entries.values()
    }

    /// The entry of a service on a host.
    pub fn entry(&self, key: &Key) -> Option<&Entry> {
        self.entries.get(key)
    }

    /// An entry as others see it, without tags.
    pub fn view(&self, entry: &Entry, reporting_node: &NodeId) -> ServiceHost {
        let mut host = ServiceHost::unknown(entry.node.clone(), reporting_node.clone(), entry.topic.clone());
        (host.status, host.since, host.last_report) = (entry.status, Some(entry.since), Some(entry.last_report));
        host.details.clone_from(&entry.details);
        host.severity = entry
            .is_configured()
            .then(|| self.check(&entry.key())?.severity)
            .flatten();
        host
    }

    /// The entries of a service.
    pub fn of(&self, service: &str) -> impl Iterator<Item = &Entry> {
        let from = self.entries.range((service.to_owned(), String::new())..);
        from.map(|(_, entry)| entry)
            .take_while(move |entry| entry.service == service)
    }

    /// Whether a service has an entry.
    pub fn has(&self, service: &str) -> bool {
        self.of(service).next().is_some()
    }

    /// What the check of a service has set, if it has a check.
    pub fn check_alert(&self, service: &str) -> CheckAlert {
        let checked = self.of(service).find(|entry| entry.is_configured());
        checked.and_then(|entry| self.check(&entry.key())).unwrap_or_default()
    }

    fn check(&self, key: &Key) -> Option<CheckAlert> {
        self.checks.as_ref()?.get(key).copied()
    }

    /// Adds the entries of an earlier epoch, except those that have reported since.
    pub fn restore(&mut self, entries: impl IntoIterator<Item = Entry>, at: Timestamp, now: Duration) {
        let mut programs = self.entries().filter(|entry| !entry.is_configured()).count();
        for mut entry in entries {
            if self.entries.contains_key(&entry.key()) || (!entry.is_configured() && programs >= MAX_ENTRIES) {
                continue;
            }
            programs += usize::from(!entry.is_configured());
            entry.set_deadline(entry.left_after_restart(at), now);
            self.entries.insert(entry.key(), entry);
            self.names_version += 1;
        }
    }

    /// Keeps the report of a program, or the result of a check.
    ///
    /// # Errors
    /// [`Refused`]; no entry has changed.
    pub fn on_report(&mut self, report: Report, is_check: bool, at: Timestamp, now: Duration) -> Result<(), Refused> {
        let key = (report.service, report.node);
        let known = self.entries.get(&key);
        let may_replace = known.is_none_or(|entry| ownership::may_report(&report.topic, &entry.service, &entry.topic));
        let check = self.check(&key);
        let missed_after_ms = check.and_then(|check| check.missed_after_ms);
        if !may_replace || is_check != (check.is_some() && missed_after_ms.is_none()) {
            return Err(Refused::Foreign);
        }
        let is_new = known.is_none();
        if is_new && check.is_none() && !self.make_room() {
            self.refused += 1;
            return Err(Refused::Full);
        }
        let entry = self
            .entries
            .entry(key)
            .or_insert_with_key(|key| Entry::new(key.clone(), at));
        let status = report.status.unwrap_or(match entry.status {
            // A word that is not understood is no good news.
            status @ (ServiceStatus::Unhealthy | ServiceStatus::Degraded) => status,
            _ => ServiceStatus::Unknown,
        });
        entry.note_fitness(status, is_check);
        let port = match check {
            Some(check) => check.port,
            None => fitness::port_in(&report.details).or(entry.port),
        };
        let has_moved = std::mem::replace(&mut entry.port, port) != port;
        let has_changed = entry.set_status(status, at, now) || has_moved;
        let is_expected_anew = entry.interval_ms.is_some() != report.interval_ms.is_some();
        (entry.topic, entry.interval_ms, entry.details) = (report.topic, report.interval_ms, report.details);
        (entry.is_check, entry.last_report, entry.heard_at) = (is_check, at, now);
        entry.missed_after_ms = missed_after_ms;
        entry.note_own_run();
        entry.set_deadline(entry.longest_pause(), now);
        self.version += u64::from(is_new || has_changed || entry.reports_seldom());
        self.names_version += u64::from(is_new || is_expected_anew);
        Ok(())
    }

    fn make_room(&mut self) -> bool {
        if self.entries.len() < MAX_ENTRIES {
            return true;
        }
        let entries = self.entries.iter();
        let idle = entries.filter(|(_, entry)| entry.longest_pause().is_none() && !entry.status.is_failing());
        let oldest = idle.min_by_key(|(_, entry)| entry.heard_at).map(|(key, _)| key.clone());
        oldest.is_some_and(|key| self.entries.remove(&key).is_some())
    }

    /// Marks the services that have missed their reports.
    pub fn on_tick(&mut self, at: Timestamp, now: Duration) {
        for entry in self.entries.values_mut() {
            if entry.count_down(now) && !entry.awaits_comparison(now) {
                entry.fitness = Fitness::Unfit;
                self.version += u64::from(entry.set_status(ServiceStatus::Silent, at, now));
            }
        }
    }

    /// Removes a service, on one host or on all, except the result of a check. Returns the hosts on which it was removed.
    pub fn remove(&mut self, name: &str, node: Option<&str>) -> Vec<String> {
        self.remove_where(|entry| entry.is_named(name, node))
    }

    /// Removes a program that has stopped in order, unless it has reported since. Returns the hosts on which it was removed.
    pub fn on_stop(&mut self, stop: &Stop, stopped_at: Duration) -> Vec<String> {
        self.remove_where(|entry| {
            entry.is_named(&stop.service, stop.node.as_deref())
                && entry.heard_at <= stopped_at
                && ownership::may_remove(&stop.topic, &entry.service, &entry.topic)
        })
    }

    /// Sets the checks of this node, and removes the results of other checks.
    pub fn set_checks(&mut self, checks: BTreeMap<Key, CheckAlert>) {
        self.names_version += u64::from(!checks.is_empty());
        self.checks = Some(checks);
        self.remove_former_checks();
    }

    /// Removes the results of checks that this node no longer has, if it knows its checks.
    pub fn remove_former_checks(&mut self) {
        if self.checks.is_some() {
            self.remove_where(Entry::is_configured);
        }
    }

    /// Never removes the entry of a present check.
    fn remove_where(&mut self, is_gone: impl Fn(&Entry) -> bool) -> Vec<String> {
        let is_checked = |key: &Key| self.checks.as_ref().is_some_and(|checks| checks.contains_key(key));
        let gone = self
            .entries
            .extract_if(.., |key, entry| is_gone(entry) && !is_checked(key));
        let nodes: Vec<String> = gone.map(|(_, entry)| entry.node).collect();
        self.version += nodes.len() as u64;
        self.names_version += nodes.len() as u64;
        nodes
    }
}

#[cfg(test)]
mod tests;
