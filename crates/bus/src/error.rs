//! The one error of a bus.

use std::time::Duration;

use bellwether_message::{DraftError, NodeId, TopicError};
use bellwether_text::{excerpt, with_causes};

use crate::{Gap, Message};

/// Its text is part of the text of the [`Error`], so it is not also its `source`. Downcast it for details.
type Cause = Box<dyn std::error::Error + Send + Sync>;

/// Why a call has failed, or what a subscription has in place of a message.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The call had no effect: its input is invalid, or the node is away or has refused it. As an item, it is the last.
    #[error("{}", with_causes(&**.0))]
    Failed(Cause),
    /// The message may or may not arrive. Publishing it again may deliver it twice.
    #[error("the outcome is unknown: {}", with_causes(&**.0))]
    Uncertain(Cause),
    /// No program subscribes to the topic of the request, which was not published.
    #[error("no responders: no program subscribes to this topic")]
    NoResponders,
    /// No reply came in time. The request may have been received.
    #[error("no reply within {waited:?}")]
    TimedOut {
        /// The time limit.
        waited: Duration,
    },
    /// The responder has received the request, and [says that it has failed](Message::reply_failed).
    #[error("the responder at {node} has failed: {}", excerpt(reason))]
    ResponderFailed {
        /// The node of the responder.
        node: NodeId,
        /// The responder's own words.
        reason: String,
    },
    /// Messages of a [`Sender`](crate::Sender) have failed since its last error. Its other messages go on, also that of the call
    /// which has returned this.
    #[error("earlier messages have failed ({refused} refused, {uncertain} uncertain); the first: {first}")]
    NotSent {
        /// The number of those that are certainly not published.
        refused: u64,
        /// The number of those that may or may not be published.
        uncertain: u64,
        /// Why the first of them has failed.
        first: Box<Self>,
    },
    /// Messages that the subscription will not get.
    #[error("{}{} messages of {} are missing: {}", if .0.exact { "" } else { "up to " }, .0.count, .0.node, .0.cause)]
    Gap(Gap),
    /// A run of this node has ended, usually by a crash, and it is unknown whether its last messages have arrived.
    #[error("a run of {0} has ended, and its last messages may be missing")]
    TailUnknown(NodeId),
    /// The subscription was interrupted and could not resume, so the messages in between may be missing.
    #[error("the subscription could not resume, so messages may be missing")]
    NotResumed,
    /// Only [on request](crate::Bus::with_absences): silence does not mean that nothing happens. What is published meanwhile follows
    /// later, or is reported as lost.
    #[error("{}", away(nodes, *is_cut_off))]
    Away {
        /// Up to 64 of the nodes from which nothing arrives.
        nodes: Vec<NodeId>,
        /// Whether the program's own node is away, or reaches no other.
        is_cut_off: bool,
    },
    /// After [`Away`](Self::Away): the messages of all nodes arrive again.
    #[error("all nodes are back")]
    AllBack,
    /// The [lock](crate::Bus::with_lock) could not be renewed, so its work was dropped.
    #[error("the lock is lost: {why}")]
    LockLost {
        /// The cause, in words.
        why: String,
    },
    /// The payload of a message or a reply does not fit the type.
    #[error("cannot parse the payload of {} on {}: {cause}", message.id, message.topic)]
    Unparsed {
        /// The message with its bytes. A responder can still reply to it.
        message: Box<Message<Vec<u8>>>,
        /// The error of the parser.
        cause: Cause,
    },
}

impl Error {
    /// Whether the message of a failed publish, request or reply may be published all the same.
    ///
    /// ```no_run
    /// # use bellwether_bus::*;
    /// # async fn run(bus: Bus) {
    /// match bus.publish("orders:new", &7).await {
    ///     Err(err) if !err.may_be_published() => println!("it is safe to try again: {err}"),
    ///     outcome => println!("{outcome:?}"),
    /// }
    /// # }
    /// ```
    pub fn may_be_published(&self) -> bool {
        matches!(
            self,
            Self::Uncertain(_)
                | Self::TimedOut { .. }
                | Self::ResponderFailed { .. }
                | Self::Unparsed { .. }
                | Self::NotSent { .. }
        )
    }

    #[doc(hidden)]
    pub fn failed(cause: impl Into<Cause>) -> Self {
        Self::Failed(cause.into())
    }

    pub(crate) fn not_json(err: serde_json::Error) -> Self {
        let words = err.to_string().into();
        DraftError::NotJson { words }.into()
    }

    pub(crate) fn invalid(what: &str, text: &str, err: TopicError) -> Self {
        Self::failed(format!("`{}` is not a valid {what}: {err}", excerpt(text)))
    }
}

fn away(nodes: &[NodeId], is_cut_off: bool) -> String {
    let names = Vec::from_iter(nodes.iter().map(NodeId::as_str)).join(", ");
    match is_cut_off {
        true if nodes.is_empty() => "the program's node is away".to_owned(),
        true => format!("the program's node reaches no other; nothing arrives from {names}"),
        false => format!("nothing arrives from {names}"),
    }
}

impl From<DraftError> for Error {
    fn from(err: DraftError) -> Self {
        Self::failed(err)
    }
}
