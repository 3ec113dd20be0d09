//! The mesh of a scene: nodes that can be stopped, started again and reloaded by their names.
//!
//! Several names are separated by spaces.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use bellwether_problems::Kind;
use bellwether_tests::deadline::until;
use bellwether_tests::{Lab, NodeCommand, Process};
use serde_json::Value;
use tokio::time::{Instant, sleep};

/// The node at which the driver asks, and the seed of all others. Its name comes last, so the other nodes report first.
pub(super) const WITNESS: &str = "w";
/// Settings of all nodes. No alert may depend on the reports about the host's health. Gossip is most of an idle node's cost.
const SETTINGS: &str = "reporters.health = false
    gossip_interval_ms = 500
    alerting.absent_after_ms = 2000
    alerting.service_after_ms = 2000";
/// Twice the longest delay of an alert in a scene.
const DEADLINE: Duration = Duration::from_secs(180);
/// Time between two questions to a node. Many scenes ask at once, for minutes.
pub(super) const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Stage {
    /// The rows that the scene has to show.
    pub(super) kinds: Vec<Kind>,
    hosts: BTreeMap<String, Host>,
    /// Dropped after the nodes, which print their logs if the scene has failed.
    pub(super) lab: Lab,
}

pub(super) struct Host {
    pub(super) mesh: SocketAddr,
    pub(super) http: SocketAddr,
    /// Further lines of the configuration file.
    pub(super) settings: String,
    /// Changes the command of each start.
    pub(super) command: Box<dyn Fn(NodeCommand) -> NodeCommand>,
    reloads: usize,
    process: Option<Process>,
}

impl Stage {
    pub(super) fn new(kinds: Vec<Kind>) -> Self {
        let (hosts, lab) = Default::default();
        Self { kinds, hosts, lab }
    }

    /// The host of a node. It is added if it is new.
    pub(super) fn host(&mut self, name: &str) -> &mut Host {
        let ip = self.lab.host(u8::try_from(self.hosts.len() + 1).unwrap());
        self.hosts.entry(name.to_owned()).or_insert_with(|| {
            let address = SocketAddr::new(ip, bellwether_tests::port::free_on(&[ip]));
            Host {
                mesh: address,
                http: address,
                settings: String::new(),
                command: Box::new(|node| node),
                reloads: 0,
                process: None,
            }
        })
    }

    /// Replaces the further settings of nodes, from their next start or reload on.
    pub(super) fn configure(&mut self, names: &str, settings: &str) {
        for name in names.split(' ') {
            settings.clone_into(&mut self.host(name).settings);
        }
    }

    /// Starts nodes, and waits until all running nodes are linked.
    pub(super) async fn join(&mut self, names: &str) {
        self.start(names).await;
        for node in self.running() {
            wait_for(async || {
                let members = node.members().await;
                let linked = members.iter().filter(|member| member.is_linked()).count();
                require(linked == self.running().count(), || {
                    format!("{} lacks links: {members:?}", node.name())
                })
            })
            .await;
        }
    }

    pub(super) async fn start(&mut self, names: &str) {
        for name in names.split(' ') {
            let mut node = self.lab.node(name).with_integration().config(&self.write_config(name));
            if name != WITNESS {
                node = node.seed(self.host(WITNESS).mesh);
            }
            let host = self.host(name);
            host.process = Some((host.command)(node.listen(host.mesh).http(host.http)).start().await);
        }
    }

    pub(super) async fn stop(&mut self, name: &str) {
        self.take(name).terminate().await;
    }

    pub(super) async fn restart(&mut self, name: &str) {
        self.stop(name).await;
        self.start(name).await;
    }

    pub(super) async fn kill(&mut self, names: &str) {
        for name in names.split(' ') {
            self.take(name).kill().await;
        }
    }

    /// Reloads a node. One setting of its reporters changes each time, since a reload leaves alone what has not changed.
    pub(super) async fn reload(&mut self, name: &str) {
        self.host(name).reloads += 1;
        self.write_config(name);
        let node = self.node(name);
        let reloads = || node.log().lines_with("configuration reloaded").len();
        let before = reloads();
        node.send_sighup();
        until("the node reloads", || reloads() > before).await;
    }

    /// Takes a running node from the stage.
    pub(super) fn take(&mut self, name: &str) -> Process {
        self.host(name).process.take().expect("the node runs")
    }

    pub(super) fn write_config(&mut self, name: &str) -> PathBuf {
        let Host { settings, reloads, .. } = &*self.host(name);
        let factor = 10 + reloads;
        let text = format!("tags.host = '{name}'\n{SETTINGS}\nalerting.volume_factor = {factor}\n{settings}\n");
        self.lab.write(&format!("{name}.toml"), &text)
    }

    pub(super) fn node(&self, name: &str) -> &Process {
        self.hosts[name].process.as_ref().expect("the node runs")
    }

    pub(super) fn running(&self) -> impl DoubleEndedIterator<Item = &Process> {
        self.hosts.values().filter_map(|host| host.process.as_ref())
    }

    pub(super) fn data_dir(&self, name: &str) -> PathBuf {
        self.lab.folder().join(name)
    }

    /// Runs commands of `bellwether` at a node, one on each line. They must succeed.
    pub(super) async fn run(&self, name: &str, commands: &str) {
        for command in commands.lines() {
            self.node(name).run(command.trim()).await.expect(0, &[]);
        }
    }

    /// Repeats a command at a node until it succeeds.
    pub(super) async fn run_when_possible(&self, name: &str, command: &str) {
        wait_for(async || {
            let finished = self.node(name).run(command).await;
            require(finished.code == Some(0), || format!("{command}: {finished:?}"))
        })
        .await;
    }

    /// Waits until the answer of a node to a GET request meets a condition.
    pub(super) async fn until(&self, name: &str, path: &str, condition: impl Fn(&Value) -> bool) {
        wait_for(async || {
            let answer = self.node(name).client().await.get(path).await.json();
            require(condition(&answer), || format!("{path} at {name}: {answer}"))
        })
        .await;
    }
}

/// Calls `poll` until it succeeds. After the deadline, panics with its last error.
pub(super) async fn wait_for<T>(mut poll: impl AsyncFnMut() -> Result<T, String>) -> T {
    let began = Instant::now();
    loop {
        match poll().await {
            Ok(value) => return value,
            Err(err) => assert!(began.elapsed() < DEADLINE, "after {DEADLINE:?}: {err}"),
        }
        sleep(POLL_INTERVAL).await;
    }
}

pub(super) fn require(holds: bool, otherwise: impl FnOnce() -> String) -> Result<(), String> {
    holds.then_some(()).ok_or_else(otherwise)
}
