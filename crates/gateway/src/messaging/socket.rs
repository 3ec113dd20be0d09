//! `GET /v1/socket`: publishing, subscribing and working over one WebSocket, in text frames of JSON. The manual
//! (`reference/http.md`) lists the frames and the close codes.
//!
//! - The sub-protocol `bellwether.v1` is selected if the client offers it, and also used if the client offers none.
//! - A WebSocket message may be a [list](lists) of frames.
//! - When the credit of a subscription is used up, messages wait in its bounded buffer, whose overflow is reported as a
//!   gap. Only `deliver` costs credit.
//! - Messages are published in the order of their frames; one that waits for capacity delays the frames after it.
//!   Answers are sent as soon as they are known, in any order.
//! - A client that stops reading affects only itself.
//! - Before the node closes a socket with 1001 or 1008, it answers every message that it has published.
//!
//! The Rust client chooses `bellwether.v2`, which has [binary frames](bellwether_message::socket) for messages in both directions, and
//! counts credit in bytes.

mod client_frame;
mod lanes;
mod lists;
mod message_frame;
mod protocol;
mod read_ahead;
mod server_frame;
mod sources;
mod task;

pub use self::protocol::check_socket_frames;

use axum::extract::State;
use axum::http::HeaderMap;
use axum::http::header::SEC_WEBSOCKET_PROTOCOL;
use axum::response::Response;
use bellwether_delivery::{Handover, Reason, Refusal, Upgrade, offers_protocol};
use bellwether_message::socket::PROTOCOL as BINARY_PROTOCOL;

use self::task::SocketTask;
use crate::api::Api;
use crate::http::client::Client;
use crate::routes::list_routes;

/// Name of the sub-protocol.
const PROTOCOL: &str = "bellwether.v1";
pub(crate) const PATH: &str = "/v1/socket";

list_routes! {
    /// Publish and subscribe over one WebSocket
    /// Sub-protocol `bellwether.v1`: text frames of JSON. The client sends `subscribe`, `credit`, `drain`, `unsubscribe`,
    /// `publish` and `ping`; the node sends `hello`, `subscribed`, `deliver`, `gap`, `epoch_ended`, `live`,
    /// `unsubscribed`, `ended`, `published`, `error` and `pong`. To work on a group, the client sends `work`,
    /// `capacity`, `done`, `retry`, `working` and `give_up`; the node sends `started`, `job` and `answered`. After
    /// `watch_members`, the node sends `members`, and after `watch_backends`, `backends`. The client may send up to 256 frames
    /// as a JSON list; from then on, the node may send lists, too.
    /// 101 - the connection is now a WebSocket
    GET "/v1/socket" socket = socket, is staying for_users, errors BadUpgrade;
}

pub(crate) async fn socket(
    State(api): State<Api>,
    client: Client,
    headers: HeaderMap,
    handover: Handover,
    upgrade: Result<Upgrade, &'static str>,
) -> Result<Response, Refusal> {
    let upgrade = upgrade.map_err(|err| {
        let words = format!("this path accepts only WebSockets: {err}");
        Refusal::new(Reason::BadUpgrade, words)
    })?;
    handover.identify(client.session(), &headers, "");
    let (max_frame_bytes, stop) = (api.max_line_bytes(), handover.stop().clone());
    let is_binary = is_binary(&headers);
    let protocol = if is_binary { BINARY_PROTOCOL } else { PROTOCOL };
    Ok(handover.upgrade(upgrade, protocol, max_frame_bytes, move |socket| {
        SocketTask::new(api, client.session().clone(), socket, stop, is_binary).run()
    }))
}

/// Whether a request offers `bellwether.v2`.
pub(crate) fn is_binary(headers: &HeaderMap) -> bool {
    offers_protocol(headers.get_all(SEC_WEBSOCKET_PROTOCOL), BINARY_PROTOCOL)
}
