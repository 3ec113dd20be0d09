//! The errors of requests to a node.

use std::error::Error;
use std::io;
use std::time::Duration;

use crate::NodeAddress;

/// Reason code of a node that has no capacity for another message.
pub(crate) const NO_ROOM: &str = "no_room";
/// Reason code of a node that is stopping and accepts no more messages.
pub(crate) const STOPPING: &str = "stopping";
/// Reason code of a node that does not accept the token, or no longer.
pub(crate) const UNAUTHENTICATED: &str = "unauthenticated";
/// Reason of a node while the home of a stream does not answer it.
const HOME_AWAY: &str = "home_away";
/// Reason code of a node that has other events on a topic than an append expects.
const WRONG_VERSION: &str = "wrong_version";
const CLOSED: &str = "it closed the connection";
/// Longest part of a node's message that an error quotes, in characters.
const MAX_QUOTED_CHARS: usize = 1024;

/// Why a request to a node failed.
///
/// [`is_done`](Self::is_done) returns whether the request may have been executed, [`may_heal`](Self::may_heal) whether
/// the same request may succeed later.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CallError {
    /// The node cannot be reached; nothing was sent.
    #[error("cannot reach a node at {node}: {}", describe_io_error(source))]
    Unreachable {
        /// Address of the node.
        node: NodeAddress,
        /// The cause.
        source: io::Error,
    },
    /// The client cannot connect as configured: it cannot read a token or certificate, or needs TLS and was built
    /// without it. Nothing was sent.
    #[error("{words}")]
    Misconfigured {
        /// The problem.
        words: String,
    },
    /// The connection broke. The request may or may not have been executed.
    #[error("the node at {node} is gone: {words}")]
    Lost {
        /// Address of the node.
        node: NodeAddress,
        /// How it broke.
        words: String,
    },
    /// The connection is open, but the node does not answer. The request may or may not have been executed.
    #[error("the node at {node} has not answered for {} s", waited.as_secs())]
    Silent {
        /// Address of the node.
        node: NodeAddress,
        /// How long the answer was waited for.
        waited: Duration,
    },
    /// The node is stopping or overloaded, and did not execute the request.
    #[error("the node is not available: {words}")]
    Unavailable {
        /// Reason code, such as `stopping`.
        reason: String,
        /// Message of the node.
        words: String,
    },
    /// The node refused the request.
    #[error("the node refused: {words}")]
    Refused {
        /// HTTP status of the answer; 200 if one message of a batch was refused.
        status: u16,
        /// Reason code, such as `too_large`.
        reason: String,
        /// Message of the node.
        words: String,
    },
    /// The topic of a stream has another version than an append expects. Nothing was appended.
    #[error("the node refused: {words}")]
    WrongVersion {
        /// The present version.
        version: u64,
        /// Message of the node.
        words: String,
    },
    /// A proxy or another server has answered in place of the node: the node is away, for instance because it is being
    /// restarted, or this is not its address. The request may or may not have been executed.
    #[error("no node answers at {node}, only a proxy or another server: {answer}")]
    Away {
        /// The address.
        node: NodeAddress,
        /// Status of the answer, such as `502 Bad Gateway`.
        answer: String,
    },
    /// The answer does not come from a node, or not from one of this version.
    #[error("{node} sent {answer}; is it a node, and of the same version as this program?")]
    NotANode {
        /// The address.
        node: NodeAddress,
        /// Description of the answer.
        answer: String,
    },
    /// The request has a value that HTTP headers cannot carry. Nothing was sent.
    #[error("the request cannot be sent over HTTP: {source}")]
    Unsendable {
        /// The cause.
        source: hyper::http::Error,
    },
}

impl CallError {
    /// Whether the request was executed: `Some(false)` if certainly not, `None` if it is unknown.
    pub fn is_done(&self) -> Option<bool> {
        match self {
            Self::Lost { .. } | Self::Silent { .. } | Self::Away { .. } | Self::NotANode { .. } => None,
            // The message is published, but may be lost with the node; or the node has forgotten whether it is.
            _ if matches!(self.reason(), Some("not_stored" | "unknown_outcome")) => None,
            _ => Some(false),
        }
    }

    /// Whether the same request may succeed once the node is back.
    pub fn may_heal(&self) -> bool {
        matches!(
            self,
            Self::Unreachable { .. }
                | Self::Lost { .. }
                | Self::Silent { .. }
                | Self::Away { .. }
                | Self::Unavailable { .. }
        )
    }

    /// The reason code of a node that did not execute the request, such as `too_large` or `denied`.
    pub fn reason(&self) -> Option<&str> {
        match self {
            Self::Unavailable { reason, .. } | Self::Refused { reason, .. } => Some(reason),
            Self::WrongVersion { .. } => Some(WRONG_VERSION),
            _ => None,
        }
    }

    /// The same error, for a further message or subscription that has failed with it.
    pub(crate) fn copy(&self) -> Self {
        let text = String::clone;
        match self {
            Self::Unreachable { node, source } => Self::Unreachable {
                node: node.clone(),
                source: io::Error::new(source.kind(), source.to_string()),
            },
            Self::Misconfigured { .. } | Self::Unsendable { .. } => Self::Misconfigured {
                words: self.to_string(),
            },
            Self::Lost { node, words } => Self::Lost {
                node: node.clone(),
                words: text(words),
            },
            Self::Silent { node, waited } => Self::Silent {
                node: node.clone(),
                waited: *waited,
            },
            Self::Unavailable { reason, words } => Self::Unavailable {
                reason: text(reason),
                words: text(words),
            },
            Self::Refused { status, reason, words } => Self::Refused {
                status: *status,
                reason: text(reason),
                words: text(words),
            },
            Self::WrongVersion { version, words } => Self::wrong_version(*version, words),
            Self::Away { node, answer } => Self::Away {
                node: node.clone(),
                answer: text(answer),
            },
            Self::NotANode { node, answer } => Self::NotANode {
                node: node.clone(),
                answer: text(answer),
            },
        }
    }

    /// The node has closed the connection.
    pub(crate) fn closed(node: &NodeAddress) -> Self {
        Self::Lost {
            node: node.clone(),
            words: CLOSED.to_owned(),
        }
    }

    pub(crate) fn invalid_frame(node: &NodeAddress) -> Self {
        Self::NotANode {
            node: node.clone(),
            answer: "an invalid frame".to_owned(),
        }
    }

    /// The error for one message of a batch. The HTTP status is 200, whatever happens to single messages.
    pub(crate) fn refused_line(reason: &str, words: &str) -> Self {
        Self::refusal(hyper::StatusCode::OK, reason, words)
    }

    /// The error of an append whose condition is not met.
    pub(crate) fn wrong_version(version: u64, words: &str) -> Self {
        let words = escape_and_truncate(words);
        Self::WrongVersion { version, words }
    }

    /// The error in an answer whose status is not a success.
    pub(crate) fn refusal(status: hyper::StatusCode, reason: &str, words: &str) -> Self {
        let (words, reason) = (escape_and_truncate(words), escape_and_truncate(reason));
        let is_unavailable = match status {
            // A lack of capacity concerns only this message; the node is available.
            hyper::StatusCode::SERVICE_UNAVAILABLE => reason != NO_ROOM,
            hyper::StatusCode::OK => [STOPPING, HOME_AWAY, "too_few_copies"].contains(&reason.as_str()),
            _ => false,
        };
        match is_unavailable {
            true => Self::Unavailable { reason, words },
            false => Self::Refused {
                status: status.as_u16(),
                reason,
                words,
            },
        }
    }
}

/// Whether a status that does not come from a node means that the node behind a proxy is away. Besides the usual 502 to
/// 504, some proxies answer 404 while they know no server for an address, and content networks have numbers of their
/// own.
pub(crate) fn means_away(status: hyper::StatusCode) -> bool {
    matches!(status.as_u16(), 404 | 502..=504 | 520..=530)
}

/// Escapes control characters, which could act on a terminal, and limits the length.
fn escape_and_truncate(text: &str) -> String {
    let mut words = String::new();
    for (index, character) in text.chars().enumerate() {
        if index == MAX_QUOTED_CHARS {
            words.push('…');
            break;
        }
        match character.is_control() {
            true => words.extend(character.escape_default()),
            false => words.push(character),
        }
    }
    words
}

/// The system's message without its error number.
pub(crate) fn describe_io_error(err: &io::Error) -> String {
    match err.kind() {
        io::ErrorKind::ConnectionRefused => "connection refused".to_owned(),
        io::ErrorKind::NotFound => "there is no such socket or host".to_owned(),
        _ => {
            let text = err.to_string();
            text.split(" (os error").next().unwrap_or(&text).to_owned()
        }
    }
}

/// Describes why a connection broke.
pub(crate) fn describe_loss(err: &hyper::Error) -> String {
    if err.is_incomplete_message() || err.is_closed() || err.is_canceled() {
        return CLOSED.to_owned();
    }
    let mut cause: &dyn Error = err;
    while let Some(next) = cause.source() {
        cause = next;
    }
    match cause.downcast_ref::<io::Error>() {
        Some(cause) => describe_io_error(cause),
        None => cause.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use hyper::StatusCode;

    use super::*;

    #[test]
    fn a_lack_of_capacity_is_a_refusal_and_a_stopping_node_is_unavailable() {
        let refusal = |reason| CallError::refusal(StatusCode::SERVICE_UNAVAILABLE, reason, "words");
        assert!(matches!(refusal("no_room"), CallError::Refused { status: 503, .. }));
        assert!(matches!(refusal("stopping"), CallError::Unavailable { .. }));
        assert!(refusal("stopping").may_heal() && !refusal("no_room").may_heal());
        assert_eq!(refusal("no_room").is_done(), Some(false));
    }

    #[test]
    fn messages_of_a_node_are_escaped_and_truncated() {
        let words = format!("\u{1b}[2J{}", "x".repeat(5000));
        let err = CallError::refusal(StatusCode::BAD_REQUEST, "bad\nreason", &words);
        assert_eq!(err.reason(), Some("bad\\nreason"));
        let text = err.to_string();
        assert!(
            text.starts_with("the node refused: \\u{1b}[2Jxxx") && text.len() < 1100,
            "{text}"
        );
    }
}
