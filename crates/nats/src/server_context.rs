//! State that all clients of one NATS listener share.

use std::hash::{BuildHasher, RandomState};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use bellwether::{Node, Timestamp};
use bellwether_access::Access;
use bellwether_delivery::LogThrottle;
use bellwether_lock::Mutex;
use tokio::sync::watch;

use crate::jetstream::definitions::Definitions;
use crate::jetstream::home::Described;
use crate::jetstream::reader::Positions;
use crate::jetstream::stream::Stream;
use crate::listener::NatsSettings;

/// Addresses of NATS listeners that clients can reconnect to.
pub(crate) type Urls = Arc<[String]>;

#[derive(Debug)]
pub(crate) struct ServerContext {
    pub(crate) node: Node,
    pub(crate) access: Access,
    pub(crate) settings: NatsSettings,
    pub(crate) local: SocketAddr,
    pub(crate) urls: watch::Receiver<Urls>,
    pub(crate) lost_messages: LogThrottle,
    pub(crate) slow_clients: LogThrottle,
    /// Number of names given to consumers.
    names: AtomicU64,
    random: RandomState,
    definitions: Mutex<Definitions>,
    /// Notified when they have changed.
    definitions_changed: watch::Sender<()>,
    /// The positions at which consumers that only read have ended.
    pub(crate) positions: Positions,
    pub(crate) described: Described,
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
            definitions: Mutex::new(Definitions::new(node.id().clone())),
            definitions_changed: watch::Sender::new(()),
            positions: Positions::default(),
            described: Described::default(),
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
    pub(crate) fn definitions(&self) -> MutexGuard<'_, Definitions> {
        self.definitions.lock()
    }

    /// Changes the streams and consumers, on all nodes.
    pub(crate) fn change_definitions<T>(&self, change: impl FnOnce(&mut Definitions) -> T) -> T {
        let result = change(&mut self.definitions());
        self.definitions_changed.send_replace(());
        result
    }

    /// Notified of every change of the streams and consumers.
    pub(crate) fn definition_changes(&self) -> watch::Receiver<()> {
        self.definitions_changed.subscribe()
    }

    /// Deletes a consumer that is a work group.
    pub(crate) fn delete_consumer(&self, stream: &Stream, name: &str) {
        if let Ok(group) = stream.group(name) {
            self.node.delete_group(&group);
        }
        self.change_definitions(|definitions| definitions.delete_consumer(stream.name(), name, Timestamp::now()));
    }

    /// Monotonic time.
    pub(crate) fn now(&self) -> Duration {
        self.node.uptime()
    }
}
