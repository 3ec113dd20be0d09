//! A job that runs under a lock, on one of several hosts, has one health: that of its last run, wherever that was.
//!
//! The node of a run tells the others. A node that has missed this asks them before it calls the job silent, and while the job is unwell.

use std::time::Duration;

use bellwether_message::Timestamp;
use bellwether_message::views::ServiceStatus;

use super::ownership::may_report;
use super::{Entry, ServiceTable, is_unwell};

/// The detail by which a report names the lock of its run, and the detail in which its node names the host.
const LOCK: &str = "lock";
const RAN_ON: &str = "ran_on";

impl Entry {
    fn lock(&self) -> Option<&str> {
        self.details.get(LOCK)?.as_str()
    }

    pub(super) fn is_job(&self) -> bool {
        self.missed_after_ms.is_some()
    }

    /// Whether it has the result of a run under a lock.
    pub fn is_shared_run(&self) -> bool {
        let has_result = matches!(self.status, ServiceStatus::Healthy | ServiceStatus::Unhealthy);
        self.is_job() && has_result && self.lock().is_some()
    }

    /// Call it after a report of this host.
    pub(super) fn note_own_run(&mut self) {
        self.is_untold = self.is_shared_run();
        if self.is_untold {
            self.details.insert(RAN_ON.to_owned(), self.node.clone().into());
        }
    }

    /// Whether this node raises the alert about an unwell job. Only the host of a failed run has its logs.
    pub(super) fn is_job_confirmed(&self) -> bool {
        match self.status {
            ServiceStatus::Silent => self.compared_at.is_some(),
            _ => !self.is_shared_run() || self.details.get(RAN_ON).is_none_or(|host| *host == self.node),
        }
    }
}

impl ServiceTable {
    /// The runs of this host that other nodes have not been told yet.
    pub fn take_untold_runs(&mut self) -> Vec<Entry> {
        let mut runs = Vec::new();
        for entry in self.entries.values_mut() {
            if std::mem::take(&mut entry.is_untold) {
                runs.push(entry.clone());
            }
        }
        runs
    }

    /// The unwell jobs for whose runs other nodes are to be asked now.
    pub fn jobs_to_compare(&self, pause: Duration, now: Duration) -> Vec<String> {
        let unwell = self.entries().filter(|entry| entry.is_job() && is_unwell(entry.status));
        let due = unwell.filter(|entry| entry.compared_at.is_none_or(|at| now >= at + pause));
        due.map(|entry| entry.service.clone()).collect()
    }

    /// Call it once the answers for these jobs were [taken](Self::on_shared_run).
    pub fn on_jobs_compared(&mut self, jobs: &[String], now: Duration) {
        let compared = self.entries.values_mut().filter(|entry| jobs.contains(&entry.service));
        for entry in compared.filter(|entry| entry.is_job()) {
            entry.compared_at = Some(now);
        }
    }

    /// Takes a run that another node knows, and whose `last_report` is by this node's clock, if this node declares its job.
    ///
    /// Groups of hosts may run one job under different locks. Then a host's own run stays until its own lock has a later one.
    pub fn on_shared_run(&mut self, run: &Entry, at: Timestamp, now: Duration) {
        let mut entries = self.entries.values_mut();
        let Some(entry) = entries.find(|entry| entry.is_job() && entry.service == run.service) else {
            return;
        };
        let is_later = run.last_report > entry.last_report && run.details != entry.details;
        let is_of_this_lock = entry.lock().is_none_or(|own| run.lock() == Some(own));
        if !(run.is_shared_run() && is_later && is_of_this_lock && may_report(&run.topic, &entry.service, &entry.topic))
        {
            return;
        }
        entry.set_status(run.status, at, now);
        entry.details.clone_from(&run.details);
        entry.last_report = run.last_report.min(at);
        let left = entry
            .longest_pause()
            .map(|pause| pause.saturating_sub(at.since(run.last_report)));
        entry.set_deadline(left, now);
        self.version += 1;
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::{CheckAlert, Report};
    use super::*;

    const HOUR: Duration = Duration::from_hours(1);

    fn at(hours: u32) -> Timestamp {
        Timestamp::from_millis(0).after(HOUR * hours)
    }

    /// The table of a host that expects `backup` every 25 hours.
    fn host(name: &str) -> ServiceTable {
        let job = CheckAlert {
            missed_after_ms: Some(25 * 3_600_000),
            ..CheckAlert::default()
        };
        let mut table = ServiceTable::default();
        table.set_checks([(("backup".to_owned(), name.to_owned()), job)].into());
        table.expect_jobs(at(0), Duration::ZERO);
        table
    }

    fn job(table: &ServiceTable) -> &Entry {
        table.entries().next().unwrap()
    }

    fn run(table: &mut ServiceTable, lock: Option<&str>, status: ServiceStatus, hour: u32) -> Option<Entry> {
        let report = Report {
            service: "backup".to_owned(),
            store: None,
            node: job(table).node.clone(),
            topic: "component_health".to_owned(),
            status: Some(status),
            interval_ms: None,
            details: json!({"lock": lock, "lock_revision": hour})
                .as_object()
                .unwrap()
                .clone(),
        };
        table.on_report(report, false, at(hour), HOUR * hour).unwrap();
        table.take_untold_runs().pop()
    }

    #[test]
    fn the_last_run_counts_for_all_hosts_and_only_its_host_raises_the_alert() {
        let (mut a, mut b) = (host("a"), host("b"));
        let failed = run(&mut a, Some("backup"), ServiceStatus::Unhealthy, 3).unwrap();
        b.on_shared_run(&failed, at(3), HOUR * 3);
        assert_eq!(job(&b).status, ServiceStatus::Unhealthy);
        assert_eq!([&a, &b].map(|table| job(table).is_job_confirmed()), [true, false]);

        let good = run(&mut b, Some("backup"), ServiceStatus::Healthy, 27).unwrap();
        for told in [&good, &failed] {
            a.on_shared_run(told, at(30), HOUR * 30);
        }
        a.on_tick(at(51), HOUR * 51);
        assert_eq!(job(&a).status, ServiceStatus::Healthy);
        a.on_tick(at(52), HOUR * 52);
        assert_eq!(job(&a).status, ServiceStatus::Silent);
    }

    #[test]
    fn a_job_is_silent_for_sure_only_once_the_other_nodes_were_asked() {
        let mut off = host("off");
        off.on_tick(at(25), HOUR * 25);
        assert!(!job(&off).is_job_confirmed());
        let jobs = off.jobs_to_compare(HOUR, HOUR * 25);
        off.on_jobs_compared(&jobs, HOUR * 25);
        assert!(job(&off).is_job_confirmed() && off.jobs_to_compare(HOUR, HOUR * 25).is_empty());
    }

    #[test]
    fn a_run_without_a_lock_or_under_another_one_ends_no_failure() {
        let (mut a, mut b) = (host("a"), host("b"));
        run(&mut a, Some("east"), ServiceStatus::Unhealthy, 3);
        assert_eq!(run(&mut b, None, ServiceStatus::Healthy, 4), None);
        a.on_shared_run(job(&b), at(4), HOUR * 4);
        let other = run(&mut b, Some("west"), ServiceStatus::Healthy, 5).unwrap();
        a.on_shared_run(&other, at(5), HOUR * 5);
        assert_eq!(job(&a).status, ServiceStatus::Unhealthy);
    }
}
