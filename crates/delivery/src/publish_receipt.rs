//! The answer to a publisher.

use bellwether::later::{AcceptedLater, LaterId};
use bellwether::publishing::PeerOutcome;
use bellwether::{Confirm, MessageId, Node, NodeId, Timestamp};
use serde::Serialize;

/// The answer to a publisher. Its JSON is `id`; `duplicate` if an earlier attempt had published the message; and if
/// peers had to confirm, `confirmed`, `required`, `peers` and perhaps `unreached`. For a message that is published later, it has `later` and
/// `due` instead of `id`.
#[derive(Debug, Default, Serialize)]
pub struct PublishReceipt {
    /// The id of the published message.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<MessageId>,
    /// The id by which a message that is published later can be cancelled.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub later: Option<LaterId>,
    /// When that message is due.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub due: Option<Timestamp>,
    /// Whether an earlier attempt had published the message, so that this attempt did nothing.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub duplicate: bool,
    /// Says why a message that looks like an alert, a metric or a health report has no effect, or that nobody
    /// has received it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub warning: Option<&'static str>,
    /// Whether the publisher knows that everything it asked for has happened. False if peers have not confirmed in
    /// time, and with [`Confirm::None`](bellwether::Confirm::None).
    #[serde(skip)]
    pub is_confirmed: bool,
    #[serde(flatten)]
    pub(crate) confirmations: Option<Confirmations>,
}

impl PublishReceipt {
    /// The answer to a message that this node has published now.
    pub fn of(id: MessageId) -> Self {
        Self {
            id: Some(id),
            is_confirmed: true,
            ..Self::default()
        }
    }

    /// The seq of the message, if the answer only says that this node has published it now.
    pub fn only_seq(&self, node: &Node) -> Option<u64> {
        let says_more = self.duplicate || self.warning.is_some() || self.confirmations.is_some();
        let id = self.id.as_ref().filter(|_| !says_more)?;
        (id.epoch == node.epoch() && id.node == *node.id()).then_some(id.seq)
    }

    /// The answer to a message that was published before at another node, which alone knows who has confirmed it.
    pub(crate) fn of_other_node(id: MessageId, confirm: Confirm) -> Self {
        let required = match confirm {
            Confirm::None | Confirm::Local => 0,
            Confirm::All => 1,
            Confirm::Peers(count) => count,
        };
        Self {
            id: Some(id),
            duplicate: true,
            is_confirmed: required == 0 && confirm != Confirm::None,
            confirmations: (required > 0).then(|| Confirmations {
                confirmed: 0,
                required,
                peers: Vec::new(),
                unreached: Vec::new(),
            }),
            ..Self::default()
        }
    }
}

impl From<AcceptedLater> for PublishReceipt {
    fn from(accepted: AcceptedLater) -> Self {
        Self {
            later: Some(accepted.id),
            due: Some(accepted.due),
            duplicate: accepted.is_duplicate,
            ..Self::default()
        }
    }
}

#[derive(Debug, Serialize)]
pub(crate) struct Confirmations {
    /// Number of peers that hold the message.
    pub(crate) confirmed: usize,
    pub(crate) required: usize,
    pub(crate) peers: Vec<PeerOutcome>,
    /// With [`Confirm::All`]: the members that may have subscribers of which this node cannot know.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) unreached: Vec<NodeId>,
}
