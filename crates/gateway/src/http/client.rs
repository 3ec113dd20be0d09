//! The authenticated client of a request.

use std::convert::Infallible;
use std::ops::Deref;
use std::sync::Arc;

use axum::extract::{FromRequestParts, OptionalFromRequestParts, Request};
use axum::http::request::Parts;
use bellwether::Node;
use bellwether::audit::Change;
use bellwether_access::{ANONYMOUS, Caller, LimitExceeded, Session};
use bellwether_delivery::{Arrival, Reason, Refusal, open_session, refuse_user};

use crate::api::Api;
use crate::http::credentials::{has_query_token, misplaced_token, take_token};
use crate::http::exchange::Exchange;
use crate::routes::{Authentication, Class};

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
            let words = self.refusal_of_account("silence alerts").unwrap_or_else(|| {
                format!(
                    "`{}` may not silence alerts; that needs the role `operator`, or the permission `administer_endpoints`",
                    denied.principal
                )
            });
            Refusal::new(Reason::Denied, words)
        })
    }

    /// Records on `audit` what the client has done to a resource.
    pub(crate) fn audit(&self, change: Change) {
        self.node.internals().audit(self.name(), change);
    }
}

/// Gives handlers the methods that check permissions.
impl Deref for Client {
    type Target = Caller;

    fn deref(&self) -> &Caller {
        self.caller()
    }
}

/// Authenticates a request, and removes a token from its target, so that handlers never see it. Also returns whether the answer should
/// ask for a token.
pub(crate) fn authenticate(
    api: &Api,
    arrival: &Arrival,
    class: Class,
    request: &mut Request,
) -> Result<(Option<Client>, bool), Refusal> {
    let (access, node) = (&api.access, &api.node);
    let is_open = match class.authentication {
        Authentication::Unchecked => return Ok((None, false)),
        needed => needed == Authentication::Optional,
    };
    let had_query_token = has_query_token(request);
    let token = match take_token(request) {
        // This node requires no credentials. A proxy may pass on credentials that it has requested for itself.
        Err(_) if !access.is_closed() && !arrival.has_only_rights_of_token(access) => Ok(None),
        token => token,
    };
    if is_open && matches!(token, Ok(None)) && arrival.needs_token(access) {
        // A health probe has no credentials and needs no permission, so it must not count as a refusal. The header tells
        // the dashboard to ask for a token before its first request.
        return Ok((None, true));
    }
    let session = token.and_then(|token| {
        let caller = match arrival.authenticate(access, token.as_deref()) {
            Err(_) if had_query_token && token.is_none() => return Err(misplaced_token()),
            caller => caller?,
        };
        if caller.user_name().is_some() {
            if !class.serves_users {
                refuse_user(&caller, "use this path")?;
            }
            // A user with too many tabs is no problem of the node.
            return open_session(node, &caller);
        }
        let opened = match class.may_use_reserve {
            true => caller.open_operator_session(),
            false => caller.open_session(),
        };
        Ok(opened.inspect_err(|_| node.internals().client_memory().refused.add(1))?)
    });
    let client = session.map(|session| Client {
        session: Arc::new(session),
        node: node.clone(),
    });
    match client {
        Err(_) if is_open => Ok((None, false)),
        client => Ok((Some(client?), false)),
    }
}

/// Waits until the client of a request for `path` is blocked, or its token ended. Once an answer has begun, its stream watches that.
pub(crate) fn shut_out(client: Option<&Client>, path: &str) -> impl Future<Output = Refusal> + use<> {
    // A client that blocks its own name still learns which nodes have missed that.
    let watched = client.filter(|client| client.name() != ANONYMOUS && !path.starts_with("/v1/blocked/"));
    let caller = watched.map(|client| client.caller().clone());
    async move {
        let Some(caller) = caller else {
            return std::future::pending().await;
        };
        let mut changes = caller.changes();
        loop {
            match caller.check_blocks() {
                // The caller keeps the sender.
                Ok(()) => _ = changes.changed().await,
                Err(err) => return Refusal::unauthenticated(err, Some(caller.name())),
            }
        }
    }
}

impl FromRequestParts<Exchange> for Client {
    type Rejection = Refusal;

    async fn from_request_parts(_: &mut Parts, exchange: &Exchange) -> Result<Self, Refusal> {
        let client = exchange.client.clone();
        client.ok_or_else(|| Refusal::new(Reason::Internal, "the request was not authenticated"))
    }
}

impl OptionalFromRequestParts<Exchange> for Client {
    type Rejection = Infallible;

    async fn from_request_parts(_: &mut Parts, exchange: &Exchange) -> Result<Option<Self>, Infallible> {
        Ok(exchange.client.clone())
    }
}
