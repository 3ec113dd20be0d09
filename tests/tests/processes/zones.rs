//! Goal: zones survive the loss of their relays, and an operator sees what is wrong. Method: two zones of processes.

use bellwether_tests::deadline::{eventually, patiently};
use bellwether_tests::{Item, Lab, Process, wait_until_linked};
use serde_json::{Value, json};

/// Starts nodes, each in the zone that the first letter of its name stands for.
async fn zones(lab: &Lab, names: &[&str]) -> Vec<Process> {
    let mut nodes: Vec<Process> = Vec::new();
    for name in names {
        let mut command = lab.node(name).option("--zone", &name[..1]).with_integration();
        if let Some(first) = nodes.first() {
            command = command.seed(first.mesh());
        }
        nodes.push(command.start().await);
    }
    wait_until_linked(&nodes).await;
    nodes
}

async fn other_zone(node: &Process) -> Value {
    node.client().await.list::<Value>("/v1/zones").await.remove(0)
}

#[tokio::test]
async fn messages_are_late_but_complete_when_the_relays_of_both_zones_are_killed() {
    let lab = Lab::default();
    let mut nodes = zones(&lab, &["a1", "a2", "a3", "b1", "b2", "b3"]).await;
    let line = other_zone(&nodes[5]).await;
    let is_relay = |node: &Process| line["relay"] == node.name() || line["remote_relay"] == node.name();
    let mut relays: Vec<Process> = nodes.extract_if(.., |node| is_relay(node)).collect();
    let mut stream = nodes[3].client().await.subscribe(&["events/t"]).await;
    assert_eq!(stream.live(), (6, 6));
    let mut publisher = nodes[0].client().await;
    for number in 0..100 {
        if number == 50 {
            for relay in &mut relays {
                relay.kill().await;
            }
        }
        publisher.publish("events", "t", number.to_string()).await;
    }
    for number in 0..100 {
        assert_eq!(stream.message().await.text(), number.to_string());
    }
}

#[tokio::test]
async fn a_zone_that_is_away_raises_one_alert_and_catches_up() {
    let lab = Lab::default();
    let nodes = zones(&lab, &["a1", "b1", "b2"]).await;
    let (here, there) = (&nodes[0], &nodes[1..]);
    for (command, words) in [
        ("members", "ZONE  STATE"),
        ("members --all", "b2"),
        ("top", "zone:b"),
        ("doctor", "this is a; others: b (2 of 2 up)"),
    ] {
        let finished = here.run(command).await;
        assert!(finished.stdout.contains(words), "{finished:?}");
    }
    let mut stream = there[1].client().await.subscribe(&["events/t"]).await;

    there.iter().for_each(Process::pause);
    here.client().await.publish("events", "t", "meanwhile").await;
    let alerts = async || here.client().await.get("/v1/alerts").await.body;
    patiently("the zone is reported", async || {
        alerts().await.contains("zone_unreachable:a:b")
    })
    .await;
    assert!(!alerts().await.contains("node_failure"));
    assert_eq!(other_zone(here).await["state"], "unreachable");
    here.client().await.publish("health", "t", "own").await;
    let subscribed = here.run("sub health t --count 1 --from last:1").await;
    subscribed.expect(
        0,
        &["live on 1 of 3 nodes, without the unreached zones b; this node is cut off"],
    );
    let metrics = here.client().await.get("/metrics").await.body;
    assert!(
        metrics.contains("bellwether_zone_unreachable{zone=\"b\"} 1"),
        "{metrics}"
    );

    there.iter().for_each(Process::resume);
    assert_eq!(stream.message().await.text(), "meanwhile");
    eventually("the alert is over", async || {
        !alerts().await.contains("zone_unreachable:a:b")
    })
    .await;
}

#[tokio::test]
async fn a_stream_resumes_in_another_zone_unless_it_is_limited_to_its_own() {
    let lab = Lab::default();
    let nodes = zones(&lab, &["a1", "b1", "b2", "c1"]).await;
    let publish = async |at: usize, text: &'static str| nodes[at].client().await.publish("events", "t", text).await;
    let mut all = nodes[1].client().await.subscribe_from(&["events/t"], "live").await;
    let mut near = nodes[1]
        .client()
        .await
        .subscribe_from(&["events/t"], "live&scope=zone")
        .await;
    assert_eq!([all.live(), near.live()], [(4, 4), (2, 2)]);
    for (at, text) in [(0, "far"), (2, "near")] {
        publish(at, text).await;
        assert_eq!(all.message().await.text(), text);
    }
    assert_eq!(near.message().await.text(), "near");
    publish(0, "missed").await;
    let mut resumed = nodes[3].client().await.resume(&["events/t"], all.resume_token()).await;
    assert_eq!(resumed.message().await.text(), "missed");

    let from = format!("id:{}&scope=zone", near.resume_token());
    for (at, incomplete) in [(2, json!([])), (3, json!(["b2"]))] {
        let mut resumed = nodes[at].client().await.subscribe_from(&["events/t"], &from).await;
        let first = resumed.next().await;
        assert!(
            matches!(&first, Some(Item::Live(live)) if live["incomplete"] == incomplete),
            "{first:?}"
        );
    }
    let printed = nodes[1]
        .run("sub events t --scope zone --from earliest --count 1")
        .await;
    assert!(
        printed.stdout.contains("near") && printed.stderr.contains("2 of 2"),
        "{printed:?}"
    );
    let refused = nodes[1]
        .client()
        .await
        .get("/v1/subscribe?pattern=events/t&scope=b")
        .await;
    assert!(refused.body.contains("`scope` is `b`: use `mesh`"), "{}", refused.body);
}

#[tokio::test]
async fn a_zone_that_is_cut_off_from_several_others_is_one_alert_on_each_side() {
    let lab = Lab::default();
    let nodes = zones(&lab, &["a1", "b1", "c1"]).await;
    let open = async |node: &Process| {
        let alerts = node.client().await.list::<Value>("/v1/alerts").await;
        let open = alerts.iter().filter(|alert| alert["state"] == "open");
        let keys = open.filter_map(|alert| alert["key"].as_str().filter(|key| key.starts_with("zone_")));
        keys.map(str::to_owned).collect::<Vec<_>>()
    };
    nodes[2].pause();
    patiently("the first zone reports it", async || !open(&nodes[1]).await.is_empty()).await;
    patiently("the second would have, too", async || {
        let zones = nodes[1].client().await.list::<Value>("/v1/zones").await;
        zones[1]["away_ms"].as_u64() > Some(19_000)
    })
    .await;
    assert_eq!(open(&nodes[1]).await, ["zone_unreachable:a:c"]);
    nodes[0].pause();
    patiently("the zone that is left reports itself", async || {
        open(&nodes[1]).await.iter().any(|key| key == "zone_unreachable:b")
    })
    .await;
    assert_eq!(open(&nodes[1]).await.len(), 2);
}

#[tokio::test]
async fn one_command_forgets_a_zone_that_has_stopped() {
    let lab = Lab::default();
    let mut nodes = zones(&lab, &["a1", "b1"]).await;
    for (command, code, words) in [
        ("forget --zone b", 1, "neither stopped nor is it unreachable"),
        ("forget --zone c", 1, "`c` is no zone"),
        ("forget --zone B.1", 2, "a-z, 0-9 and -"),
        ("forget --zone b --down", 2, "cannot be used with"),
    ] {
        nodes[0].run(command).await.expect(code, &[words]);
    }
    nodes[1].terminate().await;
    eventually("the zone has stopped", async || {
        other_zone(&nodes[0]).await["state"] == "stopped"
    })
    .await;
    let forgotten = nodes[0].run("forget --zone b").await;
    assert!(forgotten.stdout.contains("b1"), "{forgotten:?}");
    assert!(nodes[0].client().await.list::<Value>("/v1/zones").await.is_empty());
}
