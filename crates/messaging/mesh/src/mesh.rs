//! A node's part of the mesh: combines identity, gossip, links and the roster.

mod drain;
pub(crate) mod keys;
#[cfg(test)]
mod later_version;
mod start;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bellwether_broker::{MemoryPool, Scope};
use bellwether_message::{Epoch, Instance, NodeId, Pattern, Place, Source, SubscriptionScope};
use bellwether_protocol::control;
use bellwether_protocol::copies::holders;
use bellwether_protocol::feature::{Feature, Features};
use bellwether_protocol::member::{Member, MemberState};
use bellwether_protocol::replay::{AppendedQuery, Query, ReplayRequest, ReplayStart};
use bellwether_protocol::upstream::PastEpoch;
use tokio::time::Interval;

pub use self::start::{MeshError, MeshSettings};
use crate::feeds::copies;
use crate::feeds::replay::{Replay, Replays};
use crate::linking::metrics::{GossipFigures, LinkFigures};
use crate::linking::session::Session;
use crate::network::unauthenticated::UnauthenticatedPeers;
use crate::shared::Shared;
use crate::zones::ZONES_WITHIN;

/// A node's part of the mesh. Cheap to clone.
#[derive(Clone)]
pub struct Mesh {
    pub(crate) shared: Arc<Shared>,
    /// Whether this handle sees only the nodes of this node's zone.
    pub(crate) is_limited_to_zone: bool,
    /// Set if it replays for an application's user: what that user's replays hold.
    pub(crate) memory_of_user: Option<Arc<MemoryPool>>,
}

impl std::fmt::Debug for Mesh {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Mesh")
            .field("own", &self.shared.own)
            .field("advertise", &self.address())
            .finish()
    }
}

impl Mesh {
    /// Returns the mesh as subscriptions with a scope see it: its members, confirmations and replays.
    #[must_use]
    pub fn in_scope(&self, scope: SubscriptionScope) -> Self {
        Self {
            is_limited_to_zone: scope == SubscriptionScope::Zone && self.shared.zone.is_some(),
            ..self.clone()
        }
    }

    /// Whether a member is in the scope of this handle. One whose link has not arrived yet may be.
    pub(crate) fn sees(&self, node: &NodeId) -> bool {
        let is_in_zone = || {
            let upstream = self.shared.sources.of(node);
            upstream.is_none_or(|upstream| upstream.scope == Scope::Zone) && self.shared.in_other_zone(node).is_none()
        };
        !self.is_limited_to_zone || is_in_zone()
    }

    /// The membership view, this node and all zones included, sorted by node id.
    pub fn members(&self) -> Vec<Member> {
        let mut members = self.shared.members.all().clone();
        members.retain(|member| self.sees(&member.node));
        members
    }

    /// The living members, this node included, in an order that depends on `name` and is the same at all nodes.
    pub fn ranked_for(&self, name: &str) -> Vec<NodeId> {
        let members = self.living();
        let members = members.iter().map(|(node, _)| node);
        holders(&NodeId::from_host_name(name), members, usize::MAX)
    }

    /// Like [`ranked_for`](Self::ranked_for), without the members of other zones.
    pub fn ranked_in_zone(&self, name: &str) -> Vec<NodeId> {
        let mut ranked = self.ranked_for(name);
        ranked.retain(|node| self.shared.in_other_zone(node).is_none());
        ranked
    }

    /// Current epochs of other nodes whose feeds arrive here, sorted by node id. Some of them may be down.
    pub(crate) fn sources(&self) -> Vec<Arc<Source>> {
        let all = self.shared.sources.all();
        all.iter().map(|upstream| upstream.source.clone()).collect()
    }

    /// Epochs of other nodes that are over, the last one of each node, with how far their feeds came. Sorted by node
    /// id.
    pub(crate) fn past_epochs(&self) -> Vec<PastEpoch> {
        let mut past = self.shared.sources.past_epochs();
        past.retain(|past| !self.is_limited_to_zone || past.scope == Scope::Zone);
        past
    }

    /// Requests the first feed of an instance that a source has of epoch `from` or later: all messages that match any
    /// of the patterns and the query, from `start` on. A feed of the present epoch is read up to the seq `through`, or to the newest
    /// message at present.
    pub(crate) fn replay(
        &self,
        source: &Arc<Source>,
        instance: Instance,
        (patterns, query): (&[Pattern], Option<&Query>),
        (from, start): (Epoch, ReplayStart),
        through: u64,
        replays: Replays,
    ) -> Replay {
        let mut request = ReplayRequest {
            instance: instance.index() as u8,
            epoch: from.0,
            patterns: patterns.iter().map(Pattern::to_string).collect(),
            start,
            through,
            query: AppendedQuery(query.cloned().map(Box::new)),
        };
        let encoded = match replays.for_history(source, &request) {
            Some(request) => control::encode(&request),
            None => control::encode(&request),
        };
        if encoded.is_none() {
            // More patterns than fit into a frame: request every message, and leave the selection to the caller.
            request.patterns = vec!["*".to_owned()];
            if let Some(query) = &mut request.query.0 {
                // The source must not count, but still send all in one round.
                (query.last, query.until) = (None, query.until.or(query.last.map(|_| i64::MAX)));
            }
            if matches!(start, ReplayStart::Last(_)) {
                request.start = ReplayStart::Seq(1);
            }
        }
        Replay::start(self, source, request, replays)
    }

    /// Whether this node is closing its links.
    #[doc(hidden)]
    pub fn is_leaving(&self) -> bool {
        self.shared.is_leaving.load(Ordering::Relaxed)
    }

    /// Time since the mesh was started. [`has_capacity`](Self::has_capacity) and the broker use this clock.
    pub fn uptime(&self) -> Duration {
        self.shared.started.elapsed()
    }

    /// Returns an interval for work that need not be exact. It ticks when the node wakes up anyway, for the first time
    /// at once. Missed ticks are skipped.
    pub fn interval(&self, period: Duration) -> Interval {
        self.shared.wakeups.interval(period)
    }

    /// The other nodes that are to keep a copy of this node's feed in an instance; `None` if it has no copies.
    pub fn copy_holders(&self, instance: Instance) -> Option<Vec<NodeId>> {
        copies::holders_of_own(&self.shared, instance)
    }

    /// Whether a replay of this node's own feeds would miss messages that its disk lacks, and that are on their way back
    /// from copies. For an earlier epoch, waits after the start of the node until that is known.
    pub(crate) async fn lacks(&self, instance: Instance, start: (Epoch, ReplayStart)) -> bool {
        self.shared.lacks(instance, start).await.is_some()
    }

    /// The copies of feeds that this node has to pass on before it retires, each with the writer and the size in bytes. A
    /// copy is left out if its writer runs, and no other member could keep it.
    pub fn copies_to_pass_on(&self) -> Vec<(Instance, NodeId, u64)> {
        let copies = self.shared.copies.as_ref();
        let mut kept = copies.map(copies::Copies::kept_for_others).unwrap_or_default();
        let running = self.other_live_members();
        kept.retain(|(_, writer, _)| !running.contains(writer) || copies::has_other_holder(&self.shared, writer));
        kept
    }

    /// Bytes of earlier messages that this node has sent to fill copies of feeds, since its start.
    pub fn copied_to_others(&self) -> u64 {
        let copies = self.shared.copies.as_ref();
        copies.map_or(0, |copies| copies.history_bytes.load(Ordering::Relaxed))
    }

    /// Whether this node takes part in copies.
    pub fn has_copies(&self) -> bool {
        self.shared.copies.is_some()
    }

    /// Waits until messages of this node are back from copies that its disk has lacked, or on their way. Returns the
    /// place from which they are missing, for each instance. For one task only; never returns without copies.
    pub async fn returned(&self) -> BTreeMap<Instance, Place> {
        match &self.shared.copies {
            Some(copies) => copies.returned().await,
            None => std::future::pending().await,
        }
    }

    /// Nodes that were refused in the last minutes because another node with their name is running, each with the
    /// address that it advertised.
    pub fn duplicates(&self) -> Vec<(NodeId, SocketAddr)> {
        self.shared.duplicates.lock().recent(self.uptime())
    }

    /// Has this node also refuse the [duplicates](Self::duplicates) that other nodes report. `reported` is called whenever a
    /// new node asks to join, and must not keep the mesh alive. Only the first call of this method counts.
    pub fn refuse_duplicates_in(&self, reported: impl Fn() -> Vec<(NodeId, SocketAddr)> + Send + Sync + 'static) {
        self.shared.reported_duplicates.get_or_init(|| Box::new(reported));
    }

    /// How long subscribers and publishers wait for the first join, before they go on without it.
    pub fn join_timeout(&self) -> Duration {
        Duration::from_secs(5) + self.zone().map_or(Duration::ZERO, |_| ZONES_WITHIN)
    }

    /// Address at which others dial this node.
    pub fn address(&self) -> SocketAddr {
        self.shared.advertised.address()
    }

    /// The other members of all zones, except those that are down.
    pub(crate) fn other_live_members(&self) -> Vec<NodeId> {
        let mut living: Vec<NodeId> = {
            let members = self.shared.members.all();
            let living = members
                .iter()
                .filter(|member| !matches!(member.state, MemberState::Own | MemberState::Down));
            living.map(|member| member.node.clone()).collect()
        };
        living.retain(|node| self.sees(node));
        living
    }

    /// A newer epoch of this node, which a peer has reported when it refused the present epoch. The next epoch must be
    /// higher.
    pub fn newer_epoch(&self) -> Option<Epoch> {
        let newer = self.shared.newer_epoch.load(Ordering::Acquire);
        (newer > 0).then_some(Epoch(newer))
    }

    /// Whether the slowest live link has capacity for one more message of the instance: less than half of the backlog
    /// is in flight, and the peer's subscribers that read have capacity too. A link that has made no progress for a
    /// second does not count.
    pub fn has_capacity(&self, instance: Instance) -> bool {
        let (broker, now) = (&self.shared.broker, self.uptime());
        let sessions = self.shared.links.sessions();
        let is_full = |session: &&Arc<Session>| {
            session
                .feed(instance)
                .is_some_and(|feed| !feed.has_capacity(broker, now))
        };
        let full = sessions.iter().filter(is_full);
        let full = full.filter(|session| !self.is_away(&session.peer.node));
        full.inspect(|session| session.await_acks(now)).count() == 0
    }

    /// The features of a node; `None` while the link to it is down.
    pub fn features(&self, node: &NodeId) -> Option<Features> {
        self.shared.features_of(node)
    }

    /// Whether a node is known to lack a feature. A node without a link may have any.
    pub fn is_without(&self, node: &NodeId, feature: Feature) -> bool {
        self.features(node).is_some_and(|features| !features.has(feature))
    }

    /// The features that this node announces.
    pub fn own_features(&self) -> Features {
        self.shared.features
    }

    /// Metrics of the links that this node dialed and that are up, sorted by peer.
    pub fn links(&self) -> Vec<LinkFigures> {
        let sessions = self.shared.links.sessions();
        let mut links: Vec<_> = sessions.iter().map(|session| session.metrics()).collect();
        links.sort_by(|one, other| one.peer.cmp(&other.peer));
        links
    }

    /// Bytes written to the data streams of each link that is up.
    pub fn data_stream_bytes(&self) -> Vec<(NodeId, u64)> {
        self.of_each_peer(|session| session.feeds().iter().map(|feed| feed.written()).sum())
    }

    /// Round-trip time to each peer, measured by the urgent connection of its link.
    pub fn round_trips(&self) -> Vec<(NodeId, Duration)> {
        self.of_each_peer(Session::round_trip)
    }

    fn of_each_peer<T>(&self, read: impl Fn(&Session) -> T) -> Vec<(NodeId, T)> {
        let sessions = self.shared.links.sessions().into_iter();
        sessions
            .map(|session| (session.peer.node.clone(), read(&session)))
            .collect()
    }

    /// Counts of gossip messages since the node started.
    pub fn gossip(&self) -> GossipFigures {
        *self.shared.gossip.lock()
    }

    /// Counts of the unauthenticated peers that were refused.
    pub fn unauthenticated(&self) -> &UnauthenticatedPeers {
        &self.shared.unauthenticated
    }
}
