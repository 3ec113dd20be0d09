//! A series: the values that one program, or the node itself, reports for one name with the same labels.

use std::collections::BTreeMap;
use std::sync::Arc;

use bellwether_message::Timestamp;
use serde::{Deserialize, Serialize};

/// Begins the names of the node's own series. Programs cannot report such series.
pub const OWN_PREFIX: &str = "bellwether.";

/// The values of labels, by their names.
pub type Labels = BTreeMap<String, String>;

/// What tells a series from the other series of its node.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct SeriesId {
    /// Name of the metric, operation or resource, or of a number among the tags.
    pub name: String,
    /// For a latency the percentile; empty if the message names none.
    pub component: String,
    /// The host that the message names, or else the reporting node.
    pub host: String,
    /// The tags of text.
    pub labels: Labels,
    /// Its topic on `metrics`, which decides who may see it.
    pub topic: String,
}

/// A series with its last report.
#[derive(Debug, Clone, PartialEq)]
pub struct Series {
    /// Shared with the table, so that a list of all series copies little text.
    pub id: Arc<SeriesId>,
    /// Empty if it is not known.
    pub unit: String,
    /// Always finite.
    pub value: f64,
    /// By the clock of the reporting node.
    pub reported_at: Timestamp,
    /// Whether it has missed several of its usual reports.
    pub is_overdue: bool,
}

/// Sums up one or more values of a series.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Summary {
    /// The lowest value.
    pub min: f64,
    /// Not the sum, which could become infinite.
    pub mean: f64,
    /// The highest value.
    pub max: f64,
    /// Number of values.
    pub count: u64,
}

impl Summary {
    /// The summary of a single value.
    pub fn of(value: f64) -> Self {
        Self {
            min: value,
            mean: value,
            max: value,
            count: 1,
        }
    }

    /// The summary of the values of both.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        let count = self.count.saturating_add(other.count);
        let (min, max) = (self.min.min(other.min), self.max.max(other.max));
        let share = other.count as f64 / count as f64;
        let mean = (self.mean * (1.0 - share) + other.mean * share).max(min).min(max);
        Self { min, mean, max, count }
    }
}
