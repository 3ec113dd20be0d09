//! Alerts in the API v2 of Alertmanager. It identifies an alert by its labels, so these come only from those fields of an
//! incident that never change.

use std::collections::BTreeMap;
use std::time::Duration;

use bellwether_message::Timestamp;
use bellwether_message::views::Tags;
use serde_json::{Value, json};

use super::{ANNOTATIONS, GENERATOR_URL, alert_type, link, listed, quoted};
use crate::rules::incident::{Event, Incident, Notice};
use crate::rules::received::name_in;

/// Alertmanager ends an alert that was not repeated for this long.
const ENDS_AFTER: Duration = Duration::from_mins(5);
/// Field of a context with further labels. Nodes of all versions send these.
const LABELS: &str = "labels";

/// Fixes the labels of a new incident. The tags of its host become labels, but replace no other.
pub(crate) fn add_labels(incident: &mut Incident, tags: Tags) {
    let mut labels = with_valid_names(texts(incident, LABELS));
    let own = own_labels(incident, "");
    for (name, value) in with_valid_names(tags) {
        if !own.contains_key(&name) {
            labels.entry(name).or_insert(value);
        }
    }
    if !labels.is_empty() {
        incident.context.insert(LABELS.to_owned(), json!(labels));
    }
}

pub(super) fn alert(Notice { event, incident }: &Notice, cluster: &str, now: Timestamp) -> Value {
    let (mut labels, mut given) = (own_labels(incident, cluster), texts(incident, LABELS));
    given.retain(|name, _| *name == valid_name(name));
    let mut annotations = owned([("summary", &incident.title), ("source", &incident.source)]);
    if name_in(&incident.key).is_some() {
        // Routes, silences and templates were written for what Prometheus sends.
        labels.extend(given);
        annotations.extend(with_valid_names(texts(incident, ANNOTATIONS)));
    } else {
        labels = given.into_iter().chain(labels).collect();
        let mut details = incident.details();
        details.retain(|name, value| name != LABELS || !value.is_object());
        annotations.extend((!details.is_empty()).then(|| ("context".to_owned(), listed(&details))));
    }
    if let Some(by) = &incident.acknowledged_by {
        annotations.insert("acknowledged_by".to_owned(), by.clone());
    }
    annotations.extend(quoted(incident).map(|text| ("log".to_owned(), text)));
    annotations.extend(incident.story().map(|url| ("story_url".to_owned(), url.to_owned())));
    let mut alert = BTreeMap::from([
        ("labels", json!(labels)),
        ("annotations", json!(annotations)),
        // An alert that begins after its end is refused: the clock of the node that raised it may be ahead.
        ("startsAt", json!(incident.raised_at.min(now))),
        (
            "endsAt",
            json!(if *event == Event::Resolve {
                now
            } else {
                now.after(ENDS_AFTER)
            }),
        ),
    ]);
    let source = link(incident.context.get(GENERATOR_URL)).or(incident.story());
    alert.extend(source.map(|url| ("generatorURL", url.into())));
    json!(alert)
}

fn own_labels(incident: &Incident, cluster: &str) -> BTreeMap<String, String> {
    owned([
        ("alertname", alert_type(&incident.key)),
        ("alert_id", incident.alert_id()),
        ("alert_key", &incident.key),
        ("cluster", cluster),
        ("node", &incident.node),
        ("severity", incident.severity.name()),
    ])
}

fn owned<const N: usize>(fields: [(&str, &str); N]) -> BTreeMap<String, String> {
    fields.map(|(name, value)| (name.to_owned(), value.to_owned())).into()
}

/// The texts in an object of the context.
fn texts(incident: &Incident, field: &str) -> BTreeMap<String, String> {
    let fields = incident
        .context
        .get(field)
        .and_then(Value::as_object)
        .into_iter()
        .flatten();
    fields
        .filter_map(|(name, value)| Some((name.clone(), value.as_str()?.to_owned())))
        .collect()
}

/// Of two fields that get the same name, the field that had this name before stays.
fn with_valid_names(mut fields: BTreeMap<String, String>) -> BTreeMap<String, String> {
    for (name, value) in Vec::from_iter(fields.extract_if(.., |name, _| *name != valid_name(name))) {
        fields.entry(valid_name(&name)).or_insert(value);
    }
    fields
}

/// The name in a form that every version of Alertmanager takes: `k8s.pod` becomes `k8s_pod`.
fn valid_name(name: &str) -> String {
    let valid = name.replace(|letter: char| !letter.is_ascii_alphanumeric(), "_");
    match valid.starts_with(|first: char| !first.is_ascii_digit()) {
        true => valid,
        false => format!("_{valid}"),
    }
}
