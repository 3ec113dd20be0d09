//! The series that report through this node, with their labels and the times of their last reports.

use std::collections::{BTreeMap, BTreeSet};

use bellwether::Node;
use bellwether::metrics::SeriesId;
use bellwether_access::Caller;

use super::exposition::Exposition;
use super::may_see;
use super::reports::escaped;

/// The labels of these families, those that Prometheus gives to a target, and those whose values it reads as numbers.
const TAKEN: [&str; 9] = [
    "metric",
    "component",
    "host",
    "topic",
    "node",
    "job",
    "instance",
    "le",
    "quantile",
];

pub(super) fn write_series(node: &Node, caller: &Caller, out: &mut Exposition) {
    let mut all = node.internals().metric_table().series();
    all.retain(|series| may_see(caller, &series.id.topic));
    // Two series can get the same labels here, which Prometheus would refuse. The newer series stays.
    all.sort_by_key(|series| series.reported_at);
    let mut samples = BTreeMap::new();
    samples.extend(all.iter().map(|series| (labels_of(&series.id), series)));
    let values = samples.iter().map(|(labels, series)| (labels, series.value));
    out.family(
        "bellwether_series_value",
        "Last value of each series that reports through this node.",
        values,
    );
    let times = samples
        .iter()
        .map(|(labels, series)| (labels, series.reported_at.as_millis() as f64 / 1e3));
    let help = "When each series has last reported through this node, in seconds since 1970.";
    out.family("bellwether_series_last_report_timestamp_seconds", help, times);
}

/// The name of a label may have only ASCII letters, digits and `_`.
fn labels_of(id: &SeriesId) -> String {
    let (mut taken, mut further) = (BTreeSet::from(TAKEN.map(str::to_owned)), BTreeMap::new());
    for (name, value) in &id.labels {
        let mut name = name.replace(|c: char| !c.is_ascii_alphanumeric(), "_");
        while !name.starts_with(|c: char| c.is_ascii_alphabetic()) || !taken.insert(name.clone()) {
            name.insert_str(0, "label_");
        }
        further.insert(name, value);
    }
    let fixed = TAKEN.into_iter().zip([&id.name, &id.component, &id.host, &id.topic]);
    let all = fixed.chain(further.iter().map(|(name, value)| (name.as_str(), *value)));
    Vec::from_iter(all.map(|(name, value)| format!("{name}=\"{}\"", escaped(value)))).join(",")
}
