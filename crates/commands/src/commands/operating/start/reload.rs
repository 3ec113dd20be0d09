//! Reloads the configuration of a running node: validates all of it first, then applies the settings that need no
//! restart.

use std::path::PathBuf;

use anyhow::Context;
use bellwether::audit::Change;
use bellwether::config::{ConfigError, TlsFiles};
use bellwether::{Config, Node};
use bellwether_gateway::Reloaded;
use bellwether_message::Timestamp;
use bellwether_outside::Endpoints;
use bellwether_problems::{Kind, Problem};
use bellwether_text::shortened;
use serde_json::{Map, Value, json};

use super::certificate_watch::CertificateWatch;
use super::checks::Checks;
use super::files::{Files, ListenerTls, read_files_of_checks};
use super::key_watch::KeyWatch;
use super::live_settings::{CERTIFICATE, LiveSettings};
use super::{SERVING, log_warnings};
use crate::commands::operating::doctor::first_to_expire;
use crate::failure::Failure;
use crate::logging;
use crate::output::printable;
use crate::settings::Settings;
use crate::systemd::Systemd;

/// Name under which a reload reports changed endpoints, or changed secrets of them.
const ENDPOINTS: &str = "endpoints";
/// Name under which a reload reports the secrets. It is not a configuration key, since they come from a file of their
/// own or the environment.
pub(super) const SECRETS: &str = "secrets";
/// Part of an error that fits the title of an alert beside the remedy.
const REASON_BYTES: usize = 240;

/// The configuration in force, its sources, and everything that it applies to.
pub(super) struct Reloader {
    pub(super) settings: Settings,
    /// The settings that apply now. Settings that need a restart still have their values from the start of the node.
    pub(super) current: Config,
    pub(super) node: Node,
    pub(super) endpoints: Endpoints,
    pub(super) checks: Checks,
    pub(super) live_settings: LiveSettings,
    pub(super) certificate: CertificateWatch,
    pub(super) keys: KeyWatch,
    pub(super) systemd: Systemd,
}

/// A new configuration that has been validated.
struct NewConfig {
    newer: Config,
    /// The configuration to apply: new values of settings that need no restart, current values of all others.
    to_apply: Config,
    endpoints: bellwether_outside::Settings,
    files: Files,
    key_file: Option<PathBuf>,
}

impl Reloader {
    /// Reloads the configuration and returns the changes. On an error nothing changes. Logs the outcome either way.
    pub(super) async fn reload(&mut self, by: &str) -> Result<Reloaded, String> {
        self.systemd.reloading();
        let read = self.read().await;
        let before = shown_settings(&self.current);
        let reloaded = read.and_then(|new_config| self.apply(new_config));
        self.report(reloaded.as_ref().err());
        let reloaded = reloaded.map_err(|err| format!("{err:#}"));
        match &reloaded {
            Ok(reloaded) => {
                self.systemd.ready(SERVING).await;
                let Reloaded {
                    changed, needs_restart, ..
                } = reloaded;
                let change = Change::new("configuration", self.node.id().as_str(), "reload");
                let change = change.fields(json!({"changed": changed, "needs_restart": needs_restart}));
                self.node
                    .internals()
                    .audit(by, change.values(&before, &shown_settings(&self.current)));
                let (changed, needs_restart) = (changed.join(" "), needs_restart.join(" "));
                let unchanged = reloaded.unchanged;
                tracing::info!(by, changed, needs_restart, unchanged, "configuration reloaded");
            }
            Err(message) => {
                self.systemd
                    .ready(&format!(
                        "serving with the previous configuration; the new one is invalid: {message}"
                    ))
                    .await;
                tracing::error!(by, err = message, "invalid configuration; nothing was changed");
            }
        }
        reloaded
    }

    /// Ends the checks, and closes the socket for `bellwether keys`.
    pub(super) fn stop(&mut self) {
        self.keys.follow(None);
        self.checks.stop();
    }

    /// Raises or ends the alert about a refused reload. The sender of a signal learns nothing of the refusal.
    fn report(&self, refusal: Option<&anyhow::Error>) {
        let (keeper, host) = (self.node.internals().keeper(), self.node.id());
        let problem = |words: String| Problem::new(Kind::ReloadRefused, host, words).context(json!({"node": host}));
        let Some(err) = refusal else {
            return keeper.end(problem(format!("{host} has reloaded its configuration")));
        };
        let reason = self.public_reason(err).unwrap_or_else(|| "see its log".to_owned());
        let reason = printable(shortened(&reason, REASON_BYTES));
        let refused = problem(format!(
            "{host} has refused to reload its configuration: {reason}. To do: on {host}, correct what `bellwether reload` or \
             the node's log names, and reload again"
        ));
        keeper.hold_anew_if_differs("reason", refused.context(json!({"reason": reason})));
    }

    /// What an alert may say of an error. Alerts leave the host, and most errors can quote a value,
    /// which may be a password. Of these errors, only the place is told.
    fn public_reason(&self, err: &anyhow::Error) -> Option<String> {
        match err.downcast_ref::<ConfigError>() {
            Some(ConfigError::UnknownKey { file, line, key, .. }) => {
                return Some(format!("{}:{line}: unknown key `{key}`", file.display()));
            }
            Some(err @ (ConfigError::OutOfRange { .. } | ConfigError::Unreadable { .. })) => {
                return Some(err.to_string());
            }
            _ => {}
        }
        let (words, file) = (format!("{err:#}"), format!("{}:", self.settings.file()?.display()));
        let line: usize = words.split_once(&file)?.1.split(':').next()?.parse().ok()?;
        Some(format!("see {file}{line}"))
    }

    /// Ends the alerts about an earlier configuration: a node that has started has accepted its settings. Call it at intervals.
    pub(super) fn end_former_alerts(&self) {
        self.node
            .internals()
            .keeper()
            .end_where(Kind::ReloadRefused, |alert| !alert.is_of_this_epoch);
        self.checks.end_former_alerts();
    }

    /// Waits until a certificate in force may have been replaced on disk. Cancel safe.
    pub(super) async fn certificate_replaced(&mut self) {
        let files = self.current.tls.iter().chain(&self.current.team_tls);
        self.certificate.replaced(files.collect()).await;
    }

    /// Uses the certificates that are on disk for new connections, or keeps a previous one if that is not possible.
    pub(super) async fn renew_certificate(&mut self) {
        self.renew(self.current.tls.clone(), LiveSettings::set_certificate)
            .await;
        self.renew(self.current.team_tls.clone(), LiveSettings::set_team_certificate)
            .await;
    }

    async fn renew(&mut self, files: Option<TlsFiles>, set: fn(&mut LiveSettings, ListenerTls) -> bool) {
        let Some(files) = files else { return };
        let reading = tokio::task::spawn_blocking(move || ListenerTls::of(&files));
        match reading.await.context("the certificate could not be read").flatten() {
            Ok(tls) => {
                if set(&mut self.live_settings, tls) {
                    tracing::info!("certificate replaced; new connections use it");
                }
            }
            Err(err) => {
                let err = format!("{err:#}");
                tracing::warn!(
                    err,
                    "the certificate on disk cannot be used; the previous one stays in force"
                );
            }
        }
    }

    /// Raises alerts about the certificate and about tokens that expire soon.
    pub(super) fn check_expiries(&self) {
        let of_team = self.live_settings.team_tls.iter().map(|(certified, _)| certified);
        let periods = of_team.chain(&self.live_settings.certified).filter_map(first_to_expire);
        let certificate = periods.min_by_key(|period| *period.end());
        let tokens = self.live_settings.access.tokens_in_use(Timestamp::now()).into_iter();
        let tokens = tokens.map(|token| (token.principal, token.issued_at..=token.expires_at));
        self.node.internals().check_expiries(certificate, tokens);
        // A token may have raised its alert before its holder opened the dashboard.
        let personal = self.live_settings.access.personal_tokens();
        self.node.internals().keeper().end_where(Kind::TokenExpiring, |alert| {
            let expires_at = alert.text("expires_at").and_then(|at| at.parse::<Timestamp>().ok());
            personal
                .iter()
                .any(|token| token.principal == alert.subject && Some(token.expires_at) == expires_at)
        });
    }

    /// Raises or ends the warning about forwarded requests. It outlasts a time without any, since the proxy may still be there.
    pub(super) fn check_forwarded(&self) {
        let (access, keeper, host) = (
            &self.live_settings.access,
            self.node.internals().keeper(),
            self.node.id(),
        );
        let problem = |words: String| Problem::new(Kind::OpenToProxy, host, words).context(json!({"node": host}));
        let has_served = access.take_forwarded();
        if !access.is_open() || !self.current.integration.alerting.forwarded_requests {
            keeper.end(problem(format!(
                "{host} has access control, or its warning is turned off"
            )));
        } else if has_served {
            let open = problem(format!(
                "{host} has no [access], and gives all rights to requests that a proxy has forwarded. To do: point the proxy at \
                 `team_url`, or add [access]"
            ));
            keeper.hold(open.observed_at(Timestamp::now()));
        }
    }

    /// Reads the configuration on a blocking thread, since files and name lookups may take time.
    async fn read(&self) -> anyhow::Result<NewConfig> {
        let (settings, current) = (self.settings.clone(), self.current.clone());
        let reading = tokio::task::spawn_blocking(move || NewConfig::of(&settings, &current));
        reading.await.context("the configuration could not be read")?
    }

    fn apply(&mut self, new_config: NewConfig) -> anyhow::Result<Reloaded> {
        let NewConfig {
            newer,
            mut to_apply,
            endpoints,
            files,
            key_file,
        } = new_config;
        let differing = self.current.changes(&newer);
        let mut reloaded = Reloaded {
            changed: self.current.changes(&to_apply).live,
            needs_restart: differing.at_restart,
            unchanged: differing.unchanged,
        };
        // Secrets first, since they are the only setting that the node may still refuse.
        self.replace_secrets(&newer, &mut to_apply, &mut reloaded)?;
        self.keys.follow(key_file.filter(|_| !to_apply.secrets.is_empty()));
        self.node.take_over(&self.current, &to_apply);
        self.checks.configure(&to_apply.checks);
        let mut files_of = self.live_settings.apply(&self.current, &to_apply, files);
        if self.endpoints.configure(endpoints) {
            files_of.push(ENDPOINTS);
        }
        for key in files_of {
            let is_listed = reloaded.changed.iter().any(|listed| listed == key);
            if !is_listed {
                // The setting is unchanged, but the content of its file is not.
                reloaded.unchanged -= usize::from([CERTIFICATE, ENDPOINTS].contains(&key));
                reloaded.changed.push(key.to_owned());
            }
        }
        if self.current.log != to_apply.log {
            logging::set_filter(to_apply.log.as_deref());
        }
        log_warnings(&to_apply);
        self.current = to_apply;
        Ok(reloaded)
    }

    /// Passes the secrets of the new configuration to the node if they differ from the current ones, and stores them in
    /// `to_apply`. The listeners follow the node.
    fn replace_secrets(&self, newer: &Config, to_apply: &mut Config, reloaded: &mut Reloaded) -> anyhow::Result<()> {
        if to_apply.secrets.is_same(&newer.secrets) {
            reloaded.unchanged += 1;
        } else if to_apply.secrets.is_empty() || newer.secrets.is_empty() {
            // A running node cannot get a mesh if it has none, nor lose it.
            reloaded.needs_restart.push(SECRETS.to_owned());
        } else {
            let replaced = self.node.replace_secrets(&newer.secrets);
            replaced.context("the secrets cannot be replaced")?;
            to_apply.secrets = newer.secrets.clone();
            reloaded.changed.push(SECRETS.to_owned());
        }
        Ok(())
    }
}

/// The settings as `config show` prints them, which is without secrets, by dotted key. A list of tables is one setting.
fn shown_settings(config: &Config) -> Value {
    let mut settings = Map::new();
    let mut tables = vec![(
        String::new(),
        config.to_toml().parse::<toml::Table>().unwrap_or_default(),
    )];
    while let Some((prefix, table)) = tables.pop() {
        for (key, value) in table {
            match value {
                toml::Value::Table(inner) => tables.push((format!("{prefix}{key}."), inner)),
                value => drop(settings.insert(format!("{prefix}{key}"), json!(value))),
            }
        }
    }
    settings.into()
}

impl NewConfig {
    fn of(settings: &Settings, current: &Config) -> anyhow::Result<Self> {
        let newer = settings.resolve().map_err(Failure::into_error)?;
        let to_apply = current.taking_over(&newer);
        to_apply
            .check()
            .context("some settings are valid only together with others that need a restart; restart the node")?;
        // Read everything that a restart would read, so that a restart does not fail because of it.
        read_files_of_checks(&newer, |_| true)?;
        let mut files = Files::read(&newer)?;
        if to_apply.tls != newer.tls {
            files.tls = None;
        }
        let endpoints = bellwether_outside::Settings::read(&to_apply)?;
        Ok(Self {
            newer,
            to_apply,
            endpoints,
            files,
            key_file: settings.key_file(),
        })
    }
}
