//! Drafts: messages as their publishers provide them, before the broker numbers, tags and signs them.

use std::borrow::Cow;

use serde::Serialize;

use crate::{ContentType, Headers, NodeId, Topic};

/// Maximum payload size in bytes that a node can be configured to accept for publishing: 16 MiB.
pub const MAX_PAYLOAD_BYTES: usize = 16 * 1024 * 1024;
/// Maximum payload size in bytes that a node accepts for publishing by default: 1 MiB.
pub const DEFAULT_MAX_PAYLOAD_BYTES: usize = 1024 * 1024;
/// Event tag of a message whose publisher gives none.
pub const DEFAULT_EVENT: &str = "message";
/// Maximum length of an event tag in bytes.
pub const MAX_EVENT_BYTES: usize = 128;
/// Maximum length of a correlation or causation id in bytes.
pub const MAX_ID_BYTES: usize = 256;
/// Maximum length of a reply address in bytes: an instance, `/` and a topic.
pub const MAX_REPLY_TO_BYTES: usize = 256;
/// Maximum length of a content type in bytes.
pub const MAX_CONTENT_TYPE_BYTES: usize = 128;

/// A message as its publisher provides it.
///
/// ```
/// use bellwether_message::{Draft, Topic};
///
/// let draft = Draft::new(Topic::new("system_alerts:critical")?, "critical_alert")
///     .json(r#"{"message":"disk full"}"#)
///     .correlation_id("order-7");
/// assert_eq!(draft.payload.len(), 23);
/// # Ok::<(), bellwether_message::TopicError>(())
/// ```
#[derive(Debug, Clone)]
pub struct Draft {
    /// Topic that it is published to, within its instance.
    pub topic: Topic,
    /// Tag that names the message's type, for example `node_health_updated`: 1 to [`MAX_EVENT_BYTES`] bytes.
    pub event: Cow<'static, str>,
    /// Node where the event arose, if it is not the publishing node (for example, when a monitor on A reports about B).
    pub originating_node: Option<NodeId>,
    /// Groups related messages; up to [`MAX_ID_BYTES`] bytes.
    pub correlation_id: Option<String>,
    /// Id of the message that caused this one; up to [`MAX_ID_BYTES`] bytes.
    pub causation_id: Option<String>,
    /// Version of the payload's schema, from 1.
    pub schema_version: u16,
    /// Address where a reply is expected, as `instance/topic`; up to [`MAX_REPLY_TO_BYTES`] bytes.
    pub reply_to: Option<String>,
    /// Further headers of the publisher, delivered with the message.
    pub headers: Headers,
    /// Format of the payload.
    pub content_type: ContentType,
    /// The payload; opaque to the mesh. Publishing copies it, so a publisher of many messages can reuse it.
    pub payload: Vec<u8>,
}

impl Draft {
    /// Creates a JSON message with an empty payload. The other fields are set by the methods below, or directly.
    pub fn new(topic: Topic, event: impl Into<Cow<'static, str>>) -> Self {
        Self {
            topic,
            event: event.into(),
            originating_node: None,
            correlation_id: None,
            causation_id: None,
            schema_version: 1,
            reply_to: None,
            headers: Headers::default(),
            content_type: ContentType::Json,
            payload: Vec::new(),
        }
    }

    /// Sets a JSON payload. The text is sent as it is, and not validated here.
    #[must_use]
    pub fn json(self, text: impl Into<String>) -> Self {
        self.payload(ContentType::Json, text.into().into_bytes())
    }

    /// Sets the JSON of a value as the payload.
    ///
    /// # Errors
    /// [`DraftError::NotJson`]
    pub fn json_of(self, value: &(impl Serialize + ?Sized)) -> Result<Self, DraftError> {
        let json = serde_json::to_vec(value).map_err(|err| DraftError::NotJson {
            words: err.to_string().into(),
        })?;
        Ok(self.payload(ContentType::Json, json))
    }

    /// Sets a plain-text payload.
    #[must_use]
    pub fn text(self, text: impl Into<String>) -> Self {
        self.payload(ContentType::Text, text.into().into_bytes())
    }

    /// Sets a payload of any content type.
    #[must_use]
    pub fn payload(mut self, content_type: ContentType, payload: impl Into<Vec<u8>>) -> Self {
        self.content_type = content_type;
        self.payload = payload.into();
        self
    }

    /// Sets the node where the event arose.
    #[must_use]
    pub fn originating_node(mut self, node: NodeId) -> Self {
        self.originating_node = Some(node);
        self
    }

    /// Sets the correlation id.
    #[must_use]
    pub fn correlation_id(mut self, id: impl Into<String>) -> Self {
        self.correlation_id = Some(id.into());
        self
    }

    /// Sets the causation id.
    #[must_use]
    pub fn causation_id(mut self, id: impl Into<String>) -> Self {
        self.causation_id = Some(id.into());
        self
    }

    /// Sets the address where a reply is expected, as `instance/topic`.
    #[must_use]
    pub fn reply_to(mut self, address: impl Into<String>) -> Self {
        self.reply_to = Some(address.into());
        self
    }

    /// Sets the headers.
    #[must_use]
    pub fn headers(mut self, headers: Headers) -> Self {
        self.headers = headers;
        self
    }

    /// Checks every limit. `max_payload` is the instance's maximum payload size in bytes.
    ///
    /// # Errors
    /// The first limit that is not kept. Nothing was published.
    pub fn check(&self, max_payload: usize) -> Result<(), DraftError> {
        check_payload_size(&self.payload, max_payload)?;
        if self.event.is_empty() {
            return Err(DraftError::Empty { field: "event" });
        }
        check_text("event", &self.event, MAX_EVENT_BYTES)?;
        if let ContentType::Other(name) = &self.content_type {
            check_text("content_type", name, MAX_CONTENT_TYPE_BYTES)?;
        }
        for (field, id) in [
            ("correlation_id", &self.correlation_id),
            ("causation_id", &self.causation_id),
        ] {
            if let Some(id) = id {
                check_text(field, id, MAX_ID_BYTES)?;
            }
        }
        if let Some(address) = &self.reply_to {
            check_text("reply_to", address, MAX_REPLY_TO_BYTES)?;
            crate::RequestTerms::read(self.headers.view())?;
        }
        Ok(())
    }
}

/// Checks the size of a payload against `limit`, the instance's maximum in bytes.
///
/// # Errors
/// [`DraftError::PayloadTooLarge`].
#[inline]
pub fn check_payload_size(payload: &[u8], limit: usize) -> Result<(), DraftError> {
    match payload.len() {
        bytes if bytes > limit => Err(DraftError::PayloadTooLarge { bytes, limit }),
        _ => Ok(()),
    }
}

/// Checks a short text of a message, whether it was given here or received.
pub(crate) fn check_text(field: &'static str, text: &str, limit: usize) -> Result<(), DraftError> {
    if text.len() > limit {
        return Err(DraftError::FieldTooLong {
            field,
            bytes: text.len(),
            limit,
        });
    }
    if text.bytes().any(|byte| byte.is_ascii_control()) {
        return Err(DraftError::ControlCharacter { field });
    }
    Ok(())
}

/// Why a draft cannot be published. Nothing was published.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DraftError {
    /// The payload is larger than the instance allows.
    #[error("the payload has {bytes} bytes; this instance takes at most {limit} (`max_payload_bytes`)")]
    PayloadTooLarge {
        /// Size of the payload in bytes.
        bytes: usize,
        /// The instance's limit in bytes.
        limit: usize,
    },
    /// A required field is empty.
    #[error("`{field}` is empty; it names the message's type, for example `node_health_updated`")]
    Empty {
        /// Name of the field.
        field: &'static str,
    },
    /// A field is longer than its limit.
    #[error("`{field}` has {bytes} bytes; at most {limit} are allowed")]
    FieldTooLong {
        /// Name of the field.
        field: &'static str,
        /// Size of the field in bytes.
        bytes: usize,
        /// Limit in bytes.
        limit: usize,
    },
    /// A field contains a control character, which could forge a log line or a header.
    #[error("`{field}` holds a control character; use printable text")]
    ControlCharacter {
        /// Name of the field.
        field: &'static str,
    },
    /// A header that says where or until when a request is meant cannot be read.
    #[error("the header `{header}` of the request cannot be read; write it like `{example}`")]
    RequestHeader {
        /// Name of the header.
        header: &'static str,
        /// A valid value.
        example: &'static str,
    },
    /// The value for the payload cannot be written as JSON, such as a map whose keys are lists.
    #[error("the payload cannot be written as JSON: {words}")]
    NotJson {
        /// The reason.
        words: Box<str>,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    fn draft() -> Draft {
        Draft::new(Topic::new("a:b").unwrap(), "tag")
    }

    #[test]
    fn payload_and_fields_are_bounded_and_printable() {
        let full = draft().payload(ContentType::Bytes, vec![0; 64]);
        assert_eq!(full.check(64), Ok(()));
        let too_large = DraftError::PayloadTooLarge { bytes: 64, limit: 63 };
        assert_eq!(full.check(63), Err(too_large));

        let refusal = |event: &str| {
            let event = event.to_owned().into();
            Draft { event, ..draft() }.check(1).unwrap_err()
        };
        assert_eq!(refusal(""), DraftError::Empty { field: "event" });
        let too_long = refusal(&"x".repeat(MAX_EVENT_BYTES + 1));
        assert!(matches!(too_long, DraftError::FieldTooLong { field: "event", .. }));
        let field = "correlation_id";
        let forged = draft().correlation_id("a\nb");
        assert_eq!(forged.check(1), Err(DraftError::ControlCharacter { field }));
    }
}
