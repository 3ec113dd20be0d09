//! Follows a group of Telegram that has become a supergroup. It then has a new id, which each refusal of a message names.

use bellwether_lock::Mutex;
use bytes::Bytes;
use hyper::HeaderMap;
use serde_json::Value;

use super::{Answer, Client, PostError};

/// The new id of the chat, once Telegram has named it.
pub(super) type MovedTo = Mutex<Option<i64>>;

/// Sends a message, and sends it again at once if the chat has moved.
pub(super) async fn send(
    client: &Client,
    moved_to: &MovedTo,
    request: impl FnOnce() -> Result<(HeaderMap, Bytes), PostError>,
) -> Result<Answer, PostError> {
    let addressed = |(headers, body): (HeaderMap, Bytes)| {
        let Some(id) = *moved_to.lock() else {
            return Ok((headers, body));
        };
        let mut message: serde_json::Map<String, Value> =
            serde_json::from_slice(&body).map_err(|_| PostError::Invalid)?;
        message.insert("chat_id".to_owned(), id.to_string().into());
        Ok((headers, Value::from(message).to_string().into()))
    };
    let mut made = None;
    let answer = client
        .post_by_http(|| addressed(made.insert(request()?).clone()))
        .await?;
    let refusal = serde_json::from_str::<Value>(&answer.text)
        .ok()
        .filter(|_| !answer.is_accepted());
    let new_id = refusal.and_then(|refusal| refusal.pointer("/parameters/migrate_to_chat_id")?.as_i64());
    let Some((id, made)) = new_id.zip(made) else {
        return Ok(answer);
    };
    tracing::warn!(
        id,
        "a group of Telegram has a new id, to which notifications go; write it into `to` of the endpoint"
    );
    *moved_to.lock() = Some(id);
    client.post_by_http(|| addressed(made)).await
}
