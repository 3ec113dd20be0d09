//! Reports of a node about endpoints: alerts when they fail, and each change of them on `audit`.

use bellwether::Node;
use bellwether::catalogue::alert::mark_as_end;
use bellwether::catalogue::families::audit::DataChange;
use serde_json::json;

use crate::rules::EndpointName;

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

    fn broadcast(self, node: &Node, severity: &str, message: &str, context: serde_json::Value) {
        // A failed broadcast has already been logged.
        let _ = node
            .integration()
            .broadcast_alert(self.alert_type(), severity, message, context);
    }
}

/// Records the change of an endpoint on `audit`.
pub(crate) fn audit(node: &Node, name: &EndpointName, action: &str, by: &str) {
    node.audit(&DataChange::new(by, "endpoint", name.as_str(), action));
}
