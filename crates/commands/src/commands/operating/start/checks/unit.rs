//! The check of a unit of systemd. A unit that crashes every few seconds is active at almost every look, so restarts count, too.

use std::collections::VecDeque;
use std::time::Duration;

use bellwether::services::ServiceStatus::{Healthy, Unhealthy};
use bellwether_problems::remedy::command;
use bellwether_reporting::rules::units::{RESTARTS, RESTARTS_WITHIN};
use bellwether_reporting::systemctl::Properties;

use super::Finding;

/// A unit that kept restarting has recovered when it has run for as long as its last restarts took, and at least for this time.
const MIN_CALM: Duration = Duration::from_secs(30);

/// What the earlier runs of the check have seen.
#[derive(Debug, Default)]
pub(super) struct UnitHistory {
    /// The time of the previous run, and the counter of restarts then.
    previous: Option<(Duration, u32)>,
    /// The times of up to [`RESTARTS`] restarts, the newest first.
    restarts: VecDeque<Duration>,
}

impl UnitHistory {
    pub(super) fn judge(&mut self, name: &str, unit: &Properties, now: Duration) -> Finding {
        self.note_restarts(unit, now);
        let state = format!("is {} ({})", unit.get("ActiveState"), unit.get("SubState"));
        let trouble = match (unit.get("LoadState"), unit.get("ActiveState")) {
            (_, "failed") => format!("has failed ({})", unit.get("Result")),
            ("not-found", "inactive") => return (Unhealthy, format!("systemd has no unit {name}")),
            ("masked", "inactive") => return (Unhealthy, format!("{name} is masked")),
            (_, "inactive") => state,
            _ if self.keeps_restarting(now) => format!("keeps restarting ({} times)", unit.restarts()),
            _ if unit.is_active() => return (Healthy, format!("{name} {state}")),
            _ => state,
        };
        (
            Unhealthy,
            format!("{name} {trouble}; see {}", command("journalctl -u UNIT", |_| name)),
        )
    }

    fn note_restarts(&mut self, unit: &Properties, now: Duration) {
        let (count, started_at) = (unit.restarts(), unit.started_at());
        // The first run takes all restarts for as new as the last, so that a restart of the node ends no alert.
        let (since, mut before) = self.previous.replace((now, count)).unwrap_or((started_at, 0));
        if count < before {
            self.restarts.clear();
            before = 0;
        }
        // systemd only has the time of the last start. The other restarts are spread over the time since the previous run.
        let (added, last) = (count - before, started_at.max(since));
        for earlier in (0..added.min(RESTARTS)).rev() {
            self.restarts.push_front(last - (last - since) / added * earlier);
        }
        self.restarts.truncate(RESTARTS as usize);
    }

    fn keeps_restarting(&self, now: Duration) -> bool {
        let ends = self.restarts.front().zip(self.restarts.get(RESTARTS as usize - 1));
        ends.is_some_and(|(&last, &first)| {
            let took = last.saturating_sub(first);
            took <= RESTARTS_WITHIN && now < last + took.max(MIN_CALM)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds at which the runs of one hour find a unit unhealthy that restarts at these seconds.
    fn unhealthy_at(restarts: &[u64], first_run: u64, interval: usize) -> Vec<u64> {
        let mut history = UnitHistory::default();
        let is_unhealthy = |now: &u64| {
            let past = &restarts[..restarts.partition_point(|at| at <= now)];
            let (count, last) = (past.len(), past.last().unwrap_or(&0));
            let shown = format!("NRestarts={count}\nActiveState=active\nActiveEnterTimestampMonotonic={last}000000");
            history
                .judge("a.service", &Properties(shown), Duration::from_secs(*now))
                .0
                == Unhealthy
        };
        (first_run..=3600).step_by(interval).filter(is_unhealthy).collect()
    }

    #[test]
    fn an_active_unit_is_unhealthy_while_it_keeps_restarting() {
        assert_eq!(unhealthy_at(&[5, 10, 15, 20, 25], 0, 10), [20, 30, 40, 50]);
        assert_eq!(unhealthy_at(&[5, 10, 15, 20, 25], 30, 10), [30, 40, 50]);
        assert_eq!(unhealthy_at(&[100, 200, 300], 0, 50), [300, 350, 400, 450]);
    }

    #[test]
    fn rare_or_old_restarts_are_healthy() {
        assert!(unhealthy_at(&[5, 10, 1000, 2000], 0, 10).is_empty());
        assert!(unhealthy_at(&[5, 10, 15], 100, 10).is_empty());
        assert!(unhealthy_at(&[1000, 2000, 3599], 0, 3600).is_empty());
    }
}
