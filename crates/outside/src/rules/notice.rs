//! The bodies of requests to on-call services.

use std::collections::BTreeMap;
use std::time::Duration;

use bellwether_message::{Severity, Timestamp};
use bellwether_text::shortened;
use serde_json::{Map, Value, json};

use bellwether_config::endpoint::Secret;
use bellwether_config::endpoint::{Endpoint, Kind};

use crate::rules::incident::{Event, Incident, Notice};
use crate::rules::received::name_in;

/// How often Alertmanager is sent an alert that is not over.
pub const REPEATED_EVERY: Duration = Duration::from_mins(1);
/// Alertmanager ends an alert that was not repeated for this long.
const ENDS_AFTER: Duration = Duration::from_mins(5);
/// Longest summary that PagerDuty takes, in characters.
const SUMMARY_CHARS: usize = 1024;

/// Number of notices that one request can have.
pub fn batch_size(kind: Kind) -> usize {
    match kind {
        Kind::Alertmanager => 256,
        _ => 1,
    }
}

/// Shortest time between two requests: Slack accepts about one in a second.
pub fn interval(kind: Kind) -> Duration {
    match kind {
        Kind::Slack => Duration::from_millis(1100),
        _ => Duration::ZERO,
    }
}

/// The body of a request with these notices, in JSON.
pub fn body(endpoint: &Endpoint, cluster: &str, notices: &[Notice], now: Timestamp) -> Value {
    match (endpoint.kind, notices) {
        (Kind::Alertmanager, notices) => notices
            .iter()
            .map(|notice| alertmanager(notice, cluster, now))
            .collect(),
        (Kind::PagerDuty, [notice, ..]) => pagerduty(notice, cluster, endpoint.secrets.first()),
        (_, notices) => json!({"text": notices.iter().map(slack).collect::<Vec<_>>().join("\n")}),
    }
}

fn pagerduty(Notice { event, incident }: &Notice, cluster: &str, routing_key: Option<&Secret>) -> Value {
    let routing_key = routing_key.map_or("", Secret::expose);
    // Up to 255 characters are allowed; both parts are shorter.
    let dedup_key = format!("bellwether/{cluster}/{}", incident.id);
    let action = match event {
        Event::Trigger => {
            let summary: String = incident.title.chars().take(SUMMARY_CHARS).collect();
            return json!({
                "routing_key": routing_key,
                "event_action": "trigger",
                "dedup_key": dedup_key,
                "client": "Bellwether",
                "payload": {
                    "summary": summary,
                    "source": incident.node,
                    "severity": incident.severity.name(),
                    "timestamp": incident.raised_at,
                    "component": incident.source,
                    "class": alert_type(&incident.key),
                    "custom_details": {
                        "alert_id": incident.alert_id(), "key": incident.key, "cluster": cluster, "context": incident.context,
                    },
                },
            });
        }
        Event::Acknowledge => "acknowledge",
        Event::Resolve => "resolve",
    };
    json!({"routing_key": routing_key, "event_action": action, "dedup_key": dedup_key})
}

fn slack(Notice { event, incident }: &Notice) -> String {
    let title = plain(&incident.title);
    match event {
        Event::Trigger => {
            let symbol = match incident.severity {
                Severity::Critical | Severity::Error => "🔴",
                Severity::Warning | Severity::Info => "🟡",
            };
            // People copy the command into a shell, and publishers may choose the id.
            let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_./:".contains(&byte);
            let command = match incident.alert_id().bytes().all(is_plain) {
                true => format!(" To acknowledge: bellwether ack {}", incident.alert_id()),
                false => String::new(),
            };
            let severity = incident.severity.name().to_uppercase();
            let (source, node) = (plain(&incident.source), plain(&incident.node));
            let mut context = plain(&listed(&incident.context));
            if !context.is_empty() {
                context.insert(0, '\n');
            }
            format!("{symbol} {severity}: {title}{context}\nAffected: {node}. Reported by {source}.{command}")
        }
        Event::Acknowledge => {
            let by = incident.acknowledged_by.as_deref().unwrap_or("an unknown person");
            format!("👀 {title}{}\nAcknowledged by {}", further_node(incident), plain(by))
        }
        Event::Resolve => format!("🟢 {title}{}\nThe problem is over.", further_node(incident)),
    }
}

/// Tells the incidents of one alert apart, which may have the same title.
fn further_node(incident: &Incident) -> String {
    match incident.of_alert {
        Some(_) => format!(" ({})", plain(&incident.node)),
        None => String::new(),
    }
}

/// The context of an alert for people: `mount: /var, store_id: main`.
fn listed(context: &Map<String, Value>) -> String {
    let fields = context.iter().map(|(name, value)| match value {
        Value::Object(inner) => listed(inner),
        Value::String(text) => format!("{name}: {text}"),
        value => format!("{name}: {value}"),
    });
    fields.collect::<Vec<_>>().join(", ")
}

/// Escapes text for a chat, so that it has no markup and no mentions.
fn plain(text: &str) -> String {
    let escaped = text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    // Services compatible with Slack treat these words as mentions even without markup.
    let calls = ["@channel", "@here", "@all", "@everyone"];
    calls.iter().fold(escaped, |text, call| {
        text.replace(call, &call.replace('@', "@\u{200B}"))
    })
}

fn alertmanager(Notice { event, incident }: &Notice, cluster: &str, now: Timestamp) -> Value {
    let ends_at = match event {
        Event::Resolve => now,
        _ => now.after(ENDS_AFTER),
    };
    let context = listed(&incident.context);
    let mut annotations = BTreeMap::from([("summary", &incident.title), ("source", &incident.source)]);
    if !context.is_empty() {
        annotations.insert("context", &context);
    }
    if let Some(by) = &incident.acknowledged_by {
        annotations.insert("acknowledged_by", by);
    }
    let mut labels = BTreeMap::from([
        ("alertname", alert_type(&incident.key)),
        ("alert_id", incident.alert_id()),
        ("alert_key", incident.key.as_str()),
        ("cluster", cluster),
        ("node", incident.node.as_str()),
        ("severity", incident.severity.name()),
    ]);
    // Alerts from Prometheus keep their own labels, such as `instance`.
    if let Some(Value::Object(given)) = incident.context.get("labels") {
        for (name, value) in given.iter().filter(|(name, _)| is_label(name)) {
            labels
                .entry(name.as_str())
                .or_insert(value.as_str().unwrap_or_default());
        }
    }
    json!({
        "labels": labels,
        "annotations": annotations,
        // An alert that begins after its end is refused: the clock of the node that raised it may be ahead.
        "startsAt": incident.raised_at.min(now),
        "endsAt": ends_at,
    })
}

/// Whether every version of Alertmanager takes a label with this name.
fn is_label(name: &str) -> bool {
    let is_valid = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
    name.bytes().all(is_valid) && name.bytes().next().is_some_and(|first| !first.is_ascii_digit())
}

/// The type of an alert, which its key begins with, or its name in Prometheus.
fn alert_type(key: &str) -> &str {
    let name = name_in(key).or(key.split(':').next()).unwrap_or(key);
    if name.is_empty() { "alert" } else { shortened(name, 200) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rules::incident::Incident;

    fn notice(event: Event) -> Notice {
        let incident = Incident {
            id: "9f86".to_owned(),
            of_alert: None,
            key: "disk:a".to_owned(),
            severity: Severity::Critical,
            title: "disk <!channel> & @here full".to_owned(),
            source: "monitor".to_owned(),
            node: "db-1".to_owned(),
            context: Map::from_iter([("mount".to_owned(), "/var".into())]),
            raised_at: Timestamp::from_millis(0),
            acknowledged_by: None,
        };
        Notice { event, incident }
    }

    #[test]
    fn pagerduty_gets_an_event_of_its_api() {
        let mut endpoint = Endpoint::new(Kind::PagerDuty);
        endpoint.secrets = vec![Secret::new("key")];
        let now = Timestamp::from_millis(0);
        let body = |event| body(&endpoint, "lab", &[notice(event)], now);
        let trigger = body(Event::Trigger);
        assert_eq!(
            (&trigger["routing_key"], &trigger["event_action"], &trigger["dedup_key"]),
            (&json!("key"), &json!("trigger"), &json!("bellwether/lab/9f86"))
        );
        assert_eq!(trigger["payload"]["severity"], "critical");
        assert_eq!(trigger["payload"]["source"], "db-1");
        assert_eq!(
            trigger["payload"]["custom_details"]["context"],
            json!({"mount": "/var"})
        );
        assert_eq!(trigger["payload"]["timestamp"], "1970-01-01T00:00:00.000Z");
        let resolve = json!({"routing_key": "key", "event_action": "resolve", "dedup_key": "bellwether/lab/9f86"});
        assert_eq!(body(Event::Resolve), resolve);
    }

    #[test]
    fn text_stays_text_in_a_chat() {
        let endpoint = Endpoint::new(Kind::Slack);
        let body = body(&endpoint, "lab", &[notice(Event::Trigger)], Timestamp::from_millis(0));
        let text = body["text"].as_str().unwrap();
        assert!(
            text.contains("CRITICAL: disk &lt;!channel&gt; &amp; @\u{200B}here full"),
            "{text}"
        );
        assert!(text.contains("bellwether ack 9f86"), "{text}");
        assert!(
            text.contains("mount: /var") && text.contains("Affected: db-1."),
            "{text}"
        );
        let mut chosen = notice(Event::Trigger);
        chosen.incident.id = "9f86; reboot".to_owned();
        let text = slack(&chosen);
        assert!(text.contains("full") && !text.contains("reboot"), "{text}");
    }

    #[test]
    fn alertmanager_gets_labels_that_stay_the_same() {
        let endpoint = Endpoint::new(Kind::Alertmanager);
        let notices = [notice(Event::Trigger), notice(Event::Resolve)];
        let first = body(&endpoint, "lab", &notices, Timestamp::from_millis(1000));
        assert_eq!(first[0]["labels"], first[1]["labels"]);
        assert_eq!(first[0]["labels"]["alertname"], "disk");
        assert_eq!(first[0]["labels"]["node"], "db-1");
        assert_eq!(first[0]["annotations"]["context"], "mount: /var");
        assert_eq!(first[0]["endsAt"], "1970-01-01T00:05:01.000Z");
        assert_eq!(first[1]["endsAt"], "1970-01-01T00:00:01.000Z");
        let mut received = notice(Event::Trigger);
        received.incident.key = "prometheus:Slow:9f86d081884c7d65".to_owned();
        let labels = json!({"instance": "api-1:80", "severity": "page", "a-b": "c"});
        received.incident.context.insert("labels".to_owned(), labels);
        let sent = body(&endpoint, "lab", &[received], Timestamp::from_millis(1000));
        let named = ["alertname", "instance", "severity", "a-b"].map(|name| sent[0]["labels"][name].as_str());
        assert_eq!(named, [Some("Slow"), Some("api-1:80"), Some("critical"), None]);
        let mut early = notice(Event::Resolve);
        early.incident.raised_at = Timestamp::from_millis(60_000);
        let body = body(&endpoint, "lab", &[early], Timestamp::from_millis(1000));
        assert_eq!(body[0]["startsAt"], body[0]["endsAt"], "its node's clock is ahead");
    }
}
