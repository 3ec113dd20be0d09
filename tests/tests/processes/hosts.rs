//! Hosts that are retired, forgotten and stopped, with default settings on five nodes of which one is down.

use bellwether_tests::deadline::eventually;
use bellwether_tests::environment::last_release;
use bellwether_tests::program::{Finished, shell};
use bellwether_tests::{Lab, Process, wait_until_linked};
use serde_json::{Value, json};

const PAGE: &str = include_str!("../../../crates/manual/operations/hosts.md");

/// `web1` to `web4` run, and `web5` is down. The bucket `flags` and the stream `invoices`, which has no copies, are at `web4`.
async fn fleet(lab: &Lab) -> Vec<Process> {
    let mut nodes = vec![
        lab.node("web1")
            .listen(lab.free_address())
            .with_integration()
            .start()
            .await,
    ];
    for number in 2..=5 {
        let node = lab.node(&format!("web{number}")).with_integration();
        nodes.push(node.seed(nodes[0].mesh()).start().await);
    }
    wait_until_linked(&nodes).await;
    for line in [
        "kv create flags",
        "kv set flags theme dark",
        "streams create invoices events invoices:* --copies 0",
        "streams append invoices invoices:1 --expect 0 paid",
    ] {
        eventually(line, async || nodes[3].run(line).await.code == Some(0)).await;
    }
    nodes.pop().unwrap().kill().await;
    for node in &nodes {
        eventually("web5 is down", async || state_of(node, "web5").await == "down").await;
    }
    nodes
}

async fn state_of(node: &Process, member: &str) -> Value {
    let lives: Vec<Value> = node.client().await.get("/v1/lives").await.parse();
    let life = lives.into_iter().find(|life| life["node"] == member);
    life.map_or(Value::Null, |life| life["state"].clone())
}

async fn has_all_data(node: &Process) {
    for (line, text) in [("kv get flags theme", "dark"), ("streams read invoices", "paid")] {
        eventually(line, async || node.run(line).await.stdout.contains(text)).await;
    }
}

/// Runs a line whose `ssh` reaches the nodes of the lab.
async fn run_with_ssh(nodes: &[Process], line: &str) -> Finished {
    let hosts = nodes
        .iter()
        .map(|node| format!("{}) url={};;", node.name(), node.url()));
    let ssh = format!(
        r#"ssh() {{ case $1 in {} esac; HOST=$1; shift; BELLWETHER_NODE=$url "$@"; }}"#,
        hosts.collect::<String>()
    );
    Finished::of(&mut shell(&format!(r#"sudo() {{ "$@"; }}; {ssh}; {line}"#))).await
}

#[tokio::test]
async fn the_commands_of_the_page_lose_nothing() {
    let lab = Lab::default();
    let mut nodes = fleet(&lab).await;
    let lines: Vec<&str> = PAGE.lines().filter(|line| line.starts_with("ssh ")).collect();
    let [members, check, retire, forget, drain, drain_all] = lines[..] else {
        panic!("{lines:?}")
    };
    run_with_ssh(&nodes, members).await.expect(0, &[]);
    let checked = run_with_ssh(&nodes, check).await;
    checked.expect(0, &[]);
    assert!(
        checked.stdout.contains("the stream invoices moves"),
        "{}",
        checked.stdout
    );

    run_with_ssh(&nodes, retire).await.expect(0, &["`audit`"]);
    assert_eq!(nodes.pop().unwrap().exit_code().await, 0);
    has_all_data(&nodes[0]).await;
    eventually("web4 is not listed", async || {
        state_of(&nodes[0], "web4").await.is_null()
    })
    .await;

    nodes[0].run("forget web2").await.expect(1, &["is running"]);
    nodes[0].run("forget web9").await.expect(1, &["no member"]);
    let is_alerted = async |node: &Process| node.run("alerts").await.stdout.contains("web5");
    eventually("web5 is reported", async || is_alerted(&nodes[1]).await).await;
    run_with_ssh(&nodes, forget).await.expect(0, &[]);
    for node in &nodes {
        let is_gone = async || node.member("web5").await.is_none() && !is_alerted(node).await;
        eventually("web5 is forgotten", is_gone).await;
    }

    let none = nodes[0].run("forget --down").await;
    assert!(none.stdout.starts_with("no member is down,"), "{}", none.stderr);

    run_with_ssh(&nodes, drain).await.expect(0, &[]);
    eventually("web3 has stopped", async || {
        state_of(&nodes[0], "web3").await == "stopped"
    })
    .await;
    run_with_ssh(&nodes, drain_all).await.expect(0, &[]);
    for node in &mut nodes {
        assert_eq!(node.exit_code().await, 0);
    }

    let first = lab.node("web1").listen(nodes[0].mesh()).start().await;
    assert_eq!(state_of(&first, "web3").await, "stopped");
    let others = [
        lab.restart(&nodes[2], &first).await,
        lab.restart(&nodes[1], &first).await,
    ];
    has_all_data(&others[0]).await;
}

#[tokio::test]
async fn a_node_with_waiting_jobs_retires_only_by_force() {
    let lab = Lab::default();
    let mut nodes = fleet(&lab).await;
    for line in ["groups set mail audit letters:*", "pub audit letters:new hello"] {
        nodes[3].run(line).await.expect(0, &[]);
    }
    let is_blocked = async || nodes[3].run("leave --check").await.code == Some(1);
    eventually("the job blocks", is_blocked).await;
    let refused = nodes[3].run("leave --forget").await;
    refused.expect(1, &["work group mail wait here (1)", "--force"]);
    assert_eq!(state_of(&nodes[0], "web4").await, "alive");

    let forced = nodes[3].run("leave --forget --force --format json").await;
    let left = &forced.json()["left_behind"];
    let jobs = left.as_array().unwrap().iter().find(|kept| kept["kind"] == "jobs");
    assert_eq!(
        jobs.map(|jobs| (&jobs["name"], &jobs["count"])),
        Some((&json!("mail"), &json!(1)))
    );
    assert_eq!(nodes[3].exit_code().await, 0);
    has_all_data(&nodes[0]).await;
    let is_alerted = async || nodes[0].run("alerts").await.stdout.contains("web4 has left with work");
    eventually("the loss is reported", is_alerted).await;
}

#[tokio::test]
async fn drain_and_forget_print_the_work_of_a_node() {
    let lab = Lab::default();
    let web1 = lab
        .node("web1")
        .with_integration()
        .listen(lab.free_address())
        .start()
        .await;
    let mut web2 = lab.node("web2").seed(web1.mesh()).start().await;
    for (node, other) in [(&web1, "web2"), (&web2, "web1")] {
        eventually("the nodes are linked", async || state_of(node, other).await == "alive").await;
    }
    for line in ["groups set mail events letters:*", "pub events letters:new hello"] {
        web2.run(line).await.expect(0, &[]);
    }
    let jobs = "jobs of the work group mail that were not done: 1";
    web2.run("drain").await.expect(0, &[jobs, "next start"]);
    assert_eq!(web2.exit_code().await, 0);
    eventually("web2 has stopped", async || state_of(&web1, "web2").await == "stopped").await;
    web1.run("forget web2").await.expect(0, &["web2 had", jobs]);
    let is_alerted = async || {
        web1.run("alerts")
            .await
            .stdout
            .contains("web2 is forgotten, and had work")
    };
    eventually("the loss is reported", is_alerted).await;
}

#[tokio::test]
async fn every_answer_about_all_nodes_names_a_stopped_member_until_it_is_forgotten() {
    let lab = Lab::default();
    let web1 = lab.node("web1").listen(lab.free_address()).start().await;
    let mut web2 = lab.node("web2").seed(web1.mesh()).start().await;
    wait_until_linked(&[&web1, &web2]).await;
    let group = r#"PUT /v1/groups/mail {"instance":"events","patterns":["mail"]}"#;
    web1.client().await.call(group).await;
    web2.client().await.publish("events", "order", "only at web2").await;
    assert_eq!(web2.terminate().await, 0);
    eventually("web2 has stopped", async || state_of(&web1, "web2").await == "stopped").await;
    let listed = web1.run("members --with-absent --format json").await.json();
    assert_eq!(
        (&listed[1]["node"], &listed[1]["state"]),
        (&json!("web2"), &json!("stopped"))
    );
    assert_eq!(
        web1.run("members --format json").await.json().as_array().unwrap().len(),
        1
    );

    assert_eq!((&listed[0]["in"], &listed[1]["in"]), (&json!(true), &json!(false)));

    for is_member in [true, false] {
        // It has published nothing in these instances.
        for line in ["sub audit * --since 8h --until now", "alerts --since 1h"] {
            web1.run(line).await.expect(0, &[]);
        }
        let looked_back = web1.run("sub events * --since 8h --until now").await;
        // Its message is missing either way: at first it cannot be asked, and then there is a gap.
        assert_eq!(looked_back.code, Some(1), "{looked_back:?}");
        assert_eq!(
            looked_back.stdout.contains("could not be asked: web2"),
            is_member,
            "{looked_back:?}"
        );
        for path in ["/v1/groups/mail", "/v1/keys", "/v1/services"] {
            let answer = web1.client().await.get(path).await.json().to_string();
            assert_eq!(answer.contains("web2"), is_member, "{path}: {answer}");
        }
        for path in ["/v1/later", "/v1/groups/mail/dead"] {
            let answer = web1.client().await.begin("GET", path, &[], "").await;
            assert_eq!(
                answer.headers().contains_key("bellwether-incomplete"),
                is_member,
                "{path}"
            );
        }
        let report = web1.client().await.open("pattern=events/x").await.next_json().await;
        assert_eq!(
            report["subscribed"]["unreached"] == json!(["web2"]),
            is_member,
            "{report}"
        );
        web1.run("forget web2").await.expect(0, &[]);
    }
}

#[tokio::test]
async fn a_host_whose_loss_no_node_has_noted_is_down_until_it_is_forgotten() {
    let lab = Lab::default();
    let mut nodes = lab.three_with(|node| node.listen(lab.free_address())).await;
    let remembers = |name: &str| {
        let stored = std::fs::read_to_string(lab.folder().join(name).join("members.json"));
        stored.is_ok_and(|text| text.contains("\"c\""))
    };
    eventually("c is remembered", async || remembers("a") && remembers("b")).await;
    for node in nodes.iter_mut().rev() {
        node.kill().await;
    }
    let a = lab.node("a").listen(nodes[0].mesh()).start().await;
    let b = lab.restart(&nodes[1], &a).await;
    for node in [&a, &b] {
        eventually("it has joined", async || {
            node.client().await.get("/readyz").await.status == 200
        })
        .await;
        assert_eq!(state_of(node, "c").await, "down");
        let judged = node.client().await.get("/v1/problems").await.json();
        assert_eq!(judged["members"], json!({"up": 2, "all": 3}));
    }
    a.run("forget --down").await.expect(0, &[]);
    for node in [&a, &b] {
        eventually("c is forgotten", async || state_of(node, "c").await.is_null()).await;
    }
}

#[tokio::test]
async fn beside_earlier_releases_a_new_host_tells_a_lost_member_from_a_stopped_one() {
    let Some(earlier) = last_release() else { return };
    let lab = Lab::default();
    // The first by name, and so the registrar.
    let mut a = lab.node("a").program(&earlier).start().await;
    let mut b = lab.node("b").listen(lab.free_address()).seed(a.mesh()).start().await;
    let mut c = lab.node("c").program(&earlier).seed(b.mesh()).start().await;
    let mut d = lab.node("d").seed(b.mesh()).start().await;
    wait_until_linked(&[&a, &b, &c, &d]).await;
    assert_eq!(c.terminate().await, 0);
    let is_stored = |key: &str| {
        let files = std::fs::read_dir(lab.folder().join("b/notices")).into_iter().flatten();
        let mut contents = files.filter_map(|file| std::fs::read(file.ok()?.path()).ok());
        contents.any(|content| String::from_utf8_lossy(&content).contains(key))
    };
    eventually("b has stored both", async || {
        is_stored("host/d") && is_stored("member/c")
    })
    .await;
    for node in [&mut d, &mut b, &mut a] {
        node.kill().await;
    }
    let b = lab.node("b").listen(b.mesh()).start().await;
    let new = lab.node("new").seed(b.mesh()).start().await;
    eventually("the new host misses d", async || state_of(&new, "d").await == "down").await;
    assert_eq!(state_of(&new, "c").await, "stopped");
}
