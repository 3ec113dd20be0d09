//! The check of a unit of systemd. A unit that crashes every few seconds is active at almost every look, so crashes count, too.

use std::time::Duration;

use bellwether::services::ServiceStatus::{Healthy, Unhealthy};
use bellwether_problems::remedy::command;
use bellwether_reporting::rules::units::Crashes;
use bellwether_reporting::systemctl::Properties;

use super::Finding;

/// A unit that kept restarting has recovered when it has run for as long as its last restarts took, and at least for this time.
const MIN_CALM: Duration = Duration::from_secs(30);

/// `crashes` has what the earlier runs have seen. `may_be_failing`: the check has an alert, or the node does not know yet.
pub(super) fn judge(
    name: &str,
    unit: &Properties,
    crashes: &mut Crashes,
    may_be_failing: bool,
    now: Duration,
) -> Finding {
    let restarts = unit.restarts_at(now);
    crashes.on_look(restarts, now);
    // After a restart of the node, only the alert knows of the earlier crashes.
    let keeps_restarting = crashes
        .in_a_row()
        .is_some_and(|(last, took)| now < last + took.max(MIN_CALM))
        || (may_be_failing && restarts.follows_crash() && restarts.age < MIN_CALM);
    let state = format!("is {} ({})", unit.get("ActiveState"), unit.get("SubState"));
    let trouble = match (unit.get("LoadState"), unit.get("ActiveState")) {
        (_, "failed") => format!("has failed ({})", unit.get("Result")),
        ("not-found", "inactive") => return (Unhealthy, format!("systemd has no unit {name}")),
        ("masked", "inactive") => return (Unhealthy, format!("{name} is masked")),
        (_, "inactive") => state,
        _ if keeps_restarting => format!("keeps restarting ({} times)", restarts.count),
        _ if unit.is_active() || unit.is_between_runs() => return (Healthy, format!("{name} {state}")),
        _ => state,
    };
    (
        Unhealthy,
        format!("{name} {trouble}; see {}", command("journalctl -u UNIT", |_| name)),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds at which the runs of one hour find a unit unhealthy that restarts at these seconds. If the first
    /// run is late, the node has restarted, and the check had an alert.
    fn unhealthy_at(restarts: &[u64], first_run: u64, interval: usize) -> Vec<u64> {
        let mut crashes = Crashes::default();
        let is_unhealthy = |now: &u64| {
            let past = &restarts[..restarts.partition_point(|at| at <= now)];
            let (count, last) = (past.len(), past.last().unwrap_or(&0));
            let shown = format!("NRestarts={count}\nActiveState=active\nActiveEnterTimestampMonotonic={last}000000");
            let time = Duration::from_secs(*now);
            judge("a.service", &Properties(shown), &mut crashes, first_run > 0, time).0 == Unhealthy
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
    fn a_unit_that_waits_for_its_restart_is_healthy_only_after_a_clean_exit() {
        for (result, expected) in [("success", Healthy), ("exit-code", Unhealthy)] {
            let unit = Properties(format!(
                "ActiveState=activating\nSubState=auto-restart\nResult={result}"
            ));
            assert_eq!(judge("a", &unit, &mut Crashes::default(), false, MIN_CALM).0, expected);
        }
    }

    #[test]
    fn rare_or_old_restarts_are_healthy() {
        assert!(unhealthy_at(&[5, 10, 1000, 2000], 0, 10).is_empty());
        assert!(unhealthy_at(&[5, 10, 15], 100, 10).is_empty());
        assert!(unhealthy_at(&[1000, 2000, 3599], 0, 3600).is_empty());
    }
}
