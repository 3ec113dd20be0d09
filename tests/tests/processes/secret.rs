//! The procedures of `operations/secret.md` as they are printed, in a mesh with `[access]`, and what `keys` reports.

use std::fs;

use bellwether_tests::deadline::{eventually, under_load};
use bellwether_tests::program::{Finished, bellwether, shell, spawn};
use bellwether_tests::{Lab, NodeCommand, Process, wait_until_linked};
use serde_json::Value;

const PAGE: &str = include_str!("../../../crates/manual/operations/secret.md");
const NEXT: &str = "the-secret-that-the-thief-does-not-have";
/// The commands of `keys` are told neither the address of their node nor its data directory.
const SSH: &str = r#"
    ssh() (cd $1 && shift && [ ! -e off ] && eval "$*")
    sudo() { SECRET_KEY_BASE_FILE=secret "$@"; }
    bellwether() { case $1 in forget) command bellwether --node $(cat url) "$@";; *) command bellwether "$@";; esac; }"#;
/// As the kubelet does, `replace` gives each pod a new folder behind the link `..data`. `exec` fails if it has written the file.
const KUBECTL: &str = r#"
    kubectl() (
        shift 2
        case $1 in
            create) cat ;;
            replace) cat > stored
                for pod in $(cat pods); do
                    next=$(mktemp -d $pod/..XXXXXX) && install -m 440 stored $next/secret && ln -sfn ${next#*/} $pod/..data
                done ;;
            get) cat pods ;;
            exec) cd $3 && shift 4 && before=$(ls -Li secret) && SECRET_KEY_BASE_FILE=$PWD/secret "$@" && [ "$before" = "$(ls -Li secret)" ] ;;
        esac
    )"#;

/// A node whose key file is `NAME/secret`. Only the test may look without a token.
fn node(lab: &Lab, name: &str, cluster: &str) -> NodeCommand {
    let config = lab.write(
        "node.toml",
        &format!("cluster = '{cluster}'\n[access]\nanonymous = ['look']"),
    );
    let folder = lab.folder().join(name);
    if !folder.exists() {
        fs::create_dir_all(folder.join("..data0")).unwrap();
        lab.write(&format!("{name}/..data0/secret"), lab.secret());
        std::os::unix::fs::symlink("..data0", folder.join("..data")).unwrap();
        std::os::unix::fs::symlink("..data/secret", folder.join("secret")).unwrap();
    }
    let node = lab.node(name).without_secret().config(&config);
    node.option("--secret-file", folder.join("secret"))
}

async fn fleet(lab: &Lab, count: usize, cluster: &str) -> Vec<Process> {
    let mut nodes: Vec<Process> = Vec::new();
    for name in (1..=count).map(|number| format!("web{number}")) {
        let seeded = |node: NodeCommand, seed: &Process| node.seed(seed.mesh());
        let started = nodes
            .iter()
            .take(1)
            .fold(node(lab, &name, cluster), seeded)
            .start()
            .await;
        lab.write(&format!("{name}/url"), &started.url());
        nodes.push(started);
    }
    wait_until_linked(&nodes).await;
    nodes
}

fn procedure(heading: &str) -> &str {
    let (_, section) = PAGE.split_once(&format!("## {heading}\n")).unwrap();
    section.split("```").nth(1).unwrap().strip_prefix("sh").unwrap()
}

async fn run(lab: &Lab, tools: &str, script: &str) -> Finished {
    let mut shell = shell(&format!("set -e; {tools}\n{script}"));
    let running = spawn(shell.current_dir(lab.folder()).env("HOME", lab.folder()));
    let finished = Finished::from(
        under_load("the procedure ends", running.wait_with_output())
            .await
            .unwrap(),
    );
    finished.expect(0, &[]);
    finished
}

async fn keys_of(node: &Process) -> Value {
    node.client().await.get("/v1/keys").await.json()["keys"].clone()
}

/// All nodes have one key, the same, and not this.
async fn have_replaced(nodes: &[Process], old: &Value) {
    let new = keys_of(&nodes[0]).await;
    assert!(new.as_array().unwrap().len() == 1 && new != *old, "{new}");
    for node in nodes {
        assert_eq!(keys_of(node).await, new);
    }
}

async fn is_linked(node: &Process, with: &str) -> bool {
    let member = node.member(with).await;
    member.is_some_and(|member| member.inbound || member.outbound)
}

#[tokio::test]
async fn a_planned_change_needs_no_token() {
    let lab = Lab::default();
    let nodes = fleet(&lab, 3, "bellwether").await;
    let old = keys_of(&nodes[0]).await;
    run(&lab, SSH, procedure("Replace the secret")).await;
    have_replaced(&nodes, &old).await;
    wait_until_linked(&nodes).await;
}

#[tokio::test]
async fn the_runbook_locks_out_a_stolen_host_that_is_still_connected() {
    let lab = Lab::default();
    let mut nodes = fleet(&lab, 4, "bellwether").await;
    let (stolen, old) = (nodes.pop().unwrap(), keys_of(&nodes[0]).await);
    let token = run(
        &lab,
        SSH,
        "ssh web4 sudo bellwether token new --name thief --role admin",
    )
    .await;
    let publish = format!("pub events t x --token {}", token.stdout.trim());
    nodes[0].run(&publish).await.expect(0, &[]);
    nodes.pop().unwrap().kill().await;
    lab.write("web3/off", "");

    let done = run(&lab, SSH, procedure("A host is stolen")).await;
    assert_eq!(
        Vec::from_iter(done.stdout.lines().filter(|line| line.contains("NOT"))),
        ["NOT DONE: web3"]
    );
    let names_thief = |line: &str| line.contains("this node was linked with") && line.contains("web4");
    assert!(done.stderr.lines().any(names_thief), "{done:?}");
    have_replaced(&nodes, &old).await;
    for node in &nodes {
        assert!(!is_linked(node, "web4").await);
        node.run(&publish).await.expect(1, &["token"]);
        eventually("web4 is forgotten", async || node.member("web4").await.is_none()).await;
    }

    // Without its node, the command tries the default address. Here, that may have a node which is not of this test.
    let late = "rm web3/off; export BELLWETHER_DATA_DIR=. BELLWETHER_NODE=$(cat web3/url)
        ssh web3 sudo bellwether keys replace < next-secret";
    run(&lab, SSH, late).await.expect(0, &["the node is stopped"]);
    nodes.push(node(&lab, "web3", "bellwether").seed(nodes[0].mesh()).start().await);
    wait_until_linked(&nodes).await;
    // Its links with the killed process may not have timed out yet.
    let restarted = nodes[0].member("web3").await.unwrap().epoch;
    assert!(stolen.member("web3").await.is_none_or(|known| known.epoch < restarted));
    assert!(!is_linked(&nodes[2], "web4").await);
}

#[tokio::test]
async fn pods_follow_a_planned_change_and_a_theft_without_a_write_to_their_file() {
    let lab = Lab::default();
    // The commands do not know the name of the cluster.
    let mut nodes = fleet(&lab, 3, "production").await;
    lab.write("secret", &format!("{}\n", lab.secret()));
    lab.write("pods", "web1 web2 web3");
    let old = keys_of(&nodes[0]).await;
    run(&lab, KUBECTL, procedure("In Kubernetes")).await;
    have_replaced(&nodes, &old).await;

    let (stolen, old) = (nodes.pop().unwrap(), keys_of(&nodes[0]).await);
    lab.write("pods", "web1 web2");
    let lines = procedure("In Kubernetes").lines();
    let theft = Vec::from_iter(lines.filter(|line| !line.contains(" add") && !line.contains(" promote")));
    run(&lab, KUBECTL, &theft.join("\n")).await;
    have_replaced(&nodes, &old).await;
    for node in &nodes {
        assert!(!is_linked(node, stolen.name()).await);
        eventually("the others link again", async || is_linked(&nodes[0], "web2").await).await;
    }
}

#[tokio::test]
async fn replace_succeeds_only_if_the_node_has_the_key_or_is_stopped() {
    let lab = Lab::default();
    let mut web1 = node(&lab, "web1", "bellwether").start().await;
    let (folder, old, nobody) = (lab.folder().join("web1"), keys_of(&web1).await, lab.free_address());
    let replace = async |file: &str, knows_directory: bool| {
        let mut command = bellwether();
        command.args(["keys", "replace", "--node", &nobody.to_string(), "--file", file]);
        command.envs(knows_directory.then_some(("BELLWETHER_DATA_DIR", &folder)));
        command.current_dir(lab.folder()).env("HOME", lab.folder());
        Finished::reading(command.env_remove("XDG_STATE_HOME"), NEXT.as_bytes()).await
    };
    let failed = ["the key file is changed, but the running node has not", "SIGHUP"];
    // Nothing answers for this file, but the directory is locked, or unknown.
    lab.write("copy", lab.secret());
    replace("copy", true).await.expect(1, &failed);
    replace("copy", false).await.expect(1, &failed);
    assert_eq!(keys_of(&web1).await, old);

    web1.pause();
    let mut hung = shell(&format!(
        "echo {NEXT} | bellwether keys replace --cluster bellwether --file web1/secret"
    ));
    Finished::of(hung.current_dir(lab.folder())).await.expect(1, &failed);
    web1.resume();

    lab.write("node.toml", "a typing error");
    // The attempt above has changed the file.
    for _ in 0..2 {
        let repeated = replace("web1/secret", false).await;
        repeated.expect(0, &["the node trusts only", "whoever had that key stays in"]);
        have_replaced(std::slice::from_ref(&web1), &old).await;
    }
    web1.kill().await;
    replace("web1/secret", true).await.expect(0, &["the node is stopped"]);
}
