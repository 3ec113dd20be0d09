//! The bus: publishing, subscribing, members, and the feeds on disk.

pub(crate) mod clean_stops;
pub(crate) mod drain;
pub(crate) mod epoch_file;
pub mod event_types;
pub mod keys;
pub(crate) mod known_members;
pub mod later;
#[doc(hidden)]
pub mod member_lists;
pub(crate) mod members;
pub mod presence;
pub mod publishing;
pub(crate) mod reach;
pub(crate) mod readiness;
pub(crate) mod requests;
mod revoked_tokens;
pub(crate) mod selection;
pub(crate) mod span_counts;
#[cfg(feature = "otel")]
pub(crate) mod spans;
#[cfg(not(feature = "otel"))]
#[path = "messaging/no_spans.rs"]
pub(crate) mod spans;
mod spools;
pub(crate) mod starting;
pub(crate) mod storage;
pub(crate) mod stored_names;
pub(crate) mod subscribing;
pub(crate) mod witness;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bellwether_broker::Broker;
use bellwether_lock::Mutex;
use bellwether_mesh::{Mesh, NodeHistory, Supervisor};
use bellwether_message::{Instance, NodeId};
use bellwether_store::{Disk, DiskHealth};
use tokio::time::Instant;

use self::clean_stops::CleanStops;
use self::event_types::EventTypes;
use self::known_members::MembersFile;
use self::later::LaterMessages;
use self::presence::Presence;
use self::publishing::Elsewhere;
use self::requests::Doubt;
use self::spans::Spans;
use self::spools::SpoolDisk;
use self::storage::Feeds;
use self::witness::Witness;
use crate::directory_lock::DirectoryLock;
use crate::node::Node;

/// The bus of a node. Durable work and monitoring are built on it.
#[derive(Debug)]
pub(crate) struct Messaging {
    pub(crate) cluster: String,
    pub(crate) doubt: Doubt,
    pub(crate) version: &'static str,
    /// The address and the clock of a node without a mesh.
    pub(crate) listen: SocketAddr,
    started: Instant,
    pub(crate) broker: Broker,
    pub(crate) supervisor: Supervisor,
    /// `None` without a cluster secret: the node then serves local clients only.
    pub(crate) mesh: Option<Mesh>,
    pub(crate) data_dir: PathBuf,
    /// Until the node has stopped.
    pub(crate) lock: Mutex<Option<DirectoryLock>>,
    /// Names for which something is stored there that this node does not serve.
    pub(crate) former_names: Vec<NodeId>,
    /// How the writes to the disk with the data directory end.
    pub(crate) disk_health: DiskHealth,
    /// Whether the data directory could be written at the start.
    pub(crate) was_writable: bool,
    /// `None` if the node remembers no members.
    pub(crate) members_file: Option<Arc<MembersFile>>,
    pub(crate) clean_stops: CleanStops,
    pub(crate) spans: Spans,
    pub(crate) feeds: Feeds,
    pub(crate) spools: SpoolDisk,
    pub(crate) history: Option<Arc<NodeHistory>>,
    pub(crate) event_types: EventTypes,
    pub(crate) later: LaterMessages,
    elsewhere: Arc<Elsewhere>,
    presence: Presence,
    pub(crate) witness: Witness,
}

impl Messaging {
    pub(crate) fn uptime(&self) -> Duration {
        self.mesh.as_ref().map_or_else(|| self.started.elapsed(), Mesh::uptime)
    }

    pub(crate) fn disk(&self) -> &Arc<dyn Disk> {
        &self.feeds.disk
    }

    pub(crate) fn disk_health_of_files(&self) -> DiskHealth {
        health_of_files(&**self.disk(), &self.disk_health)
    }
}

/// The node's small files are always in the real data directory, which a disk in memory does not have.
fn health_of_files(disk: &dyn Disk, health: &DiskHealth) -> DiskHealth {
    Some(health).filter(|_| disk.may_block()).cloned().unwrap_or_default()
}

impl Node {
    pub(crate) fn broker(&self) -> &Broker {
        &self.messaging().broker
    }

    pub(crate) fn supervisor(&self) -> &Supervisor {
        &self.messaging().supervisor
    }

    pub(crate) fn spans(&self) -> &Spans {
        &self.messaging().spans
    }

    pub(crate) fn feeds(&self) -> &Feeds {
        &self.messaging().feeds
    }

    /// Whether this node writes or copies the history of an instance.
    pub(crate) fn has_history(&self, instance: Instance) -> bool {
        self.history().is_some_and(|history| history.covers(instance))
    }

    pub(crate) fn history(&self) -> Option<&NodeHistory> {
        self.messaging().history.as_deref()
    }
}
