//! Starting a node: its epoch, its files, its links to others and its tasks.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use bellwether_broker::Broker;
use bellwether_config::{Config, ConfigError};
use bellwether_lock::Mutex;
use bellwether_mesh::{BoxFuture, Mesh, MeshError, MeshSettings, NoticeFiles, Supervisor};
use bellwether_message::{Epoch, Instance, KeyRing, SecretError, Source, WallClock};
use bellwether_processes::{self as processes, Inboxes};
use bellwether_reporting::ReportingNode;
use bellwether_store::states::StateFolder;
use bellwether_store::{Disk, DiskHealth, OsDisk, WatchedDisk};
use bellwether_streams::{NodeParts, NodeStreams};
use bellwether_work::Groups;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::Instant;

use super::{Inner, Node};
use crate::directory_lock::DirectoryLock;
use crate::durable::inventory::{Inventories, follow_inventories};
use crate::durable::streams::HostOfStreams;
use crate::durable::work;
use crate::host::Host;
use crate::messaging::clean_stops::CleanStops;
use crate::messaging::epoch_file;
use crate::messaging::event_types::EventTypes;
use crate::messaging::known_members::MembersFile;
use crate::messaging::later::LaterMessages;
use crate::messaging::publishing::Elsewhere;
use crate::messaging::spans::Spans;
use crate::messaging::storage::{self, Feeds};
use crate::messaging::stored_names;
use crate::messaging::witness::{self, Witness};
use crate::monitoring::snapshot;

/// How often the broker is given the current time, by which it drops messages older than the backlog's age bound.
const TICK: Duration = Duration::from_secs(1);
/// Maximum number of work streams that peers have opened and that wait for their task.
const WORK_STREAMS: usize = 16;

impl Node {
    /// Starts a node from a configuration. Its tasks run on the current tokio runtime; a current-thread runtime costs
    /// least.
    ///
    /// With the feature `otel`, its spans go to the global tracer provider as it is set at this moment.
    ///
    /// # Errors
    /// [`StartError`]; no task or socket is left behind.
    pub async fn start(config: Config) -> Result<Self, StartError> {
        let spans = Spans::global(&config.name);
        let host = (Host::default(), Arc::new(OsDisk) as Arc<dyn Disk>);
        Self::start_on(config, host, spans, None).await
    }

    /// Starts a node like [`start`](Self::start), for a program that has no tracer: no message is inspected for a span.
    ///
    /// # Errors
    /// [`StartError`]; no task or socket is left behind.
    #[doc(hidden)]
    pub async fn start_without_spans(config: Config) -> Result<Self, StartError> {
        Self::start_on(config, (Host::default(), Arc::new(OsDisk)), Spans::NONE, None).await
    }

    /// Starts a node like [`start`](Self::start), in an epoch above `newer`: the [newer epoch](Self::newer_epoch)
    /// because of which peers have refused it before. `refused` is that node, which has stopped. The new one keeps the
    /// messages of its backlog, with their numbers, so that they reach the mesh and clients can resume.
    ///
    /// # Errors
    /// [`StartError`]; no task or socket is left behind.
    pub async fn start_above(config: Config, newer: Epoch, refused: &Self) -> Result<Self, StartError> {
        let spans = refused.spans().clone();
        let host = (Host::default(), Arc::new(OsDisk) as Arc<dyn Disk>);
        Self::start_on(config, host, spans, Some((newer, refused))).await
    }

    pub(crate) fn start_on(
        config: Config,
        (host, disk): (Host, Arc<dyn Disk>),
        spans: Spans,
        above: Option<(Epoch, &Self)>,
    ) -> BoxFuture<'_, Result<Self, StartError>> {
        Box::pin(async move {
            config.check()?;
            let clock = host.clock;
            let data_dir = config.data_directory();
            // A disk in memory has no other owner.
            let (lock, former_names) = match disk.may_block() {
                true => (
                    DirectoryLock::take(&data_dir, &config.name)?,
                    stored_names::note(&data_dir, &config),
                ),
                false => (None, Vec::new()),
            };
            let earlier_epochs = epoch_file::earlier(&data_dir);
            let (mut epoch, was_writable) = take_epoch(&data_dir, clock, above.map(|(newer, _)| newer));
            // The epoch file was lost or damaged, and the clock was set back.
            if let Some(newest) = Feeds::newest_epoch(&*disk, &data_dir, &config).filter(|newest| *newest >= epoch) {
                (epoch, _) = take_epoch(&data_dir, clock, Some(newest));
            }
            let source = Source {
                node: config.name.clone(),
                epoch,
            };
            let ring = match config.secrets.is_empty() {
                true => None,
                false => Some(Arc::new(KeyRing::new(&config.cluster, config.secrets.iter())?)),
            };
            let broker = Broker::with_clock(&config.cluster, source, ring.as_deref(), &config.instances, clock);
            if let Some((_, refused)) = above {
                broker.continue_from(refused.broker());
            }
            let disk_health = DiskHealth::default();
            let unwatched = disk.clone();
            let disk: Arc<dyn Disk> = Arc::new(WatchedDisk::new(disk, disk_health.clone()));
            // The node's small files are always in the real data directory, which a disk in memory does not have.
            let health_of_files = if disk.may_block() {
                disk_health.clone()
            } else {
                DiskHealth::default()
            };
            let was_writable = was_writable || !disk.may_block();
            // Before anything is published.
            let (mut feeds, copies) = Feeds::open(disk.clone(), &data_dir, &config, &broker)?;
            let history = storage::history::open(unwatched, &data_dir, &config, &broker, clock);
            let clean_stops = match was_writable {
                true => CleanStops::open(disk.clone(), &data_dir),
                false => CleanStops::default(),
            };
            let earlier_epochs = epoch_file::remember(&data_dir, earlier_epochs, epoch).into_iter();
            broker.set_earlier_epochs(earlier_epochs.map(|epoch| clean_stops.with_ends(epoch)).collect());
            let supervisor = Supervisor::default();
            let (sender, work_streams) = mpsc::channel(WORK_STREAMS);
            let members_file = MembersFile::of(&config, &data_dir, disk.may_block(), health_of_files.clone());
            let mesh = match ring {
                Some(ring) => {
                    let mut settings = mesh_settings(&config, ring);
                    (settings.work_streams, settings.copies) = (Some(sender), copies);
                    settings.history = history.clone();
                    settings.known_members = members_file.as_ref().map(|file| file.load()).unwrap_or_default();
                    settings.notices = NoticeFiles {
                        disk: disk.clone(),
                        folder: StateFolder::notices(&data_dir),
                        are_stored: members_file.is_some() && was_writable,
                    };
                    Some(Mesh::start(settings, broker.clone(), supervisor.clone(), host.sockets).await?)
                }
                None => {
                    tracing::warn!(
                        node = %config.name,
                        "no secret is configured: this node serves local clients only, and its messages are unsigned"
                    );
                    None
                }
            };
            feeds.start(&supervisor)?;
            if let Some(history) = &history {
                supervisor.spawn("history", history.clone().run(mesh.clone()));
            }
            let watching = disk_health.clone().run(disk.clone(), data_dir.as_path().into());
            supervisor.spawn_forever("watch the disk", watching);
            if let Some((file, mesh)) = members_file.clone().zip(mesh.clone()) {
                supervisor.spawn_forever("store members", file.keep_current(mesh));
            }
            supervisor.spawn_forever("tick", tick(broker.clone(), mesh.clone()));
            let files = (data_dir.as_path(), &health_of_files, disk.clone(), was_writable);
            let reporting = ReportingNode::start(
                broker.clone(),
                mesh.clone(),
                supervisor.clone(),
                &config,
                files,
                spans.publish_observer(),
            );
            ReportingNode::start_trends(&reporting, history.clone());
            let refused = above.map(|(_, refused)| refused.later_messages());
            let now = (broker.timestamp(), reporting.uptime());
            let (later, keeper) = LaterMessages::open(disk.clone(), &data_dir, now, refused);
            let elsewhere = Arc::new(Elsewhere::default());
            if let Some(mesh) = &mesh {
                later.answer_nodes(mesh, &config.name);
                elsewhere.answer_nodes(mesh, &broker, &later);
            }
            let event_types = EventTypes::start(disk.clone(), &data_dir, (&broker, mesh.as_ref()), &supervisor);
            let files = (disk.clone(), was_writable.then_some(data_dir.as_path()));
            let inventories = Inventories::start(files, (&broker, mesh.as_ref()), &supervisor);
            let folder = (disk.clone(), StateFolder::groups(&data_dir, &config.name));
            let streams = NodeStreams::new(NodeParts {
                cluster: &config.cluster,
                disk,
                disk_health: disk_health.clone(),
                data_dir: &data_dir,
                broker: &broker,
                mesh: mesh.as_ref(),
                supervisor: &supervisor,
                host: Box::new(HostOfStreams {
                    event_types: event_types.clone(),
                    reporting: reporting.clone(),
                    spans: spans.publish_observer(),
                }),
            });
            streams.start();
            let inboxes = Arc::new(Inboxes::default());
            let messages = work::messages(&streams, &inboxes);
            let groups = Groups::start(&broker, mesh.as_ref(), work_streams, &supervisor, folder, messages);
            streams.served().set_groups(groups.states());
            let parts = processes::NodeParts {
                broker: broker.clone(),
                mesh: mesh.clone(),
                supervisor: supervisor.clone(),
                home: streams.clone(),
                groups: groups.clone(),
                inboxes,
            };
            let (witness, requests) = Witness::new();
            let node = Self {
                inner: Arc::new(Inner {
                    drain_timeout: AtomicU64::new(config.drain_timeout.as_millis() as u64),
                    copy_timeout: AtomicU64::new(config.copy_timeout.as_millis() as u64),
                    lost_at_stop: AtomicU64::new(0),
                    left_behind: Mutex::default(),
                    copies_cut_short: Mutex::default(),
                    inventories,
                    retiring_turn: Semaphore::new(1),
                    cluster: config.cluster,
                    broker,
                    supervisor,
                    mesh,
                    data_dir,
                    lock: Mutex::new(lock),
                    former_names,
                    nats_own_subjects: config.nats.map(|_| config.nats_own_subjects),
                    members_file,
                    clean_stops,
                    reporting,
                    spans,
                    feeds,
                    history,
                    disk_health,
                    was_writable,
                    event_types,
                    later,
                    elsewhere,
                    groups,
                    streams,
                    processes: parts.into_processes(),
                    witness,
                }),
            };
            node.supervisor()
                .spawn_forever("publish later", keeper.run(node.clone()));
            stored_names::report(&node);
            node.supervisor()
                .spawn_forever("inventories", follow_inventories(node.clone()));
            node.supervisor()
                .spawn_forever("report problems", report_problems(node.clone()));
            node.supervisor()
                .spawn_forever("report metrics of work", work::report_metrics(node.clone()));
            crate::durable::uncaptured::delete_when_captured(&node);
            node.answer_backup_contents();
            let publishing = snapshot::publish_on_request(node.clone());
            node.supervisor().spawn_forever("publish snapshots", publishing);
            let witnessing = witness::run(node.clone(), requests);
            node.supervisor().spawn_forever("publish heads of feeds", witnessing);
            node.supervisor()
                .spawn_forever("processes", processes::run(node.processes()));
            Ok(node)
        })
    }
}

/// Gives the broker the current time, forever.
async fn tick(broker: Broker, mesh: Option<Mesh>) {
    let started = Instant::now();
    let mut interval = match &mesh {
        Some(mesh) => mesh.interval(TICK),
        None => tokio::time::interval(TICK),
    };
    loop {
        interval.tick().await;
        broker.tick(mesh.as_ref().map_or_else(|| started.elapsed(), Mesh::uptime));
    }
}

/// Why a node did not start. No task or socket is left behind.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// The configuration is invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// A cluster secret is invalid.
    #[error("the cluster secret is not usable")]
    Secret(#[from] SecretError),
    /// Another node uses the data directory.
    #[error(
        "{} is in use by {owner}: a data directory belongs to one node; stop that node, or choose another `data_dir`",
        directory.display()
    )]
    DirectoryInUse {
        /// The data directory.
        directory: PathBuf,
        /// The process and the node, as far as they are known. They may be in another container or on another host.
        owner: String,
    },
    /// The mesh could not be started, for instance because its address is in use.
    #[error(transparent)]
    Mesh(#[from] MeshError),
    /// An instance is configured to be kept on disk, but its folder cannot be written.
    #[error(
        "`{instance}` is to be kept on disk, but {} cannot be written; choose another `data_dir`, or set \
         `storage = \"memory\"` for this instance",
        folder.display()
    )]
    Storage {
        /// The instance.
        instance: Instance,
        /// The folder of the instance.
        folder: PathBuf,
        /// The error of the file system.
        source: io::Error,
    },
}

/// Takes the epoch of this start from the data directory, or from the clock where that cannot be written. It is above
/// `newer`. Also returns whether it was stored.
fn take_epoch(directory: &Path, clock: WallClock, newer: Option<Epoch>) -> (Epoch, bool) {
    if let Some(newer) = newer {
        // If this fails, `next` reports it.
        let _ = epoch_file::raise(directory, newer);
    }
    let stored = epoch_file::next(directory, clock);
    let is_stored = stored.is_ok();
    let epoch = stored.unwrap_or_else(|err| {
        let err = &err as &dyn std::error::Error;
        tracing::warn!(
            err,
            "cannot store the epoch: it comes from the clock alone, which must not be set back before the next start"
        );
        epoch_file::from_clock(clock)
    });
    let lowest = Epoch(newer.map_or(0, |newer| newer.0.saturating_add(1)));
    (epoch.max(lowest), is_stored)
}

fn mesh_settings(config: &Config, ring: Arc<KeyRing>) -> MeshSettings {
    let mut settings = MeshSettings::new(&config.cluster, ring, config.listen);
    settings.listen_also = config.second_address("listen").map(|address| address.ip());
    // The configuration was checked.
    settings.zone = config.zone.as_deref().and_then(|zone| zone.parse().ok());
    settings.addresses = config.address_settings();
    settings.seeds = config.seeds.clone();
    settings.gossip_interval = config.gossip_interval;
    settings.domain = config.domain.as_deref().and_then(|domain| domain.parse().ok());
    (settings.stream_votes, settings.is_ephemeral) = (config.stream_votes, config.is_ephemeral);
    settings.carries = config.carries;
    settings.program_version = config.version.to_owned();
    settings
}

async fn report_problems(node: Node) {
    tokio::join!(
        work::report_problems(&node),
        crate::durable::streams::report_problems(&node),
        crate::monitoring::disk_alerts::report(&node)
    );
}
