//! Interest: the patterns of the peers at this node, and their confirmations of its own patterns.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bellwether_broker::Position;
use bellwether_message::{Instance, NodeId, Pattern, Source};
use bellwether_protocol::member::{Member, MemberState};
use bellwether_protocol::replay::plan::Availability;
use tokio::sync::watch;

use crate::shared::Mesh;
use crate::zones::in_other_zone;

/// Interval at which it is checked whether feeds have come as far as a subscription that has left needs.
const ARRIVAL_POLL: Duration = Duration::from_millis(2);

impl Mesh {
    /// What arrives from another node on these patterns.
    pub(crate) fn availability(&self, node: &NodeId, instance: Instance, patterns: &[Pattern]) -> Availability {
        let is_it = |member: &&Member| member.node == *node;
        // The members must not stay borrowed while a link is asked.
        let member = self.shared.members.all().iter().find(is_it).cloned();
        let Some(member) = member.filter(|_| self.sees(node)) else {
            return Availability::Unknown;
        };
        let upstream = self.shared.sources.of(node);
        let is_linked = |source: &Source| {
            let session = self.shared.links.to_node(node);
            let other = in_other_zone(&self.shared, node);
            session.is_some_and(|session| session.peer == *source) || (other.is_some() && member.outbound)
        };
        match upstream.filter(|_| member.inbound && member.state != MemberState::Down) {
            Some(upstream) if self.shared.broker.is_confirmed(upstream.slot, instance, patterns) => {
                Availability::Arriving {
                    is_linked: is_linked(&upstream.source),
                }
            }
            _ => Availability::Away,
        }
    }

    /// Notified when a node has confirmed patterns, or has gone.
    pub(crate) fn watch_confirmations(&self) -> watch::Receiver<()> {
        self.shared.confirmations.subscribe()
    }

    /// Patterns of an instance that peers want, as announced on their links, sorted by node id.
    pub fn interest(&self, instance: Instance) -> Vec<(NodeId, Vec<Pattern>)> {
        let mut wanted: Vec<(NodeId, Vec<Pattern>)> = Vec::new();
        for session in self.shared.links.sessions() {
            let mut patterns = session.interest(instance);
            if !patterns.is_empty() {
                patterns.sort_unstable();
                wanted.push((session.peer.node.clone(), patterns));
            }
        }
        wanted.sort_unstable();
        wanted
    }

    /// The patterns that the peers want from this node. A pattern counts for each peer that has it.
    #[doc(hidden)]
    pub fn patterns_of_peers(&self) -> usize {
        let sessions = self.shared.links.sessions();
        sessions.iter().map(|session| session.pattern_count()).sum()
    }

    /// Whether a peer wants every message on a topic, as far as known. Queue groups do not count.
    pub fn has_interested_peer(&self, instance: Instance, topic: &str) -> bool {
        let sessions = self.shared.links.sessions();
        sessions.iter().any(|session| session.wants_topic(instance, topic))
    }

    /// Whether a peer that is not down wants a topic by a pattern that `is_meant` accepts. Queue groups do not count.
    pub fn has_pattern_for(&self, instance: Instance, topic: &str, is_meant: &dyn Fn(&Pattern) -> bool) -> bool {
        self.shared.links.sessions().iter().any(|session| {
            let feed = session.feed(instance);
            feed.is_some_and(|feed| feed.lock().has_pattern_for(topic, is_meant)) && !self.is_away(&session.peer.node)
        })
    }

    /// Whether a peer that is not down wants every message on a topic, or the interest of a live member is not known yet. Queue groups
    /// do not count; ask the broker about them.
    pub fn may_want(&self, instance: Instance, topic: &str) -> bool {
        self.is_known_to_want(instance, topic) || !self.knows_all_patterns()
    }

    /// Whether a peer that is not down wants every message on a topic. Queue groups do not count.
    pub fn is_known_to_want(&self, instance: Instance, topic: &str) -> bool {
        let sessions = self.shared.links.sessions();
        let mut wanting = sessions.iter().filter(|session| session.wants_topic(instance, topic));
        wanting.any(|session| !self.is_away(&session.peer.node))
    }

    /// Whether the interest of each live member has arrived. What other zones want is part of the interest of the members that pass it on.
    pub fn knows_all_patterns(&self) -> bool {
        let sessions = self.shared.links.sessions();
        let is_living = |member: &Member| !matches!(member.state, MemberState::Own | MemberState::Down);
        let is_known = |node: &NodeId| {
            let mut theirs = sessions.iter().filter(|session| session.peer.node == *node);
            theirs.any(|session| session.is_interest_known())
        };
        self.shared.members.names_where(is_living).iter().all(is_known)
    }

    /// Known nodes that have not confirmed to send everything that matches the patterns. Nodes that are down are left
    /// out.
    pub fn unconfirmed(&self, instance: Instance, patterns: &[Pattern]) -> Vec<NodeId> {
        self.each_unconfirmed(instance, patterns).collect()
    }

    fn each_unconfirmed(&self, instance: Instance, patterns: &[Pattern]) -> impl Iterator<Item = NodeId> {
        let confirmed = move |node: &NodeId| {
            let upstream = self.shared.sources.of(node);
            upstream.is_some_and(|upstream| self.shared.broker.is_confirmed(upstream.slot, instance, patterns))
        };
        self.other_live_members()
            .into_iter()
            .filter(move |node| !confirmed(node))
    }

    /// Whether every node of this zone that is alive has confirmed to send everything that this node's subscriptions of the instance
    /// match.
    pub fn is_interest_confirmed(&self, instance: Instance) -> bool {
        let alive = self.alive_members();
        alive.iter().all(|node| self.has_confirmed_all(node, instance))
    }

    /// For each member of this zone that is alive, the number of instances for which it has not confirmed yet to send everything
    /// that is wanted here.
    pub fn unconfirmed_instances(&self) -> Vec<(NodeId, usize)> {
        let unconfirmed = |node: NodeId| {
            let instances = Instance::ALL.into_iter();
            let count = instances
                .filter(|instance| !self.has_confirmed_all(&node, *instance))
                .count();
            (node, count)
        };
        self.alive_members().into_iter().map(unconfirmed).collect()
    }

    fn alive_members(&self) -> Vec<NodeId> {
        self.shared
            .members
            .names_where(|member| member.state == MemberState::Alive)
    }

    fn has_confirmed_all(&self, node: &NodeId, instance: Instance) -> bool {
        let slot = self.shared.sources.of(node).map(|upstream| upstream.slot);
        self.shared.broker.has_confirmed_all(slot, instance)
    }

    /// Waits until every known node has confirmed to send everything that matches these patterns, which must belong to
    /// an existing subscription. Cancel safe. The future borrows nothing.
    pub fn confirmed(&self, instance: Instance, patterns: &[Pattern]) -> impl Future<Output = ()> + Send + use<> {
        let (this, patterns) = (self.clone(), patterns.to_vec());
        async move {
            let mut confirmations = this.shared.confirmations.subscribe();
            let mut members = this.watch_members();
            while this.each_unconfirmed(instance, &patterns).next().is_some() {
                tokio::select! {
                    _ = confirmations.changed() => {}
                    _ = members.changed() => {}
                }
            }
        }
    }

    /// Waits until no known node chooses this node any more for queue groups that it has left before, and everything
    /// for which they chose it has arrived. Cancel safe. The future borrows nothing.
    pub fn left_queue_groups(&self, instance: Instance) -> impl Future<Output = ()> + Send + use<> {
        /// Makes each pattern unique, so that every node has to confirm it.
        static COUNT: AtomicU64 = AtomicU64::new(0);
        // Nodes learn of changes of the interest in order: one that confirms this pattern, on whose topic nothing is
        // published, knows of all earlier changes. The subscription begins before the future is polled, so that several
        // of them take no longer than one.
        let pattern = Pattern::new(&format!("$bw:left:{}", COUNT.fetch_add(1, Ordering::Relaxed)));
        let last = pattern
            .ok()
            .and_then(|last| self.shared.broker.subscribe(instance, [last]).ok());
        let this = self.clone();
        async move {
            let Some(last) = last else { return };
            this.confirmed(instance, last.patterns()).await;
            while !this.has_arrived(instance, &last.positions()) {
                tokio::time::sleep(ARRIVAL_POLL).await;
            }
        }
    }

    /// Whether everything before these positions has arrived from the nodes that are alive.
    fn has_arrived(&self, instance: Instance, positions: &[Position]) -> bool {
        let alive = self.other_live_members();
        let sources = self.shared.sources.all();
        let mut sources = sources.iter().filter(|upstream| alive.contains(&upstream.source.node));
        sources.all(|upstream| {
            let position = positions.iter().find(|position| position.source == upstream.source);
            let live_from = position.and_then(|position| position.live_from).unwrap_or(0);
            upstream.feed(instance).seen() + 1 >= live_from
        })
    }
}
