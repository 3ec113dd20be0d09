//! The configuration of a node: the settings as given ([`Layer`]) and as resolved ([`Config`]).
//!
//! Three layers, a TOML file, environment variables and command line flags, are merged and resolved once. Flags
//! override variables, and variables override the file. An invalid setting is a [`ConfigError`] that names the file and
//! line, the variable or the flag. Resolving opens no socket and creates no file.
//!
//! ```
//! # use bellwether_config as bellwether;
//! use std::path::Path;
//! use bellwether::{Config, Layer};
//!
//! let file = Layer::from_toml("name = \"a\"\ncluster = \"lab\"\n", Path::new("bellwether.toml"))?;
//! let environment = Layer::from_environment([("BELLWETHER_CLUSTER", "staging")])?;
//! let flags = Layer { listen: Some("127.0.0.1:0".into()), ..Layer::default() }.as_flags();
//!
//! let config = Config::resolve(flags.over(environment).over(file))?;
//! assert_eq!((config.name.to_string().as_str(), config.cluster.as_str()), ("a", "staging"));
//! # Ok::<(), bellwether::ConfigError>(())
//! ```

mod access;
mod address;
mod changes;
mod check;
mod checks;
mod definition;
#[doc(hidden)]
pub mod endpoint;
mod endpoints;
mod environment;
mod error;
mod example;
mod file;
mod host_defaults;
mod instance;
mod integration;
mod layer;
mod limits;
mod listeners;
mod mesh_addresses;
mod origin;
mod secrets;
mod show;
mod team_url;
#[doc(hidden)]
pub mod thresholds;

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::path::PathBuf;
use std::time::Duration;

use bellwether_access::Limits;
#[doc(inline)]
pub use bellwether_broker::{InstanceSettings, Overflow, Storage};
use bellwether_message::{Instance, NodeId};
#[doc(hidden)]
pub use bellwether_protocol::address::{DEFAULT_PORT, with_port};

pub use self::access::{AccessLayer, AccessProblem, AccessSettings, PrincipalLayer};
pub use self::address::AddressProblem;
pub use self::changes::Changes;
#[doc(hidden)]
pub use self::checks::{CheckKind, CheckOptions, Probe};
pub use self::checks::{CheckLayer, CheckSettings};
use self::definition::Given;
pub use self::definition::{Flag, Form, TableLayer, Value};
pub use self::endpoints::{EndpointLayer, EndpointProblem, EndpointSettings};
pub use self::error::ConfigError;
pub use self::example::EXAMPLE;
pub use self::host_defaults::{default_data_dir, host_name};
pub use self::instance::InstanceLayer;
use self::instance::instance_key;
use self::integration::INTEGRATION;
#[doc(hidden)]
pub use self::integration::resources::{ResourceLayer, ResourceLimits};
pub use self::integration::{
    Alerting, BreakerSettings, HealthMonitoring, HealthSettings, IntegrationSettings, StoreMonitoring,
};
pub use self::layer::Layer;
use self::layer::NODE;
use self::limits::LIMITS;
pub use self::listeners::{DoorProblem, NatsAdvertise, TlsFiles, on_this_host};
use self::mesh_addresses::Choices;
pub use self::origin::{Origin, Origins, Setting};
pub use self::secrets::{SecretSource, Secrets, read_secret_lines, refused_secret_mode};
pub use self::team_url::TeamUrl;
pub use self::thresholds::{ThresholdLayer, ThresholdProblem};

/// The tables `integration`, `reporters`, `health_monitoring`, `alerting` and `proxy` as one layer gave them.
pub type IntegrationLayer = TableLayer;
/// The table `limits` as one layer gave it.
pub type LimitsLayer = TableLayer;

/// Default UDP address for other nodes: this host only.
pub const DEFAULT_LISTEN: SocketAddr = SocketAddr::V4(SocketAddrV4::new(Ipv4Addr::LOCALHOST, DEFAULT_PORT));
/// Default TCP address for HTTP clients, for nodes started from a configuration: this host only.
pub const DEFAULT_HTTP: SocketAddr = SocketAddr::V4(SocketAddrV4::new(Ipv4Addr::LOCALHOST, 7480));

const DEFAULT_CLUSTER: &str = "bellwether";
const DEFAULT_GOSSIP_INTERVAL: Duration = Duration::from_millis(200);
const DEFAULT_DRAIN_TIMEOUT: Duration = Duration::from_secs(10);
const DEFAULT_COPY_TIMEOUT: Duration = Duration::from_secs(30);
const DEFAULT_HISTORY_BYTES: u64 = 1 << 30;

/// The complete configuration of a node: parsed and validated, with defaults filled in.
///
/// [`Config::resolve`] creates it from the settings of a user. A program may instead start with [`Config::new`], set
/// fields and validate them with [`Config::check`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Config {
    /// Name of this node, unique in the cluster. Default: the host name.
    pub name: NodeId,
    /// Name of the cluster: 1 to 64 characters out of `a-z`, `0-9` and `-`. Nodes of different clusters never link.
    /// Default `bellwether`.
    pub cluster: String,
    /// Zone of this node: 1 to 63 characters out of `a-z`, `0-9` and `-`. Nodes are linked within their zone, and read
    /// other zones through relays. Default `None`: the node is linked with all nodes.
    pub zone: Option<String>,
    /// What fails together with this node, such as its availability zone or rack; written like a zone. The voters of each
    /// stream are spread over domains. Default `None`: the node is a domain of its own.
    pub domain: Option<String>,
    /// UDP address for other nodes. Default [`DEFAULT_LISTEN`]. Any address but loopback needs
    /// [`secrets`](Self::secrets). Port 0 takes a free port. See also [`second_address`](Self::second_address).
    ///
    /// If the settings name an interface or a subnet, this is an unspecified address. If they name nothing and a seed is
    /// on another host, it is the default. In both cases the node chooses its address when it starts.
    pub listen: SocketAddr,
    /// The address that other nodes dial, neither unspecified nor with port 0. Default `None`: the listen address or,
    /// if that is unspecified, the address from which the host reaches the seeds, or else its only private one.
    pub advertise: Option<SocketAddr>,
    /// TCP address for HTTP clients; `None` disables the listener. Default [`DEFAULT_HTTP`] from [`Config::resolve`],
    /// `None` from [`Config::new`].
    pub http: Option<SocketAddr>,
    /// TCP address for NATS clients; `None` disables the listener. Default `None`.
    pub nats: Option<SocketAddr>,
    /// The address to which NATS clients of other nodes reconnect when their own node is lost.
    pub nats_advertise: NatsAdvertise,
    /// Path of a Unix socket for HTTP clients; `None` disables the listener. Its directory must exist. Default `None`.
    pub socket: Option<PathBuf>,
    /// TLS certificate and key of the HTTP and NATS listeners. Default `None`: without TLS, and therefore on loopback
    /// only, unless [`insecure_doors`](Self::insecure_doors) is set.
    pub tls: Option<TlsFiles>,
    /// Whether the listeners may accept other hosts without TLS and [`access`](Self::access) control. Default false.
    pub insecure_doors: bool,
    /// Whether NATS clients get the headers `Bellwether-*`, which name the origin of a message. Default true.
    pub nats_origin_headers: bool,
    /// Whether every NATS subject is the user's own, and the instances lie below `$BW`. Default false.
    pub nats_own_subjects: bool,
    /// Threads on which a busy `bellwether start` serves its clients. Default 0: as many as it may use cores, up to 4.
    pub client_threads: usize,
    /// Host names that HTTP clients may use for this node in addition to its addresses and `localhost`. Default none.
    pub http_hosts: Vec<String>,
    /// Origins of web pages that may use this node, such as `http://localhost:5173`. Default none.
    pub http_origins: Vec<String>,
    /// URL of the team listener of `bellwether start`, which always needs TLS and a token. Default `None`: there is none.
    pub team_url: Option<TeamUrl>,
    /// Certificate of the team listener. Default `None`: [`tls`](Self::tls), or else a certificate that the node makes.
    pub team_tls: Option<TlsFiles>,
    /// Access control. Default `None`: clients need no token, and `bellwether start` gives them rights by their accounts.
    pub access: Option<AccessSettings>,
    /// Further accounts that may do everything at `bellwether start` without [`access`](Self::access): names, uids, or `*`.
    pub trusted_accounts: Vec<String>,
    /// Limits of each principal that has none of its own.
    pub limits: Limits,
    /// Addresses at which to find the first members: `host:port`, `ip:port` or `[ipv6]:port`, resolved at every
    /// attempt. Without a port, it is 7400. They need [`secrets`](Self::secrets). Default none.
    pub seeds: Vec<String>,
    /// Directory for state that must survive a restart. Default `None`: see [`default_data_dir`].
    pub data_dir: Option<PathBuf>,
    /// The cluster secrets. Default none, and therefore no mesh.
    pub secrets: Secrets,
    /// Time between gossip rounds, 50 ms to 10 s. A shorter interval detects failures sooner and costs more. Default
    /// 200 ms.
    pub gossip_interval: Duration,
    /// How long a stopping node may take to send its remaining messages to its peers, at most 1 h. Default 10 s.
    pub drain_timeout: Duration,
    /// How much longer a stopping node may take while a stream that needs it is copied to another node, at most 1 h.
    /// Default 30 s.
    pub copy_timeout: Duration,
    /// Size in bytes of the history that `bellwether start` keeps; 0: none. An embedded node keeps none. Default 1 GiB.
    pub history_bytes: u64,
    /// Bytes that the node holds for all clients of its listeners together. Default: a fifth of the memory that the process may
    /// use, at most 200 MiB.
    pub client_memory_bytes: Option<u64>,
    /// Whether the node is one that keeps history.
    #[doc(hidden)]
    pub keeps_history: bool,
    /// Whether the node takes part in electing the homes of streams with two or more copies. Default true from
    /// [`Config::resolve`], and otherwise false.
    pub stream_votes: bool,
    /// Whether the node comes and goes without notice: it gets no streams, copies or votes, and the others forget it when it
    /// is gone. Default false.
    pub is_ephemeral: bool,
    /// Whether the node also listens on TCP, and carries the links of nodes that cannot reach each other over UDP. Default false.
    pub carries: bool,
    /// Log filter in the syntax of `tracing`, such as `info,bellwether_mesh=debug`. Only the program that runs the node
    /// uses it; the node itself does not. Default `None`: the program decides.
    pub log: Option<String>,
    /// Settings of each instance, at [`Instance::index`]. Buffers and backlogs must be able to hold the largest
    /// payload.
    pub instances: [InstanceSettings; 10],
    /// Systems outside the mesh that are sent messages or alerts. Default none.
    pub endpoints: Vec<EndpointSettings>,
    /// Networks to which this node sends for endpoints that clients define: `public`, `10.0.0.0/8` or an address.
    /// Default none, and therefore no such endpoints.
    pub endpoint_networks: Vec<String>,
    /// Checks of services on this host, by name. `bellwether start` runs them; an embedded node does not. Default none.
    pub checks: BTreeMap<String, CheckSettings>,
    /// Version of the program that runs the node, shown to other nodes: 1 to 64 characters out of `a-z`, `A-Z`, `0-9`,
    /// `.`, `+` and `-`. Default: the version of this package.
    pub version: &'static str,
    /// The node's reports about itself. Default: nothing from [`Config::new`], everything from [`Config::resolve`].
    pub integration: IntegrationSettings,
    /// The keys of the listeners that were given as `localhost`.
    on_localhost: Vec<&'static str>,
    choices: Choices,
    /// Where each setting was given. Settings without an entry are defaults or were set by the program.
    origins: Origins,
}

impl Config {
    /// Returns a valid configuration with all defaults: this host only, no secret, no seeds and no listeners for
    /// clients.
    pub fn new(name: NodeId) -> Self {
        Self {
            name,
            cluster: DEFAULT_CLUSTER.to_owned(),
            zone: None,
            domain: None,
            listen: DEFAULT_LISTEN,
            advertise: None,
            http: None,
            nats: None,
            nats_advertise: NatsAdvertise::default(),
            socket: None,
            tls: None,
            nats_origin_headers: true,
            nats_own_subjects: false,
            client_threads: 0,
            insecure_doors: false,
            http_hosts: Vec::new(),
            http_origins: Vec::new(),
            team_url: None,
            team_tls: None,
            access: None,
            trusted_accounts: Vec::new(),
            limits: Limits::default(),
            seeds: Vec::new(),
            data_dir: None,
            secrets: Secrets::default(),
            gossip_interval: DEFAULT_GOSSIP_INTERVAL,
            drain_timeout: DEFAULT_DRAIN_TIMEOUT,
            copy_timeout: DEFAULT_COPY_TIMEOUT,
            history_bytes: DEFAULT_HISTORY_BYTES,
            client_memory_bytes: None,
            keeps_history: false,
            stream_votes: false,
            is_ephemeral: false,
            carries: false,
            log: None,
            instances: Instance::ALL.map(InstanceSettings::default_for),
            endpoints: Vec::new(),
            endpoint_networks: Vec::new(),
            checks: BTreeMap::new(),
            version: env!("CARGO_PKG_VERSION"),
            integration: IntegrationSettings::default(),
            on_localhost: Vec::new(),
            choices: Choices::default(),
            origins: Origins::default(),
        }
    }

    /// Parses and validates the merged layers. It reads the secret file and the host name and resolves host names in
    /// the listener addresses, so it may block: call it before starting the runtime.
    ///
    /// # Errors
    /// The first invalid setting, with the place where it was given. Settings overridden by a stronger layer are not
    /// checked.
    pub fn resolve(mut layer: Layer) -> Result<Self, ConfigError> {
        let origins = std::mem::take(&mut layer.origins);
        layer.expand_home(&origins)?;

        let name = match layer.name.take() {
            None => host_name(),
            Some(name) => NodeId::new(&name).map_err(|source| ConfigError::Name {
                setting: origins.setting("name"),
                name,
                source,
            })?,
        };
        let mut config = Self::new(name);
        config.integration.enabled = true;
        config.stream_votes = true;
        config.on_localhost = listeners::on_localhost(&layer);
        config.take_listeners(&mut layer, &origins)?;
        let mut limits = config.limits.whole();
        layer.limits.apply(LIMITS, &mut limits, |key| origins.setting(key))?;
        config.limits = limits.over(&config.limits);
        layer.apply(NODE, &mut config, |key| origins.setting(key))?;
        config.take_mesh_addresses(&mut layer, &origins)?;
        for (instance, layer) in layer.instances {
            layer.resolve(instance, &mut config.instances[instance.index()], &origins)?;
        }
        layer
            .integration
            .apply(INTEGRATION, &mut config.integration, |key| origins.setting(key))?;
        config.integration.store_monitoring = layer.stores;
        config.integration.resources = layer.resources;
        config.integration.tags = layer.tags;
        config.checks = checks::resolve(layer.checks, &origins)?;
        thresholds::resolve(&mut config.integration, layer.thresholds.unwrap_or_default(), &origins)?;
        config.endpoints = endpoints::resolve(layer.endpoints.unwrap_or_default(), &origins)?;
        config.access = layer.access.map(|access| access.resolve(&origins)).transpose()?;
        if let Some(source) = layer.secret {
            config.secrets = Secrets::load(&source, &origins.of("secret_file"))?;
        }
        config.origins = origins;
        config.check().map_err(|err| config.with_slipped_setting(err))?;
        Ok(config)
    }

    /// Keeps `alerts`, `audit` and `security` on disk if the data directory can be written, unless the configuration
    /// sets where they are kept. This is the default of nodes that run as a program; one that is embedded keeps
    /// nothing.
    #[must_use]
    pub fn with_storage_of_programs(mut self) -> Self {
        for instance in [Instance::Alerts, Instance::Audit, Instance::Security] {
            if self.origins.exactly(&instance_key(instance, "storage")).is_none() {
                self.instances[instance.index()].storage = Storage::DiskIfPossible;
            }
        }
        self
    }

    /// Returns the directory for state that must survive a restart: [`data_dir`](Self::data_dir), or else the
    /// [default](default_data_dir) in the environment of this process.
    pub fn data_directory(&self) -> PathBuf {
        let default = || default_data_dir(std::env::vars_os(), &self.name);
        self.data_dir.clone().unwrap_or_else(default)
    }

    /// Returns where a setting was given, by its dotted key in the file: `listen`, `secret_file`,
    /// `instances.events.queue_bytes`, `thresholds[0].kind`. [`Origin::Program`] for defaults and for values set by the
    /// program.
    pub fn origin(&self, key: &str) -> Origin {
        self.origins.of(key)
    }
}

#[cfg(test)]
mod tests;
