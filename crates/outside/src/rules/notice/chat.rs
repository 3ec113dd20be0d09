//! Messages for the incoming webhooks of Slack and Mattermost. They have no markup, so that the text of users stays text.

use bellwether::alerts::named;
use bellwether::catalogue::alert::is_one_for_all_nodes;
use bellwether_message::Severity;
use serde_json::{Value, json};

use super::{ANNOTATIONS, listed};
use crate::rules::Endpoint;
use crate::rules::incident::{Event, Incident, Notice};

pub(super) fn message(endpoint: &Endpoint, notices: &[Notice]) -> Value {
    let mut text = Vec::from_iter(notices.iter().map(text)).join("\n");
    // Mattermost ignores `mrkdwn`, and Slack would show the backslashes.
    if endpoint.target().is_some_and(|url| url.path().contains("/hooks/")) {
        text = without_markdown(&text);
    }
    json!({"text": plain(&text), "mrkdwn": false, "parse": "none", "unfurl_links": false, "unfurl_media": false})
}

pub(super) fn text(Notice { event, incident }: &Notice) -> String {
    let title = &incident.title;
    match event {
        Event::Trigger if incident.is_updated() => format!("🟠 UPDATE: {title}"),
        Event::Trigger => trigger(incident),
        Event::Acknowledge => {
            let by = incident.acknowledged_by.as_deref().unwrap_or("an unknown person");
            format!("👀 {title}{}\nAcknowledged by {by}", further_node(incident))
        }
        Event::Resolve => format!("🟢 {title}{}\nThe problem is over.", further_node(incident)),
    }
}

fn trigger(incident: &Incident) -> String {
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
    // The description of an alert of Prometheus is one of its annotations.
    let (mut details, annotations) = (incident.details(), incident.context.get(ANNOTATIONS));
    details.retain(|name, value| annotations.and_then(|all| all.get(name)) != Some(&*value));
    let mut context = listed(&details);
    if !context.is_empty() {
        context.insert(0, '\n');
    }
    let (severity, nodes) = (
        incident.severity.name().to_uppercase(),
        named(&incident.failing_nodes()),
    );
    let Incident { title, source, .. } = incident;
    format!("{symbol} {severity}: {title}{context}\nAffected: {nodes}. Reported by {source}.{command}")
}

/// Tells the incidents of one alert apart, which may have the same title. The title of a service names its hosts.
fn further_node(incident: &Incident) -> String {
    match incident.of_alert {
        Some(_) if !is_one_for_all_nodes(&incident.key) => format!(" ({})", incident.node),
        _ => String::new(),
    }
}

/// Escapes mentions, and links that hide their address.
fn plain(text: &str) -> String {
    let escaped = text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    // Services compatible with Slack treat these words as mentions even without markup.
    let calls = ["@channel", "@here", "@all", "@everyone"];
    calls.iter().fold(escaped.replace("](", "]\u{200B}("), |text, call| {
        text.replace(call, &call.replace('@', "@\u{200B}"))
    })
}

/// Escapes emphasis, code, links, tables and headings. After a letter, `_` and `#` begin none of these.
fn without_markdown(text: &str) -> String {
    let mut escaped = String::new();
    for letter in text.chars() {
        if "\\*`~[|".contains(letter) || ("_#".contains(letter) && !escaped.ends_with(char::is_alphanumeric)) {
            escaped.push('\\');
        }
        escaped.push(letter);
    }
    escaped
}
