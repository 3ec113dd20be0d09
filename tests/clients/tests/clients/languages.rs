//! Runs the programs of the manual's pages for each language as they are printed, with other ports. Those that know
//! three nodes have to see and bill every order, although their first node, the home of their stream, is killed.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use bellwether_tests::{Lab, Process};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;

use crate::nats_nodes::start_three;
use crate::program::{installed, is_installed_from_conda};

const PAGES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../crates/manual/languages");
const WITHIN: Duration = Duration::from_secs(60);

#[tokio::test]
async fn the_program_in_python_loses_nothing_over_a_killed_node() {
    let lab = Lab::default();
    let nodes = start_three(&lab).await;
    let mut python = Command::new(installed().join("python/bin/python"));
    check(python.arg("-u").arg(program(&lab, &nodes, "python", "shop.py")), nodes).await;
}

#[tokio::test]
async fn the_program_in_javascript_loses_nothing_over_a_killed_node() {
    let lab = Lab::default();
    let nodes = start_three(&lab).await;
    std::os::unix::fs::symlink(installed().join("node/node_modules"), lab.folder().join("node_modules")).unwrap();
    check(
        Command::new("node").arg(program(&lab, &nodes, "javascript", "shop.mjs")),
        nodes,
    )
    .await;
}

#[tokio::test]
async fn the_program_in_go_loses_nothing_over_a_killed_node() {
    if !is_installed_from_conda("go") {
        return;
    }
    let lab = Lab::default();
    let nodes = start_three(&lab).await;
    let mut go = Command::new(installed().join("go/bin/go"));
    // Without optimisation: most of the time goes into building the standard library.
    go.args(["build", "-gcflags=all=-N -l -dwarf=false", "-ldflags=-w"])
        .arg(program(&lab, &nodes, "go", "shop.go"))
        .current_dir(lab.folder());
    go.env("GOCACHE", installed().join("go-builds"))
        .env("GOTOOLCHAIN", "local")
        .env("CGO_ENABLED", "0");
    assert!(go.status().await.unwrap().success());
    check(&mut Command::new(lab.folder().join("shop")), nodes).await;
}

mod in_rust {
    include!("../../programs/shop.rs");

    #[tokio::test]
    async fn the_program_ends_once_it_has_seen_and_billed_its_order() {
        let page = std::fs::read_to_string(format!("{}/rust.md", super::PAGES)).unwrap();
        assert!(
            page.contains(include_str!("../../programs/shop.rs")),
            "the page has another program"
        );
        let lab = bellwether_tests::Lab::default();
        let nodes = lab.three().await;
        shop(&nodes[0].url()).await.unwrap();
    }
}

/// Writes the program of a page to a file, with the addresses of these nodes.
fn program(lab: &Lab, nodes: &[Process; 3], language: &str, file: &str) -> PathBuf {
    let page = std::fs::read_to_string(Path::new(PAGES).join(format!("{language}.md"))).expect("the page exists");
    let (_, code) = page
        .split("```")
        .nth(1)
        .and_then(|block| block.split_once('\n'))
        .expect("it has a program");
    let mut code = code.to_owned();
    for (index, node) in nodes.iter().enumerate() {
        code = code.replace(&format!("127.0.0.1:{}\"", 4222 + index), &format!("{}\"", node.nats()));
        code = code.replace(&format!("127.0.0.1:{}\"", 7480 + index), &format!("{}\"", node.http()));
    }
    let path = lab.folder().join(file);
    std::fs::write(&path, code).expect("it can be written");
    path
}

async fn check(program: &mut Command, [mut a, _b, _c]: [Process; 3]) {
    let mut running = program
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .expect("it is installed");
    let mut lines = BufReader::new(running.stdout.take().expect("its output is a pipe")).lines();
    let mut printed = BTreeSet::new();
    let mut until_all_of = async |orders: u32| {
        let all = (1..=orders).flat_map(|order| [format!("seen {order}"), format!("billed {order}")]);
        let all: BTreeSet<String> = all.collect();
        while !all.is_subset(&printed) {
            let line = tokio::time::timeout(WITHIN, lines.next_line()).await;
            let line = line.ok().and_then(|line| line.expect("the output is UTF-8"));
            printed.insert(line.unwrap_or_else(|| panic!("missing: {:?}", all.difference(&printed))));
        }
    };
    until_all_of(2).await;
    a.kill().await;
    until_all_of(8).await;
}
