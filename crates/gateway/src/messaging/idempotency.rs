//! The request header `Idempotency-Key`, as in the IETF draft of that name: a request that is repeated with the same
//! key publishes nothing again.

use axum::http::{HeaderMap, HeaderName};

use crate::messaging::cloud_event::unquoted;

const HEADER: HeaderName = HeaderName::from_static("idempotency-key");

/// The line for routes that take the key only as a header.
pub(crate) const KEY: &str = "
 header idempotency-key text (order-7) - recognizes the request when it is repeated within two minutes";

/// The key of a request. The draft has it in quotes, which are not part of it; many programs leave them out.
pub(crate) fn request_key(headers: &HeaderMap) -> Option<String> {
    let value = headers.get(HEADER)?.as_bytes().trim_ascii();
    let key = unquoted(value);
    // Different bytes must remain different keys, or a message would be taken for another one that was published.
    let key = std::str::from_utf8(&key).map_or_else(|_| key.escape_ascii().to_string(), str::to_owned);
    (!key.is_empty()).then_some(key)
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;

    use super::*;

    #[test]
    fn different_values_are_different_keys() {
        let key = |value: &[u8]| {
            let value = HeaderValue::from_bytes(value).unwrap();
            request_key(&HeaderMap::from_iter([(HEADER, value)]))
        };
        for value in [&b"\"k 1\""[..], b"k 1"] {
            assert_eq!(key(value).as_deref(), Some("k 1"));
        }
        assert_eq!(key(b"\"\""), None);
        assert_ne!(key(b"caf\xe9"), key(b"caf\xe8"), "in Latin-1");
    }
}
