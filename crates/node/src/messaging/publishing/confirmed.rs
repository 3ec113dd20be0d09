//! Publishing with confirmation by other nodes.

use std::collections::BTreeMap;
use std::time::Duration;

use bellwether_broker::{NotStored, PublishError};
use bellwether_catalogue::spelling::canonical_topic;
use bellwether_message::{Confirm, Draft, Instance, MessageId};
use serde::Serialize;
use tokio::time::Instant;

use super::{Attempt, Outcome, PublishedOnce};
use crate::internals::Internals;
use crate::node::Node;

/// The result of [`Node::publish_confirmed`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Confirmed {
    /// The id of the published message.
    pub id: MessageId,
    /// Number of peers that had to confirm.
    pub required: usize,
    /// The outcome at each interested peer, by node id.
    pub peers: Vec<PeerOutcome>,
}

impl Confirmed {
    /// Number of peers that hold the message.
    pub fn confirmed(&self) -> usize {
        let holds = |peer: &&PeerOutcome| peer.outcome == Outcome::Confirmed;
        self.peers.iter().filter(holds).count()
    }

    /// Whether at least [`required`](Self::required) peers hold the message.
    pub fn is_confirmed(&self) -> bool {
        self.confirmed() >= self.required
    }
}

/// The outcome of one message at one peer.
pub type PeerOutcome = bellwether_message::views::PeerOutcome<Outcome>;

/// # Publish with confirmations
impl Node {
    /// Publishes a message and waits until it is [stored](Self::stored), and until the number of peers given by
    /// `confirm` hold it, no further peer can, or the time is over. Returns the outcome at each peer.
    ///
    /// A peer holds a message once its broker has it: the peer's subscriptions then receive it, or a gap if they read
    /// too slowly. In an instance with [copies](crate::config::InstanceSettings::copies), a number of peers counts only the
    /// nodes that keep them, once the message is on their disk. [`Confirm::All`] needs these nodes, and those with subscribers.
    /// Dropping the future ends the wait but does not revoke the message.
    ///
    /// # Errors
    /// [`PublishConfirmedError`]; nothing was published, except with [`NotStored`](PublishConfirmedError::NotStored).
    pub async fn publish_confirmed(
        &self,
        instance: Instance,
        draft: &Draft,
        confirm: Confirm,
        within: Duration,
    ) -> Result<Confirmed, PublishConfirmedError> {
        let publishing =
            self.internals()
                .publish_once_confirmed(instance, draft, Attempt::default(), (confirm, within), &|_| {});
        Ok(publishing.await?.0)
    }
}

impl Internals<'_> {
    /// Publishes a message [once](Node::publish_once), and waits like [`publish_confirmed`](Node::publish_confirmed).
    /// Calls `on_published` for a new message before it waits. Also returns whether the message was published before.
    ///
    /// # Errors
    /// [`PublishConfirmedError`]; nothing was published now, except with
    /// [`NotStored`](PublishConfirmedError::NotStored).
    pub async fn publish_once_confirmed(
        self,
        instance: Instance,
        draft: &Draft,
        attempt: Attempt<'_>,
        (confirm, within): (Confirm, Duration),
        on_published: &(dyn Fn(&MessageId) + Sync),
    ) -> Result<(Confirmed, bool), PublishConfirmedError> {
        let deadline = Instant::now() + within;
        let mesh = self.node.mesh();
        let holders = mesh.and_then(|mesh| mesh.copy_holders(instance));
        let topic = canonical_topic(instance, &draft.topic);
        let peers = match (mesh, &holders, confirm) {
            (Some(mesh), None, Confirm::Peers(_)) => mesh.interested_peers(instance, topic.as_str()),
            _ => Vec::new(),
        };
        let available = holders.as_ref().map_or(peers.len(), Vec::len);
        let mut required = match confirm {
            Confirm::All if holders.is_some() => self.node.broker().settings(instance).copies,
            Confirm::Peers(count) => count,
            Confirm::None | Confirm::Local | Confirm::All => 0,
        };
        if required > available && self.published_before(instance, draft, attempt)?.is_none() {
            return Err(match holders {
                Some(_) => PublishConfirmedError::TooFewCopies {
                    asked: required,
                    holders: available,
                },
                None => PublishConfirmedError::TooFew {
                    asked: required,
                    interested: available,
                },
            });
        }
        let PublishedOnce { id, is_duplicate } = self.node.publish_once(instance, draft, attempt)?;
        if !is_duplicate {
            on_published(&id);
        }
        if confirm != Confirm::None {
            self.node.stored(&id).await?;
        }
        // Messages of an earlier epoch are not confirmed any more.
        let is_present = id.epoch == self.node.epoch();
        let mut outcomes = match (mesh, holders) {
            _ if required == 0 => Vec::new(),
            (Some(mesh), Some(holders)) if is_present => {
                mesh.await_copies(instance, id.seq, holders, required, deadline).await
            }
            (Some(mesh), None) if is_present => mesh.await_outcomes(instance, id.seq, peers, required, deadline).await,
            (_, holders) => {
                let nodes = holders.unwrap_or_else(|| peers.into_iter().map(|peer| peer.node).collect());
                nodes.into_iter().map(|node| (node, Outcome::Lost)).collect()
            }
        };
        if let Some(mesh) = mesh.filter(|_| confirm == Confirm::All) {
            let mut all = BTreeMap::from_iter(if is_present {
                mesh.await_all(instance, topic.as_str(), id.seq, deadline).await
            } else {
                let peers = mesh.possible_receivers(instance, topic.as_str()).into_iter();
                peers.map(|peer| (peer.node, Outcome::Lost)).collect()
            });
            let lacking_holders = required.saturating_sub(outcomes.len());
            // A holder with subscribers has to confirm both.
            for (holder, on_disk) in outcomes {
                let outcome = all.entry(holder).or_insert(on_disk);
                if on_disk != Outcome::Confirmed {
                    *outcome = on_disk;
                }
            }
            // Until the join, there may be a member that this node does not know.
            required = all.len() + lacking_holders + usize::from(!mesh.has_joined());
            outcomes = all.into_iter().collect();
        }
        let peers = outcomes
            .into_iter()
            .map(|(node, outcome)| PeerOutcome { node, outcome })
            .collect();
        Ok((Confirmed { id, required, peers }, is_duplicate))
    }
}

/// Why [`Node::publish_confirmed`] failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PublishConfirmedError {
    /// Fewer peers are interested in the topic than have to confirm.
    #[error("{asked} peers are to confirm, but {interested} want messages on this topic now")]
    TooFew {
        /// Number of peers that had to confirm.
        asked: usize,
        /// Number of peers interested in the topic.
        interested: usize,
    },
    /// Fewer nodes can keep a copy than have to confirm.
    #[error("{asked} other nodes are to have the message on disk, but {holders} can keep copies now")]
    TooFewCopies {
        /// Number of nodes that had to confirm.
        asked: usize,
        /// Number of nodes that can.
        holders: usize,
    },
    /// The message is published, but not on disk.
    #[error(transparent)]
    NotStored(#[from] NotStored),
    /// The broker refused the message.
    #[error(transparent)]
    Publish(#[from] PublishError),
}
