//! The parts of a request that handlers read: its client, its query, the parameters in its path, and what it accepts.

use axum::extract::rejection::PathRejection;
use axum::extract::{FromRequestParts, Path};
use axum::http::request::Parts;
use axum::http::{HeaderMap, header};
use bellwether::{Instance, Topic};
use bellwether_delivery::{Reason, Refusal};
use bellwether_text::value::flag;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::api::Api;
use crate::http::client::Client;

/// The query of a request. Parse errors use the common JSON format.
pub(crate) struct Query<T>(pub(crate) T);

impl<T: DeserializeOwned, S: Send + Sync> FromRequestParts<S> for Query<T> {
    type Rejection = Refusal;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Refusal> {
        match axum::extract::Query::from_request_parts(parts, state).await {
            Ok(axum::extract::Query(query)) => Ok(Self(query)),
            Err(err) => Err(Refusal::new(Reason::BadQuery, err.body_text())),
        }
    }
}

/// Rejects any query parameter.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct NoQuery {}

/// The parts of a request that most handlers need: its client, and the parameters in its query, by default none.
pub(crate) struct Call<Q = NoQuery> {
    pub(crate) api: Api,
    pub(crate) client: Client,
    pub(crate) query: Q,
}

impl<Q: DeserializeOwned> FromRequestParts<Api> for Call<Q> {
    type Rejection = Refusal;

    async fn from_request_parts(parts: &mut Parts, api: &Api) -> Result<Self, Refusal> {
        let client = Client::from_request_parts(parts, api).await?;
        let Query(query) = Query::from_request_parts(parts, api).await?;
        let api = api.clone();
        Ok(Self { api, client, query })
    }
}

/// The parameters in a path, for [`path_parameters`].
pub(crate) type InPath<T = String> = Result<Path<T>, PathRejection>;

pub(crate) fn parse_instance(text: &str) -> Result<Instance, Refusal> {
    text.parse::<Instance>()
        .map_err(|err| Refusal::new(Reason::BadInstance, err.to_string()))
}

pub(crate) fn parse_topic(text: &str) -> Result<Topic, Refusal> {
    Topic::new(text).map_err(|err| Refusal::new(Reason::BadTopic, format!("the topic is wrong: {err}")))
}

/// The parameters in a path. Fails if they are not UTF-8.
pub(crate) fn path_parameters<T>(path: InPath<T>) -> Result<T, Refusal> {
    path.map(|Path(parameters)| parameters)
        .map_err(|err| Refusal::new(Reason::UnknownPath, err.body_text()))
}

/// Whether the client asks for server-sent events.
pub(crate) fn accepts_sse(headers: &HeaderMap) -> bool {
    accepts(headers, "text/event-stream")
}

/// Whether the `Accept` header names this media type.
pub(crate) fn accepts(headers: &HeaderMap, expected: &str) -> bool {
    let media_types = headers
        .get_all(header::ACCEPT)
        .iter()
        .filter_map(|value| value.to_str().ok());
    media_types
        .flat_map(|value| value.split(','))
        .filter_map(|media_range| media_range.split(';').next())
        .any(|media_type| media_type.trim().eq_ignore_ascii_case(expected))
}

/// Reads a parameter of a query that is switched on by its name alone. It is off if it is absent.
pub(crate) fn query_flag(name: &str, value: Option<&str>) -> Result<bool, Refusal> {
    let is_set = value.map_or(Some(false), |text| {
        text.is_empty().then_some(true).or_else(|| flag(text))
    });
    is_set.ok_or_else(|| {
        Refusal::new(
            Reason::BadQuery,
            format!("`{name}` must be true or false, or have no value"),
        )
    })
}
