//! The route of an on-call service: the services and tags whose alerts it gets. [`Endpoint`] cannot get further fields, so
//! the route is kept beside it.

use bellwether_message::views::Selector;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::{Endpoint, EndpointError, Kind};

/// The fields of an endpoint that form its route.
pub(crate) const ROUTE_KEYS: [&str; 2] = ["services", "tags"];

/// An endpoint with its route. Without a route, its JSON is that of the [`Endpoint`], which earlier releases can read.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Map<String, Value>")]
pub struct Routed {
    /// All other settings.
    #[serde(flatten)]
    pub endpoint: Endpoint,
    /// Empty if the endpoint takes the alerts of all services and hosts.
    #[serde(flatten)]
    pub route: Selector,
}

impl Routed {
    /// Like [`Endpoint::from_fields`], with the fields of the route.
    ///
    /// # Errors
    /// [`EndpointError`]; its message never quotes a secret.
    pub fn from_fields(existing: Option<&Self>, mut fields: Map<String, Value>) -> Result<Self, EndpointError> {
        let route = take_route(
            existing.map(|existing| existing.route.clone()).unwrap_or_default(),
            &mut fields,
        )?;
        let endpoint =
            Endpoint::from_fields(existing.map(|existing| &existing.endpoint), fields).map_err(with_route_keys)?;
        check_route(endpoint.kind, &route)?;
        Ok(Self { endpoint, route })
    }
}

impl TryFrom<Map<String, Value>> for Routed {
    type Error = EndpointError;

    fn try_from(mut fields: Map<String, Value>) -> Result<Self, EndpointError> {
        let route = take_route(Selector::default(), &mut fields)?;
        let endpoint = serde_json::from_value(fields.into()).map_err(|err| EndpointError::Fields(err.to_string()))?;
        Ok(Self { endpoint, route })
    }
}

pub(crate) fn check_route(kind: Kind, route: &Selector) -> Result<(), EndpointError> {
    match kind.is_on_call() || route.is_empty() {
        true => route.check().map_err(EndpointError::Route),
        false => Err(EndpointError::OnlyForOnCall),
    }
}

/// Completes the list of the fields in the error about an unknown field.
fn with_route_keys(err: EndpointError) -> EndpointError {
    match err {
        EndpointError::Fields(words) if words.starts_with("unknown field") => {
            // Clients give that field as `severity`.
            let words = words.replace(", `least_severity`", "");
            EndpointError::Fields(format!("{words}, `{}`", ROUTE_KEYS.join("`, `")))
        }
        err => err,
    }
}

/// Moves the fields of a route into `route`.
fn take_route(mut route: Selector, fields: &mut Map<String, Value>) -> Result<Selector, EndpointError> {
    for (key, values) in ROUTE_KEYS.into_iter().zip([&mut route.services, &mut route.tags]) {
        if let Some(given) = fields.remove(key) {
            let given = serde_json::from_value::<Option<Vec<String>>>(given);
            *values = given
                .map_err(|_| EndpointError::Route(format!("`{key}` must be a list of texts")))?
                .unwrap_or_default();
        }
    }
    Ok(route)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn changed(existing: Option<&Routed>, fields: &Value) -> Routed {
        Routed::from_fields(existing, fields.as_object().unwrap().clone()).unwrap()
    }

    #[test]
    fn earlier_releases_read_an_endpoint_only_while_it_has_no_route() {
        let routed = changed(
            None,
            &json!({"kind": "pagerduty", "secrets": ["key"], "services": ["db"]}),
        );
        let routed = changed(Some(&routed), &json!({"tags": ["role=db"], "level": 2}));
        assert_eq!(routed.route, Selector::default().service("db").tag("role", "db"));
        assert_eq!(serde_json::from_value::<Routed>(json!(routed)).unwrap(), routed);
        assert!(serde_json::from_value::<Endpoint>(json!(routed)).is_err());
        let plain = changed(Some(&routed), &json!({"services": null, "tags": []}));
        assert_eq!(json!(plain), json!(routed.endpoint));
    }
}
