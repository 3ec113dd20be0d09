//! Configuring and starting a node from code, without a configuration file or environment variables.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bellwether_broker::InstanceSettings;
use bellwether_broker::Storage;
use bellwether_config::{Config, ConfigError, IntegrationSettings, Secrets};
use bellwether_message::{Instance, NodeId};
use bellwether_store::{Disk, OsDisk};

use crate::host::Host;
use crate::messaging::spans::Spans;
use crate::node::{Node, StartError};

/// Configures a node; [`start`](Self::start) starts it.
///
/// By default the node [chooses its address](Self::listen), has no cluster secret (and so serves only this process) and
/// keeps its epoch in the user's state directory.
#[derive(Debug, Clone)]
#[must_use = "nothing runs until `start` is called"]
pub struct NodeBuilder {
    config: Config,
    host: Host,
    disk: Arc<dyn Disk>,
    #[cfg(feature = "otel")]
    tracer: Option<Arc<opentelemetry::global::BoxedTracer>>,
}

/// # Test a program
impl Node {
    /// Starts a node for a test: it has no mesh and no sockets, and keeps its messages in memory. Any number of them run side by side.
    /// The files of its streams are in a temporary folder, which is deleted when the node stops, or is dropped with its runtime.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let bus = bellwether::Node::in_memory().await?.bus();
    /// let mut orders = bus.subscribe::<u32>("orders:*").await?;
    /// bus.publish("orders:new", &7).await?;
    /// assert_eq!(orders.next().await.transpose()?.map(|order| order.payload), Some(7));
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`StartError::Storage`] if there is no folder for temporary files.
    pub async fn in_memory() -> Result<Self, StartError> {
        let folder = tempfile::tempdir().map_err(|source| StartError::Storage {
            instance: Instance::Events,
            folder: std::env::temp_dir(),
            source,
        })?;
        let mut builder = Self::builder(NodeId::from_host_name("test")).data_dir(folder.path());
        for instance in Instance::ALL {
            builder = builder.instance(instance, |settings| settings.storage = Storage::Memory);
        }
        let node = builder.start().await?;
        node.delete_at_stop(folder);
        Ok(node)
    }
}

impl NodeBuilder {
    pub(crate) fn new(name: NodeId) -> Self {
        let mut config = Config::new(name);
        config.listen = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        config.set_default_listen(Some(config.listen));
        Self {
            config,
            host: Host::default(),
            disk: Arc::new(OsDisk),
            #[cfg(feature = "otel")]
            tracer: None,
        }
    }

    /// Sets the name of the cluster; nodes of different clusters never link. Default `bellwether`.
    pub fn cluster(mut self, cluster: impl Into<String>) -> Self {
        self.config.cluster = cluster.into();
        self
    }

    /// Sets the zone of the node, for a mesh over several sites. Default: none.
    pub fn zone(mut self, zone: impl Into<String>) -> Self {
        self.config.zone = Some(zone.into());
        self
    }

    /// Sets the cluster secrets, each at least 32 bytes. The first signs messages, all verify them; more than one is
    /// needed only while a secret is being replaced.
    ///
    /// # Errors
    /// [`ConfigError`] if a secret is too short or repeats a single byte.
    #[expect(clippy::result_large_err, reason = "called once, before the node starts")]
    pub fn secrets<S: AsRef<[u8]>>(mut self, secrets: impl IntoIterator<Item = S>) -> Result<Self, ConfigError> {
        self.config.secrets = Secrets::new(secrets.into_iter().map(|secret| secret.as_ref().to_vec()))?;
        Ok(self)
    }

    /// Reads the cluster secrets from a key file, as the setting `secret_file` does.
    ///
    /// # Errors
    /// [`ConfigError`] if the file cannot be read, has no valid secret, or can be read by everybody.
    #[expect(clippy::result_large_err, reason = "called once, before the node starts")]
    pub fn secret_file(mut self, file: impl AsRef<Path>) -> Result<Self, ConfigError> {
        self.config.secrets = Secrets::read(file.as_ref())?;
        Ok(self)
    }

    /// Gives the node a tag, such as `role` with the value `web`, by which others select it.
    pub fn tag(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.config.integration.tags.insert(name.into(), value.into());
        self
    }

    /// Sets the UDP address on which to listen for other nodes. Port 0 takes a free port. Default: a free port of
    /// the private address from which the host reaches the seeds; without a seed on another host, `127.0.0.1:0`.
    pub fn listen(mut self, listen: SocketAddr) -> Self {
        self.config.listen = listen;
        self.config.set_default_listen(None);
        self
    }

    /// Sets the address that other nodes dial, where it differs from the one this node listens on.
    pub fn advertise(mut self, advertise: SocketAddr) -> Self {
        self.config.advertise = Some(advertise);
        self
    }

    /// Adds an address, `host` or `host:port`, at which the first member may be found. May be called several times.
    pub fn seed(mut self, seed: impl Into<String>) -> Self {
        self.config.seeds.push(seed.into());
        self
    }

    /// Sets the directory in which the node keeps its epoch. Default: one per node id in the user's state directory.
    pub fn data_dir(mut self, directory: impl Into<PathBuf>) -> Self {
        self.config.data_dir = Some(directory.into());
        self
    }

    /// Sets how often the node gossips: 50 ms to 10 s, default 200 ms.
    pub fn gossip_interval(mut self, interval: Duration) -> Self {
        self.config.gossip_interval = interval;
        self
    }

    /// Sets whether the node takes part in electing the homes of streams with two or more copies. Its data directory has
    /// to outlast it. Default: no.
    pub fn stream_votes(mut self, votes: bool) -> Self {
        self.config.stream_votes = votes;
        self
    }

    /// Sets whether the node comes and goes without notice, like the program of a short job. It then gets no streams, copies
    /// or votes, and its stop or loss raises no alert. Default: no.
    pub fn ephemeral(mut self, is_ephemeral: bool) -> Self {
        self.config.is_ephemeral = is_ephemeral;
        self
    }

    /// Sets whether the node also listens on TCP, and carries the links of nodes that cannot reach each other over UDP.
    /// Default: no.
    pub fn carry(mut self, carries: bool) -> Self {
        self.config.carries = carries;
        self
    }

    /// Sets what fails together with the node, such as its availability zone or rack. Default: nothing.
    pub fn domain(mut self, domain: impl Into<String>) -> Self {
        self.config.domain = Some(domain.into());
        self
    }

    /// Sets how long [`Node::shutdown`] may wait for peers to confirm. Default 10 s.
    pub fn drain_timeout(mut self, timeout: Duration) -> Self {
        self.config.drain_timeout = timeout;
        self
    }

    /// Sets how much longer [`Node::shutdown`] may take while a stream that needs the node is copied to another node.
    /// Default 30 s.
    pub fn copy_timeout(mut self, timeout: Duration) -> Self {
        self.config.copy_timeout = timeout;
        self
    }

    /// Changes the limits of one instance.
    #[expect(clippy::indexing_slicing, reason = "one place per instance, indexed by the instance")]
    pub fn instance(mut self, instance: Instance, change: impl FnOnce(&mut InstanceSettings)) -> Self {
        change(&mut self.config.instances[instance.index()]);
        self
    }

    /// Changes what the node publishes about itself. Default: nothing.
    pub fn integration(mut self, change: impl FnOnce(&mut IntegrationSettings)) -> Self {
        change(&mut self.config.integration);
        self
    }

    /// Keeps up to `bytes` of history, as the program does, for simulations.
    #[doc(hidden)]
    pub fn history(mut self, bytes: u64) -> Self {
        (self.config.keeps_history, self.config.history_bytes) = (true, bytes);
        self
    }

    /// Replaces the sockets and the wall clock, for simulations.
    pub fn host(mut self, host: Host) -> Self {
        self.host = host;
        self
    }

    /// Replaces the disk that has the messages of instances on disk, for simulations.
    pub fn disk(mut self, disk: Arc<dyn Disk>) -> Self {
        self.disk = disk;
        self
    }

    /// Sets the tracer that records the node's spans. Default: the global tracer provider as it is set when the node
    /// starts.
    #[cfg(feature = "otel")]
    pub fn tracer(mut self, tracer: opentelemetry::global::BoxedTracer) -> Self {
        self.tracer = Some(Arc::new(tracer));
        self
    }

    /// Starts the node on the current tokio runtime.
    ///
    /// # Errors
    /// [`StartError`]; no task or socket is left behind.
    pub async fn start(self) -> Result<Node, StartError> {
        #[cfg(feature = "otel")]
        let spans = match self.tracer {
            Some(tracer) => Spans::new(tracer, &self.config.name),
            None => Spans::global(&self.config.name),
        };
        #[cfg(not(feature = "otel"))]
        let spans = Spans::global(&self.config.name);
        Node::start_on(self.config, (self.host, self.disk), spans, None).await
    }
}
