//! The settings of one configuration layer, as given and not yet validated.

use std::collections::BTreeMap;
use std::path::PathBuf;

use bellwether_message::Instance;

use super::Config;
use super::access::AccessLayer;
use super::checks::CheckLayer;
use super::definition::{Flag, Form, Given, TableLayer, Value, flag, layer, within};
use super::endpoints::EndpointLayer;
use super::error::ConfigError;
use super::instance::{InstanceLayer, instance_key};
use super::integration::resources::{ResourceLayer, resource_key};
use super::integration::store_monitoring::{StoreMonitoring, store_key};
use super::origin::{Origin, Origins};
use super::secrets::SecretSource;
use super::thresholds::ThresholdLayer;

layer! {
    /// The settings of one configuration layer. `None`: not given in this layer. Values are parsed and validated only
    /// after merging, by [`Config::resolve`](super::Config::resolve), so that an overridden value causes no error.
    ///
    /// ```
    /// # use bellwether_config as bellwether;
    /// use bellwether::Layer;
    ///
    /// let file = Layer { name: Some("a".into()), cluster: Some("lab".into()), ..Layer::default() };
    /// let flags = Layer { name: Some("b".into()), ..Layer::default() }.as_flags();
    /// let merged = flags.over(file);
    /// assert_eq!((merged.name.as_deref(), merged.cluster.as_deref()), (Some("b"), Some("lab")));
    /// ```
    #[derive(Clone, Debug, Default)]
    #[allow(rustdoc::broken_intra_doc_links, reason = "the texts name tables of the file, such as [access]")]
    pub struct Layer(NODE, NODE_EXAMPLE, Config) {
        /// Settings of individual instances. The others keep their defaults.
        pub instances: BTreeMap<Instance, InstanceLayer>,
        /// The tables `integration`, `reporters`, `health_monitoring`, `alerting` and `proxy`.
        pub integration: TableLayer,
        /// The tables in `health_monitoring.stores`, by the name of the store. Only a file can contain them.
        pub stores: BTreeMap<String, StoreMonitoring>,
        /// The tables in `resources`, by the name of a resource or by a mount point. Only a file can contain them.
        pub resources: BTreeMap<String, ResourceLayer>,
        /// The table `tags`. Only a file can contain it.
        pub tags: BTreeMap<String, String>,
        /// The tables in `checks`, by name. Only a file can contain them.
        pub checks: BTreeMap<String, CheckLayer>,
        /// Threshold rules for metrics. Replaces the list of a weaker layer.
        pub thresholds: Option<Vec<ThresholdLayer>>,
        /// Systems outside the mesh. Only a file can contain them.
        pub endpoints: Option<Vec<EndpointLayer>>,
        /// Access control. Only a file can contain it. Default: every client may do everything.
        pub access: Option<AccessLayer>,
        /// Limits of each principal that has none of its own.
        pub limits: TableLayer,
        /// Where the settings were given. Filled by the functions that create a layer; may be empty.
        pub origins: Origins,
    }

    /// Name of this node, unique in the cluster: parts of a-z, 0-9 and -, joined by dots. Default: the name
    /// under which the data directory was last used, or else the host name.
    name: String = "node-1" => name {
        at_restart: true,
        flag: flag("name", "NAME", "Name of this node, unique in the mesh [default: the host name]"),
    };

    /// Name of the cluster, the same on every node: 1 to 64 characters out of a-z, 0-9 and -.
    cluster: String = "bellwether" => cluster {
        at_restart: true,
        flag: flag("cluster", "NAME", "Name of the cluster; nodes link only within their own [default: bellwether]"),
    };

    /// Zone of this node, for a mesh over several sites: the same on all nodes of a site, 1 to 63 characters out of a-z,
    /// 0-9 and -. Each message crosses once to each zone that wants it. Needs a seed in another zone, on some node.
    zone: String = "fra1" => zone {
        at_restart: true,
        unset: "none",
        flag: flag("zone", "NAME", "Zone of this node, for a mesh over several sites [default: none]"),
    };

    /// What fails together with this host, such as its availability zone or rack: 1 to 63 characters out of a-z, 0-9 and
    /// -. The copies of each stream are spread over domains, so that the loss of one leaves a majority.
    domain: String = "eu-central-1a" => domain {
        at_restart: true,
        unset: "none",
        flag: flag("domain", "NAME", "Availability zone or rack of this host; streams are spread over them [default: none]"),
    };

    /// UDP address for other nodes: IP:PORT or HOST:PORT, an interface (eth0) or a subnet (10.0.0.0/8); without a port,
    /// it is 7400. Default: the private address from which this host reaches its seeds; without a seed on another host,
    /// this host only. Any other address needs a secret. `localhost`, here and below, means both 127.0.0.1 and ::1; [::]
    /// means every address, IPv4 and IPv6.
    listen: String = "127.0.0.1:7400" => listen {
        at_restart: true,
        flag: flag("listen", "ADDRESS", "UDP address, interface or subnet to listen on for other nodes; with a seed on \
            another host, the node chooses one [default: 127.0.0.1:7400]"),
    };

    /// The address that other nodes dial, if it differs from the listen address: behind NAT, or in a container. Also an
    /// interface or a subnet. Default: the listen address; when listening on every address (0.0.0.0), the address from
    /// which this host reaches its seeds, or else its only private one.
    advertise: String = "192.0.2.10:7400" => advertise {
        at_restart: true,
        unset: "the listen address",
        flag: flag("advertise", "ADDRESS", "Address, interface or subnet that other nodes dial; a node that \
            listens on 0.0.0.0 chooses one [default: the listen address]"),
    };

    /// TCP address for HTTP clients, or "off". The default accepts this host only, because without a table [access]
    /// clients need no token.
    http: String = "127.0.0.1:7480" => http {
        at_restart: true,
        unset: "off",
        flag: flag("http", "ADDRESS", "TCP address to listen on for HTTP clients, or `off` [default: 127.0.0.1:7480]"),
    };

    /// TCP address for NATS clients, or "off".
    nats: String = "off" => nats {
        at_restart: true,
        unset: "off",
        flag: flag("nats", "ADDRESS", "TCP address to listen on for NATS clients, or `off` [default: off]"),
    };

    /// Address to which NATS clients of other nodes reconnect when their own node is lost, HOST:PORT, or "off".
    /// Default: the address in `nats`, unless it is loopback.
    nats_advertise: String = "192.0.2.10:4222" => nats_advertise {
        at_restart: true,
        unset: "the address in `nats`",
        flag: flag("nats-advertise", "ADDRESS", "Address at which NATS clients of other nodes can reconnect to this one, or `off` \
            [default: the `--nats` address, unless it is loopback or a wildcard]"),
    };

    /// Whether NATS clients get the headers Bellwether-*, which name the origin of a message, true or false. Without
    /// them, a message has the headers of its publisher only: for programs that forward headers.
    nats_origin_headers: bool = true => nats_origin_headers {
        at_restart: true,
    };

    /// Whether every NATS subject is the user's own, as with a NATS server, true or false. The instances then lie below
    /// `$BW`, as in `$BW.alerts.>`, and messages get no added headers. Give all nodes the same value.
    nats_own_subjects: bool = false => nats_own_subjects {
        at_restart: true,
    };

    /// Path of a Unix socket for HTTP clients on this host, or "off". Its directory must exist. Clients are identified
    /// by their user and group: see `uid` and `gid` below.
    socket: PathBuf = "off" => socket {
        at_restart: true,
        unset: "off",
        flag: flag("socket", "PATH", "Unix socket to listen on for HTTP clients, or `off` [default: off]"),
    };

    /// TLS certificate chain of the HTTP and NATS listeners, a PEM file. A listener that accepts other hosts needs it,
    /// and a table [access]. When the file is replaced, new connections use it within two seconds.
    tls_certificate: PathBuf = "/etc/bellwether/tls.pem" => tls {
        unset: "none",
        flag: flag("tls-certificate", "FILE", "TLS certificate chain of the HTTP and NATS listeners (PEM)"),
    };

    /// Private key of the TLS certificate, a PEM file.
    tls_key: PathBuf = "/etc/bellwether/tls.key" => tls {
        unset: "none",
        flag: flag("tls-key", "FILE", "Private key of the TLS certificate (PEM)"),
    };

    /// Whether listeners may accept other hosts without TLS and access control, true or false. Only for networks that
    /// are protected by other means.
    insecure_doors: bool = false => insecure_doors {
        flag: flag("insecure-doors", "", "Allow HTTP and NATS listeners beyond loopback without TLS or an `[access]` table"),
    };

    /// Host names that HTTP clients may use for this node in addition to its addresses: those of the certificate.
    http_hosts: Vec<String> = [] => http_hosts {};

    /// Origins of web pages that may use this node from a browser, such as "http://localhost:5173". They have the rights
    /// of their token, and without a table [access] those of the browser's account.
    http_origins: Vec<String> = [] => http_origins {};

    /// Networks to which this node sends for endpoints that clients define (`bellwether endpoints set`): "10.0.0.0/8",
    /// an IP address, or "public" for the internet. Without any, clients cannot define endpoints. Those of this file,
    /// in [[endpoints]], are not restricted.
    endpoint_networks: Vec<String> = [] => endpoint_networks {};

    /// Addresses at which to find the first members, "HOST:PORT", "IP:PORT" or "[IPv6]:PORT". One that answers is
    /// enough; two or three are safer. Names are looked up again every 15 s, so a seed may start later than this node.
    /// Needs a secret.
    seeds: Vec<String> = [] => seeds {
        at_restart: true,
        flag: flag("seed", "ADDRESS", "Address of another node to join, `host` or `host:port`; repeatable, or a list \
            with commas"),
    };

    /// File with the cluster secret, at least 32 characters, the same on every node. To create one:
    /// `(umask 077 && bellwether secret new > FILE)`. One secret per line: the first signs, all verify; # begins a
    /// comment line. Others must not be able to read it, except in /run/secrets, where Docker mounts secrets. The
    /// variables SECRET_KEY_BASE (the secret itself) and SECRET_KEY_BASE_FILE override it. Without a secret there is no
    /// mesh.
    secret as "secret_file": SecretSource = "/etc/bellwether/secrets" => secrets {
        // The node can replace its keys, but that is a step of its own.
        at_restart: true,
        flag: flag("secret-file", "FILE", "File with the cluster secret, one per line; or set SECRET_KEY_BASE or \
            SECRET_KEY_BASE_FILE"),
    };

    /// Directory for state that must survive a restart. Default: $STATE_DIRECTORY, else
    /// $XDG_STATE_HOME/bellwether/NAME, else ~/.local/state/bellwether/NAME, else /var/lib/bellwether/NAME.
    data_dir: PathBuf = "/var/lib/bellwether" => data_dir {
        at_restart: true,
        unset: "the state directory of this user or service",
        flag: flag("data-dir", "DIR", "Directory for state that survives a restart [default: the state directory of this user or \
            service]"),
    };

    /// Whether this node takes part in electing the homes of streams with two or more copies, true or false. A node
    /// that does not creates its streams at nodes that do. To keep no copies either, use `ephemeral`.
    stream_votes: bool = true => stream_votes {
        at_restart: true,
    };

    /// Whether this host comes and goes without notice, true or false: an autoscaled host, a spot instance or a laptop.
    /// It gets no streams or copies, and its loss raises no alert. Some other nodes must be without this setting.
    ephemeral: bool = false => is_ephemeral {
        at_restart: true,
    };

    /// Threads on which a busy node serves its clients, 0 to 64. With 0, one for each core, up to 4. With 1, a
    /// client that floods delays the others by up to a millisecond.
    client_threads: usize = 0 => client_threads {
        range: within(0, 64, "threads"),
        at_restart: true,
    };

    // More than 20 rounds per second cost without a benefit; with less than one in 10 s, failures are found too late.
    /// Milliseconds between gossip rounds, 50 to 10000. A shorter interval detects failures sooner and costs more.
    gossip_interval_ms: u64 = 200 => gossip_interval {
        range: within(50, 10_000, "milliseconds"),
        at_restart: true,
        flag: flag("gossip-interval-ms", "MS", "Milliseconds between gossip rounds [default: 200]"),
    };

    // 0 stops without waiting. Service managers kill a process long before the maximum of 1 h.
    /// Milliseconds that a stopping node may take to send its remaining messages to its peers, 0 to 3600000.
    drain_timeout_ms: u64 = 10000 => drain_timeout {
        range: within(0, 3_600_000, "milliseconds"),
        flag: flag("drain-timeout-ms", "MS", "Milliseconds that a stopping node waits for peers to confirm its last messages [default: \
            10000]"),
    };

    /// Log filter: a level, error, warn, info, debug or trace, or one for each module, such as
    /// "info,bellwether_mesh=debug". Errors are always logged, except with "off".
    log: String = "info,chitchat=warn" => log { unset: "the default of the program", };

    /// Milliseconds that a stopping node may take beyond `drain_timeout_ms` while a stream that needs it is copied to
    /// another node, 0 to 3600000. Under systemd, the default is 300000.
    copy_timeout_ms: u64 = 30000 => copy_timeout { range: within(0, 3_600_000, "milliseconds"), };

    /// Whether this node carries the links of nodes that cannot reach each other over UDP, true or false. It then also
    /// listens on TCP, at the address and port of `listen`. Set it on two seeds; the other nodes need no setting.
    carry: bool = false => carries {
        at_restart: true,
        flag: flag("carry", "", "Also listen on TCP, and carry the links of nodes behind NAT or without UDP; for seeds"),
    };

    /// Bytes of history in data_dir, copies for other nodes included, 0 to 1099511627776 (1 TiB). It never takes more than
    /// a tenth of the disk. History has the last seven days of logging, health and lifecycle. One other node has a copy of
    /// these, and of alerts, audit and security. 0: this node writes, sends and holds no history.
    history_bytes: u64 = 1073741824 => history_bytes {
        range: within(0, 1 << 40, "bytes"),
        at_restart: true,
    };

    /// URL at which people on other hosts reach this node, such as `"https://web-1.example.com:7443"`, or "off". The
    /// node listens at its port, with TLS, and serves only the holders of tokens there. Notifications link to it.
    team_url: String = "off" => team_url {
        at_restart: true,
        unset: "off",
        flag: flag("team-url", "URL", "Also serve the holders of tokens on other hosts at `https://HOST:PORT` [default: off]"),
    };

    /// TLS certificate chain for `team_url` alone, a PEM file. Default: `tls_certificate`, or else team.pem in
    /// data_dir, which the node makes.
    team_certificate: PathBuf = "/etc/bellwether/team.pem" => team_tls { at_restart: true, unset: "none", };

    /// Private key of `team_certificate`, a PEM file.
    team_key: PathBuf = "/etc/bellwether/team.key" => team_tls { at_restart: true, unset: "none", };

    /// Bytes that the node holds for all its clients together: unread messages and answers, 4194304 to 1099511627776. Beyond
    /// that, the clients that are furthest behind lose first. Default: a fifth of the node's memory, at most 200 MiB.
    client_memory_bytes: u64 = 209715200 => client_memory_bytes {
        range: within(4 << 20, 1 << 40, "bytes"),
        unset: "a fifth of the memory, at most 200 MiB",
    };

    /// Without a table [access]: further accounts of this host that may do everything, by name or uid, such as "deploy"
    /// or "1000"; "*" means all. Root, the node's account and the groups sudo and wheel always may. Others may not read
    /// logs, delete, silence or control.
    trusted_accounts: Vec<String> = [] => trusted_accounts {};
}

impl Layer {
    /// The flags of `bellwether start`, each with its key and the form of its value.
    #[doc(hidden)]
    pub fn flags() -> impl Iterator<Item = (&'static str, Form, Flag)> {
        let keys = NODE.iter();
        keys.filter_map(|key| Some((key.key, key.form, key.options.flag?)))
    }

    /// Sets a key to the value of its flag.
    #[doc(hidden)]
    pub fn set_flag(&mut self, key: &'static str, value: Value) {
        self.set(key, value);
    }

    /// Sets a key to the number of its flag, which was given as `text`.
    #[doc(hidden)]
    pub fn set_number_flag(&mut self, key: &'static str, number: u64, text: &str) {
        self.set(key, Value::Number(number));
        self.origins.note_spelling(key, text);
    }

    /// Marks all settings of this layer as command line flags, so that errors name the flag: `--gossip-interval-ms` for
    /// `gossip_interval_ms`, `--seed` for `seeds`.
    #[must_use]
    pub fn as_flags(mut self) -> Self {
        for key in self.given_keys() {
            let defined = Self::flags().find(|(known, ..)| *known == key);
            let flag = match defined {
                Some((.., flag)) => format!("--{}", flag.name),
                None => format!("--{}", key.replace(['_', '.'], "-")),
            };
            self.origins.insert(key, Origin::Flag(flag));
        }
        self
    }

    /// Merges this layer with a weaker one. Settings given in both are taken from this layer.
    #[must_use]
    pub fn over(mut self, mut weaker: Self) -> Self {
        // An empty variable counts as unset if there is another secret. Alone it is an error, because a node without a
        // secret would start without a mesh.
        if weaker.secret.is_some() && self.secret.as_ref().is_some_and(SecretSource::is_empty) {
            self.secret = None;
            self.origins.remove("secret_file");
        }
        let ours = self.given_keys();
        self.fill_from(&mut weaker);
        self.integration.fill_from(&mut weaker.integration);
        self.limits.fill_from(&mut weaker.limits);
        for (instance, mut weaker) in weaker.instances {
            self.instances.entry(instance).or_default().fill_from(&mut weaker);
        }
        for (store, mut weaker) in weaker.stores {
            self.stores.entry(store).or_default().fill_from(&mut weaker);
        }
        for (name, mut weaker) in weaker.resources {
            self.resources.entry(name).or_default().fill_from(&mut weaker);
        }
        for (name, value) in weaker.tags {
            self.tags.entry(name).or_insert(value);
        }
        for (name, check) in weaker.checks {
            self.checks.entry(name).or_insert(check);
        }
        self.origins.fill_from(weaker.origins, &ours);
        self.thresholds = self.thresholds.or(weaker.thresholds);
        self.endpoints = self.endpoints.or(weaker.endpoints);
        self.access = self.access.or(weaker.access);
        self
    }

    /// Replaces a leading `~` in all paths.
    pub(super) fn expand_home(&mut self, origins: &Origins) -> Result<(), ConfigError> {
        for definition in NODE.iter().filter(|definition| definition.form == Form::Path) {
            if let Some(Value::Path(path)) = self.value(definition.key) {
                self.set(definition.key, Value::Path(origins.expand_home(definition.key, &path)?));
            }
        }
        if let Some(path) = self.access.as_mut().and_then(|access| access.revoked_tokens.as_mut()) {
            *path = origins.expand_home("access.revoked_tokens", path)?;
        }
        Ok(())
    }

    /// Whether this layer gives no setting.
    pub fn is_empty(&self) -> bool {
        self.given_keys().is_empty()
    }

    /// The dotted keys of the settings given in this layer.
    fn given_keys(&self) -> Vec<String> {
        let plain = [self.keys(), self.integration.keys(), self.limits.keys()].concat();
        let mut keys: Vec<String> = plain.into_iter().map(str::to_owned).collect();
        for (instance, layer) in &self.instances {
            keys.extend(layer.keys().into_iter().map(|key| instance_key(*instance, key)));
        }
        for (store, layer) in &self.stores {
            keys.extend(layer.keys().into_iter().map(|key| store_key(store, key)));
        }
        for (name, layer) in &self.resources {
            keys.extend(layer.keys().into_iter().map(|key| resource_key(name, key)));
        }
        keys.extend(self.tags.keys().map(|name| format!("tags.{name}")));
        keys.extend(self.checks.keys().map(|name| format!("checks.{name}")));
        if self.thresholds.is_some() {
            keys.push("thresholds".to_owned());
        }
        if self.endpoints.is_some() {
            keys.push("endpoints".to_owned());
        }
        if self.access.is_some() {
            keys.extend(["access".to_owned(), "access.principals".to_owned()]);
        }
        keys
    }
}
