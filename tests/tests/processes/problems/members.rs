//! Scenes in which members are missing, or should not be there.

use std::fs;
use std::time::Duration;

use bellwether_tests::Lab;
use bellwether_tests::environment::{last_release, own_version, refused_release, version_of};
use serde_json::json;
use tokio::time::sleep;

use super::driver::check;
use super::stage::Stage;

pub(super) async fn one_is_dead(mut stage: Stage) {
    stage.join("w a c").await;
    create_with_voters(&stage, "a").await;
    stage
        .run("c", "streams create single audit single:* --copies 0 --home c")
        .await;
    stage.run_when_possible("a", "streams show single").await;
    stage.kill("c").await;
    let keys = "node_failure:c stream_away:single stream_copies_missing:orders";
    check(&mut stage, keys, async |stage| stage.start("c").await).await;
}

pub(super) async fn voters_stay_away(mut stage: Stage) {
    stage.configure("w", "stream_votes = false");
    stage.join("w a b c").await;
    create_with_voters(&stage, "a").await;
    for name in ["b", "c"] {
        let mut node = stage.take(name);
        let mut drain = bellwether_tests::program::spawn(&mut node.command("drain --for 1s"));
        node.exit_code().await;
        drain.wait().await.unwrap();
    }
    let keys = "node_stopped:b node_stopped:c stream_no_majority:orders";
    check(&mut stage, keys, async |stage| stage.start("b c").await).await;
}

/// Creates the stream `orders`, and waits until it has three voters.
async fn create_with_voters(stage: &Stage, home: &str) {
    stage
        .run(
            home,
            &format!("streams create orders audit orders:* --copies 2 --home {home}"),
        )
        .await;
    stage
        .until("w", "/v1/streams/orders", |stream| stream["failover"]["on"] == true)
        .await;
}

pub(super) async fn most_are_dead(mut stage: Stage) {
    stage.join("w a b c d").await;
    stage.kill("b c d").await;
    check(&mut stage, "node_cut_off:a,w", async |stage| stage.start("b c d").await).await;
}

pub(super) async fn six_are_dead(mut stage: Stage) {
    const LOST: &str = "g h i j k l";
    stage.join(&format!("w a b c d e f {LOST}")).await;
    stage.kill(LOST).await;
    check(&mut stage, "nodes_lost:mesh", async |stage| stage.start(LOST).await).await;
}

/// Both problems count as over only after many quiet minutes, so the repair removes the member.
pub(super) async fn one_crashes_and_has_a_twin(mut stage: Stage) {
    stage.join("w a c").await;
    for _ in 0..3 {
        stage.kill("c").await;
        stage.start("c").await;
        let epoch = stage.node("c").epoch().await;
        for name in ["a", "w"] {
            stage
                .until(name, "/v1/members", |members| {
                    members
                        .as_array()
                        .unwrap()
                        .iter()
                        .any(|member| member["epoch"] == epoch)
                })
                .await;
        }
    }
    let elsewhere = Lab::default();
    let twin = elsewhere.node("c").secret(stage.lab.secret());
    let twin = twin.seed(stage.host("a").mesh).start().await;
    check(&mut stage, "node_crashing:c duplicate_node_id:c", async |stage| {
        drop(twin);
        stage.stop("c").await;
        stage.run_when_possible("w", "forget c").await;
    })
    .await;
}

/// A mesh has its identity only after ten minutes, so the nodes start with the files of two old meshes.
pub(super) async fn one_is_of_another_mesh(mut stage: Stage) {
    for (name, founder) in [("a", "a"), ("w", "a"), ("c", "c")] {
        let identity = json!({"id": {"founded": "2020-01-01T00:00:00.000Z", "by": founder}, "has_company": true});
        fs::create_dir(stage.data_dir(name)).unwrap();
        fs::write(stage.data_dir(name).join("mesh.json"), identity.to_string()).unwrap();
    }
    stage.join("w a c").await;
    check(&mut stage, "meshes_joined:a", async |stage| stage.stop("c").await).await;
}

pub(super) async fn one_takes_its_service_along(mut stage: Stage) {
    stage.configure("c", "checks.db.command = ['true']");
    stage.join("w a c").await;
    // Nothing shows when other nodes have the card of a node. It chooses them every ten seconds.
    sleep(Duration::from_secs(25)).await;
    stage.kill("c").await;
    check(&mut stage, "service_unknown:db", async |stage| stage.start("c").await).await;
}

pub(super) async fn the_only_host_of_a_service_stays_away(mut stage: Stage) {
    stage.configure("c", "checks.db.command = ['true']");
    stage.join("w a c").await;
    stage.run("c", "services --run-checks").await;
    let mut node = stage.take("c");
    let mut drain = bellwether_tests::program::spawn(&mut node.command("drain --for 1s"));
    node.exit_code().await;
    drain.wait().await.unwrap();
    check(&mut stage, "service_stopped:db", async |stage| stage.start("c").await).await;
}

pub(super) async fn the_seed_is_away(mut stage: Stage) {
    let seed = stage.host("b").mesh;
    stage.configure("w", &format!("seeds = ['{seed}']"));
    stage.start("w").await;
    check(&mut stage, "node_not_ready:w", async |stage| stage.join("b").await).await;
}

pub(super) async fn one_is_not_upgraded(mut stage: Stage) {
    // The versions are equal until the version is raised after a release.
    let Some(earlier) = last_release().filter(|program| version_of(program) < own_version()) else {
        return;
    };
    stage.host("a").command = Box::new(move |node| node.program(&earlier));
    stage.join("w a").await;
    check(&mut stage, "versions_differ:mesh", async |stage| {
        stage.host("a").command = Box::new(|node| node);
        stage.restart("a").await;
    })
    .await;
}

pub(super) async fn one_is_too_old(mut stage: Stage) {
    let Some(old) = refused_release() else { return };
    stage.join("w a").await;
    stage.host("c").command = Box::new(move |node| node.program(&old));
    stage.start("c").await;
    // The driver would ask each node on the stage.
    let mut refused = stage.take("c");
    check(&mut stage, "node_too_old:mesh", async |stage| {
        refused.terminate().await;
        stage.host("c").command = Box::new(|node| node);
        stage.join("c").await;
    })
    .await;
}
