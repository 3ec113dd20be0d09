//! Goal: nodes of the last release still get all that they read, in zones, of ephemeral nodes and of presence. Method: each
//! release plays each role. Other modules test their own topics beside the last release.

use std::collections::BTreeSet;
use std::path::Path;

use bellwether_tests::deadline::{eventually, patiently};
use bellwether_tests::environment::last_release;
use bellwether_tests::json::AssertHas;
use bellwether_tests::{Lab, Lines, NodeCommand, Process, wait_until_linked};
use serde_json::{Value, json};

/// Configures a node. It has the program `earlier` if its name begins with `old`.
fn node(lab: &Lab, name: &str, earlier: &Path) -> NodeCommand {
    let node = lab.node(name);
    if name.starts_with("old") {
        node.program(earlier)
    } else {
        node
    }
}

/// Nodes of other zones learn the roles of a node from its listed bits, and not from its certificate.
#[tokio::test]
async fn messages_searches_and_trends_cross_zones_that_have_both_releases() {
    let Some(earlier) = last_release() else { return };
    let lab = Lab::default();
    let names = ["new-east", "new-west", "old-east", "old-west"];
    let mut nodes: Vec<Process> = Vec::new();
    for name in names {
        let (_, zone) = name.split_once('-').unwrap();
        let mut command = node(&lab, name, &earlier).option("--zone", zone).with_integration();
        if let Some(first) = nodes.first() {
            command = command.seed(first.mesh());
        }
        nodes.push(command.start().await);
    }
    wait_until_linked(&nodes).await;
    let mut subscribers = Vec::new();
    for node in &nodes {
        subscribers.push(node.client().await.subscribe(&["logging/app"]).await);
    }
    for node in &nodes {
        node.client()
            .await
            .publish("logging", "app", format!("greetings from {}", node.name()))
            .await;
        node.ask(r#"broadcast metrics {"component":"shop","metrics":{"depth":7}}"#)
            .await;
    }
    let greetings = names.map(|name| format!("greetings from {name}"));
    for (node, subscriber) in nodes.iter().zip(&mut subscribers) {
        let mut received = BTreeSet::new();
        for _ in names {
            received.insert(subscriber.message().await.text().to_owned());
        }
        assert_eq!(received, greetings.clone().into(), "at {}", node.name());
        let found = node.run("logs -g greetings").await;
        let has_all = greetings.iter().all(|line| found.stdout.contains(line));
        assert!(has_all, "at {}: {found:?}", node.name());
        patiently(&format!("{} has the trends of all hosts", node.name()), async || {
            let trends = node.ask("metrics depth --since 1h").await;
            trends["series"].as_array().unwrap().len() == names.len()
        })
        .await;
    }
}

#[tokio::test]
async fn an_ephemeral_node_of_the_other_release_is_a_member_that_keeps_no_stream() {
    let Some(earlier) = last_release() else { return };
    tokio::join!(
        join_as_guest(&earlier, "old", "new"),
        join_as_guest(&earlier, "new", "old")
    );
}

/// The home of a stream has one release. The two nodes that could keep its copy have the other, and one of them is ephemeral.
async fn join_as_guest(earlier: &Path, of_home: &str, of_others: &str) {
    let lab = Lab::default();
    let home = node(&lab, of_home, earlier).start().await;
    let other = |role: &str| node(&lab, &format!("{of_others}-{role}"), earlier).seed(home.mesh());
    let guest = other("guest").variable("BELLWETHER_EPHEMERAL", "true").start().await;
    let server = other("server").start().await;
    wait_until_linked(&[&home, &guest, &server]).await;
    let lives: Vec<Value> = home.client().await.list("/v1/lives").await;
    let ephemeral = lives.iter().filter(|life| life["ephemeral"] == true);
    assert_eq!(Vec::from_iter(ephemeral.map(|life| &life["node"])), [guest.name()]);

    let create = format!("streams create orders events orders:* --copies 1 --home {of_home}");
    eventually(&create, async || home.run(&create).await.code == Some(0)).await;
    let append = "streams append orders orders:1 --expect 0 paid";
    eventually(append, async || guest.run(append).await.code == Some(0)).await;
    let has_copy = |node: &Process| {
        let folder = lab.folder().join(node.name()).join("streams").join(node.name());
        folder
            .join("copies")
            .read_dir()
            .is_ok_and(|mut files| files.next().is_some())
    };
    eventually("the server has the copy", async || has_copy(&server)).await;
    assert!(!has_copy(&guest));
    assert!(guest.run("streams read orders").await.stdout.contains("paid"));
}

/// The next item of this kind.
async fn next_item(lines: &mut Lines, kind: &str) -> Value {
    loop {
        if let Some(item) = lines.next_json().await.get_mut(kind) {
            return item.take();
        }
    }
}

#[tokio::test]
async fn a_room_is_watched_from_a_node_of_the_other_release() {
    let Some(earlier) = last_release() else { return };
    let lab = Lab::default();
    let old = node(&lab, "old", &earlier).start().await;
    let new = node(&lab, "new", &earlier).seed(old.mesh()).start().await;
    wait_until_linked(&[&old, &new]).await;
    for (watching, entered) in [(&old, &new), (&new, &old)] {
        let room = format!("pattern=events/room:{}", entered.name());
        let mut watcher = watching.client().await.open(&format!("{room}&presence")).await;
        next_item(&mut watcher, "presence")
            .await
            .assert_has(json!({"present": [], "missing": []}));

        let mut client = entered.client().await;
        let rights = json!({"name": "ann", "allow_subscribe": ["events:room:*"]});
        let made = client.call(&format!("POST /v1/tokens {rights}")).await.json();
        let client = client.with_token(made["token"].as_str().unwrap());
        let visitor = client.open(&format!("{room}&enter")).await;
        let change = next_item(&mut watcher, "presence_change").await;
        assert_eq!(change["joined"], json!([{"name": "user:ann", "data": [{}]}]));
        drop(visitor);
        assert_eq!(
            next_item(&mut watcher, "presence_change").await["left"],
            json!(["user:ann"])
        );
    }
}

/// The node of the last release stops twice with messages for an absent home and for a group without workers.
#[tokio::test]
async fn what_the_last_release_has_saved_at_its_stops_is_delivered_once() {
    let Some(earlier) = last_release() else { return };
    let lab = Lab::default();
    let mut home = lab.node("home").start().await;
    let mut shop = lab.node("shop").program(&earlier).seed(home.mesh()).start().await;
    wait_until_linked(&[&home, &shop]).await;
    home.run("streams create orders events orders:* --copies 0")
        .await
        .expect(0, &[]);
    shop.run("groups set mail events orders:*").await.expect(0, &[]);
    eventually("it knows the stream", async || {
        shop.run("streams show orders").await.code == Some(0)
    })
    .await;
    home.terminate().await;
    for number in 1..=2 {
        let publish = format!("pub events orders:{number} {number}");
        shop.run(&publish).await.expect(0, &[]);
        shop.terminate().await;
        shop = lab.node("shop").program(&earlier).start().await;
    }
    shop.terminate().await;

    lab.node("shop").start().await.kill().await;
    let shop = lab.node("shop").start().await;
    let home = lab.node("home").seed(shop.mesh()).start().await;
    assert_eq!(captured(&home, 2).await, [1, 2]);
    let jobs = shop.run("work mail --count 2 --command cat").await;
    jobs.expect(0, &[]);
    eventually("no job is left", async || {
        shop.ask("groups show mail").await["pending"] == 0
    })
    .await;
}

#[tokio::test]
async fn a_stream_gets_the_messages_of_a_restarted_node_of_the_other_release() {
    let Some(earlier) = last_release() else { return };
    tokio::join!(
        publish_while_home_is_away(&earlier, "old", "new"),
        publish_while_home_is_away(&earlier, "new", "old")
    );
}

async fn publish_while_home_is_away(earlier: &Path, of_home: &str, of_shop: &str) {
    let lab = Lab::default();
    let mut home = node(&lab, of_home, earlier).start().await;
    let mut shop = node(&lab, of_shop, earlier).seed(home.mesh()).start().await;
    wait_until_linked(&[&home, &shop]).await;
    home.run("streams create orders events orders:* --copies 0")
        .await
        .expect(0, &[]);
    eventually("it knows the stream", async || {
        shop.run("streams show orders").await.code == Some(0)
    })
    .await;
    shop.run("pub events orders:1 1").await.expect(0, &[]);
    captured(&home, 1).await;
    home.terminate().await;
    for topic in ["other 0", "orders:2 2", "other 0", "orders:3 3"] {
        shop.run(&format!("pub events {topic}")).await.expect(0, &[]);
    }
    shop.terminate().await;
    let shop = node(&lab, of_shop, earlier).start().await;
    shop.run("pub events orders:4 4").await.expect(0, &[]);
    let home = node(&lab, of_home, earlier).seed(shop.mesh()).start().await;
    assert_eq!(captured(&home, 4).await, [1, 2, 3, 4], "at the {of_home} home");
}

/// Waits until the stream `orders` has this many messages, and returns the numbers in their topics.
async fn captured(home: &Process, count: usize) -> Vec<u64> {
    patiently("the stream has all", async || {
        let page = home.client().await.get("/v1/streams/orders/messages").await.json();
        let messages = page["messages"].as_array().filter(|all| all.len() >= count)?;
        let topics = messages.iter().map(|read| read["message"]["topic"].as_str().unwrap());
        Some(Vec::from_iter(
            topics.map(|topic| topic["orders:".len()..].parse().unwrap()),
        ))
    })
    .await
}
