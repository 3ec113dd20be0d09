use std::process::{Child, Stdio};

use rustix::process::{Pid, Signal, kill_process};

use crate::program::node::RunningNode;
use crate::program::run::{Run, bellwether, lines_of, run, words};

/// A running `bellwether reply` that has subscribed. It is killed when this is dropped.
struct RunningReply(Child);

impl RunningReply {
    fn start(node: &RunningNode, arguments: &[&str]) -> Self {
        let mut command = bellwether(&[&["--node", &node.url, "reply"], arguments].concat());
        let mut child = command
            .env("PATH", std::env::var_os("PATH").unwrap())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let mut stderr = lines_of(child.stderr.take());
        assert_eq!(stderr.next().unwrap(), "subscribed, live on 1 of 1 nodes");
        // Read the rest of its stderr, so that it never blocks.
        std::thread::spawn(move || stderr.for_each(drop));
        Self(child)
    }
}

impl Drop for RunningReply {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn ask(node: &RunningNode, arguments: &[&str]) -> Run {
    let timeout = ["--timeout", "20s"];
    Run::of(&mut bellwether(
        &[&["--node", &node.url, "request"], arguments, &timeout].concat(),
    ))
}

#[test]
fn a_reply_is_a_payload_an_echo_or_the_output_of_a_command() {
    let node = RunningNode::start();
    let _pong = RunningReply::start(&node, &["events", "ping", "pong"]);
    let _echo = RunningReply::start(&node, &["events", "echo:*", "--echo"]);
    let script = "read line; echo \"$BELLWETHER_INSTANCE $BELLWETHER_TOPIC $BELLWETHER_EVENT: $line\"";
    let _command = RunningReply::start(&node, &["alerts", "run:*", "--command", script]);
    for (request, reply) in [
        (&["events", "ping"][..], "pong\n"),
        (&["events", "echo:it", "hello\nyou"], "hello\nyou\n"),
        (
            &["alerts", "run:it", "hello", "--event", "asked"],
            "alerts run:it asked: hello\n",
        ),
    ] {
        let run = ask(&node, request);
        assert_eq!(run.output(), reply);
    }
    let json = ask(&node, &["events", "echo:it", "{\"a\":1}", "--format", "json"]);
    let message: serde_json::Value = serde_json::from_str(&json.stdout).unwrap();
    assert_eq!(message["payload"]["a"], 1);
    assert_eq!(message["content_type"], "application/json");
    assert!(message["topic"].as_str().unwrap().starts_with("_inbox:"), "{json:?}");
}

#[test]
fn a_queue_group_replies_once_and_other_subscribers_each() {
    let node = RunningNode::start();
    let _grouped = [(); 2].map(|()| RunningReply::start(&node, &["events", "one", "answer", "--queue", "group"]));
    let _alone = [(); 2].map(|()| RunningReply::start(&node, &["events", "all", "answer"]));
    let all = ask(&node, &["events", "all", "--replies", "2"]);
    assert_eq!(all.output(), "answer\nanswer\n");
    let request = format!("--node {} request events one --replies 2 --timeout 500ms", node.url);
    let one = run(&words(&request));
    assert_eq!((one.code, one.stdout.as_str()), (Some(1), "answer\n"), "{one:?}");
    assert!(one.stderr.contains("1 of 2 replies arrived within 500 ms"), "{one:?}");
}

#[test]
fn at_sigterm_the_requests_that_were_received_are_answered() {
    let node = RunningNode::start();
    let folder = tempfile::tempdir().unwrap();
    let [begun, go_on] = ["begun", "go-on"].map(|name| folder.path().join(name));
    let script = format!(
        "touch {}; until test -e {}; do sleep 0.05; done; cat",
        begun.display(),
        go_on.display()
    );
    let mut reply = RunningReply::start(&node, &["events", "slow", "--command", &script]);
    std::thread::scope(|scope| {
        let asking = scope.spawn(|| ask(&node, &["events", "slow", "under way"]));
        while !begun.exists() {
            assert!(!asking.is_finished());
            std::thread::yield_now();
        }
        kill_process(Pid::from_child(&reply.0), Signal::TERM).unwrap();
        while node.run(&words("subscribers events")).output().contains("slow") {}
        ask(&node, &["events", "slow", "new"]).expect_failure(1, &["no responders"]);
        std::fs::write(&go_on, "").unwrap();
        assert_eq!(asking.join().unwrap().output(), "under way\n");
    });
    assert!(reply.0.wait().unwrap().success());
}

#[test]
fn a_request_without_a_reply_fails() {
    let node = RunningNode::start();
    let _failing = RunningReply::start(&node, &["events", "fail", "--command", "echo no; exit 3"]);
    for (topic, expected) in [("unused", "no responders"), ("fail", "no reply within 500 ms")] {
        let arguments = ["--node", &node.url, "request", "events", topic, "--timeout", "500ms"];
        let run = run(&arguments);
        run.expect_failure(1, &[expected]);
    }
}

#[test]
fn the_asker_is_told_why_a_command_has_no_answer() {
    let node = RunningNode::start();
    for (topic, script, reason) in [
        (
            "fail",
            "echo first >&2; echo 'cannot reach db://app:hunter2@db' >&2; exit 3",
            "the command failed: exit status: 3: cannot reach db://***@db\n",
        ),
        ("large", "head -c 2000000 /dev/zero", "has 2000000 bytes"),
    ] {
        let _reply = RunningReply::start(&node, &["events", topic, "--command", script]);
        let asked = ask(&node, &["events", topic, "--all"]);
        assert!(asked.code == Some(1) && asked.stderr.contains(reason), "{asked:?}");
    }
}

#[test]
fn what_a_command_has_started_ends_at_its_time_limit_and_with_reply() {
    let node = RunningNode::start();
    let script = "sleep 1000 & echo started >&2; wait";
    for limit in ["100ms", "10m"] {
        let arguments = ["reply", "events", "slow", "--command", script, "--timeout", limit];
        let mut reply = bellwether(&[&["--node", &node.url], &arguments[..]].concat())
            .env("PATH", std::env::var_os("PATH").unwrap())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let mut stderr = lines_of(reply.stderr.take());
        assert_eq!(stderr.next().unwrap(), "subscribed, live on 1 of 1 nodes");
        node.run(&words("request events slow --timeout 300ms"))
            .expect_failure(1, &["no reply"]);
        // On a busy machine, the time limit ends the command before it can say that it has started.
        let last = match limit {
            "100ms" => "did not end within 0.1 s",
            _ => "started",
        };
        assert!(stderr.any(|line| line.contains(last)), "{limit}");
        reply.kill().unwrap();
        reply.wait().unwrap();
        // Whatever still ran would keep it open.
        assert_eq!(stderr.next(), None, "{limit}");
    }
}
