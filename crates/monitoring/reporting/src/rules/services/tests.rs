use bellwether_message::views::Tags;
use bellwether_message::{Draft, Epoch, Topic};

use super::*;

const GRACE: Duration = Duration::from_secs(30);

fn own() -> NodeId {
    NodeId::new("a").unwrap()
}

fn draft(event: &'static str, payload: &str) -> Draft {
    Draft::new(Topic::new("component_health").unwrap(), event).json(payload.to_owned())
}

fn report(name: &str, status: &str, details: &str) -> Report {
    let payload = format!(r#"{{"component":"{name}","status":"{status}","details":{details}}}"#);
    Report::read(&draft("component_health_updated", &payload), &own()).unwrap()
}

fn at(seconds: u64) -> (Timestamp, Duration) {
    let now = Duration::from_secs(seconds);
    (Timestamp::from_millis(0).after(now), now)
}

fn tell(table: &mut ServiceTable, report: Report, seconds: u64) -> bool {
    table.on_report(report, false, at(seconds).0, at(seconds).1).is_ok()
}

fn states(table: &mut ServiceTable, seconds: u64) -> Vec<String> {
    table.on_tick(at(seconds).0, at(seconds).1);
    let state = |entry: &Entry| format!("{} {} {}", entry.service, entry.status, entry.since.as_millis() / 1000);
    table.entries().map(state).collect()
}

#[test]
fn reports_are_read_in_every_form() {
    let of_store = report("worker", "Unhealthy", r#"{"store_id":"main","interval_ms":1e3}"#);
    assert_eq!(
        (
            &*of_store.service,
            &*of_store.node,
            of_store.status,
            of_store.interval_ms
        ),
        ("worker:main", "a", Some(ServiceStatus::Unhealthy), Some(1000))
    );
    let large = report(
        "web",
        "fine",
        &format!(r#"{{"interval_ms":5,"x":"{}"}}"#, "x".repeat(2000)),
    );
    assert_eq!((large.status, large.interval_ms), (None, Some(5)));
    assert_eq!(Vec::from_iter(large.details.keys()), ["omitted_bytes"]);
    assert_eq!(
        report("web", "healthy", r#"{"interval_ms":"2s"}"#).interval_ms,
        Some(2000)
    );
    assert_eq!(report("web", "healthy", "7").details, Map::new());
    let check = r#"{"check_name":"disk","node":"app@h","result":"timeout","error":"slow"}"#;
    let check = Report::read(&draft("health_check_completed", check), &own()).unwrap();
    assert_eq!((&*check.node, check.status), ("app@h", Some(ServiceStatus::Unhealthy)));
    assert_eq!(check.details["error"], "slow");
    for payload in [
        "",
        "[]",
        r#"{"component":"","status":"healthy"}"#,
        r#"{"component":"a"}"#,
    ] {
        assert_eq!(
            Report::read(&draft("component_health_updated", payload), &own()),
            None,
            "{payload}"
        );
    }
    let stopped =
        |payload| Stop::read(&draft("system_lifecycle_event", payload), &own()).map(|stop| (stop.service, stop.node));
    assert_eq!(
        stopped(r#"{"event":"stopped","system_name":"web","node":"a"}"#),
        Some(("web".into(), None))
    );
    assert_eq!(stopped(r#"{"event":"stopping","system_name":"web"}"#), None);
}

#[test]
fn only_a_service_with_an_interval_falls_silent() {
    let mut table = ServiceTable::default();
    for seconds in [0, 10] {
        tell(&mut table, report("cron", "healthy", "{}"), seconds);
        tell(
            &mut table,
            report("web", "healthy", r#"{"interval_ms":10000}"#),
            seconds,
        );
    }
    assert_eq!(states(&mut table, 40), ["cron healthy 0", "web healthy 0"]);
    assert_eq!(states(&mut table, 41), ["cron healthy 0", "web silent 41"]);

    let mut next = ServiceTable::default();
    tell(&mut next, report("cron", "degraded", "{}"), 0);
    next.restore(table.entries().cloned(), at(50).0, Duration::ZERO);
    assert_eq!(states(&mut next, 1), ["cron degraded 0", "web silent 41"]);
}

/// The table of the next epoch, which begins when the clock shows these seconds.
fn restarted(table: &ServiceTable, clock: u64) -> ServiceTable {
    let stored = serde_json::to_string(&Vec::from_iter(table.entries())).unwrap();
    let mut next = ServiceTable::default();
    next.restore(
        serde_json::from_str::<Vec<Entry>>(&stored).unwrap(),
        at(clock).0,
        Duration::ZERO,
    );
    next
}

fn key(service: &str) -> Key {
    (service.into(), "a".into())
}

fn add_failing_check(table: &mut ServiceTable, name: &str) {
    table.set_checks([(key(name), CheckAlert::default())].into());
    table
        .on_report(report(name, "unhealthy", "{}"), true, at(0).0, at(0).1)
        .unwrap();
}

fn stop(topic: &str) -> Stop {
    Stop {
        service: "db".into(),
        node: None,
        topic: topic.into(),
    }
}

#[test]
fn a_deadline_outlasts_a_restart() {
    const DAY: u64 = 86_400;
    for (interval, stopped_at, clock, left) in [
        ("24h", 2 * DAY, 2 * DAY + 60, DAY - 60),
        ("24h", 10, 9 * DAY, 299),
        ("24h", 2 * DAY, 0, DAY),
        ("10s", 5, DAY, 25),
    ] {
        let mut table = ServiceTable::default();
        tell(
            &mut table,
            report("job", "healthy", &format!(r#"{{"interval_ms":"{interval}"}}"#)),
            0,
        );
        states(&mut table, stopped_at);
        let mut next = restarted(&table, clock);
        assert_eq!(states(&mut next, left), ["job healthy 0"]);
        assert_eq!(states(&mut next, left + 1), [format!("job silent {}", left + 1)]);
    }
}

fn declare_backup(table: &mut ServiceTable, missed_after: u64, clock: u64, uptime: u64) {
    let job = CheckAlert {
        missed_after_ms: Some(missed_after * 1000),
        ..CheckAlert::default()
    };
    table.set_checks([(key("backup"), job)].into());
    table.expect_jobs(at(clock).0, at(uptime).1);
}

#[test]
fn a_declared_job_that_has_never_run_is_missed_in_time_also_after_a_restart() {
    let mut table = ServiceTable::default();
    declare_backup(&mut table, 4200, 0, 0);
    assert_eq!(states(&mut table, 3000), ["backup unknown 0"]);
    let mut next = restarted(&table, 3200);
    declare_backup(&mut next, 4200, 3200, 0);
    assert_eq!(states(&mut next, 999), ["backup unknown 0"]);
    assert_eq!(states(&mut next, 1000), ["backup silent 1000"]);
    next.on_jobs_compared(&["backup".to_owned()], at(1000).1);
    assert!(next.entries[&key("backup")].is_confirmed(&Trouble::default()));
}

#[test]
fn only_its_declaration_sets_the_deadline_of_a_job_or_removes_it() {
    let mut table = ServiceTable::default();
    declare_backup(&mut table, 4200, 0, 0);
    assert!(tell(
        &mut table,
        report("backup", "healthy", r#"{"interval_ms":1000}"#),
        100
    ));
    assert_eq!(states(&mut table, 4299), ["backup healthy 100"]);
    declare_backup(&mut table, 5000, 4299, 4299);
    assert_eq!(states(&mut table, 5099), ["backup healthy 100"]);
    assert_eq!(states(&mut table, 5100), ["backup silent 5100"]);
    assert!(table.remove("backup", None).is_empty());
    table.set_checks(BTreeMap::new());
    assert!(!table.has("backup"));
}

#[test]
fn only_good_news_ends_a_failure() {
    for bad in ["down", "FAILED", "critical"] {
        let mut table = ServiceTable::default();
        tell(&mut table, report("db", bad, "{}"), 0);
        tell(&mut table, report("db", "kaputt", "{}"), 1);
        assert_eq!(states(&mut table, 1), ["db unhealthy 0"]);
        tell(&mut table, report("db", "unknown", "{}"), 2);
        assert!(table.entries[&key("db")].last_known_status().is_failing());
        tell(&mut table, report("db", "UP", "{}"), 3);
        assert_eq!(states(&mut table, 3), ["db healthy 3"]);
    }
}

#[test]
fn numbers_are_names() {
    let payload = r#"{"component":8080,"node":7,"status":"down","details":{"store_id":1}}"#;
    let read = Report::read(&draft("component_health_updated", payload), &own()).unwrap();
    assert_eq!((&*read.service, &*read.node), ("8080:1", "7"));
}

#[test]
fn only_its_check_changes_a_result_and_a_second_failure_confirms_it() {
    let mut table = ServiceTable::default();
    add_failing_check(&mut table, "db");
    assert!(!tell(&mut table, report("db", "healthy", "{}"), 1));
    assert!(table.remove("db", None).is_empty() && table.on_stop(&stop("lifecycle"), GRACE).is_empty());
    let entry = &table.entries[&key("db")];
    assert!(!entry.is_confirmed(&Trouble::default()));
    assert_eq!(
        [0, 30].map(|now| entry.look_again_within(GRACE, at(now).1)),
        [Some(GRACE / 3), None]
    );
    table
        .on_report(report("db", "unhealthy", "{}"), true, at(10).0, at(10).1)
        .unwrap();
    assert!(table.entries[&key("db")].is_confirmed(&Trouble::default()));
    table.set_checks(BTreeMap::new());
    assert!(!table.has("db"));
}

#[test]
fn a_topic_of_another_program_does_not_touch_a_service() {
    let on = |topic: &str| Report {
        topic: topic.into(),
        ..report("db", "healthy", r#"{"store_id":"main"}"#)
    };
    for (known, reported, stopped, is_allowed) in [
        ("component_health", "apps:shop", "apps:shop", false),
        (
            "component_health",
            "process_health:shop",
            "process_lifecycle:shop",
            false,
        ),
        ("main:health", "shop:health", "shop:lifecycle", false),
        ("apps:db", "apps:shop", "apps:shop", false),
        ("apps:db", "apps:db", "apps:db", true),
        ("apps:db", "component_health", "lifecycle", true),
        ("component_health", "process_health:db", "process_lifecycle:db", true),
        ("component_health", "main:health", "process_lifecycle", true),
    ] {
        let mut table = ServiceTable::default();
        tell(&mut table, on(known), 0);
        assert_eq!(tell(&mut table, on(reported), 1), is_allowed, "{reported}");
        assert_eq!(
            !table.on_stop(&stop(stopped), GRACE).is_empty(),
            is_allowed,
            "{stopped}"
        );
    }
}

#[test]
fn an_entry_gives_way_to_a_newer_report_at_another_node_unless_that_has_the_same_failure() {
    // `None`: the entry is removed. Otherwise whether this node raises the alert.
    for (status, topic, times, expected) in [
        ("healthy", "component_health", [5, 15], None),
        ("healthy", "component_health", [4, 5], Some(true)),
        ("healthy", "apps:shop", [5, 15], Some(true)),
        ("kaputt", "component_health", [5, 15], Some(true)),
        ("unhealthy", "component_health", [14, 15], Some(true)),
        ("unhealthy", "component_health", [4, 5], Some(false)),
        ("unhealthy", "component_health", [5, 15], None),
    ] {
        let (mut here, mut there) = (ServiceTable::default(), ServiceTable::default());
        tell(&mut here, report("db", "unhealthy", "{}"), 10);
        for seconds in times {
            tell(
                &mut there,
                Report {
                    topic: topic.into(),
                    ..report("db", status, "{}")
                },
                seconds,
            );
        }
        let other = (NodeId::new("b").unwrap(), there.entries[&key("db")].clone());
        here.compare(&key("db"), &own(), vec![other], at(20).1);
        let raises = here
            .entry(&key("db"))
            .map(|entry| entry.is_confirmed(&Trouble::default()));
        assert_eq!(raises, expected, "{status} on {topic} at {times:?}");
    }
}

#[test]
fn a_full_table_gives_up_idle_services_and_never_failing_ones() {
    let mut table = ServiceTable::default();
    tell(&mut table, report("idle", "healthy", "{}"), 0);
    for number in 0..MAX_ENTRIES {
        assert!(tell(&mut table, report(&format!("s{number}"), "unhealthy", "{}"), 1));
    }
    assert!(!tell(&mut table, report("idle", "healthy", "{}"), 2));
    assert!(tell(&mut table, report("s7", "healthy", "{}"), 2));
    assert_eq!((table.entries().count(), table.refused), (MAX_ENTRIES, 1));
    add_failing_check(&mut table, "a_check");
    assert_eq!(restarted(&table, 3).entries().count(), MAX_ENTRIES + 1);
    assert_eq!(table.remove("s1", None), ["a"], "not s10");
}

/// The seconds in two hours at which an alert begins or ends.
fn changes(is_failing: impl Fn(u64) -> bool) -> Vec<u64> {
    let (mut trouble, mut was_due) = (Trouble::default(), false);
    let has_changed = |second: &u64| {
        let is_due = trouble.on_check(is_failing(*second), GRACE, Duration::from_secs(*second));
        std::mem::replace(&mut was_due, is_due) != is_due
    };
    (0..7200).filter(has_changed).collect()
}

#[test]
fn an_alert_waits_for_the_grace_period_and_is_calm_while_the_service_flaps() {
    assert_eq!(changes(|second| (100..200).contains(&second)), [130, 209]);
    assert_eq!(changes(|second| second % 120 < 20), [0_u64; 0], "restarts");
    assert_eq!(changes(|second| second % 10 < 8), [42], "it fails most of the time");
    assert_eq!(
        changes(|second| second % 120 < 60).len(),
        7,
        "three alerts end, and the fourth stays"
    );
}

#[test]
fn the_card_of_a_lost_node_stays_and_others_expire() {
    let card = |node: &str, version| Card {
        node: NodeId::new(node).unwrap(),
        version: (Epoch(1), version),
        tags: Tags::new(),
        services: vec![(format!("web{version}"), node.into(), "t".into())],
        severities: BTreeMap::new(),
        reported: Vec::new(),
    };
    let mut cards = Cards::default();
    for card in [card("lost", 2), card("lost", 1), card("runs", 1), card("forgotten", 1)] {
        cards.keep(card, Duration::ZERO);
    }
    let runs = |node: &NodeId| (node.as_str() != "forgotten").then(|| node.as_str() == "runs");
    cards.prune(runs, RENEW_EVERY);
    assert_eq!(cards.all().count(), 3);
    cards.prune(runs, 3 * RENEW_EVERY);
    assert_eq!(Vec::from_iter(cards.all()), [&card("lost", 2)]);
    assert!(cards.remove("web2", None, |_| true).is_empty());
    assert_eq!(cards.remove("web2", Some("lost"), |_| false), ["lost"]);
}
