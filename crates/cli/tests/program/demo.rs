use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};

use rustix::process::Signal;
use serde_json::Value;

use crate::program::run::{Run, bellwether, lines_of, run, signal};

/// Starts a demo that runs until it is stopped.
fn start_demo() -> Child {
    bellwether(&["demo"])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap()
}

#[test]
fn every_node_of_the_demo_receives_every_message() {
    let run = run(&["demo", "--for", "3s", "--format", "json"]);
    assert_eq!(run.code, Some(0), "{run:?}");
    let mut received: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for line in run.stdout.lines() {
        let message: Value = serde_json::from_str(line).unwrap();
        assert_eq!(message["signed"], true);
        let text = |key: &str| message[key].as_str().unwrap().to_owned();
        assert!(["a", "b", "c"].contains(&text("reporting_node").as_str()), "{line}");
        received.entry(text("id")).or_default().push(text("received_on"));
    }
    assert!(received.len() >= 3, "{run:?}");
    for (id, mut nodes) in received {
        nodes.sort();
        assert_eq!(nodes, ["a", "b", "c"], "{id}");
    }
    assert!(run.stderr.contains(" 0 missing"), "{run:?}");
    assert!(run.stderr.contains("bellwether start --name a"), "{run:?}");
}

#[test]
fn the_commands_that_the_demo_prints_work_in_another_terminal() {
    // The default port is in use, by this test or by another program.
    let _taken = TcpListener::bind("127.0.0.1:7480");
    let mut demo = start_demo();
    let mut shown = lines_of(demo.stderr.take());
    let mut next = |start: &str| {
        let line = shown.find(|line| line.trim_start().starts_with(start));
        line.unwrap_or_else(|| panic!("the demo prints {start}"))
    };
    let dashboard = next("Dashboard: http://").replace("Dashboard: http://", "");
    let (address, path) = dashboard.split_once('/').unwrap();
    let program = env!("CARGO_BIN_EXE_bellwether");
    let (subscribe, publish) = (next(program), next(program));

    let mut browser = TcpStream::connect(address).unwrap();
    write!(
        browser,
        "GET /{path} HTTP/1.1\r\nhost: {address}\r\nconnection: close\r\n\r\n"
    )
    .unwrap();
    let mut page = String::new();
    browser.read_to_string(&mut page).unwrap();
    assert!(page.starts_with("HTTP/1.1 200 OK") && page.contains("<html"), "{page}");

    let terminal = |line: &str| {
        let mut shell = Command::new("/bin/sh");
        shell.env_clear().args(["-c", &format!("exec {line}")]);
        shell
    };
    let mut subscriber = terminal(&format!("{subscribe} --format json"))
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let live = lines_of(subscriber.stderr.take()).next();
    assert_eq!(live.as_deref(), Some("subscribed, live on 3 of 3 nodes"));
    let published = Run::of(&mut terminal(&publish));
    let id = published.output().trim();
    // The nodes may raise alerts, too.
    assert!(lines_of(subscriber.stdout.take()).any(|line| line.contains(id)));
    let alerts = format!("{program} --node http://{address} alerts");
    assert!(Run::of(&mut terminal(&alerts)).output().contains("disk full"));
    // Ends although a client is connected, which ends with it.
    signal(&demo, Signal::TERM);
    assert!(demo.wait().unwrap().success());
    subscriber.kill().unwrap();
    subscriber.wait().unwrap();
}

#[test]
fn the_demo_tells_its_story_and_loses_nothing() {
    let mut demo = start_demo();
    let mut shown = lines_of(demo.stderr.take());
    let told = Vec::from_iter(
        shown
            .by_ref()
            .take_while(|line| line != "The nodes run on until Ctrl-C."),
    );
    signal(&demo, Signal::TERM);
    assert_eq!(shown.next(), None, "the demo is quiet after its story");
    assert!(demo.wait().unwrap().success(), "{told:#?}");
    let mut rest = told.iter();
    for words in [
        "$ bellwether services",
        "would notify: db is unhealthy on c",
        "$ bellwether silence add",
        "killed with SIGKILL",
        "an alert is open: Node c is down",
        "I/O error",
        "shipping = free",
        "c is back",
        " 0 missing",
    ] {
        assert!(rest.any(|line| line.contains(words)), "{words}: {told:#?}");
    }
    assert_eq!(
        lines_of(demo.stdout.take()).count(),
        4,
        "the titles, and three messages"
    );
}
