//! The connection of a request. If it leaves HTTP after the upgrade to a WebSocket, the session that follows runs in
//! the connection's own task, counts as that connection, and ends with it.

use std::pin::Pin;
use std::sync::Arc;

use axum::extract::FromRequestParts;
use axum::http::header::{
    CONNECTION, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_PROTOCOL, SEC_WEBSOCKET_VERSION, UPGRADE,
    USER_AGENT,
};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode};
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bellwether_access::Session;
use bellwether_lock::Mutex;
use hyper::upgrade::OnUpgrade;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use tokio_util::sync::CancellationToken;

use crate::web_socket::WebSocket;

/// What the node appends to the key of a client before it hashes it (RFC 6455, section 4.2.2).
const KEY_SUFFIX: &[u8] = b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11";

/// The task of a connection after HTTP.
pub type UpgradedSession = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Passes a session from a request handler to the connection's task.
#[derive(Clone)]
pub struct Handover {
    session: Arc<Mutex<Option<UpgradedSession>>>,
    stop: CancellationToken,
    /// IP address and port of the client, or its user id.
    address: Arc<str>,
}

impl Handover {
    /// Creates the handover of one connection. `address` is the client's address, or its user id.
    pub fn new(stop: CancellationToken, address: &str) -> Self {
        let (session, address) = (Arc::default(), address.into());
        Self { session, stop, address }
    }

    /// The session, if a request has opened one.
    pub fn into_session(self) -> Option<UpgradedSession> {
        self.session.lock().take()
    }

    /// Cancelled when the gateway stops.
    pub fn stop(&self) -> &CancellationToken {
        &self.stop
    }

    /// Records in the session of a client who it is, by its address and the headers of its request. Call this before it
    /// subscribes. `name` is the store and name of its named session, or empty.
    pub fn identify(&self, session: &Session, headers: &HeaderMap, name: &str) {
        let program = headers
            .get(USER_AGENT)
            .map(|value| String::from_utf8_lossy(value.as_bytes()));
        session.identify(&self.address, &program.unwrap_or_default(), name);
    }

    /// Accepts a WebSocket, with the sub-protocol `protocol` if the client offers it. The connection's task then runs
    /// the session; if the connection is gone, that is dropped.
    pub fn upgrade<S: Future<Output = ()> + Send + 'static>(
        self,
        upgrade: Upgrade,
        protocol: &'static str,
        max_frame_bytes: usize,
        session: impl FnOnce(WebSocket) -> S + Send + 'static,
    ) -> Response {
        let is_offered = offers_protocol(&upgrade.protocols, protocol);
        let connection = upgrade.connection;
        *self.session.lock() = Some(Box::pin(async move {
            let socket = match connection.await {
                Ok(connection) => WebSocket::new(connection, max_frame_bytes),
                Err(err) => return tracing::debug!(%err, "client disconnected during the upgrade to a WebSocket"),
            };
            session(socket).await;
        }));
        let headers = (
            [(CONNECTION, "upgrade"), (UPGRADE, "websocket")],
            [(SEC_WEBSOCKET_ACCEPT, upgrade.accept)],
            is_offered.then_some([(SEC_WEBSOCKET_PROTOCOL, protocol)]),
        );
        (StatusCode::SWITCHING_PROTOCOLS, headers, ()).into_response()
    }
}

/// Whether these values of `Sec-WebSocket-Protocol` name a sub-protocol.
pub fn offers_protocol<'a>(lists: impl IntoIterator<Item = &'a HeaderValue>, protocol: &str) -> bool {
    let mut offered = (lists.into_iter()).flat_map(|list| list.as_bytes().split(|byte| *byte == b','));
    offered.any(|name| name.trim_ascii() == protocol.as_bytes())
}

impl std::fmt::Debug for Handover {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Handover").field(&self.address).finish()
    }
}

/// A request for a WebSocket. For any other request, the rejection says what is missing.
#[derive(Debug)]
pub struct Upgrade {
    connection: OnUpgrade,
    /// The answer to the key of the client.
    accept: String,
    protocols: Vec<HeaderValue>,
}

impl<S: Sync> FromRequestParts<S> for Upgrade {
    type Rejection = &'static str;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Self::Rejection> {
        let headers = &parts.headers;
        let text = |name| {
            headers
                .get(name)
                .and_then(|value| value.to_str().ok())
                .unwrap_or_default()
        };
        let rules = [
            (parts.method == Method::GET, "the method must be `GET`"),
            (
                text(CONNECTION).to_ascii_lowercase().contains("upgrade"),
                "the header `Connection` must have `upgrade`",
            ),
            (
                text(UPGRADE).eq_ignore_ascii_case("websocket"),
                "the header `Upgrade` must be `websocket`",
            ),
            (
                text(SEC_WEBSOCKET_VERSION) == "13",
                "the header `Sec-WebSocket-Version` must be `13`",
            ),
        ];
        if let Some((_, broken)) = rules.into_iter().find(|(holds, _)| !holds) {
            return Err(broken);
        }
        let key = headers
            .get(SEC_WEBSOCKET_KEY)
            .ok_or("the header `Sec-WebSocket-Key` is missing")?;
        Ok(Self {
            accept: STANDARD.encode(digest(
                &SHA1_FOR_LEGACY_USE_ONLY,
                &[key.as_bytes(), KEY_SUFFIX].concat(),
            )),
            protocols: headers.get_all(SEC_WEBSOCKET_PROTOCOL).iter().cloned().collect(),
            connection: parts.extensions.remove().ok_or("a WebSocket needs HTTP/1.1")?,
        })
    }
}

#[cfg(test)]
mod tests {
    use bellwether_access::Access;

    use super::*;
    use crate::transport::{Arrival, Transport};

    #[test]
    fn a_client_is_recognised_by_its_address_and_its_headers() {
        let handover = Handover::new(CancellationToken::new(), "10.0.0.7:4000");
        let caller = Arrival::from(Transport::Tcp)
            .authenticate(&Access::open(), None)
            .unwrap();
        let session = caller.open_session().unwrap();
        let headers = HeaderMap::from_iter([(USER_AGENT, HeaderValue::from_static("curl/8.5.0"))]);
        handover.identify(&session, &headers, "main/billing");
        let described = session.client().unwrap().to_string();
        assert_eq!(described, "curl/8.5.0 at 10.0.0.7:4000, session main/billing");
    }
}
