//! The connection of a request. If it leaves HTTP after the upgrade to a WebSocket, the session that follows runs in
//! the connection's own task, counts as that connection, and ends with it.

use std::pin::Pin;
use std::sync::Arc;

use axum::extract::ws::{WebSocket, WebSocketUpgrade};
use axum::http::HeaderMap;
use axum::http::header::USER_AGENT;
use axum::response::Response;
use bellwether_access::Session;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

/// Size of the read buffer of a WebSocket.
const READ_BYTES: usize = 16 * 1024;
/// Frames are written to the kernel when this many bytes wait, or no more follow. The buffer grows only in a burst.
const WRITE_BYTES: usize = 32 * 1024;

/// The task of a connection after HTTP.
pub type UpgradedSession = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Passes a session from a request handler to the connection's task. An extension of each request.
#[derive(Debug, Clone)]
pub struct Handover {
    sessions: mpsc::Sender<UpgradedSession>,
    stop: CancellationToken,
    /// IP address and port of the client, or its user id.
    address: Arc<str>,
}

impl Handover {
    /// Creates the handover of one connection. `address` is the client's address, or its user id. The receiver yields
    /// the session, or `None` once every copy of the handover is dropped without one.
    pub fn new(stop: CancellationToken, address: &str) -> (Self, mpsc::Receiver<UpgradedSession>) {
        let (sessions, handed_over) = mpsc::channel(1);
        let this = Self {
            sessions,
            stop,
            address: address.into(),
        };
        (this, handed_over)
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
        upgrade: WebSocketUpgrade,
        protocol: &'static str,
        max_frame_bytes: usize,
        session: impl FnOnce(WebSocket) -> S + Send + 'static,
    ) -> Response {
        upgrade
            .protocols([protocol])
            .read_buffer_size(READ_BYTES)
            .write_buffer_size(WRITE_BYTES)
            .max_frame_size(max_frame_bytes)
            .max_message_size(max_frame_bytes)
            .on_failed_upgrade(|err| tracing::debug!(%err, "client disconnected during the upgrade to a WebSocket"))
            .on_upgrade(async move |socket| {
                let _ = self.sessions.send(Box::pin(async move { session(socket).await })).await;
            })
    }
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;
    use bellwether_access::Access;

    use super::*;
    use crate::transport::Transport;

    #[test]
    fn a_client_is_recognised_by_its_address_and_its_headers() {
        let (handover, _) = Handover::new(CancellationToken::new(), "10.0.0.7:4000");
        let caller = Transport::Tcp.authenticate(&Access::open(), None).unwrap();
        let session = caller.open_session().unwrap();
        let headers = HeaderMap::from_iter([(USER_AGENT, HeaderValue::from_static("curl/8.5.0"))]);
        handover.identify(&session, &headers, "main/billing");
        let described = session.client().unwrap().to_string();
        assert_eq!(described, "curl/8.5.0 at 10.0.0.7:4000, session main/billing");
    }
}
