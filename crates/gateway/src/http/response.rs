//! Responses in JSON.

use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bellwether_delivery::{Reason, Refusal};
use serde::Serialize;
use tokio::sync::Semaphore;

/// Header of an incomplete list. The list itself cannot show that: clients take every item for a part of it.
pub(crate) const INCOMPLETE: &str = "bellwether-incomplete";

/// Adds the header [`INCOMPLETE`] to the response with a list, if the list lacks items.
pub(crate) fn incomplete_if(lacks_items: bool, mut response: Response) -> Response {
    if lacks_items {
        let headers = response.headers_mut();
        headers.insert(INCOMPLETE, HeaderValue::from_static("true"));
    }
    response
}

pub(crate) fn json(value: &impl Serialize) -> Response {
    match serde_json::to_vec(value) {
        Ok(body) => of_json(body),
        Err(err) => Refusal::new(Reason::Internal, format!("cannot serialize the answer: {err}")).into_response(),
    }
}

fn of_json(body: Vec<u8>) -> Response {
    let mut response = Response::new(body.into());
    (response.headers_mut()).insert(
        header::CONTENT_TYPE,
        const { HeaderValue::from_static("application/json") },
    );
    response
}

/// The answer to a request that has set a definition: 201 if that is new.
pub(crate) fn json_of_set(is_new: bool, value: &impl Serialize) -> Response {
    (if is_new { StatusCode::CREATED } else { StatusCode::OK }, json(value)).into_response()
}

/// A JSON response with a list, to which `write` appends one item after the other.
pub(crate) fn json_list<T>(items: impl IntoIterator<Item = T>, write: impl Fn(T, &mut Vec<u8>)) -> Response {
    let mut body = Vec::new();
    push_list(&mut body, items, write);
    of_json(body)
}

/// Appends a list to JSON.
pub(crate) fn push_list<T>(json: &mut Vec<u8>, items: impl IntoIterator<Item = T>, write: impl Fn(T, &mut Vec<u8>)) {
    json.push(b'[');
    for (at, item) in items.into_iter().enumerate() {
        if at > 0 {
            json.push(b',');
        }
        write(item, json);
    }
    json.push(b']');
}

/// A JSON response that takes long to build, such as the schemas of all event types. It is built on another thread, one
/// such response at a time.
pub(crate) async fn large_json<T: Serialize>(build: impl FnOnce() -> T + Send + 'static) -> Response {
    static TURN: Semaphore = Semaphore::const_new(1);
    let turn = TURN.acquire().await;
    let building = tokio::task::spawn_blocking(move || {
        let _turn = turn;
        json(&build())
    });
    let failed = |_| StatusCode::INTERNAL_SERVER_ERROR.into_response();
    building.await.unwrap_or_else(failed)
}
