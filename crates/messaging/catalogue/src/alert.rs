//! Alerts: their subject, their end, and the severity at which they are delivered.
//!
//! An alert is a message with the tag `system_alert` or `critical_alert`, on any topic of `alerts`, or one without a tag
//! on a topic that names a severity, such as `system_alerts:critical`. Its key is its type and its subject, such as
//! `node_failure:db-1`; alerts with equal keys are one.
//!
//! | event | ends |
//! | --- | --- |
//! | an acknowledgement with a resolution | the alert that it names |
//! | an alert with `clears_key` in its metadata | the alert with that key |
//! | an alert `…_recovered`, such as `node_recovered` | failures of the same subject, at the node that has recovered |
//! | a [health report](HealthReport) of a restarted node | its earlier alerts about itself, unless they persist |
//! | a later epoch of a member | the failure of its earlier epoch |
//!
//! An alert of the severity `info` that ends others is not an open alert itself.

mod health_report;
mod metadata;
mod selection;
mod slips;

use bellwether_message::{DEFAULT_EVENT, Severity, Timestamp, named};
use serde_json::Value;

pub use self::health_report::{ABOUT_ITSELF, HealthReport, is_about_itself};
use self::metadata::Metadata;
pub(crate) use self::metadata::as_text;
use self::selection::BY_SEVERITY;
pub use self::selection::{SeveritySelection, named_severity_topic, severity_topic, severity_topics};
#[doc(hidden)]
pub use self::slips::{fields, look_alike_warning};
use crate::families::alerts::AlertSeverity;
use crate::field::Object;
use crate::word::Word;

/// Metadata field with the key of another alert, which this alert ends.
pub const CLEARS_KEY: &str = "clears_key";
/// Metadata field with the key of an alert, where that is not its type and subject.
pub const ALERT_KEY: &str = "alert_key";
/// Metadata field that identifies the object that a node has observed, if other nodes can observe the same, such as the
/// memory of a host. The other nodes raise no second alert about that object.
pub const OBSERVED: &str = "observed";
/// Metadata field with the key of another alert about the same cause. On-call services get only that other alert.
pub const PAGED_AS: &str = "paged_as";
/// Type of the alert about a node that has failed.
pub const NODE_FAILURE: &str = "node_failure";
/// Type of the alert about a service that is unhealthy or silent.
pub const SERVICE_FAILURE: &str = "service_health_failure";
/// Type of the alert about a service that is degraded.
const SERVICE_DEGRADED: &str = "service_degraded";
/// Type of the alert about a circuit breaker of a node that refuses calls.
pub const BREAKER_OPEN: &str = "circuit_breaker_open";
/// Type and source of the alerts that Prometheus sends.
#[doc(hidden)]
pub const PROMETHEUS: &str = "prometheus";

const SYSTEM_ALERT: &str = "system_alert";
const CRITICAL_ALERT: &str = "critical_alert";
/// Ending of the types of alerts that end others.
const RECOVERED: &str = "_recovered";

/// An alert, read from any of the forms in which alerts are published.
#[derive(Debug, Clone, PartialEq)]
pub struct Alert {
    /// The id that its publisher gave it.
    pub alert_id: Option<String>,
    /// Identifies the problem.
    pub key: String,
    /// Its type and `node`, if the key has another subject. That tells the alert of a program from a node's own. None if the
    /// alert is about a node, or names its key.
    pub former_key: Option<String>,
    /// What the node has observed, if other nodes can observe the same. For the failure of a member that is its node
    /// and epoch.
    pub observed: Option<String>,
    /// Severity of the problem.
    pub severity: Severity,
    /// One line for people to read.
    pub title: String,
    /// What raised the alert.
    pub source: String,
    /// The node that has the problem: the node that the alert names, else its reporter.
    pub affected_node: String,
    /// Further data for people: `metadata`, `context`, and the description if it says more than the title.
    pub context: Object,
    /// Whether the alert must be acknowledged.
    pub requires_ack: bool,
    /// When the alert was raised.
    pub timestamp: Option<Timestamp>,
    /// Keys of the alerts that this alert ends.
    pub ends: Vec<String>,
}

impl Alert {
    /// Reads a message that is an alert by its tag, whatever its topic. See [`read_on`](Self::read_on).
    pub fn read(event: &str, payload: &Value, reporting_node: &str) -> Option<Self> {
        Self::read_on("", event, payload, reporting_node)
    }

    /// Reads a message of `alerts` on this topic. Programs also publish alerts that no node has completed, so all fields
    /// except a title or a message may be missing. `None` if the message is not an alert.
    pub fn read_on(topic: &str, event: &str, payload: &Value, reporting_node: &str) -> Option<Self> {
        if !is_alert_on(topic, event) {
            return None;
        }
        let text = |name: &str| payload.get(name)?.as_str().filter(|text| !text.is_empty());
        let flag = |name: &str| payload.get(name)?.as_bool();
        let title = text("title").or(text("message"))?;
        // A `critical_alert` has no type: its text identifies it.
        let alert_type = text("alert_type").or(text("event_type").filter(|given| *given != CRITICAL_ALERT));
        let alert_type = alert_type.unwrap_or(title);
        let node = text("node").unwrap_or(reporting_node);
        let severity = severity(topic, event, payload.get("severity"));
        let is_severe = severity >= Severity::Error;
        let metadata = Metadata::of(payload);
        let subject = metadata.subject(alert_type);
        let subject = subject.as_deref().unwrap_or(node);
        let key_by_subject = key(alert_type, subject);
        let former_key = key(alert_type, node);
        let given_key = metadata.text(ALERT_KEY);
        let has_former_key = given_key.is_none() && metadata.node().is_none() && former_key != key_by_subject;
        let mut context = metadata.to_object();
        if let Some(description) = text("description").filter(|description| *description != title) {
            context
                .entry("description")
                .or_insert_with(|| description.to_owned().into());
        }
        let ended = ended_types(alert_type).into_iter().map(|ended| key(&ended, subject));
        Some(Self {
            alert_id: text("alert_id").map(str::to_owned),
            former_key: has_former_key.then_some(former_key),
            observed: metadata.text(OBSERVED).or_else(|| metadata.failed_member(alert_type)),
            key: given_key.unwrap_or(key_by_subject),
            severity,
            title: title.to_owned(),
            source: text("source")
                .or(text("component"))
                .unwrap_or(reporting_node)
                .to_owned(),
            affected_node: metadata.node().unwrap_or_else(|| node.to_owned()),
            context,
            requires_ack: flag("requires_ack").unwrap_or(is_severe || metadata.requires_escalation()),
            timestamp: payload.get("timestamp").and_then(crate::convert::time),
            ends: metadata.text(CLEARS_KEY).into_iter().chain(ended).collect(),
        })
    }

    /// Whether the alert only ends others.
    pub fn is_end(&self) -> bool {
        self.severity == Severity::Info && !self.ends.is_empty()
    }
}

/// Whether several nodes can have the problem of an alert, each by itself: its subject, such as a store, names no node,
/// and its publisher has not chosen the key.
#[doc(hidden)]
pub fn is_per_node(payload: &Value) -> bool {
    let metadata = Metadata::of(payload);
    let names_key = metadata.text(ALERT_KEY).is_some() || metadata.text(CLEARS_KEY).is_some();
    !names_key && metadata.node().is_none() && metadata.subject("").is_some()
}

/// Whether the alerts with this key stay one, and call a person once, however many nodes have the problem. A bad release of
/// a service fails on all hosts.
#[doc(hidden)]
pub fn is_one_for_all_nodes(key: &str) -> bool {
    matches!(key.split_once(':'), Some((SERVICE_FAILURE | SERVICE_DEGRADED, _)))
}

/// The key of the alerts of one type about one subject.
pub fn key(alert_type: &str, subject: &str) -> String {
    format!("{alert_type}:{subject}")
}

/// Adds to the metadata of an alert, a JSON object, that it ends the alerts with this key. The alert gets a key of its own,
/// so that it does not count as their repetition.
#[doc(hidden)]
pub fn mark_as_end(mut metadata: Value, key: &str) -> Value {
    if let Value::Object(fields) = &mut metadata {
        fields.insert(ALERT_KEY.to_owned(), format!("{key} is over").into());
        fields.insert(CLEARS_KEY.to_owned(), key.into());
    }
    metadata
}

/// The types of alerts that an alert of this type ends.
fn ended_types(alert_type: &str) -> Vec<String> {
    let Some(name) = alert_type.strip_suffix(RECOVERED) else {
        return Vec::new();
    };
    let endings: &[&str] = match name {
        "service_degradation" => return vec![SERVICE_DEGRADED.to_owned()],
        "store" => &["failure", "startup_failed", "shutdown_failed"],
        "health" => &["degraded", "critical"],
        "resource" => &["warning", "critical"],
        _ => &["failure"],
    };
    endings.iter().map(|ending| format!("{name}_{ending}")).collect()
}

pub(crate) fn is_alert(event: &str) -> bool {
    matches!(event, SYSTEM_ALERT | CRITICAL_ALERT)
}

/// Whether a message of `alerts` is an alert: by its tag or, if it has none, by its topic.
pub(crate) fn is_alert_on(topic: &str, event: &str) -> bool {
    is_alert(event) || (event == DEFAULT_EVENT && severity_in_topic(topic).is_some())
}

/// The severity of an alert, of which `given` is the field `severity`. An unknown word counts as an error: one alert too
/// many is better than one that is missed.
pub(crate) fn severity(topic: &str, event: &str, given: Option<&Value>) -> Severity {
    match given.and_then(as_text) {
        Some(text) => meaning(&text).unwrap_or(Severity::Error),
        None => severity_in_topic(topic).unwrap_or(match event {
            CRITICAL_ALERT => Severity::Critical,
            _ => Severity::Error,
        }),
    }
}

/// The severity that a topic such as `system_alerts:critical` names.
pub(crate) fn severity_in_topic(topic: &str) -> Option<Severity> {
    let (first, word) = topic.split_once(':')?;
    (first == BY_SEVERITY).then(|| meaning(word))?
}

/// The severity that a word or a number means in an alert. Elsewhere, `high` is an error.
pub(crate) fn meaning(text: &str) -> Option<Severity> {
    match AlertSeverity::read(text) {
        AlertSeverity::Info => Some(Severity::Info),
        AlertSeverity::Warning => Some(Severity::Warning),
        AlertSeverity::Error => Some(Severity::Error),
        AlertSeverity::Critical => Some(Severity::Critical),
        AlertSeverity::Other(_) => crate::severity::read(text),
    }
}

named! {
    /// Escalation level of an alert.
    pub enum Level {
        /// Not escalated.
        Level1 = "level1",
        /// Not acknowledged in time.
        Level2 = "level2",
        /// Still not acknowledged after the first escalation. There is no higher level.
        Level3 = "level3",
    }
}

impl Level {
    /// The level above this one, if there is one.
    pub fn next(self) -> Option<Self> {
        match self {
            Self::Level1 => Some(Self::Level2),
            Self::Level2 => Some(Self::Level3),
            Self::Level3 => None,
        }
    }
}

#[cfg(test)]
mod tests;
