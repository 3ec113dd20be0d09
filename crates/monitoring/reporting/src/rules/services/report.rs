//! Reads the messages by which programs report their health. Programs also publish them without a node's help, so only
//! the name and the status are required.

use std::borrow::Cow;

use bellwether_catalogue::families::health::{ComponentHealth, HealthCheck};
use bellwether_catalogue::families::lifecycle::ProcessLifecycle;
use bellwether_catalogue::families::system::SystemLifecycle;
use bellwether_catalogue::{Message, tree};
use bellwether_message::views::ServiceStatus;
use bellwether_message::{Draft, NodeId};
use bellwether_text::quantity::Unit;
use bellwether_text::shortened;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use serde_json::{Map, Value};

/// Longest name of a service, store or node that is kept, in bytes. The rest is cut off.
const MAX_NAME_BYTES: usize = 128;
/// Largest details that are kept, in bytes. Of larger details only the size is kept; the message has them.
const MAX_DETAILS_BYTES: usize = 1_024;

/// What a message says about a service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Report {
    /// The component or check, with `:` and its store if it has one.
    pub service: String,
    /// The store that its details name.
    pub store: Option<String>,
    /// Where the service runs.
    pub node: String,
    /// Topic of the message.
    pub topic: String,
    /// Its health; `None` if the word is not understood.
    pub status: Option<ServiceStatus>,
    /// The interval of its reports, if its details name one.
    pub interval_ms: Option<u64>,
    /// Its details.
    pub details: Map<String, Value>,
}

#[derive(Deserialize)]
struct Fields<'a> {
    #[serde(borrow, alias = "check_name")]
    component: &'a RawValue,
    #[serde(borrow, alias = "result")]
    status: Cow<'a, str>,
    #[serde(borrow)]
    node: Option<&'a RawValue>,
    #[serde(borrow)]
    details: Option<&'a RawValue>,
    #[serde(borrow)]
    error: Option<&'a RawValue>,
}

#[derive(Default, Deserialize)]
struct Details<'a> {
    #[serde(borrow)]
    store_id: Option<&'a RawValue>,
    #[serde(borrow)]
    interval_ms: Option<&'a RawValue>,
    #[serde(borrow)]
    port: Option<&'a RawValue>,
}

/// A name that is given as a string or a number, and not empty.
fn name_in(json: Option<&RawValue>) -> Option<String> {
    let json = json?.get();
    let is_number = json.starts_with(|first: char| first.is_ascii_digit() || first == '-');
    let text: String = if is_number {
        json.to_owned()
    } else {
        serde_json::from_str(json).ok()?
    };
    (!text.is_empty()).then(|| shortened(&text, MAX_NAME_BYTES).to_owned())
}

/// A number, or a text with a unit as in the configuration.
fn milliseconds(json: &RawValue) -> Option<u64> {
    let text = json.get().trim_matches('"');
    let number = text.parse::<f64>().ok().map(|ms| ms as u64);
    number.or_else(|| Unit::Milliseconds.parse_setting(text))
}

fn status(word: &str) -> Option<ServiceStatus> {
    Some(match word.trim().to_ascii_lowercase().as_str() {
        "healthy" | "pass" | "passing" | "ok" | "up" => ServiceStatus::Healthy,
        "degraded" | "warn" | "warning" => ServiceStatus::Degraded,
        "unhealthy" | "fail" | "failed" | "timeout" | "down" | "critical" => ServiceStatus::Unhealthy,
        "unknown" => ServiceStatus::Unknown,
        _ => return None,
    })
}

/// Whether this is the event tag of a report.
pub(crate) fn is_report(event: &str) -> bool {
    event == ComponentHealth::TYPE.tag || event == HealthCheck::TYPE.tag
}

/// Whether a payload has the fields that a report needs.
pub(crate) fn has_fields(payload: &[u8]) -> bool {
    serde_json::from_slice::<Fields<'_>>(payload).is_ok_and(|fields| name_in(Some(fields.component)).is_some())
}

impl Report {
    /// Reads a message that the node `own` has published on `health`. `None` if it is not about a service.
    pub fn read(draft: &Draft, own: &NodeId) -> Option<Self> {
        if !is_report(&draft.event) {
            return None;
        }
        let fields: Fields<'_> = serde_json::from_slice(&draft.payload).ok()?;
        let json = fields.details.map_or("{}", RawValue::get);
        let named: Details<'_> = serde_json::from_str(json).unwrap_or_default();
        let mut details: Map<String, Value> = match json.len() {
            bytes if bytes > MAX_DETAILS_BYTES => Map::from_iter([("omitted_bytes".to_owned(), bytes.into())]),
            _ => tree::parse(json.as_bytes()).unwrap_or_default(),
        };
        if json.len() > MAX_DETAILS_BYTES {
            details.extend(name_in(named.port).map(|port| ("port".to_owned(), port.into())));
        }
        details.extend(name_in(fields.error).map(|error| ("error".to_owned(), error.into())));
        let component = name_in(Some(fields.component))?;
        let store = name_in(named.store_id);
        let interval_ms = named.interval_ms.and_then(milliseconds);
        Some(Self {
            service: store
                .as_ref()
                .map_or_else(|| component.clone(), |store| format!("{component}:{store}")),
            store,
            node: name_in(fields.node).unwrap_or_else(|| draft.originating_node.as_ref().unwrap_or(own).to_string()),
            topic: draft.topic.as_str().to_owned(),
            status: status(&fields.status),
            interval_ms: interval_ms.filter(|ms| *ms > 0),
            details,
        })
    }
}

#[derive(Deserialize)]
struct Lifecycle<'a> {
    #[serde(borrow)]
    event: Cow<'a, str>,
    #[serde(borrow, alias = "system_name")]
    name: Option<&'a RawValue>,
    #[serde(borrow)]
    node: Option<&'a RawValue>,
}

/// A program has stopped in order. Nodes send it as this JSON: a new field needs a default.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stop {
    /// Name of its service.
    pub service: String,
    /// Its host; `None` for all hosts that report through this node.
    pub node: Option<String>,
    /// Topic of the message.
    pub topic: String,
}

impl Stop {
    /// Whether it may remove its service, on whichever topic that service reports.
    pub fn is_for_any_topic(&self) -> bool {
        super::ownership::may_remove(&self.topic, &self.service, "")
    }

    /// Reads a message that the node `own` has published. `None` if it is not about such a stop.
    pub fn read(draft: &Draft, own: &NodeId) -> Option<Self> {
        if draft.event != SystemLifecycle::TYPE.tag && draft.event != ProcessLifecycle::TYPE.tag {
            return None;
        }
        let fields: Lifecycle<'_> = serde_json::from_slice(&draft.payload).ok()?;
        let name = name_in(fields.name).filter(|_| fields.event.eq_ignore_ascii_case("stopped"))?;
        let node = name_in(fields.node).or_else(|| draft.originating_node.as_ref().map(NodeId::to_string));
        Some(Self {
            service: name,
            node: node.filter(|node| node != own.as_str()),
            topic: draft.topic.as_str().to_owned(),
        })
    }
}
