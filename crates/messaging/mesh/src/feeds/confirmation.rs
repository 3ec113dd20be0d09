//! Confirmations: waits until chosen peers have received a message.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bellwether_message::{Instance, NodeId, Source, SubscriptionScope};
use bellwether_protocol::member::living;
use bellwether_protocol::replay::plan::Fate;
use serde::Serialize;
use tokio::time::{Instant, timeout_at};

use crate::shared::{Mesh, Shared};

/// Longest time between two checks of the outcomes. No acknowledgement arrives for a message that a peer did not want
/// any more when its turn came.
const CHECK_EVERY: Duration = Duration::from_millis(200);

/// Outcome of a message at one peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// The peer's broker has received it, or does not want it any more. A peer that keeps a copy has it on its disk.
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

    /// The members of this zone that may have a subscriber for a topic, sorted by node id: those that want it, that wanted it when
    /// their link was lost, or whose interest is unknown. Members that have stopped cleanly or are forgotten have none.
    pub fn possible_receivers(&self, instance: Instance, topic: &str) -> Vec<Source> {
        let (zone, links) = (self.in_scope(SubscriptionScope::Zone), &self.shared.links);
        let absent = zone.absentees([]).into_iter().filter(|it| it.fate == Fate::Unreached);
        let linked = links.sessions().into_iter().map(|session| session.peer.clone());
        let mut epochs = BTreeMap::from_iter(living(zone.members()));
        epochs.extend((absent.map(|it| it.source).chain(linked)).map(|source| (source.node, source.epoch)));
        epochs.remove(&self.shared.own.node);
        let all = epochs.into_iter().map(|(node, epoch)| Source { node, epoch });
        Vec::from_iter(all.filter(|peer| links.wants(peer, instance, topic) != Some(false)))
    }

    /// The members of this zone to which this node has no link, sorted. It cannot know their new subscribers. Those that have
    /// stopped count, too: they may have been started behind a cut.
    pub fn out_of_reach(&self) -> Vec<NodeId> {
        let zone = self.in_scope(SubscriptionScope::Zone);
        let mut nodes = BTreeSet::from_iter(zone.absent_members());
        nodes.extend(zone.members().into_iter().filter(|it| !it.outbound).map(|it| it.node));
        nodes.into_iter().collect()
    }

    /// Like [`await_outcomes`](Self::await_outcomes) for all [possible receivers](Self::possible_receivers), but does not wait
    /// for those that are down. A node that is in the middle of its join first waits for that.
    pub async fn await_all(
        &self,
        instance: Instance,
        topic: &str,
        seq: u64,
        deadline: Instant,
    ) -> Vec<(NodeId, Outcome)> {
        if !self.has_joined() && !self.shared.links.sessions().is_empty() {
            let _ = timeout_at(deadline, self.joined()).await;
        }
        let is_unreached = |peer: &Source| {
            self.shared.links.to_node(&peer.node).is_none() && self.possible_receivers(instance, topic).contains(peer)
        };
        let outcome = |peer: &Source| match current_outcome(&self.shared, instance, seq, peer) {
            Some(Outcome::Confirmed) => Some(Outcome::Confirmed),
            _ if self.is_away(&peer.node) => Some(Outcome::TimedOut),
            // Its epoch counts as over after a long absence, but it may only be cut off.
            Some(Outcome::Lost) if is_unreached(peer) => Some(Outcome::TimedOut),
            None if self.shared.links.wants(peer, instance, topic) == Some(false) => Some(Outcome::Confirmed),
            other => other,
        };
        let peers = self.possible_receivers(instance, topic);
        let outcomes = self.await_confirmations(peers, usize::MAX, deadline, outcome).await;
        Vec::from_iter(outcomes.into_iter().map(|(peer, outcome)| (peer.node, outcome)))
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
    if shared.members.roster().is_epoch_over(peer) {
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
