//! Long polling: `GET /socket/longpoll` returns the messages of a socket, and `POST` brings messages of the client.
//!
//! phoenix.js uses it where it cannot open a WebSocket, if it was created with `longPollFallbackMs`. The answers are
//! JSON with a `status` of their own:
//!
//! | `status` | answer to | meaning |
//! | --- | --- | --- |
//! | 410 | `GET` without a session | the session with this `token` is open |
//! | 200 | `GET` | `messages`, text frames |
//! | 204 | `GET` | there was no message within ten seconds |
//! | 200 | `POST` | the node has the messages: lines, each a text frame, or a binary one in base64 |
//! | 410 | `GET`, `POST` | the session has ended; the client opens another one and joins its channels again |
//! | 403, 500 | both | refused, with `error` and `reason` |

use std::collections::HashMap;
use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::{Body, HttpBody};
use axum::extract::State;
use axum::http::{HeaderMap, HeaderName, StatusCode, header};
use axum::response::{IntoResponse, Response};
use base64::Engine;
use bellwether::{Need, Node, NodeId, SMALL_BYTES};
use bellwether_delivery::{
    Arrival, Handover, Message, Reason, Refusal, Transport, admit_without_socket, close_code, serve_without_socket,
    share_equal,
};
use bellwether_lock::Mutex;
use bellwether_mesh::{Lane, Raw, Subject};
use bellwether_message::payload_base64::PAYLOAD_BASE64;
use bytes::Bytes;
use hyper::body::Frame;
use serde::Serialize;
use tokio::time::{sleep, timeout};

use crate::api::Api;
use crate::http::body::read_within;
use crate::messaging::phoenix::opening::{HttpError, Params, authenticate, bearer, max_frame_bytes};
use crate::messaging::phoenix::polled_socket::{Ended, PolledSocket, PollingClient};
use crate::messaging::phoenix::socket::serve;

/// Longest wait of a request for messages. Clients give up after 20 s, and proxies after 30 s or more.
const WINDOW: Duration = Duration::from_secs(10);
/// Time for which a client can still take the last messages of its socket.
const KEPT_AFTER_END: Duration = Duration::from_secs(15);
/// Messages of the largest size in one request. Larger requests are refused with status 413.
const LARGEST_PER_REQUEST: usize = 4;
/// Header with the access token.
const AUTH_TOKEN: &str = "x-phoenix-authtoken";
/// Header with the session token. Clients before phoenix.js 1.9 have it in the query, where access tokens are, too.
const SESSION_TOKEN: &str = "x-phoenix-longpoll-token";
/// Prefix of session tokens.
const PREFIX: &str = "poll_";
/// Character in a session token before the name of the node that has the session.
const NODE: char = '.';
/// A request that is passed on to another node: the token and, after a line feed, the lines of the client. The answer is
/// the body for the client.
const POLL: Subject<Raw, Raw> = Subject::new("phoenix_poll", Lane::Events);
/// Headers of every answer.
const JSON: [(HeaderName, &str); 2] = [
    (header::CONTENT_TYPE, "application/json"),
    (header::CACHE_CONTROL, "no-store"),
];

/// The sockets of polling clients, by session token. Each counts as a connection of its client.
#[derive(Debug, Clone, Default)]
pub(crate) struct PollSessions(Arc<Mutex<HashMap<String, Arc<PollingClient>>>>);

#[derive(Serialize)]
struct PollResponse<'a> {
    status: u16,
    #[serde(skip_serializing_if = "Option::is_none")]
    token: Option<&'a str>,
    messages: &'a [String],
}

/// Opens a session, or returns the messages of one.
pub(crate) async fn receive(
    State(api): State<Api>,
    params: Params,
    headers: HeaderMap,
    handover: Handover,
    arrival: Arrival,
) -> Result<Response, PollError> {
    check_listener(arrival.transport)?;
    params.check_version()?;
    if let Some(token) = session_token(&headers, &params) {
        return Ok(exchange(&api, token, None).await);
    }
    let in_header = match text(&headers, AUTH_TOKEN) {
        Some(token) => Some(token.to_owned()),
        None => bearer(&headers).map_err(Refusal::from)?,
    };
    let token = in_header.as_deref().or_else(|| params.get("token"));
    open(&api, token, &arrival, &handover, &headers)
}

/// Takes messages of the client.
pub(crate) async fn send(
    State(api): State<Api>,
    params: Params,
    headers: HeaderMap,
    arrival: Arrival,
    body: Body,
) -> Result<Response, PollError> {
    check_listener(arrival.transport)?;
    let Some(token) = session_token(&headers, &params) else {
        return Ok(response(ended(Ended { code: None })));
    };
    // Before the body is read. Only another node can tell whether it has the session.
    let is_known = api.poll_sessions.0.lock().contains_key(token);
    if !is_known && holder_of(&api.node, token).is_none() {
        return Ok(response(ended(Ended { code: None })));
    }
    let limit = LARGEST_PER_REQUEST * max_frame_bytes(&api);
    let body = read_within(body, limit).await.map_err(|err| match err.reason() {
        Reason::TooLarge => err.map_words(|_| format!("the body has more than {limit} bytes, the maximum")),
        _ => err,
    })?;
    Ok(exchange(&api, token, Some(&body)).await)
}

/// Only the first request of a session has an access token, and the session may be one of another listener.
fn check_listener(peer: Transport) -> Result<(), Refusal> {
    let words = "each request at `team_url` needs an access token, so there is no long polling; use a WebSocket";
    match peer {
        Transport::Team => Err(Refusal::new(Reason::Unauthenticated, words)),
        _ => Ok(()),
    }
}

/// Passes lines of a client to its session or, without any, the messages of the session to the client. Behind a load
/// balancer, the session may be at another node.
async fn exchange(api: &Api, token: &str, lines: Option<&[u8]>) -> Response {
    let node = &api.node;
    let answer = match holder_of(node, token).zip(node.internals().mesh()) {
        Some((holder, mesh)) => {
            let question = match lines {
                Some(lines) => [token.as_bytes(), b"\n", lines].concat(),
                None => token.as_bytes().to_vec(),
            };
            let answered = mesh.ask(&POLL, &holder, &Raw(question)).await;
            // The client opens another session, as it does when its node is gone.
            answered.map_or_else(|_| ended(Ended { code: None }), |Raw(body)| body)
        }
        None => api.poll_sessions.exchange(token, lines).await,
    };
    if answer.len() <= SMALL_BYTES {
        return response(answer);
    }
    let pool = &node.internals().client_memory().output;
    let (before, parts) = (pool.used(), share_equal(&answer).into_iter());
    // Another node has sent this answer without asking for memory, and cannot send it again.
    let is_relayed = holder_of(node, token).is_some();
    if is_relayed && !pool.admits(Need::READ) && pool.used() > before + 2 * SMALL_BYTES {
        node.internals().client_memory().closed.add(1);
        return response(ended(Ended { code: None }));
    }
    let length = [(header::CONTENT_LENGTH, answer.len())];
    (JSON, length, Body::new(SharedBody(parts))).into_response()
}

/// A large answer, whose parts other answers share.
struct SharedBody(std::vec::IntoIter<Bytes>);

impl HttpBody for SharedBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        Poll::Ready(self.0.next().map(|part| Ok(Frame::data(part))))
    }
}

/// The other node that has a session.
fn holder_of(node: &Node, token: &str) -> Option<NodeId> {
    let holder = token.split_once(NODE).and_then(|(_, holder)| NodeId::new(holder).ok());
    holder.filter(|holder| holder != node.id())
}

fn open(
    api: &Api,
    token: Option<&str>,
    arrival: &Arrival,
    handover: &Handover,
    headers: &HeaderMap,
) -> Result<Response, PollError> {
    admit_without_socket(&api.node)?;
    let mut setup = authenticate(api, token, arrival, handover, headers)?;
    setup.has_binary_frames = false;
    let session = setup.session.clone();
    let (socket, client) = PolledSocket::new();
    let token = format!("{PREFIX}{:032x}{NODE}{}", rand::random::<u128>(), api.node.id());
    let sessions = api.poll_sessions.clone();
    sessions.0.lock().insert(token.clone(), Arc::new(client));
    let opened = response(answer(410, Some(&token), &[]));
    // Unlike a WebSocket, it has no connection whose task could serve it.
    let serving = serve_without_socket(&api.node, || serve(socket, setup));
    tokio::spawn(async move {
        serving.await;
        sleep(KEPT_AFTER_END).await;
        sessions.0.lock().remove(&token);
        drop(session);
    });
    Ok(opened)
}

fn session_token<'a>(headers: &'a HeaderMap, params: &'a Params) -> Option<&'a str> {
    let tokens = text(headers, SESSION_TOKEN).into_iter().chain(params.all("token"));
    tokens.into_iter().find(|token| token.starts_with(PREFIX))
}

fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name).and_then(|value| value.to_str().ok())
}

/// Parses a line of the client: a text frame, or a binary one in base64. Any other line becomes an invalid frame, which
/// closes the socket, as over a WebSocket.
fn message(line: &[u8]) -> Message {
    let bytes = (!line.starts_with(b"["))
        .then(|| PAYLOAD_BASE64.decode(line).ok())
        .flatten();
    match (bytes, std::str::from_utf8(line)) {
        (Some(bytes), _) => Message::Binary(bytes),
        (None, Ok(text)) => Message::Text(text.to_owned()),
        (None, Err(_)) => Message::Binary(Vec::new()),
    }
}

/// The answer once a socket has ended. A client that has lost its access would be refused when it comes back, and gets
/// that answer at once.
fn ended(end: Ended) -> Vec<u8> {
    match end.code {
        Some(close_code::POLICY) => answer(403, None, &[]),
        _ => answer(410, None, &[]),
    }
}

fn answer(status: u16, token: Option<&str>, messages: &[String]) -> Vec<u8> {
    let answer = PollResponse {
        status,
        token,
        messages,
    };
    serde_json::to_vec(&answer).unwrap_or_default()
}

fn response(answer: Vec<u8>) -> Response {
    (StatusCode::OK, JSON, answer).into_response()
}

impl PollSessions {
    /// Answers the nodes that pass on requests of clients.
    pub(crate) fn answer_nodes(&self, node: &Node) {
        let Some(mesh) = node.internals().mesh() else { return };
        let sessions = self.clone();
        mesh.answer(&POLL, move |Raw(question)| {
            let sessions = sessions.clone();
            async move {
                let mut parts = question.splitn(2, |byte| *byte == b'\n');
                let token = std::str::from_utf8(parts.next()?).ok()?;
                Some(Raw(sessions.exchange(token, parts.next()).await))
            }
        });
    }

    /// Passes lines of a client to its session or, without any, waits for messages of the session. Returns the answer.
    async fn exchange(&self, token: &str, lines: Option<&[u8]>) -> Vec<u8> {
        let client = self.0.lock().get(token).cloned();
        let Some(client) = client else {
            return ended(Ended { code: None });
        };
        let Some(lines) = lines else {
            client.touch();
            let messages = timeout(WINDOW, poll_fn(|context| client.poll_messages(context))).await;
            return match messages {
                Ok(Ok(messages)) => answer(200, Some(token), &messages),
                Ok(Err(end)) => ended(end),
                Err(_) => answer(204, Some(token), &[]),
            };
        };
        for line in lines.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii) {
            if !line.is_empty()
                && let Err(end) = client.send(message(line)).await
            {
                return ended(end);
            }
        }
        answer(200, None, &[])
    }
}

/// Why a request was refused: the JSON of all HTTP errors, with the `status` that polling clients read.
#[derive(Debug)]
pub(crate) struct PollError(HttpError);

impl From<Refusal> for PollError {
    fn from(refusal: Refusal) -> Self {
        Self(HttpError(refusal))
    }
}

impl IntoResponse for PollError {
    fn into_response(self) -> Response {
        #[derive(Serialize)]
        struct Refused<'a> {
            status: u16,
            #[serde(flatten)]
            refusal: &'a Refusal,
        }

        let http_status = self.0.status();
        // Clients know no other status.
        let status = match http_status {
            StatusCode::FORBIDDEN => 403,
            _ => 500,
        };
        let refusal = &self.0.0;
        let body = serde_json::to_vec(&Refused { status, refusal }).unwrap_or_default();
        (http_status, JSON, body).into_response()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_that_is_not_utf_8_is_an_invalid_frame() {
        assert!(matches!(message(b"[\"a\"]"), Message::Text(text) if text.as_str() == "[\"a\"]"));
        assert!(matches!(message(b"AP8="), Message::Binary(data) if *data == [0, 255]));
        assert!(matches!(message(b"[\"\xff\"]"), Message::Binary(data) if data.is_empty()));
    }
}
