//! Limits of a principal.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Limits of a principal, most of them over all its connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Limits {
    /// Connections of one principal at once; for HTTP, requests. Default: as many as the node has room for.
    pub connections: u32,
    /// Subscriptions of one principal at once. Default: 65,536.
    pub subscriptions: u32,
    /// Messages that one principal may publish per second, or at once after a pause. Default: unlimited.
    pub messages_per_second: Option<u32>,
    /// Payload bytes that one principal may publish per second, or at once after a pause. A larger payload is accepted
    /// when nothing was published for a second, and counts in full. Default: unlimited.
    pub bytes_per_second: Option<u64>,
    /// Output bytes that may be pending for one connection before its client counts as stuck. Default: 64 MiB.
    pub queued_bytes: usize,
    /// Largest payload in bytes. Default: what the instance accepts.
    pub payload_bytes: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            connections: u32::MAX,
            subscriptions: 65_536,
            messages_per_second: None,
            bytes_per_second: None,
            queued_bytes: 64 << 20,
            payload_bytes: bellwether_message::MAX_PAYLOAD_BYTES,
        }
    }
}

impl Limits {
    /// An override that sets all of these limits.
    pub fn whole(&self) -> LimitsOverride {
        LimitsOverride {
            connections: Some(self.connections),
            subscriptions: Some(self.subscriptions),
            messages_per_second: self.messages_per_second,
            bytes_per_second: self.bytes_per_second,
            queued_bytes: Some(self.queued_bytes),
            payload_bytes: Some(self.payload_bytes),
        }
    }
}

/// The limits of one principal that differ from the general ones. `None`: no difference.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LimitsOverride {
    /// See [`Limits::connections`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub connections: Option<u32>,
    /// See [`Limits::subscriptions`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subscriptions: Option<u32>,
    /// See [`Limits::messages_per_second`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub messages_per_second: Option<u32>,
    /// See [`Limits::bytes_per_second`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes_per_second: Option<u64>,
    /// See [`Limits::queued_bytes`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub queued_bytes: Option<usize>,
    /// See [`Limits::payload_bytes`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub payload_bytes: Option<usize>,
}

impl LimitsOverride {
    /// Returns these limits, with the general ones where none is set.
    pub fn over(&self, limits: &Limits) -> Limits {
        Limits {
            connections: self.connections.unwrap_or(limits.connections),
            subscriptions: self.subscriptions.unwrap_or(limits.subscriptions),
            messages_per_second: self.messages_per_second.or(limits.messages_per_second),
            bytes_per_second: self.bytes_per_second.or(limits.bytes_per_second),
            queued_bytes: self.queued_bytes.unwrap_or(limits.queued_bytes),
            payload_bytes: self.payload_bytes.unwrap_or(limits.payload_bytes),
        }
    }

    /// Lowers the limits that are set to those of `most`.
    pub(crate) fn within(&self, most: &Limits) -> Self {
        fn lower<T: Ord + Copy>(own: Option<T>, most: Option<T>) -> Option<T> {
            own.map(|own| own.min(most.unwrap_or(own)))
        }
        Self {
            connections: lower(self.connections, Some(most.connections)),
            subscriptions: lower(self.subscriptions, Some(most.subscriptions)),
            messages_per_second: lower(self.messages_per_second, most.messages_per_second),
            bytes_per_second: lower(self.bytes_per_second, most.bytes_per_second),
            queued_bytes: lower(self.queued_bytes, Some(most.queued_bytes)),
            payload_bytes: lower(self.payload_bytes, Some(most.payload_bytes)),
        }
    }

    /// Each limit with its key, and with the least value that a configuration may have.
    pub(crate) fn by_key(&self) -> [(&'static str, Option<u64>, u64); 6] {
        [
            ("connections", self.connections.map(u64::from), 1),
            ("subscriptions", self.subscriptions.map(u64::from), 1),
            ("messages_per_second", self.messages_per_second.map(u64::from), 1),
            ("bytes_per_second", self.bytes_per_second, 1),
            ("queued_bytes", self.queued_bytes.map(|bytes| bytes as u64), 64 << 10),
            ("payload_bytes", self.payload_bytes.map(|bytes| bytes as u64), 1),
        ]
    }

    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// A limit was exceeded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LimitExceeded {
    /// The principal has reached its limit of connections.
    #[error("too many connections: a principal may have {limit}")]
    Connections {
        /// The limit.
        limit: u32,
    },
    /// The principal has reached its limit of subscriptions.
    #[error("too many subscriptions: a principal may have {limit}")]
    Subscriptions {
        /// The limit.
        limit: u32,
    },
    /// The principal publishes faster than its limit.
    #[error("publish rate exceeded: at most {limit} {unit} per second are allowed")]
    Rate {
        /// The limit per second.
        limit: u64,
        /// Unit of the limit: `messages` or `bytes`.
        unit: &'static str,
        /// Time until the message is allowed, if the principal publishes nothing else meanwhile.
        retry_in: Duration,
    },
    /// The payload exceeds the limit.
    #[error("the payload has {bytes} bytes; at most {limit} are allowed")]
    Payload {
        /// Size of the payload in bytes.
        bytes: usize,
        /// The limit in bytes.
        limit: usize,
    },
}
