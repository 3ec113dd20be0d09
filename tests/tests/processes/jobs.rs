//! Work groups: workers and nodes are killed in turn while there is work.

use std::collections::HashSet;
use std::fs;
use std::path::{Path, PathBuf};

use bellwether_client::Client;
use bellwether_tests::deadline::{patiently, soon};
use bellwether_tests::environment::is_soak;
use bellwether_tests::program::{self, Finished};
use bellwether_tests::{Lab, Process, memory};
use serde_json::{Value, json};
use tokio::process::{Child, Command};

const WORKERS: usize = 10;
/// Length of each line that a worker writes, such as `a-000001`, with its end.
const LINE_BYTES: usize = 9;

/// Creates the group `jobs`.
async fn create_group(node: &Process) -> Client {
    let client = Client::connect(node.url()).await.expect("the node is there");
    let group = json!({ "instance": "audit", "patterns": ["jobs:*"] });
    let set = client.put::<Value>("/v1/groups/jobs", group.to_string());
    soon("there is a group", set).await.expect("the group is valid");
    client
}

/// Publishes jobs at a node, and waits until they are on its disk.
async fn publish(node: &Process, lines: &str) {
    let mut command = node.command("pub audit jobs:new --lines -");
    Finished::reading(&mut command, lines.as_bytes()).await.expect(0, &[]);
}

fn done_by(lab: &Lab, worker: usize) -> PathBuf {
    lab.folder().join(format!("{worker}.done"))
}

fn start_worker(lab: &Lab, worker: usize, node: &Process) -> Child {
    let mut command = Command::new(program::find_built("jobs"));
    command.args(["--group", "jobs", "--node", &node.url(), "--done"]);
    command.arg(done_by(lab, worker)).stderr(lab.log("workers").stdio());
    command.kill_on_drop(true).spawn().expect("the program is built")
}

/// How many times jobs were done.
fn times_done(lab: &Lab) -> usize {
    let files = (0..WORKERS).filter_map(|worker| fs::metadata(done_by(lab, worker)).ok());
    files.map(|file| file.len() as usize / LINE_BYTES).sum()
}

/// The different jobs that were done.
fn jobs_done(lab: &Lab) -> HashSet<String> {
    let files = (0..WORKERS).filter_map(|worker| fs::read_to_string(done_by(lab, worker)).ok());
    files
        .flat_map(|file| file.lines().map(str::to_owned).collect::<Vec<_>>())
        .collect()
}

/// Goal: no job is lost, and few are done twice, whatever dies. Method: ten workers work on messages that three nodes
/// have published. Each worker and each node is killed and started again while the others go on.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn killed_workers_and_nodes_lose_no_job_and_repeat_few() {
    let jobs = if is_soak() { 100_000 } else { 10_000 };
    let lab = Lab::default();
    let mut nodes = lab.three().await;
    create_group(&nodes[0]).await;
    for (index, node) in nodes.iter().enumerate() {
        let share = jobs / nodes.len() + usize::from(index < jobs % nodes.len());
        let lines: String = (0..share).map(|job| format!("{}-{job:06}\n", node.name())).collect();
        publish(node, &lines).await;
    }
    let mut workers: Vec<Child> = (0..WORKERS)
        .map(|worker| start_worker(&lab, worker, &nodes[worker % nodes.len()]))
        .collect();
    for worker in 0..WORKERS {
        let enough = jobs * (worker + 1) / (WORKERS + 2);
        patiently("the jobs are worked on", async || times_done(&lab) >= enough).await;
        workers[worker].kill().await.expect("it runs");
        workers[worker] = start_worker(&lab, worker, &nodes[worker % nodes.len()]);
        // After every third worker, a node.
        if worker % 3 == 2 {
            let index = worker / 3;
            nodes[index].kill().await;
            nodes[index] = lab.restart(&nodes[index], &nodes[(index + 1) % nodes.len()]).await;
        }
    }
    let times = patiently("all jobs are done", async || {
        let times = times_done(&lab);
        (times >= jobs && jobs_done(&lab).len() == jobs).then_some(times)
    });
    let repeated = times.await - jobs;
    println!("{jobs} jobs are done, {repeated} of them twice");
    assert!(repeated < jobs / 100, "{repeated} jobs were done twice");
}

/// Goal: the memory of a node does not grow with the number of messages that wait for workers. Method: the node may
/// have few messages in its backlog, and publishes many.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(target_os = "linux"), ignore = "reads the memory from /proc")]
async fn jobs_that_wait_take_no_memory() {
    const AT_ONCE: usize = 10_000;
    const PAYLOAD_BYTES: usize = 400;
    let times = if is_soak() { 100 } else { 10 };
    let lab = Lab::default();
    let node = lab.node("a").variable("BELLWETHER_AUDIT_BACKLOG_MESSAGES", "20000");
    let node = node.variable("BELLWETHER_AUDIT_RETAIN_BYTES", "4GiB").start().await;
    let client = create_group(&node).await;
    let lines = format!("{}\n", "x".repeat(PAYLOAD_BYTES)).repeat(AT_ONCE);
    for _ in 0..2 {
        publish(&node, &lines).await;
    }
    let before = memory::resident(node.pid());
    for _ in 2..times {
        publish(&node, &lines).await;
    }
    let jobs = (times * AT_ONCE) as u64;
    patiently("all jobs are counted", async || {
        let group: Value = client.get("/v1/groups/jobs").await.expect("there is a group");
        group["pending"] == jobs
    })
    .await;
    let more = memory::resident(node.pid()).saturating_sub(before);
    println!("{jobs} jobs wait, and take {} KiB", more / 1024);
    assert!(more < jobs * PAYLOAD_BYTES as u64 / 2, "{more} bytes");
}

/// Goal: with default settings, neither a stop nor a crash loses a job or a delayed message. Method: the node is killed right
/// after each answer.
#[tokio::test]
async fn jobs_of_an_instance_in_memory_survive_a_stop_and_each_crash() {
    let lab = Lab::default();
    let mut node = lab.node("a").start().await;
    node.run("groups set mail events letters:*").await.expect(0, &[]);
    node.run("pub events letters:new stopped").await.expect(0, &[]);
    assert_eq!(node.terminate().await, 0);
    for query in ["", "?delay=1", "", "?delay=1"] {
        let mut node = lab.node("a").start().await;
        let request = format!("POST /v1/publish/events/letters:new{query} {{}}");
        assert!(node.client().await.call(&request).await.status.is_success());
        node.kill().await;
    }

    let node = lab.node("a").with_integration().start().await;
    patiently("all jobs wait", async || {
        node.ask("groups show mail").await["pending"] == 5
    })
    .await;
    assert_eq!(node.ask("groups show mail").await["deleted"], 0);
    node.run("work mail --count 5 --command cat").await.expect(0, &[]);
    assert!(!node.ask("alerts").await.to_string().contains("lost"));
}

/// Goal: a stop that loses jobs says so. Method: a file takes the place of the spools.
#[tokio::test]
async fn a_stop_that_cannot_write_its_jobs_fails() {
    let lab = Lab::default();
    let mut node = lab.node("a").start().await;
    for group in ["mail", "print"] {
        let command = format!("groups set {group} events {group}:*");
        node.run(&command).await.expect(0, &[]);
    }
    node.run("pub events mail:new written").await.expect(0, &[]);
    let spools = find_folder(lab.folder(), "spools").expect("the job is on disk");
    fs::rename(&spools, spools.with_extension("moved")).expect("it is there");
    fs::write(&spools, "a file in place of the folder").expect("the name is free");
    node.run("pub events print:new unwritten").await.expect(0, &[]);
    node.run("drain").await.expect(1, &["up to 1 waiting messages"]);
    assert_eq!(node.exit_code().await, 1);
}

/// Goal: the job of a queue that has failed is still listed after a crash, at any node, and can be sent again.
#[tokio::test]
async fn a_dead_letter_of_a_queue_survives_a_crash() {
    let lab = Lab::default();
    let [mut a, b] = lab.two().await;
    let mut client = a.client().await;
    for request in [
        r#"PUT /v1/streams/parcels {"instance":"events","patterns":["parcels:*"],"when_done":"remove"}"#,
        r#"PUT /v1/groups/couriers {"stream":"parcels","begin":"earliest"}"#,
        r#"POST /v1/append/parcels/parcels:new?expect=any {"to":"Ghent"}"#,
    ] {
        assert!(client.call(request).await.status.is_success(), "{request}");
    }
    let take = "POST /v1/work/couriers/take?wait=20";
    let job = &client.call(take).await.json()[0]["job"];
    let give_up = json!({"op": "give_up", "job": job, "reason": "no such town"});
    client.call(&format!("POST /v1/work/couriers/answer {give_up}")).await;
    patiently("the job is removed", async || {
        client.get("/v1/streams/parcels/messages").await.json()["messages"] == json!([])
    })
    .await;
    let letters = client.get("/v1/groups/couriers/dead").await.json();
    assert_eq!(letters.as_array().map(Vec::len), Some(1), "{letters}");
    a.kill().await;

    let a = lab.restart(&a, &b).await;
    let mut client = b.client().await;
    patiently("the other node lists it", async || {
        client.get("/v1/groups/couriers/dead").await.json() == letters
    })
    .await;
    let again = format!("POST /v1/groups/couriers/again {}", json!({"id": letters[0]["id"]}));
    patiently("it is sent again", async || client.call(&again).await.status == 200).await;
    let jobs = a.client().await.call(take).await.json();
    assert_eq!(jobs[0]["message"]["topic"], "parcels:new", "{jobs}");
}

/// A folder with this name, at any depth.
fn find_folder(folder: &Path, name: &str) -> Option<PathBuf> {
    let mut inner = fs::read_dir(folder).ok()?.flatten().map(|entry| entry.path());
    inner.find_map(|path| match path.ends_with(name) {
        true => Some(path),
        false => find_folder(&path, name),
    })
}
