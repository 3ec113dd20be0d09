//! Reports of a node about endpoints: alerts when they fail, and each change of them on `audit`.

use bellwether::Node;
use bellwether::audit::Change;
use bellwether::catalogue::alert::mark_as_end;
use serde_json::{Value, json};

use crate::rules::health::Switch;
use crate::rules::{Endpoint, EndpointName};
use crate::view;

/// Type of the resource on `audit`.
pub(crate) const ENDPOINT: &str = "endpoint";

/// The subject of an alert.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Problem {
    /// Requests fail.
    Failing,
    /// A node has disabled the endpoint.
    Disabled,
}

impl Problem {
    fn alert_type(self) -> &'static str {
        match self {
            Self::Failing => "endpoint_failing",
            Self::Disabled => "endpoint_disabled",
        }
    }

    /// Raises the alert.
    pub(crate) fn raise(self, node: &Node, name: &EndpointName, message: &str) {
        let key = format!("{}:{name}", self.alert_type());
        self.broadcast(node, "error", message, json!({"endpoint": name, "alert_key": key}));
    }

    /// Ends the alert.
    pub(crate) fn end(self, node: &Node, name: &EndpointName, message: &str) {
        let key = format!("{}:{name}", self.alert_type());
        let context = mark_as_end(json!({"endpoint": name}), &key);
        self.broadcast(node, "info", message, context);
    }

    fn broadcast(self, node: &Node, severity: &str, message: &str, context: Value) {
        // A failed broadcast has already been logged.
        let _ = node
            .integration()
            .broadcast_alert(self.alert_type(), severity, message, context);
    }
}

/// The change of a definition, for `audit`. Of the URL and the secrets it only tells that they have changed.
pub(crate) fn change_of_definition(name: &EndpointName, before: Option<&Endpoint>, after: Option<&Endpoint>) -> Change {
    let shown = |endpoint: &Endpoint| {
        let mut fields = view::settings(endpoint);
        fields["kind"] = endpoint.kind.name().into();
        fields["address"] = json!(endpoint.target().map(|url| url.origin()));
        fields
    };
    let mut change = Change::between(
        ENDPOINT,
        name.as_str(),
        &json!(before.map(shown)),
        &json!(after.map(shown)),
    );
    if let Some((before, after)) = before.zip(after) {
        for (field, has_changed) in [
            ("url", before.url != after.url),
            ("secret", before.secrets != after.secrets),
        ] {
            if has_changed {
                change = change.fields(json!({field: ["not shown", "not shown"]}));
            }
        }
    }
    change
}

/// The change of a switch, for `audit`.
pub(crate) fn change_of_switch(name: &EndpointName, before: Option<Switch>, after: &Switch) -> Change {
    let action = match after {
        Switch::Active => "enable",
        Switch::Paused { .. } => "pause",
        Switch::Disabled { .. } => "disable",
    };
    Change::new(ENDPOINT, name.as_str(), action).values(&json!(before.unwrap_or(Switch::Active)), &json!(after))
}
