//! The tables `endpoints`, as given and as resolved.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use bellwether_message::Pattern;
use serde_json::{Map, Value as Json};

use super::Config;
use super::definition::{Given, Texts, Value, layer, within};
use super::error::ConfigError;
use super::origin::Origins;
use super::secrets::read_secret_lines;
use crate::endpoint::address::{NetworkError, Networks};
use crate::endpoint::{Endpoint, EndpointError, EndpointName, EndpointNameError, MAX_ENDPOINTS};

layer! {
    /// One endpoint as a layer gave it. `None`: not given.
    #[derive(Clone, Debug, Default, PartialEq, Eq)]
    #[allow(rustdoc::broken_intra_doc_links, reason = "the texts have lists of the file")]
    pub struct EndpointLayer(ENDPOINT, ENDPOINT_EXAMPLE, EndpointLayer) {}

    /// Name of the endpoint, unique: 1 to 40 letters, digits, `_` and `-`. Required.
    name: String = "billing" => name {};

    /// What it is: "webhook" for messages; for alerts "email", "ntfy", "telegram", "discord", "teams", "slack",
    /// "pagerduty" or "alertmanager". Required.
    kind: String = "webhook" => kind {};

    /// Where requests are sent, https:// or http://; to the internet only https. Default for "pagerduty": its service
    /// in the US. "telegram" needs none. For "email": smtp://HOST (STARTTLS), smtps://HOST or smtp+plain://HOST.
    url: String = "https://billing.example.com/events" => url {};

    /// File with the secrets, one per line. For "webhook": `whsec_…`, as `bellwether endpoints secret` prints it; with
    /// two, each request has two signatures. For "pagerduty": the integration key. For "email": the password. For
    /// "telegram": the token of the bot. For "alertmanager" and "ntfy": a token, if it needs one. A URL that is secret,
    /// such as that of "slack", "discord" or "teams", is a line here, too, and not in `url`.
    secret_file: PathBuf = "/etc/bellwether/billing.secret" => secret_file {};

    /// For "webhook": the messages that it gets, each as INSTANCE/PATTERN, up to 64.
    patterns: Vec<String> = ["events/orders:*"] => patterns {};

    /// For "webhook": "cloudevents" sends messages as CloudEvents in JSON, "payload" only their payloads.
    body: String = "cloudevents" => body {};

    /// For "webhook": messages with the same key are sent in order, "level:N" for a level of the topic, or
    /// "header:NAME".
    order_by: String = "level:2" => order_by {};

    /// For "webhook": requests that may be under way at once, 1 to 64.
    max_requests: u64 = 8 => max_requests { range: within(1, 64, "requests"), };

    /// The least severe alerts that it gets, "info", "warning", "error" or "critical". Default for "webhook": all. A
    /// webhook also gets the messages that have no severity.
    severity: String = "error" => severity {};

    /// For alerts: the escalation level from which on it gets one, 1 to 3. With 1 it gets alerts at once.
    level: u64 = 1 => level { range: within(1, 3, "(an escalation level)"), };

    /// For alerts: only those of these services, such as ["db"], and those about their hosts. Default: all.
    services: Vec<String> = [] => services {};

    /// For alerts: only those on hosts with these tags, such as ["role=db"]. Default: all.
    tags: Vec<String> = [] => tags {};

    /// For "email": the address of the sender. Required.
    from: String = "bellwether@example.com" => from {};

    /// For "email": the addresses of the recipients, up to 20. For "telegram": one chat, by its id. Required for both.
    to: Vec<String> = ["ops@example.com"] => to { texts: Texts::OrNumbers, };

    /// For alerts: whether notifications quote the logged error behind their alert, true or false.
    quote_logs: bool = false => quote_logs {};
}

/// An endpoint of the configuration, whose secrets are still in their file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndpointSettings {
    pub(super) given: EndpointLayer,
    name: EndpointName,
    pub(super) endpoint: Endpoint,
}

/// Why a setting of an endpoint is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the messages describe the fields")]
pub enum EndpointProblem {
    /// A required key is missing.
    #[error("this endpoint has no `{key}`; give each a `name` and a `kind`")]
    Missing { key: &'static str },
    /// The name is invalid.
    #[error(transparent)]
    Name(#[from] EndpointNameError),
    /// Two endpoints have the same name.
    #[error("the name `{name}` is taken by another endpoint; give each its own")]
    Duplicate { name: EndpointName },
    /// Too many endpoints.
    #[error("there are {given} endpoints, but at most {MAX_ENDPOINTS} are allowed")]
    TooMany { given: usize },
    /// The endpoint is incomplete, or one of its values is invalid.
    #[error(transparent)]
    Endpoint(#[from] EndpointError),
    /// Text that is not a network.
    #[error(transparent)]
    Network(#[from] NetworkError),
}

/// Returns the path of a list element: `endpoints[2]`.
fn element(index: usize) -> String {
    format!("endpoints[{index}]")
}

/// Returns the path of an endpoint's key: `endpoints[2].kind`.
pub(super) fn endpoint_key(index: usize, key: &str) -> String {
    format!("{}.{key}", element(index))
}

/// Parses the endpoints of a layer.
pub(super) fn resolve(given: Vec<EndpointLayer>, origins: &Origins) -> Result<Vec<EndpointSettings>, ConfigError> {
    let refuse = |path: &str, problem| ConfigError::Endpoint {
        setting: origins.setting(path),
        problem,
    };
    if given.len() > MAX_ENDPOINTS {
        return Err(refuse(
            &element(MAX_ENDPOINTS),
            EndpointProblem::TooMany { given: given.len() },
        ));
    }
    let mut endpoints: Vec<EndpointSettings> = Vec::new();
    for (index, mut given) in given.into_iter().enumerate() {
        if let Some(file) = &mut given.secret_file {
            *file = origins.expand_home(&endpoint_key(index, "secret_file"), file)?;
        }
        let missing = |key| refuse(&element(index), EndpointProblem::Missing { key });
        let name = given.name.as_deref().ok_or_else(|| missing("name"))?;
        let name: EndpointName = name
            .parse()
            .map_err(|err| refuse(&endpoint_key(index, "name"), EndpointProblem::Name(err)))?;
        if endpoints.iter().any(|other| other.name == name) {
            return Err(refuse(
                &endpoint_key(index, "name"),
                EndpointProblem::Duplicate { name },
            ));
        }
        if given.kind.is_none() {
            return Err(missing("kind"));
        }
        for definition in ENDPOINT {
            if let Some(value) = definition.read(&given) {
                definition.check(&value, || origins.setting(&endpoint_key(index, definition.key)))?;
            }
        }
        let endpoint = Endpoint::parse(fields(&given)).map_err(|err| refuse(&element(index), err.into()))?;
        endpoints.push(EndpointSettings { given, name, endpoint });
    }
    Ok(endpoints)
}

/// The fields of the endpoint itself, as in the API.
fn fields(given: &EndpointLayer) -> Map<String, Json> {
    let keys = given
        .keys()
        .into_iter()
        .filter(|key| !["name", "secret_file"].contains(key));
    let json = |value| match value {
        Value::Number(number) => number.into(),
        Value::Texts(texts) => texts.into(),
        Value::Text(text) => text.into(),
        Value::Flag(flag) => flag.into(),
        // No key has another form.
        Value::Decimal(_) | Value::Path(_) => Json::Null,
    };
    keys.filter_map(|key| Some((key.to_owned(), json(given.value(key)?))))
        .collect()
}

impl Config {
    /// Reads the secrets of the endpoints from their files, and checks that every endpoint is complete.
    ///
    /// # Errors
    /// The first file that cannot be used, or the first endpoint that lacks something.
    pub fn read_endpoints(&self) -> Result<BTreeMap<EndpointName, Endpoint>, ConfigError> {
        let endpoints = self.endpoints.iter().enumerate().map(|(index, settings)| {
            let refuse = |err: EndpointError| ConfigError::Endpoint {
                setting: self.origins.setting(&element(index)),
                problem: err.into(),
            };
            let secrets = settings
                .secret_file()
                .map(read_secret_lines)
                .transpose()?
                .unwrap_or_default();
            // A line that is not UTF-8 becomes an empty secret, which `check` refuses.
            let lines = secrets.iter().map(|line| std::str::from_utf8(line).unwrap_or_default());
            let endpoint = settings.endpoint.clone().with_secrets(lines).map_err(refuse)?;
            endpoint.check().map_err(refuse)?;
            Ok((settings.name.clone(), endpoint))
        });
        endpoints.collect()
    }

    /// The networks that endpoints made over the API may use.
    ///
    /// # Errors
    /// The first text that is not a network.
    pub fn networks_of_endpoints(&self) -> Result<Networks, ConfigError> {
        let networks = self.endpoint_networks.iter().enumerate().map(|(index, text)| {
            text.parse().map_err(|err: NetworkError| ConfigError::Endpoint {
                setting: self.origins.setting(&format!("endpoint_networks[{index}]")),
                problem: err.into(),
            })
        });
        networks.collect()
    }
}

impl EndpointSettings {
    /// The patterns of its messages.
    pub(super) fn patterns(&self) -> impl Iterator<Item = &Pattern> {
        self.endpoint.patterns.iter().map(|selection| &selection.pattern)
    }

    /// The file with its secrets.
    pub fn secret_file(&self) -> Option<&Path> {
        self.given.secret_file.as_deref()
    }
}
