//! Alerts: whom they reach, and when they are over.

use std::ops::RangeInclusive;
use std::os::unix::fs::PermissionsExt;
use std::sync::Arc;
use std::time::Duration;

use bellwether::alerts::AlertState;
use bellwether::config::Storage;
use bellwether::{Instance, Node, ReplayFrom, Timestamp};
use bellwether_problems::{Kind, Problem};
use bellwether_store::recorded_disk::RecordedDisk;
use bellwether_tests::deadline::until;
use bellwether_tests::embedded::*;
use serde_json::json;

#[tokio::test]
async fn an_alert_of_any_type_reaches_the_subscribers_of_its_severity_once() {
    let lab = Lab::default();
    let [a, b] = lab.two_embedded().await;
    a.integration().enable();
    let subscribe = async |patterns: &[&str]| subscribe_to_all(&b, Instance::Alerts, patterns).await;
    let mut critical = subscribe(&["system_alerts:critical"]).await;
    let mut warnings = subscribe(&["system_alerts:warning", "last"]).await;
    let mut all = subscribe(&["system_alerts:*", "store_failure"]).await;
    let mut worker = subscribe(&["$queue:pager:system_alerts:critical"]).await;
    let raise = |alert_type: &str, severity: &str| {
        let raised = a.integration().broadcast_alert(alert_type, severity, "m", json!({}));
        raised.unwrap();
    };
    raise("payment_gateway_down", "critical");
    raise("store_failure", "Warning");
    raise("persistence_failure", "CRITICAL");
    raise("deployed", "info");
    let pager = r#"{"severity":"high","component":"c","message":"m"}"#;
    let misplaced = r#"{"severity":"warning","message":"m"}"#;
    for (topic, event, payload) in [
        ("ops:pager", "critical_alert", pager),
        ("system_alerts:critical", "system_alert", misplaced),
    ] {
        a.publish(Instance::Alerts, &json_draft(topic, event, payload)).unwrap();
    }
    raise("last", "critical");

    let expected = ["payment_gateway_down", "persistence_failure", "ops:pager"];
    assert_eq!(topics(&mut critical).await, expected);
    assert_eq!(topics(&mut worker).await, expected);
    assert_eq!(topics(&mut warnings).await, ["store_failure", "system_alerts:critical"]);
    let expected =
        "payment_gateway_down, store_failure, persistence_failure, deployed, ops:pager, system_alerts:critical";
    assert_eq!(topics(&mut all).await.join(", "), expected);
    let critical = [pattern("system_alerts:critical")];
    let replayed = b.subscribe_from(Instance::Alerts, critical, ReplayFrom::Last(3));
    let mut replayed = replayed.await.unwrap().0;
    let last = ["persistence_failure", "ops:pager"];
    assert_eq!(topics(&mut replayed).await, last, "the last ones of that severity");
}

#[tokio::test]
async fn an_open_alert_is_a_problem_of_the_node_that_it_is_about() {
    let lab = Lab::default();
    let [a, b] = lab.two_embedded().await;
    for node in [&a, &b] {
        node.integration().enable();
    }
    let title = "the fan has stopped";
    let raised = a
        .integration()
        .broadcast_alert("fan_stopped", "warning", title, json!({"node": "b"}));
    raised.unwrap();
    let has_it = |problems: &[String]| problems.iter().any(|problem| problem == title);
    let knows_it = |node: &Node| node.problems().get(b.id()).is_some_and(|found| has_it(found));
    until("both nodes know it", || knows_it(&a) && knows_it(&b)).await;
    assert!(has_it(&b.snapshot().problems));
    assert!(!has_it(&a.snapshot().problems));
}

#[tokio::test]
async fn a_healthy_restart_ends_what_the_epoch_before_had_reported() {
    let lab = Lab::default();
    let a = lab.start("a", &[]).await;
    a.integration().enable();
    let start = async |limits: [f64; 2]| {
        let builder = lab.builder("b").seed(address(&a)).integration(|integration| {
            integration.enabled = true;
            integration.health_interval = Duration::from_millis(100);
            [integration.resource_warning, integration.resource_critical] = limits;
        });
        builder.start().await.unwrap()
    };
    let b = start([1.0, 1.1]).await;
    // The processors may really be busy.
    let states = || -> Vec<AlertState> {
        let alerts = a.alerts().all().into_iter();
        let used_up =
            alerts.filter(|alert| alert.key == "resource_critical:b:memory" || alert.key == "resource_critical:b:disk");
        used_up.map(|alert| alert.state).collect()
    };
    until("an alert is known", || states().contains(&AlertState::Open)).await;
    b.shutdown().await;
    let _b = start([99.8, 99.9]).await;
    let are_cleared = || states().iter().all(|state| *state == AlertState::Cleared);
    until("it is over", are_cleared).await;
}

/// The time in which something is valid that began a month ago and ends in this many days.
fn ends_in(days: u64) -> RangeInclusive<Timestamp> {
    let (now, day) = (Timestamp::now(), Duration::from_secs(86_400));
    now.before(day * 30)..=now.after(day * days as u32)
}

#[tokio::test]
async fn what_expires_soon_has_an_alert_until_it_is_replaced() {
    let lab = Lab::default();
    let a = lab.start("a", &[]).await;
    a.integration().enable();
    until("alerts are collected", || a.alerts().is_up_to_date()).await;
    let check = |certificate: u64, tokens: &[(&str, u64)]| {
        let tokens = tokens
            .iter()
            .map(|(name, expires)| ((*name).to_owned(), ends_in(*expires)));
        a.internals().check_expiries(Some(ends_in(certificate)), tokens);
        let open = a.alerts().open().into_iter().map(|alert| alert.key);
        let mut open: Vec<String> = open.filter(|key| key.contains("_expiring:")).collect();
        open.sort_unstable();
        open
    };
    assert!(check(15, &[("web", 15)]).is_empty());
    let both = ["certificate_expiring:a", "token_expiring:web"];
    for certificate in [13, 0] {
        assert_eq!(check(certificate, &[("web", 13), ("web", 30), ("cron", 30)]), both);
    }
    assert_eq!(check(90, &[("web", 13)]), both[1..]);
    assert!(check(90, &[("web", 30)]).is_empty());

    // A client that is gone may use its token at other nodes until that expires.
    assert_eq!(check(90, &[("cron", 13)]), ["token_expiring:cron"]);
    assert_eq!(check(90, &[]), ["token_expiring:cron"]);
    check(90, &[("cron", 0)]);
    assert!(!check(90, &[]).is_empty(), "the client is locked out, not well");
    assert!(check(90, &[("cron", 30)]).is_empty());
}

/// Goal: a certificate that is renewed every few days raises no alerts, unless that fails.
#[tokio::test]
async fn a_certificate_for_a_few_days_has_its_alert_when_a_tenth_is_left() {
    let lab = Lab::default();
    let a = lab.start("a", &[]).await;
    a.integration().enable();
    until("alerts are collected", || a.alerts().is_up_to_date()).await;
    for (hours, is_open) in [(48, false), (15, false), (14, true), (143, false)] {
        let ends_at = Timestamp::now().after(Duration::from_secs(hours * 3_600));
        let begins_at = ends_at.before(Duration::from_secs(6 * 86_400));
        a.internals().check_expiries(Some(begins_at..=ends_at), []);
        let open = a.alerts().open();
        let has_alert = open.iter().any(|alert| alert.key == "certificate_expiring:a");
        assert_eq!(has_alert, is_open, "{hours} h");
    }
}

/// Goal: a warning that is listed for an hour is not forgotten in the two weeks before something expires. The time is
/// virtual.
#[tokio::test(start_paused = true)]
async fn a_warning_that_still_applies_is_raised_again_after_a_day() {
    let lab = Lab::default();
    let builder = lab.without_secret("a").integration(|integration| {
        integration.enabled = true;
        integration.report_health = false;
    });
    let a = builder.start().await.unwrap();
    until("alerts are collected", || a.alerts().is_up_to_date()).await;
    let open_id = || {
        a.internals().check_expiries(Some(ends_in(10)), []);
        let mut open = a.alerts().open().into_iter();
        open.find(|alert| alert.key == "certificate_expiring:a")
            .map(|alert| (alert.alert_id, alert.count))
    };
    let first = open_id();
    assert!(first.is_some());
    tokio::time::sleep(Duration::from_secs(3_000)).await;
    assert_eq!(open_id(), first);
    tokio::time::advance(Duration::from_secs(86_400)).await;
    until("it is raised again", || open_id().is_some() && open_id() != first).await;
}

/// Goal: hosts whose programs have new tokens do not end the alert about the old token of another host.
#[tokio::test]
async fn a_token_has_its_alert_although_others_of_the_same_name_last_longer() {
    let lab = Lab::default();
    let nodes = lab.two_embedded().await;
    for node in &nodes {
        node.integration().enable();
        until("alerts are collected", || node.alerts().is_up_to_date()).await;
    }
    let [a, b] = nodes;
    let check = |node: &Node, days: u64| {
        node.internals()
            .check_expiries(None, [("web".to_owned(), ends_in(days))])
    };
    let is_open = |node: &Node| {
        let open = node.alerts().open();
        open.iter().any(|alert| alert.key == "token_expiring:web")
    };
    check(&a, 2);
    until("both nodes know the alert", || is_open(&a) && is_open(&b)).await;
    for days in [2, 30] {
        check(&b, days);
        assert!(is_open(&b));
    }
    check(&a, 30);
    until("the alert is over", || !is_open(&a) && !is_open(&b)).await;
}

/// Goal: a node still knows an alert after its start, although it cannot learn it from another node or from the
/// messages.
#[tokio::test]
async fn an_alert_is_known_although_all_nodes_had_ended() {
    let (lab, folder) = (Lab::default(), tempfile::tempdir().unwrap());
    let start = async || {
        let builder = lab.builder("a").data_dir(folder.path());
        let builder = builder.instance(Instance::Alerts, |alerts| alerts.storage = Storage::Memory);
        builder
            .integration(|integration| integration.enabled = true)
            .start()
            .await
    };
    let a = start().await.unwrap();
    let raised = a.integration().broadcast_alert("disk_lost", "critical", "m", json!({}));
    raised.unwrap();
    let written = || std::fs::read_to_string(folder.path().join("alerts.json"));
    until("it is written", || {
        written().is_ok_and(|text| text.contains("disk_lost"))
    })
    .await;
    a.shutdown().await;
    let file = folder.path().join("alerts.json");
    let mode = || std::fs::metadata(&file).unwrap().permissions().mode() & 0o777;
    assert_eq!(mode(), 0o600);
    std::fs::set_permissions(&file, PermissionsExt::from_mode(0o644)).unwrap();
    let a = start().await.unwrap();
    assert_eq!(mode(), 0o600);
    assert!(a.alerts().is_raised("disk_lost:a"));
}

#[tokio::test]
async fn nodes_on_one_host_raise_one_alert_while_any_of_them_sees_the_problem() {
    let lab = Lab::default();
    let start = async |name: &str, seeds: &[&Node], limits: [f64; 2]| {
        let builder = lab.joining(name, seeds).integration(|integration| {
            integration.enabled = true;
            integration.health_interval = Duration::from_millis(100);
            [integration.resource_warning, integration.resource_critical] = limits;
        });
        builder.start().await.unwrap()
    };
    let low = [1.0, 1.1];
    let a = start("a", &[], low).await;
    let seeds = [&a];
    let (b, c) = tokio::join!(start("b", &seeds, low), start("c", &seeds, low));
    // The keys of the alerts about the host's memory that are not over.
    let raised = |node: &Node| -> Vec<String> {
        let alerts = node.alerts().open().into_iter().map(|alert| alert.key);
        alerts.filter(|key| key.ends_with(":memory")).collect()
    };
    let has_checked = |node: &Node| node.integration().status().published > 60;
    until("all have checked the memory many times, and know one alert", || {
        let is_one = |node| has_checked(node) && raised(node).len() == 1 && raised(node) == raised(&a);
        [&a, &b, &c].into_iter().all(is_one)
    })
    .await;
    let first = raised(&a);

    // The node that has raised it returns with limits that are not exceeded. The others still see the problem.
    let nodes = [a, b, c];
    let name = first[0].split(':').nth(1).unwrap();
    let (reporter, others): (Vec<Node>, Vec<Node>) = nodes.into_iter().partition(|node| node.id().as_str() == name);
    reporter[0].shutdown().await;
    let _again = start(name, &[&others[0]], [99.8, 99.9]).await;
    until("one of the others raises it", || {
        others.iter().all(|node| {
            let now = raised(node);
            now.len() == 1 && now != first
        })
    })
    .await;
}

#[tokio::test]
async fn an_end_that_a_full_disk_refuses_is_published_later() {
    let (lab, disk) = (Lab::default(), RecordedDisk::default());
    let builder = lab.builder("a").instance(Instance::Alerts, |alerts| {
        (alerts.storage, alerts.backlog_messages) = (Storage::Disk, 16);
    });
    let a = builder.disk(Arc::new(disk.clone())).start().await.unwrap();
    a.integration().enable();
    let problem = Problem::new(Kind::EndpointDisabled, "shop", "it is disabled");
    a.internals().keeper().hold(problem.clone());
    until("it is raised", || a.alerts().is_raised(&problem.key())).await;

    disk.set_capacity(Some(0));
    until("messages are refused", || {
        a.publish(Instance::Alerts, &draft("t", "x")).is_err()
    })
    .await;
    // A node's own alerts wait in the backlog until that is full, too.
    (0..20).for_each(|_| a.internals().keeper().happened(problem.clone()));
    a.internals().keeper().end(problem.clone());
    assert!(
        !a.alerts().is_raised(&problem.key()),
        "its incident must end without the disk"
    );
    let mut subscription = subscribe(&a, Instance::Alerts, "*").await;
    disk.set_capacity(None);
    let end = format!(r#""clears_key":"{}""#, problem.key());
    while !next_text(&mut subscription).await.contains(&end) {}
    a.shutdown().await;
}
