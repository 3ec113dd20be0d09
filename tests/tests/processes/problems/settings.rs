//! Scenes in which an operator has set up nodes badly.

use super::clients::Clients;
use super::driver::{Alert, Shown, check};
use super::stage::Stage;

pub(super) async fn do_not_fit(mut stage: Stage) {
    stage.configure("a", "nats_own_subjects = true\ninstances.audit.copies = 3");
    // No snapshot is that small.
    stage.configure(
        "b",
        "stream_votes = false\ninstances.diagnostics.max_payload_bytes = 16",
    );
    for name in ["a", "w"] {
        stage.host(name).command = Box::new(|node| node.with_nats());
    }
    stage.join("w a b").await;
    stage
        .run("a", "streams create orders events orders\npub audit logins ann")
        .await;
    let keys = "nats_subjects_differ:mesh copies_missing:a node_silent:b stream_unprotected:mesh";
    check(&mut stage, keys, async |stage| {
        stage.configure("a b", "");
        stage.restart("a").await;
        stage.restart("b").await;
    })
    .await;
}

pub(super) async fn lack_a_zone(mut stage: Stage) {
    stage.configure("w", "zone = 'here'");
    stage.join("w a").await;
    check(&mut stage, "zone_not_set:here", async |stage| {
        stage.configure("a", "zone = 'here'");
        stage.restart("a").await;
    })
    .await;
}

pub(super) async fn have_too_few_domains(mut stage: Stage) {
    stage.configure("w a", "domain = 'one'");
    stage.configure("b", "domain = 'two'");
    stage.configure("c", "domain = 'three'");
    stage.join("w a b").await;
    stage.run("b", "streams create orders events orders").await;
    check(&mut stage, "stream_voters_crowded:one", async |stage| {
        stage.join("c").await
    })
    .await;
}

pub(super) async fn leave_a_node_open_to_a_proxy(mut stage: Stage) {
    stage.configure("a", "insecure_doors = true");
    stage.join("w a").await;
    let _proxy = Clients::of(stage.node("a").http()).repeat_with("X-Forwarded-For: 192.0.2.7", "GET /v1/members");
    check(&mut stage, "open_to_proxy:a", async |stage| {
        stage.configure("a", "insecure_doors = true\nalerting.forwarded_requests = false");
        stage.reload("a").await;
    })
    .await;
}

/// A good reload ends this problem, and so does a start.
pub(super) async fn have_a_wrong_key(mut stage: Stage) {
    const KEY: &str = "reload_refused:a";
    let refuse = async |stage: &mut Stage, settings: &str, told: &str| {
        stage.configure("a", settings);
        stage.write_config("a");
        stage.node("a").send_sighup();
        let is_told = |alerts: String| alerts.contains(told) && !alerts.contains("hush");
        stage
            .until("w", "/v1/alerts", |alerts| is_told(alerts.to_string()))
            .await;
        stage.configure("a", "");
    };
    stage.join("w a").await;
    refuse(&mut stage, "checks.db.tpc = 'db:1'", "unknown key `checks.db.tpc`").await;
    let shown = Shown::everywhere(&stage, KEY).await;
    stage.reload("a").await;
    shown.end(&stage).await;
    refuse(&mut stage, "cluster = 'hush!'", "a.toml:7. To do").await;
    refuse(&mut stage, "sead = 1", "unknown key `sead`").await;
    stage.restart("a").await;
    Alert::ended(stage.node("w"), KEY).await;
}

/// A reload ends this problem, and so does a start.
pub(super) async fn change_a_key_file(mut stage: Stage) {
    const KEY: &str = "keys_not_loaded:a";
    let secret = stage.lab.secret().to_owned();
    let file = stage.lab.write("keys", &secret);
    stage.host("a").command = Box::new(move |node| node.without_secret().option("--secret-file", &file));
    stage.join("w a").await;
    stage
        .lab
        .write("keys", &format!("{secret}\nanother-secret-that-has-enough-bytes"));
    let shown = Shown::everywhere(&stage, KEY).await;
    assert_eq!(
        stage.node("a").client().await.get("/v1/keys").await.json()["keys"][1],
        serde_json::Value::Null
    );
    stage.reload("a").await;
    shown.end(&stage).await;
    stage.lab.write("keys", &secret);
    Alert::raised(stage.node("w"), KEY).await;
    stage.restart("a").await;
    Alert::ended(stage.node("w"), KEY).await;
}
