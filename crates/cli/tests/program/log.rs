//! A log that cannot be written must not affect anything else in the node.

use std::fs::File;
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::process::{Child, Stdio};
use std::time::Duration;

use rustix::process::Signal;
use tempfile::TempDir;

use crate::program::run::{Run, bellwether, lines_of, signal, words};

/// A node with an HTTP listener at a Unix socket. Each test chooses where its log is written.
struct Node {
    child: Child,
    folder: TempDir,
    config: PathBuf,
}

impl Node {
    fn start(log: impl Into<Stdio>) -> Self {
        let folder = TempDir::new().unwrap();
        let path = |name: &str| folder.path().join(name).to_str().unwrap().to_owned();
        let (socket, data) = (path("a.sock"), path("data"));
        // The path of the file is long, and part of the log line about a mistake in it.
        let nested: PathBuf = std::iter::repeat_n("x".repeat(250), 15).collect();
        std::fs::create_dir_all(folder.path().join(&nested)).unwrap();
        let config = folder.path().join(nested).join("c");
        std::fs::write(&config, "").unwrap();
        let arguments = format!("start --name a --http off --socket {socket} --data-dir {data}");
        let mut command = bellwether(&words(&arguments));
        let child = command.env("BELLWETHER_CONFIG", &config).stderr(log).spawn().unwrap();
        let mut node = Self { child, folder, config };
        while UnixStream::connect(&socket).is_err() {
            assert_eq!(node.child.try_wait().unwrap(), None, "it runs");
            std::thread::park_timeout(Duration::from_millis(5));
        }
        node
    }

    /// Sends a request, and returns the answer.
    fn ask(&self, request: &str) -> String {
        let mut stream = UnixStream::connect(self.folder.path().join("a.sock")).unwrap();
        let head = "HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Length: 0\r\n\r\n";
        write!(stream, "{request} {head}").unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).unwrap();
        answer
    }

    /// Logs a line, on the thread that also runs the mesh.
    fn reload(&self) {
        let answer = self.ask("POST /v1/reload");
        assert!(answer.starts_with("HTTP/1.1 200 "), "{answer}");
    }

    /// Logs lines of more than 3 KiB on the same thread.
    fn log_much(&self, lines: usize) {
        std::fs::write(&self.config, "nme = 1\n").unwrap();
        for _ in 0..lines {
            let answer = self.ask("POST /v1/reload");
            assert!(answer.contains("unknown key `nme`"), "{answer}");
        }
        std::fs::write(&self.config, "").unwrap();
    }

    fn dropped_lines(&self) -> u64 {
        let metrics = self.ask("GET /metrics");
        let mut lines = metrics.lines();
        let value = lines.find_map(|line| line.strip_prefix("bellwether_log_lines_dropped_total "));
        value.unwrap().parse().unwrap()
    }

    fn stop(mut self) {
        signal(&self.child, Signal::TERM);
        assert_eq!(self.child.wait().unwrap().code(), Some(0));
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "only Linux has /dev/full")]
fn a_node_serves_and_stops_cleanly_while_its_disk_is_full() {
    let node = Node::start(File::create("/dev/full").unwrap());
    node.reload();
    // The lines are written in the background.
    while node.dropped_lines() < 2 {}
    node.stop();
}

#[test]
fn a_node_serves_when_the_reader_of_its_log_is_gone() {
    let mut node = Node::start(Stdio::piped());
    lines_of(node.child.stderr.take()).next().unwrap();
    node.reload();
    while node.dropped_lines() == 0 {}
    node.reload();
    node.stop();
}

#[test]
fn a_node_serves_and_stops_without_a_reader_of_its_log() {
    let mut node = Node::start(Stdio::piped());
    // A pipe holds 64 KiB.
    node.log_much(30);
    node.reload();
    let mut log = lines_of(node.child.stderr.take());
    let errors = log.by_ref().take_while(|line| !line.contains("configuration reloaded"));
    assert_eq!(errors.filter(|line| line.contains("unknown key")).count(), 30);
    assert_eq!(node.dropped_lines(), 0);
    node.log_much(30);
    node.stop();
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "only Linux has /dev/full")]
fn a_command_succeeds_although_its_messages_cannot_be_written() {
    let node = Node::start(Stdio::null());
    node.reload();
    let url = format!("unix:{}", node.folder.path().join("a.sock").display());
    let mut command = bellwether(&["--node", &url, "members"]);
    command
        .env("BELLWETHER_LOG", "trace")
        .stderr(File::create("/dev/full").unwrap());
    let run = Run::of(command.stdout(Stdio::piped()));
    assert_eq!(run.code, Some(0), "{run:?}");
    assert!(run.stdout.contains("self"), "{run:?}");
}

#[test]
fn a_node_without_a_thread_for_its_log_reports_it() {
    // More than any address space has.
    let run = Run::of(bellwether(&["start", "--http", "off"]).env("RUST_MIN_STACK", (1_u64 << 50).to_string()));
    run.expect(1, &["cannot start the thread that writes the log"]);
}
