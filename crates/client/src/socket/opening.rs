//! Opens a socket: a connection of the pool is upgraded.

use std::sync::Arc;

use bellwether_lock::Mutex;
use bellwether_message::socket::PROTOCOL;
use bytes::Bytes;
use futures_util::StreamExt;
use hyper::header::{CONNECTION, SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_PROTOCOL, SEC_WEBSOCKET_VERSION, UPGRADE};
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::time::timeout;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::handshake::client::generate_key;
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};

use super::task::SocketTask;
use super::{Notice, Socket};
use crate::client::{Client, Retry, with_body};
use crate::error::CallError;

/// Bytes that are read at once. The library clears as many before each read.
const READ_BYTES: usize = 64 * 1024;
/// Longest frame of a node: the largest payload, and what a frame has before it.
const FRAME_BYTES: usize = bellwether_message::MAX_PAYLOAD_BYTES + (1 << 20);

/// Opens a socket, and spawns its task.
pub(super) async fn open(client: &Client) -> Result<Arc<Socket>, CallError> {
    let request = Request::get("/v1/socket")
        .header(CONNECTION, "upgrade")
        .header(UPGRADE, "websocket")
        .header(SEC_WEBSOCKET_VERSION, "13")
        .header(SEC_WEBSOCKET_KEY, generate_key())
        .header(SEC_WEBSOCKET_PROTOCOL, PROTOCOL);
    let longest = client.settings().options.answer_timeout;
    let node = client.node();
    let (mut lease, response) = client
        .send(with_body(request, Bytes::new())?, longest, Retry::Safe)
        .await?;
    let connection = lease.start_request();
    match response.status() {
        StatusCode::SWITCHING_PROTOCOLS => {}
        StatusCode::UPGRADE_REQUIRED => {
            let words = format!(
                "a proxy at {node} does not pass WebSockets on; let it forward the headers `Upgrade` and `Connection`"
            );
            return Err(CallError::Misconfigured { words });
        }
        _ => return Err(connection.refusal(response, longest).await),
    }
    if response
        .headers()
        .get(SEC_WEBSOCKET_PROTOCOL)
        .is_none_or(|chosen| chosen != PROTOCOL)
    {
        let words =
            format!("the node at {node} is older than 0.10.0, which this program needs; upgrade the node first");
        return Err(CallError::Misconfigured { words });
    }
    let upgraded = hyper::upgrade::on(response)
        .await
        .map_err(|err| connection.lost(&err))?;
    let config = WebSocketConfig::default()
        .read_buffer_size(READ_BYTES)
        .max_frame_size(Some(FRAME_BYTES))
        .max_message_size(Some(FRAME_BYTES));
    let mut frames = WebSocketStream::from_raw_socket(TokioIo::new(upgraded), Role::Client, Some(config)).await;
    let first = timeout(longest, frames.next()).await;
    let hello = match first.map_err(|_| connection.silent(longest))? {
        Some(Ok(Message::Text(text))) => serde_json::from_str(&text).ok(),
        _ => return Err(CallError::closed(node)),
    };
    let Some(Notice::Hello(hello)) = hello else {
        return Err(client.unexpected_json());
    };
    let state = Mutex::default();
    let socket = Arc::new(Socket { hello, state });
    tokio::spawn(SocketTask::new(client, socket.clone(), frames).run());
    Ok(socket)
}
