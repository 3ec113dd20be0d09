//! How a message is to be published: once despite repeated attempts, after a wait for capacity, later, confirmed by
//! peers, or with a lifetime for workers.

use std::time::Duration;

use bellwether::later::Due;
use bellwether::publishing::Attempt;
use bellwether::{Confirm, Draft};

/// Default of [`Assurance::within`].
const DEFAULT_WITHIN: Duration = Duration::from_secs(10);

/// The parsed [options](crate::PublishOptions) of one message. Default: its publisher waits until the local node has
/// it, on disk if the node keeps its instance there.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Assurance {
    /// Longest wait for capacity before publishing; `None`: publish at once.
    pub wait: Option<Duration>,
    /// The nodes that must hold the message before the publish returns.
    pub confirm: Confirm,
    /// Longest wait for the confirmations of peers. Default: 10 s.
    pub within: Duration,
    /// Idempotency key, which becomes a header of the message.
    pub key: Option<String>,
    /// Idempotency key of the request. Applies to a message without a key of its own, and does not become part of it.
    pub request_key: Option<String>,
    /// How long ago the message was sent first, if the publisher does not know whether it was published then.
    pub first_attempt: Option<Duration>,
    /// Whether the publisher says that it has not sent a message with this key before.
    pub is_first: bool,
    /// How long workers may take the message after it was published.
    pub ttl: Option<Duration>,
    /// When to publish it, if not now.
    pub due: Option<Due>,
}

impl Default for Assurance {
    fn default() -> Self {
        Self {
            wait: None,
            confirm: Confirm::default(),
            within: DEFAULT_WITHIN,
            key: None,
            request_key: None,
            first_attempt: None,
            is_first: false,
            ttl: None,
            due: None,
        }
    }
}

impl Assurance {
    /// Whether the message can be published without waiting for capacity or peers.
    pub fn is_immediate(&self) -> bool {
        self.wait.is_none() && self.due.is_none() && matches!(self.confirm, Confirm::None | Confirm::Local)
    }

    /// Whether the publisher of a message would say if there had been an earlier attempt. The client package does: it
    /// numbers its requests, `0123456789abcdef/17`, and gives those that it repeats a `first_attempt`.
    pub fn is_first_attempt(&self, draft: &Draft) -> bool {
        let is_numbered = |key: &str| {
            let (series, number) = key.split_once('/').unwrap_or_default();
            series.len() == 16
                && series.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
                && number.bytes().all(|byte| byte.is_ascii_digit() || byte == b'/')
        };
        // The client knows only its own attempts. Another program may have used the key in a header before, at any node.
        let is_of_client_package =
            || draft.headers.view().idempotency_key().is_none() && self.request_key.as_deref().is_some_and(is_numbered);
        self.first_attempt.is_none() && (self.is_first || is_of_client_package())
    }

    pub(crate) fn attempt(&self) -> Attempt<'_> {
        Attempt {
            key: self.request_key.as_deref(),
            first_sent: self.first_attempt,
        }
    }
}
