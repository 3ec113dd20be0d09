//! Alerts about streams that are lost, away or near a limit.

use std::fs;

use bellwether::alerts::{AlertView, Severity};
use bellwether::streams::{Bucket, Expect, StreamName, StreamSettings, WhenFull};
use bellwether::{Instance, Node};
use bellwether_tests::deadline::{patiently, until};
use bellwether_tests::embedded::*;

use crate::streams::copies::with_copies;
use crate::streams::elections::{settled, voter};
use crate::streams::of_the_mesh::{append, orders, settings};

async fn start(lab: &Lab, name: &str, seeds: &[&Node]) -> Node {
    let builder = lab.joining(name, seeds);
    let builder = builder.integration(|settings| (settings.enabled, settings.report_health) = (true, false));
    builder.start().await.unwrap()
}

fn of_streams(node: &Node) -> Vec<AlertView> {
    let mut open = node.alerts().open();
    open.retain(|alert| alert.key.starts_with("stream_"));
    open
}

/// Waits until the only open alert about streams has this key and severity.
async fn only_alert(node: &Node, key: &str, severity: Severity) -> AlertView {
    let only = async || {
        let [alert] = <[AlertView; 1]>::try_from(of_streams(node)).ok()?;
        (alert.key == key && alert.severity == severity).then_some(alert)
    };
    patiently(key, only).await
}

async fn no_alert(node: &Node) {
    patiently("the alerts are over", async || {
        of_streams(node).is_empty().then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_bucket_is_reported_while_its_home_is_away_and_when_that_returns_without_its_disk() {
    let lab = Lab::default();
    let b = start(&lab, "b", &[]).await;
    let [a, b] = linked([start(&lab, "a", &[&b]).await, b]).await;
    let flags = Bucket::new("flags").unwrap();
    let bucket = flags.settings(1).unwrap();
    a.streams().set(flags.stream(), bucket).await.unwrap();
    until("b knows the bucket", || b.streams().get(flags.stream()).is_some()).await;

    a.shutdown().await;
    let away = only_alert(&b, "stream_away:KV_flags", Severity::Error).await;
    assert_eq!((&*away.affected_node, &away.context["bucket"]), ("a", &"flags".into()));
    assert!(away.title.starts_with("the bucket flags cannot be used"), "{away:?}");

    fs::remove_dir_all(lab.folder().join("a")).unwrap();
    let _a = start(&lab, "a", &[&b]).await;
    let lost = only_alert(&b, "stream_lost:KV_flags", Severity::Critical).await;
    assert!(lost.title.contains("`bellwether kv delete flags`"), "{lost:?}");

    assert!(b.streams().delete(flags.stream()).await.unwrap());
    no_alert(&b).await;
}

#[tokio::test]
async fn many_streams_of_a_missing_home_have_one_alert_which_ends_with_its_return() {
    let lab = Lab::default();
    let b = start(&lab, "b", &[]).await;
    let [a, b] = linked([start(&lab, "a", &[&b]).await, b]).await;
    for name in (0..6).map(|number| format!("s{number}")) {
        let settings = StreamSettings::new(Instance::Events, [pattern(&name)]);
        let name = StreamName::new(&name).unwrap();
        a.streams().set(&name, settings).await.unwrap();
    }
    until("b knows the streams", || b.streams().list().len() == 6).await;
    a.shutdown().await;
    let away = only_alert(&b, "stream_away:node:a", Severity::Error).await;
    assert!(away.title.contains("likewise 5 more"), "{away:?}");
    let _a = start(&lab, "a", &[&b]).await;
    no_alert(&b).await;
}

#[tokio::test]
async fn the_alert_about_a_limit_gets_worse_when_the_stream_is_full_and_ends_after_a_purge() {
    const KEY: &str = "stream_near_limit:orders";
    let lab = Lab::default();
    let a = start(&lab, "a", &[]).await;
    let mut limited = settings();
    (limited.max_messages, limited.when_full) = (Some(5), WhenFull::Refuse);
    a.streams().set(&orders(), limited).await.unwrap();
    for _ in 0..4 {
        append(&a, "x", Expect::Any).await.unwrap();
    }
    only_alert(&a, KEY, Severity::Warning).await;
    append(&a, "x", Expect::Any).await.unwrap();
    let full = only_alert(&a, KEY, Severity::Error).await;
    assert!(full.title.contains("5 of 5 messages"), "{full:?}");
    a.streams().purge(&orders(), None, None).await.unwrap();
    no_alert(&a).await;
}

#[tokio::test]
async fn a_node_that_is_no_voter_reports_a_missing_majority_until_a_home_is_elected() {
    let lab = Lab::default();
    let watching = start(&lab, "w", &[]).await;
    let seeds = [&watching];
    let (a, b, c) = tokio::join!(
        voter(&lab, "a", &seeds),
        voter(&lab, "b", &seeds),
        voter(&lab, "c", &seeds)
    );
    wait_until_linked([&a, &b, &c, &watching]).await;
    a.streams().set(&orders(), with_copies(2)).await.unwrap();
    settled(&watching, "abc").await;
    b.shutdown().await;
    a.shutdown().await;
    let alert = only_alert(&watching, "stream_no_majority:orders", Severity::Error).await;
    let remedy = alert.context["remedy"].as_str().unwrap();
    assert!(
        remedy.contains("(a, b)") && remedy.contains("orders c --lost --accept-loss"),
        "{alert:?}"
    );

    let (streams, mut all) = (watching.streams(), watching.streams().all_figures().await);
    let listed = streams
        .get(&orders())
        .unwrap()
        .problems(all.remove(&orders()).unwrap().as_ref());
    assert_eq!(listed[0].remedy, remedy, "lists have the same remedy");

    let _b = voter(&lab, "b", &seeds).await;
    no_alert(&watching).await;
}
