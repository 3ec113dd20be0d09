//! Shares and stores which messages were [purged](Purged), so that the replays of every node leave them out.

mod ending;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use bellwether_broker::Withheld;
use bellwether_mesh::records::agreement::{Part, SharedRecords, Summary};
use bellwether_mesh::records::listing::Listing;
use bellwether_mesh::records::register::{Record, Register};
use bellwether_mesh::{RegisterState, StoredRegister};
use bellwether_message::Envelope;
use bellwether_store::Disk;
use bellwether_store::states::StateFolder;
use serde_json::json;
use tokio_util::sync::CancellationToken;

use crate::context::NodeContext;
use crate::rules::purged::{Hiding, Purged, Purges};

/// Records that a mesh keeps, of about 2 kB of memory each. Beyond that the oldest end, whose messages are the first to leave the feeds.
const MAX_RECORDS: usize = 10_000;
/// More changes at once would crowd out other messages of `system`. Nodes find them by comparing their records.
const MAX_PUBLISHED: usize = 100;

#[derive(Debug, Default)]
struct State {
    register: Register,
    purges: Purges,
}

impl RegisterState for State {
    const JOURNAL: &'static str = "purged";
    const LIST: &'static str = "purged";

    fn register(&self) -> &Register {
        &self.register
    }

    fn register_mut(&mut self) -> &mut Register {
        &mut self.register
    }

    fn on_changed(&mut self, key: &str) {
        self.purges.set(key, self.register.get(key).map(Arc::new));
    }
}

impl State {
    fn set(&mut self, node: &NodeContext, key: &str, purged: Option<&Purged>) -> Option<Record> {
        let value = purged.map(|purged| json!(purged));
        let record = self.register.set(key, value, node.own(), node.broker.timestamp());
        self.on_changed(key);
        record
    }

    /// Adds a purge in place of those that it continues. Returns the changed records, the new one first: no node may be without both.
    fn add(&mut self, node: &NodeContext, mut purged: Purged) -> Vec<Record> {
        let absorbed = self.purges.absorb_into(&mut purged);
        let mut changed = Vec::from_iter(self.set(node, &purged.key(), Some(&purged)));
        changed.extend(absorbed.iter().filter_map(|key| self.set(node, key, None)));
        changed
    }

    /// The keys of the oldest records beyond the limit.
    fn excess(&self) -> Vec<String> {
        let count = self.purges.len().saturating_sub(MAX_RECORDS);
        if count == 0 {
            return Vec::new();
        }
        let mut records = Vec::from_iter(self.register.records().filter(|record| record.value.is_some()));
        records.select_nth_unstable_by_key(count - 1, |record| record.at);
        records.iter().take(count).map(|record| record.key.clone()).collect()
    }
}

/// The purged messages that a feed may still have. While there are none, nothing is published or written.
#[derive(Debug)]
pub struct PurgedMessages {
    register: Arc<StoredRegister<State>>,
    /// Whether another node has published about purges.
    is_used: AtomicBool,
    /// Records that have ended for lack of room, since that was logged.
    displaced: AtomicUsize,
}

impl PurgedMessages {
    /// Reads the stored records. Blocks.
    pub(crate) fn open(disk: Arc<dyn Disk>, data_dir: &Path) -> Self {
        let register = StoredRegister::new(State::default(), disk, StateFolder::purged(data_dir));
        if let Err(err) = register.load_if_there() {
            tracing::warn!(%err, "cannot read which messages were purged: replays have them until another node tells this one");
        }
        Self {
            register,
            is_used: AtomicBool::new(false),
            displaced: AtomicUsize::new(0),
        }
    }

    /// Hides messages from the replays of this node, and tells the other nodes.
    pub(crate) fn hide(&self, node: &NodeContext, purged: Purged, hiding: Hiding) {
        let mut state = self.register.write();
        let mut changed = Vec::new();
        let shown = (hiding == Hiding::All).then(|| state.purges.shown_within(&purged));
        for earlier in shown.unwrap_or_default() {
            let hidden = Purged {
                shows_captured: false,
                ..Purged::clone(&earlier)
            };
            changed.extend(state.add(node, hidden));
            changed.extend(state.set(node, &earlier.key(), None));
        }
        changed.extend(state.add(node, purged));
        let excess = state.excess();
        self.displaced.fetch_add(excess.len(), Ordering::Relaxed);
        changed.extend(excess.iter().filter_map(|key| state.set(node, key, None)));
        drop(state);
        self.publish(node, changed);
    }

    /// Writes and syncs the records. If the disk fails, that is tried again, and the other nodes have them meanwhile.
    pub(crate) async fn store(&self) {
        if let Err(err) = self.register.store().await {
            tracing::warn!(%err, "cannot store which messages were purged");
        }
    }

    fn publish(&self, node: &NodeContext, changed: Vec<Record>) {
        self.register.notify();
        let is_worth_publishing = (1..=MAX_PUBLISHED).contains(&changed.len());
        if let Some(mesh) = node.mesh.as_ref().filter(|_| is_worth_publishing) {
            mesh.publish_changed(self, State::LIST, changed);
        }
    }

    /// Exchanges the records with other nodes, stores them, and ends them. Never returns.
    pub(crate) async fn keep(self: Arc<Self>, node: Arc<NodeContext>) {
        let sharing = async {
            if let Some(mesh) = &node.mesh {
                mesh.share(&*self).await;
            }
        };
        let never = CancellationToken::new();
        tokio::join!(sharing, self.register.keep_stored(&never), self.end_unneeded(&node));
    }
}

impl Withheld for PurgedMessages {
    fn has(&self, message: &Envelope) -> bool {
        let state = self.register.read();
        !state.purges.is_empty() && state.purges.of(message).any(|purged| purged.hides(message))
    }
}

impl SharedRecords for PurgedMessages {
    const TOPIC: &'static str = "$bw:purged";
    const EVENT: &'static str = "purged_messages_known";

    fn summary(&self) -> Summary {
        self.register.summary()
    }

    fn list(&self, listing: &mut Listing<'_>) {
        self.register.list(listing);
    }

    fn learn_part(&self, part: &mut Part) {
        self.is_used.store(true, Ordering::Relaxed);
        if self.register.write().learn(part.take(State::LIST)) {
            self.register.notify();
        }
    }

    fn is_used(&self) -> bool {
        self.is_used.load(Ordering::Relaxed) || !self.register.read().register.is_empty()
    }
}
