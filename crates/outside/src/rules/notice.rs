//! The requests to on-call services, and what their answers mean.

mod alertmanager;
mod chat;
mod mail;
mod page;
mod story;

use std::time::Duration;

use bellwether_message::Timestamp;
use bellwether_text::shortened;
use serde_json::{Map, Value, json};

use bellwether_config::endpoint::{Endpoint, Kind, Secret, Url};

pub(crate) use self::alertmanager::add_labels;
use self::chat::Row;
pub(crate) use self::mail::id_of;
pub(crate) use self::page::one_line;
pub(crate) use self::story::with_stories;
use crate::rules::incident::{Event, Incident, Notice};
use crate::rules::pace::Outcome;
use crate::rules::received::name_in;

/// How often Alertmanager is sent an alert that is not over.
pub const REPEATED_EVERY: Duration = Duration::from_mins(1);
/// First part of the key of the incident that tests an endpoint. It has no alert.
pub(crate) const TEST_KEY: &str = "endpoint_test:";
/// Fields in the context of an alert of Prometheus.
const ANNOTATIONS: &str = "annotations";
const GENERATOR_URL: &str = "generator_url";
/// Longest summary that PagerDuty takes, in characters.
const SUMMARY_CHARS: usize = 1024;

/// How much a service is sent at most.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Rate {
    /// Notices in one request.
    pub(crate) notices: usize,
    /// While fewer notices wait, each has its own request.
    pub(crate) shares_from: usize,
    /// Pause after a request.
    pub(crate) interval: Duration,
}

impl Rate {
    const fn new(notices: usize, interval_ms: u64) -> Self {
        Self {
            notices,
            shares_from: 2,
            interval: Duration::from_millis(interval_ms),
        }
    }

    pub(crate) fn of(endpoint: &Endpoint) -> Self {
        match endpoint.kind {
            Kind::Email => mail::RATE,
            Kind::Alertmanager => Self::new(256, 0),
            _ => Row::of(endpoint).map_or(Self::new(1, 0), |row| row.rate),
        }
    }
}

/// What is sent to a service. A mail has its headers in the body.
#[derive(Debug)]
pub(crate) struct Request {
    pub(crate) headers: Vec<(&'static str, String)>,
    pub(crate) body: Vec<u8>,
}

impl Request {
    /// The request with notices that were [prepared](prepare) with the same `id`. `None` if the endpoint is invalid.
    pub(crate) fn of(endpoint: &Endpoint, cluster: &str, notices: &[Notice], id: u128, now: Timestamp) -> Option<Self> {
        let notices = &Vec::from_iter(notices.iter().map(Notice::masked));
        Some(match endpoint.kind {
            Kind::Email => Self {
                headers: Vec::new(),
                body: mail::message(endpoint, notices, id, now)?,
            },
            Kind::Alertmanager => {
                let alerts = notices.iter().map(|notice| alertmanager::alert(notice, cluster, now));
                Self::json(&alerts.collect()).with_token(endpoint)
            }
            Kind::PagerDuty => Self::json(&pagerduty(notices.first()?, cluster, endpoint.secrets.first())),
            _ => Row::of(endpoint)?.request(endpoint, notices),
        })
    }

    fn json(body: &Value) -> Self {
        Self {
            headers: vec![("content-type", "application/json".to_owned())],
            body: body.to_string().into(),
        }
    }

    fn with_token(mut self, endpoint: &Endpoint) -> Self {
        let token = endpoint.secrets.first();
        self.headers
            .extend(token.map(|token| ("authorization", format!("Bearer {}", token.expose()))));
        self
    }
}

/// Adds to the notices of one request what a mail needs. `id` is that of the mail.
pub(crate) fn prepare(endpoint: &Endpoint, notices: &mut [Notice], id: u128) {
    if endpoint.kind == Kind::Email {
        mail::begin_threads(notices, id);
    }
}

/// What an answer means, in the statuses that [`Pace`](crate::rules::pace::Pace) knows.
pub(crate) fn outcome(endpoint: &Endpoint, status: u16, retry_after: Option<Duration>, body: &str) -> Outcome {
    /// Is tried again within seconds, also by other nodes.
    const PASSING: u16 = 408;
    /// Is tried by each node, and then less often: services lock clients out that repeat a wrong password.
    const INVALID: u16 = 400;

    let row = Row::of(endpoint);
    let status = match status {
        400..500 if endpoint.kind == Kind::Email => PASSING,
        500.. if endpoint.kind == Kind::Email => INVALID,
        _ if row.is_some_and(|row| row.wrong_token.contains(&status)) => INVALID,
        _ => status,
    };
    Outcome::Answered {
        status,
        retry_after: row.and_then(|row| row.wait(body)).or(retry_after),
    }
}

fn pagerduty(Notice { event, incident }: &Notice, cluster: &str, routing_key: Option<&Secret>) -> Value {
    let routing_key = routing_key.map_or("", Secret::expose);
    // Up to 255 characters are allowed; both parts are shorter.
    let dedup_key = format!("bellwether/{cluster}/{}", incident.id);
    let action = match event {
        Event::Trigger => {
            let summary: String = incident.title.chars().take(SUMMARY_CHARS).collect();
            let runbook = incident.context.get(ANNOTATIONS).and_then(|all| all.get("runbook_url"));
            let links = [("Runbook", runbook), ("Source", incident.context.get(GENERATOR_URL))].into_iter();
            let links = links.filter_map(|(text, url)| Some(json!({"text": text, "href": link(url)?})));
            let story = incident.story().map(|url| json!({"text": "Story", "href": url}));
            let mut event = json!({
                "routing_key": routing_key,
                "event_action": "trigger",
                "dedup_key": dedup_key,
                "client": "Bellwether",
                "links": Vec::from_iter(links.chain(story)),
                "payload": {
                    "summary": summary,
                    "source": incident.node,
                    "severity": incident.severity.name(),
                    "timestamp": incident.raised_at,
                    "component": incident.source,
                    "class": alert_type(&incident.key),
                    "custom_details": {
                        "alert_id": incident.alert_id(), "key": incident.key, "cluster": cluster,
                        "nodes": incident.failing_nodes(), "context": incident.details(),
                    },
                },
            });
            if let Some((details, log)) = event.pointer_mut("/payload/custom_details").zip(quoted(incident)) {
                details["log"] = log.into();
            }
            return event;
        }
        Event::Acknowledge => "acknowledge",
        Event::Resolve => "resolve",
    };
    json!({"routing_key": routing_key, "event_action": action, "dedup_key": dedup_key})
}

/// The quotation of an incident as one text, if it has one.
fn quoted(incident: &Incident) -> Option<String> {
    Some(incident.quote().join("\n")).filter(|text| !text.is_empty())
}

/// A link that the services accept. They refuse the whole alert for an invalid link.
fn link(value: Option<&Value>) -> Option<&str> {
    let text = value?.as_str()?;
    let page = text.split('?').next()?;
    let is_escape = |rest: &str| rest.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    let is_valid = text.bytes().all(|byte| byte.is_ascii_graphic()) && page.split('%').skip(1).all(is_escape);
    (is_valid && page.parse::<Url>().is_ok()).then_some(text)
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

/// The type of an alert, which its key begins with, or its name in Prometheus.
fn alert_type(key: &str) -> &str {
    let name = name_in(key).or(key.split(':').next()).unwrap_or(key);
    if name.is_empty() { "alert" } else { shortened(name, 200) }
}

#[cfg(test)]
pub(super) mod tests {
    use bellwether_message::Severity;

    use super::chat::SLACK;
    use super::*;

    fn body(endpoint: &Endpoint, cluster: &str, notices: &[Notice], now: Timestamp) -> Value {
        serde_json::from_slice(&Request::of(endpoint, cluster, notices, 1, now).unwrap().body).unwrap()
    }

    pub(crate) fn notice(event: Event) -> Notice {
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
    fn a_refused_mail_has_not_arrived_and_a_wrong_secret_is_no_passing_failure() {
        let mail = json!({"kind": "email", "url": "smtp://m.test", "from": "a@b.test", "to": ["c@b.test"]});
        let discord = json!({"kind": "discord", "url": "https://d.test"});
        for (fields, status, is_invalid) in [
            (&mail, 451, false),
            (&mail, 422, false),
            (&mail, 535, true),
            (&discord, 404, true),
        ] {
            let endpoint = serde_json::from_value(fields.clone()).unwrap();
            let outcome = outcome(&endpoint, status, None, "");
            assert_eq!(
                (outcome.is_refusal(), outcome.is_invalid()),
                (true, is_invalid),
                "{status}"
            );
        }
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
        let text = SLACK.text(&[chosen]);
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
        assert_eq!(named, [Some("Slow"), Some("api-1:80"), Some("page"), None]);
        let mut early = notice(Event::Resolve);
        early.incident.raised_at = Timestamp::from_millis(60_000);
        let body = body(&endpoint, "lab", &[early], Timestamp::from_millis(1000));
        assert_eq!(body[0]["startsAt"], body[0]["endsAt"], "its node's clock is ahead");
    }

    #[test]
    fn markup_stays_text_in_slack_and_in_mattermost() {
        let mut notice = notice(Event::Resolve);
        notice.incident.title = "*.log _a_b_ [x](http://y)".to_owned();
        for (url, expected) in [
            ("https://chat.test/services/T/B/x", "*.log _a_b_ [x]\u{200B}(http://y)"),
            ("https://chat.test/hooks/x", "\\*.log \\_a_b_ \\[x]\u{200B}(http://y)"),
        ] {
            let endpoint = Endpoint::new(Kind::Slack).with_secrets([url]).unwrap();
            let body = body(
                &endpoint,
                "lab",
                std::slice::from_ref(&notice),
                Timestamp::from_millis(0),
            );
            assert_eq!(
                body["text"].as_str().unwrap().lines().next().unwrap(),
                format!("🟢 OVER (was: {expected})")
            );
            assert_eq!((&body["mrkdwn"], &body["parse"]), (&json!(false), &json!("none")));
        }
    }

    #[test]
    fn tags_are_labels_and_replace_no_other() {
        for key in ["disk:a", "prometheus:Slow:9f86"] {
            let mut notice = notice(Event::Trigger);
            notice.incident.key = key.to_owned();
            notice
                .incident
                .context
                .insert("labels".to_owned(), json!({"team": "shop"}));
            let tags = ["team", "node", "cluster", "alert-id", "rack.row", "1st"]
                .map(|name| (name.to_owned(), "tag".to_owned()));
            add_labels(&mut notice.incident, tags.into());
            let sent = alertmanager::alert(&notice, "lab", Timestamp::from_millis(0));
            let labels =
                ["team", "node", "cluster", "alert_id", "rack_row", "_1st"].map(|name| sent["labels"][name].clone());
            assert_eq!(labels, ["shop", "db-1", "lab", "9f86", "tag", "tag"]);
        }
    }
}
