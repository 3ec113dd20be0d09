//! Admits a request by the [class](Class) of its route, and counts its answer towards the node's budget for clients.

use std::time::Duration;

use axum::body::{Body, HttpBody, to_bytes};
use axum::extract::Request;
use axum::http::HeaderValue;
use axum::http::header::CONNECTION;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use bellwether::{Node, Reservation};
use bellwether_delivery::{Reason, Refusal, admit_subscriber, counted};
use tokio::time::timeout;

use crate::routes::Class;

/// Longest wait of a request for memory. Clients that do not read have made room before that.
const MAX_WAIT: Duration = Duration::from_secs(5);
/// Whole answers up to this size do not count. The buffers of their connection are larger.
const FREE_BYTES: u64 = 4 * 1024;

/// An extension of a request on a connection beyond the limits, with the number of idle connections that its listener allows.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Extra(pub(crate) usize);

/// Answers a request if the node has a place for its connection.
pub(crate) async fn admit(node: Node, class: Class, request: Request, next: Next) -> Response {
    let admitted = match request.extensions().get() {
        _ if class.may_use_reserve => Ok(()),
        Some(Extra(places)) => Err(too_many_connections(*places)),
        None if class.stays => admit_subscriber(&node),
        None => Ok(()),
    };
    if let Err(refusal) = admitted {
        return ([(CONNECTION, HeaderValue::from_static("close"))], refusal).into_response();
    }
    let response = next.run(request).await;
    // A stream counts its own chunks.
    if response.body().size_hint().exact() <= Some(FREE_BYTES) {
        return response;
    }
    let (head, body) = response.into_parts();
    // Cannot fail: a whole answer is in memory.
    let bytes = to_bytes(body, usize::MAX).await.unwrap_or_default();
    let reserved = node.client_memory().output.count(bytes.len());
    Response::from_parts(head, Body::from(counted(bytes, reserved)))
}

/// Waits for the memory in which an answer is built.
pub(crate) async fn reserve(node: &Node, bytes: usize) -> Result<Reservation, Refusal> {
    let memory = node.client_memory();
    timeout(MAX_WAIT, memory.output.reserve(bytes)).await.map_err(|_| {
        memory.refused.add(1);
        let words = format!(
            "the node has no memory for this answer: the {} bytes of `client_memory_bytes` are in use; try again later",
            memory.limit()
        );
        Refusal::new(Reason::NoRoom, words)
    })
}

fn too_many_connections(places: usize) -> Refusal {
    let words = format!(
        "this node has no place for more clients: {places} connections are idle, which is the maximum, or it lacks \
         memory or may not open more files; try again later"
    );
    Refusal::new(Reason::TooManyConnections, words)
}
