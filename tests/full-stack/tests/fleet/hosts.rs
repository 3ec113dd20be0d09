//! The hosts of a simulated fleet, and what tests do to them.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bellwether::config::Storage;
use bellwether::host::Host;
use bellwether::members::Kept;
use bellwether::streams::StreamName;
use bellwether::{Delivery, Draft, Instance, Node, NodeId, Pattern, Subscription, Topic};
use bellwether_full_stack::net::{self, Condition, HostSockets, Hosts, Impairment, SimNet, address_of};
use bellwether_full_stack::workloads::{Kill, ON_DISK};
use bellwether_full_stack::{clock, randomness};
use bellwether_store::Disk;
use bellwether_store::recorded_disk::RecordedDisk;
use tempfile::TempDir;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::format::Writer;

const SECRET: &str = "the secret of a simulated cluster, long enough";
/// Time from an event until the fleet is one mesh without an open alert, in simulated time.
pub(crate) const HEALED_WITHIN: Duration = Duration::from_secs(10);
/// Longer than members that are down stay in the view and in gossip.
pub(crate) const SIX_MINUTES: Duration = Duration::from_secs(360);

/// The seed of the network and of all choices: `FLEET_SEED`, or 1.
pub(crate) fn seed() -> u64 {
    std::env::var("FLEET_SEED").map_or(1, |seed| seed.parse().unwrap())
}

pub(crate) fn id(host: usize) -> NodeId {
    NodeId::new(&format!("n{host}")).unwrap()
}

pub(crate) fn number(node: &NodeId) -> usize {
    node.as_str()[1..].parse().unwrap()
}

/// Writes the log of all nodes if `RUST_LOG` is set.
fn log_if_asked() {
    if let Ok(filter) = EnvFilter::try_from_default_env() {
        let time: fn(&mut Writer<'_>) -> std::fmt::Result = |line| write!(line, "{} us", clock::elapsed_micros());
        // Fails for the second fleet of a test.
        let _ = tracing_subscriber::fmt()
            .with_env_filter(filter)
            .with_timer(time)
            .try_init();
    }
}

/// A host and its node, which listens on every address.
#[derive(Default)]
pub(crate) struct Machine {
    /// The last byte of its address.
    pub(crate) at: usize,
    pub(crate) seed: Option<usize>,
    pub(crate) second_seed: Option<usize>,
    pub(crate) zone: &'static str,
    /// Whether the node has no `listen` instead, and so a free port.
    pub(crate) follows_seed: bool,
    pub(crate) domain: Option<String>,
    pub(crate) is_ephemeral: bool,
    pub(crate) carries: bool,
    /// The last byte of the address that it advertises, if that is not its own.
    pub(crate) advertises: Option<usize>,
    pub(crate) gossip_interval: Option<Duration>,
    /// The number of its clock, if it does not share the first.
    pub(crate) own_clock: Option<usize>,
    /// The host whose name its node has, if that is another host.
    pub(crate) clone_of: Option<usize>,
    /// Whether it keeps [`ON_DISK`] on disk, with copies at two other nodes.
    pub(crate) stores_messages: bool,
    pub(crate) stores_alerts: bool,
    /// The size of its history. With one, it also stores `audit`, as the program does.
    pub(crate) history_bytes: u64,
    /// Replaces the usual secret.
    pub(crate) secret: Option<&'static str>,
    pub(crate) disk: RecordedDisk,
    pub(crate) running: Option<(Node, HostSockets)>,
}

/// Hosts by their numbers. The first address of each ends with its number.
pub(crate) struct Fleet {
    pub(crate) net: SimNet,
    pub(crate) folder: TempDir,
    pub(crate) hosts: BTreeMap<usize, Machine>,
}

impl Fleet {
    /// Hosts in these zones, or without one for an empty name. The first is the seed of the others.
    pub(crate) fn plan(zones: &[&'static str]) -> Self {
        clock::begin();
        randomness::seed_this_thread(seed());
        log_if_asked();
        let (delay_ms, jitter_ms, mtu) = (2, 1, 1452);
        let path = net::Path {
            delay_ms,
            jitter_ms,
            mtu,
        };
        let net = SimNet::new(seed(), path, false);
        tokio::spawn(net.clone().run());
        let machine = |(at, zone): (usize, &&'static str)| {
            let (seed, zone) = ((at > 1).then_some(1), *zone);
            (
                at,
                Machine {
                    at,
                    seed,
                    zone,
                    ..Machine::default()
                },
            )
        };
        Self {
            net,
            folder: tempfile::tempdir().unwrap(),
            hosts: (1..).zip(zones).map(machine).collect(),
        }
    }

    pub(crate) async fn of(zones: &[&'static str]) -> Self {
        let mut fleet = Self::plan(zones);
        fleet.start_all().await;
        fleet.is_one_mesh_after("the first start").await;
        fleet
    }

    pub(crate) fn numbers(&self) -> Vec<usize> {
        self.hosts.keys().copied().collect()
    }

    pub(crate) fn host(&mut self, host: usize) -> &mut Machine {
        self.hosts.get_mut(&host).unwrap()
    }

    pub(crate) fn node(&self, host: usize) -> &Node {
        &self.hosts[&host].running.as_ref().unwrap().0
    }

    pub(crate) async fn start(&mut self, host: usize) {
        let (sockets, data_dir) = (HostSockets::new(&self.net), self.folder.path().join(host.to_string()));
        let machine = self.host(host);
        sockets.set_address(Some(address_of(machine.at).ip()));
        let mut builder = Node::builder(id(machine.clone_of.unwrap_or(host)))
            .secrets([machine.secret.unwrap_or(SECRET)])
            .unwrap()
            .data_dir(data_dir)
            .stream_votes(true)
            .ephemeral(machine.is_ephemeral)
            .carry(machine.carries)
            .disk(Arc::new(machine.disk.clone()))
            .integration(|reports| {
                // Health and metrics are those of the real machine.
                (reports.enabled, reports.report_health, reports.report_metrics) = (true, false, false);
            })
            .host(Host {
                sockets: Arc::new(sockets.clone()),
                clock: clock::of(machine.own_clock.unwrap_or(1)),
            });
        if !machine.follows_seed {
            builder = builder.listen("0.0.0.0:7400".parse().unwrap());
        }
        if let Some(at) = machine.advertises {
            builder = builder.advertise(address_of(at));
        }
        for seed in machine.seed.into_iter().chain(machine.second_seed) {
            builder = builder.seed(address_of(seed).ip().to_string());
        }
        if !machine.zone.is_empty() {
            builder = builder.zone(machine.zone);
        }
        if let Some(domain) = &machine.domain {
            builder = builder.domain(domain);
        }
        if let Some(interval) = machine.gossip_interval {
            builder = builder.gossip_interval(interval);
        }
        if machine.history_bytes > 0 {
            builder = builder
                .history(machine.history_bytes)
                .instance(Instance::Audit, |settings| settings.storage = Storage::DiskIfPossible);
        }
        if machine.stores_alerts {
            builder = builder.instance(Instance::Alerts, |settings| settings.storage = Storage::Disk);
        }
        if machine.stores_messages {
            builder = builder.instance(ON_DISK, |settings| {
                (settings.storage, settings.copies) = (Storage::Disk, 2)
            });
        }
        machine.running = Some((builder.start().await.unwrap(), sockets));
    }

    pub(crate) async fn start_all(&mut self) {
        for host in self.numbers() {
            self.start(host).await;
        }
    }

    pub(crate) async fn stop(&mut self, host: usize) {
        let (node, sockets) = self.host(host).running.take().unwrap();
        node.shutdown().await;
        sockets.kill();
    }

    /// The hosts whose nodes run.
    pub(crate) fn running(&self) -> Vec<usize> {
        let running = self.hosts.iter().filter(|(_, machine)| machine.running.is_some());
        running.map(|(host, _)| *host).collect()
    }

    /// The nodes stop at the same moment, each in this way. Returns what they say that they have left behind.
    pub(crate) async fn stop_with<F>(&mut self, hosts: &[usize], stop: impl Fn(Node) -> F) -> Vec<Kept>
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let mut stopping = JoinSet::new();
        for host in hosts {
            let (node, sockets) = self.host(*host).running.take().unwrap();
            let stopped = stop(node.clone());
            stopping.spawn(async move {
                stopped.await;
                sockets.kill();
                node.left_behind()
            });
        }
        stopping.join_all().await.concat()
    }

    /// The nodes get SIGTERM at the same moment.
    pub(crate) async fn terminate(&mut self, hosts: &[usize]) -> Vec<Kept> {
        self.stop_with(hosts, async |node| drop(node.shutdown().await)).await
    }

    /// Waits until a node is ready.
    pub(crate) async fn ready(&self, host: usize) {
        let (node, deadline) = (self.node(host), Instant::now() + Duration::from_secs(60));
        while !node.readiness().ready {
            assert!(Instant::now() < deadline, "n{host}: {:?}", node.readiness());
            sleep(Duration::from_millis(50)).await;
        }
    }

    /// Waits until a node knows of another home of a stream than n1, and returns that home.
    pub(crate) async fn successor_known_at(&self, host: usize, stream: &StreamName) -> usize {
        let streams = self.node(host).streams();
        let (mut changes, deadline) = (streams.changes(), Instant::now() + SIX_MINUTES);
        loop {
            match number(&streams.get(stream).unwrap().home) {
                1 => timeout_at(deadline, changes.changed()).await.unwrap().unwrap(),
                home => return home,
            }
        }
    }

    /// The hosts lose their power at the same moment.
    pub(crate) async fn lose_power(&mut self, hosts: &[usize]) {
        self.kill(hosts, Kill::PowerCut).await;
    }

    /// The nodes end at the same moment, without a clean stop. A power cut takes all that was not synced.
    pub(crate) async fn kill(&mut self, hosts: &[usize], kill: Kill) {
        let mut ending = Vec::new();
        for host in hosts {
            let data_dir = self.folder.path().join(host.to_string());
            let machine = self.host(*host);
            let (node, sockets) = machine.running.take().unwrap();
            sockets.kill();
            machine.disk = match kill {
                Kill::Crash => machine.disk.after_crash(),
                Kill::PowerCut => after_reboot(&machine.disk, &data_dir),
            };
            // What its stop writes to the data directory is undone.
            let files = std::fs::read_dir(&data_dir).unwrap().flatten();
            let files: Vec<_> = files
                .filter_map(|file| Some((file.path(), std::fs::read(file.path()).ok()?)))
                .collect();
            ending.push((tokio::spawn(async move { node.leave().await }), data_dir, files));
        }
        for (leaving, data_dir, files) in ending {
            leaving.await.unwrap();
            std::fs::remove_dir_all(&data_dir).unwrap();
            std::fs::create_dir(&data_dir).unwrap();
            for (path, content) in files {
                std::fs::write(path, content).unwrap();
            }
        }
    }

    /// Stops a node, whose host never returns.
    pub(crate) async fn remove(&mut self, host: usize) {
        self.stop(host).await;
        self.hosts.remove(&host);
    }

    /// Gives a host another address, or takes its address away.
    pub(crate) fn set_address(&mut self, host: usize, at: Option<usize>) {
        let machine = self.host(host);
        machine.at = at.unwrap_or(machine.at);
        if let Some((_, sockets)) = &machine.running {
            sockets.set_address(at.map(|at| address_of(at).ip()));
        }
    }

    pub(crate) fn cut(&self, one: &[usize], other: &[usize]) -> u64 {
        self.impair(one, other, Impairment::Cut)
    }

    pub(crate) fn impair(&self, one: &[usize], other: &[usize], impairment: Impairment) -> u64 {
        let [one, other] = [one, other].map(|hosts| Hosts::of(hosts.iter().map(|host| self.hosts[host].at)));
        self.net.impose(Condition::both_ways(one, other, impairment))
    }

    pub(crate) fn open_alerts(&self, host: usize) -> Vec<String> {
        let open = self.node(host).alerts().open().into_iter();
        open.map(|alert| alert.key).collect()
    }

    /// What keeps the running nodes from being one mesh without an open alert.
    pub(crate) fn problem(&self) -> Option<String> {
        let running: Vec<_> = self.hosts.iter().filter(|(_, host)| host.running.is_some()).collect();
        running.iter().find_map(|(host, _)| {
            let (node, alerts) = (self.node(**host), self.open_alerts(**host));
            let members = node.members();
            let is_linked = |(other, machine): &(&usize, &Machine)| {
                let (name, ip) = (self.node(**other).id(), address_of(machine.at).ip());
                let row = members.iter().find(|member| member.node == *name);
                row.is_some_and(|row| row.inbound && row.outbound && row.address.ip() == ip)
            };
            let is_fine = running.iter().all(is_linked) && node.readiness().ready && alerts.is_empty();
            (!is_fine).then(|| format!("n{host} has {alerts:?}, {:?} and {members:#?}", node.readiness()))
        })
    }

    /// Waits for the whole time, so that alerts which come late count, too.
    pub(crate) async fn is_one_mesh_after(&self, event: &str) {
        sleep(HEALED_WITHIN).await;
        if let Some(problem) = self.problem() {
            panic!("{HEALED_WITHIN:?} after {event}, {problem}");
        }
    }

    pub(crate) async fn subscribe(&self, host: usize) -> Subscription {
        let subscribing = self
            .node(host)
            .subscribe(Instance::Events, [Pattern::new("t").unwrap()]);
        let (subscription, report) = subscribing.await.unwrap();
        assert!(report.is_complete(), "{report:?}");
        subscription
    }

    pub(crate) fn publish(&self, host: usize, text: &str) {
        let draft = Draft::new(Topic::new("t").unwrap(), "e").text(text.to_owned());
        self.node(host).publish(Instance::Events, &draft).unwrap();
    }
}

/// The disk of a host that has lost its power, with only what was synced.
fn after_reboot(disk: &RecordedDisk, data_dir: &Path) -> RecordedDisk {
    let disk = disk.after_power_failure(disk.operation_count(), &mut |_| 0);
    // Nodes read the boot id of the real machine, which stays the same. So the id that they have noted changes instead.
    if let Ok(mark) = disk.open_to_write(&data_dir.join("spools/unsynced")) {
        mark.write_at(b"an earlier boot", 0).unwrap();
    }
    disk.copied()
}

/// The next message of another node than `own`. Gaps and ends of epochs fail the test.
pub(crate) async fn next_text(subscription: &mut Subscription, own: &Node) -> String {
    loop {
        match timeout(HEALED_WITHIN, subscription.next()).await.unwrap() {
            Some(Delivery::Message(message)) if message.source().node == *own.id() => {}
            Some(Delivery::Message(message)) => return String::from_utf8(message.payload().to_vec()).unwrap(),
            other => panic!("{other:?}"),
        }
    }
}
