//! The frames from a consumer to the connection of its client, and the commands in the other direction.

use std::sync::Arc;

use bellwether::Envelope;

use crate::jetstream::pull::PullRequest;
use crate::jetstream::source::UnsentJob;
use crate::subject_pattern::SubjectPattern;

/// Commands from the connection that wait. A request that does not fit is refused.
pub(crate) const MAX_COMMANDS: usize = 1024;

/// A frame from a consumer to the connection.
pub(crate) enum Frame {
    Message(Box<Message>),
    /// One of several responses to a request.
    Response(Response),
    /// A header block without a message.
    Status {
        target: Target,
        /// The subject for the client's answer.
        reply: Option<String>,
        text: String,
    },
}

impl Frame {
    /// Size of its headers and payload.
    pub(crate) fn bytes(&self) -> usize {
        match self {
            Self::Message(message) => message.envelope.payload().len(),
            Self::Response(response) => response.headers.len() + response.payload.len(),
            Self::Status { text, .. } => text.len(),
        }
    }
}

/// The response to a request, or to an answer.
pub(crate) struct Response {
    pub(crate) to: String,
    pub(crate) headers: String,
    pub(crate) payload: Vec<u8>,
}

/// A message of a stream.
pub(crate) struct Message {
    pub(crate) target: Target,
    pub(crate) subject: Arc<[u8]>,
    /// Whether the subject names an instance.
    pub(crate) names_instance: bool,
    pub(crate) reply: String,
    pub(crate) envelope: Envelope,
    pub(crate) job: Option<UnsentJob>,
    /// Whether the client answers. Otherwise the message is done when it is sent.
    pub(crate) is_acknowledged: bool,
    /// Whether the client gets the payload. Otherwise a header has its size.
    pub(crate) has_payload: bool,
}

/// The subscription of the client that gets a frame.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Target {
    /// A subscription that matches this subject.
    Subject(Arc<str>),
    /// The one with this number, under its own subject.
    Subscription(u64, Arc<str>),
}

/// Commands from the connection to a consumer.
pub(crate) enum Command {
    Pull(PullRequest),
    /// The consumer is gone.
    Deleted,
    /// The consumer delivers to another connection now.
    Replaced,
    /// The node is about to end the connection.
    Leaving,
    /// The client has read the pushed messages.
    Confirmed,
    /// The client no longer has a subscription to these subjects.
    Unsubscribed(SubjectPattern),
}
