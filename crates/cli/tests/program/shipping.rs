//! Commands that run for months: they outlast limits, refusals and their tokens.

use std::io::Write;
use std::process::{Child, Stdio};

use bellwether_tests::Lab;
use bellwether_tests::fake_socket::FakeSocket;
use rustix::process::Signal;
use serde_json::Value;

use crate::program::fake_node::FakeNode;
use crate::program::node::RunningNode;
use crate::program::run::{Run, bellwether, lines_of, words};

/// A command that is killed when its test ends.
struct Running(Child);

impl Running {
    fn start(line: &str) -> Self {
        let mut command = bellwether(&words(line));
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        Self(command.spawn().unwrap())
    }

    fn write(&mut self, line: &str) {
        writeln!(self.0.stdin.as_mut().unwrap(), "{line}").unwrap();
    }

    fn expect_output(&mut self, text: &str) {
        let is_found = lines_of(self.0.stdout.as_mut()).any(|line| line.contains(text));
        assert!(
            is_found,
            "{text}: {:?}",
            Vec::from_iter(lines_of(self.0.stderr.as_mut()))
        );
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

fn node_with(lab: &Lab, config: &str) -> RunningNode {
    let (config, listen) = (lab.write("node.toml", config), lab.any_port());
    let arguments = format!("--name a --listen {listen} --config {}", config.display());
    RunningNode::in_lab(lab.clone(), &words(&arguments), &[("SECRET_KEY_BASE", lab.secret())]).0
}

fn messages(node: &RunningNode, count: usize) -> Vec<Value> {
    let read = node.run(&words(&format!(
        "sub events t --from earliest --count {count} --format json"
    )));
    let items = read
        .output()
        .lines()
        .map(|line| serde_json::from_str::<Value>(line).unwrap());
    items.filter(|item| item["id"].is_string()).collect()
}

#[test]
fn lines_from_a_pipe_wait_for_a_node_that_starts_later() {
    let lab = Lab::default();
    let address = lab.free_address().to_string();
    let mut shipper = Running::start(&format!("--node http://{address} pub events t --lines -"));
    shipper.write("early");
    drop(shipper.0.stdin.take());
    let warning = lines_of(shipper.0.stderr.as_mut()).next().unwrap();
    assert!(warning.contains("trying for 10 s"), "{warning}");
    let _node = RunningNode::in_lab(lab, &["--http", &address], &[]);
    shipper.expect_output("1 published, 0 failed");
}

#[test]
fn lines_beyond_the_rate_limit_are_slowed_down_and_keep_their_order() {
    let node = node_with(&Lab::default(), "[limits]\nmessages_per_second = 1000");
    let lines = Vec::from_iter((0..2000).map(|number| number.to_string()));
    let mut command = bellwether(&words(&format!("--node {} pub events t --lines -", node.url)));
    assert_eq!(
        Run::with_input(&mut command, lines.join("\n")).output(),
        "2000 published, 0 failed\n"
    );
    assert_eq!(
        Vec::from_iter(messages(&node, 2000).iter().map(|message| message["payload"].clone())),
        lines
    );
}

#[test]
fn a_shipper_repeats_a_line_after_each_refusal_that_can_pass() {
    for (reason, totals) in [
        ("limit_exceeded", "1 published"),
        ("disk_full", "1 published"),
        ("unknown_outcome", "1 published"),
        ("too_large", "0 published"),
    ] {
        let (url, script) = FakeNode::run(move |listener| {
            let mut socket = FakeSocket::accept(listener);
            let first = socket.receive().unwrap();
            socket.refuse(&first[0], 409, reason, "no");
            while let Some(repeated) = socket.receive() {
                socket.publish(&repeated[0]);
            }
        });
        let mut command = bellwether(&words(&format!("--node {url} pub events t --lines - --keep-trying")));
        let run = Run::with_input(&mut command, "a line\n");
        assert!(run.stdout.starts_with(totals), "{reason}: {run:?}");
        script.join().unwrap();
    }
}

#[test]
fn a_payload_of_json_lines_is_one_message() {
    let node = RunningNode::start();
    let published = node.run(&words("pub events t --content-type application/x-ndjson {}\n{}\n"));
    let message = &messages(&node, 1)[0];
    assert_eq!(message["id"], published.output().trim());
    assert_eq!(message["content_type"], "application/x-ndjson");
}

#[test]
fn long_running_commands_go_on_with_a_renewed_token_file() {
    let lab = Lab::default();
    let revoked = lab.write("revoked", "");
    let node = node_with(&lab, &format!("[access]\nrevoked_tokens = {revoked:?}"));
    let with_secret = |line: &str| Run::of(bellwether(&words(line)).env("SECRET_KEY_BASE", lab.secret()));
    let [old, new] = [(); 2]
        .map(|()| with_secret("token new --name logs --allow-publish * --allow-subscribe * --look --administer"));
    let file = lab.write("token", old.output());
    let options = format!("--node {} --token-file {}", node.url, file.display());
    with_secret(&format!("{options} streams create all events t")).output();
    with_secret(&format!("{options} groups set mail events t")).output();
    let start = |line: &str| Running::start(&format!("{options} {line}"));
    let mut readers = [
        "sub events t --from earliest",
        "work mail --command cat;echo",
        "streams read all --follow",
    ]
    .map(start);
    let mut shipper = start("pub events t --lines -");
    let mut without_file = Running::start(&format!(
        "--node {} --token {} sub events t --from earliest",
        node.url,
        old.last_line()
    ));
    shipper.write("before");
    for reader in readers.iter_mut().chain([&mut without_file]) {
        reader.expect_output("before");
    }

    std::fs::rename(lab.write("new", new.output()), file).unwrap();
    let claims = with_secret(&format!("token show {}", old.last_line())).json();
    lab.write("revoked", claims["id"].as_str().unwrap());
    node.signal(Signal::HUP);
    assert_eq!(without_file.0.wait().unwrap().code(), Some(1));
    // The reader of a stream reconnects without a word.
    for reader in &mut readers[..2] {
        assert!(lines_of(reader.0.stderr.as_mut()).any(|line| line.contains("until it is back")));
    }
    shipper.write("renewed");
    drop(shipper.0.stdin.take());
    shipper.expect_output("2 published, 0 failed");
    for reader in &mut readers {
        reader.expect_output("renewed");
    }
}
