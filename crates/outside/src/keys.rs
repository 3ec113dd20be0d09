//! Keys of the records that all nodes share about endpoints.

use crate::rules::EndpointName;

/// First part of the keys of definitions.
pub(crate) const DEFINITIONS: &str = "endpoint/";
/// First part of the keys of the health of endpoints.
pub(crate) const HEALTH: &str = "health/";
/// First part of the keys of switches.
pub(crate) const SWITCHES: &str = "switch/";

/// Key of the [`Endpoint`](crate::rules::Endpoint) that a client has defined.
pub(crate) fn definition(name: &EndpointName) -> String {
    format!("{DEFINITIONS}{name}")
}

/// Key of an endpoint's [`Health`](crate::rules::health::Health).
pub(crate) fn health(name: &EndpointName) -> String {
    format!("{HEALTH}{name}")
}

/// Key of an endpoint's [`Switch`](crate::rules::health::Switch).
pub(crate) fn switch(name: &EndpointName) -> String {
    format!("{SWITCHES}{name}")
}

/// Key of the node to which the last sender has handed an endpoint over.
pub(crate) fn sender(name: &EndpointName) -> String {
    format!("sender/{name}")
}

/// First part of the keys of an endpoint's incidents.
pub(crate) fn incidents(name: &EndpointName) -> String {
    format!("incident/{name}/")
}

/// Key of an [`Incident`](crate::rules::incident::Incident) of an endpoint.
pub(crate) fn incident(name: &EndpointName, id: &str) -> String {
    format!("{}{id}", incidents(name))
}

/// First part of the keys of an endpoint's remembered incidents.
pub(crate) fn all_remembered(name: &EndpointName) -> String {
    format!("remembered/{name}/")
}

/// Key of a [`Remembered`](crate::rules::remembered::Remembered) incident of an endpoint.
pub(crate) fn remembered(name: &EndpointName, id: &str) -> String {
    format!("{}{id}", all_remembered(name))
}

/// First part of the keys of the alerts that Prometheus reports.
pub(crate) const FIRING: &str = "firing/";

/// Key of the time at which an alert of Prometheus ends, by its newest report at any node.
pub(crate) fn firing(alert_key: &str) -> String {
    format!("{FIRING}{alert_key}")
}

/// First part of the keys of notifications.
pub(crate) const TOLD: &str = "told/";

/// Key of the [notifications](crate::Notification) of an endpoint about an alert.
pub(crate) fn told(name: &EndpointName, alert_id: &str) -> String {
    format!("{TOLD}{name}/{alert_id}")
}

/// First part of the keys of the on-call services that were not removed.
pub(crate) const ON_CALL: &str = "on_call/";

/// Key of the record that the mesh has this on-call service.
pub(crate) fn on_call(name: &EndpointName) -> String {
    format!("{ON_CALL}{name}")
}

/// First part of the keys of the pages that wait.
pub(crate) const WAITING: &str = "waiting/";

/// Key of the page that is [`Waiting`](crate::rules::waiting::Waiting) for an on-call service.
pub(crate) fn waiting(name: &EndpointName) -> String {
    format!("{WAITING}{name}")
}
