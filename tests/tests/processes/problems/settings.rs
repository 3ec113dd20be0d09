//! Scenes in which an operator has set up nodes badly.

use super::driver::check;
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
