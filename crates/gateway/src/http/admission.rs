//! Admits a request by the [class](Class) of its route, and counts its answer towards the node's budget for clients.

use std::time::Duration;

use axum::body::{Body, HttpBody, to_bytes};
use axum::response::{IntoResponse, Response};
use bellwether::Node;
use bellwether_delivery::{Reason, Refusal, admit_subscriber, counted};
use tokio::time::timeout;

use crate::routes::Class;

/// Longest wait of a request for memory. Clients that do not read have made room before that.
const MAX_WAIT: Duration = Duration::from_secs(10);
/// Whole answers up to this size do not count. The buffers of their connection are larger.
const FREE_BYTES: u64 = 4 * 1024;

/// The size of the largest answer that need not wait for memory. `None`: any size. A larger answer is dropped, and built again.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct MaxKept(pub(crate) Option<usize>);

/// The response of a handler that has not loaded its answer of this size. It is called again once there is room for that.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Unloaded(pub(crate) usize);

impl IntoResponse for Unloaded {
    fn into_response(self) -> Response {
        let mut response = ().into_response();
        response.extensions_mut().insert(self);
        response
    }
}

/// Fails if the node has no place for the connection of a request. `beyond` is the limit that the connection exceeds, if it does.
pub(crate) fn admit(node: &Node, class: Class, beyond: Option<usize>) -> Result<(), Refusal> {
    match beyond {
        _ if class.may_use_reserve => Ok(()),
        Some(places) => Err(too_many_connections(places)),
        None if class.stays && !class.subscribes_later => admit_subscriber(node),
        None => Ok(()),
    }
}

/// Counts a whole answer until it is written.
pub(crate) async fn count(node: &Node, response: Response) -> Response {
    // A stream counts its own chunks.
    if response.body().size_hint().exact() <= Some(FREE_BYTES) {
        return response;
    }
    let (head, body) = response.into_parts();
    // Cannot fail: a whole answer is in memory.
    let bytes = Box::pin(to_bytes(body, usize::MAX)).await.unwrap_or_default();
    let reserved = node.internals().client_memory().output.count(bytes.len());
    Response::from_parts(head, Body::from(counted(bytes, reserved)))
}

/// Waits for the memory in which an answer is built.
pub(crate) async fn within_time<T>(node: &Node, reserving: impl Future<Output = T>) -> Result<T, Refusal> {
    let memory = node.internals().client_memory();
    timeout(MAX_WAIT, reserving).await.map_err(|_| {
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
