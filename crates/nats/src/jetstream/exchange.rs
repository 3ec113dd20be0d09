//! Shares the [definitions](super::definitions) of streams and consumers with other nodes, and keeps them on disk.
//! While no client uses JetStream, nothing is published.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bellwether::{Node, NodeId, Timestamp};
use bellwether_mesh::records::agreement::{Part, Parts, SharedRecords, Summary, TICK};
use bellwether_mesh::records::listing::Listing;
use bellwether_mesh::{RegisterState, StoredRegister};
use bellwether_store::states::StateFolder;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::jetstream::advisories::advise_max_deliveries;
use crate::jetstream::definitions::{Consumer, Definitions};
use crate::jetstream::view::keep_on_disk;
use crate::server_context::ServerContext;

/// The definitions of a node, as it shares them.
struct Shared<'a>(&'a StoredRegister<Definitions>);

/// Creates the definitions of a node, which are empty until they are loaded.
pub(crate) fn new_register(node: &Node) -> Arc<StoredRegister<Definitions>> {
    let folder = StateFolder::nats(node.data_dir(), node.id());
    StoredRegister::new(
        Definitions::new(node.id().clone()),
        node.internals().disk().clone(),
        folder,
    )
}

/// Reads the definitions that earlier epochs of the node have stored.
pub(crate) fn load(server: &ServerContext) {
    match server.definitions.load() {
        // Each start writes a new file, which also replaces a damaged file.
        Ok(()) => server.definitions.write().register.set_unstored(),
        Err(err) => {
            tracing::warn!(%err, "streams and consumers of NATS clients cannot be kept on disk: after a restart of all nodes they are gone");
        }
    }
}

/// Keeps the definitions of a listener, and acts on them, until `stop` is cancelled.
pub(crate) async fn run(server: &ServerContext, stop: &CancellationToken) {
    tokio::join!(
        share_and_store(&server.node, &server.definitions, stop),
        stop.run_until_cancelled(delete_unused(server)),
        stop.run_until_cancelled(keep_on_disk(server)),
        stop.run_until_cancelled(advise_max_deliveries(server)),
    );
}

/// Keeps the definitions the same as on other nodes, and on disk, until `stop` is cancelled.
pub(super) async fn share_and_store(
    node: &Node,
    definitions: &Arc<StoredRegister<Definitions>>,
    stop: &CancellationToken,
) {
    let sharing = async {
        // A node without a secret has no mesh.
        if let Some(mesh) = node.internals().mesh() {
            mesh.share(&Shared(definitions)).await;
        }
    };
    tokio::join!(stop.run_until_cancelled(sharing), definitions.keep_stored(stop));
}

impl SharedRecords for Shared<'_> {
    const TOPIC: &'static str = "$bw:nats_streams";
    const EVENT: &'static str = "nats_streams_known";

    fn summary(&self) -> Summary {
        self.0.summary()
    }

    fn list(&self, listing: &mut Listing<'_>) {
        self.0.list(listing);
    }

    fn learn_part(&self, part: &mut Part) {
        self.0.write().learn(part.take(Definitions::LIST));
        self.0.notify();
    }

    async fn changed(&self, mut parts: Parts) -> Vec<Part> {
        let mut changes = self.0.changes();
        loop {
            let unsent = self.0.write().take_unsent();
            if !unsent.is_empty() {
                parts.add(Definitions::LIST, unsent);
                return parts.finish();
            }
            // Cannot fail: the sender is in `self`.
            let _ = changes.changed().await;
        }
    }
}

/// Deletes the consumers that are not durable once they have had no workers for their time. The node on which one was
/// created does that, or any other while that node is gone.
async fn delete_unused(server: &ServerContext) {
    let node = &server.node;
    let mut unused: BTreeMap<(String, String), Instant> = BTreeMap::new();
    let mut ticks = node.internals().interval(TICK);
    loop {
        ticks.tick().await;
        server.readers.delete_unused(server.now());
        let members = possible_users(server);
        let is_own = |creator: &NodeId| creator == node.id() || !members.contains(creator);
        let temporary = server.definitions().temporary(is_own);
        let mut still_unused = BTreeMap::new();
        for consumer in temporary {
            if is_used(server, &consumer, &members).await {
                continue;
            }
            let now = Instant::now();
            let key = (consumer.stream.clone(), consumer.name.clone());
            let since = unused.get(&key).copied().unwrap_or(now);
            let limit = consumer.config.inactive_after().unwrap_or(Duration::MAX);
            if now.duration_since(since) < limit {
                still_unused.insert(key, since);
                continue;
            }
            tracing::debug!(stream = %key.0, consumer = %key.1, "deleted an unused NATS consumer");
            match server.stream(&key.0) {
                Ok(stream) => server.delete_consumer(&stream, &key.1, server.node.id().as_str()),
                // Its group has gone with it.
                Err(_) => {
                    server.change_definitions(|known| known.delete_consumer(&key.0, &key.1, Timestamp::now()));
                }
            }
        }
        unused = still_unused;
    }
}

/// The other members at which a consumer may be in use. Members that are away do not count while this node reaches a
/// majority. Otherwise it may be the one that is cut off.
fn possible_users(server: &ServerContext) -> BTreeSet<NodeId> {
    let Some(mesh) = server.node.internals().mesh() else {
        return BTreeSet::new();
    };
    let (away, mut present): (BTreeSet<_>, BTreeSet<_>) =
        mesh.others().into_iter().partition(|node| mesh.is_away(node));
    if away.len() > present.len() {
        present.extend(away);
    }
    present
}

/// Whether a consumer has workers, or messages that they have not answered yet. It may have some if one of the `members` does
/// not answer.
async fn is_used(server: &ServerContext, consumer: &Consumer, members: &BTreeSet<NodeId>) -> bool {
    let stream = server.stream(&consumer.stream);
    let Ok(group) = stream.and_then(|stream| stream.group(&consumer.name)) else {
        return false;
    };
    let metrics = server.node.mesh_group_figures(&group).await;
    let may_use = |node: &NodeId| members.contains(node) || node == server.node.id();
    metrics.is_ok_and(|(metrics, missing)| {
        metrics.workers > 0 || metrics.unacknowledged > 0 || missing.iter().any(may_use)
    })
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use bellwether::work::{Answer, GroupName, GroupSettings};
    use bellwether::{Draft, Instance, Pattern, Timestamp, Topic};
    use bellwether_access::Access;
    use tokio::sync::watch;

    use super::*;
    use crate::jetstream::config::ConsumerConfig;
    use crate::jetstream::view::config::ViewConfig;
    use crate::listener::NatsSettings;

    async fn server(data_dir: &Path) -> ServerContext {
        let builder = Node::builder(NodeId::new("a").unwrap()).data_dir(data_dir);
        let node = builder.start().await.unwrap();
        let address = "127.0.0.1:4222".parse().unwrap();
        let (_, urls) = watch::channel(Arc::default());
        ServerContext::new(node, Access::open(), NatsSettings::new(address), address, urls)
    }

    #[tokio::test]
    async fn what_clients_have_created_is_there_after_a_restart() {
        let directory = tempfile::tempdir().unwrap();
        let server = server(directory.path()).await;
        load(&server);
        let request = serde_json::from_str(r#"{"name": "ORDERS"}"#).unwrap();
        let (config, instance) = ViewConfig::read(request).unwrap();
        let created =
            server.change_definitions(|definitions| definitions.set_view(config, instance, false, Timestamp::now()));
        assert_eq!(created, Ok(true));
        let stop = CancellationToken::new();
        stop.cancel();
        run(&server, &stop).await;
        server.node.shutdown().await;
        let again = self::server(directory.path()).await;
        assert!(again.definitions().view("ORDERS").is_err());
        load(&again);
        let stream = |server: &ServerContext| server.definitions().view("ORDERS");
        assert_eq!(stream(&again), stream(&server));
    }

    #[tokio::test]
    async fn a_consumer_is_in_use_until_its_messages_are_answered() {
        let directory = tempfile::tempdir().unwrap();
        let server = server(directory.path()).await;
        let (node, group) = (&server.node, GroupName::new("billing").unwrap());
        let consumer = Consumer {
            stream: "EVENTS".to_owned(),
            name: group.to_string(),
            config: ConsumerConfig::default(),
            created: Timestamp::now(),
            owner: None,
        };
        let settings = GroupSettings::new(Instance::Events, [Pattern::new("orders").unwrap()]);
        node.set_group(&group, settings).unwrap();
        assert!(!is_used(&server, &consumer, &BTreeSet::new()).await);
        let order = Draft::new(Topic::new("orders").unwrap(), "new");
        node.publish(Instance::Events, &order).unwrap();
        let mut worker = node.work(&group).unwrap();
        let job = worker.next().await.unwrap().detach();
        drop(worker);
        assert!(is_used(&server, &consumer, &BTreeSet::new()).await);
        node.answer_job(&group, &job, Answer::Done).await.unwrap();
        assert!(!is_used(&server, &consumer, &BTreeSet::new()).await);
    }
}
