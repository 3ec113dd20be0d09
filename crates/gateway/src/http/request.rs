//! The parts of a request that handlers read: its client, its query, the parameters in its path, and what it accepts.

use std::convert::Infallible;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, header};
use bellwether::catalogue::Reason as Violation;
use bellwether::{Instance, Topic};
use bellwether_access::Principal;
use bellwether_delivery::{Reason, Refusal};
use bellwether_text::excerpt;
use bellwether_text::value::flag;
use percent_encoding::percent_decode_str;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::api::Api;
use crate::http::client::Client;
use crate::http::exchange::Exchange;
use crate::routes::match_path;

/// The query of a request. Parse errors use the common JSON format.
pub(crate) struct Query<T>(pub(crate) T);

impl<T: DeserializeOwned, S: Send + Sync> FromRequestParts<S> for Query<T> {
    type Rejection = Refusal;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Refusal> {
        match axum::extract::Query::from_request_parts(parts, state).await {
            Ok(axum::extract::Query(query)) => Ok(Self(query)),
            Err(err) => Err(Refusal::bad_query(err.body_text())),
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

impl<Q: DeserializeOwned> FromRequestParts<Exchange> for Call<Q> {
    type Rejection = Refusal;

    async fn from_request_parts(parts: &mut Parts, exchange: &Exchange) -> Result<Self, Refusal> {
        let client = Client::from_request_parts(parts, exchange).await?;
        let Query(query) = Query::from_request_parts(parts, exchange).await?;
        let api = exchange.connection.api.clone();
        Ok(Self { api, client, query })
    }
}

/// The `N` parameters in a path, or the name of one that is not UTF-8.
pub(crate) struct InPath<const N: usize = 1>(Result<[String; N], String>);

impl<const N: usize> InPath<N> {
    /// The parameters. Fails with `reason` if one is not UTF-8.
    pub(crate) fn or(self, reason: Reason) -> Result<[String; N], Refusal> {
        (self.0).map_err(|name| Refusal::new(reason, format!("Invalid URL: Invalid UTF-8 in `{name}`")))
    }

    /// The parameters. Nothing is at a path in which one is not UTF-8.
    pub(crate) fn all(self) -> Result<[String; N], Refusal> {
        self.or(Reason::UnknownPath)
    }
}

impl<const N: usize> FromRequestParts<Exchange> for InPath<N> {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, exchange: &Exchange) -> Result<Self, Infallible> {
        let (mut parameters, mut wrong) = ([const { String::new() }; N], None);
        let mut places = parameters.iter_mut();
        match_path(exchange.path, parts.uri.path(), |name, text| {
            match (percent_decode_str(text).decode_utf8(), places.next()) {
                (Ok(text), Some(place)) => *place = text.into_owned(),
                _ => drop(wrong.get_or_insert_with(|| name.to_owned())),
            }
        });
        Ok(Self(wrong.map_or(Ok(parameters), Err)))
    }
}

pub(crate) fn parse_instance(text: &str) -> Result<Instance, Refusal> {
    text.parse::<Instance>()
        .map_err(|err| Refusal::new(Reason::BadInstance, err.to_string()))
}

pub(crate) fn parse_topic(text: &str) -> Result<Topic, Refusal> {
    Topic::new(text).map_err(|err| Refusal::new(Reason::BadTopic, format!("the topic is wrong: {err}")))
}

/// The only parameter in a path. Fails if it is not UTF-8.
pub(crate) fn path_parameter(path: InPath) -> Result<String, Refusal> {
    path.all().map(|[parameter]| parameter)
}

/// Checks the name of a client that is to be blocked, or whose tokens are to be ended.
pub(crate) fn name_to_block(name: String) -> Result<String, Refusal> {
    Principal::check_name_to_block(&name)
        .map_err(|err| Refusal::violation(Violation::InvalidFields, &["name"], err.to_string()))?;
    Ok(name)
}

/// Whether the client asks for server-sent events.
pub(crate) fn accepts_sse(headers: &HeaderMap) -> bool {
    accepts(headers, "text/event-stream")
}

/// Whether the `Accept` header names this media type.
pub(crate) fn accepts(headers: &HeaderMap, expected: &str) -> bool {
    header_items(headers, header::ACCEPT)
        .filter_map(|media_range| media_range.split(';').next())
        .any(|media_type| media_type.trim().eq_ignore_ascii_case(expected))
}

/// Reads a parameter of a query that is switched on by its name alone. It is off if it is absent.
pub(crate) fn query_flag(name: &str, value: Option<&str>) -> Result<bool, Refusal> {
    let is_set = value.map_or(Some(false), |text| {
        text.is_empty().then_some(true).or_else(|| flag(text))
    });
    is_set.ok_or_else(|| Refusal::bad_query(format!("`{name}` must be true or false, or have no value")))
}

/// The items of a header that is a list with commas, from all its lines.
pub(crate) fn header_items(headers: &HeaderMap, name: HeaderName) -> impl Iterator<Item = &str> {
    let lines = headers.get_all(name).iter().filter_map(|value| value.to_str().ok());
    lines.flat_map(|line| line.split(',')).map(str::trim)
}

/// The refusal of a `text` in `field` that should be a duration such as `example`.
pub(crate) fn not_a_duration(field: &'static str, example: &str, text: &str) -> Refusal {
    let text = excerpt(text);
    let words = format!("`{field}` is a duration such as \"{example}\" or \"2h\", not `{text}`");
    Refusal::violation(Violation::InvalidFields, &[field], words)
}
