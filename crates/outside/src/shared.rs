//! The state of endpoints that all nodes share: the register of this node, its file, and the messages to other nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use bellwether::messages::{ContentType, Epoch, Source};
use bellwether::{Draft, Node, NodeId, Timestamp};
use bellwether_lock::Mutex;
use bellwether_mesh::records::agreement::{INTERVAL, Part, Parts, SharedRecords, Statement};
use bellwether_mesh::records::register::{Record, Register};
use bellwether_store::Journal;
use bellwether_store::states::StateFolder;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::rules::EndpointName;
use crate::{keys, seal};

/// Name of the list of records in a message.
const RECORDS: &str = "records";
/// Name of the endpoints to which a node can send. Left out if they are as before.
const SERVES: &str = "serves";

#[derive(Debug)]
pub(crate) struct Shared {
    node: Node,
    state: Mutex<State>,
    /// Notified when the register has changed, or which nodes serve which endpoints.
    changed: watch::Sender<()>,
    /// The last change that is on disk, and why later ones are not.
    stored: watch::Sender<(u64, Option<String>)>,
}

#[derive(Debug, Default)]
struct State {
    register: Register,
    /// The endpoints to which this node can send, and to which each other member can.
    own: Served,
    others: BTreeMap<NodeId, (Epoch, Served)>,
    /// Whether `own` has to be published, and when it was last.
    is_announcing: bool,
    announced_at: Duration,
    /// Whether any node has had endpoints. Until then, this node publishes nothing.
    is_used: bool,
}

/// The endpoints to which a node can send.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Served {
    /// Endpoints of its configuration.
    pub(crate) configured: BTreeSet<EndpointName>,
    /// Endpoints that clients have defined.
    pub(crate) defined: BTreeSet<EndpointName>,
}

impl Shared {
    /// Reads the earlier state from the data directory.
    pub(crate) fn open(node: &Node) -> (Self, Option<Journal>) {
        let mut state = State::default();
        let journal = match open_journal(node) {
            Ok((journal, records)) => {
                for record in records {
                    state.register.learn(record);
                }
                // They are on disk.
                state.register.take_unstored(true);
                Some(journal)
            }
            Err(err) => {
                tracing::warn!(%err, "endpoints cannot be kept on disk: this node knows them only while it runs");
                None
            }
        };
        let this = Self {
            node: node.clone(),
            changed: watch::Sender::new(()),
            stored: watch::Sender::new((state.register.changes(), None)),
            state: Mutex::new(state),
        };
        (this, journal)
    }

    /// Notified of every change.
    pub(crate) fn changes(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }

    /// Notifies of a change outside the register.
    pub(crate) fn notify(&self) {
        self.changed.send_replace(());
    }

    /// The value of a key.
    pub(crate) fn get<T: DeserializeOwned>(&self, key: &str) -> Option<T> {
        self.state.lock().register.get(key)
    }

    /// The node that has last changed the value of a key.
    pub(crate) fn changed_by(&self, key: &str) -> Option<NodeId> {
        let state = self.state.lock();
        Some(state.register.record(key)?.node.clone())
    }

    /// The values of the keys that begin with `prefix`.
    pub(crate) fn all<T: DeserializeOwned>(&self, prefix: &str) -> Vec<(String, T)> {
        self.state.lock().register.all(prefix)
    }

    /// Sets a value on all nodes.
    pub(crate) fn set(&self, key: &str, value: &impl Serialize) {
        match serde_json::to_value(value) {
            Ok(value) => self.change(key, Some(value)),
            Err(err) => tracing::warn!(%err, key, "cannot serialize what is known about an endpoint"),
        }
    }

    /// Removes a value on all nodes.
    pub(crate) fn remove(&self, key: &str) {
        self.change(key, None);
    }

    fn change(&self, key: &str, value: Option<Value>) {
        let (record, digest) = {
            let mut state = self.state.lock();
            let known = state.register.record(key).is_some();
            if value.is_none() && !known {
                return;
            }
            let Some(record) = state.register.set(key, value, self.node.id(), Timestamp::now()) else {
                return;
            };
            (record, state.register.digest())
        };
        self.changed.send_replace(());
        if let Some(mesh) = self.node.mesh() {
            let mut parts = mesh.parts();
            parts.add(RECORDS, [record]);
            mesh.publish_parts(self, &parts.finish(None, digest));
        }
    }

    /// Waits until all changes so far are on disk.
    pub(crate) async fn stored(&self) -> Result<(), String> {
        let change = self.state.lock().register.changes();
        let mut stored = self.stored.subscribe();
        let result = stored
            .wait_for(|(last, problem)| *last >= change || problem.is_some())
            .await;
        match result.as_deref() {
            Ok((last, Some(problem))) if *last < change => Err(problem.clone()),
            _ => Ok(()),
        }
    }

    /// Sets to which endpoints this node can send. Other nodes learn of a change.
    pub(crate) fn serve(&self, served: Served) {
        let mut state = self.state.lock();
        if state.own != served {
            state.own = served;
            (state.is_announcing, state.is_used) = (true, true);
        }
    }

    /// The nodes that can send to each endpoint, this node included.
    pub(crate) fn servers(&self) -> BTreeMap<EndpointName, Vec<NodeId>> {
        let living = self.node.living();
        let state = self.state.lock();
        let others = state.others.iter();
        let others = others.filter(|(node, (epoch, _))| living.contains(&((*node).clone(), *epoch)));
        let all = std::iter::once((self.node.id(), &state.own)).chain(others.map(|(node, (_, served))| (node, served)));
        let mut servers: BTreeMap<EndpointName, Vec<NodeId>> = BTreeMap::new();
        for (node, served) in all {
            for name in served.configured.union(&served.defined) {
                servers.entry(name.clone()).or_default().push(node.clone());
            }
        }
        servers
    }

    /// The endpoints that a member of the mesh has in its configuration.
    pub(crate) fn configured(&self) -> BTreeSet<EndpointName> {
        let state = self.state.lock();
        let others = state.others.values().flat_map(|(_, served)| &served.configured);
        others.chain(&state.own.configured).cloned().collect()
    }

    /// Whether a client has defined the endpoint, or a member of the mesh has it in its configuration.
    pub(crate) fn has_endpoint(&self, name: &EndpointName) -> bool {
        let state = self.state.lock();
        let definition = state.register.record(&keys::definition(name));
        let mut served = state.others.values().map(|(_, served)| served).chain([&state.own]);
        definition.is_some_and(|record| record.value.is_some()) || served.any(|served| served.configured.contains(name))
    }

    /// All endpoints about which the nodes know something, also if these are gone.
    pub(crate) fn known(&self) -> BTreeSet<EndpointName> {
        let state = self.state.lock();
        let records = state.register.records().filter(|record| record.value.is_some());
        records
            .filter_map(|record| record.key.split('/').nth(1)?.parse().ok())
            .collect()
    }

    /// Writes changes to the disk. Ends when `stop` is cancelled, after the last one.
    pub(crate) async fn store(&self, journal: Option<Journal>, stop: &CancellationToken) {
        let Some(journal) = journal else {
            // Nothing is ever on disk, so there is nothing to wait for.
            self.stored.send_replace((u64::MAX, None));
            return;
        };
        let unstored = |all| self.state.lock().register.take_unstored(all);
        let on_written = |change, written: &io::Result<()>| match written {
            Ok(()) => drop(self.stored.send_replace((change, None))),
            Err(err) => {
                self.state.lock().register.set_unstored();
                self.stored.send_modify(|(_, problem)| *problem = Some(err.to_string()));
            }
        };
        let written = journal.keep(self.changes(), unstored, on_written, stop).await;
        // Clients are served for some seconds more, and would wait for later changes forever.
        let problem = written.map_or_else(|err| err.to_string(), |()| "the node is stopping".to_owned());
        self.stored.send_modify(|(_, last)| *last = Some(problem));
    }

    /// Exchanges the records of this node with the others. Returns only if there is no mesh.
    pub(crate) async fn agree(&self) {
        if let Some(mesh) = self.node.mesh() {
            mesh.share(self).await;
        }
    }
}

impl SharedRecords for Shared {
    const TOPIC: &'static str = "$bw:endpoints";
    const EVENT: &'static str = "endpoints_known";
    const GREETS: bool = false;
    const WAITS: bool = false;

    fn digest(&self) -> (u64, bool) {
        let state = self.state.lock();
        (state.register.digest(), state.register.is_empty())
    }

    fn add_all(&self, parts: &mut Parts) -> u64 {
        let state = self.state.lock();
        parts.add(RECORDS, state.register.records());
        state.register.digest()
    }

    fn on_part(&self, part: &mut Part, from: &Source) -> u64 {
        let serves = part.content.remove(SERVES);
        let serves: Option<Served> = serves.and_then(|serves| serde_json::from_value(serves).ok());
        let mut has_changed = serves.is_some();
        let digest = {
            let mut state = self.state.lock();
            for record in part.take::<Record>(RECORDS) {
                has_changed |= state.register.learn(record);
            }
            if let Some(serves) = serves {
                state.others.insert(from.node.clone(), (from.epoch, serves));
            }
            // A newcomer does not know the endpoints of this node.
            state.is_announcing |= part.statement == Some(Statement::Question);
            state.register.digest()
        };
        if has_changed {
            self.changed.send_replace(());
        }
        digest
    }

    fn announce(&self, parts: &mut Parts, has_newcomer: bool) {
        let known: BTreeSet<NodeId> = self.node.members().into_iter().map(|member| member.node).collect();
        let now = self.node.uptime();
        let mut state = self.state.lock();
        state.others.retain(|node, _| known.contains(node));
        let is_due = has_newcomer || now.saturating_sub(state.announced_at) >= INTERVAL;
        if std::mem::take(&mut state.is_announcing) || is_due {
            state.announced_at = now;
            parts.set(SERVES, json!(state.own));
        }
    }

    fn is_used(&self) -> bool {
        let state = self.state.lock();
        state.is_used || !state.register.is_empty()
    }

    fn seal(&self, mut draft: Draft) -> Option<Draft> {
        let ring = self.node.watch_key_ring()?;
        let sealed = seal::seal(&ring.borrow(), std::mem::take(&mut draft.payload))?;
        Some(draft.payload(ContentType::Bytes, sealed))
    }

    fn open(&self, payload: &[u8]) -> Option<Part> {
        self.state.lock().is_used = true;
        let ring = self.node.watch_key_ring()?;
        let json = seal::open(&ring.borrow(), payload)?;
        serde_json::from_slice(&json).ok()
    }
}

/// Opens the journal in a folder that only the user of the node can read, since it has secrets.
fn open_journal(node: &Node) -> io::Result<(Journal, Vec<Record>)> {
    use std::os::unix::fs::{DirBuilderExt, PermissionsExt};

    let folder = StateFolder::endpoints(node.data_dir());
    // A disk in memory has no other users.
    if node.disk().may_block() {
        std::fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&folder.path)?;
        std::fs::set_permissions(&folder.path, std::fs::Permissions::from_mode(0o700))?;
    }
    let read = |record: &[u8]| serde_json::from_slice(record).ok();
    Journal::open(node.disk().clone(), folder, "endpoints", read)
}
