//! Endpoints as operators see them: without secrets.

use bellwether::{NodeId, Timestamp};
use bellwether_message::views::report::AlertFilter;
use serde::Serialize;
use serde_json::{Value, json};

use crate::rules::EndpointName;
use crate::rules::endpoint::{Endpoint, Selection};
use crate::rules::health::Failure;

/// An endpoint, its state, and its pending messages.
#[derive(Debug, Clone, Serialize)]
#[non_exhaustive]
pub struct EndpointView {
    /// Name of the endpoint.
    pub name: EndpointName,
    /// The kind of the endpoint. `None` if this node does not have the endpoint, but another one has it in its
    /// configuration.
    pub kind: Option<&'static str>,
    /// `file` for an endpoint of the configuration, `api` for one that a client has defined.
    pub defined_in: &'static str,
    /// The node at which a client has last changed it; `None` for an endpoint of the configuration.
    pub changed_by: Option<NodeId>,
    /// The URL without its path, which may be secret.
    pub address: Option<String>,
    /// All settings but the URL and the secrets, of which only the number is shown.
    pub settings: Value,
    /// `active`, `paused` or `disabled`; `unserved` if no node can send to it.
    pub state: &'static str,
    /// When a pause ends by itself.
    pub until: Option<Timestamp>,
    /// Why the endpoint is disabled, or why the last request failed if none has succeeded since.
    pub reason: Option<String>,
    /// The nodes that can send to it.
    pub nodes: Vec<NodeId>,
    /// Always empty. The HTTP API promises the field.
    #[doc(hidden)]
    pub earlier_nodes: Vec<NodeId>,
    /// What an on-call service takes, also if only another node has it in its configuration.
    #[doc(hidden)]
    pub takes: Option<AlertFilter>,
    /// The node that sends.
    pub sender: Option<NodeId>,
    /// When a request last succeeded.
    pub last_success: Option<Timestamp>,
    /// The first failure since then.
    pub failing_since: Option<Timestamp>,
    /// The last failures, the newest first.
    pub failures: Vec<Failure>,
    /// Messages that wait for it, on all nodes.
    pub waiting: u64,
    /// When the oldest of them was published.
    pub oldest: Option<Timestamp>,
    /// Whether a page is due that this on-call service has not accepted.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub page_waits: bool,
}

/// What an on-call service takes; `None` for a webhook.
pub(crate) fn alert_filter(endpoint: &Endpoint) -> Option<AlertFilter> {
    endpoint.kind.is_on_call().then(|| AlertFilter {
        severity: endpoint.severity,
        route: endpoint.route(),
    })
}

/// The settings that count for the kind of the endpoint.
pub(crate) fn settings(endpoint: &Endpoint) -> Value {
    let mut settings = match endpoint.kind.is_on_call() {
        true => json!({
            "severity": endpoint.severity,
            "level": endpoint.level,
            "services": endpoint.services,
            "tags": endpoint.tags,
            "secrets": endpoint.secrets.len(),
        }),
        false => json!({
            "patterns": endpoint.patterns.iter().map(Selection::to_string).collect::<Vec<_>>(),
            "body": endpoint.body,
            "order_by": endpoint.order_by,
            "max_requests": endpoint.max_requests,
            "severity": endpoint.least_severity,
            "secrets": endpoint.secrets.len(),
        }),
    };
    if !endpoint.to.is_empty() {
        settings["from"] = json!(endpoint.from);
        settings["to"] = json!(endpoint.to);
    }
    if endpoint.quote_logs {
        settings["quote_logs"] = true.into();
    }
    settings
}
