//! A scenario: participants, the faults injected, and the history by which the run is checked.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use bellwether::Instance;
use bellwether_history::{Checker, Kind, Report, Rules, merge, read};
use bellwether_lock::Mutex;
use tokio::task::JoinSet;

use crate::lab::Lab;
use crate::log::Log;
use crate::net::Net;
use crate::participant::{Load, Participant, Setup};
use crate::process::NodeCommand;
use crate::program_recorder::ProgramRecorder;
use crate::recorder::Recorder;

/// Far above the load of any scenario, so that limits are reached only where that is tested.
const BACKLOG_MESSAGES: usize = 1 << 20;
const QUEUE_MESSAGES: usize = 1 << 20;
const QUEUE_BYTES: usize = 512 * 1024 * 1024;
/// Two processes may give the same microsecond to events that follow on each other.
const CLOCK_TOLERANCE_MS: u64 = 1;
/// The driver's part of the history. Each participant has its own.
const DRIVER: &str = "driver.jsonl";

/// A scenario with its nodes and its history. Its folder is deleted when dropped, except in a failing test, which
/// prints where it is.
#[derive(Debug)]
pub struct Scenario {
    lab: Lab,
    net: Option<Net>,
    driver: Recorder,
    faults: Mutex<Vec<(&'static str, Vec<String>)>>,
}

impl Scenario {
    /// Creates a scenario with all nodes on the loopback interface.
    pub fn on_loopback() -> Self {
        Self::new(None)
    }

    /// Creates a scenario with each node on its own host. `None` if this machine does not support that; see
    /// [`Net::of`].
    pub fn on_hosts(hosts: &[&'static str]) -> Option<Self> {
        Some(Self::new(Some(Net::of(hosts)?)))
    }

    fn new(net: Option<Net>) -> Self {
        let lab = Lab::default();
        let driver = Recorder::open(&lab.folder().join(DRIVER), "driver", 0).expect("a file in a new folder");
        Self {
            lab,
            net,
            driver,
            faults: Mutex::default(),
        }
    }

    /// Starts nodes and waits until they are linked. Their limits are above the load of any scenario, unless `change`
    /// sets others.
    pub async fn nodes<const N: usize>(&self, names: [&str; N], change: impl Fn(&mut Setup)) -> [Participant; N] {
        let addresses: Vec<SocketAddr> = names.iter().map(|name| self.address(name)).collect();
        let start = |(index, name): (usize, &&str)| {
            let mut setup = self.setup(name, addresses[index], &addresses);
            change(&mut setup);
            Participant::start(setup, self.net.as_ref(), self.driver.clone(), self.log(name))
        };
        let starting: Vec<Participant> = names.iter().enumerate().map(start).collect();
        let mut nodes = Vec::new();
        for node in starting {
            nodes.push(node.started().await);
        }
        linked(nodes).await
    }

    /// Configures the program `bellwether` as a node of the same mesh.
    pub fn program(&self, name: &str) -> NodeCommand {
        self.lab.node(name)
    }

    /// Starts the nodes with these indices again after they have exited, and waits until all are linked.
    pub async fn restart<const N: usize>(&self, nodes: [Participant; N], ended: &[usize]) -> [Participant; N] {
        let mut restarted = Vec::new();
        for (index, node) in nodes.into_iter().enumerate() {
            restarted.push(match ended.contains(&index) {
                true => node.restart(self.net.as_ref()).await,
                false => node,
            });
        }
        linked(restarted).await
    }

    /// The test network. Panics in a scenario on the loopback interface.
    pub fn net(&self) -> &Net {
        self.net.as_ref().expect("this scenario is on hosts")
    }

    /// A folder for files of the test.
    pub fn folder(&self) -> PathBuf {
        self.lab.folder().to_owned()
    }

    /// Records events on behalf of nodes that run the program, and of their clients. They are checked together with the
    /// participants' events.
    pub fn program_recorder(&self) -> ProgramRecorder {
        ProgramRecorder::new(self.driver.clone())
    }

    /// The log of the node with this name.
    pub fn log(&self, name: &str) -> Log {
        self.lab.log(name)
    }

    /// Records that all faults and loads have ended, and everything due has been delivered.
    pub fn quiet(&self) {
        self.driver.write(Kind::Quiet {});
    }

    /// Records the beginning of a fault that affects these nodes.
    pub fn begin_fault(&self, fault: &'static str, nodes: &[&str]) {
        let names: Vec<String> = nodes.iter().map(|node| (*node).to_owned()).collect();
        let nodes = nodes.iter().map(|node| (*node).into()).collect();
        self.driver.write(Kind::FaultBegin {
            fault: fault.into(),
            nodes,
        });
        self.faults.lock().push((fault, names));
    }

    /// Records the end of all faults.
    pub fn end_faults(&self) {
        let mut faults = self.faults.lock();
        for (fault, nodes) in faults.drain(..) {
            let nodes = nodes.iter().map(|node| node.as_str().into()).collect();
            self.driver.write(Kind::FaultEnd {
                fault: fault.into(),
                nodes,
            });
        }
    }

    /// Cuts the link between two hosts, and records the fault.
    pub fn cut(&self, one: &str, other: &str) {
        self.begin_fault("cut", &[one, other]);
        self.net().cut(one, other);
    }

    /// Drops packets from one host to another, but not back, and records the fault.
    pub fn cut_one_way(&self, from: &str, to: &str) {
        self.begin_fault("cut one way", &[from, to]);
        self.net().cut_one_way(from, to);
    }

    /// Cuts a host off from all others, and records the fault.
    pub fn isolate(&self, host: &str) {
        self.begin_fault("isolation", &[host]);
        self.net().isolate(host);
    }

    /// Removes all cuts, and records the end of all faults.
    pub fn heal(&self) {
        self.net().heal();
        self.end_faults();
    }

    /// Ends a scenario whose loads have been published and delivered. Waits until all nodes are linked, publishes a
    /// probe on each node, waits until each of `subs` has received them, stops all nodes and checks the history. `subs`
    /// holds pairs of a node's index and a subscription to `load:*` on `events`.
    pub async fn finish<const N: usize>(&self, mut nodes: [Participant; N], subs: &[(usize, u64)]) -> Report {
        wait_until_participants_linked(&mut nodes).await;
        self.quiet();
        let mut probes = Vec::new();
        for node in &mut nodes {
            node.publish(Load {
                instance: Instance::Events,
                topic: "load:probe".to_owned(),
                count: 1,
                rate: 1000,
                waits: false,
                bytes: 32,
            })
            .await;
            let probe = node.all_published(Instance::Events).await;
            probes.push((node.name().to_owned(), probe.last_seq));
        }
        for (reader, sub) in subs {
            for (origin, seq) in &probes {
                nodes[*reader].wait_for_seq(*sub, origin, *seq).await;
            }
        }
        for node in &mut nodes {
            node.memory().await;
        }
        let mut stopping = JoinSet::new();
        for mut node in nodes {
            stopping.spawn(async move { node.terminate().await });
        }
        stopping.join_all().await;
        self.check()
    }

    /// Checks the history. Panics if it violates an invariant.
    pub fn check(&self) -> Report {
        self.driver.flush();
        let files = std::fs::read_dir(self.lab.folder()).expect("the folder exists");
        let mut parts: Vec<PathBuf> = files.flatten().map(|file| file.path()).collect();
        parts.retain(|path| path.extension().is_some_and(|extension| extension == "jsonl"));
        parts.sort();
        let parts = parts
            .iter()
            .map(|path| read(path).unwrap_or_else(|err| panic!("{err:?}")));
        let rules = Rules {
            clock_tolerance: Duration::from_millis(CLOCK_TOLERANCE_MS),
            ..Rules::default()
        };
        let checked = Checker::new(rules).check(&merge(parts.collect()));
        checked.unwrap_or_else(|violations| panic!("the history of this scenario has violations:\n{violations}"))
    }

    fn setup(&self, name: &str, listen: SocketAddr, all: &[SocketAddr]) -> Setup {
        let folder = self.lab.folder();
        Setup {
            name: name.to_owned(),
            secret: self.lab.secret().to_owned(),
            listen,
            seeds: all.iter().copied().filter(|address| *address != listen).collect(),
            data: folder.join(name),
            history: folder.join(format!("{name}.jsonl")),
            backlog_messages: BACKLOG_MESSAGES,
            queue_messages: QUEUE_MESSAGES,
            queue_bytes: QUEUE_BYTES,
        }
    }

    fn address(&self, name: &str) -> SocketAddr {
        match &self.net {
            Some(net) => net.address(name),
            None => self.lab.free_address(),
        }
    }
}

impl Drop for Scenario {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.lab.keep_folder();
            let folder = self.lab.folder();
            eprintln!(
                "--- the history and the logs of this scenario are in {}",
                folder.display()
            );
            eprintln!(
                "--- check it again: cargo run -p bellwether-history --bin check-history -- \
                 --tolerance-ms {CLOCK_TOLERANCE_MS} {}/*.jsonl",
                folder.display()
            );
        }
    }
}

/// Returns the nodes of a scenario once they are linked.
async fn linked<const N: usize>(nodes: Vec<Participant>) -> [Participant; N] {
    let Ok(mut nodes) = <[Participant; N]>::try_from(nodes) else {
        unreachable!("the scenario has {N} nodes")
    };
    wait_until_participants_linked(&mut nodes).await;
    nodes
}

/// Waits until all nodes are linked with each other, each in its newest epoch.
async fn wait_until_participants_linked(nodes: &mut [Participant]) {
    let epochs = nodes.iter().map(|node| (node.name().to_owned(), node.epoch()));
    let mut epochs: Vec<(String, u64)> = epochs.collect();
    epochs.sort();
    for node in nodes {
        node.wait_until_linked_with(&epochs).await;
    }
}
