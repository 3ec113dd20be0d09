//! Confirmations: waits until chosen peers have received a message.

use std::time::Duration;

use bellwether_message::{Instance, NodeId, Source};
use serde::Serialize;
use tokio::time::Instant;

use crate::mesh::Mesh;
use crate::shared::Shared;

/// Longest time between two checks of the outcomes. No acknowledgement arrives for a message that a peer did not want
/// any more when its turn came.
const CHECK_EVERY: Duration = Duration::from_millis(200);

/// Outcome of a message at one peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// The peer's broker has received it, or does not want it any more. In an instance with copies: it is on the peer's
    /// disk.
    Confirmed,
    /// The peer has not confirmed it in time. It may still receive it.
    TimedOut,
    /// The peer has stopped, restarted or gone, or the backlog lost the message before it could be sent.
    Lost,
}

impl Mesh {
    /// Peers that want a topic, as announced on their links, sorted by node id. A peer whose link is down is not
    /// included.
    pub fn interested_peers(&self, instance: Instance, topic: &str) -> Vec<Source> {
        let sessions = self.shared.links.sessions().into_iter();
        let mut peers: Vec<Source> = sessions
            .filter(|session| session.wants_topic(instance, topic))
            .map(|session| session.peer.clone())
            .collect();
        peers.sort_unstable_by(|a, b| a.node.cmp(&b.node));
        peers
    }

    /// Waits until `required` of the peers have received the message `seq` of this node's feed, or no more of them
    /// will, or the `deadline` has passed. A peer whose link is lost is waited for, because it may resume. Returns the
    /// outcome at each peer. Cancel safe.
    pub async fn await_outcomes(
        &self,
        instance: Instance,
        seq: u64,
        peers: Vec<Source>,
        required: usize,
        deadline: Instant,
    ) -> Vec<(NodeId, Outcome)> {
        let outcome = |peer: &Source| current_outcome(&self.shared, instance, seq, peer);
        let outcomes = self.await_confirmations(peers, required, deadline, outcome).await;
        outcomes
            .into_iter()
            .map(|(peer, outcome)| (peer.node, outcome))
            .collect()
    }

    /// Waits until `required` of the holders have the message `seq` of this node's feed on disk, or all if there are
    /// fewer, or the `deadline` has passed. Returns the outcome at each; it stays confirmed if a holder then goes away.
    /// Cancel safe.
    pub async fn await_copies(
        &self,
        instance: Instance,
        seq: u64,
        holders: Vec<NodeId>,
        required: usize,
        deadline: Instant,
    ) -> Vec<(NodeId, Outcome)> {
        let outcome = |holder: &NodeId| {
            let copies = self.shared.copies.as_ref()?;
            let outcome = copies.outcome((instance, seq), self.shared.own.epoch, holder);
            outcome.or_else(|| self.is_away(holder).then_some(Outcome::Lost))
        };
        self.await_confirmations(holders, required, deadline, outcome).await
    }

    /// Asks for the outcome at each peer until it is known.
    async fn await_confirmations<P>(
        &self,
        peers: Vec<P>,
        required: usize,
        deadline: Instant,
        current_outcome: impl Fn(&P) -> Option<Outcome>,
    ) -> Vec<(P, Outcome)> {
        let mut acknowledged = self.shared.links.acknowledgements.subscribe();
        let mut members = self.watch_members();
        let mut outcomes: Vec<(P, Option<Outcome>)> = peers.into_iter().map(|peer| (peer, None)).collect();
        loop {
            for (peer, outcome) in outcomes.iter_mut().filter(|(_, outcome)| outcome.is_none()) {
                *outcome = current_outcome(peer);
            }
            let confirmed = outcomes
                .iter()
                .filter(|(_, outcome)| *outcome == Some(Outcome::Confirmed))
                .count();
            let now = Instant::now();
            if confirmed >= required || outcomes.iter().all(|(_, outcome)| outcome.is_some()) || now >= deadline {
                break;
            }
            tokio::select! {
                _ = acknowledged.changed() => {}
                _ = members.changed() => {}
                () = tokio::time::sleep_until(deadline.min(now + CHECK_EVERY)) => {}
            }
        }
        outcomes
            .into_iter()
            .map(|(peer, outcome)| (peer, outcome.unwrap_or(Outcome::TimedOut)))
            .collect()
    }
}

/// Returns the outcome at a peer; `None` while it is open.
fn current_outcome(shared: &Shared, instance: Instance, seq: u64, peer: &Source) -> Option<Outcome> {
    if shared.roster.lock().is_epoch_over(peer) {
        return Some(Outcome::Lost);
    }
    let session = shared.links.to_node(&peer.node)?;
    let feed = session.feed(instance).filter(|_| session.peer == *peer)?;
    match feed.is_received(seq) {
        Some(true) => Some(Outcome::Confirmed),
        Some(false) => {
            session.await_acks(shared.started.elapsed());
            None
        }
        None => Some(Outcome::Lost),
    }
}
