//! Keeps on disk the thresholds that operators have set at this node alone. Other nodes never get these records.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bellwether_mesh::records::register::Register;
use bellwether_mesh::{RegisterState, StoredRegister};
use bellwether_store::Disk;
use bellwether_store::states::StateFolder;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::context::Context;
use crate::rules::threshold::Threshold;

/// Longest wait of a client for the disk.
const STORED_WITHIN: Duration = Duration::from_secs(3);
/// First part of the keys.
const KEY: &str = "threshold/";

/// The journal of the node's own thresholds.
#[derive(Debug)]
pub(crate) struct StoredThresholds {
    register: Arc<StoredRegister<Records>>,
    has_journal: bool,
}

/// A threshold of this node, with the thresholds of its id that it hides. It ends when one of these changes. Stored as this
/// JSON: a new field needs a default.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct OwnThreshold {
    pub(super) threshold: Threshold,
    /// What the configuration had when it was set.
    pub(super) configured: Option<Threshold>,
    /// It hides the records of the mesh up to this version.
    pub(super) mesh_version: u64,
}

#[derive(Debug, Default)]
struct Records(Register);

impl StoredThresholds {
    /// Reads the thresholds of earlier epochs. Without a `data_dir` that can be written, they are only kept in memory.
    pub(crate) fn open(disk: Arc<dyn Disk>, data_dir: &Path, is_writable: bool) -> Self {
        let register = StoredRegister::new(Records::default(), disk, StateFolder::thresholds(data_dir));
        let warn = |err: &std::io::Error| tracing::warn!(%err, "cannot read the thresholds that were set at this node, nor store new ones");
        let has_journal = is_writable && register.load_if_there().inspect_err(warn).is_ok();
        Self { register, has_journal }
    }

    pub(super) fn all(&self) -> Vec<(String, OwnThreshold)> {
        self.register.read().0.all(KEY)
    }

    /// Sets or removes a threshold. [`keep_stored`](Self::keep_stored) writes the change.
    pub(super) fn put(&self, id: &str, own: Option<OwnThreshold>, node: &Context) {
        let value = own.map(|own| json!(own));
        self.register
            .write()
            .0
            .set(&format!("{KEY}{id}"), value, node.id(), node.now());
        self.register.notify();
    }

    /// Writes each change, and retries after an error. Returns at once if there is no journal.
    pub(super) async fn keep_stored(&self) {
        self.register.keep_stored(&CancellationToken::new()).await;
    }

    /// Waits until all changes are on disk, or returns why they are not.
    pub(super) async fn stored(&self) -> Result<(), String> {
        let stored = timeout(STORED_WITHIN, self.register.stored()).await;
        stored.unwrap_or_else(|_| Err("the disk does not answer".to_owned()))
    }

    /// Stores the last changes. Nothing is written afterwards: the data directory may belong to another node then.
    pub(super) async fn close(&self) {
        if !self.has_journal || self.register.read().0.is_empty() {
            self.register.close();
        } else if let Err(err) = self.register.finish(false).await {
            tracing::warn!(%err, "the last changes of this node's thresholds cannot be stored");
        }
    }
}

impl RegisterState for Records {
    const JOURNAL: &'static str = "thresholds";
    const LIST: &'static str = "records";

    fn register(&self) -> &Register {
        &self.0
    }

    fn register_mut(&mut self) -> &mut Register {
        &mut self.0
    }
}
