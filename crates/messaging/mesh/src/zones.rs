//! Zones: the tasks and connections around [`bellwether_protocol::zones`].
//!
//! `view` keeps the members of the other zones, and chooses a relay for each (`remote`). A `relay` has a `line` to a
//! node of its zone, which its `keeper` dials, or which that zone `offers`. It reads the feeds there into a broker of
//! its own, from which its `readers` in this zone read them in the same way (`reading`, `serving`). Requests for single
//! nodes are passed on by both ends of the line (`way`). `directory` finds the zones, and `leaving` lets a node stop
//! without loss.

mod directory;
mod keeper;
mod leaving;
mod line;
mod offers;
mod readers;
mod reading;
mod relay;
mod remote;
mod scope;
mod serving;
mod view;
mod way;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::SocketAddr;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bellwether_lock::Mutex;
use bellwether_message::views::OtherZone;
use bellwether_message::{Epoch, Instance, NodeId, Source, ZoneName};
use bellwether_protocol::feature::{Feature, Features};
use bellwether_protocol::lane::Lane;
use bellwether_protocol::member::MemberState;
use bellwether_protocol::zones::{Directory, relays};
use quinn::{Connection, RecvStream, SendStream};
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tokio_util::sync::{CancellationToken, DropGuard};

pub(crate) use self::directory::on_dialed;
pub(crate) use self::leaving::leave;
pub(crate) use self::line::serve_line;
use self::relay::Relay;
use self::remote::Remote;
pub(crate) use self::serving::{answer, sender_if_addressed_here};
pub(crate) use self::view::ZONES_WITHIN;
use self::way::Way;
use crate::gossip::Gossip;
use crate::hooks;
use crate::linking::turns::Turns;
use crate::shared::{Mesh, Shared};

/// The state of a node that is in a zone. Hold at most one of its locks at a time.
pub(crate) struct Zones {
    /// The zone of this node.
    pub(crate) own: ZoneName,
    /// The members of other zones, as last published.
    others: Mutex<BTreeMap<NodeId, RemoteNode>>,
    remotes: Mutex<BTreeMap<ZoneName, Arc<Remote>>>,
    /// Notified when sources of other zones were attached to the broker.
    attached: watch::Sender<()>,
    /// Wakes the task that keeps the view.
    wake: Notify,
    /// Whether the first join is complete as far as this zone is concerned.
    has_own_zone: watch::Sender<bool>,
    /// The zones for which this node is a relay, as long as any node asks.
    relays: Mutex<BTreeMap<ZoneName, Weak<Relay>>>,
    /// The nodes of other zones to which this node has offered a line.
    offered_to: Mutex<BTreeSet<NodeId>>,
    directory: Mutex<Directory>,
    /// Notified when the directory has a new zone.
    new_zones: watch::Sender<()>,
    /// Notified when a zone was learned that the other members of this zone may not know.
    tell_members: Notify,
    /// Whether another node has told this node the zones.
    is_informed: AtomicBool,
    /// Addresses that were dialed for a link and are in another zone: that zone, and when it was found.
    elsewhere: Mutex<HashMap<SocketAddr, (ZoneName, Duration)>>,
    /// When a zone stream to another zone was last too slow.
    slow: Mutex<BTreeMap<(ZoneName, Instance), Duration>>,
    is_leaving: watch::Sender<bool>,
    /// Members of other zones that have everything of this node, which is leaving.
    drained: Mutex<BTreeSet<NodeId>>,
}

/// A member of another zone.
#[derive(Clone)]
pub(crate) struct RemoteNode {
    pub(crate) epoch: Epoch,
    /// `None` while it cannot be asked.
    pub(crate) features: Option<Features>,
    /// Whether it runs a release before 0.9.0, which a relay of 0.9.0 accepts. It is neither asked nor answered.
    pub(crate) is_too_old: bool,
    /// Ids of its keys; `None` while its messages do not arrive.
    pub(crate) keys: Option<Vec<[u8; 8]>>,
    /// The turns of the replays that are requested from it.
    pub(crate) replay_turns: Turns,
    remote: Arc<Remote>,
}

impl Zones {
    pub(crate) fn new(own: ZoneName) -> Self {
        Self {
            own,
            others: Mutex::default(),
            remotes: Mutex::default(),
            attached: watch::Sender::default(),
            wake: Notify::new(),
            has_own_zone: watch::Sender::new(false),
            relays: Mutex::default(),
            offered_to: Mutex::default(),
            directory: Mutex::default(),
            new_zones: watch::Sender::default(),
            tell_members: Notify::new(),
            is_informed: AtomicBool::new(false),
            elsewhere: Mutex::default(),
            slow: Mutex::default(),
            is_leaving: watch::Sender::new(false),
            drained: Mutex::default(),
        }
    }

    /// Number of other zones.
    pub(crate) fn count(&self) -> usize {
        self.remotes.lock().len()
    }

    /// The members of another zone.
    fn nodes_of(&self, zone: &ZoneName) -> Vec<NodeId> {
        let others = self.others.lock();
        let of_zone = others.iter().filter(|(_, other)| other.remote.zone == *zone);
        of_zone.map(|(node, _)| node.clone()).collect()
    }

    /// Whether a member of another zone has everything of this node, which is leaving.
    pub(crate) fn is_drained(&self, node: &NodeId) -> bool {
        self.drained.lock().contains(node)
    }
}

impl RemoteNode {
    pub(crate) fn zone(&self) -> &ZoneName {
        &self.remote.zone
    }

    /// Opens a stream that relays connect through to the node. Also returns the connection to the first of them. `None`
    /// if there is no way at present.
    pub(crate) async fn open(
        &self,
        shared: &Shared,
        node: &NodeId,
        lane: Lane,
    ) -> Option<(Connection, SendStream, RecvStream)> {
        let way = self.remote.way.borrow().clone().filter(|_| self.features.is_some())?;
        let (node, epoch) = (node.clone(), self.epoch);
        way.connect(shared, lane, (&self.remote.zone, &Source { node, epoch }), &shared.own)
            .await
    }
}

impl Mesh {
    /// The zone of a member. `None` if it has none, or this node has none.
    pub fn zone_of(&self, node: &NodeId) -> Option<ZoneName> {
        let own = self.zone()?;
        match in_other_zone(&self.shared, node) {
            Some(other) => Some(other.remote.zone.clone()),
            None if view::is_in_zone(&self.shared, node) => Some(own.clone()),
            None if self.shared.members.any(|member| member.node == *node) => None,
            None => hooks::enrolled_zone(&self.shared, node).filter(|zone| zone != own),
        }
    }

    /// The other zones, sorted by name. A zone with a [roll](Self::rolls) is listed until it is forgotten.
    pub fn other_zones(&self) -> Vec<OtherZone> {
        let Some(zones) = &self.shared.zones else {
            return Vec::new();
        };
        let remotes = zones.remotes.lock().clone();
        let rolls = hooks::rolls(self);
        let names = BTreeSet::from_iter(remotes.keys().chain(rolls.keys()).filter(|zone| **zone != zones.own));
        let status = |zone: &ZoneName| match remotes.get(zone) {
            Some(remote) => remote.status(&zones.own, rolls.get(zone), self.uptime()),
            None => Remote::unheard(zone, self.uptime()).status(&zones.own, rolls.get(zone), self.uptime()),
        };
        let all = names.into_iter().map(status);
        all.filter(|other| other.state == "up" || !hooks::is_zone_forgotten(&self.shared, &other.zone))
            .collect()
    }

    /// The names of the zones that may run, and from which nothing arrives.
    pub fn unreached_zones(&self) -> Vec<String> {
        let unreached = self.other_zones().into_iter().filter(OtherZone::is_unreached);
        unreached.map(|other| other.zone.to_string()).collect()
    }

    /// Whether messages of another zone arrive.
    pub fn is_zone_up(&self, zone: &ZoneName) -> bool {
        let remote = self
            .shared
            .zones
            .as_ref()
            .and_then(|zones| zones.remotes.lock().get(zone).cloned());
        remote.is_some_and(|remote| remote.is_up())
    }

    /// The zones that this node reads as its own relay.
    pub(crate) fn relayed_zones(&self) -> BTreeSet<ZoneName> {
        let remotes = self.shared.zones.as_ref().map(|zones| zones.remotes.lock().clone());
        let mut remotes = remotes.unwrap_or_default();
        remotes.retain(|_, remote| remote.is_up() && matches!(*remote.way.borrow(), Some(Way::Here(_))));
        remotes.into_keys().collect()
    }

    /// Whether a zone is known only from disk: no running node has lately had contact with it, as after a power cut of all sites.
    pub fn is_zone_unheard(&self, zone: &ZoneName) -> bool {
        self.shared
            .zones
            .as_ref()
            .is_some_and(|zones| !zones.remotes.lock().contains_key(zone))
    }

    /// Running members without a zone, if this node has one. They exchange no messages through relays.
    pub fn members_without_zone(&self) -> Vec<NodeId> {
        if self.zone().is_none() {
            return Vec::new();
        }
        let mut linked = self
            .shared
            .members
            .names_where(|member| member.state == MemberState::Alive && member.inbound);
        linked.retain(|node| !view::is_in_zone(&self.shared, node));
        linked
    }

    /// The features of a node; `None` while the link to it is down.
    pub fn features(&self, node: &NodeId) -> Option<Features> {
        features_of(&self.shared, node)
    }

    /// Whether a node is known to lack a feature. A node without a link may have any.
    pub fn is_without(&self, node: &NodeId, feature: Feature) -> bool {
        self.features(node).is_some_and(|features| !features.has(feature))
    }

    /// How long subscribers and publishers wait for the first join, before they go on without it.
    pub fn join_timeout(&self) -> Duration {
        Duration::from_secs(5) + self.zone().map_or(Duration::ZERO, |_| ZONES_WITHIN)
    }
}

/// Starts the tasks of a node in a zone.
pub(crate) fn start(shared: &Arc<Shared>, gossip: Arc<Gossip>) {
    let Some(zones) = &shared.zones else { return };
    let supervisor = &shared.supervisor;
    supervisor.spawn_forever("zones", view::run(shared.clone(), zones.clone()));
    supervisor.spawn_forever("directory", directory::run(shared.clone(), zones.clone(), gossip));
}

/// The member with this name, if it is in another zone.
pub(crate) fn in_other_zone(shared: &Shared, node: &NodeId) -> Option<RemoteNode> {
    shared.zones.as_ref()?.others.lock().get(node).cloned()
}

/// The features of a node; `None` while the link to it is down.
pub(crate) fn features_of(shared: &Shared, node: &NodeId) -> Option<Features> {
    match in_other_zone(shared, node) {
        Some(other) => other.features,
        None => shared.links.to_node(node).map(|session| session.features),
    }
}

/// Whether an address was dialed for a link lately, and is in another zone.
pub(crate) fn is_elsewhere(shared: &Shared, address: SocketAddr) -> bool {
    let zones = shared.zones.as_ref();
    zones.is_some_and(|zones| zones.is_elsewhere(address, shared.started.elapsed()))
}

/// Chooses up to `count` of the `members` of one zone as its ends of the lines with `other`.
fn choose_relays<'a>(
    shared: &Shared,
    other: &ZoneName,
    members: impl IntoIterator<Item = &'a NodeId>,
    count: usize,
) -> Vec<NodeId> {
    hooks::servers_first(shared, relays(other, members, usize::MAX), count)
}

/// Spawns a task that ends when the returned value is dropped.
fn spawn_while_held(shared: &Shared, name: &'static str, task: impl Future<Output = ()> + Send + 'static) -> DropGuard {
    let stop = CancellationToken::new();
    let task = stop.clone().run_until_cancelled_owned(task);
    shared.supervisor.spawn(name, async move {
        task.await;
    });
    stop.drop_guard()
}

/// Waits for the next task of a set; for ever if there is none. A panic of the task continues here. Cancel safe.
async fn next_result<T: 'static>(tasks: &mut JoinSet<T>) -> T {
    loop {
        match tasks.join_next().await {
            Some(Ok(result)) => return result,
            Some(Err(err)) if err.is_panic() => std::panic::resume_unwind(err.into_panic()),
            Some(Err(_)) => {}
            None => return std::future::pending().await,
        }
    }
}
