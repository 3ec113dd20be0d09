//! What nodes report beside members and streams, as far as it shows problems.

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;
use serde_json::{Map, Value};

use crate::views::Selector;
use crate::{Instance, NodeId, Severity, Timestamp};

/// The history on one node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryReport {
    /// Size of the files, copies for other nodes included.
    pub bytes: u64,
    /// When the oldest of the node's own messages were published.
    pub since: BTreeMap<Instance, Timestamp>,
    /// Whether it has messages for a copy that no node takes.
    pub lacks_holder: bool,
    /// Why its last messages were not written.
    pub problem: Option<String>,
}

/// A problem that a node has found with itself. Later releases may have further kinds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnProblem {
    pub kind: String,
    pub subject: String,
    pub severity: Severity,
    pub words: String,
}

/// A row of `GET /v1/alerts`.
#[derive(Debug, Deserialize)]
pub struct ListedAlert {
    pub alert_id: String,
    pub key: String,
    pub severity: Severity,
    pub title: String,
    /// The first node that has the problem.
    pub node: String,
    #[serde(default)]
    pub nodes: Vec<AlertedNode>,
    pub reporter: Option<String>,
    /// The fields of its context. Values other than texts are null, so that no program can make the list unreadable.
    #[serde(default, deserialize_with = "texts")]
    pub context: Map<String, Value>,
    pub raised_at: Timestamp,
    state: String,
    pub acknowledged_by: Option<String>,
    /// The id of a silence for each node at which the alert is silenced.
    #[serde(default)]
    pub silenced: BTreeMap<String, String>,
}

impl ListedAlert {
    pub fn is_cleared(&self) -> bool {
        self.state == "cleared"
    }
}

fn texts<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Map<String, Value>, D::Error> {
    let fields = BTreeMap::<String, Box<RawValue>>::deserialize(deserializer)?.into_iter();
    Ok(fields
        .map(|(name, value)| (name, serde_json::from_str::<String>(value.get()).ok().into()))
        .collect())
}

/// A node that has, or had, the problem of an alert.
#[derive(Debug, Deserialize)]
pub struct AlertedNode {
    pub node: String,
    #[serde(default)]
    pub recovered: bool,
}

/// A row of `GET /v1/processes`.
#[derive(Debug, Deserialize)]
pub struct ListedProcess {
    pub process: String,
    pub home: NodeId,
    /// The number of runs that wait for a person.
    #[serde(default)]
    pub stuck: u64,
    pub problem: Option<String>,
}

/// A row of `GET /v1/endpoints`.
#[derive(Debug, Deserialize)]
pub struct ListedEndpoint {
    pub name: String,
    /// `active`, `paused`, `disabled` or `unserved`.
    pub state: String,
    pub reason: Option<String>,
    #[serde(default)]
    pub waiting: u64,
    #[serde(default)]
    pub page_waits: bool,
    pub kind: Option<String>,
    pub takes: Option<AlertFilter>,
    pub failing_since: Option<Timestamp>,
    /// The newest first.
    #[serde(default)]
    pub failures: Vec<ListedFailure>,
}

/// A request to an endpoint that has failed.
#[derive(Debug, Deserialize)]
pub struct ListedFailure {
    pub at: Timestamp,
    pub reason: String,
}

/// The alerts that an on-call service takes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlertFilter {
    /// The least severity.
    pub severity: Severity,
    pub route: Selector,
}

/// A row of `GET /v1/subscription_health/STORE`.
#[derive(Debug, Deserialize)]
pub struct ListedSubscription {
    pub subscription_name: String,
    pub current_status: String,
    pub last_error: Option<String>,
}
