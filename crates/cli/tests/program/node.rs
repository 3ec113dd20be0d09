use std::io::{BufRead, BufReader, Read};
use std::net::{TcpListener, TcpStream};
use std::process::{Child, ChildStderr, Stdio};

use bellwether_tests::Lab;
use bellwether_tests::program::WITHOUT_HOST;
use rustix::process::Signal;

use crate::program::run::{Run, bellwether, lines_of, run, signal, words};

/// A node on a free port of its lab. It has no mesh unless it is given a secret.
pub(crate) struct RunningNode {
    child: Child,
    log: BufReader<ChildStderr>,
    /// The log line about its start.
    started: String,
    pub(crate) url: String,
    /// Its folder is the node's data directory.
    pub(crate) lab: Lab,
}

impl RunningNode {
    pub(crate) fn start() -> Self {
        Self::start_with(&[])
    }

    /// Starts a node with further arguments.
    pub(crate) fn start_with(arguments: &[&str]) -> Self {
        Self::started(arguments, &[]).0
    }

    /// Starts a node with these environment variables. Also returns its log up to the start.
    pub(crate) fn start_in(variables: &[(&str, &str)]) -> (Self, Vec<String>) {
        Self::started(&[], variables)
    }

    /// Starts a node with further arguments and these environment variables.
    pub(crate) fn started(arguments: &[&str], variables: &[(&str, &str)]) -> (Self, Vec<String>) {
        let arguments = [&["--name", "a"], arguments].concat();
        Self::in_lab(Lab::default(), &arguments, variables)
    }

    /// Stops the node, and starts one with its data and these arguments. Also returns its log up to the start.
    pub(crate) fn replace(self, arguments: &[&str]) -> (Self, Vec<String>) {
        let lab = self.lab.clone();
        self.stop();
        Self::in_lab(lab, arguments, &[])
    }

    /// Starts a node with the data in this lab, and further arguments. Also returns its log up to the start.
    pub(crate) fn in_lab(lab: Lab, arguments: &[&str], variables: &[(&str, &str)]) -> (Self, Vec<String>) {
        let http = lab.any_port().to_string();
        let mut usual = vec!["start", "--data-dir", lab.folder().to_str().unwrap()];
        if !arguments.contains(&"--http") {
            usual.extend(["--http", &http]);
        }
        let mut child = bellwether(&[&usual[..], arguments].concat())
            .envs(WITHOUT_HOST)
            .envs(variables.iter().copied())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let mut log = BufReader::new(child.stderr.take().unwrap());
        let mut logged = Vec::new();
        let started = loop {
            let mut line = String::new();
            assert_ne!(log.read_line(&mut line).unwrap(), 0, "it has ended: {logged:?}");
            match line.contains(" started ") {
                true => break line,
                false => logged.push(line),
            }
        };
        let url = field(&started, "http").to_owned();
        let node = Self {
            child,
            log,
            started,
            url,
            lab,
        };
        (node, logged)
    }

    /// A field of the log line about its start.
    pub(crate) fn field(&self, name: &str) -> &str {
        field(&self.started, name)
    }

    /// Runs a command that asks this node.
    pub(crate) fn run(&self, arguments: &[&str]) -> Run {
        run(&[&["--node", &self.url], arguments].concat())
    }

    /// Connects to its listener for HTTP.
    pub(crate) fn connect(&self) -> TcpStream {
        TcpStream::connect(self.url.strip_prefix("http://").unwrap()).unwrap()
    }

    pub(crate) fn signal(&self, which: Signal) {
        signal(&self.child, which);
    }

    /// Asks the node to stop, which it must do cleanly. Returns the rest of its log.
    pub(crate) fn stop(mut self) -> String {
        self.signal(Signal::TERM);
        let mut rest = String::new();
        self.log.read_to_string(&mut rest).unwrap();
        assert_eq!(self.child.wait().unwrap().code(), Some(0), "{rest}");
        rest
    }
}

/// The value of a field in the log line `started`.
fn field<'a>(started: &'a str, name: &str) -> &'a str {
    let (_, rest) = started.split_once(&format!(" {name}=\"")).unwrap();
    rest.split('"').next().unwrap()
}

impl Drop for RunningNode {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[test]
fn a_node_serves_every_client_command_and_stops_on_sigterm() {
    let node = RunningNode::start();

    let subscribe = format!("--node {} sub alerts system_alerts:* --format json", node.url);
    let mut subscriber = bellwether(&words(&subscribe))
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut stderr = lines_of(subscriber.stderr.take());
    assert_eq!(stderr.next().unwrap(), "subscribed, live on 1 of 1 nodes");

    let published = node.run(&words(
        r#"pub alerts system_alerts:critical --event critical_alert {"message":"disk_full"}"#,
    ));
    assert_eq!(published.code, Some(0), "{published:?}");
    let mut received = lines_of(subscriber.stdout.take());
    let message: serde_json::Value = serde_json::from_str(&received.next().unwrap()).unwrap();
    assert_eq!(message["id"], published.stdout.trim());
    assert_eq!(message["event"], "critical_alert");
    assert_eq!(message["payload"]["message"], "disk_full");

    for command in ["members", "subscribers", "instances"] {
        let text = node.run(&[command]);
        assert_eq!(text.code, Some(0), "{text:?}");
        assert!(text.stdout.lines().count() >= 2, "{text:?}");
        let json = node.run(&[command, "--format", "json"]);
        let rows: Vec<serde_json::Value> = serde_json::from_str(&json.stdout).unwrap();
        assert!(!rows.is_empty());
    }
    let too_large = vec!["x"; 1_100_000].concat();
    let mut publish = bellwether(&["--node", &node.url, "pub", "alerts", "a", "@-"]);
    let refused = Run::with_input(&mut publish, too_large);
    refused.expect(1, &["1100000", "1048576"]);

    let log = node.stop();
    assert!(log.contains("stopped"), "{log}");
    let lost = stderr.next().unwrap();
    assert!(lost.contains("is gone; trying until it is back"), "{lost}");
    subscriber.kill().unwrap();
    subscriber.wait().unwrap();
}

#[test]
fn an_occupied_port_is_reported() {
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap().to_string();
    let run = run(&["start", "--name", "a", "--http", &address]);
    run.expect(1, &[&format!("{address} is already in use"), "--http"]);
}
