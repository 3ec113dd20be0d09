use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::Value;

use crate::program::fake_node::{FakeNode, accept, read_request, respond};
use crate::program::node::RunningNode;
use crate::program::run::{Run, bellwether, lines_of, run, signal, words};

fn group(node: &RunningNode) -> Value {
    node.run(&["groups", "show", "mail", "--format", "json"]).json()
}

#[test]
fn the_exit_code_of_a_command_is_the_answer() {
    let node = RunningNode::start();
    let run = |line: &str| node.run(&words(line));
    let unknown = run("groups set mail --ack-wait 1m");
    unknown.expect(1, &["groups set mail events"]);
    run("groups set mail events letters:* --ack-wait 1m").output();
    let set = run("groups set mail --max-deliveries 3");
    assert!(set.output().contains("max_deliveries"), "{set:?}");
    assert!(set.stdout.contains("60000"), "{set:?}");
    for text in ["fine", "hopeless", "flaky"] {
        run(&format!("pub events letters:new {text} -H Trace-Id:17")).output();
    }

    // Two messages need one delivery, and the flaky one two.
    let script = r#"
        read text
        case "$text" in
            fine) [ "$BELLWETHER_TOPIC $BELLWETHER_GROUP $BELLWETHER_HEADER_TRACE_ID" = "letters:new mail 17" ];;
            hopeless) echo "no such customer" >&2; exit 65;;
            *) [ "$BELLWETHER_DELIVERY" = 2 ];;
        esac"#;
    let worked = node.run(&["work", "mail", "--command", script, "--jobs", "2", "--count", "4"]);
    let expected = [
        "it becomes a dead letter",
        "exit status: 1); it is handed out again",
        "no such customer\n",
    ];
    worked.expect(0, &expected);
    let state = group(&node);
    assert_eq!(state["acknowledged"], 2, "{state}");
    assert_eq!(state["redelivered"], 1, "{state}");

    let deadline = Instant::now() + Duration::from_secs(20);
    let letter = loop {
        let dead = run("groups dead mail --format json").json();
        if let Some(id) = dead[0]["id"].as_str() {
            break id.to_owned();
        }
        assert!(Instant::now() < deadline, "there is no dead letter");
    };
    let dead = run("groups dead mail");
    assert!(dead.output().contains(&letter), "{dead:?}");
    assert!(dead.stdout.contains("no such customer"), "{dead:?}");
    run(&format!("groups again mail {letter}")).output();
    let script = "read text; echo \"$BELLWETHER_TOPIC: $text\"";
    let again = node.run(&["work", "mail", "--command", script, "--idle", "300ms"]);
    assert_eq!(again.output(), "letters:new: hopeless\n");

    // Without a command, the answers are read.
    run("groups rewind mail earliest").output();
    let mut asked = bellwether(&["--node", &node.url, "work", "mail", "--count", "3"]);
    let asked = Run::with_input(&mut asked, "working\nyes\ndone\ndone\ndone\n");
    assert_eq!(asked.stdout.lines().count(), 3, "{asked:?}");
    assert!(asked.stdout.contains("fine"), "{asked:?}");
    asked.expect(0, &["`yes` is not an answer"]);

    let list = run("groups");
    assert!(list.output().contains("\nmail   events"), "{list:?}");
    let top = run("top --view groups");
    assert!(top.output().contains("\nmail "), "{top:?}");
    assert_eq!(run("groups delete mail").output(), "deleted mail\n");
}

#[test]
fn an_idle_worker_waits_for_the_retry_of_its_failed_job() {
    let node = RunningNode::start();
    node.run(&words("groups set mail events letters:* --max-deliveries 2"))
        .output();
    node.run(&words("pub events letters:new hello")).output();
    // The pause before the second delivery is longer than the idle time.
    let script = "echo $BELLWETHER_DELIVERY; exit 1";
    let worked = node.run(&["work", "mail", "--command", script, "--idle", "700ms"]);
    assert_eq!(worked.output(), "1\n2\n");
}

#[test]
fn work_that_waits_for_a_lost_node_does_not_end_as_if_all_were_done() {
    let node = RunningNode::start();
    let topics = ["events", "letters:*", "--command", "cat", "--jobs", "2", "--idle", "3s"];
    let mut worker = bellwether(&[&["--node", &node.url, "work", "mail"], &topics[..]].concat());
    let mut worker = worker.stderr(Stdio::piped()).spawn().unwrap();
    let mut log = lines_of(worker.stderr.take());
    assert_eq!(log.next().unwrap(), "working on `mail`");
    drop(node);
    assert!(log.next().unwrap().ends_with("trying until it is back"));
    assert!(log.next().unwrap().ends_with("it did not come back"));
    assert_eq!(worker.wait().unwrap().code(), Some(1));
}

fn wait_for(file: &Path) {
    let deadline = Instant::now() + Duration::from_secs(20);
    while !file.exists() {
        assert!(Instant::now() < deadline, "{} was not created", file.display());
        std::thread::yield_now();
    }
}

#[test]
fn on_sigterm_a_command_that_runs_may_end() {
    let node = RunningNode::start();
    let folder = tempfile::tempdir().unwrap();
    let [started, go] = ["started", "go"].map(|name| folder.path().join(name));
    let script = format!(
        "> {}; while [ ! -e {} ]; do sleep 0.02; done",
        started.display(),
        go.display()
    );
    let topics = ["events", "letters:*", "--command", &script];
    let mut worker = bellwether(&[&["--node", &node.url, "work", "mail"], &topics[..]].concat())
        .env("PATH", std::env::var_os("PATH").unwrap())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut log = lines_of(worker.stderr.take());
    assert_eq!(log.next().unwrap(), "working on `mail`");
    node.run(&["pub", "events", "letters:new", "one"]).output();
    wait_for(&started);
    signal(&worker, Signal::TERM);
    assert!(log.next().unwrap().starts_with("SIGTERM: waiting for the commands"));
    std::fs::write(&go, "").unwrap();
    assert_eq!(worker.wait().unwrap().code(), Some(0));
    let state = group(&node);
    assert_eq!(state["acknowledged"], 1, "{state}");
    assert_eq!(state["pending"], 0, "{state}");
}

#[test]
fn a_list_that_lacks_dead_letters_comes_with_a_warning() {
    let (url, script) = FakeNode::run(|listener| {
        let mut connection = accept(listener);
        let asked = read_request(&mut connection).unwrap();
        respond(&mut connection, "200 OK\r\nbellwether-incomplete: true", "[]");
        asked.first_line
    });
    let dead = run(&["--node", &url, "groups", "dead", "mail", "--format", "json"]);
    assert!(script.join().unwrap().starts_with("GET /v1/groups/mail/dead?"));
    assert_eq!(dead.output(), "[]\n");
    assert!(dead.stderr.contains("the list is incomplete"), "{dead:?}");
}
