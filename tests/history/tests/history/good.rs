//! Good histories are accepted, and the report counts their events.

use std::time::Duration;

use bellwether_history::{Checker, Report, Rules};

use crate::notation::history;
use crate::samples;

fn report(sample: &str) -> Report {
    match Checker::new(Rules::default()).check(&history(sample)) {
        Ok(report) => report,
        Err(violations) => panic!("a good history was rejected:\n{violations}\n{sample}"),
    }
}

#[test]
fn a_run_without_faults_is_accepted() {
    let report = report(samples::PLAIN);
    assert_eq!((report.starts, report.stops, report.kills, report.quiets), (2, 1, 0, 1));
    assert_eq!((report.published, report.acked, report.delivered), (5, 5, 4));
    assert_eq!((report.due, report.due_delivered, report.due_in_gaps), (3, 3, 0));
    assert_eq!(report.views_agreed, 2);
    assert_eq!((report.probes_due, report.probes_delivered), (1, 1));
    assert_eq!((report.sizes, report.idles), (1, 2));
}

#[test]
fn exact_gaps_and_upper_bounds_are_accepted() {
    let report = report(samples::GAPS);
    assert_eq!(report.gaps["slow_subscriber"], 1);
    assert_eq!(report.gaps["link_overrun"], 1);
    assert_eq!(report.reported_missing, 4);
    assert_eq!((report.due, report.due_delivered, report.due_in_gaps), (6, 3, 3));
}

#[test]
fn a_crash_with_a_restart_is_accepted() {
    let report = report(samples::CRASH);
    assert_eq!((report.starts, report.kills, report.unknown_ends), (3, 1, 1));
    assert_eq!((report.due, report.due_delivered, report.beyond_tail), (3, 3, 1));
    assert_eq!((report.downs, report.false_downs), (1, 0));
    assert_eq!((report.probes_due, report.probes_delivered), (1, 1));
}

#[test]
fn a_clean_stop_is_accepted() {
    let report = report(samples::STOP);
    assert_eq!((report.stops, report.clean_ends, report.unknown_ends), (1, 1, 0));
    assert_eq!((report.due, report.due_delivered), (2, 2));
}

#[test]
fn a_partition_that_ends_is_accepted() {
    let report = report(samples::SPLIT);
    assert_eq!((report.faults, report.unknown_ends), (1, 1));
    assert_eq!((report.due, report.due_delivered, report.due_in_gaps), (4, 3, 1));
    assert_eq!((report.downs, report.false_downs, report.views_agreed), (2, 0, 4));
}

#[test]
fn a_resumed_subscription_is_accepted() {
    let report = report(samples::RESUME);
    assert_eq!((report.subscriptions, report.resumed, report.replayed), (2, 1, 1));
    assert_eq!((report.due, report.due_delivered), (6, 6));
}

#[test]
fn an_incomplete_replay_is_accepted() {
    let report = report(samples::REPLAY);
    assert_eq!((report.replayed, report.delivered), (3, 6));
    assert_eq!((report.due, report.due_delivered), (6, 6));
}

#[test]
fn a_crash_with_messages_on_disk_is_accepted() {
    let whole = report(samples::DISK);
    assert_eq!((whole.stored_due, whole.clean_ends), (3, 1));
    // Stored messages of a node that cannot be asked may be missing.
    let without = samples::DISK
        .replace("b/1 got 1 a/1 1 x\n", "")
        .replace("live 1 3", "live 1 2 a");
    assert_eq!(report(&without).stored_due, 0);
    // So may messages that had not reached the disk, and those stored after the replay had begun.
    let late = samples::DISK.replace("a/2 stored 1\n    b/1 replay 1 x", "b/1 replay 1 x\na/2 stored 1");
    assert_eq!(report(&late.replace("b/1 got 1 a/2 1 x\n", "")).stored_due, 2);
}

#[test]
fn a_queue_group_is_accepted() {
    let whole = report(samples::QUEUE);
    assert_eq!((whole.published, whole.delivered), (3, 6));
    // A message chosen for a member that leaves is lost to the group.
    let lost = report(&samples::QUEUE.replace("c/1 got 2 a/1 2 x\n", "c/1 unsubscribe 2\n"));
    assert_eq!(lost.delivered, 5);
}

#[test]
fn a_work_group_is_accepted() {
    let calm = report(samples::WORK);
    assert_eq!((calm.jobs, calm.jobs_due, calm.dead_letters), (4, 3, 1));
    // A worker that hangs may still have its job when another one gets it.
    report(&samples::WORK.replace("b/1 failed g a/1 2 1\n", "wait 6000\n"));
    // So may one whose link is cut.
    report(&samples::WORK.replace("b/1 failed g a/1 2 1\n", "driver fault cut a b\ndriver heal cut a b\n"));
}

/// After a client has unsubscribed, nothing is expected to reach it.
#[test]
fn no_delivery_is_expected_after_an_unsubscribe() {
    let left = samples::PLAIN.replace("b/1 got 1 a/1 4 x", "b/1 unsubscribe 1");
    let report = report(&left.replace("b/1 got 1 a/1 5 x\n", ""));
    assert_eq!((report.due, report.probes_due), (2, 0));
}

#[test]
fn without_quiet_only_holes_are_violations() {
    let cut = samples::PLAIN.replace("driver quiet", "");
    let report = report(&cut.replace("b/1 got 1 a/1 5 x", "").replace("b/1 got 1 a/1 4 x", ""));
    assert_eq!((report.due, report.due_delivered), (2, 2));
}

/// The clock of b is 3 ms behind that of a, so its deliveries seem to precede their publishes.
#[test]
fn clocks_may_differ_within_the_tolerance() {
    let mut events = history(samples::PLAIN);
    for event in events.iter_mut().filter(|event| &*event.node == "b") {
        event.t = event.t.saturating_sub(3_000);
    }
    let events = bellwether_history::merge(vec![events]);
    let exact = Checker::new(Rules::default()).check(&events);
    assert_eq!(exact.unwrap_err().first().invariant.name(), "I1");
    let rules = Rules {
        clock_tolerance: Duration::from_millis(5),
        ..Rules::default()
    };
    let report = Checker::new(rules).check(&events).unwrap();
    assert_eq!(report.due_delivered, 3);
}

/// Guarantees that the rules switch off are not checked.
#[test]
fn each_rule_disables_its_check() {
    let excused = |sample: &str, rules: Rules| {
        let events = history(sample);
        assert!(Checker::new(Rules::default()).check(&events).is_err(), "{sample}");
        if let Err(violations) = Checker::new(rules).check(&events) {
            panic!("{violations}\n{sample}");
        }
    };
    excused(
        &samples::GAPS.replace("1 a/1 2-4 2 exact", "1 a/1 2-4 3 exact"),
        Rules {
            complete_feeds: false,
            ..Rules::default()
        },
    );
    excused(
        &samples::CRASH.replace("b/1 got 1 a/2 2 x", ""),
        Rules {
            liveness: false,
            ..Rules::default()
        },
    );
    excused(
        &samples::PLAIN.replace("b/1 got 1 a/1 4 x", "b/1 gap 1 a/1 4-4 1 exact link_overrun"),
        Rules {
            calm: false,
            ..Rules::default()
        },
    );
}

#[test]
fn a_subscription_and_restarts_during_a_cut_are_accepted() {
    let report = report(samples::CUT);
    assert_eq!((report.due, report.beyond_tail, report.queue_due), (1, 2, 2));
}

/// Nobody knows of an epoch that had no link, once its data directory is lost or its node never comes back.
#[test]
fn an_epoch_that_nobody_remembers_is_not_expected_to_be_reported() {
    let unreported = samples::CUT.replace("b/1 end 1 a/2 0 unknown", "");
    assert_eq!(
        report(&unreported.replace(
            "a/3 start",
            "a/3 start
a/3 other_data"
        ))
        .unknown_ends,
        1
    );
    assert_eq!(report(&unreported.replace("wait 1000", "a/3 kill")).unknown_ends, 1);
}

/// A node that stops lists b as unconfirmed, and b gets an end with an unknown tail.
#[test]
fn a_stop_guarantees_nothing_to_unconfirmed_nodes() {
    let sample = samples::STOP.replace("b/1 got 1 a/1 2 x\n", "");
    let sample = sample.replace("b/1 end 1 a/1 2", "b/1 end 1 a/1 1 unknown");
    assert_eq!(report(&sample.replace("a/1 stop", "a/1 stop b")).beyond_tail, 1);
}

#[test]
fn reports_add_up() {
    let one = report(samples::GAPS);
    let mut sum = Report::default();
    sum += &one;
    sum += &one;
    assert_eq!(sum.due, 2 * one.due);
    assert_eq!(sum.gaps["link_overrun"], 2);
    assert!(
        sum.to_string().contains("\n           2  gaps: link_overrun\n"),
        "{sum}"
    );
}
