//! The series of all hosts with their courses, as `GET /v1/series` gives them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{NodeId, Timestamp};

/// Most steps in a course. A week has 2,016 steps of five minutes.
pub const MAX_POINTS: usize = 2_100;

/// The series that a client has selected.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct SeriesList {
    /// By name, host, component and labels.
    pub series: Vec<ListedSeries>,
    /// By the clock of the node that answers.
    pub now: Timestamp,
    /// When the first step of the courses begins.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<Timestamp>,
    /// Length of a step in seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub step_s: Option<u64>,
    /// Nodes that have not answered, or cannot read their disk.
    pub missing: Vec<NodeId>,
    /// Zones that the node does not reach. It may know neither their nodes nor their series.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unreached_zones: Vec<String>,
    /// Always empty. The commands of 0.9.0 cannot read a list without it.
    pub too_old: Vec<NodeId>,
    /// Whether series were left out that the client may not see.
    #[serde(rename = "withheld", default, skip_serializing_if = "std::ops::Not::not")]
    pub has_withheld: bool,
    /// Whether series were left out because there are too many.
    #[serde(rename = "truncated", default, skip_serializing_if = "std::ops::Not::not")]
    pub is_truncated: bool,
    /// Whether the node has yet to join its mesh, and may not know all nodes.
    #[serde(rename = "joining", default, skip_serializing_if = "std::ops::Not::not")]
    pub is_joining: bool,
}

/// A series. Its course has an item for each step, which is `None` if no value was reported in that step.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ListedSeries {
    pub name: String,
    pub component: String,
    pub host: String,
    pub labels: BTreeMap<String, String>,
    pub topic: String,
    pub reporting_node: NodeId,
    pub unit: String,
    /// `None` if only the course is known.
    pub value: Option<f64>,
    pub last_report: Option<Timestamp>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub min: Vec<Option<f64>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub mean: Vec<Option<f64>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub max: Vec<Option<f64>>,
}
