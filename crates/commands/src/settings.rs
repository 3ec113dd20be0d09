//! The configuration of a node, as the commands on its host read it.

use std::ffi::OsStr;
use std::fs::File;
use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};

use bellwether::config::{ConfigError, DEFAULT_HTTP, Flag, Form, Layer, SecretSource, Setting, Value, on_this_host};
use bellwether::{Config, with_stored_name};
use bellwether_client::NodeAddress;
use bellwether_text::{expand_home, value};
use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches, value_parser};

use crate::arguments::values::variable;
use crate::duration;
use crate::failure::Failure;
use crate::logging;
use crate::version::Build;

/// The configuration of the service on this host, as the packages install it. Commands about the node on this host read
/// it if no other file is named.
pub(crate) const SERVICE_CONFIG: &str = "/etc/bellwether/bellwether.toml";
/// The secret and the data directory of the service, for files of versions in which only the systemd unit named them.
const SERVICE_SECRET: &str = "/etc/bellwether/secret";
const SERVICE_DATA: &str = "/var/lib/bellwether";
/// The unit that ships the journal. The node of the packaged service has a special alert for it.
pub(crate) const SHIPPER_UNIT: &str = "bellwether-journal.service";
/// Default of `copy_timeout_ms` under systemd, which gives a stopping node as much time as the node asks for.
const SERVICE_COPY_TIMEOUT_MS: u64 = 300_000;
/// The defaults of a throw-away node: it takes free ports, and watches nothing of its host.
const THROWAWAY: &str = "name = 'test'
log = 'error'
http = '127.0.0.1:0'
nats = '127.0.0.1:0'
reporters = { health = false, mounts = false, units = false }";

/// The sources of a node's configuration: flags, which override the environment, which overrides the file. Only the
/// merged result is validated.
#[derive(Debug, Clone, Default)]
pub(crate) struct Settings {
    config: Option<PathBuf>,
    flags: Layer,
    /// Whether the service's file is used because no other file is named.
    is_of_service: bool,
    /// The data directory of a throw-away node.
    pub(crate) throwaway: Option<PathBuf>,
}

/// Each flag is defined with the key that it sets.
impl Args for Settings {
    fn augment_args(command: Command) -> Command {
        let file = Arg::new("config")
            .long("config")
            .value_name("FILE")
            .value_parser(value_parser!(PathBuf))
            .help("Configuration file (TOML); see `bellwether config show --example` [env: BELLWETHER_CONFIG]");
        command
            .next_help_heading("Settings (flags override the environment, which overrides the file)")
            .arg(file)
            .args(Layer::flags().map(argument))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

fn argument((key, form, flag): (&'static str, Form, Flag)) -> Arg {
    let argument = Arg::new(key).long(flag.name).help(flag.help);
    match form {
        Form::Flag => return argument.action(ArgAction::SetTrue),
        Form::Number => {
            argument.value_parser(|text: &str| duration::milliseconds(text).map(|ms| (ms, text.to_owned())))
        }
        Form::Path => argument.value_parser(value_parser!(PathBuf)),
        Form::Texts => argument.action(ArgAction::Append),
        _ => argument,
    }
    .value_name(flag.value_name)
}

impl FromArgMatches for Settings {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut flags = Layer::default();
        for (key, form, _) in Layer::flags() {
            let given = match form {
                Form::Flag => matches.get_flag(key).then_some(Value::Flag(true)),
                Form::Number => {
                    if let Some((number, text)) = matches.get_one::<(u64, String)>(key) {
                        flags.set_number_flag(key, *number, text);
                    }
                    continue;
                }
                Form::Path => matches.get_one(key).cloned().map(Value::Path),
                Form::Texts => matches.get_many::<String>(key).map(|texts| {
                    let texts = texts.flat_map(|text| value::list(text));
                    Value::Texts(texts.map(str::to_owned).collect())
                }),
                _ => matches.get_one(key).cloned().map(Value::Text),
            };
            if let Some(value) = given {
                flags.set_flag(key, value);
            }
        }
        Ok(Self {
            config: matches.get_one("config").cloned(),
            flags: flags.as_flags(),
            ..Self::default()
        })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl Settings {
    /// Settings of a configuration file, the environment and no flags.
    pub(crate) fn of_file(config: Option<PathBuf>) -> Self {
        Self {
            config,
            ..Self::default()
        }
    }

    /// Settings that only locate the cluster secret. Without any, the settings of the service on this host apply.
    pub(crate) fn of_secret(config: Option<PathBuf>, cluster: Option<String>, secret_file: Option<PathBuf>) -> Self {
        let flags = Layer {
            cluster,
            secret: secret_file.map(SecretSource::File),
            ..Layer::default()
        };
        let settings = Self {
            config,
            flags: flags.as_flags(),
            ..Self::default()
        };
        match settings.layer() {
            // The secret may belong to another cluster than the service's.
            Ok(Layer { secret: Some(_), .. }) => settings,
            _ => settings.or_of_service(),
        }
    }

    /// These settings with the configuration file of the service on this host, unless another file is named. Without
    /// effect for users who may not read the file or its secret.
    pub(crate) fn or_of_service(self) -> Self {
        let of_service = self.with_file_of_service();
        if !of_service.is_of_service {
            return self;
        }
        let secret = match of_service.layer() {
            Ok(Layer {
                secret: Some(SecretSource::File(file)),
                ..
            }) => file,
            _ => SERVICE_SECRET.into(),
        };
        let is_denied = |file: &Path| File::open(file).is_err_and(|err| err.kind() == ErrorKind::PermissionDenied);
        match is_denied(Path::new(SERVICE_CONFIG)) || is_denied(&secret) {
            true => self,
            false => of_service,
        }
    }

    /// Like [`or_of_service`](Self::or_of_service), for settings that need no secret.
    pub(crate) fn with_file_of_service(&self) -> Self {
        let mut settings = self.clone();
        if settings.file().is_none() && Path::new(SERVICE_CONFIG).exists() {
            settings.config = Some(SERVICE_CONFIG.into());
            settings.is_of_service = true;
        }
        settings
    }

    /// These settings with a random secret, so that a user who may not read the real secret can validate the rest.
    pub(crate) fn with_random_secret(mut self) -> Self {
        let secret = format!("{:032x}", rand::random::<u128>());
        self.flags.secret = Some(SecretSource::Value(secret.into_bytes().into()));
        self
    }

    /// Merges and validates all three. Every call reads the environment and the file again.
    pub(crate) fn resolve(&self) -> Result<Config, Failure> {
        let mut config = Config::resolve(self.layer()?).map_err(Failure::usage)?;
        config.version = Build::current().version;
        check_log(&config)?;
        let mut config = config.with_storage_of_programs().watching_its_host();
        if is_in_unit() {
            config.integration.checked_units.push(SHIPPER_UNIT.to_owned());
        }
        config.keeps_history = true;
        Ok(with_stored_name(config))
    }

    /// The configuration file.
    pub(crate) fn file(&self) -> Option<PathBuf> {
        self.config.clone().or_else(|| {
            variable("BELLWETHER_CONFIG")
                .filter(|_| self.throwaway.is_none())
                .map(PathBuf::from)
        })
    }

    /// The key file, if the settings are readable and name one.
    pub(crate) fn key_file(&self) -> Option<PathBuf> {
        match &self.layer().ok()?.secret {
            Some(SecretSource::File(file)) => expand_home(file).ok(),
            _ => None,
        }
    }

    /// Merges all three, without validating the result.
    pub(crate) fn layer(&self) -> Result<Layer, Failure> {
        let path = self.file();
        let file = match &path {
            Some(path) => Layer::read(path).map_err(Failure::usage)?,
            None => Layer::default(),
        };
        // The environment is meant for other nodes: its secret and its seeds would put a test into a real mesh.
        if let Some(folder) = &self.throwaway {
            let defaults = Layer::from_toml(THROWAWAY, Path::new("--throwaway")).map_err(Failure::usage)?;
            let mut flags = self.flags.clone();
            flags.data_dir = Some(folder.clone());
            return Ok(flags.over(file).over(defaults));
        }
        let environment = Layer::from_environment(std::env::vars_os()).map_err(Failure::usage)?;
        let mut layer = self.flags.clone().over(environment).over(file);
        let is_in_unit = is_in_unit();
        let is_service = is_in_unit || path.is_some_and(|path| path == Path::new(SERVICE_CONFIG));
        if is_service && layer.secret.is_none() && File::open(SERVICE_SECRET).is_ok() {
            layer.secret = Some(SecretSource::File(SERVICE_SECRET.into()));
        }
        if is_in_unit || self.is_of_service || variable("NOTIFY_SOCKET").is_some() {
            let mut defaults = Layer::default();
            defaults.set_flag("copy_timeout_ms", Value::Number(SERVICE_COPY_TIMEOUT_MS));
            layer = layer.over(defaults);
        }
        // A node has the variable STATE_DIRECTORY, which commands do not have.
        if self.is_of_service && layer.data_dir.is_none() && Path::new(SERVICE_DATA).is_dir() {
            layer.data_dir = Some(SERVICE_DATA.into());
        }
        Ok(layer)
    }

    /// The address at which programs on this host reach the node, if the settings have one.
    pub(crate) fn node_address(&self) -> Option<NodeAddress> {
        let mut layer = self.layer().ok()?;
        if self.is_of_service {
            // Not every user may use its Unix socket.
            layer.http.get_or_insert_with(|| DEFAULT_HTTP.to_string());
        }
        let is_on = |listener: &OsStr| !listener.eq_ignore_ascii_case("off");
        let socket = layer.socket.filter(|socket| is_on(socket.as_os_str()));
        let is_tls = layer.tls_certificate.is_some();
        let http = layer.http.filter(|http| is_on(http.as_ref()));
        // The certificate seldom has the name of the loopback interface.
        match (socket, http) {
            (Some(socket), http) if is_tls || http.is_none() => expand_home(&socket).ok().map(NodeAddress::unix),
            (_, http) => {
                let http = http?;
                let http = http.parse().map_or(http, |address| reachable(address).to_string());
                let scheme = if is_tls { "https" } else { "http" };
                format!("{scheme}://{http}").parse().ok()
            }
        }
    }

    /// Whether options give settings or a configuration file.
    pub(crate) fn has_flags(&self) -> bool {
        self.config.is_some() || !self.flags.is_empty()
    }
}

/// Whether this process belongs to the packaged unit. A drop-in may start the node with another file, or with flags only.
pub(crate) fn is_in_unit() -> bool {
    std::env::var_os("STATE_DIRECTORY").is_some_and(|state| state == SERVICE_DATA)
}

/// The address of a listener for programs on its host. A listener on all addresses is reached at the loopback address.
pub(crate) fn reachable(address: SocketAddr) -> SocketAddr {
    let mut address = on_this_host(address);
    match address.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => address.set_ip(Ipv4Addr::LOCALHOST.into()),
        IpAddr::V6(ip) if ip.is_unspecified() => address.set_ip(Ipv6Addr::LOCALHOST.into()),
        _ => {}
    }
    address
}

/// Validates the log filter. The node's library cannot do that, since the program configures the log.
fn check_log(config: &Config) -> Result<(), Failure> {
    let Some(filter) = &config.log else { return Ok(()) };
    let Err(err) = logging::parse(filter) else {
        return Ok(());
    };
    let error = ConfigError::WrongType {
        setting: Setting {
            key: "log".to_owned(),
            origin: config.origin("log"),
        },
        expected: logging::FILTER_DESCRIPTION.to_owned(),
        found: format!("`{}`: {err}", filter.escape_debug()),
    };
    Err(Failure::usage(error))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::arguments::tests::parsed;

    #[test]
    fn flags_become_the_layer_of_highest_precedence() {
        let settings: Settings = parsed("--name b --seed a:7400;b:7400, --seed c:7400 --http off");
        let flags = settings.flags;
        assert_eq!((flags.name.as_deref(), flags.http.as_deref()), (Some("b"), Some("off")));
        assert_eq!(flags.seeds.unwrap(), ["a:7400", "b:7400", "c:7400"]);
        assert_eq!(flags.listen, None);
    }

    #[test]
    fn a_listener_on_all_addresses_is_reached_by_loopback() {
        for (listen, reached) in [
            ("0.0.0.0:80", "127.0.0.1:80"),
            ("[::]:80", "[::1]:80"),
            ("192.0.2.1:80", "192.0.2.1:80"),
        ] {
            assert_eq!(reachable(listen.parse().unwrap()), reached.parse().unwrap());
        }
    }

    #[test]
    fn the_address_of_the_node_is_that_of_its_listener() {
        let tls = "--tls-certificate c --tls-key k";
        for (flags, address) in [
            ("--name a", None),
            ("--http off", None),
            ("--http 0.0.0.0:80", Some("http://127.0.0.1:80")),
            ("--http a:80 --socket /s", Some("http://a:80")),
            ("--http off --socket /s", Some("unix:/s")),
            (&format!("--http a:80 {tls}"), Some("https://a:80")),
            (&format!("--http a:80 --socket /s {tls}"), Some("unix:/s")),
        ] {
            let found = parsed::<Settings>(flags).node_address();
            assert_eq!(found.map(|address| address.to_string()).as_deref(), address, "{flags}");
        }
    }
}
