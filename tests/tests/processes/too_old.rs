//! Nodes of a release before 0.9.0 are refused, and the node that refuses them says what to do.

use bellwether_tests::deadline::{eventually, until};
use bellwether_tests::environment::{last_release, refused_release};
use bellwether_tests::{Lab, Process, wait_until_linked};

const STEP: &str = "upgrade all nodes to 0.9.0 first, or stop all and upgrade them together";
const KEY: &str = "node_too_old:mesh";

/// The keys of the alerts that are not over, without notes.
async fn alerts(node: &Process) -> Vec<String> {
    let all = node.client().await.get("/v1/alerts").await.json();
    let all = all.as_array().unwrap().iter();
    let ongoing = all.filter(|alert| alert["state"] != "cleared" && alert["severity"] != "info");
    Vec::from_iter(ongoing.map(|alert| alert["key"].as_str().unwrap().to_owned()))
}

/// Waits until the log, an alert and `doctor` name the step. Returns what `doctor` has printed.
async fn expect_step(node: &Process, refused: &str) -> String {
    until("the log names the step", || !node.log().lines_with(STEP).is_empty()).await;
    eventually("the alert is raised", async || {
        alerts(node).await.contains(&KEY.to_owned())
    })
    .await;
    let listed = node.run("alerts").await;
    assert!(listed.stdout.contains(STEP), "{listed:?}");
    let mut report = String::new();
    eventually("doctor names the nodes", async || {
        let printed = node.run("doctor").await.stdout;
        report = Vec::from_iter(printed.split_whitespace()).join(" ");
        report.contains(&format!("are refused: {refused}"))
    })
    .await;
    assert!(report.contains(STEP), "{report}");
    report
}

#[tokio::test]
async fn one_upgraded_host_says_why_it_is_alone_and_can_go_back() {
    let (Some(old), Some(last)) = (refused_release(), last_release()) else {
        return;
    };
    let lab = Lab::default();
    let nodes = lab.three_with(|node| node.listen(lab.free_address()).program(&old));
    let [a, b, mut c] = nodes.await;
    c.terminate().await;
    let upgraded = lab.node("c").listen(c.mesh()).seed(a.mesh()).with_integration();
    let mut c = upgraded.start().await;

    let report = expect_step(&c, "a, b").await;
    assert!(!report.contains("forget"), "{report}");
    assert_eq!(alerts(&c).await, [KEY]);
    assert_eq!(c.members().await.len(), 1);
    let readiness = c.client().await.get("/readyz").await.json();
    assert!(readiness["waiting_for"].as_str().unwrap().contains(STEP), "{readiness}");

    c.terminate().await;
    let c = lab.node("c").listen(c.mesh()).program(&last).start().await;
    wait_until_linked(&[&a, &b, &c]).await;
}

#[tokio::test]
async fn an_old_node_that_dials_is_refused_until_it_is_upgraded() {
    let Some(old) = refused_release() else { return };
    let lab = Lab::default();
    let a = lab.node("a").with_integration().start().await;
    let mut b = lab.node("b").seed(a.mesh()).program(&old).start().await;
    expect_step(&a, "b").await;
    let is_told = || {
        !b.log()
            .lines_with("has a version that cannot work with this one")
            .is_empty()
    };
    until("the old node has the reason", is_told).await;
    assert_eq!([a.members().await.len(), b.members().await.len()], [1, 1]);

    b.terminate().await;
    let b = lab.node("b").seed(a.mesh()).start().await;
    wait_until_linked(&[&a, &b]).await;
    eventually("the alert ends", async || alerts(&a).await.is_empty()).await;
}

#[tokio::test]
async fn an_old_node_is_found_behind_a_relay_of_the_last_release() {
    let (Some(old), Some(last)) = (refused_release(), last_release()) else {
        return;
    };
    let lab = Lab::default();
    let in_zone = |name, zone| lab.node(name).option("--zone", zone);
    let relay = in_zone("relay", "far").program(&last).start().await;
    let near = in_zone("near", "home")
        .seed(relay.mesh())
        .with_integration()
        .start()
        .await;
    wait_until_linked(&[&relay, &near]).await;
    let _old = in_zone("old", "far").seed(relay.mesh()).program(&old).start().await;
    expect_step(&near, "old").await;
}
