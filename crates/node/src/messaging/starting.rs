//! Starting the bus: its epoch, its files, its links to others and its tasks.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bellwether_broker::{Broker, Storage};
use bellwether_config::Config;
use bellwether_lock::Mutex;
use bellwether_mesh::{Mesh, MeshSettings, NoticeFiles, Supervisor, WorkStream};
use bellwether_message::{Epoch, Instance, KeyRing, Source, WallClock};
use bellwether_store::states::StateFolder;
use bellwether_store::{Disk, DiskHealth, WatchedDisk};
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::later::Keeper;
use super::witness::Requests;
use super::{
    CleanStops, Elsewhere, EventTypes, Feeds, LaterMessages, MembersFile, Messaging, Presence, Spans, SpoolDisk,
    Witness, epoch_file, health_of_files, storage, stored_names,
};
use crate::directory_lock::DirectoryLock;
use crate::host::Host;
use crate::node::StartError;

/// How often the broker is given the current time, by which it drops messages older than the backlog's age bound.
const TICK: Duration = Duration::from_secs(1);

impl Messaging {
    /// Also returns the ends of two tasks that need the whole node. `above`: a newer epoch, and the bus that peers have refused
    /// because of it.
    pub(crate) async fn start(
        config: &Config,
        (host, unwatched): (Host, Arc<dyn Disk>),
        spans: Spans,
        above: Option<(Epoch, &Self)>,
        work_streams: mpsc::Sender<WorkStream>,
    ) -> Result<(Self, Keeper, Requests), StartError> {
        let (clock, data_dir, (newer, refused)) = (host.clock, config.data_directory(), above.unzip());
        // A disk in memory has no other owner.
        let (lock, former_names) = match unwatched.may_block() {
            true => (
                DirectoryLock::take(&data_dir, &config.name)?,
                stored_names::note(&data_dir, config),
            ),
            false => (None, Vec::new()),
        };
        let earlier_epochs = epoch_file::earlier(&data_dir);
        let (mut epoch, was_writable) = take_epoch(&data_dir, clock, newer);
        // The epoch file was lost or damaged, and the clock was set back.
        if let Some(newest) = Feeds::newest_epoch(&*unwatched, &data_dir, config).filter(|newest| *newest >= epoch) {
            (epoch, _) = take_epoch(&data_dir, clock, Some(newest));
        }
        let (broker, ring) = new_broker(config, epoch, clock)?;
        refused.inspect(|refused| broker.continue_from(&refused.broker));
        let disk_health = DiskHealth::default();
        let disk: Arc<dyn Disk> = Arc::new(WatchedDisk::new(unwatched.clone(), disk_health.clone()));
        let was_writable = was_writable || !disk.may_block();
        // Before anything is published.
        let (mut feeds, copies) = Feeds::open(disk.clone(), &data_dir, config, &broker)?;
        // An instance that a client has put on disk keeps its spools: its retention knows nothing of consumers.
        let is_spooled = |instance: &Instance| {
            config.instances[instance.index()].storage == Storage::Memory || broker.store(*instance).is_none()
        };
        let spooled = Vec::from_iter(Instance::ALL.into_iter().filter(is_spooled));
        let spools = SpoolDisk::open(disk.clone(), disk_health.clone(), &data_dir, &broker, &spooled);
        let history = storage::history::open(unwatched, &data_dir, config, &broker, clock);
        let clean_stops = was_writable.then(|| CleanStops::open(disk.clone(), &data_dir));
        let clean_stops = clean_stops.unwrap_or_default();
        let earlier_epochs = epoch_file::remember(&data_dir, earlier_epochs, epoch).into_iter();
        broker.set_earlier_epochs(earlier_epochs.map(|epoch| clean_stops.with_ends(epoch)).collect());
        let (supervisor, health) = (Supervisor::default(), health_of_files(&*disk, &disk_health));
        let members_file = MembersFile::of(config, &data_dir, disk.may_block(), health);
        let mut mesh = None;
        if let Some(ring) = ring {
            let mut settings = mesh_settings(config, ring);
            (settings.work_streams, settings.copies, settings.history) = (Some(work_streams), copies, history.clone());
            let remembered = members_file.as_ref().and_then(|file| file.load());
            settings.notices = NoticeFiles {
                disk: disk.clone(),
                folder: StateFolder::notices(&data_dir),
                are_stored: members_file.is_some() && was_writable,
                are_own: remembered.is_some(),
            };
            settings.known_members = remembered.unwrap_or_default();
            mesh = Some(Mesh::start(settings, broker.clone(), supervisor.clone(), host.sockets).await?);
        }
        feeds.start(&supervisor)?;
        let now = (broker.timestamp(), mesh.as_ref().map_or(Duration::ZERO, Mesh::uptime));
        let (later, keeper) = LaterMessages::open(disk.clone(), &data_dir, now, refused.map(|bus| &bus.later));
        let (witness, requests) = Witness::new();
        let this = Self {
            event_types: EventTypes::open(disk, &data_dir, (&broker, mesh.as_ref()), &supervisor),
            presence: Presence::new(Source::clone(broker.source()), mesh.clone(), supervisor.clone()),
            cluster: config.cluster.clone(),
            doubt: Default::default(),
            version: config.version,
            listen: config.listen,
            started: Instant::now(),
            broker,
            supervisor,
            mesh,
            data_dir,
            lock: Mutex::new(lock),
            former_names,
            disk_health,
            was_writable,
            members_file,
            clean_stops,
            spans,
            feeds,
            spools,
            history,
            later,
            elsewhere: Arc::new(Elsewhere::default()),
            witness,
        };
        this.start_tasks();
        Ok((this, keeper, requests))
    }

    fn start_tasks(&self) {
        let (tasks, mesh, health) = (&self.supervisor, &self.mesh, self.disk_health.clone());
        if let Some(history) = &self.history {
            tasks.spawn("history", history.clone().run(mesh.clone()));
        }
        self.spools.start(tasks);
        let watching = health.run(self.disk().clone(), self.data_dir.as_path().into());
        tasks.spawn_forever("watch the disk", watching);
        if let Some((file, mesh)) = self.members_file.clone().zip(mesh.clone()) {
            tasks.spawn_forever("store members", file.keep_current(mesh));
        }
        tasks.spawn_forever("tick", tick(self.broker.clone(), mesh.clone()));
        if let Some(mesh) = mesh {
            self.later.answer_nodes(mesh, &self.broker.source().node);
            self.elsewhere.answer_nodes(mesh, &self.broker, &self.later);
        }
    }
}

/// Also returns the keys of the cluster, if it has a secret.
#[expect(clippy::result_large_err, reason = "called once, when the node starts")]
fn new_broker(config: &Config, epoch: Epoch, clock: WallClock) -> Result<(Broker, Option<Arc<KeyRing>>), StartError> {
    let (node, mut ring) = (config.name.clone(), None);
    match config.secrets.is_empty() {
        true => tracing::warn!(
            %node,
            "no secret is configured: this node serves local clients only, and its messages are unsigned"
        ),
        false => ring = Some(Arc::new(KeyRing::new(&config.cluster, config.secrets.iter())?)),
    }
    let source = Source { node, epoch };
    let broker = Broker::with_clock(&config.cluster, source, ring.as_deref(), &config.instances, clock);
    Ok((broker, ring))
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
