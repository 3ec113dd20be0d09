//! Shares and stores the inventories of all nodes. While no node has work, nothing is published or written.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bellwether_broker::Broker;
use bellwether_mesh::records::agreement::{Part, SharedRecords, Summary};
use bellwether_mesh::records::listing::Listing;
use bellwether_mesh::records::register::{Record, Register};
use bellwether_mesh::{Lane, Mesh, RegisterState, StoredRegister, Subject, Supervisor};
use bellwether_message::NodeId;
use bellwether_store::Disk;
use bellwether_store::states::StateFolder;
use tokio::sync::Notify;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::Inventory;

/// Gives a node the last inventory of a node that stops, and can no longer publish.
const LAST: Subject<Record, ()> = Subject::new("inventory", Lane::Urgent).within(Duration::from_millis(500));
/// Longest wait for the disk when a node stops.
const STORED_WITHIN: Duration = Duration::from_secs(2);
/// Beginning of the key of an inventory. `NODE/EPOCH` follows.
const KEY: &str = "inventory/";

/// The inventories that a node knows: one for each member with work, and those that wait for their alerts. The
/// [`Register`] also remembers the last 1,000 removals.
#[derive(Debug)]
pub(crate) struct Inventories {
    register: Arc<StoredRegister<State>>,
    broker: Broker,
    mesh: Option<Mesh>,
    is_stored: bool,
    /// Whether the inventory of this node has delayed messages in memory.
    pub(super) lists_delayed: AtomicBool,
    /// Notified when this node has to count its work at once.
    pub(super) is_outdated: Notify,
}

#[derive(Debug, Default)]
struct State {
    register: Register,
    /// Whether another node has published about inventories.
    is_used: bool,
    /// Whether this node has taken its last inventory.
    has_stopped: bool,
}

impl Inventories {
    /// Reads the stored inventories, and begins to exchange them. Without `data_dir`, they are not stored. May block.
    pub(crate) fn start(
        (disk, data_dir): (Arc<dyn Disk>, Option<&Path>),
        (broker, mesh): (&Broker, Option<&Mesh>),
        supervisor: &Supervisor,
    ) -> Arc<Self> {
        let folder = StateFolder::inventories(data_dir.unwrap_or(Path::new("")));
        let register = StoredRegister::new(State::default(), disk, folder);
        let loaded = data_dir.map(|_| register.load_if_there());
        if let Some(Err(err)) = &loaded {
            tracing::warn!(%err, "cannot read which work the members have: other nodes tell this node");
        }
        let this = Arc::new(Self {
            register: register.clone(),
            broker: broker.clone(),
            mesh: mesh.cloned(),
            is_stored: matches!(loaded, Some(Ok(()))),
            lists_delayed: AtomicBool::new(false),
            is_outdated: Notify::new(),
        });
        if let Some(mesh) = mesh.cloned() {
            let (register, sharing) = (register.clone(), this.clone());
            mesh.answer(&LAST, move |record| {
                register.write().learn(vec![record]);
                register.notify();
                std::future::ready(Some(()))
            });
            supervisor.spawn_forever("share inventories", async move { mesh.share(&*sharing).await });
        }
        supervisor.spawn("store inventories", async move {
            register.keep_stored(&CancellationToken::new()).await;
        });
        this
    }

    /// The inventories of a node. It has several until it has accounted for its earlier epochs.
    pub(crate) fn of(&self, node: &NodeId) -> Vec<Inventory> {
        let all = self.register.read().register.all(&format!("{KEY}{node}/"));
        all.into_iter().map(|(_, inventory)| inventory).collect()
    }

    /// The nodes that have an inventory.
    pub(super) fn owners(&self) -> Vec<NodeId> {
        let state = self.register.read();
        let present = state.register.records().filter(|record| record.value.is_some());
        let mut nodes = Vec::from_iter(present.filter_map(|record| NodeId::new(record.key.split('/').nth(1)?).ok()));
        nodes.dedup();
        nodes
    }

    /// Has the first delayed message in memory noted at once, so that a crash in the next second is reported, too.
    pub(crate) fn on_delayed(&self) {
        if !self.lists_delayed.swap(true, Ordering::Relaxed) {
            self.is_outdated.notify_one();
        }
    }

    /// Sets an inventory at all nodes, or removes it if it is empty.
    pub(super) fn share(&self, inventory: &Inventory) {
        if let Some((record, mesh)) = self.write(inventory, false).zip(self.mesh.as_ref()) {
            mesh.publish_changed(self, State::LIST, vec![record]);
        }
    }

    /// Removes an inventory at all nodes.
    pub(super) fn remove(&self, mut inventory: Inventory) {
        inventory.items.clear();
        self.share(&inventory);
    }

    /// Sets the inventory of this node, which stops, and waits for up to `within` until the running members have it.
    pub(crate) async fn share_last(&self, inventory: &Inventory, within: Duration) {
        if let Some((record, mesh)) = self.write(inventory, true).zip(self.mesh.as_ref()) {
            let running = mesh.lives().into_iter().filter(|member| member.life.runs());
            let others = Vec::from_iter(running.map(|member| member.node).filter(|node| *node != inventory.node));
            // Members that miss it learn it from the others.
            let _ = timeout(within, mesh.ask_all(&LAST, others, &record).all()).await;
        }
    }

    /// Returns the new record, if anything has changed.
    fn write(&self, inventory: &Inventory, is_last: bool) -> Option<Record> {
        let key = format!("{KEY}{}/{}", inventory.node, inventory.epoch);
        let value = match inventory.items.is_empty() {
            true => None,
            false => serde_json::to_value(inventory).ok(),
        };
        let (own, now) = (&self.broker.source().node, self.broker.timestamp());
        let mut state = self.register.write();
        if state.has_stopped && !is_last {
            return None;
        }
        state.has_stopped = is_last;
        let record = state.register.set(&key, value, own, now)?;
        drop(state);
        self.register.notify();
        Some(record)
    }

    /// Has the changes of other nodes stored. Call it at intervals, so that many changes take one sync.
    pub(super) fn store_soon(&self) {
        self.register.notify();
    }

    /// Stores the inventories for the last time. A node that leaves for good deletes them: they are of no mesh that it joins
    /// later.
    pub(crate) async fn close(&self) {
        let closing = self
            .register
            .finish(self.mesh.as_ref().is_some_and(Mesh::leaves_for_good));
        if self.is_stored
            && let Err(err) = timeout(STORED_WITHIN, closing)
                .await
                .unwrap_or_else(|late| Err(late.into()))
        {
            tracing::warn!(%err, "cannot store which work the members have");
        }
    }
}

impl SharedRecords for Inventories {
    const TOPIC: &'static str = "$bw:inventories";
    const EVENT: &'static str = "inventories_known";

    fn summary(&self) -> Summary {
        self.register.summary()
    }

    fn list(&self, listing: &mut Listing<'_>) {
        self.register.list(listing);
    }

    fn learn_part(&self, part: &mut Part) {
        let mut state = self.register.write();
        state.is_used = true;
        state.learn(part.take(State::LIST));
    }

    fn is_used(&self) -> bool {
        let state = self.register.read();
        state.is_used || !state.register.is_empty()
    }
}

impl RegisterState for State {
    const JOURNAL: &'static str = "inventories";
    const LIST: &'static str = "inventories";

    fn register(&self) -> &Register {
        &self.register
    }

    fn register_mut(&mut self) -> &mut Register {
        &mut self.register
    }
}
