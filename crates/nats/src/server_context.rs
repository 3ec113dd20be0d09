//! State that all clients of one NATS listener share.

use std::hash::{BuildHasher, RandomState};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, RwLockReadGuard};
use std::time::Duration;

use bellwether::audit::Change;
use bellwether::{Node, Timestamp};
use bellwether_access::Access;
use bellwether_delivery::LogThrottle;
use bellwether_mesh::StoredRegister;
use serde_json::{Value, json};
use tokio::sync::watch;

use crate::jetstream::advisories::DeliveriesWatched;
use crate::jetstream::awaited::Awaited;
use crate::jetstream::definitions::Definitions;
use crate::jetstream::exchange;
use crate::jetstream::home::HomeCache;
use crate::jetstream::readers::Readers;
use crate::jetstream::stream::Stream;
use crate::jetstream::view::reader::Positions;
use crate::listener::NatsSettings;
use crate::subject::Naming;

/// Type of a consumer on `audit`.
pub(crate) const WORK_GROUP: &str = "work_group";

/// Addresses of NATS listeners that clients can reconnect to.
pub(crate) type Urls = Arc<[String]>;

#[derive(Debug)]
pub(crate) struct ServerContext {
    pub(crate) node: Node,
    pub(crate) access: Access,
    pub(crate) settings: NatsSettings,
    pub(crate) naming: Naming,
    pub(crate) local: SocketAddr,
    pub(crate) urls: watch::Receiver<Urls>,
    pub(crate) lost_messages: LogThrottle,
    pub(crate) slow_clients: LogThrottle,
    /// Number of names given to consumers.
    names: AtomicU64,
    random: RandomState,
    pub(crate) definitions: Arc<StoredRegister<Definitions>>,
    pub(crate) readers: Readers,
    pub(crate) awaited: Awaited,
    pub(crate) deliveries_watched: DeliveriesWatched,
    /// The positions at which readers of views have ended.
    pub(crate) positions: Positions,
    pub(crate) home_cache: HomeCache,
}

impl ServerContext {
    pub(crate) fn new(
        node: Node,
        access: Access,
        settings: NatsSettings,
        local: SocketAddr,
        urls: watch::Receiver<Urls>,
    ) -> Self {
        Self {
            names: AtomicU64::new(0),
            random: RandomState::default(),
            definitions: exchange::new_register(&node),
            naming: match settings.own_subjects {
                true => Naming::Own,
                false => Naming::Instances,
            },
            readers: Readers::default(),
            awaited: Awaited::default(),
            deliveries_watched: DeliveriesWatched::default(),
            positions: Positions::default(),
            home_cache: HomeCache::default(),
            node,
            access,
            settings,
            local,
            urls,
            lost_messages: LogThrottle::default(),
            slow_clients: LogThrottle::default(),
        }
    }

    /// A name that no consumer has.
    pub(crate) fn unique_name(&self) -> String {
        let count = self.names.fetch_add(1, Ordering::Relaxed);
        // The state is random for each start.
        format!("{:016x}", self.random.hash_one(count))
    }

    /// The streams and consumers of NATS clients.
    pub(crate) fn definitions(&self) -> RwLockReadGuard<'_, Definitions> {
        self.definitions.read()
    }

    /// Changes the streams and consumers, on all nodes.
    pub(crate) fn change_definitions<T>(&self, change: impl FnOnce(&mut Definitions) -> T) -> T {
        let result = change(&mut self.definitions.write());
        self.definitions.notify();
        result
    }

    /// Deletes a consumer that is a work group. `by` is the name of the client, or of this node.
    pub(crate) fn delete_consumer(&self, stream: &Stream, name: &str, by: &str) {
        let before = self.consumer_settings(stream, name);
        if let Ok(group) = stream.group(name) {
            self.node.delete_group(&group);
        }
        self.change_definitions(|definitions| definitions.delete_consumer(stream.name(), name, Timestamp::now()));
        if let Some(change) = self.change_of_consumer(stream, name, &before) {
            self.node.internals().audit(by, change);
        }
    }

    /// The settings of a consumer's work group, and as `consumer` its configuration; `null` if there is no such consumer.
    pub(crate) fn consumer_settings(&self, stream: &Stream, name: &str) -> Value {
        let config = self
            .definitions()
            .consumer(stream.name(), name)
            .map(|known| json!(known.config));
        let settings = stream.group(name).ok().and_then(|group| self.node.group(&group));
        let mut fields = json!(settings);
        if let (Value::Object(fields), Some(config)) = (&mut fields, config) {
            fields.insert("consumer".to_owned(), config);
        }
        fields
    }

    /// How a consumer has changed since it had the [settings](Self::consumer_settings) `before`, for `audit`. `None` if it
    /// has not: programs create their consumers at each start.
    pub(crate) fn change_of_consumer(&self, stream: &Stream, name: &str, before: &Value) -> Option<Change> {
        let (group, after) = (stream.group(name).ok()?, self.consumer_settings(stream, name));
        let change = (*before != after).then(|| Change::between(WORK_GROUP, group.as_str(), before, &after))?;
        Some(change.details(json!({"stream": stream.name(), "consumer": name})))
    }

    /// Monotonic time.
    pub(crate) fn now(&self) -> Duration {
        self.node.uptime()
    }
}
