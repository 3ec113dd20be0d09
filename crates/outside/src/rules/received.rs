//! Alerts that Prometheus sends, by the API v2 of Alertmanager.
//!
//! Prometheus repeats an alert every minute while it fires. Each report has the time at which the alert ends if no
//! other one follows.

mod duty;
mod firing;

use std::collections::BTreeMap;

use bellwether::catalogue::alert::{ALERT_KEY, PROMETHEUS, mark_as_end};
use bellwether::catalogue::severity::read;
use bellwether::catalogue::tree;
use bellwether_message::{Severity, Timestamp};
use bellwether_text::shortened;
use serde::Deserialize;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

pub(crate) use self::duty::Duty;
pub use self::firing::FiringAlerts;

/// First part of the keys of these alerts.
pub const KEY_PREFIX: &str = "prometheus:";
/// Maximum number of alerts in one request. Prometheus sends up to 256.
pub const MAX_ALERTS: usize = 4_096;
/// Labels that name the subject of an alert; the first one present is shown.
const SUBJECTS: [&str; 4] = ["instance", "node", "service", "job"];

/// An alert as Prometheus reports it.
#[derive(Debug, Clone, PartialEq)]
pub struct ReceivedAlert {
    /// Identifies the alert: the same for the same labels.
    pub key: String,
    /// Severity by its label; `error` without one.
    pub severity: Severity,
    /// When it has begun.
    starts_at: Option<Timestamp>,
    /// When it ends, or has ended.
    pub ends_at: Option<Timestamp>,
    title: String,
    description: String,
    labels: BTreeMap<String, String>,
    annotations: BTreeMap<String, String>,
    generator_url: String,
}

/// The JSON of one alert. Other fields are ignored, as by Alertmanager.
#[derive(Debug, Deserialize)]
struct Posted {
    labels: BTreeMap<String, String>,
    #[serde(default)]
    annotations: Option<BTreeMap<String, String>>,
    /// Anything but a time is ignored.
    #[serde(default, rename = "startsAt")]
    starts_at: Option<Value>,
    #[serde(default, rename = "endsAt")]
    ends_at: Option<String>,
    #[serde(default, rename = "generatorURL")]
    generator_url: Option<String>,
}

impl ReceivedAlert {
    /// Reads the body of a request. Returns the valid alerts, and why the first invalid one is refused. As in
    /// Alertmanager, that keeps back no other.
    ///
    /// # Errors
    /// [`ReceiveError`]: the body is no list of alerts.
    pub fn read(body: &[u8]) -> Result<(Vec<Self>, Option<ReceiveError>), ReceiveError> {
        let posted: Vec<Value> = tree::parse(body).map_err(|err| match err {
            tree::TreeError::TooLarge { .. } => ReceiveError::TooLarge(err.to_string()),
            err => ReceiveError::NoList(err.to_string()),
        })?;
        if posted.len() > MAX_ALERTS {
            return Err(ReceiveError::TooMany(posted.len()));
        }
        let (mut valid, mut invalid) = (Vec::new(), None);
        for (index, alert) in posted.into_iter().enumerate() {
            match Self::of(alert) {
                Ok(alert) => valid.push(alert),
                Err(words) if invalid.is_none() => {
                    let number = index + 1;
                    invalid = Some(ReceiveError::Alert { number, words });
                }
                Err(_) => {}
            }
        }
        Ok((valid, invalid))
    }

    fn of(alert: Value) -> Result<Self, String> {
        let Posted {
            labels,
            annotations,
            starts_at,
            ends_at,
            generator_url,
        } = serde_json::from_value(alert).map_err(|err| err.to_string())?;
        let labels: BTreeMap<String, String> = labels.into_iter().filter(|(_, value)| !value.is_empty()).collect();
        if labels.is_empty() {
            return Err("it has no labels, which identify an alert".to_owned());
        }
        let annotations = annotations.unwrap_or_default();
        // Go writes the year 1 for "not set".
        let is_set = |time: &Timestamp| time.as_millis() > 0;
        let starts_at: Option<Timestamp> = starts_at.as_ref().and_then(|time| time.as_str()?.parse().ok());
        let ends_at = match ends_at.as_deref().map(str::parse::<Timestamp>) {
            None => None,
            Some(Ok(time)) if !is_set(&time) => None,
            Some(Ok(time)) => Some(time),
            Some(Err(err)) => return Err(format!("`endsAt` is wrong: {err}")),
        };
        let name = labels.get("alertname").map_or("alert", String::as_str);
        // A template may leave an annotation empty, and the mesh knows no alert without a title.
        let first = |names: &[&str]| {
            let mut given = names.iter().filter_map(|name| annotations.get(*name));
            given.find(|text| !text.trim().is_empty()).cloned()
        };
        let title = first(&["summary", "message", "title"]).unwrap_or_else(|| {
            subject(&labels).map_or_else(|| name.to_owned(), |subject| format!("{name} ({subject})"))
        });
        Ok(Self {
            key: format!("{KEY_PREFIX}{}:{}", shortened(name, 150), fingerprint(&labels)),
            severity: severity(labels.get("severity").map(String::as_str)),
            starts_at: starts_at.filter(is_set),
            ends_at,
            description: first(&["description"]).unwrap_or_else(|| title.clone()),
            title,
            generator_url: generator_url.unwrap_or_default(),
            annotations,
            labels,
        })
    }

    /// The payload of a `SystemAlert` that reports it.
    pub fn raised(&self) -> Value {
        json!({
            "severity": self.severity.name(),
            "category": "system",
            "title": self.title,
            "description": self.description,
            "source": PROMETHEUS,
            "timestamp": self.starts_at,
            "metadata": {
                ALERT_KEY: self.key,
                "node": subject(&self.labels),
                "labels": self.labels,
                "annotations": self.annotations,
                "generator_url": self.generator_url,
            },
        })
    }
}

/// The name that an alert has in Prometheus, from its key. `None` if it comes from elsewhere.
pub(crate) fn name_in(key: &str) -> Option<&str> {
    let (name, _fingerprint) = key.strip_prefix(KEY_PREFIX)?.rsplit_once(':')?;
    Some(name)
}

/// The label that says what an alert is about.
fn subject(labels: &BTreeMap<String, String>) -> Option<&String> {
    SUBJECTS.iter().find_map(|label| labels.get(*label))
}

/// The payload of a `SystemAlert` that ends the alert with this key.
pub fn ended(key: &str) -> Value {
    let title = format!("{} is over", name_in(key).unwrap_or(key));
    json!({
        "severity": Severity::Info.name(),
        "category": "system",
        "title": title,
        "description": title,
        "source": PROMETHEUS,
        "metadata": mark_as_end(json!({}), key),
    })
}

/// The severity that a label names. `page` is common for alerts that page the person on call.
fn severity(label: Option<&str>) -> Severity {
    match label {
        Some("page") => Severity::Critical,
        Some("none") => Severity::Info,
        // An unknown word is no reason to miss an alert.
        Some(given) => read(given).unwrap_or(Severity::Error),
        None => Severity::Error,
    }
}

fn fingerprint(labels: &BTreeMap<String, String>) -> String {
    let mut hash = Sha256::new();
    for text in labels.iter().flat_map(|(name, value)| [name, value]) {
        hash.update((text.len() as u64).to_le_bytes());
        hash.update(text.as_bytes());
    }
    hash.finalize()
        .iter()
        .take(8)
        .map(|byte| format!("{byte:02x}"))
        .collect()
}

/// Why a request with alerts is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ReceiveError {
    /// The body is not a list.
    #[error("the body must be a list of alerts in JSON, as Prometheus sends it: {0}")]
    NoList(String),
    /// The body would take too much memory.
    #[error("the body is too large: {0}")]
    TooLarge(String),
    /// The request has too many alerts.
    #[error("the list has {0} alerts; at most {MAX_ALERTS} are taken in one request")]
    TooMany(usize),
    /// An alert is invalid.
    #[error("alert {number} of the list is invalid: {words}")]
    Alert {
        /// Place of the alert in the list, from 1.
        number: usize,
        /// Why.
        words: String,
    },
}

#[cfg(test)]
mod tests {
    use bellwether::catalogue::alert::Alert;

    use super::*;

    /// As Prometheus 3 sends it.
    const BODY: &str = r#"[{"annotations":{"summary":"api is slow"},"endsAt":"2026-01-01T00:04:00.000Z",
        "startsAt":"2026-01-01T00:00:00.000Z","generatorURL":"http://p:9090/graph?g0.expr=up",
        "labels":{"alertname":"Slow","instance":"api-1:80","severity":"page","empty":""}},
        {"endsAt":"0001-01-01T00:00:00.000Z","labels":{"alertname":"Slow","instance":"api-2:80"}}]"#;

    #[test]
    fn the_alerts_of_prometheus_are_alerts_of_the_mesh() {
        let (alerts, invalid) = ReceivedAlert::read(BODY.as_bytes()).unwrap();
        assert_eq!(invalid, None);
        let [first, second] = alerts.try_into().unwrap();
        assert_eq!((first.severity, second.severity), (Severity::Critical, Severity::Error));
        assert_eq!((first.ends_at.is_some(), second.ends_at), (true, None));
        assert_ne!(first.key, second.key);
        assert_eq!(
            (first.title.as_str(), second.title.as_str()),
            ("api is slow", "Slow (api-2:80)")
        );
        let raised = Alert::read("system_alert", &first.raised(), "a").unwrap();
        assert_eq!(
            (&raised.key, raised.severity, raised.is_end()),
            (&first.key, Severity::Critical, false)
        );
        assert_eq!(
            (name_in(&raised.key), &*raised.affected_node),
            (Some("Slow"), "api-1:80")
        );
        assert_eq!(raised.timestamp.unwrap().to_string(), "2026-01-01T00:00:00.000Z");
        let ended = Alert::read("system_alert", &ended(&first.key), "a").unwrap();
        assert_eq!((ended.is_end(), ended.ends), (true, vec![first.key]));
    }

    #[test]
    fn the_order_of_labels_does_not_matter_and_their_values_do() {
        let key = |labels: &str| {
            let body = format!(r#"[{{"labels":{labels}}}]"#);
            ReceivedAlert::read(body.as_bytes()).unwrap().0.remove(0).key
        };
        assert_eq!(key(r#"{"a":"1","b":"2"}"#), key(r#"{"b":"2","a":"1"}"#));
        assert_ne!(key(r#"{"a":"1","b":"2"}"#), key(r#"{"a":"1b","b":"2"}"#));
        assert!(key(&format!(r#"{{"alertname":"{}"}}"#, "é".repeat(500))).len() <= 256);
    }

    #[test]
    fn an_alert_with_empty_annotations_has_a_title() {
        let body = br#"[{"labels":{"alertname":"Slow"},"annotations":{"summary":" ","message":"","description":""}}]"#;
        let alert = ReceivedAlert::read(body).unwrap().0.remove(0);
        assert_eq!((alert.title.as_str(), alert.description.as_str()), ("Slow", "Slow"));
    }

    #[test]
    fn invalid_requests_name_the_wrong_alert() {
        for (body, words) in [
            ("{}", "must be a list"),
            ("[", "must be a list"),
            (
                r#"[{"labels":{"a":"b"}},{}]"#,
                "alert 2 of the list is invalid: missing field `labels`",
            ),
            (r#"[{"labels":{}}]"#, "no labels"),
            (r#"[{"labels":{"a":1}}]"#, "expected a string"),
            (r#"[{"labels":{"a":"b"},"endsAt":"soon"}]"#, "`endsAt` is wrong"),
        ] {
            let (valid, err) = match ReceivedAlert::read(body.as_bytes()) {
                Ok((valid, Some(err))) => (valid.len(), err.to_string()),
                Err(err) => (0, err.to_string()),
                other => panic!("{other:?}"),
            };
            assert!(err.contains(words), "{err}");
            assert_eq!(
                valid,
                usize::from(err.contains("alert 2")),
                "an invalid alert keeps back no other"
            );
        }
    }
}
