//! Selects the messages to print. Pure.

use bellwether_client::Subscribed;
use bellwether_message::{Instance, NodeId, Severity};

use crate::message_line::Message;

/// Conditions that a message must meet, all of them. The default accepts every message.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Filter {
    /// The event tag is one of these; any if empty.
    pub(crate) events: Vec<String>,
    /// The message originated on one of these nodes or was published by one; any if empty.
    pub(crate) origins: Vec<NodeId>,
    /// The topic, event or payload contains this text.
    pub(crate) text: Option<Text>,
    /// The message has this severity or a higher one.
    pub(crate) severity: Option<Severity>,
    /// The message is not one of the mesh's own, whose topics begin with `$`.
    pub(crate) without_reserved: bool,
}

/// Text to search for. Its case is ignored unless it contains a capital letter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Text {
    needle: String,
    case_sensitive: bool,
}

impl Filter {
    /// Whether to print a message, given in its JSON form. One that cannot be parsed is printed, so that nothing is
    /// hidden.
    pub(super) fn passes(&self, json: &[u8]) -> bool {
        if *self == Self::default() {
            return true;
        }
        serde_json::from_slice(json).map_or(true, |message| self.matches(&message))
    }

    /// Takes the nodes that were not asked for out of a report.
    pub(super) fn narrow(&self, report: &mut Subscribed) {
        let is_wanted = |node: &NodeId| self.origins.is_empty() || self.origins.contains(node);
        report.unreached.retain(is_wanted);
        report.not_yet.retain(is_wanted);
    }

    fn matches(&self, message: &Message<'_>) -> bool {
        let is_one_of = |nodes: &[NodeId], node: &str| nodes.iter().any(|origin| origin.as_str() == node);
        if self.without_reserved && message.topic.starts_with('$') {
            return false;
        }
        let is_event = self.events.is_empty() || self.events.iter().any(|event| *event == message.event);
        let is_origin = self.origins.is_empty()
            || is_one_of(&self.origins, &message.originating_node)
            || is_one_of(&self.origins, &message.reporting_node);
        is_event
            && is_origin
            && self.text.as_ref().is_none_or(|text| text.is_in(message))
            && self.severity.is_none_or(|minimum| has_severity(message, minimum))
    }
}

impl Text {
    pub(crate) fn new(needle: &str) -> Self {
        let case_sensitive = needle.chars().any(char::is_uppercase);
        Self {
            needle: needle.to_owned(),
            case_sensitive,
        }
    }

    fn is_in(&self, message: &Message<'_>) -> bool {
        let payload = message.text().unwrap_or_default();
        let words = message.record().map(|record| record.text).unwrap_or_default();
        [&*message.topic, &*message.event, &*payload, &*words]
            .iter()
            .any(|text| match self.case_sensitive {
                true => text.contains(&self.needle),
                false => text.to_lowercase().contains(&self.needle),
            })
    }
}

fn has_severity(message: &Message<'_>, minimum: Severity) -> bool {
    // The severities of an instance of a later version are unknown, so nothing of it is hidden.
    let Ok(instance) = message.instance.parse::<Instance>() else {
        return true;
    };
    message.severity_in(instance) >= Some(minimum)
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
        let origins = |nodes: &[&str]| Filter {
            origins: nodes.iter().map(|node| NodeId::new(node).unwrap()).collect(),
            ..Filter::default()
        };
        for (nodes, expected) in [(&["a"][..], true), (&["b"], true), (&["c", "b"], true), (&["c"], false)] {
            assert_eq!(passes(&origins(nodes)), expected, "{nodes:?}");
        }
    }

    #[test]
    fn text_is_found_in_topic_event_and_payload_and_capitals_make_it_case_sensitive() {
        let text = |needle: &str| Filter {
            text: Some(Text::new(needle)),
            ..Filter::default()
        };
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
        let at_least = |severity| Filter {
            severity: Some(severity),
            ..Filter::default()
        };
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
