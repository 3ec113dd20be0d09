//! The state of endpoints that all nodes share: the register of this node, its file, and the messages to other nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bellwether::messages::{ContentType, Epoch, Source};
use bellwether::{Draft, Node, NodeId};
use bellwether_mesh::records::agreement::{INTERVAL, Part, Parts, SharedRecords, Statement, Summary};
use bellwether_mesh::records::listing::Listing;
use bellwether_mesh::records::register::{Record, Register};
use bellwether_mesh::{RegisterState, StoredRegister};
use bellwether_message::ZoneName;
use bellwether_message::views::report::AlertFilter;
use bellwether_store::states::StateFolder;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::rules::health::Health;
use crate::rules::heartbeat::Beat;
use crate::rules::{EndpointName, turn};
use crate::{keys, seal};

/// Name of the endpoints to which a node can send. Left out if they are as before.
const SERVES: &str = "serves";

#[derive(Debug)]
pub(crate) struct Shared {
    node: Node,
    state: Arc<StoredRegister<State>>,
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
    /// Whether the node stops. It then announces no endpoints, so that other nodes send to them.
    has_withdrawn: bool,
    /// Whether any node has had endpoints. Until then, this node publishes nothing.
    is_used: bool,
    /// How often records of other nodes have changed the register.
    learned: u64,
}

/// The endpoints to which a node can send.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Served {
    /// Endpoints of its configuration.
    pub(crate) configured: BTreeSet<EndpointName>,
    /// Endpoints that clients have defined.
    pub(crate) defined: BTreeSet<EndpointName>,
    /// What the on-call services of its configuration take. `None` from a node that has withdrawn. Release 0.9.0 chooses
    /// another sender if a node with endpoints leaves this out.
    pub(crate) filters: Option<BTreeMap<EndpointName, AlertFilter>>,
    /// On-call services that fail, and to which the node has just had a connection.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) reached: BTreeSet<EndpointName>,
    /// On-call services to which the node would send nothing, since it does not collect alerts.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) without_alerts: BTreeSet<EndpointName>,
    /// On-call services that have lately called a notice of the node invalid.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) refused: BTreeSet<EndpointName>,
    /// True unless the node has withdrawn. Only release 0.9.0 reads it: it drops the record of a waiting page whose sender says false.
    pub(crate) judges_pages: bool,
    /// The zones that the node does not reach, and whose messages it so cannot send to a webhook.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) unreached_zones: BTreeSet<ZoneName>,
    /// `None` from a node without an on-call service, or that has not checked its paging yet.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) heartbeat: Option<Beat>,
}

impl Shared {
    /// Reads the earlier state from the data directory.
    pub(crate) fn open(node: &Node) -> Self {
        let folder = StateFolder::endpoints(node.data_dir());
        let state = StoredRegister::new(State::default(), node.internals().disk().clone(), folder.clone());
        if let Err(err) = create_private_folder(node, &folder).and_then(|()| state.load()) {
            tracing::warn!(%err, "endpoints cannot be kept on disk: this node knows them only while it runs");
        }
        let node = node.clone();
        Self { node, state }
    }

    /// Notified when the register has changed, or which nodes serve which endpoints.
    pub(crate) fn changes(&self) -> watch::Receiver<()> {
        self.state.changes()
    }

    /// Notifies of a change outside the register.
    pub(crate) fn notify(&self) {
        self.state.notify();
    }

    /// Rises when other nodes have changed records about endpoints.
    pub(crate) fn learned(&self) -> u64 {
        self.state.read().learned
    }

    /// The value of a key.
    pub(crate) fn get<T: DeserializeOwned>(&self, key: &str) -> Option<T> {
        self.state.read().register.get(key)
    }

    /// The node that has last changed the value of a key.
    pub(crate) fn changed_by(&self, key: &str) -> Option<NodeId> {
        let state = self.state.read();
        Some(state.register.record(key)?.node.clone())
    }

    /// Rises with each change of the value of a key, and with its removal.
    pub(crate) fn version(&self, key: &str) -> Option<u64> {
        Some(self.state.read().register.record(key)?.version)
    }

    /// The values of the keys that begin with `prefix`.
    pub(crate) fn all<T: DeserializeOwned>(&self, prefix: &str) -> Vec<(String, T)> {
        self.state.read().register.all(prefix)
    }

    /// Sets a value on all nodes.
    pub(crate) fn set(&self, key: &str, value: &impl Serialize) {
        match serde_json::to_value(value) {
            Ok(value) => self.change([(key.to_owned(), Some(value))]),
            Err(err) => tracing::warn!(%err, key, "cannot serialize what is known about an endpoint"),
        }
    }

    /// Removes a value on all nodes.
    pub(crate) fn remove(&self, key: &str) {
        self.change([(key.to_owned(), None)]);
    }

    /// Sets or removes several values on all nodes, by one message.
    pub(crate) fn change(&self, values: impl IntoIterator<Item = (String, Option<Value>)>) {
        let (own, now) = (self.node.id(), self.node.internals().timestamp());
        let set = |(key, value): (String, _)| self.state.write().register.set(&key, value, own, now);
        let records: Vec<Record> = values.into_iter().filter_map(set).collect();
        if records.is_empty() {
            return;
        }
        self.state.notify();
        if let Some(mesh) = self.node.internals().mesh() {
            mesh.publish_changed(self, State::LIST, records);
        }
    }

    /// Waits until all changes so far are on disk.
    pub(crate) async fn stored(&self) -> Result<(), String> {
        self.state.stored().await
    }

    /// Sets to which endpoints this node can send. Other nodes learn of a change.
    pub(crate) fn serve(&self, served: Served) {
        let mut state = self.state.write();
        if state.own != served {
            state.is_used |= !served.configured.is_empty() || !served.defined.is_empty();
            (state.own, state.is_announcing) = (served, true);
        }
    }

    /// Tells the other nodes at once not to count on this node, which stops. It may stay a member for minutes.
    pub(crate) fn withdraw(&self) {
        let is_news = {
            let mut state = self.state.write();
            !std::mem::replace(&mut state.has_withdrawn, true) && state.is_used
        };
        if let Some(mesh) = self.node.internals().mesh().filter(|_| is_news) {
            let mut parts = mesh.parts();
            parts.set(SERVES, json!(Served::default()));
            mesh.publish_parts(self, &parts.finish());
        }
        self.notify();
    }

    /// The nodes that can send to each endpoint, this node included.
    pub(crate) fn servers(&self) -> BTreeMap<EndpointName, Vec<NodeId>> {
        let living = self
            .node
            .internals()
            .mesh()
            .map(|mesh| mesh.living())
            .unwrap_or_default();
        let state = self.state.read();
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

    /// The other living nodes that can send to an on-call service, with what they say about their heartbeats.
    pub(crate) fn heartbeats(&self) -> Vec<(NodeId, Option<Beat>)> {
        let living = self
            .node
            .internals()
            .mesh()
            .map(|mesh| mesh.living())
            .unwrap_or_default();
        let state = self.state.read();
        let is_on_call = |name: &EndpointName| state.register.get::<Value>(&keys::on_call(name)).is_some();
        let others = state.others.iter().filter(|(node, (epoch, served))| {
            (served.heartbeat.is_some() || served.configured.union(&served.defined).any(is_on_call))
                && living.contains(&((*node).clone(), *epoch))
        });
        Vec::from_iter(others.map(|(node, (_, served))| (node.clone(), served.heartbeat.clone())))
    }

    /// What an on-call service takes that another member has in its configuration.
    pub(crate) fn filter_elsewhere(&self, name: &EndpointName) -> Option<AlertFilter> {
        let state = self.state.read();
        state
            .others
            .values()
            .find_map(|(_, served)| served.filters.as_ref()?.get(name).cloned())
    }

    /// The node that sends to an endpoint, of its [servers](Self::servers). While no sender is named, turns choose it.
    pub(crate) fn sender(&self, name: &EndpointName, servers: &[NodeId]) -> Option<NodeId> {
        match self.get::<NodeId>(&keys::sender(name)) {
            Some(named) => turn::named_or_first(name.as_str(), servers, &named).cloned(),
            None => {
                let health: Health = self.get(&keys::health(name)).unwrap_or_default();
                turn::sender(name.as_str(), servers, health.turn).cloned()
            }
        }
    }

    /// Whether this node sends to a webhook for a zone that some of its `servers` do not reach. The work group of the webhook
    /// hands each message to only one of several senders.
    pub(crate) fn sends_for_a_zone(&self, name: &EndpointName, servers: &[NodeId]) -> bool {
        let (own, mut unreached) = (self.node.id(), BTreeSet::<ZoneName>::new());
        for (_, served) in self.state.read().others.values() {
            unreached.extend(served.unreached_zones.iter().cloned());
        }
        unreached.retain(|zone| self.node.internals().mesh().is_some_and(|mesh| mesh.is_zone_up(zone)));
        unreached.iter().any(|zone| {
            let reaches = |node: &NodeId| self.announces(node, |served| !served.unreached_zones.contains(zone));
            let able = Vec::from_iter(servers.iter().filter(|node| reaches(node)).cloned());
            self.sender(name, &able).as_ref() == Some(own)
        })
    }

    /// Whether `holds` accepts what a node, which may be this node, has announced last.
    pub(crate) fn announces(&self, node: &NodeId, holds: impl Fn(&Served) -> bool) -> bool {
        let state = self.state.read();
        match node == self.node.id() {
            true => holds(&state.own),
            false => state.others.get(node).is_some_and(|(_, served)| holds(served)),
        }
    }

    /// The endpoints that a member of the mesh has in its configuration.
    pub(crate) fn configured(&self) -> BTreeSet<EndpointName> {
        let state = self.state.read();
        let others = state.others.values().flat_map(|(_, served)| &served.configured);
        others.chain(&state.own.configured).cloned().collect()
    }

    /// Whether a client has defined the endpoint, or a member of the mesh has it in its configuration.
    pub(crate) fn has_endpoint(&self, name: &EndpointName) -> bool {
        let state = self.state.read();
        let definition = state.register.record(&keys::definition(name));
        let mut served = state.others.values().map(|(_, served)| served).chain([&state.own]);
        definition.is_some_and(|record| record.value.is_some()) || served.any(|served| served.configured.contains(name))
    }

    /// All endpoints about which the nodes know something, also if these are gone.
    pub(crate) fn known(&self) -> BTreeSet<EndpointName> {
        let state = self.state.read();
        let records = state.register.records().filter(|record| record.value.is_some());
        records
            .filter_map(|record| record.key.split('/').nth(1)?.parse().ok())
            .collect()
    }

    /// Writes changes to the disk. Ends when `stop` is cancelled, after the last one.
    pub(crate) async fn store(&self, stop: &CancellationToken) {
        self.state.keep_stored(stop).await;
    }

    /// Exchanges the records of this node with the others. Returns only if there is no mesh.
    pub(crate) async fn agree(&self) {
        if let Some(mesh) = self.node.internals().mesh() {
            mesh.share(self).await;
        }
    }
}

impl SharedRecords for Shared {
    const TOPIC: &'static str = "$bw:endpoints";
    const EVENT: &'static str = "endpoints_known";
    const GREETS: bool = false;

    fn summary(&self) -> Summary {
        self.state.summary()
    }

    fn list(&self, listing: &mut Listing<'_>) {
        self.state.list(listing);
    }

    fn learn_part(&self, part: &mut Part) {
        let has_changed = self.state.write().learn(part.take(State::LIST));
        if has_changed {
            self.state.notify();
        }
    }

    fn on_message(&self, part: &mut Part, from: &Source) {
        let serves = part.content.remove(SERVES);
        let serves: Option<Served> = serves.and_then(|serves| serde_json::from_value(serves).ok());
        self.learn_part(part);
        // A newcomer does not know the endpoints of this node.
        self.state.write().is_announcing |= part.statement == Some(Statement::Question);
        if let Some(serves) = serves {
            self.state
                .write()
                .others
                .insert(from.node.clone(), (from.epoch, serves));
            self.state.notify();
        }
    }

    fn announce(&self, parts: &mut Parts, has_newcomer: bool) {
        let known: BTreeSet<NodeId> = self.node.members().into_iter().map(|member| member.node).collect();
        let now = self.node.uptime();
        let mut state = self.state.write();
        state.others.retain(|node, _| known.contains(node));
        let is_due = has_newcomer || now.saturating_sub(state.announced_at) >= INTERVAL;
        if (std::mem::take(&mut state.is_announcing) || is_due) && !state.has_withdrawn {
            state.announced_at = now;
            parts.set(SERVES, json!(state.own));
        }
    }

    fn is_used(&self) -> bool {
        let state = self.state.read();
        state.is_used || !state.register.is_empty()
    }

    fn seal(&self, mut draft: Draft) -> Option<Draft> {
        let ring = self.node.internals().watch_key_ring()?;
        let sealed = seal::seal(&ring.borrow(), std::mem::take(&mut draft.payload))?;
        Some(draft.payload(ContentType::Bytes, sealed))
    }

    fn open(&self, payload: &[u8]) -> Option<Part> {
        self.state.write().is_used = true;
        let ring = self.node.internals().watch_key_ring()?;
        let json = seal::open(&ring.borrow(), payload)?;
        serde_json::from_slice(&json).ok()
    }
}

impl RegisterState for State {
    const JOURNAL: &'static str = "endpoints";
    const LIST: &'static str = "records";

    fn register(&self) -> &Register {
        &self.register
    }

    fn register_mut(&mut self) -> &mut Register {
        &mut self.register
    }

    fn learn(&mut self, records: Vec<Record>) -> bool {
        let is_of_endpoints = records.iter().any(|record| {
            ![keys::FIRING, keys::TOLD, keys::WAITING]
                .iter()
                .any(|prefix| record.key.starts_with(prefix))
        });
        let is_new = self.register.learn_all(records);
        self.learned += u64::from(is_new && is_of_endpoints);
        is_new
    }
}

/// Creates a folder that only the user of the node can read, since the journal has secrets.
fn create_private_folder(node: &Node, folder: &StateFolder) -> io::Result<()> {
    use std::os::unix::fs::{DirBuilderExt, PermissionsExt};

    // A disk in memory has no other users.
    if node.internals().disk().may_block() {
        std::fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&folder.path)?;
        std::fs::set_permissions(&folder.path, std::fs::Permissions::from_mode(0o700))?;
    }
    Ok(())
}
