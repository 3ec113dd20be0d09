//! Starting a node: the bus, then monitoring and durable work, and at last the tasks that need the whole node.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use bellwether_config::{Config, ConfigError};
use bellwether_mesh::{BoxFuture, MeshError};
use bellwether_message::{Epoch, Instance, SecretError};
use bellwether_store::{Disk, OsDisk};
use tokio::sync::mpsc;

use super::{Inner, Node, StopState};
use crate::durable::{Durable, inventory, spool_alerts, streams, uncaptured, work};
use crate::host::Host;
use crate::internals::Internals;
use crate::messaging::spans::Spans;
use crate::messaging::{Messaging, witness};
use crate::monitoring::{Monitoring, disk_alerts, problems, snapshot};

/// Maximum number of work streams that peers have opened and that wait for their task.
const WORK_STREAMS: usize = 16;

/// # Start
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

    pub(crate) fn start_on(
        config: Config,
        host: (Host, Arc<dyn Disk>),
        spans: Spans,
        above: Option<(Epoch, &Self)>,
    ) -> BoxFuture<'_, Result<Self, StartError>> {
        Box::pin(async move {
            config.check()?;
            let (sender, work_streams) = mpsc::channel(WORK_STREAMS);
            let above = above.map(|(newer, refused)| (newer, refused.messaging()));
            let (messaging, keeper, requests) = Messaging::start(&config, host, spans, above, sender).await?;
            let monitoring = Monitoring::start(&config, &messaging);
            messaging.event_types.start_sharing();
            let inner = Arc::new(Inner {
                durable: Durable::start(&messaging, &monitoring.reporting, work_streams),
                messaging,
                monitoring,
                stop: StopState::default(),
            });
            inner.stop.take_timeouts(&config);
            let node = Self { inner };
            node.set_client_memory(&config);
            let tasks = node.supervisor();
            tasks.spawn_forever("publish later", keeper.run(node.clone()));
            problems::report_former_names(&node);
            tasks.spawn_forever("inventories", inventory::follow_inventories(node.clone()));
            tasks.spawn_forever("report problems", report_problems(node.clone()));
            tasks.spawn_forever("report metrics of work", work::report_metrics(node.clone()));
            tasks.spawn_forever("spools of streams", uncaptured::follow_streams(node.clone()));
            node.answer_backup_contents();
            tasks.spawn_forever("publish snapshots", snapshot::publish_on_request(node.clone()));
            tasks.spawn_forever("publish heads of feeds", witness::run(node.clone(), requests));
            tasks.spawn_forever("processes", bellwether_processes::run(node.processes()));
            Ok(node)
        })
    }
}

impl Internals<'_> {
    /// Starts a node like [`start`](Node::start), for a program that has no tracer: no message is inspected for a span.
    ///
    /// # Errors
    /// [`StartError`]; no task or socket is left behind.
    pub async fn start_without_spans(config: Config) -> Result<Node, StartError> {
        Node::start_on(config, (Host::default(), Arc::new(OsDisk)), Spans::NONE, None).await
    }

    /// Starts a node like [`start`](Node::start), in an epoch above `newer`: the [newer epoch](Internals::newer_epoch)
    /// because of which peers have refused it before. `refused` is that node, which has stopped. The new one keeps the
    /// messages of its backlog, with their numbers, so that they reach the mesh and clients can resume.
    ///
    /// # Errors
    /// [`StartError`]; no task or socket is left behind.
    pub async fn start_above(config: Config, newer: Epoch, refused: &Node) -> Result<Node, StartError> {
        let spans = refused.spans().clone();
        let host = (Host::default(), Arc::new(OsDisk) as Arc<dyn Disk>);
        Node::start_on(config, host, spans, Some((newer, refused))).await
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

async fn report_problems(node: Node) {
    tokio::join!(
        work::report_problems(&node),
        streams::report_problems(&node),
        spool_alerts::report(&node),
        disk_alerts::report(&node)
    );
}
