//! Output of the resolved configuration as TOML, for `config show`.

use std::fmt::Write;

use bellwether_access::{ANONYMOUS, Grant, Permission, Principal};
use bellwether_message::Instance;
use bellwether_protocol::own_address::Choice;

use super::Config;
use super::checks::{CHECK, check_key};
use super::definition::Given;
use super::definition::{Definition, Value};
use super::endpoint::Secret;
use super::endpoints::{ENDPOINT, endpoint_key};
use super::instance::{INSTANCE, instance_key};
use super::integration::resources::{RESOURCE, resource_key};
use super::integration::store_monitoring::{STORE, STORES, store_key};
use super::integration::{INTEGRATION, tables};
use super::layer::NODE;
use super::limits::LIMITS;
use super::mesh_addresses::network_text;
use super::origin::Origin;
use super::thresholds::{THRESHOLD, threshold_key};

impl Config {
    /// Writes all effective values as a configuration file, with a comment that names the source of each, unless it is
    /// a default. Of the secrets only the number is shown: `# secrets: 2`, or `# secrets: none`. Except for the
    /// secrets, the text resolves to the same configuration.
    pub fn to_toml(&self) -> String {
        let mut lines = Lines {
            config: self,
            text: String::new(),
        };
        for definition in NODE {
            match definition.key {
                "secret_file" => lines.secrets(),
                "listen" if self.follows_seeds() => {
                    lines.comment("listen: the private address from which this host reaches its seeds");
                }
                key => lines.setting(definition, self.shown(definition), key),
            }
        }
        for (instance, settings) in Instance::ALL.into_iter().zip(&self.instances) {
            lines.push(&format!("\n[instances.{instance}]"));
            lines.settings(INSTANCE, settings, |key| instance_key(instance, key));
        }
        let mut integration = self.integration.clone();
        if let Some((_login, address)) = self.integration.proxy.url.expose().rsplit_once('@') {
            integration.proxy.url = Secret::new(&format!("http://…@{address}"));
        }
        let heartbeat = self.integration.heartbeat_url.expose();
        if let Ok(url) = heartbeat.parse::<crate::endpoint::Url>()
            && url.origin() != heartbeat
        {
            integration.heartbeat_url = Secret::new(&format!("{}/…", url.origin()));
        }
        for table in tables() {
            lines.push(&format!("\n[{table}]"));
            let of_table = INTEGRATION.iter().filter(|definition| definition.table() == table);
            lines.settings(of_table, &integration, str::to_owned);
        }
        lines.stores();
        lines.resources();
        lines.tags();
        lines.checks();
        lines.thresholds();
        lines.endpoints();
        lines.limits();
        lines.access();
        lines.text
    }

    /// The value of a key above the tables. A listener is shown as it was given, so that `localhost` remains both of
    /// its addresses, and a network is not replaced by its present address.
    pub(super) fn shown(&self, definition: &Definition<Self>) -> Option<Value> {
        let addresses = self.address_settings();
        match (definition.key, addresses.listen_choice, addresses.advertise_in) {
            ("listen", Some(Choice::In(network)), _) => {
                return Some(Value::Text(network_text(&network, Some(self.listen.port()))));
            }
            ("advertise", _, Some((network, port))) => return Some(Value::Text(network_text(&network, port))),
            _ => {}
        }
        match self.second_address(definition.key) {
            Some(address) => Some(Value::Text(format!("localhost:{}", address.port()))),
            None => definition.read(self),
        }
    }

    /// The comment with the origin of a setting, `  # bellwether.toml:3`; empty for defaults.
    fn origin_comment(&self, key: &str) -> String {
        match self.origins.exactly(key) {
            None | Some(Origin::Program) => String::new(),
            Some(origin) => format!("  # {origin}"),
        }
    }
}

struct Lines<'a> {
    config: &'a Config,
    text: String,
}

impl Lines<'_> {
    /// Writes the settings of a table; `path` returns the dotted key of each.
    fn settings<'a, T: 'a>(
        &mut self,
        definitions: impl IntoIterator<Item = &'a Definition<T>>,
        settings: &T,
        path: impl Fn(&str) -> String,
    ) {
        for definition in definitions {
            self.setting(definition, definition.read(settings), &path(definition.key));
        }
    }

    fn setting<T>(&mut self, definition: &Definition<T>, value: Option<Value>, path: &str) {
        match (value, definition.options.unset) {
            (Some(value), _) => self.table_value(path, definition.name(), &as_toml(value)),
            (None, "") => {}
            (None, "off") => self.table_value(path, definition.name(), &text("off".to_owned())),
            (None, unset) => self.comment(&format!("{}: {unset}", definition.name())),
        }
    }

    fn secrets(&mut self) {
        match self.config.secrets.len() {
            0 => self.comment("secrets: none"),
            number => self.comment(&format!(
                "secrets: {number}{}",
                self.config.origin_comment("secret_file")
            )),
        }
    }

    fn comment(&mut self, comment: &str) {
        self.push(&format!("# {comment}"));
    }

    /// Writes only the keys that a store has of its own: the others follow `[health_monitoring]`.
    fn stores(&mut self) {
        for (store, given) in &self.config.integration.store_monitoring {
            self.push(&format!("\n[{STORES}.{}]", text(store.clone())));
            for definition in STORE {
                self.setting(
                    definition,
                    given.value(definition.key),
                    &store_key(store, definition.key),
                );
            }
        }
    }

    fn resources(&mut self) {
        for (name, given) in &self.config.integration.resources {
            self.push(&format!("\n[resources.{}]", text(name.clone())));
            for definition in RESOURCE {
                self.setting(
                    definition,
                    given.value(definition.key),
                    &resource_key(name, definition.key),
                );
            }
        }
    }

    fn tags(&mut self) {
        let tags = &self.config.integration.tags;
        if !tags.is_empty() {
            self.push("\n[tags]");
        }
        for (name, value) in tags {
            self.table_value(&format!("tags.{name}"), &text(name.clone()), &text(value.clone()));
        }
    }

    /// Writes the checks without their URLs, headers and commands, which may have passwords: a reload audits what is shown.
    fn checks(&mut self) {
        for (name, check) in &self.config.checks {
            self.push(&format!("\n[checks.{}]", text(name.clone())));
            for definition in CHECK {
                let (key, path) = (definition.key, check_key(name, definition.key));
                match definition.read(check) {
                    _ if check.is_job() && ["interval_ms", "timeout_ms"].contains(&key) => {}
                    Some(_) if ["http", "command", "headers"].contains(&key) => {
                        let from = self.config.origin_comment(&path);
                        self.comment(&format!("{key}: not shown, since it may be secret{from}"));
                    }
                    value => self.setting(definition, value, &path),
                }
            }
        }
    }

    fn thresholds(&mut self) {
        let config = self.config;
        if config.integration.thresholds.is_empty() {
            return self.push("\n# thresholds: none");
        }
        for (index, threshold) in config.integration.thresholds.iter().enumerate() {
            self.push("\n[[thresholds]]");
            self.settings(THRESHOLD, threshold, |key| threshold_key(index, key));
            if !threshold.labels.is_empty() {
                let labels = toml::Value::from(threshold.labels.clone()).to_string();
                self.table_value(&threshold_key(index, "labels"), "labels", &labels);
            }
        }
    }

    /// Writes the endpoints as they are given, without their URLs: these are often secret.
    fn endpoints(&mut self) {
        let config = self.config;
        if config.endpoints.is_empty() {
            return self.push("\n# endpoints: none");
        }
        for (index, settings) in config.endpoints.iter().enumerate() {
            self.push("\n[[endpoints]]");
            let shown = ENDPOINT.iter().filter(|definition| definition.key != "url");
            self.settings(shown, &settings.given, |key| endpoint_key(index, key));
            if settings.given.url.is_some() {
                let from = config.origin_comment(&endpoint_key(index, "url"));
                self.comment(&format!("url: not shown, since it may be secret{from}"));
            }
        }
    }

    fn limits(&mut self) {
        self.push("\n[limits]");
        self.settings(LIMITS, &self.config.limits.whole(), str::to_owned);
    }

    fn access(&mut self) {
        let Some(access) = &self.config.access else {
            return self.push("\n# access: every client may do everything");
        };
        self.push("\n[access]");
        let rights: Vec<String> = access.anonymous.iter().flat_map(anonymous_rights).collect();
        self.table_value("access.anonymous", ANONYMOUS, &toml::Value::from(rights).to_string());
        match &access.revoked_tokens {
            Some(file) => self.table_value(
                "access.revoked_tokens",
                "revoked_tokens",
                &text(file.display().to_string()),
            ),
            None => self.comment("revoked_tokens: none"),
        }
        for (index, principal) in access.principals.iter().enumerate() {
            self.principal(&format!("access.principals[{index}]"), principal);
        }
    }

    fn principal(&mut self, path: &str, principal: &Principal) {
        self.push("\n[[access.principals]]");
        let grant = principal.grant();
        let ids = |ids: &[u32]| toml::Value::from(ids.iter().map(|id| i64::from(*id)).collect::<Vec<_>>()).to_string();
        let list = |list: &[Permission]| {
            let texts: Vec<String> = list.iter().map(Permission::to_string).collect();
            toml::Value::from(texts).to_string()
        };
        for (key, value) in [
            ("name", text(principal.name().to_owned())),
            ("uid", ids(principal.uids())),
            ("gid", ids(principal.gids())),
            ("allow_publish", list(&grant.allow_publish)),
            ("allow_subscribe", list(&grant.allow_subscribe)),
            ("deny_publish", list(&grant.deny_publish)),
            ("deny_subscribe", list(&grant.deny_subscribe)),
            ("look", grant.look.to_string()),
            ("administer", grant.administer.to_string()),
            ("administer_endpoints", grant.administer_endpoints.to_string()),
        ] {
            self.table_value(&format!("{path}.{key}"), key, &value);
        }
        for definition in LIMITS {
            let Some(value) = definition.read(principal.limits()) else {
                continue;
            };
            self.table_value(&format!("{path}.{}", definition.key), definition.key, &as_toml(value));
        }
    }

    /// Writes a key in a table; `path` is its full dotted key.
    fn table_value(&mut self, path: &str, key: &str, value: &str) {
        let from = self.config.origin_comment(path);
        self.push(&format!("{key} = {value}{from}"));
    }

    fn push(&mut self, line: &str) {
        writeln!(self.text, "{line}").expect("writing to a String cannot fail");
    }
}

/// The rights of clients without credentials, in the syntax of `access.anonymous`.
fn anonymous_rights(grant: &Grant) -> Vec<String> {
    let flags = [
        ("look", grant.look),
        ("administer", grant.administer),
        ("administer_endpoints", grant.administer_endpoints),
    ];
    let flags = flags.into_iter().filter(|(_, on)| *on).map(|(name, _)| name.to_owned());
    let publish = grant
        .allow_publish
        .iter()
        .map(|permission| format!("publish {permission}"));
    let subscribe = grant
        .allow_subscribe
        .iter()
        .map(|permission| format!("subscribe {permission}"));
    flags.chain(publish).chain(subscribe).collect()
}

/// Formats a value as TOML.
fn as_toml(value: Value) -> String {
    match value {
        Value::Flag(on) => on.to_string(),
        Value::Number(number) => number.to_string(),
        // With a decimal point, which TOML requires for a float.
        Value::Decimal(number) => toml::Value::Float(number).to_string(),
        Value::Text(value) => text(value),
        Value::Path(path) => text(path.display().to_string()),
        Value::Texts(texts) => toml::Value::from(texts).to_string(),
    }
}

/// Formats a string with TOML's quotes and escapes.
fn text(text: String) -> String {
    toml::Value::String(text).to_string()
}
