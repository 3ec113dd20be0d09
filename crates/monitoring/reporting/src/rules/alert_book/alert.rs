//! Alerts as published, and the levels and states of an alert's life cycle.

use std::cmp::Reverse;

use bellwether_catalogue::alert::{Level, PROMETHEUS};
use bellwether_message::{Digest, Envelope, Epoch, NodeId, Severity, Timestamp, named};
use bellwether_text::shortened;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// Maximum length of an alert id in bytes. Ids generated here have 16 characters, ids of other publishers a few dozen.
/// The id of the message replaces a longer id: truncated, it could name another alert.
pub const MAX_ALERT_ID_BYTES: usize = 128;
/// Maximum length of a key in bytes; the rest is cut off.
pub const MAX_KEY_BYTES: usize = 256;
/// Maximum length of a title, source, note or resolution in bytes; the rest is cut off. The published message keeps the
/// whole text.
pub const MAX_TEXT_BYTES: usize = 512;
/// Maximum size of a context in bytes, as JSON. Beyond it, the largest fields are left out; the published message has
/// them.
pub const MAX_CONTEXT_BYTES: usize = 1_024;
/// Maximum size of the context of an alert of Prometheus, whose link alone has the whole expression of its rule.
const MAX_PROMETHEUS_BYTES: usize = 16 * 1_024;
/// The field in the context of a threshold's alert that changes with the series that it names.
pub(crate) const FINGERPRINT: &str = "series_fingerprint";

/// When a message was published: by the clock of its node, then by its number.
///
/// It decides whether an alert was raised before or after an end of its key, on every node alike. Where clocks differ,
/// the node that publishes corrects it by its own state: see [`AlertBook::after_known`](super::AlertBook::after_known).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Moment {
    /// Milliseconds since 1970.
    pub time_ms: i64,
    /// Number of the message in its feed.
    pub seq: u64,
}

/// An alert as published. The nodes share it as this JSON: a new field needs a default, and none may be renamed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Alert {
    /// Unique id, 1 to [`MAX_ALERT_ID_BYTES`] bytes.
    pub alert_id: String,
    /// Identifies the problem, such as `node_failure:b`: alerts with equal keys are about the same one. Only the first
    /// [`MAX_KEY_BYTES`] are compared.
    pub key: String,
    /// Its type and its node, if the key is derived from another subject. It ends no alert, but tells the alert of a program
    /// from a node's own: see [`Ongoing::kind`](super::Ongoing::kind).
    #[serde(default)]
    pub former_key: Option<String>,
    /// The observed subject, if other nodes can observe it too, such as the memory of a host.
    #[serde(default)]
    pub observed: Option<String>,
    /// How severe the problem is.
    pub severity: Severity,
    /// One line for people to read.
    pub title: String,
    /// The component that raised the alert.
    pub source: String,
    /// The node that has the problem. `None` in an alert that an earlier release has stored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub affected_node: Option<String>,
    /// Whether each node has the problem, and recovers from it, by itself.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_per_node: bool,
    /// Further data about the problem, up to [`MAX_CONTEXT_BYTES`].
    #[serde(default, skip_serializing_if = "Map::is_empty")]
    pub context: Map<String, Value>,
    /// The node that reported the alert.
    pub node: NodeId,
    /// Epoch of the reporting node. A later epoch does not know which alerts an earlier one raised.
    pub epoch: Epoch,
    /// Whether the alert must be acknowledged. It is escalated until it is.
    pub requires_ack: bool,
    /// When the alert was raised, for display.
    pub timestamp: Timestamp,
    /// When the message was published.
    pub at: Moment,
}

/// What the reporter of an alert has observed since it raised the alert. Nodes share it as this JSON. It only changes what
/// people are shown, and is not in the digest.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Revision {
    /// The higher number wins.
    pub(super) number: u64,
    pub(super) title: String,
    /// The fields of the context that have measured values.
    pub(super) figures: Map<String, Value>,
}

impl Revision {
    pub(super) fn new(number: u64, title: &str, mut figures: Map<String, Value>) -> Self {
        figures.retain(|name, value| value.is_number() || name == "series");
        trim_fields(&mut figures, MAX_CONTEXT_BYTES);
        let title = shortened(title, MAX_TEXT_BYTES).to_owned();
        Self { number, title, figures }
    }
}

named! {
    /// State of an alert.
    pub enum AlertState {
        /// Not acknowledged, and the problem persists.
        Open = "open",
        /// The alert was acknowledged.
        Acknowledged = "acknowledged",
        /// The problem is over: it was cleared or resolved.
        Cleared = "cleared",
    }
}

/// Acknowledgement of an alert.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Acknowledgement {
    /// The solution of the problem. With one, the alert is over.
    pub resolution: Option<String>,
    /// Who acknowledged the alert.
    pub by: String,
    /// Free-text comment.
    pub note: Option<String>,
    /// When the message was published. A resolution ends the alerts raised until then.
    pub at: Moment,
}

/// An escalation to publish: an alert rises by one level.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Escalation {
    /// Id of the alert.
    pub alert_id: String,
    /// Level before the escalation.
    pub from: Level,
    /// Level after the escalation.
    pub to: Level,
}

impl Moment {
    /// When a message was published.
    pub fn of(message: &Envelope) -> Self {
        Self {
            time_ms: message.timestamp().as_millis(),
            seq: message.seq(),
        }
    }

    /// The next moment.
    #[must_use]
    pub fn next(self) -> Self {
        Self {
            seq: self.seq.saturating_add(1),
            ..self
        }
    }

    pub(crate) fn add_to(self, digest: &mut Digest) {
        digest.number(self.time_ms.cast_unsigned());
        digest.number(self.seq);
    }
}

impl Alert {
    /// Whether it brings the open alert of a threshold up to date, however old that is.
    pub(super) fn is_update(&self) -> bool {
        self.key.starts_with("metric_") && self.context.contains_key(FINGERPRINT)
    }

    /// The node that has the problem.
    pub(super) fn affected(&self) -> &str {
        self.affected_node.as_deref().unwrap_or(self.node.as_str())
    }

    pub(super) fn is_of_prometheus(&self) -> bool {
        self.source == PROMETHEUS && self.key.split(':').next() == Some(PROMETHEUS)
    }

    /// Truncates the texts to the limits of a book.
    pub(super) fn trimmed(mut self) -> Self {
        trim(&mut self.key, MAX_KEY_BYTES);
        for key in [&mut self.former_key, &mut self.observed].into_iter().flatten() {
            trim(key, MAX_KEY_BYTES);
        }
        if let Some(node) = &mut self.affected_node {
            trim(node, MAX_KEY_BYTES);
        }
        match self.is_of_prometheus() {
            true => trim_of_prometheus(&mut self.context),
            false => _ = trim_fields(&mut self.context, MAX_CONTEXT_BYTES),
        }
        trim(&mut self.title, MAX_TEXT_BYTES);
        trim(&mut self.source, MAX_TEXT_BYTES);
        self
    }
}

impl Acknowledgement {
    pub(super) fn trimmed(mut self) -> Self {
        trim(&mut self.by, MAX_TEXT_BYTES);
        for text in [&mut self.note, &mut self.resolution].into_iter().flatten() {
            trim(text, MAX_TEXT_BYTES);
        }
        self
    }

    /// Whether this acknowledgement wins over another of the same alert. A resolution wins over none, then the
    /// acknowledgement that sorts first, so that all nodes keep the same acknowledgement whatever the order of arrival.
    pub(super) fn prevails_over(&self, other: &Self) -> bool {
        self.order() < other.order()
    }

    /// What a proposed resolution does to the alert with this key.
    pub(super) fn proposed_for(mut self, key: &str) -> Self {
        let refused = self.resolution.take_if(|_| is_node_failure(key));
        self.note = self.note.or(refused);
        self
    }

    fn order(&self) -> (bool, Option<&str>, &str, Option<&str>, Reverse<Moment>) {
        let (resolution, note) = (self.resolution.as_deref(), self.note.as_deref());
        (resolution.is_none(), resolution, &self.by, note, Reverse(self.at))
    }
}

/// Whether the resolution of an alert with this key could make a node forget a member. A program's alert counts, too: it is one
/// with the alerts of nodes that have its key.
pub(crate) fn is_node_failure(key: &str) -> bool {
    key.split(':').next() == Some(bellwether_catalogue::alert::NODE_FAILURE)
}

/// The key as the book has it: without what exceeds [`MAX_KEY_BYTES`].
pub(super) fn compared_key(key: &str) -> &str {
    shortened(key, MAX_KEY_BYTES)
}

/// Keeps the labels first, by which alerts are routed, then the annotations. A huge annotation takes no other with it.
fn trim_of_prometheus(context: &mut Map<String, Value>) {
    let (mut free, mut kept) = (MAX_PROMETHEUS_BYTES, Map::new());
    for name in ["labels", "annotations"] {
        if let Some(Value::Object(mut fields)) = context.remove(name) {
            free = trim_fields(&mut fields, free);
            kept.insert(name.to_owned(), fields.into());
        }
    }
    trim_fields(context, free);
    context.append(&mut kept);
}

/// Removes the largest fields, until the rest has up to `free` bytes. Returns the bytes that are still free.
fn trim_fields(fields: &mut Map<String, Value>, mut free: usize) -> usize {
    let size = |(name, value): (&String, &Value)| (name.len() + value.to_string().len(), name.clone());
    let mut sizes: Vec<(usize, String)> = fields.iter().map(size).collect();
    sizes.sort_unstable();
    for (size, name) in sizes {
        match free.checked_sub(size) {
            Some(left) => free = left,
            None => _ = fields.remove(&name),
        }
    }
    free
}

fn trim(text: &mut String, bytes: usize) {
    if text.len() > bytes {
        text.truncate(text.floor_char_boundary(bytes));
        text.shrink_to_fit();
    }
}
