//! The routes that open channel sockets: `GET /socket/websocket?vsn=2.0.0`, or by [long polling](long_poll).

use std::sync::Arc;

use axum::extract::{FromRequestParts, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bellwether_access::AuthenticateError;
use bellwether_delivery::{Arrival, Handover, Reason, Refusal, Upgrade, max_payload_bytes, open_session};
use bellwether_text::excerpt;

use crate::api::Api;
use crate::http::request::{Query, header_items};
use crate::messaging::phoenix::long_poll;
use crate::messaging::phoenix::socket::{SocketSetup, serve};
use crate::routes::list_routes;

/// Allowance per frame on top of the payload, for topic, event, refs and message fields.
const FRAME_OVERHEAD_BYTES: usize = 16 * 1024;
/// Frames that exceed the limit by more than this are not even read to their end.
const OVERSIZE_MARGIN_BYTES: usize = 64 * 1024;

/// The only serializer version supported.
const VSN: &str = "2.0.0";
/// The sub-protocol selected if the client offers it.
const SUB_PROTOCOL: &str = "phoenix";
/// Prefix of a sub-protocol that carries the access token in base64url.
const BEARER: &str = "base64url.bearer.phx.";

// These routes authenticate their own requests, because a browser can send a token only in the query or as a sub-protocol.
list_routes! {
    /// Open a socket. When the gateway stops, it is closed with 1012 (service restart).
    GET "/socket/websocket" channels = open, is unchecked staying;

    /// Open a socket by long polling, or take its messages. Only the first request is admitted as a subscriber.
    GET "/socket/longpoll" poll_channels = long_poll::receive, is unchecked for_programs;

    /// Send the messages of a polling client
    POST "/socket/longpoll" push_to_channels = long_poll::send, is unchecked for_programs, needs NoRight;
}

/// Largest frame accepted from a client.
pub(crate) fn max_frame_bytes(api: &Api) -> usize {
    max_payload_bytes(&api.node) + FRAME_OVERHEAD_BYTES
}

/// Authenticates the client of a new socket.
pub(crate) fn authenticate(
    api: &Api,
    token: Option<&str>,
    arrival: &Arrival,
    handover: &Handover,
    headers: &HeaderMap,
) -> Result<SocketSetup, Refusal> {
    let session = open_session(&api.node, &arrival.authenticate(&api.access, token)?)?;
    handover.identify(&session, headers, "");
    Ok(SocketSetup {
        node: api.node.clone(),
        session: Arc::new(session),
        max_frame_bytes: max_frame_bytes(api),
        has_binary_frames: true,
        stop: handover.stop().clone(),
    })
}

/// The parameters in the query of a request.
pub(crate) struct Params(Vec<(String, String)>);

impl Params {
    /// The first value of a parameter that is not empty.
    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.all(name).find(|value| !value.is_empty())
    }

    pub(crate) fn all(&self, name: &str) -> impl Iterator<Item = &str> {
        let found = self.0.iter().filter(move |(key, _)| key == name);
        found.map(|(_, value)| value.as_str())
    }

    /// Checks that the client uses the serializer that is supported.
    pub(crate) fn check_version(&self) -> Result<(), Refusal> {
        let words = match self.get("vsn") {
            Some(VSN) => return Ok(()),
            Some("1.0.0") => "serializer 1.0.0, whose frames are objects, is not supported".to_owned(),
            Some(other) => format!("serializer `{}` is not supported", excerpt(other)),
            None => "the query does not name a serializer version".to_owned(),
        };
        let words = format!("{words}; connect with vsn={VSN}");
        Err(Refusal::bad_query(words))
    }
}

impl<S: Send + Sync> FromRequestParts<S> for Params {
    type Rejection = HttpError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, HttpError> {
        let Query(params) = Query::from_request_parts(parts, state).await?;
        Ok(Self(params))
    }
}

async fn open(
    State(api): State<Api>,
    params: Params,
    headers: HeaderMap,
    handover: Handover,
    arrival: Arrival,
    upgrade: Result<Upgrade, &'static str>,
) -> Result<Response, HttpError> {
    params.check_version()?;
    let upgrade = upgrade.map_err(|err| {
        let words = format!("this path accepts only WebSockets of Phoenix channels: {err}");
        Refusal::new(Reason::NotAWebSocket, words)
    })?;
    let token = match bearer(&headers)? {
        Some(token) => Some(token),
        None => params.get("token").map(ToOwned::to_owned),
    };
    let setup = authenticate(&api, token.as_deref(), &arrival, &handover, &headers)?;
    let max_read_bytes = setup.max_frame_bytes + OVERSIZE_MARGIN_BYTES;
    Ok(handover.upgrade(upgrade, SUB_PROTOCOL, max_read_bytes, |socket| serve(socket, setup)))
}

/// The token sent as a sub-protocol or in the `Authorization` header. Never quoted in an answer.
pub(crate) fn bearer(headers: &HeaderMap) -> Result<Option<String>, AuthenticateError> {
    let mut offered = header_items(headers, header::SEC_WEBSOCKET_PROTOCOL);
    if let Some(encoded) = offered.find_map(|protocol| protocol.strip_prefix(BEARER)) {
        // Some clients use the alphabet of plain base64, without padding.
        let encoded = encoded.replace('+', "-").replace('/', "_");
        let bytes = URL_SAFE_NO_PAD.decode(encoded.trim_end_matches('=')).ok();
        let token = bytes.and_then(|bytes| String::from_utf8(bytes).ok());
        return match token {
            Some(token) => Ok(Some(token)),
            None => Err(AuthenticateError::Invalid),
        };
    }
    let header = headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok());
    let token = header.and_then(|value| value.split_once(' '));
    let token = token.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"));
    Ok(token.map(|(_, token)| token.trim().to_owned()))
}

/// Why a socket was not opened, in the format of all HTTP errors.
#[derive(Debug)]
pub(crate) struct HttpError(pub(crate) Refusal);

impl HttpError {
    pub(crate) fn status(&self) -> StatusCode {
        match self.0.reason() {
            // As Phoenix answers it: clients then retry with growing delays.
            Reason::Unauthenticated => StatusCode::FORBIDDEN,
            reason => StatusCode::from_u16(reason.status()).unwrap_or_default(),
        }
    }
}

impl<E: Into<Refusal>> From<E> for HttpError {
    fn from(err: E) -> Self {
        Self(err.into())
    }
}

impl IntoResponse for HttpError {
    fn into_response(self) -> Response {
        let status = self.status();
        let mut body = serde_json::to_vec(&self.0).unwrap_or_default();
        body.push(b'\n');
        (status, [(header::CONTENT_TYPE, "application/json")], body).into_response()
    }
}
