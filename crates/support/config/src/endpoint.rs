//! Endpoints: systems outside the mesh that are sent messages or alerts, and the validation of their settings.

// Input from other processes must never make this one panic.
#![cfg_attr(not(test), deny(clippy::indexing_slicing, clippy::panic, clippy::string_slice))]

pub mod address;
mod kinds;
mod mail;
mod name;
mod proxy;
mod reading;
mod secret;
mod url;

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use bellwether_catalogue::Message;
use bellwether_catalogue::alert::Level;
use bellwether_catalogue::families::alerts::NotificationStatus;
use bellwether_catalogue::severity::severity_of;
use bellwether_message::views::Selector;
use bellwether_message::{
    Instance, InstanceError, OrderKey, OrderKeyError, Pattern, Severity, TopicError, string_conversions,
};
use bellwether_text::excerpt;
use bellwether_text::value::trim;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

pub use self::kinds::Kind;
pub use self::mail::{MailSecurity, MailServer};
pub use self::name::{EndpointName, EndpointNameError, MAX_NAME_BYTES, endpoint_of};
pub use self::proxy::{Proxy, ProxyError, ProxySettings};
pub use self::secret::{Secret, SecretError};
pub use self::url::{Url, UrlError};

/// Maximum number of endpoints in a configuration, and of those made over the API.
pub const MAX_ENDPOINTS: usize = 256;
/// Maximum number of patterns of a webhook.
pub const MAX_PATTERNS: usize = 64;
/// Maximum of [`Endpoint::max_requests`].
pub const MAX_REQUESTS: u32 = 64;
/// Maximum number of secrets, of which one is enough except while it is replaced.
pub const MAX_SECRETS: usize = 4;
/// A part of a URL's path that is at least this long may be a secret by itself.
const SECRET_PART_BYTES: usize = 16;

/// The body of a webhook's requests.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Body {
    /// The message as a CloudEvent in JSON.
    #[default]
    CloudEvents,
    /// Only the payload, with its content type.
    Payload,
}

/// The `url` of an endpoint. Its scheme tells the two forms apart.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum EndpointUrl {
    /// For every kind but [`Kind::Email`].
    Http(Url),
    /// For [`Kind::Email`].
    Mail(MailServer),
}

impl FromStr for EndpointUrl {
    type Err = EndpointError;

    fn from_str(text: &str) -> Result<Self, EndpointError> {
        Ok(match trim(text).to_ascii_lowercase().starts_with("smtp") {
            true => Self::Mail(text.parse()?),
            false => Self::Http(text.parse()?),
        })
    }
}

impl TryFrom<String> for EndpointUrl {
    type Error = EndpointError;

    fn try_from(text: String) -> Result<Self, EndpointError> {
        text.parse()
    }
}

impl From<Url> for EndpointUrl {
    fn from(url: Url) -> Self {
        Self::Http(url)
    }
}

/// The whole URL, whose path may be secret.
impl From<EndpointUrl> for String {
    fn from(url: EndpointUrl) -> Self {
        match url {
            EndpointUrl::Http(url) => url.into(),
            EndpointUrl::Mail(server) => server.to_string(),
        }
    }
}

/// A system outside the mesh, and the requests to it.
///
/// Its JSON is kept on disk and sent to other nodes, encrypted. A node that finds an unknown field in it ignores the
/// endpoint, since the field may be a restriction. So a new field must be left out of the JSON while it has its default.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Endpoint {
    /// The kind of the endpoint.
    pub kind: Kind,
    /// The URL for requests, or the mail server. Only PagerDuty and Telegram have a default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub url: Option<EndpointUrl>,
    /// For a webhook: the secrets, each of which signs every request. For PagerDuty: the routing key. For Alertmanager
    /// and ntfy: a token, if it needs one. For Telegram: the token of the bot. For mail: the password, if it needs one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub secrets: Vec<Secret>,
    /// For a webhook: the messages that it gets.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub patterns: Vec<Selection>,
    /// The body of requests to a webhook.
    #[serde(default, skip_serializing_if = "is_default")]
    pub body: Body,
    /// For a webhook: messages of one node with the same key are sent in order, each after the previous message was
    /// accepted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub order_by: Option<OrderKey>,
    /// For a webhook: requests that may be under way at once, 1 to [`MAX_REQUESTS`]. Default 8.
    #[serde(default = "default_max_requests")]
    pub max_requests: u32,
    /// For an on-call service: alerts that are less severe are left out. Default `error`.
    #[serde(default = "default_severity")]
    pub severity: Severity,
    /// For a webhook: messages that are less severe are left out. Clients and configurations give it as `severity`, too.
    /// It has a key of its own because every stored webhook has `severity`, without effect.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub least_severity: Option<Severity>,
    /// For an on-call service: the escalation level from which on it gets an alert, 1 to 3. Default 1: at once.
    #[serde(default = "default_level")]
    pub level: u8,
    /// For an on-call service: it gets only the alerts of these services, and of their hosts. Default empty: all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub services: Vec<String>,
    /// For an on-call service: it gets only the alerts on hosts with these tags, each as `NAME=VALUE`. Default empty: all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tags: Vec<String>,
    /// For mail: the address of the sender.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// For mail: the addresses of the recipients. For Telegram: one chat.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub to: Vec<String>,
    /// For an on-call service: whether its notifications quote the logged error behind their alert. Default false.
    #[serde(default, skip_serializing_if = "is_default")]
    pub quote_logs: bool,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

fn default_max_requests() -> u32 {
    8
}

/// Whether a node has published a message to say what an on-call service was told. Programs publish the same type, but
/// without these fields.
fn is_receipt(instance: Instance, event: &str, payload: &[u8]) -> bool {
    #[derive(Deserialize)]
    struct Fields {
        alert_key: Option<IgnoredAny>,
        notice: Option<IgnoredAny>,
    }

    instance == Instance::Alerts
        && event == NotificationStatus::TYPE.tag
        && serde_json::from_slice::<Fields>(payload).is_ok_and(|fields| fields.alert_key.and(fields.notice).is_some())
}

fn default_severity() -> Severity {
    Severity::Error
}

fn default_level() -> u8 {
    1
}

impl Endpoint {
    /// Creates an endpoint with defaults for everything else. [`check`](Self::check) reports missing settings.
    pub fn new(kind: Kind) -> Self {
        Self {
            kind,
            url: None,
            secrets: Vec::new(),
            patterns: Vec::new(),
            body: Body::default(),
            order_by: None,
            max_requests: default_max_requests(),
            severity: default_severity(),
            least_severity: None,
            level: default_level(),
            services: Vec::new(),
            tags: Vec::new(),
            from: None,
            to: Vec::new(),
            quote_logs: false,
        }
    }

    /// Checks that everything that the endpoint needs is there and valid.
    ///
    /// # Errors
    /// The first rule that is not kept.
    pub fn check(&self) -> Result<(), EndpointError> {
        self.check_options()?;
        self.check_destination()?;
        self.check_selection()
    }

    /// Checks the route, and that no option belongs to another kind. This needs no secrets.
    fn check_options(&self) -> Result<(), EndpointError> {
        let is_mail = self.kind == Kind::Email;
        require(is_mail || self.from.is_none(), "`from` is only for the kind `email`")?;
        require(
            is_mail || self.kind == Kind::Telegram || self.to.is_empty(),
            "`to` is only for the kinds `email` and `telegram`",
        )?;
        require(
            is_mail || self.mail_server().is_none(),
            "the URL of a mail server is only for the kind `email`",
        )?;
        let route = self.route();
        match self.kind {
            Kind::Webhook if !route.is_empty() => Err(EndpointError::OnlyForOnCall),
            Kind::Webhook if self.quote_logs => Err(EndpointError::QuotesOnlyForOnCall),
            _ => route.check().map_err(EndpointError::Route),
        }
    }

    /// Checks the patterns, the order and the numbers.
    fn check_selection(&self) -> Result<(), EndpointError> {
        if self.kind.is_on_call() {
            if !self.patterns.is_empty() || self.order_by.is_some() {
                return Err(EndpointError::OnlyForWebhooks);
            }
        } else if !(1..=MAX_PATTERNS).contains(&self.patterns.len()) {
            return Err(EndpointError::Patterns(self.patterns.len()));
        }
        if !(1..=MAX_REQUESTS).contains(&self.max_requests) {
            return Err(EndpointError::MaxRequests(self.max_requests));
        }
        match self.level {
            1..=3 => Ok(()),
            given => Err(EndpointError::Level(given)),
        }
    }

    /// Its `url`, unless that is a mail server.
    pub fn http_url(&self) -> Option<&Url> {
        match self.url.as_ref()? {
            EndpointUrl::Http(url) => Some(url),
            EndpointUrl::Mail(_) => None,
        }
    }

    /// Its `url`, if that is a mail server.
    pub fn mail_server(&self) -> Option<&MailServer> {
        match self.url.as_ref()? {
            EndpointUrl::Http(_) => None,
            EndpointUrl::Mail(server) => Some(server),
        }
    }

    /// The part of the URL that may be shown.
    pub fn address(&self) -> Option<String> {
        match self.mail_server() {
            Some(server) => Some(server.to_string()),
            None => self.target().as_ref().map(Url::origin),
        }
    }

    /// The alerts that its `services` and `tags` select.
    pub fn route(&self) -> Selector {
        let mut route = Selector::default();
        route.services.clone_from(&self.services);
        route.tags.clone_from(&self.tags);
        route
    }

    /// The patterns of each instance.
    pub fn by_instance(&self) -> BTreeMap<Instance, Vec<Pattern>> {
        let mut patterns: BTreeMap<Instance, Vec<Pattern>> = BTreeMap::new();
        for selection in &self.patterns {
            patterns
                .entry(selection.instance)
                .or_default()
                .push(selection.pattern.clone());
        }
        patterns
    }

    /// Whether a webhook is sent a message with this topic, event tag and payload, if it matches the patterns. Messages
    /// without a severity are sent. The receipts of notifications count as `info`.
    pub fn takes(&self, instance: Instance, topic: &str, event: &str, payload: &[u8]) -> bool {
        let Some(least) = self.least_severity else { return true };
        severity_of(instance, topic, event, payload)
            .or_else(|| is_receipt(instance, event, payload).then_some(Severity::Info))
            .is_none_or(|severity| severity >= least)
    }

    /// The escalation level from which on the endpoint gets an alert.
    pub fn alert_level(&self) -> Level {
        match self.level {
            ..=1 => Level::Level1,
            2 => Level::Level2,
            _ => Level::Level3,
        }
    }

    /// Removes the secrets from a text of the endpoint.
    pub fn redact(&self, text: &str) -> String {
        let path = self.http_url().map(Url::path).filter(|path| path.len() > 5);
        // An error page may have only a part of the path, or `&amp;` between its parameters.
        let parts = path.unwrap_or_default().split(['/', '?', '&', '=']);
        let parts = parts.filter(|part| part.len() >= SECRET_PART_BYTES);
        let secrets = self.secrets.iter().map(Secret::expose).chain(path).chain(parts);
        let secrets = secrets.chain(self.secret_part());
        secrets.fold(text.to_owned(), |text, secret| text.replace(secret, "…"))
    }
}

fn invalid(words: impl Into<String>) -> EndpointError {
    EndpointError::Setting(words.into())
}

fn require(holds: bool, otherwise: &str) -> Result<(), EndpointError> {
    holds.then_some(()).ok_or_else(|| invalid(otherwise))
}

/// Why an endpoint is invalid. No message quotes a secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum EndpointError {
    /// The endpoint has no URL.
    #[error("this endpoint has no URL, which a {} needs: give `url`, or a line with it in `secret_file`", .0.name())]
    NoUrl(Kind),
    /// The URL is invalid.
    #[error(transparent)]
    Url(#[from] UrlError),
    /// The endpoint has two URLs.
    #[error("the URL is given twice: in `url` and in `secret_file`, or in two lines of that")]
    TwoUrls,
    /// The endpoint has no secret.
    #[error("this endpoint has no secret: {}", match .0 {
        Kind::PagerDuty => "PagerDuty needs the integration key of a service",
        _ => "webhooks are signed; make one with `bellwether endpoints secret`, and give the receiver the same",
    })]
    NoSecret(Kind),
    /// The endpoint has too many secrets.
    #[error("there are {count} secrets; a {} endpoint has at most {most}", kind.name())]
    TooManySecrets {
        /// Kind of the endpoint.
        kind: Kind,
        /// Number of secrets.
        count: usize,
        /// Maximum number.
        most: usize,
    },
    /// The URL or the kind changes, and the secret would be sent there.
    #[error("with another URL or kind, give the secret again: it is part of the requests")]
    SecretsForUrl,
    /// A secret is invalid.
    #[error(transparent)]
    Secret(#[from] SecretError),
    /// A webhook without patterns, or with too many.
    #[error(
        "a webhook has 1 to {MAX_PATTERNS} patterns, not {0}; write them INSTANCE/PATTERN, such as `events/orders:*`"
    )]
    Patterns(usize),
    /// A pattern names no instance.
    #[error("`{0}` does not name its instance; write INSTANCE/PATTERN, such as `events/orders:*`")]
    NoInstance(String),
    /// A pattern names an unknown instance.
    #[error(transparent)]
    Instance(#[from] InstanceError),
    /// The topic pattern is invalid.
    #[error("`{given}` is not a valid pattern: {source}")]
    Pattern {
        /// The text, escaped and shortened.
        given: String,
        /// Why it is invalid.
        source: TopicError,
    },
    /// The pattern of a queue group.
    #[error("`{0}` is the pattern of a queue group; an endpoint gets each message once by itself")]
    QueueGroup(String),
    /// An on-call service with settings of webhooks.
    #[error("`patterns` and `order_by` are for webhooks; an on-call service gets the alerts of the mesh")]
    OnlyForWebhooks,
    /// The order is invalid.
    #[error(transparent)]
    OrderBy(#[from] OrderKeyError),
    /// The number of requests is out of range.
    #[error("`max_requests` is {0}, but must be from 1 to {MAX_REQUESTS}")]
    MaxRequests(u32),
    /// The escalation level does not exist.
    #[error("`level` is {0}, but must be 1, 2 or 3")]
    Level(u8),
    /// A field has the wrong type.
    #[error("`{}` must be {}", .0, match *.0 {
        "url" => "a text",
        _ => "a list of texts",
    })]
    Form(&'static str),
    /// A field is missing, unknown or has the wrong type.
    #[error("this is not a valid endpoint: {0}")]
    Fields(String),
    /// A webhook with a route.
    #[error("`services` and `tags` are for on-call services; a webhook gets the messages of its `patterns`")]
    OnlyForOnCall,
    /// The services or tags of a route are invalid.
    #[error("{0}")]
    Route(String),
    /// The kind is unknown, or a setting does not fit the kind.
    #[error("{0}")]
    Setting(String),
    /// A webhook that asks for quotations.
    #[error("`quote_logs` is for on-call services; a webhook gets logs by a pattern such as `logging/logs:shop:error`")]
    QuotesOnlyForOnCall,
}

/// Topics of one instance, written `INSTANCE/PATTERN`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Selection {
    /// The instance.
    pub instance: Instance,
    /// The pattern of the topics.
    pub pattern: Pattern,
}

impl fmt::Display for Selection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.instance, self.pattern.as_str())
    }
}

impl FromStr for Selection {
    type Err = EndpointError;

    fn from_str(text: &str) -> Result<Self, EndpointError> {
        let given = || excerpt(text);
        let Some((instance, pattern)) = trim(text).split_once('/') else {
            return Err(EndpointError::NoInstance(given()));
        };
        let pattern = Pattern::new(pattern).map_err(|source| EndpointError::Pattern { given: given(), source })?;
        match pattern.queue() {
            None => Ok(Self {
                instance: instance.parse()?,
                pattern,
            }),
            Some(_) => Err(EndpointError::QueueGroup(given())),
        }
    }
}

string_conversions!(Selection);

#[cfg(test)]
mod tests;
