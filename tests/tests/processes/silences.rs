//! Silences and routes as operators use them: by commands and the Rust client, and beside nodes of the last release.

use std::collections::BTreeSet;
use std::fs::{Permissions, set_permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bellwether_client::{Client, NewSilence, Selector, SilenceState};
use bellwether_tests::deadline::{patiently, until};
use bellwether_tests::environment::last_release;
use bellwether_tests::program::{Finished, shell, spawn};
use bellwether_tests::{Lab, Process, Webhook, WebhookReceiver, wait_until_linked};
use serde_json::json;

const PAGE: &str = include_str!("../../../crates/manual/watching/alerts.md");

/// A configuration with the on-call service `duty`, whose table ends with `more`.
fn config(lab: &Lab, name: &str, pager: &WebhookReceiver, more: &str) -> PathBuf {
    let (url, key) = (pager.url("/"), lab.write("key", "0123456789abcdef0123456789abcdef"));
    let text = format!(
        "endpoint_networks = ['127.0.0.0/8']\nalerting.service_after_ms = 1000\nreporters.health = false\ntags.site = '{name}'\n\
         [[endpoints]]\nname = 'duty'\nkind = 'pagerduty'\nurl = '{url}'\nsecret_file = {key:?}\n{more}"
    );
    lab.write(&format!("{name}.toml"), &text)
}

async fn two_nodes(lab: &Lab, pager: &WebhookReceiver, more: &str) -> [Process; 2] {
    let node = |name| {
        lab.node(name)
            .config(&config(lab, name, pager, more))
            .with_integration()
    };
    let a = node("a").start().await;
    let b = node("b").seed(a.mesh()).start().await;
    wait_until_linked(&[&a, &b]).await;
    [a, b]
}

fn health(service: &str, status: &str) -> String {
    json!({"component": service, "status": status}).to_string()
}

async fn report(at: &Process, service: &str, status: &str) {
    at.ask(&format!("broadcast health_update {}", health(service, status)))
        .await;
}

async fn prints(at: &Process, command: &str, text: &str) {
    patiently(text, async || {
        let finished = at.run(command).await;
        finished.stdout.contains(text) || finished.stderr.contains(text)
    })
    .await;
}

/// The titles of all pages, once there is one.
async fn titles(pager: &WebhookReceiver) -> Vec<String> {
    until("a page", || !pager.received().is_empty()).await;
    let received = pager.received().into_iter();
    let titles = received.map(|call| {
        call.body["payload"]["summary"]
            .as_str()
            .unwrap_or("no trigger")
            .to_owned()
    });
    BTreeSet::from_iter(titles).into_iter().collect()
}

#[tokio::test]
async fn the_deploy_on_the_page_calls_nobody_and_a_later_failure_does() {
    let (lab, pager) = (Lab::default(), WebhookReceiver::start().await);
    let [a, b] = two_nodes(&lab, &pager, "").await;
    let (_, section) = PAGE.split_once("## Deploy under a silence").unwrap();
    let script = section.split("```").nth(1).unwrap().strip_prefix("sh").unwrap();
    let broken = health("shop", "unhealthy");
    let deploy = format!(
        "#!/bin/sh\nfor node in {} {}; do bellwether broadcast health_update '{broken}' --node $node; done\n\
         until bellwether alerts | grep shop; do sleep 0.2; done\n",
        a.url(),
        b.url()
    );
    set_permissions(lab.write("deploy-shop", &deploy), Permissions::from_mode(0o700)).unwrap();
    let script = format!("sudo() {{ \"$@\"; }}\n{script}");
    let running = spawn(shell(&script).current_dir(lab.folder()).env("BELLWETHER_NODE", a.url()));
    prints(&b, "alerts", "(silenced on a, b by ").await;
    tokio::join!(
        prints(&b, "doctor", "(silenced)"),
        prints(&b, "top --once", "(silenced)"),
        prints(&b, "silence", "service shop")
    );
    for node in [&a, &b] {
        report(node, "shop", "healthy").await;
    }
    Finished::from_child(running).await.expect(0, &["silenced from"]);
    assert_eq!(b.ask("silence list --all").await[0]["state"], "ended");
    assert!(pager.received().is_empty());

    a.ask("silence add --host a --for 1h --reason disk").await;
    report(&a, "shop", "unhealthy").await;
    prints(&b, "alerts", "(silenced on a by ").await;
    report(&b, "shop", "unhealthy").await;
    assert_eq!(titles(&pager).await, ["shop is unhealthy on b"]);
    prints(&a, "doctor", "(silenced on a)").await;
}

#[tokio::test]
async fn each_on_call_service_gets_its_route_and_doctor_names_the_rest() {
    let (lab, duty, team) = (
        Lab::default(),
        WebhookReceiver::start().await,
        WebhookReceiver::start().await,
    );
    let [a, b] = two_nodes(&lab, &duty, "services = ['shop']").await;
    let (url, key) = (team.url("/"), lab.folder().join("key"));
    a.ask(&format!(
        "endpoints set team --kind pagerduty --url {url} --secret-file {} --tag site=b",
        key.display()
    ))
    .await;
    for (node, service) in [(&a, "shop"), (&a, "mail"), (&a, "db"), (&b, "db")] {
        report(node, service, "healthy").await;
    }
    prints(&b, "doctor", "would be told of a failure of db (on a), mail").await;
    for (node, service) in [(&a, "db"), (&a, "shop"), (&b, "db")] {
        report(node, service, "unhealthy").await;
    }
    assert_eq!(titles(&duty).await, ["shop is unhealthy on a"]);
    assert_eq!(titles(&team).await, ["db is unhealthy on b"]);
    assert_eq!(
        b.ask("endpoints set team --reset-route").await["takes"]["route"],
        json!({})
    );
}

#[tokio::test]
async fn a_silence_of_the_rust_client_survives_a_crash_right_after_the_answer() {
    let lab = Lab::default();
    let mut node = lab.node("a").start().await;
    let client = Client::connect(node.url()).await.unwrap();
    let new = |select| NewSilence::new(select, Duration::from_hours(1), "new disk");
    let refused = client.add_silence(&new(Selector::default())).await.unwrap_err();
    assert!(refused.to_string().contains("must select"), "{refused}");
    let made = client
        .add_silence(&new(Selector::default().host("a").host("z")))
        .await
        .unwrap();
    assert_eq!(made.warnings, ["check the spelling: this node knows no host z"]);
    node.kill().await;

    let node = lab.node("a").start().await;
    let (client, id) = (Client::connect(node.url()).await.unwrap(), made.silence.id.clone());
    assert_eq!(client.silences().await.unwrap(), [made.silence]);
    let ended = client.end_silence(&id).await.unwrap();
    assert_eq!(ended.silence.state, SilenceState::Ended);
    assert_eq!(client.end_silence(&id).await.unwrap(), ended);
    assert_eq!(
        client.end_silence("none").await.unwrap_err().reason(),
        Some("unknown_silence")
    );
}

/// Only one node sends the pages, so each release gets each of the two names.
#[tokio::test]
async fn beside_the_last_release_a_silence_and_a_route_hold_and_an_incident_ends() {
    let Some(earlier) = last_release() else { return };
    tokio::join!(page_beside(&earlier, "a"), page_beside(&earlier, "b"));
}

async fn page_beside(earlier: &Path, old_node: &str) {
    let (lab, pager) = (Lab::default(), WebhookReceiver::start().await);
    let node = |name| {
        let config = config(&lab, name, &pager, "services = ['shop', 'db']");
        let node = lab.node(name).config(&config).with_integration();
        if name == old_node { node.program(earlier) } else { node }
    };
    let a = node("a").start().await;
    let b = node("b").seed(a.mesh()).start().await;
    wait_until_linked(&[&a, &b]).await;
    b.ask("silence add --service shop --for 1h --reason deploy").await;
    prints(&a, "silence", "service shop").await;
    // The route leaves out `mail`.
    for service in ["shop", "mail"] {
        report(&a, service, "unhealthy").await;
    }
    prints(&b, "alerts", "(silenced").await;
    prints(&b, "alerts", "mail").await;
    report(&b, "db", "unhealthy").await;
    assert_eq!(titles(&pager).await, ["db is unhealthy on b"], "{old_node} is old");

    report(&b, "db", "healthy").await;
    let is_end = |call: &Webhook| call.body["event_action"] == "resolve";
    patiently("the incident ends", async || pager.received().iter().any(is_end)).await;
    let incidents = BTreeSet::from_iter(pager.received().iter().map(|call| call.body["dedup_key"].to_string()));
    assert_eq!(incidents.len(), 1, "{old_node} is old: {:?}", pager.received());
}
