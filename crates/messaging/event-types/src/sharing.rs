//! Keeps the records about event types on disk, and the same on all nodes.
//!
//! A node that changes a type exchanges the records about it with all members, before and after. So it knows the
//! versions even if it has just joined, and of two nodes that add a version at the same time, each knows the other's
//! before it answers. Members that are away learn of the change like of all shared records.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bellwether_broker::Broker;
use bellwether_mesh::records::agreement::{Part, SharedRecords, Summary};
use bellwether_mesh::records::listing::Listing;
use bellwether_mesh::records::register::Record;
use bellwether_mesh::{Lane, Mesh, RegisterState, StoredRegister, Subject, Supervisor};
use bellwether_message::{Instance, NodeId};
use bellwether_store::Disk;
use bellwether_store::states::StateFolder;
use serde::{Deserialize, Serialize};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::ahead::Verdicts;
use super::records::{Author, Records};
use super::{EventType, EventTypes, LOG_TARGET, Schema, TypeError};

/// Longest wait for the first join of this node before a change. Without others, this node knows all there is.
const JOINED_WITHIN: Duration = Duration::from_secs(3);
/// Two nodes exchange their records about one type.
const EXCHANGE: Subject<Question, Vec<Record>> = Subject::new("types", Lane::Urgent).within(Duration::from_secs(3));
/// Upper bound for the size of a record without its schema, in bytes.
const RECORD_BYTES: usize = 1024;

/// The records of a node about one type.
#[derive(Debug, Serialize, Deserialize)]
struct Question {
    name: String,
    records: Vec<Record>,
}

#[derive(Debug)]
pub(super) struct Shared {
    pub(super) records: Arc<StoredRegister<Records>>,
    /// Spares publishers the lock while there are no types.
    pub(super) has_types: AtomicBool,
    pub(super) verdicts: Arc<Verdicts>,
    may_block: bool,
    is_stopping: AtomicBool,
    broker: Broker,
    mesh: Option<Mesh>,
    supervisor: Supervisor,
}

impl EventTypes {
    /// Reads the types from the disk.
    #[doc(hidden)]
    pub fn open(
        disk: Arc<dyn Disk>,
        data_dir: &Path,
        (broker, mesh): (&Broker, Option<&Mesh>),
        supervisor: &Supervisor,
    ) -> Self {
        let (may_block, folder) = (disk.may_block(), StateFolder::event_types(data_dir));
        let records = StoredRegister::new(Records::default(), disk, folder);
        if let Err(err) = records.load_if_there() {
            tracing::error!(target: LOG_TARGET, %err, "cannot read the event types: this node checks messages once others have sent them");
        }
        let has_types = records.read().types().next().is_some();
        Self(Arc::new(Shared {
            has_types: AtomicBool::new(has_types),
            records,
            verdicts: Verdicts::new(),
            may_block,
            is_stopping: AtomicBool::new(false),
            broker: broker.clone(),
            mesh: mesh.cloned(),
            supervisor: supervisor.clone(),
        }))
    }

    /// Begins to share the types with other nodes. Call it once.
    #[doc(hidden)]
    pub fn start_sharing(&self) {
        let (shared, supervisor) = (&self.0, &self.0.supervisor);
        if shared.has_types.load(Ordering::Acquire) {
            let (this, stored) = (shared.clone(), shared.records.read().types().cloned().collect());
            supervisor.spawn("misread patterns", async move {
                this.off_runtime(move || log_misread_patterns(stored)).await;
            });
        }
        if let Some(mesh) = shared.mesh.clone() {
            let answering = shared.clone();
            mesh.answer(&EXCHANGE, move |question| answering.clone().answer(question));
            let sharing = Sharing(shared.clone());
            supervisor.spawn_forever("event types", async move { mesh.share(&sharing).await });
        }
    }

    /// Stores the last changes. Nothing is written afterwards: the data directory may belong to another node then.
    #[doc(hidden)]
    pub async fn stop(&self) {
        self.0.is_stopping.store(true, Ordering::Release);
        let this = self.0.clone();
        if this.records.read().register().is_empty() {
            return this.records.close();
        }
        this.store_or_warn().await;
        self.0.off_runtime(move || this.records.close()).await;
    }
}

/// Names the types whose messages are checked in another way than by release 0.3.
fn log_misread_patterns(types: Vec<Arc<EventType>>) {
    for event_type in types {
        let versions = event_type.versions();
        let patterns = BTreeSet::from_iter(versions.flat_map(|version| version.schema.misread_patterns()));
        if let Some(pattern) = patterns.first() {
            tracing::info!(
                target: LOG_TARGET,
                event_type = event_type.name(),
                patterns = patterns.len(),
                such_as = pattern,
                "patterns of this event type have the meaning of JavaScript; release 0.3 gives them another one"
            );
        }
    }
}

impl Shared {
    /// Changes the records about a type at all nodes. Also returns the members that have not confirmed the change.
    pub(super) async fn change<T>(
        self: &Arc<Self>,
        name: &str,
        change: impl FnOnce(&mut Records, Author<'_>) -> Result<T, TypeError>,
    ) -> Result<(T, Vec<NodeId>), TypeError> {
        if let Some(mesh) = &self.mesh {
            let _ = timeout(JOINED_WITHIN, mesh.joined()).await;
        }
        self.exchange(name).await;
        if self.is_stopping.load(Ordering::Acquire) {
            return Err(TypeError::Stopping);
        }
        let by = (&self.broker.source().node, self.broker.timestamp());
        let changed = self.write(|records| change(records, by))?;
        let (stored, unconfirmed) = tokio::join!(self.records.store(), self.exchange(name));
        stored.map_err(|source| TypeError::Storage { source })?;
        Ok((changed, unconfirmed))
    }

    /// Refuses a schema that could not be sent to a node that joins. A record may have half of a message.
    pub(super) fn check_size(&self, schema: &Schema) -> Result<(), TypeError> {
        // Each quote in the schema gets a backslash.
        let needed = 2 * (2 * schema.bytes() + RECORD_BYTES);
        match self.mesh.is_some() && needed > self.broker.max_payload_bytes(Instance::System) {
            true => Err(TypeError::TooLargeToShare { needed }),
            false => Ok(()),
        }
    }

    /// Does work that takes long on another thread, except in a simulation. `None` if the runtime ends.
    pub(super) async fn off_runtime<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
        match self.may_block {
            true => spawn_blocking(work).await.ok(),
            false => Some(work()),
        }
    }

    /// Sends all members the records about a type, and learns theirs. Returns the members that have not answered.
    async fn exchange(self: &Arc<Self>, name: &str) -> Vec<NodeId> {
        let Some(mesh) = &self.mesh else { return Vec::new() };
        let (name, records) = (name.to_owned(), self.records.read().about(name));
        let mut asked = mesh.ask_all(&EXCHANGE, mesh.others(), &Question { name, records });
        while let Some((_, records)) = asked.next().await {
            self.learn(records);
        }
        asked.all().await.1.into_keys().collect()
    }

    async fn answer(self: Arc<Self>, Question { name, records }: Question) -> Option<Vec<Record>> {
        self.learn(records);
        // A node that has confirmed a type checks its messages after a crash, too.
        self.records.store().await.ok()?;
        Some(self.records.read().about(&name))
    }

    fn learn(self: &Arc<Self>, records: Vec<Record>) {
        if self.write(|known| known.learn(records)) {
            let this = self.clone();
            let storing = async move { this.store_or_warn().await };
            self.supervisor.spawn("store event types", storing);
        }
    }

    fn write<T>(&self, change: impl FnOnce(&mut Records) -> T) -> T {
        let mut records = self.records.write();
        let changed = change(&mut records);
        let has_types = records.types().next().is_some();
        self.has_types.store(has_types, Ordering::Release);
        changed
    }

    async fn store_or_warn(&self) {
        if let Err(err) = self.records.store().await {
            tracing::warn!(target: LOG_TARGET, %err, "event types cannot be stored: after a restart, this node asks others for them");
        }
    }
}

/// The records, as nodes exchange them. While there are none, nothing is published.
struct Sharing(Arc<Shared>);

impl SharedRecords for Sharing {
    const TOPIC: &'static str = "$bw:types";
    const EVENT: &'static str = "types_known";
    const WAITS: bool = true;

    fn summary(&self) -> Summary {
        self.0.records.summary()
    }

    fn list(&self, listing: &mut Listing<'_>) {
        self.0.records.list(listing);
    }

    fn learn_part(&self, part: &mut Part) {
        self.0.learn(part.take(Records::LIST));
    }
}
