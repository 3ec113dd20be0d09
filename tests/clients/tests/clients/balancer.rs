//! Clients behind a load balancer, which gives each connection another node, as a Service of Kubernetes does.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::process::Stdio;
use std::time::Duration;

use bellwether_tests::deadline::soon;
use bellwether_tests::program::{Finished, bellwether};
use bellwether_tests::{Lab, Process, wait_until_linked};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, BufReader, Lines, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio::process::{Child, ChildStdout};
use tokio::sync::oneshot;
use tokio::time::sleep;

use crate::program::{node_js, python};

/// Number of messages that each client publishes.
const COUNT: u64 = 100;
const NAMES: [&str; 3] = ["a", "b", "c"];

/// Three nodes that are restarted on the same addresses, and keep the messages of `events` on disk.
struct Nodes {
    lab: Lab,
    addresses: [[SocketAddr; 3]; 3],
    /// The address that nodes tell NATS clients.
    advertised: SocketAddr,
}

impl Nodes {
    async fn start(&self, index: usize) -> Process {
        let [mesh, http, nats] = self.addresses[index];
        let config = "[instances.events]\nstorage = \"disk\"\n";
        let config = self.lab.write(&format!("{}.toml", NAMES[index]), config);
        let node = self
            .lab
            .node(NAMES[index])
            .config(&config)
            .listen(mesh)
            .http(http)
            .nats(nats);
        let node = node.option("--nats-advertise", self.advertised.to_string());
        let others = self
            .addresses
            .iter()
            .map(|[mesh, ..]| mesh)
            .filter(|other| **other != mesh);
        others.fold(node, |node, other| node.seed(other)).start().await
    }
}

/// Passes each connection on to the next node that accepts it.
async fn balance(listener: TcpListener, nodes: [SocketAddr; 3]) {
    for first in 0.. {
        let (mut client, _) = listener.accept().await.expect("a connection");
        tokio::spawn(async move {
            for nth in first..first + nodes.len() {
                if let Ok(mut node) = TcpStream::connect(nodes[nth % nodes.len()]).await {
                    // Ends with an error if one of them is gone.
                    let _ = copy_bidirectional(&mut client, &mut node).await;
                    return;
                }
            }
        });
    }
}

/// Publishes numbers with a command for each. One whose outcome is unknown is repeated.
async fn publish(url: &str) {
    for number in 0..COUNT {
        let payload = format!("{{\"n\":{number}}}");
        loop {
            let mut command = bellwether();
            command.args(["--node", url, "pub", "events", "numbers", "--event", "number", &payload]);
            let published = Finished::of(command.args(["--idempotency-key", &number.to_string()])).await;
            if published.code == Some(0) {
                break;
            }
            assert!(published.stderr.contains("unknown"), "{published:?}");
        }
        sleep(Duration::from_millis(50)).await;
    }
}

/// Runs `sub` from the oldest message on.
fn subscribe(url: &str) -> (Child, Lines<BufReader<ChildStdout>>) {
    let mut command = bellwether();
    command.args([
        "--node", url, "sub", "events", "numbers", "--from", "earliest", "--format", "json",
    ]);
    command.stdout(Stdio::piped()).kill_on_drop(true);
    let mut child = command.spawn().expect("the program is built");
    let lines = BufReader::new(child.stdout.take().expect("its output is a pipe")).lines();
    (child, lines)
}

/// Reads numbers until `is_end` holds for how many there are and an item, and counts how often each came. Panics at a
/// gap.
async fn count(
    lines: &mut Lines<BufReader<ChildStdout>>,
    is_end: impl Fn(usize, &Value) -> bool,
) -> BTreeMap<u64, u32> {
    let mut found = BTreeMap::new();
    while let Some(line) = lines.next_line().await.expect("the output is UTF-8") {
        let item: Value = serde_json::from_str(&line).expect("a line of JSON");
        assert!(item["gap"].is_null(), "{line}");
        if let Some(number) = item["payload"]["n"].as_u64() {
            *found.entry(number).or_default() += 1;
        }
        if is_end(found.len(), &item) {
            return found;
        }
    }
    panic!("`sub` has ended after {found:?}");
}

/// Goal: everything that is published arrives once, at clients of each kind. Method: the nodes are restarted one after
/// the other, while all clients publish and read through the balancer.
#[tokio::test]
async fn nothing_is_lost_or_published_twice_while_the_nodes_are_restarted() {
    let lab = Lab::default();
    let balancers = [(); 2].map(|()| std::net::TcpListener::bind(lab.any_port()).expect("a free port"));
    let [http, nats] = balancers
        .each_ref()
        .map(|listener| listener.local_addr().expect("it listens"));
    let addresses = [(); 3].map(|()| [(); 3].map(|()| lab.free_address()));
    for (listener, kind) in balancers.into_iter().zip(1..) {
        listener.set_nonblocking(true).expect("a socket");
        let listener = TcpListener::from_std(listener).expect("a socket");
        tokio::spawn(balance(listener, addresses.map(|node| node[kind])));
    }
    let nodes = Nodes {
        lab,
        addresses,
        advertised: nats,
    };
    let mut running: [Process; 3] = tokio::join!(nodes.start(0), nodes.start(1), nodes.start(2)).into();
    wait_until_linked(&running).await;

    let (http, nats, number) = (format!("http://{http}"), format!("nats://{nats}"), COUNT.to_string());
    let mut control = running[0].client().await.subscribe(&["events/control"]).await;
    let (_subscriber, mut live) = subscribe(&http);
    let (of_phoenix, of_nats) = ([&*http, &*number, "any-order"], [&*nats, &*number]);
    let phoenix = node_js("phoenix_resumes.cjs", &of_phoenix);
    let nats_js = node_js("balanced_nats.cjs", &of_nats);
    let nats_py = python("balanced_nats.py", &of_nats);
    let (begin, joined) = oneshot::channel();
    let commands = async {
        assert_eq!(control.message().await.event, "joined");
        begin.send(()).expect("the nodes wait");
        let ((), found) = tokio::join!(publish(&http), count(&mut live, |found, _| found as u64 == COUNT));
        assert!(found.values().all(|times| *times == 1), "{found:?}");
    };
    let restarts = async {
        joined.await.expect("the client of Phoenix has joined");
        for index in 0..running.len() {
            // In between, all nodes serve clients.
            sleep(Duration::from_secs(1)).await;
            running[index].terminate().await;
            running[index] = nodes.start(index).await;
            wait_until_linked(&running).await;
        }
    };
    tokio::join!(phoenix, nats_js, nats_py, commands, restarts);

    let (_subscriber, mut all) = subscribe(&http);
    let kept = soon(
        "the end of the replay",
        count(&mut all, |_, item| !item["live"].is_null()),
    )
    .await;
    assert!(
        kept.len() as u64 == COUNT && kept.values().all(|times| *times == 1),
        "{kept:?}"
    );
}
