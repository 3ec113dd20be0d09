//! The tables `checks.NAME`: how a node finds the health of programs that report nothing.

mod options;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

pub use self::options::CheckOptions;
use super::Config;
use super::definition::{Given, Texts, layer, within};
use super::endpoint::Url;
use super::error::ConfigError;
use super::origin::Origins;

/// Most checks of a node. Each may have a process or a connection at any time.
pub(super) const MAX_CHECKS: usize = 256;
const MAX_NAME_BYTES: usize = 64;
const DEFAULT_INTERVAL: Duration = Duration::from_secs(10);
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(5);
/// Without `grace_ms`, a job may be late by a tenth of its period, but at least by this time: its runs differ in length.
const MIN_DEFAULT_JOB_GRACE: Duration = Duration::from_secs(60);
/// The longest name and the types of units, by systemd.unit(5).
const MAX_UNIT_BYTES: usize = 255;
const UNIT_TYPES: &str = "service socket device mount automount swap target path timer slice scope";

layer! {
    /// One check as a file gave it. `None`: not given.
    #[derive(Clone, Debug, Default, PartialEq, Eq)]
    #[non_exhaustive]
    pub struct CheckLayer(CHECK, CHECK_EXAMPLE, CheckSettings) {}

    /// A URL that is requested with GET. A status below 400 is healthy, 429 is degraded, all else is unhealthy.
    http: String = "http://127.0.0.1:8080/health" => http {};

    /// HOST:PORT to connect to. Healthy if the connection is accepted.
    tcp: String = "127.0.0.1:5432" => tcp {};

    /// A program and its arguments, run without a shell, as the user of the node. Exit code 0 is healthy. Exit code 1
    /// is degraded if the output is the warning of a Nagios plugin. All else is unhealthy.
    command: Vec<String> = ["pg_isready", "-q"] => command { texts: Texts::Verbatim, };

    /// A unit of systemd; a name without a type is a service. Healthy while it is active, and does not keep restarting.
    unit: String = "nginx" => unit {};

    /// Declares a job, such as a backup, that reports this often with `bellwether run NAME -- COMMAND`. The node does
    /// not run it. In milliseconds, 100 to 31622400000 (366 days).
    every_ms: u64 = 86400000 => every { range: within(100, 31_622_400_000, "milliseconds"), };

    /// Milliseconds between two runs, 100 to 3600000 (an hour).
    interval_ms: u64 = 10000 => interval { range: within(100, 3_600_000, "milliseconds"), };

    /// Milliseconds after which a run has failed, 10 to 3600000 (an hour).
    timeout_ms: u64 = 5000 => timeout { range: within(10, 3_600_000, "milliseconds"), };

    /// If true, each failure is unhealthy, also a plugin's warning and status 429. If false, exit code 1 is always
    /// degraded. Default: see `http` and `command`.
    degraded_is_unhealthy: bool = true => options.degraded_is_unhealthy {};

    /// The port at which other hosts reach the service, 1 to 65535, for `bellwether services --backends`.
    /// Default: that of `http` or `tcp`, if they name this host.
    port: u64 = 8080 => port { range: within(1, 65_535, "as a port"), };

    /// Severity of the alert about the unhealthy service: "warning", "error" or "critical".
    severity: String = "error" => options.severity {};

    /// Milliseconds for which the check fails before it has an alert, 100 to 86400000 (a day). Default: the value of
    /// `service_after_ms` in the table `alerting`. With `every_ms`: how late the job may report; by default a tenth of
    /// `every_ms`, and at least a minute.
    grace_ms: u64 = 30000 => options.grace { range: within(100, 86_400_000, "milliseconds"), };

    /// With `http`: headers of the request. Default: none.
    headers: Vec<String> = ["Host: shop.example"] => options.headers {};

    /// With `http`: a file with secret headers, one `Name: value` on each line. Each run reads it. Default: none.
    headers_file: PathBuf = "/etc/bellwether/shop.headers" => options.headers_file {};

    /// With `http`: the statuses that are healthy. All others are unhealthy. Default: see `http`.
    expect_status: Vec<String> = ["2xx", 401] => options.expect_status { texts: Texts::OrNumbers, };

    /// With `http`: a text that the first MiB of the body must contain. Default: none.
    expect_text: String = "ready" => options.expect_text { texts: Texts::Verbatim, };

    /// With `http`: whether redirects are followed to any server, and only the last answer counts.
    follow_redirects: bool = false => options.follow_redirects {};

    /// With `http`: a PEM file with the certificate authorities to trust. Default: those of the system.
    tls_ca_file: PathBuf = "/etc/bellwether/ca.pem" => options.tls_ca_file {};

    /// With `http`: the name that is asked for in TLS, and that the certificate must have. Default: the host of the URL.
    tls_server_name: String = "shop.example" => options.tls_server_name {};

    /// With `http`: whether any certificate is accepted.
    tls_skip_verify: bool = false => options.tls_skip_verify {};
}

/// A check of a service on this host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CheckSettings {
    http: Option<String>,
    tcp: Option<String>,
    command: Option<Vec<String>>,
    unit: Option<String>,
    every: Option<Duration>,
    port: Option<u16>,
    options: CheckOptions,
    /// Time from the start of one run to the start of the next.
    pub interval: Duration,
    /// Time after which a run has failed.
    pub timeout: Duration,
}

/// Where the results of a check come from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CheckKind {
    /// The node probes the service.
    Probe(Probe),
    /// The node asks systemd about the unit with this full name.
    Unit(String),
    /// A job reports by itself. It is missed after this time without a report.
    Job(Duration),
}

/// What a check does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Probe {
    /// Requests a URL.
    Http(Url),
    /// Connects to `HOST:PORT`.
    Tcp(String),
    /// Runs a program with its arguments.
    Command(String, Vec<String>),
}

impl CheckSettings {
    /// Its further settings.
    #[doc(hidden)]
    pub fn options(&self) -> &CheckOptions {
        &self.options
    }

    /// Where its results come from.
    ///
    /// # Errors
    /// The key that is wrong, and why; not for a check of a resolved configuration.
    #[doc(hidden)]
    pub fn kind(&self) -> Result<CheckKind, (&'static str, String)> {
        let has_probe = self.http.is_some() || self.tcp.is_some() || self.command.is_some();
        match (has_probe, &self.unit, self.every) {
            (true, None, None) => self.probe().map(CheckKind::Probe),
            (false, Some(unit), None) => full_unit_name(unit).map(CheckKind::Unit).ok_or_else(|| {
                let problem = r#"write the name of one unit, such as "nginx", "postgresql@15-main" or "backup.timer""#;
                ("unit", problem.to_owned())
            }),
            (false, None, Some(every)) => self.job(every),
            (_, _, Some(_)) => {
                let problem = "this key declares a job that reports by itself; for a check that the node runs, write \
                               `interval_ms`";
                Err(("every_ms", problem.to_owned()))
            }
            _ => Err(("", ONE_KEY.to_owned())),
        }
    }

    /// The port at which other hosts reach the service. `is_own` says whether a name or an address means this host.
    #[doc(hidden)]
    pub fn port(&self, is_own: impl Fn(&str) -> bool) -> Option<u16> {
        let checked: Option<Url> = match self.probe() {
            Ok(Probe::Http(url)) => Some(url),
            Ok(Probe::Tcp(address)) => format!("http://{address}").parse().ok(),
            Ok(Probe::Command(..)) | Err(_) => None,
        };
        self.port
            .or(checked.filter(|url| is_own(url.host())).map(|url| url.port()))
    }

    pub(super) fn is_job(&self) -> bool {
        self.every.is_some()
    }

    fn job(&self, every: Duration) -> Result<CheckKind, (&'static str, String)> {
        let of_runs = [
            ("interval_ms", self.interval != DEFAULT_INTERVAL),
            ("timeout_ms", self.timeout != DEFAULT_TIMEOUT),
            ("port", self.port.is_some()),
            (
                "degraded_is_unhealthy",
                self.options.degraded_is_unhealthy == Some(true),
            ),
        ];
        if let Some((key, _)) = of_runs.into_iter().find(|(_, is_set)| *is_set) {
            return Err((
                key,
                "the node does not run a job with `every_ms`; remove this key".to_owned(),
            ));
        }
        let grace = self.options.grace.unwrap_or((every / 10).max(MIN_DEFAULT_JOB_GRACE));
        Ok(CheckKind::Job(every.saturating_add(grace)))
    }

    /// What a check with `http`, `tcp` or `command` does.
    ///
    /// # Errors
    /// The key that is wrong, and why. In a resolved configuration, only the check of a unit or of a job has no probe.
    pub fn probe(&self) -> Result<Probe, (&'static str, String)> {
        match (&self.http, &self.tcp, &self.command) {
            (Some(url), None, None) => url.parse().map(Probe::Http).map_err(|err| ("http", format!("{err}"))),
            (None, Some(address), None) => {
                let url = format!("http://{address}").parse::<Url>().ok();
                let has_port = |url: &Url| address.ends_with(&format!(":{}", url.port())) && url.path() == "/";
                let problem = "write HOST:PORT, such as \"127.0.0.1:5432\" or \"[::1]:5432\"";
                match url.filter(has_port) {
                    Some(_) => Ok(Probe::Tcp(address.clone())),
                    None => Err(("tcp", problem.to_owned())),
                }
            }
            (None, None, Some(command)) => match command.split_first() {
                Some((program, arguments)) if !program.trim().is_empty() && !command.concat().contains('\0') => {
                    Ok(Probe::Command(program.trim().to_owned(), arguments.to_vec()))
                }
                _ => Err((
                    "command",
                    "write the program and its arguments, such as [\"pg_isready\", \"-q\"]".to_owned(),
                )),
            },
            (None, None, None) => Err((
                "",
                "the check has none of the keys `http`, `tcp` and `command`".to_owned(),
            )),
            _ => Err(("", ONE_KEY.to_owned())),
        }
    }
}

const ONE_KEY: &str = "a check needs exactly one of the keys `http`, `tcp`, `command`, `unit` and `every_ms`";

/// The name with its type, as `systemctl` completes it. `None` for a pattern, a template, or no name at all.
fn full_unit_name(given: &str) -> Option<String> {
    let typed = given
        .rsplit_once('.')
        .filter(|(_, suffix)| UNIT_TYPES.split(' ').any(|known| known == *suffix));
    let (name, suffix) = typed.unwrap_or((given, "service"));
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || br":-_.\@".contains(&byte);
    let is_valid = name.bytes().all(is_allowed) && !name.split('@').any(str::is_empty);
    Some(format!("{name}.{suffix}")).filter(|full| is_valid && full.len() <= MAX_UNIT_BYTES)
}

/// The dotted path of a check, or of one of its keys.
pub(super) fn check_key(name: &str, key: &str) -> String {
    match key {
        "" => format!("checks.{name}"),
        key => format!("checks.{name}.{key}"),
    }
}

pub(super) fn resolve(
    given: BTreeMap<String, CheckLayer>,
    origins: &Origins,
) -> Result<BTreeMap<String, CheckSettings>, ConfigError> {
    let resolve_one = |(name, given): (String, CheckLayer)| {
        let mut check = CheckSettings {
            http: None,
            tcp: None,
            command: None,
            unit: None,
            every: None,
            port: None,
            options: CheckOptions::default(),
            interval: DEFAULT_INTERVAL,
            timeout: DEFAULT_TIMEOUT,
        };
        given.apply(CHECK, &mut check, |key| origins.setting(&check_key(&name, key)))?;
        let options = &mut check.options;
        for (key, file) in [
            ("headers_file", &mut options.headers_file),
            ("tls_ca_file", &mut options.tls_ca_file),
        ] {
            if let Some(file) = file {
                *file = origins.expand_home(&check_key(&name, key), file)?;
            }
        }
        Ok((name, check))
    };
    given.into_iter().map(resolve_one).collect()
}

/// Whether a text can be the name of a check or of a tag.
pub(super) fn is_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.@".contains(&byte);
    (1..=MAX_NAME_BYTES).contains(&name.len()) && name.bytes().all(is_allowed)
}

/// The rule of [`is_name`], for errors.
pub(super) const NAME_RULE: &str = "a name has 1 to 64 characters out of a-z, A-Z, 0-9, -, _, . and @";

impl Config {
    /// The full names of the units that have a check, such as `nginx.service`. A name may be an alias of its unit.
    #[doc(hidden)]
    pub fn checked_units(&self) -> BTreeSet<String> {
        let units = self.checks.values().filter_map(|check| check.unit.as_deref());
        units.filter_map(full_unit_name).collect()
    }

    pub(super) fn check_checks(&self) -> Result<(), ConfigError> {
        for (index, (name, check)) in self.checks.iter().enumerate() {
            let refuse = |key: &str, problem: &str| self.origins.invalid(&check_key(name, key), problem);
            if index >= MAX_CHECKS {
                return Err(refuse(
                    "",
                    &format!("a node has at most {MAX_CHECKS} checks; remove some"),
                ));
            }
            if !is_name(name) {
                return Err(refuse("", NAME_RULE));
            }
            self.check_ranges(CHECK, check, |key| check_key(name, key))?;
            let checked = check.kind().and_then(|kind| check.options.check(&kind));
            checked.map_err(|(key, problem)| refuse(key, &problem))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::Layer;

    fn resolved(text: &str) -> Result<Config, String> {
        let layer = Layer::from_toml(text, Path::new("a.toml")).map_err(|err| err.to_string())?;
        Config::resolve(layer).map_err(|err| err.to_string())
    }

    #[test]
    fn checks_and_tags_are_read_and_reloaded() {
        let config =
            resolved("[tags]\nrole = 'web'\n[checks.db]\ncommand = ['pg', '-psecret']\ninterval_ms = '2s'").unwrap();
        let db = &config.checks["db"];
        assert_eq!(db.probe(), Ok(Probe::Command("pg".into(), vec!["-psecret".into()])));
        assert_eq!((db.interval, db.timeout), (Duration::from_secs(2), DEFAULT_TIMEOUT));
        assert_eq!(resolved("").unwrap().changes(&config).live, ["tags", "checks"]);
        let shown = config.to_toml();
        assert!(
            shown.contains("\"role\" = \"web\"") && !shown.contains("-psecret"),
            "{shown}"
        );
    }

    #[test]
    fn a_unit_without_a_type_is_a_service() {
        for (given, full) in [
            (" nginx ", "nginx.service"),
            ("php8.2-fpm", "php8.2-fpm.service"),
            ("postgresql@15-main", "postgresql@15-main.service"),
            (r"srv-my\x2ddata.mount", r"srv-my\x2ddata.mount"),
        ] {
            let config = resolved(&format!("checks.a.unit = '{given}'\nchecks.b.tcp = 'a:1'")).unwrap();
            assert_eq!(Vec::from_iter(config.checked_units()), [full]);
        }
    }

    #[test]
    fn a_job_is_missed_after_its_period_and_its_grace() {
        for (keys, minutes) in [
            ("every_ms = '1h', grace_ms = '10m'", 70),
            ("every_ms = '1d'", 1584),
            ("every_ms = '1m'", 2),
        ] {
            let config = resolved(&format!("checks.a = {{{keys}}}")).unwrap();
            assert_eq!(
                config.checks["a"].kind(),
                Ok(CheckKind::Job(Duration::from_mins(minutes)))
            );
        }
    }

    #[test]
    fn arguments_and_expected_texts_keep_their_blanks() {
        let text = "checks.a.command = ['grep', ' /data ', '']\nchecks.b = {http = 'http://a', expect_text = ' up'}";
        let checks = resolved(text).unwrap().checks;
        assert_eq!(
            checks["a"].probe(),
            Ok(Probe::Command("grep".into(), vec![" /data ".into(), String::new()]))
        );
        assert_eq!(checks["b"].options.expect_text.as_deref(), Some(" up"));
    }

    #[test]
    fn statuses_are_read_in_each_form_and_headers_are_not_shown() {
        for statuses in ["204", "'204'", "[401, 204]", "['2XX']"] {
            let text = format!("[checks.a]\nhttp = 'http://a'\nheaders = ['Key: hush']\nexpect_status = {statuses}");
            let config = resolved(&text).unwrap();
            let expects = |status| config.checks["a"].options.expects(status);
            assert_eq!((expects(204), expects(304)), (Some(true), Some(false)), "{statuses}");
            assert!(!config.to_toml().contains("hush"));
        }
    }

    #[test]
    fn options_that_cannot_work_are_refused() {
        for (keys, expected) in [
            ("tcp = 'a:1', expect_text = 'up'", "only for a check with `http`"),
            ("tcp = 'a:1', severity = 'loud'", "write \"warning\""),
            ("tcp = 'a:1', grace_ms = 0", "is 0"),
            ("tcp = 'a:1', unit = 'a'", "exactly one of"),
            ("tcp = 'a:1', every_ms = '1h'", "write `interval_ms`"),
            ("every_ms = '1h', timeout_ms = '1m'", "does not run a job"),
            ("unit = 'php*'", "the name of one unit"),
            ("unit = 'getty@.service'", "the name of one unit"),
            ("unit = ''", "the name of one unit"),
            ("http = 'http://a', expect_status = 20", "write statuses"),
            ("http = 'http://a', expect_status = []", "write statuses"),
            ("http = 'http://a', expect_text = ''", "is empty"),
            ("http = 'http://a', headers = ['Bearer a:b']", "`Name: value`"),
            ("http = 'https://a', tls_server_name = 'a:443'", "write a host name"),
            (
                "http = 'https://a', tls_ca_file = 'a', tls_skip_verify = true",
                "remove one",
            ),
        ] {
            let err = resolved(&format!("checks.a = {{{keys}}}")).unwrap_err();
            assert!(err.contains(expected), "{err}");
        }
    }

    #[test]
    fn settings_that_have_slipped_below_the_tags_are_named() {
        let warnings = resolved("name = 'a'\n[tags]\nname = 'b'\nrole = 'c'\ndata_dir = '/d'")
            .unwrap()
            .warnings();
        assert!(
            matches!(&warnings[..], [only] if only.starts_with("a.toml:5: `tags.data_dir`")),
            "{warnings:?}"
        );
        for text in ["[tags]\nseeds = ['b']", "seeds = ['b']\n[tags]\nsecret_file = '/s'"] {
            let err = resolved(text).unwrap_err();
            assert!(
                err.contains("`tags.se") && err.contains("above the first [table]"),
                "{err}"
            );
        }
    }

    #[test]
    fn an_error_names_the_line_and_the_right_form() {
        let many: String = (0..=MAX_CHECKS)
            .map(|n| format!("[checks.c{n:03}]\ntcp = 'a:1'\n"))
            .collect();
        for (text, expected) in [
            ("[checks.a]", "a.toml:1: `checks.a`: a check needs exactly one of"),
            (
                "[checks.a]\nhttp = 'http://a'\ntcp = 'a:1'",
                "a.toml:1: `checks.a`: a check needs exactly one of",
            ),
            (
                "[checks.a]\nhttp = 'a/health'",
                "a.toml:2: `checks.a.http`: the URL must begin with",
            ),
            ("[checks.a]\ntcp = 'db'", "a.toml:2: `checks.a.tcp`: write HOST:PORT"),
            (
                "[checks.a]\ntcp = 'db:1/x:1'",
                "a.toml:2: `checks.a.tcp`: write HOST:PORT",
            ),
            (
                "[checks.a]\ncommand = []",
                "a.toml:2: `checks.a.command`: write the program",
            ),
            (
                "[checks.a]\ncommand = 'true'",
                "a.toml:2: `checks.a.command` must be a list of strings",
            ),
            (
                "[checks.a]\ninterval = '1s'",
                "a.toml:2: unknown key `checks.a.interval`; write `interval_ms`",
            ),
            (
                "[checks.a]\ntcp = 'a:1'\ntimeout_ms = 0",
                "a.toml:3: `checks.a.timeout_ms` is 0",
            ),
            ("[checks.'a b']\ntcp = 'a:1'", "a.toml:1: `checks.a b`: a name has"),
            (
                "[checks]\ntcp = 'a:1'",
                "a.toml:2: `checks.tcp` must be a table, [checks.NAME]",
            ),
            (&many, "a.toml:513: `checks.c256`: a node has at most 256 checks"),
            ("[tags]\nrack = 7", "a.toml:2: `tags.rack` must be a string in quotes"),
            ("[tags]\n'a=b' = 'c'", "a.toml:2: `tags.a=b`: a name has"),
            (
                "[tags]\na = 'b,c'",
                "a.toml:2: `tags.a`: the value of a tag has no comma",
            ),
            (
                &format!("[tags]\na = '{}'", "x".repeat(512)),
                "a.toml:2: `tags.a`: a node has at most 16 tags",
            ),
        ] {
            let err = resolved(text).unwrap_err();
            assert!(err.starts_with(expected), "{err}");
        }
    }
}
