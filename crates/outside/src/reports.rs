//! The records on `audit` about changes of endpoints.

use bellwether::audit::Change;
use serde_json::json;

use crate::rules::EndpointName;
use crate::rules::endpoint::Endpoint;
use crate::rules::health::Switch;
use crate::view;

/// Type of the resource on `audit`.
pub(crate) const ENDPOINT: &str = "endpoint";

/// The change of a definition, for `audit`. Of the URL and the secrets it only tells that they have changed.
pub(crate) fn change_of_definition(name: &EndpointName, before: Option<&Endpoint>, after: Option<&Endpoint>) -> Change {
    let shown = |endpoint: &Endpoint| {
        let mut fields = view::settings(endpoint);
        fields["kind"] = endpoint.kind.name().into();
        fields["address"] = json!(endpoint.address());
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
            ("url", before.http_url() != after.http_url()),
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
