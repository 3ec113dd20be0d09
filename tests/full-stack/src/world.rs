//! The world of a run: all nodes with their hosts, and how they start and end.

mod node_slot;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bellwether::config::{Secrets, Storage};
use bellwether::host::Host;
use bellwether::{Node, NodeBuilder};
use bellwether_history::{Kind, NodeEpoch};
use bellwether_store::recorded_disk::RecordedDisk;
use bellwether_store::{Disk, layout};
use tokio::sync::{Mutex, MutexGuard, watch};
use tokio::time::Instant;

use self::node_slot::EPOCH_FILE;
pub use self::node_slot::NodeSlot;
use crate::clock;
use crate::fault::{Damage, REPLACEMENT};
use crate::net::{HostSockets, SimNet, address_of};
use crate::plan::{NodePlan, Plan, name, zone_name};
use crate::process::{OnFailure, Process};
use crate::record::Record;
use crate::rng::Rng;
use crate::streams::{Client, Known, Twice};
use crate::subscriber::Pace;
use crate::workloads::{self, Kill, Workloads};

/// Time after which a failed node is started again, as by a service manager.
const RESTART_AFTER: Duration = Duration::from_secs(1);
/// Number of delays that are drawn for a disk, which then repeat.
const DISK_DELAYS: usize = 101;

/// The nodes and the network of a run.
#[derive(Debug)]
pub struct World {
    /// The plan.
    pub plan: Plan,
    /// The events recorded so far.
    pub record: Record,
    /// The network between the nodes.
    pub net: SimNet,
    /// Whether publishers publish.
    pub load: watch::Sender<bool>,
    directory: PathBuf,
    /// What clients know of the stream with a home.
    pub stream: Known,
    /// What they know of the stream that is created on both sides of a partition.
    pub twice: Twice,
    /// The workloads, if the plan has any.
    pub workloads: Option<Workloads>,
    slots: BTreeMap<usize, Mutex<NodeSlot>>,
    /// Number of the secret that all nodes share. Locked while it is being replaced.
    secret: Mutex<u64>,
}

impl World {
    /// Creates a world in which no node runs yet. Nodes keep their data under `directory`.
    pub fn new(plan: Plan, net: SimNet, directory: &Path) -> Arc<Self> {
        let slot = |node: &NodePlan| {
            let slot = NodeSlot {
                plan: node.clone(),
                host: node.number,
                secrets: secrets(&[0]),
                process: None,
                highest_epoch: 0,
                has_stale_epoch: false,
                has_other_data: false,
                disk: RecordedDisk::default(),
                crashes: Rng::of(plan.seed, &format!("crashes of {}", node.number)),
                backup: None,
            };
            (node.number, Mutex::new(slot))
        };
        Arc::new(Self {
            slots: plan.nodes.iter().map(slot).collect(),
            secret: Mutex::default(),
            stream: Known::default(),
            twice: Twice::default(),
            workloads: plan.workloads.clone().map(Workloads::new),
            record: Record::default(),
            net,
            load: watch::Sender::new(true),
            directory: directory.to_owned(),
            plan,
        })
    }

    /// The numbers of all nodes.
    pub fn numbers(&self) -> Vec<usize> {
        self.slots.keys().copied().collect()
    }

    /// Locks a node's slot. Only the holder may start or end the node.
    ///
    /// # Panics
    /// If there is no such node.
    pub async fn slot(&self, number: usize) -> MutexGuard<'_, NodeSlot> {
        self.slots.get(&number).expect("a node of the plan").lock().await
    }

    /// Starts a node unless it is running.
    pub async fn start(self: &Arc<Self>, number: usize) {
        let mut slot = self.slot(number).await;
        if slot.process.is_none() {
            self.start_in(number, &mut slot).await;
        }
    }

    /// Starts a node whose slot the caller has locked.
    pub async fn start_in(self: &Arc<Self>, number: usize, slot: &mut NodeSlot) {
        let sockets = HostSockets::new(&self.net);
        if let Some(plan) = &self.plan.workloads {
            let mut rng = Rng::of(self.plan.seed, &format!("delays at {number}/{}", slot.highest_epoch));
            let delays = (0..DISK_DELAYS).map(|_| Duration::from_millis(rng.within(0, plan.disk_delay_ms)));
            slot.disk.set_delays(delays);
        }
        let builder = self
            .builder(slot.host, slot, &sockets)
            .data_dir(self.data_dir(slot.host));
        let node = match builder.start().await {
            Ok(node) => node,
            Err(err) => {
                let text = format!("{} cannot start: {err}", name(number));
                return self.record.violation(text);
            }
        };
        let mut process = Process::new(node, sockets, &self.record);
        let epoch = process.node_epoch.epoch;
        // An equal epoch is stale, too: it would give out the numbers of the earlier one again.
        let is_stale = epoch <= slot.highest_epoch;
        slot.has_stale_epoch = is_stale;
        slot.highest_epoch = epoch.max(slot.highest_epoch);
        // The mesh refuses an epoch below a known one. Until then nothing is published, as on a node that is not ready.
        let clock_ms = u64::try_from(clock::of(slot.host)().as_millis()).unwrap_or(0);
        if !is_stale {
            if epoch > clock_ms {
                self.record.reached("epoch above the clock");
            }
            process.start_clients(&slot.plan, &self.plan, &self.load.subscribe());
            if std::mem::take(&mut slot.has_other_data) {
                self.record.node_event(&process.node_epoch, Kind::OtherData {});
            }
            if let Some(plan) = self.plan.stream {
                let client = Client {
                    node: process.node.clone(),
                    plan,
                    creates: number == 1,
                    known: self.stream.clone(),
                    twice: self.twice.clone(),
                    record: self.record.clone(),
                    rng: Rng::of(self.plan.seed, &format!("stream at {number}/{epoch}")),
                };
                process.start_client(client.run(self.load.subscribe()));
            }
            if let Some(workloads) = self.workloads.clone() {
                let rng = Rng::of(self.plan.seed, &format!("workloads at {number}/{epoch}"));
                let client = workloads::Client::new(process.node.clone(), self.record.clone(), rng);
                process.start_client(workloads.run_at(number, client, self.load.subscribe()));
            }
        }
        process.on_failure(self.clone().restart(number, epoch, is_stale));
        slot.process = Some(process);
    }

    /// Configures a node for a host, except for its data directory.
    pub fn builder(&self, host: usize, slot: &NodeSlot, sockets: &HostSockets) -> NodeBuilder {
        let plan = &slot.plan;
        // A second node with the same id has a disk of its own.
        let disk = match host == slot.host {
            true => slot.disk.clone(),
            false => RecordedDisk::default(),
        };
        let builder = Node::builder(plan.id())
            .secrets(slot.secrets.iter())
            .expect("long secrets")
            .listen(address_of(host))
            .gossip_interval(self.plan.gossip_interval)
            .drain_timeout(self.plan.drain_timeout)
            .stream_votes(self.plan.has_votes())
            .carry(self.plan.carriers().contains(&plan.number))
            .host(Host {
                sockets: Arc::new(sockets.clone()),
                clock: clock::of(host),
            });
        // The data directory of a node that was killed in this process stays locked on a real disk.
        let builder = builder.disk(Arc::new(disk));
        let on_disk = self.workloads.as_ref().map(|_| workloads::ON_DISK);
        let builder = match on_disk.or(self.plan.on_disk) {
            Some(instance) => builder.instance(instance, |settings| {
                (settings.storage, settings.copies) = (Storage::Disk, self.plan.copies);
            }),
            None => builder,
        };
        let builder = match self.plan.zones.iter().position(|nodes| nodes.contains(&plan.number)) {
            Some(zone) => builder.zone(zone_name(zone)),
            None => builder,
        };
        let seeds = plan.seeds.iter().flat_map(|seed| self.plan.hosts_of(*seed));
        let builder = seeds.fold(builder, |builder, host| builder.seed(address_of(host).to_string()));
        plan.limits.iter().fold(builder, |builder, limits| {
            builder.instance(limits.instance, |settings| limits.apply(settings))
        })
    }

    /// Restarts nodes whose epoch is not higher than all earlier ones of theirs. If it is equal, or all peers that knew
    /// the higher epoch have lost it, too, no peer refuses these nodes, and an operator has to correct the epoch file.
    pub async fn restart_stale(self: &Arc<Self>) {
        for (number, slot) in &self.slots {
            let mut slot = slot.lock().await;
            if slot.is_stale() {
                self.kill_in(&mut slot);
                let file = self.data_dir(slot.host).join(EPOCH_FILE);
                if let Err(err) = fs::write(&file, slot.highest_epoch.to_string()) {
                    self.record.violation(format!("cannot write {}: {err}", file.display()));
                }
            }
            if slot.process.is_none() {
                self.start_in(*number, &mut slot).await;
            }
        }
    }

    /// The data directory of a host, which survives its processes.
    pub fn data_dir(&self, host: usize) -> PathBuf {
        self.directory.join(format!("host{host}"))
    }

    /// Replaces the cluster secret on all nodes, and in the key files of those that are not running. Every node
    /// completes a step before any begins the next one.
    pub async fn rotate(&self, each: Duration) {
        let mut secret = self.secret.lock().await;
        let (old, new) = (*secret, *secret + 1);
        for step in [&[old, new][..], &[new, old], &[new]] {
            for slot in self.slots.values() {
                let mut slot = slot.lock().await;
                slot.secrets = secrets(step);
                if let Some(process) = &slot.process
                    && let Err(err) = process.node.replace_secrets(&slot.secrets)
                {
                    let text = format!("{} refuses the new secrets: {err}", slot.plan.name());
                    self.record.violation(text);
                }
                drop(slot);
                tokio::time::sleep(each).await;
            }
        }
        *secret = new;
        self.record.reached("secret replaced on all nodes");
    }

    /// Kills a node, if it is running: by a power cut, or with workloads also by a crash of its process. The caller has locked
    /// its slot.
    pub fn kill_in(&self, slot: &mut NodeSlot) {
        let Some(process) = slot.process.take() else { return };
        if !slot.has_stale_epoch {
            self.record.node_event(&process.node_epoch, Kind::Kill {});
        }
        let power_cuts = self.plan.workloads.as_ref().map_or(1_000, |plan| plan.power_cuts);
        let purpose = format!("kill of {}/{}", slot.plan.number, slot.highest_epoch);
        let kill = match Rng::of(self.plan.seed, &purpose).in_thousand(power_cuts) {
            true => Kill::PowerCut,
            false => Kill::Crash,
        };
        if let Some(workloads) = &self.workloads {
            workloads.on_kill(&process.node, kill);
        }
        process.kill();
        // The rest of the old process continues with the old disk.
        let disk = &slot.disk;
        let mut below = |limit| slot.crashes.within(0, limit - 1);
        slot.disk = match kill {
            Kill::Crash => disk.after_crash(),
            Kill::PowerCut => disk.after_power_failure(disk.operation_count(), &mut below),
        };
    }

    /// Stops a node cleanly, if it is running.
    pub async fn stop_in(&self, slot: &mut NodeSlot) {
        let Some(process) = slot.process.take() else { return };
        if slot.has_stale_epoch {
            return process.kill();
        }
        let stopped = process.stop().await;
        self.record.reached(match stopped.unconfirmed.is_empty() {
            true => "drained under load",
            false => "drain ran out of time",
        });
    }

    /// Moves a node that is not running to another host, without its data.
    pub fn move_to_other_host(&self, slot: &mut NodeSlot) {
        if slot.host == slot.plan.number {
            slot.host += REPLACEMENT;
            slot.has_other_data = true;
            slot.disk = RecordedDisk::default();
            self.record.reached("node replaced on another host");
        }
    }

    /// Keeps a copy of the data directory of a node, if it was started before.
    pub async fn back_up(&self, number: usize) {
        let mut slot = self.slot(number).await;
        let folder = self.data_dir(slot.host);
        if slot.highest_epoch > 0
            && let Err(err) = slot.back_up(&folder)
        {
            self.record
                .violation(format!("cannot copy the data directory of {}: {err}", name(number)));
        }
    }

    /// Damages the disk of a node that is not running. The caller has locked its slot.
    pub fn damage_in(&self, slot: &mut NodeSlot, damage: Damage) {
        let Some(instance) = self.plan.on_disk else { return };
        let folder = self.data_dir(slot.host);
        let feeds = layout::folder(&folder, instance, &slot.plan.id());
        slot.has_other_data |= damage == Damage::OldBackup;
        match slot.damage(&folder, &feeds, damage) {
            Ok(true) => self.record.reached(match damage {
                Damage::OldBackup => "started with an older backup",
                Damage::HalfLost => "started with half of a file",
                Damage::FlippedByte => "started with a damaged file",
            }),
            Ok(false) => {}
            Err(err) => self.record.violation(format!("cannot damage a disk: {err}")),
        }
    }

    /// Sets how fast the subscribers of a node read.
    pub async fn set_pace(&self, number: usize, pace: Pace) {
        if let Some(process) = &self.slot(number).await.process {
            process.set_pace(pace);
        }
    }

    /// Reads everything that is on disk at every running node. Of a node that is `away`, the copies must have
    /// everything that counts as stored.
    pub async fn read_all(&self, away: Option<usize>) {
        let Some(instance) = self.plan.on_disk else { return };
        let away = away.map(name);
        for slot in self.slots.values() {
            if let Some(process) = &slot.lock().await.process {
                process.read_all(instance, away.as_deref()).await;
            }
        }
    }

    /// Records whether nodes have got messages back from copies.
    pub async fn record_restored(&self) {
        let Some(instance) = self.plan.on_disk else { return };
        for slot in self.slots.values() {
            let slot = slot.lock().await;
            let folder = layout::folder(&self.data_dir(slot.host), instance, &slot.plan.id());
            let files = slot.disk.list(&folder).unwrap_or_default();
            if files.iter().any(|(name, _)| name.ends_with(".restored")) {
                self.record.reached("messages restored after the loss of a disk");
            }
        }
    }

    /// A node and its epoch, if it is running.
    pub async fn node(&self, number: usize) -> Option<(Node, NodeEpoch)> {
        let slot = self.slot(number).await;
        let process = slot.process.as_ref()?;
        Some((process.node.clone(), process.node_epoch.clone()))
    }

    /// All running nodes.
    pub async fn running_nodes(&self) -> Vec<Node> {
        let mut nodes = Vec::new();
        for number in self.numbers() {
            nodes.extend(self.node(number).await.map(|(node, _)| node));
        }
        nodes
    }

    /// Checks the stream with a home at all nodes.
    pub async fn check_stream(&self) {
        let Some(plan) = self.plan.stream else { return };
        let nodes = self.running_nodes().await;
        let running: Vec<String> = nodes
            .iter()
            .map(|node| format!("{}/{}", node.id(), node.epoch()))
            .collect();
        if let Some(node) = nodes.last() {
            self.stream.finish_work(node, plan, &self.record).await;
        }
        for node in &nodes {
            self.stream.check(node, &running, &self.record).await;
            self.twice.check(node, &self.record).await;
        }
    }

    /// Checks that every node can publish a message that all nodes with copies have on disk, before the deadline.
    pub async fn expect_copies(&self, when: &str, deadline: Instant) {
        let Some(instance) = self.plan.on_disk.filter(|_| self.plan.copies > 0) else {
            return;
        };
        for slot in self.slots.values() {
            let Some(publisher) = slot
                .lock()
                .await
                .process
                .as_ref()
                .map(|process| process.publisher.clone())
            else {
                continue;
            };
            if !publisher
                .publish_until_copied(instance, self.plan.copies, deadline)
                .await
            {
                let node = publisher.node();
                self.record
                    .violation(format!("the messages of {node} are not copied {when}"));
            }
        }
    }

    /// Calls `action` for every running node.
    pub async fn for_each_node(&self, mut action: impl FnMut(&Process)) {
        for slot in self.slots.values() {
            let slot = slot.lock().await;
            match &slot.process {
                Some(process) if !slot.is_stale() => action(process),
                _ => self.record.violation(format!("{} is not running", slot.plan.name())),
            }
        }
    }

    /// Returns the action for when the node fails. It is boxed since it is recursive: it starts the next epoch with the
    /// same action.
    fn restart(self: Arc<Self>, number: usize, epoch: u64, is_stale: bool) -> OnFailure {
        Box::new(move |reason| Box::pin(async move { self.on_failure(number, epoch, is_stale, &reason).await }))
    }

    /// Simulates that the process of a failed node exits and a service manager starts it again.
    async fn on_failure(self: Arc<Self>, number: usize, epoch: u64, is_stale: bool, reason: &str) {
        {
            let mut slot = self.slot(number).await;
            if slot
                .process
                .as_ref()
                .is_none_or(|process| process.node_epoch.epoch != epoch)
            {
                return;
            }
            self.kill_in(&mut slot);
        }
        if is_stale && reason.starts_with("stale_epoch") {
            self.record.reached("epoch below a known one refused");
        } else {
            self.record
                .violation(format!("{}/{epoch} failed: {reason}", name(number)));
        }
        tokio::time::sleep(RESTART_AFTER).await;
        // The end of a fault may have started the node already; `start` then does nothing.
        self.start(number).await;
    }
}

/// Creates the secrets with these numbers.
fn secrets(numbers: &[u64]) -> Secrets {
    let secret = |number: &u64| format!("secret number {number} of a simulated cluster, long enough");
    Secrets::new(numbers.iter().map(secret)).expect("long secrets")
}
