//! The authenticated client of a request.

use std::ops::Deref;
use std::sync::Arc;

use axum::extract::{FromRequestParts, Request};
use axum::http::header::{USER_AGENT, WWW_AUTHENTICATE};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, Uri};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use bellwether::Node;
use bellwether::audit::Change;
use bellwether_access::{ANONYMOUS, Access, AuthenticateError, Caller, Credentials, LimitExceeded, Session};
use bellwether_delivery::{Reason, Refusal, Transport, refuse_user};

use crate::http::credentials::{has_query_token, misplaced_token, take_token};

/// The authenticated client of a request. Handlers take it as an argument. Its session, and with it the usage that
/// counts towards the client's limits, lasts as long as a handler keeps a clone.
#[derive(Debug, Clone)]
pub(crate) struct Client {
    session: Arc<Session>,
    /// Supplies the clock for rate limits, the same for all listeners.
    node: Node,
}

impl Client {
    pub(crate) fn caller(&self) -> &Caller {
        self.session.caller()
    }

    /// The client's session. Streams hold on to it, since they outlive their request.
    pub(crate) fn session(&self) -> &Arc<Session> {
        &self.session
    }

    /// Counts one message against the client's limits. Fails if it exceeds them.
    pub(crate) fn spend(&self, payload_bytes: usize) -> Result<(), LimitExceeded> {
        self.session.spend(payload_bytes, self.node.uptime())
    }

    /// Checks the right to add and end silences.
    pub(crate) fn may_silence(&self) -> Result<(), Refusal> {
        if self.has_silence_permission() {
            return Ok(());
        }
        self.may_administer_endpoints().map_err(|denied| {
            let words = format!(
                "`{}` may not silence alerts; that needs the role `operator`, or the permission `administer_endpoints`",
                denied.principal
            );
            Refusal::new(Reason::Denied, words)
        })
    }

    /// Records on `audit` what the client has done to a resource.
    pub(crate) fn audit(&self, change: Change) {
        self.node.audit(self.name(), change);
    }
}

/// Gives handlers the methods that check permissions.
impl Deref for Client {
    type Target = Caller;

    fn deref(&self) -> &Caller {
        self.caller()
    }
}

/// Paths that reveal nothing and need no authentication. Health probes have no token.
pub(crate) const OPEN_PATHS: [&str; 3] = ["/", "/healthz", "/readyz"];
/// The only other paths for the users of an application, besides those of Phoenix, each with the paths below it.
const USER_PATHS: [&str; 6] = [
    "/v1/subscribe",
    "/v1/socket",
    "/v1/presence",
    "/v1/publish",
    "/v1/messages",
    "/v1/me",
];

/// Middleware that authenticates a request or rejects it. Handlers never see a token in the request's target.
pub(crate) async fn authenticate((access, node): (Access, Node), mut request: Request, next: Next) -> Response {
    let peer = request
        .extensions()
        .get::<Transport>()
        .copied()
        .unwrap_or(Transport::Tcp);
    let is_open = OPEN_PATHS.contains(&request.uri().path());
    let had_query_token = has_query_token(&request);
    let token = match take_token(&mut request) {
        // An open node requires no credentials. A proxy may pass on credentials that it has requested for itself.
        Err(_) if peer != Transport::Team && access.is_open() => Ok(None),
        token => token,
    };
    if is_open
        && (peer == Transport::Team || !access.serves_anonymous())
        && matches!(&token, Ok(token) if matches!(peer.credentials(token.as_deref()), Credentials::Anonymous))
    {
        // A health probe has no credentials and needs no permission, so it must not count as a refusal. The header tells
        // the dashboard to ask for a token before its first request.
        return ([(WWW_AUTHENTICATE, "Bearer")], next.run(request).await).into_response();
    }
    let is_operator = is_from_operator(request.uri(), request.headers());
    let session = token.and_then(|token| {
        let caller = match peer.authenticate(&access, token.as_deref()) {
            Err(_) if had_query_token && token.is_none() => return Err(misplaced_token()),
            caller => caller?,
        };
        if caller.user_name().is_some() {
            let is_below = |path| {
                request
                    .uri()
                    .path()
                    .strip_prefix(path)
                    .is_some_and(|rest: &str| rest.is_empty() || rest.starts_with('/'))
            };
            if !USER_PATHS.into_iter().any(is_below) {
                refuse_user(&caller, "use this path")?;
            }
            // A user with too many tabs is no problem of the node.
            return Ok(caller.open_session()?);
        }
        let opened = match is_operator {
            true => caller.open_operator_session(),
            false => caller.open_session(),
        };
        Ok(opened.inspect_err(|_| node.client_memory().refused.add(1))?)
    });
    match session {
        Ok(session) => {
            // A client that blocks its own name still learns which nodes have missed that.
            let is_watched = session.caller().name() != ANONYMOUS && !request.uri().path().starts_with("/v1/blocked/");
            let (caller, session) = (session.caller().clone(), Arc::new(session));
            request.extensions_mut().insert(Client { session, node });
            tokio::select! {
                biased;
                response = next.run(request) => response,
                refusal = blocked(&caller), if is_watched => refusal.into_response(),
            }
        }
        Err(_) if is_open => next.run(request).await,
        Err(err) => err.into_response(),
    }
}

/// Waits until the name of a client is blocked. Once an answer has begun, its stream watches that.
async fn blocked(caller: &Caller) -> Refusal {
    let mut changes = caller.changes();
    while !caller.is_blocked() {
        // The caller keeps the sender.
        let _ = changes.changed().await;
    }
    Refusal::unauthenticated(AuthenticateError::Blocked, Some(caller.name()))
}

/// Paths where programs publish and receive messages. All other paths are for probes and operators.
const MESSAGE_PATHS: [&str; 12] = [
    "/v1/publish",
    "/v1/messages",
    "/v1/broadcast",
    "/v1/logs",
    "/v1/later",
    "/v1/subscribe",
    "/v1/presence/",
    "/v1/work",
    "/v1/append",
    "/v1/streams/",
    "/v1/socket",
    "/socket/",
];
/// Beginning of the `User-Agent` of the command line.
const COMMAND_LINE: &str = "bellwether/";

/// Whether a request comes from a probe or an operator. They are served even if programs use up all connections.
pub(crate) fn is_from_operator(uri: &Uri, headers: &HeaderMap) -> bool {
    let path = uri.path();
    // Programs wait there for the result of their messages.
    let is_result =
        path.ends_with("/outcome") || ((path.starts_with("/v1/processes/") || path == "/v1/subsystems") && waits(uri));
    let is_message_path = is_result || MESSAGE_PATHS.iter().any(|beginning| path.starts_with(beginning));
    !is_message_path || is_from_command_line(headers)
}

pub(crate) fn is_from_command_line(headers: &HeaderMap) -> bool {
    let agent = headers.get(USER_AGENT).map_or(&b""[..], HeaderValue::as_bytes);
    agent.starts_with(COMMAND_LINE.as_bytes())
}

fn waits(uri: &Uri) -> bool {
    uri.query().is_some_and(|query| query.contains("wait="))
}

impl<S: Send + Sync> FromRequestParts<S> for Client {
    type Rejection = Refusal;

    async fn from_request_parts(parts: &mut Parts, _state: &S) -> Result<Self, Refusal> {
        let client = parts.extensions.get::<Self>().cloned();
        client.ok_or_else(|| Refusal::new(Reason::Internal, "the request was not authenticated"))
    }
}
