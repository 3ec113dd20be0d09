//! Selects the messages to print. Pure.

use std::collections::BTreeSet;

use bellwether::catalogue::alert::Alert;
use bellwether::subscriptions::{Filter as Conditions, Query};
use bellwether_client::Subscribed;
use bellwether_lock::Mutex;
use bellwether_message::views::Selector;
use bellwether_message::{NodeId, Severity};
use serde_json::Value;

use crate::message_line::Message;

/// Conditions that a message must meet, all of them. The default accepts every message.
#[derive(Debug, Default)]
pub(crate) struct Filter {
    /// The event tag is one of these; any if empty.
    pub(crate) events: Vec<String>,
    /// Origins, text and severity, as nodes check them in a search.
    pub(crate) conditions: Option<Conditions>,
    /// The message is not one of the mesh's own, whose topics begin with `$`.
    pub(crate) without_reserved: bool,
    /// Checked only together with `events`.
    pub(crate) alerts_about: Option<AlertsAbout>,
}

/// Selects the alerts about some hosts, and the messages that follow them: acknowledgements, notices and ends.
#[derive(Debug)]
pub(crate) struct AlertsAbout {
    hosts: Selector,
    /// The ids and keys of the alerts that were selected, of a period that has an end.
    selected: Mutex<BTreeSet<String>>,
}

impl AlertsAbout {
    pub(crate) fn new(hosts: Vec<String>) -> Self {
        Self {
            hosts: hosts.into_iter().fold(Selector::default(), Selector::host),
            selected: Mutex::default(),
        }
    }

    fn selects(&self, message: &Message<'_>) -> bool {
        let payload = message.payload.and_then(|json| serde_json::from_str(json.get()).ok());
        let (payload, mut selected): (Value, _) = (payload.unwrap_or_default(), self.selected.lock());
        let Some(alert) = Alert::read_on(&message.topic, &message.event, &payload, &message.reporting_node) else {
            let mut names = ["alert_id", "alert_key"]
                .into_iter()
                .filter_map(|field| payload[field].as_str());
            return names.any(|name| selected.contains(name));
        };
        // Alerts about the loss of several hosts, or of a zone, list them.
        let lists = ["nodes", "missing", "hosts"]
            .into_iter()
            .filter_map(|field| alert.context.get(field)?.as_array());
        let mut hosts = lists
            .flatten()
            .filter_map(Value::as_str)
            .chain([alert.affected_node.as_str()]);
        if !hosts.any(|host| self.hosts.matches_host(Some(host))) {
            return alert.ends.iter().any(|key| selected.contains(key));
        }
        selected.extend(alert.alert_id.into_iter().chain([alert.key]));
        true
    }
}

impl Filter {
    pub(crate) fn new(origins: &[NodeId], text: &str, severity: Option<Severity>) -> Self {
        let query = Query {
            origins: origins.iter().map(NodeId::to_string).collect(),
            text: text.to_owned(),
            severity: severity.map(Severity::name).unwrap_or_default().to_owned(),
            ..Query::default()
        };
        Self {
            conditions: (query != Query::default()).then(|| Conditions::new(&query).in_whole_messages()),
            ..Self::default()
        }
    }

    /// Whether to print a message, given in its JSON form. One that cannot be parsed is printed, so that nothing is
    /// hidden.
    pub(super) fn passes(&self, json: &[u8]) -> bool {
        if self.events.is_empty() && self.conditions.is_none() && self.alerts_about.is_none() && !self.without_reserved
        {
            return true;
        }
        serde_json::from_slice(json).map_or(true, |message| self.matches(&message))
    }

    /// The nodes whose messages are wanted; all if empty.
    pub(super) fn origins(&self) -> &[String] {
        self.conditions
            .as_ref()
            .map_or(&[], |conditions| &conditions.query().origins)
    }

    /// Takes the nodes that were not asked for out of a report.
    pub(super) fn narrow(&self, report: &mut Subscribed) {
        let origins = self.origins();
        let is_wanted = |node: &NodeId| origins.is_empty() || origins.iter().any(|origin| origin == node.as_str());
        report.unreached.retain(is_wanted);
        report.not_yet.retain(is_wanted);
    }

    fn matches(&self, message: &Message<'_>) -> bool {
        if self.without_reserved && message.topic.starts_with('$') {
            return false;
        }
        let is_accepted =
            |conditions: &Conditions| conditions.accepts(&message.candidate(&message.text().unwrap_or_default()));
        (self.events.is_empty() || self.events.iter().any(|event| *event == message.event))
            && self.conditions.as_ref().is_none_or(is_accepted)
            && self.alerts_about.as_ref().is_none_or(|about| about.selects(message))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(topic: &str, event: &str, payload: &str) -> String {
        format!(
            "{{\"id\":\"alerts/a/1/1\",\"instance\":\"alerts\",\"topic\":\"{topic}\",\"event\":\"{event}\",\
             \"originating_node\":\"b\",\"reporting_node\":\"a\",\"timestamp\":\"2026-11-21T10:57:54.123Z\",\
             \"payload\":{payload}}}"
        )
    }

    fn passes(filter: &Filter) -> bool {
        filter.passes(
            message(
                "system_alerts:high",
                "raised",
                r#"{"severity":"error","message":"Disk full"}"#,
            )
            .as_bytes(),
        )
    }

    #[test]
    fn an_alert_is_about_the_hosts_that_it_lists() {
        for field in ["nodes", "missing", "hosts"] {
            let payload = format!(r#"{{"title":"Lost","severity":"critical","context":{{"{field}":["x"]}}}}"#);
            let is_about = |host: &str| {
                let filter = Filter {
                    alerts_about: Some(AlertsAbout::new(vec![host.to_owned()])),
                    ..Filter::default()
                };
                filter.passes(message("system_alerts", "system_alert", &payload).as_bytes())
            };
            assert_eq!(["x", "y"].map(is_about), [true, false], "{field}");
        }
    }

    #[test]
    fn the_default_filter_accepts_every_message() {
        assert!(passes(&Filter::default()));
        assert!(Filter::default().passes(b"no message"));
    }

    #[test]
    fn any_of_the_named_events_and_nodes_passes() {
        let events = |events: &[&str]| Filter {
            events: events.iter().map(|event| (*event).to_owned()).collect(),
            ..Filter::default()
        };
        assert!(passes(&events(&["other", "raised"])));
        assert!(!passes(&events(&["raise"])));
        let origins = |nodes: &[&str]| {
            Filter::new(
                &Vec::from_iter(nodes.iter().map(|node| NodeId::new(node).unwrap())),
                "",
                None,
            )
        };
        for (nodes, expected) in [(&["a"][..], true), (&["b"], true), (&["c", "b"], true), (&["c"], false)] {
            assert_eq!(passes(&origins(nodes)), expected, "{nodes:?}");
        }
    }

    #[test]
    fn text_is_found_in_topic_event_and_payload_and_capitals_make_it_case_sensitive() {
        let text = |needle: &str| Filter::new(&[], needle, None);
        for (needle, expected) in [
            ("disk full", true),
            ("Disk", true),
            ("DISK", false),
            ("alerts:high", true),
            ("raised", true),
            ("disk empty", false),
            // The timestamp is not searched.
            ("2026", false),
        ] {
            assert_eq!(passes(&text(needle)), expected, "{needle}");
        }
        let quoted = message("t", "e", r#""say \"no\"""#);
        assert!(text("say \"no\"").passes(quoted.as_bytes()));
    }

    #[test]
    fn a_message_without_a_known_severity_does_not_pass_a_minimum() {
        let at_least = |severity| Filter::new(&[], "", Some(severity));
        assert!(passes(&at_least(Severity::Warning)) && passes(&at_least(Severity::Error)));
        assert!(!passes(&at_least(Severity::Critical)));
        for (payload, expected) in [
            (r#"{"severity":"CRITICAL"}"#, true),
            (r#"{"level":"error"}"#, true),
            (r#"{"level":"info"}"#, false),
            (r#"{"severity":"purple"}"#, false),
            (r#"{"severity":7}"#, false),
            ("{}", false),
            ("7", false),
        ] {
            let json = message("t", "e", payload);
            assert_eq!(
                at_least(Severity::Warning).passes(json.as_bytes()),
                expected,
                "{payload}"
            );
        }
        let of_later_version = message("t", "e", "{}").replace("\"alerts\"", "\"novelties\"");
        assert!(at_least(Severity::Critical).passes(of_later_version.as_bytes()));
    }

    #[test]
    fn reserved_topics_can_be_excluded() {
        let json = message("$bw:snapshot:a", "snapshot", "{}");
        let filter = Filter {
            without_reserved: true,
            ..Filter::default()
        };
        assert!(!filter.passes(json.as_bytes()));
        assert!(passes(&filter) && Filter::default().passes(json.as_bytes()));
    }
}
